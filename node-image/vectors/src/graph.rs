//! A hierarchical navigable small world graph (HNSW; Malkov and Yashunin, 2016) with real removal.
//!
//! ```text
//!   layer 2   entry
//!   layer 1   entry ------- c --------- f          up to M links a node
//!   layer 0   entry -- b -- c -- d -- e -- f       up to 2 M
//! ```
//!
//! In the paper a link has a direction. Then a removal cannot find the links to its node, and
//! pruning can leave a node unreachable. Here every link goes both ways, as in Redis' vector sets,
//! and one is dropped only where another path remains. Each change is first planned without
//! writing, and then committed, so that readers can go on during nearly all of it.
//!
//! Nodes with equal vectors, *twins*, would fill each other's lists and every beam that comes near.
//! So only the first gets the usual links, and the others hang from it in a chain in layer 0.
//!
//! Invariants:
//! - A link is in the lists of both of its nodes, once, in a layer that both have.
//! - Each layer is connected, if it was when it was restored. A removal exceeds the limit of links
//!   where nothing else achieves that.
//! - The entry has the highest level, and the lowest key among such nodes.
//! - Ties are broken by key and never by [`NodeId`], so a restored graph evolves as its original.

mod append;
mod cache;
mod edit;
mod insertion;
mod links;
mod removal;
mod restore;
mod search;
#[cfg(test)]
mod tests;

pub(crate) use edit::Change;
use links::Links;
pub use restore::{Restoring, SavedNode};
pub(crate) use search::Found;

use crate::pages::Pages;
use crate::space::{Space, Vector};

/// Identifies a node until it is removed. A later node then gets the same number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct NodeId(pub u32);

#[derive(Debug, Clone)]
enum Slot {
    Used(Node),
    /// With the next free slot.
    Free(Option<u32>),
}

impl Default for Slot {
    fn default() -> Self {
        Self::Free(None)
    }
}

#[derive(Debug, Clone)]
struct Node {
    vector: Vector,
    key: u64,
}

/// See the module. A clone shares the pages, and a write then copies those that it changes.
#[derive(Debug, Clone)]
pub struct Graph {
    space: Space,
    m: usize,
    slots: Pages<Slot>,
    links: Pages<Links>,
    /// The slots that have ever been used.
    slot_count: u32,
    first_free: Option<u32>,
    len: usize,
    entry: Option<u32>,
    links_bytes: usize,
    unshared_bytes: usize,
}

impl Graph {
    /// The highest level of a node, as in Redis.
    pub(crate) const LEVEL_MAX: usize = 16;

    /// An empty graph. `m` is brought into the range from 2 to 4096.
    pub fn new(space: Space, m: usize) -> Self {
        Self {
            space,
            m: m.clamp(2, 4096),
            slots: Pages::default(),
            links: Pages::default(),
            slot_count: 0,
            first_free: None,
            len: 0,
            entry: None,
            links_bytes: 0,
            unshared_bytes: 0,
        }
    }

    /// The space of its vectors.
    pub fn space(&self) -> &Space {
        &self.space
    }

    /// The usual limit of a node's links in a layer. A removal can exceed it.
    pub fn links_max(&self, layer: usize) -> usize {
        if layer == 0 { 2 * self.m } else { self.m }
    }

    /// The number of nodes.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether it has no node.
    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Every [`NodeId`] is below this.
    pub fn id_bound(&self) -> u32 {
        self.slot_count
    }

    /// All nodes, by ascending ID.
    pub fn ids(&self) -> impl Iterator<Item = NodeId> + '_ {
        (0..self.slot_count).filter(|id| self.node(*id).is_some()).map(NodeId)
    }

    /// Where searches start: a node of the highest level.
    pub fn entry(&self) -> Option<NodeId> {
        self.entry.map(NodeId)
    }

    /// The key that a node was inserted with.
    pub fn key(&self, id: NodeId) -> Option<u64> {
        Some(self.node(id.0)?.key)
    }

    /// A node's vector.
    pub fn vector(&self, id: NodeId) -> Option<&Vector> {
        Some(&self.node(id.0)?.vector)
    }

    /// The highest layer of a node.
    pub fn level(&self, id: NodeId) -> Option<usize> {
        self.links.get(id.0 as usize)?.layers().count().checked_sub(1)
    }

    /// A node's neighbors in a layer.
    pub fn links(&self, id: NodeId, layer: usize) -> impl ExactSizeIterator<Item = NodeId> + '_ {
        self.neighbors(id.0, layer).iter().copied().map(NodeId)
    }

    /// A level for a new node. Any seeds will do, also consecutive ones.
    pub fn seeded_level(&self, seed: u64) -> usize {
        let (random, mut bound) = (mix(seed), u64::MAX);
        let rises = |_: &usize| {
            bound /= self.m as u64;
            random < bound
        };
        (0..Self::LEVEL_MAX).take_while(rises).count()
    }

    /// Adds a node, with links chosen among the `ef` nearest. No other node may have its `key`.
    /// If its vector is in the graph already, its level is 0.
    pub fn insert(&mut self, key: u64, vector: Vector, level: usize, ef: usize) -> NodeId {
        let change = self.plan_insertion(key, vector, level, ef);
        self.commit(change)
    }

    /// Removes a node and links its neighbors with each other. False if there is no such node.
    pub fn remove(&mut self, id: NodeId) -> bool {
        let Some(change) = self.plan_removal(id) else { return false };
        self.commit(change);
        if self.is_empty() {
            self.take();
        }
        true
    }

    /// Leaves a graph that holds no memory.
    pub(crate) fn take(&mut self) -> Self {
        let empty = Self { unshared_bytes: self.unshared_bytes, ..Self::new(self.space, self.m) };
        std::mem::replace(self, empty)
    }

    /// Its memory, without the value itself. This takes constant time, and is the same for a clone.
    pub fn heap_bytes(&self) -> usize {
        let pages = self.slots.heap_bytes() + self.links.heap_bytes();
        pages + self.links_bytes + self.len * self.space.vector_bytes()
    }

    /// A running total, which wraps around, of the bytes that writes have left to clones.
    pub fn unshared_bytes(&self) -> usize {
        self.unshared_bytes
    }

    /// Frees about `count` nodes of a graph that is then only dropped. Returns how many, or 0 when
    /// none is left.
    pub fn free_nodes(&mut self, count: usize) -> usize {
        let mut freed = 0;
        while freed < count {
            match self.slots.pop_page().max(self.links.pop_page()) {
                0 => break,
                more => freed += more,
            }
        }
        freed
    }

    #[inline]
    fn node(&self, id: u32) -> Option<&Node> {
        match self.slots.get(id as usize)? {
            Slot::Used(node) => Some(node),
            Slot::Free(_) => None,
        }
    }

    #[inline]
    fn neighbors(&self, id: u32, layer: usize) -> &[u32] {
        self.links.get(id as usize).and_then(|links| links.layers().nth(layer)).unwrap_or_default()
    }

    /// Whether `id` is a twin of `other` that leads nowhere but along their chain.
    fn is_chained(&self, id: u32, other: u32) -> bool {
        self.neighbors(id, 0).len() <= 2 && self.vector(NodeId(id)) == self.vector(NodeId(other))
    }

    /// The entry is the greatest node by this.
    fn entry_rank(&self, id: u32) -> impl Ord + use<> {
        (self.level(NodeId(id)), std::cmp::Reverse(self.key(NodeId(id))))
    }
}

/// The output function of splitmix64.
pub(crate) fn mix(seed: u64) -> u64 {
    let mut mixed = seed.wrapping_add(1).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    mixed ^ (mixed >> 31)
}
