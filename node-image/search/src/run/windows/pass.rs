//! Evaluates a plan for one window: which ids match, and the most that each can score.
//!
//! Each leaf adds its score to the bound of every id that it has, even if a clause above it then
//! fails. No weight is negative, so that only loosens the bound.

use std::ops::{Range, RangeBounds};

use super::bits::Bits;
use super::bounds::Bounds;
use super::plan::{Leaf, Part};
use crate::index::block::{BLOCK_LEN, Block, Posting, count_below};
use crate::index::{Id, IdList, Index, Location, WINDOW};
use crate::run::Work;
use crate::run::listing::DOCUMENT_WORK;
use crate::run::scoring::Saturation;

pub(super) const SEEK_WORK: usize = 4;
pub(super) const POSTINGS_PER_WORK: usize = 8;

/// Searching for an id costs as much as reading this many postings.
const POSTINGS_PER_SEEK: usize = 24;

/// A part that matches less than one of so many documents is worth evaluating before any score.
const SELECTIVE_FROM: usize = 8;

/// Up to so many postings of the next window are prepared for. That is all of a rare term.
const AHEAD: usize = 32;

pub(super) struct Pass<'a> {
    pub(super) index: &'a Index,
    pub(super) ids: Range<Id>,
    pub(super) saturation: Saturation,
    pub(super) bounds: &'a mut Bounds,
    /// For a pattern. All 0 otherwise.
    pub(super) spare_bounds: &'a mut Bounds,
    /// Once it is spent, the pass ends and its results are meaningless.
    pub(super) work: Work,
}

pub(super) struct Matches {
    pub(super) sure: Bits,
    /// Those that may match. Some may also be in `sure`.
    pub(super) unsure: Bits,
}

/// The ids that are still of interest.
#[derive(Clone, Copy)]
pub(super) struct Within<'a> {
    bits: &'a Bits,
    len: usize,
}

impl Matches {
    pub(super) const NONE: Self = Self { sure: Bits::NONE, unsure: Bits::NONE };
}

impl<'a> Within<'a> {
    pub(super) const ALL: Self = Self { bits: &Bits::ALL, len: WINDOW };

    pub(super) fn new(bits: &'a Bits) -> Self {
        Self { bits, len: bits.len() }
    }
}

#[inline]
pub(super) fn offset(id: Id) -> usize {
    id as usize % WINDOW
}

impl<'a> Pass<'a> {
    /// Adds the matches of a part to `out`.
    pub(super) fn evaluate(&mut self, part: &mut Part, within: Within<'_>, out: &mut Matches) {
        self.work.spend(2);
        match part {
            _ if self.work.is_spent() => {}
            Part::All(weight) => self.accept(within.bits, *weight, out),
            Part::Term(leaf) => self.term::<false>(leaf, within, out),
            Part::Pattern(leaves) => self.pattern(leaves, within, out),
            Part::Phrase(leaves) => self.phrase(leaves, within, out),
            Part::Tags(field, leaves) => {
                self.work.spend(leaves.len() / POSTINGS_PER_WORK);
                leaves.iter_mut().for_each(|leaf| self.tag(*field, leaf, within, out));
            }
            Part::Range(field, range) => {
                let mut found = within.bits.clone();
                self.work.spend(within.len * DOCUMENT_WORK / 2);
                found.retain(|at| {
                    let document = self.index.document(self.ids.start + at as Id);
                    document.filter(|_| !self.work.is_spent()).is_some_and(|document| {
                        let mut numbers = document.numbers(*field).inspect(|_| self.work.spend(1));
                        numbers.any(|number| range.contains(&number))
                    })
                });
                out.sure.add(&found);
            }
            Part::And(parts) => self.all_of(parts, within, out),
            Part::Or(parts) => parts.iter_mut().for_each(|part| self.evaluate(part, within, out)),
            Part::Not(part) => {
                let (mut found, mut others) = (Matches::NONE, within.bits.clone());
                self.evaluate(part, within, &mut found);
                others.subtract(&found.sure);
                found.unsure.intersect(&others);
                others.subtract(&found.unsure);
                out.sure.add(&others);
                out.unsure.add(&found.unsure);
            }
            Part::Optional(part) => {
                self.evaluate(part, within, out);
                out.sure.add(within.bits);
            }
            Part::Unknown => out.unsure.add(within.bits),
        }
    }

    /// If most postings of the first part will fail the second, only the matches are scored.
    fn all_of(&mut self, parts: &mut [Part], within: Within<'_>, out: &mut Matches) {
        let mut deferred = Vec::new();
        if let [first, second, ..] = parts
            && second.len_max() < self.index.len() / SELECTIVE_FROM
        {
            deferred.extend(first.terms_mut().map(|leaf| *leaf));
            first.terms_mut().for_each(|leaf| leaf.weight = 0.0);
        }
        let mut found = self.intersect(parts, within, Self::evaluate);
        out.sure.add(&found.sure);
        out.unsure.add(&found.unsure);
        found.unsure.add(&found.sure);
        let matches = Within::new(&found.unsure);
        for (leaf, mut before) in parts.iter_mut().take(1).flat_map(Part::terms_mut).zip(deferred) {
            leaf.weight = before.weight;
            if matches.len > 0 && before.weight > 0.0 {
                self.term::<false>(&mut before, matches, &mut { Matches::NONE });
            }
        }
    }

    /// Evaluates each part for the matches of those before it. No id is both sure and unsure.
    pub(super) fn intersect<T>(
        &mut self,
        parts: &mut [T],
        within: Within<'_>,
        evaluate: impl Fn(&mut Self, &mut T, Within<'_>, &mut Matches),
    ) -> Matches {
        let (mut left, mut unsure) = (Bits::NONE, Bits::NONE);
        for (count, part) in parts.iter_mut().enumerate() {
            let mut found = Matches::NONE;
            evaluate(self, part, if count == 0 { within } else { Within::new(&left) }, &mut found);
            found.unsure.subtract(&found.sure);
            unsure.add(&found.unsure);
            left = found.sure;
            left.add(&found.unsure);
            if left.is_empty() {
                break;
            }
        }
        unsure.intersect(&left);
        left.subtract(&unsure);
        Matches { sure: left, unsure }
    }

    /// With `TAKES_BEST`, a bound is raised to the term's score instead of by it.
    pub(super) fn term<const TAKES_BEST: bool>(
        &mut self,
        leaf: &mut Leaf,
        within: Within<'_>,
        out: &mut Matches,
    ) {
        if leaf.next >= self.ids.end {
            return;
        }
        let (mut values, own) = (self.bounds.take_values(leaf.weight > 0.0), *leaf);
        let (lengths, saturation) =
            (self.index.lengths().of_window(self.ids.start), self.saturation);
        let mut highest = 0.0f32;
        (leaf.next, leaf.location) = self.select(leaf, within, &mut |block, ordinals| {
            let best =
                score::<TAKES_BEST>(own, saturation, block, ordinals, lengths, &mut values, out);
            highest = highest.max(best);
        });
        if !values.is_empty() {
            self.bounds.restore(values, [&out.sure, &out.unsure], highest);
        }
    }

    /// Visits the ordinals in each block of the postings that are `within`, in ascending order.
    /// Returns the new [`Leaf::next`] and [`Leaf::location`].
    pub(super) fn select(
        &mut self,
        leaf: &Leaf,
        within: Within<'_>,
        visit: &mut dyn FnMut(&'a Block, &[u8]),
    ) -> (Id, Location) {
        self.work.spend(SEEK_WORK);
        let postings = self.index.terms().postings(leaf.term).filter(|_| !self.work.is_spent());
        let Some(postings) = postings else { return (0, leaf.location) };
        let Range { start, end } = self.ids;
        if self.prefers_seeks(leaf, within) {
            self.work.spend(within.len * SEEK_WORK);
            let (earlier, blocks) = postings.split_blocks(start);
            let first = earlier.last().map_or(0, |block| block.last() + 1);
            seek((first, blocks), within.bits.iter().map(|at| start + at as Id), visit);
            return (if blocks.is_empty() { Id::MAX } else { end }, leaf.location);
        }
        let mut ordinals: [u8; BLOCK_LEN] = std::array::from_fn(|ordinal| ordinal as u8);
        let (location, blocks) = postings.resume(start, leaf.location);
        for (count, block) in blocks.iter().enumerate() {
            if let Some(ahead) = blocks.get(count + 2).filter(|_| block.last() < end) {
                ahead.prefetch_heads();
            }
            let heads = block.heads();
            let first = if count == 0 { location.ordinal.into() } else { 0 };
            let stop = if block.last() < end { heads.len() } else { count_below(heads, end) };
            let mut chosen = first..stop;
            if within.len < WINDOW {
                chosen = 0..0;
                // A branch would be mispredicted for every other posting.
                for (head, ordinal) in
                    heads.get(first..stop).unwrap_or_default().iter().zip(first..)
                {
                    ordinals
                        .get_mut(chosen.end % BLOCK_LEN)
                        .into_iter()
                        .for_each(|it| *it = ordinal as u8);
                    chosen.end += usize::from(within.bits.contains(offset(Posting::from(head).id)));
                }
            }
            self.work.spend(1 + (stop - first + chosen.len()) / (2 * POSTINGS_PER_WORK));
            visit(block, ordinals.get(chosen).unwrap_or_default());
            if let Some(rest @ [next, ..]) = heads.get(stop..) {
                if rest.len() < AHEAD {
                    blocks.get(count + 1).into_iter().for_each(Block::prefetch_heads);
                }
                if within.len == WINDOW && leaf.weight > 0.0 {
                    let ids = rest.iter().take(AHEAD).map(|head| Posting::from(head).id);
                    self.index.lengths().prefetch(end, ids);
                }
                let location =
                    Location { block: location.block + count as u32, ordinal: stop as u8 };
                return (Posting::from(next).id, location);
            }
        }
        (Id::MAX, location)
    }

    fn prefers_seeks(&self, leaf: &Leaf, within: Within<'_>) -> bool {
        let windows = (self.index.id_end() as usize).div_ceil(WINDOW);
        within.len * POSTINGS_PER_SEEK * windows < leaf.len
    }

    fn pattern(&mut self, leaves: &mut [Leaf], within: Within<'_>, out: &mut Matches) {
        let mut found = Matches::NONE;
        self.work.spend(leaves.len() / POSTINGS_PER_WORK);
        std::mem::swap(self.bounds, self.spare_bounds);
        leaves.iter_mut().for_each(|leaf| self.term::<true>(leaf, within, &mut found));
        std::mem::swap(self.bounds, self.spare_bounds);
        out.sure.add(&found.sure);
        out.unsure.add(&found.unsure);
        found.sure.add(&found.unsure);
        self.bounds.raise(&found.sure, |at| self.spare_bounds.get(at));
        self.spare_bounds.clear();
    }

    fn tag(&mut self, field: usize, leaf: &mut Leaf, within: Within<'_>, out: &mut Matches) {
        if leaf.next >= self.ids.end || self.work.is_spent() {
            return;
        }
        let postings = self.index.column(field).and_then(|it| it.tags()?.postings(leaf.term));
        let Some(postings) = postings else { return };
        let (mut found, Range { start, end }) = (Bits::NONE, self.ids.clone());
        if self.prefers_seeks(leaf, within) {
            self.work.spend(within.len * SEEK_WORK);
            found.add(within.bits);
            found.retain(|at| postings.contains(start + at as Id));
        } else {
            let beyond = postings
                .ids_from(start)
                .try_for_each(|id| (id < end).then(|| found.insert(offset(id))).ok_or(id));
            leaf.next = beyond.err().unwrap_or(Id::MAX);
            self.work.spend(SEEK_WORK + found.len() / POSTINGS_PER_WORK);
            found.intersect(within.bits);
        }
        self.accept(&found, leaf.weight, out);
    }

    /// Adds matches that score as a term which occurs once.
    fn accept(&mut self, found: &Bits, weight: f32, out: &mut Matches) {
        out.sure.add(found);
        if weight > 0.0 {
            let lengths = self.index.lengths().of_window(self.ids.start);
            self.work.spend(found.len() / POSTINGS_PER_WORK);
            self.bounds.raise(found, |at| weight * self.saturation.of(1.0, length(lengths, at)));
        }
    }
}

/// Visits the postings that have one of these ascending ids. No block has an id below `first`.
fn seek<'a>(
    (mut first, mut blocks): (Id, &'a [Block]),
    ids: impl Iterator<Item = Id>,
    visit: &mut dyn FnMut(&'a Block, &[u8]),
) {
    // All are located first, so that their waits for memory overlap.
    let mut wanted = Vec::with_capacity(WINDOW / POSTINGS_PER_SEEK);
    for id in ids {
        while let Some((passed, rest)) = blocks.split_first().filter(|it| it.0.last() < id) {
            (first, blocks) = (passed.last() + 1, rest);
        }
        let Some(block) = blocks.first() else { break };
        let guess = block.guess(first, id);
        block.prefetch_near(guess);
        wanted.push((block, guess, id));
    }
    for (block, guess, id) in wanted {
        block.find_near(guess, id).into_iter().for_each(|ordinal| visit(block, &[ordinal as u8]));
    }
}

/// Most of a query's time is spent here. Returns the highest bound that it has set.
#[inline(never)]
fn score<const TAKES_BEST: bool>(
    Leaf { weight, inside, outside, .. }: Leaf,
    saturation: Saturation,
    block: &Block,
    ordinals: &[u8],
    lengths: &[u16],
    bounds: &mut [f32],
    out: &mut Matches,
) -> f32 {
    let (heads, mut highest) = (block.heads(), 0.0);
    for ordinal in ordinals {
        let Some(posting) = heads.get(usize::from(*ordinal)).map(Posting::from) else { break };
        let at = offset(posting.id);
        if posting.fields() & !outside != 0 {
            out.sure.insert(at);
        } else if posting.fields() & inside != 0 {
            out.unsure.insert(at);
        } else {
            continue;
        }
        if let Some(bound) = bounds.get_mut(at) {
            let score = weight * saturation.of(posting.frequency_max(), length(lengths, at));
            *bound = if TAKES_BEST { bound.max(score) } else { *bound + score };
            highest = if *bound > highest { *bound } else { highest };
        }
    }
    highest
}

#[inline]
fn length(lengths: &[u16], offset: usize) -> u16 {
    lengths.get(offset).copied().unwrap_or(0)
}
