//! Key expiry commands.
//!
//! Replicas get an absolute time, never a relative one, or a DEL if that time has passed.

use holdfast_store::number::IntText;

use super::parse::{integer, is_keyword};
use super::{Command, CommandError, Ctx, Flags, Group, KeySpec};
use crate::config::Name;
use crate::engine::dispatch::spec::KeyUse;
use crate::engine::keyspace::access::{CommandResult, DONE};
use crate::engine::keyspace::notify::Class;

/// The commands of this file.
pub(crate) const COMMANDS: &[Command] = &[
    Command {
        name: "expire",
        arity: -3,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Update)],
        since: "1.0.0",
        summary: "Sets a key's time to live in seconds.",
        group: Group::Generic,
        handler: expire,
        ..Command::BLANK
    },
    Command {
        name: "expireat",
        arity: -3,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Update)],
        since: "1.2.0",
        summary: "Sets a key's expiry as a Unix time in seconds.",
        group: Group::Generic,
        handler: expireat,
        ..Command::BLANK
    },
    Command {
        name: "expiretime",
        arity: 2,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "7.0.0",
        summary: "Returns a key's expiry as a Unix time in seconds.",
        group: Group::Generic,
        handler: expiretime,
        ..Command::BLANK
    },
    Command {
        name: "persist",
        arity: 2,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Update)],
        since: "2.2.0",
        summary: "Removes a key's expiry.",
        group: Group::Generic,
        handler: persist,
        ..Command::BLANK
    },
    Command {
        name: "pexpire",
        arity: -3,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Update)],
        since: "2.6.0",
        summary: "Sets a key's time to live in milliseconds.",
        group: Group::Generic,
        handler: pexpire,
        ..Command::BLANK
    },
    Command {
        name: "pexpireat",
        arity: -3,
        flags: Flags::WRITE.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Update)],
        since: "2.6.0",
        summary: "Sets a key's expiry as a Unix time in milliseconds.",
        group: Group::Generic,
        handler: pexpireat,
        ..Command::BLANK
    },
    Command {
        name: "pexpiretime",
        arity: 2,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "7.0.0",
        summary: "Returns a key's expiry as a Unix time in milliseconds.",
        group: Group::Generic,
        handler: pexpiretime,
        ..Command::BLANK
    },
    Command {
        name: "pttl",
        arity: 2,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "2.6.0",
        summary: "Returns a key's time to live in milliseconds.",
        group: Group::Generic,
        handler: pttl,
        ..Command::BLANK
    },
    Command {
        name: "ttl",
        arity: 2,
        flags: Flags::READONLY.and(Flags::FAST),
        keys: &[KeySpec::one(1, KeyUse::Read)],
        since: "1.0.0",
        summary: "Returns a key's time to live in seconds.",
        group: Group::Generic,
        handler: ttl,
        ..Command::BLANK
    },
];

/// Sets the expiry of a key that exists; deletes the key when the time has passed.
pub(super) fn set_or_delete(ctx: &mut Ctx<'_>, key: &[u8], at_ms: i64) {
    // On a replica or while loading, the DEL that follows in the stream deletes the key.
    if at_ms <= ctx.now_ms && !ctx.is_replay() {
        if !ctx.keys().remove(key) {
            return;
        }
        ctx.touched(key);
        ctx.effect_removal(key, Name::LazyfreeLazyExpire);
        ctx.core.shared.stats.expired_keys.add(1);
        ctx.notify(Class::Generic, "del", key);
    } else {
        ctx.keys().set_expiry(key, Some(at_ms));
        ctx.touched(key);
        ctx.effect(&[&b"PEXPIREAT"[..], key, &IntText::new(at_ms)]);
        ctx.notify(Class::Generic, "expire", key);
    }
}

/// The NX, XX, GT and LT conditions for setting an expiry.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Conditions {
    only_new: bool,
    only_old: bool,
    only_later: bool,
    only_earlier: bool,
}

impl Conditions {
    pub(super) fn parse(args: &[&[u8]]) -> Result<Self, CommandError> {
        let mut conditions = Self::default();
        for arg in args {
            if is_keyword(arg, "NX") {
                conditions.only_new = true;
            } else if is_keyword(arg, "XX") {
                conditions.only_old = true;
            } else if is_keyword(arg, "GT") {
                conditions.only_later = true;
            } else if is_keyword(arg, "LT") {
                conditions.only_earlier = true;
            } else {
                let text = String::from_utf8_lossy(arg);
                return Err(CommandError::text(format!("ERR Unsupported option {text}")));
            }
        }
        let Self { only_new, only_old, only_later, only_earlier } = conditions;
        if only_new && (only_old || only_later || only_earlier) {
            return Err(CommandError::new(
                "ERR NX and XX, GT or LT options at the same time are not compatible",
            ));
        }
        if only_later && only_earlier {
            return Err(CommandError::new(
                "ERR GT and LT options at the same time are not compatible",
            ));
        }
        Ok(conditions)
    }

    /// Whether a key with this expiry gets the new one. No expiry counts as infinitely late.
    pub(super) fn allow(self, old_ms: Option<i64>, new_ms: i64) -> bool {
        !(self.only_new && old_ms.is_some()
            || self.only_old && old_ms.is_none()
            || self.only_later && old_ms.is_none_or(|old_ms| new_ms <= old_ms)
            || self.only_earlier && old_ms.is_some_and(|old_ms| new_ms >= old_ms))
    }
}

fn set(ctx: &mut Ctx<'_>, args: &[&[u8]], unit_ms: i64, base_ms: i64) -> CommandResult {
    let key = args[1];
    let conditions = Conditions::parse(args.get(3..).unwrap_or_default())?;
    let number = integer(args[2])?;
    let at_ms = number.checked_mul(unit_ms).and_then(|ms| ms.checked_add(base_ms));
    let at_ms = at_ms.ok_or_else(|| {
        CommandError::text(format!("ERR invalid expire time in '{}' command", ctx.command.name))
    })?;
    let old_ms = ctx.keys().expiry_ms(key);
    let allowed = old_ms.is_some_and(|old_ms| conditions.allow(old_ms, at_ms));
    if allowed {
        set_or_delete(ctx, key, at_ms);
    }
    ctx.reply.integer(i64::from(allowed));
    DONE
}

/// `EXPIRE key seconds [NX|XX|GT|LT]`
fn expire(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let now_ms = ctx.now_ms;
    set(ctx, args, 1000, now_ms)
}

/// `PEXPIRE key milliseconds [NX|XX|GT|LT]`
fn pexpire(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let now_ms = ctx.now_ms;
    set(ctx, args, 1, now_ms)
}

/// `EXPIREAT key seconds [NX|XX|GT|LT]`
fn expireat(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    set(ctx, args, 1000, 0)
}

/// `PEXPIREAT key milliseconds [NX|XX|GT|LT]`
fn pexpireat(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    set(ctx, args, 1, 0)
}

/// Replies -2 for a missing key, -1 for a key without expiry, and otherwise `shown(expiry)`.
fn reply_expiry(ctx: &mut Ctx<'_>, key: &[u8], shown: impl Fn(i64) -> i64) -> CommandResult {
    ctx.keys().shows(key);
    let answer = match ctx.keys().expiry_ms(key) {
        None => -2,
        Some(None) => -1,
        Some(Some(at_ms)) => shown(at_ms),
    };
    ctx.reply.integer(answer);
    DONE
}

/// Rounds to the nearest second.
pub(super) fn seconds(milliseconds: i64) -> i64 {
    milliseconds.saturating_add(500) / 1000
}

/// `TTL key`
fn ttl(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let now_ms = ctx.now_ms;
    reply_expiry(ctx, args[1], |at_ms| seconds(at_ms.saturating_sub(now_ms).max(0)))
}

/// `PTTL key`
fn pttl(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let now_ms = ctx.now_ms;
    reply_expiry(ctx, args[1], |at_ms| at_ms.saturating_sub(now_ms).max(0))
}

/// `EXPIRETIME key`
fn expiretime(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    reply_expiry(ctx, args[1], seconds)
}

/// `PEXPIRETIME key`
fn pexpiretime(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    reply_expiry(ctx, args[1], |at_ms| at_ms)
}

/// `PERSIST key`
fn persist(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let key = args[1];
    let expires = matches!(ctx.keys().expiry_ms(key), Some(Some(_)));
    if expires {
        ctx.keys().set_expiry(key, None);
        ctx.changed_by(Class::Generic, "persist", key);
    }
    ctx.reply.integer(i64::from(expires));
    DONE
}
