//! Tests of the requests that each step becomes.

use super::*;

fn address(pod: &str) -> Address {
    Address { pod: pod.into(), ip: "10.0.0.1".into(), node_id: "a".repeat(40).parse().unwrap() }
}

fn object() -> RedisCluster {
    let object = serde_json::json!({
        "apiVersion": "holdfast.dev/v1alpha1", "kind": "RedisCluster",
        "metadata": {"name": "cache", "finalizers": ["other/one"]},
        "spec": {"shards": 3},
        "status": {"phase": "Ready", "clusterId": "old"},
    });
    serde_json::from_value(object).unwrap()
}

fn args_of(step: &Step) -> Vec<String> {
    node_commands(step).iter().map(|it| format!("{}: {}", it.at.pod, it.words.join(" "))).collect()
}

#[test]
fn slots_are_named_by_inclusive_ranges() {
    let slots = SlotSet::from_ranges(&[(0, 99), (200, 200)]);
    let target = "b".repeat(40).parse().unwrap();
    let step = Step::MigrateSlots { source: address("cache-0-0"), target, slots };
    let target = "b".repeat(40);
    let expected = format!("cache-0-0: CLUSTER MIGRATESLOTS SLOTSRANGE 0 99 200 200 NODE {target}");
    assert_eq!(args_of(&step), [expected]);
    let step = Step::AddSlots {
        on: address("cache-0-0"),
        slots: SlotSet::from_ranges(&[(5461, 10922)]),
        lost: false,
    };
    let add = "cache-0-0: CLUSTER ADDSLOTSRANGE 5461 10922";
    assert_eq!(args_of(&step), [add]);
    let Step::AddSlots { on, slots, .. } = step else { unreachable!() };
    let reassignment = Step::AddSlots { on, slots, lost: true };
    assert_eq!(
        args_of(&reassignment),
        ["cache-0-0: CLUSTER BUMPEPOCH", add],
        "it outdoes old claims"
    );
}

#[test]
fn a_dataless_owner_gives_up_its_slots_only_while_it_is_empty() {
    let on = address("cache-0-0");
    let slots = SlotSet::from_ranges(&[(0, 99)]);
    let own = Step::FreeSlots { on: on.clone(), node_id: on.node_id, slots: slots.clone() };
    assert_eq!(args_of(&own), ["cache-0-0: CLUSTER FLUSHSLOTS"]);
    let believed = Step::FreeSlots { on, node_id: "d".repeat(40).parse().unwrap(), slots };
    assert_eq!(args_of(&believed), ["cache-0-0: CLUSTER DELSLOTSRANGE 0 99"]);
}

#[test]
fn a_death_is_reported_to_everybody_at_once() {
    let step = Step::DeclareDead {
        on: vec![address("cache-0-0"), address("cache-1-0")],
        node_id: "d".repeat(40).parse().unwrap(),
        boot_id: "0f".repeat(16),
        config_epoch: 7,
        evidence: "its container has ended".into(),
    };
    let tail = format!("HOLDFAST DEAD {} {} 7", "d".repeat(40), "0f".repeat(16));
    assert_eq!(args_of(&step), [format!("cache-0-0: {tail}"), format!("cache-1-0: {tail}")]);
}

#[test]
fn a_node_that_has_forgotten_already_is_as_desired() {
    let node_id = "b".repeat(40).parse().unwrap();
    let step = Step::Forget { on: address("cache-0-0"), node_id };
    let command = node_commands(&step).remove(0);
    assert_eq!(command.already, ["ERR Unknown node"]);
}

#[test]
fn a_node_that_has_met_others_needs_no_first_epoch_any_more() {
    let step = Step::SetConfigEpoch { on: address("cache-0-0"), epoch: 1 };
    let command = node_commands(&step).remove(0);
    let refusal = "ERR The user can assign a config epoch only when the node does not know any \
                   other node.";
    assert!(command.already.iter().any(|already| refusal.starts_with(already)));
}

#[test]
fn a_record_changes_nothing_else_in_the_status() {
    let carried = Carried { cluster_id: Some("new".into()), ..Carried::default() };
    let status = recorded(&object(), &carried);
    assert_eq!((status.phase.as_str(), status.cluster_id.as_str()), ("Ready", "new"));
}

#[test]
fn the_finalizers_of_others_stay() {
    assert_eq!(finalizers(&object(), &Step::AddFinalizer), ["other/one", FINALIZER]);
    assert_eq!(finalizers(&object(), &Step::RemoveFinalizer), ["other/one"]);
}
