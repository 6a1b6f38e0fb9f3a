//! Formats a client as one line of CLIENT LIST. ACL LOG uses the same line.

use std::fmt::Write as _;

use holdfast_wire::resp::Protocol;

use super::{Client, ClientId, ClientKind};
use crate::engine::core::Core;
use crate::engine::dispatch::command_table;
use crate::engine::gateway::listener_of;

/// A client as CLIENT LIST shows it; empty when it has gone.
pub(crate) fn described(core: &Core, id: ClientId) -> String {
    let mut text = String::new();
    if let Some(client) = core.clients.get(id) {
        describe(&mut text, core, client);
    }
    text
}

/// The `flags` field of CLIENT LIST.
pub(crate) fn flags(core: &Core, client: &Client) -> String {
    let mut flags = String::new();
    match client.kind {
        ClientKind::Replica => flags.push('S'),
        ClientKind::Primary => flags.push('M'),
        ClientKind::Normal | ClientKind::Loader => {}
    }
    let listener = listener_of(core, client);
    let marks = [
        (core.monitors.contains(&listener.id), 'O'),
        (!listener.subscriptions.is_empty(), 'P'),
        (client.multi.is_some(), 'x'),
        (client.blocked.is_some() || core.replication.waits.holds(client.id), 'b'),
        (client.tracking.is_some(), 't'),
        (client.tracking.as_deref().is_some_and(|tracking| tracking.broken), 'R'),
        (client.tracking.as_deref().is_some_and(|tracking| tracking.broadcast), 'B'),
        (client.watch_failed, 'd'),
        (client.close_after_reply, 'c'),
        (client.close_now, 'A'),
        (client.is_local(), 'U'),
        (client.readonly, 'r'),
        (client.no_evict, 'e'),
        (client.no_touch, 'T'),
    ];
    flags.extend(marks.iter().filter(|(on, _)| *on).map(|(_, mark)| mark));
    if flags.is_empty() {
        flags.push('N');
    }
    flags
}

/// One line of CLIENT LIST.
pub(crate) fn describe(text: &mut String, core: &Core, client: &Client) {
    let (now_ms, flags) = (core.now_ms, flags(core, client));
    let command = match client.last_command.map(command_table::full_name) {
        None => "NULL".to_owned(),
        Some(("", name)) => name.to_owned(),
        Some((container, name)) => format!("{container}|{name}"),
    };
    let multi = client.multi.as_ref().map_or(-1, |multi| multi.queued.len() as i64);
    let events = if client.output.is_empty() { "r" } else { "rw" };
    let resp = if client.protocol == Protocol::Resp3 { 3 } else { 2 };
    let lossy = String::from_utf8_lossy;
    let (watch, capa) = (client.watching.len(), if client.redirects { "r" } else { "" });
    let waiting = client.query_bytes().saturating_sub(client.running_bytes);
    let subscriptions = &listener_of(core, client).subscriptions;
    let _ = write!(
        text,
        "id={} addr={} laddr={} fd={} name={} age={} idle={} flags={flags} capa={capa} db={} \
         sub={} psub={} ssub={} multi={multi} watch={watch} qbuf={waiting} qbuf-free={} \
         argv-mem={} multi-mem={} rbs={} rbp={} obl={} oll={} omem={} tot-mem={} events={events} \
         cmd={command} user={} redir={} resp={resp} lib-name={} lib-ver={} tot-net-in={} \
         tot-net-out={} tot-cmds={}",
        client.shown_id(),
        client.address,
        client.local_address,
        client.socket.as_ref().map_or(-1, std::os::fd::AsRawFd::as_raw_fd),
        lossy(&client.name),
        (now_ms - client.created_ms) / 1000,
        (now_ms - client.active_ms) / 1000,
        client.db,
        subscriptions.channels.len(),
        subscriptions.patterns.len(),
        subscriptions.shard.len(),
        client.query_room(),
        client.parser.held_bytes(),
        client.multi_bytes(),
        client.reply_room(),
        client.output.peak_bytes(),
        client.output.open_len(),
        client.output.segments(),
        client.output.len(),
        client.claimed_bytes(),
        lossy(&client.user.name),
        super::tracking::redirection(client.tracking.as_deref()),
        lossy(&client.lib_name),
        lossy(&client.lib_version),
        client.read_bytes,
        client.written_bytes,
        client.commands,
    );
}
