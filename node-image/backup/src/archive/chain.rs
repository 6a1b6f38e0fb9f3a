//! An unbroken part of one shard's history. Pure.
//!
//! ```text
//!   stream A   ──base──────────┬┄┄ discarded: the new primary never had it
//!   stream B                   └────────base────────> end
//! ```
//!
//! Its state at time T is that just before its first mark with a time of T or later.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use holdfast_wire::ledger::Point;
use holdfast_wire::log_mark::{LogMark, StreamMark};
use serde::{Deserialize, Serialize};

use super::timeline::Timeline;
use crate::format::Snapshot;

/// A fork can discard only so many marks. An older one means that the shard has lost data, as in a
/// restart from an old snapshot, and then the archive has the only copy.
pub(super) const RECENT_MARKS: usize = 8;

/// The first whole second after a time.
pub(super) fn next_second(at_ms: i64) -> i64 {
    (at_ms.max(0) / 1000 + 1).saturating_mul(1000)
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Chain {
    /// Each replication ID, with the offset from which it applies.
    pub(crate) streams: Vec<(String, u64)>,
    pub(crate) end: u64,
    pub(crate) bases: Vec<Snapshot>,
    /// The IDs of the bases that are damaged, or after which a segment is missing.
    #[serde(default)]
    pub(crate) unusable: BTreeSet<String>,
    /// The marks at which the slots or the epoch changed.
    pub(crate) changes: Vec<LogMark>,
    /// The times of two marks between which others are missing.
    pub(crate) unmarked: Vec<(i64, i64)>,
    /// The end offsets and the times of the last marks.
    pub(crate) recent: Vec<(u64, i64)>,
    /// It cannot be continued.
    pub(crate) is_closed: bool,
    /// The last mark is that of a shutdown.
    #[serde(default)]
    pub(crate) is_final: bool,
    /// The time of a final mark, and a later one up to which the shard had no writes.
    #[serde(default)]
    pub(crate) stops: Vec<(i64, i64)>,
    /// By public key, the offset up to which segments are encrypted for it.
    #[serde(default)]
    pub(crate) keys: BTreeMap<String, u64>,
    #[serde(default, skip_serializing_if = "Timeline::is_empty")]
    pub(crate) timeline: Timeline,
}

impl Chain {
    pub(crate) fn last_ms(&self) -> i64 {
        self.recent.last().map_or(0, |(_, time_ms)| *time_ms)
    }

    /// It covers no time outside of these two.
    pub(super) fn period_ms(&self) -> (i64, i64) {
        let from_ms = self.bases.iter().map(|base| base.mark.time_ms).min().unwrap_or(i64::MAX);
        (from_ms, self.stops.iter().map(|(_, to)| *to).fold(self.last_ms(), i64::max))
    }

    /// It changes when a standby would see the shard differently, even without a write.
    pub(super) fn news(&self) -> usize {
        if self.timeline.is_empty() { 0 } else { self.timeline.len() + self.changes.len() }
    }

    /// Closes the chain and returns false if the clock was set back.
    pub(super) fn add_mark(&mut self, offset: u64, written: &StreamMark) -> bool {
        let mark = &written.mark;
        if mark.time_ms <= self.last_ms() {
            self.is_closed = true;
            return false;
        }
        if !self.recent.is_empty() && mark.previous_ms != self.last_ms() {
            self.unmarked.push((self.last_ms(), mark.time_ms));
        }
        if self
            .changes
            .last()
            .is_none_or(|last| (last.epoch, &last.slots) != (mark.epoch, &mark.slots))
        {
            self.changes.push(mark.clone());
        }
        self.is_final = written.is_final;
        self.timeline.add_mark(offset, written);
        self.stops.retain(|(_, until_ms)| *until_ms <= mark.time_ms);
        self.recent.push((offset, mark.time_ms));
        self.recent.drain(..self.recent.len().saturating_sub(RECENT_MARKS));
        true
    }

    /// Continues with a stream that shares this history up to `offset`. False if that is too early.
    pub(super) fn fork(&mut self, stream: &str, offset: u64) -> bool {
        if self.recent.first().is_none_or(|(first, _)| offset < *first) {
            return false;
        }
        self.recent.retain(|(end, _)| *end <= offset);
        let last_ms = self.last_ms();
        self.changes.retain(|mark| mark.time_ms <= last_ms);
        self.unmarked.retain(|(_, until_ms)| *until_ms <= last_ms);
        self.stops.retain(|(from_ms, _)| *from_ms <= last_ms);
        self.is_final = false;
        if let (Some((parent, _)), Some(mark)) = (self.streams.last(), self.changes.last()) {
            self.timeline.fork(Point { stream: parent.clone(), offset }, &mark.slots);
        }
        self.bases.retain(|base| base.offset <= offset);
        self.end = self.end.min(offset);
        self.streams.retain(|(_, start)| *start <= offset);
        self.streams.push((stream.to_owned(), self.end));
        true
    }

    /// Each stream with its offsets. The last one is unbounded.
    pub(crate) fn ranges(&self) -> impl Iterator<Item = (&str, Range<u64>)> {
        let ends = self.streams.iter().skip(1).map(|(_, start)| *start).chain([u64::MAX]);
        self.streams.iter().zip(ends).map(|((stream, start), end)| (stream.as_str(), *start..end))
    }

    /// Adds a snapshot if it is a point of this history.
    pub(super) fn add_base(&mut self, base: &Snapshot) {
        let has = |(stream, range): (&str, Range<u64>)| {
            stream == base.stream && range.contains(&base.offset)
        };
        if self.ranges().any(has) && !self.is_closed && !self.bases.contains(base) {
            self.bases.push(base.clone());
            self.bases.sort_by_key(|base| base.offset);
        }
    }

    pub(crate) fn usable_bases(&self) -> impl DoubleEndedIterator<Item = &Snapshot> {
        self.bases.iter().filter(|base| !self.unusable.contains(&base.id))
    }

    /// The time of the final mark if the shard was stopped at `at_ms`, and otherwise `at_ms`.
    pub(super) fn time_for(&self, at_ms: i64) -> i64 {
        let stop = self.stops.iter().find(|(from, to)| *from < at_ms && at_ms <= *to);
        stop.map_or(at_ms, |(from_ms, _)| *from_ms)
    }

    /// True if the state at this time was archived, even if the store has lost a part since.
    pub(super) fn covers(&self, at_ms: i64) -> bool {
        let is_unmarked = self.unmarked.iter().any(|(from, to)| *from < at_ms && at_ms <= *to);
        let has_base = self.bases.iter().any(|base| base.mark.time_ms < at_ms);
        at_ms <= self.last_ms() && !is_unmarked && has_base
    }

    /// The base from which the state at a covered time can be reached.
    pub(super) fn base_for(&self, at_ms: i64) -> Option<&Snapshot> {
        self.usable_bases().rfind(|base| base.mark.time_ms < at_ms)
    }

    /// The changes before this time, and the others.
    pub(super) fn changes_around(&self, at_ms: i64) -> (&[LogMark], &[LogMark]) {
        self.changes.split_at(self.changes.partition_point(|mark| mark.time_ms < at_ms))
    }

    /// Forgets what no time from `cutoff_ms` on needs.
    pub(super) fn trim(&mut self, cutoff_ms: i64) {
        let cutoff_ms = self.time_for(cutoff_ms);
        let suffices =
            |base: &Snapshot| base.mark.time_ms < cutoff_ms && !self.unusable.contains(&base.id);
        let Some(first) = self.bases.iter().rposition(suffices) else {
            return;
        };
        let (offset, time_ms) =
            (self.bases[first].offset.min(self.end), self.bases[first].mark.time_ms);
        self.bases.drain(..first);
        self.changes.drain(..self.changes_around(time_ms).0.len().saturating_sub(1));
        self.unmarked.retain(|(_, until_ms)| *until_ms > time_ms);
        self.stops.retain(|(from_ms, _)| *from_ms > time_ms);
        self.timeline.trim(offset);
        self.keys.retain(|_, end| *end > offset);
        self.streams.drain(..self.ranges().take_while(|(_, range)| range.end <= offset).count());
        if let Some((_, start)) = self.streams.first_mut() {
            *start = offset;
        }
    }
}
