//! Moves a replica when no switchover can spread the primaries, so that one can follow.
//!
//! ```text
//!   A has primaries 1 and 2, replica 3      C is empty, as after a drain
//!   B has primary 3, replicas 1 and 2       replica 1 moves to C, then `spread.rs` promotes it
//! ```
//!
//! The operator only deletes the pod. The scheduler places the new one, and may put it back. So a
//! pod is deleted only if a better place is known, and each attempt is first recorded in an
//! annotation. A series ends when the primaries are spread better, or after [`ATTEMPTS_MAX`]
//! attempts. No claim is ever deleted here (ADR 34).

use std::collections::BTreeSet;

use super::rollout::{delete, what_cannot_be_mounted};
use super::step::Step;
use super::topology::{Member, Topology};
use super::{Context, Plan, indexes};
use crate::api::{ANNOTATION_SPREAD_ATTEMPT, Failback, SpreadAttempt, Spreading};
use crate::facts::{Domain, Host, HostHealth, Observed, PodFact, Voters};
use crate::validate::{ValidatedCluster, fnv64};

/// The attempts in a series.
const ATTEMPTS_MAX: usize = 3;

/// The series without any improvement, however often the Kubernetes nodes change.
const SERIES_MAX: usize = 3;

/// The least time between two attempts of a series.
const RETRY_MS: i64 = 60_000;

/// The least time before a failed series is repeated with other Kubernetes nodes.
const NEW_SERIES_MS: i64 = 3_600_000;

/// How the voters are distributed, and what could improve that.
pub(crate) struct Distribution<'t, 'a> {
    cluster: &'t ValidatedCluster,
    observed: &'a Observed,
    topology: &'t Topology<'a>,
    pub(crate) nodes: Voters<'a>,
    pub(crate) zones: Voters<'a>,
}

pub(super) fn relocate(context: &Context<'_>, plan: &mut Plan) {
    let (cluster, observed) = (context.cluster, context.observed);
    let distribution = Distribution::new(cluster, observed, &context.topology);
    let last = cluster.spread_attempt.as_ref();
    if last.is_some_and(|last| distribution.is_better_than(last)) {
        return plan.steps.push(Step::Annotate { name: ANNOTATION_SPREAD_ATTEMPT, value: None });
    }
    let since_ms = observed.carried.healing_since_ms.unwrap_or(i64::MAX);
    let predates_healing = observed.pods.iter().all(|pod| pod.created_at_ms < since_ms);
    let could_not_return = what_cannot_be_mounted(context).is_some();
    if observed.deleting || !observed.is_settled() || predates_healing || could_not_return {
        return;
    }
    let mut replicas = distribution.movable_replicas();
    replicas.retain(|replica| {
        let (shard, ordinal) = (replica.pod.shard, replica.pod.ordinal);
        context.could_be_primary(replica)
            && indexes::unfinished_beside(context, shard, ordinal).is_none()
    });
    if let Some(replica) = replicas.iter().find(|r| last.is_some_and(|l| l.pod_uid == r.pod.uid)) {
        // A drain may be about to evict the primary, and would not see this deletion in time.
        let is_drained = |pod: &PodFact| {
            let health = observed.placement.health.get(&pod.machine);
            pod.shard == replica.pod.shard && health != Some(&HostHealth::Ready)
        };
        if observed.placement.hosts.is_none() || !observed.pods.iter().any(is_drained) {
            let why = "a replica must move so that the primaries can be spread";
            plan.steps.push(delete(replica.pod, why));
        }
    } else if let Some(attempt) = distribution.next_attempt(&replicas) {
        let value = serde_json::to_string(&attempt).ok();
        plan.steps.push(Step::Annotate { name: ANNOTATION_SPREAD_ATTEMPT, value });
    }
}

impl<'t, 'a> Distribution<'t, 'a> {
    pub(crate) fn new(
        cluster: &'t ValidatedCluster,
        observed: &'a Observed,
        topology: &'t Topology<'a>,
    ) -> Self {
        let voters = topology.members.values().filter(|member| !member.slots.is_empty());
        let pods: Vec<&PodFact> = voters.map(|member| member.pod).collect();
        let count = |domain| Voters::new(domain, &pods, topology.voters());
        Self { cluster, observed, topology, nodes: count(Domain::Node), zones: count(Domain::Zone) }
    }

    pub(crate) fn knows_zones(&self) -> bool {
        self.observed.pods.iter().all(|pod| !pod.zone.is_empty())
    }

    fn is_better_than(&self, last: &SpreadAttempt) -> bool {
        // Zones that a new operator has not learned yet are no progress.
        let zone_excess = if self.knows_zones() { self.zones.excess() } else { last.zone_excess };
        let before = last.node_excess.saturating_add(last.zone_excess);
        self.nodes.excess().saturating_add(zone_excess) < before
    }

    /// The Kubernetes nodes that a pod may move to. Without a list of them, those that the
    /// cluster's pods have left, which shows that their volumes can move too.
    fn hosts(&self) -> Vec<Host> {
        let (placement, pods) = (&self.observed.placement, &self.observed.pods);
        let assumed = |(name, zone): (&String, &String)| Host {
            name: name.clone(),
            zone: zone.clone(),
            claims: self.observed.volumes.iter().map(|claim| claim.uid.clone()).collect(),
        };
        let vacated = || placement.history.vacated(pods).map(assumed).collect();
        placement.hosts.clone().unwrap_or_else(vacated)
    }

    /// Whether there are enough domains for the majority to survive the loss of any one.
    fn has_room(&self, voters: &Voters<'_>, hosts: &[Host]) -> bool {
        let used = self.observed.pods.iter().map(|pod| voters.domain.of(pod));
        let offered = hosts.iter().map(|host| voters.domain.select(&host.name, &host.zone));
        let names: BTreeSet<&str> = used.chain(offered).filter(|name| !name.is_empty()).collect();
        names.len() * voters.tolerated() >= voters.total
    }

    /// Whether the user's rules tie the pods to other pods, which the operator cannot see.
    fn has_pod_affinity(&self) -> bool {
        let Some(affinity) = &self.cluster.scheduling.affinity else { return false };
        let (with, apart) = (affinity.pod_affinity.as_ref(), affinity.pod_anti_affinity.as_ref());
        let required = [
            with.and_then(|r| r.required_during_scheduling_ignored_during_execution.as_ref()),
            apart.and_then(|r| r.required_during_scheduling_ignored_during_execution.as_ref()),
        ];
        required.into_iter().flatten().any(|terms| !terms.is_empty())
    }

    /// The replicas whose move would allow a useful switchover. Those on the fullest Kubernetes
    /// nodes come first, because the scheduler is least likely to put them back.
    fn movable_replicas(&self) -> Vec<&'t Member<'a>> {
        if self.nodes.excess() + self.zones.excess() == 0 || self.has_pod_affinity() {
            return Vec::new();
        }
        let (hosts, pods) = (self.hosts(), &self.observed.pods);
        // In three zones or more, `spread.rs` switches over between zones only.
        let zones: BTreeSet<&str> = pods.iter().map(|pod| pod.zone.as_str()).collect();
        let by_node = (zones.len() < 3 || !self.knows_zones()).then_some(&self.nodes);
        let by_zone = self.knows_zones().then_some(&self.zones);
        let levels = by_node.into_iter().chain(by_zone).filter(|v| self.has_room(v, &hosts));
        let mut found = levels.map(|voters| self.replicas_for(voters, &hosts, true));
        let mut replicas = found.find(|replicas| !replicas.is_empty()).unwrap_or_default();
        replicas.sort_by_cached_key(|replica| {
            let beside = pods.iter().filter(|pod| pod.machine == replica.pod.machine);
            (std::cmp::Reverse(beside.count()), replica.pod.shard, replica.pod.ordinal)
        });
        replicas
    }

    /// The replicas of crowded primaries for which a Kubernetes node in an emptier domain exists.
    fn replicas_for(
        &self,
        voters: &Voters<'_>,
        hosts: &[Host],
        keeps_volume: bool,
    ) -> Vec<&'t Member<'a>> {
        let (cluster, observed, topology) = (self.cluster, self.observed, self.topology);
        let fits = |primary: &Member<'_>, replica: &Member<'_>, host: &Host| {
            let (from, to) =
                (voters.domain.of(primary.pod), voters.domain.select(&host.name, &host.zone));
            let repels = |pod: &PodFact| {
                let is_in_zone = pod.uid != replica.pod.uid && pod.zone == host.zone;
                voters.domain.of(pod) == to
                    || is_in_zone && cluster.scheduling.spread.zone == Spreading::Required
            };
            let claim = observed.claim_of(replica.pod);
            let can_mount = cluster.storage.is_none()
                || claim.is_some_and(|claim| host.claims.contains(&claim.uid));
            !to.is_empty()
                && voters.count(to) + 1 < voters.count(from)
                && (can_mount || !keeps_volume)
                && !observed.pods.iter().any(|pod| pod.shard == primary.pod.shard && repels(pod))
        };
        let primaries = topology.members.values().filter(|member| {
            !member.slots.is_empty()
                && voters.crowded().any(|name| name == voters.domain.of(member.pod))
                && !cluster.chosen_primaries.contains(&member.pod.name)
                && member.is_durable()
        });
        let pairs = primaries.flat_map(|p| topology.replicas_of(p.id).map(move |r| (p, r)));
        pairs
            .filter(|(_, replica)| !cluster.fenced.contains(&replica.pod.name))
            .filter(|(primary, replica)| hosts.iter().any(|host| fits(primary, replica, host)))
            .map(|(_, replica)| replica)
            .collect()
    }

    /// Identifies the listed Kubernetes nodes. The assumed ones change with every operator restart.
    fn hosts_hash(&self) -> u32 {
        let Some(hosts) = &self.observed.placement.hosts else { return 0 };
        fnv64(hosts.iter().map(|host| &*host.name).collect::<String>().as_bytes()) as u32
    }

    fn next_attempt(&self, replicas: &[&Member<'_>]) -> Option<SpreadAttempt> {
        let (at_ms, hosts) = (self.observed.at_ms, self.hosts_hash());
        let (node_excess, zone_excess) = (self.nodes.excess(), self.zones.excess());
        let first = SpreadAttempt { number: 1, node_excess, zone_excess, ..Default::default() };
        let next = match &self.cluster.spread_attempt {
            None => first,
            Some(last) => {
                let waited_ms = at_ms.saturating_sub(last.at_ms);
                let is_due = if hosts == 0 && last.number >= ATTEMPTS_MAX {
                    // The assumed Kubernetes node may still be cordoned. The delay doubles.
                    waited_ms >= RETRY_MS << (last.number.min(ATTEMPTS_MAX * SERIES_MAX) - 1)
                } else if last.number.is_multiple_of(ATTEMPTS_MAX) {
                    waited_ms >= NEW_SERIES_MS && hosts != last.hosts
                } else {
                    waited_ms >= RETRY_MS
                };
                if !is_due || last.number >= ATTEMPTS_MAX * SERIES_MAX {
                    return None;
                }
                SpreadAttempt { number: last.number + 1, ..last.clone() }
            }
        };
        let replica = replicas.get((next.number - 1).checked_rem(replicas.len())?)?;
        Some(SpreadAttempt { at_ms, hosts, pod_uid: replica.pod.uid.clone(), ..next })
    }

    /// What will spread these voters, or what the user must do for that.
    pub(crate) fn remedy(&self, voters: &Voters<'_>) -> String {
        let (cluster, hosts) = (self.cluster, self.hosts());
        let kind = voters.domain.select("Kubernetes nodes", "zones");
        let needed = voters.total.div_ceil(voters.tolerated().max(1));
        let replica = |keeps_volume| self.replicas_for(voters, &hosts, keeps_volume).pop();
        if cluster.replicas_per_shard == 0 {
            "Set spec.replicasPerShard to 1 or more, so that primaries can move".to_owned()
        } else if cluster.failback == Failback::Never {
            "Set spec.failover.failback to Auto, or run kubectl holdfast failover".to_owned()
        } else if !self.has_room(voters, &hosts) {
            format!(
                "They must be spread over at least {needed} {kind}. If that many accept the pods \
                 and this persists, delete the pod of a replica of one of these primaries"
            )
        } else if cluster.spread_attempt.as_ref().is_some_and(|last| last.number >= ATTEMPTS_MAX) {
            format!(
                "The operator has moved replicas repeatedly without success. Check \
                 spec.scheduling and the free capacity of the other {kind}, then \
                 remove the annotation {ANNOTATION_SPREAD_ATTEMPT}"
            )
        } else if let (None, Some(pinned)) = (replica(true), replica(false)) {
            format!(
                "If this persists, the replicas' volumes cannot move: delete PersistentVolumeClaim \
                 data-{0} and then pod {0}, which will sync again elsewhere",
                pinned.pod.name
            )
        } else {
            "The operator spreads them when the cluster is healthy. If this persists, check fenced \
             pods, chosen primaries and spec.scheduling, or delete a replica's pod to move it"
                .to_owned()
        }
    }
}
