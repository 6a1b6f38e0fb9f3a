//! The real archive, restore and retention on a modelled cluster and a store in memory.

mod cluster;
mod memory;

use holdfast_wire::backup_agent::{Location, RecoveryJob};

use crate::archive::{Archive, Catalog};
use crate::error::Reason;
use crate::format::CATALOG;
use crate::meter::Meter;
use crate::mutant::{ACTIVE, Mutant};
use crate::restore::{find_cluster, select, verify};
use crate::store::Store;
use crate::{restore, retention};
use cluster::{Cluster, START_MS};
use memory::{Fault, Memory, Restored};

fn seconds(store: &dyn Store) -> Vec<i64> {
    let catalog: Catalog = store.document(CATALOG).unwrap().unwrap_or_default();
    let all: Vec<i64> =
        catalog.windows().iter().flat_map(|(from, to)| (*from..=*to).step_by(1000)).collect();
    let planned =
        (START_MS..START_MS + 60_000).step_by(1000).filter(|at_ms| catalog.plan(*at_ms).is_some());
    assert_eq!(all, planned.collect::<Vec<_>>());
    all
}

/// Restores every backup and every second that the store offers. Returns how many there are.
fn check_all(cluster: &Cluster) -> Result<(usize, usize), String> {
    let store: &dyn Store = &cluster.store;
    let (backups, seconds) =
        (store.manifests(&store.backup_ids().unwrap()).unwrap(), seconds(store));
    for backup in &backups {
        cluster.check(Some(&backup.id), None, backup.started_ms..backup.completed_ms + 1)?;
    }
    for at_ms in &seconds {
        cluster.check(None, Some(*at_ms), at_ms - 500..at_ms + 500)?;
    }
    Ok((backups.len(), seconds.len()))
}

#[test]
fn every_second_restores_despite_migrations_failovers_and_clock_skew() {
    for seed in 0..25 {
        let (backups, seconds) = check_all(&Cluster::run(seed, 20, Memory::default())).unwrap();
        assert!(backups >= 2 && seconds >= 18, "seed {seed}: {backups} backups, {seconds} seconds");
    }
}

#[test]
fn each_mutant_is_found() {
    for mutant in [Mutant::KeepsMovedKeys, Mutant::CrossesAFork, Mutant::SkipsASegment] {
        ACTIVE.set(Some(mutant));
        let found =
            (0..5).find_map(|seed| check_all(&Cluster::run(seed, 20, Memory::default())).err());
        println!("{mutant:?}: {}", found.unwrap_or_else(|| panic!("{mutant:?} survives")));
    }
}

#[test]
fn a_failure_or_a_crash_at_any_upload_leaves_only_what_restores() {
    let steps = Cluster::run(1, 7, Memory::default()).store.steps();
    assert!(steps > 30, "{steps}");
    for step in 0..steps {
        for fault in [Fault::Refused, Fault::ReplyLost, Fault::KilledBefore, Fault::KilledAfter] {
            let cluster = Cluster::run(1, 7, Memory::failing(step, fault));
            cluster.store.fail(None);
            let (_, seconds) =
                check_all(&cluster).unwrap_or_else(|why| panic!("{fault:?} at {step}: {why}"));
            assert!(seconds >= 3, "{fault:?} at {step}: the archive has not resumed");
        }
    }
}

/// Verifies the first backup and the last second.
fn verify_both(store: &Memory, at_ms: i64) -> Result<(), Reason> {
    [(Some("b1"), None), (None, Some(at_ms))].into_iter().try_for_each(|(backup, at_ms)| {
        let verified =
            select(store, backup, at_ms).and_then(|it| verify(store, &it, &Meter::default()));
        verified.map(drop).map_err(|error| error.reason)
    })
}

#[test]
fn a_failed_download_and_a_damaged_or_missing_object_are_errors() {
    let store = Cluster::run(2, 7, Memory::default()).store;
    let at_ms = seconds(&store).pop().unwrap();
    store.fail(None);
    verify_both(&store, at_ms).unwrap();
    let (steps, mut read) = (store.steps(), store.read_names());
    let failures = (0..steps).filter_map(|step| {
        store.fail(Some((step, Fault::Refused)));
        verify_both(&store, at_ms).err()
    });
    assert_eq!(failures.collect::<Vec<_>>(), vec![Reason::StoreUnavailable; steps]);
    store.fail(None);
    read.dedup();
    assert!(
        ["log/", "snapshots/", "backups/", CATALOG]
            .iter()
            .all(|kind| read.iter().any(|name| name.starts_with(kind)))
    );
    for name in read {
        let intact = store.get(&name).unwrap().unwrap();
        for at in (0..intact.len()).step_by(intact.len() / 12) {
            let mut flipped = intact.clone();
            flipped[at] ^= 1 << (at % 8);
            store.put(&name, flipped).unwrap();
            assert_eq!(verify_both(&store, at_ms), Err(Reason::CorruptObject), "{name} at {at}");
        }
        store.delete(std::slice::from_ref(&name)).unwrap();
        assert!(verify_both(&store, at_ms).is_err(), "{name}");
        store.put(&name, intact).unwrap();
    }
    assert_eq!(verify_both(&store, at_ms + 1000), Err(Reason::OutsideWindow));
}

#[test]
fn retention_keeps_what_a_retained_time_needs_wherever_it_is_killed() {
    let (now_ms, cutoff_ms) = (START_MS + 2 * retention::GRACE_MS, START_MS + 13_000);
    for step in 1.. {
        let cluster = Cluster::run(3, 20, Memory::default());
        let (store, mut retained) = (&cluster.store, seconds(&cluster.store));
        retained.retain(|at_ms| *at_ms >= cutoff_ms);
        let (archive, objects) = (Archive::open(store).unwrap(), store.counts());
        store.fail(Some((step, Fault::KilledAfter)));
        let result = retention::apply(store, &archive, Some(now_ms - cutoff_ms), now_ms);
        store.fail(None);
        check_all(&cluster).unwrap();
        assert!(seconds(store).ends_with(&retained));
        if result.is_ok() {
            assert!(store.counts().iter().zip(objects).all(|(now, before)| *now < before));
            retention::apply(store, &archive, Some(1), now_ms).unwrap();
            assert!(matches!(check_all(&cluster), Ok((1, 1..))), "the newest state never expires");
            return;
        }
    }
}

#[test]
fn after_an_audit_only_what_restores_is_offered() {
    let cluster = Cluster::run(4, 12, Memory::default());
    let (store, mut names) = (&cluster.store, Vec::new());
    let (archive, all) = (Archive::open(store).unwrap(), seconds(store));
    for kind in ["log", "snapshots"] {
        store.list(kind, &mut |name, _| names.push(name.to_owned())).unwrap();
    }
    for name in names.into_iter().step_by(4) {
        let object = store.get(&name).unwrap().unwrap();
        store.delete(std::slice::from_ref(&name)).unwrap();
        for backup in retention::apply(store, &archive, None, 0).unwrap() {
            cluster.check(Some(&backup.id), None, 0..i64::MAX).unwrap();
        }
        seconds(store)
            .into_iter()
            .try_for_each(|at| cluster.check(None, Some(at), at - 500..at + 500))
            .unwrap();
        assert!(
            name.starts_with("log") || seconds(store).last() == all.last(),
            "another base serves"
        );
        store.put(&name, object).unwrap();
    }
    assert_eq!(
        (retention::apply(store, &archive, None, 0).unwrap().len(), seconds(store)),
        (2, all)
    );
}

/// These files were written by real nodes. Every later release must restore them.
#[test]
fn format_version_1_restores() {
    let url = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/format-1").to_owned();
    let job =
        RecoveryJob { location: Location { url, ..Location::default() }, ..RecoveryJob::default() };
    let store = find_cluster(&job).unwrap();
    for (backup, list) in [(Some("first"), vec![1, 2]), (None, vec![1, 2, 3, 4])] {
        let (selection, mut restored) =
            (select(&store, backup, None).unwrap(), Restored::default());
        restore::restore(&store, &selection, &mut restored, &Meter::default(), 0).unwrap();
        restored.keys.sort();
        let at_ms = Some(4_102_444_800_000);
        let keys = [
            ("hash", None),
            ("list", None),
            ("set", None),
            ("stream", None),
            ("string", at_ms),
            ("zset", None),
        ];
        assert_eq!(restored.keys, keys.map(|(key, at_ms)| (key.to_owned(), at_ms)));
        assert_eq!((&restored.lists["list"], restored.libraries.len()), (&list, 1));
    }
}
