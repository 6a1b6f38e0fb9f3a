//! Carries out the recorded stage of a standby. `role.rs` decides that stage.
//!
//! ```text
//!               holdfast-standby   agent   command to the primaries
//!   Demoting    the term           no      SEAL, once every pod has the term of a demotion
//!   Standby     the term           yes     the same, for a primary that is new or has restarted
//!   Promoting   absent             no      PROMOTE, which saves the kubelet's delay
//!   Primary     absent             no
//! ```

use holdfast_wire::backup_agent::Instructions;
use holdfast_wire::standby::{StandbyState, first_term, parse_token};

use super::tls::directive;
use super::topology::Topology;
use super::{BackupStep, Context, Plan, Step, backup};
use crate::api::{StandbyStage, StandbyStatus};
use crate::facts::{Observed, PodFact};
use crate::resources::{Kind, config_map_with_term, standby_agent_name};
use crate::validate::ValidatedCluster;

/// Seals or promotes the primaries that the stage has yet to reach.
pub(crate) fn role_steps(cluster: &ValidatedCluster, observed: &Observed) -> Vec<Step> {
    let recorded = cluster.standby.recorded.as_ref().filter(|_| !cluster.paused);
    let (Some(StandbyStatus { stage, term: Some(term), .. }), Some(cluster_id)) =
        (recorded, &observed.carried.cluster_id)
    else {
        return Vec::new();
    };
    let topology = Topology::new(&cluster.name, cluster_id, observed);
    let is_final = || what_delays_demotion(term, observed, &topology).is_none();
    let is_demoted = matches!(stage, StandbyStage::Demoting | StandbyStage::Standby);
    let may_seal = is_demoted && parse_token(term).is_some() && is_final();
    let primaries = topology.members.values().filter(|member| member.is_serving_primary());
    let steps = primaries.filter_map(|primary| {
        let state = state_of(primary.pod).filter(|state| state.term.as_ref() == Some(term))?;
        let (on, term) = (primary.address(), term.clone());
        match stage {
            StandbyStage::Promoting => Some(Step::Promote { on, term }),
            _ => (may_seal && !state.is_sealed).then_some(Step::Seal { on, term }),
        }
    });
    steps.collect()
}

/// Why a write may still be accepted in spite of this term.
pub(crate) fn what_delays_demotion(
    term: &str,
    observed: &Observed,
    topology: &Topology<'_>,
) -> Option<String> {
    if let Some(pod) = observed.pods.iter().find(|pod| term_of(pod) != Some(term)) {
        let what = if pod.view.state().is_some() { "refuse writes" } else { "respond" };
        return Some(format!("waiting for {} to {what}", pod.name));
    }
    // The process of a force-deleted pod may still run.
    let is_unseen = topology.heard.values().any(|node| node.connected);
    (is_unseen || !topology.is_covered() || written_term(observed).as_deref() != Some(term))
        .then(|| "waiting until every slot has a primary that refuses writes".to_owned())
}

pub(crate) fn state_of(pod: &PodFact) -> Option<&StandbyState> {
    Some(&pod.view.state()?.standby)
}

/// The term with which the pod's node refuses writes.
pub(crate) fn term_of(pod: &PodFact) -> Option<&str> {
    state_of(pod)?.term.as_deref()
}

/// The term in the ConfigMap.
pub(crate) fn written_term(observed: &Observed) -> Option<String> {
    directive(observed, "holdfast-standby").filter(|term| !term.is_empty())
}

/// The term of a cluster that is a standby although its status does not say so: it is new, it was
/// restored, or its status was lost. Nothing is planned until that is recorded.
pub(crate) fn unrecorded_term(
    cluster: &ValidatedCluster,
    cluster_id: &str,
    observed: &Observed,
) -> Option<String> {
    let settings = &cluster.standby;
    if settings.recorded.is_some() {
        return None;
    }
    if directive(observed, "holdfast-cluster-id").as_deref() == Some(cluster_id) {
        return written_term(observed);
    }
    let is_own = |pod: &&PodFact| pod.view.state().is_some_and(|it| it.cluster_id == cluster_id);
    let mut own = observed.pods.iter().filter(is_own).peekable();
    if own.peek().is_some() || observed.carried.formed {
        return own.find_map(term_of).map(str::to_owned);
    }
    // A ConfigMap that still has another owner is left over from a deleted cluster.
    let was_restored =
        observed.objects.iter().any(|it| it.kind == Kind::ConfigMap && !it.has_owner)
            && written_term(observed).is_some();
    (settings.is_enabled() || was_restored && settings.spec.is_some())
        .then(|| first_term(cluster_id))
}

/// Whether no update or migration may begin, because it could prolong the pause of the writers.
pub(super) fn is_switching(cluster: &ValidatedCluster, observed: &Observed) -> bool {
    cluster.standby.is_switching(observed.at_ms) || is_demoted_next(cluster)
}

fn is_demoted_next(cluster: &ValidatedCluster) -> bool {
    let settings = &cluster.standby;
    settings.is_enabled() && settings.stage() == StandbyStage::Primary
}

/// A cluster that was demoted during its hibernation must start read-only, although other edits
/// wait. Returns true while no pod may start.
pub(super) fn delays_waking(context: &Context<'_>, plan: &mut Plan) -> bool {
    let (cluster, observed) = (context.cluster, context.observed);
    let live = observed.config_map();
    let written = written_term(observed);
    let term = cluster.standby.term().filter(|term| Some(*term) != written.as_deref());
    let Some((live, term)) = live.zip(term) else { return is_demoted_next(cluster) };
    plan.steps.push(Step::Apply(Box::new(config_map_with_term(cluster, &live.live, term))));
    true
}

/// The nodes accept one agent at a time, so this needs no proof of death.
pub(super) fn release_stranded_agent(observed: &Observed, plan: &mut Plan) {
    let agent = observed.standby_agent.agent.clone();
    if let Some(agent) = agent.filter(|it| observed.placement.overdue_pods.contains(&it.uid)) {
        plan.steps.push(BackupStep::ReplaceAgent(agent.name, agent.uid).into());
    }
}

/// Replaces or instructs the agent.
pub(super) fn agent(context: &Context<'_>, plan: &mut Plan) {
    let (cluster, observed) = (context.cluster, context.observed);
    release_stranded_agent(observed, plan);
    let Some(spec) = cluster.standby.followed().filter(|_| !cluster.hibernate) else {
        return;
    };
    // The running agent may have another source than the spec.
    if plan.edits(observed, &standby_agent_name(&cluster.name)) {
        return;
    }
    let Some(agent) = observed.standby_agent.agent.clone() else { return };
    let desired = Instructions {
        seeds: backup::seeds(context),
        load: observed.carried.formed,
        recopy: spec.accept_data_loss.as_deref().map(|id| id.trim().to_owned()),
        ..Instructions::default()
    };
    if agent.is_outdated {
        plan.steps.push(BackupStep::ReplaceAgent(agent.name, agent.uid).into());
    } else if agent.is_fresh && agent.state.is_some_and(|state| state.instructions != desired) {
        plan.steps.push(BackupStep::Instruct(agent.ip, desired).into());
    }
}
