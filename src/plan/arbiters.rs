//! Makes three arbiters the voters of a cluster with few shards (ADR 42) or many (ADR 51).
//!
//! ```text
//!   add      create the pods ──> introduce them ──> HOLDFAST VOTERS id id id
//!   remove   HOLDFAST VOTERS PRIMARIES ──> delete the pods ──> forget them
//! ```
//!
//! The nodes complete each change by themselves, and it is safe whatever is proposed. So this
//! module only has to avoid proposals that would pause writes. An arbiter keeps its state in an
//! emptyDir, so a new pod is a new voter, and is added like the first three.

mod pods;

use std::collections::BTreeMap;

use holdfast_wire::id::NodeId;
use holdfast_wire::state::{NodeState, PeerState};
use holdfast_wire::voters::{self, ARBITERS, LARGE_SHARDS, VoterSet, Voters};

use super::durability::{is_indispensable, needs_voters};
use super::topology::{self, Leader, Member, Topology};
use super::{Context, Plan, Step, WaitingFor};
use crate::api::QuorumLoss;
use crate::facts::{Observed, Obstacle, ObstacleKind, PodFact};
use crate::resources::{Object, arbiters_name, pod_name};
use crate::validate::ValidatedCluster;
pub(super) use pods::are_current;

/// A node grants no lease in its first second.
const STARTING_MS: u64 = 1100;

/// After all pods have restarted, how long the last ones get to return. One may be a newer primary.
const RETURN_MS: u64 = 60_000;

/// The voters, and the arbiters that respond.
pub(crate) struct Voting<'a> {
    /// The sets of all data nodes, merged.
    pub(crate) voters: Voters,
    /// Every data node has exactly these sets, and they are one.
    is_settled: bool,
    pub(crate) arbiters: BTreeMap<NodeId, Member<'a>>,
}

impl<'a> Voting<'a> {
    pub(crate) fn new(observed: &'a Observed, topology: &Topology<'a>) -> Self {
        let views = || topology.members.values().map(|one| &one.state.voting);
        let voters =
            views().fold(Voters::default(), |all, view| all.merged(&view.voters).unwrap_or(all));
        let is_settled = !voters.is_changing() && views().all(|view| view.voters == voters);
        let arbiters = observed.arbiters.iter().filter_map(|pod| topology::member(pod, observed));
        let ours = arbiters.filter(|one| {
            observed.carried.cluster_id.as_ref() == Some(&one.state.cluster_id)
                && one.state.voting.is_arbiter
        });
        Self { voters, is_settled, arbiters: ours.map(|one| (one.id, one)).collect() }
    }

    /// How many arbiters of a set respond.
    pub(crate) fn responding(&self, set: &VoterSet) -> usize {
        self.arbiters.keys().filter(|id| set.has_arbiter(**id)).count()
    }

    /// Whether a majority responds in every set of arbiters.
    pub(super) fn has_majority(&self) -> bool {
        let has = |set: &VoterSet| set.arbiters.is_none() || self.responding(set) * 2 > ARBITERS;
        self.voters.sets().iter().all(has)
    }

    /// Whether three responding arbiters are the only voters.
    pub(crate) fn is_complete(&self) -> bool {
        self.is_settled && self.responding(&self.voters.newest()) == ARBITERS
    }
}

/// Whether the spec, or its default, asks for arbiters where they are of use.
pub(crate) fn are_enabled(cluster: &ValidatedCluster, observed: &Observed) -> bool {
    cluster.arbiters.unwrap_or(observed.carried.arbiters_by_default)
        && (cluster.replicas_per_shard > 0 || needs_voters(cluster, observed))
}

/// Whether this many primaries are too few to outvote a failure, or too many to probe each other.
pub(crate) fn are_useful(shards: usize) -> bool {
    !(3..LARGE_SHARDS.into()).contains(&shards)
}

/// During scaling, they stay until the primaries can take over. They are created only once a node
/// has shown that the image starts.
fn are_desired(context: &Context<'_>) -> bool {
    let exist = context.observed.arbiter_set().is_some();
    are_enabled(context.cluster, context.observed)
        && !context.cluster.hibernate
        && (are_useful(context.cluster.shards.into())
            || exist && are_useful(context.topology.voters()))
        && (exist || !context.topology.members.is_empty())
        && !are_in_the_way(context)
}

/// Whether arbiters that the spec does not ask for, and that cannot all run, may hold the quota or
/// the room that a data pod is waiting for.
fn are_in_the_way(context: &Context<'_>) -> bool {
    let observed = context.observed;
    context.cluster.arbiters.is_none()
        && data_pod_without_room(observed).is_some()
        && !context.voting.voters.has_arbiters()
        && (observed.arbiter_obstacle.is_some() || observed.arbiter_set().is_none())
}

pub(crate) fn data_pod_without_room(observed: &Observed) -> Option<&Obstacle> {
    let kinds = [ObstacleKind::PodRefused, ObstacleKind::Unschedulable];
    observed.obstacles.iter().find(|obstacle| kinds.contains(&obstacle.kind))
}

/// Whether shards must not be drained yet, because too few primaries would be left to vote.
pub(super) fn are_awaited(context: &Context<'_>) -> bool {
    are_desired(context)
        && context.cluster.shards < 3
        && !are_skipped(context)
        && context.voting.voters.has_primaries()
        && context.topology.voters() >= 3
}

/// Whether the cluster goes on without arbiters that the spec does not ask for, and that cannot
/// start. A manifest must not need more Kubernetes nodes or quota because of a default.
fn are_skipped(context: &Context<'_>) -> bool {
    context.cluster.arbiters.is_none()
        && context.observed.arbiter_obstacle.is_some()
        && !context.voting.voters.has_arbiters()
}

/// The arbiters' objects. They stay for as long as a node may need the arbiters' votes.
pub(super) fn objects(context: &Context<'_>) -> Vec<Object> {
    // A node that has not joined yet knows no voters.
    let is_new = |member: &Member<'_>| {
        context.observed.carried.formed && member.slots.is_empty() && member.peers.is_empty()
    };
    let may_vote =
        context.voting.voters.has_arbiters() || context.topology.members.values().all(is_new);
    if are_desired(context) || may_vote && context.observed.arbiter_set().is_some() {
        context.arbiter_objects().to_vec()
    } else {
        Vec::new()
    }
}

pub(super) fn arbiters(context: &Context<'_>, plan: &mut Plan) {
    let (cluster, voting) = (context.cluster, &context.voting);
    let (is_desired, name) = (are_desired(context), arbiters_name(&cluster.name));
    change_voters(context, is_desired, plan);
    pods::replace(context, is_desired, plan);
    let message = if is_desired {
        (!voting.is_complete() && !are_skipped(context)).then(|| pods::what_is_missing(context))
    } else if voting.voters.has_arbiters() {
        Some("waiting until every node has returned the votes to the primaries".to_owned())
    } else {
        (!context.observed.arbiters.is_empty()).then(|| "the pods are terminating".to_owned())
    };
    if let Some(message) = message {
        plan.wait(WaitingFor::Arbiters, &name, message);
    }
}

/// Replaces lost arbiters among the voters, whatever the spec says.
pub(super) fn repair_voters(context: &Context<'_>, plan: &mut Plan) {
    if context.voting.voters.newest().arbiters.is_some() {
        change_voters(context, true, plan);
    }
}

/// Plans the commands that make the running arbiters the voters, or else the primaries.
pub(super) fn change_voters(context: &Context<'_>, to_arbiters: bool, plan: &mut Plan) {
    if to_arbiters {
        introduce(context, plan);
    }
    let candidates =
        candidates(context).filter(|_| to_arbiters && !pods::are_replaced_together(context));
    // Without a majority of arbiters no write is acknowledged. The primaries then vote again.
    let is_stuck = !context.voting.has_majority()
        && context.topology.members.values().all(|member| !member.state.cluster_ok);
    if is_stuck {
        forget_stopped_replicas(context, plan);
    }
    if candidates.is_some() || !to_arbiters || is_stuck {
        propose(context, candidates, plan);
    }
    forget(context, plan);
}

/// Without a majority of the old arbiters, a change needs every data node. So those that own no
/// slots and do not run are forgotten. Such a node can do nothing until it is introduced again,
/// because its voters are gone: no silent pod is left in which one of them could run. Its
/// shard's primary comes first, and takes an epoch that keeps the slots when the node returns.
fn forget_stopped_replicas(context: &Context<'_>, plan: &mut Plan) {
    let (topology, observed) = (&context.topology, context.observed);
    let may_run =
        |pod: &PodFact| pod.view.state().is_none() && !pod.container.running_id.is_empty();
    let obstacle = if observed.all_pods().any(may_run) {
        Some("if their Kubernetes node is off, taint it out-of-service")
    } else if context.cluster.quorum_loss != QuorumLoss::Auto {
        Some("to go on without it, set spec.failover.quorumLoss to Auto")
    } else {
        let is_early = topology.members.values().any(|member| member.for_ms < RETURN_MS);
        is_early.then_some("waiting up to a minute, because it may have newer writes")
    };
    let stopped = topology.heard.values().filter(|node| node.slots.is_empty() && !node.connected);
    for node in stopped.filter(|node| topology.replicas_of(node.id).next().is_none()) {
        let (node_id, Some((shard, ordinal))) = (node.id, node.position) else { continue };
        let leader = match topology.leader(shard) {
            Leader::Member(leader) if leader.peers.contains_key(&node_id) => Some(leader),
            Leader::Member(_) | Leader::Nobody => None,
            Leader::Absent => continue,
        };
        let in_sync = is_indispensable(topology, node_id, Some(shard))
            .then_some("it has an in-sync copy, so see the condition Durable");
        if let Some(obstacle) = in_sync.or(obstacle) {
            let message = format!("the pod is down, and so are most voting arbiters; {obstacle}");
            plan.wait(
                WaitingFor::Arbiters,
                &pod_name(&context.cluster.name, shard, ordinal),
                message,
            );
        } else if leader.is_none() {
            let members = topology.members.values().filter(|one| one.peers.contains_key(&node_id));
            plan.steps.extend(members.map(|on| Step::Forget { on: on.address(), node_id }));
        } else if let Some(leader) = leader.filter(|one| one.is_serving_primary()) {
            plan.steps.push(Step::Abandon { on: leader.address(), node_id });
        }
    }
}

/// The arbiters that a node lists.
fn listed(state: &NodeState) -> impl Iterator<Item = (NodeId, &PeerState)> {
    let peers = state.voting.arbiters.iter();
    peers.filter_map(|peer| Some((peer.node_id.parse().ok()?, peer)))
}

fn is_connected(node: &Member<'_>, arbiter: NodeId) -> bool {
    listed(node.state).any(|(id, peer)| id == arbiter && peer.connected)
}

/// Whether an arbiter remembers only primaries that the data nodes have never known. Their old
/// claims would take the slots from a cluster that was recreated empty.
fn is_stale(topology: &Topology<'_>, arbiter: &Member<'_>) -> bool {
    let is_known =
        |id: &NodeId| topology.members.contains_key(id) || topology.heard.contains_key(id);
    let is_listed = |member: &Member<'_>| listed(member.state).any(|(id, _)| id == arbiter.id);
    arbiter.peers.listed.iter().any(|(id, peer)| !peer.slots.is_empty() && !is_known(id))
        && !topology.members.values().any(is_listed)
}

/// The arbiters find each other through the data nodes' gossip.
fn introduce(context: &Context<'_>, plan: &mut Plan) {
    let topology = &context.topology;
    let arbiters = context.voting.arbiters.values();
    for arbiter in arbiters.filter(|one| !one.pod.deleting && !is_stale(topology, one)) {
        for member in topology.members.values() {
            let is_found = |(id, peer): (NodeId, &PeerState)| {
                id == arbiter.id && (peer.connected || peer.address == arbiter.pod.ip)
            };
            if !(listed(member.state).any(is_found) && arbiter.knows(member)) {
                plan.steps.push(super::join::meet(member, arbiter));
            }
        }
    }
}

/// The three arbiters, once each could grant a lease at once.
fn candidates(context: &Context<'_>) -> Option<[NodeId; ARBITERS]> {
    let (all, members) = (&context.voting.arbiters, &context.topology.members);
    let is_ready = |arbiter: &&Member<'_>| {
        let is_linked = |member: &Member<'_>| {
            let back = arbiter.peers.get(&member.id).is_some_and(|peer| peer.connected);
            back && is_connected(member, arbiter.id)
        };
        !arbiter.pod.deleting
            && arbiter.for_ms >= STARTING_MS
            && members.values().all(is_linked)
            && all.keys().all(|id| *id == arbiter.id || is_connected(arbiter, *id))
    };
    voters::arbiters(all.values().filter(is_ready).map(|arbiter| arbiter.id))
}

/// Begins a change, unless it is under way or the nodes could not complete it.
fn propose(context: &Context<'_>, arbiters: Option<[NodeId; ARBITERS]>, plan: &mut Plan) {
    let (topology, voting) = (&context.topology, &context.voting);
    let is_between_arbiters = arbiters.is_some() && !voting.voters.has_primaries();
    let can_complete = topology.heard.is_empty() || is_between_arbiters && voting.has_majority();
    if voting.voters.newest().arbiters == arbiters || !can_complete {
        return;
    }
    let is_informed = |member: &&Member<'_>| member.state.voting.voters == voting.voters;
    let on = topology.members.values().filter(is_informed).max_by_key(|one| one.slots.len());
    if let Some(on) = on.filter(|_| context.observed.carried.formed) {
        plan.steps.push(Step::SetVoters { on: on.address(), arbiters });
    }
}

/// Makes the nodes forget arbiters that neither vote nor run in a pod.
fn forget(context: &Context<'_>, plan: &mut Plan) {
    let voting = &context.voting;
    let is_gone = |id: &NodeId| {
        !voting.arbiters.contains_key(id)
            && !voting.voters.sets().iter().any(|set| set.has_arbiter(*id))
    };
    if context.observed.arbiters.iter().any(|pod| pod.view.state().is_none()) {
        return;
    }
    for member in context.topology.members.values() {
        let gone = listed(member.state).map(|(id, _)| id).filter(is_gone);
        plan.steps.extend(gone.map(|node_id| Step::Forget { on: member.address(), node_id }));
    }
}
