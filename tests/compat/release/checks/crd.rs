//! Each CRD keeps its names, columns, fields, enum values and defaults, with no tighter constraint.

use serde_json::{Value, json};

use crate::fixtures::{assert_no_breaks, read_yaml, recorded, recording, write};
use crate::schema::{self, is_within, strip_prose};

/// The CRD's spec without its schemas, and the schema of each version.
fn split(mut spec: Value) -> (Value, Value) {
    let mut schemas = Value::Null;
    for version in spec["versions"].as_array_mut().unwrap() {
        let version = version.as_object_mut().unwrap();
        let mut schema = version.remove("schema").unwrap();
        schemas[version["name"].as_str().unwrap()] = schema["openAPIV3Schema"].take();
    }
    (spec, schemas)
}

#[test]
fn the_crds_accept_and_show_what_they_did() {
    check("crd.yaml", json!(holdfast::api::crd().spec));
    check("backup-crd.yaml", json!(holdfast::api::backup_crd().spec));
}

fn check(file: &str, mut today: Value) {
    strip_prose(&mut today);
    if let Some(folder) = recording() {
        write(&folder.join(file), &serde_saphyr::to_string(&today).unwrap());
    }
    let (spec, schemas) = split(today);
    for fixture in recorded(file) {
        let (old_spec, old_schemas) = split(read_yaml(&fixture));
        let mut breaks = Vec::new();
        if !is_within(&old_spec, &spec) {
            breaks
                .push(format!("names, columns or subresources changed from {old_spec} to {spec}"));
        }
        for (version, old) in old_schemas.as_object().unwrap() {
            breaks.extend(schema::breaks(old, &schemas[version], version));
        }
        assert_no_breaks(&fixture, &breaks);
    }
}
