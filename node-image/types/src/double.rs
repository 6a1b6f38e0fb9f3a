//! Doubles that are the same on every node: logarithms and powers.

use std::f64::consts::{LN_2, SQRT_2};

/// The natural logarithm of a positive, normal number.
///
/// The last bit of `f64::ln` depends on the platform, so a replica on another architecture could
/// diverge. This uses only operations whose result IEEE 754 defines.
pub(crate) fn ln(number: f64) -> f64 {
    let bits = number.to_bits();
    let mut exponent = (bits >> 52) as f64 - 1023.0;
    let mut mantissa = f64::from_bits(bits & ((1 << 52) - 1) | 1f64.to_bits());
    if mantissa > SQRT_2 {
        (mantissa, exponent) = (mantissa / 2.0, exponent + 1.0);
    }
    // ln m = 2 (s + s^3 / 3 + s^5 / 5 + ...), and each term adds five bits.
    let s = (mantissa - 1.0) / (mantissa + 1.0);
    let series = (0..11).rev().fold(0.0, |sum, term| sum * s * s + 1.0 / f64::from(2 * term + 1));
    exponent * LN_2 + 2.0 * s * series
}

/// A power by repeated squaring, as in Valkey. `f64::powi` may round differently on each platform.
pub(crate) fn power(mut base: f64, mut exponent: u32) -> f64 {
    let mut result = 1.0;
    while exponent > 0 {
        if exponent & 1 == 1 {
            result *= base;
        }
        (base, exponent) = (base * base, exponent >> 1);
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_logarithm_is_as_precise_as_the_platforms() {
        assert_eq!(ln(1.0), 0.0);
        for number in (1..3000).map(f64::from).flat_map(|n| [n, 1.0 / n, 1.0 - 1e-9 * n, n * 1e15])
        {
            assert!((ln(number) - number.ln()).abs() <= number.ln().abs() * 1e-15, "{number}");
        }
    }
}
