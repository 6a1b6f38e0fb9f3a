//! Predicts whether a new spec leaves the running pods alone, resizes them or replaces them.

use super::{partially_validated, replaces_volumes};
use crate::api::RedisCluster;
use crate::plan::resize::obstacle;
use crate::resources::revision;
use crate::validate::ValidatedCluster;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Update {
    Keep,
    Resize,
    Replace,
}

/// What happens to the pods that stay, and notes about it.
pub(super) fn of(cluster: &RedisCluster, next: &RedisCluster) -> (Update, Vec<String>) {
    let [now, then] = [cluster, next].map(|object| partially_validated(object).0);
    let revision_of = |spec: &ValidatedCluster| revision(spec, spec.new_cluster_id);
    let (requests, limits) = (then.requests.clone(), then.limits.clone());
    let resized = ValidatedCluster { requests, limits, ..now.clone() };
    if revision_of(&resized) != revision_of(&then) || replaces_volumes(&cluster.spec, &next.spec) {
        (Update::Replace, Vec::new())
    } else if revision_of(&now) == revision_of(&then) {
        (Update::Keep, Vec::new())
    } else if let Some(why) = obstacle(&now, &then) {
        (Update::Replace, vec![format!("the pods cannot be resized in place: {why}")])
    } else {
        let note = "a pod is replaced if Kubernetes cannot resize it, which needs version 1.33, \
                    or 1.34 for a lower memory limit";
        (Update::Resize, vec![note.to_owned()])
    }
}
