//! Merges the messages of a client's listener streams, without a gap and in sequence (G5).
//!
//! The backlog of a slow subscriber is on the node that produced it. When slots change hands, the
//! messages of their new owner must wait for that:
//!
//! ```text
//!   former owner   m1 m2 m3 Fence(7)
//!   new owner      Gained m4 m5          held; the gateway sends fence 7 to the other streams
//! ```
//!
//! If the slots come back, each stream would wait for the other. So a stream that is itself held at
//! a higher epoch has nothing older left. Clocks cannot decide this, since they differ by more than
//! a switchover takes.

use std::collections::VecDeque;

use holdfast_wire::gateway::Frame;
use holdfast_wire::gateway::Mark;

use super::Client;
use crate::mutant::Mutant;
use crate::shared::Shared;

/// Exists only while some message is held.
#[derive(Default)]
pub(super) struct Fences {
    sources: Vec<Source>,
    /// The number of the latest fence.
    latest: u64,
    message_bytes: usize,
}

/// A listener stream, which may have ended.
struct Source {
    stream: u64,
    /// Everything before this fence has been delivered.
    passed: u64,
    held: VecDeque<Held>,
}

enum Held {
    Message(Vec<u8>),
    Gained { epoch: u64, fence: u64 },
    Fence(u64),
}

impl Fences {
    pub(super) fn bytes(&self) -> usize {
        let entries: usize = self.sources.iter().map(|source| source.held.capacity()).sum();
        self.message_bytes + entries * size_of::<Held>()
    }

    pub(super) fn holds(&self, stream: u64) -> bool {
        self.sources.iter().any(|source| source.stream == stream && !source.held.is_empty())
    }

    /// Whether held messages wait for more of this stream.
    pub(super) fn awaits(&self, stream: u64) -> bool {
        self.sources.iter().any(|source| source.stream == stream && source.passed < self.latest)
    }

    fn source(&mut self, stream: u64) -> Option<&mut Source> {
        self.sources.iter_mut().find(|source| source.stream == stream)
    }

    /// The source whose first entry may pass. `is_open` says whether a stream can bring more.
    fn next_source(&mut self, is_open: impl Fn(u64) -> bool) -> Option<&mut Source> {
        let may_pass = |source: &Source| match source.held.front() {
            Some(&Held::Gained { epoch, fence }) => self.sources.iter().all(|other| {
                other.passed >= fence
                    || match other.held.front() {
                        Some(&Held::Gained { epoch: later, .. }) => later >= epoch,
                        first => first.is_none() && !is_open(other.stream),
                    }
            }),
            first => first.is_some(),
        };
        let position = self.sources.iter().position(may_pass)?;
        self.sources.get_mut(position)
    }
}

impl Client {
    /// Takes a message, a line of MONITOR or a mark from a listener stream.
    pub(super) fn on_message(&mut self, cx: &mut Shared, stream: u64, value: Vec<u8>) {
        self.notice_outage(cx);
        let (bytes, held) = match Mark::decode(&value) {
            _ if self.is_dismissed => return,
            None => (value.capacity(), Held::Message(value)),
            Some(Mark::Gained(epoch)) if !cx.settings.is(Mutant::OvertakesBacklog) => {
                (0, Held::Gained { epoch, fence: self.send_fence(cx) })
            }
            Some(Mark::Fence(number)) => (0, Held::Fence(number)),
            Some(_) => return,
        };
        if let Some(fences) = &mut self.fences
            && let Some(source) = fences.source(stream)
        {
            source.held.push_back(held);
            fences.message_bytes += bytes;
            self.release_messages();
        } else if let Held::Message(message) = held {
            self.on_push(message);
        }
    }

    /// Returns its number.
    fn send_fence(&mut self, cx: &mut Shared) -> u64 {
        let fences = self.fences.get_or_insert_default();
        let passed = std::mem::replace(&mut fences.latest, cx.links.next_number());
        for stream in self.streams.iter().filter(|stream| stream.is_listener) {
            if cx.links.get(stream.link).is_some() {
                cx.links.send(stream.link, &Frame::Fence(stream.id, fences.latest));
                if fences.source(stream.id).is_none() {
                    let held = VecDeque::new();
                    fences.sources.push(Source { stream: stream.id, passed, held });
                }
            }
        }
        fences.latest
    }

    /// Delivers the held messages that need wait no longer.
    pub(super) fn release_messages(&mut self) {
        let Some(mut fences) = self.fences.take() else { return };
        while let Some(source) = fences.next_source(|id| self.find_stream(id).is_some()) {
            match source.held.pop_front() {
                Some(Held::Message(message)) => {
                    fences.message_bytes -= message.capacity();
                    self.on_push(message);
                }
                Some(Held::Fence(number)) => source.passed = source.passed.max(number),
                _ => {}
            }
        }
        self.fences = Some(fences).filter(|all| all.sources.iter().any(|it| !it.held.is_empty()));
    }

    /// A subscriber may have missed a message. It gets no later one, and its connection closes.
    pub(crate) fn on_gap(&mut self, cx: &mut Shared) {
        if self.subscriptions.is_some() && !cx.settings.is(Mutant::DropsUnreadOutput) {
            cx.stats.gaps += u64::from(!self.is_dismissed);
            (self.is_dismissed, self.fences) = (true, None);
        }
    }

    pub(super) fn notice_outage(&mut self, cx: &mut Shared) {
        if std::mem::replace(&mut self.outages, cx.links.outages()) != cx.links.outages() {
            self.on_gap(cx);
        }
    }
}
