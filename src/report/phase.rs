//! Computes `status.phase` and the type of the current operation.

use super::conditions::{Facts, NEEDS_A_PERSON};
use crate::api::RedisClusterStatus;
use crate::conditions::ConditionType;
use crate::plan::topology::Leader;
use crate::plan::{FailoverMode, Step, WaitingFor};

/// How long a pod may be missing before the phase is Degraded, so updates and failovers are not.
const HEALING_MS: i64 = 30_000;

/// The waits that the operator cannot shorten.
const OUT_OF_REACH: &[WaitingFor] = &[
    WaitingFor::PodRunning,
    WaitingFor::SilentNode,
    WaitingFor::UnreachableNode,
    WaitingFor::ProofOfDeath,
    WaitingFor::InSyncCopy,
];

impl Facts<'_, '_> {
    /// The value of `status.phase`. A cluster is Creating until it is ready for the first time.
    pub(super) fn phase(&self, standing: &RedisClusterStatus) -> &'static str {
        if self.cluster.paused {
            "Paused"
        } else if self.observed.deleting {
            "Deleting"
        } else if let Some(phase) = self.hibernation_phase().or(self.bootstrap_phase()) {
            phase
        } else if self.difference.is_none() {
            "Ready"
        } else if self.waiting(NEEDS_A_PERSON).is_some() {
            "Blocked"
        } else {
            match self.operation_kind() {
                Some("Create") => "Creating",
                Some("ScaleOut" | "ScaleIn" | "Rebalance") => "Scaling",
                Some("Update" | "Resize") => "Updating",
                Some("Copy") => "Copying",
                Some("Demote") => "Demoting",
                Some("Promote") => "Promoting",
                Some("Repair")
                    if matches!(&*standing.phase, "" | "Creating" | "Restoring" | "Importing") =>
                {
                    "Creating"
                }
                _ if self.lacks_a_copy_for_long(standing) => "Degraded",
                _ if self.waiting(&[WaitingFor::Durability]).is_some() => "Updating",
                _ => "Healing",
            }
        }
    }

    /// Whether a shard has lacked its primary or a replica for a while with no repair in progress,
    /// because a pod or its Kubernetes node must come back first.
    fn lacks_a_copy_for_long(&self, standing: &RedisClusterStatus) -> bool {
        let turned = ConditionType::Degraded.find(&standing.conditions);
        let for_ms = turned.filter(|old| old.status == "True").map_or(0, |old| {
            self.observed.at_ms.saturating_sub(old.last_transition_time.0.as_millisecond())
        });
        for_ms >= HEALING_MS
            && self.degraded().0
            && self.plan.steps.is_empty()
            && self.waiting(OUT_OF_REACH).is_some()
    }

    /// The kind of the current operation, or `None` if there is none.
    pub(super) fn operation_kind(&self) -> Option<&'static str> {
        let (plan, observed) = (self.plan, self.observed);
        self.difference.as_ref().filter(|_| !self.cluster.paused && !self.is_hibernated())?;
        if let Some(kind) = self.hibernation_operation() {
            return Some(kind);
        }
        let any = |test: fn(&Step) -> bool| plan.steps.iter().any(test);
        let sets = super::existing_shards(observed);
        let shards = usize::from(self.cluster.shards);
        let pods = self.cluster.replicas_per_shard + 1;
        let is_failing =
            any(|step| match step {
                Step::DeclareDead { .. } => true,
                Step::Failover { mode, .. } => *mode != FailoverMode::Graceful,
                _ => false,
            }) || self.waiting(&[WaitingFor::Election, WaitingFor::ProofOfDeath]).is_some();
        let has_empty_leader = (0..self.cluster.shards).any(|shard| {
            matches!(self.topology.leader(shard), Leader::Member(leader) if leader.slots.is_empty())
        });
        let is_updating = any(|step| matches!(step, Step::DeletePod { .. }))
            || self
                .waiting(&[WaitingFor::Update, WaitingFor::NoReplica, WaitingFor::Approval])
                .is_some();
        let is_updating = is_updating
            || self.waiting(&[WaitingFor::TlsTransition, WaitingFor::ModeChange]).is_some();
        Some(if !self.formed || self.is_closed() {
            "Create"
        } else if is_failing {
            "Failover"
        } else if let Some(kind) = self.standby_operation() {
            kind
        } else if self.storage_resizing().0 {
            "Resize"
        } else if sets > shards {
            "ScaleIn"
        } else if sets < shards || has_empty_leader && self.topology.unowned.is_empty() {
            "ScaleOut"
        } else if self.moving(false).0 {
            "Rebalance"
        } else if observed.stateful_sets.iter().any(|set| set.replicas != pods) {
            "Replicas"
        } else if is_updating {
            "Update"
        } else {
            "Repair"
        })
    }
}
