//! An order-statistic B+tree of members, ordered by score and then by name.
//!
//! ```text
//!               [ b:40 | m:64 | t:31 ]             inner: a separator and a count for each child
//!              /        |          \
//!   [a .. l: 40]  [m .. s: 64]  [t .. z: 31]       leaf: scores and names in order
//! ```
//!
//! With the counts, finding a member's rank or the member at a rank takes one descent. Nodes are
//! reference-counted. A clone shares all of them and a write copies the few on its path, so a
//! snapshot of millions of members copies nothing.
//!
//! Invariants: a child's separator is at most its entries, and above all entries of the children to
//! its left; the first child's separator is never read; only a root leaf may be empty; `len` counts
//! the entries; `bytes` is the sum over all nodes.

use std::{cmp::Ordering, sync::Arc};

use crate::heap::{self, Tally};
use crate::table::Element;
use crate::unshared;

/// Entries of a leaf, at most.
const LEAF_MAX: usize = 64;

/// Children of an inner node, at most.
const INNER_MAX: usize = 32;

/// A node less than 1/`SPARSE` full is merged with a neighbour if possible.
const SPARSE: usize = 4;

/// A member with its score.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) score: f64,
    pub(super) name: Element,
}

/// Orders members by score, then by name. Scores are never NaN.
pub(super) fn order(left: (f64, &[u8]), right: (f64, &[u8])) -> Ordering {
    let by_score = left.0.partial_cmp(&right.0).unwrap_or(Ordering::Equal);
    by_score.then_with(|| left.1.cmp(right.1))
}

impl Entry {
    /// Like [`order`], but avoids the cache miss of reading the name where the scores differ.
    fn compare(&self, other: (f64, &[u8])) -> Ordering {
        let by_score = self.score.partial_cmp(&other.0).unwrap_or(Ordering::Equal);
        by_score.then_with(|| (*self.name).cmp(other.1))
    }

    fn is_below(&self, other: (f64, &[u8])) -> bool {
        self.compare(other).is_lt()
    }
}

#[derive(Clone, Debug)]
struct Child {
    separator: Entry,
    len: usize,
    node: Arc<Node>,
}

#[derive(Debug)]
enum Node {
    Leaf(Vec<Entry>),
    Inner(Vec<Child>),
}

impl Clone for Node {
    fn clone(&self) -> Self {
        unshared::add(self.own_bytes());
        match self {
            Self::Leaf(entries) => Self::Leaf(heap::copy(entries)),
            Self::Inner(children) => Self::Inner(heap::copy(children)),
        }
    }
}

/// Modifies a node, copying it first if it is shared, and accounts for the change in size.
fn change<R>(
    node: &mut Arc<Node>,
    bytes: &mut Tally,
    change: impl FnOnce(&mut Node, &mut Tally) -> R,
) -> R {
    let node = Arc::make_mut(node);
    let before = node.row_bytes();
    let result = change(node, bytes);
    if node.row_bytes() != before {
        bytes.resize(heap::block(before), heap::block(node.row_bytes()));
    }
    result
}

/// Puts a new node on the heap, and counts it.
fn add(node: Node, bytes: &mut Tally) -> Arc<Node> {
    bytes.0 += node.own_bytes();
    Arc::new(node)
}

/// A node that was split off, with its separator.
type Split = (Entry, Node);

/// The child in which an entry is, or belongs.
fn child_of(children: &[Child], key: (f64, &[u8])) -> usize {
    let above = children.get(1..).unwrap_or_default();
    above.partition_point(|child| child.separator.compare(key).is_le())
}

/// The split index of a full node: the middle, or near its end if it grew there. In-order insertion
/// then leaves nearly full nodes. The new item takes its neighbour along, or a descending run would
/// return to the full node and split it each time.
fn cut(len: usize, grown_at: usize) -> usize {
    if grown_at + 1 == len { len - 2 } else { len / 2 }
}

impl Node {
    fn len(&self) -> usize {
        match self {
            Self::Leaf(entries) => entries.len(),
            Self::Inner(children) => children.iter().map(|child| child.len).sum(),
        }
    }

    /// The capacity of the node's vector, in bytes.
    fn row_bytes(&self) -> usize {
        match self {
            Self::Leaf(entries) => entries.capacity() * size_of::<Entry>(),
            Self::Inner(children) => children.capacity() * size_of::<Child>(),
        }
    }

    /// The node's heap size, excluding its children and the names.
    fn own_bytes(&self) -> usize {
        heap::shared(size_of::<Self>()) + heap::block(self.row_bytes())
    }

    /// The number of entries or children, and the maximum.
    fn width(&self) -> (usize, usize) {
        match self {
            Self::Leaf(entries) => (entries.len(), LEAF_MAX),
            Self::Inner(children) => (children.len(), INNER_MAX),
        }
    }

    fn insert(&mut self, entry: Entry, bytes: &mut Tally) -> Option<Split> {
        match self {
            Self::Leaf(entries) => {
                let index =
                    entries.partition_point(|kept| kept.is_below((entry.score, &entry.name)));
                heap::reserve_one(entries);
                entries.insert(index, entry);
                if entries.len() <= LEAF_MAX {
                    return None;
                }
                // A snapshot has the members in descending order, which must fill the leaves too.
                let at = if index == 0 { 2 } else { cut(entries.len(), index) };
                let right = entries.split_off(at);
                heap::shrink(entries);
                Some((right.first()?.clone(), Self::Leaf(right)))
            }
            Self::Inner(children) => {
                let at = child_of(children, (entry.score, &entry.name));
                let child = children.get_mut(at)?;
                child.len += 1;
                let (separator, right) =
                    change(&mut child.node, bytes, |node, bytes| node.insert(entry, bytes))?;
                let len = right.len();
                child.len -= len;
                children.insert(at + 1, Child { separator, len, node: add(right, bytes) });
                if children.len() <= INNER_MAX {
                    return None;
                }
                let right = children.split_off(cut(children.len(), at + 1));
                Some((right.first()?.separator.clone(), Self::Inner(right)))
            }
        }
    }

    fn remove(&mut self, key: (f64, &[u8]), bytes: &mut Tally) -> bool {
        match self {
            Self::Leaf(entries) => {
                let found = entries.binary_search_by(|kept| kept.compare(key));
                found.map(|index| entries.remove(index)).is_ok()
            }
            Self::Inner(children) => {
                let at = child_of(children, key);
                let Some(child) = children.get_mut(at) else { return false };
                if !change(&mut child.node, bytes, |node, bytes| node.remove(key, bytes)) {
                    return false;
                }
                shorten(children, at, 1, bytes);
                true
            }
        }
    }

    /// Removes at most `count` entries from index `index`, all from one leaf.
    fn remove_run(&mut self, mut index: usize, count: usize, bytes: &mut Tally) -> usize {
        match self {
            Self::Leaf(entries) => {
                let end = index.saturating_add(count).min(entries.len());
                entries.drain(index.min(end)..end).len()
            }
            Self::Inner(children) => {
                for (at, child) in children.iter_mut().enumerate() {
                    if index < child.len {
                        let removed = change(&mut child.node, bytes, |node, bytes| {
                            node.remove_run(index, count, bytes)
                        });
                        shorten(children, at, removed, bytes);
                        return removed;
                    }
                    index -= child.len;
                }
                0
            }
        }
    }

    /// Merges the right sibling, whose separator is given, into this node.
    fn append(&mut self, separator: Entry, right: Node) {
        match (self, right) {
            (Self::Leaf(left), Self::Leaf(right)) => left.extend(right),
            (Self::Inner(left), Self::Inner(mut right)) => {
                // It is no longer a first child, so its separator will be read.
                if let Some(first) = right.first_mut() {
                    first.separator = separator;
                }
                left.extend(right);
            }
            // All leaves are equally deep.
            _ => {}
        }
    }

    fn first(&self) -> Option<&Entry> {
        match self {
            Self::Leaf(entries) => entries.first(),
            Self::Inner(children) => children.first()?.node.first(),
        }
    }

    /// Frees the last leaf. Returns the number of entries freed, or 0 if none remain.
    fn crumble(&mut self) -> usize {
        match self {
            Self::Leaf(entries) => std::mem::take(entries).len(),
            Self::Inner(children) => {
                let Some(last) = children.last_mut() else { return 0 };
                if let Self::Leaf(entries) = &*last.node {
                    let freed = entries.len();
                    children.pop();
                    return freed;
                }
                let inner = Arc::make_mut(&mut last.node);
                let freed = inner.crumble();
                if inner.width().0 == 0 {
                    children.pop();
                }
                freed
            }
        }
    }
}

/// Accounts for entries that a child has lost: it is dropped if empty, and joined if sparse.
fn shorten(children: &mut Vec<Child>, at: usize, removed: usize, bytes: &mut Tally) {
    let Some(child) = children.get_mut(at) else { return };
    child.len -= removed;
    if child.len == 0 {
        bytes.0 -= children.remove(at).node.own_bytes();
    } else {
        join(children, at, bytes);
    }
}

/// Joins a sparse child with a neighbour where both fit well into one node.
fn join(children: &mut Vec<Child>, at: usize, bytes: &mut Tally) {
    let width = |at: usize| children.get(at).map_or((usize::MAX, 0), |child| child.node.width());
    let (own, most) = width(at);
    if own >= most / SPARSE {
        return;
    }
    for left in [at.checked_sub(1), Some(at)].into_iter().flatten() {
        if width(left).0.saturating_add(width(left + 1).0) > most / 2 {
            continue;
        }
        let right = children.remove(left + 1);
        bytes.0 -= right.node.own_bytes();
        if let Some(left) = children.get_mut(left) {
            left.len += right.len;
            let node = Arc::unwrap_or_clone(right.node);
            change(&mut left.node, bytes, |left, _| left.append(right.separator, node));
        }
        return;
    }
}

/// The tree. See the module documentation.
#[derive(Clone, Debug)]
pub(super) struct Tree {
    root: Arc<Node>,
    len: usize,
    bytes: Tally,
}

impl Default for Tree {
    fn default() -> Self {
        let mut bytes = Tally(0);
        Self { root: add(Node::Leaf(Vec::new()), &mut bytes), len: 0, bytes }
    }
}

impl Tree {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// The memory of its nodes.
    pub(super) fn heap_bytes(&self) -> usize {
        self.bytes.0
    }

    /// Adds an entry that is not in the tree.
    pub(super) fn insert(&mut self, entry: Entry) {
        self.len += 1;
        let split =
            change(&mut self.root, &mut self.bytes, |root, bytes| root.insert(entry, bytes));
        let Some((separator, right)) = split else { return };
        let len = right.len();
        let first = self.root.first().unwrap_or(&separator).clone();
        let left = Child { separator: first, len: self.len - len, node: Arc::clone(&self.root) };
        let right = Child { separator, len, node: add(right, &mut self.bytes) };
        self.root = add(Node::Inner(vec![left, right]), &mut self.bytes);
    }

    /// Removes an entry; false when it is not there.
    pub(super) fn remove(&mut self, score: f64, name: &[u8]) -> bool {
        let key = (score, name);
        if !change(&mut self.root, &mut self.bytes, |root, bytes| root.remove(key, bytes)) {
            return false;
        }
        self.len -= 1;
        self.lower_root();
        true
    }

    /// Removes at most `count` entries from rank `start`, with one descent per leaf.
    pub(super) fn remove_range(&mut self, start: usize, count: usize) {
        let kept = self.len - count.min(self.len.saturating_sub(start));
        while self.len > kept {
            let count = self.len - kept;
            self.len -= change(&mut self.root, &mut self.bytes, |root, bytes| {
                root.remove_run(start, count, bytes)
            });
            self.lower_root();
        }
    }

    /// Drops roots that have fewer than two children.
    fn lower_root(&mut self) {
        while let Node::Inner(children) = &*self.root {
            match children.as_slice() {
                [] => *self = Self::default(),
                [only] => {
                    self.bytes.0 -= self.root.own_bytes();
                    self.root = Arc::clone(&only.node);
                }
                _ => break,
            }
        }
    }

    /// How many entries come before the first for which `is_before` does not hold. Once it does
    /// not hold it must not hold for any later entry.
    pub(super) fn position(&self, mut is_before: impl FnMut(f64, &[u8]) -> bool) -> usize {
        let mut passed = 0;
        let mut node = &self.root;
        loop {
            match &**node {
                Node::Leaf(entries) => {
                    let within =
                        entries.partition_point(|entry| is_before(entry.score, &entry.name));
                    return passed + within;
                }
                Node::Inner(children) => {
                    let above = children.get(1..).unwrap_or_default();
                    let at = above.partition_point(|child| {
                        is_before(child.separator.score, &child.separator.name)
                    });
                    passed += children.iter().take(at).map(|child| child.len).sum::<usize>();
                    let Some(child) = children.get(at) else { return passed };
                    node = &child.node;
                }
            }
        }
    }

    /// The leaf that holds the entry with this rank, and the rank of its first entry.
    fn leaf_at(&self, index: usize) -> (&[Entry], usize) {
        let mut first = 0;
        let mut node = &self.root;
        loop {
            match &**node {
                Node::Leaf(entries) => return (entries, first),
                Node::Inner(children) => {
                    let mut next = None;
                    for child in children {
                        if index < first + child.len {
                            next = Some(&child.node);
                            break;
                        }
                        first += child.len;
                    }
                    let Some(child) = next else { return (&[], first) };
                    node = child;
                }
            }
        }
    }

    /// The entries with ranks in `start..end`.
    pub(super) fn range(&self, start: usize, end: usize) -> Walk<'_> {
        let end = end.min(self.len);
        Walk { tree: self, start: start.min(end), end, front: (&[], 0), back: (&[], 0) }
    }

    /// Frees some entries and returns how many, or 0 if none remain. Afterwards the tree is only
    /// valid for further freeing.
    pub(super) fn crumble(&mut self) -> usize {
        Arc::make_mut(&mut self.root).crumble()
    }
}

/// Entries in order, from either end. Each leaf is looked up once.
#[derive(Clone, Debug)]
pub(super) struct Walk<'a> {
    tree: &'a Tree,
    start: usize,
    end: usize,
    front: (&'a [Entry], usize),
    back: (&'a [Entry], usize),
}

fn entry_in<'a>(
    leaf: &mut (&'a [Entry], usize),
    tree: &'a Tree,
    index: usize,
) -> Option<&'a Entry> {
    if index < leaf.1 || index >= leaf.1 + leaf.0.len() {
        *leaf = tree.leaf_at(index);
    }
    leaf.0.get(index.checked_sub(leaf.1)?)
}

impl<'a> Iterator for Walk<'a> {
    type Item = &'a Entry;

    fn next(&mut self) -> Option<&'a Entry> {
        if self.start >= self.end {
            return None;
        }
        self.start += 1;
        entry_in(&mut self.front, self.tree, self.start - 1)
    }
}

impl DoubleEndedIterator for Walk<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        if self.start >= self.end {
            return None;
        }
        self.end -= 1;
        entry_in(&mut self.back, self.tree, self.end)
    }
}

#[cfg(test)]
mod check;
