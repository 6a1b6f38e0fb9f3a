//! The settings of durable mode, and the other settings that it implies.

use super::{ValidatedCluster, annotation};
use crate::api::{
    ANNOTATION_ACCEPT_LOSS, DurabilityMode, DurabilityStatus, Fsync, Persistence, PersistenceMode,
    RedisCluster,
};

/// `spec.durability` with its defaults, and how far it is applied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DurabilitySettings {
    /// The desired mode.
    pub(crate) mode: DurabilityMode,
    /// The desired `minCopies`. `None` in `Async` mode.
    pub(crate) min_copies: Option<u32>,
    /// The spec does not set `minCopies`.
    pub(crate) is_default: bool,
    /// What the ConfigMap gets. The planner sets it.
    pub(crate) stage: DurabilityStage,
    /// A node may still run in `Sync` mode. The planner sets it.
    pub(crate) may_be_sync: bool,
    /// Why the nodes do not have the desired settings yet. The planner sets it.
    pub(crate) pending: Option<String>,
    /// The annotation `holdfast.dev/accept-data-loss`, or empty.
    pub(crate) accepted_loss: String,
    /// The last `status.durability`.
    pub(crate) reported: DurabilityStatus,
    /// The values of `lossId` in the last `status.lastServed`.
    pub(crate) reported_losses: Vec<String>,
}

/// The directives of durable mode in the ConfigMap.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum DurabilityStage {
    /// None, so that nodes of every version can start.
    #[default]
    Off,
    On {
        /// `sync`, and otherwise `replicated`.
        is_sync: bool,
        min_copies: u32,
    },
    /// `async`, while the nodes dissolve their in-sync sets.
    Disabling,
}

impl DurabilitySettings {
    pub(super) fn of(object: &RedisCluster) -> Self {
        let (spec, status) = (object.spec.durability, object.status.as_ref());
        let default = if object.spec.replicas_per_shard > 1 { 2 } else { 1 };
        let served = status.iter().flat_map(|status| &status.last_served);
        Self {
            mode: spec.mode,
            min_copies: spec.is_durable().then(|| spec.min_copies.map_or(default, u32::from)),
            is_default: spec.min_copies.is_none(),
            accepted_loss: annotation(object, ANNOTATION_ACCEPT_LOSS).trim().to_owned(),
            reported: status.map_or_default(|status| status.durability.clone()),
            reported_losses: served.map(|last| last.loss_id.clone()).collect(),
            ..Self::default()
        }
    }

    /// Whether a durable mode is desired, or is not completely switched off.
    pub(crate) fn is_in_use(&self) -> bool {
        self.min_copies.is_some() || self.stage != DurabilityStage::Off
    }

    /// Whether `Sync` is desired, or is not completely switched off.
    fn needs_files(&self) -> bool {
        self.mode == DurabilityMode::Sync || self.may_be_sync
    }

    /// Whether a shard without an in-sync copy goes on from its best data without a user's consent.
    pub(crate) fn recovers_with_loss(&self) -> bool {
        self.is_in_use() && !self.needs_files() || self.reported.mode == DurabilityMode::Replicated
    }

    /// Whether the annotation names an outage in the status.
    pub(crate) fn is_loss_accepted(&self) -> bool {
        self.reported.outages.iter().any(|outage| outage.id == self.accepted_loss)
    }
}

impl ValidatedCluster {
    /// Adds the arbiters if durable mode is in use, and for `Sync` the append-only file.
    pub(crate) fn with_implied_settings(mut self) -> Self {
        if self.durability.needs_files() {
            self.persistence = Persistence { mode: PersistenceMode::Aof, fsync: Fsync::Always };
        }
        if self.durability.is_in_use() {
            // A large cluster has enough voters without them.
            if !self.arbiter_sizing.is_large || self.shards < 3 {
                self.arbiters = Some(true);
            } else {
                self.arbiters.get_or_insert(true);
            }
        }
        self
    }

    /// A warning if a shard needs all of its replicas to accept writes.
    pub(crate) fn min_copies_warning(&self) -> Option<String> {
        let copies = self.durability.min_copies?;
        (copies > u32::from(self.replicas_per_shard).max(1)).then(|| {
            format!(
                "a shard needs all of its {copies} copies, so writes fail during a rolling update, \
                 a drain or the failure of one pod; lower spec.durability.minCopies or raise \
                 spec.replicasPerShard"
            )
        })
    }
}
