//! The text of a document, and how it enters and leaves the postings.

use holdfast_store::string::Text;
use holdfast_types::heap;
use xxhash_rust::xxh3::xxh3_128_with_seed;

use super::Id;
use super::append::insert_all;
use super::block::NewPosting;
use super::dictionary::{Dictionary, IdList};
use super::occurrences::{Builder, Occurrences};
use super::record::Extract;
use super::term_cache::TermCache;
use super::text_postings::TextPostings;
use crate::query::{STEM_MARK, Scope};
use crate::schema::{FieldKind, Schema};
use crate::text;

/// The positions between two values of a field, so that no phrase spans them. As in Redis.
const VALUE_GAP: u32 = 100;

/// So many terms wait for memory together.
const BATCH_TERMS: usize = 64;

/// The part of a field's weight that a stem gets. As in Redis.
const STEM_WEIGHT: f32 = 0.2;

/// The text of all fields. Positions count through the fields, and skip stop words.
#[derive(Debug, Default)]
pub(crate) struct Terms {
    /// Of the text that this was made from, so that a write to another field costs little.
    pub(super) digest: u128,
    occurrences: Box<[u8]>,
    record_bytes: u8,
    spans: Box<[Span]>,
    pub(super) length: u32,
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

/// Changes the text of one document.
pub(super) struct TextWriter<'a> {
    pub(super) id: Id,
    pub(super) schema: &'a Schema,
    pub(super) dictionary: &'a mut Dictionary<TextPostings>,
    pub(super) cache: &'a mut TermCache,
}

pub(super) fn digest(extract: &Extract<'_>) -> Option<u128> {
    let language = xxh3_128_with_seed(extract.language.name().as_bytes(), 0);
    (!extract.texts.is_empty()).then(|| extract.texts.iter().fold(language, mix))
}

fn mix(digest: u128, (field, text): &(usize, Text<'_>)) -> u128 {
    digest.rotate_left(64) ^ xxh3_128_with_seed(text, (digest as u64).wrapping_add(*field as u64))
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

    pub(super) fn heap_bytes(&self) -> usize {
        heap::boxed::<Self>()
            + heap::block(self.occurrences.len())
            + heap::array::<Span>(self.spans.len())
    }

    /// Whether more text in this field would move no position.
    pub(super) fn ends_with(&self, field: Scope) -> bool {
        self.spans.last().is_some_and(|span| 1 << span.bit == field)
    }

    /// Whether its records can hold the positions of these texts, if they are appended.
    pub(super) fn has_room_for(&self, extract: &Extract<'_>) -> bool {
        let added = extract.text_bytes() + extract.texts.len() * (VALUE_GAP as usize + 1);
        self.end() as usize + added < self.occurrences().position_end()
    }

    fn end(&self) -> u32 {
        self.spans.last().map_or(0, |span| span.end)
    }
}

impl TextWriter<'_> {
    pub(super) fn replace(
        &mut self,
        former: Option<Box<Terms>>,
        extract: &Extract<'_>,
    ) -> Option<Box<Terms>> {
        for (term, _) in former.iter().flat_map(|terms| terms.occurrences().by_term()) {
            self.dictionary.remove(term, self.id);
        }
        let mut terms = Terms { digest: extract.digest?, ..Terms::default() };
        let mut list = Builder::reusing(former.map_or_default(|it| it.occurrences));
        self.split(&mut terms, extract, &mut list);
        (terms.occurrences, terms.record_bytes) = list.finish(terms.end());
        let all = terms.occurrences().by_term();
        let frequencies = all.map(|(term, own)| self.set_posting(&terms, term, own, false));
        Some(Terms { frequency_max: frequencies.max().unwrap_or(0), ..terms }.into())
    }

    /// Needs [`Terms::ends_with`] and [`Terms::has_room_for`].
    pub(super) fn append(&mut self, terms: &mut Terms, extract: &Extract<'_>) {
        terms.digest = extract.texts.iter().fold(terms.digest, mix);
        let mut list = Builder::reusing(Box::default());
        self.split(terms, extract, &mut list);
        let former = terms.occurrences();
        let bytes = list.into_records(former.record_bytes);
        let added = Occurrences { bytes: &bytes, record_bytes: former.record_bytes };
        let runs = added.by_term().map(|(term, own)| (former.bytes_below(term + 1), own.bytes));
        let runs: Vec<_> = runs.collect();
        insert_all(&mut terms.occurrences, &runs);
        for (term, _) in added.by_term() {
            let frequency = self.set_posting(terms, term, terms.occurrences().of_term(term), true);
            terms.frequency_max = terms.frequency_max.max(frequency);
        }
    }

    /// Adds texts to the spans and the length, and their terms to the dictionary and the list.
    fn split(&mut self, terms: &mut Terms, extract: &Extract<'_>, list: &mut Builder) {
        let (mut position, mut spans) = (terms.end(), std::mem::take(&mut terms.spans).into_vec());
        let (mut batch, mut guessed) =
            (Vec::with_capacity(BATCH_TERMS), Vec::with_capacity(2 * BATCH_TERMS));
        for (field, value) in &extract.texts {
            let Some(field) = self.schema.fields.get(*field) else { continue };
            let FieldKind::Text { weight, is_stemmed, bit } = field.kind else { continue };
            let span = Span { end: 0, weight: weight as f32, bit: bit.trailing_zeros() };
            if spans.pop_if(|last| last.bit == span.bit).is_some() {
                position = position.saturating_add(VALUE_GAP);
            }
            let tokens = text::tokens(value).map(|(_, term)| term);
            let empty = (value.is_empty() && field.indexes_empty).then(Default::default);
            let language = is_stemmed.then_some(extract.language);
            let mut rest =
                tokens.filter(|term| !self.schema.is_stopped(term)).chain(empty).peekable();
            while rest.peek().is_some() {
                let hashed =
                    rest.by_ref().take(BATCH_TERMS).map(|it| (self.cache.hash(&it, language), it));
                batch.extend(hashed);
                guessed.clear();
                batch
                    .iter()
                    .flat_map(|(hash, _)| self.cache.guess(*hash))
                    .for_each(|it| guessed.push(it));
                self.dictionary.prefetch(&guessed);
                for (hash, term) in batch.drain(..) {
                    let ids = self.cache.add(self.dictionary, (&term, hash), language);
                    ids.iter().flatten().for_each(|term| list.push(*term, position));
                    position = position.saturating_add(1);
                    terms.length = terms.length.saturating_add(span.frequency(false));
                }
            }
            spans.push(Span { end: position, ..span });
        }
        heap::shrink(&mut spans);
        terms.spans = spans.into();
    }

    /// Returns the term's frequency.
    fn set_posting(
        &mut self,
        terms: &Terms,
        term: u32,
        own: Occurrences<'_>,
        may_exist: bool,
    ) -> u32 {
        let is_stem = self.dictionary.text(term).starts_with(&[STEM_MARK]);
        let (mut fields, mut frequency, mut left) = (0, 0u32, own.len() as u32);
        for (bit, each) in own.positions().map(|it| terms.field_at(it, is_stem)) {
            // The last field has all that are left.
            let count = if terms.ends_with(bit) { left } else { 1 };
            frequency = frequency.saturating_add(each.saturating_mul(count));
            (fields, left) = (fields | bit, left - count);
            if left == 0 {
                break;
            }
        }
        // A phrase has no stems.
        let positions = own.positions().take_while(|_| !is_stem);
        let new = NewPosting::new(self.id, frequency, fields, positions);
        self.dictionary.edit(term, |postings| {
            if may_exist {
                postings.remove(self.id);
            }
            postings.insert(&new);
        });
        frequency
    }
}

impl Span {
    fn frequency(self, is_stem: bool) -> u32 {
        ((self.weight * if is_stem { STEM_WEIGHT } else { 1.0 }) as u32).max(1)
    }
}
