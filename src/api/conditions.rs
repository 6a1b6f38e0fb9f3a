//! The conditions' types and reasons: the words that people and scripts rely on.
//!
//! Kubernetes' polarity: `Ready` and the like are good when True, `Degraded` and the like when
//! False. Not known here: when which of them holds (`report.rs`).

/// A condition's type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ConditionType {
    /// The wish is met, and every pod's own view agrees.
    Ready,
    /// Every slot is served.
    Available,
    /// Something is being changed.
    Progressing,
    /// A shard lacks a replica that it shall have, or does not serve.
    Degraded,
    /// Every slot has an owner.
    SlotsCovered,
    /// All nodes know each other, and nobody else.
    TopologyConverged,
    /// Slots are on the move between shards that stay.
    Rebalancing,
    /// Slots are on the move away from shards that go.
    Draining,
    /// Pods of an outdated revision cannot be replaced.
    UpdateBlocked,
    /// Replicas are not wished for.
    NoRedundancy,
    /// Going on could lose data, so the operator does not.
    DataLossRisk,
    /// Enough primaries for the nodes to elect by themselves.
    QuorumSize,
    /// The operator was told to change nothing.
    Paused,
    /// A person wants nodes left as they are.
    Fenced,
    /// Every node has taken over the configuration.
    ConfigApplied,
    /// Every node has the users of `spec.auth.users`.
    CredentialsApplied,
    /// The certificate is there and good; only with `spec.tls`.
    TLSReady,
    /// Volumes are being made larger; only with `spec.storage`.
    StorageResizing,
    /// The nodes have a `maxmemory` that keeps them within their memory limit.
    MemorySafe,
    /// A volume is nearly full, or a node cannot write to it.
    DiskPressure,
    /// Kubernetes does not create, schedule or start a pod.
    PodsBlocked,
    /// A shard came back with fewer keys, and nobody has acknowledged that.
    DataLost,
    /// A container was OOM-killed, and nobody has acknowledged that.
    OOMKilled,
}

impl ConditionType {
    /// All of them, in the order of the status.
    pub const ALL: [Self; 23] = [
        Self::Ready,
        Self::Available,
        Self::Progressing,
        Self::Degraded,
        Self::SlotsCovered,
        Self::TopologyConverged,
        Self::Rebalancing,
        Self::Draining,
        Self::UpdateBlocked,
        Self::NoRedundancy,
        Self::DataLossRisk,
        Self::QuorumSize,
        Self::Paused,
        Self::Fenced,
        Self::ConfigApplied,
        Self::CredentialsApplied,
        Self::TLSReady,
        Self::StorageResizing,
        Self::MemorySafe,
        Self::DiskPressure,
        Self::PodsBlocked,
        Self::DataLost,
        Self::OOMKilled,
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
            | Self::MemorySafe => true,
            Self::Progressing
            | Self::Degraded
            | Self::Rebalancing
            | Self::Draining
            | Self::UpdateBlocked
            | Self::NoRedundancy
            | Self::DataLossRisk
            | Self::Paused
            | Self::Fenced
            | Self::StorageResizing
            | Self::DiskPressure
            | Self::PodsBlocked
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
            Self::SlotsCovered => "SlotsCovered",
            Self::TopologyConverged => "TopologyConverged",
            Self::Rebalancing => "Rebalancing",
            Self::Draining => "Draining",
            Self::UpdateBlocked => "UpdateBlocked",
            Self::NoRedundancy => "NoRedundancy",
            Self::DataLossRisk => "DataLossRisk",
            Self::QuorumSize => "QuorumSize",
            Self::Paused => "Paused",
            Self::Fenced => "Fenced",
            Self::ConfigApplied => "ConfigApplied",
            Self::CredentialsApplied => "CredentialsApplied",
            Self::TLSReady => "TLSReady",
            Self::StorageResizing => "StorageResizing",
            Self::MemorySafe => "MemorySafe",
            Self::DiskPressure => "DiskPressure",
            Self::PodsBlocked => "PodsBlocked",
            Self::DataLost => "DataLost",
            Self::OOMKilled => "OOMKilled",
        }
    }
}
