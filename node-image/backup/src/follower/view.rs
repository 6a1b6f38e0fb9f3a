//! What a source says about its shards at one time.

use holdfast_wire::ledger::{Ledger, Lineage, Point};
use holdfast_wire::slot::SlotSet;

use crate::error::Error;

#[derive(Debug, Clone, Default)]
pub(crate) struct View {
    /// Identifies the source. For a Holdfast cluster, it is the cluster ID.
    pub(crate) cluster: String,
    /// A request can have keys of several slots, so all slots must be at one position.
    pub(crate) is_standalone: bool,
    /// Also those without slots, whose streams may still be needed.
    pub(crate) shards: Vec<ShardView>,
    /// Why a shard is missing. A stream that no other one has may then still exist.
    pub(crate) failure: Option<Error>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct ShardView {
    /// The source's own name for it.
    pub(crate) name: String,
    /// Of two shards that claim a slot, the one with the higher epoch has it.
    pub(crate) epoch: u64,
    /// The slots of which it had all keys at `end`.
    pub(crate) slots: SlotSet,
    /// It follows every write to these slots that was acknowledged before `time_ms`.
    pub(crate) end: Point,
    pub(crate) time_ms: i64,
    /// Its earlier streams, newest first, each with the offset up to which it has that history.
    pub(crate) forks: Vec<Point>,
    pub(crate) ledger: Ledger,
    /// It is part of a standby itself.
    pub(crate) term: Option<String>,
    /// It was demoted with this token, and its slots without a position are final at `end`.
    pub(crate) token: Option<String>,
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Size {
    pub(crate) keys: u64,
    pub(crate) bytes: u64,
}

impl View {
    pub(crate) fn unserved(&self) -> SlotSet {
        self.shards.iter().fold(SlotSet::full(), |rest, shard| rest.difference(&shard.slots))
    }

    /// Whether a stream that no shard has is gone.
    pub(super) fn is_complete(&self) -> bool {
        self.failure.is_none() && self.unserved().is_empty()
    }

    /// Each shard's index with the slots that it has, rather than another one.
    pub(crate) fn owners(&self) -> Vec<(usize, SlotSet)> {
        let mut shards: Vec<_> = self.shards.iter().enumerate().collect();
        shards.sort_by_key(|(_, shard)| std::cmp::Reverse(shard.epoch));
        let mut rest = SlotSet::full();
        let own = shards.into_iter().map(|(index, shard)| {
            let slots = shard.slots.intersection(&rest);
            rest = rest.difference(&slots);
            (index, slots)
        });
        own.filter(|(_, slots)| !slots.is_empty()).collect()
    }
}

impl ShardView {
    pub(crate) fn of(name: String, lineage: Lineage) -> Self {
        let Lineage { epoch, mut time_ms, end, forks, slots, term, token, ledger, .. } = lineage;
        // A standby has no more than it has got from its own source.
        for (_, position) in ledger.positions.of(&slots).iter() {
            time_ms = time_ms.min(position.time_ms);
        }
        Self { name, epoch, slots, end, time_ms, forks, ledger, term, token }
    }

    /// The offset up to which this shard's stream has the history of `stream`.
    pub(crate) fn shares(&self, stream: &str) -> Option<u64> {
        let fork = self.forks.iter().find(|fork| fork.stream == stream);
        if self.end.stream == stream { Some(u64::MAX) } else { fork.map(|fork| fork.offset) }
    }
}
