//! Runs blocked commands again when their keys were written.
//!
//! After a unit of work, the commands blocked on its keys run again, oldest first, each as its own
//! unit. They may unblock others in turn. A command that still finds nothing keeps its position,
//! and those behind it in its lane are skipped.
//!
//! One entry wakes all readers of a stream. Once their replies crowd `maxmemory-clients`, the rest
//! are *deferred* until those have been sent. The stream's writers wait meanwhile.

use holdfast_cluster::{Access, Down, Presence, Route};
use holdfast_store::Value;
use holdfast_wire::resp::{Mark, ReplyBuf};
use holdfast_wire::slot::key_slot;

use super::context::{Origin, Outcome};
use super::{Call, backpressure, close_reply, open_reply, run, write_timeout_reply};
use crate::base::error_reply::ReplyKind;
use crate::engine::clients::ClientId;
use crate::engine::clients::blocked::demand::Demand;
use crate::engine::clients::turns::is_half_full;
use crate::engine::core::Core;
use crate::engine::gateway::{blocking, ending};
use crate::engine::standalone::relayed;
use crate::engine::{acl, persistence, replication};
use crate::messages::reply::CommandError;

/// A chain of wake-ups (a push wakes a client whose command wakes another, and so on) ends by
/// itself, because each woken command removes an element. This limit only guards against bugs.
const ROUNDS_MAX: usize = 1_000_000;

/// Readers with replies of this size in all are never deferred, so that they make progress.
const WOKEN_BYTES_MIN: usize = 64 << 10;
/// A deferred reader's timeout is extended in steps of this length.
const EXTENSION_MS: i64 = 100;

/// Runs the commands that wait for keys touched so far.
pub(crate) fn serve_touched(core: &mut Core) {
    if core.blocked.is_empty() {
        return;
    }
    let claims_max = core.clients.claims + WOKEN_BYTES_MIN;
    for _ in 0..ROUNDS_MAX {
        let Some(key) = core.blocked.pop_touched() else { return };
        serve_lanes(core, &key, claims_max, |_| true);
    }
}

fn serve_lanes(
    core: &mut Core,
    key: &(usize, Vec<u8>),
    claims_max: usize,
    is_due: fn(&Demand) -> bool,
) {
    let mut exhausted = None;
    loop {
        let list_len = match core.store.get_quietly(key.0, &key.1, i64::MIN) {
            Some(Value::List(list)) => list.len(),
            _ => 0,
        };
        let next = core.blocked.next_waiter(key, exhausted.clone(), list_len);
        let Some((lane, id)) = next.map(|(lane, id)| (lane.clone(), id)) else { break };
        let is_crowded = core.clients.claims > claims_max && is_half_full(core);
        let has_left = match lane {
            _ if !is_due(&lane) => false,
            Demand::Stream if is_crowded => {
                core.blocked.deferred.insert(key.clone());
                core.blocked.deferred_claims = claims_max - WOKEN_BYTES_MIN / 2;
                false
            }
            // It writes, so its retry needs the checks of a write.
            Demand::Group(..) if is_crowded && is_nearly_full(core) => suspend(core, id),
            _ => serve(core, id, &lane, key),
        };
        core.count_client(id);
        if !has_left {
            exhausted = Some(lane);
        }
    }
}

/// Suspended readers wait for a tick, so they get more room than deferred ones.
fn is_nearly_full(core: &Core) -> bool {
    core.memory.client_bytes_max.is_some_and(|max| core.clients.claims > max - max / 4)
}

/// Whether the replies that readers were deferred for have left.
pub(crate) fn has_room_for_deferred(core: &Core) -> bool {
    !core.blocked.deferred.is_empty()
        && (core.clients.claims <= core.blocked.deferred_claims || !is_half_full(core))
}

/// Serves some deferred readers, and no others, because writes may be paused by now.
pub(crate) fn serve_deferred(core: &mut Core) {
    let claims_max = core.clients.claims + WOKEN_BYTES_MIN;
    for key in std::mem::take(&mut core.blocked.deferred) {
        serve_lanes(core, &key, claims_max, |lane| *lane == Demand::Stream);
        // The first writer may defer them again, so each must get to be the first.
        if !core.blocked.deferred.contains(&key) && !core.paused.is_empty() {
            core.paused.rotate_left(1);
        }
    }
}

pub(crate) fn has_retries(core: &Core) -> bool {
    !core.blocked.claimers.is_empty() || !core.blocked.suspended.is_empty()
}

/// Retries the clients in XREADGROUP CLAIM, because pending entries may have become idle, and the
/// suspended ones. No admitted write precedes this one, so whatever stops writes must stop it too.
pub(crate) fn retry_claimers(core: &mut Core) {
    if !has_retries(core)
        || core.pauses.writes_paused(core.now_ms)
        || core.replication.is_replica()
        || core.durability.is_blocked()
        || replication::refuse_write(core).or_else(|| persistence::refuse_write(core)).is_some()
    {
        return;
    }
    for id in &core.blocked.claimers | &core.blocked.suspended {
        let client = core.clients.get(id).filter(|client| !relayed::is_in_doubt(core, client));
        let Some(blocked) = client.and_then(|client| client.blocked.as_ref()) else {
            continue;
        };
        let (db, command, keys, args) =
            (blocked.db, blocked.command, blocked.block.keys.clone(), blocked.args.clone());
        let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
        if !backpressure::must_wait(core, id, command, &args) {
            if core.blocked.suspended.remove(&id)
                && let Some(blocked) = core.clients.get(id).and_then(|one| one.blocked.as_ref())
            {
                core.blocked.add_command(id, blocked);
            }
            keys.iter().for_each(|key| core.blocked.touched(db, key));
        }
    }
    serve_touched(core);
}

/// Offers a key to the first client of a lane. True when the client has left the lane.
fn serve(core: &mut Core, id: ClientId, lane: &Demand, (db, key): &(usize, Vec<u8>)) -> bool {
    // An expired key counts as absent, and is left for a command or the expiry cycle to delete.
    let is_live =
        core.store.expiry_ms(*db, key, i64::MIN).flatten().is_none_or(|at_ms| core.now_ms <= at_ms);
    let value = core.store.get_quietly(*db, key, i64::MIN).filter(|_| is_live);
    let is_absent = value.is_none();
    // If run for an empty key, a command could pop from another of its keys, out of turn.
    let is_worth_running = match lane {
        Demand::List => matches!(value, Some(Value::List(_))),
        Demand::SortedSet => matches!(value, Some(Value::SortedSet(_))),
        Demand::Stream | Demand::Group(..) => true,
    };
    if !is_worth_running {
        return false;
    }
    let Some(client) = core.clients.get(id) else { return false };
    // An element that it popped would be lost with its connection.
    if client.close_now {
        forget(core, id);
        return true;
    }
    if relayed::is_in_doubt(core, client) {
        return suspend(core, id);
    }
    if is_absent && let Some(error) = redirection_of_migrated(core, id, key) {
        return unblock(core, id, Some(&error));
    }
    if blocking::wake(core, id) { run_again(core, id) } else { suspend(core, id) }
}

/// Takes a client out of its lanes until [`retry_claimers`]. True if it was blocked.
fn suspend(core: &mut Core, id: ClientId) -> bool {
    let blocked = core.clients.get(id).and_then(|client| client.blocked.as_ref());
    blocked.map(|blocked| core.blocked.suspend(id, blocked)).is_some()
}

/// The redirect for a blocked client whose key has just left a MIGRATING slot.
fn redirection_of_migrated(core: &Core, id: ClientId, key: &[u8]) -> Option<CommandError> {
    if !core.is_cluster() || core.routing.migrating_to(key_slot(key)).is_none() {
        return None;
    }
    let blocked = core.clients.get(id)?.blocked.as_ref()?;
    let is_here = |key: &Vec<u8>| {
        core.store.entry_bytes(blocked.db, key).is_some()
            || core.migrations.locks.is_suspect(blocked.db, key)
    };
    let presence = match blocked.block.keys.as_slice() {
        [_] if core.migrations.locks.is_suspect(blocked.db, key) => Presence::All,
        keys if keys.iter().any(is_here) => Presence::Some,
        _ => Presence::None,
    };
    redirection(core, id, presence)
}

/// The error for a blocked client that this node cannot serve, given which of its keys are here.
fn redirection(core: &Core, id: ClientId, presence: Presence) -> Option<CommandError> {
    let client = core.clients.get(id)?;
    let blocked = client.blocked.as_ref()?;
    let slot = key_slot(blocked.block.keys.first()?);
    let access = Access {
        // Without ASKING it would not have begun to wait for a slot that is being imported.
        asking: true,
        readonly_client: client.readonly,
        write: blocked.command.is_write(),
        ..Access::default()
    };
    let route = if core.routing.ok {
        core.routing.route(slot, access, || presence)
    } else {
        // Even where reads are allowed: the write that it waits for is not.
        Route::Down(Down::Cluster)
    };
    route.error(slot, client.door()).map(CommandError::text)
}

/// After a routing change, redirects clients blocked on a moved slot, which would wait forever.
pub(crate) fn redirect_blocked(core: &mut Core) {
    let redirected = |id| Some((id, redirection(core, id, Presence::All)?));
    let astray: Vec<_> = core.blocked.clients().filter_map(redirected).collect();
    for (id, error) in astray {
        unblock(core, id, Some(&error));
    }
}

/// Like [`serve_touched`], from within the batch of a client whose reply buffer is taken out. The
/// buffer is put back meanwhile, because that client may itself be served. Returns true if there
/// was something to serve.
pub(super) fn serve_touched_within(core: &mut Core, id: ClientId, reply: &mut ReplyBuf) -> bool {
    // Keys that a script touches are served only after the script ends.
    if !core.blocked.has_touched() || core.scripts.running.is_some() {
        return false;
    }
    close_reply(core, id, std::mem::take(reply));
    let executing = core.executing.id.take();
    serve_touched(core);
    core.executing.id = executing;
    *reply = open_reply(core, id);
    true
}

/// True when the client waits no longer.
fn run_again(core: &mut Core, id: ClientId) -> bool {
    #[cfg(test)]
    tests::RERUNS.set(tests::RERUNS.get() + 1);
    let Some(client) = core.clients.get_mut(id) else { return false };
    let Some(blocked) = client.blocked.take() else { return false };
    let args: Vec<&[u8]> = blocked.args.iter().map(Vec::as_slice).collect();
    let (db, command) = (blocked.db, blocked.command);
    core.current_slot =
        if core.is_cluster() { super::checks::first_slot(command, &args) } else { None };
    // Its permissions may have been revoked while it was blocked.
    if let Err(denied) = acl::check(core, id, command, &args, "toplevel") {
        let error = acl::refusal_for(core, id, denied, command, "NOPERM");
        if let Some(client) = core.clients.get_mut(id) {
            client.blocked = Some(blocked);
        }
        return unblock(core, id, Some(&error));
    }
    let mut reply = open_reply(core, id);
    let mark = reply.mark();
    let call = Call { id, db, command, origin: Origin::Client, in_exec: false, woken: true };
    let executing = core.executing.id.replace(id);
    let outcome = run(core, call, &args, &mut reply);
    core.executing.id = executing;
    drop_unanswered(core, id, mark, &mut reply);
    reply.raw(&std::mem::take(&mut core.executing.pushed));
    core.end_unit();
    close_reply(core, id, reply);
    if let Outcome::Block(_) | Outcome::BlockAs(..) = outcome {
        // It keeps its position in the queues.
        if let Some(client) = core.clients.get_mut(id) {
            client.blocked = Some(blocked);
        }
        return false;
    }
    if let Some(client) = core.clients.get_mut(id) {
        client.commands += 1;
    }
    blocking::on_unblock(&mut core.clients, id);
    core.blocked.remove(id, db, &blocked.block.keys, blocked.block.deadline_ms);
    core.to_resume.push(id);
    true
}

/// Sends the timeout reply to blocked clients whose deadline has passed.
pub(crate) fn expire_blocked(core: &mut Core) {
    while let Some(id) = core.blocked.next_expired(core.now_ms) {
        // A reader from `$` would miss the entry that it was deferred for.
        if let Some(blocked) = core.clients.get_mut(id).and_then(|client| client.blocked.as_mut())
            && core.blocked.extend_if_deferred(id, blocked, core.now_ms + EXTENSION_MS)
        {
            continue;
        }
        if !unblock(core, id, None) {
            return;
        }
    }
}

/// Number of clients whose command waits for keys, replicas or files.
pub(crate) fn count_waiting(core: &Core) -> usize {
    core.blocked.len() + core.replication.waits.count()
}

/// Unblocks a client with an error, or as if it had timed out. Returns false if it was not blocked.
pub(crate) fn unblock(core: &mut Core, id: ClientId, error: Option<&CommandError>) -> bool {
    if error.is_some_and(|error| ending::instead_of(core, id, error)) {
        return true;
    }
    let Some(client) = core.clients.get_mut(id) else { return false };
    let Some(blocked) = client.blocked.take() else { return false };
    client.commands += 1;
    core.blocked.remove(id, blocked.db, &blocked.block.keys, blocked.block.deadline_ms);
    blocking::on_unblock(&mut core.clients, id);
    let mut reply = open_reply(core, id);
    let mark = reply.mark();
    let count = core.observed.of(blocked.command);
    if error.is_some_and(|error| error.kind() == ReplyKind::Forbidden) {
        count.rejected += 1;
    } else {
        count.calls += 1;
        count.failed += u64::from(error.is_some());
    }
    core.shared.stats.commands.add(1);
    match error {
        Some(error) => {
            reply.error(error.as_str());
            core.shared.stats.error_replies.add(1);
            core.observed.error(error.as_str());
        }
        None => write_timeout_reply(blocked.block.timeout_reply, &mut reply),
    }
    drop_unanswered(core, id, mark, &mut reply);
    close_reply(core, id, reply);
    core.to_resume.push(id);
    true
}

/// Discards the reply if the client blocked while its replies were off (CLIENT REPLY).
fn drop_unanswered(core: &Core, id: ClientId, mark: Mark, reply: &mut ReplyBuf) {
    if core.clients.get(id).is_some_and(|client| client.waits_unanswered) {
        reply.truncate(mark);
    }
}

/// Removes a disconnecting client from the queues that it is blocked in.
pub(crate) fn forget(core: &mut Core, id: ClientId) {
    if let Some(blocked) = core.clients.get_mut(id).and_then(|client| client.blocked.take()) {
        core.blocked.remove(id, blocked.db, &blocked.block.keys, blocked.block.deadline_ms);
    }
}

#[cfg(test)]
mod tests;
