//! The state of one turn of the event loop: where it began, and the clients that it owes work.

use std::collections::BTreeSet;
use std::mem::take;

use holdfast_wire::slot::Slot;

use super::Core;
use crate::engine::clients::{ClientId, turns};
use crate::engine::dispatch::write_lease;
use crate::engine::replication::feed;

/// After so long, requests run although replies are held, because one of them may end the stall.
const HELD_MS_MAX: u64 = 500;

impl Core {
    /// Starts a turn at this Unix time.
    pub(crate) fn begin_turn(&mut self, now_ms: i64) {
        self.now_ms = now_ms;
        self.shared.stats.core_tick_ms.set(now_ms);
        self.turn_began_at = self.log.end();
        let own =
            self.memory.client_bytes_max.map_or(usize::MAX, |max| self.clients.claims + max / 4);
        // Near that limit, turns whose replies are held share one budget.
        if turns::is_half_full(self)
            && self.holds_replies()
            && now_ms.abs_diff(self.memory.claims_renewed_ms) < HELD_MS_MAX
        {
            self.memory.turn_claims_max = self.memory.turn_claims_max.min(own);
        } else {
            (self.memory.turn_claims_max, self.memory.claims_renewed_ms) = (own, now_ms);
        }
    }

    fn holds_replies(&self) -> bool {
        self.reply_after() > self.released_turn() + 1
    }

    /// Whether more replies would not fit beside those that await the disk or the replicas.
    pub(crate) fn awaits_release(&self) -> bool {
        self.clients.claims > self.memory.turn_claims_max && self.holds_replies()
    }

    /// The bytes that this turn has added to the effect log.
    pub(crate) fn turn_bytes(&self) -> u64 {
        self.log.end().saturating_sub(self.turn_began_at)
    }

    /// Whether some client needs a turn even without an event of its socket.
    pub(crate) fn has_queued_clients(&self) -> bool {
        !self.clients.to_read.is_empty()
            || !self.to_resume.is_empty()
            || !self.to_flush.is_empty()
            || !self.to_close.is_empty()
    }

    /// The number of clients that wait for the end of a pause or for a migrating key.
    pub(crate) fn count_paused(&self) -> usize {
        self.paused.len()
    }

    /// Has the next turn read a socket that may hold more input.
    pub(crate) fn want_read(&mut self, id: ClientId) {
        self.clients.to_read.insert(id);
    }

    /// Undoes [`Core::want_read`], and returns whether it had been called.
    pub(crate) fn take_read(&mut self, id: ClientId) -> bool {
        self.clients.to_read.remove(&id)
    }

    /// Takes the clients of [`Core::want_read`].
    pub(crate) fn take_unread(&mut self) -> BTreeSet<ClientId> {
        take(&mut self.clients.to_read)
    }

    /// Takes the clients whose wait has ended. Unless a pause holds, that includes the paused ones.
    /// Those that must keep waiting are paused again when they are retried.
    pub(crate) fn take_resumable(&mut self) -> Vec<ClientId> {
        if self.pauses.stops(self.now_ms).is_none() || self.durability.is_failing() {
            self.retry_paused();
        }
        take(&mut self.to_resume)
    }

    /// Resumes the paused clients.
    pub(crate) fn retry_paused(&mut self) {
        for id in take(&mut self.paused) {
            if let Some(client) = self.clients.get_mut(id) {
                client.paused = false;
                self.clients.set_slowed(id, false);
                self.to_resume.push(id);
            }
        }
    }

    /// Takes the clients of [`Core::want_flush`].
    pub(crate) fn take_unflushed(&mut self) -> Vec<ClientId> {
        take(&mut self.to_flush)
    }

    /// Takes the clients of [`Core::close`].
    pub(crate) fn take_closed(&mut self) -> Vec<ClientId> {
        take(&mut self.to_close)
    }

    /// Attributes the following effects of the running command to this slot.
    pub(crate) fn enter_slot(&mut self, slot: Option<Slot>) {
        self.current_slot = slot;
    }

    /// Runs `serve` in the middle of a command, with that command's effects, slot, client and time
    /// set aside.
    pub(crate) fn beside_command(&mut self, serve: impl FnOnce(&mut Self)) {
        let (unit, slot) = (take(&mut self.unit), self.current_slot.take());
        let executing = take(&mut self.executing);
        let now_ms = self.now_ms;
        serve(self);
        (self.unit, self.current_slot, self.now_ms) = (unit, slot, now_ms);
        self.executing = executing;
    }

    /// Runs `answer` in the middle of a turn, and takes the clients that can be flushed at once.
    /// Output that may follow a write of this turn stays queued, because no replica has the write.
    pub(crate) fn take_answered(&mut self, answer: impl FnOnce(&mut Self)) -> Vec<ClientId> {
        let is_writing_turn = write_lease::is_writing_turn(self);
        let (early, held): (Vec<_>, Vec<_>) =
            take(&mut self.to_flush).into_iter().partition(|id| {
                !is_writing_turn
                    || self.clients.get(*id).is_some_and(|client| client.output.precedes_writes)
            });
        answer(self);
        // Disconnected replicas must not keep counting until the turn ends.
        for id in self.to_close.clone() {
            feed::on_client_closed(self, id);
        }
        let mut answered = std::mem::replace(&mut self.to_flush, held);
        answered.extend(early);
        answered
    }
}
