//! The same dialogues to the node and to releases of Redis and Valkey; replies must match.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test ends by it")]

use std::path::Path;

use holdfast_conformance::peers::{Dialect, Server};
use holdfast_conformance::{Line, dialects_of_file, differences, read_dialogue};

fn check(name: &str, dialects: &[Dialect], lines: &[Line]) {
    let mut found = Vec::new();
    for dialect in dialects {
        let peer = dialect.start(&[]);
        let ours = Path::new(env!("CARGO_BIN_EXE_conformance-node"));
        let ours = Server::start(ours, dialect.our_arguments());
        for protocol in ["2", "3"] {
            let mut ours = ours.speaker().expect("our node accepts");
            let mut peer = peer.speaker().expect("the peer accepts");
            let differ = differences(&mut ours, (*dialect, &mut peer), protocol, lines);
            found.extend(differ.expect("the peer answers"));
        }
        println!("{name}: {} commands in two protocols with {dialect}", lines.len());
    }
    assert!(found.is_empty(), "{name}: {} differ\n{}", found.len(), found.join("\n"));
}

fn check_file(name: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("dialogues").join(name);
    let text = std::fs::read_to_string(path).expect("the dialogue is there");
    let dialects = dialects_of_file(&text).expect("the peers are known");
    check(name, &dialects, &read_dialogue(&text).expect("the dialogue can be read"));
}

#[test]
#[ignore = "needs Redis and Valkey"]
fn strings_are_answered_as_redis_does() {
    check_file("strings.txt");
}

#[test]
#[ignore = "needs Redis and Valkey"]
fn hashes_are_answered_as_redis_does() {
    check_file("hashes.txt");
}

#[test]
#[ignore = "needs Redis and Valkey"]
fn sets_are_answered_as_redis_does() {
    check_file("sets.txt");
}

#[test]
#[ignore = "needs Redis and Valkey"]
fn sorted_sets_are_answered_as_redis_does() {
    check_file("sorted_sets.txt");
}

#[test]
#[ignore = "needs Redis and Valkey"]
fn positions_are_answered_as_redis_does() {
    check_file("geo.txt");
}

#[test]
#[ignore = "needs Redis and Valkey"]
fn collections_are_sorted_as_redis_does() {
    check_file("sort.txt");
}

#[test]
#[ignore = "needs Redis and Valkey"]
fn lists_are_answered_as_redis_does() {
    check_file("lists.txt");
}

#[test]
#[ignore = "needs Redis and Valkey"]
fn streams_are_answered_as_redis_does() {
    check_file("streams.txt");
}

#[test]
#[ignore = "needs Redis 7.0"]
fn scripts_are_answered_as_redis_does() {
    check_file("scripts.txt");
}

#[test]
#[ignore = "needs Redis 7.0"]
fn libraries_of_scripts_are_answered_as_redis_does() {
    check_file("script_libraries.txt");
}

#[test]
#[ignore = "needs Redis and Valkey"]
fn estimated_numbers_are_answered_as_redis_does() {
    check_file("hyperloglogs.txt");
}

#[test]
#[ignore = "needs Redis 7.0"]
fn functions_are_answered_as_redis_does() {
    check_file("functions.txt");
}

#[test]
#[ignore = "needs Redis and Valkey"]
fn keys_and_expiry_are_answered_as_redis_does() {
    check_file("keys.txt");
}

#[test]
#[ignore = "needs Redis and Valkey"]
fn transactions_and_connections_are_answered_as_redis_does() {
    check_file("connections.txt");
}

#[test]
#[ignore = "needs Redis and Valkey"]
fn bits_are_answered_as_redis_does() {
    check_file("bits.txt");
}

#[test]
#[ignore = "needs Redis and Valkey"]
fn users_are_answered_as_redis_does() {
    check_file("users.txt");
}

#[test]
#[ignore = "needs Redis and Valkey"]
fn hyperloglogs_are_answered_as_redis_does() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("dialogues/hyperloglogs.txt");
    let mut text = std::fs::read_to_string(path).expect("the dialogue is there");
    // The same elements in the same order must give the same bytes, run by run.
    for number in 0..700 {
        text.push_str(&format!("PFADD grows element:{number}\n"));
        if number % 50 == 0 {
            text.push_str("PFCOUNT grows\nGET grows\nPFDEBUG DECODE grows\n");
        }
    }
    text.push_str("CONFIG SET hll-sparse-max-bytes 3000\nGET grows\nPFDEBUG GETREG grows\n");
    check(
        "hyperloglogs",
        &Dialect::ALL,
        &read_dialogue(&text).expect("the generated lines can be read"),
    );
}

#[test]
#[ignore = "needs Redis and Valkey"]
fn messages_and_tracking_are_answered_as_redis_does() {
    check_file("pubsub.txt");
}

#[test]
#[ignore = "needs Valkey 9"]
fn fields_that_expire_are_answered_as_valkey_does() {
    check_file("hash_fields.txt");
}

#[test]
#[ignore = "needs Valkey 9"]
fn commands_of_valkey_are_answered_as_it_does() {
    check_file("valkey.txt");
}

#[test]
#[ignore = "needs Redis 8.8"]
fn commands_of_redis_8_are_answered_as_it_does() {
    check_file("redis8.txt");
}

#[test]
#[ignore = "needs Redis 8.8"]
fn arrays_are_answered_as_redis_does() {
    // `#` is a small number. Rings, gaps and the cursor interact in too many ways to list.
    const CALLS: [&str; 16] = [
        "ARSET k # # v#",
        "ARMSET k # #.# # -#",
        "ARINSERT k # #.#",
        "ARRING k 8 # # #",
        "ARRING k # # v#",
        "ARSEEK k #",
        "ARDEL k # #",
        "ARDELRANGE k # #",
        "ARGETRANGE k # #",
        "ARSCAN k # # LIMIT #",
        "ARGREP k # + MATCH # GLOB v* WITHVALUES",
        "ARLASTITEMS k #",
        "ARLASTITEMS k # REV",
        "AROP k # # SUM",
        "ARNEXT k",
        "DEBUG DIGEST-VALUE k",
    ];
    let mut text = include_str!("../dialogues/arrays.txt").to_owned();
    let mut random = holdfast_store::random::Random::new(1);
    for _ in 0..4000 {
        for letter in CALLS[random.below(CALLS.len() as u64) as usize].chars() {
            match letter {
                '#' => text.push_str(&random.below(14).to_string()),
                _ => text.push(letter),
            }
        }
        text.push('\n');
    }
    check("arrays", &[Dialect::Redis8], &read_dialogue(&text).expect("the lines can be read"));
}

#[test]
#[ignore = "needs Redis 8.8"]
fn vector_sets_are_answered_as_redis_does() {
    // `#` is a random number and `@` a name. No two scores are equal, except for binary vectors.
    const CALLS: [&str; 14] = [
        "VADD q VALUES 9 # # # # # # # # # @ SETATTR '{\"n\":#}'",
        "VADD f REDUCE 9 VALUES 11 # # # # # # # # # # # @ NOQUANT",
        "VADD b VALUES 9 # # # # # # # # # @ BIN",
        "VREM q @",
        "VREM f @",
        "= VEMB q @",
        "= VEMB q @ RAW",
        "= VEMB f @ RAW",
        "= VEMB b @ RAW",
        "VRANGE q (@ [@ 5",
        "= VSIM q ELE @ WITHSCORES WITHATTRIBS FILTER .n*2>#",
        "= VSIM q VALUES 9 # # # # # # # # # WITHSCORES EPSILON 0.4",
        "= VSIM f VALUES 11 # # # # # # # # # # # WITHSCORES COUNT 3",
        "~ VSIM b ELE @ COUNT 99 EPSILON 0.4",
    ];
    let mut text = include_str!("../dialogues/vector_sets.txt").to_owned();
    let mut random = holdfast_store::random::Random::new(1);
    for _ in 0..3000 {
        for letter in CALLS[random.below(CALLS.len() as u64) as usize].chars() {
            match letter {
                '#' => text.push_str(&((random.below(2001) as f64 - 1000.0) / 100.0).to_string()),
                '@' => text.push_str(&format!("e{}", random.below(20))),
                _ => text.push(letter),
            }
        }
        text.push('\n');
    }
    check("vector sets", &[Dialect::Redis8], &read_dialogue(&text).expect("the lines can be read"));
}

#[test]
#[ignore = "needs Valkey 8"]
fn errors_in_scripts_are_answered_as_valkey_does() {
    check_file("script_errors.txt");
}
