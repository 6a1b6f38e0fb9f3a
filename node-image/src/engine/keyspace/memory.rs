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

pub(crate) mod account;
pub(crate) mod relief;
pub mod resident;
pub(crate) mod retained;

use std::time::Duration;

use holdfast_store::{EvictBy, Eviction};

use super::defrag::Defragmentation;
use crate::base::buffer_budget::allowance;
use crate::config::{Config, Name};
use crate::engine::clients::{ClientKind, memory, output};
use crate::engine::core::Core;
use crate::engine::replication::receive::memory_limit;

pub use crate::base::proc_file::kernel_bytes;
pub(crate) use account::has_room_for;

/// Buffers of the event loop.
const LOOP_BYTES: usize = 64 * 1024 + 1024 * 16;

/// The memory limits and the eviction state, kept between commands.
#[derive(Debug)]
pub struct Memory {
    /// `maxmemory`; 0 for none.
    pub limit: usize,
    /// The eviction policy; `None` for `noeviction`.
    pub policy: Option<Eviction>,
    /// The time budget of one eviction cycle; `None` for unlimited.
    pub patience: Option<Duration>,
    /// The part of the counted memory that ordinary commands do not change.
    pub others: usize,
    /// Memory was short and nothing could be evicted when the current command was admitted.
    pub is_short: bool,
    /// Eviction continues in the next turn.
    pub is_making_room: bool,
    /// Memory is short, and none can be freed until a snapshot makes progress.
    pub is_held_up: bool,
    /// Since when the counted memory has exceeded the limit.
    pub exceeded_since_ms: Option<i64>,
    /// Reply buffers that have grown are kept (DEBUG REPLYBUFFER RESIZING 0).
    pub keeps_reply_buffers: bool,
    /// How long a large reply buffer keeps its size (DEBUG REPLYBUFFER PEAK-RESET-TIME); `None` for
    /// forever.
    pub reply_buffers_keep_ms: Option<i64>,
    /// `activedefrag`.
    pub defrag: Defragmentation,
    /// The resident set and its limit.
    pub resident: resident::Resident,
    /// The clients' claims above which this turn runs no more requests.
    pub(crate) turn_claims_max: usize,
    /// When that was last raised.
    pub(crate) claims_renewed_ms: i64,
    /// The bound of `maxmemory-clients`; `None` without one.
    pub client_bytes_max: Option<usize>,
    /// The counted memory after the last eviction check; `None` after a configuration change.
    pub(crate) counted_before: Option<usize>,
    /// This replica has discarded its data to make room for a full sync.
    pub(crate) has_discarded: bool,
    relief: relief::Relief,
    /// When a write to a large string last waited for a snapshot.
    copy_waited_ms: i64,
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
            turn_claims_max: usize::MAX,
            claims_renewed_ms: 0,
            client_bytes_max: None,
            counted_before: None,
            has_discarded: false,
            relief: relief::Relief::default(),
            copy_waited_ms: i64::MIN,
        }
    }
}

impl Memory {
    /// True if the eviction policy is LRU or LFU.
    pub(crate) fn goes_by_use(&self) -> bool {
        let by = self.policy.map(|policy| policy.by);
        matches!(by, Some(EvictBy::Rest | EvictBy::Frequency))
    }

    /// True if the eviction policy is LRU or LFU and `maxmemory` is set.
    pub(crate) fn counts_use(&self) -> bool {
        self.limit > 0 && self.goes_by_use()
    }

    /// What buffers are sized by: `maxmemory`, or else the memory limit of the process.
    fn budget(&self) -> Option<usize> {
        if self.limit > 0 { Some(self.limit) } else { self.resident.limit() }
    }

    /// How far large writes and backfills may take the counted memory. Whatever a primary has
    /// accepted can thus be indexed again.
    pub(crate) fn tolerated_bytes(&self) -> usize {
        self.limit.saturating_add(self.limit / 16)
    }

    /// The size of a buffer that does not count against `maxmemory`, at most `bytes_max`.
    pub(crate) fn allowance(&self, bytes_max: usize) -> usize {
        allowance(self.budget().unwrap_or(0), bytes_max)
    }

    /// So much of the clients' memory evicts no keys, because clients are disconnected before they
    /// need more. The cap keeps it within the headroom above `maxmemory`.
    fn exempt_client_bytes(&self) -> usize {
        self.client_bytes_max.map_or(0, |bound| bound.min(self.limit / 8))
    }

    /// Counts a change of the scripts now. A pipeline can load many before the next measurement.
    pub(crate) fn recount(&mut self, before: usize, after: usize) {
        self.others = (self.others + after).saturating_sub(before);
    }

    /// The minimum capacity of a reply buffer.
    pub(crate) fn reply_bytes_min(&self) -> usize {
        if self.keeps_reply_buffers { output::KEPT_BYTES } else { output::OPEN_BYTES }
    }

    /// Applies the memory directives of the configuration.
    pub(crate) fn configure(&mut self, config: &Config) {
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
        let by = by.filter(|_| !config.yes(Name::HoldfastBootstrap));
        self.policy = by.map(|by| Eviction { by, volatile, samples });
        self.patience = time_budget(config.int(Name::MaxmemoryEvictionTenacity));
        self.client_bytes_max = memory::bound_of(config);
        self.resident.reset();
        self.counted_before = None;
        // The next command, or else the event loop, evaluates the new limit.
        self.is_short = false;
        self.is_making_room = self.limit > 0;
    }
}

/// `maxmemory-eviction-tenacity` as a time budget, on Redis' scale: 50 microseconds per step up to
/// 10, then 15% more for each step, and unlimited at 100.
fn time_budget(tenacity: i64) -> Option<Duration> {
    let micros = match tenacity {
        100.. => return None,
        ..=10 => 50.0 * tenacity as f64,
        _ => 500.0 * 1.15_f64.powi((tenacity - 10) as i32),
    };
    Some(Duration::from_micros(micros as u64))
}

/// What the memory is used for, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Usage {
    /// The baseline, before the first key and the first client.
    pub startup: usize,
    /// Keys, values, and the tables that hold them.
    pub data: usize,
    /// Values that await lazy freeing.
    pub buried: usize,
    /// Old values that snapshots still need.
    pub side: usize,
    /// The replication backlog, at its permitted size.
    pub backlog: usize,
    /// The effect log's memory beyond that.
    pub log_surplus: usize,
    /// Ordinary clients and subscribers.
    pub clients: usize,
    /// The part of `clients` that `maxmemory-clients` bounds instead of `maxmemory`.
    pub clients_exempt: usize,
    /// Keys received so far in a full sync.
    pub incoming: usize,
    /// Connections of replicas and of the backup agent.
    pub replicas: usize,
    /// Bytes waiting to be written to the append-only file.
    pub file: usize,
    /// The Lua interpreter and the cached scripts.
    pub scripts: usize,
    /// The same for functions.
    pub functions: usize,
    /// The client tracking table.
    pub tracking: usize,
    /// Command statistics, latency histograms and slow logs.
    pub observed: usize,
}

impl Usage {
    /// Adds up what a core holds now.
    pub(crate) fn of(core: &Core) -> Self {
        let (mut clients, mut replicas) = (0, core.replication.feed.gathered_bytes());
        for client in core.clients.iter() {
            match client.kind {
                ClientKind::Replica => replicas += client.memory_bytes(),
                _ if client.is_uncounted() => replicas += client.memory_bytes(),
                _ => clients += client.memory_bytes(),
            }
        }
        Usage {
            startup: core.store.empty_bytes() + LOOP_BYTES,
            data: core.store.used_bytes() + core.search.heap_bytes(),
            buried: core.store.buried_bytes(),
            side: core.store.retained_bytes(),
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
    pub(crate) fn total(&self) -> usize {
        self.counted() + self.not_counted()
    }

    /// The memory that counts against `maxmemory`.
    pub(crate) fn counted(&self) -> usize {
        self.data
            + self.buried
            + (self.clients - self.clients_exempt)
            + self.tracking
            + self.others()
    }

    /// The memory that does not count against `maxmemory`.
    pub(crate) fn not_counted(&self) -> usize {
        self.side
            + self.log_surplus
            + self.replicas
            + self.file
            + self.clients_exempt
            + self.incoming
    }

    /// All but the data.
    pub(crate) fn overhead(&self) -> usize {
        self.total() - self.data
    }

    fn others(&self) -> usize {
        self.startup + self.backlog + self.scripts + self.functions + self.observed
    }
}

impl Core {
    /// The memory that counts against `maxmemory`, for the check before each command. Parts that
    /// seldom change are taken from the last [`Core::measure_memory`].
    pub(crate) fn counted_bytes(&self) -> usize {
        self.store.used_bytes()
            + self.store.buried_bytes()
            + self.search.heap_bytes()
            + self.clients.counted_bytes.saturating_sub(self.memory.exempt_client_bytes())
            + self.tracking.bytes()
            + self.memory.others
    }

    /// Computes the total, for other threads and for later per-command checks.
    pub(crate) fn measure_memory(&mut self) {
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
        assert_eq!(time_budget(0), Some(Duration::ZERO));
        assert_eq!(time_budget(10), Some(Duration::from_micros(500)));
        assert_eq!(time_budget(11), Some(Duration::from_micros(575)));
        assert!(time_budget(99).is_some_and(|time| time > Duration::from_secs(100)));
        assert_eq!(time_budget(100), None);
    }

    #[test]
    fn a_buffer_may_take_what_the_host_has_and_no_more() {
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
