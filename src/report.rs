//! The report stage: a pure function that computes the status, the conditions and the events.
//!
//! The same input gives the same report, so the status of an idle cluster is never rewritten. Nine
//! things come from the previous status: the transition times of conditions, the start of an
//! operation, past incidents, used consents, a pause of autoscaling, an open TLS transition, the
//! durability in force, whether a backfill began in a ready cluster, and figures that every client
//! command changes. Small changes of those figures are written only together with another change.

mod autoscaling;
mod backup;
mod bootstrap;
mod capacity;
#[cfg(feature = "client")]
mod closed_clients;
mod conditions;
mod consents;
mod credentials;
mod durability;
mod events;
mod fleet_update;
mod gitops;
mod in_force;
mod incidents;
mod indexing;
mod lifecycle;
mod migration;
mod operation;
mod phase;
mod placement;
mod standby;
mod tls;
mod verdict;
mod version_gate;

#[cfg(feature = "client")]
pub(crate) use closed_clients::{ClosedClientLog, GatewayCount};
pub use events::EventNote;
pub use fleet_update::Fleet;
#[cfg(feature = "client")]
pub(crate) use incidents::{RECENT_MAX, unrecorded_losses};
#[cfg(feature = "client")]
pub(crate) use standby::needs_user as standby_needs_user;

use holdfast_wire::slot::SLOTS;
use holdfast_wire::state::ClientMode;

use crate::api::quantity;
use crate::api::{
    Binding, Endpoints, GatewayStatus, RedisCluster, RedisClusterStatus, ReplicaStatus, SecretKey,
    ShardStatus, SlotCounts, date,
};
use crate::conditions::ConditionType;
use crate::facts::{GatewayFact, Observed};
use crate::plan::role::Role;
use crate::plan::topology::{Leader, Member, Topology};
use crate::plan::version_gate::{Gate, judge};
use crate::plan::{Plan, Step, Target, carried_after, memory, slots_text};
use crate::resources::{
    CLIENT_PORT, Kind, SENTINEL_PORT, TLS_PORT, connection_name, gateway_name, replicas_name,
    revision, sentinel_name,
};
use crate::validate::{InvalidSpec, ValidatedCluster, image};
use conditions::Facts;
use incidents::IncidentLog;
use standby::Standing;

/// The maximum number of shards that a status lists individually.
const SHARDS_NAMED_MAX: u16 = 100;

/// The results of a plan's steps.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Outcome {
    /// Steps that were carried out.
    pub done: Vec<Step>,
    /// Steps that failed, with the error in a sentence.
    pub failed: Vec<(Step, String)>,
}

/// The status and events to publish.
#[derive(Clone, Debug, PartialEq)]
pub struct Report {
    /// The whole status. It is written only when it differs from the current one.
    pub status: RedisClusterStatus,
    /// Events to publish.
    pub events: Vec<EventNote>,
}

/// Builds the report for a cluster with a valid spec.
pub fn report(
    object: &RedisCluster,
    cluster: &ValidatedCluster,
    observed: &Observed,
    plan: &Plan,
    outcome: &Outcome,
) -> Report {
    let gate = judge(cluster, observed);
    if matches!(gate, Gate::Closed { .. }) {
        return version_gate::report(object, cluster, observed, plan, outcome, &gate);
    }
    let standing = object.status.clone().unwrap_or_default();
    let Target { with_desired_memory: cluster, memory, .. } = &Target::of(cluster, observed);
    let carried = carried_after(observed, &outcome.done).clone();
    let cluster_id = carried.cluster_id.clone().unwrap_or_default();
    let topology = Topology::new(&cluster.name, &cluster_id, observed);
    let history = IncidentLog::new(object, observed, &topology, plan);
    let facts = Facts::new(memory, &history, observed, plan, outcome, &topology, gate);
    let role = Role { cluster, observed, topology: &topology, cluster_id: &cluster_id };
    let facts = facts.awaiting_backfills(&standing).with_standby(Standing::after(plan, &role));
    let facts = Facts { overdue: facts.overdue_wait(&standing), ..facts };
    let mut status = RedisClusterStatus {
        observed_generation: cluster.generation,
        backup: facts.backup_status(standing.backup.as_ref(), &cluster_id),
        bootstrap: facts.bootstrap_status(standing.bootstrap.as_ref()),
        standby: facts.standby.as_ref().map(|standby| standby.status.clone()),
        cluster_id,
        formed: carried.formed,
        template_version: carried.template_version.unwrap_or_default() as i32,
        newer_node_image: newer_node_image(object, cluster),
        node_image: carried.node_image.unwrap_or_default(),
        restart: carried.restart,
        fleet_update: standing.fleet_update.clone(),
        storage: carried.storage,
        healing_since_ms: carried.healing_since_ms,
        arbiters_by_default: carried.arbiters_by_default,
        defaults: carried.defaults,
        binding: binding(cluster, observed),
        current_epoch: current_epoch(&topology),
        slots: slot_counts(&topology),
        durability: facts.durability_status(),
        gateway: gateway_status(cluster, observed),
        indexing: facts.indexing(&standing),
        endpoints: Some(endpoints(cluster, observed, &topology)),
        volume_size: volume_size(cluster, observed),
        certificate: facts.certificate_status(),
        conditions: facts.conditions(&standing.conditions),
        phase: facts.phase(&standing).to_owned(),
        version: version_gate::version(observed),
        users: facts.users(),
        config: facts.config(),
        ..RedisClusterStatus::default()
    };
    count_shards(cluster, observed, &topology, &mut status);
    describe_revisions(cluster, observed, &mut status);
    autoscaling::write(object, &facts, outcome, &mut status);
    consents::write(object, &facts, &mut status);
    status.operation = operation::operation(&facts, outcome, &standing, &status.target_revision);
    let of_facts = role_and_conflict_events(&facts, &standing);
    let incidents = history.write(&mut status);
    keep_volatile_figures(&standing, &mut status);
    let mut events = events::events(&standing, &status, outcome);
    events.extend(incidents.into_iter().chain(of_facts));
    events.extend(backup_events(cluster, observed, outcome, [&standing, &status]));
    events.extend(events::of_deletion(observed, outcome));
    events.extend(placement::majority_event(&standing, &status));
    events::name_pods(&mut events, observed);
    Report { status, events }
}

fn role_and_conflict_events(
    facts: &Facts<'_, '_>,
    standing: &RedisClusterStatus,
) -> Vec<EventNote> {
    let is_new = |message: &String| standing.conditions.iter().all(|old| old.message != *message);
    let conflicts = facts.name_conflicts().filter(is_new);
    let of_role = facts.standby.iter().flat_map(|new| standby::events(standing, new));
    of_role.chain(conflicts.map(|message| events::note(true, "NameConflict", message))).collect()
}

fn backup_events(
    cluster: &ValidatedCluster,
    observed: &Observed,
    outcome: &Outcome,
    [old, new]: [&RedisClusterStatus; 2],
) -> Vec<EventNote> {
    let of_steps = outcome.done.iter().filter_map(|step| backup::event(step, observed));
    let cutoff_ms =
        cluster.backups.retention_ms().map_or(0, |period_ms| observed.at_ms - period_ms);
    of_steps
        .chain(backup::gap_events(old.backup.as_ref(), new.backup.as_ref(), cutoff_ms))
        .collect()
}

/// The image that a restart would switch to, or empty if it is the current one.
fn newer_node_image(object: &RedisCluster, cluster: &ValidatedCluster) -> String {
    let newer = image(&object.spec.image, &cluster.open_image.after_restart);
    if newer == cluster.image { String::new() } else { newer }
}

/// The maximum number of external addresses in the status: enough for a client's seed list.
const EXTERNAL_MAX: usize = 3;

fn endpoints(
    cluster: &ValidatedCluster,
    observed: &Observed,
    topology: &Topology<'_>,
) -> Endpoints {
    let of = |service: &str, port: u16| match observed.object(Kind::Service, service) {
        Some(_) => format!("{service}.{}.svc:{port}", cluster.namespace),
        // Another application may have that name, and would get the clients' passwords.
        None => String::new(),
    };
    let at = |port| of(&cluster.name, port);
    let tls = cluster.tls.as_ref();
    let password = cluster.password_sources.in_pods.secret(&cluster.name);
    let password: SecretKey = password.filter(|_| !cluster.is_default_disabled).unwrap_or_default();
    let external = topology.members.values().map(|member| &member.state.external);
    let external = external.filter(|address| !address.is_empty());
    let port = if tls.is_none_or(|tls| tls.plaintext_port) { CLIENT_PORT } else { TLS_PORT };
    let replicas = of(&replicas_name(&cluster.name), port);
    let gateway = cluster.gateway().map(|_| of(&gateway_name(&cluster.name), port));
    let sentinel = cluster.sentinel().map(|_| of(&sentinel_name(&cluster.name), SENTINEL_PORT));
    Endpoints {
        service: at(port),
        replicas: if cluster.mode == ClientMode::Cluster { String::new() } else { replicas },
        gateway: gateway.unwrap_or_default(),
        sentinel: sentinel.unwrap_or_default(),
        tls: tls.map_or_default(|_| at(TLS_PORT)),
        external: external.take(EXTERNAL_MAX).cloned().collect(),
        password_secret: password.name,
        password_key: password.key,
    }
}

fn gateway_status(cluster: &ValidatedCluster, observed: &Observed) -> Option<GatewayStatus> {
    cluster.gateway().map(|_| observed.gateway().map_or_default(GatewayFact::counts))
}

fn binding(cluster: &ValidatedCluster, observed: &Observed) -> Option<Binding> {
    let name = connection_name(&cluster.name);
    let mut secrets = observed.objects.iter().filter(|fact| fact.kind == Kind::Secret);
    secrets.any(|fact| fact.name == name).then_some(Binding { name })
}

fn volume_size(cluster: &ValidatedCluster, observed: &Observed) -> String {
    let sizes = observed.volumes.iter().map(|volume| volume.requested_bytes);
    let largest = sizes.max().filter(|_| cluster.storage.is_some());
    largest.map_or_default(quantity::of_bytes)
}

/// Builds the report for a cluster with an invalid spec: the validation errors, and the health
/// conditions that alerts depend on.
pub fn report_invalid(
    object: &RedisCluster,
    cluster: &ValidatedCluster,
    observed: &Observed,
    plan: &Plan,
    errors: &[InvalidSpec],
    outcome: &Outcome,
) -> Report {
    let gate = judge(cluster, observed);
    if matches!(gate, Gate::Closed { .. }) {
        return version_gate::report(object, cluster, observed, plan, outcome, &gate);
    }
    let standing = object.status.clone().unwrap_or_default();
    let texts: Vec<String> = errors.iter().map(ToString::to_string).collect();
    let generation = object.metadata.generation.unwrap_or_default();
    let ready = conditions::Verdict {
        kind: ConditionType::Ready,
        holds: false,
        reason: "InvalidSpec",
        message: texts.join("; "),
    };
    let mut status = standing.clone();
    status.observed_generation = generation;
    "Invalid".clone_into(&mut status.phase);
    status.config = in_force::config_of_invalid_spec(status.config.take(), errors);
    let summary = gitops::of_stalled(&ready);
    let (mut verdicts, mut incidents) = (vec![ready], Vec::new());
    verdicts.extend(summary);
    let (holds, reason, message) = version_gate::blocked(&gate);
    verdicts.push(conditions::Verdict { kind: ConditionType::Blocked, holds, reason, message });
    if standing.formed {
        let topology = Topology::new(&cluster.name, &standing.cluster_id, observed);
        // This spec's shard and replica counts are not applied, and may not even be readable.
        let pods = observed.stateful_sets.iter().map(|set| set.replicas).min().unwrap_or(1);
        let (shards, replicas_per_shard) =
            (existing_shards(observed) as u16, pods.saturating_sub(1));
        let mut stands = ValidatedCluster { shards, replicas_per_shard, ..cluster.clone() };
        stands.durability.mode = standing.durability.mode;
        stands.durability.min_copies = standing.durability.min_copies;
        let stands = crate::plan::durability::for_nodes(&stands, observed).0;
        let memory = memory::settings(&stands, observed);
        let history = IncidentLog::new(object, observed, &topology, plan);
        let facts = Facts::new(&memory, &history, observed, plan, outcome, &topology, gate);
        let role =
            Role { cluster, observed, topology: &topology, cluster_id: &standing.cluster_id };
        let facts = facts.with_standby(role.measured().map(|it| Standing::new(&role, it)));
        status.standby = facts.standby.as_ref().map(|standby| standby.status.clone());
        verdicts.extend(conditions::OF_HEALTH.map(|kind| facts.judge(kind)));
        // This plan does not check every risk, so finding none must not clear the condition.
        verdicts.extend(Some(facts.judge(ConditionType::DataLossRisk)).filter(|risk| risk.holds));
        if standing.durability.min_copies.is_some() {
            verdicts.push(facts.judge(ConditionType::Durable));
            status.durability = facts.durability_status();
        }
        verdicts.extend(facts.standby.is_some().then(|| facts.judge(ConditionType::Standby)));
        status.slots = slot_counts(&topology);
        status.indexing = facts.indexing(&standing);
        status.gateway = observed.gateway().map(GatewayFact::counts);
        autoscaling::write(object, &facts, outcome, &mut status);
        incidents = history.write(&mut status);
    }
    // The other conditions depend on the spec, and keep their values from the last valid one.
    let judged = conditions::merge(&standing.conditions, &verdicts, generation, observed.at_ms);
    status.conditions.retain(|old| judged.iter().all(|new| new.type_ != old.type_));
    status.conditions.splice(0..0, judged);
    keep_volatile_figures(&standing, &mut status);
    let events = [events::events(&standing, &status, outcome), incidents].concat();
    Report { status, events }
}

fn current_epoch(topology: &Topology<'_>) -> i64 {
    let epochs = topology.members.values().map(|member| member.state.current_epoch);
    i64::try_from(epochs.max().unwrap_or_default()).unwrap_or(i64::MAX)
}

fn slot_counts(topology: &Topology<'_>) -> SlotCounts {
    let members = || topology.members.values();
    let serving = members().filter(|member| member.is_serving_primary());
    let jobs = members().flat_map(|member| &member.state.migrations);
    let running = jobs.filter(|job| job.outgoing && job.state == "running");
    let slots = running.flat_map(|job| &job.slots);
    SlotCounts {
        assigned: i32::from(SLOTS - topology.unowned.len()),
        ok: serving.map(|member| i32::from(member.slots.len())).sum(),
        migrating: slots.map(|(first, last)| i32::from(*last) - i32::from(*first) + 1).sum(),
    }
}

fn count_shards(
    cluster: &ValidatedCluster,
    observed: &Observed,
    topology: &Topology<'_>,
    status: &mut RedisClusterStatus,
) {
    let sets = observed.stateful_sets.iter().filter(|set| !set.deleting);
    let existing = sets.map(|set| set.shard + 1).max().unwrap_or_default();
    let highest = existing.max(cluster.shards);
    let shards: Vec<ShardStatus> =
        (0..highest).map(|shard| describe_shard(cluster, topology, shard)).collect();
    status.shards = i32::try_from(existing_shards(observed)).unwrap_or(i32::MAX);
    let serving = shards.iter().filter(|shard| shard.slot_count > 0 && shard.health != "Down");
    status.ready_shards = serving.count() as i32;
    status.shards_ready = format!("{}/{}", status.ready_shards, cluster.shards);
    status.nodes = i32::try_from(observed.pods.len()).unwrap_or(i32::MAX);
    let ready = topology.members.values().filter(|member| is_ready(topology, member));
    status.ready_nodes = ready.count() as i32;
    let desired = u32::from(cluster.shards) * (u32::from(cluster.replicas_per_shard) + 1);
    status.nodes_ready = format!("{}/{desired}", status.ready_nodes);
    status.shard_status = shards.into_iter().take(usize::from(SHARDS_NAMED_MAX)).collect();
}

/// Shards that exist, including those whose StatefulSet is being recreated.
fn existing_shards(observed: &Observed) -> usize {
    let sets = observed.stateful_sets.iter().filter(|set| !set.deleting).map(|set| set.shard);
    let is_kept =
        |pod: &&crate::facts::PodFact| observed.carried.storage.replacing && !pod.deleting;
    let recreated = observed.pods.iter().filter(is_kept).map(|pod| pod.shard);
    sets.chain(recreated).collect::<std::collections::BTreeSet<_>>().len()
}

/// Whether the node is ready, has joined, and either owns slots or is a synced replica.
fn is_ready(topology: &Topology<'_>, member: &Member<'_>) -> bool {
    let has_joined = topology.members.len() == 1 || !member.peers.is_empty();
    let is_whole = match member.primary_id {
        Some(_) => member.is_synced(),
        None => !member.slots.is_empty(),
    };
    member.is_ready() && member.pod.ready && has_joined && is_whole
}

fn describe_shard(cluster: &ValidatedCluster, topology: &Topology<'_>, shard: u16) -> ShardStatus {
    let mut status = ShardStatus { id: i32::from(shard), ..ShardStatus::default() };
    let leader = match topology.leader(shard) {
        Leader::Member(leader) => leader,
        Leader::Absent => {
            status.in_sync_copies = cluster.durability.reported.min_copies.and(Some(0));
            "Down".clone_into(&mut status.health);
            return status;
        }
        Leader::Nobody => {
            "Joining".clone_into(&mut status.health);
            return status;
        }
    };
    status.primary.clone_from(&leader.pod.name);
    status.primary_node_id = leader.id.to_string();
    status.revision.clone_from(&leader.pod.revision);
    status.in_sync_copies = leader.copies();
    status.slot_ranges = slots_text(&leader.slots);
    status.slot_count = i32::from(leader.slots.len());
    status.keys = i64::try_from(leader.state.keys).unwrap_or(i64::MAX);
    status.used_bytes = i64::try_from(leader.state.used_bytes).unwrap_or(i64::MAX);
    let mut replicas: Vec<_> = topology.replicas_of(leader.id).collect();
    replicas.sort_by_key(|replica| (replica.pod.shard, replica.pod.ordinal));
    let synced = replicas.iter().filter(|replica| replica.is_synced()).count();
    let health = match synced {
        _ if !leader.is_serving_primary() || leader.lacks_arbiters() => "Down",
        _ if leader.copies() == Some(0) && !leader.slots.is_empty() => "Down",
        _ if shard >= cluster.shards => "Draining",
        _ if leader.slots.is_empty() => "Joining",
        0 if cluster.replicas_per_shard > 0 && replicas.is_empty() => "NoReplica",
        count if count < usize::from(cluster.replicas_per_shard) => "Syncing",
        _ => "Ok",
    };
    health.clone_into(&mut status.health);
    status.replicas = replicas
        .into_iter()
        .take(8)
        .map(|replica| ReplicaStatus {
            pod: replica.pod.name.clone(),
            node_id: replica.id.to_string(),
            synced: replica.is_synced(),
            lag_bytes: i64::try_from(replica.state.lag_bytes).unwrap_or(i64::MAX),
            zone: replica.pod.zone.clone(),
        })
        .collect();
    status
}

fn describe_revisions(
    cluster: &ValidatedCluster,
    observed: &Observed,
    status: &mut RedisClusterStatus,
) {
    let Ok(cluster_id) = status.cluster_id.parse() else { return };
    let volumes = crate::plan::storage::Change::new(cluster, observed);
    status.target_revision = volumes.approval(&revision(cluster, cluster_id));
    let first = observed.pods.first().map_or_default(|pod| pod.revision.clone());
    if observed.pods.iter().all(|pod| pod.revision == first) {
        status.current_revision = first;
    }
}

/// Keys and bytes change with every command: small changes alone are no reason to write.
fn keep_volatile_figures(standing: &RedisClusterStatus, status: &mut RedisClusterStatus) {
    let mut kept = status.clone();
    for shard in &mut kept.shard_status {
        let old = standing.shard_status.iter().find(|old| old.id == shard.id);
        let Some(old) = old else { continue };
        if is_much_the_same(old.keys, shard.keys, KEYS_GRAIN)
            && is_much_the_same(old.used_bytes, shard.used_bytes, BYTES_GRAIN)
        {
            shard.keys = old.keys;
            shard.used_bytes = old.used_bytes;
        }
        for (replica, old) in shard.replicas.iter_mut().zip(&old.replicas) {
            if is_much_the_same(old.lag_bytes, replica.lag_bytes, LAG_GRAIN) {
                replica.lag_bytes = old.lag_bytes;
            }
        }
    }
    for (last, old) in kept.last_served.iter_mut().zip(&standing.last_served) {
        // Always write the first keys, or a new operator could not detect their loss.
        let is_first = old.keys == 0 && last.keys > 0;
        if is_much_the_same(old.keys, last.keys, KEYS_GRAIN) && !is_first {
            (last.keys, last.offset) = (old.keys, old.offset);
        }
    }
    if let Some((old, new)) = standing.standby.as_ref().zip(kept.standby.as_mut()) {
        standby::keep_volatile_figures(old, new);
    }
    if kept == *standing {
        *status = kept;
    }
}

/// Differences below these are never worth a write of their own.
const KEYS_GRAIN: i64 = 10_000;
const LAG_GRAIN: i64 = 1 << 20;
const BYTES_GRAIN: i64 = 8 << 20;

/// Whether they differ by at most a quarter or by `grain`, so that the status of a filling cluster
/// is written less and less often.
fn is_much_the_same(old: i64, new: i64, grain: i64) -> bool {
    old.abs_diff(new) <= grain.max(old / 4).unsigned_abs()
}

#[cfg(test)]
mod tests;
