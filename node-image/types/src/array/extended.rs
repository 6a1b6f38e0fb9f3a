//! Numbers with a 64-bit mantissa, like the x86 `long double` in which Redis computes AROP.
//!
//! Clients see 17 digits of a result. With doubles, the sum of 0.1 and 0.2 would not be 0.3, and
//! integers above 2^53 would lose bits. Decimal conversions work with at least 96 bits and do not
//! allocate, because one command converts every element of a range.

use std::cmp::Ordering;

/// A longer text is not a number.
const TEXT_BYTES_MAX: usize = 5 * 1024 - 1;

/// The exponents of the finite numbers other than zero.
const EXPONENTS: std::ops::RangeInclusive<i32> = -16_508..=16_320;

/// The significant digits of a result.
const DIGITS: i32 = 17;

/// `mantissa * 2^exponent`. The mantissa's highest bit is set, except in zero.
#[derive(Debug, Clone, Copy)]
pub(super) struct Extended {
    is_negative: bool,
    exponent: i32,
    mantissa: u64,
}

impl Extended {
    const ZERO: Self = Self { is_negative: false, exponent: -100_000, mantissa: 0 };
    const INFINITY: Self = Self { is_negative: false, exponent: 100_000, mantissa: 1 << 63 };

    /// Reads what C's `strtold` reads, except NaN and numbers out of range.
    pub(super) fn parse(text: &[u8]) -> Option<Self> {
        let (is_negative, digits) = split_sign(text);
        let magnitude = match digits {
            _ if text.len() > TEXT_BYTES_MAX => return None,
            _ if digits.eq_ignore_ascii_case(b"inf") => Self::INFINITY,
            _ if digits.eq_ignore_ascii_case(b"infinity") => Self::INFINITY,
            [b'0', b'x' | b'X', digits @ ..] => Self::parse_digits(digits, 16, b'p')?,
            _ => Self::parse_digits(digits, 10, b'e')?,
        };
        Some(Self { is_negative, ..magnitude })
    }

    /// The same value as a double that is zero or normal.
    pub(super) fn from_double(number: f64) -> Self {
        let bits = number.abs().to_bits();
        let mantissa = if bits == 0 { 0 } else { bits << 11 | 1 << 63 };
        let magnitude = Self::rounded(mantissa.into(), (bits >> 52) as i32 - 1086);
        Self { is_negative: number.is_sign_negative(), ..magnitude }
    }

    /// The sum. `None` for opposite infinities.
    pub(super) fn plus(self, other: Self) -> Option<Self> {
        let (large, small) = if self.size() < other.size() { (other, self) } else { (self, other) };
        let is_difference = large.is_negative != small.is_negative;
        if is_difference && large.size() == small.size() {
            return (!large.is_infinite()).then_some(Self::ZERO);
        }
        let high = u128::from(large.mantissa) << 63;
        let low = shifted(u128::from(small.mantissa) << 63, large.exponent - small.exponent);
        let total = if is_difference { high - low } else { high + low };
        let sum = Self::rounded(total, large.exponent - 63);
        let sum = if sum.exponent > *EXPONENTS.end() { Self::INFINITY } else { sum };
        Some(Self { is_negative: large.is_negative, ..sum })
    }

    /// Both zeros are equal.
    pub(super) fn compare(self, other: Self) -> Ordering {
        let rank = |number: Self| {
            let above_zero = i128::from(number.exponent - Self::ZERO.exponent);
            let size = above_zero << 64 | i128::from(number.mantissa);
            if number.is_negative { -size } else { size }
        };
        rank(self).cmp(&rank(other))
    }

    /// Its whole part, if the number is within the range of an `i64`.
    pub(super) fn truncated(self) -> Option<i64> {
        let shift = u32::try_from(-self.exponent).ok()?;
        let whole = i128::from(self.mantissa.checked_shr(shift).unwrap_or(0));
        let is_just_above_max = !self.is_negative && self.size() == (-1, u64::MAX);
        let whole = if self.is_negative { -whole } else { whole };
        whole.try_into().ok().filter(|_| !is_just_above_max)
    }

    /// As C's `%.17Lg` prints it.
    pub(super) fn text(self) -> String {
        let sign = if self.is_negative { "-" } else { "" };
        if self.is_infinite() || self.mantissa == 0 {
            return format!("{sign}{}", if self.mantissa == 0 { "0" } else { "inf" });
        }
        let digits_at = |magnitude: i32| {
            let (wide, exponent) = scaled(self.mantissa.into(), DIGITS - 1 - magnitude);
            nearest(wide, -(exponent + self.exponent)).to_string()
        };
        // This estimate is right or one too low.
        let mut magnitude =
            (f64::from(self.exponent + 63) * std::f64::consts::LOG10_2).floor() as i32;
        magnitude += i32::from(digits_at(magnitude).len() > DIGITS as usize);
        let (zeros, point, suffix) = match magnitude {
            0..DIGITS => (0, magnitude + 1, String::new()),
            -4..0 => (-magnitude, 1, String::new()),
            _ => (0, 1, format!("e{magnitude:+03}")),
        };
        let mut text = "0".repeat(zeros as usize) + &digits_at(magnitude);
        text.insert(point as usize, '.');
        format!("{sign}{}{suffix}", text.trim_end_matches('0').trim_end_matches('.'))
    }

    fn size(self) -> (i32, u64) {
        (self.exponent, self.mantissa)
    }

    fn is_infinite(self) -> bool {
        self.size() == Self::INFINITY.size()
    }

    /// Reads digits with an optional point, and an optional exponent behind `mark`.
    fn parse_digits(text: &[u8], radix: u32, mark: u8) -> Option<Self> {
        let mut parts = text.splitn(2, |byte| byte.eq_ignore_ascii_case(&mark));
        let mut halves = parts.next()?.splitn(2, |byte| *byte == b'.');
        let (whole, fraction) = (halves.next()?, halves.next().unwrap_or_default());
        if whole.is_empty() && fraction.is_empty() {
            return None;
        }
        let (mut wide, mut shift) = (0_u128, -(fraction.len() as i32));
        for byte in whole.iter().chain(fraction) {
            let digit = char::from(*byte).to_digit(radix)?;
            if wide.leading_zeros() >= 4 {
                wide = wide * u128::from(radix) + u128::from(digit);
            } else {
                wide |= u128::from(digit != 0);
                shift += 1;
            }
        }
        let power = parts.next().map_or(Some(0), parse_power)?;
        let (wide, exponent) = match radix {
            _ if wide == 0 => return Some(Self::ZERO),
            16 => (wide, power + 4 * shift),
            // Far out of range, and slow to compute.
            _ if (power + shift).abs() > 5000 => return None,
            _ => scaled(wide, power + shift),
        };
        Some(Self::rounded(wide, exponent)).filter(|number| EXPONENTS.contains(&number.exponent))
    }

    /// The number that is nearest to `wide * 2^exponent`.
    fn rounded(wide: u128, exponent: i32) -> Self {
        if wide == 0 {
            return Self::ZERO;
        }
        let zeros = wide.leading_zeros() as i32;
        let mantissa = nearest(wide << zeros, 64);
        let carry = (mantissa >> 64) as i32;
        let exponent = exponent + 64 - zeros + carry;
        Self { is_negative: false, exponent, mantissa: (mantissa >> carry) as u64 }
    }
}

fn split_sign(text: &[u8]) -> (bool, &[u8]) {
    match text {
        [sign @ (b'-' | b'+'), rest @ ..] => (*sign == b'-', rest),
        _ => (false, text),
    }
}

/// Reads an exponent. It saturates far outside the range of the format.
fn parse_power(text: &[u8]) -> Option<i32> {
    let (is_negative, digits) = split_sign(text);
    let power = digits.iter().try_fold(0, |power, byte| {
        Some((power * 10 + char::from(*byte).to_digit(10)? as i32).min(1_000_000))
    })?;
    (!digits.is_empty()).then_some(if is_negative { -power } else { power })
}

/// `wide * 10^power` as a mantissa and a binary exponent. `wide` must not be 0.
fn scaled(mut wide: u128, power: i32) -> (u128, i32) {
    let (mut exponent, mut fives) = (power, power.unsigned_abs());
    while fives > 0 {
        // 5^13 has 31 bits.
        let (step, zeros) = (fives.min(13), wide.leading_zeros() as i32);
        let factor = 5_u128.pow(step);
        (wide, exponent, fives) = (wide << zeros, exponent - zeros, fives - step);
        if power > 0 {
            (wide, exponent) = (shifted(wide, 31) * factor, exponent + 31);
        } else {
            wide = (wide / factor) | u128::from(!wide.is_multiple_of(factor));
        }
    }
    (wide, exponent)
}

/// Shifts right. Lost bits set the lowest bit, so that rounding does not mistake them for a tie.
fn shifted(wide: u128, bits: i32) -> u128 {
    let kept = wide.checked_shr(bits as u32).unwrap_or(0);
    kept | u128::from(wide != 0 && wide.trailing_zeros() < bits as u32)
}

/// `wide / 2^bits`, rounded to the nearest integer, and at a tie to the even one.
fn nearest(wide: u128, bits: i32) -> u128 {
    if bits < 2 {
        return nearest(wide << (2 - bits), 2);
    }
    let quarters = shifted(wide, bits - 2);
    (quarters + 1 + (quarters >> 2 & 1)) >> 2
}
