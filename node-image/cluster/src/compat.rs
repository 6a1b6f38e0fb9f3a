//! Paths that were public in 0.1.0 and have since been renamed. New code must not use them.

#![allow(missing_docs, reason = "aliases only")]

pub use crate::config::ClientListener as Door;
pub use crate::ready::SwitchoverResult as HandOver;
pub use crate::replica_data::SyncRecord as Held;

pub mod copy {
    pub use crate::replica_data::{DataCopy, SyncRecord as Held};
}

pub mod handover {
    pub use crate::slot_handoff::{
        SourceEvent as News, SourceState as Departure, Step, TargetState as Arrival, Verdict,
    };
}
