//! Applies [`crate::budget`] to all clients: sets their share, passes the turn, and closes some.

use super::Gateway;
use crate::client::Turn;

/// How long a client keeps the turn while others wait, if there is room for the next one too.
const TURN_MS: u64 = 100;

const EXHAUSTED: &str = "OOM This client uses too much of the gateway's memory. Send smaller \
    requests, read replies sooner, or raise the gateway's memory limit.";

impl Gateway {
    /// The most to read now from a client that has input. If it is 0, that ends with a change of
    /// the client. `has_ended` says that the client has closed its side.
    #[inline]
    pub fn input_room(&mut self, client: usize, has_ended: bool) -> usize {
        if !self.cx.budget.is_tight() {
            return usize::MAX;
        }
        let Some(Some(entry)) = self.clients.get_mut(client) else { return usize::MAX };
        let room = entry.client.input_room(&mut self.cx, has_ended);
        self.pass_turn();
        room
    }

    /// Sets what a client's connection buffers outside of this value, as TLS does.
    pub fn set_socket_bytes(&mut self, client: usize, bytes: usize) {
        self.update(client, |client, _| client.set_socket_bytes(bytes));
    }

    /// Sets the fixed cost of all connections, which is then not available for buffers.
    pub fn set_connection_bytes(&mut self, bytes: usize) {
        self.cx.budget.bytes_max = self.cx.settings.memory_bytes_max.saturating_sub(bytes);
    }

    /// Whether a change of any client may let another go on.
    #[inline]
    pub(super) fn is_scarce(&self) -> bool {
        self.cx.budget.is_tight() || self.turn.is_some()
    }

    /// Runs after each change of a client, unless memory is ample.
    #[cold]
    pub(super) fn limit_memory(&mut self) {
        while self.cx.budget.used_bytes > self.cx.budget.bytes_max
            && let Some(largest) = (0..self.clients.len()).max_by_key(|at| self.bytes_of(*at))
        {
            self.evict(largest);
        }
        let budget = &self.cx.budget;
        let share = budget.share_among(self.clients.len() - self.free.len());
        if self.pooled_bytes() > budget.bytes_max / 8 && share < budget.share_bytes {
            self.set_share(share);
        }
        self.pass_turn();
    }

    /// Runs with each tick: ends a turn that has lasted too long, and lifts the shares.
    pub(super) fn review_memory(&mut self) {
        if !self.is_scarce() {
            return;
        }
        let (now_ms, timeout_ms) = (self.cx.now_ms, self.cx.settings.request_timeout_ms);
        let bytes_max = self.cx.budget.bytes_max;
        let share = self.cx.budget.share_among(self.clients.len() - self.free.len());
        if self.cx.budget.is_tight() && self.pooled_bytes() < bytes_max / 16 {
            for index in std::mem::take(&mut self.cx.budget.line) {
                self.entry(index).into_iter().for_each(|entry| entry.client.set_turn(false));
            }
            self.set_share(usize::MAX);
        } else if share > self.cx.budget.share_bytes {
            self.set_share(share);
        }
        if let Some((holder, since_ms)) = &mut self.turn {
            if self.cx.budget.line.is_empty() {
                *since_ms = now_ms;
            }
            let (holder, held_ms) = (*holder, now_ms - *since_ms);
            let is_used = self.client(holder).is_some_and(|it| it.has_used_turn(&self.cx.budget));
            if held_ms >= TURN_MS && (is_used || self.cx.budget.used_bytes < bytes_max / 8 * 3) {
                self.entry(holder).into_iter().for_each(|entry| entry.client.set_turn(false));
                self.advance(holder);
            } else if held_ms >= timeout_ms {
                self.evict_stuck(holder);
            }
        }
        self.limit_memory();
    }

    /// Gives the turn to the next in line, if it is free.
    pub(super) fn pass_turn(&mut self) {
        while self.turn.is_none_or(|(holder, _)| !matches!(self.turn_of(holder), Turn::Held(_))) {
            self.turn = None;
            let Some(next) = self.cx.budget.line.pop_front() else { return };
            if self.turn_of(next) == Turn::Awaited {
                self.turn = Some((next, self.cx.now_ms));
                self.entry(next).into_iter().for_each(|entry| entry.client.set_turn(true));
                self.advance(next);
            }
        }
    }

    /// Others have waited for a whole request timeout. Closes the clients that are to blame.
    fn evict_stuck(&mut self, holder: usize) {
        let (now_ms, timeout_ms) = (self.cx.now_ms, self.cx.settings.request_timeout_ms);
        for index in 0..self.clients.len() {
            let is_stuck = self.client(index).is_some_and(|it| it.is_stuck_for(timeout_ms, now_ms));
            if index == holder || is_stuck && self.bytes_of(index) > self.cx.budget.share_bytes {
                self.evict(index);
            }
        }
    }

    fn evict(&mut self, index: usize) {
        let Some(Some(entry)) = self.clients.get_mut(index) else { return };
        entry.client.evict(&mut self.cx, EXHAUSTED);
        self.advance(index);
    }

    fn set_share(&mut self, bytes: usize) {
        self.cx.budget.share_bytes = bytes;
        (0..self.clients.len()).for_each(|index| self.advance(index));
    }

    /// The buffers of all clients but the one that has the turn.
    fn pooled_bytes(&self) -> usize {
        self.cx.budget.used_bytes - self.turn.map_or(0, |(holder, _)| self.bytes_of(holder))
    }

    fn bytes_of(&self, index: usize) -> usize {
        self.clients.get(index).and_then(Option::as_ref).map_or(0, |entry| entry.bytes)
    }

    fn turn_of(&self, index: usize) -> Turn {
        self.client(index).map_or(Turn::Unneeded, crate::client::Client::turn)
    }
}
