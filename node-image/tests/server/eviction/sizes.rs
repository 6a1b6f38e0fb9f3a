//! A value takes the memory that it needs, however it came to the node.

use holdfast_node::net::key_commands::{self, Groups};
use holdfast_store::{HashSeed, Limits, StringValue};
use holdfast_wire::resp::request::encode;

use super::account::repeat;
use super::container::{limited, limited_with};
use crate::harness::{Node, text};

#[test]
fn a_string_that_is_built_in_steps_takes_no_more_than_its_length() {
    let node = limited_with("noeviction", &["--rdbcompression", "yes"]);
    let mut client = node.client();
    for line in ["SETRANGE a 2000000 x", "SETRANGE b 2020000 x"] {
        client.ask(line);
    }
    let operations = ["AND", "OR", "XOR", "ONE", "DIFF", "DIFF1", "ANDOR"];
    let lines = operations.map(|name| format!("BITOP {name} c a b"));
    for line in lines.iter().map(String::as_str).chain(["DEBUG RELOAD"]) {
        assert!(["2020001", "OK"].contains(&client.ask(line).as_str()), "{line}");
        let bytes: usize = client.ask("MEMORY USAGE c").parse().unwrap();
        assert!(bytes < 2_030_000, "{line}: {bytes}");
    }
}

#[test]
fn a_string_that_moves_in_chunks_takes_no_more_than_its_length() {
    let node = limited("noeviction");
    let mut client = node.client();
    for len in [0, 1 << 18, (1 << 18) + 1, 300_000, 530_000, 1_100_000, 2_400_000, 9_000_000] {
        let bytes: String = (0..len).map(|at: u32| char::from(b'0' + (at % 61) as u8)).collect();
        let value = StringValue::new(bytes.as_bytes()).into();
        let limits = Limits::new(HashSeed([0; 16]));
        assert!(key_commands::build(
            Groups::Whole,
            b"a",
            &value,
            Some(1 << 42),
            &limits,
            &mut |args| {
                client.send_raw(&encode(args));
                assert!(!text(&client.receive()).starts_with('-'));
            }
        ));
        assert!(text(&client.call(&["GET", "a"])) == bytes, "{len} bytes");
        assert_eq!(text(&client.call(&["SET", "b", &bytes, "KEEPTTL"])), "OK");
        assert_eq!(client.ask("PEXPIRETIME a"), (1_u64 << 42).to_string());
        let [moved, set] = ["a", "b"].map(|key| client.ask(&format!("MEMORY USAGE {key}")));
        let [moved, set]: [u64; 2] = [moved, set].map(|it| it.parse().unwrap());
        assert!(moved <= set + 100, "{len} bytes take {moved} instead of {set}");
    }
}

#[test]
fn a_sorted_set_takes_no_more_after_a_load_than_if_it_was_filled_in_order() {
    let node = limited("noeviction");
    let mut client = node.client();
    repeat(&mut client, 20_000, "'ZADD','a',i,i");
    let [before, _, after] = ["MEMORY USAGE a", "DEBUG RELOAD", "MEMORY USAGE a"]
        .map(|line| client.ask(line).parse().unwrap_or(0_u64));
    assert!(before > 0 && after <= before + before / 100, "{after} instead of {before}");
    // These come just above a full leaf, and each below the one before.
    repeat(&mut client, 20_000, "'ZADD','a',1e9-i,-i");
    let both: u64 = client.ask("MEMORY USAGE a").parse().unwrap();
    assert!(both < before * 5 / 2, "{both} for twice the members of {before}");
}

#[test]
fn blocks_of_8_kib_fill_the_pages_of_the_allocator() {
    let node = Node::start(&["--save", ""]);
    let mut client = node.client();
    let element = "x".repeat(1000);
    let mut fill = |key: &str, count: usize| {
        // Short requests, because the buffers of a long one stay resident for a while.
        let request = [&["RPUSH", key][..], &[element.as_str(); 50]].concat();
        for _ in 0..200 * count {
            client.call(&request);
        }
        assert_eq!(client.ask("MEMORY PURGE"), "OK");
        let counted: u64 = client.ask(&format!("MEMORY USAGE {key} SAMPLES 0")).parse().unwrap();
        (counted, node.status("RssAnon") * 1024)
    };
    let ((_, before), (counted, after)) = (fill("first", 1), fill("list", 10));
    let resident = after - before;
    println!("{resident} bytes are resident for {counted}");
    assert!(counted > 100_000_000 && resident < counted + counted / 25);
}
