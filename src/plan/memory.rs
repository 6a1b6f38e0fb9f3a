//! Chooses the nodes' `maxmemory` and memory limit, from the spec and the data that they hold.
//!
//! A node that reaches its container's limit is OOM-killed, and so is its replica, which holds the
//! same data. So a limit always implies a `maxmemory`, and a change is applied only when it is
//! safe:
//!
//! ```text
//!   higher maxmemory     after the pods with a lower limit are resized or replaced
//!   lower maxmemory      when every shard has answered, and its data fits
//!   larger backlog       likewise, with room for the backlog
//!   lower memory limit   likewise, and the current maxmemory fits too
//! ```
//!
//! Until then the current value stays and the rest of the spec proceeds, so one edit can add shards
//! and shrink the pods. The annotation `holdfast.dev/evict-down-to` accepts the eviction.

use holdfast_wire::slot::{SLOTS, SlotSet};
use holdfast_wire::state::{BootState, NodeState};

use super::resize;
use crate::api::ANNOTATION_EVICT;
use crate::api::directives::SHRINK;
use crate::api::quantity::{self, in_mebibytes};
use crate::facts::{MemoryResources, Observed, PodFact};
use crate::resources::{backlog_in, max_memory_in, revision, revision_in};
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
    /// A higher `maxmemory` waits for pods to be resized or replaced.
    pub(crate) awaits_pods: bool,
    /// Why a change is held back, and the remedy.
    pub(crate) held_back: Option<String>,
    /// The held-back value is set in the spec, so the spec is not met. False for a mere default.
    pub(crate) is_blocked: bool,
    pub(crate) update_hold: UpdateHold,
    /// A check was skipped for `holdfast.dev/evict-down-to`, or that size is in force.
    pub(crate) uses_consent: bool,
}

/// How much of a rolling update must wait.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum UpdateHold {
    Nothing,
    /// An updated replica would evict once it is primary.
    Switchovers,
    /// A replaced pod would be OOM-killed.
    Everything,
}

/// Decides the memory settings.
pub(crate) fn settings(cluster: &ValidatedCluster, observed: &Observed) -> Settings {
    let cluster_id = observed.carried.cluster_id.as_ref().and_then(|id| id.parse().ok());
    let cluster_id = cluster_id.unwrap_or(cluster.new_cluster_id);
    let desired_revision = revision(cluster, cluster_id);
    let (current, outdated): (Vec<&PodFact>, Vec<&PodFact>) =
        observed.pods.iter().partition(|pod| pod.revision == desired_revision);
    // A LimitRange shows only in the pods, and so does a limit that an autoscaler has lowered.
    let limits = [cluster.memory_limit_bytes(), smallest_limit(current.iter().copied())];
    let of_outdated = smallest_limit(outdated.clone()).filter(|_| current.is_empty());
    let limit_bytes = limits.into_iter().flatten().min().or(of_outdated);
    let standing = standing_max_memory(observed);
    let desired = cluster.max_memory_within(limit_bytes);
    let desired = desired.or(standing.filter(|_| observed.pods.is_empty()));
    let awaits_pods = is_below(standing, desired)
        && (is_below(smallest_limit(outdated.clone()), limit_bytes)
            || outdated.iter().any(|pod| resize::is_unsettled(observed, pod)));
    let max_memory_bytes = if awaits_pods { standing } else { desired };
    let mut settings = Settings {
        cluster: ValidatedCluster { max_memory_bytes, ..cluster.clone() },
        is_capped: cluster.max_memory_bytes.is_some() && desired < cluster.max_memory_bytes,
        awaits_pods,
        held_back: None,
        is_blocked: false,
        update_hold: UpdateHold::Nothing,
        uses_consent: standing.is_some() && standing == cluster.evict_down_to_bytes,
    };
    if observed.carried.formed {
        let is_known = every_shard_answers(observed);
        settings.hold_max_memory(observed, cluster.max_memory_bytes, is_known);
        settings.hold_backlog(observed, is_known);
        settings.hold_limit(observed, is_known);
        if let Some(desired) = desired.filter(|_| !outdated.is_empty()) {
            settings.hold_switchover(observed, &outdated, desired);
        }
    }
    if settings.update_hold != UpdateHold::Everything
        && resize::any_shrinks_in_place(cluster, observed, &outdated)
    {
        settings.cluster.config.live.insert(SHRINK.to_owned(), "yes".to_owned());
    }
    settings.cluster.former_mode = super::persistence::former_mode(&settings.cluster, observed);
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
        let fits = || is_known && first_above(observed, desired).is_none();
        if !is_below(Some(desired), standing) || fits() || self.accepts_eviction(desired) {
            return;
        }
        self.cluster.max_memory_bytes = standing;
        let held = format!("maxmemory is not lowered to {}", in_mebibytes(desired));
        let Some(pod) = first_above(observed, desired) else {
            self.held_back = Some(self.until_known(&held, desired));
            return;
        };
        let used = answers(observed).map(|(_, state)| state.used_bytes).max().unwrap_or_default();
        match smallest_limit(&observed.pods) {
            // A LimitRange has given a new pod less than the others hold.
            Some(limit) if used > limit => {
                (self.is_blocked, self.update_hold) = (true, UpdateHold::Everything);
            }
            // Without a maxmemory below the limit the data would grow until the OOM kill.
            Some(limit) if is_known && is_below(Some(limit), standing) => {
                self.cluster.max_memory_bytes = Some(used.max(percent_of(limit, AUTO_PERCENT)));
            }
            _ => {}
        }
        self.is_blocked |= is_below(in_spec, self.cluster.max_memory_bytes);
        let what = format!("{held}, because {pod} uses more");
        self.held_back = Some(self.with_remedy(&what, desired));
    }

    fn hold_backlog(&mut self, observed: &Observed, is_known: bool) {
        let standing = config_map(observed).and_then(backlog_in).unwrap_or(DEFAULT_BACKLOG_BYTES);
        let growth = self.cluster.config.backlog_bytes().unwrap_or(0).saturating_sub(standing);
        let Some(max) = self.cluster.max_memory_bytes.filter(|_| growth > 0) else { return };
        let (room, held) = (max.saturating_sub(growth), "repl-backlog-size is not raised");
        match first_above(observed, room) {
            None if is_known => return,
            _ if self.accepts_eviction(room) => return,
            Some(pod) => {
                let why =
                    format!("it counts against maxmemory and the data of {pod} would not fit");
                self.block(self.with_remedy(&format!("{held}, because {why} beside it"), room));
            }
            None => self.held_back = Some(self.until_known(held, room)),
        }
        self.cluster.config.live.insert("repl-backlog-size".to_owned(), standing.to_string());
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
        let is_unbounded = is_known && is_below(Some(room), self.cluster.max_memory_bytes);
        let held = format!("the memory limit is not lowered to {}", in_mebibytes(limit));
        let obstacle = match (self.held_back.clone(), first_above(observed, room)) {
            (Some(why), _) if is_unbounded => Some(format!("{held}: {why}")),
            (_, Some(pod)) => Some(format!(
                "{held} until the data of {pod} is down to {}; delete keys, add shards, or keep \
                 the former limit",
                in_mebibytes(desired)
            )),
            _ if is_known || larger.is_none() || self.accepts_eviction(desired) => return,
            _ => None,
        };
        match obstacle {
            Some(message) => {
                self.update_hold = UpdateHold::Everything;
                self.block(message);
            }
            None if self.is_blocked => {}
            None => self.held_back = Some(self.until_known(&held, desired)),
        }
        if let Some(MemoryResources { request, limit }) = larger {
            let ValidatedCluster { requests, limits, .. } = &mut self.cluster;
            for (amounts, amount) in [(requests, request), (limits, limit)] {
                amounts.remove("memory");
                amounts.extend(amount.clone().map(|amount| ("memory".to_owned(), amount)));
            }
        }
    }

    /// Another version can count more memory for the same keys. A replica ignores `maxmemory`, so
    /// that shows before it is promoted and evicts. `outdated` are the pods that remain to be
    /// replaced, and `desired` is the `maxmemory` that may wait for them.
    fn hold_switchover(&mut self, observed: &Observed, outdated: &[&PodFact], desired: u64) {
        let states = || outdated.iter().filter_map(|pod| pod.view.state());
        let is_heavier = |(pod, replica): &(&PodFact, &NodeState)| {
            let mut primary = states().filter(|primary| primary.node_id == replica.primary_id);
            outdated.iter().all(|old| old.uid != pod.uid)
                && replica.link_up
                && primary.any(|primary| {
                    replica.used_bytes > percent_of(primary.used_bytes, REPLICA_SLACK_PERCENT)
                        || replica.search.lacks_memory && !primary.search.lacks_memory
                })
        };
        let heavier: Vec<_> = answers(observed).filter(is_heavier).collect();
        let above = |max: u64| heavier.iter().find(|(_, state)| exceeds(state.used_bytes, max));
        let max = self.cluster.max_memory_bytes.unwrap_or(u64::MAX);
        if heavier.is_empty() || self.accepts_eviction(max) {
            return;
        }
        let in_force = config_map(observed).map_or_default(revision_in);
        if above(max).is_some()
            || heavier.iter().any(|(_, state)| state.config_revision != in_force)
        {
            self.update_hold = self.update_hold.max(UpdateHold::Switchovers);
        }
        if let Some((pod, _)) = above(max.max(desired)) {
            let what = format!(
                "the update is paused, because {} needs more than maxmemory ({}) for the same \
                 keys as its primary",
                pod.name,
                in_mebibytes(max)
            );
            self.block(self.with_remedy(&what, max));
        } else if above(max).is_some() && states().all(|state| state.primary_id.is_empty()) {
            // Every replica has the higher limit, so an OOM kill of a primary loses nothing.
            (self.cluster.max_memory_bytes, self.awaits_pods) = (Some(desired), false);
        }
    }

    fn accepts_eviction(&mut self, down_to_bytes: u64) -> bool {
        let accepts = self.cluster.evict_down_to_bytes.is_some_and(|it| it <= down_to_bytes);
        self.uses_consent |= accepts;
        accepts
    }

    fn block(&mut self, message: String) {
        (self.is_blocked, self.held_back) = (true, Some(message));
    }

    fn with_remedy(&self, what: &str, room_bytes: u64) -> String {
        format!(
            "{what}. Give the nodes more memory, add shards or delete keys; or, to let them evict or \
             refuse writes, {}",
            self.consent(room_bytes)
        )
    }

    /// A shard that does not answer may hold any amount of data.
    fn until_known(&self, what: &str, room_bytes: u64) -> String {
        format!(
            "{what} until every primary responds. If its pods cannot start without the change, {}",
            self.consent(room_bytes)
        )
    }

    fn consent(&self, room_bytes: u64) -> String {
        let (size, generation) = (in_mebibytes(room_bytes), self.cluster.generation);
        format!("annotate the cluster with {ANNOTATION_EVICT}={size}@{generation}")
    }
}

/// Compares two bounds, of which `None` is unbounded.
pub(super) fn is_below(bound: Option<u64>, other: Option<u64>) -> bool {
    bound.is_some_and(|bound| other.is_none_or(|other| bound < other))
}

fn answers(observed: &Observed) -> impl Iterator<Item = (&PodFact, &NodeState)> {
    observed.pods.iter().filter_map(|pod| Some((pod, pod.view.state()?)))
}

/// The first pod whose data does not fit into `room_bytes`.
fn first_above(observed: &Observed, room_bytes: u64) -> Option<&str> {
    let (pod, _) = answers(observed).find(|(_, state)| exceeds(state.used_bytes, room_bytes))?;
    Some(&pod.name)
}

/// The size of all data is known: every slot has an owner that has loaded and indexed it. An index
/// that has stopped above `maxmemory` already shows that nothing smaller fits.
fn every_shard_answers(observed: &Observed) -> bool {
    let loaded = answers(observed).filter(|(_, state)| {
        state.boot == BootState::Ready && (state.search.backfills == 0 || state.search.lacks_memory)
    });
    let ranges: Vec<_> = loaded.flat_map(|(_, state)| state.slots.iter().copied()).collect();
    SlotSet::from_ranges(&ranges).len() == SLOTS
}

pub(super) fn config_map(observed: &Observed) -> Option<&serde_json::Value> {
    Some(&observed.config_map()?.live)
}

pub(crate) fn standing_max_memory(observed: &Observed) -> Option<u64> {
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
