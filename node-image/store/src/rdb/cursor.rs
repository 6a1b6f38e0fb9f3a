//! Reads RDB primitives from a slice that may end in the middle of one.
//!
//! Each function either consumes a whole primitive or reports the minimum number of missing bytes,
//! so that the caller does not retry too early.

use super::Problem;
use super::chunks::Bytes;
use crate::lzf;
use crate::number::IntText;
use crate::string::Text;

/// Why a read stopped.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    /// At least this many more bytes are needed.
    Need(u64),
    /// The input is invalid, and more bytes will not help.
    Bad(Problem),
}

pub(crate) fn damaged<T>(what: &'static str) -> Result<T, Stop> {
    Err(Stop::Bad(Problem::Damaged(what)))
}

/// A length, or the mark of a specially encoded string.
pub(crate) enum Length {
    Plain(u64),
    Special(u8),
}

/// Whether the process may take so many more bytes than it has now.
pub(super) type HasRoom<'a> = &'a dyn Fn(usize) -> bool;

#[derive(Clone)]
pub(crate) struct Cursor<'a> {
    bytes: &'a [u8],
    at: usize,
    /// What may be spent until the next check. 0 once a check has failed.
    budget: usize,
    /// What the current record has announced, and may not have allocated yet.
    pending: usize,
    /// The budget after a check, and the check.
    guard: Option<(usize, HasRoom<'a>)>,
}

/// The value would take more memory than it was given.
pub const TOO_LARGE: Problem = Problem::Content("a value that is too large for the free memory");

/// What a string takes as an element of a collection, besides its bytes.
const ELEMENT_BYTES: usize = 48;

impl<'a> Cursor<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, at: 0, budget: usize::MAX, pending: 0, guard: None }
    }

    /// Checks for room each time that about `step` bytes have been spent.
    pub(super) fn within(bytes: &'a [u8], step: usize, has_room: HasRoom<'a>) -> Self {
        Self { budget: step, guard: Some((step, has_room)), ..Self::new(bytes) }
    }

    /// Announces memory that is about to be allocated. A small amount may be a rough estimate,
    /// because it only decides when the real memory is checked next.
    #[inline]
    pub(crate) fn spend(&mut self, bytes: usize) -> Result<(), Stop> {
        let Some((step, has_room)) = self.guard else { return Ok(()) };
        self.pending = self.pending.saturating_add(bytes);
        self.budget = self.budget.saturating_sub(bytes);
        if self.is_spent() && has_room(self.pending.saturating_add(step)) {
            self.budget = step;
        }
        if self.is_spent() { Err(Stop::Bad(TOO_LARGE)) } else { Ok(()) }
    }

    /// Call after a record that began at `start`, when it has allocated all that it keeps.
    #[inline]
    pub(super) fn end_record(&mut self, start: usize) -> Result<(), Stop> {
        self.pending = 0;
        self.spend(2 * ELEMENT_BYTES + self.at - start)?;
        self.pending = 0;
        Ok(())
    }

    pub(crate) fn is_spent(&self) -> bool {
        self.budget == 0
    }

    /// A string of packed elements, which are about to be collected and then copied into a value.
    /// Its reader must not yield more of them than `declared` finds in its header.
    pub(super) fn block(
        &mut self,
        declared: fn(&[u8]) -> Option<usize>,
    ) -> Result<Bytes<'a>, Stop> {
        let block = self.read(0)?;
        // An element takes at least two bytes.
        let count = declared(&block).unwrap_or(usize::MAX).min(block.len() / 2);
        self.spend(2 * (block.len() + count * ELEMENT_BYTES))?;
        Ok(block)
    }

    /// Bytes read so far.
    pub(crate) fn at(&self) -> usize {
        self.at
    }

    pub(crate) fn is_at_end(&self) -> bool {
        self.at == self.bytes.len()
    }

    pub(crate) fn take(&mut self, count: u64) -> Result<&'a [u8], Stop> {
        let left = (self.bytes.len() - self.at) as u64;
        if count > left {
            return Err(Stop::Need(count - left));
        }
        let end = self.at + count as usize;
        let chunk = self.bytes.get(self.at..end).unwrap_or_default();
        self.at = end;
        Ok(chunk)
    }

    /// Takes up to `count` bytes, and at least one.
    pub(crate) fn take_some(&mut self, count: u64) -> Result<&'a [u8], Stop> {
        match (self.bytes.len() - self.at) as u64 {
            0 if count > 0 => Err(Stop::Need(1)),
            left => self.take(count.min(left)),
        }
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], Stop> {
        let chunk = self.take(N as u64)?;
        chunk.first_chunk::<N>().copied().ok_or(Stop::Need(1))
    }

    pub(crate) fn byte(&mut self) -> Result<u8, Stop> {
        self.array::<1>().map(|[byte]| byte)
    }

    pub(crate) fn length_or_special(&mut self) -> Result<Length, Stop> {
        let first = self.byte()?;
        let low = first & 0x3f;
        Ok(match first >> 6 {
            0 => Length::Plain(u64::from(low)),
            1 => Length::Plain(u64::from(low) << 8 | u64::from(self.byte()?)),
            2 if first == 0x80 => Length::Plain(u64::from(u32::from_be_bytes(self.array()?))),
            2 if first == 0x81 => Length::Plain(u64::from_be_bytes(self.array()?)),
            2 => return damaged("unknown length encoding"),
            _ => Length::Special(low),
        })
    }

    pub(crate) fn length(&mut self) -> Result<u64, Stop> {
        match self.length_or_special()? {
            Length::Plain(length) => Ok(length),
            Length::Special(_) => damaged("expected a length, found an encoded string"),
        }
    }

    /// A string that the caller may copy once more.
    pub(crate) fn string(&mut self) -> Result<Vec<u8>, Stop> {
        self.owned(1)
    }

    /// A string of which the caller makes so many copies.
    pub(super) fn owned(&mut self, copies: usize) -> Result<Vec<u8>, Stop> {
        let bytes = self.read(copies)?;
        self.spend(ELEMENT_BYTES + if let Bytes::Lent(text) = &bytes { text.len() } else { 0 })?;
        Ok(bytes.into_vec())
    }

    /// A string that the caller copies into a value.
    #[inline]
    pub(super) fn lend(&mut self) -> Result<Bytes<'a>, Stop> {
        self.read(1)
    }

    #[inline]
    fn read(&mut self, copies: usize) -> Result<Bytes<'a>, Stop> {
        let integer = |number: i32| Ok(Bytes::Lent(Text::Int(IntText::new(number.into()))));
        match self.length_or_special()? {
            Length::Plain(length) => {
                let text = self.take(length)?;
                self.spend(copies * text.len())?;
                Ok(Bytes::Lent(Text::Bytes(text)))
            }
            Length::Special(0) => integer(i32::from(i8::from_le_bytes(self.array()?))),
            Length::Special(1) => integer(i32::from(i16::from_le_bytes(self.array()?))),
            Length::Special(2) => integer(i32::from_le_bytes(self.array()?)),
            Length::Special(3) => {
                let packed = self.length()?;
                let length = self.length()?;
                let packed = self.take(packed)?;
                let length = usize::try_from(length).unwrap_or(usize::MAX);
                // A length that these bytes cannot have is corruption.
                let bytes = length.min(packed.len().saturating_mul(lzf::GROWTH_MAX));
                self.spend(bytes.saturating_mul(1 + copies))?;
                // The next check finds this one among the real memory.
                self.pending = self.pending.saturating_sub(bytes);
                lzf::decompress(packed, length)
                    .map(Bytes::Made)
                    .map_err(|_| Stop::Bad(Problem::Damaged("a compressed string is corrupt")))
            }
            Length::Special(_) => damaged("unknown string encoding"),
        }
    }
}
