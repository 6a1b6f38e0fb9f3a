//! RESTORE stays within the memory limit whatever its payload expands to, and takes what fits.

use holdfast_store::rdb::seal_payload;
use holdfast_store::{listpack, lzf};
use holdfast_wire::resp::request::encode;

use super::account::{fill, repeat};
use super::container::{assert_within_limit, limited_with};
use crate::harness::{Client, Node, text};

pub(super) fn compressed(bytes: &[u8]) -> Vec<u8> {
    let packed = lzf::Compressor::default().compress(bytes, bytes.len()).unwrap();
    let length = |bytes: &[u8]| [&[0x80][..], &(bytes.len() as u32).to_be_bytes()].concat();
    [vec![0xc3], length(&packed), length(bytes), packed].concat()
}

/// The payload of a list with one compressed node of so many zeros.
fn zeros_in_one_node(count: usize) -> Vec<u8> {
    let mut node = listpack::Builder::default();
    (0..count).for_each(|_| node.push(b"0"));
    seal_payload([vec![18, 1, 2], compressed(&node.finish())].concat())
}

#[test]
fn a_short_payload_of_a_large_value_is_restored_or_refused_within_the_limit() {
    let node = limited_with("noeviction", &[]);
    let mut client = node.client();
    client.send_raw(&encode(&[b"RESTORE", &b"a"[..], b"0", &zeros_in_one_node(4_000_000)]));
    assert_eq!([text(&client.receive()), client.ask("LLEN a")], ["OK", "4000000"]);
    assert_within_limit(&node, "a client's request");

    assert_eq!(client.ask("CONFIG SET holdfast-bootstrap yes"), "OK");
    assert_eq!(client.ask("HOLDFAST LOAD-BEGIN"), "OK");
    let request = encode(&[b"RESTORE", &b"b"[..], b"0", &zeros_in_one_node(32_000_000)]);
    client.send_raw(&encode(&[b"HOLDFAST", &b"LOAD"[..], &request]));
    let reply = text(&client.receive());
    assert!(reply.contains("exceed the memory limit of 64 MiB"), "{reply}");
    assert_within_limit(&node, "a load");
}

/// The payload of the key `a`, once `write` has created it.
fn dump_of(source: &Node, write: impl FnOnce(&mut Client)) -> Vec<u8> {
    let mut client = source.client();
    client.ask("FLUSHALL");
    write(&mut client);
    client.call(&["DUMP", "a"]).as_bytes().unwrap().to_vec()
}

/// The replies to a client and to the backup agent, each from a new node with 35 MB of other keys.
fn restore_on_filled_nodes(name: &str, payload: &[u8]) -> [String; 2] {
    let request = encode(&[b"RESTORE", &b"a"[..], b"0", payload]);
    [false, true].map(|is_load| {
        let node = limited_with("noeviction", &[]);
        let mut client = node.client();
        fill(&mut client, 35);
        if is_load {
            assert_eq!(client.ask("CONFIG SET holdfast-bootstrap yes"), "OK");
            assert_eq!(client.ask("HOLDFAST LOAD-CONTINUE"), "OK");
            client.send_raw(&encode(&[b"HOLDFAST", &b"LOAD"[..], &request]));
        } else {
            client.send_raw(&request);
        }
        let reply = text(&client.receive());
        assert_within_limit(&node, &format!("{name}, in a load: {is_load}"));
        reply
    })
}

#[test]
fn payloads_of_each_type_that_expand_are_refused_in_time() {
    let source = Node::start(&[]);
    let module = |line: &str| {
        let mut head = dump_of(&source, |client| _ = client.ask(line))[..10].to_vec();
        // Version 0.
        (head[8], head[9]) = (head[8] & !3, 0);
        head
    };
    let (json, sketch) = (module("JSON.SET a $ 1"), module("CMS.INITBYDIM a 1 1"));
    let escapes = [json, vec![2, 2, 5], compressed(&vec![1; 5_000_000]), vec![0]];
    let fields = [sketch, [2, 0].repeat(1_000_000), vec![0]];
    let element = dump_of(&source, |it| _ = it.call(&["ARSET", "a", "0", &"x".repeat(15_000_000)]));
    let consumers = dump_of(&source, |client| {
        client.ask("XADD a 1-1 f v");
        repeat(client, 30_000, "'XGROUP','CREATE','a',i,0");
        repeat(client, 30_000, "'XREADGROUP','GROUP',i,'c','STREAMS','a','>'");
    });
    for (name, payload) in [
        ("escapes in JSON", seal_payload(escapes.concat())),
        ("fields of a sketch", seal_payload(fields.concat())),
        ("an element of an array", element),
        ("groups of a stream", consumers),
    ] {
        for reply in restore_on_filled_nodes(name, &payload) {
            assert!(reply.contains("OOM "), "{name}: {reply}");
        }
    }
}

#[test]
fn many_short_elements_are_restored_if_they_fit() {
    let source = Node::start(&[]);
    let payload = dump_of(&source, |client| {
        let request = [&["ARINSERT", "a"][..], &["abc"; 1000]].concat();
        (0..400).for_each(|_| _ = client.call(&request));
    });
    assert_eq!(restore_on_filled_nodes("an array", &payload), ["OK"; 2]);
}
