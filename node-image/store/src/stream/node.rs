//! A stream node: a run of entries in the layout of RDB files.
//!
//! ```text
//!   listpack: live | deleted | fields | field ... | 0 |  entry  entry ...
//!   entry:    flags | ms - base.ms | seq - base.seq | [fields, field ...] value ... | elements
//! ```
//!
//! The base is the node's key in its stream. An entry with the same fields as the node's first
//! entry omits their names. In memory, elements lack a listpack's trailing lengths, and the
//! header's counters are fields. Deleting an entry only sets a flag, which changes one byte.
//!
//! A full node would waste up to a fifth of its size class. So its first entries move to the block
//! of the field names, as many as make both blocks fit their classes best. An *offset* counts
//! through both blocks.
//!
//! Invariants: ids increase; every byte was encoded by `listpack.rs`, so decoding cannot fail. If
//! it fails anyway, the entries end there.

use super::id::StreamId;
use crate::listpack::{
    self, Builder, Damaged, EMPTY_BYTES, Element, Elements, entry_bytes, head_of,
};
use crate::{heap, unshared};

const DELETED: u8 = 1;
const SAME_FIELDS: u8 = 2;

/// A run of entries.
#[derive(Debug)]
pub struct Node {
    /// The fields of the first entry, as elements. Whole entries may follow.
    front: Box<[u8]>,
    fields_bytes: usize,
    field_count: usize,
    /// The remaining entries.
    entries: Vec<u8>,
    /// The size of the fields and entries in a listpack.
    rows_bytes: usize,
    pub(super) live: u64,
    pub(super) deleted: u64,
    pub(super) last_id: StreamId,
}

impl Clone for Node {
    fn clone(&self) -> Self {
        unshared::add(self.bytes());
        Self { front: self.front.clone(), entries: heap::copy(&self.entries), ..*self }
    }
}

/// Nodes are equal however their entries are divided between the blocks.
impl PartialEq for Node {
    fn eq(&self, other: &Self) -> bool {
        (self.fields_bytes, self.last_id) == (other.fields_bytes, other.last_id)
            && self.front.iter().chain(&self.entries).eq(other.front.iter().chain(&other.entries))
    }
}

impl Eq for Node {}

/// An entry of a stream.
#[derive(Clone, Copy, Debug)]
pub struct Entry<'a> {
    /// Its id.
    pub id: StreamId,
    node: &'a Node,
    start: usize,
    /// Begins with its fields, or with its values if it shares the node's field names.
    body: &'a [u8],
    field_count: usize,
    flags: u8,
}

impl<'a> Entry<'a> {
    /// How many fields it has.
    pub fn len(&self) -> usize {
        self.field_count
    }

    pub(super) fn is_deleted(&self) -> bool {
        self.flags & DELETED != 0
    }

    /// Its fields with their values.
    pub fn fields(&self) -> impl Iterator<Item = (Element<'a>, Element<'a>)> + use<'a> {
        let (node, body) = (self.node, self.body);
        let (mut at, mut head_at) = (0, 0);
        let same = self.flags & SAME_FIELDS != 0;
        (0..self.field_count).map_while(move |_| {
            let field = if same {
                let (field, next) = element_at(&node.front, head_at)?;
                head_at = next;
                field
            } else {
                let (field, next) = element_at(body, at)?;
                at = next;
                field
            };
            let (value, next) = element_at(body, at)?;
            at = next;
            Some((field, value))
        })
    }
}

impl Node {
    /// An empty node with these field names. `fields` alternates fields and values.
    pub(super) fn new(fields: &[&[u8]]) -> Self {
        let mut row = Vec::new();
        for field in fields.iter().step_by(2) {
            write_entry(&mut row, Element::of(field));
        }
        Self::with_fields(row, fields.len() / 2)
    }

    fn with_fields(row: Vec<u8>, field_count: usize) -> Self {
        Self {
            front: row.as_slice().into(),
            fields_bytes: row.len(),
            field_count,
            entries: Vec::new(),
            rows_bytes: elements_of(&row).map(entry_bytes).sum(),
            live: 0,
            deleted: 0,
            last_id: StreamId::MIN,
        }
    }

    /// The heap size in bytes.
    pub(super) fn bytes(&self) -> usize {
        heap::shared(size_of::<Self>())
            + heap::block(self.front.len())
            + heap::block(self.entries.capacity())
    }

    /// Releases spare capacity, once no more entries will be appended.
    pub(super) fn close(&mut self) {
        let (front, all) = (self.front.len(), self.front.len() + self.entries.len());
        let starts = self.all(StreamId::MIN).map(|entry| entry.start).filter(|at| *at >= front);
        let best = starts.min_by_key(|at| heap::block(*at) + heap::block(all - at));
        if let Some(best) = best.filter(|best| *best > front) {
            let (moved, kept) = self.entries.split_at(best - front);
            (self.front, self.entries) = ([&*self.front, moved].concat().into(), kept.to_vec());
        }
        heap::shrink(&mut self.entries);
    }

    /// The size of the listpack. Computed without building it, because every append needs it.
    pub(super) fn listpack_bytes(&self) -> usize {
        let numbers = [self.live as i64, self.deleted as i64, self.field_count as i64, 0];
        let head: usize = numbers.map(|number| entry_bytes(Element::Integer(number))).iter().sum();
        EMPTY_BYTES + head + self.rows_bytes
    }

    /// Counts the entries that were appended at an offset.
    fn measure_from(&mut self, start: usize) {
        let appended = elements_of(self.entries.get(start..).unwrap_or_default());
        self.rows_bytes += appended.map(entry_bytes).sum::<usize>();
    }

    /// The listpack, byte for byte as Redis has it.
    pub fn listpack(&self) -> Vec<u8> {
        let counts = [self.live as i64, self.deleted as i64, self.field_count as i64];
        let (fields, first) = self.front.split_at(self.fields_bytes);
        let head = counts.into_iter().map(Element::Integer).chain(elements_of(fields));
        let entries = elements_of(first).chain(elements_of(&self.entries));
        let all = head.chain([Element::Integer(0)]).chain(entries);
        let mut whole = Builder::default();
        all.for_each(|element| whole.push_element(element));
        whole.finish()
    }

    fn has_fields(&self, fields: &[&[u8]]) -> bool {
        let mut at = 0;
        fields.len() / 2 == self.field_count
            && fields.iter().step_by(2).all(|field| match element_at(&self.front, at) {
                Some((kept, next)) => {
                    at = next;
                    kept == Element::of(field)
                }
                None => false,
            })
    }

    /// Appends an entry; `fields` alternates fields and values.
    pub(super) fn push(&mut self, base: StreamId, id: StreamId, fields: &[&[u8]]) {
        let (same, start) = (self.has_fields(fields), self.entries.len());
        let row = &mut self.entries;
        push_number(row, i64::from(if same { SAME_FIELDS } else { 0 }));
        push_number(row, id.ms.wrapping_sub(base.ms) as i64);
        push_number(row, id.seq.wrapping_sub(base.seq) as i64);
        let count = fields.len() / 2;
        let elements = if same {
            fields.iter().skip(1).step_by(2).for_each(|v| write_entry(row, Element::of(v)));
            count + 3
        } else {
            push_number(row, count as i64);
            fields.iter().for_each(|part| write_entry(row, Element::of(part)));
            2 * count + 4
        };
        push_number(row, elements as i64);
        self.measure_from(start);
        self.live += 1;
        self.last_id = id;
    }

    /// The entry at an offset, even if deleted, and the offset of the next one.
    fn entry_at(&self, base: StreamId, start: usize) -> Option<(Entry<'_>, usize)> {
        let row = match start.checked_sub(self.front.len()) {
            Some(start) => self.entries.get(start..)?,
            None => self.front.get(start..)?,
        };
        let mut at = 0;
        let mut number = || {
            let (element, next) = element_at(row, at)?;
            at = next;
            match element {
                Element::Integer(number) => Some(number),
                Element::Bytes(_) => None,
            }
        };
        let flags = number()? as u8;
        let ms = base.ms.wrapping_add(number()? as u64);
        let seq = base.seq.wrapping_add(number()? as u64);
        let same = flags & SAME_FIELDS != 0;
        let field_count = if same { self.field_count } else { number()? as usize };
        let (id, body) = (StreamId { ms, seq }, row.get(at..)?);
        for _ in 0..=if same { field_count } else { 2 * field_count } {
            at = element_at(row, at)?.1;
        }
        Some((Entry { id, node: self, start, body, field_count, flags }, start + at))
    }

    /// All entries, the deleted ones too.
    pub(super) fn all(&self, base: StreamId) -> impl Iterator<Item = Entry<'_>> {
        let mut at = self.fields_bytes;
        std::iter::from_fn(move || {
            let (entry, next) = self.entry_at(base, at)?;
            at = next;
            Some(entry)
        })
    }

    /// The entries that are not deleted.
    pub(super) fn entries(&self, base: StreamId) -> impl Iterator<Item = Entry<'_>> {
        self.all(base).filter(|entry| !entry.is_deleted())
    }

    /// Marks the entry at a position as deleted. It must be live.
    pub(super) fn delete(&mut self, position: Position) {
        let flags = match position.0.checked_sub(self.front.len()) {
            Some(at) => self.entries.get_mut(at),
            None => self.front.get_mut(position.0),
        };
        if let Some(flags) = flags {
            *flags |= DELETED;
            self.live -= 1;
            self.deleted += 1;
        }
    }

    /// Validates and loads a node from an untrusted listpack. Its ids must be above `after`.
    pub(super) fn from_listpack(
        bytes: &[u8],
        base: StreamId,
        after: Option<StreamId>,
    ) -> Result<Self, BadNode> {
        let mut elements = listpack::read(bytes)?;
        let live = next_count(&mut elements)?;
        let deleted = next_count(&mut elements)?;
        let field_count = next_count(&mut elements)? as usize;
        let mut row = Vec::new();
        for _ in 0..field_count {
            write_entry(&mut row, canonical(next_element(&mut elements)?));
        }
        if next_number(&mut elements)? != 0 {
            return Err(BadNode("a stream node's field list is not terminated"));
        }
        let mut node = Self::with_fields(row, field_count);
        let mut last = after;
        while let Some(flags) = elements.next() {
            let (id, is_live) = node.copy_entry(base, flags?, &mut elements)?;
            if last.is_some_and(|last| last >= id) || id == StreamId::MIN {
                return Err(BadNode("stream entry ids are not increasing"));
            }
            last = Some(id);
            node.last_id = id;
            *if is_live { &mut node.live } else { &mut node.deleted } += 1;
        }
        if (node.live, node.deleted) != (live, deleted) || live + deleted == 0 {
            return Err(BadNode("a stream node's entry count is wrong"));
        }
        node.measure_from(0);
        Ok(node)
    }

    /// Copies an entry whose flags were already read. Returns its id and whether it is live.
    fn copy_entry(
        &mut self,
        base: StreamId,
        flags: Element<'_>,
        elements: &mut Elements<'_>,
    ) -> Result<(StreamId, bool), BadNode> {
        let flags = match number(flags)? {
            flags @ 0..4 => flags as u8,
            _ => return Err(BadNode("an entry has unknown flags")),
        };
        let (ms, seq) = (next_number(elements)?, next_number(elements)?);
        let same = flags & SAME_FIELDS != 0;
        let row = &mut self.entries;
        [i64::from(flags), ms, seq].into_iter().for_each(|number| push_number(row, number));
        let (parts, reported) = if same {
            (self.field_count, self.field_count + 3)
        } else {
            let count = next_count(elements)?;
            push_number(row, count as i64);
            let count = count as usize;
            (count.saturating_mul(2), count.saturating_mul(2).saturating_add(4))
        };
        for _ in 0..parts {
            write_entry(row, canonical(next_element(elements)?));
        }
        if next_count(elements)? != reported as u64 {
            return Err(BadNode("a stream entry's element count is wrong"));
        }
        push_number(row, reported as i64);
        let ms = base.ms.wrapping_add(ms as u64);
        let seq = base.seq.wrapping_add(seq as u64);
        Ok((StreamId { ms, seq }, flags & DELETED == 0))
    }
}

/// An entry's offset in its node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Position(usize);

impl Entry<'_> {
    pub(super) fn position(&self) -> Position {
        Position(self.start)
    }
}

/// A listpack that is not a node of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BadNode(pub(crate) &'static str);

impl From<Damaged> for BadNode {
    fn from(_: Damaged) -> Self {
        BadNode("a listpack is corrupt")
    }
}

/// The element at an offset, and the offset of the next one.
fn element_at(row: &[u8], at: usize) -> Option<(Element<'_>, usize)> {
    listpack::decode(row.get(at..)?).map(|(element, length)| (element, at + length))
}

fn elements_of(row: &[u8]) -> impl Iterator<Item = Element<'_>> {
    std::iter::successors(element_at(row, 0), |(_, next)| element_at(row, *next)).map(|it| it.0)
}

fn write_entry(row: &mut Vec<u8>, element: Element<'_>) {
    let (head, head_bytes) = head_of(element);
    row.extend(head.into_iter().take(head_bytes));
    if let Element::Bytes(text) = element {
        row.extend_from_slice(text);
    }
}

fn push_number(row: &mut Vec<u8>, number: i64) {
    write_entry(row, Element::Integer(number));
}

/// A number that was written as text is kept as a number, so that equal fields have equal bytes.
fn canonical(element: Element<'_>) -> Element<'_> {
    match element {
        Element::Bytes(bytes) => Element::of(bytes),
        Element::Integer(_) => element,
    }
}

fn number(element: Element<'_>) -> Result<i64, BadNode> {
    match canonical(element) {
        Element::Integer(number) => Ok(number),
        Element::Bytes(_) => Err(BadNode("expected a number, found text")),
    }
}

fn next_element<'a>(elements: &mut Elements<'a>) -> Result<Element<'a>, BadNode> {
    Ok(elements.next().ok_or(BadNode("a node ends inside an entry"))??)
}

fn next_number(elements: &mut Elements<'_>) -> Result<i64, BadNode> {
    number(next_element(elements)?)
}

fn next_count(elements: &mut Elements<'_>) -> Result<u64, BadNode> {
    u64::try_from(next_number(elements)?).map_err(|_| BadNode("a count is negative"))
}
