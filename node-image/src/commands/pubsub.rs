//! Pub/Sub commands.
//!
//! In RESP2 a subscribed client cannot tell messages from replies, so it may only change its
//! subscriptions, PING, QUIT and RESET. The dispatcher refuses other commands.

use holdfast_cluster::Published;
use holdfast_store::glob;

use super::client::write_help;
use super::{Command, CommandError, Ctx, Flags, Group, KeySpec, Outcome};
use crate::engine::clients::pubsub::{Kind, Publisher, write_change};
use crate::engine::cluster::pass_on_published;
use crate::engine::dispatch::spec::KeyUse;
use crate::engine::keyspace::access::{CommandResult, DONE};

const COMMON: Flags = Flags::PUBSUB.and(Flags::LOADING).and(Flags::STALE);
const SUBSCRIBING: Flags = COMMON.and(Flags::NOSCRIPT);
const PUBLISHING: Flags = COMMON.and(Flags::FAST).and(Flags::MAY_REPLICATE);

/// The largest message sent over the cluster bus. No more than this may be queued for a peer.
const BUS_MESSAGE_BYTES_MAX: usize = 32 * 1024 * 1024;

const BLANK: Command = Command { group: Group::PubSub, flags: SUBSCRIBING, ..Command::BLANK };

const SUB: Command = Command { container: "pubsub", flags: COMMON, ..BLANK };

/// The commands of this file.
pub(crate) const COMMANDS: &[Command] = &[
    Command {
        name: "psubscribe",
        arity: -2,
        since: "2.0.0",
        summary: "Subscribes to channels that match patterns.",
        complexity: "O(N) where N is the number of patterns",
        handler: psubscribe,
        ..BLANK
    },
    Command {
        name: "publish",
        arity: 3,
        flags: PUBLISHING,
        since: "2.0.0",
        summary: "Publishes a message to a channel.",
        complexity: "O(N+M) where N is the number of subscribers and M is the number of patterns",
        handler: publish,
        ..BLANK
    },
    Command {
        name: "pubsub",
        arity: -2,
        flags: Flags::NONE,
        since: "2.8.0",
        summary: "A container for Pub/Sub introspection commands.",
        complexity: "Depends on subcommand.",
        subcommands: SUBCOMMANDS,
        ..BLANK
    },
    Command {
        name: "punsubscribe",
        arity: -1,
        since: "2.0.0",
        summary: "Unsubscribes from the given patterns, or from all.",
        complexity: "O(N) where N is the number of patterns",
        handler: punsubscribe,
        ..BLANK
    },
    Command {
        name: "spublish",
        arity: 3,
        flags: PUBLISHING,
        keys: &[KeySpec::one(1, KeyUse::NotKey)],
        since: "7.0.0",
        summary: "Publishes a message to a shard channel.",
        complexity: "O(N) where N is the number of subscribers",
        handler: spublish,
        ..BLANK
    },
    Command {
        name: "ssubscribe",
        arity: -2,
        keys: &[KeySpec::rest(1, 1, KeyUse::NotKey)],
        since: "7.0.0",
        summary: "Subscribes to shard channels.",
        complexity: "O(N) where N is the number of channels",
        handler: ssubscribe,
        ..BLANK
    },
    Command {
        name: "subscribe",
        arity: -2,
        since: "2.0.0",
        summary: "Subscribes to channels.",
        complexity: "O(N) where N is the number of channels",
        handler: subscribe,
        ..BLANK
    },
    Command {
        name: "sunsubscribe",
        arity: -1,
        keys: &[KeySpec::rest(1, 1, KeyUse::NotKey)],
        since: "7.0.0",
        summary: "Unsubscribes from the given shard channels, or from all.",
        complexity: "O(N) where N is the number of channels",
        handler: sunsubscribe,
        ..BLANK
    },
    Command {
        name: "unsubscribe",
        arity: -1,
        since: "2.0.0",
        summary: "Unsubscribes from the given channels, or from all.",
        complexity: "O(N) where N is the number of channels",
        handler: unsubscribe,
        ..BLANK
    },
];

const SUBCOMMANDS: &[Command] = &[
    Command {
        name: "channels",
        arity: -2,
        since: "2.8.0",
        summary: "Lists the channels that have subscribers.",
        complexity: "O(N) where N is the number of channels",
        handler: channels,
        ..SUB
    },
    Command {
        name: "help",
        arity: 2,
        flags: Flags::LOADING.and(Flags::STALE),
        since: "6.2.0",
        summary: "Lists the subcommands.",
        handler: help,
        ..SUB
    },
    Command {
        name: "numpat",
        arity: 2,
        since: "2.8.0",
        summary: "Returns the number of unique pattern subscriptions.",
        handler: numpat,
        ..SUB
    },
    Command {
        name: "numsub",
        arity: -2,
        since: "2.8.0",
        summary: "Returns the number of subscribers of each channel.",
        complexity: "O(N) where N is the number of channels requested",
        handler: numsub,
        ..SUB
    },
    Command {
        name: "shardchannels",
        arity: -2,
        since: "7.0.0",
        summary: "Lists the shard channels that have subscribers.",
        complexity: "O(N) where N is the number of channels",
        handler: shardchannels,
        ..SUB
    },
    Command {
        name: "shardnumsub",
        arity: -2,
        since: "7.0.0",
        summary: "Returns the number of subscribers of each shard channel.",
        complexity: "O(N) where N is the number of channels requested",
        handler: shardnumsub,
        ..SUB
    },
];

const HELP: &[&str] = &[
    "PUBSUB <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "CHANNELS [<pattern>]",
    "    List the channels that have subscribers (default: all).",
    "NUMPAT",
    "    Return the number of unique pattern subscriptions.",
    "NUMSUB [<channel> ...]",
    "    Return the number of subscribers of each channel, excluding pattern subscriptions.",
    "SHARDCHANNELS [<pattern>]",
    "    List the shard channels that have subscribers (default: all).",
    "SHARDNUMSUB [<channel> ...]",
    "    Return the number of subscribers of each shard channel.",
    "HELP",
    "    Print this help.",
];

fn join(ctx: &mut Ctx<'_>, args: &[&[u8]], kind: Kind) -> CommandResult {
    for name in args.iter().skip(1) {
        ctx.core.subscribe(ctx.client, kind, name);
        confirm(ctx, kind.joined(), kind, Some(name));
    }
    conclude(ctx)
}

fn leave(ctx: &mut Ctx<'_>, args: &[&[u8]], kind: Kind) -> CommandResult {
    let first =
        |ctx: &Ctx<'_>| ctx.core.clients.get(ctx.client)?.subscriptions.of(kind).first().cloned();
    let end = |ctx: &mut Ctx<'_>, name: &[u8]| {
        ctx.core.unsubscribe(ctx.client, kind, name);
        confirm(ctx, kind.left(), kind, Some(name));
    };
    if args.len() > 1 {
        args.iter().skip(1).for_each(|name| end(ctx, name));
    } else if first(ctx).is_none() {
        confirm(ctx, kind.left(), kind, None);
    } else {
        while let Some(name) = first(ctx) {
            end(ctx, &name);
        }
    }
    conclude(ctx)
}

/// A gateway's listener gets one reply in place of the confirmations.
fn conclude(ctx: &mut Ctx<'_>) -> CommandResult {
    if ctx.core.is_listener(ctx.client) {
        ctx.reply.ok();
    }
    DONE
}

fn confirm(ctx: &mut Ctx<'_>, what: &str, kind: Kind, name: Option<&[u8]>) {
    let count = ctx.core.clients.get(ctx.client).map_or(0, |c| c.subscriptions.count(kind));
    if !ctx.core.is_listener(ctx.client) {
        write_change(ctx.reply, what, name, count);
    }
}

/// `SUBSCRIBE channel...`
fn subscribe(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    join(ctx, args, Kind::Channel)
}

/// `PSUBSCRIBE pattern...`
fn psubscribe(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    join(ctx, args, Kind::Pattern)
}

/// `SSUBSCRIBE channel...`
fn ssubscribe(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    join(ctx, args, Kind::Shard)
}

/// `UNSUBSCRIBE [channel...]`
fn unsubscribe(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    leave(ctx, args, Kind::Channel)
}

/// `PUNSUBSCRIBE [pattern...]`
fn punsubscribe(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    leave(ctx, args, Kind::Pattern)
}

/// `SUNSUBSCRIBE [channel...]`
fn sunsubscribe(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    leave(ctx, args, Kind::Shard)
}

/// Forwards the message to other nodes: over the bus in cluster mode, otherwise by replication.
fn carry(ctx: &mut Ctx<'_>, args: &[&[u8]], sharded: bool) -> Result<(), CommandError> {
    let [_, channel, message] = args else { return Err(CommandError::SYNTAX) };
    if !ctx.core.is_sharded() {
        ctx.core.record_message(ctx.origin, ctx.db, args);
        return Ok(());
    }
    if ctx.origin != super::Origin::Client {
        return Ok(());
    }
    if channel.len().saturating_add(message.len()) > BUS_MESSAGE_BYTES_MAX {
        return Err(CommandError::new("ERR the message is too long for the cluster bus"));
    }
    let published = Published { channel: channel.to_vec(), message: message.to_vec(), sharded };
    if ctx.core.pubsub.batches.put(&ctx.core.shared.bus.outgoing, published) {
        pass_on_published(ctx.core);
    }
    Ok(())
}

/// `PUBLISH channel message`. Replies with the number of subscribers on this node.
fn publish(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    publish_as(ctx, args, false)
}

/// `SPUBLISH channel message`. Replies with the number of subscribers on this node.
fn spublish(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    publish_as(ctx, args, true)
}

fn publish_as(ctx: &mut Ctx<'_>, args: &[&[u8]], sharded: bool) -> CommandResult {
    carry(ctx, args, sharded)?;
    let from = if ctx.is_replay() { Publisher::OtherNode } else { Publisher::ThisNode };
    let count = ctx.core.deliver_from(from, sharded, args[1], args[2]);
    ctx.reply.integer(count as i64);
    DONE
}

fn help(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    write_help(ctx, HELP)
}

/// Writes the names that match the pattern, if there is one.
fn list<'a>(
    reply: &mut holdfast_wire::resp::ReplyBuf,
    args: &[&[u8]],
    names: impl Iterator<Item = &'a [u8]>,
) -> CommandResult {
    let pattern = match args {
        [_, _] => None,
        [_, _, pattern] => Some(pattern),
        _ => return Err(too_many(args)),
    };
    let (mark, mut count) = (reply.mark(), 0);
    for name in names.filter(|name| pattern.is_none_or(|pattern| glob::matches(pattern, name))) {
        reply.bulk(name);
        count += 1;
    }
    reply.array_at(mark, count);
    DONE
}

/// Redis' error for a subcommand with unexpected arguments.
fn too_many(args: &[&[u8]]) -> CommandError {
    let name = String::from_utf8_lossy(args.get(1).copied().unwrap_or_default()).into_owned();
    CommandError::text(format!(
        "ERR unknown subcommand or wrong number of arguments for '{name:.128}'. Try PUBSUB HELP."
    ))
}

/// `PUBSUB CHANNELS [pattern]`
fn channels(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    list(ctx.reply, args, ctx.core.pubsub.channels())
}

/// `PUBSUB SHARDCHANNELS [pattern]`
fn shardchannels(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    list(ctx.reply, args, ctx.core.pubsub.shard_channels())
}

/// `PUBSUB NUMPAT`
fn numpat(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> CommandResult {
    ctx.reply.integer(ctx.core.pubsub.pattern_count() as i64);
    DONE
}

/// `PUBSUB NUMSUB [channel...]`
fn numsub(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    ctx.reply.array(args.len().saturating_sub(2) * 2);
    for name in args.iter().skip(2) {
        ctx.reply.bulk(name);
        ctx.reply.integer(ctx.core.pubsub.listener_count(name) as i64);
    }
    DONE
}

/// `PUBSUB SHARDNUMSUB [channel...]`
fn shardnumsub(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> CommandResult {
    ctx.reply.array(args.len().saturating_sub(2) * 2);
    for name in args.iter().skip(2) {
        let slot = ctx.core.channel_slot(name);
        ctx.reply.bulk(name);
        ctx.reply.integer(ctx.core.pubsub.shard_listener_count(slot, name) as i64);
    }
    DONE
}
