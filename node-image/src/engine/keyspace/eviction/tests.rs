//! Tests of eviction, without sockets.

use holdfast_store::SnapshotFilter;

use super::*;
use crate::commands::table;
use crate::engine::clients::{ClientId, ClientKind};
use crate::engine::core::tests::{connect, core, say, set};
use crate::engine::dispatch::backpressure;
use crate::net::transport::Socket;

/// A core with this many 1 MB values and a `maxmemory` of 4 MB.
fn overfull(policy: &str, megabytes: usize) -> Core {
    let mut core = core();
    for n in 0..megabytes {
        let value = vec![b'x'; 1 << 20];
        core.store.insert_text(0, n.to_string().as_bytes(), &value, None, core.now_ms);
    }
    set(&mut core, "maxmemory-policy", policy);
    set(&mut core, "maxmemory-eviction-tenacity", "100");
    set(&mut core, "maxmemory", "4mb");
    core
}

fn must_wait(core: &Core, id: ClientId, args: &[&[u8]]) -> bool {
    backpressure::must_wait(core, id, table::find(args[0]).unwrap(), args)
}

#[test]
fn what_goes_is_an_effect_each_and_only_as_much_goes_as_must() {
    let mut core = overfull("allkeys-random", 8);
    assert!(!is_short(&mut core));
    let gone = core.shared.stats.evicted_keys.get();
    assert_eq!(core.store.len(0) as u64, 8 - gone);
    assert!(core.counted_bytes() <= 4 << 20 && core.store.len(0) >= 1);
    let mut log = Vec::new();
    assert!(core.log.copy(core.log.start()..core.log.end(), &mut log));
    let dels = String::from_utf8_lossy(&log).matches("DEL").count() as u64;
    assert_eq!(dels, gone);
}

#[test]
fn a_replica_removes_nothing_and_when_configured_to_its_log_hears_nothing_of_it() {
    let mut core = overfull("allkeys-lru", 8);
    let address = crate::engine::replication::PrimaryAddress {
        host: "127.0.0.1".into(),
        port: 1,
        hostname: String::new(),
    };
    crate::engine::replication::follow(&mut core, address);
    let end = core.log.end();
    assert!(!is_short(&mut core));
    assert_eq!(core.store.len(0), 8);
    set(&mut core, "replica-ignore-maxmemory", "no");
    assert!(!is_short(&mut core));
    assert!(core.store.len(0) < 5);
    assert_eq!(core.log.end(), end);
}

#[test]
fn who_needs_memory_waits_while_a_snapshot_keeps_all_that_could_go() {
    let mut core = overfull("allkeys-lru", 80);
    let id = core.clients.add(ClientKind::Normal, None, core.now_ms);
    let snapshot = core.store.begin_cut(SnapshotFilter::All);
    for n in 0..80 {
        let key = n.to_string();
        core.store.insert_text(0, key.as_bytes(), b"small now", None, core.now_ms);
    }
    set(&mut core, "maxmemory", "1");
    assert!(!is_short(&mut core), "it is not for ever");
    assert_eq!(core.store.len(0), 80);
    assert!(must_wait(&core, id, &[b"SET", b"new", b"1"]));
    assert!(must_wait(&core, id, &[b"EVAL", b"return 1", b"0"]));
    assert!(!must_wait(&core, id, &[b"GET", b"1"]));
    assert!(!must_wait(&core, id, &[b"DEL", b"none"]));
    core.store.cancel_cut(snapshot);
    assert!(is_short(&mut core), "nothing is left, and the limit is below what the node needs");
    assert_eq!(core.store.len(0), 0);
    assert!(!must_wait(&core, id, &[b"SET", b"new", b"1"]));
}

#[test]
fn making_room_ends_with_its_time_and_goes_on_in_the_next_turn() {
    let mut core = core();
    for n in 0..20_000 {
        core.store.insert_text(0, format!("key:{n}").as_bytes(), b"v", None, core.now_ms);
    }
    set(&mut core, "maxmemory-policy", "allkeys-random");
    set(&mut core, "maxmemory-eviction-tenacity", "0");
    set(&mut core, "maxmemory", "1");
    assert!(!is_short(&mut core));
    let left = core.store.len(0);
    assert!(left > 0 && wants_turn(&core));
    for _ in 0..20_000 {
        on_turn(&mut core);
    }
    assert_eq!(core.store.len(0), 0);
    assert!(!wants_turn(&core) && is_short(&mut core));
}

#[test]
fn large_writes_do_not_outrun_the_eviction_of_small_keys() {
    let mut core = core();
    for n in 0..50_000 {
        core.store.insert_text(0, format!("key:{n}").as_bytes(), b"v", Some(i64::MAX), 0);
    }
    set(&mut core, "maxmemory-policy", "volatile-random");
    set(&mut core, "maxmemory-eviction-tenacity", "0");
    let limit = core.counted_bytes();
    set(&mut core, "maxmemory", &limit.to_string());
    for n in 0..10 {
        assert!(!is_short(&mut core));
        assert!(core.counted_bytes() <= limit + 1000, "before write {n}");
        core.store.insert_text(0, &[n], &vec![b'x'; 100_000], None, core.now_ms);
    }
}

/// If a client evicted for its memory use counted until the end of the turn, keys would be evicted
/// on its account.
#[test]
fn a_client_that_is_ended_for_its_cost_costs_nothing_at_once() {
    let mut core = overfull("allkeys-lru", 2);
    set(&mut core, "maxmemory-clients", "1mb");
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let _other = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let socket = mio::net::TcpStream::from_std(listener.accept().unwrap().0);
    let id = core.clients.add(ClientKind::Normal, Some(Socket::Plain(socket)), 0);
    core.clients.get_mut(id).unwrap().output.push_owned(vec![b'x'; 3 << 20], 0);
    core.count_client(id);
    assert!(core.counted_bytes() > core.memory.limit);
    core.evict_clients();
    assert!(!is_short(&mut core));
    assert_eq!(core.shared.stats.evicted_clients.get(), 1);
    assert_eq!(core.shared.stats.evicted_keys.get(), 0);
}

#[test]
fn a_push_over_the_bound_frees_an_eighth_of_it() {
    let mut core = core();
    set(&mut core, "maxmemory-clients", "1mb");
    let clients: Vec<_> = (0..40).map(|_| connect(&mut core)).collect();
    for (id, _) in &clients {
        core.push(*id, &vec![b'x'; 30_000]);
        if !core.to_close.is_empty() {
            break;
        }
    }
    assert!((768 << 10..=896 << 10).contains(&core.clients.claims), "{}", core.clients.claims);
}

#[test]
fn a_migrated_key_above_the_bound_of_clients_disconnects_nobody() {
    for (name, is_evicted) in [("RESTORE-ASKING", false), ("RESTORE", true)] {
        let mut core = core();
        set(&mut core, "maxmemory-clients", "1mb");
        let ((source, _a), (other, _b)) = (connect(&mut core), connect(&mut core));
        say(&mut core, other, &["PING"]);
        let head = format!("*4\r\n${}\r\n{name}\r\n$1\r\nk\r\n$1\r\n0\r\n$5000000\r\n", name.len());
        core.clients.get_mut(source).unwrap().input.extend(head.bytes());
        crate::engine::dispatch::go_on(&mut core, source);
        core.count_client(source);
        core.evict_clients();
        assert_eq!(core.to_close, Vec::from_iter(is_evicted.then_some(source)), "{name}");
    }
}
