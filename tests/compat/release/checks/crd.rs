//! Each CRD keeps its names, columns, fields, enum values and defaults, with no tighter constraint.

use serde_json::Value;

use crate::fixtures::{
    assert_reviewed, in_last_release, in_repository, read_yaml, recording, write_yaml,
};
use crate::schema::{self, is_within, strip_prose};

/// Each kind, and the name of its fixture.
pub const KINDS: [(&str, &str); 3] = [
    ("RedisCluster", "crd.yaml"),
    ("RedisBackup", "backup-crd.yaml"),
    ("RedisUser", "user-crd.yaml"),
];

/// The spec of today's CRD. Another test checks that the files in crds/ are fresh.
pub fn spec_of(kind: &str) -> Value {
    read_yaml(&in_repository(&format!("crds/{}s.yaml", kind.to_lowercase())))["spec"].take()
}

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
    for (kind, file) in KINDS {
        let (fixture, mut today) = (in_last_release(file), spec_of(kind));
        strip_prose(&mut today);
        if recording().is_some() {
            write_yaml(&fixture, &today);
        }
        let (mut old_spec, old_schemas) = split(read_yaml(&fixture));
        let (spec, schemas) = split(today);
        let mut breaks = Vec::new();
        let categories = old_spec["names"].as_object_mut().unwrap().remove("categories");
        if let Some(old) = categories.filter(|old| !is_within(old, &spec["names"]["categories"])) {
            breaks.push(format!("{kind} has left a category of {old}"));
        }
        if !is_within(&old_spec, &spec) {
            breaks
                .push(format!("names, columns or subresources changed from {old_spec} to {spec}"));
        }
        for (version, old) in old_schemas.as_object().unwrap() {
            breaks.extend(schema::breaks(old, &schemas[version], &format!("{kind}.{version}")));
        }
        assert_reviewed(&fixture, breaks);
    }
}
