//! The postings of a text term: a sorted list of blocks, which a write changes in place.
//!
//! Invariant: `Many` has at least two blocks, none of them empty.

use holdfast_types::heap;
use holdfast_vectors::prefetch;

use super::Id;
use super::block::{BLOCK_LEN, Block, NewPosting, Posting, count_below};
use super::dictionary::IdList;

/// A term with so many blocks is likely to fill the next, whose unused part then matters little.
const COMMON_BLOCKS: usize = 4;

#[derive(Debug)]
pub(crate) enum TextPostings {
    One(Block),
    Many(Box<Many>),
}

#[derive(Debug, Default)]
pub(crate) struct Many {
    blocks: Vec<Block>,
    len: usize,
    block_bytes: usize,
}

/// Where a posting is, until the next write.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Location {
    pub(crate) block: u32,
    pub(crate) ordinal: u8,
}

impl Default for TextPostings {
    fn default() -> Self {
        Self::One(Block::default())
    }
}

impl TextPostings {
    /// The blocks that have an id from this one on.
    pub(crate) fn blocks_from(&self, first: Id) -> &[Block] {
        self.split_blocks(first).1
    }

    /// The blocks before [`Self::blocks_from`], and those.
    pub(crate) fn split_blocks(&self, first: Id) -> (&[Block], &[Block]) {
        let blocks = self.blocks();
        blocks.split_at(blocks.partition_point(|block| block.last() < first))
    }

    /// The location of the first posting from this id on, and the blocks from there. The right hint
    /// saves the search, and any other does no harm.
    #[inline]
    pub(crate) fn resume(&self, first: Id, hint: Location) -> (Location, &[Block]) {
        let hinted =
            self.blocks().split_at_checked(hint.block as usize).filter(|(earlier, rest)| {
                let heads = rest.first().map_or_default(Block::heads);
                let id = |at: usize| heads.get(at).map(|head| Posting::from(head).id);
                let former = match usize::from(hint.ordinal) {
                    0 => earlier.last().map(Block::last),
                    at => id(at - 1),
                };
                former < Some(first) && id(hint.ordinal.into()) >= Some(first)
            });
        if let Some((_, rest)) = hinted {
            return (hint, rest);
        }
        let (earlier, rest) = self.split_blocks(first);
        let ordinal = count_below(rest.first().map_or_default(Block::heads), first);
        (Location { block: earlier.len() as u32, ordinal: ordinal as u8 }, rest)
    }

    /// It must not have the id.
    pub(super) fn insert(&mut self, new: &NewPosting) {
        match self {
            Self::One(block) if block.len() < BLOCK_LEN => block.insert(new),
            Self::One(block) => {
                let mut many = Box::<Many>::default();
                many.replace(0, 0, [std::mem::take(block)]);
                many.insert(new);
                *self = Self::Many(many);
            }
            Self::Many(many) => many.insert(new),
        }
    }

    /// Starts to load what is so many pointers further on the way to its end.
    #[inline]
    pub(super) fn prefetch(&self, depth: usize) {
        match (self, depth) {
            (Self::One(block), 0) => block.prefetch(),
            (Self::One(_), _) => {}
            (Self::Many(many), 0) => {
                prefetch(&**many);
                prefetch(&many.block_bytes);
            }
            (Self::Many(many), 1) => many.blocks.last().into_iter().for_each(prefetch),
            (Self::Many(many), _) => many.blocks.last().into_iter().for_each(Block::prefetch),
        }
    }

    fn blocks(&self) -> &[Block] {
        match self {
            Self::One(block) => std::slice::from_ref(block),
            Self::Many(many) => &many.blocks,
        }
    }
}

impl IdList for TextPostings {
    fn len(&self) -> usize {
        match self {
            Self::One(block) => block.len(),
            Self::Many(many) => many.len,
        }
    }

    fn ids_from(&self, first: Id) -> impl Iterator<Item = Id> {
        let blocks = self.blocks_from(first).iter().map(Block::heads);
        let heads = blocks.flat_map(move |heads| heads.split_at(count_below(heads, first)).1);
        heads.map(|head| Posting::from(head).id)
    }

    fn remove(&mut self, id: Id) {
        match self {
            Self::One(block) => block.remove(id),
            Self::Many(many) => {
                many.remove(id);
                if let [block] = &mut *many.blocks {
                    *self = Self::One(std::mem::take(block));
                }
            }
        }
    }

    fn heap_bytes(&self) -> usize {
        match self {
            Self::One(block) => block.heap_bytes(),
            Self::Many(many) => {
                let list = heap::array::<Block>(many.blocks.capacity());
                heap::boxed::<Many>() + list + many.block_bytes
            }
        }
    }

    fn moved_bytes(&self) -> usize {
        self.blocks().last().map_or(0, Block::moved_bytes)
    }
}

impl Many {
    fn insert(&mut self, new: &NewPosting) {
        let (id, mut at) = (new.posting.id, self.block_for(new.posting.id));
        if let Some(full) = self.blocks.get(at).filter(|block| block.len() == BLOCK_LEN) {
            if full.last() < id {
                at += 1;
                let is_common = self.blocks.len() >= COMMON_BLOCKS;
                self.replace(at, 0, [if is_common { Block::roomy() } else { Block::default() }]);
            } else {
                self.replace(at, 1, full.halves());
                at = self.block_for(id);
            }
        }
        self.edit(at, |block| block.insert(new));
    }

    fn remove(&mut self, id: Id) {
        let at = self.block_for(id);
        self.edit(at, |block| block.remove(id));
        for first in [at, at.saturating_sub(1)] {
            if let Some([left, right, ..]) = self.blocks.get(first..)
                && (left.len() + right.len() <= BLOCK_LEN / 2 || left.len().min(right.len()) == 0)
            {
                return self.replace(first, 2, [left.joined(right)]);
            }
        }
    }

    /// The block that an id belongs into. That of a new document is mostly the last.
    fn block_for(&self, id: Id) -> usize {
        match self.blocks.last() {
            Some(block) if block.last() < id => self.blocks.len() - 1,
            _ => self.blocks.partition_point(|block| block.last() < id),
        }
    }

    fn edit(&mut self, at: usize, edit: impl FnOnce(&mut Block)) {
        let Some(block) = self.blocks.get_mut(at) else { return };
        let others = (self.len - block.len(), self.block_bytes - block.heap_bytes());
        edit(block);
        (self.len, self.block_bytes) = (others.0 + block.len(), others.1 + block.heap_bytes());
    }

    fn replace<const N: usize>(&mut self, at: usize, count: usize, blocks: [Block; N]) {
        for block in &blocks {
            self.len += block.len();
            self.block_bytes += block.heap_bytes();
        }
        for block in self.blocks.splice(at..at + count, blocks) {
            self.len -= block.len();
            self.block_bytes -= block.heap_bytes();
        }
        if self.blocks.len() < self.blocks.capacity() / 4 {
            heap::shrink(&mut self.blocks);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use holdfast_types::random::Random;

    use super::*;
    use crate::index::block::positions;

    fn contents(postings: &TextPostings) -> Vec<(Id, Vec<u32>)> {
        let mut all = Vec::new();
        for block in postings.blocks() {
            let mut gaps = block.gaps();
            for (at, posting) in block.heads().iter().map(Posting::from).enumerate() {
                assert_eq!(block.gaps_start(at), block.gaps().len() - gaps.len());
                for guess in [0, block.guess(0, posting.id), block.len() - 1] {
                    assert_eq!(block.find_near(guess, posting.id), Some(at));
                }
                let own = gaps.split_off(..posting.position_bytes()).unwrap();
                all.push((posting.id, positions(own).collect()));
            }
            assert!(gaps.is_empty() && block.len() <= BLOCK_LEN);
        }
        all
    }

    #[test]
    fn postings_keep_their_positions_while_blocks_split_and_join() {
        let (mut random, mut postings) = (Random::new(1), TextPostings::default());
        let mut model = BTreeMap::new();
        for step in 0..60_000 {
            let id = if step < 1000 { 2 * step } else { random.below(2000) as Id };
            model.remove(&id);
            postings.remove(id);
            if step < 1000 || step < 20_000 && random.below(4) > 0 {
                let count = random.below(7);
                let position = |_| (random.next_u64() as u32) >> random.below(32);
                let mut all: Vec<_> = (0..count).map(position).collect();
                all.sort_unstable();
                postings.insert(&NewPosting::new(id, 1, 1, all.iter().copied()));
                model.insert(id, all);
            }
            if step % 200 == 0 {
                assert_eq!(contents(&postings), Vec::from_iter(model.clone()));
                assert!(postings.ids_from(id).eq(model.range(id..).map(|(id, _)| *id)));
                assert_eq!(postings.len(), model.len());
                let (location, blocks) =
                    postings.resume(id, Location { block: u32::MAX, ordinal: 0 });
                let head =
                    blocks.first().and_then(|it| it.heads().get(usize::from(location.ordinal)));
                let expected = model.range(id..).next().map(|(id, _)| *id);
                assert_eq!(head.map(|head| Posting::from(head).id), expected);
                for block in 0..=postings.blocks().len() as u32 {
                    for hint in (0..=BLOCK_LEN as u8).map(|ordinal| Location { block, ordinal }) {
                        assert_eq!(postings.resume(id, hint).0, location);
                    }
                }
                assert!(postings.blocks().len() <= 2 + model.len() / (BLOCK_LEN / 4));
            }
        }
        assert_eq!((postings.len(), postings.heap_bytes()), (0, 0));
    }
}
