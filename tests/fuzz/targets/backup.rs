//! What the backup agent reads from a store and from servers. No input makes it panic.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| holdfast_backup::parse_anything(bytes));
