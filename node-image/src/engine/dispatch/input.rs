//! Splits a client's input buffer into requests.

use holdfast_wire::resp::ReplyBuf;
use holdfast_wire::resp::request::{Ahead, Limits, Parser, Step};

use super::fast_path::{FastPath, Passed};
use super::{Ran, checks, close_reply, open_reply, prefetch, run_request, write_lease};
use crate::config::Name;
use crate::engine::clients::{Client, ClientId, ClientKind};
use crate::engine::core::Core;
use crate::engine::standalone::relayed;

/// The most requests of one client that run in a batch before other clients get their turn.
const BATCH_MAX: usize = 1000;

/// The bounds of [`reply_budget`].
const BATCH_REPLY_BYTES_MAX: usize = 1024 * 1024;
const BATCH_REPLY_BYTES_MIN: usize = 16 * 1024;

/// Runs a batch of a client's requests and schedules the rest for later. A half-closed client is
/// closed after its last reply. It is not kept open for a blocked command, or for a WAIT or WAITAOF
/// without a timeout.
pub(crate) fn go_on(core: &mut Core, id: ClientId) {
    go_on_with(core, id, &[]);
}

/// The same with new input, for a client whose query buffer is empty. Only the requests that do not
/// run now are copied there.
pub(crate) fn go_on_with(core: &mut Core, id: ClientId, mut new: &[u8]) {
    let has_backlog = run_input(core, id, &mut new);
    if let Some(client) = core.clients.get_mut(id) {
        client.has_backlog = has_backlog;
        if !new.is_empty() && !client.close_now {
            client.add_input(new);
        }
    }
    if has_backlog {
        core.to_resume.push(id);
        return;
    }
    let has_gone = core.clients.get(id).is_some_and(|client| client.half_closed);
    if has_gone && core.replication.waits.holds_for_ever(id) {
        core.close(id);
        return;
    }
    // After a deferred reply or a held-back request, this function is called again.
    let is_held = |client: &Client| client.held_back || client.paused && core.clients.is_slowed(id);
    let ends = |client: &Client| client.half_closed && client.promised == 0 && !is_held(client);
    if core.clients.get(id).is_some_and(ends) {
        core.close_after_reply(id);
    }
}

/// Runs a client's requests until one must wait. Returns true if more complete requests may be
/// left. If there is `new` input, it is advanced past the requests that have run.
fn run_input(core: &mut Core, id: ClientId, new: &mut &[u8]) -> bool {
    let Some(client) = core.clients.get_mut(id) else { return false };
    client.is_grouped = false;
    if client.is_waiting() || client.close_after_reply || client.close_now {
        return false;
    }
    if holds_back(core, id) {
        return false;
    }
    let is_in_doubt = core.clients.get(id).is_some_and(|one| relayed::is_in_doubt(core, one));
    let now_ms = core.now_ms;
    let Some(client) = core.clients.get_mut(id) else { return false };
    if is_in_doubt && !client.half_closed {
        client.paused = true;
        core.paused.push(id);
        return false;
    }
    client.active_ms = now_ms;
    let (input, parser) = client.take_input();
    client.running_bytes += new.len();
    client.input_peak = client.input_peak.max(new.len());
    let start = client.input_start;
    core.executing.id = Some(id);
    let reply = open_reply(core, id);
    let mut batch = Batch {
        id,
        input: if new.is_empty() { &input } else { new },
        parser,
        at: start,
        reply,
        ahead: std::mem::take(&mut core.read_ahead),
        fast_path: FastPath::new(),
    };
    let more = batch.run(core);
    batch.fast_path.leave(core, id);
    let Batch { mut at, reply, parser, mut ahead, .. } = batch;
    if !new.is_empty() {
        *new = new.get(std::mem::take(&mut at)..).unwrap_or_default();
    }
    ahead.clear();
    core.read_ahead = ahead;
    close_reply(core, id, reply);
    core.executing.id = None;
    let precedes_writes = !write_lease::is_writing_turn(core);
    if let Some(client) = core.clients.get_mut(id) {
        client.output.precedes_writes = precedes_writes;
        client.put_back(input, at, parser);
        prefetch::compact(&mut client.input, &mut client.input_start);
    }
    more
}

/// A batch of one client's requests, while it runs.
struct Batch<'a> {
    id: ClientId,
    input: &'a [u8],
    parser: Parser,
    /// The input before this offset has been consumed.
    at: usize,
    reply: ReplyBuf,
    ahead: Ahead,
    fast_path: FastPath,
}

impl Batch<'_> {
    fn run(&mut self, core: &mut Core) -> bool {
        let bytes_max = self.reply.len() + reply_budget(core);
        for count in 0.. {
            if self.reply.is_over() {
                return false;
            }
            if count == BATCH_MAX || self.reply.len() > bytes_max {
                return true;
            }
            if self.ahead.is_empty() && !self.read_ahead(core) {
                return false;
            }
            let ran = match self.ahead.give() {
                Some((ranges, end)) => {
                    let (input, id, bytes) = (self.input, self.id, end - self.at);
                    let passed = with_args(input, ranges, |args| {
                        self.fast_path.pass(core, id, (args, bytes), &mut self.reply)
                    });
                    if passed == Passed::No {
                        let ran = with_args(input, ranges, |args| {
                            run_request(core, id, args, &mut self.reply)
                        });
                        self.at = if ran == Ran::Paused { self.at } else { end };
                        ran
                    } else {
                        self.at = end;
                        if passed == Passed::Yes && core.executing.pushed.is_empty() {
                            continue;
                        }
                        Ran::Yes
                    }
                }
                None => match self.parse(core) {
                    Some(ran) => ran,
                    None => return false,
                },
            };
            if !core.executing.pushed.is_empty() {
                self.reply.raw(&std::mem::take(&mut core.executing.pushed));
            }
            if !self.may_go_on(core, ran) {
                return false;
            }
        }
        false
    }

    /// Parses complete requests ahead if the client is authenticated. False if the client is gone.
    fn read_ahead(&mut self, core: &mut Core) -> bool {
        let Some(client) = core.clients.get(self.id) else { return false };
        if self.parser.is_fresh() && checks::is_admitted(core, client) {
            let limits = limits_of(core, client);
            let db = client.db;
            prefetch::read(core, db, self.input, self.at, &limits, &mut self.ahead);
        }
        true
    }

    /// Parses and runs a request that arrives in fragments, is inline, is malformed, or comes
    /// before authentication. Returns `None` if it is incomplete.
    fn parse(&mut self, core: &mut Core) -> Option<Ran> {
        let id = self.id;
        self.fast_path.leave(core, id);
        let limits = limits_of(core, core.clients.get(id)?);
        let bytes = self.input.len() - self.at;
        // The fast path avoids copying a request into an effect log that has no reader.
        let mut run = |core: &mut Core, args: &[&[u8]]| match self.fast_path.pass(
            core,
            id,
            (args, bytes),
            &mut self.reply,
        ) {
            Passed::No => run_request(core, id, args, &mut self.reply),
            Passed::Yes | Passed::CheckClient => Ran::Yes,
        };
        match self.parser.next(self.input, self.at, &limits) {
            Ok(Step::Incomplete) => None,
            Ok(Step::Request { end }) => {
                let ran = with_args(self.input, self.parser.args(), |args| run(core, args));
                self.at = if ran == Ran::Paused { self.at } else { end };
                Some(ran)
            }
            Ok(Step::Inline { words: argv, end }) => {
                let args: Vec<&[u8]> = argv.iter().map(Vec::as_slice).collect();
                let ran = run(core, &args);
                self.at = if ran == Ran::Paused { self.at } else { end };
                Some(ran)
            }
            Err(error) => {
                tracing::debug!("protocol error from a client: {error}");
                self.reply.error(&format!("ERR {error}"));
                core.shared.stats.error_replies.add(1);
                core.observed.error("ERR");
                core.close_after_reply(id);
                Some(Ran::Yes)
            }
        }
    }

    /// Whether the next request may run at once.
    fn may_go_on(&mut self, core: &mut Core, ran: Ran) -> bool {
        let Some(client) = core.clients.get_mut(self.id) else { return false };
        if ran == Ran::Paused {
            client.paused = true;
            core.paused.push(self.id);
            return false;
        }
        if client.is_waiting() || client.close_after_reply || client.close_now {
            return false;
        }
        // Requests parsed ahead used the limits for an authenticated client.
        let admitted =
            core.clients.get(self.id).is_some_and(|client| checks::is_admitted(core, client));
        if !admitted {
            self.ahead.clear();
        }
        true
    }
}

/// Calls `call` with the arguments at these ranges of the input. Most requests have few arguments,
/// and need no allocation.
pub(super) fn with_args<R>(
    input: &[u8],
    ranges: &[std::ops::Range<usize>],
    call: impl FnOnce(&[&[u8]]) -> R,
) -> R {
    const FEW: usize = 8;
    let arg = |range: &std::ops::Range<usize>| input.get(range.clone()).unwrap_or_default();
    if ranges.len() <= FEW {
        let mut few: [&[u8]; FEW] = [&[]; FEW];
        for (cell, range) in few.iter_mut().zip(ranges) {
            *cell = arg(range);
        }
        call(few.get(..ranges.len()).unwrap_or_default())
    } else {
        let all: Vec<&[u8]> = ranges.iter().map(arg).collect();
        call(&all)
    }
}

fn limits_of(core: &Core, client: &Client) -> Limits {
    if client.is_peer {
        Limits::authenticated(usize::MAX >> 1)
    } else if checks::is_admitted(core, client) {
        Limits::authenticated(core.config.size(Name::ProtoMaxBulkLen))
    } else {
        Limits::UNAUTHENTICATED
    }
}

/// Reply bytes after which a client's batch ends, so that they can be sent first. It shrinks as
/// clients use up half of `maxmemory-clients`, so that many slow readers fit.
fn reply_budget(core: &Core) -> usize {
    core.memory.client_bytes_max.map_or(BATCH_REPLY_BYTES_MAX, |max| {
        let free = (max / 2).saturating_sub(core.clients.claims);
        (free / 8).clamp(BATCH_REPLY_BYTES_MIN, BATCH_REPLY_BYTES_MAX)
    })
}

/// Whether a client's requests wait until it has read more replies. A client may send everything
/// before it reads, so they run whenever they take more memory than those replies.
fn must_read_first(core: &Core, client: &Client) -> bool {
    // An output limit asks for a disconnection instead, and CLIENT NO-EVICT for a buffer.
    let is_buffered = || {
        core.config.output_limit("normal") != (0, 0, 0)
            || client.no_evict && core.memory.client_bytes_max.is_some()
    };
    // The end of a payload for the agent keeps all of it in memory.
    let is_ending = client.is_uncounted() && client.output.is_torn();
    let budget = if is_ending { 0 } else { reply_budget(core) };
    client.output.len() > budget.max(client.query_bytes())
        && client.kind == ClientKind::Normal
        && (client.is_peer || !is_buffered())
}

fn holds_back(core: &mut Core, id: ClientId) -> bool {
    let holds = core.clients.get(id).is_some_and(|client| must_read_first(core, client));
    core.clients.get_mut(id).into_iter().for_each(|client| client.held_back = holds);
    holds
}

/// Resumes a held-back client once enough of its replies have been sent.
pub(crate) fn let_go_on(core: &mut Core, id: ClientId) {
    if core.clients.get(id).is_some_and(|client| client.held_back) && !holds_back(core, id) {
        core.to_resume.push(id);
    }
}
