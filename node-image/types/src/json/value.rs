//! A JSON value: [`Value`] owns one and changes it, and [`Json`] reads one.
//!
//! ```text
//!   small, or a string:   packed bytes
//!   large container:      tree of entries (and an index of its keys)  ->  values
//! ```
//!
//! A write to packed bytes builds them again, which is fast because they are few. So the cost of a
//! write depends on the depth of its target, and hardly on the size of the document.
//!
//! Packed bytes contain no tree. A tree's text is longer than [`TREE_TEXT_MIN`]. The keys of an
//! object are distinct, and entries have positions in objects as in arrays.

mod build;

use std::collections::BTreeMap;
use std::mem::{replace, take};
use std::ops::Range;
use std::sync::Arc;

use super::index::Index;
use super::packed::{self, CONTAINER_BYTES_MAX, Kind};
use super::tree::{self, Leaf, Leaves, Node};
use crate::{heap, unshared};

/// A tree whose text has shrunk to this is packed. It fits, because packed bytes take at most 2.5
/// times their text.
const TREE_TEXT_MIN: usize = 768;

const TREE_BYTES: usize = heap::shared(size_of::<Tree>());

/// A value whose clones share their parts.
#[derive(Debug, Clone)]
pub(super) enum Value {
    Packed(Arc<[u8]>),
    Tree(Arc<Tree>),
}

/// A large array or object.
#[derive(Debug, Clone)]
pub(crate) struct Tree {
    kind: Kind,
    root: Node,
    index: Index,
}

/// A borrowed value.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Json<'a> {
    Packed(&'a [u8]),
    Tree(&'a Arc<Tree>),
}

/// An element of an array, or a member of an object.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Entry<'a> {
    pub(crate) position: usize,
    /// A packed string. It is empty in an array.
    pub(super) key: &'a [u8],
    pub(crate) value: Json<'a>,
}

impl<'a> Entry<'a> {
    #[inline]
    pub(crate) fn name(&self) -> &'a [u8] {
        packed::contents(self.key)
    }
}

/// The entries of a container, in order.
#[derive(Debug, Clone)]
pub(crate) struct Entries<'a> {
    kind: Kind,
    position: usize,
    run: &'a [u8],
    root: Option<&'a Node>,
}

impl<'a> Iterator for Entries<'a> {
    type Item = Entry<'a>;

    #[inline]
    fn next(&mut self) -> Option<Entry<'a>> {
        let position = self.position;
        self.position += 1;
        if self.run.is_empty() {
            match self.root?.leaf(self.kind, position)? {
                Leaf::Run(run) => self.run = run,
                Leaf::Large(key, value) => return Some(Entry { position, key, value }),
            }
        }
        let (key, value, rest) = packed::split_entry(self.run, self.kind);
        self.run = rest;
        Some(Entry { position, key, value: Json::Packed(value) })
    }
}

impl<'a> Json<'a> {
    #[inline]
    pub(crate) fn kind(self) -> Kind {
        match self {
            Self::Packed(bytes) => packed::kind(bytes),
            Self::Tree(tree) => tree.kind,
        }
    }

    /// The bytes of a string, or the text of a literal or an integer. A float may be binary.
    #[inline]
    pub(crate) fn scalar(self) -> &'a [u8] {
        if let Self::Packed(bytes) = self { packed::contents(bytes) } else { &[] }
    }

    /// The number of entries, which is 0 for a scalar.
    pub(crate) fn len(self) -> usize {
        if let Self::Tree(tree) = self { tree.root.count } else { self.entries().count() }
    }

    pub(super) fn is_empty_container(self) -> bool {
        self.kind().is_container() && self.text_len() == 2
    }

    #[inline]
    pub(crate) fn entries(self) -> Entries<'a> {
        self.entries_from(0)
    }

    #[inline]
    pub(super) fn entries_from(self, position: usize) -> Entries<'a> {
        let kind = self.kind();
        let (run, root) = match self {
            Self::Tree(tree) => (&[][..], Some(&tree.root)),
            Self::Packed(_) if !kind.is_container() => (&[][..], None),
            Self::Packed(bytes) => (packed::skip(packed::contents(bytes), kind, position), None),
        };
        Entries { kind, position, run, root }
    }

    pub(super) fn entry(self, position: usize) -> Option<Entry<'a>> {
        self.entries_from(position).next()
    }

    /// The member with this name, if the value is an object.
    pub(crate) fn member(self, name: &[u8]) -> Option<Entry<'a>> {
        // Names often share their length and their start, and `memcmp` is a call.
        let is_named = |entry: &Entry<'_>| {
            let own = entry.name();
            own.len() == name.len() && own.last() == name.last() && own == name
        };
        match self {
            _ if self.kind() != Kind::Object => None,
            Self::Packed(_) => self.entries().find(is_named),
            Self::Tree(tree) => {
                tree.index.candidates(name).filter_map(|at| self.entry(at)).find(is_named)
            }
        }
    }

    /// The length of its compact text, in constant time.
    #[inline]
    pub(super) fn text_len(self) -> usize {
        match self {
            Self::Packed(bytes) => packed::text_len(bytes),
            Self::Tree(tree) => packed::container_text_len(tree.root.text_len),
        }
    }

    /// Its memory as a value of its own, in constant time.
    pub(super) fn heap_bytes(self) -> usize {
        match self {
            Self::Packed(bytes) => heap::shared(bytes.len()),
            Self::Tree(tree) => TREE_BYTES + tree.root.heap_bytes + tree.index.heap_bytes,
        }
    }

    pub(super) fn to_value(self) -> Value {
        match self {
            Self::Packed(bytes) => Value::Packed(bytes.into()),
            Self::Tree(tree) => Value::Tree(Arc::clone(tree)),
        }
    }
}

impl Value {
    /// The value that `put` packs.
    pub(super) fn pack(put: impl FnOnce(&mut Vec<u8>)) -> Self {
        let mut bytes = Vec::with_capacity(32);
        put(&mut bytes);
        Self::Packed(bytes.into())
    }

    /// See [`packed::put_plain`].
    pub(super) fn plain(kind: Kind, contents: &[u8]) -> Self {
        Self::pack(|out| packed::put_plain(out, kind, contents))
    }

    pub(super) fn null() -> Self {
        Self::plain(Kind::Null, b"null")
    }

    pub(super) fn string(bytes: &[u8]) -> Self {
        Self::pack(|out| packed::put_string(out, bytes))
    }

    pub(super) fn empty(container: Kind) -> Self {
        Self::container(container, &[], 0)
    }

    #[inline]
    pub(super) fn json(&self) -> Json<'_> {
        match self {
            Self::Packed(bytes) => Json::Packed(bytes),
            Self::Tree(tree) => Json::Tree(tree),
        }
    }

    /// Replaces the value, and reports what a clone keeps of the old one.
    pub(super) fn assign(&mut self, new: Self) {
        replace(self, new).release();
    }

    /// Changes the value that some positions lead to.
    pub(super) fn edit(&mut self, positions: &[u32], change: &mut dyn FnMut(&mut Self)) {
        match positions.split_first() {
            None => change(self),
            Some((at, rest)) => self.update(*at as usize, &mut |child| child.edit(rest, change)),
        }
    }

    /// Inserts an element into an array.
    pub(super) fn insert(&mut self, position: usize, value: &Self) {
        self.insert_entry(position, &[], value);
    }

    /// Removes elements of an array.
    pub(super) fn remove(&mut self, range: Range<usize>) {
        self.remove_entries(range);
        self.pack_if_small();
    }

    /// Removes an element of an array. Call [`Self::release`] before it is dropped.
    pub(super) fn take(&mut self, position: usize) -> Self {
        let value = self.take_value(position);
        self.remove(position..position + 1);
        value
    }

    /// Appends a member to an object that does not have the name.
    pub(super) fn add_member(&mut self, name: &[u8], value: &Self) {
        let (mut key, position) = (Vec::with_capacity(name.len() + 9), self.json().len());
        packed::put_string(&mut key, name);
        self.insert_entry(position, &key, value);
    }

    /// Removes the members that are now at these distinct positions, in this sequence. As in Redis,
    /// the last member fills each gap. It may do so many times, but only its final move is made.
    pub(super) fn remove_members(&mut self, positions: &[usize]) {
        let mut len = if positions.is_empty() { return } else { self.json().len() };
        let (mut destinations, mut origins) = (BTreeMap::new(), BTreeMap::new());
        for position in positions {
            len -= 1;
            let gap = destinations.remove(position).unwrap_or(*position);
            let last = origins.remove(&len).unwrap_or(len);
            if gap < len {
                destinations.insert(last, gap);
                origins.insert(gap, last);
            }
        }
        let mut moved = Vec::new();
        for position in (len..len + positions.len()).rev() {
            let target = destinations.get(&position).map(|gap| (*gap, self.take_value(position)));
            let key = self.remove_key(position);
            moved.extend(target.map(|(gap, value)| (gap, key, value)));
        }
        for (gap, key, value) in moved {
            self.remove_key(gap);
            self.insert_entry(gap, &key, &value);
        }
        self.pack_if_small();
    }

    /// Applies a merge patch (RFC 7396).
    pub(super) fn merge(&mut self, patch: Json<'_>) {
        if patch.kind() != Kind::Object {
            return self.assign(patch.to_value());
        }
        if self.json().kind() != Kind::Object {
            self.assign(Self::empty(Kind::Object));
        }
        let mut removed = Vec::new();
        for member in patch.entries() {
            let old = self.json().member(member.name()).map(|old| old.position);
            if member.value.kind() == Kind::Null {
                removed.extend(old);
            } else if let Some(old) = old {
                self.update(old, &mut |old| old.merge(member.value));
            } else {
                self.remove_members(&take(&mut removed));
                let mut new = Self::null();
                new.merge(member.value);
                self.add_member(member.name(), &new);
            }
        }
        self.remove_members(&removed);
    }

    /// Reports the parts that a clone shares. Call before the value is dropped.
    pub(super) fn release(&self) {
        match self {
            Self::Packed(bytes) => tree::release_bytes(bytes),
            Self::Tree(tree) if Arc::strong_count(tree) > 1 => {
                unshared::add(self.json().heap_bytes());
            }
            Self::Tree(tree) => {
                tree.root.release();
                tree.index.release();
            }
        }
    }

    /// Frees parts until `budget` is 0. Returns true once the rest is cheap to drop.
    pub(super) fn free(&mut self, budget: &mut usize) -> bool {
        let Self::Tree(tree) = self else { return true };
        Arc::get_mut(tree).is_none_or(|tree| tree.root.free(budget) && tree.index.free(budget))
    }

    fn container(kind: Kind, parts: &[&[u8]], entries_text_len: usize) -> Self {
        let mut bytes = Vec::with_capacity(parts.iter().map(|part| part.len()).sum::<usize>() + 5);
        packed::open(&mut bytes, kind);
        parts.iter().for_each(|part| bytes.extend_from_slice(part));
        packed::close(&mut bytes, 0, entries_text_len);
        Self::Packed(bytes.into())
    }

    /// A packed container in which an entry, or nothing, replaces the middle part.
    fn rewritten(old: &[u8], parts: [&[u8]; 3], key: &[u8], value: Option<&Self>) -> Self {
        let (kind, [before, gone, after]) = (packed::kind(old), parts);
        let bytes = match value {
            None => &[][..],
            Some(Self::Packed(bytes))
                if before.len() + key.len() + bytes.len() + after.len() <= CONTAINER_BYTES_MAX =>
            {
                bytes
            }
            Some(value) => {
                let mut leaves = Leaves::default();
                leaves.extend(kind, before);
                leaves.push(key, value);
                leaves.extend(kind, after);
                return Self::from_leaves(kind, leaves);
            }
        };
        let kept = if before.is_empty() && after.is_empty() {
            0
        } else {
            packed::text_len(old) - 1 - packed::entries_text_len(gone)
        };
        let added = packed::entries_text_len(key) + packed::entries_text_len(bytes);
        Self::container(kind, &[before, key, bytes, after], kept + added)
    }

    fn update(&mut self, position: usize, change: &mut dyn FnMut(&mut Self)) {
        let kind = self.json().kind();
        match self {
            Self::Packed(old) => {
                let parts = packed::around(packed::contents(old), kind, position..position + 1);
                let (key, value, _) = packed::split_entry(parts[1], kind);
                let mut value = Json::Packed(value).to_value();
                change(&mut value);
                let new = Self::rewritten(old, parts, key, Some(&value));
                self.assign(new);
            }
            Self::Tree(tree) => {
                unshare(tree).root.update(kind, position, change);
                self.pack_if_small();
            }
        }
    }

    /// Moves a value out of its entry. A clone of it would count as a snapshot's.
    fn take_value(&mut self, position: usize) -> Self {
        let mut taken = Self::plain(Kind::Integer, b"0");
        self.update(position, &mut |value| std::mem::swap(value, &mut taken));
        taken
    }

    /// The caller keeps the index right for the entries that follow.
    fn insert_entry(&mut self, position: usize, key: &[u8], value: &Self) {
        let kind = self.json().kind();
        match self {
            Self::Packed(old) => {
                let parts = packed::around(packed::contents(old), kind, position..position);
                let new = Self::rewritten(old, parts, key, Some(value));
                self.assign(new);
            }
            Self::Tree(tree) => {
                let tree = unshare(tree);
                tree.root.insert(kind, position, key, value);
                if kind == Kind::Object {
                    tree.index.toggle(packed::contents(key), position);
                }
            }
        }
    }

    /// Returns the packed key. The caller keeps the index right for the entries that follow.
    fn remove_key(&mut self, position: usize) -> Vec<u8> {
        let key = self.json().entry(position).map_or_else(Vec::new, |entry| entry.key.to_vec());
        self.remove_entries(position..position + 1);
        if let Self::Tree(tree) = self {
            unshare(tree).index.toggle(packed::contents(&key), position);
        }
        key
    }

    fn remove_entries(&mut self, range: Range<usize>) {
        let kind = self.json().kind();
        match self {
            _ if range.is_empty() => {}
            Self::Packed(old) => {
                let parts = packed::around(packed::contents(old), kind, range);
                let new = Self::rewritten(old, parts, &[], None);
                self.assign(new);
            }
            Self::Tree(tree) => unshare(tree).root.remove(kind, range),
        }
    }

    fn pack_if_small(&mut self) {
        if let Self::Tree(tree) = &*self
            && self.json().text_len() <= TREE_TEXT_MIN
        {
            let mut parts = Vec::new();
            for entry in self.json().entries() {
                let Json::Packed(value) = entry.value else { return };
                parts.extend([entry.key, value]);
            }
            let new = Self::container(tree.kind, &parts, tree.root.text_len);
            self.assign(new);
        }
    }
}

fn unshare(tree: &mut Arc<Tree>) -> &mut Tree {
    unshared::add_if_shared(tree, |_| TREE_BYTES);
    Arc::make_mut(tree)
}

#[cfg(test)]
impl Value {
    /// Checks the totals and the invariants.
    pub(super) fn check(&self) {
        let Self::Tree(tree) = self else { return };
        tree.root.check(tree.kind);
        assert!(self.json().text_len() > TREE_TEXT_MIN);
        let members = self.json().entries().filter(|_| tree.kind == Kind::Object);
        let is_found = |one: &Entry<'_>| {
            self.json().member(one.name()).is_some_and(|found| found.position == one.position)
        };
        assert!(members.clone().all(|one| is_found(&one)));
        assert_eq!(tree.index.check(), members.count());
    }
}
