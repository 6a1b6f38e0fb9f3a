//! What failures and users do to the cluster from outside.

use holdfast::api::Carried;

use super::{Memory, World};

impl World {
    /// A Kubernetes node is lost: its processes die, and no kubelet reports that.
    pub(crate) fn lose_kube_node(&mut self, kube_node: &str) {
        self.kube_nodes_gone.insert(kube_node.to_owned());
        for pod in self.pods.values_mut().filter(|pod| pod.kube_node == kube_node) {
            pod.broken = true;
            if let Some(node) = pod.node.and_then(|id| self.nodes.get_mut(&id)) {
                node.alive = false;
                node.dead_ticks = 0;
            }
        }
    }

    /// Foreground deletion: Kubernetes deletes owned objects regardless of the owner's finalizers.
    pub(crate) fn delete_in_the_foreground(&mut self) {
        self.deleting = true;
        self.sets.retain(|_, set| !set.has_owner);
        self.objects.retain(|_, live| !live["metadata"]["ownerReferences"].is_array());
    }

    /// Deletes the object and everything it owns except the volumes, then recreates it with the
    /// same name.
    pub(crate) fn recreate(&mut self) {
        self.pods.values_mut().for_each(|pod| pod.deleting = true);
        self.remove_pods();
        self.kill_lingering();
        self.sets.clear();
        self.objects.clear();
        self.replace_object();
    }

    /// Replaces the object with a new one of the same name, while the old pods keep running.
    pub(crate) fn replace_object(&mut self) {
        self.annotations.clear();
        (self.carried, self.agent.status.standby) = (Carried::default(), None);
        (self.has_finalizer, self.deleting) = (false, false);
        self.memory = Memory::default();
        self.object = self.fresh();
        self.forerunners += 1;
    }

    /// A person deletes a claim and its pod.
    pub(crate) fn delete_claim(&mut self, pod: &str) {
        self.end_container(pod);
        if let Some((_, Some(node))) = self.volumes.remove(&format!("data-{pod}")) {
            self.nodes.get_mut(&node).unwrap().gone = true;
        }
        if let Some(pod) = self.pods.get_mut(pod) {
            (pod.deleting, pod.node) = (true, None);
        }
    }

    /// The operator loses its memory.
    pub(crate) fn restart_operator(&mut self) {
        self.memory = Memory::default();
    }
}
