//! Formats the output of `kubectl holdfast status`. Pure.
//!
//! `figures.rs` supplies keys, memory and lag. Everything else comes from the object's status.

use std::fmt::Write as _;

use kube::ResourceExt;

use super::figures::{Current, has_figures};
use super::table::{Cell, Tone, bar, bytes, cell, paint, plain, table};
use crate::api::{Endpoints, Operation, RedisCluster, RedisClusterStatus, ShardStatus};
use crate::conditions::ConditionType;

/// The tone of `status.phase`.
fn of_phase(phase: &str) -> Tone {
    match phase {
        "Ready" => Tone::Good,
        "Blocked" | "Invalid" | "Degraded" => Tone::Bad,
        _ => Tone::Busy,
    }
}

fn phase(status: &RedisClusterStatus) -> Cell {
    let phase = if status.phase.is_empty() { "Pending" } else { &status.phase };
    cell(phase, of_phase(phase))
}

/// A figure that comes from these pods. An asterisk marks it if any of them did not supply it.
fn figure<'a>(
    value: impl ToString,
    pods: impl IntoIterator<Item = &'a String>,
    current: &Current,
) -> Cell {
    let is_stale = pods.into_iter().any(|pod| current.stale.contains_key(pod));
    if is_stale { cell(value.to_string() + "*", Tone::Busy) } else { plain(value) }
}

/// A line for each cluster.
pub(super) fn overview(clusters: &[Current], with_namespace: bool, colours: bool) -> String {
    let mut header =
        vec!["NAME", "STATUS", "SHARDS", "NODES", "SLOTS", "KEYS", "MEMORY", "OPERATION"];
    let has_role = |current: &Current| current.cluster.status.iter().any(|it| it.standby.is_some());
    let with_role = clusters.iter().any(has_role);
    if with_role {
        header.insert(2, "ROLE");
    }
    if with_namespace {
        header.insert(0, "NAMESPACE");
    }
    let row = |current: &Current| {
        let cluster = &current.cluster;
        let status = cluster.status.clone().unwrap_or_default();
        let keys: i64 = status.shard_status.iter().map(|shard| shard.keys).sum();
        let used: i64 = status.shard_status.iter().map(|shard| shard.used_bytes).sum();
        let primaries = || status.shard_status.iter().map(|shard| &shard.primary);
        let now = status.operation.as_ref().map_or_default(in_short);
        let mut row = vec![
            plain(cluster.name_any()),
            phase(&status),
            plain(&status.shards_ready),
            plain(&status.nodes_ready),
            plain(status.slots.assigned),
            figure(keys, primaries(), current),
            figure(bytes(used.unsigned_abs()), primaries(), current),
            plain(now),
        ];
        if with_role {
            row.insert(2, plain(format!("{:?}", status.standby.unwrap_or_default().stage)));
        }
        if with_namespace {
            row.insert(0, plain(cluster.namespace().unwrap_or_default()));
        }
        row
    };
    table(&header, &clusters.iter().map(row).collect::<Vec<_>>(), colours)
}

/// `ScaleOut 42%, 40s left`.
fn in_short(operation: &Operation) -> String {
    let mut text = operation.kind.clone();
    if !operation.progress.is_empty() {
        let _ = write!(text, " {}", operation.progress);
    }
    if !operation.eta.is_empty() {
        let _ = write!(text, ", {} left", operation.eta);
    }
    text
}

/// `ScaleOut [####......] 42%, 40s left: cache-0-0: slots move to cache-3-0`.
pub(super) fn in_one_line(status: &RedisClusterStatus) -> String {
    let Some(operation) = &status.operation else {
        return if status.phase.is_empty() { "Pending".to_owned() } else { status.phase.clone() };
    };
    let mut text = operation.kind.clone();
    if let Some(percent) = operation.progress.strip_suffix('%').and_then(|p| p.parse().ok()) {
        let _ = write!(text, " {} {percent}%", bar(percent));
    }
    if !operation.eta.is_empty() {
        let _ = write!(text, ", {} left", operation.eta);
    }
    if operation.step.is_empty() { text } else { format!("{text}: {}", operation.step) }
}

/// The details of one cluster: its state, the conditions that need attention, and its shards.
pub(super) fn whole(current: &Current, verbose: bool, colours: bool) -> String {
    let cluster = &current.cluster;
    let Some(status) = cluster.status.as_ref().filter(|s| s.observed_generation >= 0) else {
        return format!(
            "{} has no status yet. Check that the operator is running and watches namespace {}.\n",
            cluster.name_any(),
            cluster.namespace().unwrap_or_default()
        );
    };
    let head = phase(status);
    let mut text = format!(
        "{}  {}  {} shards, {} nodes, {} of 16384 slots\n",
        cluster.name_any(),
        paint(&head.text, head.tone, colours),
        status.shards_ready,
        status.nodes_ready,
        status.slots.assigned
    );
    if status.observed_generation != cluster.metadata.generation.unwrap_or_default() {
        text += "The operator has not processed the latest spec yet.\n";
    }
    if let Some(operation) = &status.operation {
        let _ = writeln!(text, "{}", in_one_line(status));
        if !operation.last_error.is_empty() {
            let _ = writeln!(text, "{}", paint(&operation.last_error, Tone::Bad, colours));
        }
    }
    for (label, line) in super::backup::summary(status) {
        let _ = writeln!(text, "{label}: {line}");
    }
    text += &(super::standby::summary(cluster) + &super::durability::summary(&status.durability));
    text += &(indexing(status) + &conditions(status, verbose, colours));
    if let Some(endpoints) = &status.endpoints {
        let user = &cluster.spec.auth.default_user;
        let login = match endpoints.password_secret.as_str() {
            "" if user.no_password => "no password".to_owned(),
            "" if user.password_file.is_some() => "password from a mounted file".to_owned(),
            "" => "as a user of spec.auth.users".to_owned(),
            secret => format!("password in Secret {secret} (key {})", endpoints.password_key),
        };
        let service = if endpoints.service.is_empty() { "no Service" } else { &endpoints.service };
        let _ = writeln!(text, "Clients: {service}, {login}");
        if !endpoints.replicas.is_empty() {
            let _ = writeln!(text, "Standalone mode; reads from replicas: {}", endpoints.replicas);
        }
        text += &gateway_and_sentinel(cluster, status, endpoints);
        if let Some(binding) = &status.binding {
            let _ = writeln!(text, "Connection Secret: {}", binding.name);
        }
        if !endpoints.external.is_empty() {
            let _ = writeln!(text, "External clients: {}", endpoints.external.join(", "));
        }
    }
    if let Some(certificate) = &status.certificate {
        let _ = writeln!(text, "TLS: the certificate is valid until {}", certificate.not_after);
    }
    text += &images(cluster, status);
    text.push('\n');
    text + &shards(&status.shard_status, current, verbose, colours)
}

fn images(cluster: &RedisCluster, status: &RedisClusterStatus) -> String {
    let mut text = String::new();
    if !status.node_image.is_empty() && status.current_revision == status.target_revision {
        let image = crate::validate::image(&cluster.spec.image, &status.node_image);
        let _ = writeln!(text, "Every pod runs {image}");
    }
    if let Some(update) = &status.fleet_update {
        let _ = writeln!(text, "Fleet update: {:?}: {}", update.state, update.message);
    }
    if !status.newer_node_image.is_empty() {
        let _ = writeln!(
            text,
            "A newer node image is available: {}. Run kubectl holdfast restart {} to roll it out.",
            status.newer_node_image,
            cluster.name_any()
        );
    }
    text
}

/// A line for each node that is building search indexes.
fn indexing(status: &RedisClusterStatus) -> String {
    let mut text = String::new();
    for node in &status.indexing {
        let (pod, count, percent) = (&node.pod, node.backfills, node.backfill_percent);
        let indexes = if count == 1 { "index" } else { "indexes" };
        let backfill = (count > 0).then(|| format!("is building {count} {indexes} ({percent}%)"));
        let backlog = (node.vector_backlog > 0)
            .then(|| format!("has about {} vectors queued for its graphs", node.vector_backlog));
        let parts: Vec<String> = backfill.into_iter().chain(backlog).collect();
        let _ = writeln!(text, "Search: {pod} {}", parts.join(" and "));
    }
    text
}

fn gateway_and_sentinel(
    cluster: &RedisCluster,
    status: &RedisClusterStatus,
    endpoints: &Endpoints,
) -> String {
    let mut text = String::new();
    if let (Some(desired), Some(pods)) = (&cluster.spec.gateway, status.gateway) {
        let (address, ready) = (&endpoints.gateway, pods.ready_replicas);
        let _ = writeln!(text, "Gateway: {address}, {ready}/{} pods ready", desired.replicas);
    }
    if let Some(sentinel) =
        cluster.spec.sentinel.as_ref().filter(|_| !endpoints.sentinel.is_empty())
    {
        let _ = writeln!(
            text,
            "Sentinel: {}, master name {}",
            endpoints.sentinel, sentinel.master_name
        );
    }
    text
}

/// The unhealthy conditions, or all of them with `verbose`.
fn conditions(status: &RedisClusterStatus, verbose: bool, colours: bool) -> String {
    let mut text = String::new();
    for condition in &status.conditions {
        let is_good = ConditionType::ALL
            .iter()
            .find(|kind| kind.as_str() == condition.type_)
            .and_then(|kind| kind.healthy_status())
            .is_none_or(|healthy| healthy == (condition.status == "True"));
        let is_good = is_good && condition.reason != "NoSpareCopy";
        // These two mostly repeat the message of another condition.
        let is_summary = matches!(&*condition.type_, "Reconciling" | "Stalled")
            && condition.reason != "NoProgress";
        if (is_good || is_summary) && !verbose {
            continue;
        }
        let tone = if is_good { Tone::Good } else { Tone::Busy };
        let head = format!("{}={} {}", condition.type_, condition.status, condition.reason);
        let _ = writeln!(text, "  {}: {}", paint(&head, tone, colours), condition.message);
    }
    text
}

fn shards(shards: &[ShardStatus], current: &Current, verbose: bool, colours: bool) -> String {
    let mut header =
        vec!["SHARD", "HEALTH", "PRIMARY", "REPLICAS", "SLOTS", "KEYS", "MEMORY", "LAG"];
    let has_copies = shards.iter().any(|shard| shard.in_sync_copies.is_some());
    header.extend(has_copies.then_some("COPIES"));
    if verbose {
        header.push("RANGES");
    }
    let row = |shard: &ShardStatus| {
        let tone = match shard.health.as_str() {
            "Ok" => Tone::Good,
            "Down" => Tone::Bad,
            _ => Tone::Busy,
        };
        let replica = |replica: &crate::api::ReplicaStatus| {
            let name = &replica.pod;
            if replica.synced { name.clone() } else { format!("{name} (syncing)") }
        };
        let replicas: Vec<String> = shard.replicas.iter().map(replica).collect();
        let of_primary = |text: String| {
            if has_figures(shard) { figure(text, [&shard.primary], current) } else { plain("-") }
        };
        let lag = shard.replicas.iter().map(|replica| replica.lag_bytes.unsigned_abs()).max();
        let replica_pods = shard.replicas.iter().map(|replica| &replica.pod);
        let mut row = vec![
            plain(shard.id),
            cell(&shard.health, tone),
            plain(&shard.primary),
            plain(replicas.join(", ")),
            plain(shard.slot_count),
            of_primary(shard.keys.to_string()),
            of_primary(bytes(shard.used_bytes.unsigned_abs())),
            lag.map_or(plain("-"), |lag| figure(bytes(lag), replica_pods, current)),
        ];
        row.extend(has_copies.then(|| shard.in_sync_copies.map_or(plain("-"), plain)));
        if verbose {
            row.push(plain(&shard.slot_ranges));
        }
        row
    };
    table(&header, &shards.iter().map(row).collect::<Vec<_>>(), colours)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn cluster() -> Current {
        let condition = |kind: &str, status: &str, reason: &str| {
            json!({
                "type": kind, "status": status, "reason": reason, "message": "why",
                "lastTransitionTime": "2026-12-18T00:00:00Z",
            })
        };
        let cluster = serde_json::from_value(json!({
            "apiVersion": "holdfast.dev/v1alpha1", "kind": "RedisCluster",
            "metadata": {"name": "cache", "namespace": "shop", "generation": 2},
            "spec": {"shards": 2},
            "status": {
                "observedGeneration": 2, "phase": "Scaling", "shardsReady": "1/2",
                "nodesReady": "3/4", "slots": {"assigned": 16384},
                "conditions": [
                    condition("Ready", "False", "NotConverged"),
                    condition("Paused", "False", "NotPaused"),
                ],
                "operation": {"type": "ScaleOut", "progress": "40%", "eta": "20s",
                    "step": "slots move"},
                "shardStatus": [{
                    "id": 0, "primary": "cache-0-0", "slotCount": 16384, "keys": 7,
                    "usedBytes": 2048, "health": "Ok",
                    "replicas": [{"pod": "cache-0-1", "synced": false}],
                }],
            },
        }));
        Current { cluster: cluster.unwrap(), stale: [].into() }
    }

    #[test]
    fn what_goes_on_is_reported_and_what_is_as_it_should_be_is_not() {
        let text = whole(&cluster(), false, false);
        assert!(text.starts_with("cache  Scaling  1/2 shards, 3/4 nodes, 16384 of 16384 slots\n"));
        assert!(text.contains("ScaleOut [########............] 40%, 20s left: slots move\n"));
        assert!(text.contains("Ready=False NotConverged: why\n"), "{text}");
        assert!(!text.contains("Paused"), "{text}");
        assert!(text.contains("cache-0-1 (syncing)"), "{text}");
        assert!(whole(&cluster(), true, false).contains("Paused=False NotPaused"));
    }

    #[test]
    fn durable_mode_adds_a_line_and_a_column() {
        let mut current = cluster();
        assert!(!whole(&current, false, false).contains("COPIES"));
        let status = current.cluster.status.as_mut().unwrap();
        status.durability.mode = crate::api::DurabilityMode::Sync;
        (status.durability.min_copies, status.durability.since) = (Some(1), "noon".to_owned());
        status.shard_status[0].in_sync_copies = Some(2);
        let text = whole(&current, false, false);
        assert!(text.contains("Durability: Sync since noon, minCopies 1\n"), "{text}");
        assert!(text.contains("COPIES\n") && text.ends_with(" 2\n"), "{text}");
    }

    #[test]
    fn the_gateway_and_sentinel_have_a_line_each() {
        let mut current = cluster();
        let spec = json!({"shards": 1, "gateway": {}, "sentinel": {"enabled": true}});
        let status = json!({
            "gateway": {"readyReplicas": 1},
            "endpoints": {"gateway": "g:6379", "sentinel": "s:26379"},
        });
        current.cluster.spec = serde_json::from_value(spec).unwrap();
        current.cluster.status = serde_json::from_value(status).unwrap();
        let text = whole(&current, false, false);
        let expected = "Gateway: g:6379, 1/2 pods ready\nSentinel: s:26379, master name mymaster\n";
        assert!(text.contains(expected), "{text}");
    }

    #[test]
    fn each_node_that_builds_indexes_has_a_line() {
        let mut current = cluster();
        assert!(!whole(&current, false, false).contains("Search"));
        let nodes = json!([
            {"pod": "cache-0-0", "backfills": 1, "backfillPercent": 40},
            {"pod": "cache-0-1", "backfillPercent": 100, "vectorBacklog": 52000},
        ]);
        current.cluster.status.as_mut().unwrap().indexing = serde_json::from_value(nodes).unwrap();
        let text = whole(&current, false, false);
        let expected = "Search: cache-0-0 is building 1 index (40%)\n\
                        Search: cache-0-1 has about 52000 vectors queued for its graphs\n";
        assert!(text.contains(expected), "{text}");
    }

    #[test]
    fn an_overview_has_a_line_for_each_cluster() {
        let text = overview(&[cluster()], true, false);
        let lines: Vec<&str> = text.lines().collect();
        assert!(lines[0].starts_with("NAMESPACE   NAME "), "{text}");
        assert!(lines[1].starts_with("shop        cache"), "{text}");
        assert!(lines[1].ends_with("ScaleOut 40%, 20s left"), "{text}");
    }

    #[test]
    fn without_an_operator_that_is_said() {
        let mut cluster = cluster();
        cluster.cluster.status = None;
        assert!(whole(&cluster, false, false).contains("Check that the operator is running"));
    }
}
