//! The in-sync sets. All nodes of a shard share one view of its set.
//!
//! One node a tick follows the ConfigMap, and a replica joins some ticks after its link is up, so
//! that a planner which does not wait for either is caught.

use std::collections::{BTreeMap, BTreeSet};

use holdfast::api::DurabilityStatus;
use holdfast::plan::{FailoverMode, Step};
use holdfast_wire::durability::DurabilityState;
use holdfast_wire::id::NodeId;

use super::World;

const JOIN_TICKS: u8 = 3;

#[derive(Clone, Debug, Default)]
pub(crate) struct InSync {
    /// The version and the members, by the name of the shard.
    sets: BTreeMap<String, (u64, BTreeSet<NodeId>)>,
    /// `holdfast-min-copies` of each node in durable mode, and whether that is `replicated`.
    configured: BTreeMap<NodeId, (u32, bool)>,
    /// The listed nodes whose copy in memory has ended. They do not recover among themselves.
    crashed: BTreeSet<NodeId>,
    /// The version in which each shard last went on with a loss.
    loss_ids: BTreeMap<String, u64>,
    linked_ticks: BTreeMap<NodeId, u8>,
    /// The only witness of every set. Without one, the witnesses always respond.
    pub(crate) lost_witness: Option<NodeId>,
    pub(crate) accepted_losses: usize,
}

impl World {
    /// `holdfast-min-copies` in the ConfigMap, unless that says `async`.
    pub(crate) fn written_min_copies(&self) -> Option<u32> {
        self.has_directive("holdfast-durability sync")
            .filter(|has| *has || self.says_replicated())?;
        (1..=6).find(|n| self.has_directive(&format!("holdfast-min-copies {n}")) == Some(true))
    }

    pub(crate) fn says_replicated(&self) -> bool {
        self.has_directive("holdfast-durability replicated") == Some(true)
    }

    pub(super) fn uses_durable_mode(&self) -> bool {
        ["Sync", "Replicated"].iter().any(|mode| self.spec["durability"]["mode"] == *mode)
    }

    fn is_in_memory(&self, id: NodeId) -> bool {
        self.in_sync.configured.get(&id).is_some_and(|(_, is_in_memory)| *is_in_memory)
    }

    /// The node's process has died without saving anything.
    pub(super) fn note_crash(&mut self, id: NodeId) {
        if self.is_in_memory(id) && self.set_of(id).is_some_and(|(_, set)| set.contains(&id)) {
            self.in_sync.crashed.insert(id);
        }
    }

    fn shard_of(&self, id: NodeId) -> &str {
        self.nodes[&id].pod.rsplit_once('-').unwrap().0
    }

    /// The set of the node's shard, unless the node has not joined the shard yet.
    fn set_of(&self, id: NodeId) -> Option<&(u64, BTreeSet<NodeId>)> {
        let set = self.in_sync.sets.get(self.shard_of(id))?;
        (set.1.contains(&id) || self.nodes[&id].primary.is_some()).then_some(set)
    }

    pub(super) fn may_be_elected(&self, id: NodeId) -> bool {
        self.set_of(id).map_or(!self.awaits_set(id), |(_, members)| members.contains(&id))
            && !self.in_sync.crashed.contains(&id)
    }

    /// Whether it is configured `sync` and knows no set. It may have missed the first one.
    fn awaits_set(&self, id: NodeId) -> bool {
        self.in_sync.configured.contains_key(&id) && self.set_of(id).is_none()
    }

    /// Goes back to when every node had the mode on, and no replica knew a set.
    pub(crate) fn forget_sets(&mut self) {
        self.in_sync.sets.clear();
        self.agent.status.durability = DurabilityStatus::default();
    }

    fn keeps_up(&self, id: NodeId, primary: NodeId) -> bool {
        let node = &self.nodes[&id];
        node.alive
            && !self.in_sync.crashed.contains(&id)
            && (id == primary || node.primary == Some(primary) && node.link_up)
    }

    pub(super) fn durability_of(&self, id: NodeId) -> DurabilityState {
        let (version, members) = self.set_of(id).cloned().unwrap_or_default();
        let has_crashed = self.in_sync.crashed.contains(&id);
        let serves =
            self.nodes[&id].primary.is_none() && self.has_arbiter_majority() && !has_crashed;
        DurabilityState {
            is_configured: self.in_sync.configured.contains_key(&id),
            min_copies: self.in_sync.configured.get(&id).map_or(1, |(copies, _)| *copies),
            is_in_memory: self.is_in_memory(id),
            loss_id: self.in_sync.loss_ids.get(self.shard_of(id)).copied().unwrap_or(0),
            is_active: !members.is_empty(),
            version: (0, version),
            is_member: members.contains(&id) && !has_crashed,
            copies: members.iter().filter(|one| serves && self.keeps_up(**one, id)).count() as u32,
            witnesses: vec![self.in_sync.lost_witness.unwrap_or(id).to_string()],
            members: members.iter().map(NodeId::to_string).collect(),
        }
    }

    /// Whether a primary has too few copies, or a failed member that it cannot drop.
    pub(crate) fn fails_writes(&self) -> bool {
        let owners = self.alive_ids().into_iter().filter(|id| !self.nodes[id].slots.is_empty());
        owners
            .map(|id| self.durability_of(id))
            .any(|own| own.is_active && own.copies < own.min_copies.max(own.members.len() as u32))
    }

    pub(super) fn durability_tick(&mut self) {
        let written = self.written_min_copies().map(|copies| (copies, self.says_replicated()));
        let InSync { sets, configured, .. } = &mut self.in_sync;
        let remains = |id: &NodeId| !self.nodes[id].gone;
        sets.retain(|shard, (_, members)| {
            self.volumes.keys().any(|name| name.contains(&format!("{shard}-")))
                || self.volumes.is_empty()
                    && (members.iter().any(remains)
                        || self.nodes.values().any(|node| {
                            node.alive && node.primary.is_some_and(|id| members.contains(&id))
                        }))
        });
        if written.is_none() && configured.is_empty() && sets.is_empty() {
            return;
        }
        let alive = self.alive_ids();
        let configured = &mut self.in_sync.configured;
        if let Some(id) = alive.iter().find(|id| configured.get(id) != written.as_ref()) {
            configured.remove(id);
            configured.extend(written.map(|copies| (*id, copies)));
        }
        let mut modes = alive.iter().filter_map(|id| configured.get(id)).chain(&written);
        let is_sync = modes.any(|(_, is_in_memory)| !is_in_memory)
            && written.is_none_or(|(_, is_in_memory)| !is_in_memory);
        let lacks = |line| self.has_directive(line) == Some(false);
        if is_sync && (lacks("appendonly yes") || lacks("appendfsync always")) {
            self.violations.push("a node would reject its configuration".to_owned());
        }
        for (id, node) in &self.nodes {
            let ticks = self.in_sync.linked_ticks.entry(*id).or_default();
            *ticks = if node.alive && node.link_up { ticks.saturating_add(1) } else { 0 };
        }
        alive.into_iter().for_each(|id| self.maintain_set(id));
    }

    fn maintain_set(&mut self, id: NodeId) {
        let (node, shard) = (&self.nodes[&id], self.shard_of(id).to_owned());
        let replicas = || self.nodes.keys().filter(|one| **one != id && self.keeps_up(**one, id));
        if node.primary.is_some()
            || self.in_sync.crashed.contains(&id)
            || node.slots.is_empty() && replicas().next().is_none()
        {
            return;
        }
        let (version, old) = self.set_of(id).cloned().unwrap_or_default();
        let owners = self.nodes.values().filter(|node| !node.slots.is_empty()).count();
        let has_voters = self.arbiters.voters.has_arbiters() || owners >= 3;
        if !(old.iter().all(|one| self.nodes[one].alive) || has_voters && self.has_majority()) {
            return;
        }
        let Some((min_copies, _)) = self.in_sync.configured.get(&id) else {
            self.in_sync.sets.remove(&shard);
            return;
        };
        let joining = replicas().filter(|one| self.in_sync.linked_ticks[one] >= JOIN_TICKS);
        let mut new: BTreeSet<_> = old.iter().chain(joining).copied().chain([id]).collect();
        for failed in old.iter().filter(|one| !self.keeps_up(**one, id)) {
            if new.len() > *min_copies as usize {
                new.remove(failed);
            }
        }
        self.in_sync.crashed.retain(|one| !old.contains(one) || new.contains(one));
        self.in_sync.sets.insert(shard, (version + u64::from(new != old), new));
    }

    /// Records a step that overrides the set, and refuses what the nodes would refuse.
    pub(super) fn check_in_sync(&mut self, step: &Step) -> Result<(), String> {
        let is_last = |id: &NodeId| {
            let mut sets = self.in_sync.sets.values().map(|(_, members)| members);
            sets.any(|set| set.contains(id) && set.iter().all(|one| !self.nodes[one].alive))
                && self.nodes.values().any(|node| node.alive && node.primary == Some(*id))
        };
        let overrides = match step {
            Step::Failover { on, mode, .. } if self.awaits_set(on.node_id) => {
                let is_switchover = *mode == FailoverMode::Graceful;
                return is_switchover.then_some(()).ok_or("not in the in-sync set".into());
            }
            Step::Failover { on, mode, .. } => {
                let is_takeover = *mode == FailoverMode::Takeover;
                !self.may_be_elected(on.node_id) || is_takeover && self.set_of(on.node_id).is_some()
            }
            Step::Forget { node_id, .. } | Step::GiveUp { node_id, .. } => is_last(node_id),
            Step::Abandon { node_id, .. } => {
                self.set_of(*node_id).is_some() && self.may_be_elected(*node_id)
            }
            _ => false,
        };
        if overrides {
            self.violations.push(format!("the in-sync set is overridden: {step}"));
            return Err("refused".into());
        }
        Ok(())
    }

    pub(super) fn accept_loss(&mut self, id: NodeId) -> Result<(), String> {
        let primary = self.nodes[&id].primary.unwrap_or(id);
        let serves = self.nodes[&primary].alive && !self.in_sync.crashed.contains(&primary);
        if serves && self.has_arbiter_majority() {
            return Err("the shard is served".into());
        }
        if !self.agent.status.durability.since.is_empty() {
            self.violations.push("the status still guarantees the lost writes".to_owned());
        }
        let version = self.set_of(id).map_or(0, |(version, _)| version + 1);
        self.in_sync.sets.insert(self.shard_of(id).to_owned(), (version, [id].into()));
        let shard = self.shard_of(id).to_owned();
        let nodes = &self.nodes;
        self.in_sync.crashed.retain(|one| !nodes[one].pod.starts_with(&format!("{shard}-")));
        self.in_sync.loss_ids.insert(shard, version + 1);
        self.in_sync.accepted_losses += 1;
        self.nodes.get_mut(&id).unwrap().lost_data = false;
        self.promote(id);
        Ok(())
    }
}
