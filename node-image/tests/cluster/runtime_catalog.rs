//! CONFIG SET, ACL SETUSER and SCRIPT LOAD on nodes that the operator manages.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

use holdfast_testkit::{TIMEOUT, eventually};

use super::nodes::{Cluster, Server, free_port};

const CLUSTER_ID: &str = "0123456789abcdef0123456789abcdef01234567";
const MANAGED: [&str; 6] =
    ["--follow-config-file", "yes", "--holdfast-cluster-id", CLUSTER_ID, "--appendonly", "yes"];

fn has(node: &Server, name: &str, value: &str) -> bool {
    node.ask(&format!("CONFIG GET {name}")).ends_with(&format!(" {value}]"))
}

fn saved(node: &Server) -> String {
    let bytes = std::fs::read(node.dir.join("runtime-catalog")).unwrap_or_default();
    String::from_utf8_lossy(&bytes).into_owned()
}

#[track_caller]
fn until_all(cluster: &Cluster, line: &str, start: &str) {
    eventually(line, || cluster.nodes.iter().all(|node| node.ask(line).starts_with(start)));
}

#[test]
fn a_value_reaches_the_replica_and_outlives_restarts_and_a_damaged_file() {
    let mut cluster = Cluster::create(1, 1, &MANAGED);
    let [primary, replica] = &mut cluster.nodes[..] else { unreachable!() };
    assert_eq!(primary.ask("CONFIG SET notify-keyspace-events Egx"), "OK");
    eventually("it is saved", || saved(replica).contains("gxE"));
    replica.kill();
    std::fs::write(replica.dir.join("runtime-catalog"), "damaged").unwrap();
    replica.restart();
    eventually("it is sent again", || saved(replica).contains("gxE"));
    primary.kill();
    std::fs::write(primary.dir.join("runtime-catalog"), "").unwrap();
    primary.restart();
    eventually("the replica gives it back", || saved(primary).contains("gxE"));
    primary.kill();
    replica.restart();
    assert!(has(replica, "notify-keyspace-events", "gxE"));
    assert!(!replica.log().contains("AOF background was scheduled"), "a start needs no rewrite");
}

#[test]
fn what_the_spec_decides_is_refused_and_ends_an_override() {
    let root = tempfile::tempdir().unwrap();
    let (file, next) = (root.path().join("node.conf"), root.path().join("next"));
    let write = |lines: &str| {
        std::fs::write(&next, format!("holdfast-cluster-id {CLUSTER_ID}\n{lines}")).unwrap();
        std::fs::rename(&next, &file).unwrap();
    };
    write("maxmemory-policy noeviction\nnotify-keyspace-events Ex");
    let node = Server::following(root.path(), &file, (free_port(), free_port()));
    for (change, reply) in [
        ("holdfast-min-copies 2", "spec.durability"),
        ("timeout 7 maxmemory 1", "spec.maxMemory"),
        ("maxmemory-policy allkeys-lru", "spec.config.maxmemory-policy"),
        ("notify-keyspace-events Eg", "spec.config.notify-keyspace-events"),
        ("notify-keyspace-events EA maxmemory 0 hz 20", "OK"),
    ] {
        assert!(node.ask(&format!("CONFIG SET {change}")).contains(reply), "{change}");
    }
    assert!(has(&node, "timeout", "0") && has(&node, "hz", "20"));
    write("hz 10");
    eventually("the file wins", || has(&node, "hz", "10"));
    eventually("the other stays", || {
        saved(&node).contains("AE") && !saved(&node).contains("\x0220")
    });
    assert!(has(&node, "notify-keyspace-events", "AE"));
}

#[test]
fn the_settings_in_a_volume_of_0_3_0_reach_every_node_and_outdate_the_catalog_once() {
    let mut cluster = Cluster::create(2, 0, &MANAGED);
    assert_eq!(cluster.nodes[0].ask("ACL SETUSER revoked"), "OK");
    eventually("it is saved", || cluster.nodes.iter().all(|node| saved(node).contains("revoked")));
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    for (node, json) in cluster.nodes.iter_mut().zip(["{}", r#"{"hz":"21"}"#]) {
        std::fs::write(node.dir.join("overrides.json"), json).unwrap();
        node.restart();
        assert_eq!(node.ask("ACL USERS"), "[default]");
        assert!(!node.dir.join("overrides.json").exists());
    }
    until_all(&cluster, "CONFIG GET hz", "[hz, 21]");
    assert_eq!(cluster.nodes[1].ask("ACL SETUSER later"), "OK");
    eventually("it is saved", || saved(&cluster.nodes[1]).contains("later"));
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    cluster.nodes[1].restart();
    assert_eq!(cluster.nodes[1].ask("ACL USERS"), "[default, later]");
    assert!(has(&cluster.nodes[1], "hz", "21"));
}

#[test]
fn a_command_that_goes_to_every_node_in_turn_has_its_effect_once() {
    let cluster = Cluster::create(2, 1, &MANAGED);
    for (line, reply) in [
        ("ACL SETUSER app on >old >new ~a:* +get (~b:* +set)", "OK"),
        ("ACL SETUSER app <old", "OK"),
        ("ACL DELUSER app", "1"),
    ] {
        assert_eq!(cluster.nodes[3].ask(line), reply);
        let users = cluster.nodes[3].ask("ACL LIST");
        until_all(&cluster, "ACL LIST", &users);
        for node in &cluster.nodes[..3] {
            assert_eq!([node.ask(line), node.ask("ACL LIST")], [reply, &users]);
        }
    }
    assert!(cluster.nodes[0].ask("ACL SETUSER app <never").starts_with("-ERR"));
    assert_eq!(cluster.nodes[0].ask("ACL DELUSER app"), "0");
}

#[test]
fn of_two_changes_in_quick_succession_on_two_nodes_the_later_one_wins() {
    let cluster = Cluster::create(2, 0, &MANAGED);
    let [mut first, mut second] = [0, 1].map(|at| cluster.nodes[at].open());
    for number in 0..200 {
        assert_eq!(first.text(&format!("ACL SETUSER u{number} on")), "OK");
        assert_eq!(second.text(&format!("ACL SETUSER u{number} off")), "OK");
    }
    eventually("the nodes agree", || first.text("ACL LIST") == second.text("ACL LIST"));
    assert_eq!(first.text("ACL LIST").matches(" off ").count(), 200);
}

#[test]
fn a_node_that_was_down_brings_no_deleted_user_back_and_one_that_exits_loses_no_change() {
    let mut cluster = Cluster::create(3, 0, &MANAGED);
    assert_eq!(cluster.nodes[0].ask("ACL SETUSER app on >secret"), "OK");
    cluster.nodes[0].terminate();
    assert!(saved(&cluster.nodes[0]).contains("app"));
    eventually("another node has it", || cluster.nodes[1].ask("AUTH app secret") == "OK");
    assert_eq!(cluster.nodes[1].ask("ACL DELUSER app"), "1");
    cluster.nodes[0].restart();
    until_all(&cluster, "AUTH app secret", "-WRONGPASS");
}

#[test]
fn a_silent_node_does_not_keep_the_last_changes_of_one_that_exits_from_the_others() {
    let mut cluster = Cluster::create(3, 0, &MANAGED);
    // A round asks the nodes in this order.
    cluster.nodes.sort_by_cached_key(Server::id);
    let [silent, leaving, other] = &mut cluster.nodes[..] else { unreachable!() };
    silent.signal("STOP");
    assert_eq!(leaving.ask("ACL SETUSER early"), "OK");
    eventually("a round has begun", || saved(leaving).contains("early"));
    assert_eq!(leaving.ask("ACL SETUSER late on >secret"), "OK");
    leaving.terminate();
    eventually("another node has it", || other.ask("AUTH late secret") == "OK");
}

#[test]
fn a_user_of_the_spec_wins_and_the_former_one_does_not_return() {
    let root = tempfile::tempdir().unwrap();
    let file = root.path().join("users.acl");
    let args = [&MANAGED[..], &["--users-file", file.to_str().unwrap()]].concat();
    let mut cluster = Cluster::create(1, 2, &args);
    assert_eq!(cluster.nodes[0].ask("ACL SETUSER app on >command"), "OK");
    until_all(&cluster, "AUTH app command", "OK");
    let mut absent = cluster.nodes.remove(2);
    absent.terminate();
    std::fs::write(&file, "user app on >spec\n").unwrap();
    until_all(&cluster, "AUTH app spec", "OK");
    for line in ["ACL SETUSER app >command", "ACL SETUSER default -get", "ACL SETUSER later"] {
        assert_eq!(cluster.nodes[0].ask(line), "OK");
    }
    until_all(&cluster, "ACL USERS", "[app, default, later]");
    assert!(cluster.nodes[1].ask("AUTH app command").starts_with("-WRONGPASS"));
    assert_eq!(cluster.nodes[1].ask("ACL DRYRUN default GET a"), "OK");
    std::fs::write(&file, "").unwrap();
    absent.restart();
    cluster.nodes.push(absent);
    until_all(&cluster, "ACL USERS", "[default, later]");
}

#[test]
fn a_script_runs_on_every_node_with_its_flags_until_it_is_flushed() {
    let cluster = Cluster::create(2, 1, &MANAGED);
    let load = |code| cluster.nodes[0].open().call(&["SCRIPT", "LOAD", code]).unwrap();
    let [reads, writes] = ["return 7", "#!lua\nreturn 8"].map(load);
    until_all(&cluster, &format!("SCRIPT EXISTS {reads} {writes}"), "[1, 1]");
    until_all(&cluster, &format!("EVALSHA {} 0", reads.to_uppercase()), "7");
    assert!(cluster.nodes[3].ask(&format!("EVALSHA {writes} 0")).starts_with("-READONLY"));
    assert_eq!(cluster.nodes[0].ask("SCRIPT FLUSH"), "OK");
    until_all(&cluster, &format!("SCRIPT EXISTS {writes}"), "[0]");
}

#[test]
fn users_are_bounded_and_only_who_may_make_them_can_exchange_them() {
    let cluster = Cluster::create(1, 0, &MANAGED);
    let (mut client, id) = (cluster.nodes[0].open(), cluster.nodes[0].id());
    let mut set = |name, bytes| client.text(&format!("ACL SETUSER {name} ~{}", "x".repeat(bytes)));
    assert!(set("a", 600_000).contains("512 KiB"));
    assert_eq!(["a", "b", "c", "d"].map(|name| set(name, 500_000)), ["OK"; 4]);
    assert!(set("e", 500_000).contains("2 MiB"));
    assert!(client.call(&["ACL", "SETUSER", "f", "+select|0 +@all"]).unwrap().contains("Syntax"));
    assert_eq!(client.text("ACL SETUSER limited on nopass ~* +@all -acl"), "OK");
    assert!(client.text("HOLDFAST CATALOG other 0 x").starts_with("-TRYAGAIN"));
    assert_eq!(client.text("AUTH limited x"), "OK");
    assert!(client.text(&format!("HOLDFAST CATALOG {id} 0 x")).starts_with("-NOPERM"));
}

/// A backup consists of these two.
#[test]
fn no_password_digest_is_in_a_snapshot_or_in_the_stream() {
    let cluster = Cluster::create(1, 1, &[&MANAGED[..], &["--rdbcompression", "no"]].concat());
    let (node, digest) = (&cluster.nodes[0], holdfast_node::config::secrets::hash(b"secret"));
    assert_eq!(node.ask("ACL SETUSER early on >secret"), "OK");
    let mut link = TcpStream::connect(("127.0.0.1", node.port)).unwrap();
    link.set_read_timeout(Some(TIMEOUT)).unwrap();
    link.write_all(b"PSYNC ? -1\r\n").unwrap();
    eventually("it follows", || {
        link.write_all(b"REPLCONF ACK 0\r\n").unwrap();
        node.ask("INFO replication").matches("state=online").count() == 2
    });
    assert_eq!(node.ask("ACL SETUSER late on >secret"), "OK");
    eventually("the replica has both", || saved(&cluster.nodes[1]).matches(&digest).count() == 2);
    assert_eq!(node.ask("SET last-key 1"), "OK");
    let lines = BufReader::new(link).split(b'\n').map(Result::unwrap);
    let sent: Vec<_> = lines.take_while(|line| line != b"last-key\r").flatten().collect();
    let sent = String::from_utf8_lossy(&sent);
    assert!(sent.contains("redis-ver") && sent.contains("holdfast-catalog"));
    assert!(!sent.contains(&digest) && !sent.contains("secret"));
}

#[test]
fn a_user_that_is_deleted_and_made_again_loses_its_connections_on_every_node() {
    let cluster = Cluster::create(2, 0, &MANAGED);
    assert_eq!(cluster.nodes[0].ask("ACL SETUSER app on >first +ping"), "OK");
    let mut client = cluster.nodes[1].open();
    eventually("it logs in", || client.text("AUTH app first") == "OK");
    assert_eq!(cluster.nodes[0].ask("ACL SETUSER app >second"), "OK");
    until_all(&cluster, "AUTH app second", "OK");
    assert_eq!(client.text("PING"), "PONG");
    cluster.nodes[0].open().pipeline(b"ACL DELUSER app\r\nACL SETUSER app on >third +ping\r\n", 2);
    until_all(&cluster, "AUTH app third", "OK");
    assert!(client.text("PING").starts_with('!'));
}

#[test]
fn all_users_can_be_deleted_at_once() {
    let cluster = Cluster::create(2, 0, &MANAGED);
    let names: Vec<_> = (0..21_000).map(|number| format!("u{number}")).collect();
    let mut client = cluster.nodes[0].open();
    for some in names.chunks(1000) {
        let requests = format!("ACL SETUSER {}\r\n", some.join("\r\nACL SETUSER "));
        client.pipeline(requests.as_bytes(), some.len());
    }
    until_all(&cluster, "ACL GETUSER u20999", "[flags");
    assert_eq!(client.text(&format!("ACL DELUSER {}", names.join(" "))), "21000");
    until_all(&cluster, "ACL USERS", "[default]");
}

#[test]
fn a_backlog_that_would_evict_the_keys_is_refused() {
    let cluster = Cluster::create(1, 0, &[&MANAGED[..], &["--maxmemory", "100mb"]].concat());
    let set = |size| cluster.nodes[0].ask(&format!("CONFIG SET repl-backlog-size {size}"));
    assert!(set("100mb").contains("spec.config.repl-backlog-size"));
    assert_eq!(set("20mb"), "OK");
}

#[test]
fn a_shard_that_has_given_its_last_slots_away_keeps_no_library() {
    let stays = ["--cluster-allow-replica-migration", "no"];
    let mut cluster = Cluster::create(2, 0, &[&MANAGED[..], &stays].concat());
    holdfast_testkit::writes::load_library(&mut cluster.nodes[1].connect(), "moved");
    for range in ["8192 9000", "9001 16383"] {
        assert!(cluster.nodes[1].ask("FUNCTION LIST").contains("moved"));
        let line =
            format!("CLUSTER MIGRATESLOTS SLOTSRANGE {range} NODE {}", cluster.nodes[0].id());
        eventually("the move begins", || cluster.nodes[1].ask(&line) == "OK");
        crate::atomic_migration::wait_job(&cluster, 1);
    }
    cluster.nodes[1].terminate();
    cluster.nodes[1].restart();
    eventually("it has none", || cluster.nodes[1].ask("FUNCTION LIST") == "[]");
    assert!(cluster.nodes[0].ask("FUNCTION LIST").contains("moved"));
}

#[test]
fn the_memory_limit_bounds_the_users_and_how_fast_they_are_replaced() {
    let args = [&MANAGED[..], &["--holdfast-memory-limit", "128mb"]].concat();
    let cluster = Cluster::create(1, 0, &args);
    let (mut client, names) = (cluster.nodes[0].open(), (0..2100).map(|it| format!("u{it}")));
    eventually("it applies", || client.text("INFO memory").contains("memory_limit:134217728"));
    let made: Vec<_> =
        names.filter(|it| client.text(&format!("ACL SETUSER {it}")) == "OK").collect();
    assert_eq!(made.len(), 2048);
    assert!(client.text("ACL SETUSER more").contains("spec.resources.limits.memory"));
    assert_eq!(client.text("ACL SETUSER u0 -get"), "OK");
    assert_eq!(client.text(&format!("ACL DELUSER {}", made.join(" "))), "2048");
    // More than two periods allow, because one may end meanwhile.
    let replace = b"ACL SETUSER more\r\nACL DELUSER more\r\n".repeat(2100);
    assert!(client.pipeline(&replace, 4200).iter().any(|reply| reply.starts_with("-TRYAGAIN")));
}
