//! Tests of the policies for merging.

use super::*;

fn merged(merge: Merge, request: &str, parts: &[&str], is_complete: bool) -> String {
    let parts: Vec<Vec<u8>> = parts.iter().map(|part| part.as_bytes().to_vec()).collect();
    let args: Vec<&[u8]> = request.split(' ').map(str::as_bytes).collect();
    let (positions, is_write) = (&[(1, 0), (0, 0), (1, 1)], request.starts_with("mset"));
    let replies = Replies { parts: &parts, positions, args: &args, is_complete, is_write, salt: 0 };
    String::from_utf8(merge.apply(&replies)).unwrap()
}

fn bulk(text: &str) -> String {
    format!("${}\r\n{text}\r\n", text.len())
}

#[test]
fn each_policy_gives_the_reply_of_one_server() {
    for (merge, parts, expected) in [
        (Merge::Sum, [":2\r\n", ":3\r\n"], ":5\r\n"),
        (Merge::Max, [":0\r\n", ":1\r\n"], ":1\r\n"),
        (Merge::Max, ["-ERR No such client\r\n", "+OK\r\n"], "+OK\r\n"),
        (Merge::Min, ["*2\r\n:1\r\n:0\r\n", "*2\r\n:0\r\n:1\r\n"], "*2\r\n:0\r\n:0\r\n"),
        (Merge::Any, ["$-1\r\n", "$1\r\nk\r\n"], "$1\r\nk\r\n"),
        (Merge::Any, ["_\r\n", "_\r\n"], "_\r\n"),
        (Merge::Concat, ["*1\r\n+a\r\n", "*1\r\n+b\r\n"], "*2\r\n+a\r\n+b\r\n"),
        (Merge::Positions, ["*1\r\n+b\r\n", "*2\r\n+a\r\n_\r\n"], "*3\r\n+a\r\n+b\r\n_\r\n"),
        (Merge::OneSucceeded, ["-NOTBUSY\r\n", "+OK\r\n"], "+OK\r\n"),
        (Merge::OneSucceeded, ["-NOTBUSY\r\n", "-UNKILLABLE\r\n"], "-UNKILLABLE\r\n"),
        (Merge::Sum, ["-NOPERM\r\n", "-UNKNOWN\r\n"], "-UNKNOWN\r\n"),
    ] {
        assert_eq!(merged(merge, "any", &parts, true), expected, "{merge:?}");
    }
}

#[test]
fn the_error_of_a_write_says_if_a_part_of_it_has_run() {
    let error = merged(Merge::First, "mset", &["+OK\r\n", "-OOM full\r\n"], true);
    assert_eq!(error, "-OOM full (The command has run for other keys or shards.)\r\n");
}

#[test]
fn logs_give_their_newest_entries() {
    let parts = ["*2\r\n*2\r\n:1\r\n:30\r\n*2\r\n:0\r\n:10\r\n", "*1\r\n*2\r\n:0\r\n:20\r\n"];
    let expected = "*2\r\n*2\r\n:1\r\n:30\r\n*2\r\n:0\r\n:20\r\n";
    assert_eq!(merged(Merge::Newest, "slowlog get 2", &parts, true), expected);
}

#[test]
fn a_client_of_a_gateway_is_listed_once() {
    let one = bulk("id=3 idle=1 flags=N\nid=4294967297 idle=0 flags=N\n");
    let other = bulk("id=3 idle=2 flags=N\nid=4294967297 idle=5 flags=b\n");
    let expected = "id=3 idle=1 flags=N\nid=3 idle=2 flags=N\nid=4294967297 idle=5 flags=b\n";
    assert_eq!(merged(Merge::Clients, "client list", &[&one, &other], true), bulk(expected));
}

#[test]
fn info_adds_amounts_and_counts_no_keys_while_a_shard_is_down() {
    let memory = |bytes, human| {
        format!("# Memory\r\nused_memory:{bytes}\r\nused_memory_human:{human}\r\nhz:10\r\n")
    };
    let info =
        |bytes, human, keys| bulk(&format!("{}\r\n# Keyspace\r\n{keys}", memory(bytes, human)));
    let one = info(1024, "1.00K", "db0:keys=1,avg_ttl=7\r\n");
    let other = info(512, "512B", "db0:keys=2,avg_ttl=5\r\ndb1:keys=4,avg_ttl=0\r\n");
    let all = info(1536, "1.50K", "db0:keys=3,avg_ttl=7\r\ndb1:keys=4,avg_ttl=0\r\n");
    assert_eq!(merged(Merge::Info, "info", &[&one, &other], true), all);
    assert_eq!(merged(Merge::Info, "info", &[&one], false), bulk(&memory(1024, "1.00K")));
    let [off, on] =
        [0, 1].map(|n| bulk(&format!("# Persistence\r\nrdb_bgsave_in_progress:{n}\r\n")));
    assert_eq!(merged(Merge::Info, "info", &[&off, &on, &on], true), on);
    assert!(merged(Merge::Info, "info keyspace", &[&one], false).starts_with("-CLUSTERDOWN"));
}

#[test]
fn info_lists_each_module_once() {
    let info = bulk("# Modules\r\nmodule:name=ReJSON,ver=1\r\nmodule:name=search,ver=2\r\n");
    assert_eq!(merged(Merge::Info, "info", &[&info, &info], true), info);
}
