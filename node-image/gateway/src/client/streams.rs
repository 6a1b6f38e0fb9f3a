//! A client's streams: opening and closing them, writing requests, and granting credit.

use std::collections::VecDeque;

use holdfast_wire::gateway::{CHUNK_BYTES_MAX, Frame, Session, WINDOW_BYTES};

use super::request::{Body, Kind, Request, Target};
use super::{Client, Closing, QUEUE_BYTES_MAX, Turn};
use crate::buffer::Buffer;
use crate::command::Scope;
use crate::links::Link;
use crate::mutant::Mutant;
use crate::reply::{self, Scanner};
use crate::shared::Shared;

/// A stream's ID ends with the index of its client, so that a frame needs no lookup.
const INDEX_BITS: u32 = 24;

/// In [`Pending::sequence`]: a subscription that is made again on a new stream.
pub(super) const RESUBSCRIPTION: u64 = u64::MAX;

const PROTECTED: &str = "DENIED The gateway runs in protected mode: while the default user has no \
                         password, it accepts only loopback connections. Set a password on the \
                         nodes, or turn `protected-mode` off.";

pub(crate) fn client_of(stream: u64) -> usize {
    (stream % (1 << INDEX_BITS)) as usize
}

/// What is left of a stream's backlog.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Backlog {
    Nothing,
    More,
    /// The rest of a large request.
    Begun,
    /// A large request, while another stream is the link's sender.
    Large,
}

/// A request on a stream that has no reply yet.
#[derive(Clone, Copy)]
pub(super) struct Pending {
    pub(super) sequence: u64,
    /// The replies that come before the one that counts.
    pub(super) skipped: u32,
    /// Its part of [`Link::unanswered_bytes`].
    pub(super) bytes: u32,
    /// None of it is in the link's output before this offset.
    pub(super) offset: u64,
}

#[derive(Default)]
pub(super) struct Stream {
    pub(super) id: u64,
    pub(super) link: usize,
    pub(super) is_listener: bool,
    pub(super) pending: VecDeque<Pending>,
    /// Requests for which the link had no room, each with the number of its bytes that are sent.
    backlog: VecDeque<(Body, usize)>,
    pub(super) scanner: Scanner,
    /// The beginning of a reply.
    pub(super) partial: Vec<u8>,
    /// The beginning of a large reply has gone to the client already.
    pub(super) is_forwarding: bool,
    /// The first error among the skipped replies.
    pub(super) skipped_error: Vec<u8>,
    /// Bytes of replies for which the node has had no new credit.
    pub(super) received: usize,
    /// The credit that the node has when those are granted.
    window: usize,
}

impl Stream {
    pub(super) fn is_busy(&self) -> bool {
        !self.is_listener && !self.pending.is_empty()
    }

    #[inline]
    pub(super) fn write(&mut self, link: &mut Link, input: &Buffer, body: &Body) {
        let bytes = body.bytes(input);
        if self.backlog.is_empty() {
            if bytes.len() <= CHUNK_BYTES_MAX && link.has_room() && link.backlogged.is_empty() {
                return link.send_bytes(self.id, bytes);
            }
            link.backlogged.push_back(self.id);
        }
        self.backlog.push_back((body.clone(), 0));
    }

    /// Takes its part of [`Link::unanswered_bytes`].
    pub(super) fn take_unanswered_bytes(&mut self) -> usize {
        self.pending.iter_mut().map(|pending| std::mem::take(&mut pending.bytes) as usize).sum()
    }

    pub(super) fn bytes(&self) -> usize {
        size_of::<Self>()
            + self.partial.capacity()
            + self.pending.capacity() * size_of::<Pending>()
            + self.backlog.capacity() * size_of::<(Body, usize)>()
    }

    pub(super) fn shrink(&mut self) {
        self.pending.shrink_to_fit();
        self.backlog.shrink_to_fit();
    }
}

impl Client {
    pub(super) fn find_stream(&self, id: u64) -> Option<usize> {
        self.streams.iter().position(|stream| stream.id == id)
    }

    #[inline]
    pub(super) fn stream_on(&self, link: usize, is_listener: bool) -> Option<usize> {
        self.streams.iter().position(|one| (one.link, one.is_listener) == (link, is_listener))
    }

    /// The position of the stream on a link, which is opened if necessary.
    #[inline]
    pub(super) fn stream(&mut self, cx: &mut Shared, link: usize, is_listener: bool) -> usize {
        self.stream_on(link, is_listener).unwrap_or_else(|| self.open(cx, link, is_listener))
    }

    fn open(&mut self, cx: &mut Shared, index: usize, is_listener: bool) -> usize {
        let id = cx.links.next_number() << INDEX_BITS | self.index as u64;
        let window = WINDOW_BYTES as usize;
        let mut stream = Stream { id, link: index, is_listener, window, ..Stream::default() };
        if let Some(link) = cx.links.get_mut(index) {
            let mut opening = self.opening.clone();
            (opening.is_first, opening.is_listener) = (self.session.is_none(), is_listener);
            let subscriptions = self.subscriptions.as_ref().filter(|_| is_listener);
            let requests = subscriptions.map_or_default(|all| all.requests());
            (opening.has_marks, opening.resubscriptions) = (is_listener, requests.len() as u8);
            link.send(&Frame::Open(id, opening));
            if let Some(session) = &self.session {
                link.send(&Frame::Session(id, session.clone()));
            }
            for request in requests {
                stream.pending.push_back(Pending {
                    sequence: RESUBSCRIPTION,
                    skipped: 0,
                    bytes: 0,
                    offset: 0,
                });
                stream.write(link, &self.input, &Body::Owned(request.into()));
            }
        }
        self.streams.reserve_exact(1);
        self.streams.push(stream);
        self.streams.len() - 1
    }

    /// Opens the streams that are needed without a request. The one on the home node authenticates
    /// a new client, and lets CLIENT KILL and the removal of its user reach an idle one.
    pub(super) fn open_standing_streams(&mut self, cx: &mut Shared) {
        self.reopen_ms = None;
        if self.session.is_none() {
            // No request is on such a stream, and another node can report the session.
            let silent = self.streams.first().is_some_and(|first| !cx.links.answers(first.link));
            self.close_streams(cx, |_| silent);
            if !self.streams.is_empty() {
                return;
            }
        }
        if let Some(home) = cx.links.home() {
            self.stream(cx, home, false);
        }
        if self.open_broadcast_streams(cx) {
            self.invalidate_all();
        }
        if self.subscriptions.is_some() && !self.is_dismissed {
            let links = cx.links.established().filter(|(_, link)| link.takes_streams());
            let links: Vec<usize> = links.map(|(index, _)| index).collect();
            let before = self.streams.len();
            links.into_iter().for_each(|link| _ = self.stream(cx, link, true));
            if self.streams.len() > before {
                self.repeat_subscription();
            }
        }
    }

    /// Returns true if it opened any.
    fn open_broadcast_streams(&mut self, cx: &mut Shared) -> bool {
        let before = self.streams.len();
        if self.session.as_ref().is_some_and(|session| session.is_broadcast) {
            let links: Vec<usize> = cx.links.primaries().map(|(link, _)| link).collect();
            links.into_iter().for_each(|link| _ = self.stream(cx, link, false));
        }
        self.streams.len() > before
    }

    /// A new listener has missed the change of subscriptions that is under way, if there is one.
    fn repeat_subscription(&mut self) {
        for request in &mut self.queue {
            if matches!(request.target, Target::Everywhere(Scope::Listeners, _)) {
                request.extras().join.iter_mut().for_each(|join| join.is_outdated = true);
            }
        }
    }

    /// The request that has changed the session is exclusive, so the other streams are idle.
    pub(crate) fn on_session(&mut self, cx: &mut Shared, id: u64, session: Session) {
        if !self.streams.iter().any(|stream| stream.id == id && !stream.is_listener) {
            return;
        }
        if std::mem::take(&mut self.needs_password) && session.is_authenticated {
            self.output.push(&reply::error(PROTECTED));
            return self.close(cx, Closing::AfterOutput);
        }
        for other in self.streams.iter().filter(|stream| stream.id != id) {
            cx.links.send(other.link, &Frame::Session(other.id, session.clone()));
        }
        (self.session, self.opening.certificate) = (Some(session), Vec::new());
        self.open_broadcast_streams(cx);
    }

    /// Their pending requests are forgotten.
    pub(super) fn close_streams(&mut self, cx: &mut Shared, goes: impl Fn(&Stream) -> bool) {
        for mut stream in self.streams.extract_if(.., |stream| goes(stream)) {
            cx.links.send(stream.link, &Frame::Close(stream.id));
            cx.links.on_settled(stream.link, stream.take_unanswered_bytes());
            self.fences.take_if(|_| stream.is_listener);
        }
    }

    /// Adds a chunk of a stream's backlog to its link.
    pub(crate) fn send_backlog(&mut self, link: &mut Link, id: u64) -> Backlog {
        let Some(stream) = self.streams.iter_mut().find(|stream| stream.id == id) else {
            return Backlog::Nothing;
        };
        let mut room = CHUNK_BYTES_MAX;
        while room > 0
            && let Some((body, sent)) = stream.backlog.front_mut()
        {
            let bytes = body.bytes(&self.input);
            let is_large = bytes.len() > CHUNK_BYTES_MAX;
            if is_large && link.sender.is_some_and(|sender| sender != id) {
                return Backlog::Large;
            }
            let rest = bytes.get(*sent..).unwrap_or_default();
            let chunk = rest.get(..room).unwrap_or(rest);
            link.send_bytes(id, chunk);
            (*sent, room) = (*sent + chunk.len(), if is_large { 0 } else { room - chunk.len() });
            if chunk.len() == rest.len() {
                stream.backlog.pop_front();
            } else if is_large {
                return Backlog::Begun;
            }
        }
        if stream.backlog.is_empty() { Backlog::Nothing } else { Backlog::More }
    }

    /// Lets the nodes send more, unless the client is behind. Replies that it does not read then
    /// stay on the node, whose output limits apply. The streams of the first request must go on, or
    /// the later replies would never leave the queue. So must those whose node is about to exit.
    ///
    /// A credit of 0 takes back what a stream has left. A node that does not know that sends more
    /// than was asked for, but never less.
    pub(super) fn grant_credit(&mut self, cx: &mut Shared) {
        let is_behind =
            self.is_output_full(&cx.budget) && !cx.settings.is(Mutant::GrantsEndlessCredit);
        let share = cx.budget.share_bytes;
        let least = if matches!(self.turn, Turn::Held(_)) { CHUNK_BYTES_MAX } else { 0 };
        let window = share.max(least).min(WINDOW_BYTES as usize);
        for stream in &mut self.streams {
            if stream.window > window {
                (stream.window, stream.received) = (window, 0);
                cx.links.send(stream.link, &Frame::Credit(stream.id, 0));
                cx.links.send(stream.link, &Frame::Credit(stream.id, window as u32));
            }
            if stream.received < stream.window / 4 {
                continue;
            }
            let is_urgent = cx.links.get(stream.link).is_some_and(|link| link.is_leaving)
                && cx.budget.can_take_backlog()
                && !cx.settings.is(Mutant::AbandonsBacklog);
            let fences = self.fences.as_deref();
            if !is_urgent && (is_behind || fences.is_some_and(|all| all.holds(stream.id))) {
                continue;
            }
            // A push is taken whole, since it never becomes the first request.
            let is_push = stream.is_listener || stream.partial.first() == Some(&b'>');
            let is_needed = || {
                let parts = self.queue.iter().take_while(|one| one.kind == Kind::Part).count();
                let end = self.first + parts.max(1) as u64;
                is_push && self.reply_bytes < QUEUE_BYTES_MAX
                    || stream.pending.iter().any(|one| one.sequence < end)
                    || fences.is_some_and(|all| all.awaits(stream.id))
            };
            let passes = || !is_push && self.queue.front().is_some_and(Request::is_forwarded);
            if is_urgent
                || self.reply_bytes + stream.partial.len() < QUEUE_BYTES_MAX.min(share)
                || is_needed()
                    && (!cx.budget.is_tight() || passes() || self.turn.ask(self.index, cx))
            {
                // What was under way when the window shrank is not granted again.
                let used = std::mem::take(&mut stream.received).min(stream.window);
                let bytes = used + window - std::mem::replace(&mut stream.window, window);
                cx.links.send(stream.link, &Frame::Credit(stream.id, bytes as u32));
            }
        }
    }
}
