//! The plan stage: a pure function from the spec and the observed state to the next steps.
//!
//! The same input gives the same plan: there is no clock, client, log or randomness. The steps of
//! one plan are independent, so each is correct even if the others fail or never run. A step that
//! needs the effect of another is planned only after an observation shows that effect. This makes a
//! crash between any two steps harmless. No step gives up the last copy of a shard
//! (`plan/last_copy.rs`).

mod adoption;
pub(crate) mod arbiters;
pub(crate) mod backup;
pub(crate) mod balance;
pub(crate) mod bootstrap;
mod connection;
mod context;
pub(crate) mod convergence;
mod databases;
mod deletion;
pub(crate) mod durability;
mod edits;
mod external;
mod failover;
mod fence;
mod formation;
pub(crate) mod gateway;
pub(crate) mod hibernation;
mod indexes;
mod join;
mod last_copy;
mod liveness;
mod lost_node;
pub(crate) mod memory;
mod metadata;
pub(crate) mod mode;
mod mounts;
mod names;
mod objects;
mod open_slots;
mod orphaned_data;
pub(crate) mod passwords;
mod persistence;
mod presence;
mod relocation;
mod replicas;
pub(crate) mod resize;
mod restore;
pub(crate) mod role;
mod rollout;
mod scale;
mod set_patch;
mod slots;
mod spread;
pub(crate) mod standby;
mod step;
pub(crate) mod storage;
mod switchover;
mod target;
mod terminating;
pub(crate) mod tls;
pub(crate) mod topology;
pub(crate) mod users;
pub(crate) mod version_gate;
mod volumes;
mod waiting;
mod zone;

pub use backup::BackupStep;
pub use metadata::MetadataPatch;
pub use names::TakenName;
pub use resize::{Resize, ResizeStage};
pub(crate) use set_patch::EditCause;
pub use set_patch::{SetChange, SetPatch};
pub use step::{Address, FailoverMode, Proof, SlotRepair, Step};
pub use users::UserStep;
pub use waiting::{Waiting, WaitingFor};

pub(crate) use relocation::Distribution;
#[cfg(feature = "client")]
pub(crate) use slots::are_too_uneven;
pub(crate) use slots::even_shares;
pub(crate) use step::slots_text;
pub(crate) use target::Target;
pub(crate) use waiting::NEEDS_A_PERSON;

use Concern::{Always, UnlessSwitching};
use context::Context;
use version_gate::Gate;

use crate::api::{BootstrapStage, Carried, StandbyStatus};
use crate::facts::Observed;
use crate::validate::ValidatedCluster;

/// What to do, and what to wait for.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    /// The steps, in the order to try them. A failed step does not prevent the following ones.
    pub steps: Vec<Step>,
    /// What the cluster is waiting for, apart from the steps, to reach the desired state.
    pub waiting_on: Vec<Waiting>,
    /// The next stage of a restore or an import, if it changes. It goes into the status, and steps
    /// follow only once it is observed there.
    pub bootstrap: Option<BootstrapStage>,
    /// The same for the role of a standby.
    pub standby: Option<Box<StandbyStatus>>,
}

impl Plan {
    /// Whether a slot migration is running or planned.
    pub(crate) fn moves_slots(&self) -> bool {
        self.steps.iter().any(|step| matches!(step, Step::MigrateSlots { .. }))
            || self.waiting_on.iter().any(|waiting| {
                matches!(waiting.reason, WaitingFor::Migration | WaitingFor::SlotSizes)
            })
    }

    /// The first waiting entry about slots that a manual reshard has left irregular.
    pub(crate) fn slot_repair(&self) -> Option<&Waiting> {
        let reasons = [WaitingFor::SlotRepair, WaitingFor::SlotRepairBlocked];
        self.waiting_on.iter().find(|waiting| reasons.contains(&waiting.reason))
    }

    /// Whether a step changes an existing object of this name.
    fn edits(&self, observed: &Observed, name: &str) -> bool {
        let exists = |kind| observed.object(kind, name).is_some();
        self.steps.iter().any(|it| matches!(it, Step::Apply(o) if o.name == name && exists(o.kind)))
    }

    fn wait(&mut self, reason: WaitingFor, about: &str, message: String) {
        self.waiting_on.push(Waiting { reason, about: about.to_owned(), message });
    }
}

/// One part of the planner, which adds its steps and waits to the plan.
enum Concern {
    Always(fn(&Context<'_>, &mut Plan)),
    /// Left out while writers wait for a standby's change of roles, which it could prolong.
    UnlessSwitching(fn(&Context<'_>, &mut Plan)),
}

/// In the order of their steps. A concern can yield to what the earlier ones have planned.
const CONCERNS: &[Concern] = &[
    // Keep every shard serving.
    Always(failover::failover),
    Always(presence::presence),
    Always(terminating::terminating),
    Always(lost_node::replace_lost_pods),
    // The Kubernetes objects.
    Always(volumes::grow),
    Always(|context, plan| context.storage.wait(&context.cluster.name, plan)),
    Always(objects::objects),
    // Make one cluster of the nodes.
    Always(formation::hand_out_slots),
    Always(restore::restart_former_pods),
    Always(adoption::adopt),
    Always(join::join),
    Always(join::forget_ghosts),
    Always(replicas::replicas),
    Always(arbiters::arbiters),
    Always(open_slots::repair),
    // Move slots, pods and primaries.
    UnlessSwitching(slots::slots),
    UnlessSwitching(scale::scale_in),
    Always(storage::claims::repair),
    UnlessSwitching(rollout::rollout),
    Always(fence::fence),
    Always(switchover::requested_switchover),
    UnlessSwitching(spread::spread),
    // Addresses, mounted files, labels and annotations.
    Always(external::announce_addresses),
    Always(zone::announce_zones),
    Always(presence::nudge_slow_starts),
    Always(mounts::refresh),
    Always(presence::label_roles),
    Always(metadata::metadata),
    Always(resize::record),
    // A hibernation waits for all of the above, but not for the gateway or the agents.
    UnlessSwitching(hibernation::begin),
    Always(gateway::wait),
    Always(backup::backups),
    Always(standby::agent),
];

/// What to do next for this cluster.
pub fn plan(spec: &ValidatedCluster, observed: &Observed) -> Plan {
    let mut plan = match version_gate::judge(spec, observed) {
        Gate::Open | Gate::Unknown => plan_ungated(spec, observed),
        Gate::Correcting => version_gate::correct(spec, observed),
        Gate::Closed { .. } => version_gate::hold(spec, observed),
    };
    if !observed.deleting || deletion::is_blocked(spec, observed) {
        last_copy::enforce(spec, observed, &mut plan);
    }
    plan
}

fn plan_ungated(spec: &ValidatedCluster, observed: &Observed) -> Plan {
    let (target, mut plan) = (Target::of(spec, observed), Plan::default());
    if is_paused_or_deleted(spec, observed, &mut plan) {
        users::hold(observed, "is paused or being deleted", &mut plan);
    } else {
        approach(&target, observed, &mut plan);
        users::users(target.cluster(), observed, &mut plan);
        plan.waiting_on.sort();
        plan.waiting_on.dedup();
    }
    // Writers wait for these steps, so they go first. No concern yields to them.
    plan.steps.splice(..0, standby::role_steps(spec, observed));
    advance_stages(target.cluster(), observed, &mut plan);
    plan
}

/// Plans the deletion, if one is due. True if nothing else may be planned.
fn is_paused_or_deleted(spec: &ValidatedCluster, observed: &Observed, plan: &mut Plan) -> bool {
    spec.paused || observed.deleting && deletion::delete(spec, observed, plan)
}

/// The cluster's identity and role are recorded first. Then it hibernates or wakes, or else every
/// concern has its turn.
fn approach(target: &Target, observed: &Observed, plan: &mut Plan) {
    let cluster = target.cluster();
    plan.waiting_on.extend(target.lack_of_room());
    let Some(mut context) = Context::new(cluster, observed) else {
        return plan.steps.push(context::decide_identity(&target.with_desired_memory, observed));
    };
    if standby::unrecorded_term(cluster, &context.cluster_id.to_string(), observed).is_some()
        || hibernation::takes_over(&context, plan)
    {
        return terminating::terminating(&context, plan);
    }
    plan.waiting_on.extend_from_slice(&target.waiting_on);
    context.tls = tls::transition(&context, plan);
    context.memory_hold = target.memory.update_hold;
    let is_switching = standby::is_switching(cluster, observed);
    for concern in CONCERNS {
        match concern {
            UnlessSwitching(_) if is_switching => {}
            Always(add) | UnlessSwitching(add) => add(&context, plan),
        }
    }
}

/// Advances the two state machines whose stage is stored in the status.
pub(crate) fn advance_stages(cluster: &ValidatedCluster, observed: &Observed, plan: &mut Plan) {
    let carried = carried_after(observed, &plan.steps);
    if let Some(cluster_id) = carried.cluster_id.clone() {
        plan.bootstrap = bootstrap::next(cluster, observed, &cluster_id, plan);
        plan.standby = role::next(cluster, observed, &cluster_id).map(Box::new);
    }
}

/// What the status carries over once these steps are done.
pub(crate) fn carried_after<'a>(observed: &'a Observed, steps: &'a [Step]) -> &'a Carried {
    let recorded = steps.iter().rev().find_map(|step| match step {
        Step::Record(carried) => Some(carried),
        _ => None,
    });
    recorded.unwrap_or(&observed.carried)
}

/// The plan for an invalid spec: only failover, of the backup agent too, the repair of the voters,
/// and deletion. A mistyped option must not leave a cluster without a primary.
pub fn plan_for_invalid_spec(cluster: &ValidatedCluster, observed: &Observed) -> Plan {
    if matches!(version_gate::judge(cluster, observed), Gate::Closed { .. }) {
        return version_gate::hold(cluster, observed);
    }
    let mut plan = Plan::default();
    if is_paused_or_deleted(cluster, observed, &mut plan) {
        return plan;
    }
    if let Some(context) = Context::new(cluster, observed) {
        failover::failover(&context, &mut plan);
        plan.steps.retain(|step| matches!(step, Step::DeclareDead { .. } | Step::Failover { .. }));
        arbiters::repair_voters(&context, &mut plan);
    }
    backup::release_stranded_agent(observed, &mut plan);
    standby::release_stranded_agent(observed, &mut plan);
    users::hold(observed, "has an invalid spec", &mut plan);
    plan
}
