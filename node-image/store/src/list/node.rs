//! A list node: a run of elements, plain or compressed.
//!
//! ```text
//!   open     a block whose elements can be read and changed, see `block.rs`
//!   packed   the same block compressed with LZF, decompressed on demand
//! ```
//!
//! [`super`] decides which nodes to compress (`list-compress-depth`).

use std::borrow::Cow;
use std::sync::Arc;

use holdfast_wire::resp::reply::SHARED_BYTES_MIN;
use holdfast_wire::resp::shared::Shared;

use super::block::{self, Block};
use crate::entry::allocated;
use crate::limits::Limits;
use crate::lzf::{Compressor, decompress};

/// The maximum elements per node, which bounds the search within a node.
const NODE_ELEMENTS_MAX: usize = 1024;

/// A smaller node is not worth compressing, as in Redis.
const PACKED_FROM_BYTES: usize = 48;

/// The minimum that compression must save.
const PACKING_SAVES_BYTES: usize = 8;

#[derive(Clone, Debug)]
enum Form {
    Open(Block),
    Packed { lzf: Box<[u8]>, plain_bytes: u32, count: u32 },
}

/// See the module documentation.
#[derive(Clone, Debug)]
pub(super) struct Node(Form);

impl Default for Node {
    fn default() -> Self {
        Self(Form::Open(Block::default()))
    }
}

impl AsRef<[u8]> for Node {
    fn as_ref(&self) -> &[u8] {
        self.open_bytes().unwrap_or_default()
    }
}

impl Node {
    pub(super) fn of(row: Block) -> Self {
        Self(Form::Open(row))
    }

    /// How many elements it has.
    pub(super) fn len(&self) -> usize {
        match &self.0 {
            Form::Open(row) => row.len(),
            Form::Packed { count, .. } => *count as usize,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The uncompressed size of the elements and their lengths.
    pub(super) fn bytes(&self) -> usize {
        match &self.0 {
            Form::Open(row) => row.as_bytes().len(),
            Form::Packed { plain_bytes, .. } => *plain_bytes as usize,
        }
    }

    /// The bytes of an uncompressed node.
    pub(super) fn open_bytes(&self) -> Option<&[u8]> {
        match &self.0 {
            Form::Open(row) => Some(row.as_bytes()),
            Form::Packed { .. } => None,
        }
    }

    /// Its only element, if that is large, for replies that share it.
    pub(super) fn lent(self: &Arc<Self>) -> Option<Shared> {
        let Form::Open(row) = &self.0 else { return None };
        let element = row.only_element().filter(|element| element.len() >= SHARED_BYTES_MIN)?;
        Some(Shared::part(Arc::clone(self), element))
    }

    /// Bytes on the heap.
    pub(super) fn heap_bytes(&self) -> usize {
        match &self.0 {
            Form::Open(row) => row.heap_bytes(),
            Form::Packed { lzf, .. } => allocated(lzf.len()),
        }
    }

    pub(super) fn is_packed(&self) -> bool {
        matches!(self.0, Form::Packed { .. })
    }

    pub(super) fn has_room(&self, more: usize, limits: &Limits) -> bool {
        let plain = limits.list_plain_from_bytes;
        // A large element has a node to itself.
        let is_plain = self.len() == 1
            && self.bytes() >= plain
            && self.elements().any(|element| element.len() >= plain);
        if self.len() >= NODE_ELEMENTS_MAX || more >= plain || is_plain {
            return false;
        }
        let bytes = self.bytes() + block::entry_bytes(more);
        match limits.list_max_listpack_size {
            // As in Redis, a size limit still applies when the limit is an element count.
            count @ 1.. => self.len() < count as usize && bytes <= node_bytes_max(-2),
            size => bytes <= node_bytes_max(size),
        }
    }

    /// Compresses the node, if that saves space.
    pub(super) fn pack(&mut self) {
        let Form::Open(row) = &self.0 else { return };
        let plain = row.as_bytes();
        if plain.len() < PACKED_FROM_BYTES {
            return;
        }
        let length_max = plain.len() - PACKING_SAVES_BYTES;
        if let Some(lzf) = Compressor::default().compress(plain, length_max) {
            let (plain_bytes, count) = (plain.len() as u32, row.len() as u32);
            self.0 = Form::Packed { lzf: lzf.into(), plain_bytes, count };
        }
    }

    /// Releases spare capacity, when no more elements are expected soon.
    pub(super) fn trim(&mut self) {
        if let Form::Open(row) = &mut self.0 {
            row.trim();
        }
    }

    /// Mutable access to the elements. Decompresses the node if necessary.
    pub(super) fn open(&mut self) -> &mut Block {
        if let Form::Packed { lzf, plain_bytes, count } = &self.0 {
            self.0 = Form::Open(unpack(lzf, *plain_bytes, *count));
        }
        match &mut self.0 {
            Form::Open(row) => row,
            Form::Packed { .. } => unreachable!("it was opened above"),
        }
    }

    /// The elements from an index on.
    pub(super) fn elements_from(&self, index: usize) -> Elements<'_> {
        match &self.0 {
            Form::Open(row) => Elements::Lent(row.iter_from(index)),
            Form::Packed { lzf, plain_bytes, count } => {
                let row = unpack(lzf, *plain_bytes, *count);
                let elements: Vec<Vec<u8>> = row.iter_from(index).map(<[u8]>::to_vec).collect();
                Elements::Given(elements.into_iter())
            }
        }
    }

    pub(super) fn elements(&self) -> Elements<'_> {
        self.elements_from(0)
    }
}

/// The bytes of a node for a negative `list-max-listpack-size`.
pub(super) fn node_bytes_max(size: i32) -> usize {
    match size {
        -1 => 4 << 10,
        -3 => 16 << 10,
        -4 => 32 << 10,
        ..=-5 => 64 << 10,
        _ => 8 << 10,
    }
}

/// Decompresses the output of [`Node::pack`]. This process produced it, so it cannot be corrupt.
fn unpack(lzf: &[u8], plain_bytes: u32, count: u32) -> Block {
    Block::of(decompress(lzf, plain_bytes as usize).unwrap_or_default(), count as usize)
}

/// Elements borrowed from an uncompressed node, or copied from a compressed one.
#[derive(Debug)]
pub(super) enum Elements<'a> {
    Lent(block::Iter<'a>),
    Given(std::vec::IntoIter<Vec<u8>>),
}

impl<'a> Iterator for Elements<'a> {
    type Item = Cow<'a, [u8]>;

    fn next(&mut self) -> Option<Self::Item> {
        match self {
            Self::Lent(elements) => elements.next().map(Cow::Borrowed),
            Self::Given(elements) => elements.next().map(Cow::Owned),
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        match self {
            Self::Lent(elements) => elements.size_hint(),
            Self::Given(elements) => elements.size_hint(),
        }
    }
}

impl DoubleEndedIterator for Elements<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        match self {
            Self::Lent(elements) => elements.next_back().map(Cow::Borrowed),
            Self::Given(elements) => elements.next_back().map(Cow::Owned),
        }
    }
}

impl ExactSizeIterator for Elements<'_> {}
