//! Search on the node: keeps the indexes current, and runs FT.* commands (ADR 55).
//!
//! ```text
//!   command thread                          other threads
//!   FT.* ── short, all slots here ──> reply
//!        └─ otherwise ────────────────────> a coordinator (`remote.rs`) ──> reply
//!   jobs: this shard's part, in steps <──── the coordinators of any node
//!   indexes <── the store's change feed     the graph thread inserts their vectors
//! ```
//!
//! `holdfast-search` has the indexes and the protocol. This module gives them time, threads and
//! connections, and decides when the node may vouch for its slots.

pub(crate) mod definitions;
pub(crate) mod graph_cache;
pub(crate) mod inline;
pub(crate) mod jobs;
mod query_size;
mod remote;
mod threads;

use std::fmt::Write;
use std::sync::Arc;
use std::time::Instant;

use holdfast_search::{Append, Contents};
use holdfast_search::{Indexes, Limits, SharedCursors};

use crate::config::Name;
use crate::engine::core::Core;
use crate::engine::keyspace::eviction;
use crate::engine::keyspace::memory::{account, relief};
use crate::engine::persistence::boot;
use crate::engine::stats::latency::Stopwatch;
use crate::engine::time_budget::{self, TimeBudget};
use crate::messages::reply::AnswerToken;

/// The memory for the rows of queries is an eighth of `maxmemory`, within these bounds.
const ROW_BYTES_MIN: usize = 16 << 20;
const ROW_BYTES_MAX: usize = 1 << 30;

/// With their copies, replies and gaps, rows take about this percentage of what is counted.
const ROW_PERCENT: usize = 250;
/// The pages of a query's threads have been returned this long after its end.
const QUERY_PAGES_MS: u64 = 2000;

/// How often idle cursors are dropped.
const CURSOR_CHECK_MS: u64 = 1000;

/// The command thread's state for search.
#[derive(Default)]
pub(crate) struct Search {
    indexes: Indexes,
    cursors: SharedCursors,
    cursors_checked_ms: i64,
    jobs: jobs::Jobs,
    /// The reads that coordinators run. One is given up once its entry is dropped.
    coordinated: Vec<(AnswerToken, Arc<()>)>,
    spreading: definitions::Spreading,
    threads: threads::Threads,
    graph_cache: graph_cache::GraphCache,
    connections: Arc<remote::Connections>,
    pace: TimeBudget,
    /// The graphs are behind, so that writes which add to them wait.
    holds_writers: bool,
    /// When a query last ran that was not answered at once.
    queried_ms: i64,
    /// The least data since a replica last discarded indexes.
    shed_at_bytes: usize,
}

impl Search {
    pub(crate) fn new() -> Self {
        Self { indexes: Indexes::within(account::has_room_to_index), ..Self::default() }
    }

    /// See [`Indexes::growth`].
    pub(crate) fn growth(
        &self,
        key: (usize, &[u8]),
        contents: Contents<'_>,
        fits: &dyn Fn(usize) -> bool,
    ) -> Result<usize, usize> {
        self.indexes.growth(key, contents, fits)
    }

    /// How many times the bytes of one write may be indexed, and at least 1.
    #[inline]
    pub(crate) fn overlap(&self) -> usize {
        self.indexes.overlap().max(1)
    }

    /// The memory of the indexes, which counts against `maxmemory`.
    #[inline]
    pub(crate) fn heap_bytes(&self) -> usize {
        self.indexes.heap_bytes()
    }

    /// Whether an index is defined.
    pub(crate) fn is_used(&self) -> bool {
        !self.indexes.is_unused()
    }

    /// True if [`Search::holds`] is for some key.
    #[inline]
    pub(crate) fn holds_writers(&self) -> bool {
        self.holds_writers
    }

    /// Whether a write to this key must wait.
    pub(crate) fn holds(&self, db: usize, key: &[u8]) -> bool {
        self.indexes.holds(db, key)
    }

    pub(crate) fn has_backfill(&self) -> bool {
        self.indexes.has_backfill()
    }

    fn has_work(&self) -> bool {
        self.jobs.has_work() || self.has_backfill() && !self.indexes.is_paused()
    }
}

/// Brings the indexes up to date with the keys. A load is indexed at its end, by a backfill.
#[inline]
pub(crate) fn follow(core: &mut Core) {
    let indexes = &core.search.indexes;
    if !indexes.is_unused() && (!boot::is_loading(core) || indexes.has_index()) {
        core.search.indexes.follow(&mut core.store, core.now_ms, None);
    }
}

/// Call before JSON.ARRAPPEND. If it succeeds, pass the result to [`follow_append`].
pub(crate) fn expect_append<'a>(core: &Core, db: usize, args: &[&'a [u8]]) -> Option<Append<'a>> {
    core.search.indexes.expect_append(&core.store, db, args)
}

pub(crate) fn follow_append(core: &mut Core, append: &Append<'_>) {
    core.search.indexes.follow(&mut core.store, core.now_ms, Some(append));
}

/// True if there is work for another turn at once.
pub(crate) fn wants_turn(core: &Core) -> bool {
    core.search.has_work() && !core.search.pace.is_spent()
}

/// When the event loop must next wake up for work that waits for time, a graph or a lease.
pub(crate) fn recheck_ms(core: &Core) -> i64 {
    let search = &core.search;
    let waits = search.has_backfill() || search.holds_writers || search.jobs.is_any();
    if waits { core.now_ms + time_budget::RETRY_MS } else { i64::MAX }
}

/// Indexes the writes of this turn, and gives queries and backfills their share of it.
pub(crate) fn on_turn(core: &mut Core, watch: &Stopwatch) {
    jobs::accept(core);
    if core.search.jobs.is_any() || !core.search.coordinated.is_empty() {
        core.search.queried_ms = core.now_ms;
    }
    let search = &core.search;
    if search.indexes.is_unused()
        && !search.jobs.is_any()
        && search.threads.is_current(&search.indexes)
    {
        return;
    }
    follow(core);
    shed(core);
    check_memory(core);
    if core.search.has_work() {
        let (began, served) = (Instant::now(), time_budget::served(core, watch.elapsed()));
        let slice = core.search.pace.slice(began, served);
        while began.elapsed() < slice && step(core) {}
        core.search.pace.spend(began.elapsed());
        eviction::is_short(core);
    }
    jobs::release(core);
    // Slowing a replica or an import would put data at risk, and queries are exact anyway.
    let is_inherited = core.replication.is_replica()
        || core.migrations.imports.is_any()
        || core.replication.standby.is_on()
        || core.config.yes(Name::HoldfastBootstrap);
    let hard_bytes = account::hard_bytes(core);
    let search = &mut core.search;
    search.holds_writers = search.indexes.review_backlog(is_inherited);
    search.threads.build_graphs(&search.indexes, &core.config, hard_bytes);
    if let Some(dropped) = search.indexes.take_dropped() {
        search.threads.in_background(move || drop(dropped));
    }
}

/// A backfill stops a little above `maxmemory`. So the index of a full node can be built again
/// after a restart, and eviction has time to make room.
fn check_memory(core: &mut Core) {
    let lacks = core.memory.limit > 0 && core.counted_bytes() > core.memory.tolerated_bytes();
    core.search.indexes.set_lacks_memory(lacks);
    core.search.indexes.set_paused(relief::is_compacting(core));
}

/// A replica's backfill can be ahead of its primary's, which then accepts writes that do not fit
/// here. So indexes make way for keys. Only more data causes that again, and not the new backfill.
fn shed(core: &mut Core) {
    let data_bytes = core.store.used_bytes();
    core.search.shed_at_bytes = core.search.shed_at_bytes.min(data_bytes);
    if !core.replication.is_replica()
        || !account::is_overfull(core)
        || data_bytes < core.search.shed_at_bytes + account::margin_bytes(core) / 8
    {
        return;
    }
    core.search.shed_at_bytes = data_bytes;
    while core.counted_bytes() > core.memory.tolerated_bytes()
        && let bytes @ 1.. = core.search.indexes.restart_largest()
    {
        tracing::warn!(
            "A search index of {bytes} bytes is built again, because this replica's keys need its \
             memory. Add memory, or drop an index."
        );
        // Not in the background, or the backfill would refuse documents for that memory.
        drop(core.search.indexes.take_dropped());
    }
}

/// Returns false if nothing is left to do.
fn step(core: &mut Core) -> bool {
    let has_run = jobs::step(core);
    check_memory(core);
    !boot::is_loading(core) && core.search.indexes.backfill(&core.store, core.now_ms) || has_run
}

/// Publishes the state of the indexes, and does the periodic work.
pub(crate) fn cron(core: &mut Core) {
    if core.search.is_used() && !boot::is_loading(core) {
        follow(core);
        let room_bytes = account::index_room_bytes(core);
        core.search.indexes.retry(&core.store, core.now_ms, room_bytes);
    }
    publish(core);
    definitions::cron(core);
    graph_cache::cron(core);
    let mut coordinated = std::mem::take(&mut core.search.coordinated);
    coordinated.retain(|(token, _)| core.awaits_answer(*token));
    let (search, now_ms) = (&mut core.search, core.now_ms);
    search.coordinated = coordinated;
    search.connections.close_idle();
    core.shared.search.cursors.set(search.cursors.len() as i64);
    core.shared.search.cursor_bytes.set(search.cursors.heap_bytes() as i64);
    if !search.cursors.is_empty() && now_ms.abs_diff(search.cursors_checked_ms) >= CURSOR_CHECK_MS {
        search.cursors_checked_ms = now_ms;
        let cursors = search.cursors.clone();
        search.threads.in_background(move || cursors.expire(now_ms));
    }
}

/// Lets other threads see the state of the indexes. Call it before the node reports that it has
/// new data, so that nobody takes the indexes of the former data for complete.
pub(crate) fn publish(core: &mut Core) {
    follow(core);
    let summary = core.search.indexes.summary();
    if **core.shared.search.summary.load() != summary {
        core.shared.search.summary.store(Arc::new(summary));
    }
}

/// The section `search` of INFO.
pub(crate) fn append_info(core: &mut Core, out: &mut String) {
    follow(core);
    let summary = core.search.indexes.summary();
    for (name, value) in [
        ("number_of_indexes", summary.indexes as u64),
        ("total_num_docs_in_indexes", summary.documents as u64),
        ("used_memory_indexes", summary.heap_bytes as u64),
        ("errors_indexing_failures", summary.failures),
        ("number_of_active_indexes_indexing", summary.backfills as u64),
        ("backfill_percent", summary.backfill_percent.into()),
        ("vector_backlog", summary.vector_backlog as u64),
        ("cursors", core.search.cursors.len() as u64),
        ("used_memory_cursors", core.search.cursors.heap_bytes() as u64),
    ] {
        let _ = write!(out, "search_{name}:{value}\r\n");
    }
}

/// Whether some of the resident set belongs to queries, and will soon be free again.
pub(crate) fn has_query_pages(core: &Core) -> bool {
    core.now_ms.abs_diff(core.search.queried_ms) < QUERY_PAGES_MS
}

/// The memory of the cursors, as of the last tick.
pub(crate) fn cursor_bytes(core: &Core) -> usize {
    core.shared.search.cursor_bytes.get() as usize
}

fn limits(core: &Core) -> Limits {
    // Queries run on other threads too, so they get their share of the account in advance.
    let left = account::steady_bytes(core).saturating_sub(cursor_bytes(core));
    let share = (left / ROW_PERCENT * 100).max(core.memory.allowance(ROW_BYTES_MIN));
    let bytes_max = if core.memory.limit == 0 { usize::MAX } else { core.memory.limit / 8 };
    Limits {
        default_dialect: core.config.int(Name::SearchDefaultDialect) as u32,
        results_max: core.config.size(Name::SearchMaxSearchResults),
        timeout_ms: core.config.int(Name::SearchTimeout) as u64,
        bytes_max: bytes_max.clamp(ROW_BYTES_MIN, ROW_BYTES_MAX).min(share),
    }
}
