//! DUMP and RESTORE: a value as bytes, and back.

use std::cell::Cell;

use holdfast_store::Value;
use holdfast_store::number::{IntText, parse_i64};
use holdfast_store::rdb::{Problem, RdbError, dump_payload, with_right_sum};
use holdfast_store::rdb::{TOO_LARGE, restore_payload_within};

use crate::commands::parse::{integer, is_keyword};
use crate::commands::{CommandError, Ctx, types};
use crate::config::Name;
use crate::engine::dispatch::reserve;
use crate::engine::keyspace::access::{CommandResult, DONE};
use crate::engine::keyspace::memory::account::UNCHECKED_BYTES;
use crate::engine::keyspace::notify::Class;
use crate::engine::replication::features::Feature;

/// `DUMP key`
pub(super) fn dump(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let reservation = ctx.reservation();
    let (mut keys, reply) = ctx.split();
    let limits = keys.limits();
    match keys.value(args[1]) {
        Some(value) => {
            // The payload, and the reply.
            reservation.check_payload(value, &limits, 2)?;
            reply.bulk(&dump_payload(value, &limits));
        }
        None => reply.null(),
    }
    DONE
}

/// The encoding of a payload by its type byte, named as in Redis' log.
fn form_name(payload: &[u8]) -> &'static str {
    match payload.first() {
        Some(9) => "Zipmap",
        Some(10) => "List ziplist",
        Some(11) => "Intset",
        Some(12) => "Zset ziplist",
        Some(13) => "Hash ziplist",
        Some(14 | 18) => "Quicklist",
        Some(15 | 19 | 21 | 26 | 27) => "Stream listpack",
        Some(16 | 25) => "Hash listpack",
        Some(17) => "Zset listpack",
        Some(20) => "Set listpack",
        _ => "Value",
    }
}

/// Whether a payload has the RDB version of Redis 7.4 or later, or a later one than Valkey 9.1.
fn is_recent(payload: &[u8]) -> bool {
    matches!(payload.last_chunk::<10>(), Some([12..=79 | 81.., 0, ..]))
}

/// The RESTORE error for an unreadable payload.
fn refusal(error: RdbError, key: &[u8], payload: &[u8]) -> CommandError {
    match error.problem {
        Problem::Version(_) | Problem::Checksum => CommandError::BAD_PAYLOAD,
        problem @ Problem::Type { .. } => CommandError::text(format!(
            "ERR {problem}, for key '{:.128}'",
            key.escape_ascii().to_string()
        )),
        problem => {
            tracing::warn!("{} integrity check failed: {problem}", form_name(payload));
            CommandError::BAD_FORMAT
        }
    }
}

#[derive(Debug, Default)]
struct Options {
    replace: bool,
    absolute: bool,
    idle_s: Option<u64>,
    frequency: Option<u8>,
}

impl Options {
    fn parse(args: &[&[u8]]) -> Result<Self, CommandError> {
        let mut options = Self::default();
        let mut args = args.iter();
        while let Some(arg) = args.next() {
            let exclusive = options.idle_s.is_none() && options.frequency.is_none();
            if is_keyword(arg, "REPLACE") {
                options.replace = true;
            } else if is_keyword(arg, "ABSTTL") {
                options.absolute = true;
            } else if is_keyword(arg, "IDLETIME") && exclusive {
                let number = integer(args.next().ok_or(CommandError::SYNTAX)?)?;
                let invalid = CommandError::new("ERR Invalid IDLETIME value, must be >= 0");
                options.idle_s = Some(u64::try_from(number).map_err(|_| invalid)?);
            } else if is_keyword(arg, "FREQ") && exclusive {
                let number = integer(args.next().ok_or(CommandError::SYNTAX)?)?;
                let invalid = CommandError::new("ERR Invalid FREQ value, must be >= 0 and <= 255");
                options.frequency = Some(u8::try_from(number).map_err(|_| invalid)?);
            } else {
                return Err(CommandError::SYNTAX);
            }
        }
        Ok(options)
    }
}

/// The value of a payload, if there is memory for it under this key.
fn decode(ctx: &Ctx<'_>, key: &[u8], payload: &[u8]) -> Result<Value, CommandError> {
    let resealed = ctx.core.skips_checksums.then(|| with_right_sum(payload));
    let checked = resealed.as_deref().unwrap_or(payload);
    let (limits, mut reservation) = (ctx.core.store.limits(), ctx.reservation());
    // The log's copies of the payload come later.
    let (copies, wanted) = (reserve::log_copies(ctx.core, payload.len()), Cell::new(0));
    let has_room = |bytes: usize| {
        wanted.set(bytes.saturating_add(copies));
        reservation.has_room(wanted.get())
    };
    let restored = restore_payload_within(checked, &limits, UNCHECKED_BYTES, &has_room);
    let value = restored.map_err(|error| match error.problem {
        TOO_LARGE => reservation.refusal(wanted.get()),
        _ => refusal(error, key, payload),
    })?;
    ctx.keep_result(&mut reservation, key, value.heap_bytes())?;
    ctx.reserve_arrival((ctx.db, key), &value, 0)?;
    Ok(value)
}

/// `RESTORE key ttl payload [REPLACE] [ABSTTL] [IDLETIME s] [FREQ n]`
pub(super) fn restore(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let (key, payload) = (args[1], args[3]);
    let options = Options::parse(args.get(4..).unwrap_or_default())?;
    if !options.replace && ctx.keys().contains(key) {
        return Err(CommandError::new("BUSYKEY Target key name already exists."));
    }
    let ttl_ms = parse_i64(args[2]).ok_or(CommandError::NOT_AN_INTEGER)?;
    if ttl_ms < 0 {
        return Err(CommandError::new("ERR Invalid TTL value, must be >= 0"));
    }
    let value = decode(ctx, key, payload)?;
    if ctx.core.is_sharded() && args[0].eq_ignore_ascii_case(b"restore-asking") {
        crate::engine::search::definitions::on_moved_keys(&mut ctx.core.search);
    }
    let is_object = matches!(value, Value::Object(_));
    let at_ms = match ttl_ms {
        0 => None,
        _ if options.absolute => Some(ttl_ms),
        _ => Some(ttl_ms.saturating_add(ctx.now_ms)),
    };
    let existed = ctx.keys().remove(key);
    if at_ms.is_some_and(|at_ms| at_ms <= ctx.now_ms) && !ctx.is_replay() {
        if existed {
            ctx.touched(key);
            ctx.effect_removal(key, Name::LazyfreeLazyServerDel);
            ctx.notify(Class::Generic, "del", key);
        }
        ctx.reply.ok();
        return DONE;
    }
    // Older replicas refuse a payload for its version, even if its value has an older encoding.
    let converted = (is_recent(payload) && !ctx.is_replay() && !is_object)
        .then(|| dump_payload(&value, &ctx.core.store.limits()));
    let payload = converted.as_deref().unwrap_or(payload);
    if is_recent(payload) {
        ctx.effect_needs(Feature::Redis8);
    }
    ctx.keys().set(key, value, at_ms);
    let (db, now_ms) = (ctx.db, ctx.now_ms);
    types::arrived(ctx, db, key, None);
    if ctx.core.store.with_expiring_fields(db) > 0 {
        // The expiring fields may be this key's, and may be gone before this loop iteration ends.
        ctx.effect_needs(Feature::FieldExpiry);
    }
    if let Some(idle_s) = options.idle_s {
        ctx.core.store.set_idle_s(db, key, idle_s, now_ms);
    }
    if let Some(frequency) = options.frequency {
        ctx.core.store.set_frequency(db, key, frequency, now_ms);
    }
    ctx.touched(key);
    let at = IntText::new(at_ms.unwrap_or(0));
    let mut argv = [&[b"RESTORE", key, &at, payload], args.get(4..).unwrap_or_default()].concat();
    if at_ms.is_some() && !options.absolute {
        argv.push(b"ABSTTL");
    }
    ctx.effect(&argv);
    ctx.notify(Class::Generic, "restore", key);
    ctx.reply.ok();
    DONE
}
