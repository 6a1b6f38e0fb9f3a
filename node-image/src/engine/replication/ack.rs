//! A replica's acknowledgements: its offset, and how much of it is durable.
//!
//! REPLCONF ACK is sent once a second and on GETACK, which the primary sends for waiting clients.
//! It is sent again once the AOF is durable up to the requested offset. Otherwise WAITAOF would
//! wait up to a second longer. In durable mode it has the copy's ID, and follows every fsync
//! (`HOLDFAST-COPY`) or every turn that has applied a part of the stream (`HOLDFAST-MEMORY`).

use holdfast_wire::resp::request::encode;

use super::link::send;
use crate::engine::core::Core;
use crate::engine::persistence;

/// The state of sent and pending acknowledgements.
#[derive(Debug, Default)]
pub(super) struct Acks {
    /// When the last acknowledgement or keepalive was sent.
    pub(super) sent_ms: i64,
    /// The offset in the last acknowledgement.
    sent_offset: u64,
    is_wanted: bool,
    /// The offset at the primary's GETACK, if the AOF was not yet durable up to it.
    unsynced_until: Option<u64>,
}

/// Sends this node's offset to the primary.
pub(super) fn send_ack(core: &mut Core) {
    let (now_ms, offset) = (core.now_ms, core.log.end());
    let durable = persistence::durable_offset(core);
    let Some(following) = &mut core.replication.following else { return };
    (following.acks.sent_ms, following.acks.sent_offset) = (now_ms, offset);
    if std::mem::take(&mut following.acks.is_wanted) {
        following.acks.unsynced_until = durable.filter(|at| *at < offset).map(|_| offset);
    }
    let offset = offset.to_string();
    let mut args = vec!["REPLCONF", "ACK", &offset];
    let durable = durable.map(|durable| durable.to_string());
    if let Some(durable) = &durable {
        args.extend(["FACK", durable]);
    }
    let commit = &core.durability.commit;
    let copy = commit.acknowledges_as().map(|copy| copy.to_string());
    if let Some(copy) = &copy {
        args.extend([
            if commit.is_in_memory() { "HOLDFAST-MEMORY" } else { "HOLDFAST-COPY" },
            copy,
        ]);
    }
    send(core, encode(&args));
}

/// Handles GETACK. The ACK is sent once this turn's part of the stream is applied.
pub(crate) fn want(core: &mut Core) {
    if let Some(following) = &mut core.replication.following {
        following.acks.is_wanted = true;
    }
}

/// Called when the AOF's durable offset advances.
pub(super) fn on_durable(core: &mut Core) {
    let durable = persistence::durable_offset(core);
    let Some(following) = &mut core.replication.following else { return };
    let reached = |until: &mut u64| durable.is_some_and(|durable| durable >= *until);
    let commit = &core.durability.commit;
    let is_awaited =
        following.is_streaming() && commit.acknowledges_as().is_some() && !commit.is_in_memory();
    if following.acks.unsynced_until.take_if(reached).is_some() || is_awaited {
        following.acks.is_wanted = true;
    }
}

/// Sends an ACK at the end of a turn, if one was requested or a commit waits for it.
pub(super) fn on_turn(core: &mut Core) {
    let Some(following) = &core.replication.following else { return };
    let commit = &core.durability.commit;
    let is_awaited = following.acks.sent_offset != core.log.end()
        && commit.is_in_memory()
        && commit.acknowledges_as().is_some()
        && following.is_streaming();
    if following.acks.is_wanted || is_awaited {
        send_ack(core);
    }
}
