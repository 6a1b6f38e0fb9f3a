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
use crate::api::consents::{FORCE_PROMOTION, PROMOTION_TOKEN};
use crate::api::{
    ANNOTATION_EVICT, Incidents, LastServed, RedisCluster, RedisClusterStatus, UsedConsent,
};
use crate::facts::Observed;
use crate::observe::Observation;
use crate::plan::{Plan, Step, plan};
use crate::report::{RECENT_MAX, unrecorded_losses};
use crate::runtime::OperatorContext;
use crate::validate::ValidatedCluster;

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
fn restore_losses(object: &mut Arc<RedisCluster>) {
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
    /// Adds the incidents and used consents of a failed write to the object, because they may never
    /// be observed again. Returns the object with only those that the API server has stored.
    pub(crate) fn restore_unwritten(&self, object: &mut Arc<RedisCluster>) -> Arc<RedisCluster> {
        restore_losses(object);
        let stored = Arc::clone(object);
        if let Some((uid, unwritten)) = &self.unwritten
            && *uid == object.metadata.uid
            && let Some(status) = &mut Arc::make_mut(object).status
        {
            status.last_served.clone_from(&unwritten.last_served);
            status.data_losses.clone_from(&unwritten.data_losses);
            status.oom_kills.clone_from(&unwritten.oom_kills);
            status.used_consents = consents_with_effect(status, unwritten);
        }
        stored
    }

    /// The steps whose loss or consent the `stored` object does not record yet.
    pub(crate) fn withheld_steps(
        &mut self,
        stored: &RedisCluster,
        valid_spec: Option<&ValidatedCluster>,
        observed: &Observed,
        planned: &Plan,
    ) -> Vec<Step> {
        let mut steps = unrecorded_losses(stored, observed, planned);
        if steps.is_empty() {
            self.withheld_since = None;
        } else if self.withheld_since.get_or_insert_with(Instant::now).elapsed() >= WITHHELD_MAX {
            steps.clear();
        }
        // A consent to evict must be bound to a generation first.
        let consent = stored.annotations().get(ANNOTATION_EVICT).filter(|it| !it.contains('@'));
        if consent.is_some_and(|size| stored.used_consent(ANNOTATION_EVICT, size.trim()).is_none())
            && let Some(spec) = valid_spec.filter(|_| !planned.steps.is_empty())
        {
            let spec = ValidatedCluster { evict_down_to_bytes: None, ..spec.clone() };
            let without = plan(&spec, observed).steps;
            steps.extend(planned.steps.iter().filter(|step| !without.contains(step)).cloned());
        }
        steps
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
        let step = Step::Annotate { name: ANNOTATION, value: value.map(|value| value.to_string()) };
        let _ = perform(ctx, observation, &Effect::Step(&step)).await;
    }
}

/// A promotion begins only once it is stored. Until then, its token or its force is not used up.
fn consents_with_effect(
    stored: &RedisClusterStatus,
    unwritten: &RedisClusterStatus,
) -> Vec<UsedConsent> {
    let promotion = |status: &RedisClusterStatus| status.standby.as_ref()?.promotion.clone();
    let has_effect = |used: &&UsedConsent| {
        promotion(stored) == promotion(unwritten)
            || ![FORCE_PROMOTION, PROMOTION_TOKEN].contains(&used.name.as_str())
            || stored.used_consent(&used.name, &used.value).is_some()
    };
    unwritten.used_consents.iter().filter(has_effect).cloned().collect()
}

fn total(status: &RedisClusterStatus) -> i64 {
    status.data_losses.as_ref().map_or(0, |losses| losses.total)
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    /// The names of the consents that count as used after the write of `unwritten` has failed.
    fn used_after_failure(stored: Value, unwritten: Value) -> Vec<String> {
        let object = json!({"metadata": {"name": "a"}, "spec": {"shards": 1}, "status": stored});
        let mut object = Arc::new(serde_json::from_value::<RedisCluster>(object).unwrap());
        let unwritten = Some((None, serde_json::from_value(unwritten).unwrap()));
        PublishState { unwritten, ..PublishState::default() }.restore_unwritten(&mut object);
        object.status.iter().flat_map(|it| &it.used_consents).map(|it| it.name.clone()).collect()
    }

    #[test]
    fn a_promotion_that_was_not_stored_uses_up_neither_its_token_nor_its_force() {
        for (name, promotion) in
            [(PROMOTION_TOKEN, json!({"token": "a.1"})), (FORCE_PROMOTION, json!({"forced": true}))]
        {
            let used = json!([{"name": ANNOTATION_EVICT}, {"name": name}]);
            let promoting = json!({"stage": "Promoting", "promotion": promotion});
            let unwritten = json!({"standby": promoting, "usedConsents": used});
            let standby = json!({"standby": {"stage": "Standby"}});
            assert_eq!(used_after_failure(standby, unwritten.clone()), [ANNOTATION_EVICT]);
            let both = [ANNOTATION_EVICT, name];
            assert_eq!(used_after_failure(json!({"standby": promoting}), unwritten.clone()), both);
            let earlier = json!({"usedConsents": [{"name": name}]});
            assert_eq!(used_after_failure(earlier, unwritten), both);
        }
    }
}
