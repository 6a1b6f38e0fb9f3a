//! Rebuilds a graph from saved nodes, which may be damaged or forged. It computes no distance.

use std::collections::BTreeMap;

use super::{Graph, Links, Node, NodeId};
use crate::space::{Space, Vector};

/// A node as it was saved.
#[derive(Debug, Clone)]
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

/// A graph whose nodes are being read. It holds little more than the finished one, because a link
/// is kept as a number for its target's key until that node has arrived.
#[derive(Debug)]
pub struct Restoring {
    graph: Graph,
    numbers: BTreeMap<u64, u32>,
    /// The ID of the node of each number.
    ids: Vec<Option<u32>>,
}

impl Restoring {
    /// A graph without nodes.
    pub fn new(space: Space, m: usize) -> Self {
        Self { graph: Graph::new(space, m), numbers: BTreeMap::new(), ids: Vec::new() }
    }

    /// Adds a node. Its [`crate::NodeId`] is the number of those before it.
    pub fn push(&mut self, SavedNode { key, vector, links }: SavedNode) -> Result<(), GraphError> {
        let (id, number) = (self.graph.slot_count, self.number(key));
        if self.ids[number as usize].replace(id).is_some() {
            return Err(GraphError::RepeatedKey(key));
        } else if !(1..=Graph::LEVEL_MAX + 1).contains(&links.len()) {
            return Err(GraphError::Level(key));
        }
        let numbered = |layer: &Vec<u64>| layer.iter().map(|target| self.number(*target)).collect();
        let layers: Vec<Vec<u32>> = links.iter().map(numbered).collect();
        self.graph.set_links(id, Links::new(layers.iter().map(Vec::as_slice)));
        self.graph.occupy(id, Node { vector, key });
        Ok(())
    }

    /// Checks the links.
    pub fn finish(self) -> Result<Graph, GraphError> {
        let Self { mut graph, ids, .. } = self;
        for id in 0..graph.slot_count {
            let error = GraphError::Target(graph.key(NodeId(id)).unwrap_or(0));
            let find = |number: &u32| ids[*number as usize].filter(|it| *it != id).ok_or(error);
            let layers = 0..=graph.level(NodeId(id)).unwrap_or(0);
            let layers = layers.map(|layer| graph.neighbors(id, layer).iter().map(find).collect());
            let layers: Vec<Vec<u32>> = layers.collect::<Result<_, _>>()?;
            graph.set_links(id, Links::new(layers.iter().map(Vec::as_slice)));
        }
        graph.entry = (0..graph.slot_count).max_by_key(|id| graph.entry_rank(*id));
        let top = graph.entry().and_then(|entry| graph.level(entry)).unwrap_or(0);
        match (0..=top).find(|layer| !graph.is_symmetric(*layer)) {
            Some(layer) => Err(GraphError::OneWay(layer)),
            None => Ok(graph),
        }
    }

    fn number(&mut self, key: u64) -> u32 {
        *self.numbers.entry(key).or_insert_with(|| {
            self.ids.push(None);
            (self.ids.len() - 1) as u32
        })
    }
}

impl Graph {
    /// The graph of these nodes. The [`crate::NodeId`] of each is its position.
    #[cfg(test)]
    pub(crate) fn restore(
        space: Space,
        m: usize,
        nodes: Vec<SavedNode>,
    ) -> Result<Self, GraphError> {
        let mut restoring = Restoring::new(space, m);
        nodes.into_iter().try_for_each(|node| restoring.push(node))?;
        restoring.finish()
    }

    /// Compares the links in parts, by their lower end, so that few are held at a time.
    fn is_symmetric(&self, layer: usize) -> bool {
        const PARTS: u32 = 8;
        (0..PARTS).all(|part| {
            let (mut up, mut down) = (Vec::new(), Vec::new());
            for id in 0..self.slot_count {
                let others = self.neighbors(id, layer).iter();
                for other in others.filter(|other| id.min(**other) % PARTS == part) {
                    let link = u64::from(id.min(*other)) << 32 | u64::from(id.max(*other));
                    if id < *other { up.push(link) } else { down.push(link) }
                }
            }
            up.sort_unstable();
            down.sort_unstable();
            up == down && up.is_sorted_by(|a, b| a < b)
        })
    }
}
