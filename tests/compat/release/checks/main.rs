//! What earlier releases offered and stored still works. See ../README.md.
//!
//! The same code makes the fixtures: `../record` compiles it inside a release's tree and runs it
//! with `HOLDFAST_RECORD` set. So it may use only Rust paths that this release has.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "test code")]

mod backups;
mod catalog;
mod chart;
mod command_lines;
mod content;
mod crd;
mod directives;
mod fixtures;
mod graphs;
mod local;
mod manifests;
mod modules;
mod node;
mod node_interfaces;
mod operator_interfaces;
mod schema;
mod standby;
mod stored;
