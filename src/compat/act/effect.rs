//! The released `holdfast::act::effect`, which describes each request of a step.

use std::sync::Arc;

use crate::api::{RedisCluster, RedisClusterStatus, SecretPurpose};
use crate::compat::plan::{BackupStep, MetadataPatch, SetPatch, Step};
use crate::compat::report::EventNote;
use crate::compat::resources::{Connection, Kind, Object};
pub use crate::internal::act::effect::{NodeCommand, NodeCommand as Order};
use crate::internal::act::effect::{finalizers, node_commands, recorded};
pub use effects_of as in_words;

#[deprecated]
#[derive(Debug, Clone, PartialEq)]
pub enum Effect {
    Apply(Box<Object>),
    CreateSecret(SecretPurpose),
    Connection(Box<Connection>),
    Owner { kind: Kind, name: String, uid: String, is_owned: bool },
    Label { pod: String, uid: String, role: &'static str },
    Metadata(Box<MetadataPatch>),
    Refresh { pod: String, uid: String, attempt: String },
    Grow { claim: String, uid: String, size: String },
    PatchSet(Box<SetPatch>),
    Backup(Box<BackupStep>),
    Delete { what: Deleted, name: String, uid: String },
    Finalizers(Vec<String>),
    Annotate(&'static str, Option<String>),
    Status(Box<RedisClusterStatus>),
    Publish(EventNote),
    Order(NodeCommand),
}

#[deprecated]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Deleted {
    Rendered(Kind),
    Pod,
    ForcedPod,
    Volume,
    StatefulSetOnly,
}

impl Deleted {
    pub fn api_version(self) -> &'static str {
        match self {
            Self::Rendered(kind) => kind.api_version(),
            Self::Pod | Self::ForcedPod | Self::Volume => "v1",
            Self::StatefulSetOnly => Kind::StatefulSet.api_version(),
        }
    }

    pub fn kind(self) -> &'static str {
        match self {
            Self::Rendered(kind) => kind.as_str(),
            Self::StatefulSetOnly => Kind::StatefulSet.as_str(),
            Self::Pod | Self::ForcedPod => "Pod",
            Self::Volume => "PersistentVolumeClaim",
        }
    }

    pub fn plural(self) -> &'static str {
        match self {
            Self::Rendered(kind) => kind.plural(),
            Self::StatefulSetOnly => Kind::StatefulSet.plural(),
            Self::Pod | Self::ForcedPod => "pods",
            Self::Volume => "persistentvolumeclaims",
        }
    }
}

impl Effect {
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

    pub fn pod(&self) -> Option<String> {
        match self {
            Self::Order(command) => Some(command.at.pod.clone()),
            _ => None,
        }
    }

    pub fn in_prose(&self) -> String {
        match self {
            Self::Apply(object) => {
                format!("apply {} {}", object.kind.named(&object.name).as_str(), object.name)
            }
            Self::Connection(secret) => format!("apply Secret {}", secret.object.name),
            Self::CreateSecret(purpose) => format!("create the Secret for {purpose:?}"),
            Self::Owner { kind, name, .. } => {
                format!("set the owner of {} {name}", kind.named(name).as_str())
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
                format!("delete {} {name}", kind.named(name).as_str())
            }
            Self::Delete { what, name, .. } => format!("delete {} {name}", what.kind()),
            Self::Finalizers(names) => format!("set the finalizers to {names:?}"),
            Self::Annotate(name, None) => format!("remove the annotation {name}"),
            Self::Annotate(name, Some(value)) => format!("set the annotation {name} to {value}"),
            Self::Status(_) => "write the status".to_owned(),
            Self::Publish(event) => format!("publish the event {}", event.reason),
            Self::Order(command) => command.describe(),
        }
    }
}

#[deprecated]
pub fn effects_of(step: &Step, object: &Arc<RedisCluster>) -> Vec<Effect> {
    match step {
        Step::Record(carried) => vec![Effect::Status(Box::new(recorded(object, carried)))],
        Step::AddFinalizer | Step::RemoveFinalizer => {
            vec![Effect::Finalizers(finalizers(object, &step.current()))]
        }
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
        _ => node_commands(&step.current()).into_iter().map(Effect::Order).collect(),
    }
}

#[deprecated]
pub fn is_for_nodes(step: &Step) -> bool {
    !node_commands(&step.current()).is_empty()
}

fn delete(what: Deleted, name: &str, uid: &str) -> Effect {
    Effect::Delete { what, name: name.to_owned(), uid: uid.to_owned() }
}
