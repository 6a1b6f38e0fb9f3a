//! Chooses between gathering candidates and evaluating windows, and drives the windows.
//!
//! Windows read every posting of the rarest term. A range beside it may have far fewer documents,
//! which shows only by gathering them. So that gets a share of the work first.

use holdfast_types::Error;

use super::{Select, Stage, StepInput, is_full};
use crate::query::{Clause, Node};
use crate::rows::Ranking;
use crate::run::Work;
use crate::run::best::Best;
use crate::run::gather::is_bounded;
use crate::run::windows::{Wanted, Windows};

/// The gathering that precedes a plan.
const FIRST_GATHER_WORK: usize = 512;
const POSTINGS_PER_GATHER_WORK: usize = 2;

/// So few candidates are simply visited.
const VISITED_MAX: usize = if cfg!(test) { 2 } else { 24 };

/// Windows ascend, so in a descending sort by time each replaces all of the best rows.
const DESCENDING_ROWS_MAX: usize = 100;

/// Whether the query is bounded, and has such a clause somewhere below an intersection.
fn intersects(root: &Node, is_wanted: fn(&Clause) -> bool) -> bool {
    let mut is_found = false;
    root.visit(&mut |node| {
        let is_intersection = matches!(node.clause, Clause::And(..));
        if is_intersection {
            node.visit(&mut |inner| {
                is_found |= is_wanted(&inner.clause);
                !is_found
            });
        }
        !is_intersection
    });
    is_found && is_bounded(root)
}

fn is_range(clause: &Clause) -> bool {
    matches!(clause, Clause::Range(..))
}

/// Its plan reads the dictionary.
fn is_pattern(clause: &Clause) -> bool {
    matches!(clause, Clause::Pattern(_))
        || matches!(clause, Clause::Tags { patterns, .. } if !patterns.is_empty())
}

impl Select {
    /// The stage that follows [`Stage::Choose`].
    pub(super) fn choose(&mut self, step: &StepInput<'_>, best: &Best, work: &mut Work) -> Stage {
        let (index, query) = (step.probe.index, step.probe.query);
        let gather = |work_max| Stage::Gather { work_max, beam: None };
        let wanted = self.wanted(step, best);
        if matches!(step.selection.ranking, Ranking::Field { is_descending: true, .. })
            && (best.limit() > DESCENDING_ROWS_MAX || matches!(wanted, Wanted::All))
        {
            return gather(usize::MAX);
        }
        if self.gather_work == 0 && intersects(&query.root, |it| is_range(it) || is_pattern(it)) {
            return gather(FIRST_GATHER_WORK);
        }
        let windows = Windows::new(&step.probe, wanted, work);
        let len_max = windows.as_ref().map_or(0, Windows::len_max).min(index.len());
        let Some(windows) = windows.filter(|_| len_max > VISITED_MAX) else {
            return gather(usize::MAX);
        };
        let share = len_max / POSTINGS_PER_GATHER_WORK;
        if share > 2 * self.gather_work && intersects(&query.root, is_range) {
            return gather(share);
        }
        // Nothing has been visited yet, so the run can begin now.
        (self.counts, self.serial_end) = (windows.document_counts(), index.next_serial());
        self.windows = Some(windows.into());
        (self.gathered, self.cursor) = Default::default();
        Stage::Windows
    }

    pub(super) fn advance_windows(
        &mut self,
        step: &StepInput<'_>,
        best: &mut Best,
        work: &mut Work,
    ) -> Result<(), Error> {
        let index = step.probe.index;
        let slots = Some(step.slots).filter(|slots| !index.slots().is_subset(slots));
        while let Some(windows) = self.windows.as_mut().filter(|windows| !windows.is_done()) {
            match windows.pop(best.worst()) {
                Some(id) => self.visit(id, step, best, work)?,
                None => {
                    windows.advance((index, slots), best.worst(), &mut self.pending, work);
                    self.total += std::mem::take(&mut windows.counted);
                }
            }
            if is_full(best, work) || !self.pending.is_empty() {
                return Ok(());
            }
        }
        (self.windows, self.stage) = (None, Stage::Done { is_exact: true });
        Ok(())
    }

    fn wanted(&self, step: &StepInput<'_>, best: &Best) -> Wanted {
        let numbers = self.loader.sorted_numbers(step.probe.index.schema());
        match (&step.selection.ranking, self.scoring, numbers) {
            _ if self.folding.is_some() || best.limit() >= step.probe.index.len() => Wanted::All,
            _ if best.limit() == 0 => Wanted::None,
            (Ranking::Score, Some(scoring), _) => Wanted::ByScore(scoring),
            (&Ranking::Field { is_descending, .. }, _, Some(field)) => {
                Wanted::ByNumber { field, is_descending }
            }
            _ => Wanted::All,
        }
    }
}
