//! Replaces the keys of some slots with a new copy, without ever emptying them.
//!
//! The copy is collected in the agent's memory. Then each batch replaces a few whole slots, so a
//! reader sees a slot's old keys or its new ones. A copy that is too large for that is written over
//! the old one instead. Its slots then refuse reads until it is complete, but keep their keys.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_search::Catalog;
use holdfast_store::rdb::{Item, WriterOptions, libraries_payload};
use holdfast_store::value::Value;
use holdfast_wire::ledger::SourcePosition;
use holdfast_wire::resp::request::encode_into;
use holdfast_wire::slot::{Slot, SlotSet, key_slot};
use holdfast_wire::standby::parse_token;

use super::stale::Stale;
use super::{BATCH_BYTES, Target, no_database, request_bytes, with_request};
use crate::error::{Error, Result};
use crate::follower::{Destination, partial};
use crate::memory;
use crate::meter::now_ms;

/// A node needs this much for one batch, beside the keys, and serves nothing meanwhile.
const SWAP_BYTES_MAX: usize = 32 << 20;
const SWAP_BYTES: usize = 1 << 20;
/// Half of the agent's smallest default limit.
const HELD_BYTES_MAX: usize = 256 << 20;

/// A copy in progress. If it is dropped, the target must be connected again.
pub(crate) struct Swap<'a> {
    target: &'a mut Target,
    slots: SlotSet,
    cluster: String,
    /// All slots must change at once.
    is_whole: bool,
    /// For each slot, its requests and the database that they end in. `None` once it is in place.
    held: Option<BTreeMap<Slot, (usize, Vec<u8>)>>,
    held_bytes: usize,
    held_bytes_max: usize,
    needs_sweep: bool,
    /// The database that the source's stream has selected after the snapshot.
    db: usize,
    pub(crate) libraries: Vec<Arc<[u8]>>,
    pub(crate) catalog: Catalog,
    /// Further slots of the source shard, if `libraries` is what it has now.
    pub(crate) shard_slots: SlotSet,
}

impl Target {
    /// `cluster` identifies the source. With `is_whole`, no reader sees some of the slots new.
    pub(crate) fn begin_copy(
        &mut self,
        slots: &SlotSet,
        cluster: &str,
        is_whole: bool,
    ) -> Swap<'_> {
        let has_readers = self.identity().term.as_deref().is_some_and(|term| {
            let positions = self.positions().of(slots);
            parse_token(term).is_some() || positions.iter().any(|(_, one)| !one.is_partial)
        });
        self.stale = Stale::of(slots.clone());
        Swap {
            target: self,
            slots: slots.clone(),
            cluster: cluster.to_owned(),
            is_whole,
            held: Some(BTreeMap::new()),
            held_bytes: 0,
            held_bytes_max: if has_readers && !is_whole { HELD_BYTES_MAX } else { SWAP_BYTES_MAX },
            needs_sweep: false,
            db: 0,
            libraries: Vec::new(),
            catalog: Catalog::default(),
            shard_slots: SlotSet::new(),
        }
    }
}

impl Swap<'_> {
    /// Takes an item of a Holdfast snapshot.
    pub(crate) fn item(&mut self, item: Item) -> Result {
        match item {
            Item::Entry { db, key, value, expires_at_ms, .. } => {
                return self.put(
                    db as usize,
                    &key,
                    &value,
                    expires_at_ms.map(|at_ms| at_ms as i64),
                );
            }
            Item::Library(source) => self.libraries.push(source.into()),
            Item::Aux { key, value } if key == b"repl-stream-db" => {
                self.db = crate::import::number(&value);
            }
            Item::Aux { key, value } => {
                if let Some(catalog) = Catalog::from_aux(&key, &value) {
                    self.catalog.merge(&catalog.map_err(Error::of_search)?);
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Takes a key, unless it belongs to another slot.
    pub(crate) fn put(
        &mut self,
        db: usize,
        key: &[u8],
        value: &Value,
        expiry_ms: Option<i64>,
    ) -> Result {
        let slot = key_slot(key);
        if !self.slots.contains(slot) {
            return Ok(());
        }
        if db >= self.target.databases() {
            return Err(no_database(db));
        }
        if self.held.is_some() {
            let bytes = key.len() + request_bytes(value);
            if bytes > SWAP_BYTES_MAX || !memory::has_spare(2 * bytes) {
                self.write_in_place()?;
            }
        }
        let Some(held) = &mut self.held else {
            self.target.put_whole(db, key, value, expiry_ms)?;
            return self.commit_if_due();
        };
        self.target.note_value(db, key, value)?;
        self.target.stale.renew(db, key);
        let (selected, requests) = held.entry(slot).or_default();
        let before = requests.len();
        if std::mem::replace(selected, db) != db {
            encode_into(requests, &["SELECT", &db.to_string()]);
        }
        with_request(key, value, expiry_ms, |args| {
            encode_into(requests, args);
            Ok(())
        })?;
        self.held_bytes += requests.len() - before;
        if requests.len() > SWAP_BYTES_MAX || self.held_bytes > self.held_bytes_max {
            self.write_in_place()?;
        }
        Ok(())
    }

    fn commit_if_due(&mut self) -> Result {
        if self.target.queued_bytes() >= 4 * BATCH_BYTES { self.target.commit() } else { Ok(()) }
    }

    fn write_in_place(&mut self) -> Result {
        self.needs_sweep = self.target.keys_in(&self.slots)? > 0;
        // Every key stays at least as new as it was, unless it is that of another source.
        let old = self.target.positions().of(&self.slots);
        let own = old.iter().filter(|(_, one)| one.cluster == self.cluster);
        let is_known = old.slots_where(|one| one.cluster == self.cluster) == self.slots;
        let time_ms = own.map(|(_, one)| one.time_ms).min().filter(|_| is_known).unwrap_or(0);
        let position = SourcePosition { time_ms, ..partial(&self.cluster, &old, now_ms()) };
        self.target.advance(&self.slots, position);
        self.target.commit()?;
        for (slot, requests) in self.held.take().unwrap_or_default() {
            self.append(slot, requests)?;
            self.commit_if_due()?;
        }
        Ok(())
    }

    fn append(&mut self, slot: Slot, (db, requests): (usize, Vec<u8>)) -> Result {
        let primary = &mut self.target.primaries[self.target.owners[usize::from(slot.0)]];
        if std::mem::replace(&mut primary.db, db) != 0 {
            encode_into(&mut primary.batch, &["SELECT", "0"]);
        }
        primary.queue(&requests)
    }

    /// Completes the copy with the source's libraries and search definitions.
    pub(crate) fn finish(mut self, position: SourcePosition) -> Result {
        let payload =
            libraries_payload(std::mem::take(&mut self.libraries), WriterOptions::default());
        let owners = self.target.primaries.iter().map(|primary| &primary.shard.slots);
        let scope = owners
            .filter(|own| own.intersects(&self.slots))
            .fold(self.slots.clone(), |all, own| all.union(&own.intersection(&self.shard_slots)));
        self.target.change_libraries(&scope, &[b"FUNCTION", b"RESTORE", &payload, b"FLUSH"])?;
        let (catalog, has_first) = (self.catalog.encode(), self.slots.contains(Slot(0)));
        // The owner of slot 0 has seen every change. Until its copy, any definitions will do.
        if has_first || !self.target.has_first_slot() && !self.catalog.is_empty() {
            for primary in &mut self.target.primaries {
                primary.write(0, &Catalog::command(&catalog, has_first))?;
            }
        }
        self.finish_keys(position)
    }

    /// Completes the copy of the keys alone. The position gets the source and the database.
    pub(crate) fn finish_keys(mut self, mut position: SourcePosition) -> Result {
        (position.cluster, position.db) = (self.cluster.clone(), self.db.max(position.db));
        let Some(mut held) = self.held.take() else {
            if self.needs_sweep {
                self.target.sweep(&self.slots)?;
            }
            self.target.stale = Stale::of(SlotSet::new());
            self.target.advance(&self.slots, position);
            return self.target.commit();
        };
        self.target.stale = Stale::of(SlotSet::new());
        let mut rest = self.slots.clone();
        while !rest.is_empty() {
            let mut bytes = 0;
            let end = held.iter().find_map(|(slot, (_, requests))| {
                let is_full = bytes >= SWAP_BYTES && !self.is_whole;
                bytes += requests.len();
                is_full.then_some(*slot)
            });
            let later = end.map_or_default(|end| held.split_off(&end));
            let group: SlotSet =
                rest.iter().take_while(|slot| end.is_none_or(|end| *slot < end)).collect();
            self.target.advance(&group, position.clone());
            self.target.flush_slots(&group, None)?;
            for (slot, requests) in std::mem::replace(&mut held, later) {
                self.append(slot, requests)?;
            }
            self.target.commit()?;
            rest = rest.difference(&group);
        }
        Ok(())
    }
}
