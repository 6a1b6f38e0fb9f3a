//! XADD and XTRIM.
//!
//! Replicas get the generated id, and an exact length or minimum id in place of approximate
//! trimming. KEEPREF is the default and is left out, because older replicas do not know it.

use std::sync::Arc;

use holdfast_store::stream::{ENTRY_BYTES_MAX, References, Stream, StreamId, Trim};

use super::delete::parse_references;
use super::idempotence::{self, Message};
use super::ids::{self, NewId};
use crate::commands::parse::{integer, is_keyword};
use crate::commands::{CommandError, Ctx, Origin};
use crate::engine::keyspace::access::{CommandResult, DONE, Missing};
use crate::engine::keyspace::notify::Class;
use crate::engine::replication::features::Feature;

const LIMIT_WITHOUT_TILDE: CommandError =
    CommandError::new("ERR syntax error, LIMIT cannot be used without the special ~ option");

/// How a stream is trimmed.
#[derive(Debug, Clone, Copy)]
struct Trimming {
    to: Trim,
    approximate: bool,
    /// The position of the length or ID in the request.
    at: usize,
    limit: Option<u64>,
}

#[derive(Debug, Default)]
struct Options<'a> {
    trim: Option<Trimming>,
    /// With its position in the request.
    references: Option<(References, usize)>,
    skips_missing: bool,
    message: Option<Message<'a>>,
    /// The ID given to XADD, and its position in the request.
    id: Option<(NewId, usize)>,
}

/// What trimming did.
#[derive(Default)]
struct Trimmed {
    count: u64,
    /// A strategy and threshold with the same result on every replica, if the request's may differ.
    exact: Option<(&'static str, String)>,
}

impl<'a> Options<'a> {
    fn parse(ctx: &Ctx<'_>, args: &[&'a [u8]], is_xadd: bool) -> Result<Self, CommandError> {
        let mut options = Self::default();
        let mut limit = None;
        let mut at = 2;
        while let Some(option) = args.get(at) {
            let value = args.get(at + 1);
            match value {
                _ if is_xadd && *option == b"*" => {
                    options.id = Some((NewId::Auto, at));
                    break;
                }
                Some(_) if is_keyword(option, "MAXLEN") || is_keyword(option, "MINID") => {
                    if options.trim.is_some() {
                        return Err(CommandError::new(
                            "ERR syntax error, MAXLEN and MINID options at the same time are not \
                             compatible",
                        ));
                    }
                    let trim = parse_trim(args, at)?;
                    at = trim.at;
                    options.trim = Some(trim);
                }
                Some(value) if is_keyword(option, "LIMIT") => {
                    let negative = CommandError::new("ERR The LIMIT argument must be >= 0.");
                    limit = Some(u64::try_from(integer(value)?).map_err(|_| negative)?);
                    at += 1;
                }
                _ if options.references.is_none() && parse_references(option).is_some() => {
                    options.references =
                        parse_references(option).map(|references| (references, at));
                }
                Some(_)
                    if is_xadd
                        && (is_keyword(option, "IDMP") || is_keyword(option, "IDMPAUTO")) =>
                {
                    at += Message::parse(&args[at..], &mut options.message)?;
                }
                _ if is_xadd && is_keyword(option, "NOMKSTREAM") => options.skips_missing = true,
                _ if is_xadd => {
                    options.id = Some((ids::new(option)?, at));
                    break;
                }
                _ => return Err(CommandError::SYNTAX),
            }
            at += 1;
        }
        options.set_limit(ctx, limit, is_xadd)?;
        Ok(options)
    }

    fn trim(&self, stream: &mut Stream) -> Trimmed {
        let Some(Trimming { to, approximate, limit, .. }) = self.trim else {
            return Trimmed::default();
        };
        let (count, last_removed) = match self.references.unwrap_or_default().0 {
            References::Keep => (stream.log.trim(to, approximate, limit), StreamId::MIN),
            references => stream.trim_entries(to, references, limit),
        };
        let exact = if matches!(self.references, Some((References::Acked, _))) {
            // With a length, the result would depend on how the entries are grouped into nodes.
            last_removed.next().map(|id| ("MINID", id.to_string()))
        } else {
            approximate.then(|| match to {
                Trim::MaxLen(_) => ("MAXLEN", stream.log.len().to_string()),
                Trim::MinId(id) if stream.log.is_empty() => ("MINID", id.to_string()),
                Trim::MinId(_) => ("MINID", stream.log.first_id().to_string()),
            })
        };
        Trimmed { count, exact }
    }

    /// Propagates the request, with the id that XADD generated and with exact trimming.
    fn propagate(&self, ctx: &mut Ctx<'_>, id: &str, trimmed: &Trimmed) {
        let mut args = ctx.args.to_vec();
        if let Some((NewId::Auto | NewId::InMs(_), at)) = self.id {
            args[at] = id.as_bytes();
        }
        if let (Some(trim), Some((strategy, threshold))) = (self.trim, &trimmed.exact) {
            let has_operator = matches!(args[trim.at - 1], b"~" | b"=");
            (args[trim.at - 1], args[trim.at]) = (b"=", threshold.as_bytes());
            let name = &mut args[trim.at - 1 - usize::from(has_operator)];
            if !is_keyword(name, strategy) {
                *name = strategy.as_bytes();
            }
        }
        match self.references {
            Some((References::Keep, at)) => {
                args.remove(at);
                ctx.request_needs(Feature::Redis8);
            }
            Some(_) => ctx.effect_needs(Feature::Redis8),
            None => {}
        }
        ctx.effect(&args);
    }

    fn set_limit(
        &mut self,
        ctx: &Ctx<'_>,
        limit: Option<u64>,
        is_xadd: bool,
    ) -> Result<(), CommandError> {
        let Some(trim) = &mut self.trim else {
            return match limit {
                Some(1..) => Err(CommandError::new(
                    "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy",
                )),
                _ if !is_xadd => Err(CommandError::new(
                    "ERR syntax error, XTRIM must be called with a trimming strategy",
                )),
                // The logs of older nodes may have this request.
                Some(0) if ctx.origin == Origin::Client => Err(LIMIT_WITHOUT_TILDE),
                _ => Ok(()),
            };
        };
        // Commands from the primary or the append-only file already trim exactly.
        if ctx.origin != Origin::Client {
            return Ok(());
        }
        if !trim.approximate {
            return match limit {
                Some(_) => Err(LIMIT_WITHOUT_TILDE),
                None => Ok(()),
            };
        }
        let entries = ctx.core.store.limits().stream_node_max_entries as u64;
        trim.limit = match (limit, entries) {
            (Some(0), _) => None,
            (Some(limit), _) => Some(limit),
            (None, 0) => Some(10_000),
            (None, entries) => Some(entries.saturating_mul(100).min(1_000_000)),
        };
        Ok(())
    }
}

fn parse_trim(args: &[&[u8]], keyword_at: usize) -> Result<Trimming, CommandError> {
    let mark = args.get(keyword_at + 1).copied().filter(|_| args.len() > keyword_at + 2);
    let (approximate, at) = match mark {
        Some(b"~") => (true, keyword_at + 2),
        Some(b"=") => (false, keyword_at + 2),
        _ => (false, keyword_at + 1),
    };
    let value = args.get(at).ok_or(CommandError::SYNTAX)?;
    let to = if args.get(keyword_at).is_some_and(|option| is_keyword(option, "MAXLEN")) {
        let negative = CommandError::new("ERR The MAXLEN argument must be >= 0.");
        Trim::MaxLen(u64::try_from(integer(value)?).map_err(|_| negative)?)
    } else {
        Trim::MinId(ids::strict(value, 0)?)
    };
    Ok(Trimming { to, approximate, at, limit: None })
}

fn next_id(stream: &Stream, wanted: NewId, now_ms: i64) -> Result<StreamId, CommandError> {
    const NOT_ABOVE: CommandError = CommandError::new(
        "ERR The ID specified in XADD is equal or smaller than the target stream top item",
    );
    let last = stream.log.last_id;
    let above = last.next().ok_or(CommandError::new(
        "ERR The stream has exhausted the last possible ID, unable to add more items",
    ))?;
    let id = match wanted {
        NewId::Auto => above.max(StreamId::new(now_ms as u64, 0)),
        NewId::InMs(ms) if ms == last.ms => above,
        NewId::InMs(ms) => StreamId::new(ms, 0),
        NewId::Given(id) => id,
    };
    let leaves_ms = matches!(wanted, NewId::InMs(ms) if id.ms != ms);
    if id <= last || leaves_ms { Err(NOT_ABOVE) } else { Ok(id) }
}

/// `XADD key [NOMKSTREAM] [KEEPREF|DELREF|ACKED] [IDMP producer message|IDMPAUTO producer]
/// [MAXLEN|MINID [=|~] n [LIMIT n]] *|id field value...`
pub(super) fn xadd(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let key = args[1];
    let options = Options::parse(ctx, args, true)?;
    let arity = || CommandError::wrong_arity(ctx.command.name);
    let (wanted, id_at) = options.id.ok_or_else(arity)?;
    let fields = args.get(id_at + 1..).unwrap_or_default();
    if fields.is_empty() || !fields.len().is_multiple_of(2) {
        return Err(arity());
    }
    if wanted == NewId::Given(StreamId::MIN) {
        return Err(CommandError::new("ERR The ID specified in XADD must be greater than 0-0"));
    }
    if fields.iter().map(|part| part.len()).sum::<usize>() > ENTRY_BYTES_MAX {
        return Err(CommandError::new("ERR Elements are too large to be stored"));
    }
    let message = options.message.map(|message| (message.producer, message.name(fields)));
    if let Some((producer, name)) = &message
        && idempotence::answer_duplicate(ctx, key, (producer, name), wanted)?
    {
        return DONE;
    }
    let (now_ms, window) = (ctx.now_ms, idempotence::default_window(ctx));
    // No id is too small for a new stream, so a failure never leaves an empty one behind.
    let missing = if options.skips_missing { Missing::Skip } else { Missing::Create };
    let added = ctx.keys().change_stream(key, missing, |stream, limits| {
        let id = next_id(stream, wanted, now_ms)?;
        stream.log.append(id, fields, limits);
        if let Some((producer, name)) = &message {
            idempotence::producers(stream, window).record(producer, name, id);
        }
        // Producers that a snapshot shares are not worth a copy.
        if let Some(producers) = stream.log.producers.as_mut().and_then(Arc::get_mut) {
            producers.expire_some(now_ms);
        }
        Ok::<_, CommandError>((id.to_string(), options.trim(stream)))
    })?;
    let Some((id, trimmed)) = added.transpose()? else {
        ctx.reply.null();
        return DONE;
    };
    ctx.touched(key);
    if message.is_some() {
        ctx.effect_needs(Feature::Redis8);
    }
    options.propagate(ctx, &id, &trimmed);
    ctx.notify(Class::Stream, "xadd", key);
    if trimmed.count > 0 {
        ctx.notify(Class::Stream, "xtrim", key);
    }
    ctx.reply.bulk(id.as_bytes());
    DONE
}

/// `XTRIM key MAXLEN|MINID [=|~] n [LIMIT n] [KEEPREF|DELREF|ACKED]`
pub(super) fn xtrim(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let key = args[1];
    let options = Options::parse(ctx, args, false)?;
    let trimmed = ctx.keys().change_stream(key, Missing::Skip, |stream, _| options.trim(stream))?;
    let trimmed = trimmed.unwrap_or_default();
    if trimmed.count > 0 {
        ctx.touched(key);
        options.propagate(ctx, "", &trimmed);
        ctx.notify(Class::Stream, "xtrim", key);
    }
    ctx.reply.integer(trimmed.count as i64);
    DONE
}
