//! COMMANDLOG, as in Valkey: slow commands, large requests, large replies.

use std::collections::VecDeque;

use holdfast_store::number::parse_i64;

use super::parse::is_keyword;
use super::{Command, CommandError, Ctx, Flags, Group, Outcome};
use crate::engine::core::Core;
use crate::engine::stats::command_log::Large;
use crate::engine::stats::latency::SlowCommand;

const BASE: Command = Command {
    container: "commandlog",
    flags: Flags::ADMIN.and(Flags::LOADING).and(Flags::STALE),
    since: "8.1.0",
    group: Group::Server,
    ..Command::BLANK
};

/// The commands of this file.
pub(crate) const COMMANDS: &[Command] = &[Command {
    name: "commandlog",
    arity: -2,
    since: "8.1.0",
    summary: "A container for the logs of slow and of large commands.",
    group: Group::Server,
    complexity: "Depends on subcommand.",
    subcommands: SUBCOMMANDS,
    ..Command::BLANK
}];

const SUBCOMMANDS: &[Command] = &[
    Command {
        name: "get",
        arity: 4,
        summary: "Returns the entries of a log.",
        complexity: "O(N) where N is the number of entries returned",
        handler: get,
        ..BASE
    },
    Command {
        name: "len",
        arity: 3,
        summary: "Counts the entries of a log.",
        handler: len,
        ..BASE
    },
    Command {
        name: "reset",
        arity: 3,
        summary: "Clears a log.",
        complexity: "O(N) where N is the number of entries in the log",
        handler: reset,
        ..BASE
    },
    Command {
        name: "help",
        arity: 2,
        flags: Flags::LOADING.and(Flags::STALE),
        summary: "Lists the subcommands.",
        handler: help,
        ..BASE
    },
];

/// `None` for the slow log.
fn kind_of(arg: &[u8]) -> Result<Option<Large>, CommandError> {
    let kinds = [
        ("slow", None),
        ("large-request", Some(Large::Request)),
        ("large-reply", Some(Large::Reply)),
    ];
    let found = kinds.into_iter().find(|(keyword, _)| is_keyword(arg, keyword));
    found.map(|(_, kind)| kind).ok_or(CommandError::new(
        "ERR type should be one of the following: slow, large-request, large-reply",
    ))
}

fn entries(core: &Core, kind: Option<Large>) -> &VecDeque<SlowCommand> {
    match kind {
        None => core.latency.entries(),
        Some(kind) => core.command_log.entries(kind),
    }
}

/// `COMMANDLOG GET count type`
fn get(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let wrong = CommandError::new("ERR count should be greater than or equal to -1");
    let count = match parse_i64(args[2]) {
        Some(-1) => usize::MAX,
        Some(count) => usize::try_from(count).map_err(|_| wrong)?,
        None => return Err(wrong),
    };
    let kind = kind_of(args[3])?;
    let shown = entries(ctx.core, kind).iter().take(count);
    ctx.reply.array(shown.len());
    for entry in shown {
        ctx.reply.array(6);
        ctx.reply.integer(entry.id as i64);
        ctx.reply.integer(entry.at_s);
        ctx.reply.integer(entry.micros as i64);
        ctx.reply.array(entry.args.len());
        entry.args.iter().for_each(|arg| ctx.reply.bulk(arg));
        ctx.reply.bulk_str(&entry.address);
        ctx.reply.bulk(&entry.name);
    }
    Ok(Outcome::Done)
}

/// `COMMANDLOG LEN type`
fn len(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let kind = kind_of(args[2])?;
    let count = entries(ctx.core, kind).len();
    ctx.reply.integer(count as i64);
    Ok(Outcome::Done)
}

/// `COMMANDLOG RESET type`
fn reset(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    match kind_of(args[2])? {
        None => ctx.core.latency.clear(),
        Some(kind) => ctx.core.command_log.clear(kind),
    }
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn help(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    const LINES: &[&str] = &[
        "COMMANDLOG <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
        "GET <count> <type>",
        "    Return top <count> entries of the specified <type> from the commandlog (-1 mean all).",
        "    Entries are made of:",
        "    id, timestamp,",
        "        time in microseconds for type of slow,",
        "        or size in bytes for type of large-request,",
        "        or size in bytes for type of large-reply",
        "    arguments array, client IP and port,",
        "    client name",
        "LEN <type>",
        "    Return the length of the specified type of commandlog.",
        "RESET <type>",
        "    Reset the specified type of commandlog.",
        "HELP",
        "    Print this help.",
    ];
    ctx.reply.array(LINES.len());
    LINES.iter().for_each(|line| ctx.reply.simple(line));
    Ok(Outcome::Done)
}
