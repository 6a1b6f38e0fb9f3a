//! What an [exhausted](account::is_exhausted) node refuses, although Redis allows it above
//! `maxmemory`. Deletions and renewals of a TTL still run, also in a plain script.

use super::spec::{Command, Flags};
use crate::engine::core::Core;
use crate::engine::keyspace::memory::account;

/// Commands without `DENYOOM` that can add memory.
const MAY_GROW: &str = "hexpire hexpireat hpexpire hpexpireat hgetex rename renamenx move smove \
    xautoclaim xclaim xnack xcfgset json.numincrby json.nummultby json.numpowby ts.createrule";
/// These add a few bytes to a key that has no TTL yet.
const SETS_TTL: [&str; 5] = ["expire", "expireat", "pexpire", "pexpireat", "getex"];

fn may_grow(command: &Command) -> bool {
    command.flags.has(Flags::DENYOOM)
        || MAY_GROW.split(' ').any(|name| name == command.name)
        || matches!((command.container, command.name), ("script", "load"))
        || command.subcommands.iter().any(may_grow)
}

/// Whether a request is refused while no key can be evicted.
#[cold]
pub(super) fn needs_memory(core: &Core, db: usize, command: &Command, args: &[&[u8]]) -> bool {
    let adds_ttl = || {
        let key = args.get(1).filter(|_| SETS_TTL.contains(&command.name));
        key.and_then(|key| core.store.stored_key(db, key)).is_some_and(|it| it.expiry_ms.is_none())
    };
    command.flags.has(Flags::DENYOOM)
        || account::is_exhausted(core) && (may_grow(command) || adds_ttl())
}

/// Whether an exhausted node refuses this write of the running script.
///
/// A script must not stop half-way, so its source decides at its first write. Only a new TTL, or a
/// call that the source hides, can fail later.
#[cold]
pub(super) fn refuses_call(
    core: &Core,
    db: usize,
    command: &Command,
    args: &[&[u8]],
    has_written: bool,
) -> bool {
    let grows = needs_memory(core, db, command, args);
    if has_written { grows && only_frees(core) } else { grows || !only_frees(core) }
}

/// Whether each call in the running script, or in its library, plainly names a command that adds
/// no memory.
fn only_frees(core: &Core) -> bool {
    let source = core.scripts.running.as_ref().and_then(|running| {
        let name = running.name.as_bytes();
        if running.is_function { core.functions.source_of(name) } else { core.scripts.text(name) }
    });
    let Some(source) = source.map(String::from_utf8_lossy) else { return false };
    if source.contains("redis[") || source.contains("server[") {
        return false;
    }
    let (mut sets_ttl, mut removes) = (false, false);
    for call in source.split("call").skip(1).filter(|it| !it.starts_with(char::is_alphabetic)) {
        match literal_name(call).and_then(|name| core.commands.find(name.as_bytes())) {
            Some(command) if SETS_TTL.contains(&command.name) => sets_ttl = true,
            Some(command) if !may_grow(command) => removes |= command.is_write(),
            _ => return false,
        }
    }
    // A refused TTL would lose what the script has popped.
    !(sets_ttl && removes)
}

/// The first of the arguments with which the text begins, if it is a string literal.
fn literal_name(text: &str) -> Option<&str> {
    let (first, _) = text.trim_start().strip_prefix('(')?.split_once([',', ')'])?;
    first.trim().strip_prefix(['"', '\''])?.strip_suffix(['"', '\''])
}
