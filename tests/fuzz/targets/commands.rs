//! Streams of commands through a whole core: known commands with arguments near the right ones, or
//! bytes as they are. Every reply must be one that a client can read.
#![no_main]

use arbitrary::Unstructured;
use holdfast_fuzz::{Node, kill_scripts_by, arguments};
use holdfast_wire::resp::{Value, request, value};
use libfuzzer_sys::fuzz_target;

const SMALL: &[(&str, &str)] = &[
    ("hash-max-listpack-entries", "3"),
    ("set-max-intset-entries", "3"),
    ("set-max-listpack-entries", "3"),
    ("zset-max-listpack-entries", "3"),
    ("list-max-listpack-size", "2"),
    ("stream-node-max-entries", "2"),
    ("notify-keyspace-events", "KEA"),
    ("lua-time-limit", "10"),
    ("hll-sparse-max-bytes", "100"),
];

/// Gives what the last reply says, if it is one text.
fn check(replies: &[u8]) -> Vec<u8> {
    let (mut rest, mut last) = (replies, Vec::new());
    while !rest.is_empty() {
        // A replica is given a snapshot, which is no reply.
        let head = &rest[..rest.len().min(64)];
        if head.starts_with(b"$EOF:") || head.windows(6).any(|window| window == b"REDIS0") {
            break;
        }
        match value::Parser::default().next(rest) {
            Ok(Some((reply, count))) => {
                last = match &reply {
                    Value::Array(values) => {
                        values.iter().find_map(Value::as_bytes).unwrap_or_default().to_vec()
                    }
                    other => other.as_bytes().unwrap_or_default().to_vec(),
                };
                rest = &rest[count..];
            }
            // A client that reads no deeper is not what is tested.
            Err(error) if error.to_string().contains("nested") => break,
            other => panic!("{other:?} of {:?}", String::from_utf8_lossy(rest)),
        }
    }
    last
}

fuzz_target!(|data: &[u8]| {
    let Some((kind, rest)) = data.split_first() else { return };
    let directives = if kind & 1 == 0 { SMALL } else { &[("lua-time-limit", "10")] };
    let mut node = Node::new(directives);
    let mut client = node.connect();
    let mut other = node.connect();
    let killer = node.connect();
    kill_scripts_by(&killer);
    if kind & 2 == 0 {
        check(&node.talk(&mut client, rest));
        return;
    }
    if kind & 4 == 0 {
        node.talk(&mut client, b"HELLO 3\r\n");
    }
    let (mut u, mut last) = (Unstructured::new(rest), Vec::new());
    for _ in 0..arguments::REQUESTS_MAX {
        let Ok(args) = arguments::request(&mut u, &last) else { break };
        let from_other = u.ratio(1, 8).unwrap_or(false);
        let client = if from_other { &mut other } else { &mut client };
        last = check(&node.talk(client, &request::encode(&args)));
        if u.is_empty() {
            break;
        }
    }
});
