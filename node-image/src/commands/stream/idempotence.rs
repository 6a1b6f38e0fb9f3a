//! Idempotent producers: the IDMP and IDMPAUTO options of XADD, XCFGSET and XIDMPRECORD.
//!
//! Only the primary decides what is a duplicate. As in Redis, it propagates a new message with its
//! id and a duplicate with `*`, which a replica only counts.

use std::borrow::Cow;
use std::sync::Arc;

use holdfast_store::stream::{Producers, Stream, Window};
use xxhash_rust::xxh3::Xxh3Default;

use super::access::write_id;
use super::ids::{self, NewId};
use crate::commands::parse::{integer, is_keyword};
use crate::commands::{CommandError, Ctx};
use crate::config::Name;
use crate::engine::keyspace::access::{CommandResult, DONE, Missing};
use crate::engine::replication::features::Feature;

/// The IDMP or IDMPAUTO option.
#[derive(Debug, Clone, Copy)]
pub(super) struct Message<'a> {
    pub(super) producer: &'a [u8],
    /// `None` for IDMPAUTO.
    name: Option<&'a [u8]>,
}

impl<'a> Message<'a> {
    /// Parses the option at the start of `args` into `option`. Returns its number of values.
    pub(super) fn parse(
        args: &[&'a [u8]],
        option: &mut Option<Self>,
    ) -> Result<usize, CommandError> {
        let (keyword, producer, name) = match *args {
            [arg, producer, ..] if is_keyword(arg, "IDMPAUTO") => ("IDMPAUTO", producer, None),
            [_, producer, name, ..] => ("IDMP", producer, Some(name)),
            _ => return Err(ids::INVALID),
        };
        let problem = match (option.replace(Self { producer, name }), producer, name) {
            (Some(_), ..) => "IDMP/IDMPAUTO specified multiple times".to_owned(),
            (_, [], _) => format!("{keyword} requires a non-empty producer ID"),
            (.., Some([])) => "IDMP requires a non-empty idempotent ID".to_owned(),
            _ => return Ok(1 + usize::from(name.is_some())),
        };
        Err(CommandError::text(format!("ERR syntax error, {problem}")))
    }

    pub(super) fn name(self, fields: &[&[u8]]) -> Cow<'a, [u8]> {
        self.name.map_or_else(|| content_name(fields).into(), Cow::Borrowed)
    }
}

/// The name that IDMPAUTO gives to a message, whatever the order of its fields. It equals the name
/// in the snapshots of Redis 8.8, so that a retry is still recognized after a migration.
fn content_name(fields: &[&[u8]]) -> Vec<u8> {
    let (mut low, mut high, mut parity) = (0_u64, 0_u64, 0_u128);
    for [field, value] in fields.as_chunks::<2>().0 {
        let mut hasher = Xxh3Default::new();
        for part in [field, &(field.len() as u64).to_le_bytes()[..], value] {
            hasher.update(part);
        }
        let hash = hasher.digest128();
        low = low.wrapping_add(hash as u64);
        high = high.wrapping_add((hash >> 64) as u64);
        parity ^= hash;
    }
    let halves = [(low, (parity >> 64) as u64), (high, parity as u64)];
    halves.map(|(sum, parity)| (sum ^ parity.rotate_left(1)).to_le_bytes()).concat()
}

/// The limits of a stream that has none of its own yet.
pub(super) fn default_window(ctx: &Ctx<'_>) -> Window {
    let number = |name| ctx.core.config.int(name) as u64;
    Window { duration_s: number(Name::StreamIdmpDuration), size: number(Name::StreamIdmpMaxsize) }
}

/// A stream's producers, which start with `window` if they are new.
pub(super) fn producers(stream: &mut Stream, window: Window) -> &mut Producers {
    Arc::make_mut(stream.log.producers.get_or_insert_with(|| Arc::new(Producers::new(window))))
}

/// Changes the producers of a stream, and propagates the request.
fn change(
    ctx: &mut Ctx<'_>,
    key: &[u8],
    change: impl FnOnce(&mut Producers),
) -> Result<(), CommandError> {
    let window = default_window(ctx);
    ctx.keys().change_stream(key, Missing::Skip, |stream, _| change(producers(stream, window)))?;
    ctx.effect_needs(Feature::Redis8);
    ctx.changed_inside(key);
    Ok(())
}

/// If XADD repeats a message, replies with the id of its entry and returns true.
pub(super) fn answer_duplicate(
    ctx: &mut Ctx<'_>,
    key: &[u8],
    (producer, name): (&[u8], &[u8]),
    wanted: NewId,
) -> Result<bool, CommandError> {
    const EXPLICIT: &str =
        "ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs";
    if wanted != NewId::Auto {
        return if ctx.is_replay() { Ok(false) } else { Err(CommandError::new(EXPLICIT)) };
    }
    let now_ms = ctx.now_ms;
    let find = |stream: &Stream| stream.log.producers.as_ref()?.find(producer, name, now_ms);
    let id = ctx.keys().stream(key)?.and_then(find);
    if id.is_none() && !ctx.is_replay() {
        return Ok(false);
    }
    change(ctx, key, |producers| producers.duplicates = producers.duplicates.wrapping_add(1))?;
    write_id(ctx.reply, id.unwrap_or_default());
    Ok(true)
}

/// `XCFGSET key [IDMP-DURATION seconds] [IDMP-MAXSIZE count]`
pub(super) fn xcfgset(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let (key, default) = (args[1], default_window(ctx));
    let own = ctx
        .keys()
        .stream(key)?
        .map(|stream| stream.log.producers.as_deref().map(Producers::window));
    let old = own.ok_or(CommandError::NO_SUCH_KEY)?.unwrap_or(default);
    if args.len() == 2 {
        return Err(CommandError::new("ERR At least one parameter must be specified"));
    }
    let (mut duration_s, mut size) = (None, None);
    for pair in args[2..].chunks(2) {
        let (name, setting, range, unit) = match pair {
            [option, _] if is_keyword(option, "IDMP-DURATION") => {
                ("IDMP-DURATION", &mut duration_s, Window::DURATIONS_S, "seconds")
            }
            [option, _] if is_keyword(option, "IDMP-MAXSIZE") => {
                ("IDMP-MAXSIZE", &mut size, Window::SIZES, "entries")
            }
            _ => return Err(CommandError::SYNTAX),
        };
        if setting.is_some() {
            return Err(CommandError::text(format!("ERR {name} specified multiple times")));
        }
        if !range.contains(setting.insert(integer(pair[1])? as u64)) {
            let (min, max) = range.into_inner();
            return Err(CommandError::text(format!(
                "ERR {name} must be between {min} and {max} {unit}"
            )));
        }
    }
    let new =
        Window { duration_s: duration_s.unwrap_or(old.duration_s), size: size.unwrap_or(old.size) };
    if new != old {
        change(ctx, key, |producers| producers.reset(new))?;
    }
    ctx.reply.ok();
    DONE
}

/// `XIDMPRECORD key producer message id`, which Redis writes when it rewrites its AOF.
pub(super) fn xidmprecord(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let (key, producer, name, id) = (args[1], args[2], args[3], ids::strict(args[4], 0)?);
    if producer.is_empty() || name.is_empty() {
        let which = if producer.is_empty() { "producer" } else { "idempotent" };
        return Err(CommandError::text(format!("ERR {which} ID must be non-empty")));
    }
    let (now_ms, is_replay) = (ctx.now_ms, ctx.is_replay());
    let mut keys = ctx.keys();
    let log = &keys.stream(key)?.ok_or(CommandError::NO_SUCH_KEY)?.log;
    if log.get(id).is_none() && !is_replay {
        return Err(CommandError::new("ERR No such message in stream"));
    }
    match log.producers.as_ref().and_then(|producers| producers.find(producer, name, now_ms)) {
        Some(known) if known == id => {}
        Some(_) if !is_replay => {
            return Err(CommandError::new(
                "ERR IID already exists for this producer with a different stream ID",
            ));
        }
        _ => change(ctx, key, |producers| producers.record(producer, name, id))?,
    }
    ctx.reply.ok();
    DONE
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::secrets::hex;

    #[test]
    fn content_gets_the_name_that_redis_gives_it() {
        assert_eq!(hex(&content_name(&[b"fv", b""])), "e3567d0a61d4ef6b654a49dbcd9ddb90");
        let name = content_name(&[b"g", b"w", b"f", b"v"]);
        assert_eq!(hex(&name), "845d09935adce8c49c7b239550de2bcd");
    }
}
