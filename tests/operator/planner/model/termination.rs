//! A terminating primary that waits for a replica. Its wait has no timeout here, so that a missing
//! release shows.

use std::collections::BTreeSet;

use holdfast::plan::Address;

use super::World;

#[derive(Clone, Debug, Default)]
pub(crate) struct Termination {
    /// Otherwise a deleted pod is gone at the next tick.
    pub(crate) is_graceful: bool,
    /// The uids of the pods that wait, and of those that no longer may.
    pub(super) waiting: BTreeSet<String>,
    released: BTreeSet<String>,
    /// The uids of pods whose StatefulSet was deleted. They hold back the higher ordinals.
    pub(super) detached: BTreeSet<String>,
}

impl World {
    /// SIGTERM. Returns true if the node stays, and otherwise lets a replica take over.
    pub(super) fn delays_exit(&mut self, name: &str) -> bool {
        let pod = &self.pods[name];
        let is_owner = |id: &_| self.nodes[id].alive && !self.nodes[id].slots.is_empty();
        let id = pod.node.filter(|id| self.termination.is_graceful && is_owner(id));
        let (Some(id), uid) = (id, pod.uid.clone()) else { return false };
        let mut nodes = self.nodes.iter();
        let replica = nodes.find(|(_, it)| it.alive && it.link_up && it.primary == Some(id));
        if let Some((replica, _)) = replica {
            self.promote(*replica);
            return false;
        }
        self.pods.get_mut(name).unwrap().deleting = true;
        self.termination.waiting.insert(uid.clone());
        !self.termination.released.contains(&uid)
    }

    /// A user deletes a shard's StatefulSet, and its replica exits first.
    pub(crate) fn delete_set_with_pods(&mut self, set: &str) {
        self.termination.is_graceful = true;
        self.sets.remove(set);
        self.kill(&format!("{set}-1"), true);
        for (_, pod) in self.pods.iter_mut().filter(|(name, _)| name.starts_with(set)) {
            (pod.deleting, pod.created_at_ms) = (true, 0);
            self.termination.detached.insert(pod.uid.clone());
        }
    }

    pub(super) fn release(&mut self, on: &Address) -> Result<(), String> {
        self.at(on)?;
        self.termination.released.insert(self.pods[&on.pod].uid.clone());
        Ok(())
    }
}
