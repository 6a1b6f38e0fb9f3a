//! `status.defaults`: the defaults that were in force when a cluster was created.
//!
//! A default in the schema is written into every stored object, and one in the code changes with an
//! upgrade of the operator. So a default that differs between releases or installations is in
//! neither place. It is recorded once, with the cluster ID, and `validate/creation_defaults.rs`
//! fills the spec from it. A value that a cluster's record lacks means the behavior of 0.4.0.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::PersistenceMode;

/// The defaults that were in force when the cluster was created. An upgrade does not change them.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
pub struct CreationDefaults {
    /// Of `spec.persistence.mode` with `spec.storage`. Absent for `none`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub persistence_mode: Option<PersistenceMode>,
    /// Of `spec.resources.limits.memory`. Absent for no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_limit: Option<String>,
}

impl CreationDefaults {
    /// The memory limit of new clusters, unless the operator is given another.
    pub const MEMORY_LIMIT: &str = "1Gi";

    /// Those of this release. An empty `memory_limit` sets none.
    pub fn current(memory_limit: &str) -> Self {
        Self {
            persistence_mode: Some(PersistenceMode::Aof),
            memory_limit: Some(memory_limit.to_owned()).filter(|limit| !limit.is_empty()),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
