//! Tests of what newer servers and modules write. The bytes are assembled from the layouts.

use super::*;
use crate::listpack::Builder;
use crate::rdb::{TOO_LARGE, restore_payload_within};

fn block(elements: &[&str]) -> Vec<u8> {
    let mut builder = Builder::default();
    elements.iter().for_each(|element| builder.push(element.as_bytes()));
    let bytes = builder.finish();
    [vec![bytes.len() as u8], bytes].concat()
}

fn payload_of(version: u8, body: &[u8]) -> Vec<u8> {
    with_right_sum(&[body, &[version], &[0; 9]].concat())
}

fn refusal(header: &str, body: &[u8]) -> String {
    let error = read_all(&snapshot_of(header, body), 999).unwrap_err();
    format!("{}: {}", error.key.unwrap_or_default().escape_ascii(), error.problem)
}

#[test]
fn a_newer_version_is_read_while_its_records_are_known() {
    for header in ["REDIS0015", "REDIS0042", "VALKEY081", "VALKEY099"] {
        assert_eq!(only_entry(&snapshot_of(header, b"\xfe\x00\x00\x01k\x01v")), text(b"v"));
    }
    for version in [15, 79, 81, 99] {
        assert_eq!(restored(&payload_of(version, b"\x00\x01v")), Ok(text(b"v")));
    }
    let valkey = b"\x16\x01\x01f\x01v\x07\0\0\0\0\0\0\0";
    assert_eq!(restored(&payload_of(81, valkey)), Ok(timed([("f", "v", Some(7))])));
    assert!(restored(&payload_of(15, valkey)).is_err());
}

#[test]
fn an_unknown_record_is_refused_by_key_and_by_its_type_in_that_dialect() {
    for (header, body, expected) in [
        ("VALKEY081", &b"\x17\x01k\x00"[..], "k: unsupported value type: path hash (RDB type 23)"),
        ("REDIS0015", b"\x17\x01k\x00", "k: unsupported value type: hash with field expiry"),
        ("VALKEY081", b"\x18\x01k\x00", "k: unsupported value type: unknown type of a newer"),
        ("VALKEY081", b"\x1c\x01k\x00", "k: unsupported value type: unknown type of a newer"),
        ("VALKEY081", b"\x1e\x01k\x00", "k: unsupported value type: unknown type of a newer"),
        ("REDIS0016", b"\x21\x01k\x00", "k: unsupported value type: unknown type of a newer"),
        ("REDIS0014", b"\x1d\x01k\x00", "k: unknown value type"),
        ("VALKEY081", b"\xf2*1\r\n", ": unsupported value type: unknown record of a newer"),
        ("REDIS0017", b"\xf1\x00\x01k\x01v", "k: unsupported value type: key that is protected"),
        (
            "REDIS0013",
            b"\xf3\x01abcd\x02\x07\x00\x00\x01k\x01v",
            "k: unsupported content: a module",
        ),
    ] {
        let got = refusal(header, body);
        assert!(got.starts_with(expected), "{header}: {got}");
    }
    let problem = restored(&payload_of(16, b"\x21\x00")).unwrap_err().problem;
    assert!(matches!(problem, Problem::Type { code: 33, .. }));
}

#[test]
fn hashes_with_templates_become_ordinary_hashes() {
    let expected = hash([("age", "42"), ("name", "Ann")]);
    let (packed, plain) = (block(&["7", "42", "Ann"]), b"\xc0\x2a\x03Ann".to_vec());
    let templates = b"\xf2\x03\x01\x01x\xf2\x07\x02\x03age\x04name\xfe\x00";
    for value in [[b"\x1e\x01k", &packed[..]].concat(), [b"\x20\x01k\x07", &plain[..]].concat()] {
        let snapshot = snapshot_of("REDIS0015", &[templates, &value[..]].concat());
        assert_eq!(only_entry(&snapshot), expected);
        assert_eq!(read_all(&snapshot, 1), read_all(&snapshot, 999));
        assert_eq!(refusal("REDIS0015", &value), "k: a hash refers to an unknown template");
    }
    for names in [[vec![0], block(&["age", "name"])].concat(), b"\x01\x02\x03age\x04name".to_vec()]
    {
        for (code, values) in [(29, &packed), (31, &plain)] {
            let payload = payload_of(15, &[&[code], &names[..], values].concat());
            assert_eq!(restored(&payload), Ok(expected.clone()));
        }
    }
}

#[test]
fn a_damaged_template_is_refused() {
    let short = [b"\xf2\x00\x02\x01a\x01b\x1e\x01k", &block(&["0", "v"])[..]].concat();
    for (body, expected) in [
        (&b"\xf2\x00\x00"[..], "has no fields"),
        (b"\xf2\x00\x01\x01a\xf2\x00\x01\x01b", "the same id"),
        (b"\xf2\x00\x02\x01a\x01a\x20\x01k\x00\x01v\x01w", "duplicate hash field"),
        (b"\x1f\x01k\x02", "unknown format"),
        (b"\xf2\x00\x81\xff\xff\xff\xff\xff\xff\xff\xff\x01a", "string encoding"),
        (&short, "more or fewer values"),
    ] {
        let got = refusal("REDIS0015", body);
        assert!(got.contains(expected), "{got}");
    }
}

#[test]
fn a_payload_of_redis_8_8_may_omit_its_checksum() {
    let unsummed = |version| restored(&[&b"\x00\x01v"[..], &[version], &[0; 9]].concat());
    assert_eq!([unsummed(14), unsummed(15)], [Ok(text(b"v")), Ok(text(b"v"))]);
    assert!(unsummed(10).is_err() && unsummed(80).is_err());
}

/// The opcode, the id, and that the record precedes the keys.
fn aux_start(name: &str, version: u16) -> Vec<u8> {
    [&b"\xf7\x81"[..], &modules::id_of(name, version).to_be_bytes(), b"\x02\x01"].concat()
}

fn aux_items(name: &str, fields: &[u8], chunk: usize) -> Vec<Item> {
    let body = [&aux_start(name, 23), fields, b"\x00"].concat();
    read_all(&snapshot_of("REDIS0011", &body), chunk).unwrap()
}

#[test]
fn search_definitions_are_passed_on_without_the_saved_graphs() {
    use holdfast_types::Field::{Double, Text, Unsigned};
    let texts = b"\x01\x05\x03\0\0\0\x3f\x05\x02\x08\x01\x05\x02\x0a\x00\x05\x00";
    let text = |bytes: &'static [u8]| Text(bytes.into());
    let all = [Unsigned(1), Unsigned(5), Double(0.5), text(b"\x08\x01"), text(b"\n\0"), text(b"")];
    for (name, count, chunk) in [("ft_index0", 6, 1), ("scdtype00", 6, 999), ("Vk-Search", 4, 1)] {
        let items = aux_items(name, texts, chunk);
        let [Item::Aux { key, value }, Item::End] = &items[..] else { panic!("{items:?}") };
        let record = ModuleAux::decode(value).unwrap();
        assert_eq!((&key[..], &record.name[..], record.version), (AUX_MODULE, name.as_bytes(), 23));
        assert_eq!(record.fields, all[..count]);
        assert_eq!(ModuleAux::decode(&value[..value.len() - 1]), None);
    }
    assert_eq!(aux_items("ft_index0", b"\x02\x00", 1), [Item::End]);
}

#[test]
fn only_what_is_kept_of_a_search_record_counts_against_its_limit() {
    let chunk = [&b"\x05\x80\x00\x10\x00\x00"[..], &vec![0x0a; 1 << 20]].concat();
    let fields = [&b"\x05\x01\x08"[..], &chunk.repeat(33)].concat();
    for (name, expected) in [("Vk-Search", AUX_MODULE), ("ft_index0", AUX_SKIPPED)] {
        let items = aux_items(name, &fields, 1 << 20);
        let [Item::Aux { key, value }, Item::End] = &items[..] else { panic!("{name}") };
        assert!(key == expected && value.len() < 100, "{name}");
    }
}

#[test]
fn auxiliary_data_of_modules_is_skipped_and_reported_if_it_has_content() {
    let start = &aux_start("sometype0", 2)[..];
    let unused = [start, &b"\x02\x00\x00"[..]].concat();
    let used = [start, &b"\x01\x05\x03abcd\x04abcdefgh\x05\x03idx\x05\xc0\x07\x00"[..]].concat();
    let body = [&unused, &b"\x00\x01k\x01v"[..], &used].concat();
    for chunk in [1, 999] {
        let items = read_all(&snapshot_of("REDIS0011", &body), chunk).unwrap();
        let [Item::Entry { .. }, Item::Aux { key, value }, Item::End] = &items[..] else {
            panic!("{items:?}");
        };
        assert_eq!(key, AUX_SKIPPED);
        assert!(value.starts_with(b"skipped the auxiliary data of the module type 'sometype0'"));
    }
    let damaged = [start, &b"\x09"[..]].concat();
    assert_eq!(refusal("REDIS0011", &damaged), ": a module's data has an unknown tag");
}

#[test]
fn a_list_element_on_which_servers_disagree_is_written_outside_a_listpack() {
    let long = vec![b'x'; 16_378];
    let mut writer = Writer::bare(WriterOptions { compress: false, ..WriterOptions::default() });
    writer.bare_value(&list([&long]));
    assert_eq!(writer.take(), [&b"\x12\x01\x01\x7f\xfa"[..], &long].concat());
    let mixed = list([&b"a"[..], &long, b"b"]);
    assert_eq!(restored(&dump_payload(&mixed, &limits())), Ok(mixed));
}

#[test]
fn a_small_collection_with_such_an_element_is_not_written_as_a_listpack() {
    let raised =
        Limits { hash_max_listpack_value: 20_000, zset_max_listpack_value: 20_000, ..limits() };
    let (long, mut fields) = (vec![b'x'; 16_378], Hash::new());
    fields.set(b"field", &long, &raised);
    for (value, kind) in
        [(fields.into(), kind::HASH), (scored_by([(&long, 1.0)], &raised), kind::SORTED_SET_2)]
    {
        let payload = dump_payload(&value, &raised);
        assert_eq!(payload[0], kind);
        assert_eq!(restore_payload(&payload, &raised), Ok(value));
    }
}

/// Five strings of 60,000 bytes and no CRC, compressed by `lz4 -B4 -BD -BX`.
const LZ4: &[u8] = include_bytes!("../../../../../tests/fuzz/corpus/rdb/valkey_lz4");

#[test]
fn a_compressed_snapshot_is_read_block_by_block_up_to_the_end_of_its_frame() {
    assert_eq!(only_entry(LZ4), text(&b"0123456789".repeat(6000)));
    assert_eq!(read_all(LZ4, 1), read_all(LZ4, 9999));
    let mut reader = Reader::new(limits());
    reader.feed(&[LZ4, b"mo"].concat());
    assert!(reader.next_item().unwrap().is_some() && reader.offset() < LZ4.len() as u64 / 2);
    assert_eq!(std::iter::from_fn(|| reader.next_item().unwrap()).count(), 5);
    reader.feed(b"re");
    assert_eq!((reader.offset(), reader.leftover()), (LZ4.len() as u64, &b"more"[..]));
}

#[test]
fn any_damage_of_a_compressed_snapshot_is_found() {
    for at in (0..400).chain(LZ4.len() - 20..LZ4.len()) {
        assert_eq!(read_all(&LZ4[..at], 999).unwrap_err().problem, Problem::Truncated);
        let mut damaged = LZ4.to_vec();
        damaged[at] ^= 1;
        assert!(read_all(&damaged, 999).is_err(), "{at}");
    }
    let stored = |content: &[u8]| {
        let header = b"VCS\x01\x01\0\x01\x04\x22\x4d\x18\x60\x40\x82";
        read_all(&[header, &[content.len() as u8, 0, 0, 0x80][..], content, &[0; 4]].concat(), 1)
    };
    let empty = snapshot_of("VALKEY081", b"");
    assert_eq!(stored(&empty), Ok(vec![Item::End]));
    assert!(stored(&empty[..12]).is_err() && stored(&empty.repeat(2)).is_err());
    assert_eq!(stored(b"VALKEY081\x17\x01k").unwrap_err().key.unwrap(), b"k");
}

#[test]
fn the_text_of_a_cbor_document_counts_against_the_free_memory() {
    let id = modules::id_of("ReJSON-RL", 4).to_be_bytes();
    let body = [&b"\x07\x81"[..], &id, b"\x05\x50\x05\xd8\x54\x59\x10\0", &[1; 4096], b"\0"];
    let within = |bytes| {
        restore_payload_within(&payload_of(14, &body.concat()), &limits(), 1, &|it| it < bytes)
    };
    assert!(within(200_000).is_ok());
    assert_eq!(within(20_000).unwrap_err().problem, TOO_LARGE);
}

fn long(bytes: &[u8]) -> Vec<u8> {
    [&[0x80][..], &(bytes.len() as u32).to_be_bytes(), bytes].concat()
}

/// A ziplist of equal texts, whose header declares `count` of them.
fn ziplist_of(text: &[u8], len: usize, count: u16) -> Vec<u8> {
    let (mut entries, mut last) = (Vec::new(), 0);
    for _ in 0..len {
        let before = std::mem::replace(&mut last, entries.len());
        entries.extend([&[254][..], &((last - before) as u32).to_le_bytes(), &long(text)].concat());
    }
    let head = [entries.len() + 11, last + 10].map(|it| (it as u32).to_le_bytes()).concat();
    [head, count.to_le_bytes().to_vec(), entries, vec![0xff]].concat()
}

#[test]
fn a_block_is_charged_for_the_elements_that_it_has() {
    let within = |head: &[u8], block: &[u8]| {
        let payload = payload_of(10, &[head, &long(block)].concat());
        restore_payload_within(&payload, &limits(), 1, &|it| it < 4 << 20).map_err(|it| it.problem)
    };
    let listpack = |elements: &mut dyn Iterator<Item = Vec<u8>>| {
        let mut builder = Builder::default();
        elements.for_each(|element| builder.push(&element));
        builder.finish()
    };
    let (large, list, hash) =
        (vec![b'x'; 500_000], [kind::LIST_QUICKLIST, 1], [kind::HASH_LISTPACK]);
    assert_eq!(within(&list, &ziplist_of(&large, 2, 2)).err(), None);
    assert_eq!(within(&hash, &listpack(&mut [b"f".to_vec(), large].into_iter())).err(), None);
    let numbers = [8, 20_000].map(u32::to_le_bytes).concat().into_iter();
    let intset: Vec<u8> = numbers.chain((0..20_000).flat_map(i64::to_le_bytes)).collect();
    assert_eq!(within(&[kind::SET_INTSET], &intset).err(), None);

    for count in [60_000, 100_000] {
        let many = listpack(&mut (0..count).map(|n: u32| n.to_string().into_bytes()));
        assert_eq!(within(&hash, &many).err(), Some(TOO_LARGE));
    }
    assert_eq!(within(&list, &ziplist_of(b"", 60_000, 60_000)).err(), Some(TOO_LARGE));
    // It ends at the second entry, before the damage in the third.
    let mut lying = ziplist_of(b"", 3, 1);
    lying[31] += 1;
    let problem = within(&list, &lying).unwrap_err();
    assert_eq!(problem, Problem::Damaged("a ziplist's element count is wrong"));
}
