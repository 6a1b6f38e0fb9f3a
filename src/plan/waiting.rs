//! What a plan is waiting for. Being blocked is not an error: each entry becomes part of a
//! condition.
//!
//! By default, a wait ends `Ready`, counts as progress, and holds up a hibernation and the
//! spreading of primaries. The lists below have the exceptions. `report/gitops.rs` has the waits
//! that stall a cluster once they are overdue.

/// The reason for a wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum WaitingFor {
    /// A pod that does not run yet.
    PodRunning,
    /// A node whose pod runs but that does not answer.
    SilentNode,
    /// A node that has not responded for 30 seconds or more.
    UnreachableNode,
    /// A node that loads its data.
    Loading,
    /// Slots that a manual reshard has left open, unclaimed or with misplaced keys.
    SlotRepair,
    /// The same, but the repair cannot proceed at present.
    SlotRepairBlocked,
    /// Nodes that do not know each other yet.
    Join,
    /// A pod that responds but that Kubernetes does not report as ready yet.
    PodReady,
    /// A shard that is being removed and is not yet confirmed empty.
    Drained,
    /// A rolling update, which replaces the next outdated pod only when the cluster is healthy.
    Update,
    /// A replica that is not in sync yet.
    Sync,
    /// A slot migration.
    Migration,
    /// A primary that has yet to measure its slots after a migration.
    SlotSizes,
    /// An election that the nodes hold.
    Election,
    /// A switchover between living nodes.
    HandOver,
    /// A death that is likely but not proven.
    ProofOfDeath,
    /// User action, because `failover.quorumLoss` is `Manual`.
    ManualFailover,
    /// User action, because every copy of some slots is gone.
    LostSlots,
    /// User action, because pods hold the state of another cluster.
    ForeignState,
    /// User action, because a primary has no replica to switch over to.
    NoReplica,
    /// User action, because `update.primary` is `Supervised`.
    Approval,
    /// User action, because the data would not fit into fewer shards or less memory.
    NoRoom,
    /// A shard without slots, which gets none by itself if `rebalance.policy` is `Manual`.
    Rebalance,
    /// User action, because an annotation names a pod that does not exist.
    NoSuchPod,
    /// User action, because a node is fenced.
    Fenced,
    /// A Secret that the object refers to, or that a former one has left behind.
    Secret,
    /// A volume expansion.
    Resize,
    /// Volumes that are replaced one at a time.
    NewVolumes,
    /// User action, because the data would not fit on the new volumes.
    VolumeTooSmall,
    /// An external address that Kubernetes has yet to assign.
    ExternalAddress,
    /// Pods or objects that are being deleted.
    Deletion,
    /// User action, because `deletionPolicy` is `Protect`.
    Protected,
    /// User action, because a foreign object has a name that the cluster needs.
    NameConflict,
    /// The API server, which has not confirmed that a name is free.
    NameLookup,
    /// The grace period of a lost Kubernetes node, and then the replacement of its pod.
    LostNode,
    /// A lost Kubernetes node whose pod the operator may not replace.
    LostNodeBlocked,
    /// A stage of turning TLS between nodes on or off.
    TlsTransition,
    /// The kubelet, which has yet to update a pod's mounted files. The cluster stays Ready.
    MountedFiles,
    /// Pods that stop for hibernation, or that cannot be stopped safely yet.
    Hibernation,
    /// User action, because stopping a pod would lose its keys or delete its volume.
    UnsafeStop,
    /// Arbiters that are being added, replaced or removed.
    Arbiters,
    /// A stage of the change of `spec.mode`.
    ModeChange,
    /// User action, because cluster mode could not serve the keys in other databases.
    DatabasesInUse,
    /// A stage of the change of `spec.durability`.
    Durability,
    /// An in-sync copy, or the voters, without which a durable shard has no primary.
    InSyncCopy,
}

/// The waits that need user action. The phase is then `Blocked`.
pub(crate) const NEEDS_A_PERSON: &[WaitingFor] = &[
    WaitingFor::ManualFailover,
    WaitingFor::LostSlots,
    WaitingFor::ForeignState,
    WaitingFor::NoReplica,
    WaitingFor::Approval,
    WaitingFor::NoRoom,
    WaitingFor::VolumeTooSmall,
    WaitingFor::Rebalance,
    WaitingFor::NoSuchPod,
    WaitingFor::Fenced,
    WaitingFor::Protected,
    WaitingFor::NameConflict,
    WaitingFor::UnsafeStop,
    WaitingFor::DatabasesInUse,
];

/// Without a load balancer controller an external address never arrives, but the cluster still
/// serves. Mounted files have conditions of their own.
pub(super) const ALLOWS_READY: [WaitingFor; 2] =
    [WaitingFor::ExternalAddress, WaitingFor::MountedFiles];

/// These can last indefinitely, and a switchover does not disturb them.
pub(super) const ALLOWS_SPREADING: [WaitingFor; 3] =
    [WaitingFor::Rebalance, WaitingFor::ExternalAddress, WaitingFor::Protected];

/// These can last indefinitely, and need no running pod.
pub(super) const ALLOWS_HIBERNATION: [WaitingFor; 3] =
    [WaitingFor::ExternalAddress, WaitingFor::Protected, WaitingFor::Resize];

/// One thing that is waited for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Waiting {
    /// The kind of wait.
    pub reason: WaitingFor,
    /// The pod, the shard or the node id in question.
    pub about: String,
    /// A human-readable explanation.
    pub message: String,
}

impl std::fmt::Display for Waiting {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.about, self.message)
    }
}
