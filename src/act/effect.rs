//! Translates a step into API requests and node commands. Pure.
//!
//! One effect is one request. A step that addresses several nodes becomes one effect per node.

use std::sync::Arc;

use holdfast_wire::id::NodeId;
use holdfast_wire::slot::SlotSet;

use crate::api::{Carried, FINALIZER, RedisCluster, RedisClusterStatus, SecretPurpose};
use crate::internal::plan::{Address, FailoverMode, SetPatch, SlotRepair, Step};
use crate::internal::report::EventNote;
use crate::internal::resources::{Connection, EXTERNAL_PORT, Kind, Object};

#[doc(hidden)]
pub use crate::compat::effect::*;

/// One request.
#[derive(Debug, Clone, PartialEq)]
pub enum Effect {
    /// Server-side apply of an object.
    Apply(Box<Object>),
    /// Creation of a Secret with a fresh password, if there is none of that name.
    CreateSecret(SecretPurpose),
    /// Server-side apply of the connection Secret, with the values of its sources.
    Connection(Box<Connection>),
    /// The owner references of a rendered object.
    Owner {
        /// Its kind.
        kind: Kind,
        /// Its name.
        name: String,
        /// Its uid.
        uid: String,
        /// True to set the RedisCluster as the owner, false to remove the owner.
        is_owned: bool,
    },
    /// The label with the role of a pod's node.
    Label {
        /// Name of the pod.
        pod: String,
        /// Its uid.
        uid: String,
        /// The role.
        role: &'static str,
    },
    /// Labels and annotations of a pod or a volume claim.
    Metadata(Box<crate::internal::plan::MetadataPatch>),
    /// The annotation that makes the kubelet refresh a pod's mounted files.
    Refresh {
        /// Name of the pod.
        pod: String,
        /// Its uid.
        uid: String,
        /// The value, without the time that is appended to it.
        attempt: String,
    },
    /// A new size for the volume claim with this UID.
    Grow {
        /// Name of the claim.
        claim: String,
        /// Its uid.
        uid: String,
        /// The size, as a Kubernetes quantity.
        size: String,
    },
    /// A merge patch of a StatefulSet.
    PatchSet(Box<SetPatch>),
    /// A request to the backup agent, or a write of its pod or of a RedisBackup.
    Backup(Box<crate::internal::plan::BackupStep>),
    /// Deletion of the object with this uid, and of no other.
    Delete {
        /// Its kind.
        what: Deleted,
        /// Its name.
        name: String,
        /// Its uid.
        uid: String,
    },
    /// The RedisCluster's full list of finalizers, written only if the object has not changed.
    Finalizers(Vec<String>),
    /// Sets an annotation of the RedisCluster, or removes it for `None`, only if the object has not
    /// changed since it was observed.
    Annotate(&'static str, Option<String>),
    /// The whole status.
    Status(Box<RedisClusterStatus>),
    /// An event.
    Publish(EventNote),
    /// A command to a node.
    Order(NodeCommand),
}

/// What can be deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Deleted {
    /// An object that the operator renders.
    Rendered(Kind),
    /// A pod.
    Pod,
    /// A pod, with a grace period of zero.
    ForcedPod,
    /// A volume claim.
    Volume,
    /// A StatefulSet, but not its pods.
    StatefulSetOnly,
}

impl Deleted {
    /// `apiVersion` of the kind.
    pub fn api_version(self) -> &'static str {
        match self {
            Self::Rendered(kind) => kind.api_version(),
            Self::Pod | Self::ForcedPod | Self::Volume => "v1",
            Self::StatefulSetOnly => Kind::StatefulSet.api_version(),
        }
    }

    /// `kind` as Kubernetes names it.
    pub fn kind(self) -> &'static str {
        match self {
            Self::Rendered(kind) => kind.as_str(),
            Self::StatefulSetOnly => Kind::StatefulSet.as_str(),
            Self::Pod | Self::ForcedPod => "Pod",
            Self::Volume => "PersistentVolumeClaim",
        }
    }

    /// The plural in a path of the API.
    pub fn plural(self) -> &'static str {
        match self {
            Self::Rendered(kind) => kind.plural(),
            Self::StatefulSetOnly => Kind::StatefulSet.plural(),
            Self::Pod | Self::ForcedPod => "pods",
            Self::Volume => "persistentvolumeclaims",
        }
    }
}

/// A command to a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeCommand {
    /// The node that gets the command.
    pub at: Address,
    /// The command name and its arguments.
    pub words: Vec<String>,
    /// Prefixes of error replies that mean there is nothing left to do.
    pub already: &'static [&'static str],
}

impl Effect {
    /// Name for a metric.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Apply(_) | Self::Connection(_) => "Apply",
            Self::CreateSecret(_) => "CreateSecret",
            Self::Owner { .. } => "Owner",
            Self::Label { .. } => "Label",
            Self::Metadata(_) => "Metadata",
            Self::Refresh { .. } => "Refresh",
            Self::Grow { .. } => "Grow",
            Self::PatchSet(_) => "PatchSet",
            Self::Backup(_) => "Backup",
            Self::Delete { .. } => "Delete",
            Self::Finalizers(_) => "Finalizers",
            Self::Annotate(..) => "Annotate",
            Self::Status(_) => "Status",
            Self::Publish(_) => "Publish",
            Self::Order(_) => "Order",
        }
    }

    /// The pod whose node gets the command, if this effect is a node command.
    pub fn pod(&self) -> Option<String> {
        match self {
            Self::Order(command) => Some(command.at.pod.clone()),
            _ => None,
        }
    }

    /// Describes the effect for the log, without any secrets.
    pub fn in_prose(&self) -> String {
        match self {
            Self::Apply(object) => {
                format!("apply {} {}", object.kind.as_str_for(&object.name), object.name)
            }
            Self::Connection(secret) => format!("apply Secret {}", secret.object.name),
            Self::CreateSecret(purpose) => format!("create the Secret for {purpose:?}"),
            Self::Owner { kind, name, .. } => {
                format!("set the owner of {} {name}", kind.as_str_for(name))
            }
            Self::Label { pod, role, .. } => format!("label Pod {pod} as {role}"),
            Self::Metadata(patch) => patch.to_string(),
            Self::Refresh { pod, .. } => format!("annotate Pod {pod} to refresh its files"),
            Self::Grow { claim, size, .. } => {
                format!("expand PersistentVolumeClaim {claim} to {size}")
            }
            Self::Backup(step) => step.to_string(),
            Self::PatchSet(patch) => patch.to_string(),
            Self::Delete { what: Deleted::Rendered(kind), name, .. } => {
                format!("delete {} {name}", kind.as_str_for(name))
            }
            Self::Delete { what, name, .. } => format!("delete {} {name}", what.kind()),
            Self::Finalizers(names) => format!("set the finalizers to {names:?}"),
            Self::Annotate(name, None) => format!("remove the annotation {name}"),
            Self::Annotate(name, Some(value)) => format!("set the annotation {name} to {value}"),
            Self::Status(_) => "write the status".to_owned(),
            Self::Publish(event) => format!("publish the event {}", event.reason),
            Self::Order(command) => {
                format!("send {} to {}", shortened(&command.words.join(" ")), command.at.pod)
            }
        }
    }
}

/// Truncates a command for the log, because slot lists can be long.
fn shortened(line: &str) -> String {
    match line.char_indices().nth(120) {
        Some((end, _)) => format!("{}...", line.get(..end).unwrap_or_default()),
        None => line.to_owned(),
    }
}

/// The effects of a step. They may be performed at the same time.
pub fn effects_of(step: &Step, object: &Arc<RedisCluster>) -> Vec<Effect> {
    match step {
        Step::Record(carried) => vec![Effect::Status(Box::new(recorded(object, carried)))],
        Step::AddFinalizer => vec![finalizers(object, true)],
        Step::RemoveFinalizer => vec![finalizers(object, false)],
        Step::Annotate { name, value } => vec![Effect::Annotate(name, value.clone())],
        Step::Apply(object) => vec![Effect::Apply(object.clone())],
        Step::ApplyConnection(secret) => vec![Effect::Connection(secret.clone())],
        Step::CreateSecret(purpose) => vec![Effect::CreateSecret(*purpose)],
        Step::SetOwner { kind, name, uid, is_owned } => {
            let (name, uid) = (name.clone(), uid.clone());
            vec![Effect::Owner { kind: *kind, name, uid, is_owned: *is_owned }]
        }
        Step::DeleteObject { kind, name, uid } => vec![delete(Deleted::Rendered(*kind), name, uid)],
        Step::DeletePod { name, uid, .. } => vec![delete(Deleted::Pod, name, uid)],
        Step::ForceDeletePod { name, uid, .. } => vec![delete(Deleted::ForcedPod, name, uid)],
        Step::LabelRole { pod, uid, role } => {
            vec![Effect::Label { pod: pod.clone(), uid: uid.clone(), role }]
        }
        Step::PatchMetadata(patch) => vec![Effect::Metadata(patch.clone())],
        Step::RefreshMounts { pod, uid, attempt } => {
            vec![Effect::Refresh { pod: pod.clone(), uid: uid.clone(), attempt: attempt.clone() }]
        }
        Step::DeleteStatefulSet { name, uid } => {
            vec![delete(Deleted::Rendered(Kind::StatefulSet), name, uid)]
        }
        Step::OrphanPods { name, uid } => vec![delete(Deleted::StatefulSetOnly, name, uid)],
        Step::GrowVolume { name, uid, size } => {
            vec![Effect::Grow { claim: name.clone(), uid: uid.clone(), size: size.clone() }]
        }
        Step::PatchStatefulSet(patch) => vec![Effect::PatchSet(patch.clone())],
        Step::DeleteVolume { name, uid } => vec![delete(Deleted::Volume, name, uid)],
        Step::Backup(step) => vec![Effect::Backup(step.clone())],
        _ => node_commands(step),
    }
}

/// Whether a step goes to nodes rather than to the API server.
pub fn is_for_nodes(step: &Step) -> bool {
    !node_commands(step).is_empty()
}

fn node_commands(step: &Step) -> Vec<Effect> {
    match step {
        Step::Adopt { on, former } => vec![command(on, &["HOLDFAST", "ADOPT", former])],
        Step::Meet { on, other, port, bus_port } => {
            let (port, bus_port) = (port.to_string(), bus_port.to_string());
            vec![command(on, &["CLUSTER", "MEET", &other.ip, &port, &bus_port])]
        }
        Step::Forget { on, node_id } | Step::GiveUp { on, node_id, .. } => {
            let id = node_id.to_string();
            vec![command_or(on, &["CLUSTER", "FORGET", &id], &["ERR Unknown node"])]
        }
        Step::Abandon { on, node_id } => abandon(on, &node_id.to_string()),
        Step::AcceptLoss { on } => vec![command(on, &["HOLDFAST", "ACCEPT-LOSS"])],
        Step::SetVoters { on, arbiters } => vec![voters(on, *arbiters)],
        Step::SetConfigEpoch { on, epoch } => set_config_epoch(on, *epoch),
        Step::AddSlots { on, slots, lost } => {
            let add = command_of(on, ["CLUSTER", "ADDSLOTSRANGE"], bounds(slots), []);
            // A former owner may still return, and its claim must not have the higher epoch.
            let outdo = lost.then(|| command(on, &["CLUSTER", "BUMPEPOCH"]));
            outdo.into_iter().chain([add]).collect()
        }
        Step::FreeSlots { on, node_id, .. } if on.node_id == *node_id => {
            vec![command(on, &["CLUSTER", "FLUSHSLOTS"])]
        }
        Step::FreeSlots { on, slots, .. } => {
            vec![command_of(on, ["CLUSTER", "DELSLOTSRANGE"], bounds(slots), [])]
        }
        Step::Replicate { on, primary_id } => {
            vec![command(on, &["CLUSTER", "REPLICATE", &primary_id.to_string()])]
        }
        Step::Failover { on, mode, .. } => vec![failover(on, *mode)],
        Step::DeclareDead { on, node_id, boot_id, config_epoch, .. } => {
            let (id, epoch) = (node_id.to_string(), config_epoch.to_string());
            on.iter().map(|at| command(at, &["HOLDFAST", "DEAD", &id, boot_id, &epoch])).collect()
        }
        Step::SetZone { on, zone } => vec![command(on, &["HOLDFAST", "ZONE", zone])],
        Step::TellExternal { on, address } => vec![external(on, address)],
        Step::MigrateSlots { source, target, slots } => {
            let target = ["NODE".to_owned(), target.to_string()];
            let args = ["SLOTSRANGE".to_owned()].into_iter().chain(bounds(slots)).collect();
            vec![command_of(source, ["CLUSTER", "MIGRATESLOTS"], args, target)]
        }
        Step::RepairSlots { on, slots, action } => repair(on, slots, *action),
        Step::CancelMigrations { source } => vec![cancel_migrations(source)],
        Step::Record(_)
        | Step::AddFinalizer
        | Step::RemoveFinalizer
        | Step::Annotate { .. }
        | Step::Apply(_)
        | Step::ApplyConnection(_)
        | Step::CreateSecret(_)
        | Step::SetOwner { .. }
        | Step::DeleteObject { .. }
        | Step::DeletePod { .. }
        | Step::ForceDeletePod { .. }
        | Step::LabelRole { .. }
        | Step::PatchMetadata(_)
        | Step::Backup(_)
        | Step::RefreshMounts { .. }
        | Step::DeleteStatefulSet { .. }
        | Step::OrphanPods { .. }
        | Step::PatchStatefulSet(_)
        | Step::GrowVolume { .. }
        | Step::DeleteVolume { .. } => Vec::new(),
    }
}

fn abandon(on: &Address, id: &str) -> Vec<Effect> {
    let both = [["HOLDFAST", "SUPERSEDE", id], ["CLUSTER", "FORGET", id]];
    both.map(|args| command_or(on, &args, &[])).into()
}

fn cancel_migrations(on: &Address) -> Effect {
    command_or(on, &["CLUSTER", "CANCELSLOTMIGRATIONS"], &["ERR No migrations ongoing"])
}

fn voters(on: &Address, arbiters: Option<[NodeId; 3]>) -> Effect {
    let ids = arbiters.map(|ids| ids.map(|id| id.to_string()).to_vec());
    command_of(on, ["HOLDFAST", "VOTERS"], ids.unwrap_or(vec!["PRIMARIES".to_owned()]), [])
}

fn set_config_epoch(on: &Address, epoch: u64) -> Vec<Effect> {
    // Only an optimization: nodes that have already met resolve their epochs themselves.
    let is_late =
        &["ERR The user can assign a config epoch only", "ERR Node config epoch is already"];
    vec![command_or(on, &["CLUSTER", "SET-CONFIG-EPOCH", &epoch.to_string()], is_late)]
}

/// Claiming and announcing use only commands that every version of the node has.
fn repair(at: &Address, slots: &SlotSet, action: SlotRepair) -> Vec<Effect> {
    let ranged = |head: &[&str]| {
        let args = head.iter().map(|arg| (*arg).to_owned()).chain(bounds(slots)).collect();
        Effect::Order(NodeCommand { at: at.clone(), words: args, already: &[] })
    };
    let set = |change, id: NodeId| ranged(&["HOLDFAST", "SETSLOTS", change, &id.to_string()]);
    let bump = command(at, &["CLUSTER", "BUMPEPOCH"]);
    match action {
        // The epoch comes last: it makes other nodes forget slots that this one no longer claims.
        SlotRepair::Claim { is_assigned } => {
            let unassign = is_assigned.then(|| ranged(&["CLUSTER", "DELSLOTSRANGE"]));
            unassign.into_iter().chain([ranged(&["CLUSTER", "ADDSLOTSRANGE"]), bump]).collect()
        }
        SlotRepair::Announce => vec![bump],
        SlotRepair::Import { from, knows_owner } => {
            let correct = (!knows_owner).then(|| set("NODE", from));
            correct.into_iter().chain([set("IMPORTING", from)]).collect()
        }
        SlotRepair::Migrate { to } => vec![set("MIGRATING", to)],
        SlotRepair::MoveKeys { to } => vec![ranged(&["HOLDFAST", "MOVEKEYS", &to.to_string()])],
        SlotRepair::Take => vec![set("NODE", at.node_id)],
        SlotRepair::Close => vec![ranged(&["HOLDFAST", "SETSLOTS", "STABLE"])],
    }
}

fn external(at: &Address, address: &str) -> Effect {
    let port = EXTERNAL_PORT.to_string();
    let args = if address.is_empty() { vec!["-"] } else { vec![address, &*port] };
    command(at, &[&["HOLDFAST", "EXTERNAL"], &args[..]].concat())
}

fn failover(at: &Address, mode: FailoverMode) -> Effect {
    match mode {
        FailoverMode::Graceful => command(at, &["CLUSTER", "FAILOVER"]),
        FailoverMode::Force => command(at, &["CLUSTER", "FAILOVER", "FORCE"]),
        FailoverMode::Takeover => command(at, &["CLUSTER", "FAILOVER", "TAKEOVER"]),
    }
}

fn command(at: &Address, args: &[&str]) -> Effect {
    let args = args.iter().map(|w| (*w).to_owned()).collect();
    Effect::Order(NodeCommand { at: at.clone(), words: args, already: &[] })
}

fn command_or(at: &Address, args: &[&str], already: &'static [&'static str]) -> Effect {
    let args = args.iter().map(|w| (*w).to_owned()).collect();
    Effect::Order(NodeCommand { at: at.clone(), words: args, already })
}

fn command_of(
    at: &Address,
    head: [&str; 2],
    middle: Vec<String>,
    tail: impl IntoIterator<Item = String>,
) -> Effect {
    let args = head.map(str::to_owned).into_iter().chain(middle).chain(tail).collect();
    Effect::Order(NodeCommand { at: at.clone(), words: args, already: &[] })
}

/// The first and last slot of each range, as command arguments.
fn bounds(slots: &SlotSet) -> Vec<String> {
    slots.ranges().into_iter().flat_map(|(from, to)| [from.to_string(), to.to_string()]).collect()
}

fn delete(what: Deleted, name: &str, uid: &str) -> Effect {
    Effect::Delete { what, name: name.to_owned(), uid: uid.to_owned() }
}

fn finalizers(object: &RedisCluster, wanted: bool) -> Effect {
    let mut names = object.metadata.finalizers.clone().unwrap_or_default();
    names.retain(|name| name != FINALIZER);
    if wanted {
        names.push(FINALIZER.to_owned());
    }
    Effect::Finalizers(names)
}

/// The current status with the carried values replaced.
fn recorded(object: &RedisCluster, carried: &Carried) -> RedisClusterStatus {
    let mut status = object.status.clone().unwrap_or_default();
    record(&mut status, carried);
    status
}

/// Writes the carried values into a status.
pub(super) fn record(status: &mut RedisClusterStatus, carried: &Carried) {
    status.cluster_id = carried.cluster_id.clone().unwrap_or_default();
    let version = carried.template_version.and_then(|v| i32::try_from(v).ok());
    status.template_version = version.unwrap_or_default();
    status.node_image = carried.node_image.clone().unwrap_or_default();
    status.restart.clone_from(&carried.restart);
    status.formed = carried.formed;
    status.healing_since_ms = carried.healing_since_ms;
    status.arbiters_by_default = carried.arbiters_by_default;
    status.storage.clone_from(&carried.storage);
}

#[cfg(test)]
mod tests;
