//! A generated data set arrives by each route, and goes back.

use std::collections::BTreeSet;
use std::path::Path;

use holdfast_testkit::{Server, eventually, programs, text};
use holdfast_wire::resp::Value;
use tempfile::tempdir;

use crate::content::{self, assert_same, list};
use crate::load::{self, Load};
use crate::{node, redis, start};

/// Commands do not carry these times, so each server takes its own.
const TIMES: [&str; 2] = ["seen-time", "active-time"];

/// The result of a trim by MAXLEN with ACKED depends on the node size, so Redis's log replays
/// exactly only with the same one.
const NODE_SIZE: &str = "--stream-node-max-entries 7";

fn follow(primary: &Server, dir: &Path) -> Server {
    start(&node(), dir, &format!("{NODE_SIZE} --replicaof 127.0.0.1 {}", primary.port))
}

fn catch_up(replica: &Server, primary: &Server) {
    let count = primary.ask("INCR marker");
    eventually("the replica has caught up", || replica.ask("GET marker") == count);
    assert_eq!(replica.info("unexpected_error_replies"), "0", "{}", replica.log());
}

fn copy_by_dump(source: &Server, target: &Server) {
    let (mut from, mut to) = (source.connect(), target.connect());
    for db in ["SELECT 0", "SELECT 1"] {
        assert_eq!(from.text(db), to.text(db));
        for key in list(&mut from, "KEYS *").iter().map(text) {
            let at = from.text(&format!("PEXPIRETIME {key}")).replace("-1", "0");
            let payload = from.request(&["DUMP", &key]).unwrap();
            let request =
                [b"RESTORE", key.as_bytes(), at.as_bytes(), payload.as_bytes().unwrap(), b"ABSTTL"];
            assert_eq!(text(&to.request(&request).unwrap()), "OK", "{key}");
        }
    }
    let payload = from.request(&["FUNCTION", "DUMP"]).unwrap();
    to.request(&[&b"FUNCTION"[..], b"RESTORE", payload.as_bytes().unwrap()]).unwrap();
}

/// `derived` are fields of XINFO that this server computes differently. `way_back` has the options
/// with which the node writes a format that the server loads.
fn data_arrives(program: &Path, derived: &[&str], way_back: Option<&str>) {
    let (root, mut load) = (tempdir().unwrap(), Load::new(false));
    let dir = |name: &str| root.path().join(name);
    let logging = format!("{NODE_SIZE} --appendonly yes");
    let mut source = start(program, &dir("source"), &logging);
    let mut client = source.connect();
    load::prepare(&mut client);
    load.run(&mut client, 2000);
    source.ask("BGREWRITEAOF");
    let replica = follow(&source, &dir("replica"));
    load.run(&mut client, 1000);
    catch_up(&replica, &source);
    load::load_library(&mut client, "second");
    load.run(&mut client, 3000);
    catch_up(&replica, &source);
    assert_eq!(source.info("sync_full"), "1");

    let untimed = [derived, &TIMES].concat();
    let (exact, expected) = (content::of(&source, derived), content::of(&source, &untimed));
    assert_same("replication", &content::of(&replica, &untimed), &expected);
    let restored = start(&node(), &dir("restored"), way_back.unwrap_or_default());
    copy_by_dump(&source, &restored);
    assert_same("RESTORE", &content::of(&restored, derived), &exact);
    assert_eq!(source.ask("SAVE"), "OK");
    source.terminate();
    assert_same(
        "AOF",
        &content::of(&start(&node(), &dir("source"), &logging), &untimed),
        &expected,
    );
    std::fs::remove_dir_all(dir("source/appendonlydir")).unwrap();
    assert_same("RDB", &content::of(&start(&node(), &dir("source"), ""), derived), &exact);

    if way_back.is_some() {
        assert_eq!(restored.ask("SAVE"), "OK");
        let back = start(program, &dir("restored"), "");
        assert_same("back by RDB", &content::of(&back, &untimed), &expected);
        back.ask("FLUSHALL");
        copy_by_dump(&restored, &back);
        assert_same("back by RESTORE", &content::of(&back, &untimed), &expected);
    }
}

#[test]
#[ignore = "needs Redis 7.4"]
fn data_of_redis_7_4_arrives_and_goes_back() {
    data_arrives(&redis("7.4.7"), &[], Some("--holdfast-rdb-dialect redis"));
}

#[test]
#[ignore = "needs Redis 8.6"]
fn data_of_redis_8_6_arrives() {
    data_arrives(&redis("8.6.2"), &[], None);
}

#[test]
#[ignore = "needs Redis 8.8"]
fn data_of_redis_8_8_arrives_and_goes_back() {
    data_arrives(&redis("8.8.0"), &[], Some("--holdfast-rdb-dialect redis"));
}

#[test]
#[ignore = "needs Valkey 8"]
fn data_of_valkey_8_arrives_and_goes_back() {
    data_arrives(&programs::valkey(8), &["lag"], Some(""));
}

#[test]
#[ignore = "needs Valkey 9"]
fn data_of_valkey_9_arrives_and_goes_back() {
    data_arrives(&programs::valkey(9), &["lag"], Some(""));
}

#[test]
fn data_of_another_node_arrives_and_goes_back() {
    data_arrives(&node(), &["active-time"], Some(""));
}

#[test]
#[ignore = "needs Redis 8.8"]
fn random_writes_have_the_replies_and_results_of_redis_8_8() {
    let (dirs, mut load) = ([tempdir().unwrap(), tempdir().unwrap()], Load::new(true));
    let args = NODE_SIZE;
    let servers =
        [start(&node(), dirs[0].path(), args), start(&redis("8.8.0"), dirs[1].path(), args)];
    let mut clients = servers.each_ref().map(Server::connect);
    clients.iter_mut().for_each(load::prepare);
    let mut errors = 0;
    for number in 0..10_000 {
        let request = load.request();
        let shown = String::from_utf8(request.join(&b' ')).unwrap();
        if shown.starts_with("DELIFEQ") {
            continue;
        }
        let [ours, theirs] = clients.each_mut().map(|client| client.request(&request).unwrap());
        errors += usize::from(matches!(theirs, Value::Error(_)));
        assert_eq!(text(&ours), text(&theirs), "write {number}: {shown}");
        if let Some(key) = shown.split(' ').find(|token| token.starts_with('x') && token.len() == 2)
        {
            for query in [format!("XINFO GROUPS {key}"), format!("XRANGE {key} - +")] {
                let [ours, theirs] = clients.each_mut().map(|client| client.text(&query));
                assert_eq!(ours, theirs, "{query} after write {number}: {shown}");
            }
        }
    }
    assert!(errors < 1000, "{errors} writes failed");
    clients.iter_mut().for_each(|client| _ = client.text("FUNCTION FLUSH"));
    let [ours, theirs] =
        servers.each_ref().map(|one| content::of(one, &[TIMES[0], TIMES[1], "pending"]));
    assert_same("the same writes", &ours, &theirs);
}

#[test]
#[ignore = "needs Redis 8.8"]
fn vector_sets_arrive_with_their_graphs_and_go_back() {
    let (root, mut random) = (tempdir().unwrap(), holdfast_store::random::Random::new(1));
    let dir = |name: &str| root.path().join(name);
    let source = start(&redis("8.8.0"), &dir("source"), "");
    let mut write = |server: &Server, ids: std::ops::Range<u32>| {
        let mut client = server.connect();
        for id in ids {
            let values = [(); 70].map(|()| (random.below(99) as i64 - 49).to_string());
            let values = format!("VALUES 70 {} e{id}", values.join(" "));
            let lines = [
                format!("VADD q8 {values} SETATTR {id}"),
                format!("VADD f32 REDUCE 20 {values} NOQUANT M 4"),
                format!("VADD bin {values} BIN"),
                format!("SET plain{} 1", id % 50),
            ];
            lines.iter().for_each(|line| assert!(!client.text(line).starts_with('-'), "{line}"));
            for key in ["q8", "f32", "bin"].into_iter().filter(|_| id % 4 == 3) {
                assert_eq!(client.text(&format!("VREM {key} e{}", id - 2)), "1");
            }
        }
    };
    let links = |server: &Server| {
        let mut client = server.connect();
        let lines = (0..400).step_by(4).map(|id| format!("VLINKS f32 e{id}"));
        let layers = lines.flat_map(|line| list(&mut client, &line));
        let names = |layer: Value| layer.as_array().unwrap().iter().map(text).collect();
        layers.map(names).collect::<Vec<BTreeSet<_>>>()
    };
    write(&source, 0..400);
    let replica = follow(&source, &dir("replica"));
    catch_up(&replica, &source);
    assert_eq!(links(&replica), links(&source));
    write(&source, 400..800);
    catch_up(&replica, &source);
    assert_same("replication", &content::of(&replica, &[]), &content::of(&source, &[]));

    assert_eq!([replica.ask("REPLICAOF NO ONE"), source.ask("FLUSHALL")], ["OK"; 2]);
    write(&replica, 800..1200);
    assert_eq!(replica.ask("SAVE"), "OK");
    copy_by_dump(&replica, &source);
    for back in [source, start(&redis("8.8.0"), &dir("replica"), "")] {
        assert_same("back", &content::of(&back, &[]), &content::of(&replica, &[]));
        assert_eq!(links(&back), links(&replica));
        assert_eq!(back.ask("VSIM q8 ELE e0 COUNT 1"), "[e0]");
        write(&back, 1200..1300);
    }
}
