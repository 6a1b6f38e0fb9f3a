//! Reads vectors and numbers from arguments. Redis replicates them as the client wrote them.

use std::ops::RangeInclusive;

use crate::command::{Error, is_keyword};
use crate::double::power;
use crate::integer::parse_i64;

/// Redis has the same limits.
pub(super) const DIMENSIONS_MAX: usize = 1 << 16;
pub(super) const EF_MAX: usize = 1_000_000;

pub(super) const INVALID_VECTOR: Error = Error::new("ERR invalid vector specification");

/// Takes `FP32 blob` or `VALUES count number...` from the front of `rest`.
pub(super) fn take_vector(rest: &mut &[&[u8]], dimensions_max: usize) -> Result<Vec<f32>, Error> {
    let Some([format, first]) = rest.split_off(..2) else { return Err(INVALID_VECTOR) };
    let numbers = match first.as_chunks() {
        (floats, []) if is_keyword(format, "FP32") && floats.len() <= dimensions_max => {
            Some(floats.iter().copied().map(f32::from_le_bytes).collect::<Vec<_>>())
        }
        _ if is_keyword(format, "VALUES") => parse_within(first, 1..=dimensions_max, "")
            .ok()
            .and_then(|count| rest.split_off(..count))
            .and_then(|all| all.iter().map(|arg| Some(parse_double(arg)? as f32)).collect()),
        _ => None,
    };
    numbers.filter(|numbers| !numbers.is_empty()).ok_or(INVALID_VECTOR)
}

/// The integer of the option `name`.
pub(super) fn parse_within(
    arg: &[u8],
    range: RangeInclusive<usize>,
    name: &str,
) -> Result<usize, Error> {
    let number = parse_i64(arg).and_then(|number| usize::try_from(number).ok());
    number.filter(|it| range.contains(it)).ok_or_else(|| Error::text(format!("ERR invalid {name}")))
}

/// It may be infinite, but neither NaN nor so large or small that it is rounded to infinity or 0.
pub(super) fn parse_double(arg: &[u8]) -> Option<f64> {
    let number = parse_like_c(arg).filter(|number| !number.is_nan())?;
    let mantissa = || arg.iter().take_while(|byte| !b"eEpP".contains(byte));
    let is_rounded = (number == 0.0 || number.is_infinite())
        && mantissa().any(|byte| (b'1'..=b'9').contains(byte));
    (!is_rounded).then_some(number)
}

/// A decimal or hexadecimal number, as `strtod` reads it.
pub(super) fn parse_like_c(text: &[u8]) -> Option<f64> {
    let text = std::str::from_utf8(text).ok()?;
    text.parse().ok().or_else(|| {
        let lower = text.to_ascii_lowercase();
        let (sign, rest) = lower.split_once("0x").filter(|it| matches!(it.0, "" | "+" | "-"))?;
        let (digits, exponent) = rest.split_once('p').unwrap_or((rest, "0"));
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        let mut digits = whole.chars().chain(fraction.chars()).map(|digit| digit.to_digit(16));
        let first = f64::from(digits.next()??);
        let mantissa = digits.try_fold(first, |sum, digit| Some(sum * 16.0 + f64::from(digit?)))?;
        let exponent = i64::from(exponent.parse::<i32>().ok()?) - 4 * fraction.len() as i64;
        let scale = power(if exponent < 0 { 0.5 } else { 2.0 }, exponent.abs().min(4096) as u32);
        Some(if sign == "-" { -mantissa } else { mantissa } * scale)
    })
}

/// Redis names these commands in upper case.
pub(super) fn wrong_arity(name: &str) -> Error {
    Error::text(format!("ERR wrong number of arguments for '{name}' command"))
}
