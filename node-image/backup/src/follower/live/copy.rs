//! Copies slots from a running primary, with a snapshot of only those slots.
//!
//! A few slots are taken at a time, and followed from then on. So a long copy needs no long
//! backlog. A standalone source needs one snapshot of everything, and keeps its stream meanwhile.

use holdfast_wire::ledger::SourcePosition;
use holdfast_wire::slot::{Slot, SlotSet};

use super::Live;
use crate::error::Result;
use crate::follower::{ShardView, Size, Source};
use crate::psync::{self, Answer, SNAPSHOT_TIMEOUT, Snapshot};
use crate::target::Target;

/// The memory that the slots of one snapshot take at the source, unless one slot is larger.
const GROUP_BYTES: u64 = 32 << 20;

fn first_group(slots: &SlotSet, sizes: &[(Slot, Size)]) -> SlotSet {
    let mut bytes = 0_u64;
    let mut own = sizes.iter().filter(|(slot, _)| slots.contains(*slot));
    let beyond = own.find(|(_, size)| {
        let before = bytes;
        bytes = bytes.saturating_add(size.bytes);
        before > 0 && bytes > GROUP_BYTES
    });
    slots.iter().take_while(|slot| beyond.is_none_or(|(end, _)| slot < end)).collect()
}

impl Live<'_> {
    pub(super) fn copy_slots(
        &mut self,
        shard: &ShardView,
        slots: &SlotSet,
        target: &mut Target,
    ) -> Result<u64> {
        let is_whole = self.is_standalone;
        let slots = if is_whole {
            slots.clone()
        } else {
            first_group(slots, &self.call(shard, |one| one.server.slot_sizes())?)
        };
        if !is_whole && self.primary(shard)?.reader.link.is_none() {
            // The backlog may be shorter than the writes during the first snapshot.
            self.read(shard, shard.end.offset, 1)?;
            self.primary(shard)?.reader.expect_nothing();
        }
        let mut snapshot = self.request_snapshot(shard, &slots)?;
        // The slots were whole before the snapshot. If they still are, they were so in between.
        let now = self.call(shard, |primary| primary.ask().and_then(|()| primary.answer()))?;
        let mut arrivals = now.ledger.handoffs.iter().filter(|one| one.slots.intersects(&slots));
        if now.end.stream != snapshot.point.stream
            || !slots.is_subset(&now.slots)
            || arrivals.any(|one| !shard.ledger.handoffs.iter().any(|known| known.to == one.to))
        {
            return Ok(0);
        }
        snapshot.await_header()?;
        let mut bytes = 0;
        let mut copy = target.begin_copy(&slots, &self.cluster_id, is_whole);
        copy.shard_slots = now.slots;
        loop {
            bytes += snapshot.parse(|item| copy.item(item))?;
            if snapshot.is_ended() {
                break;
            }
            self.pump();
            snapshot.link.fill()?;
        }
        let (point, time_ms) = (Some(snapshot.point.clone()), shard.time_ms);
        copy.finish(SourcePosition { point, time_ms, ..SourcePosition::default() })?;
        if is_whole {
            self.primary(shard)?.reader = snapshot.into_reader();
        }
        Ok(bytes)
    }

    fn request_snapshot(&self, shard: &ShardView, slots: &SlotSet) -> Result<Snapshot> {
        let mut link = self.open_link(&shard.name, &shard.end.stream)?;
        link.set_timeout(SNAPSHOT_TIMEOUT)?;
        psync::observe(&mut link, &["capa", "eof", "capa", "psync2"])?;
        link.call(&[&b"REPLCONF"[..], b"holdfast-slots", &slots.to_bytes()])?;
        if !self.is_standalone {
            link.call(&["REPLCONF", "rdb-only", "1"])?;
        }
        match psync::request(&mut link, None)? {
            (Answer::Full(point), _) => Ok(Snapshot::new(link, point)),
            (_, line) => Err(link.refusal(&line)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_has_at_least_one_slot_with_keys_and_otherwise_fits() {
        let size = |slot, bytes| (Slot(slot), Size { keys: 1, bytes });
        let sizes = [
            size(1, 2 * GROUP_BYTES),
            size(5, GROUP_BYTES / 2),
            size(7, GROUP_BYTES / 2),
            size(9, 1),
        ];
        let group = |first| first_group(&SlotSet::from_ranges(&[(first, 20)]), &sizes).ranges();
        assert_eq!([group(0), group(2), group(8)], [[(0, 4)], [(2, 8)], [(8, 20)]]);
    }
}
