//! The bytes that the modelled nodes hold.

use holdfast_wire::slot::{Slot, SlotSet};
use holdfast_wire::slot_sizes::SlotSizes;

use super::{Node, World};

/// The size of a key, unless the test sets [`World::key_bytes`].
const KEY_BYTES: u64 = 1000;

impl World {
    pub(crate) fn bytes_of(&self, keyed: &SlotSet) -> u64 {
        match self.key_bytes {
            Some(bytes) => keyed.iter().map(|slot| bytes(slot.0)).sum(),
            None => u64::from(keyed.len()) * KEY_BYTES,
        }
    }

    /// Measuring is slow, so the nodes do it only where it can change a plan.
    pub(super) fn slot_sizes_of(&self, node: &Node) -> SlotSizes {
        let matters = self.key_bytes.is_some() || self.balances_memory();
        if !matters {
            return SlotSizes::default();
        }
        let bytes = self.key_bytes.unwrap_or(|_| KEY_BYTES);
        let size = |slot: Slot| (slot, if node.keyed.contains(slot) { bytes(slot.0) } else { 0 });
        SlotSizes {
            ranges: SlotSizes::group(&node.slots.iter().map(size).collect::<Vec<_>>()),
            moved_ago_ms: node.moved_at_ms.map(|at_ms| (self.now_ms - at_ms) as u64),
        }
    }

    pub(crate) fn balances_memory(&self) -> bool {
        self.spec["rebalance"]["policy"] == "Memory"
    }

    /// The bytes of each running primary with slots, from the smallest up.
    pub(crate) fn shard_bytes(&self) -> Vec<u64> {
        let owners = self.nodes.values().filter(|node| node.alive && !node.slots.is_empty());
        let mut all: Vec<u64> = owners.map(|node| self.bytes_of(&node.keyed)).collect();
        all.sort_unstable();
        all
    }

    /// Whether no two shards differ by more than this share of the larger one.
    pub(crate) fn is_balanced_within(&self, percent: u64) -> bool {
        let all = self.shard_bytes();
        all[0] * 100 >= all[all.len() - 1] * (100 - percent)
    }
}
