//! Creates events for notable steps and for condition changes that need attention.
//!
//! A repeated event has exactly the same message, so that Kubernetes counts it instead of listing
//! it again.

use super::Outcome;
use crate::api::RedisClusterStatus;
use crate::conditions::ConditionType;
use crate::facts::Observed;
use crate::plan::{FailoverMode, ResizeStage, Step, slots_text};

/// One event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventNote {
    /// True for `Warning`, false for `Normal`.
    pub warning: bool,
    /// One word, for example `FailoverOrdered`.
    pub reason: String,
    /// A sentence.
    pub note: String,
}

pub(super) fn note(warning: bool, reason: &str, note: String) -> EventNote {
    EventNote { warning, reason: reason.to_owned(), note }
}

pub(super) fn events(
    standing: &RedisClusterStatus,
    status: &RedisClusterStatus,
    outcome: &Outcome,
) -> Vec<EventNote> {
    let mut events: Vec<_> = outcome.done.iter().filter_map(of_step).collect();
    events.extend(
        outcome
            .failed
            .iter()
            .map(|(step, error)| note(true, "StepFailed", format!("failed to {step}: {error}"))),
    );
    events.extend(of_primaries(standing, status));
    events.extend(of_conditions(standing, status));
    events.dedup();
    events
}

/// Reports changed primaries, because nodes also switch over and elect without the operator.
fn of_primaries(standing: &RedisClusterStatus, status: &RedisClusterStatus) -> Vec<EventNote> {
    let shards = standing.shard_status.iter().zip(&status.shard_status);
    let changed = shards
        .filter(|(old, new)| standing.formed && new.slot_count > 0 && new.primary != old.primary);
    let reported =
        changed.map(|(_, new)| format!("{} is now the primary of shard {}", new.primary, new.id));
    reported.map(|text| note(false, "PrimaryChanged", text)).collect()
}

/// Replaces node IDs in the messages with pod names, which users recognize.
pub(super) fn name_pods(events: &mut [EventNote], observed: &Observed) {
    let present = observed.pods.iter().map(|pod| (pod, ""));
    let pods = present.chain(observed.departed.iter().map(|pod| (pod, "the former ")));
    for event in events {
        for (pod, which) in pods.clone() {
            let Some(incarnation) = &pod.incarnation else { continue };
            let name = format!("{which}{}", pod.name);
            let named = event.note.replace(&incarnation.node_id.to_string(), &name);
            event.note = named.replace(&format!("{name} ({name})"), &name);
        }
    }
}

/// A warning if the finalizer was removed before the volumes were gone.
pub(super) fn of_deletion(observed: &Observed, outcome: &Outcome) -> Option<EventNote> {
    let is_let_go = observed.deleting && outcome.done.contains(&Step::RemoveFinalizer);
    let left = observed.volumes.iter().find(|volume| is_let_go && volume.deleting)?;
    let text = format!(
        "PersistentVolumeClaim {} is still in use and will be deleted with its pod",
        left.name
    );
    Some(note(true, "DeletionTimedOut", text))
}

fn of_step(step: &Step) -> Option<EventNote> {
    Some(match step {
        Step::DeclareDead { node_id, evidence, .. } => note(
            true,
            "PrimaryDead",
            format!("notified the nodes that {node_id} is dead: {evidence}"),
        ),
        Step::Failover { on, mode, primary_id, .. } => {
            let text = format!("promoting {} to replace {primary_id}", on.pod);
            match mode {
                FailoverMode::Graceful => note(false, "HandOverOrdered", text),
                FailoverMode::Force => note(true, "FailoverOrdered", text),
                FailoverMode::Takeover => note(true, "TakeoverOrdered", text),
            }
        }
        Step::Adopt { former, .. } => {
            note(false, "VolumesAdopted", format!("adopted the volumes of former cluster {former}"))
        }
        Step::DeletePod { name, why, .. } => {
            note(false, "PodReplaced", format!("deleted pod {name}: {why}"))
        }
        Step::Resize(resize) if resize.stage == ResizeStage::Finish => {
            note(false, "PodResized", format!("resized pod {} in place", resize.patch.name))
        }
        Step::ForceDeletePod { name, why, .. } => {
            note(true, "PodForceDeleted", format!("force-deleted pod {name}: {why}"))
        }
        Step::DeleteStatefulSet { name, .. } => {
            note(false, "ShardRemoved", format!("deleted StatefulSet {name}"))
        }
        Step::OrphanPods { name, .. } => {
            let text = format!("recreating StatefulSet {name} for other volumes; its pods stay");
            note(false, "StatefulSetRecreated", text)
        }
        Step::PatchStatefulSet(patch) => return super::lifecycle::event(patch),
        Step::DeleteVolume { name, .. } => {
            note(false, "VolumeDeleted", format!("deleted PersistentVolumeClaim {name}"))
        }
        Step::SetVoters { arbiters, .. } => {
            let voters = if arbiters.is_some() { "three arbiters" } else { "the primaries" };
            note(false, "VotersChanging", format!("making {voters} the voters"))
        }
        Step::Abandon { on, node_id } => note(
            true,
            "NodeAbandoned",
            format!(
                "{} goes on without {node_id}; writes that only that node has are lost",
                on.pod
            ),
        ),
        Step::AcceptLoss { on } => note(
            true,
            "DataLossAccepted",
            format!("{} goes on as the primary; writes that it lacks are lost", on.pod),
        ),
        Step::Forget { node_id, .. } => note(
            false,
            "NodeForgotten",
            format!("removed {node_id} from the cluster because it no longer exists"),
        ),
        _ => return of_slot_step(step),
    })
}

fn of_slot_step(step: &Step) -> Option<EventNote> {
    Some(match step {
        Step::MigrateSlots { source, target, .. } => {
            note(false, "SlotsMoving", format!("migrating slots from {} to {target}", source.pod))
        }
        Step::RepairSlots { on, slots, action } if action.is_final() => {
            let (pod, slots) = (&on.pod, slots.len());
            note(
                true,
                "SlotsRepaired",
                format!("repaired {slots} slots on {pod} after a manual change"),
            )
        }
        Step::CancelMigrations { source } => note(
            false,
            "MigrationCancelled",
            format!("cancelled the slot migrations from {}", source.pod),
        ),
        Step::GiveUp { node_id, .. } => note(
            true,
            "CopiesLost",
            format!(
                "{node_id} is dead and has no replica with its data; its slots will be reassigned \
                 empty"
            ),
        ),
        Step::FreeSlots { node_id, .. } => note(
            true,
            "CopiesLost",
            format!(
                "{node_id} restarted without its data and has no replica with a copy; its slots \
                 will be reassigned empty"
            ),
        ),
        Step::AddSlots { on, slots, lost: true } => {
            let slots = slots_text(slots);
            note(
                true,
                "DataLost",
                format!(
                    "reassigned slots {slots} empty to {}: no copy of their data is left",
                    on.pod
                ),
            )
        }
        Step::AddSlots { on, .. } => {
            note(false, "SlotsAssigned", format!("assigned unowned slots to {}", on.pod))
        }
        _ => return None,
    })
}

/// Events for condition changes that need attention, and for becoming ready.
fn of_conditions(standing: &RedisClusterStatus, status: &RedisClusterStatus) -> Vec<EventNote> {
    let mut events = Vec::new();
    for condition in &status.conditions {
        let before = standing.conditions.iter().find(|old| old.type_ == condition.type_);
        if before
            .is_some_and(|old| old.status == condition.status && old.reason == condition.reason)
        {
            continue;
        }
        let holds = condition.status == "True";
        let is = |kind: ConditionType| condition.type_ == kind.as_str();
        let is_alarm = is(ConditionType::DataLossRisk)
            || is(ConditionType::UpdateBlocked)
            || is(ConditionType::NoRedundancy)
            || is(ConditionType::PodsStranded)
            || is(ConditionType::DiskPressure)
            || is(ConditionType::PodsBlocked);
        let is_unsafe = is(ConditionType::MemorySafe) && !holds && condition.reason != "NoPods";
        let is_tls_broken =
            is(ConditionType::TLSReady) && !holds && condition.reason != super::tls::IN_TRANSITION;
        let is_about_copies = is(ConditionType::Durable)
            && super::durability::WARNINGS.contains(&condition.reason.as_str());
        let is_of_agent = ["EditIgnored", "SourceLostData", super::backup::INCOMPLETE]
            .contains(&condition.reason.as_str());
        if is_alarm && holds || is_of_agent || is_about_copies || is_unsafe || is_tls_broken {
            events.push(note(true, &condition.reason, condition.message.clone()));
        } else if is(ConditionType::Ready) && condition.reason == "InvalidSpec" {
            events.push(note(true, "InvalidSpec", condition.message.clone()));
        } else if is(ConditionType::Ready) && holds {
            events.push(note(
                false,
                "Ready",
                "the cluster is ready and matches its spec".to_owned(),
            ));
        }
    }
    events
}
