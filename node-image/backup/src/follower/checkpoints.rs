//! Remembers when each stream had which length, so that a position has a time while it is behind.

use std::collections::{BTreeMap, VecDeque};

use holdfast_wire::ledger::Point;

use super::View;

/// The newest checkpoint is replaced until it is this much later than the one before.
const SPACING_MS: i64 = 100;
const KEPT_MS: i64 = 600_000;

/// By stream, offsets and times in ascending order.
#[derive(Default)]
pub(super) struct Checkpoints(BTreeMap<String, VecDeque<(u64, i64)>>);

impl Checkpoints {
    pub(super) fn add(&mut self, view: &View) {
        let Some(now_ms) = view.shards.iter().map(|shard| shard.time_ms).max() else { return };
        for shard in view.shards.iter().filter(|shard| !shard.slots.is_empty()) {
            let all = self.0.entry(shard.end.stream.clone()).or_default();
            let newest = (shard.end.offset, shard.time_ms);
            if all.back().is_some_and(|last| newest.0 < last.0 || newest.1 < last.1) {
                all.clear();
            }
            if all.len() > 1 && all[all.len() - 1].1 - all[all.len() - 2].1 < SPACING_MS {
                all.pop_back();
            }
            all.push_back(newest);
            all.drain(..all.partition_point(|(_, time_ms)| *time_ms < shard.time_ms - KEPT_MS));
        }
        let is_recent =
            |all: &VecDeque<(u64, i64)>| all.back().is_some_and(|at| at.1 > now_ms - KEPT_MS);
        self.0.retain(|stream, all| {
            is_recent(all) || view.shards.iter().any(|shard| shard.shares(stream).is_some())
        });
    }

    /// A time before which every write precedes this point.
    pub(super) fn time_at(&self, point: &Point) -> Option<i64> {
        let all = self.0.get(&point.stream)?;
        let later = all.partition_point(|(offset, _)| *offset <= point.offset);
        Some(all.get(later.checked_sub(1)?)?.1)
    }

    /// A time at which the stream was already longer than that.
    pub(super) fn time_beyond(&self, point: &Point) -> Option<i64> {
        let all = self.0.get(&point.stream)?;
        Some(all.get(all.partition_point(|(offset, _)| *offset <= point.offset))?.1)
    }
}
