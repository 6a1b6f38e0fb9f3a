//! Consecutive postings of a text term, in one allocation.
//!
//! ```text
//!   head, head, ... | positions of the first, positions of the second, ... | unused
//!   head:      id (32 bits), frequency (6), fields (5), bytes of positions (5)
//!   positions: the gaps between them, in LEB128
//! ```
//!
//! A posting has a bounded size, so it may know less than its document. Heads have a fixed size:
//! a write finds its place by binary search, and a query decodes nothing but positions.

use holdfast_store::heap;
use holdfast_vectors::prefetch;

use super::Id;
use crate::query::Scope;

/// The most postings in a block.
pub(crate) const BLOCK_LEN: usize = 128;

const HEAD_BYTES: usize = 6;
const FREQUENCY_MAX: u16 = 63;
const POSITION_BYTES_MAX: usize = 31;

/// This text field shares its bit with all later ones.
const LAST_FIELD: u32 = 4;

/// An encoded [`Posting`].
pub(crate) type Head = [u8; HEAD_BYTES];

/// A term in one document.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Posting {
    pub(crate) id: Id,
    bits: u16,
}

/// A posting with its encoded positions.
pub(super) struct NewPosting {
    pub(super) posting: Posting,
    gaps: [u8; POSITION_BYTES_MAX],
}

#[derive(Debug, Default)]
pub(crate) struct Block {
    bytes: Box<[u8]>,
    used: u16,
    len: u16,
    last: Id,
}

/// The bits of [`Posting::fields`] that stand for any of these fields.
pub(crate) fn field_bits(scope: Scope) -> u8 {
    (scope % (1 << LAST_FIELD)) as u8 | u8::from(scope >> LAST_FIELD != 0) << LAST_FIELD
}

/// Decodes the positions of one posting.
#[inline]
pub(crate) fn positions(gaps: &[u8]) -> impl Iterator<Item = u32> {
    let (mut position, mut shift) = (0, 0);
    gaps.iter().filter_map(move |byte| {
        position += u32::from(byte & 0x7f) << shift;
        shift = if *byte < 0x80 { 0 } else { shift + 7 };
        (shift == 0).then_some(position)
    })
}

impl From<&Head> for Posting {
    #[inline]
    fn from(&[a, b, c, d, e, f]: &Head) -> Self {
        Self { id: Id::from_le_bytes([a, b, c, d]), bits: u16::from_le_bytes([e, f]) }
    }
}

impl Posting {
    /// The frequency, or an upper bound of a high one.
    #[inline]
    pub(crate) fn frequency_max(self) -> f32 {
        let frequency = self.bits & FREQUENCY_MAX;
        (if frequency == FREQUENCY_MAX { i32::MAX } else { frequency.into() }) as f32
    }

    #[inline]
    pub(crate) fn fields(self) -> u8 {
        (self.bits >> 6 & 31) as u8
    }

    /// 0 if only the document has the positions.
    #[inline]
    pub(crate) fn position_bytes(self) -> usize {
        usize::from(self.bits >> 11)
    }

    fn head(self) -> Head {
        let ([a, b, c, d], [e, f]) = (self.id.to_le_bytes(), self.bits.to_le_bytes());
        [a, b, c, d, e, f]
    }
}

impl NewPosting {
    /// The positions must ascend.
    #[inline]
    pub(super) fn new(
        id: Id,
        frequency: u32,
        fields: Scope,
        mut positions: impl Iterator<Item = u32>,
    ) -> Self {
        let (mut gaps, mut len) = ([0; POSITION_BYTES_MAX], 0);
        let fits = positions.try_fold(0, |former, position| {
            let mut gap = position - former;
            loop {
                *gaps.get_mut(len)? = gap as u8 & 0x7f | u8::from(gap >= 0x80) << 7;
                (len, gap) = (len + 1, gap >> 7);
                if gap == 0 {
                    return Some(position);
                }
            }
        });
        let bits = frequency.min(FREQUENCY_MAX.into()) as u16
            | u16::from(field_bits(fields)) << 6
            | fits.map_or(0, |_| len as u16) << 11;
        Self { posting: Posting { id, bits }, gaps }
    }
}

/// The bytes that the positions of these postings take.
#[inline]
fn position_bytes(heads: &[Head]) -> usize {
    heads.iter().map(|head| Posting::from(head).position_bytes()).sum()
}

/// How many of these postings have a lower id.
#[inline]
pub(crate) fn count_below(heads: &[Head], id: Id) -> usize {
    heads.partition_point(|head| Posting::from(head).id < id)
}

impl Block {
    #[inline]
    pub(crate) fn heads(&self) -> &[Head] {
        self.bytes.as_chunks().0.get(..self.len()).unwrap_or_default()
    }

    /// The encoded positions of all postings.
    #[inline]
    pub(crate) fn gaps(&self) -> &[u8] {
        self.bytes.get(self.len() * HEAD_BYTES..self.used.into()).unwrap_or_default()
    }

    /// The highest id.
    #[inline]
    pub(crate) fn last(&self) -> Id {
        self.last
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.len.into()
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// The allocation that replaces this one if a usual posting is added, or 0.
    pub(super) fn moved_bytes(&self) -> usize {
        let needed = usize::from(self.used) + HEAD_BYTES + 3;
        if needed > self.bytes.len() { heap::block(needed) } else { 0 }
    }

    /// An empty one with the least memory of a full one.
    pub(super) fn roomy() -> Self {
        Self { bytes: vec![0; heap::block(BLOCK_LEN * HEAD_BYTES)].into(), ..Self::default() }
    }

    /// Starts to load what a posting at its end moves.
    #[inline]
    pub(super) fn prefetch(&self) {
        let end = usize::from(self.used) + HEAD_BYTES + 1;
        let moved = self.bytes.get(self.len() * HEAD_BYTES..end).unwrap_or(&self.bytes);
        moved.iter().step_by(64).chain(moved.last()).for_each(prefetch);
    }

    #[inline]
    pub(crate) fn prefetch_heads(&self) {
        self.heads().as_flattened().iter().step_by(64).for_each(prefetch);
    }

    /// The likely ordinal of an id from `first` to [`Self::last`], if the ids are spread evenly.
    #[inline]
    pub(crate) fn guess(&self, first: Id, id: Id) -> usize {
        (u64::from(id - first) * self.len() as u64 / (u64::from(self.last - first) + 1)) as usize
    }

    /// Starts to load what [`Self::find_near`] and [`Self::gaps_start`] read for a good guess.
    #[inline]
    pub(crate) fn prefetch_near(&self, guess: usize) {
        const ERROR: usize = 8;
        let heads = if guess < self.len() / 2 {
            self.heads().get(..guess + ERROR)
        } else {
            self.heads().get(guess.saturating_sub(ERROR)..)
        };
        let bytes = heads.unwrap_or(self.heads()).as_flattened();
        bytes.iter().step_by(64).chain(bytes.last()).for_each(prefetch);
    }

    /// The ordinal of an id. A binary search would read most of the heads' cache lines.
    #[inline]
    pub(crate) fn find_near(&self, guess: usize, id: Id) -> Option<usize> {
        let id_of = |head: &Head| Posting::from(head).id;
        let (before, after) = self.heads().split_at_checked(guess)?;
        let at = if id_of(after.first()?) <= id {
            guess + after.iter().position(|head| id_of(head) >= id)?
        } else {
            before.iter().rposition(|head| id_of(head) <= id)?
        };
        self.heads().get(at).filter(|head| id_of(head) == id).map(|_| at)
    }

    /// Where the positions of a posting begin in [`Self::gaps`], counted from the nearer end.
    #[inline]
    pub(crate) fn gaps_start(&self, at: usize) -> usize {
        match self.heads().split_at(at) {
            (before, after) if before.len() < after.len() => position_bytes(before),
            (_, after) => self.gaps().len() - position_bytes(after),
        }
    }

    /// It must be neither full nor have the id.
    pub(super) fn insert(&mut self, NewPosting { posting, gaps }: &NewPosting) {
        let is_last = posting.id > self.last;
        let at = if is_last { self.len() } else { count_below(self.heads(), posting.id) };
        let (head_at, gaps_at) = self.offsets(at);
        let (used, gaps) = (usize::from(self.used), gaps.split_at(posting.position_bytes()).0);
        let added = HEAD_BYTES + gaps.len();
        if used + added > self.bytes.len() {
            self.reallocate(used + added);
        }
        self.bytes.copy_within(gaps_at..used, gaps_at + added);
        self.bytes.copy_within(head_at..gaps_at, head_at + HEAD_BYTES);
        self.write(head_at, &posting.head());
        self.write(gaps_at + HEAD_BYTES, gaps);
        (self.used, self.len) = ((used + added) as u16, self.len + 1);
        self.last = self.last.max(posting.id);
    }

    pub(super) fn remove(&mut self, id: Id) {
        let at = count_below(self.heads(), id);
        let posting = self.heads().get(at).map(Posting::from);
        let Some(posting) = posting.filter(|it| it.id == id) else { return };
        let ((head_at, gaps_at), gap_bytes) = (self.offsets(at), posting.position_bytes());
        self.bytes.copy_within(head_at + HEAD_BYTES..gaps_at, head_at);
        self.bytes.copy_within(gaps_at + gap_bytes..self.used.into(), gaps_at - HEAD_BYTES);
        (self.used, self.len) = (self.used - (HEAD_BYTES + gap_bytes) as u16, self.len - 1);
        self.last = last_id(self.heads());
        if 3 * heap::block(self.used.into()) < 2 * self.bytes.len() {
            self.reallocate(self.used.into());
        }
    }

    pub(super) fn halves(&self) -> [Self; 2] {
        let heads = self.heads().split_at(self.len() / 2);
        let gaps = self.gaps().split_at(position_bytes(heads.0));
        [Self::of(heads.0, gaps.0), Self::of(heads.1, gaps.1)]
    }

    pub(super) fn joined(&self, next: &Self) -> Self {
        Self::of(&[self.heads(), next.heads()].concat(), &[self.gaps(), next.gaps()].concat())
    }

    fn of(heads: &[Head], gaps: &[u8]) -> Self {
        let used = size_of_val(heads) + gaps.len();
        let bytes = vec![0; heap::block(used)].into();
        let (used, len, last) = (used as u16, heads.len() as u16, last_id(heads));
        let mut block = Self { bytes, used, len, last };
        block.write(0, heads.as_flattened());
        block.write(size_of_val(heads), gaps);
        block
    }

    /// Where the head and the positions of a posting begin.
    fn offsets(&self, at: usize) -> (usize, usize) {
        (at * HEAD_BYTES, self.len() * HEAD_BYTES + self.gaps_start(at))
    }

    fn reallocate(&mut self, needed: usize) {
        let former = std::mem::replace(&mut self.bytes, vec![0; heap::block(needed)].into());
        self.write(0, former.split_at(self.used.into()).0);
    }

    #[inline]
    fn write(&mut self, at: usize, bytes: &[u8]) {
        self.bytes.split_at_mut(at).1.split_at_mut(bytes.len()).0.copy_from_slice(bytes);
    }
}

fn last_id(heads: &[Head]) -> Id {
    heads.last().map_or(0, |head| Posting::from(head).id)
}
