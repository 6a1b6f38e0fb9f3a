//! Everything that a server holds, in a form that does not depend on the server.

use std::collections::{BTreeMap, BTreeSet};

use crate::{Connection, Server, text};
use holdfast_wire::resp::Value;

/// The text of each value, by database and key.
pub type Content = BTreeMap<String, String>;

/// The reply to a command that returns an array.
pub fn list(client: &mut Connection, line: &str) -> Vec<Value> {
    match client.request(&line.split(' ').collect::<Vec<_>>()).unwrap() {
        Value::Array(all) => all,
        other => panic!("{line}: {}", text(&other)),
    }
}

/// `left_out` names further fields of XINFO that are not compared.
pub fn of(server: &Server, left_out: &[&str]) -> Content {
    through(server.connect(), left_out)
}

/// The same for a server that this connection leads to.
pub fn through(mut client: Connection, left_out: &[&str]) -> Content {
    let mut content = Content::new();
    for db in 0..2 {
        if client.text(&format!("SELECT {db}")) != "OK" {
            break;
        }
        for key in list(&mut client, "KEYS *").iter().map(text) {
            let expiry = client.text(&format!("PEXPIRETIME {key}"));
            if expiry.starts_with("-MOVED") {
                continue;
            }
            content.insert(
                format!("{db} {key}"),
                format!("{expiry} {}", value(&mut client, &key, left_out)),
            );
        }
    }
    let libraries: BTreeSet<_> =
        list(&mut client, "FUNCTION LIST WITHCODE").iter().map(text).collect();
    content.insert("functions".to_owned(), format!("{libraries:?}"));
    content
}

fn value(client: &mut Connection, key: &str, left_out: &[&str]) -> String {
    match client.text(&format!("TYPE {key}")).as_str() {
        "string" => format!("{:?}", client.request(&["GET", key]).unwrap()),
        "list" => client.text(&format!("LRANGE {key} 0 -1")),
        "set" => format!(
            "{:?}",
            list(client, &format!("SMEMBERS {key}")).iter().map(text).collect::<BTreeSet<_>>()
        ),
        "zset" => {
            let all = list(client, &format!("ZRANGE {key} 0 -1 WITHSCORES"));
            let pair = |pair: &[Value]| (text(&pair[0]), text(&pair[1]).parse::<f64>().unwrap());
            format!("{:?}", all.chunks(2).map(pair).collect::<Vec<_>>())
        }
        "hash" => {
            let all = list(client, &format!("HGETALL {key}"));
            let field = |pair: &[Value]| {
                let expiry =
                    client.text(&format!("HPEXPIRETIME {key} FIELDS 1 {}", text(&pair[0])));
                (
                    text(&pair[0]),
                    text(&pair[1]),
                    expiry.trim_matches(['[', ']']).parse().unwrap_or(-1_i64),
                )
            };
            format!("{:?}", all.chunks(2).map(field).collect::<BTreeSet<_>>())
        }
        "stream" => {
            stream_fields(&list(client, &format!("XINFO STREAM {key} FULL COUNT 0")), left_out)
        }
        "array" => {
            let elements = client.text(&format!("ARSCAN {key} 0 {}", u64::MAX - 1));
            format!("{elements} {}", client.text(&format!("ARNEXT {key}")))
        }
        "vectorset" => {
            let names = list(client, &format!("VRANGE {key} - +"));
            let element = |name: &Value| {
                let vector = list(client, &format!("VEMB {key} {} RAW", text(name)));
                let attributes = client.text(&format!("VGETATTR {key} {}", text(name)));
                // Redis sometimes prints a needless digit.
                let scales = vector[2..].iter().map(|it| text(it).parse::<f64>().unwrap());
                let scales: Vec<_> = scales.collect();
                format!("\n{} {:?} {scales:?} {attributes}", text(name), &vector[..2])
            };
            names.iter().map(element).collect()
        }
        // Only nodes serve the types of other modules here, and they agree on every byte.
        name => format!("{name} {}", payload_sum(client, key)),
    }
}

/// The length and the checksum of the reply to DUMP.
pub(crate) fn payload_sum(client: &mut Connection, key: &str) -> String {
    match client.request(&["DUMP", key]).unwrap() {
        Value::Bulk(payload) => format!("{} {:x?}", payload.len(), payload.last_chunk::<8>()),
        other => text(&other),
    }
}

fn stream_fields(pairs: &[Value], left_out: &[&str]) -> String {
    let mut shown = String::new();
    // With the default of 100 seconds, a message can be forgotten between two readings.
    let forgets = pairs
        .chunks(2)
        .any(|it| matches!(it[1], Value::Integer(100)) && text(&it[0]) == "idmp-duration");
    for pair in pairs.chunks(2) {
        match (text(&pair[0]).as_str(), &pair[1]) {
            (name, _) if left_out.contains(&name) || name.starts_with("radix") => {}
            ("pids-tracked" | "iids-tracked", _) if forgets => {}
            // The node reports these only where they are in use.
            ("idmp-duration" | "idmp-maxsize", Value::Integer(100)) => {}
            (name, Value::Integer(0)) if name.contains("ids-") || name == "nacked-count" => {}
            ("groups" | "consumers", Value::Array(parts)) => {
                for part in parts {
                    let Value::Array(part) = part else { panic!("{part:?}") };
                    shown += &stream_fields(part, left_out);
                }
            }
            (name, value) => shown += &format!("\n{name} {}", text(value)),
        }
    }
    shown
}

/// Panics at the first difference.
pub fn assert_same(how: &str, actual: &Content, expected: &Content) {
    assert!(expected.len() > 40, "{how}: only {} keys", expected.len());
    assert_eq!(actual.keys().collect::<Vec<_>>(), expected.keys().collect::<Vec<_>>(), "{how}");
    for (key, expected) in expected {
        for (actual, expected) in actual[key].lines().chain([""]).zip(expected.lines().chain([""]))
        {
            assert_eq!(actual, expected, "{how}: {key}");
        }
    }
}
