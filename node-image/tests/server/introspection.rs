//! LATENCY, MEMORY and the sections of INFO.

use crate::harness::{Node, eventually, info, text};

#[test]
fn what_took_long_is_reported_by_name_and_forgotten_on_demand() {
    let node =
        Node::start(&["--latency-monitor-threshold", "50", "--enable-debug-command", "local"]);
    let mut client = node.client();
    assert_eq!(client.ask("LATENCY LATEST"), "[]");
    assert!(client.ask("LATENCY DOCTOR").contains("No event has exceeded"));
    client.ask("DEBUG SLEEP 0.1");
    let latest = client.ask("LATENCY LATEST");
    assert!(latest.starts_with("[[command "), "{latest}");
    assert!(client.ask("LATENCY HISTORY command").starts_with("[["));
    assert!(client.ask("LATENCY GRAPH command").contains("command - high"));
    assert!(client.ask("LATENCY DOCTOR").contains("SLOWLOG GET"));
    assert!(client.ask("LATENCY GRAPH eviction-del").starts_with("-ERR No samples"));
    assert_eq!(client.ask("LATENCY RESET eviction-del"), "0");
    assert_eq!(client.ask("LATENCY RESET"), "1");
    assert_eq!(client.ask("LATENCY LATEST"), "[]");
}

#[test]
fn distributions_are_kept_for_each_command_unless_that_is_off() {
    let node = Node::start(&[]);
    let mut client = node.client();
    client.ask("CONFIG RESETSTAT");
    for _ in 0..3 {
        client.ask("SET a b");
    }
    let said = client.ask("LATENCY HISTOGRAM set blabla");
    assert!(said.starts_with("[set [calls 3 histogram_usec ["), "{said}");
    assert!(client.ask("INFO latencystats").contains("latency_percentiles_usec_set:p50="));
    client.call(&["CONFIG", "SET", "latency-tracking-info-percentiles", "0 99.99"]);
    assert!(client.ask("INFO latencystats").contains("latency_percentiles_usec_set:p0="));
    let refused = client.call(&["CONFIG", "SET", "latency-tracking-info-percentiles", "1 101"]);
    assert!(text(&refused).starts_with("-ERR CONFIG SET failed"));
    client.ask("CONFIG SET latency-tracking no");
    client.ask("CONFIG RESETSTAT");
    client.ask("GET a");
    assert_eq!(client.ask("LATENCY HISTOGRAM get"), "[]");
    assert!(!client.ask("INFO latencystats").contains("_get:"));
    assert!(client.ask("INFO commandstats").contains("cmdstat_get:calls=1"));
}

#[test]
fn info_shows_the_sections_that_were_asked_for_once_each() {
    let node = Node::start(&[]);
    let mut client = node.client();
    let titles = |said: String| -> Vec<String> {
        said.lines().filter_map(|line| line.strip_prefix("# ")).map(str::to_owned).collect()
    };
    let all = titles(client.ask("INFO all"));
    let default = titles(client.ask("INFO"));
    assert_eq!(titles(client.ask("INFO default")), default);
    assert_eq!(titles(client.ask("INFO everything")), all);
    assert!(all.iter().any(|title| title == "Latencystats") && all.contains(&"Modules".into()));
    assert!(
        !default
            .iter()
            .any(|title| title.ends_with("stats") && title != "Errorstats" && title != "Stats")
    );
    assert_eq!(titles(client.ask("INFO CPU memory cpu")), ["Memory", "CPU"]);
    assert_eq!(client.ask("INFO nonsense"), "");
    client.ask("SET k v PX 100000");
    let keyspace = client.ask("INFO keyspace");
    let ttl = keyspace.trim().rsplit_once("avg_ttl=").unwrap().1.parse::<u64>().unwrap();
    assert!((1..=100_000).contains(&ttl), "{ttl}");
}

#[test]
fn memory_is_reported_in_parts_that_add_up_and_comes_back() {
    let node = Node::start(&["--latency-tracking", "no"]);
    let mut client = node.client();
    let base: i64 = info(&mut client, "used_memory").parse().unwrap();
    let members: Vec<String> = (0..100_000).map(|n| n.to_string()).collect();
    let mut args = vec!["SADD", "set"];
    args.extend(members.iter().map(String::as_str));
    client.call(&args);
    let number = |client: &mut crate::harness::Client, field: &str| -> i64 {
        info(client, field).parse().unwrap()
    };
    let of_key: i64 = client.ask("MEMORY USAGE set SAMPLES 0").parse().unwrap();
    let said = client.ask("INFO memory");
    let of = |field: &str| -> i64 {
        let line = said.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
        line.unwrap().trim().parse().unwrap()
    };
    let (used, data) = (of("used_memory"), of("used_memory_dataset"));
    assert!(of_key > 1_000_000 && data > of_key && used > data, "{of_key} {data} {used}");
    assert_eq!(of("used_memory_overhead") + data, used);
    let stats = client.ask("MEMORY STATS");
    for arg in ["peak.allocated", "startup.allocated", "keys.count 1", "overhead.hashtable.main"] {
        assert!(stats.contains(arg), "{arg} in {stats}");
    }
    assert!(client.ask("MEMORY DOCTOR").len() > 10);
    assert!(client.ask("MEMORY MALLOC-STATS").contains("rss"));
    assert_eq!(client.ask("UNLINK set"), "1");
    assert_eq!(client.ask("MEMORY PURGE"), "OK");
    assert_eq!(number(&mut client, "lazyfree_pending_objects"), 0);
    // What is left beyond that is the reply to INFO in its buffer.
    eventually("memory is back", || number(&mut client, "used_memory") < base + 50_000);
    assert_eq!(client.ask("MEMORY USAGE set"), "nil");
}

#[test]
fn an_idle_client_keeps_no_room_for_requests_and_little_for_replies() {
    let node = Node::start(&[]);
    let (mut admin, mut client) = (node.client(), node.client());
    client.ask("CLIENT SETNAME idler");
    let large = "x".repeat(300_000);
    client.call(&["SET", "k", &large]);
    client.ask("GET k");
    let field = |admin: &mut crate::harness::Client, name: &str| -> i64 {
        let list = admin.ask("CLIENT LIST");
        let line = list.lines().find(|line| line.contains("name=idler")).unwrap().to_owned();
        let arg = line.split(' ').find_map(|arg| arg.strip_prefix(&format!("{name}=")));
        arg.unwrap().parse().unwrap()
    };
    assert!(field(&mut admin, "qbuf-free") > 32_768);
    assert!(field(&mut admin, "rbs") <= 16_384);
    eventually("the requests' room is given back", || field(&mut admin, "qbuf-free") == 0);
    assert!(field(&mut admin, "tot-mem") < 20_000);
}

#[test]
fn a_client_with_small_requests_keeps_at_most_4_kb_also_after_a_larger_one() {
    let node = Node::start(&[]);
    let (mut client, value) = (node.client(), "x".repeat(200));
    let mut bytes_after_set = |value: &str| -> usize {
        client.call(&["SET", "k", value]);
        let line = client.ask("CLIENT INFO");
        line.split(' ').find_map(|arg| arg.strip_prefix("tot-mem=")).unwrap().parse().unwrap()
    };
    assert!(bytes_after_set(&value) <= 4000);
    assert!(bytes_after_set(&"x".repeat(3500)) > 4000);
    eventually("its buffer shrinks while it is busy", || bytes_after_set(&value) <= 4000);
}

#[test]
fn debug_object_reports_what_a_value_takes_in_a_snapshot_and_when_it_was_used() {
    let node = Node::start(&["--enable-debug-command", "yes"]);
    let mut client = node.client();
    client.ask("SET k hello");
    client.ask("RPUSH l a");
    let clock: i64 = info(&mut client, "lru_clock").parse().unwrap();
    let said = client.ask("DEBUG OBJECT k");
    let of = |name: &str| -> i64 {
        let arg = said.split(' ').find_map(|arg| arg.strip_prefix(name));
        arg.unwrap().parse().unwrap()
    };
    // As Redis 7.0 tells it: the length, and five letters.
    assert_eq!(of("serializedlength:"), 6, "{said}");
    assert!((clock - 2..=clock + 2).contains(&of("lru:")), "{said} at {clock}");
}

#[test]
fn what_replication_sends_is_distinguished() {
    let primary = Node::start(&[]);
    let follow = format!("127.0.0.1 {}", primary.port);
    let replica = Node::start(&["--replicaof", &follow]);
    let bytes = |node: &Node, field: &str| info(&mut node.client(), field).parse::<u64>().unwrap();
    eventually("the replica has heard of its primary", || {
        bytes(&replica, "total_net_repl_input_bytes") > 0
    });
    // During the handshake, the primary takes it for an ordinary client.
    eventually("the primary has a replica", || bytes(&primary, "total_net_repl_output_bytes") > 0);
    assert_eq!(bytes(&primary, "total_net_repl_input_bytes"), 0);
    assert_eq!(bytes(&replica, "unexpected_error_replies"), 0);
}
