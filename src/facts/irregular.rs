//! Tracks irregular slots, and how long each has been irregular.
//!
//! A slot is irregular when it is marked MIGRATING or IMPORTING, has keys outside its owner, has
//! two claimants, or is attributed to a node that does not claim it. The nodes are not queried at
//! the same instant, so every failover and migration can show such slots once. The age separates
//! those from slots that stay irregular, which `plan/open_slots.rs` repairs.

use std::collections::BTreeMap;

use holdfast_wire::slot::SlotSet;
use holdfast_wire::state::{BootState, NodeState};

use super::Observed;

/// Irregular slots, grouped by the time since which every observation has shown them so.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IrregularSlots {
    since_ms: Vec<(i64, SlotSet)>,
}

impl IrregularSlots {
    /// Takes in a new observation.
    pub fn record(&mut self, observed: &Observed) {
        let mut now = irregular(observed);
        self.since_ms.retain_mut(|(_, slots)| {
            *slots = slots.intersection(&now);
            now = now.difference(slots);
            !slots.is_empty()
        });
        if !now.is_empty() {
            self.since_ms.push((observed.at_ms, now));
        }
    }

    /// All of them.
    pub(crate) fn all(&self) -> SlotSet {
        self.since(i64::MAX)
    }

    /// Those that have been irregular since this time or longer.
    pub(crate) fn since(&self, at_ms: i64) -> SlotSet {
        let old = self.since_ms.iter().filter(|(since_ms, _)| *since_ms <= at_ms);
        old.fold(SlotSet::new(), |all, (_, slots)| all.union(slots))
    }
}

fn irregular(observed: &Observed) -> SlotSet {
    let cluster_id = observed.carried.cluster_id.as_deref();
    let states = observed.pods.iter().filter_map(|pod| pod.view.state());
    let states: BTreeMap<&str, &NodeState> = states
        .filter(|state| cluster_id == Some(&state.cluster_id) && state.boot != BootState::Loading)
        .filter(|state| !state.has_orphaned_data())
        .map(|state| (state.node_id.as_str(), state))
        .collect();
    let (mut irregular, mut claimed) = (SlotSet::new(), SlotSet::new());
    for state in states.values() {
        let own = SlotSet::from_ranges(&state.slots);
        irregular = irregular.union(&own.intersection(&claimed));
        claimed = claimed.union(&own);
        if let Some(open) = state.open_slots.as_ref().filter(|open| !open.is_empty()) {
            let marks = open.migrating.iter().chain(&open.importing).map(|mark| &mark.slots);
            for ranges in marks.chain([&open.misplaced]) {
                irregular = irregular.union(&SlotSet::from_ranges(ranges));
            }
        }
        for peer in &state.peers {
            if let Some(other) = states.get(peer.node_id.as_str())
                && let Some(slots) = misattributed(&peer.slots, other)
            {
                irregular = irregular.union(&slots);
            }
        }
    }
    irregular
}

/// The slots in `attributed` that `node` does not claim, if any.
pub(crate) fn misattributed(attributed: &[(u16, u16)], node: &NodeState) -> Option<SlotSet> {
    if attributed == node.slots {
        return None;
    }
    let slots = SlotSet::from_ranges(attributed).difference(&SlotSet::from_ranges(&node.slots));
    (!slots.is_empty()).then_some(slots)
}
