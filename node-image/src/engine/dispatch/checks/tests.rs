//! The fast path runs no request that an admission check would stop.

use std::collections::BTreeSet;

use holdfast_store::StringValue;
use holdfast_wire::resp::ReplyBuf;

use super::*;
use crate::engine::core::tests::{connect, core, say, set};
use crate::engine::dispatch::fast_path::{FastPath, Passed};
use crate::engine::keyspace::memory::resident;
use crate::engine::replication::{self, PrimaryAddress};

/// A state of the node or the client, and a plain command that must not run in it.
type Case = (&'static str, fn(&mut Core, ClientId), &'static [&'static [u8]]);

const SET: &[&[u8]] = &[b"SET", b"k", b"v"];

const CASES: &[Case] = &[
    ("not authenticated", require_password, SET),
    ("beyond maxclients", |core, id| core.clients.get_mut(id).unwrap().is_surplus = true, SET),
    ("denied by ACL", |core, id| say(core, id, &["ACL", "SETUSER", "default", "-set"]), SET),
    ("key denied by ACL", |core, id| allow_keys(core, id, "~a*"), SET),
    ("read-only key", |core, id| allow_keys(core, id, "%R~k*"), SET),
    ("second key denied", |core, id| allow_keys(core, id, "~k*"), &[b"MGET", b"k", b"a"]),
    ("loading", |core, _| core.shared.stats.loading.set(1), SET),
    ("out of memory", fill_memory, SET),
    ("too few replicas", |core, _| set(core, "min-replicas-to-write", "1"), SET),
    ("on a replica", |core, _| become_replica(core), SET),
    ("on a stale replica", refuse_stale_reads, &[b"GET", b"k"]),
    ("redirected to the primary", ask_for_redirects, &[b"GET", b"k"]),
    ("subscribed", |core, id| say(core, id, &["SUBSCRIBE", "news"]), SET),
    ("monitoring", |core, id| say(core, id, &["MONITOR"]), SET),
    ("in a transaction", |core, id| say(core, id, &["MULTI"]), SET),
    ("paused", |core, id| say(core, id, &["CLIENT", "PAUSE", "9000", "WRITE"]), SET),
    ("key locked by MIGRATE", lock_key, SET),
    ("large value shared with a snapshot", share_large_value, &[b"APPEND", b"k", b"v"]),
    ("beyond the memory limit", lower_memory_limit, &[b"SET", b"k", &[b'v'; 1 << 19]]),
];

fn require_password(core: &mut Core, id: ClientId) {
    set(core, "requirepass", "secret");
    core.clients.get_mut(id).unwrap().authenticated = false;
}

fn allow_keys(core: &mut Core, id: ClientId, rule: &str) {
    say(core, id, &["ACL", "SETUSER", "default", "resetkeys", rule]);
}

fn fill_memory(core: &mut Core, _: ClientId) {
    core.store.insert_text(0, b"big", &vec![b'x'; 8 << 20], None, core.now_ms);
    set(core, "maxmemory", "4mb");
}

fn lower_memory_limit(core: &mut Core, _: ClientId) {
    set(core, "holdfast-memory-limit", "512kb");
    resident::cron(core);
}

fn become_replica(core: &mut Core) {
    let address = PrimaryAddress { host: "127.0.0.1".into(), port: 1, hostname: String::new() };
    replication::follow(core, address);
}

fn refuse_stale_reads(core: &mut Core, _: ClientId) {
    set(core, "replica-serve-stale-data", "no");
    become_replica(core);
}

fn ask_for_redirects(core: &mut Core, id: ClientId) {
    say(core, id, &["CLIENT", "CAPA", "redirect"]);
    become_replica(core);
}

fn lock_key(core: &mut Core, _: ClientId) {
    core.migrations.locks.lock(0, [b"k".to_vec()].into_iter());
}

fn share_large_value(core: &mut Core, _: ClientId) {
    core.store.insert(0, b"k", StringValue::raw(vec![b'x'; 10 << 20]).into(), None, core.now_ms);
    core.store.begin_cut(holdfast_store::SnapshotFilter::All);
}

fn fast_path(core: &mut Core, id: ClientId, args: &[&[u8]]) -> Passed {
    core.executing.id = Some(id);
    FastPath::new().pass(core, id, (args, args.concat().len()), &mut ReplyBuf::default())
}

#[test]
fn an_ordinary_set_takes_the_fast_path() {
    let mut core = core();
    let (id, _peer) = connect(&mut core);
    assert!(fast_path(&mut core, id, SET) == Passed::Yes);
    assert!(core.store.contains(0, b"k", core.now_ms));
    allow_keys(&mut core, id, "~k*");
    assert!(fast_path(&mut core, id, SET) == Passed::Yes);
}

#[test]
fn a_check_that_stops_a_request_also_keeps_it_off_the_fast_path() {
    let mut stopping = BTreeSet::new();
    for (name, prepare, args) in CASES {
        let mut core = core();
        let (id, _peer) = connect(&mut core);
        prepare(&mut core, id);
        let command = find(core.commands, args).unwrap();
        assert!(command.is_plain, "{name}");
        assert!(!matches!(admit(&mut core, id, args, false), Admitted::Run { .. }), "{name}");
        assert!(fast_path(&mut core, id, args) == Passed::No, "{name}");
        // Each check must do so by itself, without relying on a neighbour.
        let mut position = 0;
        let _ = list::each(|check| {
            let mut request = request(&core, id, command, command.flags, args, false).unwrap();
            if (check.decide)(&mut core, &mut request).is_err() {
                let reply = &mut ReplyBuf::default();
                let bytes = args.concat().len();
                let mut plain = PlainRequest {
                    command,
                    args,
                    bytes,
                    db: 0,
                    restricted: Some(id),
                    slot: None,
                    reply,
                };
                let skips = (check.is_idle)(&core, core.clients.get(id).unwrap())
                    && check.passes.is_none_or(|passes| passes(&mut core, &mut plain));
                assert!(!skips, "{name}: the fast path skips check {position}");
                stopping.insert(position);
            }
            position += 1;
            Ok::<(), ()>(())
        });
    }
    // No case has a busy script or a disk error, and no plain command is NO_MULTI.
    assert_eq!(stopping.len(), 15, "checks that stopped a request: {stopping:?}");
}
