//! All chains of a cluster: which times they can restore, and from where each slot comes. Pure.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::ledger::{Lineage, Point};
use holdfast_wire::log_mark::Position;
use holdfast_wire::slot::SlotSet;
use serde::{Deserialize, Serialize};

use super::Chain;
use super::chain::next_second;
use super::timeline::{Origin, Timeline};
use crate::format::Snapshot;

/// A slot that no shard has at the target time comes from one that claims it within this time.
const CLAIM_MS_MAX: i64 = 1000;
/// A shard that has stopped earlier than this before the others may have a primary that the agent
/// could not reach.
const STOP_MS_MAX: i64 = 15 * 60_000;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Catalog {
    pub(crate) chains: Vec<Chain>,
    /// The IDs of the snapshots of backups whose verification has failed.
    #[serde(default)]
    pub(crate) corrupt: BTreeSet<String>,
    /// The IDs of the backups that are being deleted.
    #[serde(default)]
    pub(crate) expired: BTreeSet<String>,
    /// The agent that may write the archive. A later owner is a greater string.
    #[serde(default)]
    pub(crate) owner: String,
    /// The name of the last journal entry that the segments replace.
    #[serde(default)]
    pub(crate) journaled: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) origin: Option<Origin>,
}

/// Slots to take from a snapshot, or from the state that a chain reaches from it at some time.
pub(crate) struct ChainRange<'a> {
    pub(crate) slots: SlotSet,
    pub(crate) base: &'a Snapshot,
    pub(crate) replay: Option<(&'a Chain, i64)>,
}

impl Catalog {
    pub(crate) fn open_chain(&mut self, stream: &str) -> Option<&mut Chain> {
        let is_last = |chain: &Chain| chain.streams.last().is_some_and(|(last, _)| last == stream);
        self.chains.iter_mut().find(|chain| !chain.is_closed && is_last(chain))
    }

    /// Finds or forks the chain of a primary with these slots. Returns the offset to read from.
    /// A predecessor may have lasted so briefly that its stream is known only from `forks`.
    pub(super) fn resume(
        &mut self,
        position: &Position,
        slots: &SlotSet,
        forks: &[Point],
    ) -> Option<u64> {
        if let Some(chain) = self.open_chain(&position.stream) {
            return Some(chain.end);
        }
        let older = forks.iter().map(|point| (point.stream.clone(), point.offset));
        let mut shared = u64::MAX;
        position.fork.clone().into_iter().chain(older).enumerate().find_map(
            |(age, (parent, offset))| {
                shared = shared.min(offset);
                let chain = self.open_chain(&parent)?;
                // A replica that leaves its shard forks the stream too.
                let is_shard =
                    chain.changes.last().is_some_and(|last| last.slots.intersects(slots));
                // An older offset can be too low, and so is no reason to discard anything.
                let is_exact = age == 0 || shared >= chain.end;
                (is_shard && is_exact && chain.fork(&position.stream, shared)).then_some(chain.end)
            },
        )
    }

    /// Finds or starts the chain of a primary with these slots. Returns the offset to read from.
    pub(crate) fn attach(&mut self, position: &Position, slots: &SlotSet) -> u64 {
        if let Some(offset) = self.resume(position, slots, &[]) {
            return offset;
        }
        let streams = vec![(position.stream.clone(), position.offset)];
        self.chains.push(Chain { streams, end: position.offset, ..Chain::default() });
        position.offset
    }

    /// Starts or completes the timeline of a primary's chain.
    pub(super) fn describe(&mut self, lineage: &Lineage) {
        let since_ms = self.origin.as_ref().map_or(lineage.time_ms, |origin| origin.since_ms);
        let (cluster_id, is_standalone) = (lineage.cluster_id.clone(), lineage.is_standalone);
        self.origin = Some(Origin { cluster_id, is_standalone, since_ms });
        match self.open_chain(&lineage.end.stream) {
            Some(chain) if chain.timeline.is_empty() => {
                chain.timeline = Timeline::starting_at(chain.end, lineage);
            }
            Some(chain) => chain.timeline.add_skipped(&lineage.forks),
            None => {}
        }
    }

    pub(crate) fn add_base(&mut self, base: &Snapshot) {
        self.chains.iter_mut().for_each(|chain| chain.add_base(base));
    }

    /// Records that a segment is encrypted for this key.
    pub(super) fn add_key(&mut self, stream: &str, end: u64, key: &str) {
        for chain in &mut self.chains {
            if chain.streams.iter().any(|(own, _)| own == stream) {
                let until = chain.keys.entry(key.to_owned()).or_default();
                *until = end.max(*until);
            }
        }
    }

    pub(crate) fn bases(&self) -> impl Iterator<Item = &Snapshot> {
        self.chains.iter().flat_map(|chain| &chain.bases)
    }

    /// By stream, the offset up to which it is archived.
    pub(super) fn ends(&self) -> BTreeMap<String, u64> {
        let ends = self.chains.iter().flat_map(|chain| {
            chain.ranges().map(|(stream, range)| (stream.to_owned(), range.end.min(chain.end)))
        });
        ends.collect()
    }

    /// The time of the newest mark.
    pub(crate) fn last_ms(&self) -> i64 {
        self.chains.iter().map(Chain::last_ms).max().unwrap_or(0)
    }

    /// The newest second that can be restored.
    pub(crate) fn end_ms(&self) -> Option<i64> {
        self.windows().pop().map(|(_, end_ms)| end_ms)
    }

    /// The indexes of the chains that have the newest mark for some slot.
    fn newest(&self) -> Vec<usize> {
        let mut indexes: Vec<usize> = (0..self.chains.len()).collect();
        indexes.sort_by_key(|index| std::cmp::Reverse(self.chains[*index].last_ms()));
        let mut missing = SlotSet::full();
        indexes.retain(|index| {
            let Some(mark) = self.chains[*index].changes.last() else { return false };
            let is_newest = mark.slots.intersects(&missing);
            missing = missing.difference(&mark.slots);
            is_newest
        });
        indexes
    }

    /// Whether every shard has shut down.
    pub(crate) fn has_stopped(&self) -> bool {
        self.newest().into_iter().all(|index| self.chains[index].is_final)
    }

    /// Whether some shard has shut down.
    pub(crate) fn is_stopping(&self) -> bool {
        self.newest().into_iter().any(|index| self.chains[index].is_final)
    }

    /// Lets the last state of each shard that has shut down hold until the others end. Shards stop
    /// at different times, and each within a second that would otherwise never be complete.
    pub(crate) fn seal(&mut self) {
        let newest = self.newest();
        let running = newest.iter().map(|index| &self.chains[*index]).filter(|one| !one.is_final);
        let until_ms = running.map(Chain::last_ms).min().unwrap_or(next_second(self.last_ms()));
        for index in newest {
            let chain = &mut self.chains[index];
            let stop = (chain.last_ms(), until_ms);
            if chain.is_final && (1..=STOP_MS_MAX).contains(&until_ms.saturating_sub(stop.0)) {
                chain.stops.retain(|other| other.0 != stop.0 || other.1 > until_ms);
                chain.stops.push(stop);
            }
        }
    }

    /// Exactly one source for each slot at this time, or `None`.
    pub(crate) fn plan(&self, at_ms: i64) -> Option<Vec<ChainRange<'_>>> {
        Self::plan_with(self.chains.iter(), at_ms)
    }

    /// `chains` are in the order of the catalog.
    fn plan_with<'a>(
        chains: impl DoubleEndedIterator<Item = &'a Chain>,
        at_ms: i64,
    ) -> Option<Vec<ChainRange<'a>>> {
        let (mut owners, mut claims) = (Vec::new(), Vec::new());
        for chain in chains.rev() {
            let (before, after) = chain.changes_around(at_ms);
            let mut previous = before.last().or(chain.bases.first().map(|base| &base.mark));
            if let Some(mark) = previous.filter(|mark| mark.time_ms < at_ms) {
                owners.push((chain, mark.epoch, mark.slots.clone(), chain.time_for(at_ms)));
            }
            // The slots that the shard had already would come with writes from after `at_ms`.
            let end_ms = at_ms.saturating_add(CLAIM_MS_MAX);
            for mark in after.iter().take_while(|mark| mark.time_ms < end_ms) {
                if let Some(previous) = previous.replace(mark) {
                    let gained = mark.slots.difference(&previous.slots);
                    claims.push((chain, mark.epoch, gained, mark.time_ms));
                }
            }
        }
        owners.sort_by_key(|(_, epoch, ..)| std::cmp::Reverse(*epoch));
        claims.sort_by_key(|(.., time_ms)| *time_ms);
        let (mut missing, mut segments) = (SlotSet::full(), Vec::new());
        for (chain, _, slots, until_ms) in owners.into_iter().chain(claims) {
            if chain.covers(until_ms) && slots.intersects(&missing) {
                // If this chain is damaged, the next one would give the slots as of another time.
                let base = chain.base_for(until_ms)?;
                let slots = slots.intersection(&missing);
                missing = missing.difference(&slots);
                segments.push(ChainRange { slots, base, replay: Some((chain, until_ms)) });
            }
        }
        missing.is_empty().then_some(segments)
    }

    /// The first and the last whole second of each period that has a plan, in milliseconds.
    pub(crate) fn windows(&self) -> Vec<(i64, i64)> {
        let mut events = Vec::new();
        for chain in &self.chains {
            events.extend(chain.changes.iter().map(|mark| mark.time_ms));
            events.extend(chain.usable_bases().next().map(|base| base.mark.time_ms));
            events.extend(
                chain.unmarked.iter().chain(&chain.stops).flat_map(|(from, to)| [*from, *to]),
            );
            events.extend(chain.bases.first().map(|base| base.mark.time_ms));
            events.push(chain.last_ms());
        }
        // Whether there is a plan changes only in the second of an event or in the next.
        let around = |at_ms: i64| [next_second(at_ms) - 1000, next_second(at_ms)];
        let (mut windows, mut start) = (Vec::new(), None);
        // Each shard that was ever added has a chain, and a plan with all of them would be slow.
        let mut later: Vec<_> = self.chains.iter().map(Chain::period_ms).zip(0..).collect();
        later.sort_by_key(|(period, _)| std::cmp::Reverse(period.0));
        let mut current = BTreeMap::<usize, i64>::new();
        for at_ms in events.into_iter().flat_map(around).collect::<BTreeSet<_>>() {
            let has_begun = |((from_ms, _), _): &mut ((i64, i64), usize)| {
                *from_ms <= at_ms.saturating_add(CLAIM_MS_MAX)
            };
            while let Some(((_, until_ms), index)) = later.pop_if(has_begun) {
                current.insert(index, until_ms);
            }
            current.retain(|_, until_ms| at_ms <= *until_ms);
            if Self::plan_with(current.keys().map(|index| &self.chains[*index]), at_ms).is_some() {
                start.get_or_insert(at_ms);
            } else {
                windows.extend(start.take().map(|start| (start, at_ms - 1000)));
            }
        }
        windows
    }

    /// Forgets those of these bases that an earlier one can replace. No time is lost.
    pub(crate) fn drop_bases(&mut self, ids: &BTreeSet<String>) {
        for Chain { bases, unusable, .. } in &mut self.chains {
            let mut has_earlier = false;
            bases.retain(|base| {
                let is_needed = !has_earlier || !ids.contains(&base.id);
                has_earlier |= !unusable.contains(&base.id);
                is_needed
            });
        }
    }

    /// Forgets what no time from `cutoff_ms` on needs, and useless chains older than `idle_ms`.
    pub(crate) fn trim(&mut self, cutoff_ms: i64, idle_ms: i64) {
        self.chains.retain_mut(|chain| {
            chain.trim(cutoff_ms);
            let has_data =
                !chain.bases.is_empty() && chain.changes.iter().any(|mark| !mark.slots.is_empty());
            let is_new = chain.recent.is_empty() && !chain.is_closed;
            is_new || chain.last_ms() >= if has_data { chain.time_for(cutoff_ms) } else { idle_ms }
        });
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::log_mark::LogMark;
    use rustix::time::{ClockId, clock_gettime};

    use super::*;

    /// The CPU time for the windows of so many shards, each of which follows the previous one.
    fn cost_ns(count: i64) -> i64 {
        let chain = |number: i64| {
            let time_ms = number * 10_000 + 500;
            let mark = LogMark { time_ms, slots: SlotSet::full(), ..LogMark::default() };
            let bases = vec![Snapshot { mark: mark.clone(), ..Snapshot::default() }];
            let recent = vec![(0, time_ms + 10_000)];
            Chain { bases, changes: vec![mark], recent, ..Chain::default() }
        };
        let catalog = Catalog { chains: (0..count).map(chain).collect(), ..Catalog::default() };
        let before = clock_gettime(ClockId::ThreadCPUTime);
        assert_eq!(catalog.windows(), [(1000, count * 10_000)]);
        let took = clock_gettime(ClockId::ThreadCPUTime) - before;
        took.tv_sec * 1_000_000_000 + took.tv_nsec
    }

    #[test]
    fn the_time_for_the_windows_is_linear_in_the_shards_of_the_past() {
        let (few, many) = (cost_ns(200), cost_ns(4000));
        assert!(many < 100 * few, "{few} and {many} ns");
    }
}
