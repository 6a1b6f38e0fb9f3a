//! Decides from two objects whether a switchover may stop the writers. Pure.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::ResourceExt;

use crate::api::{Mode, RedisCluster, StandbyStatus, ms_of};
use crate::conditions::ConditionType;
use crate::report::standby_needs_user;
use crate::validate::StandbySettings;

/// The writers would wait this long for a standby of a live source.
const LAG_SECONDS_MAX: i64 = 5;

/// How much older than its lag a status may be, by this computer's clock.
const STATUS_AGE_MS_MAX: i64 = 40_000;

/// Annotation of a demoted cluster with the ID of the standby that its token is meant for.
pub(super) const ANNOTATION_SUCCESSOR: &str = "holdfast.dev/successor";

pub(super) fn standby_of(cluster: &RedisCluster) -> StandbyStatus {
    StandbySettings::of(cluster).recorded.unwrap_or_default()
}

/// The status describes the latest spec.
pub(super) fn is_current(cluster: &RedisCluster) -> bool {
    cluster.status.as_ref().map(|status| status.observed_generation) == cluster.metadata.generation
}

fn condition(cluster: &RedisCluster, kind: ConditionType) -> Option<&Condition> {
    kind.find(&cluster.status.as_ref()?.conditions)
}

pub(super) fn is_following(cluster: &RedisCluster) -> bool {
    condition(cluster, ConditionType::Standby).is_some_and(|condition| condition.status == "True")
}

/// Whether a change of roles needs the user, and what it waits for.
pub(super) fn progress(cluster: &RedisCluster) -> (bool, String) {
    if let Err(why) = is_active(cluster) {
        return (true, why);
    }
    let status = standby_of(cluster);
    let reason =
        condition(cluster, ConditionType::Standby).map_or("", |condition| &condition.reason);
    (standby_needs_user(reason, &status), status.message)
}

/// The error says why the operator would not change the cluster's role.
fn is_active(cluster: &RedisCluster) -> Result<(), String> {
    let name = cluster.name_any();
    let invalid =
        condition(cluster, ConditionType::Ready).filter(|ready| ready.reason == "InvalidSpec");
    if cluster.spec.paused {
        Err(format!("{name} is paused; run kubectl holdfast resume {name}"))
    } else if cluster.spec.hibernate {
        Err(format!("{name} is hibernated; run kubectl holdfast wake {name}"))
    } else if let Some(ready) = invalid.filter(|_| is_current(cluster)) {
        Err(format!("the spec of {name} is invalid: {}", ready.message))
    } else {
        Ok(())
    }
}

/// Clients would take a standby that never had a copy for their data.
pub(super) fn can_force(cluster: &RedisCluster) -> Result<(), String> {
    let (name, status) = (cluster.name_any(), standby_of(cluster));
    if status.has_first_term() && status.first_copy_time.is_none() && status.incomplete_slots > 0 {
        return Err(format!(
            "{name} has never had a complete copy: {} slots lack keys. To open it anyway, set \
             spec.standby.enabled to false and spec.standby.forcePromotion to true",
            status.incomplete_slots
        ));
    }
    is_active(cluster)
}

/// The error says why `standby` would not take over from `primary` within seconds.
pub(super) fn can_switch_over(
    standby: &RedisCluster,
    primary: &RedisCluster,
    now_ms: i64,
) -> Result<(), String> {
    let (name, from) = (standby.name_any(), primary.name_any());
    if standby.uid() == primary.uid() {
        return Err(format!(
            "name the primary of {name} with --from, --from-context or --from-namespace. If that \
             is lost, or to undo a demotion, use --force"
        ));
    }
    is_active(standby).and(is_active(primary))?;
    let (ours, theirs) = (standby_of(standby), standby_of(primary));
    let status = primary.status.clone().unwrap_or_default();
    match &ours.source_cluster {
        Some(id) if *id == status.cluster_id => {}
        Some(id) => {
            return Err(format!(
                "{name} follows the cluster with the ID {id}, and {from} has the ID {}; correct \
                 --from, --from-context or --from-namespace",
                status.cluster_id
            ));
        }
        None => {
            let why = &ours.message;
            return Err(format!(
                "{name} does not follow {from} yet ({why}); try again when it does"
            ));
        }
    }
    if theirs.is_read_only() && (theirs.has_first_term() || theirs.complete_until.is_some()) {
        return Err(format!("{from} is itself a standby; promote it first"));
    }
    // Its writers are waiting already.
    if primary.spec.standby.as_ref().is_some_and(|spec| spec.enabled) && theirs.is_read_only() {
        let own = standby.status.as_ref().map(|status| &status.cluster_id);
        return match primary.annotations().get(ANNOTATION_SUCCESSOR).filter(|id| Some(*id) != own) {
            Some(id) => Err(format!(
                "{from} was demoted for the cluster with the ID {id}, which may accept writes. If \
                 it does not and never will, remove the annotation {ANNOTATION_SUCCESSOR} of {from}"
            )),
            None => Ok(()),
        };
    }
    if let Some(late) = [standby, primary].into_iter().find(|cluster| !is_current(cluster)) {
        let late = late.name_any();
        return Err(format!("the operator has not processed the latest spec of {late}; try again"));
    }
    if status.ready_nodes < status.nodes {
        return Err(format!(
            "only {} nodes of {from} are ready, and a silent one would hold back the token; try \
             again when it has healed",
            status.nodes_ready
        ));
    }
    is_close_enough(standby, now_ms)?;
    if lacks_archive(standby, primary) {
        return Err(format!(
            "{name} follows the archive, and that is behind; see the condition \
             ContinuousArchiving of {from}"
        ));
    }
    can_replace(standby, primary)
}

/// Whether `follower` follows only the archive of `source`, and that is not current.
fn lacks_archive(follower: &RedisCluster, source: &RedisCluster) -> bool {
    let spec = follower.spec.standby.as_ref();
    spec.is_some_and(|spec| spec.source.is_none() && spec.archive.is_some())
        && condition(source, ConditionType::ContinuousArchiving)
            .is_none_or(|it| it.status != "True")
}

/// The error says why `standby` would not serve as `primary` does, or could not be followed by it.
fn can_replace(standby: &RedisCluster, primary: &RedisCluster) -> Result<(), String> {
    let (name, from) = (standby.name_any(), primary.name_any());
    if let Some(outage) =
        condition(standby, ConditionType::Available).filter(|it| it.status != "True")
    {
        return Err(format!("{name} could not accept writes: {}", outage.message));
    }
    if let Some(risk) = standby_of(standby).promotion_risk {
        return Err(format!(
            "on {name}, {risk}; give it more memory or shards, or wait until it has healed"
        ));
    }
    let follows = primary.spec.standby.as_ref().is_some_and(|spec| spec.has_source());
    let is_standalone = |cluster: &RedisCluster| cluster.spec.mode == Mode::Standalone;
    if follows && is_standalone(standby) && !is_standalone(primary) {
        return Err(format!(
            "{from} could not follow afterwards, because only {name} is in standalone mode; give \
             both the same spec.mode, or remove the source and the archive of {from}"
        ));
    }
    if lacks_archive(primary, standby) {
        return Err(format!(
            "{from} could not follow afterwards, because {name} has no current archive; set its \
             spec.backup.continuous, and see its condition ContinuousArchiving"
        ));
    }
    Ok(())
}

fn is_close_enough(standby: &RedisCluster, now_ms: i64) -> Result<(), String> {
    let (name, settings, status) =
        (standby.name_any(), StandbySettings::of(standby), standby_of(standby));
    if settings.delay_ms() != Some(0) {
        return Err(format!(
            "the writers would wait for the whole delay of {name}; remove \
             spec.standby.archive.delay, and try again when it has caught up"
        ));
    }
    if !is_following(standby) {
        return Err(format!("{name} is not following its source: {}", status.message));
    }
    let is_live = settings.spec.as_ref().is_some_and(|spec| spec.source.is_some());
    let lag = status.lag_seconds.unwrap_or(0);
    if is_live && lag > LAG_SECONDS_MAX {
        return Err(format!(
            "{name} is {lag} s behind; try again when that is at most {LAG_SECONDS_MAX} s"
        ));
    }
    let until = status.complete_until.unwrap_or_default();
    if ms_of(&until).is_none_or(|until_ms| now_ms - until_ms > lag * 1000 + STATUS_AGE_MS_MAX) {
        return Err(format!(
            "the status of {name} has not moved since {until}; check that its operator runs, and \
             that this computer's clock is right"
        ));
    }
    Ok(())
}
