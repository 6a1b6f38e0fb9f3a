//! Computes each condition's status, reason, message and transition time.
//!
//! Messages name pods and shards. Apart from the coarse progress of search indexes, they contain no
//! figures that change on their own. `docs/reference/conditions.md` lists the reasons.

use holdfast_wire::slot::SLOTS;
use holdfast_wire::state::{ClientMode, NodeState, revision_of};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::Outcome;
use super::durability::write_failure;
use super::incidents::IncidentLog;
pub(super) use super::verdict::{Verdict, merge};
use crate::conditions::ConditionType;
use crate::facts::Observed;
pub(super) use crate::plan::NEEDS_A_PERSON;
use crate::plan::convergence::{difference, disk_fault};
use crate::plan::memory::Settings;
use crate::plan::topology::{Leader, Member, Topology};
use crate::plan::version_gate::Gate;
use crate::plan::{Plan, Waiting, WaitingFor, carried_after, gateway};
use crate::resources::configuration;
use crate::validate::ValidatedCluster;

/// The inputs from which the conditions are computed.
pub(super) struct Facts<'f, 'a> {
    pub(super) cluster: &'f ValidatedCluster,
    pub(super) observed: &'f Observed,
    pub(super) plan: &'f Plan,
    pub(super) topology: &'f Topology<'a>,
    pub(super) memory: &'f Settings,
    pub(super) history: &'f IncidentLog,
    pub(super) formed: bool,
    /// It is not closed, because such a cluster gets another report.
    pub(super) gate: Gate,
    /// What keeps the cluster from being ready; `None` when nothing does.
    pub(super) difference: Option<String>,
    /// The stage of the restore or the import, and its condition.
    pub(super) bootstrap: (crate::api::BootstrapStage, Judgement),
    /// A wait that the operator cannot end, and that has lasted too long.
    pub(super) overdue: Option<String>,
    /// The role of a cluster that has or had `spec.standby`.
    pub(super) standby: Option<super::standby::Standing>,
}

impl<'f, 'a> Facts<'f, 'a> {
    pub(super) fn new(
        memory: &'f Settings,
        history: &'f IncidentLog,
        observed: &'f Observed,
        plan: &'f Plan,
        outcome: &Outcome,
        topology: &'f Topology<'a>,
        gate: Gate,
    ) -> Self {
        let formed = carried_after(observed, &outcome.done).formed;
        let cluster = &memory.cluster;
        let difference = difference(cluster, observed, topology, plan, &outcome.failed);
        let bootstrap = super::bootstrap::judge(cluster, observed, plan, difference.as_ref());
        let (is_loaded, _, message) = &bootstrap.1;
        let difference = difference.or_else(|| (!is_loaded).then(|| message.clone()));
        let difference = difference.or_else(|| gateway::what_is_missing(cluster, observed));
        Self {
            cluster,
            observed,
            plan,
            topology,
            memory,
            history,
            formed,
            gate,
            difference,
            bootstrap,
            overdue: None,
            standby: None,
        }
    }

    /// All conditions, with their transition times.
    pub(super) fn conditions(&self, standing: &[Condition]) -> Vec<Condition> {
        let applies = |kind: &&ConditionType| match kind {
            ConditionType::TLSReady => self.cluster.tls.is_some(),
            ConditionType::StorageResizing => self.cluster.storage.is_some(),
            ConditionType::BackupReady => self.cluster.backups.backup.is_some(),
            ConditionType::ContinuousArchiving => {
                self.cluster.backups.backup.iter().any(|one| one.continuous)
            }
            ConditionType::Bootstrapped => self.cluster.backups.bootstrap.is_some(),
            ConditionType::Durable => self.cluster.durability.is_in_use(),
            ConditionType::Standby => self.standby.is_some(),
            _ => true,
        };
        let judge = |kind: &ConditionType| {
            let verdict = self.until_tls_is_confirmed(self.judge(*kind), standing);
            self.unless_archive_is_incomplete(verdict, standing)
        };
        let verdicts: Vec<Verdict> = ConditionType::ALL.iter().filter(applies).map(judge).collect();
        merge(standing, &verdicts, self.cluster.generation, self.observed.at_ms)
    }

    pub(super) fn judge(&self, kind: ConditionType) -> Verdict {
        if let Some((holds, reason, message)) = self.while_hibernated(kind) {
            return Verdict { kind, holds, reason, message };
        }
        let (holds, reason, message) = match kind {
            ConditionType::Ready => self.ready(),
            ConditionType::Available => self.available(),
            ConditionType::Progressing => self.progressing(),
            ConditionType::Degraded => self.degraded(),
            ConditionType::Reconciling => self.reconciling(),
            ConditionType::Stalled => self.stalled(),
            ConditionType::Blocked => super::version_gate::blocked(&self.gate),
            ConditionType::SlotsCovered => self.slots_covered(),
            ConditionType::TopologyConverged => self.topology_converged(),
            ConditionType::Rebalancing => self.moving(false),
            ConditionType::Draining => self.moving(true),
            ConditionType::UpdateBlocked => self.update_blocked(),
            ConditionType::NoRedundancy => self.no_redundancy(),
            ConditionType::DataLossRisk => self.data_loss_risk(),
            ConditionType::QuorumSize => self.quorum_size(),
            ConditionType::MajorityAtRisk => self.majority_at_risk(),
            ConditionType::Paused => self.paused(),
            ConditionType::Hibernated => self.hibernated(),
            ConditionType::BackupReady => self.backup_ready(),
            ConditionType::ContinuousArchiving => self.continuous_archiving(),
            ConditionType::Bootstrapped => self.bootstrap.1.clone(),
            ConditionType::Durable => self.durable(),
            ConditionType::Fenced => self.fenced(),
            ConditionType::ConfigApplied => self.config_applied(),
            ConditionType::CredentialsApplied => self.credentials_applied(),
            ConditionType::TLSReady => self.tls_ready(),
            ConditionType::StorageResizing => self.storage_resizing(),
            ConditionType::MemorySafe => self.memory_safe(),
            ConditionType::DiskPressure => self.disk_pressure(),
            ConditionType::PodsBlocked => self.pods_blocked(),
            ConditionType::PodsStranded => self.pods_stranded(),
            ConditionType::DataLost => self.history.data_lost(),
            ConditionType::OOMKilled => self.history.oom_killed(),
            ConditionType::Standby => {
                self.standby.as_ref().map_or_default(|it| it.judgement.clone())
            }
        };
        Verdict { kind, holds, reason, message }
    }

    pub(super) fn waiting(&self, reasons: &[WaitingFor]) -> Option<&'f Waiting> {
        self.plan.waiting_on.iter().find(|waiting| reasons.contains(&waiting.reason))
    }

    /// A message that lists the foreign objects with names the cluster needs, and the remedy.
    pub(super) fn name_conflicts(&self) -> Option<String> {
        let all = self.plan.waiting_on.iter().filter(|w| w.reason == WaitingFor::NameConflict);
        let named: Vec<String> = all.take(8).map(ToString::to_string).collect();
        let remedy = "The operator modifies only objects that it created: delete or rename these, \
                      or choose another name for the cluster";
        (!named.is_empty()).then(|| format!("{}. {remedy}", named.join("; ")))
    }

    fn ready(&self) -> Judgement {
        if let Some(message) = self.name_conflicts().or_else(|| self.bootstrap_blocker()) {
            return (false, "Blocked", message);
        }
        match &self.difference {
            None => yes("AllViewsAgree", "all nodes agree on the desired topology"),
            Some(difference) => match self.waiting(NEEDS_A_PERSON) {
                Some(waiting) => (false, "Blocked", waiting.to_string()),
                None => match self.plan.slot_repair() {
                    Some(waiting) => (false, "SlotsNeedRepair", waiting.to_string()),
                    None => (false, "NotConverged", difference.clone()),
                },
            },
        }
    }

    fn available(&self) -> Judgement {
        if self.is_closed() {
            return no("Bootstrapping", "clients are kept out until the data is loaded");
        }
        if !self.topology.is_covered() {
            return no("SlotsNotServed", "some slots are not served");
        }
        if self.standby.as_ref().is_some_and(|standby| standby.lacks_data()) {
            return no("Copying", "reads fail for the slots that the standby has not copied yet");
        }
        if self.topology.members.values().any(Member::lacks_arbiters) {
            let cause = self.waiting(&[WaitingFor::Arbiters]).map(|cause| format!(". {cause}"));
            let message =
                "a primary is starting, or does not reach 2 of the 3 voting arbiters".to_owned();
            return (false, "ArbitersUnreachable", message + &cause.unwrap_or_default());
        }
        if let Some(failure) = write_failure(self.topology) {
            return failure;
        }
        if let Some(message) = self.topology.owners().find_map(refusal) {
            return (false, "SlotsNotServed", message);
        }
        match disk_fault(self.topology, |one| !one.slots.is_empty() && one.state.refuses_writes) {
            Some(message) => (false, "DiskWriteFailed", message),
            None => yes("AllSlotsServed", "every slot is served"),
        }
    }

    fn progressing(&self) -> Judgement {
        let is_under_way = !self.plan.steps.is_empty()
            || self.standby_operation().is_some()
            || self.is_closed() && self.bootstrap_blocker().is_none()
            || self.plan.waiting_on.iter().any(|waiting| !NEEDS_A_PERSON.contains(&waiting.reason));
        match self.operation_kind().filter(|_| is_under_way) {
            Some(kind) => (true, kind, self.difference.clone().unwrap_or_default()),
            None => no("AtRest", "no operation is in progress"),
        }
    }

    pub(super) fn degraded(&self) -> Judgement {
        if !self.formed {
            return no("NotFormed", "the cluster is being created");
        }
        for shard in 0..self.cluster.shards {
            let name = crate::resources::shard_name(&self.cluster.name, shard);
            let leader = match self.topology.leader(shard) {
                Leader::Member(leader) if leader.is_serving_primary() => leader,
                Leader::Nobody => continue,
                _ => return (true, "ShardDown", format!("{name} has no serving primary")),
            };
            let synced = self.topology.replicas_of(leader.id).filter(|replica| replica.is_synced());
            if synced.count() < usize::from(self.cluster.replicas_per_shard) {
                return (true, "ReplicaMissing", format!("{name} has too few replicas in sync"));
            }
        }
        no("AllCopiesInSync", "every shard has its primary and its replicas")
    }

    fn slots_covered(&self) -> Judgement {
        if self.topology.unowned.is_empty() {
            yes("AllSlotsOwned", "every slot has an owner")
        } else {
            (
                false,
                "SlotsWithoutOwner",
                format!("{} slots have no owner", self.topology.unowned.len()),
            )
        }
    }

    fn topology_converged(&self) -> Judgement {
        if let Some(waiting) = self.waiting(&[WaitingFor::ForeignState]) {
            return (false, "ForeignState", waiting.to_string());
        }
        if !self.topology.foreign.is_empty() {
            return no("NodesUnknown", "a node has not joined the cluster yet");
        }
        if let Some(ghost) = self.topology.heard.keys().next() {
            return (
                false,
                "NodeMissing",
                format!("node {ghost} is listed by its peers but does not respond"),
            );
        }
        let members: Vec<_> = self.topology.members.values().collect();
        let unknown_peers = members.iter().filter(|member| !member.knows_all).find(|member| {
            members.iter().any(|other| other.id != member.id && !member.knows(other))
        });
        match unknown_peers {
            Some(member) => {
                (false, "NodesUnknown", format!("{} does not know every node", member.pod.name))
            }
            None if members.is_empty() => no("NoNodes", "no node responds"),
            None => yes("NodesAgree", "all nodes know each other and no other node"),
        }
    }

    fn update_blocked(&self) -> Judgement {
        let reasons = [WaitingFor::NoReplica, WaitingFor::Approval, WaitingFor::Fenced];
        match self.waiting(&reasons) {
            Some(waiting) => {
                let reason = match waiting.reason {
                    WaitingFor::Approval => "Supervised",
                    WaitingFor::Fenced => "NodesFenced",
                    _ => "NoReplica",
                };
                (true, reason, waiting.to_string())
            }
            None => no("NotBlocked", "nothing blocks a rolling update"),
        }
    }

    fn no_redundancy(&self) -> Judgement {
        if self.cluster.replicas_per_shard == 0 {
            let message = "there is no replica to replace a failed primary; set \
                           spec.replicasPerShard to 1 or more, at least while you drain a \
                           Kubernetes node";
            yes("NoReplicasWished", message)
        } else {
            no("ReplicasWished", "the spec requires replicas for every primary")
        }
    }

    fn data_loss_risk(&self) -> Judgement {
        let waiting = |reason| self.waiting(&[reason]).map(ToString::to_string);
        if let Some(message) = waiting(WaitingFor::LostSlots) {
            return (true, "CopiesLost", message);
        }
        if let Some(message) = waiting(WaitingFor::NoRoom) {
            return (true, "NotEnoughMemory", message);
        }
        if let Some(message) = waiting(WaitingFor::ForeignState) {
            return (true, "ForeignState", message);
        }
        if let Some(message) = disk_fault(self.topology, |_| true) {
            return (true, "DiskWriteFailed", message);
        }
        let owners = self.topology.members.values().filter(|member| !member.slots.is_empty());
        let mut claims = owners.filter_map(|member| self.observed.claim_of(member.pod));
        if let Some(claim) = claims.find(|claim| claim.deleting) {
            let message = format!(
                "PersistentVolumeClaim {} of a primary is being deleted; keep its pod until a \
                 replica has taken over",
                claim.name
            );
            return (true, "ClaimTerminating", message);
        }
        if self.has_volumes_without_keys() {
            let message = "the volumes hold no keys, which a restart of a shard's pods would lose; \
                           set spec.persistence.mode to aof, or accept that by setting \
                           spec.dataLossPolicy to ReassignEmpty";
            return yes("VolumesHoldNoKeys", message);
        }
        no("NoRisk", "no risk of data loss was detected")
    }

    fn paused(&self) -> Judgement {
        if self.cluster.paused {
            yes(
                "SpecPaused",
                "spec.paused is true: the operator applies no changes and repairs no failures",
            )
        } else {
            no("NotPaused", "reconciliation is active")
        }
    }

    fn fenced(&self) -> Judgement {
        let fenced = &self.cluster.fenced;
        let Some(first) = fenced.first() else {
            return no("NoNodeFenced", "no pod is fenced");
        };
        let is_primary =
            |member: &&Member<'_>| fenced.contains(&member.pod.name) && !member.slots.is_empty();
        if let Some(leader) = self.topology.members.values().find(is_primary) {
            let message =
                format!("{} is fenced but is still the primary of its shard", leader.pod.name);
            return (true, "FencedNodeLeads", message);
        }
        let message = match fenced.len() {
            1 => format!("{first} is fenced and will not be replaced or removed"),
            many => format!("{many} pods are fenced, including {first}"),
        };
        (true, "NodesFenced", message)
    }

    fn config_applied(&self) -> Judgement {
        if let Some(message) = self.memory.held_back.clone().filter(|_| self.memory.is_blocked) {
            return (false, "ChangeHeldBack", message);
        }
        let pending = self.pending_restart().join(", ");
        if !pending.is_empty() {
            return (
                false,
                "RestartPending",
                format!("a rolling restart is needed to apply {pending}"),
            );
        }
        if self.memory.awaits_pods {
            return no("NodesPending", "maxmemory is raised once every pod is resized");
        }
        let recorded = self.observed.carried.cluster_id.as_deref();
        let cluster_id = recorded.and_then(|id| id.parse().ok());
        let text = configuration(self.cluster, cluster_id.unwrap_or(self.cluster.new_cluster_id));
        let desired = revision_of(&text);
        let report = |state: &'f NodeState| (&*state.config_revision, &state.config_fault);
        self.taken_over(desired, report, "OptionRefused", "the configuration")
    }

    /// Whether every node reports that it has applied this revision of a file.
    pub(super) fn taken_over(
        &self,
        desired: &str,
        report: impl Fn(&'f NodeState) -> (&'f str, &'f String),
        refused: &'static str,
        what: &str,
    ) -> Judgement {
        for member in self.topology.members.values() {
            let (revision, fault) = report(member.state);
            if !fault.is_empty() {
                return (
                    false,
                    refused,
                    format!("{} rejected a setting: {fault}", member.pod.name),
                );
            }
            if revision != desired {
                let message = format!("{} has not applied {what} yet", member.pod.name);
                return (false, "NodesPending", message);
            }
        }
        (true, "NodesAgree", format!("every node has applied {what}"))
    }
}

/// Why a standalone primary that has its data closes every connection.
fn refusal(primary: &Member<'_>) -> Option<String> {
    if primary.state.mode == ClientMode::Cluster {
        return None;
    }
    let why = if primary.slots.len() < SLOTS {
        "is in standalone mode, but owns only some of the slots"
    } else if primary.state.cluster_ok {
        return None;
    } else {
        "reports cluster_state:fail"
    };
    Some(format!("{} {why}", primary.pod.name))
}

/// The conditions that can be computed even when the spec is invalid.
pub(super) const OF_HEALTH: [ConditionType; 7] = [
    ConditionType::Available,
    ConditionType::Degraded,
    ConditionType::SlotsCovered,
    ConditionType::DiskPressure,
    ConditionType::PodsBlocked,
    ConditionType::DataLost,
    ConditionType::OOMKilled,
];

pub(super) type Judgement = (bool, &'static str, String);

pub(super) fn yes(reason: &'static str, message: &str) -> Judgement {
    (true, reason, message.to_owned())
}

pub(super) fn no(reason: &'static str, message: &str) -> Judgement {
    (false, reason, message.to_owned())
}
