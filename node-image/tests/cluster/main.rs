//! Promises of a cluster of real processes on loopback, seen from outside.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test ends by it")]

mod client;
mod external;
mod failover;
mod flushes;
mod foreign_replicas;
mod formation;
mod functions;
mod garbage;
mod handover;
mod healing;
mod leases;
mod long_moves;
mod migration;
mod next_life;
mod nodes;
mod open_slots;
mod passwords;
mod pubsub;
mod rolling;
mod scan;
mod secured;
mod shutdown;
mod stale_clients;
mod stock;
mod strangers;
mod successors;
