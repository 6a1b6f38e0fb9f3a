//! Durable mode: nothing uncommitted is exposed, and only an in-sync copy becomes primary.

use std::process::Command;
use std::time::Duration;

use holdfast_testkit::{eventually, programs};

use super::arbiters::add_arbiters;
use super::client::{Connection, PLAIN, assert_kept, write_lists};
use super::nodes::{Cluster, Server};

const AOF: [&str; 4] = ["--appendonly", "yes", "--appendfsync", "always"];

pub(crate) fn await_copies(node: &Server, copies: &str) {
    eventually("the copies are in sync", || node.info("holdfast_in_sync_copies") == copies);
}

/// A primary with one key, its replica, and their arbiters.
pub(crate) fn shard(extra: &[&str]) -> (Cluster, Cluster) {
    let cluster =
        Cluster::create(1, 1, &[&AOF, &["--holdfast-durability", "sync"][..], extra].concat());
    let arbiters = add_arbiters(&cluster);
    eventually("a write is committed", || cluster.nodes[0].ask("SET old 1") == "OK");
    await_copies(&cluster.nodes[0], "2");
    (cluster, arbiters)
}

pub(crate) fn send(node: &Server, line: &str) -> Connection {
    let mut connection = Connection::open(node.port).unwrap();
    connection.send(&line.split(' ').collect::<Vec<_>>()).unwrap();
    connection
}

#[test]
fn an_uncommitted_write_is_exposed_to_nobody() {
    let (cluster, _arbiters) =
        shard(&["--holdfast-min-copies", "2", "--notify-keyspace-events", "KA"]);
    let [primary, replica] = &cluster.nodes[..] else { unreachable!() };
    let mut subscriber = send(primary, "SUBSCRIBE __keyspace@0__:list");
    let mut cache = send(primary, "HELLO 3");
    let mut writer = send(primary, "CLIENT DURABILITY OFF");
    for connection in [&mut subscriber, &mut cache, &mut writer] {
        connection.read().unwrap();
    }
    assert_eq!([cache.text("CLIENT TRACKING ON"), cache.text("LLEN list")], ["OK", "0"]);
    let popper = send(primary, "BLPOP list 0");
    eventually("it blocks", || primary.ask("INFO clients").contains("blocked_clients:1"));

    replica.signal("STOP");
    assert_eq!(writer.text("RPUSH list a b"), "2");
    let lines = [
        "SET new 1",
        "LLEN list",
        "DBSIZE",
        "SCAN 0",
        "EVAL_RO return(redis.call('llen','list')) 0",
    ];
    let requests = lines.map(|line| send(primary, line));
    assert_eq!(primary.ask("GET old"), "1");
    for mut connection in requests.into_iter().chain([subscriber, cache, popper]) {
        // It is closed if the request had run, and refused if it came after the replica's timeout.
        let reply = connection.read();
        assert!(reply.iter().all(|text| text.contains("NOREPLICAS")), "{reply:?}");
    }
    for line in ["SET other 1", "LLEN list"] {
        assert!(primary.ask(line).contains("NOREPLICAS Not enough in-sync copies"), "{line}");
    }
    assert_eq!([primary.ask("GET old"), primary.ask("PING")], ["1", "PONG"]);
    assert_eq!(primary.info("holdfast_in_sync_copies"), "1");

    replica.signal("CONT");
    eventually("the write is committed", || primary.ask("LLEN list") == "1");
}

#[test]
fn a_write_to_several_slots_holds_back_reads_of_each_in_standalone_mode() {
    let (cluster, _arbiters) = shard(&["--holdfast-min-copies", "2"]);
    let [primary, replica] = &cluster.nodes[..] else { unreachable!() };
    assert_eq!(primary.ask("CONFIG SET holdfast-mode standalone"), "OK");
    let mut writer = primary.open();
    assert_eq!(writer.text("CLIENT DURABILITY OFF"), "OK");
    replica.signal("STOP");
    let writes = "MSET a 1 b 1\r\nEVAL return(redis.call([[set]],[[c]],1)) 0\r\nRENAME a d\r\n";
    assert_eq!(writer.pipeline(writes.as_bytes(), 3), ["OK"; 3]);
    for read in ["EXISTS old b", "GET a", "GET b", "GET c", "EXISTS d old"] {
        assert_eq!([primary.ask("GET old"), primary.ask("EXISTS old other")], ["1"; 2]);
        let reply = send(primary, read).read();
        assert!(reply.iter().all(|text| text.contains("NOREPLICAS")), "{read}: {reply:?}");
    }
}

#[test]
fn a_write_before_client_durability_off_keeps_its_guarantee() {
    let (cluster, _arbiters) = shard(&["--holdfast-min-copies", "2"]);
    let mut writer = Connection::open(cluster.nodes[0].port).unwrap();
    cluster.nodes[1].signal("STOP");
    let pipeline = "SET new 1\r\nCLIENT DURABILITY OFF\r\n".to_owned() + &"PING\r\n".repeat(1100);
    writer.write(pipeline.as_bytes()).unwrap();
    let reply = writer.read();
    assert!(reply.iter().all(|text| text.contains("NOREPLICAS")), "{reply:?}");
}

#[test]
fn without_enough_copies_only_what_needs_a_commit_fails() {
    let (mut cluster, _arbiters) =
        shard(&["--holdfast-min-copies", "2", "--holdfast-log-marks", "yes"]);
    let [primary, replica] = &mut cluster.nodes[..] else { unreachable!() };
    assert_eq!(primary.ask("SET {old}brief 1 PX 4000"), "OK");
    replica.kill();
    eventually("it cannot expire", || primary.ask("GET {old}brief").contains("NOREPLICAS"));
    assert_eq!(primary.ask("GET old"), "1");
    assert!(send(primary, "XREAD BLOCK 300 STREAMS s $").read().is_ok());
}

#[test]
fn requests_are_answered_while_the_mode_begins_with_too_few_copies() {
    let options = "--holdfast-durability sync --holdfast-min-copies 2 --holdfast-log-marks yes";
    let options: Vec<_> = options.split(' ').chain(AOF).collect();
    // The mode begins during a request in about one of ten starts.
    for _ in 0..30 {
        let cluster = Cluster::unjoined(|root| vec![Server::node(root, &options)]);
        let mut client = cluster.nodes[0].open();
        assert_eq!(client.text("CLUSTER ADDSLOTSRANGE 0 16383"), "OK");
        eventually("it applies", || client.text("CLUSTER INFO").contains("durability:sync"));
    }
}

#[test]
fn slots_stay_closed_while_the_target_shard_of_a_handoff_is_down() {
    let options = [
        "--holdfast-durability",
        "sync",
        "--cluster-require-full-coverage",
        "no",
        "--enable-debug-command",
        "yes",
    ];
    let mut cluster = Cluster::create(3, 0, &[&AOF[..], &options].concat());
    let [source, target, _] = &mut cluster.nodes[..] else { unreachable!() };
    eventually("a write is committed", || source.ask("SET bar 1") == "OK");
    await_copies(target, "1");
    assert_eq!(target.ask("DEBUG MIGRATION-HOLD 3"), "OK");
    let migrate = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 5061 5061 NODE {}", target.id());
    assert_eq!(source.ask(&migrate), "OK");
    let is_closed = || send(source, "GET bar").read().unwrap().contains("TRYAGAIN");
    eventually("the handoff is overdue", is_closed);
    target.kill();
    // Longer than the source waits for a failed target in the default mode.
    source.assert_for(Duration::from_secs(4), "the slot stays closed", is_closed);
    target.restart();
    eventually("one side serves", || [&source, &target].iter().any(|it| it.ask("GET bar") == "1"));
}

#[test]
fn a_primary_that_starts_from_an_old_snapshot_yields_to_its_replica() {
    let (mut cluster, _arbiters) = shard(&["--holdfast-min-copies", "2"]);
    let [primary, replica] = &mut cluster.nodes[..] else { unreachable!() };
    assert_eq!([primary.ask("SAVE"), primary.ask("SET new 1")], ["OK", "OK"]);
    replica.kill();
    primary.kill();
    std::fs::remove_dir_all(primary.dir.join("appendonlydir")).unwrap();
    primary.restart();
    replica.restart();
    eventually("the replica serves the write", || replica.ask("GET new") == "1");
}

#[test]
fn a_replica_that_missed_a_write_is_promoted_only_by_accepting_the_loss() {
    let (mut cluster, _arbiters) = shard(&[]);
    let [primary, replica] = &mut cluster.nodes[..] else { unreachable!() };
    for node in [&primary, &replica] {
        assert!(node.control().text("HOLDFAST ACCEPT-LOSS").contains("not waiting"));
    }
    replica.kill();
    assert_eq!(primary.ask("SET new 1"), "OK");
    primary.kill();
    replica.restart();
    eventually("it is refused", || {
        replica.ask("CLUSTER FAILOVER TAKEOVER").contains("in-sync set")
    });
    let is_replica = || !replica.state().primary_id.is_empty();
    replica.assert_for(Duration::from_secs(2), "it is not promoted", is_replica);

    eventually("it is accepted", || replica.control().text("HOLDFAST ACCEPT-LOSS") == "OK");
    eventually("it serves", || replica.ask("SET later 1") == "OK");
    primary.restart();
    await_copies(replica, "2");
    assert_eq!(
        ["old", "new", "later"].map(|key| replica.ask(&format!("EXISTS {key}"))),
        ["1", "0", "1"]
    );
}

#[test]
fn a_primary_whose_file_was_truncated_yields_to_its_replica() {
    let (mut cluster, _arbiters) = shard(&["--holdfast-min-copies", "2"]);
    let [primary, replica] = &mut cluster.nodes[..] else { unreachable!() };
    let file = primary.dir.join("appendonlydir/appendonly.aof.1.incr.aof");
    let before = format!("--before={}", file.metadata().unwrap().len());
    assert_eq!(primary.ask("SET new 1"), "OK");
    replica.kill();
    primary.kill();
    let fix =
        Command::new(programs::node()).args(["check-aof", "--fix", &before]).arg(&file).output();
    assert!(fix.unwrap().status.success());
    primary.restart();
    replica.restart();
    eventually("the replica serves the write", || replica.ask("GET new") == "1");
    eventually("the mark is gone", || !file.with_file_name("truncated").exists());
}

/// Commits one more write, kills both nodes, and puts the primary's earlier files back.
fn roll_back(primary: &mut Server, replica: &mut Server, before_kill: impl Fn()) {
    let files = ["nodes.conf", "nodes.conf.journal", "appendonlydir/appendonly.aof.1.incr.aof"];
    eventually("the journal exists", || primary.dir.join(files[1]).exists());
    let files = files.map(|name| primary.dir.join(name)).map(|it| (std::fs::read(&it), it));
    assert_eq!(primary.ask(&format!("SET new {}", "1".repeat(100_000))), "OK");
    before_kill();
    replica.signal("STOP");
    primary.kill();
    replica.kill();
    files.into_iter().for_each(|(bytes, path)| std::fs::write(path, bytes.unwrap()).unwrap());
    primary.restart();
}

#[test]
fn a_rolled_back_primary_yields_to_the_copy_with_the_last_write() {
    let (mut cluster, _arbiters) = shard(&[]);
    let [primary, replica] = &mut cluster.nodes[..] else { unreachable!() };
    roll_back(primary, replica, || ());
    replica.restart();
    await_copies(replica, "2");
    assert_eq!(replica.ask("DBSIZE"), "2");
    eventually("the old primary catches up", || primary.ask("DBSIZE") == "2");
}

#[test]
fn restarted_voters_reveal_a_rollback_while_the_other_copy_is_away() {
    let (mut cluster, mut arbiters) = shard(&[]);
    let [primary, replica] = &mut cluster.nodes[..] else { unreachable!() };
    let has_saved = |node: &Server| {
        let text = std::fs::read_to_string(node.dir.join("nodes.conf")).unwrap();
        let point = text.split(' ').skip_while(|token| !token.starts_with("committed:")).nth(1);
        point.and_then(|point| point.rsplit(',').next()?.parse().ok()) > Some(100_000)
    };
    roll_back(primary, replica, || {
        eventually("the commit point is saved", || arbiters.nodes.iter().all(has_saved));
        arbiters.nodes.iter().for_each(|node| node.signal("STOP"));
    });
    for node in &mut arbiters.nodes {
        node.kill();
        node.launch();
    }
    eventually("it notices", || primary.log().contains("they were rolled back"));
    assert!(!primary.state().durability.is_member);
    assert!(send(primary, "GET new").read().unwrap().starts_with("-CLUSTERDOWN"));
    assert_eq!(primary.control().text("HOLDFAST ACCEPT-LOSS"), "OK");
    eventually("it serves", || primary.ask("SET later 1") == "OK");
    primary.kill();
    primary.restart();
    eventually("the old commit point is void", || primary.ask("GET later") == "1");
}

#[test]
fn the_mode_switches_on_and_off_under_writes_a_migration_and_a_switchover() {
    let cluster = Cluster::create(3, 1, &AOF);
    let (nodes, writer) = (&cluster.nodes, write_lists(PLAIN, &cluster.ports(), 1000));
    let switch = |mode: &str| {
        for node in nodes {
            assert_eq!(node.ask(&format!("CONFIG SET holdfast-durability {mode}")), "OK");
        }
        eventually("it applies", || nodes.iter().all(|it| it.info("holdfast_durability") == mode));
    };
    switch("sync");
    nodes[..3].iter().for_each(|node| await_copies(node, "2"));
    let target = nodes[1].id();
    assert!(
        nodes[0].ask(&format!("CLUSTER SETSLOT 0 MIGRATING {target}")).contains("durable mode")
    );
    assert_eq!(nodes[0].ask(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 999 NODE {target}")), "OK");
    eventually("the slots have moved", || nodes[0].state().slots[0].0 == 1000);
    cluster.switch_over(4);
    await_copies(&nodes[4], "2");
    assert_eq!(nodes[4].state().slots[0], (0, 999));
    eventually("enough is written", || nodes[4].state().keys > 100);
    switch("async");
    assert!(assert_kept(&cluster.ports(), &writer.stop()) > 100);
}

#[test]
fn what_would_break_the_guarantee_is_refused() {
    let (cluster, _arbiters) = shard(&[]);
    let [primary, replica] = &cluster.nodes[..] else { unreachable!() };
    for (node, line, error) in [
        (primary, "CONFIG SET appendfsync everysec", "sync needs appendfsync always"),
        (replica, "CONFIG SET appendonly no", "sync needs appendonly yes"),
        (primary, "EVAL redis.set_repl(redis.REPL_NONE) 0", "replicates every write"),
        (replica, "CLUSTER RESET", "holds an in-sync copy"),
    ] {
        assert!(node.ask(line).contains(error), "{line}");
    }
    eventually("it has left the set", || replica.ask("CLUSTER RESET") == "OK");
    assert_eq!(primary.ask("ACL SETUSER app on nopass ~* +@all -@dangerous"), "OK");
    let mut client = primary.open();
    assert_eq!(client.text("AUTH app any"), "OK");
    assert!(client.text("CLIENT DURABILITY OFF").contains("NOPERM"));
}
