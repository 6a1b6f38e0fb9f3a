//! The directives of a persistence mode, in the ConfigMap and as a pod's arguments.
//!
//! Arguments override the file, also when a node reloads it. They are rendered only while the mode
//! changes, and are not part of the revision: afterwards the file says the same.

use holdfast_wire::state::revision_of;
use serde_json::{Value, json};

use super::config_map::{KEY, directive_in};
use super::object::hash;
use crate::api::PersistenceMode;
use crate::validate::ValidatedCluster;

/// The save points of the mode `snapshot`.
pub(super) const SAVE_POINTS: &str = "3600 1 300 100 60 10000";

/// Adds the desired mode to the node's arguments, while the ConfigMap has the former one.
pub(super) fn pin_mode(cluster: &ValidatedCluster, template: &mut Value) {
    let args = template.pointer_mut("/spec/containers/0/args").and_then(Value::as_array_mut);
    let Some(args) = args.filter(|_| cluster.former_mode.is_some()) else { return };
    // Save points accumulate, so those of the file are cleared first.
    let pinned: &[&str] = match cluster.persistence.mode {
        PersistenceMode::None => &["--appendonly", "no", "--save", ""],
        PersistenceMode::Aof => &["--appendonly", "yes", "--save", ""],
        PersistenceMode::Snapshot => &["--appendonly", "no", "--save", "", "--save", SAVE_POINTS],
    };
    args.extend(pinned.iter().map(|arg| json!(arg)));
}

/// The spec with the mode that the ConfigMap has.
pub(super) fn as_shared(cluster: &ValidatedCluster) -> ValidatedCluster {
    let mut shared = cluster.clone();
    shared.persistence.mode = cluster.former_mode.unwrap_or(cluster.persistence.mode);
    shared
}

/// The mode in a cluster's ConfigMap. `None` if it is `desired`, or if a user has edited the file.
pub(crate) fn mode_in(live: &Value, desired: PersistenceMode) -> Option<PersistenceMode> {
    let text = live["data"][KEY].as_str()?;
    let mode = if directive_in(live, "appendonly").as_deref() == Some("yes") {
        PersistenceMode::Aof
    } else if directive_in(live, "save").as_deref() == Some("") {
        PersistenceMode::None
    } else {
        PersistenceMode::Snapshot
    };
    let directives = text.splitn(3, '\n').nth(2)?;
    (mode != desired && revision_of(text) == hash(&json!(directives))).then_some(mode)
}
