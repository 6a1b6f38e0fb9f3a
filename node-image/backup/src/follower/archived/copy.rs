//! Copies slots from an archive, and measures its shards.
//!
//! A base can be a day old. Slots that nobody has read yet take it as it is, and follow from there.
//! The others must not go back in time, so their state is rebuilt in the agent's memory first.

use std::time::{Duration, Instant};

use holdfast_store::rdb::Item;
use holdfast_wire::ledger::{self, Ledger, Point, SourcePosition};
use holdfast_wire::slot::{SlotSet, key_slot};
use holdfast_wire::standby::parse_token;

use super::{Archived, is_damage, too_young};
use crate::error::{Error, Reason, Result};
use crate::follower::pass::CLOCK_SKEW_MS;
use crate::follower::{Destination, ShardView, Size};
use crate::format::Snapshot;
use crate::import::{Keys, number};
use crate::meter::{Meter, now_ms};
use crate::net::Requests;
use crate::restore::{Rdb, load, read_snapshot};
use crate::scratch::{Scratch, is_one_of};
use crate::target::Target;

const REPLAY_BYTES: u64 = 4 << 20;
/// A guard that holds asks at every step.
const SIZE_KEPT: Duration = Duration::from_secs(30);

/// How a shard is measured.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Effort {
    /// As of its base.
    Header,
    Replay,
}

fn no_base(shard: &ShardView) -> Error {
    Reason::SourceUnavailable.error(format!(
        "the archive has no usable snapshot of the shard {} yet; if this lasts, take a backup of \
         the source",
        shard.name
    ))
}

/// Whether the shard's end is at least as new as this position, apart from what a fork has lost.
fn has_reached(shard: &ShardView, position: &SourcePosition) -> bool {
    let point = position.point.as_ref();
    let offset = point.and_then(|point| Some(shard.shares(&point.stream)?.min(point.offset)));
    // A time in the future is that of a clock which has been set back since.
    let is_later = shard.time_ms >= position.time_ms || position.time_ms > now_ms() + CLOCK_SKEW_MS;
    offset.map_or(is_later, |offset| shard.end.offset >= offset)
}

/// The slots that came to the shard from this offset on. Its ledger also has their earlier moves,
/// with the offsets of other shards.
fn arrived(shard: &ShardView, offset: u64) -> SlotSet {
    let own = shard.ledger.handoffs.iter().filter(|one| shard.shares(&one.to.stream).is_some());
    own.filter(|one| one.to.offset >= offset).fold(SlotSet::new(), |all, one| all.union(&one.slots))
}

impl Archived {
    /// The newest base within the view. One that has failed is tried again if there is no other.
    pub(super) fn base(&self, shard: &ShardView) -> Option<&Snapshot> {
        let bases = self.chain(shard).ok()?.usable_bases();
        let bases = bases.filter(|base| base.offset <= shard.end.offset);
        bases.max_by_key(|base| (!self.damaged.contains(&base.id), base.offset))
    }

    fn read_base(&mut self, base: &Snapshot, visit: impl FnMut(Item) -> Result) -> Result {
        let result = read_snapshot(self.streams.store()?, base, &Meter::default(), visit);
        self.note_damage(base, result)
    }

    fn note_damage(&mut self, base: &Snapshot, result: Result) -> Result {
        if result.as_ref().is_err_and(is_damage) {
            self.damaged.insert(base.id.clone());
        }
        result
    }

    pub(super) fn copy_slots(
        &mut self,
        shard: &ShardView,
        slots: &SlotSet,
        target: &mut Target,
    ) -> Result<u64> {
        let origin = self.streams.found.history.catalog.origin.clone().unwrap_or_default();
        let (cluster, is_whole) = (&origin.cluster_id, origin.is_standalone);
        let Some(base) = self.base(shard).cloned() else { return Err(no_base(shard)) };
        let positions = target.positions().of(slots);
        let is_demoted = target.identity().term.as_deref().and_then(parse_token).is_some();
        let used = positions.slots_where(|one| !one.is_partial || one.time_ms > 0);
        let unused = if is_demoted { SlotSet::new() } else { slots.difference(&used) };
        let direct = unused.intersection(&base.mark.slots).difference(&arrived(shard, base.offset));
        if direct == *slots || !direct.is_empty() && !is_whole {
            let mut copy = target.begin_copy(&direct, cluster, is_whole);
            let mut time_ms = base.mark.time_ms.min(shard.time_ms);
            self.read_base(&base, |item| {
                time_ms = complete_ms(&item, &direct).map_or(time_ms, |at_ms| at_ms.min(time_ms));
                copy.item(item)
            })?;
            let point = Some(Point { stream: shard.end.stream.clone(), offset: base.offset });
            copy.finish(SourcePosition { point, time_ms, ..SourcePosition::default() })?;
            return Ok(base.bytes);
        }
        let ahead =
            positions.slots_where(|one| one.cluster == *cluster && !has_reached(shard, one));
        let ready = match self.early_ms {
            Some(oldest_ms) if unused.is_empty() => return Err(too_young(oldest_ms)),
            Some(_) => unused,
            None => slots.difference(&ahead),
        };
        if ready.is_empty() || is_whole && ready != *slots {
            return Ok(0);
        }
        let (mut scratch, db) = self.rebuild(shard, &base, &ready)?;
        let mut copy = target.begin_copy(&ready, cluster, is_whole);
        (copy.libraries, copy.catalog) = (scratch.libraries(), scratch.search_catalog().clone());
        copy.shard_slots.clone_from(&shard.slots);
        let keyspace = scratch.store();
        for db in 0..keyspace.config().databases {
            for one in keyspace.keys(db) {
                copy.put(db, one.key, &one.value(), one.expiry_ms)?;
            }
        }
        let (point, time_ms) = (Some(shard.end.clone()), shard.time_ms);
        copy.finish(SourcePosition { point, db, time_ms, ..SourcePosition::default() })?;
        Ok(base.bytes + (shard.end.offset - base.offset))
    }

    /// These slots at the shard's end, and the database that the stream has selected there.
    fn rebuild(
        &mut self,
        shard: &ShardView,
        base: &Snapshot,
        slots: &SlotSet,
    ) -> Result<(Scratch, usize)> {
        let (mut scratch, mut db) = (Scratch::new(base.mark.time_ms)?, 0);
        self.read_base(base, |item| {
            match &item {
                Item::Entry { key, .. } if !slots.contains(key_slot(key)) => return Ok(()),
                Item::Aux { key, value } if key == b"repl-stream-db" => db = number(value),
                _ => {}
            }
            load(&mut scratch, item)
        })?;
        let (mut requests, mut offset) = (Requests::default(), base.offset);
        while offset < shard.end.offset {
            let length = REPLAY_BYTES.min(shard.end.offset - offset);
            requests.feed(&self.streams.read_all(shard, offset, length as usize)?, |args, _| {
                if let ([_, selected], true) = (args, is_one_of(args, &["select"])) {
                    db = number(selected);
                }
                let slot =
                    Keys::of(args).and_then(|keys| keys.all.first().map(|key| key_slot(key)));
                if slot.is_none_or(|slot| slots.contains(slot)) {
                    scratch.apply(args)
                } else {
                    Ok(())
                }
            })?;
            offset += length;
        }
        Ok((scratch, db))
    }

    /// It fails without a base, because a guard lets a shard of unknown size pass.
    pub(super) fn measure(&mut self, shard: &ShardView, effort: Effort) -> Result<Size> {
        let name = (format!("{} {:?}", shard.name, shard.slots.ranges()), effort);
        let started = Instant::now();
        if let Some((size, until)) = self.sizes.get_mut(&name) {
            // A hold lasts whatever the shard gains later, so one replay is enough.
            if effort == Effort::Replay {
                *until = started + SIZE_KEPT;
            }
            return Ok(*size);
        }
        let Some(base) = self.base(shard).cloned() else { return Err(no_base(shard)) };
        let mut size = Size::default();
        if effort == Effort::Replay {
            size = match self.rebuild(shard, &base, &shard.slots) {
                Ok((mut scratch, _)) => {
                    let keyspace = scratch.store();
                    Size { keys: keyspace.total_len() as u64, bytes: keyspace.used_bytes() as u64 }
                }
                // The copy reports that, and an error here would slow the other shards.
                Err(error) if is_damage(&error) => self.measure(shard, Effort::Header)?,
                Err(error) => return Err(error),
            };
        } else {
            let mut rdb = Rdb::new(format!("snapshot {}", base.id));
            let result = self.streams.store()?.read_each(base.part_names().take(1), |bytes| {
                rdb.feed(bytes, |item| {
                    match item {
                        Item::Sizes { keys, .. } => size.keys = size.keys.saturating_add(keys),
                        Item::Aux { key, value } if key == b"used-mem" => {
                            size.bytes = String::from_utf8_lossy(&value).parse().unwrap_or(0);
                        }
                        _ => {}
                    }
                    Ok(())
                })?;
                Ok(false)
            });
            self.note_damage(&base, result)?;
        }
        // The other shards must be followed for most of the time.
        self.sizes.insert(name, (size, Instant::now() + SIZE_KEPT.max(10 * started.elapsed())));
        Ok(size)
    }
}

/// If this is the ledger in the snapshot of a standby, the time up to which it has these slots.
fn complete_ms(item: &Item, slots: &SlotSet) -> Option<i64> {
    let Item::Aux { key, value } = item else { return None };
    let json = (key == ledger::NAME.as_bytes()).then_some(value)?;
    let positions = serde_json::from_slice::<Ledger>(json).ok()?.positions.of(slots);
    positions.iter().map(|(_, position)| position.time_ms).min()
}

#[cfg(test)]
mod tests {
    use holdfast_wire::ledger::Handoff;

    use super::*;

    #[test]
    fn a_move_between_other_shards_is_no_arrival_after_a_base() {
        let at = |stream: &str, offset| Point { stream: stream.to_owned(), offset };
        let (end, forks) = (at("own", 300), vec![at("earlier", 150)]);
        let mut shard = ShardView { end, forks, ..ShardView::default() };
        let moves = [(1, "other", 9000), (1, "earlier", 50), (2, "earlier", 100), (3, "own", 200)];
        for (slot, stream, offset) in moves {
            let (slots, to) = (SlotSet::from_ranges(&[(slot, slot)]), at(stream, offset));
            shard.ledger.handoffs.push(Handoff { slots, to, ..Handoff::default() });
        }
        assert_eq!(arrived(&shard, 100).ranges(), [(2, 3)]);
    }
}
