//! Describes each chain as a shard at some time: where it ends then, and which slots are its own.

use std::collections::{BTreeMap, VecDeque};

use holdfast_wire::ledger::{Point, Positions};
use holdfast_wire::log_mark::LogMark;
use holdfast_wire::slot::SlotSet;

use super::streams::Streams;
use crate::archive::timeline::{Origin, Stamp, move_positions, note_in};
use crate::archive::{Chain, mark_in};
use crate::error::Result;
use crate::follower::ShardView;
use crate::net::Requests;

const SCAN_BYTES: u64 = 1 << 20;
/// A chain whose last mark is this much older than another's has ended, whatever its epoch.
const ENDED_MS: u64 = 30_000;

/// Reads a stream ahead of the follower, to find the marks that the catalog does not have.
#[derive(Default)]
struct Scan {
    /// The last mark that is old enough, and those after it that have been read.
    end: Stamp,
    later: VecDeque<Stamp>,
    /// The offsets up to which bytes have been read, and up to which they are whole requests.
    read: u64,
    parsed: u64,
    requests: Requests,
    positions: Positions,
}

impl Scan {
    fn starting_at(chain: &Chain, end: Stamp) -> Self {
        let (_, role) = chain.timeline.at(end.offset).unwrap_or_default();
        let positions = role.positions(&SlotSet::full(), end.complete_ms);
        Self { end, read: end.offset, parsed: end.offset, positions, ..Self::default() }
    }

    fn feed(&mut self, bytes: &[u8]) -> Result {
        self.read += bytes.len() as u64;
        self.requests.feed(bytes, |args, raw| {
            self.parsed += raw.len() as u64;
            if let Some(note) = note_in(args) {
                move_positions(&mut self.positions, &note);
            } else if let Some(written) = mark_in(args)? {
                self.later.push_back(Stamp::of(self.parsed, &written.mark, &self.positions));
            }
            Ok(())
        })
    }

    fn advance(&mut self, streams: &Streams, shard: &ShardView, at_ms: i64) -> Result<Stamp> {
        loop {
            match self.later.front() {
                Some(next) if next.time_ms > at_ms => return Ok(self.end),
                Some(_) => self.end = self.later.pop_front().unwrap_or(self.end),
                None if self.read >= shard.end.offset => return Ok(self.end),
                None => {
                    let length = SCAN_BYTES.min(shard.end.offset - self.read) as usize;
                    self.feed(&streams.read_all(shard, self.read, length)?)?;
                }
            }
        }
    }
}

/// For the fuzzer.
pub(crate) fn scan_anything(bytes: &[u8]) {
    let _ = Scan::default().feed(bytes);
}

/// The last point that the catalog knows to be no later than `at_ms`.
fn known_end(chain: &Chain, at_ms: i64) -> Option<Stamp> {
    // A base has writes from the second of its mark.
    let bases = chain.bases.iter().filter(|base| base.mark.time_ms.saturating_add(1000) <= at_ms);
    let bases = bases.filter(|base| base.offset < chain.end && at_ms < chain.last_ms());
    let bases = bases.map(|base| {
        let before = chain.timeline.stamps().filter(|stamp| stamp.offset <= base.offset);
        let complete_ms = before.max_by_key(|stamp| stamp.offset).and_then(|one| one.complete_ms);
        Stamp { offset: base.offset, time_ms: base.mark.time_ms, complete_ms }
    });
    let start = chain.streams.first()?.1;
    let stamps = chain.timeline.stamps().filter(|stamp| stamp.time_ms <= at_ms);
    stamps.chain(bases).filter(|stamp| stamp.offset >= start).max_by_key(|stamp| stamp.offset)
}

fn mark_at(chain: &Chain, time_ms: i64) -> Option<&LogMark> {
    let change = chain.changes.iter().rfind(|mark| mark.time_ms <= time_ms);
    change.or(chain.bases.iter().map(|base| &base.mark).find(|mark| mark.time_ms == time_ms))
}

/// By the name of a shard.
#[derive(Default)]
pub(super) struct Scans(BTreeMap<String, Scan>);

impl Scans {
    /// The shards at this time, newest first, each with the index of its chain.
    pub(super) fn shards(
        &mut self,
        streams: &Streams,
        origin: &Origin,
        at_ms: i64,
    ) -> Result<Vec<(usize, ShardView)>> {
        let (mut scans, mut all) = (std::mem::take(&mut self.0), Vec::new());
        for (index, chain) in streams.found.history.catalog.chains.iter().enumerate().rev() {
            let (Some((_, start)), Some((stream, _)), Some(mut end)) =
                (chain.streams.first(), chain.streams.last(), known_end(chain, at_ms))
            else {
                continue;
            };
            let mut shard = ShardView {
                name: format!("{stream}@{start}"),
                end: Point { stream: stream.clone(), offset: chain.end },
                forks: forks_of(chain),
                ..ShardView::default()
            };
            if at_ms < chain.last_ms() {
                let scan = scans.remove(&shard.name).filter(|scan| scan.end.offset >= end.offset);
                // The clock may have been set back.
                let scan = scan.filter(|scan| scan.end.time_ms <= at_ms && scan.read <= chain.end);
                let mut scan = scan.unwrap_or_else(|| Scan::starting_at(chain, end));
                match scan.advance(streams, &shard, at_ms) {
                    Ok(found) => end = found,
                    Err(error) => {
                        self.0.append(&mut scans);
                        return Err(error);
                    }
                }
                self.0.insert(shard.name.clone(), scan);
            }
            let (Some(mark), Some((ledger, role))) =
                (mark_at(chain, end.time_ms), chain.timeline.at(end.offset))
            else {
                continue;
            };
            (shard.epoch, shard.slots, shard.ledger) = (mark.epoch, mark.slots.clone(), ledger);
            shard.ledger.positions = role.positions(&SlotSet::full(), end.complete_ms);
            // A standby has no more than it has got from its own source.
            let complete_ms = shard.ledger.positions.iter().map(|(_, one)| one.time_ms);
            (shard.end.offset, shard.time_ms) =
                (end.offset, complete_ms.fold(end.time_ms, i64::min));
            (shard.term, shard.token) = (role.term(&origin.cluster_id), role.token);
            all.push((index, end.time_ms, shard));
        }
        settle(&mut all);
        Ok(all.into_iter().map(|(index, _, shard)| (index, shard)).collect())
    }
}

/// The timeline knows those that precede the chain, and the chain those that precede the timeline.
fn forks_of(chain: &Chain) -> Vec<Point> {
    let mut forks = chain.timeline.forks();
    let ranges: Vec<_> = chain.ranges().collect();
    for (stream, range) in ranges.into_iter().rev().skip(1) {
        if forks.iter().all(|fork| fork.stream != stream) {
            forks.push(Point { stream: stream.to_owned(), offset: range.end });
        }
    }
    forks
}

/// Leaves each slot to one shard. Each comes with an index and the time of its mark.
fn settle(all: &mut [(usize, i64, ShardView)]) {
    let claims: Vec<_> = all
        .iter()
        .map(|(index, at_ms, one)| (one.epoch, *at_ms, *index, one.slots.clone()))
        .collect();
    let newest_ms = claims.iter().map(|claim| claim.1).max().unwrap_or(0);
    for (index, own_ms, shard) in all.iter_mut() {
        for (epoch, other_ms, other, slots) in &claims {
            let is_newer = match other_ms.abs_diff(*own_ms) > ENDED_MS {
                true => *other_ms > *own_ms,
                false => (*epoch, *other_ms, *other) > (shard.epoch, *own_ms, *index),
            };
            if is_newer {
                shard.slots = shard.slots.difference(slots);
            }
        }
    }
    let owners = all.iter().map(|(.., shard)| shard).filter(|shard| !shard.slots.is_empty());
    let handed: Vec<Point> =
        owners.flat_map(|shard| &shard.ledger.handoffs).map(|one| one.from.clone()).collect();
    for (index, own_ms, shard) in all.iter_mut().filter(|(.., shard)| shard.slots.is_empty()) {
        let has_ended = newest_ms.abs_diff(*own_ms) > ENDED_MS;
        // What a replaced chain last said of its role is no longer true.
        if claims.iter().any(|claim| claim.2 == *index && !claim.3.is_empty()) || has_ended {
            (shard.term, shard.token, shard.ledger.positions) = (None, None, Positions::default());
        }
        // If it has ended short of a handoff, a read must find that out.
        if has_ended {
            let own = handed.iter().filter(|from| shard.shares(&from.stream) >= Some(from.offset));
            shard.end.offset = own.map(|from| from.offset).fold(shard.end.offset, u64::max);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slot_goes_to_the_higher_epoch_unless_that_chain_has_long_ended() {
        let owner = |claims: [(u64, i64); 2]| {
            let shard = |epoch| ShardView { epoch, slots: SlotSet::full(), ..ShardView::default() };
            let mut all = [0, 1].map(|index| (index, claims[index].1, shard(claims[index].0)));
            settle(&mut all);
            all.map(|(.., shard)| !shard.slots.is_empty())
        };
        assert_eq!(owner([(2, 1000), (1, 2000)]), [true, false]);
        assert_eq!(owner([(2, 1000), (2, 2000)]), [false, true]);
        assert_eq!(owner([(2, 1000), (1, 60_000)]), [false, true]);
    }
}
