//! Publishes the node's state for `HOLDFAST STATE`, `/metrics` and the probes.
//!
//! The bus thread builds a [`NodeState`] from the cluster state and the command thread's counters.
//! Other threads read the latest one without a lock.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use holdfast_cluster::PacketCounters;
use holdfast_search::Summary;
use holdfast_wire::state::{BootState, ClosedClients, NodeState, SearchState};

use super::event_loop::{self, Bus};
use crate::base::proc_file::kernel_bytes;
use crate::base::stats::Gauge;
use crate::config::{Name, secrets};
use crate::messages::shared::resharding;

impl Bus {
    /// Rebuilds the view if it is out of date, at a limited rate.
    pub(super) fn show(&mut self) {
        self.shared.bus.tick();
        self.shared.bus.links.store(self.links.len() as u64, Relaxed);
        if !self.view_is_old || self.now_ms < self.next_view_ms {
            return;
        }
        // The cost of a rebuild grows with the cluster.
        let pace_ms = event_loop::VIEW_EVERY_MS.max(2 * self.links.len() as u64);
        self.next_view_ms = self.now_ms + pace_ms;
        // A job's progress raises no event, so keep refreshing.
        self.view_is_old = self.jobs.any_running();
        let view = &self.shared.bus;
        view.link_bytes.store(self.links.bytes() as u64, Relaxed);
        let counters = self.node.counters();
        view.packets_sent.store(total(&counters.sent), Relaxed);
        view.packets_received.store(total(&counters.received), Relaxed);
        view.packets_refused
            .store(counters.malformed + counters.other_cluster + counters.foreign, Relaxed);
        view.state.store(Arc::new(self.state()));
    }

    /// A consistent snapshot of this node's current state.
    pub(super) fn state(&self) -> NodeState {
        let mut state = self.node.state();
        let (shared, config) = (&self.shared, self.shared.config.load());
        let size = |gauge: &Gauge| u64::try_from(gauge.get()).unwrap_or(0);
        // The state machine knows `Lame` and `Leaving`, but not whether the data is loaded.
        if state.boot == BootState::Ready {
            state.boot = shared.boot();
        }
        config.text(Name::HoldfastPodUid).clone_into(&mut state.pod_uid);
        crate::VERSION.clone_into(&mut state.version);
        state.keys = size(&shared.stats.keys);
        state.keys_in_other_databases = size(&shared.stats.keys_in_other_databases);
        state.cluster_databases =
            u16::try_from(config.size(Name::ClusterDatabases)).unwrap_or(u16::MAX);
        state.highest_database = u16::try_from(shared.highest_database.get()).unwrap_or(u16::MAX);
        config.text(Name::AvailabilityZone).clone_into(&mut state.zone);
        state.mode = config.client_mode();
        state.used_bytes = size(&shared.stats.used_bytes);
        state.resident_bytes = kernel_bytes("/proc/self/status", "RssAnon:");
        state.volume = shared.stats.disk.volume();
        if let Some(fault) = shared.stats.disk.fault() {
            (state.disk_fault, state.refuses_writes) = (fault.message, fault.refuses_writes);
        }
        state.owes_file = shared.stats.owes_file.get() != 0;
        state.owes_snapshot = shared.stats.owes_snapshot.get() != 0;
        state.awaits_successor = shared.stats.awaits_successor.get() != 0;
        state.fence_token = self.controls.fence();
        let users = shared.users.load();
        state.users_revision.clone_from(&users.revision);
        state.users_fault.clone_from(&users.fault);
        let passwords = shared.passwords.load();
        state.passwords_revision.clone_from(&passwords.revision);
        state.passwords_fault.clone_from(&passwords.fault);
        let config_file = shared.config_file.load();
        state.config_revision.clone_from(&config_file.revision);
        state.config_fault.clone_from(&config_file.fault);
        if !config.text(Name::RequirepassFile).is_empty() {
            state.password_digest = secrets::hash(config.text(Name::Requirepass).as_bytes());
        }
        state.certificate = shared.tls.contexts().and_then(|contexts| contexts.shown.clone());
        state.trust = shared.tls.contexts().and_then(|contexts| contexts.trust.clone());
        state.ca_digest = shared.tls.contexts().map_or_default(|tls| tls.ca_digest.clone());
        state.certificate_fault = shared.tls.fault();
        state.tls_stage = self.links.tls_stage();
        state.has_plaintext_port = config.int(Name::Port) != 0;
        state.migrations = self.jobs.states();
        state.open_slots = resharding::state(shared);
        state.slot_sizes = resharding::sizes(shared);
        state.search = search_state(&shared.search.summary.load());
        state.standby = (**shared.standby.load()).clone();
        state.closed_clients = ClosedClients {
            evicted: shared.stats.evicted_clients.get(),
            output: shared.stats.output_buffer_disconnections.get(),
            input: shared.stats.query_buffer_disconnections.get(),
            refused: shared.stats.rejected_connections.get(),
        };
        state
    }
}

fn search_state(summary: &Summary) -> SearchState {
    SearchState {
        indexes: summary.indexes as u64,
        documents: summary.documents as u64,
        used_bytes: summary.heap_bytes as u64,
        backfills: summary.backfills as u64,
        backfill_percent: if summary.backfills > 0 { summary.backfill_percent } else { 100 },
        lacks_memory: summary.lacks_memory,
        vector_backlog: summary.vector_backlog as u64,
        inherited_backlog: summary.inherited_backlog as u64,
    }
}

fn total(counters: &PacketCounters) -> u64 {
    counters.named().iter().map(|(_, count)| count).sum()
}
