//! The CLUSTER command on the client port.
//!
//! Subcommands about keys are answered here. The others go to the bus thread, together with the
//! facts about the keyspace that it needs, and the reply is deferred. Outside cluster mode every
//! subcommand returns the same error as Redis.

mod scan;
mod slot_stats;

use std::sync::mpsc;

use holdfast_cluster::ClusterCommand;
use holdfast_cluster::command::{ParseError, SlotChange, parse};
use holdfast_wire::slot::{Slot, key_slot};

use super::{
    Categories, Command, CommandError, Ctx, Execute, Flags, Group, KeySpec, Origin, Outcome,
};
use crate::engine::cluster::facts;
use crate::engine::core::Core;
use crate::engine::databases;
use crate::engine::dispatch::spec::KeyUse;
use crate::engine::keyspace::notify::Class;
use crate::messages::bus::{Asker, ToBus};
use crate::messages::migration;

const READ: Flags = Flags::STALE;
const COUNT: Flags = Flags::STALE.and(Flags::ADMIN);
const ORDER: Flags = COUNT.and(Flags::NO_ASYNC_LOADING);
/// RESET may flush the keyspace, which no script may ask for.
const RESET: Flags = COUNT.and(Flags::NOSCRIPT);

const fn sub(
    name: &'static str,
    arity: i32,
    flags: Flags,
    since: &'static str,
    complexity: &'static str,
    summary: &'static str,
    handler: Execute,
) -> Command {
    Command {
        name,
        container: "cluster",
        arity,
        flags,
        since,
        summary,
        complexity,
        handler,
        group: Group::Cluster,
        ..Command::BLANK
    }
}

/// The commands of this file.
pub(crate) const COMMANDS: &[Command] = &[
    Command {
        name: "cluster",
        arity: -2,
        since: "3.0.0",
        summary: "A container for cluster commands.",
        group: Group::Cluster,
        complexity: "Depends on subcommand.",
        subcommands: SUBCOMMANDS,
        ..Command::BLANK
    },
    Command {
        name: "clusterscan",
        arity: -2,
        flags: Flags::READONLY,
        extra_categories: Categories::KEYSPACE,
        keys: &[KeySpec::one(1, KeyUse::NotKey)],
        find_keys: Some(scan::find_cursor),
        since: "9.1.0",
        summary: "Iterates over the keys of the whole cluster.",
        group: Group::Cluster,
        complexity: "O(N) where N is the number of keys scanned",
        handler: scan::cluster_scan,
        ..Command::BLANK
    },
];

const ONE: &str = "O(1)";
const NODES: &str = "O(N) where N is the number of nodes in the cluster";
const SLOTS: &str = "O(N) where N is the number of slots named";

const SUBCOMMANDS: &[Command] = &[
    sub("addslots", -3, ORDER, "3.0.0", SLOTS, "Assigns unowned slots to this node.", ask_bus),
    sub("addslotsrange", -4, ORDER, "7.0.0", SLOTS, "Assigns unowned slots to this node.", ask_bus),
    sub("bumpepoch", 2, ORDER, "3.0.0", ONE, "Advances this node's config epoch.", ask_bus),
    sub(
        "cancelslotmigrations",
        2,
        ORDER,
        "9.0.0",
        "O(N) where N is the number of migrations",
        "Cancels the slot migrations that can still be cancelled safely.",
        migrate_slots,
    ),
    sub(
        "count-failure-reports",
        3,
        COUNT,
        "3.0.0",
        "O(N) where N is the number of reports",
        "Returns the number of failure reports for a node.",
        ask_bus,
    ),
    sub(
        "countkeysinslot",
        3,
        READ,
        "3.0.0",
        ONE,
        "Returns the number of local keys in a slot.",
        count_keys_in_slot,
    ),
    sub(
        "delslots",
        -3,
        ORDER,
        "3.0.0",
        SLOTS,
        "Marks slots as unassigned in this node's view.",
        ask_bus,
    ),
    sub(
        "delslotsrange",
        -4,
        ORDER,
        "7.0.0",
        SLOTS,
        "Marks slots as unassigned in this node's view.",
        ask_bus,
    ),
    sub(
        "failover",
        -2,
        ORDER,
        "3.0.0",
        ONE,
        "Promotes this replica to primary of its shard.",
        ask_bus,
    ),
    sub(
        "flushslot",
        -3,
        Flags::WRITE.and(Flags::ADMIN).and(Flags::NO_ASYNC_LOADING),
        "9.0.0",
        "O(N) where N is the number of keys in the slot",
        "Deletes all keys of a slot.",
        flush_slot,
    ),
    sub("flushslots", 2, ORDER, "3.0.0", ONE, "Unassigns all slots of an empty node.", ask_bus),
    sub("forget", 3, ORDER, "3.0.0", ONE, "Removes a node from this node's view.", ask_bus),
    sub(
        "getkeysinslot",
        4,
        READ,
        "3.0.0",
        "O(N) where N is the number of keys asked for",
        "Lists the keys in a slot.",
        get_keys_in_slot,
    ),
    sub(
        "getslotmigrations",
        2,
        READ,
        "9.0.0",
        "O(N) where N is the number of migrations",
        "Lists running and recent slot migrations.",
        migrate_slots,
    ),
    sub("help", 2, Flags::LOADING.and(Flags::STALE), "5.0.0", ONE, "Lists the subcommands.", help),
    sub("info", 2, READ, "3.0.0", ONE, "Describes the cluster as this node sees it.", ask_bus),
    sub(
        "keyslot",
        3,
        READ,
        "3.0.0",
        "O(N) where N is the number of bytes of the key",
        "Returns the hash slot of a key.",
        key_slot_of,
    ),
    sub("links", 2, READ, "7.0.0", NODES, "Lists the connections of the cluster bus.", ask_bus),
    sub(
        "meet",
        -4,
        ORDER,
        "3.0.0",
        ONE,
        "Connects to another node and adds it to the cluster.",
        ask_bus,
    ),
    sub(
        "migrateslots",
        -6,
        ORDER,
        "9.0.0",
        SLOTS,
        "Moves slots with their keys to other nodes.",
        migrate_slots,
    ),
    sub("myid", 2, READ, "3.0.0", ONE, "Returns this node's id.", ask_bus),
    sub("myshardid", 2, READ, "7.2.0", ONE, "Returns the id of this node's shard.", ask_bus),
    sub("nodes", 2, READ, "3.0.0", NODES, "Lists the nodes in nodes.conf format.", ask_bus),
    sub("replicas", 3, COUNT, "5.0.0", NODES, "Lists the replicas of a primary.", ask_bus),
    sub(
        "replicate",
        -3,
        ORDER,
        "3.0.0",
        ONE,
        "Makes this node a replica, or with NO ONE an empty primary.",
        ask_bus,
    ),
    sub(
        "reset",
        -2,
        RESET,
        "3.0.0",
        "O(N) where N is the number of nodes; a replica is emptied",
        "Resets this node's cluster state.",
        ask_bus,
    ),
    sub("saveconfig", 2, ORDER, "3.0.0", ONE, "Writes nodes.conf.", ask_bus),
    sub(
        "set-config-epoch",
        3,
        ORDER,
        "3.0.0",
        ONE,
        "Sets the configuration epoch of a new node.",
        ask_bus,
    ),
    sub(
        "setslot",
        -4,
        ORDER,
        "3.0.0",
        ONE,
        "Sets the owner or the migration state of a slot.",
        ask_bus,
    ),
    sub("shards", 2, READ, "7.0.0", NODES, "Lists the shards with their slots and nodes.", ask_bus),
    sub("slaves", 3, COUNT, "3.0.0", NODES, "Lists the replicas of a primary.", ask_bus),
    sub(
        "slot-stats",
        -4,
        Flags::STALE.and(Flags::LOADING),
        "8.0.0",
        "O(N) where N is the number of slots; O(N*log(N)) with ORDERBY",
        "Returns usage statistics for this node's slots.",
        slot_stats::slot_stats,
    ),
    sub("slots", 2, READ, "3.0.0", NODES, "Lists ranges of slots with their nodes.", ask_bus),
];

fn must_be_cluster(ctx: &Ctx<'_>) -> Result<(), CommandError> {
    // The primary may be in another mode, and its stream carries SETSLOT.
    let is_shown = ctx.core.is_sharded() && !ctx.core.is_stream(ctx.client);
    if is_shown || ctx.core.is_cluster() && ctx.origin == Origin::Primary {
        return Ok(());
    }
    Err(CommandError::new("ERR This instance has cluster support disabled"))
}

/// Forwards a subcommand to the cluster state machine on the bus thread.
pub(super) fn ask_bus(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let command = parse(args.get(1..).unwrap_or_default());
    // Standalone mode needs this one for a manual recovery.
    let recovers = matches!(command, Ok(ClusterCommand::Failover(_)));
    let is_internal = args.first().is_some_and(|name| name.eq_ignore_ascii_case(b"holdfast"));
    if !((recovers || is_internal) && ctx.core.is_cluster()) {
        must_be_cluster(ctx)?;
    }
    let command = command.map_err(|error| match error {
        ParseError::Arity(name) => CommandError::wrong_arity(&format!("cluster|{name}")),
        error => CommandError::text(error.to_string()),
    })?;
    refuse_keys_left_behind(ctx.core, &command)?;
    let mut facts = facts(ctx.core, std::iter::empty());
    facts.door = ctx.door();
    if ctx.origin == Origin::Primary {
        // Nobody waits for the answer.
        facts.is_replicated = true;
        let asker = Asker::Thread(mpsc::channel().0);
        ctx.core.to_bus.send(ToBus::Command { asker, command, facts });
        return Ok(Outcome::Done);
    }
    let token = ctx.promise();
    let asker = Asker::Client(token);
    ctx.core.to_bus.send(ToBus::Command { asker, command, facts });
    Ok(Outcome::Promised(token))
}

/// Stops a tool that knows only database 0 at the first slot that has keys in another. It has given
/// the slot to the target already, so the check for the owner's keys does not apply.
fn refuse_keys_left_behind(core: &Core, command: &ClusterCommand) -> Result<(), CommandError> {
    let ClusterCommand::SetSlots { slots, change: SlotChange::Node(to) } = command else {
        return Ok(());
    };
    let store = &core.store;
    let has_keys = |slot: &Slot| store.slot_len(*slot) > store.slot_len_in(0, *slot);
    let gives_away = *to != core.routing.my_id && !core.replication.is_replica();
    match slots.difference(store.hidden_slots()).iter().find(has_keys).filter(|_| gives_away) {
        Some(slot) => Err(CommandError::text(format!(
            "ERR Can't assign hashslot {slot} to a different node while I still hold keys for this \
             hash slot. Run MIGRATE in each database, or use CLUSTER MIGRATESLOTS."
        ))),
        None => Ok(()),
    }
}

/// MIGRATESLOTS, GETSLOTMIGRATIONS, CANCELSLOTMIGRATIONS.
fn migrate_slots(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    must_be_cluster(ctx)?;
    let command = migration::MigrationCommand::parse(args.get(1..).unwrap_or_default());
    let command = command.ok_or(CommandError::SYNTAX)?.map_err(CommandError::text)?;
    let token = ctx.promise();
    ctx.core.to_bus.send(ToBus::Migration(Asker::Client(token), command));
    Ok(Outcome::Promised(token))
}

fn key_slot_of(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    must_be_cluster(ctx)?;
    let key = args.get(2).copied().unwrap_or_default();
    ctx.reply.integer(i64::from(key_slot(key).0));
    Ok(Outcome::Done)
}

fn number(arg: Option<&&[u8]>) -> Result<i64, CommandError> {
    let text = arg.and_then(|arg| std::str::from_utf8(arg).ok());
    text.and_then(|text| text.parse().ok()).ok_or(CommandError::NOT_AN_INTEGER)
}

fn slot(number: i64) -> Option<Slot> {
    u64::try_from(number).ok().and_then(Slot::new)
}

/// Counts in the client's database. Keys that a slot migration hides are not counted.
fn visible_keys_in(ctx: &Ctx<'_>, slot: Slot) -> usize {
    let store = &ctx.core.store;
    if store.hidden_slots().contains(slot) { 0 } else { store.slot_len_in(ctx.db, slot) }
}

fn count_keys_in_slot(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    must_be_cluster(ctx)?;
    let slot = slot(number(args.get(2))?).ok_or(CommandError::new("ERR Invalid slot"))?;
    ctx.reply.integer(visible_keys_in(ctx, slot) as i64);
    Ok(Outcome::Done)
}

fn get_keys_in_slot(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    must_be_cluster(ctx)?;
    let (slot, count) = (slot(number(args.get(2))?), usize::try_from(number(args.get(3))?));
    let (Some(slot), Ok(count)) = (slot, count) else {
        return Err(CommandError::new("ERR Invalid slot or number of keys"));
    };
    let count = count.min(visible_keys_in(ctx, slot));
    ctx.reply.array(count);
    for view in ctx.core.store.keys_of_slot(ctx.db, slot).take(count) {
        ctx.reply.bulk(view.key);
    }
    Ok(Outcome::Done)
}

/// `CLUSTER FLUSHSLOT slot [ASYNC | SYNC]`: large values are freed in steps either way.
fn flush_slot(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    must_be_cluster(ctx)?;
    let slot = number(args.get(2)).ok().and_then(slot);
    let slot = slot.ok_or(CommandError::new("ERR Invalid or out of range slot"))?;
    match args.get(3..).unwrap_or_default() {
        [] => {}
        [arg] if arg.eq_ignore_ascii_case(b"async") || arg.eq_ignore_ascii_case(b"sync") => {}
        _ => return Err(CommandError::SYNTAX),
    }
    if ctx.core.migrations.exports.closes(slot) {
        return Err(CommandError::new("TRYAGAIN The slot is being transferred to another node"));
    }
    if ctx.core.store.hidden_slots().contains(slot) {
        // Keys that are being imported still belong to another node.
        ctx.reply.ok();
        return Ok(Outcome::Done);
    }
    ctx.core.enter_slot(Some(slot));
    let selected = ctx.db;
    for db in databases::filled(ctx.core).collect::<Vec<_>>() {
        ctx.db = db;
        for key in ctx.core.keys_in_slot(db, slot, usize::MAX) {
            // An expired key is deleted or stays hidden by the usual expiry rules.
            if ctx.keys().remove(&key) {
                ctx.touched(&key);
                ctx.effect(&[&b"DEL"[..], &key]);
                ctx.notify(Class::Generic, "del", &key);
            }
        }
    }
    ctx.db = selected;
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn help(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    must_be_cluster(ctx)?;
    let head = "CLUSTER <subcommand> [<arg> [value] [opt] ...]. Subcommands are:";
    ctx.reply.array(1 + 2 * SUBCOMMANDS.len());
    ctx.reply.simple(head);
    for command in SUBCOMMANDS {
        ctx.reply.simple(&command.name.to_uppercase());
        ctx.reply.simple(&format!("    {}", command.summary));
    }
    Ok(Outcome::Done)
}
