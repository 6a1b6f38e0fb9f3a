//! What a StatefulSet says about manual edits, hibernation, and its pods' image and password.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{Observed, PodFact, StatefulSetFact};
use crate::api::SecretKey;

/// The pod revision that stands for any pod to be replaced because of a manual edit.
const EDITED_REVISION: &str = "edited";

/// The parts of a StatefulSet that can differ from what the operator last applied.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SetState {
    /// Its resource version.
    pub version: String,
    /// The entries of `metadata.managedFields`, except those for the status.
    pub managers: Vec<Value>,
    /// The annotation `holdfast.dev/replace`: pod uids and names of edited templates.
    pub replace: BTreeSet<String>,
    /// The annotation `holdfast.dev/hibernated`: the persistence mode that wrote the volumes.
    pub hibernated: Option<String>,
    /// Its retention policy deletes the claims of the pods that it removes.
    pub deletes_claims: bool,
    /// The image of the node's container in its template.
    pub image: String,
    /// The Secret from which its pods read the default user's password.
    pub password_secret: Option<SecretKey>,
}

impl StatefulSetFact {
    /// Whether the pod was created from an edited template, or a user asked for its restart.
    pub(crate) fn must_replace(&self, pod: &PodFact) -> bool {
        let replace = &self.state.replace;
        let is_former = !self.template.is_empty() && pod.template != self.template;
        pod.shard == self.shard
            && (replace.contains(&pod.uid) || is_former && replace.contains(&pod.template))
    }
}

impl Observed {
    /// Corrects the revision of the pods that a manual edit affects. An edit leaves the template's
    /// revision label in place, so their labels say that they are up to date.
    pub fn outdate_edited_pods(&mut self) {
        for set in self.stateful_sets.iter().filter(|set| !set.state.replace.is_empty()) {
            for pod in self.pods.iter_mut().filter(|pod| set.must_replace(pod)) {
                EDITED_REVISION.clone_into(&mut pod.revision);
            }
        }
    }
}
