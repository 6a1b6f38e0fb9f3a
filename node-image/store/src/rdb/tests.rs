//! Tests of the RDB format. Byte strings marked as such were produced by Redis 7.0.15.

mod newer;

use super::*;
use crate::hash::Hash;
use crate::list::{End, List};
use crate::set::Set;
use crate::sorted_set::SortedSet;
use crate::value::Encoding;
use crate::{HashSeed, Limits, StringValue, Usage, Value};
use proptest::prelude::*;

fn limits() -> Limits {
    Limits::new(HashSeed([7; 16]))
}

fn strings(elements: &[&str]) -> Vec<Vec<u8>> {
    elements.iter().map(|element| element.as_bytes().to_vec()).collect()
}

fn text(bytes: &[u8]) -> Value {
    StringValue::new(bytes).into()
}

fn list<E: AsRef<[u8]>>(elements: impl IntoIterator<Item = E>) -> Value {
    let mut list = List::new();
    elements.into_iter().for_each(|element| list.push(End::Right, element.as_ref(), &limits()));
    list.into()
}

fn set<E: AsRef<[u8]>>(members: impl IntoIterator<Item = E>) -> Value {
    let mut set = Set::new();
    for member in members {
        set.insert(member.as_ref(), &limits());
    }
    set.into()
}

fn timed<E: AsRef<[u8]>>(fields: impl IntoIterator<Item = (E, E, Option<i64>)>) -> Value {
    let mut hash = Hash::new();
    for (field, value, expiry_ms) in fields {
        hash.set(field.as_ref(), value.as_ref(), &limits());
        hash.set_expiry(field.as_ref(), expiry_ms, &limits());
    }
    hash.into()
}

fn hash<E: AsRef<[u8]>>(fields: impl IntoIterator<Item = (E, E)>) -> Value {
    timed(fields.into_iter().map(|(field, value)| (field, value, None)))
}

fn scored_by<E: AsRef<[u8]>>(
    members: impl IntoIterator<Item = (E, f64)>,
    limits: &Limits,
) -> Value {
    let mut set = SortedSet::new();
    for (member, score) in members {
        set.set(member.as_ref(), score, limits);
    }
    set.into()
}

fn scored(members: &[(&str, f64)]) -> Value {
    scored_by(members.iter().copied(), &limits())
}

fn restored(payload: &[u8]) -> Result<Value, RdbError> {
    restore_payload(payload, &limits())
}

fn read_all(bytes: &[u8], chunk: usize) -> Result<Vec<Item>, RdbError> {
    let mut reader = Reader::new(limits());
    let mut items = Vec::new();
    for chunk in bytes.chunks(chunk) {
        reader.feed(chunk);
        while let Some(item) = reader.next_item()? {
            items.push(item);
        }
    }
    reader.finish()?;
    Ok(items)
}

/// DUMP payloads of Redis 7.0.15, with what they hold.
fn stock_payloads() -> Vec<(&'static [u8], Value)> {
    vec![
        (
            b"\x10\x19\x19\x00\x00\x00\x06\x00\x81\x61\x02\x01\x01\x81\x62\x02\xdf\xfb\x02\x81\
              \x63\x02\xf1\x00\x10\x03\xff\x0a\x00\xc4\x00\xf9\x89\x89\x63\x21\x1c",
            hash([("a", "1"), ("b", "-5"), ("c", "4096")]),
        ),
        (
            b"\x12\x01\x02\x1c\x1c\x00\x00\x00\x07\x00\x81\x61\x02\x81\x62\x02\x81\x63\x02\x01\
              \x01\x02\x01\xc1\x2c\x02\xf2\x70\x11\x01\x04\xff\x0a\x00\xb1\x3f\x85\xdb\x13\xb5\
              \x4a\x8d",
            list(["a", "b", "c", "1", "2", "300", "70000"]),
        ),
        (b"\x00\x05\x68\x65\x6c\x6c\x6f\x0a\x00\x63\x72\xdf\x76\x65\x34\x20\x0a", text(b"hello")),
        (b"\x00\xc1\x39\x30\x0a\x00\x9d\x94\xea\x27\x93\xfc\x08\xb9", text(b"12345")),
        (
            b"\x0b\x14\x04\x00\x00\x00\x03\x00\x00\x00\x90\xee\xfe\xff\x01\x00\x00\x00\x03\x00\
              \x00\x00\x0a\x00\x09\x0e\xec\x49\xa6\x50\x4d\x88",
            set(["-70000", "1", "3"]),
        ),
        (
            b"\x11\x1d\x1d\x00\x00\x00\x06\x00\x81\x63\x02\x84\x2d\x69\x6e\x66\x05\x81\x61\x02\
              \x01\x01\x81\x62\x02\x83\x32\x2e\x35\x04\xff\x0a\x00\x39\x92\x33\x9b\xe1\x1f\x32\
              \x3d",
            scored(&[("c", f64::NEG_INFINITY), ("a", 1.0), ("b", 2.5)]),
        ),
    ]
}

#[test]
fn payloads_are_byte_for_byte_those_of_redis() {
    for (bytes, value) in stock_payloads() {
        let ours = dump_payload(&value, &limits());
        assert_eq!(ours.escape_ascii().to_string(), bytes.escape_ascii().to_string());
        assert_eq!(restored(bytes), Ok(value));
    }
}

/// Made by Valkey 9.1.2.
#[test]
fn fields_with_an_expiry_are_byte_for_byte_those_of_valkey() {
    let bytes = b"\x16\x02\x01a\xc0\x01\x00\x38\xd3\x60\xba\x01\x00\x00\x01b\xc0\x02\xff\xff\
                  \xff\xff\xff\xff\xff\xff\x50\x00\xde\xdc\xc8\x29\xac\xbc\x9a\x51";
    let hash = timed([("a", "1", Some(1_900_000_000_000)), ("b", "2", None)]);
    let again = restored(&dump_payload(&hash, &limits()));
    assert_eq!((restored(bytes).as_ref(), again.as_ref()), (Ok(&hash), Ok(&hash)));
    // This type code means something else in Redis' own variant of the format.
    let mut as_redis = bytes[..bytes.len() - 10].to_vec();
    as_redis.extend_from_slice(&10_u16.to_le_bytes());
    let sum = crate::crc64::crc64(0, &as_redis);
    as_redis.extend_from_slice(&sum.to_le_bytes());
    let problem = restored(&as_redis).unwrap_err().problem;
    assert!(matches!(problem, Problem::Type { code: 22, .. }), "{problem}");
}

#[test]
fn a_snapshot_with_fields_that_expire_is_one_of_valkey() {
    let mut writer = Writer::new(WriterOptions { timed_fields: true, ..WriterOptions::default() });
    let value = timed([("f", "v", Some(5_000))]);
    writer.select_db(0, 1, 0);
    writer.value(b"h", None, &value);
    writer.finish();
    let bytes = writer.take();
    assert!(bytes.starts_with(b"VALKEY080"));
    assert_eq!(only_entry(&bytes), value);
}

/// Old servers wrote keys with empty collections, and Redis skips them.
#[test]
fn a_key_that_holds_nothing_is_passed_over_in_a_snapshot_and_refused_as_a_payload() {
    let empty_ziplist = b"\x0b\x0b\x00\x00\x00\x0a\x00\x00\x00\x00\x00\xff";
    let kinds: [(u8, &[u8]); 6] = [
        (kind::SET, b"\x00"),
        (kind::HASH, b"\x00"),
        (kind::LIST_QUICKLIST, &[b"\x01", &empty_ziplist[..]].concat()),
        (kind::HASH_ZIPLIST, empty_ziplist),
        (kind::SORTED_SET_ZIPLIST, empty_ziplist),
        (kind::SORTED_SET_2, b"\x00"),
    ];
    for (code, value) in kinds {
        let payload = seal_payload([&[code], value].concat());
        assert_eq!(restored(&payload).unwrap_err().problem, Problem::Empty, "{code}");
        let mut bytes = b"REDIS0010\xfe\x00".to_vec();
        bytes.extend(
            [&[code, 1, b'k'], value, &[kind::STRING, 1, b's', 1, b'v', opcode::END]].concat(),
        );
        bytes.extend([0; 8]);
        let items = read_all(&bytes, 1).unwrap();
        assert_eq!(items.first(), Some(&Item::Empty { key: b"k".to_vec() }), "{code}");
        assert!(matches!(&items[1], Item::Entry { key, .. } if key == b"s"), "{code}");
    }
}

/// From Redis' own suite of corrupt payloads.
#[test]
fn a_ziplist_whose_entries_do_not_know_each_other_is_refused() {
    let read = |bytes: &[u8]| restored(&seal_payload([b"\x0e\x01\x13", bytes].concat()));
    let good = b"\x13\x00\x00\x00\x0e\x00\x00\x00\x02\x00\x00\x02\x61\x00\x04\x02\x62\x00\xff";
    // An entry with two bytes of text takes four, which the next entry records as its prevlen.
    assert_eq!(read(good), Ok(list(["a\0", "b\0"])));
    for (at, wrong) in [(14, 0x0e), (14, 0x02), (4, 0x0f), (8, 0x03), (10, 0x01)] {
        let mut bad = good.to_vec();
        bad[at] = wrong;
        assert!(read(&bad).is_err(), "{at}");
    }
    // A one-byte length in the long encoding, which Redis also rejects.
    let zipmap = |bytes: &[u8]| restored(&seal_payload([&[9, bytes.len() as u8], bytes].concat()));
    assert!(zipmap(b"\x01\x01a\x01\x00b\xff").is_ok());
    assert!(zipmap(b"\x01\xfe\x01\x00\x00\x00a\x01\x00b\xff").is_err());
    let no_node = seal_payload(b"\x12\x01\x01\x00".to_vec());
    assert!(restored(&no_node).is_err());
}

#[test]
fn a_compressed_payload_of_redis_is_read() {
    let bytes = b"\x00\xc3\x09\x40\x43\x01\x78\x78\xe0\x36\x00\x01\x78\x78\x0a\x00\x60\xe5\x79\x17\
                  \xfe\xaf\x47\xb0";
    assert_eq!(restored(bytes), Ok(text(&[b'x'; 67])));
}

#[test]
fn a_payload_of_what_we_cannot_hold_is_refused_by_its_name() {
    let module = seal_payload(b"\x07\x01".to_vec());
    let problem = restored(&module).unwrap_err().problem;
    assert_eq!(problem, Problem::Type { name: "module value", code: 7 });
}

#[test]
fn a_payload_with_one_flipped_bit_is_refused() {
    let (good, _) = stock_payloads().remove(1);
    for at in 0..good.len() {
        let mut bad = good.to_vec();
        bad[at] ^= 0x10;
        assert!(restored(&bad).is_err(), "bit flipped in byte {at}");
    }
}

#[test]
fn a_payload_of_an_implausible_version_is_refused() {
    let mut bytes = dump_payload(&text(b"x"), &limits());
    let at = bytes.len() - 10;
    bytes[at] = 222;
    assert_eq!(restored(&bytes).unwrap_err().problem, Problem::Version(222));
}

fn sample() -> (Vec<u8>, Vec<Item>) {
    let long = (0..200).map(|n| (format!("field{n}"), format!("value{n}")));
    let entries = vec![
        (0, "s", None, text(b"plain")),
        (0, "i", Some(1_700_000_000_123), text(b"-70000")),
        (0, "l", None, list((0..5000).map(|n| format!("item {n}")))),
        (3, "h", Some(5), hash([("f", "v"), ("g", "")])),
        (3, "t", None, hash(long)),
        (3, "z", None, text(&b"repeat ".repeat(50))),
    ];
    let mut writer = Writer::new(WriterOptions::default());
    writer.aux("redis-ver", "7.2.4");
    let aux = Item::Aux { key: b"redis-ver".to_vec(), value: b"7.2.4".to_vec() };
    let mut items = vec![aux];
    let mut bytes = Vec::new();
    let mut current = None;
    for (db, key, expires_at_ms, value) in entries {
        if current != Some(db) {
            writer.select_db(db, 3, 1);
            items.push(Item::Sizes { keys: 3, expires: 1 });
            current = Some(db);
        }
        writer.value(key.as_bytes(), expires_at_ms, &value);
        items.push(Item::Entry { db, key: key.into(), value, expires_at_ms, usage: None });
        bytes.extend(writer.take());
    }
    writer.finish();
    bytes.extend(writer.take());
    items.push(Item::End);
    (bytes, items)
}

/// Without LRU and LFU data, hot keys are evicted as readily as others after a failover or restart.
/// Tools expect this data after the expiry, where Redis writes it.
#[test]
fn how_a_key_was_used_comes_back_and_is_reported_of_no_other_key() {
    let mut writer = Writer::bare(WriterOptions::default());
    writer.used(Some(Usage::IdleS(300)));
    writer.value(b"a", Some(1), &text(b"x"));
    writer.value(b"b", None, &text(b"x"));
    writer.used(Some(Usage::Frequency(200)));
    writer.value(b"c", None, &text(b"x"));
    let body = writer.take();
    assert!(body.starts_with(b"\xfc\x01\0\0\0\0\0\0\0\xf8\x41\x2c\x00\x01a\x01x\x00\x01b"));
    assert!(body.ends_with(b"\xf9\xc8\x00\x01c\x01x"));
    let reported = read_all(&snapshot_of("REDIS0010", &body), 1).unwrap();
    let reported: Vec<Option<Usage>> = reported
        .iter()
        .filter_map(|item| match item {
            Item::Entry { usage, .. } => Some(*usage),
            _ => None,
        })
        .collect();
    assert_eq!(reported, [Some(Usage::IdleS(300)), None, Some(Usage::Frequency(200))]);
}

#[test]
fn a_snapshot_comes_back_however_its_bytes_are_cut() {
    let (bytes, items) = sample();
    for chunk in [1, 2, 7, 1000, bytes.len()] {
        assert_eq!(read_all(&bytes, chunk), Ok(items.clone()), "in pieces of {chunk}");
    }
}

#[test]
fn a_snapshot_that_ends_early_is_never_whole() {
    let (bytes, _) = sample();
    for cut in (0..bytes.len()).step_by(97) {
        assert!(read_all(&bytes[..cut], 4096).is_err(), "cut at {cut}");
    }
}

#[test]
fn a_flipped_bit_is_found() {
    let (bytes, _) = sample();
    for at in (0..bytes.len()).step_by(61) {
        let mut bad = bytes.clone();
        bad[at] ^= 1;
        // Damage to the header or a length fails parsing; any other fails the checksum.
        assert!(read_all(&bad, 4096).is_err(), "bit flipped in byte {at}");
    }
}

#[test]
fn bytes_after_the_end_stay_with_the_caller() {
    let (bytes, items) = sample();
    let mut reader = Reader::new(limits());
    reader.feed(&bytes);
    reader.feed(b"*1\r\n$4\r\nPING\r\n");
    let mut count = 0;
    while reader.next_item().unwrap().is_some() {
        count += 1;
    }
    assert_eq!(count, items.len());
    assert_eq!(reader.offset(), bytes.len() as u64);
    assert_eq!(reader.leftover(), b"*1\r\n$4\r\nPING\r\n");
}

fn snapshot_of(version: &str, body: &[u8]) -> Vec<u8> {
    let mut bytes = version.as_bytes().to_vec();
    bytes.extend_from_slice(body);
    bytes.push(opcode::END);
    bytes.extend_from_slice(&[0; 8]);
    bytes
}

fn only_entry(bytes: &[u8]) -> Value {
    let items = read_all(bytes, 5).unwrap();
    match items.into_iter().find(|item| matches!(item, Item::Entry { .. })) {
        Some(Item::Entry { value, .. }) => value,
        other => panic!("no entry: {other:?}"),
    }
}

#[test]
fn collections_of_old_versions_are_read() {
    // A ziplist with a string, each width of integer, and a four-bit number.
    let ziplist = b"\x25\0\0\0\x22\0\0\0\x07\0\0\x02ab\x04\xfe\xff\x03\xc0\xff\x7f\x04\xf0\x00\x00\
                    \x80\x05\xd0\x00\x00\x00\x80\x06\xfd\x02\xf1\xff";
    let mut elements = strings(&["ab", "-1", "32767", "-8388608", "-2147483648", "12", "0"]);
    let mut ziplist = ziplist.to_vec();
    ziplist[0] = ziplist.len() as u8;
    let blob = |code: u8, prefix: &[u8], blob: &[u8]| {
        let mut body = vec![code, 1, b'k'];
        body.extend_from_slice(prefix);
        body.push(blob.len() as u8);
        body.extend_from_slice(blob);
        body
    };
    let old = snapshot_of("REDIS0004", &blob(kind::LIST_ZIPLIST, b"", &ziplist));
    // Version 4 has no checksum, so the trailing eight bytes are ignored.
    assert_eq!(only_entry(&old), list(&elements));
    let quick = snapshot_of("REDIS0009", &blob(kind::LIST_QUICKLIST, b"\x01", &ziplist));
    assert_eq!(only_entry(&quick), list(&elements));
    // Drop the last element, which leaves a hash of three fields.
    ziplist.truncate(ziplist.len() - 3);
    ziplist.push(0xff);
    ziplist[0] = ziplist.len() as u8;
    ziplist[4] = 0x20;
    ziplist[8] = 6;
    elements.pop();
    let old = snapshot_of("REDIS0006", &blob(kind::HASH_ZIPLIST, b"", &ziplist));
    let expected = hash([("ab", "-1"), ("32767", "-8388608"), ("-2147483648", "12")]);
    assert_eq!(only_entry(&old), expected);
    let zipmap = b"\x02\x01a\x02\x01xy-\x03foo\x00\x00\xff";
    let old = snapshot_of("REDIS0002", &blob(kind::HASH_ZIPMAP, b"", zipmap));
    assert_eq!(only_entry(&old), hash([("a", "xy"), ("foo", "")]));
    let plain = snapshot_of("REDIS0001", b"\xfd\x01\0\0\0\x01\x01k\x02\x01a\xc0\x07");
    assert_eq!(only_entry(&plain), list(["a", "7"]));
}

#[test]
fn what_we_cannot_hold_is_an_error_with_key_and_type() {
    let bytes = snapshot_of("REDIS0010", b"\x07\x05board\x01\x01a");
    let error = read_all(&bytes, 64).unwrap_err();
    assert_eq!(
        error.to_string(),
        "failed to read RDB at offset 9, key 'board': \
         unsupported value type: module value (RDB type 7)"
    );
    let bytes = snapshot_of("REDIS0010", b"\xf6\x03abc\x03LUA\x00\x03abc");
    let error = read_all(&bytes, 64).unwrap_err().to_string();
    assert!(
        error.ends_with("a function library in the pre-release format of Redis 7.0"),
        "{error}"
    );
}

#[test]
fn libraries_come_back_from_a_snapshot_and_from_a_payload() {
    let long = format!("#!lua name=long\n{}", "-- the same line\n".repeat(40));
    let sources = [b"#!lua name=a\nreturn 1".to_vec(), long.into_bytes()];
    let mut writer = Writer::new(WriterOptions::default());
    sources.iter().for_each(|source| writer.library(source));
    writer.finish();
    let mut items: Vec<Item> = sources.iter().cloned().map(Item::Library).collect();
    items.push(Item::End);
    assert_eq!(read_all(&writer.take(), 7), Ok(items));
    let payload = libraries_payload(&sources, WriterOptions::default());
    assert_eq!(payload_libraries(&payload), Ok(sources.to_vec()));
    let none = libraries_payload([b""; 0], WriterOptions::default());
    // The payload that Redis 7.0.15 produces when there are no libraries.
    assert_eq!(none, b"\n\x00]\x9b\\@\x0f\x7f\xa2\xda");
    assert_eq!(payload_libraries(&none), Ok(Vec::new()));
}

#[test]
fn a_payload_of_libraries_says_what_is_wrong_with_it() {
    let of = |body: &[u8]| payload_libraries(&seal_payload(body.to_vec())).unwrap_err();
    assert_eq!(payload_libraries(b"short"), Err(Problem::Checksum));
    assert!(matches!(payload_libraries(b"a damaged payload"), Err(Problem::Version(_))));
    assert_eq!(of(b"\x00\x01x"), Problem::Type { name: "value", code: 0 });
    assert_eq!(of(b"\xf5\x01x\xfa"), Problem::Type { name: "value", code: 0xfa });
    assert_eq!(of(b"\xf5\x05x"), Problem::Truncated);
    assert!(matches!(of(b"\xf6\x01x"), Problem::Content(_)));
}

#[test]
fn implausible_versions_are_refused() {
    for (header, problem) in [
        ("REDIS0987", Problem::Version(987)),
        ("REDIS0000", Problem::Version(0)),
        ("VALKEY079", Problem::Version(79)),
        ("HELLO0010", Problem::NotRdb),
        ("REDIS00x0", Problem::NotRdb),
    ] {
        let error = read_all(&snapshot_of(header, b""), 64).unwrap_err();
        assert_eq!(error.problem, problem, "{header}");
    }
    assert_eq!(read_all(&snapshot_of("REDIS0011", b""), 64), Ok(vec![Item::End]));
    assert_eq!(read_all(&snapshot_of("VALKEY080", b""), 64), Ok(vec![Item::End]));
}

/// A Valkey 9 that is importing slots sends a slot-import record in a full sync. Mistaking that
/// record for a key would make the node retry the sync forever.
#[test]
fn slots_on_their_way_to_a_valkey_do_not_stop_a_sync() {
    let body = b"\xf3\x03job\x02\x00\x09\x14\x7f\xff\x00\x01k\x01v";
    for cut in [1, 64] {
        let items = read_all(&snapshot_of("VALKEY080", body), cut).unwrap();
        assert!(matches!(&items[..], [Item::Entry { key, .. }, Item::End] if key == b"k"));
    }
}

#[test]
fn a_length_of_an_exabyte_only_waits() {
    let mut reader = Reader::new(limits());
    reader.feed(b"REDIS0010\x00\x01k\x81\x10\0\0\0\0\0\0\0");
    assert_eq!(reader.next_item(), Ok(None));
    reader.feed(b"more");
    assert_eq!(reader.next_item(), Ok(None));
    assert!(reader.finish().is_err());
}

#[test]
fn a_hash_with_a_field_twice_is_damaged() {
    let bytes = snapshot_of("REDIS0010", b"\x04\x01h\x02\x01f\x01a\x01f\x01b");
    let problem = read_all(&bytes, 64).unwrap_err().problem;
    assert_eq!(problem, Problem::Damaged("duplicate hash field"));
}

#[test]
fn a_set_comes_in_four_forms() {
    let bytes = b"\x02\x01\x04\x6f\x6e\x6c\x79\x0a\x00\x61\x90\xc4\xde\x03\x2a\x2d\x68";
    assert_eq!(restored(bytes), Ok(set(["only"])));
    let packed = crate::packed::Packed::of(["b", "1", "a"]).to_listpack();
    let mut body = vec![kind::SET_LISTPACK, packed.len() as u8];
    body.extend_from_slice(&packed);
    assert_eq!(restored(&seal_payload(body)), Ok(set(["b", "1", "a"])));
    for members in [vec!["3", "1"], vec!["3", "x"], vec!["x"; 65]] {
        let set = set(members.iter().enumerate().map(|(at, name)| format!("{name}{at}")));
        let back = restore_payload(&dump_payload(&set, &limits()), &limits()).unwrap();
        assert_eq!((&back, back.encoding()), (&set, set.encoding()));
    }
}

#[test]
fn a_set_with_a_member_twice_or_an_intset_out_of_order_is_damaged() {
    for body in [
        &b"\x02\x02\x01a\x01a"[..],
        b"\x02\x00",
        b"\x0b\x0c\x02\0\0\0\x02\0\0\0\x05\0\x04\0",
        b"\x0b\x0c\x02\0\0\0\x02\0\0\0\x05\0\x05\0",
        b"\x0b\x08\x02\0\0\0\0\0\0\0",
        b"\x14\x0b\x0b\0\0\0\x02\0\x81a\x02\x81a\x02\xff",
    ] {
        assert!(restored(&seal_payload(body.to_vec())).is_err(), "{body:?}");
    }
}

#[test]
fn a_sorted_set_comes_in_four_forms() {
    let expected = scored(&[("b", 2.5), ("a", 1.0)]);
    let bytes = b"\x05\x02\x01\x62\x00\x00\x00\x00\x00\x00\x04\x40\x01\x61\x00\x00\x00\x00\x00\x00\
                  \xf0\x3f\x0a\x00\xf4\x6e\xb7\x39\x19\x76\x72\x91";
    assert_eq!(restored(bytes), Ok(expected));
    let large = Limits { zset_max_listpack_entries: 0, ..limits() };
    let value = scored_by([("b", 2.5), ("a", 1.0)], &large);
    assert_eq!(dump_payload(&value, &large), bytes);
    let text = b"\x03\x04\x01a\x011\x01b\x042.50\x01c\xfe\x01d\xff".to_vec();
    let expected =
        scored(&[("a", 1.0), ("b", 2.5), ("c", f64::INFINITY), ("d", f64::NEG_INFINITY)]);
    assert_eq!(restored(&seal_payload(text)), Ok(expected));
    let ziplist = b"\x0c\x16\x16\0\0\0\x12\0\0\0\x04\0\0\x01a\x03\xf2\x02\x01b\x03\x032.5\xff";
    let mut body = ziplist.to_vec();
    body[1] = body.len() as u8 - 2;
    body[2] = body[1];
    let expected = scored(&[("a", 1.0), ("b", 2.5)]);
    assert_eq!(restored(&seal_payload(body)), Ok(expected));
}

#[test]
fn a_sorted_set_with_a_member_twice_or_a_score_that_is_none_is_damaged() {
    for body in [
        &b"\x03\x02\x01a\x011\x01a\x012"[..],
        b"\x03\x01\x01a\xfd",
        b"\x03\x01\x01a\x01x",
        b"\x03\x01\x01a\x03nan",
        b"\x05\x01\x01a\0\0\0\0\0\0\xf8\x7f",
        b"\x05\x00",
        b"\x11\x0d\x0d\0\0\0\x02\0\x81a\x02\x81x\x02\xff",
        b"\x11\x0a\x0a\0\0\0\x01\0\x81a\x02\xff",
        b"\x11\x07\x07\0\0\0\0\0\xff",
    ] {
        assert!(restored(&seal_payload(body.to_vec())).is_err(), "{body:?}");
    }
}

#[test]
fn a_value_comes_back_with_its_encoding() {
    let values = [
        (text(b"12345"), Encoding::Int),
        (text(b"text"), Encoding::Embstr),
        (text(&[b'x'; 100]), Encoding::Raw),
        (hash((0..1000).map(|n| (format!("f{n}"), "v".to_owned()))), Encoding::Hashtable),
        (list((0..3000).map(|n| format!("element {n}"))), Encoding::Quicklist),
    ];
    for (value, encoding) in values {
        let back = restored(&dump_payload(&value, &limits())).unwrap();
        assert_eq!((&back, back.encoding()), (&value, encoding));
    }
}

/// Serialising a 5 GB list whole takes 10 GB more, so every BGSAVE would get a node with 10% memory
/// headroom killed.
#[test]
fn a_large_value_is_written_and_read_chunk_by_chunk() {
    let noise = |from: u32, bytes: usize| -> Vec<u8> {
        (from..).flat_map(|n| n.wrapping_mul(2_654_435_761).to_be_bytes()).take(bytes).collect()
    };
    let names = || (0..60_000).map(|n| format!("{n} {}", "x".repeat(60)));
    let values = [
        text(&noise(0, PIECE_BYTES * 3 + 1)),
        text(&b"compressible".repeat(PIECE_BYTES)),
        list((0..400).map(|n| noise(n, 10_000))),
        set(names()),
        hash(names().zip(names())),
        scored_by(names().zip((0..).map(f64::from)), &limits()),
    ];
    for value in values {
        let mut writer = Writer::new(WriterOptions::default());
        let (mut rest, mut bytes, mut chunks) = (writer.begin(b"k", None, &value), Vec::new(), 0);
        while writer.go_on(&mut rest) {
            let chunk = writer.take();
            assert!(chunk.len() < PIECE_BYTES * 2, "{} bytes at once", chunk.len());
            bytes.extend(chunk);
            chunks += 1;
        }
        drop(rest);
        writer.finish();
        bytes.extend(writer.take());
        assert!(chunks >= bytes.len() / PIECE_BYTES / 2, "{chunks} pieces");
        assert_eq!(
            read_all(&bytes, 10_000).unwrap()[0],
            Item::Entry { db: 0, key: b"k".to_vec(), value, expires_at_ms: None, usage: None }
        );
    }
}

fn any_value() -> impl Strategy<Value = Value> {
    let bytes = || proptest::collection::vec(any::<u8>(), 0..100);
    prop_oneof![
        bytes().prop_map(|bytes| text(&bytes)),
        any::<i64>().prop_map(|n| text(n.to_string().as_bytes())),
        proptest::collection::vec(bytes(), 1..30).prop_map(list),
        proptest::collection::btree_set(bytes(), 1..30).prop_map(set),
        proptest::collection::btree_map(bytes(), bytes(), 1..30).prop_map(hash),
        proptest::collection::btree_map(bytes(), -1e9..1e9_f64, 1..30)
            .prop_map(|members| scored_by(members, &limits())),
    ]
}

proptest! {
    #[test]
    fn any_value_comes_back_from_its_payload(value in any_value()) {
        prop_assert_eq!(restored(&dump_payload(&value, &limits())), Ok(value));
    }

    #[test]
    fn damage_is_an_answer_and_never_a_panic(
        value in any_value(), at in any::<usize>(), byte in any::<u8>(), cut in any::<usize>(),
    ) {
        // Recompute the checksum, so that the corruption reaches the parsers.
        let mut body = dump_payload(&value, &limits());
        body.truncate(body.len() - 10);
        let length = body.len();
        body[at % length] = byte;
        body.truncate(1 + cut % length);
        let sealed = seal_payload(body);
        let _ = (restored(&sealed), payload_libraries(&sealed));
    }

    #[test]
    fn any_bytes_are_an_answer(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
        let mut snapshot = b"REDIS0010".to_vec();
        snapshot.extend_from_slice(&bytes);
        let _ = read_all(&snapshot, 50);
        let _ = read_all(&bytes, 50);
    }
}
