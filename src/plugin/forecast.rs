//! What a change of the counts would do, worked out from the status; pure.
//!
//! Shares of slots are the planner's own. The time is a guess: it depends on what clients do
//! meanwhile. Not known here: how slots move.

use std::fmt;

use kube::ResourceExt;
use serde::Serialize;

use super::table::bytes;
use crate::api::{RebalancePolicy, RedisCluster, quantity};
use crate::plan::{are_too_uneven, even_shares};

/// What a source gives in a second while clients write, in bytes; see docs/measurements.md.
const BYTES_A_SECOND: u64 = 20 << 20;

/// What would happen.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Forecast {
    cluster: String,
    /// Shards now and then.
    shards: [u16; 2],
    /// Replicas of each primary, now and then.
    replicas_per_shard: [u8; 2],
    pods_to_add: u32,
    pods_to_remove: u32,
    slots_to_move: u32,
    bytes_to_move: u64,
    seconds: u64,
    /// What one should know before.
    notes: Vec<String>,
}

/// Works it out; what is not named stays as it is wished for now.
pub(super) fn forecast(
    cluster: &RedisCluster,
    shards: Option<u16>,
    replicas: Option<u8>,
) -> Forecast {
    let spec = &cluster.spec;
    let then = (shards.unwrap_or(spec.shards), replicas.unwrap_or(spec.replicas_per_shard));
    let status = cluster.status.clone().unwrap_or_default();
    let (mut counts, mut sizes) = (vec![0u16; usize::from(then.0)], Vec::new());
    let mut leaving = 0u32;
    for shard in &status.shard_status {
        let slots = u16::try_from(shard.slot_count).unwrap_or_default();
        let number = usize::try_from(shard.id).unwrap_or(usize::MAX);
        match counts.get_mut(number) {
            Some(count) => *count = slots,
            None => leaving += u32::from(slots),
        }
        sizes.push((number, slots, shard.used_bytes.unsigned_abs()));
    }
    let staying: u32 = counts.iter().map(|count| u32::from(*count)).sum();
    let mut shares = even_shares(u16::try_from(staying + leaving).unwrap_or(u16::MAX), &counts);
    let (wish, pairs) = (&spec.rebalance, counts.iter().copied().zip(shares.iter().copied()));
    if !are_too_uneven(wish.policy, wish.tolerance_percent, pairs) {
        // Who stays gives nothing.
        shares.clone_from(&counts);
    }
    let (mut slots_to_move, mut bytes_to_move, mut sources) = (0u32, 0u64, 0u64);
    for (number, slots, used) in sizes {
        let surplus = slots.saturating_sub(shares.get(number).copied().unwrap_or_default());
        slots_to_move += u32::from(surplus);
        bytes_to_move += used * u64::from(surplus) / u64::from(slots.max(1));
        sources += u64::from(surplus > 0);
    }
    let pods = |(shards, replicas): (u16, u8)| u32::from(shards) * (u32::from(replicas) + 1);
    let now = (spec.shards, spec.replicas_per_shard);
    let at_once = sources.min(u64::from(spec.rebalance.max_concurrent)).max(1);
    let limit = spec.rebalance.bandwidth_per_second.as_ref().map(quantity::text_of);
    let limit = limit.and_then(|limit| quantity::bytes(&limit)).unwrap_or(u64::MAX);
    let pace = BYTES_A_SECOND.min(limit.max(1));
    Forecast {
        cluster: cluster.name_any(),
        shards: [now.0, then.0],
        replicas_per_shard: [now.1, then.1],
        pods_to_add: pods(then).saturating_sub(pods(now)),
        pods_to_remove: pods(now).saturating_sub(pods(then)),
        slots_to_move,
        bytes_to_move,
        seconds: bytes_to_move.div_ceil(pace * at_once),
        notes: notes(cluster, then),
    }
}

fn notes(cluster: &RedisCluster, (shards, replicas): (u16, u8)) -> Vec<String> {
    let spec = &cluster.spec;
    let mut notes = Vec::new();
    let removed = spec.shards.saturating_sub(shards);
    let max_step = spec.scale_in.max_step;
    if max_step > 0 && removed > max_step {
        notes.push(format!(
            "spec.scaleIn.maxStep allows {max_step} shards less at once: it will be refused"
        ));
    }
    if shards != spec.shards && spec.rebalance.bandwidth_per_second.is_some() {
        notes.push("small values take up to twice as long: deleting keeps to the rate".to_owned());
    }
    if shards > spec.shards && spec.rebalance.policy == RebalancePolicy::Manual {
        notes.push("new shards get slots when kubectl holdfast rebalance asks for it".to_owned());
    }
    if shards < 3 {
        notes.push(
            "with fewer than three shards the nodes cannot elect: failovers wait for the operator"
                .to_owned(),
        );
    }
    if replicas == 0 {
        notes.push("without replicas a lost pod takes its shard along".to_owned());
    }
    let named = cluster.status.as_ref().map_or(0, |status| status.shard_status.len());
    if named < usize::from(spec.shards) {
        notes.push(format!(
            "the status names {named} of {} shards: slots and bytes are too low",
            spec.shards
        ));
    }
    if cluster.status.as_ref().is_none_or(|status| status.phase != "Ready") {
        notes.push("the cluster is not Ready now: slots move when it is whole".to_owned());
    }
    notes
}

impl fmt::Display for Forecast {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [now, then] = self.shards;
        let [replicas, replicas_then] = self.replicas_per_shard;
        writeln!(
            f,
            "{}: {now} -> {then} shards, {replicas} -> {replicas_then} replicas each",
            self.cluster
        )?;
        writeln!(f, "  pods    {} more, {} less", self.pods_to_add, self.pods_to_remove)?;
        let time = match self.seconds {
            0 => "at once".to_owned(),
            seconds @ 1..=119 => format!("some {seconds} s"),
            seconds => format!("some {} minutes", seconds.div_ceil(60)),
        };
        let (slots, size) = (self.slots_to_move, bytes(self.bytes_to_move));
        writeln!(f, "  slots   {slots} move, {size}, {time}; clients go on meanwhile")?;
        self.notes.iter().try_for_each(|note| writeln!(f, "  note    {note}"))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn three_shards() -> RedisCluster {
        let shard = |id: i32, slots: i32| json!({"id": id, "slotCount": slots, "usedBytes": i64::from(slots) << 20});
        serde_json::from_value(json!({
            "apiVersion": "holdfast.dev/v1alpha1", "kind": "RedisCluster",
            "metadata": {"name": "cache"},
            "spec": {"shards": 3, "scaleIn": {"maxStep": 1}},
            "status": {"phase": "Ready",
                "shardStatus": [shard(0, 5462), shard(1, 5461), shard(2, 5461)]},
        }))
        .unwrap()
    }

    #[test]
    fn more_shards_take_an_even_part_from_each() {
        let forecast = forecast(&three_shards(), Some(4), None);
        assert_eq!((forecast.slots_to_move, forecast.bytes_to_move), (4096, 4096 << 20));
        assert_eq!((forecast.pods_to_add, forecast.pods_to_remove), (2, 0));
        assert!(forecast.notes.is_empty(), "{:?}", forecast.notes);
    }

    #[test]
    fn slots_that_move_only_when_asked_stay_unless_their_shard_goes() {
        let mut cluster = three_shards();
        cluster.spec.rebalance.policy = RebalancePolicy::Manual;
        let more = forecast(&cluster, Some(4), None);
        assert_eq!((more.slots_to_move, more.notes.len()), (0, 1), "{:?}", more.notes);
        assert_eq!(forecast(&cluster, Some(2), None).slots_to_move, 5461);
    }

    #[test]
    fn fewer_shards_move_all_that_the_last_ones_have() {
        let forecast = forecast(&three_shards(), Some(1), Some(0));
        assert_eq!((forecast.slots_to_move, forecast.pods_to_remove), (10922, 5));
        assert_eq!(forecast.notes.len(), 3, "{:?}", forecast.notes);
    }

    #[test]
    fn nothing_moves_when_nothing_changes() {
        let forecast = forecast(&three_shards(), None, None);
        assert_eq!((forecast.slots_to_move, forecast.seconds), (0, 0));
        assert!(forecast.to_string().contains("0 move, 0 B, at once"));
    }
}
