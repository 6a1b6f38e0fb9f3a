//! The tasks that list terms: the values of a tag field, and the terms near a misspelt one.

use holdfast_wire::slot::SlotSet;

use super::Work;
use super::best::Best;
use super::gather::Walk;
use crate::index::{Dictionary, IdList, Index};
use crate::rows::Row;
use crate::task::Task;
use crate::text::Pattern;

/// That of FT.SPELLCHECK.
const DISTANCE_MAX: usize = 4;

pub(super) const DOCUMENT_WORK: usize = 4;
pub(super) const ROW_WORK: usize = 16;

#[derive(Debug, Default)]
pub(super) struct Listing {
    walk: Walk,
    /// The documents of the current term so far.
    count: u64,
}

impl Listing {
    /// Returns true when it is done.
    pub(super) fn advance(
        &mut self,
        task: &Task,
        index: &Index,
        slots: &SlotSet,
        best: &mut Best,
        work: &mut Work,
    ) -> bool {
        match task {
            Task::TagValues(field) => {
                let tags = index.column(*field).and_then(|it| it.tags());
                tags.is_none_or(|tags| self.list(tags, None, index, slots, best, work))
            }
            Task::SimilarTerms { term, distance } => {
                let pattern = Pattern::Fuzzy(term.clone(), DISTANCE_MAX.min(*distance));
                self.list(index.terms(), Some(pattern), index, slots, best, work)
            }
            _ => true,
        }
    }

    fn list(
        &mut self,
        dictionary: &Dictionary<impl IdList>,
        pattern: Option<Pattern>,
        index: &Index,
        slots: &SlotSet,
        best: &mut Best,
        work: &mut Work,
    ) -> bool {
        let count = &mut self.count;
        self.walk.advance(dictionary, pattern.is_some(), &[], work, |text, term, first, work| {
            if let Some(pattern) = &pattern {
                work.spend(pattern.cost(text));
                (!text.is_empty() && pattern.matches(text)).then_some(())?;
            }
            if first == 0 {
                *count = 0;
            }
            for (seen, id) in dictionary.postings(term)?.ids_from(first).enumerate() {
                if *count > 0 && pattern.is_none() {
                    break;
                }
                if seen > 0 && work.is_spent() {
                    return Some(id);
                }
                work.spend(DOCUMENT_WORK);
                *count += u64::from(index.document(id).is_some_and(|it| slots.contains(it.slot)));
            }
            if *count > 0 {
                work.spend(ROW_WORK);
                best.add(Row { key: text.into(), score: *count as f64, ..Row::default() });
            }
            None
        })
    }
}
