//! Observes the model as the operator's observe stage would.

use std::collections::BTreeMap;

use holdfast::api::{ANNOTATION_EVICTABLE_VOLUMES, ANNOTATION_OPTIONS, SecretKey, quantity};
use holdfast::facts::*;
use holdfast::resources::{AGAINST_PRUNING, Kind};
use holdfast_wire::id::NodeId;
use holdfast_wire::state::{
    BootState, CertificateState, MigrationState, NodeRole, NodeState, OpenSlots, PeerState,
};

use super::World;

/// Mirrors the node's readiness probe.
fn is_ready(state: &NodeState) -> bool {
    let is_followed = || state.peers.iter().any(|peer| peer.primary_id == state.node_id);
    match state.role {
        NodeRole::Replica => state.link_up,
        NodeRole::Primary => !state.slots.is_empty() || is_followed(),
    }
}

/// Distinguishes templates by anti-affinity rules and manual edits, which their revision omits.
fn name_of(template: &serde_json::Value) -> String {
    let rules = template["spec"]["affinity"]["podAntiAffinity"].as_object().into_iter().flatten();
    let edit = template["edit"].as_str().unwrap_or_default();
    rules.fold(format!("rules{edit}"), |name, (rule, _)| name + rule)
}

fn password_secret(template: &serde_json::Value) -> Option<SecretKey> {
    let mut volumes = template["spec"]["volumes"].as_array()?.iter();
    let secret = &volumes.find(|volume| volume["name"] == "default-user")?["secret"];
    let (name, key) = (secret["secretName"].as_str()?, secret["items"][0]["key"].as_str()?);
    Some(SecretKey { name: name.to_owned(), key: key.to_owned() })
}

fn certificate() -> CertificateState {
    CertificateState { not_after_ms: i64::from(u32::MAX), ..Default::default() }
}

fn memory_of(template: &serde_json::Value) -> MemoryResources {
    let resources = &template["spec"]["containers"][0]["resources"];
    let of = |part: &str| resources[part]["memory"].as_str().map(str::to_owned);
    MemoryResources { request: of("requests"), limit: of("limits") }
}

impl World {
    pub(crate) fn observe(&mut self) -> Observed {
        self.note_ranges();
        let names: Vec<String> = self.pods.keys().cloned().collect();
        for name in &names {
            self.remember(name);
        }
        let spoken_of =
            |id: &NodeId| self.nodes.values().any(|node| node.alive && node.known.contains_key(id));
        let departed = self.memory.departed.values().filter(|pod| {
            pod.incarnation.as_ref().is_some_and(|incarnation| spoken_of(&incarnation.node_id))
        });
        let mut observed = Observed {
            irregular_slots: IrregularSlots::default(),
            at_ms: self.now_ms,
            created_at_ms: self.object as i64,
            carried: self.observed_carried(),
            versions: self.version_record.clone(),
            deleting: self.deleting,
            deleting_for_ms: 0,
            has_finalizer: self.has_finalizer,
            is_openshift: self.is_openshift,
            has_limit_range: self.default_limit.is_some(),
            stateful_sets: self.set_facts(),
            pods: names.iter().map(|name| self.pod_fact(name)).collect(),
            backups: self.backup_facts(),
            users: self.user_facts(),
            arbiters: self.arbiter_facts(),
            arbiter_obstacle: self.arbiter_obstacle(),
            departed: departed.cloned().collect(),
            volumes: self.volume_facts(),
            objects: self.object_facts(),
            passwords: self.password_facts(),
            certificate: self
                .lacks_certificate
                .then(|| CertificateFact::Unusable { why: "none".into() }),
            machines: self.kube_node_facts(),
            ..Observed::default()
        };
        self.observe_resources(&mut observed);
        observed.outdate_edited_pods();
        self.memory.irregular_slots.record(&observed);
        observed.irregular_slots = self.memory.irregular_slots.clone();
        observed.standby_agent.agent = self.standby_agent();
        observed.gateway_pods = self.gateway.seen.clone();
        self.memory.indexing.update(&observed);
        observed.indexing = self.memory.indexing.clone();
        self.observe_placement(&mut observed);
        observed
    }

    /// Computing slot ranges dominates the run time, so it is done once for each node.
    pub(super) fn note_ranges(&mut self) {
        self.ranges = self.nodes.iter().map(|(id, node)| (*id, node.slots.ranges())).collect();
    }

    fn remember(&mut self, name: &str) {
        let now_ms = self.now_ms;
        let pod = &self.pods[name];
        let Some(state) = self.answer_of(name) else {
            self.memory.answering_since_ms.remove(name);
            self.memory.silent_since_ms.entry(pod.uid.clone()).or_insert(now_ms);
            return;
        };
        self.memory.silent_since_ms.remove(&pod.uid);
        let boot = format!("{} {:?}", state.boot_id, state.boot);
        let entry =
            self.memory.answering_since_ms.entry(name.to_owned()).or_insert((boot.clone(), now_ms));
        if entry.0 != boot {
            *entry = (boot, now_ms);
        }
        let incarnation = Incarnation {
            node_id: state.node_id.parse().unwrap(),
            boot_id: state.boot_id,
            container_id: pod.container.running_id.clone(),
            config_epoch: state.config_epoch,
        };
        self.memory.incarnations.insert(pod.uid.clone(), incarnation);
    }

    fn answer_of(&self, name: &str) -> Option<NodeState> {
        let pod = &self.pods[name];
        let id = pod.node.filter(|_| !pod.silenced && !pod.container.running_id.is_empty())?;
        let node = &self.nodes[&id];
        (node.alive || node.stays_out).then(|| self.state_of(id))
    }

    pub(super) fn pod_fact(&self, name: &str) -> PodFact {
        let pod = &self.pods[name];
        let for_ms = |since_ms: i64| (self.now_ms - since_ms) as u64;
        let view = match self.answer_of(name) {
            Some(state) => NodeView::Answered {
                state: Box::new(state),
                for_ms: self.memory.answering_since_ms.get(name).map_or(0, |(_, at)| for_ms(*at)),
            },
            None if pod.node.is_none() => NodeView::NotAsked,
            None => NodeView::Silent {
                for_ms: self.memory.silent_since_ms.get(&pod.uid).map_or(0, |at| for_ms(*at)),
            },
        };
        let options = pod.template["metadata"]["annotations"][ANNOTATION_OPTIONS].as_str();
        PodFact {
            name: name.to_owned(),
            shard: pod.shard,
            ordinal: pod.ordinal,
            uid: pod.uid.clone(),
            ip: pod.ip.clone(),
            machine: pod.kube_node.clone(),
            machine_ip: format!("ip-of-{}", pod.kube_node),
            zone: self.zones.get(&pod.kube_node).cloned().unwrap_or_default(),
            options: options.map_or_default(|text| serde_json::from_str(text).unwrap()),
            memory_limit_bytes: self.limit_bytes(pod),
            revision: pod.revision.clone(),
            template: name_of(&pod.template),
            role_label: pod.role_label.clone(),
            refresh: self.mounts.annotations.get(&pod.uid).cloned().unwrap_or_default(),
            deleting: pod.deleting,
            ready: view.state().is_some_and(is_ready)
                && !pod.is_held_up
                && !pod.node.is_some_and(|id| self.is_building_replica(id)),
            is_held_up: pod.is_held_up,
            grace_seconds: pod.template["spec"]["terminationGracePeriodSeconds"].as_u64().unwrap(),
            evictable_volumes: (self.patched.get(&pod.uid))
                .and_then(|live| live.annotations.get(ANNOTATION_EVICTABLE_VOLUMES).cloned())
                .unwrap_or_default(),
            has_empty_dir: pod.has_empty_dir(),
            created_at_ms: pod.created_at_ms,
            container: pod.container.clone(),
            oom_kills: Vec::new(),
            view,
            incarnation: self.memory.incarnations.get(&pod.uid).cloned(),
        }
    }

    fn state_of(&self, id: NodeId) -> NodeState {
        let node = &self.nodes[&id];
        let role = if node.primary.is_some() { NodeRole::Replica } else { NodeRole::Primary };
        let peers: Vec<PeerState> = node.known.keys().map(|peer| self.peer_of(id, *peer)).collect();
        let assigned = node
            .known
            .keys()
            .fold(node.slots.clone(), |all, peer| all.union(&self.nodes[peer].slots));
        let synced =
            self.nodes.iter().filter(|(_, n)| n.alive && n.link_up && n.primary == Some(id));
        NodeState {
            node_id: id.to_string(),
            boot_id: node.boot_id.clone(),
            pod_uid: node.pod_uid.clone(),
            cluster_id: node.cluster.clone(),
            stays_out: node.stays_out,
            boot: match node.boot {
                _ if node.stays_out => BootState::Loading,
                Some(boot) => boot,
                None if node.lost_data => BootState::Lame,
                None => BootState::Ready,
            },
            role,
            primary_id: node.primary.map_or_default(|id| id.to_string()),
            link_up: node.link_up,
            has_copy: node
                .primary
                .map(|_| node.has_copy)
                .or(node.has_orphaned_data().then_some(true)),
            copy_is_of_this_life: node.primary.filter(|_| node.has_copy).map(|_| node.had_stream),
            owes_file: node.owes_file,
            owes_snapshot: node.owes_snapshot,
            awaits_successor: self.termination.waiting.contains(&node.pod_uid),
            offset: node.offset,
            current_epoch: self.highest_epoch(),
            config_epoch: node.config_epoch,
            cluster_ok: assigned.len() == 16384
                && node.failed.is_empty()
                && self.has_arbiter_majority(),
            slots: self.ranges[&id].clone(),
            slots_assigned: assigned.len(),
            keys: if node.stays_out { 0 } else { u64::from(node.keyed.len()) },
            used_bytes: self.bytes_of(&node.keyed) + self.index_bytes_of(node),
            resident_bytes: self.resident_bytes(node),
            search: self.search_of(node),
            slot_sizes: self.slot_sizes_of(node),
            synced_replicas: synced.map(|(id, _)| id.to_string()).collect(),
            migrations: node
                .jobs
                .iter()
                .map(|job| MigrationState {
                    outgoing: true,
                    peer_id: job.target.to_string(),
                    slots: job.slots.ranges(),
                    state: "running".into(),
                    ..MigrationState::default()
                })
                .collect(),
            // A node that stays out has not loaded its keys.
            open_slots: Some(if node.stays_out {
                OpenSlots::default()
            } else {
                self.open_slots_of(id)
            }),
            tls_stage: node.tls_stage,
            certificate: (self.has_directive("tls-port") == Some(true)).then(certificate),
            mode: node.mode,
            keys_in_other_databases: self.other_keys,
            cluster_databases: node.databases.unwrap_or(1),
            highest_database: self.highest_database(),
            durability: self.durability_of(id),
            standby: self.standby_of(id),
            voting: self.voting_of(id),
            address: node.ip.clone(),
            port: 6379,
            bus_port: 16379,
            hostname: format!("{}.cache-nodes.shop.svc.cluster.local", node.pod),
            external: node.external.clone(),
            zone: node.zone.clone(),
            peers,
            ..self.state_of_files(&node.pod)
        }
    }

    fn peer_of(&self, id: NodeId, peer_id: NodeId) -> PeerState {
        let (node, peer) = (&self.nodes[&id], &self.nodes[&peer_id]);
        let address = node.known[&peer_id].clone();
        if !node.met.contains(&peer_id) {
            return PeerState {
                node_id: peer_id.to_string(),
                address,
                port: 6379,
                hostname: format!("{}.cache-nodes.shop.svc.cluster.local", peer.pod),
                role: if peer.primary.is_some() { NodeRole::Replica } else { NodeRole::Primary },
                fail: node.failed.contains(&peer_id),
                ..PeerState::default()
            };
        }
        PeerState {
            node_id: peer_id.to_string(),
            boot_id: peer.boot_id.clone(),
            connected: peer.alive && address == peer.ip,
            address,
            port: 6379,
            hostname: format!("{}.cache-nodes.shop.svc.cluster.local", peer.pod),
            role: if peer.primary.is_some() { NodeRole::Replica } else { NodeRole::Primary },
            primary_id: peer.primary.map_or_default(|id| id.to_string()),
            config_epoch: peer.config_epoch,
            offset: peer.offset,
            pfail: !peer.alive && peer.dead_ticks > 4,
            fail: node.failed.contains(&peer_id),
            lame: peer.lost_data,
            slots: self.attributed(id, peer_id).unwrap_or_else(|| self.ranges[&peer_id].clone()),
        }
    }

    fn set_facts(&self) -> Vec<StatefulSetFact> {
        let facts = self.sets.iter().map(|(name, set)| StatefulSetFact {
            name: name.clone(),
            shard: set.shard,
            uid: set.uid.clone(),
            replicas: set.replicas,
            applied_hash: set.hash.clone(),
            revision: set.revision.clone(),
            template: name_of(&set.template),
            state: SetState {
                image: super::mounts::image_of(&set.template).to_owned(),
                password_secret: password_secret(&set.template),
                ..set.state.clone()
            },
            volume_size: set.volume_size.clone(),
            volume_class: set.volume_class.clone(),
            created_at_ms: set.uid.strip_prefix("set-").unwrap().parse().unwrap(),
            memory: memory_of(&set.template),
            deleting: set.deleting,
            has_owner: set.has_owner,
        });
        facts.collect()
    }

    fn volume_facts(&self) -> Vec<VolumeFact> {
        let facts = self.volumes.iter().map(|(name, (uid, _))| {
            let mut numbers = name.rsplit('-').map(|part| part.parse().unwrap());
            let ordinal = numbers.next().unwrap();
            let shard = numbers.next().unwrap();
            let bytes = quantity::bytes(&self.volume_sizes[name]).unwrap();
            VolumeFact {
                name: name.clone(),
                shard,
                ordinal,
                uid: uid.clone(),
                requested_bytes: bytes,
                // The provisioner rounds up.
                capacity_bytes: if self.is_unbound(name) { 0 } else { bytes.max(1 << 30) },
                class: self.claims.classes[name].clone(),
                is_unbound: self.is_unbound(name),
                waits_for_restart: false,
                metadata: self.patched.get(uid).cloned().unwrap_or_default(),
                deleting: self.claims.terminating.contains(name),
                created_at_ms: uid.strip_prefix("volume-").unwrap().parse().unwrap(),
            }
        });
        facts.collect()
    }

    fn object_facts(&self) -> Vec<ObjectFact> {
        let facts = self.objects.iter().map(|((kind, name), live)| ObjectFact {
            kind: *kind,
            name: name.clone(),
            uid: format!("uid-of-{name}"),
            applied_hash: live["metadata"]["annotations"]["holdfast.dev/applied"]
                .as_str()
                .unwrap_or_default()
                .to_owned(),
            has_owner: live["metadata"]["ownerReferences"].is_array(),
            is_left_behind: live["is_left_behind"] == true,
            resists_pruning: live["metadata"]["annotations"][AGAINST_PRUNING[0].0].is_string(),
            keys: match kind {
                Kind::Secret => vec![live["key"].as_str().unwrap_or_default().to_owned()],
                _ => Vec::new(),
            },
            live: live.clone(),
        });
        facts.collect()
    }

    fn kube_node_facts(&self) -> BTreeMap<String, MachineFact> {
        (0..self.kube_nodes)
            .map(|number| {
                let name = format!("machine-{number}");
                let is_gone = self.kube_nodes_gone.contains(&name)
                    && !self.scheduler.not_ready.contains(&name);
                let fact = MachineFact { exists: !is_gone, out_of_service: false };
                (name, fact)
            })
            .collect()
    }
}
