//! Expressions and their values.

use super::*;

fn show(value: &Value) -> String {
    match value {
        Value::List(items) => items.iter().map(show).collect::<Vec<_>>().join("|"),
        other => other.to_text().map_or("null".into(), |it| String::from_utf8_lossy(&it).into()),
    }
}

fn evaluate(text: &str) -> String {
    let get = |name: &str| match name {
        "t" => Some(Value::text("Hello World")),
        "n" | "a-b" => Some(Value::Number(5.0)),
        "big" => Some(Value::text("a,".repeat(3 << 20))),
        _ => None,
    };
    let params = [(b"p".to_vec(), b"4".to_vec())];
    let value = Expression::parse_with(text.as_bytes(), &params).and_then(|it| it.evaluate(&get));
    value.map_or_else(|error| error.0.into(), |value| show(&value))
}

/// Each line is an expression, ` => ` and the end of its value or error.
fn check(lines: &str) {
    for (text, expected) in lines.trim().lines().map(|line| line.split_once(" =>").unwrap()) {
        let (seen, expected) = (evaluate(text.trim()), expected.trim());
        let is_error =
            seen.starts_with("SEARCH_") && seen.ends_with(expected) && expected.len() > 8;
        assert!(seen == expected || is_error, "{text} gave {seen}");
    }
}

#[test]
fn operators_have_the_precedence_of_redis_8() {
    check(
        r#"
        1 + 2 * 3 - 4 / 8 => 6.5
        8-2-1 => 5
        2 * 3 ^ 2 => 18
        2^3^2 => 512
        -2^2 => 4
        -@n + 1e-1 => -4.9
        -7 % 3 => -1
        1 || 0 && 0 => 1
        !1 == 2 => 1
        !0 && 0 => 0
        1 + 1 >= 2 && 2 <= 2 && 1 != 2 => 1
        "10" < "9" && "10" > 9 && @t != 1 && NULL == NULL => 1
        0/0 > 1 || 0/0 >= 1 || 0/0 < 1 || 1 <= 0/0 || "nan" > 1 || 0/0 == 1 => 0
        0/0 != 1 => 1
        @a\-b > $p => 1
        'a\'b\n' => a'b\n
        exists(@none) && @none > 1 => 0
        case(@n > 9, @none, "small") => small
        @t > 1 => Could not convert value to a number
        @none + 1 => consider using EXISTS if applicable for none
        1 + * 2 => Syntax error at offset 4 near '* 2'
        (1 => Syntax error at offset 2 near ''
        $q => Parameter not found `q`
        foo => Unknown symbol 'foo'
        "#,
    );
}

#[test]
fn functions_give_what_redis_gives() {
    check(
        r#"
        floor(log(exp(2.5))) + ceil(sqrt(2)) + abs(-1) + log2(8) => 8
        abs("x") => nan
        UPPER(@t) => HELLO WORLD
        lower("ÄB") => äb
        lower(@n) => null
        substr(@t, -3, -1) => rl
        substr(@t, 1, -2) => ello Wor
        substr(@t, 1e300, -1e300) =>
        format("%s-%s %%", @n, NULL) => 5-(null) %
        format("%s") => Not enough arguments for format
        split(" a, b,,c ") => a|b|c
        split("a-b_c", "-_", "b") => a|c
        contains("aaabaa", "aa") + contains("abababa", "aba") => 6
        contains(@t, "") => 12
        startswith(@t, "He") + strlen(@t) => 12
        strlen(@n) => argument of function 'strlen'
        to_number("1e3") + strlen(to_str(1.5)) => 1003
        timefmt(1517417144) => 2018-01-31T16:45:44Z
        timefmt(1517417144, "%c %j") => Wed Jan 31 16:45:44 2018 031
        timefmt(1e300) => null
        parsetime("2018-01-31T16:45:44Z", "%FT%TZ") => 1517417144
        parsetime("2018-01", "%Y-%m") => 1514764800
        parsetime("x", "%Y") => null
        format("%s %s", minute(1517417144), hour(1517417144)) => 1517417100 1517414400
        format("%s %s", day(1517417144), month(1517417144)) => 1517356800 1514764800
        format("%s %s", dayofweek(1517417144), dayofmonth(1517417144)) => 3 31
        dayofyear(1517417144) + monthofyear(1517417144) + year(1517417144) => 2048
        day(-5) => null
        geodistance("1,2", 1, 3) => 111226.3
        geodistance(1, 2, "1 3") => 111226.3
        upper() => Function 'upper' expects 1 arguments, but got 0
        matched_terms() => 'matched_terms' is not supported
        "#,
    );
}

#[test]
fn depth_length_and_values_are_bounded() {
    for nesting in ["(", "!", "-", "abs(", "2^"] {
        assert!(evaluate(&nesting.repeat(5000)).contains("128 levels"), "{nesting}");
    }
    assert_eq!(evaluate(&format!("{}1", "1+".repeat(20_000))), "20001");
    assert!(evaluate(&"1+".repeat(40_000)).contains("64 KiB"));
    assert!(evaluate("format('%s%s%s', @big, @big, @big)").contains("16 MiB"));
    for term in ["strlen(substr(@big, 0, -1))", "exists(@big)", "(@big == @t)"] {
        assert!(evaluate(&[term; 1000].join("+")).contains("64 MiB"), "{term}");
    }
    assert!(evaluate("split(@big)").contains("16 MiB"));
}

#[test]
fn each_property_is_listed_where_it_first_appears() {
    let expression = Expression::parse(b"@b + @a * exists(@b) + '@c'").unwrap();
    assert_eq!(expression.properties(), ["b".into(), "a".into()]);
}
