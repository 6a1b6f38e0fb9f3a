//! Search across shards: definitions belong to the cluster, and a reply is complete or an error.

mod exactness;
mod memory;

use holdfast_testkit::cluster::Builder;
use holdfast_testkit::eventually;
use holdfast_wire::slot::key_slot;

use crate::atomic_migration::{EXTRA, wait_job};
use crate::client::{ClusterClient, text};
use crate::durable_mode::{self, send};
use crate::nodes::{Cluster, Server, TIMEOUT};

const CREATE: &str = "FT.CREATE i PREFIX 1 doc: SCHEMA n NUMERIC SORTABLE";
const COUNT: &str = "FT.SEARCH i * LIMIT 0 0";

/// An expected reply that ends with `*` is a prefix.
#[track_caller]
fn run(node: &Server, script: &[(&str, &str)]) {
    let mut client = node.connect();
    for (command, expected) in script {
        let reply = client.text(command);
        let is_prefix = expected.strip_suffix('*').is_some_and(|prefix| reply.starts_with(prefix));
        assert!(is_prefix || reply == *expected, "{command}: {reply}, and not {expected}");
    }
}

/// Writes `doc:0` to `doc:99`.
fn fill(cluster: &Cluster) {
    let mut client = ClusterClient::new(&cluster.ports().repeat(3));
    for n in 0..100 {
        let reply = client.call(&["HSET", &format!("doc:{n}"), "n", &n.to_string()], TIMEOUT);
        assert_eq!(text(&reply.unwrap()), "1");
    }
}

fn indexed_cluster(primaries: usize, replicas: usize, extra: &[&str]) -> Cluster {
    let cluster = Cluster::create(primaries, replicas, &[EXTRA, extra].concat());
    fill(&cluster);
    run(&cluster.nodes[0], &[(CREATE, "OK")]);
    cluster
}

/// Starts a node, and waits until it and the cluster know each other.
fn join(cluster: &Cluster, extra: &[&str]) -> Server {
    let node = Server::node(cluster.nodes[0].dir.parent().unwrap(), extra);
    Builder::new(&cluster.nodes, Server::ask).add_node(&node);
    eventually("it has joined", || node.info("cluster_state") == "ok");
    node
}

fn migrate(cluster: &Cluster, from: usize, to: usize, range: &str) {
    let target = cluster.nodes[to].state().node_id;
    let command = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {range} NODE {target}");
    eventually("the move begins", || cluster.nodes[from].control().text(&command) == "OK");
    wait_job(cluster, from);
}

/// What a node has itself, without asking another.
fn own_indexes(node: &Server) -> String {
    holdfast_testkit::field(&node.ask("INFO search"), "search_number_of_indexes")
}

#[test]
fn a_definition_that_a_replica_takes_is_on_every_shard_before_the_reply() {
    let cluster = Cluster::create(3, 1, &[]);
    fill(&cluster);
    run(&cluster.nodes[4], &[(CREATE, "OK")]);
    assert!(cluster.nodes[..3].iter().all(|node| own_indexes(node) == "1"));
    for node in &cluster.nodes {
        run(node, &[(COUNT, "[100]"), (CREATE, "-SEARCH_INDEX_EXISTS*")]);
        eventually("it has the index", || own_indexes(node) == "1");
    }
    run(&cluster.nodes[5], &[("FT.DROPINDEX i", "OK")]);
    cluster.nodes.iter().for_each(|node| run(node, &[(COUNT, "-SEARCH_INDEX_NOT_FOUND*")]));
}

#[test]
fn of_concurrent_definitions_of_one_name_exactly_one_succeeds() {
    let cluster = Cluster::create(3, 0, &[]);
    for round in 0..20 {
        let create = |(n, node)| send(node, &format!("FT.CREATE i{round} SCHEMA by_{n} TAG"));
        let mut clients: Vec<_> = cluster.nodes.iter().enumerate().map(create).collect();
        let replies: Vec<_> = clients.iter_mut().map(|client| client.read().unwrap()).collect();
        let losers = replies.iter().filter(|reply| reply.starts_with("-SEARCH_INDEX_EXISTS"));
        let winner = replies.iter().position(|reply| reply == "OK").unwrap();
        assert_eq!(losers.count(), 2, "{replies:?}");
        let info = cluster.nodes[round % 3].ask(&format!("FT.INFO i{round}"));
        assert!(info.contains(&format!("by_{winner}")), "{info}");
    }
}

#[test]
fn a_new_shard_has_the_definitions_when_it_serves_and_keeps_them_without_the_old_one() {
    let mut cluster = Cluster::create(1, 0, EXTRA);
    fill(&cluster);
    cluster.nodes.push(join(&cluster, EXTRA));
    run(&cluster.nodes[0], &[(CREATE, "OK")]);
    migrate(&cluster, 0, 1, "0 16383");
    cluster.nodes[0].kill();
    assert_eq!(own_indexes(&cluster.nodes[1]), "1");
    run(&cluster.nodes[1], &[(COUNT, "[100]")]);
}

#[test]
fn a_document_is_deleted_by_its_primary_and_only_through_an_index_that_covers_it() {
    let cluster = indexed_cluster(3, 1, &[]);
    let (primary, replica, delete) = (&cluster.nodes[0], &cluster.nodes[3], "FT.DEL i doc:{b}");
    run(primary, &[("HSET {b}other n 1", "1"), ("HSET doc:{b} n 1", "1"), ("WAIT 1 0", "1")]);
    run(replica, &[("READONLY", "OK"), (delete, "-MOVED*")]);
    run(primary, &[("FT.DEL j doc:{b}", "-SEARCH_INDEX_NOT_FOUND*"), ("FT.DEL i {b}other", "0")]);
    run(primary, &[("FT.DEL i doc:{b} DD", "1"), (delete, "0"), ("WAIT 1 0", "1")]);
    run(replica, &[("READONLY", "OK"), ("EXISTS doc:{b} {b}other", "1"), (COUNT, "[100]")]);
}

#[test]
fn dropping_an_index_with_its_documents_deletes_them_on_every_copy() {
    let cluster = indexed_cluster(3, 1, &[]);
    run(&cluster.nodes[0], &[("HSET {b}other n 1", "1"), ("SET doc:{b} text", "OK")]);
    run(&cluster.nodes[1], &[("FT.DROPINDEX i DD", "OK"), ("FT._LIST", "[]")]);
    let sizes = |nodes: &[Server]| nodes.iter().map(|node| node.ask("DBSIZE")).collect::<Vec<_>>();
    assert_eq!(sizes(&cluster.nodes[..3]), ["2", "0", "0"]);
    eventually("the replicas follow", || sizes(&cluster.nodes[3..]) == ["2", "0", "0"]);
}

#[test]
fn a_cursor_is_read_and_deleted_on_any_node() {
    let cluster = indexed_cluster(3, 1, &[]);
    let sorted = "FT.AGGREGATE i * SORTBY 1 @n MAX 100 WITHCURSOR COUNT 7";
    let in_batches = "FT.AGGREGATE i * LOAD 2 @n @padding APPLY 0 AS padding WITHCURSOR COUNT 7";
    let page = |node: &Server, line: &str| {
        let reply = node.ask(line);
        let (rows, id) = reply.trim_end_matches(']').rsplit_once(", ").unwrap();
        let numbers =
            rows.split("[n, ").skip(1).map(|it| it.split([',', ']']).next()?.parse().ok());
        (numbers.collect::<Option<Vec<usize>>>().unwrap(), id.to_owned())
    };
    // Small rows would all be taken at once.
    let (mut client, padding) =
        (ClusterClient::new(&cluster.ports().repeat(3)), "x".repeat(30_000));
    for n in 0..100 {
        client.call(&["HSET", &format!("doc:{n}"), "padding", &padding], TIMEOUT).unwrap();
    }
    let holders = [&cluster.nodes[1], &cluster.nodes[5]];
    for (holder, open) in holders.into_iter().flat_map(|it| [(it, sorted), (it, in_batches)]) {
        let ((mut all, mut id), mut nodes) = (page(holder, open), cluster.nodes.iter().cycle());
        while id != "0" {
            let (more, next) = page(nodes.next().unwrap(), &format!("FT.CURSOR READ i {id}"));
            all.extend(more);
            id = next;
        }
        assert_eq!(all, (0..100).collect::<Vec<_>>());
        let (_, id) = page(holder, open);
        run(&cluster.nodes[0], &[(&format!("FT.CURSOR DEL i {id}"), "OK")]);
        assert!(holder.ask(&format!("FT.CURSOR READ i {id}")).contains("Cursor not found"));
    }
}

#[test]
fn a_transaction_and_a_script_are_refused_rather_than_given_one_shard() {
    let cluster = indexed_cluster(2, 0, &[]);
    let script = "EVAL return(redis.call('FT.SEARCH','i','*')) 0";
    let node = &cluster.nodes[0];
    run(node, &[("MULTI", "OK"), (COUNT, "QUEUED"), ("EXEC", "[-CROSSSLOT*")]);
    run(node, &[(script, "-CROSSSLOT*")]);
    migrate(&cluster, 1, 0, "8192 16383");
    run(node, &[("MULTI", "OK"), (COUNT, "QUEUED"), ("EXEC", "[[100]]"), (script, "[100, *")]);
}

#[test]
fn a_flush_of_one_shard_drops_the_indexes_of_that_database_everywhere() {
    let cluster = indexed_cluster(3, 0, &["--cluster-databases", "2"]);
    let [first, second, third] = &cluster.nodes[..] else { unreachable!() };
    run(first, &[("SELECT 1", "OK"), ("HSET doc:{b} n 1", "1"), (CREATE, "OK")]);
    run(third, &[(COUNT, "[100]"), ("SELECT 1", "OK"), (COUNT, "[1]")]);
    run(second, &[("FLUSHDB", "OK")]);
    run(third, &[(COUNT, "-SEARCH_INDEX_NOT_FOUND*"), ("SELECT 1", "OK"), (COUNT, "[1]")]);
    run(third, &[("FLUSHALL", "OK")]);
    eventually("the others learn it unasked", || own_indexes(first) == "0");
    run(second, &[(CREATE, "OK"), (COUNT, &format!("[{}]", first.ask("DBSIZE")))]);
}

#[test]
fn without_one_shard_every_search_command_fails_and_changes_nothing() {
    let options = "--cluster-require-full-coverage no --appendonly yes --appendfsync always";
    let mut cluster = indexed_cluster(3, 0, &options.split(' ').collect::<Vec<_>>());
    run(&cluster.nodes[0], &[("CONFIG SET search-timeout 200", "OK")]);
    let assert_fails = |node: &Server, codes: &[&str]| {
        let others =
            ["FT.AGGREGATE i *", "FT.INFO i", "FT.DROPINDEX i DD", "FT.CREATE j SCHEMA n TAG"];
        for line in [COUNT].iter().chain(&others) {
            let reply = node.ask(line);
            assert!(codes.iter().any(|code| reply.starts_with(code)), "{line}: {reply}");
        }
    };
    cluster.nodes[2].signal("STOP");
    assert_fails(&cluster.nodes[0], &["-CLUSTERDOWN", "-SEARCH_TIMEOUT"]);
    cluster.nodes[2].kill();
    assert_fails(&cluster.nodes[0], &["-CLUSTERDOWN"]);
    let mut waiting = send(&cluster.nodes[1], &format!("{COUNT} TIMEOUT 0"));
    cluster.nodes[2].restart();
    assert_eq!(waiting.read().unwrap(), "[100]");
    run(&cluster.nodes[1], &[("FT._LIST", "[i]")]);
}

#[test]
fn a_query_waits_for_a_slot_that_moves_key_by_key() {
    let cluster = indexed_cluster(2, 0, &[]);
    let [source, target] = &cluster.nodes[..] else { unreachable!() };
    let slot = key_slot(b"b");
    run(source, &[("HSET doc:{b}1 n 1", "1"), ("HSET doc:{b}2 n 2", "1")]);
    run(target, &[(&format!("CLUSTER SETSLOT {slot} IMPORTING {}", source.id()), "OK")]);
    run(source, &[(&format!("CLUSTER SETSLOT {slot} MIGRATING {}", target.id()), "OK")]);
    let mut waiting = Vec::new();
    for key in ["doc:{b}1", "doc:{b}2"] {
        run(source, &[(&format!("MIGRATE 127.0.0.1 {} {key} 0 30000", target.port), "OK")]);
        for node in [source, target] {
            waiting.push(send(node, &format!("{COUNT} TIMEOUT 0")));
            let reply = node.ask(&format!("{COUNT} TIMEOUT 200"));
            assert!(reply.starts_with("-CLUSTERDOWN") || reply == "[102]", "{reply}");
        }
    }
    for node in [target, source] {
        run(node, &[(&format!("CLUSTER SETSLOT {slot} NODE {}", target.id()), "OK")]);
    }
    waiting.iter_mut().for_each(|client| assert_eq!(client.read().unwrap(), "[102]"));
}

/// The replica of `primary` stops, and then a client that does not wait writes a document.
fn assert_uncommitted_is_hidden(primary: &Server, replica: &Server, coordinators: &[&Server]) {
    let low = "FT.SEARCH i @n<0 NOCONTENT DIALECT 2";
    eventually("it commits", || primary.ask("HSET {b}plain n 1").parse::<u8>().is_ok());
    replica.signal("STOP");
    run(primary, &[("CLIENT DURABILITY OFF", "OK"), ("HSET doc:{b} n -1", "1")]);
    let lines = [format!("{low} TIMEOUT 300"), format!("{low} TIMEOUT 4000")];
    let requests = coordinators.iter().flat_map(|node| lines.iter().map(|line| send(node, line)));
    for mut connection in requests.collect::<Vec<_>>() {
        let reply = connection.read();
        assert!(reply.iter().all(|text| text.starts_with('-') || text == "[0]"), "{reply:?}");
    }
    replica.signal("CONT");
    for node in coordinators {
        eventually("the write is committed", || node.ask(low) == "[1, doc:{b}]");
    }
}

#[test]
fn durable_mode_shows_no_uncommitted_write_of_its_own_shard() {
    let (cluster, _arbiters) = durable_mode::shard(&["--holdfast-min-copies", "2"]);
    let [primary, replica] = &cluster.nodes[..] else { unreachable!() };
    run(primary, &[(CREATE, "OK")]);
    assert_uncommitted_is_hidden(primary, replica, &[primary]);
}

fn durable_cluster(min_copies: &str) -> Cluster {
    let options = "--appendonly yes --appendfsync always --holdfast-durability sync";
    let options: Vec<_> = options.split(' ').chain(["--holdfast-min-copies", min_copies]).collect();
    let cluster = Cluster::create(3, 1, &[EXTRA, &options].concat());
    for node in &cluster.nodes[..3] {
        eventually("the copies are in sync", || node.info("holdfast_in_sync_copies") == "2");
    }
    cluster
}

#[test]
fn durable_mode_shows_no_uncommitted_write_of_another_shard() {
    let cluster = durable_cluster("2");
    let nodes = &cluster.nodes;
    run(&nodes[1], &[(CREATE, "OK")]);
    assert_uncommitted_is_hidden(&nodes[0], &nodes[3], &[&nodes[0], &nodes[1], &nodes[5]]);
}

#[test]
fn nodes_search_each_other_over_tls_without_a_common_password_or_room_for_clients() {
    let cluster = Cluster::unjoined(|root| {
        crate::tls::certificates(root);
        let start = |password: &str| {
            let (file, port) = (root.join(password), crate::nodes::free_port());
            std::fs::write(&file, password).unwrap();
            let (file, root) = (file.display(), root.display());
            format!(
                "--requirepass-file {file} --masterauth-file {file} --tls-port {port} \
                 --tls-cluster yes --tls-replication yes --tls-cert-file {root}/cert \
                 --tls-key-file {root}/key --tls-ca-cert-file {root}/ca"
            )
        };
        let options = ["former", "new"].map(start);
        options.iter().map(|it| Server::node(root, &it.split(' ').collect::<Vec<_>>())).collect()
    });
    let [first, second] = &cluster.nodes[..] else { unreachable!() };
    Builder::new(&cluster.nodes, Server::command).form(2);
    assert!(first.ask("HOLDFAST SEARCH-CATALOG").starts_with("-NOAUTH"));
    let mut clients =
        [(first, "former", "b"), (second, "new", "a")].map(|(node, password, tag)| {
            let mut client = node.connect();
            assert_eq!(client.text(&format!("AUTH {password}")), "OK");
            eventually("it serves", || client.text(&format!("HSET doc:{{{tag}}} n 1")) == "1");
            // Only TLS is left, and no further client.
            assert_eq!(client.text("CONFIG SET port 0 maxclients 1"), "OK");
            client
        });
    assert_eq!(clients[1].text(CREATE), "OK");
    assert_eq!(clients.map(|mut client| client.text(COUNT)), ["[2]"; 2]);
}

#[test]
fn keys_that_an_index_has_skipped_are_never_deleted_with_it() {
    let key_by_key = |cluster: &Cluster| {
        let key =
            (0..100).map(|n| format!("doc:{n}")).find(|key| key_slot(key.as_bytes()).0 < 8000);
        let ([from, to, ..], Some(key)) = (&cluster.nodes[..], key) else { unreachable!() };
        let set = format!("CLUSTER SETSLOT {}", key_slot(key.as_bytes()));
        run(to, &[(&format!("{set} IMPORTING {}", from.id()), "OK")]);
        run(from, &[(&format!("MIGRATE 127.0.0.1 {} {key} 0 30000", to.port), "OK")]);
        run(to, &[(&format!("{set} NODE {}", to.id()), "OK")]);
    };
    let routes: [fn(&Cluster); 3] =
        [|cluster| cluster.switch_over(2), |cluster| migrate(cluster, 0, 1, "0 4000"), key_by_key];
    for route in routes {
        let cluster = Cluster::create(2, 1, EXTRA);
        fill(&cluster);
        run(&cluster.nodes[1], &[(&CREATE.replace("SCHEMA", "SKIPINITIALSCAN SCHEMA"), "OK")]);
        route(&cluster);
        let drops = [("FT.DROPINDEX i DD", "-ERR Since a restart*"), ("FT.DROPINDEX i", "OK")];
        run(&cluster.nodes[1], &drops);
        run(&cluster.nodes[1], &[(CREATE, "OK"), (COUNT, "[100]")]);
    }
}

#[test]
fn a_definition_that_the_first_shard_has_lost_returns_without_a_query() {
    let mut cluster = Cluster::create(2, 1, EXTRA);
    cluster.nodes[2].signal("STOP");
    run(&cluster.nodes[0], &[("CLIENT KILL TYPE replica", "1"), (CREATE, "OK")]);
    cluster.nodes[0].kill();
    cluster.nodes[2].signal("CONT");
    assert_eq!(cluster.nodes[2].command("CLUSTER FAILOVER TAKEOVER"), "OK");
    eventually("it has the index", || own_indexes(&cluster.nodes[2]) == "1");
}
