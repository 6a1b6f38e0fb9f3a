//! EVAL and its variants, and SCRIPT. `engine/scripting.rs` runs the scripts.

use super::client::write_help;
use super::parse::integer;
use super::{Command, CommandError, Ctx, Flags, Group, KeySpec, KeyUse, Outcome};
use crate::engine::runtime_catalog::scripts;
use crate::engine::scripting::{budget, session};
use crate::lua::api::SHA1_DIGITS;

const COMMON: Flags = Flags::NOSCRIPT
    .and(Flags::STALE)
    .and(Flags::SKIP_MONITOR)
    .and(Flags::NO_MANDATORY_KEYS)
    .and(Flags::MOVABLEKEYS);

/// The template for commands that call a script or a function.
pub(super) const CALL: Command = Command {
    arity: -3,
    flags: COMMON.and(Flags::MAY_REPLICATE),
    keys: &[KeySpec::counted(2, KeyUse::ReadWrite)],
    since: "2.6.0",
    group: Group::Scripting,
    complexity: "Depends on the script",
    ..Command::BLANK
};

/// The template for their read-only variants.
pub(super) const CALL_READ_ONLY: Command = Command {
    flags: COMMON.and(Flags::READONLY),
    keys: &[KeySpec::counted(2, KeyUse::Read)],
    since: "7.0.0",
    ..CALL
};

const SUB: Command = Command {
    container: "script",
    flags: Flags::NOSCRIPT,
    since: "2.6.0",
    group: Group::Scripting,
    ..Command::BLANK
};

/// The commands of this file.
pub(crate) const COMMANDS: &[Command] = &[
    Command { name: "eval", summary: "Runs a Lua script.", handler: eval, ..CALL },
    Command {
        name: "eval_ro",
        summary: "Runs a read-only Lua script.",
        handler: eval_ro,
        ..CALL_READ_ONLY
    },
    Command {
        name: "evalsha",
        summary: "Runs a cached script by its SHA1 digest.",
        handler: evalsha,
        ..CALL
    },
    Command {
        name: "evalsha_ro",
        summary: "Runs a cached read-only script by its SHA1 digest.",
        handler: evalsha_ro,
        ..CALL_READ_ONLY
    },
    Command {
        name: "script",
        arity: -2,
        since: "2.6.0",
        summary: "A container for script cache commands.",
        group: Group::Scripting,
        complexity: "Depends on subcommand.",
        subcommands: SUBCOMMANDS,
        ..Command::BLANK
    },
];

const SUBCOMMANDS: &[Command] = &[
    Command {
        name: "debug",
        arity: 3,
        since: "3.2.0",
        summary: "Sets the debug mode for this connection's next script.",
        handler: debug,
        ..SUB
    },
    Command {
        name: "exists",
        arity: -3,
        summary: "Checks whether scripts are in the cache.",
        complexity: "O(N) where N is the number of digests requested",
        handler: exists,
        ..SUB
    },
    Command {
        name: "flush",
        arity: -2,
        summary: "Empties the script cache.",
        complexity: "O(N) where N is the number of cached scripts",
        handler: flush,
        ..SUB
    },
    Command {
        name: "help",
        arity: 2,
        flags: Flags::LOADING.and(Flags::STALE),
        since: "5.0.0",
        summary: "Lists the subcommands.",
        handler: help,
        ..SUB
    },
    Command {
        name: "kill",
        arity: 2,
        flags: Flags::NOSCRIPT.and(Flags::ALLOW_BUSY),
        summary: "Kills the running script, unless it has written data.",
        handler: kill,
        ..SUB
    },
    Command {
        name: "load",
        arity: 3,
        flags: Flags::NOSCRIPT.and(Flags::STALE),
        summary: "Adds a script to the cache and returns its SHA1 digest.",
        complexity: "O(N) where N is the number of bytes of the script",
        handler: load,
        ..SUB
    },
    Command {
        name: "show",
        arity: 3,
        flags: Flags::NOSCRIPT.and(Flags::STALE),
        since: "8.0.0",
        summary: "Returns the source of a cached script.",
        handler: show,
        ..SUB
    },
];

const HELP: &[&str] = &[
    "SCRIPT <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "DEBUG (YES|SYNC|NO)",
    "    Debug the next script (SYNC). YES requires a fork and is not supported.",
    "EXISTS <sha1> [<sha1> ...]",
    "    Return whether each SHA1 digest is in the script cache.",
    "FLUSH [ASYNC|SYNC]",
    "    Empty the script cache.",
    "KILL",
    "    Kill the running script, unless it has written data.",
    "LOAD <script>",
    "    Add a script to the cache without running it, and return its SHA1 digest.",
    "SHOW <sha1>",
    "    Return the source of a cached script.",
    "HELP",
    "    Print this help.",
];

const NO_SCRIPT: CommandError = CommandError::new("NOSCRIPT No matching script. Please use EVAL.");

/// A part of a request.
type Arguments<'a> = &'a [&'a [u8]];

/// Splits the arguments after `numkeys` (argument 2) into keys and other arguments.
pub(super) fn keys_and_arguments<'a>(
    args: &'a [&'a [u8]],
    count: i64,
) -> Result<(Arguments<'a>, Arguments<'a>), CommandError> {
    let rest = args.get(3..).unwrap_or_default();
    let Ok(count) = usize::try_from(count) else {
        return Err(CommandError::new("ERR Number of keys can't be negative"));
    };
    rest.split_at_checked(count)
        .ok_or(CommandError::new("ERR Number of keys can't be greater than number of args"))
}

fn eval_text(ctx: &mut Ctx<'_>, read_only: bool, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let (keys, argv) = keys_and_arguments(args, integer(args[2])?)?;
    let body = args.get(1).copied().unwrap_or_default();
    let program = budget::compiling(ctx, body, |core| core.scripts.evaluate(&core.config, body))?;
    session::run(ctx, &program, read_only, keys, argv)
}

fn eval_known(ctx: &mut Ctx<'_>, read_only: bool, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let sha = args.get(1).copied().unwrap_or_default();
    if sha.len() != SHA1_DIGITS {
        return Err(NO_SCRIPT);
    }
    let (keys, argv) = keys_and_arguments(args, integer(args[2])?)?;
    let program = match ctx.core.scripts.find(sha)? {
        Some(program) => program,
        None => {
            let text = scripts::text(ctx.core, sha).ok_or(NO_SCRIPT)?.to_vec();
            budget::compiling(ctx, &text, |core| core.scripts.evaluate(&core.config, &text))?
        }
    };
    session::run(ctx, &program, read_only, keys, argv)
}

fn eval(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    eval_text(ctx, false, args)
}

fn eval_ro(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    eval_text(ctx, true, args)
}

fn evalsha(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    eval_known(ctx, false, args)
}

fn evalsha_ro(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    eval_known(ctx, true, args)
}

fn load(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let body = args.get(2).copied().unwrap_or_default();
    let held = |ctx: &Ctx<'_>| ctx.core.scripts.lua_bytes() + ctx.core.scripts.cached_bytes();
    let before = held(ctx);
    let loaded = budget::compiling(ctx, body, |core| core.scripts.load(&core.config, body));
    let after = held(ctx);
    ctx.core.memory.recount(before, after);
    loaded.iter().for_each(|sha| scripts::on_load(ctx.core, ctx.origin, sha, body));
    match loaded {
        // A missing script is no reason to stop replicating.
        Err(_) if ctx.is_replay() => {}
        sha => ctx.reply.bulk_str(&sha?),
    }
    Ok(Outcome::Done)
}

fn show(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let sha = args.get(2).copied().unwrap_or_default();
    let text = scripts::text(ctx.core, sha);
    ctx.reply.bulk(text.ok_or(CommandError::new("NOSCRIPT No matching script."))?);
    Ok(Outcome::Done)
}

fn exists(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let asked = args.get(2..).unwrap_or_default();
    ctx.reply.array(asked.len());
    for sha in asked {
        ctx.reply.integer(i64::from(scripts::text(ctx.core, sha).is_some()));
    }
    Ok(Outcome::Done)
}

fn flush(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    match args {
        [_, _] => {}
        [_, _, arg] if arg.eq_ignore_ascii_case(b"sync") || arg.eq_ignore_ascii_case(b"async") => {}
        _ => {
            return Err(CommandError::new("ERR SCRIPT FLUSH only support SYNC|ASYNC option"));
        }
    }
    ctx.core.scripts.flush();
    scripts::on_flush(ctx.core, ctx.origin);
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn kill(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    ctx.core.scripts.kill(false)?;
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn debug(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let debugs = match args.get(2).map(|arg| arg.to_ascii_lowercase()).as_deref() {
        Some(b"no") => false,
        Some(b"sync") => true,
        Some(b"yes") => {
            return Err(CommandError::new(
                "ERR This server does not fork, so a debugged script's writes cannot be rolled \
                 back; use SCRIPT DEBUG SYNC (redis-cli --ldb-sync-mode)",
            ));
        }
        _ => return Err(CommandError::new("ERR Use SCRIPT DEBUG YES/SYNC/NO")),
    };
    if let Some(client) = ctx.core.clients.get_mut(ctx.client) {
        client.debugs = debugs;
    }
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn help(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    write_help(ctx, HELP)
}
