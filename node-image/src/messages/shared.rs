//! State that all threads may read without a lock: configuration, counters, routing and run id.
//!
//! Only the command thread publishes a configuration, and only the bus thread a routing table.

pub(crate) mod bus_view;
pub(crate) mod idle;
pub(crate) mod lease;
pub(crate) mod peers;
pub(crate) mod report;
pub(crate) mod resharding;
pub(crate) mod runtime_catalog;
pub(crate) mod search;
pub(crate) mod sentinel;
pub(crate) mod top;

use std::sync::Arc;
use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::Relaxed;

use arc_swap::ArcSwap;
use holdfast_wire::id::BootId;
use holdfast_wire::state::BootState;
use holdfast_wire::traffic;

use super::mounted::FileReport;
use crate::base::clock;
use crate::base::log_index::LogIndex;
use crate::base::stats::{Gauge, Stats};
use crate::config::logging::Log;
use crate::config::{Config, Name};
use crate::net::tls::{self, Contexts};

/// State that all threads may read.
pub struct Shared {
    /// Configuration in force.
    pub config: ArcSwap<Config>,
    /// Counters.
    pub stats: Stats,
    /// The statistics that are not plain counters.
    pub report: ArcSwap<report::Report>,
    /// Random ID of this incarnation, new at each start.
    pub boot_id: BootId,
    /// INFO's `run_id`: 40 hexadecimal digits.
    pub run_id: String,
    /// Unix time of the start in milliseconds.
    pub started_ms: u64,
    /// Level and role of log lines.
    pub log: Log,
    /// Certificates in force.
    pub tls: tls::Tls,
    /// Which users of `users-file` are in force.
    pub users: ArcSwap<FileReport>,
    /// Which password list is in force.
    pub passwords: ArcSwap<FileReport>,
    /// Which configuration file is in force, if the file is watched.
    pub config_file: ArcSwap<FileReport>,
    /// The clock against which the bus and command threads check leases.
    pub clock: clock::SteadyClock,
    /// Until when this node may acknowledge writes.
    pub leave: lease::WriteLease,
    /// What the bus thread last published.
    pub bus: bus_view::BusView,
    /// The stage at which slot migrations pause (DEBUG MIGRATION-HOLD), or 0.
    pub migration_held_at: AtomicU8,
    /// Open slots and misplaced keys, as the command thread last reported them.
    pub resharding: resharding::Resharding,
    pub(crate) idle: idle::IdleState,
    pub(crate) sentinel: sentinel::SentinelState,
    pub(crate) search: search::SearchState,
    /// The users, scripts and settings made by command, as other nodes may have them.
    pub(crate) runtime_catalog: ArcSwap<holdfast_search::Catalog>,
    pub(crate) standby: ArcSwap<holdfast_wire::standby::StandbyState>,
    /// The highest database that has keys.
    pub(crate) highest_database: Gauge,
    /// The reply of `HOLDFAST TRAFFIC`.
    pub(crate) traffic: ArcSwap<traffic::Report>,
    pub(crate) top: top::Requests,
    /// The disk thread fills it for the readers of the append-only file.
    pub(crate) log_index: Arc<LogIndex>,
    boot: AtomicU8,
}

impl Shared {
    /// The state of a node that is starting now.
    pub fn new(
        config: Arc<Config>,
        boot_id: BootId,
        run_id: String,
        now_ms: u64,
        log: Log,
    ) -> Self {
        Shared {
            config: ArcSwap::new(config),
            stats: Stats::default(),
            report: ArcSwap::default(),
            boot_id,
            run_id,
            started_ms: now_ms,
            log,
            tls: tls::Tls::default(),
            users: ArcSwap::default(),
            passwords: ArcSwap::default(),
            config_file: ArcSwap::default(),
            clock: clock::SteadyClock::default(),
            leave: lease::WriteLease::default(),
            bus: bus_view::BusView::default(),
            migration_held_at: AtomicU8::new(0),
            resharding: resharding::Resharding::default(),
            idle: idle::IdleState::default(),
            sentinel: sentinel::SentinelState::default(),
            search: search::SearchState::default(),
            runtime_catalog: ArcSwap::default(),
            standby: ArcSwap::default(),
            highest_database: Gauge::default(),
            traffic: ArcSwap::default(),
            top: top::Requests::default(),
            log_index: Arc::default(),
            boot: AtomicU8::new(0),
        }
    }

    /// The current boot state.
    pub(crate) fn boot(&self) -> BootState {
        match self.boot.load(Relaxed) {
            0 => BootState::Loading,
            1 => BootState::Ready,
            2 => BootState::Lame,
            _ => BootState::Leaving,
        }
    }

    /// Sets the boot state.
    pub fn set_boot(&self, state: BootState) {
        let number = match state {
            BootState::Loading => 0,
            BootState::Ready => 1,
            BootState::Lame => 2,
            BootState::Leaving => 3,
        };
        self.boot.store(number, Relaxed);
    }
}

/// TLS contexts for connections to other nodes. `None` if they use plaintext.
pub(crate) fn cluster_tls(shared: &Shared) -> Option<Arc<Contexts>> {
    shared.config.load().yes(Name::TlsCluster).then(|| shared.tls.contexts()).flatten()
}

/// The stage at which migrations pause (DEBUG MIGRATION-HOLD).
pub(crate) fn migration_held_at(shared: &Shared) -> u8 {
    shared.migration_held_at.load(std::sync::atomic::Ordering::Relaxed)
}
