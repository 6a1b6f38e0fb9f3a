//! Waits for the memory for rows: first on this node, and then in the cluster.

use holdfast_types::Error;
use holdfast_wire::id::NodeId;
use holdfast_wire::slot::{SLOTS, Slot};

use super::{Coordinator, PAUSE_MS_MAX, PAUSE_MS_MIN};
use crate::cluster::message::{Answer, Ask, Request};
use crate::cluster::shard::timeout;

/// The longest pause of a command that waits for this node's memory.
const TURN_PAUSE_MS_MAX: u64 = 4;

/// How long a command waits for an answer about its permits.
const PERMITS_WAIT_MS: u64 = 1000;
/// The same for their return, which delays the reply.
const RETURN_WAIT_MS: u64 = 100;

impl Coordinator<'_> {
    pub(super) fn await_memory(&mut self, is_local: bool) -> Result<(), Error> {
        let mut pause_ms = PAUSE_MS_MIN;
        while !self.call.reservation.poll() && self.wait_in_line(pause_ms)? {
            pause_ms = (2 * pause_ms).min(TURN_PAUSE_MS_MAX);
        }
        let count = self.call.reservation.permits();
        if count == 0 || is_local {
            return Ok(());
        }
        let owner = self.cluster.nodes().into_iter().find(|(_, slots)| slots.contains(Slot(0)));
        self.permits_from = owner.filter(|(_, slots)| slots.len() < SLOTS).map(|(node, _)| node);
        // Those far back ask seldom, so the requests hardly grow with the queue.
        while let Some(node) = self.permits_from
            && let missing @ 1.. = self.ask_for_permits(node, count)
            && self.wait_in_line(missing.min(PAUSE_MS_MAX))?
        {}
        Ok(())
    }

    pub(super) fn return_permits(&mut self) {
        if let Some(node) = self.permits_from.take() {
            self.ask_for_permits(node, 0);
        }
    }

    /// Returns false for a command that cannot wait. That runs alone, on the command thread.
    fn wait_in_line(&mut self, ms: u64) -> Result<bool, Error> {
        if !self.cluster.pause(ms) {
            return Ok(false);
        }
        self.check_time().map_err(|_| timeout(" while other queries had the memory for rows"))?;
        Ok(true)
    }

    /// Returns how many are missing.
    fn ask_for_permits(&mut self, node: NodeId, count: usize) -> u64 {
        let ask = Ask::Permits { command: self.call.nonce, count };
        let wait_ms = if count == 0 { 0 } else { self.left_ms() };
        let request = Request::for_node(ask, wait_ms.clamp(RETURN_WAIT_MS, PERMITS_WAIT_MS));
        match self.cluster.exchange(vec![(node, request)]).pop().map(|response| response.0) {
            Some(Answer::Missing(count)) => count,
            _ => 0,
        }
    }
}
