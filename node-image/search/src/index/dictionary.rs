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

use super::Id;
use super::postings::Postings;
use super::slab::Slab;

#[derive(Debug, Default)]
pub(crate) struct Dictionary {
    ids: BTreeMap<Arc<[u8]>, u32>,
    terms: Slab<(Arc<[u8]>, Postings)>,
    generation: u64,
    term_bytes: usize,
}

impl Dictionary {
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

    pub(crate) fn postings(&self, term: u32) -> Option<&Postings> {
        self.terms.get(term).map(|(_, postings)| postings)
    }

    /// The terms from this text on, in the order of their bytes.
    pub(crate) fn from(&self, first: &[u8]) -> impl Iterator<Item = (&[u8], u32)> + use<'_> {
        let range = self.ids.range::<[u8], _>((Bound::Included(first), Bound::Unbounded));
        range.map(|(text, term)| (&**text, *term))
    }

    /// Adds a document to a term, and returns the term's id.
    pub(super) fn insert(&mut self, text: &[u8], id: Id) -> Option<u32> {
        let Some(term) = self.id(text) else {
            let text: Arc<[u8]> = text.into();
            let term = self.terms.insert((Arc::clone(&text), Postings::One(id)))?;
            self.term_bytes += heap::shared(text.len());
            self.generation += 1;
            self.ids.insert(text, term);
            return Some(term);
        };
        let (_, postings) = self.terms.get_mut(term)?;
        self.term_bytes -= postings.heap_bytes();
        postings.insert(id);
        self.term_bytes += postings.heap_bytes();
        Some(term)
    }

    pub(super) fn remove(&mut self, term: u32, id: Id) {
        let Some((text, postings)) = self.terms.get_mut(term) else { return };
        self.term_bytes -= postings.heap_bytes();
        postings.remove(id);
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
