//! LZF, the compression of RDB strings and listpacks.
//!
//! A stream is a sequence of runs. The first byte gives the kind:
//!
//! ```text
//!   000LLLLL                      L+1 literal bytes follow
//!   LLLooooo oooooooo             copy L+2 bytes from offset o+1 before here (L in 1..=6)
//!   111ooooo LLLLLLLL oooooooo    the same with a length of L+9
//! ```
//!
//! A copy may overlap its own output, which is how a long run of equal bytes shrinks to four.
//! Matches are found through a hash of four bytes, in a table that lives as long as the
//! [`Compressor`]. The table never needs clearing, because old entries have positions below `base`.

use thiserror::Error;

const TABLE_BITS: u32 = 13;
const LITERALS_MAX: usize = 32;
const OFFSET_MAX: usize = 1 << 13;
const COPY_MAX: usize = 264;
/// The maximum number of bytes skipped at once in data without matches.
const STEP_MAX: usize = 16;
/// The maximum expansion ratio: three bytes decompress to 264.
pub(crate) const GROWTH_MAX: usize = COPY_MAX / 3;

/// Compresses one input after another with one table.
#[derive(Debug)]
pub struct Compressor {
    table: Vec<u32>,
    base: u32,
}

impl Default for Compressor {
    fn default() -> Self {
        Self { table: vec![0; 1 << TABLE_BITS], base: 1 }
    }
}

impl Compressor {
    /// Compresses `input`; `None` when the result would be longer than `length_max`.
    pub fn compress(&mut self, input: &[u8], length_max: usize) -> Option<Vec<u8>> {
        let length = u32::try_from(input.len()).ok()?;
        if self.base.checked_add(length).is_none() {
            self.table.fill(0);
            self.base = 1;
        }
        let base = self.base;
        self.base = base.checked_add(length)?;
        let mut out = Vec::with_capacity(input.len().min(length_max));
        let mut literals_from = 0;
        let mut at = 0;
        let four = |at: usize| input.get(at..)?.first_chunk().copied().map(u32::from_le_bytes);
        while let Some(here) = four(at) {
            let Some(slot) = self.table.get_mut(hash(here)) else { break };
            let from = std::mem::replace(slot, base + at as u32).saturating_sub(base) as usize;
            let offset = at - from;
            if four(from) != Some(here) || !(1..=OFFSET_MAX).contains(&offset) {
                // A long stretch without matches is probably incompressible, so take larger steps.
                at += 1 + ((at - literals_from) / LITERALS_MAX).min(STEP_MAX);
                continue;
            }
            let length = match_length(input, from, at);
            push_literals(&mut out, input.get(literals_from..at)?);
            push_copy(&mut out, offset, length);
            at += length;
            literals_from = at;
            if out.len() > length_max {
                return None;
            }
        }
        push_literals(&mut out, input.get(literals_from..)?);
        (out.len() <= length_max).then_some(out)
    }
}

fn hash(word: u32) -> usize {
    (word.wrapping_mul(0x9e37_79b1) >> (32 - TABLE_BITS)) as usize
}

fn match_length(input: &[u8], from: usize, at: usize) -> usize {
    let (Some(earlier), Some(here)) = (input.get(from..), input.get(at..)) else { return 0 };
    let mut length = 0;
    for (a, b) in earlier.as_chunks().0.iter().zip(here.as_chunks().0).take(COPY_MAX / 8) {
        let differs = u64::from_le_bytes(*a) ^ u64::from_le_bytes(*b);
        if differs != 0 {
            return length + differs.trailing_zeros() as usize / 8;
        }
        length += 8;
    }
    let rest = earlier.iter().zip(here).take(COPY_MAX).skip(length);
    length + rest.take_while(|(a, b)| a == b).count()
}

fn push_literals(out: &mut Vec<u8>, literals: &[u8]) {
    for run in literals.chunks(LITERALS_MAX) {
        out.push(run.len() as u8 - 1);
        out.extend_from_slice(run);
    }
}

fn push_copy(out: &mut Vec<u8>, offset: usize, length: usize) {
    let offset = offset - 1;
    let length = length - 2;
    if length < 7 {
        out.push(((length << 5) | (offset >> 8)) as u8);
    } else {
        out.push(((7 << 5) | (offset >> 8)) as u8);
        out.push((length - 7) as u8);
    }
    out.push(offset as u8);
}

/// A compressed string that is corrupt or does not have its declared length.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("failed to decompress an LZF string")]
pub(crate) struct Damaged;

/// Decompresses `input`, which must produce exactly `length` bytes.
///
/// Memory grows with the actual output, never with the declared length alone. The result has no
/// spare capacity, which would count against `maxmemory` for as long as a value keeps it.
pub(crate) fn decompress(input: &[u8], length: usize) -> Result<Vec<u8>, Damaged> {
    if length > input.len().saturating_mul(GROWTH_MAX) {
        return Err(Damaged);
    }
    let mut out = Vec::new();
    make_room(&mut out, length.min(input.len().saturating_mul(2)), length)?;
    let mut rest = input;
    while let Some((&control, after)) = rest.split_first() {
        if control < 32 {
            let (run, after) = after.split_at_checked(control as usize + 1).ok_or(Damaged)?;
            make_room(&mut out, run.len(), length)?;
            out.extend_from_slice(run);
            rest = after;
        } else {
            let mut copy = (control >> 5) as usize + 2;
            rest = after;
            if copy == 9 {
                copy += next(&mut rest)?;
            }
            let offset = ((((control & 0x1f) as usize) << 8) | next(&mut rest)?) + 1;
            let from = out.len().checked_sub(offset).ok_or(Damaged)?;
            make_room(&mut out, copy, length)?;
            copy_within(&mut out, from, copy);
        }
    }
    if out.len() == length { Ok(out) } else { Err(Damaged) }
}

/// The capacity is `length` halved some times, so that its last doubling ends exactly there.
#[inline]
fn make_room(out: &mut Vec<u8>, more: usize, length: usize) -> Result<(), Damaged> {
    let needed = out.len() + more;
    if needed > out.capacity() {
        let halvings = (length / needed).checked_ilog2().ok_or(Damaged)?;
        out.reserve_exact((length >> halvings) - out.len());
    }
    Ok(())
}

fn next(rest: &mut &[u8]) -> Result<usize, Damaged> {
    let (&byte, after) = rest.split_first().ok_or(Damaged)?;
    *rest = after;
    Ok(byte as usize)
}

/// An overlapping range is copied in chunks that double in size.
fn copy_within(out: &mut Vec<u8>, from: usize, mut length: usize) {
    while length > 0 {
        let chunk = length.min(out.len() - from);
        out.extend_from_within(from..from + chunk);
        length -= chunk;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn what_was_compressed_comes_back(
            words in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 1..20), 1..8),
            picks in proptest::collection::vec(any::<usize>(), 0..300),
        ) {
            let input: Vec<u8> =
                picks.iter().flat_map(|pick| words[pick % words.len()].clone()).collect();
            let mut compressor = Compressor::default();
            for _ in 0..2 {
                if let Some(packed) = compressor.compress(&input, input.len() * 2 + 8) {
                    let out = decompress(&packed, input.len()).unwrap();
                    prop_assert_eq!((out.capacity(), out), (input.len(), input.clone()));
                }
            }
        }

        #[test]
        fn any_input_is_an_answer_and_never_a_panic(
            input in proptest::collection::vec(any::<u8>(), 0..200),
            length in 0usize..100_000,
        ) {
            if let Ok(out) = decompress(&input, length) {
                prop_assert_eq!(out.len(), length);
            }
        }
    }

    #[test]
    fn a_long_row_of_equal_bytes_becomes_small() {
        let input = vec![b'x'; 10_000];
        let packed = Compressor::default().compress(&input, input.len() - 4).unwrap();
        assert!(packed.len() < 200, "{} bytes", packed.len());
        assert_eq!(decompress(&packed, input.len()), Ok(input));
    }

    #[test]
    fn noise_is_not_worth_it() {
        let mut state = 1u64;
        let input: Vec<u8> = std::iter::repeat_with(|| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 33) as u8
        })
        .take(500)
        .collect();
        assert_eq!(Compressor::default().compress(&input, input.len() - 4), None);
    }

    #[test]
    fn a_length_that_the_input_cannot_make_is_refused_without_allocating_it() {
        assert_eq!(decompress(b"\x00a", usize::MAX), Err(Damaged));
        assert_eq!(decompress(b"\x00a", 2), Err(Damaged));
        assert_eq!(decompress(b"\x20\x05", 3), Err(Damaged));
        assert_eq!(decompress(b"\x01ab", 1), Err(Damaged));
    }
}
