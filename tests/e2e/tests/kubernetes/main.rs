//! End-to-end tests: the operator and its nodes on a real Kubernetes cluster.
//!
//! Every test is ignored by default and needs `HOLDFAST_E2E_CONTEXT`. Those under `rig::` run only
//! on tests/rig. See docs/development/testing.md.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test ends by it")]

mod add_ons;
mod chart;
mod config;
mod data_loss;
mod deletion;
mod drain;
mod embedded_api;
mod gateway;
mod lifecycle;
mod memory;
mod monitoring;
mod passwords;
mod platform;
mod pod_loss;
mod pod_settings;
mod redis_tools;
mod rig;
mod rolling_update;
mod scaling;
mod standalone;
mod status;
mod storage;
mod tls;
mod validation;
