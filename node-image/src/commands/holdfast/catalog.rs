//! HOLDFAST CATALOG: this node's side of an exchange of runtime catalogs.

use holdfast_search::Catalog;

use super::{Command, CommandError, Ctx, Flags, Outcome, SUB};
use crate::engine::{acl, runtime_catalog};

pub(super) const CATALOG: Command = Command {
    name: "catalog",
    arity: 5,
    flags: SUB.flags.and(Flags::LOADING).and(Flags::SKIP_SLOWLOG).and(Flags::SKIP_MONITOR),
    complexity: "O(N) where N is the size of the catalog",
    summary: "Exchanges the users, scripts and settings made by command with another node.",
    handler: exchange,
    ..SUB
};

fn exchange(ctx: &mut Ctx<'_>, args: &[&[u8]]) -> Result<Outcome, CommandError> {
    let ([_, _, node, digest, entries], core) = (args, &mut *ctx.core) else {
        return Err(CommandError::SYNTAX);
    };
    if !core.clients.get(ctx.client).is_some_and(|client| client.is_peer()) {
        // A cluster without a password has no peer password either.
        if core.config.peer_secret.is_some() {
            return Err(CommandError::new("ERR Only the cluster's nodes exchange catalogs"));
        }
        acl::check_implied(core, ctx.client, "acl|setuser")?;
    }
    if !runtime_catalog::is_on(core) {
        return Err(CommandError::new("ERR unknown subcommand 'CATALOG' without the operator"));
    } else if *node != core.routing.my_id.as_bytes() {
        return Err(CommandError::new("TRYAGAIN The request is for another node"));
    }
    runtime_catalog::merge(core, &Catalog::decode(entries).map_err(|it| CommandError(it.0))?);
    runtime_catalog::advance(core);
    match core.shared.runtime_catalog.load() {
        own if own.digest().to_be_bytes() == *digest => ctx.reply.null(),
        own => ctx.reply.bulk(&own.encode()),
    }
    Ok(Outcome::Done)
}
