//! CLIENT LIST, INFO and KILL: finding connections, showing them, ending them.
//!
//! Not known here: sockets.

use std::fmt::Write as _;

use holdfast_store::number::parse_i64;
use holdfast_wire::resp::Protocol;

use super::filter::Filter;
use crate::commands::parse::is_word;
use crate::commands::{CommandError, Ctx, Outcome, table};
use crate::engine::clients::{Client, ClientId, ClientKind};
use crate::engine::core::Core;
use crate::engine::replication::link;

pub(super) fn kill(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    if let [_, _, address] = args {
        let targets = matching(ctx.core, &Filter::by_address(address));
        if targets.is_empty() {
            return Err(CommandError::new("ERR No such client"));
        }
        end(ctx, &targets);
        ctx.reply.ok();
        return Ok(Outcome::Done);
    }
    let filter = Filter::parse(ctx.core, args.get(2..).unwrap_or_default())?;
    let mut targets = matching(ctx.core, &filter);
    targets.retain(|target| *target != ctx.client || filter.skips_me == Some(false));
    end(ctx, &targets);
    ctx.reply.integer(targets.len() as i64);
    Ok(Outcome::Done)
}

/// Everybody who is connected, with the primary that this node follows: the link to it is shown,
/// and can be ended, like a client's connection.
fn everybody(core: &Core) -> impl Iterator<Item = &Client> {
    let follows = core.replication.following.as_ref().is_some_and(|link| link.is_connected());
    let primary = core.clients.get(core.primary_client).filter(|_| follows);
    primary.into_iter().chain(core.clients.iter())
}

fn matching(core: &Core, filter: &Filter) -> Vec<ClientId> {
    everybody(core).filter(|client| filter.takes(core, client)).map(|client| client.id).collect()
}

/// Ends connections; one's own only after the reply.
fn end(ctx: &mut Ctx<'_>, targets: &[ClientId]) {
    for target in targets {
        if *target == ctx.core.primary_client {
            link::drop_link(ctx.core);
        } else if *target == ctx.client {
            ctx.core.close_after_reply(*target);
        } else {
            ctx.core.close(*target);
        }
    }
}

pub(super) fn list(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let options = args.get(2..).unwrap_or_default();
    let filter = match options {
        // The one form of Redis 7.0 that took several numbers had words of its own for a wrong one.
        [option, serials @ ..] if is_word(option, "ID") && !serials.is_empty() => {
            match serials.iter().map(|text| parse_i64(text)).collect::<Option<Vec<i64>>>() {
                Some(serials) => Filter::by_serials(&serials),
                None if serials.iter().skip(1).any(|word| Filter::has_option(word)) => {
                    Filter::parse(ctx.core, options)?
                }
                None => return Err(CommandError::new("ERR Invalid client ID")),
            }
        }
        _ => Filter::parse(ctx.core, options)?,
    };
    let mut text = String::new();
    let skipped = (filter.skips_me == Some(true)).then_some(ctx.client);
    let wanted = |client: &&Client| skipped != Some(client.id) && filter.takes(ctx.core, client);
    for client in everybody(ctx.core).filter(wanted) {
        describe(&mut text, ctx.core, client);
        text.push('\n');
    }
    ctx.reply.verbatim(*b"txt", text.as_bytes());
    Ok(Outcome::Done)
}

pub(super) fn info(ctx: &mut Ctx<'_>, _: &[&[u8]]) -> Result<Outcome, CommandError> {
    let mut text = String::new();
    if let Some(client) = ctx.core.clients.get(ctx.client) {
        describe(&mut text, ctx.core, client);
    }
    text.push('\n');
    ctx.reply.verbatim(*b"txt", text.as_bytes());
    Ok(Outcome::Done)
}

/// A client as CLIENT LIST shows it; empty when it has gone.
pub fn described(core: &Core, id: ClientId) -> String {
    let mut text = String::new();
    if let Some(client) = core.clients.get(id) {
        describe(&mut text, core, client);
    }
    text
}

/// The letters of a client, as CLIENT LIST shows them.
pub(super) fn flags(core: &Core, client: &Client) -> String {
    let mut flags = String::new();
    match client.kind {
        ClientKind::Replica => flags.push('S'),
        ClientKind::Primary => flags.push('M'),
        ClientKind::Normal | ClientKind::Loader => {}
    }
    let marks = [
        (core.monitors.contains(&client.id), 'O'),
        (!client.subscriptions.is_empty(), 'P'),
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
fn describe(text: &mut String, core: &Core, client: &Client) {
    let (now_ms, flags) = (core.now_ms, flags(core, client));
    let command = match client.last_command.map(table::full_name) {
        None => "NULL".to_owned(),
        Some(("", name)) => name.to_owned(),
        Some((container, name)) => format!("{container}|{name}"),
    };
    let multi = client.multi.as_ref().map_or(-1, |multi| multi.queued.len() as i64);
    let events = if !client.output.is_empty() { "rw" } else { "r" };
    let resp = if client.protocol == Protocol::Resp3 { 3 } else { 2 };
    let lossy = String::from_utf8_lossy;
    let waiting = client.query_bytes();
    let _ = write!(
        text,
        "id={} addr={} laddr={} fd={} name={} age={} idle={} flags={flags} db={} sub={} psub={} \
         ssub={} multi={multi} qbuf={waiting} qbuf-free={} argv-mem={} multi-mem={} rbs={} \
         rbp={} obl={} oll={} omem={} tot-mem={} events={events} cmd={command} user={} redir={} \
         resp={resp} lib-name={} lib-ver={} watch={} capa={} tot-net-in={} tot-net-out={} tot-cmds={}",
        client.id.serial,
        client.address,
        client.local_address,
        client.socket.as_ref().map_or(-1, std::os::fd::AsRawFd::as_raw_fd),
        lossy(&client.name),
        (now_ms - client.created_ms) / 1000,
        (now_ms - client.active_ms) / 1000,
        client.db,
        client.subscriptions.channels.len(),
        client.subscriptions.patterns.len(),
        client.subscriptions.shard.len(),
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
        client.watching.len(),
        if client.redirects { "r" } else { "" },
        client.read_bytes,
        client.written_bytes,
        client.commands,
    );
}
