//! The steps of a plan. Each is complete, so that the act stage decides nothing.
//!
//! A step names the node ids, slots, epochs and uids that it was planned for, and is idempotent.

mod display;

use std::fmt;

use holdfast_wire::id::NodeId;
use holdfast_wire::slot::SlotSet;
use serde::Serialize;

use crate::api::{Carried, SecretPurpose};
use crate::resources::{Connection, Kind, Object};

/// A node's address, and the node ID expected there.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Address {
    /// Name of the pod.
    pub pod: String,
    /// Address of the pod.
    pub ip: String,
    /// Id that must answer there; a step is not carried out on another node.
    pub node_id: NodeId,
}

/// How a replica is told to take over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum FailoverMode {
    /// Switchover agreed with the living primary; no write is lost.
    Graceful,
    /// Election without the primary's consent: the majority decides.
    Force,
    /// Without majority: only after a proof of death.
    Takeover,
}

/// Why a primary is known to be dead. Each proof applies to one incarnation, never to a name that
/// another process could have reused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub enum Proof {
    /// The kubelet reports this container as terminated.
    ContainerEnded {
        /// Id of the container.
        container_id: String,
    },
    /// The Node object is gone.
    MachineGone {
        /// Name of the Kubernetes node.
        machine: String,
    },
    /// The out-of-service taint asserts that the Kubernetes node is powered off.
    MachineOutOfService {
        /// Name of the Kubernetes node.
        machine: String,
    },
    /// The node id answers with another, newer boot id.
    NewerBoot {
        /// The boot id that answers now.
        boot_id: String,
    },
    /// The node reports that it restarted without its data and serves nothing.
    Lame,
    /// The pod is gone, and its replacement has responded for longer than a process can outlive its
    /// pod. If both are on the same Kubernetes node, the kubelet has killed the old process by
    /// then. Otherwise this is only enough to reassign slots whose data was deleted with the pod,
    /// never to choose between two copies.
    Replaced {
        /// Name of the pod.
        pod: String,
    },
}

/// One stage in the repair of manually changed slots. The most urgent variant comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SlotRepair {
    /// The node takes slots that no node claims, with a new config epoch.
    Claim {
        /// In its own view they belong to another node, which must be undone first.
        is_assigned: bool,
    },
    /// The owner takes a new config epoch, so that its claim corrects every view.
    Announce,
    /// The node marks the slots IMPORTING.
    Import {
        /// Their owner.
        from: NodeId,
        /// The node already knows that `from` is the owner.
        knows_owner: bool,
    },
    /// The owner marks the slots MIGRATING.
    Migrate {
        /// The node that imports them.
        to: NodeId,
    },
    /// The owner moves its remaining keys.
    MoveKeys {
        /// The node that imports them.
        to: NodeId,
    },
    /// The importing node has all keys and becomes the owner.
    Take,
    /// The node clears its marks.
    Close,
}

impl SlotRepair {
    /// It ends a repair, unless the slots are irregular in another way too.
    pub(crate) fn is_final(self) -> bool {
        self.takes_epoch() || self == Self::Close
    }

    /// The node takes a new config epoch.
    pub(super) fn takes_epoch(self) -> bool {
        matches!(self, Self::Claim { .. } | Self::Announce | Self::Take)
    }
}

impl fmt::Display for SlotRepair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Claim { .. } => f.write_str("claim"),
            Self::Announce => f.write_str("take a new epoch for"),
            Self::Import { from, .. } => write!(f, "import from {from}"),
            Self::Migrate { to } => write!(f, "mark as migrating to {to}"),
            Self::MoveKeys { to } => write!(f, "move to {to} the keys of"),
            Self::Take => f.write_str("take over"),
            Self::Close => f.write_str("clear the marks of"),
        }
    }
}

/// One action. `on` is the node that gets a command. Only an object with the `uid` is changed.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Write these values to the status, and continue only once they are durable.
    Record(Carried),
    /// Put the operator's finalizer on the object.
    AddFinalizer,
    /// Take the operator's finalizer off the object.
    RemoveFinalizer,
    /// Set or remove an annotation of the RedisCluster.
    Annotate {
        name: &'static str,
        /// The new value. `None` removes the annotation, once its request is fulfilled.
        value: Option<String>,
    },
    /// Server-side apply of this object.
    Apply(Box<Object>),
    /// Server-side apply of the connection Secret.
    ApplyConnection(Box<Connection>),
    /// Create a Secret with a fresh random password, if there is none of that name.
    CreateSecret(SecretPurpose),
    /// Add or remove the owner reference of a rendered object.
    SetOwner {
        kind: Kind,
        name: String,
        uid: String,
        /// Whether it is garbage-collected with the RedisCluster.
        is_owned: bool,
    },
    /// Delete a rendered object that is no longer wanted.
    DeleteObject { kind: Kind, name: String, uid: String },
    /// Delete a pod; its StatefulSet makes a new one.
    DeletePod {
        name: String,
        uid: String,
        /// Why, in a sentence for an event.
        why: String,
    },
    /// Delete a pod without waiting for its kubelet, which is lost.
    ForceDeletePod {
        name: String,
        uid: String,
        /// Why, in a sentence for an event.
        why: String,
    },
    /// Make a StatefulSet the owner of a pod that a deleted one has left.
    AttachPod { name: String, uid: String, set: String, set_uid: String },
    /// Set a pod's `holdfast.dev/role` label, which users and autoscalers select on.
    LabelRole {
        pod: String,
        uid: String,
        /// `primary`, `replica`, or `starting` for a pod that starts slowly.
        role: &'static str,
    },
    /// Change the labels and annotations of a pod or a volume claim.
    PatchMetadata(Box<super::MetadataPatch>),
    /// A stage in the resize of a pod.
    Resize(Box<super::Resize>),
    /// A step about backups.
    Backup(Box<super::BackupStep>),
    /// A step about RedisUsers.
    User(Box<super::UserStep>),
    /// Annotate a pod, so that the kubelet refreshes its mounted files.
    RefreshMounts {
        pod: String,
        uid: String,
        /// The annotation's value, without the time that is appended to it.
        attempt: String,
    },
    /// Delete a StatefulSet and with it its pods.
    DeleteStatefulSet { name: String, uid: String },
    /// Delete a StatefulSet but not its pods, so that it can be created with other volumes.
    OrphanPods { name: String, uid: String },
    /// Change a StatefulSet's metadata or its number of pods.
    PatchStatefulSet(Box<super::SetPatch>),
    /// Ask for a larger volume.
    GrowVolume {
        name: String,
        uid: String,
        /// The new size, as a Kubernetes quantity.
        size: String,
    },
    /// Delete a volume claim.
    DeleteVolume { name: String, uid: String },
    /// `HOLDFAST ADOPT`: the node joins with the volume retained from an earlier cluster.
    Adopt {
        on: Address,
        /// The cluster that the volume must belong to.
        former: String,
    },
    /// `CLUSTER MEET`: `on` learns where `other` is.
    Meet {
        on: Address,
        other: Address,
        /// Client port of the other.
        port: u16,
        /// Cluster bus port of the other.
        bus_port: u16,
    },
    /// `CLUSTER FORGET`.
    Forget { on: Address, node_id: NodeId },
    /// `CLUSTER FORGET` of a dead owner whose slots have no copy left. The slots become unowned.
    GiveUp {
        on: Address,
        node_id: NodeId,
        /// Why it is known to be dead.
        proof: Proof,
    },
    /// Frees the slots of an owner that lost its data and has no copy left. The owner gets
    /// `CLUSTER FLUSHSLOTS`, which it refuses if it has keys after all. Other nodes get
    /// `CLUSTER DELSLOTSRANGE`.
    FreeSlots {
        on: Address,
        /// The owner of the slots.
        node_id: NodeId,
        slots: SlotSet,
    },
    /// `HOLDFAST SUPERSEDE`, then forget a stopped node that lost arbiters may have elected.
    Abandon {
        /// The primary of its shard.
        on: Address,
        /// The stopped node.
        node_id: NodeId,
    },
    /// `HOLDFAST ACCEPT-LOSS`. In `Sync` mode, only at a user's request.
    AcceptLoss {
        /// The node that becomes the primary and the only in-sync copy of its shard.
        on: Address,
    },
    /// `HOLDFAST SEAL`: a primary of a demoted cluster marks the end of its writes.
    Seal { on: Address, term: String },
    /// `HOLDFAST PROMOTE`: a primary of a standby ends this term, and accepts writes.
    Promote { on: Address, term: String },
    /// `HOLDFAST VOTERS`. The nodes complete the change by themselves.
    SetVoters {
        on: Address,
        /// The arbiters, or `None` for the primaries.
        arbiters: Option<[NodeId; 3]>,
    },
    /// `CLUSTER SET-CONFIG-EPOCH`, on a node that has no peers yet.
    SetConfigEpoch { on: Address, epoch: u64 },
    /// `CLUSTER ADDSLOTSRANGE`, of slots that have no owner.
    AddSlots {
        on: Address,
        slots: SlotSet,
        /// They had an owner once, and no copy of them is left.
        lost: bool,
    },
    /// `CLUSTER REPLICATE`.
    Replicate { on: Address, primary_id: NodeId },
    /// `CLUSTER FAILOVER`, on a replica.
    Failover {
        /// The replica to promote.
        on: Address,
        /// The primary that it replaces.
        primary_id: NodeId,
        mode: FailoverMode,
        /// Why the primary is known to be dead; always there with [`FailoverMode::Takeover`].
        proof: Option<Proof>,
    },
    /// `HOLDFAST DEAD`, sent to all the listed nodes concurrently.
    DeclareDead {
        on: Vec<Address>,
        /// The dead node.
        node_id: NodeId,
        /// Which incarnation of it; empty when it was never learned.
        boot_id: String,
        /// Its config epoch, as the nodes know it.
        config_epoch: u64,
        /// The evidence, as a sentence for an event.
        evidence: String,
    },
    /// `HOLDFAST RELEASE`: a terminating node stops waiting for another copy of its shard.
    Release { on: Address },
    /// `HOLDFAST ZONE`: the zone that the node reports to clients.
    SetZone {
        on: Address,
        /// The zone of its Kubernetes node.
        zone: String,
    },
    /// `HOLDFAST EXTERNAL`: where clients from outside reach the node.
    TellExternal {
        on: Address,
        /// `host:port`, or empty to clear the address.
        address: String,
    },
    /// `CLUSTER MIGRATESLOTS`, on the source.
    MigrateSlots {
        /// The node that gives up the slots.
        source: Address,
        /// The node that receives them.
        target: NodeId,
        slots: SlotSet,
    },
    /// A stage in the repair of manually changed slots.
    RepairSlots { on: Address, slots: SlotSet, action: SlotRepair },
    /// `CLUSTER CANCELSLOTMIGRATIONS`, on the source.
    CancelMigrations { source: Address },
}

impl Step {
    /// It concerns an agent, a RedisUser or a standby's role, and so does not affect `Ready`.
    pub(crate) fn has_own_condition(&self) -> bool {
        matches!(self, Self::Backup(_) | Self::User(_)) || self.changes_role()
    }

    pub(crate) fn changes_role(&self) -> bool {
        matches!(self, Self::Seal { .. } | Self::Promote { .. })
    }
}

/// Formats slots as ranges: `0-5460,5500`.
pub(crate) fn slots_text(slots: &SlotSet) -> String {
    let texts: Vec<String> = slots
        .ranges()
        .into_iter()
        .map(
            |(first, last)| {
                if first == last { first.to_string() } else { format!("{first}-{last}") }
            },
        )
        .collect();
    texts.join(",")
}
