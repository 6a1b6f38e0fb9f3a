//! Ends an outage in `Replicated` mode without a user, once nothing better can return.
//!
//! | The best copy that responds | What it waits for |
//! |---|---|
//! | In the set, without a quorum | Proof that a silent primary is dead |
//! | Outside the set, or a primary without voters | The same for every member, and their files |
//! | Empty | The same for every node of the shard, and `dataLossPolicy: ReassignEmpty` |
//!
//! A member that is only cut off may have every write, so silence never ends the wait. The nodes
//! record that writes may have been lost, and `report/incidents.rs` reports that.

use holdfast_wire::voters::ARBITERS;

use super::outage::Outage;
use crate::api::{DataLossPolicy, PersistenceMode, QuorumLoss};
use crate::plan::failover::{FILES_MS, is_from_files};
use crate::plan::liveness::{liveness_of, replaced};
use crate::plan::topology::{Member, ReportedNode, newest_set};
use crate::plan::{Context, Plan, Step, orphaned_data};

/// How long nodes that all respond get to agree on the best copy themselves.
const AGREEMENT_MS: u64 = 5000;

/// Plans the recovery of one shard, and returns it. Each changes the epochs that the next needs.
pub(super) fn recover(
    context: &Context<'_>,
    outages: &[Outage<'_, '_>],
    plan: &mut Plan,
) -> Option<u16> {
    let settings = &context.cluster.durability;
    let is_busy = plan
        .steps
        .iter()
        .any(|step| matches!(step, Step::Failover { .. } | Step::AcceptLoss { .. }));
    if is_busy || !settings.recovers_with_loss() {
        return None;
    }
    let mut candidates = outages.iter().filter_map(|outage| Some((outage, outage.candidate?)));
    let (outage, candidate) = candidates.find(|(outage, one)| is_due(context, outage, one))?;
    if settings.reported.since.is_empty() {
        plan.steps.push(Step::AcceptLoss { on: candidate.address() });
    } else {
        plan.end_guarantee();
    }
    Some(outage.shard)
}

fn is_due(context: &Context<'_>, outage: &Outage<'_, '_>, candidate: &Member<'_>) -> bool {
    let members = context.topology.shard_members(outage.shard);
    let set = newest_set(&members);
    // The lost voters may have elected another member in place of a primary.
    let is_member = set.is_some_and(|set| candidate.is_in(set))
        && (outage.has_voters || candidate.primary_id.is_some());
    let may_be_better = |node: &&ReportedNode| {
        let is_listed = set.is_none_or(|set| set.members.contains(&node.id.to_string()));
        node.shard == Some(outage.shard)
            && (!node.slots.is_empty() || !is_member && (is_listed || !outage.has_data()))
    };
    let silent: Vec<_> = context.topology.heard.values().filter(may_be_better).collect();
    let is_settled = members.iter().all(|member| member.for_ms >= AGREEMENT_MS);
    let may_agree = !is_member && outage.has_data() && silent.is_empty() && !is_settled;
    is_allowed(context, outage, candidate)
        && !may_agree
        && silent.iter().all(|node| {
            is_dead(context, outage, candidate, node)
                && (is_member || !may_bring_files(context, candidate, node))
        })
}

/// Whether the spec and the state of the candidate let the operator decide.
fn is_allowed(context: &Context<'_>, outage: &Outage<'_, '_>, candidate: &Member<'_>) -> bool {
    let cluster = context.cluster;
    if outage.faulty.is_some() || outage.orphan.is_some() {
        false
    } else if !outage.has_data() {
        cluster.data_loss_policy == DataLossPolicy::ReassignEmpty
            && context.whole_shard_answers(outage.shard)
            && orphaned_data::holder(&context.topology, Some(outage.shard)).is_none()
    } else {
        // A primary waits for voters that may return. New arbiters instead wait for it to go on.
        let has_new_arbiters =
            context.voting.voters.has_arbiters() && context.voting.arbiters.len() == ARBITERS;
        outage.has_voters
            || (candidate.primary_id.is_some() || has_new_arbiters)
                && cluster.quorum_loss == QuorumLoss::Auto
    }
}

/// The process of a replaced pod may run on, and only voters can keep it from serving.
fn is_dead(
    context: &Context<'_>,
    outage: &Outage<'_, '_>,
    candidate: &Member<'_>,
    node: &ReportedNode,
) -> bool {
    let (topology, observed) = (&context.topology, context.observed);
    let trusts_replacement = outage.has_voters || !outage.has_data() || is_from_files(candidate);
    liveness_of(node, topology, observed).proof.is_some()
        || trusts_replacement && replaced(node, topology, observed).is_some()
}

/// Whether a dead node may still restart from files that have more than the candidate.
fn may_bring_files(context: &Context<'_>, candidate: &Member<'_>, node: &ReportedNode) -> bool {
    let has_successor =
        node.position.is_some_and(|(shard, ordinal)| context.member_at(shard, ordinal).is_some());
    // After the whole shard was down, the wait begins when the candidate is back.
    let has_restarted = candidate.primary_id.is_none() || is_from_files(candidate);
    let waited_ms = if has_restarted {
        candidate.for_ms
    } else {
        liveness_of(node, &context.topology, context.observed).for_ms
    };
    context.cluster.persistence.mode != PersistenceMode::None
        && !has_successor
        && waited_ms < FILES_MS
}
