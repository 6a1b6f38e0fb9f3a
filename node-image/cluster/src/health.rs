//! `cluster_state`: whether this node serves clients.
//!
//! It does while every slot is covered (unless partial coverage is allowed) and a majority of the
//! voters is reachable. A primary that was partitioned, or that restarts with
//! slots in nodes.conf, waits briefly before it serves: it may have been replaced, and the news
//! takes time to arrive.

use crate::event::Millis;
use crate::lease::Lease;
use crate::node::Node;
use crate::peer::Peer;
use crate::ready::LogLevel;

/// How long a primary that starts with slots in nodes.conf waits before it serves.
const START_DELAY_MS: u64 = 2000;
/// Bounds of the wait after being in the minority.
const REJOIN_MS: (u64, u64) = (500, 5000);

/// The cluster state, and when this node was last in a minority.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Health {
    pub(crate) ok: bool,
    pub(crate) is_primary_gone: bool,
    /// The state has been ok in this incarnation, so clients may hold an older view.
    served: bool,
    /// nodes.conf listed slots of ours at startup, with the same consequence.
    had_slots_at_start: bool,
    minority_at: Option<Millis>,
}

impl Health {
    pub(crate) fn new(had_slots_at_start: bool) -> Self {
        Self { had_slots_at_start, ..Self::default() }
    }

    /// The node has just replaced its primary with a new epoch. No newer claim on its slots can
    /// exist, so there is nothing to wait for.
    pub(crate) fn promoted(&mut self) {
        self.minority_at = None;
    }
}

impl Node {
    /// A short silence is enough for a failover, but not to report the cluster as down: the peer
    /// usually has a replica or returns. It counts as present until the node timeout or a refusal.
    fn is_gone(&self, peer: &Peer) -> bool {
        !peer.well()
            && (peer.refused || self.now().since(peer.heard) > self.config().node_timeout_ms)
    }

    pub(crate) fn judge_health(&mut self) {
        let now = self.now();
        let primary = self.primary().and_then(|id| self.peers.get(&id));
        let is_gone = primary.is_some_and(|peer| self.is_gone(peer));
        if std::mem::replace(&mut self.health.is_primary_gone, is_gone) != is_gone {
            self.request_reroute();
        }
        let gone = self.peers.iter().filter(|(_, peer)| self.is_gone(peer));
        let owners_gone = gone.filter(|(id, _)| self.slots.has_slots(**id)).count();
        let mut voters = self.other_voters();
        voters.retain(|id| !self.peers.get(id).is_some_and(|peer| self.is_gone(peer)));
        voters.extend(self.may_vote(self.id()).then_some(self.id()));
        let majority = self.votes_missing(&voters.iter().copied()) == 0;
        let is_covered = self.slots.is_complete() && owners_gone == 0;
        // Only a node that served, in this incarnation or the last, has clients with an old view.
        if !majority && (self.health.served || self.health.had_slots_at_start) {
            self.health.minority_at = Some(now);
        }
        let ok = majority && (is_covered || !self.config().require_full_coverage);
        if ok == self.health.ok {
            return;
        }
        if ok && self.is_primary() {
            let (least, most) = REJOIN_MS;
            // The short wait suffices in two cases. With fewer than three voters, no election can
            // succeed while this node is away. Only a command with proof of death takes its slots,
            // and that news arrives on reconnect. The wait would dominate such a failover. With
            // leases, no write is acknowledged until a majority confirms the slots' owner.
            let leases = self.leases.shown != Lease::Off;
            let most = if leases || self.slots.size() < 3 { least } else { most };
            let rejoin_ms = self.config().node_timeout_ms.clamp(least, most);
            let rejoining = self.health.minority_at.is_some_and(|at| now.since(at) < rejoin_ms);
            let starting = self.health.had_slots_at_start
                && self.started().is_some_and(|at| now.since(at) < START_DELAY_MS);
            if rejoining || starting {
                return;
            }
        }
        self.health.ok = ok;
        self.health.served |= ok;
        self.request_reroute();
        let state = if ok { "ok" } else { "fail" };
        self.log(LogLevel::Notice, format!("Cluster state changed: {state}"));
    }
}
