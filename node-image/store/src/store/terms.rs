//! Finds keys by the [terms](Object::terms) of their values, such as the labels of a time series.
//!
//! The index is kept by slot, so that it is hidden and flushed with the slot's keys.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_types::Object;

use super::Store;
use crate::heap;
use crate::value::Value;

/// The length of a term, the term, and a key.
type Posting = Box<[u8]>;

/// The terms of one database.
#[derive(Debug, Default)]
pub(crate) struct Terms {
    by_slot: BTreeMap<usize, SlotTerms>,
}

/// The terms of one slot.
#[derive(Debug, Default)]
pub(super) struct SlotTerms {
    postings: BTreeSet<Posting>,
    posting_bytes: usize,
}

impl SlotTerms {
    pub(super) fn bytes(&self) -> usize {
        self.posting_bytes + heap::tree::<Posting, ()>(self.postings.len())
    }

    /// Frees up to `count` postings, and returns how many.
    pub(super) fn free(&mut self, count: usize) -> usize {
        let freed = std::iter::from_fn(|| self.postings.pop_last()).take(count);
        freed.map(|posting| self.posting_bytes -= heap::block(posting.len())).count()
    }
}

fn posting(term: &[u8], key: &[u8]) -> Posting {
    [&(term.len() as u32).to_le_bytes(), term, key].concat().into()
}

fn object_of(value: Option<&Value>) -> Option<&dyn Object> {
    if let Some(Value::Object(object)) = value { Some(object.as_ref()) } else { None }
}

impl Terms {
    /// Records that a key's value was added, replaced or removed. Returns the change in heap size.
    #[cold]
    pub(super) fn update(
        &mut self,
        slot: usize,
        key: &[u8],
        old: Option<&Value>,
        new: Option<&Value>,
    ) -> isize {
        let [old, new] = [old, new].map(|value| object_of(value).map_or(Vec::new(), Object::terms));
        if old == new {
            return 0;
        }
        let terms = self.by_slot.entry(slot).or_default();
        let before = terms.bytes();
        for posting in old.iter().filter_map(|term| terms.postings.take(&posting(term, key))) {
            terms.posting_bytes -= heap::block(posting.len());
        }
        for posting in new.iter().map(|term| posting(term, key)) {
            let bytes = heap::block(posting.len());
            terms.posting_bytes += if terms.postings.insert(posting) { bytes } else { 0 };
        }
        let after = terms.bytes();
        if terms.postings.is_empty() {
            self.by_slot.remove(&slot);
        }
        after as isize - before as isize
    }

    pub(super) fn take(&mut self, slot: usize) -> Option<SlotTerms> {
        self.by_slot.remove(&slot)
    }
}

impl Store {
    /// The visible keys whose values have this term, sorted. Some may have expired.
    /// `None` if there are more than `max`.
    pub fn keys_with_term(&self, db: usize, term: &[u8], max: usize) -> Option<Vec<Vec<u8>>> {
        let start = posting(term, b"");
        let slots = self.dbs.get(db).into_iter().flat_map(|db| &db.terms.by_slot);
        let visible = slots.filter(|(slot, _)| !self.is_hidden(**slot));
        let keys = visible.flat_map(|(_, terms)| {
            let postings = terms.postings.range::<Posting, _>(&start..);
            postings.map_while(|posting| posting.strip_prefix(&*start))
        });
        let mut keys: Vec<&[u8]> = keys.take(max.saturating_add(1)).collect();
        (keys.len() <= max).then_some(())?;
        keys.sort_unstable();
        Some(keys.into_iter().map(<[u8]>::to_vec).collect())
    }
}

#[cfg(test)]
mod tests {
    use holdfast_types::harness::Pair;
    use holdfast_wire::slot::key_slot;

    use crate::{HashSeed, Store, StoreConfig, Value};

    fn series(labels: &str) -> Value {
        let mut pair = Pair::default();
        pair.say(&format!("TS.CREATE k LABELS {labels}"));
        Value::Object(pair.primary.keys.pop_first().unwrap().1)
    }

    #[test]
    fn the_terms_follow_their_keys_and_leave_no_memory_behind() {
        let seed = HashSeed([5; 16]);
        let mut store = Store::new(StoreConfig { databases: 1, cluster: true, seed });
        let (empty, both) = (store.used_bytes(), series("a b c d"));
        for key in ["removed", "replaced", "relabelled", "hidden", "kept"] {
            store.insert(0, key.as_bytes(), both.clone(), None, 0);
        }
        store.remove(0, b"removed", 0);
        store.insert_text(0, b"replaced", b"text", None, 0);
        store.insert(0, b"relabelled", series("a bb c d"), None, 0);
        store.hide_slots([key_slot(b"hidden")].into_iter().collect());
        assert_eq!(store.keys_with_term(0, b"a=b", usize::MAX).unwrap(), [b"kept"]);
        assert_eq!(
            store.keys_with_term(0, b"c=d", usize::MAX).unwrap(),
            [&b"kept"[..], b"relabelled"]
        );
        assert_eq!([1, 2].map(|max| store.keys_with_term(0, b"c=d", max).is_some()), [false, true]);
        store.flush_all();
        assert!(store.keys_with_term(0, b"c=d", usize::MAX).unwrap().is_empty());
        while store.reclaim(1) {}
        assert_eq!((store.used_bytes(), store.buried_bytes()), (empty, 0));
    }
}
