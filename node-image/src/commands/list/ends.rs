//! Commands that push, pop and move elements at the ends of lists.
//!
//! A key is removed with its last element. A pop from one of several keys is replicated as LPOP or
//! RPOP of that key.

use holdfast_store::Value;
use holdfast_store::list::{End, List};
use holdfast_store::number::IntText;

use crate::commands::parse::{count, is_keyword, pop_many};
use crate::commands::{CommandError, Ctx, Outcome};
use crate::engine::keyspace::access::{CommandResult, DONE, Missing};
use crate::engine::keyspace::notify::Class;

/// Parses LEFT or RIGHT.
pub(in crate::commands) fn end(arg: &[u8]) -> Result<End, CommandError> {
    if is_keyword(arg, "LEFT") {
        Ok(End::Left)
    } else if is_keyword(arg, "RIGHT") {
        Ok(End::Right)
    } else {
        Err(CommandError::SYNTAX)
    }
}

/// The argument that names an end in a replicated LMOVE.
pub(super) fn end_name(end: End) -> &'static [u8] {
    match end {
        End::Left => b"left",
        End::Right => b"right",
    }
}

fn push(ctx: &mut Ctx<'_>, args: &[&[u8]], end: End, missing: Missing) -> CommandResult {
    let len = ctx.keys().change_list(args[1], missing, |list, limits| {
        args.iter().skip(2).for_each(|element| list.push(end, element, limits));
        list.len()
    })?;
    if len.is_some() {
        ctx.changed_by(Class::List, push_event(end), args[1]);
    }
    ctx.reply.integer(len.unwrap_or(0) as i64);
    DONE
}

/// `LPUSH key element...`
pub(super) fn lpush(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    push(ctx, args, End::Left, Missing::Create)
}

/// `RPUSH key element...`
pub(super) fn rpush(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    push(ctx, args, End::Right, Missing::Create)
}

/// `LPUSHX key element...`
pub(super) fn lpushx(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    push(ctx, args, End::Left, Missing::Skip)
}

/// `RPUSHX key element...`
pub(super) fn rpushx(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    push(ctx, args, End::Right, Missing::Skip)
}

/// Reserves for the elements that are about to be popped, and held in `copies` places.
pub(super) fn reserve(
    ctx: &Ctx<'_>,
    key: &[u8],
    (end, count): (End, usize),
    copies: usize,
) -> Result<(), CommandError> {
    let Some(Value::List(list)) = (count > 1).then(|| ctx.large_value(key)).flatten() else {
        return Ok(());
    };
    let start = if end == End::Left { 0 } else { list.len().saturating_sub(count) };
    ctx.reserve_removal(list.iter_from(start).take(count).map(|element| element.len()), copies)
}

/// Takes at most `count` elements; `None` without a key.
pub(in crate::commands) fn take(
    ctx: &mut Ctx<'_>,
    key: &[u8],
    end: End,
    count: usize,
) -> Result<Option<Vec<Box<[u8]>>>, CommandError> {
    reserve(ctx, key, (end, count), 1)?;
    ctx.keys().change_list(key, Missing::Skip, |list, _| {
        (0..count.min(list.len())).filter_map(|_| list.pop(end)).collect()
    })
}

/// The keyspace event of a push at an end.
pub(super) fn push_event(end: End) -> &'static str {
    match end {
        End::Left => "lpush",
        End::Right => "rpush",
    }
}

/// Sends the keyspace events for a pop, including `del` if the list became empty.
pub(in crate::commands) fn notify_taken(ctx: &mut Ctx<'_>, key: &[u8], end: End) {
    let event = match end {
        End::Left => "lpop",
        End::Right => "rpop",
    };
    ctx.notify(Class::List, event, key);
    ctx.notify_if_gone(key);
}

/// The name of the command that pops from an end.
pub(in crate::commands) fn pop_name(end: End) -> &'static [u8] {
    match end {
        End::Left => b"LPOP",
        End::Right => b"RPOP",
    }
}

fn pop(ctx: &mut Ctx<'_>, args: &[&[u8]], end: End) -> CommandResult {
    let key = args[1];
    let wanted = match args {
        [_, _] => None,
        [_, _, arg] => Some(count(arg)?),
        _ => return Err(CommandError::wrong_arity(ctx.command.name)),
    };
    if wanted == Some(0) {
        // Nothing is popped, but the reply still shows whether the list exists.
        match ctx.keys().list(key)? {
            Some(_) => ctx.reply.array(0),
            None => ctx.reply.null_array(),
        }
        return DONE;
    }
    let Some(taken) = take(ctx, key, end, wanted.unwrap_or(1))? else {
        match wanted {
            Some(_) => ctx.reply.null_array(),
            None => ctx.reply.null(),
        }
        return DONE;
    };
    ctx.changed(key);
    notify_taken(ctx, key, end);
    if wanted.is_some() {
        ctx.reply.array(taken.len());
    }
    for element in &taken {
        ctx.reply.bulk(element);
    }
    DONE
}

/// `LPOP key [count]`
pub(super) fn lpop(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    pop(ctx, args, End::Left)
}

/// `RPOP key [count]`
pub(super) fn rpop(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    pop(ctx, args, End::Right)
}

/// What LMPOP and BLMPOP ask for.
pub(in crate::commands) struct PopMany<'a> {
    pub(in crate::commands) keys: &'a [&'a [u8]],
    pub(in crate::commands) end: End,
    pub(in crate::commands) count: usize,
}

impl<'a> PopMany<'a> {
    /// `numkeys key... LEFT|RIGHT [COUNT n]`
    pub(in crate::commands) fn parse(args: &'a [&'a [u8]]) -> Result<Self, CommandError> {
        let (keys, end, count) = pop_many(args, end)?;
        Ok(Self { keys, end, count })
    }

    /// Takes from the first key that has a list and writes the reply; false without any.
    pub(in crate::commands) fn run(&self, ctx: &mut Ctx<'_>) -> Result<bool, CommandError> {
        for key in self.keys {
            let taken = match take(ctx, key, self.end, self.count) {
                // BLMPOP keeps waiting if the key now has another type.
                Err(_) if ctx.woken => continue,
                result => result?,
            };
            let Some(taken) = taken else { continue };
            ctx.touched(key);
            ctx.effect(&[pop_name(self.end), key, &IntText::new(taken.len() as i64)]);
            notify_taken(ctx, key, self.end);
            ctx.reply.array(2);
            ctx.reply.bulk(key);
            ctx.reply.array(taken.len());
            for element in &taken {
                ctx.reply.bulk(element);
            }
            return Ok(true);
        }
        Ok(false)
    }
}

/// `LMPOP numkeys key... LEFT|RIGHT [COUNT n]`
pub(super) fn lmpop(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let requested = PopMany::parse(args.get(1..).unwrap_or_default())?;
    if !requested.run(ctx)? {
        ctx.reply.null_array();
    }
    DONE
}

/// Moves an element and writes the reply; false, and nothing written, without a source.
pub(in crate::commands) fn move_element(
    ctx: &mut Ctx<'_>,
    (source, from): (&[u8], End),
    (target, to): (&[u8], End),
) -> Result<bool, CommandError> {
    if ctx.keys().list(source)?.is_none() {
        return Ok(false);
    }
    // Both must be lists before anything is taken.
    ctx.keys().list(target)?;
    let element = ctx.keys().change_list(source, Missing::Skip, |list, limits| {
        let element = list.pop(from)?;
        if source == target {
            // If this is the only element, the key and its expiry must not be deleted in between.
            list.push(to, &element, limits);
        }
        Some(element)
    })?;
    let Some(Some(element)) = element else { return Ok(false) };
    if source != target {
        ctx.keys().change_list(target, Missing::Create, |list, limits| {
            list.push(to, &element, limits);
        })?;
    }
    ctx.touched(source);
    ctx.touched(target);
    if ctx.command.name.ends_with("rpoplpush") {
        ctx.effect(&[&b"RPOPLPUSH"[..], source, target]);
    } else {
        ctx.effect(&[&b"LMOVE"[..], source, target, end_name(from), end_name(to)]);
    }
    ctx.notify(Class::List, push_event(to), target);
    notify_taken(ctx, source, from);
    ctx.reply.bulk(&element);
    Ok(true)
}

/// `LMOVE source target LEFT|RIGHT LEFT|RIGHT`
pub(super) fn lmove(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let (from, to) = (end(args[3])?, end(args[4])?);
    if !move_element(ctx, (args[1], from), (args[2], to))? {
        ctx.reply.null();
    }
    DONE
}

/// `RPOPLPUSH source target`
pub(super) fn rpoplpush(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    if !move_element(ctx, (args[1], End::Right), (args[2], End::Left))? {
        ctx.reply.null();
    }
    DONE
}

/// `LLEN key`
pub(super) fn llen(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let len = ctx.keys().list(args[1])?.map_or(0, List::len);
    ctx.reply.integer(len as i64);
    Ok(Outcome::Done)
}
