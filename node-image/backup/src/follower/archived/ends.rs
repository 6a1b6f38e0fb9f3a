//! Describes each chain as a shard at some time: where it ends then, and which slots are its own.

use std::collections::VecDeque;

use holdfast_wire::ledger::{Point, Positions};
use holdfast_wire::log_mark::LogMark;
use holdfast_wire::slot::SlotSet;

use super::streams::Streams;
use crate::archive::timeline::{Origin, Stamp, move_positions, note_in};
use crate::archive::{Chain, mark_in};
use crate::error::{Error, Result};
use crate::follower::ShardView;
use crate::net::Requests;

const SCAN_BYTES: u64 = 1 << 20;
/// One view reads no more than this of a chain, so that the other shards go on meanwhile.
const VIEW_BYTES: u64 = 64 << 20;
/// A chain whose last mark is this much older than another's has ended, whatever its epoch.
const ENDED_MS: i64 = 30_000;

/// Reads a stream ahead of the follower, to find the marks that the catalog does not have.
#[derive(Default)]
struct Scan {
    stream: String,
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

    fn advance(&mut self, streams: &Streams, shard: &ShardView, at_ms: i64) -> Result {
        let until = shard.end.offset.min(self.read.saturating_add(VIEW_BYTES));
        self.stream.clone_from(&shard.end.stream);
        loop {
            match self.later.front() {
                Some(next) if next.time_ms > at_ms => return Ok(()),
                Some(_) => self.end = self.later.pop_front().unwrap_or(self.end),
                None if self.read >= until => return Ok(()),
                None => {
                    let length = SCAN_BYTES.min(until - self.read) as usize;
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

/// A chain as of some mark.
#[derive(Default)]
struct End {
    index: usize,
    mark_ms: i64,
    is_closed: bool,
    /// The slots that it has had up to then, each with the time until which it had them.
    claims: Vec<(SlotSet, i64)>,
    /// Its stream cannot be read any further.
    is_stuck: bool,
    shard: ShardView,
}

impl End {
    fn of(chain: &Chain, origin: &Origin, mut shard: ShardView, end: Stamp) -> Option<Self> {
        let (mark, (ledger, role)) = (mark_at(chain, end.time_ms)?, chain.timeline.at(end.offset)?);
        (shard.epoch, shard.slots, shard.ledger) = (mark.epoch, mark.slots.clone(), ledger);
        shard.ledger.positions = role.positions(&SlotSet::full(), end.complete_ms);
        // A standby has no more than it has got from its own source.
        let complete_ms = shard.ledger.positions.iter().map(|(_, one)| one.time_ms);
        (shard.end.offset, shard.time_ms) = (end.offset, complete_ms.fold(end.time_ms, i64::min));
        (shard.term, shard.token) = (role.term(&origin.cluster_id), role.token);
        let changes = chain.changes.iter().filter(|mark| mark.time_ms <= end.time_ms);
        let untils = changes.clone().skip(1).map(|mark| mark.time_ms).chain([end.time_ms]);
        let claims = changes.map(|mark| mark.slots.clone()).zip(untils).collect();
        let (mark_ms, is_closed) = (end.time_ms, chain.is_closed);
        Some(Self { mark_ms, is_closed, claims, shard, ..Self::default() })
    }

    /// Whether the other has taken over after it was closed. Its clock may have been ahead.
    fn precedes(&self, other: &Self) -> bool {
        let is_continued = other.shard.shares(&self.shard.end.stream).is_some();
        self.is_closed && self.index < other.index && is_continued
    }

    /// The slots that the other has had since this one ended.
    fn lost_to(&self, other: &Self) -> SlotSet {
        let is_later = |until_ms: i64| {
            self.precedes(other)
                || !other.precedes(self) && until_ms.saturating_sub(self.mark_ms) > ENDED_MS
        };
        let later = other.claims.iter().filter(|(_, until_ms)| is_later(*until_ms));
        later.fold(SlotSet::new(), |all, (slots, _)| all.union(slots))
    }
}

/// A shard, with the index of its chain.
type Shards = Vec<(usize, ShardView)>;

#[derive(Default)]
pub(super) struct Scans(Vec<Scan>);

impl Scans {
    /// The shards at this time, newest first, and why one of them is left without its slots.
    pub(super) fn shards(
        &mut self,
        streams: &Streams,
        origin: &Origin,
        at_ms: i64,
    ) -> Result<(Shards, Option<Error>)> {
        let (mut scans, mut all, mut failure) = (std::mem::take(&mut self.0), Vec::new(), None);
        for (index, chain) in streams.found.history.catalog.chains.iter().enumerate().rev() {
            let (Some((_, start)), Some((stream, _)), Some(mut end)) =
                (chain.streams.first(), chain.streams.last(), known_end(chain, at_ms))
            else {
                continue;
            };
            let shard = ShardView {
                name: format!("{stream}@{start}"),
                end: Point { stream: stream.clone(), offset: chain.end },
                forks: forks_of(chain),
                ..ShardView::default()
            };
            let mut is_stuck = false;
            if at_ms < chain.last_ms() {
                let fits = |scan: &mut Scan| {
                    shard.shares(&scan.stream).is_some_and(|to| scan.read <= to.min(chain.end))
                        && scan.end.offset >= end.offset
                        && scan.end.time_ms <= at_ms
                };
                let scan = scans.extract_if(.., fits).next();
                let mut scan = scan.unwrap_or_else(|| Scan::starting_at(chain, end));
                let result = scan.advance(streams, &shard, at_ms);
                end = scan.end;
                self.0.push(scan);
                match result {
                    Err(error) if error.reason.is_transient() => {
                        self.0.append(&mut scans);
                        return Err(error);
                    }
                    Err(error) => {
                        let why = format!("{error}. A new backup takes effect after the delay");
                        (failure, is_stuck) = (Some(error.reason.error(why)), true);
                    }
                    Ok(()) => {}
                }
            }
            all.extend(End::of(chain, origin, shard, end).map(|end| End {
                index,
                is_stuck,
                ..end
            }));
        }
        assign_slots(&mut all);
        Ok((all.into_iter().map(|end| (end.index, end.shard)).collect(), failure))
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

/// Leaves each slot to one shard.
fn assign_slots(all: &mut [End]) {
    let remaining = |own: &End| {
        let others = all.iter().filter(|other| other.index != own.index);
        subtract(&own.shard.slots, others.map(|other| own.lost_to(other)))
    };
    let rank = |end: &End| (end.shard.epoch, end.mark_ms, end.index);
    let claims: Vec<_> = all.iter().map(|end| (rank(end), remaining(end))).collect();
    let owners = all.iter().zip(&claims).filter(|(_, (_, slots))| !slots.is_empty());
    let newest_ms = owners.clone().map(|(end, _)| end.mark_ms).max().unwrap_or(0);
    let handoffs = owners.flat_map(|(end, _)| &end.shard.ledger.handoffs);
    let handed: Vec<Point> = handoffs.map(|one| one.from.clone()).collect();
    for (End { shard, mark_ms, is_stuck, .. }, (own, slots)) in all.iter_mut().zip(&claims) {
        let had_slots = !shard.slots.is_empty();
        let higher = claims.iter().filter(|(other, _)| other > own);
        shard.slots = subtract(slots, higher.map(|(_, taken)| taken.clone()));
        let has_ended = newest_ms.saturating_sub(*mark_ms) > ENDED_MS;
        // What a replaced chain last said of its role is no longer true.
        if shard.slots.is_empty() && (had_slots || has_ended) {
            (shard.term, shard.token, shard.ledger.positions) = (None, None, Positions::default());
        }
        // If it has ended short of a handoff, a read must find that out.
        if shard.slots.is_empty() && has_ended {
            let own = handed.iter().filter(|from| shard.shares(&from.stream) >= Some(from.offset));
            shard.end.offset = own.map(|from| from.offset).fold(shard.end.offset, u64::max);
        }
        if *is_stuck {
            shard.slots = SlotSet::new();
        }
    }
}

/// Stops once no slot is left. That is soon for a chain that has ended, and most have.
fn subtract(slots: &SlotSet, mut others: impl Iterator<Item = SlotSet>) -> SlotSet {
    let mut rest = slots.clone();
    while !rest.is_empty()
        && let Some(other) = others.next()
    {
        rest = rest.difference(&other);
    }
    rest
}

#[cfg(test)]
mod tests {
    use super::*;

    fn end(index: usize, epoch: u64, mark_ms: i64) -> End {
        let shard = ShardView { epoch, slots: SlotSet::full(), ..ShardView::default() };
        End { index, mark_ms, claims: vec![(SlotSet::full(), mark_ms)], shard, ..End::default() }
    }

    fn owners(mut all: [End; 2]) -> [bool; 2] {
        assign_slots(&mut all);
        all.map(|end| !end.shard.slots.is_empty())
    }

    #[test]
    fn a_slot_goes_to_the_higher_epoch_unless_that_chain_has_ended() {
        assert_eq!(owners([end(0, 2, 1000), end(1, 1, 2000)]), [true, false]);
        assert_eq!(owners([end(0, 2, 1000), end(1, 2, 2000)]), [false, true]);
        assert_eq!(owners([end(0, 2, 1000), end(1, 1, 60_000)]), [false, true]);
        let ahead = End { is_closed: true, ..end(0, 2, 3_600_000) };
        assert_eq!(owners([ahead, end(1, 2, 1000)]), [false, true]);
    }

    #[test]
    fn a_replaced_chain_does_not_get_back_a_slot_that_is_moving() {
        let mut newer = end(1, 2, 60_000);
        newer.shard.slots = SlotSet::new();
        assert_eq!(owners([end(0, 1, 1000), newer]), [false, false]);
    }
}
