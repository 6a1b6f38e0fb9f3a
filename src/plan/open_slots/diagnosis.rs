//! Finds the state of one irregular slot, and the next step of its repair.
//!
//! A slot first gets exactly one owner. If another node has keys of it, the slot then moves to that
//! node by the classic migration protocol. No other direction is safe for clients.
//!
//! ```text
//!   Claim ─> Announce ─> Import ─> Migrate ─> MoveKeys ─> Take ─> Close
//! ```
//!
//! Each step is chosen from what the nodes report, so a repair can resume at any point.

use std::collections::BTreeMap;

use holdfast_wire::id::NodeId;
use holdfast_wire::slot::{Slot, SlotSet};
use holdfast_wire::state::{NodeRole, OpenSlots, SlotMark};

use crate::facts::misattributed;
use crate::plan::step::SlotRepair;
use crate::plan::topology::{Member, Topology};

/// What one node reports about slots.
pub(super) struct View<'t, 'a> {
    pub(super) member: &'t Member<'a>,
    claimed: SlotSet,
    migrating: Vec<(NodeId, SlotSet)>,
    importing: SlotSet,
    drained: SlotSet,
    misplaced: SlotSet,
    /// Slots that it attributes to a node which does not claim them.
    misattributed: Vec<(NodeId, SlotSet)>,
}

/// What is wrong with a slot.
pub(super) struct Diagnosis<'v, 'a> {
    /// The pod that the message is about.
    pub(super) about: &'a str,
    pub(super) state: String,
    pub(super) next: Next<'v, 'a>,
    pub(super) involved: Vec<&'v View<'v, 'a>>,
    /// Only views differ, which gossip usually resolves.
    pub(super) is_gossip: bool,
}

/// What comes next for a slot.
pub(super) enum Next<'v, 'a> {
    /// A command to a node; `intent` continues "the operator will".
    Step { on: &'v View<'v, 'a>, action: SlotRepair, intent: String },
    /// The nodes resolve it.
    Wait(&'static str),
}

pub(super) fn views<'t, 'a>(topology: &'t Topology<'a>) -> Vec<View<'t, 'a>> {
    let members = topology
        .members
        .values()
        .filter(|member| !member.is_loading() && !member.state.has_orphaned_data());
    let mut views: Vec<_> = members.map(|member| View::new(topology, member)).collect();
    views.sort_by_key(|view| (view.member.pod.shard, view.member.pod.ordinal));
    views
}

impl<'t, 'a> View<'t, 'a> {
    fn new(topology: &'t Topology<'a>, member: &'t Member<'a>) -> Self {
        let none = OpenSlots::default();
        let open = member.state.open_slots.as_ref().filter(|_| member.primary_id.is_none());
        let open = open.unwrap_or(&none);
        // The marks may be a moment older than the node's own slots.
        let claimed = SlotSet::from_ranges(&member.state.slots);
        let target =
            |mark: &SlotMark| Some((mark.peer_id.parse().ok()?, SlotSet::from_ranges(&mark.slots)));
        let importing: Vec<_> = open.importing.iter().flat_map(|mark| mark.slots.clone()).collect();
        let wrong = member.peers.listed.iter().filter_map(|(id, peer)| {
            Some((*id, misattributed(&peer.slots, topology.members.get(id)?.state)?))
        });
        Self {
            member,
            migrating: open.migrating.iter().filter_map(target).collect(),
            importing: SlotSet::from_ranges(&importing).difference(&claimed),
            drained: SlotSet::from_ranges(&open.drained),
            misplaced: SlotSet::from_ranges(&open.misplaced).difference(&claimed),
            misattributed: wrong.collect(),
            claimed,
        }
    }

    fn name(&self) -> &'a str {
        &self.member.pod.name
    }

    fn is_primary(&self) -> bool {
        self.member.state.role == NodeRole::Primary
    }

    fn attributes(&self, slot: Slot, to: NodeId) -> bool {
        let mut ranges = self.member.peers.get(&to).into_iter().flat_map(|peer| &peer.slots);
        ranges.any(|(first, last)| (*first..=*last).contains(&slot.0))
    }
}

fn node_for(slot: Slot, nodes: &[(NodeId, SlotSet)]) -> Option<NodeId> {
    nodes.iter().find(|(_, slots)| slots.contains(slot)).map(|(id, _)| *id)
}

fn primary<'v, 'a>(views: &'v [View<'v, 'a>], id: NodeId) -> Option<&'v View<'v, 'a>> {
    views.iter().find(|view| view.member.id == id && view.is_primary())
}

/// Diagnoses one slot. `None` if there is nothing to report.
pub(super) fn diagnose<'v, 'a>(views: &'v [View<'v, 'a>], slot: Slot) -> Option<Diagnosis<'v, 'a>> {
    let mut claimants = views.iter().filter(|view| view.claimed.contains(slot));
    match (claimants.next(), claimants.next()) {
        (None, _) => unclaimed(views, slot),
        (Some(owner), None) => match disputed(views, owner, slot) {
            Some(found) if matches!(found.next, Next::Step { .. }) => Some(found),
            found => open(views, owner, slot).or(found),
        },
        (Some(one), Some(other)) => Some(Diagnosis {
            about: one.name(),
            state: format!("claimed by both {} and {}", one.name(), other.name()),
            next: Next::Wait("the higher config epoch wins when these nodes reach each other"),
            involved: Vec::new(),
            is_gossip: true,
        }),
    }
}

/// The node that owned an unclaimed slot, by the others' views. Replicas refuse CLUSTER SETSLOT, so
/// their views count first.
fn former_owner<'v, 'a>(views: &'v [View<'v, 'a>], slot: Slot) -> Option<&'v View<'v, 'a>> {
    let mut votes: BTreeMap<NodeId, (usize, usize)> = BTreeMap::new();
    for view in views {
        if let Some(id) = node_for(slot, &view.misattributed) {
            let (replicas, all) = votes.entry(id).or_default();
            (*replicas, *all) = (*replicas + usize::from(!view.is_primary()), *all + 1);
        }
    }
    let candidates = votes.into_iter().filter_map(|(id, votes)| Some((primary(views, id)?, votes)));
    candidates.max_by_key(|(_, votes)| *votes).map(|(view, _)| view)
}

fn unclaimed<'v, 'a>(views: &'v [View<'v, 'a>], slot: Slot) -> Option<Diagnosis<'v, 'a>> {
    let former = former_owner(views, slot);
    // A node gives a slot away only when it has no keys of it.
    let receiver = former.and_then(|view| primary(views, node_for(slot, &view.misattributed)?));
    // The former owner's copy of a key is the one that clients were served.
    let holder = former.into_iter().chain(views).find(|view| view.misplaced.contains(slot));
    let importer = || views.iter().find(|view| view.importing.contains(slot));
    let on = holder.or(receiver).or(former).or_else(importer)?;
    let state = match (former, receiver) {
        (Some(from), Some(to)) => {
            format!(
                "not served: {} assigns it to {}, which does not claim it",
                from.name(),
                to.name()
            )
        }
        (Some(from), None) => format!("not served: {} no longer claims it", from.name()),
        _ => "not served: no node claims it".to_owned(),
    };
    let action = SlotRepair::Claim { is_assigned: node_for(slot, &on.misattributed).is_some() };
    let why = if holder.is_some() { ", which holds its keys," } else { "" };
    let next = Next::Step { on, action, intent: format!("make {}{why} its owner", on.name()) };
    Some(Diagnosis { about: on.name(), state, next, involved: vec![on], is_gossip: false })
}

/// Diagnoses a slot that some node attributes to the wrong owner. An importing node ignores claims
/// on the slot, so its view is corrected when the slot is closed.
fn disputed<'v, 'a>(
    views: &'v [View<'v, 'a>],
    owner: &'v View<'v, 'a>,
    slot: Slot,
) -> Option<Diagnosis<'v, 'a>> {
    let wrong = views.iter().filter(|view| !view.importing.contains(slot)).filter_map(|viewer| {
        let id = node_for(slot, &viewer.misattributed)?;
        Some((viewer, views.iter().find(|view| view.member.id == id)?))
    });
    let epoch = |view: &View<'_, '_>| view.member.state.config_epoch;
    let (viewer, believed) = wrong.max_by_key(|(_, believed)| epoch(believed))?;
    let next = if epoch(believed) >= epoch(owner) {
        let intent = format!("give {} a higher config epoch", owner.name());
        Next::Step { on: owner, action: SlotRepair::Announce, intent }
    } else {
        Next::Wait("the owner's next heartbeat corrects that")
    };
    let (name, other) = (viewer.name(), believed.name());
    let state = format!("owned by {}, but {name} redirects to {other}", owner.name());
    Some(Diagnosis { about: name, state, next, involved: vec![owner], is_gossip: true })
}

/// The slot has one owner, and marks or misplaced keys.
fn open<'v, 'a>(
    views: &'v [View<'v, 'a>],
    owner: &'v View<'v, 'a>,
    slot: Slot,
) -> Option<Diagnosis<'v, 'a>> {
    let marked = node_for(slot, &owner.migrating);
    let receives =
        |view: &&View<'_, '_>| view.importing.contains(slot) || view.misplaced.contains(slot);
    let target = marked.and_then(|id| primary(views, id)).filter(receives);
    let Some(target) = target.or_else(|| views.iter().find(|view| view.misplaced.contains(slot)))
    else {
        // The source first: it must stop redirecting clients before the target refuses them.
        let (on, mark) = match marked {
            Some(_) => (owner, "MIGRATING"),
            None => (views.iter().find(|view| view.importing.contains(slot))?, "IMPORTING"),
        };
        return Some(Diagnosis {
            about: on.name(),
            state: format!("marked {mark} on {} only, and no key has moved", on.name()),
            next: Next::Step { on, action: SlotRepair::Close, intent: "clear the mark".to_owned() },
            involved: vec![owner, on],
            is_gossip: false,
        });
    };
    let (from, to) = (owner.member.id, target.member.id);
    let knows_owner = target.attributes(slot, from);
    let (on, action) = if !target.importing.contains(slot) || !knows_owner {
        (target, SlotRepair::Import { from, knows_owner })
    } else if marked != Some(to) {
        (owner, SlotRepair::Migrate { to })
    } else if owner.drained.contains(slot) {
        (target, SlotRepair::Take)
    } else {
        (owner, SlotRepair::MoveKeys { to })
    };
    let state = if marked == Some(to) && target.importing.contains(slot) {
        format!("open, migrating from {} to {}", owner.name(), target.name())
    } else {
        format!(
            "owned by {}, but {} holds keys that clients cannot reach",
            owner.name(),
            target.name()
        )
    };
    let intent = format!("move it to {} with all its keys", target.name());
    let next = Next::Step { on, action, intent };
    Some(Diagnosis {
        about: owner.name(),
        state,
        next,
        involved: vec![owner, target],
        is_gossip: false,
    })
}
