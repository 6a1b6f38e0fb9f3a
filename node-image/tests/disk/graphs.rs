//! Saved vector graphs: a restart uses them, and nothing that happens to them changes a result.

use std::path::PathBuf;

use holdfast_testkit::eventually;
use holdfast_wire::resp::request::encode;

use super::faulty_disk::{self, FaultyDisk, Note};
use super::servers::{Server, wait_equal};

/// Any four digits are a vector.
const CREATE: &str = "FT.CREATE i SCHEMA v VECTOR HNSW 8 TYPE UINT8 DIM 4 DISTANCE_METRIC L2 \
                      EF_CONSTRUCTION 20";

fn add(server: &Server, numbers: std::ops::Range<usize>) {
    let request = |n| encode(&["HSET", &format!("k{n}"), "v", &format!("{n:04}")]);
    server
        .connect()
        .pipeline(&numbers.clone().flat_map(request).collect::<Vec<_>>(), numbers.len());
    await_graph(server);
}

fn await_graph(server: &Server) {
    server.ask("FT.SEARCH i * LIMIT 0 0");
    eventually("the graph is built", || server.info("search_vector_backlog") == "0");
}

fn files(server: &Server) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(server.dir.join("search-graphs")).into_iter().flatten();
    entries.map(|entry| entry.unwrap().path()).collect()
}

#[track_caller]
fn assert_finds(server: &Server, numbers: std::ops::Range<usize>) {
    await_graph(server);
    let mut client = server.connect();
    for n in numbers.step_by(37) {
        let rest = format!("PARAMS 2 q {n:04} NOCONTENT DIALECT 2");
        let args = ["FT.SEARCH", "i", "*=>[KNN 1 @v $q EF_RUNTIME 50]"].into_iter();
        let reply = client.call(&args.chain(rest.split(' ')).collect::<Vec<_>>());
        assert_eq!(reply.unwrap(), format!("[1, k{n}]"));
    }
}

#[track_caller]
fn await_log(server: &Server, text: &str) {
    eventually(text, || server.log().contains(text));
}

#[test]
fn a_restart_uses_a_current_or_stale_graph_and_ignores_a_damaged_one() {
    let root = tempfile::tempdir().unwrap();
    let mut server = Server::ours(root.path(), &["--appendonly", "yes"]);
    assert_eq!(server.ask(CREATE), "OK");
    add(&server, 0..1500);
    server.terminate();
    server.restart();
    await_log(&server, "Restored the links of 1500 vectors");
    assert_finds(&server, 0..1500);

    assert_eq!(server.ask("DEL k0 k1 k2"), "3");
    add(&server, 1500..1600);
    server.ask("WAITAOF 1 0 0");
    server.kill();
    server.restart();
    await_log(&server, "Restored the links of 1497 vectors");
    assert_finds(&server, 3..1600);

    server.terminate();
    let [file] = &files(&server)[..] else { panic!() };
    let mut bytes = std::fs::read(file).unwrap();
    bytes[15] ^= 1;
    std::fs::write(file, bytes).unwrap();
    server.restart();
    await_log(&server, "it is damaged");
    assert_finds(&server, 3..1600);
    assert_eq!([server.ask("FT.DROPINDEX i"), server.ask("SAVE")], ["OK", "OK"]);
    eventually("the file is removed", || files(&server).is_empty());
}

#[test]
fn a_file_is_removed_once_no_restart_could_use_it() {
    let root = tempfile::tempdir().unwrap();
    let primary = Server::ours(root.path(), &["--repl-diskless-sync-delay", "0"]);
    let replica =
        Server::ours(root.path(), &["--replicaof", "127.0.0.1", &primary.port.to_string()]);
    assert_eq!(primary.ask(CREATE), "OK");
    let keys: Vec<_> = (0..1400).map(|n| format!("k{n}")).collect();
    for removal in [&format!("DEL {}", keys.join(" ")), "FLUSHALL"] {
        add(&primary, 0..1500);
        for (request, count) in [("PING", 1), (removal, 0)] {
            primary.ask(request);
            wait_equal(&primary, &replica);
            await_graph(&replica);
            assert_eq!(replica.ask("SAVE"), "OK");
            eventually(&format!("there are {count} files"), || files(&replica).len() == count);
        }
    }
}

#[test]
fn a_whole_graph_remains_whichever_disk_operation_of_its_save_fails_or_is_the_last() {
    let root = tempfile::tempdir().unwrap();
    let library = faulty_disk::build(root.path());
    let mut server = Server::ours(root.path(), &["--save", "3600 1"]);
    assert_eq!(server.ask(CREATE), "OK");
    add(&server, 0..1500);
    server.terminate();
    // A power loss, a kill, EIO and ENOSPC.
    for errno in [0, -1, 5, 28] {
        let is_met = |nth: &usize| {
            let disk = FaultyDisk::failing(&mut server, &library, *nth, errno);
            if server.is_ready_or_gone() && disk.get(Note::IsMet) == 0 {
                await_graph(&server);
                add(&server, 1500..1510);
                server.try_ask(&["SHUTDOWN", "NOSAVE"]);
                server.exit_code();
            }
            server.kill();
            let logged = server.log().len();
            server.restart();
            eventually("it is restored", || server.log()[logged..].contains("links of 1500"));
            assert_finds(&server, 0..1500);
            eventually("no unfinished file is left", || files(&server).len() == 1);
            server.kill();
            disk.get(Note::IsMet) == 1
        };
        let points = (1..=100).take_while(is_met).count();
        assert!((4..100).contains(&points), "a write, two syncs and a rename: {points}");
    }
}
