//! What a plan is waiting for. Being blocked is not an error: each entry becomes part of a
//! condition.

use serde::Serialize;

/// What is waited for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub enum WaitingFor {
    /// A pod that does not run yet.
    PodRunning,
    /// A node whose pod runs but that does not answer.
    SilentNode,
    /// A node that has not answered for half a minute and more.
    UnreachableNode,
    /// A node that loads its data.
    Loading,
    /// Slots that a reshard by hand has left open, unclaimed or with misplaced keys.
    SlotRepair,
    /// The same, where the repair cannot proceed as things stand.
    SlotRepairBlocked,
    /// Nodes that do not know each other yet.
    Join,
    /// A pod that answers but that Kubernetes does not hold for ready yet.
    PodReady,
    /// A shard that goes and has not proven yet that it is empty.
    Drained,
    /// The cluster to be whole before the next pod of an outdated revision is replaced.
    Update,
    /// A replica that is not in sync yet.
    Sync,
    /// Slots that move.
    Migration,
    /// An election that the nodes hold.
    Election,
    /// A switchover between living nodes.
    HandOver,
    /// A death that is likely but not proven.
    ProofOfDeath,
    /// A person, since `failover.quorumLoss` is `Manual`.
    ManualFailover,
    /// A person, since every copy of some slots is gone.
    LostSlots,
    /// A person, since pods hold the state of another cluster.
    ForeignState,
    /// A person, since a primary has no replica to switch over to.
    NoReplica,
    /// A person, since `update.primary` is `Supervised`.
    Approval,
    /// A person, since the data would not fit: into fewer shards, or into less memory.
    NoRoom,
    /// A person, since `rebalance.policy` is `Manual` and a shard has no slots.
    Rebalance,
    /// A person, since an annotation names a pod that does not exist.
    NoSuchPod,
    /// A person, since a node is fenced.
    Fenced,
    /// A Secret that the object refers to, or that a former one has left behind.
    Secret,
    /// Volumes that grow.
    Resize,
    /// An address for clients from outside, which Kubernetes gives.
    ExternalAddress,
    /// Pods or objects that are on their way out.
    Deletion,
    /// A person, since `deletionPolicy` is `Protect`.
    Protected,
    /// A person, since an object that the cluster needs exists and is not its own.
    NameConflict,
    /// The API server, to say whether a name is free.
    NameLookup,
}

/// One thing that is waited for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Waiting {
    /// What kind of thing.
    pub reason: WaitingFor,
    /// The pod, the shard or the node id in question.
    pub about: String,
    /// A sentence for a person.
    pub message: String,
}

impl std::fmt::Display for Waiting {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.about, self.message)
    }
}
