//! The plan stage: a pure function from the spec and the observed state to the next steps.
//!
//! The same input gives the same plan: there is no clock, client, log or randomness. The steps of
//! one plan are independent, so each is correct even if the others fail or never run. A step that
//! needs the effect of another is planned only after an observation shows that effect. This makes a
//! crash between any two steps harmless.

mod adoption;
pub(crate) mod arbiters;
pub(crate) mod backup;
pub(crate) mod balance;
mod connection;
mod context;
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
mod liveness;
mod lost_node;
pub(crate) mod memory;
mod metadata;
pub(crate) mod mode;
mod mounts;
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
mod rollout;
mod scale;
mod set_patch;
mod slots;
mod spread;
pub(crate) mod standby;
mod step;
pub(crate) mod storage;
mod switchover;
pub(crate) mod tls;
pub(crate) mod topology;
mod volumes;
mod waiting;
mod zone;

pub use backup::BackupStep;
pub use metadata::MetadataPatch;
pub use set_patch::{EditCause, SetChange, SetPatch};
pub use standby::{RoleCommand, role_commands};
pub use step::{Address, FailoverMode, Proof, SlotRepair, Step};
pub use waiting::{Waiting, WaitingFor};

pub(crate) use relocation::Distribution;
#[cfg(feature = "client")]
pub(crate) use slots::are_too_uneven;
pub(crate) use slots::even_shares;
pub(crate) use step::slots_text;

use context::Context;

use crate::internal::facts::Observed;
use crate::internal::validate::ValidatedCluster;

#[doc(hidden)]
pub use crate::compat::plan::*;

/// What to do, and what to wait for.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    /// The steps, in the order to try them. A failed step does not prevent the following ones.
    pub steps: Vec<Step>,
    /// What the cluster is waiting for, apart from the steps, to reach the desired state.
    pub waiting_on: Vec<Waiting>,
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

    fn wait(&mut self, reason: WaitingFor, about: &str, message: String) {
        self.waiting_on.push(Waiting { reason, about: about.to_owned(), message });
    }
}

/// What to do next for this cluster.
pub fn plan(cluster: &ValidatedCluster, observed: &Observed) -> Plan {
    let mut plan = Plan::default();
    if cluster.paused {
        return plan;
    }
    if observed.deleting && deletion::delete(cluster, observed, &mut plan) {
        return plan;
    }
    let cluster = &*passwords::with_recorded_source(cluster, observed);
    let cluster = &*tls::for_pods(cluster, observed);
    let (cluster, mode_wait) = mode::for_nodes(cluster, observed);
    let (cluster, durability_wait) = durability::for_nodes(&cluster, observed);
    let cluster = &*cluster;
    let memory = memory::settings(cluster, observed);
    if let Some(message) = memory.held_back.filter(|_| memory.is_blocked) {
        plan.wait(WaitingFor::NoRoom, &cluster.name, message);
    }
    let Some(context) = Context::new(&memory.cluster, observed) else {
        plan.steps.push(context::decide_identity(cluster, observed));
        return plan;
    };
    let cluster_id = context.cluster_id.to_string();
    if standby::unrecorded_term(cluster, &cluster_id, observed).is_some()
        || hibernation::takes_over(&context, &mut plan)
    {
        return plan;
    }
    plan.waiting_on.extend(mode_wait.into_iter().chain(durability_wait));
    failover::failover(&context, &mut plan);
    presence::presence(&context, &mut plan);
    lost_node::replace_lost_pods(&context, &mut plan);
    volumes::grow(&context, &mut plan);
    context.storage.report(&cluster.name, &mut plan);
    let tls = tls::transition(&context, &mut plan);
    objects::objects(&context, &tls, &mut plan);
    formation::hand_out_slots(&context, &mut plan);
    restore::restart_former_pods(&context, &mut plan);
    adoption::adopt(&context, &mut plan);
    join::join(&context, &mut plan);
    join::forget_ghosts(&context, &mut plan);
    replicas::replicas(&context, &mut plan);
    arbiters::arbiters(&context, &mut plan);
    open_slots::repair(&context, &mut plan);
    let has_time = !standby::is_switching(cluster, observed);
    let may_roll = !memory.stops_rollout && !tls.stops_rollout;
    disruptions(&context, has_time, may_roll.then_some(!memory.stops_switchovers), &mut plan);
    external::announce_addresses(&context, &mut plan);
    zone::announce_zones(&context, &mut plan);
    presence::nudge_slow_starts(&context, &mut plan);
    mounts::refresh(&context, &mut plan);
    presence::label_roles(&context, &mut plan);
    metadata::metadata(&context, &mut plan);
    resize::record(&context, &mut plan);
    if has_time {
        hibernation::begin(&context, &mut plan);
    }
    // A gateway that is not ready must not hold up a hibernation.
    gateway::wait(&context, &mut plan);
    backup::backups(&context, &mut plan);
    standby::agent(&context, &mut plan);
    plan.waiting_on.sort();
    plan.waiting_on.dedup();
    plan
}

/// The steps that move slots, pods or primaries. Without `has_time`, only those that repair or that
/// a user has requested. `rollout` says whether an update may switch over, if it may run at all.
fn disruptions(context: &Context<'_>, has_time: bool, rollout: Option<bool>, plan: &mut Plan) {
    if has_time {
        slots::slots(context, plan);
        scale::scale_in(context, plan);
    }
    storage::claims::repair(context, plan);
    if let Some(may_switch_over) = rollout.filter(|_| has_time)
        && !databases::stops_rollout(context.cluster, context.observed)
        && !standby::stops_rollout(context)
    {
        rollout::rollout(context, may_switch_over, plan);
    }
    fence::fence(context, plan);
    switchover::requested_switchover(context, plan);
    if has_time {
        spread::spread(context, plan);
    }
}

/// The plan for an invalid spec: only failover, of the backup agent too, the repair of the voters,
/// and deletion. A mistyped option must not leave a cluster without a primary.
pub fn plan_for_invalid_spec(cluster: &ValidatedCluster, observed: &Observed) -> Plan {
    let mut plan = Plan::default();
    if cluster.paused || observed.deleting && deletion::delete(cluster, observed, &mut plan) {
        return plan;
    }
    if let Some(context) = Context::new(cluster, observed) {
        failover::failover(&context, &mut plan);
        plan.steps.retain(|step| matches!(step, Step::DeclareDead { .. } | Step::Failover { .. }));
        if context.voting.voters.newest().arbiters.is_some() {
            arbiters::change_voters(&context, true, &mut plan);
        }
    }
    backup::release_stranded_agent(observed, &mut plan);
    standby::release_stranded_agent(&cluster.name, observed, &mut plan);
    plan
}
