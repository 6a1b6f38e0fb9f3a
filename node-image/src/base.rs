//! Building blocks that depend on nothing else in this crate: clocks, counters, the effect log and
//! durable file operations.

pub(crate) mod buffer_budget;
pub(crate) mod client_id;
pub mod clock;
pub(crate) mod durable;
pub(crate) mod effect_log;
pub(crate) mod error_reply;
pub(crate) mod latency_event;
pub(crate) mod log_index;
pub(crate) mod proc_file;
pub(crate) mod reply_text;
pub(crate) mod stats;
