//! One client of the gateway: its buffers, its queue of requests, and when it is closed.
//!
//! ```text
//!   input ──> queue: [ Done | Sent | Sent | Joining | Unsent | Unsent ] ──> output
//!                      ^ first                        ^ cursor
//! ```
//!
//! A request stays in the input buffer until it is answered, so that it can be sent again. Requests
//! are sent in sequence, and none while an earlier one is under way on a route that has changed
//! since. That is G1: the earlier one may yet come back.
//!
//! A request that changes the connection's state, blocks or goes to all nodes is *exclusive*: it is
//! alone in the queue.

mod dispatch;
mod expand;
mod failure;
mod input;
mod memory;
mod messages;
mod permissions;
mod replies;
mod request;
mod streams;
mod subscriptions;
mod transaction;

use std::collections::VecDeque;

use holdfast_wire::gateway::{Frame, Opening, Session};
use holdfast_wire::resp::request::Parser;

use crate::buffer::Buffer;
use crate::mutant::Mutant;
use crate::shared::Shared;
use messages::Fences;
use request::{Body, Request, State};
use streams::Stream;
use subscriptions::Subscriptions;
use transaction::{Queued, Watch};

pub(crate) use failure::Ending;
pub(crate) use memory::Turn;
pub(crate) use streams::{Backlog, client_of};

/// Above this much output, no request is started and no reply is taken from the nodes.
const OUTPUT_BYTES_MAX: usize = 256 * 1024;
/// The same for the requests that are under way, and for replies that wait for an earlier one.
const QUEUE_BYTES_MAX: usize = 1024 * 1024;
const QUEUE_REQUESTS_MAX: usize = 1024;
/// Above this much input that cannot be started yet, the rest stays in the socket.
const READ_AHEAD_BYTES: u64 = 256 * 1024;
const UNAUTHENTICATED_BYTES_MAX: usize = 1024 * 1024;
const UNAUTHENTICATED_MS_MAX: u64 = 10_000;
/// How long a client that is being closed may read nothing.
const UNREAD_MS_MAX: u64 = 5000;

/// How a client's connection must be closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Closing {
    /// Once its output is written.
    AfterOutput,
    /// At once.
    Now,
}

/// The kind of exclusive request that is in the queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Exclusive {
    Plain,
    Blocking,
    /// A blocking request whose node has been asked to stop.
    Stopping,
    Wait,
    Unsubscribe,
}

/// CLIENT REPLY.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum ReplyMode {
    #[default]
    On,
    Off,
    SkipNext,
}

#[derive(Default)]
pub(crate) struct Client {
    index: usize,
    opening: Opening,
    connected_ms: u64,
    /// Its TLS handshake is over.
    is_started: bool,
    /// Protected mode: it is not admitted by a default user without a password.
    needs_password: bool,
    /// When it was last known to be authenticated, or else when it connected.
    trusted_ms: u64,
    /// Unknown until the first stream has reported it.
    session: Option<Session>,
    /// One of its users could use only some keys.
    is_restricted: bool,
    streams: Vec<Stream>,
    /// When to open the streams that it should have without a request.
    reopen_ms: Option<u64>,

    input: Buffer,
    parser: Parser,
    /// The offset of the first request that is not in the queue.
    parsed: u64,
    /// That request is incomplete.
    needs_input: bool,
    /// That request is exclusive.
    needs_empty_queue: bool,
    /// Subscription commands before this offset are sent one by one.
    unbatched_end: u64,
    /// No request from this offset on is started, except in a transaction.
    last_offset: Option<u64>,

    queue: VecDeque<Request>,
    /// The sequence number of the first request in the queue.
    first: u64,
    /// No request before this one needs to be sent.
    cursor: u64,
    /// The version of the routes for which the cursor holds.
    version: u64,
    exclusive: Option<Exclusive>,
    /// The replies of the parts that have left the queue before their join.
    parts: Vec<Vec<u8>>,
    /// The capacity of the replies in the queue and in `parts`.
    reply_bytes: usize,
    /// The size of the requests in the queue that are not in the input.
    owned_bytes: usize,
    output: Buffer,
    /// When it last read some output, or had none.
    written_ms: u64,
    /// When its output was last full, or its first request answered. No later request was due.
    behind_ms: u64,
    /// When a part was last answered. It counts only for later parts, because a request that is
    /// divided again and again must still time out.
    part_answered_ms: u64,
    /// What its connection buffers.
    socket_bytes: usize,
    turn: Turn,

    reply_mode: ReplyMode,
    /// CLIENT CACHING, which must come directly before the next request on its stream.
    caching: Option<Body>,
    transaction: Option<Box<Queued>>,
    watch: Option<Watch>,
    subscriptions: Option<Box<Subscriptions>>,
    fences: Option<Box<Fences>>,
    /// The links' count of outages, as last seen.
    outages: u64,
    /// The links' count of terms at the first write that no WAIT has covered.
    write_term: Option<u64>,

    active_ms: u64,
    /// It needs the time to pass, and not only a frame.
    is_waiting: bool,
    /// It will send nothing more.
    has_ended: bool,
    /// A node has disconnected it, or it has missed messages. Requests under way still get replies.
    is_dismissed: bool,
    closing: Option<Closing>,
}

impl Client {
    pub(crate) fn new(index: usize, opening: Opening, now_ms: u64) -> Self {
        Self {
            index,
            opening,
            connected_ms: now_ms,
            active_ms: now_ms,
            trusted_ms: now_ms,
            ..Self::default()
        }
    }

    pub(crate) fn start(&mut self, certificate: Vec<u8>, needs_password: bool) {
        self.needs_password = needs_password && certificate.is_empty();
        (self.opening.certificate, self.is_started) = (certificate, true);
        self.reopen_ms = Some(0);
    }

    pub(crate) fn on_input(&mut self, cx: &mut Shared, bytes: &[u8]) {
        if self.closing.is_some() {
            return;
        }
        match self.parser.wanted().filter(|wanted| *wanted > QUEUE_BYTES_MAX) {
            Some(wanted) => self.input.push_towards(bytes, self.parsed + wanted as u64),
            None => self.input.push(bytes),
        }
        (self.needs_input, self.active_ms) = (false, cx.now_ms);
        let queued = self.transaction.as_ref().map_or(0, |queued| queued.bytes());
        let most = cx.settings.input_bytes_max;
        let most = if self.is_authenticated() { most } else { most.min(UNAUTHENTICATED_BYTES_MAX) };
        if self.input.len() + queued > most {
            self.evict(cx, "ERR The requests exceed the gateway's client-query-buffer-limit.");
        } else if self.parser.held_bytes() > cx.budget.bytes_max / 4 {
            self.evict(cx, memory::REQUEST_TOO_LARGE);
        }
    }

    pub(crate) fn on_end(&mut self) {
        self.has_ended = true;
    }

    /// Lets it finish the requests that have arrived and an open transaction, and then closes it.
    pub(crate) fn drain(&mut self) {
        self.last_offset.get_or_insert(self.input.end());
    }

    pub(crate) fn output(&self) -> &[u8] {
        self.output.as_bytes()
    }

    /// Returns true if that has made room to go on.
    pub(crate) fn on_written(&mut self, count: usize, now_ms: u64) -> bool {
        let was_full = self.output.len() >= OUTPUT_BYTES_MAX;
        self.output.consume(count);
        (self.active_ms, self.written_ms) = (now_ms, now_ms);
        was_full
    }

    pub(crate) fn closing(&self) -> Option<Closing> {
        self.closing
    }

    pub(crate) fn is_waiting(&self) -> bool {
        self.closing.is_none() && (self.is_waiting || self.reopen_ms.is_some())
    }

    /// Does all that can be done now.
    pub(crate) fn advance(&mut self, cx: &mut Shared) {
        if self.closing.is_some() {
            return;
        }
        if self.output.is_empty() {
            self.written_ms = cx.now_ms;
        } else if self.is_output_full(&cx.budget) {
            self.behind_ms = cx.now_ms;
        }
        if self.version != cx.links.version() {
            (self.version, self.cursor) = (cx.links.version(), self.first);
            self.reopen_ms = self.is_started.then_some(cx.now_ms);
            self.notice_outage(cx);
            self.abandon_silent_streams(cx);
        }
        if self.reopen_ms.is_some_and(|at_ms| at_ms <= cx.now_ms) {
            self.open_standing_streams(cx);
        }
        while self.closing.is_none() {
            self.deliver(cx);
            self.read_requests(cx);
            self.dispatch(cx);
            if !self.can_deliver() {
                break;
            }
        }
        if cx.budget.is_tight() || self.turn != Turn::Unneeded {
            self.economize(&cx.budget);
        }
        self.grant_credit(cx);
        self.finish_if_done(cx);
    }

    fn finish_if_done(&mut self, cx: &mut Shared) {
        let is_gone = self.has_ended || self.is_dismissed;
        if !is_gone && self.last_offset.is_none() {
            return;
        }
        let head = self.queue.front().map(|request| request.state);
        let is_done = match (self.exclusive, head) {
            (_, Some(State::Sent(_))) if cx.settings.is(Mutant::PopsAfterEnd) => false,
            (Some(Exclusive::Blocking), Some(State::Sent(_))) => {
                // The node says whether it has popped something, and then the client gets that.
                let stream = self.streams.iter().find(|stream| stream.is_busy());
                stream.into_iter().for_each(|one| cx.links.send(one.link, &Frame::Stop(one.id)));
                self.exclusive = Some(Exclusive::Stopping);
                false
            }
            (Some(Exclusive::Blocking | Exclusive::Stopping), Some(State::Unsent)) => true,
            (Some(Exclusive::Wait), _) => is_gone,
            (_, Some(_)) => false,
            (_, None) => {
                let is_exhausted = self.needs_input || self.parsed == self.input.end();
                self.is_dismissed || self.has_ended && is_exhausted || !self.may_start_request()
            }
        };
        if is_done {
            self.close(cx, Closing::AfterOutput);
        }
    }

    fn may_start_request(&self) -> bool {
        self.last_offset.is_none_or(|last| self.parsed < last)
            || self.transaction.is_some()
            || self.watch.is_some()
    }

    /// Ends its streams, and frees all but the output that is still to be written.
    pub(crate) fn close(&mut self, cx: &mut Shared, how: Closing) {
        self.close_streams(cx, |_| true);
        let is_now = how == Closing::Now || self.closing == Some(Closing::Now);
        *self = Self {
            index: self.index,
            opening: std::mem::take(&mut self.opening),
            output: if is_now { Buffer::default() } else { std::mem::take(&mut self.output) },
            closing: Some(if is_now { Closing::Now } else { how }),
            last_offset: self.last_offset,
            active_ms: cx.now_ms,
            ..Self::default()
        };
    }

    /// Applies the timeouts, and gives back the memory of an idle client.
    pub(crate) fn on_second(&mut self, cx: &mut Shared) {
        let idle_ms = cx.now_ms.saturating_sub(self.active_ms);
        if self.is_authenticated() || self.is_started && self.session.is_none() {
            self.trusted_ms = cx.now_ms;
        }
        let is_leaving = self.closing.is_some() || self.is_dismissed;
        let is_late = if is_leaving {
            // A drain has its own timeout.
            idle_ms > UNREAD_MS_MAX && self.last_offset.is_none()
        } else {
            cx.now_ms > self.trusted_ms + UNAUTHENTICATED_MS_MAX && self.queue.is_empty()
        };
        if is_late {
            return self.close(cx, Closing::Now);
        }
        self.abandon_silent_streams(cx);
        let is_stuck = self.is_stuck_for(1000, cx.now_ms);
        // Its requests wait for the client itself, so they must not slow down others (G4).
        for stream in self.streams.iter_mut().filter(|_| is_stuck) {
            cx.links.on_settled(stream.link, stream.take_unanswered_bytes());
        }
        if idle_ms < 1000 {
            return;
        }
        self.input.shrink();
        self.output.shrink();
        self.shrink_lists();
        let awaits_node = !is_stuck && (!self.queue.is_empty() || self.is_waiting);
        let is_idle = !awaits_node
            && self.subscriptions.is_none()
            && self.exclusive != Some(Exclusive::Blocking);
        if is_idle && self.closing.is_none() && (1..=idle_ms).contains(&cx.settings.idle_timeout_ms)
        {
            self.close(cx, Closing::Now);
        }
    }

    fn is_authenticated(&self) -> bool {
        self.session.as_ref().is_some_and(|session| session.is_authenticated)
    }

    fn is_resp3(&self) -> bool {
        self.session.as_ref().is_some_and(|session| session.is_resp3)
    }

    fn request_mut(&mut self, sequence: u64) -> Option<&mut Request> {
        self.queue.get_mut(sequence.checked_sub(self.first)? as usize)
    }

    fn enqueue(&mut self, request: Request) {
        self.reply_bytes += request.reply.capacity();
        self.owned_bytes += request.body.owned_bytes();
        self.queue.push_back(request);
    }

    fn answer(&mut self, sequence: u64, reply: Vec<u8>) {
        let bytes = reply.capacity();
        if let Some(request) = self.request_mut(sequence) {
            (request.state, request.reply) = (State::Done, reply);
            self.reply_bytes += bytes;
        }
    }
}
