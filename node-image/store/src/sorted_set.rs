//! The sorted set type.
//!
//! ```text
//!   few short members   a block of bytes, in order (`sorted_set/block.rs`)       (`listpack`)
//!   anything else       a table member -> score, and a tree by score             (`skiplist`)
//! ```
//!
//! OBJECT ENCODING reports the names of the corresponding Redis structures. The table and the tree
//! share the bytes of each member. Both consist of reference-counted parts (`table.rs`,
//! `sorted_set/tree.rs`): a clone shares them all, and a write copies only what it touches. A large
//! sorted set never converts back.
//!
//! Scores are never NaN. In a small sorted set -0 becomes 0, as in Redis.
//!
//! Invariant: the table and the tree hold the same members with the same scores.

use std::convert::Infallible;

use holdfast_wire::resp::{double, format_double};

use crate::{
    heap,
    limits::{HashSeed, Limits},
    listpack::Builder,
    number::IntText,
    string::Text,
    table::{Element, Item, Table},
    value::Encoding,
};

mod block;
mod tree;

use block::Block;
use tree::{Entry, Tree, order};

/// A larger integer score is written as a double, as in Redis.
const INTEGER_MAX: f64 = (i64::MAX / 2) as f64;

/// The tree shares the name. The table counts its memory.
impl Item for Entry {
    const REFERENCES: u32 = 2;

    fn element(&self) -> &Element {
        &self.name
    }
}

#[derive(Clone, Debug)]
struct Large {
    members: Table<Entry>,
    tree: Tree,
    seed: HashSeed,
}

#[derive(Clone, Debug)]
enum Form {
    Small(Block),
    Large(Box<Large>),
}

/// A sorted set.
#[derive(Clone, Debug)]
pub struct SortedSet {
    form: Form,
}

impl Default for SortedSet {
    fn default() -> Self {
        Self { form: Form::Small(Block::default()) }
    }
}

/// A score as Redis writes it to the listpack of a small sorted set.
fn score_text(score: f64) -> Vec<u8> {
    let whole = score as i64;
    if score.abs() <= INTEGER_MAX && whole as f64 == score {
        IntText::new(whole).to_vec()
    } else {
        double::shortest(score).into_bytes()
    }
}

impl Large {
    fn find(&self, member: &[u8]) -> Option<&Entry> {
        self.members.find(self.seed.hash(member), member)
    }

    fn insert(&mut self, member: &[u8], score: f64) {
        let hash = self.seed.hash(member);
        let entry = Entry { score, name: Element::new(hash, &[member], None) };
        self.members.insert(hash, entry.clone(), &self.seed);
        self.tree.insert(entry);
    }

    fn set(&mut self, member: &[u8], score: f64) -> Option<f64> {
        let hash = self.seed.hash(member);
        let Some(kept) = self.members.find_mut(hash, member) else {
            self.insert(member, score);
            return None;
        };
        let old = kept.score;
        if old != score {
            kept.score = score;
            let name = kept.name.clone();
            self.tree.remove(old, member);
            self.tree.insert(Entry { score, name });
        }
        Some(old)
    }

    fn remove(&mut self, member: &[u8]) -> Option<f64> {
        let hash = self.seed.hash(member);
        let removed = self.members.remove(hash, member)?;
        self.tree.remove(removed.score, member);
        Some(removed.score)
    }
}

impl SortedSet {
    /// The empty sorted set.
    pub fn new() -> Self {
        Self::default()
    }

    /// How many members it has.
    pub fn len(&self) -> usize {
        match &self.form {
            Form::Small(block) => block.len(),
            Form::Large(large) => large.tree.len(),
        }
    }

    /// Whether it has none.
    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The encoding that OBJECT ENCODING reports.
    pub(crate) fn encoding(&self) -> Encoding {
        match self.form {
            Form::Small(_) => Encoding::Listpack,
            Form::Large(_) => Encoding::Skiplist,
        }
    }

    /// Whether the set is a single block, which is searched linearly.
    pub(crate) fn is_small(&self) -> bool {
        matches!(self.form, Form::Small(_))
    }

    /// A small sorted set as a listpack, for RDB files.
    pub(crate) fn to_listpack(&self) -> Option<Vec<u8>> {
        let Form::Small(block) = &self.form else { return None };
        let mut builder = Builder::default();
        for (name, score) in block.iter() {
            builder.push(&name);
            builder.push(&score_text(score));
        }
        Some(builder.finish())
    }

    /// The stored bytes of a small sorted set.
    pub(crate) fn block(&self) -> Option<&[u8]> {
        match &self.form {
            Form::Small(block) => Some(block.as_bytes()),
            Form::Large(_) => None,
        }
    }

    /// The inverse of [`SortedSet::block`].
    pub(crate) fn from_block(block: &[u8]) -> Self {
        Self { form: Form::Small(Block::from_block(block)) }
    }

    /// The heap size in bytes.
    pub fn heap_bytes(&self) -> usize {
        let members = match &self.form {
            Form::Small(block) => block.heap_bytes(),
            Form::Large(large) => {
                heap::boxed::<Large>() + large.members.heap_bytes() + large.tree.heap_bytes()
            }
        };
        members + heap::boxed::<Self>()
    }

    /// The score of a member.
    pub fn score(&self, member: &[u8]) -> Option<f64> {
        match &self.form {
            Form::Small(block) => block.score(block.find(member)?),
            Form::Large(large) => large.find(member).map(|kept| kept.score),
        }
    }

    /// Sets a member's score, which must not be NaN. Returns the old score, if any.
    pub fn set(&mut self, member: &[u8], score: f64, limits: &Limits) -> Option<f64> {
        match self.change(member, limits, |_| Ok::<_, Infallible>(Some(score))) {
            Ok(old) => old,
        }
    }

    /// Sets a member's score to the one that `choose` computes from the old score, if any. It must
    /// not be NaN. `None` or an error leaves the member unchanged. Returns the old score.
    pub fn change<E>(
        &mut self,
        member: &[u8],
        limits: &Limits,
        choose: impl FnOnce(Option<f64>) -> Result<Option<f64>, E>,
    ) -> Result<Option<f64>, E> {
        let block = match &mut self.form {
            Form::Small(block) => block,
            Form::Large(large) => {
                let old = large.find(member).map(|kept| kept.score);
                if let Some(score) = choose(old)?
                    && old != Some(score)
                {
                    large.set(member, score);
                }
                return Ok(old);
            }
        };
        let offset = block.find(member);
        let old = offset.and_then(|offset| block.score(offset));
        let Some(score) = choose(old)? else { return Ok(old) };
        // Normalises -0 to 0.
        let score = score + 0.0;
        match offset {
            Some(offset) if old != Some(score) => block.set_score(offset, member, score),
            Some(_) => {}
            None if block.len() >= limits.zset_max_listpack_entries
                || member.len() > limits.zset_max_listpack_value
                || !block.has_room(member.len()) =>
            {
                self.make_large(limits);
                self.set(member, score, limits);
            }
            None => block.insert(member, score),
        }
        Ok(old)
    }

    fn make_large(&mut self, limits: &Limits) {
        let Form::Small(block) = &self.form else { return };
        let mut large =
            Box::new(Large { members: Table::default(), tree: Tree::default(), seed: limits.seed });
        for (name, score) in block.iter() {
            large.insert(&name, score);
        }
        self.form = Form::Large(large);
    }

    /// Removes a member and returns its score.
    pub fn remove(&mut self, member: &[u8]) -> Option<f64> {
        match &mut self.form {
            Form::Large(large) => large.remove(member),
            Form::Small(block) => {
                let offset = block.find(member)?;
                let score = block.score(offset);
                block.remove(offset, 1);
                score
            }
        }
    }

    /// Removes `count` members, starting at rank `start`.
    pub fn remove_range(&mut self, start: usize, count: usize) {
        match &mut self.form {
            Form::Large(large) => {
                for Entry { name, .. } in large.tree.range(start, start.saturating_add(count)) {
                    large.members.remove(large.seed.hash(name), name);
                }
                large.tree.remove_range(start, count);
            }
            Form::Small(block) => block.remove(block.offset_at(start), count),
        }
    }

    /// How many members come before the first for which `is_before` does not hold. Once it does
    /// not hold it must not hold for any later member.
    pub fn position(&self, mut is_before: impl FnMut(f64, &[u8]) -> bool) -> usize {
        match &self.form {
            Form::Small(block) => {
                block.iter().take_while(|(name, score)| is_before(*score, name)).count()
            }
            Form::Large(large) => large.tree.position(is_before),
        }
    }

    /// A member's rank, counted from the lowest score, and its score.
    pub fn rank(&self, member: &[u8]) -> Option<(usize, f64)> {
        let score = self.score(member)?;
        let offset = self.position(|kept, name| order((kept, name), (score, member)).is_lt());
        Some((offset, score))
    }

    /// At most `count` members from rank `start`, with their scores.
    pub fn range(
        &self,
        start: usize,
        count: usize,
    ) -> impl DoubleEndedIterator<Item = (Text<'_>, f64)> {
        let (small, large) = match &self.form {
            Form::Small(block) => (block.iter().skip(start).take(count).collect(), None),
            Form::Large(large) => {
                (Vec::new(), Some(large.tree.range(start, start.saturating_add(count))))
            }
        };
        let large = large.into_iter().flatten();
        small.into_iter().chain(large.map(|entry| (Text::Bytes(&entry.name), entry.score)))
    }

    /// Every member with its score, in order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (Text<'_>, f64)> {
        self.range(0, self.len())
    }

    /// Visits the members at the cursor with their scores, and returns the next cursor, or 0 at the
    /// end. A small sorted set is visited in one call. Every member that exists throughout the scan
    /// is visited at least once, even if its score changes.
    pub fn scan(&self, cursor: u64, mut show: impl FnMut(&[u8], f64)) -> u64 {
        match &self.form {
            Form::Small(block) => {
                block.iter().for_each(|(name, score)| show(&name, score));
                0
            }
            Form::Large(large) => {
                let next = large.members.scan(cursor as u32, |kept| show(&kept.name, kept.score));
                u64::from(next)
            }
        }
    }

    /// Formats a score for ZSCAN, which in Redis depends on the encoding.
    pub fn score_text(&self, score: f64) -> Vec<u8> {
        match self.form {
            Form::Small(_) => score_text(score),
            Form::Large(_) => format_double(score).into_bytes(),
        }
    }

    /// Frees part of a large set, or all of a small one. Returns the units of work done.
    pub(crate) fn crumble(&mut self) -> usize {
        match &mut self.form {
            // Matches the count of [`Value::pieces`](crate::Value::pieces).
            Form::Small(block) => std::mem::take(block).len() * 2,
            Form::Large(large) => loop {
                // A segment may be empty, which must not look like the end.
                match large.members.crumble() {
                    None => break large.tree.crumble(),
                    Some(0) => {}
                    Some(freed) => break freed,
                }
            },
        }
    }
}

/// Sorted sets are equal when they have the same members with the same scores.
impl PartialEq for SortedSet {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len()
            && self
                .iter()
                .zip(other.iter())
                .all(|(left, right)| *left.0 == *right.0 && left.1 == right.1)
    }
}

#[cfg(test)]
mod tests;
