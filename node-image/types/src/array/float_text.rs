//! The elements that Redis holds as doubles, and their texts.
//!
//! Redis keeps an element as a double if printing that double gives the element back, and its RDB
//! form then has only the double.

use holdfast_wire::resp::double;

/// No text that [`format`] produces is longer.
const TEXT_BYTES_MAX: usize = 32;

/// The double that Redis holds instead of this element, if it does.
pub(super) fn parse(text: &[u8]) -> Option<f64> {
    if text.len() > TEXT_BYTES_MAX || !text.contains(&b'.') {
        return None;
    }
    let number: f64 = std::str::from_utf8(text).ok()?.parse().ok()?;
    // Redis needs the two lowest bits for its tag.
    (number.to_bits().trailing_zeros() >= 2 && format(number)?.as_bytes() == text).then_some(number)
}

/// The text of a double. `None` if it would need an exponent: no such element is held as a double.
pub(super) fn format(number: f64) -> Option<String> {
    let text = double::shortest(number);
    if !number.is_finite() || text.contains('e') {
        return None;
    }
    Some(if text.contains('.') { text } else { text + ".0" })
}
