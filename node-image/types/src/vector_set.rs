//! Vector sets: named vectors with optional attributes, searched by their cosine.
//!
//! ```text
//!   name --> NodeId --+--> elements   name, attributes, the vector's length
//!                     +--> graph      the vector at length 1, links, and a key
//! ```
//!
//! Redis draws each node's level at random, so its replicas have other graphs and can give other
//! answers. Here the level is a hash of the name, and the graph uses only the order of its keys.
//! So the same commands build the same graph, also on a node that loaded a snapshot in between.
//! Only another kind of processor can round a distance differently, and so choose another link.
//!
//! Invariants: the graph and the elements have the same IDs, a set in a key has at least one, and
//! no key of the graph is above `last_key`.

mod arguments;
mod attributes;
mod commands;
mod elements;
mod filter;
mod projection;
mod rdb;
mod read;
mod shape;
mod similar;
#[cfg(test)]
mod tests;
mod transfer;
mod write;

use std::any::Any;

use holdfast_vectors::{Graph, NodeId, Vector};

use crate::format::{Field, Format};
use crate::object::{DataType, Emit, Module, Object};
use crate::{heap, murmur, unshared};
use elements::{Element, Elements};
use shape::{Shape, Stored};

pub(crate) static TYPE: DataType = DataType {
    name: "vectorset",
    encoding: "raw",
    category: "@vectorset",
    module: Some(Module::VECTOR_SET),
    formats: &[Format::Records { name: "vectorset", version: 0, begin: rdb::begin }],
    commands: commands::COMMANDS,
    manual: include_str!("vector_set/manual.txt"),
    arrived: None,
};

/// A name, a vector in two parts, and links.
const ELEMENT_ALLOCATIONS: usize = 4;

/// Up to this size, a new element is linked to all others. Clients expect that from Redis.
const COMPLETE_LEN_MAX: usize = 8;

#[derive(Debug, Clone)]
struct VectorSet {
    shape: Shape,
    graph: Graph,
    elements: Elements,
    /// Counts the vectors that were stored. Only VINFO shows it, and a snapshot does not keep it.
    last_key: u64,
}

impl VectorSet {
    fn new(shape: Shape) -> Self {
        let graph = Graph::new(shape.space(), shape.m);
        Self { shape, graph, elements: Elements::default(), last_key: 0 }
    }

    /// Adds an element, or replaces the one with its name. Returns true if it is new.
    fn insert(&mut self, element: Element, vector: Vector, ef: usize) -> bool {
        self.last_key += 1;
        let old = self.elements.find(&element.name).map(|(id, _)| id);
        if let Some(id) = old.filter(|id| self.graph.vector(*id) == Some(&vector)) {
            self.elements.replace(id, element);
            return false;
        }
        self.remove(&element.name);
        let (key, level) = (self.last_key, self.graph.seeded_level(murmur::hash(&element.name, 0)));
        let id = self.edit_graph(|graph| {
            let complete = all_neighbors(graph, level)
                .and_then(|layers| graph.append(key, vector.clone(), &layers, usize::MAX));
            complete.unwrap_or_else(|| graph.insert(key, vector, level, ef))
        });
        self.elements.insert(id, element);
        old.is_none()
    }

    /// Returns false if there is no such element.
    fn remove(&mut self, name: &[u8]) -> bool {
        self.elements.remove(name).is_some_and(|id| self.edit_graph(|graph| graph.remove(id)))
    }

    fn edit_graph<R>(&mut self, edit: impl FnOnce(&mut Graph) -> R) -> R {
        let before = self.graph.unshared_bytes();
        let result = edit(&mut self.graph);
        unshared::add(self.graph.unshared_bytes().wrapping_sub(before));
        result
    }

    fn stored(&self, id: NodeId) -> Stored {
        let vector = self.graph.vector(id).map(|vector| self.graph.space().stored(vector));
        let (bytes, range) = vector.unwrap_or_default();
        Stored { bytes, range, length: self.elements.get(id).map_or(0.0, |it| it.length) }
    }

    fn name(&self, id: NodeId) -> &[u8] {
        self.elements.get(id).map_or(&[], |element| &element.name)
    }
}

/// The links of a new node in a very small graph.
fn all_neighbors(graph: &Graph, level: usize) -> Option<Vec<Vec<NodeId>>> {
    let layer = |at| graph.ids().take(graph.len()).filter(move |id| graph.level(*id) >= Some(at));
    let is_small = graph.len() <= COMPLETE_LEN_MAX.min(graph.links_max(1));
    is_small.then(|| (0..=level).map(|at| layer(at).collect()).collect())
}

impl Object for VectorSet {
    fn data_type(&self) -> &'static DataType {
        &TYPE
    }

    fn share(&self) -> Box<dyn Object> {
        Box::new(self.clone())
    }

    fn heap_bytes(&self) -> usize {
        let projection = self.shape.projection_bytes();
        heap::boxed::<Self>() + projection + self.graph.heap_bytes() + self.elements.heap_bytes()
    }

    fn parts(&self) -> usize {
        1 + self.graph.len() * ELEMENT_ALLOCATIONS
    }

    fn free_parts(&mut self, count: usize) -> usize {
        let count = count.div_ceil(ELEMENT_ALLOCATIONS);
        self.graph.free_nodes(count).max(self.elements.free(count)) * ELEMENT_ALLOCATIONS
    }

    fn fields(&self) -> Box<dyn Iterator<Item = Field<'_>> + '_> {
        Box::new(rdb::fields(self))
    }

    /// This leaves out the links, which differ in a set that Redis has built.
    fn digest(&self, mix: &mut dyn FnMut(&[u8])) {
        self.shape.digest(mix);
        for (id, element) in self.elements.all() {
            let stored = self.stored(id);
            mix(&element.name);
            mix(element.attributes.as_deref().unwrap_or_default());
            mix(&stored.bytes);
            mix(&stored.scales().to_le_bytes());
        }
    }

    fn has_same_contents(&self, other: &dyn Object) -> bool {
        let Some(other) = (other as &dyn Any).downcast_ref::<Self>() else { return false };
        self.shape == other.shape
            && self.graph.len() == other.graph.len()
            && self.elements.all().zip(other.elements.all()).all(|((a, own), (b, theirs))| {
                (&own.name, &own.attributes) == (&theirs.name, &theirs.attributes)
                    && self.shape.is_nearly_equal(&self.stored(a), &other.stored(b))
            })
    }

    fn recreate(&self, key: &[u8], emit: &mut Emit<'_>) -> bool {
        transfer::send(self, key, emit)
    }
}
