//! The gateway and Sentinel. `model/gateway.rs` checks in every tick that the nodes are reachable.

use holdfast::api::RedisClusterStatus;
use holdfast::plan::{Plan, TakenName};
use holdfast::report::{Outcome, report};
use holdfast::resources::Kind;
use holdfast_wire::tls_stage::TlsStage;
use serde_json::{Value, json};

use crate::model::World;
use crate::script::plan_of;
use crate::tls::{converge, step};

fn created(spec: Value) -> World {
    let mut world = World::new(spec);
    converge(&mut world);
    world.write();
    world
}

fn status(world: &mut World) -> RedisClusterStatus {
    let (plan, observed) = (plan_of(world), world.observe());
    report(&world.object(), &world.cluster(), &observed, &plan, &Outcome::default()).status
}

fn why_not_ready(world: &mut World) -> Option<String> {
    let mut conditions = status(world).conditions.into_iter();
    conditions.find(|it| it.type_ == "Ready" && it.status == "False").map(|it| it.message)
}

fn pod_uids(world: &World) -> Vec<String> {
    world.pods.values().map(|pod| pod.uid.clone()).collect()
}

fn image(template: &Value) -> &str {
    template["spec"]["containers"][0]["image"].as_str().unwrap()
}

#[test]
fn adding_changing_and_removing_both_restarts_no_node_and_leaves_nothing() {
    let mut world = created(json!({"shards": 1, "mode": "Standalone"}));
    let before = world.clone();
    for (field, value) in [
        ("gateway", json!({})),
        ("sentinel", json!({"enabled": true})),
        ("gateway", json!({"replicas": 3, "requestTimeoutSeconds": 5})),
        ("sentinel", json!({"enabled": true, "masterName": "jobs"})),
        ("gateway", Value::Null),
        ("sentinel", Value::Null),
    ] {
        world.spec[field] = value;
        assert!(converge(&mut world) > 0);
        assert_eq!(pod_uids(&world), pod_uids(&before));
    }
    assert_eq!(world.objects, before.objects);
}

#[test]
fn what_concerns_only_the_nodes_stops_no_gateway_pod() {
    let mut world = created(json!({"shards": 1, "mode": "Standalone", "gateway": {}}));
    world.passwords.insert("mine".to_owned(), "one".to_owned());
    let before = pod_uids(&world);
    let edits: [fn(&mut World); 8] = [
        |world| world.spec["resources"] = json!({"limits": {"cpu": 1, "memory": "8Gi"}}),
        |world| world.spec["config"] = json!({"tcp-backlog": 1024}),
        |world| drop(world.annotations.insert("holdfast.dev/restart".into(), "now".into())),
        |world| world.spec["auth"] = json!({"defaultUser": {"secretRef": {"name": "mine"}}}),
        |world| drop(world.passwords.insert("mine".to_owned(), "two".to_owned())),
        |world| world.spec["mode"] = json!("Cluster"),
        |world| world.spec["shards"] = json!(3),
        |world| "2".clone_into(&mut world.operators_tag),
    ];
    for edit in edits {
        edit(&mut world);
        converge(&mut world);
        assert_eq!((world.gateway.pods.len(), world.gateway.stopped), (2, 0));
    }
    assert!(pod_uids(&world).iter().all(|uid| !before.contains(uid)));
}

#[test]
fn a_new_image_reaches_the_gateway_after_every_node_and_ready_waits_for_it() {
    let mut world = created(json!({"shards": 2, "gateway": {}}));
    world.spec["image"] = json!({"tag": "2", "pullSecrets": ["registry"]});
    let is_new = |template: &Value| image(template).ends_with(":2");
    while !world.gateway.pods.iter().all(is_new) {
        assert!(why_not_ready(&mut world).is_some());
        assert_ne!(step(&mut world), Plan::default());
        assert!(world.gateway.stopped == 0 || world.pods.values().all(|pod| is_new(&pod.template)));
    }
    converge(&mut world);
    assert_eq!((why_not_ready(&mut world), world.gateway.stopped), (None, 2));
}

#[test]
fn an_image_that_does_not_start_never_reaches_the_gateway_which_can_still_be_scaled() {
    let mut world = created(json!({"shards": 2, "gateway": {}}));
    (world.spec["image"], world.spec["gateway"]) =
        (json!({"tag": "missing"}), json!({"replicas": 3}));
    (0..40).for_each(|_| drop(step(&mut world)));
    assert_eq!((world.gateway.pods.len(), world.gateway.stopped), (3, 0));
}

#[test]
fn the_cluster_is_not_ready_before_its_gateway_and_says_why() {
    let mut world = World::new(json!({"shards": 1, "gateway": {}}));
    world.gateway.has_no_room = true;
    for _ in 0..40 {
        step(&mut world);
        assert!(why_not_ready(&mut world).is_some());
    }
    let why = "cache-gateway: 0 of 2 gateway pods are ready: Pod cache-gateway-a: Unschedulable";
    assert_eq!(why_not_ready(&mut world).unwrap(), why);
    world.gateway.has_no_room = false;
    converge(&mut world);
    let status = status(&mut world);
    assert_eq!((&*status.phase, status.gateway.unwrap().ready_replicas), ("Ready", 2));
    assert_eq!(status.endpoints.unwrap().gateway, "cache-gateway.shop.svc:6379");
}

#[test]
fn the_gateway_reaches_the_nodes_whenever_a_change_of_tls_is_made_or_reverted() {
    let plaintext = json!({"shards": 1, "gateway": {}});
    let with_tls = json!({"shards": 1, "gateway": {}, "tls": {"secretName": "a"}});
    for (from, to) in [(&plaintext, &with_tls), (&with_tls, &plaintext)] {
        let (before, after) = (created(from.clone()), created(to.clone()));
        let mut world = before.clone();
        world.spec = to.clone();
        while step(&mut world) != Plan::default() {
            let mut reverted = world.clone();
            reverted.spec = from.clone();
            converge(&mut reverted);
            assert_eq!(reverted.gateway.pods, before.gateway.pods);
            let secret = &world.objects[&(Kind::Secret, "cache-connection".to_owned())];
            let has_port = |pod: &Value| pod.to_string().contains("--tls-port");
            let is_early = secret["stringData"]["ssl"] == "true" && *to == with_tls;
            assert!(!is_early || world.gateway.pods.iter().all(has_port));
        }
        assert_eq!(world.gateway.pods, after.gateway.pods);
        // The second update closes the plaintext port.
        assert_eq!(world.gateway.stopped, if *to == with_tls { 4 } else { 2 });
    }
}

#[test]
fn a_gateway_that_cannot_be_replaced_holds_tls_but_not_a_hibernation() {
    let spec = json!({
        "shards": 1, "gateway": {}, "storage": {"size": "1Gi"}, "persistence": {"mode": "aof"},
    });
    let mut world = created(spec);
    world.gateway.has_no_room = true;
    let mut hibernating = world.clone();
    world.spec["tls"] = json!({"secretName": "a"});
    (0..80).for_each(|_| drop(step(&mut world)));
    assert_eq!(world.written_tls_stage(), Some(TlsStage::OpensTls));
    assert!(why_not_ready(&mut world).unwrap().contains("Unschedulable"));
    hibernating.spec["gateway"]["replicas"] = json!(3);
    hibernating.spec["hibernate"] = json!(true);
    converge(&mut hibernating);
    assert!(hibernating.pods.is_empty() && hibernating.gateway.pods.is_empty());
}

#[test]
fn the_connection_secret_never_leads_to_a_foreign_service() {
    let plain = json!({"shards": 1, "mode": "Standalone"});
    for (name, is_new) in [("cache", true), ("cache-gateway", false), ("cache-sentinel", false)] {
        let mut world = if is_new { World::new(plain.clone()) } else { created(plain.clone()) };
        (world.spec["gateway"], world.spec["sentinel"]) = (json!({}), json!({"enabled": true}));
        let is_named = |world: &World| {
            let secret = world.objects.get(&(Kind::Secret, "cache-connection".into()));
            secret.is_some_and(|it| it.to_string().contains(&format!("\"{name}.")))
        };
        let taken = [TakenName {
            kind: Kind::Service,
            name: name.into(),
            why: String::new(),
            is_certain: true,
        }];
        let secret = (Kind::Secret, "cache-connection".to_owned());
        for pass in 0..10 {
            if pass == 5 {
                world.objects.remove(&secret);
            }
            let mut plan = plan_of(&mut world);
            plan.skip_taken_names(&taken, "cache", &world.observe());
            plan.steps.iter().for_each(|step| drop(world.carry_out(step)));
            world.tick();
            assert!(!is_named(&world), "{name}");
            assert!(is_new || world.objects.contains_key(&secret), "a running cluster needs it");
        }
        converge(&mut world);
        assert!(is_named(&world), "{name}");
    }
}

#[test]
fn only_the_read_service_prefers_a_zone_and_no_pod_is_replaced_for_it() {
    let mut world = created(json!({"shards": 1, "mode": "Standalone", "gateway": {}}));
    let pods = crate::passwords::uids(&world);
    for (prefers, expected) in [(true, &["cache-replicas"][..]), (false, &[])] {
        world.spec["networking"] = json!({"preferSameZoneReads": prefers});
        converge(&mut world);
        let all = world.objects.iter();
        let found = all.filter(|(_, it)| it["spec"]["trafficDistribution"] == "PreferClose");
        assert_eq!(found.map(|(key, _)| &*key.1).collect::<Vec<_>>(), expected);
    }
    assert_eq!(crate::passwords::uids(&world), pods);
}
