//! Tests that a report is stable for an idle cluster, and that `Ready` needs every node's
//! agreement.

use holdfast_wire::state::{BootState, CertificateState, NodeRole, NodeState, PeerState};
use serde_json::json;

use super::*;
use crate::api::Carried;
use crate::facts::{
    CertificateFact, ContainerFact, MemoryResources, NodeView, PodFact, StatefulSetFact,
};
use crate::plan::{Waiting, WaitingFor};
use crate::validate::{Defaults, validate};

const PRIMARY: &str = "00000000000000000000000000000000000000aa";
const REPLICA: &str = "00000000000000000000000000000000000000bb";

struct Fixture {
    object: RedisCluster,
    observed: Observed,
    plan: Plan,
    outcome: Outcome,
}

impl Fixture {
    fn cluster(&self) -> ValidatedCluster {
        let defaults = Defaults {
            node_repository: "node".into(),
            node_tag: "1".into(),
            operator_namespace: None,
            has_dns: true,
            for_new_clusters: crate::api::CreationDefaults::default(),
        };
        validate(&self.object, &defaults).unwrap()
    }

    fn report_invalid(&self) -> Report {
        let fault = InvalidSpec { path: "spec.maxMemory".into(), message: "is odd".into() };
        let Self { object, observed, plan, outcome } = self;
        report_invalid(object, &self.cluster(), observed, plan, &[fault], outcome)
    }

    fn report(&self) -> Report {
        report(&self.object, &self.cluster(), &self.observed, &self.plan, &self.outcome)
    }

    fn state(&mut self, pod: usize) -> &mut NodeState {
        match &mut self.observed.pods[pod].view {
            NodeView::Answered { state, .. } => state,
            _ => panic!("the pod does not answer"),
        }
    }
}

fn node(id: &str, address: &str) -> NodeState {
    NodeState {
        node_id: id.into(),
        cluster_id: "c".repeat(40),
        boot: BootState::Ready,
        cluster_ok: true,
        slots_assigned: 16384,
        address: address.into(),
        ..NodeState::default()
    }
}

fn pod(ordinal: u16, state: NodeState) -> PodFact {
    PodFact {
        name: format!("cache-0-{ordinal}"),
        shard: 0,
        ordinal,
        uid: format!("uid-{ordinal}"),
        ip: state.address.clone(),
        machine: "machine".into(),
        zone: String::new(),
        options: [].into(),
        memory_limit_bytes: None,
        machine_ip: "192.168.0.1".into(),
        revision: "r".into(),
        template: String::new(),
        role_label: String::new(),
        refresh: String::new(),
        deleting: false,
        ready: true,
        is_held_up: false,
        grace_seconds: 60,
        evictable_volumes: String::new(),
        has_empty_dir: false,
        created_at_ms: 0,
        container: ContainerFact::default(),
        oom_kills: Vec::new(),
        view: NodeView::Answered { state: Box::new(state), for_ms: 1000 },
        incarnation: None,
    }
}

/// A converged cluster of one shard with one replica.
fn at_rest() -> Fixture {
    let object = serde_json::from_value(json!({
        "apiVersion": "holdfast.dev/v1alpha1",
        "kind": "RedisCluster",
        "metadata": {"name": "cache", "namespace": "shop", "uid": "u", "generation": 3},
        "spec": {"shards": 1},
    }));
    let mut primary = node(PRIMARY, "10.0.0.1");
    primary.slots = vec![(0, 16383)];
    primary.keys = 7;
    let mut replica = node(REPLICA, "10.0.0.2");
    replica.role = NodeRole::Replica;
    replica.primary_id = PRIMARY.into();
    replica.link_up = true;
    let seen = |state: &NodeState| PeerState {
        node_id: state.node_id.clone(),
        role: state.role,
        primary_id: state.primary_id.clone(),
        slots: state.slots.clone(),
        connected: true,
        ..PeerState::default()
    };
    primary.peers = vec![seen(&replica)];
    replica.peers = vec![seen(&primary)];
    let observed = Observed {
        at_ms: 1_700_000_000_000,
        carried: Carried {
            cluster_id: Some("c".repeat(40)),
            template_version: Some(1),
            node_image: Some("node:1".into()),
            restart: String::new(),
            formed: true,
            ..Carried::default()
        },
        stateful_sets: vec![StatefulSetFact {
            name: "cache-0".into(),
            shard: 0,
            uid: "set".into(),
            replicas: 2,
            applied_hash: String::new(),
            revision: "r".into(),
            template: String::new(),
            volume_size: String::new(),
            volume_class: String::new(),
            created_at_ms: 0,
            state: crate::facts::SetState::default(),
            memory: MemoryResources::default(),
            deleting: false,
            has_owner: true,
        }],
        pods: vec![pod(0, primary), pod(1, replica)],
        ..Observed::default()
    };
    let (plan, outcome) = (Plan::default(), Outcome::default());
    Fixture { object: object.unwrap(), observed, plan, outcome }
}

fn condition(status: &RedisClusterStatus, kind: &str) -> (String, String) {
    let found = status.conditions.iter().find(|condition| condition.type_ == kind).unwrap();
    (found.status.clone(), found.reason.clone())
}

fn is_ready(fixture: &Fixture) -> bool {
    condition(&fixture.report().status, "Ready").0 == "True"
}

#[test]
fn a_whole_cluster_is_ready_and_counted() {
    let status = at_rest().report().status;
    assert_eq!(condition(&status, "Ready"), ("True".into(), "AllViewsAgree".into()));
    assert_eq!((status.phase.as_str(), status.shards_ready.as_str()), ("Ready", "1/1"));
    assert_eq!((status.nodes_ready.as_str(), status.slots.ok), ("2/2", 16384));
    assert_eq!(status.observed_generation, 3);
    assert_eq!(status.operation, None);
    assert_eq!(status.selector, "holdfast.dev/cluster=cache,holdfast.dev/role=primary");
}

#[test]
fn a_new_pod_beside_a_silent_primary_is_no_scale_out() {
    let mut fixture = at_rest();
    fixture.observed.pods[0].view = NodeView::Silent { for_ms: 5 };
    let new = fixture.state(1);
    (new.role, new.primary_id, new.peers) = (NodeRole::Primary, String::new(), Vec::new());
    assert_ne!(fixture.report().status.phase, "Scaling");
}

#[test]
fn one_node_that_sees_it_otherwise_is_enough_not_to_be_ready() {
    let mut fixture = at_rest();
    fixture.state(1).peers[0].slots = vec![(0, 16000)];
    assert!(!is_ready(&fixture));
    let mut fixture = at_rest();
    fixture.state(1).cluster_ok = false;
    assert!(!is_ready(&fixture));
    let mut fixture = at_rest();
    fixture.state(0).peers[0].pfail = true;
    assert!(!is_ready(&fixture));
    let mut fixture = at_rest();
    fixture.state(0).peers.clear();
    assert!(!is_ready(&fixture));
    let mut fixture = at_rest();
    fixture.observed.pods[1].view = NodeView::Silent { for_ms: 5 };
    assert!(!is_ready(&fixture));
}

#[test]
fn nothing_is_ready_while_something_is_to_be_done() {
    let mut fixture = at_rest();
    fixture.plan.steps.push(Step::AddFinalizer);
    assert!(!is_ready(&fixture));
    let mut fixture = at_rest();
    fixture.outcome.failed.push((Step::AddFinalizer, "refused".into()));
    let report = fixture.report();
    assert_eq!(condition(&report.status, "Ready").0, "False");
    assert_eq!(report.events[0].reason, "StepFailed");
}

#[test]
fn a_world_at_rest_is_written_to_only_when_its_data_has_grown_by_much() {
    let mut fixture = at_rest();
    fixture.state(0).keys = 7_000_000;
    fixture.state(0).used_bytes = 1 << 30;
    let first = fixture.report().status;
    fixture.object.status = Some(first.clone());
    fixture.observed.at_ms += 3_600_000;
    fixture.state(0).keys = 8_000_000;
    fixture.state(0).used_bytes = 1 << 30;
    let second = fixture.report();
    assert_eq!(second.status, first);
    assert!(second.events.is_empty(), "{:?}", second.events);
    fixture.state(0).keys = 9_000_000;
    assert_eq!(fixture.report().status.shard_status[0].keys, 9_000_000);
}

#[test]
fn figures_are_fresh_once_something_else_changes() {
    let mut fixture = at_rest();
    fixture.object.status = Some(fixture.report().status);
    fixture.state(0).keys = 8;
    fixture.state(1).link_up = false;
    let status = fixture.report().status;
    assert_eq!(status.shard_status[0].keys, 8);
    assert_eq!(status.shard_status[0].health, "Syncing");
    assert_eq!(condition(&status, "Degraded"), ("True".into(), "ReplicaMissing".into()));
}

#[test]
fn a_condition_that_turns_gets_a_new_time_and_others_keep_theirs() {
    let mut fixture = at_rest();
    let first = fixture.report().status;
    fixture.object.status = Some(first.clone());
    fixture.observed.at_ms += 60_000;
    fixture.state(1).link_up = false;
    let second = fixture.report().status;
    let time = |status: &RedisClusterStatus, kind: &str| {
        let found = status.conditions.iter().find(|condition| condition.type_ == kind);
        found.unwrap().last_transition_time.clone()
    };
    assert_ne!(time(&first, "Degraded"), time(&second, "Degraded"));
    assert_eq!(time(&first, "SlotsCovered"), time(&second, "SlotsCovered"));
}

#[test]
fn what_was_recorded_in_this_pass_is_in_the_status() {
    let mut fixture = at_rest();
    fixture.observed.carried.formed = false;
    let carried = Carried { formed: true, ..fixture.observed.carried.clone() };
    fixture.outcome.done.push(Step::Record(carried));
    assert!(fixture.report().status.formed);
}

#[test]
fn a_cluster_is_being_created_until_it_is_ready_for_the_first_time() {
    let mut fixture = at_rest();
    fixture.state(1).link_up = false;
    assert_eq!(fixture.report().status.phase, "Creating");
    for (standing, then) in [("Creating", "Creating"), ("Ready", "Healing")] {
        let status = RedisClusterStatus { phase: standing.into(), ..Default::default() };
        fixture.object.status = Some(status);
        assert_eq!(fixture.report().status.phase, then);
    }
}

/// A cluster that lacks a replica must not stay Healing for as long as no Kubernetes node has room
/// for the pod.
#[test]
fn a_cluster_is_degraded_when_a_copy_is_missing_for_long_and_nothing_repairs_it() {
    let mut fixture = at_rest();
    fixture.object.status = Some(fixture.report().status);
    fixture.observed.pods[1].view = NodeView::NotAsked;
    fixture.plan.waiting_on.push(Waiting {
        reason: WaitingFor::PodRunning,
        about: "cache-0-1".into(),
        message: "the pod has no IP address yet".into(),
    });
    for (later_ms, phase) in [(0, "Healing"), (29_000, "Healing"), (1000, "Degraded")] {
        fixture.observed.at_ms += later_ms;
        let status = fixture.report().status;
        assert_eq!(status.phase, phase);
        fixture.object.status = Some(status);
    }
    fixture.plan.steps.push(Step::AddFinalizer);
    assert_eq!(fixture.report().status.phase, "Healing");
}

#[test]
fn lost_slots_are_a_risk_and_a_warning_once() {
    let mut fixture = at_rest();
    fixture.plan.waiting_on.push(Waiting {
        reason: WaitingFor::LostSlots,
        about: "cache-0".into(),
        message: "every copy is gone".into(),
    });
    let report = fixture.report();
    assert_eq!(condition(&report.status, "DataLossRisk"), ("True".into(), "CopiesLost".into()));
    assert_eq!(report.status.phase, "Blocked");
    assert!(report.events.iter().any(|event| event.warning && event.reason == "CopiesLost"));
    fixture.object.status = Some(report.status);
    assert!(fixture.report().events.is_empty());
}

#[test]
fn an_invalid_spec_changes_nothing_but_what_is_said_of_it() {
    let mut fixture = at_rest();
    let standing = fixture.report().status;
    fixture.object.status = Some(standing.clone());
    let report = fixture.report_invalid();
    assert_eq!(condition(&report.status, "Ready"), ("False".into(), "InvalidSpec".into()));
    assert_eq!(condition(&report.status, "SlotsCovered"), condition(&standing, "SlotsCovered"));
    assert_eq!(report.status.cluster_id, standing.cluster_id);
    assert!(report.events[0].note.contains("spec.maxMemory: is odd"));
}

/// A mistyped option must not freeze the conditions, or no alert would report an outage.
#[test]
fn an_outage_is_reported_beside_an_invalid_spec() {
    let mut fixture = at_rest();
    let (about, message) = ("cache".into(), "no room".into());
    fixture.plan.waiting_on.push(Waiting { reason: WaitingFor::NoRoom, about, message });
    fixture.object.status = Some(fixture.report().status);
    fixture.plan = Plan::default();
    fixture.observed.pods[0].view = NodeView::Silent { for_ms: 0 };
    let status = fixture.report_invalid().status;
    assert_eq!(condition(&status, "DataLossRisk").0, "True", "a typo ends no alarm");
    assert_eq!(condition(&status, "Available").0, "False");
    assert_eq!(condition(&status, "Degraded").1, "ShardDown");
    fixture.object.status = Some(status.clone());
    assert_eq!(fixture.report_invalid().status, status, "and it is not written again and again");
}

/// If a renewal has a broken key, the nodes keep the old certificate. The status and the alert must
/// then use the old one too.
#[test]
fn the_certificate_that_is_reported_is_one_that_nodes_show() {
    let mut fixture = at_rest();
    fixture.object.spec.tls = serde_json::from_value(json!({"secretName": "tls"})).unwrap();
    for pod in 0..fixture.observed.pods.len() {
        fixture.state(pod).tls_stage = holdfast_wire::tls_stage::TlsStage::Tls;
    }
    let soon_ms = fixture.observed.at_ms + 1000;
    let renewed = CertificateState { serial: "2".into(), not_after_ms: 2 * soon_ms };
    fixture.observed.certificate = Some(CertificateFact::Readable(renewed));
    let reported = |fixture: &Fixture| {
        let status = fixture.report().status;
        (status.certificate.clone().unwrap().serial, condition(&status, "TLSReady").1)
    };
    assert_eq!(reported(&fixture), ("2".into(), "CertificateValid".into()));
    fixture.state(1).certificate =
        Some(CertificateState { serial: "1".into(), not_after_ms: soon_ms });
    assert_eq!(reported(&fixture), ("1".into(), "CertificateValid".into()));
    fixture.observed.at_ms = soon_ms;
    assert_eq!(reported(&fixture).1, "CertificateExpired");
    fixture.state(1).certificate_fault = "the key is another one's".into();
    assert_eq!(reported(&fixture).1, "CertificateRefused");
}

#[test]
fn a_new_password_of_the_default_user_is_applied_when_every_node_takes_it() {
    let mut fixture = at_rest();
    fixture.observed.passwords.insert(fixture.cluster().password(), "new".into());
    fixture.state(0).password_digest = "new".into();
    fixture.state(1).password_digest = "old".into();
    assert_eq!(condition(&fixture.report().status, "CredentialsApplied").1, "NodesPending");
    fixture.state(1).password_digest = "new".into();
    assert_eq!(condition(&fixture.report().status, "CredentialsApplied").0, "True");
}

/// The step must name the missing Secret, not the pods that cannot run because of it.
#[test]
fn a_secret_that_is_waited_for_is_reported_before_what_follows_from_it() {
    let mut fixture = at_rest();
    fixture.observed.pods[0].view = NodeView::NotAsked;
    for (reason, about) in [(WaitingFor::PodRunning, "cache-0-0"), (WaitingFor::Secret, "Secret a")]
    {
        fixture.plan.waiting_on.push(Waiting { reason, about: about.into(), message: "no".into() });
    }
    assert_eq!(fixture.report().status.operation.unwrap().step, "Secret a: no");
}
