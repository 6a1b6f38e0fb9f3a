//! The course of a selection: which documents are looked at, and how a KNN query finds its own.
//!
//! A KNN query measures its filter's candidates if they are few. Otherwise it walks the graph and
//! scans the vectors that are not in it yet. If there is no graph, or the walk is too long or finds
//! too few, it is exact: it measures the candidates or scans all vectors, whichever costs less.

mod visit;
mod windowed;

use holdfast_types::Error;
use holdfast_vectors::{Handle, Vector};
use holdfast_wire::slot::SlotSet;
use roaring::RoaringBitmap;

use super::best::Best;
use super::gather::{Cursor, SCANNED_VECTORS_MAX, Scan, beam_max, is_bounded, visits_max};
use super::load::Loader;
use super::matcher::{DocumentCounts, MATCH_WORK_MAX, Matcher, Probe, Resolved, distance_work};
use super::repeats::Repeats;
use super::scoring::Scoring;
use super::windows::Windows;
use super::{NEEDS_ROOM, SMALL_BYTES, Work};
use crate::aggregate::Folding;
use crate::index::{Document, Id, Index, Source};
use crate::query::{Clause, Reach, VectorClause};
use crate::rows::{Row, compare_numbers};
use crate::task::Selection;

const INSERT_WORK: usize = 12;
const FOLDED_BYTES_PER_WORK: usize = 16;

/// See [`Selection::lower_limit`].
const SMALL_RESULT_BYTES_MAX: usize = 512 << 10;

/// Loading rows may take this many times the work of a step, so that a page fits into one.
const LOAD_FACTOR: usize = 2;

/// For each node of the beam, the work of gathering that makes a filter too wide for measuring its
/// candidates.
const GATHER_WORK_PER_BEAM_NODE: usize = 16;

/// A scan measures this many vectors before it tightens its bound.
const SCAN_BATCH: usize = 64;

#[derive(Debug)]
pub(super) struct Select {
    stage: Stage,
    /// The documents from this serial on are left out.
    serial_end: u64,
    rewrites_seen: u64,
    cursor: Cursor,
    gathered: RoaringBitmap,
    gather_work: usize,
    windows: Option<Box<Windows>>,
    pending: RoaringBitmap,
    /// Only for KNN, which can meet a document several times.
    visited: RoaringBitmap,
    total: u64,
    /// The position of the KNN clause.
    knn: Option<usize>,
    /// The vector of each vector clause.
    targets: Vec<Vector>,
    terms: Vec<Resolved>,
    counts: DocumentCounts,
    scoring: Option<Scoring>,
    loader: Loader,
    /// Only if rows get their fields at the end: the documents that were rewritten meanwhile.
    rewritten: Option<RoaringBitmap>,
    folding: Option<Folding>,
    repeats: Option<Repeats>,
    /// The key of a batch that was visited last.
    visited_key: Option<Box<[u8]>>,
    /// The keys of a batch that gave no row.
    misses: usize,
}

/// How a step of a selection ends.
pub(super) enum Outcome {
    Paused,
    /// With the total.
    Done(u64),
    /// A document of the page has changed before its row got its fields.
    Outdated,
}

/// What adds to the pending documents, once none is left.
#[derive(Debug, Clone, Copy)]
enum Stage {
    /// Between `Gather` and `Windows`.
    Choose,
    Windows,
    /// It gives up after `work_max`. A KNN query then walks with this beam, or else scans.
    Gather {
        work_max: usize,
        beam: Option<usize>,
    },
    /// A lax walk applies no filter until it has its result.
    Walk {
        beam: usize,
        is_lax: bool,
    },
    Scan(Scan),
    /// The documents are visited in the order of their keys, and never become pending.
    Batch,
    Done {
        is_exact: bool,
    },
}

/// What a step works with.
struct StepInput<'a> {
    probe: Probe<'a>,
    selection: &'a Selection,
    source: &'a Source<'a>,
    slots: &'a SlotSet,
}

impl Select {
    /// With `loads_late`, the skipped rows get no fields, and the others get theirs at the end.
    pub(super) fn new(
        selection: &Selection,
        index: &Index,
        loads_late: bool,
    ) -> Result<Self, Error> {
        const OTHER_SCHEMA: Error = Error::new("The query is for another definition of the index");
        let query = &selection.query;
        let targets = query.vectors.iter().map(|clause| {
            let vectors = index.column(clause.field).and_then(|column| column.vectors());
            vectors
                .and_then(|it| it.index.space().from_bytes(&clause.blob).ok())
                .ok_or(OTHER_SCHEMA)
        });
        let is_knn = |clause: &VectorClause| matches!(clause.reach, Reach::Nearest(_));
        let mut select = Self {
            stage: Stage::Gather { work_max: usize::MAX, beam: None },
            serial_end: index.next_serial(),
            rewrites_seen: index.rewrite_count(),
            cursor: Cursor::default(),
            gathered: RoaringBitmap::new(),
            gather_work: 0,
            windows: None,
            counts: DocumentCounts::new(),
            pending: RoaringBitmap::new(),
            visited: RoaringBitmap::new(),
            total: 0,
            knn: query.vectors.iter().position(is_knn),
            targets: targets.collect::<Result<_, _>>()?,
            terms: vec![Resolved::default(); query.term_count],
            scoring: selection
                .scorer
                .map(|it| Scoring::new(it, index, selection.corpus.as_deref())),
            loader: Loader::new(selection, index.schema())?,
            rewritten: (loads_late && query.knn().is_none()).then(RoaringBitmap::new),
            folding: selection.fold.as_ref().map(Folding::new),
            repeats: Repeats::new(selection, index.schema()),
            visited_key: None,
            misses: 0,
        };
        if let Some(clause) = query.vectors.last()
            && let Reach::Nearest(k) = clause.reach
            && let Some(vectors) = index.column(clause.field).and_then(|column| column.vectors())
        {
            let (beam, len) = (k.max(clause.ef), vectors.index.len());
            let walks = vectors.has_graph && !clause.is_exact && beam <= beam_max(vectors);
            select.stage = match k {
                0 => Stage::Done { is_exact: true },
                _ if walks && len > SCANNED_VECTORS_MAX.max(beam) => {
                    let work_max = SCANNED_VECTORS_MAX / 2 + beam * GATHER_WORK_PER_BEAM_NODE;
                    Stage::Gather { work_max, beam: Some(beam) }
                }
                _ => Stage::exact(len),
            };
        } else if selection.batch.is_some() {
            select.stage = Stage::Batch;
        } else {
            select.scoring.take_if(|_| selection.limit == 0 && selection.fold.is_none());
            if query.in_keys.is_empty() {
                select.stage = Stage::Choose;
            }
        }
        Ok(select)
    }

    /// The parts of an intersection hold at most an id for each unit of their work.
    pub(super) fn heap_bytes(&self) -> usize {
        let bitmaps =
            [&self.gathered, &self.pending, &self.visited].into_iter().chain(&self.rewritten);
        let racing = if matches!(self.stage, Stage::Gather { .. }) { self.gather_work } else { 0 };
        let windows = self.windows.as_ref().map_or(0, |windows| windows.heap_bytes());
        bitmaps.map(RoaringBitmap::serialized_size).sum::<usize>() + racing / 8 + windows
    }

    /// Frees some of its groups. Returns true once none is left.
    pub(super) fn clear_some(&mut self, work: &mut Work) -> bool {
        while !work.is_spent() {
            let Some(row) = self.folding.as_mut().and_then(Folding::take_part) else { return true };
            work.spend(INSERT_WORK + row.field_bytes() / FOLDED_BYTES_PER_WORK);
        }
        false
    }

    pub(super) fn group_bytes(&self) -> usize {
        self.folding.as_ref().map_or(0, Folding::heap_bytes)
    }

    pub(super) fn advance(
        &mut self,
        selection: &Selection,
        index: &Index,
        source: &Source<'_>,
        slots: &SlotSet,
        best: &mut Best,
        work: &mut Work,
    ) -> Result<Outcome, Error> {
        let probe = Probe::new(index, selection, &self.targets);
        let step = StepInput { probe, selection, source, slots };
        self.follow_rewrites(&step);
        let is_done = loop {
            match self.stage {
                _ if !self.pending.is_empty() => self.visit_pending(&step, best, work)?,
                Stage::Choose => self.stage = self.choose(&step, best, work),
                Stage::Windows => self.advance_windows(&step, best, work)?,
                Stage::Batch => self.visit_batch(&step, best, work)?,
                Stage::Done { is_exact } if is_exact || best.len() == best.limit() => break true,
                Stage::Done { .. } => self.stage = self.scan_from(Handle(0), &step),
                Stage::Gather { work_max, beam } => self.gather(work_max, beam, &step, work),
                Stage::Walk { beam, is_lax } => self.walk(beam, is_lax, best.limit(), &step, work),
                Stage::Scan(scan) => self.scan(scan, &step, best, work),
            }
            if work.spent > MATCH_WORK_MAX {
                return Err(Error::new(
                    "The query is too complex for one of the documents: use fewer clauses, or \
                     split the document",
                ));
            }
            if is_full(best, work) {
                break self.pending.is_empty()
                    && matches!(self.stage, Stage::Done { is_exact: true });
            }
        };
        self.fold_repeats(&step, best, work)?;
        work.spend(best.fresh_work());
        self.load_fresh(&step, best)?;
        if let Some(limit) = selection.lower_limit
            && (self.total > best.limit() as u64 || best.heap_bytes() > SMALL_RESULT_BYTES_MAX)
        {
            best.lower_limit(limit);
        }
        if !is_done {
            return Ok(Outcome::Paused);
        }
        while let Some(mut row) = self.folding.as_mut().and_then(Folding::take_part) {
            row.key = (best.len() as u32).to_be_bytes().into();
            work.spend(INSERT_WORK + row.field_bytes() / FOLDED_BYTES_PER_WORK);
            best.add(row);
            if work.is_spent() {
                return Ok(Outcome::Paused);
            }
        }
        while self.rewritten.is_some() {
            match best
                .settle_late(selection.skipped, |row| self.load_late(row, &step, work))
                .transpose()?
            {
                None => break,
                Some(false) => return Ok(Outcome::Outdated),
                Some(true) if work.is_spent() => return Ok(Outcome::Paused),
                Some(true) => {}
            }
        }
        Ok(Outcome::Done(if self.knn.is_some() { best.len() as u64 } else { self.total }))
    }

    fn load_fresh(&self, step: &StepInput<'_>, best: &mut Best) -> Result<(), Error> {
        let StepInput { probe, selection, source, .. } = step;
        let loads_now = self.rewritten.is_none() && self.folding.is_none();
        best.settle(|row, id, room_bytes| match probe.index.document(id).filter(|_| loads_now) {
            Some(it) if least_bytes(it, step) > room_bytes.max(SMALL_BYTES) => Err(NEEDS_ROOM),
            Some(document) => self.loader.load(row, document, selection, probe, source),
            None => Ok(()),
        })
    }

    /// Returns false unless the document still has the row's place in the ranking. Its score may
    /// have drifted with the statistics of the index.
    fn load_late(
        &mut self,
        row: &mut Row,
        step: &StepInput<'_>,
        work: &mut Work,
    ) -> Result<bool, Error> {
        let Some(id) = step.probe.index.id(&row.key) else { return Ok(false) };
        let Some(document) = self.document(id, step) else { return Ok(false) };
        let is_rewritten = self.rewritten.as_ref().is_some_and(|ids| ids.contains(id));
        let sort_key = self.loader.sort_key(document, &step.probe, step.source, work);
        if sort_key.compare(&row.sort_key).is_ne()
            || is_rewritten && self.score(document, self.scoring, step, work) != Some(row.score)
        {
            return Ok(false);
        }
        work.spend(self.loader.work(document));
        self.loader.load(row, document, step.selection, &step.probe, step.source).map(|()| true)
    }

    /// A rewritten document may have moved to where the gathering or the scan has already been.
    /// This work is not counted, so that the step makes progress. The writes have cost far more.
    fn follow_rewrites(&mut self, step: &StepInput<'_>) {
        let index = step.probe.index;
        let seen = std::mem::replace(&mut self.rewrites_seen, index.rewrite_count());
        if let Some(rewritten) = &mut self.rewritten {
            match index.rewrites_since(seen) {
                Some(ids) => rewritten.extend(ids),
                None => *rewritten = index.all_ids(),
            }
        }
        if let Some(windows) = &mut self.windows {
            return windows.note_changed(index.rewrites_since(seen));
        }
        if matches!(self.stage, Stage::Done { .. } | Stage::Batch) {
            return;
        }
        let Some(ids) = index.rewrites_since(seen) else {
            self.pending = index.all_ids();
            self.stage = Stage::Done { is_exact: true };
            return;
        };
        let is_due = |id: &Id| !self.visited.contains(*id) && self.document(*id, step).is_some();
        let ids: Vec<_> = ids.filter(is_due).collect();
        match self.stage {
            Stage::Scan(_) => self.pending.extend(ids),
            _ => self.gathered.extend(ids),
        }
    }

    /// A document that is part of this run.
    fn document<'a>(&self, id: Id, step: &StepInput<'a>) -> Option<&'a Document> {
        let document = step.probe.index.document(id)?;
        (document.serial < self.serial_end && step.slots.contains(document.slot))
            .then_some(document)
    }

    fn gather(
        &mut self,
        work_max: usize,
        beam: Option<usize>,
        step: &StepInput<'_>,
        work: &mut Work,
    ) {
        let Probe { index, query, .. } = step.probe;
        let mut turn = Work::new(work.left().min(work_max.saturating_sub(self.gather_work)));
        let is_done = if !query.in_keys.is_empty() {
            self.cursor.keys(&query.in_keys, index, &mut self.gathered, &mut turn)
        } else if is_bounded(&query.root) {
            self.cursor.advance(&query.root, &step.probe, &mut self.gathered, &mut turn)
        } else if self.knn.is_none() {
            self.gathered = index.all_ids();
            true
        } else {
            self.gather_work = work_max;
            false
        };
        work.spend(turn.spent);
        self.gather_work += turn.spent;
        if is_done {
            self.pending = std::mem::take(&mut self.gathered);
            self.stage = Stage::Done { is_exact: true };
        } else if self.gather_work >= work_max {
            let is_lax = query.root.clause == Clause::All && query.in_keys.is_empty();
            self.stage = match beam {
                _ if self.knn.is_none() => Stage::Choose,
                Some(beam) => Stage::Walk { beam, is_lax },
                None => self.scan_from(Handle(0), step),
            };
        }
    }

    fn walk(&mut self, beam: usize, is_lax: bool, k: usize, step: &StepInput<'_>, work: &mut Work) {
        let Some((_, vectors, reader)) = self.knn.and_then(|it| step.probe.vector(it)) else {
            self.stage = Stage::Done { is_exact: true };
            return;
        };
        let (beam_max, visits_max) = (beam_max(vectors), visits_max(vectors, beam));
        // Its length is unknown. Leave enough of the step for the rows of a small query.
        let mut uncounted = Work::new(0);
        let found = reader.nearest(beam, beam, visits_max, &mut |handle| {
            is_lax || {
                let document = vectors.owner(handle).and_then(|id| self.document(id, step));
                document.and_then(|it| self.score(it, None, step, &mut uncounted)).is_some()
            }
        });
        let Some(found) = found.filter(|_| uncounted.spent <= MATCH_WORK_MAX) else {
            work.spend(work.left());
            self.stage = Stage::exact(vectors.index.len());
            return;
        };
        work.spend((uncounted.spent + beam * distance_work(vectors)).min(work.allowed / 2));
        let (has_more, mut ids, mut count) = (found.len() == beam, RoaringBitmap::new(), 0);
        for id in found.into_iter().filter_map(|(handle, _)| vectors.owner(handle)) {
            count += usize::from(self.document(id, step).is_some() && ids.insert(id));
            if count == k {
                break;
            }
        }
        // Some were in other slots, or were vectors of the same document.
        if count < k && has_more && beam < beam_max {
            self.stage = Stage::Walk { beam: beam_max.min(beam * 4), is_lax: false };
        } else {
            self.pending = ids;
            self.stage = self.scan_from(reader.unlinked_from(), step);
        }
    }

    fn scan_from(&self, next: Handle, step: &StepInput<'_>) -> Stage {
        let vectors = self.knn.and_then(|position| step.probe.vector(position));
        let end = vectors.map_or(next, |(_, vectors, _)| vectors.end);
        let is_exact = next == Handle(0);
        if next < end {
            Stage::Scan(Scan { next, end, follows_walk: !is_exact })
        } else {
            Stage::Done { is_exact }
        }
    }

    fn scan(&mut self, mut scan: Scan, step: &StepInput<'_>, best: &Best, work: &mut Work) {
        let bound = best.worst().and_then(|row| row.distance).unwrap_or(f64::NAN);
        let accepts = |distance| compare_numbers(distance, bound).is_le();
        let vector = self.knn.and_then(|position| step.probe.vector(position));
        let is_done = vector.is_none_or(|(_, vectors, reader)| {
            let count = (work.left() / distance_work(vectors)).clamp(1, SCAN_BATCH);
            scan.advance(vectors, reader, count, accepts, &mut self.pending, work)
        });
        self.stage =
            if is_done { Stage::Done { is_exact: !scan.follows_walk } } else { Stage::Scan(scan) };
    }

    fn score(
        &mut self,
        document: &Document,
        scoring: Option<Scoring>,
        step: &StepInput<'_>,
        work: &mut Work,
    ) -> Option<f64> {
        // In Redis, the `*` before a KNN clause is no clause.
        let is_bare = self.knn.is_some() && step.probe.query.root.clause == Clause::All;
        let scoring = scoring.filter(|_| !is_bare);
        let Self { terms, counts, .. } = self;
        Matcher { probe: &step.probe, document, scoring, terms, counts, work }.score()
    }
}

impl Stage {
    /// A candidate costs several times what a scanned vector does.
    fn exact(vectors: usize) -> Self {
        Self::Gather { work_max: vectors / 4, beam: None }
    }
}

/// What a document's row is known to take before it is copied. A hash has unused memory too.
fn least_bytes(document: &Document, step: &StepInput<'_>) -> usize {
    let is_whole = step.selection.loads_all
        && step.selection.markup.summary.is_none()
        && step.probe.index.schema().payload_field.is_none();
    if is_whole { document.value_bytes as usize / 2 } else { 0 }
}

fn is_full(best: &Best, work: &Work) -> bool {
    work.is_spent() || best.fresh_work() >= LOAD_FACTOR * work.allowed
}
