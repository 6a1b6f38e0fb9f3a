//! This node's current epoch and config epoch.
//!
//! The caller closes the gate before it changes the config epoch: see `durability_gate.rs`.

use holdfast_wire::id::NodeId;

use crate::node::Node;

/// The highest epoch that this node saw, and the one with which it claims slots.
#[derive(Debug, Default)]
pub(crate) struct Epochs {
    current: u64,
    config: u64,
}

impl Epochs {
    pub(crate) fn of(current: u64, config: u64) -> Self {
        Self { current, config }
    }

    /// Raises the current epoch to one that is in use.
    pub(crate) fn observe(&mut self, epoch: u64) {
        self.current = self.current.max(epoch);
    }

    /// Advances the current epoch by `count`.
    pub(crate) fn skip(&mut self, count: u64) {
        self.current += count;
    }

    /// Takes a new epoch, above the current one, without an election.
    pub(crate) fn claim(&mut self, epoch: u64) {
        (self.current, self.config) = (epoch, epoch);
    }

    /// Raises the config epoch to one that an election or a command granted.
    pub(crate) fn raise_config(&mut self, epoch: u64) {
        self.config = self.config.max(epoch);
    }
}

impl Node {
    /// The highest epoch that it saw.
    pub(crate) fn current_epoch(&self) -> u64 {
        self.epochs.current
    }

    /// The configuration epoch that packets of this node announce: its own, or its primary's.
    pub fn own_config_epoch(&self) -> u64 {
        match self.primary() {
            None => self.config_epoch(),
            Some(primary) => self.peers.get(&primary).map_or(0, |peer| peer.config_epoch),
        }
    }

    /// This node's config epoch, even while it is a replica.
    pub(crate) fn config_epoch(&self) -> u64 {
        self.epochs.config
    }

    /// The configuration epoch of any node, as we know it.
    pub(crate) fn config_epoch_of(&self, node: NodeId) -> u64 {
        if node == self.id() {
            return self.config_epoch();
        }
        self.peers.get(&node).map_or(0, |peer| peer.config_epoch)
    }

    /// The highest epoch that this node has heard of.
    pub(crate) fn highest_epoch(&self) -> u64 {
        let peers = self.peers.values().map(|peer| peer.config_epoch);
        peers.fold(self.current_epoch().max(self.config_epoch()), u64::max)
    }

    /// Advances the current epoch past all that this node has heard of.
    pub(crate) fn pass_highest_epoch(&mut self) {
        self.epochs.current = self.highest_epoch() + 1;
    }
}
