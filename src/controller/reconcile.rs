//! One reconcile of one cluster: observe, validate, plan, act, report.

use std::time::Duration;

use super::fleet_update::SharedFleet;
use super::polling::{agent_poll, standby_poll};
use crate::act::{ActError, PublishState, act, publish};
use crate::conditions::ConditionType;
use crate::observe::{ClusterHistory, Observation, ObserveError, observe};
use crate::plan::{Plan, Step, plan, plan_for_invalid_spec};
use crate::report::{report, report_invalid};
use crate::resources::CertificatePolicy;
use crate::runtime::OperatorContext;
use crate::runtime::cache::ClusterKey;
use crate::validate::validate_partially;

/// Why a reconcile ended early. Completed steps stay, and the next reconcile continues from there.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReconcileError {
    /// The cluster could not be observed.
    #[error(transparent)]
    Observe(#[from] ObserveError),
    /// The status could not be written.
    #[error(transparent)]
    Report(#[from] ActError),
}

/// What decides when the next reconcile is due.
#[derive(Debug, Default)]
pub(crate) struct Reconciled {
    /// Nodes that did not answer.
    pub silent_nodes: i64,
    /// The status says that something is under way, as while nodes have yet to agree.
    pub is_under_way: bool,
    /// What was planned, apart from what `agent_poll` covers.
    pub plan: Plan,
    /// When to ask the backup agent again, if it is busy. It cannot wake the operator.
    pub agent_poll: Option<Duration>,
}

/// Reconciles one cluster once. `None` if the RedisCluster does not exist.
pub(crate) async fn reconcile_once(
    ctx: &OperatorContext,
    certificates: &CertificatePolicy,
    fleet: &SharedFleet,
    key: &ClusterKey,
    history: &mut ClusterHistory,
    published: &mut PublishState,
) -> Result<Option<Reconciled>, ReconcileError> {
    // 1. Observe the objects and the nodes.
    let Some(mut observation) = observe(ctx, key, history).await? else { return Ok(None) };
    let stored = published.restore_unwritten(&mut observation.object);
    let Observation { object, observed, .. } = &observation;

    // 2. Validate the spec.
    let (spec, mut faults) = validate_partially(object, &ctx.defaults);
    faults.extend(certificates.check(&spec));
    let unreadable = ctx.shelves.fault_of(key);
    let faults = unreadable.clone().map_or(faults, |fault| vec![fault]);
    let valid_spec = faults.is_empty().then_some(&spec);

    // 3. Plan the steps.
    let mut plan = match valid_spec {
        Some(spec) => plan(spec, observed),
        None if unreadable.is_some() => Plan::default(),
        None => plan_for_invalid_spec(&spec, observed),
    };

    // 4. Act. A step that loses data waits until an earlier report of that loss is stored.
    let withheld = published.withheld_steps(&stored, valid_spec, observed, &plan);
    let outcome = act(ctx, &observation, &mut plan, &withheld).await;

    // 5. Report the status and the events.
    let mut report = match valid_spec {
        Some(spec) => report(object, spec, observed, &plan, &outcome),
        None => report_invalid(object, &spec, observed, &plan, &faults, &outcome),
    };
    let is_gated = ConditionType::Blocked.is_true(&report.status.conditions);
    report.events.extend(history.client_events.drain(..).filter(|_| !is_gated));
    let has_advanced = fleet.advance(ctx, &observation, &spec, &mut report);
    let is_under_way = has_advanced || valid_spec.is_some() && report.status.operation.is_some();
    let standby_poll = standby_poll(&spec, &report.status, observed.at_ms);
    Box::pin(publish(ctx, &observation, &outcome.done, report, published)).await?;

    let agent_poll = agent_poll(&spec, &observation, &plan).into_iter().chain(standby_poll).min();
    let agent_poll = agent_poll.filter(|_| !is_gated);
    plan.steps.retain(|step| !step.has_own_condition() || matches!(step, Step::User(_)));
    let plan = Plan { bootstrap: None, standby: None, ..plan };
    let silent_nodes = observation.silent_nodes();
    Ok(Some(Reconciled { silent_nodes, is_under_way, plan, agent_poll }))
}
