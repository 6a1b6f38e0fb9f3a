//! Gives gateways what they need to keep messages in sequence, and to notice a gap.
//!
//! A node keeps no message for a subscriber that is not there. So subscriptions that began
//! elsewhere continue here only if this process has published nothing before they are in force.

use holdfast_wire::gateway::Mark;
use holdfast_wire::gateway::{End, Opening};

use super::ending;
use crate::engine::clients::{Client, ClientId};
use crate::engine::core::Core;

pub(super) const MISSED: &str = "The node has published messages that the client did not get";
/// Such a gateway would keep a subscriber that has lost messages.
pub(super) const UNMARKED: &str = "ERR The gateway is too old for this node; update its image";

/// The node as an origin of messages.
#[derive(Default)]
pub(super) struct Origin {
    pub(super) has_published: bool,
    /// How often it has gained slots.
    gains: u32,
    /// The config epoch of the latest gain.
    epoch: u64,
}

/// A stream's position among the node's messages.
#[derive(Debug)]
pub(super) struct Position {
    /// The gains that its marks have covered. `None` if it gets no marks.
    gains: Option<u32>,
    /// The requests that must run before its earlier subscriptions are in force.
    pub(super) resubscriptions: u8,
}

impl Origin {
    pub(super) fn on_gained(&mut self, epoch: u64) {
        (self.gains, self.epoch) = (self.gains.wrapping_add(1), epoch);
    }

    /// `None` if the new stream has missed messages.
    pub(super) fn position_of(&self, opening: &Opening) -> Option<Position> {
        let (resubscriptions, is_new) = (opening.resubscriptions, opening.resubscriptions == 0);
        let gains = opening.has_marks.then_some(if is_new { self.gains } else { 0 });
        (is_new || !self.has_published).then_some(Position { gains, resubscriptions })
    }
}

/// A message originates on this node, with or without a subscriber.
pub(crate) fn on_publish(core: &mut Core) {
    if std::mem::replace(&mut core.gateways.origin.has_published, true) {
        return;
    }
    let is_late = |client: &&Client| {
        client.stream.as_ref().is_some_and(|stream| stream.position.resubscriptions > 0)
    };
    let late: Vec<_> = core.clients.iter().filter(is_late).map(|client| client.id).collect();
    late.into_iter().for_each(|id| ending::end_now(core, id, End::Lost, MISSED.into()));
}

/// Call it before a client gets a message. A listener without messages gets no mark.
#[inline]
pub(crate) fn mark_gain(core: &mut Core, id: ClientId) {
    let Origin { gains, epoch, .. } = core.gateways.origin;
    if let Some(stream) = core.clients.get_mut(id).and_then(|client| client.stream.as_mut())
        && let Some(marked) = &mut stream.position.gains
        && std::mem::replace(marked, gains) != gains
    {
        core.push(id, &Mark::Gained(epoch).encode());
    }
}

/// The mark confirms no write, so it must not wait for the disk, which may hang or have stopped.
pub(super) fn mark_fence(core: &mut Core, id: ClientId, number: u64) {
    if let Some(client) = core.clients.get_mut(id) {
        client.output.push_owned(Mark::Fence(number).encode(), 0);
        core.want_flush(id);
    }
}
