//! What a primary sends to a whole core that follows it: answers to the greeting, a snapshot, the
//! stream. Bytes as they are, or known commands behind a good beginning.
#![no_main]

use std::io::Write;
use std::net::TcpListener;
use std::sync::LazyLock;
use std::time::Duration;

use arbitrary::Unstructured;
use holdfast_fuzz::{Node, arguments};
use holdfast_wire::resp::request::encode;
use libfuzzer_sys::fuzz_target;

static PRIMARY: LazyLock<TcpListener> = LazyLock::new(|| TcpListener::bind("127.0.0.1:0").unwrap());

/// A primary may order what reaches files and other hosts, takes for ever or fills all memory.
const NOT_HERE: &str = "replicaof slaveof migrate shutdown failover save bgrewriteaof debug config \
                        acl eval fcall setbit setrange bitfield rand lolwut";

fn is_harmless(bytes: &[u8]) -> bool {
    let text = String::from_utf8_lossy(bytes).to_ascii_lowercase();
    !NOT_HERE.split(' ').any(|arg| text.contains(arg))
}

fuzz_target!(|data: &[u8]| {
    let Some((kind, rest)) = data.split_first() else { return };
    let mut said = rest.to_vec();
    if kind & 1 == 1 {
        said = b"+PONG\r\n+OK\r\n+OK\r\n+OK\r\n+CONTINUE\r\n".to_vec();
        let mut u = Unstructured::new(rest);
        while !u.is_empty() && said.len() < 32 << 10 {
            let Ok(args) = arguments::request(&mut u, b"") else { break };
            said.extend(Some(encode(&args)).filter(|one| is_harmless(one)).unwrap_or_default());
        }
    } else if !is_harmless(rest) {
        return;
    }
    let address = format!("127.0.0.1 {}", PRIMARY.local_addr().unwrap().port());
    let mut node = Node::new(&[("replicaof", &address), ("hz", "1")]);
    node.turn();
    let (mut link, _) = PRIMARY.accept().unwrap();
    // Thousands of connections a second must not leave their ports waiting.
    rustix::net::sockopt::set_socket_linger(&link, Some(Duration::ZERO)).unwrap();
    link.set_nodelay(true).unwrap();
    link.set_nonblocking(true).unwrap();
    node.turn();
    for chunk in said.chunks(said.len() / 3 + usize::from(*kind) + 1) {
        let _ = link.write(chunk);
        node.turn();
    }
    drop(link);
    node.turn();
    let mut client = node.connect();
    node.talk(&mut client, b"INFO replication\r\nROLE\r\n");
});
