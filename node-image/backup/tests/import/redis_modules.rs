//! A proxy that makes a node behave as the source code of Redis' modules does, for an import.
//!
//! DUMP leaves out compaction rules, RedisBloom publishes no events, and TS.INCRBY is replicated
//! without the time that the source chose.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread::{scope, spawn};

use holdfast_store::rdb::{dump_payload, restore_payload};
use holdfast_store::{HashSeed, Limits};
use holdfast_testkit::text;
use holdfast_types::Links;
use holdfast_wire::resp::Value;
use holdfast_wire::resp::value::Parser;

/// Gets a reply and its bytes, and returns the bytes to send.
pub(crate) type Edit = fn(&Value, Vec<u8>) -> Vec<u8>;

const SILENT: [&str; 5] = [":bf.", ":cf.", ":cms.", ":topk.", ":tdigest."];

/// Changes the last letter of a word, so that all lengths and offsets stay.
fn misspell(bytes: &mut [u8], text: &[u8]) {
    while let Some(at) = bytes.windows(text.len()).position(|one| one == text) {
        bytes[at + text.len() - 1] = b'_';
    }
}

fn without_links(payload: &[u8]) -> Option<Vec<u8>> {
    let limits = Limits::new(HashSeed([0; 16]));
    let mut value = restore_payload(payload, &limits).ok()?;
    let holdfast_store::Value::Object(object) = &mut value else { return None };
    Links::default().attach(b"", object.as_mut())?;
    Some(dump_payload(&value, &limits))
}

fn rewritten(reply: &Value, mut bytes: Vec<u8>) -> Vec<u8> {
    if let Some(payload) = reply.as_bytes().and_then(without_links) {
        return [format!("${}\r\n", payload.len()).as_bytes(), &payload, b"\r\n"].concat();
    }
    match reply.as_array() {
        Some([_, _, channel, _]) if SILENT.iter().any(|it| text(channel).contains(it)) => {
            bytes.clear();
        }
        _ if bytes.len() < 64 << 10 => misspell(&mut bytes, b"holdfast_version"),
        _ => {}
    }
    bytes
}

/// Passes on what `change` makes of each read, until either side closes.
fn carry([mut from, mut to]: [&TcpStream; 2], mut change: impl FnMut(&[u8]) -> Vec<u8>) {
    let mut buffer = vec![0; 1 << 16];
    while let Ok(count @ 1..) = from.read(&mut buffer)
        && to.write_all(&change(&buffer[..count])).is_ok()
    {}
    let _ = (from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both));
}

fn serve(client: &TcpStream, server: &TcpStream, edit: Edit) {
    let (is_replica, mut parser, mut input) = (AtomicBool::new(false), Parser::default(), vec![]);
    let requests = |bytes: &[u8]| {
        is_replica.fetch_or(bytes.windows(5).any(|one| one == b"PSYNC"), SeqCst);
        bytes.to_vec()
    };
    let replies = |bytes: &[u8]| {
        input.extend_from_slice(bytes);
        if is_replica.load(SeqCst) {
            misspell(&mut input, b"TIMESTAMP");
            return std::mem::take(&mut input);
        }
        let mut output = Vec::new();
        while let Some((reply, used)) = parser.next(&input).unwrap() {
            output.extend(edit(&reply, rewritten(&reply, input.drain(..used).collect())));
        }
        output
    };
    scope(|scope| {
        scope.spawn(|| carry([client, server], requests));
        carry([server, client], replies);
    });
}

/// Returns the port of the proxy.
pub(crate) fn in_front_of(backend: u16) -> u16 {
    editing(backend, |_, bytes| bytes)
}

pub(crate) fn editing(backend: u16, edit: Edit) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    spawn(move || {
        for client in listener.incoming().flatten() {
            let Ok(server) = TcpStream::connect(("127.0.0.1", backend)) else { continue };
            [&client, &server].iter().for_each(|socket| socket.set_nodelay(true).unwrap());
            spawn(move || serve(&client, &server, edit));
        }
    });
    port
}
