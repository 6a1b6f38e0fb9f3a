//! A replica's acknowledgements: its offset, and how much of it is durable.
//!
//! REPLCONF ACK is sent once a second and on GETACK, which the primary sends for waiting clients.
//! It is sent again once the AOF is durable up to the requested offset. Otherwise WAITAOF would
//! wait up to a second longer.

use holdfast_wire::resp::request::encode;

use super::link::send;
use crate::engine::core::Core;
use crate::engine::persistence;

/// What was said, and what is to be said.
#[derive(Debug, Default)]
pub(super) struct Acks {
    /// When something was last said.
    pub(super) sent_ms: i64,
    is_wanted: bool,
    /// The primary asked when the file was not as far as this.
    unsynced_until: Option<u64>,
}

/// Tells the primary how far this node is.
pub(super) fn send_ack(core: &mut Core) {
    let (now_ms, offset) = (core.now_ms, core.log.end());
    let durable = persistence::durable_offset(core);
    let Some(following) = &mut core.replication.following else { return };
    following.acks.sent_ms = now_ms;
    if std::mem::take(&mut following.acks.is_wanted) {
        following.acks.unsynced_until = durable.filter(|at| *at < offset).map(|_| offset);
    }
    let offset = offset.to_string();
    let mut words = vec!["REPLCONF", "ACK", &offset];
    let durable = durable.map(|durable| durable.to_string());
    if let Some(durable) = &durable {
        words.extend(["FACK", durable]);
    }
    send(core, encode(&words));
}

/// The primary asks; the answer goes out when this turn's stream is applied.
pub fn want(core: &mut Core) {
    if let Some(following) = &mut core.replication.following {
        following.acks.is_wanted = true;
    }
}

/// The append-only file is durable up to more than before.
pub(super) fn on_durable(core: &mut Core) {
    let durable = persistence::durable_offset(core);
    let Some(following) = &mut core.replication.following else { return };
    let reached = |until: &mut u64| durable.is_some_and(|durable| durable >= *until);
    if following.acks.unsynced_until.take_if(reached).is_some() {
        following.acks.is_wanted = true;
    }
}

/// The end of a turn.
pub(super) fn on_turn(core: &mut Core) {
    if core.replication.following.as_ref().is_some_and(|following| following.acks.is_wanted) {
        send_ack(core);
    }
}
