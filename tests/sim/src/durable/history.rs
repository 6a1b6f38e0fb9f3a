//! The contents of logs and lists, and the check that clients see one linear history (D3).
//!
//! Every list and every log is a path from the root of a tree, so a copy is one index, and two
//! copies of equal length differ if any of their writes do.

use crate::acked_writes::bits;
use crate::network::HostId;
use crate::replication::SAMPLES;

/// A list or a log, named by its last element. 0 is the empty one.
pub(super) type Tip = usize;

#[derive(Debug, Clone, Default)]
struct Element<T> {
    parent: Tip,
    length: u64,
    value: T,
}

#[derive(Debug)]
struct Tree<T>(Vec<Element<T>>);

impl<T: Default> Default for Tree<T> {
    fn default() -> Self {
        Self(vec![Element::default()])
    }
}

impl<T> Tree<T> {
    fn push(&mut self, parent: Tip, value: T) -> Tip {
        self.0.push(Element { parent, length: self.0[parent].length + 1, value });
        self.0.len() - 1
    }

    fn truncate(&self, mut tip: Tip, length: u64) -> Tip {
        while self.0[tip].length > length {
            tip = self.0[tip].parent;
        }
        tip
    }

    fn starts_with(&self, tip: Tip, prefix: Tip) -> bool {
        self.truncate(tip, self.0[prefix].length) == prefix
    }
}

/// The reply to a read or a write, which shows the whole list of a sample slot.
#[derive(Debug, Clone, Copy)]
pub(super) struct Reply {
    sample: usize,
    list: Tip,
    /// What clients had seen when the request began.
    seen_before: Tip,
    /// The log offset that it depends on.
    pub(super) offset: u64,
}

/// Everything that was ever written.
#[derive(Debug, Default)]
pub(super) struct History {
    /// Each element has the bitmask of the hosts that have ever held it, in memory or on disk.
    lists: Tree<u32>,
    /// Each entry has the resulting list of every sample slot, and the offset of its last change.
    logs: Tree<[(Tip, u64); SAMPLES.len()]>,
    /// The longest list of each sample slot that a client has seen.
    seen: [Tip; SAMPLES.len()],
}

impl History {
    pub(super) fn offset(&self, log: Tip) -> u64 {
        self.logs.0[log].length
    }

    pub(super) fn truncate(&self, log: Tip, offset: u64) -> Tip {
        self.logs.truncate(log, offset)
    }

    pub(super) fn continues(&self, log: Tip, prefix: Tip) -> bool {
        self.logs.starts_with(log, prefix)
    }

    pub(super) fn list(&self, log: Tip, sample: usize) -> Tip {
        self.logs.0[log].value[sample].0
    }

    /// The log with one more entry, which replaces a list.
    pub(super) fn set(&mut self, log: Tip, sample: usize, list: Tip) -> Tip {
        let mut lists = self.logs.0[log].value;
        lists[sample] = (list, self.offset(log) + 1);
        self.logs.push(log, lists)
    }

    /// The log with one more entry, which appends a new element to a list.
    pub(super) fn append(&mut self, log: Tip, sample: usize) -> Tip {
        let list = self.lists.push(self.list(log, sample), 0);
        self.set(log, sample, list)
    }

    /// What a host holds has grown from `before` to `log`.
    pub(super) fn note_held(&mut self, host: HostId, before: Tip, mut log: Tip) {
        while self.offset(log) > self.offset(before) {
            for (mut list, _) in self.logs.0[log].value {
                while list != 0 && self.lists.0[list].value >> host & 1 == 0 {
                    self.lists.0[list].value |= 1 << host;
                    list = self.lists.0[list].parent;
                }
            }
            log = self.logs.0[log].parent;
        }
    }

    pub(super) fn read(&self, log: Tip, sample: usize) -> Reply {
        let (list, offset) = self.logs.0[log].value[sample];
        Reply { sample, list, seen_before: self.seen[sample], offset }
    }

    /// True if the log has everything in that sample slot that a client has seen.
    pub(super) fn is_complete(&self, log: Tip, sample: usize) -> bool {
        self.lists.starts_with(self.list(log, sample), self.seen[sample])
    }

    /// Writes to these sample slots may have been lost: the mode was off, or a record says so.
    pub(super) fn forget_replies(&mut self, samples: u16) {
        bits(samples).for_each(|sample| self.seen[sample] = 0);
    }

    /// A client receives a reply.
    pub(super) fn deliver(
        &mut self,
        host: HostId,
        reply: Reply,
        copies: usize,
    ) -> Result<(), String> {
        let Reply { sample, list, seen_before, .. } = reply;
        let is_newest = self.lists.starts_with(list, self.seen[sample]);
        let is_linear = is_newest || self.lists.starts_with(self.seen[sample], list);
        if !is_linear || !self.lists.starts_with(list, seen_before) {
            return Err(format!(
                "D3: host {host} hides acknowledged writes of sample slot {sample}"
            ));
        }
        let disks = self.lists.0[list].value;
        if list != 0 && (disks >> host & 1 == 0 || (disks.count_ones() as usize) < copies) {
            return Err(format!(
                "D3: host {host} exposes a write that only hosts {disks:b} stored"
            ));
        }
        if is_newest {
            self.seen[sample] = list;
        }
        Ok(())
    }
}
