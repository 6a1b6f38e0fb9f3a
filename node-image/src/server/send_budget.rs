//! Limits how much of a snapshot or backlog is sent to a replica in one turn.
//!
//! A socket accepts megabytes at once, and copying them blocks all clients for milliseconds. Online
//! replicas have no limit, because a write is sent to them before its reply.

use std::io::{self, Write};

use crate::engine::clients::{ClientId, ClientKind};
use crate::engine::core::Core;

const LEAST_BYTES: usize = 128 << 10;
/// Plus this many times what the turn wrote, so that the replica catches up.
const FASTER_TIMES: usize = 4;

/// The bytes that this client may be sent in this turn. `None` means no limit.
pub(super) fn of(core: &Core, id: ClientId) -> Option<usize> {
    let is_behind = core.clients.get(id)?.kind == ClientKind::Replica
        && core.replication.feed.online().all(|replica| replica.client != id);
    let written = || core.turn_bytes() as usize;
    is_behind.then(|| written().saturating_mul(FASTER_TIMES).saturating_add(LEAST_BYTES))
}

/// A socket that reports `WouldBlock` once the budget is spent.
pub(super) struct BudgetedWriter<'a, W> {
    pub socket: &'a mut W,
    pub left: usize,
}

impl<W: Write> Write for BudgetedWriter<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.left == 0 {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let written = self.socket.write(bytes.get(..self.left).unwrap_or(bytes))?;
        self.left -= written;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.socket.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::clients::output::Output;

    #[test]
    fn large_chunks_leave_a_budget_at_a_time_and_in_order() {
        let (mut output, mut socket) = (Output::default(), Vec::new());
        let chunks = [vec![1; 70_000], vec![2; 180_000]];
        chunks.iter().for_each(|chunk| output.push_owned(chunk.clone(), 0));
        let turns = [(); 3].map(|()| {
            output.write_to(&mut BudgetedWriter { socket: &mut socket, left: 100_000 }, 0).unwrap()
        });
        assert_eq!(turns, [100_000, 100_000, 50_000]);
        assert!(socket == chunks.concat());
    }
}
