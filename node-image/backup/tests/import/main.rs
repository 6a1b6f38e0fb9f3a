//! Runs the agent against node processes and a source on loopback, without Kubernetes.
//!
//! These tests need `holdfast-node` in the target directory, which `cargo test --workspace` builds.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test ends by it")]

mod every_write;
mod harness;
mod large;
mod source_loss;
mod stream;
