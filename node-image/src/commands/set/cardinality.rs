//! SUNIONCARD and SDIFFCARD, which count the members of a result without building it.

use holdfast_store::set::Set;
use holdfast_store::{Limits, hyperloglog};

use super::algebra::{leading_keys, limit_option, look_up, subtract};
use crate::commands::parse::is_keyword;
use crate::commands::{CommandError, Ctx};
use crate::engine::keyspace::access::{CommandResult, DONE};
use crate::engine::keyspace::memory::account::Reservation;

/// Beyond this size, additions to a sparse HyperLogLog cost more than its conversion.
const SPARSE_BYTES_MAX: usize = 512;

/// The fewest members between two estimates, each of which reads all registers.
const ESTIMATE_INTERVAL_MIN: usize = 1024;

/// `numkeys key... [APPROX] [LIMIT n]`
struct Request<'a> {
    keys: &'a [&'a [u8]],
    is_approximate: bool,
    /// `usize::MAX` without a limit.
    limit: usize,
}

impl<'a> Request<'a> {
    fn parse(args: &'a [&'a [u8]], may_approximate: bool) -> Result<Self, CommandError> {
        let (keys, mut options) = leading_keys(args.get(1..).unwrap_or_default())?;
        let (mut is_approximate, mut limit) = (false, 0);
        while let Some((option, rest)) = options.split_first() {
            if may_approximate && is_keyword(option, "APPROX") {
                (is_approximate, options) = (true, rest);
            } else {
                (limit, options) = limit_option(options)?;
            }
        }
        Ok(Self { keys, is_approximate, limit: if limit == 0 { usize::MAX } else { limit } })
    }
}

/// Counts the union, at least up to `limit`. Only members that the largest set lacks are copied.
fn count_union(
    mut sets: Vec<&Set>,
    limit: usize,
    limits: &Limits,
    mut reservation: Reservation,
) -> Result<usize, CommandError> {
    sets.sort_by_key(|set| set.len());
    let Some((largest, others)) = sets.split_last() else { return Ok(0) };
    let mut added = Set::new();
    for member in others.iter().flat_map(|set| set.iter()) {
        if largest.len() + added.len() >= limit {
            break;
        }
        if !largest.contains(&member) {
            added.insert(&member, limits);
            reservation.build(added.heap_bytes())?;
        }
    }
    Ok(largest.len() + added.len())
}

/// Estimates the union as PFCOUNT would, at least up to `limit`, in constant memory.
fn estimate_union(sets: &[&Set], limit: usize) -> Result<usize, CommandError> {
    let mut members = sets.iter().flat_map(|set| set.iter()).peekable();
    let (mut registers, mut estimate) = (hyperloglog::new(), 0);
    while estimate < limit && members.peek().is_some() {
        for member in members.by_ref().take((limit - estimate).max(ESTIMATE_INTERVAL_MIN)) {
            hyperloglog::add(&mut registers, &member, SPARSE_BYTES_MAX)?;
        }
        estimate = hyperloglog::cardinality(&registers)? as usize;
    }
    Ok(estimate)
}

/// `SUNIONCARD numkeys key... [APPROX] [LIMIT n]`
pub(super) fn sunioncard(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let Request { keys, is_approximate, limit } = Request::parse(args, true)?;
    let (limits, reservation) = (ctx.keys().limits(), ctx.reservation());
    let sets: Vec<&Set> = look_up(ctx, keys)?.into_iter().flatten().collect();
    let count = if is_approximate {
        estimate_union(&sets, limit)?
    } else {
        count_union(sets, limit, &limits, reservation)?
    };
    ctx.reply.integer(count.min(limit) as i64);
    DONE
}

/// `SDIFFCARD numkeys key... [LIMIT n]`
pub(super) fn sdiffcard(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let Request { keys, limit, .. } = Request::parse(args, false)?;
    let (mut count, reservation) = (0_usize, &mut ctx.reservation());
    subtract(&look_up(ctx, keys)?, limit, reservation, |_, _| {
        count += 1;
        Ok(())
    })?;
    ctx.reply.integer(count as i64);
    DONE
}
