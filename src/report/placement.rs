//! The conditions about the voters and where pods run: QuorumSize, MajorityAtRisk, PodsStranded.

use holdfast_wire::voters::ARBITERS;

use super::conditions::{Facts, Judgement, no};
use super::events::{EventNote, note};
use crate::api::RedisClusterStatus;
use crate::conditions::ConditionType;
use crate::facts::{Domain, PodFact, Voters};
use crate::plan::arbiters::{Voting, are_enabled, data_pod_without_room};
use crate::plan::{Distribution, WaitingFor};

/// The waits for a pod whose Kubernetes node is lost.
pub(super) const STRANDED: &[WaitingFor] = &[WaitingFor::LostNodeBlocked, WaitingFor::LostNode];

/// The most pods that a message describes.
const PODS_NAMED_MAX: usize = 4;

impl Facts<'_, '_> {
    pub(super) fn quorum_size(&self) -> Judgement {
        let voting = Voting::new(self.observed, self.topology);
        if voting.is_complete() {
            return (true, "ArbitersVote", "three arbiters hold the elections".to_owned());
        }
        let are_enabled = are_enabled(self.cluster, self.observed);
        let are_expected =
            self.cluster.arbiter_sizing.is_large && (are_enabled || voting.voters.has_arbiters());
        if self.cluster.shards >= 3 && !are_expected {
            let message = "there are enough shards for the nodes to hold elections";
            return (true, "ThreeShardsOrMore", message.to_owned());
        }
        if let Some(obstacle) = &self.observed.arbiter_obstacle {
            let remedy = if self.cluster.durability.is_in_use() && self.cluster.shards < 3 {
                "Fix this: this spec.durability.mode needs the arbiters"
            } else {
                "Fix this, or set spec.arbiters.enabled to false"
            };
            return (false, "ArbitersBlocked", format!("{obstacle}. {remedy}"));
        }
        let pending = self.waiting(&[WaitingFor::Arbiters]);
        match pending.filter(|_| are_enabled) {
            Some(waiting) => (false, "ArbitersPending", waiting.message.clone()),
            None if voting.voters.has_arbiters() => {
                no("ArbitersPending", "an arbiter is missing, or the voters are changing")
            }
            None if are_enabled && data_pod_without_room(self.observed).is_some() => {
                no("ArbitersPending", "arbiters start once every data pod is scheduled")
            }
            None if are_expected => no("ArbitersPending", "the arbiters have not started"),
            None => no(
                "FewerThanThreeShards",
                "elections need at least 3 shards, or replicas and spec.arbiters.enabled, so \
                 failover depends on the operator",
            ),
        }
    }

    /// MajorityAtRisk while arbiters vote.
    fn arbiters_at_risk(&self, voting: &Voting<'_>) -> Judgement {
        let count = voting.responding(&voting.voters.newest());
        if count < ARBITERS {
            let message = format!("{count} of the 3 voting arbiters respond, and writes need 2");
            return (true, "ArbiterMissing", message);
        }
        let pods: Vec<&PodFact> = self.observed.arbiters.iter().collect();
        let levels = [(Domain::Node, "NodeHoldsMajority"), (Domain::Zone, "ZoneHoldsMajority")];
        for (domain, reason) in levels {
            let voters = Voters::new(domain, &pods, ARBITERS);
            let Some(name) = voters.crowded().next() else { continue };
            let kind = domain.select("Kubernetes node", "zone");
            let message = format!(
                "{kind} {name} runs {} of the 3 arbiters, so losing it loses the majority and \
                 stops writes. Add a {kind} that has none, then delete one of these pods",
                voters.count(name)
            );
            return (true, reason, message);
        }
        no("ArbitersSpread", "no Kubernetes node or zone is known to run two arbiters")
    }

    pub(super) fn majority_at_risk(&self) -> Judgement {
        let voting = Voting::new(self.observed, self.topology);
        if !voting.voters.has_primaries() {
            return self.arbiters_at_risk(&voting);
        }
        let distribution = Distribution::new(self.cluster, self.observed, self.topology);
        if distribution.nodes.total < 3 {
            return no(
                "NoElections",
                "fewer than 3 primaries own slots, so they hold no elections",
            );
        }
        let levels = [
            (&distribution.nodes, "NodeHoldsMajority"),
            (&distribution.zones, "ZoneHoldsMajority"),
        ];
        for (voters, reason) in levels {
            let Some(name) = voters.crowded().next() else { continue };
            let message = format!(
                "{} {name} runs {} of the {} primaries, so losing it loses the majority and stops \
                 the cluster. {}",
                voters.domain.select("Kubernetes node", "zone"),
                voters.count(name),
                voters.total,
                distribution.remedy(voters)
            );
            return (true, reason, message);
        }
        if !distribution.knows_zones() {
            let message = "no Kubernetes node runs half of the primaries; their zones are unknown";
            return no("ZonesUnknown", message);
        }
        no("PrimariesSpread", "no Kubernetes node or zone runs half of the primaries")
    }

    pub(super) fn pods_stranded(&self) -> Judgement {
        let mut pods = self.observed.pods.iter().filter(|_| self.cluster.paused);
        if let Some((pod, host)) = pods.find_map(|pod| Some((pod, self.observed.lost_host(pod)?))) {
            let message = format!(
                "{}: Kubernetes node {} {}. The operator replaces nothing while spec.paused is \
                 true",
                pod.name, host.name, host.state
            );
            return (true, "ReplacementBlocked", message);
        }
        let of = |reason| self.plan.waiting_on.iter().filter(move |w| w.reason == reason);
        let all = STRANDED.iter().copied().flat_map(of).take(PODS_NAMED_MAX);
        let message = all.map(ToString::to_string).collect::<Vec<_>>().join("; ");
        if message.is_empty() {
            no("NoPodStranded", "no pod waits for a lost Kubernetes node")
        } else if self.waiting(&[WaitingFor::LostNodeBlocked]).is_some() {
            (true, "ReplacementBlocked", message)
        } else {
            (true, "ReplacementScheduled", message)
        }
    }
}

/// A warning when the majority is at risk in a Ready cluster. In any rolling update it is at risk
/// for moments, which is not worth an event.
pub(super) fn majority_event(
    standing: &RedisClusterStatus,
    status: &RedisClusterStatus,
) -> Option<EventNote> {
    let risk = |status: &RedisClusterStatus| {
        let kind = ConditionType::MajorityAtRisk.as_str();
        let found = status.conditions.iter().find(|c| c.type_ == kind && c.status == "True");
        found.filter(|_| status.phase == "Ready").map(|c| note(true, &c.reason, c.message.clone()))
    };
    risk(status).filter(|event| risk(standing).as_ref() != Some(event))
}
