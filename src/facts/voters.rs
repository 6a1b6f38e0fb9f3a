//! Counts the voters, which are the primaries or the arbiters, in each Kubernetes node and zone.

use std::collections::BTreeMap;

use super::{ObjectFact, Observed, PodFact};
use crate::resources::Kind;

/// How long every node must have been up before a replica is moved. Drains come in series.
const SETTLED_MS: u64 = 20_000;

/// A kind of failure domain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Domain {
    Node,
    Zone,
}

impl Domain {
    /// Chooses between a Kubernetes node's name and its zone.
    pub(crate) fn select<'a>(self, node: &'a str, zone: &'a str) -> &'a str {
        match self {
            Self::Node => node,
            Self::Zone => zone,
        }
    }

    pub(crate) fn of(self, pod: &PodFact) -> &str {
        self.select(&pod.machine, &pod.zone)
    }
}

/// The number of voters in each domain of one kind.
pub(crate) struct Voters<'a> {
    pub(crate) domain: Domain,
    pub(crate) total: usize,
    counts: BTreeMap<&'a str, usize>,
}

impl<'a> Voters<'a> {
    /// Counts these pods. `total` also includes the voters that do not respond.
    pub(crate) fn new(domain: Domain, pods: &[&'a PodFact], total: usize) -> Self {
        let mut counts = BTreeMap::new();
        for name in pods.iter().map(|pod| domain.of(pod)).filter(|name| !name.is_empty()) {
            *counts.entry(name).or_default() += 1;
        }
        Self { domain, total, counts }
    }

    pub(crate) fn count(&self, name: &str) -> usize {
        self.counts.get(name).copied().unwrap_or_default()
    }

    /// The most voters that can fail at once and leave a majority.
    pub(crate) fn tolerated(&self) -> usize {
        self.total.saturating_sub(1) / 2
    }

    /// The domains whose loss would lose the majority. None with fewer than three voters, which
    /// hold no elections.
    pub(crate) fn crowded(&self) -> impl Iterator<Item = &'a str> {
        let is_crowded = |count: usize| self.total >= 3 && count > self.tolerated();
        self.counts.iter().filter(move |(_, count)| is_crowded(**count)).map(|(name, _)| *name)
    }

    /// The number of voters that must move.
    pub(crate) fn excess(&self) -> usize {
        self.crowded().map(|name| self.count(name) - self.tolerated()).sum()
    }
}

impl Observed {
    /// The shards' pods and the arbiters'.
    pub(crate) fn all_pods(&self) -> impl Iterator<Item = &PodFact> {
        self.pods.iter().chain(&self.arbiters)
    }

    /// The arbiters' StatefulSet.
    pub(crate) fn arbiter_set(&self) -> Option<&ObjectFact> {
        self.objects
            .iter()
            .find(|fact| fact.kind == Kind::StatefulSet && fact.name.ends_with("-arbiter"))
    }

    /// Whether every pod is ready, and none has started or changed its state recently.
    pub(crate) fn is_settled(&self) -> bool {
        self.pods.iter().all(|pod| {
            let is_old = matches!(pod.view, super::NodeView::Answered { for_ms: SETTLED_MS.., .. });
            is_old && pod.ready && !pod.deleting
        })
    }
}
