//! `holdfast-node check-aof` and `check-rdb` report damage, repair it, and keep a backup.

use std::path::Path;
use std::process::Command;

use holdfast_wire::resp::request::encode;

use super::servers::{Server, fill};

pub fn check(args: &[&str], file: &Path) -> (bool, String) {
    let program = holdfast_testkit::programs::node();
    let output = Command::new(program).args(args).arg(file).output().unwrap();
    (output.status.success(), String::from_utf8(output.stdout).unwrap())
}

fn backups(dir: &Path) -> Vec<Vec<u8>> {
    let files = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let is_backup = |path: &std::path::PathBuf| path.display().to_string().contains(".backup-");
    files.filter(is_backup).map(|path| std::fs::read(path).unwrap()).collect()
}

#[test]
fn a_damaged_append_only_file_is_repaired_up_to_the_damage_and_kept_as_it_was() {
    let root = tempfile::tempdir().unwrap();
    let mut server = Server::ours(root.path(), &["--appendonly", "yes", "--appendfsync", "always"]);
    (0..20).for_each(|n| assert_eq!(server.ask(&format!("SET key{n} value")), "OK"));
    server.kill();
    let dir = server.dir.join("appendonlydir");
    let (manifest, file) =
        (dir.join("appendonly.aof.manifest"), dir.join("appendonly.aof.1.incr.aof"));
    assert!(check(&["check-aof"], &manifest).0);
    let mut bytes = std::fs::read(&file).unwrap();
    let index = bytes.windows(5).position(|bytes| bytes == b"key10").unwrap();
    bytes[index + 4] = b'7';
    std::fs::write(&file, &bytes).unwrap();
    // The changed key would make a fine command: only the sum tells.
    server.launch();
    assert_eq!(server.exit_code(), Some(1));
    assert!(server.log().contains("check-aof --fix"), "{}", server.log());
    let (is_whole, said) = check(&["check-aof"], &manifest);
    assert!(!is_whole && said.contains("checksum"), "{said}");
    assert_eq!(std::fs::read(&file).unwrap(), bytes, "nothing is changed without --fix");
    let (is_whole, said) = check(&["check-aof", "--fix"], &manifest);
    assert!(is_whole, "{said}");
    assert_eq!(backups(&dir), [bytes]);
    server.restart();
    assert_eq!(server.ask("MGET key9 key10"), "[value, (nil)]");
}

/// A file that another server wrote, or a later version, may have a command that fails here.
#[test]
fn a_start_that_ends_at_a_command_says_how_to_go_on_without_it() {
    let root = tempfile::tempdir().unwrap();
    let mut server = Server::ours(root.path(), &["--appendonly", "yes"]);
    server.kill();
    let file = server.dir.join("appendonlydir/appendonly.aof.1.incr.aof");
    let commands =
        [&["SELECT", "0"][..], &["SET", "a", "1"], &["LPUSH", "a", "x"], &["SET", "b", "2"]];
    let bytes: Vec<u8> = commands.iter().flat_map(|args| encode(args)).collect();
    std::fs::write(&file, &bytes).unwrap();
    server.launch();
    assert_eq!(server.exit_code(), Some(1));
    let log = server.log();
    assert!(log.contains("'LPUSH' command in the append only file failed: WRONGTYPE"), "{log}");
    let before = log.split_once("--before=").unwrap().1.split(' ').next().unwrap().to_owned();
    let (is_whole, said) = check(&["check-aof", "--fix", &format!("--before={before}")], &file);
    assert!(is_whole, "{said}");
    assert_eq!(backups(file.parent().unwrap()), [bytes]);
    server.restart();
    assert_eq!(server.ask("MGET a b"), "[1, (nil)]");
}

#[test]
fn a_damaged_snapshot_is_repaired_up_to_the_damage_and_kept_as_it_was() {
    let root = tempfile::tempdir().unwrap();
    let mut server = Server::ours(root.path(), &[]);
    fill(&server, 0, 200);
    assert_eq!(server.ask("SAVE"), "OK");
    server.kill();
    let file = server.dir.join("dump.rdb");
    assert!(check(&["check-rdb"], &file).0);
    let bytes = std::fs::read(&file).unwrap();
    std::fs::write(&file, &bytes[..bytes.len() / 2]).unwrap();
    assert!(!check(&["check-rdb"], &file).0);
    let (is_whole, said) = check(&["check-rdb", "--fix"], &file);
    assert!(is_whole, "{said}");
    assert_eq!(backups(&server.dir), [&bytes[..bytes.len() / 2]]);
    assert!(check(&["check-rdb"], &file).0);
    server.restart();
    let keys: usize = server.ask("DBSIZE").parse().unwrap();
    assert!((1..470).contains(&keys), "{keys}");
}
