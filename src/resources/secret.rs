//! The Secrets with generated passwords: one for clients and one for the operator.
//!
//! The password is an argument, and is never part of a hash.

use serde_json::json;

use super::{Kind, Object, common_labels, metadata};
use crate::api::{ANNOTATION_APPLIED, SecretPurpose};
use crate::validate::ValidatedCluster;

/// The Secret of this purpose with this password. It is created once and never applied again.
pub fn secret(cluster: &ValidatedCluster, purpose: SecretPurpose, password: &str) -> Object {
    let name = purpose.secret_name(&cluster.name);
    let metadata = metadata(cluster, &name, &common_labels(cluster));
    // The owner is not hashed, because it changes with the deletion policy.
    let hashed = json!({"metadata": {"name": name}, "type": "Opaque"});
    let mut object = Object::new(Kind::Secret, name, hashed);
    object.manifest["metadata"] = metadata;
    object.manifest["metadata"]["annotations"][ANNOTATION_APPLIED] = json!(object.hash);
    object.manifest["stringData"] = json!({ purpose.key(): password });
    object
}
