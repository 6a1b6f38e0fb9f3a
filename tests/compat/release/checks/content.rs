//! Fills a node with every kind of data, and describes what a node holds as lines of text.

use std::path::Path;

use holdfast_wire::resp::format_double;
use holdfast_wire::resp::value::Value;

use crate::fixtures::{Surface, assert_no_breaks, in_repository, read};
use crate::modules;
use crate::node::{Client, items};

/// Runs inputs/writes.txt, and calls `take_base` in the place of its BGREWRITEAOF.
pub fn fill_with(client: &mut Client, mut take_base: impl FnMut(&mut Client)) {
    let writes = read(&in_repository("tests/compat/release/inputs/writes.txt"));
    for line in writes.lines().filter(|line| !line.starts_with('#')) {
        if line == "BGREWRITEAOF" {
            take_base(client);
        } else {
            client.call(line);
        }
    }
}

/// Runs inputs/writes.txt.
pub fn fill(client: &mut Client) {
    fill_with(client, |client| {
        if client.text("INFO persistence").contains("aof_enabled:1") {
            rewrite(client);
        }
    });
}

/// Gives the append-only file a new base.
pub fn rewrite(client: &mut Client) {
    client.call("BGREWRITEAOF");
    client.repeat_until("INFO persistence", "aof_rewrite_scheduled:0");
    client.repeat_until("INFO persistence", "aof_rewrite_in_progress:0");
}

/// A reply on one line.
pub fn show(value: &Value) -> String {
    match value {
        Value::Array(all) => format!("[{}]", all.iter().map(show).collect::<Vec<_>>().join(" ")),
        Value::Integer(number) => number.to_string(),
        Value::Null => "nil".to_owned(),
        other => format!("\"{}\"", other.as_bytes().unwrap().escape_ascii()),
    }
}

/// A reply whose order is not defined, in groups of `size` elements.
pub fn show_sorted(value: &Value, size: usize) -> String {
    let group = |group: &[Value]| group.iter().map(show).collect::<Vec<_>>().join("=");
    let mut groups: Vec<String> = items(value).chunks(size).map(group).collect();
    groups.sort();
    groups.join(" ")
}

/// The value of one field in a flat list of names and values.
fn field<'a>(list: &'a Value, name: &str) -> &'a Value {
    let mut pairs = items(list).chunks(2);
    &pairs.find(|pair| pair[0].as_bytes() == Some(name.as_bytes())).expect(name)[1]
}

/// Some fields of such a list.
pub fn pick(list: &Value, names: &[&str]) -> String {
    let pair = |name: &&str| format!("{name}={}", show(field(list, name)));
    names.iter().map(pair).collect::<Vec<_>>().join(" ")
}

/// The parts of XINFO that are data. The others are clock readings and memory layout.
fn describe_stream(client: &mut Client, key: &str) -> Vec<String> {
    let info = client.call(&format!("XINFO STREAM {key} FULL COUNT 0"));
    let kept = ["entries", "last-generated-id", "max-deleted-entry-id", "entries-added"];
    let mut lines = vec![pick(&info, &kept)];
    if key.contains("idempotent") {
        lines.push(pick(&info, &["idmp-duration", "idmp-maxsize"]));
    }
    for group in items(field(&info, "groups")) {
        let name = pick(group, &["name"]);
        lines
            .push(format!("group {}", pick(group, &["name", "last-delivered-id", "entries-read"])));
        for consumer in items(field(group, "consumers")) {
            lines.push(format!("group {name} consumer {}", pick(consumer, &["name"])));
        }
        for entry in items(field(group, "pending")) {
            let [id, owner, deliveries] = [0, 1, 3].map(|at| show(&items(entry)[at]));
            lines.push(format!("group {name} pending {id} {owner} {deliveries}"));
        }
    }
    lines
}

fn describe_value(client: &mut Client, key: &str, kind: &str) -> Vec<String> {
    let mut call = |command: &str, rest: &str| client.call(&format!("{command} {key} {rest}"));
    match kind {
        // The raw form of a dense HyperLogLog is 12 KiB.
        "string" if key.contains("hyperloglog") => vec![show(&call("PFCOUNT", ""))],
        "string" => vec![show(&call("GET", ""))],
        "list" => vec![show(&call("LRANGE", "0 -1"))],
        "set" => vec![show_sorted(&call("SMEMBERS", ""), 1)],
        "zset" => {
            // The stored descriptions have 17 digits of each score.
            let mut all = items(&call("ZRANGE", "0 -1 WITHSCORES")).to_vec();
            for score in all.iter_mut().skip(1).step_by(2) {
                let text = str::from_utf8(score.as_bytes().unwrap()).unwrap();
                *score = Value::Bulk(format_double(text.parse().unwrap()).into_bytes());
            }
            vec![show(&Value::Array(all))]
        }
        "hash" => {
            let pairs = call("HGETALL", "");
            let line = |pair: &[Value]| {
                let (name, value) = (show(&pair[0]), show(&pair[1]));
                let expiry = call("HPEXPIRETIME", &format!("FIELDS 1 {name}"));
                format!("{name}={value} expires {}", show(&expiry))
            };
            items(&pairs).chunks(2).map(line).collect()
        }
        "stream" => describe_stream(client, key),
        other => modules::describe_value(client, key, other),
    }
}

/// The keys of the selected database, with their values and expiry times.
pub fn describe_keys(client: &mut Client) -> Surface {
    let mut lines = Surface::new();
    for key in items(&client.call("KEYS *")).iter().map(show) {
        let kind = client.text(&format!("TYPE {key}"));
        let expiry = show(&client.call(&format!("PEXPIRETIME {key}")));
        lines.insert(format!("{key} {kind} expires {expiry}"));
        lines
            .extend(describe_value(client, &key, &kind).iter().map(|line| format!("{key} {line}")));
    }
    lines
}

/// Both databases that `fill` uses with their search indexes, and the function libraries.
pub fn describe(client: &mut Client) -> Surface {
    let mut lines = Surface::new();
    for database in [1, 0] {
        client.call(&format!("SELECT {database}"));
        let all = &describe_keys(client) | &modules::describe_indexes(client);
        lines.extend(all.iter().map(|line| format!("db{database} {line}")));
    }
    for library in items(&client.call("FUNCTION LIST WITHCODE")) {
        lines.insert(format!("library {}", show(field(library, "library_code"))));
    }
    lines.insert(format!("FCALL {}", show(&client.call("FCALL echo 0 called"))));
    lines
}

/// Asserts that `today` has exactly the lines that the release recorded.
pub fn assert_same(fixture: &Path, today: &Surface) {
    let recorded: Surface = read(fixture).lines().map(str::to_owned).collect();
    let lost = recorded.difference(today).map(|line| format!("lost: {line}"));
    let added = today.difference(&recorded).map(|line| format!("added: {line}"));
    assert_no_breaks(fixture, &lost.chain(added).collect::<Vec<_>>());
}
