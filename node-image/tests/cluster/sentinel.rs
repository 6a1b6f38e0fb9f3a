//! The data nodes of a standalone cluster answer as Sentinels.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use holdfast_testkit::cluster::Builder;
use holdfast_testkit::{eventually, field, until};
use holdfast_wire::resp::Value;

use super::arbiters::add_arbiters;
use super::client::{Connection, connect, text};
use super::nodes::{Cluster, Server, free_port, redis_cli};
use super::quiet::until_all_are_quiet;

/// How far each port of a node is from its client port.
const READ: u16 = 1;
const SENTINEL: u16 = 2;
const TLS: u16 = 3;
const TLS_READ: u16 = 4;

const ADDRESS: &str = "SENTINEL get-master-addr-by-name mymaster";
const FAILOVER: &str = "SENTINEL failover mymaster";

/// The first of five consecutive free ports, which no other test gets.
fn free_ports() -> u16 {
    until("five ports are free", || {
        let ports = [(); 5].map(|()| free_port());
        ports.is_sorted_by(|one, next| one + 1 == *next).then_some(ports[0])
    })
}

fn configuration(port: u16, more: &str) -> String {
    format!(
        "holdfast-mode standalone\nread-port {}\nsentinel-port {}\n\
         tls-read-port {}\nsave \"\"\n{}",
        port + READ,
        port + SENTINEL,
        port + TLS_READ,
        more.replace("TLS_PORT", &(port + TLS).to_string())
    )
}

/// A primary and its replicas. They have the default node timeout of 15 s.
fn shard(replicas: usize, more: &str) -> Cluster {
    let node = |root: &Path| {
        let port = free_ports();
        let file = root.join(format!("{port}.conf"));
        std::fs::write(&file, configuration(port, more)).unwrap();
        Server::following(root, &file, (port, free_port()))
    };
    let cluster = Cluster::unjoined(|root| (0..=replicas).map(|_| node(root)).collect());
    Builder::new(&cluster.nodes, Server::command).form(1);
    wait_whole(&cluster, 0);
    cluster
}

/// Waits until every Sentinel names this primary, and all others as replicas that are in sync.
fn wait_whole(cluster: &Cluster, primary: usize) {
    let id = cluster.nodes[primary].state().node_id;
    for node in &cluster.nodes {
        eventually("the shard is whole", || {
            let (masters, replicas) = (list(node, "masters"), list(node, "replicas mymaster"));
            let linked = replicas.iter().filter(|it| it["master-link-status"] == "ok");
            masters.first().is_some_and(|it| it["runid"] == id && it["flags"] == "master")
                && linked.count() + 1 == cluster.nodes.len()
        });
    }
}

fn sentinel(node: &Server) -> Connection {
    until("the Sentinel port is open", || connect(node.port + SENTINEL).ok())
}

fn list(node: &Server, subcommand: &str) -> Vec<BTreeMap<String, String>> {
    let args: Vec<_> = ["SENTINEL"].into_iter().chain(subcommand.split(' ')).collect();
    let fields = |instance: &Value| {
        instance.as_array().unwrap().chunks(2).map(|it| (text(&it[0]), text(&it[1]))).collect()
    };
    sentinel(node).request(&args).unwrap().as_array().unwrap().iter().map(fields).collect()
}

fn address(node: &Server) -> String {
    format!("[127.0.0.1, {}]", node.port)
}

fn subscriber(node: &Server) -> Connection {
    let mut subscriber = sentinel(node);
    subscriber.socket().set_read_timeout(Some(holdfast_testkit::TIMEOUT)).unwrap();
    assert_eq!(subscriber.text("PSUBSCRIBE *"), "[psubscribe, *, 1]");
    subscriber
}

/// Reads events up to this one.
fn await_event(subscriber: &mut Connection, channel: &str, message: &str) {
    let wanted = format!("[pmessage, *, {channel}, {message}]");
    while subscriber.read().expect(&wanted) != wanted {}
}

fn switch(from: &Server, to: &Server) -> String {
    format!("mymaster 127.0.0.1 {} 127.0.0.1 {}", from.port, to.port)
}

#[test]
fn every_node_names_the_primary_the_read_ports_and_the_other_sentinels() {
    let cluster = shard(1, "");
    let [primary, replica] = &cluster.nodes[..] else { unreachable!() };
    for (node, other) in [(primary, replica), (replica, primary)] {
        let mut client = sentinel(node);
        assert_eq!(client.text(ADDRESS), address(primary));
        assert_eq!(client.text("SENTINEL get-primary-addr-by-name other"), "(nil)");
        assert_eq!(client.text("SENTINEL master other"), "-ERR No such master with that name");
        assert_eq!(client.text("SENTINEL myid"), node.state().node_id);
        assert_eq!(client.text("ROLE"), "[sentinel, [mymaster]]");
        assert!(client.text("SENTINEL ckquorum mymaster").starts_with("OK 2 usable"));
        assert!(client.text("SENTINEL remove mymaster").contains("REMOVE is not supported"));
        assert!(client.text("GET a").starts_with("-ERR unknown command 'get'"));
        let line = format!("name=mymaster,status=ok,address=127.0.0.1:{}", primary.port);
        assert_eq!(field(&client.text("INFO"), "master0"), format!("{line},slaves=1,sentinels=2"));
        let sentinels = list(node, "sentinels mymaster");
        assert_eq!(sentinels[0]["port"], (other.port + SENTINEL).to_string());
        let mut reader =
            connect(list(node, "slaves mymaster")[0]["port"].parse().unwrap()).unwrap();
        assert!(reader.text("ROLE").starts_with("[slave"));
        assert!(matches!(client.request(&["HELLO", "3"]), Ok(Value::Map(_))));
        assert!(matches!(client.request(&["SENTINEL", "master", "mymaster"]), Ok(Value::Map(_))));
        assert!(matches!(client.request(&["SUBSCRIBE", "+sdown"]), Ok(Value::Push(_))));
    }
    let port = replica.port + READ;
    assert!(field(&primary.ask("INFO replication"), "slave0").contains(&format!("port={port},")));
    assert!(primary.ask("ROLE").contains(&format!("[127.0.0.1, {port}, ")));
    // The fields of Redis 7.0's Sentinel, without those that all instances have.
    for (subcommand, own) in [
        (
            "masters",
            "config-epoch failover-timeout info-refresh num-other-sentinels num-slaves \
             parallel-syncs quorum role-reported role-reported-time",
        ),
        (
            "replicas mymaster",
            "info-refresh master-host master-link-down-time master-link-status master-port \
             replica-announced role-reported role-reported-time slave-priority slave-repl-offset",
        ),
        ("sentinels mymaster", "last-hello-message voted-leader voted-leader-epoch"),
    ] {
        let common = "name ip port runid flags link-pending-commands link-refcount last-ping-sent \
                      last-ok-ping-reply last-ping-reply down-after-milliseconds";
        let mut names: Vec<_> = common.split(' ').chain(own.split(' ')).collect();
        names.sort_unstable();
        assert_eq!(list(primary, subcommand)[0].keys().collect::<Vec<_>>(), names);
    }
}

#[test]
fn a_failover_through_either_node_is_announced_and_loses_no_write() {
    let cluster = shard(1, "");
    // First through the primary, and then through the replica.
    for (old, new) in [(0, 1), (1, 0)] {
        let (from, to) = (&cluster.nodes[old], &cluster.nodes[new]);
        let mut subscribers = [subscriber(from), subscriber(to)];
        let (mut writer, key) = (from.open(), format!("count{old}"));
        let acknowledged = std::thread::scope(|scope| {
            let replies = std::iter::repeat_with(|| writer.text(&format!("INCR {key}")));
            let counts = replies.take(1_000_000).map_while(|reply| reply.parse::<u64>().ok());
            let writing = scope.spawn(|| counts.last().unwrap());
            eventually("it writes", || from.ask(&format!("EXISTS {key}")) == "1");
            assert_eq!(sentinel(&cluster.nodes[0]).text(FAILOVER), "OK");
            writing.join().unwrap()
        });
        let port = from.port + READ;
        let replica = format!("127.0.0.1:{port} 127.0.0.1 {port} @ mymaster 127.0.0.1 {}", to.port);
        for subscriber in &mut subscribers {
            await_event(subscriber, "+switch-master", &switch(from, to));
            await_event(subscriber, "+slave", &format!("slave {replica}"));
        }
        wait_whole(&cluster, new);
        assert_eq!(to.ask(&format!("GET {key}")), acknowledged.to_string());
    }
}

#[test]
fn a_client_that_reconnects_to_the_former_primary_is_closed_once_more_if_it_may_use_sentinel() {
    let cluster = shard(1, "");
    let [first, second] = &cluster.nodes[..] else { unreachable!() };
    let reconnected = |from: &Server, to: &Server| {
        let mut client = from.open();
        assert_eq!(client.text("WAIT 1 0"), "1");
        assert_eq!(to.control().text("CLUSTER FAILOVER"), "OK");
        assert!(client.read().is_err());
        from.open()
    };
    let assert_stays = |mut client: Connection| {
        first.assert_for(Duration::from_millis(2500), "it stays", || client.text("PING") == "PONG");
    };
    let mut client = reconnected(first, second);
    assert_eq!(client.text("INCR a"), "1");
    eventually("it is closed", || client.call(&["PING"]).is_err());
    assert_stays(first.open());

    wait_whole(&cluster, 1);
    assert_eq!(second.ask("CONFIG SET sentinel-port 0"), "OK");
    assert_stays(reconnected(second, first));
}

#[test]
fn a_crash_is_announced_and_the_former_primary_is_a_replica_that_is_down() {
    let mut cluster = shard(1, "");
    let _arbiters = add_arbiters(&cluster);
    wait_whole(&cluster, 0);
    let mut events = subscriber(&cluster.nodes[1]);
    cluster.nodes[0].kill();
    let [old, new] = &cluster.nodes[..] else { unreachable!() };
    await_event(&mut events, "+switch-master", &switch(old, new));
    let port = old.port + READ;
    let replica =
        format!("slave 127.0.0.1:{port} 127.0.0.1 {port} @ mymaster 127.0.0.1 {}", new.port);
    await_event(&mut events, "+sdown", &replica);
    eventually("it is named", || sentinel(new).text(ADDRESS) == address(new));
    assert!(list(new, "replicas mymaster")[0]["flags"].starts_with("s_down,slave"));
    assert!(sentinel(new).text(FAILOVER).starts_with("-NOGOODSLAVE"));
    cluster.nodes[0].restart();
    await_event(&mut events, "-sdown", &replica);
}

#[test]
fn a_primary_that_is_down_but_not_replaced_is_named_with_its_flags() {
    let mut cluster = shard(1, "cluster-replica-no-failover yes");
    let _arbiters = add_arbiters(&cluster);
    wait_whole(&cluster, 0);
    cluster.nodes[0].kill();
    let [primary, replica] = &cluster.nodes[..] else { unreachable!() };
    eventually("it has failed", || list(replica, "masters")[0]["flags"] == "s_down,o_down,master");
    eventually("it is named", || sentinel(replica).text(ADDRESS) == address(primary));
}

#[test]
fn nodes_that_are_cut_off_from_the_voters_name_no_primary() {
    let cluster = shard(1, "");
    let arbiters = add_arbiters(&cluster);
    wait_whole(&cluster, 0);
    let mut events = subscriber(&cluster.nodes[1]);
    let primary = format!("master mymaster 127.0.0.1 {}", cluster.nodes[0].port);
    arbiters.nodes[..2].iter().for_each(|arbiter| arbiter.signal("STOP"));
    await_event(&mut events, "+sdown", &primary);
    for node in &cluster.nodes {
        let mut client = sentinel(node);
        eventually("it has no quorum", || {
            client.text("SENTINEL ckquorum mymaster").starts_with("-NOQUORUM")
        });
        assert!(client.text(ADDRESS).starts_with("-IDONTKNOW"));
        assert_eq!(list(node, "masters")[0]["flags"], "s_down,master");
    }
    // The replica still streams, and its node timeout has not passed.
    let state = cluster.nodes[1].state();
    assert!(state.link_up && state.cluster_ok);
    arbiters.nodes[..2].iter().for_each(|arbiter| arbiter.signal("CONT"));
    await_event(&mut events, "-sdown", &primary);
}

#[test]
fn a_primary_that_was_replaced_while_it_was_stopped_never_names_itself() {
    let cluster = shard(1, "");
    let _arbiters = add_arbiters(&cluster);
    wait_whole(&cluster, 0);
    let [old, new] = &cluster.nodes[..] else { unreachable!() };
    let mut client = sentinel(old);
    old.signal("STOP");
    eventually("it is replaced", || sentinel(new).text(ADDRESS) == address(new));
    client.write(format!("{ADDRESS}\r\n").as_bytes()).unwrap();
    old.signal("CONT");
    let mut reply = client.read().unwrap();
    eventually("it names its successor", || {
        assert!(reply.starts_with("-IDONTKNOW") || reply == address(new), "{reply}");
        reply = client.text(ADDRESS);
        reply == address(new)
    });
}

#[test]
fn queries_need_no_password_and_a_failover_needs_an_administrator() {
    let users = "user app on >mine ~* +@all -@admin\nuser ops on >theirs +cluster|failover";
    let cluster = shard(0, &format!("requirepass secret\n{users}"));
    let node = &cluster.nodes[0];
    let mut client = sentinel(node);
    for (command, reply) in [
        (ADDRESS, address(node).as_str()),
        (FAILOVER, "-NOAUTH"),
        ("AUTH wrong", "-WRONGPASS"),
        ("HELLO 2 AUTH app secret", "-WRONGPASS"),
        ("CLIENT LIST", "-ERR unknown subcommand"),
        ("HELLO 2 AUTH app mine SETNAME shop", "[server, redis"),
        ("CLIENT GETNAME", "shop"),
        (FAILOVER, "-NOPERM"),
        ("AUTH secret", "OK"),
        (FAILOVER, "-NOGOODSLAVE"),
        ("AUTH ops theirs", "OK"),
        (FAILOVER, "-NOGOODSLAVE"),
    ] {
        let got = client.text(command);
        assert!(got.starts_with(reply), "{command}: {got}");
    }
    let mut admin = node.open();
    assert_eq!([admin.text("AUTH secret"), admin.text("ACL DELUSER ops")], ["OK", "1"]);
    eventually("the user is revoked", || client.text(FAILOVER).starts_with("-NOAUTH"));
}

#[test]
fn it_answers_while_a_command_runs() {
    let cluster = shard(0, "requirepass secret");
    let node = &cluster.nodes[0];
    let mut busy = node.open();
    assert_eq!(busy.text("AUTH secret"), "OK");
    busy.send(&["EVAL", "while true do end", "0"]).unwrap();
    // The node answers other clients only after `busy-reply-threshold`, 5 s.
    eventually("the command thread is busy", || {
        let mut other = Connection::open_for(node.port, Duration::from_millis(300)).unwrap();
        other.call(&["PING"]).is_err()
    });
    let mut client = Connection::open_for(node.port + SENTINEL, Duration::from_secs(2)).unwrap();
    assert_eq!([client.text("AUTH secret"), client.text(ADDRESS)], ["OK".into(), address(node)]);
}

#[test]
fn the_port_follows_the_configuration_without_a_restart() {
    let cluster = shard(0, "");
    let node = &cluster.nodes[0];
    let set = |directives: &str| node.ask(&format!("CONFIG SET {directives}"));
    let mut client = sentinel(node);
    assert!(set("sentinel-master-name a,b").contains("1 to 128 letters"));
    assert_eq!(set("sentinel-master-name shop"), "OK");
    assert_eq!(client.text("SENTINEL get-master-addr-by-name shop"), address(node));
    assert_eq!(set("sentinel-port 0"), "OK");
    assert!(client.read().is_err());
    // The port is tried again while another program has it.
    let taken =
        until("it is closed", || TcpListener::bind(("127.0.0.1", node.port + SENTINEL)).ok());
    assert_eq!(set(&format!("sentinel-port {}", node.port + SENTINEL)), "OK");
    eventually("it is logged", || node.log().contains("Failed to open sentinel-port"));
    drop(taken);
    assert_eq!(sentinel(node).text("PING"), "PONG");
    assert_eq!(set("holdfast-mode cluster"), "OK");
    eventually("it is closed", || connect(node.port + SENTINEL).is_err());
}

#[test]
fn idle_flooding_and_oversized_clients_do_not_keep_others_out() {
    let cluster = shard(0, "maxclients 8");
    let node = &cluster.nodes[0];
    let mut events = subscriber(node);
    let mut idle: Vec<_> = (0..20).map(|_| sentinel(node)).collect();
    assert!(idle[0].read().is_err_and(|error| error.kind() != std::io::ErrorKind::WouldBlock));
    // It never reads, so the node stops reading too.
    let mut flood = sentinel(node);
    flood.socket().set_write_timeout(Some(Duration::from_millis(500))).unwrap();
    let requests = "SENTINEL masters\r\n".repeat(1000);
    assert!((0..2000).any(|_| flood.write(requests.as_bytes()).is_err()));
    let mut client = sentinel(node);
    assert_eq!(client.text(ADDRESS), address(node));
    let channels: Vec<_> = (0..49).map(|number| number.to_string()).collect();
    assert!(client.text(&format!("SUBSCRIBE {}", channels.join(" "))).contains("at most 48"));
    client.write(&[b'a'; 2048]).unwrap();
    assert!(client.read().unwrap().contains("at most 2048 bytes"));
    assert!(client.read().is_err());
    assert_eq!(events.text("PING"), "[pong, ]");
}

#[test]
#[ignore = "needs redis-cli"]
fn a_client_with_tls_is_given_host_names_and_the_ports_with_tls() {
    let folder = tempfile::tempdir().unwrap();
    super::tls::certificates(folder.path());
    let at = folder.path().display();
    let more = format!(
        "tls-port TLS_PORT\ntls-cert-file {at}/cert\ntls-key-file {at}/key\n\
         tls-ca-cert-file {at}/ca\ncluster-announce-hostname localhost\n\
         cluster-preferred-endpoint-type hostname"
    );
    let cluster = shard(1, &more);
    let [primary, replica] = &cluster.nodes[..] else { unreachable!() };
    let ask = |options: &str, command: &str| {
        let port = primary.port + SENTINEL;
        let line = format!("-h localhost -p {port} --tls --cacert {at}/ca {options}{command}");
        let args: Vec<_> = line.split(' ').map(str::to_owned).collect();
        String::from_utf8_lossy(&redis_cli(&args).stdout).replace('\n', " ")
    };
    let identity = format!("--cert {at}/cert --key {at}/key ");
    let secured = format!("localhost {} ", primary.port + TLS);
    assert_eq!(ask(&identity, ADDRESS), secured);
    let name = format!("name localhost:{} ", replica.port + TLS_READ);
    assert!(ask(&identity, "SENTINEL replicas mymaster").starts_with(&name));
    assert!(!ask("", ADDRESS).contains("localhost"), "tls-auth-clients applies");
    assert_eq!(sentinel(primary).text(ADDRESS), format!("[localhost, {}]", primary.port));
    assert_eq!(primary.ask("CONFIG SET port 0"), "OK");
    assert!(sentinel(primary).call(&["PING"]).is_err());
    assert_eq!(ask(&identity, ADDRESS), secured);
}

#[test]
fn a_quiet_shard_is_reported_as_healthy_and_announces_each_new_primary() {
    let cluster = shard(1, "");
    let _arbiters = add_arbiters(&cluster);
    let [first, second] = &cluster.nodes[..] else { unreachable!() };
    // The client port leads to the primary, and its connections end with a switchover.
    let readers = || [first, second].map(|node| connect(node.port + READ).unwrap()).into();
    until_all_are_quiet(readers());
    let is_whole = |node| {
        sentinel(node).text(ADDRESS) == address(first)
            && list(node, "masters")[0]["flags"] == "master"
            && list(node, "replicas mymaster")[0]["flags"] == "slave"
    };
    first.assert_for(Duration::from_secs(3), "it is whole", || cluster.nodes.iter().all(is_whole));
    assert!(first.ask("INFO server").contains("holdfast_quiet:1"));

    let mut events = subscriber(first);
    assert_eq!(sentinel(first).text(FAILOVER), "OK");
    await_event(&mut events, "+switch-master", &switch(first, second));
    until_all_are_quiet(readers());
    second.signal("STOP");
    await_event(&mut events, "+switch-master", &switch(second, first));
}
