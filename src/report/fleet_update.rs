//! Decides when a cluster takes the operator's default node image (ADR 64).
//!
//! ```text
//!   Skipped <──> Waiting <──> Starting ──> Updating ──> Updated
//!                                             └─> Failed ──┘
//! ```
//!
//! The write that stores `Updating` also changes `status.nodeImage`, and the planner does the rest.
//! Health comes from the report of this very reconcile, never from a stored `Ready`.
//!
//! One write would not do, because it could land after a new leader has counted the updates:
//!
//! - A late `Starting` changes no image, and the turn is checked again before `Updating`.
//! - A late `Updating` follows a stored `Starting`, which every later leader counts.
//! - Each write to or from the first three states names a resource version, so it undoes no start.

use std::collections::BTreeMap;

use kube::ResourceExt;

use super::verdict::{Verdict, merge};
use super::{Report, events::note};
use crate::api::FleetUpdateState::{Failed, Skipped, Starting, Updated, Updating, Waiting};
use crate::api::{
    ANNOTATION_SKIP_FLEET_UPDATES, FleetUpdateStatus, Image, RedisCluster, RedisClusterStatus,
    ms_of, second_of,
};
use crate::conditions::ConditionType;
use crate::facts::{BackupFacts, Observed, VersionRecord};
use crate::resources::agent_name;
use crate::validate::{FleetSettings, ValidatedCluster};

/// A cluster joins only updates that began this recently: two reconciles of an idle cluster. So one
/// that hangs stops the others long before its timeout.
const BATCH_MS: i64 = 30_000;

/// Each of these fails an update at once.
const ALARMS: [ConditionType; 3] =
    [ConditionType::DataLost, ConditionType::OOMKilled, ConditionType::Stalled];

/// What one leader knows about the updates of all clusters.
#[derive(Clone, Debug, Default)]
pub struct Fleet {
    settings: FleetSettings,
    /// Those that have a turn or may have one, by namespace and name.
    turns: BTreeMap<(String, String), FleetUpdateStatus>,
    is_listed: bool,
}

impl Fleet {
    /// It starts no update before [`Self::list`].
    pub fn new(settings: FleetSettings) -> Self {
        Self { settings, ..Self::default() }
    }

    /// Takes over the turns that earlier leaders have given.
    pub fn list<'a>(&mut self, all: impl IntoIterator<Item = &'a RedisCluster>) {
        all.into_iter().for_each(|object| self.count(object, None));
        self.is_listed = true;
    }

    /// Ends the turns of deleted clusters.
    pub(crate) fn retain(&mut self, exists: impl Fn(&str, &str) -> bool) {
        self.turns.retain(|(namespace, name), _| exists(namespace, name));
    }

    /// Adds the next state of the cluster's update to its report.
    pub fn advance(
        &mut self,
        object: &RedisCluster,
        cluster: &ValidatedCluster,
        observed: &Observed,
        report: &mut Report,
    ) {
        self.turns.remove(&key(object));
        let (old, status) = (stored(object), &mut report.status);
        let subject = Subject { object, cluster, observed, status };
        let new = match old {
            // An update by an earlier operator cannot go on, and says nothing about this image.
            _ if subject.has_inherited_old_nodes() => self.offer(&subject),
            Some(old) if matches!(old.state, Updating | Failed) => self.follow(&subject, old),
            _ => self.offer(&subject),
        };
        self.count(object, new.as_ref());
        if let Some(new) = new.as_ref().filter(|it| Some(it.state) != old.map(|old| old.state)) {
            let reason = match new.state {
                Updating => Some("FleetUpdateStarted"),
                Failed => Some("FleetUpdateFailed"),
                Updated => Some("FleetUpdateCompleted"),
                Skipped | Waiting | Starting => None,
            };
            report
                .events
                .extend(reason.map(|it| note(new.state == Failed, it, new.message.clone())));
            if new.state == Updating {
                pin(status, new, observed.at_ms);
            }
        }
        status.fleet_update = new;
    }

    /// Whether this status may be written only to this version of the object.
    pub fn needs_version(object: &RedisCluster, status: &RedisClusterStatus) -> bool {
        let mut both = stored(object).into_iter().chain(&status.fleet_update);
        both.any(|it| matches!(it.state, Skipped | Waiting | Starting))
    }

    /// A turn begins before its write, and ends only once that is stored.
    fn count(&mut self, object: &RedisCluster, new: Option<&FleetUpdateStatus>) {
        let mut both = new.into_iter().chain(stored(object));
        let turn = both.find(|it| matches!(it.state, Starting | Updating | Failed));
        self.turns.extend(turn.map(|turn| (key(object), turn.clone())));
    }

    /// For a cluster that is not being updated.
    fn offer(&self, subject: &Subject<'_>) -> Option<FleetUpdateStatus> {
        let (from, to) = (&subject.status.node_image, &subject.cluster.open_image.after_restart);
        let (old, now_ms) = (stored(subject.object), subject.observed.at_ms);
        if !self.settings.fleet_updates || subject.has_own_image() || from.is_empty() || from == to
        {
            return old.filter(|old| old.state == Updated && old.image == *from).cloned();
        }
        let (state, message) = if subject.has_inherited_old_nodes() {
            (Skipped, "its nodes are too old; see the condition Blocked".to_owned())
        } else if let Some(change) = self.settings.missing_consent(from, to) {
            let remedy = format!("add {change} to the chart value fleetUpdates.acceptChanges");
            (Skipped, format!("{to} is not the next version after {from}; to allow it, {remedy}"))
        } else if let Some(why) = subject.exemption().or_else(|| subject.defect()) {
            (Skipped, why)
        } else if let Some(why) = self.delay(now_ms) {
            (Waiting, why.to_owned())
        } else {
            let has_turn = old.is_some_and(|old| old.state == Starting);
            (if has_turn { Updating } else { Starting }, format!("replacing {from} with {to}"))
        };
        let (image, previous_image) = (to.clone(), from.clone());
        let started_at = (state == Updating).then(|| second_of(now_ms));
        let ready_since = None;
        Some(FleetUpdateStatus { state, message, image, previous_image, started_at, ready_since })
    }

    /// The texts name no other cluster, or each turn would rewrite the status of all that wait.
    fn delay(&self, now_ms: i64) -> Option<&'static str> {
        let is_old = |it: &FleetUpdateStatus| age_ms(it.started_at.as_ref(), now_ms) > BATCH_MS;
        if !self.is_listed {
            Some("the operator cannot list every watched namespace yet; check its log")
        } else if self.turns.values().any(|turn| turn.state == Failed) {
            Some("updates have stopped at a cluster whose status.fleetUpdate.state is Failed")
        } else if !self.settings.is_in_window(now_ms) {
            Some("waiting for the maintenance window")
        } else {
            let waits = self.turns.len() >= usize::from(self.settings.fleet_max_concurrent)
                || self.turns.values().any(is_old);
            waits.then_some("waiting for the clusters whose status.fleetUpdate.state is Updating")
        }
    }

    /// Also while updates are turned off, so that turning them on again forgets no failure.
    fn follow(&self, subject: &Subject<'_>, old: &FleetUpdateStatus) -> Option<FleetUpdateStatus> {
        let (cluster, now_ms) = (subject.cluster, subject.observed.at_ms);
        // Its health then says nothing about the image that the next cluster would get.
        let is_rolled_back = cluster.image != cluster.open_image.now;
        let is_withdrawn = cluster.open_image.now != cluster.open_image.after_restart;
        if old.state == Failed && (subject.has_opted_out() || is_rolled_back && is_withdrawn) {
            return None;
        }
        let has_lasted = |since, seconds| age_ms(since, now_ms) >= i64::from(seconds) * 1000;
        let mut new = FleetUpdateStatus { image: cluster.open_image.now.clone(), ..old.clone() };
        let rollback = is_rolled_back.then(|| "spec.image overrides it".to_owned());
        if let Some(why) = rollback.or_else(|| subject.defect()) {
            new.ready_since = None;
            let is_late = has_lasted(old.started_at.as_ref(), self.settings.fleet_timeout_seconds);
            if is_late || is_rolled_back || subject.alarm().is_some() {
                new.state = Failed;
                new.message = format!(
                    "the update from {} to {} has failed: {why}. No other cluster starts until \
                     this one is healthy with the default image, or has the annotation \
                     {ANNOTATION_SKIP_FLEET_UPDATES}",
                    new.previous_image, new.image
                );
            }
        } else {
            new.ready_since.get_or_insert_with(|| second_of(now_ms));
            if has_lasted(old.ready_since.as_ref(), self.settings.fleet_min_ready_seconds) {
                (new.state, new.message) = (Updated, format!("updated to {}", new.image));
            }
        }
        Some(new)
    }
}

/// One cluster, with the status that this reconcile has computed.
struct Subject<'a> {
    object: &'a RedisCluster,
    cluster: &'a ValidatedCluster,
    observed: &'a Observed,
    status: &'a RedisClusterStatus,
}

impl Subject<'_> {
    fn has_own_image(&self) -> bool {
        !matches!(self.object.spec.image, Image { repository: None, tag: None, digest: None, .. })
    }

    fn has_inherited_old_nodes(&self) -> bool {
        ConditionType::Blocked.is_true(&self.status.conditions)
            && !VersionRecord::of(Some(self.status)).has_passed
    }

    fn has_opted_out(&self) -> bool {
        self.object.annotations().get(ANNOTATION_SKIP_FLEET_UPDATES).is_some_and(|it| it != "false")
    }

    /// Why its update needs a person.
    fn exemption(&self) -> Option<String> {
        let why = if self.has_opted_out() {
            &format!("it has the annotation {ANNOTATION_SKIP_FLEET_UPDATES}")
        } else if self.cluster.replicas_per_shard == 0 {
            "it has no replica to switch over to"
        } else if self.cluster.min_copies_warning().is_some() {
            "spec.durability.minCopies would reject writes while a pod is replaced"
        } else if self.cluster.approved.is_some() {
            "spec.update.primary is Supervised"
        } else if !self.cluster.fenced.is_empty() {
            "a pod is fenced"
        } else {
            return None;
        };
        Some(format!("{why}; change that, or update it with kubectl holdfast restart"))
    }

    fn alarm(&self) -> Option<ConditionType> {
        ALARMS.into_iter().find(|kind| kind.is_true(&self.status.conditions))
    }

    /// Why it is not healthy. `Ready` covers the gateway, but not the agents.
    fn defect(&self) -> Option<String> {
        let Self { cluster, observed, status, .. } = self;
        let runs = |facts: &BackupFacts| {
            facts.agent.as_ref().is_some_and(|agent| !agent.is_outdated && agent.state.is_some())
        };
        let lacks_arbiter = observed.arbiters.iter().any(|pod| !pod.ready || pod.deleting);
        Some(if let Some(alarm) = self.alarm() {
            format!("the condition {} is True", alarm.as_str())
        } else if status.phase != "Ready" {
            format!("its phase is {}", status.phase)
        } else if status.current_revision != status.target_revision || lacks_arbiter {
            "a pod is outdated or not ready".to_owned()
        } else if agent_name(cluster).is_some() && !runs(&observed.backups)
            || cluster.standby.followed().is_some() && !runs(&observed.standby_agent)
        {
            "an agent's pod is outdated or does not respond".to_owned()
        } else {
            return None;
        })
    }
}

/// Changes the image, and withdraws what the status has said about the former one.
fn pin(status: &mut RedisClusterStatus, update: &FleetUpdateStatus, now_ms: i64) {
    status.node_image.clone_from(&update.image);
    status.newer_node_image.clear();
    status.target_revision.clear();
    "Updating".clone_into(&mut status.phase);
    let (kind, message) = (ConditionType::Ready, update.message.clone());
    let verdict = Verdict { kind, holds: false, reason: "NotConverged", message };
    status.conditions.retain(|old| old.type_ != kind.as_str());
    status.conditions.splice(..0, merge(&[], &[verdict], status.observed_generation, now_ms));
}

fn stored(object: &RedisCluster) -> Option<&FleetUpdateStatus> {
    object.status.as_ref()?.fleet_update.as_ref()
}

fn key(object: &RedisCluster) -> (String, String) {
    (object.namespace().unwrap_or_default(), object.name_any())
}

fn age_ms(since: Option<&String>, now_ms: i64) -> i64 {
    since.and_then(|time| ms_of(time)).map_or(0, |at_ms| now_ms - at_ms)
}
