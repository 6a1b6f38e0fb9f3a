//! Extends the grace period of a pod whose last writes survive only in the snapshot at its exit.
//!
//! A longer period in the pod's template would restart every pod, so the deletion asks for it.

use super::{ActError, Deleted, delete};
use crate::api::PersistenceMode;
use crate::observe::Observation;
use crate::plan::SetPatch;
use crate::plan::hibernation::pod_that_must_save;
use crate::resources::persistence::mode_in;
use crate::runtime::OperatorContext;
use crate::validate::validate_partially;

/// The least time that a hibernating primary gets for its last snapshot.
const HIBERNATION_SECONDS: u64 = 3600;

/// What a slow volume takes, or a node with small keys and a fraction of a core.
const SAVED_BYTES_PER_SECOND: u64 = 16 << 20;

/// Deletes a hibernating primary before its StatefulSet does, because only the first deletion can
/// extend the grace period. If the patch does not follow, the pod restarts with all of its data.
pub(super) async fn before_patch(
    ctx: &OperatorContext,
    observation: &Observation,
    patch: &SetPatch,
    what: &impl Fn() -> String,
) -> Result<(), ActError> {
    let Some(pod) = pod_that_must_save(patch, &observation.observed) else { return Ok(()) };
    let grace_seconds = u32::try_from(pod.grace_seconds.max(HIBERNATION_SECONDS)).ok();
    delete(ctx, &observation.key, Deleted::Pod(grace_seconds), &pod.name, &pod.uid, what).await
}

/// A node that does not answer keeps its own grace period, because it may hang.
pub(super) async fn delete_pod(
    ctx: &OperatorContext,
    observation: &Observation,
    name: &str,
    uid: &str,
    what: &impl Fn() -> String,
) -> Result<(), ActError> {
    let pod = observation.observed.pods.iter().find(|pod| pod.uid == uid);
    // A pod keeps the ConfigMap's mode until it is replaced.
    let desired = validate_partially(&observation.object, &ctx.defaults).0.persistence.mode;
    let former = observation.observed.config_map().and_then(|map| mode_in(&map.live, desired));
    let mode = former.filter(|mode| *mode == PersistenceMode::Snapshot).unwrap_or(desired);
    let seconds = pod.and_then(|it| extended(mode, it.grace_seconds, it.view.state()?.used_bytes));
    delete(ctx, &observation.key, Deleted::Pod(seconds), name, uid, what).await
}

/// `None` leaves the pod its own period.
fn extended(mode: PersistenceMode, own_seconds: u64, used_bytes: u64) -> Option<u32> {
    let seconds = own_seconds.saturating_add(used_bytes / SAVED_BYTES_PER_SECOND);
    u32::try_from(seconds).ok().filter(|_| mode == PersistenceMode::Snapshot)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_grace_period_grows_with_the_data_that_must_be_saved() {
        assert_eq!(extended(PersistenceMode::Snapshot, 60, 1 << 20), Some(60));
        assert_eq!(extended(PersistenceMode::Snapshot, 60, 8 << 30), Some(572));
        assert_eq!(extended(PersistenceMode::Aof, 60, 8 << 30), None);
    }
}
