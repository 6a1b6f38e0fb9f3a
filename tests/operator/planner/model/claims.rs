//! Claim templates, StorageClasses, claim protection and orphaned pods.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{Pod, Set, World};

/// The StorageClass that no provisioner serves.
const MISSING_CLASS: &str = "missing";

/// What Kubernetes knows of claims, apart from their sizes and contents.
#[derive(Clone, Debug, Default)]
pub(crate) struct Claims {
    pub(crate) classes: BTreeMap<String, String>,
    /// Claims that are deleted, and stay for as long as a scheduled pod uses them.
    pub(crate) terminating: BTreeSet<String>,
    /// Shards whose StatefulSet was deleted without its pods.
    pub(crate) orphaned: BTreeSet<u16>,
    /// The StatefulSet controller does not notice that a claim is terminating.
    pub(crate) has_stale_controller: bool,
    /// The class that an admission webhook gives every claim.
    pub(crate) forced_class: Option<String>,
}

impl Pod {
    pub(crate) fn has_empty_dir(&self) -> bool {
        let mut volumes = self.template["spec"]["volumes"].as_array().into_iter().flatten();
        volumes.any(|volume| volume["name"] == "data")
    }
}

impl World {
    pub(super) fn orphan_pods(&mut self, name: &str, uid: &str) -> Result<(), String> {
        let set = self.sets.get_mut(name).filter(|set| set.uid == uid).ok_or("no such set")?;
        set.deleting = true;
        self.claims.orphaned.insert(set.shard);
        Ok(())
    }

    /// The controller fails at a pod that lacks its claim or is another's, and skips higher ones.
    pub(super) fn is_skipped(&self, set: &Set, ordinal: u16) -> bool {
        let mut lower =
            self.pods.values().filter(|it| it.shard == set.shard && it.ordinal < ordinal);
        lower.any(|pod| {
            !set.volume_size.is_empty() && pod.has_empty_dir()
                || self.termination.detached.contains(&pod.uid)
        })
    }

    /// Whether Kubernetes leaves the pod running, although no StatefulSet wants it.
    pub(super) fn is_overlooked(&self, pod: &Pod) -> bool {
        match self.sets.values().find(|set| set.shard == pod.shard) {
            Some(set) => self.is_skipped(set, pod.ordinal),
            None => self.claims.orphaned.contains(&pod.shard),
        }
    }

    /// Creates the claim of a new pod, unless it exists. Returns whether the pod can use it.
    pub(super) fn make_claim(&mut self, set: &Set, name: &str, number: u64) -> bool {
        if set.volume_size.is_empty() {
            return true;
        }
        if !self.volumes.contains_key(name) {
            let class = self.claims.forced_class.as_ref().unwrap_or(&set.volume_class);
            let class = if class.is_empty() { "default" } else { class }.to_owned();
            self.claims.classes.insert(name.to_owned(), class);
            self.volume_sizes.insert(name.to_owned(), set.volume_size.clone());
            self.volumes.insert(name.to_owned(), (format!("volume-{number}"), None));
        }
        !self.is_unbound(name) && !self.claims.terminating.contains(name)
    }

    pub(super) fn is_unbound(&self, claim: &str) -> bool {
        self.claims.classes[claim] == MISSING_CLASS
    }

    /// Removes the terminating claims that no scheduled pod uses.
    pub(super) fn release_claims(&mut self) {
        for claim in std::mem::take(&mut self.claims.terminating) {
            let pod = self.pods.get(claim.trim_start_matches("data-"));
            if pod.is_some_and(|pod| !pod.kube_node.is_empty() && !pod.has_empty_dir()) {
                self.claims.terminating.insert(claim);
            } else if let Some((_, Some(node))) = self.volumes.remove(&claim) {
                self.nodes.get_mut(&node).unwrap().gone = true;
            }
        }
    }
}

pub(super) fn class_in(stateful_set: &Value) -> &str {
    let class = &stateful_set["volumeClaimTemplates"][0]["spec"]["storageClassName"];
    class.as_str().unwrap_or_default()
}
