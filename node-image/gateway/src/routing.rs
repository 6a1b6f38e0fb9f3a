//! The table of slots, made from what each node says about itself.
//!
//! No node is asked about another. So a slot has an owner exactly while the gateway has a link to a
//! node that serves it, and a failover takes effect with the first frame of the new primary.

use std::cmp::Reverse;
use std::hash::{DefaultHasher, Hash, Hasher};

use holdfast_wire::gateway::View;
use holdfast_wire::slot::{SLOTS, Slot};

const NOBODY: u16 = u16::MAX;

pub(crate) struct Routing {
    /// The link of each slot.
    owners: Vec<u16>,
    /// For each slot without an owner, when it last had one.
    served_ms: Vec<u64>,
    /// Each owner and its first slot, by that slot.
    primaries: Vec<(usize, Slot)>,
    unserved: usize,
    layout: u64,
    /// A primary still claims slots that another has taken over.
    pub(crate) is_contested: bool,
}

impl Routing {
    pub(crate) fn new(now_ms: u64) -> Self {
        let slots = usize::from(SLOTS);
        let (owners, served_ms) = (vec![NOBODY; slots], vec![now_ms; slots]);
        Self {
            owners,
            served_ms,
            primaries: Vec::new(),
            unserved: slots,
            layout: 0,
            is_contested: false,
        }
    }

    /// `served_ms` is the time until which the slots that now lose their owner were served.
    pub(crate) fn rebuild(&mut self, mut views: Vec<(usize, &View)>, served_ms: u64) {
        let mut owners = vec![NOBODY; usize::from(SLOTS)];
        views.sort_by_key(|(_, view)| Reverse(view.config_epoch));
        self.is_contested = false;
        for (link, view) in views {
            let (mut wins, mut loses) = (false, false);
            for (first, last) in &view.slots {
                let range = owners.get_mut(usize::from(*first)..=usize::from(*last));
                for owner in range.into_iter().flatten() {
                    if *owner == NOBODY {
                        (*owner, wins) = (link as u16, true);
                    } else {
                        loses = true;
                    }
                }
            }
            self.is_contested |= wins && loses;
        }
        for ((old, new), at_ms) in self.owners.iter().zip(&owners).zip(&mut self.served_ms) {
            if *old != NOBODY && *new == NOBODY {
                *at_ms = served_ms;
            }
        }
        self.owners = owners;
        self.summarize();
    }

    fn summarize(&mut self) {
        let (mut hasher, mut first) = (DefaultHasher::new(), 0);
        (self.primaries, self.unserved) = (Vec::new(), 0);
        for run in self.owners.chunk_by(|a, b| a == b) {
            let shard = match run.first().filter(|owner| **owner != NOBODY) {
                None => {
                    self.unserved += run.len();
                    None
                }
                Some(owner) => {
                    let link = usize::from(*owner);
                    let known = self.primaries.iter().position(|(other, _)| *other == link);
                    self.primaries.extend(known.is_none().then_some((link, Slot(first))));
                    known.or(Some(self.primaries.len() - 1))
                }
            };
            (first, shard).hash(&mut hasher);
            first += run.len() as u16;
        }
        self.layout = hasher.finish();
    }

    #[inline]
    pub(crate) fn owner(&self, slot: Slot) -> Option<usize> {
        self.owners.get(usize::from(slot.0)).filter(|owner| **owner != NOBODY).map(|n| *n as usize)
    }

    /// Since when a slot has had no owner. For `None`, the same for any slot.
    pub(crate) fn unserved_since_ms(&self, slot: Option<Slot>) -> Option<u64> {
        let since_ms = |slot: Slot| {
            self.served_ms.get(usize::from(slot.0)).filter(|_| self.owner(slot).is_none()).copied()
        };
        slot.map_or_else(|| Slot::all().filter_map(since_ms).min(), since_ms)
    }

    pub(crate) fn primaries(&self) -> &[(usize, Slot)] {
        &self.primaries
    }

    pub(crate) fn unserved(&self) -> usize {
        self.unserved
    }

    /// Identifies how the slots are divided into shards. It is the same after a failover.
    pub(crate) fn layout(&self) -> u64 {
        self.layout
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(config_epoch: u64, first: u16, last: u16) -> View {
        View { config_epoch, slots: vec![(first, last)], ..View::default() }
    }

    #[test]
    fn the_higher_epoch_wins_and_a_failover_keeps_the_layout() {
        let (low, high, successor) = (view(1, 0, 99), view(2, 100, 16383), view(3, 0, 99));
        let mut routing = Routing::new(0);
        routing.rebuild(vec![(0, &low), (1, &high)], 0);
        let layout = routing.layout();
        routing.rebuild(vec![(1, &high)], 7);
        assert_eq!((routing.unserved(), routing.unserved_since_ms(None)), (100, Some(7)));
        routing.rebuild(vec![(0, &low), (1, &high), (2, &successor)], 8);
        assert_eq!(routing.primaries(), [(2, Slot(0)), (1, Slot(100))]);
        assert_eq!((routing.layout(), routing.unserved_since_ms(None)), (layout, None));
        routing.rebuild(vec![(1, &high), (2, &view(4, 0, 100))], 9);
        assert_ne!(routing.layout(), layout);
    }
}
