//! What XREADGROUP does with one stream: delivers entries to a consumer, or lists its history.
//!
//! A delivery is replicated as XCLAIM (`propagate.rs`) and as the group's new position. Reading the
//! history changes delivery times and counts, which retry limits rely on, so it is replicated too.

use holdfast_store::stream::{Group, Log, Stream, StreamId};
use holdfast_wire::resp::ReplyBuf;

use super::access::{write_entry, write_entry_with, write_id};
use super::budget::Budget;
use super::propagate::Claims;
use super::read::After;
use crate::commands::{CommandError, Ctx};
use crate::engine::keyspace::access::Missing;
use crate::engine::keyspace::notify::Class;

/// The part of a request that concerns one stream.
pub(super) struct Delivery<'a> {
    pub(super) key: &'a [u8],
    pub(super) group: &'a [u8],
    pub(super) consumer: &'a [u8],
    pub(super) count: usize,
    pub(super) no_ack: bool,
    /// CLAIM: pending entries that have been idle this long come first.
    pub(super) claim_ms: Option<i64>,
    pub(super) now_ms: i64,
}

/// What a delivery did to its group.
#[derive(Default)]
struct Changes {
    is_new_consumer: bool,
    /// Entries that were pending before.
    claimed: Claims,
    /// Entries that were not delivered before.
    assigned: Claims,
    position: Option<(StreamId, Option<u64>)>,
    written: usize,
}

impl Delivery<'_> {
    /// Writes this stream's part of the reply. Returns false if there is none.
    pub(super) fn serve(
        &self,
        ctx: &mut Ctx<'_>,
        after: After,
        budget: &mut Budget,
    ) -> Result<bool, CommandError> {
        // A blocked client is retried often, and write access may copy the stream for a snapshot.
        if ctx.woken && !ctx.keys().stream(self.key)?.is_some_and(|stream| self.may_find(stream)) {
            return Ok(false);
        }
        let (mut keys, reply) = ctx.split();
        let (mut changes, start) = (Changes::default(), reply.mark());
        if !budget.open_stream(reply, self.key) {
            return Ok(false);
        }
        let mark = reply.mark();
        keys.change_stream(self.key, Missing::Skip, |Stream { log, groups }, _| {
            groups.change(self.group, |group| {
                changes.is_new_consumer = group.see(self.consumer, self.now_ms);
                if let After::Id(id) = after {
                    changes.claimed = write_history(
                        log,
                        group,
                        self.consumer,
                        (id, self.now_ms, self.count),
                        budget,
                        reply,
                    );
                    return;
                }
                self.claim_idle(log, group, &mut changes, budget, reply);
                self.take_new(log, group, &mut changes, budget, reply);
                if !changes.claimed.is_empty() || !changes.assigned.is_empty() {
                    group.note_active(self.consumer, Some(self.now_ms));
                }
                reply.array_at(mark, changes.written);
            })
        })?;
        let is_served = after != After::New || changes.written > 0;
        if !is_served {
            reply.truncate(start);
        }
        self.propagate(ctx, &changes);
        Ok(is_served)
    }

    fn may_find(&self, stream: &Stream) -> bool {
        stream.groups.get(self.group).is_some_and(|group| {
            stream.log.last_entry_id() > group.last_id
                || self
                    .claim_ms
                    .is_some_and(|idle_ms| group.may_have_idle_since(self.now_ms - idle_ms))
        })
    }

    fn claim_idle(
        &self,
        log: &Log,
        group: &mut Group,
        changes: &mut Changes,
        budget: &mut Budget,
        reply: &mut ReplyBuf,
    ) {
        let Some(idle_ms) = self.claim_ms else { return };
        let idle = group.idle_since(self.now_ms - idle_ms).filter_map(|id| log.get(id));
        for entry in idle.take(self.count).collect::<Vec<_>>() {
            let Some(pending) = group.pending().get(entry.id) else { continue };
            if !budget.admit(reply) {
                break;
            }
            let idle_ms = self.now_ms - pending.delivered_ms.max(0);
            write_entry_with(reply, &entry, &[idle_ms, pending.deliveries as i64]);
            let deliveries = pending.next_deliveries();
            group.assign(entry.id, self.consumer, self.now_ms, deliveries);
            changes.claimed.push(entry.id, self.consumer, self.now_ms, deliveries);
            changes.written += 1;
        }
    }

    fn take_new(
        &self,
        log: &Log,
        group: &mut Group,
        changes: &mut Changes,
        budget: &mut Budget,
        reply: &mut ReplyBuf,
    ) {
        let Some(start) = group.last_id.next().filter(|_| log.last_entry_id() > group.last_id)
        else {
            return;
        };
        let numbers: &[i64] = if self.claim_ms.is_some() { &[0, 0] } else { &[] };
        for entry in log.iter(start, StreamId::MAX).take(self.count - changes.written) {
            if !budget.admit(reply) {
                break;
            }
            let skips_nothing =
                group.last_id >= log.first_id() && !log.has_tombstone_from(group.last_id);
            group.entries_read = match group.entries_read {
                Some(read) if skips_nothing => Some(read.wrapping_add(1)),
                _ if log.entries_added > 0 => log.added_up_to(entry.id),
                read => read,
            };
            group.last_id = entry.id;
            write_entry_with(reply, &entry, numbers);
            changes.written += 1;
            changes.position = Some((group.last_id, group.entries_read));
            if !self.no_ack {
                group.assign(entry.id, self.consumer, self.now_ms, 1);
                changes.assigned.push(entry.id, self.consumer, self.now_ms, 1);
            }
        }
    }

    /// Propagates the changes and sends keyspace notifications.
    fn propagate(&self, ctx: &mut Ctx<'_>, changes: &Changes) {
        let Self { key, group, consumer, .. } = *self;
        if changes.is_new_consumer {
            if changes.claimed.is_empty() && changes.assigned.is_empty() {
                // Otherwise the propagated XCLAIM creates the consumer.
                ctx.effect_consumer(key, group, consumer);
            }
            ctx.notify(Class::Stream, "xgroup-createconsumer", key);
        }
        changes.claimed.propagate(ctx, (key, group), Some(StreamId::MIN));
        changes.assigned.propagate(ctx, (key, group), None);
        if let Some(position) = changes.position {
            ctx.effect_position(key, group, position);
        }
        if changes.is_new_consumer || changes.written > 0 || !changes.claimed.is_empty() {
            ctx.touched_inside(key);
        }
    }
}

/// Writes the consumer's pending entries after an ID, and returns those that were delivered again.
fn write_history(
    log: &Log,
    group: &mut Group,
    consumer: &[u8],
    (mut last, now_ms, count): (StreamId, i64, usize),
    budget: &mut Budget,
    reply: &mut ReplyBuf,
) -> Claims {
    let after =
        |group: &Group, id: StreamId| group.consumer(consumer)?.pending_from(id.next()?).next();
    let (mark, mut written, mut delivered) = (reply.mark(), 0, Claims::default());
    while let Some(id) = after(group, last).filter(|_| written < count && budget.admit(reply)) {
        (last, written) = (id, written + 1);
        match log.get(id) {
            Some(entry) => {
                write_entry(reply, &entry);
                group.deliver_again(id, now_ms);
                if let Some(pending) = group.pending().get(id) {
                    delivered.push(id, consumer, now_ms, pending.deliveries);
                }
            }
            None => {
                reply.array(2);
                write_id(reply, id);
                reply.null_array();
            }
        }
    }
    reply.array_at(mark, written);
    delivered
}
