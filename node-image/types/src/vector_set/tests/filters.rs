//! The expression language of FILTER.

use super::*;
use crate::vector_set::filter::Filter;

const ATTRIBUTES: &str = r#" { "skipped": {"n": [9, "]}\""]}, "n" : 7,
    "text": "a\"b\nc", "yes": true,
    "nothing": null, "list": [1, "two", [3]], "empty": [], "objects": [{}], "a-b": "0x10", "n": 8"#;

fn verdict(text: &str) -> Result<bool, String> {
    let mut filter = Filter::parse(text.as_bytes()).map_err(|error| error.0.into_owned())?;
    Ok(filter.accepts(ATTRIBUTES.as_bytes()))
}

#[test]
fn operators_bind_and_convert_as_in_redis() {
    let accepted = r#".n == 7; 1 + 2 * 3 == .n; 2 ** 3 ** 2 == 512; -2 ** 2 == 4; 9 -1 - 1 == 7;
        (9) -2 == .n; 7 % 4 / 2 == 1.5; 1 or 0 and 0; not 0 == 1; !!.yes; (.nothing == null);
        .nothing != 0; 'a"b' in .text; "" in .text; "two" in .list; "1" in .list; .empty;
        .n in [1, '7',]; .a-b == 16; " 1" == 1; "x" == 0; 1e-3 < 1; 1 <= 1 && 2 >= 2 || 0"#;
    let refused = r#".none or 1; not .none; .skipped; .objects; .nothing; ""; "1" == "01";
        3 in .list; 1 in .empty; 7 in .n; "a\"b" in .text; (1 or 0) and 0; 0 / 0 == 0 / 0"#;
    for (texts, expected) in [(accepted, true), (refused, false)] {
        texts.split(';').for_each(|text| assert_eq!(verdict(text), Ok(expected), "{text}"));
    }
}

#[test]
fn a_syntax_error_shows_the_text_that_redis_shows() {
    let whole = ["", "1 +", "(1", "1)", "- 1", ".a.b", ".t == true", "1 + 'a", "1 + 1..2"];
    let rests = [("1 @", "@"), ("1 AND 1", " 1"), ("1 in [1,x]", "x]"), ("1 in [1 2]", "2]")];
    for (text, near) in whole.map(|text| (text, text)).into_iter().chain(rests) {
        assert_eq!(
            verdict(text),
            Err(format!("ERR syntax error in FILTER expression near: {near}"))
        );
    }
}

#[test]
fn depth_size_and_work_are_bounded() {
    let fields = (0..257).map(|at| format!(".f{at}")).collect::<Vec<_>>().join(" or ");
    for (text, limit) in [
        ("(".repeat(100_000), "128 levels"),
        ("!".repeat(100_000), "128 levels"),
        ("2**".repeat(100_000), "128 levels"),
        (fields, "256 different fields"),
        (" ".repeat(2 << 20), "1048576 bytes"),
    ] {
        assert!(verdict(&text).unwrap_err().ends_with(limit), "{limit}");
    }
    assert_eq!(verdict(&format!("{}1", "0 or ".repeat(100_000))), Ok(true));

    let (mut memory, long) = (filled(1, 2, ""), "a".repeat(200_000));
    say(
        &mut memory,
        &format!(r#"VSETATTR k e0 '{{"s":"{long}{long}","l":{}}}'"#, "[".repeat(99_999)),
    );
    assert_eq!(say(&mut memory, "VSIM k ELE e0 FILTER .l"), "[]");
    let reply = say(&mut memory, &format!(r#"VSIM k ELE e0 FILTER '"{long}b" in .s'"#));
    assert!(reply.starts_with("-ERR the FILTER expression needs too much work"));
}

#[test]
fn damaged_attributes_match_only_if_the_field_is_intact() {
    let mut filter = Filter::parse(b"'two' in .list").unwrap();
    let end = ATTRIBUTES.find("[3]]").unwrap() + 4;
    for len in 0..ATTRIBUTES.len() {
        assert_eq!(filter.accepts(&ATTRIBUTES.as_bytes()[..len]), len >= end, "{len}");
    }
}

#[test]
fn a_filtered_search_goes_as_far_as_its_effort_allows() {
    let mut memory = filled(3000, 8, "EF 30");
    let mut search = |options| names(&mut memory, &format!("VSIM k ELE e1 FILTER {options}"));
    assert_eq!(search(".n%3==0"), search(".n%3==0 TRUTH"));
    assert_eq!(search(".n%600==0 FILTER-EF 9999").len(), 5);
    assert!(search(".n%600==0 FILTER-EF 3").len() < 5);
}
