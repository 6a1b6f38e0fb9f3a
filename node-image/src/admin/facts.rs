//! Collects the data for the HTTP endpoints from the counters that other threads publish.

use std::sync::{Mutex, PoisonError};

use holdfast_search::Summary;
use holdfast_wire::durability::DurabilityState;
use holdfast_wire::state::{BootState, ClientMode, NodeRole, NodeState};

use super::catch_up::CatchUp;
use super::search::{FirstBuild, SearchFacts};
use super::standby::StandbyFacts;
use super::{Health, NodeFacts};
use crate::base::clock::unix_ms;
use crate::base::proc_file::{kernel_bytes, system_bytes};
use crate::base::stats::Gauge;
use crate::config::Name;
use crate::messages::shared::Shared;

/// Collects the current values. Only a scrape needs those that cost a system call.
pub(super) fn of(
    shared: &Shared,
    after_sync: &Mutex<(CatchUp, FirstBuild)>,
    is_scrape: bool,
) -> NodeFacts {
    let (stats, now_ms) = (&shared.stats, unix_ms());
    let size = |gauge: &Gauge| u64::try_from(gauge.get()).unwrap_or(0);
    let state = shared.bus.state();
    let (packets_sent, packets_read, packets_refused) = shared.bus.packets();
    // In this order, because the indexes of new data are published before the link is reported up.
    let health = health(shared, &state, now_ms);
    let summary = Summary::clone(&shared.search.summary.load());
    let (first_lag_bytes, is_awaited) = {
        let (catch_up, build) = &mut *after_sync.lock().unwrap_or_else(PoisonError::into_inner);
        let at_ms = shared.clock.now_ms();
        (catch_up.update(&health, state.lag_bytes, at_ms), build.update(&health, &summary, at_ms))
    };
    NodeFacts {
        health,
        first_lag_bytes,
        search: SearchFacts { summary, cursors: size(&shared.search.cursors), is_awaited },
        standby: StandbyFacts { state: (**shared.standby.load()).clone(), unix_ms: now_ms as i64 },
        uptime_s: now_ms.saturating_sub(shared.started_ms) / 1000,
        used_bytes: size(&stats.used_bytes),
        max_bytes: size(&stats.maxmemory_bytes),
        clients: size(&stats.clients),
        clients_blocked: size(&stats.blocked_clients),
        clients_relayed: size(&stats.relayed_clients),
        connections_accepted: stats.connections.get(),
        connections_refused: stats.rejected_connections.get(),
        commands: stats.commands.get(),
        net_in_bytes: stats.net_input_bytes.get(),
        net_out_bytes: stats.net_output_bytes.get(),
        keys: size(&stats.keys),
        hits: stats.keyspace_hits.get(),
        misses: stats.keyspace_misses.get(),
        expired: stats.expired_keys.get(),
        evicted: stats.evicted_keys.get(),
        offset: size(&stats.offset),
        replicas: size(&stats.replicas),
        slots_assigned: u64::from(state.slots_assigned),
        slots_pfail: slots_of_peers(&state, |peer| peer.pfail),
        slots_fail: slots_of_peers(&state, |peer| peer.fail),
        known_nodes: state.peers.len() as u64 + 1,
        cluster_size: cluster_size(&state),
        current_epoch: state.current_epoch,
        config_epoch: state.config_epoch,
        packets_sent,
        packets_read,
        packets_refused,
        messages_lost: shared.bus.messages_lost(),
        copies: durable(&state)
            .filter(|_| state.role == NodeRole::Primary)
            .map(|it| (it.copies, it.min_copies)),
        commit_seconds: stats.commit_seconds.clone(),
        volume: stats.disk.volume(),
        max_clients: shared.config.load().size(Name::Maxclients) as u64,
        resident_bytes: if is_scrape { kernel_bytes("/proc/self/status", "VmRSS:") } else { 0 },
        system_bytes: system_bytes(),
        report: shared.report.load_full(),
        // Each migration is counted only on its source.
        migrations_running: state
            .migrations
            .iter()
            .filter(|job| job.outgoing && job.state == "running")
            .count() as u64,
    }
}

fn durable(state: &NodeState) -> Option<&DurabilityState> {
    Some(&state.durability).filter(|durability| durability.is_active)
}

/// In standalone mode, a replica that does not reach its primary must get no clients. Its link
/// stays up until `repl-timeout`.
fn cannot_relay(state: &NodeState) -> bool {
    state.mode != ClientMode::Cluster
        && state.peers.iter().any(|peer| peer.pfail && peer.node_id == state.primary_id)
}

fn health(shared: &Shared, state: &NodeState, now_ms: u64) -> Health {
    let cluster_enabled = shared.config.load().cluster_enabled();
    let idle = |tick_ms: u64| if tick_ms == 0 { 0 } else { now_ms.saturating_sub(tick_ms) };
    let core_tick_ms = u64::try_from(shared.stats.core_tick_ms.get()).unwrap_or(0);
    Health {
        // Outside cluster mode, only the command thread sets the boot state.
        boot: match (cluster_enabled, state.boot) {
            (true, BootState::Lame) => BootState::Lame,
            _ => shared.boot(),
        },
        loaded_percent: shared.stats.loaded_percent.get(),
        role: state.role,
        cluster_enabled,
        cluster_ok: state.cluster_ok,
        slots_owned: slots(&state.slots),
        is_managed: !state.pod_uid.is_empty(),
        is_followed: state.peers.iter().any(|peer| peer.primary_id == state.node_id),
        arbiter_votes: Some(&state.voting).filter(|voting| voting.is_arbiter).map(|voting| {
            state.node_id.parse().is_ok_and(|id| voting.voters.oldest().has_arbiter(id))
        }),
        replica_in_sync: shared.stats.link_up.get() != 0
            && !cannot_relay(state)
            && durable(state).is_none_or(|it| it.is_member),
        bus_idle_ms: if cluster_enabled { idle(shared.bus.tick_ms()) } else { 0 },
        core_idle_ms: idle(core_tick_ms),
        disk_fault: shared.stats.disk.fault(),
    }
}

fn slots(ranges: &[(u16, u16)]) -> u16 {
    ranges.iter().map(|(start, end)| end - start + 1).sum()
}

fn slots_of_peers(
    state: &NodeState,
    which: impl Fn(&holdfast_wire::state::PeerState) -> bool,
) -> u64 {
    state.peers.iter().filter(|peer| which(peer)).map(|peer| u64::from(slots(&peer.slots))).sum()
}

fn cluster_size(state: &NodeState) -> u64 {
    let others = state.peers.iter().filter(|p| p.role == NodeRole::Primary && !p.slots.is_empty());
    others.count() as u64 + u64::from(!state.slots.is_empty())
}
