//! Reads a StatefulSet's field managers, annotations, retention policy, image and password Secret.

use ::kube::ResourceExt;
use k8s_openapi::api::apps::v1::StatefulSet;

use super::kube::CONTAINER;
use crate::api::{ANNOTATION_HIBERNATED, ANNOTATION_REPLACE, SecretKey};
use crate::facts::SetState;
use crate::resources::PASSWORD_VOLUME;

pub(super) fn of(set: &StatefulSet) -> SetState {
    let managers = set.managed_fields().iter().filter_map(|entry| serde_json::to_value(entry).ok());
    let replace = set.annotations().get(ANNOTATION_REPLACE).map_or("", String::as_str);
    let retention = set.spec.as_ref().and_then(|spec| {
        spec.persistent_volume_claim_retention_policy.as_ref()?.when_scaled.as_deref()
    });
    SetState {
        version: set.resource_version().unwrap_or_default(),
        managers: managers.collect(),
        replace: replace.split_whitespace().map(str::to_owned).collect(),
        hibernated: set.annotations().get(ANNOTATION_HIBERNATED).cloned(),
        deletes_claims: retention == Some("Delete"),
        image: image(set).unwrap_or_default(),
        password_secret: password_secret(set),
    }
}

fn image(set: &StatefulSet) -> Option<String> {
    let containers = &set.spec.as_ref()?.template.spec.as_ref()?.containers;
    containers.iter().find(|container| container.name == CONTAINER)?.image.clone()
}

fn password_secret(set: &StatefulSet) -> Option<SecretKey> {
    let volumes = set.spec.as_ref()?.template.spec.as_ref()?.volumes.as_ref()?;
    let secret = volumes.iter().find(|volume| volume.name == PASSWORD_VOLUME)?.secret.as_ref()?;
    let key = secret.items.as_ref()?.first()?.key.clone();
    Some(SecretKey { name: secret.secret_name.clone()?, key })
}
