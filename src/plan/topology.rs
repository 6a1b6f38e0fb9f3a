//! Merges the nodes' views into one topology.
//!
//! A node that answers is a member. A node that only other members list is a reported node.
//!
//! ```text
//!   cache-0-0  answers  A: primary, slots 0-8191, epoch 1      member
//!   cache-0-1  answers  B: replica of A                        member
//!   cache-1-0  silent                                          (id unknown)
//!   A and B list        C: primary, slots 8192-16383, epoch 2  reported, cache-1-0 by its name
//! ```
//!
//! As on the cluster bus, the claim with the highest config epoch owns a slot. A member's claim is
//! what it reports itself. A reported node's claim is everything that any member attributes to it,
//! so that a silent node is never assumed to own nothing.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::durability::DurabilityState;
use holdfast_wire::id::NodeId;
use holdfast_wire::slot::SlotSet;
use holdfast_wire::state::{BootState, NodeRole, NodeState, PeerState};

use super::step::Address;
use crate::facts::{Observed, Peers, PodFact};
use crate::resources::parse_pod_name;

/// A node that answered.
pub(crate) struct Member<'a> {
    pub(crate) id: NodeId,
    pub(crate) pod: &'a PodFact,
    pub(crate) state: &'a NodeState,
    /// Milliseconds for which it has responded with this boot ID and boot state.
    pub(crate) for_ms: u64,
    /// Its primary. `None` if it is a primary itself.
    pub(crate) primary_id: Option<NodeId>,
    /// The slots that it owns once conflicting claims are resolved.
    pub(crate) slots: SlotSet,
    pub(crate) peers: Peers<'a>,
    /// Its peers are exactly the other members, and it [`knows`](Self::knows) each. This is the
    /// usual case, and spares a search for each pair of nodes.
    pub(crate) knows_all: bool,
    /// It must be in an in-sync set to serve or to become primary, and is not.
    pub(crate) is_outside_set: bool,
}

/// A node that did not respond but that members report.
pub(crate) struct ReportedNode {
    pub(crate) id: NodeId,
    /// The shard and ordinal of the pod that it ran in.
    pub(crate) position: Option<(u16, u16)>,
    /// The addresses that members have for it.
    pub(crate) addresses: BTreeSet<String>,
    /// Its shard, from its pod, its primary or its replicas.
    pub(crate) shard: Option<u16>,
    pub(crate) primary_id: Option<NodeId>,
    /// The boot id that its peers know; empty when none does.
    pub(crate) boot_id: String,
    pub(crate) config_epoch: u64,
    /// The highest replication offset that it announced to any member.
    pub(crate) offset: u64,
    /// A member has marked it as FAIL.
    pub(crate) fail: bool,
    /// Some member has a bus link to it.
    pub(crate) connected: bool,
    pub(crate) slots: SlotSet,
}

/// The merged view of the cluster.
pub(crate) struct Topology<'a> {
    pub(crate) members: BTreeMap<NodeId, Member<'a>>,
    pub(crate) heard: BTreeMap<NodeId, ReportedNode>,
    /// Nodes of another cluster, and those that have the id of another pod's node.
    pub(crate) foreign: Vec<Member<'a>>,
    /// Slots that nobody claims.
    pub(crate) unowned: SlotSet,
    /// The members of each shard, and the replicas of each node.
    by_shard: BTreeMap<u16, Vec<NodeId>>,
    by_primary: BTreeMap<NodeId, Vec<NodeId>>,
}

impl<'a> Topology<'a> {
    pub(crate) fn new(cluster_name: &str, cluster_id: &str, observed: &'a Observed) -> Self {
        let mut members = BTreeMap::new();
        let mut foreign = Vec::new();
        for pod in &observed.pods {
            let Some(member) = member(pod, observed) else { continue };
            if member.state.cluster_id != cluster_id || members.contains_key(&member.id) {
                foreign.push(member);
            } else {
                members.insert(member.id, member);
            }
        }
        check_in_sync_sets(&mut members);
        check_peers(&mut members);
        let mut heard = peer_reports(cluster_name, &members);
        let running = observed.arbiters.iter().filter_map(|pod| Some(&pod.view.state()?.node_id));
        let listed = members
            .values()
            .flat_map(|member| &member.state.voting.arbiters)
            .map(|peer| &peer.node_id);
        for id in listed.chain(running).filter_map(|id| parse_id(id)) {
            heard.remove(&id);
        }
        find_shards(observed, &members, &mut heard);
        let unowned = weigh_claims(&mut members, &mut heard);
        let (by_shard, by_primary) = Default::default();
        let mut topology = Self { members, heard, foreign, unowned, by_shard, by_primary };
        for Member { id, pod, primary_id, .. } in topology.members.values() {
            topology.by_shard.entry(pod.shard).or_default().push(*id);
            if let Some(primary_id) = primary_id {
                topology.by_primary.entry(*primary_id).or_default().push(*id);
            }
        }
        topology
    }

    /// Members whose pod is of this shard, by ordinal.
    pub(crate) fn shard_members(&self, shard: u16) -> Vec<&Member<'a>> {
        let ids = self.by_shard.get(&shard).into_iter().flatten();
        let mut members: Vec<_> = ids.filter_map(|id| self.members.get(id)).collect();
        members.sort_by_key(|member| member.pod.ordinal);
        members
    }

    /// The shard's primary: the node that owns most of its slots, whether it responds or not. In a
    /// shard without slots, the serving primary with the most replicas, if there is one.
    pub(crate) fn leader(&self, shard: u16) -> Leader<'_, 'a> {
        let owner = self.shard_members(shard).into_iter().filter(|member| !member.slots.is_empty());
        let owner = owner.max_by_key(|member| (member.slots.len(), member.state.config_epoch));
        let absent = self
            .heard
            .values()
            .filter(|heard| heard.shard == Some(shard) && !heard.slots.is_empty())
            .max_by_key(|heard| (heard.slots.len(), heard.config_epoch));
        match (owner, absent) {
            (Some(member), Some(heard)) if heard.slots.len() > member.slots.len() => Leader::Absent,
            (Some(member), _) => Leader::Member(member),
            (None, Some(_)) => Leader::Absent,
            (None, None) => self.leader_without_slots(shard),
        }
    }

    fn leader_without_slots(&self, shard: u16) -> Leader<'_, 'a> {
        let members = self.shard_members(shard);
        let followers =
            |id: NodeId| members.iter().filter(|member| member.primary_id == Some(id)).count();
        let mut primaries: Vec<_> =
            members.iter().filter(|member| member.is_serving_primary()).collect();
        primaries.sort_by_key(|member| std::cmp::Reverse(followers(member.id)));
        primaries.first().map_or(Leader::Nobody, |member| Leader::Member(member))
    }

    /// The members that replicate this node.
    pub(crate) fn replicas_of(&self, id: NodeId) -> impl Iterator<Item = &Member<'a>> {
        self.by_primary.get(&id).into_iter().flatten().filter_map(|id| self.members.get(id))
    }

    /// The members that own slots.
    pub(crate) fn owners(&self) -> impl Iterator<Item = &Member<'a>> {
        self.members.values().filter(|member| !member.slots.is_empty())
    }

    /// Nodes that own slots, whether they answer or not.
    pub(crate) fn voters(&self) -> usize {
        let members = self.members.values().filter(|member| !member.slots.is_empty()).count();
        members + self.heard.values().filter(|heard| !heard.slots.is_empty()).count()
    }

    /// True when every slot is owned by a member that serves.
    pub(crate) fn is_covered(&self) -> bool {
        let serving = self
            .members
            .values()
            .filter(|member| member.is_serving_primary())
            .map(|member| u32::from(member.slots.len()))
            .sum::<u32>();
        serving == u32::from(holdfast_wire::slot::SLOTS)
    }
}

/// The primary of a shard.
pub(crate) enum Leader<'t, 'a> {
    /// A node that answers.
    Member(&'t Member<'a>),
    /// A node that owns slots and does not answer.
    Absent,
    /// The shard has no slot owner and no serving primary.
    Nobody,
}

impl Member<'_> {
    pub(crate) fn address(&self) -> Address {
        Address { pod: self.pod.name.clone(), ip: self.pod.ip.clone(), node_id: self.id }
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.state.boot == BootState::Ready
    }

    /// Whether it has a copy of its shard's data. A primary does not report that.
    pub(crate) fn has_copy(&self) -> bool {
        self.state.has_copy.unwrap_or(self.state.offset > 0 || self.state.keys > 0)
    }

    pub(crate) fn has_lost_data(&self) -> bool {
        self.state.boot == BootState::Lame
    }

    pub(crate) fn is_loading(&self) -> bool {
        self.state.boot == BootState::Loading
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.state.boot == BootState::Leaving
    }

    pub(crate) fn is_serving_primary(&self) -> bool {
        self.is_ready() && self.state.role == NodeRole::Primary && !self.is_outside_set
    }

    /// Whether it is configured for durable mode.
    pub(crate) fn has_durable_mode(&self) -> bool {
        self.state.durability.is_configured
    }

    /// Whether it is in this in-sync set, and still has the copy with which it joined.
    pub(crate) fn is_in(&self, set: &DurabilityState) -> bool {
        set.members.contains(&self.state.node_id) && self.state.durability.is_member
    }

    /// For a primary with an in-sync set, the copies that keep up. 0 while it does not serve.
    pub(crate) fn copies(&self) -> Option<u32> {
        let own = &self.state.durability;
        (own.is_active && self.primary_id.is_none()).then_some(own.copies)
    }

    pub(crate) fn min_copies(&self) -> u32 {
        self.state.durability.min_copies
    }

    /// Whether it owns slots, but does not serve them for lack of a majority of its arbiters.
    pub(crate) fn lacks_arbiters(&self) -> bool {
        self.state.voting.voters.has_arbiters() && !self.slots.is_empty() && !self.state.cluster_ok
    }

    /// Whether its files, if it keeps any, hold its data and can be written. A primary with an
    /// in-sync set must also serve, because otherwise another copy may be newer.
    pub(crate) fn is_durable(&self) -> bool {
        let state = self.state;
        !state.owes_file
            && !state.owes_snapshot
            && state.disk_fault.is_empty()
            && self.copies() != Some(0)
    }

    /// Whether it is a ready replica whose replication link is up, and in any in-sync set.
    pub(crate) fn is_synced(&self) -> bool {
        self.is_ready() && self.primary_id.is_some() && self.state.link_up && !self.is_outside_set
    }

    /// Whether it is connected to `other` or has its current address.
    pub(crate) fn knows(&self, other: &Member<'_>) -> bool {
        self.peers.get(&other.id).is_some_and(|peer| reaches(peer, other.pod))
    }

    /// A migration of this node is running, in either direction.
    pub(crate) fn is_migrating(&self) -> bool {
        self.state.migrations.iter().any(|migration| migration.state == "running")
    }

    /// Whether it has nothing to lose: no slots, keys, running migrations or open slots.
    pub(crate) fn is_empty(&self) -> bool {
        // Keys may be about to arrive in a slot that it imports.
        let has_open_slots = self.state.open_slots.as_ref().is_some_and(|open| !open.is_empty());
        self.state.slots.is_empty()
            && self.state.keys == 0
            && !self.is_migrating()
            && !has_open_slots
    }
}

fn reaches(peer: &PeerState, pod: &PodFact) -> bool {
    peer.connected || peer.address == pod.ip
}

/// Peers and members are both sorted by ID, so one pass compares them.
fn check_peers(members: &mut BTreeMap<NodeId, Member<'_>>) {
    let all: Vec<_> = members.values().map(|member| (member.id, member.pod)).collect();
    for member in members.values_mut().filter(|one| one.peers.listed.len() + 1 == all.len()) {
        let mut pairs = all.iter().filter(|(id, _)| *id != member.id).zip(&member.peers.listed);
        member.knows_all =
            pairs.all(|((id, pod), (listed, peer))| id == listed && reaches(peer, pod));
    }
}

fn parse_id(text: &str) -> Option<NodeId> {
    text.parse().ok()
}

pub(super) fn member<'a>(pod: &'a PodFact, observed: &'a Observed) -> Option<Member<'a>> {
    let crate::facts::NodeView::Answered { state, for_ms } = &pod.view else {
        return None;
    };
    let id = parse_id(&state.node_id)?;
    let peers = Peers::new(id, state, &observed.roster);
    let is_replica = state.role == NodeRole::Replica;
    let slots = if is_replica { SlotSet::new() } else { SlotSet::from_ranges(&state.slots) };
    Some(Member {
        id,
        pod,
        state,
        for_ms: *for_ms,
        primary_id: parse_id(&state.primary_id).filter(|_| is_replica),
        slots,
        knows_all: peers.are_agreed(),
        peers,
        is_outside_set: false,
    })
}

/// The newest in-sync set that these nodes of one shard know, unless it is dissolved.
pub(crate) fn newest_set<'a>(nodes: &[&Member<'a>]) -> Option<&'a DurabilityState> {
    let reports = nodes.iter().map(|node| &node.state.durability);
    reports.max_by_key(|set| (set.version, set.is_active)).filter(|set| set.is_active)
}

/// Compares each node with the newest set that its primary or one of its replicas knows. A node
/// that was dropped may not know that yet.
fn check_in_sync_sets(members: &mut BTreeMap<NodeId, Member<'_>>) {
    let primary_of = |member: &Member<'_>| member.primary_id.unwrap_or(member.id);
    let mut groups: BTreeMap<NodeId, Vec<&Member<'_>>> = BTreeMap::new();
    for member in members.values() {
        groups.entry(primary_of(member)).or_default().push(member);
    }
    let sets: BTreeMap<_, _> =
        groups.into_iter().filter_map(|(id, nodes)| Some((id, newest_set(&nodes)?))).collect();
    for member in members.values_mut() {
        member.is_outside_set = match sets.get(&primary_of(member)) {
            Some(set) => !member.is_in(set),
            None => member.primary_id.is_some() && member.has_durable_mode(),
        };
    }
}

/// Collects what members report about the nodes that did not respond.
fn peer_reports(
    cluster_name: &str,
    members: &BTreeMap<NodeId, Member<'_>>,
) -> BTreeMap<NodeId, ReportedNode> {
    let mut heard: BTreeMap<NodeId, ReportedNode> = BTreeMap::new();
    let reports = members.values().filter(|one| !one.knows_all).flat_map(|one| &one.peers.listed);
    for (id, peer) in reports.filter(|(id, _)| !members.contains_key(id)) {
        let about = heard.entry(*id).or_insert_with(|| ReportedNode {
            id: *id,
            position: None,
            addresses: BTreeSet::new(),
            shard: None,
            primary_id: None,
            boot_id: String::new(),
            config_epoch: 0,
            offset: 0,
            fail: false,
            connected: false,
            slots: SlotSet::new(),
        });
        if peer.config_epoch >= about.config_epoch {
            about.config_epoch = peer.config_epoch;
            about.primary_id =
                parse_id(&peer.primary_id).filter(|_| peer.role == NodeRole::Replica);
            if !peer.boot_id.is_empty() {
                about.boot_id.clone_from(&peer.boot_id);
            }
        }
        let name = peer.hostname.split('.').next().unwrap_or_default();
        about.position = about.position.or_else(|| parse_pod_name(cluster_name, name));
        about.addresses.insert(peer.address.clone());
        about.offset = about.offset.max(peer.offset);
        about.fail |= peer.fail;
        about.connected |= peer.connected;
        if peer.role == NodeRole::Primary {
            about.slots = about.slots.union(&SlotSet::from_ranges(&peer.slots));
        }
    }
    heard
}

/// Finds the pod and shard of each reported node: by its announced hostname, else from the
/// operator's history, else from its replicas or its primary.
fn find_shards(
    observed: &Observed,
    members: &BTreeMap<NodeId, Member<'_>>,
    heard: &mut BTreeMap<NodeId, ReportedNode>,
) {
    let mut shards: BTreeMap<NodeId, u16> =
        members.values().map(|member| (member.id, member.pod.shard)).collect();
    let pods = || observed.pods.iter().chain(&observed.departed);
    for about in heard.values_mut() {
        let remembered = pods().find(|pod| {
            pod.incarnation.as_ref().is_some_and(|incarnation| incarnation.node_id == about.id)
        });
        about.position = about.position.or_else(|| remembered.map(|pod| (pod.shard, pod.ordinal)));
        about.shard = about.position.map(|(shard, _)| shard);
        if let Some(shard) = about.shard {
            shards.insert(about.id, shard);
        }
    }
    let by_followers: BTreeMap<NodeId, u16> = members
        .values()
        .filter_map(|member| Some((member.primary_id?, member.pod.shard)))
        .collect();
    for about in heard.values_mut().filter(|about| about.shard.is_none()) {
        let followed = about.primary_id.and_then(|primary| shards.get(&primary).copied());
        about.shard = by_followers.get(&about.id).copied().or(followed);
    }
}

/// Gives each slot to the claim with the highest epoch, and returns the unclaimed slots.
fn weigh_claims(
    members: &mut BTreeMap<NodeId, Member<'_>>,
    heard: &mut BTreeMap<NodeId, ReportedNode>,
) -> SlotSet {
    let own = members
        .values_mut()
        .map(|member| (member.state.config_epoch, true, member.id, &mut member.slots));
    let believed =
        heard.values_mut().map(|about| (about.config_epoch, false, about.id, &mut about.slots));
    let mut claims: Vec<_> = own.chain(believed).collect();
    claims.sort_by_key(|(epoch, is_self_reported, id, _)| (*epoch, *is_self_reported, *id));
    let mut taken = SlotSet::new();
    for (_, _, _, slots) in claims.into_iter().rev() {
        *slots = slots.difference(&taken);
        taken = taken.union(slots);
    }
    SlotSet::full().difference(&taken)
}

/// Shards that must exist: those that are desired, and those that still own slots.
pub(crate) fn shards_to_keep(desired: u16, topology: &Topology<'_>) -> BTreeSet<u16> {
    let members = topology.members.values().filter(|member| !member.slots.is_empty());
    let heard = topology.heard.values().filter(|about| !about.slots.is_empty());
    (0..desired)
        .chain(members.map(|member| member.pod.shard))
        .chain(heard.filter_map(|about| about.shard))
        .collect()
}
