//! Finds Kubernetes' reason why a pod is not created, scheduled or started.
//!
//! Some reasons are in the pod's status. A refusal by a quota, a LimitRange or admission, and a
//! failure to provision or mount a volume, appear only in events. Events are read for objects that
//! have been stuck for a while, a few at a time, and never for a healthy cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use ::kube::Api;
use ::kube::api::ListParams;
use holdfast_wire::voters::ARBITERS;
use k8s_openapi::api::core::v1::{ContainerStatus, Pod};
use k8s_openapi::api::events::v1::Event;

use super::kube::{BRIEF_DEADLINE, within};
use crate::facts::{Observed, Obstacle, ObstacleKind, PodFact};
use crate::runtime::OperatorContext;
use crate::runtime::cache::ClusterKey;
use crate::runtime::cache::entry::version_of;

/// Every pod is briefly missing, unscheduled or starting.
const STUCK_AFTER: Duration = Duration::from_secs(8);

/// Time after which an object's events are read again.
const EVENTS_AGE_MAX: Duration = Duration::from_secs(15);

/// Stuck objects that are explained; the others usually have the same reason.
const EXPLAINED_MAX: usize = 4;

/// Characters of Kubernetes' message that are passed on.
const MESSAGE_CHARS_MAX: usize = 600;

/// An object that may be stuck.
pub(super) struct Suspect {
    kind: ObstacleKind,
    /// Its kind and name.
    about: String,
    uid: String,
    /// What its status says; without that, its events are read.
    reason: Option<String>,
}

impl Suspect {
    pub(super) fn new(kind: ObstacleKind, what: &str, name: &str, uid: &str) -> Self {
        Self { kind, about: format!("{what} {name}"), uid: uid.to_owned(), reason: None }
    }

    pub(super) fn of_pod(ctx: &OperatorContext, key: &ClusterKey, pod: &PodFact) -> Option<Self> {
        if pod.deleting || !pod.container.running_id.is_empty() && !pod.is_held_up {
            return None;
        }
        let live = ctx.shelves.pods.get(key, &pod.name)?;
        let (kind, reason) = if pod.machine.is_empty() {
            (ObstacleKind::Unschedulable, unscheduled(&live))
        } else {
            (ObstacleKind::ContainerNotRunning, not_running(&live))
        };
        Some(Self { reason, ..Self::new(kind, "Pod", &pod.name, &pod.uid) })
    }

    /// The same for a pod without a node, which is suspect until it is ready.
    pub(super) fn of_live_pod(pod: &Pod) -> Option<Self> {
        let mut conditions = pod.status.iter().flat_map(|status| &status.conditions).flatten();
        let is_ready = conditions.any(|c| c.type_ == "Ready" && c.status == "True");
        if is_ready || pod.metadata.deletion_timestamp.is_some() {
            return None;
        }
        let (name, uid) = (pod.metadata.name.as_ref()?, pod.metadata.uid.as_ref()?);
        let reason = unscheduled(pod).or_else(|| not_running(pod));
        Some(Self { reason, ..Self::new(ObstacleKind::ContainerNotRunning, "Pod", name, uid) })
    }
}

struct Stuck {
    since: Instant,
    /// The newest warning about it, and when that was read.
    event: Option<(Option<String>, Instant)>,
}

/// What is stuck, by uid.
#[derive(Default)]
pub(super) struct Obstacles(BTreeMap<(String, ObstacleKind), Stuck>);

impl Obstacles {
    /// Without `may_read`, events are taken from memory.
    pub(super) async fn refresh(
        &mut self,
        ctx: &OperatorContext,
        key: &ClusterKey,
        suspects: Vec<Suspect>,
        may_read: bool,
    ) -> Vec<Obstacle> {
        self.0.retain(|(uid, kind), _| suspects.iter().any(|s| (&s.uid, &s.kind) == (uid, kind)));
        let (mut obstacles, mut explained) = (Vec::new(), 0);
        for Suspect { kind, about, uid, reason } in suspects {
            let new = || Stuck { since: Instant::now(), event: None };
            let stuck = self.0.entry((uid.clone(), kind)).or_insert_with(new);
            if stuck.since.elapsed() < STUCK_AFTER || explained == EXPLAINED_MAX {
                continue;
            }
            explained += 1;
            let is_due = stuck.event.as_ref().is_none_or(|(_, at)| at.elapsed() >= EVENTS_AGE_MAX);
            if reason.is_none() && is_due && may_read {
                stuck.event = Some((newest_warning(ctx, key, &uid).await, Instant::now()));
            }
            if let Some(reason) = reason.or_else(|| stuck.event.clone()?.0) {
                let reason = reason.chars().take(MESSAGE_CHARS_MAX).collect();
                obstacles.push(Obstacle { kind, about, reason });
            }
        }
        obstacles
    }
}

/// Causes come before their effects: a pod is unschedulable because its claim has no volume.
pub(super) fn of_shards(
    ctx: &OperatorContext,
    key: &ClusterKey,
    observed: &Observed,
) -> Vec<Suspect> {
    let mut suspects = Vec::new();
    let positions: BTreeSet<_> = observed.pods.iter().map(|pod| (pod.shard, pod.ordinal)).collect();
    for set in observed.stateful_sets.iter().filter(|set| !set.deleting) {
        if (0..set.replicas).any(|ordinal| !positions.contains(&(set.shard, ordinal))) {
            suspects.push(Suspect::new(
                ObstacleKind::PodRefused,
                "StatefulSet",
                &set.name,
                &set.uid,
            ));
        }
    }
    for pod in &observed.pods {
        let Some(suspect) = Suspect::of_pod(ctx, key, pod) else { continue };
        let mut claims = observed.volumes.iter().filter(|claim| claim.capacity_bytes == 0);
        if let Some(claim) = claims.find(|c| (c.shard, c.ordinal) == (pod.shard, pod.ordinal)) {
            let (kind, what) = (ObstacleKind::VolumeUnavailable, "PersistentVolumeClaim");
            suspects.push(Suspect::new(kind, what, &claim.name, &claim.uid));
        }
        suspects.push(suspect);
    }
    suspects
}

pub(super) fn of_arbiters(
    ctx: &OperatorContext,
    key: &ClusterKey,
    observed: &Observed,
) -> Vec<Suspect> {
    let set = observed.arbiter_set().filter(|_| observed.arbiters.len() < ARBITERS);
    let set =
        set.map(|set| Suspect::new(ObstacleKind::PodRefused, "StatefulSet", &set.name, &set.uid));
    observed.arbiters.iter().filter_map(|pod| Suspect::of_pod(ctx, key, pod)).chain(set).collect()
}

fn sentence(reason: Option<&String>, message: Option<&String>) -> Option<String> {
    let parts: Vec<&str> = [reason, message].into_iter().flatten().map(|s| s.trim()).collect();
    (!parts.is_empty()).then(|| parts.join(": "))
}

fn unscheduled(pod: &Pod) -> Option<String> {
    let mut conditions = pod.status.as_ref()?.conditions.iter().flatten();
    let scheduled = conditions.find(|c| c.type_ == "PodScheduled" && c.status == "False")?;
    sentence(scheduled.reason.as_ref(), scheduled.message.as_ref())
}

fn not_running(pod: &Pod) -> Option<String> {
    let status = pod.status.as_ref()?;
    let containers = status.init_container_statuses.iter().chain(&status.container_statuses);
    let waiting = containers.flatten().find_map(waiting);
    waiting.or_else(|| sentence(status.reason.as_ref(), status.message.as_ref()))
}

/// `None` for the reasons that every start goes through. The pod's events explain those delays.
fn waiting(container: &ContainerStatus) -> Option<String> {
    let waiting = container.state.as_ref()?.waiting.as_ref()?;
    let reason = waiting.reason.as_ref()?;
    let last = container.last_state.as_ref().and_then(|state| state.terminated.as_ref());
    let is_explained = waiting.message.as_ref().is_some_and(|message| !message.is_empty());
    let why = match (reason.as_str(), last) {
        ("ContainerCreating" | "PodInitializing", _) if !is_explained => return None,
        ("CrashLoopBackOff", Some(last)) => {
            let how = last.reason.as_deref().unwrap_or("Error");
            format!("{reason}: last terminated with {how}, exit code {}", last.exit_code)
        }
        _ => sentence(Some(reason), waiting.message.as_ref())?,
    };
    Some(format!("container {}: {why}", container.name))
}

async fn newest_warning(ctx: &OperatorContext, key: &ClusterKey, uid: &str) -> Option<String> {
    let api: Api<Event> = Api::namespaced(ctx.client.clone(), &key.namespace);
    let about = ListParams::default().fields(&format!("regarding.uid={uid}"));
    let events = match within(BRIEF_DEADLINE, "events", api.list(&about)).await {
        Ok(events) => events.items,
        Err(error) => {
            tracing::warn!(
                %error,
                "Failed to read the events that explain why a pod does not start."
            );
            return None;
        }
    };
    // A claim without any StorageClass is reported as Normal.
    let is_warning = |event: &&Event| {
        event.type_.as_deref() == Some("Warning")
            || event.reason.as_deref() == Some("FailedBinding")
    };
    // A success after the warning ends it, and a warning that is repeated gets a new version.
    let ends_warning = |event: &&Event| event.reason.as_deref() == Some("SuccessfulCreate");
    let relevant = events.iter().filter(|event| is_warning(event) || ends_warning(event));
    let newest = relevant.max_by_key(|event| version_of(*event)).filter(is_warning)?;
    sentence(newest.reason.as_ref(), newest.note.as_ref())
}
