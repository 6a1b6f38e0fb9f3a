//! Paths that were released and are now renamed or unused. New code must not use them.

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

impl crate::Store {
    #[deprecated(note = "use `take_changed_with_loans`")]
    pub fn take_changed(&mut self, id: CutId, sink: &mut dyn FnMut(CutEntry<'_>)) -> bool {
        self.take_changed_with_loans(id, &mut Vec::new(), sink)
    }
}
