//! Which `maxmemory` and memory limit the nodes get, given the spec and the data that they hold.
//!
//! A node that reaches its container's limit is OOM-killed, and its replica, which holds the same
//! data, with it. So a limit always implies a `maxmemory`, and a change is applied only when it is
//! safe:
//!
//! ```text
//!   higher maxmemory     after the pods with a lower limit are replaced
//!   lower maxmemory      when every shard has answered and its data fits
//!   larger backlog       when the data fits beside it
//!   lower memory limit   when the data and the maxmemory in force fit
//! ```
//! Until then the value in force stays and the rest of the spec proceeds, so one edit can add
//! shards and shrink the pods. The annotation `holdfast.dev/evict-down-to` accepts the eviction.
//! Not known here: when pods are replaced (`rollout.rs`).

use holdfast_wire::slot::{SLOTS, SlotSet};
use holdfast_wire::state::{BootState, NodeState};

use crate::api::ANNOTATION_EVICT;
use crate::api::quantity::{self, in_mebibytes};
use crate::observed::{MemoryResources, Observed, PodFact};
use crate::resources::{Kind, backlog_in, max_memory_in, revision};
use crate::validate::{AUTO_PERCENT, SAFE_PERCENT, ValidatedCluster, percent_of};

/// A full cache reports slightly more than its `maxmemory`, since some buffers are not counted.
const SLACK_PERCENT: u64 = 102;

/// A replica may differ from its primary by this much before a switchover counts as an eviction.
const REPLICA_SLACK_PERCENT: u64 = 110;

/// The node's default `repl-backlog-size`.
const DEFAULT_BACKLOG_BYTES: u64 = 1 << 20;

/// The memory settings for this reconcile.
pub(crate) struct Settings {
    /// The spec with the settings that are safe to apply now.
    pub(crate) cluster: ValidatedCluster,
    /// `spec.maxMemory` is too close to the memory limit, and the nodes get less.
    pub(crate) is_capped: bool,
    /// A higher `maxmemory` waits for pods to be replaced.
    pub(crate) awaits_pods: bool,
    /// Why a change is held back, and the remedy.
    pub(crate) held_back: Option<String>,
    /// The spec names what is held back, so it is not met. Otherwise it is only a default.
    pub(crate) is_blocked: bool,
    /// A replaced pod would be OOM-killed, or would evict once it is primary.
    pub(crate) stops_rollout: bool,
}

/// Decides the memory settings.
pub(crate) fn settings(cluster: &ValidatedCluster, observed: &Observed) -> Settings {
    let cluster_id = observed.carried.cluster_id.as_ref().and_then(|id| id.parse().ok());
    let desired_revision = revision(cluster, cluster_id.unwrap_or(cluster.new_cluster_id));
    let (current, outdated): (Vec<&PodFact>, Vec<&PodFact>) =
        observed.pods.iter().partition(|pod| pod.revision == desired_revision);
    // A LimitRange shows only in the pods.
    let witnesses = if current.is_empty() { &outdated } else { &current };
    let limit_bytes = cluster.memory_limit_bytes().or(smallest_limit(witnesses.iter().copied()));
    let standing = standing_max_memory(observed);
    let desired = cluster.max_memory_within(limit_bytes);
    let desired = desired.or(standing.filter(|_| observed.pods.is_empty()));
    let awaits_pods =
        is_below(standing, desired) && is_below(smallest_limit(outdated.clone()), limit_bytes);
    let max_memory_bytes = if awaits_pods { standing } else { desired };
    let mut settings = Settings {
        cluster: ValidatedCluster { max_memory_bytes, ..cluster.clone() },
        is_capped: cluster.max_memory_bytes.is_some() && desired < cluster.max_memory_bytes,
        awaits_pods,
        held_back: None,
        is_blocked: false,
        stops_rollout: false,
    };
    if observed.carried.formed {
        let is_known = every_shard_answers(observed);
        settings.hold_max_memory(observed, cluster.max_memory_bytes, is_known);
        settings.hold_backlog(observed);
        settings.hold_limit(observed, is_known);
        if !outdated.is_empty() {
            settings.hold_switchover(observed);
        }
    }
    settings
}

/// `needed_bytes` is more than `room_bytes` can hold.
pub(crate) fn exceeds(needed_bytes: u64, room_bytes: u64) -> bool {
    needed_bytes > percent_of(room_bytes, SLACK_PERCENT)
}

impl Settings {
    fn hold_max_memory(&mut self, observed: &Observed, in_spec: Option<u64>, is_known: bool) {
        let standing = standing_max_memory(observed);
        let Some(desired) = self.cluster.max_memory_bytes else { return };
        if !is_below(Some(desired), standing) || self.accepts_eviction(desired) {
            return;
        }
        let size = in_mebibytes(desired);
        let Some(pod) = first_above(observed, desired) else {
            if !is_known {
                self.cluster.max_memory_bytes = standing;
                self.held_back =
                    Some(format!("maxmemory is lowered to {size} when every primary answers"));
            }
            return;
        };
        // Without a maxmemory below the limit the data would grow until the OOM kill.
        let limit = smallest_limit(&observed.pods).filter(|limit| is_below(Some(*limit), standing));
        let used = answers(observed).map(|(_, state)| state.used_bytes).max().unwrap_or_default();
        let frozen = limit.map(|limit| used.clamp(percent_of(limit, AUTO_PERCENT), limit));
        self.cluster.max_memory_bytes = frozen.or(standing);
        self.is_blocked = is_below(in_spec, self.cluster.max_memory_bytes);
        let what = format!("maxmemory is not lowered to {size}, since {pod} holds more");
        self.held_back = Some(with_remedy(&what, desired));
    }

    fn hold_backlog(&mut self, observed: &Observed) {
        let standing = config_map(observed).and_then(backlog_in).unwrap_or(DEFAULT_BACKLOG_BYTES);
        let growth = self.cluster.config.backlog_bytes().unwrap_or(0).saturating_sub(standing);
        let Some(max) = self.cluster.max_memory_bytes.filter(|_| growth > 0) else { return };
        let room = max.saturating_sub(growth);
        if let Some(pod) = first_above(observed, room).filter(|_| !self.accepts_eviction(room)) {
            self.cluster.config.live.insert("repl-backlog-size".to_owned(), standing.to_string());
            let what = format!(
                "repl-backlog-size is not raised, since it counts against maxmemory and the data \
                 of {pod} would not fit beside it"
            );
            self.block(with_remedy(&what, room));
        }
    }

    fn hold_limit(&mut self, observed: &Observed, is_known: bool) {
        let Some(limit) = self.cluster.memory_limit_bytes() else { return };
        let is_lower = |other: Option<u64>| is_below(Some(limit), other);
        let limit_of = |memory: &MemoryResources| quantity::bytes(memory.limit.as_ref()?);
        let mut templates = observed.stateful_sets.iter().map(|set| &set.memory);
        let larger = templates.find(|memory| is_lower(limit_of(memory)));
        if larger.is_none() && !observed.pods.iter().any(|pod| is_lower(pod.memory_limit_bytes)) {
            return;
        }
        let room = percent_of(limit, SAFE_PERCENT);
        let desired = self.cluster.max_memory_within(Some(limit)).unwrap_or(room);
        // Pods that cannot start with the larger limit must not wait for their own answer.
        let is_unbounded = is_known && is_below(Some(room), self.cluster.max_memory_bytes);
        let held = format!("the memory limit is not lowered to {}", in_mebibytes(limit));
        let message = match (&self.held_back, first_above(observed, room)) {
            (Some(why), _) if is_unbounded => format!("{held}: {why}"),
            (_, Some(pod)) => format!(
                "{held} until the data of {pod} is down to {}; delete keys, add shards, or keep \
                 the former limit",
                in_mebibytes(desired)
            ),
            _ => return,
        };
        if let Some(MemoryResources { request, limit }) = larger {
            let cluster = &mut self.cluster;
            for (amounts, amount) in
                [(&mut cluster.requests, request), (&mut cluster.limits, limit)]
            {
                amounts.remove("memory");
                amounts.extend(amount.clone().map(|amount| ("memory".to_owned(), amount)));
            }
        }
        self.stops_rollout = true;
        self.block(message);
    }

    /// Another version or other options can need more memory for the same keys. A replica ignores
    /// `maxmemory`, so that shows before it is promoted.
    fn hold_switchover(&mut self, observed: &Observed) {
        let Some(max) = self.cluster.max_memory_bytes else { return };
        let is_heavier = |(pod, replica): &(&PodFact, &NodeState)| {
            answers(observed).any(|(other, primary)| {
                primary.node_id == replica.primary_id
                    && other.revision != pod.revision
                    && replica.used_bytes
                        > percent_of(primary.used_bytes.max(max), REPLICA_SLACK_PERCENT)
            })
        };
        let heavier = answers(observed).filter(|(_, state)| state.link_up).find(is_heavier);
        if let Some((pod, _)) = heavier.filter(|_| !self.accepts_eviction(max)) {
            let what = format!(
                "the update is paused, since {} counts more than maxmemory ({}) for the same keys \
                 as its primary",
                pod.name,
                in_mebibytes(max)
            );
            self.stops_rollout = true;
            self.block(with_remedy(&what, max));
        }
    }

    fn accepts_eviction(&self, down_to_bytes: u64) -> bool {
        self.cluster.evict_down_to_bytes.is_some_and(|accepted| accepted <= down_to_bytes)
    }

    fn block(&mut self, message: String) {
        (self.is_blocked, self.held_back) = (true, Some(message));
    }
}

fn with_remedy(what: &str, room_bytes: u64) -> String {
    format!(
        "{what}. Give the nodes more memory, add shards or delete keys; or, to let them evict or \
         refuse writes, annotate the cluster with {ANNOTATION_EVICT}={}",
        in_mebibytes(room_bytes)
    )
}

/// Compares two bounds, of which `None` is unbounded.
fn is_below(bound: Option<u64>, other: Option<u64>) -> bool {
    bound.is_some_and(|bound| other.is_none_or(|other| bound < other))
}

fn answers(observed: &Observed) -> impl Iterator<Item = (&PodFact, &NodeState)> {
    observed.pods.iter().filter_map(|pod| Some((pod, pod.view.state()?)))
}

/// The first pod whose data does not fit into so many bytes.
fn first_above(observed: &Observed, room_bytes: u64) -> Option<&str> {
    let (pod, _) = answers(observed).find(|(_, state)| exceeds(state.used_bytes, room_bytes))?;
    Some(&pod.name)
}

/// The size of all data is known: every slot has an owner that has loaded it.
fn every_shard_answers(observed: &Observed) -> bool {
    let loaded = answers(observed).filter(|(_, state)| state.boot == BootState::Ready);
    let ranges: Vec<_> = loaded.flat_map(|(_, state)| state.slots.iter().copied()).collect();
    SlotSet::from_ranges(&ranges).len() == SLOTS
}

fn config_map(observed: &Observed) -> Option<&serde_json::Value> {
    Some(&observed.objects.iter().find(|fact| fact.kind == Kind::ConfigMap)?.live)
}

fn standing_max_memory(observed: &Observed) -> Option<u64> {
    max_memory_in(config_map(observed)?)
}

/// Bytes that each node can hold, now and as desired; `None` where nothing limits them.
pub(super) fn room_now_bytes(cluster: &ValidatedCluster, observed: &Observed) -> Option<u64> {
    let implied = || Some(percent_of(smallest_limit(&observed.pods)?, AUTO_PERCENT));
    let now = standing_max_memory(observed).or_else(implied);
    cluster.room_bytes().into_iter().chain(now).min()
}

fn smallest_limit<'a>(pods: impl IntoIterator<Item = &'a PodFact>) -> Option<u64> {
    pods.into_iter().filter_map(|pod| pod.memory_limit_bytes).min()
}
