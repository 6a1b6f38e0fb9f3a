//! The terms of all text fields, or the tags of one field, each with its postings.
//!
//! ```text
//!   text ──(B-tree)──> term id ──(slab)──> text, postings
//! ```
//!
//! Documents name their terms by id, in 4 bytes. A hash table would stall the thread to grow, and
//! could not list the terms with a prefix.
//!
//! Invariants: every term has a document. While `generation` stays, so do the ids of all terms.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use holdfast_store::heap;
use holdfast_vectors::prefetch;

use super::slab::Slab;
use super::{Id, TextPostings};

/// The documents of a term or a tag.
pub(crate) trait IdList: Default {
    fn len(&self) -> usize;

    /// The ids from this one on, ascending.
    fn ids_from(&self, first: Id) -> impl Iterator<Item = Id>;

    fn remove(&mut self, id: Id);

    fn heap_bytes(&self) -> usize;

    /// The new block that one more id needs, if the old one is of another size class.
    fn moved_bytes(&self) -> usize;
}

#[derive(Debug, Default)]
pub(crate) struct Dictionary<P> {
    ids: BTreeMap<Arc<[u8]>, u32>,
    terms: Slab<(Arc<[u8]>, P)>,
    generation: u64,
    term_bytes: usize,
}

impl<P: IdList> Dictionary<P> {
    pub(crate) fn len(&self) -> usize {
        self.ids.len()
    }

    pub(crate) fn generation(&self) -> u64 {
        self.generation
    }

    pub(crate) fn id(&self, text: &[u8]) -> Option<u32> {
        self.ids.get(text).copied()
    }

    pub(crate) fn text(&self, term: u32) -> &[u8] {
        self.terms.get(term).map_or(&[], |(text, _)| text)
    }

    pub(crate) fn postings(&self, term: u32) -> Option<&P> {
        self.terms.get(term).map(|(_, postings)| postings)
    }

    /// The terms from this text on, in the order of their bytes.
    pub(crate) fn from(&self, first: &[u8]) -> impl Iterator<Item = (&[u8], u32)> + use<'_, P> {
        let range = self.ids.range::<[u8], _>((Bound::Included(first), Bound::Unbounded));
        range.map(|(text, term)| (&**text, *term))
    }

    /// The id of a term, which is added if need be. A new one must then get a document.
    pub(super) fn add(&mut self, text: &[u8]) -> Option<u32> {
        self.id(text).or_else(|| {
            let text: Arc<[u8]> = text.into();
            let term = self.terms.insert((Arc::clone(&text), P::default()))?;
            self.term_bytes += heap::shared(text.len());
            self.generation += 1;
            self.ids.insert(text, term);
            Some(term)
        })
    }

    pub(super) fn remove(&mut self, term: u32, id: Id) {
        self.edit(term, |postings| postings.remove(id));
    }

    /// Removes the term if that leaves it no document.
    pub(super) fn edit(&mut self, term: u32, edit: impl FnOnce(&mut P)) {
        let Some((text, postings)) = self.terms.get_mut(term) else { return };
        self.term_bytes -= postings.heap_bytes();
        edit(postings);
        self.term_bytes += postings.heap_bytes();
        if postings.len() == 0 {
            self.term_bytes -= heap::shared(text.len());
            self.generation += 1;
            self.ids.remove(text);
            self.terms.remove(term);
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.term_bytes + self.terms.heap_bytes() + heap::tree::<Arc<[u8]>, u32>(self.ids.len())
    }
}

impl Dictionary<TextPostings> {
    /// Starts to load what a new document changes. Each pass follows one more pointer of each term.
    pub(super) fn prefetch(&self, terms: &[u32]) {
        terms.iter().for_each(|term| self.terms.prefetch(*term));
        for depth in 0..3 {
            for (text, postings) in terms.iter().filter_map(|term| self.terms.get(*term)) {
                prefetch(&**text);
                postings.prefetch(depth);
            }
        }
    }
}
