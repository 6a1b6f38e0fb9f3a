//! Counts the matches of a query from postings, and picks the few documents to look at.
//!
//! ```text
//!   window of ids ── pass ─┬─ may match, or has changed ─────────────────────> visit
//!                          └─ matches ─┬─ may rank ──> candidates, best first ─> visit
//!                                      └─ cannot rank ───┴─────────────────────> only counted
//! ```
//!
//! A visit computes the exact score, so bounds only decide what is skipped. A window is evaluated
//! within one step, and each id leaves it on one of these paths.

mod bits;
mod bounds;
mod pass;
mod phrase;
mod plan;
mod skip;

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;

use holdfast_wire::slot::SlotSet;
use roaring::RoaringBitmap;

use super::Work;
use super::gather::is_bounded;
use super::listing::DOCUMENT_WORK;
use super::matcher::{DocumentCounts, Probe};
use super::scoring::{Saturation, Scoring};
use crate::index::{Id, Index, WINDOW, sortable_bits};
use crate::rows::{Row, Value};
use bits::Bits;
use bounds::Bounds;
use pass::{Matches, POSTINGS_PER_WORK, Pass, Within, offset};
use plan::{Part, Planner};

/// A window cannot pause. Beyond this work, all of its documents are visited instead.
const PASS_WORK_MAX: usize = 40_000;
const WINDOW_WORK: usize = 8;

/// With more unused ids, it costs less to visit all documents.
const IDS_PER_DOCUMENT_MAX: usize = 16;

/// Candidates wait until there are so many, so that few rows enter the best only to leave again.
const CANDIDATES_MIN: usize = 512;

/// Covers the rounding of a sum of all leaves of a plan, in single precision.
const BOUND_MARGIN: f64 = 1.001;

/// The highest rank that a match can have. Among equals, an early id mostly has an early key.
type Candidate = (u64, Reverse<Id>);

/// Which matches must be visited.
#[derive(Debug, Clone, Copy)]
pub(super) enum Wanted {
    None,
    All,
    ByScore(Scoring),
    ByNumber { field: usize, is_descending: bool },
}

#[derive(Debug)]
pub(super) struct Windows {
    root: Part,
    plan_bytes: usize,
    len_max: usize,
    wanted: Wanted,
    saturation: Saturation,
    /// The ids that no window has had yet.
    rest: Range<Id>,
    /// Those of them for which the plan is not valid.
    changed: RoaringBitmap,
    bounds: [Bounds; 2],
    candidates: Vec<Candidate>,
    /// The candidates that are being visited.
    queue: BinaryHeap<Candidate>,
    /// The matches that are not visited.
    pub(super) counted: u64,
}

impl Windows {
    /// `None` if gathering is likely to be cheaper.
    pub(super) fn new(probe: &Probe<'_>, wanted: Wanted, work: &mut Work) -> Option<Self> {
        let (index, query) = (probe.index, &probe.query.root);
        let scoring = if let Wanted::ByScore(scoring) = wanted { Some(scoring) } else { None };
        let mut planner = Planner::new(probe, scoring.filter(|it| it.saturation().is_some()));
        let root = planner.plan(query, 1.0);
        work.spend(planner.work.spent);
        let (len_max, saturation) = (root.len_max(), planner.scoring.and_then(Scoring::saturation));
        let pays = if is_bounded(query) {
            len_max < usize::MAX && !planner.has_unknown
        } else {
            index.len() >= index.id_end() as usize / IDS_PER_DOCUMENT_MAX
        };
        pays.then(|| Self {
            root,
            plan_bytes: planner.work.spent * size_of::<Part>(),
            len_max,
            wanted: if scoring.is_some() && saturation.is_none() { Wanted::All } else { wanted },
            saturation: saturation.unwrap_or_default(),
            rest: 0..index.id_end(),
            changed: RoaringBitmap::new(),
            bounds: Default::default(),
            candidates: Vec::new(),
            queue: BinaryHeap::new(),
            counted: 0,
        })
    }

    /// See [`Part::len_max`].
    pub(super) fn len_max(&self) -> usize {
        self.len_max
    }

    /// Visits must score with these, or writes could lift a score above its bound.
    pub(super) fn document_counts(&self) -> DocumentCounts {
        let mut counts = DocumentCounts::new();
        self.root.add_counts(&mut counts);
        counts
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.plan_bytes
            + self.changed.serialized_size()
            + self.bounds.iter().map(Bounds::heap_bytes).sum::<usize>()
            + (self.candidates.capacity() + self.queue.capacity()) * size_of::<Candidate>()
    }

    /// `None` stands for all ids.
    pub(super) fn note_changed(&mut self, ids: Option<impl Iterator<Item = Id>>) {
        match ids {
            Some(ids) => self.changed.extend(ids.filter(|id| self.rest.contains(id))),
            None => _ = self.changed.insert_range(self.rest.clone()),
        }
    }

    pub(super) fn is_done(&self) -> bool {
        self.rest.is_empty() && self.candidates.is_empty() && self.queue.is_empty()
    }

    /// The next document to visit, unless a window comes first. `worst` is the row to beat.
    pub(super) fn pop(&mut self, worst: Option<&Row>) -> Option<Id> {
        if self.candidates.len() >= if self.rest.is_empty() { 1 } else { CANDIDATES_MIN } {
            self.queue = std::mem::take(&mut self.candidates).into();
        }
        let (rank, Reverse(id)) = self.queue.pop()?;
        if rank < self.rank_of(worst) {
            self.counted += 1 + std::mem::take(&mut self.queue).len() as u64;
            return None;
        }
        Some(id)
    }

    /// Evaluates the next window that can have a match. What it adds to `pending` must be visited.
    /// Slots are given only if the index also has documents of others.
    pub(super) fn advance(
        &mut self,
        (index, slots): (&Index, Option<&SlotSet>),
        worst: Option<&Row>,
        pending: &mut RoaringBitmap,
        work: &mut Work,
    ) {
        let changed = self.changed.min().unwrap_or(Id::MAX);
        let unchanged = self.root.next().max(self.rest.start)..changed.min(self.rest.end);
        let next = skip::first_possible(&self.root, index, unchanged, work);
        let next = next.min(changed).max(self.rest.start);
        let start = next - offset(next) as Id;
        let ids = start..self.rest.end.min(start.saturating_add(WINDOW as Id));
        self.rest.start = ids.end;
        if next >= ids.end {
            return;
        }
        let mut found = Matches::NONE;
        self.evaluate(index, ids.clone(), &mut found, work);
        let Matches { sure, unsure } = &mut found;
        if !self.changed.is_empty() {
            self.changed.range(ids.clone()).for_each(|id| unsure.insert(offset(id)));
            self.changed.remove_range(ids.clone());
            sure.subtract(unsure);
        }
        let has_any_ids = self.len_max == usize::MAX;
        if has_any_ids {
            work.spend(WINDOW / POSTINGS_PER_WORK);
            for at in index.unused_ids(ids).map(offset) {
                sure.remove(at);
                unsure.remove(at);
            }
        }
        if matches!(self.wanted, Wanted::All) {
            unsure.add(sure);
        } else {
            if slots.is_some() || has_any_ids && index.has_dormant() {
                work.spend(sure.len());
                sure.retain(|at| {
                    let document = index.document(start + at as Id);
                    document.is_some_and(|it| slots.is_none_or(|slots| slots.contains(it.slot)))
                });
            }
            let (len, before) = (sure.len(), self.candidates.len());
            self.add_candidates(index, start, sure, worst, work);
            let added = self.candidates.len() - before;
            work.spend(added / 2);
            self.counted += (len - added) as u64;
        }
        pending.extend(unsure.iter().map(|at| start + at as Id));
    }

    /// No id is both sure and unsure.
    fn evaluate(&mut self, index: &Index, ids: Range<Id>, found: &mut Matches, work: &mut Work) {
        let ([bounds, spare_bounds], saturation) = (&mut self.bounds, self.saturation);
        bounds.clear();
        let (len, limit) = (ids.len(), Work::new(PASS_WORK_MAX));
        let mut pass = Pass { index, ids, saturation, bounds, spare_bounds, work: limit };
        if len == WINDOW {
            pass.evaluate(&mut self.root, Within::ALL, found);
        } else {
            pass.evaluate(&mut self.root, Within::new(&Bits::below(len)), found);
        }
        work.spend(WINDOW_WORK + pass.work.spent.min(PASS_WORK_MAX));
        if pass.work.is_spent() {
            *found = Matches { sure: Bits::NONE, unsure: Bits::below(len) };
        }
        found.unsure.subtract(&found.sure);
    }

    fn add_candidates(
        &mut self,
        index: &Index,
        start: Id,
        matches: &Bits,
        worst: Option<&Row>,
        work: &mut Work,
    ) {
        let (least, schema) = (self.rank_of(worst), index.schema());
        let (candidates, [bounds, _]) = (&mut self.candidates, &mut self.bounds);
        let document = |at: usize| index.document(start + at as Id);
        let mut offer = |at: usize, rank: u64| {
            if rank >= least {
                candidates.push((rank, Reverse(start + at as Id)));
            }
        };
        let rank =
            |bound: f32, factor: f64| sortable_bits(f64::from(bound) * BOUND_MARGIN * factor);
        match self.wanted {
            Wanted::None | Wanted::All => {}
            Wanted::ByScore(_) if schema.score_field.is_none() && schema.score.is_normal() => {
                let least = worst.map_or(0.0, |row| row.score / schema.score / BOUND_MARGIN) as f32;
                bounds.each_from(least, matches, |at, bound| offer(at, rank(bound, schema.score)));
            }
            Wanted::ByScore(_) => matches.iter().for_each(|at| {
                work.spend(1);
                offer(at, rank(bounds.get(at), document(at).map_or(0.0, |it| it.score.max(0.0))));
            }),
            Wanted::ByNumber { field, is_descending } => matches.iter().for_each(|at| {
                work.spend(DOCUMENT_WORK / 2);
                let number = document(at).and_then(|it| it.numbers(field).next());
                offer(at, number.map_or(0, |it| number_rank(it, is_descending)));
            }),
        }
    }

    /// A row with a higher rank comes earlier.
    fn rank_of(&self, row: Option<&Row>) -> u64 {
        match (self.wanted, row) {
            (Wanted::ByScore(_), Some(row)) => sortable_bits(row.score),
            (
                Wanted::ByNumber { is_descending, .. },
                Some(Row { sort_key: Value::Number(it), .. }),
            ) => number_rank(*it, is_descending),
            _ => 0,
        }
    }
}

fn number_rank(number: f64, is_descending: bool) -> u64 {
    sortable_bits(if is_descending { number } else { -number })
}
