//! Active defragmentation: moves allocations out of sparsely used pages, so that those are freed.
//!
//! ```text
//!   pages   |x . . x . .|. . x . . .|x x x x x x|     first walk: how much of each page is used
//!           |x x . x . .|           |x x x x x x|     second walk: thin ones are copied from
//! ```
//!
//! The allocator does not report how full a page is, but addresses reveal it. In each size class,
//! as many pages are evacuated (*given up*) as the others have room for. The allocator would place
//! the copies in the gaps of those same pages, so any gap that it offers there is held (*plugged*)
//! until the page is empty.
//!
//! Entries, strings and the blocks of small collections are moved. The nodes of larger ones move
//! only in a run that *rebuilds* them from their payloads, which fills one page after another. A
//! count made stale by writes only costs an extra or a missed copy.
//!
//! Invariant: nothing changes that a client or a snapshot can see, except what a reload changes
//! in a rebuilt value.

use std::collections::BTreeMap;
use std::mem::MaybeUninit;
use std::sync::Arc;

use super::Store;
use crate::Limits;
use crate::entry::{Content, Entry, allocated};
use crate::rdb::{dump_payload, restore_payload};
use crate::string::StringValue;
use crate::value::Value;

/// Pairs of maximum block size and page size, as in mimalloc. Larger blocks are not moved.
const PAGES: [(usize, usize); 2] = [(10 << 10, 64 << 10), (80 << 10, 512 << 10)];
/// A page can count as sparse only if more than 1/`FREE_PART` of it is free.
const FREE_PART: usize = 12;

/// The maximum gaps plugged for one block before yielding to other work.
const PLUGS_AT_ONCE: usize = 128;

/// The progress of a defragmentation run.
#[derive(Debug, Default)]
pub struct Defrag {
    rebuilt_bytes_max: usize,
    is_counted: bool,
    db: usize,
    slot: usize,
    bucket: usize,
    /// Pages by address.
    pages: BTreeMap<usize, Page>,
    /// Size classes by block size.
    sizes: BTreeMap<usize, Size>,
    /// Keys that were moved.
    pub moved: u64,
    /// Keys that were not moved.
    pub stayed: u64,
}

#[derive(Debug, Default)]
struct Page {
    used_bytes: usize,
    is_given_up: bool,
    plugs: Vec<Box<[MaybeUninit<u8>]>>,
}

/// All pages with blocks of one size, as they were counted.
#[derive(Debug, Default)]
struct Size {
    pages: usize,
    used_bytes: usize,
    given_up: usize,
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
        Content::Int(_) | Content::Text(..) | Content::Inline(_) => (None, None),
    };
    let own = (entry.address().addr(), entry.own_bytes());
    [Some(own), head, body].into_iter().flatten().filter_map(|(address, bytes)| {
        let (_, page_bytes) = PAGES.into_iter().find(|(most, _)| (1..=*most).contains(&bytes))?;
        Some(Block { page: address & !(page_bytes - 1), page_bytes, bytes: allocated(bytes) })
    })
}

/// A newly allocated copy of an entry; `None` if it is too large to copy quickly.
fn copy_of(entry: &Entry) -> Option<Entry> {
    let [.., (bytes_max, _)] = PAGES;
    let mut copy = (entry.bytes() <= bytes_max).then(|| entry.clone())?;
    copy.own_its_text();
    Some(copy)
}

impl Defrag {
    /// A run that also rebuilds the values of up to this size, while no snapshot shares them.
    pub fn rebuilding(bytes_max: usize) -> Self {
        Self { rebuilt_bytes_max: bytes_max, ..Self::default() }
    }

    /// Skips the remaining keys. The run still releases its plugs in steps.
    pub fn cancel(&mut self) {
        (self.db, self.is_counted) = (usize::MAX, true);
    }

    fn rebuild(&self, entry: &mut Entry, limits: &Limits) {
        if !self.is_counted
            && entry.bytes() <= self.rebuilt_bytes_max
            && let Ok(value) = entry.value_mut()
            && !matches!(value, Value::String(_) | Value::Object(_))
            && value.block().is_none()
            && let Ok(copy) = restore_payload(&dump_payload(value, limits), limits)
            && copy == *value
        {
            *value = copy;
        }
    }

    fn count(&mut self, entry: &Entry) {
        for block in blocks(entry) {
            let page = self.pages.entry(block.page).or_default();
            if !self.is_counted {
                let size = self.sizes.entry(block.bytes).or_default();
                size.pages += usize::from(page.used_bytes == 0);
                size.used_bytes += block.bytes;
            }
            page.used_bytes += block.bytes;
        }
    }

    /// Whether the block's page is evacuated. A sparse page is, if the other pages have room.
    fn gives_up(&mut self, block: &Block) -> bool {
        let counted = self.pages.get_mut(&block.page).zip(self.sizes.get_mut(&block.bytes));
        let Some((page, size)) = counted else { return false };
        let room = block.page_bytes / block.bytes * block.bytes;
        let is_thin = room.saturating_sub(page.used_bytes) > block.bytes.max(room / FREE_PART)
            && page.used_bytes <= (size.used_bytes / size.pages.max(1)).max(room / 2);
        let is_spare = size.given_up + size.used_bytes.div_ceil(room) < size.pages;
        if !page.is_given_up && is_thin && is_spare {
            page.is_given_up = true;
            size.given_up += 1;
        }
        page.is_given_up
    }

    /// Plugs gaps in evacuated pages. True once the allocator offers a block in another page.
    fn plug_gaps(&mut self, block: &Block) -> bool {
        for _ in 0..PLUGS_AT_ONCE {
            let offered = Box::<[u8]>::new_uninit_slice(block.bytes);
            match self.pages.get_mut(&(offered.as_ptr().addr() & !(block.page_bytes - 1))) {
                Some(page) if page.is_given_up => page.plugs.push(offered),
                _ => return true,
            }
        }
        false
    }

    /// False when the entry has to be visited once more.
    fn visit(&mut self, entry: &mut Entry) -> bool {
        if !self.is_counted {
            self.count(entry);
            return true;
        }
        let lies_badly = blocks(entry).any(|block| self.gives_up(&block));
        if lies_badly && !blocks(entry).all(|block| self.plug_gaps(&block)) {
            return false;
        }
        let Some(copy) = lies_badly.then(|| copy_of(entry)).flatten() else {
            self.stayed += 1;
            return true;
        };
        self.count(&copy);
        for block in blocks(entry) {
            let page = self.pages.entry(block.page).or_default();
            page.used_bytes = page.used_bytes.saturating_sub(block.bytes);
            if page.used_bytes == 0 {
                self.pages.remove(&block.page);
            }
        }
        *entry = copy;
        self.moved += 1;
        true
    }
}

impl Store {
    /// Defragments one bucket, about ten keys. Returns false when the run is complete.
    pub fn defrag(&mut self, run: &mut Defrag) -> bool {
        let limits = (!self.has_snapshots()).then(|| self.limits());
        let Some(db) = self.dbs.get_mut(run.db) else {
            if run.is_counted {
                // Release the remaining plugs, one page per call.
                return run.pages.pop_first().is_some();
            }
            (run.db, run.is_counted) = (0, true);
            return true;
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
            limits.iter().for_each(|limits| run.rebuild(entry, limits));
            if !run.visit(entry) {
                return true;
            }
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
    use crate::{HashSeed, SnapshotFilter, StoreConfig};

    #[test]
    fn keys_that_move_keep_their_values_their_times_and_their_part_in_a_snapshot() {
        let seed = HashSeed([7; 16]);
        let mut store = Store::new(StoreConfig { databases: 2, cluster: true, seed });
        let value = |n: u16| Value::from(StringValue::new(&vec![n as u8; usize::from(n % 700)]));
        for n in 0..5000_u16 {
            store.insert(1, &n.to_be_bytes(), value(n), Some(i64::from(n) + 1), 0);
        }
        (0..5000_u16).filter(|n| n % 5 != 0).for_each(|n| _ = store.remove(1, &n.to_be_bytes(), 0));
        let (snapshot, bytes) = (store.begin_cut(SnapshotFilter::All), store.used_bytes());
        let mut run = Defrag::default();
        while store.defrag(&mut run) {}
        assert!(run.moved > 0 && run.moved + run.stayed == 1000, "{run:?}");
        assert_eq!(store.used_bytes(), bytes);
        let mut seen = 0;
        store.scan_cut(snapshot, usize::MAX, &mut Vec::new(), &mut |entry| {
            let n = u16::from_be_bytes(entry.key.try_into().unwrap());
            assert_eq!((entry.value, entry.expiry_ms), (&value(n), Some(i64::from(n) + 1)));
            seen += 1;
        });
        assert_eq!(seen, 1000);
    }

    #[test]
    fn a_rebuild_shrinks_a_thinned_collection_and_keeps_its_members() {
        let seed = HashSeed([7; 16]);
        let mut store = Store::new(StoreConfig { databases: 1, cluster: false, seed });
        let mut hash = crate::hash::Hash::new();
        (0..5000_u16).for_each(|n| _ = hash.set(&n.to_be_bytes(), b"value", &store.limits()));
        (50..5000_u16).for_each(|n| _ = hash.remove(&n.to_be_bytes()));
        let value = Value::from(hash);
        store.insert(0, b"k", value.clone(), Some(9), 0);
        let (mut run, before) = (Defrag::rebuilding(usize::MAX), store.used_bytes());
        while store.defrag(&mut run) {}
        assert!(store.used_bytes() < before);
        assert_eq!(store.peek(0, b"k", 0), Some(&value));
        assert_eq!(store.expiry_ms(0, b"k", 0), Some(Some(9)));
    }
}
