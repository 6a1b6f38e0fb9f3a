//! The primary's view of the connections that replicas relay, from their `reports.rs`.
//!
//! A replica whose Kubernetes node has crashed closes no connection, so its workers would stay
//! blocked here and receive jobs. TCP keepalive would not notice a frozen process.
//!
//! ```text
//!   reporting <──> in doubt: no request runs, nothing is popped ──> closed
//! ```

use std::collections::HashMap;
use std::net::SocketAddr;

use holdfast_wire::id::NodeId;

use super::dismiss;
use crate::config::Name;
use crate::engine::clients::{Client, ClientId, ClientKind};
use crate::engine::core::Core;
use crate::engine::gateway;

/// The silence after which a relay is in doubt, plus one tick: an idle replica reports in those.
const DOUBT_MS: u64 = 3 * super::reports::PERIOD_MS;
/// The silence after which its blocked clients are closed. A new replication link takes less.
const SILENCE_MS_MAX: u64 = 3000;

/// How a relayed client is connected.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Hop {
    /// The hash of the relay's generation.
    generation: u64,
    /// The other end of the socket.
    pub(crate) source: SocketAddr,
}

#[derive(Default)]
pub(super) struct Relayed {
    /// By generation, the replica and when it was last heard.
    relays: HashMap<u64, (NodeId, u64)>,
    by_source: HashMap<SocketAddr, ClientId>,
    /// By source, the reports that came before their connection: generation, client and time.
    early: HashMap<SocketAddr, (u64, SocketAddr, u64)>,
    checked_ms: u64,
}

fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

fn parse(pair: &str) -> Option<(SocketAddr, SocketAddr)> {
    let (source, client) = pair.split_once(',')?;
    Some((canonical(source.parse().ok()?), client.parse().ok()?))
}

impl Client {
    /// Whether a replica relays it.
    pub(crate) fn is_relayed(&self) -> bool {
        self.hop.is_some()
    }
}

/// False if there is no connection from that source.
fn identify(core: &mut Core, hop: Hop, address: SocketAddr) -> bool {
    let id = core.standalone.relayed.by_source.get(&hop.source);
    let Some(client) = id.and_then(|id| core.clients.get_mut(*id)) else { return false };
    (client.hop, client.address) = (Some(hop), address.to_string());
    true
}

pub(crate) fn on_accepted(core: &mut Core, id: ClientId, source: SocketAddr) {
    if !core.standalone.is_on() {
        return;
    }
    let (source, state) = (canonical(source), &mut core.standalone.relayed);
    state.by_source.insert(source, id);
    if let Some((generation, address, _)) = state.early.remove(&source) {
        identify(core, Hop { generation, source }, address);
    }
}

/// Takes a report from this connection. False if that is not a replica's link yet.
pub(crate) fn on_report(core: &mut Core, link: ClientId, report: &[u8]) -> bool {
    let is_link = core.clients.get(link).is_some_and(|link| link.kind == ClientKind::Replica);
    let node = core.replication.feed.get_mut(link).and_then(|replica| replica.node_id);
    let Some(node) = node.filter(|_| is_link) else { return false };
    let (report, now_ms) = (String::from_utf8_lossy(report), core.shared.clock.now_ms());
    let mut parts = report.split(' ');
    let generation = xxhash_rust::xxh3::xxh3_64(parts.next().unwrap_or_default().as_bytes());
    let relays = &mut core.standalone.relayed.relays;
    relays.insert(generation, (node, now_ms));
    let ended = relays.extract_if(|other, relay| relay.0 == node && *other != generation).next();
    if let Some((ended, _)) = ended {
        dismiss(core, |client| client.hop.is_some_and(|hop| hop.generation == ended));
    }
    for (source, address) in parts.filter_map(parse) {
        if !identify(core, Hop { generation, source }, address)
            && core.standalone.relayed.early.len() < core.config.size(Name::Maxclients)
        {
            core.standalone.relayed.early.insert(source, (generation, address, now_ms));
        }
    }
    true
}

/// A request shows that the relay works, even while the replica's command thread is busy.
pub(crate) fn on_input(core: &mut Core, id: ClientId) {
    let Some(hop) = core.clients.get(id).and_then(|client| client.hop) else { return };
    if let Some((_, heard_ms)) = core.standalone.relayed.relays.get_mut(&hop.generation) {
        *heard_ms = core.shared.clock.now_ms();
    }
}

/// Whether a reply may never reach this client, because its relay or its gateway is silent.
pub(crate) fn is_in_doubt(core: &Core, client: &Client) -> bool {
    if client.is_stream() {
        return gateway::link::is_in_doubt(core, client);
    }
    client.hop.is_some_and(|hop| {
        let doubt_ms = DOUBT_MS + 1000 / core.config.size(Name::Hz).max(1) as u64;
        let relay = core.standalone.relayed.relays.get(&hop.generation);
        relay.is_none_or(|(_, heard_ms)| core.shared.clock.now_ms() - heard_ms > doubt_ms)
    })
}

/// Closes the connections of the relays that are gone. Called once a second.
pub(crate) fn close_orphans(core: &mut Core) {
    // The silence may be this node's own, as after a long script. So it must outlast a call.
    let (now_ms, state) = (core.shared.clock.now_ms(), &mut core.standalone.relayed);
    let checked_ms = std::mem::replace(&mut state.checked_ms, now_ms);
    let is_silent = |heard_ms: u64| checked_ms >= heard_ms + SILENCE_MS_MAX;
    // A replica without a link sends no reports, but its idle clients and subscribers are well.
    let is_alive = |id: NodeId| core.routing.node(id).is_some_and(|node| !node.failed);
    state.relays.retain(|_, (id, heard_ms)| !is_silent(*heard_ms) || is_alive(*id));
    state.early.retain(|_, (.., at_ms)| checked_ms <= *at_ms);
    state.by_source.retain(|_, id| core.clients.get(*id).is_some());
    let is_orphan = |client: &&Client| {
        client.hop.is_some_and(|hop| {
            let relay = state.relays.get(&hop.generation);
            relay.is_none_or(|(_, heard_ms)| is_silent(*heard_ms) && client.is_waiting())
        })
    };
    let orphans: Vec<_> = core.clients.iter().filter(is_orphan).map(|client| client.id).collect();
    if !orphans.is_empty() {
        tracing::warn!(
            "Closing {} connections whose replica no longer relays them.",
            orphans.len()
        );
    }
    orphans.into_iter().for_each(|id| core.close(id));
}
