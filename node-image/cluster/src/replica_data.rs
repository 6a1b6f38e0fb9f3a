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

/// A complete copy of some primary's data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DataCopy {
    /// The term in which it was last up to date.
    pub reign: u64,
    /// When the primary's stream was last received, which gives the copy's age. `None` for a copy
    /// loaded from disk, and for the data of a replaced primary.
    pub heard: Option<Millis>,
}

/// The data holder's record of its copy.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SyncRecord {
    term: u64,
    follows: bool,
    copy: Option<DataCopy>,
}

impl SyncRecord {
    /// Keys were loaded from disk. They predate this incarnation's first term.
    pub fn loaded(&mut self) {
        self.copy.get_or_insert(DataCopy { reign: 0, heard: None });
    }

    /// Records a new role. `has_keys` is whether the node holds data now. Returns true if a new
    /// term starts.
    pub fn take_role(&mut self, role: &RoleChange, has_keys: bool) -> bool {
        let (term, follows) = match role {
            RoleChange::Primary { reign: term } => (*term, false),
            RoleChange::ReplicaOf { reign: term, .. } => (*term, true),
        };
        if !follows {
            self.copy = None;
        } else if !self.follows {
            // A primary's data is a complete copy, unless it has no keys: it may have lost them.
            self.copy = has_keys.then_some(DataCopy { reign: self.term, heard: None });
        }
        self.follows = follows;
        std::mem::replace(&mut self.term, term) != term
    }

    /// Records that the primary's stream is being applied, and that data arrived at `now`.
    pub fn streamed(&mut self, now: Millis) {
        self.copy = Some(DataCopy { reign: self.term, heard: Some(now) });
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

/// A node's record of its terms.
#[derive(Debug, Clone)]
pub(crate) struct Terms {
    /// The current term.
    pub(crate) present: u64,
    /// The first term in the current shard.
    first_here: u64,
    /// Until a replica resumes its primary's stream: an upper bound on the offset that they share.
    shared_max: u64,
    /// As a primary: the last time that its data was certainly the shard's. That is when it last
    /// held a write lease, because no successor could hold one earlier.
    current_at: Option<Millis>,
    /// Its data still belongs to a shard that it has left. This is saved in nodes.conf, because the
    /// next incarnation would otherwise treat the data on disk as a copy.
    pub(crate) has_foreign_data: bool,
    /// It has lost nodes.conf but not its data, and has had neither slots nor a primary since.
    pub(crate) has_orphaned_data: bool,
}

impl Default for Terms {
    fn default() -> Self {
        Self {
            present: 0,
            first_here: 0,
            shared_max: u64::MAX,
            current_at: None,
            has_foreign_data: false,
            has_orphaned_data: false,
        }
    }
}

impl Terms {
    /// The state at startup.
    pub(crate) fn of(has_foreign_data: bool, has_orphaned_data: bool) -> Self {
        let present = u64::from(has_foreign_data);
        Self {
            present,
            first_here: present,
            has_foreign_data,
            has_orphaned_data,
            ..Self::default()
        }
    }

    /// This node has moved to another shard, and has none of its data.
    pub(crate) fn moved(&mut self) {
        let present = self.present + 1;
        *self = Self { present, first_here: present, ..Self::default() };
    }

    /// This node now follows its primary's successor, or its own. `offset` is the successor's
    /// offset when this node learned of it.
    fn succeeded(&mut self, offset: u64) {
        self.present += 1;
        // One byte less, so that an in-sync replica with the same offset goes first.
        self.shared_max = self.shared_max.min(offset.saturating_sub(1));
    }
}

/// The replication facts that the caller reported last.
#[derive(Debug, Default)]
pub(crate) struct Replication(ReplicationFacts);

impl Replication {
    /// Raises the offset to one that is known ahead of the next report.
    pub(crate) fn reach(&mut self, offset: u64) {
        self.0.offset = self.0.offset.max(offset);
    }
}

impl Node {
    pub(crate) fn facts(&self) -> &ReplicationFacts {
        &self.replication.0
    }

    /// Declares that the data on disk belongs to a node whose nodes.conf is lost. This node may
    /// then become a replica although it has keys. Call it before the first event.
    pub fn note_orphaned_data(&mut self) {
        self.terms.has_orphaned_data = true;
    }

    pub(crate) fn step_orphaned_data(&mut self) {
        if self.terms.has_orphaned_data && (!self.is_primary() || self.slots.has_slots(self.id())) {
            self.terms.has_orphaned_data = false;
            self.request_save();
        }
    }

    /// Starts a term as primary. This node's data is now the shard's data.
    pub(crate) fn begin_own_term(&mut self) {
        self.terms.current_at = self.copy_is_from();
        self.terms.present += 1;
        self.terms.has_foreign_data = false;
        self.terms.shared_max = u64::MAX;
    }

    /// Starts a term as a replica of `primary`. `replaced` means that it took exactly the slots of
    /// this shard's previous primary.
    pub(crate) fn begin_term_of(&mut self, primary: NodeId, replaced: bool) {
        let offset = self.peers.get(&primary).map_or(0, |peer| peer.offset);
        if self.is_in_our_shard(primary, replaced) {
            self.terms.succeeded(offset);
        } else {
            let has_data = self.terms.has_foreign_data
                || self.terms.has_orphaned_data
                || self.facts().copy.is_some()
                || self.facts().offset > 0;
            self.terms.moved();
            self.terms.has_foreign_data = has_data;
        }
    }

    /// Whether a primary's data continues this node's history, according to shard ids. Redis 7.0
    /// has none, so there only a node that took exactly our primary's slots is its successor.
    pub(crate) fn is_in_our_shard(&self, primary: NodeId, replaced: bool) -> bool {
        let shard_of = |id: NodeId| self.peers.get(&id).and_then(|peer| peer.shard);
        let is_ours_known = self.primary().is_none_or(|before| shard_of(before).is_some());
        match shard_of(primary).filter(|_| is_ours_known) {
            Some(shard) => shard == self.shard(),
            None => replaced,
        }
    }

    /// Handles new replication facts.
    pub(crate) fn replication_reported(&mut self, facts: ReplicationFacts) {
        let was_loading = self.own_offset() == 0;
        self.replication.0 = facts;
        // CLUSTER SHARDS on other nodes shows a replica with offset 0 as loading.
        if self.delegates() && !self.is_primary() && was_loading != (self.own_offset() == 0) {
            self.news.note();
        }
        if self.copy().is_some() && std::mem::take(&mut self.terms.has_foreign_data) {
            self.changed();
        }
        if self.goes_on_with_primary() {
            self.terms.shared_max = u64::MAX;
        }
    }

    /// The copy of its shard's data that this replica has, however old it is.
    pub(crate) fn copy(&self) -> Option<DataCopy> {
        let takes_all = self.config().is(Mutant::TakesOldDataAlong);
        self.facts().copy.filter(|copy| copy.reign >= self.terms.first_here || takes_all)
    }

    /// True if the data is part of the current primary's history.
    fn goes_on_with_primary(&self) -> bool {
        self.copy().is_some_and(|copy| copy.reign == self.terms.present)
    }

    /// True if this replica is applying its primary's live stream.
    pub(crate) fn is_in_sync(&self) -> bool {
        self.facts().link_up && self.goes_on_with_primary()
    }

    /// True if its offset is from its present primary's stream, even if that has ended.
    pub(crate) fn has_streamed(&self) -> bool {
        self.goes_on_with_primary() && self.copy().is_some_and(|copy| copy.heard.is_some())
    }

    /// When the copy was last known to be current, if that is known.
    pub(crate) fn copy_is_from(&self) -> Option<Millis> {
        self.copy()?.heard.or(self.terms.current_at)
    }

    /// The replication offset that this node announces. Replicas rank each other by it, so on a
    /// replica it counts only the current primary's history. It is 0 without a copy, and excludes
    /// writes beyond the point where that primary took over.
    pub(crate) fn own_offset(&self) -> u64 {
        if self.is_primary() || self.goes_on_with_primary() {
            return self.facts().offset;
        }
        self.copy().map_or(0, |_| self.facts().offset.min(self.terms.shared_max))
    }

    /// Records that this primary's data is current, if it holds a write lease or could have one.
    pub(crate) fn note_lease(&mut self, until: Millis) {
        if until > self.now() || self.is_settled() {
            self.terms.current_at = Some(self.now());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replica(term: u64) -> RoleChange {
        RoleChange::ReplicaOf {
            id: NodeId::default(),
            ip: None,
            port: 6379,
            hostname: String::new(),
            reign: term,
        }
    }

    #[test]
    fn a_copy_is_of_the_term_in_which_it_was_last_up_to_date() {
        let mut held = SyncRecord::default();
        held.take_role(&replica(0), false);
        assert_eq!(held.copy(), None);
        held.loaded();
        assert_eq!(held.copy(), Some(DataCopy { reign: 0, heard: None }));
        held.streamed(Millis(7));
        // The primary's address changed, and then the primary.
        for term in [0, 1] {
            held.take_role(&replica(term), true);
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
