//! Takes replies and pushes from a client's streams, and delivers them in sequence.

use std::borrow::Cow;

use holdfast_wire::gateway::{CHUNK_BYTES_MAX, End, Frame};

use super::input::OK;
use super::memory::REPLY_TOO_LARGE;
use super::request::{Body, Kind, Request, State};
use super::streams::RESUBSCRIPTION;
use super::{Client, Closing, Ending, Exclusive, Turn, transaction};
use crate::buffer::reserve;
use crate::reply;
use crate::scripts::SCRIPTS_MAX;
use crate::shared::Shared;

const INVALIDATE_ALL: &[u8] = b">2\r\n$10\r\ninvalidate\r\n_\r\n";

impl Client {
    pub(crate) fn on_bytes(&mut self, cx: &mut Shared, id: u64, mut bytes: &[u8]) {
        let Some(index) = self.find_stream(id) else { return };
        while !bytes.is_empty()
            && let Some(stream) = self.streams.get_mut(index).filter(|stream| stream.id == id)
        {
            let end = stream.scanner.scan(bytes);
            let chunk;
            (chunk, bytes) = bytes.split_at(end.unwrap_or(bytes.len()));
            stream.received += chunk.len();
            if stream.is_forwarding {
                self.output.push(chunk);
                stream.is_forwarding = end.is_none();
                if end.is_some() {
                    self.on_reply(cx, index, Cow::Borrowed(&[]));
                }
            } else if end.is_some() && stream.partial.is_empty() {
                self.on_reply(cx, index, Cow::Borrowed(chunk));
            } else if self.reply_bytes + stream.partial.len() > cx.budget.reply_bytes_max() {
                return self.evict(cx, REPLY_TOO_LARGE);
            } else {
                // A client that may have to wait for the rest takes no room for it yet.
                let may_wait = cx.budget.is_tight() && !matches!(self.turn, Turn::Held(_));
                if end.is_some() || may_wait {
                    stream.partial.reserve_exact(chunk.len());
                }
                reserve(&mut stream.partial, chunk.len(), stream.scanner.missing_bytes());
                stream.partial.extend_from_slice(chunk);
                if end.is_some() {
                    let reply = std::mem::take(&mut stream.partial);
                    self.on_reply(cx, index, Cow::Owned(reply));
                } else {
                    self.forward_if_large(index, CHUNK_BYTES_MAX.min(cx.budget.share_bytes));
                }
            }
        }
    }

    /// A large reply passes through in chunks. A small one is held until it is complete, so that
    /// the loss of its node does not cost the client its connection.
    fn forward_if_large(&mut self, index: usize, small_bytes: usize) {
        let Some(stream) = self.streams.get_mut(index) else { return };
        let is_first =
            stream.pending.front().is_some_and(|p| (p.sequence, p.skipped) == (self.first, 0));
        if stream.partial.len() > small_bytes
            && stream.partial.first() != Some(&b'>')
            && is_first
            && self.queue.front().is_some_and(Request::is_forwarded)
        {
            self.output.push(&std::mem::take(&mut stream.partial));
            stream.is_forwarding = true;
        }
    }

    #[inline]
    fn on_reply(&mut self, cx: &mut Shared, index: usize, reply: Cow<'_, [u8]>) {
        let Some(stream) = self.streams.get_mut(index) else { return };
        if stream.is_listener && *reply != *OK && !reply::is_error(&reply) {
            let id = stream.id;
            return self.on_message(cx, id, reply.into_owned());
        } else if reply.first() == Some(&b'>') {
            return self.on_push(reply.into_owned());
        }
        let Some(pending) = stream.pending.front_mut() else { return };
        if pending.skipped > 0 {
            pending.skipped -= 1;
            if reply::is_error(&reply) && stream.skipped_error.is_empty() {
                stream.skipped_error = reply.into_owned();
            }
            return;
        }
        let (sequence, id, link) = (pending.sequence, stream.id, stream.link);
        cx.links.on_settled(link, pending.bytes as usize);
        stream.pending.pop_front();
        match self.queue.front().filter(|_| sequence == self.first).map(|request| request.kind) {
            Some(Kind::Part) => self.part_answered_ms = cx.now_ms,
            Some(_) => self.behind_ms = cx.now_ms,
            None => {}
        }
        let cause = std::mem::take(&mut stream.skipped_error);
        if sequence == self.first && self.queue.front().is_some_and(Request::is_forwarded) {
            self.output.push(&reply);
            self.pop();
        } else if sequence != RESUBSCRIPTION {
            let reply =
                transaction::with_cause(&reply, &cause).unwrap_or_else(|| reply.into_owned());
            self.learn_from(cx, sequence, (id, link), &reply);
            self.answer(sequence, reply);
            self.deliver(cx);
            if self.reply_bytes > cx.budget.reply_bytes_max() {
                self.evict(cx, REPLY_TOO_LARGE);
            }
        } else if reply::is_error(&reply) {
            cx.links.send(link, &Frame::Close(id));
            self.on_stream_end(cx, id, Ending::ByNode(End::Denied, ""));
        }
    }

    fn learn_from(&mut self, cx: &mut Shared, sequence: u64, from: (u64, usize), reply: &[u8]) {
        let Some(request) = self.request_mut(sequence) else { return };
        match (request.kind, cx.links.get_mut(from.1)) {
            (Kind::Watch(spread), _) if reply == OK => self.on_watched(from.0, spread),
            (Kind::Script, Some(link)) => {
                let Some(sha) = request.extras().scripts.first() else { return };
                if link.scripts.len() > SCRIPTS_MAX {
                    link.scripts.clear();
                }
                if reply.starts_with(b"-NOSCRIPT") {
                    link.scripts.remove(sha);
                } else if !reply::is_error(reply) {
                    link.scripts.insert(*sha);
                }
            }
            _ => {}
        }
    }

    /// A push follows the replies to the requests so far. So an invalidation never overtakes the
    /// value that it concerns, and a message never the acknowledgement of its subscription.
    pub(super) fn on_push(&mut self, mut push: Vec<u8>) {
        if !self.is_resp3()
            && let Some(kind @ b'>') = push.first_mut()
        {
            *kind = b'*';
        }
        let goes_first = matches!(
            self.exclusive,
            Some(
                Exclusive::Blocking
                    | Exclusive::Stopping
                    | Exclusive::Wait
                    | Exclusive::Unsubscribe
            )
        );
        if goes_first || self.queue.is_empty() || self.precedes_subscription(&push) {
            self.output.push_owned(push);
        } else {
            self.enqueue(Request::unsolicited(push));
        }
    }

    /// Empties the client's cache, because a node may have stopped reporting changes.
    pub(super) fn invalidate_all(&mut self) {
        if self.session.as_ref().is_some_and(|session| session.is_tracking && session.is_resp3) {
            self.on_push(INVALIDATE_ALL.to_vec());
        }
    }

    /// The stream's request waits on its node. `resolved` replaces it for later attempts.
    pub(crate) fn on_blocked(&mut self, cx: &Shared, id: u64, timeout_ms: u64, resolved: &[u8]) {
        let Some(request) = self.blocking_request(id) else { return };
        let extras = request.extras();
        (extras.is_blocked, extras.delayed_ms, extras.refusal) = (true, None, None);
        extras.timeout_at_ms = (timeout_ms > 0).then(|| cx.now_ms.saturating_add(timeout_ms));
        if !resolved.is_empty() {
            let former = std::mem::replace(&mut request.body, Body::owned(resolved));
            self.owned_bytes = self.owned_bytes + resolved.len() - former.owned_bytes();
        }
    }

    pub(crate) fn on_woken(&mut self, id: u64) {
        if let Some(request) = self.blocking_request(id) {
            request.extras().is_blocked = false;
        }
    }

    fn blocking_request(&mut self, id: u64) -> Option<&mut Request> {
        let sequence = self.streams.get(self.find_stream(id)?)?.pending.back()?.sequence;
        self.request_mut(sequence).filter(|request| request.kind == Kind::Blocking)
    }

    pub(super) fn can_deliver(&self) -> bool {
        match self.queue.front().map(|request| request.state) {
            // No message may follow the end of its subscription.
            Some(State::Joining) => {
                self.fences.is_none() || self.exclusive != Some(Exclusive::Unsubscribe)
            }
            state => matches!(state, Some(State::Done | State::Checking | State::Last)),
        }
    }

    /// Moves the replies at the front of the queue to the output.
    pub(super) fn deliver(&mut self, cx: &mut Shared) {
        while self.can_deliver() {
            let state = self.queue.front().map(|request| request.state);
            if state == Some(State::Joining) {
                self.join(cx);
                continue;
            } else if state == Some(State::Checking) {
                self.on_checked();
                continue;
            }
            let Some(request) = self.pop() else { return };
            if request.kind == Kind::Part && request.state == State::Done {
                self.parts.push(request.reply);
                continue;
            }
            self.reply_bytes -= request.reply.capacity();
            if !request.is_silent {
                self.output.push_owned(request.reply);
            }
            if request.state == State::Last {
                self.close(cx, Closing::AfterOutput);
            }
        }
    }

    #[inline]
    fn pop(&mut self) -> Option<Request> {
        let request = self.queue.pop_front()?;
        self.first += 1;
        self.owned_bytes -= request.body.owned_bytes();
        self.input.consume_to(request.input_end);
        Some(request)
    }
}
