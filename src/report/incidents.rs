//! Records data losses and OOM kills, which stay in the status after the cluster has recovered.
//!
//! Keys are also removed by deletion, expiry, eviction and migration, so a lower count alone proves
//! nothing. All of those advance the shard's replication offset, which continues across a failover
//! and a restart from disk. A loss is a new primary process with fewer keys *and* a lower offset
//! than the previous one, or slots that the operator gives to a node without a copy. After a
//! hibernation in `snapshot` mode, the lower offset is enough. In durable mode, the nodes also
//! record each time that a shard goes on from a copy that may lack acknowledged writes.
//!
//! `status.lastServed` names the last primary process of each shard. It is updated in the same
//! write that records the loss, so each loss is recorded once, even across a restart of the
//! operator. The loss of a step is recorded when it is planned (`act/write_ahead.rs`), so a step
//! that is planned again must not count again.

use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

use super::conditions::{Judgement, no};
use super::date;
use super::events::{EventNote, note};
use crate::api::{
    ANNOTATION_ACKNOWLEDGED, Incident, Incidents, LastServed, PersistenceMode, RedisCluster,
    RedisClusterStatus,
};
use crate::facts::Observed;
use crate::plan::FailoverMode::Takeover;
use crate::plan::hibernation::written_mode;
use crate::plan::topology::{Leader, Topology};
use crate::plan::{Plan, Step, slots_text};

/// The limit in the CRD schema.
pub(crate) const RECENT_MAX: usize = 8;

/// Ends the message of a loss that is not certain.
const MAY_BE_LOST: &str = "so writes may have been lost";

/// How long a recorded loss covers its step once it is acknowledged, and otherwise.
const REPEAT_MS: [i64; 2] = [60_000, 3_600_000];

/// The steps of the plan whose loss is not in the object's status.
#[cfg(feature = "client")]
pub(crate) fn unrecorded_losses(object: &RedisCluster, seen: &Observed, plan: &Plan) -> Vec<Step> {
    let may_lose = |step: &Step| {
        matches!(step, Step::AddSlots { .. } | Step::Failover { .. } | Step::AcceptLoss { .. })
    };
    let id = seen.carried.cluster_id.as_ref().filter(|_| plan.steps.iter().any(may_lose));
    let Some(id) = id else { return Vec::new() };
    IncidentLog::new(object, seen, &Topology::new(&object.name_any(), id, seen), plan).causes
}

/// The incidents from the status, updated with the current observation.
pub(super) struct IncidentLog {
    last_served: Vec<LastServed>,
    data_losses: Incidents,
    oom_kills: Incidents,
    cluster: String,
    acknowledged_until: Option<Timestamp>,
    events: Vec<EventNote>,
    /// The steps for which a loss was added.
    causes: Vec<Step>,
}

impl IncidentLog {
    pub(super) fn new(
        object: &RedisCluster,
        observed: &Observed,
        topology: &Topology<'_>,
        plan: &Plan,
    ) -> Self {
        let standing = object.status.as_ref();
        let acknowledged = object.annotations().get(ANNOTATION_ACKNOWLEDGED);
        let mut history = Self {
            last_served: standing.map_or_default(|s| s.last_served.clone()),
            data_losses: standing.and_then(|s| s.data_losses.clone()).unwrap_or_default(),
            oom_kills: standing.and_then(|s| s.oom_kills.clone()).unwrap_or_default(),
            cluster: format!("-n {} {}", object.namespace().unwrap_or_default(), object.name_any()),
            acknowledged_until: acknowledged.and_then(|time| time.trim().parse().ok()),
            events: Vec::new(),
            causes: Vec::new(),
        };
        // The status is written rarely; the operator's own memory of the same process is newer.
        for last in &mut history.last_served {
            if let Some(newer) = observed.served.iter().find(|new| new.boot_id == last.boot_id) {
                (last.offset, last.keys) = (newer.offset, newer.keys);
            }
        }
        history.note_reassigned_slots(observed, topology, plan);
        history.note_empty_successors(observed, topology, plan);
        history.note_primaries(observed, topology, object.spec.shards);
        history.note_oom_kills(observed);
        history
    }

    /// Whether a loss of this process, whose message begins like this, was recorded lately.
    fn has_recorded(&self, seen: &Observed, boot_id: &str, beginning: &str) -> bool {
        let [lately, oldest] =
            REPEAT_MS.map(|ms| Timestamp::from_millisecond(seen.at_ms - ms).ok());
        self.data_losses.recent.iter().any(|old| {
            old.id == boot_id
                && old.message.starts_with(beginning)
                && old.at.parse().ok() > self.acknowledged_until.clamp(oldest, lately)
        })
    }

    fn note_reassigned_slots(&mut self, seen: &Observed, topology: &Topology<'_>, plan: &Plan) {
        let reassignments = plan.steps.iter().filter_map(|step| {
            let Step::AddSlots { on, slots, lost: true } = step else { return None };
            let what = format!("slots {:.200} were reassigned", slots_text(slots));
            Some((step, topology.members.get(&on.node_id)?, what))
        });
        let (recorded, new): (Vec<_>, Vec<_>) = reassignments
            .partition(|(_, member, what)| self.has_recorded(seen, &member.state.boot_id, what));
        // The other steps were recorded with these, and the list has dropped them.
        if recorded.len() >= RECENT_MAX {
            return;
        }
        for (step, member, what) in new {
            let (pod, now) = (&member.pod.name, LastServed::of(member.pod.shard, member.state));
            let before = self.replace(now.clone()).filter(|before| before.boot_id != now.boot_id);
            let had = before.map(|before| format!("; it had {} keys when last seen", before.keys));
            let how = if member.state.has_orphaned_data() {
                format!("to {pod}, which had lost nodes.conf and has {} keys", now.keys)
            } else {
                format!("empty to shard {} because no copy was left", now.shard)
            };
            let message = format!("{what} {how}{}", had.unwrap_or_default());
            self.causes.push(step.clone());
            // The step has its own event.
            record(&mut self.data_losses, incident(seen.at_ms, &now.boot_id, message));
        }
    }

    /// This cannot wait for the next observation: by then, clients may have written more to the
    /// successor than its predecessor had.
    fn note_empty_successors(&mut self, seen: &Observed, topology: &Topology<'_>, plan: &Plan) {
        for step in &plan.steps {
            let (Step::Failover { on, mode: Takeover, .. } | Step::AcceptLoss { on }) = step else {
                continue;
            };
            let Some(member) = topology.members.get(&on.node_id) else { continue };
            let now = LastServed::of(member.pod.shard, member.state);
            let has_copy = now.keys > 0 || member.has_copy();
            let had_keys = self.last_served.iter().any(|it| it.shard == now.shard && it.keys > 0);
            if had_keys
                && !has_copy
                && let Some(before) = self.replace(now.clone())
                && !self.has_recorded(seen, &now.boot_id, "shard")
            {
                self.causes.push(step.clone());
                self.note_return(seen, &on.pod, &before, &now);
            }
        }
    }

    fn note_primaries(&mut self, observed: &Observed, topology: &Topology<'_>, shards: u16) {
        let exists = |shard: i32| observed.pods.iter().any(|pod| i32::from(pod.shard) == shard);
        self.last_served.retain(|last| last.shard < i32::from(shards) || exists(last.shard));
        for shard in observed.stateful_sets.iter().map(|set| set.shard) {
            let Leader::Member(primary) = topology.leader(shard) else { continue };
            if !primary.is_serving_primary() {
                continue;
            }
            if primary.slots.is_empty() {
                // It has given its slots away, so a later shard of this number begins empty.
                self.last_served.retain(|last| last.boot_id != primary.state.boot_id);
                continue;
            }
            if primary.copies() == Some(0) {
                // After a restart, it may still leave the shard to a member with a longer log.
                continue;
            }
            let now = LastServed::of(shard, primary.state);
            let Some(before) = self.replace(now.clone()) else { continue };
            let is_behind = before.boot_id != now.boot_id && now.offset < before.offset;
            if is_behind && (now.keys < before.keys || was_to_save(observed)) {
                self.note_return(observed, &primary.pod.name, &before, &now);
            } else if !now.loss_id.is_empty() && now.loss_id != before.loss_id {
                self.note_possible_loss(observed, &primary.pod.name, &now);
            }
        }
    }

    fn note_possible_loss(&mut self, seen: &Observed, pod: &str, now: &LastServed) {
        // The promotion of an empty node is recorded before it happens.
        if self.has_recorded(seen, &now.boot_id, &format!("shard {} came back", now.shard)) {
            return;
        }
        let message = format!(
            "shard {} went on with the data of {pod}, which was not known to be in sync, {MAY_BE_LOST}",
            now.shard
        );
        self.events.push(note(true, "WritesMayBeLost", message.clone()));
        record(&mut self.data_losses, incident(seen.at_ms, &now.boot_id, message));
    }

    fn note_return(&mut self, seen: &Observed, pod: &str, before: &LastServed, now: &LastServed) {
        let cause = if was_to_save(seen) { ", and its last snapshot is missing" } else { "" };
        let message = format!(
            "shard {} came back on {pod} with {} keys; it had {} keys when last seen{cause}",
            now.shard, now.keys, before.keys
        );
        self.events.push(note(true, "DataLost", message.clone()));
        record(&mut self.data_losses, incident(seen.at_ms, &now.boot_id, message));
    }

    fn replace(&mut self, now: LastServed) -> Option<LastServed> {
        match self.last_served.binary_search_by_key(&now.shard, |last| last.shard) {
            Ok(at) => Some(std::mem::replace(&mut self.last_served[at], now)),
            Err(at) => {
                self.last_served.insert(at, now);
                None
            }
        }
    }

    fn note_oom_kills(&mut self, observed: &Observed) {
        let known = self.oom_kills.recent.clone();
        // A pod reports its last kill for its whole life, even after the list has dropped it.
        let dropped_until = known.first().filter(|_| known.len() >= RECENT_MAX).map(|old| &old.at);
        for pod in &observed.pods {
            for kill in &pod.oom_kills {
                let message =
                    format!("container {} of {} was OOM-killed", kill.container, pod.name);
                let new = incident(kill.ended.finished_at_ms, &kill.ended.id, message);
                if known.iter().all(|old| old.id != new.id) && dropped_until < Some(&new.at) {
                    self.events.push(note(true, "OOMKilled", new.message.clone()));
                    record(&mut self.oom_kills, new);
                }
            }
        }
    }

    pub(super) fn data_lost(&self) -> Judgement {
        let is_certain = |one: &Incident| !one.message.ends_with(MAY_BE_LOST);
        let mut open = self.data_losses.recent.iter().filter(|one| self.is_open(one));
        let reason = if open.any(is_certain) { "KeysLost" } else { "WritesMayBeLost" };
        match self.unacknowledged(&self.data_losses, "") {
            Some(message) => (true, reason, message),
            None => no("NoLossRecorded", "no unacknowledged data loss"),
        }
    }

    fn is_open(&self, incident: &Incident) -> bool {
        incident.at.parse().ok() > self.acknowledged_until
    }

    pub(super) fn oom_killed(&self) -> Judgement {
        let remedy = "Raise its memory limit, or for a node lower spec.maxMemory. ";
        match self.unacknowledged(&self.oom_kills, remedy) {
            Some(message) => (true, "ContainerOOMKilled", message),
            None => no("NoOOMKillRecorded", "no unacknowledged OOM kill"),
        }
    }

    fn unacknowledged(&self, incidents: &Incidents, remedy: &str) -> Option<String> {
        let last @ Incident { at, message, .. } = incidents.recent.last()?;
        self.is_open(last).then(|| {
            format!(
                "at {at}, {message}. {remedy}To clear this: kubectl annotate --overwrite \
                 rediscluster {} {ANNOTATION_ACKNOWLEDGED}={at}",
                self.cluster
            )
        })
    }

    /// Writes the log into the status, and returns the events for new incidents.
    pub(super) fn write(self, status: &mut RedisClusterStatus) -> Vec<EventNote> {
        status.last_served = self.last_served;
        status.data_losses = Some(self.data_losses).filter(|losses| losses.total > 0);
        status.oom_kills = Some(self.oom_kills).filter(|kills| kills.total > 0);
        self.events
    }
}

fn was_to_save(observed: &Observed) -> bool {
    written_mode(observed) == Some(PersistenceMode::Snapshot)
}

/// Whole seconds, so that the times sort as text.
fn incident(at_ms: i64, id: &str, message: String) -> Incident {
    Incident { at: date(at_ms / 1000 * 1000), id: id.to_owned(), message }
}

fn record(incidents: &mut Incidents, incident: Incident) {
    incidents.total = incidents.total.saturating_add(1);
    incidents.recent.push(incident);
    incidents.recent.sort_by(|a, b| a.at.cmp(&b.at));
    let surplus = incidents.recent.len().saturating_sub(RECENT_MAX);
    incidents.recent.drain(..surplus);
}
