//! An entry in a client's queue.

use std::ops::Range;
use std::rc::Rc;

use holdfast_wire::id::NodeId;
use holdfast_wire::slot::Slot;

use crate::buffer::Buffer;
use crate::command::{Channels, Effect, Scope};
use crate::merge::Merge;
use crate::scripts::Sha;
use crate::split::{Nested, Spread};

/// The bytes of one or more requests.
#[derive(Debug, Clone)]
pub(super) enum Body {
    /// At these offsets of the client's input.
    Input(Range<u64>),
    Owned(Rc<[u8]>),
}

impl Body {
    pub(super) fn owned(bytes: &[u8]) -> Self {
        Self::Owned(bytes.into())
    }

    pub(super) fn bytes<'a>(&'a self, input: &'a Buffer) -> &'a [u8] {
        match self {
            Self::Input(range) => input.get(range.clone()),
            Self::Owned(bytes) => bytes,
        }
    }

    pub(super) fn owned_bytes(&self) -> usize {
        if let Self::Owned(bytes) = self { bytes.len() } else { 0 }
    }
}

/// Where a request goes. It is resolved again for each attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Target {
    Home,
    Slot(Slot),
    /// Several slots: the home node in standalone mode, and otherwise parts or an error.
    Slots,
    /// A part for each of these nodes.
    Everywhere(Scope, Merge),
    /// A part for this link. If the link fails, the part is left out.
    Link {
        link: usize,
        is_listener: bool,
    },
    /// The stream that has the client's WATCH.
    Stream(u64),
}

impl From<Spread> for Target {
    fn from(spread: Spread) -> Self {
        match spread {
            Spread::None => Target::Home,
            Spread::One(slot) => Target::Slot(slot),
            Spread::Many => Target::Slots,
        }
    }
}

/// What happens with the reply, besides forwarding it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Plain,
    /// It is kept for the next request in the queue that is not a part.
    Part,
    Blocking,
    /// The connection must not go on as if it had not been sent.
    Session,
    Script,
    Watch(Spread),
    Exec,
    Subscribe(Channels),
    Unsubscribe(Channels),
    Monitor,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    Unsent,
    /// By this version of the routes.
    Sent(u64),
    /// Its parts are before it in the queue.
    Joining,
    /// The check of its permissions is before it in the queue.
    Checking,
    Done,
    /// The connection ends here, after the reply if there is one.
    Last,
}

pub(super) struct Request {
    pub(super) body: Body,
    /// The input before this offset is not needed once the request has left the queue.
    pub(super) input_end: u64,
    pub(super) target: Target,
    pub(super) kind: Kind,
    pub(super) state: State,
    pub(super) effect: Effect,
    /// The client does not get the reply.
    pub(super) is_silent: bool,
    /// The replies to the body that come before the one that counts.
    pub(super) skipped: u32,
    pub(super) reply: Vec<u8>,
    pub(super) extras: Option<Box<Extras>>,
}

/// What most requests do not need.
#[derive(Default)]
pub(super) struct Extras {
    pub(super) caching: Option<Body>,
    /// The scripts that it calls by their digest.
    pub(super) scripts: Vec<Sha>,
    /// The next attempt goes to this node.
    pub(super) ask: Option<NodeId>,
    /// When it first could not be sent, or came back.
    pub(super) delayed_ms: Option<u64>,
    pub(super) refusal: Option<Refusal>,
    /// The node has said that it waits, and has had no effect.
    pub(super) is_blocked: bool,
    /// When its wait times out.
    pub(super) timeout_at_ms: Option<u64>,
    /// The same for `WAIT` and its parts, whose wait no node reports.
    pub(super) waits_until_ms: Option<u64>,
    /// A node has said that the user may run all of it.
    pub(super) is_permitted: bool,
    /// It has run, but slots moved meanwhile.
    pub(super) has_run: bool,
    /// It stands for several subscription commands, which begin at this offset of the input.
    pub(super) batch_start: Option<u64>,
    pub(super) join: Option<Join>,
}

/// The failure of the last attempt.
pub(super) struct Refusal {
    pub(super) text: String,
    /// The version of the routes at that attempt. The next waits for another, or for `retry_ms`.
    pub(super) version: u64,
    pub(super) retry_ms: u64,
}

/// How the replies of the parts become one.
pub(super) struct Join {
    pub(super) merge: Merge,
    pub(super) positions: Vec<(u32, u32)>,
    pub(super) nested: Vec<Nested>,
    /// The division of the slots when the parts were made.
    pub(super) layout: u64,
    /// Another node needs a part by now.
    pub(super) is_outdated: bool,
    /// There was a part for every shard.
    pub(super) is_complete: bool,
}

impl Request {
    pub(super) fn new(body: Body, target: Target, effect: Effect) -> Self {
        Self {
            body,
            input_end: 0,
            target,
            kind: Kind::Plain,
            state: State::Unsent,
            effect,
            is_silent: false,
            skipped: 0,
            reply: Vec::new(),
            extras: None,
        }
    }

    /// Bytes for the client that no node is asked for.
    pub(super) fn unsolicited(reply: Vec<u8>) -> Self {
        Self::new(Body::Input(0..0), Target::Home, Effect::Read).answered(reply)
    }

    pub(super) fn answered(self, reply: Vec<u8>) -> Self {
        Self { state: State::Done, reply, ..self }
    }

    pub(super) fn to(self, target: Target, kind: Kind) -> Self {
        Self { target, kind, ..self }
    }

    pub(super) fn extras(&mut self) -> &mut Extras {
        self.extras.get_or_insert_default()
    }

    /// Whether its reply goes to the client as it is.
    pub(super) fn is_forwarded(&self) -> bool {
        self.kind == Kind::Plain && !self.is_silent
    }
}
