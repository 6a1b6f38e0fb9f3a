//! Limits the number of connections by their fixed memory.
//!
//! `maxmemory-clients` does not limit small clients, because disconnecting one would free next to
//! nothing. They count against `maxmemory`, so unlimited they could evict every key. Instead, new
//! connections are refused once all together take a third of it.

use super::Client;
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
}

impl Charges {
    #[inline]
    pub(super) fn replace(&mut self, before: Self, after: Self) {
        self.connection_bytes += after.connection_bytes;
        self.connection_bytes -= before.connection_bytes;
        self.large_bytes = self.large_bytes + after.large_bytes - before.large_bytes;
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
