//! The stream type: an append-only log of entries, and the consumer groups that read it.
//!
//! ```text
//!   id of first entry   1-0                5-0                8-2
//!   node (shared)       [1-0 1-1 x 3-0]    [5-0 5-1 6-0]      [8-2 9-0 ...    appended here
//!                            |
//!                            deleted: marked, gone with its node
//! ```
//!
//! Entries are stored in nodes of about 4 KiB (`stream/node.rs`), in a tree
//! keyed by the first id. A lookup finds the last node at or below the id and walks through it.
//! Trimming drops nodes from the front; approximate trimming drops only whole nodes. Nodes are
//! reference-counted: a clone shares them all and a write copies one, which makes snapshots cheap.
//!
//! Invariants: every node has a live entry; ids increase from node to node; `len` counts the live
//! entries; `first_id` is the first live id, or 0-0 if there is none; `last_id` is at or above
//! every id. An empty stream is a valid value.

use std::{collections::BTreeMap, sync::Arc};

use crate::{
    heap::{self, Tally},
    limits::Limits,
};

mod chunk_map;
mod group;
mod id;
mod id_map;
mod idle;
mod node;
mod producers;
mod trim;

pub(crate) use group::Groups;
pub use group::{Consumer, Group, Pending};
pub use id::StreamId;
pub(crate) use id_map::IdMap;
pub use node::Entry;
pub(crate) use node::{BadNode, Node};
pub use producers::{Producers, Window};
pub use trim::{References, Trim};

/// The maximum size of a node or an entry. The file format stores the size in 32 bits.
pub const ENTRY_BYTES_MAX: usize = 1 << 30;

/// A stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stream {
    /// The entries.
    pub log: Log,
    /// The consumer groups.
    pub groups: Groups,
}

impl Stream {
    /// A stream without entries.
    pub fn new() -> Self {
        Self::default()
    }

    /// The heap size in bytes.
    pub fn heap_bytes(&self) -> usize {
        let links = heap::tree::<StreamId, Arc<Node>>(self.log.nodes.len());
        let producers = self.log.producers.as_deref().map_or(0, Producers::heap_bytes);
        heap::boxed::<Self>() + links + self.log.bytes.0 + self.groups.bytes() + producers
    }

    /// Whether it has idempotent producers or released entries, which only the RDB format of
    /// Redis 8.8 can hold.
    pub fn is_extended(&self) -> bool {
        self.log.producers.is_some() || self.groups.released > 0
    }

    /// The units of work needed to free the stream.
    pub(crate) fn pieces(&self) -> usize {
        1 + self.log.nodes.len() + self.groups.pending()
    }

    /// Frees about `chunks` nodes or pending entries, and returns how many.
    pub(crate) fn crumble(&mut self, chunks: usize) -> usize {
        let mut freed = 0;
        while freed < chunks
            && let Some((_, node)) = self.log.nodes.pop_last()
        {
            self.log.bytes.0 -= node.bytes();
            self.log.len = self.log.len.saturating_sub(node.live);
            freed += 1;
        }
        if freed < chunks {
            freed += self.groups.crumble(chunks - freed);
        }
        freed
    }
}

/// The entries of a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Log {
    nodes: BTreeMap<StreamId, Arc<Node>>,
    len: u64,
    /// The highest id ever assigned. The next id must be higher.
    pub last_id: StreamId,
    first_id: StreamId,
    /// The highest id deleted explicitly (XDEL), as opposed to trimmed.
    pub max_deleted_id: StreamId,
    /// How many entries were ever added.
    pub entries_added: u64,
    /// `None` until the stream is used with idempotent producers.
    pub producers: Option<Arc<Producers>>,
    bytes: Tally,
}

impl Log {
    /// How many entries it has.
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Whether it has none.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The id of the first entry; 0-0 without any.
    pub fn first_id(&self) -> StreamId {
        self.first_id
    }

    /// The id of the last entry that is still there; 0-0 without any.
    pub fn last_entry_id(&self) -> StreamId {
        match self.nodes.last_key_value() {
            Some((_, last)) if last.deleted == 0 => last.last_id,
            Some((base, last)) => last.entries(*base).last().map_or(*base, |entry| entry.id),
            None => StreamId::MIN,
        }
    }

    /// The nodes, each with its base id.
    pub fn nodes(&self) -> impl ExactSizeIterator<Item = (StreamId, &Node)> {
        self.nodes.iter().map(|(base, node)| (*base, &**node))
    }

    /// Appends an entry; `fields` alternates fields and values. Returns false and changes nothing
    /// if the id is not above the last one.
    pub fn append(&mut self, id: StreamId, fields: &[&[u8]], limits: &Limits) -> bool {
        if id <= self.last_id {
            return false;
        }
        let size = fields.iter().map(|part| part.len()).sum();
        let open = self.nodes.last_entry().filter(|last| has_room(last.get(), size, limits));
        match open {
            Some(mut last) => {
                let base = *last.key();
                let node = Arc::make_mut(last.get_mut());
                let before = node.bytes();
                node.push(base, id, fields);
                self.bytes.resize(before, node.bytes());
            }
            None => {
                let mut node = Node::new(fields);
                node.push(id, id, fields);
                self.add_node(id, node);
            }
        }
        self.last_id = id;
        if self.len == 0 {
            self.first_id = id;
        }
        self.len += 1;
        self.entries_added = self.entries_added.saturating_add(1);
        true
    }

    /// Entries from `start` to `end`, both included.
    pub fn iter(&self, start: StreamId, end: StreamId) -> impl Iterator<Item = Entry<'_>> {
        let first = self.nodes.range(..=start).next_back().map_or(start, |(base, _)| *base);
        self.nodes
            .range(first..)
            .flat_map(|(base, node)| node.entries(*base))
            .skip_while(move |entry| entry.id < start)
            .take_while(move |entry| entry.id <= end)
    }

    /// Entries from `end` back to `start`, both included.
    pub fn iter_back(&self, start: StreamId, end: StreamId) -> impl Iterator<Item = Entry<'_>> {
        self.nodes
            .range(..=end)
            .rev()
            .flat_map(|(base, node)| {
                let mut entries: Vec<_> = node.entries(*base).collect();
                entries.reverse();
                entries
            })
            .skip_while(move |entry| entry.id > end)
            .take_while(move |entry| entry.id >= start)
    }

    /// The entry of an id.
    pub fn get(&self, id: StreamId) -> Option<Entry<'_>> {
        self.iter(id, id).next()
    }

    /// Deletes an entry; false when there is none of that id.
    pub fn delete(&mut self, id: StreamId) -> bool {
        let Some(position) = self.get(id).map(|entry| entry.position()) else { return false };
        let Some((base, node)) = self.nodes.range_mut(..=id).next_back() else { return false };
        if node.live == 1 {
            let base = *base;
            self.drop_node(base);
        } else {
            Arc::make_mut(node).delete(position);
            self.len -= 1;
        }
        self.max_deleted_id = self.max_deleted_id.max(id);
        if self.first_id == id {
            self.find_first();
        }
        true
    }

    fn find_first(&mut self) {
        let first = self.iter(StreamId::MIN, StreamId::MAX).next().map(|entry| entry.id);
        self.first_id = first.unwrap_or(StreamId::MIN);
    }

    /// Appends a node. The previous node releases its spare capacity unless a snapshot shares it.
    fn add_node(&mut self, base: StreamId, node: Node) {
        if let Some(last) = self.nodes.values_mut().next_back().and_then(Arc::get_mut) {
            let before = last.bytes();
            last.close();
            self.bytes.resize(before, last.bytes());
        }
        self.bytes.0 += node.bytes();
        self.nodes.insert(base, Arc::new(node));
    }

    fn drop_node(&mut self, base: StreamId) {
        if let Some(node) = self.nodes.remove(&base) {
            crate::unshared::add_if_shared(&node, Node::bytes);
            self.len -= node.live;
            self.bytes.0 -= node.bytes();
        }
        if self.nodes.is_empty() {
            // An emptied `BTreeMap` keeps its root node allocated.
            self.nodes = BTreeMap::new();
        }
    }

    /// Adds a node that was read from a file.
    pub(crate) fn push_listpack(&mut self, base: StreamId, bytes: &[u8]) -> Result<(), BadNode> {
        let after = self.nodes.last_key_value().map(|(_, node)| node.last_id);
        if after.is_some_and(|after| after >= base) {
            return Err(BadNode("nodes of a stream are not in order"));
        }
        let node = Node::from_listpack(bytes, base, after)?;
        self.last_id = self.last_id.max(node.last_id);
        if node.live > 0 {
            // A node with only deleted entries is dropped.
            self.len += node.live;
            self.add_node(base, node);
            if self.first_id == StreamId::MIN {
                self.find_first();
            }
        }
        Ok(())
    }

    /// Whether XDEL removed an entry whose id is at least `id`.
    pub fn has_tombstone_from(&self, id: StreamId) -> bool {
        self.len > 0 && self.max_deleted_id != StreamId::MIN && id <= self.max_deleted_id
    }

    /// The number of entries ever added up to this id, if it can be determined.
    pub fn added_up_to(&self, id: StreamId) -> Option<u64> {
        if self.entries_added == 0 {
            return Some(0);
        }
        if id == self.last_id || (self.len == 0 && id < self.last_id) {
            return Some(self.entries_added);
        }
        if id > self.last_id || (id != StreamId::MIN && id < self.max_deleted_id) {
            return None;
        }
        if self.max_deleted_id == StreamId::MIN || self.max_deleted_id < self.first_id {
            let before_first = self.entries_added.wrapping_sub(self.len);
            if id < self.first_id {
                return Some(before_first);
            }
            if id == self.first_id {
                return Some(before_first.wrapping_add(1));
            }
        }
        None
    }

    /// The radix tree node count that XINFO reports: that of a tree over the base ids, with each
    /// chain of single children compressed into one node.
    pub fn radix_nodes(&self) -> usize {
        let keys: Vec<[u8; 16]> = self.nodes.keys().map(|base| base.to_bytes()).collect();
        let shared = |pair: &[[u8; 16]]| match pair {
            [a, b] => a.iter().zip(b).take_while(|(a, b)| a == b).count(),
            _ => 0,
        };
        let common: Vec<usize> = keys.windows(2).map(shared).collect();
        // Branches on the path to the current key, by their depth, the deepest last.
        let mut path: Vec<usize> = Vec::new();
        let mut count = usize::from(keys.is_empty());
        let chain = |parent: Option<&usize>, depth: usize| {
            usize::from(depth > parent.map_or(0, |parent| parent + 1))
        };
        for at in 0..keys.len() {
            let before = at.checked_sub(1).and_then(|at| common.get(at)).copied();
            let after = common.get(at).copied();
            while let Some(depth) = path.last().copied()
                && before.is_some_and(|before| depth > before)
            {
                path.pop();
                count += 1 + chain(path.last().max(before.as_ref()), depth);
            }
            if let Some(before) = before
                && path.last() != Some(&before)
            {
                path.push(before);
            }
            count += 1 + chain(before.max(after).as_ref(), 16);
        }
        while let Some(depth) = path.pop() {
            count += 1 + chain(path.last(), depth);
        }
        count
    }
}

fn has_room(node: &Node, more: usize, limits: &Limits) -> bool {
    let bytes_max = match limits.stream_node_max_bytes {
        0 => ENTRY_BYTES_MAX,
        bytes => bytes.min(ENTRY_BYTES_MAX),
    };
    let count = usize::try_from(node.live + node.deleted).unwrap_or(usize::MAX);
    let count_max = limits.stream_node_max_entries;
    node.listpack_bytes().saturating_add(more) < bytes_max && (count_max == 0 || count < count_max)
}

#[cfg(test)]
mod tests;
