//! Decides when the node is idle: it then ticks once a second, and needs no write lease (ADR 62).
//!
//! ```text
//!   in use ── 5 s without work ──> idle ── a command or other work ──> waking ── lease ──> in use
//! ```
//!
//! Health checks and monitoring are no work. Without a lease, writes are paused as always, so
//! whatever writes without a command must be listed in [`has_work`]. During that pause, some
//! commands would fail, and those of a client that closes would be dropped. So they wait in a check
//! of their own while the node is waking.

use std::sync::atomic::Ordering::Relaxed;

use holdfast_cluster::ReplicationFacts;

use super::core::Core;
use super::dispatch::spec::Command;
use super::dispatch::{unblock, write_lease};
use super::keyspace::eviction;
use super::persistence::boot;
use super::{replication, search};
use crate::config::Name;
use crate::messages::ToCore;
use crate::messages::bus::FromBus;

/// How long a node must be without work.
const IDLE_AFTER_MS: u64 = 5000;
/// After this long, the lease counts as missing.
const WAKING_MS_MAX: u64 = 1000;
/// Two rounds of a quiet bus. Nothing has changed within this time, or the node would be active.
const CONFIRMATION_MS_MAX: u64 = 2000;
/// A node wakes this long before a key expires, which is more than one idle tick.
const EXPIRY_MARGIN_MS: i64 = 1500;
/// More input in a second is work, whatever it is, because it takes memory.
const INPUT_BYTES_MAX: u64 = 16 * 1024;
/// What a new connection counts toward that.
const CONNECTION_BYTES: u64 = 512;

/// The command thread's record of its last work.
#[derive(Debug, Default)]
pub(crate) struct Idle {
    is_idle: bool,
    is_used: bool,
    used_ms: Option<u64>,
    waking_until_ms: Option<u64>,
    /// While idle: no key or field expires before this Unix time.
    expiry_ms: i64,
    /// The count at the last tick.
    changes: u64,
    /// The count when this second began.
    input_bytes: u64,
    reported: ReplicationFacts,
}

impl Idle {
    pub(crate) fn is_idle(&self) -> bool {
        self.is_idle
    }

    /// True from the end of idleness until the lease is back or overdue.
    pub(crate) fn is_waking(&self) -> bool {
        self.waking_until_ms.is_some()
    }
}

/// Records work, and wakes the node.
#[inline]
pub(crate) fn note_use(core: &mut Core) {
    core.idle.is_used = true;
    if core.idle.is_idle {
        let waits = core.pauses.lacks_lease() || core.routing.ok && !write_lease::has_lease(core);
        core.idle.waking_until_ms = waits.then(|| core.shared.clock.now_ms() + WAKING_MS_MAX);
        set(core, false);
    }
}

#[cold]
fn set(core: &mut Core, is_idle: bool) {
    core.idle.is_idle = is_idle;
    core.shared.idle.set(is_idle);
    core.to_bus.wake();
}

/// Records a command. Returns true if it must wait for the lease.
pub(crate) fn on_command(core: &mut Core, command: &Command) -> bool {
    if is_passive(command) {
        return false;
    }
    note_use(core);
    core.idle.is_waking() && (command.is_write() || !command.is_plain || core.durability.applies())
}

/// What connection pools, exporters, replicas and the backup agent send by themselves.
fn is_passive(command: &Command) -> bool {
    match command.container {
        "" => {
            matches!(
                command.name,
                "ping" | "echo" | "auth" | "hello" | "select" | "readonly" | "quit" | "replconf"
            ) || matches!(command.name, "info" | "role" | "time" | "command")
        }
        "client" => !command.name.ends_with("pause"),
        "cluster" => matches!(command.name, "info" | "nodes" | "slots" | "shards" | "myid"),
        "holdfast" => command.name == "nodes",
        "config" => command.name == "get",
        other => matches!(other, "command" | "commandlog" | "latency" | "slowlog"),
    }
}

/// Records a message from another thread.
pub(crate) fn on_message(core: &mut Core, message: &ToCore) {
    use ToCore::{Answer, Bus, Disk, Io};
    if !matches!(message, Bus(FromBus::Leave { .. }) | Answer { .. } | Disk(_) | Io(_)) {
        note_use(core);
    }
}

/// Ends the waking. Called at the start of a turn, once its lease is known.
pub(crate) fn begin_turn(core: &mut Core, has_lease: bool) {
    let is_over = |until_ms: &mut u64| has_lease || core.shared.clock.now_ms() >= *until_ms;
    if core.idle.waking_until_ms.take_if(is_over).is_some() {
        core.retry_paused();
    }
}

/// Wakes the node if this turn has left it work.
pub(crate) fn end_turn(core: &mut Core) {
    if core.idle.is_idle && (has_work(core) || expires_soon(core)) {
        note_use(core);
    }
}

/// Lets the node become idle.
pub(crate) fn cron(core: &mut Core, is_second: bool) {
    if has_work(core) {
        note_use(core);
    }
    core.idle.changes = core.changes_since_save;
    if is_second {
        core.idle.input_bytes = input_bytes(core);
    }
    let (state, now_ms) = (&mut core.idle, core.shared.clock.now_ms());
    if std::mem::take(&mut state.is_used) {
        state.used_ms = None;
    }
    if state.is_idle || now_ms - *state.used_ms.get_or_insert(now_ms) < IDLE_AFTER_MS {
        return;
    }
    (state.used_ms, state.expiry_ms) = (None, core.store.next_expiry_ms());
    if !expires_soon(core) {
        set(core, true);
    }
}

fn expires_soon(core: &Core) -> bool {
    !core.replication.is_replica() && core.now_ms + EXPIRY_MARGIN_MS >= core.idle.expiry_ms
}

fn input_bytes(core: &Core) -> u64 {
    let stats = &core.shared.stats;
    stats.net_input_bytes.get() + stats.connections.get() * CONNECTION_BYTES
}

/// True while something needs a lease or frequent ticks.
fn has_work(core: &Core) -> bool {
    let (config, replication, migrations) = (&core.config, &core.replication, &core.migrations);
    let has_waiting_clients = core.count_paused() + replication.waits.count() > 0
        || unblock::has_retries(core)
        || write_lease::withholds_replies(core)
        || core.pauses.has_other_than_lease(core.now_ms);
    let is_syncing = replication.feed.count_online() < replication.feed.len()
        || replication.is_replica() && !replication::is_in_sync(core);
    let moves_keys = migrations.exports.is_any()
        || migrations.imports.is_any()
        || !migrations.lost.is_empty()
        || config.yes(Name::HoldfastBootstrap);
    let uses_files = boot::is_loading(core)
        || core.persistence.is_rewriting()
        || core.persistence.save.is_running()
        || core.shared.stats.shutdown_asked.get() > 0;
    let frees_memory = core.memory.resident.reduction() > 0
        || eviction::wants_turn(core)
        || config.yes(Name::HoldfastShrink);
    !config.yes(Name::DynamicHz)
        || core.changes_since_save != core.idle.changes
        || input_bytes(core).abs_diff(core.idle.input_bytes) > INPUT_BYTES_MAX
        || search::recheck_ms(core) != i64::MAX
        || core.pauses.lacks_lease() && !is_settled(core)
        || replication.standby.is_on()
        || has_waiting_clients
        || is_syncing
        || moves_keys
        || uses_files
        || frees_memory
}

/// True if the lease is missing only because nothing needs it.
pub(crate) fn is_settled(core: &Core) -> bool {
    let until_ms = || core.shared.idle.settled_until_ms.load(Relaxed);
    core.idle.is_idle && core.shared.clock.now_ms() < until_ms()
}

/// On a settled primary, a recent Unix time at which it had no successor. Without one, it wakes.
pub(super) fn confirmed_ms(core: &mut Core) -> Option<i64> {
    let at_ms = core.shared.idle.confirmed_at_ms.load(Relaxed);
    let age_ms = core.shared.clock.now_ms().saturating_sub(at_ms);
    if age_ms > CONFIRMATION_MS_MAX {
        note_use(core);
    }
    is_settled(core).then(|| core.now_ms - age_ms as i64)
}

/// False if a periodic report would wake the bus thread of an idle node for nothing.
pub(super) fn has_news(core: &mut Core) -> bool {
    let facts = if core.idle.is_idle { replication::facts(core) } else { return true };
    std::mem::replace(&mut core.idle.reported, facts) != core.idle.reported
}
