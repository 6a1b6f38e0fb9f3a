//! One list of peers for all data nodes, while they agree. It keeps a reconcile linear in the pods.

use std::collections::BTreeMap;

use holdfast_wire::id::NodeId;
use holdfast_wire::roster::{as_peer, digest};
use holdfast_wire::state::{BootState, NodeState, PeerState};

/// The data nodes that answer, if each is connected to exactly the others and sees them as they
/// see themselves. Their states then list no peers. Otherwise it is empty.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Roster(pub(crate) BTreeMap<NodeId, PeerState>);

impl Roster {
    /// `None` unless the digests of these nodes' views show that they agree.
    pub fn agreed(cluster_id: &str, nodes: &[(&NodeState, u64)]) -> Option<Self> {
        let entry = |(state, _): &(&NodeState, u64)| {
            let is_member = state.cluster_id == cluster_id && state.boot == BootState::Ready;
            is_member.then_some((state.node_id.parse().ok()?, as_peer(state)))
        };
        let all: BTreeMap<_, _> = nodes.iter().map(entry).collect::<Option<_>>()?;
        let expected = digest(all.values());
        (all.len() == nodes.len() && nodes.iter().all(|(_, seen)| *seen == expected))
            .then_some(Self(all))
    }
}

/// The nodes that one node knows.
pub(crate) struct Peers<'a> {
    own: NodeId,
    /// Those of its own reply. It cannot be wrong about any other.
    pub(crate) listed: BTreeMap<NodeId, &'a PeerState>,
    roster: Option<&'a Roster>,
}

impl<'a> Peers<'a> {
    pub(crate) fn new(own: NodeId, state: &'a NodeState, roster: &'a Roster) -> Self {
        let listed = state.peers.iter().filter_map(|peer| Some((peer.node_id.parse().ok()?, peer)));
        let listed = listed.filter(|(id, _)| *id != own).collect();
        Self { own, listed, roster: roster.0.contains_key(&own).then_some(roster) }
    }

    /// Whether they are those of the roster.
    pub(crate) fn are_agreed(&self) -> bool {
        self.roster.is_some()
    }

    pub(crate) fn get(&self, id: &NodeId) -> Option<&'a PeerState> {
        match self.roster {
            Some(Roster(all)) => all.get(id).filter(|_| *id != self.own),
            None => self.listed.get(id).copied(),
        }
    }

    pub(crate) fn contains_key(&self, id: &NodeId) -> bool {
        self.get(id).is_some()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.roster.map_or(self.listed.is_empty(), |Roster(all)| all.len() == 1)
    }
}
