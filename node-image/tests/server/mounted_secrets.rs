//! Passwords and users from files that change while the node runs.

use crate::harness::{Client, Node, eventually};

fn lets_in(node: &Node, line: &str) -> bool {
    node.client().ask(line) == "OK"
}

fn masterauth(client: &mut Client) -> String {
    client.ask("CONFIG GET masterauth")
}

#[test]
fn a_new_password_and_the_former_one_are_good_until_everybody_has_seen_the_change() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("password");
    std::fs::write(&path, "first\n").unwrap();
    let file = path.to_str().unwrap();
    let config = dir.path().join("node.conf");
    let lines = format!("requirepass-file {file}\nmasterauth-file {file}\n");
    std::fs::write(&config, lines).unwrap();
    let node = Node::start(&[config.to_str().unwrap(), "--password-file-grace", "3600"]);
    let mut connected = node.client();
    assert_eq!(connected.ask("AUTH first"), "OK");
    std::fs::write(&path, "second").unwrap();
    eventually("the new password is good", || lets_in(&node, "AUTH second"));
    assert!(lets_in(&node, "AUTH first"));
    assert!(masterauth(&mut connected).contains("first"));
    // What is good for some time only is written down nowhere, and an empty file is a mistake.
    assert_eq!(connected.ask("CONFIG REWRITE"), "OK");
    let written = std::fs::read_to_string(&config).unwrap();
    assert!(!written.contains("user default"), "{written}");
    std::fs::write(&path, "").unwrap();
    // Whoever has lost a password does not want to wait.
    assert_eq!(connected.ask("CONFIG SET password-file-grace 0"), "OK");
    eventually("other nodes are shown the new one", || {
        masterauth(&mut connected).contains("second")
    });
    eventually("the former one is dropped", || !lets_in(&node, "AUTH first"));
    assert!(lets_in(&node, "AUTH second"));
    assert_eq!(connected.ask("PING"), "PONG");
}

#[test]
fn users_of_a_file_follow_it_and_others_stay() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("users");
    std::fs::write(&path, "user app on >a +@all ~*\nuser batch on >b +ping\n").unwrap();
    let node = Node::start(&["--users-file", path.to_str().unwrap()]);
    let (mut app, mut batch, mut admin) = (node.client(), node.client(), node.client());
    assert_eq!(app.ask("AUTH app a"), "OK");
    assert_eq!(batch.ask("AUTH batch b"), "OK");
    assert_eq!(admin.ask("ACL SETUSER by-hand on nopass +ping"), "OK");
    // A second password beside the first, a line that makes no sense, and the default user, who is
    // described elsewhere.
    let text = "user app on >a >a2 +get ~app:*\nuser batch on >b +nonsense\nuser default off\n";
    std::fs::write(&path, text).unwrap();
    eventually("the second password is good", || lets_in(&node, "AUTH app a2"));
    assert!(app.ask("SET app:1 x").starts_with("-NOPERM"));
    assert_eq!(batch.ask("PING"), "PONG");
    assert_eq!(admin.ask("PING"), "PONG");
    std::fs::write(&path, "user app on >a2 +get ~app:*").unwrap();
    eventually("a user that is gone takes its connections along", || {
        batch.try_ask("PING").is_none()
    });
    assert!(admin.ask("ACL USERS").contains("by-hand"));
    assert!(!lets_in(&node, "AUTH app a"));
}

#[test]
fn directives_follow_the_configuration_file_and_what_was_set_by_hand_stays() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("node.conf");
    let write = |lines: &str| std::fs::write(&path, format!("# revision x\n{lines}")).unwrap();
    write("follow-config-file yes\nmaxmemory 100mb\ntimeout 10\nhz 20\n");
    let node = Node::start(&[path.to_str().unwrap(), "--slowlog-max-len", "7"]);
    let mut client = node.client();
    assert_eq!(client.ask("CONFIG SET timeout 77"), "OK");
    // A limit that is gone is gone, the command line outweighs the file, and one that only a start
    // reads waits for it.
    write("follow-config-file yes\ntimeout 10\nhz 30\nslowlog-max-len 9\ndatabases 3\n");
    let mut says = |name: &str| client.ask(&format!("CONFIG GET {name}"));
    eventually("hz is taken over", || says("hz").contains("30"));
    eventually("the limit is gone", || says("maxmemory").ends_with(" 0]"));
    assert!(says("timeout").contains("77"));
    assert!(says("slowlog-max-len").contains('7'));
    assert!(says("databases").contains("16"));
    // A file that makes no sense changes nothing.
    write("hz 40\nnonsense yes\n");
    node.wait_for_log("Its previous contents remain in effect");
    assert!(says("hz").contains("30"));
    write("follow-config-file yes\nhz 50\n");
    eventually("a file that is mended counts again", || says("hz").contains("50"));
}
