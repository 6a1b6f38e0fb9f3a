//! Delays commands to keep memory bounded and to protect keys that are being migrated.
//!
//! ```text
//!   condition                                  who waits
//!   a key is being migrated                    its writers
//!   a snapshot retains too many old values     writers that would add more
//!   eviction frees nothing because of that     commands that need memory, while it is short
//!   too many effects await the disk            writers
//!   the AOF's first base is being written      writers that need durability
//!   a large string is shared with readers      writers that would have to copy it
//!   too many vectors await a search graph      writers of the keys of its index
//!   readers of a stream are deferred           writers of its entries
//!   a host name is being resolved              CONFIG SET that would listen on it
//! ```
//!
//! The client waits, but the thread never does. The event loop retries on each turn, and whatever
//! ends a condition (the encoder, the disk, a timer) triggers a turn. A replica delays its
//! primary's stream by not reading it.

use super::carried::Copies;
use super::keys;
use super::spec::{Command, Flags, KeyUse};
use crate::engine::clients::ClientId;
use crate::engine::clients::listeners::awaits_lookup;
use crate::engine::core::Core;
use crate::engine::keyspace::memory::{account, relief, retained};
use crate::engine::{migration, persistence};

/// The writes of a stream's consumers, which leave its entries as they are.
const CONSUMES: [&str; 5] = ["xreadgroup", "xack", "xnack", "xclaim", "xautoclaim"];

/// True when the command must be tried again later.
pub(crate) fn must_wait(
    core: &Core,
    id: ClientId,
    command: &'static Command,
    args: &[&[u8]],
) -> bool {
    migration::must_wait(core, id, command, args)
        || must_not_add(core, id, command, args)
        || needs_lookup(core, id, command, args)
}

fn needs_lookup(core: &Core, id: ClientId, command: &Command, args: &[&[u8]]) -> bool {
    match core.clients.get(id).and_then(|client| client.multi.as_ref()) {
        Some(multi) if command.name == "exec" => {
            multi.queued.iter().any(|(command, args)| awaits_lookup(core, command, args))
        }
        Some(_) => false,
        None => awaits_lookup(core, command, args),
    }
}

/// True when the stream of the primary must not be applied for now.
pub(crate) fn must_stream_wait(core: &Core) -> bool {
    persistence::is_backlogged(core) || retained::is_crowded(core) || relief::holds_stream(core)
}

/// The same for the stream's next request, which has been read already.
#[inline]
pub(crate) fn must_replay_wait(core: &mut Core, id: ClientId, args: &[&[u8]]) -> bool {
    core.store.has_snapshots() && lacks_room_to_replay(core, id, args) || relief::holds_stream(core)
}

fn lacks_room_to_replay(core: &mut Core, id: ClientId, args: &[&[u8]]) -> bool {
    let Some(client) = core.clients.get(id) else { return false };
    let mut copies = Copies::from_database(client.db);
    match (&client.multi, args) {
        (Some(multi), [name]) if name.eq_ignore_ascii_case(b"exec") => {
            for (_, args) in &multi.queued {
                copies.add_request(core, &args.iter().map(Vec::as_slice).collect::<Vec<_>>());
            }
        }
        (Some(_), _) => {}
        (None, _) => copies.add_request(core, args),
    }
    lacks_room(core, &copies)
}

/// Like [`must_replay_wait`], for a batch of a slot migration or of the agent.
pub(super) fn must_batch_wait(
    core: &mut Core,
    db: usize,
    command: &Command,
    args: &[&[u8]],
) -> bool {
    let (db, start) = match (command.container, command.name) {
        ("holdfast", "feed") => (db, None),
        ("holdfast", "load") => (db, core.migrations.bootstrap.as_ref().map(|load| &load.input)),
        ("holdfast", "apply") => (0, core.replication.standby.staged.as_ref().map(|it| &it.1)),
        _ => return false,
    };
    let mut copies = Copies::from_database(db);
    if let Some(rest) = args.last().filter(|_| core.store.has_snapshots()) {
        copies.add_batch(core, start.map_or(&[], Vec::as_slice), rest);
    }
    lacks_room(core, &copies) || relief::holds_stream(core)
}

fn lacks_room(core: &mut Core, copies: &Copies) -> bool {
    let keys: Vec<_> = copies.keys.iter().map(|(db, key)| (*db, key.as_slice())).collect();
    retained::lacks_room_for_copies(core, &keys)
}

fn must_not_add(core: &Core, id: ClientId, command: &'static Command, args: &[&[u8]]) -> bool {
    let backlogged = persistence::holds_writers(core);
    let is_indexing = core.search.holds_writers();
    let is_retaining = backlogged || is_indexing || retained::holds_writers(core);
    if !is_retaining && core.blocked.deferred.is_empty() {
        return false;
    }
    let Some(client) = core.clients.get(id) else { return false };
    let is_crowded = retained::is_crowded(core);
    let is_short = (is_crowded && core.memory.is_held_up) || retained::is_overdrawn(core, 0);
    let is_retained = |key: &[u8]| {
        core.store.is_lent(client.db, key) || (is_crowded && core.store.is_unsaved(client.db, key))
    };
    let retains_more = |key: &&[u8]| match core.store.peek_object(client.db, key, core.now_ms) {
        Some(object) if object.linked_keys().into_iter().any(is_retained) => true,
        _ => is_retained(key),
    };
    let is_deferred =
        |key: &[u8]| core.blocked.deferred.iter().any(|it| it.0 == client.db && it.1 == key);
    let adds = |command: &Command, args: &[&[u8]]| {
        if !command.is_write() && !runs_a_script(command) {
            return false;
        }
        let needs_memory = command.flags.has(Flags::DENYOOM) || runs_a_script(command);
        // A standby's batch names no keys, so it waits like the stream of a replica.
        let is_batch = command.container == "holdfast" && command.name == "apply";
        let mut hit = backlogged || (is_short && needs_memory) || (is_crowded && is_batch);
        let is_held = |key: &&[u8]| {
            is_retaining && retains_more(key)
                || is_indexing && needs_memory && core.search.holds(client.db, key)
                || is_deferred(key) && !CONSUMES.contains(&command.name)
        };
        keys::visit(command, args, |at, _| hit |= args.get(at).is_some_and(is_held));
        hit
    };
    match &client.multi {
        Some(multi) if command.name == "exec" => multi.queued.iter().any(|(command, args)| {
            adds(command, &args.iter().map(Vec::as_slice).collect::<Vec<_>>())
        }),
        // A command that is only being queued writes nothing yet.
        Some(_) => false,
        None => adds(command, args),
    }
}

/// The key of a string that the command changes in place.
#[inline]
pub(super) fn changed_string<'a>(command: &Command, args: &[&'a [u8]]) -> Option<&'a [u8]> {
    let changes_in_place = match command.name {
        "append" | "setrange" | "setbit" => true,
        "bitfield" => {
            let mut writes = false;
            keys::visit(command, args, |_, usage| writes = usage == KeyUse::ReadWrite);
            writes
        }
        _ => false,
    };
    args.get(1).copied().filter(|_| changes_in_place)
}

/// True if a command would first have to copy a large shared string. The copy is then made
/// incrementally while the command waits. Scripts and transactions copy it all at once.
pub(crate) fn must_copy(core: &mut Core, db: usize, command: &Command, args: &[&[u8]]) -> bool {
    let Some(key) = changed_string(command, args) else { return false };
    // Without memory for the copy, the command goes on and is refused.
    retained::lacks_room_for_copies(core, &[(db, key)])
        || core.store.bytes_to_copy(db, key).is_some_and(account::has_room_for)
            && core.store.must_copy(db, key)
}

/// Whether the command runs a script that may write its declared keys.
pub(crate) fn runs_a_script(command: &Command) -> bool {
    matches!(command.name, "eval" | "evalsha" | "fcall")
}

#[cfg(test)]
mod tests {
    use crate::engine::core::tests::{connect, core, say};
    use holdfast_store::{SnapshotFilter, StringValue};

    #[test]
    fn who_changes_a_large_string_waits_while_it_is_copied_for_those_who_read_it() {
        let mut core = core();
        let (id, _other) = connect(&mut core);
        let large = StringValue::raw(vec![b'x'; 10 << 20]);
        let reader = large.clone();
        core.store.insert(0, b"k", large.into(), None, core.now_ms);
        for has_snapshot in [false, true] {
            core.store.copy_on(4 << 20, core.now_ms);
            if has_snapshot {
                core.store.begin_cut(SnapshotFilter::All);
            }
            say(&mut core, id, &["APPEND", "k", "y"]);
            assert!(core.clients.get(id).unwrap().paused);
            while std::mem::take(&mut core.clients.get_mut(id).unwrap().paused) {
                core.store.copy_on(4 << 20, core.now_ms);
                crate::engine::dispatch::go_on(&mut core, id);
            }
            assert_eq!(core.clients.get(id).unwrap().output.len(), ":10485761\r\n".len());
            core.clients.get_mut(id).unwrap().output.clear();
        }
        assert_eq!(reader.len(), 10 << 20);
    }
}
