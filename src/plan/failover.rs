//! Fails over a primary that owns slots and does not serve them.
//!
//! 1. Kubernetes has evidence that the primary is dead. All members are notified (`HOLDFAST DEAD`),
//!    and they hold an election without waiting for the node timeout. Where no majority can decide,
//!    this needs proof: a terminating primary may be in a switchover, and members ignore a node
//!    that they consider dead.
//! 2. No replica has won after one second. The best one is told to start an election
//!    (`FAILOVER FORCE`).
//! 3. No majority is left, or there are fewer than three shards and no arbiters. With proof of
//!    death, the best replica takes over (`FAILOVER TAKEOVER`).
//!
//! A shard with an in-sync set gets only the first two steps (`failover/durable.rs`). In
//! `Replicated` mode, `durability/recovery.rs` stands in for the third.
//!
//! Only one failover command is planned at a time, because each changes the epochs that the next
//! depends on. `liveness.rs` defines evidence and proof.

mod durable;
mod reassign;

use super::liveness::{Liveness, liveness_of, replaced};
use super::step::{FailoverMode, Proof, Step};
use super::topology::{Member, ReportedNode, Topology};
use super::waiting::WaitingFor;
use super::{Context, Plan, orphaned_data};
use crate::api::{DataLossPolicy, QuorumLoss};
use crate::resources::{pod_name, shard_name};
use holdfast_wire::id::NodeId;
use reassign::reassign_empty;

/// How long the nodes get to hold an election on their own.
const ELECTION_MS: u64 = 1000;
/// How long the election may take when the primary is proven dead. Two nearly simultaneous failures
/// can leave a majority that never agrees: the node elected last does not vote until the others
/// have granted it a write lease.
const AGREEMENT_MS: u64 = 10_000;
/// How long a replica that loaded its data from disk waits for the primary to return. If all nodes
/// restarted, the primary's files may hold more writes.
pub(super) const FILES_MS: u64 = 60_000;

/// How long a primary whose pod is gone gets for its own switchover, while members still reach it.
const TERMINATING_MS: u64 = 10_000;

/// A primary that owns slots and does not serve.
struct FailedPrimary<'t, 'a> {
    id: NodeId,
    shard: Option<u16>,
    config_epoch: u64,
    offset: u64,
    liveness: Liveness,
    /// A member has marked it as failed, or it reports that itself.
    is_failed: bool,
    how: FailureKind<'t, 'a>,
}

/// Why a primary does not serve.
enum FailureKind<'t, 'a> {
    /// It responds, but restarted without its data or is not in its in-sync set.
    LostData(&'t Member<'a>),
    /// It responds, but is still loading its data.
    Loading,
    /// It does not answer.
    Silent(&'t ReportedNode),
}

pub(super) fn failover(context: &Context<'_>, plan: &mut Plan) {
    let topology = &context.topology;
    let mut requested = false;
    for down in failed_primaries(context) {
        let about = match down.shard {
            Some(shard) => shard_name(&context.cluster.name, shard),
            None => down.id.to_string(),
        };
        if is_still_terminating(context, &down) {
            let message = "the primary's pod was deleted, but the process still serves; waiting \
                           for its switchover";
            plan.wait(WaitingFor::HandOver, &about, message.to_owned());
            continue;
        }
        declare_dead(context, &down, plan);
        if durable::applies(context, &down) {
            requested |= durable::request_failover(context, &down, requested, &about, plan);
            continue;
        }
        match best_replica(topology, &down) {
            Some(replica) if requested => {
                plan.wait(
                    WaitingFor::Election,
                    &about,
                    format!("{} will be promoted after the failover in progress", replica.pod.name),
                );
            }
            Some(replica) => requested |= request_failover(context, &down, replica, &about, plan),
            None if matches!(down.how, FailureKind::Loading) => {}
            None => without_copy(context, &down, &about, plan),
        }
    }
    super::durability::outage::resolve(context, plan);
}

/// After a force deletion the process runs until the kubelet stops it. Promoting a replica earlier
/// would lose the writes acknowledged meanwhile. If the process dies, the nodes detect that.
fn is_still_terminating(context: &Context<'_>, down: &FailedPrimary<'_, '_>) -> bool {
    let is_heard = matches!(down.how, FailureKind::Silent(heard) if heard.connected && !heard.fail);
    is_heard
        && down.liveness.evidence.is_some()
        && down.liveness.proof.is_none()
        && down.liveness.for_ms < TERMINATING_MS
        && has_majority(context, down)
}

fn failed_primaries<'t, 'a>(context: &'t Context<'a>) -> Vec<FailedPrimary<'t, 'a>> {
    let topology = &context.topology;
    let members = topology.members.values().filter(|member| !member.slots.is_empty());
    let answering =
        members.filter(|one| one.has_lost_data() || one.is_loading() || one.is_outside_set);
    let silent = topology.heard.values().filter(|heard| !heard.slots.is_empty());
    let silent = silent.map(|heard| FailedPrimary {
        id: heard.id,
        shard: heard.shard,
        config_epoch: heard.config_epoch,
        offset: heard.offset,
        liveness: liveness_of(heard, topology, context.observed),
        is_failed: heard.fail,
        how: FailureKind::Silent(heard),
    });
    let mut failed_primaries: Vec<_> =
        answering.map(|member| down_member(member)).chain(silent).collect();
    failed_primaries.sort_by_key(|down| (down.shard, down.id));
    failed_primaries
}

fn down_member<'t, 'a>(member: &'t Member<'a>) -> FailedPrimary<'t, 'a> {
    let boot_id = member.state.boot_id.clone();
    let proof = if member.has_lost_data() {
        Proof::Lame
    } else {
        Proof::NewerBoot { boot_id: boot_id.clone() }
    };
    FailedPrimary {
        id: member.id,
        shard: Some(member.pod.shard),
        config_epoch: member.state.config_epoch,
        offset: 0,
        liveness: Liveness { evidence: None, proof: Some(proof), boot_id, for_ms: member.for_ms },
        is_failed: true,
        how: if member.is_loading() { FailureKind::Loading } else { FailureKind::LostData(member) },
    }
}

/// Notifies every member that has not marked the primary as failed yet. Skipped if it has no
/// replica: then nothing can replace it, and the notification would change nothing.
fn declare_dead(context: &Context<'_>, down: &FailedPrimary<'_, '_>, plan: &mut Plan) {
    let topology = &context.topology;
    let Some(evidence) = &down.liveness.evidence else { return };
    if down.liveness.proof.is_none() && !has_majority(context, down) {
        return;
    }
    if topology.replicas_of(down.id).next().is_none() {
        return;
    }
    let on: Vec<_> = topology
        .members
        .values()
        .filter(|member| member.peers.get(&down.id).is_some_and(|peer| !peer.fail))
        .map(Member::address)
        .collect();
    if !on.is_empty() {
        plan.steps.push(Step::DeclareDead {
            on,
            node_id: down.id,
            boot_id: down.liveness.boot_id.clone(),
            config_epoch: down.config_epoch,
            evidence: evidence.clone(),
        });
    }
}

/// The replica with the highest offset, excluding those that never had a full copy. A tie goes to a
/// pod that is not terminating. A replica that is ahead wins even if its pod is terminating: it can
/// still pass its writes on, and they exist nowhere else.
fn best_replica<'t, 'a>(
    topology: &'t Topology<'a>,
    down: &FailedPrimary<'_, '_>,
) -> Option<&'t Member<'a>> {
    topology
        .replicas_of(down.id)
        .filter(|member| member.is_ready() && has_a_copy(member, down))
        .max_by(|a, b| {
            let rank = |member: &Member<'_>| (member.state.offset, !member.pod.deleting);
            rank(a).cmp(&rank(b)).then_with(|| b.pod.name.cmp(&a.pod.name))
        })
}

fn has_a_copy(member: &Member<'_>, down: &FailedPrimary<'_, '_>) -> bool {
    let holds_something = member.has_copy();
    match down.how {
        // An empty replica counts if the primary itself reported that nothing was ever written.
        FailureKind::Silent(_) => {
            let heard = member.peers.get(&down.id).is_some_and(|peer| !peer.boot_id.is_empty());
            holds_something || down.offset == 0 && heard && !member.has_durable_mode()
        }
        FailureKind::LostData(_) => holds_something,
        // If all nodes start at once, the primary's files may hold more than the replica's.
        FailureKind::Loading => {
            holds_something && !is_from_files(member) && member.for_ms > down.liveness.for_ms
        }
    }
}

/// Enough voters answer to elect a successor.
fn has_majority(context: &Context<'_>, down: &FailedPrimary<'_, '_>) -> bool {
    let (topology, voting) = (&context.topology, &context.voting);
    let alive = topology
        .members
        .values()
        .filter(|member| !member.slots.is_empty() && member.is_ready() || member.id == down.id);
    voting.has_majority()
        && (!voting.voters.has_primaries() || alive.count() * 2 > topology.voters())
}

/// The copy was only read from files, which may be older than the primary's.
pub(super) fn is_from_files(member: &Member<'_>) -> bool {
    member.state.copy_is_of_this_life == Some(false)
}

/// True while the primary may come back with writes that this replica never had.
fn awaits_files(context: &Context<'_>, down: &FailedPrimary<'_, '_>, replica: &Member<'_>) -> bool {
    context.cluster.storage.is_some()
        && matches!(down.how, FailureKind::Silent(_))
        && is_from_files(replica)
        && replica.for_ms < FILES_MS
}

/// After the whole shard was down, as in a hibernation: the proof that the primary will not return,
/// because its pod runs another node. Other replicas may have newer files, so they first get the
/// time that the primary would have had.
fn lost_volume(
    context: &Context<'_>,
    down: &FailedPrimary<'_, '_>,
    replica: &Member<'_>,
) -> Option<Proof> {
    let FailureKind::Silent(heard) = down.how else { return None };
    let is_best = replica.for_ms >= FILES_MS || copy_may_come_back(context, down).is_none();
    replaced(heard, &context.topology, context.observed)
        .filter(|_| context.cluster.storage.is_some() && is_from_files(replica) && is_best)
}

/// How long the replica has been eligible for promotion, as far as this operator has observed.
fn eligible_ms(down: &FailedPrimary<'_, '_>, replica: &Member<'_>) -> u64 {
    let waited_ms = if is_from_files(replica) { FILES_MS } else { 0 };
    down.liveness.for_ms.min(replica.for_ms.saturating_sub(waited_ms))
}

/// Plans the replica's failover command if it is due. Returns true if it did.
fn request_failover(
    context: &Context<'_>,
    down: &FailedPrimary<'_, '_>,
    replica: &Member<'_>,
    about: &str,
    plan: &mut Plan,
) -> bool {
    let mut failover = |mode, proof| {
        plan.steps.push(Step::Failover { on: replica.address(), primary_id: down.id, mode, proof });
        true
    };
    let lost_volume = lost_volume(context, down, replica);
    if lost_volume.is_none() && awaits_files(context, down, replica) {
        let message = "all nodes of the shard restarted; waiting for the primary, which may have \
                       newer writes";
        plan.wait(WaitingFor::PodRunning, about, message.to_owned());
        return false;
    }
    if has_majority(context, down) {
        if !down.is_failed && down.liveness.evidence.is_none() {
            plan.wait(WaitingFor::SilentNode, about, "the primary does not respond".to_owned());
            return false;
        }
        // A replica without a copy is chosen only if nothing was ever written. The nodes cannot
        // know that, so only TAKEOVER can promote it.
        let is_stuck = eligible_ms(down, replica) >= AGREEMENT_MS && down.liveness.proof.is_some();
        let mode = match replica.state.has_copy {
            Some(false) => FailoverMode::Takeover,
            _ if is_stuck => FailoverMode::Takeover,
            _ => FailoverMode::Force,
        };
        let is_allowed = mode == FailoverMode::Force || down.liveness.proof.is_some();
        if down.liveness.for_ms >= ELECTION_MS && is_allowed {
            return failover(mode, down.liveness.proof.clone());
        }
        plan.wait(
            WaitingFor::Election,
            about,
            format!("the nodes are electing a replacement for {}", down.id),
        );
        return false;
    }
    match (down.liveness.proof.clone().or(lost_volume), context.cluster.quorum_loss) {
        (Some(_), QuorumLoss::Manual) => plan.wait(
            WaitingFor::ManualFailover,
            about,
            format!(
                "the primary is dead and there is no majority for an election; run CLUSTER \
                 FAILOVER TAKEOVER on {} to promote it",
                replica.pod.name
            ),
        ),
        (proof @ Some(_), QuorumLoss::Auto) => return failover(FailoverMode::Takeover, proof),
        (None, _) => plan.wait(
            WaitingFor::ProofOfDeath,
            about,
            format!(
                "the primary does not respond, there is no majority for an election, and it is \
                 not confirmed dead; check its pod and its Kubernetes node. Once it is certainly \
                 stopped, run CLUSTER FAILOVER TAKEOVER on {}",
                replica.pod.name
            ),
        ),
    }
    false
}

/// Handles a primary whose slots have no copy: waits for it, or reassigns the slots empty if the
/// policy allows that and every copy is proven gone.
fn without_copy(context: &Context<'_>, down: &FailedPrimary<'_, '_>, about: &str, plan: &mut Plan) {
    let topology = &context.topology;
    let proof = down.liveness.proof.clone().or_else(|| match down.how {
        FailureKind::Silent(heard) => replaced(heard, topology, context.observed),
        _ => None,
    });
    let Some(proof) = proof else {
        let message = "the primary does not respond and no replica has a copy of its slots";
        plan.wait(WaitingFor::ProofOfDeath, about, message.to_owned());
        return;
    };
    if let Some((reason, message)) = copy_may_come_back(context, down) {
        plan.wait(reason, about, message);
        return;
    }
    let mut others = topology.heard.values().filter(|heard| {
        heard.id != down.id
            && (heard.primary_id == Some(down.id)
                || heard.slots.is_empty() && heard.shard.is_some() && heard.shard == down.shard)
    });
    let holder = orphaned_data::holder(topology, down.shard);
    if let Some((holder, empty)) = holder.zip(topology.replicas_of(down.id).next()) {
        let (holder, empty) = (&holder.pod.name, &empty.pod.name);
        let message = format!(
            "{holder} has the last copy but has lost nodes.conf; to go on with it, delete the \
             claim and the pod of the empty replica {empty}"
        );
        plan.wait(WaitingFor::LostSlots, about, message);
    } else if context.cluster.data_loss_policy == DataLossPolicy::Block {
        let message = "every known copy of its slots is lost; to reassign them empty, set \
             spec.dataLossPolicy to ReassignEmpty";
        plan.wait(
            WaitingFor::LostSlots,
            about,
            holder.map_or(message.into(), orphaned_data::advice),
        );
    } else if others.any(|heard| !is_proven_gone(context, heard)) {
        let message = "the slots will be reassigned empty once every node that may hold a copy is \
                       confirmed gone";
        plan.wait(WaitingFor::ProofOfDeath, about, message.to_owned());
    } else {
        reassign_empty(context, down, proof, about, plan);
    }
}

/// Why a copy may still appear, regardless of the policy. An exited container proves death but not
/// data loss: the next one may find the data. A node that is loading or shutting down may hold data
/// that it cannot serve right now, and so may a pod that does not respond.
fn copy_may_come_back(
    context: &Context<'_>,
    down: &FailedPrimary<'_, '_>,
) -> Option<(WaitingFor, String)> {
    let topology = &context.topology;
    let is_near = |member: &&Member<'_>| {
        member.id != down.id
            && (member.primary_id == Some(down.id) || down.shard == Some(member.pod.shard))
    };
    let near = || topology.members.values().filter(is_near);
    if let Some(member) = near().find(|member| member.is_loading()) {
        let message =
            format!("{} is still loading and may hold a copy of the slots", member.pod.name);
        return Some((WaitingFor::Loading, message));
    }
    if let Some(member) = near().find(|member| member.is_leaving()) {
        let message =
            format!("{} is shutting down and may hold a copy of the slots", member.pod.name);
        return Some((WaitingFor::Deletion, message));
    }
    let everybody_answers = match down.shard {
        Some(shard) => context.whole_shard_answers(shard),
        None => context.all_pods_answer(),
    };
    if everybody_answers {
        return None;
    }
    let position = match down.how {
        FailureKind::Silent(heard) => heard.position,
        FailureKind::LostData(_) | FailureKind::Loading => None,
    };
    let position = position.filter(|(shard, ordinal)| {
        context.will_have_pod(*shard, *ordinal) && context.member_at(*shard, *ordinal).is_none()
    });
    Some(match position {
        Some((shard, ordinal)) => {
            let name = pod_name(&context.cluster.name, shard, ordinal);
            let message = format!("no replica can be promoted; waiting for {name} to return");
            (WaitingFor::PodRunning, message)
        }
        None => {
            let message = "a pod of the shard does not respond and may hold a copy of the slots";
            (WaitingFor::ProofOfDeath, message.to_owned())
        }
    })
}

fn is_proven_gone(context: &Context<'_>, heard: &ReportedNode) -> bool {
    liveness_of(heard, &context.topology, context.observed).proof.is_some()
        || replaced(heard, &context.topology, context.observed).is_some()
}
