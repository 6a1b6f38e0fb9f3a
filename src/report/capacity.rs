//! The conditions about memory, disk space and pods that Kubernetes cannot run.

use holdfast_wire::state::VolumeState;

use super::conditions::{Facts, Judgement, no};
use crate::api::quantity::in_mebibytes;
use crate::api::{DataLossPolicy, PersistenceMode};
use crate::facts::ObstacleKind;
use crate::plan::convergence::{DISK_REMEDY, disk_fault};
use crate::plan::{Step, WaitingFor};
use crate::validate::SAFE_PERCENT;

/// A volume with a smaller share free is nearly full.
const FREE_PERCENT_MIN: u64 = 15;

impl Facts<'_, '_> {
    pub(super) fn memory_safe(&self) -> Judgement {
        let memory = self.memory;
        if let Some(message) = &memory.held_back {
            return (false, "ChangeHeldBack", message.clone());
        }
        let Some(max) = memory.cluster.max_memory_bytes else {
            let message = "the nodes have no memory limit and no maxmemory, so they can grow until \
                           the Kubernetes node runs out of memory and kills them; set \
                           spec.resources.limits.memory";
            // A LimitRange shows only in the pods.
            if self.observed.pods.is_empty() {
                return no("NoPods", "the memory limit is unknown until a pod exists");
            }
            return no("NoMemoryLimit", message);
        };
        let size = in_mebibytes(max);
        if memory.is_capped && !memory.awaits_pods {
            let message = format!(
                "spec.maxMemory leaves too little of the memory limit for buffers, so maxmemory is \
                 {size}, {SAFE_PERCENT}% of the limit; lower spec.maxMemory or raise the limit"
            );
            return (false, "MaxMemoryCapped", message);
        }
        (true, "MaxMemorySet", format!("maxmemory is {size}"))
    }

    /// Also while a new mode has yet to reach every pod.
    pub(super) fn has_volumes_without_keys(&self) -> bool {
        let cluster = &self.memory.cluster;
        let modes = [Some(cluster.persistence.mode), cluster.former_mode];
        cluster.storage.is_some()
            && cluster.data_loss_policy == DataLossPolicy::Block
            && modes.contains(&Some(PersistenceMode::None))
    }

    pub(super) fn disk_pressure(&self) -> Judgement {
        if let Some(message) = disk_fault(self.topology, |_| true) {
            return (true, "DiskWriteFailed", message);
        }
        let members = self.topology.members.values().filter(|_| self.cluster.storage.is_some());
        let short = members.filter_map(|member| {
            let VolumeState { capacity_bytes, available_bytes, rewrite_bytes } =
                member.state.volume?;
            let why = if available_bytes < capacity_bytes / 100 * FREE_PERCENT_MIN {
                format!("less than {FREE_PERCENT_MIN}% free")
            } else if available_bytes < rewrite_bytes {
                "no room for the next snapshot or append-only file rewrite".to_owned()
            } else {
                return None;
            };
            Some(format!("the volume of {} has {why}; {DISK_REMEDY}", member.pod.name))
        });
        match short.min() {
            Some(message) => (true, "VolumeNearlyFull", message),
            None => no("EnoughSpace", "no node reports a disk error or a nearly full volume"),
        }
    }

    pub(super) fn storage_resizing(&self) -> Judgement {
        if let Some(waiting) = self.waiting(&[WaitingFor::VolumeTooSmall]) {
            return (true, "SizeHeldBack", waiting.message.clone());
        }
        if let Some(waiting) = self.waiting(&[WaitingFor::NewVolumes]) {
            return (true, "VolumesReplacing", waiting.message.clone());
        }
        let grows = |step: &&Step| matches!(step, Step::GrowVolume { .. });
        let asked = self.plan.steps.iter().find(grows).map(ToString::to_string);
        let waited = || self.waiting(&[WaitingFor::Resize]).map(ToString::to_string);
        match asked.or_else(waited) {
            Some(message) => (true, "VolumesGrowing", message),
            None => no("SizesAsWished", "every volume has the desired size"),
        }
    }

    pub(super) fn pods_blocked(&self) -> Judgement {
        let Some(obstacle) = self.observed.obstacles.first() else {
            return no("NoPodBlocked", "Kubernetes reports no problem with any pod");
        };
        let reason = match obstacle.kind {
            ObstacleKind::PodRefused => "PodRefused",
            ObstacleKind::VolumeUnavailable => "VolumeUnavailable",
            ObstacleKind::Unschedulable => "Unschedulable",
            ObstacleKind::ContainerNotRunning => "ContainerNotRunning",
        };
        (true, reason, obstacle.to_string())
    }
}
