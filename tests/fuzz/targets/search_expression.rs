//! An expression of FT.AGGREGATE, which is also the filter of an index.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| holdfast_search::harness::expression(data));
