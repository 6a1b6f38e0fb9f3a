//! The conditions `Rebalancing` and `Draining`.

use super::conditions::{Facts, Judgement, no};
use crate::plan::{Step, WaitingFor};

impl Facts<'_, '_> {
    /// Whether slots are migrating out of shards being removed (`away`), or among the others.
    pub(super) fn moving(&self, away: bool) -> Judgement {
        let goes = |shard: u16| shard >= self.cluster.shards;
        let planned = self.plan.steps.iter().any(|step| match step {
            Step::MigrateSlots { source, .. } => {
                let source = self.topology.members.get(&source.node_id);
                source.is_some_and(|member| goes(member.pod.shard) == away)
            }
            _ => false,
        });
        let running = self.topology.members.values().any(|member| {
            let gives =
                member.state.migrations.iter().any(|job| job.outgoing && job.state == "running");
            gives && goes(member.pod.shard) == away
        });
        let is_draining = self.observed.stateful_sets.iter().any(|set| goes(set.shard));
        let is_between_rounds = !is_draining && self.waiting(&[WaitingFor::SlotSizes]).is_some();
        let remains = if away { is_draining } else { is_between_rounds };
        match (planned || running || remains, away) {
            (true, true) => {
                (true, "ShardsGoing", "shards are being drained and removed".to_owned())
            }
            (true, false) => (true, "SlotsMoving", "slots are being rebalanced".to_owned()),
            (false, true) => no("NoShardGoes", "no shard is being removed"),
            (false, false) => no("SlotsAtRest", "no slots are being rebalanced"),
        }
    }
}
