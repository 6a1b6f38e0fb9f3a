//! Server-wide commands: DBSIZE, TIME, flushing, SLOWLOG, SHUTDOWN and others.

use std::time::{Duration, Instant};

use holdfast_store::number::parse_i64;

use super::client::write_help;
use super::generic::shard_keys;
use super::{Categories, Command, CommandError, Ctx, Flags, Group, Outcome};
use crate::base::clock::unix_us;
use crate::config::Name;
use crate::engine::migration;
use crate::engine::persistence::save;
use crate::engine::search::definitions;
use crate::engine::shutdown::{self, ShutdownOptions, Snapshot};

pub(super) const SERVER: Command = Command { group: Group::Server, ..Command::BLANK };
const ADMIN: Flags = Flags::ADMIN.and(Flags::LOADING).and(Flags::STALE);

/// The commands of this file.
pub(crate) const COMMANDS: &[Command] = &[
    Command {
        name: "dbsize",
        arity: 1,
        flags: Flags::READONLY.and(Flags::FAST),
        extra_categories: Categories::KEYSPACE,
        since: "1.0.0",
        summary: "Counts the keys of the database.",
        handler: dbsize,
        ..SERVER
    },
    Command {
        name: "flushall",
        arity: -1,
        flags: Flags::WRITE,
        extra_categories: Categories::KEYSPACE.and(Categories::DANGEROUS),
        since: "1.0.0",
        summary: "Deletes every key.",
        complexity: "O(N) where N is the total number of keys in all databases",
        handler: flushall,
        ..SERVER
    },
    Command {
        name: "flushdb",
        arity: -1,
        flags: Flags::WRITE,
        extra_categories: Categories::KEYSPACE.and(Categories::DANGEROUS),
        since: "1.0.0",
        summary: "Deletes every key of the database.",
        complexity: "O(N) where N is the number of keys in the selected database",
        handler: flushdb,
        ..SERVER
    },
    Command {
        name: "monitor",
        arity: 1,
        flags: ADMIN.and(Flags::NOSCRIPT),
        since: "1.0.0",
        summary: "Streams every command that the server runs.",
        handler: monitor,
        ..SERVER
    },
    Command {
        name: "time",
        arity: 1,
        flags: Flags::LOADING.and(Flags::STALE).and(Flags::FAST),
        since: "2.6.0",
        summary: "Returns the time in Unix seconds and microseconds.",
        handler: time,
        ..SERVER
    },
    Command {
        name: "shutdown",
        arity: -1,
        flags: ADMIN.and(Flags::NOSCRIPT).and(Flags::NO_MULTI).and(Flags::ALLOW_BUSY),
        since: "1.0.0",
        summary: "Persists the data as configured and stops the server.",
        complexity: "O(N) when saving, where N is the total number of keys in all databases",
        handler: shutdown,
        ..SERVER
    },
    Command {
        name: "lolwut",
        arity: -1,
        flags: Flags::READONLY.and(Flags::FAST),
        since: "5.0.0",
        summary: "Displays computer art and the version.",
        handler: lolwut,
        ..SERVER
    },
    Command {
        name: "slowlog",
        arity: -2,
        since: "2.2.12",
        summary: "A container for slow log commands.",
        complexity: "Depends on subcommand.",
        subcommands: SLOWLOG,
        ..SERVER
    },
    Command {
        name: "module",
        arity: -2,
        since: "4.0.0",
        summary: "A container for module commands. Modules cannot be loaded.",
        complexity: "Depends on subcommand.",
        subcommands: &[
            Command {
                name: "list",
                container: "module",
                arity: 2,
                flags: Flags::ADMIN.and(Flags::NOSCRIPT),
                since: "4.0.0",
                summary: "Lists the modules of Redis whose data types are built in.",
                complexity: "O(N) where N is the number of loaded modules.",
                handler: module_list,
                ..SERVER
            },
            Command {
                name: "help",
                container: "module",
                arity: 2,
                flags: Flags::LOADING.and(Flags::STALE),
                since: "5.0.0",
                summary: "Lists the subcommands.",
                handler: module_help,
                ..SERVER
            },
        ],
        ..SERVER
    },
];

const SLOW: Command = Command {
    container: "slowlog",
    flags: ADMIN,
    since: "2.2.12",
    group: Group::Server,
    ..Command::BLANK
};

const SLOWLOG: &[Command] = &[
    Command {
        name: "get",
        arity: -2,
        summary: "Returns the entries of the slow log, newest first.",
        complexity: "O(N) where N is the number of entries returned",
        handler: slowlog_get,
        ..SLOW
    },
    Command {
        name: "len",
        arity: 2,
        summary: "Counts the entries of the slow log.",
        handler: slowlog_len,
        ..SLOW
    },
    Command {
        name: "reset",
        arity: 2,
        summary: "Empties the slow log.",
        complexity: "O(N) where N is the number of entries in the slowlog",
        handler: slowlog_reset,
        ..SLOW
    },
    Command {
        name: "help",
        arity: 2,
        flags: Flags::LOADING.and(Flags::STALE),
        since: "6.2.0",
        summary: "Lists the subcommands.",
        handler: slowlog_help,
        ..SLOW
    },
];

fn dbsize(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    let count = ctx.core.store.visible_len(ctx.db) - shard_keys::count_foreign(ctx);
    ctx.reply.integer(count as i64);
    Ok(Outcome::Done)
}

/// Memory is always freed incrementally. A flush that is not ASYNC runs the first steps itself, so
/// that a small dataset is freed before the reply.
fn give_back_some(ctx: &mut Ctx<'_>, args: &[&[u8]]) {
    const STEP: usize = 200;
    const TIME_MAX: Duration = Duration::from_millis(5);
    let is_lazy = match args.get(1) {
        Some(arg) => arg.eq_ignore_ascii_case(b"async"),
        None => ctx.core.config.yes(Name::LazyfreeLazyUserFlush),
    };
    let began = Instant::now();
    while !is_lazy && ctx.core.store.reclaim(STEP) && began.elapsed() < TIME_MAX {}
}

fn check_flush_options(args: &[&[u8]]) -> Result<(), CommandError> {
    match args {
        [_] => Ok(()),
        [_, arg] if arg.eq_ignore_ascii_case(b"async") => Ok(()),
        [_, arg] if arg.eq_ignore_ascii_case(b"sync") => Ok(()),
        _ => Err(CommandError::SYNTAX),
    }
}

fn flushall(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    check_flush_options(args)?;
    migration::before_flush(ctx.core)?;
    definitions::on_flush(ctx.core, ctx.origin, None);
    ctx.core.flush_keys(None);
    give_back_some(ctx, args);
    ctx.core.invalidate_all();
    // Propagate the flush even if this node was empty: replicas may still hold keys.
    ctx.effect_verbatim();
    save::forget_all(ctx.core);
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn flushdb(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    check_flush_options(args)?;
    migration::before_flush(ctx.core)?;
    let db = ctx.db;
    definitions::on_flush(ctx.core, ctx.origin, Some(db));
    ctx.core.flush_keys(Some(db));
    give_back_some(ctx, args);
    ctx.core.invalidate_all();
    ctx.effect_verbatim();
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn monitor(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    if ctx.in_exec {
        return Err(CommandError::new("ERR MONITOR isn't allowed for DENY BLOCKING client"));
    }
    if !ctx.core.monitors.contains(&ctx.client) {
        ctx.core.monitors.push(ctx.client);
    }
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn time(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    let scripts = &mut ctx.core.scripts;
    let now_us = if scripts.running.is_some() {
        *scripts.time_us.get_or_insert_with(unix_us)
    } else {
        unix_us()
    };
    ctx.reply.array(2);
    ctx.reply.bulk_integer((now_us / 1_000_000) as i64);
    ctx.reply.bulk_integer((now_us % 1_000_000) as i64);
    Ok(Outcome::Done)
}

fn shutdown(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    if let [_, arg] = args
        && arg.eq_ignore_ascii_case(b"abort")
    {
        shutdown::abort(ctx.core)?;
        ctx.reply.ok();
        return Ok(Outcome::Done);
    }
    let how =
        ShutdownOptions::parse(args.get(1..).unwrap_or_default()).ok_or(CommandError::SYNTAX)?;
    // The state in the middle of a script must not be saved.
    if how.snapshot != Snapshot::Skip
        && let Some(error) = ctx.core.scripts.busy_error()
    {
        return Err(error);
    }
    let token = ctx.promise();
    shutdown::request(ctx.core, how, token);
    Ok(Outcome::Promised(token))
}

fn lolwut(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    let art = "\
     |\\        a node that holds fast\n\
     | \\\n\
  ___|__\\___\n\
  \\ o o o /\n\
~~~\\_____/~~~~~~~~\n";
    let text = format!("{art}Redis ver. {} Holdfast {}\n", crate::REDIS_VERSION, crate::VERSION);
    ctx.reply.verbatim(*b"txt", text.as_bytes());
    Ok(Outcome::Done)
}

fn slowlog_get(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let count = match args {
        [_, _] => 10,
        [_, _, count] => {
            let wrong = CommandError::new("ERR count should be greater than or equal to -1");
            match parse_i64(count) {
                None => return Err(CommandError::NOT_AN_INTEGER),
                Some(-1) => usize::MAX,
                Some(count) => usize::try_from(count).map_err(|_| wrong)?,
            }
        }
        _ => return Err(CommandError::wrong_arity("slowlog|get")),
    };
    let entries = ctx.core.latency.entries();
    let count = count.min(entries.len());
    ctx.reply.array(count);
    for entry in entries.iter().take(count) {
        ctx.reply.array(6);
        ctx.reply.integer(entry.id as i64);
        ctx.reply.integer(entry.at_s);
        ctx.reply.integer(entry.micros as i64);
        ctx.reply.array(entry.args.len());
        for arg in &entry.args {
            ctx.reply.bulk(arg);
        }
        ctx.reply.bulk_str(&entry.address);
        ctx.reply.bulk(&entry.name);
    }
    Ok(Outcome::Done)
}

fn slowlog_len(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    ctx.reply.integer(ctx.core.latency.entries().len() as i64);
    Ok(Outcome::Done)
}

fn slowlog_reset(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    ctx.core.latency.clear();
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn slowlog_help(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    const LINES: &[&str] = &[
        "SLOWLOG <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
        "GET [<count>]",
        "    Return top <count> entries from the slowlog (default: 10, -1 mean all).",
        "    Entries are made of:",
        "    id, timestamp, time in microseconds, arguments array, client IP and port,",
        "    client name",
        "LEN",
        "    Return the length of the slowlog.",
        "RESET",
        "    Reset the slowlog.",
        "HELP",
        "    Print this help.",
    ];
    write_help(ctx, LINES)
}

fn module_list(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    super::types::write_modules(ctx.reply);
    Ok(Outcome::Done)
}

fn module_help(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    const LINES: &[&str] = &[
        "MODULE <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
        "LIST",
        "    Return the modules whose data types are built in.",
        "HELP",
        "    Print this help.",
    ];
    write_help(ctx, LINES)
}
