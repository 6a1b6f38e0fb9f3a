//! Parsing, printing and the RDB form.

use super::{check, list, say, with};
use crate::format::{DecodeError, Field, Fields};
use crate::harness::{Pair, decode, recreated, reloaded};
use crate::json::number::Number;
use crate::json::parse::{Invalid, Stream, parse};
use crate::json::{Document, TYPE, print};
use crate::object::Object;
use crate::random::Random;

fn printed(text: &str) -> String {
    let value = parse(text.as_bytes(), None).unwrap().value;
    let printed = String::from_utf8(print::text(value.json())).unwrap();
    assert_eq!(printed.len(), value.json().text_len());
    printed
}

fn load(version: u16, all: &[Field<'static>]) -> Result<Box<dyn Object>, DecodeError> {
    let mut fields = Fields::default();
    all.iter().for_each(|field| fields.push(field.clone()));
    decode(&TYPE.formats[0], version, fields)
}

fn text(text: &'static str) -> Field<'static> {
    Field::Text(text.as_bytes().into())
}

#[test]
fn values_print_as_in_redis() {
    assert_eq!(
        printed("[1, -0, 1.50, 1E2, 1e15, 1e16, 0.00001, 0.000001, -2.2250738585072014e-308]"),
        "[1,-0.0,1.5,100.0,1000000000000000.0,1e16,0.00001,1e-6,-2.2250738585072014e-308]"
    );
    assert_eq!(
        printed("[18446744073709551615,18446744073709551616,-0.000012345678901234568]"),
        "[18446744073709551615,1.8446744073709552e19,-0.000012345678901234568]"
    );
    assert_eq!(printed(r#""\u00e9\/\ud83d\ude00\u001F\b\"\\""#), r#""é/😀\u001f\b\"\\""#);
    assert_eq!(printed(r#"{"a":1,"b":2,"\u0061":[3]}"#), r#"{"a":[3],"b":2}"#);
    let members = |count, from: usize| list(count, |n| format!("\"{}\":{}", n % 500, n + from));
    assert_eq!(printed(&format!("{{{}}}", members(1000, 0))), format!("{{{}}}", members(500, 500)));
}

#[test]
fn a_decimal_prints_like_the_double_that_it_denotes() {
    let mut random = Random::new(1);
    for _ in 0..5000 {
        let mut digits = || {
            let width = random.below(10) as u32;
            random.below(10_u64.pow(width))
        };
        let (whole, fraction, width) = (digits(), digits(), digits() as usize % 12);
        let text = format!("{whole}.{fraction:0width$}");
        let double = Number::Float(text.parse().unwrap()).to_value();
        assert_eq!(printed(&text).as_bytes(), double.json().scalar());
    }
}

#[test]
fn errors_have_the_line_and_the_column() {
    for (text, message, line, column) in [
        ("", "EOF while parsing a value", 1, 0),
        ("[1,\n x]", "expected value", 2, 2),
        ("[1", "EOF while parsing a list", 1, 2),
        ("[1,]", "trailing comma", 1, 4),
        ("[1 2]", "expected `,` or `]`", 1, 4),
        ("{a:1}", "key must be a string", 1, 2),
        ("{\"a\" 1}", "expected `:`", 1, 6),
        ("nul", "EOF while parsing a value", 1, 3),
        ("tree", "expected ident", 1, 3),
        ("01", "invalid number", 1, 2),
        ("1.x", "invalid number", 1, 3),
        ("1e400", "number out of range", 1, 5),
        ("1 1", "trailing characters", 1, 3),
        ("\"a", "EOF while parsing a string", 1, 2),
        (r#""\x""#, "invalid escape", 1, 3),
        (r#""\ud800""#, "unexpected end of hex escape", 1, 8),
        (r#""\udc00""#, "lone leading surrogate in hex escape", 1, 7),
    ] {
        let expected = Invalid::Syntax(format!("{message} at line {line} column {column}"));
        assert_eq!(parse(text.as_bytes(), None).unwrap_err(), expected, "{text}");
    }
}

#[test]
fn a_large_document_is_saved_in_parts_of_one_size() {
    let items = list(20_000, |n| format!(r#"{{"n":[{n}],"s":"abcdefghijklmnopqrstuvwxyz"}}"#));
    let source = format!(r#"{{"a":[{items}],"long":"{}","e":[]}}"#, "é\\n".repeat(70_000));
    let document = Document(parse(source.as_bytes(), None).unwrap().value);
    let mut fields = document.fields();
    assert_eq!(fields.next(), Some(Field::Long(source.len() as u64)));
    assert!(fields.eq(source.as_bytes().chunks(64 << 10).map(|part| Field::Part(part.into()))));
    assert_eq!(reloaded(&document).heap_bytes(), document.heap_bytes());
}

#[test]
fn older_versions_load_and_damaged_fields_do_no_harm() {
    let number = Field::Unsigned;
    let nodes = [
        [number(0x20), number(1), number(0x80), text("a\"")].as_slice(),
        &[number(0x40), number(5), number(1), number(2), text("s"), number(4), Field::Double(2.0)],
        &[number(8), Field::Signed(-3), number(0x10), text("1")],
    ]
    .concat();
    let source = r#"{"a\"":[null,"s",2.0,-3,true]}"#;
    let with_index = [text(source), number(1), text("index"), text("field")];
    for (version, fields) in [(0, &nodes[..]), (2, &with_index), (2, &[text(source), number(0)])] {
        assert!(load(version, fields).unwrap().fields().eq([text(source)]));
    }
    assert!(matches!(load(5, &[text("1")]), Err(DecodeError::Unsupported(_))));
    let endless: Vec<_> = (0..9999).flat_map(|_| [number(0x40), number(u64::MAX)]).collect();
    assert!(matches!(load(0, &endless), Err(DecodeError::Unsupported(_))));
    let wrong = [number(0), number(0x40), number(u64::MAX), Field::Double(f64::NAN), text("\\")];
    let mut damaged = Vec::new();
    for (at, field) in (0..nodes.len()).flat_map(|at| wrong.iter().map(move |one| (at, one))) {
        damaged
            .push(load(0, &[&nodes[..at], std::slice::from_ref(field), &nodes[at + 1..]].concat()));
    }
    for (at, byte) in (0..source.len()).flat_map(|at| b"\0\"\\[}0e\xff".map(|byte| (at, byte))) {
        let mut bytes = source.as_bytes().to_vec();
        bytes[at] = byte;
        damaged.push(load(3, &[Field::Text(bytes.into())]));
    }
    for object in damaged.into_iter().flatten() {
        let mut pair = Pair::default();
        pair.primary.keys.insert(b"k".to_vec(), object);
        for request in ["RESP k", "NUMINCRBY k $..* 1", "ARRPOP k $..*", "CLEAR k $..*"] {
            assert!(!say(&mut pair, &format!("JSON.{request}")).starts_with('-'));
        }
        check(&mut pair, "DEL k => 1");
    }
}

#[test]
fn contents_are_compared_without_rounding_and_the_order_of_members() {
    let document = |text: &str| Document(parse(text.as_bytes(), None).unwrap().value);
    for (a, b, expected) in [
        (r#"{"a":[92.32778212588431,"x"]}"#, r#"{"a":[92.32778212588433,"x"]}"#, true),
        ("[92.32778212588431]", "[92.327782125885]", false),
        ("[9223372036854775807]", "[9223372036854775806]", false),
        (r#"{"a":1,"b":2}"#, r#"{"b":2,"a":1}"#, true),
        ("[0.1,0.0999755859375,0.1]", "[0.10000000149011612,0.1,0.10009765625]", true),
        ("[1.0]", "[1.0001]", false),
        ("[1,2]", "[2,1]", false),
        ("[1]", "[1.0]", false),
        ("[1]", "[1,1]", false),
        (r#"{"a":1}"#, r#"{"b":1}"#, false),
    ] {
        assert_eq!(document(a).has_same_contents(&document(b)), expected, "{a} {b}");
    }
}

#[test]
fn a_text_is_read_alike_wherever_its_parts_end() {
    let long = format!(r#"{{"{0}":["{0}",1]}}"#, "é\\n".repeat(30_000));
    let small =
        r#" {"a" : [-12.5e3, 0.123456, true, null, {}, [[]]], "é\ud83d\ude00":"\"", "a":10} "#;
    for text in [small, &long, "1234", "\"ab\"", "[1]]", "[1,]", "[12", "{\"a\":1}x", "[tru]", ""] {
        let whole = parse(text.as_bytes(), None).ok().map(|it| print::text(it.value.json()));
        for size in [1, 2, 3, 7, 1000] {
            let mut stream = Stream::default();
            text.as_bytes().chunks(size).for_each(|part| _ = stream.push(part, false).unwrap());
            let value = stream.push(b"", true).ok().flatten();
            assert!(value.map(|it| print::text(it.json())) == whole, "{text:.80} by {size}");
        }
    }
    assert!(printed(&long) == long);
    assert_eq!(Stream::default().push(b"[\"\xff\",", false).unwrap_err(), Invalid::NotUtf8);
}

#[test]
fn a_large_document_moves_in_short_commands() {
    let numbers = list(20_000, |n| f64::from(1.0 / (n + 3) as f32).to_string());
    let members = list(9000, |n| format!(r#"" \"{n}\\']\n":{{"é":null}}"#));
    let string = "é\\n€".repeat(70_000);
    let source = format!(r#"{{"":[1,[{numbers}],"{string}",2],"a\\\"":{{{members}}},"z":null}}"#);
    let document = |text: &str| Document(parse(text.as_bytes(), None).unwrap().value);
    let (original, mut longest) = (document(&source), 0);
    assert!(original.recreate(b"k", &mut |args| longest = args.concat().len().max(longest)));
    assert!(longest < 200_000, "{longest}");
    let copy = recreated(&original).unwrap();
    assert!(copy.fields().eq(original.fields()));
    assert!(copy.heap_bytes() < original.heap_bytes() * 5 / 4);
    let unreachable = format!(r#"{{"{}":{source}}}"#, "n".repeat(70_000));
    assert!(recreated(&document(&unreachable)).is_none());
}

#[test]
fn a_read_with_more_matches_than_it_keeps_has_them_all_within_its_budget() {
    let numbers = list(40_000, |n| n.to_string());
    let mut pair = with(&format!("[{numbers}]"));
    assert!(say(&mut pair, "JSON.GET k $[*]") == format!("\"[{numbers}]\""));
    assert!(say(&mut pair, "JSON.RESP k $[*]") == format!("[{}]", numbers.replace(',', ", ")));
    let zeros = list(200, |_| "0".to_owned());
    let mut pair = with(&format!("[[[1,{zeros}]]]"));
    let mut find = |value| say(&mut pair, &format!("JSON.ARRINDEX k $[{zeros}][{zeros}] {value}"));
    assert_eq!(find(1).matches('0').count(), 40_000);
    assert!(find(2).starts_with("-ERR path is too complex"));
}

/// Loads CBOR in hex, whole and byte by byte.
fn load_cbor(hex: &str) -> Result<Box<dyn Object>, DecodeError> {
    let hex = hex.replace(' ', "");
    let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
    let bytes: Vec<u8> = (0..hex.len()).step_by(2).map(byte).collect();
    let mut parts = vec![Field::Long(bytes.len() as u64)];
    parts.extend(bytes.iter().map(|byte| Field::Part(vec![*byte].into())));
    let whole = load(4, &[Field::Text(bytes.into())]);
    assert_eq!(whole, load(4, &parts), "{hex}");
    whole
}

#[test]
fn cbor_loads_with_the_exact_value_of_each_number() {
    for (hex, expected) in [
        (
            "a3 6161 a160 80 6122 84f4f5f6a0 62c3a9 610a",
            r#"{"a":{"":[]},"\"":[false,true,null,{}],"é":"\n"}"#,
        ),
        ("1b ffffffffffffffff", "18446744073709551615"),
        ("83 17 3863 3b7fffffffffffffff", "[23,-100,-9223372036854775808]"),
        ("84 f98000 f90001 f97bff f97c00", "[-0.0,5.960464477539063e-8,65504.0,null]"),
        ("82 fa47c35000 fb3fb999999999999a", "[100000.0,0.1]"),
        ("84 d84042ff01 d84842ff01 d8454200ff d84d4200ff", "[[255,1],[-1,1],[65280],[-256]]"),
        ("83 d84644feffffff d84e44feffffff d85540", "[[4294967294],[-2],[]]"),
        ("82 d84748feffffffffffffff d84f48feffffffffffffff", "[[18446744073709551614],[-2]]"),
        ("82 d85444b15c00c0 da0001000042c03f", "[[300.25,-2.0],[1.5]]"),
        ("82 d85544cdcccc3d d856489a9999999999b93f", "[[0.10000000149011612],[0.1]]"),
    ] {
        assert_eq!(load_cbor(hex).unwrap().fields().next(), Some(text(expected)), "{expected}");
        let hex = hex.replace(' ', "");
        assert!((0..hex.len()).step_by(2).all(|end| load_cbor(&hex[..end]).is_err()), "{hex}");
    }
}

#[test]
fn cbor_that_is_no_document_is_refused() {
    for hex in "0101 a10101 61ff 4100 f7 9fff d84541ff d8406100 bbffffffffffffffff".split(' ') {
        assert!(matches!(load_cbor(hex), Err(DecodeError::Damaged(_))), "{hex}");
    }
    for hex in ["c100", &"81".repeat(9999)] {
        assert!(matches!(load_cbor(hex), Err(DecodeError::Unsupported(_))));
    }
}
