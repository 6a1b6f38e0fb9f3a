//! The settings, users and scripts that commands made on a managed node are in force after a start.
//!
//! The node has no persistence, so only its runtime catalog can supply them.

use std::path::Path;

use holdfast_testkit::{TIMEOUT, text};
use rustix::process::Signal;

use crate::content::show;
use crate::fixtures::Surface;
use crate::node::{Client, free_address, items, start};
use crate::stored::check_directory;

const CLUSTER_ID: &str = "0123456789abcdef0123456789abcdef01234567";
const MANAGED: [&str; 6] =
    ["--follow-config-file", "yes", "--holdfast-cluster-id", CLUSTER_ID, "--save", ""];

const SETTINGS: [(&str, &str); 3] = [
    ("notify-keyspace-events", "KEx"),
    ("slowlog-max-len", "77"),
    ("client-output-buffer-limit", "pubsub 1mb 512kb 30"),
];

const COMMANDS: [&str; 6] = [
    "ACL SETUSER app on >first >second ~app:* %R~shared:* &news +@read -keys",
    "ACL SETUSER app <first +set",
    "ACL SETUSER other off nopass +config|get \"(~other:* +set)\"",
    "ACL SETUSER revoked on >secret ~* +@all",
    "ACL DELUSER revoked",
    "SCRIPT LOAD \"return 1\"",
];
const SCRIPT_SHA: &str = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db";

/// Starts a node, lets `change` use it, describes it, and stops it as the kubelet does.
fn run(folder: &Path, change: impl FnOnce(&mut Client)) -> Surface {
    let (mut node, mut client) = start(folder, free_address(), &MANAGED);
    change(&mut client);
    let mut lines: Surface = items(&client.call("ACL LIST")).iter().map(text).collect();
    lines.extend(SETTINGS.map(|(name, _)| show(&client.call(&format!("CONFIG GET {name}")))));
    lines.insert(format!("EVALSHA {}", client.text(&format!("EVALSHA {SCRIPT_SHA} 0"))));
    client.call("AUTH app second");
    node.process.send_signal(Signal::TERM).unwrap();
    assert!(node.process.wait_for(TIMEOUT).unwrap().success());
    lines
}

#[test]
fn settings_users_and_scripts_are_in_force_after_each_of_two_starts() {
    let make = |folder: &Path| {
        run(folder, |client| {
            for (name, value) in SETTINGS {
                client.call(&format!("CONFIG SET {name} \"{value}\""));
            }
            for command in COMMANDS {
                client.call(command);
            }
        })
    };
    check_directory("catalog", make, |folder| {
        // The first start may convert the files.
        let [first, second] = [(); 2].map(|()| run(folder, |_| ()));
        assert_eq!(first, second);
        second
    });
}
