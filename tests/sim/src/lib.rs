//! Whole clusters of the real `cluster` value in virtual time, with seeded faults.
//!
//! One seed is one life: the shape of the cluster, which faults happen when, every delay. A safety
//! phase breaks things while the invariants are checked after every step; then everything heals
//! and the cluster must be whole again within a stated bound. A failure names its seed, and the
//! seed replays it to the letter; docs/simulator.md tells how to read one. Not known here: sockets,
//! files, keys.

pub mod acked_writes;
pub mod checks;
pub mod cloned_volume;
mod compat;
pub mod coverage;
mod delivery;
mod event_queue;
pub mod faults;
pub mod host;
pub mod liveness;
pub mod migration;
pub mod network;
mod process;
pub mod replication;
pub mod rng;
pub mod scenario;
pub mod world;

#[doc(hidden)]
pub use compat::*;
pub use coverage::Coverage;
pub use scenario::{Failure, simulate};
