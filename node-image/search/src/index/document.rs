//! What an index knows about one key: enough to match it, to score it and to remove it.

use std::sync::Arc;

use holdfast_types::heap;
use holdfast_wire::slot::Slot;

use super::Id;
use super::append::insert_all;
use super::column::Column;
use super::record::{Extract, Item};
use super::terms::{Terms, TextWriter};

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
        let terms = self.terms.as_deref().map_or(0, Terms::heap_bytes);
        heap::shared(self.key.len()) + heap::array::<Entry>(self.entries.len()) + terms
    }

    pub(super) fn occurrence_bytes(&self) -> usize {
        self.terms.as_ref().map_or(0, |terms| terms.occurrences().bytes.len())
    }

    pub(super) fn has_text_of(&self, extract: &Extract<'_>) -> bool {
        self.terms.as_ref().map(|terms| terms.digest) == extract.digest
    }

    /// Takes new contents, and returns whether its terms or entries have changed.
    pub(super) fn update(
        &mut self,
        extract: Extract<'_>,
        text: &mut TextWriter<'_>,
        columns: &mut [Column],
    ) -> bool {
        (self.is_dormant, self.score) = (extract.is_dormant, extract.score);
        self.value_bytes = extract.value_bytes.try_into().unwrap_or(u32::MAX);
        let has_other_text = !self.has_text_of(&extract);
        if has_other_text {
            self.terms = text.replace(self.terms.take(), &extract);
        }
        self.update_entries(text.id, extract.items, columns) || has_other_text
    }

    /// Whether more values of a field leave its present entries as they are.
    pub(super) fn is_extensible(&self, field: usize, column: &Column) -> bool {
        let first = self.entries(field).first();
        first.is_some_and(|it| !it.is_missing && (it.spelling == 0 || column.tags().is_none()))
    }

    /// Like [`Document::update`], for values that follow those of their fields.
    pub(super) fn append(
        &mut self,
        extract: Extract<'_>,
        text: &mut TextWriter<'_>,
        columns: &mut [Column],
    ) -> bool {
        self.value_bytes = extract.value_bytes.try_into().unwrap_or(u32::MAX);
        if let Some(terms) = self.terms.as_mut().filter(|_| !extract.texts.is_empty()) {
            text.append(terms, &extract);
        }
        let mut added = Vec::new();
        for ((field, column), items) in (0..).zip(columns).zip(extract.items) {
            for mut item in items {
                let mut at = self.entries.partition_point(|entry| entry.field <= field);
                if let (Item::Tag(tag, spelling), Some(tags)) = (&mut item, column.tags()) {
                    let own = self.entries(field.into());
                    let found = own.binary_search_by(|it| tags.text(it.bits as u32).cmp(tag));
                    let Err(before) = found else { continue };
                    (at, *spelling) = (at - own.len() + before, 0);
                }
                added.extend(column.insert(field, item, text.id).map(|entry| (at, [entry])));
            }
        }
        insert_all(&mut self.entries, &added);
        true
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
