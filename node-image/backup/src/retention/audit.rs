//! Finds what the store has lost, so that the status promises only what can be restored, and what
//! it holds without a reference.
//!
//! A round lists all parts and segments, a few pages in each run, so that a run does not cost by
//! the age of the archive. It deletes and forgets nothing: the user may put the objects back.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::references::References;
use crate::archive::{Catalog, Chain};
use crate::error::Result;
use crate::format::{LOG, SNAPSHOTS, Snapshot, parse_segment_name, snapshot_of};
use crate::store::{Listed, PAGE, Store, in_parallel};

/// How many parts and how many segments a run lists at least.
const STEP_MIN: usize = 2 * PAGE;
/// How many more it lists for each object that was added, so that a round keeps ahead of uploads.
const STEP_PER_OBJECT: usize = 10;
const STEP_MAX: usize = 100 * PAGE;
/// Bounds the memory. The next round finds the others.
const ORPHANS_MAX: usize = 100_000;

/// What was in the store when a round began, and what the round has found of it.
#[derive(Default)]
struct Round {
    /// By snapshot, the number of parts that have not been found yet.
    parts: BTreeMap<String, u32>,
    /// By stream, the offset up to which it had segments, and the periods that were found.
    streams: BTreeMap<String, (u64, Vec<Range<u64>>)>,
    /// By directory, the last name that was listed. A complete directory has no entry.
    cursors: BTreeMap<&'static str, String>,
}

#[derive(Default)]
pub(super) struct Audit {
    round: Option<Round>,
    /// The result of the last complete round.
    last: Option<Round>,
    /// The objects without a reference, and since when this agent knows that.
    pub(super) orphans: BTreeMap<String, i64>,
    /// The number of objects that were added since the last step.
    pub(super) added: usize,
}

impl Audit {
    /// Lists some more objects. `ends` has the end of each stream's segments. True if it has made a
    /// whole round, as it does in a small store or with `is_whole`.
    pub(super) fn step(
        &mut self,
        store: &dyn Store,
        (used, ends): (&References, &BTreeMap<String, u64>),
        is_whole: bool,
        now_ms: i64,
    ) -> Result<bool> {
        let is_new = is_whole || self.round.is_none();
        let more = std::mem::take(&mut self.added) * STEP_PER_OBJECT / PAGE * PAGE;
        // What the store has lost before this agent started should not be offered for long.
        let is_urgent = is_whole || self.last.is_none() || !store.lists_in_pages();
        let limit = if is_urgent { STEP_MAX } else { STEP_MAX.min(STEP_MIN + more) };
        self.round.take_if(|_| is_new);
        let round = self.round.get_or_insert_with(|| Round {
            parts: used.snapshots.iter().map(|(id, one)| (id.clone(), one.parts)).collect(),
            streams: ends.iter().map(|(id, end)| (id.clone(), (*end, Vec::new()))).collect(),
            cursors: [SNAPSHOTS, LOG].map(|directory| (directory, String::new())).into(),
        });
        loop {
            for (directory, after) in round.cursors.clone() {
                let listed = store.list(directory, &after, limit)?;
                match listed.last().filter(|_| listed.len() == limit) {
                    Some(last) => round.cursors.insert(directory, last.name.clone()),
                    None => round.cursors.remove(directory),
                };
                for Listed { name, .. } in listed {
                    round.add(&name);
                    if used.is_garbage(&name) && self.orphans.len() < ORPHANS_MAX {
                        self.orphans.entry(name).or_insert(now_ms);
                    }
                }
            }
            if round.cursors.is_empty() {
                self.last = self.round.take();
                return Ok(is_new);
            } else if !is_whole {
                return Ok(false);
            }
        }
    }

    /// Whether the last round found all parts. A later snapshot counts as complete.
    pub(super) fn is_complete(&self, snapshot: &Snapshot) -> bool {
        self.last.as_ref().and_then(|round| round.parts.get(&snapshot.id)).is_none_or(|n| *n == 0)
    }

    /// Marks the bases that cannot be used.
    pub(super) fn mark(&self, catalog: &mut Catalog) {
        for chain in &mut catalog.chains {
            let from = self.last.as_ref().map_or(0, |round| round.complete_from(chain));
            let is_unusable = |base: &&Snapshot| {
                // Until this agent has made a round, the marks of the one before it hold.
                self.last.is_none() && chain.unusable.contains(&base.id)
                    || base.offset < from
                    || !self.is_complete(base)
                    || catalog.corrupt.contains(&base.id)
            };
            chain.unusable =
                chain.bases.iter().filter(is_unusable).map(|base| base.id.clone()).collect();
        }
    }
}

impl Round {
    /// Names come in order.
    fn add(&mut self, name: &str) {
        if let Some(missing) = snapshot_of(name).and_then(|id| self.parts.get_mut(id)) {
            *missing = missing.saturating_sub(1);
        }
        if let Some((stream, segment)) = parse_segment_name(name)
            && let Some((_, found)) = self.streams.get_mut(stream)
        {
            match found.last_mut() {
                Some(last) if segment.start <= last.end => last.end = last.end.max(segment.end),
                _ => found.push(segment),
            }
        }
    }

    /// The offset from which no segment of a chain is missing.
    fn complete_from(&self, chain: &Chain) -> u64 {
        let holes = chain.ranges().filter_map(|(stream, range)| {
            let (end, found) = self.streams.get(stream)?;
            // After a gap, a later chain has the same stream.
            let end = range.end.min(chain.end).min(*end);
            let last = found.iter().find(|one| one.start < end && end <= one.end);
            Some(last.map_or(end, |one| one.start)).filter(|from| *from > range.start)
        });
        holes.last().unwrap_or(0)
    }
}

/// Looks for all parts of some snapshots now.
pub(super) fn are_complete(store: &dyn Store, snapshots: &[&Snapshot]) -> Result<bool> {
    let ids: BTreeSet<_> = snapshots.iter().map(|one| (&one.id, one.parts)).collect();
    let mut is_complete = true;
    let has_all = |(id, parts): (&String, u32)| {
        let listed = store.list(&format!("{SNAPSHOTS}/{id}"), "", usize::MAX)?;
        Ok(listed.len() >= parts as usize)
    };
    in_parallel(ids, has_all, |has_all: Result<bool>| {
        is_complete &= has_all?;
        Ok(is_complete)
    })?;
    Ok(is_complete)
}
