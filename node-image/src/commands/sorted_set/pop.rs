//! Commands that pop members from either end of a sorted set.
//!
//! A pop from one of several keys is replicated as ZPOPMIN or ZPOPMAX of that key.

use holdfast_store::Value;
use holdfast_store::number::IntText;
use holdfast_store::string::Text;
use holdfast_wire::resp::ReplyBuf;

use crate::commands::parse::{count, is_keyword, pop_many};
use crate::commands::{CommandError, Ctx};
use crate::engine::keyspace::access::{CommandResult, DONE, Missing};
use crate::engine::keyspace::notify::Class;

/// The most that a score takes in a reply.
const SCORE_BYTES: usize = 32;

/// An end of a sorted set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::commands) enum End {
    /// The lowest scores.
    Min,
    /// The highest scores.
    Max,
}

impl End {
    fn parse(option: &[u8]) -> Result<Self, CommandError> {
        match option {
            option if is_keyword(option, "MIN") => Ok(Self::Min),
            option if is_keyword(option, "MAX") => Ok(Self::Max),
            _ => Err(CommandError::SYNTAX),
        }
    }

    /// The name of the command that pops from this end.
    pub(in crate::commands) fn pop_name(self) -> &'static [u8] {
        match self {
            Self::Min => b"ZPOPMIN",
            Self::Max => b"ZPOPMAX",
        }
    }

    fn event(self) -> &'static str {
        match self {
            Self::Min => "zpopmin",
            Self::Max => "zpopmax",
        }
    }
}

/// Pops at most `wanted` members from an end and returns their number; `None` without a key.
/// Replies with what `header` writes for that number, then each member and its score, as an array
/// of two if `nested`. Sends keyspace notifications, but does not propagate to replicas.
pub(in crate::commands) fn take(
    ctx: &mut Ctx<'_>,
    key: &[u8],
    (end, wanted): (End, usize),
    nested: bool,
    header: impl FnOnce(&mut ReplyBuf, usize),
) -> Result<Option<usize>, CommandError> {
    if let Some(Value::SortedSet(set)) = (wanted > 1).then(|| ctx.large_value(key)).flatten() {
        let count = wanted.min(set.len());
        let members = set.range(if end == End::Min { 0 } else { set.len() - count }, count);
        ctx.reserve_removal(members.map(|(member, _)| member.len() + SCORE_BYTES), 0)?;
    }
    let (mut keys, reply) = ctx.split();
    let taken = keys.change_sorted_set(key, Missing::Skip, |set, _| {
        let count = wanted.min(set.len());
        let start = if end == End::Min { 0 } else { set.len() - count };
        header(reply, count);
        let write = |(member, score): (Text<'_>, f64)| {
            if nested {
                reply.array(2);
            }
            reply.bulk(&member);
            reply.double(score);
        };
        match end {
            End::Min => set.range(start, count).for_each(write),
            End::Max => set.range(start, count).rev().for_each(write),
        }
        set.remove_range(start, count);
        count
    })?;
    if taken.is_some() {
        ctx.touched(key);
        ctx.notify(Class::SortedSet, end.event(), key);
        ctx.notify_if_gone(key);
    }
    Ok(taken)
}

fn pop(ctx: &mut Ctx<'_>, args: &[&[u8]], end: End) -> CommandResult {
    let key = args[1];
    let wanted = match args {
        [_, _] => None,
        [_, _, arg] => Some(count(arg)?),
        _ => return Err(CommandError::SYNTAX),
    };
    if wanted == Some(0) {
        ctx.keys().sorted_set(key)?;
        ctx.reply.array(0);
        return DONE;
    }
    // One pair is flat, even in RESP3, unless a count was given.
    let nested = ctx.reply.is_resp3() && wanted.is_some();
    let header = |reply: &mut ReplyBuf, count| reply.array(if nested { count } else { count * 2 });
    match take(ctx, key, (end, wanted.unwrap_or(1)), nested, header)? {
        Some(_) => ctx.effect_verbatim(),
        None => ctx.reply.array(0),
    }
    DONE
}

/// `ZPOPMIN key [count]`
pub(super) fn zpopmin(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    pop(ctx, args, End::Min)
}

/// `ZPOPMAX key [count]`
pub(super) fn zpopmax(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    pop(ctx, args, End::Max)
}

/// What ZMPOP and BZMPOP ask for.
pub(in crate::commands) struct PopMany<'a> {
    pub(in crate::commands) keys: &'a [&'a [u8]],
    end: End,
    count: usize,
}

impl<'a> PopMany<'a> {
    /// `numkeys key... MIN|MAX [COUNT n]`
    pub(in crate::commands) fn parse(args: &'a [&'a [u8]]) -> Result<Self, CommandError> {
        let (keys, end, count) = pop_many(args, End::parse)?;
        Ok(Self { keys, end, count })
    }

    /// Takes from the first key that has a sorted set and writes the reply; false without any.
    pub(in crate::commands) fn run(&self, ctx: &mut Ctx<'_>) -> Result<bool, CommandError> {
        for key in self.keys {
            let header = |reply: &mut ReplyBuf, count| {
                reply.array(2);
                reply.bulk(key);
                reply.array(count);
            };
            let taken = match take(ctx, key, (self.end, self.count), true, header) {
                // BZMPOP keeps waiting if the key now has another type.
                Err(_) if ctx.woken => continue,
                result => result?,
            };
            let Some(taken) = taken else { continue };
            ctx.effect(&[self.end.pop_name(), key, &IntText::new(taken as i64)]);
            return Ok(true);
        }
        Ok(false)
    }
}

/// `ZMPOP numkeys key... MIN|MAX [COUNT n]`
pub(super) fn zmpop(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let requested = PopMany::parse(args.get(1..).unwrap_or_default())?;
    if !requested.run(ctx)? {
        ctx.reply.null_array();
    }
    DONE
}
