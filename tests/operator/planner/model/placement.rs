//! The scheduler, local volumes and the health of Kubernetes nodes.

use std::collections::{BTreeMap, BTreeSet};

use holdfast::facts::{Host, HostHealth, Observed, Placement};

use super::World;

/// What Kubernetes knows about placement.
#[derive(Clone, Debug, Default)]
pub(crate) struct Scheduler {
    /// Pods go to the emptiest available Kubernetes node, instead of one given by their name.
    pub(crate) balances: bool,
    /// New volumes can be mounted only where their first pod ran.
    pub(crate) has_local_volumes: bool,
    /// The operator may not read Nodes and PersistentVolumes.
    pub(crate) is_hidden: bool,
    pub(crate) cordoned: BTreeSet<String>,
    /// Kubernetes nodes without free capacity, which the operator cannot see.
    pub(crate) full: BTreeSet<String>,
    /// Lost Kubernetes nodes whose Node object remains.
    pub(crate) not_ready: BTreeSet<String>,
    /// The Kubernetes node of each local volume, by the uid of its claim.
    pins: BTreeMap<String, String>,
}

impl World {
    fn kube_node_names(&self) -> impl Iterator<Item = String> + use<> {
        (0..self.kube_nodes).map(|number| format!("machine-{number}"))
    }

    fn health(&self, kube_node: &str) -> HostHealth {
        if self.scheduler.not_ready.contains(kube_node) {
            HostHealth::NotReady
        } else if self.kube_nodes_gone.contains(kube_node) {
            HostHealth::Deleted
        } else if self.scheduler.cordoned.contains(kube_node) {
            HostHealth::Cordoned
        } else {
            HostHealth::Ready
        }
    }

    /// Schedules the Pending pods. A pod whose claim is missing gets one only once it has changed.
    pub(super) fn schedule(&mut self) {
        let pending = self.pods.iter().filter(|(_, pod)| pod.kube_node.is_empty());
        let pending = pending.filter(|_| self.scheduler.balances);
        for name in pending.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            let claim = format!("data-{name}");
            if self.has_storage() && !self.volumes.contains_key(&claim) {
                if self.pods[&name].role_label.is_empty() {
                    continue;
                }
                let uid = format!("volume-{}", self.fresh());
                self.volumes.insert(claim.clone(), (uid, None));
            }
            let uid = self.volumes.get(&claim).map(|(uid, _)| uid.clone());
            let pin = uid.as_ref().and_then(|uid| self.scheduler.pins.get(uid));
            let fitting = self.kube_node_names().filter(|kube_node| {
                self.health(kube_node) == HostHealth::Ready
                    && !self.scheduler.full.contains(kube_node)
                    && pin.is_none_or(|pin| pin == kube_node)
            });
            let best = fitting.min_by_key(|kube_node| {
                let there = || self.pods.values().filter(|pod| pod.kube_node == *kube_node);
                (there().any(|pod| pod.shard == self.pods[&name].shard), there().count())
            });
            let Some(kube_node) = best else { continue };
            if let Some(uid) = uid.filter(|_| self.scheduler.has_local_volumes) {
                self.scheduler.pins.insert(uid, kube_node.clone());
            }
            self.pods.get_mut(&name).unwrap().kube_node = kube_node;
        }
    }

    /// A Kubernetes node loses power. Its pods are evicted, but no kubelet confirms that.
    pub(crate) fn power_off(&mut self, kube_node: &str) {
        self.lose_kube_node(kube_node);
        self.scheduler.not_ready.insert(kube_node.to_owned());
        let there = self.pods.values_mut().filter(|pod| pod.kube_node == kube_node);
        there.for_each(|pod| pod.deleting = true);
        self.arbiters.pods.values_mut().for_each(|pod| pod.deleting |= pod.kube_node == kube_node);
    }

    pub(crate) fn power_on(&mut self, kube_node: &str) {
        self.kube_nodes_gone.remove(kube_node);
        self.scheduler.not_ready.remove(kube_node);
    }

    /// Whether the pod stays in Terminating.
    pub(super) fn hangs(&self, pod: &str) -> bool {
        self.scheduler.not_ready.contains(&self.pods[pod].kube_node)
    }

    pub(super) fn force_delete_lost(&mut self, name: &str, uid: &str) -> Result<(), String> {
        let pod = self.pods.get(name).filter(|pod| pod.uid == uid).ok_or("no such pod")?;
        if let Some(id) = pod.node {
            if self.nodes[&id].alive || self.is_last_copy(id) {
                self.violations.push(format!("{name} was force-deleted although it is needed"));
            }
            let is_gone = !self.has_storage();
            self.nodes.get_mut(&id).unwrap().gone = is_gone;
        }
        self.depart(name);
        self.pods.remove(name);
        Ok(())
    }

    pub(super) fn observe_placement(&mut self, observed: &mut Observed) {
        let mut placement = Placement::default();
        let (pins, uids) = (&self.scheduler.pins, || self.volumes.values().map(|(uid, _)| uid));
        let overdue = self.pods.iter().filter(|(name, pod)| pod.deleting && self.hangs(name));
        placement.overdue_pods = overdue.map(|(_, pod)| pod.uid.clone()).collect();
        let stranded = observed.backups.agent.iter().filter(|_| self.agent.is_stranded);
        placement.overdue_pods.extend(stranded.map(|agent| agent.uid.clone()));
        if self.scheduler.is_hidden {
            let pending = self.pods.iter().filter(|(_, pod)| pod.kube_node.is_empty());
            let claims = pending.filter_map(|(name, _)| self.volumes.get(&format!("data-{name}")));
            let pinned = claims.filter_map(|(uid, _)| Some((uid.clone(), pins.get(uid)?.clone())));
            placement.conflicting_volumes = pinned.collect();
        } else {
            placement.health =
                self.kube_node_names().map(|m| (m.clone(), self.health(&m))).collect();
            placement.local_volumes = pins.clone();
            let ready = self.kube_node_names().filter(|m| self.health(m) == HostHealth::Ready);
            let hosts = ready.map(|name| {
                let mountable = uids().filter(|uid| pins.get(*uid).is_none_or(|pin| *pin == name));
                let zone = self.zones.get(&name).cloned().unwrap_or_default();
                Host { claims: mountable.cloned().collect(), zone, name }
            });
            placement.hosts = Some(hosts.collect());
        }
        observed.placement = placement;
        self.memory.placement.update(observed);
        observed.placement.history = self.memory.placement.clone();
    }
}
