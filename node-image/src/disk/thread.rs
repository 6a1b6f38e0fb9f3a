//! The disk thread, which appends and syncs data.
//!
//! It processes its whole mailbox as one batch, so one fsync covers all appends in it (group
//! commit). nodes.conf has its own thread (`nodes_conf.rs`), so votes do not wait for data. Replies
//! wait for this thread's `write` under every policy, so slow work that need not be ordered with
//! the appends runs on a second thread (`sync.rs`).
//!
//! A rejected write (a full disk) is kept and retried. A failed fsync is final, because the state
//! of the disk is unknown afterwards: nothing more is acknowledged or persisted.

mod sync;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use holdfast_store::aof::batch::{BatchLine, StreamNames};

use super::aof_files::{self, AofError, AofNames, AofSet};
use super::batch_writer::Batch;
use super::nodes_conf::ToNodesConf;
use super::{Fsync, ToDisk};
use crate::base::durable;
use crate::base::latency_event::Event;
use crate::base::log_index::{Entry, LogIndex};
use crate::base::stats::Gauge;
use crate::messages::bus::ToBus;
use crate::messages::disk::FromDisk;
use crate::messages::{Outbox, ToCore};
use sync::{Job, Syncing};

pub(super) use sync::start_background;

/// Maximum messages handled before the batch is written.
const BATCH_MESSAGES_MAX: usize = 1024;
/// A batch of this size is written apart from its header, because a copy would cost more.
const UNCOPIED_BYTES: usize = 64 * 1024;
/// How long to wait before a refused write is tried again.
const RETRY_AFTER: Duration = Duration::from_millis(500);
/// Wake-up interval while idle.
const IDLE: Duration = Duration::from_mins(1);
/// How long shutdown waits for nodes.conf to be up to date.
const SETTLE: Duration = Duration::from_secs(1);

/// What the thread is given when it starts.
pub(crate) struct Setup {
    /// Full path of the `has-data` mark.
    pub mark: PathBuf,
    /// Full path of the highest fencing token.
    pub fence: PathBuf,
    /// Mailbox of the command thread.
    pub core: Outbox<ToCore>,
    /// Mailbox of the bus.
    pub bus: Outbox<ToBus>,
    /// Mailbox of the nodes.conf writer. It has no receiver outside cluster mode.
    pub conf_writer: Outbox<ToNodesConf>,
    /// This thread's own mailbox.
    pub own: Outbox<ToDisk>,
    /// Mailbox of the background thread.
    pub background: Outbox<Job>,
    /// Bytes that the command thread has sent for the AOF and that are not written yet.
    pub waiting_bytes: Arc<Gauge>,
}

/// Runs until [`ToDisk::Stop`] comes. `setup.own` must be the sending end of `mailbox`.
pub(super) fn run(setup: Setup, index: Arc<LogIndex>, mailbox: &Receiver<ToDisk>) {
    let mut disk = Disk::new(setup, index);
    loop {
        let mut message = disk.setup.own.await_own(mailbox, disk.timeout());
        let mut taken = 0;
        while let Some(next) = message {
            if let ToDisk::Stop { answer } = next {
                let (done, settled) = channel();
                disk.setup.conf_writer.send(ToNodesConf::Settle { done });
                let result = disk.stop();
                disk.await_background();
                // Even on a timeout, the next startup finds the newest text in the journal.
                let _ = settled.recv_timeout(SETTLE);
                // The requester may have stopped waiting.
                let _ = answer.send(result);
                return;
            }
            disk.take(next);
            taken += 1;
            message = if taken < BATCH_MESSAGES_MAX { mailbox.try_recv().ok() } else { None };
        }
        disk.write();
        disk.count_down();
        disk.sync_when_due();
    }
}

struct Disk {
    setup: Setup,
    set: Option<AofSet>,
    index: Arc<LogIndex>,
    fsync: Fsync,
    /// Bytes that are not in the file yet.
    pending: Vec<u8>,
    /// Bytes that were pending at the last update of `waiting_bytes`, or have arrived since.
    uncounted: usize,
    /// The effect log offset at the end of `pending`.
    pending_end: u64,
    written_end: u64,
    synced_end: u64,
    /// The file has bytes that no finished or running fsync covers.
    unsynced: bool,
    syncing: Option<Syncing>,
    /// Length of the increment at its last background fsync, until a batch has recorded it.
    durable_bytes: Option<u64>,
    last_sync: Instant,
    /// The last write was refused.
    refused: bool,
    /// An fsync failed. Nothing more is written or acknowledged.
    failed: Option<String>,
    /// The incremental file with which the running rewrite began.
    rewrite_from: Option<u64>,
    /// The replication IDs last written in a batch header.
    said: Option<StreamNames>,
    /// DEBUG AOF-FLUSH-SLEEP.
    rest: Duration,
}

impl Disk {
    fn new(setup: Setup, index: Arc<LogIndex>) -> Self {
        Disk {
            setup,
            set: None,
            index,
            fsync: Fsync::EverySecond,
            pending: Vec::new(),
            uncounted: 0,
            pending_end: 0,
            written_end: 0,
            synced_end: 0,
            unsynced: false,
            syncing: None,
            durable_bytes: None,
            last_sync: Instant::now(),
            refused: false,
            failed: None,
            rewrite_from: None,
            said: None,
            rest: Duration::ZERO,
        }
    }

    fn timeout(&self) -> Duration {
        if self.refused { RETRY_AFTER } else { self.until_sync().unwrap_or(IDLE) }
    }

    fn report(&self, message: FromDisk) {
        self.setup.core.send(ToCore::Disk(message));
    }

    fn take(&mut self, message: ToDisk) {
        match message {
            ToDisk::Fence { token } => self.write_fence(token),
            ToDisk::Mark { has_data } => self.write_mark(has_data),
            ToDisk::Append { batch, end } => {
                if let Some(batch) = batch {
                    self.append(batch);
                }
                self.pending_end = end;
            }
            ToDisk::Write { answer } => {
                self.write();
                let _ = answer.send(self.pending.is_empty() && self.failed.is_none());
            }
            ToDisk::Rest(time) => self.rest = time,
            ToDisk::Fsync(policy) => {
                self.fsync = policy;
                self.unsynced |= policy == Fsync::Always && self.set.is_some();
            }
            ToDisk::Open { set, offset } => {
                self.set = Some(*set);
                self.restart_at(offset);
                self.said = None;
                self.rewrite_from = None;
            }
            ToDisk::Begin { attempt, names, offset } => self.begin(attempt, names, offset),
            ToDisk::Condemn { names } => {
                // On a repeated request, the new data may already have its manifest.
                let is_over = self.set.as_ref().is_some_and(AofSet::is_named);
                let invalidated = if is_over { Ok(()) } else { aof_files::condemn(&names) };
                self.report(FromDisk::Condemned(invalidated.map_err(|error| error.to_string())));
            }
            // An active set has everything in the snapshot, and more.
            ToDisk::Retire { .. } if self.set.is_some() => {}
            ToDisk::Retire { names } => {
                if let Err(error) = aof_files::retire(&names) {
                    tracing::warn!(
                        "Failed to retire the old append only file after the snapshot: {error}"
                    );
                }
            }
            ToDisk::Close => self.close(),
            ToDisk::NextIncrement { attempt } => self.next_increment(attempt),
            ToDisk::AdoptBase { attempt, temporary } => self.adopt_base(attempt, &temporary),
            ToDisk::Publish { run, temporary, path } => self.publish(run, temporary, path),
            // It only wakes this thread.
            ToDisk::SyncEnded => {}
            // Taken out of the batch by `run`.
            ToDisk::Stop { .. } => {}
        }
    }

    fn append(&mut self, batch: Batch) {
        self.uncounted += batch.bytes.len();
        let Some(set) = &self.set else { return };
        let before = self.pending.len();
        let (increment, position) = (set.increment(), set.increment_bytes() + before as u64);
        self.index.note(Entry { increment, position, offset: self.pending_end });
        let is_durable_before = self.pending.is_empty() && self.is_synced();
        let line = BatchLine {
            bytes: batch.bytes.len(),
            end: batch.end,
            sum: crc32c::crc32c(&batch.bytes),
            names: (self.said != Some(batch.names)).then_some(batch.names),
            is_durable_before,
            durable_bytes: self.durable_bytes.take().filter(|_| !is_durable_before),
            is_last: batch.is_last,
        };
        if let Some(time_s) = batch.time_s {
            self.pending.extend_from_slice(format!("#TS:{time_s}\r\n").as_bytes());
        }
        line.write(&mut self.pending);
        let line_bytes = self.pending.len() - before;
        self.setup.waiting_bytes.add(line_bytes as i64);
        self.uncounted += line_bytes;
        self.said = Some(batch.names);
        if batch.bytes.len() >= UNCOPIED_BYTES && !self.refused {
            self.write();
            // Unless the disk has refused the header.
            if self.pending.is_empty() {
                self.pending = batch.bytes;
                return self.write();
            }
        }
        self.pending.extend_from_slice(&batch.bytes);
    }

    fn write_mark(&mut self, has_data: bool) {
        let path = &self.setup.mark;
        let written = if has_data {
            durable::replace(path, b"this node has held data\n")
        } else {
            durable::remove(path)
        };
        match written {
            Ok(()) => self.report(FromDisk::Marked { has_data }),
            Err(error) => {
                let text = format!("failed to write {}: {error}", path.display());
                tracing::error!("{text}");
                self.report(FromDisk::MarkFailed(text));
            }
        }
    }

    fn begin(&mut self, attempt: u64, names: AofNames, offset: u64) {
        // Even if the new set fails, later appends must not reach the old one.
        self.close();
        self.restart_at(offset);
        self.report(FromDisk::Begun);
        match AofSet::open_without_base(names) {
            Ok(set) => {
                self.rewrite_from = Some(set.increment());
                self.set = Some(set);
            }
            Err(error) => self.report_end(attempt, Err(error)),
        }
    }

    fn restart_at(&mut self, offset: u64) {
        (self.pending_end, self.written_end, self.synced_end) = (offset, offset, offset);
        self.index.clear();
    }

    fn close(&mut self) {
        self.write();
        self.sync();
        self.leave_set();
    }

    /// Stops appending to the set and drops the bytes that the disk rejected. Also reports the end
    /// of the write refusal, or the command thread would wait for it forever.
    fn leave_set(&mut self) {
        if let Some(set) = self.set.take() {
            set.end();
        }
        self.pending.clear();
        self.unsynced = false;
        self.syncing = None;
        self.durable_bytes = None;
        self.rewrite_from = None;
        self.said = None;
        if std::mem::take(&mut self.refused) {
            self.report(FromDisk::WriteResumed);
        }
    }

    fn next_increment(&mut self, attempt: u64) {
        self.write();
        self.finish_sync();
        let next = match &mut self.set {
            _ if self.refused || self.failed.is_some() => Err(AofError::Refused),
            None => Err(AofError::Off),
            Some(set) => set.next_increment().map(|()| set.increment()),
        };
        match next {
            Ok(increment) => {
                self.rewrite_from = Some(increment);
                self.said = None;
                self.durable_bytes = None;
                self.synced();
            }
            Err(error) => self.report_end(attempt, Err(error)),
        }
    }

    fn adopt_base(&mut self, attempt: u64, temporary: &std::path::Path) {
        let replaced = self.set.as_ref().map(AofSet::pin_files);
        let result = match (&mut self.set, self.rewrite_from.take()) {
            _ if self.failed.is_some() => Err(AofError::Refused),
            (Some(set), Some(from)) => {
                set.adopt_base(temporary, from).inspect(|()| self.index.forget_before(from))
            }
            _ => Err(AofError::Off),
        };
        if result.is_err() {
            // No manifest lists the file, so it only wastes space.
            drop(std::fs::remove_file(temporary));
        }
        self.in_background(move || drop(replaced));
        self.report_end(attempt, result);
        self.report_sizes();
    }

    fn report_end(&mut self, attempt: u64, result: Result<(), AofError>) {
        if let Err(error) = &result
            && error.is_final()
        {
            self.fail(error);
        }
        let result = result.map_err(|error| error.to_string());
        self.report(FromDisk::RewriteEnded { attempt, result });
    }

    /// Enters the failed state. What is on disk is unknown, so nothing more is acknowledged.
    fn fail(&mut self, error: &AofError) {
        let text = error.to_string();
        tracing::error!("{text}");
        self.failed = Some(text.clone());
        self.setup.conf_writer.send(ToNodesConf::DiskFailed);
        self.report(FromDisk::SyncFailed(text));
    }

    fn report_sizes(&self) {
        if let Some(set) = &self.set {
            let (bytes, base_bytes) = set.sizes();
            self.report(FromDisk::Sizes { bytes, base_bytes });
        }
    }

    /// Writes `pending` to the file.
    fn write(&mut self) {
        let Some(set) = &mut self.set else { return };
        if self.failed.is_some() {
            return;
        }
        if self.pending.is_empty() {
            self.written();
            self.synced_when_clean();
            return;
        }
        std::thread::sleep(self.rest);
        let began = Instant::now();
        let appended = set.append(&self.pending);
        self.report_long(Event::AofWrite, began);
        match appended {
            Ok(()) => {
                self.pending.clear();
                self.unsynced = true;
                if std::mem::take(&mut self.refused) {
                    tracing::info!("The append only file is writable again");
                    self.report(FromDisk::WriteResumed);
                }
                self.written();
            }
            Err((written, error)) => {
                self.pending.drain(..written);
                self.unsynced |= written > 0;
                if !std::mem::replace(&mut self.refused, true) {
                    tracing::error!("failed to write the append only file: {error}");
                }
                self.report(FromDisk::WriteRefused(error.to_string()));
            }
        }
    }

    /// Reports that nothing is pending. Under `always`, only the following fsync is reported.
    fn written(&mut self) {
        let is_new = std::mem::replace(&mut self.written_end, self.pending_end) != self.pending_end;
        if is_new && self.fsync != Fsync::Always {
            self.report(FromDisk::Written { offset: self.written_end });
        }
    }

    /// Reports the duration of an operation that took 1 ms or longer.
    fn report_long(&self, event: Event, began: Instant) {
        let time = began.elapsed();
        if time >= Duration::from_millis(1) {
            self.report(FromDisk::Took { event, time });
        }
    }

    /// Subtracts from `waiting_bytes` what was written or dropped.
    fn count_down(&mut self) {
        let gone = self.uncounted - self.pending.len();
        self.setup.waiting_bytes.add(-(gone as i64));
        self.uncounted = self.pending.len();
    }

    fn stop(&mut self) -> Result<(), String> {
        self.write();
        self.sync();
        match &self.failed {
            Some(error) => Err(error.clone()),
            None if self.refused => Err("the disk is rejecting writes".to_owned()),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests;
