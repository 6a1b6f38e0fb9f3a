//! XCLAIM and XAUTOCLAIM: transfer pending entries to another consumer.
//!
//! They are propagated as XCLAIM with absolute times and counts (`propagate.rs`). An entry that was
//! deleted from the stream stops being pending. The same XCLAIM has that effect on a replica,
//! because it finds no entry there either.

use holdfast_store::stream::{Group, Log, Pending, Stream, StreamId};
use holdfast_wire::resp::ReplyBuf;

use super::access::{no_group, write_entry, write_id};
use super::ids;
use super::propagate::Claims;
use crate::commands::parse::{integer_or, is_keyword};
use crate::commands::{CommandError, Ctx};
use crate::engine::keyspace::access::{CommandResult, DONE, Missing};
use crate::engine::keyspace::notify::Class;

/// XAUTOCLAIM examines up to this many entries for each one that it may claim.
const ATTEMPTS_PER_CLAIM: usize = 10;

/// Options of XCLAIM.
struct Options {
    idle_min_ms: i64,
    ids: Vec<StreamId>,
    delivered_ms: i64,
    deliveries: Option<u64>,
    force: bool,
    just_id: bool,
    last_id: StreamId,
}

impl Options {
    fn parse(args: &[&[u8]], now_ms: i64, is_replay: bool) -> Result<Self, CommandError> {
        let idle_min_ms =
            integer_or(args[4], "ERR Invalid min-idle-time argument for XCLAIM")?.max(0);
        let all = args.get(5..).unwrap_or_default();
        let ids: Vec<_> = all.iter().map_while(|arg| ids::strict(arg, 0).ok()).collect();
        let mut rest = all.get(ids.len()..).unwrap_or_default();
        let (mut delivered_ms, mut deliveries) = (None, -1);
        let (mut force, mut just_id, mut last_id) = (false, false, StreamId::MIN);
        while let Some((option, more)) = rest.split_first() {
            rest = match more {
                more if is_keyword(option, "FORCE") => {
                    force = true;
                    more
                }
                more if is_keyword(option, "JUSTID") => {
                    just_id = true;
                    more
                }
                [idle, more @ ..] if is_keyword(option, "IDLE") => {
                    let idle = integer_or(idle, "ERR Invalid IDLE option argument for XCLAIM")?;
                    delivered_ms = Some(now_ms.wrapping_sub(idle));
                    more
                }
                [time, more @ ..] if is_keyword(option, "TIME") => {
                    let time = integer_or(time, "ERR Invalid TIME option argument for XCLAIM")?;
                    delivered_ms = Some(time);
                    more
                }
                [number, more @ ..] if is_keyword(option, "RETRYCOUNT") => {
                    let error = "ERR Invalid RETRYCOUNT option argument for XCLAIM";
                    deliveries = integer_or(number, error)?;
                    more
                }
                [id, more @ ..] if is_keyword(option, "LASTID") => {
                    last_id = ids::strict(id, 0)?;
                    more
                }
                _ => {
                    let option = String::from_utf8_lossy(option);
                    let error = format!("ERR Unrecognized XCLAIM option '{option}'");
                    return Err(CommandError::text(error));
                }
            };
        }
        // A future or negative time is replaced by now, because clients' clocks differ.
        let latest_ms = if is_replay { i64::MAX } else { now_ms };
        let delivered_ms = delivered_ms.filter(|at| (0..=latest_ms).contains(at)).unwrap_or(now_ms);
        let deliveries = u64::try_from(deliveries).ok();
        Ok(Self { idle_min_ms, ids, delivered_ms, deliveries, force, just_id, last_id })
    }
}

/// The changes made to a group.
#[derive(Default)]
struct Changes {
    is_new: bool,
    /// The consumer got an entry, so the propagated XCLAIM creates it.
    has_assigned: bool,
    /// The group's position, if it must be propagated on its own.
    position: Option<(StreamId, Option<u64>)>,
    claimed: Claims,
    /// How far the group has read.
    last_id: StreamId,
}

impl Changes {
    fn note(&mut self, id: StreamId, consumer: &[u8], pending: &Pending) {
        self.claimed.push(id, consumer, pending.delivered_ms.max(0), pending.deliveries);
    }

    fn propagate(&self, ctx: &mut Ctx<'_>, key: &[u8], group: &[u8], consumer: &[u8]) {
        if self.is_new {
            if !self.has_assigned {
                ctx.effect_consumer(key, group, consumer);
            }
            ctx.notify(Class::Stream, "xgroup-createconsumer", key);
        }
        self.claimed.propagate(ctx, (key, group), Some(self.last_id));
        if let Some(position) = self.position {
            ctx.effect_position(key, group, position);
        }
        if self.is_new || self.position.is_some() || !self.claimed.is_empty() {
            ctx.touched_inside(key);
        }
    }
}

pub(super) fn has_group(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<(), CommandError> {
    let (key, name) = (args[1], args[2]);
    match ctx.keys().stream(key)?.and_then(|stream| stream.groups.get(name)) {
        Some(_) => Ok(()),
        None => Err(no_group(key, name, "")),
    }
}

/// `XCLAIM key group consumer min-idle id... [IDLE ms] [TIME ms] [RETRYCOUNT n] [FORCE] [JUSTID]
/// [LASTID id]`
pub(super) fn xclaim(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let (key, name, consumer, now_ms) = (args[1], args[2], args[3], ctx.now_ms);
    has_group(ctx, args)?;
    let options = Options::parse(args, now_ms, ctx.is_replay())?;
    let (mut keys, reply) = ctx.split();
    let changes = keys.change_stream(key, Missing::Skip, |stream, _| {
        let Stream { log, groups } = stream;
        groups.change(name, |group| {
            let mut changes = Changes { is_new: group.see(consumer, now_ms), ..Changes::default() };
            if options.last_id > group.last_id {
                group.last_id = options.last_id;
                changes.position = Some((group.last_id, group.entries_read));
            }
            changes.last_id = group.last_id;
            let mark = reply.mark();
            let mut written = 0;
            for id in &options.ids {
                if claim(log, group, (*id, consumer, now_ms), &options, &mut changes) {
                    write_claimed(log, *id, options.just_id, reply);
                    written += 1;
                }
            }
            reply.array_at(mark, written);
            changes
        })
    })?;
    if let Some(mut changes) = changes.flatten() {
        if !changes.claimed.is_empty() {
            changes.position = None;
        }
        changes.propagate(ctx, key, name, consumer);
    }
    DONE
}

/// Claims one entry. Returns false if it cannot be claimed.
fn claim(
    log: &Log,
    group: &mut Group,
    (id, consumer, now_ms): (StreamId, &[u8], i64),
    options: &Options,
    changes: &mut Changes,
) -> bool {
    let pending = group.pending().get(id).cloned();
    if log.get(id).is_none() {
        if let Some(pending) = pending {
            changes.note(id, consumer, &pending);
            group.acknowledge(id);
        }
        return false;
    }
    let (before, next) = match pending {
        Some(pending) => {
            let idle_ms = pending.idle_ms(now_ms);
            if options.idle_min_ms > 0 && idle_ms < options.idle_min_ms {
                return false;
            }
            (pending.deliveries, pending.next_deliveries())
        }
        None if options.force => (1, 2),
        None => return false,
    };
    let again = if options.just_id { before } else { next };
    let deliveries = options.deliveries.unwrap_or(again);
    changes.has_assigned = true;
    group.assign(id, consumer, options.delivered_ms, deliveries);
    group.note_active(consumer, Some(now_ms));
    changes.claimed.push(id, consumer, options.delivered_ms, deliveries);
    true
}

fn write_claimed(log: &Log, id: StreamId, just_id: bool, reply: &mut ReplyBuf) {
    match if just_id { None } else { log.get(id) } {
        Some(entry) => write_entry(reply, &entry),
        None => write_id(reply, id),
    }
}

/// Options of XAUTOCLAIM.
struct AutoOptions {
    idle_min_ms: i64,
    start: StreamId,
    count: usize,
    just_id: bool,
}

impl AutoOptions {
    fn parse(args: &[&[u8]]) -> Result<Self, CommandError> {
        const COUNT_MAX: i64 = i64::MAX / 16;
        let idle_min_ms =
            integer_or(args[4], "ERR Invalid min-idle-time argument for XAUTOCLAIM")?.max(0);
        let mut options =
            Self { idle_min_ms, start: ids::start(args[5])?, count: 100, just_id: false };
        let mut rest = args.get(6..).unwrap_or_default();
        while let Some((option, more)) = rest.split_first() {
            rest = match more {
                [number, more @ ..] if is_keyword(option, "COUNT") => {
                    const BAD: &str = "ERR COUNT must be > 0";
                    let number = integer_or(number, BAD)?;
                    if !(1..=COUNT_MAX).contains(&number) {
                        return Err(CommandError::new(BAD));
                    }
                    options.count = number as usize;
                    more
                }
                more if is_keyword(option, "JUSTID") => {
                    options.just_id = true;
                    more
                }
                _ => return Err(CommandError::SYNTAX),
            };
        }
        Ok(options)
    }
}

/// `XAUTOCLAIM key group consumer min-idle start [COUNT n] [JUSTID]`
pub(super) fn xautoclaim(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    let (key, name, consumer, now_ms) = (args[1], args[2], args[3], ctx.now_ms);
    let options = AutoOptions::parse(args)?;
    has_group(ctx, args)?;
    let (mut keys, reply) = ctx.split();
    let changes = keys.change_stream(key, Missing::Skip, |stream, _| {
        let Stream { log, groups } = stream;
        groups.change(name, |group| {
            let mut changes = Changes {
                is_new: group.see(consumer, now_ms),
                last_id: group.last_id,
                ..Changes::default()
            };
            claim_idle(log, group, (consumer, now_ms), &options, &mut changes, reply);
            changes
        })
    })?;
    if let Some(changes) = changes.flatten() {
        changes.propagate(ctx, key, name, consumer);
    }
    DONE
}

/// Scans pending entries in order and claims those that have been idle long enough.
fn claim_idle(
    log: &Log,
    group: &mut Group,
    (consumer, now_ms): (&[u8], i64),
    options: &AutoOptions,
    changes: &mut Changes,
    reply: &mut ReplyBuf,
) {
    let attempts = options.count.saturating_mul(ATTEMPTS_PER_CLAIM);
    let mut left = options.count;
    let mut claimed = Vec::with_capacity(left.min(group.pending().len()));
    let (mut gone, mut next) = (Vec::new(), None);
    for (examined, (id, pending)) in group.pending().iter_from(options.start).enumerate() {
        if examined == attempts || left == 0 {
            next = Some(id);
            break;
        }
        if log.get(id).is_none() {
            changes.note(id, consumer, pending);
            gone.push(id);
            left -= 1;
        } else {
            let idle_ms = pending.idle_ms(now_ms);
            if options.idle_min_ms == 0 || idle_ms >= options.idle_min_ms {
                let deliveries =
                    if options.just_id { pending.deliveries } else { pending.next_deliveries() };
                changes.claimed.push(id, consumer, now_ms, deliveries);
                claimed.push((id, deliveries));
                left -= 1;
            }
        }
    }
    reply.array(3);
    write_id(reply, next.unwrap_or(StreamId::MIN));
    reply.array(claimed.len());
    for (id, deliveries) in claimed {
        changes.has_assigned = true;
        group.assign(id, consumer, now_ms, deliveries);
        group.note_active(consumer, Some(now_ms));
        write_claimed(log, id, options.just_id, reply);
    }
    reply.array(gone.len());
    for id in gone {
        group.acknowledge(id);
        write_id(reply, id);
    }
}
