//! GETBIT, SETBIT, BITCOUNT and BITPOS.

use holdfast_store::StringValue;
use holdfast_store::bits::{self};
use holdfast_store::number::parse_i64;

use super::offset;
use crate::commands::parse::{integer, is_keyword};
use crate::commands::{CommandError, Ctx};
use crate::engine::keyspace::access::{CommandResult, DONE};
use crate::engine::keyspace::notify::Class;

/// `SETBIT key offset value`
pub(super) fn setbit(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    const NOT_A_BIT: CommandError = CommandError::new("ERR bit is not an integer or out of range");
    let key = args[1];
    let at = offset(ctx, parse_i64(args[2]))?;
    let on = match parse_i64(args[3]) {
        Some(0) => false,
        Some(1) => true,
        _ => return Err(NOT_A_BIT),
    };
    let len_wanted = (at / 8 + 1) as usize;
    let len = ctx.keys().string(key)?.map_or(0, StringValue::len);
    ctx.reserve_string(key, len, len_wanted)?;
    let mut was = false;
    ctx.keys().change_bytes(key, len_wanted, |bytes| {
        was = bits::set(bytes, at, on);
    })?;
    if len < len_wanted || was != on {
        ctx.changed_by(Class::String, "setbit", key);
    }
    ctx.reply.integer(i64::from(was));
    DONE
}

/// `GETBIT key offset`
pub(super) fn getbit(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let at = offset(ctx, parse_i64(args[2]))?;
    let on = ctx.keys().string(args[1])?.is_some_and(|string| bits::get(&string.text(), at));
    ctx.reply.integer(i64::from(on));
    DONE
}

/// The unit of a range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Unit {
    Byte,
    Bit,
}

impl Unit {
    fn parse(arg: Option<&&[u8]>) -> Result<Self, CommandError> {
        match arg {
            None => Ok(Unit::Byte),
            Some(arg) if is_keyword(arg, "byte") => Ok(Unit::Byte),
            Some(arg) if is_keyword(arg, "bit") => Ok(Unit::Bit),
            Some(_) => Err(CommandError::SYNTAX),
        }
    }

    /// The first and last bit of a range in a string. Negative indexes count from the end. `None`
    /// if the range is empty.
    fn range(self, start: i64, end: i64, bytes: usize) -> Option<(u64, u64)> {
        let size = match self {
            Unit::Byte => bytes as i64,
            Unit::Bit => (bytes as i64).saturating_mul(8),
        };
        let from_start = |index: i64| if index < 0 { (size + index).max(0) } else { index };
        let (start, end) = (from_start(start), from_start(end).min(size - 1));
        if start > end {
            return None;
        }
        let (start, end) = (start as u64, end as u64);
        Some(match self {
            Unit::Byte => (start * 8, end * 8 + 7),
            Unit::Bit => (start, end),
        })
    }
}

/// `[start [end [BYTE | BIT]]]`
fn parse_range(rest: &[&[u8]]) -> Result<(i64, Option<i64>, Unit), CommandError> {
    if rest.len() > 3 {
        return Err(CommandError::SYNTAX);
    }
    let start = rest.first().map_or(Ok(0), |start| integer(start))?;
    let unit = Unit::parse(rest.get(2))?;
    let end = rest.get(1).map(|end| integer(end)).transpose()?;
    Ok((start, end, unit))
}

/// `BITCOUNT key [start [end [BYTE | BIT]]]`
pub(super) fn bitcount(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let (start, end, unit) = parse_range(&args[2..])?;
    let end = end.unwrap_or(-1);
    let (mut keys, reply) = ctx.split();
    let is_reversed = start < 0 && end < 0 && start > end;
    let Some(string) = keys.string(args[1])?.filter(|_| !is_reversed) else {
        reply.integer(0);
        return DONE;
    };
    let text = string.text();
    let range = unit.range(start, end, text.len());
    let count = range.map_or(0, |(first, last)| bits::count(&text, first, last));
    reply.integer(count as i64);
    DONE
}

/// `BITPOS key bit [start [end [BYTE | BIT]]]`
pub(super) fn bitpos(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let wanted = match integer(args[2])? {
        0 => false,
        1 => true,
        _ => return Err(CommandError::new("ERR The bit argument must be 1 or 0.")),
    };
    let (start, end, unit) = parse_range(&args[3..])?;
    let (mut keys, reply) = ctx.split();
    let Some(string) = keys.string(args[1])? else {
        // A missing key is an endless run of clear bits.
        reply.integer(if wanted { -1 } else { 0 });
        return DONE;
    };
    let text = string.text();
    let range = unit.range(start, end.unwrap_or(-1), text.len());
    let found = range.and_then(|(first, last)| bits::position(&text, wanted, first, last));
    let index = match (found, range) {
        (Some(index), _) => index as i64,
        // Without an explicit end, the string counts as padded with clear bits.
        (None, Some((_, last))) if !wanted && end.is_none() => last as i64 + 1,
        (None, _) => -1,
    };
    reply.integer(index);
    DONE
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_count_from_both_ends_and_stay_within_the_string() {
        assert_eq!(Unit::Byte.range(0, -1, 3), Some((0, 23)));
        assert_eq!(Unit::Byte.range(-2, 9, 3), Some((8, 23)));
        assert_eq!(Unit::Bit.range(-3, -2, 1), Some((5, 6)));
        assert_eq!(Unit::Byte.range(2, 1, 3), None);
        assert_eq!(Unit::Byte.range(0, -1, 0), None);
        assert_eq!(Unit::Bit.range(i64::MIN, i64::MAX, 2), Some((0, 15)));
    }
}
