//! A set of the ids in one window, by their offsets. Its operations skip the empty words, unless
//! they can be vectorised.

use crate::index::WINDOW;

const WORDS: usize = WINDOW / 64;

#[derive(Debug, Clone)]
pub(super) struct Bits {
    words: [u64; WORDS],
    /// A bit for each word that is not 0.
    used: u64,
}

/// The numbers of a word's set bits.
#[inline]
pub(super) fn ones(mut word: u64) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let bit = (word != 0).then_some(word.trailing_zeros() as usize)?;
        word &= word - 1;
        Some(bit)
    })
}

impl Default for Bits {
    fn default() -> Self {
        Self::NONE
    }
}

impl Bits {
    pub(super) const NONE: Self = Self { words: [0; WORDS], used: 0 };
    pub(super) const ALL: Self = Self { words: [!0; WORDS], used: !0 };

    pub(super) fn below(end: usize) -> Self {
        let mut bits = Self::NONE;
        bits.edit(!0, |at, _| !u64::MAX.unbounded_shl(end.saturating_sub(at * 64) as u32));
        bits
    }

    pub(super) fn is_empty(&self) -> bool {
        self.used == 0
    }

    pub(super) fn len(&self) -> usize {
        if self.is_empty() { 0 } else { self.words.iter().map(|it| it.count_ones() as usize).sum() }
    }

    pub(super) fn used_words(&self) -> u64 {
        self.used
    }

    #[inline]
    pub(super) fn word(&self, at: usize) -> u64 {
        self.words.get(at).copied().unwrap_or(0)
    }

    #[inline]
    pub(super) fn contains(&self, offset: usize) -> bool {
        self.word(offset / 64) >> (offset % 64) & 1 == 1
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = usize> {
        ones(self.used).flat_map(|at| ones(self.word(at)).map(move |bit| at * 64 + bit))
    }

    #[inline]
    pub(super) fn insert(&mut self, offset: usize) {
        if let Some(word) = self.words.get_mut(offset / 64) {
            *word |= 1 << (offset % 64);
            self.used |= 1 << (offset / 64);
        }
    }

    pub(super) fn remove(&mut self, offset: usize) {
        self.edit(1 << (offset / 64), |_, word| word & !(1 << (offset % 64)));
    }

    pub(super) fn retain(&mut self, mut keeps: impl FnMut(usize) -> bool) {
        self.edit(self.used, |at, word| {
            ones(word).fold(0, |kept, bit| kept | u64::from(keeps(at * 64 + bit)) << bit)
        });
    }

    pub(super) fn add(&mut self, other: &Self) {
        if !other.is_empty() {
            self.words.iter_mut().zip(&other.words).for_each(|(word, more)| *word |= more);
            self.used |= other.used;
        }
    }

    pub(super) fn subtract(&mut self, other: &Self) {
        self.edit(self.used & other.used, |at, word| word & !other.word(at));
    }

    pub(super) fn intersect(&mut self, other: &Self) {
        self.edit(self.used, |at, word| word & other.word(at));
    }

    #[inline]
    fn edit(&mut self, words: u64, mut edit: impl FnMut(usize, u64) -> u64) {
        self.used &= !words;
        for at in ones(words) {
            let Some(word) = self.words.get_mut(at) else { continue };
            *word = edit(at, *word);
            self.used |= u64::from(*word != 0) << at;
        }
    }
}
