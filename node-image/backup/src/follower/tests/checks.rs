//! The invariants, which are checked after each batch that a shard of the standby has run.

use holdfast_wire::ledger::{Positions, SourcePosition};
use holdfast_wire::slot::SlotSet;

use super::cluster::Batch;
use super::shard::{RANGES, ranges_in, used_slot};
use super::world::World;

pub(super) fn ensure(holds: bool, why: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(why()) }
}

impl World {
    /// False if the shard refuses the batch.
    pub(super) fn apply(&mut self, batch: &Batch) -> bool {
        let Some(index) = self.standby.apply(batch) else {
            self.note("refused batches", format_args!("{}", batch.stream));
            return false;
        };
        self.note("batches", format_args!("{} {:?}", batch.stream, batch.advance.to));
        let result = self.check(index);
        self.violation = self.violation.take().or(result.err());
        true
    }

    pub(super) fn positions(&self) -> Positions {
        let mut all = Positions::default();
        for shard in &self.standby.shards {
            all.set_all(&shard.state.ledger.positions.of(&shard.slots));
        }
        all
    }

    /// Whether every slot of the standby is readable, and has a position like this.
    pub(super) fn is_everywhere(&self, holds: impl Fn(&SourcePosition) -> bool) -> bool {
        self.positions().slots_where(|one| !one.is_partial && holds(one)) == SlotSet::full()
    }

    fn check(&self, index: usize) -> Result<(), String> {
        let is_kept = self.protected.as_ref().is_none_or(|keys| *keys == self.standby.keys());
        ensure(is_kept, || "F5: keys were replaced without consent".to_owned())?;
        let shard = &self.standby.shards[index];
        let position = |range| {
            let mut all = shard.state.ledger.positions.iter();
            all.find(|(slots, _)| slots.contains(used_slot(range))).map(|(_, one)| one)
        };
        for range in ranges_in(&shard.slots) {
            let result = self.check_slot(range, position(range));
            let slot = used_slot(range);
            result.map_err(|why| format!("{why} (slot {slot} at {:?})", position(range)))?;
        }
        let point = |range| position(range).and_then(|one| one.point.as_ref());
        let is_joint = !self.source.is_standalone || (1..RANGES).all(|one| point(one) == point(0));
        ensure(is_joint, || "F2: the slots of a standalone source are at several points".to_owned())
    }

    fn check_slot(&self, range: usize, position: Option<&SourcePosition>) -> Result<(), String> {
        let keys = &self.standby.range(range).keys;
        let Some(position) = position else {
            return ensure(*keys == self.own[range], || "F1: keys without a position".to_owned());
        };
        let is_real = position.is_partial || self.states[range].contains(keys);
        let Some(point) = &position.point else {
            ensure(position.token.is_none(), || "F4: a token without a point".to_owned())?;
            return ensure(is_real, || format!("F2: the source never had {keys:?}"));
        };
        let entries = self.stream(&point.stream).map_or(&[][..], |stream| &stream.entries);
        let found = entries.binary_search_by_key(&point.offset, |entry| entry.offset);
        let had = &entries[found.map_err(|_| "F1: no request ends there")?].state.ranges[range];
        ensure(had.is_whole, || "F2: that shard did not have the slot there".to_owned())?;
        ensure(had.keys == *keys, || format!("F1: has {keys:?}, expected {:?}", had.keys))?;
        ensure(is_real, || format!("F2: the source never had {keys:?}"))?;
        // Writes that the source has lost itself are owed to nobody.
        let mut owed = self.source.range(range).writes_ms.iter();
        let missing_ms = owed.find(|time_ms| had.writes_ms.binary_search(time_ms).is_err());
        let is_timely = missing_ms.is_none_or(|time_ms| *time_ms >= position.time_ms);
        ensure(is_timely, || format!("F3: lacks the write of {missing_ms:?}"))?;
        let is_final = self.is_final && position.token == self.source.term && missing_ms.is_none();
        ensure(position.token.is_none() || is_final, || "F4: the keys are not final".to_owned())
    }
}
