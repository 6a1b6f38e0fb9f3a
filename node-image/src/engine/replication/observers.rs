//! Lets the backup agent read a primary's stream to its end, before the node exits or is demoted.
//!
//! ```text
//!   shutdown   last write ── final mark ──> the exit waits for the observers' ACK
//!   demotion   last write ──> observers get the rest, and nothing of the successor's stream
//! ```
//!
//! Sending is not enough: closing a socket that has unread input discards its unsent output. Every
//! wait is bounded, because the agent must never keep a node from exiting. The same timers tell a
//! shutdown whether a switchover to this node is under way.

use super::feed::{Replica, Stage, push};
use super::resume::stream_end;
use crate::config::Name;
use crate::engine::clients::ClientId;
use crate::engine::core::Core;
use crate::engine::shutdown::SWITCHOVER_MS;

/// How long observers have to acknowledge the end of a stream.
const WAIT_MS: i64 = 2000;
/// How long the agent may take to find a new primary, or to connect again.
const EXPECTED_MS: i64 = 10_000;

/// What is known about observers that are not connected.
#[derive(Debug, Default)]
pub(crate) struct Observers {
    /// The highest offset that one has acknowledged since the last promotion.
    acked: u64,
    /// Until when one is likely to connect.
    expected_until_ms: i64,
    /// Until when a switchover may promote this node.
    candidate_until_ms: i64,
    /// The same, and after the promotion until when the former primary should follow.
    settles_at_ms: i64,
}

impl Observers {
    /// The agent is about to connect: this node was promoted, or the agent's connection has ended.
    pub(super) fn expect(&mut self, now_ms: i64) {
        self.expected_until_ms = now_ms + EXPECTED_MS;
    }

    pub(super) fn is_expected(&self, now_ms: i64) -> bool {
        now_ms < self.expected_until_ms
    }

    /// The primary has paused its writes for a switchover to this node.
    pub(super) fn on_switchover(&mut self, now_ms: i64) {
        self.candidate_until_ms = now_ms + SWITCHOVER_MS as i64;
        self.settles_at_ms = self.candidate_until_ms;
    }

    pub(super) fn on_promotion(&mut self, now_ms: i64) {
        self.settles_at_ms = if now_ms < self.settles_at_ms { now_ms + WAIT_MS } else { 0 };
        self.acked = 0;
        self.expect(now_ms);
    }

    pub(super) fn on_ack(&mut self, offset: u64) {
        self.acked = self.acked.max(offset);
    }
}

/// True for an observer of the stream, as opposed to one that takes a snapshot.
pub(super) fn reads_stream(replica: &Replica) -> bool {
    replica.is_observer && matches!(replica.stage, Stage::Online | Stage::FromFile)
}

/// True while an exit would keep the end of this node's stream from the archive.
pub(crate) fn lack_the_end(core: &Core) -> bool {
    let feed = &core.replication.feed;
    let final_end = core.replication.marks.final_end();
    let lags = |replica: &Replica| {
        let end = replica.closes_at_ms.map_or(final_end, |_| Some(replica.given));
        reads_stream(replica) && end.is_some_and(|end| replica.acked < end)
    };
    let is_expected = feed.observers.is_expected(core.now_ms)
        && final_end.is_some_and(|end| feed.observers.acked < end);
    is_expected || feed.replicas.iter().any(lags)
}

/// True until the agent has this node's final mark, if there is going to be one.
pub(crate) fn lack_final_mark(core: &Core) -> bool {
    may_inherit(core) || !core.replication.is_replica() && lack_the_end(core)
}

/// Announces a wait for the end of the stream to be read, and returns its deadline. An agent that
/// has yet to find this primary gets longer.
pub(crate) fn begin_wait(core: &Core) -> i64 {
    if lack_the_end(core) {
        tracing::info!("Waiting for the backup agent to read the end of the replication stream.");
    }
    let Observers { acked, expected_until_ms, candidate_until_ms, .. } =
        core.replication.feed.observers;
    let written_ms = if may_inherit(core) { candidate_until_ms } else { core.now_ms };
    (written_ms + WAIT_MS).max(if acked == 0 { expected_until_ms } else { 0 })
}

/// True while a switchover may leave the final mark to this node. The bus thread claims the slots
/// before this thread learns of that, and the old primary then writes no mark.
pub(crate) fn may_inherit(core: &Core) -> bool {
    core.config.yes(Name::HoldfastLogMarks)
        && core.now_ms < core.replication.feed.observers.candidate_until_ms
        && core.replication.marks.final_end().is_none()
}

/// True from the start of a switchover to this node until it could switch back. If it shut down
/// meanwhile, it could win and leave the shard without a primary.
pub(crate) fn is_taking_over(core: &Core) -> bool {
    core.now_ms < core.replication.feed.observers.settles_at_ms
        && (core.replication.is_replica() || core.shared.stats.synced_replicas.get() == 0)
}

/// Queues the rest of this node's own stream. The successor has it too, but may be about to exit.
pub(super) fn on_demotion(core: &mut Core) {
    core.replication.feed.observers.candidate_until_ms = 0;
    core.replication.feed.observers.settles_at_ms = 0;
    if !core.config.yes(Name::HoldfastLogMarks) {
        return;
    }
    let (end, mut rests) = (stream_end(core), Vec::new());
    for replica in &mut core.replication.feed.replicas {
        let is_live = replica.stage == Stage::Online && replica.closes_at_ms.is_none();
        if replica.is_observer
            && is_live
            && let Some(halves) = core.log.slices(replica.given..end)
        {
            rests.push((replica.client, halves.concat()));
            (replica.given, replica.closes_at_ms) = (end, Some(core.now_ms + WAIT_MS));
        }
    }
    for (client, rest) in rests {
        push(core, client, rest);
    }
}

/// Closes the observers of an ended stream that have all of it, or whose time is up.
pub(super) fn cron(core: &mut Core) {
    let is_done = |replica: &&Replica| {
        replica.closes_at_ms.is_some_and(|at| replica.acked >= replica.given || core.now_ms >= at)
    };
    let done = core.replication.feed.replicas.iter().filter(is_done);
    for client in done.map(|replica| replica.client).collect::<Vec<ClientId>>() {
        core.close(client);
    }
}
