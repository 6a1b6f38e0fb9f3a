//! Defragmentation: what lies in a thinly used page of the allocator moves, so that the page goes.
//!
//! ```text
//!   pages   |x . . x . .|. . x . . .|x x x x x x|     first walk: how much of each page is used
//!           |x x . x . .|           |x x x x x x|     second walk: thin ones are copied from
//! ```
//!
//! The allocator does not tell how full a page is, but addresses do. It fills one page after the
//! other, so copies gather, and a page that has become full by them is left alone. Moved are
//! entries, strings and the blocks of small collections; the nodes of large collections are not.
//! A count that writes have outdated costs a copy too many or too few, and nothing else.
//!
//! Invariant: nothing changes that a client or a cut can see. Not known here: when it is worth it.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Store;
use crate::entry::{Content, Entry, allocated};
use crate::string::StringValue;
use crate::value::Value;

/// Blocks up to so many bytes share pages of so many; larger ones are left where they are. These
/// are mimalloc's sizes.
const PAGES: [(usize, usize); 2] = [(10 << 10, 64 << 10), (80 << 10, 512 << 10)];
/// A page is thin while more than this part of it could take further blocks.
const FREE_PART: usize = 12;

/// How far a defragmentation is.
#[derive(Debug, Default)]
pub struct Defrag {
    is_counted: bool,
    db: usize,
    slot: usize,
    bucket: usize,
    /// Bytes in use, by the address of their page.
    pages: BTreeMap<usize, usize>,
    /// Keys that were moved.
    pub moved: u64,
    /// Keys that lay well.
    pub stayed: u64,
}

/// An allocation.
struct Block {
    page: usize,
    page_bytes: usize,
    bytes: usize,
}

fn blocks(entry: &Entry) -> impl Iterator<Item = Block> + use<> {
    let (head, body) = match entry.content() {
        Content::Value(Value::String(StringValue::Raw(text))) => (
            Some((Arc::as_ptr(text).addr(), crate::string::SHARED_BYTES)),
            Some((text.as_ptr().addr(), text.capacity())),
        ),
        Content::Value(value) => (None, value.block().map(|b| (b.as_ptr().addr(), b.len()))),
        Content::Int(_) | Content::Text(..) => (None, None),
    };
    let own = (entry.address().addr(), entry.own_bytes());
    [Some(own), head, body].into_iter().flatten().filter_map(|(address, bytes)| {
        let (_, page_bytes) = PAGES.into_iter().find(|(most, _)| bytes <= *most)?;
        Some(Block { page: address & !(page_bytes - 1), page_bytes, bytes: allocated(bytes) })
    })
}

/// The same entry in other memory; none where that would take long.
fn copy_of(entry: &Entry) -> Option<Entry> {
    let [.., (bytes_max, _)] = PAGES;
    let mut copy = (entry.bytes() <= bytes_max).then(|| entry.clone())?;
    copy.own_its_text();
    Some(copy)
}

impl Defrag {
    fn count(&mut self, entry: &Entry) {
        blocks(entry).for_each(|block| *self.pages.entry(block.page).or_default() += block.bytes);
    }

    fn is_thin(&self, block: &Block) -> bool {
        let used = self.pages.get(&block.page).copied().unwrap_or(block.page_bytes);
        block.page_bytes.saturating_sub(used) > block.bytes.max(block.page_bytes / FREE_PART)
    }

    fn visit(&mut self, entry: &mut Entry) {
        if !self.is_counted {
            return self.count(entry);
        }
        let lies_badly = blocks(entry).any(|block| self.is_thin(&block));
        let Some(copy) = lies_badly.then(|| copy_of(entry)).flatten() else {
            self.stayed += 1;
            return;
        };
        for block in blocks(entry) {
            let used = self.pages.entry(block.page).or_default();
            *used = used.saturating_sub(block.bytes);
        }
        self.count(&copy);
        *entry = copy;
        self.moved += 1;
    }
}

impl Store {
    /// Goes on with a defragmentation for one bucket, some ten keys; false when it is over.
    pub fn defrag(&mut self, run: &mut Defrag) -> bool {
        let Some(db) = self.dbs.get_mut(run.db) else {
            run.db = 0;
            return !std::mem::replace(&mut run.is_counted, true);
        };
        let Some(slot) = db.next_slot(run.slot, false) else {
            (run.db, run.slot, run.bucket) = (run.db + 1, 0, 0);
            return true;
        };
        let Some(table) = db.table_mut(slot).filter(|one| run.bucket < one.table.bucket_count())
        else {
            (run.slot, run.bucket) = (slot + 1, 0);
            return true;
        };
        for entry in table.table.bucket_entries_mut(run.bucket) {
            // A copy has no room to spare, where the original may have had some.
            let before = entry.bytes();
            run.visit(entry);
            table.bytes = table.bytes + entry.bytes() - before;
            self.entry_bytes = self.entry_bytes + entry.bytes() - before;
        }
        (run.slot, run.bucket) = (slot, run.bucket + 1);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{CutFilter, HashSeed, StoreConfig};

    #[test]
    fn keys_that_move_keep_their_values_their_times_and_their_place_in_a_cut() {
        let seed = HashSeed([7; 16]);
        let mut store = Store::new(StoreConfig { databases: 2, cluster: true, seed });
        let value = |n: u16| Value::from(StringValue::new(&vec![n as u8; usize::from(n % 700)]));
        for n in 0..5000_u16 {
            store.insert(1, &n.to_be_bytes(), value(n), Some(i64::from(n) + 1), 0);
        }
        (0..5000_u16).filter(|n| n % 5 != 0).for_each(|n| _ = store.remove(1, &n.to_be_bytes(), 0));
        let (cut, bytes) = (store.begin_cut(CutFilter::All), store.used_bytes());
        let mut run = Defrag::default();
        while store.defrag(&mut run) {}
        assert!(run.moved > 0 && run.moved + run.stayed == 1000, "{run:?}");
        assert_eq!(store.used_bytes(), bytes);
        let mut seen = 0;
        store.scan_cut(cut, usize::MAX, &mut |entry| {
            let n = u16::from_be_bytes(entry.key.try_into().unwrap());
            assert_eq!((entry.value, entry.expiry_ms), (&value(n), Some(i64::from(n) + 1)));
            seen += 1;
        });
        assert_eq!(seen, 1000);
    }
}
