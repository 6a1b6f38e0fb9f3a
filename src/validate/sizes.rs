//! Validates the byte fields of the spec: their units, their bounds and how they relate.

use std::collections::BTreeMap;

use super::{Faults, ValidatedCluster, annotation};
use crate::api::quantity::{self, Amount, in_mebibytes, text_of};
use crate::api::{ANNOTATION_EVICT, RedisCluster, RedisClusterSpec, Storage, Update};

/// The share of the memory limit that `maxmemory` gets by default. The rest is for what
/// `maxmemory` does not count: the program, fragmentation, snapshots and replica buffers.
pub(crate) const AUTO_PERCENT: u64 = 75;

/// The largest share of the memory limit that `maxmemory` gets, whatever the spec says.
pub(crate) const SAFE_PERCENT: u64 = 90;

/// No node can run in less, so a smaller value has a missing or wrong unit.
const MEMORY_BYTES_MIN: u64 = 1 << 20;

pub(crate) fn percent_of(bytes: u64, percent: u64) -> u64 {
    bytes / 100 * percent + bytes % 100 * percent / 100
}

/// The size in `holdfast.dev/evict-down-to`, which holds for one generation of the spec: the one
/// after its `@`, or else the one that has used it first.
pub(super) fn accepted_eviction(object: &RedisCluster) -> Option<u64> {
    let text = annotation(object, ANNOTATION_EVICT);
    let (size, generation) = match text.trim().split_once('@') {
        Some((size, generation)) => (size, Some(generation.parse().ok()?)),
        None => {
            let used = object.used_consent(ANNOTATION_EVICT, text.trim());
            (text.trim(), used.map(|used| used.generation))
        }
    };
    quantity::size(size)
        .filter(|_| generation.is_none() || generation == object.metadata.generation)
}

pub(super) fn max_memory(
    spec: &RedisClusterSpec,
    limits: &BTreeMap<String, String>,
    faults: &mut Faults,
) -> Option<u64> {
    let (path, text) = ("spec.maxMemory", text_of(spec.max_memory.as_ref()?));
    let limit = limits.get("memory").and_then(|limit| quantity::bytes(limit));
    let percent = match text.strip_suffix('%').map(str::parse) {
        Some(Ok(percent @ 1..=100)) => percent,
        Some(_) => {
            faults.add(path, "a percentage must be from 1% to 100%");
            return None;
        }
        None if text == "auto" => AUTO_PERCENT,
        None => {
            let bytes = quantity::size(&text).filter(|bytes| *bytes >= MEMORY_BYTES_MIN);
            if bytes.is_none() {
                let forms = "auto, a percentage, or a size of at least 1Mi such as 3Gi or 512mb";
                faults.add(path, format!("must be {forms}"));
            }
            return bytes;
        }
    };
    if limit.is_none() {
        faults.add(path, format!("{text:?} requires spec.resources.limits.memory"));
    }
    limit.map(|limit| percent_of(limit, percent))
}

/// Container resources are Kubernetes' own field, where `512m` is half a byte.
pub(super) fn check_memory_limit(
    path: &str,
    limits: &BTreeMap<String, String>,
    faults: &mut Faults,
) {
    let Some(text) = limits.get("memory") else { return };
    if quantity::bytes(text).is_some_and(|bytes| (1..MEMORY_BYTES_MIN).contains(&bytes)) {
        let message = format!(
            "Kubernetes reads {text:?} as less than 1Mi (the suffix m means thousandths); use a \
             quantity such as 512Mi"
        );
        faults.add(format!("{path}.limits.memory"), message);
    }
}

/// The replication backlog counts against `maxmemory`.
pub(super) fn check_backlog(cluster: &ValidatedCluster, faults: &mut Faults) {
    let (Some(backlog), Some(room)) = (cluster.config.backlog_bytes(), cluster.room_bytes()) else {
        return;
    };
    if backlog >= room {
        let message = format!(
            "counts against maxmemory ({}) and leaves no room for keys; lower it, or raise \
             spec.maxMemory and the memory limit",
            in_mebibytes(room)
        );
        faults.add("spec.config.repl-backlog-size", message);
    }
}

/// `spec.storage` with its size as a Kubernetes quantity, which is what a volume claim takes.
pub(super) fn storage(spec: &RedisClusterSpec, faults: &mut Faults) -> Option<Storage> {
    let mut storage = spec.storage.clone()?;
    let text = text_of(&storage.size);
    match quantity::size(&text).filter(|bytes| *bytes > 0) {
        Some(bytes) if quantity::bytes(&text) == Some(bytes) => {}
        Some(bytes) => storage.size = Amount::Text(quantity::of_bytes(bytes)),
        None => faults.add("spec.storage.size", "must be a positive size such as 20Gi or 20gb"),
    }
    Some(storage)
}

pub(super) fn max_lag_bytes(update: &Update, faults: &mut Faults) -> u64 {
    let bytes = quantity::size(&text_of(&update.max_lag_bytes)).filter(|bytes| *bytes <= 1 << 30);
    if bytes.is_none() {
        faults.add("spec.update.maxLagBytes", "must be a size from 0 to 1Gi");
    }
    bytes.unwrap_or_default()
}

pub(super) fn migration_rate(spec: &RedisClusterSpec, faults: &mut Faults) -> Option<u64> {
    let text = text_of(spec.rebalance.bandwidth_per_second.as_ref()?);
    let bytes = quantity::size(&text).filter(|bytes| *bytes > 0);
    if bytes.is_none() {
        faults.add("spec.rebalance.bandwidthPerSecond", "must be a positive size such as 50Mi");
    }
    bytes
}
