//! The error replies of cluster commands. Clients match on those that Redis has too.

use holdfast_wire::id::{ClusterId, NodeId};
use holdfast_wire::slot::Slot;

/// Why a command is refused. It displays as the error reply.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("ERR unknown subcommand. Try CLUSTER HELP.")]
    UnknownSubcommand,
    #[error("ERR Unknown node {0}")]
    UnknownNode(NodeId),
    #[error("ERR I don't know about node {0}")]
    UnknownPartner(NodeId),
    #[error("ERR The specified node is not a master")]
    NotPrimary,
    #[error("ERR Target node is not a master")]
    TargetNotPrimary,
    #[error("ERR I tried hard but I can't forget myself...")]
    ForgetSelf,
    #[error("ERR Can't forget my master!")]
    ForgetPrimary,
    #[error("ERR Can't replicate myself")]
    ReplicateSelf,
    #[error("ERR I can only replicate a master, not a replica.")]
    ReplicateReplica,
    #[error("ERR To set a master the node must be empty and without assigned slots.")]
    NotEmpty,
    #[error("ERR CLUSTER RESET can't be called with master nodes containing keys")]
    ResetWithKeys,
    #[error(
        "ERR The user can assign a config epoch only when the node does not know any other node."
    )]
    HasPeers,
    #[error("ERR Node config epoch is already non-zero")]
    HasEpoch,
    #[error("ERR Only a primary with data can supersede a node without slots")]
    CannotSupersede,
    #[error("ERR Slot {0} is already busy")]
    SlotBusy(Slot),
    #[error("ERR Slot {0} is already unassigned")]
    SlotUnassigned(Slot),
    #[error("ERR DB must be empty to perform CLUSTER FLUSHSLOTS.")]
    FlushWithKeys,
    #[error("ERR Please use SETSLOT only with masters.")]
    SetSlotOnReplica,
    #[error("ERR I'm not the owner of hash slot {0}")]
    NotOwner(Slot),
    #[error("ERR I'm already the owner of hash slot {0}")]
    AlreadyOwner(Slot),
    #[error(
        "ERR Can't assign hashslot {0} to a different node while I still hold keys for this hash \
         slot."
    )]
    SlotHasKeys(Slot),
    #[error("ERR Only a primary can import slots")]
    ImportOnReplica,
    #[error("ERR Only a primary can export slots")]
    ExportOnReplica,
    #[error("ERR Only a primary can claim slots")]
    ClaimOnReplica,
    #[error("ERR Slot {0} is not owned by {1}")]
    WrongSource(Slot, NodeId),
    #[error("ERR the owner of the slots, {0}, has failed")]
    SourceFailed(NodeId),
    #[error(
        "ERR the claim was cancelled: this node has already reported that it will not take the \
         slots"
    )]
    ClaimCancelled,
    #[error("ERR the claim's epoch {0} is higher than the source allows; restart the migration")]
    EpochTooHigh(u64),
    #[error("ERR this node is transferring slot ownership, try again")]
    Transferring,
    #[error("ERR the migration target cannot be reached on the cluster bus")]
    TargetUnreachable,
    #[error("ERR timed out waiting for the migration target")]
    TargetTimeout,
    #[error("ERR the target has claimed the slots or is claiming them")]
    TargetClaims,
    #[error("ERR a manual failover is in progress, try again")]
    FailingOver,
    #[error("ERR You should send CLUSTER FAILOVER to a replica")]
    FailoverOnPrimary,
    #[error("ERR I'm a replica but my master is unknown to me")]
    UnknownPrimary,
    #[error("ERR Master is down or failed, please use CLUSTER FAILOVER FORCE")]
    PrimaryDown,
    #[error(
        "ERR This replica is not in sync with its master, so a failover would lose data; try \
         again once its master_link_status is up"
    )]
    NotInSync,
    #[error(
        "ERR This replica has no copy of its shard's data yet; try again once its \
         master_link_status is up, or use CLUSTER FAILOVER TAKEOVER if the master and its data \
         are permanently lost"
    )]
    NoCopy,
    #[error(
        "ERR This replica is not in the in-sync set, so a failover could lose acknowledged \
         writes; wait for an in-sync copy, or give the writes up with HOLDFAST ACCEPT-LOSS"
    )]
    NotMember,
    #[error("ERR this node holds an in-sync copy; try again when it has left the set")]
    StillMember,
    #[error("ERR the in-sync set has not confirmed this primary, try again")]
    Unconfirmed,
    #[error("ERR SETSLOT is not available in durable mode; use CLUSTER MIGRATESLOTS")]
    SetSlotWhileDurable,
    #[error(
        "ERR only one of the two shards is in durable mode; try again when holdfast-durability is \
         the same on both"
    )]
    MixedDurability,
    #[error("ERR another shard's in-sync copies still hold some of the slots, try again")]
    RecordedElsewhere,
    #[error("ERR the shard failed over before it recorded the change")]
    NotRecorded,
    #[error("ERR the shard is not waiting for a lost in-sync copy")]
    NoLoss,
    #[error("ERR This node is an arbiter and cannot hold data")]
    Arbiter,
    #[error("ERR {0} is not a known arbiter; send CLUSTER MEET first")]
    UnknownArbiter(NodeId),
    #[error("ERR arbiters need write leases; set holdfast-lease-ms above 0")]
    NoLeases,
    #[error("ERR too many changes of the voters are incomplete")]
    TooManyVoterChanges,
    #[error("ERR the volume belongs to cluster {0}")]
    ForeignVolume(ClusterId),
    #[error("ERR this node's volume does not belong to cluster {0}")]
    WrongFormerCluster(ClusterId),
}
