//! A deterministic simulator: whole clusters run the real protocol in virtual time, with faults.
//!
//! The seed determines a run: the cluster's shape, the faults and every delay. A safety phase
//! injects faults and checks the invariants after every step. Then the faults stop, and the cluster
//! must recover within a stated bound. A failure prints its seed, which reproduces it exactly. See
//! `docs/development/simulator.md`.

pub mod acked_writes;
pub mod checks;
pub mod cloned_volume;
pub mod coverage;
mod delivery;
mod durable;
mod event_queue;
pub mod faults;
mod gateway;
pub mod host;
pub mod liveness;
pub mod migration;
pub mod network;
mod process;
mod quiet;
pub mod replication;
pub mod rng;
pub mod scale;
pub mod scenario;
pub mod small_cluster;
pub mod voter_checks;
pub mod world;

pub use coverage::Coverage;
pub use durable::{simulate_durable, simulate_rollback};
pub use gateway::{GATEWAY_MUTANTS, simulate_gateway};
pub use scenario::{Failure, simulate};
pub use small_cluster::simulate_small;
