//! Statistics of the command thread: latency, slow and large commands, and per-command and per-slot
//! costs.

pub mod command_log;
pub mod command_stats;
pub(crate) mod hot_keys;
pub mod latency;
pub mod slot_stats;
