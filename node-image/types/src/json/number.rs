//! Numbers: their printed form, their arithmetic, and the narrower floats of `FPHA`.
//!
//! A document keeps a number as the text that Redis prints for it, or in a form that stands for
//! that text. It gives the same number when it is read, so a reloaded document computes the same.

use std::cmp::Ordering;
use std::io::Write;

use super::binary::Binary;
use super::packed::{self, Kind};
use super::value::{Json, Value};
use crate::command::is_keyword;
use crate::integer::parse_i64;

/// No number has a longer text.
pub(super) const TEXT_BYTES_MAX: usize = 24;

/// A finite number. An integer above `i64::MAX` computes as a float, as in Redis.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Number {
    Integer(i64),
    Float(f64),
}

impl Number {
    pub(crate) fn of(json: Json<'_>) -> Option<Self> {
        let float = || str::from_utf8(json.scalar()).ok()?.parse().ok().map(Self::Float);
        match json.kind() {
            Kind::Integer => parse_i64(json.scalar()).map(Self::Integer).or_else(float),
            Kind::Float if let Some(binary) = Binary::of(json.scalar()) => {
                binary.to_f64().map(Self::Float)
            }
            Kind::Float => float(),
            _ => None,
        }
    }

    pub(crate) fn to_f64(self) -> f64 {
        match self {
            Self::Integer(number) => number as f64,
            Self::Float(number) => number,
        }
    }

    pub(super) fn compare(self, other: Self) -> Option<Ordering> {
        match (self, other) {
            (Self::Integer(a), Self::Integer(b)) => Some(a.cmp(&b)),
            _ => self.to_f64().partial_cmp(&other.to_f64()),
        }
    }

    pub(super) fn to_value(self) -> Value {
        match self {
            Self::Integer(number) => Value::plain(Kind::Integer, number.to_string().as_bytes()),
            Self::Float(number) => Value::pack(|out| put_float(out, number)),
        }
    }
}

/// Packs a finite float with the fewest digits that identify it.
pub(super) fn put_float(out: &mut Vec<u8>, number: f64) {
    let mut buffer = [0; TEXT_BYTES_MAX];
    let mut rest = &mut buffer[..];
    // The buffer is large enough, so this cannot fail.
    let _ = if number != 0.0 && !(1e-5..1e16).contains(&number.abs()) {
        write!(rest, "{number:e}")
    } else if number.fract() == 0.0 {
        write!(rest, "{number}.0")
    } else {
        write!(rest, "{number}")
    };
    let len = TEXT_BYTES_MAX - rest.len();
    packed::put_plain(out, Kind::Float, buffer.split_at(len).0);
}

/// Whether `FPHA` stores `decimal` here for a number that Redis saves as `exact`.
pub(super) fn is_narrowed(exact: f64, decimal: f64) -> bool {
    let mut all = [b"FP32", b"FP16", b"BF16"].into_iter().filter_map(|it| Precision::parse(it));
    all.any(|it| it.round(decimal) == Some(exact) && it.narrow(exact) == Some(decimal))
}

/// A binary floating point type.
#[derive(Debug, Clone, Copy)]
pub(super) struct Precision {
    /// As errors name it.
    pub(super) name: &'static str,
    fraction_bits: i32,
    exponent_max: i32,
}

impl Precision {
    pub(super) fn parse(arg: &[u8]) -> Option<Self> {
        let all = [
            ("FP16", "F16", 10, 15),
            ("BF16", "BF16", 7, 127),
            ("FP32", "F32", 23, 127),
            ("FP64", "F64", 52, 1023),
        ];
        let (_, name, fraction_bits, exponent_max) =
            all.into_iter().find(|one| is_keyword(arg, one.0))?;
        Some(Self { name, fraction_bits, exponent_max })
    }

    /// The shortest decimal that rounds to the same value of this type. `None` if it overflows.
    pub(super) fn narrow(self, number: f64) -> Option<f64> {
        match self.fraction_bits {
            52 => Some(number),
            23 => format!("{:e}", self.round(number)? as f32).parse().ok(),
            _ => {
                let rounded = self.round(number)?;
                let decimals = (0..17).filter_map(|n| format!("{rounded:.n$e}").parse().ok());
                decimals.into_iter().find(|decimal| self.round(*decimal) == Some(rounded))
            }
        }
    }

    fn round(self, number: f64) -> Option<f64> {
        let power = |exponent: i32| f64::from_bits(((exponent + 1023) as u64) << 52);
        let exponent = (number.abs().to_bits() >> 52) as i32 - 1023;
        let unit = power(exponent.max(1 - self.exponent_max) - self.fraction_bits);
        let rounded = (number / unit).round_ties_even() * unit;
        (rounded.abs() < power(self.exponent_max + 1)).then_some(rounded)
    }
}
