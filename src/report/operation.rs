//! Computes the progress and the remaining time of the current operation.
//!
//! The remaining work is counted in each reconcile. The total and the start time come from the
//! previous status, so that a new operator continues with the same figures. An edit of the spec
//! resets them.

use std::collections::BTreeSet;

use holdfast_wire::slot::{SLOTS, SlotSet};
use k8s_openapi::jiff::Timestamp;

use super::conditions::{Facts, NEEDS_A_PERSON};
use super::placement::STRANDED;
use super::{Outcome, date};
use crate::api::{Operation, RebalancePolicy, RedisClusterStatus};
use crate::plan::convergence::disk_fault;
use crate::plan::topology::{Member, Topology};
use crate::plan::{WaitingFor, balance, even_shares};

/// The current operation, or `None` if there is none. `revision` is the desired pod revision.
pub(super) fn operation(
    facts: &Facts<'_, '_>,
    outcome: &Outcome,
    standing: &RedisClusterStatus,
    revision: &str,
) -> Option<Operation> {
    let (kind, plan, now_ms) = (facts.operation_kind()?, facts.plan, facts.observed.at_ms);
    let is_same_spec = standing.observed_generation == facts.cluster.generation;
    // Time spent waiting for user action says nothing about the rate of progress.
    let is_released = standing.phase == "Blocked" && facts.waiting(NEEDS_A_PERSON).is_none();
    let before =
        standing.operation.clone().filter(|_| is_same_spec && !is_released).unwrap_or_default();
    let started_at = before.started_at.parse().map(Timestamp::as_millisecond);
    let started_at_ms = started_at.unwrap_or(now_ms / 1000 * 1000);
    // Report causes that a user can act on before their consequences.
    let causes = [NEEDS_A_PERSON, &[WaitingFor::ProofOfDeath], STRANDED, &[WaitingFor::Secret]];
    let cause = causes.into_iter().find_map(|reasons| facts.waiting(reasons));
    let waited = (cause.map(ToString::to_string))
        .or_else(|| facts.standby.as_ref()?.blocker())
        .or_else(|| facts.observed.obstacles.first().map(ToString::to_string))
        .or_else(|| disk_fault(facts.topology, |_| true))
        .or_else(|| plan.waiting_on.first().map(ToString::to_string));
    let failure = outcome.failed.first().map(|(step, error)| format!("failed to {step}: {error}"));
    let moves_slots = matches!(kind, "ScaleOut" | "ScaleIn" | "Rebalance");
    // Slots also move during an import, which is a "Create".
    let migrates = moves_slots || plan.moves_slots();
    let failure = failure.or_else(|| migrates.then(|| failed_migration(facts.topology))?);
    let mut operation = Operation {
        kind: kind.to_owned(),
        step: waited.or_else(|| plan.steps.first().map(ToString::to_string)).unwrap_or_default(),
        started_at: date(started_at_ms),
        slots_total: before.slots_total,
        bytes_total: before.bytes_total,
        last_error: failure.unwrap_or_default(),
        ..Operation::default()
    };
    match kind {
        _ if moves_slots && facts.cluster.rebalance.policy == RebalancePolicy::Memory => {
            count_bytes(facts, now_ms - started_at_ms, &mut operation);
        }
        _ if moves_slots => count_slots(facts, now_ms - started_at_ms, &mut operation),
        "Update" => {
            let pods = facts.observed.pods.iter();
            let new = pods.filter(|pod| pod.revision == revision && pod.ready).count() as i32;
            let desired = facts.cluster.shards * (facts.cluster.replicas_per_shard + 1);
            operation.progress_percent = Some((100 * new / i32::from(desired)).min(100));
            if facts.waiting(NEEDS_A_PERSON).is_none() {
                let done = f64::from(new) / f64::from(desired);
                operation.eta_seconds = eta_seconds(now_ms - started_at_ms, done);
            }
        }
        _ => {}
    }
    operation.progress = operation.progress_percent.map_or_default(|n| format!("{n}%"));
    operation.eta = match operation.eta_seconds {
        Some(seconds @ ..=60) => format!("{seconds}s"),
        Some(seconds) => format!("{}m", seconds / 60),
        None => String::new(),
    };
    Some(operation)
}

/// A node accepts a migration at once, so only its list of jobs shows a failure.
fn failed_migration(topology: &Topology<'_>) -> Option<String> {
    topology.owners().find_map(|source| {
        let mut peers = BTreeSet::new();
        let jobs = source.state.migrations.iter().rev();
        let ended = jobs.filter(|job| job.outgoing && job.state != "running");
        let last = ended.filter(|job| peers.insert(&job.peer_id));
        let is_undone = |slots| SlotSet::from_ranges(slots).is_subset(&source.slots);
        last.filter(|job| job.state == "failed" && is_undone(&job.slots)).find_map(|job| {
            let target = topology.members.values().find(|it| it.state.node_id == job.peer_id)?;
            let (from, to) = (&source.pod.name, &target.pod.name);
            Some(format!("failed to move slots from {from} to {to}: {}", job.error))
        })
    })
}

fn count_slots(facts: &Facts<'_, '_>, elapsed_ms: i64, operation: &mut Operation) {
    let owners = || facts.topology.members.values().filter(|member| !member.slots.is_empty());
    let mut counts = vec![0; usize::from(facts.cluster.shards)];
    for owner in owners() {
        if let Some(count) = counts.get_mut(usize::from(owner.pod.shard)) {
            *count += owner.slots.len();
        }
    }
    let shares = even_shares(SLOTS, &counts);
    let (mut left, mut bytes_left) = (0, 0);
    for owner in owners() {
        let share = shares.get(usize::from(owner.pod.shard)).copied().unwrap_or(0);
        let surplus = owner.slots.len().saturating_sub(share);
        left += i32::from(surplus);
        bytes_left += owner.state.used_bytes / u64::from(owner.slots.len()) * u64::from(surplus);
    }
    if left > operation.slots_total {
        (operation.slots_total, operation.bytes_total) = (left, bytes_left as i64);
    }
    if operation.slots_total == 0 {
        return;
    }
    let moved = f64::from(operation.slots_total - left) + owners().map(slots_copied).sum::<f64>();
    let done = (moved / f64::from(operation.slots_total)).min(1.0);
    operation.progress_percent = Some((done * 100.0) as i32);
    operation.bytes_moved = (operation.bytes_total as f64 * done) as i64;
    if facts.plan.moves_slots() {
        operation.eta_seconds = eta_seconds(elapsed_ms, done);
    }
}

/// The progress under the policy `Memory`.
fn count_bytes(facts: &Facts<'_, '_>, elapsed_ms: i64, operation: &mut Operation) {
    let (slots, bytes) = balance::remaining(facts.cluster, facts.topology);
    if bytes as i64 > operation.bytes_total {
        (operation.slots_total, operation.bytes_total) = (slots as i32, bytes as i64);
    }
    if operation.bytes_total == 0 {
        return;
    }
    operation.bytes_moved = operation.bytes_total - bytes as i64;
    let done = operation.bytes_moved as f64 / operation.bytes_total as f64;
    operation.progress_percent = Some((done * 100.0) as i32);
    if facts.plan.moves_slots() {
        operation.eta_seconds = eta_seconds(elapsed_ms, done);
    }
}

/// How long the rest takes at the pace so far; `done` is from 0 to 1.
fn eta_seconds(elapsed_ms: i64, done: f64) -> Option<i64> {
    let seconds = (elapsed_ms.max(0) as f64 / 1000.0 * (1.0 - done).max(0.0) / done) as i64;
    // Round up, or the status would be rewritten in every reconcile.
    let grain = if seconds < 60 { 10 } else { 60 };
    (done > 0.0).then(|| (seconds / grain + 1) * grain)
}

/// The progress of this node's running migrations, in slots.
fn slots_copied(source: &Member<'_>) -> f64 {
    let jobs = source.state.migrations.iter().filter(|job| job.outgoing && job.state == "running");
    let copied = jobs.map(|job| {
        let slots = SlotSet::from_ranges(&job.slots).intersection(&source.slots).len();
        f64::from(slots) * job.keys_moved.min(job.keys_total) as f64 / job.keys_total.max(1) as f64
    });
    copied.sum()
}
