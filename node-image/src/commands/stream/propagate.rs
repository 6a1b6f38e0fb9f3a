//! How changes of pending entries reach replicas and the append-only file: as XCLAIM.
//!
//! Redis writes one XCLAIM of about 170 bytes for each entry, many times the size of a small entry.
//! A short run of entries keeps that form, which tools that read the replication stream expect.
//! A long run of entries with the same consumer, time and count shares each XCLAIM.

use std::sync::Arc;

use holdfast_store::stream::{Pending, StreamId};

use crate::commands::Ctx;

/// The longest run that is written as one XCLAIM for each entry.
const SHORT_RUN_MAX: usize = 16;

/// The most ids in one XCLAIM.
const BATCH_MAX: usize = 1024;

/// Consecutive claims that differ in their ids only, and fit one XCLAIM.
struct Run {
    pending: Pending,
    ids: Vec<StreamId>,
}

/// The entries that one command claimed, in order.
#[derive(Default)]
pub(super) struct Claims {
    runs: Vec<Run>,
}

impl Claims {
    pub(super) fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// Records that an entry is pending with this consumer, delivery time and delivery count.
    pub(super) fn push(&mut self, id: StreamId, consumer: &[u8], at_ms: i64, deliveries: u64) {
        let consumer = match self.runs.last_mut() {
            Some(Run { pending, ids }) if *pending.consumer == *consumer => {
                let is_alike = (pending.delivered_ms, pending.deliveries) == (at_ms, deliveries);
                if is_alike && ids.len() < BATCH_MAX {
                    return ids.push(id);
                }
                Arc::clone(&pending.consumer)
            }
            _ => consumer.into(),
        };
        let pending = Pending { consumer, delivered_ms: at_ms, deliveries };
        self.runs.push(Run { pending, ids: vec![id] });
    }

    /// Writes the effects. `last_id` is how far the group has read; `None` if it advanced to each
    /// entry as that was claimed.
    pub(super) fn propagate(
        &self,
        ctx: &mut Ctx<'_>,
        (key, group): (&[u8], &[u8]),
        last_id: Option<StreamId>,
    ) {
        for Run { pending, ids: run } in &self.runs {
            let (time, count) = (pending.delivered_ms.to_string(), pending.deliveries.to_string());
            for batch in run.chunks(if run.len() > SHORT_RUN_MAX { BATCH_MAX } else { 1 }) {
                let ids: Vec<String> = batch.iter().map(StreamId::to_string).collect();
                let last = last_id.or(batch.last().copied()).unwrap_or_default().to_string();
                let options =
                    ["TIME", &time, "RETRYCOUNT", &count, "FORCE", "JUSTID", "LASTID", &last];
                let mut args: Vec<&[u8]> = Vec::with_capacity(5 + ids.len() + options.len());
                args.extend([b"XCLAIM", key, group, &pending.consumer, b"0"]);
                args.extend(ids.iter().map(String::as_bytes));
                args.extend(options.map(str::as_bytes));
                ctx.effect(&args);
            }
        }
    }
}
