//! Tests of the AOF file set.

use std::os::unix::fs::MetadataExt;

use holdfast_store::rdb::{Writer, WriterOptions};
use holdfast_store::{HashSeed, Limits, StringValue};

use super::*;
use crate::disk::load::{LoadError, LoadOptions, Loaded, Loader};

/// A set in this directory, with the default names.
pub(crate) fn names(dir: &Path) -> AofNames {
    AofNames {
        dir: dir.to_owned(),
        directory: "appendonlydir".into(),
        stem: "appendonly.aof".into(),
        snapshot: "dump.rdb".into(),
        plain_base: false,
    }
}

fn files(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir.join("appendonlydir")).unwrap();
    let mut names: Vec<_> =
        entries.map(|e| e.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

fn load(names: &AofNames, cut_torn_tail: bool) -> Result<Vec<Loaded>, LoadError> {
    let manifest = find(names).unwrap().unwrap_or_default();
    let options = LoadOptions { cut_torn_tail, limits: Limits::new(HashSeed([0; 16])) };
    let mut loader = Loader::of_set(names, &manifest, options);
    let mut all = Vec::new();
    while let Some(loaded) = loader.load_next()? {
        all.push(loaded);
    }
    let (read, total) = loader.progress();
    assert_eq!(read, total);
    Ok(all)
}

fn command(text: &str) -> Loaded {
    Loaded::Command(text.split(' ').map(|arg| arg.as_bytes().to_vec()).collect())
}

fn bytes(commands: &[&str]) -> Vec<u8> {
    let mut out = Vec::new();
    for text in commands {
        let args: Vec<_> = text.split(' ').collect();
        holdfast_store::aof::write_command(&mut out, &args);
    }
    out
}

/// A snapshot file with one key `base`.
fn snapshot(path: &Path) {
    let mut writer = Writer::new(WriterOptions::default());
    writer.value(b"base", None, &StringValue::new(b"1").into());
    writer.finish();
    fs::write(path, writer.take()).unwrap();
}

#[test]
fn what_was_appended_is_loaded_in_order_also_after_reopening() {
    let dir = tempfile::tempdir().unwrap();
    let names = names(dir.path());
    let mut set = AofSet::open(names.clone(), None).unwrap();
    set.append(&bytes(&["SET a 1"])).unwrap();
    drop(set);
    let mut set = AofSet::open(names.clone(), find(&names).unwrap()).unwrap();
    set.append(&bytes(&["SET b 2"])).unwrap();
    assert_eq!(load(&names, false).unwrap(), [command("SET a 1"), command("SET b 2")]);
}

#[test]
fn a_rewrite_replaces_everything_before_it_and_deletes_it() {
    let dir = tempfile::tempdir().unwrap();
    let names = names(dir.path());
    let mut set = AofSet::open(names.clone(), None).unwrap();
    set.append(&bytes(&["SET a 1"])).unwrap();
    set.next_increment().unwrap();
    let from = set.increment();
    set.append(&bytes(&["SET b 2"])).unwrap();
    // A crash here finds both increments.
    assert_eq!(load(&names, false).unwrap(), [command("SET a 1"), command("SET b 2")]);
    let temporary = set.temporary_base();
    snapshot(&temporary);
    set.adopt_base(&temporary, from).unwrap();
    let loaded = load(&names, false).unwrap();
    assert!(matches!(&loaded[..], [Loaded::Entry { key, .. }, second]
        if key == b"base" && *second == command("SET b 2")));
    assert_eq!(
        files(dir.path()),
        ["appendonly.aof.2.base.rdb", "appendonly.aof.2.incr.aof", "appendonly.aof.manifest"]
    );
}

#[test]
fn a_set_that_begins_while_running_counts_only_with_its_base() {
    let dir = tempfile::tempdir().unwrap();
    let names = names(dir.path());
    let mut set = AofSet::open_without_base(names.clone()).unwrap();
    set.append(&bytes(&["SET b 2"])).unwrap();
    assert_eq!(load(&names, false).unwrap(), []);
    let temporary = set.temporary_base();
    snapshot(&temporary);
    set.adopt_base(&temporary, set.increment()).unwrap();
    assert_eq!(load(&names, false).unwrap().len(), 2);
}

#[test]
fn every_torn_tail_is_cut_and_what_follows_is_appended_behind_the_cut() {
    let all = bytes(&["SET a 1", "MULTI", "SET b 2", "SET c 3", "EXEC", "SET d 4"]);
    let first = bytes(&["SET a 1"]).len();
    let unit = bytes(&["SET a 1", "MULTI", "SET b 2", "SET c 3", "EXEC"]).len();
    for cut in 1..all.len() {
        let dir = tempfile::tempdir().unwrap();
        let names = names(dir.path());
        let mut set = AofSet::open(names.clone(), None).unwrap();
        set.append(&all[..cut]).unwrap();
        let whole = if cut < first {
            0
        } else if cut < unit {
            first
        } else {
            unit
        };
        if cut != whole {
            let offset = load(&names, false).unwrap_err();
            assert!(
                matches!(offset, LoadError::Truncated { offset, .. } if offset == whole as u64),
                "cut at {cut}: {offset}"
            );
        }
        let count = [0, first, unit].iter().position(|at| *at == whole).unwrap();
        let expected = [0, 1, 3][count];
        assert_eq!(load(&names, true).unwrap().len(), expected, "cut at {cut}");
        set.append(&bytes(&["SET e 5"])).unwrap();
        assert_eq!(load(&names, false).unwrap().len(), expected + 1, "cut at {cut}");
    }
}

#[test]
fn damage_in_the_middle_is_refused_with_its_offset() {
    let dir = tempfile::tempdir().unwrap();
    let names = names(dir.path());
    let mut set = AofSet::open(names.clone(), None).unwrap();
    let good = bytes(&["SET a 1"]);
    set.append(&good).unwrap();
    set.append(b"*3\r\n$3\r\nSET\r\n$1\r\nb\r\n!1\r\n2\r\n").unwrap();
    set.append(&good).unwrap();
    let error = load(&names, true).unwrap_err();
    assert!(
        matches!(error, LoadError::Damaged { offset, .. } if offset == good.len() as u64),
        "{error}"
    );
}

#[test]
fn a_torn_file_that_is_not_the_last_one_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let names = names(dir.path());
    let mut set = AofSet::open(names.clone(), None).unwrap();
    set.append(b"*3\r\n$3\r\nSET\r\n").unwrap();
    set.next_increment().unwrap();
    assert!(matches!(load(&names, true), Err(LoadError::Truncated { offset: 0, .. })));
}

#[test]
fn a_file_of_the_manifest_that_is_gone_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let names = names(dir.path());
    drop(AofSet::open(names.clone(), None).unwrap());
    fs::remove_file(names.path("appendonly.aof.1.incr.aof")).unwrap();
    assert!(matches!(find(&names), Err(AofError::Missing { .. })));
}

#[test]
fn a_snapshot_without_a_set_is_its_first_base() {
    let dir = tempfile::tempdir().unwrap();
    let names = names(dir.path());
    snapshot(&dir.path().join("dump.rdb"));
    assert_eq!(load(&names, false).unwrap().len(), 1);
    let set = AofSet::open(names.clone(), find(&names).unwrap()).unwrap();
    assert_eq!(set.increment(), 1);
    assert!(dir.path().join("dump.rdb").exists());
}

#[test]
fn a_single_file_from_before_manifests_is_adopted() {
    let dir = tempfile::tempdir().unwrap();
    let names = names(dir.path());
    let single = dir.path().join("appendonly.aof");
    fs::write(&single, bytes(&["SET a 1"])).unwrap();
    assert_eq!(load(&names, false).unwrap(), [command("SET a 1")]);
    assert_eq!(files(dir.path()), ["appendonly.aof", "appendonly.aof.manifest"]);
    assert!(!single.exists(), "it does not lie there twice");
    // Simulate a crash before the file was moved.
    fs::rename(names.path("appendonly.aof"), &single).unwrap();
    assert_eq!(load(&names, false).unwrap(), [command("SET a 1")]);
    assert!(!single.exists());
}

/// A manifest truncated to zero bytes must not be read as "no data".
#[test]
fn an_empty_manifest_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let names = names(dir.path());
    drop(AofSet::open(names.clone(), None).unwrap());
    fs::write(names.path("appendonly.aof.manifest"), b"").unwrap();
    assert!(matches!(find(&names), Err(AofError::Manifest { .. })));
}

/// A crash before the first base leaves an incremental file that no manifest lists. The next
/// attempt reuses its name, and must discard the stale content.
#[test]
fn an_increment_that_was_begun_and_never_counted_gives_nothing_to_the_next_one() {
    let dir = tempfile::tempdir().unwrap();
    let names = names(dir.path());
    let mut old = AofSet::open(names.clone(), None).unwrap();
    old.append(&bytes(&["SET old 1"])).unwrap();
    let mut begun = AofSet::open_without_base(names.clone()).unwrap();
    begun.append(&bytes(&["INCR stale"])).unwrap();
    drop(begun);
    // The name is reused by a plain rewrite of the existing set ...
    old.next_increment().unwrap();
    assert_eq!(load(&names, false).unwrap(), [command("SET old 1")]);
    let mut begun = AofSet::open_without_base(names.clone()).unwrap();
    begun.append(&bytes(&["INCR stale"])).unwrap();
    drop(begun);
    // ... and by another first base.
    let mut next = AofSet::open_without_base(names.clone()).unwrap();
    next.append(&bytes(&["INCR new"])).unwrap();
    let temporary = next.temporary_base();
    snapshot(&temporary);
    next.adopt_base(&temporary, next.increment()).unwrap();
    let loaded = load(&names, false).unwrap();
    assert!(matches!(&loaded[..], [Loaded::Entry { .. }, last] if *last == command("INCR new")));
}

#[test]
fn a_first_increment_is_empty_whatever_lay_under_its_name() {
    let dir = tempfile::tempdir().unwrap();
    let names = names(dir.path());
    let mut begun = AofSet::open_without_base(names.clone()).unwrap();
    begun.append(&bytes(&["INCR stale"])).unwrap();
    drop(begun);
    let mut set = AofSet::open(names.clone(), None).unwrap();
    set.append(&bytes(&["INCR new"])).unwrap();
    assert_eq!(load(&names, false).unwrap(), [command("INCR new")]);
}

#[test]
fn a_set_without_its_base_is_never_mixed_with_the_one_before() {
    let dir = tempfile::tempdir().unwrap();
    let names = names(dir.path());
    let mut old = AofSet::open(names.clone(), None).unwrap();
    old.append(&bytes(&["SET old 1"])).unwrap();
    let mut begun = AofSet::open_without_base(names.clone()).unwrap();
    begun.append(&bytes(&["SET new 1"])).unwrap();
    assert!(matches!(begun.next_increment(), Err(AofError::WithoutBase)));
    assert_eq!(load(&names, false).unwrap(), [command("SET old 1")]);
    // Ending it leaves no file behind.
    begun.end();
    assert!(!names.path("appendonly.aof.2.incr.aof").exists());
}

#[test]
fn a_start_removes_what_was_never_finished_and_nothing_else() {
    let dir = tempfile::tempdir().unwrap();
    let names = names(dir.path());
    let mut set = AofSet::open(names.clone(), None).unwrap();
    set.append(&bytes(&["SET a 1"])).unwrap();
    drop(set);
    let own = std::process::id();
    let left = [
        "appendonly.aof.2.incr.aof".to_owned(),
        "appendonly.aof.2.base.rdb".to_owned(),
        format!("temp-{own}-rewriteaof-1.rdb"),
        format!("temp-{own}-appendonly.aof.manifest"),
    ];
    // Files of another running server in the same directory, and files of the user.
    let others = [
        "appendonly.aof.1.incr.aof.backup-1".to_owned(),
        "appendonly.aof2.7.incr.aof".to_owned(),
        "notes".to_owned(),
        format!("temp-{}-rewriteaof-1.rdb", std::os::unix::process::parent_id()),
    ];
    for name in left.iter().chain(&others) {
        fs::write(names.path(name), b"x").unwrap();
    }
    let manifest = fs::metadata(names.manifest()).unwrap().ino();
    drop(AofSet::open(names.clone(), find(&names).unwrap()).unwrap());
    let files = files(dir.path());
    assert!(left.iter().all(|name| !files.contains(name)), "{files:?}");
    assert!(others.iter().all(|name| files.contains(name)), "{files:?}");
    assert_eq!(load(&names, false).unwrap(), [command("SET a 1")]);
    // A full disk has no room for another manifest, and none is needed.
    assert_eq!(fs::metadata(names.manifest()).unwrap().ino(), manifest);
}

#[test]
fn a_set_that_lost_its_manifest_is_kept() {
    let dir = tempfile::tempdir().unwrap();
    let names = names(dir.path());
    let mut set = AofSet::open(names.clone(), None).unwrap();
    set.append(&bytes(&["SET precious 1"])).unwrap();
    drop(set);
    fs::remove_file(names.manifest()).unwrap();
    let found = find(&names).unwrap();
    assert_eq!(found, None);
    AofSet::open(names.clone(), found).unwrap().append(&bytes(&["SET b 2"])).unwrap();
    drop(AofSet::open(names.clone(), find(&names).unwrap()).unwrap());
    assert_eq!(load(&names, false).unwrap(), [command("SET b 2")]);
    let files = files(dir.path());
    let kept = files.iter().find(|name| name.contains(".incr.aof.backup-")).unwrap();
    assert_eq!(fs::read(names.path(kept)).unwrap(), bytes(&["SET precious 1"]));
}

/// A file of the set was deleted while the node, with all data in memory, was running.
#[test]
fn a_new_set_can_begin_beside_one_that_lacks_a_file() {
    let dir = tempfile::tempdir().unwrap();
    let names = names(dir.path());
    drop(AofSet::open(names.clone(), None).unwrap());
    fs::remove_file(names.path("appendonly.aof.1.incr.aof")).unwrap();
    let mut set = AofSet::open_without_base(names.clone()).unwrap();
    let temporary = set.temporary_base();
    snapshot(&temporary);
    set.adopt_base(&temporary, set.increment()).unwrap();
    assert_eq!(load(&names, false).unwrap().len(), 1);
}

#[test]
fn a_base_whose_manifest_cannot_be_written_goes_and_the_old_set_counts() {
    let dir = tempfile::tempdir().unwrap();
    let names = names(dir.path());
    let mut set = AofSet::open(names.clone(), None).unwrap();
    set.append(&bytes(&["SET a 1"])).unwrap();
    set.next_increment().unwrap();
    let temporary = set.temporary_base();
    snapshot(&temporary);
    let obstacle = durable::temporary_beside(&names.manifest());
    fs::create_dir(&obstacle).unwrap();
    let error = set.adopt_base(&temporary, set.increment()).unwrap_err();
    assert!(!error.is_final(), "{error}");
    fs::remove_dir(&obstacle).unwrap();
    assert!(!names.path("appendonly.aof.2.base.rdb").exists(), "it takes a full disk's room");
    set.append(&bytes(&["SET b 2"])).unwrap();
    assert_eq!(load(&names, false).unwrap(), [command("SET a 1"), command("SET b 2")]);
    snapshot(&temporary);
    set.adopt_base(&temporary, set.increment()).unwrap();
    assert_eq!(load(&names, false).unwrap().len(), 2);
}

/// A snapshot was written after the file had been switched off.
#[test]
fn a_retired_set_leaves_the_place_to_the_snapshot_and_no_file_behind() {
    for is_invalidated in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let names = names(dir.path());
        let mut old = AofSet::open(names.clone(), None).unwrap();
        old.append(&bytes(&["SET old 1"])).unwrap();
        drop(old);
        if is_invalidated {
            condemn(&names).unwrap();
        }
        snapshot(&dir.path().join("dump.rdb"));
        for _ in 0..2 {
            retire(&names).unwrap();
        }
        assert_eq!(fs::read_dir(names.path("")).unwrap().count(), 0);
        let found = find(&names).unwrap().unwrap();
        assert!(found.increments.is_empty() && found.base.is_some(), "{found:?}");
    }
}

/// A node gets new data by a full sync, and crashes as a primary before its AOF has that data. If
/// the restart loaded the old set, its replicas would receive the old data too.
#[test]
fn an_invalidated_set_is_never_found_again_and_goes_with_the_next_base() {
    let dir = tempfile::tempdir().unwrap();
    let names = names(dir.path());
    let mut old = AofSet::open(names.clone(), None).unwrap();
    old.append(&bytes(&["SET old 1"])).unwrap();
    drop(old);
    std::fs::write(dir.path().join("dump.rdb"), b"older still").unwrap();
    for _ in 0..2 {
        condemn(&names).unwrap();
        assert_eq!(find(&names).unwrap(), None);
        tidy(&names).unwrap();
    }
    let mut set = AofSet::open_without_base(names.clone()).unwrap();
    set.append(&bytes(&["SET new 1"])).unwrap();
    assert_eq!(find(&names).unwrap(), None, "it has no base yet");
    let temporary = set.temporary_base();
    snapshot(&temporary);
    set.adopt_base(&temporary, set.increment()).unwrap();
    assert_eq!(load(&names, false).unwrap().last(), Some(&command("SET new 1")));
    let left = files(dir.path());
    assert!(
        !left.iter().any(|name| name.contains("condemned") || name.contains(".1.")),
        "{left:?}"
    );
}
