//! The arbiters' pods and nodes, and the voters. All nodes share one view of the voters.

use std::collections::{BTreeMap, BTreeSet};

use holdfast::api::Carried;
use holdfast::facts::{ContainerFact, NodeView, Obstacle, ObstacleKind, PodFact};
use holdfast::plan::Address;
use holdfast::resources::{Kind, arbiter_pod_name};
use holdfast_wire::id::NodeId;
use holdfast_wire::state::{BootState, NodeState, PeerState};
use holdfast_wire::voters::{VoterSet, Voters, VotingState};

use super::World;

/// An arbiter's pod, and the node in it.
#[derive(Clone, Debug)]
pub(crate) struct Arbiter {
    pub(crate) id: NodeId,
    pub(crate) kube_node: String,
    pub(crate) revision: String,
    pub(crate) deleting: bool,
    created_at_ms: i64,
    cluster: String,
    /// The data nodes that it has met.
    knows: BTreeSet<NodeId>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Arbiters {
    /// `status.arbitersByDefault` has its effect. Otherwise there are arbiters only on request,
    /// which keeps the scenarios about other things short.
    pub(crate) has_default: bool,
    pub(crate) pods: BTreeMap<String, Arbiter>,
    pub(crate) voters: Voters,
    /// Each data node with each arbiter that it lists.
    pub(crate) listed: BTreeSet<(NodeId, NodeId)>,
}

fn ip_of(id: NodeId) -> String {
    format!("arbiter-{id}")
}

impl World {
    fn is_up(&self, id: NodeId) -> bool {
        let mut pods = self.arbiters.pods.values();
        pods.any(|pod| pod.id == id && !self.kube_nodes_gone.contains(&pod.kube_node))
    }

    fn has_majority_in(&self, set: &VoterSet) -> bool {
        set.arbiters.is_none_or(|ids| ids.into_iter().filter(|id| self.is_up(*id)).count() >= 2)
    }

    /// Whether a majority runs in every set of arbiters.
    pub(super) fn has_arbiter_majority(&self) -> bool {
        self.arbiters.voters.sets().iter().all(|set| self.has_majority_in(set))
    }

    pub(super) fn arbiters_tick(&mut self) {
        self.arbiters.has_default |= self.uses_durable_mode();
        let set = self.objects.get(&(Kind::StatefulSet, "cache-arbiter".to_owned()));
        let labels = set.map(|set| &set["spec"]["template"]["metadata"]["labels"]);
        let revision = labels.map(|all| all["holdfast.dev/revision"].as_str().unwrap().to_owned());
        let hangs = &self.scheduler.not_ready;
        let stays = |pod: &Arbiter| revision.is_some() && !pod.deleting;
        self.arbiters.pods.retain(|_, pod| stays(pod) || hangs.contains(&pod.kube_node));
        for (ordinal, revision) in (0..3).zip(revision.iter().cycle()) {
            self.make_arbiter(arbiter_pod_name("cache", ordinal), revision);
        }
        if self.pods.is_empty() && self.volumes.is_empty() {
            self.arbiters.voters = Voters::default();
        }
        let voters = &self.arbiters.voters;
        let mut running = self.nodes.values().filter(|node| node.alive).peekable();
        let is_whole = running.peek().is_some()
            && running.flat_map(|node| node.known.keys()).all(|id| self.nodes[id].alive);
        let is_fenced = is_whole || !voters.has_primaries() && self.has_arbiter_majority();
        if is_fenced && self.has_majority_in(&voters.newest()) {
            self.arbiters.voters = voters.completed();
        }
    }

    fn make_arbiter(&mut self, name: String, revision: &str) {
        let all = (0..self.kube_nodes).map(|number| format!("machine-{number}"));
        let free = all.filter(|m| !self.kube_nodes_gone.contains(m));
        let free = free.filter(|m| !self.scheduler.cordoned.contains(m));
        let pods = &self.arbiters.pods;
        let kube_node =
            free.min_by_key(|m| pods.values().filter(|pod| pod.kube_node == *m).count());
        let Some(kube_node) = kube_node.filter(|_| !pods.contains_key(&name)) else { return };
        let arbiter = Arbiter {
            id: format!("{:040x}", self.fresh()).parse().unwrap(),
            kube_node,
            revision: revision.to_owned(),
            deleting: false,
            created_at_ms: self.now_ms,
            cluster: self.carried.cluster_id.clone().unwrap_or_default(),
            knows: BTreeSet::new(),
        };
        self.arbiters.pods.insert(name, arbiter);
    }

    fn voting_with(&self, ids: impl Iterator<Item = NodeId>, is_arbiter: bool) -> VotingState {
        let peer = |id: NodeId| PeerState {
            node_id: id.to_string(),
            address: ip_of(id),
            connected: self.is_up(id),
            ..PeerState::default()
        };
        let voters = self.arbiters.voters.clone();
        VotingState { voters, is_arbiter, arbiters: ids.map(peer).collect() }
    }

    /// What a data node reports about the voters.
    pub(super) fn voting_of(&self, node: NodeId) -> VotingState {
        let listed = self.arbiters.listed.iter().filter(|(by, _)| *by == node);
        self.voting_with(listed.map(|(_, id)| *id), false)
    }

    pub(super) fn observed_carried(&self) -> Carried {
        let arbiters_by_default = self.carried.arbiters_by_default && self.arbiters.has_default;
        Carried { arbiters_by_default, ..self.carried.clone() }
    }

    /// Stores the values, but keeps a default that the planner was not shown.
    pub(super) fn record(&mut self, carried: &Carried) {
        let is_hidden = self.carried.arbiters_by_default && !self.arbiters.has_default;
        let arbiters_by_default = carried.arbiters_by_default || is_hidden;
        self.carried = Carried { arbiters_by_default, ..carried.clone() };
    }

    fn arbiter_state(&self, arbiter: &Arbiter) -> NodeState {
        let others = self
            .arbiters
            .pods
            .values()
            .filter(|other| other.id != arbiter.id && !other.knows.is_disjoint(&arbiter.knows));
        let peer = |id: &NodeId| PeerState {
            node_id: id.to_string(),
            address: self.nodes[id].ip.clone(),
            connected: self.nodes[id].alive,
            slots: self.ranges[id].clone(),
            ..PeerState::default()
        };
        NodeState {
            node_id: arbiter.id.to_string(),
            cluster_id: arbiter.cluster.clone(),
            boot: BootState::Ready,
            address: ip_of(arbiter.id),
            tls_stage: self.written_tls_stage().unwrap_or_default(),
            voting: self.voting_with(others.map(|other| other.id), true),
            peers: arbiter.knows.iter().map(peer).collect(),
            ..self.state_of_files("")
        }
    }

    pub(super) fn arbiter_facts(&self) -> Vec<PodFact> {
        let fact = |((name, pod), ordinal): ((&String, &Arbiter), u16)| {
            let (is_up, for_ms) = (self.is_up(pod.id), (self.now_ms - pod.created_at_ms) as u64);
            let state = Box::new(self.arbiter_state(pod));
            let silent = NodeView::Silent { for_ms };
            PodFact {
                name: name.clone(),
                ordinal,
                uid: pod.id.to_string(),
                ip: ip_of(pod.id),
                machine: pod.kube_node.clone(),
                zone: self.zones.get(&pod.kube_node).cloned().unwrap_or_default(),
                revision: pod.revision.clone(),
                deleting: pod.deleting,
                ready: self.arbiters.voters.sets().iter().any(|set| set.has_arbiter(pod.id)),
                created_at_ms: pod.created_at_ms,
                container: ContainerFact { running_id: name.clone(), ..ContainerFact::default() },
                view: if is_up { NodeView::Answered { state, for_ms } } else { silent },
                ..PodFact::default()
            }
        };
        self.arbiters.pods.iter().zip(0..).map(fact).collect()
    }

    pub(super) fn arbiter_obstacle(&self) -> Option<Obstacle> {
        let has_room = (0..self.kube_nodes)
            .any(|n| !self.scheduler.cordoned.contains(&format!("machine-{n}")));
        let exist = self.objects.contains_key(&(Kind::StatefulSet, "cache-arbiter".to_owned()));
        (exist && !has_room && self.arbiters.pods.len() < 3).then(|| Obstacle {
            kind: ObstacleKind::Unschedulable,
            about: "Pod cache-arbiter-0".to_owned(),
            reason: "Unschedulable".to_owned(),
        })
    }

    pub(super) fn meet_arbiter(&mut self, node: NodeId, other: &Address) -> Result<(), String> {
        let pod = self.arbiters.pods.get_mut(&other.pod).filter(|pod| pod.id == other.node_id);
        pod.ok_or("another node lives there")?.knows.insert(node);
        self.arbiters.listed.insert((node, other.node_id));
        Ok(())
    }

    pub(super) fn forget_arbiter(&mut self, node: NodeId, id: NodeId) {
        if self.arbiters.voters.sets().iter().any(|set| set.has_arbiter(id)) {
            self.violations.push(format!("{id} was forgotten although it votes"));
        }
        self.arbiters.listed.remove(&(node, id));
    }

    pub(super) fn set_voters(&mut self, arbiters: Option<[NodeId; 3]>) {
        let had_majority = self.has_arbiter_majority();
        self.arbiters.voters = self.arbiters.voters.changing_to(arbiters);
        if had_majority && !self.has_arbiter_majority() {
            self.violations.push("writes pause, because the new voters do not run".to_owned());
        }
    }

    /// Deletes one arbiter's pod, or all. Writes must not pause because of it.
    pub(super) fn delete_arbiters(&mut self, uid: Option<&str>, at_once: bool) {
        let is_meant = |pod: &Arbiter| uid.is_none_or(|uid| pod.id.to_string() == uid);
        let (had_majority, before) = (self.has_arbiter_majority(), self.arbiters.pods.clone());
        self.arbiters.pods.retain(|_, pod| !is_meant(pod) && !pod.deleting);
        if had_majority && !self.has_arbiter_majority() && !self.deleting {
            self.violations.push(format!("deleting arbiter {uid:?} loses the majority"));
        }
        self.arbiters.pods = before;
        self.arbiters.pods.values_mut().for_each(|pod| pod.deleting |= is_meant(pod));
        self.arbiters.pods.retain(|_, pod| !(at_once && is_meant(pod)));
    }
}
