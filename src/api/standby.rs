//! `status.standby`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The role of a cluster, and the steps between the two roles.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum StandbyStage {
    /// Some node may still accept writes.
    Demoting,
    /// No node accepts writes.
    Standby,
    /// The promotion is decided, and some node may still refuse writes.
    Promoting,
    /// The cluster accepts writes.
    #[default]
    Primary,
}

/// The role of the cluster, and how far it has followed its source.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct StandbyStatus {
    /// `Demoting`, `Standby`, `Promoting` or `Primary`. A new standby is `Demoting` until its nodes
    /// have started.
    pub stage: StandbyStage,
    /// Identifies this period as a standby. Absent on a primary.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub term: Option<String>,
    /// Present once every node of a demoted cluster refuses writes. Set it as
    /// `spec.standby.promotionToken` of one of this cluster's standbys.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub demotion_token: Option<String>,
    /// The ID of the cluster that the data is from, if that is a Holdfast cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source_cluster: Option<String>,
    /// The source was demoted with this token, and this cluster has all of its writes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source_token: Option<String>,
    /// The `spec.standby.promotionToken` that the cluster has not reached.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub awaited_token: Option<String>,
    /// When the demotion, the wait for a token or the promotion began. For 20 s from then, the
    /// operator starts no update and no slot migration.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub switching_since: Option<String>,
    /// When a cluster that was created as a standby first had a complete copy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_copy_time: Option<String>,
    /// The cluster has every write that the source acknowledged before this time. It is updated
    /// about every 10 s.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub complete_until: Option<String>,
    /// The age of `completeUntil` when it was written. Small changes do not update the status.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_seconds: Option<i64>,
    /// Slots that are not a complete copy yet. Reads of them fail with LOADING.
    pub incomplete_slots: i32,
    /// Bytes of the source's streams that the running agent has applied.
    pub streamed_bytes: i64,
    /// Bytes that it has copied into slots that had never been complete.
    pub copied_bytes: i64,
    /// Bytes that it has copied into other slots.
    pub recopied_bytes: i64,
    /// Present while following would give up the data that `message` names. Set it as
    /// `spec.standby.acceptDataLoss` to allow that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data_loss_id: Option<String>,
    /// What would be wrong after a promotion now: shards that are missing or lack data, or data
    /// above `maxmemory`. Absent if nothing would be.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub promotion_risk: Option<String>,
    /// The message of the condition `Standby`.
    pub message: String,
    /// The last promotion.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub promotion: Option<PromotionStatus>,
}

/// A promotion, and the data that the cluster had then.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct PromotionStatus {
    /// When it was decided.
    pub time: String,
    /// It did not wait for a token, so later writes of the source are missing.
    pub forced: bool,
    /// The token that it reached. A token promotes a cluster only once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// The cluster had every write that the source acknowledged before this time. Absent if it had
    /// no complete copy of a source.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub complete_until: Option<String>,
    /// Slots that were not a complete copy.
    pub incomplete_slots: i32,
}

impl StandbyStatus {
    /// The term is that of a cluster that was created as a standby, and not of a demotion.
    pub(crate) fn has_first_term(&self) -> bool {
        self.term.as_ref().is_some_and(|term| holdfast_wire::standby::parse_token(term).is_none())
    }

    /// Whether the nodes must refuse writes.
    pub(crate) fn is_read_only(&self) -> bool {
        matches!(self.stage, StandbyStage::Demoting | StandbyStage::Standby)
    }

    /// Whether writers have been waiting for a change of roles for less than 20 s.
    pub(crate) fn is_switching(&self, now_ms: i64) -> bool {
        let since_ms = self.switching_since.as_deref().and_then(super::ms_of);
        since_ms.is_some_and(|since_ms| since_ms.abs_diff(now_ms) < 20_000)
    }
}

impl std::fmt::Display for PromotionStatus {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if !self.forced {
            let data = match self.complete_until {
                Some(_) => " with all writes of its source",
                None => "; a shard may lack some writes of its source",
            };
            return write!(f, "promoted at {}{data}", self.time);
        }
        write!(f, "promoted by force at {}; ", self.time)?;
        match (&self.complete_until, self.incomplete_slots) {
            (Some(until), 0) => write!(f, "its data is complete until {until}"),
            (None, 0) => f.write_str("it keeps the data that it had, which is no copy of a source"),
            (_, slots) => write!(f, "{slots} slots were not a complete copy"),
        }
    }
}
