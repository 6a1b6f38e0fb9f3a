//! Tests of a standby's stages, of what keeps it read-only, and of what its status claims.

use holdfast::api::{Carried, StandbyStatus};
use holdfast::plan::{Plan, Step, plan, plan_for_invalid_spec};
use holdfast::report::{Outcome, report, report_invalid};
use holdfast::resources::Kind;
use holdfast_wire::standby::token;
use serde_json::{Value, json};

use crate::model::{SOURCE, World};

/// What some reconciles have done.
#[derive(Default)]
struct Done {
    steps: Vec<String>,
    events: Vec<String>,
    status_writes: usize,
}

fn run(world: &mut World, passes: usize) -> Done {
    let mut done = Done::default();
    for _ in 0..passes {
        let (mut object, (cluster, faults)) = (world.object(), world.sifted());
        object.status = Some(world.agent.status.clone());
        let (observed, is_valid) = (world.observe(), faults.is_empty());
        let plan = if is_valid { plan } else { plan_for_invalid_spec }(&cluster, &observed);
        for step in &plan.steps {
            let must_succeed = matches!(step, Step::Seal { .. } | Step::Promote { .. });
            assert!(world.carry_out(step).is_ok() || !must_succeed, "{step}");
        }
        let outcome = Outcome { done: plan.steps.clone(), failed: Vec::new() };
        let report = if is_valid {
            report(&object, &cluster, &observed, &plan, &outcome)
        } else {
            report_invalid(&object, &cluster, &observed, &plan, &faults, &outcome)
        };
        world.carried = Carried::from_status(Some(&report.status));
        done.status_writes += usize::from(world.agent.status != report.status);
        world.agent.status = report.status;
        done.events.extend(report.events.into_iter().map(|event| event.reason));
        done.steps.extend(plan.steps.iter().map(ToString::to_string));
        world.tick();
    }
    assert_eq!(world.violations, [""; 0]);
    done
}

fn promote_one_shard(world: &mut World) {
    let step = plan(&world.cluster(), &world.observe()).steps.remove(0);
    assert!(matches!(step, Step::Promote { .. }), "{step}");
    world.carry_out(&step).unwrap();
}

pub(crate) fn following() -> Value {
    json!({"source": {"address": "east:6379"}})
}

pub(crate) fn status(world: &World) -> StandbyStatus {
    world.agent.status.standby.clone().unwrap()
}

/// `expected` is the stage, and the status and the reason of the condition.
#[track_caller]
pub(crate) fn assert_role(world: &World, expected: &str) {
    let one = world.agent.status.conditions.iter().find(|one| one.type_ == "Standby").unwrap();
    let found = format!("{:?} {} {}", status(world).stage, one.status, one.reason);
    assert_eq!(found, expected, "{}", one.message);
}

pub(crate) fn set_token(world: &mut World, token: &str) {
    world.spec["standby"]["enabled"] = json!(false);
    world.spec["standby"]["promotionToken"] = json!(token);
}

/// Demotes the source, and gives its token to the standby.
pub(crate) fn demote_source(world: &mut World) -> String {
    let token = token(SOURCE, world.now_ms);
    world.standby.source_token = Some(token.clone());
    set_token(world, &token);
    token
}

pub(crate) fn promote_by_force(world: &mut World) {
    world.spec["standby"]["enabled"] = json!(false);
    world.spec["standby"]["forcePromotion"] = json!(true);
}

fn created(standby: Value) -> World {
    let (storage, persistence) = (json!({"size": "1Gi"}), json!({"mode": "aof"}));
    let spec = json!({"shards": 2, "storage": storage, "persistence": persistence});
    let mut world = World::new(spec);
    world.spec["standby"] = standby;
    world
}

fn settled(standby: Value) -> World {
    let mut world = created(standby);
    run(&mut world, 25);
    assert_eq!(world.agent.status.phase, "Ready");
    world
}

fn has_set(world: &World, name: &str) -> bool {
    world.objects.contains_key(&(Kind::StatefulSet, name.to_owned()))
}

#[test]
fn a_new_standby_is_never_open_and_is_ready_and_backed_up_only_with_its_copy() {
    let mut world = created(following());
    world.spec["backup"] = json!({"destination": {"url": "s3://a"}, "continuous": true});
    world.standby.failure = Some(("SourceUnavailable", None));
    for _ in 0..25 {
        run(&mut world, 1);
        assert!(world.open_pods().is_empty() && world.agent.status.phase != "Ready");
    }
    assert_role(&world, "Standby False SourceUnavailable");
    assert_eq!((&*world.agent.status.phase, status(&world).incomplete_slots), ("Copying", 16384));
    assert!(!has_set(&world, "cache-backup") && status(&world).demotion_token.is_none());
    world.standby.failure = None;
    run(&mut world, 8);
    assert_role(&world, "Standby True Following");
    assert!(has_set(&world, "cache-backup") && world.agent.status.phase == "Ready");
    assert_eq!(status(&world).source_cluster.unwrap(), SOURCE);
}

#[test]
fn a_cluster_without_the_feature_has_no_trace_of_it() {
    let world = settled(Value::Null);
    assert_eq!(world.agent.status.standby, None);
    assert!(world.agent.status.conditions.iter().all(|one| one.type_ != "Standby"));
}

#[test]
fn a_following_standby_gets_no_step_and_few_status_writes_and_its_lag_grows_without_its_agent() {
    let mut world = settled(following());
    let minute = run(&mut world, 120);
    assert!(minute.steps.is_empty() && (5..=7).contains(&minute.status_writes));
    world.standby.is_agent_down = true;
    assert!(run(&mut world, 120).status_writes < 20);
    assert_role(&world, "Standby False AgentUnavailable");
    assert!((48..=60).contains(&status(&world).lag_seconds.unwrap()));
}

#[test]
fn a_demotion_takes_four_reconciles_holds_back_an_update_and_seals_a_new_primary_again() {
    let mut world = settled(Value::Null);
    world.write();
    world.slow_down_kubelets();
    (world.spec["standby"], world.spec["image"]) = (json!({}), json!({"tag": "2"}));
    let done = run(&mut world, 4);
    assert_role(&world, "Standby False NoSource");
    assert!(world.is_sealed() && status(&world).demotion_token == status(&world).term);
    assert!(!done.steps.iter().any(|step| step.starts_with("delete pod")), "{:?}", done.steps);
    assert_eq!(done.events, ["Demoting", "Demoted"]);
    let before = status(&world).demotion_token;
    assert!(!run(&mut world, 30).steps.iter().any(|step| step.starts_with("delete pod")));
    assert!(run(&mut world, 90).steps.iter().any(|step| step.starts_with("delete pod")));
    assert!(world.is_sealed() && status(&world).demotion_token == before);
    assert_eq!(world.agent.status.phase, "Ready");
}

#[test]
fn a_promotion_opens_the_primaries_in_two_reconciles_without_the_kubelets() {
    let mut world = settled(following());
    world.slow_down_kubelets();
    world.mounts.is_stuck = true;
    let replica = world.agent.status.shard_status[0].replicas[0].pod.clone();
    world.standby.behind = Some(replica.leak());
    demote_source(&mut world);
    run(&mut world, 30);
    assert_role(&world, "Standby False AwaitingToken");
    world.standby.behind = None;
    run(&mut world, 2);
    assert_eq!(world.open_pods().len(), 4);
    assert!(run(&mut world, 3).events.contains(&"Promoted".to_owned()));
    assert_role(&world, "Primary False Promoted");
    assert!(!has_set(&world, "cache-standby"));
}

#[test]
fn a_wrong_or_old_token_changes_nothing_and_says_which_it_is() {
    let mut world = settled(following());
    let (own, old) = (token(&world.agent.status.cluster_id, 1), token(SOURCE, 1));
    for (given, of_source, expected) in [
        ("nonsense", None, "is not a demotion token"),
        (&*own, None, "this cluster's own"),
        ("other.1", None, "from another cluster"),
        (&*old, Some(token(SOURCE, 2)), "demoted again later"),
        (&*old, None, "the source is not demoted with it"),
    ] {
        world.standby.source_token = of_source;
        set_token(&mut world, given);
        run(&mut world, 15);
        assert_role(&world, "Standby False InvalidToken");
        let status = status(&world);
        assert!(status.message.contains(expected), "{}", status.message);
        assert!(world.open_pods().is_empty() && status.lag_seconds <= Some(1));
        assert_eq!(world.agent.status.phase, "Blocked");
    }
}

#[test]
fn a_token_promotes_only_once() {
    let mut world = settled(following());
    let token = demote_source(&mut world);
    run(&mut world, 6);
    world.spec["standby"] = following();
    run(&mut world, 10);
    set_token(&mut world, &token);
    run(&mut world, 6);
    assert_eq!(status(&world).source_token, Some(token));
    assert_role(&world, "Standby False InvalidToken");
}

#[test]
fn no_earlier_manifest_promotes_a_cluster_again() {
    let mut world = settled(following());
    let mut manifests = Vec::new();
    for request in ["token", "flag", "term", "token", "term"] {
        if request == "token" {
            demote_source(&mut world);
        } else {
            promote_by_force(&mut world);
            let term = status(&world).term.filter(|_| request == "term");
            world.spec["standby"]["forcePromotionTerm"] = json!(term);
        }
        run(&mut world, 10);
        assert_role(&world, "Primary False Promoted");
        manifests.push(std::mem::replace(&mut world.spec["standby"], following()));
        run(&mut world, 10);
        for manifest in &manifests {
            world.spec["standby"] = manifest.clone();
            run(&mut world, 10);
            assert_eq!(world.open_pods(), [""; 0], "{manifest} after {request}");
            assert_eq!(world.agent.status.phase, "Blocked");
        }
        world.spec["standby"] = following();
        run(&mut world, 3);
    }
}

#[test]
fn a_flag_in_the_manifest_of_a_primary_does_not_undo_its_demotion() {
    let manifest = json!({"enabled": false, "forcePromotion": true});
    let mut world = settled(manifest.clone());
    for standby in [following(), manifest] {
        world.spec["standby"] = standby;
        run(&mut world, 10);
    }
    assert_role(&world, "Standby False PromotionRefused");
    let StandbyStatus { message, term, .. } = status(&world);
    assert!(message.ends_with(&term.unwrap()), "{message}");
}

#[test]
fn the_status_names_the_shards_that_a_promotion_would_leave_full_or_down() {
    let mut world = settled(following());
    assert_eq!(status(&world).promotion_risk, None);
    world.write();
    world.spec["maxMemory"] = json!("4Mi");
    world.annotations.insert("holdfast.dev/evict-down-to".into(), "4Mi".into());
    run(&mut world, 5);
    let full = "would refuse writes, with more data than maxmemory (4Mi)";
    assert_eq!(status(&world).promotion_risk.unwrap(), format!("shards 0, 1 {full}"));
    world.pods.iter_mut().for_each(|(name, pod)| pod.silenced = name.starts_with("cache-1-"));
    run(&mut world, 1);
    let expected = format!("shard 1 would have no primary; shard 0 {full}");
    assert_eq!(status(&world).promotion_risk.unwrap(), expected);
}

#[test]
fn only_a_token_or_force_in_a_valid_spec_that_is_not_paused_opens_a_standby() {
    let forced = json!({"enabled": false, "forcePromotion": true});
    for (standby, field, value, expected) in [
        (Value::Null, "paused", json!(false), "PromotionRefused"),
        (json!({"enabled": false}), "paused", json!(false), "PromotionRefused"),
        (forced.clone(), "paused", json!(true), "Promoting"),
        (forced, "maxMemory", json!("plenty"), "Promoting"),
    ] {
        let mut world = settled(following());
        (world.spec["standby"], world.spec[field]) = (standby, value);
        run(&mut world, 10);
        assert_role(&world, &format!("Standby False {expected}"));
        assert!(world.open_pods().is_empty() && world.agent.status.phase != "Ready");
    }
}

#[test]
fn a_forced_promotion_needs_no_agent_and_keeps_the_time_of_the_data() {
    let mut world = settled(following());
    world.standby.is_agent_down = true;
    run(&mut world, 40);
    let until = status(&world).complete_until;
    world.spec["standby"] = json!({"enabled": false, "forcePromotion": true});
    assert!(run(&mut world, 4).events.contains(&"PromotionForced".to_owned()));
    assert_role(&world, "Primary False Promoted");
    let promotion = status(&world).promotion.unwrap();
    assert!(promotion.forced && until.is_some() && promotion.complete_until == until);
    assert_eq!(run(&mut world, 40).status_writes, 0);
}

#[test]
fn a_demotion_waits_for_a_promotion_that_is_half_done_and_has_a_new_term() {
    let mut world = settled(following());
    let first = status(&world).term;
    promote_by_force(&mut world);
    run(&mut world, 1);
    promote_one_shard(&mut world);
    world.spec["standby"] = following();
    let events = run(&mut world, 12).events;
    assert_eq!(events[..3], ["Promoted", "Demoting", "Demoted"]);
    assert!(world.open_pods().is_empty() && status(&world).term != first);
}

#[test]
fn an_open_primary_withdraws_the_token() {
    let mut world = settled(Value::Null);
    world.spec["standby"] = json!({});
    run(&mut world, 5);
    let before = status(&world).demotion_token.unwrap();
    world.standby.ended.insert((0, before.clone()));
    run(&mut world, 6);
    assert_ne!(status(&world).demotion_token.unwrap(), before);
}

#[test]
fn a_standby_that_loses_its_status_or_is_restored_stays_read_only() {
    for is_restored in [false, true] {
        let mut world = settled(following());
        world.spec["standby"]["enabled"] = json!(false);
        if is_restored {
            world.restore(true);
        } else {
            world.spec["standby"] = Value::Null;
        }
        (world.agent.status, world.carried) = Default::default();
        for _ in 0..60 {
            run(&mut world, 1);
            assert_eq!(world.open_pods(), [""; 0]);
        }
        assert_role(&world, "Standby False PromotionRefused");
    }
}

#[test]
fn a_promotion_that_loses_its_status_half_way_is_finished() {
    let mut world = settled(following());
    demote_source(&mut world);
    run(&mut world, 2);
    promote_one_shard(&mut world);
    (world.agent.status, world.carried) = Default::default();
    run(&mut world, 8);
    assert_role(&world, "Primary False Promoted");
}

#[test]
fn data_is_given_up_only_with_the_consent_for_that_case() {
    let mut world = settled(following());
    world.standby.failure = Some(("Diverged", Some("c0ffee".into())));
    world.spec["standby"]["acceptDataLoss"] = json!("earlier");
    assert_eq!(run(&mut world, 6).events, ["Diverged"]);
    assert_role(&world, "Standby False Diverged");
    let StandbyStatus { message, data_loss_id, .. } = status(&world);
    assert_eq!(message, "7 keys, or run kubectl holdfast accept-data-loss cache");
    world.spec["standby"]["acceptDataLoss"] = json!(data_loss_id);
    run(&mut world, 4);
    assert_role(&world, "Standby True Following");
}

#[test]
fn a_standby_scales_heals_and_hibernates_and_replaces_an_outdated_agent() {
    let mut world = settled(following());
    world.spec["shards"] = json!(3);
    world.spec["standby"]["source"]["address"] = json!("north:6379");
    world.kill("cache-0-0", false);
    let steps = run(&mut world, 60).steps;
    assert!(steps.contains(&"delete the outdated Pod cache-standby".to_owned()));
    assert_eq!((world.agent.status.ready_shards, &*world.agent.status.phase), (3, "Ready"));
    world.spec["hibernate"] = json!(true);
    run(&mut world, 40);
    assert_role(&world, "Standby False Hibernated");
    assert!(world.pods.is_empty() && !has_set(&world, "cache-standby"));
    world.spec["hibernate"] = json!(false);
    run(&mut world, 40);
    assert_role(&world, "Standby True Following");
    assert_eq!(plan(&world.cluster(), &world.observe()), Plan::default());
}

#[test]
fn a_primary_that_is_demoted_during_its_hibernation_wakes_read_only() {
    let mut world = settled(Value::Null);
    world.spec["hibernate"] = json!(true);
    run(&mut world, 40);
    (world.spec["standby"], world.spec["hibernate"]) = (following(), json!(false));
    for _ in 0..40 {
        run(&mut world, 1);
        assert_eq!(world.open_pods(), [""; 0]);
    }
    assert_role(&world, "Standby True Following");
}

#[test]
fn the_agent_of_an_archive_gets_its_delay_and_the_memory_of_a_shard() {
    let mut world = created(json!({"archive": {"source": {"url": "s3://a"}, "delay": "1m"}}));
    world.spec["resources"] = json!({"limits": {"memory": "4Gi"}});
    run(&mut world, 25);
    let set = &world.objects[&(Kind::StatefulSet, "cache-standby".to_owned())];
    let agent = &set["spec"]["template"]["spec"]["containers"][0];
    let settings: Value = serde_json::from_str(agent["args"][1].as_str().unwrap()).unwrap();
    assert_eq!((&settings["standby"]["delayMs"], &settings["job"]), (&json!(60_000), &Value::Null));
    assert_eq!(agent["args"][2], "--needs-revision");
    assert_eq!(agent["resources"]["requests"]["memory"], "3136Mi");
}

#[test]
fn an_old_primary_that_has_followed_and_then_lost_its_data_is_incomplete() {
    let mut world = settled(json!({"enabled": false, "source": {"address": "west:6379"}}));
    world.spec["standby"]["enabled"] = json!(true);
    run(&mut world, 20);
    assert_role(&world, "Standby True Following");
    (world.standby.copy, world.standby.is_agent_down) = (None, true);
    run(&mut world, 3);
    assert!(status(&world).promotion_risk.unwrap().starts_with("shards 0, 1 would lack keys"));
    promote_by_force(&mut world);
    run(&mut world, 10);
    assert_eq!(status(&world).promotion.unwrap().incomplete_slots, 16384);
}

#[test]
fn a_standby_whose_nodes_have_ended_its_term_is_closed_with_a_new_one() {
    let mut world = settled(following());
    let first = status(&world).term.unwrap();
    world.standby.ended.insert((0, first.clone()));
    run(&mut world, 20);
    assert!(world.open_pods().is_empty() && status(&world).term != Some(first));
    assert_eq!(status(&world).demotion_token, None);
}

#[test]
fn a_token_that_was_reached_before_the_link_broke_waits_for_the_source() {
    let mut world = settled(following());
    let token = token(SOURCE, world.now_ms);
    world.standby.source_token = Some(token.clone());
    run(&mut world, 3);
    world.standby.failure = Some(("SourceUnavailable", None));
    run(&mut world, 20);
    set_token(&mut world, &token);
    run(&mut world, 10);
    assert_role(&world, "Standby False AwaitingToken");
    assert!(status(&world).message.contains("still demoted"));
    world.standby.failure = None;
    run(&mut world, 10);
    assert_role(&world, "Primary False Promoted");
}
