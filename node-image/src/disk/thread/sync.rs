//! When the disk thread syncs, and the background thread that keeps slow calls off it.
//!
//! ```text
//!   always     write, fsync, Synced                          on the disk thread
//!   everysec   write, Written    write, Written    ...       on the disk thread
//!                     fsync ─────────────────> Synced        on the background thread
//!   no         write, Written                                on the disk thread
//! ```

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use super::Disk;
use crate::base::durable;
use crate::base::latency_event::Event;
use crate::config::{Config, Name, cpu_affinity};
use crate::disk::aof_files::{AofError, AofSet, BackgroundSync};
use crate::disk::{Fsync, ToDisk};
use crate::messages::bus::ToBus;
use crate::messages::disk::FromDisk;
use crate::messages::{Outbox, ToCore, mailbox};

const SYNC_EVERY: Duration = Duration::from_secs(1);
/// Appends wait for a running fsync once they are this far ahead of it. The loader accepts a hole
/// only near the end of a file.
const AHEAD_BYTES_MAX: u64 = 64 << 20;

/// Work for the background thread.
pub(crate) type Job = Box<dyn FnOnce() + Send>;

/// A background fsync, and the offset of the log that it covers.
pub(super) struct Syncing {
    sync: Arc<BackgroundSync>,
    offset: u64,
    /// The file ended inside a batch, because the disk had rejected the rest.
    is_torn: bool,
}

/// Starts the thread. It runs its jobs in order.
pub(crate) fn start_background(config: Arc<Config>) -> std::io::Result<Outbox<Job>> {
    let (outbox, jobs) = mailbox::<Job>(None);
    let run = move || {
        cpu_affinity::bind(&config, Name::BioCpulist);
        jobs.iter().for_each(|job| job());
    };
    std::thread::Builder::new().name("fsync".into()).spawn(run).map(|_| outbox)
}

impl Disk {
    pub(super) fn in_background(&self, job: impl FnOnce() + Send + 'static) {
        self.setup.background.send(Box::new(job));
    }

    /// Returns when all earlier jobs are done.
    pub(super) fn await_background(&self) {
        let (done, wait) = channel::<()>();
        self.in_background(move || drop(done));
        let _ = wait.recv();
    }

    pub(super) fn publish(&self, run: u64, temporary: PathBuf, path: PathBuf) {
        let core = self.setup.core.clone();
        self.in_background(move || {
            let published = durable::publish(&temporary, &path);
            let result = published.map_err(|error| format!("{}: {error}", path.display()));
            core.send(ToCore::Disk(FromDisk::Published { run, result }));
        });
    }

    pub(super) fn write_fence(&self, token: u64) {
        let (path, bus) = (self.setup.fence.clone(), self.setup.bus.clone());
        self.in_background(move || {
            let written = durable::replace(&path, format!("{token}\n").as_bytes());
            if let Err(error) = &written {
                tracing::error!("failed to write {}: {error}", path.display());
            }
            bus.send(ToBus::Fenced { token, durable: written.is_ok() });
        });
    }

    /// Everything in the file is durable.
    pub(super) fn is_synced(&self) -> bool {
        !self.unsynced && self.syncing.is_none()
    }

    /// Time until the next fsync of `everysec` is due, if one is waited for.
    pub(super) fn until_sync(&self) -> Option<Duration> {
        let waits = self.fsync == Fsync::EverySecond && self.unsynced && self.syncing.is_none();
        (waits && self.failed.is_none())
            .then(|| SYNC_EVERY.saturating_sub(self.last_sync.elapsed()))
    }

    /// Advances the synced offset after a turn that had no bytes for the file.
    pub(super) fn synced_when_clean(&mut self) {
        if self.is_synced() && self.synced_end != self.pending_end {
            self.synced();
        }
    }

    pub(super) fn sync_when_due(&mut self) {
        if let (Some(Syncing { sync, .. }), Some(set)) = (&self.syncing, &self.set)
            && (sync.is_done() || set.bytes_since(sync) > AHEAD_BYTES_MAX)
        {
            self.finish_sync();
            self.report_sizes();
        }
        match self.fsync {
            Fsync::Always if self.unsynced => {
                self.sync();
                self.report_sizes();
            }
            Fsync::EverySecond if self.until_sync() == Some(Duration::ZERO) => self.begin_sync(),
            // Automatic rewrites depend on the size.
            Fsync::No if self.unsynced && self.last_sync.elapsed() >= SYNC_EVERY => {
                self.last_sync = Instant::now();
                self.report_sizes();
            }
            _ => {}
        }
    }

    pub(super) fn begin_sync(&mut self) {
        let Some(set) = &self.set else { return };
        let (sync, own) = (Arc::new(set.begin_sync()), self.setup.own.clone());
        let (offset, is_torn) = (self.written_end, !self.pending.is_empty());
        self.syncing = Some(Syncing { sync: Arc::clone(&sync), offset, is_torn });
        self.unsynced = false;
        self.last_sync = Instant::now();
        self.in_background(move || {
            sync.run();
            own.send(ToDisk::SyncEnded);
        });
    }

    /// Waits for the background fsync, if there is one.
    pub(super) fn finish_sync(&mut self) {
        let (Some(syncing), Some(set)) = (self.syncing.take(), &self.set) else { return };
        if self.failed.is_some() || !self.succeeded(set.finish_sync(&syncing.sync)) {
            return;
        }
        self.durable_bytes = (!syncing.is_torn).then_some(syncing.sync.bytes);
        // If nothing was written since, it also covers later log entries that the file omits.
        self.synced_end = if self.unsynced { syncing.offset } else { self.written_end };
        self.report(FromDisk::Synced { offset: self.synced_end });
    }

    /// Syncs on this thread.
    pub(super) fn sync(&mut self) {
        self.finish_sync();
        let Some(set) = &mut self.set else { return };
        if self.failed.is_some() || !self.unsynced {
            return;
        }
        let began = Instant::now();
        self.last_sync = began;
        let result = set.sync();
        if self.fsync == Fsync::Always {
            self.report_long(Event::AofFsync, began);
        }
        if self.succeeded(result) {
            self.synced();
        }
    }

    /// Handles an fsync that failed, or whose file was deleted.
    fn succeeded(&mut self, result: Result<(), AofError>) -> bool {
        match result {
            Ok(()) if self.set.as_ref().is_some_and(AofSet::has_vanished) => {
                self.leave_set();
                self.report(FromDisk::Vanished);
            }
            Ok(()) => return true,
            Err(error) => self.fail(&error),
        }
        false
    }

    /// Records a successful fsync. It does not cover bytes that the disk has rejected, so replies
    /// that depend on them keep waiting.
    pub(super) fn synced(&mut self) {
        self.unsynced = false;
        if self.pending.is_empty() {
            self.synced_end = self.pending_end;
            self.report(FromDisk::Synced { offset: self.synced_end });
        }
    }
}
