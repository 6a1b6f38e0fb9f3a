//! The modelled nodes' mode. One node a tick follows the ConfigMap, so that they differ.

use holdfast_wire::state::ClientMode::{self, Cluster, Standalone, Transition};

use super::World;

impl World {
    /// The mode in the ConfigMap.
    pub(crate) fn written_mode(&self) -> Option<ClientMode> {
        let has =
            |mode: ClientMode| self.has_directive(&format!("holdfast-mode {}", mode.as_str()));
        Some(if has(Standalone)? {
            Standalone
        } else if has(Transition)? {
            Transition
        } else {
            Cluster
        })
    }

    /// Lets one node follow the ConfigMap, and checks that no key is or becomes unreachable.
    pub(super) fn mode_tick(&mut self) {
        let Some(written) = self.written_mode() else { return };
        let mut running = self.nodes.values_mut().filter(|node| node.alive);
        if let Some(node) = running.find(|node| node.mode != written) {
            node.mode = written;
        }
        let running = self.nodes.values().filter(|node| node.alive);
        let modes: Vec<ClientMode> = running.map(|node| node.mode).chain([written]).collect();
        if modes.contains(&Cluster) && (modes.contains(&Standalone) || self.other_keys > 0) {
            self.violations.push(format!("a node cannot hold other databases: {modes:?}"));
        }
        if modes.iter().any(|mode| *mode != Cluster) && self.sets.values().any(|set| set.shard > 0)
        {
            self.violations.push(format!("there are several shards in {modes:?}"));
        }
    }

    /// A client writes to database 1. Returns whether a primary accepted it.
    pub(crate) fn write_to_another_database(&mut self) -> bool {
        let mut primaries = self.nodes.values().filter(|node| node.alive && !node.slots.is_empty());
        let accepts = primaries.any(|node| node.mode == Standalone);
        self.other_keys += u64::from(accepts);
        accepts
    }
}
