//! Commands that set and get strings.
//!
//! An expiry is replicated as an absolute time. Conditions and GET are not replicated, because the
//! primary has already evaluated them.

use holdfast_store::StringValue;
use holdfast_store::number::IntText;

use super::conditional::Comparison;
use crate::commands::expire::set_or_delete;
use crate::commands::parse::{integer, is_keyword};
use crate::commands::{CommandError, Ctx, KeyUse, Outcome};
use crate::engine::keyspace::access::{CommandResult, DONE, answer_text};
use crate::engine::keyspace::memory::account::UNCHECKED_BYTES;
use crate::engine::keyspace::notify::Class;
use crate::engine::replication::features::Feature;

/// The expiry option.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Expiry {
    /// No option was given.
    #[default]
    Unsaid,
    /// KEEPTTL: keep the expiry.
    Keep,
    /// PERSIST: remove the expiry.
    Clear,
    /// EX, PX, EXAT or PXAT, with the position of its argument.
    At(ExpiryOption, usize),
}

impl Expiry {
    /// The absolute time that the request sets, if any.
    pub(super) fn at_ms(self, ctx: &Ctx<'_>, args: &[&[u8]]) -> Result<Option<i64>, CommandError> {
        let Self::At(option, at) = self else { return Ok(None) };
        option.at_ms(args[at], ctx.now_ms, ctx.command.name).map(Some)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ExpiryOption {
    unit_ms: i64,
    relative: bool,
}

impl ExpiryOption {
    const EX: Self = Self { unit_ms: 1000, relative: true };
    const PX: Self = Self { unit_ms: 1, relative: true };
    const EXAT: Self = Self { unit_ms: 1000, relative: false };
    const PXAT: Self = Self { unit_ms: 1, relative: false };

    pub(super) fn parse(arg: &[u8]) -> Option<Self> {
        let args = [("EX", Self::EX), ("PX", Self::PX), ("EXAT", Self::EXAT), ("PXAT", Self::PXAT)];
        args.into_iter().find(|(keyword, _)| is_keyword(arg, keyword)).map(|(_, keyword)| keyword)
    }

    /// Converts the option's argument to an absolute time.
    pub(super) fn at_ms(self, arg: &[u8], now_ms: i64, command: &str) -> Result<i64, CommandError> {
        let number = integer(arg)?;
        let invalid =
            || CommandError::text(format!("ERR invalid expire time in '{command}' command"));
        if number <= 0 {
            return Err(invalid());
        }
        let base_ms = if self.relative { now_ms } else { 0 };
        let at_ms = number.checked_mul(self.unit_ms).and_then(|ms| ms.checked_add(base_ms));
        at_ms.ok_or_else(invalid)
    }
}

#[derive(Debug, Default)]
struct SetOptions {
    only_new: bool,
    only_old: bool,
    /// With the position of its operand.
    comparison: Option<(Comparison, usize)>,
    give_old: bool,
    expiry: Expiry,
}

impl SetOptions {
    fn parse(args: &[&[u8]], first: usize) -> Result<Self, CommandError> {
        let mut options = Self::default();
        let mut at = first;
        while let Some(arg) = args.get(at) {
            let unsaid = options.expiry == Expiry::Unsaid;
            let unconditional = options.comparison.is_none();
            if is_keyword(arg, "NX") && !options.only_old && unconditional {
                options.only_new = true;
            } else if is_keyword(arg, "XX") && !options.only_new && unconditional {
                options.only_old = true;
            } else if let Some(comparison) = Comparison::parse(arg)
                && unconditional
                && !options.only_new
                && !options.only_old
                && at + 1 < args.len()
            {
                at += 1;
                options.comparison = Some((comparison, at));
            } else if is_keyword(arg, "GET") {
                options.give_old = true;
            } else if is_keyword(arg, "KEEPTTL") && (unsaid || options.expiry == Expiry::Keep) {
                options.expiry = Expiry::Keep;
            } else if let Some(keyword) = ExpiryOption::parse(arg)
                && unsaid
                && at + 1 < args.len()
            {
                at += 1;
                options.expiry = Expiry::At(keyword, at);
            } else {
                return Err(CommandError::SYNTAX);
            }
            at += 1;
        }
        Ok(options)
    }
}

/// Sets a string and keeps the key's expiry.
pub(super) fn store_keeping_expiry(ctx: &mut Ctx<'_>, key: &[u8], value: &[u8]) {
    ctx.keys().set_keeping_expiry(key, StringValue::new(value));
    ctx.touched(key);
    ctx.effect(&[&b"SET"[..], key, value, b"KEEPTTL"]);
    ctx.notify(Class::String, "set", key);
}

/// Deletes a key and propagates that. Returns false if there was none.
pub(super) fn delete(ctx: &mut Ctx<'_>, key: &[u8]) -> bool {
    let existed = ctx.keys().remove(key);
    if existed {
        ctx.touched(key);
        ctx.effect(&[&b"DEL"[..], key]);
        ctx.notify(Class::Generic, "del", key);
    }
    existed
}

/// Sets a string and propagates it.
pub(super) fn store_string(ctx: &mut Ctx<'_>, key: &[u8], value: &[u8], expiry_ms: Option<i64>) {
    if let Some(at_ms) = expiry_ms.filter(|at_ms| *at_ms <= ctx.now_ms && !ctx.is_replay()) {
        return set_or_delete(ctx, key, at_ms);
    }
    ctx.keys().set_text(key, value, expiry_ms);
    ctx.touched(key);
    ctx.notify(Class::String, "set", key);
    match expiry_ms {
        Some(at_ms) => {
            ctx.effect(&[&b"SET"[..], key, value, b"PXAT", &IntText::new(at_ms)]);
            ctx.notify(Class::Generic, "expire", key);
        }
        None => ctx.effect(&[&b"SET"[..], key, value]),
    }
}

/// For a command that returns a string and then removes or replaces it.
fn reserve_old_value(ctx: &mut Ctx<'_>, key: &[u8]) -> Result<(), CommandError> {
    match ctx.core.store.entry_bytes(ctx.db, key) {
        Some(bytes) if bytes > UNCHECKED_BYTES => {
            let len = ctx.keys().string(key)?.map(StringValue::len);
            ctx.reserve_removal(len.into_iter(), 0)
        }
        _ => Ok(()),
    }
}

/// How SET uses its key: GET returns the old value and a comparison reveals it, so both also read.
pub(super) fn set_keys(args: &[&[u8]], visit: &mut dyn FnMut(usize, KeyUse)) -> bool {
    let returns_old = |arg: &&[u8]| is_keyword(arg, "GET") || Comparison::parse(arg).is_some();
    let gives = args.iter().skip(3).any(returns_old);
    if args.len() > 1 {
        visit(1, if gives { KeyUse::ReadWrite } else { KeyUse::Overwrite });
    }
    args.len() > 1
}

/// `SET key value [NX|XX|IFEQ|IFNE|IFDEQ|IFDNE x] [GET] [EX s|PX ms|EXAT s|PXAT ms|KEEPTTL]`
pub(super) fn set(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let (key, value) = (args[1], args[2]);
    let options = SetOptions::parse(args, 3)?;
    let expiry_ms = options.expiry.at_ms(ctx, args)?;
    if options.give_old {
        reserve_old_value(ctx, key)?;
        let (mut keys, reply) = ctx.split();
        match keys.string(key)? {
            Some(old) => answer_text(reply, &old.text()),
            None => reply.null(),
        }
    }
    if let Some((comparison, at)) = options.comparison {
        let is_equal = comparison == Comparison::EQUAL;
        ctx.request_needs(if is_equal { Feature::Valkey9 } else { Feature::Redis8 });
        if !comparison.holds(ctx, key, args[at])? {
            if !options.give_old {
                ctx.reply.null();
            }
            return DONE;
        }
    }
    if options.only_new || options.only_old {
        let exists = ctx.keys().contains(key);
        if exists == options.only_new {
            if !options.give_old {
                ctx.reply.null();
            }
            return DONE;
        }
    }
    if options.expiry == Expiry::Keep {
        store_keeping_expiry(ctx, key, value);
    } else {
        store_string(ctx, key, value, expiry_ms);
    }
    if !options.give_old {
        ctx.reply.ok();
    }
    DONE
}

/// `SETNX key value`
pub(super) fn setnx(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let new = !ctx.keys().contains(args[1]);
    if new {
        store_string(ctx, args[1], args[2], None);
    }
    ctx.reply.integer(i64::from(new));
    DONE
}

/// `SETEX key seconds value`
pub(super) fn setex(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let at_ms = ExpiryOption::EX.at_ms(args[2], ctx.now_ms, "setex")?;
    store_string(ctx, args[1], args[3], Some(at_ms));
    ctx.reply.ok();
    DONE
}

/// `PSETEX key milliseconds value`
pub(super) fn psetex(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let at_ms = ExpiryOption::PX.at_ms(args[2], ctx.now_ms, "psetex")?;
    store_string(ctx, args[1], args[3], Some(at_ms));
    ctx.reply.ok();
    DONE
}

/// `GET key`
pub(super) fn get(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let (mut keys, reply) = ctx.split();
    match keys.text(args[1])? {
        Some(text) => answer_text(reply, &text),
        None => reply.null(),
    }
    DONE
}

/// `GETSET key value`
pub(super) fn getset(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    reserve_old_value(ctx, args[1])?;
    get(ctx, args)?;
    store_string(ctx, args[1], args[2], None);
    DONE
}

/// `GETDEL key`
pub(super) fn getdel(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let key = args[1];
    reserve_old_value(ctx, key)?;
    get(ctx, args)?;
    delete(ctx, key);
    DONE
}

/// `GETEX key [EX s|PX ms|EXAT s|PXAT ms|PERSIST]`
pub(super) fn getex(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let key = args[1];
    let mut expiry = Expiry::Unsaid;
    let mut at = 2;
    while let Some(arg) = args.get(at) {
        let said = match ExpiryOption::parse(arg).filter(|_| at + 1 < args.len()) {
            Some(keyword) => Expiry::At(keyword, at + 1),
            None if is_keyword(arg, "PERSIST") => Expiry::Clear,
            None => return Err(CommandError::SYNTAX),
        };
        // The same option may be repeated, but different ones conflict.
        match (expiry, said) {
            (Expiry::Unsaid, _) | (Expiry::Clear, Expiry::Clear) => {}
            (Expiry::At(before, _), Expiry::At(keyword, _)) if before == keyword => {}
            _ => return Err(CommandError::SYNTAX),
        }
        expiry = said;
        at += if expiry == Expiry::Clear { 1 } else { 2 };
    }
    let at_ms = expiry.at_ms(ctx, args)?;
    let (mut keys, reply) = ctx.split();
    let Some(string) = keys.string(key)? else {
        reply.null();
        return DONE;
    };
    answer_text(reply, &string.text());
    match at_ms {
        Some(at_ms) => set_or_delete(ctx, key, at_ms),
        None if expiry == Expiry::Clear && matches!(ctx.keys().expiry_ms(key), Some(Some(_))) => {
            ctx.keys().set_expiry(key, None);
            ctx.touched(key);
            ctx.effect(&[&b"PERSIST"[..], key]);
            ctx.notify(Class::Generic, "persist", key);
        }
        None => {}
    }
    DONE
}

/// `MGET key...`. A key of another type is treated as missing.
pub(super) fn mget(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let (mut keys, reply) = ctx.split();
    reply.array(args.len() - 1);
    for key in args.iter().skip(1) {
        match keys.string(key) {
            Ok(Some(string)) => answer_text(reply, &string.text()),
            Ok(None) | Err(_) => reply.null(),
        }
    }
    DONE
}

/// The key-value pairs after the command name. An incomplete pair is an error.
fn pairs<'a>(
    ctx: &Ctx<'_>,
    args: &'a [&'a [u8]],
) -> Result<impl Iterator<Item = (&'a [u8], &'a [u8])> + use<'a>, CommandError> {
    let (pairs, rest) = args.get(1..).unwrap_or_default().as_chunks::<2>();
    if rest.is_empty() {
        Ok(pairs.iter().map(|[key, value]| (*key, *value)))
    } else {
        Err(CommandError::wrong_arity(ctx.command.name))
    }
}

fn set_pairs<'a>(ctx: &mut Ctx<'_>, pairs: impl Iterator<Item = (&'a [u8], &'a [u8])>) {
    for (key, value) in pairs {
        ctx.keys().set(key, StringValue::new(value), None);
        ctx.touched(key);
        ctx.notify(Class::String, "set", key);
    }
}

/// `MSET key value [key value...]`
pub(super) fn mset(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let pairs = pairs(ctx, args)?;
    set_pairs(ctx, pairs);
    ctx.effect_verbatim();
    ctx.reply.ok();
    DONE
}

/// `MSETNX key value [key value...]`: all of them, or none.
pub(super) fn msetnx(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    for (key, _) in pairs(ctx, args)? {
        if ctx.keys().contains(key) {
            ctx.reply.integer(0);
            return Ok(Outcome::Done);
        }
    }
    let pairs = pairs(ctx, args)?;
    set_pairs(ctx, pairs);
    ctx.effect_verbatim();
    ctx.reply.integer(1);
    DONE
}

/// `STRLEN key`
pub(super) fn strlen(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let len = ctx.keys().string(args[1])?.map_or(0, StringValue::len);
    ctx.reply.integer(len as i64);
    DONE
}
