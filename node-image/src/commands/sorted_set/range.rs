//! Commands that return, count, store or remove a range of ranks, scores or names.

use holdfast_store::sorted_set::SortedSet;

use super::bounds::{By, Part, Range};
use super::read::{open, write};
use crate::commands::parse::{integer, is_keyword};
use crate::commands::{CommandError, Ctx};
use crate::engine::keyspace::access::{CommandResult, DONE, Missing};
use crate::engine::keyspace::memory::account::Reservation;
use crate::engine::keyspace::notify::Class;

/// The options that a command accepts, and its defaults.
#[derive(Debug, Clone, Copy)]
struct Dialect {
    by: By,
    backwards: bool,
    /// Whether BYSCORE, BYLEX and REV are accepted.
    chooses: bool,
    /// Whether WITHSCORES is accepted.
    gives_scores: bool,
}

impl Dialect {
    const fn fixed(by: By, backwards: bool) -> Self {
        Self { by, backwards, chooses: false, gives_scores: true }
    }
}

#[derive(Debug)]
struct Query<'a> {
    range: Range<'a>,
    backwards: bool,
    with_scores: bool,
    limit: Option<(i64, i64)>,
}

impl<'a> Query<'a> {
    /// `min max [BYSCORE|BYLEX] [REV] [LIMIT offset count] [WITHSCORES]`
    fn parse(args: &[&'a [u8]], dialect: Dialect) -> Result<Self, CommandError> {
        let Dialect { mut by, mut backwards, chooses, gives_scores } = dialect;
        let (mut with_scores, mut limit) = (false, None);
        let mut options = args.iter().skip(2);
        while let Some(arg) = options.next() {
            if gives_scores && is_keyword(arg, "WITHSCORES") {
                with_scores = true;
            } else if is_keyword(arg, "LIMIT") {
                let offset = integer(options.next().ok_or(CommandError::SYNTAX)?);
                let count = options.next().ok_or(CommandError::SYNTAX)?;
                limit = Some((offset?, integer(count)?));
            } else if chooses && !backwards && is_keyword(arg, "REV") {
                backwards = true;
            } else if chooses && by == By::Rank && is_keyword(arg, "BYLEX") {
                by = By::Name;
            } else if chooses && by == By::Rank && is_keyword(arg, "BYSCORE") {
                by = By::Score;
            } else {
                return Err(CommandError::SYNTAX);
            }
        }
        if by == By::Rank && limit.is_some_and(|(_, count)| count != -1) {
            return Err(CommandError::new(
                "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or \
                 BYLEX",
            ));
        }
        if with_scores && by == By::Name {
            return Err(CommandError::new(
                "ERR syntax error, WITHSCORES not supported in combination with BYLEX",
            ));
        }
        let (min, max) = match args {
            [min, max, ..] if backwards && by != By::Rank => (max, min),
            [min, max, ..] => (min, max),
            _ => return Err(CommandError::SYNTAX),
        };
        let limit = limit.filter(|_| by != By::Rank);
        Ok(Self { range: Range::parse(by, min, max)?, backwards, with_scores, limit })
    }

    /// The selected part of a sorted set, after LIMIT.
    fn part(&self, set: &SortedSet) -> Part {
        let (start, len) = self.range.part(set, self.backwards);
        let Some((offset, count)) = self.limit else { return (start, len) };
        let offset = usize::try_from(offset).unwrap_or(len).min(len);
        let count = usize::try_from(count).unwrap_or(len).min(len - offset);
        // LIMIT counts from where the reply begins.
        (if self.backwards { start + len - offset - count } else { start + offset }, count)
    }
}

fn reply_with(ctx: &mut Ctx<'_>, args: &[&[u8]], dialect: Dialect) -> CommandResult {
    let query = Query::parse(args.get(2..).unwrap_or_default(), dialect)?;
    let (mut keys, reply) = ctx.split();
    let Some(set) = keys.sorted_set(args[1])? else {
        reply.array(0);
        return DONE;
    };
    let (start, count) = query.part(set);
    open(reply, count, query.with_scores);
    let mut members = set.range(start, count);
    for _ in 0..count {
        let next = if query.backwards { members.next_back() } else { members.next() };
        if let Some((member, score)) = next {
            write(reply, &member, score, query.with_scores);
        }
    }
    DONE
}

/// `ZRANGE key min max [BYSCORE|BYLEX] [REV] [LIMIT offset count] [WITHSCORES]`
pub(super) fn zrange(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let dialect = Dialect { chooses: true, ..Dialect::fixed(By::Rank, false) };
    reply_with(ctx, args, dialect)
}

/// `ZREVRANGE key start stop [WITHSCORES]`
pub(super) fn zrevrange(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    reply_with(ctx, args, Dialect::fixed(By::Rank, true))
}

/// `ZRANGEBYSCORE key min max [WITHSCORES] [LIMIT offset count]`
pub(super) fn zrangebyscore(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    reply_with(ctx, args, Dialect::fixed(By::Score, false))
}

/// `ZREVRANGEBYSCORE key max min [WITHSCORES] [LIMIT offset count]`
pub(super) fn zrevrangebyscore(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    reply_with(ctx, args, Dialect::fixed(By::Score, true))
}

/// `ZRANGEBYLEX key min max [LIMIT offset count]`
pub(super) fn zrangebylex(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    reply_with(ctx, args, Dialect::fixed(By::Name, false))
}

/// `ZREVRANGEBYLEX key max min [LIMIT offset count]`
pub(super) fn zrevrangebylex(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    reply_with(ctx, args, Dialect::fixed(By::Name, true))
}

/// `ZRANGESTORE target source min max [BYSCORE|BYLEX] [REV] [LIMIT offset count]`
pub(super) fn zrangestore(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let dialect = Dialect { chooses: true, gives_scores: false, ..Dialect::fixed(By::Rank, false) };
    let query = Query::parse(args.get(3..).unwrap_or_default(), dialect)?;
    let mut reservation = ctx.reservation();
    let mut keys = ctx.keys();
    let limits = keys.limits();
    let mut result = SortedSet::new();
    if let Some(set) = keys.sorted_set(args[2])? {
        let (start, count) = query.part(set);
        for (member, score) in set.range(start, count) {
            result.set(&member, score, &limits);
            reservation.build(result.heap_bytes())?;
        }
    }
    store(ctx, (args[1], ctx.command.name), result, reservation)
}

/// Stores a result, overwriting the key with this event, and replies with its size. An empty result
/// deletes the key.
pub(in crate::commands) fn store(
    ctx: &mut Ctx<'_>,
    (target, event): (&[u8], &str),
    result: SortedSet,
    mut reservation: Reservation,
) -> CommandResult {
    ctx.keep_result(&mut reservation, target, result.heap_bytes())?;
    let len = result.len();
    let mut keys = ctx.keys();
    if keys.put(target, (len > 0).then_some(result)) {
        ctx.changed(target);
        if len > 0 {
            ctx.notify(Class::SortedSet, event, target);
        }
        ctx.notify_if_gone(target);
    }
    ctx.reply.integer(len as i64);
    DONE
}

fn count(ctx: &mut Ctx<'_>, args: &[&[u8]], by: By) -> CommandResult {
    let range = Range::parse(by, args[2], args[3])?;
    let part = ctx.keys().sorted_set(args[1])?.map(|set| range.part(set, false));
    ctx.reply.integer(part.map_or(0, |(_, count)| count as i64));
    DONE
}

/// `ZCOUNT key min max`
pub(super) fn zcount(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    count(ctx, args, By::Score)
}

/// `ZLEXCOUNT key min max`
pub(super) fn zlexcount(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    count(ctx, args, By::Name)
}

fn remove(ctx: &mut Ctx<'_>, args: &[&[u8]], by: By) -> CommandResult {
    let range = Range::parse(by, args[2], args[3])?;
    let removed = ctx.keys().change_sorted_set(args[1], Missing::Skip, |set, _| {
        let (start, count) = range.part(set, false);
        set.remove_range(start, count);
        count
    })?;
    let removed = removed.unwrap_or(0);
    if removed > 0 {
        ctx.changed(args[1]);
        ctx.notify(Class::SortedSet, ctx.command.name, args[1]);
        ctx.notify_if_gone(args[1]);
    }
    ctx.reply.integer(removed as i64);
    DONE
}

/// `ZREMRANGEBYRANK key start stop`
pub(super) fn zremrangebyrank(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    remove(ctx, args, By::Rank)
}

/// `ZREMRANGEBYSCORE key min max`
pub(super) fn zremrangebyscore(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    remove(ctx, args, By::Score)
}

/// `ZREMRANGEBYLEX key min max`
pub(super) fn zremrangebylex(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    remove(ctx, args, By::Name)
}
