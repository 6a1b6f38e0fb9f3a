//! Decides how a stream ends.
//!
//! | End | When |
//! |---|---|
//! | `Retry`, `Ask` | The node refuses a request for its state, and has sent all earlier replies |
//! | `Lost` | Replies are dropped, or the node was replaced without a switchover |
//! | `Closed` | In every other case in which a connection would be closed |
//!
//! A retry takes effect only when the output has drained, so any earlier close overrides it.

use holdfast_cluster::SlotMap;
use holdfast_wire::gateway::{End, Frame};
use holdfast_wire::slot::Slot;

use crate::base::error_reply::ReplyKind;
use crate::engine::clients::{Client, ClientId};
use crate::engine::core::Core;
use crate::engine::dispatch::{self, write_lease};
use crate::messages::reply::CommandError;

pub(super) const STOPPED: &str = "TRYAGAIN The gateway has stopped the request";
pub(crate) const DEMOTED: &str = "CLUSTERDOWN The node is no longer the primary";
const LOST: &str = "The node cannot confirm its latest writes";
const CLOSED: &str = "The node has closed the connection";

impl Core {
    /// Closes a connection whose replies must not be sent. A gateway keeps its client.
    pub(crate) fn close_as_lost(&mut self, id: ClientId) {
        if let Some(client) = self.clients.get_mut(id)
            && let Some(stream) = &mut client.stream
            && (!client.close_after_reply || stream.retry.is_some())
        {
            end_now(self, id, End::Lost, LOST.into());
        }
        self.close(id);
    }
}

/// Closes a stream with an error for its client.
pub(crate) fn dismiss(core: &mut Core, id: ClientId, error: String) {
    end_now(core, id, End::Closed, error);
}

/// Ends a stream without its pending output.
pub(super) fn end_now(core: &mut Core, id: ClientId, end: End, message: String) {
    if let Some(client) = core.clients.get_mut(id).filter(|client| !client.close_now)
        && let Some(stream) = &mut client.stream
    {
        stream.end = Some((end, message));
    }
    core.close(id);
}

/// Ends a stream after the replies so far. Nothing more runs, not even its blocked command.
pub(crate) fn retry(core: &mut Core, id: ClientId, message: &str) {
    end_after_replies(core, id, End::Retry, message);
}

fn end_after_replies(core: &mut Core, id: ClientId, end: End, message: &str) {
    let Some(client) = core.clients.get_mut(id) else { return };
    let Some(stream) = &mut client.stream else { return };
    if !client.close_after_reply {
        stream.retry = Some((end, message.to_owned()));
    }
    dispatch::forget(core, id);
    core.close_after_reply(id);
}

/// Ends a stream in place of an error for the node's state. False if the error must be sent. Only
/// for a request that has had no effect.
pub(crate) fn instead_of(core: &mut Core, id: ClientId, error: &CommandError) -> bool {
    // A gateway sends keys of several slots only if it has missed a change of the mode.
    if !core.is_stream(id) || !error.kind().is_transient() {
        return false;
    }
    let slot = error.as_str().split(' ').nth(1).filter(|_| error.kind() == ReplyKind::Ask);
    let target = slot.and_then(|slot| core.routing.migrating_to(Slot(slot.parse().ok()?)));
    end_after_replies(core, id, target.map_or(End::Retry, End::Ask), error.as_str());
    true
}

/// Ends the command streams of a primary that has just become a replica. Their WATCH and their
/// tracked keys are then void. Unless it was a switchover, a reply that is still owed may confirm a
/// lost write. Requests that were only paused have not run in either case.
pub(super) fn on_routing(core: &mut Core, before: &SlotMap) {
    let (None, Some(successor)) = (before.my_primary, core.routing.my_primary) else { return };
    // A primary that has migrated its last slots follows their new owner, and has lost nothing.
    let was_replica = before.node(successor).is_some_and(|it| it.primary == Some(before.my_id));
    let may_be_target = !before.slots_of(successor).is_empty() || core.migrations.exports.is_any();
    let is_replaced = !before.slots_of(before.my_id).is_empty()
        && (was_replica || !may_be_target)
        && !write_lease::is_switchover(core);
    let is_for_commands = |client: &&Client| client.is_stream() && !client.is_listener();
    let ids: Vec<_> = core.clients.iter().filter(is_for_commands).map(|client| client.id).collect();
    for id in ids {
        let is_owed = |client: &Client| !client.output.is_empty() || client.promised > 0;
        if is_replaced && core.clients.get(id).is_some_and(is_owed) {
            core.close_as_lost(id);
        } else {
            retry(core, id, DEMOTED);
        }
    }
}

/// A closing stream has sent its last reply.
pub(super) fn on_drained(core: &mut Core, id: ClientId) {
    let stream = core.clients.get_mut(id).and_then(|client| client.stream.as_mut());
    match stream.and_then(|stream| stream.retry.take()) {
        Some((end, message)) => end_now(core, id, end, message),
        None => core.close(id),
    }
    // During a script, the client is not removed until much later.
    announce(core, id);
}

/// Sends a closed stream's last frame.
pub(super) fn announce(core: &mut Core, id: ClientId) {
    if let Some(stream) = core.clients.get_mut(id).and_then(|client| client.stream.as_mut())
        && let Some(link) = core.gateways.link(stream.link)
    {
        let (end, message) = stream.end.take().unwrap_or_else(|| (End::Closed, CLOSED.into()));
        link.put(&Frame::Ended(stream.id, end, message));
    }
    detach(core, id);
}

/// Takes a stream off its link. Its frames are ignored from now on, and its output is discarded.
pub(super) fn detach(core: &mut Core, id: ClientId) {
    if let Some(stream) = core.clients.get_mut(id).and_then(|client| client.stream.as_mut())
        && let Some(link) = core.gateways.link(stream.link.take())
    {
        link.streams.remove(&stream.id);
        core.want_flush(id);
    }
}

/// A client is about to be removed.
pub(crate) fn on_client_closed(core: &mut Core, id: ClientId) {
    let Some(client) = core.clients.get(id).filter(|client| client.is_stream()) else { return };
    let client_id = client.shown_id();
    announce(core, id);
    if let Some(streams) = core.gateways.streams.get_mut(&client_id) {
        streams.retain(|other| *other != id);
        if streams.is_empty() {
            core.gateways.streams.remove(&client_id);
        }
    }
}
