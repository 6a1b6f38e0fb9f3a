//! Protobuf request bodies of `holdfast local`. Any input gives an object or a client error.
#![no_main]

use holdfast_api_store::protobuf::decode;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|body: &[u8]| {
    match decode(body) {
        Ok(object) => assert!(object["kind"].is_string()),
        Err(failure) => assert!([400, 415].contains(&failure.code())),
    }
});
