//! Intersection, union and difference of sets.
//!
//! The inputs are read in place, and only the result is allocated. A missing key counts as an empty
//! set, and a key of another type fails the whole command.

use std::collections::HashSet;

use holdfast_store::Value;
use holdfast_store::set::Set;

use crate::commands::parse::{count_from_one, integer_or, is_keyword};
use crate::commands::{CommandError, Ctx};
use crate::engine::dispatch::reserve::ELEMENT_BYTES;
use crate::engine::keyspace::access::{CommandResult, DONE};
use crate::engine::keyspace::memory::account::Reservation;
use crate::engine::keyspace::notify::Class;

type Args<'a> = &'a [&'a [u8]];

/// Whether a difference walks an input of `len` members once, instead of looking up each member of
/// its first input there. With many small inputs those lookups would be quadratic.
pub(in crate::commands) fn is_walked(len: usize, first_len: usize) -> bool {
    // Remembering a member costs about as much as this many lookups.
    const WALK_COST: usize = 4;
    len < first_len / WALK_COST
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Operation {
    Intersection,
    Union,
    Difference,
}

/// The sets stored at these keys, with `None` for a missing key.
pub(super) fn look_up<'a>(
    ctx: &'a mut Ctx<'_>,
    keys: &[&[u8]],
) -> Result<Vec<Option<&'a Set>>, CommandError> {
    // Access each key first, which counts as a use and deletes it if it has expired.
    for key in keys {
        ctx.keys().set_of(key)?;
    }
    let ctx: &'a Ctx<'_> = ctx;
    let sets = keys.iter().map(|key| match ctx.core.store.peek(ctx.db, key, ctx.now_ms) {
        Some(Value::Set(set)) => Some(&**set),
        _ => None,
    });
    Ok(sets.collect())
}

/// Passes each member of the intersection to `show`, until that asks to stop.
fn intersect(sets: &[Option<&Set>], mut show: impl FnMut(&[u8]) -> bool) {
    let Some(mut sets) = sets.iter().copied().collect::<Option<Vec<&Set>>>() else { return };
    // Iterate over the smallest set. The next smallest are the most likely to reject a member.
    sets.sort_by_key(|set| set.len());
    let Some((first, others)) = sets.split_first() else { return };
    for member in first.iter() {
        if others.iter().all(|other| other.contains(&member)) && !show(&member) {
            return;
        }
    }
}

/// Passes at most `limit` members of the difference to `show`.
pub(super) fn subtract(
    sets: &[Option<&Set>],
    limit: usize,
    reservation: &mut Reservation,
    mut show: impl FnMut(&[u8], &mut Reservation) -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    let Some((Some(first), others)) = sets.split_first() else { return Ok(()) };
    // Only lookups can stop at the limit, and a few for each member stay linear.
    let may_stop_early = limit < first.len() && others.len() <= 4;
    let (small, large): (Vec<&Set>, Vec<&Set>) = others
        .iter()
        .flatten()
        .copied()
        .partition(|set| !may_stop_early && is_walked(set.len(), first.len()));
    let mut removed: HashSet<Vec<u8>> = HashSet::new();
    for member in small.iter().flat_map(|set| set.iter()).filter(|member| first.contains(member)) {
        if removed.insert(member.to_vec()) {
            reservation.take(2 * ELEMENT_BYTES + member.len())?;
        }
    }
    let remains =
        |member: &[u8]| !removed.contains(member) && !large.iter().any(|set| set.contains(member));
    let mut members = first.iter().filter(|member| remains(member)).take(limit);
    members.try_for_each(|member| show(&member, reservation))
}

/// The result of an operation on the sets at these keys.
fn combine(
    ctx: &mut Ctx<'_>,
    keys: &[&[u8]],
    operation: Operation,
    reservation: &mut Reservation,
) -> Result<Set, CommandError> {
    let (mut result, limits) = (Set::new(), ctx.keys().limits());
    let sets = look_up(ctx, keys)?;
    let mut add = |member: &[u8], reservation: &mut Reservation| {
        result.insert(member, &limits);
        reservation.build(result.heap_bytes())
    };
    match operation {
        Operation::Intersection => intersect(&sets, |member| add(member, reservation).is_ok()),
        Operation::Union => {
            let mut members = sets.iter().flatten().flat_map(|set| set.iter());
            members.try_for_each(|member| add(&member, reservation))?;
        }
        Operation::Difference => subtract(&sets, usize::MAX, reservation, add)?,
    }
    reservation.build(result.heap_bytes()).map(|()| result)
}

fn reply_with(ctx: &mut Ctx<'_>, args: &[&[u8]], operation: Operation) -> CommandResult {
    let reservation = &mut ctx.reservation();
    let result = combine(ctx, args.get(1..).unwrap_or_default(), operation, reservation)?;
    ctx.reply.set(result.len());
    result.iter().for_each(|member| ctx.reply.bulk(&member));
    DONE
}

fn store(ctx: &mut Ctx<'_>, args: &[&[u8]], operation: Operation) -> CommandResult {
    let (target, reservation) = (args[1], &mut ctx.reservation());
    let result = combine(ctx, args.get(2..).unwrap_or_default(), operation, reservation)?;
    ctx.keep_result(reservation, target, result.heap_bytes())?;
    let len = result.len();
    let mut keys = ctx.keys();
    if keys.put(target, (len > 0).then_some(result)) {
        ctx.changed(target);
        if len > 0 {
            ctx.notify(Class::Set, ctx.command.name, target);
        }
        ctx.notify_if_gone(target);
    }
    ctx.reply.integer(len as i64);
    DONE
}

/// `SINTER key...`
pub(super) fn sinter(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    reply_with(ctx, args, Operation::Intersection)
}

/// `SUNION key...`
pub(super) fn sunion(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    reply_with(ctx, args, Operation::Union)
}

/// `SDIFF key...`
pub(super) fn sdiff(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    reply_with(ctx, args, Operation::Difference)
}

/// `SINTERSTORE target key...`
pub(super) fn sinterstore(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    store(ctx, args, Operation::Intersection)
}

/// `SUNIONSTORE target key...`
pub(super) fn sunionstore(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    store(ctx, args, Operation::Union)
}

/// `SDIFFSTORE target key...`
pub(super) fn sdiffstore(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    store(ctx, args, Operation::Difference)
}

/// The keys and the limit of SINTERCARD and ZINTERCARD: `numkeys key... [LIMIT n]`; a limit of 0
/// is none.
pub(in crate::commands) fn counted_keys<'a>(
    args: &'a [&'a [u8]],
) -> Result<(&'a [&'a [u8]], usize), CommandError> {
    let (keys, mut options) = leading_keys(args)?;
    let mut limit = 0;
    while !options.is_empty() {
        (limit, options) = limit_option(options)?;
    }
    Ok((keys, limit))
}

/// Splits `numkeys key...` from the options after it.
pub(super) fn leading_keys(args: Args<'_>) -> Result<(Args<'_>, Args<'_>), CommandError> {
    let (number, rest) = args.split_first().ok_or(CommandError::SYNTAX)?;
    let number = count_from_one(number, "ERR numkeys should be greater than 0")?;
    rest.split_at_checked(number)
        .ok_or(CommandError::new("ERR Number of keys can't be greater than number of args"))
}

/// Splits `LIMIT n` from the options after it.
pub(super) fn limit_option(options: Args<'_>) -> Result<(usize, Args<'_>), CommandError> {
    const NEGATIVE: &str = "ERR LIMIT can't be negative";
    match options {
        [option, number, rest @ ..] if is_keyword(option, "LIMIT") => {
            let limit = usize::try_from(integer_or(number, NEGATIVE)?);
            Ok((limit.map_err(|_| CommandError::new(NEGATIVE))?, rest))
        }
        _ => Err(CommandError::SYNTAX),
    }
}

/// `SINTERCARD numkeys key... [LIMIT n]`
pub(super) fn sintercard(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let (keys, limit) = counted_keys(args.get(1..).unwrap_or_default())?;
    let sets = look_up(ctx, keys)?;
    let mut count = 0;
    intersect(&sets, |_| {
        count += 1;
        limit == 0 || count < limit
    });
    ctx.reply.integer(count as i64);
    DONE
}
