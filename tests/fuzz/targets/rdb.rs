//! Snapshots: however they are cut into pieces they are read alike, and no length takes memory.
#![no_main]

use holdfast_store::rdb::COMPRESSED_MAGIC;
use holdfast_store::rdb::{Item, Reader, dump_payload, restore_payload};
use holdfast_store::{HashSeed, Limits, Value};
use libfuzzer_sys::fuzz_target;

fn read(bytes: &[u8], chunk_bytes: usize, limits: Limits) -> (Vec<Item>, bool) {
    let (mut reader, mut items) = (Reader::new(limits), Vec::new());
    for chunk in bytes.chunks(chunk_bytes) {
        reader.feed(chunk);
        loop {
            match reader.next_item() {
                Ok(Some(item)) => items.push(item),
                Ok(None) => break,
                Err(_) => return (items, false),
            }
        }
    }
    (items, reader.finish().is_ok())
}

fuzz_target!(|bytes: &[u8]| {
    let limits = Limits::new(HashSeed([7; 16]));
    let content_bytes = bytes.len() * if bytes.starts_with(COMPRESSED_MAGIC) { 255 } else { 1 };
    let whole = holdfast_fuzz::within_bounds(content_bytes, || read(bytes, usize::MAX, limits));
    assert_eq!(read(bytes, 1 + bytes.len() % 37, limits), whole);
    for item in whole.0 {
        // What was loaded must not keep the next start from loading.
        let Item::Entry { value, .. } = item else { continue };
        let again = restore_payload(&dump_payload(&value, &limits), &limits).unwrap();
        // Streams are written as Redis 7.0 reads them, without when a consumer was last active.
        assert!(again == value || matches!(value, Value::Stream(_)), "{again:?}\n{value:?}");
    }
});
