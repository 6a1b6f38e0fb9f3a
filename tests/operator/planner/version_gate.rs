//! The version gate: a cluster with nodes that are too old is left alone, and no other is.

use holdfast::api::{FleetUpdateState, RedisClusterStatus};
use holdfast::facts::VersionRecord;
use holdfast::plan::{Step, plan, plan_for_invalid_spec};
use holdfast::report::{Fleet, Outcome, report, report_invalid};
use holdfast::validate::FleetSettings;
use serde_json::{Value, json};

use crate::model::World;

const GATED: &str = "True UnsupportedNodeVersion";

/// A cluster, with the status and the events that the operator has written.
struct Cluster {
    world: World,
    status: RedisClusterStatus,
    events: Vec<String>,
    fleet: Fleet,
}

impl Cluster {
    fn new(spec: Value) -> Self {
        let (status, events, fleet) = Default::default();
        Self { world: World::new(spec), status, events, fleet }
    }

    /// As the operator of 0.4.0 has left it, with this tag, and with nodes of this version.
    fn inherited(tag: &str, version: &'static str, edit: impl Fn(&mut Self)) -> Self {
        let mut cluster = Self::new(json!({"shards": 3, "image": {"tag": tag},
            "storage": {"size": "1Gi"}, "persistence": {"mode": "aof"}}));
        cluster.until("Ready");
        cluster.world.write();
        edit(&mut cluster);
        cluster.world.versions_by_tag.insert(tag.to_owned(), version);
        let observed = cluster.world.observe();
        let states = observed.pods.iter().filter_map(|pod| pod.view.state());
        let versions: std::collections::BTreeSet<_> = states.map(|it| &*it.version).collect();
        cluster.status.version = Vec::from_iter(versions).join(",");
        cluster.status.conditions.retain(|condition| condition.type_ != "Blocked");
        cluster.events.clear();
        cluster.world.restart_operator();
        cluster
    }

    fn run(&mut self, reconciles: usize) -> Vec<Step> {
        (0..reconciles).flat_map(|_| self.reconcile()).collect()
    }

    fn reconcile(&mut self) -> Vec<Step> {
        let world = &mut self.world;
        world.version_record = VersionRecord::of(Some(&self.status));
        let (mut object, (spec, faults), observed) =
            (world.object(), world.sifted(), world.observe());
        object.status = Some(self.status.clone());
        let planner = if faults.is_empty() { plan } else { plan_for_invalid_spec };
        let plan = planner(&spec, &observed);
        let done = plan.steps.iter().filter(|step| world.carry_out(step).is_ok());
        let outcome = Outcome { done: done.cloned().collect(), failed: Vec::new() };
        let mut report = if faults.is_empty() {
            report(&object, &spec, &observed, &plan, &outcome)
        } else {
            report_invalid(&object, &spec, &observed, &plan, &faults, &outcome)
        };
        self.fleet.advance(&object, &spec, &observed, &mut report);
        self.events.extend(report.events.iter().map(|event| event.reason.clone()));
        self.status = report.status;
        world.tick();
        assert_eq!(world.violations, [""; 0]);
        plan.steps
    }

    fn until(&mut self, phase: &str) {
        let has_phase = |_| {
            self.reconcile();
            self.status.phase == phase
        };
        assert!((0..300).any(has_phase), "not {phase}: {:#?}", self.status);
    }

    fn condition(&self, kind: &str) -> String {
        let found = self.status.conditions.iter().find(|it| it.type_ == kind).unwrap();
        format!("{} {}", found.status, found.reason)
    }

    fn message(&self) -> &str {
        &self.status.conditions.iter().find(|it| it.type_ == "Blocked").unwrap().message
    }

    #[track_caller]
    fn assert_untouched(&mut self) {
        assert_eq!(self.run(10), []);
        assert_eq!((&*self.condition("Blocked"), &*self.status.phase), (GATED, "Blocked"));
    }

    fn silence(&mut self, is_silent: impl Fn(&str) -> bool) {
        self.world.pods.iter_mut().for_each(|(name, pod)| pod.silenced = is_silent(name));
    }

    fn hibernate(&mut self) {
        self.world.spec["hibernate"] = json!(true);
        self.until("Hibernated");
    }

    fn uids(&self) -> Vec<String> {
        self.world.pods.values().map(|pod| pod.uid.clone()).collect()
    }
}

#[test]
fn old_nodes_are_left_alone_whatever_the_spec_says() {
    // The programs of 0.2.0 report 0.1.0.
    for (tag, version) in [("0.2.0", "0.1.0"), ("stable", "0.3.0")] {
        let mut cluster = Cluster::inherited(tag, version, |_| {});
        cluster.assert_untouched();
        assert!(cluster.message().contains(&format!("nodes of version {version}")));
        assert!(cluster.message().contains("Go back to the operator of 0.4.0"));
        cluster.world.kill("cache-0-0", true);
        for (field, value) in [
            ("image", json!({"tag": "0.5.0"})),
            ("shards", json!(4)),
            ("hibernate", json!(true)),
            ("config", json!({"no-such-directive": 1})),
        ] {
            cluster.world.spec[field] = value;
            cluster.assert_untouched();
        }
        assert_eq!(cluster.events, ["UnsupportedNodeVersion"]);
    }
}

#[test]
fn the_status_claims_no_health_and_keeps_what_the_previous_operator_needs() {
    let mut cluster = Cluster::inherited("old", "0.3.0", |cluster| _ = cluster.run(3));
    let before = cluster.status.clone();
    cluster.assert_untouched();
    let known = cluster.status.conditions.iter().filter(|it| it.status != "Unknown");
    let known: Vec<_> = known.map(|it| format!("{}={}", it.type_, it.status)).collect();
    assert_eq!(known, ["Ready=False", "Reconciling=False", "Stalled=True", "Blocked=True"]);
    let gated = cluster.status.clone();
    let (phase, conditions) = (before.phase.clone(), before.conditions.clone());
    assert_eq!(RedisClusterStatus { phase, conditions, ..gated.clone() }, before);
    cluster.run(3);
    assert_eq!(cluster.status, gated, "the status is not written again");

    // The remedy.
    cluster.world.versions_by_tag.insert("old".to_owned(), "0.4.0");
    assert_eq!(cluster.run(3), []);
    assert_eq!(cluster.condition("Ready"), "True AllViewsAgree");
    assert_eq!(cluster.condition("Blocked"), "False SupportedNodeVersion");
}

#[test]
fn nodes_of_the_previous_and_of_later_releases_pass() {
    for version in ["0.4.0", "0.5.0-rc1", "0.10.0", "1.0.0"] {
        let mut cluster = Cluster::inherited("0.1.0", version, |_| {});
        assert_eq!(cluster.run(3), []);
        assert_eq!((&*cluster.status.phase, &*cluster.status.version), ("Ready", version));
    }
}

#[test]
fn an_update_from_old_nodes_stops_where_it_is_even_while_they_are_silent() {
    let mut cluster = Cluster::inherited("old", "0.3.0", |cluster| {
        let first = cluster.world.pods["cache-0-1"].uid.clone();
        cluster.world.spec["image"]["tag"] = json!("new");
        while cluster.world.pods.get("cache-0-1").is_none_or(|pod| pod.uid == first) {
            cluster.reconcile();
        }
        cluster.world.tick();
    });
    cluster.assert_untouched();
    cluster.silence(|pod| pod != "cache-0-1");
    cluster.assert_untouched();
    assert!(cluster.status.version.starts_with("0.3.0,"), "{}", cluster.status.version);
}

#[test]
fn old_nodes_that_fall_silent_or_restart_stay_behind_the_gate() {
    let mut cluster = Cluster::inherited("stable", "0.3.0", |_| {});
    cluster.world.spec["config"] = json!({"timeout": 5});
    cluster.silence(|_| true);
    cluster.assert_untouched();
    let pods: Vec<_> = cluster.world.pods.keys().cloned().collect();
    pods.iter().for_each(|pod| cluster.world.kill(pod, true));
    cluster.assert_untouched();
    assert_eq!(cluster.status.version, "0.3.0");
}

#[test]
fn without_a_node_or_a_record_the_tag_of_the_stateful_sets_decides() {
    let mut silent = Cluster::inherited("0.3.0", "0.3.0", |cluster| cluster.silence(|_| true));
    silent.world.spec["config"] = json!({"timeout": 5});
    silent.assert_untouched();

    let mut cluster = Cluster::inherited("v0.2.0", "0.1.0", Cluster::hibernate);
    cluster.assert_untouched();
    assert_eq!(cluster.condition("Hibernated"), "True PodsStopped");
    cluster.world.spec["hibernate"] = json!(false);
    cluster.world.spec["image"]["tag"] = json!("0.5.0");
    cluster.assert_untouched();
}

#[test]
fn an_old_cluster_that_nothing_gives_away_only_starts_its_primaries() {
    let mut cluster = Cluster::inherited("stable", "0.3.0", Cluster::hibernate);
    assert_eq!(cluster.run(3), []);
    assert_eq!(cluster.condition("Blocked"), "False NodeVersionUnknown");
    cluster.world.spec["hibernate"] = json!(false);
    cluster.world.spec["config"] = json!({"timeout": 5});
    let steps = cluster.run(10);
    assert!(steps.iter().all(|step| matches!(step, Step::PatchStatefulSet(_))), "{steps:?}");
    cluster.assert_untouched();
    assert!(cluster.world.pods.len() == 3 && cluster.message().contains("Go back"));
}

#[test]
fn a_supported_cluster_without_a_node_to_ask_wakes_and_heals() {
    for tag in ["0.4.0", "stable", "20"] {
        let mut cluster = Cluster::inherited(tag, "0.4.0", Cluster::hibernate);
        cluster.run(3);
        cluster.world.spec["hibernate"] = json!(false);
        cluster.until("Ready");
        assert!(!cluster.events.contains(&"UnsupportedNodeVersion".to_owned()));

        let mut cluster = Cluster::inherited(tag, "0.4.0", |cluster| cluster.silence(|_| true));
        cluster.world.objects.retain(|(_, name), _| name != "cache-config");
        assert_ne!(cluster.run(1), []);
        assert_eq!(cluster.condition("Blocked"), "False NodeVersionUnknown");
    }
}

#[test]
fn a_hibernation_keeps_the_version_so_that_the_tag_no_longer_counts() {
    let mut cluster = Cluster::inherited("0.1.0", "0.4.0", |_| {});
    cluster.hibernate();
    assert_eq!(cluster.status.version, "0.4.0");
    cluster.world.spec["hibernate"] = json!(false);
    cluster.until("Ready");
}

#[test]
fn a_new_cluster_with_an_old_image_forms_once_that_is_corrected() {
    for replicas in [0, 1] {
        let spec = json!({"shards": 3, "replicasPerShard": replicas, "image": {"tag": "old"}});
        let mut cluster = Cluster::new(spec);
        cluster.world.versions_by_tag.insert("old".to_owned(), "0.1.0");
        cluster.until("Blocked");
        cluster.assert_untouched();
        assert!(!cluster.status.formed && cluster.message().contains("Set spec.image"));
        cluster.world.spec["image"]["tag"] = json!("new");
        cluster.until("Ready");
        assert_eq!(cluster.condition("Blocked"), "False SupportedNodeVersion");
    }
}

#[test]
fn an_edit_to_an_old_image_costs_one_pod_and_can_be_undone() {
    for becomes_primary in [false, true] {
        let mut cluster = Cluster::inherited("good", "0.4.0", |_| {});
        let before = cluster.uids();
        cluster.world.versions_by_tag.insert("old".to_owned(), "0.3.0");
        cluster.world.spec["image"]["tag"] = json!("old");
        cluster.until("Blocked");
        cluster.world.restart_operator();
        cluster.assert_untouched();
        assert_eq!(cluster.condition("UpdateBlocked"), GATED);
        if becomes_primary {
            cluster.world.kill("cache-0-0", true);
            assert_eq!(cluster.run(40), []);
            cluster.world.pods.get_mut("cache-0-0").unwrap().broken = false;
            cluster.assert_untouched();
            assert_eq!(cluster.status.shard_status[0].primary, "cache-0-1");
        }
        cluster.world.spec["image"]["tag"] = json!("good");
        cluster.run(1);
        assert_eq!(cluster.condition("Blocked"), "False ImageCorrected");
        cluster.until("Ready");
        assert_eq!(cluster.status.version, "0.4.0");
        assert_eq!(cluster.uids().iter().filter(|uid| !before.contains(uid)).count(), 1);
        assert_eq!(cluster.status.shard_status.iter().map(|it| it.keys).sum::<i64>(), 16384);
    }
}

#[test]
fn a_gated_cluster_is_deleted_unless_it_is_protected() {
    let mut cluster = Cluster::inherited("old", "0.3.0", |cluster| {
        cluster.world.spec["storage"]["retention"] = json!({"whenDeleted": "Delete"});
        cluster.world.spec["deletionPolicy"] = json!("Protect");
        cluster.run(5);
    });
    cluster.world.deleting = true;
    assert_eq!(cluster.run(5), []);
    assert!(cluster.status.conditions[0].message.contains("spec.deletionPolicy is Protect"));
    cluster.world.spec["deletionPolicy"] = json!("Delete");
    assert!((0..30).any(|_| cluster.reconcile().contains(&Step::RemoveFinalizer)));
    assert!(cluster.world.pods.is_empty() && cluster.world.volumes.is_empty());
}

#[test]
fn new_users_and_backups_get_only_a_status_that_says_why_they_wait() {
    let mut cluster = Cluster::inherited("old", "0.3.0", |cluster| {
        cluster.world.spec["auth"] = json!({"redisUsers": {"enabled": true}});
        cluster.world.spec["backup"] = json!({"destination": {"url": "s3://a"}});
        cluster.world.put_user("a", json!({"rules": "+get"}));
        cluster.run(20);
    });
    cluster.assert_untouched();
    cluster.world.put_user("b", json!({"rules": "+get"}));
    let backup = json!({"metadata": {"name": "b"}, "spec": {"cluster": "cache"}});
    cluster.world.agent.objects.insert("b".to_owned(), serde_json::from_value(backup).unwrap());
    let steps: Vec<_> = cluster.run(10).iter().map(ToString::to_string).collect();
    assert_eq!(steps, ["write the status of RedisUser b", "mark RedisBackup b as Pending"]);
    assert_eq!(cluster.world.user_state("a"), "NodesAgree a1");
    assert_eq!(cluster.world.user_state("b"), "ClusterUnavailable -");
    let status = cluster.world.agent.objects["b"].status.as_ref().unwrap();
    assert!(status.message.contains("see its condition Blocked"));
}

#[test]
fn a_gated_cluster_gives_up_its_turn_in_a_fleet_update() {
    use FleetUpdateState::{Failed, Skipped, Starting, Updating};
    for state in [Starting, Updating, Failed] {
        let mut cluster = Cluster::inherited("1", "0.3.0", |_| {});
        cluster.world.spec["image"] = json!({});
        cluster.world.operators_tag = "2".to_owned();
        cluster.fleet = Fleet::new(FleetSettings { fleet_updates: true, ..Default::default() });
        cluster.status.fleet_update = serde_json::from_value(json!({"state": state})).unwrap();
        cluster.assert_untouched();
        let update = cluster.status.fleet_update.unwrap();
        assert!(update.state == Skipped && update.message.contains("Blocked"), "{update:?}");
        assert_eq!(cluster.status.node_image, "holdfast/node:1");
    }
}
