//! `cluster_state`: whether this node serves clients.
//!
//! It does while every slot is covered (unless partial coverage is allowed) and a majority of the
//! primaries that own slots is reachable. A primary that was partitioned, or that restarts with
//! slots in nodes.conf, waits briefly before it serves: it may have been replaced, and the news
//! takes time to arrive.

use crate::event::Millis;
use crate::lease::Lease;
use crate::node::Node;
use crate::peer::Peer;
use crate::ready::LogLevel;

/// How long a primary that starts with slots on record waits before it serves.
const START_DELAY_MS: u64 = 2000;
/// Bounds of the wait after being in the minority.
const REJOIN_MS: (u64, u64) = (500, 5000);

/// The state, and since when.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Health {
    pub(crate) ok: bool,
    /// It was ok once in this life, so that clients may hold a view from before.
    served: bool,
    minority_at: Option<Millis>,
}

impl Health {
    /// The node has just replaced its primary, with a new epoch: nobody has a newer word about its
    /// slots, so there is nothing to wait for.
    pub(crate) fn promoted(&mut self) {
        self.minority_at = None;
    }
}

impl Node {
    /// A short silence is enough to replace somebody, but not to tell our clients that the cluster
    /// is down: mostly it has a replica, or comes back. Until the node timeout it counts as there.
    fn is_gone(&self, peer: &Peer) -> bool {
        !peer.well() && (peer.refused || self.now.since(peer.heard) > self.config.node_timeout_ms)
    }

    pub(crate) fn judge_health(&mut self) {
        let now = self.now;
        let gone = self.peers.iter().filter(|(_, peer)| self.is_gone(peer));
        let voters_gone = gone.filter(|(id, _)| self.slots.has_slots(**id)).count();
        let majority = self.slots.size() - voters_gone >= self.majority();
        let is_covered = self.slots.is_complete() && voters_gone == 0;
        // Only who served, in this life or the one before, can have clients with an old view.
        if !majority && (self.health.served || self.had_slots_at_start) {
            self.health.minority_at = Some(now);
        }
        let ok = majority && (is_covered || !self.config.require_full_coverage);
        if ok == self.health.ok {
            return;
        }
        if ok && self.is_primary() {
            let (least, most) = REJOIN_MS;
            // Below three voters nobody can be elected while this one is away: only an order
            // with proof of death takes slots, and its news comes with the link. The wait would
            // be the longest part of such a failover. With leases nothing is acknowledged before a
            // majority has said that nobody else owns the slots.
            let leases = self.leases.shown != Lease::Off;
            let most = if leases || self.slots.size() < 3 { least } else { most };
            let rejoin_ms = self.config.node_timeout_ms.clamp(least, most);
            let rejoining = self.health.minority_at.is_some_and(|at| now.since(at) < rejoin_ms);
            let starting = self.had_slots_at_start
                && self.started.is_some_and(|at| now.since(at) < START_DELAY_MS);
            if rejoining || starting {
                return;
            }
        }
        self.health.ok = ok;
        self.health.served |= ok;
        self.reroute = true;
        let state = if ok { "ok" } else { "fail" };
        self.log(LogLevel::Notice, format!("Cluster state changed: {state}"));
    }
}
