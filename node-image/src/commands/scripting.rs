//! EVAL and its sisters, and SCRIPT.
//!
//! Not known here: Lua, and how a script's commands are run; see [`crate::engine::scripting`].

use super::client::write_help;
use super::parse::integer;
use super::{Command, CommandError, Ctx, Flags, Group, KeySpec, KeyUse, Outcome};
use crate::engine::scripting::session;

const COMMON: Flags = Flags::NOSCRIPT
    .and(Flags::STALE)
    .and(Flags::SKIP_MONITOR)
    .and(Flags::NO_MANDATORY_KEYS)
    .and(Flags::MOVABLEKEYS);

/// What calls a script or a function.
pub(super) const CALL: Command = Command {
    arity: -3,
    flags: COMMON.and(Flags::MAY_REPLICATE),
    keys: &[KeySpec::counted(2, KeyUse::ReadWrite)],
    since: "2.6.0",
    group: Group::Scripting,
    complexity: "That of the script",
    ..Command::BLANK
};

/// The same for those that only read.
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
pub const COMMANDS: &[Command] = &[
    Command { name: "eval", summary: "Runs a script in Lua.", handler: eval, ..CALL },
    Command {
        name: "eval_ro",
        summary: "Runs a script that changes nothing.",
        handler: eval_ro,
        ..CALL_READ_ONLY
    },
    Command {
        name: "evalsha",
        summary: "Runs a script that the node knows, by its digest.",
        handler: evalsha,
        ..CALL
    },
    Command {
        name: "evalsha_ro",
        summary: "Runs a known script that changes nothing, by its digest.",
        handler: evalsha_ro,
        ..CALL_READ_ONLY
    },
    Command {
        name: "script",
        arity: -2,
        since: "2.6.0",
        summary: "A container for commands about the scripts that the node knows.",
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
        summary: "Has this client's next script run step by step.",
        handler: debug,
        ..SUB
    },
    Command {
        name: "exists",
        arity: -3,
        summary: "Tells which of some scripts the node knows.",
        complexity: "O(N), N the digests asked for",
        handler: exists,
        ..SUB
    },
    Command {
        name: "flush",
        arity: -2,
        summary: "Forgets all scripts.",
        complexity: "O(N), N the known scripts",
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
        summary: "Stops the script that runs, unless it has written.",
        handler: kill,
        ..SUB
    },
    Command {
        name: "load",
        arity: 3,
        flags: Flags::NOSCRIPT.and(Flags::STALE),
        summary: "Makes a script known without running it, and gives its digest.",
        complexity: "O(N), N the bytes of the script",
        handler: load,
        ..SUB
    },
    Command {
        name: "show",
        arity: 3,
        flags: Flags::NOSCRIPT.and(Flags::STALE),
        since: "8.0.0",
        summary: "Gives the text of a known script.",
        handler: show,
        ..SUB
    },
];

const HELP: &[&str] = &[
    "SCRIPT <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "DEBUG (YES|SYNC|NO)",
    "    Run the next script step by step (SYNC). YES needs a fork, and is refused.",
    "EXISTS <sha1> [<sha1> ...]",
    "    Tell for each digest whether its script is known.",
    "FLUSH [ASYNC|SYNC]",
    "    Forget all scripts.",
    "KILL",
    "    End the script that runs, unless it has written.",
    "LOAD <script>",
    "    Remember a script without running it, and give its digest.",
    "SHOW <sha1>",
    "    Show the text of a script.",
    "HELP",
    "    Print this help.",
];

/// The digest of a script is as long as this; nothing else is looked for.
const DIGEST_LETTERS: usize = 40;

const NO_SCRIPT: CommandError = CommandError::new("NOSCRIPT No matching script. Please use EVAL.");

/// A part of a request.
type Words<'a> = &'a [&'a [u8]];

/// The keys and the other arguments behind a number of keys at argument 2.
pub(super) fn keys_and_arguments<'a>(
    args: &'a [&'a [u8]],
) -> Result<(Words<'a>, Words<'a>), CommandError> {
    let count = args.get(2).copied().unwrap_or_default();
    let count = integer(count)?;
    let rest = args.get(3..).unwrap_or_default();
    let Ok(count) = usize::try_from(count) else {
        return Err(CommandError::new("ERR Number of keys can't be negative"));
    };
    rest.split_at_checked(count)
        .ok_or(CommandError::new("ERR Number of keys can't be greater than number of args"))
}

fn eval_text(ctx: &mut Ctx<'_>, read_only: bool, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let (keys, argv) = keys_and_arguments(args)?;
    let body = args.get(1).copied().unwrap_or_default();
    let program = ctx.core.scripts.evaluate(&ctx.core.config, body)?;
    session::run(ctx, &program, read_only, keys, argv)
}

fn eval_known(ctx: &mut Ctx<'_>, read_only: bool, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let sha = args.get(1).copied().unwrap_or_default();
    if sha.len() != DIGEST_LETTERS {
        return Err(NO_SCRIPT);
    }
    let (keys, argv) = keys_and_arguments(args)?;
    let program = ctx.core.scripts.find(sha)?.ok_or(NO_SCRIPT)?;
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
    let sha = ctx.core.scripts.load(&ctx.core.config, body)?;
    ctx.reply.bulk_str(&sha);
    Ok(Outcome::Done)
}

fn show(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let sha = args.get(2).copied().unwrap_or_default();
    let text = ctx.core.scripts.text(sha);
    ctx.reply.bulk(text.ok_or(CommandError::new("NOSCRIPT No matching script."))?);
    Ok(Outcome::Done)
}

fn exists(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let asked = args.get(2..).unwrap_or_default();
    ctx.reply.array(asked.len());
    for sha in asked {
        ctx.reply.integer(i64::from(ctx.core.scripts.knows(sha)));
    }
    Ok(Outcome::Done)
}

fn flush(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    match args {
        [_, _] => {}
        [_, _, word]
            if word.eq_ignore_ascii_case(b"sync") || word.eq_ignore_ascii_case(b"async") => {}
        _ => {
            return Err(CommandError::new("ERR SCRIPT FLUSH only support SYNC|ASYNC option"));
        }
    }
    ctx.core.scripts.flush();
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn kill(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    ctx.core.scripts.kill(false)?;
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn debug(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let debugs = match args.get(2).map(|word| word.to_ascii_lowercase()).as_deref() {
        Some(b"no") => false,
        Some(b"sync") => true,
        Some(b"yes") => {
            return Err(CommandError::new(
                "ERR This server does not fork, so that what a debugged script writes would stay: \
                 use SCRIPT DEBUG SYNC (redis-cli --ldb-sync-mode)",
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
