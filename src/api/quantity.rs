//! Kubernetes quantities: `500m`, `1.5`, `4Gi`, `2e3`.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

/// A value that may be written as a number or as a text. Kubernetes' own `IntOrString` has 32 bits,
/// too few for bytes, and its API server takes 64.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(untagged, expecting = "expected a whole number or a text")]
pub enum Amount {
    /// `4294967296`.
    Number(i64),
    /// `4Gi`.
    Text(String),
}

impl JsonSchema for Amount {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Amount".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({"x-kubernetes-int-or-string": true})
    }
}

/// An amount as a text.
pub(crate) fn text_of(value: &Amount) -> String {
    match value {
        Amount::Number(number) => number.to_string(),
        Amount::Text(text) => text.clone(),
    }
}

/// The amount in whole units, rounded up; `None` when the text is no quantity or is negative.
pub fn bytes(text: &str) -> Option<u64> {
    let thousandths = thousandths(text)?;
    u64::try_from(thousandths.checked_add(999)? / 1000).ok()
}

/// Bytes as people write them: in the largest binary unit that leaves no rest.
pub(crate) fn of_bytes(bytes: u64) -> String {
    let units = [("Ti", 40), ("Gi", 30), ("Mi", 20), ("Ki", 10)];
    let fits = units.into_iter().find(|(_, power)| bytes > 0 && bytes.trailing_zeros() >= *power);
    match fits {
        Some((unit, power)) => format!("{}{unit}", bytes >> power),
        None => bytes.to_string(),
    }
}

/// The amount in thousandths; `None` when the text is no quantity or is negative.
pub(crate) fn thousandths(text: &str) -> Option<u128> {
    let digits_end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (number, suffix) = text.split_at(digits_end);
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if whole.is_empty() && fraction.is_empty() {
        return None;
    }
    let (factor, divisor) = scale(suffix)?;
    let mut digits: u128 = 0;
    for digit in whole.chars().chain(fraction.chars()) {
        digits = digits.checked_mul(10)?.checked_add(u128::from(digit.to_digit(10)?))?;
    }
    let fraction_scale = 10_u128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    let divisor = divisor.checked_mul(fraction_scale)?;
    Some(digits.checked_mul(1000)?.checked_mul(factor)?.div_ceil(divisor))
}

/// The suffix as factor and divisor.
fn scale(suffix: &str) -> Option<(u128, u128)> {
    let binary = |power: u32| Some((1024_u128.pow(power), 1));
    let decimal = |power: u32| Some((1000_u128.pow(power), 1));
    match suffix {
        "" => Some((1, 1)),
        "n" => Some((1, 1_000_000_000)),
        "u" => Some((1, 1_000_000)),
        "m" => Some((1, 1000)),
        "k" => decimal(1),
        "M" => decimal(2),
        "G" => decimal(3),
        "T" => decimal(4),
        "P" => decimal(5),
        "E" => decimal(6),
        "Ki" => binary(1),
        "Mi" => binary(2),
        "Gi" => binary(3),
        "Ti" => binary(4),
        "Pi" => binary(5),
        "Ei" => binary(6),
        _ => {
            let exponent: i32 = suffix.strip_prefix(['e', 'E'])?.parse().ok()?;
            let power = 10_u128.checked_pow(exponent.unsigned_abs())?;
            Some(if exponent < 0 { (1, power) } else { (power, 1) })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_every_suffix_of_kubernetes() {
        for (text, expected) in [
            ("1", 1000),
            ("500m", 500),
            ("1.5", 1500),
            ("0.1", 100),
            ("2k", 2_000_000),
            ("1Ki", 1_024_000),
            ("1.5Gi", 1_610_612_736_000),
            ("2e3", 2_000_000),
            ("5e-1", 500),
            ("100u", 1),
        ] {
            assert_eq!(thousandths(text), Some(expected), "{text}");
        }
    }

    #[test]
    fn bytes_are_written_as_people_do() {
        for (count, written) in [(0, "0"), (1000, "1000"), (3 << 29, "1536Mi"), (20 << 30, "20Gi")]
        {
            assert_eq!(of_bytes(count), written);
            assert_eq!(bytes(written), Some(count));
        }
    }

    #[test]
    fn refuses_what_is_no_quantity() {
        for text in ["", "Gi", "-1", "1 Gi", "1gi", "1.2.3", "e3", "1e99", "."] {
            assert_eq!(thousandths(text), None, "{text}");
        }
    }
}
