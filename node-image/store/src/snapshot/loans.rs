//! Accounts for the large values that snapshots hold while their keys keep changing.
//!
//! A clone of a large collection shares its nodes with the live value, so it costs almost nothing
//! at first. Each write then leaves some nodes to the clone alone (`unshared.rs`), and all of them
//! once the key is removed, renamed or replaced. That lasts until the clone is encoded, which may
//! be long after the snapshot has emitted it:
//!
//! ```text
//!   first write ──> buffered ──┐
//!   the cursor ────────────────┴─> emitted ──> the reader drops the `Loan`
//! ```
//!
//! Invariant: the totals are the sums of the charges of the loans that exist.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use crate::entry::{Content, Entry};

/// A smaller value counts in full in the side buffer, and as part of a batch once it is emitted.
const LARGE_BYTES: usize = 16 << 10;

/// A clone's pointers to the nodes are estimated at 1/`POINTERS` of the value's size.
const POINTERS: usize = 256;

/// A database's id, a slot and a key's hash. Keys with the same hash are charged for each other.
pub(super) type Location = (usize, usize, u32);

/// Whether the value is large and a clone shares its memory.
pub(super) fn is_large(entry: &Entry) -> bool {
    matches!(entry.content(), Content::Value(value)
        if value.heap_bytes() > LARGE_BYTES && value.block().is_none())
}

/// Only the store's thread changes these. They are atomic so that a store can be sent.
#[derive(Debug, Default)]
struct Totals {
    buffered: AtomicUsize,
    emitted: AtomicUsize,
}

#[derive(Debug)]
struct Account {
    totals: Arc<Totals>,
    is_emitted: AtomicBool,
    /// The size of the clone, and so the highest possible charge.
    size: usize,
    charge: AtomicUsize,
}

impl Account {
    fn total(&self) -> &AtomicUsize {
        if self.is_emitted.load(Relaxed) { &self.totals.emitted } else { &self.totals.buffered }
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.total().fetch_sub(self.charge.load(Relaxed), Relaxed);
    }
}

/// Stands for a clone of a large value. Keep it as long as the clone: until it is dropped, what
/// only the clone retains counts in [`crate::Store::retained_bytes`].
#[derive(Debug)]
pub struct Loan(Arc<Account>);

impl Loan {
    /// The bytes that only the clone retains.
    pub fn bytes(&self) -> usize {
        self.0.charge.load(Relaxed)
    }

    /// A write has left `unshared` bytes to the clone, and the live value has `live` bytes now.
    pub(crate) fn charge(&self, unshared: usize, live: usize) {
        let Account { size, charge, .. } = &*self.0;
        let before = charge.load(Relaxed);
        let after = before.saturating_add(unshared).clamp(size.saturating_sub(live), *size);
        charge.store(after, Relaxed);
        self.0.total().fetch_add(after - before, Relaxed);
    }

    /// The clone shares nothing with a live value any more.
    pub(super) fn charge_all(&self) {
        self.charge(0, 0);
    }

    /// Moves the charge from the side buffer to the snapshot's reader.
    pub(super) fn emit(self) -> Self {
        let charge = self.0.charge.load(Relaxed);
        self.0.total().fetch_sub(charge, Relaxed);
        self.0.is_emitted.store(true, Relaxed);
        self.0.total().fetch_add(charge, Relaxed);
        self
    }
}

/// The loans of all snapshots, including those that have emitted their last entry.
#[derive(Debug, Default)]
pub(super) struct Loans {
    totals: Arc<Totals>,
    by_location: BTreeMap<(Location, u64), Weak<Account>>,
    opened: u64,
}

impl Loans {
    fn len(&self) -> usize {
        Arc::strong_count(&self.totals) - 1
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(super) fn buffered_bytes(&self) -> usize {
        self.totals.buffered.load(Relaxed)
    }

    pub(super) fn emitted_bytes(&self) -> usize {
        self.totals.emitted.load(Relaxed)
    }

    fn open(&self, size: usize) -> Loan {
        let (totals, is_emitted, charge) = (Arc::clone(&self.totals), false.into(), 0.into());
        Loan(Arc::new(Account { totals, is_emitted, size, charge }))
    }

    /// A loan of memory that has left the keyspace.
    pub(super) fn of_removed(&self, bytes: usize) -> Loan {
        let loan = self.open(bytes);
        loan.charge_all();
        loan
    }

    /// A loan of the value that is live at this place.
    pub(super) fn of_live(&mut self, location: Location, entry: &Entry) -> Loan {
        if self.by_location.len() > 2 * self.len() {
            self.by_location.retain(|_, account| account.strong_count() > 0);
        }
        let loan = self.open(entry.bytes());
        loan.charge(entry.own_bytes() + entry.bytes() / POINTERS, entry.bytes());
        self.opened += 1;
        self.by_location.insert((location, self.opened), Arc::downgrade(&loan.0));
        loan
    }

    /// The loans between two places, inclusive, whose charge a write can still raise.
    pub(super) fn between(&self, first: Location, last: Location) -> Vec<Loan> {
        if self.is_empty() {
            return Vec::new();
        }
        let accounts = self.by_location.range((first, 0)..=(last, u64::MAX));
        let accounts = accounts.filter_map(|(_, account)| account.upgrade());
        accounts.filter(|account| account.charge.load(Relaxed) < account.size).map(Loan).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{HashSeed, SnapshotFilter, Store, StoreConfig, hash::Hash, value::Value};

    const FIELDS: u32 = 20_000;

    /// A store with one large hash under a snapshot, and the size of that hash. If the snapshot has
    /// emitted the hash, also what its reader holds.
    fn store(is_emitted: bool) -> (Store, usize, (Vec<Value>, Vec<Loan>)) {
        let seed = HashSeed([7; 16]);
        let mut store = Store::new(StoreConfig { databases: 1, cluster: false, seed });
        let mut hash = Hash::new();
        for field in 0..FIELDS {
            hash.set(&field.to_be_bytes(), &[b'x'; 200], &store.limits());
        }
        store.insert(0, b"large", hash.into(), None, 0);
        let bytes = store.entry_bytes(0, b"large").unwrap();
        let snapshot = store.begin_cut(SnapshotFilter::All);
        let (mut values, mut loans) = (Vec::new(), Vec::new());
        if is_emitted {
            store.scan_cut(snapshot, 99, &mut loans, &mut |one| {
                values.push(one.value.clone());
            });
            assert_eq!((store.running_cuts(), loans.len()), (0, 1));
        }
        (store, bytes, (values, loans))
    }

    fn set(store: &mut Store, fields: std::ops::Range<u32>) {
        let limits = store.limits();
        for field in fields {
            let mut value = store.get_mut(0, b"large", 0).unwrap();
            let Value::Hash(hash) = &mut *value else { panic!() };
            hash.set(&field.to_be_bytes(), &[b'y'; 200], &limits);
        }
    }

    #[test]
    fn a_large_value_costs_what_was_rewritten_of_it() {
        for is_emitted in [false, true] {
            let (mut store, bytes, reader) = store(is_emitted);
            store.set_expiry(0, b"large", Some(i64::MAX), 0);
            set(&mut store, 0..1);
            assert!((1..bytes / 100).contains(&store.retained_bytes()));
            set(&mut store, 1..FIELDS / 2);
            let half = store.retained_bytes();
            assert!((bytes / 2..bytes / 10 * 6).contains(&half), "{half} of {bytes}");
            set(&mut store, 0..FIELDS / 2);
            assert_eq!(store.retained_bytes(), half, "the clone has none of these");
            assert_eq!(store.lent_bytes(), if is_emitted { half } else { 0 });
            assert!(store.is_lent(0, b"large"));
            drop(reader);
            assert_eq!(store.retained_bytes(), if is_emitted { 0 } else { half });
            assert_eq!(store.is_lent(0, b"large"), !is_emitted);
        }
    }

    #[test]
    fn a_rewritten_value_is_emitted_once_as_it_was_and_then_costs_nothing() {
        let (mut store, _, reader) = store(true);
        drop(reader);
        let (snapshot, mut seen) = (store.begin_cut(SnapshotFilter::All), 0);
        set(&mut store, 0..FIELDS / 2);
        store.scan_cut(snapshot, usize::MAX, &mut Vec::new(), &mut |entry| {
            let Value::Hash(hash) = entry.value else { panic!() };
            assert!(hash.iter().all(|(_, value)| *value == [b'x'; 200]));
            seen += 1;
        });
        assert_eq!((seen, store.retained_bytes()), (1, 0));
    }

    #[test]
    fn a_large_value_that_is_removed_costs_all_of_it() {
        let removals: [fn(&mut Store); 4] = [
            |store| _ = store.remove(0, b"large", 0),
            |store| store.insert_text(0, b"large", b"small", None, 0),
            |store| _ = store.flush_all(),
            |store| {
                let Value::Hash(hash) = &mut *store.get_mut(0, b"large", 0).unwrap() else {
                    panic!()
                };
                (1..FIELDS).for_each(|field| _ = hash.remove(&field.to_be_bytes()));
            },
        ];
        for remove in removals {
            for (is_emitted, written) in [(false, 0), (false, 1), (true, 0), (true, 1)] {
                let (mut store, bytes, _reader) = store(is_emitted);
                set(&mut store, 0..written);
                remove(&mut store);
                assert!(store.retained_bytes() > bytes / 100 * 99);
            }
        }
    }
}
