//! Pub/Sub messages between the command thread and the bus thread.
//!
//! ```text
//!   PUBLISH ── batch ──> bus thread:     a share per turn ──> links, one write each
//!   links   ── batch ──> command thread: a share per turn ──> subscribers
//! ```
//!
//! Clients control the volume, so messages travel in batches, and the receiver handles a limited
//! share per turn. Votes, claims and switchovers never queue behind them. The bytes in flight are
//! bounded. A message that does not fit is dropped and counted, as it is for a slow peer: delivery
//! is at most once.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use holdfast_cluster::Published;

/// Maximum bytes in flight per direction: slightly more than the largest bus message.
const BYTES_MAX: usize = 33 * 1024 * 1024;
/// Overhead of a message in addition to its text.
const MESSAGE_BYTES: usize = 96;
/// A batch with this many messages is sent before the turn ends.
const BATCH_MESSAGES_MAX: usize = 1024;
/// Time budget for messages in each turn.
const SHARE: Duration = Duration::from_millis(1);

fn cost(message: &Published) -> usize {
    message.channel.len() + message.message.len() + MESSAGE_BYTES
}

/// The bytes in flight in one direction. Both threads update it.
#[derive(Debug, Default)]
pub(crate) struct InFlight {
    bytes: AtomicUsize,
    lost: AtomicU64,
}

impl InFlight {
    /// Messages dropped for lack of room.
    pub(crate) fn lost(&self) -> u64 {
        self.lost.load(Relaxed)
    }

    /// These messages will not be sent.
    pub(crate) fn discard(&self, messages: &[Published]) {
        self.bytes.fetch_sub(messages.iter().map(cost).sum(), Relaxed);
        self.lost.fetch_add(messages.len() as u64, Relaxed);
    }

    /// Counts a message that was lost.
    pub(crate) fn lose(&self) {
        self.lost.fetch_add(1, Relaxed);
    }
}

/// One thread's outgoing batch and received messages.
#[derive(Debug, Default)]
pub(crate) struct Batches {
    leaving: Vec<Published>,
    came: VecDeque<Published>,
}

impl Batches {
    /// Adds a message to the outgoing batch. True if the batch is full.
    pub(crate) fn put(&mut self, way: &InFlight, message: Published) -> bool {
        let cost = cost(&message);
        if way.bytes.load(Relaxed) + cost > BYTES_MAX {
            way.lose();
        } else {
            way.bytes.fetch_add(cost, Relaxed);
            self.leaving.push(message);
        }
        self.leaving.len() >= BATCH_MESSAGES_MAX
    }

    /// Takes the outgoing batch, unless it is empty.
    pub(crate) fn close(&mut self) -> Option<Vec<Published>> {
        (!self.leaving.is_empty()).then(|| std::mem::take(&mut self.leaving))
    }

    /// Queues a received batch.
    pub(crate) fn take(&mut self, message_batch: Vec<Published>) {
        self.came.extend(message_batch);
    }

    /// True while received messages remain unhandled.
    pub(crate) fn has_more(&self) -> bool {
        !self.came.is_empty()
    }

    /// The next received message, until the turn that started at `began` has spent its budget.
    pub(crate) fn next(&mut self, way: &InFlight, began: Instant) -> Option<Published> {
        if self.came.is_empty() || began.elapsed() >= SHARE {
            return None;
        }
        let message = self.came.pop_front()?;
        way.bytes.fetch_sub(cost(&message), Relaxed);
        if self.came.is_empty() {
            // A burst must not keep its memory for ever.
            self.came.shrink_to(BATCH_MESSAGES_MAX);
        }
        Some(message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::core::tests::{connect, core, say, set};

    /// A client can publish faster than the bus thread sends. An unbounded queue would exhaust the
    /// memory.
    #[test]
    fn a_message_that_finds_no_room_is_lost_and_counted() {
        let mut core = core();
        set(&mut core, "cluster-enabled", "yes");
        let (id, _other) = connect(&mut core);
        let message = "x".repeat(1 << 20);
        (0..40).for_each(|_| say(&mut core, id, &["PUBLISH", "news", &message]));
        let way = &core.shared.bus.outgoing;
        assert!(way.bytes.load(Relaxed) <= BYTES_MAX);
        assert_eq!(way.lost(), 40 - 32);
        let mut batches = Batches::default();
        batches.take(core.pubsub.batches.close().unwrap());
        while batches.next(way, Instant::now()).is_some() {}
        assert_eq!(way.bytes.load(Relaxed), 0);
    }
}
