//! Tests of what is remembered between reconciles, and for how long.

use super::*;
use std::ops::SubAssign;

use crate::facts::{ContainerFact, EndedContainer};
use holdfast_wire::state::PeerState;

const A: &str = "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa";
const B: &str = "bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb";

fn state(node_id: &str, boot_id: &str) -> NodeState {
    NodeState { node_id: node_id.into(), boot_id: boot_id.into(), ..NodeState::default() }
}

fn pod(uid: &str, container: &str, state: Option<NodeState>) -> PodFact {
    PodFact {
        name: format!("cache-0-{uid}"),
        shard: 0,
        ordinal: 0,
        uid: uid.into(),
        ip: "10.0.0.1".into(),
        machine: "node1".into(),
        zone: String::new(),
        options: [].into(),
        memory_limit_bytes: None,
        machine_ip: "192.168.0.1".into(),
        revision: String::new(),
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
        container: ContainerFact { running_id: container.into(), ..ContainerFact::default() },
        view: match state {
            Some(state) => NodeView::Answered { state: Box::new(state), for_ms: 0 },
            None => NodeView::Silent { for_ms: 0 },
        },
        incarnation: None,
        oom_kills: Vec::new(),
    }
}

fn pass(history: &mut ClusterHistory, pods: Vec<PodFact>) -> Observed {
    let mut observed = Observed { pods, ..Observed::default() };
    history.digest(&mut observed, Vec::new());
    observed
}

/// Lets the time that a binding needs go by, without waiting.
fn let_it_settle(history: &mut ClusterHistory) {
    for incarnation in history.incarnations.values_mut() {
        if let Some((_, since)) = &mut incarnation.together_since {
            *since -= SETTLE;
        }
    }
}

fn bound_container(observed: &Observed) -> &str {
    &observed.pods[0].incarnation.as_ref().unwrap().container_id
}

#[test]
fn an_incarnation_is_bound_to_its_container_only_when_both_have_been_seen_together_for_a_while() {
    let mut history = ClusterHistory::default();
    let observe = || vec![pod("p", "c1", Some(state(A, "boot1")))];
    assert_eq!(bound_container(&pass(&mut history, observe())), "");
    assert_eq!(bound_container(&pass(&mut history, observe())), "");
    assert!(history.is_settling());
    let_it_settle(&mut history);
    assert_eq!(bound_container(&pass(&mut history, observe())), "c1");
    pass(&mut history, observe());
    assert!(!history.is_settling());
}

#[test]
fn a_new_incarnation_is_never_bound_to_the_container_of_the_last_one() {
    let mut history = ClusterHistory::default();
    pass(&mut history, vec![pod("p", "c1", Some(state(A, "boot1")))]);
    let_it_settle(&mut history);
    pass(&mut history, vec![pod("p", "c1", Some(state(A, "boot1")))]);
    // The node has restarted; the pod still names the container that ended.
    for _ in 0..3 {
        let seen = pass(&mut history, vec![pod("p", "c1", Some(state(A, "boot2")))]);
        assert_eq!(bound_container(&seen), "");
        assert_eq!(seen.pods[0].incarnation.as_ref().unwrap().boot_id, "boot2");
        let_it_settle(&mut history);
    }
    pass(&mut history, vec![pod("p", "c2", Some(state(A, "boot2")))]);
    let_it_settle(&mut history);
    let seen = pass(&mut history, vec![pod("p", "c2", Some(state(A, "boot2")))]);
    assert_eq!(bound_container(&seen), "c2");
}

#[test]
fn a_container_that_is_known_to_have_ended_is_never_bound() {
    let mut history = ClusterHistory::default();
    let mut ended = pod("p", "", None);
    ended.container.ended = Some(EndedContainer { id: "c1".into(), finished_at_ms: 1 });
    pass(&mut history, vec![ended]);
    for _ in 0..3 {
        let seen = pass(&mut history, vec![pod("p", "c1", Some(state(A, "boot2")))]);
        assert_eq!(bound_container(&seen), "");
        let_it_settle(&mut history);
    }
}

#[test]
fn a_departed_pod_keeps_the_longest_grace_period_that_it_had() {
    let mut history = ClusterHistory::default();
    for grace_seconds in [60, 572, 60] {
        pass(&mut history, vec![PodFact { grace_seconds, ..pod("p", "c1", Some(state(A, "b"))) }]);
    }
    assert_eq!(pass(&mut history, Vec::new()).departed[0].grace_seconds, 572);
}

#[test]
fn an_ended_container_is_forgotten_with_its_pod() {
    let mut history = ClusterHistory::default();
    for uid in ["p", "q", "r"] {
        let mut restarted = pod(uid, "new", Some(state(A, uid)));
        restarted.container.ended = Some(EndedContainer { id: uid.repeat(2), finished_at_ms: 1 });
        pass(&mut history, vec![restarted]);
    }
    assert_eq!(history.spent_containers.keys().collect::<Vec<_>>(), ["rr"]);
}

#[test]
fn a_silent_node_keeps_the_incarnation_that_was_last_spoken_with() {
    let mut history = ClusterHistory::default();
    pass(&mut history, vec![pod("p", "c1", Some(state(A, "boot1")))]);
    let_it_settle(&mut history);
    pass(&mut history, vec![pod("p", "c1", Some(state(A, "boot1")))]);
    let seen = pass(&mut history, vec![pod("p", "c1", None)]);
    let incarnation = seen.pods[0].incarnation.as_ref().unwrap();
    assert_eq!((incarnation.boot_id.as_str(), incarnation.container_id.as_str()), ("boot1", "c1"));
}

#[test]
fn a_departed_pod_is_remembered_for_as_long_as_somebody_speaks_of_its_node() {
    let mut history = ClusterHistory::default();
    let speaks_of_a = || {
        let peers = vec![PeerState { node_id: A.into(), ..PeerState::default() }];
        NodeState { peers, ..state(B, "boot9") }
    };
    let other = || pod("q", "c9", Some(speaks_of_a()));
    pass(&mut history, vec![pod("p", "c1", Some(state(A, "boot1"))), other()]);
    let seen = pass(&mut history, vec![other()]);
    assert_eq!(seen.departed.len(), 1);
    assert_eq!(seen.departed[0].incarnation.as_ref().unwrap().boot_id, "boot1");
    history.silent_since.get_mut("p").unwrap().sub_assign(Duration::from_secs(3));
    let later = pass(&mut history, vec![other()]);
    let NodeView::Silent { for_ms: 3000.. } = later.departed[0].view else {
        panic!("a departed node does not serve, and that has a duration: {later:?}");
    };
    // A silent node may still list it.
    let silent = pass(&mut history, vec![pod("q", "c9", None)]);
    assert_eq!(silent.departed.len(), 1);
    let forgotten = pass(&mut history, vec![pod("q", "c9", Some(state(B, "boot9")))]);
    assert!(forgotten.departed.is_empty());
}

#[test]
fn the_last_report_about_a_container_reaches_the_departed_pod() {
    let mut history = ClusterHistory::default();
    pass(&mut history, vec![pod("p", "c1", Some(state(A, "boot1"))), pod("q", "c9", None)]);
    let mut gone = pod("p", "", None);
    gone.container.ended = Some(EndedContainer { id: "c1".into(), finished_at_ms: 7 });
    let mut observed = Observed { pods: vec![pod("q", "c9", None)], ..Observed::default() };
    history.digest(&mut observed, vec![gone]);
    assert_eq!(observed.departed[0].container.ended.as_ref().unwrap().id, "c1");
}

#[test]
fn a_node_that_comes_back_in_another_pod_has_not_departed() {
    let mut history = ClusterHistory::default();
    pass(&mut history, vec![pod("p", "c1", Some(state(A, "boot1")))]);
    let seen = pass(&mut history, vec![pod("p2", "c2", Some(state(A, "boot2")))]);
    assert!(seen.departed.is_empty());
}

#[test]
fn an_answer_ends_a_silence_and_a_silence_ends_an_answer() {
    let mut history = ClusterHistory::default();
    assert_eq!(history.silent("p"), 0);
    assert!(history.is_silent("p"));
    assert_eq!(history.answered("p", &state(A, "boot1")), 0);
    assert!(!history.is_silent("p"));
    history.answering.get_mut("p").unwrap().since -= Duration::from_secs(3);
    assert!(history.answered("p", &state(A, "boot1")) >= 3000);
    // Another incarnation resets the count.
    assert_eq!(history.answered("p", &state(A, "boot2")), 0);
}

#[test]
fn a_late_answer_earns_the_next_pass_its_full_timeout_once() {
    let mut history = ClusterHistory::default();
    history.silent("p");
    history.late_answers().add("p");
    assert!(!history.is_silent("p"));
    assert!(history.is_silent("p"));
}
