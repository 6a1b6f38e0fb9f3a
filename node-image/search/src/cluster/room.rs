//! The memory for the rows of a node's coordinators, and the queue for it.
//!
//! ```text
//!   1/32, at once ── the shards need more ──> 1/4, in turn ── they need more ──> all, in turn
//! ```
//!
//! Nobody knows the size of a result before the shards have built it. So a command asks them for
//! at most what it has reserved, and asks again with more if that is too little.
//!
//! Invariants:
//!
//! - A command that waits holds nothing, so none waits forever.
//! - Reservations are granted in the order of asking, and add up to at most the limit.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::permits::PERMITS;

/// The limit is divided by one of these. The first share is not counted: coordinators are few.
const DIVISORS: [usize; 3] = [32, PERMITS, 1];

#[derive(Clone, Default)]
pub(super) struct Room(Arc<Mutex<Queue>>);

#[derive(Default)]
struct Queue {
    reserved_bytes: usize,
    tickets: VecDeque<u64>,
    last_ticket: u64,
}

/// One command's share.
pub(super) struct Reservation {
    room: Room,
    limit_bytes: usize,
    /// A position in [`DIVISORS`].
    level: usize,
    ticket: Option<u64>,
    counted_bytes: usize,
}

impl Room {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Reservation {
    pub(super) fn new(room: Room, limit_bytes: usize) -> Self {
        Self { room, limit_bytes, level: 0, ticket: None, counted_bytes: 0 }
    }

    pub(super) fn bytes(&self) -> usize {
        self.limit_bytes / DIVISORS.get(self.level).unwrap_or(&1)
    }

    /// Its share of the cluster's [`PERMITS`].
    pub(super) fn permits(&self) -> usize {
        PERMITS / DIVISORS.get(self.level).unwrap_or(&1)
    }

    pub(super) fn is_all(&self) -> bool {
        self.level + 1 == DIVISORS.len()
    }

    /// Gives up its share, and joins the queue for a larger one. Returns false if there is none.
    pub(super) fn grow(&mut self) -> bool {
        if self.is_all() {
            return false;
        }
        self.release();
        let mut queue = self.room.lock();
        queue.last_ticket += 1;
        let ticket = queue.last_ticket;
        queue.tickets.push_back(ticket);
        (self.level, self.ticket) = (self.level + 1, Some(ticket));
        true
    }

    /// Takes its share if it is its turn. Returns whether it has it.
    pub(super) fn poll(&mut self) -> bool {
        let Some(ticket) = self.ticket else { return true };
        let (bytes, mut queue) = (self.bytes(), self.room.lock());
        let fits = queue.reserved_bytes <= self.limit_bytes - bytes;
        if fits && queue.tickets.front() == Some(&ticket) {
            queue.tickets.pop_front();
            queue.reserved_bytes += bytes;
            (self.ticket, self.counted_bytes) = (None, bytes);
        }
        self.ticket.is_none()
    }

    /// Gives up its share and its turn.
    pub(super) fn reset(&mut self) {
        self.release();
        self.level = 0;
    }

    fn release(&mut self) {
        if self.level > 0 {
            let (ticket, mut queue) = (self.ticket.take(), self.room.lock());
            queue.reserved_bytes -= std::mem::take(&mut self.counted_bytes);
            queue.tickets.retain(|other| Some(*other) != ticket);
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.release();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_share_is_not_overtaken_and_a_small_one_never_waits() {
        let room = Room::default();
        let grown = |times| {
            let mut reservation = Reservation::new(room.clone(), 3200);
            (0..times).for_each(|_| assert!(reservation.grow()));
            reservation
        };
        let (mut first, mut large, gone, mut later) = (grown(1), grown(2), grown(1), grown(1));
        assert!(first.poll() && !large.poll() && !later.poll() && grown(0).poll());
        drop((first, gone));
        assert!(!later.poll() && large.poll() && !large.grow() && !later.poll());
        drop(large);
        assert!(later.poll());
        assert_eq!((later.bytes(), room.lock().reserved_bytes), (800, 800));
    }
}
