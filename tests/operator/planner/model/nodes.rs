//! The modelled nodes: membership, replication, slot ownership and keys.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::id::NodeId;
use holdfast_wire::slot::SlotSet;
use holdfast_wire::state::BootState;

use super::World;

/// A running job of CLUSTER MIGRATESLOTS.
#[derive(Clone, Debug)]
pub(crate) struct Job {
    pub(crate) target: NodeId,
    pub(crate) slots: SlotSet,
    pub(crate) ticks_left: u8,
}

/// One node, alive or not.
#[derive(Clone, Debug, Default)]
pub(crate) struct Node {
    pub(crate) alive: bool,
    /// The cluster that its files belong to.
    pub(crate) cluster: String,
    /// It runs but does not join, because its files belong to another cluster.
    pub(crate) stays_out: bool,
    /// Its files are gone, so it can never come back.
    pub(crate) gone: bool,
    pub(crate) lost_data: bool,
    /// It began with the keys of a node whose nodes.conf was lost.
    pub(crate) is_successor: bool,
    /// A boot state in which it responds but does not serve, until the test clears it.
    pub(crate) boot: Option<BootState>,
    pub(crate) pod: String,
    pub(crate) pod_uid: String,
    pub(crate) boot_id: String,
    pub(crate) ip: String,
    /// Where clients from outside reach it; forgotten when the process ends.
    pub(crate) external: String,
    pub(crate) zone: String,
    /// The nodes that it knows, with their addresses.
    pub(crate) known: BTreeMap<NodeId, String>,
    /// The nodes that it has heard from directly. It knows the slots and epoch of these only.
    pub(crate) met: BTreeSet<NodeId>,
    /// The nodes that it was told to forget.
    pub(crate) forgotten: BTreeSet<NodeId>,
    pub(crate) primary: Option<NodeId>,
    pub(crate) link_up: bool,
    /// It has had all of its shard's data.
    pub(crate) has_copy: bool,
    /// It has received a replication stream in this incarnation.
    pub(crate) had_stream: bool,
    /// Its append-only file does not hold its data yet.
    pub(crate) owes_file: bool,
    pub(crate) owes_snapshot: bool,
    pub(crate) slots: SlotSet,
    /// Slots whose key it holds.
    pub(crate) keyed: SlotSet,
    /// Slots that its migrations have moved away.
    pub(crate) switched_over: SlotSet,
    /// When a migration last changed its slots.
    pub(crate) moved_at_ms: Option<i64>,
    pub(crate) config_epoch: u64,
    pub(crate) offset: u64,
    pub(crate) jobs: Vec<Job>,
    pub(crate) marks: super::reshard::Marks,
    /// The nodes that it considers failed.
    pub(crate) failed: BTreeSet<NodeId>,
    pub(crate) dead_ticks: u32,
    pub(crate) tls_stage: holdfast_wire::tls_stage::TlsStage,
    pub(crate) mode: holdfast_wire::state::ClientMode,
    pub(crate) indexes: super::search::Indexes,
    /// `cluster-databases`, if it is set.
    pub(crate) databases: Option<u16>,
}

impl Node {
    pub(super) fn has_orphaned_data(&self) -> bool {
        self.is_successor
            && self.primary.is_none()
            && self.slots.is_empty()
            && !self.keyed.is_empty()
    }
}

fn id_of(number: u64) -> NodeId {
    format!("{number:040x}").parse().unwrap()
}

impl World {
    pub(super) fn new_node(&mut self, pod: &str, number: u64) -> NodeId {
        let id = id_of(number);
        self.nodes.insert(id, Node::default());
        self.restart_node(id, pod, number);
        id
    }

    /// The process crashes, and the next one finds the data but no nodes.conf.
    pub(crate) fn lose_identity(&mut self, pod: &str) {
        self.kill(pod, false);
        let old = self.node_in(pod).unwrap();
        old.gone = true;
        let successor =
            Node { keyed: std::mem::take(&mut old.keyed), is_successor: true, ..Node::default() };
        let id = id_of(self.fresh());
        self.nodes.insert(id, successor);
        self.volumes.get_mut(&format!("data-{pod}")).unwrap().1 = Some(id);
    }

    /// A process starts with this identity; without a volume or persistence its keys are gone.
    pub(super) fn restart_node(&mut self, id: NodeId, pod: &str, number: u64) {
        let keeps_keys =
            !self.pods[pod].has_empty_dir() && self.spec["persistence"]["mode"] != "none";
        let (uid, ip) = (self.pods[pod].uid.clone(), self.pods[pod].ip.clone());
        let cluster = self.carried.cluster_id.clone().unwrap_or_default();
        let tls_stage = self.written_tls_stage().unwrap_or_default();
        let mode = self.written_mode().unwrap_or_default();
        let (databases, indexes) = (self.databases_at_start(), self.indexes_at_start());
        let node = self.nodes.get_mut(&id).unwrap();
        node.indexes = indexes;
        (node.tls_stage, node.mode, node.databases) = (tls_stage, mode, databases);
        let had_keys = !node.keyed.is_empty();
        if node.cluster.is_empty() {
            node.cluster.clone_from(&cluster);
        }
        node.stays_out = node.cluster != cluster;
        node.alive = !node.stays_out;
        pod.clone_into(&mut node.pod);
        node.pod_uid = uid;
        node.ip = ip;
        node.boot_id = format!("{number:032x}");
        node.external.clear();
        node.zone.clear();
        node.link_up = false;
        node.jobs.clear();
        node.marks.manual_at_ms = None;
        node.failed.clear();
        node.offset = 0;
        node.has_copy = keeps_keys && had_keys;
        node.had_stream = false;
        node.owes_file = false;
        node.boot = None;
        if keeps_keys {
            node.offset = u64::from(node.keyed.len());
        } else {
            node.keyed = SlotSet::new();
            node.lost_data = had_keys && !node.slots.is_empty() && node.primary.is_none();
        }
    }

    /// The highest epoch of the cluster as it is now.
    pub(super) fn highest_epoch(&self) -> u64 {
        let cluster = self.carried.cluster_id.as_deref();
        let members = self.nodes.values().filter(|node| cluster == Some(node.cluster.as_str()));
        members.map(|node| node.config_epoch).max().unwrap_or(0)
    }

    pub(super) fn alive_ids(&self) -> Vec<NodeId> {
        self.nodes.iter().filter(|(_, node)| node.alive).map(|(id, _)| *id).collect()
    }

    fn reaches(&self, from: NodeId, to: NodeId) -> bool {
        let (one, other) = (&self.nodes[&from], &self.nodes[&to]);
        one.alive && other.alive && one.known.get(&to) == Some(&other.ip)
    }

    pub(super) fn nodes_tick(&mut self) {
        for node in self.nodes.values_mut().filter(|node| !node.alive) {
            node.dead_ticks += 1;
        }
        self.gossip();
        self.notice_failures();
        if self.elections {
            self.elect();
        }
        self.settle_claims();
        self.spread_claims();
        self.replicate();
        self.move_slots();
    }

    fn gossip(&mut self) {
        let alive = self.alive_ids();
        for one in &alive {
            for other in &alive {
                if one == other || !self.reaches(*one, *other) {
                    continue;
                }
                let ip = self.nodes[one].ip.clone();
                let reports = self.nodes[one].known.clone();
                let listener = self.nodes.get_mut(other).unwrap();
                // A known node is accepted at its new address. An unknown node is ignored.
                if !listener.known.contains_key(one) {
                    continue;
                }
                listener.known.insert(*one, ip);
                listener.met.insert(*one);
                listener.failed.remove(one);
                for (id, address) in reports {
                    if id != *other && !listener.forgotten.contains(&id) {
                        listener.known.entry(id).or_insert(address);
                    }
                }
            }
        }
    }

    fn owners(&self) -> Vec<NodeId> {
        let spoken_of =
            |id: &NodeId| self.nodes.values().any(|node| node.alive && node.met.contains(id));
        let owners = self.nodes.iter().filter(|(_, node)| !node.slots.is_empty());
        owners.filter(|(id, node)| node.alive || spoken_of(id)).map(|(id, _)| *id).collect()
    }

    pub(super) fn has_majority(&self) -> bool {
        let owners = self.owners();
        let alive = owners.iter().filter(|id| self.nodes[id].alive).count();
        self.has_arbiter_majority()
            && (!self.arbiters.voters.has_primaries() || alive * 2 > owners.len())
    }

    /// If a majority is up, marks a node FAIL after it has been dead for three seconds.
    fn notice_failures(&mut self) {
        if !self.has_majority() {
            return;
        }
        let dead: Vec<NodeId> = self
            .nodes
            .iter()
            .filter(|(_, n)| !n.alive && n.dead_ticks > 6)
            .map(|(id, _)| *id)
            .collect();
        for node in self.nodes.values_mut().filter(|node| node.alive) {
            node.failed.extend(dead.iter().filter(|id| node.known.contains_key(id)));
        }
    }

    fn elect(&mut self) {
        for owner in self.owners() {
            let failing = self.alive_ids().into_iter().find(|id| {
                let node = &self.nodes[id];
                node.primary == Some(owner)
                    && node.boot.is_none()
                    && node.offset > 0
                    && self.may_be_elected(*id)
                    && (node.failed.contains(&owner) && self.has_majority()
                        || self.nodes[&owner].lost_data && self.nodes[&owner].alive)
            });
            if let Some(winner) = failing {
                self.promote(winner);
            }
        }
    }

    /// The replica takes its primary's slots with a new epoch.
    pub(super) fn promote(&mut self, winner: NodeId) {
        let Some(primary) = self.nodes[&winner].primary else { return };
        let epoch = self.highest_epoch() + 1;
        // It takes over the slots only if it has heard from the primary.
        let has_met = self.nodes[&winner].met.contains(&primary);
        let slots = if has_met { self.nodes[&primary].slots.clone() } else { SlotSet::new() };
        let copied = self.nodes[&primary].switched_over.clone();
        let node = self.nodes.get_mut(&winner).unwrap();
        node.primary = None;
        node.link_up = false;
        // What a slot migration has copied is dropped. Other keys of foreign slots stay.
        node.keyed = node.keyed.difference(&copied.difference(&slots));
        node.slots = slots;
        node.config_epoch = epoch;
    }

    /// The higher epoch wins a slot. A node that loses its last slot replicates the winner.
    fn settle_claims(&mut self) {
        let mut owners = self.owners();
        owners.sort_by_key(|id| std::cmp::Reverse(self.nodes[id].config_epoch));
        for (index, winner) in owners.iter().enumerate() {
            for loser in owners.iter().skip(index + 1) {
                let lost = self.nodes[winner].slots.intersection(&self.nodes[loser].slots);
                // A dead loser finds out when it returns. In other views it has already lost.
                if lost.is_empty() || !self.nodes[winner].alive {
                    continue;
                }
                let node = self.nodes.get_mut(loser).unwrap();
                node.slots = node.slots.difference(&lost);
                if node.slots.is_empty() {
                    node.primary = Some(*winner);
                    node.has_copy = !node.keyed.is_empty();
                    node.had_stream = true;
                    node.link_up = false;
                    node.lost_data = false;
                }
            }
        }
        // The loser's replicas follow the winner, as after an election.
        let followers: Vec<(NodeId, NodeId)> = self
            .alive_ids()
            .into_iter()
            .filter_map(|id| {
                let primary = self.nodes[&id].primary?;
                let next = self.nodes.get(&primary)?.primary?;
                (next != id && self.nodes[&primary].alive).then_some((id, next))
            })
            .collect();
        for (id, next) in followers {
            self.nodes.get_mut(&id).unwrap().primary = Some(next);
        }
    }

    pub(super) fn replicate(&mut self) {
        for id in self.alive_ids() {
            let Some(primary) = self.nodes[&id].primary else { continue };
            let is_up = self.nodes.contains_key(&primary)
                && self.reaches(id, primary)
                && !self.nodes[&primary].lost_data
                && self.nodes[&primary].primary.is_none();
            let copy = self.nodes.get(&primary).map(|node| (node.keyed.clone(), node.offset));
            let node = self.nodes.get_mut(&id).unwrap();
            if let Some((keyed, offset)) = copy.filter(|_| is_up) {
                node.keyed = keyed;
                node.offset = offset.max(1);
                node.has_copy = true;
                node.had_stream = true;
            }
            node.link_up = is_up;
        }
    }

    fn move_slots(&mut self) {
        for source in self.alive_ids() {
            let node = self.nodes.get_mut(&source).unwrap();
            for job in &mut node.jobs {
                job.ticks_left = job.ticks_left.saturating_sub(1);
            }
            let (done, running): (Vec<Job>, Vec<Job>) =
                std::mem::take(&mut node.jobs).into_iter().partition(|job| job.ticks_left == 0);
            node.jobs = running;
            for job in done {
                self.finish_job(source, &job);
            }
        }
    }

    fn finish_job(&mut self, source: NodeId, job: &Job) {
        let is_up =
            self.nodes.get(&job.target).is_some_and(|node| node.alive && node.primary.is_none());
        if !is_up {
            return;
        }
        let epoch = self.highest_epoch() + 1;
        let giver = self.nodes.get_mut(&source).unwrap();
        let slots = job.slots.intersection(&giver.slots);
        let keyed = giver.keyed.intersection(&slots);
        giver.slots = giver.slots.difference(&slots);
        giver.keyed = giver.keyed.difference(&slots);
        giver.moved_at_ms = Some(self.now_ms);
        giver.switched_over = giver.switched_over.union(&slots);
        let taker = self.nodes.get_mut(&job.target).unwrap();
        taker.slots = taker.slots.union(&slots);
        taker.keyed = taker.keyed.union(&keyed);
        taker.offset += 1;
        taker.config_epoch = epoch;
    }

    /// Clients write one key into every slot that has an owner that serves.
    pub(crate) fn write(&mut self) {
        for id in self.owners() {
            let node = self.nodes.get_mut(&id).unwrap();
            if node.alive && !node.lost_data {
                node.keyed = node.slots.clone();
                node.offset += u64::from(node.slots.len());
            }
        }
        self.replicate();
    }

    /// Slots whose owner serves and holds their key.
    pub(crate) fn slots_with_their_key(&self) -> SlotSet {
        let serving = self.nodes.values().filter(|node| node.alive && !node.lost_data);
        serving.fold(SlotSet::new(), |all, node| all.union(&node.slots.intersection(&node.keyed)))
    }
}
