//! One attempt to migrate slots, from the first key to the change of ownership.
//!
//! ```text
//!   command thread ──chunk────> this thread ──FEED──> target      only a few FEEDs in flight
//!                  <──progress─             <──OK────
//! ```
//!
//! This thread converts values into requests, sends them and waits for the target, so that neither
//! command thread has to. `holdfast_cluster::slot_handoff` decides each step of the ownership
//! transfer. If the target falls silent, `job.rs` resolves the outcome.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{Receiver, RecvTimeoutError, TryRecvError, channel};
use std::time::{Duration, Instant};

use holdfast_cluster::TransitChange;
use holdfast_cluster::slot_handoff::{SourceEvent, SourceState, Step};
use holdfast_store::Limits;
use holdfast_wire::resp::Value;
use holdfast_wire::resp::request::encode_into;
use holdfast_wire::slot::SlotSet;

use super::functions::LibraryCopy;
use super::job::{Channels, JobError, connect, open_again, settle, slot_words};
use super::key_commands;
use super::replica_acks::{ClaimPermit, TargetReplicaAck, UnacknowledgedSince};
use super::stream::{MigrationStream, PATIENCE};
use crate::base::clock::unix_ms;
use crate::messages::disk::SnapshotEntry;
use crate::messages::migration::flow_control::Flow;
use crate::messages::migration::progress::Job;
use crate::messages::migration::{ExportChunk, KeyRequest, Libraries};
use crate::messages::shared::migration_held_at;
use crate::net::peer::{Peer, PeerError};

/// While keys are still to come nobody waits for changes, and they gather for so long: each FEED
/// wakes the target and its replicas.
const GATHER_FOR: Duration = Duration::from_millis(2);

/// With so little on its way the slots may be closed: the rest takes a moment.
const NEARLY_DONE_BYTES: usize = 64 * 1024;

/// How long the target may take for that rest before clients are served here again. Each time it
/// may take as much longer, or a target far away would never get the slots; and in between they are
/// served for so many times as long.
const CLOSED_FOR: Duration = Duration::from_millis(10);
const SERVED_BETWEEN: u32 = 20;

/// How long the target may say that it is still busy with the slots' past.
const CLEANING_PATIENCE: Duration = Duration::from_mins(1);

/// How long the target's replica may take to have the last of it, while the slots are closed, when
/// it was quick before.
const QUICK_REPLICA_MS: &str = "10";

/// After a refusal, before the slots are closed again; grows with each.
const AGAIN_AFTER: Duration = Duration::from_millis(30);
/// After a replica of this node kept it from giving its word: until then it can hand over to
/// others.
const HEARD_AGAIN_AFTER: Duration = Duration::from_secs(2);
const REFUSALS_MAX: u32 = 50;

/// Between two looks at what the threads have to say, and two signs of life.
const LOOK_EVERY: Duration = Duration::from_millis(5);
const SPEAK_EVERY: Duration = Duration::from_secs(1);

/// See the head of this file.
pub(super) struct Transfer<'a> {
    line: MigrationStream<'a>,
    slots: SlotSet,
    feed: Receiver<ExportChunk>,
    limits: Limits,
    libraries: &'a mut LibraryCopy,
    course: SourceState,
    is_walked: bool,
    /// Since when no change follows, for the slots are closed.
    closed: Option<Instant>,
    /// How long they may be this time.
    closed_for: Duration,
    /// The word that the target may claim, while it is being given.
    leave: Option<ClaimPermit>,
    unheard: UnacknowledgedSince,
    /// The target's replica.
    second: TargetReplicaAck,
    refusals: u32,
    close_after: Instant,
}

impl<'a> Transfer<'a> {
    /// Moves the slots; when it fails they are served here.
    pub(super) fn run(
        job: &'a Job,
        road: &'a Channels,
        slots: SlotSet,
        libraries: &'a mut LibraryCopy,
    ) -> Result<(), JobError> {
        libraries.set_source(Libraries::default());
        let mut peer = connect(road, job.target, PATIENCE)?;
        take_in(job, &mut peer, &slots)?;
        let (sender, feed) = channel();
        let maxmemory = road.shared.config.load().size(crate::config::Name::Maxmemory);
        let flow = Arc::new(Flow::new(maxmemory));
        let begun = road.ask_core(|reply| KeyRequest::Export {
            job: job.number,
            slots: slots.clone(),
            feed: sender,
            flow: Arc::clone(&flow),
            reply,
        })?;
        let (keys, limits) =
            begun.map_err(|reason| JobError::Refused { what: "read the keys", reason })?;
        job.keys_total.store(job.keys_moved.load(Relaxed) + keys, Relaxed);
        let mut transfer = Transfer {
            line: MigrationStream::new(job, road, peer, flow),
            slots,
            feed,
            limits,
            libraries,
            course: SourceState::Flowing,
            is_walked: false,
            closed: None,
            closed_for: CLOSED_FOR,
            leave: None,
            unheard: UnacknowledgedSince::default(),
            second: TargetReplicaAck::default(),
            refusals: 0,
            close_after: Instant::now(),
        };
        let result = transfer.pump();
        let result = transfer.end(result);
        road.order(KeyRequest::End { job: job.number });
        if result.is_err() {
            transfer.line.abandon();
        }
        result
    }

    /// Whatever happened, it is known afterwards whose the slots are.
    fn end(&mut self, result: Result<(), JobError>) -> Result<(), JobError> {
        let (job, road) = (self.line.job, self.line.road);
        match self.course.on(SourceEvent::GiveUp) {
            Step::Revoke | Step::Open => open_again(job, road, &self.slots),
            Step::AskOutcome => settle(job, road, &self.slots, &mut self.course),
            _ => {}
        }
        match self.course {
            SourceState::Moved => Ok(()),
            _ => result.and(Err(JobError::NotTaken)),
        }
    }

    fn pump(&mut self) -> Result<(), JobError> {
        while !matches!(self.course, SourceState::Bound | SourceState::Moved | SourceState::Stayed)
        {
            if self.line.job.is_cancelled() {
                return Err(JobError::Cancelled);
            }
            match self.next_piece()? {
                Some(piece) => self.pass_on(piece)?,
                None if self.line.hurries => {}
                None if self.line.is_flushed() && !self.line.is_idle() => self.line.hear()?,
                None if !self.is_walked && self.line.spoke.elapsed() < GATHER_FOR => {
                    std::thread::sleep(GATHER_FOR);
                }
                None => self.line.flush()?,
            }
            if self.line.spoke.elapsed() >= SPEAK_EVERY {
                self.line.feed()?;
            }
            self.decide()?;
        }
        Ok(())
    }

    /// The next piece; waits for one only when nothing else is to be done.
    fn next_piece(&mut self) -> Result<Option<ExportChunk>, JobError> {
        // Once the slots are closed the core has the last word, however long the target is silent.
        if self.line.is_idle() || self.line.hurries {
            return match self.feed.recv_timeout(LOOK_EVERY) {
                Ok(piece) => Ok(Some(piece)),
                Err(RecvTimeoutError::Timeout) => Ok(None),
                Err(RecvTimeoutError::Disconnected) => Err(JobError::Deaf),
            };
        }
        match self.feed.try_recv() {
            Ok(piece) => Ok(Some(piece)),
            Err(TryRecvError::Empty) => Ok(None),
            Err(TryRecvError::Disconnected) => Err(JobError::Deaf),
        }
    }

    fn pass_on(&mut self, piece: ExportChunk) -> Result<(), JobError> {
        let line = &mut self.line;
        match piece {
            ExportChunk::Keys(entries, bytes) => {
                line.flow.streams(bytes);
                for entry in &entries {
                    line.spare_target()?;
                    build(line, entry, &self.limits)?;
                    line.weight.keys += 1;
                }
                line.weight.bytes += bytes;
            }
            ExportChunk::Read(entries, bytes) => {
                entries.iter().try_for_each(|entry| build(line, entry, &self.limits))?;
                line.weight.changes += bytes;
            }
            ExportChunk::Effects(db, bytes) => {
                line.select(db)?;
                line.effects(&bytes)?;
            }
            ExportChunk::Libraries(libraries) => self.libraries.set_source(libraries),
            ExportChunk::Walked => {
                self.is_walked = true;
                let (name, left) = (&line.job.name, line.flow.bytes());
                tracing::info!("Slot migration {name}: all keys sent, {left} bytes in flight.");
                line.flow.only_changes(unix_ms() as i64);
            }
            ExportChunk::Last => self.closed = Some(Instant::now()),
            ExportChunk::Spoilt(reason) => return Err(JobError::Spoilt(reason)),
        }
        Ok(())
    }

    /// Takes the next step towards the hand-over when its time has come.
    fn decide(&mut self) -> Result<(), JobError> {
        let is_near = self.is_walked
            && self.line.flow.bytes() < NEARLY_DONE_BYTES
            && Instant::now() >= self.close_after
            && migration_held_at(&self.line.road.shared) != 1;
        match (self.course, self.closed) {
            (SourceState::Flowing, _) if is_near => self.ask_leave()?,
            (SourceState::Asking, _) if is_near => self.hear_leave()?,
            (SourceState::Closing(_), Some(since)) => {
                // The target obeys TAKE whatever became of the last requests: all of them must have
                // been taken before it is said.
                if !self.line.finish_until(since + self.closed_for)? {
                    self.serve_again(SourceEvent::TooSlow, "the target is not accepting data");
                    self.close_after = Instant::now() + self.closed_for * SERVED_BETWEEN;
                    self.closed_for += CLOSED_FOR;
                    return Ok(());
                }
                if !self.copy_libraries()? {
                    self.serve_again(SourceEvent::TooSlow, "the target lacks function libraries");
                    return Ok(());
                }
                while migration_held_at(&self.line.road.shared) == 2 {
                    std::thread::sleep(LOOK_EVERY);
                }
                if let Step::SayTake(epoch_max) = self.course.on(SourceEvent::AllSent) {
                    self.hand_over(epoch_max)?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// True when the target has the function libraries; false when it could not be reached, which
    /// is tried again without starting the keys over.
    fn copy_libraries(&mut self) -> Result<bool, JobError> {
        match self.libraries.update_target(self.line.job, self.line.road) {
            Err(JobError::Peer(_)) if self.refusals < REFUSALS_MAX => {
                self.try_later();
                Ok(false)
            }
            result => result.map(|()| true),
        }
    }

    fn ask_leave(&mut self) -> Result<(), JobError> {
        // Libraries first, so that the wait for the target's replica covers them.
        if self.copy_libraries()?
            && self.is_held_twice()?
            && self.course.on(SourceEvent::NearlyDone) == Step::AskLeave
        {
            let (job, road) = (self.line.job, self.line.road);
            self.leave = Some(ClaimPermit::ask(road, &self.slots, job.target));
        }
        Ok(())
    }

    fn hear_leave(&mut self) -> Result<(), JobError> {
        let road = self.line.road;
        let Some(leave) = &mut self.leave else { return Ok(()) };
        let Some(news) = leave.hear(road, &self.slots) else { return Ok(()) };
        let is_unheard = news == SourceEvent::MayNot && leave.is_unheard();
        let missing = leave.missing();
        self.leave = None;
        if self.course.on(news) == Step::Close {
            tracing::info!("Slot migration {}: transferring slot ownership.", self.line.job.name);
            self.unheard.ends();
            self.line.hurries = true;
            road.order(KeyRequest::Close { job: self.line.job.number });
            return Ok(());
        }
        // What could not be written is still in the node's mind, and would bind it.
        drop(road.transit(&self.slots, TransitChange::Stay));
        self.try_later();
        if !is_unheard {
            self.unheard.ends();
            return Ok(());
        }
        self.close_after = Instant::now() + HEARD_AGAIN_AFTER;
        self.unheard.goes_on(missing)
    }

    fn try_later(&mut self) {
        self.refusals += 1;
        // Two nodes that give slots to each other must not refuse each other for ever.
        let differs = u32::from(self.line.job.source.0.first().copied().unwrap_or(0) % 7) + 1;
        self.close_after = Instant::now() + AGAIN_AFTER * differs * self.refusals.min(8) / 4;
    }

    /// The slots do not change hands this time.
    fn serve_again(&mut self, news: SourceEvent, reason: &str) {
        tracing::info!("Slot migration {}: {reason}.", self.line.job.name);
        if self.course.on(news) == Step::Open {
            open_again(self.line.job, self.line.road, &self.slots);
        }
        self.closed = None;
        self.line.hurries = false;
    }

    /// Tells the target to take the slots and hears what comes of it.
    fn hand_over(&mut self, epoch_max: u64) -> Result<(), JobError> {
        let (mut bytes, wait) = (Vec::new(), self.second.quick_wait(QUICK_REPLICA_MS));
        if let Some(wait) = &wait {
            encode_into(&mut bytes, wait);
        }
        encode_into(&mut bytes, &["HOLDFAST", "TAKE", &epoch_max.to_string()]);
        self.line.peer.send(&bytes)?;
        if wait.is_some() {
            self.line.peer.answer()?;
        }
        match self.line.peer.answer()? {
            Value::Error(text) if text.starts_with(b"NOTNOW") => {
                let reason = String::from_utf8_lossy(&text).into_owned();
                self.serve_again(SourceEvent::NotNow, &reason);
                self.try_later();
                if self.refusals >= REFUSALS_MAX {
                    return Err(JobError::Refused { what: "transfer the slots", reason });
                }
            }
            // Whatever it says, the cluster tells; see `settle`.
            _ => {}
        }
        Ok(())
    }

    /// What is on two nodes should not be on one alone: the source deletes its copy right after the
    /// claim, so that before the slots are closed a replica of the target has what has come.
    fn is_held_twice(&mut self) -> Result<bool, JobError> {
        let line = &mut self.line;
        self.second.has_all(line.road, line.job.target, || {
            line.flush()?;
            line.hear_all()
        })
    }
}

/// Adds the requests that build a key.
fn build(
    line: &mut MigrationStream<'_>,
    entry: &SnapshotEntry,
    limits: &Limits,
) -> Result<(), PeerError> {
    let mut result = line.select(entry.db as usize);
    key_commands::build(entry, limits, &mut |words| {
        if result.is_ok() {
            result = line.request(words);
        }
    });
    result
}

/// Prepares the target. It may have to delete first what it still has of these slots.
fn take_in(job: &Job, peer: &mut Peer, slots: &SlotSet) -> Result<(), JobError> {
    let began = Instant::now();
    let mut words = slot_words("TAKEIN", job.source, slots);
    let unnamed = words.len();
    words.extend(["JOB".to_owned(), job.name.clone()]);
    loop {
        match peer.call(&words) {
            Err(PeerError::Refused(text)) if text.starts_with("TRYAGAIN") => {
                if job.is_cancelled() {
                    return Err(JobError::Cancelled);
                }
                if began.elapsed() >= CLEANING_PATIENCE {
                    return Err(PeerError::Refused(text).into());
                }
                std::thread::sleep(LOOK_EVERY);
            }
            // A target of an older version takes the name for slots.
            Err(PeerError::Refused(_)) if words.len() > unnamed => words.truncate(unnamed),
            answer => return Ok(answer.map(drop)?),
        }
    }
}
