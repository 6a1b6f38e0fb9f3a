//! Restores a random second or backup that status offers, and compares it with the history.

use std::collections::BTreeSet;
use std::ops::Range;

use serde_json::{Value, json};

use super::{Check, Verdict, content, eventually, recovery, search, writes};
use crate::client::Client;
use crate::cluster::{Cluster, items, time_ms};
use crate::guarantee::Guarantee;
use crate::platform::Platform;
use crate::random::Random;
use crate::workload::{Kind, Outcome, Workload};
use crate::{access, log, time};

/// What to restore.
#[derive(Clone)]
pub(crate) struct Target {
    recovery: Value,
    /// It has the writes that were acknowledged before this period, and none sent after it.
    time_ms: Range<i64>,
}

/// A second that follows a step or ends a window, and any other second or a backup, as far as
/// they exist. The writes were made in `history_ms`.
pub(crate) fn choose(
    cluster: &Cluster<'_>,
    history_ms: Range<i64>,
    steps_ms: &[i64],
    random: &mut Random,
) -> Verdict<Vec<Target>> {
    let is_continuous = cluster.object()["spec"]["backup"]["continuous"] == true;
    let [mut targets, critical] =
        if is_continuous { seconds(cluster, history_ms, steps_ms)? } else { Default::default() };
    let backups = cluster.platform.get("redisbackups", "");
    let backups: Vec<_> = items(&backups["items"]).iter().filter_map(backup).collect();
    if targets.is_empty() || backups.len() > 1 && random.percent(40) {
        targets = backups;
    }
    Ok([critical, targets].iter().filter(|it| !it.is_empty()).map(|it| random.pick(it)).collect())
}

/// Any second of `history_ms` that the archive has.
pub(crate) fn choose_time(
    cluster: &Cluster<'_>,
    history_ms: Range<i64>,
    random: &mut Random,
) -> Verdict<Target> {
    Ok(random.pick(&seconds(cluster, history_ms, &[])?[0]))
}

/// All seconds of the windows, and those that follow a step or end a window.
fn seconds(
    cluster: &Cluster<'_>,
    history_ms: Range<i64>,
    steps_ms: &[i64],
) -> Verdict<[Vec<Target>; 2]> {
    let (mut targets, mut critical) = (Vec::new(), Vec::new());
    let source = &cluster.object()["spec"]["backup"]["destination"];
    let status = eventually(|| {
        let status = cluster.object()["status"]["backup"].take();
        let is_complete = time_ms(&status["archivedUntil"]) >= Some(history_ms.end);
        Check::Restore.require(is_complete, || format!("the archive ends early: {status}"))?;
        Ok(status)
    })?;
    log(format!("windows: {}", status["windows"]));
    for window in items(&status["windows"]) {
        let (from, to) = (time_ms(&window["from"]).unwrap(), time_ms(&window["to"]).unwrap());
        let end = to.min(from.max(history_ms.end + 1000));
        for second in (from..=end).step_by(1000).filter(|it| *it > history_ms.start) {
            let at = jiff::Timestamp::from_millisecond(second).unwrap().to_string();
            let recovery = json!({"source": source, "targetTime": at});
            targets.push(Target { recovery, time_ms: second..second });
            let follows_step = steps_ms.iter().any(|step| (0..3000).contains(&(second - step)));
            if follows_step || [from, to].contains(&second) {
                critical.extend(targets.last().cloned());
            }
        }
    }
    Check::Restore.require(!targets.is_empty(), || format!("no window: {status}"))?;
    Ok([targets, critical])
}

fn backup(object: &Value) -> Option<Target> {
    let (metadata, status) = (&object["metadata"], &object["status"]);
    let time_ms = time_ms(&metadata["creationTimestamp"])?..time_ms(&status["completedAt"])? + 1000;
    let recovery = json!({"backup": metadata["name"]});
    (status["phase"] == "Completed").then_some(Target { recovery, time_ms })
}

/// `unindexed_ms` are the periods in which the search index was lost with its shards.
pub(crate) fn check(
    platform: &Platform,
    name: &'static str,
    target: &Target,
    (workloads, unindexed_ms): (&[Workload], &[Range<i64>]),
    random: &mut Random,
) -> Verdict {
    let (mode, shards) = random.pick(&[("Standalone", 1), ("Cluster", 1), ("Cluster", 2)]);
    let mut spec = json!({
        "mode": mode, "shards": shards, "replicasPerShard": 0,
        "auth": {"defaultUser": {"secretRef": {"name": "first"}}},
        "config": {"maxmemory-policy": "noeviction", "io-threads": 1},
        "bootstrap": {"recovery": target.recovery},
    });
    if workloads.iter().any(|it| it.access.database != 0) {
        spec["databases"] = json!(access::DATABASES);
    }
    log(format!("restore {spec}"));
    let cluster = Cluster::create(platform, name, &spec);
    let verdict = recovery::wait(&cluster, &spec, Guarantee::COMPLETE)
        .and_then(|_| workloads.iter().try_for_each(|it| compare(&cluster, it, &target.time_ms)))
        .and_then(|()| {
            let Range { start, end } = target.time_ms;
            let may_lack = unindexed_ms.iter().any(|it| it.start <= end && start <= it.end);
            if !search::exists(&mut Client::new(&cluster, 0))? {
                return Check::Restore.require(may_lack, || "the index is missing".to_owned());
            }
            workloads.iter().try_for_each(|it| search::check(&cluster, it))
        });
    verdict.map_err(|violation| Check::Restore.violation(violation.message))
}

fn compare(cluster: &Cluster<'_>, workload: &Workload, time_ms: &Range<i64>) -> Verdict {
    let (content, history) = (content::read(cluster, workload)?, workload.history.lock().unwrap());
    writes::check_log(&history, &content.log)?;
    let (kind, present) = (workload.kind, content.log.iter().collect::<BTreeSet<_>>());
    for (id, write) in history.writes.iter().enumerate() {
        let is_due = write.outcome == Outcome::Acknowledged && write.time_ms.end < time_ms.start;
        let (is_right, problem) = if present.contains(&id) {
            (write.time_ms.start <= time_ms.end, "has the later")
        } else {
            (!is_due || kind == Kind::PopQueue, "lacks")
        };
        Check::Restore.require(is_right, || {
            let (at, sent) = (time(time_ms.start), time(write.time_ms.start));
            format!("{kind:?} as of {at} {problem} write {id} of {sent}")
        })?;
    }
    Ok(())
}
