//! Records the consents that have had their effect. `validate` ignores them from then on.
//!
//! Those that name their case, such as `spec.standby.acceptDataLoss`, need no record.

use kube::ResourceExt;

use super::conditions::Facts;
use crate::api::consents::{FORCE_PROMOTION, PROMOTION_TOKEN};
use crate::api::{
    ANNOTATION_CUTOVER, ANNOTATION_EVICT, ANNOTATION_REIMPORT, RedisCluster, RedisClusterStatus,
    RequestResult,
};
use crate::validate::cutover;

pub(super) fn write(object: &RedisCluster, facts: &Facts<'_, '_>, status: &mut RedisClusterStatus) {
    if let Some(standing) = &object.status {
        status.used_consents.clone_from(&standing.used_consents);
    }
    let eviction = object.annotations().get(ANNOTATION_EVICT).filter(|it| !it.contains('@'));
    if let Some(size) = eviction.filter(|_| facts.memory.uses_consent) {
        status.record_consent(ANNOTATION_EVICT, size.trim());
    }
    of_promotions(facts, status);
    of_import(object, status);
}

fn of_promotions(facts: &Facts<'_, '_>, status: &mut RedisClusterStatus) {
    let (settings, next) = (&facts.cluster.standby, status.standby.clone());
    // A primary's manifest with the flag must not undo the next demotion either.
    if settings.requests_force() && next.as_ref().is_some_and(|next| !next.is_read_only()) {
        status.record_consent(FORCE_PROMOTION, "true");
    }
    for promotion in settings.recorded.iter().chain(&next).filter_map(|it| it.promotion.as_ref()) {
        match &promotion.token {
            Some(token) => status.record_consent(PROMOTION_TOKEN, token),
            None => status.record_consent(FORCE_PROMOTION, "true"),
        }
    }
}

/// A forced cutover is over once it was refused. A reimport is sent until it is withdrawn, and the
/// agent remembers it that long.
fn of_import(object: &RedisCluster, status: &mut RedisClusterStatus) {
    let standing = object.status.as_ref().and_then(|status| status.bootstrap.as_ref());
    let Some((standing, mut next)) = standing.zip(status.bootstrap.clone()) else { return };
    let given = |name| object.annotations().get(name);
    if let Some(last) = standing.cutover.as_ref().filter(|last| cutover(&last.request).force) {
        status.record_consent(ANNOTATION_CUTOVER, &last.request);
    }
    match &standing.reimport {
        // Otherwise a withdrawal while the agent is silent would go unnoticed.
        Some(last) if given(ANNOTATION_REIMPORT) == Some(&last.request) => {
            next.reimport.get_or_insert_with(|| last.clone());
        }
        Some(last) => status.record_consent(ANNOTATION_REIMPORT, &last.request),
        None => {}
    }
    for (name, last, answer) in [
        (ANNOTATION_CUTOVER, &standing.cutover, &mut next.cutover),
        (ANNOTATION_REIMPORT, &standing.reimport, &mut next.reimport),
    ] {
        if let Some(request) = given(name).filter(|it| object.used_consent(name, it).is_some()) {
            let refusal = last.clone().filter(|last| last.request == *request && !last.succeeded);
            let message = format!("this request was made before; give {name} a new text");
            let request = request.clone();
            *answer = refusal.or(Some(RequestResult { request, succeeded: false, message }));
        }
    }
    status.bootstrap = Some(next);
}
