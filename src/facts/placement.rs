//! Facts about the Kubernetes nodes that a cluster's pods run on, or could run on.
//!
//! They are read only for a pod that does not respond, or while too many primaries share a
//! Kubernetes node or zone. A missing entry means "not known", never "healthy" or "lost".

use std::collections::{BTreeMap, BTreeSet};

use super::{Observed, PodFact, VolumeFact};

/// The most Kubernetes nodes that are remembered after their last pod has left.
const VACATED_MAX: usize = 64;

/// Where pods and volumes are, and where they could be.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placement {
    /// The Kubernetes nodes that were read, by name.
    pub health: BTreeMap<String, HostHealth>,
    /// The Kubernetes node that holds a local volume, by the uid of its claim.
    pub local_volumes: BTreeMap<String, String>,
    /// Claims, by uid, whose volume could not be read and keeps their pod from being scheduled.
    /// The value is the Kubernetes node that the volume was provisioned for, or empty.
    pub conflicting_volumes: BTreeMap<String, String>,
    /// Uids of pods that still exist after their termination grace period. The backup agent's pod
    /// is listed earlier if its Kubernetes node was already lost when it was deleted.
    pub overdue_pods: BTreeSet<String>,
    /// Uids of pods that are already force-deleted, and that only a finalizer keeps.
    pub finalizing_pods: BTreeSet<String>,
    /// Kubernetes nodes that accept the cluster's pods. `None` if they were not listed.
    pub hosts: Option<Vec<Host>>,
    /// What earlier observations showed.
    pub history: PlacementHistory,
}

/// The state of a Node object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostHealth {
    /// It is ready.
    Ready,
    /// It is ready but accepts no new pods, as during a drain.
    Cordoned,
    /// Its Ready condition is False or Unknown.
    NotReady,
    /// It has the taint `node.kubernetes.io/out-of-service`.
    OutOfService,
    /// It does not exist.
    Deleted,
}

/// A ready Kubernetes node that satisfies `spec.scheduling`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Host {
    /// Its name.
    pub name: String,
    /// Its zone, or empty.
    pub zone: String,
    /// Uids of the claims that it is known to be able to mount.
    pub claims: BTreeSet<String>,
}

/// Placement facts that outlive an observation. Losing them only delays an action.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlacementHistory {
    /// By pod name, the lost Kubernetes node and when it was first seen so.
    outages: BTreeMap<String, (String, i64)>,
    /// The zone of each Kubernetes node that has run a pod of the cluster.
    used: BTreeMap<String, String>,
    /// Since when the cluster has had no data pods.
    without_pods_since_ms: Option<i64>,
}

/// A lost Kubernetes node that a pod is bound to, directly or through its volume.
pub(crate) struct LostHost<'a> {
    pub(crate) name: &'a str,
    /// What is wrong with it, as the rest of a sentence that begins with its name.
    pub(crate) state: &'static str,
}

impl Observed {
    /// For how long the cluster has had no data pods, as far as this operator remembers.
    pub(crate) fn without_pods_ms(&self) -> u64 {
        self.placement.history.without_pods_since_ms.map_or(0, |since| self.at_ms.abs_diff(since))
    }

    pub(crate) fn claim_of(&self, pod: &PodFact) -> Option<&VolumeFact> {
        self.volumes.iter().find(|claim| (claim.shard, claim.ordinal) == (pod.shard, pod.ordinal))
    }

    /// The Kubernetes node that the pod is scheduled on, or that its local volume ties it to.
    pub(crate) fn host_of<'a>(&'a self, pod: &'a PodFact) -> Option<&'a str> {
        if !pod.machine.is_empty() {
            return Some(&pod.machine);
        }
        self.placement.local_volumes.get(&self.claim_of(pod)?.uid).map(String::as_str)
    }

    /// `None` for a pod that responds, whatever Kubernetes says about its Kubernetes node.
    pub(crate) fn lost_host<'a>(&'a self, pod: &'a PodFact) -> Option<LostHost<'a>> {
        if pod.view.state().is_some() {
            return None;
        }
        let name = self.host_of(pod)?;
        let state = match self.placement.health.get(name) {
            Some(HostHealth::NotReady) => "is not ready",
            Some(HostHealth::OutOfService) => "is out of service",
            Some(HostHealth::Deleted) => "no longer exists",
            None if self.placement.overdue_pods.contains(&pod.uid) => {
                "has not confirmed the pod's termination"
            }
            Some(HostHealth::Ready | HostHealth::Cordoned) | None => return None,
        };
        Some(LostHost { name, state })
    }
}

impl PlacementHistory {
    /// Records an observation.
    pub fn update(&mut self, observed: &Observed) {
        let since_ms = self.without_pods_since_ms.unwrap_or(i64::MAX).min(observed.at_ms);
        self.without_pods_since_ms = observed.pods.is_empty().then_some(since_ms);
        let scheduled = || observed.pods.iter().filter(|pod| !pod.machine.is_empty());
        if self.used.len() > observed.pods.len() + VACATED_MAX {
            self.used.clear();
        }
        self.used.extend(scheduled().map(|pod| (pod.machine.clone(), pod.zone.clone())));
        // An outage outlasts the pod, because its successor may be tied to the same volume.
        self.outages.retain(|name, (host, _)| {
            let health = observed.placement.health.get(host);
            let has_left = scheduled().any(|pod| {
                pod.name == *name && (pod.machine != *host || pod.view.state().is_some())
            });
            !has_left && !matches!(health, Some(HostHealth::Ready | HostHealth::Cordoned))
        });
        for pod in &observed.pods {
            let Some(host) = observed.lost_host(pod) else { continue };
            if self.lost_since_ms(pod, host.name).is_none() {
                self.outages.insert(pod.name.clone(), (host.name.to_owned(), observed.at_ms));
            }
        }
    }

    /// Since when the pod of this name has been bound to this lost Kubernetes node.
    pub(crate) fn lost_since_ms(&self, pod: &PodFact, host: &str) -> Option<i64> {
        self.outages.get(&pod.name).filter(|(name, _)| name == host).map(|(_, since)| *since)
    }

    /// The name and zone of each Kubernetes node that all of the cluster's pods have left.
    pub(crate) fn vacated<'a>(
        &'a self,
        pods: &'a [PodFact],
    ) -> impl Iterator<Item = (&'a String, &'a String)> {
        self.used.iter().filter(|(name, _)| pods.iter().all(|pod| pod.machine != **name))
    }
}
