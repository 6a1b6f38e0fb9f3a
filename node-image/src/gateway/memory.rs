//! The gateway's memory outside of its clients' buffers: connections, and pages that are free.
//!
//! `maxmemory` is half of the pod's limit. The other half is for a reply while it is joined, and
//! for what the allocator has not returned yet.

use holdfast_gateway::Stats;

use crate::base::proc_file::kernel_bytes;
use crate::config::{Config, Name, allocator};
use crate::net::transport::SESSION_BYTES;

/// The cost of a connection without TLS. It is set high, so that the buffers of small clients
/// always fit into what is left.
const CONNECTION_BYTES: usize = 3 * 1024;

/// An idle gateway returns its free pages once it has freed so much.
const FREED_BYTES_MIN: u64 = 1 << 20;

pub(super) const FULL: &[u8] = b"-OOM The gateway has no memory for another client. Raise the \
    gateway's memory limit, or add gateway pods.\r\n";

pub(super) struct Memory {
    /// `maxmemory`, or the largest number without one.
    bytes_max: usize,
    connection_bytes: usize,
    /// What was read and written since the last sample.
    moved_bytes: usize,
    /// The smallest resident set since free pages were last returned.
    floor_bytes: usize,
    /// The most that buffers have taken since free pages were returned for them.
    buffer_bytes_max: u64,
}

impl Memory {
    pub(super) fn new(config: &Config) -> Self {
        let bytes_max = Some(config.size(Name::Maxmemory)).filter(|bytes| *bytes > 0);
        let bytes_max = bytes_max.unwrap_or(usize::MAX);
        Self { bytes_max, connection_bytes: 0, moved_bytes: 0, floor_bytes: 0, buffer_bytes_max: 0 }
    }

    /// Connections may take half of `maxmemory`.
    pub(super) fn has_room(&self, is_secured: bool) -> bool {
        self.connection_bytes + cost(is_secured) <= self.bytes_max / 2
    }

    /// Returns the cost of all connections.
    pub(super) fn add_connection(&mut self, is_secured: bool) -> usize {
        self.connection_bytes += cost(is_secured);
        self.connection_bytes
    }

    /// Returns the cost of all connections.
    pub(super) fn remove_connection(&mut self, is_secured: bool) -> usize {
        self.connection_bytes -= cost(is_secured);
        self.connection_bytes
    }

    /// Buffers grow only with what is read, and are freed with what is written.
    #[inline]
    pub(super) fn on_moved(&mut self, bytes: usize) {
        self.moved_bytes += bytes;
        if self.moved_bytes > self.bytes_max / 32 {
            self.sample();
        }
    }

    /// mimalloc returns free pages during a later allocation, which an idle gateway does not make.
    pub(super) fn on_stats(&mut self, before: &Stats, now: &Stats) {
        self.buffer_bytes_max = self.buffer_bytes_max.max(now.buffer_bytes);
        let has_freed = self.buffer_bytes_max - now.buffer_bytes >= FREED_BYTES_MIN;
        if has_freed && now.requests == before.requests {
            allocator::give_back_now();
            self.buffer_bytes_max = now.buffer_bytes;
        }
    }

    /// Returns free pages to the kernel, if the resident set is large and has grown.
    #[cold]
    pub(super) fn sample(&mut self) {
        let measure = || kernel_bytes("/proc/self/status", "RssAnon:") as usize;
        let resident = measure();
        (self.moved_bytes, self.floor_bytes) = (0, self.floor_bytes.min(resident));
        allocator::release_on_free(resident > self.bytes_max);
        if resident > (self.bytes_max / 4 * 3).max(self.floor_bytes + self.bytes_max / 32) {
            allocator::give_back_now();
            self.floor_bytes = measure();
        }
    }
}

fn cost(is_secured: bool) -> usize {
    CONNECTION_BYTES + if is_secured { SESSION_BYTES } else { 0 }
}
