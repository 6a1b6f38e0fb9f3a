//! Tests of the JSON type, and what they share.

mod binary;
mod commands;
mod limits;
mod structure;
mod text;

use crate::harness::{Pair, shown};

/// Runs a request whose arguments are separated by spaces, with `␣` for a space inside one.
fn say(pair: &mut Pair, line: &str) -> String {
    let args: Vec<_> = line.split(' ').map(|arg| arg.replace('␣', " ")).collect();
    shown(&pair.run(&args.iter().map(String::as_bytes).collect::<Vec<_>>()).unwrap())
}

/// Runs lines of the form `request => reply`.
fn check(pair: &mut Pair, script: &str) {
    for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let (request, reply) = line.split_once(" => ").unwrap();
        assert_eq!(say(pair, &format!("JSON.{request}")), reply, "{request}");
    }
}

/// A primary and a replica with one document in the key `k`.
fn with(document: &str) -> Pair {
    let mut pair = Pair::default();
    assert_eq!(shown(&pair.run(&[b"JSON.SET", b"k", b"$", document.as_bytes()]).unwrap()), "OK");
    pair
}

fn list(count: usize, item: impl FnMut(usize) -> String) -> String {
    (0..count).map(item).collect::<Vec<_>>().join(",")
}
