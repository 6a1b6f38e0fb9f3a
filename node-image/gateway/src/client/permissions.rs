//! Asks a node whether the user may run all of a write, before that is divided.
//!
//! Each node sees only its part, so the others would run although one is denied.

use holdfast_wire::gateway::CHECK_PERMISSIONS;
use holdfast_wire::resp::request::encode;
use holdfast_wire::slot::Slot;

use super::request::{Body, Kind, Request, State, Target};
use super::{Client, transaction};
use crate::command::Effect;
use crate::shared::Shared;
use crate::{reply, split};

/// In a command with keys, any other argument above this size is a value.
const OPTION_BYTES_MAX: usize = 32;

impl Client {
    pub(crate) fn on_restricted(&mut self, stream: u64) {
        self.is_restricted |= self.find_stream(stream).is_some();
    }

    /// The question for the owner of `slot`, unless the request needs none. The parts of a command
    /// differ only in their keys, and those of a transaction also in their commands.
    pub(super) fn check_for(&self, cx: &Shared, request: &Request, slot: Slot) -> Option<Request> {
        let is_needed = (self.is_restricted || request.kind == Kind::Exec)
            && request.effect != Effect::Read
            && request.extras.as_ref().is_none_or(|extras| !extras.is_permitted);
        let commands = is_needed.then(|| split::requests(request.body.bytes(&self.input)))?;
        let counts: Vec<String> = commands.iter().map(|args| args.len().to_string()).collect();
        let mut all = vec![CHECK_PERMISSIONS];
        for (args, count) in commands.into_iter().zip(&counts) {
            let mut keys = Vec::new();
            let has_keys = (cx.describe)(&args, &mut keys).is_ok() && !keys.is_empty();
            keys.sort_unstable();
            all.push(count.as_bytes());
            for (at, arg) in args.into_iter().enumerate() {
                let is_value = arg.len() > OPTION_BYTES_MAX && keys.binary_search(&at).is_err();
                all.push(if has_keys && is_value { b"" } else { arg });
            }
        }
        Some(Request::new(Body::Owned(encode(&all).into()), Target::Slot(slot), Effect::Read))
    }

    /// The question for the first request in the queue has been answered.
    pub(super) fn on_checked(&mut self) {
        let verdict = self.parts.pop().unwrap_or_default();
        self.reply_bytes -= verdict.capacity();
        let Some(request) = self.queue.front_mut() else { return };
        if !reply::is_error(&verdict) {
            (request.state, request.extras().is_permitted) = (State::Unsent, true);
        } else if request.kind == Kind::Exec && verdict.starts_with(b"-NOPERM") {
            self.answer(self.first, transaction::aborted_by(&verdict));
        } else {
            self.answer(self.first, verdict);
        }
    }
}
