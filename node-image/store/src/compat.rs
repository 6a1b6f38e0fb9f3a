//! Paths that were public in 0.1.0 and are now renamed or unused. New code must not use them.

#![allow(missing_docs, reason = "aliases only")]

pub use cut::{CutEntry, CutFilter, CutId, CutProgress};

pub mod cut {
    pub use crate::snapshot::{
        SnapshotEntry as CutEntry, SnapshotFilter as CutFilter, SnapshotId as CutId,
        SnapshotProgress as CutProgress,
    };
}

#[doc(hidden)]
impl crate::listpack::Builder {
    pub fn len_bytes(&self) -> usize {
        self.bytes.len() + 1
    }
}
