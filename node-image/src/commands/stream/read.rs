//! XREAD and XREADGROUP.
//!
//! A blocked command runs again with `$` and `+` replaced by the id that they stood for.

use holdfast_store::Value;
use holdfast_store::stream::{Stream, StreamId};

use super::access::{no_group, write_entry};
use super::budget::Budget;
use super::deliver::Delivery;
use super::ids;
use super::range::entry_count;
use crate::commands::parse::{integer, integer_or, is_keyword};
use crate::commands::{Block, CommandError, Ctx, Outcome, TimeoutReply};
use crate::engine::keyspace::access::{CommandResult, DONE};

/// Where reading begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum After {
    /// After this ID.
    Id(StreamId),
    /// `>`: entries never delivered to any consumer of the group.
    New,
}

#[derive(Default)]
struct Request<'a> {
    group: Option<(&'a [u8], &'a [u8])>,
    count: Option<usize>,
    max_count: Option<usize>,
    max_size: Option<usize>,
    waits: bool,
    deadline_ms: Option<i64>,
    no_ack: bool,
    claim_ms: Option<i64>,
    keys: &'a [&'a [u8]],
    ids: &'a [&'a [u8]],
}

fn deadline_ms(arg: &[u8], now_ms: i64) -> Result<Option<i64>, CommandError> {
    let timeout = integer_or(arg, "ERR timeout is not an integer or out of range")?;
    match timeout {
        0 => Ok(None),
        ..0 => Err(CommandError::new("ERR timeout is negative")),
        _ => {
            let deadline = now_ms.checked_add(timeout);
            deadline.map(Some).ok_or(CommandError::new("ERR timeout is out of range"))
        }
    }
}

impl<'a> Request<'a> {
    fn parse(ctx: &Ctx<'_>, args: &'a [&'a [u8]], in_group: bool) -> Result<Self, CommandError> {
        const ONLY: &str = "option is only supported by XREADGROUP. You called XREAD instead.";
        let mut request = Self::default();
        let mut rest = args.get(1..).unwrap_or_default();
        while let Some((option, more)) = rest.split_first() {
            rest = match more {
                [timeout, more @ ..] if is_keyword(option, "BLOCK") => {
                    request.waits = true;
                    request.deadline_ms = deadline_ms(timeout, ctx.now_ms)?;
                    more
                }
                [count, more @ ..] if is_keyword(option, "COUNT") => {
                    request.count = Some(entry_count(count)?).filter(|count| *count > 0);
                    more
                }
                [count, more @ ..] if is_keyword(option, "MAXCOUNT") => {
                    request.max_count = Some(positive(count, "MAXCOUNT")?);
                    more
                }
                [bytes, more @ ..] if is_keyword(option, "MAXSIZE") => {
                    request.max_size = Some(positive(bytes, "MAXSIZE")?);
                    more
                }
                [_, ..] if is_keyword(option, "STREAMS") => {
                    if !more.len().is_multiple_of(2) {
                        return Err(unbalanced(in_group));
                    }
                    (request.keys, request.ids) = more.split_at(more.len() / 2);
                    &[]
                }
                [group, consumer, more @ ..] if is_keyword(option, "GROUP") => {
                    if !in_group {
                        return Err(CommandError::text(format!("ERR The GROUP {ONLY}")));
                    }
                    request.group = Some((group, consumer));
                    more
                }
                [idle, more @ ..] if is_keyword(option, "CLAIM") => {
                    if !in_group {
                        return Err(CommandError::text(format!("ERR The CLAIM {ONLY}")));
                    }
                    request.claim_ms = Some(parse_idle_ms(idle)?);
                    more
                }
                more if is_keyword(option, "NOACK") => {
                    if !in_group {
                        return Err(CommandError::text(format!("ERR The NOACK {ONLY}")));
                    }
                    request.no_ack = true;
                    more
                }
                _ => return Err(CommandError::SYNTAX),
            };
        }
        if request.keys.is_empty() {
            return Err(CommandError::SYNTAX);
        }
        if in_group && request.group.is_none() {
            return Err(CommandError::new("ERR Missing GROUP option for XREADGROUP"));
        }
        if request.max_count.zip(request.count).is_some_and(|(total, each)| total < each) {
            return Err(CommandError::new("ERR MAXCOUNT must be greater than or equal to COUNT"));
        }
        Ok(request)
    }

    /// The position to read from in each stream. Each group must exist.
    fn positions(&self, ctx: &mut Ctx<'_>) -> Result<Vec<After>, CommandError> {
        let woken = ctx.woken;
        let mut positions = Vec::with_capacity(self.keys.len());
        for (key, id) in self.keys.iter().zip(self.ids) {
            let mut keys = ctx.keys();
            let stream = match (keys.stream(key), self.group) {
                // If the key now has another type, keep waiting.
                (Err(_), None) if woken => None,
                (stream, _) => stream?,
            };
            if let Some((group, _)) = self.group
                && stream.is_none_or(|stream| stream.groups.get(group).is_none())
            {
                let where_from = " in XREADGROUP with GROUP option";
                return Err(no_group(key, group, where_from));
            }
            positions.push(match *id {
                [id @ (b'$' | b'+')] if self.group.is_some() => {
                    return Err(meaningless(char::from(*id)));
                }
                b"+" => After::Id(stream.map_or(StreamId::MIN, before_last)),
                b"$" => After::Id(stream.map_or(StreamId::MIN, |stream| stream.log.last_id)),
                b">" if self.group.is_none() => return Err(NO_NEW),
                b">" => After::New,
                id => match ids::strict(id, 0)? {
                    StreamId::MAX if self.group.is_some() => After::New,
                    id => After::Id(id),
                },
            });
        }
        Ok(positions)
    }

    /// Blocks on the streams, starting at these positions.
    fn wait(&self, ctx: &Ctx<'_>, positions: &[After]) -> Outcome {
        let keys = self.keys.iter().map(|key| key.to_vec()).collect();
        let deadline_ms = self.deadline_ms;
        let block = Block { keys, deadline_ms, timeout_reply: TimeoutReply::NullArray };
        let mut args: Vec<Vec<u8>> = ctx.args.iter().map(|arg| arg.to_vec()).collect();
        for (id_arg, position) in args.iter_mut().rev().zip(positions.iter().rev()) {
            if let After::Id(id) = position {
                *id_arg = id.to_string().into_bytes();
            }
        }
        Outcome::BlockAs(block, args)
    }
}

fn unbalanced(in_group: bool) -> CommandError {
    let (name, id) = if in_group { ("xreadgroup", '>') } else { ("xread", '$') };
    CommandError::text(format!(
        "ERR Unbalanced '{name}' list of streams: for each stream key an ID or '{id}' must be \
         specified."
    ))
}

fn meaningless(id: char) -> CommandError {
    CommandError::text(format!(
        "ERR The {id} ID is meaningless in the context of XREADGROUP: you want to read the history \
         of this consumer by specifying a proper ID, or use the > ID to get new messages. The {id} \
         ID would just return an empty result set."
    ))
}

/// The position from which `+` reads: just before the last entry.
fn before_last(stream: &Stream) -> StreamId {
    stream.log.last_entry_id().previous().unwrap_or(stream.log.last_id)
}

fn positive(arg: &[u8], option: &str) -> Result<usize, CommandError> {
    let number = usize::try_from(integer(arg)?).ok().filter(|number| *number > 0);
    number.ok_or_else(|| CommandError::text(format!("ERR {option} must be a positive integer")))
}

fn parse_idle_ms(arg: &[u8]) -> Result<i64, CommandError> {
    match integer_or(arg, "ERR min-idle-time is not an integer or out of range")? {
        ..0 => Err(CommandError::new("ERR min-idle-time must be a positive integer")),
        idle_ms => Ok(idle_ms),
    }
}

const NO_NEW: CommandError = CommandError::new(
    "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> \
     <consumer> option.",
);

/// `XREAD [COUNT n] [MAXCOUNT n] [MAXSIZE bytes] [BLOCK ms] STREAMS key... id...`
pub(super) fn xread(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    read(ctx, args, false)
}

/// `XREADGROUP GROUP group consumer [COUNT n] [MAXCOUNT n] [MAXSIZE bytes] [BLOCK ms] [CLAIM ms]
/// [NOACK] STREAMS key... id...`
pub(super) fn xreadgroup(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    read(ctx, args, true)
}

fn read(ctx: &mut Ctx<'_>, args: &[&[u8]], in_group: bool) -> CommandResult {
    let request = Request::parse(ctx, args, in_group)?;
    let positions = request.positions(ctx)?;
    let mut budget = Budget::new(ctx.reply, request.max_count, request.max_size);
    if in_group {
        let is_new =
            |key: &&[u8]| match (ctx.core.store.peek(ctx.db, key, ctx.now_ms), request.group) {
                (Some(Value::Stream(stream)), Some((group, name))) => {
                    stream.groups.get(group).is_some_and(|group| group.consumer(name).is_none())
                }
                _ => false,
            };
        let adds = !request.no_ack && positions.contains(&After::New)
            || ctx.core.memory.is_short && request.keys.iter().any(is_new);
        budget.bound_delivery(ctx, adds)?;
    }
    let Request { no_ack, claim_ms, .. } = request;
    let mark = ctx.reply.mark();
    let mut served = 0;
    for (key, position) in request.keys.iter().zip(&positions) {
        let count = request.count.unwrap_or(usize::MAX).min(budget.entries_left());
        let gave = match (request.group, *position) {
            (Some((group, consumer)), position) => {
                let now_ms = ctx.now_ms;
                Delivery { key, group, consumer, count, no_ack, claim_ms, now_ms }.serve(
                    ctx,
                    position,
                    &mut budget,
                )?
            }
            (None, After::Id(id)) => serve(ctx, key, id, count, &mut budget),
            (None, After::New) => false,
        };
        served += usize::from(gave);
    }
    if served > 0 {
        if ctx.reply.is_resp3() {
            ctx.reply.map_at(mark, served);
        } else {
            ctx.reply.array_at(mark, served);
        }
        return DONE;
    }
    if request.waits {
        return Ok(request.wait(ctx, &positions));
    }
    ctx.reply.null_array();
    DONE
}

/// Writes what is new in a stream; false when nothing is.
fn serve(
    ctx: &mut Ctx<'_>,
    key: &[u8],
    after: StreamId,
    count: usize,
    budget: &mut Budget,
) -> bool {
    let (mut keys, reply) = ctx.split();
    let Ok(Some(stream)) = keys.stream(key) else { return false };
    let Some(start) = after.next().filter(|_| stream.log.last_entry_id() > after) else {
        return false;
    };
    if !budget.open_stream(reply, key) {
        return false;
    }
    let mark = reply.mark();
    let mut written = 0;
    for entry in stream.log.iter(start, StreamId::MAX).take(count) {
        if !budget.admit(reply) {
            break;
        }
        write_entry(reply, &entry);
        written += 1;
    }
    reply.array_at(mark, written);
    true
}
