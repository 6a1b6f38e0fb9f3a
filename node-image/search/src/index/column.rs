//! What leads from the values of one field to documents.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_store::heap;
use holdfast_vectors::{Handle, VectorIndex};

use super::Id;
use super::dictionary::{Dictionary, IdList};
use super::document::Entry;
use super::postings::Postings;
use super::record::Item;
use crate::schema::{Field, FieldKind};

#[derive(Debug)]
pub(crate) struct Column {
    values: Values,
    /// The documents without the field, if it has INDEXMISSING.
    pub(crate) missing: Postings,
}

#[derive(Debug)]
enum Values {
    /// Text is in the index's dictionary, and shapes are only in their documents.
    None,
    Tags(Dictionary<Postings>),
    /// Numbers or geohashes, by [`sortable_bits`].
    Numbers(BTreeSet<(u64, Id)>),
    Vectors(Vectors),
}

#[derive(Debug)]
pub(crate) struct Vectors {
    pub(crate) index: VectorIndex,
    pub(crate) has_graph: bool,
    /// Above every handle so far.
    pub(crate) end: Handle,
    owners: BTreeMap<Handle, Id>,
}

/// Bits that sort as the numbers do. Both zeros have the same.
pub(crate) fn sortable_bits(number: f64) -> u64 {
    let bits = (number + 0.0).to_bits();
    if bits >> 63 == 0 { bits | 1 << 63 } else { !bits }
}

impl Vectors {
    pub(crate) fn owner(&self, handle: Handle) -> Option<Id> {
        self.owners.get(&handle).copied()
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.index.heap_bytes() + heap::tree::<Handle, Id>(self.owners.len())
    }
}

impl Column {
    pub(crate) fn tags(&self) -> Option<&Dictionary<Postings>> {
        if let Values::Tags(tags) = &self.values { Some(tags) } else { None }
    }

    pub(crate) fn numbers(&self) -> Option<&BTreeSet<(u64, Id)>> {
        if let Values::Numbers(numbers) = &self.values { Some(numbers) } else { None }
    }

    pub(crate) fn vectors(&self) -> Option<&Vectors> {
        if let Values::Vectors(vectors) = &self.values { Some(vectors) } else { None }
    }

    pub(super) fn new(field: &Field, seed: u64) -> Self {
        let values = match &field.kind {
            FieldKind::Text { .. } | FieldKind::Shape => Values::None,
            FieldKind::Tag { .. } => Values::Tags(Dictionary::default()),
            FieldKind::Numeric | FieldKind::Geo => Values::Numbers(BTreeSet::new()),
            FieldKind::Vector(options) => {
                let index = options.new_index(seed);
                let has_graph = index.worker().is_some();
                Values::Vectors(Vectors {
                    index,
                    has_graph,
                    end: Handle(0),
                    owners: BTreeMap::new(),
                })
            }
        };
        Self { values, missing: Postings::default() }
    }

    /// Whether the entry stands for this item.
    pub(super) fn holds(&self, entry: Entry, item: &Item) -> bool {
        match (item, &self.values) {
            (Item::Missing, _) => entry.is_missing,
            _ if entry.is_missing => false,
            (Item::Number(number), _) => entry.bits == number.to_bits(),
            (Item::Tag(tag, spelling), Values::Tags(tags)) => {
                entry.spelling == *spelling && tags.text(entry.bits as u32) == tag
            }
            (Item::Vector(vector), Values::Vectors(it)) => {
                it.index.holds(Handle(entry.bits), vector)
            }
            _ => false,
        }
    }

    pub(super) fn insert(&mut self, field: u16, item: Item, id: Id) -> Option<Entry> {
        let spelling = match item {
            Item::Tag(_, spelling) => spelling,
            _ => 1,
        };
        let bits = match (item, &mut self.values) {
            (Item::Missing, _) => {
                self.missing.insert(id);
                return Some(Entry { field, is_missing: true, spelling: 0, bits: 0 });
            }
            (Item::Number(number), Values::Numbers(numbers)) => {
                numbers.insert((sortable_bits(number), id));
                number.to_bits()
            }
            (Item::Number(number), _) => number.to_bits(),
            (Item::Tag(tag, _), Values::Tags(tags)) => {
                let tag = tags.add(&tag)?;
                tags.edit(tag, |postings| postings.insert(id));
                tag.into()
            }
            (Item::Vector(vector), Values::Vectors(vectors)) => {
                let handle = vectors.index.add(vector);
                vectors.owners.insert(handle, id);
                vectors.end = Handle(handle.0 + 1);
                handle.0
            }
            _ => return None,
        };
        Some(Entry { field, is_missing: false, spelling, bits })
    }

    pub(super) fn remove(&mut self, entry: Entry, id: Id) {
        match &mut self.values {
            _ if entry.is_missing => self.missing.remove(id),
            Values::None => {}
            Values::Tags(tags) => tags.remove(entry.bits as u32, id),
            Values::Numbers(numbers) => {
                numbers.remove(&(sortable_bits(f64::from_bits(entry.bits)), id));
            }
            Values::Vectors(vectors) => {
                vectors.index.remove(Handle(entry.bits));
                vectors.owners.remove(&Handle(entry.bits));
            }
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.missing.heap_bytes()
            + match &self.values {
                Values::None => 0,
                Values::Tags(tags) => tags.heap_bytes(),
                Values::Numbers(numbers) => heap::tree::<(u64, Id), ()>(numbers.len()),
                Values::Vectors(vectors) => vectors.heap_bytes(),
            }
    }
}
