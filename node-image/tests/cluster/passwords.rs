//! Password rotation while only some nodes have the new password.

use std::time::UNIX_EPOCH;

use holdfast_node::config::Config;
use holdfast_node::config::secrets::peer_password;
use holdfast_testkit::cluster::Builder;

use crate::nodes::{PASSWORD, Server, until};

/// The story: a pod that started after the Secret had changed knew the new password alone. For
/// minutes it had no replica and no primary, and took no slots.
#[test]
fn nodes_that_have_no_password_in_common_replicate_and_move_slots() {
    replicate_and_move_slots(["former", "new", "newer"], "maxclients 100");
}

#[test]
fn limits_for_clients_stop_neither_a_replica_nor_a_migration() {
    let limits = "maxclients 1 client-query-buffer-limit 1mb proto-max-bulk-len 1mb";
    replicate_and_move_slots(["former"; 3], limits);
}

fn replicate_and_move_slots(passwords: [&str; 3], limits: &str) {
    let root = tempfile::tempdir().unwrap();
    let start = |password: &str| {
        let file = root.path().join(password).display().to_string();
        std::fs::write(&file, password).unwrap();
        Server::node(root.path(), &["--requirepass-file", &file, "--masterauth-file", &file])
    };
    let [primary, replica, target] = passwords.map(start);
    Builder::new([&primary, &replica, &target], Server::command).form_at(&[0]);
    let mut client = primary.open();
    assert_eq!(client.text("AUTH former"), "OK");
    until("it serves", || (client.text("SET b 1") == "OK").then_some(()));
    let mut large = vec![0; 2 << 20];
    getrandom::fill(&mut large).unwrap();
    client.request(&[b"SET", &b"b"[..], &large]).unwrap();
    for password in ["new", PASSWORD] {
        assert!(primary.ask(&format!("AUTH {password}")).starts_with("-WRONGPASS"));
    }
    let mut other = target.open();
    assert_eq!(other.text(&format!("AUTH {}", passwords[2])), "OK");
    for client in [&mut client, &mut other] {
        assert_eq!(client.text(&format!("CONFIG SET {limits}")), "OK");
    }

    assert_eq!(replica.command(&format!("CLUSTER REPLICATE {}", primary.state().node_id)), "OK");
    until("the replica has the key", || (replica.state().keys == 1).then_some(()));
    let away = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 4000 NODE {}", target.state().node_id);
    assert_eq!(primary.command(&away), "OK");
    until("the target has it", || (target.state().keys == 1).then_some(()));
}

/// The story: whoever had got hold of the control password could log in until the next restart.
#[test]
fn the_peers_password_goes_with_the_control_password_that_it_was_made_from() {
    let root = tempfile::tempdir().unwrap();
    let file = root.path().join("password").display().to_string();
    std::fs::write(&file, "unknown").unwrap();
    let node =
        Server::node(root.path(), &["--requirepass-file", &file, "--masterauth-file", &file]);
    let lets_in = |secret: &str| {
        let mut config = Config::default();
        config.peer_secret = Some(secret.to_owned());
        let now_ms = UNIX_EPOCH.elapsed().unwrap().as_millis().try_into().unwrap();
        node.ask(&format!("AUTH default {}", peer_password(&config, now_ms).unwrap())) == "OK"
    };
    assert!(lets_in(PASSWORD) && !lets_in("replaced"));
    std::fs::write(root.path().join("control-password"), "replaced").unwrap();
    until("it has seen the new one", || lets_in("replaced").then_some(()));
    assert!(!lets_in(PASSWORD));
}
