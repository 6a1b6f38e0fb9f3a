//! PSYNC, SYNC, REPLCONF, REPLICAOF, ROLE and FAILOVER.

use holdfast_store::number::parse_i64;
use holdfast_wire::log_mark;
use holdfast_wire::slot::SlotSet;

use super::parse::is_keyword;
use super::server::SERVER;
use super::{Categories, Command, CommandError, Ctx, Flags, Origin, Outcome};
use crate::engine::migration::announcements;
use crate::engine::persistence::snapshot::Parts;
use crate::engine::replication::features::{REDIS_8_CAPABILITY, TYPES_CAPABILITY};
use crate::engine::replication::feed::{self, Stage};
use crate::engine::replication::{self, PrimaryAddress, ack, become_primary, failover, follow};
use crate::engine::runtime_catalog;
use crate::engine::standalone::{relayed, reports};

const SYNC: Flags =
    Flags::ADMIN.and(Flags::NOSCRIPT).and(Flags::NO_ASYNC_LOADING).and(Flags::NO_MULTI);
const REPLICAOF: Command = Command {
    name: "replicaof",
    arity: 3,
    flags: Flags::ADMIN.and(Flags::NOSCRIPT).and(Flags::STALE).and(Flags::NO_ASYNC_LOADING),
    since: "5.0.0",
    summary: "Makes this node a replica of another, or with NO ONE a primary.",
    handler: replicaof,
    ..SERVER
};

/// The commands of this file.
pub(crate) const COMMANDS: &[Command] = &[
    Command {
        name: "psync",
        arity: -3,
        flags: SYNC,
        since: "2.8.0",
        summary: "Requests the replication stream from an offset.",
        handler: psync,
        ..SERVER
    },
    Command {
        name: "sync",
        arity: 1,
        flags: SYNC,
        summary: "Requests a snapshot followed by the replication stream.",
        handler: sync,
        ..SERVER
    },
    Command {
        name: "replconf",
        arity: -1,
        flags: Flags::ADMIN
            .and(Flags::NOSCRIPT)
            .and(Flags::LOADING)
            .and(Flags::STALE)
            .and(Flags::ALLOW_BUSY),
        since: "3.0.0",
        summary: "Configures the replication link between a replica and its primary.",
        handler: replconf,
        ..SERVER
    },
    REPLICAOF,
    Command { name: "slaveof", since: "1.0.0", summary: "The old name of REPLICAOF.", ..REPLICAOF },
    Command {
        name: "role",
        arity: 1,
        flags: Flags::NOSCRIPT.and(Flags::LOADING).and(Flags::STALE).and(Flags::FAST),
        extra_categories: Categories::ADMIN.and(Categories::DANGEROUS),
        since: "2.8.12",
        summary: "Returns the replication role of this node.",
        handler: role,
        ..SERVER
    },
    Command {
        name: "failover",
        arity: -1,
        flags: Flags::ADMIN.and(Flags::NOSCRIPT).and(Flags::STALE),
        since: "6.2.0",
        summary: "Switches roles with a replica without losing writes.",
        handler: failover_command,
        ..SERVER
    },
];

/// Checks that a replica may sync from this node now.
fn may_be_followed(ctx: &Ctx<'_>) -> Result<(), CommandError> {
    if ctx.core.routing.lame || ctx.core.persistence.mark.is_bereft() {
        return Err(CommandError::new(
            "NOMASTERLINK This node has lost its data and waits to be failed over",
        ));
    }
    let replication = &ctx.core.replication;
    if replication.is_stale() {
        return Err(CommandError::new(
            "NOMASTERLINK Can't SYNC while not connected with my master",
        ));
    }
    Ok(())
}

fn psync(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let (Some(id), Some(next)) = (args.get(1), args.get(2)) else {
        return Err(CommandError::SYNTAX);
    };
    if args.get(3).is_some_and(|arg| arg.eq_ignore_ascii_case(b"failover")) {
        failover::take_over(ctx.core, id)?;
    }
    may_be_followed(ctx)?;
    let Some(next) = parse_i64(next) else {
        let name = feed::name(ctx.core, ctx.client);
        tracing::warn!("Replica {name} asks for synchronization but with a wrong offset");
        return Err(CommandError::NOT_AN_INTEGER);
    };
    let asked = u64::try_from(next).ok().and_then(|next| next.checked_sub(1));
    let asked = asked.filter(|_| *id != b"?").map(|offset| (*id, offset));
    let out = feed::on_psync(ctx.core, ctx.client, asked);
    ctx.reply.raw(&out);
    Ok(Outcome::Done)
}

fn sync(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    may_be_followed(ctx)?;
    let now_ms = ctx.now_ms;
    ctx.core.replication.feed.of(ctx.client, now_ms).is_silent = true;
    feed::on_psync(ctx.core, ctx.client, None);
    Ok(Outcome::Done)
}

fn text(arg: &[u8]) -> String {
    String::from_utf8_lossy(arg).into_owned()
}

fn replconf(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let (pairs, odd) = args.get(1..).unwrap_or_default().as_chunks::<2>();
    if !odd.is_empty() {
        return Err(CommandError::SYNTAX);
    }
    if ctx.origin == Origin::Primary {
        if pairs.iter().any(|[name, _]| name.eq_ignore_ascii_case(b"getack")) {
            ack::want(ctx.core);
        }
        for [name, value] in pairs {
            if name.eq_ignore_ascii_case(b"holdfast-strays") {
                announcements::hear(ctx.core, value);
            } else if name.eq_ignore_ascii_case(b"holdfast-leaving") {
                announcements::hear_promises(ctx.core, value);
            } else if *name == log_mark::NAME.as_bytes() {
                ctx.core.replication.marks.receive(value);
            } else if *name == runtime_catalog::NOTICE.as_bytes() {
                ctx.core.runtime.request_round();
            }
        }
        return Ok(Outcome::Done);
    }
    let offset = |value: &[u8]| parse_i64(value).and_then(|offset| u64::try_from(offset).ok());
    for [name, value] in pairs {
        let name = name.to_ascii_lowercase();
        if name == b"ack" {
            let names = [&b"fack"[..], b"holdfast-copy", b"holdfast-memory"];
            let [synced, on_disk, in_memory] = names.map(|wanted| {
                offset(pairs.iter().find(|[name, _]| name.eq_ignore_ascii_case(wanted))?[1])
            });
            if let Some(replica) = ctx.core.replication.feed.get_mut(ctx.client) {
                replica.copy = on_disk.zip(synced).or(in_memory.zip(offset(value)));
            }
            if let Some(offset) = offset(value) {
                feed::on_ack(ctx.core, ctx.client, offset, synced);
            }
            // A reply would become part of the stream.
            return Ok(Outcome::Done);
        }
        if name != reports::OPTION.as_bytes() {
            note(ctx, &name, value)?;
        } else if relayed::on_report(ctx.core, ctx.client, value) {
            return Ok(Outcome::Done);
        }
    }
    ctx.reply.simple("OK");
    Ok(Outcome::Done)
}

/// Records one REPLCONF option of a replica.
fn note(ctx: &mut Ctx<'_>, name: &[u8], value: &[u8]) -> Result<(), CommandError> {
    let now_ms = ctx.now_ms;
    let replica = ctx.core.replication.feed.of(ctx.client, now_ms);
    match name {
        b"listening-port" => {
            let port = parse_i64(value).and_then(|port| u16::try_from(port).ok());
            replica.port = port.ok_or(CommandError::NOT_AN_INTEGER)?;
        }
        b"ip-address" => replica.ip = text(value),
        b"capa" => match value.to_ascii_lowercase().as_slice() {
            b"eof" => replica.knows_mark = true,
            b"psync2" => replica.knows_new_id = true,
            capa if capa == REDIS_8_CAPABILITY.as_bytes() => replica.knows_redis_8 = true,
            capa if capa == TYPES_CAPABILITY.as_bytes() => replica.knows_types = true,
            // Unknown capabilities are ignored.
            _ => {}
        },
        b"holdfast-node-id" => replica.node_id = text(value).parse().ok(),
        // Every server that reports a version reads RDB version 10. Hash field expiry goes beyond
        // that, and needs Valkey 9.
        b"version" => {
            let major = text(value).split('.').next().and_then(|major| major.parse::<u32>().ok());
            replica.holds_fields = major.is_some_and(|major| major >= 9);
        }
        b"holdfast-observer" => replica.is_observer = true,
        b"holdfast-slots" if replica.is_observer => {
            replica.slots = Some(SlotSet::from_bytes(value).ok_or(CommandError::SYNTAX)?);
        }
        b"rdb-only" => replica.snapshot_only = true,
        b"rdb-filter-only" => replica.parts = read_parts(value)?,
        b"getack" => {}
        _ => {
            let name = text(name);
            return Err(CommandError::text(format!("ERR Unrecognized REPLCONF option: {name}")));
        }
    }
    Ok(())
}

/// Parses the parts of a snapshot to include.
fn read_parts(names: &[u8]) -> Result<Parts, CommandError> {
    let mut parts = Parts { data: false, functions: false };
    for name in names.split(|byte| *byte == b' ').filter(|name| !name.is_empty()) {
        if !name.eq_ignore_ascii_case(b"functions") {
            let name = text(name);
            return Err(CommandError::text(format!(
                "ERR Unsupported rdb-filter-only option: {name}"
            )));
        }
        parts.functions = true;
    }
    Ok(parts)
}

const ROLES_ARE_MANAGED: CommandError =
    CommandError::new("ERR Roles are assigned automatically; use kubectl holdfast failover");

fn replicaof(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    if ctx.core.standalone.is_on() {
        return Err(ROLES_ARE_MANAGED);
    }
    if ctx.core.is_cluster() {
        return Err(CommandError::new("ERR REPLICAOF not allowed in cluster mode."));
    }
    if ctx.core.replication.failover.is_some() {
        return Err(CommandError::new("ERR REPLICAOF not allowed while failing over."));
    }
    let (Some(host), Some(port)) = (args.get(1), args.get(2)) else {
        return Err(CommandError::SYNTAX);
    };
    if host.eq_ignore_ascii_case(b"no") && port.eq_ignore_ascii_case(b"one") {
        become_primary(ctx.core);
        ctx.reply.simple("OK");
        return Ok(Outcome::Done);
    }
    let port = parse_i64(port).and_then(|port| u16::try_from(port).ok());
    let port = port.ok_or(CommandError::new("ERR Invalid master port"))?;
    let address = PrimaryAddress { host: text(host), port, hostname: String::new() };
    let following = ctx.core.replication.following.as_ref();
    if following.is_some_and(|following| following.address == address) {
        ctx.reply.simple("OK Already connected to specified master");
        return Ok(Outcome::Done);
    }
    follow(ctx.core, address);
    ctx.reply.simple("OK");
    Ok(Outcome::Done)
}

fn role(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    let core = &*ctx.core;
    let offset = core.log.end() as i64;
    if let Some(following) = core.replication.following.as_ref().filter(|_| !core.answers_stream())
    {
        ctx.reply.array(5);
        ctx.reply.bulk(b"slave");
        ctx.reply.bulk(following.address.host.as_bytes());
        ctx.reply.integer(i64::from(following.address.port));
        // The data has arrived, but the file with older data is not invalidated yet (ADR 12).
        // Report `sync`, so that nobody promotes this replica.
        let is_saving = following.is_streaming() && !replication::is_in_sync(core);
        let stage = if is_saving { "sync" } else { following.stage_name() };
        ctx.reply.bulk(stage.as_bytes());
        ctx.reply.integer(if following.is_streaming() { offset } else { -1 });
        return Ok(Outcome::Done);
    }
    let online: Vec<_> =
        core.replication.feed.asked().filter(|r| r.stage == Stage::Online).collect();
    ctx.reply.array(3);
    ctx.reply.bulk(b"master");
    ctx.reply.integer(offset);
    ctx.reply.array(online.len());
    for replica in online {
        ctx.reply.array(3);
        ctx.reply.bulk(feed::ip(core, replica.client).as_bytes());
        ctx.reply.bulk(replication::info::shown_port(ctx.core, replica).to_string().as_bytes());
        ctx.reply.bulk(replica.acked.to_string().as_bytes());
    }
    Ok(Outcome::Done)
}

/// `FAILOVER [TO host port [FORCE]] [ABORT] [TIMEOUT milliseconds]`
fn failover_command(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    if ctx.core.standalone.is_on() {
        return Err(ROLES_ARE_MANAGED);
    }
    if ctx.core.is_cluster() {
        return Err(CommandError::new(
            "ERR FAILOVER not allowed in cluster mode. Use CLUSTER FAILOVER command instead.",
        ));
    }
    match args {
        [_, option] if is_keyword(option, "ABORT") => failover::abort(ctx.core)?,
        _ => failover::begin(ctx.core, read_failover(args)?)?,
    }
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn read_failover(args: &[&[u8]]) -> Result<failover::FailoverRequest, CommandError> {
    let mut request = failover::FailoverRequest { target: None, timeout_ms: None, force: false };
    let mut argv = args.iter().skip(1);
    while let Some(option) = argv.next() {
        if is_keyword(option, "TO") && request.target.is_none() {
            let (Some(host), Some(port)) = (argv.next(), argv.next()) else {
                return Err(CommandError::SYNTAX);
            };
            let port = parse_i64(port).and_then(|port| u16::try_from(port).ok());
            request.target = Some((text(host), port.ok_or(CommandError::NOT_AN_INTEGER)?));
        } else if is_keyword(option, "TIMEOUT") && request.timeout_ms.is_none() {
            let timeout_ms = argv.next().ok_or(CommandError::SYNTAX)?;
            let timeout_ms = parse_i64(timeout_ms).ok_or(CommandError::NOT_AN_INTEGER)?;
            if timeout_ms <= 0 {
                let text = "ERR FAILOVER timeout must be greater than 0";
                return Err(CommandError::new(text));
            }
            request.timeout_ms = Some(timeout_ms);
        } else if is_keyword(option, "FORCE") && !request.force {
            request.force = true;
        } else {
            return Err(CommandError::SYNTAX);
        }
    }
    Ok(request)
}
