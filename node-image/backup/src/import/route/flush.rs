//! Applies the requests that delete or move whole databases or slots.

use std::ops::Range;

use holdfast_wire::slot::{SLOTS, Slot, SlotSet};

use super::Router;
use super::request::number;
use crate::error::Result;
use crate::follower::Destination;
use crate::scratch::is_one_of;
use crate::target::{Target, no_database};

/// The slots that Redis' TRIMSLOTS or SFLUSH, or Valkey's CLUSTER FLUSHSLOT, deletes.
pub(super) fn named_slots(args: &[&[u8]]) -> Option<SlotSet> {
    let is = |name| is_one_of(args, &[name]);
    let bounds = match args {
        [_, _, _, bounds @ ..] if is("trimslots") => bounds,
        [_, bounds @ ..] if is("sflush") => bounds,
        [_, name, slot, ..] if is("cluster") && is_one_of(&[name], &["flushslot"]) => &[*slot; 2],
        _ => return None,
    };
    let ranges = bounds.as_chunks().0.iter().map(|&[first, last]| number(first)..=number(last));
    let slots = ranges.flat_map(|range| range.map_while(|slot| Slot::new(slot as u64)));
    Some(slots.collect())
}

impl Router {
    /// FLUSHALL, FLUSHDB and SWAPDB.
    pub(super) fn write_databases(
        &mut self,
        db: usize,
        args: &[&[u8]],
        target: &mut Target,
    ) -> Result {
        let (is, databases) = (|name| is_one_of(args, &[name]), target.databases());
        match args {
            _ if is("flushall") => self.flush_slots(&SlotSet::full(), 0..databases, target),
            _ if is("flushdb") && db >= databases => Ok(()),
            _ if is("flushdb") => self.flush_slots(&SlotSet::full(), db..db + 1, target),
            [_, a, b] if is("swapdb") && a == b => Ok(()),
            [_, a, b] if is("swapdb") && self.slots.len() == SLOTS => {
                let both = [number(a), number(b)];
                if let Some(db) = both.into_iter().find(|db| *db >= databases) {
                    return Err(no_database(db));
                }
                both.iter().for_each(|db| self.recopies.add_all(*db, &both));
                target.broadcast(0, args)
            }
            _ => {
                self.is_lost = true;
                Ok(())
            }
        }
    }

    /// Other slots than the source's own belong to its other shards, so they stay.
    pub(super) fn flush_slots(
        &mut self,
        slots: &SlotSet,
        databases: Range<usize>,
        target: &mut Target,
    ) -> Result {
        let slots = slots.intersection(&self.slots);
        if slots.is_empty() {
            return Ok(());
        }
        self.writes += 1;
        databases.clone().for_each(|db| self.recopies.add_all(db, &[db]));
        target.flush_slots(&slots, (databases.len() == 1).then_some(databases.start))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_that_deletes_slots_names_them() {
        let ranges = |line: &str| {
            let args: Vec<_> = line.split(' ').map(str::as_bytes).collect();
            named_slots(&args).map(|slots| slots.ranges())
        };
        assert_eq!(ranges("TRIMSLOTS RANGES 2 1 5 9 9"), Some(vec![(1, 5), (9, 9)]));
        assert_eq!(ranges("SFLUSH 16380 99999 ASYNC"), Some(vec![(16380, 16383)]));
        assert_eq!(ranges("cluster flushslot 7 SYNC"), Some(vec![(7, 7)]));
        assert_eq!(ranges("CLUSTER SETSLOT 7 STABLE"), None);
    }
}
