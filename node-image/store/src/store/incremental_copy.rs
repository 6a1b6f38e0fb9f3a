//! Copies large shared strings in small steps before they are modified.
//!
//! A snapshot, or a reply to a slow client, shares the bytes of a string. A write must copy them
//! first, and copying 512 MB would block all clients for a large part of a second. So the write can
//! wait for an incremental copy:
//!
//! ```text
//!   must_copy, true ──> copy_on, a slice a turn ──> must_copy, false ──> the change
//! ```
//!
//! Collections do not need this, because they are copied one node at a time. A finished copy may be
//! modified until the next step even if a new reader has appeared. Otherwise steady reads would
//! starve the write.

use std::sync::Arc;

use super::Store;
use crate::{entry::Content, string::StringValue, value::Value};

/// A string with fewer bytes is copied within a millisecond or so.
const LARGE_BYTES: usize = 4 << 20;

/// A copy gets 1/`ROOM` spare capacity, or the next APPEND would reallocate all of it.
const ROOM: usize = 16;

#[derive(Debug)]
struct Copying {
    db: usize,
    key: Box<[u8]>,
    shared: Arc<Vec<u8>>,
    copy: Vec<u8>,
}

/// Incremental copies in progress.
#[derive(Debug, Default)]
pub(super) struct Copies {
    running: Vec<Copying>,
    /// The database and key of the copy that just finished.
    done: Option<(usize, Box<[u8]>)>,
}

impl Store {
    /// True when a write to this string should wait, because it would copy too many bytes at once.
    /// [`Store::copy_on`] copies them in the meantime.
    pub fn must_copy(&mut self, db: usize, key: &[u8]) -> bool {
        let Some(shared) = self.shared_text(db, key) else { return false };
        if self.copies.done.as_ref().is_some_and(|(at, name)| *at == db && **name == *key) {
            return false;
        }
        if !self.copies.running.iter().any(|copying| Arc::ptr_eq(&copying.shared, &shared)) {
            let copy = Vec::with_capacity(shared.len() + shared.len() / ROOM);
            self.copies.running.push(Copying { db, key: key.into(), shared, copy });
        }
        true
    }

    /// What a write to a large shared string has yet to copy; `None` for any other key.
    pub fn bytes_to_copy(&self, db: usize, key: &[u8]) -> Option<usize> {
        let shared = self.shared_text(db, key)?;
        let running = self.copies.running.iter().find(|it| Arc::ptr_eq(&it.shared, &shared));
        Some(shared.len() - running.map_or(0, |copying| copying.copy.len()))
    }

    /// Whether [`Store::retained_by_copy`] is worth asking.
    pub fn has_snapshots(&self) -> bool {
        self.snapshots.is_running()
    }

    /// The bytes that a snapshot would retain if this large string were modified in place.
    pub fn retained_by_copy(&self, db: usize, key: &[u8]) -> Option<usize> {
        let is_held =
            self.snapshots.is_running() && (self.is_unsaved(db, key) || self.is_lent(db, key));
        is_held.then(|| self.shared_text(db, key))?.map(|text| text.len())
    }

    /// Has the snapshots emit this key ahead of their cursors.
    pub fn save_next(&mut self, db: usize, key: &[u8]) {
        let location = self.locate(key);
        if let Some(target) = self.dbs.get(db)
            && let Some(entry) = target.find(location.slot, location.hash, key)
        {
            self.snapshots.before_change(target.id, location.slot, location.hash, entry);
            entry.set_snapshot_number(self.snapshots.now());
        }
    }

    /// The buffer of a large string that is shared, or that a snapshot would share before a write.
    fn shared_text(&self, db: usize, key: &[u8]) -> Option<Arc<Vec<u8>>> {
        let location = self.locate(key);
        let target = self.dbs.get(db)?;
        let entry = target.find(location.slot, location.hash, key)?;
        let Content::Value(Value::String(StringValue::Raw(bytes))) = entry.content() else {
            return None;
        };
        let is_shared = Arc::strong_count(bytes) > 1
            || self.snapshots.would_take(target.id, location.slot, location.hash, entry);
        (bytes.len() >= LARGE_BYTES && is_shared).then(|| Arc::clone(bytes))
    }

    /// True while [`Store::copy_on`] has something to do.
    pub fn is_copying(&self) -> bool {
        !self.copies.running.is_empty() || self.copies.done.is_some()
    }

    /// Copies some more bytes of the string that has waited longest.
    pub fn copy_on(&mut self, bytes: usize, now_ms: i64) {
        self.copies.done = None;
        let Some(Copying { shared, copy, .. }) = self.copies.running.first_mut() else { return };
        let rest = shared.get(copy.len()..).unwrap_or_default();
        copy.extend_from_slice(rest.get(..bytes).unwrap_or(rest));
        if copy.len() < shared.len() {
            return;
        }
        let Copying { db, key, shared, copy } = self.copies.running.remove(0);
        let is_the_same = |now: Arc<Vec<u8>>| Arc::ptr_eq(&now, &shared);
        if !self.shared_text(db, &key).is_some_and(is_the_same) {
            return;
        }
        if let Some(mut value) = self.get_mut(db, &key, now_ms) {
            *value = StringValue::raw(copy).into();
        }
        self.copies.done = Some((db, key));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{HashSeed, SnapshotFilter, SnapshotProgress, StoreConfig, string::Text};

    fn store() -> Store {
        let seed = HashSeed([7; 16]);
        let mut store = Store::new(StoreConfig { databases: 1, cluster: false, seed });
        store.insert(0, b"k", StringValue::raw(vec![b'x'; LARGE_BYTES]).into(), None, 0);
        store
    }

    fn bytes(store: &mut Store) -> Arc<Vec<u8>> {
        let Ok(Some(Text::Shared(bytes))) = store.text(0, b"k", false, 0) else { panic!() };
        Arc::clone(bytes)
    }

    /// Modifies the string, and returns the address of its bytes before and after.
    fn change(store: &mut Store) -> [*const u8; 2] {
        let before = bytes(store).as_ptr();
        let Some(mut value) = store.get_mut(0, b"k", 0) else { panic!() };
        let Value::String(string) = &mut *value else { panic!() };
        string.bytes_mut().push(b'y');
        drop(value);
        [before, bytes(store).as_ptr()]
    }

    /// Without incremental copying, one SETBIT on a 512 MB bitmap during a snapshot copies all of
    /// it and blocks every client for about 250 ms.
    #[test]
    fn a_string_that_a_snapshot_needs_is_copied_in_slices_before_it_changes() {
        let mut store = store();
        assert!(!store.must_copy(0, b"k"));
        let snapshot = store.begin_cut(SnapshotFilter::All);
        let mut slices = 0;
        while store.must_copy(0, b"k") {
            store.copy_on(LARGE_BYTES / 4, 0);
            slices += 1;
        }
        assert_eq!(slices, 4);
        let [before, after] = change(&mut store);
        assert_eq!(before, after, "it was copied once more");
        assert!(store.side_buffer_bytes() > LARGE_BYTES);
        let mut show = |entry: crate::SnapshotEntry<'_>| {
            let Value::String(string) = entry.value else { panic!() };
            assert!(string.text().iter().all(|byte| *byte == b'x'));
        };
        while store.scan_cut(snapshot, 100, &mut Vec::new(), &mut show) == SnapshotProgress::Running
        {
        }
    }

    #[test]
    fn a_string_that_is_always_read_is_changed_all_the_same() {
        let mut store = store();
        let mut readers = vec![bytes(&mut store)];
        assert!(store.must_copy(0, b"k"));
        store.copy_on(LARGE_BYTES, 0);
        readers.push(bytes(&mut store));
        assert!(!store.must_copy(0, b"k"));
        assert!(store.is_copying(), "who waits is to be asked again at once");
        store.copy_on(LARGE_BYTES, 0);
        assert!(store.must_copy(0, b"k"));
    }
}
