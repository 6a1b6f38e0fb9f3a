//! Runs one task per cluster, and decides when it reconciles.
//!
//! A change in Kubernetes wakes the task at once. Otherwise the interval is:
//!
//! ```text
//!   just changed      200 ms
//!   no change for t   t / 8, at most 5 s     while steps fail or the plan is waiting
//!   converged         15 s                   one request per node, none to the API server
//! ```
//!
//! A plan that recurs is not a change. Steps that are repeated without effect back off, even if two
//! plans alternate, and events then trigger at most one reconcile per second.
//!
//! A reconcile that is due waits for its turn (`clusters/turns.rs`).

mod offload;
mod turns;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures::FutureExt;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

use crate::act::PublishState;
use crate::api::RedisCluster;
use crate::conditions::ConditionType;
use crate::controller::deleted;
use crate::controller::fleet_update::SharedFleet;
use crate::controller::reconcile::{ReconcileError, Reconciled, reconcile_once};
use crate::observe::{ClusterHistory, is_urgent};
use crate::plan::Plan;
use crate::report::standby_needs_user;
use crate::resources::CertificatePolicy;
use crate::runtime::cache::{ClusterKey, FirstLists};
use crate::runtime::metrics::{ClusterLabels, ConditionLabels};
use crate::runtime::{OperatorContext, now_ms};
use crate::validate::{StandbySettings, fnv64};
use turns::Turns;

/// Time to the next reconcile while something has just changed.
const SOON: Duration = Duration::from_millis(200);

/// Longest time to the next reconcile while something is not as desired.
const LATER: Duration = Duration::from_secs(5);

/// Time to the next reconcile of a converged cluster. Keep it well below 30 s: each one renews the
/// backup agent's mandate to delete, which lasts 60 s.
const AT_REST: Duration = Duration::from_secs(15);

/// Shortest time between the starts of two reconciles, so that a burst of events becomes one
/// reconcile.
const INTERVAL_MIN: Duration = Duration::from_millis(20);

/// The upper bound of that interval while steps are repeated without effect.
const INTERVAL_MIN_WITHOUT_PROGRESS: Duration = Duration::from_secs(1);

/// How many recent plans are remembered, to detect one that recurs.
const RECENT: usize = 4;

/// Runs a task for each cluster that is woken. Never returns by itself.
///
/// Each task waits only for its own namespace's lists: another may be deleted or forbidden.
pub(super) async fn reconcile_all(
    ctx: &Arc<OperatorContext>,
    certificates: &CertificatePolicy,
    fleet: &SharedFleet,
    lists: &[FirstLists],
    mut woken: mpsc::UnboundedReceiver<ClusterKey>,
) {
    let mut bells: BTreeMap<ClusterKey, Arc<Notify>> = BTreeMap::new();
    let (mut tasks, turns) = (JoinSet::new(), Arc::new(Turns::new()));
    let shared = ClusterHistory::default();
    loop {
        tokio::select! {
            key = woken.recv() => {
                let Some(key) = key else { return };
                if let Some(bell) = bells.get(&key) {
                    bell.notify_one();
                } else if ctx.shelves.clusters.get(&key, &key.name).is_some()
                    && let Some(lists) = lists.iter().find(|lists| lists.cover(&key))
                {
                    let bell = Arc::new(Notify::new());
                    bells.insert(key.clone(), Arc::clone(&bell));
                    let (ctx, turns) = (Arc::clone(ctx), Arc::clone(&turns));
                    let history = shared.for_another_cluster();
                    let (policy, fleet) = (certificates.clone(), fleet.clone());
                    let kept = reconcile_loop(ctx, policy, fleet, key, history, bell, turns);
                    tasks.spawn(lists.clone().complete().then(|()| kept));
                }
            }
            Some(ended) = tasks.join_next() => match ended {
                Ok(key) => {
                    bells.remove(&key);
                    // It may have been recreated while its task was ending.
                    if ctx.shelves.clusters.get(&key, &key.name).is_some() {
                        let _ = ctx.wake.send(key);
                    }
                }
                Err(e) => {
                    tracing::error!(error = %e, "A cluster's reconcile task ended; restarting it.");
                    return;
                }
            },
        }
    }
}

/// Reconciles one cluster repeatedly, until its RedisCluster is gone.
async fn reconcile_loop(
    ctx: Arc<OperatorContext>,
    certificates: CertificatePolicy,
    fleet: SharedFleet,
    key: ClusterKey,
    mut history: ClusterHistory,
    bell: Arc<Notify>,
    turns: Arc<Turns>,
) -> ClusterKey {
    let (mut published, mut backoff) = (PublishState::default(), Backoff::default());
    let (mut is_at_rest, mut writers_wait, mut uid) = (false, false, None);
    loop {
        deleted::release_nodes(&ctx, &key, &mut uid).await;
        let triage = || async { writers_wait || is_urgent(&ctx, &key, &history).await };
        let turn = turns.take(&bell, is_at_rest, triage).await;
        // This reconcile covers all events so far.
        bell.notified().now_or_never();
        let started = Instant::now();
        let pass = reconcile_once(&ctx, &certificates, &fleet, &key, &mut history, &mut published);
        let result = turn.run(offload::if_large(ctx.shelves.pods.count(&key), pass)).await;
        count(&ctx, &key, &result, started.elapsed());
        let wait = match result {
            Ok(None) => break,
            Ok(Some(pass)) => {
                let wait =
                    backoff.after(&pass, history.is_settling() || published.pending, started);
                wait.min(pass.agent_poll.unwrap_or(wait))
            }
            Err(e) => {
                tracing::warn!(
                    namespace = key.namespace, cluster = key.name, error = %e,
                    "Reconcile failed."
                );
                backoff.after_error(started)
            }
        };
        sleep_until(started + backoff.min_interval()).await;
        let is_woken = timeout(wait, bell.notified()).await.is_ok();
        is_at_rest = !is_woken && backoff.recent.is_empty();
        // Only a cutover or a promotion polls this often.
        writers_wait = wait < SOON;
    }
    deleted::release_nodes(&ctx, &key, &mut uid).await;
    forget(&ctx, &key);
    key
}

/// Decides how soon to reconcile again.
#[derive(Default)]
struct Backoff {
    /// Hashes of plans; a plan itself has whole manifests.
    recent: VecDeque<u64>,
    unchanged_since: Option<Instant>,
    errors_since: Option<Instant>,
    min_interval: Duration,
}

impl Backoff {
    /// Time to the next reconcile, if nothing wakes the cluster before.
    fn after(&mut self, pass: &Reconciled, soon: bool, now: Instant) -> Duration {
        self.errors_since = None;
        let plan = &pass.plan;
        if *plan == Plan::default() && !pass.is_under_way {
            // After convergence every plan counts as new, even one that was seen before.
            *self = Self::default();
            return if soon { SOON } else { AT_REST };
        }
        let hash = fnv64(format!("{plan:?}").as_bytes());
        if !self.recent.contains(&hash) {
            self.recent.push_back(hash);
            if self.recent.len() > RECENT {
                self.recent.pop_front();
            }
            self.unchanged_since = Some(now);
        }
        let unchanged = self.unchanged_since.map_or(Duration::ZERO, |since| now - since);
        let in_vain = if plan.steps.is_empty() { Duration::ZERO } else { unchanged / 32 };
        self.min_interval = in_vain.clamp(INTERVAL_MIN, INTERVAL_MIN_WITHOUT_PROGRESS);
        (unchanged / 8).clamp(SOON, LATER)
    }

    /// Shortest time between the starts of two reconciles, whatever wakes the cluster.
    fn min_interval(&self) -> Duration {
        self.min_interval.max(INTERVAL_MIN)
    }

    fn after_error(&mut self, now: Instant) -> Duration {
        let since = *self.errors_since.get_or_insert(now);
        ((now - since) / 2).clamp(SOON, LATER)
    }
}

fn labels(key: &ClusterKey) -> ClusterLabels {
    ClusterLabels { namespace: key.namespace.clone(), name: key.name.clone() }
}

fn count(
    ctx: &OperatorContext,
    key: &ClusterKey,
    result: &Result<Option<Reconciled>, ReconcileError>,
    took: Duration,
) {
    let (metrics, cluster) = (&ctx.metrics, labels(key));
    metrics.reconciles.get_or_create(&cluster).inc();
    metrics.reconcile_seconds.observe(took.as_secs_f64());
    match result {
        Err(_) => {
            metrics.reconcile_errors.get_or_create(&cluster).inc();
        }
        Ok(None) => {}
        Ok(Some(pass)) => {
            metrics.silent_nodes.get_or_create(&cluster).set(pass.silent_nodes);
            metrics.last_success.get_or_create(&cluster).set(now_ms() as f64 / 1000.0);
        }
    }
    let Some(object) = ctx.shelves.clusters.get(key, &key.name) else { return };
    let Some(status) = object.status.as_ref().filter(|s| s.observed_generation >= 0) else {
        return;
    };
    metrics.slots_assigned.get_or_create(&cluster).set(i64::from(status.slots.assigned));
    for (family, incidents) in
        [(&metrics.data_losses, &status.data_losses), (&metrics.oom_kills, &status.oom_kills)]
    {
        // The status holds the count, so that it outlasts this process.
        let total = incidents.as_ref().map_or(0, |incidents| incidents.total.unsigned_abs());
        family.get_or_create(&cluster).inner().store(total, Relaxed);
    }
    let seconds = |time: &String| Some(crate::api::ms_of(time)? / 1000);
    let backup = status.backup.as_ref();
    for (family, value) in [
        (
            &metrics.certificate_expiry,
            status.certificate.as_ref().and_then(|held| seconds(&held.not_after)),
        ),
        (
            &metrics.last_backup,
            backup.map(|one| one.last_backup_time.as_ref().and_then(seconds).unwrap_or(0)),
        ),
        (
            &metrics.scheduled_backup,
            backup.and_then(|one| seconds(one.last_schedule_time.as_ref()?)),
        ),
        (&metrics.archive_lag, backup.and_then(|one| one.archive_lag_seconds)),
    ] {
        match value {
            Some(value) => _ = family.get_or_create(&cluster).set(value as f64),
            None => _ = family.remove(&cluster),
        }
    }
    count_standby(ctx, &cluster, &object);
    metrics.set_fleet_update(&cluster, status.fleet_update.as_ref().map(|update| update.state));
    // An alert must end when its feature is turned off.
    for kind in ConditionType::ALL.map(ConditionType::as_str) {
        if status.conditions.iter().all(|condition| condition.type_ != kind) {
            metrics.conditions.remove(&condition_labels(key, kind));
        }
    }
    for condition in &status.conditions {
        let value = match condition.status.as_str() {
            "True" => 1,
            "False" => 0,
            _ => -1,
        };
        metrics.conditions.get_or_create(&condition_labels(key, &condition.type_)).set(value);
    }
}

fn count_standby(ctx: &OperatorContext, cluster: &ClusterLabels, object: &RedisCluster) {
    let (metrics, settings) = (&ctx.metrics, StandbySettings::of(object));
    let condition =
        object.status.as_ref().and_then(|it| ConditionType::Standby.find(&it.conditions));
    let reason = condition.map_or("", |one| &one.reason);
    let status = settings.recorded.as_ref();
    let lag = status.and_then(|status| status.lag_seconds);
    let lag = lag.filter(|_| settings.followed().is_some() && !object.spec.hibernate);
    for (family, value) in [
        (&metrics.standby, status.map(|status| status.is_read_only().into())),
        (&metrics.standby_blocked, status.map(|status| standby_needs_user(reason, status).into())),
        (&metrics.standby_first_copy, status.map(|_| settings.lacks_first_copy().into())),
        (&metrics.source_lag, lag),
        (&metrics.source_lag_limit, lag.map(|_| settings.lag_ms_max() / 1000)),
    ] {
        match value {
            Some(value) => _ = family.get_or_create(cluster).set(value),
            None => _ = family.remove(cluster),
        }
    }
}

fn condition_labels(key: &ClusterKey, condition: &str) -> ConditionLabels {
    ConditionLabels {
        namespace: key.namespace.clone(),
        name: key.name.clone(),
        condition: condition.to_owned(),
    }
}

fn forget(ctx: &OperatorContext, key: &ClusterKey) {
    ctx.metrics.forget(&labels(key));
    ctx.shelves.take_ended(key);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::{Step, Waiting, WaitingFor};

    fn waiting(message: &str) -> Reconciled {
        let waiting = Waiting {
            reason: WaitingFor::Sync,
            about: "cache-0-1".into(),
            message: message.into(),
        };
        Reconciled {
            plan: Plan { waiting_on: vec![waiting], ..Plan::default() },
            ..Reconciled::default()
        }
    }

    /// When only gossip is outstanding, Ready must not be reported 15 s late.
    #[test]
    fn nodes_that_have_yet_to_agree_are_observed_again_soon() {
        let pass = Reconciled { is_under_way: true, ..Reconciled::default() };
        assert_eq!(Backoff::default().after(&pass, false, Instant::now()), SOON);
    }

    #[test]
    fn at_rest_a_cluster_is_left_in_peace() {
        let mut backoff = Backoff::default();
        assert_eq!(backoff.after(&Reconciled::default(), false, Instant::now()), AT_REST);
    }

    #[test]
    fn what_does_not_change_is_observed_ever_more_rarely_and_a_change_starts_again() {
        let (mut backoff, start) = (Backoff::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        assert_eq!(backoff.after(&waiting("10%"), false, at(0)), SOON);
        assert_eq!(backoff.after(&waiting("10%"), false, at(8)), Duration::from_secs(1));
        assert_eq!(backoff.after(&waiting("10%"), false, at(800)), LATER);
        assert_eq!(backoff.after(&waiting("11%"), false, at(801)), SOON);
    }

    #[test]
    fn a_step_brings_the_next_reconcile_soon() {
        let plan = Reconciled {
            plan: Plan { steps: vec![Step::AddFinalizer], ..Plan::default() },
            ..Reconciled::default()
        };
        assert_eq!(Backoff::default().after(&plan, false, Instant::now()), SOON);
    }

    #[test]
    fn commands_that_are_given_in_turns_in_vain_grow_rarer_even_when_events_come() {
        let (mut backoff, start) = (Backoff::default(), Instant::now());
        let one = Reconciled {
            plan: Plan { steps: vec![Step::AddFinalizer], ..Plan::default() },
            ..Reconciled::default()
        };
        let other = Reconciled {
            plan: Plan { steps: vec![Step::RemoveFinalizer], ..Plan::default() },
            ..Reconciled::default()
        };
        backoff.after(&one, false, start);
        backoff.after(&other, false, start);
        assert_eq!(backoff.min_interval(), INTERVAL_MIN);
        let later = start + Duration::from_secs(100);
        assert_eq!(backoff.after(&one, false, later), LATER);
        assert_eq!(backoff.min_interval(), INTERVAL_MIN_WITHOUT_PROGRESS);
        // A plan that only waits does not throttle events.
        backoff.after(&waiting("10%"), false, later);
        assert_eq!(backoff.min_interval(), INTERVAL_MIN);
    }

    #[test]
    fn what_comes_after_a_rest_is_new() {
        let (mut backoff, start) = (Backoff::default(), Instant::now());
        backoff.after(&waiting("no answer"), false, start);
        backoff.after(&Reconciled::default(), false, start);
        let later = start + Duration::from_secs(3600);
        assert_eq!(backoff.after(&waiting("no answer"), false, later), SOON);
    }

    #[test]
    fn errors_slow_down_and_are_forgotten_by_success() {
        let (mut backoff, start) = (Backoff::default(), Instant::now());
        assert_eq!(backoff.after_error(start), SOON);
        assert_eq!(backoff.after_error(start + Duration::from_secs(100)), LATER);
        backoff.after(&Reconciled::default(), false, start);
        assert_eq!(backoff.after_error(start + Duration::from_secs(200)), SOON);
    }
}
