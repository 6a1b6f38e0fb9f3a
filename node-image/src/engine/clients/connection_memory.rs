//! Limits the number of connections by their fixed memory.
//!
//! `maxmemory-clients` does not limit small clients, because disconnecting one would free next to
//! nothing. They count against `maxmemory`, so unlimited they could evict every key. Instead, new
//! connections are refused once all together take a third of it.

use super::turns::Turn;
use super::{Client, ClientId, Clients};
use crate::engine::core::Core;
use crate::net::transport::SESSION_BYTES;

/// A client with no more than this claims nothing of `maxmemory-clients`.
pub(super) const SMALL_BYTES: usize = 4096;

/// What a client with small requests takes.
const CONNECTION_BYTES: usize = 3 * 1024;

/// So much is always allowed, or nobody could connect to raise a low `maxmemory`.
const BYTES_MIN: usize = 1 << 20;

pub(crate) const FULL: &str = "OOM The node has no memory for another client: connections take a \
    third of maxmemory. Raise the memory limit, or open fewer connections.";

/// What one client, or all of them, add to the totals besides their claims.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Charges {
    /// The fixed cost.
    pub(super) connection_bytes: usize,
    /// The claims of large clients that do not wait for a turn.
    pub(super) large_bytes: usize,
    /// The part of those that ends with a request or a reply, so that it is worth waiting for.
    pub(super) passing_bytes: usize,
}

/// What is recorded for one client.
#[derive(Debug, Default)]
pub(super) struct Account {
    charges: Charges,
    turn: Turn,
    is_slowed: bool,
}

impl Clients {
    /// Replaces a client's part of the totals.
    #[inline]
    pub(super) fn charge(&mut self, id: ClientId, now: Charges) {
        let Some(account) = self.accounts.get_mut(id.place) else { return };
        let (before, all) = (std::mem::replace(&mut account.charges, now), &mut self.charges);
        all.connection_bytes += now.connection_bytes;
        all.connection_bytes -= before.connection_bytes;
        all.large_bytes = all.large_bytes + now.large_bytes - before.large_bytes;
        all.passing_bytes = all.passing_bytes + now.passing_bytes - before.passing_bytes;
    }

    /// The client must exist.
    #[inline]
    pub(super) fn turn(&self, id: ClientId) -> Turn {
        self.accounts.get(id.place).map_or(Turn::Unneeded, |account| account.turn)
    }

    /// Whether its request waits only for backpressure, and so outlasts the end of its input.
    pub(crate) fn is_slowed(&self, id: ClientId) -> bool {
        self.accounts.get(id.place).is_some_and(|account| account.is_slowed)
    }

    pub(crate) fn set_slowed(&mut self, id: ClientId, is_slowed: bool) {
        self.accounts.get_mut(id.place).into_iter().for_each(|it| it.is_slowed = is_slowed);
    }

    pub(super) fn set_turn(&mut self, id: ClientId, turn: Turn) {
        self.accounts.get_mut(id.place).into_iter().for_each(|account| account.turn = turn);
    }
}

impl Client {
    pub(super) fn connection_bytes(&self) -> usize {
        CONNECTION_BYTES + if self.is_secured() { SESSION_BYTES } else { 0 }
    }
}

/// Whether another connection does not fit, even with room for `surplus` more.
pub(crate) fn is_full(core: &Core, surplus: usize) -> bool {
    let Some(bound) = core.memory.client_bytes_max else { return false };
    let third = if core.memory.limit > 0 { core.memory.limit / 3 } else { bound };
    let spare = surplus * (CONNECTION_BYTES + SESSION_BYTES);
    core.clients.charges.connection_bytes >= third.max(BYTES_MIN) + spare
}
