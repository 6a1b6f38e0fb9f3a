//! Fails over a shard with an in-sync set: only to a member, and only by an election.
//!
//! The operator's knowledge of the set may be stale, so the voters' refusal is final.
//! `durability/outage.rs` reports a shard that cannot elect.

use super::{ELECTION_MS, FailedPrimary, FailureKind, has_a_copy, has_majority};
use crate::plan::durability::outage::is_guarded;
use crate::plan::topology::{Member, newest_set};
use crate::plan::{Context, FailoverMode, Plan, Step, WaitingFor};

fn nodes<'t, 'a>(context: &'t Context<'a>, down: &FailedPrimary<'_, '_>) -> Vec<&'t Member<'a>> {
    let is_near =
        |one: &&Member<'_>| down.shard == Some(one.pod.shard) || one.primary_id == Some(down.id);
    context.topology.members.values().filter(is_near).collect()
}

pub(super) fn applies(context: &Context<'_>, down: &FailedPrimary<'_, '_>) -> bool {
    is_guarded(context.cluster, &nodes(context, down))
}

/// Plans an election if one is due and no other is planned. Returns true if it did.
pub(super) fn request_failover(
    context: &Context<'_>,
    down: &FailedPrimary<'_, '_>,
    is_busy: bool,
    about: &str,
    plan: &mut Plan,
) -> bool {
    let Some(set) = newest_set(&nodes(context, down)) else { return false };
    let eligible = context.topology.replicas_of(down.id).filter(|replica| {
        let is_needed = !matches!(down.how, FailureKind::Loading) || has_a_copy(replica, down);
        replica.is_ready() && replica.is_in(set) && is_needed
    });
    // Every member has every acknowledged write, so a pod that stays matters more than the offset.
    let best = eligible.max_by_key(|replica| (!replica.pod.deleting, replica.state.offset));
    let Some(replica) = best.filter(|_| has_majority(context, down)) else { return false };
    if !down.is_failed && down.liveness.evidence.is_none() {
        plan.wait(WaitingFor::SilentNode, about, "the primary does not respond".to_owned());
        return false;
    }
    if is_busy || down.liveness.for_ms < ELECTION_MS {
        let message = format!("the nodes are electing a replacement for {}", down.id);
        plan.wait(WaitingFor::Election, about, message);
        return false;
    }
    let (on, mode) = (replica.address(), FailoverMode::Force);
    plan.steps.push(Step::Failover { on, primary_id: down.id, mode, proof: None });
    true
}
