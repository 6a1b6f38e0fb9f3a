//! Standalone mode: a cluster of one shard that appears to clients as one plain server (ADR 43).
//!
//! Replication, elections and leases work as in any cluster. But a plain client follows no
//! redirect, so each connection is routed once, when it is accepted:
//!
//! ```text
//!   the primary                     serves it
//!   a replica that has its primary  relays it (`net/relay.rs`)
//!   any other replica               holds it, because a failover ends within seconds
//! ```
//!
//! When the primary changes, it and the replicas close these connections, and clients reconnect.
//! Connections to `read-port` are always served locally, and survive a change of role. On a
//! primary they can write, because some clients send writes to every address with that role.
//!
//! Slots never move in this mode: an effect carries only its first key's slot.

pub(crate) mod relayed;
pub(crate) mod reports;
pub(crate) mod traffic;

use std::net::SocketAddr;
use std::time::Duration;

use holdfast_types::Links;
use holdfast_wire::id::NodeId;
use holdfast_wire::slot::{SLOTS, Slot, key_slot};
use holdfast_wire::state::ClientMode;
use mio::net::TcpStream;

use crate::config::Config;
use crate::engine::clients::{Client, ClientId, ClientKind};
use crate::engine::core::Core;
use crate::engine::gateway::ending;
use crate::engine::persistence::save;
use crate::engine::{databases, dispatch};
use crate::messages::reply::CommandError;
use crate::net::relay::{DRAIN_TIMEOUT, Relay};

/// Client libraries retry after LOADING, unlike after CLUSTERDOWN or MASTERDOWN.
const UNAVAILABLE: CommandError =
    CommandError::new("LOADING No primary is available through this node; reconnect and try again");
const READ_PORT: CommandError =
    CommandError::new("READONLY You can't write against a read only replica.");
/// How long Sentinel's clients may still dial a former primary once it knows its successor.
const ANNOUNCEMENT_MS: u64 = 1000;

/// A connection that has been accepted, but is neither served nor relayed yet.
pub(crate) struct Incoming {
    pub(crate) socket: TcpStream,
    pub(crate) address: SocketAddr,
    pub(crate) secured: bool,
    pub(crate) since_ms: i64,
}

/// The command thread's state for standalone mode.
#[derive(Default)]
pub(crate) struct Standalone {
    mode: ClientMode,
    /// [`Config::cluster_databases`], as last applied.
    databases: Option<usize>,
    /// This node owns every slot and may serve them.
    serves: bool,
    /// The primary that the relayed connections lead to.
    primary: Option<NodeId>,
    /// It has served, and has followed no primary since.
    was_primary: bool,
    /// Since when this former primary knows its successor and holds no connection. `None` once
    /// [`dismiss_misdirected`] has closed its relays.
    succeeded_ms: Option<u64>,
    /// Started with the first relayed connection.
    relay: Option<Relay>,
    pub(crate) held: Vec<Incoming>,
    pub(crate) reports: reports::Reports,
    relayed: relayed::Relayed,
    traffic: traffic::Traffic,
}

impl Standalone {
    pub(crate) fn is_on(&self) -> bool {
        self.mode != ClientMode::Cluster
    }

    /// True if requests that use data must be refused.
    pub(crate) fn is_unavailable(&self) -> bool {
        self.is_on() && !self.serves
    }

    /// The number of relayed connections.
    pub(crate) fn relayed(&self) -> usize {
        self.relay.as_ref().map_or(0, Relay::len)
    }

    /// The file descriptors of connections that are not clients of this node.
    pub(crate) fn sockets(&self) -> usize {
        2 * self.relayed() + self.held.len()
    }

    pub(crate) fn relay(&mut self, client: Incoming, primary: TcpStream) -> std::io::Result<()> {
        let name = self.reports.add(primary.local_addr()?, client.address);
        let relay = self.relay.take().map_or_else(Relay::start, Ok)?;
        self.relay.insert(relay).open(client.socket, primary, name);
        Ok(())
    }

    fn drain(&mut self, timeout: Duration) {
        if let Some(relay) = &self.relay {
            relay.drain(timeout);
            self.reports.on_drain();
        }
    }

    /// Delivers the last replies of relayed connections, before the process exits.
    pub(crate) fn finish(&mut self) {
        self.held.clear();
        self.relay.take().into_iter().for_each(Relay::finish);
    }
}

impl Core {
    /// True if clients see a Redis Cluster, with slots and redirects.
    pub(crate) fn is_sharded(&self) -> bool {
        self.is_cluster() && !self.standalone.is_on()
    }
}

/// Where a new connection goes.
pub(crate) enum Destination {
    Here,
    Primary(SocketAddr),
    /// This replica has no primary at the moment.
    Unknown,
}

/// Routes a new connection to a client port.
pub(crate) fn destination(core: &Core, secured: bool) -> Destination {
    if !core.standalone.is_on() || core.routing.my_primary.is_none() {
        return Destination::Here;
    }
    primary_address(core, secured).map_or(Destination::Unknown, Destination::Primary)
}

/// The primary's address, once it has accepted this replica. An address that is only remembered may
/// now lead to another cluster, or back to this node.
fn primary_address(core: &Core, secured: bool) -> Option<SocketAddr> {
    let link = core.replication.following.as_ref()?;
    let ports = core.routing.node(core.standalone.primary?)?.ports;
    let port = if secured { ports.tls } else { ports.plain };
    let is_accepted = link.is_streaming() || link.receiving_bytes().is_some();
    (is_accepted && port != 0).then_some(SocketAddr::new(link.address.host.parse().ok()?, port))
}

/// The error for a client's request that uses data, if this node must not run it.
pub(crate) fn refusal(core: &mut Core, id: ClientId, writes: bool) -> Option<CommandError> {
    let client = core.clients.get_mut(id)?;
    if client.is_reader && writes && core.replication.is_replica() {
        return Some(READ_PORT);
    }
    // A client that writes must notice a demotion like any other.
    client.is_reader &= !writes;
    if !is_unavailable_to(core, id) {
        return None;
    }
    // The next connection may reach a node that can serve.
    if !core.is_stream(id) {
        core.close_after_reply(id);
    }
    Some(UNAVAILABLE)
}

/// Whether this client's reads get LOADING for lack of a primary.
pub(crate) fn is_unavailable_to(core: &Core, id: ClientId) -> bool {
    let is_reader = || core.clients.get(id).is_some_and(|client| client.is_reader);
    core.standalone.is_unavailable() && !(is_reader() && core.replication.held.copy().is_some())
}

/// Checks a change of `holdfast-mode` at run time.
pub(crate) fn check_mode(core: &Core, new: &Config) -> Result<(), String> {
    publish(core);
    databases::check_change(core, new)?;
    let owner = |slot| core.routing.owner_number(slot);
    let is_split = || Slot::all().any(|slot| owner(slot) != owner(Slot(0)));
    let is_moving =
        || core.migrations.exports.is_any() || Slot::all().any(|slot| core.routing.in_motion(slot));
    match (core.standalone.mode, new.client_mode()) {
        (ClientMode::Cluster, ClientMode::Cluster) => Ok(()),
        (ClientMode::Cluster, _) if is_split() || is_moving() => {
            Err("one primary must own all slots, and none may be migrating".into())
        }
        (_, ClientMode::Cluster) | (ClientMode::Standalone, ClientMode::Transition) => {
            rule_across_slots(core).map_or(Ok(()), Err)
        }
        _ => Ok(()),
    }
}

/// Describes a compaction rule that a migration would break, and the remedy.
pub(crate) fn rule_across_slots(core: &Core) -> Option<String> {
    databases::filled(core).find_map(|db| rule_across_slots_in(core, db))
}

fn rule_across_slots_in(core: &Core, db: usize) -> Option<String> {
    let source_of = |key: &[u8]| Links::of(core.store.peek_object(db, key, core.now_ms)?)?.source;
    core.store.objects(db).find_map(|(key, object)| {
        let is_across = |other: &&[u8]| {
            key_slot(other) != key_slot(key) && source_of(other).as_deref() == Some(key)
        };
        let destination = object.linked_keys().into_iter().find(is_across)?;
        let of_db = if db == 0 { String::new() } else { format!(" of database {db}") };
        Some(format!(
            "the time series '{}'{of_db} has a compaction rule into '{}', which is in another \
             slot; rename the keys so that they have the same hash tag, or delete the rule",
            key.escape_ascii(),
            destination.escape_ascii()
        ))
    })
}

pub(crate) fn keys_in_other_databases(core: &Core) -> usize {
    core.store.total_len() - core.store.len(0)
}

/// Publishes the counters that other threads read.
pub(crate) fn publish(core: &Core) {
    let stats = &core.shared.stats;
    stats.keys_in_other_databases.set(keys_in_other_databases(core) as i64);
    core.shared.highest_database.set(databases::highest(core) as i64);
    stats.relayed_clients.set(core.standalone.relayed() as i64);
}

/// Applies `holdfast-mode` and `cluster-databases`.
pub(crate) fn on_config(core: &mut Core) {
    let mode = core.config.client_mode();
    let before = std::mem::replace(&mut core.standalone.mode, mode);
    let count = core.config.cluster_databases();
    let had = std::mem::replace(&mut core.standalone.databases, count);
    if before == mode && had == count {
        return;
    }
    core.store.grow(core.config.databases());
    let has_fewer = count.zip(had).is_some_and(|(count, had)| count < had);
    let leaves_standalone = before == ClientMode::Standalone && before != mode;
    if (has_fewer || leaves_standalone) && !core.config.save_points().is_empty() {
        // The last snapshot may have keys in other databases, and could not be loaded.
        save::soon(core);
    }
    // A client has chosen its protocol for the former mode.
    let is_other_kind = before != mode && [before, mode].contains(&ClientMode::Cluster);
    dismiss(core, |client| is_other_kind || count.is_some_and(|count| client.db >= count));
    on_routing(core);
}

/// Ends the connections that no longer lead to the primary.
pub(crate) fn on_routing(core: &mut Core) {
    let (routing, is_on) = (&core.routing, core.standalone.is_on());
    let is_up = is_on && routing.ok;
    let serves = is_up && !routing.lame && routing.slots_of(routing.my_id).len() == SLOTS;
    let has_failed = |id: &NodeId| {
        routing.is_primary_unreachable || routing.node(*id).is_none_or(|node| node.failed)
    };
    let primary = routing.my_primary.filter(|id| is_up && !has_failed(id));
    let state = &mut core.standalone;
    if let Some(former) = std::mem::replace(&mut state.primary, primary)
        && primary != Some(former)
    {
        state.drain(if has_failed(&former) { Duration::ZERO } else { DRAIN_TIMEOUT });
    }
    state.was_primary |= serves;
    if primary.is_some() && std::mem::take(&mut state.was_primary) {
        state.succeeded_ms = Some(core.shared.clock.now_ms());
    }
    if std::mem::replace(&mut state.serves, serves) && !serves {
        dismiss(core, |client| !client.is_reader);
    }
}

/// Closes the relayed connections of a former primary once more, after Sentinel has named its
/// successor. A client that reconnected before then was still given this node's address, and would
/// stay relayed. Called once a second.
pub(crate) fn dismiss_misdirected(core: &mut Core) {
    let (now_ms, state) = (core.shared.clock.now_ms(), &mut core.standalone);
    if !state.held.is_empty() {
        // They will be relayed only once the successor has accepted this node as its replica.
        state.succeeded_ms = state.succeeded_ms.and(Some(now_ms));
    }
    let is_due = state.succeeded_ms.take_if(|at_ms| now_ms >= *at_ms + ANNOUNCEMENT_MS).is_some();
    if is_due && core.config.sentinel_port() != 0 {
        state.drain(DRAIN_TIMEOUT);
    }
}

/// Closes the connections that this node accepted while it had no primary, once it has one. They
/// answer PING, so a connection pool would keep them.
pub(crate) fn dismiss_stranded(core: &mut Core) {
    if [false, true].into_iter().any(|secured| primary_address(core, secured).is_some()) {
        dismiss(core, |client| !client.is_reader && !client.is_local() && !client.is_stream());
    }
}

/// Closes clients once they have the replies so far. Their other requests never run.
fn dismiss(core: &mut Core, goes: impl Fn(&Client) -> bool) {
    let normal = core.clients.iter().filter(|client| client.kind == ClientKind::Normal);
    let ids: Vec<_> = normal.filter(|client| goes(client)).map(|client| client.id).collect();
    for id in ids {
        if !core.is_stream(id) {
            dispatch::forget(core, id);
            core.close_after_reply(id);
        } else if !core.is_listener(id) {
            ending::retry(core, id, UNAVAILABLE.as_str());
        }
    }
}
