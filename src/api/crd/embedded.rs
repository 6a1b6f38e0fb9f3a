//! Shrinks the schemas of Kubernetes' own types inside the CRD.
//!
//! Client-side `kubectl apply` stores a copy of the CRD in an annotation, which is limited to
//! 256 KiB. The fields keep their types, so that the API server still refuses a typo. Their
//! descriptions are cut to one sentence, and Kubernetes' deprecated volume plugins are left out.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    JSONSchemaProps, JSONSchemaPropsOrArray, JSONSchemaPropsOrBool,
};

use crate::api::quantity;

/// The fields of the spec whose types are large and defined by Kubernetes.
const FIELDS: [&str; 9] = [
    "affinity",
    "containerSecurityContext",
    "env",
    "envFrom",
    "initContainers",
    "securityContext",
    "topologySpreadConstraints",
    "volumeMounts",
    "volumes",
];

/// The fields of a `Volume` that are kept.
const VOLUME_FIELDS: [&str; 12] = [
    "name",
    "configMap",
    "csi",
    "downwardAPI",
    "emptyDir",
    "ephemeral",
    "hostPath",
    "image",
    "nfs",
    "persistentVolumeClaim",
    "projected",
    "secret",
];

/// Shrinks every Kubernetes type below this schema.
pub(super) fn shrink(schema: &mut JSONSchemaProps) {
    for (name, field) in fields(schema) {
        if FIELDS.contains(&name.as_str()) { shrink_field(name, field) } else { shrink(field) }
    }
    if let Some(element) = element(schema) {
        shrink(element);
    }
}

fn shrink_field(name: &str, schema: &mut JSONSchemaProps) {
    // Apart from ports, these are quantities, which may be decimals.
    if schema.x_kubernetes_int_or_string == Some(true)
        && name != "port"
        && let Ok(number_or_string) = serde_json::from_value(quantity::schema().into())
    {
        *schema = JSONSchemaProps { description: schema.description.take(), ..number_or_string };
    }
    if let Some(properties) = &mut schema.properties {
        properties.retain(|field, _| match name {
            "volumes" => VOLUME_FIELDS.contains(&field.as_str()),
            "metadata" => ["labels", "annotations"].contains(&field.as_str()),
            _ => true,
        });
    }
    for (name, field) in fields(schema) {
        field.description = field.description.as_deref().map(first_sentence);
        shrink_field(name, field);
    }
    if let Some(element) = element(schema) {
        element.description = None;
        shrink_field(name, element);
    }
}

fn fields(schema: &mut JSONSchemaProps) -> impl Iterator<Item = (&String, &mut JSONSchemaProps)> {
    schema.properties.iter_mut().flatten()
}

/// The schema of a list's items or a map's values.
fn element(schema: &mut JSONSchemaProps) -> Option<&mut JSONSchemaProps> {
    match (&mut schema.items, &mut schema.additional_properties) {
        (Some(JSONSchemaPropsOrArray::Schema(element)), _)
        | (_, Some(JSONSchemaPropsOrBool::Schema(element))) => Some(element),
        _ => None,
    }
}

fn first_sentence(text: &str) -> String {
    let line = text.trim().lines().next().unwrap_or_default();
    let mut ends = line.match_indices(". ").filter_map(|(at, _)| line.get(..=at));
    ends.find(|start| !start.ends_with("e.g.") && !start.ends_with("i.e.")).unwrap_or(line).into()
}
