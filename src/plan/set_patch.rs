//! The changes to a StatefulSet that leave its pod template alone. Each is one merge patch.

use std::collections::BTreeSet;
use std::fmt;

use serde_json::{Value, json};

use super::step::Step;
use crate::api::{ANNOTATION_APPLIED, ANNOTATION_HIBERNATED, ANNOTATION_REPLACE};
use crate::facts::StatefulSetFact;

/// The value of `holdfast.dev/applied` from [`SetChange::Reclaim`] until the next apply.
pub(super) const RECLAIMED: &str = "edited";

/// A change to one StatefulSet.
#[derive(Clone, Debug, PartialEq)]
pub struct SetPatch {
    /// Its name.
    pub name: String,
    /// Its uid.
    pub uid: String,
    /// What changes.
    pub change: SetChange,
}

/// What a [`SetPatch`] changes.
#[derive(Clone, Debug, PartialEq)]
pub enum SetChange {
    /// Makes the operator the only manager of the spec, so that its next apply undoes all edits.
    Reclaim {
        /// The resource version that the StatefulSet must still have.
        version: String,
        /// The new `metadata.managedFields`.
        managers: Vec<Value>,
        /// The uids of pods, and the templates of pods, that must be replaced.
        replace: BTreeSet<String>,
        /// Why the spec had other managers.
        cause: EditCause,
    },
    /// Removes the list of pods to replace.
    ForgetEdits,
    /// Marks the shard as hibernated with this persistence mode, or removes the mark.
    Hibernated(Option<String>),
    /// Sets the number of pods.
    Scale(u16),
}

/// Why a StatefulSet's spec is not only the operator's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EditCause {
    /// These field managers changed it. An edit that only removes fields leaves no name.
    Edit(Vec<String>),
    /// `kubectl rollout restart`.
    Restart,
    /// The operator has never applied it, as after a restore from a backup.
    Restore,
}

impl SetChange {
    pub(super) fn on(self, set: &StatefulSetFact) -> Step {
        let (name, uid) = (set.name.clone(), set.uid.clone());
        Step::PatchStatefulSet(Box::new(SetPatch { name, uid, change: self }))
    }
}

impl SetPatch {
    /// The JSON merge patch.
    pub fn body(&self) -> Value {
        let annotate = |name: &str, value| json!({"metadata": {"annotations": {name: value}}});
        let mut body = match &self.change {
            SetChange::Reclaim { version, managers, replace, .. } => {
                let list = replace.iter().map(String::as_str).collect::<Vec<_>>().join(" ");
                let list = Some(list).filter(|list| !list.is_empty());
                json!({"metadata": {
                    "resourceVersion": version,
                    "managedFields": managers,
                    "annotations": {ANNOTATION_APPLIED: RECLAIMED, ANNOTATION_REPLACE: list},
                }})
            }
            SetChange::ForgetEdits => annotate(ANNOTATION_REPLACE, Value::Null),
            SetChange::Hibernated(mode) => annotate(ANNOTATION_HIBERNATED, json!(mode)),
            SetChange::Scale(pods) => json!({"spec": {"replicas": pods}}),
        };
        body["metadata"]["uid"] = json!(self.uid);
        body
    }
}

impl fmt::Display for SetPatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.name;
        match &self.change {
            SetChange::Reclaim { .. } => write!(f, "reclaim the spec of StatefulSet {name}"),
            SetChange::ForgetEdits => write!(f, "forget the edits of StatefulSet {name}"),
            SetChange::Hibernated(Some(_)) => write!(f, "mark StatefulSet {name} as hibernated"),
            SetChange::Hibernated(None) => write!(f, "mark StatefulSet {name} as awake"),
            SetChange::Scale(pods) => write!(f, "scale StatefulSet {name} to {pods}"),
        }
    }
}
