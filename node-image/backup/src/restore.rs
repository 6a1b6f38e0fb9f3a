//! Reads a backup, a point in time or RDB files, and passes each key to a [`Sink`].
//!
//! A shard's snapshot and stream include slots that it was importing, and delete those that it gave
//! away. So shards are never merged: each is replayed alone, and only its own slots are taken.

mod export;
mod files;
mod replay;
mod select;

pub(crate) use export::ExportArgs;
pub(crate) use files::{read_file, read_files};
pub(crate) use replay::load;
pub(crate) use select::{Selection, clusters, find_cluster, is_meant, select};

use holdfast_search::Definitions;
use holdfast_store::rdb::{AUX_SKIPPED, Item, Reader};
use holdfast_store::value::Value;
use holdfast_wire::slot::{SlotSet, key_slot};

use crate::error::{Error, Result};
use crate::format::Snapshot;
use crate::memory::{self, STEP_BYTES};
use crate::meter::Meter;
use crate::mutant::Mutant;
use crate::scratch::limits;
use crate::store::Store;
use crate::target::Sink;

/// An RDB reader whose errors name where the bytes come from.
pub(crate) struct Rdb {
    pub(crate) reader: Reader,
    origin: String,
}

impl Rdb {
    pub(crate) fn new(origin: String) -> Self {
        Self { reader: Reader::new(limits()), origin }
    }

    pub(crate) fn feed(&mut self, bytes: &[u8], mut visit: impl FnMut(Item) -> Result) -> Result {
        // Small chunks stay in the CPU's cache.
        for chunk in bytes.chunks(128 << 10) {
            // A chunk can expand to several times its size. An element is copied once it is whole.
            let purpose = || format!("the keys of {}", self.origin);
            memory::check(STEP_BYTES + self.reader.leftover().len(), purpose)?;
            self.reader.feed(chunk);
            while let Some(item) =
                self.reader.next_item().map_err(|e| Error::of_rdb(&self.origin, &e))?
            {
                match item {
                    Item::Aux { key, value } if key == AUX_SKIPPED => {
                        tracing::warn!("{}: {}.", self.origin, String::from_utf8_lossy(&value));
                    }
                    item => visit(item)?,
                }
            }
        }
        Ok(())
    }

    fn finish(&self) -> Result {
        self.reader.finish().map_err(|error| Error::of_rdb(&self.origin, &error))
    }
}

pub(crate) fn read_snapshot(
    store: &dyn Store,
    snapshot: &Snapshot,
    meter: &Meter,
    mut visit: impl FnMut(Item) -> Result,
) -> Result {
    let mut rdb = Rdb::new(format!("snapshot {}", snapshot.id));
    store.read_each(snapshot.part_names(), |bytes| {
        rdb.feed(bytes, &mut visit)?;
        meter.add(bytes.len() as u64, bytes.len() as u64);
        Ok(true)
    })?;
    rdb.finish()
}

/// Passes on the keys of some slots that have not expired, and counts them.
struct Filter<'a> {
    sink: &'a mut dyn Sink,
    slots: SlotSet,
    now_ms: i64,
    keys: u64,
}

impl Filter<'_> {
    fn key(&mut self, db: usize, key: &[u8], value: &Value, expiry_ms: Option<i64>) -> Result {
        let is_own = self.slots.contains(key_slot(key)) || Mutant::KeepsMovedKeys.is_active();
        if is_own && expiry_ms.is_none_or(|at_ms| at_ms > self.now_ms) {
            self.keys += 1;
            self.sink.put(db, key, value, expiry_ms)?;
        }
        Ok(())
    }

    fn item(&mut self, item: Item) -> Result {
        match item {
            Item::Entry { db, key, value, expires_at_ms, .. } => {
                self.key(db as usize, &key, &value, expires_at_ms.map(|at_ms| at_ms as i64))
            }
            Item::Library(source) => self.sink.library(&source),
            Item::Aux { key, value } => {
                let mut definitions = Definitions::default();
                let is_search = definitions.read_aux(&key, &value).map_err(Error::of_search)?;
                if is_search { self.sink.definitions(definitions) } else { Ok(()) }
            }
            _ => Ok(()),
        }
    }
}

/// Returns the number of keys.
pub(crate) fn restore(
    store: &dyn Store,
    selection: &Selection,
    sink: &mut dyn Sink,
    meter: &Meter,
    now_ms: i64,
) -> Result<u64> {
    let segments = selection.segments()?;
    let total = segments
        .iter()
        .map(|segment| segment.base.bytes * if segment.replay.is_some() { 3 } else { 1 });
    meter.start(total.sum(), format!("reading {selection}"));
    let mut filter = Filter { sink, slots: SlotSet::new(), now_ms, keys: 0 };
    for segment in &segments {
        filter.slots = segment.slots.clone();
        let (Selection::Time(history, _), Some((chain, until_ms))) = (selection, segment.replay)
        else {
            read_snapshot(store, segment.base, meter, |item| filter.item(item))?;
            continue;
        };
        // Reading the base, replaying and sending count as a third each.
        let mut scratch = replay::state_at(store, history, segment, chain, until_ms, meter)?;
        scratch.libraries().iter().try_for_each(|source| filter.sink.library(source))?;
        filter.sink.definitions(scratch.search_catalog().clone().into())?;
        let keyspace = scratch.store();
        let share = segment.base.bytes / keyspace.total_len().max(1) as u64;
        for db in 0..keyspace.config().databases {
            for one in keyspace.keys(db) {
                filter.key(db, one.key, &one.value(), one.expiry_ms)?;
                meter.add(share, 0);
            }
        }
    }
    Ok(filter.keys)
}

struct Discard;

impl Sink for Discard {
    fn put(&mut self, _: usize, _: &[u8], _: &Value, _: Option<i64>) -> Result {
        Ok(())
    }

    fn library(&mut self, _: &[u8]) -> Result {
        Ok(())
    }

    fn definitions(&mut self, _: Definitions) -> Result {
        Ok(())
    }
}

/// Does everything that a restore does, except writing to a cluster. Returns a summary.
pub(crate) fn verify(store: &dyn Store, selection: &Selection, meter: &Meter) -> Result<String> {
    let keys = restore(store, selection, &mut Discard, meter, 0)?;
    Ok(format!("{selection} is intact and has {keys} keys"))
}
