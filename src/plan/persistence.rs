//! Makes a change of `persistence.mode` reach one pod at a time.
//!
//! Running nodes follow the shared ConfigMap. So it keeps the former mode until every pod is
//! replaced, and the new pods get the new mode as arguments (`resources/persistence.rs`).

use crate::api::PersistenceMode;
use crate::facts::Observed;
use crate::resources::{persistence::mode_in, revision};
use crate::validate::ValidatedCluster;

/// The mode that the ConfigMap must keep for now, if that is not the desired one.
pub(super) fn former_mode(
    cluster: &ValidatedCluster,
    observed: &Observed,
) -> Option<PersistenceMode> {
    let Some(config_map) = observed.config_map() else {
        let written = super::hibernation::written_mode(observed);
        return written.filter(|mode| *mode != cluster.persistence.mode);
    };
    let mode = mode_in(&config_map.live, cluster.persistence.mode)?;
    let desired = revision(cluster, observed.carried.cluster_id.as_ref()?.parse().ok()?);
    observed.pods.iter().any(|pod| pod.revision != desired).then_some(mode)
}
