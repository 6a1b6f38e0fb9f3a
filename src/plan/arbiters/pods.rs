//! Replaces the arbiters' pods: outdated, stale or stranded ones, and those that run together.

use holdfast_wire::voters::ARBITERS;

use super::is_stale;
use crate::api::{Failback, Spreading};
use crate::facts::{Domain, NodeView, PodFact, Voters};
use crate::plan::rollout::{cannot_start, delete, what_cannot_be_mounted, what_is_not_whole};
use crate::plan::{Context, Plan, Step, WaitingFor};
use crate::resources::{arbiter_pod_name, arbiters_name};

/// A terminating pod that is silent for this long is on a lost Kubernetes node.
const STRANDED_MS: u64 = 30_000;

/// The age that every arbiter must have before one is moved. It limits the attempts.
const MOVE_AFTER_MS: i64 = 60_000;

/// Whether the arbiters, if there are any, all run the desired revision and respond.
pub(in crate::plan) fn are_current(context: &Context<'_>) -> bool {
    let pods = &context.observed.arbiters;
    pods.is_empty() && context.observed.arbiter_set().is_none()
        || has_current_template(context)
            && outdated(context).next().is_none()
            && pods.iter().all(|pod| pod.view.state().is_some() || cannot_start(pod))
}

/// Until then, a new pod would be made from the old template.
fn has_current_template(context: &Context<'_>) -> bool {
    let desired = context.arbiter_objects().last();
    context.observed.arbiter_set().zip(desired).is_some_and(|(a, b)| a.applied_hash == b.hash)
}

fn outdated<'a>(context: &Context<'a>) -> impl Iterator<Item = &'a PodFact> {
    let revision = context.arbiter_revision();
    context.observed.arbiters.iter().filter(move |pod| pod.revision != revision)
}

/// Whether outdated arbiters are all replaced at once, which costs nothing until they vote. They
/// must not be proposed meanwhile. A data node that does not respond may count their votes.
pub(super) fn are_replaced_together(context: &Context<'_>) -> bool {
    !context.voting.voters.has_arbiters()
        && (!context.observed.carried.formed || context.all_pods_answer())
        && !context.observed.arbiters.is_empty()
        && outdated(context).next().is_some()
        && has_current_template(context)
        && what_cannot_be_mounted(context).is_none()
}

pub(super) fn replace(context: &Context<'_>, is_desired: bool, plan: &mut Plan) {
    let (pods, voting) = (&context.observed.arbiters, &context.voting);
    // One such process, should it still run, can form no majority.
    for pod in pods.iter().filter(|pod| pod.deleting && voting.has_majority()) {
        if matches!(pod.view, NodeView::Silent { for_ms: STRANDED_MS.. }) {
            let why = "the arbiter does not respond and its pod does not terminate".to_owned();
            plan.steps.push(Step::ForceDeletePod {
                name: pod.name.clone(),
                uid: pod.uid.clone(),
                why,
            });
        }
    }
    if !is_desired || pods.is_empty() || !has_current_template(context) {
        return;
    }
    for pod in pods.iter().filter(|pod| !pod.deleting && context.every_pod_answers()) {
        let arbiter = voting.arbiters.values().find(|one| one.pod.uid == pod.uid);
        if arbiter.map_or(pod.view.state().is_some(), |one| is_stale(&context.topology, one)) {
            plan.steps.push(delete(pod, "the arbiter has the state of an earlier cluster"));
        }
    }
    // A terminating arbiter still responds and votes, so nothing else reports it.
    if outdated(context).next().is_some() {
        let message = "the arbiters are replaced one at a time, after the other pods".to_owned();
        plan.wait(WaitingFor::Update, &arbiters_name(&context.cluster.name), message);
    }
    let outdated: Vec<_> = outdated(context).filter(|pod| !pod.deleting).collect();
    let together = are_replaced_together(context);
    if what_cannot_be_mounted(context).is_none() {
        let idle = outdated.iter().filter(|pod| together || cannot_start(pod));
        plan.steps.extend(idle.map(|pod| delete(pod, "its revision is outdated")));
    }
    let is_calm = voting.is_complete()
        && pods.iter().all(|pod| pod.ready && !pod.deleting)
        && context.observed.pods.iter().all(|pod| pod.revision == context.revision)
        && what_is_not_whole(context).or_else(|| what_cannot_be_mounted(context)).is_none();
    match outdated.last() {
        _ if !is_calm => {}
        Some(pod) => plan.steps.push(delete(pod, "its revision is outdated")),
        None => plan.steps.extend(spread(context)),
    }
}

/// Moves one of two arbiters that share a Kubernetes node or zone, if another has none.
fn spread(context: &Context<'_>) -> Option<Step> {
    let (cluster, observed) = (context.cluster, context.observed);
    let pods: Vec<&PodFact> = observed.arbiters.iter().collect();
    let is_new = |pod: &&PodFact| observed.at_ms - pod.created_at_ms < MOVE_AFTER_MS;
    if cluster.failback != Failback::Auto || pods.iter().any(is_new) {
        return None;
    }
    let rules = &cluster.scheduling.spread;
    let mut levels = [(Domain::Node, rules.node), (Domain::Zone, rules.zone)].into_iter();
    levels.find_map(|(domain, rule)| {
        let voters = Voters::new(domain, &pods, ARBITERS);
        let crowded = voters.crowded().next().filter(|_| rule == Spreading::Preferred)?;
        let hosts = observed.placement.hosts.iter().flatten();
        let mut domains = hosts.map(|host| domain.select(&host.name, &host.zone));
        let free = domains.find(|location| !location.is_empty() && voters.count(location) == 0)?;
        let pod = pods.iter().rfind(|pod| domain.of(pod) == crowded)?;
        Some(delete(pod, &format!("{crowded} has two arbiters and {free} has none")))
    })
}

/// Why three responding arbiters are not the voters yet.
pub(super) fn what_is_missing(context: &Context<'_>) -> String {
    if let Some(obstacle) = &context.observed.arbiter_obstacle {
        return obstacle.to_string();
    }
    for ordinal in 0..ARBITERS as u16 {
        let name = arbiter_pod_name(&context.cluster.name, ordinal);
        let why = match context.observed.arbiters.iter().find(|pod| pod.name == name) {
            None => "does not exist yet",
            Some(pod) if pod.machine.is_empty() => "is not scheduled yet",
            Some(pod) if pod.view.state().is_none() => "does not respond",
            Some(_) => continue,
        };
        return format!("{name} {why}");
    }
    "waiting until the arbiters have joined and become the voters".to_owned()
}
