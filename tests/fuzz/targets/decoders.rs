//! The RDB forms of `holdfast-types`: a value that is accepted works with all of its commands.
#![no_main]

use holdfast_store::limits::HashSeed;
use holdfast_store::rdb::{dump_payload, restore_payload, seal_payload};
use holdfast_store::{Limits, Value};
use holdfast_types::harness::{Pair, recreated};
use libfuzzer_sys::fuzz_target;

/// The seeds of the target `types`. Each uses the key `k`.
const USES: [(&str, &str); 9] = [
    ("@array", include_str!("../corpus/types/array")),
    ("@json", include_str!("../corpus/types/json")),
    ("@timeseries", include_str!("../corpus/types/timeseries")),
    ("@bloom", include_str!("../corpus/types/bloom")),
    ("@cuckoo", include_str!("../corpus/types/cuckoo")),
    ("@cms", include_str!("../corpus/types/cms")),
    ("@topk", include_str!("../corpus/types/topk")),
    ("@tdigest", include_str!("../corpus/types/tdigest")),
    ("@vectorset", include_str!("../corpus/types/vectorset")),
];

fuzz_target!(|body: &[u8]| {
    let limits = Limits::new(HashSeed([7; 16]));
    let Ok(value) = restore_payload(&seal_payload(body.to_vec()), &limits) else { return };
    let Value::Object(object) = &value else { return };
    assert_eq!(restore_payload(&dump_payload(&value, &limits), &limits).as_ref(), Ok(&value));
    if object.data_type().name == "vectorset" {
        assert!(recreated(object.as_ref()).is_none_or(|copy| *copy == **object));
    } else {
        object.recreate(b"k", &mut |_| ());
    }
    let mut pair = Pair::default();
    pair.primary.free_bytes = 64 << 10;
    pair.primary.keys.insert(b"k".to_vec(), object.clone());
    let (_, uses) = USES.iter().find(|(of, _)| *of == object.data_type().category).unwrap();
    uses.lines().for_each(|line| drop(pair.say(line)));
});
