//! One reconcile of one cluster: observe, validate, plan, act, report.

use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::backup_agent::State;

use crate::api::conditions::STANDBY;
use crate::api::{BootstrapStage, RedisClusterStatus, StandbyStage};
use crate::internal::act::{self, ActError, PublishState, write_ahead};
use crate::internal::observe::{self, ClusterHistory, Observation, ObserveError};
use crate::internal::plan::backup::has_agent;
use crate::internal::plan::{Plan, Step, plan, plan_for_invalid_spec, role_commands};
use crate::internal::report::{report, report_invalid};
use crate::internal::resources::{CertificatePolicy, agent_name};
use crate::internal::validate::{ValidatedCluster, validate_partially};
use crate::runtime::OperatorContext;
use crate::runtime::cache::ClusterKey;

/// Why a reconcile ended early. Completed steps stay, and the next reconcile continues from there.
#[derive(Debug, thiserror::Error)]
pub enum ReconcileError {
    /// The cluster could not be observed.
    #[error(transparent)]
    Observe(#[from] ObserveError),
    /// The status could not be written.
    #[error(transparent)]
    Report(#[from] ActError),
}

/// The result of a reconcile.
#[derive(Debug, Default)]
pub struct Pass {
    /// Nodes that did not answer.
    pub silent_nodes: i64,
    /// The status says that something is under way, as while nodes have yet to agree.
    pub is_under_way: bool,
    /// What was planned.
    pub plan: Plan,
    /// When to ask the backup agent again, if it is busy. It cannot wake the operator.
    pub agent_poll: Option<Duration>,
}

/// Reconciles one cluster once. `None` if the RedisCluster does not exist.
pub async fn reconcile(
    ctx: &OperatorContext,
    key: &ClusterKey,
    history: &mut ClusterHistory,
    published: &mut PublishState,
) -> Result<Option<Pass>, ReconcileError> {
    let certificates = CertificatePolicy::default();
    Box::pin(reconcile_with_policy(ctx, &certificates, key, history, published)).await
}

/// The same as [`reconcile`], but a spec that requests other certificates than these is invalid.
pub(super) async fn reconcile_with_policy(
    ctx: &OperatorContext,
    certificates: &CertificatePolicy,
    key: &ClusterKey,
    history: &mut ClusterHistory,
    published: &mut PublishState,
) -> Result<Option<Pass>, ReconcileError> {
    let Some(mut observation) = observe::observe(ctx, key, history).await? else { return Ok(None) };
    write_ahead::restore_losses(&mut observation.object);
    let stored = Arc::clone(&observation.object);
    published.restore_incidents(&mut observation.object);
    let (cluster, mut faults) = validate_partially(&observation.object, &ctx.defaults);
    faults.extend(certificates.violations(&cluster));
    let (mut plan, faults) = match ctx.shelves.fault_of(key) {
        Some(unreadable) => (Plan::default(), vec![unreadable]),
        None if faults.is_empty() => {
            let commands = role_commands(&cluster, &observation.observed);
            act::change_role(ctx, &observation, commands).await;
            let first = plan(&cluster, &observation.observed);
            let is_outdated = observe::check_names(ctx, &mut observation, &first).await;
            (if is_outdated { plan(&cluster, &observation.observed) } else { first }, faults)
        }
        None => (plan_for_invalid_spec(&cluster, &observation.observed), faults),
    };
    let mut permitted = published.withhold_losses(&stored, &observation.observed, &plan);
    if faults.is_empty() {
        write_ahead::withhold_eviction(&stored, &cluster, &observation.observed, &mut permitted);
    }
    let outcome = act::act(ctx, &observation, &permitted).await;
    let mut reported = if faults.is_empty() {
        report(&observation.object, &cluster, &observation.observed, &plan, &outcome)
    } else {
        report_invalid(
            &observation.object,
            &cluster,
            &observation.observed,
            &plan,
            &faults,
            &outcome,
        )
    };
    reported.events.append(&mut history.client_events);
    let is_under_way = faults.is_empty() && reported.status.operation.is_some();
    let standby_poll = standby_poll(&cluster, &reported.status, observation.observed.at_ms);
    Box::pin(act::publish(ctx, &observation, &outcome.done, reported, published)).await?;
    let agent_poll =
        agent_poll(&cluster, &observation, &plan).into_iter().chain(standby_poll).min();
    // The progress of a backup is no reason to reconcile faster.
    plan.steps.retain(|step| !matches!(step, Step::Backup(_)));
    Ok(Some(Pass { silent_nodes: observation.silent_nodes(), is_under_way, plan, agent_poll }))
}

/// Neither the nodes nor the agent of a standby can wake the operator.
fn standby_poll(
    cluster: &ValidatedCluster,
    status: &RedisClusterStatus,
    now_ms: i64,
) -> Option<Duration> {
    let standby = status.standby.as_ref()?;
    let has_changed = standby.stage != cluster.backups.standby.stage();
    let is_following =
        status.conditions.iter().any(|it| it.type_ == STANDBY && it.status == "True");
    let poll_ms = match standby.stage {
        // The planner has yet to act on it.
        _ if has_changed => 0,
        _ if cluster.paused || status.phase == "Hibernated" => return None,
        // Its part is done, unless a new primary must be sealed.
        StandbyStage::Standby
            if standby.is_switching(now_ms) && standby.awaited_token.is_none() =>
        {
            500
        }
        _ if standby.is_switching(now_ms) => 100,
        StandbyStage::Primary => return None,
        StandbyStage::Standby if is_following || cluster.backups.standby.followed().is_none() => {
            3000
        }
        _ => 1000,
    };
    Some(Duration::from_millis(poll_ms))
}

fn agent_poll(
    cluster: &ValidatedCluster,
    observation: &Observation,
    plan: &Plan,
) -> Option<Duration> {
    let (settings, state) = (&cluster.backups, observation.observed.backups.state());
    if cluster.hibernate {
        return has_agent(cluster, &observation.observed).then_some(Duration::from_millis(500));
    }
    agent_name(cluster)?;
    let refused = state.and_then(|state| Some(&state.refused_cutover.as_ref()?.0));
    let is_new = state.is_some_and(|state| state.revision > 0);
    let cutover = settings.cutover.as_ref().filter(|cutover| is_new || !cutover.force);
    let is_cutting_over = cutover.is_some_and(|one| Some(&one.id) != refused);
    let is_continuous = settings.backup.iter().any(|backup| backup.continuous);
    let poll_ms = match (settings.stage, state) {
        (_, None) => 2000,
        // Writers are waiting.
        (BootstrapStage::Opening, _) => 100,
        (BootstrapStage::Loading, Some(state)) if is_cutting_over && state.lag.is_some() => 100,
        (BootstrapStage::Completed, Some(state)) if !has_work(state) && plan.steps.is_empty() => {
            (state.backups.is_none() || is_continuous && state.windows.is_empty())
                .then_some(2000)?
        }
        _ => 1000,
    };
    Some(Duration::from_millis(poll_ms))
}

fn has_work(State { instructions, backups, .. }: &State) -> bool {
    let mut stored = backups.iter().flatten();
    !instructions.tasks.is_empty()
        || !instructions.delete.is_empty()
        || stored.any(|(id, one)| instructions.keep.get(id) == Some(&!one.is_kept))
}
