//! A deterministic simulator: whole clusters run the real protocol in virtual time, with faults.
//!
//! The seed determines a run: the cluster's shape, the faults and every delay. A safety phase
//! injects faults and checks the invariants after every step. Then the faults stop, and the cluster
//! must recover within a stated bound. A failure prints its seed, which reproduces it exactly. See
//! `docs/development/simulator.md`.

#![warn(unreachable_pub)]

mod acked_writes;
mod checks;
mod cloned_volume;
mod coverage;
mod delivery;
mod durable;
mod event_queue;
mod faults;
mod gateway;
mod host;
mod liveness;
mod migration;
mod network;
mod process;
mod quiet;
mod replication;
mod rng;
pub mod scale;
mod scenario;
mod small_cluster;
mod voter_checks;
mod world;

pub use coverage::Coverage;
pub use durable::{simulate_durable, simulate_replicated, simulate_rollback};
pub use gateway::{GATEWAY_MUTANTS, simulate_gateway};
pub use scenario::{Failure, simulate};
pub use small_cluster::simulate_small;
