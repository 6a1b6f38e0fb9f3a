//! Dispatches the requests of the replication stream, the append-only file and slot imports.
//!
//! They skip admission, except that an import is subject to its connection's ACL. Nobody reads
//! their replies, so a failure is returned to the caller.

use holdfast_wire::resp::ReplyBuf;
use holdfast_wire::slot::{Slot, SlotSet};

use super::context::Origin;
use super::spec::{Command, Group};
use super::{Call, checks, queue, run};
use crate::config::Name;
use crate::engine::clients::ClientId;
use crate::engine::core::Core;
use crate::engine::keyspace::memory::resident;
use crate::engine::{acl, shutdown};
use crate::messages::reply::CommandError;

/// Runs a request of the primary's stream, and returns the slot of its keys. After an error, the
/// stream must not be applied any further.
pub(crate) fn replay(core: &mut Core, args: &[&[u8]]) -> Result<Option<Slot>, CommandError> {
    replay_with(core, core.primary_client, Origin::Primary, args, |_, _| true).or_else(|error| {
        let name = args.first().copied().unwrap_or_default();
        tracing::warn!(
            "== CRITICAL == This replica is sending an error to its master: '{}' after \
             processing the command '{}'",
            error.as_str(),
            name.escape_ascii()
        );
        core.shared.stats.stream_errors.add(1);
        let is_read_only = core.config.yes(Name::ReplicaReadOnly);
        if is_read_only && core.config.text(Name::PropagationErrorBehavior) != "ignore" {
            tracing::error!("Exiting, as configured by `propagation-error-behavior`.");
            shutdown::give_way(core);
        }
        // A writable replica's own writes may conflict with the primary's.
        let is_fatal = is_read_only || is_unsupported(name, &error);
        if is_fatal && may_change_data(args) { Err(error) } else { Ok(None) }
    })
}

/// Whether a request starts with these words.
fn starts_with(args: &[&[u8]], line: &str) -> bool {
    let mut args = args.iter();
    line.split(' ')
        .all(|keyword| args.next().is_some_and(|arg| arg.eq_ignore_ascii_case(keyword.as_bytes())))
}

/// False for the requests of a stream whose failure a full sync would not repair.
fn may_change_data(args: &[&[u8]]) -> bool {
    !["script", "replconf", "cluster setslot"].iter().any(|argv| starts_with(args, argv))
}

/// Whether a request failed because this node lacks something, and not because of its data.
fn is_unsupported(name: &[u8], error: &CommandError) -> bool {
    error.kind().is_unsupported()
        || name.eq_ignore_ascii_case(b"function")
        || name.eq_ignore_ascii_case(b"exec")
}

/// Records that a command failed inside a replayed transaction, whose EXEC still succeeds. Files of
/// other servers may have commands that failed there too, so loading tolerates conflicts.
#[cold]
pub(super) fn note_nested_failure(core: &mut Core, call: Call, error: &CommandError) {
    let is_strict = call.origin == Origin::Primary && core.config.yes(Name::ReplicaReadOnly);
    let is_fatal = is_strict || is_unsupported(call.command.container.as_bytes(), error);
    // A script may expect the error.
    if is_fatal && core.scripts.running.is_none() {
        core.replication.nested_failure.get_or_insert_with(|| error.clone());
    }
}

/// Runs a request of the append-only file; an error means that the file holds what this node
/// cannot run.
pub(crate) fn replay_checked(
    core: &mut Core,
    id: ClientId,
    args: &[&[u8]],
) -> Result<(), CommandError> {
    replay_with(core, id, Origin::Load, args, |_, _| true).map(|_| ())
}

/// Runs a request of a slot import. Returns the slot of its keys.
pub(crate) fn replay_imported(
    core: &mut Core,
    id: ClientId,
    slots: &SlotSet,
    args: &[&[u8]],
) -> Result<Option<Slot>, CommandError> {
    replay_with(core, id, Origin::Load, args, |command, slot| match slot {
        Some(slot) => slots.contains(slot),
        None => command.name == "select",
    })
}

/// Checks a request inside HOLDFAST LOAD or FEED. No stream has the commands that are refused here,
/// and they would act beyond their keys without the checks that a client's request gets.
fn check_carried(
    core: &mut Core,
    id: ClientId,
    command: &Command,
    args: &[&[u8]],
) -> Result<(), CommandError> {
    let runs_script = command.group == Group::Scripting && command.container.is_empty();
    if runs_script || command.container == "debug" || command.name == "migrate" {
        return Err(CommandError::new("ERR the command is not allowed in an import"));
    }
    acl::check_carried(core, id, command, args)
}

/// Runs a request if `admits` accepts its command and the slot of its first key.
pub(crate) fn replay_with(
    core: &mut Core,
    id: ClientId,
    origin: Origin,
    args: &[&[u8]],
    admits: impl FnOnce(&Command, Option<Slot>) -> bool,
) -> Result<Option<Slot>, CommandError> {
    // A primary that is not Holdfast sends renamed commands as its clients spelled them.
    let translated = core.config.renamed.translated(args).unwrap_or_default();
    let args = translated.as_deref().unwrap_or(args);
    let command = match checks::find(core.commands, args) {
        // Valkey's record of a slot import. The keys come as ordinary commands.
        Err(_) if starts_with(args, "cluster syncslots") => return Ok(None),
        found => found?,
    };
    let slot = match command.first_key().and_then(|at| args.get(at)) {
        Some(key) if command.is_plain => core.store.attend(key),
        _ if core.is_cluster() => checks::first_slot(command, args),
        _ => None,
    };
    if !admits(command, slot) {
        return Err(CommandError::new(
            "ERR the command does not belong to the slots being imported",
        ));
    }
    if origin == Origin::Load && id != core.loader_client {
        check_carried(core, id, command, args)?;
    }
    let in_multi = core.clients.get(id).is_some_and(|client| client.multi.is_some());
    if in_multi && !checks::ends_queueing(command) {
        queue(core, id, command, command.flags, args);
        return Ok(slot);
    }
    let db = core.clients.get(id).map_or(0, |client| client.db);
    let mut reply = ReplyBuf::default();
    core.current_slot = slot;
    core.replication.nested_failure = None;
    run(core, Call { id, db, command, origin, in_exec: false, woken: false }, args, &mut reply);
    core.end_unit();
    resident::after_replay(core);
    core.replication.has_missed =
        matches!(reply.as_bytes(), b"$-1\r\n" | b":0\r\n" | b"*0\r\n" | b"$2\r\n[]\r\n");
    match reply.as_bytes() {
        [b'-', text @ ..] => {
            let text = String::from_utf8_lossy(text);
            Err(CommandError::text(text.trim_end()))
        }
        _ => core.replication.nested_failure.take().map_or(Ok(slot), Err),
    }
}
