//! Predicts the memory that a document adds to an index, so that it can be refused beforehand.
//!
//! A bound from the document's size is enough unless memory is short. Only then are its terms
//! counted, which takes a fraction of the memory that they would.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use holdfast_store::{Value, heap};
use holdfast_types::json_path::Content;
use xxhash_rust::xxh3::xxh3_64;

use super::occurrences::RECORD_BYTES_MAX;
use super::record::{Extract, Record, scalars, select};
use super::{Dictionary, Document, IdList, Index};
use crate::schema::{Field, FieldKind};
use crate::text;

/// The most that one byte of a value can take: a text of distinct, short terms.
const BYTES_PER_BYTE_MAX: usize = 64;
/// What a term or a tag takes in a dictionary, besides its bytes.
const TERM_BYTES: usize = 120;
/// The occurrences of a document are collected in a list that doubles.
const OCCURRENCE_BYTES: usize = 2 * RECORD_BYTES_MAX;
/// What a tag or a number takes while it is indexed.
const ITEM_BYTES: usize = 96;
/// A document that is indexed stays so if a write needs no more than this, and its old occurrences.
const REWRITE_BYTES: usize = 64 << 10;
/// The growth between two questions for memory.
const STEP_BYTES: usize = 2 << 20;

/// What a key is about to hold.
#[derive(Debug, Clone, Copy)]
pub enum Contents<'a> {
    /// The arguments of a command, in which each field of a hash precedes its value.
    Fields(&'a [&'a [u8]]),
    /// A whole value.
    Value(&'a Value),
}

/// Whether there is memory for so many more bytes.
pub(crate) type Fits<'a> = &'a dyn Fn(usize) -> bool;

/// The error is at least what was needed.
type Refused = Result<(), usize>;

/// The memory that is left for the documents of all indexes.
#[derive(Debug)]
pub(crate) struct Room {
    fits: fn(usize) -> bool,
    /// The growth since memory was last found.
    unchecked: AtomicUsize,
}

impl Default for Room {
    fn default() -> Self {
        Self::new(|_| true)
    }
}

impl Room {
    pub(crate) fn new(fits: fn(usize) -> bool) -> Self {
        Self { fits, unchecked: AtomicUsize::new(0) }
    }

    pub(super) fn note_growth(&self, bytes: usize) {
        self.unchecked.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Checks the fields of a record that are not text, before they are extracted.
    pub(super) fn check_items(
        &self,
        index: &Index,
        record: Record<'_>,
        bytes: usize,
        old: Option<&Document>,
    ) -> Refused {
        self.check(index, bytes, old.map_or(0, |_| REWRITE_BYTES), |count| {
            count.record(record, false)
        })
    }

    /// Checks a text that is about to be indexed.
    pub(super) fn check_texts(
        &self,
        index: &Index,
        extract: &Extract<'_>,
        old: Option<&Document>,
    ) -> Refused {
        let bytes = extract.text_bytes();
        let granted = old.map_or(0, |old| REWRITE_BYTES + OCCURRENCE_BYTES * old.occurrences());
        self.check(index, bytes, granted, |count| {
            let mut texts = extract.texts.iter();
            texts.try_for_each(|(at, text)| count.text(*at, index.schema.fields.get(*at)?, text))
        })
    }

    /// Whether values of so many bytes surely fit, beside a copy of the document that gets them.
    pub(super) fn allows_append(&self, bytes: usize, document: &Document) -> bool {
        let bound = bytes.saturating_mul(BYTES_PER_BYTE_MAX) + document.heap_bytes();
        self.unchecked.load(Ordering::Relaxed) + bound < STEP_BYTES
            || (self.fits)(bound).then(|| self.unchecked.store(0, Ordering::Relaxed)).is_some()
    }

    fn check(
        &self,
        index: &Index,
        bytes: usize,
        granted: usize,
        visit: impl FnOnce(&mut Count<'_>) -> Option<()>,
    ) -> Refused {
        let bound = bytes.saturating_mul(BYTES_PER_BYTE_MAX);
        if self.unchecked.load(Ordering::Relaxed).saturating_add(bound) >= STEP_BYTES {
            let fits = |bytes: usize| bytes <= granted || (self.fits)(bytes - granted);
            if (self.fits)(bound) || Count::within(index, &fits, visit)? > granted {
                self.unchecked.store(0, Ordering::Relaxed);
            }
        }
        Ok(())
    }
}

/// Whether a value of this size could take a large share of the memory that is left.
pub(crate) fn is_large(bytes: usize) -> bool {
    bytes.saturating_mul(BYTES_PER_BYTE_MAX) > 4 * STEP_BYTES
}

impl Index {
    /// Whether the node has so many bytes for a moment.
    pub(crate) fn has_room(&self, bytes: usize) -> bool {
        (self.room.fits)(bytes)
    }

    /// See [`Count::within`]. Without `fits`, only a loose bound.
    pub(crate) fn growth(
        &self,
        contents: Contents<'_>,
        fits: Option<Fits<'_>>,
    ) -> Result<usize, usize> {
        let measure = |bytes: usize, visit: &dyn Fn(&mut Count<'_>) -> Option<()>| match fits {
            Some(fits) => Count::within(self, fits, |count| {
                count.has_moves = true;
                visit(count)
            }),
            None => Ok(bytes.saturating_mul(BYTES_PER_BYTE_MAX)),
        };
        match contents {
            Contents::Value(value) => Record::of(value, &self.schema, i64::MIN)
                .map_or(Ok(0), |record| {
                    measure(record.bytes(), &|count| count.record(record, true))
                }),
            Contents::Fields(_) if self.schema.is_json => Ok(0),
            Contents::Fields(args) => {
                let values = || {
                    self.indexed_fields().flat_map(|(at, field)| {
                        let pairs = args.iter().zip(args.iter().skip(1));
                        let named = pairs.filter(|(name, _)| **name == field.identifier.as_bytes());
                        named.map(move |(_, text)| (at, field, *text))
                    })
                };
                let bytes = values().map(|(.., text)| text.len()).sum();
                measure(bytes, &|count| {
                    values().try_for_each(|(at, field, text)| count.text(at, field, text))
                })
            }
        }
    }

    fn indexed_fields(&self) -> impl Iterator<Item = (usize, &Field)> {
        self.schema.fields.iter().enumerate().filter(|(_, field)| field.is_indexed)
    }
}

/// Adds up what values need. Its methods return `None` once that does not fit.
struct Count<'a> {
    index: &'a Index,
    fits: Fits<'a>,
    bytes: usize,
    checked_bytes: usize,
    /// Postings that move count too. That may refuse a write, but never a stored document.
    has_moves: bool,
    /// The hashes of the terms so far, and whether each has a stem.
    seen: BTreeMap<u64, bool>,
}

impl<'a> Count<'a> {
    /// What `visit` counts. The error is a part that does not fit.
    fn within(
        index: &'a Index,
        fits: Fits<'a>,
        visit: impl FnOnce(&mut Self) -> Option<()>,
    ) -> Result<usize, usize> {
        let mut count = Self {
            index,
            fits,
            bytes: 0,
            checked_bytes: 0,
            has_moves: false,
            seen: BTreeMap::new(),
        };
        let is_whole = visit(&mut count).is_some();
        drop(count.seen);
        if is_whole && fits(count.bytes) { Ok(count.bytes) } else { Err(count.bytes) }
    }

    fn add(&mut self, bytes: usize) -> Option<()> {
        self.bytes += bytes;
        if self.bytes > self.checked_bytes + self.checked_bytes / 8 + STEP_BYTES {
            self.checked_bytes = self.bytes;
            // The hashes are resident now, and will not be then.
            let own = heap::tree::<u64, bool>(self.seen.len());
            (self.fits)(self.bytes.saturating_sub(own)).then_some(())?;
        }
        Some(())
    }

    fn record(&mut self, record: Record<'_>, with_texts: bool) -> Option<()> {
        let is_counted =
            |field: &Field| with_texts || !matches!(field.kind, FieldKind::Text { .. });
        for (at, field) in self.index.indexed_fields().filter(|(_, field)| is_counted(field)) {
            match record {
                Record::Hash(hash, _) => {
                    let text = hash.get(field.identifier.as_bytes());
                    text.map_or(Some(()), |text| self.text(at, field, &text))?;
                }
                Record::Json(root) => {
                    let is_vector = matches!(field.kind, FieldKind::Vector(_));
                    scalars(select(root, &field.identifier)).try_for_each(|node| {
                        match node.content() {
                            Content::String(text) => self.text(at, field, text),
                            _ => self.add(if is_vector { size_of::<f64>() } else { ITEM_BYTES }),
                        }
                    })?;
                }
            }
        }
        Some(())
    }

    fn text(&mut self, at: usize, field: &Field, text: &[u8]) -> Option<()> {
        let (index, schema, has_moves) = (self.index, &self.index.schema, self.has_moves);
        match field.kind {
            FieldKind::Text { is_stemmed, .. } => {
                for (_, term) in text::tokens(text).filter(|(_, term)| !schema.is_stopped(term)) {
                    let mut bytes = 0;
                    let has_stem =
                        *self.seen.entry(xxh3_64(term.as_bytes())).or_insert_with(|| {
                            let stem =
                                is_stemmed.then(|| schema.language.indexed_stem(&term)).flatten();
                            bytes = posting_bytes(Some(&index.terms), term.as_bytes(), has_moves);
                            bytes *= 1 + usize::from(stem.is_some());
                            stem.is_some()
                        });
                    self.add(bytes + OCCURRENCE_BYTES * (1 + usize::from(has_stem)))?;
                }
                Some(())
            }
            FieldKind::Tag { separator, .. } => {
                let tags = index.column(at).and_then(|column| column.tags());
                let mut all = text.split(|byte| Some(*byte) == separator);
                all.try_for_each(|tag| {
                    self.add(ITEM_BYTES + tag.len() + posting_bytes(tags, tag, has_moves))
                })
            }
            FieldKind::Shape => self.add(text.len() / 2 * ITEM_BYTES),
            _ => self.add(ITEM_BYTES + text.len()),
        }
    }
}

fn posting_bytes(all: Option<&Dictionary<impl IdList>>, term: &[u8], has_moves: bool) -> usize {
    match all.and_then(|all| all.postings(all.id(term)?)) {
        Some(postings) => usize::from(has_moves) * postings.moved_bytes(),
        None => TERM_BYTES + term.len(),
    }
}
