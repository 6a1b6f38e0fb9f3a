//! Reads the four RDB encodings of sorted sets.
//!
//! ```text
//!   3   member, score as text behind its length (253 nan, 254 inf, 255 -inf)
//!   5   member, score as eight bytes
//!   12  a ziplist, 17 a listpack: member and score in turn, as text or integers
//! ```
//!
//! The order of members in the file is not trusted: the value sorts them again.

use super::Problem;
use super::chunks::Bytes;
use super::cursor::{Cursor, Stop, damaged};
use crate::limits::Limits;
use crate::sorted_set::SortedSet;
use crate::value::Value;

/// Reads a score stored as text with a one-byte length.
pub(super) fn score_of_text(cursor: &mut Cursor<'_>) -> Result<f64, Stop> {
    match cursor.byte()? {
        253 => Ok(f64::NAN),
        254 => Ok(f64::INFINITY),
        255 => Ok(f64::NEG_INFINITY),
        length => parse(cursor.take(u64::from(length))?),
    }
}

fn parse(text: &[u8]) -> Result<f64, Stop> {
    match std::str::from_utf8(text).ok().and_then(|text| text.parse().ok()) {
        Some(score) => Ok(score),
        None => damaged("a score is not a number"),
    }
}

/// Adds a member that must be new, with a score that must be a number.
pub(super) fn add(
    set: &mut SortedSet,
    member: &[u8],
    score: f64,
    limits: &Limits,
) -> Result<(), Stop> {
    if score.is_nan() {
        return damaged("a score is not a number");
    }
    match set.set(member, score, limits) {
        None => Ok(()),
        Some(_) => damaged("duplicate sorted set member"),
    }
}

/// Builds a sorted set from alternating members and scores.
pub(super) fn from_block(elements: &[Bytes<'_>], limits: &Limits) -> Result<Value, Stop> {
    if elements.is_empty() {
        return Err(Stop::Bad(Problem::Empty));
    }
    let (pairs, rest) = elements.as_chunks::<2>();
    if !rest.is_empty() {
        return damaged("a sorted set has a member without a score");
    }
    let mut set = SortedSet::new();
    for [member, score] in pairs {
        add(&mut set, member, parse(score)?, limits)?;
    }
    Ok(set.into())
}
