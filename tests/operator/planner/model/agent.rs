//! The backup agent and the RedisBackups. The agent finishes whatever it is told within one tick.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast::api::{
    BootstrapStage, LABEL_REVISION, LABEL_SCHEDULED, RedisBackup, RedisClusterStatus,
};
use holdfast::facts::{AgentFact, BackupFacts};
use holdfast::plan::BackupStep;
use holdfast::resources::{Kind, agent_name};
use holdfast_wire::backup_agent::{Failure, Progress, REVISION, State, StoredBackup};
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
    /// Backups fail.
    pub(crate) is_store_down: bool,
    /// Its pod was evicted from a lost Kubernetes node.
    pub(crate) is_stranded: bool,
    /// When the cluster last had a pod.
    nodes_seen_ms: i64,
    is_loaded: bool,
    is_open: bool,
}

fn serve_tasks(state: &mut State, store: &mut BTreeMap<String, StoredBackup>, fails: bool) {
    for task in &state.instructions.tasks {
        state.tasks.entry(task.key()).or_insert_with(|| {
            if !fails {
                store.entry(task.backup.clone()).or_default();
            }
            Progress {
                is_finished: true,
                failure: fails.then(Failure::default),
                ..Progress::default()
            }
        });
    }
    for (id, backup) in store.iter_mut() {
        backup.is_kept = *state.instructions.keep.get(id).unwrap_or(&backup.is_kept);
    }
    store.retain(|id, _| !state.instructions.delete.contains(id));
    state.deleted.clone_from(&state.instructions.delete);
    state.backups = Some(store.clone());
}

impl World {
    /// Creates the RedisBackup if it is missing, and sets or removes one of its annotations.
    pub(crate) fn annotate_backup(&mut self, name: &str, key: &str, value: Option<&str>) {
        let object = json!({"metadata": {"name": name}, "spec": {"cluster": "cache"}});
        let object = serde_json::from_value(object).unwrap();
        let metadata = &mut self.agent.objects.entry(name.to_owned()).or_insert(object).metadata;
        let (all, key) =
            (metadata.annotations.get_or_insert_default(), format!("holdfast.dev/{key}"));
        all.remove(&key);
        all.extend(value.map(|value| (key, value.to_owned())));
    }

    fn without_nodes_ms(&self) -> u64 {
        self.now_ms.abs_diff(self.agent.nodes_seen_ms)
    }

    fn agent_revision(&self) -> Option<&Value> {
        self.spec.get("backup").or(self.spec.get("bootstrap"))?;
        let mut awake = self.cluster();
        awake.hibernate = false;
        let set = self.objects.get(&(Kind::StatefulSet, agent_name(&awake)?))?;
        Some(&set["spec"]["template"]["metadata"]["labels"][LABEL_REVISION])
    }

    pub(super) fn agent_tick(&mut self) {
        if !self.pods.is_empty() {
            self.agent.nodes_seen_ms = self.now_ms;
        }
        let Some(revision) = self.agent_revision().cloned() else {
            let archives = self.spec["backup"]["continuous"] == true;
            if self.agent.process.take().is_some() && archives && self.without_nodes_ms() < 3000 {
                self.violations.push("the agent is stopped before its last upload".to_owned());
            }
            return;
        };
        let Agent { process, store, is_loaded, is_open, status, is_store_down, .. } =
            &mut self.agent;
        let (_, state) = process.get_or_insert((revision, State::default()));
        state.revision = REVISION;
        serve_tasks(state, store, *is_store_down);
        let done = Progress { is_finished: true, ..Progress::default() };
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
                let is_stranded = self.agent.is_stranded;
                let state = (own == desired && !is_stranded).then(|| state.clone());
                AgentFact {
                    uid: "agent".to_owned(),
                    is_outdated: own != desired && !is_stranded,
                    state,
                    is_fresh: !is_stranded,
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
            BackupStep::ReplaceAgent(..) => (agent.process, agent.is_stranded) = (None, false),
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
