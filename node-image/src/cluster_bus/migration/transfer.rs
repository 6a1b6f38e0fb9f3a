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
use holdfast_store::rdb::saved_len;
use holdfast_wire::resp::Value;
use holdfast_wire::resp::request::encode_into;
use holdfast_wire::slot::{SlotSet, key_slot};

use super::job::{Channels, JobError, connect, open_again, settle, slot_tokens};
use super::replica_acks::{ClaimPermit, TargetReplicaAck, UnacknowledgedSince};
use super::state::StateCopy;
use super::stream::{MigrationStream, TIMEOUT};
use crate::base::buffer_budget::PAYLOAD_FACTOR_MAX;
use crate::base::clock::unix_ms;
use crate::base::error_reply::ReplyKind;
use crate::config::allocator;
use crate::messages::disk::SnapshotEntry;
use crate::messages::migration::flow_control::Flow;
use crate::messages::migration::progress::Job;
use crate::messages::migration::{ExportChunk, KeyRequest, Libraries};
use crate::messages::shared::migration_held_at;
use crate::net::key_commands::{self, Groups};
use crate::net::peer::{Peer, PeerError};

/// While keys remain to be sent, changes are not urgent and are batched for this long, because each
/// FEED wakes the target and its replicas.
const GATHER_FOR: Duration = Duration::from_millis(2);

/// A request from this size needs a check of the free memory.
const LARGE_REQUEST_BYTES: usize = 1 << 20;
/// How long it waits for that memory.
const MEMORY_TIMEOUT: Duration = Duration::from_secs(1);

/// With less than this in flight the slots may be closed, because the rest is sent quickly.
const NEARLY_DONE_BYTES: usize = 64 * 1024;

/// How long the target may take for that rest before the slots are reopened here. The limit grows
/// by this much on each try, or a distant target would never get the slots. Between tries, the
/// slots are served for `SERVED_BETWEEN` times as long.
const CLOSED_FOR: Duration = Duration::from_millis(10);
const SERVED_BETWEEN: u32 = 20;

/// How long the target may report that it is still deleting old keys of the slots.
const CLEANING_TIMEOUT: Duration = Duration::from_mins(1);

/// How long to wait for the target's replica to get the last writes while the slots are closed.
/// Applies only if it caught up quickly before.
const QUICK_REPLICA_MS: &str = "10";

/// Delay after a refusal before the slots are closed again. It grows with each refusal.
const AGAIN_AFTER: Duration = Duration::from_millis(30);
/// Delay after a replica of this node blocked the claim permit. Meanwhile the node can switch over
/// to its other replicas.
const HEARD_AGAIN_AFTER: Duration = Duration::from_secs(2);
const REFUSALS_MAX: u32 = 50;

/// The polling interval for other threads' messages, and the keepalive interval.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
const SPEAK_EVERY: Duration = Duration::from_secs(1);

/// The state of one attempt. See the module documentation.
pub(super) struct Transfer<'a> {
    line: MigrationStream<'a>,
    slots: SlotSet,
    feed: Receiver<ExportChunk>,
    limits: Limits,
    state: &'a mut StateCopy,
    course: SourceState,
    is_walked: bool,
    /// When the slots were closed. No change follows after that.
    closed: Option<Instant>,
    /// How long they may stay closed on this try.
    closed_for: Duration,
    /// The target's claim permit, while it is being obtained.
    permit: Option<ClaimPermit>,
    unheard: UnacknowledgedSince,
    /// The target's replica.
    second: TargetReplicaAck,
    refusals: u32,
    close_after: Instant,
}

impl<'a> Transfer<'a> {
    /// Moves the slots. On failure they are still served here.
    pub(super) fn run(
        job: &'a Job,
        road: &'a Channels,
        slots: SlotSet,
        state: &'a mut StateCopy,
    ) -> Result<(), JobError> {
        state.libraries.set_source(Libraries::default());
        let mut peer = connect(road, job.target, TIMEOUT)?;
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
            state,
            course: SourceState::Flowing,
            is_walked: false,
            closed: None,
            closed_for: CLOSED_FOR,
            permit: None,
            unheard: UnacknowledgedSince::default(),
            second: TargetReplicaAck::default(),
            refusals: 0,
            close_after: Instant::now(),
        };
        let result = transfer.pump();
        let result = transfer.end(result);
        // After `End`, the values that are still queued would count nowhere.
        drop(transfer.feed);
        road.request(KeyRequest::End { job: job.number });
        if result.is_err() {
            transfer.line.abandon();
        }
        result
    }

    /// Ends the attempt. Whatever the result, the slots' owner is known afterwards.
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
            check_unspoilt(&self.line)?;
            match self.next_chunk()? {
                Some(chunk) => self.pass_on(chunk)?,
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

    /// Returns the next chunk. Blocks only if there is nothing else to do.
    fn next_chunk(&mut self) -> Result<Option<ExportChunk>, JobError> {
        // Once the slots are closed, wait for the command thread even if the target is silent.
        if self.line.is_idle() || self.line.hurries {
            return match self.feed.recv_timeout(POLL_INTERVAL) {
                Ok(chunk) => Ok(Some(chunk)),
                Err(RecvTimeoutError::Timeout) => Ok(None),
                Err(RecvTimeoutError::Disconnected) => Err(JobError::Deaf),
            };
        }
        match self.feed.try_recv() {
            Ok(chunk) => Ok(Some(chunk)),
            Err(TryRecvError::Empty) => Ok(None),
            Err(TryRecvError::Disconnected) => Err(JobError::Deaf),
        }
    }

    fn pass_on(&mut self, chunk: ExportChunk) -> Result<(), JobError> {
        let line = &mut self.line;
        match chunk {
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
            ExportChunk::Libraries(libraries) => self.state.libraries.set_source(libraries),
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

    /// Takes the next step of the ownership transfer, if one is due.
    fn decide(&mut self) -> Result<(), JobError> {
        let is_near = self.is_walked
            && self.line.flow.bytes() < NEARLY_DONE_BYTES
            && Instant::now() >= self.close_after
            && migration_held_at(&self.line.road.shared) != 1;
        match (self.course, self.closed) {
            (SourceState::Flowing, _) if is_near => self.ask_permit()?,
            (SourceState::Asking, _) if is_near => self.poll_permit()?,
            (SourceState::Closing(_), Some(since)) => {
                // The target executes TAKE even if the preceding requests failed, so all of them
                // must be acknowledged before it is sent.
                if !self.line.finish_until(since + self.closed_for)? {
                    self.serve_again(SourceEvent::TooSlow, "the target is not accepting data");
                    self.close_after = Instant::now() + self.closed_for * SERVED_BETWEEN;
                    self.closed_for += CLOSED_FOR;
                    return Ok(());
                }
                if !self.copy_state()? {
                    self.serve_again(SourceEvent::TooSlow, "the target lacks function libraries");
                    return Ok(());
                }
                self.hold_at(2);
                // `settle` would take their absence for the target's claim.
                if !self.slots.is_subset(&self.line.job.remaining_slots()) {
                    return Err(JobError::Spoilt("some of the slots were given away meanwhile"));
                }
                if let Step::SayTake(epoch_max) = self.course.on(SourceEvent::AllSent) {
                    self.transfer_ownership(epoch_max)?;
                }
                if self.course == SourceState::Bound {
                    self.hold_at(5);
                    self.hold_at(6);
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn hold_at(&self, stage: u8) {
        while migration_held_at(&self.line.road.shared) == stage {
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// True when the target has all that is not a key; false when it could not be reached, which
    /// is tried again without starting the keys over.
    fn copy_state(&mut self) -> Result<bool, JobError> {
        match self.state.update_target(self.line.job, self.line.road) {
            Err(JobError::Peer(_)) if self.refusals < REFUSALS_MAX => {
                self.try_later();
                Ok(false)
            }
            result => result.map(|()| true),
        }
    }

    fn ask_permit(&mut self) -> Result<(), JobError> {
        // Libraries first, so that the wait for the target's replica covers them.
        if self.copy_state()?
            && self.is_held_twice()?
            && self.course.on(SourceEvent::NearlyDone) == Step::AskLeave
        {
            let (job, road) = (self.line.job, self.line.road);
            self.permit = Some(ClaimPermit::ask(road, &self.slots, job.target));
        }
        Ok(())
    }

    fn poll_permit(&mut self) -> Result<(), JobError> {
        let road = self.line.road;
        let Some(permit) = &mut self.permit else { return Ok(()) };
        let Some(news) = permit.hear(road, &self.slots) else { return Ok(()) };
        let is_unheard = news == SourceEvent::MayNot && permit.is_unheard();
        let missing = permit.missing();
        self.permit = None;
        if self.course.on(news) == Step::Close {
            tracing::info!("Slot migration {}: transferring slot ownership.", self.line.job.name);
            self.unheard.ends();
            self.line.hurries = true;
            road.request(KeyRequest::Close { job: self.line.job.number });
            return Ok(());
        }
        // A permit that could not be persisted is still in memory, and would bind the node.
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
        // Vary the delay, so that two nodes migrating to each other do not collide forever.
        let differs = u32::from(self.line.job.source.0.first().copied().unwrap_or(0) % 7) + 1;
        self.close_after = Instant::now() + AGAIN_AFTER * differs * self.refusals.min(8) / 4;
    }

    /// Gives up this try at the transfer and reopens the slots.
    fn serve_again(&mut self, news: SourceEvent, reason: &str) {
        tracing::info!("Slot migration {}: {reason}.", self.line.job.name);
        if self.course.on(news) == Step::Open {
            open_again(self.line.job, self.line.road, &self.slots);
        }
        self.closed = None;
        self.line.hurries = false;
    }

    /// Sends TAKE to the target and handles the reply.
    fn transfer_ownership(&mut self, epoch_max: u64) -> Result<(), JobError> {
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
            Value::Error(text) if ReplyKind::of(&text) == ReplyKind::ClaimRefused => {
                let reason = String::from_utf8_lossy(&text).into_owned();
                self.serve_again(SourceEvent::NotNow, &reason);
                self.try_later();
                if self.refusals >= REFUSALS_MAX {
                    return Err(JobError::Refused { what: "transfer the slots", reason });
                }
            }
            // For any other reply, the cluster state decides. See `settle`.
            _ => {}
        }
        Ok(())
    }

    /// Replicated data must stay replicated. The source deletes its copy right after the claim, so
    /// a replica of the target must have the imported data before the slots are closed.
    fn is_held_twice(&mut self) -> Result<bool, JobError> {
        let line = &mut self.line;
        self.second.has_all(line.road, line.job.target, || {
            line.flush()?;
            line.hear_all()
        })
    }
}

/// Whether so many bytes fit below the mark, at the latest when other work has had time to end.
fn awaits_memory(mark: usize, bytes: usize, timeout: Duration) -> bool {
    let began = Instant::now();
    while bytes >= LARGE_REQUEST_BYTES && !allocator::stays_below(mark, bytes) {
        if began.elapsed() >= timeout {
            return false;
        }
        std::thread::sleep(timeout / 10);
    }
    true
}

/// Fails ahead of [`ExportChunk::Spoilt`], which a slow target can keep in the queue for long.
fn check_unspoilt(line: &MigrationStream<'_>) -> Result<(), JobError> {
    line.flow.spoilt.get().map_or(Ok(()), |reason| Err(JobError::Spoilt(reason)))
}

/// Adds the requests that build a key. Large ones travel one at a time, and only if they fit.
fn build(
    line: &mut MigrationStream<'_>,
    entry: &SnapshotEntry,
    limits: &Limits,
) -> Result<(), JobError> {
    let mark = line.flow.resident_bytes_max.load(Relaxed);
    let timeout = if line.hurries { Duration::ZERO } else { MEMORY_TIMEOUT };
    let fits = |bytes| awaits_memory(mark, bytes, timeout);
    let failure = |bytes, error: Option<PeerError>| JobError::LargeValue {
        slot: key_slot(&entry.key),
        bytes,
        may_pass: matches!(error, Some(PeerError::Broken(_))),
        reason: error.map_or_else(|| "this node lacks the memory".to_owned(), |it| it.to_string()),
    };
    line.select(entry.db as usize)?;
    let mut send = |args: &[&[u8]]| match args.iter().map(|arg| arg.len()).sum() {
        _ if let Err(error) = check_unspoilt(line) => Err(error),
        ..LARGE_REQUEST_BYTES => Ok(line.request(args)?),
        bytes if !fits(bytes) => Err(failure(bytes, None)),
        bytes => line
            .request(args)
            .and_then(|()| if line.hurries { Ok(()) } else { line.hear_all() })
            .map_err(|error| failure(bytes, Some(error))),
    };
    let mut result = Ok(());
    let emit = &mut |args: &[&[u8]]| {
        if result.is_ok() {
            result = send(args);
        }
    };
    let SnapshotEntry { key, value, expires_at_ms, .. } = entry;
    if !key_commands::build(Groups::InParts, key, value, *expires_at_ms, limits, emit) {
        // The payload, and its copy in the stream.
        if allocator::resident_bytes() + 2 * PAYLOAD_FACTOR_MAX * value.heap_bytes() > mark
            && let bytes = saved_len(value, limits)
            && !fits(2 * bytes)
        {
            return Err(failure(bytes, None));
        }
        key_commands::restore(key, value, *expires_at_ms, limits, emit);
    }
    result
}

/// Prepares the target, which may first have to delete its old keys of these slots.
fn take_in(job: &Job, peer: &mut Peer, slots: &SlotSet) -> Result<(), JobError> {
    let began = Instant::now();
    let mut args = slot_tokens("TAKEIN", job.source, slots);
    args.extend(["JOB".to_owned(), job.name.clone()]);
    loop {
        match peer.call(&args) {
            Err(error @ PeerError::Refused(ReplyKind::TryAgain, _)) => {
                if job.is_cancelled() {
                    return Err(JobError::Cancelled);
                }
                if began.elapsed() >= CLEANING_TIMEOUT {
                    return Err(error.into());
                }
                std::thread::sleep(POLL_INTERVAL);
            }
            answer => return Ok(answer.map(drop)?),
        }
    }
}
