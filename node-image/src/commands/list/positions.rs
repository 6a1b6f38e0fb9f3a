//! List commands that work with indexes or search for elements.

use holdfast_store::list::{End, List};

use crate::commands::parse::{integer, integer_or, is_keyword, range};
use crate::commands::{CommandError, Ctx};
use crate::engine::keyspace::access::{CommandResult, DONE, Missing, answer_element};
use crate::engine::keyspace::notify::Class;

/// Resolves an index. Negative ones count from the end.
fn index(position: i64, len: usize) -> Option<usize> {
    let index = if position < 0 { position.checked_add(len as i64)? } else { position };
    usize::try_from(index).ok()
}

/// `LINDEX key index`
pub(super) fn lindex(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let (mut keys, reply) = ctx.split();
    let Some(list) = keys.list(args[1])? else {
        reply.null();
        return DONE;
    };
    let position = integer(args[2])?;
    match index(position, list.len()).filter(|index| *index < list.len()) {
        Some(index) => list.lend(index, 1, |element| answer_element(reply, element)),
        None => reply.null(),
    }
    DONE
}

/// `LSET key index element`
pub(super) fn lset(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let len = ctx.keys().list(args[1])?.ok_or(CommandError::NO_SUCH_KEY)?.len();
    let position = integer(args[2])?;
    let index = index(position, len).ok_or(CommandError::INDEX_OUT_OF_RANGE)?;
    let set = ctx
        .keys()
        .change_list(args[1], Missing::Skip, |list, limits| list.set(index, args[3], limits))?;
    if set != Some(true) {
        return Err(CommandError::INDEX_OUT_OF_RANGE);
    }
    ctx.changed_by(Class::List, "lset", args[1]);
    ctx.reply.ok();
    DONE
}

/// `LINSERT key BEFORE|AFTER pivot element`
pub(super) fn linsert(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let behind = if is_keyword(args[2], "AFTER") {
        1
    } else if is_keyword(args[2], "BEFORE") {
        0
    } else {
        return Err(CommandError::SYNTAX);
    };
    let (mut keys, reply) = ctx.split();
    let Some(list) = keys.list(args[1])? else {
        reply.integer(0);
        return DONE;
    };
    let Some(index) = list.matches(args[3]).position(|is_equal| is_equal) else {
        reply.integer(-1);
        return DONE;
    };
    let len = ctx.keys().change_list(args[1], Missing::Skip, |list, limits| {
        list.insert(index + behind, args[4], limits);
        list.len()
    })?;
    ctx.changed_by(Class::List, "linsert", args[1]);
    ctx.reply.integer(len.unwrap_or(0) as i64);
    DONE
}

/// `LRANGE key start end`
pub(super) fn lrange(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let (start, end) = (integer(args[2])?, integer(args[3])?);
    let (mut keys, reply) = ctx.split();
    let Some(list) = keys.list(args[1])? else {
        reply.array(0);
        return DONE;
    };
    let (start, count) = range(start, end, list.len());
    reply.array(count);
    list.lend(start, count, |element| answer_element(reply, element));
    DONE
}

/// `LTRIM key start end`
pub(super) fn ltrim(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let (start, end) = (integer(args[2])?, integer(args[3])?);
    let trimmed = ctx.keys().change_list(args[1], Missing::Skip, |list, _| {
        let len = list.len();
        let (start, count) = range(start, end, len);
        list.remove_from(End::Right, len - start - count);
        list.remove_from(End::Left, start);
        list.len() != len
    })?;
    if trimmed == Some(true) {
        ctx.changed(args[1]);
    }
    if trimmed.is_some() {
        ctx.notify(Class::List, "ltrim", args[1]);
        ctx.notify_if_gone(args[1]);
    }
    ctx.reply.ok();
    DONE
}

/// `LREM key count element`: all with a count of 0, from the end with a negative one.
pub(super) fn lrem(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let count = integer(args[2])?;
    let from = if count < 0 { End::Right } else { End::Left };
    let most = if count == 0 { usize::MAX } else { count.unsigned_abs() as usize };
    let removed = ctx.keys().change_list(args[1], Missing::Skip, |list, limits| {
        list.remove_equal(args[3], most, from, limits)
    })?;
    let removed = removed.unwrap_or(0);
    if removed > 0 {
        ctx.changed_by(Class::List, "lrem", args[1]);
        ctx.notify_if_gone(args[1]);
    }
    ctx.reply.integer(removed as i64);
    DONE
}

#[derive(Debug)]
struct Search {
    /// The number of matches to skip.
    skipped: usize,
    from: End,
    /// The number of matches to return. `Some(0)` means all.
    count: Option<usize>,
    /// The maximum number of elements to compare. 0 means all.
    depth: usize,
}

impl Search {
    fn parse(args: &[&[u8]]) -> Result<Self, CommandError> {
        const RANK: &str = "ERR RANK can't be zero: use 1 to start from the first match, 2 from \
                            the second ... or use negative to start from the end of the list";
        let (pairs, rest) = args.as_chunks::<2>();
        let mut search = Self { skipped: 0, from: End::Left, count: None, depth: 0 };
        for [option, number] in pairs {
            if is_keyword(option, "RANK") {
                let rank = integer(number)?;
                if rank == 0 {
                    return Err(CommandError::new(RANK));
                }
                search.from = if rank < 0 { End::Right } else { End::Left };
                let range = || {
                    CommandError::text(format!(
                        "ERR value is out of range, value must between -{0} and {0}",
                        i64::MAX
                    ))
                };
                search.skipped = (rank.checked_abs().ok_or_else(range)? - 1) as usize;
            } else if is_keyword(option, "COUNT") {
                search.count = Some(positive(number, "ERR COUNT can't be negative")?);
            } else if is_keyword(option, "MAXLEN") {
                search.depth = positive(number, "ERR MAXLEN can't be negative")?;
            } else {
                return Err(CommandError::SYNTAX);
            }
        }
        if rest.is_empty() { Ok(search) } else { Err(CommandError::SYNTAX) }
    }

    fn positions(&self, list: &List, element: &[u8]) -> Vec<usize> {
        let depth = if self.depth == 0 { list.len() } else { self.depth };
        let most = match self.count {
            None => 1,
            Some(0) => usize::MAX,
            Some(count) => count,
        };
        let found = |(_, is_equal): &(usize, bool)| *is_equal;
        let last = list.len().saturating_sub(1);
        match self.from {
            End::Left => {
                let all = list.matches(element).enumerate().take(depth).filter(found);
                all.skip(self.skipped).take(most).map(|(step, _)| step).collect()
            }
            End::Right => {
                let all = list.matches(element).rev().enumerate().take(depth).filter(found);
                all.skip(self.skipped).take(most).map(|(step, _)| last - step).collect()
            }
        }
    }
}

fn positive(arg: &[u8], text: &'static str) -> Result<usize, CommandError> {
    usize::try_from(integer_or(arg, text)?).map_err(|_| CommandError::new(text))
}

/// `LPOS key element [RANK n] [COUNT n] [MAXLEN n]`
pub(super) fn lpos(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let search = Search::parse(args.get(3..).unwrap_or_default())?;
    let (mut keys, reply) = ctx.split();
    let indexes = match keys.list(args[1])? {
        Some(list) => search.positions(list, args[2]),
        None => Vec::new(),
    };
    if search.count.is_some() {
        reply.array(indexes.len());
        for index in indexes {
            reply.integer(index as i64);
        }
    } else {
        match indexes.first() {
            Some(index) => reply.integer(*index as i64),
            None => reply.null(),
        }
    }
    DONE
}
