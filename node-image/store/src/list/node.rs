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
use super::codes::Codes;
use crate::entry::allocated;
use crate::limits::Limits;
use crate::listpack::Element;
use crate::lzf::{Compressor, decompress};
use crate::number::IntText;

/// The maximum elements per node, which bounds the search within a node.
const NODE_ELEMENTS_MAX: usize = 2048;

/// A smaller node is not worth compressing, as in Redis.
const PACKED_FROM_BYTES: usize = 48;

/// The minimum that compression must save.
const PACKING_SAVES_BYTES: usize = 8;

#[derive(Clone, Debug)]
enum Form {
    Open(Block),
    /// The last byte of `lzf` is the block's [`Codes`]. A field would enlarge every node.
    Packed {
        lzf: Box<[u8]>,
        plain_bytes: u32,
        count: u16,
        saved_bytes: u16,
    },
}

/// See the module documentation.
#[derive(Clone, Debug)]
pub(super) struct Node(Form);

const _: () = assert!(size_of::<Node>() == 32);

impl Default for Node {
    fn default() -> Self {
        Self(Form::Open(Block::default()))
    }
}

impl AsRef<[u8]> for Node {
    fn as_ref(&self) -> &[u8] {
        self.open_block().map_or_default(Block::as_bytes)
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
            Form::Packed { count, .. } => usize::from(*count),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The size that `list-max-listpack-size` limits: that of the elements as text, with a link on
    /// both sides of each. It decides where nodes end in RDB files, and what OBJECT ENCODING says.
    pub(super) fn bytes(&self) -> usize {
        let (stored, saved) = match &self.0 {
            Form::Open(row) => (row.as_bytes().len(), row.saved_bytes()),
            Form::Packed { plain_bytes, saved_bytes, .. } => (*plain_bytes as usize, *saved_bytes),
        };
        stored + usize::from(saved) + 1
    }

    /// The block of an uncompressed node.
    pub(super) fn open_block(&self) -> Option<&Block> {
        match &self.0 {
            Form::Open(row) => Some(row),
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
            && self.elements().any(|element| element.into_text().len() >= plain);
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
        if let Some(mut lzf) = Compressor::default().compress(plain, length_max) {
            let (plain_bytes, count) = (plain.len() as u32, row.len() as u16);
            let saved_bytes = row.saved_bytes();
            lzf.push(row.codes().0);
            self.0 = Form::Packed { lzf: lzf.as_slice().into(), plain_bytes, count, saved_bytes };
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
        if let Form::Packed { lzf, plain_bytes, .. } = &self.0 {
            self.0 = Form::Open(unpack(lzf, *plain_bytes));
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
            Form::Packed { lzf, plain_bytes, .. } => {
                let row = unpack(lzf, *plain_bytes);
                let elements: Vec<_> = row.iter_from(index).map(Stored::copied).collect();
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
fn unpack(lzf: &[u8], plain_bytes: u32) -> Block {
    let Some((codes, lzf)) = lzf.split_last() else { return Block::default() };
    Block::of(decompress(lzf, plain_bytes as usize).unwrap_or_default(), Codes(*codes))
}

/// An element as it is stored, so that a number is formatted only where its text is needed.
#[derive(Debug)]
pub(crate) enum Stored<'a> {
    /// Any element, even a number.
    Text(Cow<'a, [u8]>),
    /// A canonical integer.
    Number(i64),
}

impl<'a> Stored<'a> {
    fn borrowed(element: Element<'a>) -> Self {
        match element {
            Element::Bytes(text) => Self::Text(Cow::Borrowed(text)),
            Element::Integer(number) => Self::Number(number),
        }
    }

    fn copied(element: Element<'_>) -> Self {
        match element {
            Element::Bytes(text) => Self::Text(Cow::Owned(text.to_vec())),
            Element::Integer(number) => Self::Number(number),
        }
    }

    /// Its text, which is allocated for a number.
    #[inline]
    pub(crate) fn into_text(self) -> Cow<'a, [u8]> {
        match self {
            Self::Text(text) => text,
            Self::Number(number) => Cow::Owned(IntText::new(number).to_vec()),
        }
    }

    /// Whether it equals a text, whose value as a canonical integer is given.
    #[inline]
    pub(super) fn is(&self, text: &[u8], number: Option<i64>) -> bool {
        match self {
            Self::Text(kept) => **kept == *text,
            Self::Number(kept) => Some(*kept) == number,
        }
    }
}

/// Elements borrowed from an uncompressed node, or copied from a compressed one.
#[derive(Debug)]
pub(super) enum Elements<'a> {
    Lent(block::Iter<'a>),
    Given(std::vec::IntoIter<Stored<'a>>),
}

impl<'a> Iterator for Elements<'a> {
    type Item = Stored<'a>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        match self {
            Self::Lent(elements) => elements.next().map(Stored::borrowed),
            Self::Given(elements) => elements.next(),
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
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        match self {
            Self::Lent(elements) => elements.next_back().map(Stored::borrowed),
            Self::Given(elements) => elements.next_back(),
        }
    }
}

impl ExactSizeIterator for Elements<'_> {}
