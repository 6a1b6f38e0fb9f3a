//! Finds a request's keys while their slot moves key by key, in whichever database they are.
//!
//! A key can be on the source in one database and on the target in another. So each key is looked
//! up in the database that is selected when its command runs, and a command that joins two
//! databases waits until the slot is whole.

use holdfast_cluster::Presence;
use holdfast_store::number::parse_i64;

use super::keys;
use super::spec::Command;
use crate::engine::clients::ClientId;
use crate::engine::core::Core;

/// The database that a SELECT names.
pub(super) fn selected_by(command: &Command, args: &[&[u8]]) -> Option<usize> {
    args.get(1).filter(|_| command.name == "select").and_then(|arg| number(arg))
}

fn number(arg: &[u8]) -> Option<usize> {
    usize::try_from(parse_i64(arg)?).ok()
}

/// True for MOVE and COPY from `db` into another database that exists.
pub(super) fn joins_databases(core: &Core, db: usize, command: &Command, args: &[&[u8]]) -> bool {
    let is_other = |arg: &&[u8]| {
        number(arg).is_some_and(|other| other != db && other < core.config.databases())
    };
    match command.name {
        "move" => args.iter().skip(2).any(is_other),
        "copy" => args.iter().skip(3).any(is_other),
        _ => false,
    }
}

/// Visits a request, or the commands of the transaction that it executes, each with its database.
pub(crate) fn visit(
    core: &Core,
    id: ClientId,
    (command, args): (&Command, &[&[u8]]),
    mut each: impl FnMut(usize, &Command, &[&[u8]]),
) {
    let Some(client) = core.clients.get(id) else { return };
    let mut db = client.db;
    match client.multi.as_ref().filter(|_| command.name == "exec") {
        None => each(db, command, args),
        Some(multi) => {
            for (command, args) in &multi.queued {
                let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
                each(db, command, &args);
                // A SELECT that fails leaves the database as it is.
                let selected = selected_by(command, &args);
                db = selected.filter(|db| *db < core.config.databases()).unwrap_or(db);
            }
        }
    }
}

/// True if the request must be refused while its slot is open.
pub(super) fn needs_whole_slot(core: &Core, id: ClientId, request: (&Command, &[&[u8]])) -> bool {
    let mut found = false;
    visit(core, id, request, |db, command, args| found |= joins_databases(core, db, command, args));
    found
}

/// Which of the request's keys this node serves.
pub(super) fn presence(core: &mut Core, id: ClientId, request: (&Command, &[&[u8]])) -> Presence {
    let mut all = Vec::new();
    visit(core, id, request, |db, command, args| {
        keys::visit(command, args, |at, _| all.extend(args.get(at).map(|key| (db, key.to_vec()))));
    });
    let is_here = |(db, key): &&(usize, Vec<u8>)| {
        core.store.contains(*db, key, core.now_ms) || core.migrations.locks.is_suspect(*db, key)
    };
    match all.iter().filter(is_here).count() {
        0 => Presence::None,
        here if here == all.len() => Presence::All,
        _ => Presence::Some,
    }
}
