//! TLS between nodes is turned on and off. `model/tls.rs` checks the invariants in every tick.

use holdfast::facts::CertificateFact;
use holdfast::plan::Plan;
use holdfast::report::{Outcome, report};
use holdfast::resources::Kind;
use holdfast_wire::slot::SLOTS;
use holdfast_wire::state::CertificateState;
use holdfast_wire::tls_stage::TlsStage;
use serde_json::{Value, json};

use crate::model::World;
use crate::script::{plan_of, say};

fn plaintext() -> Value {
    json!({"shards": 2})
}

fn with_tls() -> Value {
    json!({"shards": 2, "tls": {"secretName": "a", "clientAuth": "Required"}})
}

fn for_clients() -> Value {
    json!({"shards": 2, "tls": {"secretName": "a", "bus": false, "plaintextPort": true}})
}

/// One reconcile and one tick. Returns the plan.
pub(crate) fn step(world: &mut World) -> Plan {
    let plan = plan_of(world);
    plan.steps.iter().for_each(|step| drop(world.carry_out(step)));
    world.tick();
    assert_eq!(world.violations, [""; 0]);
    plan
}

/// Returns the number of reconciles that it took.
pub(crate) fn converge(world: &mut World) -> usize {
    let done = (0..300).find(|_| step(world) == Plan::default());
    done.unwrap_or_else(|| panic!("it does not converge:\n{}", say(&plan_of(world))))
}

fn created(spec: Value) -> World {
    let mut world = World::new(spec);
    converge(&mut world);
    world.write();
    world
}

fn run_until(world: &mut World, stage: TlsStage) {
    let mut stages = (0..300).map(|_| (step(world), world.written_tls_stage()).1);
    assert!(stages.any(|written| written == Some(stage)));
}

fn state(world: &World) -> (Vec<&Value>, Vec<&String>) {
    (world.objects.values().collect(), world.pods.values().map(|pod| &pod.revision).collect())
}

fn tls_reason(world: &mut World) -> String {
    let (plan, observed) = (plan_of(world), world.observe());
    let outcome = Outcome::default();
    let status = report(&world.object(), &world.cluster(), &observed, &plan, &outcome).status;
    status.conditions.into_iter().find(|found| found.type_ == "TLSReady").unwrap().reason
}

#[test]
#[ignore = "slow"]
fn an_edit_ends_like_a_new_cluster_and_can_be_reverted_at_any_moment() {
    for (one, other) in [(plaintext(), with_tls()), (for_clients(), with_tls())] {
        for (from, to) in [(&one, &other), (&other, &one)] {
            let (before, after) = (created(from.clone()), created(to.clone()));
            let mut world = before.clone();
            world.spec = to.clone();
            while step(&mut world) != Plan::default() {
                let mut reverted = world.clone();
                reverted.spec = from.clone();
                converge(&mut reverted);
                assert_eq!(state(&reverted), state(&before));
                assert_eq!(reverted.slots_with_their_key().len(), SLOTS);
            }
            assert_eq!(state(&world), state(&after));
            assert_eq!(world.slots_with_their_key().len(), SLOTS);
        }
    }
}

#[test]
fn tls_is_not_ready_until_the_last_pod_is_replaced() {
    let mut world = created(plaintext());
    world.spec = with_tls();
    let target = created(with_tls()).pods["cache-0-0"].revision.clone();
    while world.pods.values().any(|pod| pod.revision != target) {
        assert_eq!(tls_reason(&mut world), "TransitionInProgress");
        step(&mut world);
    }
    converge(&mut world);
    assert_ne!(tls_reason(&mut world), "TransitionInProgress");
}

#[test]
fn a_silent_node_holds_the_stage_and_a_deleted_config_map_keeps_it() {
    let mut world = created(plaintext());
    world.spec = with_tls();
    run_until(&mut world, TlsStage::AcceptsTls);
    world.pods.get_mut("cache-1-0").unwrap().silenced = true;
    (0..6).for_each(|_| drop(step(&mut world)));
    world.objects.retain(|(kind, _), _| *kind != Kind::ConfigMap);
    (0..6).for_each(|_| drop(step(&mut world)));
    assert_eq!(world.written_tls_stage(), Some(TlsStage::AcceptsTls));
    world.pods.get_mut("cache-1-0").unwrap().silenced = false;
    converge(&mut world);
}

#[test]
fn a_node_that_started_from_a_stale_file_does_not_drag_the_stage_back() {
    let mut world = created(with_tls());
    world.spec = plaintext();
    run_until(&mut world, TlsStage::AcceptsTls);
    world.nodes.values_mut().find(|node| node.alive).unwrap().tls_stage = TlsStage::Tls;
    plan_of(&mut world).steps.iter().for_each(|step| drop(world.carry_out(step)));
    assert_eq!(world.written_tls_stage(), Some(TlsStage::AcceptsTls));
}

#[test]
fn client_certificates_stay_required_while_tls_is_removed() {
    let mut world = created(with_tls());
    world.spec = plaintext();
    run_until(&mut world, TlsStage::AcceptsTls);
    let config_map = world.objects[&(Kind::ConfigMap, "cache-config".to_owned())].to_string();
    assert!(config_map.contains("tls-auth-clients yes"), "{config_map}");
}

#[test]
fn tls_is_not_ready_while_a_node_that_missed_the_last_stage_is_silent() {
    let mut world = created(with_tls());
    world.pods.get_mut("cache-1-1").unwrap().silenced = true;
    let (plan, mut observed) = (plan_of(&mut world), world.observe());
    let valid = CertificateState { not_after_ms: i64::from(u32::MAX), ..Default::default() };
    observed.certificate = Some(CertificateFact::Readable(valid));
    let mut object = world.object();
    for reason in ["CertificateValid", "TransitionInProgress"] {
        let report = report(&object, &world.cluster(), &observed, &plan, &Outcome::default());
        let conditions = &mut object.status.insert(report.status).conditions;
        let found = conditions.iter_mut().find(|found| found.type_ == "TLSReady").unwrap();
        assert_eq!(std::mem::replace(&mut found.reason, "TransitionInProgress".into()), reason);
    }
}
