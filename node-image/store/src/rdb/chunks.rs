//! Splits a value into small chunks, in RDB order.
//!
//! A large value is never serialised as a whole. [`super::Writer::go_on`] takes chunks until its
//! buffer is full enough, and resumes once the buffer has been drained. Counts that precede the
//! data, such as a list's number of nodes, are computed first. List nodes keep their boundaries, as
//! in Redis.

use std::iter::once;
use std::ops::Deref;

use super::format::REDIS_FIELD_EXPIRY_MS_MAX;
use super::{NODE_PACKED, NODE_PLAIN, WriterOptions, kind, objects, stream};
use crate::hash::Hash;
use crate::list::{List, Stored};
use crate::listpack::{Builder, Element, is_disputed};
use crate::number::{IntText, STACK_TEXT_MAX};
use crate::set::Set;
use crate::sorted_set::SortedSet;
use crate::string::Text;
use crate::value::{Encoding, Value};

/// The bytes of a string: borrowed from a value or a snapshot, or built from one.
pub(super) enum Bytes<'a> {
    Lent(Text<'a>),
    Made(Vec<u8>),
}

impl Bytes<'_> {
    pub(super) fn into_vec(self) -> Vec<u8> {
        match self {
            Self::Lent(text) => text.to_vec(),
            Self::Made(bytes) => bytes,
        }
    }
}

impl Deref for Bytes<'_> {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Lent(text) => text,
            Self::Made(bytes) => bytes,
        }
    }
}

/// A chunk of a value.
pub(super) enum Chunk<'a> {
    /// A number, such as that of the elements that follow.
    Length(u64),
    /// A string.
    Text(Bytes<'a>),
    /// A score or a time.
    PackedElement([u8; 8]),
    /// The id of a stream's entry.
    Id([u8; 16]),
    /// Bytes without a length.
    Raw(Bytes<'a>),
}

impl<'a> Chunk<'a> {
    pub(super) fn text(text: Text<'a>) -> Self {
        Self::Text(Bytes::Lent(text))
    }

    pub(super) fn made(bytes: Vec<u8>) -> Self {
        Self::Text(Bytes::Made(bytes))
    }
}

/// The remaining chunks of a value.
pub(super) enum Chunks<'a> {
    /// Most values are a single chunk.
    One(Option<Chunk<'a>>),
    Block(Box<dyn Iterator<Item = Chunk<'a>> + 'a>),
}

impl<'a> Iterator for Chunks<'a> {
    type Item = Chunk<'a>;

    fn next(&mut self) -> Option<Chunk<'a>> {
        match self {
            Self::One(chunk) => chunk.take(),
            Self::Block(chunks) => chunks.next(),
        }
    }
}

impl<'a> Chunks<'a> {
    fn one(text: Text<'a>) -> Self {
        Self::One(Some(Chunk::text(text)))
    }

    fn row(chunks: impl Iterator<Item = Chunk<'a>> + 'a) -> Self {
        Self::Block(Box::new(chunks))
    }

    /// All chunks of a value.
    pub(super) fn of(value: &'a Value, options: WriterOptions) -> Self {
        match value {
            Value::String(string) => Self::one(string.text()),
            Value::List(list) => Self::row(of_list(list, options.list_plain_from_bytes)),
            Value::Hash(hash) => match hash.to_listpack().filter(|_| !is_misread(value)) {
                Some(block) => Self::One(Some(Chunk::made(block))),
                None if kind_of(value, options) == kind::HASH_METADATA => {
                    Self::row(of_redis_hash(hash))
                }
                None => Self::row(of_hash(hash)),
            },
            Value::Set(set) => match set.as_intset() {
                Some(numbers) => Self::one(Text::Bytes(numbers.as_bytes())),
                None => Self::row(of_set(set)),
            },
            Value::SortedSet(set) => match set.to_listpack().filter(|_| !is_misread(value)) {
                Some(block) => Self::One(Some(Chunk::made(block))),
                None => Self::row(of_sorted_set(set)),
            },
            Value::Stream(stream) => Self::row(stream::chunks(stream)),
            Value::Object(object) => Self::row(objects::chunks(object.as_ref())),
        }
    }
}

/// The RDB type that a value is written as. A set of integers is an intset. The RDB version that we
/// write has no listpack encoding for sets.
pub(super) fn kind_of(value: &Value, options: WriterOptions) -> u8 {
    match value {
        Value::String(_) => kind::STRING,
        Value::List(_) => kind::LIST_QUICKLIST_2,
        Value::Hash(hash) if hash.encoding() == Encoding::Listpack && !is_misread(value) => {
            kind::HASH_LISTPACK
        }
        Value::Hash(hash) if hash.expiring() > 0 => options.timed_kind(),
        Value::Hash(_) => kind::HASH,
        Value::Set(set) if set.as_intset().is_some() => kind::SET_INTSET,
        Value::Set(_) => kind::SET,
        Value::SortedSet(set) if set.is_small() && !is_misread(value) => kind::SORTED_SET_LISTPACK,
        Value::SortedSet(_) => kind::SORTED_SET_2,
        Value::Stream(stream) if stream.is_extended() => kind::STREAM_5,
        Value::Stream(_) => kind::STREAM_2,
        Value::Object(object) => objects::kind_of(object.as_ref()),
    }
}

/// True for a small collection that some servers would misread as a listpack.
fn is_misread(value: &Value) -> bool {
    // Below the shortest such element.
    const SAFE_BYTES: usize = 16_000;
    let is_bad = |text: Text<'_>| is_disputed(text.len() + 5);
    match value {
        Value::Hash(hash) if hash.heap_bytes() > SAFE_BYTES => {
            hash.iter_timed().any(|(name, value, _)| is_bad(name) || is_bad(value))
        }
        Value::SortedSet(set) if set.heap_bytes() > SAFE_BYTES => {
            set.iter().any(|(member, _)| is_bad(member))
        }
        _ => false,
    }
}

fn of_list(list: &List, plain_from_bytes: usize) -> impl Iterator<Item = Chunk<'_>> {
    let count: usize = list.stored_nodes().map(|node| count_nodes(node, plain_from_bytes)).sum();
    let nodes = list.stored_nodes().flat_map(move |node| nodes_of(node, plain_from_bytes));
    once(Chunk::Length(count as u64)).chain(nodes)
}

/// True if a list element is written outside a listpack. 5 bytes is the header of a long entry.
fn is_plain(element: &Stored<'_>, plain_from_bytes: usize) -> bool {
    match element {
        Stored::Text(text) => text.len() >= plain_from_bytes || is_disputed(text.len() + 5),
        Stored::Number(number) => {
            plain_from_bytes <= STACK_TEXT_MAX && IntText::new(*number).len() >= plain_from_bytes
        }
    }
}

/// The number of RDB nodes for an in-memory node: one, unless it has very large elements.
fn count_nodes<'a>(node: impl Iterator<Item = Stored<'a>>, plain_from_bytes: usize) -> usize {
    let (mut count, mut is_open) = (0, false);
    for element in node {
        let is_plain = is_plain(&element, plain_from_bytes);
        count += usize::from(is_plain || !is_open);
        is_open = !is_plain;
    }
    count
}

fn nodes_of<'a>(node: impl Iterator<Item = Stored<'a>>, plain_from_bytes: usize) -> Vec<Chunk<'a>> {
    fn close(open: &mut Builder, chunks: &mut Vec<Chunk<'_>>) {
        if open.count() > 0 {
            let block = std::mem::take(open).finish();
            chunks.extend([Chunk::Length(NODE_PACKED), Chunk::made(block)]);
        }
    }
    let (mut chunks, mut open) = (Vec::new(), Builder::default());
    for element in node {
        if !is_plain(&element, plain_from_bytes) {
            match element {
                Stored::Text(text) => open.push(&text),
                Stored::Number(number) => open.push_element(Element::Integer(number)),
            }
            continue;
        }
        close(&mut open, &mut chunks);
        chunks.extend([Chunk::Length(NODE_PLAIN), Chunk::made(element.into_text().into_owned())]);
    }
    close(&mut open, &mut chunks);
    chunks
}

fn of_hash(hash: &Hash) -> impl Iterator<Item = Chunk<'_>> {
    let is_timed = hash.expiring() > 0;
    let fields = hash.iter_timed().flat_map(move |(name, value, expiry_ms)| {
        let expiry = is_timed.then(|| Chunk::PackedElement(expiry_ms.unwrap_or(-1).to_le_bytes()));
        [Chunk::text(name), Chunk::text(value)].into_iter().chain(expiry)
    });
    once(Chunk::Length(hash.len() as u64)).chain(fields)
}

/// A field's distance is 0 without an expiry, and 1 for the earliest expiry.
fn of_redis_hash(hash: &Hash) -> impl Iterator<Item = Chunk<'_>> {
    let clamped = |at_ms: i64| at_ms.clamp(1, REDIS_FIELD_EXPIRY_MS_MAX);
    let earliest_ms = hash.iter_timed().filter_map(|(.., at_ms)| at_ms).min().map_or(1, clamped);
    let fields = hash.iter_timed().flat_map(move |(name, value, at_ms)| {
        let distance = at_ms.map_or(0, |at_ms| clamped(at_ms) - earliest_ms + 1);
        [Chunk::Length(distance as u64), Chunk::text(name), Chunk::text(value)]
    });
    let head = [Chunk::PackedElement(earliest_ms.to_le_bytes()), Chunk::Length(hash.len() as u64)];
    head.into_iter().chain(fields)
}

fn of_set(set: &Set) -> impl Iterator<Item = Chunk<'_>> {
    once(Chunk::Length(set.len() as u64)).chain(set.iter().map(Chunk::text))
}

/// In descending order of score, so that a loader inserts each member at the front.
fn of_sorted_set(set: &SortedSet) -> impl Iterator<Item = Chunk<'_>> {
    let members = set.iter().rev();
    let members = members.flat_map(|(member, score)| {
        [Chunk::text(member), Chunk::PackedElement(score.to_le_bytes())]
    });
    once(Chunk::Length(set.len() as u64)).chain(members)
}
