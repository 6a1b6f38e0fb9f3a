//! Instructs the backup agent, creates scheduled RedisBackups, and keeps their status.
//!
//! The instructions follow only from what the API server has stored. So an agent loads only after
//! the cluster was recorded as empty, and opens it only after the data was recorded as complete.
//! These steps never affect `Ready`.

mod status;

use std::fmt;

use holdfast_wire::backup_agent::Instructions;
use kube::ResourceExt;

use super::{Context, Plan, Step};
use crate::api::{
    BackupPhase, BootstrapStage, LABEL_SCHEDULED, RedisBackup, RedisBackupStatus, second_of,
};
use crate::resources::{Object, agent_client_port, agent_name, agent_objects};
use crate::validate::{ValidatedCluster, fnv64};

/// How many failed RedisBackups of the schedule are kept.
const FAILED_KEPT: usize = 3;

/// A step about backups.
#[derive(Clone, Debug, PartialEq)]
pub enum BackupStep {
    /// Sends instructions to the agent at this IP address.
    Instruct(String, Instructions),
    /// Deletes the agent's outdated pod, by name and uid.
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

/// The time and the name of the RedisBackup that is due, such as `cache-20260501-0300-1f6e`. A new
/// store and a recreated cluster give another name, so that they get a backup at once.
pub(crate) fn due(cluster: &ValidatedCluster, now_ms: i64) -> Option<(String, String)> {
    let time = second_of(cluster.backups.due_ms(now_ms)?);
    let place = cluster.backups.backup.as_ref()?.destination.place();
    let suffix = fnv64(format!("{}{place}", cluster.uid).as_bytes()) as u16;
    let name = format!(
        "{}-{:.13}-{suffix:04x}",
        cluster.name,
        time.replace(['-', ':'], "").replace('T', "-")
    );
    Some((time, name))
}

pub(super) fn objects(context: &Context<'_>) -> Vec<Object> {
    agent_objects(context.cluster, context.cluster_id, context.observed.backups.origin.as_deref())
}

pub(super) fn backups(context: &Context<'_>, plan: &mut Plan) {
    let (cluster, facts, name) =
        (context.cluster, &context.observed.backups, agent_name(context.cluster));
    // The running agent may have another destination than the spec.
    let is_edited =
        |step: &Step| matches!(step, Step::Apply(object) if Some(&object.name) == name.as_ref());
    if plan.steps.iter().any(is_edited) {
        return;
    }
    let mut steps = Vec::new();
    let has_data =
        context.observed.carried.formed && cluster.backups.stage == BootstrapStage::Completed;
    if let Some(agent) = &facts.agent {
        let instructions = instructions(context, has_data);
        if agent.is_outdated {
            steps.push(BackupStep::ReplaceAgent(agent.name.clone(), agent.uid.clone()));
        } else if agent.is_fresh
            && facts.state().is_some_and(|state| state.instructions != instructions)
        {
            steps.push(BackupStep::Instruct(agent.ip.clone(), instructions));
        }
    }
    if has_data {
        schedule(context, &mut steps);
        for backup in &facts.objects {
            let status = status::of(context, backup);
            if backup.status.as_ref() != Some(&status) {
                steps.push(BackupStep::Status(backup.name_any(), uid(backup), Box::new(status)));
            }
        }
    }
    plan.steps.extend(steps.into_iter().map(|step| Step::Backup(Box::new(step))));
}

fn uid(backup: &RedisBackup) -> String {
    backup.uid().unwrap_or_default()
}

fn instructions(context: &Context<'_>, has_data: bool) -> Instructions {
    let (settings, port) = (&context.cluster.backups, agent_client_port(context.cluster));
    let pods = context.observed.pods.iter().filter(|pod| !pod.ip.is_empty());
    let backups = context.observed.backups.objects.iter().filter(|_| has_data);
    let load = settings.stage == BootstrapStage::Loading;
    Instructions {
        seeds: pods.map(|pod| format!("{}:{port}", pod.ip)).collect(),
        tasks: backups.filter_map(|backup| status::task(backup)).collect(),
        load,
        cutover: settings.cutover.clone().filter(|_| load),
        keys: settings.loaded_keys.unwrap_or(0),
        open: settings.stage == BootstrapStage::Opening,
        ..Instructions::default()
    }
}

fn schedule(context: &Context<'_>, steps: &mut Vec<BackupStep>) {
    let (settings, all) = (&context.cluster.backups, &context.observed.backups.objects);
    let scheduled =
        || all.iter().rev().filter(|backup| backup.labels().contains_key(LABEL_SCHEDULED));
    // Backups that take longer than the interval must not pile up.
    if let Some((_, name)) = due(context.cluster, context.observed.at_ms)
        && settings.scheduled.as_ref() != Some(&name)
        && scheduled().all(|backup| backup.phase() > BackupPhase::Running)
        && all.iter().all(|backup| backup.name_any() != name)
    {
        steps.push(BackupStep::Create(name));
    }
    let of = |phase| scheduled().filter(move |backup| backup.phase() == phase);
    let old = of(BackupPhase::Expired).chain(of(BackupPhase::Failed).skip(FAILED_KEPT));
    steps.extend(old.map(|backup| BackupStep::Delete(backup.name_any(), uid(backup))));
}
