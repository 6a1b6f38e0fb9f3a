//! What an index knows about one key: enough to match it, to score it and to remove it.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_store::string::Text;
use holdfast_types::heap;
use holdfast_wire::slot::Slot;
use xxhash_rust::xxh3::xxh3_128_with_seed;

use super::Id;
use super::block::NewPosting;
use super::column::Column;
use super::dictionary::Dictionary;
use super::occurrences::{Builder, Occurrences};
use super::record::{Extract, Item};
use super::text_postings::TextPostings;
use crate::query::STEM_MARK;
use crate::schema::{FieldKind, Schema};
use crate::text;

/// The positions between two values of a field, so that no phrase spans them. As in Redis.
const VALUE_GAP: u32 = 100;

/// The most terms that are remembered while one document is indexed.
const KNOWN_TERMS_MAX: usize = 4096;

/// The part of a field's weight that a stem gets. As in Redis.
const STEM_WEIGHT: f32 = 0.2;

#[derive(Debug)]
pub(crate) struct Document {
    pub(crate) key: Arc<[u8]>,
    pub(crate) slot: Slot,
    /// Counts the documents that entered the index before it.
    pub(crate) serial: u64,
    pub(crate) score: f64,
    /// About the size of the key's value, which decides the cost of returning it.
    pub(crate) value_bytes: u32,
    pub(crate) terms: Option<Box<Terms>>,
    /// The key is not in the index, but may enter it when one of its hash fields expires.
    pub(super) is_dormant: bool,
    pub(super) due_ms: Option<i64>,
    /// Sorted by field.
    entries: Box<[Entry]>,
}

/// A value of a field that is not text.
#[derive(Debug, Clone, Copy)]
pub(super) struct Entry {
    pub(super) field: u16,
    pub(super) is_missing: bool,
    /// 0 unless it and `bits` together determine the field's value.
    pub(super) spelling: u32,
    /// A tag's id, a vector's handle, or the bits of a number, a geohash or a coordinate.
    pub(super) bits: u64,
}

/// The text of all fields. Positions count through the fields, and skip stop words.
#[derive(Debug)]
pub(crate) struct Terms {
    /// Of the text that this was made from, so that a write to another field costs little.
    digest: u128,
    occurrences: Box<[u8]>,
    record_bytes: u8,
    spans: Box<[Span]>,
    length: u32,
    pub(crate) frequency_max: u32,
}

/// The positions of a text field.
#[derive(Debug, Clone, Copy)]
struct Span {
    end: u32,
    weight: f32,
    /// The number of the field's bit.
    bit: u32,
}

impl Document {
    /// See [`Entry::bits`].
    pub(crate) fn values(&self, field: usize) -> impl Iterator<Item = u64> {
        self.entries(field).iter().filter(|entry| !entry.is_missing).map(|entry| entry.bits)
    }

    pub(crate) fn numbers(&self, field: usize) -> impl Iterator<Item = f64> {
        self.values(field).map(f64::from_bits)
    }

    /// Equal for two documents only if their tag field has the same text, or their numeric field
    /// the same number.
    pub(crate) fn identity(&self, field: usize) -> Option<(u64, u32)> {
        let [entry] = self.entries(field) else { return None };
        (entry.spelling != 0).then_some((entry.bits, entry.spelling))
    }

    pub(crate) fn lacks(&self, field: usize) -> bool {
        self.entries(field).first().is_some_and(|entry| entry.is_missing)
    }

    /// Its tokens, each counted by the weight of its field.
    pub(crate) fn length(&self) -> u32 {
        self.terms.as_ref().map_or(0, |terms| terms.length)
    }

    pub(super) fn new(key: Arc<[u8]>, slot: Slot) -> Self {
        Self {
            key,
            slot,
            serial: 0,
            score: 0.0,
            value_bytes: 0,
            terms: None,
            is_dormant: true,
            due_ms: None,
            entries: Box::default(),
        }
    }

    pub(super) fn records(&self) -> usize {
        self.entries.len() + self.occurrences()
    }

    pub(super) fn occurrences(&self) -> usize {
        self.terms.as_ref().map_or(0, |terms| terms.occurrences().len())
    }

    pub(super) fn heap_bytes(&self) -> usize {
        let terms = self.terms.as_ref().map_or(0, |terms| {
            heap::boxed::<Terms>()
                + heap::block(terms.occurrences.len())
                + heap::array::<Span>(terms.spans.len())
        });
        heap::shared(self.key.len()) + heap::array::<Entry>(self.entries.len()) + terms
    }

    pub(super) fn occurrence_bytes(&self) -> usize {
        self.terms.as_ref().map_or(0, |terms| terms.occurrences.len())
    }

    pub(super) fn has_text_of(&self, extract: &Extract<'_>) -> bool {
        self.terms.as_ref().map(|terms| terms.digest) == extract.digest
    }

    /// Takes new contents, and returns whether its terms or entries have changed.
    pub(super) fn update(
        &mut self,
        id: Id,
        extract: Extract<'_>,
        schema: &Schema,
        dictionary: &mut Dictionary<TextPostings>,
        columns: &mut [Column],
    ) -> bool {
        (self.is_dormant, self.score) = (extract.is_dormant, extract.score);
        self.value_bytes = extract.value_bytes.try_into().unwrap_or(u32::MAX);
        let (digest, has_other_text) = (extract.digest, !self.has_text_of(&extract));
        if has_other_text {
            for (term, _) in self.terms.iter().flat_map(|terms| terms.occurrences().by_term()) {
                dictionary.remove(term, id);
            }
            let reused = self.terms.take().map(|it| it.occurrences).unwrap_or_default();
            self.terms =
                digest.map(|it| Terms::new(it, &extract, schema, dictionary, id, reused).into());
        }
        self.update_entries(id, extract.items, columns) || has_other_text
    }

    fn entries(&self, field: usize) -> &[Entry] {
        let start = self.entries.partition_point(|entry| usize::from(entry.field) < field);
        let rest = self.entries.get(start..).unwrap_or_default();
        rest.split_at(rest.partition_point(|entry| usize::from(entry.field) == field)).0
    }

    fn update_entries(&mut self, id: Id, items: Vec<Vec<Item>>, columns: &mut [Column]) -> bool {
        let mut entries = Vec::with_capacity(items.iter().map(Vec::len).sum());
        let (mut items, mut is_changed) = (items.into_iter(), false);
        for (field, column) in columns.iter_mut().enumerate() {
            let (former, items) = (self.entries(field), items.next().unwrap_or_default());
            let pairs = former.iter().zip(&items);
            let same = pairs.take_while(|(entry, item)| column.holds(**entry, item)).count();
            // Equal numbers share their place in a column, so none can be removed by itself.
            let kept = if same < former.len() && column.numbers().is_some() { 0 } else { same };
            is_changed |= kept < former.len().max(items.len());
            entries.extend(former.iter().take(kept));
            former.iter().skip(kept).for_each(|entry| column.remove(*entry, id));
            let added = items.into_iter().skip(kept);
            entries.extend(added.filter_map(|it| column.insert(field as u16, it, id)));
        }
        self.entries = entries.into();
        is_changed
    }
}

pub(super) fn digest(extract: &Extract<'_>) -> Option<u128> {
    let language = xxh3_128_with_seed(extract.language.name().as_bytes(), 0);
    let mix = |digest: u128, (field, text): &(usize, Text<'_>)| {
        digest.rotate_left(64)
            ^ xxh3_128_with_seed(text, (digest as u64).wrapping_add(*field as u64))
    };
    (!extract.texts.is_empty()).then(|| extract.texts.iter().fold(language, mix))
}

impl Terms {
    pub(crate) fn occurrences(&self) -> Occurrences<'_> {
        Occurrences { bytes: &self.occurrences, record_bytes: self.record_bytes.into() }
    }

    /// The bit of the field at a position, and what an occurrence there adds to a frequency.
    pub(crate) fn field_at(&self, position: u32, is_stem: bool) -> (u128, u32) {
        let span = self.spans.get(self.spans.partition_point(|span| span.end <= position));
        span.map_or((0, 1), |span| (1 << span.bit, span.frequency(is_stem)))
    }

    fn new(
        digest: u128,
        extract: &Extract<'_>,
        schema: &Schema,
        dictionary: &mut Dictionary<TextPostings>,
        id: Id,
        reused: Box<[u8]>,
    ) -> Self {
        let mut occurrences = Builder::reusing(reused);
        // The ids of a term and of its stem, so that each is looked up and stemmed once.
        let mut known: BTreeMap<(String, bool), [Option<u32>; 2]> = BTreeMap::new();
        let mut spans = Vec::new();
        let (mut position, mut length) = (0u32, 0u32);
        for values in extract.texts.chunk_by(|left, right| left.0 == right.0) {
            let field = values.first().and_then(|(field, _)| schema.fields.get(*field));
            let Some(field) = field else { continue };
            let FieldKind::Text { weight, is_stemmed, bit } = field.kind else { continue };
            let span = Span { end: 0, weight: weight as f32, bit: bit.trailing_zeros() };
            for (count, (_, value)) in values.iter().enumerate() {
                position = position.saturating_add(if count > 0 { VALUE_GAP } else { 0 });
                let terms = text::tokens(value).map(|(_, term)| term);
                let empty = (value.is_empty() && field.indexes_empty).then(String::new);
                for term in terms.filter(|term| !schema.is_stopped(term)).chain(empty) {
                    if known.len() == KNOWN_TERMS_MAX {
                        known.clear();
                    }
                    let ids = known.entry((term, is_stemmed)).or_insert_with_key(|(term, _)| {
                        let stem =
                            is_stemmed.then(|| extract.language.indexed_stem(term)).flatten();
                        let stem = stem.map(|stem| [&[STEM_MARK], stem.as_bytes()].concat());
                        [Some(term.as_bytes()), stem.as_deref()].map(|it| dictionary.add(it?))
                    });
                    ids.iter().flatten().for_each(|term| occurrences.push(*term, position));
                    position = position.saturating_add(1);
                    length = length.saturating_add(span.frequency(false));
                }
            }
            spans.push(Span { end: position, ..span });
        }
        heap::shrink(&mut spans);
        let ((occurrences, record_bytes), spans) = (occurrences.finish(position), spans.into());
        let terms = Self { digest, occurrences, record_bytes, spans, length, frequency_max: 0 };
        let all = terms.occurrences().by_term();
        let frequencies = all.map(|(term, own)| terms.add_posting(id, term, own, dictionary));
        Self { frequency_max: frequencies.max().unwrap_or(0), ..terms }
    }

    /// Returns the term's frequency.
    fn add_posting(
        &self,
        id: Id,
        term: u32,
        occurrences: Occurrences<'_>,
        dictionary: &mut Dictionary<TextPostings>,
    ) -> u32 {
        let is_stem = dictionary.text(term).starts_with(&[STEM_MARK]);
        let (mut fields, mut frequency) = (0, 0u32);
        for (bit, added) in occurrences.positions().map(|it| self.field_at(it, is_stem)) {
            (fields, frequency) = (fields | bit, frequency.saturating_add(added));
        }
        // A phrase has no stems.
        let positions = occurrences.positions().take_while(|_| !is_stem);
        let new = NewPosting::new(id, frequency, fields, positions);
        dictionary.edit(term, |postings| postings.insert(&new));
        frequency
    }
}

impl Span {
    fn frequency(self, is_stem: bool) -> u32 {
        ((self.weight * if is_stem { STEM_WEIGHT } else { 1.0 }) as u32).max(1)
    }
}
