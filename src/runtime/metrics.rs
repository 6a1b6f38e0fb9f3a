//! The operator's Prometheus metrics.
//!
//! Names start with `holdfast_`. A cluster's gauges have its namespace and name as labels, and are
//! removed with it.

pub mod http;

use std::sync::Mutex;
use std::sync::atomic::AtomicU64;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

use crate::api::FleetUpdateState;
use crate::conditions::ConditionType;

/// Which cluster a value belongs to.
#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct ClusterLabels {
    /// Its namespace.
    pub namespace: String,
    /// Its name.
    pub name: String,
}

/// Which effect was tried, and what came of it.
#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct EffectLabels {
    /// Name of the effect.
    pub effect: String,
    /// `ok` or `error`.
    pub result: String,
}

/// Which condition of which cluster.
#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct ConditionLabels {
    /// Namespace of the cluster.
    pub namespace: String,
    /// Name of the cluster.
    pub name: String,
    /// Type of the condition.
    pub condition: String,
}

/// All of the operator's metrics.
pub struct Metrics {
    registry: Mutex<Registry>,
    fleet_update: Family<[(&'static str, String); 3], Gauge>,
    /// 1 while this process is the leader.
    pub leader: Gauge,
    /// Reconciles of each cluster.
    pub reconciles: Family<ClusterLabels, Counter>,
    /// Reconciles of each cluster that ended with an error.
    pub reconcile_errors: Family<ClusterLabels, Counter>,
    /// Seconds that a reconcile took.
    pub reconcile_seconds: Histogram,
    /// Effects on Kubernetes and on nodes.
    pub effects: Family<EffectLabels, Counter>,
    /// Nodes of each cluster that did not answer when last asked.
    pub silent_nodes: Family<ClusterLabels, Gauge>,
    /// Slots of each cluster that have an owner.
    pub slots_assigned: Family<ClusterLabels, Gauge>,
    /// Slots of each cluster that were reassigned empty.
    pub slots_lost: Family<ClusterLabels, Counter>,
    /// Times that a shard of each cluster came back with fewer keys, as its status counts them.
    pub data_losses: Family<ClusterLabels, Counter>,
    /// OOM kills in each cluster, as its status counts them.
    pub oom_kills: Family<ClusterLabels, Counter>,
    /// Conditions of each cluster: 1 true, 0 false, -1 unknown.
    pub conditions: Family<ConditionLabels, Gauge>,
    /// Seconds since the Unix epoch when the certificate of each cluster with TLS expires.
    pub certificate_expiry: Family<ClusterLabels, Gauge<f64, AtomicU64>>,
    /// Start of a cluster's newest complete backup in Unix seconds, or 0.
    pub last_backup: Family<ClusterLabels, Gauge<f64, AtomicU64>>,
    /// Time of a cluster's last scheduled backup, in Unix seconds.
    pub scheduled_backup: Family<ClusterLabels, Gauge<f64, AtomicU64>>,
    /// Seconds for which a cluster's writes may not have been archived.
    pub archive_lag: Family<ClusterLabels, Gauge<f64, AtomicU64>>,
    /// 1 for a standby, and 0 for a primary that has or had `spec.standby`.
    pub standby: Family<ClusterLabels, Gauge>,
    /// 1 while a standby, its demotion or its promotion needs the user.
    pub standby_blocked: Family<ClusterLabels, Gauge>,
    /// 1 while a new standby lacks its first complete copy.
    pub standby_first_copy: Family<ClusterLabels, Gauge>,
    /// Seconds that a standby is behind its source.
    pub source_lag: Family<ClusterLabels, Gauge>,
    /// The most seconds that it is behind while it is healthy.
    pub source_lag_limit: Family<ClusterLabels, Gauge>,
    /// Seconds since the Unix epoch of the last successful reconcile.
    pub last_success: Family<ClusterLabels, Gauge<f64, AtomicU64>>,
}

impl Default for Metrics {
    fn default() -> Self {
        let mut metrics = Self {
            registry: Mutex::new(Registry::with_prefix("holdfast")),
            fleet_update: Family::default(),
            leader: Gauge::default(),
            reconciles: Family::default(),
            reconcile_errors: Family::default(),
            reconcile_seconds: Histogram::new(exponential_buckets(0.001, 2.0, 14)),
            effects: Family::default(),
            silent_nodes: Family::default(),
            slots_assigned: Family::default(),
            slots_lost: Family::default(),
            data_losses: Family::default(),
            oom_kills: Family::default(),
            conditions: Family::default(),
            certificate_expiry: Family::default(),
            last_backup: Family::default(),
            scheduled_backup: Family::default(),
            archive_lag: Family::default(),
            standby: Family::default(),
            standby_blocked: Family::default(),
            standby_first_copy: Family::default(),
            source_lag: Family::default(),
            source_lag_limit: Family::default(),
            last_success: Family::default(),
        };
        metrics.register();
        metrics
    }
}

impl Metrics {
    fn register(&mut self) {
        let mut registry = Registry::with_prefix("holdfast");
        let r = &mut registry;
        r.register(
            "leader",
            "1 if this operator process is the leader, otherwise 0",
            self.leader.clone(),
        );
        r.register("reconciles", "Number of reconciles of a cluster", self.reconciles.clone());
        r.register(
            "reconcile_errors",
            "Number of failed reconciles of a cluster",
            self.reconcile_errors.clone(),
        );
        r.register(
            "reconcile_seconds",
            "Reconcile duration in seconds",
            self.reconcile_seconds.clone(),
        );
        r.register(
            "effects",
            "Number of Kubernetes writes and node commands attempted, by kind and result",
            self.effects.clone(),
        );
        r.register(
            "silent_nodes",
            "Number of nodes that did not respond in the last reconcile",
            self.silent_nodes.clone(),
        );
        r.register(
            "slots_assigned",
            "Number of slots that have an owner",
            self.slots_assigned.clone(),
        );
        r.register(
            "slots_lost",
            "Number of slots reassigned empty because every copy was lost",
            self.slots_lost.clone(),
        );
        r.register(
            "data_losses",
            "Number of times a shard came back with fewer keys since the cluster was created",
            self.data_losses.clone(),
        );
        r.register(
            "oom_kills",
            "Number of OOM kills since the cluster was created",
            self.oom_kills.clone(),
        );
        r.register(
            "condition",
            "Status of a cluster's condition: 1 True, 0 False, -1 Unknown",
            self.conditions.clone(),
        );
        r.register(
            "certificate_expiry_timestamp_seconds",
            "Expiry of a cluster's TLS certificate, in Unix seconds",
            self.certificate_expiry.clone(),
        );
        r.register(
            "last_success_timestamp_seconds",
            "Time of a cluster's last successful reconcile, in Unix seconds",
            self.last_success.clone(),
        );
        self.register_features(r);
        self.registry = Mutex::new(registry);
    }

    fn register_features(&self, registry: &mut Registry) {
        registry.register(
            "last_backup_timestamp_seconds",
            "Start of a cluster's newest complete backup in Unix seconds, or 0",
            self.last_backup.clone(),
        );
        registry.register(
            "scheduled_backup_timestamp_seconds",
            "Time of a cluster's last scheduled backup, in Unix seconds",
            self.scheduled_backup.clone(),
        );
        registry.register(
            "archive_lag_seconds",
            "Age of the newest time to which a cluster can be restored",
            self.archive_lag.clone(),
        );
        for (name, help, family) in self.of_standbys() {
            registry.register(name, help, family.clone());
        }
        let help = "1 for a cluster's status.fleetUpdate.state, which is in the label state";
        registry.register("fleet_update", help, self.fleet_update.clone());
    }

    /// Sets the cluster's state in a fleet update. `None` means that it takes part in none.
    pub fn set_fleet_update(&self, cluster: &ClusterLabels, current: Option<FleetUpdateState>) {
        use FleetUpdateState::{Failed, Skipped, Starting, Updated, Updating, Waiting};
        for state in [Skipped, Waiting, Starting, Updating, Failed, Updated] {
            let ClusterLabels { namespace, name } = cluster.clone();
            let labels =
                [("namespace", namespace), ("name", name), ("state", format!("{state:?}"))];
            if current == Some(state) {
                self.fleet_update.get_or_create(&labels).set(1);
            } else {
                self.fleet_update.remove(&labels);
            }
        }
    }

    fn of_standbys(&self) -> [(&'static str, &'static str, &Family<ClusterLabels, Gauge>); 5] {
        [
            (
                "standby",
                "1 if a cluster with spec.standby is read-only, otherwise 0",
                &self.standby,
            ),
            (
                "standby_blocked",
                "1 if a standby, its demotion or its promotion needs the user, otherwise 0",
                &self.standby_blocked,
            ),
            (
                "standby_first_copy",
                "1 until a new standby has its first complete copy, otherwise 0",
                &self.standby_first_copy,
            ),
            (
                "source_lag_seconds",
                "Age of the time up to which a standby has all of its source's writes",
                &self.source_lag,
            ),
            (
                "source_lag_limit_seconds",
                "Highest lag of a healthy standby: 30 s, or an archive's delay plus 7 minutes",
                &self.source_lag_limit,
            ),
        ]
    }

    /// Removes the clusters' state metrics, because this process no longer reconciles them.
    pub(crate) fn forget_all(&self) {
        self.silent_nodes.clear();
        self.slots_assigned.clear();
        self.data_losses.clear();
        self.oom_kills.clear();
        self.certificate_expiry.clear();
        self.last_backup.clear();
        self.scheduled_backup.clear();
        self.archive_lag.clear();
        self.last_success.clear();
        self.conditions.clear();
        self.fleet_update.clear();
        self.of_standbys().iter().for_each(|(.., family)| family.clear());
    }

    /// Drops what belongs to a cluster that is gone.
    pub(crate) fn forget(&self, cluster: &ClusterLabels) {
        self.reconciles.remove(cluster);
        self.set_fleet_update(cluster, None);
        self.reconcile_errors.remove(cluster);
        self.silent_nodes.remove(cluster);
        self.slots_assigned.remove(cluster);
        self.slots_lost.remove(cluster);
        self.data_losses.remove(cluster);
        self.oom_kills.remove(cluster);
        self.certificate_expiry.remove(cluster);
        self.last_backup.remove(cluster);
        self.scheduled_backup.remove(cluster);
        self.archive_lag.remove(cluster);
        self.last_success.remove(cluster);
        self.of_standbys().iter().for_each(|(.., family)| _ = family.remove(cluster));
        for condition in ConditionType::ALL.map(ConditionType::as_str) {
            self.conditions.remove(&ConditionLabels {
                namespace: cluster.namespace.clone(),
                name: cluster.name.clone(),
                condition: condition.to_owned(),
            });
        }
    }

    /// Everything in Prometheus' text format.
    pub fn text(&self) -> Result<String, std::fmt::Error> {
        let mut text = String::new();
        let registry = self.registry.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        encode(&mut text, &registry)?;
        Ok(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_counted_is_shown_and_a_cluster_that_is_gone_is_not() {
        let metrics = Metrics::default();
        let cluster = ClusterLabels { namespace: "db".into(), name: "cache".into() };
        let effect = EffectLabels { effect: "Apply".into(), result: "ok".into() };
        metrics.effects.get_or_create(&effect).inc();
        metrics.slots_assigned.get_or_create(&cluster).set(16384);
        let shown = metrics.text().unwrap();
        assert!(shown.contains(r#"holdfast_effects_total{effect="Apply",result="ok"} 1"#));
        let gauge = r#"holdfast_slots_assigned{namespace="db",name="cache"} 16384"#;
        assert!(shown.contains(gauge), "{shown}");
        metrics.forget_all();
        assert!(!metrics.text().unwrap().contains("cache"));
        metrics.slots_assigned.get_or_create(&cluster).set(16384);
        metrics.forget(&cluster);
        assert!(!metrics.text().unwrap().contains("cache"));
    }
}
