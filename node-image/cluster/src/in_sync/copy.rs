//! The ID of this node's copy. It lasts exactly as long as the node has what it has acknowledged.
//!
//! ```text
//!               nodes.conf says so, and only then acknowledgements come from memory
//!   on disk  ─────────────────────────────────────────────────────────────────────>  in memory
//!            <─────────────────────────────────────────────────────────────────────
//!               acknowledgements follow the fsync, and the file has all earlier ones
//! ```
//!
//! A copy on disk survives a restart, unless the files are damaged. A copy in memory survives only
//! a shutdown that has saved all of it. The node still votes on records after that, because
//! nodes.conf has its promises. Since this concerns only the node itself, the members of one set
//! may differ in it, and a change between the two modes needs no agreement.
//!
//! A node that needs a full sync first leaves the set, and then discards the ID. So a member never
//! takes a snapshot from an outdated primary, and no record matches a partial copy.

use std::fmt::Write;

use holdfast_wire::durability::Mode;
use holdfast_wire::id::ShardId;

use crate::mutant::Mutant;
use crate::node::Node;

/// The names of its variable in nodes.conf.
pub(super) const ON_DISK: &str = "copy";
pub(super) const IN_MEMORY: &str = "memoryCopy";

/// This node's copy of a shard's data.
#[derive(Debug, Clone, Copy)]
pub(super) struct OwnCopy {
    shard: ShardId,
    pub(super) id: u64,
    is_in_memory: bool,
}

impl OwnCopy {
    pub(super) fn print(&self, text: &mut String) {
        let name = if self.is_in_memory { IN_MEMORY } else { ON_DISK };
        let _ = write!(text, " {name}:{} {}", self.shard, self.id);
    }

    pub(super) fn read(name: &str, shard: ShardId, value: &str) -> Option<Self> {
        Some(Self { shard, id: value.parse().ok()?, is_in_memory: name == IN_MEMORY })
    }
}

impl Node {
    /// The ID of this node's copy of its present shard.
    pub(super) fn copy_id(&self) -> Option<u64> {
        self.in_sync.copy.filter(|copy| copy.shard == self.shard()).map(|copy| copy.id)
    }

    /// True unless the configuration demands an fsync. A node with `async` has no need of a file,
    /// and so must do without one until its shard's set is dissolved.
    pub(super) fn counts_memory(&self) -> bool {
        self.config().durability != Mode::Sync
    }

    /// True if a crash would end this node's copy, or the one that it gets next.
    pub(super) fn is_copy_in_memory(&self) -> bool {
        self.counts_memory() || self.in_sync.copy.is_some_and(|copy| copy.is_in_memory)
    }

    /// True if this node could commit a write as the primary.
    pub(super) fn can_hold_writes(&self) -> bool {
        let report = &self.facts().commit;
        if self.counts_memory() { !report.is_absent } else { report.has_file }
    }

    /// The data is loaded. `is_damaged` means that some or all of it was missing.
    pub(crate) fn on_data_loaded(&mut self, is_damaged: bool) {
        self.in_sync.is_loaded = true;
        self.begin_rollback_check();
        let saved = self.facts().commit.saved_copy;
        let has_ended = |copy: OwnCopy| copy.is_in_memory && saved != Some(copy.id);
        if is_damaged && !self.config().is(Mutant::StaysMemberWithoutData)
            || self.in_sync.copy.is_some_and(has_ended)
                && !self.config().is(Mutant::KeepsCopyOverRestart)
        {
            self.set_copy(None);
        }
    }

    /// The data side learns of the change only once nodes.conf has it.
    fn set_copy(&mut self, copy: Option<OwnCopy>) {
        if std::mem::replace(&mut self.in_sync.copy, copy).or(copy).is_some() {
            self.request_save();
            self.in_sync.saved_by = self.next_ticket();
        }
    }

    pub(super) fn new_copy(&mut self) -> u64 {
        let id = u64::from_le_bytes(self.rng.bytes()) >> 1;
        self.set_copy(Some(OwnCopy {
            shard: self.shard(),
            id,
            is_in_memory: self.counts_memory(),
        }));
        id
    }

    /// Gives a replica's copy an ID while it streams, and discards the ID before a full sync.
    pub(super) fn maintain_copy(&mut self) {
        let needs_full_sync = self.facts().commit.needs_full_sync;
        let is_needed = self.is_member() && !self.config().is(Mutant::LeavesUnasked)
            || self.is_best_remaining();
        if self.record().is_none()
            || self.in_sync.copy.is_some_and(|copy| copy.shard != self.shard())
            || needs_full_sync && self.in_sync.is_loaded && !is_needed
        {
            self.set_copy(None);
        } else if let Some(copy) = self.in_sync.copy {
            self.follow_mode(copy);
        } else if self.is_in_sync() || self.is_best_remaining() {
            self.new_copy();
        }
    }

    /// Moves the copy between memory and disk. What the previous process left must be judged by the
    /// variable that it wrote, so this waits for the end of the loading.
    fn follow_mode(&mut self, copy: OwnCopy) {
        let (report, rules) = (&self.facts().commit, &self.in_sync.rules);
        let is_on_disk = report.is_on_disk && report.serial == rules.serial && rules.is_loaded
            || self.config().is(Mutant::StoresCopyEarly);
        let is_in_memory = self.counts_memory() || copy.is_in_memory && !is_on_disk;
        if is_in_memory != copy.is_in_memory && self.in_sync.is_loaded {
            self.set_copy(Some(OwnCopy { is_in_memory, ..copy }));
        }
    }
}
