//! Spreading primaries by moving replicas, and replacing the pods of a lost Kubernetes node.

use holdfast::api::{ANNOTATION_FENCED, ANNOTATION_SPREAD_ATTEMPT, RedisClusterStatus};
use holdfast::plan::{Step, plan};
use holdfast::report::{Outcome, report};
use holdfast_wire::slot::SLOTS;
use serde_json::{Value, json};

use crate::model::World;

const LOST: &str = "machine-2";

/// A world, and what its operator has done and reported.
struct Run {
    world: World,
    status: RedisClusterStatus,
    deleted: Vec<String>,
    warnings: Vec<String>,
}

impl Run {
    fn new(spec: Value, prepare: impl FnOnce(&mut World)) -> Self {
        let mut world = World::new(spec);
        world.scheduler.balances = true;
        prepare(&mut world);
        let status = RedisClusterStatus::default();
        let mut run = Self { world, status, deleted: Vec::new(), warnings: Vec::new() };
        run.pass(20, 0);
        run.world.write();
        assert_eq!(run.status.phase, "Ready");
        run
    }

    /// Three shards on two of three Kubernetes nodes, as after a drain.
    fn crowded(spec: Value, prepare: impl FnOnce(&mut World)) -> Self {
        let mut run = Self::new(spec, |world| {
            world.scheduler.cordoned.insert(LOST.to_owned());
            prepare(world);
        });
        run.world.scheduler.cordoned.clear();
        run
    }

    /// Reconciles `count` times, with this many seconds added between them.
    fn pass(&mut self, count: usize, seconds: i64) {
        for _ in 0..count {
            let (cluster, observed) = (self.world.cluster(), self.world.observe());
            let mut object = self.world.object();
            object.status = Some(self.status.clone());
            let plan = plan(&cluster, &observed);
            for step in &plan.steps {
                if let Step::DeletePod { name, .. }
                | Step::ForceDeletePod { name, .. }
                | Step::DeleteVolume { name, .. } = step
                {
                    self.deleted.push(name.clone());
                }
                let _ = self.world.carry_out(step);
            }
            let report = report(&object, &cluster, &observed, &plan, &Outcome::default());
            self.warnings.extend(report.events.into_iter().filter(|e| e.warning).map(|e| e.reason));
            self.status = report.status;
            self.world.now_ms += seconds * 1000;
            self.world.tick();
        }
        assert_eq!(self.world.violations, [""; 0]);
    }

    fn assert_condition(&self, kind: &str, parts: &[&str]) {
        let found = self.status.conditions.iter().find(|c| c.type_ == kind).unwrap();
        let text = format!("{} {}: {}", found.status, found.reason, found.message);
        assert!(parts.iter().all(|part| text.contains(part)), "{text}");
    }

    fn assert_healthy(&self) {
        assert_eq!(self.status.phase, "Ready", "{:?}", self.status.operation);
        assert_eq!(self.world.slots_with_their_key().len(), SLOTS);
    }

    fn pods_on(&self, kube_node: &str) -> Vec<String> {
        let there = self.world.pods.iter().filter(|(_, pod)| pod.kube_node == kube_node);
        there.map(|(name, _)| name.clone()).collect()
    }
}

fn durable() -> Value {
    json!({"shards": 3, "storage": {"size": "1Gi"}, "persistence": {"mode": "aof"}})
}

fn local_volumes(world: &mut World) {
    world.scheduler.has_local_volumes = true;
}

fn zones(world: &mut World, zones: &[&str]) {
    let numbered = zones.iter().enumerate();
    world.zones = numbered.map(|(at, zone)| (format!("machine-{at}"), (*zone).into())).collect();
}

#[test]
fn one_replica_moves_to_an_empty_kubernetes_node_and_takes_over() {
    for spec in [json!({"shards": 3}), durable()] {
        let mut run = Run::crowded(spec, |_| ());
        run.assert_condition("MajorityAtRisk", &["True NodeHoldsMajority", "2 of the 3"]);
        assert!(run.warnings.contains(&"NodeHoldsMajority".to_owned()));
        run.pass(40, 5);
        run.assert_condition("MajorityAtRisk", &["False ZonesUnknown"]);
        run.assert_healthy();
        assert_eq!(run.deleted, run.pods_on(LOST));
        assert_eq!(run.deleted.len(), 1);
        assert!(run.world.annotations.is_empty());
    }
}

#[test]
fn a_replica_moves_to_an_unused_zone() {
    let mut run = Run::crowded(json!({"shards": 3}), |world| {
        world.kube_nodes = 5;
        zones(world, &["a", "b", "c", "a", "b"]);
    });
    run.assert_condition("MajorityAtRisk", &["True"]);
    run.pass(60, 5);
    run.assert_condition("MajorityAtRisk", &["False PrimariesSpread"]);
    run.assert_healthy();
}

#[test]
fn every_node_learns_its_zone_also_after_its_pod_is_replaced() {
    let mut run = Run::crowded(json!({"shards": 3}), |world| zones(world, &["a", "b", "c"]));
    run.pass(60, 5);
    assert!(!run.deleted.is_empty());
    for (kube_node, zone) in &run.world.zones {
        let pods = run.pods_on(kube_node);
        assert!(!pods.is_empty());
        for pod in pods {
            assert!(run.world.nodes.values().any(|node| node.pod == pod && node.zone == *zone));
        }
    }
}

#[test]
fn attempts_are_bounded_across_operator_restarts_until_the_user_asks_again() {
    let mut run = Run::crowded(json!({"shards": 3}), |_| ());
    run.world.scheduler.full.insert(LOST.to_owned());
    for _ in 0..10 {
        run.pass(12, 600);
        run.world.restart_operator();
    }
    assert_eq!(run.deleted.len(), 3);
    run.assert_healthy();
    run.assert_condition("MajorityAtRisk", &["True", ANNOTATION_SPREAD_ATTEMPT]);
    // Other Kubernetes nodes allow further attempts, but those end too.
    for number in 3..9 {
        run.world.kube_nodes += 1;
        run.world.scheduler.full.insert(format!("machine-{number}"));
        run.pass(40, 600);
    }
    assert_eq!(run.deleted.len(), 9);
    run.world.scheduler.full.clear();
    run.world.annotations.clear();
    run.pass(30, 5);
    run.assert_condition("MajorityAtRisk", &["False"]);
}

#[test]
fn no_pod_moves_where_that_cannot_help_or_is_not_wanted() {
    type Prepare = fn(&mut World);
    let cases: [(Prepare, &str); 8] = [
        (|world| world.kube_nodes = 1, "at least 3 Kubernetes nodes"),
        (|world| world.kube_nodes = 2, "at least 3 Kubernetes nodes"),
        (|world| world.spec["shards"] = json!(4), "at least 4 Kubernetes nodes"),
        (|world| world.scheduler.is_hidden = true, "at least 3 Kubernetes nodes"),
        (|world| world.spec["failover"] = json!({"failback": "Never"}), "failback"),
        (local_volumes, "delete PersistentVolumeClaim data-cache-"),
        (
            |world| {
                let replicas = r#"["cache-0-1", "cache-1-1", "cache-2-1"]"#;
                world.annotations.insert(ANNOTATION_FENCED.into(), replicas.into());
            },
            "fenced",
        ),
        (
            |world| {
                let terms = json!([{"topologyKey": "rack"}]);
                let rule = json!({"requiredDuringSchedulingIgnoredDuringExecution": terms});
                world.spec["scheduling"] = json!({"affinity": {"podAffinity": rule}});
            },
            "spec.scheduling",
        ),
    ];
    for (prepare, remedy) in cases {
        let mut run = Run::crowded(durable(), prepare);
        run.pass(10, 60);
        assert_eq!(run.deleted, [""; 0], "{remedy}");
        run.assert_healthy();
        run.assert_condition("MajorityAtRisk", &["True NodeHoldsMajority", "machine-", remedy]);
    }
}

#[test]
fn a_cluster_in_one_zone_is_ready_and_warns_once() {
    let mut run = Run::new(json!({"shards": 3}), |world| zones(world, &["a", "a", "a"]));
    run.pass(10, 60);
    run.assert_healthy();
    run.assert_condition("MajorityAtRisk", &["True ZoneHoldsMajority: zone a runs 3 of the 3"]);
    assert_eq!(run.warnings.iter().filter(|reason| *reason == "ZoneHoldsMajority").count(), 1);
    assert_eq!(run.deleted, [""; 0]);
}

#[test]
fn without_node_access_a_replica_returns_to_a_drained_kubernetes_node() {
    let mut run = Run::new(json!({"shards": 3}), |world| world.scheduler.is_hidden = true);
    run.world.scheduler.cordoned.insert(LOST.to_owned());
    for pod in run.pods_on(LOST) {
        run.world.pods.get_mut(&pod).unwrap().deleting = true;
        run.pass(12, 0);
    }
    run.world.scheduler.cordoned.clear();
    run.assert_condition("MajorityAtRisk", &["True"]);
    run.pass(30, 5);
    run.assert_condition("MajorityAtRisk", &["False"]);
    run.assert_healthy();
}

#[test]
fn no_replica_moves_while_its_shard_is_being_drained() {
    let mut run = Run::crowded(json!({"shards": 3}), |_| ());
    while run.world.annotations.is_empty() {
        assert!(run.world.now_ms < 2_000_000);
        run.pass(1, 5);
    }
    run.world.scheduler.cordoned.insert("machine-0".to_owned());
    run.pass(10, 60);
    assert_eq!(run.deleted, [""; 0]);
}

#[test]
fn a_lost_kubernetes_node_costs_its_pods_and_only_local_claims() {
    for is_local in [true, false] {
        let mut run = Run::new(durable(), |world| world.scheduler.has_local_volumes = is_local);
        let mut doomed = run.pods_on(LOST);
        run.world.power_off(LOST);
        run.pass(19, 30);
        assert_eq!(run.deleted, [""; 0], "the grace period is not over");
        let what = if is_local { "its PersistentVolumeClaim data-cache-" } else { "the pod at 19" };
        run.assert_condition("PodsStranded", &["True ReplacementScheduled", LOST, what]);
        assert!(run.status.operation.as_ref().unwrap().step.contains(LOST));
        run.pass(30, 5);
        if is_local {
            doomed.extend(doomed.clone().iter().map(|pod| format!("data-{pod}")));
        }
        assert_eq!(run.deleted, doomed);
        run.assert_healthy();
        run.assert_condition("PodsStranded", &["False"]);
    }
}

#[test]
fn a_kubernetes_node_that_returns_in_time_keeps_its_claims_and_gets_a_new_grace_period() {
    let mut run = Run::new(durable(), local_volumes);
    for _ in 0..2 {
        run.world.power_off(LOST);
        run.pass(15, 30);
        run.world.power_on(LOST);
        run.pass(20, 0);
        run.assert_healthy();
    }
    assert_eq!(run.deleted, [""; 0]);
}

#[test]
fn a_drained_kubernetes_node_keeps_its_local_volumes() {
    let mut run = Run::new(durable(), local_volumes);
    run.world.scheduler.cordoned.insert(LOST.to_owned());
    let pod = run.pods_on(LOST).remove(0);
    run.world.pods.get_mut(&pod).unwrap().deleting = true;
    run.pass(20, 600);
    assert_eq!((run.deleted.len(), run.world.pods[&pod].kube_node.as_str()), (0, ""));
}

#[test]
fn a_lost_pod_stays_if_it_has_the_last_copy_or_the_user_says_so() {
    type Prepare = fn(&mut World);
    let cases: [(Prepare, &str); 4] = [
        (|world| world.spec["replicasPerShard"] = json!(0), "no other pod"),
        (|world| world.kube_nodes = 1, "no other pod"),
        (|world| world.spec["failover"] = json!({"lostNode": {"policy": "Wait"}}), "is Wait"),
        (
            |world| {
                let all = r#"["cache-0-0", "cache-0-1", "cache-1-1", "cache-1-0"]"#;
                world.annotations.insert(ANNOTATION_FENCED.into(), all.into());
            },
            "fenced",
        ),
    ];
    for (prepare, why) in cases {
        let mut run = Run::new(durable(), |world| {
            local_volumes(world);
            prepare(world);
        });
        run.world.power_off("machine-0");
        run.pass(20, 600);
        assert_eq!(run.deleted, [""; 0], "{why}");
        run.assert_condition("PodsStranded", &["True ReplacementBlocked", "machine-0", why]);
    }
}

#[test]
fn a_lost_durable_shard_keeps_its_volume_although_it_has_announced_no_slot() {
    let mut run = Run::new(durable(), local_volumes);
    run.world.spec["replicasPerShard"] = json!(0);
    run.world.spec["durability"] = json!({"mode": "Sync"});
    run.pass(80, 0);
    run.world.spec["rebalance"] = json!({"policy": "Manual"});
    run.world.spec["shards"] = json!(4);
    run.pass(20, 0);
    run.deleted.clear();
    run.world.kube_nodes += 1;
    run.world.pods.get_mut("cache-3-0").unwrap().kube_node = "machine-3".to_owned();
    run.world.power_off("machine-3");
    run.pass(20, 600);
    assert_eq!(run.deleted, [""; 0]);
    run.assert_condition("PodsStranded", &["True ReplacementBlocked", "cache-3-0", "no other pod"]);
}

#[test]
fn without_node_access_pods_are_replaced_and_the_status_names_the_claims() {
    let mut run = Run::new(durable(), |world| {
        local_volumes(world);
        world.scheduler.is_hidden = true;
    });
    let pods = run.pods_on(LOST);
    run.world.power_off(LOST);
    run.pass(30, 120);
    run.deleted.sort();
    assert_eq!(run.deleted, pods);
    let claim = format!("delete PersistentVolumeClaim data-{}", pods[0]);
    run.assert_condition("PodsStranded", &["True ReplacementBlocked", LOST, &claim]);
}

#[test]
fn without_node_access_a_long_drain_only_delays_the_move() {
    let mut run = Run::new(json!({"shards": 3}), |world| world.scheduler.is_hidden = true);
    run.world.scheduler.cordoned.insert(LOST.to_owned());
    for pod in run.pods_on(LOST) {
        run.world.pods.get_mut(&pod).unwrap().deleting = true;
        run.pass(12, 0);
    }
    run.pass(120, 15);
    assert!((4..=6).contains(&run.deleted.len()), "{:?}", run.deleted);
    run.world.scheduler.cordoned.clear();
    run.pass(90, 30);
    run.assert_condition("MajorityAtRisk", &["False"]);
    run.assert_healthy();
}

#[test]
fn an_upgrade_restarts_no_pod_for_an_earlier_drain_or_edit() {
    let mut run = Run::crowded(json!({"shards": 3}), |_| ());
    run.world.carried.healing_since_ms = None;
    run.world.edit_set("cache-0 restart");
    run.pass(40, 5);
    assert_eq!(run.deleted, [""; 0]);
    run.assert_healthy();
    run.assert_condition("MajorityAtRisk", &["True"]);
    run.world.edit_set("cache-0 restart");
    run.pass(60, 5);
    assert!(run.deleted.len() >= 2, "a later one counts");
    run.assert_condition("MajorityAtRisk", &["False"]);
}

#[test]
fn a_lost_local_claim_stays_while_the_primary_s_claim_is_being_deleted() {
    let mut run = Run::new(durable(), local_volumes);
    run.world.power_off(LOST);
    run.pass(10, 0);
    let others = run.world.pods.iter().filter(|(_, pod)| pod.kube_node != LOST);
    run.world.claims.terminating = others.map(|(name, _)| format!("data-{name}")).collect();
    run.pass(20, 600);
    assert_eq!(run.deleted, [""; 0]);
    run.assert_condition("PodsStranded", &["True ReplacementBlocked", "only copy on disk"]);
}

#[test]
fn no_replica_moves_while_a_new_pod_could_not_mount_its_certificate() {
    let mut run = Run::crowded(json!({"shards": 3, "tls": {"secretName": "a"}}), |_| ());
    run.world.lacks_certificate = true;
    run.pass(10, 60);
    assert_eq!(run.deleted, [""; 0]);
}
