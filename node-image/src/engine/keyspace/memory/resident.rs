//! Keeps the resident set within the memory limit of the container (ADR 31).
//!
//! `maxmemory` bounds what is allocated. The kernel enforces its limit on what is resident, which
//! also includes freed pages, gaps in partly used pages, and buffers that are not counted. So the
//! resident set is sampled whenever a 128th of `maxmemory` has been written, and every 100 ms:
//!
//! ```text
//!   above 17/16 of maxmemory   free pages are returned in the background
//!   above `soft`               they are returned at once; lagging replicas are disconnected;
//!                              a replica in a full sync discards its old data;
//!                              any other node compacts its heap (`relief.rs`);
//!                              the effective `maxmemory` falls, down to zero at `hard`
//!   above `hard`               clients with large buffers are disconnected
//! ```
//!
//! The last two rows apply only where a memory limit is known. The reduction depends on nothing but
//! the latest sample, so it does not accumulate when evicting keys frees no page. Large client
//! buffers are left out of it: evicting keys would not shrink them.

use std::path::Path;

use holdfast_types::unshared;

use super::{account, kernel_bytes, relief, retained};
use crate::config::Name;
use crate::config::allocator::{self, resident_bytes};
use crate::engine::clients::Client;
use crate::engine::core::Core;
use crate::engine::replication::feed;
use crate::engine::replication::receive::memory_limit;
use crate::engine::search;

/// The fewest bytes between two samples.
const STEP_BYTES_MIN: usize = 256 << 10;
/// A client that costs more than this has a large request or a backlog of replies.
const LARGE_CLIENT_BYTES: usize = 64 << 10;
/// How often the limit of the container is read: a pod can be resized in place.
const LIMIT_EVERY_MS: i64 = 1000;
/// How often the log mentions a reduced `maxmemory`.
const WARNING_EVERY_MS: i64 = 60_000;

/// The mount point and the file with the limit, for control groups of version 2 and 1.
const LIMIT_FILES: [(&str, &str); 2] =
    [("/sys/fs/cgroup", "memory.max"), ("/sys/fs/cgroup/memory", "memory.limit_in_bytes")];

/// Version 1 reports "no limit" as a number above this one.
const LIMIT_BYTES_MAX: usize = 1 << 60;

/// The environment variable that names a further file with a limit, for a process that has no
/// control group of its own.
pub const LIMIT_FILE_VARIABLE: &str = "HOLDFAST_MEMORY_LIMIT_FILE";

/// The lowest memory limit of this process's control group, of those above it, and of that file.
pub fn container_limit() -> Option<usize> {
    let groups = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let group_of = |controller: &str| {
        groups.lines().find_map(|line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(":/")?;
            controllers.split(',').any(|name| name == controller).then_some(path)
        })
    };
    let own = Path::new(group_of("memory").or_else(|| group_of("")).unwrap_or_default());
    let files = own
        .ancestors()
        .flat_map(|group| LIMIT_FILES.map(|(mount, file)| Path::new(mount).join(group).join(file)));
    let files = files.chain(std::env::var_os(LIMIT_FILE_VARIABLE).map(Into::into));
    let limits = files.filter_map(|file| std::fs::read_to_string(file).ok()?.trim().parse().ok());
    limits.filter(|limit| *limit < LIMIT_BYTES_MAX).min()
}

/// The thresholds of the resident set. They divide the headroom above `maxmemory`; the last quarter
/// is left to the program's code, socket buffers and the page cache.
#[derive(Debug, Clone, Copy)]
pub(super) struct Thresholds {
    pub(super) soft: usize,
    pub(super) hard: usize,
}

impl Thresholds {
    pub(super) fn of(limit: usize, maxmemory: usize) -> Self {
        let above = if maxmemory == 0 { 0 } else { limit.saturating_sub(maxmemory) };
        let headroom = above.clamp(limit / 16, limit / 4);
        Thresholds { soft: limit - headroom / 2, hard: limit - headroom / 4 }
    }

    /// By how much `maxmemory` is reduced. The curve is a square, so that a brief excess costs
    /// few keys.
    fn reduction(self, resident: usize, maxmemory: usize) -> usize {
        let excess = resident.saturating_sub(self.soft) as f64;
        let share = (excess / (self.hard - self.soft).max(1) as f64).min(1.0);
        (maxmemory as f64 * share * share) as usize
    }
}

/// What the core remembers between two samples.
#[derive(Debug, Default)]
pub struct Resident {
    /// `holdfast-memory-limit`, or else the container's limit.
    limit: Option<usize>,
    next_limit_ms: i64,
    next_warning_ms: i64,
    /// Bytes that were allocated or replicated since the last sample.
    written: usize,
    /// Bytes that were evicted under a reduction since the last sample.
    evicted: usize,
    /// Bytes that the reduction may evict although nothing was added.
    quota: usize,
    /// Bytes that clients must give up at the end of this turn.
    client_excess: usize,
    /// The replication offset, a full sync's progress and the unshared bytes after the last turn.
    traffic: u64,
    /// The counted memory and the unshared bytes after the last replayed command.
    replayed: usize,
    /// The smallest resident set since free pages were last returned.
    floor: usize,
    reduction: usize,
    /// The resident set at the last sample.
    pub(super) sampled: usize,
    /// A sample of this turn was above the soft mark.
    is_tight: bool,
}

impl Resident {
    /// The memory limit of the process, if it has one.
    pub(crate) fn limit(&self) -> Option<usize> {
        self.limit
    }

    /// Bytes by which the effective `maxmemory` is below the configured one.
    pub(crate) fn reduction(&self) -> usize {
        self.reduction
    }

    /// Takes the quota, which each tick and each step of writes renews.
    pub(crate) fn take_quota(&mut self) -> usize {
        std::mem::take(&mut self.quota)
    }

    /// The configuration has changed: the next tick reads the limit again.
    pub(super) fn reset(&mut self) {
        self.next_limit_ms = 0;
    }
}

/// Bytes between two samples; `None` when there is no limit of either kind.
pub(crate) fn step(core: &Core) -> Option<usize> {
    core.memory.budget().map(|budget| (budget / 128).max(STEP_BYTES_MIN))
}

/// Notes that so many bytes were written, and takes a sample when one is due.
pub(crate) fn note_written(core: &mut Core, bytes: usize) {
    core.memory.resident.written = core.memory.resident.written.saturating_add(bytes);
    if step(core).is_some_and(|step| core.memory.resident.written >= step) {
        sample(core);
    }
}

/// Notes that so many bytes were evicted. After a step of them the reduction is measured again.
pub(crate) fn note_evicted(core: &mut Core, bytes: usize) {
    let (step, state) = (step(core), &mut core.memory.resident);
    if state.reduction == 0 {
        return;
    }
    state.evicted += bytes;
    if step.is_some_and(|step| state.evicted >= step) {
        // The sample must not include the pages that were just freed.
        state.floor = 0;
        sample(core);
        core.memory.resident.quota = 0;
    }
}

/// Makes room after a replayed command, as the primary did before it accepted the next. A few bytes
/// of a stream can add megabytes, so the samples between turns do not suffice.
#[inline]
pub(crate) fn after_replay(core: &mut Core) {
    const CHUNKS: usize = 64;
    let Some(limit) = core.memory.resident.limit else { return };
    let held = |core: &Core| core.counted_bytes().wrapping_add(unshared::total());
    let grown = held(core).saturating_sub(core.memory.resident.replayed);
    let goal = if core.memory.limit > 0 { core.memory.limit } else { limit / 4 * 3 };
    while core.store.has_buried() && core.counted_bytes() > goal && core.store.reclaim(CHUNKS) {}
    core.memory.resident.replayed = held(core);
    note_written(core, grown);
}

/// The end of a turn: what it replicated or received takes memory even if the data did not grow.
pub(crate) fn on_turn(core: &mut Core) {
    let received =
        core.shared.stats.repl_input_bytes.get() + memory_limit::incoming_bytes(core) as u64;
    let traffic = core.log.end().wrapping_add(received).wrapping_add(unshared::total() as u64);
    let before = std::mem::replace(&mut core.memory.resident.traffic, traffic);
    note_written(core, usize::try_from(traffic.saturating_sub(before)).unwrap_or(usize::MAX));
    let excess = std::mem::take(&mut core.memory.resident.client_excess);
    if excess > 0 {
        core.evict_clients_to(core.clients.claims.saturating_sub(excess));
    }
    if std::mem::take(&mut core.memory.resident.is_tight) {
        memory_limit::make(core);
    }
    memory_limit::on_turn(core);
    relief::on_turn(core);
}

/// Ten times a second, and every ten seconds on an idle node.
pub(crate) fn cron(core: &mut Core) {
    let state = &mut core.memory.resident;
    if core.now_ms >= state.next_limit_ms {
        state.next_limit_ms = core.now_ms + LIMIT_EVERY_MS;
        let configured = core.config.size(Name::HoldfastMemoryLimit);
        state.limit = if configured > 0 { Some(configured) } else { container_limit() };
    }
    account::publish(core);
    if core.memory.resident.reduction > 0 {
        // What was evicted or deleted meanwhile may lift the reduction.
        allocator::give_back();
    }
    sample(core);
}

/// The resident set once free pages have been returned, for the backup agent.
pub fn purged_resident_bytes() -> usize {
    allocator::give_back_now();
    kernel_bytes("/proc/self/status", "RssAnon:") as usize
}

/// Above this, the next allocation may get the process killed.
pub(super) fn last_mark(limit: usize) -> usize {
    limit - limit / 32
}

/// Whether the process can grow by so many bytes without being killed.
pub(crate) fn can_grow(core: &Core, bytes: usize) -> bool {
    core.memory.resident.limit.is_none_or(|limit| allocator::stays_below(last_mark(limit), bytes))
}

/// The same, and the limit holds the data.
pub(crate) fn has_room(core: &Core, bytes: usize) -> bool {
    holds_data(core) && can_grow(core, bytes)
}

/// Whether the limit holds the data, of which a COPY may not have made all resident yet.
pub(crate) fn holds_data(core: &Core) -> bool {
    let data = core.store.used_bytes() + core.search.heap_bytes();
    let fits = |limit| data < Thresholds::of(limit, core.memory.limit).soft;
    core.memory.resident.limit.is_none_or(fits)
}

fn sample(core: &mut Core) {
    core.memory.resident.written = 0;
    core.memory.resident.evicted = 0;
    core.memory.resident.client_excess = 0;
    core.memory.resident.reduction = 0;
    let Some(step) = step(core) else { return allocator::release_on_free(false) };
    let (maxmemory, state) = (core.memory.limit, &mut core.memory.resident);
    state.quota = step;
    let marks = state.limit.map(|limit| Thresholds::of(limit, maxmemory));
    let is_above_soft = |resident: usize| marks.is_some_and(|marks| resident > marks.soft);
    let is_above = |resident: usize, part: usize| {
        is_above_soft(resident) || (maxmemory > 0 && resident > maxmemory + maxmemory / part)
    };
    let mut resident = resident_bytes();
    state.floor = state.floor.min(resident);
    // A fragmented heap stays large however often it is purged: only growth is a reason.
    if resident > state.floor + step && is_above(resident, 16) {
        if is_above_soft(resident) {
            allocator::give_back_now();
            resident = resident_bytes();
        } else {
            allocator::give_back();
        }
        state.floor = resident;
    }
    state.sampled = resident;
    allocator::release_on_free(is_above(resident, 8));
    if let Some(marks) = marks {
        relief::on_sample(core, marks, resident, step);
    }
    if let Some(marks) = marks.filter(|marks| resident > marks.soft) {
        relieve(core, marks, resident);
    }
}

/// The resident set is near the limit although free pages were returned.
fn relieve(core: &mut Core, marks: Thresholds, resident: usize) {
    if feed::close_costliest(core) {
        return;
    }
    let agents = core.clients.iter().filter(|client| client.is_uncounted());
    let (mut buffers, mut evictable) = (agents.map(Client::memory_bytes).sum::<usize>(), 0);
    for client in core.clients.iter().filter(|client| client.counted_bytes > LARGE_CLIENT_BYTES) {
        buffers += client.counted_bytes;
        evictable += if client.no_evict { 0 } else { client.counted_bytes.min(client.claims) };
    }
    let medium = core.clients.iter().filter(|client| client.counted_bytes <= LARGE_CLIENT_BYTES);
    buffers += medium.map(|client| client.claims).sum::<usize>().min(marks.hard - marks.soft);
    // A large script's effects, and old values beyond their allowance, are soon gone by themselves.
    let file_bytes = core.shared.stats.aof_waiting_bytes.get() as usize;
    buffers += core.log.surplus_bytes()
        + file_bytes.saturating_sub(core.memory.allowance(usize::MAX))
        + retained::excess(core, 0);
    // So are the rows of queries, which are bounded by the hard mark.
    let rows = if search::has_query_pages(core) { usize::MAX } else { search::cursor_bytes(core) };
    // Gaps are too, while a run removes them.
    let gaps = if relief::is_compacting(core) { (marks.hard - marks.soft) / 2 } else { 0 };
    buffers += rows.min(marks.hard - marks.soft).max(gaps);
    let (maxmemory, state) = (core.memory.limit, &mut core.memory.resident);
    state.is_tight = true;
    state.reduction = marks.reduction(resident.saturating_sub(buffers), maxmemory);
    // Once these buffers are freed, their pages must be returned before they count as excess.
    state.floor = state.floor.min(resident.saturating_sub(buffers));
    if evictable >= (marks.hard - marks.soft) / 2 {
        state.client_excess = resident.saturating_sub(marks.hard).min(evictable);
    }
    if core.now_ms >= state.next_warning_ms {
        state.next_warning_ms = core.now_ms + WARNING_EVERY_MS;
        tracing::warn!(
            "{resident} bytes are resident, close to the memory limit of {} bytes. Keys may be \
             evicted, or writes refused, before maxmemory ({maxmemory}) is reached. Raise the \
             limit, lower maxmemory, or set activedefrag to yes.",
            state.limit.unwrap_or_default()
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::core::tests::{connect, core, set};
    use crate::engine::keyspace::eviction;

    const MB: usize = 1 << 20;

    /// 8 MB of keys. The process has no limit, so that any real sample lifts a reduction.
    fn cache() -> Core {
        let mut core = core();
        for n in 0..800 {
            core.store.insert_text(0, n.to_string().as_bytes(), &[b'x'; 10_000], None, 0);
        }
        set(&mut core, "maxmemory-policy", "allkeys-random");
        set(&mut core, "maxmemory-eviction-tenacity", "100");
        set(&mut core, "maxmemory", "96mb");
        core
    }

    #[test]
    fn a_brief_excess_costs_one_step_of_keys_however_many_commands_follow() {
        let mut core = cache();
        core.memory.resident.quota = step(&core).unwrap();
        for _ in 0..200 {
            core.memory.resident.reduction = 96 * MB;
            assert!(!eviction::is_short(&mut core));
        }
        assert!((700..800).contains(&core.store.len(0)), "{}", core.store.len(0));
    }

    #[test]
    fn a_large_write_evicts_only_until_a_sample_lifts_the_reduction() {
        let mut core = cache();
        assert!(!eviction::is_short(&mut core));
        core.memory.resident.reduction = 96 * MB;
        core.store.insert_text(0, b"large", &vec![b'x'; MB / 2], None, 0);
        assert!(!eviction::is_short(&mut core));
        assert_eq!(core.memory.resident.reduction, 0);
        assert!(core.store.len(0) > 700, "{}", core.store.len(0));
    }

    #[test]
    fn client_buffers_evict_no_keys_and_are_disconnected_above_the_hard_mark() {
        let mut core = cache();
        let ((slow, _a), (other, _b)) = (connect(&mut core), connect(&mut core));
        core.clients.get_mut(slow).unwrap().output.push_owned(vec![0; 10 * MB], 0);
        core.count_clients();
        let marks = Thresholds::of(128 * MB, 96 * MB);
        for (resident_mb, closed) in [(118, vec![]), (121, vec![slow])] {
            relieve(&mut core, marks, resident_mb * MB);
            assert_eq!(core.memory.resident.reduction, 0);
            on_turn(&mut core);
            assert_eq!(core.to_close, closed);
        }
        assert!(!core.clients.get(other).unwrap().close_now);
    }

    #[test]
    fn maxmemory_falls_slowly_at_first_and_to_zero_before_the_limit() {
        let marks = Thresholds::of(128 * MB, 96 * MB);
        let reduction = |resident_mb: usize| marks.reduction(resident_mb * MB, 96 * MB) / MB;
        assert_eq!([100, 112, 114, 116, 120, 127].map(reduction), [0, 0, 6, 24, 96, 96]);
    }

    #[test]
    fn a_maxmemory_near_the_limit_or_far_below_it_is_usable() {
        for (limit, maxmemory) in [(1000 * MB, 950 * MB), (8000 * MB, 100 * MB)] {
            let marks = Thresholds::of(limit, maxmemory);
            assert!(maxmemory < marks.soft && marks.soft < marks.hard && marks.hard < limit);
        }
    }
}
