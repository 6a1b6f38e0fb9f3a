//! Evicts keys when the counted memory exceeds `maxmemory`.
//!
//! Memory is checked before each client command. If it is short, pending lazy frees are completed
//! first. Then keys are evicted by policy until there is room or the time budget is spent. Eviction
//! continues in the next turn, and commands may run meanwhile. Each cycle frees at least what was
//! added since the last one, so writers cannot outrun it. Commands that need memory are refused
//! only when nothing is left to evict.
//!
//! An eviction is an ordinary effect: replicas, the AOF and migrations get a DEL before the
//! command's own effect. A replica evicts only if configured to, and does not log it, because its
//! log mirrors the primary's.

use std::time::Instant;

use holdfast_store::Victim;

use super::memory::resident;
use super::notify::Class;
use crate::base::latency_event::Event;
use crate::config::Name;
use crate::engine::core::Core;
use crate::engine::migration::lost_slots;
use crate::engine::persistence::snapshot;
use crate::engine::search;

/// Steps (lazy frees or evictions) between two checks of the clock.
const STEPS: usize = 16;

/// Chunks of lazily freed values that are reclaimed in one step.
const CHUNKS: usize = 64;

/// Near the memory limit a write must free this many times its size: the effective `maxmemory`
/// falls to zero while the resident set grows by a twelfth of it
/// (`engine/keyspace/memory/resident.rs`).
const OWED_TIMES_NEAR_LIMIT: usize = 16;

/// The result of an eviction cycle.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum EvictionResult {
    /// There is enough memory.
    Enough,
    /// The time budget is spent. Eviction continues in the next turn.
    Making,
    /// A snapshot must make progress first. Commands that need memory wait.
    HeldUp,
    /// The chosen key is being migrated. The next cron tick retries.
    Waiting,
    /// Memory is short, and nothing can be evicted.
    None,
}

/// Called before a command: evicts if necessary. Returns true if no memory can be freed.
pub(crate) fn is_short(core: &mut Core) -> bool {
    if core.memory.limit == 0 {
        return false;
    }
    make_room(core);
    core.memory.is_short
}

/// Called on each turn: continues an eviction cycle that ran out of time.
pub(crate) fn on_turn(core: &mut Core) {
    resident::on_turn(core);
    if core.memory.is_making_room {
        make_room(core);
    }
}

/// The periodic check, which evicts even if no client sends a command.
pub(crate) fn cron(core: &mut Core) {
    resident::cron(core);
    core.io_threads.bound_input(core.memory.client_bytes_max);
    if core.memory.limit > 0 {
        make_room(core);
    }
}

/// True if eviction needs another turn immediately.
pub(crate) fn wants_turn(core: &Core) -> bool {
    core.memory.is_making_room
}

fn make_room(core: &mut Core) {
    if core.scripts.running.is_some() {
        // No key is evicted during a script, and the out-of-memory state stays as it began.
        return;
    }
    search::follow(core);
    let counted = core.counted_bytes();
    let before = core.memory.counted_before.replace(counted);
    let added = before.map_or(0, |before| counted.saturating_sub(before));
    if added > 0 {
        resident::note_written(core, added);
    }
    let reduction = core.memory.resident.reduction();
    let surplus = counted.saturating_sub(core.memory.limit.saturating_sub(reduction));
    let is_over = surplus > 0 && core.memory.limit > 0;
    note_excess(core, is_over);
    let room = if !is_over || !may_remove(core) {
        EvictionResult::Enough
    } else if snapshot::is_crowded(core) {
        // The snapshot would retain the evicted values, so nothing would be freed.
        EvictionResult::HeldUp
    } else {
        let began = Instant::now();
        let room = if reduction > 0 {
            remove_near_limit(core, added * OWED_TIMES_NEAR_LIMIT, began)
        } else {
            remove_some(core, surplus, added, began)
        };
        core.memory.counted_before = Some(core.counted_bytes());
        core.latency.note(Event::EvictionCycle, core.now_ms, began.elapsed());
        room
    };
    core.memory.is_short = room == EvictionResult::None;
    core.memory.is_held_up = room == EvictionResult::HeldUp;
    core.memory.is_making_room = room == EvictionResult::Making;
    core.end_unit();
}

/// Tracks the total time spent above `maxmemory`, for INFO.
fn note_excess(core: &mut Core, is_over: bool) {
    let since = core.memory.exceeded_since_ms;
    match (is_over, since) {
        (true, None) => core.memory.exceeded_since_ms = Some(core.now_ms),
        (false, Some(since_ms)) => {
            let took_ms = (core.now_ms - since_ms).max(0) as u64;
            core.shared.stats.eviction_exceeded_ms.add(took_ms);
            core.memory.exceeded_since_ms = None;
        }
        _ => {}
    }
}

/// A replica normally leaves eviction to its primary. Nothing is evicted while data is being loaded
/// or writes are paused.
fn may_remove(core: &Core) -> bool {
    let obeys = core.replication.is_replica() && core.config.yes(Name::ReplicaIgnoreMaxmemory);
    !obeys && core.shared.stats.loading.get() == 0 && core.pauses.stops(core.now_ms).is_none()
}

/// The memory of the keys and their indexes, including pending lazy frees.
fn held_bytes(core: &Core) -> usize {
    core.store.used_bytes() + core.store.buried_bytes() + core.search.heap_bytes()
}

/// Evicts the excess over `maxmemory` as usual. For the reduction, evicts at most `owed` bytes or
/// the quota, in steps, so that the next sample can stop it: the excess may have been brief.
fn remove_near_limit(core: &mut Core, owed: usize, began: Instant) -> EvictionResult {
    let mut allowed = owed.max(core.memory.resident.take_quota());
    let step = resident::step(core).unwrap_or(usize::MAX);
    let mut goal = core.counted_bytes().saturating_sub(core.memory.limit);
    if goal == 0 && allowed == 0 {
        return if core.memory.is_short { EvictionResult::None } else { EvictionResult::Enough };
    }
    loop {
        if goal > 0 {
            let held = held_bytes(core);
            let room = remove_some(core, goal, allowed, began);
            let freed = held.saturating_sub(held_bytes(core));
            resident::note_evicted(core, freed);
            if room != EvictionResult::Enough {
                return room;
            }
            allowed = allowed.saturating_sub(freed);
        }
        let limit = core.memory.limit.saturating_sub(core.memory.resident.reduction());
        goal = core.counted_bytes().saturating_sub(limit).min(allowed).min(step);
        if goal == 0 {
            return EvictionResult::Enough;
        }
    }
}

/// The goal is fixed at the start, so that the invalidation messages caused by the DELs do not
/// evict more keys. The time limit applies once `owed` bytes are freed.
fn remove_some(core: &mut Core, surplus: usize, owed: usize, began: Instant) -> EvictionResult {
    let held = held_bytes(core);
    for step in 1_usize.. {
        if core.store.has_buried() {
            core.store.reclaim(CHUNKS);
        } else if !lost_slots::make_room(core) {
            let policy = core.memory.policy.filter(|_| !core.replication.standby.is_on());
            let Some(policy) = policy else { return EvictionResult::None };
            match core.store.victim(policy, core.now_ms) {
                Victim::Key(db, key) if remove(core, db, &key) => {}
                // Keys that are being migrated may be the only candidates, so stop for now.
                Victim::Key(..) => return EvictionResult::Waiting,
                Victim::NotYet => {}
                Victim::Nobody => return EvictionResult::None,
            }
        }
        search::follow(core);
        let freed = held.saturating_sub(held_bytes(core));
        if freed >= surplus {
            return EvictionResult::Enough;
        }
        let is_time = freed >= owed && step.is_multiple_of(STEPS);
        if is_time && core.memory.patience.is_some_and(|timeout| began.elapsed() > timeout) {
            return EvictionResult::Making;
        }
    }
    EvictionResult::Making
}

/// Evicts a key. Returns false if it must stay for now.
fn remove(core: &mut Core, db: usize, key: &[u8]) -> bool {
    // A key that is being migrated stays until the outcome of the transfer is known.
    if core.migrations.locks.holds(db, key) {
        return false;
    }
    let began = Instant::now();
    if !core.store.evict(db, key) {
        return false;
    }
    core.latency.note(Event::EvictionDel, core.now_ms, began.elapsed());
    core.shared.stats.evicted_keys.add(1);
    if !core.replication.is_replica() {
        let verb = removal_verb(core, Name::LazyfreeLazyEviction);
        core.record_own_effect(db, key, &[verb.as_bytes(), key]);
    }
    core.gone(db, key);
    core.notify(db, Class::Evicted, "evicted", key);
    true
}

impl Core {
    /// Signals that a key was removed by the node itself, not by a client's command.
    pub(crate) fn gone(&mut self, db: usize, key: &[u8]) {
        self.invalidate(key, None);
        self.watched.touched(db, key, &mut self.clients);
        self.blocked.touched(db, key);
    }
}

/// The command that replicates a removal. Redis replicas free a large value immediately for DEL and
/// lazily for UNLINK, so the directive chooses. Holdfast always frees incrementally.
pub(crate) fn removal_verb(core: &Core, directive: Name) -> &'static str {
    if core.config.yes(directive) { "UNLINK" } else { "DEL" }
}

#[cfg(test)]
mod tests;
