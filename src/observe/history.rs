//! State that outlives a reconcile: how long a node has been silent, which incarnation of it last
//! answered, and pods that are gone.
//!
//! It belongs to one object and one operator process. A new operator knows no departed pods and no
//! incarnations, so it can prove fewer deaths and acts more cautiously.
//!
//! An incarnation binds a boot id to a container id, so that the container's exit proves the end of
//! that process. The kubelet reports late: a node may already run in its next container while the
//! pod still names the previous one. So a binding has three conditions. The container was never
//! bound to another boot id, it is not known to have exited, and both were seen together for
//! [`SETTLE`]. A container has only one boot id, because the node is its only process.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use holdfast_wire::state::{BootState, NodeState};
use k8s_openapi::api::core::v1::Secret;

use super::add_ons::AddOns;
use super::gateway_metrics::GatewayMetrics;
use super::obstacles::Obstacles;
use super::placement::PlacementCache;
use super::references::SecretFacts;
use crate::api::{LastServed, SecretPurpose};
use crate::facts::{
    Incarnation, IndexingHistory, IrregularSlots, NodeView, ObjectFact, Observed, PodFact,
};
use crate::report::{ClosedClientLog, EventNote};

/// How long a boot id and a container id must be seen together before they are bound.
const SETTLE: Duration = Duration::from_millis(1500);

/// The maximum number of departed pods to remember.
const DEPARTED_MAX: usize = 64;

struct KnownIncarnation {
    incarnation: Incarnation,
    together_since: Option<(String, Instant)>,
}

struct Answering {
    boot_id: String,
    boot: BootState,
    since: Instant,
}

/// The pod UIDs of nodes that were silent in a reconcile but responded after it.
#[derive(Clone, Default)]
pub(super) struct LateAnswers(Arc<Mutex<BTreeSet<String>>>);

impl LateAnswers {
    pub(super) fn add(&self, pod_uid: &str) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(pod_uid.to_owned());
    }

    fn remove(&self, pod_uid: &str) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).remove(pod_uid)
    }
}

/// What is remembered of one cluster.
#[derive(Default)]
pub(crate) struct ClusterHistory {
    /// Uid of the object.
    owner: String,
    silent_since: BTreeMap<String, Instant>,
    answering: BTreeMap<String, Answering>,
    incarnations: BTreeMap<String, KnownIncarnation>,
    /// The IDs of containers that have ended, each with its pod's uid.
    spent_containers: BTreeMap<String, String>,
    /// Large values are boxed, because even a map with one entry has room for eleven.
    seen: BTreeMap<String, Box<PodFact>>,
    secrets: BTreeMap<SecretPurpose, (Box<Secret>, Instant)>,
    /// Facts about referenced Secrets, by name. `None` for a missing one.
    references: BTreeMap<String, (Option<SecretFacts>, Instant)>,
    users: Option<(Option<ObjectFact>, Instant)>,
    /// The connection Secret, if it exists, and when it was read.
    pub(super) connection: Option<(ObjectFact, Instant)>,
    pub(super) add_ons: AddOns,
    pub(super) obstacles: Obstacles,
    pub(super) arbiter_obstacles: Obstacles,
    pub(super) gateway_obstacles: Obstacles,
    pub(super) gateway_metrics: GatewayMetrics,
    pub(super) closed_clients: ClosedClientLog,
    /// The events of that log, until the reconcile publishes them.
    pub(crate) client_events: Vec<EventNote>,
    pub(super) backups: super::backup::BackupHistory,
    pub(super) standby: super::backup::BackupHistory,
    pub(super) placement: PlacementCache,
    /// For each shard the last two processes that owned slots, the newer one last.
    served: BTreeMap<u16, Vec<LastServed>>,
    /// The zone of each Kubernetes node. Empty for one without a zone.
    pub(super) zones: BTreeMap<String, String>,
    irregular_slots: IrregularSlots,
    indexing: IndexingHistory,
    late: LateAnswers,
    settling: bool,
}

impl ClusterHistory {
    /// An empty history that shares the lists of Kubernetes nodes with this one.
    pub(crate) fn for_another_cluster(&self) -> Self {
        Self { placement: self.placement.for_another_cluster(), ..Self::default() }
    }

    /// Resets the history if the RedisCluster was recreated, which can happen between reconciles.
    pub(super) fn belong_to(&mut self, uid: String) {
        if self.owner != uid {
            *self = Self { owner: uid, ..self.for_another_cluster() };
        }
    }

    /// True while an incarnation is known but not yet bound to its container. The next reconcile
    /// should then come soon.
    pub(crate) fn is_settling(&self) -> bool {
        self.settling
    }

    /// True when the node was silent in the last pass and has not answered since.
    pub(super) fn is_silent(&self, pod_uid: &str) -> bool {
        !self.late.remove(pod_uid) && self.was_silent(pod_uid)
    }

    pub(super) fn was_silent(&self, pod_uid: &str) -> bool {
        self.silent_since.contains_key(pod_uid)
    }

    pub(super) fn late_answers(&self) -> LateAnswers {
        self.late.clone()
    }

    /// Records that a node did not respond, and returns for how many milliseconds it has not.
    pub(super) fn silent(&mut self, pod_uid: &str) -> u64 {
        self.answering.remove(pod_uid);
        let since = self.silent_since.entry(pod_uid.to_owned()).or_insert_with(Instant::now);
        milliseconds(since.elapsed())
    }

    /// Records a response, and returns for how many milliseconds this incarnation has been in the
    /// same boot state.
    pub(super) fn answered(&mut self, pod_uid: &str, state: &NodeState) -> u64 {
        self.silent_since.remove(pod_uid);
        let entry = self.answering.get(pod_uid);
        if let Some(entry) = entry.filter(|e| e.boot_id == state.boot_id && e.boot == state.boot) {
            return milliseconds(entry.since.elapsed());
        }
        let (boot_id, boot) = (state.boot_id.clone(), state.boot);
        let answering = Answering { boot_id, boot, since: Instant::now() };
        self.answering.insert(pod_uid.to_owned(), answering);
        0
    }

    pub(super) fn secret(&self, purpose: SecretPurpose, age_max: Duration) -> Option<Secret> {
        let (secret, read_at) = self.secrets.get(&purpose)?;
        (read_at.elapsed() < age_max).then(|| Secret::clone(secret))
    }

    /// Invalidates the cached objects that no watch covers, after the operator has written one.
    pub(super) fn outdate_unwatched(&mut self) {
        self.add_ons.outdate();
        self.secrets.clear();
        self.references.clear();
        self.users = None;
        self.connection = None;
    }

    pub(super) fn keep_secret(&mut self, purpose: SecretPurpose, secret: Option<Secret>) {
        match secret {
            Some(mut secret) => {
                secret.metadata.managed_fields = None;
                self.secrets.insert(purpose, (Box::new(secret), Instant::now()))
            }
            None => self.secrets.remove(&purpose),
        };
    }

    /// True when a Secret was found and need not be read again.
    pub(super) fn knows_reference(&self, name: &str, age_max: Duration) -> bool {
        self.references
            .get(name)
            .is_some_and(|(facts, at)| facts.is_some() && at.elapsed() < age_max)
    }

    pub(super) fn keep_reference(&mut self, name: String, facts: Option<SecretFacts>) {
        self.references.insert(name, (facts, Instant::now()));
    }

    pub(super) fn reference(&self, name: &str) -> Option<&SecretFacts> {
        self.references.get(name)?.0.as_ref()
    }

    /// True when it is known whether there is a Secret with the users.
    pub(super) fn knows_users(&self, age_max: Duration) -> bool {
        self.users.as_ref().is_some_and(|(_, at)| at.elapsed() < age_max)
            && !self.users().is_some_and(|fact| fact.is_left_behind)
    }

    pub(super) fn keep_users(&mut self, fact: Option<ObjectFact>) {
        self.users = Some((fact, Instant::now()));
    }

    pub(super) fn users(&self) -> Option<&ObjectFact> {
        self.users.as_ref()?.0.as_ref()
    }

    /// Adds the history to an observation, and records the observation. `ended` are the pods that
    /// have disappeared since the last one.
    pub(super) fn digest(&mut self, observed: &mut Observed, ended: Vec<PodFact>) {
        let now = Instant::now();
        for pod in &ended {
            self.note_ended_container(pod);
            if let Some(seen) = self.seen.get_mut(&pod.uid) {
                seen.container = pod.container.clone();
            }
        }
        self.settling = false;
        for pod in &mut observed.pods {
            self.note_ended_container(pod);
            self.learn_incarnation(pod, now);
            self.note_served(pod);
            pod.incarnation =
                self.incarnations.get(&pod.uid).map(|incarnation| incarnation.incarnation.clone());
            // A forced deletion erases the period that an earlier deletion gave the process.
            let earlier = self.seen.get(&pod.uid).map_or(0, |earlier| earlier.grace_seconds);
            pod.grace_seconds = pod.grace_seconds.max(earlier);
            // A view names every other node, and is of no use once the pod is gone.
            let view = std::mem::replace(&mut pod.view, NodeView::NotAsked);
            self.seen.insert(pod.uid.clone(), Box::new(pod.clone()));
            pod.view = view;
        }
        self.forget_settled(observed);
        observed.departed = self.departed(observed);
        self.indexing.update(observed);
        observed.indexing = self.indexing.clone();
        self.irregular_slots.record(observed);
        observed.irregular_slots = self.irregular_slots.clone();
        observed.served = self.served.values().flatten().cloned().collect();
    }

    fn note_served(&mut self, pod: &PodFact) {
        let serves = |state: &&NodeState| state.boot == BootState::Ready && !state.slots.is_empty();
        let Some(state) = pod.view.state().filter(serves) else { return };
        let processes = self.served.entry(pod.shard).or_default();
        processes.retain(|process| process.boot_id != state.boot_id);
        processes.drain(..processes.len().saturating_sub(1));
        processes.push(LastServed::of(pod.shard, state));
    }

    fn note_ended_container(&mut self, pod: &PodFact) {
        if let Some(ended) = &pod.container.ended {
            self.spent_containers.insert(ended.id.clone(), pod.uid.clone());
        }
    }

    fn learn_incarnation(&mut self, pod: &PodFact, now: Instant) {
        let Some(state) = pod.view.state() else { return };
        let Ok(node_id) = state.node_id.parse() else { return };
        let new_incarnation = || KnownIncarnation {
            incarnation: Incarnation {
                node_id,
                boot_id: state.boot_id.clone(),
                container_id: String::new(),
                config_epoch: state.config_epoch,
            },
            together_since: None,
        };
        let incarnation = self.incarnations.entry(pod.uid.clone()).or_insert_with(new_incarnation);
        if incarnation.incarnation.boot_id != state.boot_id {
            let last = std::mem::replace(incarnation, new_incarnation());
            self.spent_containers.insert(last.incarnation.container_id, pod.uid.clone());
        }
        incarnation.incarnation.node_id = node_id;
        incarnation.incarnation.config_epoch = state.config_epoch;
        if !incarnation.incarnation.container_id.is_empty() {
            return;
        }
        self.settling = true;
        let container = &pod.container.running_id;
        if container.is_empty() || self.spent_containers.contains_key(container) {
            incarnation.together_since = None;
            return;
        }
        match &incarnation.together_since {
            Some((seen, since)) if seen == container => {
                if now.duration_since(*since) >= SETTLE {
                    incarnation.incarnation.container_id.clone_from(container);
                }
            }
            _ => incarnation.together_since = Some((container.clone(), now)),
        }
    }

    /// Drops entries that no later reconcile can need.
    fn forget_settled(&mut self, observed: &Observed) {
        let present: BTreeSet<&str> = observed.pods.iter().map(|p| p.uid.as_str()).collect();
        let is_arbiter = |uid: &str| observed.arbiters.iter().any(|pod| pod.uid == uid);
        self.answering.retain(|uid, _| present.contains(uid.as_str()) || is_arbiter(uid));
        let answers: Vec<&NodeState> =
            observed.pods.iter().filter_map(|p| p.view.state()).collect();
        let complete = observed.pods.iter().all(|p| p.view.state().is_some());
        let incarnations = &self.incarnations;
        self.seen.retain(|uid, _| {
            if present.contains(uid.as_str()) {
                return true;
            }
            let Some(incarnation) = incarnations.get(uid) else { return false };
            let id = incarnation.incarnation.node_id.to_string();
            let still_exists = answers.iter().any(|state| state.node_id == id);
            let spoken_of = answers.iter().any(|state| state.peers.iter().any(|p| p.node_id == id));
            // A silent node may still list it.
            !still_exists && (spoken_of || !complete || answers.is_empty())
        });
        let gone: Vec<String> =
            self.seen.keys().filter(|uid| !present.contains(uid.as_str())).cloned().collect();
        for uid in gone.iter().take(gone.len().saturating_sub(DEPARTED_MAX)) {
            self.seen.remove(uid);
        }
        let seen = &self.seen;
        self.silent_since.retain(|uid, _| seen.contains_key(uid) || is_arbiter(uid));
        self.incarnations.retain(|uid, _| seen.contains_key(uid));
        self.spent_containers.retain(|_, uid| seen.contains_key(uid));
    }

    /// Pods that are gone. Their nodes count as silent since they were first missed.
    fn departed(&mut self, observed: &Observed) -> Vec<PodFact> {
        let present: BTreeSet<&str> = observed.pods.iter().map(|p| p.uid.as_str()).collect();
        let gone = self.seen.iter().filter(|(uid, _)| !present.contains(uid.as_str()));
        let silent_since = &mut self.silent_since;
        let mut silent = |uid: &String| {
            let since = silent_since.entry(uid.clone()).or_insert_with(Instant::now);
            NodeView::Silent { for_ms: milliseconds(since.elapsed()) }
        };
        let mut departed: Vec<PodFact> = gone
            .map(|(uid, pod)| PodFact {
                view: silent(uid),
                ready: false,
                incarnation: self
                    .incarnations
                    .get(uid)
                    .map(|incarnation| incarnation.incarnation.clone()),
                ..PodFact::clone(pod)
            })
            .collect();
        departed.sort_by(|a, b| (&a.name, &a.uid).cmp(&(&b.name, &b.uid)));
        departed
    }
}

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;
