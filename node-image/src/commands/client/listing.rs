//! CLIENT LIST, INFO and KILL.

use super::filter::Filter;
use crate::commands::{CommandError, Ctx, Outcome};
use crate::engine::clients::description::describe;
use crate::engine::clients::{Client, ClientId};
use crate::engine::core::Core;
use crate::engine::gateway;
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

/// All connected clients, plus this node's primary: the replication link is listed, and can be
/// killed, like a client connection.
fn everybody(core: &Core) -> impl Iterator<Item = &Client> {
    let follows = core.replication.following.as_ref().is_some_and(|link| link.is_connected());
    let primary = core.clients.get(core.primary_client).filter(|_| follows);
    // A client that has hung up and is owed nothing is only removed at the end of the turn.
    let has_left = |one: &Client| one.half_closed && one.close_after_reply && one.output.is_empty();
    let is_listed = move |client: &&Client| !has_left(client) && gateway::is_listed(core, client);
    primary.into_iter().chain(core.clients.iter().filter(is_listed))
}

fn matching(core: &Core, filter: &Filter) -> Vec<ClientId> {
    everybody(core).filter(|client| filter.takes(core, client)).map(|client| client.id).collect()
}

/// Closes connections. The caller's own is closed after the reply.
fn end(ctx: &mut Ctx<'_>, targets: &[ClientId]) {
    for target in targets {
        if *target == ctx.core.primary_client {
            link::drop_link(ctx.core);
        } else if *target == ctx.client {
            ctx.core.close_after_reply(*target);
        } else {
            let shown_id = ctx.core.clients.get(*target).map_or(0, Client::shown_id);
            let streams = ctx.core.gateways.streams_of(shown_id).to_vec();
            streams.iter().chain([target]).for_each(|id| ctx.core.close(*id));
        }
    }
}

pub(super) fn list(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let options = args.get(2..).unwrap_or_default();
    let filter = Filter::parse(ctx.core, options)?;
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
