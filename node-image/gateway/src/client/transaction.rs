//! MULTI, EXEC and WATCH.
//!
//! The slot of a transaction is known only at EXEC, so the gateway queues the commands itself and
//! then sends them together. A node's refusal therefore repeats the whole transaction, and its
//! objection to a queued command reaches the client in the error of EXEC.
//!
//! A WATCH exists on one stream. If that ends, EXEC answers as if a key had changed.

use holdfast_wire::resp::request::{encode, encode_into, encoded_len};

use super::Client;
use super::input::{OK, note_script};
use super::memory::REQUEST_TOO_LARGE;
use super::request::{Body, Kind, Request, Target};
use crate::buffer::reserve;
use crate::command::{Command, Effect, Handling, Transaction, is_keyword};
use crate::mutant::Mutant;
use crate::reply;
use crate::scripts::Sha;
use crate::shared::Shared;
use crate::split::Spread;

const ABORTED: &str = "EXECABORT Transaction discarded because of previous errors.";

const EXEC_BYTES: usize = b"*1\r\n$4\r\nEXEC\r\n".len();

/// A transaction before its EXEC.
pub(super) struct Queued {
    /// MULTI and the commands so far.
    requests: Vec<u8>,
    count: u32,
    arguments: usize,
    spread: Spread,
    effect: Effect,
    scripts: Vec<Sha>,
    is_aborted: bool,
    /// It changes the state of the connection.
    pub(super) is_exclusive: bool,
}

impl Queued {
    pub(super) fn len(&self) -> usize {
        self.requests.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.requests.capacity() + self.scripts.capacity() * size_of::<Sha>()
    }
}

#[derive(Clone, Copy)]
pub(super) struct Watch {
    stream: u64,
    spread: Spread,
    /// An earlier WATCH was on a stream that has ended.
    is_lost: bool,
}

impl Client {
    pub(super) fn on_transaction_step(
        &mut self,
        cx: &mut Shared,
        step: Transaction,
        args: &[&[u8]],
        request: Request,
    ) {
        let error = match (step, self.transaction.is_some()) {
            (Transaction::Multi, false) => {
                self.transaction = Some(Box::new(Queued {
                    requests: encode(args),
                    count: 1,
                    arguments: 0,
                    spread: Spread::None,
                    effect: Effect::Read,
                    scripts: Vec::new(),
                    is_aborted: false,
                    is_exclusive: false,
                }));
                return self.enqueue(request.answered(OK.to_vec()));
            }
            (Transaction::Exec, true) => return self.exec(cx, args, request),
            (Transaction::Discard, true) | (Transaction::Unwatch, false) => {
                self.discard();
                return self.enqueue(request.answered(OK.to_vec()));
            }
            (Transaction::Unwatch, true) => {
                let command = Command { handling: Handling::Plain, effect: Effect::Read };
                return self.add_to_transaction(cx, command, args, request);
            }
            (Transaction::Watch, false) => return self.watch(cx, args, request),
            (Transaction::Multi, true) => {
                return self.refuse(
                    b"",
                    request,
                    reply::error("ERR MULTI calls can not be nested"),
                );
            }
            (Transaction::Watch, true) => "ERR WATCH inside MULTI is not allowed",
            (Transaction::Exec, false) => "ERR EXEC without MULTI",
            (Transaction::Discard, false) => "ERR DISCARD without MULTI",
        };
        self.enqueue(request.answered(reply::error(error)));
    }

    /// Answers with an error, which also aborts an open transaction.
    pub(super) fn refuse(&mut self, name: &[u8], request: Request, mut error: Vec<u8>) {
        if is_keyword(name, "exec") {
            self.discard();
            error = aborted_by(&error);
        } else if let Some(queued) = &mut self.transaction {
            queued.is_aborted = true;
        }
        self.enqueue(request.answered(error));
    }

    pub(super) fn add_to_transaction(
        &mut self,
        cx: &mut Shared,
        command: Command,
        args: &[&[u8]],
        request: Request,
    ) {
        use Handling::{Caching, Monitor, Reply, Subscribe, Unsubscribe};
        let spread = match command.handling {
            Subscribe(_) | Unsubscribe(_) | Monitor | Reply | Caching => {
                let text = "ERR The gateway does not support this command inside a transaction.";
                return self.refuse(b"", request, cx.unsupported_error(text));
            }
            _ if command.needs_all_shards() => Spread::Many,
            _ => Spread::of(args, &cx.keys),
        };
        if let Some(queued) = &mut self.transaction {
            reserve(&mut queued.requests, encoded_len(args) + EXEC_BYTES, 0);
            encode_into(&mut queued.requests, args);
            queued.count += 1;
            queued.arguments += args.len();
            queued.spread = queued.spread.and(spread);
            queued.scripts.extend(note_script(cx, command, args));
            queued.is_exclusive |=
                matches!(command.handling, Handling::Session | Handling::Tracking);
            if command.effect != Effect::Read {
                queued.effect = Effect::Write;
            }
        }
        self.enqueue(request.answered(b"+QUEUED\r\n".to_vec()));
    }

    fn exec(&mut self, cx: &mut Shared, args: &[&[u8]], mut request: Request) {
        let Some(mut queued) = self.transaction.take() else { return };
        let spread = self.watch.map_or(queued.spread, |watch| watch.spread.and(queued.spread));
        let is_divided = spread == Spread::Many && cx.links.is_sharded();
        let failure = match self.watch {
            _ if queued.is_aborted => Some(reply::error(ABORTED)),
            Some(_) if is_divided => Some(cx.cross_slot_error()),
            _ if is_divided && !cx.budget.can_copy(queued.len(), queued.arguments) => {
                Some(aborted_by(&reply::error(REQUEST_TOO_LARGE)))
            }
            watch => watch.filter(|watch| watch.is_lost).map(|_| self.null_array()),
        };
        if let Some(reply) = failure {
            self.discard();
            return self.enqueue(request.answered(reply));
        }
        encode_into(&mut queued.requests, args);
        request.body = Body::Owned(queued.requests.into());
        (request.skipped, request.effect) = (queued.count, queued.effect);
        if !queued.scripts.is_empty() || self.caching.is_some() {
            queued.scripts.sort_unstable();
            queued.scripts.dedup();
            request.extras().scripts = queued.scripts;
            request.extras().caching = self.caching.take();
        }
        let watch = self.watch.take().filter(|_| !cx.settings.is(Mutant::IgnoresLostWatch));
        let target = watch.map_or(spread.into(), |watch| Target::Stream(watch.stream));
        self.enqueue(request.to(target, Kind::Exec));
    }

    fn discard(&mut self) {
        self.transaction = None;
        if let Some(watch) = self.watch.take() {
            let body = Body::owned(&encode(&["UNWATCH"]));
            let request = Request::new(body, Target::Stream(watch.stream), Effect::Read);
            self.enqueue(Request { is_silent: true, ..request });
        }
    }

    fn watch(&mut self, cx: &mut Shared, args: &[&[u8]], request: Request) {
        let own = Spread::of(args, &cx.keys);
        let spread = self.watch.map_or(own, |watch| watch.spread.and(own));
        self.enqueue(request.to(spread.into(), Kind::Watch(spread)));
    }

    /// A WATCH has succeeded. If an earlier one was on another stream, EXEC must still abort.
    pub(super) fn on_watched(&mut self, stream: u64, spread: Spread) {
        let is_lost = self.watch.is_some_and(|earlier| earlier.is_lost || earlier.stream != stream);
        self.watch = Some(Watch { stream, spread, is_lost });
    }

    /// The reply of an EXEC whose WATCH was lost.
    pub(super) fn null_array(&self) -> Vec<u8> {
        if self.is_resp3() { b"_\r\n".to_vec() } else { b"*-1\r\n".to_vec() }
    }
}

/// The error of EXEC for this cause.
pub(super) fn aborted_by(error: &[u8]) -> Vec<u8> {
    let text = String::from_utf8_lossy(reply::text(error).unwrap_or_default());
    let cause = text.strip_prefix("ERR ").unwrap_or(&text);
    reply::error(&format!("EXECABORT Transaction discarded because of: {cause}"))
}

/// Adds the error of a queued command, which the client has not seen, to the error of EXEC.
pub(super) fn with_cause(reply: &[u8], cause: &[u8]) -> Option<Vec<u8>> {
    let cause = String::from_utf8_lossy(reply::text(cause)?);
    (reply::text(reply)? == ABORTED.as_bytes()).then(|| reply::error(&format!("{ABORTED} {cause}")))
}
