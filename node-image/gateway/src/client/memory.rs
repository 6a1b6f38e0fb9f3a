//! A client's side of [`crate::budget`]: what it holds, and when it needs the turn.

use super::request::{Kind, Request, State};
use super::streams::Stream;
use super::{Client, Closing, Exclusive, OUTPUT_BYTES_MAX, READ_AHEAD_BYTES};
use crate::budget::Budget;
use crate::command::Effect;
use crate::reply;
use crate::shared::Shared;

pub(super) const REQUEST_TOO_LARGE: &str = "OOM The request is too large for the gateway's memory. \
    Send fewer or smaller arguments, or raise the gateway's memory limit.";
pub(super) const REPLY_TOO_LARGE: &str = "OOM The reply is too large for the gateway's memory. \
    Ask for less at a time, or raise the gateway's memory limit.";

/// After this long, a client that reads nothing may be waiting to finish a write.
const STUCK_MS: u64 = 500;

/// What a part takes in the queue and on its stream, with spare capacity.
const PART_BYTES: usize = 256;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Turn {
    #[default]
    Unneeded,
    Awaited,
    /// Since its [`Client::progress`] had this value.
    Held(u64),
}

impl Client {
    /// The memory that grows with what the client sends or does not read.
    pub(crate) fn bytes(&self) -> usize {
        self.input.capacity()
            + self.output.capacity()
            + self.socket_bytes
            + self.parser.held_bytes()
            + self.queue.capacity() * size_of::<Request>()
            + self.reply_bytes
            + self.owned_bytes
            + self.streams.iter().map(Stream::bytes).sum::<usize>()
            + self.session.as_ref().map_or(0, |session| session.state.len())
            + self.transaction.as_ref().map_or(0, |queued| queued.bytes())
            + self.fences.as_ref().map_or(0, |fences| fences.bytes())
            + self.subscriptions.as_ref().map_or(0, |subscriptions| subscriptions.bytes())
    }

    pub(crate) fn set_socket_bytes(&mut self, bytes: usize) {
        self.socket_bytes = if self.closing.is_some() { 0 } else { bytes };
    }

    pub(crate) fn turn(&self) -> Turn {
        self.turn
    }

    pub(crate) fn set_turn(&mut self, is_held: bool) {
        self.turn = if is_held { Turn::Held(self.progress()) } else { Turn::Unneeded };
    }

    /// Whether it has read none of its output for so long.
    pub(crate) fn is_stuck_for(&self, ms: u64, now_ms: u64) -> bool {
        !self.output.is_empty() && now_ms >= self.written_ms + ms
    }

    /// How much to read while memory is tight. `has_ended` says that the end follows the input.
    pub(crate) fn input_room(&mut self, cx: &mut Shared, has_ended: bool) -> usize {
        let share = cx.budget.share_bytes;
        // A blocked command must not outlive its client.
        if self.closing.is_some() || has_ended && self.exclusive == Some(Exclusive::Blocking) {
            return usize::MAX;
        }
        let queued = self.transaction.as_ref().map_or(0, |queued| queued.bytes());
        if self.input.len() + queued < share {
            return share;
        }
        let is_starved = self.queue.is_empty()
            && (self.needs_input || self.parsed == self.input.end())
            && !self.is_output_full(&cx.budget);
        let is_stuck = self.is_output_full(&cx.budget) && self.is_stuck_for(STUCK_MS, cx.now_ms);
        if !(is_starved || is_stuck) || !self.turn.ask(self.index, cx) {
            return 0;
        }
        // Little of the next request is read, because that stays when the turn has passed.
        let missing = self.parser.wanted().unwrap_or(0).saturating_sub(self.input.len());
        missing.max(self.input.len() / 16).max(share)
    }

    /// A client that sends a whole pipeline before it reads would wait for ever, if input were not
    /// read while output is stuck. So a drain still reads from a closing client, and discards that.
    pub(crate) fn wants_input(&self, budget: &Budget) -> bool {
        let has_room = self.needs_input
            || self.input.end() - self.parsed < READ_AHEAD_BYTES
            || self.is_output_full(budget);
        has_room && !self.has_ended && (self.closing.is_none() || self.last_offset.is_some())
    }

    #[inline]
    pub(super) fn is_output_full(&self, budget: &Budget) -> bool {
        self.output.len() >= OUTPUT_BYTES_MAX.min(budget.share_bytes)
    }

    /// Whether the request at the cursor may be divided now. Its parts take more than it does.
    pub(super) fn may_divide(&mut self, cx: &mut Shared) -> bool {
        let Some(request) = self.queue.get((self.cursor - self.first) as usize) else {
            return true;
        };
        let bytes = request.body.bytes(&self.input).len();
        // A key and its framing seldom take less than 16 bytes.
        bytes + bytes / 16 * PART_BYTES < cx.budget.share_bytes
            || self.cursor == self.first && self.turn.ask(self.index, cx)
    }

    /// Frees unused buffers, and gives up the turn when the work that needed it is done.
    #[cold]
    pub(super) fn economize(&mut self, budget: &Budget) {
        self.input.shrink_above(budget.share_bytes);
        self.output.shrink_above(budget.share_bytes);
        if self.queue.is_empty() && self.bytes() > budget.share_bytes {
            self.shrink_lists();
        }
        let is_done = self.queue.is_empty() && !self.is_output_full(budget);
        let is_small = || self.bytes() < budget.share_bytes.min(budget.bytes_max / 32);
        if self.turn != Turn::Awaited && (is_done && self.has_used_turn(budget) || is_small()) {
            self.turn = Turn::Unneeded;
        }
    }

    /// Whether it has finished something in its turn, and holds little now.
    pub(crate) fn has_used_turn(&self, budget: &Budget) -> bool {
        matches!(self.turn, Turn::Held(progress) if progress != self.progress())
            && self.transaction.is_none()
            && self.bytes() < budget.bytes_max / 32
    }

    pub(super) fn shrink_lists(&mut self) {
        self.queue.shrink_to_fit();
        self.parser.give_back();
        self.streams.iter_mut().for_each(Stream::shrink);
    }

    /// Closes it for its memory, with an error if that can follow its output.
    pub(crate) fn evict(&mut self, cx: &mut Shared, text: &str) {
        /// More output than this is not kept for the sake of an error.
        const OUTPUT_BYTES_KEPT: usize = 16 * 1024;
        if self.closing.is_none() {
            cx.on_evicted(&self.opening.address);
        }
        let is_torn = self.streams.iter().any(|stream| stream.is_forwarding);
        if is_torn || self.closing.is_some() || self.output.len() > OUTPUT_BYTES_KEPT {
            return self.close(cx, Closing::Now);
        }
        let may_have_run = |one: &Request| {
            one.effect != Effect::Read && (one.state != State::Unsent || one.kind == Kind::Part)
        };
        self.output.push(&error(text, self.queue.iter().any(may_have_run)));
        self.output.shrink();
        self.close(cx, Closing::AfterOutput);
    }

    /// Changes whenever a request leaves the queue, or a message is delivered.
    fn progress(&self) -> u64 {
        self.input.start() + self.output.end()
    }
}

/// The error of a client that is closed. If a write may have run, `UNKNOWN` replaces its code.
pub(super) fn error(text: &str, may_have_run: bool) -> Vec<u8> {
    match text.split_once(' ').filter(|(code, _)| may_have_run && *code != "UNKNOWN") {
        Some((_, cause)) => {
            reply::error(&format!("UNKNOWN Commands without a reply may have run. {cause}"))
        }
        None => reply::error(text),
    }
}

impl Turn {
    /// Whether the client has the turn. If not, it is in line afterwards.
    pub(super) fn ask(&mut self, client: usize, cx: &mut Shared) -> bool {
        if *self == Turn::Unneeded {
            *self = Turn::Awaited;
            cx.budget.line.push_back(client);
        }
        *self != Turn::Awaited
    }
}
