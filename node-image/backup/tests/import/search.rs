//! Search definitions come along in restores, imports and other servers' files.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::mpsc::{Receiver, channel};
use std::thread::{sleep, spawn};
use std::time::Duration;

use holdfast_testkit::{Server, eventually, free_port, programs, xorshift};
use holdfast_wire::backup_agent::{Cutover, ImportJob, Job, Location, RecoveryJob, Task};
use holdfast_wire::resp::request::encode;

use crate::archive::{archiving, stop_agent};
use crate::harness::{Import, Source, job_at};
use crate::relay::{Relay, Rules};
use crate::stream::source_cluster;

const DOCUMENTS: usize = 20;

#[track_caller]
fn run(node: &Server, lines: &[&str]) {
    lines.iter().for_each(|line| assert_eq!(node.ask(line), "OK", "{line}"));
}

/// Each node takes the documents of its slots.
fn fill<'a>(nodes: impl IntoIterator<Item = &'a Server>) {
    for mut client in nodes.into_iter().map(Server::connect) {
        (0..DOCUMENTS).for_each(|n| drop(client.text(&format!("HSET doc:{n} n {n} g red"))));
    }
}

fn catalog(node: &Server) -> String {
    node.ask("HOLDFAST SEARCH-CATALOG")
}

/// Every node has these indexes without asking another, and each query finds all documents.
#[track_caller]
fn assert_serves(nodes: &[Server], names: &str, queries: &[&str]) {
    assert!(nodes.iter().all(|node| catalog(node) == catalog(&nodes[0])));
    assert_eq!(nodes[0].ask("FT._LIST"), names);
    for query in queries {
        let found = nodes[0].ask(&format!("FT.SEARCH {query} LIMIT 0 0"));
        assert_eq!(found, format!("[{DOCUMENTS}]"), "{query}");
    }
}

/// A whole second that is after all earlier writes, and before all later ones.
fn next_second_ms() -> i64 {
    let now_ms = jiff::Timestamp::now().as_millisecond();
    let at_ms = (now_ms / 1000 + 1) * 1000;
    sleep(Duration::from_millis((at_ms - now_ms + 50) as u64));
    at_ms
}

#[test]
fn a_restore_has_the_indexes_of_its_backup_or_its_time() {
    let store = tempfile::tempdir().unwrap();
    let mut cluster = archiving(store.path(), "cache.default.1");
    fill(&cluster.nodes);
    let create = |name| format!("FT.CREATE {name} SCHEMA n NUMERIC");
    run(&cluster.nodes[1], &[&create("a"), &create("b"), "FT.ALIASADD x a"]);
    // The snapshot's header becomes longer than what the agent reads first.
    let mut random = xorshift(7);
    let terms: Vec<_> = (0..20_000).map(|_| format!("{:x}", random())).collect();
    assert_eq!(cluster.nodes[0].ask(&format!("FT.DICTADD d {}", terms.join(" "))), "20000");
    cluster.instructions.tasks.push(Task { backup: "first.uid".to_owned(), verify: None });
    cluster.until("the backup ends", |state| state.tasks.values().any(|one| one.is_finished));
    run(&cluster.nodes[0], &["FT.ALTER a SCHEMA ADD g TAG", "FT.DROPINDEX b", &create("c")]);
    let before_flush_ms = next_second_ms();
    run(&cluster.nodes[1], &["FLUSHALL", &create("d")]);
    fill(&cluster.nodes);
    stop_agent(&mut cluster);
    drop(cluster);
    for (shards, backup, target_ms, names, query) in [
        (3, Some("first"), None, "[a, b]", "x *"),
        (1, None, Some(before_flush_ms), "[a, c]", "x @g:{red}"),
        (2, None, None, "[d]", "d *"),
    ] {
        let location = Location { url: store.path().display().to_string(), ..Location::default() };
        let job =
            RecoveryJob { location, backup: backup.map(Into::into), target_ms, cluster: None };
        let config: &[&str] = if shards == 1 { &["holdfast-mode", "standalone"] } else { &[] };
        let mut restored = Import::start_with(shards, config, Job::Recovery(job));
        assert!(!restored.open().contains("Search"));
        assert_serves(&restored.nodes, names, &[query]);
        assert!(restored.nodes[0].ask("FT.DICTDUMP d").contains(&terms[0]));
    }
}

#[test]
fn the_indexes_of_a_sharded_holdfast_are_followed_by_either_feed() {
    for scan_only in [false, true] {
        let events = ["--notify-keyspace-events", "EA"];
        let shards = source_cluster(|args| Source::ours(&[args, &events].concat()));
        let nodes = || shards.iter().map(|shard| &shard.server);
        fill(nodes());
        run(&shards[0], &["FT.CREATE a SCHEMA n NUMERIC", "FT.CREATE b SCHEMA n NUMERIC"]);
        let mut import = Import::start(3, ImportJob { scan_only, ..shards[0].job() });
        import.until_following();
        assert!(import.nodes.iter().all(|node| node.ask("INFO search").contains("of_indexes:2")));
        if !scan_only {
            run(&shards[1], &["FLUSHALL", "FT.CREATE b SCHEMA n NUMERIC"]);
            eventually("the flush arrives", || catalog(&import.nodes[2]) == catalog(&shards[0]));
            run(&shards[0], &["FT.CREATE a SCHEMA n NUMERIC"]);
            fill(nodes());
        }
        run(&shards[1], &["FT.ALTER a SCHEMA ADD g TAG", "FT.DROPINDEX b", "FT.ALIASADD x a"]);
        let summary = import.cut_over(Cutover::default()).unwrap();
        assert!(!summary.contains("Search") && import.copies() == 1, "{summary}");
        assert_serves(&import.nodes, "[a]", &["x @g:{red}"]);
    }
}

#[test]
fn the_indexes_stay_through_a_resumed_stream_a_new_copy_and_the_loss_of_the_source() {
    let mut source = Source::ours(&[]);
    fill([&source.server]);
    run(&source, &["FT.CREATE a SCHEMA n NUMERIC", "FT.CREATE b SCHEMA n NUMERIC"]);
    let relay = Relay::start(Rules { backend: source.port, ..Rules::default() });
    let mut import = Import::start(2, job_at(relay.port));
    import.until_following();
    relay.change(|rules| rules.cut = Some(std::time::Instant::now()));
    eventually("it resumes", || import.agent.log().contains("Resumed"));
    run(&source, &["FT.ALIASADD x a"]);
    eventually("the alias arrives", || catalog(&import.nodes[1]) == catalog(&source));
    import.agent.signal("STOP");
    run(&source, &["FT.DROPINDEX b"]);
    import.restart_agent();
    import.until_following();
    source.server.restart();
    import.until_failure("SourceLostData");
    import.cut_over(Cutover { force: true, ..Cutover::default() }).unwrap();
    assert_serves(&import.nodes, "[a]", &["x *"]);
}

#[test]
fn a_scan_derives_the_indexes_from_their_descriptions() {
    let source = Source::ours(&["--notify-keyspace-events", "EA"]);
    fill([&source.server]);
    let create = "FT.CREATE a PREFIX 1 doc: FILTER @n>=0 LANGUAGE german STOPWORDS 1 x SCHEMA n \
        NUMERIC SORTABLE t TEXT WEIGHT 2 NOSTEM v VECTOR HNSW 8 TYPE INT8 DIM 3 DISTANCE_METRIC IP \
        M 5";
    run(&source, &[create, "FT.SYNUPDATE a one boy kid", "ACL SETUSER default -holdfast"]);
    let mut import = Import::start(2, ImportJob { scan_only: true, ..source.job() });
    import.until_following();
    run(&source, &["FT.ALTER a SCHEMA ADD g TAG CASESENSITIVE"]);
    assert!(import.cut_over(Cutover::default()).unwrap().contains("shows no aliases"));
    assert_serves(&import.nodes, "[a]", &["a @g:{red}"]);
    let definition = |node: &Server| {
        let description = node.ask("FT.INFO a");
        (description[..description.find("num_docs").unwrap()].to_owned(), node.ask("FT.SYNDUMP a"))
    };
    assert_eq!(definition(&import.nodes[0]), definition(&source));
}

/// A snapshot of RediSearch 2.10 with some documents, and indexes with a name, flags and NUMERIC
/// fields. Each has an alias, which is its name twice.
fn redis_snapshot(indexes: &[(&str, u16, &[&str])], documents: std::ops::Range<usize>) -> Vec<u8> {
    let number = |number: u16| [&[2, 0x80, 0, 0][..], &number.to_be_bytes()].concat();
    let string = |text: &str| [&[text.len() as u8], text.as_bytes()].concat();
    let text = |text: &str| [vec![5], string(&format!("{text}\0"))].concat();
    let numbers = |all: &[u16]| all.iter().flat_map(|one| number(*one)).collect::<Vec<_>>();
    let start = b"REDIS0011\xf7\x81\x7e\xdf\xe2\x9d\xd7\xb1\xd0\x17".to_vec();
    let mut parts = vec![start, numbers(&[1, indexes.len() as u16])];
    for (name, flags, fields) in indexes {
        parts.extend([text(name), numbers(&[*flags, fields.len() as u16])]);
        parts.extend(fields.iter().flat_map(|field| [text(field), numbers(&[0, 2, 0, 0])]));
        parts.extend([text("HASH"), number(1), text("doc:"), numbers(&[0; 4]), vec![4]]);
        parts.extend([
            1.0_f64.to_le_bytes().to_vec(),
            numbers(&[0, 9000, 1]),
            text(&name.repeat(2)),
        ]);
    }
    parts.push(b"\0\xfe\0".to_vec());
    for n in documents {
        let fields = ["n", &n.to_string(), "g", "red"].map(string).concat();
        parts.extend([vec![4], string(&format!("doc:{n}")), vec![2], fields]);
    }
    [parts.concat(), vec![0xff], vec![0; 8]].concat()
}

const PLAIN: u16 = 0x53;
const TEMPORARY: u16 = 0x253;

fn stream_of(lines: &[&str]) -> Vec<u8> {
    lines.iter().flat_map(|line| encode(&line.split(' ').collect::<Vec<_>>())).collect()
}

#[test]
fn files_give_the_union_of_their_indexes_and_name_what_is_left_out() {
    let store = tempfile::tempdir().unwrap();
    let first = redis_snapshot(&[("a", PLAIN, &["m"]), ("t", TEMPORARY, &["n"])], 0..5);
    let second = redis_snapshot(&[("a", PLAIN, &["m", "n"]), ("b", PLAIN, &["n"])], 5..DOCUMENTS);
    std::fs::write(store.path().join("1.rdb"), first).unwrap();
    std::fs::write(store.path().join("2.rdb"), second).unwrap();
    let location = Location { url: store.path().display().to_string(), ..Location::default() };
    let job = Job::Files(location, vec!["1.rdb".to_owned(), "2.rdb".to_owned()]);
    let mut import = Import::start_with(2, &[], job);
    let summary = import.open();
    assert!(summary.contains("`t` (TEMPORARY") && summary.contains("`a` differently"), "{summary}");
    assert_serves(&import.nodes, "[a, b]", &["aa * SORTBY n", "bb *"]);
}

#[test]
fn a_node_loads_the_indexes_of_a_redis_log_and_warns_about_the_rest() {
    let root = tempfile::tempdir().unwrap();
    let snapshot = redis_snapshot(&[("a", PLAIN, &["n"]), ("t", TEMPORARY, &["n"])], 0..DOCUMENTS);
    let commands = stream_of(&[
        "_FT._CREATEIFNX u TEMPORARY 9 SCHEMA n NUMERIC",
        "FT._ALIASADDIFNX x t",
        "FT._ALTERIFNX a SCHEMA ADD g TAG",
    ]);
    std::fs::write(root.path().join("appendonly.aof"), [snapshot, commands].concat()).unwrap();
    let mut node = Server::new(&programs::node(), &["--save", ""], free_port(), root.path());
    node.add_args(&["--appendonly", "yes"]);
    node.restart();
    assert!(["`t` (TEMPORARY", "_CREATEIFNX u"].iter().all(|it| node.log().contains(it)));
    assert_serves(&[node], "[a]", &["aa @g:{red}"]);
}

/// A proxy for `backend` that answers the first PSYNC itself, with a snapshot and then a stream.
fn redis_in_front_of(backend: u16, snapshot: &[u8], stream: Receiver<Vec<u8>>) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let header = format!("+FULLRESYNC {} 0\r\n${}\r\n", "a".repeat(40), snapshot.len());
    let offset = Arc::new(AtomicUsize::new(0));
    let sent = Arc::clone(&offset);
    let stream = stream.into_iter().inspect(move |bytes| _ = sent.fetch_add(bytes.len(), SeqCst));
    let mut sync = Some([header.as_bytes(), snapshot].concat()).into_iter().chain(stream);
    let (to_replica, replica) = channel::<TcpStream>();
    spawn(move || replica.recv().map(|mut link| sync.try_for_each(|bytes| link.write_all(&bytes))));
    spawn(move || {
        for mut client in listener.incoming().flatten() {
            let Ok(mut server) = TcpStream::connect(("127.0.0.1", backend)) else { continue };
            [&client, &server].iter().for_each(|socket| socket.set_nodelay(true).unwrap());
            let [mut from, mut to] = [&server, &client].map(|it| it.try_clone().unwrap());
            spawn(move || std::io::copy(&mut from, &mut to));
            let (to_replica, mut buffer) = (to_replica.clone(), vec![0; 1 << 16]);
            let offset = Arc::clone(&offset);
            spawn(move || {
                while let Ok(count @ 1..) = client.read(&mut buffer) {
                    if buffer[..count].windows(5).any(|one| one == b"PSYNC") {
                        return drop(to_replica.send(client));
                    }
                    if buffer[..count].windows(6).any(|one| one == b"\nINFO\r") {
                        let _ = client.write_all(info_at(backend, offset.load(SeqCst)).as_bytes());
                        continue;
                    }
                    let _ = server.write_all(&buffer[..count]);
                }
                let _ = server.shutdown(Shutdown::Both);
            });
        }
    });
    port
}

/// The backend's reply to INFO, after the fields that describe the other stream.
fn info_at(backend: u16, offset: usize) -> String {
    let rest = holdfast_testkit::Connection::open(backend).map(|mut one| one.text("INFO"));
    let (id, rest) = ("a".repeat(40), rest.unwrap_or_default());
    let info = format!("master_replid:{id}\r\nmaster_repl_offset:{offset}\r\n{rest}");
    format!("${}\r\n{info}\r\n", info.len())
}

#[test]
fn the_snapshot_and_the_stream_of_redis_define_the_indexes() {
    // The backend answers all but PSYNC and INFO, and refuses to say which indexes there are.
    let backend = Source::ours(&[]);
    let rules = "-@all +info +scan +type +dump +pexpiretime +select +replconf +set";
    run(&backend, &[&format!("ACL SETUSER default {rules}")]);
    let snapshot = redis_snapshot(&[("a", PLAIN, &["n"]), ("t", TEMPORARY, &["n"])], 0..1);
    let (stream, sent) = channel();
    let mut import = Import::start(2, job_at(redis_in_front_of(backend.port, &snapshot, sent)));
    import.until("the index is named", |state| state.load.step.contains("`t` (TEMPORARY"));
    import.until_following();
    assert!(catalog(&import.nodes[1]).contains("aa"));
    let changes = [
        "FLUSHALL",
        "_FT._CREATEIFNX b SCHEMA n NUMERIC",
        "FT._CREATEIFNX c SCHEMA t TEXT PHONETIC dm:en",
        "FT._ALTERIFNX b SCHEMA ADD g TAG",
        "FT._ALIASADDIFNX last b",
    ];
    stream.send(stream_of(&changes)).unwrap();
    eventually("the changes arrive", || catalog(&import.nodes[1]).contains("last"));
    // It deletes every key, and no index.
    stream.send(stream_of(&["SFLUSH 0 16383", "SET marker 1"])).unwrap();
    eventually("the marker arrives", || import.keys() == 1);
    run(&backend, &["SET marker 1"]);
    let summary = import.cut_over(Cutover::default()).unwrap();
    assert!(summary.contains("`c` (PHONETIC") && !summary.contains("TEMPORARY"), "{summary}");
    fill(&import.nodes);
    assert_serves(&import.nodes, "[b]", &["last @g:{red}"]);
}
