//! Black-box tests of one real node process on loopback.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test ends by it")]

mod aggregation;
mod blocking;
mod client_limits;
mod configuration;
mod connections;
mod core_types;
mod costs;
mod effects;
mod eviction;
mod functions;
mod harness;
mod input;
mod introspection;
mod io_threads;
mod listening;
mod mounted_secrets;
mod notifications;
mod pubsub;
mod replicas;
mod scripts;
mod search;
mod shutdown;
mod tls;
mod tracking;
mod transactions;
mod types;
mod valkey;
