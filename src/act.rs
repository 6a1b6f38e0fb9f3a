//! The act stage: carries out the steps of a plan. It adds none, and holds one back only if its
//! name is taken or its loss is not recorded yet (`write_ahead.rs`).
//!
//! A step goes to the API server or an agent (`kube.rs`), or becomes commands (`effect.rs`) for
//! nodes (`nodes.rs`). Each such effect goes through [`perform`], and so do the status and the
//! events. It is the only place where a reconcile changes anything.
//!
//! No effect is performed after the leader's Lease has expired. The steps of a plan are
//! independent, so a failed step does not stop the others. The exception is a status record that
//! must be durable before anything depends on it. A node that does not answer one command gets no
//! more in the same reconcile.

pub(crate) mod effect;
mod kube;
mod nodes;
mod write_ahead;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use ::kube::ResourceExt;
use futures::stream::{self, StreamExt};

use crate::api::{Carried, RedisClusterStatus};
use crate::observe::{Observation, taken_names};
use crate::plan::{BackupStep, Plan, Step};
use crate::report::{Outcome, Report};
use crate::runtime::OperatorContext;
use crate::runtime::cache::ClusterKey;
use crate::runtime::lease::LeaseError;
use crate::runtime::link::LinkError;
use crate::runtime::metrics::{ClusterLabels, EffectLabels};
use effect::Effect;
pub(crate) use kube::users::perform as perform_for_user;

/// Why an effect did not happen, or may not have happened.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ActError {
    /// Another operator may hold the Lease by now.
    #[error("the leader Lease has expired")]
    NotLeading,
    /// The API server refused, or its answer did not come.
    #[error("failed to {what}: {source}")]
    Api {
        /// A description of the effect.
        what: String,
        /// What the API server or the connection said.
        #[source]
        source: Box<::kube::Error>,
    },
    /// Kubernetes does not know the kind.
    #[error("failed to {what}: {add_on} is not installed")]
    NotInstalled {
        /// A description of the effect.
        what: String,
        /// The add-on that provides the kind.
        add_on: &'static str,
    },
    /// The API server did not answer in time.
    #[error("failed to {what}: timed out")]
    Deadline {
        /// A description of the effect.
        what: String,
    },
    /// A node refused, or its answer did not come.
    #[error("failed to {what}: {source}")]
    Node {
        /// A description of the effect.
        what: String,
        /// What the node or the connection said.
        #[source]
        source: LinkError,
    },
    /// The backup agent did not answer.
    #[error("failed to {what}: {source}")]
    Agent {
        /// A description of the effect.
        what: String,
        /// The connection's error.
        #[source]
        source: std::io::Error,
    },
    /// The fencing token could not be raised above one that a node has seen.
    #[error("failed to {what}: {source}")]
    Token {
        /// A description of the effect.
        what: String,
        /// Why the Lease update failed.
        #[source]
        source: LeaseError,
    },
    /// The pod that the effect is meant for is not among those observed, or has no address.
    #[error("failed to {what}: the pod's IP address or the control port password is missing")]
    Unreachable {
        /// A description of the effect.
        what: String,
    },
    /// The system gave no random bytes.
    #[error("failed to {what}: the random number generator failed: {reason}")]
    NoRandomness {
        /// A description of the effect.
        what: String,
        /// What the system said.
        reason: String,
    },
}

impl ActError {
    /// The cause alone, for callers that describe the failed action themselves.
    fn cause(&self) -> String {
        match self {
            Self::Api { source, .. } => api_error_message(source),
            Self::Node { source, .. } => source.to_string(),
            Self::Agent { source, .. } => source.to_string(),
            Self::Token { source, .. } => source.to_string(),
            Self::Deadline { .. } => "timed out".to_owned(),
            Self::Unreachable { .. } => {
                "the pod's IP address or the control port password is missing".to_owned()
            }
            Self::NoRandomness { reason, .. } => {
                format!("the random number generator failed: {reason}")
            }
            Self::NotInstalled { add_on, .. } => format!("{add_on} is not installed"),
            Self::NotLeading => self.to_string(),
        }
    }
}

/// The text of a refusal would otherwise end with a dump of its structure.
pub(crate) fn api_error_message(error: &::kube::Error) -> String {
    match error {
        ::kube::Error::Api(refusal) if !refusal.message.is_empty() => refusal.message.clone(),
        other => other.to_string(),
    }
}

/// The minimum interval between status writes that change only numbers.
const FIGURES_EVERY: Duration = Duration::from_secs(1);

/// The maximum number of nodes that are sent commands concurrently.
const NODES_AT_ONCE: usize = 64;

/// When a cluster's status was last written, and whether an update is pending.
#[derive(Debug, Default)]
pub(crate) struct PublishState {
    at: Option<Instant>,
    /// Numbers have changed since the last write, so the next reconcile should come soon.
    pub pending: bool,
    /// A status that could not be written, and the UID of its cluster.
    unwritten: Option<(Option<String>, RedisClusterStatus)>,
    /// Since when steps have waited for the record of their loss.
    withheld_since: Option<Instant>,
}

/// Carries out a plan, except for its `withheld` steps. A step that would create an object first
/// has its name looked up, and becomes a wait of the plan if that is taken.
pub(crate) async fn act(
    ctx: &OperatorContext,
    observation: &Observation,
    plan: &mut Plan,
    withheld: &[Step],
) -> Outcome {
    let permitted = |steps: &[Step]| -> Vec<Step> {
        steps.iter().filter(|step| !withheld.contains(step)).cloned().collect()
    };
    // A busy node refuses these routinely, and the condition `Standby` shows their progress.
    let roles: Vec<_> = plan.steps.extract_if(.., |step| step.changes_role()).collect();
    in_sequence(ctx, observation, &roles, &mut Outcome::default()).await;
    let mut outcome = Outcome::default();
    // The lookups must not delay a failover.
    let urgent = plan.steps.iter().take_while(|step| is_for_nodes(step)).count();
    in_sequence(ctx, observation, &permitted(&plan.steps[..urgent]), &mut outcome).await;
    let taken = taken_names(ctx, observation, plan).await;
    plan.skip_taken_names(&taken, &observation.key.name, &observation.observed);
    in_sequence(ctx, observation, &permitted(&plan.steps[urgent..]), &mut outcome).await;
    outcome
}

fn is_for_nodes(step: &Step) -> bool {
    !effect::node_commands(step).is_empty()
}

/// Carries out API server steps in order, and consecutive steps for nodes or for their mounted
/// files concurrently.
pub(crate) async fn in_sequence(
    ctx: &OperatorContext,
    observation: &Observation,
    mut rest: &[Step],
    outcome: &mut Outcome,
) {
    let is_concurrent =
        |step: &&Step| is_for_nodes(step) || matches!(step, Step::RefreshMounts { .. });
    while let Some(first) = rest.first() {
        let for_nodes = rest.iter().take_while(is_concurrent).count();
        let (batch, later) = rest.split_at(for_nodes.max(1));
        rest = later;
        let failures = carry_out(ctx, observation, batch).await;
        for (step, failures) in batch.iter().zip(failures) {
            match failures {
                None => outcome.done.push(step.clone()),
                Some(why) => outcome.failed.push((step.clone(), why)),
            }
        }
        if matches!(first, Step::Record(_)) && !outcome.failed.is_empty() {
            break;
        }
    }
}

/// Carries out steps concurrently. Each node gets its own commands in order. Returns each step's
/// error, if any.
async fn carry_out(
    ctx: &OperatorContext,
    observation: &Observation,
    steps: &[Step],
) -> Vec<Option<String>> {
    let mut by_pod: BTreeMap<Option<String>, Vec<(usize, Effect<'_>)>> = BTreeMap::new();
    let mut tried = vec![0; steps.len()];
    for (index, step) in steps.iter().enumerate() {
        let commands = effect::node_commands(step);
        tried[index] = commands.len();
        if commands.is_empty() {
            let pod = if let Step::RefreshMounts { uid, .. } = step { Some(uid) } else { None };
            by_pod.entry(pod.cloned()).or_default().push((index, Effect::Step(step)));
        }
        for command in commands {
            let pod = Some(command.at.pod.clone());
            by_pod.entry(pod).or_default().push((index, Effect::Command(command)));
        }
    }
    let published: Vec<_> =
        by_pod.into_values().map(|effects| perform_on_target(ctx, observation, effects)).collect();
    let published: Vec<_> = stream::iter(published).buffer_unordered(NODES_AT_ONCE).collect().await;
    let mut failures: Vec<Vec<String>> = vec![Vec::new(); steps.len()];
    for (index, why) in published.into_iter().flatten() {
        failures[index].push(why);
    }
    let outcome = steps.iter().zip(tried).zip(failures).map(|((step, tried), failures)| {
        // A death notice succeeds if one node receives it, because the nodes spread it.
        let some_heard = matches!(step, Step::DeclareDead { .. }) && failures.len() < tried;
        (!failures.is_empty() && !some_heard).then(|| failures.join("; "))
    });
    outcome.collect()
}

/// Performs the effects on one node, or on the API server, in order. If a node does not respond to
/// one, the rest are skipped. Returns the failures with the index of their step.
async fn perform_on_target(
    ctx: &OperatorContext,
    observation: &Observation,
    effects: Vec<(usize, Effect<'_>)>,
) -> Vec<(usize, String)> {
    let mut failed = Vec::new();
    let mut is_dumb = false;
    for (index, effect) in effects {
        // The commands of one step depend on each other.
        if failed.last().is_some_and(|(step, _)| *step == index) {
            continue;
        }
        if is_dumb {
            failed.push((index, "skipped because the node just failed to respond".to_owned()));
            continue;
        }
        if let Err(e) = perform(ctx, observation, &effect).await {
            is_dumb = matches!(
                &e,
                ActError::Node { source: LinkError::Deadline(_) | LinkError::Broken { .. }, .. }
            );
            failed.push((index, e.cause()));
        }
    }
    failed
}

/// Publishes a report: its events, and its status if that differs from the current one.
///
/// # Errors
/// When the status could not be written. A lost event changes nothing and is only logged.
pub(crate) async fn publish(
    ctx: &OperatorContext,
    observation: &Observation,
    done: &[Step],
    report: Report,
    published: &mut PublishState,
) -> Result<(), ActError> {
    let mut status = report.status;
    keep_recorded(&mut status, done);
    count_losses(ctx, observation, done);
    for event in report.events {
        if let Err(e) = perform(ctx, observation, &Effect::Event(&event)).await {
            tracing::warn!(error = %e, "Failed to publish an event.");
        }
    }
    let stands = ctx
        .shelves
        .clusters
        .get(&observation.key, &observation.key.name)
        .unwrap_or(observation.object.clone());
    if stands.status.as_ref().is_some_and(|stands| stands.data_losses == status.data_losses) {
        write_ahead::annotate_losses(ctx, observation, &stands, &status).await;
    }
    published.unwritten = None;
    published.pending = !needs_write(stands.status.as_ref(), &status, published.at);
    if published.pending || stands.status.as_ref() == Some(&status) {
        return Ok(());
    }
    published.at = Some(Instant::now());
    let written = perform(ctx, observation, &Effect::Status(&status)).await;
    if written.is_err() {
        write_ahead::annotate_losses(ctx, observation, &stands, &status).await;
        published.unwritten = Some((observation.object.metadata.uid.clone(), status));
    }
    written
}

fn count_losses(ctx: &OperatorContext, observation: &Observation, done: &[Step]) {
    let lost = done.iter().map(|step| match step {
        Step::AddSlots { slots, lost: true, .. } => u64::from(slots.len()),
        _ => 0,
    });
    let ClusterKey { namespace, name } = observation.key.clone();
    ctx.metrics.slots_lost.get_or_create(&ClusterLabels { namespace, name }).inc_by(lost.sum());
}

/// False while a write should be deferred. Changing numbers (lag, keys, bytes, progress) are
/// written once a second, a changed condition at once. An unchanged status is never deferred.
fn needs_write(
    stands: Option<&RedisClusterStatus>,
    status: &RedisClusterStatus,
    last_at: Option<Instant>,
) -> bool {
    let Some(stands) = stands else { return true };
    let stage = |status: &RedisClusterStatus| status.bootstrap.as_ref().map(|one| one.stage);
    let role = |status: &RedisClusterStatus| {
        status.standby.as_ref().map(|it| (it.stage, it.term.clone(), it.awaited_token.clone()))
    };
    let turned = stands.conditions.len() != status.conditions.len()
        || stands.conditions.iter().zip(&status.conditions).any(|(old, new)| {
            (&old.type_, &old.status, &old.reason) != (&new.type_, &new.status, &new.reason)
        });
    turned
        || stands == status
        || stands.phase != status.phase
        || stage(stands) != stage(status)
        || role(stands) != role(status)
        || stands.durability != status.durability
        || stands.used_consents != status.used_consents
        || stands.fleet_update != status.fleet_update
        || stands.selector != status.selector
        || (&stands.data_losses, &stands.oom_kills) != (&status.data_losses, &status.oom_kills)
        || Carried::from_status(Some(stands)) != Carried::from_status(Some(status))
        || last_at.is_none_or(|at| at.elapsed() >= FIGURES_EVERY)
}

/// Keeps the values recorded in this reconcile, which a report on older facts would undo.
fn keep_recorded(status: &mut RedisClusterStatus, done: &[Step]) {
    let recorded = done.iter().filter_map(|step| match step {
        Step::Record(carried) => Some(carried),
        _ => None,
    });
    for carried in recorded {
        effect::record(status, carried);
    }
}

/// Performs one effect. Every change that a reconcile makes goes through here.
async fn perform(
    ctx: &OperatorContext,
    observation: &Observation,
    effect: &Effect<'_>,
) -> Result<(), ActError> {
    let result = if ctx.leadership.is_valid() {
        match effect {
            Effect::Command(command) => nodes::send(ctx, observation, command).await,
            Effect::Step(step) => Box::pin(kube::perform(ctx, observation, step)).await,
            Effect::Status(status) => kube::write_status(ctx, observation, status).await,
            Effect::Event(note) => {
                let request = ctx.events.publish(&ctx.client, &observation.object, note);
                kube::within(&|| effect.to_string(), request).await
            }
        }
    } else {
        Err(ActError::NotLeading)
    };
    let namespace = observation.object.namespace().unwrap_or_default();
    let cluster = observation.object.name_any();
    let is_routine = match effect {
        Effect::Step(Step::Backup(step)) => matches!(**step, BackupStep::Instruct(..)),
        _ => matches!(effect, Effect::Step(Step::Record(_)) | Effect::Status(_) | Effect::Event(_)),
    };
    match &result {
        Ok(()) if is_routine => {
            tracing::debug!(namespace, cluster, "Done: {effect}.");
        }
        Ok(()) => tracing::info!(namespace, cluster, "Done: {effect}."),
        Err(e) => tracing::warn!(namespace, cluster, error = %e, "An action failed."),
    }
    let labels = EffectLabels {
        effect: effect.name().to_owned(),
        result: if result.is_ok() { "ok" } else { "error" }.to_owned(),
    };
    ctx.metrics.effects.get_or_create(&labels).inc();
    result
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{Operation, SlotCounts};

    fn status(phase: &str, migrating: i32) -> RedisClusterStatus {
        let slots = SlotCounts { migrating, ..SlotCounts::default() };
        RedisClusterStatus { phase: phase.into(), slots, ..RedisClusterStatus::default() }
    }

    #[test]
    fn figures_wait_for_their_second_and_a_change_of_phase_does_not() {
        let just_now = Some(Instant::now());
        let long_ago = Instant::now().checked_sub(2 * FIGURES_EVERY);
        let stands = status("Scaling", 100);
        assert!(!needs_write(Some(&stands), &status("Scaling", 90), just_now));
        assert!(needs_write(Some(&stands), &status("Scaling", 90), long_ago));
        assert!(needs_write(Some(&stands), &status("Ready", 0), just_now));
        assert!(needs_write(None, &stands, just_now));
    }

    #[test]
    fn what_was_recorded_in_a_pass_outlives_the_report_of_that_pass() {
        let carried = Carried { cluster_id: Some("id".into()), ..Carried::default() };
        let done = vec![Step::Record(carried)];
        let mut reported = status("Creating", 0);
        reported.operation = Some(Operation::default());
        keep_recorded(&mut reported, &done);
        assert_eq!(reported.cluster_id, "id");
        assert!(reported.operation.is_some());
    }
}
