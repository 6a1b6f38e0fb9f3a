//! All chains of a cluster: which times they can restore, and from where each slot comes. Pure.

use std::collections::BTreeSet;

use holdfast_wire::log_mark::Position;
use holdfast_wire::slot::SlotSet;
use serde::{Deserialize, Serialize};

use super::Chain;
use crate::format::Snapshot;

/// A slot that no shard has at the target time comes from one that claims it within this time.
const CLAIM_MS_MAX: i64 = 1000;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Catalog {
    pub(crate) chains: Vec<Chain>,
    /// The IDs of the snapshots of backups whose verification has failed.
    #[serde(default)]
    pub(crate) corrupt: BTreeSet<String>,
}

/// Slots to take from a snapshot, or from the state that a chain reaches from it at some time.
pub(crate) struct Piece<'a> {
    pub(crate) slots: SlotSet,
    pub(crate) base: &'a Snapshot,
    pub(crate) replay: Option<(&'a Chain, i64)>,
}

impl Catalog {
    pub(crate) fn open_chain(&mut self, stream: &str) -> Option<&mut Chain> {
        let is_last = |chain: &Chain| chain.streams.last().is_some_and(|(last, _)| last == stream);
        self.chains.iter_mut().find(|chain| !chain.is_closed && is_last(chain))
    }

    /// Finds or starts the chain of a primary with these slots. Returns the offset to read from.
    pub(crate) fn attach(&mut self, position: &Position, slots: &SlotSet) -> u64 {
        if let Some(chain) = self.open_chain(&position.stream) {
            return chain.end;
        }
        // A replica that leaves its shard forks the stream too.
        if let Some((parent, offset)) = &position.fork
            && let Some(chain) = self.open_chain(parent)
            && chain.changes.last().is_some_and(|last| last.slots.intersects(slots))
            && chain.fork(&position.stream, *offset)
        {
            return chain.end;
        }
        let streams = vec![(position.stream.clone(), position.offset)];
        self.chains.push(Chain { streams, end: position.offset, ..Chain::default() });
        position.offset
    }

    pub(crate) fn add_base(&mut self, base: &Snapshot) {
        self.chains.iter_mut().for_each(|chain| chain.add_base(base));
    }

    /// Exactly one source for each slot at this time, or `None`.
    pub(crate) fn plan(&self, at_ms: i64) -> Option<Vec<Piece<'_>>> {
        let (mut owners, mut claims) = (Vec::new(), Vec::new());
        for chain in self.chains.iter().rev() {
            let (before, after) = chain.changes_around(at_ms);
            owners.extend(before.last().map(|mark| (chain, mark, at_ms)));
            let soon =
                after.iter().take_while(|mark| mark.time_ms < at_ms.saturating_add(CLAIM_MS_MAX));
            claims.extend(soon.map(|mark| (chain, mark, mark.time_ms)));
        }
        owners.sort_by_key(|(_, mark, _)| std::cmp::Reverse(mark.epoch));
        claims.sort_by_key(|(_, mark, _)| mark.time_ms);
        let (mut missing, mut pieces) = (SlotSet::full(), Vec::new());
        for (chain, mark, until_ms) in owners.into_iter().chain(claims) {
            if chain.covers(until_ms) && mark.slots.intersects(&missing) {
                // If this chain is damaged, the next one would give the slots as of another time.
                let base = chain.base_for(until_ms)?;
                let slots = mark.slots.intersection(&missing);
                missing = missing.difference(&slots);
                pieces.push(Piece { slots, base, replay: Some((chain, until_ms)) });
            }
        }
        missing.is_empty().then_some(pieces)
    }

    /// The first and the last whole second of each period that has a plan, in milliseconds.
    pub(crate) fn windows(&self) -> Vec<(i64, i64)> {
        let mut events = Vec::new();
        for chain in &self.chains {
            events.extend(chain.changes.iter().map(|mark| mark.time_ms));
            events.extend(chain.usable_bases().next().map(|base| base.mark.time_ms));
            events.extend(chain.unmarked.iter().flat_map(|(from, to)| [*from, *to]));
            events.extend(chain.bases.first().map(|base| base.mark.time_ms));
            events.push(chain.last_ms());
        }
        // Whether there is a plan changes only in the second of an event or in the next.
        let around =
            |at_ms: i64| [0, 1].map(|more| (at_ms.max(0) / 1000 + more).saturating_mul(1000));
        let (mut windows, mut start) = (Vec::new(), None);
        for at_ms in events.into_iter().flat_map(around).collect::<BTreeSet<_>>() {
            if self.plan(at_ms).is_some() {
                start.get_or_insert(at_ms);
            } else {
                windows.extend(start.take().map(|start| (start, at_ms - 1000)));
            }
        }
        windows
    }

    /// Forgets what no time from `cutoff_ms` on needs, and useless chains older than `idle_ms`.
    pub(crate) fn trim(&mut self, cutoff_ms: i64, idle_ms: i64) {
        self.chains.retain_mut(|chain| {
            chain.trim(cutoff_ms);
            let has_data =
                !chain.bases.is_empty() && chain.changes.iter().any(|mark| !mark.slots.is_empty());
            let is_new = chain.recent.is_empty() && !chain.is_closed;
            is_new || chain.last_ms() >= if has_data { cutoff_ms } else { idle_ms }
        });
    }
}
