//! Collects a change of the graph without writing to it, and commits the change.

use std::collections::BTreeMap;

use super::search::Near;
use super::{Graph, Links, Node, NodeId, Slot};

/// An insertion or a removal. It is valid until the graph changes.
#[derive(Debug)]
pub(crate) struct Change {
    id: u32,
    /// `None` for a removal.
    node: Option<Node>,
    links: Vec<(u32, Links)>,
    entry: Option<u32>,
}

/// The graph as it will be after a change.
pub(super) struct Edit<'a> {
    pub(super) graph: &'a Graph,
    /// The node that is inserted or removed.
    pub(super) id: u32,
    added: Option<Node>,
    /// All layers of each node whose links change.
    lists: BTreeMap<u32, Vec<Vec<u32>>>,
}

impl<'a> Edit<'a> {
    pub(super) fn inserting(graph: &'a Graph, node: Node, level: usize) -> Self {
        let id = graph.first_free.unwrap_or(graph.slot_count);
        Self { graph, id, added: Some(node), lists: [(id, vec![Vec::new(); level + 1])].into() }
    }

    pub(super) fn removing(graph: &'a Graph, id: u32) -> Self {
        Self { graph, id, added: None, lists: [(id, Vec::new())].into() }
    }

    pub(super) fn neighbors(&self, id: u32, layer: usize) -> &[u32] {
        match self.lists.get(&id) {
            Some(layers) => layers.get(layer).map_or(&[], Vec::as_slice),
            None => self.graph.neighbors(id, layer),
        }
    }

    pub(super) fn has_room(&self, id: u32, layer: usize) -> bool {
        self.neighbors(id, layer).len() < self.graph.links_max(layer)
    }

    pub(super) fn distance(&self, a: u32, b: u32) -> f64 {
        let Some((a, b)) = self.node(a).zip(self.node(b)) else { return f64::INFINITY };
        self.graph.space.estimate(&a.vector, &b.vector)
    }

    /// Those of `ids` that are in the graph already, the nearest to `from` first.
    pub(super) fn sorted(&self, from: u32, ids: &[u32]) -> Vec<Near> {
        let mut sorted = Vec::with_capacity(ids.len());
        if let Some(node) = self.node(from) {
            self.graph.measure(&node.vector, ids, false, |near| sorted.push(near));
        }
        sorted.sort_unstable();
        sorted
    }

    pub(super) fn link(&mut self, a: u32, b: u32, layer: usize) {
        self.modify(a, layer, |list| list.push(b));
        self.modify(b, layer, |list| list.push(a));
    }

    pub(super) fn unlink(&mut self, a: u32, b: u32, layer: usize) {
        self.modify(a, layer, |list| list.retain(|id| *id != b));
        self.modify(b, layer, |list| list.retain(|id| *id != a));
    }

    /// Gives a node of level 0 the level 1, without links there.
    pub(super) fn raise(&mut self, id: u32) {
        self.modify(id, 0, |_| ());
        if let Some(layers) = self.lists.get_mut(&id).filter(|layers| layers.len() == 1) {
            layers.push(Vec::new());
        }
    }

    pub(super) fn finish(self, entry: Option<u32>) -> Change {
        let lists = self.lists.iter();
        let links = lists.map(|(id, layers)| (*id, Links::new(layers.iter().map(Vec::as_slice))));
        Change { id: self.id, node: self.added, links: links.collect(), entry }
    }

    fn node(&self, id: u32) -> Option<&Node> {
        self.graph.node(id).or(self.added.as_ref())
    }

    fn modify(&mut self, id: u32, layer: usize, change: impl FnOnce(&mut Vec<u32>)) {
        let layers = self.graph.links.get(id as usize).into_iter().flat_map(Links::layers);
        let layers = self.lists.entry(id).or_insert_with(|| layers.map(<[_]>::to_vec).collect());
        if let Some(list) = layers.get_mut(layer) {
            change(list);
        }
    }
}

impl Graph {
    /// Computes no distance. Returns the node that was inserted or removed.
    pub(crate) fn commit(&mut self, change: Change) -> NodeId {
        let Change { id, node, links, entry } = change;
        links.into_iter().for_each(|(id, links)| self.set_links(id, links));
        self.entry = entry;
        match node {
            Some(node) => self.occupy(id, node),
            None => self.vacate(id),
        }
        NodeId(id)
    }

    pub(super) fn set_links(&mut self, id: u32, links: Links) {
        self.links_bytes += links.heap_bytes();
        let (old, unshared) = self.links.set(id as usize, links, Links::heap_bytes);
        self.links_bytes -= old.heap_bytes();
        self.add_unshared(unshared);
    }

    /// `id` is the first free slot, or else the next new one.
    pub(super) fn occupy(&mut self, id: u32, node: Node) {
        if let Slot::Free(next) = self.set_slot(id, Slot::Used(node)) {
            self.first_free = next;
        }
        self.slot_count = self.slot_count.max(id + 1);
        self.len += 1;
    }

    fn vacate(&mut self, id: u32) {
        let old = self.set_slot(id, Slot::Free(self.first_free));
        if matches!(old, Slot::Used(node) if node.vector.is_shared()) {
            self.add_unshared(self.space.vector_bytes());
        }
        self.first_free = Some(id);
        self.len -= 1;
    }

    fn set_slot(&mut self, id: u32, slot: Slot) -> Slot {
        let (old, unshared) = self.slots.set(id as usize, slot, |_| 0);
        self.add_unshared(unshared);
        old
    }

    fn add_unshared(&mut self, bytes: usize) {
        self.unshared_bytes = self.unshared_bytes.wrapping_add(bytes);
    }
}
