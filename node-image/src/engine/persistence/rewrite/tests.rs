//! The durability guarantee while the AOF has no base file, tested without a disk.

use std::sync::mpsc::Receiver;

use super::*;
use crate::commands::table;
use crate::engine::clients::ClientKind;
use crate::engine::core::tests::{set, with_disk};
use crate::engine::persistence::{cron, on_new_data, on_turn, refuse_write};
use crate::messages::mailbox;

struct World {
    core: Core,
    disk: Receiver<ToDisk>,
    _dir: tempfile::TempDir,
}

impl World {
    fn new(policy: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let (to_disk, disk) = mailbox(None);
        let mut core = with_disk(to_disk);
        set(&mut core, "dir", dir.path().to_str().unwrap());
        set(&mut core, "appendfsync", policy);
        Self { core, disk, _dir: dir }
    }

    /// A node that loaded its AOF and then received new data in a full sync.
    fn synchronised(policy: &str) -> Self {
        let mut world = Self::new(policy);
        world.core.persistence.set_loaded(0);
        set(&mut world.core, "appendonly", "yes");
        world.take_new_data();
        world
    }

    fn take_new_data(&mut self) {
        self.core.log.restart_at(500);
        on_new_data(&mut self.core);
        self.turn(0);
    }

    fn turn(&mut self, later_ms: i64) {
        self.core.now_ms += later_ms;
        cron(&mut self.core);
        on_turn(&mut self.core);
    }

    /// The attempt number of the latest first base started since the previous call.
    fn begun(&self) -> Option<u64> {
        self.disk
            .try_iter()
            .filter_map(|request| match request {
                ToDisk::Begin { attempt, .. } => Some(attempt),
                _ => None,
            })
            .last()
    }

    fn end(&mut self, attempt: u64, result: Result<(), &str>) {
        on_rewrite_ended(&mut self.core, attempt, result.map_err(str::to_owned));
    }

    fn must_wait(&mut self, args: &[&[u8]]) -> bool {
        let id = self.core.clients.add(ClientKind::Normal, None, 0);
        let command = table::find(args[0]).unwrap();
        crate::engine::dispatch::backpressure::must_wait(&self.core, id, command, args)
    }

    fn writes_wait(&mut self) -> bool {
        assert!(!self.must_wait(&[b"get", b"k"]));
        self.must_wait(&[b"set", b"k", b"v"])
    }
}

#[test]
fn under_always_writers_wait_until_the_file_can_keep_what_they_write() {
    let mut world = World::synchronised("always");
    let first = world.begun().unwrap();
    assert!(world.writes_wait() && owes_base(&world.core));
    assert_eq!(durable_offset(&world.core), None);
    assert!(!world.core.persistence.keeps_log(), "the file has another log");
    world.end(first, Ok(()));
    assert!(!world.writes_wait() && !owes_base(&world.core));
    assert_eq!(durable_offset(&world.core), Some(500));
    assert!(world.core.persistence.keeps_log());
    assert!(!World::synchronised("everysec").writes_wait());
}

/// A switchover waits for the base: as a primary, the node would refuse writes if it failed.
#[test]
fn a_file_is_owed_from_a_full_sync_until_its_base_whatever_the_policy_is() {
    for policy in ["always", "everysec"] {
        let mut world = World::synchronised(policy);
        let first = world.begun().unwrap();
        assert!(owes_file(&world.core), "{policy}");
        world.end(first, Ok(()));
        assert!(!owes_file(&world.core), "{policy}");
    }
}

#[test]
fn a_first_base_that_fails_is_tried_again_and_nothing_is_acknowledged_meanwhile() {
    for policy in ["always", "everysec"] {
        let mut world = World::synchronised(policy);
        for rest_ms in [1000, 2000, 4000] {
            let attempt = world.begun().unwrap();
            world.end(attempt, Err("No space left on device"));
            assert!(matches!(world.disk.try_iter().last(), Some(ToDisk::Close)));
            assert!(lacks_first_base(&world.core) && refuse_write(&world.core).is_some());
            assert!(!world.writes_wait(), "who is refused need not wait");
            world.turn(rest_ms - 1);
            assert_eq!(world.begun(), None);
            world.turn(1);
        }
        let attempt = world.begun().unwrap();
        assert!(refuse_write(&world.core).is_some());
        world.end(attempt, Ok(()));
        assert!(refuse_write(&world.core).is_none() && !lacks_first_base(&world.core));
    }
}

#[test]
fn the_end_of_a_rewrite_that_was_given_up_is_not_that_of_the_next() {
    let mut world = World::synchronised("always");
    let old = world.begun().unwrap();
    world.take_new_data();
    let new = world.begun().unwrap();
    world.end(old, Ok(()));
    assert!(lacks_first_base(&world.core) && world.writes_wait());
    world.end(new, Ok(()));
    assert!(!lacks_first_base(&world.core));
}

#[test]
fn who_switches_the_file_on_writes_on_although_it_cannot_be_begun() {
    let mut world = World::new("always");
    set(&mut world.core, "appendonly", "yes");
    world.turn(0);
    let attempt = world.begun().unwrap();
    assert!(!world.writes_wait());
    world.end(attempt, Err("No space left on device"));
    assert!(refuse_write(&world.core).is_none() && !world.core.log.holds_replies());
    world.turn(1000);
    let attempt = world.begun().unwrap();
    world.end(attempt, Ok(()));
    // From now on the durability guarantee applies.
    world.take_new_data();
    assert!(world.writes_wait());
}

#[test]
fn who_switches_a_file_off_that_cannot_be_written_may_write() {
    let mut world = World::synchronised("always");
    let attempt = world.begun().unwrap();
    world.end(attempt, Err("No space left on device"));
    assert!(refuse_write(&world.core).is_some());
    set(&mut world.core, "appendonly", "no");
    world.turn(100);
    assert!(refuse_write(&world.core).is_none() && !world.writes_wait());
}

/// BGREWRITEAOF may be pending at that moment.
#[test]
fn a_set_whose_first_base_was_given_up_is_never_gone_on_with() {
    let mut world = World::synchronised("everysec");
    world.begun();
    want_rewrite(&mut world.core);
    set(&mut world.core, "appendonly", "no");
    world.turn(0);
    let requests: Vec<ToDisk> = world.disk.try_iter().collect();
    assert!(requests.iter().any(|request| matches!(request, ToDisk::Close)));
    assert!(!requests.iter().any(|request| matches!(request, ToDisk::NextIncrement { .. })));
}

#[test]
fn a_replica_that_discarded_its_data_leaves_its_files_and_its_mark_alone() {
    let mut world = World::new("everysec");
    world.core.persistence.mark.begin(true, true);
    set(&mut world.core, "save", "1 1");
    world.core.changes_since_save = 1;
    world.core.memory.has_discarded = true;
    want_rewrite(&mut world.core);
    world.turn(2000);
    assert!(!world.core.persistence.is_rewriting() && !world.core.persistence.save.is_running());
    assert!(crate::engine::persistence::save::save_now(&mut world.core).is_err());
    assert!(refuse_write(&world.core).is_none(), "it is no disk fault");

    crate::engine::shutdown::on_signal(&mut world.core, false);
    (0..3).for_each(|_| crate::engine::shutdown::on_turn(&mut world.core));
    let requests: Vec<ToDisk> = world.disk.try_iter().collect();
    assert!(matches!(requests.last(), Some(ToDisk::Stop { .. })));
    assert!(!requests.iter().any(|request| matches!(request, ToDisk::Mark { .. })));
    assert!(!crate::disk::snapshot_path(&world.core.config).exists());
}
