//! Which commands run, wait or are refused in durable mode.

use holdfast_wire::slot::{Slot, key_slot};

use super::dependencies;
use crate::engine::clients::ClientId;
use crate::engine::core::Core;
use crate::engine::dispatch::keys;
use crate::engine::dispatch::spec::{Command, Flags};
use crate::engine::migration;
use crate::engine::persistence::held_output;

/// How long commands wait for the outcome of a migration, which only its target shard can give.
const HANDOFF_MS_MAX: u64 = 5000;

/// What happens to a command.
pub(crate) enum Verdict {
    Run,
    Wait,
    Refuse(&'static str),
}

/// The error of a primary that cannot commit.
pub(super) fn failure(core: &Core) -> &'static str {
    if !core.durability.may_serve {
        "CLUSTERDOWN This primary cannot confirm that it has every acknowledged write"
    } else if held_output::is_stalled(core) {
        "MISCONF The disk of this primary is not responding"
    } else {
        "NOREPLICAS Not enough in-sync copies to commit; see holdfast-min-copies"
    }
}

/// False if [`admit`] would let every command run.
#[inline]
pub(crate) fn is_needed(core: &Core) -> bool {
    core.durability.applies() || core.durability.has_lost_tail
}

/// Decides on a request with these flags, and notes which writes its reply could expose. In
/// standalone mode it also finds the slot.
pub(crate) fn admit(
    core: &mut Core,
    id: ClientId,
    (command, flags): (&'static Command, Flags),
    args: &[&[u8]],
    slot: &mut Option<Slot>,
) -> Verdict {
    let name = (command.container, command.name);
    let may_write = flags.has(Flags::WRITE) || flags.has(Flags::MAY_REPLICATE);
    let has_other_keys =
        ["eval", "fcall", "exec", "sort", "clusterscan"].iter().any(|it| name.1.starts_with(it));
    let uses_data = may_write
        || has_other_keys
        || flags.has(Flags::READONLY)
        || !command.keys.is_empty() && !flags.has(Flags::PUBSUB)
        || matches!(
            name,
            ("function", "list" | "dump") | ("cluster", "countkeysinslot" | "getkeysinslot")
        );
    if !uses_data || !core.durability.applies() && flags.has(Flags::PUBSUB) {
        return Verdict::Run;
    }
    if let Some(error) = refusal(core, id, command, args) {
        return Verdict::Refuse(error);
    }
    if slot.is_none() && command.has_one_key() && !has_other_keys {
        *slot = command.first_key().and_then(|at| args.get(at)).map(|key| key_slot(key));
    }
    let used =
        slot.or_else(|| dependencies::newest_slot(core, command, args)).filter(|_| !has_other_keys);
    let is_blocked = core.durability.is_blocked();
    let needs_commit = may_write || dependencies::last_write(core, used) > core.released_turn();
    // A key counts as expired only when its deletion is committed.
    let cannot_delete = is_blocked || core.pauses.writes_paused(core.now_ms);
    if !core.durability.may_serve
        || is_blocked && needs_commit
        || cannot_delete && has_expired_key(core, id, command, args)
    {
        return if core.durability.is_failing {
            Verdict::Refuse(failure(core))
        } else {
            Verdict::Wait
        };
    }
    dependencies::note_use(core, used);
    Verdict::Run
}

fn refusal(
    core: &Core,
    id: ClientId,
    command: &'static Command,
    args: &[&[u8]],
) -> Option<&'static str> {
    let is_overdue = |since: u64| core.shared.clock.now_ms() - since >= HANDOFF_MS_MAX;
    let is_debugged = command.name.starts_with("eval") && core.clients.get(id)?.debugs;
    if core.durability.has_lost_tail {
        Some("MASTERDOWN This node was replaced as the primary, and is not in sync yet")
    } else if command.name == "migrate" || is_debugged {
        Some("ERR MIGRATE and the script debugger are not available in durable mode")
    } else if core.durability.closed_since_ms.is_some_and(is_overdue)
        && migration::must_wait(core, id, command, args)
    {
        Some("TRYAGAIN The target shard of a slot migration has not reported the outcome")
    } else {
        None
    }
}

fn has_expired_key(core: &mut Core, id: ClientId, command: &Command, args: &[&[u8]]) -> bool {
    let (db, mut has) = (core.clients.get(id).map_or(0, |client| client.db), false);
    keys::visit(command, args, |at, _| {
        let expiry_ms = args.get(at).and_then(|key| core.store.expiry_ms(db, key, i64::MIN)?);
        has |= expiry_ms.is_some_and(|at_ms| at_ms < core.now_ms);
    });
    has
}
