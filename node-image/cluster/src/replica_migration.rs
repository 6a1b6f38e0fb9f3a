//! Replica migration: a primary without replicas gets one from a primary that has a spare.
//!
//! Only the candidate with the smallest node id moves, so that they do not all move at once.

use holdfast_wire::id::NodeId;

use crate::node::Node;
use crate::ready::LogLevel;

/// How long a primary must be an orphan before it is given a replica.
const ORPHAN_MS: u64 = 5000;
/// Cron runs between two scans for orphans. A scan is quadratic in the number of members.
const CHECK_EVERY_RUNS: u64 = 10;

impl Node {
    fn replicas_that_live(&self, primary: NodeId) -> u64 {
        let live = |peer: &&crate::peer::Peer| peer.primary == Some(primary) && !peer.failed();
        let me = u64::from(self.primary() == Some(primary));
        self.peers.values().filter(live).count() as u64 + me
    }

    /// `migrate_to` is not saved in nodes.conf, but failed replicas are.
    fn had_replicas(&self, id: NodeId) -> bool {
        self.peers.get(&id).is_some_and(|peer| peer.migrate_to)
            || self.peers.values().any(|peer| peer.primary == Some(id))
    }

    /// The successor of a primary that had replicas may be given one, too.
    pub(crate) fn inherit_need_for_replicas(&mut self, predecessor: NodeId, successor: NodeId) {
        let had_replicas = self.had_replicas(predecessor);
        if let Some(peer) = self.peers.get_mut(&successor) {
            peer.migrate_to |= had_replicas;
        }
    }

    fn is_orphan(&self, id: NodeId) -> bool {
        self.peers.get(&id).is_some_and(|peer| !peer.failed())
            && self.slots.has_slots(id)
            && self.replicas_that_live(id) == 0
            && self.had_replicas(id)
    }

    /// Follows an orphan when this replica is the one to go.
    pub(crate) fn migrate_replica(&mut self) {
        if !self.is_nth_cron(CHECK_EVERY_RUNS) {
            return;
        }
        let now = self.now();
        let ids: Vec<_> = self.peers.keys().copied().collect();
        for id in ids {
            let orphan = self.is_orphan(id);
            if let Some(peer) = self.peers.get_mut(&id) {
                peer.orphan_since = orphan.then(|| peer.orphan_since.unwrap_or(now));
            }
        }
        let Some(primary) = self.primary() else { return };
        let blocked = !self.health.ok
            || !self.config().allow_replica_migration
            || self.record().is_some()
            || self.manual.ends.is_some()
            || self.replicas_that_live(primary) <= self.config().migration_barrier;
        if blocked || self.most_replicas() != self.replicas_that_live(primary) {
            return;
        }
        let target = self
            .peers
            .iter()
            .find(|(_, peer)| peer.orphan_since.is_some_and(|since| now.since(since) >= ORPHAN_MS));
        let Some(target) = target.map(|(id, _)| *id) else { return };
        let smallest = self
            .peers
            .iter()
            .filter(|(_, peer)| peer.is_replica && !peer.failed())
            .filter(|(_, peer)| {
                let count = peer.primary.map(|primary| self.replicas_that_live(primary));
                count == Some(self.most_replicas())
            })
            .map(|(id, _)| *id)
            .min();
        if smallest.is_none_or(|other| self.id() < other) {
            self.log(LogLevel::Notice, format!("Migrating to orphaned master {target}."));
            self.follow(target, false);
        }
    }

    fn most_replicas(&self) -> u64 {
        let primaries = self.slots.owners();
        primaries.map(|primary| self.replicas_that_live(primary)).max().unwrap_or(0)
    }
}
