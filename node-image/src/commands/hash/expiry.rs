//! Hash field expiry commands, as in Valkey 9. Seconds are rounded up, as in Redis.
//!
//! Replicas get an absolute time, never a relative one, or an HDEL if that time has passed. An
//! expired field stays hidden until the active cycle, or a command that asks for it, removes it.

use holdfast_store::hash::HashView;
use holdfast_store::number::IntText;

use super::fields::{self, NOT_AS_MANY};
use crate::commands::expire::Conditions;
use crate::commands::parse::integer;
use crate::commands::{CommandError, Ctx};
use crate::engine::keyspace::access::{CommandResult, DONE, Missing};
use crate::engine::keyspace::notify::Class;
use crate::engine::persistence::snapshot;
use crate::engine::replication::features::Feature;

const NO_FIELD: i64 = -2;
const NO_EXPIRY: i64 = -1;
const NOT_ALLOWED: i64 = 0;
const DONE_SO: i64 = 1;
const DELETED: i64 = 2;

/// Converts an expiry argument to an absolute time. A negative number is an error.
pub(super) fn point_ms(
    number: i64,
    unit_ms: i64,
    base_ms: i64,
    command: &str,
) -> Result<i64, CommandError> {
    let at_ms = number.checked_mul(unit_ms).and_then(|ms| ms.checked_add(base_ms));
    // The store uses `i64::MAX` for no expiry.
    at_ms.filter(|_| number >= 0).map(|at_ms| at_ms.min(i64::MAX - 1)).ok_or_else(|| {
        CommandError::text(format!("ERR invalid expire time in '{command}' command"))
    })
}

fn seconds(ms: i64) -> i64 {
    ms / 1000 + i64::from(ms % 1000 > 0)
}

/// What a change of expiries did.
#[derive(Debug, Default)]
pub(super) struct Changed<'a> {
    /// Fields that have the new expiry now.
    pub(super) timed: Vec<&'a [u8]>,
    /// Fields that were deleted, because the new time has passed.
    pub(super) deleted: Vec<&'a [u8]>,
}

impl Changed<'_> {
    /// Propagates the changes and sends keyspace notifications.
    pub(super) fn propagate(&self, ctx: &mut Ctx<'_>, key: &[u8], at_ms: i64) {
        if self.timed.is_empty() && self.deleted.is_empty() {
            return;
        }
        ctx.touched(key);
        if !self.timed.is_empty() {
            let (at, count) = (IntText::new(at_ms), IntText::new(self.timed.len() as i64));
            ctx.fields_expire(key, at_ms);
            let args = [&b"HPEXPIREAT"[..], key, &at, b"FIELDS", &count];
            ctx.effect(&[&args[..], &self.timed].concat());
            ctx.notify(Class::Hash, "hexpire", key);
        }
        if !self.deleted.is_empty() {
            ctx.effect(&[&[&b"HDEL"[..], key], &self.deleted[..]].concat());
            ctx.notify_fields_over(self.deleted.len(), key);
            ctx.notify_if_gone(key);
        }
    }
}

impl Ctx<'_> {
    /// Removes those of the fields that have expired, so that HLEN and EXISTS agree with the reply.
    /// Call it last: it reports the deletion of the key itself.
    pub(super) fn remove_expired(&mut self, key: &[u8], fields: &[&[u8]]) {
        if self.may_remove_expired() {
            self.core.store.expire_named_fields(self.db, key, fields, self.now_ms);
        }
    }

    /// A removal that cannot be committed would hold back the reply of a read. And reads do not
    /// wait for a snapshot that has used up its memory, so they must not add to it.
    pub(super) fn may_remove_expired(&self) -> bool {
        !self.core.durability.is_blocked() && !snapshot::is_crowded(self.core)
    }

    /// Records that fields of this hash expire at `at_ms`. Not every replica supports field expiry.
    pub(super) fn fields_expire(&mut self, key: &[u8], at_ms: i64) {
        self.core.store.note_field_expiry(self.db, key, at_ms);
        self.effect_needs(Feature::FieldExpiry);
    }
}

/// `key time [NX|XX|GT|LT] FIELDS n field...`
fn set(ctx: &mut Ctx<'_>, args: &[&[u8]], unit_ms: i64, base_ms: i64) -> CommandResult {
    let key = args[1];
    let (conditions, fields) = fields::with_options(ctx, args, (3, 1), Conditions::parse)?;
    let at_ms = point_ms(integer(args[2])?, unit_ms, base_ms, ctx.command.name)?;
    // On a replica or while loading, the HDEL that follows in the stream deletes the fields.
    let deletes = at_ms <= ctx.now_ms && !ctx.is_replay();
    let now_ms = ctx.keys().fields_now_ms();
    let mut changed = Changed::default();
    let answers = ctx.keys().change_hash(key, Missing::Skip, |hash, limits| {
        let mut answers = Vec::with_capacity(fields.len());
        for field in fields {
            answers.push(match hash.view(now_ms).expiry_ms(field) {
                None => NO_FIELD,
                Some(old_ms) if !conditions.allow(old_ms, at_ms) => NOT_ALLOWED,
                Some(_) if deletes => {
                    hash.remove(field);
                    changed.deleted.push(*field);
                    DELETED
                }
                Some(_) => {
                    hash.set_expiry(field, Some(at_ms), limits);
                    changed.timed.push(*field);
                    DONE_SO
                }
            });
        }
        answers
    })?;
    changed.propagate(ctx, key, at_ms);
    let answers = answers.unwrap_or_else(|| vec![NO_FIELD; fields.len()]);
    ctx.reply.array(answers.len());
    answers.into_iter().for_each(|answer| ctx.reply.integer(answer));
    DONE
}

/// `HEXPIRE key seconds [NX|XX|GT|LT] FIELDS n field...`
pub(super) fn hexpire(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let now_ms = ctx.now_ms;
    set(ctx, args, 1000, now_ms)
}

/// `HPEXPIRE key milliseconds [NX|XX|GT|LT] FIELDS n field...`
pub(super) fn hpexpire(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let now_ms = ctx.now_ms;
    set(ctx, args, 1, now_ms)
}

/// `HEXPIREAT key seconds [NX|XX|GT|LT] FIELDS n field...`
pub(super) fn hexpireat(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    set(ctx, args, 1000, 0)
}

/// `HPEXPIREAT key milliseconds [NX|XX|GT|LT] FIELDS n field...`
pub(super) fn hpexpireat(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    set(ctx, args, 1, 0)
}

/// `HPERSIST key FIELDS n field...`
pub(super) fn hpersist(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let key = args[1];
    let fields = fields::at(args, 2, NOT_AS_MANY)?;
    let now_ms = ctx.keys().fields_now_ms();
    let mut persisted: Vec<&[u8]> = Vec::new();
    let answers = ctx.keys().change_hash(key, Missing::Skip, |hash, limits| {
        let mut answers = Vec::with_capacity(fields.len());
        for field in fields {
            answers.push(match hash.view(now_ms).expiry_ms(field) {
                None => NO_FIELD,
                Some(None) => NO_EXPIRY,
                Some(Some(_)) => {
                    hash.set_expiry(field, None, limits);
                    persisted.push(*field);
                    DONE_SO
                }
            });
        }
        answers
    })?;
    if !persisted.is_empty() {
        ctx.touched(key);
        let count = IntText::new(persisted.len() as i64);
        ctx.effect(&[&[&b"HPERSIST"[..], key, b"FIELDS", &count], &persisted[..]].concat());
        ctx.notify(Class::Hash, "hpersist", key);
    }
    let answers = answers.unwrap_or_else(|| vec![NO_FIELD; fields.len()]);
    ctx.reply.array(answers.len());
    answers.into_iter().for_each(|answer| ctx.reply.integer(answer));
    DONE
}

/// `key FIELDS n field...`, answered for each field.
fn propagate(ctx: &mut Ctx<'_>, args: &[&[u8]], shown: impl Fn(i64) -> i64) -> CommandResult {
    let fields = fields::at(args, 2, CommandError::SYNTAX)?;
    let (mut keys, reply) = ctx.split();
    let hash: Option<HashView<'_>> = keys.hash(args[1])?;
    reply.array(fields.len());
    for field in fields {
        reply.integer(match hash.and_then(|hash| hash.expiry_ms(field)) {
            None => NO_FIELD,
            Some(None) => NO_EXPIRY,
            Some(Some(at_ms)) => shown(at_ms),
        });
    }
    DONE
}

/// `HTTL key FIELDS n field...`
pub(super) fn httl(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let now_ms = ctx.now_ms;
    propagate(ctx, args, |at_ms| seconds(at_ms.saturating_sub(now_ms).max(0)))
}

/// `HPTTL key FIELDS n field...`
pub(super) fn hpttl(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let now_ms = ctx.now_ms;
    propagate(ctx, args, |at_ms| at_ms.saturating_sub(now_ms).max(0))
}

/// `HEXPIRETIME key FIELDS n field...`
pub(super) fn hexpiretime(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    propagate(ctx, args, seconds)
}

/// `HPEXPIRETIME key FIELDS n field...`
pub(super) fn hpexpiretime(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    propagate(ctx, args, |at_ms| at_ms)
}
