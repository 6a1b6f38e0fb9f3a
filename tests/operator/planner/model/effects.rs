//! Carries out a step in the model, and records every violated invariant.

use std::rc::Rc;

use holdfast::api::SecretPurpose;
use holdfast::plan::{Address, FailoverMode, Proof, Step};
use holdfast::resources::{Kind, Object, owners, ownership_patch, secret};
use holdfast_wire::id::NodeId;
use holdfast_wire::slot::SlotSet;
use serde_json::{Value, json};

use super::claims::class_in;
use super::nodes::{Job, Node};
use super::{Set, World};

const ARBITERS: &str = "cache-arbiter";

impl World {
    /// Carries out one step. Returns an error if the step does not match the current state.
    pub(crate) fn carry_out(&mut self, step: &Step) -> Result<(), String> {
        match step {
            Step::Record(carried) => self.record(carried),
            Step::AddFinalizer => self.has_finalizer = true,
            Step::RemoveFinalizer => self.remove_finalizer(),
            Step::Annotate { name, value: Some(value) } => {
                self.annotations.insert((*name).to_owned(), value.clone());
            }
            Step::Annotate { name, value: None } => {
                self.annotations.remove(*name);
            }
            Step::Apply(object) => self.apply(object),
            Step::ApplyConnection(secret) => self.apply(&secret.object),
            Step::DeletePod { name, uid, .. } | Step::ForceDeletePod { name, uid, .. }
                if name.starts_with(ARBITERS) =>
            {
                self.delete_arbiters(Some(uid), matches!(step, Step::ForceDeletePod { .. }));
            }
            Step::CreateSecret(purpose) => self.create_secret(*purpose),
            Step::SetOwner { kind: Kind::StatefulSet, name, is_owned, .. }
                if name.ends_with(char::is_numeric) =>
            {
                self.sets.get_mut(name).ok_or("no such set")?.has_owner = *is_owned;
            }
            Step::SetOwner { kind, name, is_owned, .. } => {
                let owners =
                    is_owned.then(|| owners("cache", &self.object().metadata.uid.unwrap()));
                let live = self.objects.get_mut(&(*kind, name.clone())).ok_or("no such object")?;
                let patch = ownership_patch(owners);
                live["metadata"]["ownerReferences"] = patch["ownerReferences"].clone();
                let annotations = live["metadata"]["annotations"].as_object_mut().unwrap();
                annotations.extend(patch["annotations"].as_object().unwrap().clone());
                annotations.retain(|_, value| !value.is_null());
            }
            Step::DeleteObject { kind, name, .. } => {
                if *kind == Kind::StatefulSet && name == ARBITERS {
                    self.delete_arbiters(None, false);
                }
                self.objects.remove(&(*kind, name.clone()));
            }
            Step::LabelRole { pod, role, .. } => {
                let pod = self.pods.get_mut(pod).ok_or("no such pod")?;
                (*role).clone_into(&mut pod.role_label);
            }
            Step::Backup(step) if self.carry_out_on_standby_agent(step) => {}
            Step::Backup(step) => self.carry_out_backup(step)?,
            Step::User(step) => self.carry_out_for_user(step)?,
            Step::PatchMetadata(patch) => self.patch_metadata(patch),
            Step::Resize(resize) => self.resize(resize)?,
            Step::Seal { .. } | Step::Promote { .. } => self.change_role(step)?,
            Step::RefreshMounts { uid, attempt, .. } => self.refresh_mounts(uid, attempt),
            Step::DeletePod { name, uid, .. } => self.delete_pod(name, uid)?,
            Step::ForceDeletePod { name, uid, .. } => self.force_delete_lost(name, uid)?,
            Step::DeleteStatefulSet { name, uid } => self.delete_set(name, uid)?,
            Step::OrphanPods { name, uid } => self.orphan_pods(name, uid)?,
            Step::PatchStatefulSet(patch) => self.patch_set(patch)?,
            Step::GrowVolume { name, size, .. } => {
                self.volume_sizes.insert(name.clone(), size.clone());
            }
            Step::DeleteVolume { name, uid } => self.delete_volume(name, uid)?,
            Step::AttachPod { uid, .. } => _ = self.termination.detached.remove(uid),
            Step::Release { on } => self.release(on)?,
            Step::AcceptLoss { on } => self.accept_loss(self.at(on)?)?,
            _ => self.check_in_sync(step).and_then(|()| self.carry_out_on_node(step))?,
        }
        Ok(())
    }

    fn carry_out_on_node(&mut self, step: &Step) -> Result<(), String> {
        match step {
            Step::Adopt { on, former } => self.adopt(on, former),
            Step::SetVoters { on, arbiters } => self.at(on).map(|_| self.set_voters(*arbiters)),
            Step::Meet { on, other, .. } => self.meet(on, other),
            Step::Forget { on, node_id } | Step::Abandon { on, node_id } => {
                self.forget(on, *node_id)
            }
            Step::GiveUp { on, node_id, .. } => self.give_up(on, *node_id),
            Step::SetConfigEpoch { on, epoch } => {
                let id = self.at(on)?;
                let node = self.nodes.get_mut(&id).unwrap();
                if node.config_epoch != 0 || !node.known.is_empty() {
                    return Err("the node has an epoch or knows others".into());
                }
                node.config_epoch = *epoch;
                Ok(())
            }
            Step::AddSlots { on, slots, lost } => {
                let id = self.at(on)?;
                let mut known = self.nodes[&id].met.iter();
                let is_busy = |peer: &NodeId| self.nodes[peer].slots.intersects(slots);
                if is_busy(&id) || known.any(is_busy) {
                    return Err("a slot is busy".into());
                }
                let cluster = &self.nodes[&id].cluster;
                let mut members = self.nodes.values().filter(|node| node.cluster == *cluster);
                if members.any(|node| !node.gone && node.slots.intersects(slots)) {
                    self.violations.push(format!("slots with an owner handed out to {on}"));
                }
                let epoch = self.highest_epoch() + 1;
                let node = self.nodes.get_mut(&id).unwrap();
                node.config_epoch = if *lost { epoch } else { node.config_epoch };
                node.slots = node.slots.union(slots);
                Ok(())
            }
            Step::FreeSlots { on, node_id, slots } => self.free_slots(on, *node_id, slots),
            Step::Replicate { on, primary_id } => self.follow(on, *primary_id),
            Step::Failover { on, primary_id, mode, proof } => {
                self.fail_over(on, *primary_id, *mode, proof.as_ref())
            }
            Step::DeclareDead { on, node_id, boot_id, .. } => {
                self.declare_dead(on, *node_id, boot_id);
                Ok(())
            }
            Step::MigrateSlots { source, target, slots } => {
                let id = self.at(source)?;
                let node = self.nodes.get_mut(&id).unwrap();
                if !slots.is_subset(&node.slots) {
                    return Err("the source does not own the slots".into());
                }
                node.jobs.push(Job { target: *target, slots: slots.clone(), ticks_left: 2 });
                Ok(())
            }
            Step::SetZone { on, zone } => {
                let id = self.at(on)?;
                self.nodes.get_mut(&id).unwrap().zone.clone_from(zone);
                Ok(())
            }
            Step::TellExternal { on, address } => {
                let id = self.at(on)?;
                self.nodes.get_mut(&id).unwrap().external.clone_from(address);
                Ok(())
            }
            Step::RepairSlots { on, slots, action } => self.repair(self.at(on)?, slots, *action),
            Step::CancelMigrations { source } => {
                let id = self.at(source)?;
                self.nodes.get_mut(&id).unwrap().jobs.clear();
                Ok(())
            }
            _ => Err("not a node's step".into()),
        }
    }

    pub(super) fn at(&self, address: &Address) -> Result<NodeId, String> {
        let pod = self.pods.get(&address.pod).ok_or("no such pod")?;
        let id = pod.node.filter(|id| *id == address.node_id).ok_or("another node lives there")?;
        if pod.silenced || !self.nodes[&id].alive { Err("no answer".into()) } else { Ok(id) }
    }

    fn apply(&mut self, object: &Object) {
        if object.kind != Kind::StatefulSet || !object.name.ends_with(char::is_numeric) {
            let mut live = object.manifest.clone();
            live["metadata"]["resourceVersion"] = json!(object.hash);
            if object.kind == Kind::Deployment {
                self.keep_deployment_status(&mut live);
            }
            if live["spec"]["type"] == "NodePort" {
                live["spec"]["ports"][0]["nodePort"] = json!(30_000 + self.objects.len());
            }
            self.objects.insert((object.kind, object.name.clone()), live);
            return;
        }
        let spec = &object.manifest["spec"];
        let labels = &spec["template"]["metadata"]["labels"];
        let claim = &spec["volumeClaimTemplates"][0]["spec"]["resources"]["requests"]["storage"];
        let size =
            claim.as_i64().map_or(claim.as_str().unwrap_or("").to_owned(), |n| n.to_string());
        let uid = format!("set-{}", self.fresh());
        let set = self.sets.entry(object.name.clone()).or_insert(Set {
            uid,
            shard: labels["holdfast.dev/shard"].as_str().unwrap().parse().unwrap(),
            replicas: 0,
            hash: String::new(),
            revision: String::new(),
            template: Rc::default(),
            volume_size: size.clone(),
            volume_class: class_in(spec).to_owned(),
            state: holdfast::facts::SetState::default(),
            deleting: false,
            has_owner: false,
        });
        set.has_owner = object.manifest["metadata"]["ownerReferences"].is_array();
        if !set.deleting {
            self.claims.orphaned.remove(&set.shard);
        }
        if set.volume_size != size || set.volume_class != class_in(spec) {
            let text =
                format!("{} has volumes of {} and cannot get others", object.name, set.volume_size);
            self.violations.push(text);
        }
        set.replicas = spec["replicas"].as_u64().unwrap() as u16;
        set.template = Rc::new(spec["template"].clone());
        set.hash.clone_from(&object.hash);
        labels["holdfast.dev/revision"].as_str().unwrap().clone_into(&mut set.revision);
    }

    pub(super) fn patch_metadata(&mut self, patch: &holdfast::plan::MetadataPatch) {
        let live = self.patched.entry(patch.uid.clone()).or_default();
        for (live, changes) in
            [(&mut live.labels, &patch.labels), (&mut live.annotations, &patch.annotations)]
        {
            live.retain(|key, _| !changes.contains_key(key));
            live.extend(changes.iter().filter_map(|(k, v)| Some((k.clone(), v.clone()?))));
        }
    }

    fn remove_finalizer(&mut self) {
        self.has_finalizer = false;
        let is_free = |live: &Value| !live["metadata"]["ownerReferences"].is_array();
        let mut sets = self.sets.values();
        if self.deleting && (sets.any(|set| !set.has_owner) || self.objects.values().any(is_free)) {
            self.violations.push("the object went and left something behind".into());
        }
    }

    fn create_secret(&mut self, purpose: SecretPurpose) {
        let key = (Kind::Secret, purpose.secret_name("cache"));
        let metadata = &secret(&self.cluster(), purpose, "").manifest["metadata"];
        self.objects.entry(key).or_insert(json!({"key": purpose.key(), "metadata": metadata}));
    }

    /// Keys that only this node holds and that no volume keeps.
    pub(super) fn is_last_copy(&self, id: NodeId) -> bool {
        let node = &self.nodes[&id];
        let others =
            self.nodes.iter().filter(|(other, n)| **other != id && n.alive && !n.lost_data);
        !others
            .fold(node.keyed.clone(), |rest, (_, other)| rest.difference(&other.keyed))
            .is_empty()
    }

    fn delete_pod(&mut self, name: &str, uid: &str) -> Result<(), String> {
        let pod = self.pods.get_mut(name).filter(|pod| pod.uid == uid).ok_or("no such pod")?;
        pod.deleting = true;
        let node = pod.node.filter(|id| self.nodes[id].alive);
        let is_lost =
            pod.has_empty_dir() || self.claims.terminating.contains(&format!("data-{name}"));
        if node.is_some_and(|id| self.is_last_copy(id)) && is_lost && !self.deleting {
            self.violations.push(format!("the last copy in {name} was deleted"));
        }
        Ok(())
    }

    fn delete_set(&mut self, name: &str, uid: &str) -> Result<(), String> {
        let set = self.sets.get_mut(name).filter(|set| set.uid == uid).ok_or("no such set")?;
        set.deleting = true;
        let shard = set.shard;
        let full = self.pods.values().filter(|pod| pod.shard == shard).filter_map(|pod| pod.node);
        for id in full {
            let node = &self.nodes[&id];
            let is_in_use = !self.deleting && !node.stays_out;
            if is_in_use && (!node.slots.is_empty() || !node.keyed.is_empty()) {
                self.violations.push(format!("{name} was deleted before it was empty"));
            }
        }
        Ok(())
    }

    fn delete_volume(&mut self, name: &str, uid: &str) -> Result<(), String> {
        let (_, node) =
            self.volumes.get(name).filter(|(own, _)| own == uid).ok_or("no such volume")?;
        let owns = node.is_some_and(|id| !self.nodes[&id].slots.is_empty());
        if owns && !self.deleting {
            self.violations.push(format!("{name} was deleted although its node owns slots"));
        }
        self.claims.terminating.insert(name.to_owned());
        self.release_claims();
        Ok(())
    }

    /// Adopts a node of a former cluster. It must not take back slots that other nodes now serve.
    fn adopt(&mut self, on: &Address, former: &str) -> Result<(), String> {
        let pod = self.pods.get(&on.pod).ok_or("no such pod")?;
        let id = pod.node.filter(|id| *id == on.node_id).ok_or("another node lives there")?;
        if pod.silenced || !self.nodes[&id].stays_out || self.nodes[&id].cluster != former {
            return Err("it does not wait for that".into());
        }
        let is_newer = |other: &Node| {
            other.alive
                && other.slots.intersects(&self.nodes[&id].slots)
                && other.config_epoch < self.nodes[&id].config_epoch
        };
        if self.carried.formed && self.nodes.values().any(is_newer) {
            self.violations.push(format!("{on} takes slots back that others serve"));
        }
        let cluster = self.carried.cluster_id.clone().unwrap_or_default();
        let node = self.nodes.get_mut(&id).unwrap();
        (node.cluster, node.stays_out, node.alive) = (cluster, false, true);
        Ok(())
    }

    fn meet(&mut self, on: &Address, other: &Address) -> Result<(), String> {
        let one = self.at(on)?;
        if other.pod.starts_with(ARBITERS) {
            return self.meet_arbiter(one, other);
        }
        let two = self.at(other)?;
        let (one_ip, two_ip) = (self.nodes[&one].ip.clone(), self.nodes[&two].ip.clone());
        self.nodes.get_mut(&one).unwrap().known.insert(two, two_ip);
        self.nodes.get_mut(&two).unwrap().known.insert(one, one_ip);
        Ok(())
    }

    fn forget(&mut self, on: &Address, id: NodeId) -> Result<(), String> {
        let node = self.at(on)?;
        let Some(gone) = self.nodes.get(&id) else {
            self.forget_arbiter(node, id);
            return Ok(());
        };
        if !gone.slots.is_empty() || gone.alive {
            self.violations.push(format!("{id} was forgotten although it is alive or owns slots"));
        }
        self.drop_peer(node, id)
    }

    fn give_up(&mut self, on: &Address, id: NodeId) -> Result<(), String> {
        let node = self.at(on)?;
        let gone = &self.nodes[&id];
        if gone.alive || !gone.gone && self.has_storage() {
            self.violations.push(format!("{id} was given up although it may come back"));
        }
        let copies = self.nodes.values().filter(|node| node.alive && node.primary == Some(id));
        if copies.into_iter().any(|node| !node.keyed.is_empty()) {
            self.violations.push(format!("{id} was given up although there is a copy"));
        }
        self.drop_peer(node, id)
    }

    /// Only the owner changes: in this model, other nodes read the owner's own claim.
    fn free_slots(&mut self, on: &Address, owner: NodeId, slots: &SlotSet) -> Result<(), String> {
        let id = self.at(on)?;
        if id != owner {
            return Ok(());
        }
        let node = self.nodes.get_mut(&id).unwrap();
        if !node.keyed.is_empty() {
            return Err("it has keys".into());
        }
        node.slots = node.slots.difference(slots);
        node.lost_data = false;
        let is_copy = |node: &Node| node.alive && node.primary == Some(id);
        if self.nodes.values().any(|node| is_copy(node) && !node.keyed.is_empty()) {
            self.violations.push(format!("slots of {on} were freed although there is a copy"));
        }
        Ok(())
    }

    fn drop_peer(&mut self, node: NodeId, id: NodeId) -> Result<(), String> {
        let node = self.nodes.get_mut(&node).unwrap();
        if node.primary == Some(id) {
            return Err("it follows that one".into());
        }
        node.known.remove(&id);
        node.met.remove(&id);
        node.failed.remove(&id);
        node.forgotten.insert(id);
        Ok(())
    }

    fn follow(&mut self, on: &Address, primary: NodeId) -> Result<(), String> {
        let id = self.at(on)?;
        let node = &self.nodes[&id];
        if !node.known.contains_key(&primary) {
            return Err("it does not know the primary".into());
        }
        let may_have_keys = node.primary.is_some() || node.has_orphaned_data();
        if !may_have_keys && (!node.slots.is_empty() || !node.keyed.is_empty()) {
            return Err("it holds slots or keys".into());
        }
        if may_have_keys && self.is_last_copy(id) {
            self.violations.push(format!("{on} dropped the last copy to follow another"));
        }
        let node = self.nodes.get_mut(&id).unwrap();
        node.primary = Some(primary);
        node.link_up = false;
        node.has_copy = false;
        Ok(())
    }

    fn fail_over(
        &mut self,
        on: &Address,
        primary: NodeId,
        mode: FailoverMode,
        proof: Option<&Proof>,
    ) -> Result<(), String> {
        let id = self.at(on)?;
        if self.nodes[&id].primary != Some(primary) {
            return Err("it does not follow that primary".into());
        }
        let (is_alive, has_lost_data) =
            (self.nodes[&primary].alive, self.nodes[&primary].lost_data);
        match mode {
            FailoverMode::Graceful if !is_alive => return Err("the primary does not answer".into()),
            // A switchover waits until the replica has every write.
            FailoverMode::Graceful if self.nodes[&id].link_up => {
                self.check_indexes(id, primary);
                let all = self.nodes[&primary].keyed.clone();
                self.nodes.get_mut(&id).unwrap().keyed = all;
            }
            FailoverMode::Force if !self.has_majority() => return Err("no majority".into()),
            FailoverMode::Force if !self.nodes[&id].has_copy => return Err("no copy".into()),
            FailoverMode::Takeover if proof.is_none() => {
                self.violations.push(format!("{on} took over without proof"));
            }
            FailoverMode::Takeover if is_alive && !has_lost_data => {
                self.violations.push(format!("{on} took over from a living primary"));
            }
            _ => {}
        }
        let is_copy =
            |node: &Node| node.alive && node.primary == Some(primary) && !node.keyed.is_empty();
        if self.nodes[&id].keyed.is_empty() && self.nodes.values().any(is_copy) {
            self.violations.push(format!("{on} is empty and took over, and another has a copy"));
        }
        self.promote(id);
        Ok(())
    }

    fn declare_dead(&mut self, on: &[Address], id: NodeId, boot_id: &str) {
        if self.nodes[&id].alive && self.nodes[&id].boot_id == boot_id {
            self.violations.push(format!("{id} was declared dead and lives"));
        }
        for address in on {
            if let Ok(node) = self.at(address) {
                let is_this_incarnation = self.nodes[&id].boot_id == boot_id;
                if is_this_incarnation {
                    self.nodes.get_mut(&node).unwrap().failed.insert(id);
                }
            }
        }
    }
}
