//! [`Value`]: what a key holds.
//!
//! Cloning a large value is cheap. Large collections consist of reference-counted nodes and
//! segments: a clone shares them all, and a write copies only the node that it touches. Snapshots
//! and COPY rely on this.

use holdfast_types::Object;

use crate::{
    hash::Hash, list::List, set::Set, sorted_set::SortedSet, stream::Stream, string::StringValue,
    table::keys::prefetch,
};

/// The encoding that OBJECT ENCODING reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Encoding {
    /// A string that is kept as a number.
    Int,
    /// A short string that has never been changed in place.
    Embstr,
    /// Any other string.
    Raw,
    /// A list.
    Quicklist,
    /// A small hash, set or sorted set.
    Listpack,
    /// A large hash or set.
    Hashtable,
    /// A set of numbers.
    Intset,
    /// A large sorted set. The name is that of the corresponding Redis structure.
    Skiplist,
    /// A stream.
    Stream,
}

impl Encoding {
    /// The name in replies.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Int => "int",
            Self::Embstr => "embstr",
            Self::Raw => "raw",
            Self::Quicklist => "quicklist",
            Self::Listpack => "listpack",
            Self::Hashtable => "hashtable",
            Self::Intset => "intset",
            Self::Skiplist => "skiplist",
            Self::Stream => "stream",
        }
    }
}

/// The type of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ValueType {
    /// Bytes or a number.
    String,
    /// A sequence of strings.
    List,
    /// Fields with values.
    Hash,
    /// Members, each once.
    Set,
    /// Members with scores.
    SortedSet,
    /// A log of entries.
    Stream,
    /// One of [`holdfast_types::TYPES`].
    Object,
}

impl ValueType {
    /// The name in replies of TYPE and in SCAN's TYPE option. For an object, that is
    /// [`Value::type_name`].
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::String => "string",
            Self::List => "list",
            Self::Hash => "hash",
            Self::Set => "set",
            Self::SortedSet => "zset",
            Self::Stream => "stream",
            Self::Object => "object",
        }
    }
}

/// What a key holds.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// Bytes or a number.
    String(StringValue),
    /// A sequence of strings.
    List(Box<List>),
    /// Fields with values.
    Hash(Box<Hash>),
    /// Members, each once.
    Set(Box<Set>),
    /// Members with scores.
    SortedSet(Box<SortedSet>),
    /// A log of entries.
    Stream(Box<Stream>),
    /// One of [`holdfast_types::TYPES`].
    Object(Box<dyn Object>),
}

// Every entry of a collection has room for one.
const _: () = assert!(size_of::<Value>() == 24);

impl Value {
    /// Its type.
    pub(crate) fn value_type(&self) -> ValueType {
        match self {
            Self::String(_) => ValueType::String,
            Self::List(_) => ValueType::List,
            Self::Hash(_) => ValueType::Hash,
            Self::Set(_) => ValueType::Set,
            Self::SortedSet(_) => ValueType::SortedSet,
            Self::Stream(_) => ValueType::Stream,
            Self::Object(_) => ValueType::Object,
        }
    }

    /// The reply of TYPE.
    pub fn type_name(&self) -> &'static str {
        match self {
            Self::Object(object) => object.data_type().name,
            _ => self.value_type().name(),
        }
    }

    /// The reply of OBJECT ENCODING.
    pub fn encoding_name(&self, limits: &crate::Limits) -> &'static str {
        match self {
            Self::Object(object) => object.data_type().encoding,
            Self::List(list) if list.fits_one_node(limits) => Encoding::Listpack.name(),
            _ => self.encoding().name(),
        }
    }

    /// The encoding, as Redis 7.0 names it.
    pub(crate) fn encoding(&self) -> Encoding {
        match self {
            Self::String(string) => string.encoding(),
            Self::List(_) => Encoding::Quicklist,
            Self::Hash(hash) => hash.encoding(),
            Self::Set(set) => set.encoding(),
            Self::SortedSet(set) => set.encoding(),
            Self::Stream(_) => Encoding::Stream,
            Self::Object(_) => Encoding::Raw,
        }
    }

    /// The one block of a small collection.
    pub(crate) fn block(&self) -> Option<&[u8]> {
        match self {
            Self::String(_) | Self::Stream(_) | Self::Object(_) => None,
            Self::List(list) => list.only_block().map(|(_, block)| block),
            Self::Hash(hash) => hash.block(),
            Self::Set(set) => set.block(),
            Self::SortedSet(set) => set.block(),
        }
    }

    /// Prefetches the heap data that the value points to.
    pub(crate) fn prefetch(&self) {
        match self {
            Self::String(StringValue::Raw(text)) => prefetch(std::sync::Arc::as_ptr(text).cast()),
            Self::String(_) => {}
            Self::List(list) => prefetch(std::ptr::from_ref(&**list).cast()),
            Self::Hash(hash) => prefetch(std::ptr::from_ref(&**hash).cast()),
            Self::Set(set) => prefetch(std::ptr::from_ref(&**set).cast()),
            Self::SortedSet(set) => prefetch(std::ptr::from_ref(&**set).cast()),
            Self::Stream(stream) => prefetch(std::ptr::from_ref(&**stream).cast()),
            Self::Object(object) => prefetch(std::ptr::from_ref(&**object).cast()),
        }
    }

    /// Prefetches a small collection's block, after `prefetch` has fetched the pointer to it.
    pub(crate) fn prefetch_block(&self) {
        // The hardware prefetcher handles the lines after these.
        const LINE: usize = 64;
        const LINES: usize = 4;
        let Some(block) = self.block() else { return };
        block.chunks(LINE).take(LINES).for_each(|line| prefetch(line.as_ptr()));
        if let Some(last) = block.last() {
            prefetch(last);
        }
    }

    /// An estimate of its memory beyond the entry itself, in bytes; constant time.
    pub fn heap_bytes(&self) -> usize {
        match self {
            Self::String(string) => string.heap_bytes(),
            Self::List(list) => list.heap_bytes(),
            Self::Hash(hash) => hash.heap_bytes(),
            Self::Set(set) => set.heap_bytes(),
            Self::SortedSet(set) => set.heap_bytes(),
            Self::Stream(stream) => stream.heap_bytes(),
            Self::Object(object) => object.heap_bytes(),
        }
    }

    /// Units of work to free the value: 1 for a string, else proportional to its number of parts.
    pub(crate) fn pieces(&self) -> usize {
        match self {
            Self::String(_) => 1,
            Self::List(list) => list.len(),
            Self::Hash(hash) => hash.len(),
            Self::Set(set) => set.len(),
            // Members are freed from the table first, and then from the tree.
            Self::SortedSet(set) => set.len() * 2,
            Self::Stream(stream) => stream.pieces(),
            Self::Object(object) => object.parts(),
        }
    }

    /// Frees part of the value; a list or stream frees at least `chunks` units if it has that many.
    /// Returns the units freed, or 0 when the value is empty.
    pub(crate) fn crumble(&mut self, chunks: usize) -> usize {
        match self {
            Self::String(_) => 0,
            Self::List(list) => list.crumble(chunks),
            Self::Hash(hash) => hash.crumble(),
            Self::Set(set) => set.crumble(),
            Self::SortedSet(set) => set.crumble(),
            Self::Stream(stream) => stream.crumble(chunks),
            Self::Object(object) => object.free_parts(chunks),
        }
    }

    /// Whether it is a collection without elements, which must not stay in the keyspace. A stream
    /// may, so it never is one.
    pub fn is_empty_collection(&self) -> bool {
        match self {
            Self::String(_) | Self::Stream(_) | Self::Object(_) => false,
            Self::List(list) => list.is_empty(),
            Self::Hash(hash) => hash.is_empty(),
            Self::Set(set) => set.is_empty(),
            Self::SortedSet(set) => set.is_empty(),
        }
    }
}

impl From<StringValue> for Value {
    fn from(string: StringValue) -> Self {
        Self::String(string)
    }
}

impl From<List> for Value {
    fn from(list: List) -> Self {
        Self::List(Box::new(list))
    }
}

impl From<SortedSet> for Value {
    fn from(set: SortedSet) -> Self {
        Self::SortedSet(Box::new(set))
    }
}

impl From<Set> for Value {
    fn from(set: Set) -> Self {
        Self::Set(Box::new(set))
    }
}

impl From<Hash> for Value {
    fn from(hash: Hash) -> Self {
        Self::Hash(Box::new(hash))
    }
}

impl From<Stream> for Value {
    fn from(stream: Stream) -> Self {
        Self::Stream(Box::new(stream))
    }
}
