//! Admission: decides whether a request runs, is queued, waits or is refused.
//!
//! The checks and their order are in `checks/list.rs`. This file looks the command up, runs the
//! list for the slow path and for the fast path, and routes keys to their slot.

mod list;

use holdfast_cluster::{Access, Presence, Route};
use holdfast_wire::resp::Protocol;
use holdfast_wire::slot::{Slot, key_slot};

use super::command_table::{self, CommandTable};
use super::fast_path::PlainRequest;
use super::spec::{Command, Flags, KeyUse};
use super::{keys, open_slot, script_flags};
use crate::engine::clients::{Client, ClientId, ClientKind};
use crate::engine::core::Core;
use crate::engine::standalone;
use crate::messages::reply::CommandError;
use list::{Request, Stop};

/// The verdict.
pub(super) enum Admitted {
    /// It runs now.
    Run {
        /// The table entry.
        command: &'static Command,
        /// The slot of its keys, in cluster mode.
        slot: Option<Slot>,
    },
    /// It joins the transaction.
    Queue {
        /// The table entry.
        command: &'static Command,
        /// The request's command flags.
        flags: Flags,
    },
    /// It gets an error.
    Refused {
        /// The table entry, when there is one.
        command: Option<&'static Command>,
        /// The error.
        error: CommandError,
    },
    /// It waits for a pause to end.
    Paused,
}

/// The table entry of a request: command or subcommand, with the right number of arguments.
pub(crate) fn find(
    commands: &CommandTable,
    args: &[&[u8]],
) -> Result<&'static Command, CommandError> {
    let name = args.first().copied().unwrap_or_default();
    let Some(mut command) = commands.find(name) else { return Err(unknown(args)) };
    if let (false, Some(sub)) = (command.subcommands.is_empty(), args.get(1)) {
        match command_table::find_subcommand(command, sub) {
            Some(sub) => command = sub,
            // DEBUG rejects unknown subcommands itself, and only for clients allowed to use it.
            None if command.arity_fits(args.len()) && command.name != "debug" => {
                let sub = String::from_utf8_lossy(sub).into_owned();
                return Err(CommandError::text(format!(
                    "ERR unknown subcommand '{sub:.128}'. Try {} HELP.",
                    command.name.to_uppercase()
                )));
            }
            None => {}
        }
    }
    if !command.arity_fits(args.len()) {
        let name = match command_table::full_name(command) {
            ("", name) => name.to_owned(),
            (container, name) => format!("{container}|{name}"),
        };
        return Err(CommandError::wrong_arity(&name));
    }
    Ok(command)
}

/// Guards against cross-protocol scripting: a web page can make a browser send an HTTP request with
/// commands in its body. `POST` and `Host:` come before the body, and close the connection.
fn end_if_browser(core: &mut Core, id: ClientId, name: &[u8]) {
    /// Unauthenticated peers must not be able to flood the log.
    const SAID_AGAIN_MS: i64 = 60_000;
    if !name.eq_ignore_ascii_case(b"post") && !name.eq_ignore_ascii_case(b"host:") {
        return;
    }
    core.close(id);
    if core.now_ms - core.clients.browser_ms >= SAID_AGAIN_MS {
        core.clients.browser_ms = core.now_ms;
        let address = core.clients.get(id).map_or("", |client| &client.address);
        tracing::warn!(
            "Possible SECURITY ATTACK detected. It looks like somebody at {address} is sending \
             POST or Host: commands to this node, as a web page can make a browser do. Connection \
             aborted."
        );
    }
}

pub(super) fn unknown(args: &[&[u8]]) -> CommandError {
    let text = |arg: &[u8], most: usize| {
        String::from_utf8_lossy(arg.get(..most).unwrap_or(arg)).into_owned()
    };
    let mut shown = String::new();
    for arg in args.iter().skip(1) {
        if shown.len() >= 128 {
            break;
        }
        shown.push_str(&format!("'{}' ", text(arg, 128 - shown.len())));
    }
    let name = text(args.first().copied().unwrap_or_default(), 128);
    CommandError::text(format!("ERR unknown command '{name}', with args beginning with: {shown}"))
}

/// Commands that run immediately inside MULTI instead of being queued.
pub(super) fn ends_queueing(command: &Command) -> bool {
    let (container, name) = command_table::full_name(command);
    container.is_empty()
        && matches!(name, "exec" | "discard" | "multi" | "watch" | "quit" | "reset")
}

/// The slot of the first key.
pub(super) fn first_slot(command: &Command, args: &[&[u8]]) -> Option<Slot> {
    let mut slot = None;
    keys::visit(command, args, |at, _| {
        if let (None, Some(key)) = (slot, args.get(at)) {
            slot = Some(key_slot(key));
        }
    });
    slot
}

/// True if the client has authenticated or does not need to.
pub(crate) fn is_admitted(core: &Core, client: &Client) -> bool {
    client.authenticated || core.acl.is_open()
}

pub(super) fn admit(core: &mut Core, id: ClientId, args: &[&[u8]], asking: bool) -> Admitted {
    let found = find(core.commands, args);
    if let Some(client) = core.clients.get_mut(id) {
        client.last_command = found.as_ref().ok().copied();
    }
    let command = match found {
        Ok(command) => command,
        Err(error) => {
            let name = args.first().copied().unwrap_or_default();
            end_if_browser(core, id, name);
            return Admitted::Refused { command: core.commands.find(name), error };
        }
    };
    let flags = script_flags::flags(core, command, args);
    let Some(mut request) = request(core, id, command, flags, args, asking) else {
        return Admitted::Paused;
    };
    match list::each(
        #[inline(always)]
        |check| (check.decide)(core, &mut request),
    ) {
        Ok(()) => Admitted::Run { command, slot: request.slot },
        Err(Stop::Refuse(error)) => Admitted::Refused { command: Some(command), error },
        Err(Stop::Queue) => Admitted::Queue { command, flags },
        Err(Stop::Wait) => Admitted::Paused,
    }
}

/// Gathers what the checks need. None if the client is gone.
fn request<'a>(
    core: &Core,
    id: ClientId,
    command: &'static Command,
    flags: Flags,
    args: &'a [&'a [u8]],
    asking: bool,
) -> Option<Request<'a>> {
    let client = core.clients.get(id)?;
    // EXEC is checked with the flags of the commands that it runs.
    let (some_have, all_have) = match &client.multi {
        Some(multi) if command_table::full_name(command) == ("", "exec") => {
            (Flags(multi.some_have | flags.0), Flags(flags.0 & !multi.some_lack))
        }
        _ => (flags, flags),
    };
    let (kind, db, in_multi) = (client.kind, client.db, client.multi.is_some());
    let (is_stream, is_listener) = (client.is_stream(), client.is_listener());
    Some(Request {
        id,
        kind,
        is_stream,
        is_listener,
        db,
        command,
        args,
        asking,
        in_multi,
        some_have,
        all_have,
        slot: None,
    })
}

/// For the fast path, once per pipeline: true if every check is idle for this client.
pub(super) fn are_idle(core: &Core, client: &Client) -> bool {
    list::each(
        #[inline(always)]
        |check| (check.is_idle)(core, client).then_some(()).ok_or(()),
    )
    .is_ok()
}

/// For the fast path, for each request: true if it passes every check, given [`are_idle`].
#[inline]
pub(super) fn pass_plain(core: &mut Core, request: &mut PlainRequest<'_>) -> bool {
    list::each(
        #[inline(always)]
        |check| match check.passes {
            Some(passes) if !passes(core, request) => Err(()),
            _ => Ok(()),
        },
    )
    .is_ok()
}

/// Commands exempt from pauses. CLIENT UNPAUSE must run during the pause that it ends. Replicas
/// must keep acknowledging, or they would never be seen to catch up during the pause.
fn comes_through_pauses(core: &Core, id: ClientId, command: &Command) -> bool {
    match command_table::full_name(command) {
        ("client", name) => name != "pause",
        ("", "replconf") => core.clients.get(id).is_some_and(|c| c.kind == ClientKind::Replica),
        _ => false,
    }
}

/// A client that has subscribed in RESP2 could not tell replies from messages.
fn refuse_in_subscriber_mode(
    core: &Core,
    id: ClientId,
    command: &'static Command,
) -> Result<(), CommandError> {
    let listens = |c: &Client| !c.subscriptions.is_empty() && c.protocol == Protocol::Resp2;
    if !core.clients.get(id).is_some_and(listens) {
        return Ok(());
    }
    let (container, name) = command_table::full_name(command);
    let allowed = (command.flags.has(Flags::PUBSUB) && name.ends_with("subscribe"))
        || matches!(name, "ping" | "quit" | "reset");
    if container.is_empty() && allowed {
        return Ok(());
    }
    let name = if container.is_empty() { name.to_owned() } else { format!("{container}|{name}") };
    Err(CommandError::text(format!(
        "ERR Can't execute '{name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / \
         RESET are allowed in this context"
    )))
}

const CROSSSLOT: CommandError =
    CommandError::new("CROSSSLOT Keys in request don't hash to the same slot");

/// Returns the slot of a request, or an error such as a redirect.
fn route(
    core: &mut Core,
    id: ClientId,
    command: &'static Command,
    args: &[&[u8]],
    asking: bool,
    some_have: Flags,
) -> Result<Option<Slot>, CommandError> {
    let is_exec = command_table::full_name(command) == ("", "exec");
    let Some(client) = core.clients.get(id) else { return Ok(None) };
    if !core.is_cluster() {
        return redirect(core, client, some_have).map_or(Ok(None), Err);
    }
    if core.standalone.is_on() && !client.kind.is_own() {
        let data = Flags::WRITE.and(Flags::READONLY).and(Flags::MAY_REPLICATE).and(Flags::PUBSUB);
        let uses_data = some_have.0 & data.0 != 0 || !command.keys.is_empty();
        let refusal = uses_data.then(|| standalone::refusal(core, id, some_have.has(Flags::WRITE)));
        return refusal.flatten().map_or(Ok(None), Err);
    }
    if command.keys.is_empty() && !is_exec {
        return Ok(None);
    }
    if client.kind.is_own() {
        return Ok(first_slot(command, args));
    }
    let mut wanted = RequestKeys::default();
    match (&client.multi, is_exec) {
        (Some(multi), true) => {
            for (command, args) in &multi.queued {
                let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
                wanted.add(command, &args)?;
            }
        }
        _ => wanted.add(command, args)?,
    }
    let Some(slot) = wanted.slot else { return Ok(None) };
    let access = Access {
        asking: asking || command.flags.has(Flags::ASKING),
        readonly_client: client.readonly,
        write: some_have.has(Flags::WRITE),
        sharded_pubsub: command.flags.has(Flags::PUBSUB),
        multiple_keys: wanted.count > 1,
        migrate: command.name == "migrate",
    };
    let routing = std::sync::Arc::clone(&core.routing);
    let presence = || {
        if command.keys.iter().all(|spec| spec.usage == KeyUse::NotKey) && !is_exec {
            // CLUSTERSCAN: a part of the slot's keys may be at the other node.
            return Presence::Some;
        }
        open_slot::presence(core, id, (command, args))
    };
    let route = match routing.route(slot, access, presence) {
        Route::Here | Route::Ask(_)
            if routing.in_motion(slot)
                && open_slot::needs_whole_slot(core, id, (command, args)) =>
        {
            Route::TryAgain
        }
        route => route,
    };
    match route {
        Route::Here => Ok(Some(slot)),
        other => {
            let listener = core.clients.get(id).map_or_default(Client::door);
            Err(CommandError::text(other.error(slot, listener).unwrap_or_default()))
        }
    }
}

/// Outside cluster mode, a replica redirects clients that support it (CLIENT CAPA) to the primary:
/// always for writes, and for reads unless the client sent READONLY.
fn redirect(core: &Core, client: &Client, flags: Flags) -> Option<CommandError> {
    if !client.redirects || client.kind.is_own() {
        return None;
    }
    let primary = core.replication.following.as_ref()?;
    let writes = flags.0 & (Flags::WRITE.0 | Flags::MAY_REPLICATE.0) != 0;
    let reads = flags.has(Flags::READONLY);
    let address = &primary.address;
    (writes || reads && !client.readonly)
        .then(|| CommandError::text(format!("REDIRECT {}:{}", address.host, address.port)))
}

/// The slot and the number of a request's keys.
#[derive(Default)]
struct RequestKeys {
    slot: Option<Slot>,
    count: usize,
}

impl RequestKeys {
    fn add(&mut self, command: &Command, args: &[&[u8]]) -> Result<(), CommandError> {
        let mut crosses = false;
        keys::visit(command, args, |at, _| {
            let Some(key) = args.get(at) else { return };
            let slot = key_slot(key);
            crosses |= *self.slot.get_or_insert(slot) != slot;
            self.count += 1;
        });
        if crosses { Err(CROSSSLOT) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests;
