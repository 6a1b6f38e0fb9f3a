//! In standalone mode every node's address is one plain server, and the mode can change.

use std::time::Instant;

use holdfast_testkit::cluster::Builder;
use holdfast_testkit::{TIMEOUT, eventually, field};

use super::arbiters::add_arbiters;
use super::client::{Connection, connect};
use super::nodes::{Cluster, Server, free_port};

fn set(node: &Server, directive: &str) -> String {
    node.ask(&format!("CONFIG SET {directive}"))
}

/// A primary and a replica, and a read port of each. Only these reach the node itself.
pub(crate) fn shard(options: &[&str]) -> (Cluster, [u16; 2]) {
    let ports = [free_port(), free_port()];
    let start = |root: &std::path::Path| {
        let node = |port: u16| {
            let own = ["--holdfast-mode", "standalone", "--read-port", &port.to_string()];
            Server::node(root, &[&own, options].concat())
        };
        ports.map(node).into()
    };
    let cluster = Cluster::unjoined(start);
    Builder::new(&cluster.nodes, Server::command).form(1);
    (cluster, ports)
}

fn wait_ok(cluster: &Cluster) {
    eventually("the shard is whole", || {
        let states: Vec<_> = cluster.nodes.iter().map(Server::state).collect();
        states.iter().all(|state| state.cluster_ok) && states.iter().any(|state| state.link_up)
    });
}

fn run(client: &mut Connection, script: &[(&str, &str)]) {
    for (command, reply) in script {
        assert_eq!(client.text(command), *reply, "{command}");
    }
}

#[test]
fn both_nodes_serve_several_slots_and_databases_as_a_plain_server() {
    let (cluster, _) = shard(&[]);
    for node in &cluster.nodes {
        let mut client = node.open();
        run(
            &mut client,
            &[
                ("FLUSHALL", "OK"),
                ("MSET a 1 b 2", "OK"),
                ("MOVE a 15", "1"),
                ("SWAPDB 0 1", "OK"),
                ("SELECT 1", "OK"),
                ("COPY b c DB 15", "1"),
                ("SELECT 15", "OK"),
                ("EVAL return(redis.call('del','a','c')) 0", "2"),
            ],
        );
        assert!(client.text("SELECT 16").starts_with("-ERR"));
        assert!(client.text("CLUSTER SLOTS").contains("cluster support disabled"));
        let info = client.text("INFO");
        let reported = ["redis_mode", "cluster_enabled", "role"].map(|name| field(&info, name));
        assert_eq!(reported, ["standalone", "0", "master"]);
    }
}

#[test]
fn the_read_port_serves_the_node_s_own_data_and_writes_only_on_a_primary() {
    let (cluster, ports) = shard(&[]);
    let script = [("SELECT 3", "OK"), ("MSET a 1 b 2", "OK"), ("WAIT 1 0", "1")];
    run(&mut cluster.nodes[1].open(), &script);
    for (port, role) in ports.into_iter().zip(["master", "slave"]).rev() {
        let mut reader = connect(port).unwrap();
        run(&mut reader, &[("SELECT 3", "OK"), ("EXISTS a b", "2")]);
        assert_eq!(field(&reader.text("INFO replication"), "role"), role);
        for write in ["SET a 2", "FLUSHALL", "EVAL return(redis.call('del','a')) 0"] {
            assert_eq!(reader.text(write).contains("READONLY"), role == "slave", "{write}");
        }
    }
}

#[test]
fn a_switchover_closes_connections_and_keeps_every_acknowledged_write() {
    let (cluster, ports) = shard(&[]);
    let mut reader = connect(ports[1]).unwrap();
    let mut blocked: Vec<_> = cluster.nodes.iter().map(Server::open).collect();
    blocked.push(connect(ports[0]).unwrap());
    blocked.iter_mut().for_each(|client| client.send(&["BLPOP", "none", "0"]).unwrap());
    let write_until_closed = |node: &Server, key: &str| {
        let mut client = node.open();
        let deadline = Instant::now() + TIMEOUT;
        let replies = std::iter::repeat_with(|| {
            assert!(Instant::now() < deadline, "the connection was not closed");
            client.text(&format!("INCR {key}"))
        });
        replies.map_while(|reply| reply.parse::<u64>().ok()).last().unwrap()
    };
    let [old, new] = &cluster.nodes[..] else { unreachable!() };
    let acknowledged = std::thread::scope(|scope| {
        let direct = scope.spawn(|| write_until_closed(old, "direct"));
        let relayed = scope.spawn(|| write_until_closed(new, "relayed"));
        eventually("both write", || old.ask("EXISTS direct relayed") == "2");
        assert_eq!(new.control().text("CLUSTER FAILOVER"), "OK");
        [direct, relayed].map(|writer| writer.join().unwrap().to_string())
    });
    assert!(blocked.iter_mut().all(|client| client.read().is_err()));
    wait_ok(&cluster);
    assert_eq!([old.ask("GET direct"), new.ask("GET relayed")], acknowledged);
    assert_eq!(field(&reader.text("INFO replication"), "role"), "master");
}

#[test]
fn a_connection_made_during_a_failover_is_served_by_the_new_primary() {
    let (mut cluster, _) = shard(&[]);
    let _arbiters = add_arbiters(&cluster);
    let mut relayed = cluster.nodes[1].open();
    run(&mut relayed, &[("SELECT 2", "OK"), ("SET a 1", "OK"), ("WAIT 1 0", "1")]);
    cluster.nodes[0].kill();
    assert!(relayed.read().is_err());
    eventually("the replica has noticed", || !cluster.nodes[1].state().link_up);
    run(&mut cluster.nodes[1].open(), &[("SELECT 2", "OK"), ("INCR a", "2")]);
}

#[test]
fn without_a_primary_a_request_is_refused_and_the_rest_of_its_batch_does_not_run() {
    let (mut cluster, ports) = shard(&[]);
    run(&mut cluster.nodes[0].open(), &[("SET a 1", "OK"), ("WAIT 1 0", "1")]);
    cluster.nodes[0].kill();
    eventually("the replica has noticed", || !cluster.nodes[1].state().link_up);
    let mut client = cluster.nodes[1].open();
    assert_eq!(field(&client.text("INFO"), "loading"), "1");
    assert_eq!(field(&connect(ports[1]).unwrap().text("INFO"), "loading"), "0");
    client.write(b"GET a\r\nPING\r\n").unwrap();
    assert!(client.read().unwrap().starts_with("-LOADING"));
    assert!(client.read().is_err());
    assert_eq!(connect(ports[1]).unwrap().text("GET a"), "1");
}

#[test]
fn cluster_mode_is_refused_while_another_database_has_keys_and_then_survives_a_restart() {
    let (mut cluster, ports) = shard(&["--appendonly", "yes"]);
    let primary = &mut cluster.nodes[0];
    let mut client = primary.open();
    run(&mut client, &[("SET kept 1", "OK"), ("SELECT 5", "OK"), ("SET moved 2", "OK")]);
    assert!(set(primary, "holdfast-mode cluster").contains("databases other than 0 have keys"));
    run(&mut client, &[("MOVE moved 0", "1"), ("WAIT 1 0", "1")]);
    assert_eq!(set(primary, "holdfast-mode transition"), "OK");
    assert!(client.read().is_err());
    assert!(primary.ask("SELECT 5").starts_with("-ERR"));
    let mut replica = connect(ports[1]).unwrap();
    let _ = replica.text("CONFIG SET holdfast-mode cluster");
    // Its append-only file still has the commands for database 5.
    primary.add_args(&["--holdfast-mode", "cluster"]);
    cluster.nodes[1].kill();
    cluster.nodes[0].terminate();
    let primary = &mut cluster.nodes[0];
    primary.restart();
    eventually("it serves", || primary.ask("GET moved") == "2");
    assert!(primary.ask("MGET kept moved").starts_with("-CROSSSLOT"));
}

#[test]
fn standalone_mode_is_refused_with_two_shards_and_slots_cannot_leave_it() {
    let cluster = Cluster::create(2, 0, &[]);
    let refusal = set(&cluster.nodes[0], "holdfast-mode standalone");
    assert!(refusal.contains("one primary must own all slots"), "{refusal}");
    let (cluster, _) = shard(&[]);
    let target = cluster.nodes[1].state().node_id;
    let command = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 1 NODE {target}");
    assert!(cluster.nodes[0].control().text(&command).contains("slots cannot move"));
}

#[test]
fn a_replica_with_fewer_databases_keeps_each_key_in_its_own() {
    let (mut cluster, _) = shard(&[]);
    let mut client = cluster.nodes[0].open();
    run(&mut client, &[("SET kept 0", "OK"), ("SELECT 6", "OK"), ("SET synced 6", "OK")]);
    cluster.nodes[1].kill();
    cluster.nodes[1].add_args(&["--databases", "4"]);
    cluster.nodes[1].restart();
    wait_ok(&cluster);
    run(&mut client, &[("SELECT 9", "OK"), ("SET a 9", "OK"), ("MOVE a 12", "1")]);
    run(&mut client, &[("FLUSHDB", "OK"), ("WAIT 1 0", "1")]);
    let new = &cluster.nodes[1];
    cluster.switch_over(1);
    wait_ok(&cluster);
    let mut client = new.open();
    run(&mut client, &[("GET kept", "0"), ("SELECT 6", "OK"), ("GET synced", "6")]);
    run(&mut client, &[("SELECT 12", "OK"), ("GET a", "9")]);
    assert_eq!(client.text("SELECT 9"), "-ERR DB index is out of range");
}

#[test]
fn no_connection_is_left_on_a_replica_whose_primary_was_unreachable() {
    let (cluster, _) = shard(&["--cluster-replica-no-failover", "yes"]);
    let [primary, replica] = &cluster.nodes[..] else { unreachable!() };
    primary.signal("STOP");
    eventually("the replica has noticed", || !replica.state().cluster_ok);
    let (mut pooled, mut subscriber) = (replica.open(), replica.open());
    assert_eq!(pooled.text("PING"), "PONG");
    assert!(subscriber.text("SUBSCRIBE news").starts_with("-LOADING"));
    primary.signal("CONT");
    eventually("it is closed", || pooled.text("PING") != "PONG");
}

#[test]
fn the_read_port_gets_messages_and_allows_a_manual_takeover() {
    let (mut cluster, ports) = shard(&[]);
    let mut subscriber = connect(ports[1]).unwrap();
    assert!(subscriber.text("SUBSCRIBE news").contains("subscribe"));
    assert_eq!(cluster.nodes[0].ask("PUBLISH news hello"), "0");
    assert!(subscriber.read().unwrap().contains("hello"));
    cluster.nodes[0].kill();
    assert_eq!(connect(ports[1]).unwrap().text("CLUSTER FAILOVER TAKEOVER"), "OK");
    eventually("it serves", || cluster.nodes[1].ask("SET a 1") == "OK");
}

#[test]
fn a_terminating_primary_relays_the_clients_that_reconnect_to_it() {
    let (cluster, _) = shard(&[]);
    let mut client = cluster.nodes[0].open();
    run(&mut client, &[("SET a 1", "OK"), ("WAIT 1 0", "1")]);
    cluster.nodes[0].signal("TERM");
    assert!(client.read().is_err());
    assert_eq!(cluster.nodes[0].ask("INCR a"), "2");
}
