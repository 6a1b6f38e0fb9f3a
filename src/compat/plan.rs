//! The released `holdfast::plan`, where a resize is a `PatchMetadata`, and sealing and promoting
//! are no steps.

use holdfast_wire::id::NodeId;
use holdfast_wire::slot::SlotSet;
use serde::Serialize;
use serde_json::Value;

use super::facts::{Observed, TakenName};
use super::resources::{Connection, Kind, Object};
use super::validate::ValidatedCluster;
use crate::api::{ANNOTATION_RESOURCES, Carried, SecretPurpose};
use crate::internal::plan::{self as now, ResizeStage};
pub use now::{
    Address, BackupStep, EditCause, FailoverMode, MetadataPatch, Proof, SetChange, SetPatch,
    SlotRepair,
};
pub use plan_for_invalid_spec as rescue;

mirror_enum! {
    #[derive(Clone, Debug, PartialEq)]
    Step {
        Record(it: Carried), AddFinalizer, RemoveFinalizer,
        Annotate { name: &'static str, value: Option<String> }, CreateSecret(it: SecretPurpose),
        DeletePod { name: String, uid: String, why: String },
        ForceDeletePod { name: String, uid: String, why: String },
        LabelRole { pod: String, uid: String, role: &'static str },
        PatchMetadata(it: Box<MetadataPatch>), Backup(it: Box<BackupStep>),
        RefreshMounts { pod: String, uid: String, attempt: String },
        DeleteStatefulSet { name: String, uid: String }, OrphanPods { name: String, uid: String },
        PatchStatefulSet(it: Box<SetPatch>), GrowVolume { name: String, uid: String, size: String },
        DeleteVolume { name: String, uid: String }, Adopt { on: Address, former: String },
        Meet { on: Address, other: Address, port: u16, bus_port: u16 },
        Forget { on: Address, node_id: NodeId },
        GiveUp { on: Address, node_id: NodeId, proof: Proof },
        FreeSlots { on: Address, node_id: NodeId, slots: SlotSet },
        Abandon { on: Address, node_id: NodeId }, AcceptLoss { on: Address },
        SetVoters { on: Address, arbiters: Option<[NodeId; 3]> },
        SetConfigEpoch { on: Address, epoch: u64 },
        AddSlots { on: Address, slots: SlotSet, lost: bool },
        Replicate { on: Address, primary_id: NodeId },
        Failover { on: Address, primary_id: NodeId, mode: FailoverMode, proof: Option<Proof> },
        DeclareDead {
            on: Vec<Address>, node_id: NodeId, boot_id: String, config_epoch: u64, evidence: String
        }, SetZone { on: Address, zone: String }, TellExternal { on: Address, address: String },
        MigrateSlots { source: Address, target: NodeId, slots: SlotSet },
        RepairSlots { on: Address, slots: SlotSet, action: SlotRepair },
        CancelMigrations { source: Address },
    }
    except {
        Apply(Box<Object>),
        ApplyConnection(Box<Connection>),
        SetOwner { kind: Kind, name: String, uid: String, is_owned: bool },
        DeleteObject { kind: Kind, name: String, uid: String },
    }
    of -> Option<Self> {
        now::Step::Apply(it) => Self::Apply(Object::of(*it).into()),
        now::Step::ApplyConnection(it) => Self::ApplyConnection(Connection::of(*it).into()),
        now::Step::SetOwner { kind, name, uid, is_owned } =>
            Self::SetOwner { kind: Kind::of(kind), name, uid, is_owned },
        now::Step::DeleteObject { kind, name, uid } =>
            Self::DeleteObject { kind: Kind::of(kind), name, uid },
        now::Step::Resize(it) => Self::PatchMetadata(it.patch.into()),
        _ => return None,
    }
    current {
        Self::Apply(it) => now::Step::Apply(it.current().into()),
        Self::ApplyConnection(it) => now::Step::ApplyConnection(it.current().into()),
        Self::SetOwner { kind, name, uid, is_owned } =>
            now::Step::SetOwner { kind: kind.named(&name), name, uid, is_owned },
        Self::DeleteObject { kind, name, uid } =>
            now::Step::DeleteObject { kind: kind.named(&name), name, uid },
        Self::PatchMetadata(patch) if let Some(stage) = resize_stage(&patch) =>
            now::Step::Resize(now::Resize { stage, patch: *patch }.into()),
    }
}

fn resize_stage(patch: &MetadataPatch) -> Option<ResizeStage> {
    let text = patch.annotations.get(ANNOTATION_RESOURCES).filter(|_| !patch.is_claim)?;
    let record: Value = serde_json::from_str(text.as_ref()?).ok()?;
    let resources = serde_json::from_value(record["resources"].clone()).ok()?;
    Some(match record["resize"]["attempts"].as_u64() {
        Some(0) => ResizeStage::Begin,
        Some(_) => ResizeStage::Request(now::resize::effective(&resources)),
        None if patch.labels.is_empty() => ResizeStage::Record,
        None => ResizeStage::Finish,
    })
}

impl std::fmt::Display for Step {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.current().fmt(f)
    }
}

impl std::fmt::Display for MetadataPatch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        Step::PatchMetadata(self.clone().into()).fmt(f)
    }
}

impl From<BackupStep> for Step {
    fn from(step: BackupStep) -> Self {
        Self::Backup(Box::new(step))
    }
}

mirror_enum! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
    WaitingFor {
        PodRunning, SilentNode, UnreachableNode, Loading, SlotRepair, SlotRepairBlocked, Join,
        PodReady, Drained, Update, Sync, Migration, SlotSizes, Election, HandOver, ProofOfDeath,
        ManualFailover, LostSlots, ForeignState, NoReplica, Approval, NoRoom, Rebalance, NoSuchPod,
        Fenced, Secret, Resize, NewVolumes, VolumeTooSmall, ExternalAddress, Deletion, Protected,
        NameConflict, NameLookup, LostNode, LostNodeBlocked, TlsTransition, TlsUnsupported,
        MountedFiles, Hibernation, NodeTooOld, UnsafeStop, Arbiters, ModeChange, DatabasesInUse,
        Durability, InSyncCopy,
    }
    except {}
    // A newer wait must still show that the cluster has not converged.
    of -> Self { #[allow(unreachable_patterns)] _ => Self::Update, }
    current {}
}

mirror_struct! {
    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
    Waiting { about: String, message: String, }
    except |new| { reason: WaitingFor = WaitingFor::of(new.reason), }
    current |old| { reason: old.reason.current() }
}

impl std::fmt::Display for Waiting {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.current().fmt(f)
    }
}

mirror_struct! {
    #[derive(Clone, Debug, Default, PartialEq)]
    Plan {}
    except |new| {
        steps: Vec<Step> = new.steps.into_iter().filter_map(Step::of).collect(),
        waiting_on: Vec<Waiting> = new.waiting_on.into_iter().map(Waiting::of).collect(),
    }
    current |old| {
        steps: old.steps.iter().map(Step::current).collect(),
        waiting_on: old.waiting_on.iter().map(Waiting::current).collect(),
        ..Default::default()
    }
}

#[deprecated]
pub fn plan(cluster: &ValidatedCluster, observed: &Observed) -> Plan {
    let taken: Vec<_> = observed.taken_names.iter().map(TakenName::current).collect();
    let observed = observed.current();
    let mut plan = now::plan(&cluster.current(), &observed);
    plan.skip_taken_names(&taken, &cluster.name, &observed);
    Plan::of(plan)
}

#[deprecated]
pub fn plan_for_invalid_spec(cluster: &ValidatedCluster, observed: &Observed) -> Plan {
    Plan::of(now::plan_for_invalid_spec(&cluster.current(), &observed.current()))
}

#[deprecated]
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RoleCommand {
    pub on: Address,
    pub name: &'static str,
    pub term: String,
}

/// The commands to send before the steps of the plan, and only for a valid spec.
#[deprecated]
pub fn role_commands(cluster: &ValidatedCluster, observed: &Observed) -> Vec<RoleCommand> {
    let steps = now::standby::role_steps(&cluster.current(), &observed.current());
    let commands = steps.into_iter().filter_map(|step| match step {
        now::Step::Seal { on, term } => Some(RoleCommand { on, name: "SEAL", term }),
        now::Step::Promote { on, term } => Some(RoleCommand { on, name: "PROMOTE", term }),
        _ => None,
    });
    commands.collect()
}
