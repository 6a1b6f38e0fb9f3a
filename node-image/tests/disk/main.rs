//! Promises about files and replicas, seen from outside: real processes on loopback, among them
//! Debian's redis-server 7.0.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test ends by it")]

mod aof;
mod bounded;
mod check;
mod crash_points;
mod failover;
mod faulty_disk;
mod first_base;
mod full_volume;
mod functions;
mod held_replies;
mod lame;
mod lookups;
mod replication;
mod restart;
mod servers;
mod snapshot;
mod streams;
mod switched;
mod traced;
mod turns;
