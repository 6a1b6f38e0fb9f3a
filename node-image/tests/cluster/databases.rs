//! With `cluster-databases`, a slot has keys in every database, and none is left behind.

mod limits;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

use holdfast_testkit::eventually;
use holdfast_wire::resp::Value;

use crate::atomic_migration::{MOVING, keys_below, start_migration, wait_job};
use crate::client::{Connection, connect, text};
use crate::nodes::{Cluster, Server, until};
use crate::standalone::shard;

const FOUR: [&str; 2] = ["--cluster-databases", "4"];

/// The counters by database and key.
type Content = BTreeMap<(usize, String), u64>;

fn run(client: &mut Connection, script: &[(&str, &str)]) {
    for (command, reply) in script {
        let actual = client.text(command);
        let is_error = reply.starts_with('-') && actual.starts_with(reply);
        assert!(is_error || actual == *reply, "{command}: {actual}");
    }
}

/// Everything that these nodes serve. No key may be on two of them.
fn content<'a>(nodes: impl IntoIterator<Item = &'a Server>) -> Content {
    let mut all = Content::new();
    for mut client in nodes.into_iter().map(Server::open) {
        client.text("READONLY");
        for db in 0..4 {
            assert_eq!(client.text(&format!("SELECT {db}")), "OK");
            let Value::Array(keys) = client.request(&["KEYS", "*"]).unwrap() else { panic!() };
            for key in keys.iter().map(text) {
                let count = client.text(&format!("GET {key}")).parse().unwrap();
                assert_eq!(all.insert((db, key), count), None);
            }
        }
    }
    all
}

/// A client that selects a database for each request, and knows what the cluster must have.
struct Writer {
    connections: BTreeMap<u16, Connection>,
    first_port: u16,
    expected: Content,
    keys: Vec<String>,
    requests: usize,
}

impl Writer {
    fn new(port: u16) -> Self {
        let (connections, expected, keys) =
            (BTreeMap::new(), Content::new(), keys_below(MOVING, 150));
        let mut writer = Self { connections, first_port: port, expected, keys, requests: 0 };
        (0..1000).for_each(|_| writer.write());
        writer
    }

    /// Follows redirects. `None` after TRYAGAIN.
    fn call(&mut self, db: usize, line: &str) -> Option<u64> {
        let (mut port, mut asking) = (self.first_port, "PING");
        loop {
            let client = self.connections.entry(port).or_insert_with(|| connect(port).unwrap());
            let requests = format!("SELECT {db}\r\n{asking}\r\n{line}\r\n");
            let reply = client.pipeline(requests.as_bytes(), 3).pop().unwrap();
            asking = match reply.split(' ').next().unwrap() {
                "-ASK" => "ASKING",
                "-MOVED" => "PING",
                "-TRYAGAIN" => return None,
                number => return Some(number.parse().expect(&reply)),
            };
            port = reply.rsplit(':').next().unwrap().parse().unwrap();
        }
    }

    fn write(&mut self) {
        self.requests += 1;
        let hash = crc32c::crc32c(&self.requests.to_le_bytes()) as usize;
        let (db, key) = (hash % 4, self.keys[(hash >> 8) % self.keys.len()].clone());
        let other = (db + 1 + (hash >> 2) % 3) % 4;
        let (from, to) = ((db, key.clone()), (other, key.clone()));
        let value = self.expected.get(&from).copied();
        let moved = value.filter(|_| !self.expected.contains_key(&to));
        let (line, reply, changes) = match self.requests % 8 {
            0 => {
                let changes = moved.map_or(vec![], |_| vec![(from, None), (to, moved)]);
                (format!("MOVE {key} {other}"), moved.is_some().into(), changes)
            }
            1 => {
                let changes = value.map_or(vec![], |_| vec![(to, value)]);
                (format!("COPY {key} {key} DB {other} REPLACE"), value.is_some().into(), changes)
            }
            2 => (format!("DEL {key}"), value.is_some().into(), vec![(from, None)]),
            _ => {
                let count = value.unwrap_or(0) + 1;
                (format!("INCR {key}"), count, vec![(from, Some(count))])
            }
        };
        let Some(actual) = self.call(db, &line) else { return };
        assert_eq!(actual, reply, "{line} in database {db}");
        for (key, value) in changes {
            match value {
                Some(value) => self.expected.insert(key, value),
                None => self.expected.remove(&key),
            };
        }
    }

    /// Writes while `work` runs. Its argument waits for some more writes.
    fn during(&mut self, work: impl FnOnce(&dyn Fn()) + Send) {
        let (is_done, count) = (AtomicBool::new(false), AtomicUsize::new(0));
        std::thread::scope(|scope| {
            let worker = scope.spawn(|| {
                work(&|| {
                    let goal = count.load(Relaxed) + 300;
                    eventually("it writes", || count.load(Relaxed) > goal);
                });
                is_done.store(true, Relaxed);
            });
            while !is_done.load(Relaxed) && !worker.is_finished() {
                self.write();
                count.fetch_add(1, Relaxed);
            }
        });
    }
}

/// The slots have moved from the first of two shards to the second. Replicas and files must agree.
fn check_moved(cluster: &mut Cluster, expected: &Content) {
    assert!((0..4).all(|db| expected.keys().any(|(own, _)| *own == db)));
    for source in [0, 2] {
        eventually("the source is empty", || cluster.nodes[source].state().keys == 0);
    }
    assert_eq!(content([&cluster.nodes[1]]), *expected);
    cluster.switch_over(3);
    cluster.wait_ok();
    assert_eq!(content([&cluster.nodes[3]]), *expected);
    // The replica stays down, so the primary's file is all there is.
    cluster.nodes[1].kill();
    cluster.nodes[3].kill();
    cluster.nodes[3].restart();
    eventually("it serves", || cluster.nodes[3].info("cluster_state") == "ok");
    assert_eq!(content([&cluster.nodes[3]]), *expected);
    // A full sync.
    std::fs::remove_dir_all(cluster.nodes[1].dir.join("appendonlydir")).unwrap();
    cluster.nodes[1].restart();
    cluster.wait_ok();
    assert_eq!(content([&cluster.nodes[1]]), *expected);
}

fn two_shards() -> Cluster {
    let id = "a".repeat(40);
    let options = ["--holdfast-cluster-id", &id, "--appendonly", "yes"];
    Cluster::create(2, 1, &[&FOUR[..], &options, crate::atomic_migration::EXTRA].concat())
}

#[test]
fn an_atomic_migration_moves_every_database_under_writes() {
    let mut cluster = two_shards();
    let mut writer = Writer::new(cluster.nodes[0].port);
    writer.during(|write_more| {
        // So slow that many writes come before their keys.
        let source = &cluster.nodes[0];
        assert_eq!(source.ask("CONFIG SET holdfast-migration-rate 10000"), "OK");
        assert_eq!(source.ask("DEBUG MIGRATION-HOLD 1"), "OK");
        start_migration(&cluster, 0, 1);
        for _ in 0..3 {
            write_more();
            // The stream must resume in the database that it had selected.
            let clients = cluster.nodes[1].ask("CLIENT LIST");
            let link = clients.lines().find(|line| line.contains("cmd=holdfast|feed"));
            let id = link.and_then(|line| line.split(' ').next()?.strip_prefix("id="));
            id.map(|id| cluster.nodes[1].ask(&format!("CLIENT KILL ID {id}")));
        }
        eventually("it has resumed", || source.log().contains("resumed after"));
        assert_eq!(source.ask("CONFIG SET holdfast-migration-rate 0"), "OK");
        assert_eq!(source.ask("DEBUG MIGRATION-HOLD 0"), "OK");
        wait_job(&cluster, 0);
        write_more();
    });
    check_moved(&mut cluster, &writer.expected);
}

#[test]
fn a_resumed_stream_continues_in_its_database() {
    let cluster = Cluster::create(2, 0, &FOUR);
    let (source, target, job) = (cluster.nodes[0].id(), &cluster.nodes[1], "a".repeat(40));
    let (mut first, mut second) = (target.open(), target.open());
    assert_eq!(first.text(&format!("HOLDFAST TAKEIN {source} 0 4000 JOB {job}")), "OK");
    first.request(&["HOLDFAST", "FEED", "SELECT 2\r\n"]).unwrap();
    assert!(second.text(&format!("HOLDFAST RESUME {job}")).starts_with("1-"));
    second.request(&["HOLDFAST", "FEED", "INCR b\r\n"]).unwrap();
    eventually("the key is in database 2", || target.state().highest_database == 2);
}

#[test]
fn movekeys_moves_every_database_under_writes() {
    let mut cluster = two_shards();
    let mut writer = Writer::new(cluster.nodes[0].port);
    writer.during(|write_more| {
        let (source, target) = (&cluster.nodes[0], &cluster.nodes[1]);
        let command = |node: &Server, line: String| {
            let reply = node.control().text(&format!("HOLDFAST {line} 0 {}", MOVING - 1));
            assert_eq!(reply, "OK");
        };
        command(target, format!("SETSLOTS IMPORTING {}", source.id()));
        command(source, format!("SETSLOTS MIGRATING {}", target.id()));
        write_more();
        until("the slots are empty", || {
            command(source, format!("MOVEKEYS {}", target.id()));
            source.state().open_slots.filter(|open| open.drained == [(0, MOVING - 1)])
        });
        command(target, format!("SETSLOTS NODE {}", target.id()));
        write_more();
    });
    check_moved(&mut cluster, &writer.expected);
}

/// `a` is in slot 15495, which the second node owns.
fn check_commands(source: &Server, target: &Server) {
    const OUT_OF_RANGE: &str = "-ERR DB index is out of range";
    let mut client = source.open();
    run(&mut client, &[("SELECT 4", OUT_OF_RANGE), ("SET a 0", "OK"), ("SELECT 1", "OK")]);
    run(&mut client, &[("MSET a 1 {a}b 1 {a}c 1", "OK"), ("MOVE {a}c 2", "1")]);
    run(&mut client, &[("MOVE a 4", OUT_OF_RANGE), ("COPY a {a}d DB 2", "1")]);
    run(&mut client, &[("CLUSTER COUNTKEYSINSLOT 15495", "2"), ("DBSIZE", "2")]);
    run(&mut client, &[("SWAPDB 0 1", "-ERR SWAPDB is not allowed in cluster mode")]);
    run(&mut client, &[("SELECT 2", "OK"), ("FLUSHDB", "OK"), ("SELECT 0", "OK")]);
    let listed = client.request(&["CLUSTER", "GETKEYSINSLOT", "15495", "9"]).unwrap();
    assert_eq!(listed.as_array().unwrap().iter().map(text).collect::<Vec<_>>(), ["a"]);

    assert_eq!(target.ask(&format!("CLUSTER SETSLOT 15495 IMPORTING {}", source.id())), "OK");
    assert_eq!(source.ask(&format!("CLUSTER SETSLOT 15495 MIGRATING {}", target.id())), "OK");
    let migrate = |key: &str, db: u8| format!("MIGRATE 127.0.0.1 {} {key} {db} 5000", target.port);
    run(&mut client, &[(&migrate("a", 0), "OK"), ("GET a", "-ASK"), ("SELECT 1", "OK")]);
    run(
        &mut client,
        &[("GET a", "1"), ("MOVE a 0", "-TRYAGAIN"), ("COPY a {a}b DB 0", "-TRYAGAIN")],
    );
    run(&mut client, &[("COPY a {a}b DB 1", "0"), (&migrate("a", 4), "-ERR Target")]);
    // In database 0 the key has left, so it must not be written here.
    run(&mut client, &[("MULTI", "OK"), ("SELECT 0", "QUEUED"), ("INCR a", "QUEUED")]);
    run(&mut client, &[("EXEC", "-ASK")]);
    for body in
        ["redis.call('SELECT', 0) redis.call('INCR', KEYS[1])", "redis.call('MOVE', KEYS[1], 0)"]
    {
        assert!(client.call(&["EVAL", body, "1", "a"]).unwrap().starts_with('-'), "{body}");
    }
    run(&mut client, &[("SELECT 0", "OK"), ("CLUSTER COUNTKEYSINSLOT 15495", "0")]);
    let assign = format!("CLUSTER SETSLOT 15495 NODE {}", target.id());
    run(&mut client, &[(&assign, "-ERR Can't assign"), ("CLUSTER RESET", "-ERR")]);
    run(&mut client, &[("SELECT 1", "OK"), (&migrate("{a}b", 2), "OK")]);
    run(&mut target.open(), &[("SELECT 2", "OK"), ("ASKING", "OK"), ("GET {a}b", "1")]);
    run(&mut source.open(), &[("CLUSTER FLUSHSLOT 15495", "OK"), (&assign, "OK")]);
}

#[test]
fn commands_use_the_selected_database_also_in_an_open_slot() {
    let cluster = Cluster::create(2, 0, &FOUR);
    check_commands(&cluster.nodes[1], &cluster.nodes[0]);
}

#[test]
#[ignore = "needs Valkey 9"]
fn valkey_answers_those_commands_alike() {
    let cluster =
        Cluster::create_of(|root| [(); 2].map(|()| Server::valkey(root, &FOUR)).into(), 0);
    check_commands(&cluster.nodes[1], &cluster.nodes[0]);
}

#[test]
fn the_databases_and_their_clients_pass_the_transition_both_ways() {
    let (cluster, _) = shard(&FOUR);
    let primary = &cluster.nodes[0];
    let set = |mode: &str| primary.ask(&format!("CONFIG SET holdfast-mode {mode}"));
    let mut writer = Writer::new(primary.port);
    let mut beyond = primary.open();
    run(&mut beyond, &[("SELECT 4", "OK"), ("SET a 1", "OK")]);
    assert!(set("cluster").contains("database 4 has keys"));
    run(&mut beyond, &[("DEL a", "1"), ("SELECT 3", "OK"), ("TS.CREATE a", "OK")]);
    run(&mut beyond, &[("TS.CREATE b", "OK"), ("TS.CREATERULE a b AGGREGATION sum 10", "OK")]);
    assert!(set("transition").contains("'a' of database 3 has a compaction rule"));
    run(&mut beyond, &[("DEL a b", "2"), ("SELECT 4", "OK")]);
    for stages in [["transition", "cluster"], ["transition", "standalone"]] {
        for mode in stages {
            let was_sharded = primary.ask("INFO cluster").contains("cluster_enabled:1");
            if was_sharded || mode == "cluster" {
                // Every client changes its protocol here, the one that asks too.
                set(mode);
                writer.connections.clear();
            } else {
                writer.during(|write_more| {
                    assert_eq!(set(mode), "OK");
                    write_more();
                });
            }
            assert_eq!(primary.state().mode.as_str(), mode);
            (0..100).for_each(|_| writer.write());
            assert_eq!(content([primary]), writer.expected);
        }
        assert!(beyond.read().is_err());
    }
}

#[test]
fn a_reshard_of_only_database_0_is_stopped_and_deletes_nothing() {
    let cluster = Cluster::create(2, 0, &FOUR);
    let [source, target] = &cluster.nodes[..] else { unreachable!() };
    let mut client = source.open();
    run(&mut client, &[("SELECT 2", "OK"), ("SET b 100", "OK")]);
    assert_eq!(target.ask(&format!("CLUSTER SETSLOT 3300 IMPORTING {}", source.id())), "OK");
    assert_eq!(source.ask(&format!("CLUSTER SETSLOT 3300 MIGRATING {}", target.id())), "OK");
    let assign = format!("CLUSTER SETSLOT 3300 NODE {}", target.id());
    assert_eq!(target.ask(&assign), "OK");
    eventually("the source knows", || client.text("GET b").starts_with("-MOVED"));
    assert!(source.ask(&assign).contains("Run MIGRATE in each database"));
    run(
        &mut client,
        &[
            (&format!("CLUSTER SETSLOT 3300 IMPORTING {}", target.id()), "OK"),
            (&format!("MIGRATE 127.0.0.1 {} b 2 20000", target.port), "OK"),
            ("CLUSTER SETSLOT 3300 STABLE", "OK"),
        ],
    );
    run(&mut target.open(), &[("SELECT 2", "OK"), ("INCR b", "101")]);
}
