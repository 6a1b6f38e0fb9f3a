//! A catalog of search definitions, or a message between a coordinator and a shard.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| holdfast_search::harness::message(data));
