//! Visits a selection's documents: matches each, and ranks or folds its row.

use holdfast_types::Error;

use super::{FOLDED_BYTES_PER_WORK, INSERT_WORK, Select, Stage, StepInput, is_full};
use crate::aggregate::Folded;
use crate::index::{Document, Id};
use crate::rows::{Ranking, Row, compare_keys};
use crate::run::Work;
use crate::run::best::Best;
use crate::run::listing::DOCUMENT_WORK;
use crate::run::repeats::Repeats;

const OFFER_WORK: usize = 5;

/// A batch stops after so many keys without a row. Otherwise a shard with few matches would visit
/// all its keys again for each page of the other shards.
const MISSES_PER_ROW: usize = 16;
const MISSES_MIN: usize = if cfg!(test) { 8 } else { 2048 };

/// A document that matches, with its score.
type Match<'a> = (Id, &'a Document, f64);

impl Select {
    /// Goes down for a descending sort. That is often by time, and later documents mostly have
    /// higher ids, so fewer rows enter the best and are loaded in vain.
    pub(super) fn visit_pending(
        &mut self,
        step: &StepInput<'_>,
        best: &mut Best,
        work: &mut Work,
    ) -> Result<(), Error> {
        let is_descending =
            matches!(step.selection.ranking, Ranking::Field { is_descending: true, .. });
        let mut pending = std::mem::take(&mut self.pending);
        let (mut ids, mut last) = (pending.iter(), 0);
        while let Some(id) = if is_descending { ids.next_back() } else { ids.next() } {
            last = id;
            self.visit(id, step, best, work)?;
            if is_full(best, work) {
                break;
            }
        }
        pending.remove_range(if is_descending { last..=Id::MAX } else { 0..=last });
        self.pending = pending;
        Ok(())
    }

    pub(super) fn visit_batch(
        &mut self,
        step: &StepInput<'_>,
        best: &mut Best,
        work: &mut Work,
    ) -> Result<(), Error> {
        let visited = self.visited_key.take();
        self.stage = Stage::Done { is_exact: true };
        let Some(batch) = &step.selection.batch else { return Ok(()) };
        let keys = step.probe.index.keys().after(Some(visited.as_ref().unwrap_or(&batch.after)));
        for (key, id) in keys.take_while(|(key, _)| compare_keys(key, &batch.last).is_le()) {
            let rows = best.len();
            self.visit(id, step, best, work)?;
            self.misses += usize::from(best.len() == rows);
            if best.len() == best.limit() {
                break;
            } else if self.misses > best.limit().saturating_mul(MISSES_PER_ROW).max(MISSES_MIN) {
                best.add(Row::stop_at(key));
                break;
            } else if is_full(best, work) {
                (self.stage, self.visited_key) = (Stage::Batch, Some((**key).into()));
                break;
            }
        }
        Ok(())
    }

    pub(super) fn visit(
        &mut self,
        id: Id,
        step: &StepInput<'_>,
        best: &mut Best,
        work: &mut Work,
    ) -> Result<(), Error> {
        work.spend(DOCUMENT_WORK);
        let document = self.document(id, step);
        let document = document.filter(|_| self.knn.is_none() || self.visited.insert(id));
        let Some(document) = document else { return Ok(()) };
        let Some(score) = self.score(document, self.scoring, step, work) else { return Ok(()) };
        match self.repeats.as_mut().and_then(|repeats| repeats.count(id, document)) {
            _ if self.folding.is_none() => _ = self.offer((id, document, score), step, best, work),
            Some(false) => {}
            Some(true) => work.spend(self.loader.work(document)),
            None => {
                work.spend(self.loader.work(document));
                self.fold((id, document, score), 1, step, best, work)?;
            }
        }
        Ok(())
    }

    pub(super) fn fold_repeats(
        &mut self,
        step: &StepInput<'_>,
        best: &mut Best,
        work: &mut Work,
    ) -> Result<(), Error> {
        while let Some((id, times)) = self.repeats.as_mut().and_then(Repeats::pop) {
            if let Some(document) = step.probe.index.document(id) {
                self.fold((id, document, 0.0), times, step, best, work)?;
            }
        }
        Ok(())
    }

    fn fold(
        &mut self,
        (id, document, score): Match<'_>,
        times: u32,
        step: &StepInput<'_>,
        best: &mut Best,
        work: &mut Work,
    ) -> Result<(), Error> {
        let Some(folding) = &mut self.folding else { return Ok(()) };
        let mut row = Row { key: (*document.key).into(), score, ..Row::default() };
        self.loader.load(&mut row, document, step.selection, &step.probe, step.source)?;
        let (folded, copied_bytes) = folding.add(row, times)?;
        work.spend(copied_bytes / FOLDED_BYTES_PER_WORK);
        match folded {
            Folded::Dropped => return Ok(()),
            Folded::ToRank(row) if best.limit() > 0 => _ = best.offer(row, id, 0),
            Folded::ToRank(_) | Folded::Grouped => {}
        }
        self.total += u64::from(times);
        Ok(())
    }

    /// Offers a row without its fields.
    fn offer(
        &mut self,
        (id, document, score): Match<'_>,
        step: &StepInput<'_>,
        best: &mut Best,
        work: &mut Work,
    ) -> Option<()> {
        self.total += 1;
        (best.limit() > 0).then_some(())?;
        let distance = match self.knn {
            Some(position) => Some(step.probe.distance(position, document, work)?),
            None => None,
        };
        let mut row = Row { key: (*document.key).into(), score, distance, ..Row::default() };
        if self.knn.is_none() {
            row.sort_key = self.loader.sort_key(document, &step.probe, step.source, work);
        }
        let load_work =
            if self.rewritten.is_some() { INSERT_WORK } else { self.loader.work(document) };
        let is_taken = best.offer(row, id, load_work);
        work.spend(if is_taken { INSERT_WORK } else { OFFER_WORK });
        Some(())
    }
}
