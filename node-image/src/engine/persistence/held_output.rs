//! Output that waits for the disk: replies, push messages and messages for the cluster bus.
//!
//! A push can be created before its write enters the log: a keyspace event, an invalidation, or a
//! PUBLISH that precedes a SET in a script. So output is tagged with its event loop turn, not with
//! a log offset. A turn is released once the log is safe up to the turn's end:
//!
//! ```text
//!   turn       7        8 (reads)   9
//!   log    ──────120─────120──────────180        safe up to 120: turns 7 and 8 are released
//! ```
//!
//! Safe means written under `appendfsync everysec` and `no`, and synced under `always`. While the
//! disk rejects writes, nothing becomes safe and write commands are refused, so reads do not wait.
//! Reads also stop waiting once the disk has made no progress for a few seconds; writes and pushes
//! continue to wait. In durable mode, safe also means committed, and reads never stop waiting.

use std::collections::{BTreeSet, VecDeque};
use std::mem::take;

use holdfast_cluster::Published;

use super::complete_end;
use crate::disk::Fsync;
use crate::engine::clients::{Client, ClientId};
use crate::engine::core::Core;
use crate::engine::replication;
use crate::messages::bus::ToBus;

/// How long a write's reply waits while the disk rejects writes, before its connection is closed.
const REFUSED_MS_MAX: i64 = 3000;

/// After this long without a release, the disk is reported as stalled and reads stop waiting.
const STALLED_MS: i64 = 5000;

/// Writing this much takes less time than waking the disk thread does.
const SHORT_WRITE_BYTES: u64 = 8 * 1024;

/// The held output and the log offsets it waits for.
#[derive(Debug, Default)]
pub(super) struct HeldOutput {
    /// Number of finished turns. The current turn has the next number.
    ended: u64,
    released: u64,
    /// Turns that are not released, each with the offset that it waits for.
    turns: VecDeque<(u64, u64)>,
    /// The last of them that ended before durable mode began, and so needs no commit.
    last_async: Option<(u64, u64)>,
    /// Clients whose next output waits for one of them.
    clients: BTreeSet<ClientId>,
    messages: VecDeque<(u64, Vec<Published>)>,
    refused_since_ms: Option<i64>,
    /// The first tick that found a turn waiting since the last release.
    waiting_since_ms: Option<i64>,
    pub(super) is_stalled: bool,
    /// A script is blocking the turn while other clients get replies.
    is_busy: bool,
}

impl Core {
    /// The turn that output made now must wait for; 0 when it need not wait.
    pub(crate) fn reply_after(&self) -> u64 {
        let held = &self.persistence.held;
        let waits = self.log.holds_replies() && !is_refused(self) || self.durability.applies();
        if waits && !held.is_busy { self.current_turn() } else { 0 }
    }

    pub(crate) fn current_turn(&self) -> u64 {
        self.persistence.held.ended + 1
    }

    /// The offset up to which the log is as safe as the configuration demands.
    pub(crate) fn safe_offset(&self) -> u64 {
        self.log.released().min(self.durability.committed())
    }

    /// The output of turns up to this one may leave.
    pub(crate) fn released_turn(&self) -> u64 {
        self.persistence.held.released
    }

    /// The log is safe up to `offset`: output that waited for it may leave.
    pub(crate) fn release_replies(&mut self, offset: u64) {
        self.log.release(offset);
        release(self);
    }
}

fn is_refused(core: &Core) -> bool {
    let (aof, mark) = (&core.persistence.aof, &core.persistence.mark);
    aof.failed.is_none()
        && (aof.refused.is_some() || (mark.is_pending() && mark.failure().is_some()))
}

/// True if the last turn started a write that should end within microseconds, and that all further
/// replies depend on. Beside a long write or an fsync, it pays to run the next requests.
pub(crate) fn awaits_short_write(core: &Core) -> bool {
    let aof = &core.persistence.aof;
    aof.open
        && aof.policy != Fsync::Always
        && aof.given > core.turn_began_at
        && (1..=SHORT_WRITE_BYTES).contains(&complete_end(core).saturating_sub(aof.written))
        && !is_refused(core)
        && !is_stalled(core)
}

fn is_held(client: &Client, released: u64) -> bool {
    !client.output.can_write(released) && client.output.can_write(u64::MAX)
}

/// Decides whether output waits, and releases what is safe.
pub(super) fn hold(core: &mut Core) {
    let (aof, mark) = (&core.persistence.aof, &core.persistence.mark);
    core.log.hold_replies(aof.open || mark.holds_replies() || aof.failed.is_some());
    if !mark.is_pending() && aof.failed.is_none() {
        core.release_replies(match aof.policy {
            _ if !aof.open => core.log.end(),
            Fsync::Always => aof.synced,
            Fsync::EverySecond | Fsync::No => aof.written.max(aof.synced),
        });
    }
}

pub(crate) fn on_written(core: &mut Core, offset: u64) {
    let aof = &mut core.persistence.aof;
    if aof.begins == 0 {
        aof.written = aof.written.max(offset);
    }
    hold(core);
}

pub(crate) fn on_synced(core: &mut Core, offset: u64) {
    let aof = &mut core.persistence.aof;
    if aof.begins == 0 {
        aof.synced = aof.synced.max(offset);
    }
    hold(core);
    replication::on_durable(core);
}

/// Called once the turn has produced all its output and sent its effects to the disk thread.
pub(crate) fn end_turn(core: &mut Core) {
    let offset = complete_end(core);
    let held = &mut core.persistence.held;
    held.ended += 1;
    match held.turns.back_mut() {
        Some((turn, last)) if *last == offset => *turn = held.ended,
        _ => held.turns.push_back((held.ended, offset)),
    }
    release(core);
}

/// Durable mode begins. It may have too few copies at first, which must not fail earlier requests.
pub(crate) fn on_durable_mode(core: &mut Core) {
    core.persistence.held.last_async = core.persistence.held.turns.back().copied();
}

fn release(core: &mut Core) {
    let (safe, held) = (core.safe_offset(), &mut core.persistence.held);
    let before = held.released;
    if let Some((turn, _)) = held.last_async.take_if(|(_, end)| *end <= core.log.released()) {
        held.released = turn.max(before);
        held.turns.retain(|(later, _)| *later > turn);
    }
    while let Some((turn, _)) = held.turns.front().filter(|(_, offset)| *offset <= safe) {
        held.released = *turn;
        held.turns.pop_front();
    }
    if held.released != before {
        (held.waiting_since_ms, held.is_stalled) = (None, false);
        take(&mut held.clients).into_iter().for_each(|id| core.want_flush(id));
        send_messages(core);
    }
}

/// Called after a client's released output was sent. Held output is flushed at the next release.
pub(crate) fn on_flushed(core: &mut Core, id: ClientId) {
    let (is_replica, held) = (core.replication.is_replica(), &mut core.persistence.held);
    let Some(client) = core.clients.get_mut(id) else { return };
    if !is_held(client, held.released) {
        return;
    }
    // Only after a flush does `speaks_of_writes` cover the running turn.
    let is_reader = is_replica || !client.speaks_of_writes && !core.durability.applies();
    if held.is_stalled && is_reader && !client.output.has_push_after(held.released) {
        client.output.wait_at_most(0);
        core.want_flush(id);
    } else {
        held.clients.insert(id);
    }
}

/// Published messages go to the other nodes when their turn is released.
pub(crate) fn publish(core: &mut Core, messages: Vec<Published>) {
    let turn = core.reply_after();
    core.persistence.held.messages.push_back((turn, messages));
    send_messages(core);
}

fn send_messages(core: &mut Core) {
    let held = &mut core.persistence.held;
    while held.messages.front().is_some_and(|(turn, _)| *turn <= held.released) {
        let Some((_, messages)) = held.messages.pop_front() else { return };
        core.to_bus.send(ToBus::Published(messages));
    }
}

/// Replies sent while a script blocks expose no data, and must go out before its turn ends.
pub(crate) fn set_busy(core: &mut Core, is_busy: bool) {
    core.persistence.held.is_busy = is_busy;
}

/// A full sync has replaced the log: nothing waits for the old one any more.
pub(crate) fn on_log_restarted(core: &mut Core) {
    core.persistence.held.turns.iter_mut().for_each(|(_, offset)| *offset = 0);
    release(core);
}

/// The held writes may never reach the file. Their clients learn from a closed connection that the
/// outcome is unknown.
pub(crate) fn abandon(core: &mut Core) {
    if core.safe_offset() >= core.log.end() && core.durability.applies() {
        return;
    }
    release_readers(core);
    let released = core.released_turn();
    if core.durability.applies() {
        // Including output behind a full socket or a deferred reply.
        let held = core.clients.iter().filter(|client| client.output.waits_beyond(released));
        held.map(|client| client.id)
            .collect::<Vec<_>>()
            .into_iter()
            .for_each(|id| core.close_as_lost(id));
    }
    for id in take(&mut core.persistence.held.clients) {
        if core.clients.get(id).is_some_and(|client| is_held(client, released)) {
            core.close_as_lost(id);
        }
    }
    for (turn, messages) in take(&mut core.persistence.held.messages) {
        if turn <= released {
            core.to_bus.send(ToBus::Published(messages));
        } else {
            core.shared.bus.outgoing.discard(&messages);
        }
    }
}

/// Output of turns that wrote nothing acknowledges nothing, and neither does that of a replica.
fn release_readers(core: &mut Core) {
    if core.durability.applies() {
        return;
    }
    let is_replica = core.replication.is_replica();
    for id in core.persistence.held.clients.clone() {
        let is_reader = |client: &&mut Client| is_replica || !client.speaks_of_writes;
        if let Some(client) = core.clients.get_mut(id).filter(is_reader) {
            client.output.wait_at_most(0);
            core.want_flush(id);
        }
    }
}

/// True when output has waited for seconds without any progress.
pub(crate) fn is_stalled(core: &Core) -> bool {
    core.persistence.held.is_stalled
}

fn detect_stall(core: &mut Core) {
    let is_failing = core.persistence.has_failed() || is_refused(core);
    let held = &mut core.persistence.held;
    let waits_for_disk = held.turns.front().is_some_and(|(_, end)| *end > core.log.released());
    if is_failing || !waits_for_disk {
        (held.waiting_since_ms, held.is_stalled) = (None, false);
    } else if core.now_ms - *held.waiting_since_ms.get_or_insert(core.now_ms) >= STALLED_MS
        && !std::mem::replace(&mut held.is_stalled, true)
    {
        tracing::warn!(
            "The disk is not responding. Writes will wait for it; reads are served without \
             waiting."
        );
        take(&mut held.clients).into_iter().for_each(|id| core.want_flush(id));
    }
}

pub(super) fn cron(core: &mut Core) {
    detect_stall(core);
    if !is_refused(core) {
        core.persistence.held.refused_since_ms = None;
    } else if core.now_ms - *core.persistence.held.refused_since_ms.get_or_insert(core.now_ms)
        < REFUSED_MS_MAX
    {
        release_readers(core);
    } else {
        abandon(core);
    }
}

#[cfg(test)]
mod tests;
