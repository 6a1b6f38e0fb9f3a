//! The condition types of release 0.3.0, for programs that read a status.
//!
//! Polarity follows Kubernetes: conditions such as `Ready` are healthy when True, and those such as
//! `Degraded` when False. The `report` module decides their values.

/// The type of the condition that is True while a standby follows its source with a complete copy.
pub const STANDBY: &str = "Standby";

/// A condition's type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ConditionType {
    /// The cluster matches the spec, and all nodes agree on its topology.
    Ready,
    /// Every slot is served.
    Available,
    /// An operation is in progress.
    Progressing,
    /// A shard has no serving primary, or too few replicas in sync.
    Degraded,
    /// The operator is applying the spec.
    Reconciling,
    /// The spec cannot be applied without user action.
    Stalled,
    /// Every slot has an owner.
    SlotsCovered,
    /// All nodes know each other and no other node.
    TopologyConverged,
    /// Slots are being migrated to even out the shards.
    Rebalancing,
    /// Shards are being drained and removed.
    Draining,
    /// A rolling update cannot continue.
    UpdateBlocked,
    /// The spec asks for no replicas.
    NoRedundancy,
    /// Continuing could lose data, so the operator waits.
    DataLossRisk,
    /// There are enough primaries for the nodes to hold elections.
    QuorumSize,
    /// Losing one Kubernetes node or zone would lose the majority of the primaries.
    MajorityAtRisk,
    /// Reconciliation is paused.
    Paused,
    /// Some pods are fenced.
    Fenced,
    /// Every node has applied the configuration.
    ConfigApplied,
    /// Every node has applied the users and passwords.
    CredentialsApplied,
    /// The certificate exists and is valid; only with `spec.tls`.
    TLSReady,
    /// Volumes are being expanded or replaced; only with `spec.storage`.
    StorageResizing,
    /// The nodes have a `maxmemory` that keeps them within their memory limit.
    MemorySafe,
    /// A volume is nearly full, or a node cannot write to it.
    DiskPressure,
    /// Kubernetes does not create, schedule or start a pod.
    PodsBlocked,
    /// A pod or its volume is bound to a lost Kubernetes node.
    PodsStranded,
    /// A shard came back with fewer keys, and nobody has acknowledged that.
    DataLost,
    /// A container was OOM-killed, and nobody has acknowledged that.
    OOMKilled,
    /// All pods are stopped, as `spec.hibernate` asks.
    Hibernated,
    /// The store works, and the last backup has not failed; only with `spec.backup`.
    BackupReady,
    /// Recent writes can be restored; only with `spec.backup.continuous`.
    ContinuousArchiving,
    /// The restore or the import is complete; only with `spec.bootstrap`.
    Bootstrapped,
    /// Writes are accepted and survive any failover; only with `spec.durability.mode: Sync`.
    Durable,
}

impl ConditionType {
    /// All of them, in the order of the status.
    pub const ALL: [Self; 32] = [
        Self::Ready,
        Self::Available,
        Self::Progressing,
        Self::Degraded,
        Self::Reconciling,
        Self::Stalled,
        Self::SlotsCovered,
        Self::TopologyConverged,
        Self::Rebalancing,
        Self::Draining,
        Self::UpdateBlocked,
        Self::NoRedundancy,
        Self::DataLossRisk,
        Self::QuorumSize,
        Self::MajorityAtRisk,
        Self::Paused,
        Self::Fenced,
        Self::ConfigApplied,
        Self::CredentialsApplied,
        Self::TLSReady,
        Self::StorageResizing,
        Self::MemorySafe,
        Self::DiskPressure,
        Self::PodsBlocked,
        Self::PodsStranded,
        Self::DataLost,
        Self::OOMKilled,
        Self::Hibernated,
        Self::BackupReady,
        Self::ContinuousArchiving,
        Self::Bootstrapped,
        Self::Durable,
    ];

    /// Kubernetes' polarity: whether True is what one wants to read.
    pub fn is_good_when_true(self) -> bool {
        match self {
            Self::Ready
            | Self::Available
            | Self::SlotsCovered
            | Self::TopologyConverged
            | Self::QuorumSize
            | Self::ConfigApplied
            | Self::CredentialsApplied
            | Self::TLSReady
            | Self::BackupReady
            | Self::ContinuousArchiving
            | Self::Bootstrapped
            | Self::Durable
            | Self::MemorySafe => true,
            Self::Progressing
            | Self::Degraded
            | Self::Reconciling
            | Self::Stalled
            | Self::Rebalancing
            | Self::Draining
            | Self::UpdateBlocked
            | Self::NoRedundancy
            | Self::DataLossRisk
            | Self::Paused
            | Self::Hibernated
            | Self::Fenced
            | Self::StorageResizing
            | Self::DiskPressure
            | Self::PodsBlocked
            | Self::PodsStranded
            | Self::MajorityAtRisk
            | Self::DataLost
            | Self::OOMKilled => false,
        }
    }

    /// The word in the status.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ready => "Ready",
            Self::Available => "Available",
            Self::Progressing => "Progressing",
            Self::Degraded => "Degraded",
            Self::Reconciling => "Reconciling",
            Self::Stalled => "Stalled",
            Self::SlotsCovered => "SlotsCovered",
            Self::TopologyConverged => "TopologyConverged",
            Self::Rebalancing => "Rebalancing",
            Self::Draining => "Draining",
            Self::UpdateBlocked => "UpdateBlocked",
            Self::NoRedundancy => "NoRedundancy",
            Self::DataLossRisk => "DataLossRisk",
            Self::QuorumSize => "QuorumSize",
            Self::MajorityAtRisk => "MajorityAtRisk",
            Self::Paused => "Paused",
            Self::Hibernated => "Hibernated",
            Self::BackupReady => "BackupReady",
            Self::ContinuousArchiving => "ContinuousArchiving",
            Self::Bootstrapped => "Bootstrapped",
            Self::Durable => "Durable",
            Self::Fenced => "Fenced",
            Self::ConfigApplied => "ConfigApplied",
            Self::CredentialsApplied => "CredentialsApplied",
            Self::TLSReady => "TLSReady",
            Self::StorageResizing => "StorageResizing",
            Self::MemorySafe => "MemorySafe",
            Self::DiskPressure => "DiskPressure",
            Self::PodsBlocked => "PodsBlocked",
            Self::PodsStranded => "PodsStranded",
            Self::DataLost => "DataLost",
            Self::OOMKilled => "OOMKilled",
        }
    }
}
