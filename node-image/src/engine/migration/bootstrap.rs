//! Receives a restore or an import from the backup agent, while `holdfast-bootstrap` is on.
//!
//! The agent's requests run like those of a primary: no key counts as expired, because the source
//! may extend its TTL later in the stream. One connection loads at a time. Once clients are
//! admitted, no agent can change the data, however stale its view is.

use holdfast_search::Catalog;
use holdfast_store::store::ExpiryRule;
use holdfast_wire::resp::request::Parser;

use crate::config::Name;
use crate::engine::clients::ClientId;
use crate::engine::core::Core;
use crate::engine::dispatch::context::Origin;
use crate::engine::dispatch::{Stream, replay_with, reserve};
use crate::engine::keyspace::memory::account::Reservation;
use crate::engine::keyspace::memory::resident;
use crate::engine::replication::refusal;
use crate::engine::search::definitions;
use crate::engine::{persistence, reconfigure, standby};
use crate::messages::reply::CommandError;

const INPUT_KEPT_BYTES: usize = 1 << 20;

/// The load in progress.
pub(crate) struct Load {
    pub(super) client: ClientId,
    /// The start of a request that spans batches.
    pub(crate) input: Vec<u8>,
    parser: Parser,
}

/// A request of the agent is in its value, in the unit and in the log. It is also in the input,
/// which is freed before the file and the replicas take their copies.
pub(crate) fn request_copies(core: &Core) -> usize {
    3 + reserve::late_copies(core).max(1)
}

/// Fails unless clients are kept out and no slots move.
pub(crate) fn check(core: &Core) -> Result<(), CommandError> {
    if !core.config.yes(Name::HoldfastBootstrap) {
        Err(CommandError::new("ERR This node serves clients; holdfast-bootstrap is off"))
    } else if core.migrations.exports.is_any() || !core.migrations.imports.slots().is_empty() {
        Err(CommandError::new("TRYAGAIN Slots are being migrated"))
    } else {
        Ok(())
    }
}

/// Makes this connection the one that loads.
pub(crate) fn take_over(core: &mut Core, client: ClientId) -> Result<(), CommandError> {
    check(core)?;
    standby::ledger::drop_positions(core);
    core.migrations.bootstrap = Some(Load { client, input: Vec::new(), parser: Parser::new() });
    Ok(())
}

/// Also deletes all keys, functions and search definitions.
pub(crate) fn begin(core: &mut Core, client: ClientId) -> Result<(), CommandError> {
    take_over(core, client)?;
    definitions::replace(core, Origin::Client, Catalog::default());
    core.end_unit();
    feed(core, client, b"FLUSHALL ASYNC\r\nFUNCTION FLUSH\r\n")
}

/// Runs the next bytes of the agent's requests. An error ends the load.
pub(crate) fn feed(core: &mut Core, client: ClientId, bytes: &[u8]) -> Result<(), CommandError> {
    check(core)?;
    let load = core.migrations.bootstrap.take_if(|load| load.client == client);
    let mut load = load.ok_or(CommandError::new("ERR This connection is not loading data"))?;
    load.input.extend_from_slice(bytes);
    let (routing, mut at) = (core.routing.clone(), 0);
    let own = routing.own_number();
    core.store.set_expiry_rule(ExpiryRule::Ignore);
    let mut stream = Stream { client, input: &load.input, parser: &mut load.parser, at: &mut at };
    let result = stream.run(core, |core, args, _| {
        let mut is_write = false;
        let slot = replay_with(core, client, Origin::Load, args, |command, slot| {
            // PFCOUNT caches its result in the value.
            is_write = command.is_write() && command.container != "holdfast"
                || matches!(command.name, "pfcount" | "search-define");
            (is_write || command.name == "select")
                && slot.is_none_or(|slot| routing.owner_number(slot) == own)
        });
        let slot = slot.map_err(|error| {
            CommandError::text(format!("{} (in '{}')", error.as_str(), refusal::summary(args)))
        })?;
        if is_write {
            let db = core.clients.get(client).map_or(0, |client| client.db);
            core.unit.push_loose(db, slot, args);
            core.end_unit();
        }
        Ok(())
    });
    core.choose_expiry_rule();
    load.input.drain(..at);
    if at > 0 {
        // A large key must not leave its buffer behind.
        load.input.shrink_to(INPUT_KEPT_BYTES);
    }
    let wanted = load.parser.wanted().unwrap_or(0);
    let held = load.input.len()
        + core.unit.spare_bytes().min(wanted)
        + core.log.surplus_bytes().min(wanted);
    let missing = (request_copies(core) * wanted).saturating_sub(held);
    if result.is_ok() && wanted > INPUT_KEPT_BYTES && !resident::can_grow(core, missing) {
        return Err(Reservation::new(core).refusal(request_copies(core) * wanted));
    }
    core.migrations.bootstrap = result.is_ok().then_some(load);
    result
}

/// Admits clients.
pub(crate) fn end(core: &mut Core) -> Result<(), reconfigure::SetError> {
    if core.config.yes(Name::HoldfastBootstrap) {
        reconfigure::set_as_one(core, &[(Name::HoldfastBootstrap, "no".to_owned())])?;
        core.migrations.bootstrap = None;
        standby::cron(core);
        core.choose_expiry_rule();
        persistence::save_soon(core);
    }
    Ok(())
}
