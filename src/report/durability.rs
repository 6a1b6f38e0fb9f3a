//! `status.durability` and the condition `Durable`.
//!
//! The guarantee begins when one observation shows it on every node. It then holds through
//! failures, so only a change of the mode or a loss ends it.

use std::collections::BTreeSet;

use super::conditions::{Facts, Judgement, no};
use super::date;
use crate::api::{DurabilityMode, DurabilityStatus, LastServed, OutageStatus};
use crate::facts::PodFact;
use crate::plan::arbiters::Voting;
use crate::plan::convergence::lack_of_copies;
use crate::plan::durability::outage::{Outage, outages};
use crate::plan::topology::{Member, Topology};
use crate::resources::shard_name;
use crate::validate::DurabilityStage;

/// The reasons of `Durable` that raise a Warning event.
pub(super) const WARNINGS: [&str; 4] =
    ["NoInSyncCopy", "VotersUnreachable", "TooFewCopies", "NoSpareCopy"];

pub(super) fn write_failure(topology: &Topology<'_>) -> Option<Judgement> {
    let (copies, message) = lack_of_copies(topology)?;
    Some((false, if copies == 0 { "NoPrimary" } else { "TooFewCopies" }, message))
}

impl<'f, 'a> Facts<'f, 'a> {
    fn outages(&self) -> Vec<Outage<'f, 'a>> {
        outages(self.cluster, self.topology, &Voting::new(self.observed, self.topology))
    }

    fn has_all_nodes(&self) -> bool {
        self.topology.heard.is_empty() && self.topology.members.len() == self.observed.pods.len()
    }

    fn is_on_disk(&self) -> bool {
        self.topology.members.values().all(|member| !member.state.durability.is_in_memory)
    }

    /// Whether a shard has recorded a loss that the status does not have yet.
    fn has_new_loss(&self) -> bool {
        let reported = &self.cluster.durability.reported_losses;
        let mut losses = self.topology.owners().map(|one| LastServed::of(0, one.state).loss_id);
        losses.any(|id| !id.is_empty() && !reported.contains(&id))
    }

    /// Whether every node is in durable mode and knows the primaries, and each of those has a set.
    fn is_guarantee_observed(&self) -> bool {
        let topology = self.topology;
        let owners: BTreeSet<_> = topology.owners().map(|owner| owner.id).collect();
        let agrees = |member: &Member<'_>| {
            let peers = member.peers.listed.iter().filter(|(_, peer)| !peer.slots.is_empty());
            let own = (!member.state.slots.is_empty()).then_some(member.id);
            member.peers.are_agreed()
                || peers.map(|(id, _)| *id).chain(own).collect::<BTreeSet<_>>() == owners
        };
        // After an accepted loss, a silent node is known to be in durable mode already.
        let is_complete = self.cluster.durability.reported.mode != DurabilityMode::Async
            || self.has_all_nodes()
                && (self.cluster.durability.mode != DurabilityMode::Sync || self.is_on_disk());
        is_complete
            && topology.is_covered()
            && topology.owners().all(|owner| owner.copies() > Some(0))
            && topology.members.values().all(|member| member.has_durable_mode() && agrees(member))
    }

    pub(super) fn durability_status(&self) -> DurabilityStatus {
        let (settings, at_ms) = (&self.cluster.durability, self.observed.at_ms);
        let reported = &settings.reported;
        let describe = |outage: Outage<'_, '_>| {
            let known = reported.outages.iter().find(|old| old.id.starts_with(&outage.fingerprint));
            let id = known.map_or(format!("{}-{at_ms}", outage.fingerprint), |old| old.id.clone());
            let candidate = outage.candidate?.pod.name.clone();
            Some(OutageStatus { shard: outage.shard, id, candidate })
        };
        let outages = self.outages().into_iter().filter_map(describe).collect();
        let mut status = DurabilityStatus { outages, ..DurabilityStatus::default() };
        let DurabilityStage::On { is_sync, min_copies } = settings.stage else { return status };
        let mut serving = self.topology.owners().filter(|owner| owner.is_serving_primary());
        if serving.any(|owner| !owner.has_durable_mode() || owner.copies().is_none()) {
            return status;
        }
        if !settings.is_loss_accepted() && !self.plan.ends_guarantee() {
            let since = if self.has_new_loss() { "" } else { &reported.since };
            let begins = since.is_empty() && self.is_guarantee_observed();
            status.since = if begins { date(at_ms) } else { since.to_owned() };
        }
        if reported.mode != DurabilityMode::Async || !status.since.is_empty() {
            let is_sync = is_sync
                && (reported.mode == DurabilityMode::Sync
                    || self.has_all_nodes() && self.is_on_disk());
            status.mode = if is_sync { DurabilityMode::Sync } else { DurabilityMode::Replicated };
            let applied = self.topology.owners().map(Member::min_copies).min();
            status.min_copies = applied.or(Some(min_copies));
        }
        status
    }

    /// A primary whose in-sync copies are all on its Kubernetes node, unless every pod is.
    fn primary_beside_its_replicas(&self) -> Option<&'f Member<'a>> {
        self.topology.owners().find(|primary| {
            let is_apart = |pod: &PodFact| pod.machine != primary.pod.machine;
            let mut copies = self.topology.replicas_of(primary.id).filter(|one| one.is_synced());
            !copies.any(|copy| is_apart(copy.pod)) && self.observed.all_pods().any(is_apart)
        })
    }

    pub(super) fn durable(&self) -> Judgement {
        let settings = &self.cluster.durability;
        if let Some(outage) = self.outages().first() {
            let reason = if outage.lacks_voters { "VotersUnreachable" } else { "NoInSyncCopy" };
            let shard = shard_name(&self.cluster.name, outage.shard);
            return (false, reason, format!("{shard}: {}", outage.message(self.cluster)));
        }
        let status = self.durability_status();
        if status.since.is_empty() {
            let is_ending = settings.min_copies.is_none();
            let why = settings.pending.as_deref().unwrap_or("waiting until all nodes agree");
            return no(if is_ending { "Disabling" } else { "Enabling" }, why);
        }
        if let Some(failure) = write_failure(self.topology) {
            return failure;
        }
        if !self.topology.is_covered() {
            return no("NoPrimary", "a shard waits for an in-sync copy to start or to be elected");
        }
        if status.min_copies < settings.min_copies {
            let why = settings.pending.as_deref().unwrap_or("waiting until all nodes agree");
            return no("Enabling", &format!("minCopies is not in force yet; {why}"));
        }
        let is_sync = status.mode == DurabilityMode::Sync;
        if !is_sync && settings.mode == DurabilityMode::Sync {
            let why = settings.pending.as_deref().unwrap_or("waiting until all nodes agree");
            return no("Enabling", &format!("Replicated is in force, but Sync is not yet; {why}"));
        }
        if !is_sync && self.cluster.replicas_per_shard == 0 {
            let message = "a shard has only one copy, so one crash can lose writes; raise \
                           spec.replicasPerShard";
            return no("NoReplicas", message);
        }
        let alone = self.topology.owners().find(|primary| primary.copies() == Some(1));
        if let Some(primary) = alone.filter(|_| self.cluster.replicas_per_shard > 0) {
            let message = format!(
                "{} has the only in-sync copy of its shard, so new writes would be lost with its \
                 {}. If this lasts, check the pods and logs of its replicas",
                primary.pod.name,
                if is_sync { "volume" } else { "process" }
            );
            return (false, "SingleCopy", message);
        }
        if let Some(primary) = self.primary_beside_its_replicas().filter(|_| !is_sync) {
            let message = format!(
                "{} and its in-sync replicas share the Kubernetes node {}, whose failure would lose \
                 writes; see spec.scheduling.spread",
                primary.pod.name, primary.pod.machine
            );
            return (false, "SharedNode", message);
        }
        match self.cluster.min_copies_warning() {
            Some(warning) => (true, "NoSpareCopy", warning),
            None if is_sync => {
                (true, "WritesDurable", "no failover loses an acknowledged write".to_owned())
            }
            None => {
                let message = "no failure of one pod loses an acknowledged write";
                (true, "WritesReplicated", message.to_owned())
            }
        }
    }
}
