//! Inline FT.* commands and writes, one on each line, on a small index.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| holdfast_search::harness::commands(data));
