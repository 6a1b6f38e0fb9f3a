//! Answers a task in short steps, between which the index may change.
//!
//! ```text
//!   postings ── windows ─────────────┐
//!   postings and columns ── gather ──┤
//!   the graph, or a scan of vectors ─┼─> pending ids ── match, score ──> best rows ── load
//!   documents rewritten meanwhile ───┘
//! ```
//!
//! A snapshot of an index would make writes copy it. Instead, a run looks at each document once,
//! as it is at that moment. A row that is among the best at the end of a step gets its fields in
//! that step, so they are from the version that matched.
//!
//! A late page for all slots would load its skipped rows in vain. So its own rows get their fields
//! at the end. If one of them has changed too much by then, the run starts again.
//!
//! Invariants:
//!
//! - A document that entered the index after the run began is left out. So a key has one id for
//!   the whole run, no key appears twice, and the run ends however many writes there are.
//! - A document that matches throughout becomes pending, or a window counts it. While it is
//!   unchanged, it stays where the run will find it. Otherwise it is among the index's rewrites.

mod best;
mod counting;
mod gather;
mod listing;
mod load;
mod markup;
mod matcher;
mod repeats;
mod scoring;
mod select;
#[cfg(test)]
mod tests;
mod windows;

use std::sync::Arc;

use holdfast_types::Error;
use holdfast_wire::slot::{SLOTS, SlotSet};

use crate::index::{Index, Source};
use crate::rows::{Ranking, Row, Rows};
use crate::task::Task;
use best::Best;
use counting::Counting;
use listing::Listing;
use select::{Outcome, Select};

/// The work of a step. A unit is about 25 nanoseconds, such as one comparison of short strings.
const STEP_WORK: usize = 4000;

/// A coordinator with a larger share of the memory asks again. No client gets this.
pub(crate) const NEEDS_ROOM: Error = Error::new("TRYAGAIN The rows need more memory");

/// Rows within this size, or of this number, are not worth a second request or a second thread.
const SMALL_BYTES: usize = 256 << 10;
const FEW_ROWS: usize = 256;

/// How often a run tries to load only its page, before it loads the skipped rows too.
const LATE_LOAD_TRIES: usize = 3;

/// See the module.
#[derive(Debug)]
pub(crate) struct Run {
    task: Task,
    step_work: usize,
    /// Those of the former step.
    slots: Option<SlotSet>,
    stage: Stage,
    best: Best,
    outdated_tries: usize,
}

#[derive(Debug)]
enum Stage {
    /// The rows of an earlier attempt may be left.
    New,
    Selecting(Box<Select>),
    /// The slots have changed.
    Abandoned(Box<Select>),
    Counting(Counting),
    Listing(Listing),
    /// The rows move into one list. With the total.
    Finishing(u64),
}

/// What a step may still do.
#[derive(Debug)]
struct Work {
    allowed: usize,
    spent: usize,
}

impl Work {
    fn new(allowed: usize) -> Self {
        Self { allowed, spent: 0 }
    }

    fn spend(&mut self, units: usize) {
        self.spent += units;
    }

    fn left(&self) -> usize {
        self.allowed.saturating_sub(self.spent)
    }

    fn is_spent(&self) -> bool {
        self.spent >= self.allowed
    }
}

impl Run {
    pub(crate) fn new(task: Task) -> Self {
        let best = match &task {
            Task::Select(selection) => match selection.query.knn() {
                Some((k, _)) => Best::new(None, k),
                None => Best::new(Some(selection.ranking.clone()), selection.limit),
            },
            _ => Best::new(Some(Ranking::Any), usize::MAX),
        };
        Self { task, step_work: STEP_WORK, slots: None, stage: Stage::New, best, outdated_tries: 0 }
    }

    /// It fails with [`NEEDS_ROOM`] if its rows need more.
    pub(crate) fn within(mut self, bytes_max: usize) -> Self {
        self.best.bytes_max = bytes_max;
        self
    }

    /// Returns the answer after its last step. It starts again if the slots differ from before.
    ///
    /// The index must be the same in each step, and must reflect the source.
    pub(crate) fn step(
        &mut self,
        index: &Index,
        source: &Source<'_>,
        slots: &SlotSet,
    ) -> Result<Option<Rows>, Error> {
        let rows = self.step_with(index, source, slots, &mut Work::new(self.step_work));
        let tolerated = if matches!(rows, Ok(Some(_))) { SMALL_BYTES } else { 0 };
        let fits = self.row_bytes() <= self.best.bytes_max.max(tolerated);
        let rows = rows.and_then(|rows| if fits { Ok(rows) } else { Err(NEEDS_ROOM) });
        if rows.is_err() && self.best.len() <= FEW_ROWS {
            // Many failed runs can wait for the end of one turn.
            self.best.clear_some(&mut Work::new(STEP_WORK));
        }
        rows
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let select =
            if let Stage::Selecting(select) = &self.stage { select.heap_bytes() } else { 0 };
        self.row_bytes() + select
    }

    /// The part of its memory that its answer will take.
    fn row_bytes(&self) -> usize {
        let groups =
            if let Stage::Selecting(select) = &self.stage { select.group_bytes() } else { 0 };
        // Groups are freed as they become rows.
        self.best.heap_bytes().max(groups)
    }

    fn step_with(
        &mut self,
        index: &Index,
        source: &Source<'_>,
        slots: &SlotSet,
        work: &mut Work,
    ) -> Result<Option<Rows>, Error> {
        if self.slots.take_if(|former| former != slots).is_some()
            && let Stage::Selecting(select) | Stage::Abandoned(select) =
                std::mem::replace(&mut self.stage, Stage::New)
        {
            self.stage = Stage::Abandoned(select);
        }
        if let Stage::Abandoned(select) = &mut self.stage
            && select.clear_some(work)
        {
            self.stage = Stage::New;
        }
        let rows = self.advance(index, source, slots, work)?;
        if rows.is_none() {
            self.slots.get_or_insert_with(|| slots.clone());
        }
        Ok(rows)
    }

    fn advance(
        &mut self,
        index: &Index,
        source: &Source<'_>,
        slots: &SlotSet,
        work: &mut Work,
    ) -> Result<Option<Rows>, Error> {
        if matches!(self.stage, Stage::New) && self.best.clear_some(work) {
            self.stage = match &self.task {
                Task::Select(selection) => {
                    let loads_late = selection.skipped > 0
                        && slots.len() == SLOTS
                        && self.outdated_tries < LATE_LOAD_TRIES;
                    Stage::Selecting(Select::new(selection, index, loads_late)?.into())
                }
                Task::Count(_) => Stage::Counting(Counting::new(index, slots, &mut self.best)),
                Task::Statistics => {
                    return Ok(Some(Rows { total: 1, rows: vec![index.statistics(slots)] }));
                }
                Task::LastKey => {
                    let row = |key: &Arc<[u8]>| Row { key: (**key).into(), ..Row::default() };
                    let rows = Vec::from_iter(index.keys().last().map(row));
                    return Ok(Some(Rows { total: 0, rows }));
                }
                _ => Stage::Listing(Listing::default()),
            };
        }
        let best = &mut self.best;
        let total = match (&mut self.stage, &self.task) {
            (Stage::Selecting(select), Task::Select(selection)) => {
                match select.advance(selection, index, source, slots, best, work)? {
                    Outcome::Paused => None,
                    Outcome::Done(total) => Some(total),
                    Outcome::Outdated => {
                        self.outdated_tries += 1;
                        self.stage = Stage::New;
                        None
                    }
                }
            }
            (Stage::Counting(counting), Task::Count(counted)) => {
                counting.advance(counted, (index, slots), best, work)?
            }
            (Stage::Listing(listing), task) => {
                listing.advance(task, index, slots, best, work).then(|| best.len() as u64)
            }
            (Stage::Finishing(total), _) => Some(*total),
            _ => None,
        };
        let Some(total) = total else { return Ok(None) };
        self.stage = Stage::Finishing(total);
        Ok(best.finish_some(work).map(|rows| Rows { total, rows }))
    }
}
