//! How much a node may hold: the wish says one thing, and the pods that run may have less.
//!
//! A higher memory limit comes with a new pod, a higher `maxmemory` with the next file. Were the
//! file first, the old pods would grow until the kernel kills them, primary and replica together.
//! Not known here: when pods are replaced (`rollout.rs`).

use crate::observed::Observed;
use crate::resources::{max_memory_in, revision};
use crate::validate::{AUTO_PERCENT, ValidatedCluster};

/// The wish with `maxmemory` as it stands, while that must not be raised yet.
pub(crate) fn held_back(
    cluster: &ValidatedCluster,
    observed: &Observed,
) -> Option<ValidatedCluster> {
    let is_below = |bytes: u64, wished: Option<u64>| wished.is_none_or(|wished| bytes < wished);
    let standing = observed.objects.iter().find_map(|fact| max_memory_in(&fact.live))?;
    if !is_below(standing, cluster.max_memory_bytes) {
        return None;
    }
    // A pod of the wished revision may have a limit that a LimitRange gave it, and keeps it.
    let wished = revision(cluster, observed.carried.cluster_id.as_ref()?.parse().ok()?);
    let outdated = observed.pods.iter().filter(|pod| pod.revision != wished);
    let mut limits = outdated.filter_map(|pod| pod.memory_limit_bytes);
    limits.find(|limit| is_below(*limit, cluster.memory_limit_bytes()))?;
    Some(ValidatedCluster { max_memory_bytes: Some(standing), ..cluster.clone() })
}

/// Bytes that each node can hold, now and as wished; `None` where nothing limits them.
pub(super) fn room_now_bytes(cluster: &ValidatedCluster, observed: &Observed) -> Option<u64> {
    let wished = cluster.room_bytes();
    let standing = observed.objects.iter().find_map(|fact| max_memory_in(&fact.live));
    let now = standing.or_else(|| Some(smallest_limit(observed)? / 100 * AUTO_PERCENT));
    wished.into_iter().chain(now).min()
}

fn smallest_limit(observed: &Observed) -> Option<u64> {
    observed.pods.iter().filter_map(|pod| pod.memory_limit_bytes).min()
}
