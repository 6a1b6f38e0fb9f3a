//! Black-box tests of persistence and replication, with real processes on loopback. The ignored
//! tests also involve Redis 7.0, which their names call a "stock" server.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test ends by it")]

mod aof;
mod aof_toggle;
mod backpressure;
mod check;
mod crash_points;
mod data_marker;
mod failover;
mod faulty_disk;
mod first_base;
mod fsync_policy;
mod full_volume;
mod functions;
mod graphs;
mod refusal;
mod replication;
mod restart;
mod search;
mod servers;
mod slow_dns;
mod snapshot;
mod strace;
mod streams;
mod sync_latency;
mod types;
