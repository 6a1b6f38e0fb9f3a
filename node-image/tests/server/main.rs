//! Promises of one real process on loopback: connections, transactions, waiting, configuration.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test ends by it")]

mod blocking;
mod client_limits;
mod configuration;
mod connections;
mod costs;
mod effects;
mod ending;
mod eviction;
mod functions;
mod harness;
mod input;
mod listening;
mod mounted;
mod notifications;
mod observed;
mod pubsub;
mod replicas;
mod scripts;
mod tls;
mod tracking;
mod transactions;
mod valkey;
