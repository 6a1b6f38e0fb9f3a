//! Parses a `RedisCluster`, and names the field that cannot be parsed.
//!
//! The installed CRD may be newer or older than this operator. An object with an unreadable spec is
//! still cached, with its error: the error must be reported, and the status holds the cluster's
//! identity. Its spec is replaced by a placeholder that is never planned on.

use kube::api::DynamicObject;
use serde_json::json;

use crate::api::RedisCluster;
use crate::validate::InvalidSpec;

/// Why an object is unreadable even without its spec.
#[derive(Debug, thiserror::Error)]
pub(super) enum ParseError {
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error("{}: {}", .0.path, .0.message)]
    Field(InvalidSpec),
}

/// The result of parsing an object.
#[derive(Debug)]
pub(super) struct Parsed {
    /// The object. If there is a fault, its spec is a placeholder.
    pub(super) object: RedisCluster,
    /// The field that cannot be read.
    pub(super) fault: Option<InvalidSpec>,
}

/// Reads an object.
///
/// # Errors
/// When not even its status can be read, so that nothing may be written to it.
pub(super) fn read(raw: DynamicObject) -> Result<Parsed, ParseError> {
    let mut value = serde_json::to_value(raw)?;
    let error = match serde_path_to_error::deserialize::<_, RedisCluster>(&value) {
        Ok(object) => return Ok(Parsed { object, fault: None }),
        Err(error) => error,
    };
    let fault =
        InvalidSpec { path: error.path().to_string(), message: error.into_inner().to_string() };
    if let Some(spec) = value.get_mut("spec") {
        *spec = json!({"shards": 1});
    }
    match serde_json::from_value(value) {
        Ok(object) => Ok(Parsed { object, fault: Some(fault) }),
        Err(_) => Err(ParseError::Field(fault)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn read_from(spec: Value, status: Value) -> Result<Parsed, ParseError> {
        let object = json!({
            "apiVersion": "holdfast.dev/v1alpha1", "kind": "RedisCluster",
            "metadata": {"name": "cache", "namespace": "db", "generation": 4},
            "spec": spec, "status": status,
        });
        read(serde_json::from_value(object).unwrap())
    }

    #[test]
    fn a_field_that_cannot_be_read_is_named_by_its_path_and_the_status_is_kept() {
        let spec = json!({"shards": 3, "persistence": {"mode": "tape"}});
        let reading = read_from(spec, json!({"clusterId": "id", "formed": true})).unwrap();
        assert_eq!(reading.fault.unwrap().path, "spec.persistence.mode");
        assert_eq!(reading.object.metadata.generation, Some(4));
        assert_eq!(reading.object.status.unwrap().cluster_id, "id");
    }

    #[test]
    fn an_object_without_faults_is_read_as_it_is() {
        let reading = read_from(json!({"shards": 3}), Value::Null).unwrap();
        assert!(reading.fault.is_none());
        assert_eq!(reading.object.spec.shards, 3);
    }

    #[test]
    fn an_object_whose_status_cannot_be_read_is_left_alone() {
        assert!(read_from(json!({"shards": 3}), json!({"formed": "maybe"})).is_err());
    }
}
