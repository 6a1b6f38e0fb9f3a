//! Copies slots from a running primary, with a snapshot of only those slots.
//!
//! A few slots are taken at a time, and followed from then on. So a long copy needs no long
//! backlog. A standalone source needs one snapshot of everything, and keeps its stream meanwhile.

use std::time::Duration;

use holdfast_wire::ledger::{Point, SourcePosition};
use holdfast_wire::slot::{Slot, SlotSet};

use super::{Live, Reader};
use crate::error::Result;
use crate::follower::{ShardView, Size, Source};
use crate::net::Connection;
use crate::net::topology::full_sync;
use crate::restore::Rdb;
use crate::target::Target;

/// The memory that the slots of one snapshot take at the source, unless one slot is larger.
const GROUP_BYTES: u64 = 32 << 20;
const READ_TIMEOUT: Duration = Duration::from_secs(30);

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
        if !is_whole && !self.primary(shard)?.reader.is_attached() {
            // The backlog may be shorter than the writes during the first snapshot.
            self.read(shard, shard.end.offset, 1)?;
        }
        let (mut link, point) = self.request_snapshot(shard, &slots)?;
        // The slots were whole before the snapshot. If they still are, they were so in between.
        let now = self.call(shard, |primary| primary.ask().and_then(|()| primary.answer()))?;
        let mut arrivals = now.ledger.handoffs.iter().filter(|one| one.slots.intersects(&slots));
        if now.end.stream != point.stream
            || !slots.is_subset(&now.slots)
            || arrivals.any(|one| !shard.ledger.handoffs.iter().any(|known| known.to == one.to))
        {
            return Ok(0);
        }
        let line = link.line()?;
        let mark_bytes = line.strip_prefix("$EOF:").ok_or_else(|| link.refusal(&line))?.len();
        let (mut rdb, mut bytes) = (Rdb::new(format!("the snapshot of {}", link.address)), 0);
        let mut copy = target.begin_copy(&slots, &self.cluster_id, is_whole);
        copy.shard_slots = now.slots;
        loop {
            bytes += link.unread().len() as u64;
            rdb.feed(link.take(), |item| copy.item(item))?;
            if rdb.reader.is_ended() && rdb.reader.leftover().len() >= mark_bytes {
                break;
            }
            self.pump();
            link.fill()?;
        }
        let Point { stream, offset } = point.clone();
        let (point, time_ms) = (Some(point), shard.time_ms);
        copy.finish(SourcePosition { point, time_ms, ..SourcePosition::default() })?;
        if is_whole {
            self.primary(shard)?.reader = Reader::after_snapshot(link, stream, offset);
        }
        Ok(bytes)
    }

    fn request_snapshot(&self, shard: &ShardView, slots: &SlotSet) -> Result<(Connection, Point)> {
        let mut link = self.locator.connect(&shard.name)?;
        link.set_timeout(READ_TIMEOUT)?;
        link.call(&["REPLCONF", "holdfast-observer", "1", "capa", "eof", "capa", "psync2"])?;
        link.call(&[b"REPLCONF", &b"holdfast-slots"[..], &slots.to_bytes()])?;
        if !self.is_standalone {
            link.call(&["REPLCONF", "rdb-only", "1"])?;
        }
        link.send(&["PSYNC", "?", "-1"])?;
        let line = link.line()?;
        let (stream, offset) = full_sync(&line).ok_or_else(|| link.refusal(&line))?;
        Ok((link, Point { stream, offset }))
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
