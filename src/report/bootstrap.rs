//! `status.bootstrap` and the condition `Bootstrapped`. `plan/bootstrap.rs` decides the stage.

use holdfast_wire::backup_agent::State;

use super::backup::{LASTING, failed};
use super::conditions::{Facts, Judgement, no, yes};
use crate::api::{BackupPhase, BootstrapStage, BootstrapStatus, RequestResult, TransferProgress};
use crate::facts::Observed;
use crate::plan::Plan;
use crate::plan::bootstrap::{has_keys, what_delays_opening};
use crate::validate::ValidatedCluster;

const EDIT_IGNORED: &str = "spec.bootstrap was edited after its data was loaded, which has no \
    effect: the cluster keeps its data. Undo the edit or remove spec.bootstrap. To load other \
    data, create another RedisCluster";

fn data_present(name: &str) -> String {
    format!(
        "the volumes already have data, which is never overwritten. To serve it, remove \
         spec.bootstrap. To restore in place, or if the data is from a restore or an import that \
         did not complete, delete the cluster and its volume claims (kubectl delete pvc -l \
         holdfast.dev/cluster={name}) and create it again. That destroys the data; to keep it too, \
         restore under another name"
    )
}

/// The stage and the `Bootstrapped` condition. `difference` is why the nodes are not ready.
pub(super) fn judge(
    cluster: &ValidatedCluster,
    observed: &Observed,
    plan: &Plan,
    difference: Option<&String>,
) -> (BootstrapStage, Judgement) {
    use BootstrapStage::{Completed, Loading, Opening, Pending};
    let (recorded, facts) = (cluster.backups.stage, &observed.backups);
    let stage = plan.bootstrap.unwrap_or(recorded);
    let opening = || no("Opening", "the data is loaded; admitting clients");
    let judgement = match (stage, facts.state()) {
        _ if recorded == Completed && cluster.backups.is_edited_late => {
            yes("EditIgnored", EDIT_IGNORED)
        }
        (Completed, _) => yes("Completed", "the data is loaded, and clients are admitted"),
        (Opening, _) if recorded == Loading => opening(),
        (Opening, Some(state)) => state.failures.values().next().map_or(opening(), failed),
        (Pending, _) if has_keys(observed) => (false, "DataPresent", data_present(&cluster.name)),
        (_, None) => missing_origin(cluster, observed).unwrap_or((
            false,
            "AgentUnavailable",
            facts.silence(),
        )),
        (Pending, Some(_)) => no("Starting", difference.map_or("writing the Secrets", |it| it)),
        (Loading, _) if recorded == Pending => no("Loading", "starting"),
        (Loading, Some(state)) => match &state.load.failure {
            Some(failure) => failed(failure),
            None if state.load.is_finished => no(
                "Loading",
                what_delays_opening(cluster, observed, plan).unwrap_or(&state.load.step),
            ),
            None if state.lag.is_some() => {
                let name = &cluster.name;
                (
                    false,
                    "Following",
                    format!("following the source; finish with kubectl holdfast cutover {name}"),
                )
            }
            None if state.load.step.is_empty() => no("Loading", "checking the source"),
            None => (false, "Loading", state.load.step.clone()),
        },
    };
    (stage, judgement)
}

/// The answers to the last requests for a cutover and for a new copy.
fn answers(state: &State) -> [Option<RequestResult>; 2] {
    let refused = |(request, message)| RequestResult { request, succeeded: false, message };
    let cutover = state.refused_cutover.clone();
    let message = "the import may give up its copy".to_owned();
    let taken = |request| RequestResult { request, succeeded: true, message };
    [cutover.map(refused), state.instructions.recopy.clone().map(taken)]
}

fn missing_origin(cluster: &ValidatedCluster, observed: &Observed) -> Option<Judgement> {
    let recovery = cluster.backups.bootstrap.as_ref()?.recovery.as_ref()?;
    let name = recovery.backup.as_ref().filter(|_| recovery.source.is_none())?;
    let why = match observed.backups.origin.as_ref().map(|backup| backup.phase()) {
        Some(BackupPhase::Completed) => return None,
        Some(phase) => format!("is {phase:?}, not Completed"),
        None => "is not in this namespace; correct the name, or set source".to_owned(),
    };
    Some((
        false,
        "BackupNotFound",
        format!("spec.bootstrap.recovery.backup: RedisBackup {name} {why}"),
    ))
}

impl Facts<'_, '_> {
    pub(super) fn is_closed(&self) -> bool {
        self.bootstrap.0 != BootstrapStage::Completed
    }

    /// The message of a failure that needs the user, of a bootstrap or of a standby.
    pub(super) fn bootstrap_blocker(&self) -> Option<String> {
        let (_, reason, message) = &self.bootstrap.1;
        let own = (LASTING.contains(reason) || *reason == "DataPresent").then(|| message.clone());
        own.or_else(|| self.standby.as_ref()?.blocker())
    }

    pub(super) fn bootstrap_phase(&self) -> Option<&'static str> {
        match self.bootstrap.0 {
            _ if self.bootstrap_blocker().is_some() => Some("Blocked"),
            BootstrapStage::Pending | BootstrapStage::Completed => None,
            _ if self.cluster.backups.bootstrap.as_ref()?.import.is_some() => Some("Importing"),
            _ => Some("Restoring"),
        }
    }

    pub(super) fn bootstrap_status(
        &self,
        standing: Option<&BootstrapStatus>,
    ) -> Option<BootstrapStatus> {
        self.cluster.backups.bootstrap.as_ref()?;
        let (stage, (_, reason, message)) = self.bootstrap.clone();
        let mut status = BootstrapStatus { stage, message, ..BootstrapStatus::default() };
        match (standing, self.observed.backups.state()) {
            (Some(old), _) if old.stage.min(stage) >= BootstrapStage::Opening => {
                status = BootstrapStatus { stage, ..old.clone() }
            }
            (_, Some(state)) if stage == BootstrapStage::Opening => {
                (status.message, status.keys) = (state.load.step.clone(), Some(state.loaded_keys));
            }
            (_, Some(state)) => {
                status.progress = TransferProgress::of(&state.load).filter(|_| reason == "Loading");
                status.lag.clone_from(&state.lag);
                [status.cutover, status.reimport] = answers(state);
            }
            _ => {}
        }
        if stage >= BootstrapStage::Opening {
            status.spec_hash.get_or_insert_with(|| self.cluster.backups.bootstrap_hash());
        }
        Some(status)
    }
}
