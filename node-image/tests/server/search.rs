//! Search on one node: exact under writes, expiry and eviction, and fair to other clients.

use std::time::Duration;

use holdfast_testkit::search::{Load, SCHEMA, client};
use holdfast_testkit::xorshift;
use holdfast_wire::resp::request::encode;

use crate::harness::{Client, Node, eventually, info, text};

const NOT_FOUND: &str = "-SEARCH_INDEX_NOT_FOUND*";
const CREATE: &str = "FT.CREATE i PREFIX 1 doc: SCHEMA n NUMERIC";
const ALL: &str = "FT.SEARCH i * NOCONTENT SORTBY n";

/// An expected reply that ends with `*` is a prefix.
#[track_caller]
fn run(client: &mut Client, script: &[(&str, &str)]) {
    for (command, expected) in script {
        let reply = client.ask(command);
        let is_prefix = expected.strip_suffix('*').is_some_and(|prefix| reply.starts_with(prefix));
        assert!(is_prefix || reply == *expected, "{command}: {reply}, and not {expected}");
    }
}

fn number(client: &mut Client, name: &str) -> usize {
    info(client, name).parse().unwrap()
}

/// Documents with a number, and a text whose terms are all different.
fn fill(client: &mut Client, numbers: std::ops::Range<usize>) {
    for first in numbers.step_by(500) {
        let requests = (first..first + 500).flat_map(|n| {
            let terms: Vec<_> = (0..8).map(|term| format!("t{n}x{term}")).collect();
            encode(&["HSET", &format!("doc:{n}"), "n", &n.to_string(), "t", &terms.join(" ")])
        });
        client.send_raw(&requests.collect::<Vec<_>>());
        (0..500).for_each(|_| assert_eq!(client.receive().as_integer(), Some(2)));
    }
}

/// Sends PING while `is_busy`, and returns how many were answered meanwhile.
fn pings(node: &Node, mut is_busy: impl FnMut() -> bool) -> usize {
    let mut client = node.client();
    (0..usize::MAX).take_while(|_| client.ask("PING") == "PONG" && is_busy()).count()
}

#[test]
fn an_altered_index_still_leaves_out_the_keys_that_it_has_skipped() {
    let node = Node::start(&[]);
    run(
        &mut node.client(),
        &[
            ("HSET doc:old n 1 m 1", "2"),
            ("FT.CREATE i PREFIX 1 doc: SKIPINITIALSCAN SCHEMA n NUMERIC", "OK"),
            ("HSET doc:new n 2 m 2", "2"),
            ("FT.ALTER i SCHEMA ADD m NUMERIC", "OK"),
            ("FT.DROPINDEX i DD", "OK"),
            ("EXISTS doc:old", "1"),
            ("EXISTS doc:new", "0"),
        ],
    );
}

#[test]
fn queries_equal_a_scan_under_writes_and_the_expiry_of_keys_and_fields() {
    let node = Node::start(&["--enable-debug-command", "yes"]);
    let (writer, mut admin) = (&mut client(node.port), node.client());
    let load = Load::create(node.port, 1000, writer);
    let failures = load.during(writer, &[node.port], || {
        let expired = number(&mut admin, "expired_keys");
        eventually("keys expire", || number(&mut admin, "expired_keys") > expired + 30);
        run(&mut admin, &[("FT.ALTER docs SCHEMA ADD more TAG", "OK"), ("DEBUG RELOAD", "OK")]);
        // From here on, nothing removes what has expired.
        run(&mut admin, &[("DEBUG SET-ACTIVE-EXPIRE 0", "OK")]);
    });
    assert_eq!(failures, [""; 0]);
    (0..4).for_each(|_| load.compare(node.port));
    load.scan(writer);
}

#[test]
fn queries_equal_a_scan_under_eviction() {
    let node = Node::start(&["--maxmemory-policy", "allkeys-random"]);
    let (writer, mut admin) = (&mut client(node.port), node.client());
    assert_eq!(admin.ask(&format!("FT.CREATE docs {SCHEMA}")), "OK");
    let load = Load::new(4000, true);
    load.write(1500, writer);
    let limit = format!("CONFIG SET maxmemory {}", number(&mut admin, "used_memory"));
    let failures = load.during(writer, &[node.port], || {
        run(&mut admin, &[(&limit, "OK")]);
        eventually("keys are evicted", || number(&mut admin, "evicted_keys") > 500);
        run(&mut admin, &[("CONFIG SET maxmemory 0", "OK")]);
    });
    assert_eq!(failures, [""; 0]);
    load.scan(writer);
    load.compare(node.port);
    assert!(number(&mut admin, "search_total_num_docs_in_indexes") > 100);
}

#[test]
fn an_index_follows_renames_moves_and_swaps_and_ends_with_a_flush() {
    let node = Node::start(&[]);
    run(
        &mut node.client(),
        &[
            (CREATE, "OK"),
            ("HSET doc:1 n 1", "1"),
            ("HSET other n 2", "1"),
            ("RENAME other doc:2", "OK"),
            ("COPY doc:2 doc:3", "1"),
            ("HINCRBY doc:3 n 1", "3"),
            (ALL, "[3 doc:1 doc:2 doc:3]"),
            ("RENAME doc:3 doc:1", "OK"),
            (ALL, "[2 doc:2 doc:1]"),
            ("RENAME doc:1 other", "OK"),
            ("COPY other doc:4 DB 1", "1"),
            (ALL, "[1 doc:2]"),
            ("SELECT 1", "OK"),
            (ALL, NOT_FOUND),
            (CREATE, "OK"),
            (ALL, "[1 doc:4]"),
            ("SWAPDB 0 1", "OK"),
            (ALL, "[1 doc:2]"),
            ("MOVE doc:2 0", "1"),
            (ALL, "[0]"),
            ("FLUSHDB", "OK"),
            (ALL, NOT_FOUND),
            ("SELECT 0", "OK"),
            (ALL, "[2 doc:2 doc:4]"),
            ("FLUSHALL", "OK"),
            ("FT._LIST", "[]"),
            (CREATE, "OK"),
            (ALL, "[0]"),
        ],
    );
}

#[test]
fn a_transaction_and_a_script_find_their_own_writes() {
    let node = Node::start(&[]);
    let mut client = node.client();
    let low = "FT.SEARCH i @n<9 NOCONTENT DIALECT 2";
    // A transaction waits only 100 ms for a backfill, so most keys come after the index.
    run(&mut client, &[("HSET doc:1 n 1", "1"), ("MULTI", "OK")]);
    run(&mut client, &[(CREATE, "QUEUED"), (low, "QUEUED"), ("DEL doc:1", "QUEUED")]);
    run(&mut client, &[("EXEC", "[OK [1 doc:1] 1]")]);
    fill(&mut client, 1000..3000);
    run(&mut client, &[("MULTI", "OK")]);
    for line in ["HSET doc:1 n 1", low, "DEL doc:1", low, "FT.SEARCH i * LIMIT 0 0"] {
        run(&mut client, &[(line, "QUEUED")]);
    }
    run(&mut client, &[("EXEC", "[1 [1 doc:1] 1 [0] [2000]]")]);
    let script = "redis.call('HSET', KEYS[1], 'n', 2) \
        return redis.call('FT.SEARCH', 'i', '@n:[0 9]', 'NOCONTENT')";
    let reply = client.call(&["EVAL", script, "1", "doc:2"]);
    assert_eq!(text(&reply), "[1 doc:2]");
    run(&mut client, &[("EVAL_RO return(redis.call('FT.DROPINDEX','i')) 0", "-ERR Write*")]);
}

#[test]
fn a_user_needs_all_keys_of_every_prefix_of_an_index() {
    let node = Node::start(&[]);
    let (mut admin, mut user) = (node.client(), node.client());
    run(
        &mut admin,
        &[
            ("FT.CREATE i PREFIX 2 doc: note: SCHEMA n NUMERIC", "OK"),
            ("FT.ALIASADD alias i", "OK"),
            ("HSET note:1 n 1", "1"),
            ("ACL SETUSER u on nopass +@all", "OK"),
        ],
    );
    run(&mut user, &[("AUTH u any", "OK")]);
    for keys in ["~doc:*", "~doc:* ~note:", "~doc:* ~note:1*", "~doc:* %W~note:*", "~*:?"] {
        run(&mut admin, &[(&format!("ACL SETUSER u resetkeys {keys}"), "OK")]);
        for line in [
            ALL,
            "FT.SEARCH alias *",
            "FT.AGGREGATE i * LOAD *",
            "FT.GET i note:1",
            "FT.PROFILE i SEARCH QUERY *",
            "FT.INFO i",
            "FT.DROPINDEX i",
            "FT.CREATE all SCHEMA n NUMERIC",
            "EVAL return(redis.call('FT.SEARCH','i','*')) 0",
        ] {
            let reply = user.ask(line);
            assert!(reply.starts_with('-') && reply.contains("NOPERM"), "{keys}: {line}: {reply}");
        }
    }
    run(&mut admin, &[("ACL SETUSER u resetkeys ~doc:* %R~no*", "OK")]);
    run(&mut user, &[(ALL, "[1 note:1]"), ("FT.DROPINDEX i DD", "-NOPERM*")]);
    run(&mut admin, &[("EXISTS note:1", "1")]);
}

#[test]
fn changing_a_definition_needs_write_access_to_its_keys() {
    let node = Node::start(&[]);
    let (mut admin, mut user) = (node.client(), node.client());
    run(&mut admin, &[("ACL SETUSER u on nopass +@all", "OK")]);
    run(&mut user, &[("AUTH u any", "OK")]);
    let mut allowed = Vec::new();
    for line in [
        "FT.CREATE i PREFIX 1 doc: SCHEMA n NUMERIC",
        "FT.ALTER i SCHEMA ADD t TEXT",
        "_FT._ALTERIFNX i SCHEMA ADD u TEXT",
        "FT.SYNUPDATE i group a b",
        "FT.ALIASADD alias i",
        "FT.ALIASUPDATE other i",
        "EVAL return(redis.call('FT.ALIASDEL','other')) 0",
        "FT.CREATE alias PREFIX 1 own: SCHEMA n NUMERIC",
        "FT.DROPINDEX i",
    ] {
        run(&mut admin, &[("ACL SETUSER u resetkeys %R~* ~own:*", "OK")]);
        if user.ask(line).contains("NOPERM") {
            run(&mut admin, &[("ACL SETUSER u ~doc:*", "OK")]);
            run(&mut user, &[(line, "OK")]);
        } else {
            allowed.push(line);
        }
    }
    assert_eq!(allowed, [""; 0]);
}

#[test]
fn rules_for_search_commands_and_their_category_apply() {
    let node = Node::start(&[]);
    let (mut admin, mut user) = (node.client(), node.client());
    run(&mut admin, &[(CREATE, "OK"), ("ACL SETUSER u on nopass ~*", "OK")]);
    run(&mut user, &[("AUTH u any", "OK")]);
    for (rules, reply) in [
        ("+@all -@search", "-NOPERM*"),
        ("+@all -ft.search", "-NOPERM*"),
        ("-@all +@search", "[0]"),
        ("-@all +ft.search", "[0]"),
        ("-@all +@read", "[0]"),
    ] {
        run(&mut admin, &[(&format!("ACL SETUSER u {rules}"), "OK")]);
        run(&mut user, &[(ALL, reply)]);
    }
}

#[test]
fn a_query_waits_for_a_backfill_or_says_so_and_others_are_served_meanwhile() {
    let node = Node::start(&[]);
    let mut client = node.client();
    fill(&mut client, 0..20_000);
    // In one write, so that the first query finds the backfill at its start.
    client.send_raw(
        b"FT.CREATE i SCHEMA n NUMERIC t TEXT\r\nFT.SEARCH i * LIMIT 0 0 TIMEOUT 1\r\n\
          FT.SEARCH i * LIMIT 0 0 TIMEOUT 0\r\n",
    );
    let [created, refusal] = [(); 2].map(|()| text(&client.receive()));
    assert_eq!(created, "OK");
    assert!(refusal.starts_with("-SEARCH_TIMEOUT") && refusal.contains("being built"), "{refusal}");
    let moment = Duration::from_millis(1);
    assert!(pings(&node, || client.is_silent_for(moment)) > 10);
    assert_eq!(text(&client.receive()), "[20000]");

    // The first pattern stands for 160,000 terms.
    client.send(&[
        "FT.SEARCH",
        "i",
        "w't*x?'|t1*|t2*",
        "LIMIT",
        "0",
        "0",
        "DIALECT",
        "2",
        "TIMEOUT",
        "0",
    ]);
    assert!(pings(&node, || client.is_silent_for(moment)) > 3);
    assert_eq!(text(&client.receive()), "[20000]");
}

#[test]
fn the_memory_of_an_index_counts_and_eviction_stops_at_the_limit() {
    let node = Node::start(&[]);
    let client = &mut node.client();
    fill(client, 0..6000);
    let keys_bytes = number(client, "used_memory");
    run(
        client,
        &[("FT.CREATE i SCHEMA n NUMERIC t TEXT", "OK"), ("FT.SEARCH i * LIMIT 0 0", "[6000]")],
    );
    let (all_bytes, index_bytes) =
        (number(client, "used_memory"), number(client, "search_used_memory_indexes"));
    assert!(index_bytes > 6000 * 8 * 16 && all_bytes - keys_bytes > index_bytes * 9 / 10);

    // The keys alone would fit.
    let limit = all_bytes - index_bytes / 4;
    run(client, &[(&format!("CONFIG SET maxmemory {limit}"), "OK"), ("HSET new n 1", "-OOM*")]);
    run(client, &[("FT.CREATE j SCHEMA n TAG", "-OOM*"), ("FT.SEARCH i * LIMIT 0 0", "[6000]")]);
    run(client, &[("CONFIG SET maxmemory-policy allkeys-random", "OK")]);
    eventually("it fits", || number(client, "used_memory") <= limit + (64 << 10));
    let left: usize = client.ask("DBSIZE").parse().unwrap();
    assert!((4000..5900).contains(&left), "{left} keys are left for over three quarters");
    run(client, &[("CONFIG SET maxmemory 0", "OK")]);
    let left = client.ask("DBSIZE");
    run(client, &[("FT.SEARCH i * LIMIT 0 0", &format!("[{left}]")), ("FT.DROPINDEX i", "OK")]);
    assert_eq!(number(client, "search_used_memory_indexes"), 0);
}

#[test]
fn writers_wait_for_a_graph_and_other_clients_do_not() {
    const VECTORS: usize = 5000;
    const BATCH: usize = 250;
    let node = Node::start(&[]);
    let (mut writer, mut other) = (node.client(), node.client());
    let create = "FT.CREATE i PREFIX 1 doc: SCHEMA v VECTOR HNSW 8 TYPE INT8 DIM 128 \
        DISTANCE_METRIC L2 EF_CONSTRUCTION 400";
    run(&mut writer, &[(create, "OK")]);
    let mut random = xorshift(1);
    let mut vector = || (0..128).map(|_| char::from(b'0' + (random() % 64) as u8)).collect();
    let vectors: Vec<String> = (0..VECTORS).map(|_| vector()).collect();
    let requests = vectors.iter().enumerate();
    let requests = requests.map(|(n, vector)| encode(&["HSET", &format!("doc:{n}"), "v", vector]));
    let (requests, mut backlogs) = (requests.collect::<Vec<_>>(), Vec::new());
    std::thread::scope(|scope| {
        let writing = scope.spawn(|| {
            for batch in requests.chunks(BATCH) {
                writer.send_raw(&batch.concat());
                batch.iter().for_each(|_| assert_eq!(writer.receive().as_integer(), Some(1)));
            }
        });
        while !writing.is_finished() {
            run(&mut other, &[("PING", "PONG"), ("SET plain 1", "OK")]);
            backlogs.push(number(&mut other, "search_vector_backlog"));
            std::thread::sleep(Duration::from_millis(2));
        }
    });
    // The limit is 2,048, and one turn's writes may exceed it.
    let longest = backlogs.iter().max().unwrap();
    assert!(
        backlogs.len() > 10 && (2000..=2048 + BATCH).contains(longest),
        "{longest} of {}",
        backlogs.len()
    );
    // The last vector is still in the queue.
    let nearest = "FT.SEARCH i *=>[KNN|1|@v|$v] NOCONTENT DIALECT 2 PARAMS 2 v".split(' ');
    let args: Vec<_> =
        nearest.map(|arg| arg.replace('|', " ")).chain(vectors.last().cloned()).collect();
    let reply = other.call(&args.iter().map(String::as_str).collect::<Vec<_>>());
    assert_eq!(text(&reply), format!("[1 doc:{}]", VECTORS - 1));
}
