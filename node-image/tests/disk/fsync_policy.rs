//! What a reply guarantees under each `appendfsync` policy, on a disk whose calls hang.

use super::faulty_disk::{FaultyDisk, Note};
use super::servers::until;

#[test]
fn a_write_is_not_acknowledged_before_the_kernel_has_it() {
    for policy in ["everysec", "no"] {
        let root = tempfile::tempdir().unwrap();
        let args = format!("--appendonly yes --appendfsync {policy}");
        let (disk, mut server) = FaultyDisk::with_server(root.path(), &args);
        let mut writer = server.connect();
        assert_eq!(writer.call(&["INCR", "n"]).unwrap(), "1");
        disk.set(Note::HangsWrites, true);
        writer.send(&["INCR", "n"]).unwrap();
        until("the write hangs", || (disk.get(Note::Hanging) > 0).then_some(()));
        // A reply that does not wait leaves in the turn of its write. This one needs a later turn.
        assert_eq!(server.ask("PING"), "PONG");
        server.kill();
        let reply = writer.read();
        assert!(reply.is_err(), "{policy}: acknowledged: {reply:?}");
        server.restart();
        assert_eq!(server.ask("GET n"), "1");
    }
}

#[test]
fn under_everysec_replies_do_not_wait_for_a_slow_fsync_and_survive_a_kill() {
    let root = tempfile::tempdir().unwrap();
    let (disk, mut server) = FaultyDisk::with_server(root.path(), "--appendonly yes");
    let mut writer = server.connect();
    disk.set(Note::HangsSyncs, true);
    assert_eq!(writer.call(&["INCR", "n"]).unwrap(), "1");
    until("the fsync hangs", || (disk.get(Note::Hanging) > 0).then_some(()));
    for n in 2..=50 {
        assert_eq!(writer.call(&["INCR", "n"]).unwrap(), n.to_string());
    }
    assert_eq!(writer.call(&["WAITAOF", "1", "0", "10"]).unwrap(), "[0, 0]");
    server.kill();
    server.restart();
    assert_eq!(server.ask("GET n"), "50");
}

#[test]
fn a_blocked_script_can_be_killed_and_a_shutdown_answers_the_last_write() {
    let root = tempfile::tempdir().unwrap();
    let args = "--appendonly yes --busy-reply-threshold 10";
    let (_disk, mut server) = FaultyDisk::with_server(root.path(), args);
    let mut client = server.connect();
    client.send(&["EVAL", "while true do end", "0"]).unwrap();
    until("others hear BUSY", || server.ask("PING").starts_with("-BUSY").then_some(()));
    assert_eq!(server.ask("SCRIPT KILL"), "OK");
    assert!(client.read().unwrap().contains("killed"));
    client.write(b"SET k v\r\nSHUTDOWN\r\n").unwrap();
    assert_eq!(client.read().unwrap(), "OK");
    assert_eq!(server.exit_code(), Some(0));
}
