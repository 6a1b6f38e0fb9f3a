//! Nodes that a person wants left as they are, to look at them: the annotation
//! `holdfast.dev/fenced-nodes`.
//!
//! Their pods are neither replaced nor removed, and nothing is handed over to them; one that leads
//! its shard hands over. The fence stands in the object and nowhere else, so that it is good
//! whichever operator is there, and ends with the annotation.
//! Not known here: a primary's death. Whoever has most of its data takes its place, fenced or not,
//! and hands over as soon as another can.

use super::rollout::successor;
use super::step::{FailoverMode, Step};
use super::switchover::is_busy;
use super::topology::Member;
use super::waiting::WaitingFor;
use super::{Context, Plan};
use crate::api::ANNOTATION_FENCED;
use crate::resources::parse_pod_name;

pub(super) fn fence(context: &Context<'_>, plan: &mut Plan) {
    for name in &context.cluster.fenced {
        let place = parse_pod_name(&context.cluster.name, name);
        let Some((shard, ordinal)) =
            place.filter(|(shard, ordinal)| context.will_have_pod(*shard, *ordinal))
        else {
            let message = format!("no such pod; remove it from the annotation {ANNOTATION_FENCED}");
            plan.wait(WaitingFor::NoSuchPod, name, message);
            continue;
        };
        let leads = |member: &&Member<'_>| !member.slots.is_empty() && member.is_serving_primary();
        if let Some(leader) = context.member_at(shard, ordinal).filter(leads) {
            switch_over(context, leader, plan);
        }
    }
}

fn switch_over(context: &Context<'_>, leader: &Member<'_>, plan: &mut Plan) {
    let mut replicas = context.topology.replicas_of(leader.id);
    if replicas.all(|replica| context.is_fenced(replica.pod)) {
        // Nobody else could: it goes on leading, and the condition Fenced says so.
        return;
    }
    let name = &leader.pod.name;
    if is_busy(plan) {
        let message =
            "the primary is fenced and will switch over when other operations finish".to_owned();
        plan.wait(WaitingFor::HandOver, name, message);
        return;
    }
    match successor(context, leader) {
        Some(successor) => plan.steps.push(Step::Failover {
            on: successor.address(),
            primary_id: leader.id,
            mode: FailoverMode::Graceful,
            proof: None,
        }),
        None => {
            let message =
                "the primary is fenced and will switch over when a replica is ready".to_owned();
            plan.wait(WaitingFor::Sync, name, message);
        }
    }
}
