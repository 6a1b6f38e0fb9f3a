//! The embedded Deployment controller.
//!
//! There are no ReplicaSets: a Deployment owns its pods. Whatever its strategy says, an update adds
//! one pod at a time, and deletes an old one only while enough others are ready.

use std::sync::Arc;

use holdfast_api_store::object::{self, integer, set, text};
use holdfast_api_store::{ApiStore, Context, Failure, Target, TypeId};
use serde_json::{Value, json};

use super::stateful_set::{delete, is_ready, owned, owner_reference, patch_status, pods, revision};

const REVISION_LABEL: &str = "pod-template-hash";

pub(super) fn deployments() -> TypeId {
    TypeId::new("apps", "deployments")
}

/// Brings a Deployment one step closer to its spec.
pub(super) fn reconcile(
    store: &mut ApiStore,
    deployment: &Value,
    context: &Context<'_>,
) -> Result<(), Failure> {
    let desired = integer(deployment, &["spec", "replicas"]).unwrap_or(1).max(0) as usize;
    let revision = revision(deployment);
    let hash = revision.rsplit('-').next().unwrap_or_default();
    let (mut new, mut old) = running(store, deployment, hash);
    // Pods that are not ready go first.
    new.sort_by_key(|pod| !is_ready(pod));
    old.sort_by_key(|pod| !is_ready(pod));
    let needed = desired.saturating_sub(new.iter().filter(|pod| is_ready(pod)).count());
    old.truncate(needed);
    new.truncate(desired);
    for pod in owned(store, deployment) {
        if !new.iter().chain(&old).any(|kept| object::uid(kept) == object::uid(&pod)) {
            delete(store, &pod, context)?;
        }
    }
    for _ in new.len()..desired.min(desired + 1 - old.len()) {
        let mut pod = deployment["spec"]["template"].clone();
        let name = format!("{revision}-{:05x}", store.revision());
        set(&mut pod, &["metadata", "name"], name.into());
        set(&mut pod, &["metadata", "labels", REVISION_LABEL], hash.into());
        set(&mut pod, &["metadata", "ownerReferences"], json!([owner_reference(deployment)]));
        store.create(&Target::new(&pods(), object::namespace(deployment), ""), pod, context)?;
    }
    let (new, old) = running(store, deployment, hash);
    let ready = new.iter().chain(&old).filter(|pod| is_ready(pod)).count();
    let status = json!({
        "replicas": new.len() + old.len(), "updatedReplicas": new.len(),
        "readyReplicas": ready, "availableReplicas": ready,
        "observedGeneration": integer(deployment, &["metadata", "generation"]),
    });
    patch_status(store, &deployments(), deployment, &status, context)
}

/// The pods that are not terminating: those of this template, and the others.
fn running(store: &ApiStore, deployment: &Value, hash: &str) -> (Vec<Arc<Value>>, Vec<Arc<Value>>) {
    let pods = owned(store, deployment).into_iter().filter(|pod| !object::is_terminating(pod));
    pods.partition(|pod| text(pod, &["metadata", "labels", REVISION_LABEL]) == hash)
}

#[cfg(test)]
mod tests {
    use holdfast_api_store::patch::Patch;

    use super::*;
    use crate::local::bootstrap::{empty_store, seed_objects};
    use crate::local::stateful_set::step;

    fn apply(store: &mut ApiStore, replicas: u8, image: &str) {
        let template = json!({"spec": {"containers": [{"name": "a", "image": image}]}});
        let spec = json!({"replicas": replicas, "selector": {}, "template": template});
        let config = json!({"metadata": {"name": "web"}, "spec": spec});
        let (target, patch) =
            (Target::new(&deployments(), "default", "web"), Patch::Apply { config, force: true });
        store.patch(&target, &patch, &Context::new(0, "test")).unwrap();
    }

    /// Makes the pods ready, if asked to, and returns the numbers of all, updated and ready pods.
    fn counts(store: &mut ApiStore, start: bool) -> [i64; 3] {
        let ready = json!({"status": {"conditions": [{"type": "Ready", "status": "True"}]}});
        for pod in store.all(&pods()).filter(|_| start).cloned().collect::<Vec<_>>() {
            let target = Target::new(&pods(), "default", object::name(&pod)).through("status");
            store.patch(&target, &Patch::Merge(ready.clone()), &Context::new(0, "test")).unwrap();
        }
        step(store, 0);
        let deployment = store.all(&deployments()).next().unwrap().clone();
        ["replicas", "updatedReplicas", "readyReplicas"]
            .map(|field| integer(&deployment, &["status", field]).unwrap())
    }

    #[test]
    fn an_old_pod_goes_only_when_its_successor_is_ready() {
        let mut store = empty_store(1);
        seed_objects(&mut store, 0).unwrap();
        apply(&mut store, 2, "one");
        assert_eq!([false, true].map(|start| counts(&mut store, start)), [[2, 2, 0], [2, 2, 2]]);
        apply(&mut store, 2, "two");
        let steps = [false, false, true, true].map(|start| counts(&mut store, start));
        assert_eq!(steps, [[3, 1, 2], [3, 1, 2], [3, 2, 2], [2, 2, 2]]);
        apply(&mut store, 1, "two");
        assert_eq!(counts(&mut store, false), [1, 1, 1]);
    }
}
