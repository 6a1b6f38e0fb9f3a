//! The cursors of SCAN, HSCAN, SSCAN and ZSCAN.
//!
//! A position in a hash table is valid on every node with the same hash seed, whatever the size of
//! its table. The nodes of an operator's cluster share their seed. For other nodes, the low bits of
//! a cursor identify the seed, and a foreign cursor starts over. The scan then repeats elements,
//! which clients must tolerate anyway, but misses none.

use holdfast_store::number::parse_u64;
use siphasher::sip::SipHasher13;

use super::CommandError;
use crate::engine::core::Core;
use crate::engine::gateway::admission::{CURSOR_TAG_BITS, cursor_slot};

/// Two seeds have the same tag with a chance of 1 in 65,536. More bits would take the cursors of
/// large slots beyond 2^53, where JavaScript clients round them.
const TAG_BITS: u32 = CURSOR_TAG_BITS;

/// Identifies the order of this node's hash tables, without revealing the seed.
pub(super) fn order(core: &Core) -> u32 {
    (SipHasher13::new_with_key(&core.store.config().seed.0).hash(b"") >> 32) as u32
}

fn tag(core: &Core) -> u64 {
    u64::from(order(core)) % (1 << TAG_BITS)
}

/// The position at which a client's cursor continues.
pub(super) fn parse(core: &Core, arg: &[u8]) -> Result<u64, CommandError> {
    let cursor = number(arg)?;
    Ok(if cursor % (1 << TAG_BITS) == tag(core) { cursor >> TAG_BITS } else { 0 })
}

/// The same for a scan of all shards, in which a foreign cursor starts over only in its slot.
pub(super) fn parse_in_slot(core: &Core, arg: &[u8]) -> Result<u64, CommandError> {
    Ok(parse(core, arg)?.max(cursor_slot(number(arg)?).0.into()))
}

/// The cursor for a position. The end is 0.
pub(super) fn at(core: &Core, position: u64) -> u64 {
    if position == 0 { 0 } else { position << TAG_BITS | tag(core) }
}

/// Parses a cursor as the C library does: an empty string is 0, and a sign is allowed.
fn number(arg: &[u8]) -> Result<u64, CommandError> {
    let (negative, digits) = match arg {
        [b'-', rest @ ..] => (true, rest),
        [b'+', rest @ ..] => (false, rest),
        _ => (false, arg),
    };
    let zeros = digits.iter().take_while(|byte| **byte == b'0').count();
    let number = match digits.get(zeros..).unwrap_or_default() {
        b"" if arg.is_empty() || zeros > 0 => Some(0),
        significant => parse_u64(significant),
    };
    let number = number.ok_or(CommandError::new("ERR invalid cursor"))?;
    Ok(if negative { number.wrapping_neg() } else { number })
}
