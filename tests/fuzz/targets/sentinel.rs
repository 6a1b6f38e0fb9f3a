//! Requests to the Sentinel port. However they are split, they get the same well-formed replies in
//! bounded batches, and only an administrator starts a switchover.
#![no_main]

use std::net::Ipv4Addr;
use std::sync::LazyLock;

use holdfast_cluster::shard_view::{Member, ShardView};
use holdfast_cluster::{Millis, Ports};
use holdfast_node::config::{Config, table};
use holdfast_node::sentinel::{Context, Session};
use holdfast_wire::resp::value::Parser;
use libfuzzer_sys::fuzz_target;

static CONFIG: LazyLock<Config> = LazyLock::new(|| {
    let mut config = Config::default();
    let names = ["cluster-enabled", "holdfast-mode", "read-port", "sentinel-port"];
    for (name, value) in names.into_iter().zip(["yes", "standalone", "6381", "26379"]) {
        config.set(table::find(name).unwrap(), &[value]).unwrap();
    }
    config
});

/// A primary and two replicas. The bits choose what is up and what is known.
fn view(bits: u8) -> ShardView {
    let is_set = |bit: u8| bits >> bit & 1 == 0;
    let until = |bit| Millis(if is_set(bit) { 2 } else { 0 });
    let mut view = ShardView::default();
    for number in 0..3 {
        view.members.push(Member {
            id: number.to_string().repeat(40).parse().unwrap(),
            host: if is_set(number) { format!("10.0.0.{number}") } else { String::new() },
            ports: Ports { plain: 6379, tls: 0 },
            up_until: until(3),
            has_copy: true,
            ..Member::default()
        });
    }
    view.my_id = view.members[1].id;
    view.primary = is_set(4).then_some(view.members[0].id);
    (view.serves_until, view.majority_until, view.is_switching) = (until(5), until(6), !is_set(7));
    view.current_until = until(6);
    view
}

fn replies(bytes: &[u8], chunk_bytes: usize, context: &Context<'_>) -> Vec<u8> {
    let mut session = Session::new(1, Ipv4Addr::LOCALHOST.into());
    let (mut input, mut replies) = (Vec::new(), Vec::new());
    for chunk in bytes.chunks(chunk_bytes) {
        input.extend_from_slice(chunk);
        loop {
            let batch = session.serve(&mut input, context);
            assert!(batch.len() < 64 * 1024);
            if batch.is_empty() {
                break;
            }
            replies.extend(batch);
        }
        if session.is_ending() {
            break;
        }
        assert!(input.len() < 2048);
    }
    replies
}

fuzz_target!(|bytes: &[u8]| {
    let [bits, chunk_bytes, bytes @ ..] = bytes else { return };
    let is_admin = std::cell::Cell::new(false);
    let login = |user: &[u8], password: &[u8]| {
        let verdict = (password == b"secret").then_some(user == b"default");
        is_admin.set(verdict == Some(true));
        verdict
    };
    let switch_over = || {
        assert!(is_admin.get());
        true
    };
    let view = view(*bits);
    let context = Context::new(&CONFIG, &view, Millis(1), &login, &switch_over);
    let whole = replies(bytes, 1024, &context);
    assert_eq!(replies(bytes, usize::from(*chunk_bytes).max(1), &context), whole);
    let mut rest = whole.as_slice();
    while !rest.is_empty() {
        let (_, length) = Parser::default().next(rest).unwrap().unwrap();
        rest = &rest[length..];
    }
});
