//! HSETEX, HGETEX and HGETDEL.
//!
//! Conditions are not replicated, because the primary has already evaluated them.

use holdfast_store::Value;
use holdfast_store::number::IntText;

use super::expiry::{Changed, point_ms};
use super::fields::{self, NOT_AS_MANY};
use crate::commands::parse::{integer, is_keyword};
use crate::commands::{CommandError, Ctx};
use crate::engine::keyspace::access::{CommandResult, DONE, Missing, answer_text};
use crate::engine::keyspace::notify::Class;
use crate::engine::replication::features::Feature;

/// The expiry option.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Expiry<'a> {
    #[default]
    Unsaid,
    Keep,
    Clear,
    /// The unit in milliseconds, whether the time is relative, and the argument.
    At(i64, bool, &'a [u8]),
}

#[derive(Debug, Default)]
struct Options<'a> {
    /// Whether the key must exist (XX) or must not (NX).
    key: Option<bool>,
    /// Whether all fields must exist (FXX) or none (FNX).
    fields: Option<bool>,
    expiry: Expiry<'a>,
}

/// Records a condition, and rejects its opposite.
fn note(condition: &mut Option<bool>, wanted: bool) -> Result<(), CommandError> {
    if condition.is_some_and(|said| said != wanted) {
        return Err(CommandError::SYNTAX);
    }
    *condition = Some(wanted);
    Ok(())
}

impl<'a> Options<'a> {
    /// `writes` is true for HSETEX and false for HGETEX.
    fn parse(args: &[&'a [u8]], writes: bool) -> Result<Self, CommandError> {
        let mut options = Self::default();
        let mut args = args.iter();
        while let Some(arg) = args.next() {
            let unit = [("EX", 1000, true), ("PX", 1, true), ("EXAT", 1000, false)]
                .into_iter()
                .chain([("PXAT", 1, false)])
                .find(|(keyword, ..)| is_keyword(arg, keyword));
            if let Some((_, unit_ms, relative)) = unit {
                let number = *args.next().ok_or(CommandError::SYNTAX)?;
                options.say(Expiry::At(unit_ms, relative, number))?;
            } else if is_keyword(arg, "KEEPTTL") && writes {
                options.say(Expiry::Keep)?;
            } else if is_keyword(arg, "PERSIST") && !writes {
                options.say(Expiry::Clear)?;
            } else if is_keyword(arg, "NX") && writes {
                note(&mut options.key, false)?;
            } else if is_keyword(arg, "XX") && writes {
                note(&mut options.key, true)?;
            } else if is_keyword(arg, "FNX") && writes {
                note(&mut options.fields, false)?;
            } else if is_keyword(arg, "FXX") && writes {
                note(&mut options.fields, true)?;
            } else {
                return Err(CommandError::SYNTAX);
            }
        }
        Ok(options)
    }

    /// The same expiry option may be repeated, but different ones conflict.
    fn say(&mut self, expiry: Expiry<'a>) -> Result<(), CommandError> {
        let same = match (self.expiry, expiry) {
            (Expiry::Unsaid, _) => true,
            (Expiry::At(unit, relative, _), Expiry::At(again, again_relative, _)) => {
                (unit, relative) == (again, again_relative)
            }
            (said, again) => said == again,
        };
        self.expiry = expiry;
        if same { Ok(()) } else { Err(CommandError::SYNTAX) }
    }
}

/// The point in time that the options mean.
fn at_ms(ctx: &Ctx<'_>, expiry: Expiry<'_>) -> Result<Option<i64>, CommandError> {
    let Expiry::At(unit_ms, relative, number) = expiry else { return Ok(None) };
    let base_ms = if relative { ctx.now_ms } else { 0 };
    point_ms(integer(number)?, unit_ms, base_ms, ctx.command.name).map(Some)
}

/// `HSETEX key [NX|XX] [FNX|FXX] [EX s|PX ms|EXAT s|PXAT ms|KEEPTTL] FIELDS n field value...`
pub(super) fn hsetex(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    ctx.request_needs(Feature::Valkey9);
    let key = args[1];
    let (options, pairs) =
        fields::with_options(ctx, args, (2, 2), |args| Options::parse(args, true))?;
    let (pairs, _) = pairs.as_chunks::<2>();
    let mut keys = ctx.keys();
    let hash = keys.hash(key)?;
    let there = |[field, _]: &[&[u8]; 2]| hash.is_some_and(|hash| hash.get(field).is_some());
    let key_fits = options.key.is_none_or(|wanted| wanted == hash.is_some());
    let fields_fit = options.fields.is_none_or(|wanted| pairs.iter().all(|p| there(p) == wanted));
    let at_ms = if key_fits { at_ms(ctx, options.expiry)? } else { None };
    if !key_fits || !fields_fit {
        ctx.remove_expired(key, &pairs.iter().map(|[field, _]| *field).collect::<Vec<_>>());
        ctx.reply.integer(0);
        return DONE;
    }
    if at_ms.is_some_and(|at_ms| at_ms <= ctx.now_ms) && !ctx.is_replay() {
        delete(ctx, key, pairs)?;
    } else {
        write(ctx, key, pairs, options.expiry == Expiry::Keep, at_ms)?;
    }
    ctx.reply.integer(1);
    DONE
}

/// Sets fields, each with this expiry.
fn write(
    ctx: &mut Ctx<'_>,
    key: &[u8],
    pairs: &[[&[u8]; 2]],
    keep: bool,
    at_ms: Option<i64>,
) -> Result<(), CommandError> {
    let now_ms = ctx.keys().fields_now_ms();
    // A field that has expired here is still live on replicas, so it must not be sent with KEEPTTL.
    let (mut over, mut kept, mut plain): (usize, Vec<&[u8]>, Vec<&[u8]>) = Default::default();
    ctx.keys().change_hash(key, Missing::Create, |hash, limits| {
        for [field, value] in pairs {
            let was_over = hash.is_expired(field, now_ms);
            over += usize::from(was_over);
            if keep && !was_over && hash.expiry_ms(field).flatten().is_some() {
                hash.set_keeping_expiry(field, value, limits);
                kept.extend([*field, *value]);
            } else {
                hash.set(field, value, limits);
                plain.extend([*field, *value]);
            }
            if at_ms.is_some() {
                hash.set_expiry(field, at_ms, limits);
            }
        }
    })?;
    ctx.touched(key);
    let count = |keywords: &[&[u8]]| IntText::new((keywords.len() / 2) as i64);
    if !kept.is_empty() {
        ctx.effect_needs(Feature::FieldExpiry);
        let head = [&b"HSETEX"[..], key, b"KEEPTTL", b"FIELDS", &count(&kept)];
        ctx.effect(&[&head[..], &kept].concat());
    }
    if let Some(at_ms) = at_ms {
        ctx.fields_expire(key, at_ms);
        let at = IntText::new(at_ms);
        let head = [&b"HSETEX"[..], key, b"PXAT", &at, b"FIELDS", &count(&plain)];
        ctx.effect(&[&head[..], &plain].concat());
    } else if !plain.is_empty() {
        // Every replica supports HSET.
        ctx.effect(&[&[&b"HSET"[..], key], &plain[..]].concat());
    }
    ctx.notify_fields_over(over, key);
    ctx.notify(Class::Hash, "hset", key);
    if at_ms.is_some() {
        ctx.notify(Class::Hash, "hexpire", key);
    }
    Ok(())
}

/// Handles fields set with an expiry in the past, which deletes them.
fn delete(ctx: &mut Ctx<'_>, key: &[u8], pairs: &[[&[u8]; 2]]) -> Result<(), CommandError> {
    let fields: Vec<&[u8]> = pairs.iter().map(|[field, _]| *field).collect();
    let removed = ctx.keys().change_hash(key, Missing::Skip, |hash, _| {
        fields.iter().filter(|field| hash.remove(field)).count()
    })?;
    if removed.unwrap_or(0) > 0 {
        ctx.touched(key);
        ctx.effect(&[&[&b"HDEL"[..], key], &fields[..]].concat());
    }
    ctx.notify(Class::Hash, "hset", key);
    ctx.notify(Class::Hash, "hexpire", key);
    ctx.notify_fields_over(fields.len(), key);
    if removed.unwrap_or(0) > 0 {
        ctx.notify_if_gone(key);
    }
    Ok(())
}

/// Writes the values of fields.
fn give(ctx: &mut Ctx<'_>, key: &[u8], fields: &[&[u8]]) -> Result<(), CommandError> {
    let (mut keys, reply) = ctx.split();
    let hash = keys.hash(key)?;
    reply.array(fields.len());
    for field in fields {
        match hash.and_then(|hash| hash.get(field)) {
            Some(value) => answer_text(reply, &value),
            None => reply.null(),
        }
    }
    Ok(())
}

/// Replies with values that are no longer in the hash.
fn write_all(ctx: &mut Ctx<'_>, values: &[Option<Vec<u8>>]) {
    ctx.reply.array(values.len());
    for value in values {
        match value {
            Some(value) => ctx.reply.bulk(value),
            None => ctx.reply.null(),
        }
    }
}

/// `HGETEX key [EX s|PX ms|EXAT s|PXAT ms|PERSIST] FIELDS n field...`
pub(super) fn hgetex(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    ctx.request_needs(Feature::Valkey9);
    let key = args[1];
    let (options, fields) =
        fields::with_options(ctx, args, (2, 1), |args| Options::parse(args, false))?;
    ctx.keys().hash(key)?;
    let at_ms = at_ms(ctx, options.expiry)?;
    let deletes = at_ms.is_some_and(|at_ms| at_ms <= ctx.now_ms) && !ctx.is_replay();
    if !deletes {
        give(ctx, key, fields)?;
    }
    let now_ms = ctx.keys().fields_now_ms();
    let (mut changed, mut persisted) = (Changed::default(), Vec::new());
    let mut answers: Vec<Option<Vec<u8>>> = Vec::new();
    if options.expiry != Expiry::Unsaid {
        ctx.keys().change_hash(key, Missing::Skip, |hash, limits| {
            for field in fields {
                let Some(old_ms) = hash.view(now_ms).expiry_ms(field) else {
                    answers.push(None);
                    continue;
                };
                if deletes {
                    answers.push(hash.get(field).map(|value| value.to_vec()));
                    hash.remove(field);
                    changed.deleted.push(*field);
                } else if at_ms.is_some() {
                    hash.set_expiry(field, at_ms, limits);
                    changed.timed.push(*field);
                } else if old_ms.is_some() {
                    hash.set_expiry(field, None, limits);
                    persisted.push(*field);
                }
            }
        })?;
    }
    if deletes {
        // A field that is named twice is gone the second time.
        answers.resize(fields.len(), None);
        write_all(ctx, &answers);
    }
    changed.propagate(ctx, key, at_ms.unwrap_or_default());
    if !persisted.is_empty() {
        ctx.touched(key);
        let count = IntText::new(persisted.len() as i64);
        ctx.effect(&[&[&b"HPERSIST"[..], key, b"FIELDS", &count], &persisted[..]].concat());
        ctx.notify(Class::Hash, "hpersist", key);
    }
    ctx.remove_expired(key, fields);
    DONE
}

/// `HGETDEL key FIELDS n field...`
pub(super) fn hgetdel(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    ctx.request_needs(Feature::Valkey9);
    let key = args[1];
    let fields = fields::at(args, 2, NOT_AS_MANY)?;
    ctx.keys().hash(key)?;
    let now_ms = ctx.keys().fields_now_ms();
    if let Some(Value::Hash(hash)) = ctx.large_value(key) {
        let values = fields.iter().filter_map(|field| hash.view(now_ms).get(field));
        ctx.reserve_removal(values.map(|value| value.len()), 1)?;
    }
    let mut removed: Vec<&[u8]> = Vec::new();
    let answers = ctx.keys().change_hash(key, Missing::Skip, |hash, _| {
        let mut answers = Vec::with_capacity(fields.len());
        for field in fields {
            answers.push(hash.view(now_ms).get(field).map(|value| value.to_vec()));
            if answers.last().is_some_and(Option::is_some) {
                hash.remove(field);
                removed.push(*field);
            }
        }
        answers
    })?;
    if !removed.is_empty() {
        ctx.touched(key);
        ctx.effect(&[&[&b"HDEL"[..], key], &removed[..]].concat());
        ctx.notify(Class::Hash, "hdel", key);
        ctx.notify_if_gone(key);
    }
    let answers = answers.unwrap_or_else(|| vec![None; fields.len()]);
    write_all(ctx, &answers);
    ctx.remove_expired(key, fields);
    DONE
}
