//! Decides what becomes of the requests on a stream that has ended.
//!
//! | The request | Then |
//! |---|---|
//! | The node says that it has not run | Sent again |
//! | It had not left the gateway | Sent again |
//! | It was blocked, and not woken | Sent again, with the rest of its timeout |
//! | It changes nothing, and no later write to its slot may have run | Sent again |
//! | Any other blocking command | The connection closes: a worker would exit on an error |
//! | Any other | The error `UNKNOWN` (G2) |

use holdfast_wire::gateway::{End, Frame};
use holdfast_wire::slot::Slot;

use super::request::{Kind, Refusal, Request, State, Target};
use super::streams::{Pending, Stream};
use super::{Client, Closing, memory};
use crate::command::Effect;
use crate::links::Link;
use crate::mutant::Mutant;
use crate::reply;
use crate::shared::Shared;

/// A refused request rests for a quarter of its delay so far, within these bounds.
const REST_MS: (u64, u64) = (5, 500);

/// How long a stream that no request needs stays closed.
const REOPEN_MS: u64 = 100;

#[derive(Debug, Clone, Copy)]
pub(crate) enum Ending<'a> {
    ByNode(End, &'a str),
    LinkLost {
        /// The output before this offset may have reached the node.
        written: u64,
        /// A blocked command may be taken to have had no effect, unless it was reported as woken.
        trusts_blocked: bool,
        may_have_messages: bool,
    },
}

impl Ending<'_> {
    /// `is_complete` says that everything that the node has sent has arrived.
    pub(crate) fn loss_of(link: &Link, written: u64, is_complete: bool) -> Self {
        let trusts_blocked = is_complete || !link.is_durable();
        Self::LinkLost { written, trusts_blocked, may_have_messages: link.may_have_messages() }
    }

    fn loses_messages(self, link: Option<&Link>) -> bool {
        match self {
            Self::ByNode(End::Retry, _) => false,
            Self::ByNode(End::Denied, _) => link.is_some_and(Link::may_have_messages),
            Self::ByNode(..) => true,
            Self::LinkLost { may_have_messages, .. } => may_have_messages,
        }
    }
}

/// The slots of writes that may have run. A read that came before one of them could see its effect
/// if it were sent again.
#[derive(Default)]
struct Unknown {
    slots: Vec<Slot>,
    has_any_slot: bool,
}

impl Unknown {
    fn add(&mut self, target: Target) {
        match target {
            Target::Slot(slot) => self.slots.push(slot),
            _ => self.has_any_slot = true,
        }
    }

    fn concerns(&self, target: Target) -> bool {
        match target {
            Target::Slot(slot) => self.has_any_slot || self.slots.contains(&slot),
            _ => self.has_any_slot || !self.slots.is_empty(),
        }
    }
}

/// Whether a node has ended a stream with the error that a direct client would have got.
fn is_for_memory(text: &str) -> bool {
    text.starts_with("OOM ") || text.starts_with("UNKNOWN ")
}

impl Client {
    pub(crate) fn on_link_lost(&mut self, cx: &mut Shared, link: usize, ending: Ending<'_>) {
        while let Some(stream) = self.streams.iter().find(|stream| stream.link == link) {
            self.on_stream_end(cx, stream.id, ending);
        }
    }

    /// Ends the streams whose requests need not wait for their silent node.
    pub(super) fn abandon_silent_streams(&mut self, cx: &mut Shared) {
        while let Some(stream) = self.streams.iter().find(|stream| self.may_abandon(cx, stream))
            && let Some(link) = cx.links.get_mut(stream.link)
        {
            link.send(&Frame::Close(stream.id));
            let ending = Ending::loss_of(link, u64::MAX, false);
            self.on_stream_end(cx, stream.id, ending);
        }
    }

    fn may_abandon(&self, cx: &Shared, stream: &Stream) -> bool {
        if stream.pending.is_empty() || stream.is_forwarding || cx.links.answers(stream.link) {
            return false;
        }
        let is_stalled =
            cx.links.get(stream.link).is_some_and(|it| it.is_stalled && !it.is_leaving);
        let has_other_node = cx.links.home().is_some();
        if stream.is_listener {
            return is_stalled && has_other_node;
        }
        stream.pending.iter().all(|pending| {
            let request = self.queue.get(pending.sequence.wrapping_sub(self.first) as usize);
            request.is_some_and(|request| match request.extras.as_deref() {
                // Unless it is known to wait, a slow node could still pop for it.
                Some(extras) if extras.is_blocked => {
                    is_stalled && extras.timeout_at_ms.is_some_and(|at_ms| at_ms <= cx.now_ms)
                }
                // Only once, since the request itself may be what keeps a node silent.
                Some(extras) if extras.refusal.is_some() => false,
                _ => {
                    let needs_no_data =
                        matches!(request.target, Target::Home | Target::Link { .. });
                    has_other_node && needs_no_data && request.effect == Effect::Read
                }
            })
        })
    }

    pub(crate) fn on_stream_end(&mut self, cx: &mut Shared, id: u64, mut ending: Ending<'_>) {
        let Some(index) = self.find_stream(id) else { return };
        let mut stream = self.streams.swap_remove(index);
        cx.links.on_settled(stream.link, stream.take_unanswered_bytes());
        if stream.is_forwarding {
            // Nothing can follow half a reply.
            return self.close(cx, Closing::Now);
        }
        if stream.is_listener && ending.loses_messages(cx.links.get(stream.link)) {
            self.on_gap(cx);
        }
        self.release_messages();
        match ending {
            // A replica may get a new user later than its primary. It is tried again when its role
            // or any other route changes.
            Ending::ByNode(End::Denied, text) if !cx.links.is_primary(stream.link) => {
                ending = Ending::ByNode(End::Retry, text);
            }
            Ending::ByNode(End::Denied | End::Closed, _) => {
                (self.is_dismissed, self.fences) = (true, None);
            }
            _ => _ = self.reopen_ms.get_or_insert(cx.now_ms + REOPEN_MS),
        }
        // From the last to the first, so that a read knows of the writes that follow it.
        let mut unknown = Unknown::default();
        for (position, pending) in stream.pending.into_iter().enumerate().rev() {
            let ending = match ending {
                Ending::ByNode(End::Ask(_), text) if position > 0 => {
                    Ending::ByNode(End::Retry, text)
                }
                _ => ending,
            };
            self.settle(cx, pending, ending, &mut unknown);
        }
        if !stream.is_listener && !self.is_dismissed {
            self.invalidate_all();
        }
        if let Ending::ByNode(End::Denied | End::Closed, text) = ending
            && is_for_memory(text)
        {
            self.enqueue(Request {
                state: State::Last,
                ..Request::unsolicited(reply::error(text))
            });
        }
    }

    fn settle(
        &mut self,
        cx: &mut Shared,
        pending: Pending,
        ending: Ending<'_>,
        unknown: &mut Unknown,
    ) {
        let Some(request) = self.request_mut(pending.sequence) else { return };
        if matches!(request.target, Target::Link { .. }) {
            return self.answer(pending.sequence, Vec::new());
        }
        let is_blocked = request.kind == Kind::Blocking && request.extras().is_blocked;
        let (has_not_run, text) = match ending {
            Ending::ByNode(end @ (End::Denied | End::Closed), text) => {
                let is_explained = end == End::Denied && !text.is_empty() || is_for_memory(text);
                // Other parts of a write may have run on other nodes.
                let is_partial = request.kind == Kind::Part && request.effect != Effect::Read;
                let error = is_explained.then(|| memory::error(text, is_partial));
                self.answer(pending.sequence, error.unwrap_or_default());
                self.request_mut(pending.sequence).into_iter().for_each(|r| r.state = State::Last);
                return;
            }
            Ending::ByNode(End::Retry, text) => (true, text),
            Ending::ByNode(End::Ask(node), text) => {
                request.extras().ask = Some(node);
                (true, text)
            }
            Ending::ByNode(..) => (is_blocked, ""),
            Ending::LinkLost { written, trusts_blocked, .. } => {
                (pending.offset >= written || is_blocked && trusts_blocked, "")
            }
        };
        let is_repeatable = request.effect == Effect::Read && !unknown.concerns(request.target);
        if has_not_run || is_repeatable || cx.settings.is(Mutant::RetriesSentWrite) {
            self.queue_again(cx, pending.sequence, text);
        } else {
            if request.effect != Effect::Read {
                unknown.add(request.target);
            }
            self.give_up(cx, pending.sequence, None);
        }
    }

    pub(super) fn queue_again(&mut self, cx: &mut Shared, sequence: u64, refusal: &str) {
        self.cursor = self.cursor.min(sequence);
        let Some(request) = self.request_mut(sequence) else { return };
        let version = match std::mem::replace(&mut request.state, State::Unsent) {
            State::Sent(version) if version != 0 => version,
            _ => cx.links.version(),
        };
        let extras = request.extras();
        let delay_ms = cx.now_ms - *extras.delayed_ms.get_or_insert(cx.now_ms);
        let rest_ms =
            if extras.ask.is_some() { 0 } else { (delay_ms / 4).clamp(REST_MS.0, REST_MS.1) };
        let retry_ms = cx.now_ms + rest_ms;
        extras.refusal = Some(Refusal { text: refusal.to_owned(), version, retry_ms });
        cx.stats.retries += 1;
    }
}
