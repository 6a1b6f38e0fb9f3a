//! Switches durable mode on and off, and changes `minCopies`, without failing a write.
//!
//! ```text
//!   on     arbiters, and for Sync the files ──> the mode, with 1 copy ──> the desired minCopies
//!   off    async ──> the sets are dissolved ──> the spec's own persistence and arbiters
//!   up     the files ──> sync
//!   down   replicated ──> the spec's own persistence
//! ```
//!
//! The ConfigMap holds the stage, so a silent node never switches the mode off. The nodes keep the
//! in-sync sets themselves. `topology.rs` counts only their members as synced or serving, which
//! makes updates, switchovers and scaling wait for them.

pub(crate) mod outage;
mod recovery;

use std::borrow::Cow;

use holdfast_wire::id::NodeId;

use super::arbiters::Voting;
use super::storage::claims::has_data_on_disk;
use super::tls::directive;
use super::topology::{Member, Topology, newest_set};
use super::{Context, Plan, Step, Waiting, WaitingFor, version_gate};
use crate::api::DurabilityMode;
use crate::facts::{Observed, PodFact};
use crate::resources::{revision, revision_in};
use crate::validate::DurabilityStage::{self, Disabling, Off, On};
use crate::validate::ValidatedCluster;

type Wait = (WaitingFor, String);

/// The field that records the guarantee.
const SINCE: &str = "status.durability.since";

impl Plan {
    /// Has the report clear `since`. That precedes a loss, in case the operator dies in between.
    pub(super) fn end_guarantee(&mut self) {
        let message = "clearing it before writes are given up";
        self.wait(WaitingFor::Durability, SINCE, message.to_owned());
    }

    /// Whether this plan gives up acknowledged writes, or is about to.
    pub(crate) fn ends_guarantee(&self) -> bool {
        self.steps
            .iter()
            .any(|step| matches!(step, Step::AddSlots { lost: true, .. } | Step::AcceptLoss { .. }))
            || self.waiting_on.iter().any(|waiting| waiting.about == SINCE)
    }
}

/// The spec to apply now, and what a change of `spec.durability` waits for.
pub(crate) fn for_nodes<'a>(
    cluster: &'a ValidatedCluster,
    observed: &Observed,
) -> (Cow<'a, ValidatedCluster>, Option<Waiting>) {
    let (current, desired) = (current_stage(cluster, observed), cluster.durability.min_copies);
    if current == Off && (desired.is_none() || cluster.hibernate) {
        return (Cow::Borrowed(cluster), None);
    }
    let cluster_id = observed.carried.cluster_id.as_deref().unwrap_or_default();
    let topology = Topology::new(&cluster.name, cluster_id, observed);
    let is_sync = cluster.durability.mode == DurabilityMode::Sync;
    let (stage, wait) = match (desired, current) {
        (None, _) => disable(current, observed, &topology),
        (Some(desired), On { is_sync: was_sync, min_copies }) => {
            let (min_copies, wait) = adjust(cluster, &topology, min_copies, desired);
            let obstacle =
                (was_sync != is_sync).then(|| what_prevents_mode(cluster, observed, &topology));
            match obstacle.flatten() {
                Some(wait) => (On { is_sync: was_sync, min_copies }, Some(wait)),
                None => (On { is_sync, min_copies }, wait),
            }
        }
        (Some(_), _) => match what_prevents_enabling(cluster, observed, &topology) {
            Some(wait) => (current, Some(wait)),
            None => (
                On { is_sync, min_copies: 1 },
                Some(until("the nodes have loaded the configuration")),
            ),
        },
    };
    let mut now = cluster.clone();
    now.durability.stage = stage;
    now.durability.may_be_sync = may_be_sync(observed, [current, stage]);
    now.durability.pending = wait.as_ref().map(|(_, message)| message.clone());
    let about = cluster.name.clone();
    let wait = wait.map(|(reason, message)| Waiting { reason, about, message });
    (Cow::Owned(now.with_implied_settings()), wait)
}

fn until(what: impl std::fmt::Display) -> Wait {
    (WaitingFor::Durability, format!("applying spec.durability: waiting until {what}"))
}

/// The ConfigMap's stage. If that was deleted or edited, the one in the status.
fn current_stage(cluster: &ValidatedCluster, observed: &Observed) -> DurabilityStage {
    let written = directive(observed, "holdfast-min-copies").and_then(|text| text.parse().ok());
    match (
        directive(observed, "holdfast-durability").as_deref(),
        cluster.durability.reported.min_copies,
    ) {
        (Some(mode @ ("sync" | "replicated")), _) => {
            On { is_sync: mode == "sync", min_copies: written.unwrap_or(1) }
        }
        (Some(_), _) => Disabling,
        (None, Some(min_copies)) => {
            On { is_sync: cluster.durability.reported.mode == DurabilityMode::Sync, min_copies }
        }
        (None, None) => Off,
    }
}

/// Whether a node may still rely on `appendfsync always`, so that the ConfigMap must keep it.
fn may_be_sync(observed: &Observed, [current, next]: [DurabilityStage; 2]) -> bool {
    match (current, next) {
        (On { is_sync: true, .. }, _) | (_, On { is_sync: true, .. }) => true,
        (_, Disabling) => directive(observed, "appendfsync").as_deref() == Some("always"),
        // A node takes `replicated` and the spec's own persistence from one file, or neither.
        (_, On { .. } | Off) => false,
    }
}

/// Why the nodes could not take the desired mode, whichever they have now.
fn what_prevents_mode(
    cluster: &ValidatedCluster,
    observed: &Observed,
    topology: &Topology<'_>,
) -> Option<Wait> {
    let cluster_id = observed.carried.cluster_id.as_ref().and_then(|id| id.parse().ok());
    let desired = revision(cluster, cluster_id.unwrap_or(cluster.new_cluster_id));
    let is_sync = cluster.durability.mode == DurabilityMode::Sync;
    // An outdated pod may have arguments that turn its append-only file off.
    let may_lack_file = |pod: &PodFact| is_sync && pod.revision != desired;
    if observed.pods.is_empty() || observed.pods.iter().any(may_lack_file) {
        return Some(until("every pod is up to date"));
    }
    if let Some(pod) = observed.all_pods().find(|pod| pod.view.state().is_none()) {
        return Some(until(format!("{} responds and is up to date", pod.name)));
    }
    if !is_sync {
        let old = observed.all_pods().find(|pod| version_gate::lacks_replicated_mode(pod))?;
        return Some(until(format!("{} runs a release that knows the mode Replicated", old.name)));
    }
    let formed = observed.carried.formed;
    let map = observed.config_map();
    let map = map.filter(|_| directive(observed, "appendfsync").as_deref() == Some("always"));
    let has_file = |one: &Member<'_>| {
        !one.state.owes_file
            && map.is_some_and(|map| !formed || revision_in(&map.live) == one.state.config_revision)
    };
    let member = topology.members.values().find(|member| !has_file(member))?;
    Some(until(format!("{} syncs a complete append-only file", member.pod.name)))
}

fn what_prevents_enabling(
    cluster: &ValidatedCluster,
    observed: &Observed,
    topology: &Topology<'_>,
) -> Option<Wait> {
    if let Some(wait) = what_prevents_mode(cluster, observed, topology) {
        return Some(wait);
    }
    let has_voters = cluster.replicas_per_shard == 0
        || cluster.hibernate
        || cluster.shards >= 3 && (!observed.carried.formed || topology.voters() >= 3)
        || Voting::new(observed, topology).is_complete();
    if !has_voters {
        return Some(until("three arbiters or primaries vote"));
    }
    // A shard with an in-sync set refuses the commands that repair them.
    (!observed.irregular_slots.all().is_empty()).then(|| until("no slot is open or disputed"))
}

/// Lowers `minCopies` at once, and raises it when every shard has the copies.
fn adjust(
    cluster: &ValidatedCluster,
    topology: &Topology<'_>,
    current: u32,
    desired: u32,
) -> (u32, Option<Wait>) {
    // With the default, one failed replica must not fail writes.
    let needed = desired + u32::from(cluster.durability.is_default);
    let has_copies = |owner: &Member<'_>| {
        let stays = |replica: &&Member<'_>| replica.is_synced() && !replica.pod.deleting;
        let replicas = topology.replicas_of(owner.id).filter(stays).count();
        owner.copies() >= Some(needed) && replicas + 1 >= needed as usize
    };
    if desired > current && !(topology.is_covered() && topology.owners().all(has_copies)) {
        let wait = until(format!("every shard has {needed} in-sync copies"));
        return (current, Some(wait));
    }
    let has_applied = |member: &Member<'_>| {
        let own = &member.state.durability;
        let has_mode = own.is_in_memory == (cluster.durability.mode == DurabilityMode::Replicated);
        own.is_configured
            && has_mode
            && own.min_copies == desired
            && (own.is_active || member.slots.is_empty())
    };
    let behind = topology.members.values().find(|one| one.is_ready() && !has_applied(one));
    (desired, behind.map(|member| until_applied(member.pod)))
}

fn until_applied(pod: &PodFact) -> Wait {
    match pod.view.state().map_or("", |state| &state.config_fault) {
        "" => until(format!("{} has applied it", pod.name)),
        fault => until(format!("{} accepts its configuration: {fault}", pod.name)),
    }
}

fn disable(
    current: DurabilityStage,
    observed: &Observed,
    topology: &Topology<'_>,
) -> (DurabilityStage, Option<Wait>) {
    // A pod without a process reads the ConfigMap when it starts.
    let may_be_on = |pod: &&PodFact| match pod.view.state() {
        Some(state) => state.durability.is_configured,
        None => !pod.container.running_id.is_empty(),
    };
    let active = topology.owners().find(|owner| owner.copies().is_some());
    let behind = observed.pods.iter().find(may_be_on).or(active.map(|owner| owner.pod));
    let is_known = current == Disabling && (topology.is_covered() || !observed.carried.formed);
    match behind {
        Some(pod) => (Disabling, Some(until_applied(pod))),
        None if is_known => (Off, None),
        None => (Disabling, Some(until("every primary has applied it"))),
    }
}

/// Whether a primary may still need votes to drop a replica that the spec has removed.
pub(super) fn needs_voters(cluster: &ValidatedCluster, observed: &Observed) -> bool {
    let may_have_replica = |pod: &PodFact| match pod.view.state() {
        Some(state) => state.durability.is_active && state.durability.members.len() > 1,
        None => observed.arbiter_set().is_some(),
    };
    cluster.durability.stage != Off
        && observed.pods.iter().any(|pod| pod.ordinal > 0 || may_have_replica(pod))
}

/// Whether this silent node is in an in-sync set whose primary does not serve. It may then have
/// the only copy of some writes, or know a newer set, so it must not be forgotten.
pub(super) fn is_indispensable(topology: &Topology<'_>, id: NodeId, shard: Option<u16>) -> bool {
    let members = shard.map_or_default(|shard| topology.shard_members(shard));
    newest_set(&members).is_some_and(|set| set.members.contains(&id.to_string()))
        && members.iter().all(|member| member.copies().unwrap_or(0) == 0)
}

/// Whether the shard has a durable primary whose own volume may not keep every write.
pub(super) fn needs_other_volumes(context: &Context<'_>, shard: u16) -> bool {
    context.topology.owners().filter(|owner| owner.pod.shard == shard).any(|owner| {
        owner.copies().is_some_and(|copies| copies == 0 || !has_data_on_disk(context, owner))
    })
}

/// Whether a shard without known slots may have taken some, and failed before announcing them.
pub(super) fn may_have_unannounced_slots(context: &Context<'_>, shard: u16) -> bool {
    let topology = &context.topology;
    context.cluster.durability.stage != Off
        && topology.heard.values().any(|node| node.shard == Some(shard))
        && topology.shard_members(shard).iter().all(|member| member.copies().unwrap_or(0) == 0)
}

/// Why removing replicas of this primary could lose or fail writes.
pub(super) fn what_keeps_replicas(context: &Context<'_>, primary: &Member<'_>) -> Option<Wait> {
    if primary.copies()? == 0 && !primary.slots.is_empty() {
        let message = "waiting for an in-sync copy to serve before removing replicas";
        return Some((WaitingFor::InSyncCopy, message.to_owned()));
    }
    if needs_other_volumes(context, primary.pod.shard) {
        let message = "the primary's claim is being deleted or its disk fails, so the replicas \
                       stay. Restore spec.replicasPerShard and replace that volume first";
        return Some((WaitingFor::InSyncCopy, message.to_owned()));
    }
    let desired = context.cluster.durability.min_copies.unwrap_or(1);
    let mut members = context.topology.shard_members(primary.pod.shard).into_iter();
    members.find(|member| member.min_copies() > desired).map(|member| until_applied(member.pod))
}

/// Whether slots would be as safe on the target as on the source, and accept writes there.
pub(super) fn can_receive(context: &Context<'_>, source: &Member<'_>, target: &Member<'_>) -> bool {
    let On { min_copies, .. } = context.cluster.durability.stage else {
        return source.copies().is_some() == target.copies().is_some();
    };
    // A primary without slots and replicas has no set yet.
    let is_alone =
        context.pods_per_shard() == 1 && target.slots.is_empty() && target.has_durable_mode();
    source.copies().is_some()
        && (is_alone || target.copies() >= Some(min_copies.max(target.min_copies())))
}
