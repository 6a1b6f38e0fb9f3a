//! A search query, which is parsed, explained and run on a small index.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| holdfast_search::harness::query(data));
