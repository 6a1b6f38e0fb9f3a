//! Honours the annotation `holdfast.dev/fenced-nodes`, which keeps pods untouched for debugging.
//!
//! A fenced pod is not replaced or removed, and is not the target of a switchover. A fenced primary
//! switches over to a replica. The fence is stored only in the annotation, so it survives a change
//! of operator.
//!
//! Failover ignores the fence. The replica with the most data is promoted, and switches over again
//! as soon as another can take its place.

use super::rollout::successor;
use super::step::{FailoverMode, Step};
use super::switchover::is_busy;
use super::topology::Member;
use super::waiting::WaitingFor;
use super::{Context, Plan, indexes};
use crate::api::ANNOTATION_FENCED;
use crate::resources::parse_pod_name;

pub(super) fn fence(context: &Context<'_>, plan: &mut Plan) {
    for name in &context.cluster.fenced {
        let position = parse_pod_name(&context.cluster.name, name);
        let Some((shard, ordinal)) =
            position.filter(|(shard, ordinal)| context.will_have_pod(*shard, *ordinal))
        else {
            let message = format!("no such pod; remove it from the annotation {ANNOTATION_FENCED}");
            plan.wait(WaitingFor::NoSuchPod, name, message);
            continue;
        };
        let is_primary =
            |member: &&Member<'_>| !member.slots.is_empty() && member.is_serving_primary();
        if let Some(leader) = context.member_at(shard, ordinal).filter(is_primary) {
            switch_over(context, leader, plan);
        }
    }
}

fn switch_over(context: &Context<'_>, leader: &Member<'_>, plan: &mut Plan) {
    let mut replicas = context.topology.replicas_of(leader.id);
    if replicas.all(|replica| context.is_fenced(replica.pod)) {
        // No replica can take over. It stays primary, and the Fenced condition reports that.
        return;
    }
    let name = &leader.pod.name;
    if is_busy(plan) {
        let message =
            "the primary is fenced and will switch over when other operations finish".to_owned();
        plan.wait(WaitingFor::HandOver, name, message);
        return;
    }
    let successor = successor(context, leader);
    if let Some(build) = successor.and_then(|successor| indexes::unfinished(context, successor)) {
        let message = format!("the primary is fenced, but its switchover waits while {build}");
        return plan.wait(WaitingFor::Sync, name, message);
    }
    match successor {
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
