//! A small sorted set: members in one block of bytes, ordered by score and name.
//!
//! ```text
//!   | members 4 | width 1 | score, name | score, name | ...
//! ```
//!
//! All scores have the width of the widest: 1, 2 or 4 bytes for integers, 8 for a double. A walk
//! therefore takes one step per member, and most scores take one or two bytes. A wider score widens
//! all of them, and the block never narrows again. Names are encoded by `packed_element.rs`. A
//! position (*place*) is a member's byte offset in the block.
//!
//! A member whose score changes moves within the block, without reallocation.
//!
//! Invariant: the first four bytes hold the member count; an empty block has no bytes.

use crate::{
    exact_buf::ExactBuf,
    packed_element::{EncodedElement, element_bytes, read},
    string::Text,
};

/// The size of the header: the member count and the score width.
const HEAD_BYTES: usize = 5;

/// The width of a double.
const DOUBLE: usize = 8;

/// See the module documentation.
#[derive(Clone, Debug, Default)]
pub(super) struct Block(ExactBuf);

/// The width that a score needs. -0 does not count as an integer.
fn width_of(score: f64) -> usize {
    let is_kept_as = |whole: f64| whole.to_bits() == score.to_bits();
    if is_kept_as(f64::from(score as i8)) {
        1
    } else if is_kept_as(f64::from(score as i16)) {
        2
    } else if is_kept_as(f64::from(score as i32)) {
        4
    } else {
        DOUBLE
    }
}

/// Writes a score with its width.
fn write_score(to: &mut [u8], score: f64) {
    let double = score.to_le_bytes();
    let whole = (score as i32).to_le_bytes();
    let from = if to.len() == DOUBLE { &double[..] } else { &whole[..] };
    to.iter_mut().zip(from).for_each(|(to, from)| *to = *from);
}

/// The score at the start of `bytes`.
fn read_score(bytes: &[u8], width: usize) -> Option<f64> {
    Some(match width {
        1 => f64::from(i8::from_le_bytes(*bytes.first_chunk()?)),
        2 => f64::from(i16::from_le_bytes(*bytes.first_chunk()?)),
        4 => f64::from(i32::from_le_bytes(*bytes.first_chunk()?)),
        _ => f64::from_le_bytes(*bytes.first_chunk()?),
    })
}

impl Block {
    /// The inverse of [`Block::as_bytes`].
    pub(super) fn from_block(block: &[u8]) -> Self {
        Self(block.to_vec().into())
    }

    /// How many members it has.
    pub(super) fn len(&self) -> usize {
        self.0.first_chunk().map_or(0, |count| u32::from_le_bytes(*count) as usize)
    }

    /// The bytes of the block.
    pub(super) fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Bytes on the heap.
    pub(super) fn heap_bytes(&self) -> usize {
        self.0.heap_bytes()
    }

    /// Whether `more` bytes fit under the 1 GiB cap, which applies whatever the configured limits.
    pub(super) fn has_room(&self, more: usize) -> bool {
        self.0.len() + more < 1 << 30
    }

    fn width(&self) -> usize {
        self.0.get(HEAD_BYTES - 1).map_or(1, |width| usize::from(*width))
    }

    /// The offset after the member at `offset`; `None` at the end of the block.
    fn behind(&self, offset: usize) -> Option<usize> {
        let name = offset + self.width();
        Some(name + element_bytes(self.0.get(name..)?)?)
    }

    /// The score of the member at an offset.
    pub(super) fn score(&self, offset: usize) -> Option<f64> {
        read_score(self.0.get(offset..)?, self.width())
    }

    /// Every member with its score, in order.
    pub(super) fn iter(&self) -> Members<'_> {
        Members { bytes: self.0.get(HEAD_BYTES..).unwrap_or_default(), width: self.width() }
    }

    /// The offset of a member.
    pub(super) fn find(&self, name: &[u8]) -> Option<usize> {
        let (width, element) = (self.width(), EncodedElement::of(name));
        let mut at = HEAD_BYTES + width;
        loop {
            let rest = self.0.get(at..)?;
            if element.is_at(rest) {
                return Some(at - width);
            }
            at += element_bytes(rest)? + width;
        }
    }

    /// The offset at which this name and score belong, searching from `offset`.
    fn offset_of(&self, name: &[u8], score: f64, mut offset: usize) -> usize {
        let width = self.width();
        while let Some(member) = self.0.get(offset..)
            && let Some(kept) = read_score(member, width)
            && let Some(element) = member.get(width..)
        {
            // The scores almost always decide, so names are rarely decoded.
            let is_before = kept < score
                || (kept == score && read(element).is_some_and(|(kept, _)| *kept.text() < *name));
            match element_bytes(element) {
                Some(bytes) if is_before => offset += width + bytes,
                _ => break,
            }
        }
        offset
    }

    /// Adds a member that is not there.
    pub(super) fn insert(&mut self, name: &[u8], score: f64) {
        let needed = width_of(score);
        self.widen(needed);
        let (count, element) = (self.len(), EncodedElement::of(name));
        let width = if count == 0 { needed } else { self.width() };
        let offset = self.offset_of(name, score, HEAD_BYTES);
        // An empty block has no header yet, so make room for that too.
        let head_bytes = if count == 0 { HEAD_BYTES } else { 0 };
        let gap = self.0.splice(offset - head_bytes, 0, head_bytes + width + element.len());
        let (score_gap, name_gap) = gap.split_at_mut(head_bytes + width);
        write_score(score_gap.get_mut(head_bytes..).unwrap_or_default(), score);
        element.write(name_gap);
        self.write_head(count + 1, width);
    }

    /// Changes the score of the member `name`, which is at offset `offset`.
    pub(super) fn set_score(&mut self, mut offset: usize, name: &[u8], score: f64) {
        if self.widen(width_of(score)) {
            let Some(moved) = self.find(name) else { return };
            offset = moved;
        }
        let (Some(old), Some(end)) = (self.score(offset), self.behind(offset)) else { return };
        let (width, bytes) = (self.width(), end - offset);
        let offset = if score > old {
            let to = self.offset_of(name, score, end);
            self.part(offset, to).rotate_left(bytes);
            to - bytes
        } else {
            let to = self.offset_of(name, score, HEAD_BYTES);
            self.part(to, end).rotate_right(bytes);
            to
        };
        write_score(self.part(offset, offset + width), score);
    }

    fn part(&mut self, from: usize, to: usize) -> &mut [u8] {
        self.0.bytes_mut().get_mut(from..to).unwrap_or_default()
    }

    /// Removes up to `members` members, starting at an offset.
    pub(super) fn remove(&mut self, offset: usize, members: usize) {
        let (mut end, mut gone) = (offset, 0);
        while gone < members
            && let Some(behind) = self.behind(end)
        {
            end = behind;
            gone += 1;
        }
        let (count, width) = (self.len() - gone, self.width());
        self.0.splice(offset, end - offset, 0);
        self.write_head(count, width);
    }

    /// The offset of the member with this rank, or the end of the block if there is none.
    pub(super) fn offset_at(&self, number: usize) -> usize {
        let mut offset = HEAD_BYTES;
        for _ in 0..number {
            let Some(behind) = self.behind(offset) else { break };
            offset = behind;
        }
        offset
    }

    /// Widens all scores to `width` if they are narrower. Returns true if that moved the members.
    fn widen(&mut self, width: usize) -> bool {
        if self.0.is_empty() || width <= self.width() {
            return false;
        }
        let mut wide = vec![0; HEAD_BYTES];
        let mut offset = HEAD_BYTES;
        while let (Some(score), Some(end)) = (self.score(offset), self.behind(offset)) {
            let start = wide.len();
            wide.resize(start + width, 0);
            write_score(wide.get_mut(start..).unwrap_or_default(), score);
            wide.extend_from_slice(self.0.get(offset + self.width()..end).unwrap_or_default());
            offset = end;
        }
        let count = self.len();
        self.0 = wide.into();
        self.write_head(count, width);
        true
    }

    fn write_head(&mut self, count: usize, width: usize) {
        if count == 0 {
            self.0 = ExactBuf::default();
        } else if let Some(head) = self.0.bytes_mut().first_chunk_mut::<HEAD_BYTES>() {
            let [a, b, c, d] = (count as u32).to_le_bytes();
            *head = [a, b, c, d, width as u8];
        }
    }
}

/// See [`Block::iter`].
#[derive(Clone, Debug)]
pub(super) struct Members<'a> {
    bytes: &'a [u8],
    width: usize,
}

impl<'a> Iterator for Members<'a> {
    type Item = (Text<'a>, f64);

    fn next(&mut self) -> Option<Self::Item> {
        let score = read_score(self.bytes, self.width)?;
        let (name, bytes) = read(self.bytes.get(self.width..)?)?;
        self.bytes = self.bytes.get(self.width + bytes..)?;
        Some((name.text(), score))
    }
}
