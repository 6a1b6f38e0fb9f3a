//! Reads RDB values of each type incrementally.
//!
//! A collection is built element by element in its final form, and a long string chunk by chunk. A
//! value of gigabytes is never held twice or parsed twice, and needs no work after its last byte.

use super::chunks::Bytes;
use super::cursor::{Cursor, Length, Stop, damaged};
use super::objects::PartialObject;
use super::stream::PartialStream;
use super::templates::{self, Templates};
use super::version::Version;
use super::{NODE_PACKED, NODE_PLAIN, Problem, kind, legacy, scores};
use crate::entry::INLINE_BYTES_MAX;
use crate::hash::Hash;
use crate::intset::IntSet;
use crate::limits::Limits;
use crate::list::{End, List};
use crate::listpack::{self, Element, declared_len};
use crate::number::parse_i64;
use crate::set::Set;
use crate::sorted_set::SortedSet;
use crate::string::StringValue;
use crate::value::Value;

/// A string of at least this size is read incrementally, as it arrives.
const LONG_BYTES: u64 = 64 << 10;

/// A long string is allocated in full only once about 1/`SEEN_PART` of it has arrived, so a
/// declared length alone never allocates memory.
const SEEN_PART: u64 = 8;

const TWICE: &str = "duplicate hash field";
const BAD_LISTPACK: &str = "a listpack is corrupt";
const BAD_EXPIRY: &str = "invalid expiry of a hash field";

/// A value of which the first bytes were read.
pub(crate) enum Begun {
    Whole(Value),
    Partial(Partial),
}

/// A partially read value.
#[derive(Debug)]
pub(crate) enum Partial {
    Text { bytes: Vec<u8>, left: u64 },
    Elements(Elements),
    Stream(Box<PartialStream>),
    Templated(templates::Values),
    Object(PartialObject),
}

impl Partial {
    /// Reads one chunk. Returns true if it was the last.
    pub(crate) fn step(&mut self, cursor: &mut Cursor<'_>, limits: &Limits) -> Result<bool, Stop> {
        match self {
            Partial::Text { bytes, left } => {
                let chunk = cursor.take_some(*left)?;
                let seen = bytes.len() as u64;
                if seen + chunk.len() as u64 > bytes.capacity() as u64 && seen >= *left / SEEN_PART
                {
                    bytes.reserve_exact(*left as usize);
                }
                bytes.extend_from_slice(chunk);
                *left -= chunk.len() as u64;
                Ok(*left == 0)
            }
            Partial::Elements(elements) => elements.step(cursor, limits),
            Partial::Stream(stream) => stream.step(cursor),
            Partial::Templated(values) => values.step(cursor, limits),
            Partial::Object(object) => object.step(cursor),
        }
    }

    /// Takes the value, once [`Partial::step`] has reported it complete.
    pub(crate) fn take(&mut self) -> Value {
        match self {
            Partial::Text { bytes, .. } => StringValue::raw(std::mem::take(bytes)).into(),
            Partial::Elements(elements) => elements.grown.take(),
            Partial::Stream(stream) => stream.take().into(),
            Partial::Templated(values) => std::mem::replace(&mut values.hash, Hash::new()).into(),
            Partial::Object(object) => object.take().unwrap_or(StringValue::Int(0).into()),
        }
    }
}

/// A collection that is built as it is read. A duplicate field or member means corruption.
#[derive(Debug)]
pub(super) enum Growing {
    List(List),
    Hash(Hash),
    Set(Set),
    SortedSet(SortedSet),
}

impl Growing {
    fn of(code: u8) -> Self {
        match code {
            kind::HASH | kind::HASH_TIMED | kind::HASH_METADATA => Self::Hash(Hash::new()),
            kind::SET => Self::Set(Set::new()),
            kind::SORTED_SET | kind::SORTED_SET_2 => Self::SortedSet(SortedSet::new()),
            _ => Self::List(List::new()),
        }
    }

    fn take(&mut self) -> Value {
        match self {
            Self::List(list) => std::mem::take(list).into(),
            Self::Hash(hash) => std::mem::replace(hash, Hash::new()).into(),
            Self::Set(set) => std::mem::replace(set, Set::new()).into(),
            Self::SortedSet(set) => std::mem::replace(set, SortedSet::new()).into(),
        }
    }
}

/// A partially read collection.
#[derive(Debug)]
pub(crate) struct Elements {
    form: u8,
    left: u64,
    /// What the expiries of hash fields are relative to, in Redis' dialect.
    earliest_ms: u64,
    grown: Growing,
}

/// Starts to read a value of type `code`.
pub(crate) fn begin(
    code: u8,
    from: Version,
    templates: &Templates,
    cursor: &mut Cursor<'_>,
    limits: &Limits,
) -> Result<Begun, Stop> {
    let value = match code {
        kind::STRING => return text(cursor),
        // In later Redis versions this type code means something else.
        kind::HASH_TIMED if !from.is_valkey() => return Err(Stop::Bad(from.refusal(code))),
        kind::HASH_METADATA.. if from.is_valkey() => return Err(Stop::Bad(from.refusal(code))),
        kind::HASH_TEMPLATE_LISTPACK..=kind::HASH_TEMPLATE_ARRAY_REF
            if from.is_redis_since(templates::VERSION) =>
        {
            return templates.begin(code, cursor, limits);
        }
        kind::MODULE => {
            return Ok(Begun::Partial(Partial::Object(PartialObject::of_module(cursor)?)));
        }
        kind::LIST
        | kind::LIST_QUICKLIST
        | kind::LIST_QUICKLIST_2
        | kind::HASH
        | kind::HASH_TIMED
        | kind::HASH_METADATA
        | kind::SET
        | kind::SORTED_SET
        | kind::SORTED_SET_2 => {
            let is_relative = code == kind::HASH_METADATA;
            let earliest_ms = if is_relative { u64::from_le_bytes(cursor.array()?) } else { 0 };
            let left = cursor.length()?;
            if left == 0 {
                return Err(Stop::Bad(Problem::Empty));
            }
            let elements = Elements { form: code, left, earliest_ms, grown: Growing::of(code) };
            return Ok(Begun::Partial(Partial::Elements(elements)));
        }
        kind::STREAM | kind::STREAM_2 | kind::STREAM_3 | kind::STREAM_4 | kind::STREAM_5 => {
            return Ok(Begun::Partial(Partial::Stream(Box::new(PartialStream::new(code)))));
        }
        kind::LIST_ZIPLIST => list(ziplist_elements(cursor)?, limits)?,
        kind::SORTED_SET_ZIPLIST => scores::from_block(&ziplist_elements(cursor)?, limits)?,
        kind::SORTED_SET_LISTPACK => {
            scores::from_block(&listpack_elements(&cursor.block(declared_len)?)?, limits)?
        }
        kind::SET_INTSET => set(&intset_elements(cursor)?, limits)?,
        kind::SET_LISTPACK => set(&listpack_elements(&cursor.block(declared_len)?)?, limits)?,
        kind::HASH_ZIPMAP => hash(&made(legacy::zipmap(&cursor.block(|_| None)?))?, TWICE, limits)?,
        kind::HASH_ZIPLIST => hash(&ziplist_elements(cursor)?, TWICE, limits)?,
        kind::HASH_LISTPACK => {
            let twice = "a hash is a listpack with dup elements";
            hash(&listpack_elements(&cursor.block(declared_len)?)?, twice, limits)?
        }
        kind::HASH_LISTPACK_EX => {
            cursor.take(8)?;
            timed_hash(&listpack_elements(&cursor.block(declared_len)?)?, limits)?
        }
        other => {
            let object = PartialObject::of_native(other).ok_or(Stop::Bad(from.refusal(other)))?;
            return Ok(Begun::Partial(Partial::Object(object)));
        }
    };
    Ok(Begun::Whole(value))
}

/// A string; a compressed one can only be read as a whole.
fn text(cursor: &mut Cursor<'_>) -> Result<Begun, Stop> {
    let mut ahead = cursor.clone();
    if let Length::Plain(left) = ahead.length_or_special()?
        && left >= LONG_BYTES
    {
        *cursor = ahead;
        return Ok(Begun::Partial(Partial::Text { bytes: Vec::new(), left }));
    }
    let bytes = cursor.owned(0)?;
    let is_long = bytes.len() as u64 >= LONG_BYTES;
    // Reuse the buffer of a string that is too long to inline, if it has no spare capacity.
    let fits = bytes.len() > INLINE_BYTES_MAX && bytes.capacity() == bytes.len();
    let string = if is_long || fits { StringValue::raw(bytes) } else { StringValue::new(&bytes) };
    Ok(Begun::Whole(string.into()))
}

impl Elements {
    /// Reads one element; true when that was the last one.
    fn step(&mut self, cursor: &mut Cursor<'_>, limits: &Limits) -> Result<bool, Stop> {
        match &mut self.grown {
            Growing::SortedSet(set) => {
                let member = cursor.lend()?;
                let score = match self.form {
                    kind::SORTED_SET => scores::score_of_text(cursor)?,
                    _ => f64::from_le_bytes(cursor.array()?),
                };
                scores::add(set, &member, score, limits)?;
            }
            Growing::Hash(hash) if self.form == kind::HASH_METADATA => {
                let distance = cursor.length()?.checked_sub(1);
                let (field, value) = (cursor.lend()?, cursor.lend()?);
                let at_ms = distance.map(|ms| i64::try_from(self.earliest_ms.saturating_add(ms)));
                let Ok(at_ms) = at_ms.transpose() else { return damaged(BAD_EXPIRY) };
                add_field(hash, &field, &value, at_ms, limits)?;
            }
            Growing::Hash(hash) => {
                let (field, value) = (cursor.lend()?, cursor.lend()?);
                // -1 means no expiry.
                let is_timed = self.form == kind::HASH_TIMED;
                let at_ms = if is_timed { i64::from_le_bytes(cursor.array()?) } else { -1 };
                add_field(hash, &field, &value, (at_ms >= 0).then_some(at_ms), limits)?;
            }
            Growing::Set(set) => add_member(set, &cursor.lend()?, limits)?,
            Growing::List(list) => add_node(list, self.form, cursor, limits)?,
        }
        self.left -= 1;
        let is_empty = matches!(&self.grown, Growing::List(list) if list.is_empty());
        if self.left == 0 && is_empty {
            return Err(Stop::Bad(Problem::Empty));
        }
        Ok(self.left == 0)
    }
}

/// Adds a node of a list, which is a single element in the oldest form.
fn add_node(
    list: &mut List,
    form: u8,
    cursor: &mut Cursor<'_>,
    limits: &Limits,
) -> Result<(), Stop> {
    match form {
        kind::LIST_QUICKLIST => list.extend(ziplist_elements(cursor)?, limits),
        kind::LIST_QUICKLIST_2 => {
            let container = cursor.length()?;
            let node = cursor.lend()?;
            match container {
                NODE_PLAIN if node.is_empty() => return damaged("empty quicklist node"),
                NODE_PLAIN => list.push(End::Right, &node, limits),
                NODE_PACKED => add_packed(list, &node, limits)?,
                _ => return damaged("unknown quicklist node type"),
            }
        }
        _ => list.push(End::Right, &cursor.lend()?, limits),
    }
    Ok(())
}

/// The elements are not collected, because that would take many times the size of a large node.
fn add_packed(list: &mut List, node: &[u8], limits: &Limits) -> Result<(), Stop> {
    let (elements, mut result) = (listpack::read(node).or(damaged(BAD_LISTPACK))?, Ok(()));
    let elements = elements.map_while(|it| it.inspect_err(|_| result = Err(())).ok());
    list.extend(elements.map(Element::text), limits);
    result.or(damaged(BAD_LISTPACK))
}

fn add_member(set: &mut Set, member: &[u8], limits: &Limits) -> Result<(), Stop> {
    if set.insert(member, limits) { Ok(()) } else { damaged("duplicate set member") }
}

fn list(elements: Vec<Bytes<'_>>, limits: &Limits) -> Result<Value, Stop> {
    let mut list = List::new();
    list.extend(elements, limits);
    if list.is_empty() { Err(Stop::Bad(Problem::Empty)) } else { Ok(list.into()) }
}

fn set(elements: &[Bytes<'_>], limits: &Limits) -> Result<Value, Stop> {
    let mut set = Set::new();
    elements.iter().try_for_each(|member| add_member(&mut set, member, limits))?;
    if set.is_empty() { Err(Stop::Bad(Problem::Empty)) } else { Ok(set.into()) }
}

/// `twice` is the error text for a duplicate field.
fn hash(elements: &[Bytes<'_>], twice: &'static str, limits: &Limits) -> Result<Value, Stop> {
    if elements.is_empty() {
        return Err(Stop::Bad(Problem::Empty));
    }
    let (pairs, rest) = elements.as_chunks::<2>();
    if !rest.is_empty() {
        return damaged("a hash has a field without a value");
    }
    let mut hash = Hash::new();
    for [field, value] in pairs {
        if !hash.set(field, value, limits) {
            return damaged(twice);
        }
    }
    Ok(hash.into())
}

/// From field, value and expiry in turn. An expiry of 0 means none.
fn timed_hash(elements: &[Bytes<'_>], limits: &Limits) -> Result<Value, Stop> {
    let (triples, []) = elements.as_chunks::<3>() else {
        return damaged("a hash has an incomplete field");
    };
    let mut hash = Hash::new();
    for [field, value, at_ms] in triples {
        let Some(at_ms @ 0..) = parse_i64(at_ms) else { return damaged(BAD_EXPIRY) };
        add_field(&mut hash, field, value, (at_ms > 0).then_some(at_ms), limits)?;
    }
    if hash.is_empty() { Err(Stop::Bad(Problem::Empty)) } else { Ok(hash.into()) }
}

pub(super) fn add_field(
    hash: &mut Hash,
    field: &[u8],
    value: &[u8],
    at_ms: Option<i64>,
    limits: &Limits,
) -> Result<(), Stop> {
    if !hash.set(field, value, limits) {
        return damaged(TWICE);
    }
    if at_ms.is_some() {
        hash.set_expiry(field, at_ms, limits);
    }
    Ok(())
}

/// The elements of a block in a legacy format.
fn made(elements: Result<Vec<Vec<u8>>, Problem>) -> Result<Vec<Bytes<'static>>, Stop> {
    Ok(elements.map_err(Stop::Bad)?.into_iter().map(Bytes::Made).collect())
}

fn ziplist_elements(cursor: &mut Cursor<'_>) -> Result<Vec<Bytes<'static>>, Stop> {
    made(legacy::ziplist(&cursor.block(legacy::ziplist_len)?))
}

fn intset_elements(cursor: &mut Cursor<'_>) -> Result<Vec<Bytes<'static>>, Stop> {
    let block = cursor.block(IntSet::declared_len)?;
    let numbers = IntSet::read(&block).or(damaged("an intset is corrupt"))?;
    Ok(numbers.iter().map(|number| Bytes::Lent(Element::Integer(number).text())).collect())
}

pub(super) fn listpack_elements(bytes: &[u8]) -> Result<Vec<Bytes<'_>>, Stop> {
    let lent = |element| Bytes::Lent(Element::text(element));
    let elements = listpack::read(bytes).and_then(|all| all.map(|it| it.map(lent)).collect());
    elements.or(damaged(BAD_LISTPACK))
}
