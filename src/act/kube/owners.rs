//! Changes the owner references of objects.

use k8s_openapi::api::core::v1::Pod;
use kube::api::Patch;
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use super::{ActError, merging, within};
use crate::api::RedisCluster;
use crate::resources::{owners, ownership_patch};
use crate::runtime::OperatorContext;
use crate::runtime::cache::ClusterKey;

/// The patch that makes the cluster the owner of the object with this uid, or ends that.
pub(super) fn owner(cluster: &RedisCluster, uid: &str, is_owned: bool) -> Value {
    let owners = is_owned.then(|| owners(&cluster.name_any(), &cluster.uid().unwrap_or_default()));
    let mut patch = json!({"metadata": ownership_patch(owners)});
    patch["metadata"]["uid"] = uid.into();
    patch
}

/// Makes a StatefulSet the owner of a pod. It does not set `blockOwnerDeletion`, which some
/// platforms allow only with a further permission.
pub(super) async fn attach(
    ctx: &OperatorContext,
    key: &ClusterKey,
    (name, uid): (&str, &str),
    (set, set_uid): (&str, &str),
    what: &impl Fn() -> String,
) -> Result<(), ActError> {
    let owner = json!({
        "apiVersion": "apps/v1", "kind": "StatefulSet", "name": set, "uid": set_uid,
        "controller": true,
    });
    let patch = Patch::Merge(json!({"metadata": {"uid": uid, "ownerReferences": [owner]}}));
    let api = Api::<Pod>::namespaced(ctx.client.clone(), &key.namespace);
    ctx.shelves.pods.put(key, within(what, api.patch(name, &merging(), &patch)).await?);
    Ok(())
}
