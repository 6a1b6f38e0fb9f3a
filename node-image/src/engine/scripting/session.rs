//! One run of a script: its permissions, its calls into the node, and its result.
//!
//! The Lua state has no access to the data. For the duration of a run its functions reach this
//! session, which borrows the request's [`Ctx`] (see `lua/host.rs`).

use std::io::{self, ErrorKind, Read, Write};
use std::rc::Rc;
use std::time::Instant;

use holdfast_wire::resp::reply::Bound;
use holdfast_wire::resp::request::{Limits, Parser, Step};
use holdfast_wire::resp::{Protocol, ReplyBuf};
use mlua::{Function, Value};

use super::Running;
use super::budget::{self, bytes_max};
use crate::base::clock;
use crate::config::Name;
use crate::engine::clients::monitor::Source;
use crate::engine::dispatch::context::{Ctx, Origin, Outcome};
use crate::engine::dispatch::from_script::{self, Rules};
use crate::engine::dispatch::reserve::LUA_BYTES_PER_BYTE;
use crate::engine::keyspace::memory;
use crate::engine::keyspace::memory::account::UNCHECKED_BYTES;
use crate::engine::replication::receive::memory_limit;
use crate::engine::standalone::traffic;
use crate::engine::{gateway, persistence, replication, shutdown};
use crate::lua::debugger::Debugger;
use crate::lua::host::Host;
use crate::lua::runtime::{Arguments, Ended, Engine, LOOK_EVERY, Place};
use crate::lua::shebang::ScriptFlags;
use crate::lua::{api, reply};
use crate::messages::reply::CommandError;
use crate::net::transport::Socket;

/// Initial buffer capacity for a command's reply.
const REPLY_BYTES: usize = 128;

/// Maximum size of a debugger command.
const COMMAND_BYTES_MAX: usize = 64 << 10;

/// Stops building a reply that would not fit in Lua's memory.
fn bound(ctx: &Ctx<'_>) -> Bound {
    Bound { bytes_max: bytes_max(ctx), has_memory: memory::has_room_for }
}

/// Reserves what a reply takes in Lua. A write has done that before its effect.
fn reserve_conversion(ctx: &Ctx<'_>, args: &[&[u8]], reply: &ReplyBuf) -> Result<(), CommandError> {
    if reply.len() <= UNCHECKED_BYTES
        || ctx.core.commands.find_request(args).is_some_and(|it| it.is_write())
    {
        return Ok(());
    }
    let copies = if reply.as_bytes().starts_with(b"$") { 1 } else { LUA_BYTES_PER_BYTE };
    ctx.reservation().take(bytes_max(ctx).min(copies * reply.len()))
}

const REPLY_TOO_LARGE: CommandError =
    CommandError::new("ERR the reply exceeds the memory limit for scripts");

/// A script or function that is ready to run.
pub(crate) struct Program {
    /// The Lua state that holds it.
    pub engine: Rc<Engine>,
    /// Its code.
    pub function: Function,
    /// Its digest, or the function's name.
    pub name: Rc<str>,
    /// Its declared flags.
    pub flags: ScriptFlags,
    /// It is called by FCALL and gets its keys and arguments as arguments.
    pub is_function: bool,
}

struct Session<'c, 'x> {
    ctx: &'c mut Ctx<'x>,
    rules: Rules,
    resp3: bool,
    began: Instant,
    debugger: Option<Rc<Debugger>>,
    /// Unparsed input from the debugging client.
    heard: Vec<u8>,
}

/// Runs a program; `read_only` for the commands that end in `_RO`.
pub(crate) fn run(
    ctx: &mut Ctx<'_>,
    program: &Program,
    read_only: bool,
    keys: &[&[u8]],
    argv: &[&[u8]],
) -> Result<Outcome, CommandError> {
    check(ctx, program.flags, read_only)?;
    let (flags, budget) = (program.flags, budget::for_run(ctx, program)?);
    traffic::on_script(ctx.core, flags.has(ScriptFlags::NO_CLUSTER));
    let rules = Rules {
        client: ctx.client,
        origin: ctx.origin,
        read_only: read_only || flags.has(ScriptFlags::NO_WRITES),
        allow_oom: flags.has(ScriptFlags::ALLOW_OOM),
        cross_slots: flags.has(ScriptFlags::CROSS_SLOTS) || flags.has(ScriptFlags::UNSAID),
        slot: ctx.core.current_slot,
        admitted: ctx.core.current_slot,
        wrote: false,
        replicates: true,
    };
    let (keys, argv) = program
        .engine
        .lists(keys, argv)
        .map_err(|error| CommandError::text(format!("ERR failed to call the script: {error}")))?;
    // A function gets its keys and arguments as parameters, a script as globals.
    let arguments = if program.is_function { Arguments::Given } else { Arguments::Global };
    let debugger = begin_to_debug(ctx, program)?;
    ctx.core.show_in_any_case(Source::Client(ctx.client), ctx.db, ctx.command, ctx.args);
    let began = Instant::now();
    ctx.core.scripts.running = Some(Running {
        name: Rc::clone(&program.name),
        is_function: program.is_function,
        request: Vec::new(),
        began,
        wrote: false,
        is_busy: false,
        is_killed: false,
    });
    let (id, slot) = (ctx.client, ctx.core.current_slot);
    let db = ctx.core.clients.get(id).map(|client| client.db);
    let mut session = Session { ctx, rules, resp3: false, began, debugger, heard: Vec::new() };
    let (function, check_at) = (&program.function, began + LOOK_EVERY);
    let invoke = || program.engine.invoke(&mut session, function, arguments(keys, argv), check_at);
    let ended = program.engine.within(budget, invoke);
    if let Some(debugger) = session.debugger.take() {
        session.send(&debugger.last_answer());
        session.ctx.core.close_after_reply(id);
        // If this fails, the leftover hook finds no debugger and only costs a little time.
        let _ = program.engine.debug(None);
    }
    let Session { ctx, resp3, .. } = session;
    ctx.core.scripts.running = None;
    ctx.core.scripts.time_us = None;
    ctx.core.current_slot = slot;
    if let (Some(db), Some(client)) = (db, ctx.core.clients.get_mut(id)) {
        client.db = db;
    }
    conclude(ctx, program, ended, resp3)
}

/// Starts the debugger if the client has requested one. The debugger bypasses the client's output
/// queue, so that must be empty.
fn begin_to_debug(ctx: &Ctx<'_>, program: &Program) -> Result<Option<Rc<Debugger>>, CommandError> {
    let client = ctx.core.clients.get(ctx.client);
    let Some(client) = client.filter(|client| client.debugs && !program.is_function) else {
        return Ok(None);
    };
    if ctx.command.name.starts_with("evalsha") {
        return Err(CommandError::new("ERR Please use EVAL instead of EVALSHA for debugging"));
    }
    if ctx.in_exec || !ctx.reply.is_empty() || !client.output.is_empty() {
        return Err(CommandError::new(
            "ERR a script cannot be debugged in a pipeline or a transaction",
        ));
    }
    let begun = program.engine.debug(ctx.core.scripts.text(program.name.as_bytes()));
    begun.map_err(|error| CommandError::text(format!("ERR {}", api::error_text(&error))))
}

fn conclude(
    ctx: &mut Ctx<'_>,
    program: &Program,
    ended: mlua::Result<Ended>,
    resp3: bool,
) -> Result<Outcome, CommandError> {
    match ended {
        Ok(Ended::Well(value)) => answer(ctx, program, value, resp3),
        Ok(Ended::Failed(error)) => fail(ctx, &program.name, &error),
        Ok(Ended::Killed(location)) => {
            // Functions get the same text, including the dots.
            let text = if program.is_function {
                "ERR Script killed by user with FUNCTION KILL..."
            } else {
                "ERR Script killed by user with SCRIPT KILL..."
            };
            Err(CommandError::text(with_location(text, &program.name, location.as_ref())))
        }
        // As with any script error, the writes made so far remain.
        Ok(Ended::Exhausted(location)) => {
            let text = "ERR Script has run more instructions than holdfast-script-instructions-max \
                        allows.";
            Err(CommandError::text(with_location(text, &program.name, location.as_ref())))
        }
        Err(error) => {
            let text = format!("ERR {}", api::error_text(&error));
            Err(CommandError::text(with_location(&text, &program.name, None)))
        }
    }
}

/// Writes the reply of a program that returned normally. An error reply in it is counted unless an
/// inner command already counted it. Either way the script counts as failed.
fn answer(
    ctx: &mut Ctx<'_>,
    program: &Program,
    value: Value,
    resp3: bool,
) -> Result<Outcome, CommandError> {
    let Ctx { core, reply, command, .. } = ctx;
    let mark = reply.mark();
    let mut failed = false;
    let mut on_error = |text: &[u8], counted: bool| {
        failed = true;
        if !counted {
            core.shared.stats.error_replies.add(1);
            let text = api::message(text);
            core.observed.error(text.strip_prefix('-').unwrap_or(&text));
        }
    };
    let written = reply::write(program.engine.lua(), reply, value, resp3, &mut on_error);
    if let Err(error) = written {
        reply.truncate(mark);
        return Err(CommandError::text(format!("ERR {}", api::error_text(&error))));
    }
    core.observed.of(command).failed += u64::from(failed);
    Ok(Outcome::Done)
}

/// Checks the preconditions for running a program. A script that declares no flags is checked
/// command by command instead.
fn check(ctx: &mut Ctx<'_>, flags: ScriptFlags, read_only: bool) -> Result<(), CommandError> {
    let core = &mut *ctx.core;
    if core.scripts.running.is_some() {
        // Not even DEBUG SET-DISABLE-DENY-SCRIPTS lets a script run a script.
        return Err(CommandError::new("ERR This Redis command is not allowed from script"));
    }
    if ctx.origin != Origin::Client {
        return Ok(());
    }
    let said = !flags.has(ScriptFlags::UNSAID);
    if said && flags.has(ScriptFlags::NO_CLUSTER) && core.is_sharded() {
        return Err(CommandError::new(
            "ERR Can not run script on cluster, 'no-cluster' flag is set.",
        ));
    }
    if !flags.has(ScriptFlags::ALLOW_STALE) && memory_limit::refuses_stale_reads(core) {
        return Err(CommandError::new(
            "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.",
        ));
    }
    if !said {
        return Ok(());
    }
    if !flags.has(ScriptFlags::NO_WRITES) {
        if read_only {
            return Err(CommandError::new(
                "ERR Can not execute a script with write flag using *_ro command.",
            ));
        }
        let refused = replication::refuse_write(core).or_else(|| persistence::refuse_write(core));
        if let Some(error) = refused {
            return Err(error);
        }
        if !flags.has(ScriptFlags::ALLOW_OOM) && core.memory.is_short {
            return Err(CommandError::new(
                "OOM allow-oom flag is not set on the script, can not run it when used memory > \
                 'maxmemory'",
            ));
        }
    }
    Ok(())
}

impl Session<'_, '_> {
    /// Waits until `by` transfers bytes on the client's socket and returns the count. Returns
    /// `None` if the connection closed or the script must stop. Other clients are served meanwhile.
    fn transfer(&mut self, mut by: impl FnMut(&mut Socket) -> io::Result<usize>) -> Option<usize> {
        loop {
            let client = self.ctx.core.clients.get_mut(self.rules.client)?;
            let socket = client.socket.as_mut()?;
            socket.push().ok()?;
            match by(socket) {
                Err(error)
                    if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
                moved => return moved.ok().filter(|count| *count > 0),
            }
            if self.tick() {
                return None;
            }
            std::thread::sleep(LOOK_EVERY);
        }
    }

    fn send(&mut self, mut bytes: &[u8]) -> Option<()> {
        while !bytes.is_empty() {
            bytes = bytes.get(self.transfer(|socket| socket.write(bytes))?..)?;
        }
        Some(())
    }
}

impl Host for Session<'_, '_> {
    fn converse(&mut self, answer: &[u8]) -> Option<Vec<Vec<u8>>> {
        self.send(answer)?;
        let (limits, mut chunk) = (Limits::authenticated(COMMAND_BYTES_MAX), [0; 4096]);
        while self.heard.len() <= COMMAND_BYTES_MAX && !self.tick() {
            let mut parser = Parser::new();
            let (args, end) = match parser.next(&self.heard, 0, &limits).ok()? {
                Step::Inline { words: args, end } => (args, end),
                Step::Request { end } => {
                    let args = parser.args().iter().filter_map(|arg| self.heard.get(arg.clone()));
                    (args.map(<[u8]>::to_vec).collect(), end)
                }
                Step::Incomplete => {
                    let count = self.transfer(|socket| socket.read(&mut chunk))?;
                    self.heard.extend_from_slice(chunk.get(..count)?);
                    continue;
                }
            };
            self.heard.drain(..end);
            return Some(args);
        }
        None
    }

    fn command(&mut self, args: &[&[u8]]) -> Result<ReplyBuf, CommandError> {
        let protocol = if self.resp3 { Protocol::Resp3 } else { Protocol::Resp2 };
        let mut reply =
            ReplyBuf::from_bytes(Vec::with_capacity(REPLY_BYTES), protocol).within(bound(self.ctx));
        let core = &mut *self.ctx.core;
        let called = from_script::call(core, &mut self.rules, args, &mut reply);
        if let Some(debugger) = &self.debugger {
            let shown = called.as_ref().map(|()| reply.as_bytes());
            debugger.note_command(args, shown.map_err(CommandError::as_str));
        }
        let error = match called {
            Ok(()) if reply.is_over() => REPLY_TOO_LARGE,
            Ok(()) => match reserve_conversion(self.ctx, args, &reply) {
                Ok(()) => return Ok(reply),
                Err(error) => error,
            },
            Err(error) => error,
        };
        let core = &mut *self.ctx.core;
        core.shared.stats.error_replies.add(1);
        core.observed.error(error.as_str());
        Err(error)
    }

    fn instructions_max(&self) -> Option<u64> {
        let max = self.ctx.core.config.int(Name::HoldfastScriptInstructionsMax);
        // A script replayed from a primary or a file must not be stopped.
        let counts = max > 0 && self.rules.origin == Origin::Client;
        counts.then_some(max.unsigned_abs())
    }

    fn may_run(&mut self, args: &[&[u8]]) -> Result<bool, CommandError> {
        let command = self
            .ctx
            .core
            .commands
            .find_request(args)
            .ok_or(CommandError::new("ERR Invalid command passed to server.acl_check_cmd()"))?;
        let client = self.ctx.core.clients.get(self.rules.client);
        Ok(client.is_none_or(|client| {
            client.user.is_unrestricted() || client.user.check(client.db, command, args).is_ok()
        }))
    }

    fn set_resp3(&mut self, resp3: bool) {
        self.resp3 = resp3;
    }

    /// The AOF and the replicas share one log, so a script cannot replicate to only one of them.
    fn set_repl(&mut self, wanted: u8) -> Option<&'static str> {
        const NONE: u8 = 0;
        const ALL: u8 = 3;
        match wanted {
            NONE if self.ctx.core.durability.applies() => {
                Some("Durable mode replicates every write.")
            }
            NONE | ALL => {
                self.rules.replicates = wanted == ALL;
                None
            }
            _ => {
                Some("The append-only file and replicas share one log: use REPL_ALL or REPL_NONE.")
            }
        }
    }

    /// Updates the command thread's heartbeat, and serves other clients once the script has run too
    /// long. Returns true if the script must stop.
    fn tick(&mut self) -> bool {
        let core = &mut *self.ctx.core;
        core.shared.stats.core_tick_ms.set(clock::unix_ms() as i64);
        gateway::link::send_heartbeats(core);
        let limit_ms = core.config.int(Name::LuaTimeLimit);
        let ran_ms = i64::try_from(self.began.elapsed().as_millis()).unwrap_or(i64::MAX);
        // A replayed script must not be stopped, and no clients are served during loading.
        if limit_ms == 0 || ran_ms < limit_ms || self.rules.origin != Origin::Client {
            return false;
        }
        if let Some(running) = &mut core.scripts.running
            && !std::mem::replace(&mut running.is_busy, true)
        {
            running.request = self.ctx.args.iter().map(|arg| arg.to_vec()).collect();
            tracing::warn!(
                "Slow script detected: still in execution after {ran_ms} milliseconds. You can try \
                 killing the script using the SCRIPT KILL or FUNCTION KILL command. Script name \
                 is: {}.",
                running.name
            );
        }
        (core.serve_while_busy)(core, self.rules.client);
        if core.shutdown.is_under_way() {
            // Half a script must not reach the AOF or replicas, unless the shutdown might still be
            // cancelled. Then it must, or the node would keep serving data that only it has.
            if !core.unit.is_empty() && shutdown::make_final(core) {
                core.unit.make_void();
                // The client must not get an acknowledgement for the discarded writes.
                core.close_as_lost(self.rules.client);
            }
            return true;
        }
        core.scripts.running.as_ref().is_some_and(|running| running.is_killed)
    }
}

/// The error reply of a script: the error's own text, and where it was raised.
fn fail(ctx: &mut Ctx<'_>, name: &str, error: &Value) -> Result<Outcome, CommandError> {
    let text = api::value_text(error);
    let (location, counted) = match error {
        Value::Table(table) => {
            let source = table.raw_get::<Option<String>>("source").ok().flatten();
            let line = table.raw_get::<Option<usize>>("line").ok().flatten();
            let location = source.zip(line).map(|(source, line)| Place { source, line });
            let counted = table.raw_get::<bool>("ignore_error_stats_update").unwrap_or(false);
            (location, counted)
        }
        _ => (None, false),
    };
    let text = with_location(&text, name, location.as_ref());
    if !counted {
        return Err(CommandError::text(text));
    }
    // The command inside has been counted as an error; the script only counts as failed.
    ctx.core.observed.of(ctx.command).failed += 1;
    reply::write_error_line(ctx.reply, text.as_bytes());
    Ok(Outcome::Done)
}

fn with_location(text: &str, name: &str, location: Option<&Place>) -> String {
    match location {
        Some(Place { source, line }) => format!("{text} script: {name}, on {source}:{line}."),
        None => format!("{text} script: {name}"),
    }
}

#[cfg(test)]
mod tests {
    use crate::engine::core::tests::{connect, core, say, set};
    use crate::engine::shutdown;
    use std::io::Write;

    /// SHUTDOWN NOSAVE can kill a script that has written and then be refused, if the AOF was just
    /// enabled. The node keeps serving, so the script's writes must still reach the AOF and the
    /// replicas.
    #[test]
    fn what_a_script_wrote_is_logged_unless_the_node_ends_for_certain() {
        for (appendonly, ends) in [("no", true), ("yes", false)] {
            let mut core = core();
            set(&mut core, "busy-reply-threshold", "1");
            set(&mut core, "appendonly", appendonly);
            let (looping, _first) = connect(&mut core);
            let (_, mut other) = connect(&mut core);
            other.write_all(b"SHUTDOWN NOSAVE\r\n").unwrap();
            let script = "redis.call('set', 'k', 'v') while true do end";
            say(&mut core, looping, &["MULTI"]);
            say(&mut core, looping, &["EVAL", script, "0"]);
            say(&mut core, looping, &["SET", "later", "v"]);
            say(&mut core, looping, &["EXEC"]);
            assert_eq!(core.log.is_empty(), ends);
            assert_eq!(core.clients.get(looping).unwrap().close_now, ends);
            // No write may build on changes that exist only in memory.
            let (writer, _third) = connect(&mut core);
            say(&mut core, writer, &["APPEND", "k", "w"]);
            assert_eq!(core.log.is_empty(), ends);
            shutdown::on_turn(&mut core);
            assert_eq!(core.shutdown.is_under_way(), ends);
            let refused = shutdown::abort(&mut core).unwrap_err();
            assert_eq!(refused.as_str().contains("cannot be aborted"), ends);
        }
    }
}
