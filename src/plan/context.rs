//! The input that all parts of the planner share: the spec, the facts and the derived topology.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::id::ClusterId;

use super::arbiters::Voting;
use super::memory::UpdateHold;
use super::step::Step;
use super::storage::{Change, stateful_sets::former_pods};
use super::tls::Transition;
use super::topology::{Member, Topology, shards_to_keep};
use super::waiting::WaitingFor;
use crate::api::{Carried, CreationDefaults};
use crate::facts::{NodeView, Observed, PodFact, StatefulSetFact, VolumeFact};
use crate::resources::{Object, TEMPLATE_VERSION, arbiter_objects, arbiter_revision, revision};
use crate::validate::ValidatedCluster;

pub(super) struct Context<'a> {
    pub(super) cluster: &'a ValidatedCluster,
    pub(super) observed: &'a Observed,
    pub(super) cluster_id: ClusterId,
    pub(super) topology: Topology<'a>,
    pub(super) voting: Voting<'a>,
    /// Shards that are desired or still own slots.
    pub(super) kept_shards: BTreeSet<u16>,
    /// The desired pod revision.
    pub(super) revision: String,
    /// How far the volumes are from the spec.
    pub(super) storage: Change,
    /// The stage of a change of TLS between nodes. Only the ordinary concerns get one.
    pub(super) tls: Transition,
    /// What the memory settings hold back of a rolling update.
    pub(super) memory_hold: UpdateHold,
    /// Every pod's zone is known, and there are enough for a majority without any one of them.
    has_zones: bool,
    sets_by_shard: BTreeMap<u16, &'a StatefulSetFact>,
    pods_by_position: BTreeMap<(u16, u16), &'a PodFact>,
    arbiter_objects: OnceCell<Vec<Object>>,
    arbiter_revision: OnceCell<String>,
}

impl<'a> Context<'a> {
    /// `None` until the cluster's identity is durable.
    pub(super) fn new(cluster: &'a ValidatedCluster, observed: &'a Observed) -> Option<Self> {
        observed.carried.template_version?;
        let cluster_id: ClusterId = observed.carried.cluster_id.as_ref()?.parse().ok()?;
        let topology = Topology::new(&cluster.name, &cluster_id.to_string(), observed);
        let kept_shards = shards_to_keep(cluster.shards, &topology);
        let revision = revision(cluster, cluster_id);
        let zones: BTreeSet<&str> = observed.pods.iter().map(|pod| pod.zone.as_str()).collect();
        let has_zones = zones.len() >= 3 && !zones.contains("");
        let storage = Change::new(cluster, observed);
        let voting = Voting::new(observed, &topology);
        Some(Self {
            cluster,
            observed,
            cluster_id,
            topology,
            voting,
            kept_shards,
            revision,
            storage,
            tls: Transition::default(),
            memory_hold: UpdateHold::Nothing,
            has_zones,
            // Reversed, so that the first of several stays.
            sets_by_shard: observed.stateful_sets.iter().rev().map(|it| (it.shard, it)).collect(),
            pods_by_position: observed.pods.iter().map(|it| ((it.shard, it.ordinal), it)).collect(),
            arbiter_objects: OnceCell::new(),
            arbiter_revision: OnceCell::new(),
        })
    }

    /// The arbiters' desired objects, with the StatefulSet last.
    pub(super) fn arbiter_objects(&self) -> &[Object] {
        self.arbiter_objects.get_or_init(|| arbiter_objects(self.cluster, self.cluster_id))
    }

    pub(super) fn arbiter_revision(&self) -> &str {
        self.arbiter_revision.get_or_init(|| arbiter_revision(self.cluster, self.cluster_id))
    }

    /// The pod's failure domain: its zone, or its Kubernetes node.
    pub(super) fn failure_domain(&self, pod: &'a PodFact) -> &'a str {
        if self.has_zones { &pod.zone } else { &pod.machine }
    }

    /// Pods that a shard has when nothing is being scaled.
    pub(super) fn pods_per_shard(&self) -> u16 {
        self.cluster.replicas_per_shard + 1
    }

    pub(super) fn stateful_set(&self, shard: u16) -> Option<&'a StatefulSetFact> {
        self.sets_by_shard.get(&shard).copied()
    }

    /// The number of pods that a shard should have now. During a scale-down, still the old number.
    pub(super) fn pods_of_shard(&self, shard: u16) -> u16 {
        let existing = self.stateful_set(shard).filter(|set| !set.deleting);
        let existing = existing.map_or(0, |set| set.replicas);
        if !self.kept_shards.contains(&shard) {
            return existing;
        }
        let existing = former_pods(self, shard).unwrap_or(existing);
        // The spec's replica count does not apply to a shard being removed (`replicas.rs`).
        let goes = shard >= self.cluster.shards && existing > 0;
        let desired = if goes { existing } else { self.pods_per_shard() };
        existing.max(desired).max(self.pods_with_kept_volumes(shard))
    }

    /// This shard's volumes retained from an earlier cluster: those older than the RedisCluster.
    pub(super) fn kept_volumes(&self, shard: u16) -> impl Iterator<Item = &'a VolumeFact> {
        let created_at_ms = self.observed.created_at_ms;
        let is_kept = move |volume: &&VolumeFact| {
            volume.shard == shard && !volume.deleting && volume.created_at_ms < created_at_ms
        };
        self.observed.volumes.iter().filter(is_kept)
    }

    /// The number of pods needed to inspect every retained volume of this shard, because any of
    /// them may hold the newest data. Zero once the cluster is formed.
    pub(super) fn pods_with_kept_volumes(&self, shard: u16) -> u16 {
        if self.observed.carried.formed || self.cluster.storage.is_none() {
            return 0;
        }
        self.kept_volumes(shard).map(|volume| volume.ordinal + 1).max().unwrap_or_default()
    }

    /// Whether a pod with this shard and ordinal exists or will be created.
    pub(super) fn will_have_pod(&self, shard: u16, ordinal: u16) -> bool {
        ordinal < self.pods_of_shard(shard)
    }

    pub(super) fn pod(&self, shard: u16, ordinal: u16) -> Option<&'a PodFact> {
        self.pods_by_position.get(&(shard, ordinal)).copied()
    }

    /// Whether a live primary may switch over to this replica: no write would be lost, and its pod
    /// is not terminating.
    pub(super) fn could_be_primary(&self, member: &Member<'_>) -> bool {
        self.what_prevents_promotion(member).is_none()
    }

    /// The member that runs in this pod.
    pub(super) fn member_at(&self, shard: u16, ordinal: u16) -> Option<&Member<'a>> {
        self.topology.shard_members(shard).into_iter().find(|member| member.pod.ordinal == ordinal)
    }

    fn every_position(&self) -> impl Iterator<Item = (u16, u16)> {
        self.kept_shards
            .iter()
            .flat_map(|shard| (0..self.pods_of_shard(*shard)).map(|ordinal| (*shard, ordinal)))
    }

    pub(super) fn all_pods_exist(&self) -> bool {
        self.every_position().all(|(shard, ordinal)| self.pod(shard, ordinal).is_some())
    }

    /// Whether every existing or desired pod responds as a member.
    pub(super) fn all_pods_answer(&self) -> bool {
        self.every_position().all(|(shard, ordinal)| self.member_at(shard, ordinal).is_some())
            && self.observed.pods.iter().all(|pod| matches!(pod.view, NodeView::Answered { .. }))
    }

    /// Whether every existing or desired pod responds, member or not, and none is terminating.
    pub(super) fn every_pod_answers(&self) -> bool {
        let answers =
            |pod: &PodFact| !pod.deleting && matches!(pod.view, NodeView::Answered { .. });
        self.every_position().all(|(shard, ordinal)| self.pod(shard, ordinal).is_some_and(answers))
            && self.observed.pods.iter().all(answers)
    }

    /// Every pod of this shard answers as a member.
    pub(super) fn whole_shard_answers(&self, shard: u16) -> bool {
        (0..self.pods_of_shard(shard)).all(|ordinal| self.member_at(shard, ordinal).is_some())
    }

    /// Every slot is owned by a member that serves and whose shard is desired.
    pub(super) fn is_covered_by_desired_shards(&self) -> bool {
        let members = self.topology.members.values();
        self.topology.is_covered()
            && members
                .filter(|member| !member.slots.is_empty())
                .all(|member| member.pod.shard < self.cluster.shards)
    }

    /// Why a live primary may not switch over to this replica, or `None` if it may. The
    /// requirements for replacing a dead primary are lower.
    pub(super) fn what_prevents_promotion(
        &self,
        replica: &Member<'_>,
    ) -> Option<(WaitingFor, &'static str)> {
        let state = replica.state;
        if replica.pod.deleting {
            Some((WaitingFor::Deletion, "its pod is terminating"))
        } else if self.is_fenced(replica.pod) {
            Some((WaitingFor::Fenced, "it is fenced"))
        } else if !replica.is_synced() || state.lag_bytes > self.cluster.max_lag_bytes {
            Some((WaitingFor::Sync, "it is not in sync"))
        } else if state.owes_file {
            // As a primary it would delay or refuse writes.
            Some((WaitingFor::Sync, "its append-only file does not hold its data yet"))
        } else {
            None
        }
    }

    /// Whether a user has fenced the pod, so that it must be left untouched.
    pub(super) fn is_fenced(&self, pod: &PodFact) -> bool {
        self.cluster.fenced.contains(&pod.name)
    }

    /// A fenced pod of this shard with this ordinal or a higher one.
    pub(super) fn fenced_from(&self, shard: u16, ordinal: u16) -> Option<&'a PodFact> {
        let mut pods = self.observed.pods.iter();
        pods.find(|pod| pod.shard == shard && pod.ordinal >= ordinal && self.is_fenced(pod))
    }
}

/// A cluster keeps its template version, so that an operator upgrade restarts no pod. On OpenShift,
/// one that has never served and has no pods takes the version that OpenShift admits.
pub(super) fn template_version(observed: &Observed) -> u32 {
    let carried = &observed.carried;
    let has_not_started = !carried.formed && observed.pods.is_empty();
    if observed.is_openshift && (carried.template_version.is_none() || has_not_started) {
        return Carried::PLATFORM_IDS_VERSION;
    }
    carried.template_version.unwrap_or(TEMPLATE_VERSION)
}

/// Records the cluster ID durably before anything else is done. Every node carries this ID, and
/// nodes with another one never join.
pub(super) fn decide_identity(cluster: &ValidatedCluster, observed: &Observed) -> Step {
    let known = observed.carried.cluster_id.as_ref();
    let known = known.filter(|id| id.parse::<ClusterId>().is_ok());
    Step::Record(Carried {
        cluster_id: Some(known.cloned().unwrap_or_else(|| cluster.new_cluster_id.to_string())),
        template_version: Some(template_version(observed)),
        node_image: Some(cluster.open_image.now.clone()),
        restart: cluster.restart_mark(),
        formed: observed.carried.formed,
        storage: Change::new(cluster, observed).status,
        healing_since_ms: Some(observed.created_at_ms),
        // A cluster whose status was lost may be from before arbiters, or may have them already.
        arbiters_by_default: observed.stateful_sets.is_empty() || observed.arbiter_set().is_some(),
        defaults: creation_defaults(cluster, observed),
    })
}

/// The operator's memory limit is only for a cluster that starts empty, in a namespace without a
/// default of its own. One that finds StatefulSets or volumes may have any amount of data.
fn creation_defaults(cluster: &ValidatedCluster, observed: &Observed) -> CreationDefaults {
    let mut defaults = cluster.creation_defaults.clone();
    let set = observed.stateful_sets.iter().find(|set| !set.deleting);
    let has_data = observed.volumes.iter().any(|claim| !claim.deleting);
    defaults.memory_limit = defaults.memory_limit.and_then(|limit| match set {
        Some(set) => set.memory.limit.clone(),
        None => (!has_data && !observed.has_limit_range).then_some(limit),
    });
    defaults
}
