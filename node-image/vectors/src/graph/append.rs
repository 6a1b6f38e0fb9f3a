//! Adds a node whose links are given, to copy a graph node by node. It computes no distance.

use std::cmp::Reverse;

use super::edit::Edit;
use super::{Graph, Node, NodeId};
use crate::space::Vector;

impl Graph {
    /// Adds a node with these neighbors in each layer, from layer 0. No other node may have its
    /// `key`. Returns `None` and changes nothing if a neighbor is repeated or is not in its layer,
    /// or if a node would have more than `links_max` links in one layer.
    pub fn append(
        &mut self,
        key: u64,
        vector: Vector,
        layers: &[Vec<NodeId>],
        links_max: usize,
    ) -> Option<NodeId> {
        let level = layers.len().checked_sub(1).filter(|level| *level <= Self::LEVEL_MAX)?;
        let mut edit = Edit::inserting(self, Node { vector, key }, level);
        for (layer, others) in layers.iter().enumerate() {
            for other in others {
                let theirs = edit.neighbors(other.0, layer);
                let is_full = theirs.len().max(others.len() - 1) >= links_max;
                if self.level(*other)? < layer || is_full || theirs.last() == Some(&edit.id) {
                    return None;
                }
                edit.link(edit.id, other.0, layer);
            }
        }
        let rank = |id: u32| (self.level(NodeId(id)), Reverse(self.key(NodeId(id))));
        let kept = self.entry.filter(|entry| rank(*entry) > (Some(level), Reverse(Some(key))));
        let entry = kept.unwrap_or(edit.id);
        Some(self.commit(edit.finish(Some(entry))))
    }
}
