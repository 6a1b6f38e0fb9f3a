//! `spec.standby`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{AgentPod, Import, StoreLocation, yes};

/// The cluster's role, and what it follows as a standby.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Standby {
    /// True makes the cluster a standby, and demotes a primary. False is a primary that keeps these
    /// settings for its next demotion. A standby also needs `promotionToken` or `forcePromotion` to
    /// become one. Defaults to true.
    #[serde(default = "yes")]
    pub enabled: bool,
    /// The live cluster to follow, with the fields of `bootstrap.import` except `scanOnly`, `once`
    /// and `files`. Without this and `archive`, the cluster only refuses writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<Import>,
    /// The continuous archive to follow. Together with `source`, it only fills gaps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive: Option<StandbyArchive>,
    /// The source's `status.standby.demotionToken`. The cluster accepts writes once it has all of
    /// the source's. Requires `enabled: false`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128))]
    pub promotion_token: Option<String>,
    /// Accepts writes at once, with the data that the cluster has. The source is not fenced. This
    /// also undoes a demotion. Without `forcePromotionTerm`, it works only once in the life of a
    /// cluster. Requires `enabled: false`. Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force_promotion: bool,
    /// The value of `status.standby.term`. It limits `forcePromotion` to this period as a standby.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128))]
    pub force_promotion_term: Option<String>,
    /// The value of `status.standby.dataLossId`. It allows the standby to give up the data that
    /// `status.standby.message` names, in that one case.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128))]
    pub accept_data_loss: Option<String>,
    /// Settings of the pod `NAME-standby-0`. With `archive`, it requests the memory of a full shard
    /// by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod: Option<AgentPod>,
}

/// The archive that a standby follows.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct StandbyArchive {
    /// The `backup.destination` of a cluster with `backup.continuous`.
    pub source: StoreLocation,
    /// That cluster, if `source` has several: `NAME`, `NAME.NAMESPACE` or its directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
    /// How old a write must be before it is applied, in seconds, minutes, hours or days: `90s`,
    /// `30m`, `1h` or `2d`. Not allowed together with `standby.source`. Defaults to no delay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay: Option<String>,
}

impl Standby {
    pub(crate) fn has_source(&self) -> bool {
        self.source.is_some() || self.archive.is_some()
    }
}
