//! The text of a double in Redis since 7.2 and in Valkey: in replies, and in a script's arguments.
//!
//! Both print with Grisu2 (Loitsch, "Printing Floating-Point Numbers Quickly and Accurately with
//! Integers"), which for a few doubles gives other digits than the standard library. A script can
//! make such a text a key or a member, so finding imported data takes the same algorithm.

/// Whole numbers up to this size are printed with all their digits.
const WHOLE_MAX: f64 = (1_u64 << 62) as f64;

/// The exponent of the first of [`POWERS`].
const POWER_MIN: i32 = -348;

/// Every eighth power of ten, as a rounded mantissa and a binary exponent.
#[allow(clippy::indexing_slicing, reason = "it is evaluated by the compiler")]
static POWERS: [(u64, i32); 87] = {
    let (mut powers, mut at) = ([(0, 0); 87], 0);
    while at < powers.len() {
        powers[at] = power_of_ten(POWER_MIN + 8 * at as i32);
        at += 1;
    }
    powers
};

/// The value as an integer, if it is printed as one. Not -0, whose sign would be lost.
pub fn whole(value: f64) -> Option<i64> {
    let whole = value as i64;
    (value.abs() <= WHOLE_MAX && (whole as f64).to_bits() == value.to_bits()).then_some(whole)
}

/// A short text that reads back as the same double, such as `19.99`, `1e+19` or `-inf`.
pub fn shortest(value: f64) -> String {
    if let Some(whole) = whole(value) {
        return whole.to_string();
    } else if value.is_nan() {
        return "nan".to_owned();
    } else if value.is_infinite() || value == 0.0 {
        return value.to_string();
    }
    let (digits, power) = grisu2(value.abs());
    let mut text = digits.to_string();
    let (magnitude, zeros) = (power + text.len() as i32 - 1, power.unsigned_abs() as usize);
    if (0..8).contains(&power) {
        text.push_str(&"0".repeat(zeros));
    } else if power < 0 && (power > -7 || magnitude.abs() < 4) {
        text.insert_str(0, &"0".repeat((zeros + 1).saturating_sub(text.len())));
        text.insert(text.len() - zeros, '.');
    } else {
        if text.len() > 1 {
            text.insert(1, '.');
        }
        text = format!("{text}e{magnitude:+}");
    }
    if value < 0.0 {
        text.insert(0, '-');
    }
    text
}

/// Digits and a power of ten whose product reads back as this positive, finite double.
fn grisu2(number: f64) -> (u128, i32) {
    let (fraction, biased) = (number.to_bits() & ((1 << 52) - 1), (number.to_bits() >> 52) as i32);
    let significand = if biased == 0 { fraction } else { fraction | 1 << 52 };
    let shift = significand.leading_zeros();
    let (mantissa, exponent) = (significand << shift, biased.max(1) - 1075 - shift as i32);
    let gap = 1 << (shift - 1);
    // The lowest of the powers 10^(8n + 4) that leaves at most 60 bits behind the binary point.
    let lowest = (f64::from(-61 - exponent) * std::f64::consts::LOG10_2).ceil() as i32;
    let scale = lowest + (4 - lowest).rem_euclid(8);
    let (factor, factor_exponent) =
        POWERS.get(((scale - POWER_MIN) / 8) as usize).copied().unwrap_or_default();
    let scaled = |mantissa: u64| (u128::from(mantissa) * u128::from(factor) + (1 << 63)) >> 64;
    let one = 1_u128 << -(exponent + factor_exponent + 64);
    // Everything between the midpoints to the neighbouring doubles reads back as this one.
    let upper = scaled(mantissa + gap) - 1;
    let lower = scaled(mantissa - if fraction == 0 { gap / 2 } else { gap }) + 1;
    let (mut rest, mut width, mut excess) = (upper, upper - lower, upper - scaled(mantissa));
    let (mut digits, mut unit, mut power) = (0, one * 1_000_000_000, 9);
    loop {
        digits = digits * 10 + rest / unit;
        rest %= unit;
        if rest < width || (rest == width && power >= 0) {
            break;
        }
        if unit > one {
            unit /= 10;
        } else {
            (rest, width, excess) = (rest * 10, width * 10, excess * 10);
        }
        power -= 1;
    }
    while rest + unit <= width && 2 * rest + unit < 2 * excess {
        digits -= 1;
        rest += unit;
    }
    (digits, power - scale)
}

const fn power_of_ten(mut power: i32) -> (u64, i32) {
    let (mut wide, mut exponent) = (1_u128 << 127, -127);
    while power != 0 {
        (wide, exponent) =
            if power > 0 { ((wide >> 4) * 10, exponent + 4) } else { (wide / 10, exponent) };
        (wide, exponent) = (wide << wide.leading_zeros(), exponent - wide.leading_zeros() as i32);
        power -= power.signum();
    }
    (((wide + (1 << 63)) >> 64) as u64, exponent + 64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_the_notation_of_redis_8() {
        let texts = "0 -0 3 19.99 -10.5 0.000001 1e-7 0.0012345678 1.2345678e-4 5e-324 1e+19 \
                     1000000000000000000 9223372036854776000 1.23451234567e+4 \
                     1.7976931348623157e+308 inf -inf nan";
        for text in texts.split(' ') {
            assert_eq!(shortest(text.parse().unwrap()), text);
        }
    }

    #[test]
    fn doubles_of_every_exponent_read_back() {
        for exponent in 0..2047_u64 {
            let mixed = exponent.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 12;
            for fraction in [0, 1, 1 << (exponent % 52), mixed, (1 << 52) - 1] {
                let value = f64::from_bits(exponent << 52 | fraction);
                assert_eq!(shortest(value).parse(), Ok(value));
            }
        }
    }
}
