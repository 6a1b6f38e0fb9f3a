//! What the first VADD fixes for a set, and the arithmetic on its vectors that replies show.
//!
//! The graph adds in the order that is fastest on each processor. Scores are computed again here,
//! in one fixed order, so that every node replies with the same digits.

use holdfast_vectors::{Space, Storage, Vector};

use super::projection::Projection;
use crate::command::Error;

/// The value of `range` in a quantized vector.
const STEPS: f32 = 127.0;

/// How far two servers' numbers for one vector may be apart, relative to its length. Redis fuses
/// multiplications and additions on arm64, which rounds differently.
const ROUNDING: f32 = 1e-5;

pub(super) const M_DEFAULT: usize = 16;
pub(super) const M_MAX: usize = 4096;

/// The position is the code in Redis' files.
const STORAGES: [(Storage, &str); 3] =
    [(Storage::Float32, "f32"), (Storage::Q8, "int8"), (Storage::Binary, "bin")];

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Shape {
    pub(super) storage: Storage,
    /// After the projection.
    pub(super) dimensions: usize,
    pub(super) m: usize,
    pub(super) projection: Option<Projection>,
}

/// A vector as Redis stores it.
#[derive(Debug)]
pub(super) struct Stored {
    pub(super) bytes: Vec<u8>,
    /// The largest magnitude of a Q8 vector at length 1. Otherwise 0.
    pub(super) range: f32,
    pub(super) length: f32,
}

impl Stored {
    /// The range and the length, as they are saved.
    pub(super) fn scales(&self) -> u64 {
        u64::from(self.range.to_bits()) << 32 | u64::from(self.length.to_bits())
    }

    fn floats(&self) -> impl Iterator<Item = f32> {
        self.bytes.as_chunks().0.iter().copied().map(f32::from_le_bytes)
    }

    fn steps(&self) -> impl Iterator<Item = i8> {
        self.bytes.iter().map(|byte| *byte as i8)
    }
}

impl Shape {
    /// The reverse of [`Self::settings`]. `None` if a number is out of range.
    pub(super) fn decode(dimensions: u64, settings: u64) -> Option<Self> {
        let (storage, _) = *STORAGES.get(settings as usize & 0xff)?;
        // The first files have no M.
        let m = Some(usize::from((settings >> 8) as u16)).filter(|m| *m > 0).unwrap_or(M_DEFAULT);
        let dimensions = u32::try_from(dimensions).ok().filter(|it| *it > 0)? as usize;
        Some(Self { storage, dimensions, m: m.min(M_MAX), projection: None })
    }

    /// The storage and M, as they are saved.
    pub(super) fn settings(&self) -> u64 {
        let code = STORAGES.iter().position(|(storage, _)| *storage == self.storage);
        (self.m << 8 | code.unwrap_or(0)) as u64
    }

    pub(super) fn storage_name(&self) -> &'static str {
        STORAGES.iter().find(|(storage, _)| *storage == self.storage).map_or("", |(_, name)| name)
    }

    /// 0 without a projection.
    pub(super) fn inputs(&self) -> usize {
        self.projection.as_ref().map_or(0, |projection| projection.inputs)
    }

    pub(super) fn projection_bytes(&self) -> usize {
        self.projection.as_ref().map_or(0, |projection| projection.heap_bytes(self.dimensions))
    }

    pub(super) fn space(&self) -> Space {
        Space::of_set(self.storage, self.dimensions)
    }

    pub(super) fn digest(&self, mix: &mut dyn FnMut(&[u8])) {
        for number in [self.dimensions as u64, self.settings(), self.inputs() as u64] {
            mix(&number.to_le_bytes());
        }
        mix(self.projection.as_ref().and_then(|it| it.other.as_deref()).unwrap_or_default());
    }

    pub(super) fn mismatch(&self, found: usize) -> Error {
        let own = self.dimensions;
        Error::text(format!("ERR Vector dimension mismatch - got {found} but set has {own}"))
    }

    /// Applies the projection, if there is one.
    pub(super) fn projected(&self, numbers: Vec<f32>) -> Result<Vec<f32>, Error> {
        let Some(projection) = &self.projection else { return Ok(numbers) };
        let (found, inputs) = (numbers.len(), projection.inputs);
        if found != inputs {
            return Err(Error::text(format!(
                "ERR Input dimension mismatch for projection - got {found} but projection expects \
                 {inputs}"
            )));
        }
        Ok(projection.apply(&numbers, self.dimensions))
    }

    /// The vector for the graph, and its length. As in Redis, a vector of zeros has the length 1.
    pub(super) fn prepared(&self, numbers: &[f32]) -> Result<(Vector, f32), Error> {
        let (space, mismatch) = (self.space(), |_| self.mismatch(numbers.len()));
        let (vector, length) = space.normalized(numbers).map_err(mismatch)?;
        if length.is_finite() {
            return Ok((vector, if length == 0.0 { 1.0 } else { length }));
        }
        // Each number has become 0 or NaN, and the bits of a NaN depend on the processor.
        let fixed = |number: f32| if number.is_nan() { f32::NAN } else { number };
        let bytes = match self.storage {
            Storage::Float32 => {
                numbers.iter().flat_map(|number| fixed(number / length).to_le_bytes()).collect()
            }
            _ => vec![0; space.stored_bytes()],
        };
        Ok((space.from_stored(&bytes, 0.0).map_err(mismatch)?, fixed(length)))
    }

    /// What is left of the numbers that were added. Of a binary vector, that is their signs.
    pub(super) fn numbers(&self, stored: &Stored) -> Vec<f32> {
        match self.storage {
            Storage::Float32 => stored.floats().map(|unit| unit * stored.length).collect(),
            Storage::Q8 => {
                let units = stored.steps().map(|step| f32::from(step) * stored.range / STEPS);
                units.map(|unit| unit * stored.length).collect()
            }
            Storage::Binary => {
                let bits =
                    stored.bytes.iter().flat_map(|byte| (0..8).map(move |at| byte >> at & 1));
                bits.take(self.dimensions).map(|bit| f32::from(2 * bit) - 1.0).collect()
            }
        }
    }

    /// From 0 for the same direction to 2 for the opposite one.
    pub(super) fn distance(&self, a: &Stored, b: &Stored) -> f32 {
        match self.storage {
            Storage::Float32 => {
                let products: Vec<_> = a.floats().zip(b.floats()).map(|(a, b)| a * b).collect();
                let (eights, rest) = products.as_chunks();
                let (low, high) =
                    eights.iter().fold((0.0, 0.0), |sums, [a, b, c, d, e, f, g, h]| {
                        (sums.0 + (a + b + c + d), sums.1 + (e + f + g + h))
                    });
                1.0 - (rest.iter().fold(low, |sum: f32, product| sum + product) + high)
            }
            Storage::Q8 => {
                let products = a.steps().zip(b.steps()).map(|(a, b)| i64::from(a) * i64::from(b));
                let scale = (a.range / STEPS) * (b.range / STEPS);
                (1.0 - products.sum::<i64>() as f32 * scale).clamp(0.0, 2.0)
            }
            Storage::Binary => {
                let bits = a.bytes.iter().zip(&b.bytes).map(|(a, b)| (a ^ b).count_ones());
                bits.map(u64::from).sum::<u64>() as f32 * 2.0 / self.dimensions as f32
            }
        }
    }

    /// Whether two servers can have stored these for the same numbers.
    pub(super) fn is_nearly_equal(&self, a: &Stored, b: &Stored) -> bool {
        let is_near = |a: f32, b: f32, scale: f32| {
            a == b || a.is_nan() && b.is_nan() || (a - b).abs() <= ROUNDING * scale
        };
        is_near(a.length, b.length, a.length.min(b.length))
            && is_near(a.range, b.range, 1.0)
            && match self.storage {
                Storage::Float32 => a.floats().zip(b.floats()).all(|(a, b)| is_near(a, b, 1.0)),
                Storage::Q8 => a.steps().zip(b.steps()).all(|(a, b)| a.abs_diff(b) <= 1),
                Storage::Binary => a.bytes == b.bytes,
            }
    }
}
