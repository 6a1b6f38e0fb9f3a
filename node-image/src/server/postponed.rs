//! Ends a turn that has written or replied much, and serves its other clients first in the next.
//!
//! A turn's writes are in the log, in a batch of the append-only file and in each replica's output
//! at once, and a restart reads a batch whole. Many writers in one turn could exceed the memory
//! limit. A postponed client's requests stay in its socket, and wait no longer than they would
//! behind the same writes in one turn. Replies leave only at its end, so they add up too.

use super::{EventLoop, socket};
use crate::engine::clients::{ClientId, ClientKind};
use crate::engine::core::Core;
use crate::engine::keyspace::memory::resident;

/// Whether this turn should add no more writes or replies.
#[inline]
pub(super) fn is_turn_full(core: &Core) -> bool {
    core.memory.resident.limit().is_some()
        && (resident::step(core).is_some_and(|step| core.turn_bytes() > step as u64)
            || core.clients.claims > core.memory.turn_claims_max)
}

impl EventLoop {
    /// Leaves a client to a later turn if this one is full. It then has a backlog, and is not read.
    #[inline]
    pub(super) fn postpone(&mut self, core: &mut Core, id: ClientId) -> bool {
        if !is_turn_full(core) {
            return false;
        }
        let Some(client) = core.clients.get_mut(id) else { return false };
        // The end of a blocked client's connection must be seen before it is served.
        let may_wait = client.kind == ClientKind::Normal && !client.is_waiting();
        if may_wait {
            client.has_backlog = true;
            self.postponed.push_back(id);
        }
        may_wait
    }

    /// Runs before any other client, so that none overtakes these.
    pub(super) fn serve_postponed(&mut self, core: &mut Core) {
        while !is_turn_full(core)
            && let Some(id) = self.postponed.pop_front()
        {
            core.clients.get_mut(id).into_iter().for_each(|client| client.has_backlog = false);
            socket::resume(core, id);
            let has_socket = core.clients.get(id).is_some_and(|client| !client.is_stream());
            if has_socket && core.take_read(id) {
                self.read_client(core, id, true);
            }
        }
    }
}
