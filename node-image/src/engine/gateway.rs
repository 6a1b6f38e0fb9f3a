//! The node's side of gateway links, which `holdfast_wire::gateway` specifies.
//!
//! ```text
//!   bus thread: checks the secret ──> link ── frames ──> a client for each stream
//!                                      ^                   │ its own output queue
//!                                      └── chunks, as far as credit and the socket allow
//! ```
//!
//! A stream is an ordinary [`Client`] without a socket, so every rule for clients applies to it
//! unchanged. A socket pair for each stream would do that too, but cost two system calls a request.
//!
//! Invariants:
//!
//! - A stream ends with [`End::Closed`], like a closed connection, unless `ending.rs` knows better.
//! - Replies enter a link only when they could enter a socket: released, and under a write lease.
//! - A stream names its link only while that link lists it.

pub(crate) mod admission;
pub(crate) mod blocking;
pub(crate) mod ending;
pub(crate) mod input;
pub(crate) mod link;
pub(crate) mod listeners;
pub(crate) mod output;
pub(crate) mod permissions;
mod session;
pub(crate) mod view;

use std::collections::HashMap;

use holdfast_wire::gateway::End;

use crate::engine::clients::{Client, ClientId};
use crate::engine::core::Core;
use link::Link;

/// The command thread's state for gateways.
#[derive(Default)]
pub(crate) struct Gateways {
    /// By the index that a link's poll token has. The last entry is not empty.
    links: Vec<Option<Link>>,
    /// The streams of each client ID, oldest first.
    streams: HashMap<u64, Vec<ClientId>>,
    announced: view::Announced,
    origin: listeners::Origin,
}

/// What a client of a gateway has instead of a socket.
#[derive(Debug)]
pub(crate) struct Stream {
    /// The index of its link, until either side has ended the stream.
    link: Option<usize>,
    id: u64,
    client_id: u64,
    is_listener: bool,
    position: listeners::Position,
    credit_bytes: usize,
    /// It is in its link's queue for the next chunk.
    is_queued: bool,
    /// Requests that arrived during a script, and could not be taken then.
    deferred: Vec<u8>,
    session: session::Reported,
    wait: blocking::Wait,
    /// How it ends once its output has been sent.
    retry: Option<(End, String)>,
    /// How it ends if it is closed now, unless that is [`End::Closed`].
    end: Option<(End, String)>,
}

impl Gateways {
    /// True while some gateway is connected.
    #[inline]
    pub(crate) fn has_links(&self) -> bool {
        !self.links.is_empty()
    }

    /// The number of indexes that links may have.
    pub(crate) fn link_count(&self) -> usize {
        self.links.len()
    }

    /// The number of clients that have a stream here.
    pub(crate) fn client_count(&self) -> usize {
        self.streams.len()
    }

    /// The streams of the client with that ID.
    pub(crate) fn streams_of(&self, client_id: u64) -> &[ClientId] {
        self.streams.get(&client_id).map_or(&[], Vec::as_slice)
    }

    fn link(&mut self, index: Option<usize>) -> Option<&mut Link> {
        self.links.get_mut(index?)?.as_mut()
    }
}

impl Client {
    /// Whether it comes through a gateway.
    #[inline]
    pub(crate) fn is_stream(&self) -> bool {
        self.stream.is_some()
    }

    /// Whether it is a stream for subscriptions and MONITOR.
    #[inline]
    pub(crate) fn is_listener(&self) -> bool {
        self.stream.as_ref().is_some_and(|stream| stream.is_listener)
    }

    /// The ID in CLIENT ID and CLIENT LIST.
    pub(crate) fn shown_id(&self) -> u64 {
        self.stream.as_ref().map_or(self.id.serial, |stream| stream.client_id)
    }
}

impl Core {
    /// Whether this client comes through a gateway.
    pub(crate) fn is_stream(&self, id: ClientId) -> bool {
        self.clients.get(id).is_some_and(Client::is_stream)
    }

    /// Whether this client is a gateway's stream for subscriptions and MONITOR.
    pub(crate) fn is_listener(&self, id: ClientId) -> bool {
        self.clients.get(id).is_some_and(Client::is_listener)
    }

    /// Whether the running request comes through a gateway, which appears as one plain primary.
    pub(crate) fn answers_stream(&self) -> bool {
        self.executing.id.is_some_and(|id| self.is_stream(id))
    }
}

/// False for all but one of the streams of a gateway's client. That one is for commands, if any is.
pub(crate) fn is_listed(core: &Core, client: &Client) -> bool {
    let Some(stream) = &client.stream else { return true };
    let all = core.gateways.streams_of(stream.client_id);
    all.iter().rfind(|id| !core.is_listener(**id)).or(all.last()) == Some(&client.id)
}

/// The connection that holds this client's subscriptions.
pub(crate) fn listener_of<'a>(core: &'a Core, client: &'a Client) -> &'a Client {
    let Some(stream) = &client.stream else { return client };
    let all = core.gateways.streams_of(stream.client_id).iter();
    all.filter_map(|id| core.clients.get(*id)).rfind(|one| one.is_listener()).unwrap_or(client)
}
