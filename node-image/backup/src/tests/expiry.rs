//! What retention deletes, keeps and offers.

use super::agent::Agent;
use super::cluster::{Cluster, START_MS};
use super::memory::{Fault, Memory};
use super::{check_all, seconds};
use crate::archive::Urgency;
use crate::error::Reason;
use crate::format::{CATALOG, Manifest};
use crate::retention::GRACE_MS;
use crate::store::Store;

const LATER_MS: i64 = 4 * GRACE_MS;
/// Some hours after a run of 20 seconds, this retains its last seven.
const RETENTION_MS: i64 = LATER_MS + 7600;

/// A cluster with four backups that has stopped, and a new agent that the operator has contacted.
fn later(retention_ms: Option<i64>) -> (Cluster, Agent) {
    let mut cluster = Cluster::run(3, 20, Memory::default());
    cluster.pass(LATER_MS);
    let mut agent = Agent::start(&cluster, retention_ms);
    agent.contact();
    (cluster, agent)
}

fn counts(store: &Memory) -> [usize; 3] {
    ["backups/", "snapshots/", "log/"].map(|kind| store.names(kind).len())
}

fn check_offered(cluster: &Cluster, agent: &Agent) {
    for id in agent.backups() {
        cluster.check(Some(&id), None, 0..i64::MAX).unwrap();
    }
    let windows = agent.archive.offer().windows;
    for at_ms in windows.into_iter().flat_map(|(from, to)| (from..=to).step_by(1000)) {
        cluster.check(None, Some(at_ms), at_ms - 500..at_ms + 500).unwrap();
    }
}

#[test]
fn retention_keeps_what_a_retained_time_needs_wherever_it_is_killed() {
    let (cluster, _) = later(None);
    let (store, mut retained) = (cluster.store.observer(), seconds(&cluster.store));
    retained.retain(|at_ms| *at_ms >= START_MS + 13_000);
    let before = counts(&store);
    let objects = store.shared().objects.clone();
    for step in 0.. {
        store.shared().objects.clone_from(&objects);
        store.fail([(step, Fault::KilledAfter)]);
        let mut agent = Agent::start(&cluster, Some(RETENTION_MS));
        agent.contact();
        let _ = agent.run_retention();
        let times = seconds(&store);
        assert!(times.ends_with(&retained));
        for at_ms in [times[0], retained[0]] {
            cluster.check(None, Some(at_ms), at_ms - 500..at_ms + 500).unwrap();
        }
        let (oldest, _) = (&store as &dyn Store).backup_ids().unwrap().remove(0);
        cluster.check(Some(&oldest), None, 0..i64::MAX).unwrap();
        if !agent.store.is_killed() {
            break;
        }
    }
    assert!(counts(&store).iter().zip(before).all(|(now, before)| *now < before));
    store.fail(None);
    let mut agent = Agent::start(&cluster, Some(1));
    agent.contact();
    agent.run_retention().unwrap();
    assert!(matches!(check_all(&cluster), Ok((1, 1..))), "the newest state never expires");
}

#[test]
fn nothing_is_deleted_without_a_current_mandate() {
    for contact_ms in [None, Some(START_MS + LATER_MS - 60_000)] {
        let (cluster, mut agent) = later(Some(1));
        let before = (cluster.store.names("backups/"), cluster.store.names("snapshots/"));
        let times = seconds(&cluster.store);
        agent.contact_ms = contact_ms;
        agent.requests.delete.extend(["b1".to_owned()]);
        agent.run_retention().unwrap();
        assert_eq!((cluster.store.names("backups/"), cluster.store.names("snapshots/")), before);
        assert_eq!(seconds(&cluster.store), times);
        agent.contact();
        assert!(agent.retention.is_due(&agent.requests, agent.now()));
    }
}

#[test]
fn a_passing_404_at_any_request_deletes_nothing_that_is_retained() {
    let (mut cluster, _) = later(None);
    let (objects, mut expected) = (cluster.store.shared().objects.clone(), Vec::new());
    for step in [usize::MAX].into_iter().chain(0..60) {
        cluster.store.shared().objects.clone_from(&objects);
        let mut agent = Agent::start(&cluster, None);
        // An object without a reference is deleted only by the second run that sees it.
        for _ in 0..2 {
            cluster.store.fail([(step, Fault::NotFound)]);
            agent.contact();
            let _ = agent.run_retention();
            assert!(cluster.store.shared().steps < 60);
            cluster.pass(2 * GRACE_MS);
        }
        let names = cluster.store.names("");
        if expected.is_empty() {
            assert_eq!(check_all(&cluster).unwrap().0, 4);
            expected.extend(names.iter().filter(|name| objects.contains_key(*name)).cloned());
        }
        assert!(expected.iter().all(|name| names.contains(name)), "{step}");
    }
}

#[test]
fn retention_frees_a_store_that_accepts_no_write() {
    let (cluster, mut agent) = later(Some(RETENTION_MS));
    let before = counts(&cluster.store);
    cluster.store.shared().capacity = Some(0);
    assert_eq!(agent.run_retention().unwrap_err().reason, Reason::StoreFull);
    assert!(counts(&cluster.store).iter().zip(before).all(|(now, before)| *now < before));
    check_offered(&cluster, &agent);

    // The stored catalog still names what is gone.
    cluster.store.shared().capacity = None;
    let successor = Agent::start(&cluster, Some(RETENTION_MS));
    successor.publish(Urgency::IfDue).unwrap();
    assert_eq!(successor.archive.offer().windows, agent.archive.offer().windows);
}

/// Archives a few more seconds, without a run of retention.
fn resume(cluster: &mut Cluster, agent: &mut Agent) {
    for _ in 0..4 {
        agent.publish(Urgency::IfDue).unwrap();
        cluster.write(None);
        cluster.pass(1000);
        agent.read(cluster);
        agent.upload().unwrap();
    }
    assert!(agent.archive.offer().windows.last().unwrap().1 > cluster.now_ms() - 4000);
}

#[test]
fn an_archive_that_has_expired_in_a_full_store_is_not_continued() {
    let (mut cluster, mut agent) = later(Some(60_000));
    agent.back_up("new");
    while agent.is_backing_up() {
        agent.read(&mut cluster);
        agent.upload().unwrap();
    }
    cluster.store.shared().capacity = Some(0);
    agent.run_retention().unwrap_err();
    assert_eq!(cluster.store.names("log/"), [""; 0]);

    cluster.store.shared().capacity = None;
    let mut successor = Agent::start(&cluster, Some(60_000));
    resume(&mut cluster, &mut successor);
    check_offered(&cluster, &successor);
}

#[test]
fn what_another_agent_may_delete_is_withdrawn_between_two_runs() {
    let (mut cluster, mut agent) = later(Some(60_000));
    agent.run_retention().unwrap();
    assert!(agent.archive.offer().windows[0].0 < START_MS + 30_000, "the newest time");
    resume(&mut cluster, &mut agent);
    let mut other = Agent::start(&cluster, Some(60_000));
    other.contact();
    other.run_retention().unwrap();
    check_offered(&cluster, &agent);
}

#[test]
fn an_agent_that_gets_the_catalog_late_looks_for_its_objects_again() {
    let (cluster, mut agent) = later(None);
    cluster.store.shared().capacity = Some(0);
    agent.work().unwrap_err();
    cluster.store.delete(&cluster.store.names("log/")[..1]).unwrap();
    cluster.store.shared().capacity = None;
    agent.work().unwrap();
    check_offered(&cluster, &agent);
}

#[test]
fn after_an_audit_only_what_restores_is_offered() {
    let (cluster, mut agent) = later(None);
    agent.run_retention().unwrap();
    let (store, all) = (&cluster.store, seconds(&cluster.store));
    for name in [store.names("log/"), store.names("snapshots/")].concat().into_iter().step_by(9) {
        let object = store.get(&name).unwrap().unwrap();
        store.delete(std::slice::from_ref(&name)).unwrap();
        agent.run_retention().unwrap();
        check_offered(&cluster, &agent);
        assert!(name.starts_with("log") || seconds(store).last() == all.last(), "another base");
        store.put(&name, object).unwrap();
    }
    agent.run_retention().unwrap();
    assert_eq!((agent.backups().len(), seconds(store)), (4, all));
}

#[test]
fn nothing_expires_in_favor_of_a_damaged_backup() {
    let (cluster, mut agent) = later(Some(1));
    let store: &dyn Store = &cluster.store;
    let newest: Manifest = store.document(&Manifest::name("b4")).unwrap().unwrap();
    // So many objects come first that a run's part of the audit does not reach the snapshots.
    (0..100_001).for_each(|number| store.put(&format!("snapshots/0/{number}"), vec![]).unwrap());
    store.delete(&[newest.shards[0].snapshot.part(0)]).unwrap();
    agent.run_retention().unwrap();
    assert_eq!(agent.backups(), ["b3"]);
    check_offered(&cluster, &agent);
}

#[test]
fn an_object_without_a_reference_is_deleted_after_the_grace_period() {
    let (mut cluster, mut agent) = later(None);
    let names = ["log/other/1-2.zst", "log/readme.txt", "snapshots/other/000000.rdb.zst"];
    names.iter().for_each(|name| cluster.store.put(name, Vec::new()).unwrap());
    for expected in [[true; 3], [false, true, false]] {
        agent.contact();
        agent.run_retention().unwrap();
        assert_eq!(names.map(|name| cluster.store.get(name).unwrap().is_some()), expected);
        cluster.pass(GRACE_MS);
    }
    assert_eq!(check_all(&cluster).unwrap().0, 4);
}

#[test]
fn a_kept_backup_outlives_retention_and_its_request_until_it_is_deleted() {
    let (cluster, mut agent) = later(Some(1));
    agent.requests.keep.extend([("b1".to_owned(), true), ("b2".to_owned(), true)]);
    agent.run_retention().unwrap();
    let mut agent = Agent::start(&cluster, Some(1));
    agent.contact();
    agent.run_retention().unwrap();
    assert_eq!(agent.backups(), ["b1", "b2", "b4"]);
    check_offered(&cluster, &agent);

    agent.requests.keep.insert("b1".to_owned(), false);
    agent.requests.delete.extend(["b4".to_owned()]);
    assert!(agent.retention.is_due(&agent.requests, agent.now()));
    assert!(!agent.retention.is_deleted("b4"));
    agent.run_retention().unwrap();
    assert!(agent.retention.is_deleted("b4"));
    assert_eq!(cluster.store.names("backups/"), ["backups/b2.json"]);
    check_offered(&cluster, &agent);
}

#[test]
fn the_owner_writes_a_catalog_again_that_an_earlier_agent_has_overwritten() {
    let mut cluster = Cluster::run(5, 4, Memory::default());
    let stale = cluster.store.get(CATALOG).unwrap().unwrap();
    let mut agent = Agent::start(&cluster, None);
    for round in 0..8 {
        cluster.write(None);
        cluster.pass(2000);
        agent.read(&mut cluster);
        agent.publish(if round == 3 { Urgency::Checkpoint } else { Urgency::IfDue }).unwrap();
        if round == 5 {
            cluster.store.put(CATALOG, stale.clone()).unwrap();
        }
    }
    assert!(agent.archive.offer().windows[0].1 > START_MS + 19_000);
    check_offered(&cluster, &agent);
}

#[test]
fn the_times_before_a_gap_in_a_stream_stay_offered() {
    let mut cluster = Cluster::run(5, 4, Memory::default());
    let mut agent = Agent::start(&cluster, None);
    for round in 0..10 {
        cluster.write(None);
        cluster.pass(2000);
        if round == 4 {
            cluster.shards[0].overflow(&agent.archive);
        }
        agent.read(&mut cluster);
        agent.upload().and(agent.publish(Urgency::Checkpoint)).unwrap();
    }
    let windows = agent.archive.offer().windows;
    agent.run_retention().unwrap();
    assert_eq!((windows.len(), agent.archive.offer().windows), (2, windows));
    check_offered(&cluster, &agent);
}

#[test]
fn an_agent_that_cannot_claim_the_catalog_reads_the_journal_once() {
    let cluster = Cluster::run(2, 7, Memory::default());
    let agent = Agent::start(&cluster, None);
    cluster.store.shared().capacity = Some(0);
    for reads_journal in [true, false] {
        cluster.store.fail(None);
        assert_eq!(agent.publish(Urgency::IfDue).unwrap_err().reason, Reason::StoreFull);
        let read = cluster.store.shared().read.clone();
        assert_eq!(read.iter().any(|name| name.starts_with("journal/")), reads_journal);
    }
}

#[test]
fn deleting_backups_frees_a_full_store_and_loses_no_time() {
    let (cluster, mut agent) = later(None);
    agent.run_retention().unwrap();
    let (before, windows) = (cluster.store.names("snapshots/"), agent.archive.offer().windows);
    cluster.store.shared().capacity = Some(0);
    agent.requests.delete.extend(["b1", "b2", "b3"].map(str::to_owned));
    assert_eq!(agent.run_retention().unwrap_err().reason, Reason::StoreFull);
    assert!(cluster.store.names("snapshots/").len() < before.len() * 3 / 5, "{}", before.len());
    assert_eq!(agent.archive.offer().windows, windows);
    check_offered(&cluster, &agent);
}

#[test]
fn a_missing_journal_entry_is_an_error_and_no_earlier_state() {
    let mut cluster = Cluster::run(5, 4, Memory::default());
    let mut agent = Agent::start(&cluster, None);
    for _ in 0..6 {
        cluster.write(None);
        cluster.pass(2000);
        agent.read(&mut cluster);
        agent.publish(Urgency::IfDue).unwrap();
    }
    cluster.store.delete(&cluster.store.names("journal/")[2..3]).unwrap();
    let error = cluster.check(None, None, 0..i64::MAX).unwrap_err();
    assert!(error.contains("is missing; choose a targetTime up to"), "{error}");
    let at_ms = seconds(&cluster.store).pop().unwrap();
    cluster.check(None, Some(at_ms), at_ms - 500..at_ms + 500).unwrap();
}

#[test]
fn a_lost_catalog_that_cannot_be_written_again_causes_one_audit() {
    let mut cluster = Cluster::run(5, 4, Memory::default());
    let mut agent = Agent::start(&cluster, None);
    agent.publish(Urgency::Checkpoint).unwrap();
    cluster.store.delete(&[CATALOG.to_owned()]).unwrap();
    cluster.store.shared().capacity = Some(0);
    let owner = agent.archive.stored().unwrap().0.owner;
    for is_first in [true, false, false] {
        assert!(agent.archive.prove(&agent.store, &owner, agent.now()).is_err());
        assert_eq!(agent.archive.take_doubt(), is_first);
    }

    cluster.store.shared().capacity = None;
    cluster.pass(2000);
    agent.read(&mut cluster);
    agent.work().unwrap();
    assert!(cluster.store.get(CATALOG).unwrap().is_some());
    check_offered(&cluster, &agent);
}

#[test]
fn a_run_that_keeps_failing_is_tried_less_and_less_often() {
    let (mut cluster, mut agent) = later(Some(1));
    let mut runs = 0;
    for _ in 0..8640 {
        cluster.pass(10_000);
        agent.contact();
        if agent.retention.is_due(&agent.requests, agent.now()) {
            cluster.store.fail([(0, Fault::Refused)]);
            agent.run_retention().unwrap_err();
            runs += 1;
        }
    }
    assert!((24..100).contains(&runs), "{runs} runs in a day");
}
