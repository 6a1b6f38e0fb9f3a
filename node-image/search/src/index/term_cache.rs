//! Remembers the ids of recent terms and of their stems.
//!
//! A search in the dictionary's tree and a run of the stemmer would be most of the cost of a word.
//! An entry is checked against the dictionary, so nothing invalidates it.

use holdfast_store::heap;
use holdfast_vectors::prefetch;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::{Dictionary, TextPostings};
use crate::query::STEM_MARK;
use crate::text::Language;

const BUCKETS_MAX: usize = 1 << 15;
const OCCURRENCES_PER_BUCKET: usize = 128;
const NO_STEM: u32 = u32::MAX;

/// In a bucket, the latest entry is the first.
#[derive(Debug, Default)]
pub(super) struct TermCache(Vec<[Entry; 4]>);

#[derive(Debug, Clone, Copy, Default)]
struct Entry {
    /// The upper half of its hash, which is never 0.
    tag: u32,
    term: u32,
    stem: u32,
    stem_digest: u32,
}

/// Of a term, and the language in which it is stemmed.
#[derive(Clone, Copy)]
pub(super) struct TermHash(u64);

impl TermCache {
    /// Keeps it in proportion to an index with so many words and terms.
    pub(super) fn fit(&mut self, occurrences: usize, terms: usize) {
        let wanted = BUCKETS_MAX.min(occurrences / OCCURRENCES_PER_BUCKET).min(terms);
        let len = wanted.checked_ilog2().map_or(0, |bits| 1 << bits);
        if len > self.0.len() || 2 * len < self.0.len() {
            // A hash keeps its low bits, so it finds its entry in a copy of its bucket.
            let former = |at: usize| self.0.get(self.position(TermHash(at as u64))).copied();
            self.0 = (0..len).map(|at| former(at).unwrap_or_default()).collect();
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        heap::array::<[Entry; 4]>(self.0.len())
    }

    /// Also starts to load its bucket.
    pub(super) fn hash(&self, text: &str, language: Option<Language>) -> TermHash {
        let seed = language.map_or(0, |it| it.number() + 1);
        let hash = TermHash(xxh3_64_with_seed(text.as_bytes(), seed) | 1 << 63);
        self.0.get(self.position(hash)).into_iter().for_each(prefetch);
        hash
    }

    /// The likely ids of a term and its stem.
    pub(super) fn guess(&self, hash: TermHash) -> impl Iterator<Item = u32> {
        self.entry(hash).into_iter().flat_map(|it| [it.term, it.stem]).filter(|id| *id != NO_STEM)
    }

    /// Like [`Dictionary::add`], for a term and for its stem in a language.
    pub(super) fn add(
        &mut self,
        dictionary: &mut Dictionary<TextPostings>,
        (text, hash): (&str, TermHash),
        language: Option<Language>,
    ) -> [Option<u32>; 2] {
        if let Some(&Entry { term, stem, stem_digest, .. }) = self.entry(hash)
            // An unused id has an empty text.
            && !text.is_empty()
            && dictionary.text(term).iter().eq(text.as_bytes())
            && (stem == NO_STEM || stem_digest == digest(dictionary.text(stem)))
        {
            return [Some(term), Some(stem).filter(|stem| *stem != NO_STEM)];
        }
        let stem = language.and_then(|language| language.indexed_stem(text));
        let stem = stem.map(|stem| [&[STEM_MARK], stem.as_bytes()].concat());
        let ids = [Some(text.as_bytes()), stem.as_deref()].map(|it| dictionary.add(it?));
        let (at, stem_digest) = (self.position(hash), digest(&stem.unwrap_or_default()));
        if let (Some(bucket), [Some(term), stem]) = (self.0.get_mut(at), ids) {
            let ([a, b, c, _], tag) = (*bucket, (hash.0 >> 32) as u32);
            *bucket = [Entry { tag, term, stem: stem.unwrap_or(NO_STEM), stem_digest }, a, b, c];
        }
        ids
    }

    fn entry(&self, hash: TermHash) -> Option<&Entry> {
        self.0.get(self.position(hash))?.iter().find(|it| u64::from(it.tag) == hash.0 >> 32)
    }

    fn position(&self, hash: TermHash) -> usize {
        hash.0 as usize & self.0.len().wrapping_sub(1)
    }
}

fn digest(stem: &[u8]) -> u32 {
    xxh3_64(stem) as u32 & !1 | u32::from(stem.starts_with(&[STEM_MARK]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_that_another_term_has_taken_is_not_returned() {
        let (mut cache, mut all) = (TermCache::default(), Dictionary::default());
        cache.fit(OCCURRENCES_PER_BUCKET, 1);
        let english = Some(Language::default());
        for (removed, other) in [(0, b"a"), (1, b"b")] {
            let ids = cache.add(&mut all, ("kings", cache.hash("kings", english)), english);
            all.remove(ids[removed].unwrap(), 0);
            assert_eq!(all.add(other), ids[removed]);
            let ids = cache.add(&mut all, ("kings", cache.hash("kings", english)), english);
            assert_eq!(ids.map(|id| all.text(id.unwrap())), [b"kings", b"\xffking"]);
        }
        assert_eq!(cache.add(&mut all, ("kings", cache.hash("kings", None)), None)[1], None);
    }
}
