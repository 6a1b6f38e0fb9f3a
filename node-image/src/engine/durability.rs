//! Durable mode on the command thread: feeds the commit rule, and tracks whether to serve.
//!
//! ```text
//!   serving ── no lease, no confirmation or too few copies ──> commands wait ──> errors
//! ```
//!
//! The rule itself is `holdfast_cluster::commit`. `admission.rs` decides which commands run, and
//! `dependencies.rs` what their replies wait for. Only `held_output.rs` releases output.

pub(crate) mod admission;
pub(crate) mod dependencies;
pub(crate) mod saved_copy;

use std::collections::VecDeque;
use std::path::PathBuf;
use std::time::Instant;

use holdfast_cluster::commit::{Commit, CommitRules, LogState};
use holdfast_cluster::{Millis, RoleChange};
use holdfast_wire::bus::in_sync::Member;
use holdfast_wire::durability::Mode;

use crate::base::durable;
use crate::base::effect_log::EntryKind;
use crate::disk::{TRUNCATED_MARK, snapshot_path};
use crate::engine::core::Core;
use crate::engine::dispatch::write_lease;
use crate::engine::idle;
use crate::engine::persistence::{self, boot, held_output};
use crate::engine::replication::{self, ack, feed::Replica, handshake};
use crate::messages::bus::ToBus;

/// How long commands wait for missing copies, before they fail.
const COPIES_MS_MAX: u64 = 2000;
/// The same for a lease and its confirmation, which a voter's restart can delay by over a second.
const LEASE_MS_MAX: u64 = 5000;

/// The command thread's state of durable mode.
#[derive(Debug, Default)]
pub(crate) struct Durability {
    pub(crate) commit: Commit,
    dependencies: dependencies::Dependencies,
    /// This turn may run commands that use the data.
    may_serve: bool,
    blocked_since_ms: Option<u64>,
    is_failing: bool,
    /// A switchover waits until the log is committed.
    is_draining: bool,
    /// For each turn with uncommitted writes: its end offset, that of its last write, and its time.
    uncommitted: VecDeque<(u64, u64, Instant)>,
    /// Up to here, only entries that change no data are uncommitted.
    unchanged_until: u64,
    /// This node was replaced, and still has writes that its successor may lack.
    has_lost_tail: bool,
    /// Since when the slots of a migration are closed.
    closed_since_ms: Option<u64>,
    /// The mark of a truncated file, until nodes.conf has no copy ID for that data.
    truncated: Option<PathBuf>,
    /// The shutdown has written a snapshot, after which nothing changes.
    has_final_snapshot: bool,
}

impl Durability {
    /// True on a primary in durable mode.
    #[inline]
    pub(crate) fn applies(&self) -> bool {
        self.commit.applies()
    }

    /// True while a new write could not be committed.
    pub(crate) fn is_blocked(&self) -> bool {
        self.applies() && (!self.may_serve || self.blocked_since_ms.is_some())
    }

    /// False while this primary cannot confirm that it has every acknowledged write.
    pub(crate) fn may_serve(&self) -> bool {
        !self.has_lost_tail && (self.may_serve || !self.applies())
    }

    /// True while clients get errors instead of waiting.
    pub(crate) fn is_failing(&self) -> bool {
        self.is_failing
    }

    /// The offset up to which the log has no uncommitted change.
    pub(crate) fn committed(&self) -> u64 {
        self.commit.offset().max(self.unchanged_until)
    }
}

pub(crate) fn on_rules(core: &mut Core, rules: CommitRules) {
    let commit = &mut core.durability.commit;
    let (was_confirmed, acknowledged_as) = (commit.is_confirmed(), commit.acknowledges_as());
    let (awaited_release, applied) = (commit.awaits_release(), commit.applies());
    let was_in_memory = commit.is_in_memory();
    commit.set_rules(rules);
    let begins = commit.applies() && !applied;
    if awaited_release && !commit.awaits_release() {
        core.replication.following.iter_mut().for_each(handshake::retry_now);
    }
    let is_new_copy =
        commit.acknowledges_as() != acknowledged_as || commit.is_in_memory() != was_in_memory;
    if commit.is_confirmed() && !was_confirmed {
        core.durability.unchanged_until = 0;
        dependencies::reset(core);
    }
    if begins {
        held_output::on_durable_mode(core);
    }
    if is_new_copy && replication::is_in_sync(core) {
        ack::want(core);
    }
}

/// Before loading: notes whether the files are older than the copy that joined the in-sync set.
pub(crate) fn check_files(core: &mut Core) -> std::io::Result<()> {
    let names = persistence::names(&core.config);
    let mark = names.path(TRUNCATED_MARK);
    // Startup is about to turn the snapshot into a new append-only file.
    if core.config.durability() == Mode::Sync
        && !names.manifest().exists()
        && snapshot_path(&core.config).exists()
    {
        std::fs::create_dir_all(names.path(""))?;
        durable::replace(&mark, b"")?;
    }
    if mark.exists() {
        core.durability.commit.note_damage();
        core.durability.truncated = Some(mark);
        replication::report(core);
    }
    Ok(())
}

/// After loading: reports where the log ends. `has_offset` is false if no file recorded that, which
/// proves nothing where the base has no header, or is from another server.
pub(crate) fn on_loaded(core: &mut Core, has_offset: bool) {
    saved_copy::take(core);
    if has_offset || core.is_empty() && !persistence::names(&core.config).plain_base {
        core.durability.commit.note_loaded(core.log.end());
    }
    replication::report(core);
}

/// Applies a role change. A successor may lack what this node has not committed.
pub(crate) fn on_role(core: &mut Core, role: &RoleChange) {
    let is_replica = matches!(role, RoleChange::ReplicaOf { .. });
    if is_replica && core.durability.committed() < core.log.end() {
        held_output::abandon(core);
        core.durability.has_lost_tail = true;
    }
    if is_replica && !core.durability.commit.may_send_full_sync() {
        replication::feed::close_all(core);
    }
    let state = &mut core.durability;
    state.commit.set_role(role);
    state.uncommitted.clear();
    state.has_lost_tail &= is_replica;
    state.unchanged_until = 0;
}

/// Reports the final offset of a switchover once it is committed. The successor acknowledges
/// nothing after that, and waiting clients would be disconnected. So would some if the switchover
/// began without a lease.
pub(crate) fn report_pause(core: &mut Core) {
    let (offset, is_paused) = (core.log.end(), core.pauses.is_handing_over());
    core.durability.is_draining =
        is_paused && (core.durability.committed() < offset || core.idle.is_waking());
    if is_paused && !core.durability.is_draining {
        core.to_bus.send(ToBus::WritesPaused { offset });
    }
}

/// Decides whether this turn serves. Returns false if it must not even expire or evict a key.
pub(crate) fn begin_turn(core: &mut Core, has_lease: bool) -> bool {
    if !core.durability.applies() {
        (core.durability.blocked_since_ms, core.durability.is_failing) = (None, false);
        return true;
    }
    let (now_ms, is_switchover) = (core.shared.clock.now_ms(), core.pauses.is_handing_over());
    let (is_stalled, is_loading) = (held_output::is_stalled(core), boot::is_loading(core));
    let is_settled = idle::is_settled(core);
    let state = &mut core.durability;
    let is_closed = core.migrations.exports.closes_any();
    state.closed_since_ms = is_closed.then(|| state.closed_since_ms.unwrap_or(now_ms));
    state.may_serve = state.commit.may_serve(has_lease) && !is_switchover;
    let cannot_commit = !state.may_serve || state.commit.lacks_copies() || is_stalled;
    let is_blocked = cannot_commit && !is_switchover && !is_loading && !is_settled;
    state.blocked_since_ms = is_blocked.then(|| state.blocked_since_ms.unwrap_or(now_ms));
    let wait_ms = if state.may_serve { COPIES_MS_MAX } else { LEASE_MS_MAX };
    let is_failing = state.blocked_since_ms.is_some_and(|since| now_ms - since >= wait_ms);
    if !std::mem::replace(&mut state.is_failing, is_failing) && is_failing {
        tracing::warn!("Durable mode is refusing writes: {}.", admission::failure(core));
    }
    core.durability.may_serve
}

/// Advances the committed offset. Called when the turn's log is complete.
pub(crate) fn end_turn(core: &mut Core) {
    if core.durability.applies() {
        if dependencies::note_writes(core) {
            let last = core.log.turn().iter().rfind(|entry| entry.kind == EntryKind::Effect);
            let write_end = last.map_or(0, |entry| entry.range.end);
            core.durability.uncommitted.push_back((core.log.end(), write_end, Instant::now()));
        }
        advance(core);
        if core.durability.commit.is_confirmed() && core.durability.uncommitted.is_empty() {
            core.durability.unchanged_until = core.log.end();
        }
    }
    if core.durability.is_draining {
        report_pause(core);
    }
}

/// Updates the commit rule, and tells the bus thread what has changed.
pub(crate) fn advance(core: &mut Core) {
    let ack = |one: &Replica| Some((Member { node: one.node_id?, copy: one.copy?.0 }, one.copy?.1));
    let acks: Vec<_> = core.replication.feed.with_copy().filter_map(ack).collect();
    // A replica that is about to exit must not be elected.
    let is_absent =
        boot::is_loading(core) || core.replication.is_replica() && core.shutdown.has_closed();
    let log =
        LogState { end: core.log.end(), synced: persistence::durable_offset(core), is_absent };
    let now = Millis(core.shared.clock.now_ms());
    let Durability { commit, uncommitted, .. } = &mut core.durability;
    let is_news = commit.advance(now, log, &acks);
    while let Some((_, write_end, began)) = uncommitted.pop_front_if(|it| it.0 <= commit.offset()) {
        commit.note_committed_write(write_end);
        core.shared.stats.commit_seconds.observe(began.elapsed());
    }
    if is_news {
        replication::report(core);
    }
}

/// Periodic work, run several times a second.
pub(crate) fn cron(core: &mut Core) {
    advance(core);
    if core.durability.is_failing {
        held_output::abandon(core);
        write_lease::give_up(core);
    }
    core.durability.has_lost_tail &= !replication::is_in_sync(core);
    // The first rules arrive before the first role.
    let is_saved =
        !replication::may_have_to_follow(core) && core.durability.commit.is_damage_saved();
    if let Some(mark) = core.durability.truncated.take_if(|_| is_saved)
        && let Err(error) = durable::remove(&mark)
    {
        tracing::warn!("failed to delete {}: {error}", mark.display());
    }
}
