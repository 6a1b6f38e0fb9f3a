//! The list type: a chain of nodes, each holding a run of elements.
//!
//! ```text
//!   nodes   [a b c] - [d e] - [f g h i] - ...        at most 8 KiB each by default
//!           open      packed   packed       open     with `list-compress-depth 1`
//! ```
//!
//! Both ends are cheap to reach. An index is found by counting nodes from the nearer end. A clone
//! of a long list shares every node, and a write copies only the node that it touches, which makes
//! snapshots cheap.
//!
//! With a compression depth, nodes are compressed (*packed*) as writes push them inwards, and
//! decompressed when they change. A new depth applies to nodes written from then on.
//!
//! Invariants: no node is empty; `len` counts the elements; `nodes_bytes` is the heap size of the
//! nodes' blocks.

use std::borrow::Cow;
use std::ops::Deref;

use holdfast_wire::resp::shared::Shared;

use crate::limits::Limits;
use crate::number::{IntText, parse_i64};

mod block;
mod chain;
mod codes;
mod node;

use chain::Chain;
use node::Node;
pub(crate) use node::Stored;

/// An end of a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// Where LPUSH adds.
    Left,
    /// Where RPUSH adds.
    Right,
}

/// An element for a reply.
#[derive(Debug)]
pub enum Lent<'a> {
    /// An element that the reply copies.
    Text(Cow<'a, [u8]>),
    /// A large element, which the reply shares without copying.
    Large(Shared),
}

/// A list.
#[derive(Clone, Debug, Default)]
pub struct List {
    nodes: Chain,
    len: usize,
    nodes_bytes: usize,
}

impl List {
    /// The empty list.
    pub fn new() -> Self {
        Self::default()
    }

    /// How many elements it has.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether it has none.
    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// An estimate of its memory.
    pub fn heap_bytes(&self) -> usize {
        self.nodes_bytes + self.nodes.heap_bytes() + crate::heap::boxed::<Self>()
    }

    /// Adds an element at an end.
    pub fn push(&mut self, end: End, element: &[u8], limits: &Limits) {
        let fits = self.end(end).is_some_and(|node| node.has_room(element.len(), limits));
        if !fits {
            self.trim_end(end);
            let at = if end == End::Left { 0 } else { self.nodes.len() };
            self.nodes.insert(at, Node::default());
            self.pack_behind(end, limits);
        }
        self.change_end(end, |node| match end {
            End::Left => node.open().insert(0, element),
            End::Right => node.open().push(element),
        });
    }

    /// The same as pushing each element to the right end, with one change of each node.
    pub(crate) fn extend(
        &mut self,
        elements: impl IntoIterator<Item: Deref<Target = [u8]>>,
        limits: &Limits,
    ) {
        let mut rest = elements.into_iter().peekable();
        while let Some(first) = rest.next() {
            self.push(End::Right, &first, limits);
            self.change_end(End::Right, |node| {
                while let Some(element) = rest.next_if(|next| node.has_room(next.len(), limits)) {
                    node.open().push(&element);
                }
            });
        }
    }

    /// Modifies a node, copying it first if it is shared.
    fn change<R>(&mut self, at: usize, change: impl FnOnce(&mut Node) -> R) -> Option<R> {
        let bytes = self.nodes.get(at)?.heap_bytes();
        let node = self.nodes.get_mut(at)?;
        let len = node.len();
        let result = change(node);
        self.len = self.len + node.len() - len;
        self.nodes_bytes = self.nodes_bytes + node.heap_bytes() - bytes;
        self.nodes.settle();
        Some(result)
    }

    /// Releases the spare capacity of the node at an end. A node shared with a snapshot is skipped,
    /// because copying it would cost more.
    fn trim_end(&mut self, end: End) {
        if let Some(node) = self.nodes.get_own_mut(self.nodes.index_of(end)) {
            let before = node.heap_bytes();
            node.trim();
            self.nodes_bytes = self.nodes_bytes + node.heap_bytes() - before;
        }
    }

    fn end(&self, end: End) -> Option<&Node> {
        self.nodes.get(self.nodes.index_of(end))
    }

    fn change_end<R>(&mut self, end: End, change: impl FnOnce(&mut Node) -> R) -> Option<R> {
        self.change(self.nodes.index_of(end), change)
    }

    /// After a node is added at an end, compresses the node that this pushed past the depth.
    fn pack_behind(&mut self, end: End, limits: &Limits) {
        let depth = limits.list_compress_depth;
        let at = match end {
            End::Left => Some(depth),
            End::Right => self.nodes.len().checked_sub(depth + 1),
        };
        if let Some(at) = at {
            self.pack_around(at, limits);
        }
    }

    /// Compresses a node and its neighbours, unless they are within the depth of an end.
    fn pack_around(&mut self, at: usize, limits: &Limits) {
        let depth = limits.list_compress_depth;
        if depth == 0 {
            return;
        }
        let inner = depth..self.nodes.len().saturating_sub(depth);
        for at in (at.saturating_sub(1)..=at + 1).filter(|at| inner.contains(at)) {
            if self.nodes.get(at).is_some_and(|node| !node.is_packed()) {
                self.change(at, Node::pack);
            }
        }
    }

    /// Takes the element at an end.
    pub fn pop(&mut self, end: End) -> Option<Box<[u8]>> {
        let (element, emptied) = self.change_end(end, |node| {
            let row = node.open();
            let index = if end == End::Left { 0 } else { row.len().saturating_sub(1) };
            (row.remove(index), row.len() == 0)
        })?;
        if emptied {
            self.drop_end(end);
        }
        element
    }

    /// Drops the node at an end and returns its number of elements.
    fn drop_end(&mut self, end: End) -> usize {
        let Some(node) = self.end(end) else { return 0 };
        let (len, bytes) = (node.len(), node.heap_bytes());
        self.len -= len;
        self.nodes_bytes -= bytes;
        self.nodes.drop_end(end);
        len
    }

    /// Maps a list index, which must be in range, to a node and a position within that node.
    fn locate(&self, index: usize) -> (usize, usize) {
        if index <= self.len / 2 {
            let mut before = 0;
            for (position, node) in self.nodes.iter().enumerate() {
                if index < before + node.len() {
                    return (position, index - before);
                }
                before += node.len();
            }
        } else {
            let mut end = self.len;
            for (behind, node) in self.nodes.iter().rev().enumerate() {
                let start = end - node.len();
                if index >= start {
                    return (self.nodes.len() - 1 - behind, index - start);
                }
                end = start;
            }
        }
        (self.nodes.len(), 0)
    }

    /// The element at an index.
    #[cfg(test)]
    pub(crate) fn get(&self, index: usize) -> Option<Cow<'_, [u8]>> {
        if index >= self.len {
            return None;
        }
        let (node, position) = self.locate(index);
        self.nodes.get(node)?.elements_from(position).next().map(Stored::into_text)
    }

    /// Replaces the element at an index; false when there is none.
    pub fn set(&mut self, index: usize, element: &[u8], limits: &Limits) -> bool {
        if index >= self.len {
            return false;
        }
        let (node, position) = self.locate(index);
        // In a larger node, each pop from the left would move all other elements.
        let is_too_large = |node: &Node| {
            element.len() >= limits.list_plain_from_bytes
                || node.bytes() + element.len() > node::node_bytes_max(-5)
        };
        if self.nodes.get(node).is_some_and(|node| node.len() > 1 && is_too_large(node)) {
            self.change(node, |node| node.open().remove(position));
            self.insert(index, element, limits);
            return true;
        }
        self.change(node, |node| node.open().set(position, element));
        self.pack_around(node, limits);
        true
    }

    /// Puts an element before the one at `index`; at the end when `index` is the length.
    pub fn insert(&mut self, index: usize, element: &[u8], limits: &Limits) {
        if index == 0 {
            return self.push(End::Left, element, limits);
        }
        if index >= self.len {
            return self.push(End::Right, element, limits);
        }
        let (mut at, mut position) = self.locate(index);
        if self.nodes.get(at).is_some_and(|node| !node.has_room(element.len(), limits)) {
            let before = at.checked_sub(1).and_then(|before| self.nodes.get(before));
            let before =
                before.filter(|node| position == 0 && node.has_room(element.len(), limits));
            if let Some(before) = before {
                (at, position) = (at - 1, before.len());
            } else {
                (at, position) = self.make_room(at, position);
            }
        }
        self.change(at, |node| node.open().insert(position, element));
        self.pack_around(at, limits);
    }

    /// Splits a full node at `index`. Returns the position of an empty node between the halves.
    fn make_room(&mut self, at: usize, index: usize) -> (usize, usize) {
        let split = self.change(at, |node| {
            let tail = Node::of(node.open().split_off(index));
            (tail, node.is_empty())
        });
        let Some((tail, head_is_empty)) = split else { return (at, index) };
        if !tail.is_empty() {
            self.len += tail.len();
            self.nodes_bytes += tail.heap_bytes();
            self.nodes.insert(at + 1, tail);
        }
        if head_is_empty {
            return (at, 0);
        }
        self.nodes.insert(at + 1, Node::default());
        (at + 1, 0)
    }

    /// Removes at most `count` elements equal to `element`, searching from an end. Returns the
    /// number removed.
    pub fn remove_equal(
        &mut self,
        element: &[u8],
        count: usize,
        from: End,
        limits: &Limits,
    ) -> usize {
        let mut left = count;
        let (nodes, number) = (self.nodes.len(), parse_i64(element));
        for step in 0..nodes {
            if left == 0 {
                break;
            }
            let at = if from == End::Left { step } else { nodes - 1 - step };
            let Some(node) = self.nodes.get(at) else { break };
            if !node.elements().any(|kept| kept.is(element, number)) {
                continue;
            }
            let goes = which(node, element, from, &mut left);
            self.change(at, |node| {
                let mut goes = goes.into_iter();
                node.open().retain(|_| !goes.next().unwrap_or(false));
            });
            self.pack_around(at, limits);
        }
        self.nodes.drop_empty();
        count - left
    }

    /// Removes `count` elements from an end, dropping whole nodes where possible.
    pub fn remove_from(&mut self, end: End, count: usize) {
        let mut left = count.min(self.len);
        while left > 0 {
            let Some(node) = self.end(end) else { return };
            if node.len() <= left {
                left -= self.drop_end(end);
                continue;
            }
            self.change_end(end, |node| {
                let row = node.open();
                match end {
                    End::Left => *row = row.split_off(left),
                    End::Right => drop(row.split_off(row.len() - left)),
                }
            });
            return;
        }
    }

    /// Frees whole nodes until at least `count` elements are freed. Returns the number freed.
    pub(crate) fn crumble(&mut self, count: usize) -> usize {
        let mut freed = 0;
        while freed < count && self.nodes.len() > 0 {
            freed += self.drop_end(End::Right);
        }
        freed
    }

    /// The elements from `start` on.
    pub fn iter_from(&self, start: usize) -> impl Iterator<Item = Cow<'_, [u8]>> {
        let (node, index) =
            if start < self.len { self.locate(start) } else { (self.nodes.len(), 0) };
        let first = self.nodes.get(node).into_iter().flat_map(move |n| n.elements_from(index));
        let rest = self.nodes.iter().skip(node + 1).flat_map(|node| node.elements());
        first.chain(rest).map(Stored::into_text)
    }

    /// Passes at most `count` elements, from index `start`, to `show` for a reply.
    pub fn lend(&self, start: usize, count: usize, mut show: impl FnMut(Lent<'_>)) {
        if start >= self.len {
            return;
        }
        let (mut at, mut index) = self.locate(start);
        let mut left = count;
        while left > 0
            && let Some(node) = self.nodes.get(at)
        {
            if let Some(element) = self.nodes.lent(at) {
                show(Lent::Large(element));
            } else {
                node.elements_from(index).take(left).for_each(|element| match element {
                    Stored::Text(text) => show(Lent::Text(text)),
                    Stored::Number(number) => show(Lent::Text((*IntText::new(number)).into())),
                });
            }
            left = left.saturating_sub(node.len() - index);
            (at, index) = (at + 1, 0);
        }
    }

    /// Every element, from either end.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = Cow<'_, [u8]>> {
        self.nodes.iter().flat_map(|node| node.elements()).map(Stored::into_text)
    }

    /// For each element, from either end, whether it equals `text`. Formats no numbers.
    pub fn matches(&self, text: &[u8]) -> impl DoubleEndedIterator<Item = bool> {
        let number = parse_i64(text);
        self.nodes.iter().flat_map(|node| node.elements()).map(move |kept| kept.is(text, number))
    }

    /// The elements node by node.
    #[cfg(test)]
    pub(crate) fn nodes(
        &self,
    ) -> impl Iterator<Item = impl ExactSizeIterator<Item = Cow<'_, [u8]>>> {
        self.stored_nodes().map(|node| node.map(Stored::into_text))
    }

    /// Like `nodes`, but formats no numbers.
    pub(crate) fn stored_nodes(
        &self,
    ) -> impl Iterator<Item = impl ExactSizeIterator<Item = Stored<'_>>> {
        self.nodes.iter().map(|node| node.elements())
    }

    /// For a list that consists of one inline, uncompressed node: a number of at most 8 that says
    /// how it is encoded, and the stored bytes.
    pub(crate) fn only_block(&self) -> Option<(u8, &[u8])> {
        match &self.nodes {
            Chain::Short(node) => node.open_block().map(|row| (row.codes().0, row.as_bytes())),
            Chain::Long(_) => None,
        }
    }

    /// The inverse of [`List::only_block`].
    pub(crate) fn from_block(codes: u8, block: &[u8]) -> Self {
        let node = Node::of(block::Block::of(block.to_vec(), codes::Codes(codes)));
        Self { len: node.len(), nodes_bytes: node.heap_bytes(), nodes: Chain::Short(node) }
    }

    /// Whether Redis would keep it in a single listpack.
    pub(crate) fn fits_one_node(&self, limits: &Limits) -> bool {
        let size = limits.list_max_listpack_size;
        let in_listpack = |node: &Node| node.bytes() + node.len() - 1;
        let mut nodes = self.nodes.iter();
        (size < 0 || self.len <= size.max(1) as usize)
            && nodes
                .try_fold(node::node_bytes_max(size), |room, node| {
                    room.checked_sub(in_listpack(node))
                })
                .is_some()
    }

    /// How many nodes it has.
    pub fn node_count(&self) -> usize {
        self.nodes.len()
    }
}

/// Marks the elements of a node to remove: at most `left` matches, counted from an end.
fn which(node: &Node, element: &[u8], from: End, left: &mut usize) -> Vec<bool> {
    let number = parse_i64(element);
    let mut goes: Vec<bool> = node.elements().map(|kept| kept.is(element, number)).collect();
    let mut take = |goes: &mut bool| {
        *goes = *goes && *left > 0;
        *left -= usize::from(*goes);
    };
    match from {
        End::Left => goes.iter_mut().for_each(&mut take),
        End::Right => goes.iter_mut().rev().for_each(&mut take),
    }
    goes
}

/// Lists are equal when their elements are, regardless of node boundaries.
impl PartialEq for List {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.iter().eq(other.iter())
    }
}

#[cfg(test)]
mod tests;
