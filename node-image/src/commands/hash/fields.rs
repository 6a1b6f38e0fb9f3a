//! Parses the `FIELDS numfields field...` arguments of the field expiry commands.

use holdfast_store::number::parse_i64;

use crate::commands::parse::{integer, is_keyword};
use crate::commands::{CommandError, Ctx};
use crate::engine::replication::features::Feature;

/// The error when `numfields` does not match the number of fields.
pub(super) const NOT_AS_MANY: CommandError = CommandError::new(
    "ERR numfields should be greater than 0 and match the provided number of fields",
);

/// The fields of a request with FIELDS at a fixed position. Returns the error `unequal` if their
/// number does not match.
pub(super) fn at<'a>(
    args: &'a [&'a [u8]],
    index: usize,
    unequal: CommandError,
) -> Result<&'a [&'a [u8]], CommandError> {
    if !args.get(index).is_some_and(|option| is_keyword(option, "FIELDS")) {
        return Err(CommandError::SYNTAX);
    }
    behind(args, index, 1, unequal)
}

/// The options that may follow the fields.
const OPTIONS: [&str; 12] =
    ["NX", "XX", "GT", "LT", "FNX", "FXX", "EX", "PX", "EXAT", "PXAT", "KEEPTTL", "PERSIST"];

/// Divides the arguments from `from` on into options, which `parse` reads, and fields of `width`
/// arguments each. As in Redis 8, options may also follow the fields.
pub(super) fn with_options<'a, O>(
    ctx: &mut Ctx<'_>,
    args: &'a [&'a [u8]],
    (from, width): (usize, usize),
    parse: impl FnOnce(&[&'a [u8]]) -> Result<O, CommandError>,
) -> Result<(O, &'a [&'a [u8]]), CommandError> {
    let index = find(args, from)?;
    let count = parse_i64(args[index + 1]).and_then(|count| usize::try_from(count).ok());
    let end = count.map(|count| count.saturating_mul(width).saturating_add(index + 2));
    let is_option = |arg: &&[u8]| OPTIONS.iter().any(|option| is_keyword(arg, option));
    let Some(end) = end.filter(|end| args.get(*end).is_some_and(is_option)) else {
        return Ok((parse(&args[from..index])?, behind(args, index, width, NOT_AS_MANY)?));
    };
    ctx.request_needs(Feature::Redis8);
    let options = parse(&[&args[from..index], &args[end..]].concat())?;
    Ok((options, behind(&args[..end], index, width, NOT_AS_MANY)?))
}

/// The position of FIELDS, searched from `from`. At least a count and a field must follow it.
fn find(args: &[&[u8]], from: usize) -> Result<usize, CommandError> {
    let end = args.len().saturating_sub(2);
    let index = (from..end).find(|index| args.get(*index).is_some_and(|a| is_keyword(a, "FIELDS")));
    index.ok_or(NOT_AS_MANY)
}

/// The arguments after FIELDS and its count, `width` for each field.
fn behind<'a>(
    args: &'a [&'a [u8]],
    index: usize,
    width: usize,
    unequal: CommandError,
) -> Result<&'a [&'a [u8]], CommandError> {
    let count = integer(args.get(index + 1).ok_or(CommandError::SYNTAX)?)?;
    let fields = args.get(index + 2..).unwrap_or_default();
    let said = usize::try_from(count).ok().and_then(|count| count.checked_mul(width));
    if count < 1 || said != Some(fields.len()) {
        return Err(unequal);
    }
    Ok(fields)
}
