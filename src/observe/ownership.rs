//! Decides which Kubernetes objects belong to a cluster, and finds names that are already taken.
//!
//! The watches see only objects with the cluster's label, and server-side apply takes over any
//! object with the same name. So a name is looked up before its object is first applied.
//! `plan/names.rs` handles conflicts.

use ::kube::api::{DynamicObject, ListParams};
use ::kube::{Api, ResourceExt};
use futures::stream::{self, StreamExt};

use super::kube::{SECRET_DEADLINE, within};
use super::{Observation, ObserveError};
use crate::api::{ANNOTATION_APPLIED, LABEL_CLUSTER, RedisCluster};
use crate::facts::Observed;
use crate::plan::{Plan, Step, TakenName};
use crate::resources::{Kind, gateway_name, is_child_name, sentinel_name, standby_agent_name};
use crate::runtime::OperatorContext;

const LOOKUPS_AT_ONCE: usize = 8;

/// The annotation by which cert-manager marks a Secret with its Certificate.
const CERTIFICATE_NAME: &str = "cert-manager.io/certificate-name";

/// Whether the operator created the object for a cluster of this name. A user may have removed one
/// of the markers. A copy has all of them, so the name must match too.
pub(super) fn is_own(kind: Kind, object: &impl ResourceExt, cluster: &RedisCluster) -> bool {
    let name = cluster.name_any();
    let label = |key: &str| object.labels().get(key).map(String::as_str);
    let is_owned = object.owner_references().iter().any(|o| Some(&o.uid) == cluster.uid().as_ref());
    let is_applied = object.annotations().contains_key(ANNOTATION_APPLIED);
    // Earlier releases left these names to users, and `kubectl expose` copies the labels.
    let was_free = [gateway_name(&name), sentinel_name(&name), standby_agent_name(&name)]
        .contains(&object.name_any());
    let is_marked = match label(LABEL_CLUSTER) {
        Some(other) if other != name => false,
        Some(_) if !was_free => {
            is_applied || label("app.kubernetes.io/managed-by") == Some("holdfast")
        }
        _ => is_applied,
    };
    (is_owned || is_marked) && is_child_name(&name, kind, &object.name_any())
}

/// Looks up the names of the objects that a plan would create, and returns those that are not free.
pub(crate) async fn taken_names(
    ctx: &OperatorContext,
    observation: &Observation,
    plan: &Plan,
) -> Vec<TakenName> {
    let mut lookups = Vec::new();
    for step in &plan.steps {
        match step {
            Step::Apply(object)
                if !is_observed(&observation.observed, object.kind, &object.name) =>
            {
                let secret = object.manifest["spec"]["secretName"].as_str().map(str::to_owned);
                lookups.push((object.kind, object.name.clone(), secret));
            }
            // A create overwrites nothing, but an existing Secret without the key blocks it.
            Step::CreateSecret(purpose) => {
                let name = purpose.secret_name(&observation.key.name);
                if is_observed(&observation.observed, Kind::Secret, &name) {
                    lookups.push((Kind::Secret, name, None));
                }
            }
            _ => {}
        }
    }
    let cluster = &*observation.object;
    let answers = stream::iter(lookups).map(|(kind, name, secret)| async move {
        let (is_certain, why) = match holder(ctx, cluster, kind, &name, secret).await {
            Ok(why) => (true, why?),
            Err(error) => (false, error.to_string()),
        };
        Some(TakenName { kind, name, why, is_certain })
    });
    let answers: Vec<_> = answers.buffered(LOOKUPS_AT_ONCE).collect().await;
    answers.into_iter().flatten().collect()
}

fn is_observed(observed: &Observed, kind: Kind, name: &str) -> bool {
    kind == Kind::StatefulSet && observed.stateful_sets.iter().any(|set| set.name == name)
        || observed.object(kind, name).is_some()
}

/// Why the name is not free. `secret` is the one that cert-manager would write for a Certificate.
async fn holder(
    ctx: &OperatorContext,
    cluster: &RedisCluster,
    kind: Kind,
    name: &str,
    secret: Option<String>,
) -> Result<Option<String>, ObserveError> {
    if let Some(found) = find(ctx, cluster, kind, name).await? {
        let owner = found.owner_references().first().map(|o| format!("{} {}", o.kind, o.name));
        let other = || Some(format!("RedisCluster {}", found.labels().get(LABEL_CLUSTER)?));
        let other = other().filter(|_| found.annotations().contains_key(ANNOTATION_APPLIED));
        return Ok((!is_own(kind, &found, cluster)).then(|| match owner.or(other) {
            Some(owner) => format!("already exists and belongs to {owner}"),
            None => "already exists and was not created by this cluster".to_owned(),
        }));
    }
    let Some(secret) = secret else { return Ok(None) };
    let found = find(ctx, cluster, Kind::Secret, &secret).await?;
    let foreign = found.filter(|s| s.annotations().get(CERTIFICATE_NAME).is_none_or(|c| c != name));
    Ok(foreign.map(|_| format!("cert-manager would overwrite the existing Secret {secret}")))
}

/// The operator may list the kinds that it watches, and get the others.
async fn find(
    ctx: &OperatorContext,
    cluster: &RedisCluster,
    kind: Kind,
    name: &str,
) -> Result<Option<DynamicObject>, ObserveError> {
    let namespace = cluster.namespace().unwrap_or_default();
    let api: Api<DynamicObject> =
        Api::namespaced_with(ctx.client.clone(), &namespace, &kind.resource());
    let lookup = async {
        if kind == Kind::Secret || kind.comes_with().is_some() {
            return match api.get(name).await {
                Err(::kube::Error::Api(status)) if status.code == 404 => Ok(None),
                found => found.map(Some),
            };
        }
        let named = ListParams::default().fields(&format!("metadata.name={name}"));
        Ok(api.list(&named).await?.items.pop())
    };
    within(SECRET_DEADLINE, &format!("{} {name}", kind.as_str()), lookup).await
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::Service;
    use serde_json::json;

    use super::*;

    #[test]
    fn an_object_is_own_by_its_marks_and_its_name() {
        let cluster: RedisCluster = serde_json::from_value(json!({
            "metadata": {"name": "a", "uid": "u"}, "spec": {"shards": 1},
        }))
        .unwrap();
        let is_own = |name: &str, label: Option<&str>, is_applied: bool, owner: Option<&str>| {
            let map = |key: &str, value: Option<&str>| value.map(|value| json!({ key: value }));
            let owned = |uid| json!([{"apiVersion": "v1", "kind": "K", "name": "", "uid": uid}]);
            let service: Service = serde_json::from_value(json!({"metadata": {
                "name": name,
                "labels": map(LABEL_CLUSTER, label),
                "annotations": map(ANNOTATION_APPLIED, is_applied.then_some("hash")),
                "ownerReferences": owner.map(owned),
            }}))
            .unwrap();
            is_own(Kind::Service, &service, &cluster)
        };
        assert!(is_own("a-nodes", Some("a"), true, Some("u")));
        assert!(is_own("a-nodes", Some("a"), true, None), "a protected cluster's");
        assert!(is_own("a", None, true, None), "its label was removed");
        assert!(is_own("a", Some("a"), false, Some("u")), "its annotation was removed");
        assert!(!is_own("a", None, false, None), "an application's");
        assert!(!is_own("a", Some("a"), false, None), "a user's that selects the cluster");
        assert!(!is_own("a-nodes", Some("a-nodes"), true, Some("other")), "another cluster's");
        assert!(!is_own("a-copy", Some("a"), true, Some("u")), "a copy");
    }

    #[test]
    fn a_service_that_a_user_has_exposed_as_the_gateway_is_foreign() {
        let cluster = json!({"metadata": {"name": "a", "uid": "u"}, "spec": {"shards": 1}});
        let cluster: RedisCluster = serde_json::from_value(cluster).unwrap();
        let labels = json!({LABEL_CLUSTER: "a", "app.kubernetes.io/managed-by": "holdfast"});
        for name in ["a-gateway", "a-sentinel"] {
            let is_own = |annotations| {
                let metadata = json!({"name": name, "labels": labels, "annotations": annotations});
                let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata});
                is_own(
                    Kind::Service,
                    &serde_json::from_value::<Service>(service).unwrap(),
                    &cluster,
                )
            };
            assert!(!is_own(json!({})) && is_own(json!({ANNOTATION_APPLIED: "hash"})), "{name}");
        }
    }
}
