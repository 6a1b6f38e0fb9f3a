//! One index: its documents, and the structures that lead from a value to them.
//!
//! ```text
//!   key ──> id ──> document: where each term occurs, and the values of the other fields
//!            ^
//!            ├── term or stem ──> postings
//!            └── one column a field: tag ──> postings, (number, id), or vector handle ──> id
//! ```
//!
//! The postings of a term also have its frequencies and positions, so most matches are counted
//! without their documents. A document decides the rest, and gives the exact score. A removal
//! needs its terms anyway, because the key's former value is gone by then.
//!
//! A key keeps its id while it is rewritten. So a write touches only the fields that differ, and a
//! query that takes many steps meets each key once, without a snapshot.
//!
//! Invariants:
//!
//! - A document is in exactly the postings and columns that its terms and entries name.
//! - A document that enters the index has a higher `serial` than all before it.
//! - Each change of an existing document's terms or entries appends its id to `rewrites`. So does
//!   a document that enters with an id below `id_end`.

mod append;
pub(crate) mod block;
mod column;
mod dictionary;
mod document;
mod growth;
mod keys;
mod lengths;
mod occurrences;
mod postings;
mod record;
mod slab;
mod statistics;
mod term_cache;
mod terms;
mod text_postings;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use holdfast_store::{Store, heap};
use holdfast_vectors::Worker;
use holdfast_wire::slot::{SLOTS, Slot, SlotSet, key_slot};
use roaring::RoaringBitmap;

use crate::schema::{Schema, shown};
pub use append::Append;
pub(crate) use column::{Column, Vectors, sortable_bits};
pub(crate) use dictionary::{Dictionary, IdList};
pub(crate) use document::Document;
pub use growth::Contents;
pub(crate) use growth::{Fits, Room, is_large};
use keys::Keys;
pub(crate) use lengths::{Lengths, WINDOW};
pub(crate) use occurrences::Occurrences;
use record::Extract;
pub(crate) use record::Record;
use slab::Slab;
use term_cache::TermCache;
pub(crate) use terms::Terms;
use terms::TextWriter;
pub(crate) use text_postings::{Location, TextPostings};

/// How many rewrites a run may miss between two steps, before it must look at every document.
const REWRITES_KEPT: usize = if cfg!(test) { 64 } else { 8192 };

/// The documents that one call of [`Index::refresh_due`] reads again.
const DUE_PER_STEP: usize = 16;

/// The same for [`Index::retry`].
const RETRIES_PER_STEP: usize = 256;

/// In a usual text.
const BYTES_PER_TERM: usize = 8;

/// Identifies a document in its index. The id of a removed one is used again.
pub(crate) type Id = u32;

/// Where the keys of an index are.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Source<'a> {
    pub(crate) store: &'a Store,
    pub(crate) db: usize,
    pub(crate) now_ms: i64,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Index {
    schema: Schema,
    seed: u64,
    room: Arc<Room>,
    documents: Slab<Document>,
    ids: Keys,
    terms: Dictionary<TextPostings>,
    term_cache: TermCache,
    lengths: Lengths,
    /// One for each field.
    columns: Vec<Column>,
    /// The documents that change when that time has passed.
    due: BTreeSet<(i64, Id)>,
    /// The keys for which there was no memory, each with a part of what it needed.
    refused: BTreeMap<Box<[u8]>, usize>,
    /// See [`Index::size`].
    slot_sizes: BTreeMap<Slot, (u64, u64)>,
    /// The keys of `slot_sizes`.
    slots: SlotSet,
    id_end: Id,
    next_serial: u64,
    /// The latest of `rewrite_count` rewrites.
    rewrites: VecDeque<Id>,
    rewrite_count: u64,
    totals: Totals,
    failures: u64,
    /// The reason and the key.
    last_failure: Option<(String, String)>,
}

/// Sums over the documents.
#[derive(Debug, Default)]
struct Totals {
    heap_bytes: usize,
    length: usize,
    records: usize,
    occurrences: usize,
    occurrence_bytes: usize,
    dormant: usize,
}

impl Totals {
    fn count(&mut self, document: &Document, operation: fn(usize, usize) -> usize) {
        self.heap_bytes = operation(self.heap_bytes, document.heap_bytes());
        self.length = operation(self.length, document.length() as usize);
        self.records = operation(self.records, document.records());
        self.occurrences = operation(self.occurrences, document.occurrences());
        self.occurrence_bytes = operation(self.occurrence_bytes, document.occurrence_bytes());
        self.dormant = operation(self.dormant, document.is_dormant.into());
    }
}

impl Index {
    pub(crate) fn new(schema: Schema, seed: u64) -> Self {
        Self {
            columns: schema.fields.iter().map(|field| Column::new(field, seed)).collect(),
            schema,
            seed,
            room: Arc::default(),
            documents: Slab::default(),
            ids: Keys::default(),
            terms: Dictionary::default(),
            term_cache: TermCache::default(),
            lengths: Lengths::default(),
            due: BTreeSet::new(),
            refused: BTreeMap::new(),
            slot_sizes: BTreeMap::new(),
            slots: SlotSet::new(),
            id_end: 0,
            next_serial: 0,
            rewrites: VecDeque::new(),
            rewrite_count: 0,
            totals: Totals::default(),
            failures: 0,
            last_failure: None,
        }
    }

    /// Refuses the documents for which there is no room.
    pub(crate) fn within(self, room: &Arc<Room>) -> Self {
        Self { room: Arc::clone(room), ..self }
    }

    /// Makes the index reflect a key, whatever has happened to it.
    pub(crate) fn refresh(&mut self, source: &Source<'_>, key: &[u8]) {
        if !self.covers(key) {
            return;
        }
        let stored = source.store.stored_key(source.db, key);
        let stored = stored.filter(|stored| !stored.is_expired(source.now_ms));
        let value = stored.as_ref().map(|stored| stored.value());
        let record = value.as_deref().and_then(|it| Record::of(it, &self.schema, source.now_ms));
        let expiry_ms = stored.and_then(|stored| stored.expiry_ms);
        let id = self.ids.get(key);
        self.refused.remove(key);
        let Some(record) = record else { return self.remove(id, key) };
        let extract =
            record.passes(&self.schema, key).then(|| self.extract(record, id, key)).flatten();
        let due_ms = record.due_ms(&self.schema);
        let Some(extract) = extract.or_else(|| due_ms.map(|_| Extract::dormant())) else {
            return self.remove(id, key);
        };
        let before = self.heap_bytes();
        match id.or_else(|| self.add(key)) {
            Some(id) => self.update(id, extract, due_ms.into_iter().chain(expiry_ms).min()),
            None => self.fail("The index is limited to 4294967295 documents".into(), key),
        }
        self.room.note_growth(self.heap_bytes().saturating_sub(before));
    }

    /// Tries some of the refused keys again, if they needed less than half of `room_bytes`. One
    /// that fails waits for twice the room.
    pub(crate) fn retry(&mut self, source: &Source<'_>, room_bytes: usize) {
        let (mut left, mut keys) = (room_bytes / 2, Vec::new());
        for (key, need) in &self.refused {
            if keys.len() < RETRIES_PER_STEP && *need < left {
                left -= need;
                keys.push((key.clone(), *need));
            }
        }
        for (key, need) in keys {
            self.refresh(source, &key);
            self.refused.entry(key).and_modify(|more| *more = (*more).max(2 * need + 1));
        }
    }

    /// Refreshes some of the documents whose key or field has expired. True if none is left.
    pub(crate) fn refresh_due(&mut self, source: &Source<'_>) -> bool {
        let first = |index: &Self| {
            let (_, id) = index.due.first().filter(|(due_ms, _)| *due_ms < source.now_ms)?;
            Some(Arc::clone(&index.documents.get(*id)?.key))
        };
        for _ in 0..DUE_PER_STEP {
            let Some(key) = first(self) else { break };
            self.refresh(source, &key);
        }
        first(self).is_none()
    }

    /// Takes a schema that only appends fields. Every key must then be refreshed.
    pub(crate) fn extend(&mut self, schema: Schema) -> bool {
        let mut former = schema.clone();
        let added = former.fields.split_off(self.columns.len().min(schema.fields.len()));
        let is_extension = former == self.schema;
        if is_extension {
            self.columns.extend(added.iter().map(|field| Column::new(field, self.seed)));
            self.schema = schema;
        }
        is_extension
    }

    pub(crate) fn schema(&self) -> &Schema {
        &self.schema
    }

    pub(crate) fn covers(&self, key: &[u8]) -> bool {
        self.schema.prefixes.iter().any(|prefix| key.starts_with(prefix))
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        self.id(key).and_then(|id| self.document(id)).is_some()
    }

    /// Those that are not [`Index::contains`] are dormant.
    pub(crate) fn keys(&self) -> &Keys {
        &self.ids
    }

    pub(crate) fn len(&self) -> usize {
        self.ids.len() - self.totals.dormant
    }

    pub(crate) fn has_refused(&self) -> bool {
        !self.refused.is_empty()
    }

    /// The keys of these slots that belong into the index, but for which there was no memory.
    pub(crate) fn missing(
        &self,
        source: &Source<'_>,
        slots: &SlotSet,
    ) -> impl Iterator<Item = &[u8]> {
        self.refused.keys().map(|key| &**key).filter(|key| {
            let stored = || source.store.stored_key(source.db, key);
            slots.contains(key_slot(key))
                && stored().is_some_and(|it| !it.is_expired(source.now_ms))
        })
    }

    pub(crate) fn failures(&self) -> u64 {
        self.failures
    }

    /// The vectors that are not in a graph yet.
    pub(crate) fn backlog(&self) -> usize {
        self.vectors().map(|vectors| vectors.index.backlog()).sum()
    }

    pub(crate) fn workers(&self) -> Vec<Worker> {
        self.vectors().filter_map(|vectors| vectors.index.worker()).collect()
    }

    /// Its time does not depend on the number of documents.
    pub(crate) fn heap_bytes(&self) -> usize {
        heap::array::<Column>(self.columns.capacity())
            + self.columns.iter().map(Column::heap_bytes).sum::<usize>()
            + self.terms.heap_bytes()
            + self.term_cache.heap_bytes()
            + self.table_bytes()
            + self.ids.heap_bytes()
    }

    pub(crate) fn id(&self, key: &[u8]) -> Option<Id> {
        self.ids.get(key)
    }

    pub(crate) fn document(&self, id: Id) -> Option<&Document> {
        self.documents.get(id).filter(|document| !document.is_dormant)
    }

    pub(crate) fn all_ids(&self) -> RoaringBitmap {
        self.documents.ids()
    }

    /// Above the id of every document so far.
    pub(crate) fn id_end(&self) -> Id {
        self.id_end
    }

    pub(crate) fn unused_ids(&self, ids: Range<Id>) -> impl Iterator<Item = Id> {
        self.documents.unused(ids)
    }

    /// Whether some ids are in use, but have no [`Index::document`].
    pub(crate) fn has_dormant(&self) -> bool {
        self.totals.dormant > 0
    }

    /// The slots that have a document.
    pub(crate) fn slots(&self) -> &SlotSet {
        &self.slots
    }

    pub(crate) fn lengths(&self) -> &Lengths {
        &self.lengths
    }

    pub(crate) fn terms(&self) -> &Dictionary<TextPostings> {
        &self.terms
    }

    pub(crate) fn column(&self, field: usize) -> Option<&Column> {
        self.columns.get(field)
    }

    /// Above the serial of every document so far.
    pub(crate) fn next_serial(&self) -> u64 {
        self.next_serial
    }

    pub(crate) fn rewrite_count(&self) -> u64 {
        self.rewrite_count
    }

    /// What was rewritten after [`Index::rewrite_count`] was `count`, unless that is forgotten.
    pub(crate) fn rewrites_since(&self, count: u64) -> Option<impl Iterator<Item = Id>> {
        let missed = self.rewrite_count.checked_sub(count)? as usize;
        Some(self.rewrites.range(self.rewrites.len().checked_sub(missed)?..).copied())
    }

    fn vectors(&self) -> impl Iterator<Item = &Vectors> {
        self.columns.iter().filter_map(Column::vectors)
    }

    fn table_bytes(&self) -> usize {
        self.totals.heap_bytes
            + self.documents.heap_bytes()
            + self.lengths.heap_bytes()
            + usize::from(SLOTS) / 8
            + heap::tree::<(i64, Id), ()>(self.due.len())
            + heap::tree::<Slot, (u64, u64)>(self.slot_sizes.len())
            + heap::array::<Id>(self.rewrites.capacity())
    }

    /// `None` after a failure.
    fn extract<'a>(
        &mut self,
        record: Record<'a>,
        id: Option<Id>,
        key: &[u8],
    ) -> Option<Extract<'a>> {
        let bytes = record.bytes();
        let old = id.and_then(|id| self.documents.get(id));
        self.room
            .check_items(self, record, bytes, old)
            .map_err(|need| self.refuse(need, key))
            .ok()?;
        let extract =
            record.extract(&self.schema, bytes).map_err(|why| self.fail(why, key)).ok()?;
        let old = id.and_then(|id| self.documents.get(id));
        if !old.is_some_and(|it| it.has_text_of(&extract)) {
            self.room
                .check_texts(self, &extract, old)
                .map_err(|need| self.refuse(need, key))
                .ok()?;
        }
        Some(extract)
    }

    fn refuse(&mut self, need: usize, key: &[u8]) {
        self.refused.insert(key.into(), need);
        let reason = format!(
            "OOM Indexing the key needs at least {} MiB, which would exceed the memory limit. \
             Split the document, or add memory",
            need.div_ceil(1 << 20)
        );
        self.fail(reason, key);
    }

    fn fail(&mut self, reason: String, key: &[u8]) {
        self.failures += 1;
        self.last_failure = Some((reason, shown(key)));
    }

    /// Adds a dormant document.
    fn add(&mut self, key: &[u8]) -> Option<Id> {
        let key: Arc<[u8]> = key.into();
        let id = self.documents.insert(Document::new(Arc::clone(&key), key_slot(&key)))?;
        self.totals.count(self.documents.get(id)?, usize::wrapping_add);
        self.ids.insert(key, id);
        Some(id)
    }

    fn remove(&mut self, id: Option<Id>, key: &[u8]) {
        let Some(id) = id else { return };
        self.update(id, Extract::dormant(), None);
        self.ids.remove(key);
        if let Some(document) = self.documents.remove(id) {
            self.totals.count(&document, usize::wrapping_sub);
        }
        if self.ids.last().is_none() {
            (self.rewrites, self.lengths, self.term_cache) = Default::default();
        }
    }

    fn update(&mut self, id: Id, extract: Extract<'_>, due_ms: Option<i64>) {
        let Some(document) = self.documents.get_mut(id) else { return };
        let (was_dormant, former_length) = (document.is_dormant, document.length());
        let added = extract.text_bytes() / BYTES_PER_TERM;
        self.term_cache.fit(self.totals.occurrences.max(added), self.terms.len().max(added));
        self.totals.count(document, usize::wrapping_sub);
        let (dictionary, cache) = (&mut self.terms, &mut self.term_cache);
        let mut text = TextWriter { id, schema: &self.schema, dictionary, cache };
        let is_changed = if extract.is_appended {
            document.append(extract, &mut text, &mut self.columns)
        } else {
            document.update(extract, &mut text, &mut self.columns)
        };
        self.totals.count(document, usize::wrapping_add);
        self.lengths.set(id, document.length());
        if document.due_ms != due_ms {
            if let Some(former_ms) = document.due_ms {
                self.due.remove(&(former_ms, id));
            }
            self.due.extend(due_ms.map(|due_ms| (due_ms, id)));
            document.due_ms = due_ms;
        }
        if (was_dormant, former_length) != (document.is_dormant, document.length()) {
            let (count, length) = self.slot_sizes.entry(document.slot).or_default();
            *count = *count + u64::from(was_dormant) - u64::from(document.is_dormant);
            *length = *length + u64::from(document.length()) - u64::from(former_length);
            if *count == 0 {
                self.slot_sizes.remove(&document.slot);
                self.slots.remove(document.slot);
            }
        }
        match (was_dormant, document.is_dormant) {
            (true, false) => {
                document.serial = self.next_serial;
                self.next_serial += 1;
                self.slots.insert(document.slot);
                if id < self.id_end {
                    self.note_rewrite(id);
                }
                self.id_end = self.id_end.max(id + 1);
            }
            (false, false) if is_changed => self.note_rewrite(id),
            _ => {}
        }
    }

    fn note_rewrite(&mut self, id: Id) {
        if self.rewrites.len() == REWRITES_KEPT {
            self.rewrites.pop_front();
        }
        self.rewrites.push_back(id);
        self.rewrite_count += 1;
    }
}
