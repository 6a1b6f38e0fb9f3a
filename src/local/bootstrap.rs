//! The initial contents of the embedded Kubernetes: the schemas of built-in types, the CRD with its
//! rules, and the namespaces.

use std::sync::Arc;

use holdfast_api_store::patch::Patch;
use holdfast_api_store::{ApiStore, Context, Failure, Rule, Target, TypeId, object};
use k8s_openapi::api;
use kube::CustomResourceExt;
use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use serde_json::{Value, json};

use crate::api::{RULES, RedisCluster, RedisUser, RuleScope};

/// A store that serves the built-in types and knows the rules, still without objects.
pub fn empty_store(seed: u64) -> ApiStore {
    let mut store = ApiStore::new(seed);
    let core = [
        ("namespaces", schema::<api::core::v1::Namespace>()),
        ("nodes", schema::<api::core::v1::Node>()),
        ("pods", schema::<api::core::v1::Pod>()),
        ("services", schema::<api::core::v1::Service>()),
        ("configmaps", schema::<api::core::v1::ConfigMap>()),
        ("secrets", schema::<api::core::v1::Secret>()),
        ("serviceaccounts", schema::<api::core::v1::ServiceAccount>()),
        ("persistentvolumeclaims", schema::<api::core::v1::PersistentVolumeClaim>()),
        ("events", schema::<api::core::v1::Event>()),
    ];
    for (plural, schema) in core {
        store.set_schema(&TypeId::new("", plural), schema);
    }
    let named = [
        ("apps", "statefulsets", schema::<api::apps::v1::StatefulSet>()),
        ("apps", "deployments", schema::<api::apps::v1::Deployment>()),
        ("policy", "poddisruptionbudgets", schema::<api::policy::v1::PodDisruptionBudget>()),
        ("coordination.k8s.io", "leases", schema::<api::coordination::v1::Lease>()),
        ("networking.k8s.io", "networkpolicies", schema::<api::networking::v1::NetworkPolicy>()),
        ("events.k8s.io", "events", schema::<api::events::v1::Event>()),
    ];
    for (group, plural, schema) in named {
        store.set_schema(&TypeId::new(group, plural), schema);
    }
    store.set_rules(RedisCluster::crd_name(), RULES.iter().map(rule).collect());
    let holds = Arc::new(|new: &Value, old: Option<&Value>| {
        let is_kept = |field| old.is_none_or(|old| old["spec"][field] == new["spec"][field]);
        is_kept("cluster") && is_kept("username")
    });
    let (field, message) = ("<nil>".to_owned(), RedisUser::IMMUTABLE.to_owned());
    store.set_rules(RedisUser::crd_name(), vec![Rule { path: Vec::new(), field, message, holds }]);
    store
}

/// Creates or updates the objects that must always exist.
pub fn seed_objects(store: &mut ApiStore, now_ms: i64) -> Result<(), Failure> {
    let context = Context::new(now_ms, "holdfast-local");
    let mut apply = |of: &TypeId, name: &str, config: Value| {
        let patch = Patch::Apply { config, force: true };
        store.patch(&Target::new(of, "", name), &patch, &context).map(|_| ())
    };
    let namespaces = TypeId::new("", "namespaces");
    for name in ["default", "kube-system", "kube-public", "kube-node-lease"] {
        apply(&namespaces, name, json!({"metadata": {"name": name}}))?;
    }
    let classes = TypeId::new("storage.k8s.io", "storageclasses");
    let name = super::stateful_set::STORAGE_CLASS;
    let class = json!({"metadata": {"name": name, "annotations": {
            "storageclass.kubernetes.io/is-default-class": "true"}},
        "provisioner": "holdfast.dev/local", "reclaimPolicy": "Delete",
        "volumeBindingMode": "Immediate"});
    apply(&classes, name, class)?;
    let definitions = TypeId::new("apiextensions.k8s.io", "customresourcedefinitions");
    apply(&definitions, crate::api::RedisBackup::crd_name(), json!(crate::api::backup_crd()))?;
    apply(&definitions, RedisUser::crd_name(), json!(RedisUser::definition()))?;
    apply(&definitions, RedisCluster::crd_name(), json!(crate::api::crd()))
}

/// Simulates a reboot of the Kubernetes node: the pods exist, but no container runs.
pub(crate) fn reset_pods(store: &mut ApiStore, now_ms: i64) -> Result<(), Failure> {
    let of = TypeId::new("", "pods");
    let pods: Vec<Arc<Value>> = store.all(&of).cloned().collect();
    for pod in pods {
        let target = Target::new(&of, object::namespace(&pod), object::name(&pod));
        let mut stopped = (*pod).clone();
        object::set(&mut stopped, &["status"], json!({"phase": "Pending"}));
        store.update(&target.through("status"), stopped, &Context::new(now_ms, "kubelet"))?;
    }
    Ok(())
}

/// Every pod runs this program, whichever release has created its cluster. The version gate would
/// otherwise block a cluster of an old release for as long as it has no running node.
pub(crate) fn reset_versions(store: &mut ApiStore, now_ms: i64) -> Result<(), Failure> {
    let of = TypeId::new("holdfast.dev", "redisclusters");
    let clusters: Vec<Arc<Value>> = store.all(&of).cloned().collect();
    for cluster in clusters.iter().filter(|cluster| cluster["status"].is_object()) {
        let target = Target::new(&of, object::namespace(cluster), object::name(cluster));
        let mut updated = (**cluster).clone();
        object::set(&mut updated, &["status", "version"], env!("CARGO_PKG_VERSION").into());
        store.update(
            &target.through("status"),
            updated,
            &Context::new(now_ms, "holdfast-local"),
        )?;
    }
    Ok(())
}

fn schema<T: JsonSchema>() -> Value {
    let settings = SchemaSettings::openapi3().with(|settings| settings.inline_subschemas = true);
    settings.into_generator().into_root_schema_for::<T>().to_value()
}

/// Adapts one of the operator's validation rules for the store. An object that is not a valid
/// RedisCluster has already been rejected by the schema.
fn rule(row: &'static crate::api::Rule) -> Rule {
    let scope = match row.scope {
        RuleScope::Object => "",
        RuleScope::Spec => "spec",
    };
    let field = match (scope, row.field_path) {
        ("", None) => "<nil>".to_owned(),
        (scope, path) => format!("{scope}{}", path.unwrap_or("")),
    };
    Rule {
        path: Vec::new(),
        field: field.trim_start_matches('.').to_owned(),
        message: row.message.to_owned(),
        holds: Arc::new(|new: &Value, old: Option<&Value>| {
            let read = |value: &Value| serde_json::from_value::<RedisCluster>(value.clone()).ok();
            let Some(new) = read(new) else { return true };
            let old = old.and_then(read);
            (row.holds)(&new, old.as_ref())
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn furnished() -> ApiStore {
        let mut store = empty_store(1);
        seed_objects(&mut store, 0).unwrap();
        store
    }

    fn create(store: &mut ApiStore, name: &str, spec: Value) -> Result<Value, Failure> {
        let of = TypeId::new("holdfast.dev", "redisclusters");
        let body = json!({"metadata": {"name": name}, "spec": spec});
        let target = Target::new(&of, "default", "");
        store.create(&target, body, &Context::new(0, "test")).map(|w| (*w.object).clone())
    }

    #[test]
    fn the_smallest_manifest_is_taken_and_a_wrong_one_refused_by_schema() {
        let mut store = furnished();
        create(&mut store, "cache", json!({"shards": 3})).unwrap();
        let refused = create(&mut store, "bad", json!({"shards": 0})).unwrap_err();
        assert!(refused.to_string().contains("spec.shards: Invalid value: 0"), "{refused}");
    }

    #[test]
    fn the_rules_of_the_table_are_enforced() {
        let mut store = furnished();
        let long = "a".repeat(41);
        assert_eq!(create(&mut store, &long, json!({"shards": 3})).unwrap_err().code(), 422);
        let aof = json!({"shards": 3, "persistence": {"mode": "aof"}});
        let refused = create(&mut store, "cache", aof).unwrap_err();
        assert!(refused.to_string().contains("persistence needs storage"), "{refused}");
    }

    #[test]
    fn a_stored_cluster_gets_the_version_of_the_nodes_that_will_run() {
        let (mut store, of) = (furnished(), TypeId::new("holdfast.dev", "redisclusters"));
        let mut old = create(&mut store, "old", json!({"shards": 1})).unwrap();
        old["status"] = json!({"version": "0.3.0", "formed": true});
        let target = Target::new(&of, "default", "old").through("status");
        store.update(&target, old, &Context::new(0, "test")).unwrap();
        reset_versions(&mut store, 1000).unwrap();
        let status = &store.all(&of).next().unwrap()["status"];
        assert_eq!(status["version"], env!("CARGO_PKG_VERSION"));
        assert_eq!(status["formed"], true);
    }

    #[test]
    fn furnishing_twice_changes_nothing() {
        let mut store = furnished();
        let before = store.revision();
        seed_objects(&mut store, 1000).unwrap();
        assert_eq!(store.revision(), before);
    }

    #[test]
    fn an_unknown_field_of_a_built_in_type_is_found() {
        let mut store = furnished();
        let target = Target::new(&TypeId::new("", "pods"), "default", "");
        let body = json!({"metadata": {"name": "p"}, "spec": {"containers": [], "imge": "x"}});
        let made = store.create(&target, body, &Context::new(0, "test")).unwrap();
        assert_eq!(made.warnings, ["unknown field \"spec.imge\""]);
    }
}
