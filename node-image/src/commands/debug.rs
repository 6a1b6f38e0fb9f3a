//! The DEBUG subcommands that test suites need. Disabled unless `enable-debug-command` allows them.

mod links;
mod protocol;
mod reload;
mod stream;

use std::time::Duration;

use holdfast_store::limits::{LIST_PLAIN_FROM_BYTES, Limits};
use holdfast_store::number::parse_i64;
use holdfast_store::rdb::saved_len;
use holdfast_store::value::Value;

use super::client::write_help;
use super::digest::Digest;
use super::{Command, CommandError, Ctx, Flags, Group, KeySpec, KeyUse, Outcome};
use crate::config::Name;
use crate::engine::acl;
use crate::engine::clients::memory;
use crate::messages::bus::ToBus;

const SUB: Command = Command {
    container: "debug",
    flags: Flags::ADMIN.and(Flags::NOSCRIPT).and(Flags::LOADING).and(Flags::STALE),
    group: Group::Server,
    complexity: "Depends on subcommand.",
    ..Command::BLANK
};

/// The commands of this file.
pub(crate) const COMMANDS: &[Command] = &[Command {
    name: "debug",
    arity: -2,
    flags: Flags::ADMIN.and(Flags::NOSCRIPT).and(Flags::LOADING).and(Flags::STALE),
    since: "1.0.0",
    summary: "A container for debugging and testing commands.",
    group: Group::Server,
    complexity: "Depends on subcommand.",
    subcommands: &[
        Command {
            name: "aof-flush-sleep",
            arity: 3,
            summary: "Sleeps before each write to the append-only file.",
            handler: stream::aof_flush_sleep,
            ..SUB
        },
        Command {
            name: "clusterlink",
            arity: 5,
            summary: "Closes links of the cluster bus, as a broken network would.",
            handler: links::cluster_link,
            ..SUB
        },
        Command {
            name: "drop-cluster-packet-filter",
            arity: 3,
            summary: "Ignores packets of one type on the cluster bus; -1 for none.",
            handler: links::drop_packets,
            ..SUB
        },
        Command {
            name: "sleep",
            arity: 3,
            summary: "Blocks the node for a number of seconds, as if its process were stopped.",
            handler: sleep,
            ..SUB
        },
        Command {
            name: "object",
            arity: 3,
            keys: &[KeySpec::one(2, KeyUse::ReadMeta)],
            summary: "Returns low-level information about a value.",
            handler: object,
            ..SUB
        },
        Command {
            name: "migration-hold",
            arity: 3,
            summary: "Pauses slot migrations at a stage of the ownership transfer; 0 for none.",
            handler: super::holdfast::migration_hold,
            ..SUB
        },
        Command {
            name: "pause-cron",
            arity: 3,
            summary: "Pauses or resumes periodic tasks.",
            handler: pause_cron,
            ..SUB
        },
        Command {
            name: "replybuffer",
            arity: 4,
            summary: "Controls whether and when large reply buffers shrink.",
            handler: replybuffer,
            ..SUB
        },
        Command {
            name: "set-active-expire",
            arity: 3,
            summary: "Turns the active expiry cycle on or off.",
            handler: set_active_expire,
            ..SUB
        },
        Command {
            name: "set-disable-deny-scripts",
            arity: 3,
            summary: "Controls whether scripts may run commands that are normally denied to them.",
            handler: set_disable_deny_scripts,
            ..SUB
        },
        Command {
            name: "set-skip-checksum-validation",
            arity: 3,
            summary: "Controls whether RESTORE accepts payloads with a wrong checksum.",
            handler: set_skip_checksum_validation,
            ..SUB
        },
        Command {
            name: "config-rewrite-force-all",
            arity: 2,
            summary: "Makes CONFIG REWRITE write every directive.",
            handler: config_rewrite_force_all,
            ..SUB
        },
        Command {
            name: "client-enforce-reply-list",
            arity: 3,
            summary: "Makes any reply exceed the output limit of an unauthenticated client.",
            handler: deny_unauthenticated_output,
            ..SUB
        },
        Command {
            name: "digest",
            arity: 2,
            summary: "Returns a digest of the whole dataset.",
            handler: digest,
            ..SUB
        },
        Command {
            name: "digest-value",
            arity: -2,
            summary: "Returns a digest of each given value, regardless of who owns its slot.",
            handler: digest_value,
            ..SUB
        },
        Command {
            name: "quicklist-packed-threshold",
            arity: 3,
            summary: "Sets the size at which a list element gets its own node.",
            handler: quicklist_packed_threshold,
            ..SUB
        },
        Command {
            name: "reload",
            arity: -2,
            summary: "Saves the snapshot file and loads it again.",
            handler: reload::reload,
            ..SUB
        },
        Command {
            name: "loadaof",
            arity: 2,
            summary: "Replaces the dataset with the contents of the append-only file.",
            handler: reload::load_aof,
            ..SUB
        },
        Command {
            name: "log",
            arity: 3,
            summary: "Writes a line to the log.",
            handler: log,
            ..SUB
        },
        Command {
            name: "populate",
            arity: -3,
            flags: SUB.flags.and(Flags::WRITE),
            summary: "Creates string keys.",
            handler: populate,
            ..SUB
        },
        Command {
            name: "protocol",
            arity: 3,
            summary: "Returns a test value of a RESP type.",
            handler: protocol::protocol,
            ..SUB
        },
        Command {
            name: "replicate",
            arity: -3,
            summary: "Sends a command to replicas without running it locally.",
            handler: stream::replicate,
            ..SUB
        },
        Command { name: "help", arity: 2, summary: "Lists the subcommands.", handler: help, ..SUB },
    ],
    ..Command::BLANK
}];

/// DEBUG can stop the node or fill its memory, so the configuration restricts who may use it.
pub(super) fn allowed(ctx: &Ctx<'_>) -> Result<(), CommandError> {
    let loopback = ctx.core.clients.get(ctx.client).is_some_and(super::config::is_loopback);
    match ctx.core.config.text(Name::EnableDebugCommand) {
        "yes" => Ok(()),
        "local" if loopback => Ok(()),
        _ => Err(CommandError::new(
            "ERR DEBUG command not allowed. If the enable-debug-command option is set to \
             \"local\", you can run it from a local connection, otherwise you need to set this \
             option in the configuration file, and then restart the server.",
        )),
    }
}

fn sleep(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    allowed(ctx)?;
    let text = args.get(2).and_then(|arg| std::str::from_utf8(arg).ok()).unwrap_or("");
    let seconds = text.parse::<f64>().ok().and_then(|s| Duration::try_from_secs_f64(s).ok());
    let duration = seconds.ok_or(CommandError::NOT_A_FLOAT)?;
    ctx.core.to_bus.send(ToBus::Sleep(duration));
    std::thread::sleep(duration);
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn object(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    allowed(ctx)?;
    let key = args.get(2).copied().unwrap_or_default();
    let (db, now_ms) = (ctx.db, ctx.now_ms);
    let idle_s = ctx.core.store.idle_s(db, key, now_ms).unwrap_or(0);
    let limits = ctx.core.store.limits();
    // Show what is stored, including an expired key that has not been deleted yet.
    let value: Option<&Value> = ctx.core.store.get_quietly(db, key, i64::MIN);
    let Some(value) = value else { return Err(CommandError::NO_SUCH_KEY) };
    // The value's address is not disclosed, and values are never shared.
    let text = format!(
        "Value at:0x0 refcount:1 encoding:{} serializedlength:{} lru:{} lru_seconds_idle:{idle_s}",
        value.encoding_name(&limits),
        saved_len(value, &limits),
        super::info::lru_clock(now_ms - idle_s as i64 * 1000),
    );
    ctx.reply.simple(&text);
    Ok(Outcome::Done)
}

fn digest(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    allowed(ctx)?;
    let mut all = Digest::default();
    let databases = ctx.core.store.config().databases;
    for db in (0..databases).filter(|db| ctx.core.store.len(*db) > 0) {
        all.mix_db(db as u32);
        for view in ctx.core.store.keys(db) {
            all.add_key(view.key, &view.value(), view.expiry_ms.is_some());
        }
    }
    ctx.reply.simple(&all.hex());
    Ok(Outcome::Done)
}

fn digest_value(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    allowed(ctx)?;
    let keys = args.get(2..).unwrap_or_default();
    let (db, now_ms) = (ctx.db, ctx.now_ms);
    ctx.reply.array(keys.len());
    for key in keys {
        let expires = matches!(ctx.core.store.expiry_ms(db, key, now_ms), Some(Some(_)));
        let value = ctx.core.store.get_quietly(db, key, now_ms);
        let digest = value.map_or_else(Digest::default, |value| Digest::of(value, expires));
        ctx.reply.simple(&digest.hex());
    }
    Ok(Outcome::Done)
}

fn deny_unauthenticated_output(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    allowed(ctx)?;
    ctx.core.clients.denies_unauthenticated_output = super::parse::integer(args[2])? != 0;
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn pause_cron(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    allowed(ctx)?;
    let on = args.get(2).and_then(|arg| parse_i64(arg)).ok_or(CommandError::NOT_AN_INTEGER)?;
    ctx.core.cron_paused = on != 0;
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn replybuffer(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    allowed(ctx)?;
    let (option, value) = match args {
        [_, _, option, value] => (option.to_ascii_lowercase(), value.to_ascii_lowercase()),
        _ => return Err(CommandError::SYNTAX),
    };
    let number = || parse_i64(&value).ok_or(CommandError::NOT_AN_INTEGER);
    match (option.as_slice(), value.as_slice()) {
        (b"resizing", _) => ctx.core.memory.keeps_reply_buffers = number()? == 0,
        (b"peak-reset-time", b"never") => ctx.core.memory.reply_buffers_keep_ms = None,
        (b"peak-reset-time", b"reset") => {
            let default_ms = memory::REPLY_BUFFERS_KEEP_MS;
            ctx.core.memory.reply_buffers_keep_ms = Some(default_ms);
        }
        (b"peak-reset-time", _) => ctx.core.memory.reply_buffers_keep_ms = Some(number()?),
        _ => return Err(CommandError::SYNTAX),
    }
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn quicklist_packed_threshold(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    const MAX: i64 = 1 << 32;
    allowed(ctx)?;
    let text = String::from_utf8_lossy(args.get(2).copied().unwrap_or_default()).into_owned();
    let plain_from = match crate::config::kinds::bytes(&text) {
        Ok(0) => LIST_PLAIN_FROM_BYTES,
        Ok(bytes @ 1..=MAX) => bytes as usize,
        _ => {
            return Err(CommandError::new(
                "ERR argument must be a memory value bigger than 1 and smaller than 4gb",
            ));
        }
    };
    let limits = ctx.core.store.limits();
    ctx.core.store.set_limits(Limits { list_plain_from_bytes: plain_from, ..limits });
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn set_disable_deny_scripts(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    allowed(ctx)?;
    let on = args.get(2).and_then(|arg| parse_i64(arg)).ok_or(CommandError::NOT_AN_INTEGER)?;
    ctx.core.scripts.runs_denied_commands = on != 0;
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn set_active_expire(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    allowed(ctx)?;
    let on = args.get(2).and_then(|arg| parse_i64(arg)).ok_or(CommandError::NOT_AN_INTEGER)?;
    ctx.core.expires_by_itself = on != 0;
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn set_skip_checksum_validation(
    ctx: &mut Ctx<'_>,
    args: &[&[u8]],
) -> Result<Outcome, CommandError> {
    allowed(ctx)?;
    let on = args.get(2).and_then(|arg| parse_i64(arg)).ok_or(CommandError::NOT_AN_INTEGER)?;
    ctx.core.skips_checksums = on != 0;
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn config_rewrite_force_all(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    allowed(ctx)?;
    ctx.core.rewrites_whole_config = true;
    let result = crate::config::file::rewrite(&ctx.core.config, &acl::config_lines(ctx.core), true);
    result.map_err(|error| CommandError::text(format!("ERR CONFIG-REWRITE-FORCE-ALL: {error}")))?;
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn log(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    allowed(ctx)?;
    let text = String::from_utf8_lossy(args.get(2).copied().unwrap_or_default());
    tracing::warn!("DEBUG LOG: {text}");
    ctx.reply.ok();
    Ok(Outcome::Done)
}

/// As in Redis, these keys are not propagated to replicas or the append-only file.
fn populate(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    allowed(ctx)?;
    let number = |at: usize| args.get(at).map(|arg| parse_i64(arg));
    let count = number(2).flatten().ok_or(CommandError::NOT_AN_INTEGER)?;
    let size = match number(4) {
        None => None,
        Some(size) => {
            let size = size.and_then(|size| usize::try_from(size).ok());
            Some(size.ok_or(CommandError::NOT_AN_INTEGER)?)
        }
    };
    let prefix = String::from_utf8_lossy(args.get(3).copied().unwrap_or(b"key")).into_owned();
    let (db, now_ms) = (ctx.db, ctx.now_ms);
    for at in 0..count {
        let key = format!("{prefix}:{at}").into_bytes();
        if ctx.core.store.contains(db, &key, now_ms) {
            continue;
        }
        let mut value = format!("value:{at}").into_bytes();
        if let Some(size) = size {
            value.resize(size, 0);
        }
        ctx.core.store.insert(
            db,
            &key,
            Value::String(holdfast_store::string::StringValue::new(&value)),
            None,
            now_ms,
        );
        ctx.touched(&key);
    }
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn help(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    const LINES: &[&str] = &[
        "DEBUG <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
        "AOF-FLUSH-SLEEP <microseconds>",
        "    Sleep before each write to the append-only file.",
        "CLUSTERLINK KILL <to|from|all> <node-id>",
        "    Close the outbound, inbound or all cluster bus links with a node.",
        "CONFIG-REWRITE-FORCE-ALL",
        "    Write all directives to the configuration file.",
        "DIGEST",
        "    Output a hex signature representing the current DB content.",
        "DIGEST-VALUE <key> [<key> ...]",
        "    Output a hex signature of the values of all the specified keys.",
        "LOG <message>",
        "    Write <message> to the log.",
        "OBJECT <key>",
        "    Show low level info about `key` and associated value.",
        "POPULATE <count> [<prefix>] [<size>]",
        "    Create <count> string keys named key:<num>.",
        "PROTOCOL <type>",
        "    Reply with a test value of the specified type.",
        "LOADAOF",
        "    Replace the dataset with the contents of the append-only file.",
        "QUICKLIST-PACKED-THRESHOLD <size>",
        "    Store list elements of at least <size> in their own nodes; 0 restores the default.",
        "RELOAD [NOSAVE] [NOFLUSH] [MERGE]",
        "    Save the RDB file and reload it. NOSAVE loads the existing file, NOFLUSH keeps",
        "    the current data, and MERGE lets the file overwrite duplicate keys.",
        "PAUSE-CRON <0|1>",
        "    Pause or resume periodic tasks.",
        "REPLYBUFFER RESIZING <0|1>",
        "    Disable or enable the shrinking of reply buffers.",
        "REPLICATE <command> [<arg> ...]",
        "    Send a command to replicas without running it locally.",
        "SET-ACTIVE-EXPIRE <0|1>",
        "    Turn the active expiry cycle off or on.",
        "SET-DISABLE-DENY-SCRIPTS <0|1>",
        "    Set to 1 to let scripts run commands that are normally denied to them.",
        "SLEEP <seconds>",
        "    Stop the server for <seconds>. Decimals allowed.",
        "HELP",
        "    Print this help.",
    ];
    allowed(ctx)?;
    write_help(ctx, LINES)
}
