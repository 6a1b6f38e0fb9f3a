//! The RDB form of a compressed chunk: Redis' variant of the coding in Facebook's Gorilla paper.
//!
//! ```text
//!   size  samples  bits  first value  first time  last time  last interval  last value  window
//!   a buffer of `size` bytes with the samples after the first:  | time | value | time | ...
//!
//!   time, as the change of the interval    value, as its XOR with the previous one
//!     0            none                      0                       equal
//!     10      5    signed bits               10 window               within the previous window
//!     110     8                              11 zeros:5 len:6 window a new window, after leading
//!     1110   11                                                      zeros, of len + 1 bits
//!     11110  15
//!     111110 32,   111111 64
//! ```
//!
//! Each chunk declares its own size, which may exceed the `CHUNK_SIZE` of its series. Redis appends
//! to the last chunk from the state in its header.

use super::bits::{Bits, Code, Cursor, unary};
use super::chunk::{DAMAGED, Sample};
use crate::format::{DecodeError, Field, Input};

/// The bits for a change of the interval, by the number of ones before them.
const TIME_BITS: [u32; 7] = [0, 5, 8, 11, 15, 32, 64];

/// The bits that describe a new window.
const WINDOW_BITS: u32 = 11;

/// The part of a value in which it differs from the previous one, by the zeros around it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Window {
    leading: u8,
    trailing: u8,
}

impl Window {
    pub(super) const EMPTY: Self = Self { leading: 32, trailing: 32 };

    /// Writes a value that differs from the `last` one, without the first bit, which says so.
    pub(super) fn write(&mut self, last: f64, value: f64, bits: &mut Bits) {
        let xor = value.to_bits() ^ last.to_bits();
        let (leading, trailing) = (xor.leading_zeros().min(31) as u8, xor.trailing_zeros() as u8);
        let new = Self { leading, trailing };
        let fits = leading >= self.leading && trailing >= self.trailing;
        if fits && self.len() < new.len() + WINDOW_BITS {
            bits.write((0, 1));
        } else {
            *self = new;
            bits.write((
                1 | u64::from(leading) << 1 | u64::from(new.len() - 1) << 6,
                1 + WINDOW_BITS,
            ));
        }
        bits.write((xor >> self.trailing, self.len()));
    }

    /// Returns `None` for a window that is wider than a value.
    pub(super) fn read(&mut self, last: f64, bits: &mut Cursor<'_>) -> Option<f64> {
        if bits.read(1) == 1 {
            let head = bits.read(WINDOW_BITS);
            self.leading = head as u8 & 31;
            self.trailing = (64 - self.leading).checked_sub((head >> 5) as u8 + 1)?;
        }
        Some(f64::from_bits(last.to_bits() ^ bits.read(self.len()) << self.trailing))
    }

    fn len(self) -> u32 {
        (64 - self.leading - self.trailing).into()
    }
}

/// The header and the buffer of a chunk with these samples. The buffer has at least `size_min`
/// bytes.
pub(super) fn encode(
    mut samples: impl Iterator<Item = Sample>,
    size_min: usize,
) -> (Vec<u64>, Field<'static>) {
    let (mut bits, mut window, first) = (Bits::with_capacity(0), Window::EMPTY, samples.next());
    let (mut count, first) = (u64::from(first.is_some()), first.unwrap_or_default());
    let (mut last, mut interval) = (first, 0_u64);
    for sample in samples {
        let change = (sample.time - last.time).wrapping_sub(interval);
        code_time(change).into_iter().for_each(|code| bits.write(code));
        let differs = sample.value.to_bits() != last.value.to_bits();
        bits.write((differs.into(), 1));
        if differs {
            window.write(last.value, sample.value, &mut bits);
        }
        (count, interval, last) = (count + 1, sample.time - last.time, sample);
    }
    let bytes = bits.to_bytes(size_min);
    let lengths = [bytes.len() as u64, count, bits.len() as u64];
    let ends = [first.value.to_bits(), first.time, last.time];
    let coder = [interval, last.value.to_bits(), window.leading.into(), window.trailing.into()];
    ([&lengths[..], &ends, &coder].concat(), Field::Text(bytes.into()))
}

/// Reads a chunk, and passes its samples to `take`.
pub(super) fn decode(
    fields: &mut dyn Input,
    mut take: impl FnMut(Sample) -> Result<(), DecodeError>,
) -> Result<(), DecodeError> {
    let mut header = [0; 10];
    for number in &mut header {
        *number = fields.unsigned()?;
    }
    let ([size, count, len, value, time, last_time, ..], bytes) = (header, fields.text()?);
    let bits = Bits::from_bytes(&bytes);
    if size != bytes.len() as u64 || len > bits.len() as u64 {
        return Err(DAMAGED);
    }
    let (mut bits, mut window, mut interval) = (bits.cursor(), Window::EMPTY, 0_u64);
    let mut sample = Sample { time, value: f64::from_bits(value) };
    for index in 0..count {
        if index > 0 {
            let len = *TIME_BITS.get(bits.read_unary(6) as usize).ok_or(DAMAGED)?;
            interval = interval.wrapping_add(sign_extended(bits.read(len), len));
            sample.time = sample.time.wrapping_add(interval);
            if bits.read(1) == 1 {
                sample.value = window.read(sample.value, &mut bits).ok_or(DAMAGED)?;
            }
        }
        if bits.at as u64 > len {
            return Err(DAMAGED);
        }
        take(sample)?;
    }
    if count == 0 || sample.time == last_time { Ok(()) } else { Err(DAMAGED) }
}

fn code_time(change: u64) -> [Code; 2] {
    let fits = |(_, len): &(u32, u32)| sign_extended(change, *len) == change;
    let (ones, len) = (0..).zip(TIME_BITS).find(fits).unwrap_or((6, 64));
    [unary(ones, 6), (change, len)]
}

/// The low `len` bits as a signed number.
fn sign_extended(bits: u64, len: u32) -> u64 {
    (bits.unbounded_shl(64 - len) as i64).unbounded_shr(64 - len) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_of_the_interval_takes_the_shortest_code_that_holds_it() {
        for (len, longer) in [(5, 8), (8, 11), (11, 15), (15, 32), (32, 64)] {
            let half = 1_i64 << (len - 1);
            for (change, len) in [(half - 1, len), (-half, len), (half, longer), (!half, longer)] {
                assert_eq!(code_time(change as u64)[1].1, len);
            }
        }
    }
}
