//! HOTKEYS, and `HOLDFAST TOP` on the control port.

use holdfast_testkit::{Connection, eventually, field};
use holdfast_wire::top::Report;

use super::gateway::Gateway;
use super::nodes::{Cluster, Server};
use super::quiet::until_quiet;
use super::standalone::shard;

fn run(client: &mut Connection, requests: &str) {
    for request in requests.split("; ") {
        let reply = client.text(request);
        assert!(!reply.starts_with(['-', '!']), "{request}: {reply}");
    }
}

fn await_info(node: &Server, name: &str, value: &str) {
    eventually(name, || field(&node.ask("INFO all"), name) == value);
}

fn report(json: &str) -> Report {
    serde_json::from_str(json).expect(json)
}

fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "{part}: {text}");
}

#[test]
fn a_command_counts_once_on_every_route() {
    let (cluster, read_ports) = shard(&[]);
    let (primary, gateway) = (&cluster.nodes[0], Gateway::start(&cluster, &[]));
    let (mut client, mut replica) = (primary.open(), Connection::open(read_ports[1]).unwrap());
    run(&mut client, "SETRANGE big 999999 x; HOTKEYS START METRICS 1 NET");
    run(&mut replica, "HOTKEYS START METRICS 1 NET; GET r");
    run(&mut client, "GET big; SET a 1; MULTI; SET t 1; EXEC; MSET m 1 n 2");
    run(&mut client, "EVAL redis.call('set','s',1) 1 s; SPUBLISH channel 1");
    run(&mut gateway.open(), "SET g 1");
    run(&mut cluster.nodes[1].open(), "SET y 1");
    let mut blocked = primary.open();
    blocked.send(&["BLPOP", "l", "0"]).unwrap();
    await_info(primary, "blocked_clients", "1");
    run(&mut client, "LPUSH l 1; WAIT 1 0");
    let expected = "[big, 1000034, l, 80, s, 63, a, 32, t, 32, g, 32, y, 32, m, 23, n, 23]";
    assert_has(&client.text("HOTKEYS GET"), expected);
    assert_has(&replica.text("HOTKEYS GET"), "by-net-bytes, [r, 25]");
    assert_has(&gateway.open().text("HOTKEYS GET"), "not available through the gateway");
    run(&mut client, "ACL SETUSER app on >app ~app:* +@all -@admin; AUTH app app");
    assert_has(&client.text("HOTKEYS GET"), "-NOPERM");
}

#[test]
fn slots_and_sampling_limit_what_counts() {
    let cluster = Cluster::create(1, 0, &[]);
    let mut client = cluster.nodes[0].open();
    run(&mut client, "HOTKEYS START METRICS 1 NET SAMPLE 10 SLOTS 3 15495 2 1");
    client.pipeline(&b"GET a\r\nGET b\r\n".repeat(2000), 4000);
    run(&mut client, "HOTKEYS STOP; GET a");
    let reply = client.text("HOTKEYS GET");
    assert_has(&reply, "selected-slots, [[1, 2], [15495]]");
    assert_has(&reply, "selected-slots, 50000, net-bytes-all-commands-all-slots, 100000");
    let sampled = reply.split_once("by-net-bytes, [a, ").unwrap().1.trim_end_matches(']');
    assert!((2500..7500).contains(&sampled.parse::<u32>().unwrap()), "{reply}");
}

#[test]
fn a_duration_and_a_sample_end_on_a_quiet_node() {
    let cluster = Cluster::create(1, 0, &[]);
    let (node, mut client) = (&cluster.nodes[0], cluster.nodes[0].open());
    run(&mut client, "SET a 1; HOTKEYS START METRICS 1 CPU DURATION 8");
    until_quiet(&cluster);
    assert_eq!(report(&node.control().text("HOLDFAST TOP 4")).memory_bytes[0].name, b"a");
    run(&mut client, "GET late");
    let reply = client.text("HOTKEYS GET");
    for part in ["tracking-active, 0,", "collection-duration-ms, 8000,", "by-cpu-time-us, []"] {
        assert_has(&reply, part);
    }
}

#[test]
fn top_on_a_replica_counts_its_reads_in_each_database_and_no_replicated_write() {
    let (cluster, read_ports) = shard(&[]);
    let mut control = cluster.nodes[1].control();
    control.send(&["HOLDFAST", "TOP", "3"]).unwrap();
    let mut reader = Connection::open(read_ports[1]).unwrap();
    eventually("it samples", || reader.text("INFO hotkeys").contains("top_samples:1"));
    run(&mut reader, "GET k; SELECT 2; GET k; GET k");
    run(&mut cluster.nodes[0].open(), "SET w 1; WAIT 1 0");
    let Report { commands, search, .. } = report(&control.read().unwrap());
    let found: Vec<_> = commands.iter().map(|key| (key.database, key.amount)).collect();
    assert_eq!(found, [(2, 2), (0, 1)]);
    assert!(search.is_none());
}

#[test]
fn top_changes_neither_keys_nor_a_session_and_ends_with_its_connection() {
    let (cluster, _) = shard(&["--maxmemory-policy", "allkeys-lfu", "--lfu-decay-time", "0"]);
    let (node, mut client) = (&cluster.nodes[0], cluster.nodes[0].open());
    run(&mut client, "CONFIG SET lfu-log-factor 0; HOTKEYS START METRICS 1 NET; SADD k 1");
    run(&mut client, "SELECT 3; SETRANGE k 99999 x");
    let before = client.text("OBJECT FREQ k");
    let report = report(&node.control().text("HOLDFAST TOP 1"));
    let large: Vec<_> =
        report.memory_bytes.iter().map(|it| (it.database, &*it.type_name)).collect();
    assert_eq!(large, [(3, "string"), (0, "set")]);
    assert!(report.search.unwrap().is_complete && report.commands.is_empty());
    assert_eq!(client.text("MEMORY USAGE k"), report.memory_bytes[0].amount.to_string());
    assert_eq!(client.text("OBJECT FREQ k"), before);

    let mut others = [(); 4].map(|()| node.control());
    others.iter_mut().for_each(|other| other.send(&["HOLDFAST", "TOP", "600"]).unwrap());
    await_info(node, "holdfast_top_samples", "4");
    assert_has(&node.control().text("HOLDFAST TOP 1"), "4 other samples");
    drop(others);
    await_info(node, "holdfast_top_samples", "0");
    assert_has(&node.control().text("HOLDFAST TOP 601"), "between 1 and 600");
    assert_has(&client.text("HOTKEYS GET"), "tracking-active, 1");
}
