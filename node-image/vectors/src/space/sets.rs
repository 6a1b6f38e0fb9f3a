//! The spaces of vector sets, whose vectors have the length 1 and the bytes of Redis' files.

use super::{Element, Layout, Metric, STEPS, Space, Vector, VectorError};

/// How a vector set stores its vectors.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Storage {
    /// Little-endian floats.
    Float32,
    /// Signed bytes, where 127 stands for the vector's range: its largest magnitude.
    Q8,
    /// One bit for each positive dimension, from the lowest, padded to a multiple of 64.
    Binary,
}

impl Space {
    /// The space of a vector set. A distance is from 0 to 2: one minus the dot product, or twice
    /// the share of the bits that differ.
    pub fn of_set(storage: Storage, dimensions: usize) -> Self {
        let plain = Self::new(Element::Float32, dimensions, Metric::Cosine);
        let space = Self { is_unit: true, ..plain };
        match storage {
            Storage::Float32 => space,
            Storage::Q8 => space.quantized(),
            Storage::Binary => Self { layout: Layout::Bits, ..space },
        }
    }

    /// For a space from [`Self::of_set`]: the vector scaled to the length 1, and its former length.
    /// It rounds as Redis does.
    pub fn normalized(&self, floats: &[f32]) -> Result<(Vector, f32), VectorError> {
        self.check_dimensions(floats.len())?;
        let (fours, rest) = floats.as_chunks();
        let fours = fours.iter().map(|[a, b, c, d]| a * a + b * b + c * c + d * d);
        let length = fours.chain(rest.iter().map(|it| it * it)).sum::<f32>().sqrt();
        let unit = floats.iter().map(|it| if length == 0.0 { *it } else { it / length });
        let (bytes, range): (Vec<u8>, f32) = match self.layout {
            Layout::Bits => {
                let add = |byte: u8, float: &f32| byte << 1 | u8::from(*float > 0.0);
                (floats.chunks(8).map(|eight| eight.iter().rfold(0, add)).collect(), 0.0)
            }
            Layout::Int8 => {
                let range = unit.clone().fold(0.0, |range, it| it.abs().max(range));
                let scale = STEPS as f32 / range;
                (unit.map(|it| (it * scale).round() as i8 as u8).collect(), range)
            }
            _ => (unit.flat_map(f32::to_le_bytes).collect(), 0.0),
        };
        Ok((self.store(&bytes, range.into()), length))
    }

    /// The size of [`Self::stored`].
    pub fn stored_bytes(&self) -> usize {
        match self.layout {
            Layout::Bits => self.dimensions.div_ceil(64) * 8,
            Layout::Int8 => self.dimensions,
            _ => self.dimensions.saturating_mul(self.element.bytes()),
        }
    }

    /// The bytes that [`Storage`] describes, and the range, which is 0 unless it is Q8.
    pub fn stored(&self, vector: &Vector) -> (Vec<u8>, f32) {
        let all = vector.blocks().as_flattened();
        if self.layout != Layout::Split {
            return (
                all.iter().copied().take(self.stored_bytes()).collect(),
                vector.0.extra as f32,
            );
        }
        let (upper, lower) = all.split_at(all.len() / 2);
        let halves = upper.as_chunks().0.iter().zip(lower.as_chunks().0).take(self.dimensions);
        (halves.flat_map(|([c, d], [a, b])| [*a, *b, *c, *d]).collect(), 0.0)
    }

    /// The reverse of [`Self::stored`]. Any bytes of the right size are safe to search.
    pub fn from_stored(&self, bytes: &[u8], range: f32) -> Result<Vector, VectorError> {
        if bytes.len() != self.stored_bytes() {
            return Err(VectorError::Bytes { expected: self.stored_bytes(), found: bytes.len() });
        }
        Ok(self.store(bytes, if self.is_quantized { range.into() } else { 0.0 }))
    }
}
