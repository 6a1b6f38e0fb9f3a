//! Rebuilds a graph from saved nodes, which may be damaged or forged. It computes no distance.

use super::{Graph, Links, Node};
use crate::space::{Space, Vector};

/// A node as it was saved.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct SavedNode {
    /// Unique in its graph.
    pub key: u64,
    /// Its vector.
    pub vector: Vector,
    /// The keys of its neighbors in each layer, from layer 0.
    pub links: Vec<Vec<u64>>,
}

impl SavedNode {
    /// See the fields.
    pub fn new(key: u64, vector: Vector, links: Vec<Vec<u64>>) -> Self {
        Self { key, vector, links }
    }
}

/// Why saved nodes are not a graph.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum GraphError {
    /// With the key.
    #[error("two nodes of the graph have the ID {0}")]
    RepeatedKey(u64),
    /// With the node's key.
    #[error("node {0} of the graph has no layer, or too many")]
    Level(u64),
    /// With the node's key.
    #[error("node {0} of the graph links to itself or to a node that does not exist")]
    Target(u64),
    /// With the layer.
    #[error("a link in layer {0} of the graph is repeated, or goes only one way")]
    OneWay(usize),
}

impl Graph {
    /// The graph of these nodes. The [`crate::NodeId`] of each is its position.
    pub fn restore(space: Space, m: usize, nodes: Vec<SavedNode>) -> Result<Self, GraphError> {
        let mut ids: Vec<(u64, u32)> = nodes.iter().map(|node| node.key).zip(0..).collect();
        ids.sort_unstable();
        if let Some([(key, _), _]) = ids.array_windows().find(|[a, b]| a.0 == b.0) {
            return Err(GraphError::RepeatedKey(*key));
        }
        let mut graph = Self::new(space, m);
        for (SavedNode { key, vector, links }, id) in nodes.into_iter().zip(0..) {
            if !(1..=Self::LEVEL_MAX + 1).contains(&links.len()) {
                return Err(GraphError::Level(key));
            }
            let find = |target: &u64| {
                let at = ids.binary_search_by_key(target, |(key, _)| *key).ok();
                at.filter(|_| *target != key).map(|at| ids[at].1).ok_or(GraphError::Target(key))
            };
            let layers = links.iter().map(|layer| layer.iter().map(find).collect());
            let layers: Vec<Vec<u32>> = layers.collect::<Result<_, _>>()?;
            graph.set_links(id, Links::new(layers.iter().map(Vec::as_slice)));
            graph.occupy(id, Node { vector, key });
        }
        graph.entry = (0..graph.slot_count).max_by_key(|id| graph.entry_rank(*id));
        let top = graph.entry().and_then(|entry| graph.level(entry)).unwrap_or(0);
        match (0..=top).find(|layer| !graph.is_symmetric(*layer)) {
            Some(layer) => Err(GraphError::OneWay(layer)),
            None => Ok(graph),
        }
    }

    fn is_symmetric(&self, layer: usize) -> bool {
        let (mut up, mut down) = (Vec::new(), Vec::new());
        for id in 0..self.slot_count {
            for other in self.neighbors(id, layer) {
                let link = u64::from(id.min(*other)) << 32 | u64::from(id.max(*other));
                if id < *other { up.push(link) } else { down.push(link) }
            }
        }
        up.sort_unstable();
        down.sort_unstable();
        up == down && up.is_sorted_by(|a, b| a < b)
    }
}
