//! Commands that set, get and delete hash fields.
//!
//! An expired field remains in the hash until it is removed, and on a replica it appears live to
//! replicated commands. So a command that met one is replicated as its result, not verbatim.

use holdfast_store::float::{self, FloatError};
use holdfast_store::hash::HashView;
use holdfast_store::number::{IntText, parse_i64};

use crate::commands::parse::integer;
use crate::commands::{CommandError, Ctx};
use crate::engine::keyspace::access::{CommandResult, DONE, Missing, answer_text};
use crate::engine::keyspace::notify::Class;

/// Sets the field-value pairs after the key. Returns the number of new fields.
fn set_pairs(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<i64, CommandError> {
    let (pairs, rest) = args.get(2..).unwrap_or_default().as_chunks::<2>();
    if !rest.is_empty() {
        return Err(CommandError::wrong_arity(ctx.command.name));
    }
    let now_ms = ctx.keys().fields_now_ms();
    let mut over = 0;
    let new = ctx.keys().change_hash(args[1], Missing::Create, |hash, limits| {
        let set = |[field, value]: &&[&[u8]; 2]| {
            let was_over = hash.is_expired(field, now_ms);
            over += usize::from(was_over);
            hash.set(field, value, limits) || was_over
        };
        pairs.iter().filter(set).count()
    })?;
    ctx.notify_fields_over(over, args[1]);
    ctx.changed_by(Class::Hash, "hset", args[1]);
    Ok(new.unwrap_or(0) as i64)
}

impl Ctx<'_> {
    /// Sends the keyspace event for expired fields that a command overwrote or removed.
    pub(super) fn notify_fields_over(&mut self, count: usize, key: &[u8]) {
        if count > 0 {
            self.core.shared.stats.expired_fields.add(count as u64);
            self.notify(Class::Hash, "hexpired", key);
        }
    }

    /// Stores the result of an arithmetic command in a field, keeping its expiry.
    fn put_sum(
        &mut self,
        key: &[u8],
        field: &[u8],
        sum: &[u8],
        event: &str,
    ) -> Result<(), CommandError> {
        let now_ms = self.keys().fields_now_ms();
        let (mut over, mut keeps) = (false, false);
        self.keys().change_hash(key, Missing::Create, |hash, limits| {
            over = hash.is_expired(field, now_ms);
            keeps = !over && hash.expiry_ms(field).flatten().is_some();
            if keeps {
                hash.set_keeping_expiry(field, sum, limits);
            } else {
                hash.set(field, sum, limits);
            }
        })?;
        self.touched(key);
        self.notify_fields_over(usize::from(over), key);
        if keeps {
            self.effect(&[&b"HSETEX"[..], key, b"KEEPTTL", b"FIELDS", b"1", field, sum]);
        } else {
            self.effect(&[&b"HSET"[..], key, field, sum]);
        }
        self.notify(Class::Hash, event, key);
        Ok(())
    }
}

/// `HSET key field value [field value...]`
pub(super) fn hset(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let new = set_pairs(ctx, args)?;
    ctx.reply.integer(new);
    DONE
}

/// `HMSET key field value [field value...]`
pub(super) fn hmset(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    set_pairs(ctx, args)?;
    ctx.reply.ok();
    DONE
}

/// `HSETNX key field value`
pub(super) fn hsetnx(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let exists = ctx.keys().hash(args[1])?.is_some_and(|hash| hash.get(args[2]).is_some());
    if !exists {
        let over = ctx.keys().change_hash(args[1], Missing::Create, |hash, limits| {
            !hash.set(args[2], args[3], limits)
        })?;
        ctx.notify_fields_over(usize::from(over == Some(true)), args[1]);
        ctx.touched(args[1]);
        ctx.effect(&[&b"HSET"[..], args[1], args[2], args[3]]);
        ctx.notify(Class::Hash, "hset", args[1]);
    }
    ctx.reply.integer(i64::from(!exists));
    DONE
}

/// `HGET key field`
pub(super) fn hget(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let (mut keys, reply) = ctx.split();
    match keys.hash(args[1])?.and_then(|hash| hash.get(args[2])) {
        Some(value) => answer_text(reply, &value),
        None => {
            reply.null();
            ctx.remove_expired(args[1], &args[2..]);
        }
    }
    DONE
}

/// `HMGET key field...`
pub(super) fn hmget(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let (mut keys, reply) = ctx.split();
    let hash = keys.hash(args[1])?;
    reply.array(args.len() - 2);
    let mut has_missed = false;
    for field in args.iter().skip(2) {
        match hash.and_then(|hash| hash.get(field)) {
            Some(value) => answer_text(reply, &value),
            None => {
                reply.null();
                has_missed = true;
            }
        }
    }
    if has_missed {
        ctx.remove_expired(args[1], &args[2..]);
    }
    DONE
}

/// `HDEL key field...`
pub(super) fn hdel(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let now_ms = ctx.keys().fields_now_ms();
    let mut met_over = false;
    let removed = ctx.keys().change_hash(args[1], Missing::Skip, |hash, _| {
        let mut removed = Vec::new();
        for field in args.iter().skip(2) {
            let over = hash.is_expired(field, now_ms);
            met_over |= over;
            if !over && hash.remove(field) {
                removed.push(*field);
            }
        }
        removed
    })?;
    let fields = removed.unwrap_or_default();
    let removed = fields.len();
    if removed > 0 {
        ctx.touched(args[1]);
        if met_over {
            ctx.effect(&[&[&b"HDEL"[..], args[1]], &fields[..]].concat());
        } else {
            ctx.effect_verbatim();
        }
        ctx.notify(Class::Hash, "hdel", args[1]);
        ctx.notify_if_gone(args[1]);
    }
    if met_over {
        ctx.remove_expired(args[1], &args[2..]);
    }
    ctx.reply.integer(removed as i64);
    DONE
}

/// `HEXISTS key field`
pub(super) fn hexists(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let exists = ctx.keys().hash(args[1])?.is_some_and(|hash| hash.get(args[2]).is_some());
    if !exists {
        ctx.remove_expired(args[1], &args[2..]);
    }
    ctx.reply.integer(i64::from(exists));
    DONE
}

/// `HLEN key`
pub(super) fn hlen(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let len = ctx.keys().hash(args[1])?.map_or(0, HashView::len);
    ctx.reply.integer(len as i64);
    DONE
}

/// `HSTRLEN key field`
pub(super) fn hstrlen(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let mut keys = ctx.keys();
    let value = keys.hash(args[1])?.and_then(|hash| hash.get(args[2]));
    let len = value.map_or(0, |value| value.len());
    if len == 0 {
        ctx.remove_expired(args[1], &args[2..]);
    }
    ctx.reply.integer(len as i64);
    DONE
}

/// `HGETALL key`
pub(super) fn hgetall(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let (mut keys, reply) = ctx.split();
    let hash = keys.hash(args[1])?;
    reply.map(hash.map_or(0, HashView::present));
    for (field, value) in hash.into_iter().flat_map(HashView::iter) {
        reply.bulk(&field);
        answer_text(reply, &value);
    }
    DONE
}

/// `HKEYS key`
pub(super) fn hkeys(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let (mut keys, reply) = ctx.split();
    let hash = keys.hash(args[1])?;
    reply.array(hash.map_or(0, HashView::present));
    hash.into_iter().flat_map(HashView::iter).for_each(|(field, _)| reply.bulk(&field));
    DONE
}

/// `HVALS key`
pub(super) fn hvals(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let (mut keys, reply) = ctx.split();
    let hash = keys.hash(args[1])?;
    reply.array(hash.map_or(0, HashView::present));
    hash.into_iter().flat_map(HashView::iter).for_each(|(_, value)| answer_text(reply, &value));
    DONE
}

/// `HINCRBY key field amount`
pub(super) fn hincrby(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let (key, field) = (args[1], args[2]);
    let amount = integer(args[3])?;
    let number = match ctx.keys().hash(key)?.and_then(|hash| hash.get(field)) {
        Some(text) => {
            parse_i64(&text).ok_or(CommandError::new("ERR hash value is not an integer"))?
        }
        None => 0,
    };
    let sum = number
        .checked_add(amount)
        .ok_or(CommandError::new("ERR increment or decrement would overflow"))?;
    ctx.put_sum(key, field, &IntText::new(sum), "hincrby")?;
    ctx.reply.integer(sum);
    DONE
}

/// `HINCRBYFLOAT key field amount`. Replicas receive the resulting value.
pub(super) fn hincrbyfloat(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    const NOT_FINITE: CommandError =
        CommandError::new("ERR increment would produce NaN or Infinity");
    let (key, field) = (args[1], args[2]);
    match float::add(b"0", args[3]) {
        Err(FloatError::NotANumber) => return Err(CommandError::NOT_A_FLOAT),
        Err(FloatError::NotFinite) => {
            return Err(CommandError::new("ERR value is NaN or Infinity"));
        }
        Ok(_) => {}
    }
    let sum = match ctx.keys().hash(key)?.and_then(|hash| hash.get(field)) {
        Some(text) => float::add(&text, args[3]),
        None => float::add(b"0", args[3]),
    }
    .map_err(|error| match error {
        FloatError::NotANumber => CommandError::new("ERR hash value is not a float"),
        FloatError::NotFinite => NOT_FINITE,
    })?;
    ctx.put_sum(key, field, &sum, "hincrbyfloat")?;
    ctx.reply.bulk(&sum);
    DONE
}
