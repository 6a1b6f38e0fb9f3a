//! The rules for the requests of streams, beyond those for all clients.

use holdfast_gateway::Effect;
use holdfast_store::glob;
use holdfast_wire::slot::{SLOTS, Slot};

use super::{Stream, view};
use crate::engine::clients::ClientId;
use crate::engine::core::Core;
use crate::engine::dispatch::spec::{Command, Flags, Group};
use crate::messages::reply::CommandError;

const NO_SLOTS: CommandError = CommandError::new("CLUSTERDOWN This node serves no slots");
const FIRST_SLOT_MOVED: CommandError = CommandError::new("TRYAGAIN Slot 0 has moved");

/// By then a gateway has a node's new view, unless its link is stalled or far behind.
const VIEW_DELAY_MS_MAX: u64 = 3000;

/// The low bits of a SCAN cursor identify the hash seed. The slot follows.
pub(crate) const CURSOR_TAG_BITS: u32 = 16;

impl Stream {
    /// A request has run on the slow path.
    pub(crate) fn on_ran(&mut self, command: &Command) {
        self.session.is_stale |= command.group == Group::Connection || command.name == "exec";
        self.position.resubscriptions = self.position.resubscriptions.saturating_sub(1);
        if command.flags.has(Flags::BLOCKING) {
            self.wait.forget_timeout();
        }
    }
}

/// Refuses what would break a stream's rule of one reply for each request. Listeners are exempt
/// from the node's state, so they may run nothing that depends on it.
pub(crate) fn check_command(command: &Command, is_listener: bool) -> Result<(), CommandError> {
    let name = (command.container, command.name);
    let listens = name == ("", "monitor")
        || command.flags.has(Flags::PUBSUB) && command.name.ends_with("subscribe");
    let is_allowed = match name {
        ("", "ping" | "echo") => true,
        ("", "sync" | "psync" | "replconf") | ("script", "debug") => false,
        _ => listens == is_listener,
    };
    if is_allowed {
        return Ok(());
    }
    let name = format!("{} {}", name.0, name.1).trim().to_uppercase();
    Err(CommandError::text(format!(
        "ERR {name} is not available on this connection through a gateway; connect to a node"
    )))
}

/// Refuses a request for data that routing has let through: one without keys, or one that a replica
/// would serve. `slot` is that of its keys.
pub(crate) fn check_served(
    core: &Core,
    (command, flags): (&Command, Flags),
    slot: Option<Slot>,
) -> Result<(), CommandError> {
    let uses_data = flags.0 & (Flags::WRITE | Flags::READONLY | Flags::MAY_REPLICATE).0 != 0
        || !command.keys.is_empty()
        || matches!(command.name, "wait" | "waitaof");
    // A node without slots serves the keys that it imports.
    let serves = match slot {
        Some(_) => !core.replication.is_replica() && !core.shutdown.has_closed(),
        None => !uses_data || view::serves(core),
    };
    if serves { Ok(()) } else { Err(NO_SLOTS) }
}

/// Checks the commands that belong to a slot although they have no key.
pub(crate) fn check_keyless(
    core: &Core,
    command: &Command,
    args: &[&[u8]],
) -> Result<(), CommandError> {
    match command.name {
        "publish" => check_publish(core),
        "scan" => check_cursor(core, args),
        _ => Ok(()),
    }
}

/// Refuses a script's command for the whole keyspace, which would cover only this shard. A pattern
/// with a hash tag needs only the slot of that tag.
pub(crate) fn check_in_script(
    core: &Core,
    id: ClientId,
    command: &Command,
    args: &[&[u8]],
) -> Result<(), CommandError> {
    let applies = command.keys.is_empty() && core.is_sharded() && core.is_stream(id);
    if !applies || !for_gateway(command).needs_all_shards() {
        return Ok(());
    }
    let options = args.get(2..).unwrap_or_default().as_chunks().0;
    let pattern = match command.name {
        "keys" => args.get(1),
        "scan" => {
            options.iter().rfind(|[name, _]| name.eq_ignore_ascii_case(b"match")).map(|[_, it]| it)
        }
        _ => None,
    };
    let is_here = match pattern.and_then(|pattern| glob::slot_of(pattern)) {
        Some(slot) => core.routing.serves(slot) && !core.migrations.exports.closes(slot),
        None => core.routing.has_every_slot() && !core.migrations.exports.closes_any(),
    };
    if is_here {
        return Ok(());
    }
    Err(CommandError::text(format!(
        "CROSSSLOT {} in a script would cover only one shard. Send it by itself, give its pattern \
         the hash tag of a key that the script declares, or use standalone mode.",
        command.name.to_uppercase()
    )))
}

/// How a gateway treats a command.
pub(crate) fn for_gateway(command: &Command) -> holdfast_gateway::Command {
    let has = |flag| command.flags.has(flag);
    let only_reports = matches!(command.name, "get" | "list" | "len" | "getuser" | "users");
    let effect = if command.name == "ft.cursor" {
        // Sent again, it would skip a page.
        Effect::Admin
    } else if has(Flags::READONLY) {
        Effect::Read
    } else if has(Flags::WRITE) || has(Flags::MAY_REPLICATE) {
        Effect::Write
    } else if has(Flags::ADMIN) && !only_reports {
        Effect::Admin
    } else {
        Effect::Read
    };
    holdfast_gateway::Command::new(command.container, command.name, effect, has(Flags::BLOCKING))
}

/// Refuses a PUBLISH that was meant for the owner of slot 0. Subscribers could get it after later
/// ones from the new owner (G5). The refusal must end, because gateways publish on any node while
/// that owner is down.
fn check_publish(core: &Core) -> Result<(), CommandError> {
    match core.gateways.announced.first_slot_lost_ms {
        Some(lost_ms) if core.now_ms.abs_diff(lost_ms) < VIEW_DELAY_MS_MAX => Err(FIRST_SLOT_MOVED),
        _ => Ok(()),
    }
}

/// Refuses a SCAN whose cursor is in a slot that this node cannot scan.
fn check_cursor(core: &Core, args: &[&[u8]]) -> Result<(), CommandError> {
    let cursor = args.get(1).and_then(|cursor| str::from_utf8(cursor).ok());
    let cursor = cursor.and_then(|text| if text.is_empty() { Some(0) } else { text.parse().ok() });
    match cursor.filter(|_| core.is_sharded()).map(cursor_slot) {
        Some(slot) if !view::has_all_of(core, slot) => Err(CommandError::text(format!(
            "TRYAGAIN The scan continues in slot {slot}, which is moving or is on another node"
        ))),
        _ => Ok(()),
    }
}

/// The slot at which a SCAN continues.
pub(crate) fn cursor_slot(cursor: u64) -> Slot {
    Slot(((cursor >> CURSOR_TAG_BITS) % u64::from(SLOTS)) as u16)
}

/// Adds the remedy to an error about several slots, for a client that does not know of slots.
pub(crate) fn with_remedy(core: &Core, id: ClientId, error: CommandError) -> CommandError {
    if !core.is_stream(id) {
        return error;
    }
    CommandError::text(format!(
        "{}. Use a hash tag such as {{user1}} to keep the keys in one slot, or use standalone mode.",
        error.as_str().trim_end_matches('.')
    ))
}
