//! Settings for the operations that the operator runs: updates, rebalancing, failover, scale-in.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Amount, LostNode, SIZE_PATTERN, one};

/// Rolling update settings.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Update {
    /// Whether updating a primary needs approval. With `Supervised`, replicas are updated
    /// automatically, but switchovers wait until the annotation `holdfast.dev/approve-update`
    /// equals `status.targetRevision`; `kubectl holdfast approve` sets it. Defaults to
    /// `Unsupervised`.
    #[serde(default)]
    pub primary: PrimaryUpdate,
    /// Maximum replication lag of a replica that is chosen for a switchover, in bytes or as a size
    /// such as `4Mi` or `4mb`. From 0 to `1Gi`. Defaults to 1048576.
    #[serde(default = "one_mebibyte")]
    #[schemars(extend("pattern" = SIZE_PATTERN))]
    pub max_lag_bytes: Amount,
    /// Number of shards that may have a pod replaced at the same time, from 1 to 250. Switchovers
    /// always run one at a time. Defaults to 1.
    #[serde(default = "one")]
    #[schemars(range(min = 1, max = 250))]
    pub max_parallel_shards: u8,
    /// How to update a primary that has no replica. `Block` leaves it running and sets the
    /// UpdateBlocked condition. `Proceed` restarts it: the shard is down meanwhile, and loses its
    /// keys unless it has persistence. Defaults to `Block`.
    #[serde(default)]
    pub no_replica: NoReplica,
}

impl Default for Update {
    fn default() -> Self {
        Self {
            primary: PrimaryUpdate::Unsupervised,
            max_lag_bytes: one_mebibyte(),
            max_parallel_shards: one(),
            no_replica: NoReplica::Block,
        }
    }
}

fn one_mebibyte() -> Amount {
    Amount::Number(1 << 20)
}

/// Whether a switchover for an update needs approval.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PrimaryUpdate {
    /// The operator switches over once the replicas are updated and in sync.
    #[default]
    Unsupervised,
    /// The operator waits for approval.
    Supervised,
}

/// What an update does with a primary that has no replica.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NoReplica {
    /// Leave it running and set the UpdateBlocked condition.
    #[default]
    Block,
    /// Restart it. The shard is down meanwhile, and loses its keys unless it has persistence.
    Proceed,
}

/// Slot migration settings.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Rebalance {
    /// When slots are rebalanced. `Slots` gives each shard the same number of slots, and `Memory`
    /// about the same number of bytes. `Manual` drains shards that are being removed, and otherwise
    /// moves slots only on `kubectl holdfast rebalance`. Defaults to `Slots`.
    #[serde(default)]
    pub policy: RebalancePolicy,
    /// How far a shard's slot count may deviate from an even share before slots are moved, in
    /// percent, from 0 to 50. A shard with no slots always triggers a rebalance. With the policy
    /// `Memory`, how far the bytes of two shards may differ; it is then at least 10. Defaults to 0.
    #[serde(default)]
    #[schemars(range(min = 0, max = 50))]
    pub tolerance_percent: u8,
    /// Maximum number of concurrent slot migrations, each from a different source, from 1 to 16.
    /// Defaults to 2.
    #[serde(default = "two")]
    #[schemars(range(min = 1, max = 16))]
    pub max_concurrent: u8,
    /// Maximum migration rate of each source node in bytes per second, for example `50Mi`. Takes
    /// effect within 10 s without a restart. Unlimited by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("pattern" = SIZE_PATTERN))]
    pub bandwidth_per_second: Option<Amount>,
}

impl Default for Rebalance {
    fn default() -> Self {
        Self {
            policy: RebalancePolicy::Slots,
            tolerance_percent: 0,
            max_concurrent: two(),
            bandwidth_per_second: None,
        }
    }
}

/// When slots are rebalanced.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RebalancePolicy {
    /// Whenever they are unevenly distributed.
    #[default]
    Slots,
    /// Only on request.
    Manual,
    /// Whenever the shards hold unequal amounts of data.
    Memory,
}

fn two() -> u8 {
    2
}

/// Failure detection and failover settings.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Failover {
    /// The `cluster-node-timeout` in milliseconds, from 500 to 120000: how long a node may be
    /// unreachable before its peers suspect it and drop the link. Primaries are suspected sooner,
    /// after `holdfast-silence-ms` (600 by default); raise that directive in `config` to delay
    /// failovers. Applied without a restart. Defaults to 5000.
    #[serde(default = "five_thousand")]
    #[schemars(range(min = 500, max = 120_000))]
    pub node_timeout_ms: u32,
    /// What to do when the nodes cannot hold an election, because a majority of the voters is down,
    /// or there are fewer than three shards and no arbiters. `Auto` promotes a replica once its
    /// primary is confirmed dead. `Manual` waits for you to do it. Defaults to `Auto`.
    #[serde(default)]
    pub quorum_loss: QuorumLoss,
    /// Whether primaries are spread out again when one Kubernetes node hosts at least half of them,
    /// as can happen after a failover or a drain. `Auto` switches some over to replicas elsewhere,
    /// without losing writes, and first moves a replica's pod if needed. `Never` leaves them. If
    /// the pods span three or more zones, this applies to zones instead. Defaults to `Auto`.
    #[serde(default)]
    pub failback: Failback,
    /// What happens to a pod whose Kubernetes node is NotReady, out of service or deleted.
    #[serde(default)]
    pub lost_node: LostNode,
}

impl Default for Failover {
    fn default() -> Self {
        Self {
            node_timeout_ms: five_thousand(),
            quorum_loss: QuorumLoss::Auto,
            failback: Failback::Auto,
            lost_node: LostNode::default(),
        }
    }
}

/// Whether primaries are spread over Kubernetes nodes again after a failover.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Failback {
    /// The operator spreads them by switchovers, and by moving replicas.
    #[default]
    Auto,
    /// They stay where they are.
    Never,
}

fn five_thousand() -> u32 {
    5000
}

/// Who promotes a replica when the nodes cannot elect one.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum QuorumLoss {
    /// The operator, once the primary is confirmed dead.
    #[default]
    Auto,
    /// The user.
    Manual,
}

/// Limits on removing shards.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ScaleIn {
    /// Maximum number of shards that one edit may remove. Defaults to 0, which means no limit.
    #[serde(default)]
    #[schemars(range(min = 0, max = 500))]
    pub max_step: u16,
}
