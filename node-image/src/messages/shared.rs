//! What all threads of a node may look at: configuration, counters, routing, identity of this run.
//!
//! Everything here is read without a lock. Not known here: who changes it, but for the rule that
//! the core alone stores a new configuration and the bus thread alone a new routing.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};

use arc_swap::ArcSwap;
use holdfast_wire::id::BootId;
use holdfast_wire::state::BootState;

use crate::base::clock;
use crate::base::stats::Stats;
use crate::cluster_bus::state;
use crate::config::Config;
use crate::config::logging::Log;
use crate::engine::acl::mounted::FileReport;
use crate::engine::dispatch::write_lease;
use crate::engine::migration::open_slots;
use crate::net::tls;

/// What all threads may look at.
pub struct Shared {
    /// Configuration in force.
    pub config: ArcSwap<Config>,
    /// Counters.
    pub stats: Stats,
    /// Random name of this run, new at each start.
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
    /// Which configuration file is in force, where it is followed.
    pub config_file: ArcSwap<FileReport>,
    /// The clock that the bus and the cores compare leases by.
    pub clock: clock::SteadyClock,
    /// Until when this node may acknowledge writes.
    pub leave: write_lease::Leave,
    /// What the bus thread last showed.
    pub bus: state::BusView,
    /// A stage at which slot migrations rest (DEBUG MIGRATION-HOLD); 0 for none.
    pub migration_held_at: AtomicU8,
    /// Open slots and misplaced keys, as the core last reported them.
    pub resharding: open_slots::Resharding,
    boot: AtomicU8,
}

impl Shared {
    /// A start that begins now.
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
            boot_id,
            run_id,
            started_ms: now_ms,
            log,
            tls: tls::Tls::default(),
            users: ArcSwap::default(),
            config_file: ArcSwap::default(),
            clock: clock::SteadyClock::default(),
            leave: write_lease::Leave::default(),
            bus: state::BusView::default(),
            migration_held_at: AtomicU8::new(0),
            resharding: open_slots::Resharding::default(),
            boot: AtomicU8::new(0),
        }
    }

    /// How far the start has come.
    pub fn boot(&self) -> BootState {
        match self.boot.load(Relaxed) {
            0 => BootState::Loading,
            1 => BootState::Ready,
            2 => BootState::Lame,
            _ => BootState::Leaving,
        }
    }

    /// Says how far the start has come.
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
