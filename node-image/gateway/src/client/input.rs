//! Parses a client's requests, and decides for each where it goes or what the answer is.

use holdfast_wire::resp::request::{Limits, Step, encode};
use holdfast_wire::slot::{SLOTS, Slot, key_slot};
use smallvec::SmallVec;

use super::memory::REQUEST_TOO_LARGE;
use super::request::{Body, Kind, Request, State, Target};
use super::{Client, Closing, Exclusive, QUEUE_BYTES_MAX, QUEUE_REQUESTS_MAX, ReplyMode};
use crate::budget::Budget;
use crate::buffer::Buffer;
use crate::command::{Command, Effect, Handling, Scope, Transaction, is_keyword, timeout_ms};
use crate::merge::Merge;
use crate::reply;
use crate::scripts::{Scripts, Sha, parse_sha};
use crate::shared::Shared;
use crate::split::Spread;

pub(super) const OK: &[u8] = b"+OK\r\n";

const NO_REDIRECT: &str = "ERR The gateway does not support CLIENT TRACKING with REDIRECT. \
                           Use RESP3, or connect to the nodes.";

impl Client {
    /// Moves requests from the input to the queue, while there is room.
    pub(super) fn read_requests(&mut self, cx: &mut Shared) {
        if self.queue.is_empty() {
            (self.exclusive, self.needs_empty_queue) = (None, false);
            self.input.consume_to(self.parsed);
        }
        if self.needs_input || self.parsed == self.input.end() || self.session.is_none() {
            return;
        }
        // The arguments borrow it.
        let input = std::mem::take(&mut self.input);
        while self.has_room(&input, &cx.budget) && self.read_request(cx, &input) {}
        if self.closing.is_none() {
            self.input = input;
        }
        if self.queue.is_empty() {
            self.input.consume_to(self.parsed);
        }
    }

    fn has_room(&self, input: &Buffer, budget: &Budget) -> bool {
        let queued_bytes = (self.parsed - input.start()) as usize + self.owned_bytes;
        let is_stopped = self.exclusive.is_some() || self.needs_empty_queue || self.is_dismissed;
        let is_short = self.queue.len() < QUEUE_REQUESTS_MAX.min(budget.share_bytes / 256)
            && queued_bytes < QUEUE_BYTES_MAX.min(budget.share_bytes);
        !is_stopped
            && (is_short || self.queue.is_empty())
            && !self.is_output_full(budget)
            && self.may_start_request()
    }

    /// Returns false if there is nothing more to read for now.
    fn read_request(&mut self, cx: &mut Shared, input: &Buffer) -> bool {
        let (start, bytes) = (self.parsed, input.get(self.parsed..input.end()));
        let limits = if self.is_authenticated() {
            Limits::authenticated(cx.settings.bulk_bytes_max)
        } else {
            Limits::UNAUTHENTICATED
        };
        match self.parser.next(bytes, 0, &limits) {
            Ok(Step::Request { end }) => {
                let args = self.parser.args().iter().filter_map(|arg| bytes.get(arg.clone()));
                let args: SmallVec<&[u8], 8> = args.collect();
                let end = start + end as u64;
                let is_taken = self.take(cx, &args, Body::Input(start..end), end);
                if is_taken && self.exclusive.is_some() {
                    self.batch_subscriptions(cx, input, start, &args);
                }
                is_taken
            }
            Ok(Step::Inline { words: args, end }) => {
                let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
                self.take(cx, &args, Body::owned(&encode(&args)), start + end as u64)
            }
            Ok(Step::Incomplete) => {
                self.needs_input = true;
                false
            }
            Err(error) => {
                let text = format!("ERR Protocol error: {}", error.0);
                self.end_with(Request::unsolicited(reply::error(&text)));
                false
            }
        }
    }

    fn end_with(&mut self, request: Request) {
        self.enqueue(Request { state: State::Last, ..request });
        self.exclusive = Some(Exclusive::Plain);
    }

    /// Returns false if the request stays in the input.
    fn take(&mut self, cx: &mut Shared, args: &[&[u8]], body: Body, end: u64) -> bool {
        let Some(name) = args.first() else {
            self.parsed = end;
            return true;
        };
        cx.keys.clear();
        let found = (cx.describe)(args, &mut cx.keys);
        let exclusive = found.as_ref().ok().and_then(|command| self.exclusivity(*command, args));
        if exclusive.is_some() && !self.queue.is_empty() {
            self.needs_empty_queue = true;
            return false;
        }
        let bytes = (end - self.parsed) as usize;
        (self.parsed, self.exclusive) = (end, exclusive);
        cx.stats.requests += 1;
        let effect = found.as_ref().map_or(Effect::Read, |command| command.effect);
        let mut request = Request::new(body, Target::Home, effect);
        (request.input_end, request.is_silent) = (end, self.reply_mode != ReplyMode::On);
        if self.reply_mode == ReplyMode::SkipNext {
            self.reply_mode = ReplyMode::On;
        }
        match found {
            Ok(command) if !self.fits(cx, command, args, bytes) => {
                self.refuse(name, request, reply::error(REQUEST_TOO_LARGE));
            }
            Ok(command) => self.admit(cx, command, args, request),
            // A web page can make a browser send commands in the body of an HTTP request.
            Err(_) if is_keyword(name, "post") || is_keyword(name, "host:") => {
                self.close(cx, Closing::Now);
                return false;
            }
            Err(error) => self.refuse(name, request, reply::error(&error)),
        }
        true
    }

    /// False if a request of so many bytes would have to be copied, and can never be.
    #[inline]
    fn fits(&self, cx: &Shared, command: Command, args: &[&[u8]], bytes: usize) -> bool {
        use Handling::{Blocking, BlockingIfAsked, Plain, Script, ScriptBySha, Search, Split};
        if let Some(queued) = &self.transaction {
            return matches!(command.handling, Handling::Transaction(_)) && args.len() == 1
                || cx.budget.can_copy(queued.len() + bytes, 0);
        }
        let passes = || {
            matches!(
                command.handling,
                Plain | Split(_) | Blocking | BlockingIfAsked | Script(1) | ScriptBySha | Search
            ) && !(cx.links.is_sharded() && Spread::of(args, &cx.keys) == Spread::Many)
        };
        cx.budget.can_copy(bytes, args.len()) || passes()
    }

    fn exclusivity(&self, command: Command, args: &[&[u8]]) -> Option<Exclusive> {
        if let Some(queued) = &self.transaction {
            let ends = command.handling == Handling::Transaction(Transaction::Exec);
            let is_exclusive = ends && queued.is_exclusive || command.handling == Handling::Reset;
            return is_exclusive.then_some(Exclusive::Plain);
        }
        match command.handling {
            Handling::Plain | Handling::Split(_) => None,
            Handling::Blocking => Some(Exclusive::Blocking),
            Handling::BlockingIfAsked => {
                args.iter().any(|arg| is_keyword(arg, "block")).then_some(Exclusive::Blocking)
            }
            Handling::Everywhere(_, Merge::Wait) => Some(Exclusive::Wait),
            Handling::Unsubscribe(_) => Some(Exclusive::Unsubscribe),
            Handling::Session
            | Handling::Everywhere(..)
            | Handling::Subscribe(_)
            | Handling::Transaction(Transaction::Watch)
            | Handling::Script(2)
            | Handling::ScriptFlush
            | Handling::Search
            | Handling::Debug
            | Handling::Monitor
            | Handling::Reset
            | Handling::Tracking => Some(Exclusive::Plain),
            _ => None,
        }
    }

    /// Applies the rules that depend on the state of the connection.
    fn admit(&mut self, cx: &mut Shared, command: Command, args: &[&[u8]], request: Request) {
        let name = args.first().copied().unwrap_or_default();
        let logs_in = || is_keyword(name, "auth") || is_keyword(name, "hello");
        match command.handling {
            Handling::Quit => self.end_with(request.answered(OK.to_vec())),
            Handling::Reset => self.reset(cx, request),
            _ if !self.is_authenticated() && !logs_in() => {
                self.enqueue(request.answered(reply::error("NOAUTH Authentication required.")));
            }
            Handling::Refused(text) => {
                let error = cx.unsupported_error(text);
                self.refuse(name, request, error);
            }
            Handling::Tracking if is_redirected(args) => {
                let error = cx.unsupported_error(NO_REDIRECT);
                self.refuse(name, request, error);
            }
            _ if self.is_resp2_subscriber() && !is_subscription(command) => {
                self.enqueue(request.answered(answer_subscriber(command, args)));
            }
            Handling::Transaction(step) => self.on_transaction_step(cx, step, args, request),
            _ if self.transaction.is_some() => self.add_to_transaction(cx, command, args, request),
            _ => self.plan(cx, command, args, request),
        }
    }

    fn plan(&mut self, cx: &mut Shared, command: Command, args: &[&[u8]], mut request: Request) {
        if let Some(caching) = self.caching.take() {
            request.extras().caching = Some(caching);
        }
        let by_keys = Target::from(Spread::of(args, &cx.keys));
        let primaries = Target::Everywhere(Scope::Primaries, Merge::First);
        let listeners = Target::Everywhere(Scope::Listeners, Merge::First);
        let (target, kind) = match command.handling {
            Handling::Plain | Handling::Split(_) => (by_keys, Kind::Plain),
            _ if self.exclusive == Some(Exclusive::Blocking) => {
                request.extras().timeout_at_ms =
                    timeout_ms(args).map(|ms| cx.now_ms.saturating_add(ms));
                (by_keys, Kind::Blocking)
            }
            Handling::Everywhere(scope, merge) => (Target::Everywhere(scope, merge), Kind::Plain),
            Handling::Unsharded => (Target::Slots, Kind::Plain),
            Handling::Scan => (Target::Slot(slot_of_cursor(args)), Kind::Plain),
            // Clients are spread over the coordinators.
            Handling::Search => (Target::Slot(key_slot(&self.index.to_le_bytes())), Kind::Plain),
            Handling::Debug => (debug_target(args).unwrap_or(primaries), Kind::Plain),
            Handling::Subscribe(channels) => (listeners, Kind::Subscribe(channels)),
            Handling::Unsubscribe(channels) if self.subscriptions.is_none() => {
                let acknowledgements = self.unsubscribe(cx, channels, args);
                return self.enqueue(Request::unsolicited(acknowledgements));
            }
            Handling::Unsubscribe(channels) => (listeners, Kind::Unsubscribe(channels)),
            Handling::Monitor => (listeners, Kind::Monitor),
            Handling::Session | Handling::Tracking => (Target::Home, Kind::Session),
            Handling::Reply => return self.set_reply_mode(args, request),
            Handling::Caching => return self.set_caching(args, request),
            Handling::ScriptBySha => {
                request.extras().scripts.extend(note_script(cx, command, args));
                (by_keys, Kind::Script)
            }
            Handling::Script(_) | Handling::ScriptFlush => {
                note_script(cx, command, args);
                (if command.is_fanned_out() { primaries } else { by_keys }, Kind::Plain)
            }
            _ => (by_keys, Kind::Plain),
        };
        self.enqueue(request.to(target, kind));
    }

    fn set_reply_mode(&mut self, args: &[&[u8]], mut request: Request) {
        let is = |keyword| args.get(2).is_some_and(|arg| is_keyword(arg, keyword));
        let reply = if is("on") {
            (self.reply_mode, request.is_silent) = (ReplyMode::On, false);
            OK.to_vec()
        } else if is("off") || is("skip") {
            let is_off = is("off") || self.reply_mode == ReplyMode::Off;
            self.reply_mode = if is_off { ReplyMode::Off } else { ReplyMode::SkipNext };
            Vec::new()
        } else {
            reply::error("ERR syntax error")
        };
        self.enqueue(request.answered(reply));
    }

    /// The home node checks the command. A PING then uses up its effect there.
    fn set_caching(&mut self, args: &[&[u8]], request: Request) {
        self.caching = Some(Body::owned(&encode(args)));
        self.enqueue(request);
        let ping = Request::new(Body::owned(&encode(&["PING"])), Target::Home, Effect::Read);
        self.enqueue(Request { is_silent: true, ..ping });
    }

    fn reset(&mut self, cx: &mut Shared, mut request: Request) {
        self.close_streams(cx, |_| true);
        (self.transaction, self.watch, self.subscriptions, self.caching) = (None, None, None, None);
        (self.reply_mode, request.is_silent) = (ReplyMode::On, false);
        self.enqueue(request.to(Target::Home, Kind::Session));
    }
}

/// Keeps the cache of scripts current. Returns the digest of a script that is called by it.
pub(super) fn note_script(cx: &mut Shared, command: Command, args: &[&[u8]]) -> Option<Sha> {
    match command.handling {
        Handling::ScriptBySha => return parse_sha(args.get(1)?),
        Handling::Script(at) => cx.scripts.remember(args.get(at)?),
        Handling::ScriptFlush => {
            cx.scripts = Scripts::default();
            cx.links.forget_scripts();
        }
        _ => {}
    }
    None
}

fn is_subscription(command: Command) -> bool {
    matches!(command.handling, Handling::Subscribe(_) | Handling::Unsubscribe(_))
}

/// In RESP2, a subscriber could not distinguish other replies from messages.
fn answer_subscriber(command: Command, args: &[&[u8]]) -> Vec<u8> {
    match (command.handling, args) {
        (Handling::Ping, [_]) => encode(&["pong", ""]),
        (Handling::Ping, [_, message]) => encode(&[&b"pong"[..], *message]),
        (Handling::Ping, _) => reply::error("ERR wrong number of arguments for 'ping' command"),
        _ => reply::error(&format!(
            "ERR Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET \
             are allowed in this context",
            String::from_utf8_lossy(args.first().copied().unwrap_or_default()).to_lowercase()
        )),
    }
}

/// The other connection may be at another gateway.
fn is_redirected(args: &[&[u8]]) -> bool {
    let mut options = args.iter().skip(3);
    while let Some(option) = options.next() {
        if is_keyword(option, "redirect") {
            return true;
        } else if is_keyword(option, "prefix") {
            options.next();
        }
    }
    false
}

/// A cursor has the slot above the 16 bits that identify the hash seed (ADR 45).
fn slot_of_cursor(args: &[&[u8]]) -> Slot {
    let cursor = args.get(1).and_then(|arg| str::from_utf8(arg).ok()?.parse::<u64>().ok());
    Slot(((cursor.unwrap_or(0) >> 16) % u64::from(SLOTS)) as u16)
}

/// `None` for the subcommands that change a setting or the state of a whole node.
fn debug_target(args: &[&[u8]]) -> Option<Target> {
    let is =
        |names: &[&str]| names.iter().any(|name| args.get(1).is_some_and(|a| is_keyword(a, name)));
    if is(&["object", "digest-value", "listpack", "quicklist", "sdslen"]) {
        return Some(args.get(2).map_or(Target::Home, |key| Target::Slot(key_slot(key))));
    }
    if is(&["populate", "digest"]) {
        return Some(Target::Slots);
    }
    is(&["protocol", "help"]).then_some(Target::Home)
}
