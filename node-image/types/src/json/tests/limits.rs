//! The limits on documents, paths and replies.

use holdfast_wire::resp::ReplyBuf;

use super::{check, list, say, with};
use crate::json::parse::{Invalid, parse};
use crate::random::Random;

fn nested(depth: usize, inside: &str) -> String {
    format!("{}{inside}{}", "[".repeat(depth), "]".repeat(depth))
}

#[test]
fn no_write_nests_a_value_more_than_128_levels_deep() {
    let (mut pair, inner) = (with(&nested(127, "{}")), "[0]".repeat(126));
    let script = format!(
        r#"SET j $ {} => -recursion limit exceeded at line 1 column 129
        SET k ${inner}[0].a [] => -ERR recursion limit exceeded
        SET k ${inner}[0] [[]] => -ERR recursion limit exceeded
        MSET j $ 1 k ${inner}[0] [[]] => -ERR recursion limit exceeded
        MERGE k ${inner}[0] {{"a":{{}}}} => -ERR recursion limit exceeded
        ARRAPPEND k ${inner} [[]] => -ERR recursion limit exceeded
        ARRAPPEND k ${inner} [] => [2]
        SET k ${inner}[0].a 1 => OK"#,
        nested(129, "")
    );
    check(&mut pair, &script);
}

#[test]
fn a_stream_and_a_file_may_nest_a_value_384_levels_deep() {
    let mut pair = with(&nested(128, "1"));
    let (second, third, last) = ("[0]".repeat(128), "[0]".repeat(256), "[0]".repeat(384));
    let (value, deepest) = (nested(128, "1"), nested(384, "2"));
    pair.primary.is_replay = true;
    let script = format!(
        "SET k ${second} {value} => OK
        SET k ${third} {value} => OK
        SET k ${last} [] => -ERR recursion limit exceeded"
    );
    check(&mut pair, &script);
    pair.primary.is_replay = false;
    let script = format!(
        r#"NUMINCRBY k ${last} 1 => "[2]"
        GET k => "{deepest}"
        GET k $..[?(@==2)] => "[2]"
        DEL k ${last} => 1"#
    );
    check(&mut pair, &script);
    let mut reply = ReplyBuf::default();
    pair.primary.run(&[b"JSON.RESP", b"k"], &mut reply);
    assert!(reply.as_bytes().starts_with(b"*2"));
}

#[test]
fn integers_wrap_around_only_in_a_stream() {
    let mut pair = with("[9223372036854775807,9223372036854775807,1]");
    for (request, wrapped) in [
        ("NUMINCRBY k [0] 1", "-9223372036854775808"),
        ("NUMMULTBY k [1] -2", "2"),
        ("NUMPOWBY k [2] -2", "1"),
    ] {
        pair.primary.is_replay = false;
        check(&mut pair, &format!("{request} => -ERR numeric overflow"));
        pair.primary.is_replay = true;
        check(&mut pair, &format!(r#"{request} => "{wrapped}""#));
    }
}

#[test]
fn paths_that_multiply_are_refused() {
    let mut pair = with(&nested(127, "1"));
    let filters = |depth, origin: &str| {
        format!("${}.x{}", format!("..[?({origin}").repeat(depth), ")]".repeat(depth))
    };
    let deep = "[0]".repeat(120);
    for (request, error) in [
        (format!("GET k ${}", "..*".repeat(20)), "-ERR path has too many matches"),
        (format!("DEL k ${}.x", "[0,0]".repeat(60)), "-ERR path is too complex: the limit"),
        (format!("GET k {}", filters(10, "@")), "-ERR path is too complex: the limit"),
        (format!("GET k {}", filters(32, &format!("${deep}"))), "-Error occurred"),
        (format!("GET k {}", filters(15, &format!("${deep}"))), "-ERR path is too complex: with"),
        (format!("GET k $[?{}", "(".repeat(9999)), "-Error occurred on position 35"),
        (format!("GET k {}", "a".repeat(65_537)), "-ERR path is longer"),
        (r#"GET k $[?("a"=~"(a{999}){999}")]"#.to_owned(), "-ERR regular expression in path"),
    ] {
        let reply = say(&mut pair, &format!("JSON.{request}"));
        assert!(reply.starts_with(error), "{request}: {reply}");
    }
}

#[test]
fn many_matches_do_not_multiply_a_document_or_a_reply_beyond_the_limits() {
    let mut pair = with(&format!("[[{}]]", list(6000, |_| "[]".to_owned())));
    let (long, repeats) = (format!("\"{}\"", "x".repeat(90_000)), list(30_000, |_| "0".to_owned()));
    let too_large = "-ERR the text of the document would be longer than the limit of 500 MB";
    let too_long = "-ERR the reply would be longer than the limit of 512 MB";
    let script = format!(
        "SET k $[0][*] {long} => {too_large}
        ARRAPPEND k $[0][*] {long} => {too_large}
        MSET k $[0][:2900] {long} k $[0][2900:5800] {long} k $[0][5800:] {long} => {too_large}
        SET k $[0][:4000] {long} => -OOM not enough memory
        GET k INDENT {long} => {too_long}
        GET k $[{repeats}] => {too_long}
        RESP k $[{repeats}] => {too_long}"
    );
    check(&mut pair, &script);
}

#[test]
fn a_regular_expression_pays_for_its_counts_and_its_caseless_classes() {
    let mut pair = with(&format!(r#"["{}","10.0.0.1"]"#, "ab".repeat(20_000)));
    let mut search = |regex: &str| say(&mut pair, &format!(r#"JSON.GET k $[?(@=~"{regex}")]"#));
    for regex in [
        "[ab]*a[ab]{5000}[^ab]",
        "([ab]{1,70}){70}c",
        "(?x)([ab]{70})␣{7␣0}c",
        "(?x)[ab]{5#}\n000}c",
        &format!("(?i){}", r"[\S]".repeat(250)),
        &format!(r"(?si:[\S{}])", r"&&\S".repeat(200)),
    ] {
        assert!(search(regex).starts_with("-ERR path is too complex"), "{regex}");
    }
    for regex in [r"^(\d{1,3}\.){3}\d{1,3}$", "(?i)^[0-9a-f]{8}(-[0-9a-f]{4}){3}|^1"] {
        assert_eq!(search(regex), r#""["10.0.0.1"]""#);
    }
}

#[test]
fn a_write_reserves_the_memory_for_its_matches() {
    let mut pair = with(&nested(100, &list(2000, |_| "0".to_owned())));
    pair.primary.free_bytes = 2 << 20;
    let refusal = "-OOM writing these values to the matches of the path needs more than the 2097152 \
                   bytes that are free; split the request, or raise the memory limit";
    let inner = format!("${}", "[0]".repeat(99));
    let script = format!(
        "DEL k {inner}[{}] => {refusal}
        MSET{} => {refusal}
        DEL k {inner}[*] => 2000",
        list(18_000, |_| "0".to_owned()),
        format!(" k {inner}[*] 1").repeat(3),
    );
    check(&mut pair, &script);
}

#[test]
fn a_text_that_could_overflow_a_packed_length_is_not_read() {
    assert_eq!(parse(&vec![0; 1 << 31], None).unwrap_err(), Invalid::Size);
}

#[test]
fn random_paths_keep_the_replica_equal() {
    let tokens = [
        ".a", ".b", "..a", "..*", ".*", "[0]", "[-1,0,0]", "[1:]", "[?(@.a)]", "[?@>1]", "[", "'",
        "..[0]", ".new",
    ];
    let requests = [
        "SET k P [{\"a\":[1]},2]",
        "MSET k P {\"b\":[]} k $..b [3]",
        "MERGE k P {\"a\":{\"a\":2},\"b\":null}",
        "DEL k P",
        "CLEAR k P",
        "ARRINSERT k P -1 [4]",
        "ARRPOP k P 0",
        "ARRTRIM k P 1 -1",
        "NUMMULTBY k P 1.5",
        "STRAPPEND k P \"\\t\"",
    ];
    let item = |n| format!(r#"{{"a":[{n},[2,{{"a":"s"}}]],"b":{{"a":{{"b":1}}}}}}"#);
    let document = format!(r#"{{"a":[{}],"b":{}}}"#, list(60, item), item(0));
    let mut random = Random::new(7);
    for _ in 0..60 {
        let mut pair = with(&document);
        for _ in 0..5 {
            let count = 1 + random.below(3);
            let mut pick = |all: &[&'static str]| all[random.below(all.len() as u64) as usize];
            let path: String = (0..count).map(|_| pick(&tokens)).collect();
            let (name, rest) = pick(&requests).split_once(' ').unwrap();
            say(&mut pair, &format!("JSON.{name} {}", rest.replace('P', &format!("${path}"))));
        }
    }
}
