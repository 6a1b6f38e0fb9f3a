//! Statistics of the command thread: latency, slow and large commands, and per-command and per-slot
//! costs.

pub(crate) mod command_log;
pub(crate) mod command_stats;
pub(crate) mod hot_keys;
pub(crate) mod latency;
pub(crate) mod slot_stats;
