//! Dispatches a command called by a script.
//!
//! It joins the script's unit of work, so all its effects enter the log as one transaction and the
//! script itself is never logged. The checks, their order and their error texts match Valkey.

use holdfast_cluster::{Access, Down, Presence, Route};
use holdfast_wire::resp::ReplyBuf;
use holdfast_wire::slot::{Slot, key_slot};

use super::context::{Origin, Outcome};
use super::spec::{Command, Flags};
use super::{Call, exhaustion, keys, large_unit, open_slot, reserve, run, write_timeout_reply};
use crate::engine::clients::ClientId;
use crate::engine::core::Core;
use crate::engine::gateway::admission::{check_in_script, with_remedy};
use crate::engine::keyspace::memory::account;
use crate::engine::replication::receive::memory_limit;
use crate::engine::standalone;
use crate::engine::{acl, persistence, replication};
use crate::messages::reply::CommandError;

/// The restrictions on the commands of one script run, and the state that they have built up.
#[derive(Debug, Clone)]
pub(crate) struct Rules {
    /// The client that runs the script.
    pub client: ClientId,
    /// Where the script's own command came from.
    pub origin: Origin,
    /// Nothing may be written.
    pub read_only: bool,
    /// Commands that need memory may run even when out of memory.
    pub allow_oom: bool,
    /// Keys of several slots may be touched.
    pub cross_slots: bool,
    /// The slot of the declared keys, else of the first key that was touched.
    pub slot: Option<Slot>,
    /// The client's request was admitted for this slot.
    pub admitted: Option<Slot>,
    /// A command that may write has run.
    pub wrote: bool,
    /// Effects are kept for the log.
    pub replicates: bool,
}

const UNKNOWN: CommandError = CommandError::new("ERR Unknown command called from script");
const ARITY: CommandError =
    CommandError::new("ERR Wrong number of args calling command from script");
const NOT_FROM_SCRIPT: CommandError =
    CommandError::new("ERR This Redis command is not allowed from script");
const READ_ONLY: CommandError =
    CommandError::new("ERR Write commands are not allowed from read-only scripts.");
const NOT_LOCAL: CommandError =
    CommandError::new("ERR Script attempted to access a non local key in a cluster node");
const BEING_TRANSFERRED: CommandError =
    CommandError::new("TRYAGAIN The slot of a key is being transferred to another node");
const CROSS_SLOTS: CommandError =
    CommandError::new("ERR Script attempted to access keys that do not hash to the same slot");
const AT_MEMORY_LIMIT: CommandError = CommandError::new(
    "OOM The script's writes have reached the memory limit of the node. Write less in one script.",
);

fn find(core: &Core, args: &[&[u8]]) -> Result<&'static Command, CommandError> {
    let command = core.commands.find_request(args).ok_or(UNKNOWN)?;
    if command.arity_fits(args.len()) { Ok(command) } else { Err(ARITY) }
}

/// Runs a command for a script. A refusal is returned as an error, with no reply written. An error
/// from the command itself is written to the reply.
pub(crate) fn call(
    core: &mut Core,
    rules: &mut Rules,
    args: &[&[u8]],
    reply: &mut ReplyBuf,
) -> Result<(), CommandError> {
    let translated = core.config.renamed.translated(args).map_err(|_| UNKNOWN)?;
    let args = translated.as_deref().unwrap_or(args);
    let result = call_found(core, rules, args, reply);
    if let (Err(_), Some(command)) = (&result, core.commands.find_request(args)) {
        core.observed.of(command).rejected += 1;
    }
    result
}

fn call_found(
    core: &mut Core,
    rules: &mut Rules,
    args: &[&[u8]],
    reply: &mut ReplyBuf,
) -> Result<(), CommandError> {
    let command = find(core, args)?;
    if command.flags.has(Flags::NOSCRIPT) && !core.scripts.runs_denied_commands {
        return Err(NOT_FROM_SCRIPT);
    }
    let client_asks = rules.origin == Origin::Client;
    if client_asks && let Err(denied) = acl::check(core, rules.client, command, args, "lua") {
        return Err(acl::refusal_for(
            core,
            rules.client,
            denied,
            command,
            "ERR ACL failure in script:",
        ));
    }
    let writes = command.is_write();
    if (writes || command.flags.has(Flags::MAY_REPLICATE)) && rules.read_only {
        return Err(READ_ONLY);
    }
    if client_asks {
        admit(core, rules, command)?;
        check_in_script(core, rules.client, command, args)?;
    }
    core.current_slot = slot_for(core, rules, command, args)?;
    let id = rules.client;
    let db = core.clients.get(id).map_or(0, |client| client.db);
    if client_asks {
        if writes
            && account::is_exhausted(core)
            && exhaustion::refuses_call(core, db, command, args, rules.wrote)
        {
            return Err(CommandError::OOM);
        }
        reserve::request(core, db, command, args)?;
        reserve::indexing(core, db, command, args)?;
    }
    if writes {
        rules.wrote = true;
        core.scripts.note_write();
    }
    let call = Call { id, db, command, origin: rules.origin, in_exec: true, woken: false };
    let kept = core.unit.mark();
    let outcome = run(core, call, args, reply);
    if let Some(observer) = &mut core.scripts.observer {
        observer(db, args, reply);
    }
    if !rules.replicates {
        core.unit.forget_since(kept);
    }
    if client_asks && (writes || command.flags.has(Flags::MAY_REPLICATE)) {
        large_unit::after_command(core);
    }
    match outcome {
        Outcome::Done => Ok(()),
        Outcome::Block(block) | Outcome::BlockAs(block, _) => {
            write_timeout_reply(block.timeout_reply, reply);
            Ok(())
        }
        Outcome::Promised(_) => {
            core.forget_answers(id);
            Err(NOT_FROM_SCRIPT)
        }
    }
}

/// Refuses the command if the state of replication, the disk or memory forbids it.
fn admit(core: &mut Core, rules: &Rules, command: &Command) -> Result<(), CommandError> {
    if !command.flags.has(Flags::STALE) && memory_limit::refuses_stale_reads(core) {
        return Err(CommandError::new("ERR Can not execute the command on a stale replica"));
    }
    let has_effect = command.is_write() || command.flags.has(Flags::MAY_REPLICATE);
    if core.unit.growth.is_at_limit && has_effect {
        return Err(AT_MEMORY_LIMIT);
    }
    // Nothing else stops a script that has begun to write half-way.
    if rules.wrote {
        return Ok(());
    }
    if command.is_write() {
        if let Some(error) = replication::refuse_write(core) {
            return Err(error);
        }
        if let Some(error) = persistence::refuse_write(core) {
            return Err(error);
        }
    }
    if command.flags.has(Flags::DENYOOM) && !rules.allow_oom && core.memory.is_short {
        return Err(CommandError::OOM);
    }
    Ok(())
}

/// The slot of the command's keys, which must be served here and, unless the script says
/// otherwise, be the one that the script has used before.
fn slot_for(
    core: &mut Core,
    rules: &mut Rules,
    command: &Command,
    args: &[&[u8]],
) -> Result<Option<Slot>, CommandError> {
    if !core.is_cluster() {
        return Ok(None);
    }
    if core.standalone.is_on() {
        // A script without flags may write, although its request was admitted as a read.
        let writes = rules.origin == Origin::Client && command.is_write();
        let refusal = writes.then(|| standalone::refusal(core, rules.client, true));
        return refusal.flatten().map_or(Ok(None), Err);
    }
    let db = core.clients.get(rules.client).map_or(0, |client| client.db);
    if open_slot::selected_by(command, args).is_some_and(|other| other != db) {
        // The admission has found the declared keys in the former database only.
        rules.admitted = None;
    }
    let mut found: Option<Slot> = None;
    let mut crosses = false;
    keys::visit(command, args, |at, _| {
        let Some(key) = args.get(at) else { return };
        let slot = key_slot(key);
        crosses |= *found.get_or_insert(slot) != slot;
    });
    let Some(slot) = found else { return Ok(None) };
    if rules.origin != Origin::Client {
        return Ok(Some(slot));
    }
    if crosses {
        return Err(with_remedy(core, rules.client, CROSS_SLOTS));
    }
    if core.routing.in_motion(slot) && open_slot::joins_databases(core, db, command, args) {
        return Err(BEING_TRANSFERRED);
    }
    if rules.admitted != Some(slot) {
        let mut all: Vec<&[u8]> = Vec::new();
        keys::visit(command, args, |at, _| all.extend(args.get(at)));
        check_served(core, rules.client, slot, command, &all)?;
    }
    if !rules.cross_slots && *rules.slot.get_or_insert(slot) != slot {
        return Err(with_remedy(core, rules.client, CROSS_SLOTS));
    }
    Ok(Some(slot))
}

fn check_served(
    core: &mut Core,
    id: ClientId,
    slot: Slot,
    command: &Command,
    keys: &[&[u8]],
) -> Result<(), CommandError> {
    if core.migrations.exports.closes(slot) {
        // A script cannot wait half-way, and it did not declare this key.
        return Err(BEING_TRANSFERRED);
    }
    let Some(client) = core.clients.get(id) else { return Ok(()) };
    let access = Access {
        asking: false,
        readonly_client: client.readonly,
        write: command.is_write(),
        sharded_pubsub: false,
        multiple_keys: keys.len() > 1,
        migrate: false,
    };
    let (db, now_ms) = (client.db, core.now_ms);
    let routing = std::sync::Arc::clone(&core.routing);
    let presence = || {
        let here = keys.iter().filter(|key| core.store.contains(db, key, now_ms)).count();
        match here {
            0 => Presence::None,
            _ if here == keys.len() => Presence::All,
            _ => Presence::Some,
        }
    };
    match routing.route(slot, access, presence) {
        Route::Here => Ok(()),
        Route::Down(Down::ReadOnly) if access.write => Err(CommandError::new(
            "ERR Script attempted to execute a write command while the cluster is down and \
             readonly",
        )),
        Route::Down(_) => Err(CommandError::new(
            "ERR Script attempted to execute a command while the cluster is down",
        )),
        Route::Moved(_) | Route::Ask(_) | Route::TryAgain => Err(with_remedy(core, id, NOT_LOCAL)),
    }
}
