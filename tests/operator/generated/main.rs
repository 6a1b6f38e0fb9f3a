//! Generated files and the chart are consistent with the code. `UPDATE_EXPECT=1` rewrites them.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test ends by it")]

mod acl;
mod chart;
mod command_line;
mod conditions;
mod crd;
mod crd_reference;
mod directives;
mod files;
mod instance_chart;
mod manual;
mod metrics;
mod phrases;
