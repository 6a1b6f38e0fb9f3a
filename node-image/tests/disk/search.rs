//! Search definitions in snapshots, the AOF and replication, and exact queries afterwards.

use holdfast_testkit::eventually;
use holdfast_testkit::search::{Load, client};

use super::servers::Server;

const AOF: [&str; 4] = ["--appendonly", "yes", "--appendfsync", "always"];

fn define(server: &Server) {
    for line in [
        "FT.CREATE dropped SCHEMA n TAG",
        "FT.ALTER docs SCHEMA ADD added TAG",
        "FT.ALIASADD alias docs",
        "FT.SYNUPDATE docs group one two",
        "FT.DROPINDEX dropped",
    ] {
        assert_eq!(server.ask(line), "OK", "{line}");
    }
}

#[track_caller]
fn assert_defined(server: &Server) {
    assert_eq!(
        [server.ask("FT._LIST"), server.ask("FT.SEARCH alias @added:{x}")],
        ["[docs]", "[0]"]
    );
    assert!(server.ask("FT.SYNDUMP docs").contains("two, [group]"));
}

#[test]
fn a_restart_from_a_snapshot_has_the_definitions_and_every_document() {
    let root = tempfile::tempdir().unwrap();
    let mut server = Server::ours(root.path(), &[]);
    let load = Load::create(server.port, 500, &mut client(server.port));
    define(&server);
    assert_eq!([server.ask("SAVE"), server.ask("FT.DROPINDEX docs")], ["OK", "OK"]);
    server.kill();
    server.restart();
    load.compare(server.port);
    assert_defined(&server);
}

#[test]
fn both_forms_of_the_append_only_file_keep_search_exact_through_crashes_and_a_rewrite() {
    for preamble in ["yes", "no"] {
        let root = tempfile::tempdir().unwrap();
        let options = [&AOF[..], &["--aof-use-rdb-preamble", preamble]].concat();
        let mut server = Server::ours(root.path(), &options);
        let (port, writer) = (server.port, &mut client(server.port));
        let load = Load::create(port, 200, writer);
        define(&server);
        for rewrites in [false, true] {
            load.during(writer, &[port], || {
                if rewrites {
                    assert!(!server.ask("BGREWRITEAOF").starts_with('-'));
                    eventually("it is rewritten", || server.info("aof_rewrite_in_progress") == "0");
                }
                server.kill();
                server.restart();
            });
            assert_defined(&server);
        }
        load.scan(&mut client(port));
        assert_eq!(server.ask("FT.DROPINDEX docs DD"), "OK");
        let left = server.ask("DBSIZE");
        server.kill();
        server.restart();
        assert_eq!(server.ask("FT._LIST"), "[]");
        assert!(server.ask("DBSIZE").parse::<usize>().unwrap() <= left.parse().unwrap());
    }
}

#[test]
fn a_replica_builds_its_own_index_from_a_full_sync_and_from_the_stream() {
    let root = tempfile::tempdir().unwrap();
    let [primary, replica] = [(); 2].map(|()| Server::ours(root.path(), &[]));
    let writer = &mut client(primary.port);
    let load = Load::create(primary.port, 500, writer);
    assert_eq!(replica.ask("FT.CREATE replaced SCHEMA n TAG"), "OK");
    let failures = load.during(writer, &[primary.port], || {
        assert_eq!(replica.ask(&format!("REPLICAOF 127.0.0.1 {}", primary.port)), "OK");
        eventually("it follows", || replica.info("master_link_status") == "up");
        define(&primary);
    });
    assert_eq!(failures, [""; 0]);
    assert_eq!(primary.connect().pipeline(b"SET last 1\r\nWAIT 1 0\r\n", 2), ["OK", "1"]);
    load.compare(replica.port);
    assert_defined(&replica);
    assert!(replica.ask("FT.CREATE other SCHEMA n TAG").starts_with("-READONLY"));

    assert_eq!(replica.ask("REPLICAOF NO ONE"), "OK");
    assert_eq!(replica.info("search_number_of_active_indexes_indexing"), "0");
    assert_eq!(load.during(&mut client(replica.port), &[replica.port], || ()), [""; 0]);
}
