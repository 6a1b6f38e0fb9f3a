//! The CLIENT command: inspects, names, closes and pauses connections.

mod filter;
pub(crate) mod listing;
pub(crate) mod tracking;

use holdfast_store::number::parse_i64;

use super::{Command, CommandError, Ctx, Flags, Group, Outcome};
use crate::engine::clients::pause::PauseMode;
use crate::engine::clients::{Client, ReplyMode};
use crate::engine::dispatch;
use crate::engine::durability::dependencies;
use crate::engine::replication::wait;

const COMMON: Flags = Flags::NOSCRIPT.and(Flags::LOADING).and(Flags::STALE);
const ADMIN: Flags = COMMON.and(Flags::ADMIN);

const SUB: Command = Command {
    container: "client",
    group: Group::Connection,
    flags: COMMON,
    complexity: "O(1)",
    ..Command::BLANK
};

/// The commands of this file.
pub(crate) const COMMANDS: &[Command] = &[Command {
    name: "client",
    arity: -2,
    flags: Flags::NONE,
    since: "2.4.0",
    summary: "A container for client connection commands.",
    group: Group::Connection,
    complexity: "Depends on subcommand.",
    subcommands: SUBCOMMANDS,
    ..Command::BLANK
}];

const SUBCOMMANDS: &[Command] = &[
    Command {
        name: "caching",
        arity: 3,
        since: "6.0.0",
        summary: "Controls whether the keys of the next command are tracked.",
        handler: tracking::caching,
        ..SUB
    },
    Command {
        name: "capa",
        arity: -3,
        flags: COMMON.and(Flags::ALLOW_BUSY),
        since: "8.0.0",
        summary: "Declares the client's capabilities.",
        handler: capa,
        ..SUB
    },
    Command {
        name: "durability",
        arity: 3,
        flags: ADMIN,
        since: "7.4.0",
        summary: "Controls whether this connection's replies wait for the commit in durable mode.",
        handler: durability,
        ..SUB
    },
    Command {
        name: "getname",
        arity: 2,
        since: "2.6.9",
        summary: "Returns the name of this connection.",
        handler: getname,
        ..SUB
    },
    Command {
        name: "getredir",
        arity: 2,
        since: "6.0.0",
        summary: "Returns the ID of the client that receives this connection's invalidation messages.",
        handler: tracking::getredir,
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
        name: "id",
        arity: 2,
        since: "5.0.0",
        summary: "Returns the ID of this connection.",
        handler: id,
        ..SUB
    },
    Command {
        name: "info",
        arity: 2,
        since: "6.2.0",
        summary: "Describes this connection.",
        handler: listing::info,
        ..SUB
    },
    Command {
        name: "kill",
        arity: -3,
        flags: ADMIN,
        since: "2.4.0",
        summary: "Closes connections by address or by filter.",
        complexity: "O(N) where N is the number of client connections",
        handler: listing::kill,
        ..SUB
    },
    Command {
        name: "list",
        arity: -2,
        flags: ADMIN,
        since: "2.4.0",
        summary: "Lists the client connections.",
        complexity: "O(N) where N is the number of client connections",
        handler: listing::list,
        ..SUB
    },
    Command {
        name: "no-evict",
        arity: 3,
        flags: ADMIN,
        since: "7.0.0",
        summary: "Controls whether this connection is exempt from client eviction.",
        handler: no_evict,
        ..SUB
    },
    Command {
        name: "no-touch",
        arity: 3,
        flags: COMMON.and(Flags::ALLOW_BUSY),
        since: "7.2.0",
        summary: "Controls whether commands sent by the client affect the LRU/LFU of keys.",
        handler: no_touch,
        ..SUB
    },
    Command {
        name: "pause",
        arity: -3,
        flags: ADMIN,
        since: "2.9.50",
        summary: "Pauses clients for a given time.",
        handler: pause,
        ..SUB
    },
    Command {
        name: "reply",
        arity: 3,
        since: "3.2.0",
        summary: "Turns replies to this connection off and on.",
        handler: reply_mode,
        ..SUB
    },
    Command {
        name: "setinfo",
        arity: 4,
        flags: COMMON.and(Flags::ALLOW_BUSY),
        since: "7.2.0",
        summary: "Sets the name or version of the client library.",
        handler: setinfo,
        ..SUB
    },
    Command {
        name: "setname",
        arity: 3,
        since: "2.6.9",
        summary: "Sets the name of this connection.",
        handler: setname,
        ..SUB
    },
    Command {
        name: "tracking",
        arity: -3,
        since: "6.0.0",
        summary: "Controls server-assisted client-side caching.",
        complexity: "O(1), and some more for broadcast prefixes.",
        handler: tracking::tracking,
        ..SUB
    },
    Command {
        name: "trackinginfo",
        arity: 2,
        since: "6.2.0",
        summary: "Returns the tracking settings of this connection.",
        handler: tracking::trackinginfo,
        ..SUB
    },
    Command {
        name: "unblock",
        arity: -3,
        flags: ADMIN,
        since: "5.0.0",
        summary: "Unblocks a blocked client.",
        complexity: "O(log N) where N is the number of client connections",
        handler: unblock,
        ..SUB
    },
    Command {
        name: "unpause",
        arity: 2,
        flags: ADMIN,
        since: "6.2.0",
        summary: "Resumes paused clients.",
        complexity: "O(N) Where N is the number of paused clients",
        handler: unpause,
        ..SUB
    },
];

const HELP: &[&str] = &[
    "CLIENT <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "CACHING (YES|NO)",
    "    Enable or disable tracking of the next command's keys.",
    "GETREDIR",
    "    Return the ID of the client that receives this connection's invalidation messages.",
    "DURABILITY (ON|OFF)",
    "    In durable mode, wait for the commit before each reply (the default), or do not.",
    "GETNAME",
    "    Return the name of the current connection.",
    "ID",
    "    Return the ID of the current connection.",
    "INFO",
    "    Return information about the current client connection.",
    "KILL <ip:port>",
    "    Kill connection made from <ip:port>.",
    "KILL <option> <value> [<option> <value> [...]]",
    "    Kill connections. Options are:",
    "    * ADDR (<ip:port>|<unixsocket>:0)",
    "    * LADDR (<ip:port>|<unixsocket>:0)",
    "    * TYPE (NORMAL|PRIMARY|REPLICA|PUBSUB)",
    "    * USER <username>",
    "    * SKIPME (YES|NO)",
    "    * ID <client-id> [<client-id> ...]",
    "    * MAXAGE <seconds>, IDLE <seconds>: at least this old, or idle at least this long",
    "    * NAME, LIB-NAME, LIB-VER, IP, DB, FLAGS, CAPA <value>",
    "    Prefix most options with NOT- to negate them.",
    "LIST [<option> <value> [<option> <value> [...]]]",
    "    Return information about client connections. Options are those of KILL.",
    "NO-EVICT (ON|OFF)",
    "    Protect current client connection from eviction.",
    "NO-TOUCH (ON|OFF)",
    "    Do not update the LRU/LFU data of keys that this connection reads.",
    "PAUSE <timeout> [WRITE|ALL]",
    "    Suspend all, or just write, clients for <timeout> milliseconds.",
    "REPLY (ON|OFF|SKIP)",
    "    Control the replies sent to the current connection.",
    "SETINFO <option> <value>",
    "    Set LIB-NAME or LIB-VER of the current connection.",
    "SETNAME <name>",
    "    Assign the name <name> to the current connection.",
    "TRACKING (ON|OFF) [REDIRECT <id>] [BCAST] [PREFIX <prefix> [...]]",
    "         [OPTIN] [OPTOUT] [NOLOOP]",
    "    Control server-assisted client-side caching.",
    "TRACKINGINFO",
    "    Return the tracking settings of the current connection.",
    "UNBLOCK <clientid> [TIMEOUT|ERROR]",
    "    Unblock the specified blocked client.",
    "UNPAUSE",
    "    Stop the current client pause, resuming traffic.",
    "HELP",
    "    Print this help.",
];

/// Writes the lines of a HELP.
pub(super) fn write_help(ctx: &mut Ctx<'_>, lines: &[&str]) -> Result<Outcome, CommandError> {
    ctx.reply.array(lines.len());
    for line in lines {
        ctx.reply.simple(line);
    }
    Ok(Outcome::Done)
}

fn help(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    write_help(ctx, HELP)
}

fn me<'a>(ctx: &'a mut Ctx<'_>) -> Result<&'a mut Client, CommandError> {
    let gone = CommandError::new("ERR the connection is closed");
    ctx.core.clients.get_mut(ctx.client).ok_or(gone)
}

fn id(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    let id = me(ctx)?.shown_id();
    ctx.reply.integer(id as i64);
    Ok(Outcome::Done)
}

/// `CLIENT CAPA capability...`. Unknown capabilities are ignored, as Valkey specifies.
fn capa(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let redirects = args.iter().skip(2).any(|arg| arg.eq_ignore_ascii_case(b"redirect"));
    if let Some(client) = ctx.core.clients.get_mut(ctx.client) {
        client.redirects |= redirects;
    }
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn getname(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    let name = me(ctx)?.name.clone();
    if name.is_empty() {
        ctx.reply.null();
    } else {
        ctx.reply.bulk(&name);
    }
    Ok(Outcome::Done)
}

/// Names appear in CLIENT LIST, so they cannot contain spaces or unprintable characters.
pub(super) fn check_name(name: &[u8]) -> Result<(), CommandError> {
    if name.iter().all(u8::is_ascii_graphic) {
        return Ok(());
    }
    Err(CommandError::new(
        "ERR Client names cannot contain spaces, newlines or special characters.",
    ))
}

fn setname(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let name = args.get(2).copied().unwrap_or_default();
    check_name(name)?;
    me(ctx)?.name = name.to_vec();
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn setinfo(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let [_, _, option, value] = args else { return Err(CommandError::SYNTAX) };
    let shown = String::from_utf8_lossy(option).into_owned();
    if !value.iter().all(u8::is_ascii_graphic) {
        return Err(CommandError::text(format!(
            "ERR {shown} cannot contain spaces, newlines or special characters."
        )));
    }
    let client = me(ctx)?;
    match option.to_ascii_lowercase().as_slice() {
        b"lib-name" => client.lib_name = value.to_vec(),
        b"lib-ver" => client.lib_version = value.to_vec(),
        _ => return Err(CommandError::text(format!("ERR Unrecognized option '{shown}'"))),
    }
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn on_or_off(arg: Option<&&[u8]>) -> Result<bool, CommandError> {
    match arg {
        Some(keyword) if keyword.eq_ignore_ascii_case(b"on") => Ok(true),
        Some(keyword) if keyword.eq_ignore_ascii_case(b"off") => Ok(false),
        _ => Err(CommandError::SYNTAX),
    }
}

fn no_evict(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    me(ctx)?.no_evict = on_or_off(args.get(2))?;
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn durability(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let skips = !on_or_off(args.get(2))?;
    dependencies::set_skips_commit(ctx.core, ctx.client, skips);
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn no_touch(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    me(ctx)?.no_touch = on_or_off(args.get(2))?;
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn reply_mode(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let mode = match args.get(2).map(|arg| arg.to_ascii_lowercase()) {
        Some(arg) if arg == b"on" => ReplyMode::On,
        Some(arg) if arg == b"off" => ReplyMode::Off,
        Some(arg) if arg == b"skip" => ReplyMode::SkipNext,
        _ => return Err(CommandError::SYNTAX),
    };
    let client = me(ctx)?;
    // SKIP under OFF changes nothing.
    if !(mode == ReplyMode::SkipNext && client.reply_mode == ReplyMode::Off) {
        client.reply_mode = mode;
    }
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn pause(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let stops = match args.get(3).map(|keyword| keyword.to_ascii_lowercase()) {
        None => PauseMode::All,
        Some(keyword) if keyword == b"all" => PauseMode::All,
        Some(keyword) if keyword == b"write" => PauseMode::Writes,
        Some(_) => {
            return Err(CommandError::new("ERR CLIENT PAUSE mode must be WRITE or ALL"));
        }
    };
    if args.len() > 4 {
        return Err(CommandError::SYNTAX);
    }
    let wrong = CommandError::new("ERR timeout is not an integer or out of range");
    let timeout_ms = args.get(2).and_then(|arg| parse_i64(arg)).ok_or(wrong.clone())?;
    if timeout_ms < 0 {
        return Err(CommandError::new("ERR timeout is negative"));
    }
    let until_ms = ctx.now_ms.checked_add(timeout_ms).ok_or(wrong)?;
    ctx.core.pauses.pause(stops, until_ms, ctx.now_ms);
    ctx.core.choose_expiry_rule();
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn unpause(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    ctx.core.pauses.unpause();
    ctx.core.choose_expiry_rule();
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn unblock(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let with_error = match args.get(3).map(|keyword| keyword.to_ascii_lowercase()) {
        None => false,
        Some(keyword) if keyword == b"timeout" => false,
        Some(keyword) if keyword == b"error" => true,
        Some(_) => {
            return Err(CommandError::new("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR"));
        }
    };
    let serial = args.get(2).and_then(|arg| parse_i64(arg)).ok_or(CommandError::NOT_AN_INTEGER)?;
    let serial = u64::try_from(serial).unwrap_or(0);
    let streams = ctx.core.gateways.streams_of(serial).iter().copied();
    let targets: Vec<_> = streams.chain(ctx.core.clients.by_serial(serial)).collect();
    let error = CommandError::new("UNBLOCKED client unblocked via CLIENT UNBLOCK");
    let error = with_error.then_some(&error);
    let done = targets.into_iter().any(|target| {
        dispatch::unblock(ctx.core, target, error) || wait::unblock(ctx.core, target, error)
    });
    ctx.reply.integer(i64::from(done));
    Ok(Outcome::Done)
}
