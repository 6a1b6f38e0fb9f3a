//! An import's turns with the follower, and the copies that it asks for.
//!
//! A copy is loaded between the follower's steps, so the other shards go on meanwhile. It is
//! written over the old keys, and only once the source has passed the checks for lost data.

use std::time::{Duration, Instant};

use holdfast_wire::ledger::SourcePosition;
use holdfast_wire::slot::SlotSet;

use super::Import;
use super::foreign::Transfer;
use crate::error::{Reason, Result};
use crate::follower::{BATCH_BYTES, Destination, Follower, Stepped};
use crate::meter::now_ms;
use crate::target::{Sink, Target};

/// Each step asks every primary, so an idle source is not asked more often than this.
const STEP_INTERVAL: Duration = Duration::from_millis(20);
/// The time that a copy gets between two steps.
const COPY_TIME: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(super) struct Streams {
    follower: Follower,
    /// The result of the last step.
    pub(super) stepped: Stepped,
    /// `None` if the next step is due at once.
    pub(super) last_step: Option<Instant>,
    /// With whether it has begun to write. One at a time, so that no fork waits for the others.
    pub(super) transfer: Option<(Transfer, bool)>,
    /// The target has positions, and its queue ends at one.
    pub(super) is_active: bool,
    /// The source has failed the checks before a copy.
    pub(super) is_refused: bool,
    pub(super) is_forbidden: bool,
}

impl Import<'_> {
    /// Lets the follower make a step, if one is due. True if the next one is due at once.
    pub(super) fn follow(&mut self) -> Result<bool> {
        let Streams { follower, stepped, last_step, is_active, .. } = &mut self.streams;
        if !*is_active || last_step.is_some_and(|at| at.elapsed() < STEP_INTERVAL) {
            return Ok(false);
        }
        let result = follower.step(&mut self.foreign, self.target, None, now_ms());
        *stepped = result.inspect_err(|_| *is_active = false)?;
        *last_step = (!stepped.is_busy).then(Instant::now);
        match &stepped.hold {
            Some(hold) if self.foreign.is_pinned => Err(hold.error.clone()),
            _ => Ok(stepped.is_busy),
        }
    }

    pub(super) fn step_streams(&mut self) -> Result<bool> {
        let is_busy = self.load()? | self.follow()?;
        let wanted = self.foreign.wanted.take().filter(|_| !self.foreign.is_pinned);
        let Some((address, slots)) = wanted.filter(|_| self.streams.transfer.is_none()) else {
            return Ok(is_busy);
        };
        if !slots.is_subset(&self.foreign.approved) {
            // The checks need the whole source.
            if self.streams.stepped.hold.is_none() {
                self.approve(self.streams.stepped.gaps.clone())?;
            }
            return Ok(is_busy);
        }
        let transfer = self.foreign.request(&address, &slots)?.ok_or_else(|| {
            self.streams.is_forbidden = true;
            Reason::AccessDenied.error(format!(
                "{address} forbids replication, so the import starts again with SCAN; to avoid \
                 that, allow PSYNC and REPLCONF on every primary"
            ))
        })?;
        self.streams.transfer = Some((transfer, false));
        Ok(true)
    }

    /// Fails unless the source may replace these slots.
    fn approve(&mut self, slots: SlotSet) -> Result {
        self.foreign.is_pinned = true;
        let checked = self.preflight().and_then(|()| self.check_loss());
        (self.foreign.is_pinned, self.foreign.wanted) = (false, None);
        checked.inspect_err(|_| self.streams.is_refused = true)?;
        self.announce(&slots);
        self.foreign.approved = slots;
        Ok(())
    }

    /// Writes a part of the copy that is in progress. False if nothing has arrived.
    fn load(&mut self) -> Result<bool> {
        let Some((mut transfer, mut has_begun)) = self.streams.transfer.take() else {
            return Ok(false);
        };
        let (started, mut is_busy) = (Instant::now(), false);
        while !transfer.is_ended()
            && started.elapsed() < COPY_TIME
            && self.foreign.poll(&mut transfer)?
        {
            if !std::mem::replace(&mut is_busy, true) {
                self.target.advance(&transfer.slots, self.partial());
            }
            if !std::mem::replace(&mut has_begun, true) {
                // Each shard gets the record that says so in the same batch.
                self.note_copied();
                self.foreign.begin(&transfer, self.target)?;
                self.target.overwrite(&transfer.slots)?;
            }
            let put = if self.foreign.record.can_open() { Target::put_whole } else { Sink::put };
            let (keys, bytes) = self.foreign.receive(&mut transfer, |db, key, value, at_ms| {
                put(self.target, db, key, value, at_ms)?;
                if self.target.queued_bytes() < BATCH_BYTES { Ok(()) } else { self.target.flush() }
            })?;
            self.meter.add(keys, bytes);
        }
        if !transfer.is_ended() {
            self.streams.transfer = Some((transfer, has_begun));
            return Ok(is_busy);
        }
        self.target.sweep(&transfer.slots)?;
        self.target.advance(&transfer.slots, transfer.position.clone());
        self.foreign.end(transfer, self.target)?;
        self.streams.last_step = None;
        self.target.flush().map(|()| true)
    }

    fn partial(&self) -> SourcePosition {
        let cluster = &self.foreign.source.job.address;
        crate::follower::partial(cluster, &self.target.positions(), now_ms())
    }
}
