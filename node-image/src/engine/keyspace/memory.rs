//! Memory accounting: what the node uses, and how much of it counts against `maxmemory`.
//!
//! ```text
//!   used         everything below
//!   counted      data, pending lazy frees, clients, backlog, scripts, tables
//!   not counted  replica output, pending AOF bytes, old values retained for snapshots,
//!                the log beyond the backlog size, an incoming full sync, and clients
//!                as far as `maxmemory-clients` limits them
//! ```
//!
//! The store counts data as the allocator rounds it, and buffers count what they hold. Memory is
//! excluded if eviction would not reduce it: each DEL adds to replica output and AOF bytes, and a
//! snapshot retains its values until it ends.
//!
//! The total is computed for INFO and a few times a second. The check before each command reads
//! only the parts that commands change.

pub mod resident;

use std::time::Duration;

use holdfast_store::{EvictBy, Eviction};

use super::defrag::Defragmentation;
use crate::base::buffer_budget::allowance;
use crate::config::{Config, Name};
use crate::engine::clients::{ClientKind, memory, output};
use crate::engine::core::Core;
use crate::engine::replication::receive::memory_limit;

/// Buffers of the event loop.
const LOOP_BYTES: usize = 64 * 1024 + 1024 * 16;

/// What a core remembers about its memory between two commands.
#[derive(Debug)]
pub struct Memory {
    /// `maxmemory`; 0 for none.
    pub limit: usize,
    /// Which keys may go; `None`: nothing goes by itself.
    pub policy: Option<Eviction>,
    /// How long making room may take in one go; `None`: as long as it takes.
    pub patience: Option<Duration>,
    /// Of the counted: what does not change by ordinary commands.
    pub others: usize,
    /// There is no room, and nothing that may go: as the command that runs now found it.
    pub is_short: bool,
    /// Making room goes on in the next turn.
    pub is_making_room: bool,
    /// There is no room, and none can be made before a snapshot has gone on.
    pub is_held_up: bool,
    /// Since when more is counted than is allowed.
    pub exceeded_since_ms: Option<i64>,
    /// Reply buffers that have grown are kept (DEBUG REPLYBUFFER RESIZING 0).
    pub keeps_reply_buffers: bool,
    /// For so long one that was large stays so (DEBUG REPLYBUFFER PEAK-RESET-TIME); `None`: for
    /// ever.
    pub reply_buffers_keep_ms: Option<i64>,
    /// `activedefrag`.
    pub defrag: Defragmentation,
    /// The resident set and its limit.
    pub resident: resident::Resident,
    /// The bound of `maxmemory-clients`; `None` without one.
    pub client_bytes_max: Option<usize>,
    /// What was counted when room was last made; `None` after a change of the configuration.
    pub(crate) counted_before: Option<usize>,
    /// This replica has discarded its data to make room for a full sync.
    pub(crate) has_discarded: bool,
}

impl Default for Memory {
    fn default() -> Self {
        Memory {
            limit: 0,
            policy: None,
            patience: None,
            others: 0,
            is_short: false,
            is_making_room: false,
            is_held_up: false,
            exceeded_since_ms: None,
            keeps_reply_buffers: false,
            reply_buffers_keep_ms: Some(memory::REPLY_BUFFERS_KEEP_MS),
            defrag: Defragmentation::default(),
            resident: resident::Resident::default(),
            client_bytes_max: None,
            counted_before: None,
            has_discarded: false,
        }
    }
}

impl Memory {
    /// True when keys go by how they are used, once there is a limit.
    pub fn goes_by_use(&self) -> bool {
        let by = self.policy.map(|policy| policy.by);
        matches!(by, Some(EvictBy::Rest | EvictBy::Frequency))
    }

    /// True when keys go by how they are used.
    pub fn counts_use(&self) -> bool {
        self.limit > 0 && self.goes_by_use()
    }

    /// What buffers are sized by: `maxmemory`, or else the memory limit of the process.
    fn budget(&self) -> Option<usize> {
        if self.limit > 0 { Some(self.limit) } else { self.resident.limit() }
    }

    /// The size of a buffer that does not count against `maxmemory`, at most `bytes_max`.
    pub fn allowance(&self, bytes_max: usize) -> usize {
        allowance(self.budget().unwrap_or(0), bytes_max)
    }

    /// So much of the clients' memory evicts no keys, because clients are disconnected before they
    /// need more. The cap keeps it within the headroom above `maxmemory`.
    fn exempt_client_bytes(&self) -> usize {
        self.client_bytes_max.map_or(0, |bound| bound.min(self.limit / 8))
    }

    /// The least room of a reply buffer.
    pub fn reply_bytes_min(&self) -> usize {
        if self.keeps_reply_buffers { output::KEPT_BYTES } else { output::OPEN_BYTES }
    }

    /// Takes its part of the configuration.
    pub fn configure(&mut self, config: &Config) {
        self.limit = config.size(Name::Maxmemory);
        let text = config.text(Name::MaxmemoryPolicy);
        let by = match text.rsplit_once('-').map(|(_, by)| by) {
            Some("lru") => Some(EvictBy::Rest),
            Some("lfu") => Some(EvictBy::Frequency),
            Some("ttl") => Some(EvictBy::Deadline),
            Some("random") => Some(EvictBy::Chance),
            _ => None,
        };
        let volatile = text.starts_with("volatile");
        let samples = config.size(Name::MaxmemorySamples);
        self.policy = by.map(|by| Eviction { by, volatile, samples });
        self.patience = patience(config.int(Name::MaxmemoryEvictionTenacity));
        self.client_bytes_max = memory::bound_of(config);
        self.resident.reset();
        self.counted_before = None;
        // Whoever asks next finds out; and time does, if nobody asks.
        self.is_short = false;
        self.is_making_room = self.limit > 0;
    }
}

/// `maxmemory-eviction-tenacity` as time: up to 10 in steps of 50 microseconds, then 15 % more
/// for each step, at 100 without an end. The scale is that of Redis.
fn patience(tenacity: i64) -> Option<Duration> {
    let micros = match tenacity {
        100.. => return None,
        ..=10 => 50.0 * tenacity as f64,
        _ => 500.0 * 1.15_f64.powi((tenacity - 10) as i32),
    };
    Some(Duration::from_micros(micros as u64))
}

/// A number of kilobytes that stands behind a word in a file of the kernel, in bytes.
pub fn kernel_bytes(file: &str, word: &str) -> u64 {
    let text = std::fs::read_to_string(file).unwrap_or_default();
    let line = text.lines().find(|line| line.starts_with(word));
    let kilobytes = line.and_then(|line| line.split_whitespace().nth(1)?.parse::<u64>().ok());
    kilobytes.unwrap_or(0) * 1024
}

/// What this process can still take before the kernel ends it; `None` where nobody tells.
fn free_bytes() -> Option<u64> {
    let limit = resident::container_limit().map(|limit| limit as u64);
    let resident = || kernel_bytes("/proc/self/status", "VmRSS:");
    let container = limit.map_or(u64::MAX, |limit| limit.saturating_sub(resident()));
    match kernel_bytes("/proc/meminfo", "MemAvailable:") {
        0 => None,
        machine => Some(machine.min(container)),
    }
}

/// Whether one buffer may grow to so many bytes. A quarter of what is free is left to others.
pub fn has_room_for(bytes: usize) -> bool {
    free_bytes().is_none_or(|free| bytes as u64 <= free / 4 * 3)
}

/// What the memory is used for, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Usage {
    /// What there is before the first key and the first client.
    pub startup: usize,
    /// Keys, values, and the tables that hold them.
    pub data: usize,
    /// Removed, and still to be freed.
    pub buried: usize,
    /// Old values that snapshots still need.
    pub side: usize,
    /// The backlog, at the size that it may have.
    pub backlog: usize,
    /// What the log has taken beyond that.
    pub log_surplus: usize,
    /// Ordinary clients and subscribers.
    pub clients: usize,
    /// The part of `clients` that `maxmemory-clients` bounds instead of `maxmemory`.
    pub clients_exempt: usize,
    /// Keys that a full sync has brought so far.
    pub incoming: usize,
    /// Connections of replicas.
    pub replicas: usize,
    /// On its way to the append-only file.
    pub file: usize,
    /// Lua, and the scripts that are known.
    pub scripts: usize,
    /// The same for functions.
    pub functions: usize,
    /// Who has read which key.
    pub tracking: usize,
    /// Histograms and lists of what took long.
    pub observed: usize,
}

impl Usage {
    /// Adds up what a core holds now.
    pub fn of(core: &Core) -> Self {
        let (mut clients, mut replicas) = (0, core.replication.feed.gathered_bytes());
        for client in core.clients.iter() {
            match client.kind {
                ClientKind::Replica => replicas += client.memory_bytes(),
                _ => clients += client.memory_bytes(),
            }
        }
        Usage {
            startup: core.store.empty_bytes() + LOOP_BYTES,
            data: core.store.used_bytes(),
            buried: core.store.buried_bytes(),
            side: core.store.side_buffer_bytes(),
            backlog: core.log.room_bytes(),
            log_surplus: core.log.surplus_bytes(),
            clients,
            clients_exempt: clients.min(core.memory.exempt_client_bytes()),
            incoming: memory_limit::incoming_bytes(core),
            replicas,
            file: usize::try_from(core.shared.stats.aof_waiting_bytes.get()).unwrap_or(0),
            scripts: core.scripts.lua_bytes() + core.scripts.cached_bytes(),
            functions: core.functions.lua_bytes() + core.functions.cached_bytes(),
            tracking: core.tracking.bytes(),
            observed: core.observed.bytes() + core.latency.bytes(),
        }
    }

    /// All of it.
    pub fn total(&self) -> usize {
        self.counted() + self.not_counted()
    }

    /// What `maxmemory` is about.
    pub fn counted(&self) -> usize {
        self.data
            + self.buried
            + (self.clients - self.clients_exempt)
            + self.tracking
            + self.others()
    }

    /// What it is not about.
    pub fn not_counted(&self) -> usize {
        self.side
            + self.log_surplus
            + self.replicas
            + self.file
            + self.clients_exempt
            + self.incoming
    }

    /// All but the data.
    pub fn overhead(&self) -> usize {
        self.total() - self.data
    }

    fn others(&self) -> usize {
        self.startup + self.backlog + self.scripts + self.functions + self.observed
    }
}

impl Core {
    /// What counts against `maxmemory`, for a look before each command: what seldom changes is as
    /// [`Core::measure_memory`] found it.
    pub fn counted_bytes(&self) -> usize {
        self.store.used_bytes()
            + self.store.buried_bytes()
            + self.clients.counted_bytes.saturating_sub(self.memory.exempt_client_bytes())
            + self.tracking.bytes()
            + self.memory.others
    }

    /// Adds everything up, for other threads and for the looks that follow.
    pub fn measure_memory(&mut self) {
        let usage = Usage::of(self);
        self.memory.others = usage.others();
        let total = usage.total() as i64;
        self.shared.stats.used_bytes.set(total);
        self.shared.stats.used_bytes_peak.max(total);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tenacity_is_time_that_grows_slowly_then_fast_then_without_an_end() {
        assert_eq!(patience(0), Some(Duration::ZERO));
        assert_eq!(patience(10), Some(Duration::from_micros(500)));
        assert_eq!(patience(11), Some(Duration::from_micros(575)));
        assert!(patience(99).is_some_and(|time| time > Duration::from_secs(100)));
        assert_eq!(patience(100), None);
    }

    #[test]
    fn a_buffer_may_take_what_the_machine_has_and_no_more() {
        assert!(has_room_for(4096));
        assert!(!has_room_for(usize::MAX / 2));
    }

    #[test]
    fn a_policy_is_read_off_its_name() {
        let policy = |name: &str| {
            let mut config = Config::default();
            let directive = crate::config::table::find("maxmemory-policy").unwrap();
            config.set(directive, &[name]).unwrap();
            let mut memory = Memory::default();
            memory.configure(&config);
            memory.policy.map(|policy| (policy.by, policy.volatile))
        };
        assert_eq!(policy("noeviction"), None);
        assert_eq!(policy("allkeys-lru"), Some((EvictBy::Rest, false)));
        assert_eq!(policy("volatile-lfu"), Some((EvictBy::Frequency, true)));
        assert_eq!(policy("volatile-ttl"), Some((EvictBy::Deadline, true)));
        assert_eq!(policy("allkeys-random"), Some((EvictBy::Chance, false)));
    }

    #[test]
    fn what_is_counted_and_what_is_not_is_all_there_is() {
        let usage = Usage {
            startup: 1,
            data: 2,
            buried: 4,
            side: 8,
            backlog: 16,
            log_surplus: 32,
            clients: 64,
            replicas: 128,
            file: 256,
            scripts: 512,
            tracking: 1024,
            observed: 2048,
            functions: 4096,
            incoming: 8192,
            clients_exempt: 60,
        };
        assert_eq!(usage.total(), 16383);
        assert_eq!(usage.not_counted(), 8 + 32 + 128 + 256 + 8192 + 60);
        assert_eq!(usage.overhead(), 16381);
    }
}
