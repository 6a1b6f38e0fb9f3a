//! The HOLDFAST command on the client port: node-to-node and diagnostic subcommands.
//!
//! The source of a slot migration connects to its target as an ordinary client, with a password if
//! one is set, and uses the subcommands described in `engine/migration/import.rs`. The operator's
//! commands use the control port instead.

mod agent;
mod catalog;
mod standby;

use std::sync::atomic::Ordering::Relaxed;

use holdfast_cluster::command::parse::slot_ranges;
use holdfast_wire::id::NodeId;

use super::{Command, CommandError, Ctx, Flags, Group, Outcome};
use crate::engine::core::Core;
use crate::engine::migration::import;
use crate::engine::replication::{info, members};

const SUB: Command = Command {
    container: "holdfast",
    arity: -5,
    flags: Flags::ADMIN.and(Flags::STALE).and(Flags::NOSCRIPT).and(Flags::NO_MULTI),
    group: Group::Cluster,
    complexity: "O(N) where N is the number of slots named",
    ..Command::BLANK
};

/// The commands of this file.
pub(crate) const COMMANDS: &[Command] = &[Command {
    name: "holdfast",
    arity: -2,
    summary: "A container for Holdfast's internal and diagnostic commands.",
    group: Group::Cluster,
    complexity: "Depends on subcommand.",
    subcommands: SUBCOMMANDS,
    ..Command::BLANK
}];

const SUBCOMMANDS: &[Command] = &[
    Command {
        name: "takein",
        summary: "Starts an import of slots from another node.",
        handler: take_in,
        ..SUB
    },
    Command {
        name: "feed",
        arity: 3,
        flags: SUB.flags.and(Flags::WRITE).and(Flags::DENYOOM).and(Flags::SKIP_SLOWLOG),
        complexity: "O(N) where N is the size of the received data",
        summary: "Applies a batch of keys and writes to the slots imported on this connection.",
        handler: feed,
        ..SUB
    },
    Command {
        name: "take",
        arity: 3,
        summary: "Claims the slots imported on this connection.",
        handler: take,
        ..SUB
    },
    Command {
        name: "resume",
        arity: 3,
        complexity: "O(1)",
        summary: "Resumes an interrupted import on this connection and returns its progress.",
        handler: resume,
        ..SUB
    },
    Command {
        name: "abandon",
        arity: 2,
        complexity: "O(1)",
        summary: "Ends the import on this connection, so that it cannot be resumed.",
        handler: abandon,
        ..SUB
    },
    Command {
        name: "wait-replica",
        arity: 3,
        complexity: "O(N) where N is the number of replicas",
        summary: "Waits until a replica that belongs to this shard has all writes.",
        handler: super::wait::wait_member,
        ..SUB
    },
    Command {
        name: "replicas",
        arity: 2,
        complexity: "O(N) where N is the number of replicas",
        summary: "Lists the connected replicas that belong to this shard, in the format of INFO.",
        handler: replicas,
        ..SUB
    },
    Command {
        name: "search",
        arity: 4,
        flags: SUB.flags.and(Flags::SKIP_SLOWLOG),
        complexity: "Depends on the search command.",
        summary: "Answers this shard's part of a search command that another node coordinates.",
        handler: super::search::answer,
        ..SUB
    },
    Command {
        name: "search-catalog",
        arity: 2,
        complexity: "O(N) where N is the number of definitions",
        summary: "Returns this node's definitions of search indexes, encoded.",
        handler: super::search::catalog,
        ..SUB
    },
    Command {
        name: "search-define",
        arity: 4,
        flags: Flags::ADMIN.and(Flags::NOSCRIPT).and(Flags::WRITE),
        complexity: "O(N) where N is the number of definitions",
        summary: "Merges encoded definitions into this node's, or replaces them.",
        handler: super::search::define,
        ..SUB
    },
    Command {
        name: "position",
        arity: 2,
        complexity: "O(1)",
        summary: "Returns the replication position for the backup agent, as JSON.",
        handler: agent::position,
        ..SUB
    },
    Command {
        name: "nodes",
        arity: 2,
        complexity: "O(N) where N is the number of nodes",
        summary: "Returns CLUSTER NODES, also in standalone mode.",
        handler: super::cluster::ask_bus,
        ..SUB
    },
    Command {
        name: "load-begin",
        arity: 2,
        flags: SUB.flags.and(Flags::WRITE),
        complexity: "O(1)",
        summary: "Deletes all data and starts a restore or an import on this connection.",
        handler: agent::begin,
        ..SUB
    },
    Command {
        name: "load-continue",
        arity: 2,
        flags: SUB.flags.and(Flags::WRITE),
        complexity: "O(1)",
        summary: "Starts an import on this connection that keeps the data.",
        handler: agent::begin,
        ..SUB
    },
    Command {
        name: "load",
        arity: 3,
        flags: SUB.flags.and(Flags::WRITE).and(Flags::DENYOOM).and(Flags::SKIP_SLOWLOG),
        complexity: "O(N) where N is the size of the received data",
        summary: "Applies a batch of a restore or an import.",
        handler: agent::load,
        ..SUB
    },
    Command {
        name: "load-dump",
        arity: 4,
        complexity: "O(N) where N is the size of the value",
        summary: "Returns a key's value and expiry time during an import.",
        handler: agent::dump,
        ..SUB
    },
    Command {
        name: "load-scan",
        arity: 5,
        complexity: "O(1) for each call",
        summary: "Iterates over the keys during an import.",
        handler: agent::scan,
        ..SUB
    },
    Command {
        name: "load-end",
        arity: 2,
        complexity: "O(1)",
        summary: "Admits clients after a restore or an import.",
        handler: agent::end,
        ..SUB
    },
    catalog::CATALOG,
    standby::LINEAGE,
    standby::SLOT_SIZES,
    standby::STAGE,
    standby::APPLY,
    Command {
        name: "command-clock",
        arity: 3,
        flags: Flags::ADMIN.and(Flags::LOADING).and(Flags::STALE).and(Flags::NOSCRIPT),
        summary: "Selects whether commands are timed by wall-clock time or by thread CPU time.",
        group: Group::Server,
        complexity: "O(1)",
        handler: command_clock,
        ..SUB
    },
];

/// `HOLDFAST COMMAND-CLOCK WALL|WORK`. With WORK, LATENCY HISTOGRAM, the slow log and INFO report
/// CPU time, which excludes time that the thread waits for a CPU. That costs a system call for each
/// command, so it is meant for measurements. TURNS does the same for event loop iterations instead.
fn command_clock(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let latency = &mut ctx.core.latency;
    (latency.counts_work, latency.counts_turns) = match args.get(2).copied().unwrap_or_default() {
        arg if arg.eq_ignore_ascii_case(b"work") => (true, false),
        arg if arg.eq_ignore_ascii_case(b"turns") => (false, true),
        arg if arg.eq_ignore_ascii_case(b"wall") => (false, false),
        _ => return Err(CommandError::SYNTAX),
    };
    ctx.reply.ok();
    Ok(Outcome::Done)
}

/// `HOLDFAST TAKEIN source start end [start end ...] [JOB name]`.
fn take_in(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let (args, name) = match args {
        [args @ .., arg, name] if arg.eq_ignore_ascii_case(b"job") => (args, Some(*name)),
        args => (args, None),
    };
    let name = name.and_then(|name| NodeId::from_ascii(name).ok());
    let (source, slots) = read(ctx, args)?;
    let client = ctx.client;
    let promise = |core: &mut Core| core.new_answer_token(client);
    import::begin(ctx.core, client, (source, name), slots, promise).map(Outcome::Promised)
}

/// `HOLDFAST FEED requests`.
fn feed(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let answer = import::feed(ctx.core, ctx.client, args.get(2).copied().unwrap_or_default())?;
    ctx.reply.simple(answer);
    Ok(Outcome::Done)
}

/// `HOLDFAST RESUME job`.
fn resume(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let position = import::resume(ctx.core, ctx.client, args.get(2).copied().unwrap_or_default())?;
    ctx.reply.bulk(position.to_string().as_bytes());
    Ok(Outcome::Done)
}

/// `HOLDFAST ABANDON`.
fn abandon(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    import::abandon(ctx.core, ctx.client)?;
    ctx.reply.ok();
    Ok(Outcome::Done)
}

/// `HOLDFAST REPLICAS`.
fn replicas(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    let mut lines = String::new();
    info::append_replicas(ctx.core, members::connected(ctx.core), &mut lines);
    ctx.reply.bulk_str(&lines);
    Ok(Outcome::Done)
}

/// `HOLDFAST TAKE epoch-max`.
fn take(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let epoch_max = args.get(2).and_then(|arg| std::str::from_utf8(arg).ok()?.parse().ok());
    let epoch_max = epoch_max.ok_or(CommandError::NOT_AN_INTEGER)?;
    let client = ctx.client;
    let promise = |core: &mut Core| core.new_answer_token(client);
    import::take(ctx.core, client, epoch_max, promise).map(Outcome::Promised)
}

/// `DEBUG MIGRATION-HOLD stage`. On the source: 1 before the slots are closed, 2 before the target
/// is told to take them, 5 after that, 6 until the bus thread has lost the slots and stalls. On
/// the target: 3 before it claims them, 4 while its claim waits five seconds for the disk.
pub(super) fn migration_hold(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    super::debug::allowed(ctx)?;
    let stage = args.get(2).and_then(|arg| std::str::from_utf8(arg).ok()?.parse::<u8>().ok());
    let stage = stage.filter(|stage| *stage <= 6).ok_or(CommandError::NOT_AN_INTEGER)?;
    ctx.core.shared.migration_held_at.store(stage, Relaxed);
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn read(
    ctx: &Ctx<'_>,
    args: &[&[u8]],
) -> Result<(NodeId, holdfast_wire::slot::SlotSet), CommandError> {
    if !ctx.core.is_cluster() {
        return Err(CommandError::new("ERR This instance has cluster support disabled"));
    }
    let id = args.get(2).copied().unwrap_or_default();
    let id = NodeId::from_ascii(id).map_err(|error| CommandError::text(format!("ERR {error}")))?;
    let ranges = slot_ranges(args.get(3..).unwrap_or_default());
    Ok((id, ranges.map_err(|error| CommandError::text(error.to_string()))?))
}
