//! Marks in the replication stream, at which a backup can be cut (ADR 46).
//!
//! A mark precedes the first write of each second, and the first write after the shard's slots have
//! changed. An idle primary writes them too, so that its silence means a failure. A mark is an
//! option after `REPLCONF GETACK`, where Redis and Valkey ignore it.
//!
//! A mark says that the stream has every earlier write of the shard. Without a lease, a quiet
//! primary knows that only up to the voters' last confirmation, so its marks have that time.
//!
//! A primary that shuts down ends its stream with a final mark, without which its last writes would
//! belong to no second that can be restored. If anything is written after all, here or on a
//! promoted replica, an ordinary mark comes first.

use holdfast_wire::log_mark::{LogMark, NAME, StreamMark};
use holdfast_wire::resp::request::encode;
use holdfast_wire::slot::SlotSet;

use crate::config::Name;
use crate::engine::core::Core;
use crate::engine::persistence::boot;
use crate::engine::{idle, standby};

/// Times keep increasing if the clock is behind by less than this, as after a failover.
const SKEW_MS_MAX: i64 = 5000;

/// The state of the stream's marks.
#[derive(Debug, Default)]
pub(crate) struct Marks {
    /// The mark that applies at the end of the log.
    last: Option<LogMark>,
    /// The token in this node's last mark.
    token: Option<String>,
    due_ms: i64,
    /// The node was serving when it wrote `last`.
    was_serving: bool,
    /// The offset after this node's final mark, while no other mark follows it.
    final_end: Option<u64>,
}

impl Marks {
    /// Records a mark from the primary.
    pub(crate) fn receive(&mut self, json: &[u8]) {
        *self = Self { last: serde_json::from_slice(json).ok(), ..Self::default() };
    }

    pub(super) fn final_end(&self) -> Option<u64> {
        self.final_end
    }

    /// The log continues at a point before which marks may be missing.
    pub(crate) fn forget(&mut self) {
        *self = Self::default();
    }

    /// The header field of a snapshot that is taken now.
    pub(super) fn header(&self) -> Option<(&'static str, String)> {
        Some((NAME, serde_json::to_string(self.last.as_ref()?).ok()?))
    }
}

/// True for a primary that has rejoined its cluster with its data.
pub(crate) fn is_serving(core: &Core) -> bool {
    is_primary(core) && core.routing.ok && !core.routing.lame
}

/// True for a primary whose stream the backup agent should read, whatever the cluster's state.
pub(crate) fn expects_observer(core: &Core) -> bool {
    let is_expected = core.replication.feed.observers.is_expected(core.now_ms);
    is_expected && is_primary(core) && !core.routing.lame
}

fn is_primary(core: &Core) -> bool {
    core.is_cluster()
        && !core.replication.is_replica()
        && core.routing.my_primary.is_none()
        && !super::may_have_to_follow(core)
        && !boot::is_loading(core)
}

/// A slot that MIGRATE is moving has keys on two nodes. A standby may still be copying others.
pub(crate) fn whole_slots(core: &Core) -> SlotSet {
    let mut open = core.replication.standby.unreadable().cloned().unwrap_or_default();
    open.extend(core.routing.migrating().chain(core.routing.importing()).map(|(slot, _)| slot));
    core.routing.slots_of(core.routing.my_id).difference(&open)
}

/// Called before effects enter the log.
#[inline]
pub(crate) fn before_effects(core: &mut Core) {
    append_if_due(core, core.now_ms);
}

#[inline]
fn append_if_due(core: &mut Core, now_ms: i64) {
    // The lower bound is for a clock that was set back.
    let due_ms = core.replication.marks.due_ms;
    if !(due_ms - 1000..due_ms).contains(&now_ms) {
        append(core, now_ms, false);
    }
}

/// Appends a mark that is due, unless the log must not grow. When the cluster goes down, one more
/// mark completes the second of the last writes.
pub(super) fn on_idle(core: &mut Core) {
    let is_closed = core.replication.feed.closed_at.is_some() || core.pauses.is_handing_over();
    let is_due = is_serving(core) || core.replication.marks.was_serving && is_primary(core);
    if !is_due || is_closed {
        return;
    }
    if !core.pauses.writes_paused(core.now_ms) {
        before_effects(core);
    } else if core.config.yes(Name::HoldfastLogMarks)
        && let Some(time_ms) = idle::confirmed_ms(core)
    {
        append_if_due(core, time_ms);
    }
}

/// Called after the slot map has changed, or what a standby has of the slots.
pub(crate) fn on_routing(core: &mut Core) {
    let marks = &core.replication.marks;
    if marks.last.as_ref().is_none_or(|last| last.slots != whole_slots(core))
        || marks.token != standby::token_of_shard(core)
    {
        core.replication.marks.due_ms = 0;
        on_idle(core);
    }
}

/// Ends the stream of a primary that is shutting down, unless it has ended already. The cluster may
/// be down by now, because the other shards are shutting down too.
pub(crate) fn append_final(core: &mut Core) {
    let has_data =
        !core.routing.lame && !core.persistence.mark.is_bereft() && !core.memory.has_discarded;
    let is_open =
        core.replication.marks.final_end.is_none() && core.replication.feed.closed_at.is_none();
    if has_data && is_open {
        append(core, core.now_ms, true);
    }
}

#[cold]
fn append(core: &mut Core, now_ms: i64, is_final: bool) {
    let is_on = core.config.yes(Name::HoldfastLogMarks) && core.is_cluster();
    if is_on && !is_primary(core) {
        return;
    }
    core.replication.marks.due_ms = now_ms - now_ms.rem_euclid(1000) + 1000;
    core.replication.marks.final_end = None;
    core.replication.marks.was_serving = is_on && is_serving(core);
    let previous_ms = core.replication.marks.last.take().map_or(0, |last| last.time_ms);
    if !is_on {
        return;
    }
    let is_behind = (now_ms..now_ms + SKEW_MS_MAX).contains(&previous_ms);
    let mark = LogMark {
        time_ms: if is_behind { previous_ms + 1 } else { now_ms },
        previous_ms,
        epoch: core.shared.bus.state().config_epoch,
        slots: whole_slots(core),
    };
    let mut written = StreamMark::new(mark, is_final);
    written.token = standby::token_of_shard(core);
    if let Ok(json) = serde_json::to_string(&written) {
        super::append_filler(core, &encode(&["REPLCONF", "GETACK", "*", NAME, &json]));
    }
    let marks = &mut core.replication.marks;
    (marks.last, marks.token) = (Some(written.mark), written.token);
    if is_final {
        (marks.due_ms, marks.final_end) = (0, Some(core.log.end()));
    }
}
