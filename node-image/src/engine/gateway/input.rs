//! Handles the frames that a gateway sends.
//!
//! A request may start a long script, during which the same link is read again. So each frame is
//! taken from the link before anything runs, and no caller keeps a position in its buffer.

use holdfast_wire::gateway::{End, Frame, Opening, WINDOW_BYTES};
use holdfast_wire::resp::Protocol;

use super::{Stream, blocking, ending, listeners, session};
use crate::config::Name;
use crate::engine::acl::certificate;
use crate::engine::clients::{Client, ClientId, ClientKind, connection_memory};
use crate::engine::core::Core;

/// Reads a link once. True if there may be more. With `ends`, an EOF follows the input.
pub(crate) fn read(core: &mut Core, index: usize, ends: bool) -> bool {
    let Some(link) = core.gateways.link(Some(index)) else { return false };
    core.shared.stats.reads.add(1);
    link.is_unread = link.read(core.shared.clock.now_ms(), ends);
    link.is_unread
}

/// Whether a link must be read without an event.
pub(crate) fn is_unread(gateways: &mut super::Gateways, index: usize) -> bool {
    gateways.link(Some(index)).is_some_and(|link| link.is_unread)
}

/// Handles frames until one gives a client something to do, and returns that client.
pub(crate) fn next_client(core: &mut Core, index: usize) -> Option<ClientId> {
    loop {
        let (frame, streams) = core.gateways.link(Some(index))?.next_frame()?;
        let find = |stream: u64| streams.get(&stream).copied();
        match frame {
            Frame::Bytes(stream, bytes) => {
                core.shared.stats.net_input_bytes.add(bytes.len() as u64);
                let Some(client) = find(stream).and_then(|id| core.clients.get_mut(id)) else {
                    continue;
                };
                let id = client.id;
                if append(client, bytes, core.scripts.running.is_some()) {
                    return Some(id);
                }
                defer(core, id);
            }
            Frame::Open(stream, opening) if find(stream).is_none() => {
                open(core, index, stream, opening);
            }
            Frame::Session(stream, given) => {
                find(stream).into_iter().for_each(|id| session::apply(core, id, &given));
            }
            Frame::Credit(stream, bytes) => {
                find(stream).into_iter().for_each(|id| add_credit(core, id, bytes));
            }
            Frame::Timeout(stream, ms) => {
                find(stream)
                    .into_iter()
                    .for_each(|id| blocking::set_timeout(&mut core.clients, id, ms));
            }
            Frame::Fence(stream, number) => {
                find(stream).into_iter().for_each(|id| listeners::mark_fence(core, id, number));
            }
            Frame::Stop(stream) => {
                find(stream).into_iter().for_each(|id| ending::retry(core, id, ending::STOPPED));
            }
            Frame::Close(stream) => {
                let Some(id) = find(stream) else { continue };
                ending::detach(core, id);
                if take_deferred(core, id) {
                    return Some(id);
                }
                defer(core, id);
            }
            Frame::Heartbeat => core.gateways.link(Some(index))?.on_heartbeat(false),
            Frame::Idle => core.gateways.link(Some(index))?.on_heartbeat(true),
            _ => {}
        }
    }
}

/// Moves the requests that arrived during a script to a stream's query buffer. False if this is no
/// stream, or if they must still wait.
pub(crate) fn take_deferred(core: &mut Core, id: ClientId) -> bool {
    let is_busy = core.scripts.running.is_some();
    core.clients.get_mut(id).is_some_and(|client| append(client, &[], is_busy))
}

/// Adds to a stream's query buffer. False if the bytes are deferred: the buffer of the client that
/// runs a script is taken out, and a listener must not get BUSY from one node of many.
fn append(client: &mut Client, bytes: &[u8], is_busy: bool) -> bool {
    let Some(stream) = &mut client.stream else { return false };
    if client.close_after_reply || client.close_now {
        return true;
    }
    client.read_bytes += bytes.len() as u64;
    if is_busy && (client.running_bytes > 0 || stream.is_listener) {
        stream.deferred.extend_from_slice(bytes);
        return false;
    }
    client.half_closed = stream.link.is_none();
    let deferred = std::mem::take(&mut stream.deferred);
    client.make_input_room(deferred.len() + bytes.len());
    client.input.extend_from_slice(&deferred);
    client.input.extend_from_slice(bytes);
    client.input_peak = client.input_peak.max(client.input.len());
    true
}

fn defer(core: &mut Core, id: ClientId) {
    let Some(stream) = core.clients.get(id).and_then(|client| client.stream.as_ref()) else {
        return;
    };
    if stream.deferred.len() > core.config.size(Name::ClientQueryBufferLimit) {
        core.shared.stats.query_buffer_disconnections.add(1);
        core.close(id);
    }
    core.want_read(id);
}

/// A credit of 0 takes back what is left, because the gateway is short of memory.
fn add_credit(core: &mut Core, id: ClientId, bytes: u32) {
    let Some(client) = core.clients.get_mut(id) else { return };
    let Some(stream) = &mut client.stream else { return };
    let before = if bytes == 0 { 0 } else { stream.credit_bytes };
    stream.credit_bytes = before.saturating_add(bytes as usize);
    if !client.output.is_empty() {
        core.want_flush(id);
    }
}

fn open(core: &mut Core, index: usize, stream: u64, opening: Opening) {
    let is_full = connection_memory::is_full(core, 0);
    let position = core.gateways.origin.position_of(&opening);
    let Some(link) = core.gateways.link(Some(index)) else { return };
    if let Some(reason) = link.retirement.as_ref().map(|retirement| retirement.reason) {
        return link.put(&Frame::Ended(stream, End::Retry, reason.into()));
    }
    if opening.is_listener && !opening.has_marks {
        return link.put(&Frame::Ended(stream, End::Denied, listeners::UNMARKED.into()));
    }
    let Some(position) = position else {
        return link.put(&Frame::Ended(stream, End::Lost, listeners::MISSED.into()));
    };
    if is_full {
        core.shared.stats.rejected_connections.add(1);
        return link.put(&Frame::Ended(stream, End::Denied, connection_memory::FULL.into()));
    }
    let id = core.clients.add(ClientKind::Normal, None, core.now_ms);
    link.streams.insert(stream, id);
    core.gateways.streams.entry(opening.client_id).or_default().push(id);
    let Some(client) = core.clients.get_mut(id) else { return };
    (client.address, client.local_address) = (opening.address, opening.local_address);
    client.user = std::sync::Arc::clone(core.acl.default_user());
    client.authenticated = opening.is_first && core.acl.is_open();
    if opening.is_listener {
        client.protocol = Protocol::Resp3;
    }
    client.stream = Some(Box::new(Stream {
        link: Some(index),
        id: stream,
        client_id: opening.client_id,
        is_listener: opening.is_listener,
        position,
        credit_bytes: WINDOW_BYTES as usize,
        is_queued: false,
        deferred: Vec::new(),
        session: session::Reported::default(),
        wait: blocking::Wait::default(),
        retry: None,
        end: None,
    }));
    core.count_client(id);
    if !opening.is_first {
        return session::take_as_known(core, id);
    }
    core.shared.stats.connections.add(1);
    if !opening.certificate.is_empty() {
        certificate::identify(core, id, &opening.certificate);
    }
    session::report(core, id);
}
