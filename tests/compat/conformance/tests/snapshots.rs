//! Snapshots change hands: what a peer wrote we load, what we wrote a peer loads, and DEBUG DIGEST
//! says that it is the same data, of every type in every encoding.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test ends by it")]

use std::path::Path;
use std::time::{Duration, Instant};

use holdfast_conformance::peers::{Dialect, Server};
use holdfast_conformance::{Speaker, read_dialogue};

const FEW: &str = "
SET int 12345
SET negative -7
SET wide 9223372036854775807
SET short abc
SET empty \"\"
SET binary \"\\x00\\xff\\r\\n\"
SET expiring v PXAT 99999999999999
RPUSH list a 1 -1 70000 9223372036854775807 \"\" abc
SADD ints16 1 2 -3
SADD ints32 1 70000
SADD ints64 1 9223372036854775807
SADD words a b 1 \"\"
ZADD zset 1 a 2.5 b -inf c inf d 0.125 e 1000 f -0.0 g
HSET hash f v g 1 \"\" \"\" n -5
XADD stream 1-1 f v
XADD stream 1-2 f w g 3
XADD stream 9-0 other 1
XADD stream 9-5 f v
XDEL stream 1-2
XGROUP CREATE stream g 0
XGROUP CREATE stream idle $
XREADGROUP GROUP g ann COUNT 2 STREAMS stream >
XREADGROUP GROUP g bob STREAMS stream >
XACK stream g 1-1
XGROUP CREATECONSUMER stream g carl
XADD gone 1-1 f v
XDEL gone 1-1
PFADD hll a b c d
SELECT 3
SET other 1
HSET h2 a b
EXPIREAT h2 99999999999
SELECT 0
";

/// Many elements, in few words. Scores have few digits: in the digest of a Valkey others are
/// written in fewer than the 17 of Redis.
///
/// They are what does not fit into small encodings.
fn many() -> Vec<String> {
    let mut all = Vec::new();
    for n in 0..1000 {
        all.push(format!("RPUSH large:list element:{n} {n} x{}", "x".repeat(n % 70)));
        all.push(format!("SADD large:set member:{n}"));
        all.push(format!("SADD large:ints {}", n * 7919));
        all.push(format!("ZADD large:zset {} member:{n}", f64::from(n as u32) / 4.0));
        all.push(format!("HSET large:hash field:{n} v{}", "v".repeat(n % 90)));
        all.push(format!(
            "XADD large:stream {n}-1 field {n} {} value",
            if n % 9 < 5 { "a" } else { "b" }
        ));
        all.push(format!("SETBIT bits {} 1", n * 31));
        all.push(format!("SET many:{n} {n} PXAT {}", 99_999_999_999_000_u64 + n as u64));
    }
    all.push(format!("SET raw {}", "0123456789".repeat(20)));
    all.push(format!("SET compressible {}", "a".repeat(100_000)));
    all.push(format!("RPUSH wide:list {} small {}", "b".repeat(20_000), "c".repeat(9_000)));
    all.push(format!("HSET wide:hash f {}", "d".repeat(300)));
    all.push(format!("ZADD wide:zset 1 {}", "e".repeat(300)));
    all.push(format!("SADD wide:set {} {}", "f".repeat(300), "7"));
    all
}

const FIELDS: &str = "
HSET timed a 1 b 2 c 3
HPEXPIREAT timed 99999999999999 FIELDS 1 a
HSETEX timed2 EXAT 99999999999 FIELDS 2 x 1 y 2
";

fn submit(speaker: &mut Speaker, text: &str) {
    for line in read_dialogue(text).expect("it can be read") {
        let reply = speaker.say(&line.args).expect("it is answered");
        assert!(!reply.head.starts_with(b"-"), "{}: {reply}", line.text);
    }
}

/// The digest, and what it leaves out. PFCOUNT comes first, since it writes down what it counted.
fn holds(server: &Server) -> Vec<String> {
    let mut speaker = server.speaker().expect("it accepts");
    let began = Instant::now();
    while speaker.say(&["DBSIZE"]).unwrap().head.starts_with(b"-LOADING") {
        assert!(began.elapsed() < Duration::from_secs(20), "it loads for ever");
        std::thread::sleep(Duration::from_millis(20));
    }
    let queries = "
PFCOUNT hll
DEBUG DIGEST
DBSIZE
PEXPIRETIME expiring
PEXPIRETIME many:7
XPENDING stream g
XPENDING stream g - + 10 ann
XINFO GROUPS stream
XINFO GROUPS gone
XLEN gone
OBJECT ENCODING int
OBJECT ENCODING hash
OBJECT ENCODING large:hash
OBJECT ENCODING ints16
OBJECT ENCODING large:zset
";
    let queries = read_dialogue(queries).unwrap();
    queries
        .iter()
        .map(|query| format!("{}: {}", query.text, speaker.say(&query.args).unwrap()))
        .collect()
}

/// What is only in some answers of a pending entry: how long it waits.
fn without_times(mut facts: Vec<String>) -> Vec<String> {
    facts.retain(|fact| !fact.starts_with("XPENDING stream g -"));
    facts
}

fn ours(dialect: Dialect, dir: tempfile::TempDir) -> Server {
    let program = Path::new(env!("CARGO_BIN_EXE_conformance-node"));
    Server::start_in(dir, program, dialect.our_arguments())
}

/// A folder with the snapshot of a server.
fn snapshot_of(server: &Server) -> tempfile::TempDir {
    let mut speaker = server.speaker().expect("it accepts");
    assert_eq!(speaker.say(&["SAVE"]).unwrap().to_string(), "+OK\\r\\n");
    let dir = tempfile::tempdir().unwrap();
    std::fs::copy(server.dir().join("dump.rdb"), dir.path().join("dump.rdb")).unwrap();
    dir
}

fn fill(server: &Server, more: &str) {
    let mut speaker = server.speaker().expect("it accepts");
    submit(&mut speaker, FEW);
    for line in many() {
        submit(&mut speaker, &line);
    }
    submit(&mut speaker, more);
}

fn there_and_back(dialect: Dialect, more: &str) {
    let peer = dialect.start(&[]);
    fill(&peer, more);
    let expected = holds(&peer);
    let loaded = ours(dialect, snapshot_of(&peer));
    assert_eq!(
        without_times(holds(&loaded)),
        without_times(expected.clone()),
        "ours loads {dialect}"
    );
    // And back: what we have loaded and written, the peer loads.
    let again = dialect.start_in(snapshot_of(&loaded), &[]);
    assert_eq!(
        without_times(holds(&again)),
        without_times(expected.clone()),
        "{dialect} loads ours"
    );
    // What we have built ourselves is the same data.
    let built = ours(dialect, tempfile::tempdir().unwrap());
    fill(&built, more);
    assert_eq!(without_times(holds(&built)), without_times(expected), "built by commands");
}

const LOGS: &[&str] = &["--appendonly", "yes", "--appendfsync", "no"];

/// A folder with the append-only files of a server.
fn files_of(server: &Server) -> tempfile::TempDir {
    let mut speaker = server.speaker().expect("it accepts");
    // The reply to this write says that the file has all before it.
    submit(&mut speaker, "CONFIG SET appendfsync always\nSET int 12345");
    let dir = tempfile::tempdir().unwrap();
    let files = dir.path().join("appendonlydir");
    std::fs::create_dir(&files).unwrap();
    for file in std::fs::read_dir(server.dir().join("appendonlydir")).unwrap().map(Result::unwrap) {
        std::fs::copy(file.path(), files.join(file.file_name())).unwrap();
    }
    dir
}

#[test]
#[ignore = "needs Redis 7.0, Valkey 8 and Valkey 9"]
fn each_peer_and_we_load_each_others_append_only_files() {
    let program = Path::new(env!("CARGO_BIN_EXE_conformance-node"));
    // Redis 7.0 does not log how far a group has read.
    let facts = |server: &Server| {
        let mut facts = without_times(holds(server));
        facts.retain(|fact| !fact.starts_with("XINFO GROUPS stream"));
        facts
    };
    for (dialect, more) in
        [(Dialect::Redis7, ""), (Dialect::Valkey8, ""), (Dialect::Valkey9, FIELDS)]
    {
        let peer = dialect.start(LOGS);
        let arguments = [dialect.our_arguments(), LOGS].concat();
        let built = Server::start(program, &arguments);
        fill(&peer, more);
        fill(&built, more);
        let expected = facts(&peer);
        let loaded = Server::start_in(files_of(&peer), program, &arguments);
        assert_eq!(facts(&loaded), expected, "ours loads {dialect}");
        let again = dialect.start_in(files_of(&built), LOGS);
        assert_eq!(facts(&again), expected, "{dialect} loads ours");
    }
}

#[test]
#[ignore = "needs Redis 7.0"]
fn redis_7_and_we_load_each_others_snapshots() {
    there_and_back(Dialect::Redis7, "");
}

#[test]
#[ignore = "needs Valkey 8"]
fn valkey_8_and_we_load_each_others_snapshots() {
    there_and_back(Dialect::Valkey8, "");
}

#[test]
#[ignore = "needs Valkey 9"]
fn valkey_9_and_we_load_each_others_snapshots() {
    there_and_back(Dialect::Valkey9, "");
}

#[test]
#[ignore = "needs Valkey 9"]
fn valkey_9_and_we_load_each_others_fields_that_expire() {
    there_and_back(Dialect::Valkey9, FIELDS);
    let peer = Dialect::Valkey9.start(&[]);
    submit(&mut peer.speaker().unwrap(), FIELDS);
    let ours = ours(Dialect::Valkey9, snapshot_of(&peer));
    let query = "HPEXPIRETIME timed FIELDS 3 a b c\nHPEXPIRETIME timed2 FIELDS 2 x y\nHGET timed a";
    for line in read_dialogue(query).unwrap() {
        let said = ours.speaker().unwrap().say(&line.args).unwrap();
        assert_eq!(said, peer.speaker().unwrap().say(&line.args).unwrap(), "{}", line.text);
    }
}

#[test]
fn a_peer_that_has_no_fields_that_expire_refuses_a_snapshot_with_them() {
    let ours = ours(Dialect::Redis7, tempfile::tempdir().unwrap());
    submit(&mut ours.speaker().unwrap(), FIELDS);
    let snapshot = snapshot_of(&ours);
    let bytes = std::fs::read(snapshot.path().join("dump.rdb")).unwrap();
    assert!(bytes.starts_with(b"VALKEY080"));
    // Without them it is one that Redis 7.0 reads.
    submit(&mut ours.speaker().unwrap(), "DEL timed timed2");
    let bytes = std::fs::read(snapshot_of(&ours).path().join("dump.rdb")).unwrap();
    assert!(bytes.starts_with(b"REDIS0010"));
}

#[test]
#[ignore = "needs Redis 7.0, Valkey 8 and Valkey 9"]
fn payloads_of_every_value_change_hands() {
    for dialect in Dialect::ALL {
        let peer = dialect.start(&[]);
        let ours = ours(dialect, tempfile::tempdir().unwrap());
        for (from, to) in [(&peer, &ours), (&ours, &peer)] {
            let (mut from, mut to) = (from.speaker().unwrap(), to.speaker().unwrap());
            submit(&mut from, "FLUSHALL");
            submit(&mut to, "FLUSHALL");
            submit(&mut from, FEW);
            many().iter().for_each(|line| submit(&mut from, line));
            let keys = from.say(&["KEYS", "*"]).unwrap().elements;
            for key in keys {
                let key = payload(&key.head);
                let dumped = from.say(&[b"DUMP", key]).unwrap().head;
                let said = to.say(&[b"RESTORE", key, b"0", payload(&dumped)]).unwrap();
                let name = key.escape_ascii();
                assert_eq!(said.to_string(), "+OK\\r\\n", "{dialect}: {name}");
                submit(&mut from, &format!("PERSIST {name}"));
                let digest = [&b"DEBUG"[..], b"DIGEST-VALUE", key];
                assert_eq!(
                    to.say(&digest).unwrap(),
                    from.say(&digest).unwrap(),
                    "{dialect}: {name}"
                );
            }
        }
    }
}

/// The bytes of a bulk string.
fn payload(head: &[u8]) -> &[u8] {
    let start = head.iter().position(|byte| *byte == b'\n').unwrap() + 1;
    &head[start..head.len() - 2]
}
