//! The socket of a link, its buffers and its timers.
//!
//! ```text
//!   heard <──> in doubt: no request runs, nothing is popped ──> closed
//! ```

mod retirement;

use std::collections::{HashMap, VecDeque};
use std::io::{ErrorKind, Read};

use holdfast_wire::gateway::{CHUNK_BYTES_MAX, Frame, HEARTBEAT_MS};
use mio::{Interest, Token};

use super::view;
use crate::config::Name;
use crate::engine::clients::{Client, ClientId};
use crate::engine::core::Core;
use crate::messages::gateway::NewLink;
use crate::net::tokens::GATEWAY_TOKENS;
use crate::net::transport::{Socket, write_some};
use retirement::Retirement;

pub(crate) use retirement::{before_last_save, retire_all};

/// How often the timers are checked. A heartbeat follows a period without any frame.
const PERIOD_MS: u64 = HEARTBEAT_MS / 2;
/// The silence after which a link is in doubt.
const DOUBT_MS: u64 = 700;
/// The silence after which it is closed.
const SILENCE_MS_MAX: u64 = 10_000;
/// Unsent bytes above which replies stay with their clients.
const OUTBOX_BYTES: usize = 4 * CHUNK_BYTES_MAX;
/// Unsent bytes above which the link is closed. Only frames other than replies can add up to that.
const OUTBOX_BYTES_MAX: usize = 64 * 1024 * 1024;

pub(super) struct Link {
    socket: Socket,
    gateway_id: u64,
    address: String,
    /// Frames that have not been handled are `inbox[start..end]`.
    inbox: Vec<u8>,
    start: usize,
    end: usize,
    /// The socket may hold more input, which no event will report.
    pub(super) is_unread: bool,
    pub(super) outbox: Vec<u8>,
    pub(super) streams: HashMap<u64, ClientId>,
    /// Streams that have output and credit, in the order of their next chunks.
    pub(super) queue: VecDeque<ClientId>,
    heard_ms: u64,
    sent_ms: u64,
    checked_ms: u64,
    /// What the last heartbeat of each side has said.
    is_node_idle: bool,
    is_gateway_idle: bool,
    /// The gateway waits for the answer to its [`Frame::Idle`].
    owes_heartbeat: bool,
    /// Why it must be closed.
    failure: Option<String>,
    pub(super) retirement: Option<Retirement>,
}

impl Link {
    pub(super) fn put(&mut self, frame: &Frame<'_>) {
        frame.encode(&mut self.outbox);
    }

    pub(super) fn on_heartbeat(&mut self, is_idle: bool) {
        (self.is_gateway_idle, self.owes_heartbeat) = (is_idle, is_idle);
    }

    fn put_heartbeat(&mut self, is_idle: bool) {
        (self.is_node_idle, self.owes_heartbeat) = (is_idle, false);
        self.put(if is_idle { &Frame::Idle } else { &Frame::Heartbeat });
    }

    /// True if it needs no timer, because the node only answers heartbeats.
    fn is_quiet(&self) -> bool {
        self.is_node_idle && self.is_gateway_idle && self.retirement.is_none()
    }

    pub(super) fn has_room(&self) -> bool {
        self.outbox.len() < OUTBOX_BYTES
    }

    /// Writes what the kernel takes. True if that was everything.
    pub(super) fn write(&mut self, now_ms: u64) -> bool {
        if !self.outbox.is_empty() {
            self.sent_ms = now_ms;
        }
        if let Err(error) = write_some(&mut self.socket, &mut self.outbox) {
            self.failure = Some(error.to_string());
        } else if self.outbox.len() > OUTBOX_BYTES_MAX {
            self.failure = Some("it does not read".into());
        } else if self.outbox.is_empty() {
            self.outbox.shrink_to(2 * OUTBOX_BYTES);
        }
        self.failure.is_none() && self.outbox.is_empty() && !self.socket.holds_back()
    }

    /// Reads once. True if there may be more. With `ends`, an EOF follows the input.
    pub(super) fn read(&mut self, now_ms: u64, ends: bool) -> bool {
        self.inbox.copy_within(self.start..self.end, 0);
        (self.start, self.end) = (0, self.end - self.start);
        if self.inbox.len() < self.end + CHUNK_BYTES_MAX {
            self.inbox.resize(self.end + 2 * CHUNK_BYTES_MAX, 0);
        }
        let room = self.inbox.get_mut(self.end..).unwrap_or_default();
        let failure = match self.socket.read(room) {
            Ok(0) => "it closed the connection".to_owned(),
            Ok(count) => {
                (self.end, self.heard_ms) = (self.end + count, now_ms);
                return ends || !self.socket.is_drained_by(count, room.len());
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => return false,
            Err(error) if error.kind() == ErrorKind::Interrupted => return true,
            Err(error) => error.to_string(),
        };
        self.failure = Some(failure);
        false
    }

    /// Takes the next complete frame. The streams are returned too, because it borrows the link.
    pub(super) fn next_frame(&mut self) -> Option<(Frame<'_>, &HashMap<u64, ClientId>)> {
        let input = self.inbox.get(self.start..self.end)?;
        match Frame::decode(input, holdfast_wire::gateway::PAYLOAD_BYTES_MAX) {
            Ok(found) => {
                let (frame, len) = found?;
                self.start += len;
                Some((frame, &self.streams))
            }
            Err(error) => {
                (self.start, self.failure) = (self.end, Some(error.to_string()));
                None
            }
        }
    }
}

/// Takes over the links that the bus thread has authenticated.
pub(crate) fn adopt_new(core: &mut Core) {
    for new in core.shared.bus.gateways.take() {
        // A gateway dials again after a retirement. Its subscribers would seem to have a gap.
        if core.shutdown.has_closed() {
            continue;
        }
        let is_former = |link: &Option<Link>| {
            link.as_ref().is_some_and(|link| link.gateway_id == new.gateway_id)
        };
        if let Some(former) = core.gateways.links.iter().position(is_former) {
            close(core, former, "it has connected again");
        }
        adopt(core, new);
    }
}

fn adopt(core: &mut Core, NewLink { mut socket, gateway_id, address, input }: NewLink) {
    let outbox = view::first_frames(core);
    let (links, now_ms) = (&mut core.gateways.links, core.shared.clock.now_ms());
    let index = links.iter().position(Option::is_none).unwrap_or(links.len());
    if index >= GATEWAY_TOKENS.len() {
        return tracing::warn!("Refused the gateway at {address}: {index} are connected already.");
    }
    let (token, interest) = (GATEWAY_TOKENS.start + index, Interest::READABLE | Interest::WRITABLE);
    if let Err(error) = core.registry.register(&mut socket, Token(token), interest) {
        return tracing::warn!("failed to register the link of the gateway at {address}: {error}");
    }
    // The gateway cannot take back the credit for what is in the socket.
    if let Err(error) = socket.limit_unsent(OUTBOX_BYTES as u32) {
        tracing::debug!("failed to set a socket option: {error}");
    }
    tracing::info!("The gateway at {address} has connected.");
    links.resize_with(links.len().max(index + 1), || None);
    links[index] = Some(Link {
        socket,
        gateway_id,
        address,
        start: 0,
        end: input.len(),
        inbox: input,
        is_unread: true,
        outbox,
        streams: HashMap::new(),
        queue: VecDeque::new(),
        heard_ms: now_ms,
        sent_ms: now_ms,
        checked_ms: now_ms,
        is_node_idle: false,
        is_gateway_idle: false,
        owes_heartbeat: false,
        failure: None,
        retirement: None,
    });
}

/// Closes a link at once. No request of its streams runs any more.
fn close(core: &mut Core, index: usize, why: &str) {
    let links = &mut core.gateways.links;
    let Some(mut link) = links.get_mut(index).and_then(Option::take) else { return };
    while links.pop_if(|last| last.is_none()).is_some() {}
    tracing::info!("Closed the link of the gateway at {}: {why}.", link.address);
    link.socket.say_goodbye();
    if let Err(error) = core.registry.deregister(&mut link.socket) {
        tracing::debug!("failed to deregister a gateway's link: {error}");
    }
    for id in link.streams.into_values() {
        if let Some(stream) = core.clients.get_mut(id).and_then(|client| client.stream.as_mut()) {
            stream.link = None;
        }
        core.close(id);
    }
}

/// Closes the link if reading or writing has failed.
pub(crate) fn close_if_failed(core: &mut Core, index: usize) {
    if let Some(why) = core.gateways.link(Some(index)).and_then(|link| link.failure.take()) {
        close(core, index, &why);
    }
}

/// Runs a link's timers.
pub(super) fn check(core: &mut Core, index: usize, now_ms: u64) {
    retirement::advance(core, index, now_ms);
    let Some(link) = core.gateways.link(Some(index)) else { return };
    let is_due = !link.is_quiet() && link.outbox.is_empty() && now_ms - link.sent_ms >= PERIOD_MS;
    if is_due || link.owes_heartbeat || link.is_node_idle != core.idle.is_idle() {
        link.put_heartbeat(core.idle.is_idle());
    }
    if now_ms - link.checked_ms < PERIOD_MS {
        return;
    }
    // The silence may be this node's own, as after a slow command. So it must outlast a check.
    if std::mem::replace(&mut link.checked_ms, now_ms) >= link.heard_ms + SILENCE_MS_MAX {
        link.failure = Some("it is silent".into());
    }
    let is_secured = link.socket.is_secured();
    if is_secured != core.config.yes(Name::TlsCluster) && !core.config.yes(Name::TlsTransition) {
        retirement::retire_soon(core, index, "CLUSTERDOWN The node's tls-cluster has changed");
    }
}

/// Sends the heartbeats that are due while a script occupies the command thread.
pub(crate) fn send_heartbeats(core: &mut Core) {
    let now_ms = core.shared.clock.now_ms();
    for link in core.gateways.links.iter_mut().flatten() {
        if now_ms - link.sent_ms >= PERIOD_MS {
            link.put_heartbeat(false);
            link.write(now_ms);
        }
    }
}

/// How long the event loop may wait.
pub(crate) fn wait_ms(core: &Core) -> u64 {
    let wait_ms = |link: &Link| if link.is_unread { 0 } else { PERIOD_MS };
    let links = core.gateways.links.iter().flatten();
    links.filter(|link| link.is_unread || !link.is_quiet()).map(wait_ms).min().unwrap_or(u64::MAX)
}

/// Whether a reply may never reach this client, because its gateway is silent.
#[inline]
pub(crate) fn is_in_doubt(core: &Core, client: &Client) -> bool {
    let index = client.stream.as_ref().and_then(|stream| stream.link);
    let link = index.and_then(|index| core.gateways.links.get(index)?.as_ref());
    link.is_some_and(|link| core.shared.clock.now_ms() - link.heard_ms > DOUBT_MS)
}
