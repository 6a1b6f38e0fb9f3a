//! The embedded controllers of PersistentVolumeClaims: binding, and protection while in use.

use holdfast_api_store::object::{self, items, text};
use holdfast_api_store::patch::Patch;
use holdfast_api_store::{ApiStore, Context, Failure, Target, TypeId};
use serde_json::{Value, json};

use super::stateful_set::STORAGE_CLASS;

const PROTECTION: &str = "kubernetes.io/pvc-protection";

/// A claim of the one class is bound at once: its volume is a folder that the kubelet makes.
pub(super) fn bind(
    store: &mut ApiStore,
    claim: &Value,
    context: &Context<'_>,
) -> Result<(), Failure> {
    let class = text(claim, &["spec", "storageClassName"]);
    let bound = text(claim, &["status", "phase"]) == "Bound";
    let size = object::at(claim, &["spec", "resources", "requests", "storage"]);
    let fits = object::at(claim, &["status", "capacity", "storage"]) == size;
    if object::is_terminating(claim) || (bound && fits) || !matches!(class, "" | STORAGE_CLASS) {
        return Ok(());
    }
    let target = target(object::namespace(claim), object::name(claim));
    let volume = format!("pvc-{}", object::uid(claim));
    let spec = json!({"spec": {"volumeName": volume, "storageClassName": STORAGE_CLASS}});
    store.patch(&target, &Patch::Merge(spec), context)?;
    let status = json!({"status": {"phase": "Bound", "capacity": {"storage": size},
        "accessModes": claim["spec"]["accessModes"]}});
    store.patch(&target.through("status"), &Patch::Merge(status), context).map(|_| ())
}

/// Keeps a deleted claim until no pod uses it. The operator relies on that to save the last copy.
pub(super) fn protect(
    store: &mut ApiStore,
    claim: &Value,
    context: &Context<'_>,
) -> Result<(), Failure> {
    let mut finalizers = items(claim, &["metadata", "finalizers"]).to_vec();
    let is_protected = finalizers.iter().any(|finalizer| finalizer == PROTECTION);
    match (object::is_terminating(claim), is_protected) {
        (false, false) => finalizers.push(PROTECTION.into()),
        (true, true) if !is_in_use(store, claim) => finalizers.retain(|one| one != PROTECTION),
        _ => return Ok(()),
    }
    let patch = json!({"metadata": {"finalizers": finalizers}});
    let target = target(object::namespace(claim), object::name(claim));
    store.patch(&target, &Patch::Merge(patch), context).map(|_| ())
}

/// Such a pod must not be created yet, or it would keep the claim forever.
pub(super) fn uses_deleted_claim(store: &ApiStore, namespace: &str, pod: &Value) -> bool {
    let mut claims = claims_of(pod).filter_map(|name| store.get(&target(namespace, name)).ok());
    claims.any(|claim| object::is_terminating(&claim))
}

/// No pod runs on a claim that is not bound.
fn is_in_use(store: &ApiStore, claim: &Value) -> bool {
    let uses = |pod: &Value| {
        object::namespace(pod) == object::namespace(claim)
            && claims_of(pod).any(|name| name == object::name(claim))
    };
    !text(claim, &["spec", "volumeName"]).is_empty()
        && store.all(&TypeId::new("", "pods")).any(|pod| uses(pod))
}

fn claims_of(pod: &Value) -> impl Iterator<Item = &str> {
    let volumes = items(pod, &["spec", "volumes"]).iter();
    volumes.filter_map(|volume| volume["persistentVolumeClaim"]["claimName"].as_str())
}

fn target(namespace: &str, name: &str) -> Target {
    Target::new(&TypeId::new("", "persistentvolumeclaims"), namespace, name)
}
