//! Tracks which data set a node holds, how old it is, and how much of it counts in an election.
//!
//! A promoted replica's data overwrites that of the rest of the shard, so a replica must know what
//! it holds. A node's history is divided into *terms*. A new term starts whenever the node changes
//! its primary or becomes one.
//!
//! ```text
//!   term       4              5                     6                  7
//!   follows    P ───────────> N, which replaced P   nobody (promoted)  B, of another shard
//!   its data   P's, current   P's, stale, until     the shard's        useless to B's shard,
//!                             N's stream resumes                       until B's has arrived
//! ```
//!
//! The holder of the data (the server or the simulator) records the last term in which it was in
//! sync with a primary ([`SyncRecord`]). The node knows the term in which it joined its shard. A
//! record from before that term does not count as a copy, even if it arrives late.
//!
//! Offsets are comparable only within one replication history. A replica that has not resumed its
//! current primary's stream may be ahead of it by writes that were lost in the failover. Those
//! writes must not improve its rank: see [`Node::own_offset`].

use holdfast_wire::id::NodeId;

use crate::event::{Millis, ReplicationFacts};
use crate::mutant::Mutant;
use crate::node::Node;
use crate::ready::RoleChange;

/// A whole copy of what some primary had.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DataCopy {
    /// The reign in which it was last up to date.
    pub reign: u64,
    /// When the primary's stream was last heard: the copy is as old as that. None for a copy that
    /// was found on the disk, and for what a primary had when it was replaced.
    pub heard: Option<Millis>,
}

/// What the holder of the data notes about it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SyncRecord {
    reign: u64,
    follows: bool,
    copy: Option<DataCopy>,
}

impl SyncRecord {
    /// Keys were found on the disk. They are from before the first reign of this life.
    pub fn loaded(&mut self) {
        self.copy.get_or_insert(DataCopy { reign: 0, heard: None });
    }

    /// The node has this role from now on. `has_keys`: there is data at this moment. True when a
    /// new reign begins with it.
    pub fn take_role(&mut self, role: &RoleChange, has_keys: bool) -> bool {
        let (reign, follows) = match role {
            RoleChange::Primary { reign } => (*reign, false),
            RoleChange::ReplicaOf { reign, .. } => (*reign, true),
        };
        if !follows {
            self.copy = None;
        } else if !self.follows {
            // What a primary has is whole. One without keys may have lost them.
            self.copy = has_keys.then_some(DataCopy { reign: self.reign, heard: None });
        }
        self.follows = follows;
        std::mem::replace(&mut self.reign, reign) != reign
    }

    /// The primary's stream is applied as it comes, and something of it came at this moment.
    pub fn streamed(&mut self, now: Millis) {
        self.copy = Some(DataCopy { reign: self.reign, heard: Some(now) });
    }

    /// All keys were deleted since they belong to a shard that this node has left.
    pub fn flushed(&mut self) {
        self.copy = None;
    }

    /// The copy, if there is one.
    pub fn copy(&self) -> Option<DataCopy> {
        self.copy
    }
}

/// What a node remembers of its reigns.
#[derive(Debug, Clone)]
pub(crate) struct Terms {
    /// Number of the present one.
    pub(crate) present: u64,
    /// The first one in the present shard.
    first_here: u64,
    /// As a replica that has not gone on with its primary's stream: it has at most so much of it.
    shared_max: u64,
    /// As a primary: when its data was the shard's for certain. That is when it last had leave to
    /// acknowledge writes, for nobody else had any before.
    led: Option<Millis>,
    /// Its data is still that of a shard which it has left. This stands in nodes.conf, since a
    /// next life would take what it finds on the disk for a copy.
    pub(crate) has_foreign_data: bool,
}

impl Default for Terms {
    fn default() -> Self {
        Self { present: 0, first_here: 0, shared_max: u64::MAX, led: None, has_foreign_data: false }
    }
}

impl Terms {
    /// At the start of a life.
    pub(crate) fn of(has_foreign_data: bool) -> Self {
        let present = u64::from(has_foreign_data);
        Self { present, first_here: present, has_foreign_data, ..Self::default() }
    }

    /// This node is in another shard from now on, of which it has nothing.
    pub(crate) fn moved(&mut self) {
        let present = self.present + 1;
        *self = Self { present, first_here: present, ..Self::default() };
    }

    /// This node follows the successor of its primary, or its own. `offset`: what the successor
    /// had when that was heard.
    fn succeeded(&mut self, offset: u64) {
        self.present += 1;
        // One byte less, so that of two replicas that are level the one in sync goes first.
        self.shared_max = self.shared_max.min(offset.saturating_sub(1));
    }
}

impl Node {
    /// Begins a reign of this node's own: what it has is the shard's data from now on.
    pub(crate) fn begin_own_reign(&mut self) {
        self.reigns.led = self.copy_is_from();
        self.reigns.present += 1;
        self.reigns.has_foreign_data = false;
        self.reigns.shared_max = u64::MAX;
    }

    /// Begins the reign of a primary that this node is about to follow. `replaced`: it has taken
    /// exactly the slots of the one before.
    pub(crate) fn begin_reign_of(&mut self, primary: NodeId, replaced: bool) {
        let offset = self.peers.get(&primary).map_or(0, |peer| peer.offset);
        if self.is_in_our_shard(primary, replaced) {
            self.reigns.succeeded(offset);
        } else {
            let has_data =
                self.reigns.has_foreign_data || self.facts.copy.is_some() || self.facts.offset > 0;
            self.reigns.moved();
            self.reigns.has_foreign_data = has_data;
        }
    }

    /// Whether a primary's data goes on from this node's. Shard ids tell it. Redis 7.0 has none:
    /// there only who replaced our primary slot by slot is taken for its successor.
    fn is_in_our_shard(&self, primary: NodeId, replaced: bool) -> bool {
        let shard_of = |id: NodeId| self.peers.get(&id).and_then(|peer| peer.shard);
        let is_ours_known = self.primary.is_none_or(|before| shard_of(before).is_some());
        match shard_of(primary).filter(|_| is_ours_known) {
            Some(shard) => shard == self.shard,
            None => replaced,
        }
    }

    /// News of the data.
    pub(crate) fn replication_told(&mut self, facts: ReplicationFacts) {
        self.facts = facts;
        if self.copy().is_some() && std::mem::take(&mut self.reigns.has_foreign_data) {
            self.changed();
        }
        if self.goes_on_with_primary() {
            self.reigns.shared_max = u64::MAX;
        }
    }

    /// The copy of its shard's data that this replica has, however old it is.
    pub(crate) fn copy(&self) -> Option<DataCopy> {
        let takes_all = self.config.is(Mutant::TakesOldDataAlong);
        self.facts.copy.filter(|copy| copy.reign >= self.reigns.first_here || takes_all)
    }

    /// The data is part of the present primary's history.
    fn goes_on_with_primary(&self) -> bool {
        self.copy().is_some_and(|copy| copy.reign == self.reigns.present)
    }

    /// This replica applies what its primary writes as it comes.
    pub(crate) fn is_in_sync(&self) -> bool {
        self.facts.link_up && self.goes_on_with_primary()
    }

    /// Since when the copy may be behind; none when nobody knows.
    pub(crate) fn copy_is_from(&self) -> Option<Millis> {
        self.copy()?.heard.or(self.reigns.led)
    }

    /// How much of its shard's data this node has, as others are told. On a replica that is how
    /// much of its primary's stream, for by that replicas let the better one stand first:
    /// nothing without a copy, and not what it has beyond the point where its primary began.
    pub(crate) fn own_offset(&self) -> u64 {
        if self.is_primary() || self.goes_on_with_primary() {
            return self.facts.offset;
        }
        self.copy().map_or(0, |_| self.facts.offset.min(self.reigns.shared_max))
    }

    /// This primary has leave to acknowledge writes until then.
    pub(crate) fn note_leave(&mut self, until: Millis) {
        if until > self.now {
            self.reigns.led = Some(self.now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replica(reign: u64) -> RoleChange {
        RoleChange::ReplicaOf {
            id: NodeId::default(),
            ip: None,
            port: 6379,
            hostname: String::new(),
            reign,
        }
    }

    #[test]
    fn a_copy_is_of_the_reign_in_which_it_was_last_up_to_date() {
        let mut held = SyncRecord::default();
        held.take_role(&replica(0), false);
        assert_eq!(held.copy(), None);
        held.loaded();
        assert_eq!(held.copy(), Some(DataCopy { reign: 0, heard: None }));
        held.streamed(Millis(7));
        // The primary's address changed, and then the primary.
        for reign in [0, 1] {
            held.take_role(&replica(reign), true);
            assert_eq!(held.copy(), Some(DataCopy { reign: 0, heard: Some(Millis(7)) }));
        }
        held.streamed(Millis(9));
        assert_eq!(held.copy(), Some(DataCopy { reign: 1, heard: Some(Millis(9)) }));
    }

    #[test]
    fn a_primary_that_is_replaced_has_a_copy_unless_it_is_empty() {
        for has_keys in [true, false] {
            let mut held = SyncRecord::default();
            held.take_role(&replica(0), false);
            held.streamed(Millis(7));
            held.take_role(&RoleChange::Primary { reign: 1 }, true);
            assert_eq!(held.copy(), None);
            held.take_role(&replica(2), has_keys);
            assert_eq!(held.copy(), has_keys.then_some(DataCopy { reign: 1, heard: None }));
        }
    }

    #[test]
    fn keys_that_were_deleted_with_the_shard_are_no_copy() {
        let mut held = SyncRecord::default();
        held.take_role(&replica(0), false);
        held.streamed(Millis(7));
        held.flushed();
        assert_eq!(held.copy(), None);
    }
}
