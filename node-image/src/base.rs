//! Building blocks that depend on nothing else in this crate.

pub(crate) mod allocator;
pub mod clock;
pub mod durable;
pub mod effect_log;
pub(crate) mod reply_text;
pub mod stats;
