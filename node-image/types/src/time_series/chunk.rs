//! A run of samples, plain or compressed.
//!
//! ```text
//!   plain:       | time 64 | value 64 | time 64 | value 64 | ...
//!   compressed:  first sample in the header, then the codes of `coder`
//! ```
//!
//! The RDB form of a plain chunk is its bits. A compressed one is coded again by `gorilla`, which
//! Redis reads but which takes several times the space for decimals. Redis allocates a whole chunk
//! for the first sample; here the buffer grows.
//!
//! Times increase strictly, up to `TIME_MAX`. Only `push` writes bits, so they depend on nothing
//! but the samples.

use super::bits::{Bits, Cursor};
use super::coder::Coder;
use super::gorilla;
use crate::format::{DecodeError, Field, Input};
use crate::heap;

/// Times are replied as signed integers.
pub(super) const TIME_MAX: u64 = i64::MAX as u64;

pub(super) const DAMAGED: DecodeError =
    DecodeError::Damaged("a chunk of a time series is inconsistent");

/// A read or a change in the middle decodes its chunk from the start. This bounds the work, and is
/// about what fits into a chunk of the default size.
const SAMPLES_MAX: usize = 16 * 1024;

/// Reading backwards holds this many decoded samples at a time.
pub(super) const BATCH_SAMPLES: usize = 128;

/// A value at a time in milliseconds.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct Sample {
    pub(super) time: u64,
    pub(super) value: f64,
}

/// See the module.
#[derive(Debug, Clone)]
pub(super) struct Chunk {
    bits: Bits,
    is_plain: bool,
    len: usize,
    first: Sample,
    end: Coder,
    /// The number of bits and the coder. Lets a counter change its last sample in constant time.
    before_last: (usize, Coder),
}

impl Chunk {
    pub(super) fn new(is_plain: bool) -> Self {
        // Only a compressed chunk holds its first sample without a buffer.
        let bits = Bits::with_capacity(if is_plain { 16 } else { 0 });
        let end = Coder::new(Sample::default());
        Self { bits, is_plain, len: 0, first: end.last, end, before_last: (0, end) }
    }

    /// Reads the RDB form of a chunk, and passes its samples to `take`.
    pub(super) fn decode(
        fields: &mut dyn Input,
        is_plain: bool,
        take: impl FnMut(Sample) -> Result<(), DecodeError>,
    ) -> Result<(), DecodeError> {
        if !is_plain {
            return gorilla::decode(fields, take);
        }
        let (_, len, size) = (fields.unsigned()?, fields.unsigned()?, fields.unsigned()?);
        let bytes = fields.text()?;
        if size != bytes.len() as u64 || len > size / 16 {
            return Err(DAMAGED);
        }
        let chunk = Self { bits: Bits::from_bytes(&bytes), len: len as usize, ..Self::new(true) };
        chunk.samples().try_for_each(take)
    }

    /// The RDB form, with a buffer of at least `size_min` bytes.
    pub(super) fn fields(&self, size_min: usize) -> impl Iterator<Item = Field<'_>> {
        let (header, buffer) = if self.is_plain {
            let bytes = self.bits.to_bytes(size_min);
            (vec![self.first.time, self.len as u64, bytes.len() as u64], Field::Text(bytes.into()))
        } else {
            gorilla::encode(self.samples(), size_min)
        };
        header.into_iter().map(Field::Unsigned).chain([buffer])
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn first(&self) -> Sample {
        self.first
    }

    pub(super) fn last(&self) -> Sample {
        self.end.last
    }

    pub(super) fn used_bytes(&self) -> usize {
        self.bits.len().div_ceil(64) * 8
    }

    /// Its memory within an `Arc`.
    pub(super) fn heap_bytes(&self) -> usize {
        heap::shared(size_of::<Self>()) + self.bits.heap_bytes()
    }

    /// Appends a later sample. Returns false if it does not fit. The first always does.
    pub(super) fn push(&mut self, sample: Sample, bytes_max: usize) -> bool {
        let before = (self.bits.len(), self.end);
        if self.len == 0 {
            (self.first, self.end) = (sample, Coder::new(sample));
        }
        if self.is_plain {
            self.bits.write((sample.time, 64));
            self.bits.write((sample.value.to_bits(), 64));
            self.end.last = sample;
        } else if self.len > 0 {
            self.end.write(sample, &mut self.bits);
        }
        self.len += 1;
        if self.len > SAMPLES_MAX || (self.len > 1 && self.bits.len().div_ceil(8) > bytes_max) {
            self.pop(before);
            self.bits.shrink();
            return false;
        }
        self.before_last = before;
        true
    }

    /// Changes the value of the last sample.
    pub(super) fn set_last(&mut self, value: f64) {
        let time = self.end.last.time;
        self.pop(self.before_last);
        self.push(Sample { time, value }, usize::MAX);
    }

    pub(super) fn samples(&self) -> Reader<'_> {
        Reader { chunk: self, bits: self.bits.cursor(), coder: Coder::new(self.first), count: 0 }
    }

    /// The samples from the last to the first. Some of those after `to` are left out.
    pub(super) fn reversed(&self, to: u64) -> impl Iterator<Item = Sample> {
        let mut reader = self.samples();
        let mut batches = vec![reader.clone()];
        while reader.nth(BATCH_SAMPLES - 1).is_some_and(|sample| sample.time < to) {
            batches.push(reader.clone());
        }
        let decoded = |batch: Reader<'_>| batch.take(BATCH_SAMPLES).collect::<Vec<_>>();
        batches.into_iter().rev().flat_map(move |batch| decoded(batch).into_iter().rev())
    }

    /// Removes the last sample, given the state before it.
    fn pop(&mut self, (bits, end): (usize, Coder)) {
        self.bits.truncate(bits);
        (self.end, self.len) = (end, self.len - 1);
    }
}

/// The samples of a chunk, from the first.
#[derive(Debug, Clone)]
pub(super) struct Reader<'a> {
    chunk: &'a Chunk,
    bits: Cursor<'a>,
    coder: Coder,
    count: usize,
}

impl Iterator for Reader<'_> {
    type Item = Sample;

    fn next(&mut self) -> Option<Sample> {
        let bits = &mut self.bits;
        let sample = match (self.chunk.is_plain, self.count) {
            (_, count) if count == self.chunk.len => return None,
            (true, _) => Sample { time: bits.read(64), value: f64::from_bits(bits.read(64)) },
            (false, 0) => self.chunk.first,
            (false, _) => self.coder.read(bits)?,
        };
        self.count += 1;
        Some(sample)
    }
}

/// Arithmetic gives NaNs whose bits depend on the processor, and replicas must not differ.
pub(super) fn canonical(value: f64) -> f64 {
    if value.is_nan() { f64::from_bits(0x7ff8 << 48) } else { value }
}
