//! Stores a data loss or a used consent before the step that destroys the evidence of it.
//!
//! ```text
//!   reconcile 1   the step is planned and withheld   the status, or else an annotation, records it
//!   reconcile 2   the record is observed             the step is carried out
//! ```
//!
//! A write before the act stage would save a reconcile, but would delay every other failover of the
//! plan while the API server is slow.

use std::sync::Arc;
use std::time::{Duration, Instant};

use kube::ResourceExt;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{Effect, PublishState, perform};
use crate::api::{ANNOTATION_EVICT, Incidents, LastServed, RedisCluster, RedisClusterStatus};
use crate::internal::facts::Observed;
use crate::internal::observe::Observation;
use crate::internal::plan::{Plan, plan};
use crate::internal::report::{RECENT_MAX, unrecorded_losses};
use crate::internal::validate::ValidatedCluster;
use crate::runtime::OperatorContext;

/// Annotation of a cluster with the losses of a status that could not be written.
const ANNOTATION: &str = "holdfast.dev/unreported-losses";

/// How long a shard stays down because its loss cannot be stored.
const WITHHELD_MAX: Duration = Duration::from_secs(20);

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Unreported {
    /// A copy of the manifest must not bring the losses to another cluster.
    uid: Option<String>,
    data_losses: Incidents,
    last_served: Vec<LastServed>,
}

/// Adds the losses in the annotation to the status.
pub(crate) fn restore_losses(object: &mut Arc<RedisCluster>) {
    if let Some(text) = object.annotations().get(ANNOTATION)
        && let Ok(unreported) = serde_json::from_str::<Unreported>(text)
        && unreported.uid == object.metadata.uid
        && unreported.data_losses.recent.len() <= RECENT_MAX
        && let Some(status) = &mut Arc::make_mut(object).status
        && unreported.data_losses.total > total(status)
    {
        status.data_losses = Some(unreported.data_losses);
        status.last_served = unreported.last_served;
    }
}

impl PublishState {
    /// The plan without the steps whose loss the `stored` object does not record yet.
    pub(crate) fn withhold_losses(
        &mut self,
        stored: &RedisCluster,
        observed: &Observed,
        planned: &Plan,
    ) -> Plan {
        let mut steps = planned.steps.clone();
        let losses = unrecorded_losses(stored, observed, planned);
        if losses.is_empty() {
            self.withheld_since = None;
        } else if self.withheld_since.get_or_insert_with(Instant::now).elapsed() < WITHHELD_MAX {
            steps.retain(|step| !losses.contains(step));
        }
        Plan { steps, waiting_on: Vec::new() }
    }
}

/// Removes the steps that need a consent to evict, until the `stored` object binds it to a
/// generation.
pub(crate) fn withhold_eviction(
    stored: &RedisCluster,
    cluster: &ValidatedCluster,
    observed: &Observed,
    permitted: &mut Plan,
) {
    let consent = stored.annotations().get(ANNOTATION_EVICT).filter(|it| !it.contains('@'));
    if consent.is_some_and(|size| stored.used_consent(ANNOTATION_EVICT, size.trim()).is_none())
        && !permitted.steps.is_empty()
    {
        let cluster = ValidatedCluster { evict_down_to_bytes: None, ..cluster.clone() };
        let without = plan(&cluster, observed).steps;
        permitted.steps.retain(|step| without.contains(step));
    }
}

/// Annotates the cluster with the losses that its `stored` status lacks, or removes the annotation
/// if there are none. A failure is logged, and the next reconcile tries again.
pub(super) async fn annotate_losses(
    ctx: &OperatorContext,
    observation: &Observation,
    stored: &RedisCluster,
    status: &RedisClusterStatus,
) {
    let annotated = stored.annotations().get(ANNOTATION);
    let known = stored.status.as_ref().map_or(0, total);
    let losses = status.data_losses.clone().filter(|losses| losses.total > known);
    // Offsets change all the time, and each write of the annotation starts a reconcile.
    let former = annotated.and_then(|text| serde_json::from_str::<Unreported>(text).ok());
    if former.map(|former| former.data_losses) != losses {
        let (uid, last_served) = (stored.uid(), status.last_served.clone());
        let value = losses.map(|data_losses| json!(Unreported { uid, data_losses, last_served }));
        let effect = Effect::Annotate(ANNOTATION, value.map(|value| value.to_string()));
        let _ = perform(ctx, observation, &effect).await;
    }
}

fn total(status: &RedisClusterStatus) -> i64 {
    status.data_losses.as_ref().map_or(0, |losses| losses.total)
}
