//! Work that does not fit the memory limit is refused before it has any effect.

use holdfast_store::rdb::seal_payload;
use holdfast_wire::resp::request::encode;

use super::container::{assert_converges, assert_within_limit, limited, limited_with, replicate};
use super::number;
use crate::harness::{Client, Node, eventually, info, text};

/// Runs a command for each `i` up to `count`, where `m` is a member of 10 kB.
pub(super) fn repeat(client: &mut Client, count: usize, call: &str) {
    let call = call.replace(",m", ",i..ARGV[1]");
    let script = format!("for i=1,{count} do redis.call({call}) end return 1");
    assert_eq!(text(&client.call(&["EVAL", &script, "0", &"x".repeat(10_000)])), "1");
}

/// Other keys, of so many megabytes.
pub(super) fn fill(client: &mut Client, megabytes: usize) {
    repeat(client, 100 * megabytes, "'SETRANGE','other'..i,9999,'x'");
}

fn assert_refused(client: &mut Client, args: &[&str], cause: &str) {
    let before = info(client, "rdb_changes_since_last_save");
    let reply = text(&client.call(args));
    assert!(reply.contains("OOM ") && reply.contains(cause), "{:.40?}: {reply:.200}", args[0]);
    assert_eq!(info(client, "rdb_changes_since_last_save"), before, "{}", args[0]);
}

/// So many distinct terms.
fn log_file(terms: u64) -> String {
    (0..terms).map(|n| format!("{:x} ", n * 7_654_321)).collect::<Vec<_>>().concat()
}

#[test]
fn a_command_that_would_copy_a_large_value_is_refused() {
    let node = limited("allkeys-lru");
    let mut client = node.client();
    fill(&mut client, 22);
    for (add, lines) in [
        (
            "'APPEND','a',m",
            "COPY a b; MIGRATE 127.0.0.1 1 a 0 10; BITOP NOT b a; LCS a a; SETRANGE b 30000000 x",
        ),
        ("'APPEND','a',m", "SETBIT b 240000000 1; BITFIELD b SET u8 240000000 1"),
        (
            "'RPUSH','a',m",
            "SORT a ALPHA; SORT a BY none STORE b; LPOP a 2000; LMPOP 1 a RIGHT COUNT 2000",
        ),
        ("'SADD','a',m", "SUNION a; SINTERSTORE b a a; SDIFFSTORE b a c; SPOP a 1900; ZUNION 1 a"),
        ("'ZADD','a',0,m", "ZINTER 2 a a; ZDIFFSTORE b 1 a; ZRANGESTORE b a 0 -1; ZPOPMIN a 2000"),
        ("'GEOADD','a',0,0,m", "GEOSEARCH a FROMLONLAT 0 0 BYRADIUS 1 km"),
    ] {
        repeat(&mut client, 2000, add);
        for line in lines.split("; ") {
            assert_refused(&mut client, &line.split(' ').collect::<Vec<_>>(), "limit of 64 MiB");
        }
        assert_eq!(client.ask("DEL a"), "1");
        eventually("it is freed", || number(&mut client, "holdfast_lazyfree_pending_bytes") == 0);
    }
    assert_eq!(number(&mut client, "evicted_keys"), 0);
    repeat(&mut client, 1, "'SADD','a',m");
    assert!(client.ask("SRANDMEMBER a -10000").contains("would exceed its free memory"));
    assert_within_limit(&node, "all commands");
}

#[test]
fn a_small_payload_of_a_large_value_is_restored_only_if_that_fits() {
    let node = limited("allkeys-lru");
    let mut client = node.client();
    // 25 MB of zeros in LZF.
    let packed = [&b"\x000"[..], &b"\xe0\xff\x00".repeat(95_000)].concat();
    let length = |len: usize| [&[0x80], &(len as u32).to_be_bytes()[..]].concat();
    let head = [vec![0, 0xc3], length(packed.len()), length(1 + 264 * 95_000)].concat();
    let payload = seal_payload([head, packed].concat());
    fill(&mut client, 12);
    let mut restore = |key: &str| {
        client.send_raw(&encode(&[b"RESTORE", key.as_bytes(), b"0", &payload]));
        text(&client.receive())
    };
    assert_eq!(restore("b"), "OK");
    let refusal = restore("c");
    assert!(refusal.starts_with("-OOM "), "{refusal}");
    assert_eq!(number(&mut client, "evicted_keys"), 0);
    assert_within_limit(&node, "restore");
}

#[test]
fn nothing_is_removed_for_a_reply_that_would_close_its_client() {
    let node = limited_with("noeviction", &["--maxmemory-clients", "2mb"]);
    let mut client = node.client();
    for add in
        ["'RPUSH','list',m", "'APPEND','text',m", "'XADD','log','*','f',m", "'HSET','hash',i,m"]
    {
        repeat(&mut client, 300, add);
    }
    for line in ["LPOP list 300", "GETDEL text", "GETSET text x", "SET text x GET"] {
        assert_refused(&mut client, &line.split(' ').collect::<Vec<_>>(), "maxmemory-clients");
    }
    let fields: Vec<_> = (1..=300).map(|field| field.to_string()).collect();
    let line = format!("HGETDEL hash FIELDS 300 {}", fields.join(" "));
    assert_refused(&mut client, &line.split(' ').collect::<Vec<_>>(), "maxmemory-clients");
    for line in ["MULTI", "LPOP list 90", "LPOP list 90", "LPOP list 90"] {
        client.ask(line);
    }
    assert!(client.ask("EXEC").starts_with("-EXECABORT"));
    // EXEC cannot foresee these.
    let pop = "LMPOP 1 new LEFT COUNT 90";
    for line in ["MULTI", "RENAME list new", pop, pop, pop] {
        client.ask(line);
    }
    assert_eq!(client.ask("EXEC").matches("OOM ").count(), 2);
    assert_eq!([client.ask("RENAME new list"), client.ask("LLEN list")], ["OK", "210"]);
    assert!((10..300).contains(&(client.ask("HSCAN hash 0 COUNT 1000").len() / 10_000)));
    assert_eq!(client.ask("RPOP list 50").matches(' ').count(), 49);
    assert_eq!(client.ask("XGROUP CREATE log g 0"), "OK");
    let reads = std::iter::repeat_with(|| client.ask("XREADGROUP GROUP g c NOACK STREAMS log >"));
    let counts = reads.map(|reply| reply.matches("[f ").count()).take_while(|count| *count > 0);
    assert_eq!(counts.sum::<usize>(), 300);
}

#[test]
fn a_transaction_ends_at_a_write_that_is_refused_and_a_scan_where_memory_does() {
    let node = limited("noeviction");
    let mut client = node.client();
    fill(&mut client, 32);
    repeat(&mut client, 1200, "'SADD','a',m");
    for line in ["MULTI", "SUNIONSTORE b a", "DEL a"] {
        client.ask(line);
    }
    assert_eq!(client.ask("EXEC").matches("OOM ").count(), 2);
    let (mut cursor, mut pages, mut members) = ("0".to_owned(), 0, 0);
    while pages == 0 || cursor != "0" {
        let page = client.ask(&format!("SSCAN a {cursor} COUNT 1000000"));
        cursor = page[1..].split(' ').next().unwrap().to_owned();
        (pages, members) = (pages + 1, members + page.matches('x').count() / 10_000);
    }
    assert!(pages > 1 && members == 1200, "{members} members in {pages} pages");
    assert_within_limit(&node, "the scan");
}

#[test]
fn a_long_text_is_indexed_everywhere_or_refused() {
    let (node, replica) = (limited("noeviction"), limited("noeviction"));
    let mut client = node.client();
    assert_eq!(client.ask("FT.CREATE i PREFIX 1 log: SCHEMA body TEXT tags TAG"), "OK");
    assert_eq!(client.ask("FT.CREATE j ON JSON SCHEMA $.body AS body TEXT"), "OK");
    fill(&mut client, 24);
    replicate(&replica, &node);
    let (fitting, long) = (log_file(40_000), log_file(300_000));
    assert_eq!(text(&client.call(&["HSET", "log:1", "body", &fitting])), "1");
    assert_refused(&mut client, &["HSET", "log:2", "body", &long], "Indexing");
    assert_refused(&mut client, &["HSET", "log:2", "tags", &long.replace(' ', ",")], "Indexing");
    assert_eq!(text(&client.call(&["HSET", "draft", "body", &long])), "1");
    assert_refused(&mut client, &["RENAME", "draft", "log:2"], "Indexing");
    assert_eq!(client.ask("DEL draft"), "1");
    assert_eq!(text(&client.call(&["XADD", "log:stream", "1", "body", &long])), "1-0");
    assert_eq!(client.ask("DEL log:stream"), "1");

    // The fields of a JSON document are known only once it is stored.
    let document = format!(r#"{{"body":"{long}"}}"#);
    assert_eq!(text(&client.call(&["JSON.SET", "document", "$", &document])), "OK");
    assert!(client.ask("FT.INFO j").contains("OOM Indexing the key needs"));
    for query in ["FT.SEARCH j 74cbb1", "FT.AGGREGATE j * GROUPBY 0 REDUCE COUNT 0"] {
        let reply = client.ask(query);
        assert!(reply.contains("OOM The index has no memory for the key 'document'"), "{reply}");
    }
    assert_converges(&replica, &node);
    let finds = |node: &Node| node.client().ask("FT.SEARCH i 74cbb1 NOCONTENT");
    assert_eq!([finds(&node), finds(&replica)], ["[1 log:1]"; 2]);
    assert_within_limit(&node, "the primary");
    assert_within_limit(&replica, "its replica");
    assert_eq!(client.ask("CONFIG SET holdfast-memory-limit 512mb maxmemory 384mb"), "OK");
    eventually("it is indexed", || client.ask("FT.SEARCH j 74cbb1 NOCONTENT") == "[1 document]");
}

#[test]
fn a_short_text_that_many_indexes_cover_is_refused_if_they_do_not_all_fit() {
    let node = limited("noeviction");
    let mut client = node.client();
    for index in 0..200 {
        assert_eq!(client.ask(&format!("FT.CREATE {index} PREFIX 1 log: SCHEMA body TEXT")), "OK");
    }
    let write = ["HSET", "log:1", "body", &log_file(3000)];
    assert_refused(&mut client, &write, "Indexing");
    assert_eq!([client.ask("MULTI"), text(&client.call(&write))], ["OK", "QUEUED"]);
    assert!(client.ask("EXEC").contains("OOM Indexing"));
    assert_eq!(text(&client.call(&["HSET", "log:2", "body", &log_file(100)])), "1");
    assert_eq!(client.ask("FT.SEARCH 199 74cbb1 NOCONTENT"), "[1 log:2]");
    assert_within_limit(&node, "all writes");
}

#[test]
fn each_write_of_a_transaction_or_a_script_is_indexed_or_refused() {
    let script = "for i=1,#ARGV do redis.call('HSET','log:'..i,'body',ARGV[i]) end";
    for (indexes, terms, is_script) in [(200, 12, false), (200, 12, true), (4, 36_000, false)] {
        let node = limited("noeviction");
        let mut client = node.client();
        fill(&mut client, 20);
        for index in 0..indexes {
            let create = format!("FT.CREATE {index} PREFIX 1 log: SCHEMA body TEXT NOSTEM");
            assert_eq!(client.ask(&create), "OK");
            assert_eq!(client.ask(&format!("FT.SEARCH {index} *")), "[0]");
        }
        let log = log_file(720_000 / indexes);
        let log: Vec<_> = log.split(' ').collect();
        let bodies: Vec<_> = log.chunks_exact(terms).map(|it| it.join(" ")).collect();
        let bodies = bodies.iter().map(String::as_str);
        let reply = if is_script {
            text(&client.call(&["EVAL", script, "0"].into_iter().chain(bodies).collect::<Vec<_>>()))
        } else {
            client.ask("MULTI");
            for (n, body) in bodies.enumerate() {
                client.call(&["HSET", &format!("log:{n}"), "body", body]);
            }
            client.ask("EXEC")
        };
        let stored = client.ask("KEYS log:*").matches("log:").count() as u64;
        assert!(stored > 0 && reply.contains("OOM "), "{indexes} indexes: {reply:.200}");
        let indexed = client.ask("INFO search");
        assert!(indexed.contains(&format!("docs_in_indexes:{}\r", stored * indexes)), "{indexed}");
        assert_within_limit(&node, "all writes");
    }
}

#[test]
fn documents_that_fit_are_accepted_together_and_stay_indexed_on_a_full_node() {
    let node = limited("noeviction");
    let mut client = node.client();
    assert_eq!(client.ask("FT.CREATE i PREFIX 1 d SCHEMA body TEXT title TEXT"), "OK");
    client.ask("MULTI");
    for n in 0..40 {
        client.call(&["HSET", &format!("d{n}"), "body", &"some text ".repeat(4000)]);
    }
    assert_eq!(client.ask("EXEC").matches('1').count(), 40);
    assert_eq!(text(&client.call(&["HSET", "d", "body", &"ab cd ef ".repeat(400_000)])), "1");
    fill(&mut client, 26);
    assert_eq!(client.ask("HINCRBY d views 1"), "1");
    assert_eq!(client.ask("FT.SEARCH i ab NOCONTENT"), "[1 d]");
    assert_eq!(client.ask("HSET d title new"), "1");
    assert_eq!(client.ask("FT.SEARCH i new NOCONTENT"), "[1 d]");
    assert_within_limit(&node, "a new title");
}

#[test]
fn small_work_is_not_refused_on_a_full_cache() {
    let node = limited("volatile-lru");
    let mut client = node.client();
    assert_eq!(client.ask("FT.CREATE a SCHEMA body TEXT"), "OK");
    for name in 'b'..='h' {
        assert_eq!(client.ask(&format!("FT.CREATE {name} SCHEMA {name} NUMERIC")), "OK");
    }
    repeat(&mut client, 4800, "'SETEX',i,1000,m");
    let replies = [
        text(&client.call(&["HSET", "log", "body", &log_file(15_000)])),
        client.ask(&format!("ARGREP k - +{}", " RE a".repeat(9))),
        client.ask(&format!("VADD v REDUCE 256 VALUES 1536 {}e", "1 ".repeat(1536))),
        client.ask("CONFIG RESETSTAT"),
        client.ask("VSIM v ELE e"),
        info(&mut client, "keyspace_hits"),
    ];
    assert_eq!(replies, ["1", "[]", "1", "OK", "[e]", "1"]);
}

#[test]
fn a_backfill_on_a_full_cache_evicts_only_what_the_index_takes() {
    let node = limited("allkeys-random");
    let mut client = node.client();
    let add = "for i=ARGV[1],ARGV[1]+999 do redis.call('HSET',i,'v',string.rep('abcd',384)) end";
    for first in (0..32_000).step_by(1000) {
        client.call(&["EVAL", add, "0", &first.to_string()]);
    }
    assert!(number(&mut client, "evicted_keys") > 0);
    let vector = "VECTOR FLAT 6 TYPE FLOAT32 DIM 384 DISTANCE_METRIC IP";
    assert_eq!(client.ask(&format!("FT.CREATE i SCHEMA v {vector}")), "OK");
    eventually("it is built", || client.ask("INFO search").contains("indexing:0"));
    let used = number(&mut client, "used_memory");
    assert!(used > 44 << 20, "{used} bytes are left of 48 MB");
    assert_within_limit(&node, "the backfill");
}
