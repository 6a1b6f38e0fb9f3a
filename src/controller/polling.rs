//! When to observe again what cannot wake the operator: an agent, and a standby's nodes.

use std::time::Duration;

use holdfast_wire::backup_agent::State;

use crate::api::{BootstrapStage, RedisClusterStatus, StandbyStage};
use crate::conditions::ConditionType;
use crate::observe::Observation;
use crate::plan::Plan;
use crate::plan::backup::has_agent;
use crate::resources::agent_name;
use crate::validate::ValidatedCluster;

pub(super) fn standby_poll(
    cluster: &ValidatedCluster,
    status: &RedisClusterStatus,
    now_ms: i64,
) -> Option<Duration> {
    let standby = status.standby.as_ref()?;
    let has_changed = standby.stage != cluster.standby.stage();
    let is_following = ConditionType::Standby.is_true(&status.conditions);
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
        StandbyStage::Standby if is_following || cluster.standby.followed().is_none() => 3000,
        _ => 1000,
    };
    Some(Duration::from_millis(poll_ms))
}

pub(super) fn agent_poll(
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
    let is_cutting_over = settings.cutover.as_ref().is_some_and(|one| Some(&one.id) != refused);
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
