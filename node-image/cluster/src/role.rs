//! This node's role: its shard, the primary that it follows, and whether it has the shard's data.

use holdfast_wire::id::{NodeId, ShardId};
use holdfast_wire::slot::SlotSet;

use crate::node::Node;

/// What this node is in its shard.
#[derive(Debug)]
pub(crate) struct Role {
    shard: ShardId,
    primary: Option<NodeId>,
    migrate_to: bool,
    lost_data: bool,
}

impl Role {
    pub(crate) fn of(shard: ShardId, primary: Option<NodeId>) -> Self {
        Self { shard, primary, migrate_to: false, lost_data: false }
    }

    /// Becomes a replica of `primary`. A former primary no longer needs replicas.
    pub(crate) fn follow(&mut self, primary: NodeId) {
        if self.primary.replace(primary).is_none() {
            self.migrate_to = false;
        }
    }

    /// Becomes a primary. Returns the primary that it followed, if it was a replica.
    pub(crate) fn stop_following(&mut self) -> Option<NodeId> {
        self.primary.take()
    }

    pub(crate) fn enter_shard(&mut self, shard: ShardId) {
        self.shard = shard;
    }

    /// Records that this primary has a replica.
    pub(crate) fn note_replica(&mut self) {
        self.migrate_to = true;
    }

    /// Records that this primary restarted without its data.
    pub(crate) fn lose_data(&mut self) {
        self.lost_data = true;
    }

    /// The missing data no longer matters: the slots are gone, or the loss was accepted.
    pub(crate) fn end_data_loss(&mut self) {
        self.lost_data = false;
    }
}

impl Node {
    /// True when this node is a primary.
    pub(crate) fn is_primary(&self) -> bool {
        self.primary().is_none()
    }

    /// The primary that this node follows, if it is a replica.
    pub(crate) fn primary(&self) -> Option<NodeId> {
        self.role.primary
    }

    pub(crate) fn shard(&self) -> ShardId {
        self.role.shard
    }

    /// True if this primary has had a replica; see `replica_migration.rs`.
    pub(crate) fn migrate_to(&self) -> bool {
        self.role.migrate_to
    }

    /// True if this primary restarted without its data, and must not serve its slots.
    pub(crate) fn lost_data(&self) -> bool {
        self.role.lost_data
    }

    /// The slots that packets of this node claim: its own, or its primary's.
    pub(crate) fn own_slots(&self) -> SlotSet {
        self.slots.of(self.primary().unwrap_or(self.id()))
    }
}
