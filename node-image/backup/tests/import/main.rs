//! Runs the agent against node processes and a source on loopback, without Kubernetes.
//!
//! These tests need `holdfast-node` in the target directory, which `cargo test --workspace` builds.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test ends by it")]

mod archive;
mod connections;
mod databases;
mod deletion;
mod every_write;
mod failover;
mod harness;
mod large;
mod memory;
mod newer;
mod redis_modules;
mod relay;
mod resume;
mod search;
mod source_loss;
mod standby;
mod stream;
mod types;
