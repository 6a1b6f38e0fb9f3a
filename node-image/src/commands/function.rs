//! FUNCTION and FCALL.
//!
//! Changes to libraries are replicated and logged verbatim, because they mean the same everywhere.
//! `engine/scripting/functions.rs` stores the libraries.

use std::cell::Cell;

use holdfast_store::glob;
use holdfast_store::rdb::{Problem, libraries_payload};
use holdfast_store::rdb::{TOO_LARGE, payload_libraries_within};

use super::client::write_help;
use super::parse::integer_or;
use super::scripting::{CALL, CALL_READ_ONLY, keys_and_arguments};
use super::{Command, CommandError, Ctx, Flags, Group, Outcome};
use crate::engine::core::Core;
use crate::engine::dispatch::reserve::SCRIPT_BYTES_PER_BYTE;
use crate::engine::keyspace::memory::account::UNCHECKED_BYTES;
use crate::engine::persistence::snapshot;
use crate::engine::replication::features::Feature;
use crate::engine::scripting::budget;
use crate::engine::scripting::functions::{self, Existing, Library};
use crate::engine::scripting::session::{self, Program};
use crate::lua::shebang::ScriptFlags;

const SUB: Command = Command {
    container: "function",
    flags: Flags::NOSCRIPT,
    since: "7.0.0",
    group: Group::Scripting,
    ..Command::BLANK
};

const CHANGE: Command = Command { flags: Flags::NOSCRIPT.and(Flags::WRITE), ..SUB };

const ADD: Command = Command { arity: -3, flags: CHANGE.flags.and(Flags::DENYOOM), ..CHANGE };

const WATCH: Command = Command { arity: 2, flags: Flags::NOSCRIPT.and(Flags::ALLOW_BUSY), ..SUB };

/// The commands of this file.
pub(crate) const COMMANDS: &[Command] = &[
    Command {
        name: "fcall",
        since: "7.0.0",
        summary: "Calls a function.",
        complexity: "Depends on the function",
        handler: fcall,
        ..CALL
    },
    Command {
        name: "fcall_ro",
        summary: "Calls a read-only function.",
        complexity: "Depends on the function",
        handler: fcall_ro,
        ..CALL_READ_ONLY
    },
    Command {
        name: "function",
        arity: -2,
        since: "7.0.0",
        summary: "A container for function commands.",
        group: Group::Scripting,
        complexity: "Depends on subcommand.",
        subcommands: SUBCOMMANDS,
        ..Command::BLANK
    },
];

const SUBCOMMANDS: &[Command] = &[
    Command {
        name: "delete",
        arity: 3,
        summary: "Deletes a library with its functions.",
        complexity: "O(N) where N is the number of functions",
        handler: delete,
        ..CHANGE
    },
    Command {
        name: "dump",
        arity: 2,
        summary: "Returns all libraries as one payload, for FUNCTION RESTORE.",
        complexity: "O(N) where N is the number of functions",
        handler: dump,
        ..SUB
    },
    Command {
        name: "flush",
        arity: -2,
        summary: "Deletes all libraries.",
        complexity: "O(N) where N is the number of functions",
        handler: flush,
        ..CHANGE
    },
    Command {
        name: "help",
        arity: 2,
        flags: Flags::LOADING.and(Flags::STALE),
        summary: "Lists the subcommands.",
        handler: help,
        ..SUB
    },
    Command {
        name: "kill",
        summary: "Kills the running function, unless it has written data.",
        handler: kill,
        ..WATCH
    },
    Command {
        name: "list",
        arity: -2,
        summary: "Lists libraries with their functions.",
        complexity: "O(N) where N is the number of functions",
        handler: list,
        ..SUB
    },
    Command {
        name: "load",
        summary: "Loads or replaces a library.",
        complexity: "O(N) where N is the number of bytes of the library",
        handler: load,
        ..ADD
    },
    Command {
        name: "restore",
        summary: "Restores the libraries in a payload.",
        complexity: "O(N) where N is the number of functions of the payload",
        handler: restore,
        ..ADD
    },
    Command {
        name: "stats",
        summary: "Returns the running function, its duration, and the number of functions.",
        handler: stats,
        ..WATCH
    },
];

const HELP: &[&str] = &[
    "FUNCTION <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "DELETE <library name>",
    "    Delete a library with all its functions.",
    "DUMP",
    "    Return all libraries as one payload for FUNCTION RESTORE.",
    "FLUSH [ASYNC|SYNC]",
    "    Delete all libraries.",
    "KILL",
    "    Kill the running function, unless it has written data.",
    "LIST [LIBRARYNAME <pattern>] [WITHCODE]",
    "    List the libraries and their functions; WITHCODE includes the source code.",
    "LOAD [REPLACE] <code>",
    "    Load a library; REPLACE overwrites a library of the same name.",
    "RESTORE <payload> [FLUSH|APPEND|REPLACE]",
    "    Restore the libraries in a payload. FLUSH deletes all existing libraries first.",
    "    APPEND (the default) fails if a name is already in use. REPLACE overwrites",
    "    libraries of the same name.",
    "STATS",
    "    Return the running function and the number of libraries and functions.",
    "HELP",
    "    Print this help.",
];

fn call(ctx: &mut Ctx<'_>, args: &[&[u8]], read_only: bool) -> Result<Outcome, CommandError> {
    let name = args.get(1).copied().unwrap_or_default();
    let found = ctx.core.functions.find(name)?;
    let found = found.ok_or(CommandError::new("ERR Function not found"))?;
    let count = integer_or(args[2], "ERR Bad number of keys provided")?;
    let (keys, argv) = keys_and_arguments(args, count)?;
    let program = Program {
        engine: found.engine,
        function: found.code,
        name: found.name.into(),
        flags: found.flags,
        is_function: true,
    };
    session::run(ctx, &program, read_only, keys, argv)
}

fn fcall(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    call(ctx, args, false)
}

fn fcall_ro(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    call(ctx, args, true)
}

/// Libraries cannot change while a function runs: it may belong to one of them, and the Lua state
/// has one session at a time. DEBUG SET-DISABLE-DENY-SCRIPTS lets scripts get this far.
fn may_change(ctx: &Ctx<'_>) -> Result<(), CommandError> {
    match ctx.core.scripts.running {
        Some(_) => Err(CommandError::new("ERR This Redis command is not allowed from script")),
        None => Ok(()),
    }
}

fn load(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    may_change(ctx)?;
    let Some((source, options)) = args.get(2..).and_then(<[_]>::split_last) else {
        return Err(CommandError::wrong_arity("function|load"));
    };
    let mut replace = false;
    for option in options {
        if !option.eq_ignore_ascii_case(b"replace") {
            return Err(unknown("Unknown option given:", option));
        }
        replace = true;
    }
    let origin = ctx.origin;
    let name = add(ctx, |core, budget| {
        core.functions.load(&core.config, source, replace, origin, budget)
    })?;
    if uses_server_table(source) {
        ctx.effect_needs(Feature::Redis8);
    }
    ctx.effect_verbatim();
    ctx.reply.bulk_str(&name);
    Ok(Outcome::Done)
}

/// Changes the libraries, and counts their memory at once.
fn change<R>(ctx: &mut Ctx<'_>, apply: impl FnOnce(&mut Ctx<'_>) -> R) -> R {
    let held = |core: &Core| core.functions.lua_bytes() + core.functions.cached_bytes();
    let before = held(ctx.core);
    let result = apply(ctx);
    let after = held(ctx.core);
    ctx.core.memory.recount(before, after);
    result
}

/// Loads libraries within a memory budget.
fn add<R>(
    ctx: &mut Ctx<'_>,
    load: impl FnOnce(&mut Core, usize) -> Result<R, CommandError>,
) -> Result<R, CommandError> {
    change(ctx, |ctx| budget::loading(ctx, load))
}

fn unknown(what: &str, arg: &[u8]) -> CommandError {
    CommandError::text(format!("ERR {what} {}", String::from_utf8_lossy(arg)))
}

/// The error for an extra argument.
fn too_many(args: &[&[u8]]) -> CommandError {
    let sub = String::from_utf8_lossy(args.get(1).copied().unwrap_or_default()).into_owned();
    CommandError::text(format!(
        "ERR unknown subcommand or wrong number of arguments for '{sub:.128}'. Try FUNCTION HELP."
    ))
}

fn delete(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    may_change(ctx)?;
    let name = args.get(2).copied().unwrap_or_default();
    if !change(ctx, |ctx| ctx.core.functions.delete(&String::from_utf8_lossy(name)))? {
        return Err(CommandError::new("ERR Library not found"));
    }
    ctx.effect_verbatim();
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn flush(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    may_change(ctx)?;
    match args {
        [_, _] => {}
        [_, _, arg] if arg.eq_ignore_ascii_case(b"sync") || arg.eq_ignore_ascii_case(b"async") => {}
        [_, _, _] => {
            return Err(CommandError::new("ERR FUNCTION FLUSH only supports SYNC|ASYNC option"));
        }
        _ => return Err(too_many(args)),
    }
    change(ctx, |ctx| ctx.core.functions = functions::Functions::default());
    ctx.effect_verbatim();
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn dump(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    let (sources, options) = (ctx.core.functions.sources(), snapshot::writer_options(ctx.core));
    // The payload's buffer doubles as it grows, and the reply copies it.
    ctx.reservation().take(3 * sources.iter().map(|source| source.len()).sum::<usize>())?;
    let payload = libraries_payload(sources, options);
    ctx.reply.bulk(&payload);
    Ok(Outcome::Done)
}

/// The sources in a payload, if there is memory to compile them. They can be 88 times its size.
fn decode(ctx: &Ctx<'_>, payload: &[u8]) -> Result<Vec<Vec<u8>>, CommandError> {
    let (mut reservation, wanted) = (ctx.reservation(), Cell::new(0));
    let has_room = |bytes: usize| {
        wanted.set(bytes);
        reservation.has_room(bytes)
    };
    let sources = payload_libraries_within(payload, UNCHECKED_BYTES, &has_room);
    let sources = sources.map_err(|problem| match problem {
        TOO_LARGE => reservation.refusal(wanted.get()),
        Problem::Version(_) | Problem::Checksum => CommandError::BAD_PAYLOAD,
        Problem::Type { .. } => CommandError::new("ERR given type is not a function"),
        Problem::Content(_) => CommandError::text(format!("ERR {problem}")),
        _ => CommandError::new("ERR Failed loading library payload"),
    })?;
    let lengths = sources.iter().map(Vec::len);
    // This estimate is generous. A standby that refuses what its source has would never catch up.
    let largest = lengths.clone().max().filter(|_| !ctx.is_replay());
    let compiling = SCRIPT_BYTES_PER_BYTE * largest.unwrap_or(0);
    // The libraries and the converted payload each copy the sources.
    reservation.take(2 * lengths.sum::<usize>() + compiling)?;
    Ok(sources)
}

fn restore(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    may_change(ctx)?;
    let existing = match args.get(3..).unwrap_or_default() {
        [] => Existing::Keep,
        [arg] if arg.eq_ignore_ascii_case(b"append") => Existing::Keep,
        [arg] if arg.eq_ignore_ascii_case(b"replace") => Existing::Replace,
        [arg] if arg.eq_ignore_ascii_case(b"flush") => Existing::Flush,
        [_] => {
            return Err(CommandError::new(
                "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.",
            ));
        }
        _ => return Err(too_many(args)),
    };
    let (sources, origin) = (decode(ctx, args.get(2).copied().unwrap_or_default())?, ctx.origin);
    add(ctx, |core, budget| core.functions.put(&core.config, &sources, existing, origin, budget))?;
    if sources.iter().any(|one| uses_server_table(one)) {
        ctx.effect_needs(Feature::Redis8);
    }
    // Older replicas refuse a payload for its version.
    let converted = libraries_payload(&sources, snapshot::writer_options(ctx.core));
    let policy = args.get(3..).unwrap_or_default();
    ctx.effect(&[args.get(..2).unwrap_or_default(), &[&converted], policy].concat());
    ctx.reply.ok();
    Ok(Outcome::Done)
}

/// A replica without the `server` table would skip such a library and acknowledge it.
fn uses_server_table(source: &[u8]) -> bool {
    String::from_utf8_lossy(source).contains("server.register_function")
}

fn list(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let (mut pattern, mut with_code) = (None, false);
    let mut argv = args.get(2..).unwrap_or_default().iter();
    while let Some(arg) = argv.next() {
        if !with_code && arg.eq_ignore_ascii_case(b"withcode") {
            with_code = true;
        } else if pattern.is_none() && arg.eq_ignore_ascii_case(b"libraryname") {
            let given = argv.next();
            pattern =
                Some(given.ok_or(CommandError::new("ERR library name argument was not given"))?);
        } else {
            return Err(unknown("Unknown argument", arg));
        }
    }
    let fits =
        |name: &str| pattern.is_none_or(|pattern| glob::matches_any_case(pattern, name.as_bytes()));
    let chosen: Vec<(&String, &Library)> =
        ctx.core.functions.libraries().iter().filter(|(name, _)| fits(name)).collect();
    ctx.reply.array(chosen.len());
    for (name, library) in chosen {
        ctx.reply.map(if with_code { 4 } else { 3 });
        ctx.reply.bulk_str("library_name");
        ctx.reply.bulk_str(name);
        ctx.reply.bulk_str("engine");
        ctx.reply.bulk_str("LUA");
        ctx.reply.bulk_str("functions");
        ctx.reply.array(library.functions.len());
        for (name, function) in &library.functions {
            ctx.reply.map(3);
            ctx.reply.bulk_str("name");
            ctx.reply.bulk_str(name);
            ctx.reply.bulk_str("description");
            match &function.description {
                Some(description) => ctx.reply.bulk(description),
                None => ctx.reply.null(),
            }
            ctx.reply.bulk_str("flags");
            let has = |(flag, _): &&(ScriptFlags, _)| function.flags.has(*flag);
            let flags: Vec<_> = ScriptFlags::NAMES.iter().filter(has).collect();
            ctx.reply.set(flags.len());
            flags.iter().for_each(|(_, name)| ctx.reply.simple(name));
        }
        if with_code {
            ctx.reply.bulk_str("library_code");
            ctx.reply.bulk(&library.source);
        }
    }
    Ok(Outcome::Done)
}

fn stats(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    let core = &*ctx.core;
    let running = core.scripts.running.as_ref();
    if let Some(script) = running.filter(|running| !running.is_function) {
        return Err(script.busy_error());
    }
    let reply = &mut *ctx.reply;
    reply.map(2);
    reply.bulk_str("running_script");
    match running {
        None => reply.null(),
        Some(running) => {
            reply.map(3);
            reply.bulk_str("name");
            reply.bulk_str(&running.name);
            reply.bulk_str("command");
            reply.array(running.request.len());
            running.request.iter().for_each(|arg| reply.bulk(arg));
            reply.bulk_str("duration_ms");
            reply.integer(running.began.elapsed().as_millis() as i64);
        }
    }
    reply.bulk_str("engines");
    reply.map(1);
    reply.bulk_str("LUA");
    reply.map(2);
    reply.bulk_str("libraries_count");
    reply.integer(core.functions.libraries().len() as i64);
    reply.bulk_str("functions_count");
    reply.integer(core.functions.len() as i64);
    Ok(Outcome::Done)
}

fn kill(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    ctx.core.scripts.kill(true)?;
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn help(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    write_help(ctx, HELP)
}
