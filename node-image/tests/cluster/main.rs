//! Black-box tests of clusters of real node processes on loopback.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test ends by it")]

mod agent_limits;
mod arbiters;
mod atomic_migration;
mod backup_agent;
mod client;
mod client_state;
mod databases;
mod durable_mode;
mod external;
mod failover;
mod final_marks;
mod flushes;
mod foreign_replicas;
mod formation;
mod functions;
mod gateway;
mod gateway_links;
mod ipv6;
mod leases;
mod migration;
mod migration_failover;
mod mixed_clusters;
mod nodes;
mod open_slots;
mod overrides;
mod passwords;
mod pubsub;
mod random_input;
mod relayed;
mod restart;
mod rolling_restart;
mod scan;
mod search;
mod self_repair;
mod sentinel;
mod shutdown;
mod slow_migration;
mod stale_clients;
mod stale_volume;
mod standalone;
mod tls;
mod tls_transition;
mod traffic;
mod types;
