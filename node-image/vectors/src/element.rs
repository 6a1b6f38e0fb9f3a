//! The number types of a vector's elements, and their little-endian bytes.

use crate::kernels::from_half;

/// The type of each dimension in the bytes that clients send.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Element {
    /// IEEE 754 single precision.
    Float32,
    /// IEEE 754 double precision.
    Float64,
    /// IEEE 754 half precision.
    Float16,
    /// The upper half of a `Float32`.
    BFloat16,
    /// From -128 to 127.
    Int8,
    /// From 0 to 255.
    Uint8,
}

impl Element {
    /// The size of one element.
    pub(crate) const fn bytes(self) -> usize {
        match self {
            Self::Float64 => 8,
            Self::Float32 => 4,
            Self::Float16 | Self::BFloat16 => 2,
            Self::Int8 | Self::Uint8 => 1,
        }
    }

    pub(crate) fn decode(self, bytes: &[u8]) -> Vec<f64> {
        fn all<const N: usize>(bytes: &[u8], one: impl Fn([u8; N]) -> f64) -> Vec<f64> {
            bytes.as_chunks().0.iter().map(|it| one(*it)).collect()
        }
        match self {
            Self::Float32 => all(bytes, |it| f32::from_le_bytes(it).into()),
            Self::Float64 => all(bytes, f64::from_le_bytes),
            Self::Float16 => all(bytes, |it| from_half(u16::from_le_bytes(it)).into()),
            Self::BFloat16 => all(bytes, |[a, b]| f32::from_le_bytes([0, 0, a, b]).into()),
            Self::Int8 => all(bytes, |it| i8::from_le_bytes(it).into()),
            Self::Uint8 => all(bytes, |[it]| it.into()),
        }
    }

    /// Fails with the position of the first number that the type cannot hold.
    pub(crate) fn encode(self, numbers: &[f64]) -> Result<Vec<u8>, usize> {
        let mut bytes = Vec::with_capacity(numbers.len() * self.bytes());
        for (position, number) in numbers.iter().enumerate() {
            let bits = self.bits(*number).ok_or(position)?;
            bytes.extend(bits.to_le_bytes().into_iter().take(self.bytes()));
        }
        Ok(bytes)
    }

    fn bits(self, number: f64) -> Option<u64> {
        match self {
            _ if !number.is_finite() => None,
            Self::Float32 => (number as f32).is_finite().then(|| (number as f32).to_bits().into()),
            Self::Float64 => Some(number.to_bits()),
            Self::Float16 => narrow(number, 10, -14),
            Self::BFloat16 => narrow(number, 7, -126),
            Self::Int8 => (f64::from(number as i8) == number).then_some(number as i64 as u64),
            Self::Uint8 => (f64::from(number as u8) == number).then_some(number as u64),
        }
    }
}

/// Rounds to the nearest float of 16 bits. `None` if that is infinite.
fn narrow(number: f64, fraction_bits: i32, exponent_min: i32) -> Option<u64> {
    let exponent = ((number.abs().to_bits() >> 52) as i32 - 1023).max(exponent_min);
    let significand = (number.abs() * 2f64.powi(fraction_bits - exponent)).round_ties_even();
    // The implicit bit of a normal number carries into the exponent.
    let bits = (((exponent - exponent_min) as u64) << fraction_bits) + significand as u64;
    let infinity = 0x7fff >> fraction_bits << fraction_bits;
    (bits < infinity).then_some(bits | u64::from(number.is_sign_negative()) << 15)
}
