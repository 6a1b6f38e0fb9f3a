//! Instructs the backup agent, creates scheduled RedisBackups, and keeps their status.
//!
//! The instructions follow only from what the API server has stored. So an agent loads only after
//! the cluster was recorded as empty, and opens it only after the data was recorded as complete.
//! These steps never affect `Ready`.

mod requests;
mod schedule;
mod status;

use std::fmt;

use holdfast_wire::backup_agent::{Instructions, State};
use kube::ResourceExt;

use super::hibernation::{Stage, stage};
use super::topology::Member;
use super::{Context, Plan, Step, WaitingFor};
use crate::api::{BackupPhase, BootstrapStage, RedisBackup, RedisBackupStatus};
use crate::facts::Observed;
use crate::resources::{
    Kind, Object, agent_client_port, agent_name_with_nodes, agent_names, agent_objects,
};
use crate::validate::ValidatedCluster;
pub(crate) use schedule::due;

/// How long the agent outlives the nodes of a hibernating cluster. It uploads every 3 s, and the
/// status must show the result.
const LAST_UPLOAD_MS: u64 = 6000;

/// A step about backups.
#[derive(Clone, Debug, PartialEq)]
pub enum BackupStep {
    /// Sends instructions to the agent at this IP address.
    Instruct(String, Instructions),
    /// Deletes the agent's pod, by name and uid. A stranded one gets no grace period.
    ReplaceAgent(String, String),
    /// Creates the RedisBackup of this name for the schedule.
    Create(String),
    /// Writes the status of a RedisBackup, by name and uid.
    Status(String, String, Box<RedisBackupStatus>),
    /// Deletes a RedisBackup, by name and uid.
    Delete(String, String),
}

impl fmt::Display for BackupStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Instruct(..) => f.write_str("instruct the backup agent"),
            Self::ReplaceAgent(name, _) => write!(f, "delete the outdated Pod {name}"),
            Self::Create(name) => write!(f, "create RedisBackup {name}"),
            Self::Status(name, _, status) => {
                write!(f, "mark RedisBackup {name} as {:?}", status.phase)
            }
            Self::Delete(name, _) => write!(f, "delete RedisBackup {name}"),
        }
    }
}

impl From<BackupStep> for Step {
    fn from(step: BackupStep) -> Self {
        Self::Backup(Box::new(step))
    }
}

pub(super) fn objects(context: &Context<'_>) -> Vec<Object> {
    agent_objects(context.cluster, context.cluster_id, context.observed.backups.origin.as_deref())
}

/// Whether the agent of `spec.backup` has a StatefulSet, or any agent has a pod.
pub(crate) fn has_agent(cluster: &ValidatedCluster, observed: &Observed) -> bool {
    let [_, name] = agent_names(&cluster.name);
    observed.backups.agent.is_some() || observed.object(Kind::StatefulSet, &name).is_some()
}

/// Stops the agent of a hibernating cluster, whose nodes are gone.
pub(super) fn stop_agent(context: &Context<'_>, plan: &mut Plan) {
    let (cluster, observed) = (context.cluster, context.observed);
    let [_, name] = agent_names(&cluster.name);
    if has_agent(cluster, observed) {
        let message = "waiting for the backup agent to finish and stop".to_owned();
        plan.wait(WaitingFor::Hibernation, &name, message);
    }
    let archives = cluster.backups.backup.iter().any(|backup| backup.continuous);
    if archives && observed.without_pods_ms() < LAST_UPLOAD_MS {
        return;
    }
    if let Some(set) = observed.object(Kind::StatefulSet, &name) {
        plan.steps.push(Step::DeleteObject { kind: set.kind, name, uid: set.uid.clone() });
    }
}

/// The store is fenced against a second agent, so this needs no proof of death.
pub(super) fn release_stranded_agent(observed: &Observed, plan: &mut Plan) {
    if let Some(agent) = observed.stranded_agent() {
        plan.steps.push(BackupStep::ReplaceAgent(agent.name.clone(), agent.uid.clone()).into());
    }
}

pub(super) fn backups(context: &Context<'_>, plan: &mut Plan) {
    let (cluster, facts, name) =
        (context.cluster, &context.observed.backups, agent_name_with_nodes(context.cluster));
    release_stranded_agent(context.observed, plan);
    // The running agent may have another destination than the spec.
    if name.as_ref().is_some_and(|name| plan.edits(context.observed, name)) {
        return;
    }
    let mut steps = Vec::new();
    let has_data =
        context.observed.carried.formed && cluster.backups.stage == BootstrapStage::Completed;
    match &facts.agent {
        Some(agent) if agent.is_outdated => {
            steps.push(BackupStep::ReplaceAgent(agent.name.clone(), agent.uid.clone()));
        }
        Some(agent) if agent.is_fresh => steps.extend(facts.state().and_then(|state| {
            let desired = instructions(context, has_data);
            let is_due = state.needs_mandate || state.instructions != desired;
            is_due.then(|| BackupStep::Instruct(agent.ip.clone(), desired))
        })),
        _ => {}
    }
    if has_data {
        schedule::plan(context, &mut steps);
        for backup in &facts.objects {
            if requests::is_deleted(context, backup) {
                steps.push(BackupStep::Delete(backup.name_any(), uid(backup)));
                continue;
            }
            let status = status::of(context, backup);
            if backup.status.as_ref() != Some(&status) {
                steps.push(BackupStep::Status(backup.name_any(), uid(backup), Box::new(status)));
            }
        }
    }
    plan.steps.extend(steps.into_iter().map(Step::from));
}

/// Keeps the RedisBackups' status true while a hibernation holds back edits of the spec.
pub(super) fn while_hibernating(context: &Context<'_>, plan: &mut Plan) {
    let is_applied = |set: &Object| {
        context
            .observed
            .object(Kind::StatefulSet, &set.name)
            .is_some_and(|live| live.applied_hash == set.hash)
    };
    if context.observed.backups.state().is_none() || objects(context).last().is_some_and(is_applied)
    {
        backups(context, plan);
    } else {
        release_stranded_agent(context.observed, plan);
    }
}

/// For a cluster in which nothing may change. Only a backup that has not begun learns why.
pub(super) fn hold(observed: &Observed, why: &str, plan: &mut Plan) {
    let message = format!("the RedisCluster {why}");
    let status = RedisBackupStatus { message, ..RedisBackupStatus::default() };
    for backup in &observed.backups.objects {
        if backup.phase() == BackupPhase::Pending && backup.status.as_ref() != Some(&status) {
            let status = Box::new(status.clone());
            plan.steps.push(BackupStep::Status(backup.name_any(), uid(backup), status).into());
        }
    }
}

/// Why a shard keeps its primary for now. A replica that has just synced lacks the part of the
/// stream that an agent has missed while it was replaced, so the archive would get a gap.
pub(super) fn holds_switchover(context: &Context<'_>, successor: &Member<'_>) -> Option<String> {
    /// An agent that cannot start only delays the switchover.
    const WAIT_MS_MAX: u64 = 30_000;
    let archives = context.cluster.backups.backup.iter().any(|backup| backup.continuous);
    let follows = |state: &State| !state.needs_mandate && !state.instructions.seeds.is_empty();
    let is_new = successor.for_ms < WAIT_MS_MAX;
    (archives && is_new && !context.observed.backups.state().is_some_and(follows))
        .then(|| "the switchover waits for the backup agent, so that its archive has no gap".into())
}

fn uid(backup: &RedisBackup) -> String {
    backup.uid().unwrap_or_default()
}

pub(super) fn seeds(context: &Context<'_>) -> Vec<String> {
    let port = agent_client_port(context.cluster);
    let pods = context.observed.pods.iter().filter(|pod| !pod.ip.is_empty());
    pods.map(|pod| format!("{}:{port}", pod.ip)).collect()
}

fn instructions(context: &Context<'_>, has_data: bool) -> Instructions {
    let settings = &context.cluster.backups;
    let backups = || context.observed.backups.objects.iter().filter(|_| has_data);
    let served = || backups().filter(|backup| requests::can_serve(context, backup));
    let load = settings.stage == BootstrapStage::Loading;
    // A backup waits for the end of a hibernation instead of failing.
    let has_nodes =
        !matches!(stage(context.cluster, context.observed), Stage::Stopping | Stage::Down);
    Instructions {
        seeds: seeds(context),
        tasks: backups().filter_map(|one| status::task(one).filter(|_| has_nodes)).collect(),
        load,
        cutover: settings.cutover.clone().filter(|_| load),
        keys: settings.loaded_keys.unwrap_or(0),
        open: settings.stage == BootstrapStage::Opening,
        keep: served().filter_map(|one| Some((one.id(), requests::keep(one)?))).collect(),
        delete: served().filter(|one| requests::delete(one)).map(|one| one.id()).collect(),
        recopy: settings.reimport.clone().filter(|_| load),
    }
}
