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
    let target = target(claim);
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
    store.patch(&target(claim), &Patch::Merge(patch), context).map(|_| ())
}

fn is_in_use(store: &ApiStore, claim: &Value) -> bool {
    store
        .all(&TypeId::new("", "pods"))
        .filter(|pod| object::namespace(pod) == object::namespace(claim))
        .flat_map(|pod| items(pod, &["spec", "volumes"]))
        .any(|volume| text(volume, &["persistentVolumeClaim", "claimName"]) == object::name(claim))
}

fn target(claim: &Value) -> Target {
    let of = TypeId::new("", "persistentvolumeclaims");
    Target::new(&of, object::namespace(claim), object::name(claim))
}
