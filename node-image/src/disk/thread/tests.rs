//! What the disk thread reports when the disk fails.

mod crashes;

use super::*;
use crate::disk::aof_files::tests::names;
use crate::messages::mailbox;

fn disk_in(dir: &std::path::Path) -> (Disk, Receiver<ToCore>) {
    let (core, reported) = mailbox(None);
    let setup = Setup {
        mark: dir.join("has-data"),
        fence: dir.join("fence-token"),
        core,
        bus: mailbox(None).0,
        conf_writer: mailbox(None).0,
        own: mailbox(None).0,
        // Without that thread a background fsync runs when its result is needed.
        background: mailbox(None).0,
        waiting_bytes: Arc::default(),
    };
    (Disk::new(setup, Arc::default()), reported)
}

struct World {
    disk: Disk,
    reported: Receiver<ToCore>,
    dir: tempfile::TempDir,
}

impl World {
    /// A thread's state, on this thread, with an empty set.
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let (mut disk, reported) = disk_in(dir.path());
        disk.take(ToDisk::Fsync(Fsync::Always));
        let set = Box::new(AofSet::open(names(dir.path()), None).unwrap());
        disk.take(ToDisk::Open { set, offset: 0 });
        Self { disk, reported, dir }
    }

    fn append(&mut self, end: u64) {
        let names = StreamNames { id: [b'a'; 40], second: None };
        let bytes = b"*1\r\n$4\r\nPING\r\n".to_vec();
        self.disk.take(ToDisk::Append {
            batch: Some(Batch { bytes, end, names, is_last: false, time_s: None }),
            end,
        });
    }

    /// Switches to a new incremental file that is a symlink to `device`.
    fn go_on_with(&mut self, device: &str) {
        let path = names(self.dir.path()).path("appendonly.aof.2.incr.aof");
        std::os::unix::fs::symlink(device, path).unwrap();
        self.disk.take(ToDisk::NextIncrement { attempt: 1 });
        self.reported();
    }

    /// The messages sent to the command thread, except latency reports.
    fn reported(&self) -> Vec<FromDisk> {
        let reported = self.reported.try_iter().filter_map(|message| match message {
            ToCore::Disk(FromDisk::Took { .. }) => None,
            ToCore::Disk(reported) => Some(reported),
            _ => None,
        });
        reported.collect()
    }

    fn increment_bytes(&self) -> u64 {
        let path = names(self.dir.path()).path("appendonly.aof.1.incr.aof");
        path.metadata().unwrap().len()
    }
}

/// When the disk fills up, half of the pending bytes may be written and synced.
#[test]
fn a_sync_says_nothing_of_what_the_disk_has_refused() {
    let mut world = World::new();
    world.append(14);
    world.disk.refused = true;
    world.disk.unsynced = true;
    world.disk.sync();
    let reported = world.reported();
    assert!(
        !reported.iter().any(|reported| matches!(reported, FromDisk::Synced { .. })),
        "{reported:?}"
    );
    world.disk.write();
    world.disk.sync();
    let reported = world.reported();
    assert!(matches!(&reported[..], [FromDisk::WriteResumed, FromDisk::Synced { offset: 14 }]));
}

#[test]
fn who_switches_the_file_off_on_a_full_disk_may_write_again() {
    let mut world = World::new();
    world.go_on_with("/dev/full");
    world.append(14);
    world.disk.write();
    assert!(matches!(&world.reported()[..], [FromDisk::WriteRefused(_)]));
    world.disk.take(ToDisk::Close);
    let reported = world.reported();
    assert!(matches!(reported.last(), Some(FromDisk::WriteResumed)), "{reported:?}");
    assert!(
        !reported.iter().any(|reported| matches!(reported, FromDisk::Synced { .. })),
        "{reported:?}"
    );
}

#[test]
fn a_set_that_cannot_begin_leaves_nothing_of_its_log_in_the_old_one() {
    let mut world = World::new();
    world.append(14);
    world.disk.write();
    world.disk.sync();
    let before = world.increment_bytes();
    let names = names(world.dir.path());
    std::fs::write(names.path("appendonly.aof.manifest"), b"damaged\n").unwrap();
    world.reported();
    world.disk.take(ToDisk::Begin { attempt: 7, names, offset: 500 });
    let reported = world.reported();
    assert!(matches!(
        &reported[..],
        [FromDisk::Begun, FromDisk::RewriteEnded { attempt: 7, result: Err(_) }]
    ));
    world.append(514);
    world.disk.write();
    assert_eq!(world.increment_bytes(), before);
}

/// The kernel reports a write error only once. A second fsync succeeds without the data.
#[test]
fn a_sync_that_fails_before_the_next_increment_is_final_like_any_other() {
    let mut world = World::new();
    world.go_on_with("/dev/null");
    world.append(14);
    world.disk.write();
    world.disk.take(ToDisk::NextIncrement { attempt: 2 });
    let reported = world.reported();
    assert!(
        reported.iter().any(|reported| matches!(reported, FromDisk::SyncFailed(_))),
        "{reported:?}"
    );
    assert!(
        !reported.iter().any(|reported| matches!(reported, FromDisk::Synced { .. })),
        "{reported:?}"
    );
}

#[test]
fn a_command_to_put_the_old_set_aside_that_comes_late_spares_the_new_one() {
    let mut world = World::new();
    let names = names(world.dir.path());
    world.disk.take(ToDisk::Close);
    world.disk.take(ToDisk::Condemn { names: names.clone() });
    assert!(matches!(world.reported().last(), Some(FromDisk::Condemned(Ok(())))));
    world.disk.take(ToDisk::Begin { attempt: 1, names: names.clone(), offset: 0 });
    let temporary = names.path("temp-1-rewriteaof-1.rdb");
    std::fs::write(&temporary, b"a base").unwrap();
    world.disk.take(ToDisk::AdoptBase { attempt: 1, temporary });
    world.disk.take(ToDisk::Condemn { names: names.clone() });
    assert!(matches!(world.reported().last(), Some(FromDisk::Condemned(Ok(())))));
    assert!(aof_files::exists(&names));
}

#[test]
fn a_background_fsync_covers_only_what_was_written_before_it() {
    let mut world = World::new();
    world.disk.take(ToDisk::Fsync(Fsync::No));
    world.append(14);
    world.disk.write();
    world.disk.begin_sync();
    world.append(28);
    world.disk.write();
    world.disk.finish_sync();
    let reported = format!("{:?}", world.reported());
    assert_eq!(reported, "[Written { offset: 14 }, Written { offset: 28 }, Synced { offset: 14 }]");
}

/// Under steady load no batch finds everything before it synced. The loader must still tell damage
/// to synced data from a tail that a power loss tore.
#[test]
fn a_page_that_is_lost_after_its_background_fsync_is_damage_and_not_a_torn_tail() {
    use crate::disk::load::{LoadOptions, Loader};
    for (is_finished, is_refused) in [(false, false), (true, true)] {
        let mut world = World::new();
        (1..400).for_each(|n| world.append(14 * n));
        world.disk.write();
        world.disk.begin_sync();
        world.append(14 * 400);
        world.disk.write();
        if is_finished {
            world.disk.finish_sync();
        }
        world.append(14 * 401);
        world.disk.write();
        let path = names(world.dir.path()).path("appendonly.aof.1.incr.aof");
        let mut bytes = std::fs::read(&path).unwrap();
        bytes[4096..8192].fill(0);
        std::fs::write(&path, bytes).unwrap();
        let limits = holdfast_store::Limits::new(holdfast_store::HashSeed([0; 16]));
        let mut loader = Loader::of([path].into(), LoadOptions { cut_torn_tail: true, limits });
        let error = std::iter::from_fn(|| loader.load_next().transpose()).find_map(Result::err);
        assert_eq!(error.is_some(), is_refused, "{error:?}");
    }
}

#[test]
fn the_size_is_reported_also_when_nothing_is_ever_synced() {
    let mut world = World::new();
    world.disk.take(ToDisk::Fsync(Fsync::No));
    world.append(14);
    world.disk.write();
    world.disk.last_sync -= Duration::from_secs(1);
    world.disk.sync_when_due();
    assert!(matches!(world.reported().last(), Some(FromDisk::Sizes { .. })));
}
