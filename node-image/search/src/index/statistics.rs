//! The size of an index, for scores and for FT.INFO.

use holdfast_wire::slot::{Slot, SlotSet};

use super::{Column, Index, Vectors};
use crate::rows::{Row, Value};

impl Index {
    /// The number of documents, and the sum of their lengths.
    pub(crate) fn size(&self) -> (u64, u64) {
        (self.len() as u64, self.totals.length as u64)
    }

    pub(crate) fn size_in(&self, slots: &SlotSet) -> (u64, u64) {
        let others = self.slots.difference(slots).ranges();
        let others = others.into_iter().flat_map(|(a, b)| self.slot_sizes.range(Slot(a)..=Slot(b)));
        others.fold(self.size(), |all, (_, other)| (all.0 - other.0, all.1 - other.1))
    }

    /// The numbers of FT.INFO. Each is a sum over shards. Only `num_docs` depends on the slots.
    pub(crate) fn statistics(&self, slots: &SlotSet) -> Row {
        let mb = |bytes: usize| bytes as f64 / f64::from(1 << 20);
        let columns: usize = self.columns.iter().map(Column::heap_bytes).sum();
        let vectors: usize = self.vectors().map(Vectors::heap_bytes).sum();
        let numbers = [
            ("num_docs", self.size_in(slots).0 as f64),
            ("max_doc_id", self.next_serial as f64),
            ("num_terms", self.terms.len() as f64),
            ("num_records", self.totals.records as f64),
            ("num_offsets", self.totals.occurrences as f64),
            ("offset_vectors_sz_mb", mb(self.totals.occurrence_bytes)),
            ("inverted_sz_mb", mb(self.terms.heap_bytes() + columns - vectors)),
            ("vector_index_sz_mb", mb(vectors)),
            ("doc_table_size_mb", mb(self.table_bytes())),
            ("key_table_size_mb", mb(self.ids.heap_bytes())),
            ("total_index_memory_sz_mb", mb(self.heap_bytes())),
            ("hash_indexing_failures", self.failures as f64),
            ("indexing failures", self.failures as f64),
        ];
        let numbers = numbers.map(|(name, number)| (name.into(), Value::Number(number)));
        let texts = self.last_failure.iter().flat_map(|(reason, key)| {
            [("last indexing error", reason), ("last indexing error key", key)]
        });
        let texts = texts.map(|(name, text)| (name.into(), Value::text(text)));
        Row { fields: numbers.into_iter().chain(texts).collect(), ..Row::default() }
    }
}
