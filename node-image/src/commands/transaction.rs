//! MULTI, EXEC, DISCARD, WATCH and UNWATCH.
//!
//! Requests are queued in the client. EXEC runs them as one unit of work, so their effects enter
//! the log as one transaction.

use holdfast_wire::resp::request::encoded_len;
use holdfast_wire::slot::key_slot;

use super::{Command, CommandError, Ctx, Flags, Group, KeySpec, KeyUse, Origin, Outcome};
use crate::base::error_reply::ReplyKind;
use crate::engine::acl;
use crate::engine::clients::{ClientId, Multi, watch};
use crate::engine::core::Core;
use crate::engine::dispatch::{self, Call, backpressure, keys, large_unit};
use crate::engine::standalone::traffic;

const COMMON: Flags =
    Flags::NOSCRIPT.and(Flags::LOADING).and(Flags::STALE).and(Flags::FAST).and(Flags::ALLOW_BUSY);

const AT_MEMORY_LIMIT: &str = "OOM The transaction has reached the memory limit of the node. Write \
                               less in one transaction.";

/// The commands of this file.
pub(crate) const COMMANDS: &[Command] = &[
    Command {
        name: "multi",
        arity: 1,
        flags: COMMON,
        since: "1.2.0",
        summary: "Starts a transaction.",
        group: Group::Transactions,
        complexity: "O(1)",
        handler: multi,
        ..Command::BLANK
    },
    Command {
        name: "exec",
        arity: 1,
        flags: Flags::NOSCRIPT.and(Flags::LOADING).and(Flags::STALE).and(Flags::SKIP_SLOWLOG),
        since: "1.2.0",
        summary: "Runs the queued commands of a transaction.",
        group: Group::Transactions,
        complexity: "Depends on commands in the transaction",
        handler: exec,
        ..Command::BLANK
    },
    Command {
        name: "discard",
        arity: 1,
        flags: COMMON,
        since: "2.0.0",
        summary: "Discards a transaction.",
        group: Group::Transactions,
        complexity: "O(N), when N is the number of queued commands",
        handler: discard_command,
        ..Command::BLANK
    },
    Command {
        name: "watch",
        arity: -2,
        flags: COMMON,
        keys: &[KeySpec::rest(1, 1, KeyUse::ReadMeta)],
        since: "2.2.0",
        summary: "Aborts the next transaction if any of these keys changes.",
        group: Group::Transactions,
        complexity: "O(1) for every key.",
        handler: watch,
        ..Command::BLANK
    },
    Command {
        name: "unwatch",
        arity: 1,
        flags: COMMON,
        since: "2.2.0",
        summary: "Stops watching all keys.",
        group: Group::Transactions,
        complexity: "O(1)",
        handler: unwatch_command,
        ..Command::BLANK
    },
];

fn multi(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    if let Some(client) = ctx.core.clients.get_mut(ctx.client) {
        if let Some(multi) = &mut client.multi {
            multi.aborted = true;
            return Err(CommandError::new("ERR MULTI calls can not be nested"));
        }
        client.multi = Some(Multi::default());
    }
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn exec(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    let id = ctx.client;
    let Some(client) = ctx.core.clients.get_mut(id) else { return Ok(Outcome::Done) };
    let Some(multi) = client.multi.take() else {
        return Err(CommandError::new("ERR EXEC without MULTI"));
    };
    traffic::on_exec(ctx.core, id, &multi);
    let expired = watched_key_expired(ctx.core, id, ctx.now_ms);
    let failed = ctx.core.clients.get(id).is_some_and(|c| c.watch_failed) || expired;
    watch::unwatch(ctx.core, id);
    if multi.aborted {
        return Err(CommandError::new(
            "EXECABORT Transaction discarded because of previous errors.",
        ));
    }
    if failed {
        ctx.reply.null_array();
        return Ok(Outcome::Done);
    }
    ctx.reply.array(multi.queued.len());
    if ctx.origin == Origin::Client {
        // Reserve once, or a large transaction's effects would be copied at each doubling.
        let writes = multi.queued.iter().filter(|(command, _)| command.flags.has(Flags::WRITE));
        ctx.core.unit.reserve(writes.map(|(_, args)| encoded_len(args)).sum());
    }
    let mut is_stopped = false;
    // Each request is freed once it has run, so that later values and effects reuse its memory.
    for (command, args) in multi.queued {
        let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
        let needs_memory = ctx.origin == Origin::Client && command.flags.has(Flags::DENYOOM);
        is_stopped |= needs_memory && large_unit::stops_transaction(ctx.core);
        // What ran must be a prefix: a later DEL or RENAME may rely on the refused write.
        if is_stopped {
            ctx.reply.error(AT_MEMORY_LIMIT);
            continue;
        }
        let mark = ctx.reply.mark();
        run_queued(ctx, command, &args);
        if command.is_write() || backpressure::runs_a_script(command) {
            // As in Redis, the error of `maxmemory` itself stops nothing.
            let error = ReplyKind::of_encoded(ctx.reply.since(mark));
            is_stopped |= error == Some(ReplyKind::LacksMemory);
        }
        if command.is_write() {
            large_unit::after_queued(ctx.core);
        }
    }
    Ok(Outcome::Done)
}

fn run_queued(ctx: &mut Ctx<'_>, command: &'static Command, args: &[&[u8]]) {
    let id = ctx.client;
    let db = ctx.core.clients.get(id).map_or(0, |client| client.db);
    if ctx.core.is_cluster() {
        // A command without keys belongs to no slot, whatever ran before it in the transaction.
        // Otherwise a FLUSHALL would be forwarded to the target of that slot's migration.
        let keys = keys::positions(command, args).unwrap_or_default();
        let first = keys.first().and_then(|first| args.get(*first));
        ctx.core.enter_slot(first.map(|key| key_slot(key)));
    }
    // Permissions may have been revoked since the command was queued.
    if let Err(denied) = acl::check(ctx.core, id, command, args, "multi") {
        ctx.reply.error(acl::refusal_at_exec(denied).as_str());
        return;
    }
    if ctx.origin == Origin::Client
        && let Err(error) = dispatch::reserve::indexing(ctx.core, db, command, args)
    {
        return ctx.reply.error(error.as_str());
    }
    let call = Call { id, db, command, origin: ctx.origin, in_exec: true, woken: false };
    match dispatch::run(ctx.core, call, args, ctx.reply) {
        Outcome::Done => {}
        Outcome::Block(block) | Outcome::BlockAs(block, _) => {
            dispatch::write_timeout_reply(block.timeout_reply, ctx.reply);
        }
        Outcome::Promised(token) => dispatch::place_promise(ctx.core, id, token, ctx.reply),
    }
}

/// An expired watched key counts as changed, even if nothing has accessed it.
fn watched_key_expired(core: &mut Core, id: ClientId, now_ms: i64) -> bool {
    let Some(client) = core.clients.get(id) else { return false };
    for (db, key) in &client.watching {
        core.store.contains(*db, key, now_ms);
    }
    // Report the keys that the store has just expired to their watchers.
    core.collect_expired();
    core.clients.get(id).is_some_and(|client| client.watch_failed)
}

fn discard_command(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    let open = ctx.core.clients.get(ctx.client).is_some_and(|client| client.multi.is_some());
    if !open {
        return Err(CommandError::new("ERR DISCARD without MULTI"));
    }
    watch::discard(ctx.core, ctx.client);
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn watch(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let (id, db, now_ms) = (ctx.client, ctx.db, ctx.now_ms);
    if ctx.core.clients.get(id).is_some_and(|client| client.multi.is_some()) {
        return Err(CommandError::new("ERR WATCH inside MULTI is not allowed"));
    }
    for key in args.iter().skip(1) {
        // A key that expired before WATCH does not count as a change.
        ctx.core.store.contains(db, key, now_ms);
        ctx.core.collect_expired();
        // Once the transaction has failed, further keys cannot change its outcome.
        if let Some(client) = ctx.core.clients.get_mut(id).filter(|client| !client.watch_failed)
            && ctx.core.watched.add(id, db, key)
        {
            client.watching.push((db, key.to_vec()));
        }
    }
    ctx.reply.ok();
    Ok(Outcome::Done)
}

fn unwatch_command(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    watch::unwatch(ctx.core, ctx.client);
    ctx.reply.ok();
    Ok(Outcome::Done)
}
