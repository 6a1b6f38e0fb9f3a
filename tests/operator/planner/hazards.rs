//! How the plan and the status handle data losses, full volumes, stuck pods and foreign objects.

use holdfast::api::{LastServed, RedisClusterStatus};
use holdfast::facts::*;
use holdfast::plan::{Plan, Step, TakenName, plan};
use holdfast::report::{EventNote, Outcome, report};
use holdfast::resources::{AGAINST_PRUNING, Kind, max_memory_in};
use holdfast_wire::state::{MigrationState, NodeState, VolumeState};
use serde_json::{Value, json};

use crate::model::World;

/// A cluster with the status and the Warning events that its operator has written.
struct Watched {
    world: World,
    status: RedisClusterStatus,
    warnings: Vec<EventNote>,
}

impl Watched {
    /// A Ready cluster with a key in every slot.
    fn new(spec: Value) -> Self {
        let (status, warnings) = (RedisClusterStatus::default(), Vec::new());
        let mut watched = Self { world: World::new(spec), status, warnings };
        watched.until_ready();
        watched.world.write();
        watched.reconcile(|_| ());
        watched.warnings.clear();
        watched
    }

    /// Runs one reconcile, after applying `change` to the observation.
    fn reconcile(&mut self, change: impl Fn(&mut Observed)) -> Plan {
        self.reconcile_beside(&[], change)
    }

    fn reconcile_beside(&mut self, taken: &[TakenName], change: impl Fn(&mut Observed)) -> Plan {
        let world = &mut self.world;
        world.agent.status.used_consents.clone_from(&self.status.used_consents);
        let (mut object, cluster, mut observed) =
            (world.object(), world.cluster(), world.observe());
        change(&mut observed);
        object.status = Some(self.status.clone());
        let mut plan = plan(&cluster, &observed);
        plan.skip_taken_names(taken, "cache", &observed);
        let done = plan.steps.iter().filter(|step| world.carry_out(step).is_ok()).cloned();
        let outcome = Outcome { done: done.collect(), failed: Vec::new() };
        let report = report(&object, &cluster, &observed, &plan, &outcome);
        self.status = report.status;
        self.warnings.extend(report.events.into_iter().filter(|event| event.warning));
        world.tick();
        plan
    }

    fn until_ready(&mut self) {
        let is_ready = (0..200).any(|_| {
            self.reconcile(|_| ());
            self.status.phase == "Ready"
        });
        assert!(is_ready, "{:?}", self.status.operation);
    }

    /// As `True Reason: message`.
    fn condition(&self, kind: &str) -> String {
        let found = self.status.conditions.iter().find(|c| c.type_ == kind).unwrap();
        format!("{} {}: {}", found.status, found.reason, found.message)
    }

    #[track_caller]
    fn assert(&self, kind: &str, beginning: &str) {
        let condition = self.condition(kind);
        assert!(condition.starts_with(beginning), "{kind}={condition}");
    }

    fn warned(&self, reason: &str) -> usize {
        self.warnings.iter().filter(|event| event.reason == reason).count()
    }

    fn losses(&self) -> i64 {
        self.status.data_losses.as_ref().map_or(0, |losses| losses.total)
    }

    /// Sets the annotation that the condition's message asks for.
    fn acknowledge(&mut self, kind: &str) {
        let condition = self.condition(kind);
        let (name, time) = condition.rsplit(' ').next().unwrap().split_once('=').unwrap();
        self.world.annotations.insert(name.to_owned(), time.to_owned());
    }
}

fn node(observed: &mut Observed, pod: usize) -> &mut NodeState {
    let NodeView::Answered { state, .. } = &mut observed.pods[pod].view else { panic!() };
    state
}

fn limited(shards: u16) -> Value {
    json!({"shards": shards, "resources": {"limits": {"memory": "1Gi"}}})
}

#[test]
fn a_shard_that_comes_back_empty_is_reported_once_and_until_it_is_acknowledged() {
    let mut cluster = Watched::new(limited(1));
    for round in 1..=2 {
        cluster.world.kill("cache-0-0", false);
        cluster.world.kill("cache-0-1", false);
        cluster.until_ready();
        cluster.world.restart_operator();
        cluster.world.write();
        cluster.until_ready();
        assert_eq!(cluster.losses(), round);
        cluster.assert("DataLost", "True KeysLost");
        let condition = cluster.condition("DataLost");
        assert!(condition.contains("it had 16384 keys"), "{condition}");
        cluster.acknowledge("DataLost");
        cluster.until_ready();
        cluster.assert("DataLost", "False");
    }
    assert_eq!(cluster.warned("DataLost"), 2);
}

#[test]
fn an_empty_successor_is_a_loss_even_if_it_has_passed_the_old_offset_when_it_is_next_seen() {
    let mut cluster = Watched::new(limited(1));
    cluster.world.kill("cache-0-0", false);
    cluster.world.kill("cache-0-1", false);
    let takes_over = |step: &Step| matches!(step, Step::Failover { .. });
    assert!((0..200).any(|_| cluster.reconcile(|_| ()).steps.iter().any(takes_over)));
    for _ in 0..20 {
        cluster.reconcile(|observed| (0..2).for_each(|pod| node(observed, pod).offset = 1 << 40));
    }
    assert_eq!((cluster.losses(), cluster.warned("DataLost")), (1, 1));
    cluster.assert("DataLost", "True KeysLost");
}

#[test]
fn a_loss_is_recorded_before_its_steps_and_once_however_often_they_are_planned() {
    for (shards, replicas) in [(1, 1), (1, 0), (10, 0)] {
        let mut cluster = Watched::new(json!({"shards": shards, "replicasPerShard": replicas}));
        for name in cluster.world.pods.clone().keys() {
            cluster.world.kill(name, false);
            cluster.world.pods.get_mut(name).unwrap().deleting = replicas == 0;
        }
        let loses = |step: &Step| matches!(step, Step::Failover { .. } | Step::AddSlots { .. });
        let before = (0..200).find_map(|_| {
            let before = (cluster.world.clone(), cluster.status.clone());
            cluster.reconcile(|_| ()).steps.iter().any(loses).then_some(before)
        });
        (cluster.world, cluster.status) = before.unwrap();
        for _ in 0..3 {
            let world = &mut cluster.world;
            let (mut object, spec, seen) = (world.object(), world.cluster(), world.observe());
            object.status = Some(cluster.status.clone());
            let withheld = Outcome::default();
            cluster.status = report(&object, &spec, &seen, &plan(&spec, &seen), &withheld).status;
            assert_eq!(cluster.losses(), shards);
        }
        cluster.until_ready();
        assert_eq!(cluster.losses(), shards);
    }
}

#[test]
fn only_a_new_process_with_fewer_keys_and_a_lower_offset_is_a_loss() {
    for (boot_id, keys, offset, is_loss) in [
        ("new", 900, 4000, true),
        ("new", 900, 6000, false),
        ("new", 1000, 4000, false),
        ("old", 0, 6000, false),
    ] {
        let mut cluster = Watched::new(limited(1));
        let serve = |boot_id: &'static str, keys, offset| {
            move |observed: &mut Observed| {
                let primary = node(observed, 0);
                (primary.boot_id, primary.keys, primary.offset) = (boot_id.into(), keys, offset);
            }
        };
        cluster.status.last_served = vec![LastServed {
            shard: 0,
            boot_id: "old".into(),
            offset: 10,
            keys: 1,
            ..Default::default()
        }];
        // The status is older than what the operator remembers.
        let remembered = LastServed {
            shard: 0,
            boot_id: "old".into(),
            offset: 5000,
            keys: 1000,
            ..Default::default()
        };
        for _ in 0..3 {
            cluster.reconcile(|observed| {
                observed.served = vec![remembered.clone()];
                serve(boot_id, keys, offset)(observed);
            });
        }
        let counts = (cluster.losses(), cluster.warned("DataLost"));
        assert_eq!(counts, (i64::from(is_loss), usize::from(is_loss)), "{boot_id} {keys} {offset}");
    }
}

/// It may yet find that its files were rolled back, and leave the shard to a complete copy.
#[test]
fn a_durable_primary_that_has_restarted_is_no_loss_before_it_serves() {
    let spec = json!({"shards": 3, "storage": {"size": "1Gi"}, "durability": {"mode": "Sync"}});
    let mut cluster = Watched::new(spec);
    cluster.status.last_served[0].offset = 5000;
    for (copies, losses) in [(0, 0), (1, 1)] {
        cluster.reconcile(|observed| {
            observed.served.clear();
            let primary = node(observed, 0);
            (primary.boot_id, primary.keys, primary.offset) = ("new".into(), 1, 4000);
            primary.durability.copies = copies;
        });
        assert_eq!(cluster.losses(), losses, "{copies} copies");
    }
}

#[test]
fn scaling_updates_and_failovers_are_no_loss() {
    let mut cluster = Watched::new(limited(3));
    for (field, value) in
        [("shards", json!(4)), ("image", json!({"tag": "2"})), ("shards", json!(3))]
    {
        cluster.world.spec[field] = value;
        cluster.until_ready();
        cluster.world.kill("cache-0-0", false);
        cluster.until_ready();
    }
    assert_eq!((cluster.losses(), cluster.status.last_served.len()), (0, 3));
}

#[test]
fn each_oom_kill_is_counted_once_and_outlasts_its_pod() {
    let mut cluster = Watched::new(limited(6));
    let kill_all = |observed: &mut Observed| {
        for pod in &mut observed.pods {
            let ended = EndedContainer { id: format!("of-{}", pod.name), finished_at_ms: 9000 };
            pod.oom_kills = vec![OomKill { container: "node".into(), ended }];
        }
    };
    (0..3).for_each(|_| drop(cluster.reconcile(kill_all)));
    cluster.until_ready();
    let kills = cluster.status.oom_kills.clone().unwrap();
    assert_eq!((kills.total, kills.recent.len(), cluster.warned("OOMKilled")), (12, 8, 12));
    cluster.assert("OOMKilled", "True ContainerOOMKilled");
    cluster.acknowledge("OOMKilled");
    cluster.reconcile(kill_all);
    cluster.assert("OOMKilled", "False");
}

#[test]
fn a_volume_is_reported_before_it_is_full_and_a_full_one_is_not_ready() {
    let mut cluster = Watched::new(json!({"shards": 1, "storage": {"size": "1Gi"}}));
    let space = |available_bytes, rewrite_bytes| {
        let volume = VolumeState { capacity_bytes: 1000, available_bytes, rewrite_bytes };
        move |observed: &mut Observed| node(observed, 1).volume = Some(volume)
    };
    for (available, rewrite) in [(100, 0), (400, 500)] {
        cluster.reconcile(space(600, 500));
        cluster.assert("DiskPressure", "False");
        cluster.reconcile(space(available, rewrite));
        cluster.assert("DiskPressure", "True VolumeNearlyFull: the volume of cache-0-1");
        cluster.assert("Ready", "True");
    }
    assert_eq!(cluster.warned("VolumeNearlyFull"), 2);
    let failed = "False DiskWriteFailed";
    for (pod, refuses, available) in [(1, true, "True"), (0, false, "True"), (0, true, failed)] {
        cluster.reconcile(|observed| {
            let node = node(observed, pod);
            (node.disk_fault, node.refuses_writes) = ("No space left on device".into(), refuses);
        });
        cluster.assert("Available", available);
        cluster.assert("DiskPressure", "True DiskWriteFailed");
        cluster.assert("DataLossRisk", "True DiskWriteFailed");
        cluster.assert("Ready", "False");
        assert!(cluster.condition("Ready").contains("No space left on device"));
    }
    cluster.until_ready();
}

#[test]
fn the_status_gives_the_reason_of_kubernetes_and_not_its_consequences() {
    let mut cluster = Watched::new(limited(1));
    (cluster.world.pod_quota, cluster.world.spec["shards"]) = (2, json!(2));
    let (about, reason) = ("StatefulSet cache-1".into(), "exceeded quota: q".into());
    let obstacle = Obstacle { kind: ObstacleKind::PodRefused, about, reason };
    for _ in 0..3 {
        cluster.reconcile(|observed| observed.obstacles = vec![obstacle.clone()]);
    }
    let said = "StatefulSet cache-1: exceeded quota: q";
    cluster.assert("Ready", &format!("False NotConverged: {said}"));
    cluster.assert("PodsBlocked", &format!("True PodRefused: {said}"));
    assert_eq!(cluster.status.operation.as_ref().unwrap().step, said);
    assert_eq!(cluster.warned("PodRefused"), 1);
}

#[test]
fn a_taken_name_is_not_written_to_and_keeps_a_new_cluster_without_pods() {
    for (is_certain, phase) in [(true, "Blocked"), (false, "Creating")] {
        let (status, warnings) = (RedisClusterStatus::default(), Vec::new());
        let mut cluster = Watched { world: World::new(limited(1)), status, warnings };
        let (name, why) = ("cache-config".to_owned(), "it is an application's".to_owned());
        let taken = TakenName { kind: Kind::ConfigMap, name: name.clone(), why, is_certain };
        cluster.reconcile(|_| ());
        for _ in 0..3 {
            cluster.reconcile_beside(std::slice::from_ref(&taken), |_| ());
        }
        let world = &cluster.world;
        assert!(world.sets.is_empty() && !world.objects.contains_key(&(Kind::ConfigMap, name)));
        assert_eq!(cluster.status.phase, phase);
        assert_eq!(cluster.warned("NameConflict"), usize::from(is_certain));
        cluster.until_ready();
    }
}

#[test]
fn no_object_is_ever_without_both_an_owner_and_the_annotations_against_pruning() {
    let is_safe = |live: &Value| {
        let metadata = &live["metadata"];
        let resists = AGAINST_PRUNING.iter().all(|(key, v)| metadata["annotations"][key] == *v);
        metadata["ownerReferences"].is_array() != resists
    };
    let external = json!({"external": {"type": "NodePort", "annotations": {"a": "b"}}});
    for first in ["Protect", "Delete"] {
        let spec = json!({"shards": 1, "deletionPolicy": first, "networking": external});
        let mut world = Watched::new(spec).world;
        for policy in [first, "Protect", "Delete", "Protect"] {
            world.spec["deletionPolicy"] = json!(policy);
            for _ in 0..5 {
                for step in plan(&world.cluster(), &world.observe()).steps {
                    assert!(!matches!(&step, Step::Apply(object) if !is_safe(&object.manifest)));
                    world.carry_out(&step).unwrap();
                    assert_eq!(world.objects.values().find(|live| !is_safe(live)), None);
                }
            }
        }
        // As version 0.1.0 left them.
        for live in world.objects.values_mut() {
            let annotations = live["metadata"]["annotations"].as_object_mut().unwrap();
            annotations.retain(|key, _| !key.starts_with("argocd"));
        }
        let steps = plan(&world.cluster(), &world.observe()).steps;
        steps.iter().for_each(|step| world.carry_out(step).unwrap());
        assert!(world.objects.values().all(is_safe));
        assert_eq!(plan(&world.cluster(), &world.observe()), Plan::default());
    }
}

/// Nodes of the image `:2` count 64Mi for the keys of a shard.
fn count_more(world: &World) -> impl Fn(&mut Observed) + use<> {
    let is_new = |template: &Value| template["spec"]["containers"][0]["image"] == "holdfast/node:2";
    let new = world.pods.iter().filter(|(_, pod)| is_new(&pod.template));
    let new: Vec<String> = new.map(|(name, _)| name.clone()).collect();
    move |observed| {
        for pod in observed.pods.iter_mut().filter(|pod| new.contains(&pod.name)) {
            if let NodeView::Answered { state, .. } = &mut pod.view {
                state.used_bytes = if state.keys > 0 { 64 << 20 } else { 0 };
            }
        }
    }
}

#[test]
fn an_update_stops_before_it_promotes_a_replica_that_would_evict_and_every_remedy_works() {
    let limit = |memory: &str| json!({"limits": {"memory": memory}});
    for remedy in ["revert", "raise", "accept"] {
        let spec = json!({"shards": 2, "image": {"tag": "1"}, "resources": limit("72Mi")});
        let mut cluster = Watched::new(spec);
        cluster.world.spec["image"]["tag"] = json!("2");
        let switches = |cluster: &mut Watched| {
            let steps = cluster.reconcile(count_more(&cluster.world)).steps;
            steps.iter().any(|step| matches!(step, Step::Failover { .. }))
        };
        assert!(!(0..40).any(|_| switches(&mut cluster)));
        cluster.assert("Ready", "False Blocked: cache: the update is paused, because cache-0-1");
        let World { spec, annotations, .. } = &mut cluster.world;
        match remedy {
            "revert" => spec["image"]["tag"] = json!("1"),
            "raise" => spec["resources"] = limit("128Mi"),
            _ => drop(annotations.insert("holdfast.dev/evict-down-to".into(), "54Mi".into())),
        }
        for _ in 0..100 {
            let max = cluster.world.objects.values().find_map(max_memory_in).unwrap();
            assert!(!switches(&mut cluster) || remedy == "accept" || max == 96 << 20, "{remedy}");
        }
        cluster.assert("Ready", "True");
    }
}

#[test]
fn a_change_that_is_held_back_stays_so_while_the_nodes_are_silent() {
    let backlog = json!({"repl-backlog-size": "40mb"});
    for (field, value) in
        [("resources", json!({"limits": {"memory": "16Mi"}})), ("config", backlog)]
    {
        let mut cluster = Watched::new(json!({"shards": 1, "maxMemory": "48Mi"}));
        cluster.world.spec[field] = value;
        for is_silent in [false, true, false] {
            cluster.world.pods.values_mut().for_each(|pod| pod.silenced = is_silent);
            cluster.reconcile(|_| ());
            cluster.assert("MemorySafe", "False ChangeHeldBack");
            let world = &cluster.world;
            let applied = format!("{:?} {}", world.objects, world.sets["cache-0"].template);
            assert!(!applied.contains("16Mi") && !applied.contains("40mb"), "{field}");
        }
    }
}

#[test]
fn one_pod_with_a_small_limit_from_a_limit_range_does_not_make_the_others_evict() {
    let mut cluster = Watched::new(json!({"shards": 1}));
    cluster.reconcile(|observed| observed.pods[1].memory_limit_bytes = Some(8 << 20));
    assert_eq!(cluster.world.objects.values().find_map(max_memory_in), None);
    cluster.assert("Ready", "False Blocked");
}

#[test]
fn a_limit_that_was_lowered_in_a_pod_lowers_maxmemory() {
    let mut cluster = Watched::new(limited(1));
    cluster.reconcile(|observed| observed.pods[1].memory_limit_bytes = Some(64 << 20));
    assert_eq!(cluster.world.objects.values().find_map(max_memory_in), Some(48 << 20));
}

#[test]
fn a_consent_to_evict_holds_for_one_edit() {
    let mut cluster = Watched::new(json!({"shards": 1, "maxMemory": "64Mi"}));
    let apply = |cluster: &mut Watched, size: &str| {
        cluster.world.generation += i64::from(cluster.world.spec["maxMemory"] != size);
        cluster.world.spec["maxMemory"] = json!(size);
        (0..10).for_each(|_| drop(cluster.reconcile(|it| node(it, 0).used_bytes = 16 << 20)));
        cluster.world.objects.values().find_map(max_memory_in).unwrap() >> 20
    };
    cluster.world.annotations.insert("holdfast.dev/evict-down-to".into(), "6Mi".into());
    let sizes = ["32Mi", "8Mi", "64Mi", "8Mi"];
    assert_eq!(sizes.map(|size| apply(&mut cluster, size)), [32, 8, 64, 64]);
    cluster.acknowledge("MemorySafe");
    assert_eq!(["8Mi", "64Mi", "8Mi"].map(|size| apply(&mut cluster, size)), [8, 64, 64]);
}

#[test]
fn the_cause_of_a_failed_migration_is_shown_until_another_succeeds() {
    let mut cluster = Watched::new(limited(2));
    cluster.world.spec["shards"] = json!(3);
    let expected = "failed to move slots from cache-0-0 to cache-1-0: no room";
    for (states, error) in [(["failed", "running"], expected), (["failed", "success"], "")] {
        cluster.reconcile(|observed| {
            let peer_id = node(observed, 2).node_id.clone();
            let job = MigrationState { outgoing: true, peer_id, ..MigrationState::default() };
            let job = |state: &str| MigrationState {
                state: state.into(),
                error: "no room".into(),
                ..job.clone()
            };
            node(observed, 0).migrations = states.map(job).into();
        });
        assert_eq!(cluster.status.operation.clone().unwrap().last_error, error);
    }
}

#[test]
fn a_shard_that_is_drained_and_created_again_has_lost_nothing() {
    let mut cluster = Watched::new(limited(2));
    cluster.world.spec["shards"] = json!(1);
    let deletes = |step: &Step| matches!(step, Step::DeleteStatefulSet { .. });
    assert!((0..200).any(|_| cluster.reconcile(|_| ()).steps.iter().any(deletes)));
    assert_eq!(cluster.status.last_served.len(), 1);
    cluster.world.spec["shards"] = json!(2);
    cluster.until_ready();
    assert_eq!(cluster.losses(), 0);
}

#[test]
fn client_buffers_are_bounded_wherever_there_is_a_maxmemory() {
    let bounds = |spec: Value| {
        let world = Watched::new(spec).world;
        let text = &world.objects[&(Kind::ConfigMap, "cache-config".into())]["data"];
        let lines = text["holdfast.conf"].as_str().unwrap().lines();
        lines.filter_map(|l| l.strip_prefix("maxmemory-clients ").map(str::to_owned)).collect()
    };
    let own = json!({"shards": 1, "maxMemory": "1Gi", "config": {"maxmemory-clients": 0}});
    let bounds: [Vec<String>; 3] = [limited(1), own, json!({"shards": 1})].map(bounds);
    assert_eq!(bounds, [vec!["10%"], vec!["\"0\""], vec![]]);
}

/// The kubelet reports the primary's new pod late. Proof that the old process exited must not
/// trigger a takeover while the new process acknowledges writes.
#[test]
fn no_takeover_from_a_primary_whose_new_process_only_its_replica_has_reached() {
    let mut world = Watched::new(json!({"shards": 1, "storage": {"size": "1Gi"}})).world;
    let before = world.observe();
    for (link_up, replica_ms, boot_id, takes_over) in [
        (true, 100, "", false),
        (false, 60_000, "new", false),
        (true, 60_000, "", true),
        (false, 100, "", true),
    ] {
        let mut observed = before.clone();
        let mut former = observed.pods[0].clone();
        let id = std::mem::take(&mut former.container.running_id);
        former.container.ended = Some(EndedContainer { id, finished_at_ms: 0 });
        former.view = NodeView::Silent { for_ms: 5000 };
        observed.departed = vec![former];
        let new = &mut observed.pods[0];
        (new.uid, new.view, new.incarnation) = ("new".into(), NodeView::NotAsked, None);
        new.container = ContainerFact::default();
        let NodeView::Answered { state, for_ms } = &mut observed.pods[1].view else { panic!() };
        (state.link_up, *for_ms) = (link_up, replica_ms);
        (state.peers[0].boot_id, state.peers[0].connected) = (boot_id.into(), !boot_id.is_empty());
        let steps = plan(&world.cluster(), &observed).steps;
        let is_requested = steps.iter().any(|step| matches!(step, Step::Failover { .. }));
        assert_eq!(is_requested, takes_over, "{link_up} {replica_ms} {boot_id}");
    }
}

#[test]
fn a_node_that_is_to_get_lost_slots_is_not_made_a_replica() {
    let mut cluster = Watched::new(json!({"shards": 3}));
    for name in ["cache-1-0", "cache-1-1"] {
        cluster.world.kill(name, false);
        cluster.world.pods.get_mut(name).unwrap().deleting = true;
    }
    let assigns = |step: &Step| matches!(step, Step::AddSlots { on, .. } if on.pod == "cache-1-1");
    let steps = (0..400).find_map(|_| {
        if let Some(pod) = cluster.world.pods.get_mut("cache-1-0") {
            pod.kube_node = "machine-0".into();
        }
        Some(cluster.reconcile(|_| ()).steps).filter(|steps| steps.iter().any(assigns))
    });
    assert!(!steps.unwrap().iter().any(|step| matches!(step, Step::Replicate { .. })));
    cluster.until_ready();
}
