//! Vectors as they are stored, and the distances between them.
//!
//! ```text
//!   FLOAT32   | upper 16 bits of each dimension | lower 16 bits of each |
//!              \____ a walk reads only these __/
//! ```
//!
//! A walk through a graph waits for memory, not for arithmetic. A second, smaller copy of each
//! vector would cost memory, so the halves of each float are stored apart instead. The upper halves
//! give an estimate, unless two vectors are so close that the lower halves matter.
//!
//! Invariants: a distance is symmetric, and its only NaN is the positive one, which
//! `f64::total_cmp` sorts last. Equal finite vectors have the distance 0 under L2 and cosine.

mod sets;
#[cfg(test)]
mod tests;

use std::sync::Arc;

pub use sets::Storage;

use crate::cpu::{Cpu, prefetch};
use crate::element::Element;
use crate::heap;
use crate::kernels::{Block, Layout, Term};

/// With fewer dimensions, an estimate saves little and its errors do not average out.
const ESTIMATE_DIMENSIONS_MIN: usize = 64;

/// An estimate needs a squared distance above this share of the two squared lengths.
const ESTIMATE_GAP_MIN: f64 = 1.0 / 256.0;

/// The largest magnitude in a quantized vector.
const STEPS: f64 = 127.0;

/// How distance is measured. The formulas are those of Redis.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Metric {
    /// The squared Euclidean distance.
    L2,
    /// One minus the dot product.
    InnerProduct,
    /// One minus the cosine, from 0 to 2. A vector of zeros has the distance 1 from any other.
    Cosine,
}

/// Why bytes or numbers are not a vector of a [`Space`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum VectorError {
    /// The wrong number of bytes.
    #[error("the vector has {found} bytes, but must have {expected}")]
    Bytes {
        /// What the space needs.
        expected: usize,
        /// What was given.
        found: usize,
    },
    /// The wrong count of numbers.
    #[error("the vector has {found} dimensions, but must have {expected}")]
    Dimensions {
        /// What the space needs.
        expected: usize,
        /// What was given.
        found: usize,
    },
    /// The position of a number that is not finite, or that the element type cannot hold.
    #[error("the number at index {0} of the vector does not fit the vector's type")]
    OutOfRange(usize),
}

/// A vector, prepared for its [`Space`]. Clones share their memory.
#[derive(Debug, Clone)]
pub struct Vector(Arc<Stored>);

#[derive(Debug)]
struct Stored {
    blocks: Box<[Block]>,
    /// The dot product of the blocks with themselves.
    square: f64,
    /// If quantized, the value of 127. If split, the square of the upper halves, or under the
    /// cosine the inverse of their length.
    extra: f64,
}

impl PartialEq for Vector {
    fn eq(&self, other: &Self) -> bool {
        self.0.blocks == other.0.blocks && self.0.extra.to_bits() == other.0.extra.to_bits()
    }
}

impl Vector {
    pub(crate) fn is_shared(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    /// The same on every processor.
    pub(crate) fn digest(&self, space: &Space) -> u64 {
        let range = if space.is_quantized { self.0.extra.to_bits() } else { 0 };
        xxhash_rust::xxh3::xxh3_64_with_seed(self.0.blocks.as_flattened(), range)
    }

    /// Starts to load what [`Self::blocks`] reads.
    #[inline]
    pub(crate) fn prefetch_header(&self) {
        prefetch(&self.0.blocks);
        prefetch(&self.0.extra);
    }

    #[inline]
    pub(crate) fn blocks(&self) -> &[Block] {
        &self.0.blocks
    }
}

/// The element type, the number of dimensions and the metric that some vectors have in common.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Space {
    element: Element,
    dimensions: usize,
    metric: Metric,
    layout: Layout,
    is_quantized: bool,
    /// The vectors count as having the length 1, as in Redis' vector sets.
    is_unit: bool,
    cpu: Cpu,
}

impl Space {
    /// A space whose vectors are stored without loss.
    pub fn new(element: Element, dimensions: usize, metric: Metric) -> Self {
        let layout = match element {
            Element::Float32 => Layout::Split,
            Element::Float64 => Layout::Float64,
            Element::Float16 => Layout::Float16,
            Element::BFloat16 => Layout::BFloat16,
            Element::Int8 => Layout::Int8,
            Element::Uint8 => Layout::Uint8,
        };
        let cpu = Cpu::best();
        Self { element, dimensions, metric, layout, is_quantized: false, is_unit: false, cpu }
    }

    /// The same space, stored with 8 bits a dimension.
    #[must_use]
    pub fn quantized(self) -> Self {
        if self.element.bytes() == 1 {
            return self;
        }
        Self { layout: Layout::Int8, is_quantized: true, ..self }
    }

    /// The number of dimensions.
    pub fn dimensions(&self) -> usize {
        self.dimensions
    }

    /// The memory of one vector.
    pub fn vector_bytes(&self) -> usize {
        let blocks = match self.layout {
            Layout::Split => 2 * self.dimensions.div_ceil(32),
            Layout::Float64 => self.dimensions.div_ceil(8),
            Layout::Float16 | Layout::BFloat16 => self.dimensions.div_ceil(32),
            Layout::Int8 | Layout::Uint8 => self.dimensions.div_ceil(64),
            Layout::Bits => self.dimensions.div_ceil(512),
        };
        let bytes = blocks.min(u32::MAX as usize) * size_of::<Block>();
        heap::shared(size_of::<Stored>()) + heap::block(bytes)
    }

    /// Reads little-endian elements. As in Redis, they may be infinite or NaN.
    pub fn from_bytes(&self, bytes: &[u8]) -> Result<Vector, VectorError> {
        let expected = self.dimensions.saturating_mul(self.element.bytes());
        if bytes.len() != expected {
            return Err(VectorError::Bytes { expected, found: bytes.len() });
        }
        if self.is_unit {
            let floats: Vec<_> = self.element.decode(bytes).iter().map(|it| *it as f32).collect();
            return Ok(self.normalized(&floats)?.0);
        }
        if self.is_quantized {
            return Ok(self.quantize(&self.element.decode(bytes)));
        }
        let vector = self.store(bytes, 0.0);
        if self.metric == Metric::Cosine && !(1e-20..1e20).contains(&vector.0.square) {
            return Ok(self.rescaled(bytes).unwrap_or(vector));
        }
        Ok(vector)
    }

    /// Rounds finite numbers to the element type. Integer types take only whole numbers.
    pub fn from_numbers(&self, numbers: &[f64]) -> Result<Vector, VectorError> {
        self.check_dimensions(numbers.len())?;
        self.from_bytes(&self.element.encode(numbers).map_err(VectorError::OutOfRange)?)
    }

    /// The distance between two vectors of this space. It has the precision of an `f32`, unless the
    /// elements are `Float64`.
    pub(crate) fn distance(&self, a: &Vector, b: &Vector) -> f64 {
        let (a, b) = (&*a.0, &*b.0);
        let sum = self.cpu.sum(self.layout, self.term(), &a.blocks, &b.blocks);
        let unit = |vector: &Stored| if self.is_quantized { vector.extra / STEPS } else { 1.0 };
        let scaled = |sum: f64, a, b| unit(a) * unit(b) * sum;
        let distance = match (self.metric, self.layout) {
            (_, Layout::Bits) => 2.0 * sum / self.dimensions as f64,
            _ if self.is_unit => (1.0 - scaled(sum, a, b)).clamp(0.0, 2.0),
            (Metric::L2, Layout::Int8 | Layout::Uint8) => {
                (scaled(a.square, a, a) + scaled(b.square, b, b) - 2.0 * scaled(sum, a, b)).abs()
            }
            (Metric::L2, _) => sum,
            (Metric::InnerProduct, _) => 1.0 - scaled(sum, a, b),
            (Metric::Cosine, _) => cosine(sum, a.square, b.square),
        };
        match self.element {
            _ if distance.is_nan() => f64::NAN.abs(),
            Element::Float64 => distance,
            _ => (distance as f32).into(),
        }
    }

    /// Whether [`Self::estimate`] can differ from [`Self::distance`].
    #[inline]
    pub(crate) fn has_estimates(&self) -> bool {
        self.layout == Layout::Split && self.dimensions >= ESTIMATE_DIMENSIONS_MIN
    }

    /// The blocks that [`Self::estimate`] usually reads.
    #[inline]
    pub(crate) fn estimate_blocks<'a>(&self, vector: &'a Vector) -> &'a [Block] {
        let blocks = vector.blocks();
        if self.has_estimates() { &blocks[..blocks.len() / 2] } else { blocks }
    }

    /// Nearly the distance, for less memory traffic.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "a walk does little else")]
    pub(crate) fn estimate(&self, a: &Vector, b: &Vector) -> f64 {
        if !self.has_estimates() {
            return self.distance(a, b);
        }
        let (upper_a, upper_b) = (self.estimate_blocks(a), self.estimate_blocks(b));
        let sum = self.cpu.sum(Layout::BFloat16, self.term(), upper_a, upper_b);
        let squares = a.0.extra + b.0.extra;
        let (estimate, is_apart) = match self.metric {
            Metric::L2 => (sum, sum > squares * ESTIMATE_GAP_MIN),
            Metric::InnerProduct => (1.0 - sum, squares - 2.0 * sum > squares * ESTIMATE_GAP_MIN),
            Metric::Cosine => {
                let estimate = 1.0 - sum * (a.0.extra * b.0.extra);
                (estimate, estimate > ESTIMATE_GAP_MIN)
            }
        };
        if is_apart && estimate.is_finite() { estimate } else { self.distance(a, b) }
    }

    fn term(&self) -> Term {
        if self.metric == Metric::L2 { Term::SquaredDifference } else { Term::Product }
    }

    fn check_dimensions(&self, found: usize) -> Result<(), VectorError> {
        let expected = self.dimensions;
        if found == expected { Ok(()) } else { Err(VectorError::Dimensions { expected, found }) }
    }

    /// `range` is the value of 127 in a quantized vector.
    fn store(&self, bytes: &[u8], range: f64) -> Vector {
        let blocks = if self.layout == Layout::Split { split(bytes) } else { padded(bytes) };
        let square = |layout, blocks| self.cpu.sum(layout, Term::Product, blocks, blocks);
        let upper = || square(Layout::BFloat16, &blocks[..blocks.len() / 2]);
        let extra = match self.layout {
            Layout::Split if self.metric == Metric::Cosine => upper().sqrt().recip(),
            Layout::Split => upper(),
            _ => range,
        };
        let square = if range.is_nan() { range } else { square(self.layout, &blocks) };
        Vector(Arc::new(Stored { blocks, square, extra }))
    }

    fn quantize(&self, numbers: &[f64]) -> Vector {
        let is_finite = numbers.iter().all(|number| number.is_finite());
        let range = if is_finite { largest(numbers) } else { f64::NAN };
        let step = |number: &f64| (number / range * STEPS).round() as i8 as u8;
        self.store(&numbers.iter().map(step).collect::<Vec<_>>(), range)
    }

    /// The same direction, with a length whose square neither overflows nor vanishes.
    fn rescaled(&self, bytes: &[u8]) -> Option<Vector> {
        let mut numbers = self.element.decode(bytes);
        let power = f64::from_bits(largest(&numbers).to_bits() >> 52 << 52).max(f64::MIN_POSITIVE);
        numbers.iter_mut().for_each(|number| *number /= power);
        Some(self.store(&self.element.encode(&numbers).ok()?, 0.0))
    }
}

#[inline]
fn cosine(product: f64, square_a: f64, square_b: f64) -> f64 {
    let squares = square_a * square_b;
    if squares == 0.0 { 1.0 } else { (1.0 - product / squares.sqrt()).clamp(0.0, 2.0) }
}

fn largest(numbers: &[f64]) -> f64 {
    numbers.iter().fold(0.0, |largest, number| number.abs().max(largest))
}

fn padded(bytes: &[u8]) -> Box<[Block]> {
    let mut blocks = vec![[0; 64]; bytes.len().div_ceil(64)];
    blocks.as_flattened_mut()[..bytes.len()].copy_from_slice(bytes);
    blocks.into()
}

fn split(bytes: &[u8]) -> Box<[Block]> {
    let half = bytes.len().div_ceil(128);
    let mut blocks = vec![[0; 64]; 2 * half];
    let (upper, lower) = blocks.as_flattened_mut().as_chunks_mut().0.split_at_mut(half * 32);
    for ((upper, lower), [a, b, c, d]) in upper.iter_mut().zip(lower).zip(bytes.as_chunks().0) {
        (*upper, *lower) = ([*c, *d], [*a, *b]);
    }
    blocks.into()
}
