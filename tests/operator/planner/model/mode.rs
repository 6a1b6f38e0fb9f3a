//! The modelled nodes' mode. One node a tick follows the ConfigMap, so that they differ.

use holdfast::resources::Kind;
use holdfast_wire::state::ClientMode::{self, Cluster, Standalone, Transition};

use super::World;
use super::nodes::Node;

/// The database of `World::other_keys`.
const OTHER: u16 = 3;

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

    /// `cluster-databases` in the ConfigMap.
    pub(crate) fn written_databases(&self) -> Option<u16> {
        let config_map = self.objects.get(&(Kind::ConfigMap, "cache-config".to_owned()))?;
        let text = config_map["data"]["holdfast.conf"].as_str()?;
        text.lines().find_map(|line| line.split_once("cluster-databases ")?.1.parse().ok())
    }

    pub(super) fn highest_database(&self) -> u16 {
        if self.other_keys > 0 { OTHER } else { 0 }
    }

    fn fits(&self, databases: Option<u16>) -> bool {
        self.highest_database() < databases.unwrap_or(1)
    }

    /// The same for a process that starts now, which must be able to load its keys.
    pub(super) fn databases_at_start(&mut self) -> Option<u16> {
        if self.written_mode() == Some(Cluster) && !self.fits(self.written_databases()) {
            self.violations.push("a node starts without a database that has keys".to_owned());
        }
        self.written_databases()
    }

    /// Lets one node follow the ConfigMap, and checks that no key is or becomes unreachable.
    pub(super) fn mode_tick(&mut self) {
        let Some(written) = self.written_mode() else { return };
        let databases = self.written_databases();
        let may_lower = written == Standalone || self.fits(databases);
        let follows = |node: &Node| {
            node.databases != databases
                && (may_lower || node.databases < databases || node.mode == Standalone)
        };
        let mut running = self.nodes.values_mut().filter(|node| node.alive);
        if let Some(node) = running.find(|node| node.mode != written || follows(node)) {
            node.databases = if follows(node) { databases } else { node.databases };
            node.mode = written;
        }
        let running = || self.nodes.values().filter(|node| node.alive);
        let modes: Vec<ClientMode> = running().map(|node| node.mode).chain([written]).collect();
        let lacks = running().any(|node| !self.fits(node.databases));
        if modes.contains(&Cluster) && (modes.contains(&Standalone) || lacks) {
            self.violations.push(format!("a node cannot hold other databases: {modes:?}"));
        }
        if modes.iter().any(|mode| *mode != Cluster) && self.sets.values().any(|set| set.shard > 0)
        {
            self.violations.push(format!("there are several shards in {modes:?}"));
        }
    }

    /// A client writes to that database. Returns whether a primary accepted it.
    pub(crate) fn write_to_another_database(&mut self) -> bool {
        // One counter stands for all nodes, so every node must be able to hold the key.
        let running = || self.nodes.values().filter(|node| node.alive);
        let accepts = running().any(|node| node.mode == Standalone && !node.slots.is_empty())
            || running().all(|node| node.databases > Some(OTHER));
        self.other_keys += u64::from(accepts);
        accepts
    }
}
