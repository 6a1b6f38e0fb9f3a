//! `status.durability` and the condition `Durable`.
//!
//! The guarantee begins when one observation shows it on every node. It then holds through
//! failures, so only a change of the mode or an accepted loss ends it.

use std::collections::BTreeSet;

use super::conditions::{Facts, Judgement, no};
use super::date;
use crate::api::{DurabilityMode, DurabilityStatus, OutageStatus};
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
        let is_complete = self.cluster.durability.reported.mode == DurabilityMode::Sync
            || topology.heard.is_empty() && topology.members.len() == self.observed.pods.len();
        is_complete
            && topology.is_covered()
            && topology.owners().all(|owner| owner.copies() > Some(0))
            && topology.members.values().all(|member| member.is_sync() && agrees(member))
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
        let DurabilityStage::On { min_copies } = settings.stage else { return status };
        let mut serving = self.topology.owners().filter(|owner| owner.is_serving_primary());
        if serving.any(|owner| !owner.is_sync() || owner.copies().is_none()) {
            return status;
        }
        if !settings.is_loss_accepted() && !self.plan.ends_guarantee() {
            let begins = reported.since.is_empty() && self.is_guarantee_observed();
            status.since = if begins { date(at_ms) } else { reported.since.clone() };
        }
        if reported.mode == DurabilityMode::Sync || !status.since.is_empty() {
            let applied = self.topology.owners().map(Member::min_copies).min();
            (status.mode, status.min_copies) = (DurabilityMode::Sync, applied.or(Some(min_copies)));
        }
        status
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
        let alone = self.topology.owners().find(|primary| primary.copies() == Some(1));
        if let Some(primary) = alone.filter(|_| self.cluster.replicas_per_shard > 0) {
            let message = format!(
                "{} has the only in-sync copy of its shard, so new writes would be lost with its \
                 volume. If this lasts, check the pods and logs of its replicas",
                primary.pod.name
            );
            return (false, "SingleCopy", message);
        }
        match self.cluster.min_copies_warning() {
            Some(warning) => (true, "NoSpareCopy", warning),
            None => (true, "WritesDurable", "no failover loses an acknowledged write".to_owned()),
        }
    }
}
