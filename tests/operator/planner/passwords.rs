//! Changes of the default user's password, and the delivery of mounted files.

use std::rc::Rc;

use holdfast::plan::{Plan, Step, WaitingFor, plan};
use holdfast::report::{Outcome, report};
use holdfast_wire::passwords::EMPTY_DIGEST;
use serde_json::{Value, json};

use crate::model::World;
use crate::script::{plan_of, say};

/// Reconciles for 30 seconds, or until nothing is left to do. Returns the last plan.
pub(crate) fn settle(world: &mut World) -> Plan {
    for _ in 0..60 {
        let plan = plan_of(world);
        if plan == Plan::default() {
            break;
        }
        plan.steps.iter().for_each(|step| drop(world.carry_out(step)));
        world.tick();
    }
    assert_eq!(world.violations, [""; 0]);
    plan_of(world)
}

#[track_caller]
pub(crate) fn converge(world: &mut World) {
    let plan = settle(world);
    assert!(plan == Plan::default(), "{}", say(&plan));
}

fn cluster_with(default_user: Value) -> World {
    let mut world = World::new(json!({"shards": 1, "auth": {"defaultUser": default_user}}));
    world.passwords.extend([("mine".to_owned(), "first".to_owned())]);
    converge(&mut world);
    world
}

/// The listed passwords, with `~` before those that expire.
fn listed(world: &World) -> Vec<String> {
    let passwords = world.password_record().unwrap().list.default_user.into_iter();
    passwords.map(|one| format!("{}{}", one.until_ms.map_or("", |_| "~"), one.digests)).collect()
}

pub(crate) fn reason(world: &mut World, condition: &str) -> String {
    let (cluster, observed) = (world.cluster(), world.observe());
    let plan = plan(&cluster, &observed);
    let status = report(&world.object(), &cluster, &observed, &plan, &Outcome::default()).status;
    status.conditions.into_iter().find(|one| one.type_ == condition).unwrap().reason
}

pub(crate) fn uids(world: &World) -> Vec<String> {
    world.pods.values().map(|pod| pod.uid.clone()).collect()
}

#[test]
fn a_rotation_lists_the_previous_password_for_the_grace_period_and_restarts_nothing() {
    let sources =
        [("mine", json!({"secretRef": {"name": "mine"}})), ("/a", json!({"passwordFile": "/a"}))];
    for (name, source) in sources {
        let mut world = cluster_with(source);
        let (pods, first) = (uids(&world), listed(&world).remove(0));
        world.passwords.insert(name.to_owned(), "second".to_owned());
        assert_eq!(reason(&mut world, "Ready"), "AllViewsAgree");
        assert_eq!(reason(&mut world, "CredentialsApplied"), "NodesPending");
        converge(&mut world);
        assert_eq!(listed(&world), ["second".to_owned(), format!("~{first}")]);
        let until_ms = world.password_record().unwrap().list.default_user[1].until_ms.unwrap();
        assert!((299_000..=310_000).contains(&(until_ms - world.now_ms)));
        world.now_ms = until_ms;
        assert_eq!(plan_of(&mut world), Plan::default(), "an expiry causes no write");
        world.passwords.insert(name.to_owned(), "third".to_owned());
        converge(&mut world);
        assert_eq!(listed(&world), ["third", "~second"]);
        assert_eq!(uids(&world), pods);
    }
}

#[test]
fn every_source_can_be_switched_to_every_other() {
    let sources = [
        (json!({}), "cache-default-user"),
        (json!({"secretRef": {"name": "mine"}}), "first"),
        (json!({"passwordFile": "/a"}), "/a"),
        (json!({"disabled": true}), "cache-internal"),
    ];
    for (from, old) in &sources {
        for (to, new) in sources.iter().filter(|(to, _)| to != from) {
            let mut world = cluster_with(from.clone());
            world.spec["auth"]["defaultUser"] = to.clone();
            assert_eq!(reason(&mut world, "Ready"), "NotConverged");
            converge(&mut world);
            assert_eq!(listed(&world), [(*new).to_owned(), format!("~{old}")]);
            assert!(world.pods.values().all(|pod| world.password_in(pod).unwrap() == *new));
            assert_eq!(reason(&mut world, "CredentialsApplied"), "NodesAgree");
        }
    }
}

#[test]
fn the_old_password_stays_valid_while_the_update_waits_for_approval() {
    let mut world = cluster_with(json!({}));
    world.spec["update"] = json!({"primary": "Supervised"});
    world.spec["auth"]["defaultUser"] = json!({"secretRef": {"name": "mine"}});
    settle(&mut world);
    world.now_ms += 3_600_000;
    settle(&mut world);
    assert_eq!(listed(&world), ["first", "cache-default-user"]);
    assert_eq!(reason(&mut world, "CredentialsApplied"), "NodesAgree");
}

#[test]
fn a_new_cluster_does_not_miss_the_secret_that_the_operator_is_about_to_create() {
    let own = json!({"shards": 1, "auth": {"defaultUser": {"secretRef": {"name": "later"}}}});
    for (spec, expected) in [(json!({"shards": 1}), "NodesPending"), (own, "SecretMissing")] {
        assert_eq!(reason(&mut World::new(spec), "CredentialsApplied"), expected);
    }
}

#[test]
fn a_switch_changes_no_pod_until_the_secret_exists() {
    let mut world = cluster_with(json!({}));
    let (pods, template) = (uids(&world), world.sets["cache-0"].hash.clone());
    world.spec["auth"]["defaultUser"] = json!({"secretRef": {"name": "later"}});
    assert_eq!(settle(&mut world).waiting_on[0].reason, WaitingFor::Secret);
    assert_eq!(reason(&mut world, "CredentialsApplied"), "SecretMissing");
    assert_eq!((uids(&world), &world.sets["cache-0"].hash), (pods, &template));

    world.passwords.insert("later".to_owned(), "second".to_owned());
    converge(&mut world);
    assert_eq!(listed(&world), ["second", "~cache-default-user"]);
}

#[test]
fn a_cluster_without_a_password_generates_only_that_of_the_control_port() {
    let world = cluster_with(json!({"noPassword": true}));
    let secrets = world.objects.keys().filter(|(kind, _)| kind.as_str() == "Secret");
    let names: Vec<_> = secrets.map(|(_, name)| name).collect();
    assert_eq!(names, ["cache-connection", "cache-internal"]);
    assert!(!world.pods["cache-0-0"].template.to_string().contains("default-user"));
}

#[test]
fn a_foreign_secret_with_the_name_of_the_users_secret_is_left_alone() {
    let mut world = cluster_with(json!({}));
    world.objects.retain(|(_, name), _| name != "cache-users");
    let mut observed = world.observe();
    observed.has_foreign_users_secret = true;
    assert_eq!(plan(&world.cluster(), &observed), Plan::default());
}

#[test]
fn only_pods_with_outdated_files_are_annotated_and_only_a_few_times() {
    let mut world = cluster_with(json!({}));
    assert_eq!(world.mounts.refreshes, 0);
    world.slow_down_kubelets();
    world.spec["config"] = json!({"maxclients": 500});
    converge(&mut world);
    assert_eq!((world.mounts.refreshes, &*reason(&mut world, "ConfigApplied")), (2, "NodesAgree"));

    world.slow_down_kubelets();
    world.mounts.is_stuck = true;
    world.spec["config"] = json!({"maxclients": 600});
    converge(&mut world);
    assert_eq!(world.mounts.refreshes, 2 + 2 * 5);
    assert_eq!(reason(&mut world, "ConfigApplied"), "NodesPending");

    world.mounts.is_stuck = false;
    world.passwords.insert("cache-default-user".to_owned(), "second".to_owned());
    plan_of(&mut world).steps.iter().for_each(|step| world.carry_out(step).unwrap());
    let steps = plan_of(&mut world).steps;
    assert!(matches!(steps[..], [Step::RefreshMounts { .. }, Step::RefreshMounts { .. }]));
    assert_eq!(reason(&mut world, "Ready"), "AllViewsAgree");
}

#[test]
fn a_switch_without_the_users_secret_waits_until_a_node_responds() {
    let mut world = cluster_with(json!({}));
    let (pods, template) = (uids(&world), world.sets["cache-0"].hash.clone());
    world.objects.retain(|(_, name), _| name != "cache-users");
    world.pods.values_mut().for_each(|pod| pod.silenced = true);
    world.spec["auth"]["defaultUser"] = json!({"secretRef": {"name": "mine"}});
    assert!(say(&settle(&mut world)).contains("waits until a node responds"));
    assert_eq!((uids(&world), &world.sets["cache-0"].hash), (pods, &template));
}

#[test]
fn a_password_file_keeps_its_volume_until_the_new_secret_exists() {
    let mut world = cluster_with(json!({"passwordFile": "/a"}));
    let template = world.sets["cache-0"].hash.clone();
    world.spec["auth"]["defaultUser"] = json!({"secretRef": {"name": "later"}});
    world.spec["podTemplate"] = json!({"annotations": {"vault": "off"}});
    settle(&mut world);
    assert_eq!(world.sets["cache-0"].hash, template);
    world.passwords.insert("later".to_owned(), "second".to_owned());
    converge(&mut world);
}

#[test]
fn a_leaked_password_is_revoked_while_a_switch_waits() {
    let mut world = cluster_with(json!({}));
    world.spec["update"] = json!({"primary": "Supervised"});
    world.spec["auth"]["defaultUser"] = json!({"secretRef": {"name": "mine"}});
    settle(&mut world);
    world.spec["auth"]["passwordGraceSeconds"] = json!(0);
    plan_of(&mut world).steps.iter().for_each(|step| drop(world.carry_out(step)));
    assert_eq!(world.password_record().unwrap().list.default_user[1].until_ms, Some(0));
}

#[test]
fn pods_with_different_password_files_are_reported_and_an_empty_one_is_not_listed() {
    let mut world = cluster_with(json!({"passwordFile": "/a"}));
    let stale = Rc::make_mut(&mut world.pods.get_mut("cache-0-1").unwrap().template);
    *stale = serde_json::from_str(&stale.to_string().replace("\"/a\"", "\"/b\"")).unwrap();
    for (digest, list) in [(EMPTY_DIGEST, &["/a"][..]), ("/b", &["/b", "~/a"])] {
        world.passwords.insert("/b".to_owned(), digest.to_owned());
        plan_of(&mut world).steps.iter().for_each(|step| drop(world.carry_out(step)));
        assert_eq!(listed(&world), list);
        assert_eq!(reason(&mut world, "CredentialsApplied"), "NodesPending");
    }
}

#[test]
fn a_user_that_moves_to_files_keeps_its_password_until_every_node_has_read_them() {
    let mut world = cluster_with(json!({}));
    let has_digest = |world: &World| world.users_secret_without_times().contains("app on #first +");
    let user = json!({"name": "app", "rules": "+ping", "passwordSecretRefs": [{"name": "mine"}]});
    world.spec["auth"]["users"] = json!([user]);
    converge(&mut world);
    world.slow_down_kubelets();
    world.mounts.is_stuck = true;
    world.spec["auth"]["users"][0] =
        json!({"name": "app", "rules": "+get", "passwordFiles": ["/a"]});
    settle(&mut world);
    assert!(has_digest(&world) && world.users_secret_without_times().contains("+get"));
    world.mounts = <_>::default();
    converge(&mut world);
    assert!(!has_digest(&world));
    assert_eq!(reason(&mut world, "CredentialsApplied"), "NodesAgree");
}

#[test]
fn an_emptied_generated_password_is_reported_and_stops_an_update() {
    let mut world = cluster_with(json!({}));
    world.spec["image"] = json!({"tag": "2"});
    plan_of(&mut world).steps.iter().for_each(|step| world.carry_out(step).unwrap());
    let (cluster, mut observed) = (world.cluster(), world.observe());
    assert!(say(&plan(&cluster, &observed)).contains("delete pod"));
    observed.passwords.retain(|key, _| key.name != "cache-default-user");
    let plan = plan(&cluster, &observed);
    assert!(plan.steps.is_empty() && say(&plan).contains("has a password"), "{}", say(&plan));
    let status = report(&world.object(), &cluster, &observed, &plan, &Outcome::default()).status;
    assert!(status.conditions.iter().any(|one| one.reason == "SecretMissing"));
}
