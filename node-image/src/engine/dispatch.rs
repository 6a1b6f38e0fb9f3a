//! Dispatch: takes a request from a client's input buffer to its handler, and finishes its reply.
//!
//! ```text
//!   input.rs ──> fast_path.rs (GET, SET, ...) ──┐
//!            └─> checks.rs (admission) ─────────┴─> handler ──> statistics ──> effect log
//! ```
//!
//! Requests from the replication stream, the append-only file and slot imports skip admission; see
//! `replay`. Requests from scripts have their own rules in [`from_script`].

mod accounting;
pub(crate) mod backpressure;
mod carried;
mod checks;
pub(crate) mod command_table;
pub(crate) mod context;
mod exhaustion;
mod fast_path;
pub(crate) mod from_script;
mod input;
pub mod keys;
pub(crate) mod large_unit;
pub(crate) mod open_slot;
pub(crate) mod prefetch;
mod replay;
pub(crate) mod reserve;
mod script_flags;
pub mod spec;
mod stream;
pub(crate) mod unblock;
pub(crate) mod write_lease;

use std::time::{Duration, Instant};

use holdfast_wire::gateway::CHECK_PERMISSIONS;
use holdfast_wire::resp::{Mark, ReplyBuf};

use crate::base::clock;
use crate::engine::clients::monitor::Source;
use crate::engine::clients::{Blocked, ClientId, ClientKind, Multi, ReplyMode, tracking, watch};
use crate::engine::core::Core;
use crate::engine::durability::dependencies;
use crate::engine::gateway::{blocking, ending, permissions};
use crate::engine::migration;
use crate::engine::replication::feed;
use crate::engine::standalone::traffic;
use crate::engine::stats::latency;
use crate::engine::stats::latency::Latency;
use crate::messages::reply::{AnswerToken, CommandError};
use context::{Ctx, Origin, Outcome, TimeoutReply};
use spec::{Command, Flags};

pub(crate) use checks::{find, is_admitted};
pub(crate) use input::{go_on, go_on_with, let_go_on};
pub(crate) use replay::{replay, replay_checked, replay_imported, replay_with};
pub(crate) use stream::Stream;
pub(crate) use unblock::{
    count_waiting, expire_blocked, forget, redirect_blocked, serve_touched, unblock,
};

/// How a request ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ran {
    /// It was run or refused.
    Yes,
    /// It must wait for a pause to end, and stays in the input buffer.
    Paused,
}

fn open_reply(core: &mut Core, id: ClientId) -> ReplyBuf {
    let (after, least) = (core.reply_after(), core.memory.reply_bytes_min());
    let Some(client) = core.clients.get_mut(id) else { return ReplyBuf::default() };
    let open = client.output.take_open(after, least);
    let (bound, protocol) = (client.reply_bound(&core.config), client.protocol);
    if dependencies::tracks(core, id) {
        dependencies::begin_batch(core, !open.is_empty());
    }
    ReplyBuf::from_bytes(open, protocol).sharing().within(bound)
}

/// The turn that the replies written for a client must wait for.
fn reply_turn(core: &mut Core, id: ClientId) -> u64 {
    if dependencies::tracks(core, id) {
        dependencies::end_batch(core, id)
    } else {
        core.reply_after()
    }
}

/// Queues the replies written for a client, or disconnects it if they exceed its output limit.
fn close_reply(core: &mut Core, id: ClientId, mut reply: ReplyBuf) {
    let after = reply_turn(core, id);
    if let Some(bytes) = reply.overflow() {
        return core.cut_for_output(id, bytes);
    }
    if let Some(client) = core.clients.get_mut(id) {
        let (bytes, values) = reply.take_parts();
        client.output.put_open_with(bytes, values, after);
        core.want_flush(id);
    }
}

/// Runs or refuses one request of a client. A replica would read a reply as part of its stream, so
/// one whose request produces a reply is disconnected, with the same log messages as in Redis.
fn run_request(core: &mut Core, id: ClientId, args: &[&[u8]], reply: &mut ReplyBuf) -> Ran {
    if core.clients.get(id).is_none_or(|client| client.kind != ClientKind::Replica) {
        return admit_and_run(core, id, args, reply);
    }
    let mut unsent = ReplyBuf::default();
    let ran = admit_and_run(core, id, args, &mut unsent);
    if !unsent.is_empty() {
        let name = match checks::find(core.commands, args).map(command_table::full_name) {
            Ok(("", name)) => name.to_owned(),
            Ok((container, name)) => format!("{container}|{name}"),
            Err(_) => "unknown".to_owned(),
        };
        if let Some(error) = unsent.as_bytes().strip_prefix(b"-") {
            let error = String::from_utf8_lossy(error.trim_ascii_end());
            tracing::warn!(
                "== CRITICAL == This master is sending an error to its replica: {error}"
            );
        }
        let replica = feed::name(core, id);
        tracing::warn!(
            "Replica generated a reply to command '{name}', disconnecting it: {replica}"
        );
        core.close(id);
    }
    ran
}

fn admit_and_run(core: &mut Core, id: ClientId, args: &[&[u8]], reply: &mut ReplyBuf) -> Ran {
    if args.is_empty() {
        return Ran::Yes;
    }
    let now_ms = core.now_ms;
    let mark = reply.mark();
    let mode = match core.clients.get_mut(id) {
        Some(client) => {
            client.active_ms = now_ms;
            let mode = client.reply_mode;
            if mode == ReplyMode::SkipNext {
                client.reply_mode = ReplyMode::On;
            }
            mode
        }
        None => return Ran::Yes,
    };
    let asking = core.clients.get_mut(id).is_some_and(|c| std::mem::take(&mut c.asking));
    core.bound_tracking_table();
    let mut ran = None;
    let translated = core.config.renamed.translated(args);
    let args = translated.as_ref().map_or(args, |own| own.as_deref().unwrap_or(args));
    let admitted = match &translated {
        // Peers know only the original names.
        Err(_) if !core.clients.get(id).is_some_and(|client| client.is_peer) => {
            checks::Admitted::Refused { command: None, error: checks::unknown(args) }
        }
        _ => checks::admit(core, id, args, asking),
    };
    match admitted {
        checks::Admitted::Run { command, slot } => {
            ran = Some(command);
            core.current_slot = slot;
            // Pushes caused by eviction go before the reply.
            reply.raw(&std::mem::take(&mut core.executing.pushed));
            run_and_finish(core, id, command, args, reply);
        }
        checks::Admitted::Queue { command, flags } => {
            reply.raw(&std::mem::take(&mut core.executing.pushed));
            queue(core, id, command, flags, args);
            reply.simple("QUEUED");
        }
        checks::Admitted::Refused { command, error } => {
            answer_refused(core, id, (command, args), &error, reply);
        }
        checks::Admitted::Paused => {
            if let Some(client) = core.clients.get_mut(id) {
                client.asking = asking;
                client.reply_mode = mode;
            }
            return Ran::Paused;
        }
    }
    let is_answered = is_answered(core, id, mode, ran);
    if !is_answered {
        reply.truncate(mark);
    }
    if let Some(client) = core.clients.get_mut(id) {
        client.waits_unanswered = !is_answered;
        client.commands += u64::from(ran.is_some() && client.blocked.is_none());
        // ASKING before MULTI applies to the whole transaction.
        client.asking |= asking && client.multi.is_some();
        if let (Some(stream), Some(command)) = (&mut client.stream, ran) {
            stream.on_ran(command);
        }
    }
    tracking::forget_caching(core, id);
    Ran::Yes
}

/// Whether a request gets a reply (CLIENT REPLY). `before` is the mode when it arrived, `ran` its
/// command unless it was refused or queued. OFF and SKIP themselves get no reply, ON does.
fn is_answered(
    core: &Core,
    id: ClientId,
    before: ReplyMode,
    ran: Option<&'static Command>,
) -> bool {
    let Some(client) = core.clients.get(id) else { return true };
    let is_client_reply = ran.is_some_and(|c| command_table::full_name(c) == ("client", "reply"));
    // Subscription commands reply with push messages, which are always sent.
    let messages = |c: &Command| c.flags.has(Flags::PUBSUB) && c.name.ends_with("subscribe");
    if ran.is_some_and(messages) {
        return true;
    }
    client.reply_mode == ReplyMode::On && (before == ReplyMode::On || is_client_reply)
}

fn queue(core: &mut Core, id: ClientId, command: &'static Command, flags: Flags, args: &[&[u8]]) {
    let owned = args.iter().map(|arg| arg.to_vec()).collect();
    if let Some(multi) = core.clients.get_mut(id).and_then(|client| client.multi.as_mut()) {
        multi.push(command, flags, owned);
    }
}

/// The question of a gateway is not in the command table, so that users need no permission for it.
fn answer_refused(
    core: &mut Core,
    id: ClientId,
    (command, args): (Option<&'static Command>, &[&[u8]]),
    error: &CommandError,
    reply: &mut ReplyBuf,
) {
    match args {
        [CHECK_PERMISSIONS, rest @ ..] if core.is_stream(id) => {
            match permissions::check(core, id, rest) {
                Ok(()) => reply.ok(),
                Err(denial) => refuse(core, id, None, &denial, reply),
            }
        }
        _ => refuse(core, id, command, error, reply),
    }
}

fn refuse(
    core: &mut Core,
    id: ClientId,
    command: Option<&'static Command>,
    error: &CommandError,
    reply: &mut ReplyBuf,
) {
    if ending::instead_of(core, id, error) {
        return;
    }
    let is_exec = command.is_some_and(|command| command_table::full_name(command) == ("", "exec"));
    // A redirect applies to the whole transaction. Any other refusal of EXEC becomes EXECABORT.
    let text = if is_exec && !error.kind().is_redirect() {
        let why = error.as_str();
        let why = why.strip_prefix("ERR ").unwrap_or(why);
        format!("EXECABORT Transaction discarded because of: {why}")
    } else {
        error.as_str().to_owned()
    };
    reply.error(&text);
    core.shared.stats.error_replies.add(1);
    core.observed.error(&text);
    if let Some(command) = command {
        core.observed.of(command).rejected += 1;
    }
    if is_exec {
        watch::discard(core, id);
    } else if let Some(multi) = core.clients.get_mut(id).and_then(|c| c.multi.as_mut()) {
        multi.aborted = true;
    } else if command.is_some_and(|command| command.name == "multi")
        && let Some(client) = core.clients.get_mut(id).filter(|client| client.is_stream())
    {
        // A gateway has told its client that the transaction is open. Its commands must not run.
        client.multi = Some(Multi { aborted: true, ..Multi::default() });
    }
}

/// Runs a command as its own unit of work and handles its outcome.
fn run_and_finish(
    core: &mut Core,
    id: ClientId,
    command: &'static Command,
    args: &[&[u8]],
    reply: &mut ReplyBuf,
) {
    let db = core.clients.get(id).map_or(0, |client| client.db);
    let call = Call { id, db, command, origin: Origin::Client, in_exec: false, woken: false };
    let outcome = run(core, call, args, reply);
    finish(core, id, db, command, args, outcome, reply);
}

/// Handles a command's outcome and ends its unit of work. Returns true if it touched keys that
/// blocked clients wait for, whose commands may have run since.
fn finish(
    core: &mut Core,
    id: ClientId,
    db: usize,
    command: &'static Command,
    args: &[&[u8]],
    outcome: Outcome,
    reply: &mut ReplyBuf,
) -> bool {
    match outcome {
        Outcome::Done => {}
        Outcome::Promised(token) => place_promise(core, id, token, reply),
        Outcome::Block(block) => {
            let owned = args.iter().map(|arg| arg.to_vec()).collect();
            register_block(core, id, Blocked { block, db, command, args: owned }, args);
        }
        Outcome::BlockAs(block, rewritten) => {
            register_block(core, id, Blocked { block, db, command, args: rewritten }, args);
        }
    }
    core.end_unit();
    unblock::serve_touched_within(core, id, reply)
}

fn register_block(core: &mut Core, id: ClientId, mut blocked: Blocked, request: &[&[u8]]) {
    blocking::on_block(core, id, &mut blocked, request);
    core.blocked.add_command(id, &blocked);
    if let Some(client) = core.clients.get_mut(id) {
        client.blocked = Some(Box::new(blocked));
    }
}

/// A command about to run.
#[derive(Clone, Copy)]
pub(crate) struct Call {
    /// The client that sent it.
    pub id: ClientId,
    /// The database that it runs in.
    pub db: usize,
    /// The command table entry.
    pub command: &'static Command,
    /// Where it comes from.
    pub origin: Origin,
    /// Inside EXEC.
    pub in_exec: bool,
    /// Run again because a key that it waits for was touched.
    pub woken: bool,
}

/// Runs a handler, updates the statistics, and writes the error reply if it fails.
pub(crate) fn run(core: &mut Core, call: Call, args: &[&[u8]], reply: &mut ReplyBuf) -> Outcome {
    let (started, work_began) = (Instant::now(), core.latency.work_time());
    let mark = reply.mark();
    let reply_before = reply.len();
    let Call { id, db, command, origin, in_exec, woken } = call;
    let now_ms = core.now_ms;
    migration::before_run(core, db, command, args);
    let result = (command.handler)(
        &mut Ctx { core, reply, client: id, db, now_ms, command, args, origin, in_exec, woken },
        args,
    );
    core.collect_expired();
    let took = Latency::took(work_began, started.elapsed());
    let outcome = settle(core, call, args, result, took, (mark, reply_before), reply);
    if in_exec && let Some(client) = core.clients.get_mut(id) {
        client.commands += 1;
    }
    if origin == Origin::Client {
        core.note_read(id, command, args);
    }
    let source = if core.scripts.running.is_some() { Source::Script } else { Source::Client(id) };
    if !woken {
        core.show_to_monitors(source, db, command, args);
    }
    outcome
}

/// Records the statistics and duration of a command that has run, and writes its error, if any.
/// `mark` is where its reply begins, and `reply_before` the number of bytes before that.
fn settle(
    core: &mut Core,
    call: Call,
    args: &[&[u8]],
    result: Result<Outcome, CommandError>,
    took: Duration,
    (mark, reply_before): (Mark, usize),
    reply: &mut ReplyBuf,
) -> Outcome {
    const LONG: Duration = Duration::from_millis(1);
    let Call { id, command, in_exec, .. } = call;
    let began_ms = core.now_ms;
    if took >= LONG && !in_exec {
        // Refresh the time for the rest of this turn and for clients that this command woke.
        core.now_ms = clock::unix_ms() as i64;
    }
    // A command that blocks, or stays blocked, is counted when it is unblocked.
    let waits = !in_exec && matches!(result, Ok(Outcome::Block(_) | Outcome::BlockAs(..)));
    core.shared.stats.commands.add(u64::from(!waits));
    let tracks = core.latency.tracks;
    let count = core.observed.of(command);
    if !waits {
        count.ran(took, tracks);
    }
    core.latency.note_command(command, core.now_ms, took);
    let outcome = match result {
        Ok(outcome) => outcome,
        Err(error) => {
            count.failed += 1;
            if in_exec && call.origin != Origin::Client {
                replay::note_nested_failure(core, call, &error);
            }
            reply.truncate(mark);
            reply.error(error.as_str());
            core.shared.stats.error_replies.add(1);
            core.observed.error(error.as_str());
            Outcome::Done
        }
    };
    let reply_bytes = reply.len().saturating_sub(reply_before);
    accounting::note(core, call, args, took, reply_bytes, waits);
    traffic::on_ran(core, call, args);
    if core.latency.is_slow(took) && !waits && !command.flags.has(Flags::SKIP_SLOWLOG) {
        let (address, name) = match core.clients.get(id) {
            Some(client) => (client.address.clone(), client.name.clone()),
            None => (String::new(), Vec::new()),
        };
        let args = latency::redacted(command, args);
        core.latency.add(began_ms / 1000, took, &args, &address, &name);
    }
    outcome
}

/// Reserves a position in the client's output for a deferred reply.
pub(crate) fn place_promise(
    core: &mut Core,
    id: ClientId,
    token: AnswerToken,
    reply: &mut ReplyBuf,
) {
    let after = reply_turn(core, id);
    let Some(client) = core.clients.get_mut(id) else { return };
    let (bytes, values) = reply.take_parts();
    client.output.put_open_with(bytes, values, after);
    client.output.promise(token);
    client.promised += 1;
}

/// Writes the reply of a blocking command that timed out or is not allowed to block.
pub(crate) fn write_timeout_reply(kind: TimeoutReply, reply: &mut ReplyBuf) {
    match kind {
        TimeoutReply::Null => reply.null(),
        TimeoutReply::NullArray => reply.null_array(),
    }
}
