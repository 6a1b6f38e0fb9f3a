//! A model of pods, Kubernetes nodes and Holdfast nodes, with just enough detail to plan for.
//!
//! One tick is half a second. In a tick, Kubernetes creates and removes pods, containers start, and
//! the nodes gossip, sync, elect and migrate slots (`nodes.rs`). `effects.rs` carries out steps and
//! checks invariants. `observe.rs` makes an observation. Every slot that was ever written holds one
//! key, so the data is the set of slots that still have their key.

mod agent;
mod arbiters;
mod claims;
mod durability;
mod effects;
mod gateway;
mod interventions;
mod lifecycle;
mod mode;
mod mounts;
mod nodes;
mod observe;
mod placement;
mod reshard;
mod resize;
mod search;
mod sizes;
mod standby;
mod termination;
mod tls;
mod users;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use holdfast::api::{Carried, CreationDefaults, RedisCluster};
use holdfast::facts::{ContainerFact, EndedContainer, Incarnation, NodeView, PodFact};
use holdfast::resources::pod_name;
use holdfast::validate::{Defaults, InvalidSpec, ValidatedCluster, validate_partially};
use holdfast_wire::id::NodeId;
use serde_json::{Value, json};

pub(crate) use nodes::Node;
pub(crate) use resize::Resizing;
pub(crate) use standby::SOURCE;

pub(crate) const TICK_MS: i64 = 500;

/// A StatefulSet.
#[derive(Clone, Debug)]
pub(crate) struct Set {
    pub(crate) uid: String,
    pub(crate) shard: u16,
    pub(crate) replicas: u16,
    pub(crate) hash: String,
    pub(crate) revision: String,
    pub(crate) template: Rc<Value>,
    /// Size of its volumes; empty without.
    pub(crate) volume_size: String,
    pub(crate) volume_class: String,
    pub(crate) state: holdfast::facts::SetState,
    pub(crate) deleting: bool,
    pub(crate) has_owner: bool,
}

/// A pod.
#[derive(Clone, Debug)]
pub(crate) struct Pod {
    pub(crate) uid: String,
    pub(crate) shard: u16,
    pub(crate) ordinal: u16,
    pub(crate) ip: String,
    pub(crate) kube_node: String,
    pub(crate) revision: String,
    /// The pod template that it was created from.
    pub(crate) template: Rc<Value>,
    pub(crate) role_label: String,
    pub(crate) created_at_ms: i64,
    pub(crate) container: ContainerFact,
    /// The node in it, once its container has started.
    pub(crate) node: Option<NodeId>,
    /// The operator's probes do not get through.
    pub(crate) silenced: bool,
    /// A sidecar is failing, so the pod is not ready.
    pub(crate) is_held_up: bool,
    /// Its container may not start again.
    pub(crate) broken: bool,
    pub(crate) deleting: bool,
}

/// What the operator remembers; gone when it restarts.
#[derive(Clone, Debug, Default)]
pub(crate) struct Memory {
    pub(crate) incarnations: BTreeMap<String, Incarnation>,
    pub(crate) silent_since_ms: BTreeMap<String, i64>,
    pub(crate) answering_since_ms: BTreeMap<String, (String, i64)>,
    pub(crate) departed: BTreeMap<String, PodFact>,
    pub(crate) irregular_slots: holdfast::facts::IrregularSlots,
    pub(crate) indexing: holdfast::facts::IndexingHistory,
    pub(crate) placement: holdfast::facts::PlacementHistory,
}

/// The world.
#[derive(Clone, Debug)]
pub(crate) struct World {
    /// Sequence number of the latest object with the cluster's name. Anything created later has a
    /// higher number.
    pub(crate) object: u64,
    /// The number of earlier objects with that name. The UID is derived from it.
    forerunners: u64,
    pub(crate) spec: Value,
    pub(crate) now_ms: i64,
    pub(crate) carried: Carried,
    pub(crate) has_finalizer: bool,
    pub(crate) deleting: bool,
    pub(crate) sets: BTreeMap<String, Set>,
    pub(crate) pods: BTreeMap<String, Pod>,
    /// Volume claims: uid, and the node whose files are on it.
    pub(crate) volumes: BTreeMap<String, (String, Option<NodeId>)>,
    /// The requested size of each claim. Kubernetes grants it immediately.
    pub(crate) volume_sizes: BTreeMap<String, String>,
    /// The labels and annotations that were patched onto pods and claims, by uid.
    pub(crate) patched: BTreeMap<String, holdfast::api::Metadata>,
    pub(crate) is_openshift: bool,
    pub(crate) claims: claims::Claims,
    pub(crate) objects: BTreeMap<(holdfast::resources::Kind, String), Value>,
    /// Annotations of the object.
    pub(crate) annotations: BTreeMap<String, String>,
    /// User-managed Secrets, each with a key `password`: name and digest.
    pub(crate) passwords: BTreeMap<String, String>,
    /// The Secret that `spec.tls` names is not there.
    pub(crate) lacks_certificate: bool,
    pub(crate) nodes: BTreeMap<NodeId, Node>,
    pub(crate) arbiters: arbiters::Arbiters,
    pub(crate) in_sync: durability::InSync,
    pub(crate) agent: agent::Agent,
    pub(crate) standby: standby::Standby,
    pub(crate) gateway: gateway::Gateway,
    /// A search index is defined.
    pub(crate) has_index: bool,
    /// Keys in database 3, the only other one that is used.
    pub(crate) other_keys: u64,
    pub(crate) kube_nodes_gone: BTreeSet<String>,
    pub(crate) memory: Memory,
    pub(crate) mounts: mounts::Mounts,
    pub(crate) users: users::Users,
    /// The version that the nodes of an image report, if it is not that of this build.
    pub(crate) versions_by_tag: BTreeMap<String, &'static str>,
    pub(crate) version_record: holdfast::facts::VersionRecord,
    /// The size of the key in each slot, if they differ.
    pub(crate) key_bytes: Option<fn(u16) -> u64>,
    /// It does not follow `spec` by itself.
    pub(crate) generation: i64,
    /// Why `HOLDFAST MOVEKEYS` fails; empty when it works.
    pub(crate) move_error: &'static str,
    /// The nodes elect by themselves where they have a majority.
    pub(crate) elections: bool,
    pub(crate) kube_nodes: u16,
    pub(crate) scheduler: placement::Scheduler,
    /// The scheduler enforces required anti-affinity, so a spec may be unsatisfiable.
    pub(crate) keeps_apart: bool,
    /// The memory limit that a LimitRange gives pods without one.
    pub(crate) default_limit: Option<String>,
    pub(crate) resizes: resize::Resizes,
    /// The most pods that a ResourceQuota admits.
    pub(crate) pod_quota: usize,
    /// The zone of each Kubernetes node that has one.
    pub(crate) zones: BTreeMap<String, String>,
    /// Tag of the node image that the operator comes with.
    pub(crate) operators_tag: String,
    /// What the operator gives new clusters.
    pub(crate) new_defaults: CreationDefaults,
    pub(crate) termination: termination::Termination,
    /// Processes whose pod objects are gone already, with the ticks until SIGTERM reaches them.
    pub(crate) lingering: Vec<(NodeId, u8)>,
    /// Descriptions of violated invariants.
    pub(crate) violations: Vec<String>,
    counter: u64,
    ranges: BTreeMap<NodeId, Vec<(u16, u16)>>,
}

impl World {
    pub(crate) fn new(spec: Value) -> Self {
        Self {
            object: 0,
            forerunners: 0,
            generation: 1,
            spec,
            now_ms: 1_000_000,
            carried: Carried::default(),
            has_finalizer: false,
            deleting: false,
            sets: BTreeMap::new(),
            pods: BTreeMap::new(),
            volumes: BTreeMap::new(),
            volume_sizes: BTreeMap::new(),
            patched: BTreeMap::new(),
            is_openshift: false,
            claims: claims::Claims::default(),
            objects: BTreeMap::new(),
            annotations: BTreeMap::new(),
            passwords: BTreeMap::new(),
            lacks_certificate: false,
            nodes: BTreeMap::new(),
            arbiters: arbiters::Arbiters::default(),
            in_sync: durability::InSync::default(),
            agent: agent::Agent::default(),
            standby: standby::Standby::default(),
            gateway: gateway::Gateway::default(),
            has_index: false,
            other_keys: 0,
            kube_nodes_gone: BTreeSet::new(),
            memory: Memory::default(),
            mounts: mounts::Mounts::default(),
            users: users::Users::default(),
            versions_by_tag: BTreeMap::new(),
            version_record: holdfast::facts::VersionRecord::default(),
            key_bytes: None,
            move_error: "",
            elections: true,
            kube_nodes: 3,
            scheduler: placement::Scheduler::default(),
            keeps_apart: false,
            default_limit: None,
            resizes: resize::Resizes::default(),
            pod_quota: usize::MAX,
            zones: BTreeMap::new(),
            operators_tag: "1".into(),
            new_defaults: CreationDefaults::current(""),
            termination: termination::Termination::default(),
            lingering: Vec::new(),
            violations: Vec::new(),
            counter: 0,
            ranges: BTreeMap::new(),
        }
    }

    pub(crate) fn object(&self) -> RedisCluster {
        serde_json::from_value(json!({
            "apiVersion": "holdfast.dev/v1alpha1",
            "kind": "RedisCluster",
            "metadata": {
                "name": "cache", "namespace": "shop", "generation": self.generation,
                "uid": format!("{:08x}-8f0e-4a63-9d2f-2f4a3c5b6d7e", 0x1f6e_7a1c + self.forerunners),
                "annotations": self.annotations,
            },
            "spec": self.spec,
            // What the planner's object reads back.
            "status": {
                "shards": self.pods.keys().filter(|pod| pod.ends_with("-0")).count(),
                "clusterId": self.carried.cluster_id.as_deref().unwrap_or_default(),
                "defaults": self.carried.defaults,
                "nodeImage": self.carried.node_image.as_deref().unwrap_or_default(),
                "backup": self.agent.status.backup,
                "bootstrap": self.agent.status.bootstrap,
                "standby": self.agent.status.standby,
                "durability": self.agent.status.durability,
                "lastServed": self.agent.status.last_served,
                "usedConsents": self.agent.status.used_consents,
                "restart": self.carried.restart,
                "templateVersion": self.carried.template_version.unwrap_or_default(),
            },
        }))
        .unwrap()
    }

    pub(crate) fn cluster(&self) -> ValidatedCluster {
        self.validated().unwrap()
    }

    pub(crate) fn validated(&self) -> Result<ValidatedCluster, Vec<InvalidSpec>> {
        let (cluster, faults) = self.sifted();
        if faults.is_empty() { Ok(cluster) } else { Err(faults) }
    }

    pub(crate) fn sifted(&self) -> (ValidatedCluster, Vec<InvalidSpec>) {
        let defaults = Defaults {
            node_repository: "holdfast/node".into(),
            node_tag: self.operators_tag.clone(),
            operator_namespace: None,
            has_dns: true,
            for_new_clusters: self.new_defaults.clone(),
        };
        validate_partially(&self.object(), &defaults)
    }

    fn fresh(&mut self) -> u64 {
        self.counter += 1;
        self.counter
    }

    pub(crate) fn has_storage(&self) -> bool {
        !self.spec["storage"].is_null()
    }

    /// Half a second passes.
    pub(crate) fn tick(&mut self) {
        self.now_ms += TICK_MS;
        self.remove_pods();
        self.make_pods();
        self.release_claims();
        self.schedule();
        self.start_containers();
        self.resize_tick();
        self.check_passwords();
        self.check_logins();
        self.end_lingering();
        self.tls_tick();
        self.mode_tick();
        self.arbiters_tick();
        self.agent_tick();
        self.standby_tick();
        self.gateway_tick();
        self.nodes_tick();
        self.durability_tick();
        self.search_tick();
    }

    fn remove_pods(&mut self) {
        self.sets.retain(|_, set| !set.deleting);
        let wanted: BTreeSet<String> = self
            .sets
            .values()
            .flat_map(|set| (0..set.replicas).map(|ordinal| pod_name("cache", set.shard, ordinal)))
            .collect();
        let names: Vec<String> = self.pods.keys().cloned().collect();
        for name in names {
            let pod = &self.pods[&name];
            let is_wanted = wanted.contains(&name) || self.is_overlooked(pod);
            let has_empty_dir = pod.has_empty_dir();
            if (!is_wanted || pod.deleting) && !self.hangs(&name) && !self.delays_exit(&name) {
                self.end_container(&name);
                self.depart(&name);
                let pod = self.pods.remove(&name);
                if let Some(node) = pod.and_then(|pod| self.nodes.get_mut(&pod.node?)) {
                    node.gone = has_empty_dir;
                }
            }
        }
    }

    /// The operator's watch sees a pod's last state before it goes.
    fn depart(&mut self, name: &str) {
        self.note_ranges();
        let fact = self.pod_fact(name);
        if fact.incarnation.is_some() {
            self.memory.departed.insert(fact.uid.clone(), fact);
        }
    }

    /// The pod object goes at once, and its process goes on until the kubelet ends it.
    pub(crate) fn force_delete(&mut self, name: &str) {
        self.note_ranges();
        let view = NodeView::Silent { for_ms: 0 };
        let fact = PodFact { view, ..self.pod_fact(name) };
        self.memory.departed.insert(fact.uid.clone(), fact);
        if let Some(node) = self.pods.remove(name).and_then(|pod| pod.node) {
            self.lingering.push((node, 4));
        }
    }

    /// SIGTERM: a primary switches over to an in-sync replica that still follows it, and exits.
    fn end_lingering(&mut self) {
        for (_, ticks) in &mut self.lingering {
            *ticks = ticks.saturating_sub(1);
        }
        let (ended, rest): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.lingering).into_iter().partition(|(_, ticks)| *ticks == 0);
        self.lingering = rest;
        for (id, _) in ended {
            let successor = self.nodes.iter().find(|(_, node)| {
                node.alive && node.primary == Some(id) && node.link_up && !node.failed.contains(&id)
            });
            if let Some(successor) = successor.map(|(successor, _)| *successor) {
                self.promote(successor);
            }
            let gone = !self.has_storage();
            let node = self.nodes.get_mut(&id).unwrap();
            (node.alive, node.gone, node.dead_ticks) = (false, gone, 0);
        }
    }

    /// Kills the remaining processes of force-deleted pods, without a switchover.
    pub(crate) fn kill_lingering(&mut self) {
        let gone = !self.has_storage();
        for (id, _) in std::mem::take(&mut self.lingering) {
            let node = self.nodes.get_mut(&id).unwrap();
            (node.alive, node.gone, node.dead_ticks) = (false, gone, 0);
        }
    }

    fn make_pods(&mut self) {
        let sets: Vec<Set> = self.sets.values().cloned().collect();
        for (set, ordinal) in sets.iter().flat_map(|set| (0..set.replicas).map(move |o| (set, o))) {
            let shard = set.shard;
            let name = pod_name("cache", shard, ordinal);
            if self.pods.contains_key(&name) || self.pods.len() >= self.pod_quota {
                continue;
            }
            let volume = format!("data-{name}");
            let waits =
                self.claims.terminating.contains(&volume) && !self.claims.has_stale_controller;
            if waits || self.is_skipped(set, ordinal) {
                continue;
            }
            let number = self.fresh();
            let has_volume = self.make_claim(set, &volume, number);
            // No Kubernetes node has that label.
            let is_wanted_nowhere = !set.template["spec"]["nodeSelector"]["nowhere"].is_null();
            let repels = |template: &Value| {
                let rules = &template["spec"]["affinity"]["podAntiAffinity"];
                rules["requiredDuringSchedulingIgnoredDuringExecution"].is_array()
            };
            let mut others = self.pods.values().filter(|pod| pod.shard == shard);
            let must_be_apart = self.keeps_apart
                && (repels(&set.template) || others.any(|pod| repels(&pod.template)));
            let fits = !(is_wanted_nowhere || must_be_apart && ordinal >= self.kube_nodes);
            let kube_node = (fits && has_volume && !self.scheduler.balances)
                .then(|| format!("machine-{}", (shard + ordinal) % self.kube_nodes));
            let pod = Pod {
                uid: format!("pod-{number}"),
                shard,
                ordinal,
                ip: format!("10.0.{}.{}", number / 250, number % 250 + 1),
                kube_node: kube_node.unwrap_or_default(),
                revision: set.revision.clone(),
                template: Rc::clone(&set.template),
                role_label: String::new(),
                created_at_ms: self.now_ms,
                container: ContainerFact::default(),
                node: None,
                silenced: false,
                is_held_up: false,
                broken: false,
                deleting: false,
            };
            self.pods.insert(name, pod);
        }
    }

    fn start_containers(&mut self) {
        let names: Vec<String> = self.pods.keys().cloned().collect();
        for name in names {
            let pod = &self.pods[&name];
            if pod.broken || !pod.container.running_id.is_empty() {
                continue;
            }
            if pod.kube_node.is_empty() || self.kube_nodes_gone.contains(&pod.kube_node) {
                continue;
            }
            let image = pod.template["spec"]["containers"][0]["image"].as_str().unwrap();
            if image.ends_with(":missing") {
                self.pods.get_mut(&name).unwrap().container.waiting_reason = "ErrImagePull".into();
                continue;
            }
            if image.ends_with(":crashing") {
                let container = &mut self.pods.get_mut(&name).unwrap().container;
                (container.restarts, container.waiting_reason) = (1, "CrashLoopBackOff".into());
                continue;
            }
            self.start_container(&name);
        }
    }

    fn start_container(&mut self, name: &str) {
        let number = self.fresh();
        let has_claim = !self.pods[name].has_empty_dir();
        let volume = if has_claim { format!("data-{name}") } else { String::new() };
        let on_volume = self.volumes.get(&volume).and_then(|(_, node)| *node);
        // Without a volume the pod's own directory outlives the container, with nodes.conf in it.
        let node_id = on_volume.or(self.pods[name].node);
        let node_id = match node_id {
            Some(id) => {
                self.restart_node(id, name, number);
                id
            }
            None => self.new_node(name, number),
        };
        if let Some((_, node)) = self.volumes.get_mut(&volume) {
            *node = Some(node_id);
        }
        let pod = self.pods.get_mut(name).unwrap();
        pod.node = Some(node_id);
        pod.container.running_id = format!("container-{number}");
        pod.container.waiting_reason.clear();
    }

    /// The process in this pod ends.
    pub(crate) fn end_container(&mut self, name: &str) {
        let now_ms = self.now_ms;
        let Some(pod) = self.pods.get_mut(name) else { return };
        if pod.container.running_id.is_empty() {
            return;
        }
        let id = std::mem::take(&mut pod.container.running_id);
        pod.container.restarts += 1;
        pod.container.ended = Some(EndedContainer { id, finished_at_ms: now_ms });
        if let Some(node) = pod.node.and_then(|id| self.nodes.get_mut(&id)) {
            node.alive = false;
            node.dead_ticks = 0;
        }
    }

    /// Kills a container; `stays` keeps it from being started again.
    pub(crate) fn kill(&mut self, name: &str, stays: bool) {
        self.pods.get(name).and_then(|pod| pod.node).into_iter().for_each(|id| self.note_crash(id));
        self.end_container(name);
        if let Some(pod) = self.pods.get_mut(name) {
            pod.broken = stays;
        }
    }

    pub(crate) fn node_in(&mut self, pod: &str) -> Option<&mut Node> {
        self.nodes.get_mut(&self.pods.get(pod)?.node?)
    }

    /// The node in this pod answers that it is in this boot state.
    pub(crate) fn pretend_boot(&mut self, pod: &str, state: Option<&str>) {
        let state = state.map(|state| serde_json::from_value(json!(state)).unwrap());
        self.node_in(pod).unwrap().boot = state;
    }
}
