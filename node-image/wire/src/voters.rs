//! Who votes in elections and grants write leases: the primaries, or three arbiters.
//!
//! A node needs a majority in *each* of its sets. It has one set, or several while the voters
//! change. The text form is the same on the bus, in nodes.conf and in `HOLDFAST STATE`:
//!
//! ```text
//!   0                  generation 0: the primaries that own slots
//!   0;1:ID,ID,ID       a change to three arbiters
//!   1:ID,ID,ID         the change is complete
//! ```
//!
//! Merging only adds sets and drops those older than another node's oldest, so nodes converge in
//! any order. `holdfast-cluster` decides when the older sets may go.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::id::NodeId;
use crate::state::PeerState;

/// From this many shards, arbiters spare the primaries from monitoring each other (ADR 51).
pub const LARGE_SHARDS: u16 = 33;

/// The number of arbiters in a set.
pub const ARBITERS: usize = 3;

/// The most sets that a node keeps.
pub const SETS_MAX: usize = 32;

/// One set of voters. Two sets with one generation are ordered by their members.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct VoterSet {
    /// One more than that of the newest set on the node where it was proposed.
    pub generation: u64,
    /// The arbiters in ascending order, or `None` for the primaries that own slots.
    pub arbiters: Option<[NodeId; ARBITERS]>,
}

impl VoterSet {
    /// True if it names this arbiter.
    pub fn has_arbiter(&self, id: NodeId) -> bool {
        self.arbiters.is_some_and(|arbiters| arbiters.contains(&id))
    }
}

/// Sorts the IDs for a [`VoterSet`]. `None` unless there are exactly three different ones.
pub fn arbiters(ids: impl IntoIterator<Item = NodeId>) -> Option<[NodeId; ARBITERS]> {
    let mut ids: [NodeId; ARBITERS] = ids.into_iter().collect::<Vec<_>>().try_into().ok()?;
    ids.sort_unstable();
    ids.is_sorted_by(|a, b| a < b).then_some(ids)
}

/// A node's sets, oldest first. There is always at least one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Voters(Vec<VoterSet>);

impl Default for Voters {
    fn default() -> Self {
        Self(vec![VoterSet::default()])
    }
}

impl Voters {
    /// All sets, oldest first.
    pub fn sets(&self) -> &[VoterSet] {
        &self.0
    }

    /// The set that every change so far has been completed to.
    pub fn oldest(&self) -> VoterSet {
        self.0.first().copied().unwrap_or_default()
    }

    /// The set that remains once the change is complete.
    pub fn newest(&self) -> VoterSet {
        self.0.last().copied().unwrap_or_default()
    }

    /// True while there is more than one set.
    pub fn is_changing(&self) -> bool {
        self.0.len() > 1
    }

    /// True if some set consists of arbiters.
    pub fn has_arbiters(&self) -> bool {
        self.0.iter().any(|set| set.arbiters.is_some())
    }

    /// True if some set consists of the primaries.
    pub fn has_primaries(&self) -> bool {
        self.0.iter().any(|set| set.arbiters.is_none())
    }

    /// True if merging `other` would add no set.
    pub fn covers(&self, other: &Self) -> bool {
        other.0.iter().all(|set| *set < self.oldest() || self.0.contains(set))
    }

    /// The sets of both that neither has retired. `None` if they are more than [`SETS_MAX`].
    pub fn merged(&self, other: &Self) -> Option<Self> {
        let oldest = self.oldest().max(other.oldest());
        let mut sets: Vec<_> = self.0.iter().chain(&other.0).copied().collect();
        sets.retain(|set| *set >= oldest);
        sets.sort_unstable();
        sets.dedup();
        (sets.len() <= SETS_MAX).then_some(Self(sets))
    }

    /// Begins a change to these arbiters, or to the primaries, unless that is the newest set.
    pub fn changing_to(&self, arbiters: Option<[NodeId; ARBITERS]>) -> Self {
        let mut sets = self.0.clone();
        if self.newest().arbiters != arbiters {
            let next = self.newest().generation.checked_add(1);
            sets.extend(next.map(|generation| VoterSet { generation, arbiters }));
        }
        Self(sets)
    }

    /// Only the newest set.
    pub fn completed(&self) -> Self {
        Self(vec![self.newest()])
    }
}

impl fmt::Display for Voters {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, set) in self.0.iter().enumerate() {
            write!(out, "{}{}", if at == 0 { "" } else { ";" }, set.generation)?;
            if let Some([a, b, c]) = set.arbiters {
                write!(out, ":{a},{b},{c}")?;
            }
        }
        Ok(())
    }
}

/// The text is not a list of voter sets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("invalid voter sets")]
pub struct InvalidVoters;

impl FromStr for Voters {
    type Err = InvalidVoters;

    fn from_str(text: &str) -> Result<Self, InvalidVoters> {
        let sets: Option<Vec<_>> = text.split(';').take(SETS_MAX + 1).map(read_set).collect();
        let is_valid = |sets: &Vec<_>| sets.len() <= SETS_MAX && sets.is_sorted_by(|a, b| a < b);
        sets.filter(is_valid).map(Self).ok_or(InvalidVoters)
    }
}

fn read_set(text: &str) -> Option<VoterSet> {
    let Some((generation, ids)) = text.split_once(':') else {
        return Some(VoterSet { generation: text.parse().ok()?, arbiters: None });
    };
    let ids: Option<Vec<_>> = ids.split(',').map(|id| id.parse().ok()).collect();
    Some(VoterSet { generation: generation.parse().ok()?, arbiters: Some(arbiters(ids?)?) })
}

impl TryFrom<String> for Voters {
    type Error = InvalidVoters;

    fn try_from(text: String) -> Result<Self, InvalidVoters> {
        text.parse()
    }
}

impl From<Voters> for String {
    fn from(voters: Voters) -> Self {
        voters.to_string()
    }
}

/// What a node announces about its voters in each heartbeat.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Announcement {
    /// Its sets.
    pub voters: Voters,
    /// The newest set is in its nodes.conf.
    pub is_stored: bool,
    /// It no longer needs the older sets.
    pub is_confirmed: bool,
}

/// A node's voters in `HOLDFAST STATE`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct VotingState {
    /// Its sets.
    pub voters: Voters,
    /// This node is an arbiter.
    pub is_arbiter: bool,
    /// The arbiters that it knows, whether they vote or not. They are not among its `peers`.
    pub arbiters: Vec<PeerState>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn three(first: u8) -> Option<[NodeId; ARBITERS]> {
        arbiters([2, 0, 1].map(|n| NodeId([first + n; 20])))
    }

    #[test]
    fn concurrent_changes_merge_to_the_same_sets_in_any_order() {
        let start = Voters::default();
        let (one, other) = (start.changing_to(three(1)), start.changing_to(three(5)));
        let both = one.merged(&other).unwrap();
        assert_eq!(Some(&both), other.merged(&one).as_ref());
        assert_eq!((both.sets().len(), both.newest().arbiters), (3, three(5)));
        assert!(both.covers(&one) && !one.covers(&both));
        assert_eq!(one.merged(&both.completed()), Some(both.completed()));
        assert!(both.completed().covers(&one));
        assert_eq!(both.changing_to(three(5)), both);
    }

    #[test]
    fn the_text_is_read_again_and_anything_else_is_refused() {
        let voters = Voters::default().changing_to(three(1)).changing_to(None);
        assert_eq!(voters.to_string().parse(), Ok(voters));
        let id = NodeId([1; 20]);
        let many: Vec<_> = (0..=SETS_MAX).map(|generation| generation.to_string()).collect();
        let twice = format!("1:{id},{id},{id}");
        for text in ["", "x", "1;0", "1;1", "1:", &format!("1:{id}"), &twice, &many.join(";")] {
            assert_eq!(text.parse::<Voters>(), Err(InvalidVoters), "{text}");
        }
    }
}
