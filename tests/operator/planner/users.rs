//! RedisUsers. The model reports each password that a node would refuse too early.

use holdfast::facts::UserSecret;
use holdfast::plan::Step;
use holdfast::resources::Kind;
use serde_json::{Value, json};

use crate::model::World;
use crate::passwords::{converge, reason, settle, uids};
use crate::script::plan_of;

/// A cluster that has opted in later, with the user `a`.
fn cluster() -> World {
    let mut world = World::new(json!({"shards": 1}));
    assert_eq!(put(&mut world, "a", json!({"rules": "+get ~a:*"})), "NotEnabled -");
    let pods = uids(&world);
    world.spec["auth"] = json!({"redisUsers": {"enabled": true}});
    assert_eq!((state(&mut world), uids(&world)), ("NodesAgree a1".to_owned(), pods));
    world
}

fn put(world: &mut World, name: &str, fields: Value) -> String {
    world.put_user(name, fields);
    settle(world);
    world.user_state(name)
}

fn state(world: &mut World) -> String {
    put(world, "a", json!({}))
}

fn rotate(world: &mut World, request: u8) -> String {
    put(world, "a", json!({"rotation": {"request": request}}))
}

fn has(world: &World, text: &str) -> bool {
    world.users_file("cache-0-0").contains(text)
}

#[test]
fn a_password_waits_for_a_pod_that_is_down_and_the_overlap_begins_only_then() {
    let world = &mut cluster();
    world.kill("cache-0-1", true);
    assert_eq!(rotate(world, 1), "Updating a1");
    assert_eq!(put(world, "b", json!({})), "NodesPending -");
    world.now_ms += 7_200_000;
    world.kill("cache-0-1", false);
    assert_eq!(state(world), "NodesAgree a2");
    for (elapsed_ms, passwords) in [(3_560_000, "on #a1 #a2 r"), (60_000, "on #a2 r")] {
        world.now_ms += elapsed_ms;
        converge(world);
        assert!(has(world, passwords));
    }
}

#[test]
fn only_a_higher_request_or_the_schedule_rotates_and_no_overlap_is_shortened() {
    let world = &mut cluster();
    for (request, version) in [(2, 2), (1, 2), (2, 2), (3, 3), (4, 4), (5, 5), (6, 5)] {
        assert_eq!(rotate(world, request), format!("NodesAgree a{version}"));
    }
    world.users.handed_out.clear();
    let revoke = json!({"rotation": {"request": 6, "overlapSeconds": 0, "schedule": "@daily"}});
    assert_eq!(put(world, "a", revoke), "NodesAgree a6");
    assert!(has(world, "on #a6 r"));
    world.now_ms += 3 * 86_400_000;
    assert_eq!(state(world), "NodesAgree a7");
}

#[test]
fn lost_secrets_and_a_watch_without_a_list_lock_nobody_out() {
    let world = &mut cluster();
    rotate(world, 1);
    world.now_ms += 3_700_000;
    world.users.secrets.clear();
    assert_eq!(state(world), "NodesAgree a2");
    world.users.is_unlisted = true;
    converge(world);
    world.slow_down_kubelets();
    world.objects.remove(&(Kind::Secret, "cache-users".to_owned()));
    assert_eq!(settle(world).waiting_on.len(), 1);
    (world.users.is_unlisted, world.users.seed) = (false, "new-");
    assert_eq!(state(world), "NodesAgree a2");
    world.users.secrets.clear();
    assert_eq!(state(world), "NodesAgree new-a3");
}

#[test]
fn a_bad_edit_keeps_the_earlier_rules_until_the_owner_revokes_them() {
    let world = &mut cluster();
    world.versions_by_tag.insert("1".into(), "0.4.0");
    for (rules, why) in
        [("+gte", "InvalidRules"), ("+config", "RulesNotAllowed"), ("+@search", "RuleRefused")]
    {
        assert_eq!(put(world, "a", json!({"rules": rules})), format!("{why} a1"));
        assert!(has(world, "+get ~a:*"));
        assert_eq!(reason(world, "CredentialsApplied"), "NodesAgree");
    }
    world.users.handed_out.clear();
    world.spec["auth"]["redisUsers"]["keys"] = json!(["b:*"]);
    assert!(state(world) == "RuleRefused a1" && !has(world, "user a"));
    world.versions_by_tag.insert("1".into(), "0.5.0");
    assert!(state(world) == "NodesAgree a1" && has(world, "+@search"));
    world.spec["auth"] = json!({});
    assert!(state(world) == "NotEnabled a1" && !has(world, "user a"));
}

#[test]
fn each_refusal_has_its_reason_and_the_cluster_stays_ready() {
    let world = &mut cluster();
    world.passwords.insert("app".into(), "app".into());
    world.spec["auth"]["users"] = json!([{"name": "app", "passwordSecretRefs": [{"name": "app"}]}]);
    world.users.secrets.insert("taken".into(), UserSecret::Foreign);
    for (name, fields, expected) in [
        ("default", json!({}), "NameConflict -"),
        ("app", json!({}), "NameConflict -"),
        ("0", json!({"username": "a"}), "NameConflict -"),
        ("1", json!({"username": "b on nopass"}), "InvalidName -"),
        ("taken", json!({}), "SecretConflict -"),
        ("c", json!({"rotation": {"schedule": "often"}}), "InvalidSchedule c1"),
    ] {
        assert_eq!(put(world, name, fields), expected);
    }
    (10..80).for_each(|number| world.put_user(&number.to_string(), json!({})));
    assert_eq!(reason(world, "Ready"), "AllViewsAgree");
    assert_eq!(put(world, "last", json!({})), "TooManyUsers -");
    world.spec["paused"] = json!(true);
    assert_eq!(put(world, "c", json!({})), "ClusterUnavailable c1");
    assert!(world.users.objects["c"].status.as_ref().unwrap().binding.is_some());
    assert_eq!(world.user_state("a"), "NodesAgree a1");
}

#[test]
fn a_name_passes_on_only_after_every_node_has_removed_its_user() {
    let world = &mut cluster();
    world.delete_user("a");
    world.put_user("b", json!({"username": "a"}));
    for _ in 0..4 {
        let steps = plan_of(world).steps.into_iter().filter(|it| matches!(it, Step::User(_)));
        steps.for_each(|step| world.carry_out(&step).unwrap());
        assert!(has(world, "#a1") && !world.users_file("a new pod").contains("user a"));
    }
    assert_eq!(put(world, "b", json!({})), "NodesAgree b1");
}

#[test]
fn invalid_users_do_not_count_against_the_limit() {
    let world = &mut cluster();
    let faults = [json!({"rules": "+gte"}), json!({"rules": "+config"}), json!({"username": "a"})];
    (0..66).for_each(|number| world.put_user(&number.to_string(), faults[number % 3].clone()));
    settle(world);
    assert_eq!(put(world, "b", json!({})), "NodesAgree b1");
    assert_eq!(world.user_state("9"), "InvalidRules -");
    assert_eq!(put(world, "9", json!({"rules": "+get"})), "NodesAgree 91");
}
