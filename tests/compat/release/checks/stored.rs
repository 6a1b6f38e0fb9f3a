//! Data directories that an earlier node wrote open with their whole content.
//!
//! `stored/NAME/` is a directory, and `stored/NAME.txt` is what its node held when it was killed.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use holdfast_testkit::{eventually, text};
use tempfile::TempDir;

use crate::content::{assert_same, describe, describe_keys, fill, show};
use crate::fixtures::{Surface, copy, read, recording, releases, write, write_lines};
use crate::node::{Client, HOLDFAST, Running, free_address, items, start};

const APPEND_ONLY: [&str; 4] = ["--appendonly", "yes", "--appendfsync", "always"];

/// Lets `open` describe a copy of each release's directory, which must hold what was recorded.
/// While recording, `make` first fills an empty directory and describes its content.
pub fn check_directory(
    name: &str,
    make: impl Fn(&Path) -> Surface,
    open: impl Fn(&Path) -> Surface,
) {
    let in_release = |release: &PathBuf| release.join("stored").join(name);
    if let Some(stored) = recording().as_ref().map(in_release) {
        let scratch = TempDir::new().unwrap();
        write_lines(&stored.with_extension("txt"), make(scratch.path()));
        copy(scratch.path(), &stored);
    }
    // The releases before a feature have no directory for it.
    let all: Vec<_> = releases().iter().map(in_release).skip_while(|it| !it.exists()).collect();
    assert!(!all.is_empty(), "no release has stored/{name}");
    for stored in all {
        println!("opening {}", stored.display());
        let scratch = TempDir::new().unwrap();
        copy(&stored, scratch.path());
        assert_same(&stored.with_extension("txt"), &open(scratch.path()));
    }
}

fn assert_succeeds(folder: &Path, args: &str) -> String {
    let output = Command::new(HOLDFAST).args(args.split(' ')).current_dir(folder).output().unwrap();
    assert!(output.status.success(), "holdfast {args}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn a_snapshot_loads() {
    let make = |folder: &Path| {
        let (_node, mut client) = start(folder, free_address(), &[]);
        fill(&mut client);
        let content = describe(&mut client);
        client.call("SAVE");
        content
    };
    check_directory("snapshot", make, |folder| {
        assert_succeeds(folder, "node check-rdb dump.rdb");
        assert_succeeds(folder, "node check-rdb --fix dump.rdb");
        let (_node, mut client) = start(folder, free_address(), &[]);
        describe(&mut client)
    });
}

#[test]
fn an_append_only_file_loads_after_a_kill() {
    let make = |folder: &Path| {
        let (_node, mut client) = start(folder, free_address(), &APPEND_ONLY);
        fill(&mut client);
        describe(&mut client)
    };
    check_directory("aof", make, |folder| {
        assert_succeeds(folder, "node check-aof appendonlydir/appendonly.aof.manifest");
        assert_succeeds(folder, "node check-aof --fix appendonlydir/appendonly.aof.manifest");
        let (_node, mut client) = start(folder, free_address(), &APPEND_ONLY);
        describe(&mut client)
    });
}

/// nodes.conf holds addresses, so these are fixed, on loopback addresses that nothing else uses.
const MEMBERS: [(&str, &str); 3] =
    [("a", "127.77.0.1:11771"), ("b", "127.77.0.2:11771"), ("replica", "127.77.0.3:11771")];

pub fn start_member(
    folder: &Path,
    (name, address): (&str, &str),
    more: &[&str],
) -> (Running, Client) {
    let (folder, address): (_, SocketAddr) = (folder.join(name), address.parse().unwrap());
    std::fs::create_dir_all(&folder).unwrap();
    let args = format!(
        "--cluster-enabled yes --repl-diskless-sync-delay 0 --cluster-announce-ip {}",
        address.ip()
    );
    start(
        &folder,
        address,
        &[&args.split(' ').collect::<Vec<_>>(), &APPEND_ONLY[..], more].concat(),
    )
}

/// Each member's view of the cluster, without what changes by itself, and the first one's keys.
fn describe_cluster(members: &mut [(Running, Client)]) -> Surface {
    let mut lines = Surface::new();
    for ((name, _), (_, client)) in MEMBERS.iter().zip(members.iter_mut()) {
        for line in client.text("CLUSTER NODES").lines() {
            // A member counts as failed while it loads.
            let line = line.replace(",fail?", "").replace(",fail", "");
            let words: Vec<&str> = line.split(' ').collect();
            let kept = [&words[..4], &words[6..7], &words[8..]].concat();
            lines.insert(format!("{name} knows {}", kept.join(" ")));
        }
        client.repeat_until("CLUSTER INFO", "cluster_state:ok");
    }
    lines.extend(describe_keys(&mut members[0].1));
    lines
}

fn form_cluster(folder: &Path) -> Surface {
    let mut members = MEMBERS.map(|member| start_member(folder, member, &[]));
    let [(_, a), (_, b), (_, replica)] = &mut members;
    for (client, epoch) in [(&mut *a, 5), (&mut *b, 7), (&mut *replica, 1)] {
        client.call(&format!("CLUSTER SET-CONFIG-EPOCH {epoch}"));
    }
    a.call("CLUSTER ADDSLOTSRANGE 0 99 8000 16383");
    b.call("CLUSTER ADDSLOTSRANGE 100 7999");
    for (_, address) in &MEMBERS[1..] {
        a.call(&format!("CLUSTER MEET {}", address.replace(':', " ")));
    }
    replica.follow(a);
    a.repeat_until("SET {a}key 1", "OK");
    a.repeat_until("WAIT 1 100", "1");
    for (_, client) in &mut members {
        eventually("all know each other", || {
            let view = client.text("CLUSTER NODES");
            let is_whole = view.lines().count() == 3 && !view.contains("handshake");
            is_whole && view.contains("slave") && view.contains("100-7999")
        });
    }
    // nodes.conf follows its journal up to a second later. The second of these two changes is
    // only in the journal when the node is killed.
    sleep(Duration::from_secs(2));
    let (to, a) = (members[1].1.text("CLUSTER MYID"), &mut members[0].1);
    a.call(&format!("CLUSTER SETSLOT 98 MIGRATING {to}"));
    sleep(Duration::from_millis(200));
    a.call(&format!("CLUSTER SETSLOT 99 MIGRATING {to}"));
    describe_cluster(&mut members)
}

#[test]
fn a_cluster_keeps_its_members_slots_and_epochs_after_a_kill() {
    check_directory("cluster", form_cluster, |folder| {
        describe_cluster(&mut MEMBERS.map(|member| start_member(folder, member, &[])))
    });
}

const SETTINGS: [(&str, &str); 6] = [
    ("maxmemory", "100mb"),
    ("maxmemory-policy", "allkeys-lfu"),
    ("save", "900 1 60 500"),
    ("notify-keyspace-events", "KEx"),
    ("client-output-buffer-limit", "pubsub 1mb 512kb 30"),
    ("masterauth", "with \\\"quotes\\\" and spaces"),
];

fn describe_settings(client: &mut Client) -> Surface {
    // Every release checks payloads, but the early fixtures do not list that default as a flag.
    let without_default = |user: String| user.replace(" sanitize-payload", "");
    let mut lines: Surface =
        items(&client.call("ACL LIST")).iter().map(text).map(without_default).collect();
    lines.extend(SETTINGS.map(|(name, _)| show(&client.call(&format!("CONFIG GET {name}")))));
    client.call("AUTH app second");
    lines
}

#[test]
fn a_rewritten_configuration_and_an_acl_file_load() {
    let make = |folder: &Path| {
        let file = folder.join("node.conf");
        write(&file, "# Written by hand.\naclfile users.acl\n");
        write(&folder.join("users.acl"), "");
        let (_node, mut client) =
            start(folder, free_address(), &[folder.join("node.conf").to_str().unwrap()]);
        for (name, value) in SETTINGS {
            client.call(&format!("CONFIG SET {name} \"{value}\""));
        }
        client.call("ACL SETUSER app on >first >second ~app:* %R~shared:* &news +@read -keys");
        client.call("ACL SETUSER other off nopass +config|get \"(~other:* +set)\"");
        client.call("ACL SETUSER modules on nopass ~* +@json +@search +@vectorset -ft.dropindex");
        client.call("ACL SAVE");
        client.call("CONFIG REWRITE");
        write(&file, &read(&file).replace(folder.to_str().unwrap(), "."));
        describe_settings(&mut client)
    };
    check_directory("settings", make, |folder| {
        let (_node, mut client) =
            start(folder, free_address(), &[folder.join("node.conf").to_str().unwrap()]);
        describe_settings(&mut client)
    });
}

#[test]
fn the_node_keeps_its_subcommands() {
    let (scratch, address) = (TempDir::new().unwrap(), free_address());
    let folder = scratch.path();
    for flag in ["--version", "-v", "--help", "-h"] {
        assert!(assert_succeeds(folder, &format!("node {flag}")).contains("holdfast-node"));
    }
    write(&folder.join("node.conf"), &format!("port {}\n", address.port()));
    // `-` reads the configuration from standard input.
    let _node = start(folder, address, &["-"]);
    assert_eq!(assert_succeeds(folder, "node cli --config node.conf ECHO a"), "a\n");
    assert_eq!(assert_succeeds(folder, "node cli --json --config node.conf ECHO a"), "\"a\"\n");
    let ping = "*1\r\n$4\r\nPING\r\n";
    write(&folder.join("file.aof"), &ping.repeat(2));
    assert_succeeds(folder, &format!("node check-aof --fix --before={} file.aof", ping.len()));
    assert_eq!(read(&folder.join("file.aof")), ping);
}
