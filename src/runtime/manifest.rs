//! Reads a file of manifests as kubectl does.
//!
//! That is YAML 1.1, in which `no` is a boolean and `0400` is octal, in UTF-8 or UTF-16.

use std::path::Path;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    JSONSchemaProps, JSONSchemaPropsOrArray, JSONSchemaPropsOrBool,
};
use serde_json::Value;
use serde_saphyr::DuplicateKeyPolicy;

/// Why a file could not be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ManifestError {
    #[error(transparent)]
    File(#[from] std::io::Error),
    #[error("{0}")]
    Syntax(Box<serde_saphyr::Error>),
}

/// The objects of a file, with the items of each list in its place.
pub(crate) fn read(path: &Path) -> Result<Vec<Value>, ManifestError> {
    parse(&std::fs::read(path)?)
}

fn parse(mut bytes: &[u8]) -> Result<Vec<Value>, ManifestError> {
    // Unlike YAML, JSON has no separator between documents.
    let json: Result<Vec<Value>, _> =
        serde_json::Deserializer::from_slice(bytes).into_iter().collect();
    let options = serde_saphyr::options! {
        duplicate_keys: DuplicateKeyPolicy::LastWins,
        legacy_octal_numbers: true,
    };
    let documents =
        json.or_else(|_| serde_saphyr::read_with_options(&mut bytes, options).collect());
    let documents: Vec<Value> =
        documents.map_err(|error| ManifestError::Syntax(Box::new(error)))?;
    Ok(documents.into_iter().flat_map(items).collect())
}

fn items(mut document: Value) -> Vec<Value> {
    let is_list = document["kind"].as_str().is_some_and(|kind| kind.ends_with("List"));
    match document.get_mut("items").filter(|_| is_list).map(Value::take) {
        Some(Value::Array(list)) => list.into_iter().flat_map(items).collect(),
        Some(Value::Null) => Vec::new(),
        _ => Vec::from_iter(Some(document).filter(|document| !document.is_null())),
    }
}

/// The paths of the fields of a RedisCluster that kubectl's strict validation refuses.
pub(crate) fn unknown_fields(object: &Value) -> Vec<String> {
    let crd = crate::api::crd();
    let schemas = crd.spec.versions.iter().filter_map(|it| it.schema.as_ref());
    let mut found = Vec::new();
    for schema in schemas.filter_map(|schema| schema.open_api_v3_schema.as_ref()) {
        find_unknown(object, schema, "", &mut found);
    }
    found
}

fn find_unknown(value: &Value, schema: &JSONSchemaProps, path: &str, found: &mut Vec<String>) {
    if let (Value::Array(list), Some(JSONSchemaPropsOrArray::Schema(item))) = (value, &schema.items)
    {
        for (index, value) in list.iter().enumerate() {
            find_unknown(value, item, &format!("{path}[{index}]"), found);
        }
    }
    for (name, value) in value.as_object().into_iter().flatten() {
        let inner = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
        match (
            schema.properties.as_ref().and_then(|all| all.get(name)),
            &schema.additional_properties,
        ) {
            _ if path.is_empty() && ["apiVersion", "kind"].contains(&name.as_str()) => {}
            _ if inner == "metadata" => found.extend(unknown_metadata(value)),
            (Some(field), _) => find_unknown(value, field, &inner, found),
            (None, Some(JSONSchemaPropsOrBool::Schema(any))) => {
                find_unknown(value, any, &inner, found);
            }
            (None, Some(_)) => {}
            _ if schema.x_kubernetes_preserve_unknown_fields == Some(true) => {}
            _ => found.push(inner),
        }
    }
}

/// A CRD has no schema for it.
fn unknown_metadata(metadata: &Value) -> Vec<String> {
    let known = schemars::schema_for!(kube::api::ObjectMeta).to_value();
    let names = metadata.as_object().into_iter().flatten().map(|(name, _)| name);
    let unknown = names.filter(|name| known["properties"].get(name).is_none());
    unknown.map(|name| format!("metadata.{name}")).collect()
}

#[cfg(test)]
mod tests {
    use proptest::string::string_regex;
    use serde_json::json;

    use super::*;

    #[test]
    fn every_way_to_save_or_type_a_manifest_gives_the_same_objects() {
        let one = json!({"kind": "A", "paused": false, "mode": 256, "text": "no"});
        let plain = "kind: A\npaused: false\nmode: 256\ntext: 'no'\n";
        let utf16 = format!("\u{feff}{plain}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        let texts = [
            format!("\u{feff}{}", plain.replace('\n', "\r\n")),
            format!("---\n# none\n---\n{plain}---\n"),
            plain.replace("false", "no").replace("256", "0400"),
            plain.replace("false", "N").replace("kind: A", "<<: {kind: A, mode: 1}"),
            format!("mode: 1\n{plain}"),
            format!("{one:#}").replace("  ", "\t"),
            format!("{}{}", json!({"kind": "List", "items": []}), one),
            format!("kind: List\nitems:\n- {one}"),
        ];
        for bytes in texts.map(String::into_bytes).into_iter().chain([utf16]) {
            assert_eq!(
                parse(&bytes).unwrap(),
                std::slice::from_ref(&one),
                "{}",
                bytes.escape_ascii()
            );
        }
        assert!(parse(b"kind: A\nspec: [1").unwrap_err().to_string().contains("line 2"));
    }

    const TOKENS: &str = concat!(
        r"kind: List|items:|a|0400|1e999|<<: |&x |\*x|!!binary |\n {0,4}|- |: |---|",
        r#"[\[\]{},"'|>#?\t\x{feff}]"#,
    );

    proptest::proptest! {
        #[test]
        fn any_file_gives_objects_or_an_error(
            tokens in proptest::collection::vec(string_regex(TOKENS).unwrap(), 0..24),
            noise in proptest::collection::vec(0..=u8::MAX, 0..2),
        ) {
            let objects = parse(&[tokens.concat().into_bytes(), noise].concat());
            for object in objects.unwrap_or_default() {
                assert!(!object.is_null());
                assert!(object["kind"] != "List" || !object["items"].is_array());
            }
        }
    }

    #[test]
    fn a_misspelt_field_is_named_at_any_depth_and_a_key_of_a_map_is_not() {
        let object = json!({
            "apiVersion": "holdfast.dev/v1alpha1", "kind": "RedisCluster", "specs": {},
            "metadata": {"name": "a", "lables": {}, "labels": {"b": "c"}},
            "spec": {
                "shards": 1, "standBy": {}, "config": {"hz": 5},
                "auth": {"users": [{"name": "a", "rule": "+@all"}]},
            },
        });
        let expected = ["metadata.lables", "spec.auth.users[0].rule", "spec.standBy", "specs"];
        let mut found = unknown_fields(&object);
        found.sort();
        assert_eq!(found, expected);
    }
}
