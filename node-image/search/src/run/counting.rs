//! Counts a shard's part of a [`Corpus`].

use holdfast_types::Error;
use holdfast_wire::slot::SlotSet;

use super::Work;
use super::best::Best;
use super::gather::Walk;
use super::listing::ROW_WORK;
use crate::corpus::{Corpus, Counted, TagField, UNCOUNTABLE};
use crate::index::{Dictionary, IdList, Index};
use crate::rows::Row;
use crate::text::Pattern;

/// The largest dictionary that is read for a pattern without a prefix. Beside a selective clause,
/// the query itself would not read it.
const SCANNED_TERMS_MAX: usize = 250_000;

/// While slots move, only so many documents of a term are checked for their slot. More are assumed
/// to be spread like all documents, so that a selective query stays cheap.
const CHECKED_DOCUMENTS_MAX: usize = 1024;

#[derive(Debug)]
pub(super) struct Counting {
    documents: u64,
    /// The terms and patterns that are done.
    done: usize,
    walk: Walk,
}

impl Counting {
    pub(super) fn new(index: &Index, slots: &SlotSet, best: &mut Best) -> Self {
        let (documents, length) = index.size_in(slots);
        best.add(Row { score: length as f64, ..Row::default() });
        Self { documents, done: 0, walk: Walk::default() }
    }

    /// Returns the number of documents when it is done.
    pub(super) fn advance(
        &mut self,
        counted @ Counted { terms, patterns }: &Counted,
        (index, slots): (&Index, &SlotSet),
        best: &mut Best,
        work: &mut Work,
    ) -> Result<Option<u64>, Error> {
        let slots = Some(slots).filter(|slots| !index.slots().is_subset(slots));
        let mut counter = Counter { index, slots, documents: self.documents, best };
        loop {
            let (field, wanted) = match terms.get(self.done) {
                Some((field, text)) => (*field, Wanted::Term(text)),
                None => match patterns.get(self.done - terms.len()) {
                    Some((field, pattern)) => (*field, Wanted::Matches(pattern, &mut self.walk)),
                    None => return Ok(Some(self.documents)),
                },
            };
            let is_done = match field.and_then(|field| index.column(field)?.tags()) {
                Some(tags) => counter.count(tags, field, wanted, work)?,
                None => counter.count(index.terms(), field, wanted, work)?,
            };
            if is_done {
                (self.done, self.walk) = (self.done + 1, Walk::default());
            }
            // One row has the length.
            if counter.best.len() > counted.terms_max() + 1 {
                return Err(UNCOUNTABLE);
            } else if work.is_spent() {
                return Ok(None);
            }
        }
    }
}

enum Wanted<'a> {
    Term(&'a [u8]),
    Matches(&'a Pattern, &'a mut Walk),
}

struct Counter<'a> {
    index: &'a Index,
    /// Only if the index also has documents of others.
    slots: Option<&'a SlotSet>,
    documents: u64,
    best: &'a mut Best,
}

impl Counter<'_> {
    /// Returns true when it is done.
    fn count(
        &mut self,
        all: &Dictionary<impl IdList>,
        field: TagField,
        wanted: Wanted<'_>,
        work: &mut Work,
    ) -> Result<bool, Error> {
        let mut add = |text: &[u8], term: Option<u32>, work: &mut Work| {
            work.spend(ROW_WORK);
            if let Some(postings) = term.and_then(|term| all.postings(term)) {
                self.best.add(Corpus::row(field, text, self.len_in_slots(postings, work)));
            }
        };
        match wanted {
            Wanted::Term(text) => add(text, all.id(text), work),
            Wanted::Matches(it, _) if it.prefix().is_empty() && all.len() > SCANNED_TERMS_MAX => {
                return Err(UNCOUNTABLE);
            }
            Wanted::Matches(pattern, walk) => {
                let visit = |text: &[u8], term, _, work: &mut Work| {
                    work.spend(pattern.cost(text));
                    if pattern.matches(text) {
                        add(text, Some(term), work);
                    }
                    None
                };
                return Ok(walk.advance(all, field.is_none(), pattern.prefix(), work, visit));
            }
        }
        Ok(true)
    }

    fn len_in_slots(&self, postings: &impl IdList, work: &mut Work) -> usize {
        let Some(slots) = self.slots else { return postings.len() };
        if postings.len() > CHECKED_DOCUMENTS_MAX {
            return postings.len() * self.documents as usize / self.index.len().max(1);
        }
        work.spend(postings.len());
        let documents = postings.ids_from(0).filter_map(|id| self.index.document(id));
        documents.filter(|document| slots.contains(document.slot)).count()
    }
}
