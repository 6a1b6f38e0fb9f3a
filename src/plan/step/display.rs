//! Describes steps for the status, events and logs.

use std::fmt;

use super::{Address, Proof, Step, slots_text};

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Record(carried) => write!(
                f,
                "record cluster id {}, templates {}, image {}, formed {}",
                carried.cluster_id.as_deref().unwrap_or("-"),
                carried.template_version.unwrap_or_default(),
                carried.node_image.as_deref().unwrap_or("-"),
                carried.formed
            ),
            Self::AddFinalizer => f.write_str("add finalizer"),
            Self::Annotate { name, value: None } => write!(f, "remove annotation {name}"),
            Self::Annotate { name, value: Some(value) } => {
                write!(f, "set annotation {name} to {value}")
            }
            Self::RemoveFinalizer => f.write_str("remove finalizer"),
            Self::Apply(object) => {
                write!(f, "apply {} {}", object.kind.as_str(), object.name)
            }
            Self::ApplyConnection(secret) => write!(f, "apply Secret {}", secret.object.name),
            Self::CreateSecret(purpose) => write!(f, "create secret for {purpose:?}"),
            Self::SetOwner { kind, name, is_owned, .. } => {
                let verb = if *is_owned { "own" } else { "disown" };
                write!(f, "{verb} {} {name}", kind.as_str())
            }
            Self::DeleteObject { kind, name, .. } => {
                write!(f, "delete {} {name}", kind.as_str())
            }
            Self::DeletePod { name, why, .. } => write!(f, "delete pod {name}: {why}"),
            Self::RefreshMounts { pod, .. } => write!(f, "refresh the files of pod {pod}"),
            Self::ForceDeletePod { name, why, .. } => write!(f, "force-delete pod {name}: {why}"),
            Self::LabelRole { pod, role, .. } => write!(f, "label pod {pod} as {role}"),
            Self::Backup(step) => step.fmt(f),
            Self::User(step) => step.fmt(f),
            Self::Resize(resize) => resize.fmt(f),
            Self::PatchMetadata(patch) => patch.describe(f),
            Self::DeleteStatefulSet { name, .. } => write!(f, "delete StatefulSet {name}"),
            Self::OrphanPods { name, .. } => write!(f, "recreate StatefulSet {name}"),
            Self::PatchStatefulSet(patch) => patch.fmt(f),
            Self::GrowVolume { name, size, .. } => write!(f, "grow volume {name} to {size}"),
            Self::DeleteVolume { name, .. } => write!(f, "delete volume {name}"),
            _ => self.fmt_on_node(f),
        }
    }
}

impl Step {
    fn fmt_on_node(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Adopt { on, former } => {
                write!(f, "adopt the volume of former cluster {former} on {on}")
            }
            Self::Meet { on, other, .. } => write!(f, "make {on} meet {other} at {}", other.ip),
            Self::Abandon { on, node_id } => write!(f, "make {on} abandon {node_id}"),
            Self::AcceptLoss { on } => write!(f, "promote {on} and accept the data loss"),
            Self::Seal { on, .. } => write!(f, "seal the demoted primary {on}"),
            Self::Promote { on, .. } => write!(f, "make {on} accept writes"),
            Self::Forget { on, node_id } => write!(f, "make {on} forget {node_id}"),
            Self::GiveUp { on, node_id, proof } => {
                write!(f, "make {on} forget {node_id} and free its slots, because {proof}")
            }
            Self::FreeSlots { on, node_id, slots } => {
                write!(f, "make {on} free slots {} of {node_id}", slots_text(slots))
            }
            Self::SetVoters { on, arbiters } => {
                let voters = if arbiters.is_some() { "arbiters" } else { "primaries" };
                write!(f, "make the {voters} the voters, through {on}")
            }
            Self::SetConfigEpoch { on, epoch } => {
                write!(f, "set config epoch {epoch} on {on}")
            }
            Self::AddSlots { on, slots, lost } => {
                let how = if *lost { " empty" } else { "" };
                write!(f, "assign slots {}{how} to {on}", slots_text(slots))
            }
            Self::Replicate { on, primary_id } => write!(f, "make {on} replicate {primary_id}"),
            Self::Failover { on, primary_id, mode, proof } => {
                write!(f, "promote {on} to replace {primary_id}, {mode:?}")?;
                proof.as_ref().map_or(Ok(()), |proof| write!(f, ", because {proof}"))
            }
            Self::DeclareDead { on, node_id, boot_id, config_epoch, evidence } => {
                let pods: Vec<&str> = on.iter().map(|address| address.pod.as_str()).collect();
                let pods = pods.join(", ");
                write!(
                    f,
                    "notify {pods} that {node_id} is dead (boot {boot_id}, epoch {config_epoch}): \
                     {evidence}"
                )
            }
            Self::AttachPod { name, set, .. } => write!(f, "give pod {name} to StatefulSet {set}"),
            Self::Release { on } => write!(f, "let {on} exit without a successor"),
            Self::SetZone { on, zone } => write!(f, "set the zone of {on} to {zone}"),
            Self::TellExternal { on, address } => match address.as_str() {
                "" => write!(f, "clear the external address of {on}"),
                address => write!(f, "set the external address of {on} to {address}"),
            },
            Self::MigrateSlots { source, target, slots } => {
                write!(f, "migrate from {source} to {target} slots {}", slots_text(slots))
            }
            Self::RepairSlots { on, slots, action } => {
                write!(f, "make {on} {action} slots {}", slots_text(slots))
            }
            Self::CancelMigrations { source } => write!(f, "cancel the migrations from {source}"),
            _ => Ok(()),
        }
    }
}

impl fmt::Display for Proof {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ContainerEnded { container_id } => {
                write!(f, "container {container_id} has exited")
            }
            Self::MachineGone { machine: kube_node } => {
                write!(f, "Kubernetes node {kube_node} is gone")
            }
            Self::MachineOutOfService { machine: kube_node } => {
                write!(f, "Kubernetes node {kube_node} is out of service")
            }
            Self::NewerBoot { boot_id } => write!(f, "the node restarted with boot ID {boot_id}"),
            Self::Lame => f.write_str("the node restarted without its data"),
            Self::Replaced { pod } => write!(f, "{pod} now runs a different node"),
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.pod, self.node_id)
    }
}
