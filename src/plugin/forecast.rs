//! `kubectl holdfast plan`: predicts the effect of a new spec from the status. Pure.
//!
//! Slot shares come from the planner's own code. The duration is an estimate, because it depends on
//! client load.

mod update;

use std::collections::BTreeSet;
use std::fmt;

use holdfast_wire::voters::ARBITERS;
use kube::ResourceExt;
use serde::Serialize;

use super::table::bytes;
use crate::api::{
    ANNOTATION_REBALANCE, RebalancePolicy, RedisCluster, RedisClusterSpec, quantity, violated_rules,
};
use crate::plan::memory::exceeds;
use crate::plan::{are_too_uneven, balance, even_shares};
use crate::resources::gateway_deployment;
use crate::validate::{Defaults, InvalidSpec, SAFE_PERCENT, ValidatedCluster, validate_partially};
use update::Update;

/// A migration between lightly loaded nodes takes time for its bytes, its keys and its slots; see
/// docs/development/benchmarks.md.
const BYTES_A_SECOND: f64 = 250e6;
const KEYS_A_SECOND: f64 = 400e3;
const SLOTS_A_SECOND: f64 = 2500.0;

/// Time to replace an empty pod; see docs/development/benchmarks.md.
const SECONDS_A_POD: u64 = 3;
/// The rate at which a new pod copies its shard's data. Estimated as a quarter of the load rate.
const COPIED_BYTES_A_SECOND: u64 = 100 << 20;

/// The predicted effect of a spec change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Forecast {
    cluster: String,
    /// Shards before and after.
    shards: [u16; 2],
    /// Replicas per shard, before and after.
    replicas_per_shard: [u8; 2],
    pods_to_add: u32,
    pods_to_remove: u32,
    pods_to_replace: u32,
    pods_to_resize: u32,
    slots_to_move: u32,
    bytes_to_move: u64,
    /// For the moves and the replacements together.
    seconds: u64,
    /// Warnings to read before applying the change.
    pub(super) notes: Vec<String>,
}

/// Predicts the effect of `kubectl holdfast rebalance`.
pub(super) fn of_rebalance(mut cluster: RedisCluster) -> Forecast {
    let mut next = cluster.spec.clone();
    if next.rebalance.policy != RebalancePolicy::Memory {
        (next.rebalance.policy, next.rebalance.tolerance_percent) = (RebalancePolicy::Slots, 0);
    }
    cluster.annotations_mut().insert(ANNOTATION_REBALANCE.to_owned(), "now".to_owned());
    forecast(&cluster, next)
}

/// The slots that each remaining shard keeps under the policy `Memory`, if all slots of a shard
/// have the same size. `sizes` has the number, the slots and the bytes of each existing shard.
fn shares_by_bytes(next: &RedisCluster, sizes: &[(usize, u16, u64)]) -> Vec<u16> {
    let mut shards = vec![(0, 0); usize::from(next.spec.shards)];
    let mut total = 0;
    for &(number, slots, used) in sizes {
        total += balance::weight(used, slots);
        if let Some(shard) = shards.get_mut(number) {
            *shard = (slots, balance::weight(used, slots));
        }
    }
    let weights = || shards.iter().map(|(_, weight)| *weight);
    let (heavy, light) = (weights().max().unwrap_or(0), weights().min().unwrap_or(0));
    let continues =
        sizes.len() > shards.len() || next.annotations().contains_key(ANNOTATION_REBALANCE);
    let moves = balance::differ(heavy, light, next.spec.rebalance.tolerance_percent, continues);
    let share = if moves { total / shards.len().max(1) as u64 } else { heavy };
    let kept = |&(slots, weight): &(u16, u64)| u64::from(slots) * share.min(weight) / weight.max(1);
    shards.iter().map(|shard| kept(shard) as u16).collect()
}

/// Predicts the effect of changing the cluster to `spec`.
pub(super) fn forecast(cluster: &RedisCluster, spec: RedisClusterSpec) -> Forecast {
    let mut next = RedisCluster { spec, ..cluster.clone() };
    let edits = i64::from(next.spec != cluster.spec);
    next.metadata.generation = cluster.metadata.generation.map(|generation| generation + edits);
    let spec = &next.spec;
    let then = (spec.shards, spec.replicas_per_shard);
    let status = cluster.status.clone().unwrap_or_default();
    let (mut counts, mut sizes) = (vec![0u16; usize::from(then.0)], Vec::new());
    let mut leaving = 0u32;
    for shard in &status.shard_status {
        let slots = u16::try_from(shard.slot_count).unwrap_or_default();
        let number = usize::try_from(shard.id).unwrap_or(usize::MAX);
        match counts.get_mut(number) {
            Some(count) => *count = slots,
            None => leaving += u32::from(slots),
        }
        sizes.push((number, slots, shard.used_bytes.unsigned_abs()));
    }
    let staying: u32 = counts.iter().map(|count| u32::from(*count)).sum();
    let mut shares = even_shares(u16::try_from(staying + leaving).unwrap_or(u16::MAX), &counts);
    let (requested, pairs) = (&spec.rebalance, counts.iter().copied().zip(shares.iter().copied()));
    if requested.policy == RebalancePolicy::Memory {
        shares = shares_by_bytes(&next, &sizes);
    } else if !are_too_uneven(requested.policy, requested.tolerance_percent, pairs) {
        // The remaining shards give up no slots.
        shares.clone_from(&counts);
    }
    let (mut slots_to_move, mut bytes_to_move, mut sources) = (0u32, 0u64, 0u64);
    for (number, slots, used) in sizes {
        let surplus = slots.saturating_sub(shares.get(number).copied().unwrap_or_default());
        slots_to_move += u32::from(surplus);
        bytes_to_move += used * u64::from(surplus) / u64::from(slots.max(1));
        sources += u64::from(surplus > 0);
    }
    let pods = |(shards, replicas): (u16, u8)| u32::from(shards) * (u32::from(replicas) + 1);
    let now = (cluster.spec.shards, cluster.spec.replicas_per_shard);
    let voters = [&cluster.spec, spec].map(|spec| arbiters(cluster, spec));
    let gateways = [&cluster.spec, spec].map(|it| it.gateway.as_ref().map_or(0, |it| it.replicas));
    let others = [0, 1].map(|at| voters[at] + u32::from(gateways[at]));
    let (update, update_note) = update::of(cluster, &next);
    let moving = migration_seconds(cluster, spec, (slots_to_move, bytes_to_move), sources);
    let starting = if pods(then) > pods(now) { SECONDS_A_POD } else { 0 };
    let staying = pods((now.0.min(then.0), now.1.min(then.1)));
    let [pods_to_replace, pods_to_resize] =
        [Update::Replace, Update::Resize].map(|how| if update == how { staying } else { 0 });
    let largest = status.shard_status.iter().map(|shard| shard.used_bytes.unsigned_abs()).max();
    let copied = largest.filter(|_| update == Update::Replace).unwrap_or_default();
    let side_by_side = u16::from(spec.update.max_parallel_shards).min(now.0.min(then.0)).max(1);
    let turns = u64::from((pods_to_replace + pods_to_resize).div_ceil(side_by_side.into()));
    Forecast {
        cluster: cluster.name_any(),
        shards: [now.0, then.0],
        replicas_per_shard: [now.1, then.1],
        pods_to_add: pods(then).saturating_sub(pods(now)) + others[1].saturating_sub(others[0]),
        pods_to_remove: pods(now).saturating_sub(pods(then)) + others[0].saturating_sub(others[1]),
        pods_to_replace,
        pods_to_resize,
        slots_to_move,
        bytes_to_move,
        seconds: starting + moving + turns * (SECONDS_A_POD + copied / COPIED_BYTES_A_SECOND),
        notes: [
            refusals(cluster, &next),
            notes(cluster, spec),
            gateway_notes(cluster, &next),
            update_note,
        ]
        .concat(),
    }
}

/// The number of arbiters that the cluster has with this spec.
fn arbiters(cluster: &RedisCluster, spec: &RedisClusterSpec) -> u32 {
    let by_default = cluster.status.as_ref().is_some_and(|status| status.arbiters_by_default);
    let by_default = by_default || spec.durability.is_durable();
    let are_of_use =
        crate::plan::arbiters::are_useful(spec.shards.into()) && spec.replicas_per_shard > 0;
    if are_of_use && spec.arbiters.enabled.unwrap_or(by_default) { ARBITERS as u32 } else { 0 }
}

fn replaces_volumes(now: &RedisClusterSpec, next: &RedisClusterSpec) -> bool {
    let Some(new) = &next.storage else { return false };
    let bytes = |size| quantity::size(&quantity::text_of(size));
    now.storage.as_ref().is_none_or(|old| {
        bytes(&new.size) < bytes(&old.size)
            || new.storage_class_name.is_some() && new.storage_class_name != old.storage_class_name
    })
}

/// The time to move these slots and bytes from this many shards.
fn migration_seconds(
    cluster: &RedisCluster,
    next: &RedisClusterSpec,
    (slots, bytes): (u32, u64),
    sources: u64,
) -> u64 {
    let shards = || cluster.status.iter().flat_map(|status| &status.shard_status);
    let keys: i64 = shards().map(|shard| shard.keys).sum();
    let used: i64 = shards().map(|shard| shard.used_bytes).sum();
    let (bytes, keys_a_byte) = (bytes as f64, keys as f64 / used.max(1) as f64);
    let work = bytes / BYTES_A_SECOND
        + bytes * keys_a_byte / KEYS_A_SECOND
        + f64::from(slots) / SLOTS_A_SECOND;
    // A target's command thread is the bottleneck, so several sources gain nothing on one target.
    let targets = u64::from(next.shards.max(cluster.spec.shards)).saturating_sub(sources).max(1);
    let sources = sources.min(next.rebalance.max_concurrent.into()).max(1);
    let limit = next.rebalance.bandwidth_per_second.as_ref().map(quantity::text_of);
    let limit = limit.and_then(|limit| quantity::size(&limit)).unwrap_or(u64::MAX).max(1);
    let seconds = (work / sources.min(targets) as f64).max(bytes / limit as f64 / sources as f64);
    (seconds.round() as u64).max((slots > 0).into())
}

/// The operator's default image is unknown here. It is not needed, because the status pins one.
fn partially_validated(object: &RedisCluster) -> (ValidatedCluster, Vec<InvalidSpec>) {
    let (node_repository, node_tag) = (String::new(), String::new());
    validate_partially(
        object,
        &Defaults {
            node_repository,
            node_tag,
            operator_namespace: None,
            has_dns: true,
            for_new_clusters: crate::api::CreationDefaults::default(),
        },
    )
}

/// The reasons for which the API server or the operator will reject the spec.
fn refusals(cluster: &RedisCluster, next: &RedisCluster) -> Vec<String> {
    let (requested, faults) = partially_validated(next);
    let broken =
        violated_rules(next, Some(cluster)).map(|rule| format!("{}: {}", rule.path, rule.message));
    let mut all: BTreeSet<String> = faults.iter().map(ToString::to_string).chain(broken).collect();
    let shards = cluster.status.iter().flat_map(|status| &status.shard_status);
    let used: u64 = shards.map(|shard| shard.used_bytes.unsigned_abs()).sum();
    let room = requested.room_bytes().map(|room| room.saturating_mul(requested.shards.into()));
    if let Some(room) = room.filter(|room| requested.shards < cluster.spec.shards && *room < used) {
        all.insert(format!(
            "the remaining shards have room for {}, but the data takes {}",
            bytes(room),
            bytes(used)
        ));
    }
    let refused = all.into_iter().map(|why| format!("the change will be refused: {why}"));
    refused.chain(memory_notes(cluster, &requested)).chain(requested.min_copies_warning()).collect()
}

/// Notes on how the operator will treat the memory settings. Shard sizes in the status are only
/// accurate to 25%, so data close to the limit is mentioned too.
fn memory_notes(cluster: &RedisCluster, next: &ValidatedCluster) -> Vec<String> {
    let (now, _) = partially_validated(cluster);
    let Some(max) = next.room_bytes() else {
        let unbounded = "the nodes will have no maxmemory unless a LimitRange sets a memory limit";
        return Vec::from_iter(now.room_bytes().map(|_| unbounded.to_owned()));
    };
    let mut notes = Vec::new();
    if next.max_memory_bytes.is_some_and(|asked| asked > max) {
        notes
            .push(format!("maxmemory will be {}, {SAFE_PERCENT}% of the memory limit", bytes(max)));
    }
    let backlog = |spec: &ValidatedCluster| spec.config.backlog_bytes().unwrap_or_default();
    let growth = backlog(next).saturating_sub(backlog(&now));
    let room = max.saturating_sub(growth);
    let limit = next.memory_limit_bytes().unwrap_or(u64::MAX);
    let shrinks = room < now.room_bytes().unwrap_or(u64::MAX)
        || limit < now.memory_limit_bytes().unwrap_or(u64::MAX);
    let shards = cluster.status.iter().flat_map(|status| &status.shard_status);
    let largest = shards.map(|shard| shard.used_bytes.unsigned_abs()).max().unwrap_or_default();
    let used = largest / u64::from(next.shards.max(now.shards)) * u64::from(now.shards);
    if shrinks && exceeds(used + used / 4, room) {
        let how = if exceeds(used, room) { "will" } else { "may" };
        let what = match next.evict_down_to_bytes {
            Some(accepted) if accepted <= room => format!("the nodes {how} evict or refuse writes"),
            _ => format!("the memory change {how} be held back"),
        };
        notes.push(format!("{what}: a shard holds {}, with room for {}", bytes(used), bytes(room)));
    }
    notes
}

/// What the clients of the gateway and of Sentinel will notice.
fn gateway_notes(cluster: &RedisCluster, next: &RedisCluster) -> Vec<String> {
    let [now, then] = [cluster, next].map(|object| partially_validated(object).0);
    let [old, new] = [&now, &then].map(|it| Some(gateway_deployment(it)?.manifest["spec"].take()));
    let gateway = match (old, new) {
        (Some(_), None) => Some("the gateway will be removed, and its clients disconnected"),
        (Some(old), Some(new)) if old["template"] != new["template"] => {
            Some("the gateway's pods will be replaced, and their clients must reconnect")
        }
        (Some(old), Some(new)) if old["replicas"].as_u64() > new["replicas"].as_u64() => {
            Some("the clients of the removed gateway pods must reconnect")
        }
        _ => None,
    };
    let sentinel = now.sentinel().filter(|name| then.sentinel() != Some(name));
    let sentinel = sentinel.map(|name| format!("Sentinel clients will no longer find {name}"));
    gateway.map(str::to_owned).into_iter().chain(sentinel).collect()
}

fn notes(cluster: &RedisCluster, next: &RedisClusterSpec) -> Vec<String> {
    let (spec, shards, replicas) = (&cluster.spec, next.shards, next.replicas_per_shard);
    let mut notes = Vec::new();
    if shards != spec.shards && next.rebalance.bandwidth_per_second.is_some() {
        notes.push(
            "small values take up to twice as long, because deletions count against the bandwidth \
             limit"
                .to_owned(),
        );
    }
    if shards > spec.shards && next.rebalance.policy == RebalancePolicy::Manual {
        notes.push("new shards get no slots until you run kubectl holdfast rebalance".to_owned());
    }
    if next.rebalance.policy == RebalancePolicy::Memory {
        notes.push("the estimate assumes that the slots of a shard are of equal size".to_owned());
    }
    if shards < 3 && arbiters(cluster, next) == 0 {
        notes.push(
            "elections need at least 3 shards or arbiters, so failover will depend on the operator"
                .to_owned(),
        );
    }
    if next.mode != spec.mode {
        let except = spec.gateway.as_ref().map_or("", |_| ", except those to the gateway");
        notes.push(format!("the change of spec.mode will close all client connections{except}"));
        if next.mode == crate::api::Mode::Cluster {
            let count = next.databases.unwrap_or(1);
            notes.push(format!(
                "it will be blocked while database {count} or a higher one has keys, unless you \
                 raise spec.databases"
            ));
        }
    }
    if replicas == 0 && replaces_volumes(spec, next) {
        notes.push("the new volumes will be blocked until every shard has a replica".to_owned());
    }
    if replicas == 0 {
        notes.push("without replicas, losing a pod takes its shard down".to_owned());
    }
    let named = cluster.status.as_ref().map_or(0, |status| status.shard_status.len());
    if named < usize::from(spec.shards) {
        notes.push(format!(
            "the status lists only {named} of {} shards, so slots and bytes are underestimated",
            spec.shards
        ));
    }
    if cluster.status.as_ref().is_none_or(|status| status.phase != "Ready") {
        notes.push("the cluster is not Ready; slots will move once it is healthy".to_owned());
    }
    notes
}

impl fmt::Display for Forecast {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [now, then] = self.shards;
        let [replicas, replicas_then] = self.replicas_per_shard;
        writeln!(
            f,
            "{}: {now} -> {then} shards, {replicas} -> {replicas_then} replicas each",
            self.cluster
        )?;
        let (more, less, replaced) = (self.pods_to_add, self.pods_to_remove, self.pods_to_replace);
        let resized = match self.pods_to_resize {
            0 => String::new(),
            count => format!(", {count} resized in place"),
        };
        writeln!(f, "  pods    {more} added, {less} removed, {replaced} replaced{resized}")?;
        let time = match self.seconds {
            0 => "immediate".to_owned(),
            seconds @ 1..=119 => format!("about {seconds} s"),
            seconds => format!("about {} minutes", seconds.div_ceil(60)),
        };
        let (slots, size) = (self.slots_to_move, bytes(self.bytes_to_move));
        writeln!(f, "  slots   {slots} to move, {size}")?;
        let busy = if slots > 0 { " (about five times that under full load)" } else { "" };
        let is_unnoticed = replaced == 0 || replicas_then > 0;
        let meanwhile = if is_unnoticed {
            "no downtime"
        } else {
            "needs spec.update.noReplica: Proceed, and each shard is down while it restarts"
        };
        writeln!(f, "  time    {time}{busy}; {meanwhile}")?;
        self.notes.iter().try_for_each(|note| writeln!(f, "  note    {note}"))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn three_shards() -> RedisCluster {
        let shard = |id: i32, slots: i32| json!({"id": id, "slotCount": slots, "usedBytes": i64::from(slots) << 20});
        serde_json::from_value(json!({
            "apiVersion": "holdfast.dev/v1alpha1", "kind": "RedisCluster",
            "metadata": {"name": "cache"},
            "spec": {"shards": 3, "scaleIn": {"maxStep": 1}},
            "status": {"phase": "Ready",
                "shardStatus": [shard(0, 5462), shard(1, 5461), shard(2, 5461)]},
        }))
        .unwrap()
    }

    fn counted(cluster: &RedisCluster, shards: Option<u16>, replicas: Option<u8>) -> Forecast {
        let (shards, replicas_per_shard) = (shards.unwrap_or(3), replicas.unwrap_or(1));
        forecast(cluster, RedisClusterSpec { shards, replicas_per_shard, ..cluster.spec.clone() })
    }

    #[test]
    fn another_spec_reports_pods_that_are_replaced_and_of_data_that_do_not_fit() {
        let to = |spec| forecast(&three_shards(), serde_json::from_value(spec).unwrap());
        assert_eq!(to(json!({"shards": 3, "config": {"timeout": 5}})).pods_to_replace, 0);
        let small = to(json!({"shards": 2, "resources": {"limits": {"memory": "8Gi"}}}));
        assert_eq!(small.pods_to_replace, 4);
        assert!(
            small.notes[0].contains("refused: the remaining shards have room for 12"),
            "{small}"
        );
        assert!(to(json!({"shards": 3, "maxMemory": "auto"})).notes[0].contains("spec.maxMemory"));
    }

    #[test]
    fn a_change_of_cpu_and_memory_alone_is_a_resize_unless_it_needs_a_restart() {
        let mut cluster = three_shards();
        let spec = |resources| json!({"shards": 3, "resources": resources});
        let small = json!({"requests": {"cpu": 1}, "limits": {"memory": "16Gi"}});
        cluster.spec = serde_json::from_value(spec(small)).unwrap();
        let to = |spec| forecast(&cluster, serde_json::from_value(spec).unwrap()).to_string();
        let mut large = spec(json!({"requests": {"cpu": 2}, "limits": {"memory": "32Gi"}}));
        assert!(to(large.clone()).contains("0 replaced, 6 resized in place"));
        large["image"] = json!({"tag": "2"});
        assert!(to(large).contains("6 replaced\n"));
        for (resources, why) in [
            (json!({"requests": {"cpu": 4}, "limits": {"memory": "16Gi"}}), "io-threads"),
            (json!({"limits": {"cpu": "1000m", "memory": "16Gi"}}), "QoS class"),
            (json!({"limits": {"memory": "16Gi"}}), "is removed"),
        ] {
            let said = to(spec(resources));
            assert!(said.contains("6 replaced\n") && said.contains(why), "{said}");
        }
    }

    #[test]
    fn a_memory_change_below_the_data_is_announced() {
        let notes = |cluster: &RedisCluster, spec| {
            forecast(cluster, serde_json::from_value(spec).unwrap()).notes.join("; ")
        };
        let mut cluster = three_shards();
        let limited = |shards: u16, memory: &str| json!({"shards": shards, "resources": {"limits": {"memory": memory}}});
        assert!(notes(&cluster, limited(3, "4Gi")).contains("will be held back: a shard holds 5."));
        assert!(notes(&cluster, limited(3, "8Gi")).contains("may be held back"));
        let only = "the pods cannot be resized in place: the QoS class changes";
        assert_eq!(notes(&cluster, limited(3, "16Gi")), only);
        assert_eq!(notes(&cluster, limited(12, "4Gi")), only, "the new shards make room");
        let lower = json!({"shards": 3, "maxMemory": "1gb"});
        assert!(notes(&cluster, lower.clone()).contains("will be held back"));
        cluster.annotations_mut().insert(crate::api::ANNOTATION_EVICT.into(), "1Gi".into());
        assert!(notes(&cluster, lower).contains("the nodes will evict"));
    }

    /// An update of every pod must not be predicted to take no time.
    #[test]
    fn an_update_takes_time_by_its_pods_and_their_data() {
        let seconds = |at_once: u8| {
            let update = json!({"maxParallelShards": at_once});
            let spec = json!({"shards": 3, "image": {"tag": "2"}, "update": update});
            forecast(&three_shards(), serde_json::from_value(spec).unwrap()).seconds
        };
        assert_eq!([1, 3, 8].map(seconds), [6 * 57, 2 * 57, 2 * 57]);
        let alone = json!({"shards": 3, "replicasPerShard": 0, "image": {"tag": "2"}});
        let reported =
            forecast(&three_shards(), serde_json::from_value(alone).unwrap()).to_string();
        assert!(reported.contains("is down") && !reported.contains("no downtime"), "{reported}");
    }

    #[test]
    fn a_migration_takes_time_for_its_bytes_and_keys_or_by_its_bandwidth_limit() {
        let mut cluster = three_shards();
        assert_eq!(counted(&cluster, Some(4), None).seconds, 3 + 19);
        cluster.status.as_mut().unwrap().shard_status[0].keys = 160_000_000;
        assert_eq!(counted(&cluster, Some(4), None).seconds, 3 + 119);
        cluster.spec.rebalance =
            serde_json::from_value(json!({"bandwidthPerSecond": "1Mi"})).unwrap();
        assert_eq!(counted(&cluster, Some(4), None).seconds, 3 + 2048);
    }

    #[test]
    fn more_shards_take_an_even_part_from_each() {
        let forecast = counted(&three_shards(), Some(4), None);
        assert_eq!((forecast.slots_to_move, forecast.bytes_to_move), (4096, 4096 << 20));
        assert_eq!((forecast.pods_to_add, forecast.pods_to_remove), (2, 0));
        assert!(forecast.notes.is_empty(), "{:?}", forecast.notes);
    }

    #[test]
    fn slots_that_move_only_when_asked_stay_unless_their_shard_goes() {
        let mut cluster = three_shards();
        cluster.spec.rebalance.policy = RebalancePolicy::Manual;
        let more = counted(&cluster, Some(4), None);
        assert_eq!((more.slots_to_move, more.notes.len()), (0, 1), "{:?}", more.notes);
        assert_eq!(counted(&cluster, Some(2), None).slots_to_move, 5461);
    }

    #[test]
    fn fewer_shards_move_all_that_the_last_ones_have() {
        let forecast = counted(&three_shards(), Some(1), Some(0));
        assert_eq!((forecast.slots_to_move, forecast.pods_to_remove), (10922, 5));
        assert_eq!(forecast.notes.len(), 3, "{:?}", forecast.notes);
    }

    #[test]
    fn the_memory_policy_moves_the_bytes_above_an_even_share() {
        let mut cluster = three_shards();
        cluster.spec.rebalance.policy = RebalancePolicy::Memory;
        let mut moved_with = |mebibytes: i64| {
            cluster.status.as_mut().unwrap().shard_status[0].used_bytes = mebibytes << 20;
            [counted(&cluster, None, None), of_rebalance(cluster.clone())]
                .map(|forecast| forecast.bytes_to_move / (100 << 20))
        };
        assert_eq!(moved_with(5461 + 3075), [20, 20]);
        assert_eq!(moved_with(5461 + 375), [0, 2], "within the tolerance, only on request");
    }

    #[test]
    fn only_a_change_that_concerns_the_gateway_is_said_to_disconnect_its_clients() {
        let mut cluster = three_shards();
        cluster.spec.gateway = Some(crate::api::Gateway::default());
        let to = |spec| forecast(&cluster, serde_json::from_value(spec).unwrap());
        let larger = to(json!({"shards": 3, "gateway": {"replicas": 3}, "config": {"hz": 20}}));
        assert_eq!((larger.pods_to_add, larger.pods_to_replace, larger.notes.len()), (1, 0, 0));
        let updated = to(json!({"shards": 3, "gateway": {}, "image": {"tag": "2"}}));
        assert!(updated.notes[0].contains("gateway's pods will be replaced"), "{updated}");
        let removed = to(json!({"shards": 3}));
        assert!(removed.pods_to_remove == 2 && removed.notes[0].contains("removed"), "{removed}");
    }

    #[test]
    fn nothing_moves_when_nothing_changes() {
        let forecast = counted(&three_shards(), None, None);
        assert_eq!((forecast.slots_to_move, forecast.seconds), (0, 0));
        assert!(forecast.to_string().contains("0 to move, 0 B\n  time    immediate"));
    }
}
