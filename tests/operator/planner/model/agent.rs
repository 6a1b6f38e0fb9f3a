//! The backup agent and the RedisBackups. The agent finishes whatever it is told within one tick.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast::api::{
    BootstrapStage, LABEL_REVISION, LABEL_SCHEDULED, RedisBackup, RedisClusterStatus,
};
use holdfast::facts::{AgentFact, BackupFacts};
use holdfast::plan::BackupStep;
use holdfast::resources::{Kind, agent_name};
use holdfast_wire::backup_agent::{Progress, State, StoredBackup};
use serde_json::{Value, json};

use super::World;

#[derive(Clone, Debug, Default)]
pub(crate) struct Agent {
    /// The cluster's stored status.
    pub(crate) status: RedisClusterStatus,
    /// The revision and the state of the running process.
    pub(crate) process: Option<(Value, State)>,
    pub(crate) objects: BTreeMap<String, RedisBackup>,
    pub(crate) store: BTreeMap<String, StoredBackup>,
    is_loaded: bool,
    is_open: bool,
}

impl World {
    fn agent_revision(&self) -> Option<&Value> {
        self.spec.get("backup").or(self.spec.get("bootstrap"))?;
        let set = self.objects.get(&(Kind::StatefulSet, agent_name(&self.cluster())?))?;
        Some(&set["spec"]["template"]["metadata"]["labels"][LABEL_REVISION])
    }

    pub(super) fn agent_tick(&mut self) {
        let Some(revision) = self.agent_revision().cloned() else {
            return self.agent.process = None;
        };
        let Agent { process, store, is_loaded, is_open, status, .. } = &mut self.agent;
        let (_, state) = process.get_or_insert((revision, State::default()));
        let done = Progress { is_finished: true, ..Progress::default() };
        for task in &state.instructions.tasks {
            if state.tasks.insert(task.key(), done.clone()).is_none() {
                store.entry(task.backup.clone()).or_default();
            }
        }
        state.backups = Some(store.clone());
        if state.instructions.load && !state.load.is_finished {
            self.violations.extend(is_open.then(|| "an open cluster is loaded again".to_owned()));
            (state.load, *is_loaded) = (done, true);
        }
        let Some(bootstrap) = &status.bootstrap else { return };
        let config = self.objects.get(&(Kind::ConfigMap, "cache-config".to_owned()));
        state.is_open |= state.instructions.open;
        *is_open |= state.is_open
            || config.is_some_and(|map| !map.to_string().contains("holdfast-bootstrap yes"));
        if *is_open && (!*is_loaded || bootstrap.stage < BootstrapStage::Opening)
            || status.phase == "Ready" && !*is_open
        {
            self.violations
                .push("the cluster is open or Ready before its data is recorded".to_owned());
        }
    }

    pub(super) fn backup_facts(&self) -> BackupFacts {
        let agent = self.agent.process.as_ref().zip(self.agent_revision()).map(
            |((own, state), desired)| {
                let state = (own == desired).then(|| state.clone());
                AgentFact {
                    is_outdated: state.is_none(),
                    state,
                    is_fresh: true,
                    ..AgentFact::default()
                }
            },
        );
        let objects = self.agent.objects.values().cloned().map(Arc::new).collect();
        BackupFacts { objects, agent, ..BackupFacts::default() }
    }

    pub(super) fn carry_out_backup(&mut self, step: &BackupStep) -> Result<(), String> {
        let agent = &mut self.agent;
        match step.clone() {
            BackupStep::Instruct(_, given) => {
                agent.process.as_mut().ok_or("no agent")?.1.instructions = given;
            }
            BackupStep::ReplaceAgent(..) => agent.process = None,
            BackupStep::Create(name) => {
                let metadata = json!({"name": name, "labels": {LABEL_SCHEDULED: "true"}});
                let object = json!({"metadata": metadata, "spec": {"cluster": "cache"}});
                agent.objects.entry(name).or_insert(serde_json::from_value(object).unwrap());
            }
            BackupStep::Status(name, _, status) => {
                agent.objects.get_mut(&name).ok_or("gone")?.status = Some(*status);
            }
            BackupStep::Delete(name, _) => drop(agent.objects.remove(&name)),
        }
        Ok(())
    }
}
