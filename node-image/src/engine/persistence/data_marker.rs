//! The `has-data` marker: a small durable file which records that this node has held data.
//!
//! A primary that restarts without its data must not serve its slots, because its replicas would
//! copy the empty dataset. It asks a replica to take over instead. Only the marker distinguishes
//! lost data from a shard that was really empty, so it must be durable before the first write to an
//! empty node is acknowledged:
//!
//! ```text
//!   unset --first effect--> pending (replies wait) --durable--> set --FLUSHALL, empty--> unset
//! ```
//!
//! There is no marker outside cluster mode.

use super::held_output::hold;
use crate::base::effect_log::EntryKind;
use crate::disk::ToDisk;
use crate::engine::core::Core;

/// Delay before retrying a failed marker update.
const RETRY_MS: i64 = 1000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum State {
    /// Not a cluster node, or not started yet.
    #[default]
    Off,
    Unset,
    Pending,
    Set,
}

/// The command thread's view of the marker.
#[derive(Debug, Default)]
pub struct DataMarker {
    state: State,
    /// This process has held data, so being empty now is not a loss.
    lived: bool,
    failure: Option<String>,
    retry_at_ms: i64,
}

impl DataMarker {
    /// Records whether startup found the marker and whether it loaded data.
    pub(crate) fn begin(&mut self, set: bool, loaded: bool) {
        self.state = if set { State::Set } else { State::Unset };
        self.lived = loaded;
    }

    /// True if the node held data before it restarted and has had none since. The bus thread
    /// decides how to recover. Until data arrives, the empty store must not count as a copy.
    pub(crate) fn is_bereft(&self) -> bool {
        self.state == State::Set && !self.lived
    }

    /// True if a clean shutdown of an empty node may remove the marker. A node that restarted
    /// without its data must keep it.
    pub(crate) fn may_be_cleared(&self) -> bool {
        self.state != State::Off && self.lived
    }

    /// True if a new effect cannot set the marker or `lived`.
    pub(crate) fn is_settled(&self) -> bool {
        self.state == State::Off || (self.state == State::Set && self.lived)
    }

    /// True if replies to writes may have to wait for the marker.
    pub(crate) fn holds_replies(&self) -> bool {
        matches!(self.state, State::Unset | State::Pending)
    }

    /// True while replies are waiting for the marker.
    pub(crate) fn is_pending(&self) -> bool {
        self.state == State::Pending
    }

    /// Returns the error from the last marker update, if it failed.
    pub(crate) fn failure(&self) -> Option<&String> {
        self.failure.as_ref()
    }
}

/// Records that data has arrived, from an effect, a snapshot or the startup load.
pub(crate) fn on_data(core: &mut Core) {
    let mark = &mut core.persistence.mark;
    mark.lived = true;
    if mark.state == State::Unset {
        mark.state = State::Pending;
        core.to_disk.send(ToDisk::Mark { has_data: true });
    }
}

/// Accepts the data loss and clears the marker. The node now owns slots although it is empty, or
/// was told to replace its primary without a copy.
pub(crate) fn on_loss_accepted(core: &mut Core) {
    let mark = &mut core.persistence.mark;
    if mark.is_bereft() {
        mark.state = State::Unset;
        mark.lived = true;
        core.to_disk.send(ToDisk::Mark { has_data: false });
    }
}

/// True if this turn changed data.
pub(super) fn has_effect(core: &Core) -> bool {
    core.log.turn().iter().any(|entry| entry.kind == EntryKind::Effect)
}

pub(super) fn on_turn(core: &mut Core) {
    if !has_effect(core) {
        return;
    }
    core.persistence.mark.lived = true;
    match core.persistence.mark.state {
        State::Unset => on_data(core),
        State::Set if core.is_empty() && was_flushed(core) => {
            core.persistence.mark.state = State::Unset;
            core.to_disk.send(ToDisk::Mark { has_data: false });
        }
        _ => {}
    }
}

/// True if the turn's last effect was FLUSHALL or FLUSHDB. A store emptied by DEL keeps its marker,
/// because the next SET would only set it again.
fn was_flushed(core: &Core) -> bool {
    let turn = core.log.turn();
    let Some(last) = turn.iter().rev().find(|entry| entry.kind == EntryKind::Effect) else {
        return false;
    };
    let mut bytes = Vec::new();
    core.log.copy(last.range.clone(), &mut bytes);
    let text = bytes.to_ascii_uppercase();
    [&b"$8\r\nFLUSHALL"[..], b"$7\r\nFLUSHDB"]
        .iter()
        .any(|name| text.get(4..).is_some_and(|rest| rest.starts_with(name)))
}

/// Called when the disk thread has set or cleared the marker.
pub(crate) fn on_marked(core: &mut Core, has_data: bool) {
    let mark = &mut core.persistence.mark;
    mark.failure = None;
    if has_data && mark.state == State::Pending {
        mark.state = State::Set;
        hold(core);
    }
}

/// Called when the disk thread failed to update the marker.
pub(crate) fn on_mark_failed(core: &mut Core, error: String) {
    core.persistence.mark.failure = Some(error);
    core.persistence.mark.retry_at_ms = core.now_ms + RETRY_MS;
}

pub(super) fn cron(core: &mut Core) {
    let mark = &mut core.persistence.mark;
    if mark.failure.is_some() && core.now_ms >= mark.retry_at_ms {
        mark.retry_at_ms = core.now_ms + RETRY_MS;
        let has_data = mark.state != State::Unset;
        core.to_disk.send(ToDisk::Mark { has_data });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::core::tests::with_disk;
    use crate::messages::mailbox;

    /// Otherwise each restart before the first write would count as another data loss.
    #[test]
    fn a_loss_that_was_accepted_is_over_at_once() {
        let (to_disk, disk) = mailbox(None);
        let mut core = with_disk(to_disk);
        core.persistence.mark.begin(true, false);
        assert!(core.persistence.mark.is_bereft());
        on_loss_accepted(&mut core);
        assert!(!core.persistence.mark.is_bereft());
        assert!(matches!(disk.try_recv(), Ok(ToDisk::Mark { has_data: false })));
    }
}
