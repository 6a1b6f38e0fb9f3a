//! Demotion, promotion and failback, and the sources that a standby must refuse.

use holdfast_node::base::clock::unix_ms;
use holdfast_testkit::content::assert_same;

use super::pair::{Agent, Cluster, LISTS, write_to};

fn count(cluster: &Cluster) -> u64 {
    let length = |tag| cluster.ask(&format!("LLEN {{{tag}}}list")).parse::<u64>().unwrap();
    (0..LISTS).map(length).sum()
}

#[test]
fn switchovers_lose_nothing_and_copy_nothing() {
    let (mut primary, mut standby) =
        (Cluster::form('a', (2, 0), &[]), Cluster::standby('b', (3, 0), &[]));
    let (writer, mut agent) =
        (write_to(&[&primary, &standby]), Agent::following(&standby, primary.job()));
    for round in 0..4 {
        writer.go_on();
        standby.catch_up();
        let figures = agent.figures();
        assert!(figures.recopied_bytes == 0 && (round == 0 || figures.copied_bytes == 0));
        let token = primary.demote();
        let next = Agent::following(&primary, standby.job());
        next.until_failure("AwaitingPromotion");
        standby.promote(Some(&token));
        agent = next;
        std::mem::swap(&mut primary, &mut standby);
    }
    writer.go_on();
    let acknowledged = writer.stop().len() as u64;
    standby.catch_up();
    assert_same("after the switchovers", &standby.content(), &primary.content());
    assert_eq!(count(&primary), acknowledged);
}

#[test]
fn a_demotion_ends_blocked_pops_and_an_undone_one_takes_its_token_back() {
    let (mut primary, standby) =
        (Cluster::form('a', (1, 0), &[]), Cluster::standby('b', (1, 0), &[]));
    let _agent = Agent::following(&standby, primary.job());
    let mut blocked = primary.nodes[0].connect();
    blocked.send(&["BLPOP", "jobs", "0"]).unwrap();
    holdfast_testkit::eventually("it blocks", || primary.ask("INFO").contains("blocked_clients:1"));
    let token = primary.demote();
    assert!(blocked.read().unwrap().starts_with("-READONLY"));
    standby.until("the token is reached", |state| state.source_token.as_ref() == Some(&token));
    primary.promote(None);
    assert_eq!(primary.ask("SET later 1"), "OK");
    standby.catch_up();
    assert_eq!(
        (standby.ask("GET later"), standby.states()[0].source_token.clone()),
        ("1".into(), None)
    );
}

#[test]
fn failback_after_a_forced_promotion_needs_consent_and_names_the_loss() {
    let (mut old, mut new) = (Cluster::form('a', (2, 0), &[]), Cluster::standby('b', (1, 0), &[]));
    let (writer, mut agent) = (write_to(&[&old]), Agent::following(&new, old.job()));
    writer.go_on();
    new.catch_up();
    agent.process.kill();
    let lost_ms = unix_ms() as i64;
    writer.finish();
    new.promote(None);
    assert!(new.states()[0].complete_ms.is_some_and(|at_ms| at_ms <= lost_ms));
    assert_eq!(new.ask("SET new 1"), "OK");

    old.demote();
    let (before, mut agent) = (old.content(), Agent::following(&old, new.job()));
    assert!(agent.until_failure("Diverged").contains("loses what this cluster accepted from 20"));
    let required = agent.required_consent();
    agent.instructions.recopy = Some("loss-of-another-case".to_owned());
    // A new agent has that consent from its first step on, so its report comes after such a step.
    agent.restart();
    assert_eq!(agent.required_consent(), required);
    assert_same("without consent", &old.content(), &before);
    agent.consent();
    old.catch_up();
    assert_same("with consent", &old.content(), &new.content());
}

#[test]
fn another_source_a_cycle_and_too_little_memory_change_nothing() {
    let (source, other) = (Cluster::form('a', (1, 0), &[]), Cluster::form('c', (1, 0), &[]));
    let standby =
        Cluster::standby('b', (1, 0), &["--maxmemory", "2mb", "--repl-backlog-size", "16kb"]);
    assert_eq!([source.ask("SET a 1"), other.ask("SET c 1")], ["OK"; 2]);
    let follow = |cluster: &Cluster| Agent::following(&standby, cluster.job());
    let agent = follow(&source);
    standby.catch_up();
    drop(agent);
    assert!(follow(&other).until_failure("SourceChanged").contains(&source.id));
    follow(&standby).until_failure("FollowsItself");
    assert_eq!(other.ask("SETRANGE large 4000000 x"), "4000001");
    follow(&other).until_failure("TargetTooSmall");
    let whole = Cluster::form('d', (1, 0), &["--holdfast-mode", "standalone"]);
    assert!(follow(&whole).until_failure("InvalidSettings").contains("spec.mode"));
    assert_eq!([standby.ask("GET a"), standby.ask("DBSIZE")], ["1"; 2]);

    let (left, right) = (Cluster::standby('e', (1, 0), &[]), Cluster::standby('f', (1, 0), &[]));
    let agents = [Agent::following(&left, right.job()), Agent::following(&right, left.job())];
    for agent in agents {
        agent.until_failure("FollowsItself");
    }
}

#[test]
fn an_old_primary_that_has_lost_its_data_copies_it_again() {
    let (mut old, mut new) = (Cluster::form('a', (1, 0), &[]), Cluster::standby('b', (1, 0), &[]));
    let (writer, _agent) = (write_to(&[&old]), Agent::following(&new, old.job()));
    writer.finish();
    new.promote(Some(&old.demote()));
    old.lose_data();
    let _agent = Agent::following(&old, new.job());
    old.catch_up();
    assert_same("after the failback", &old.content(), &new.content());
}

#[test]
fn a_second_standby_gets_no_write_twice_when_it_changes_to_the_new_primary() {
    let mut old = Cluster::form('a', (1, 0), &[]);
    let [mut new, third] = ['b', 'c'].map(|digit| Cluster::standby(digit, (1, 0), &[]));
    let (writer, _agent) = (write_to(&[&old, &new]), Agent::following(&new, old.job()));
    let through_old = Agent::following(&third, old.job());
    writer.go_on();
    let token = old.demote();
    third.until("the token is reached", |state| state.source_token.as_ref() == Some(&token));
    new.promote(Some(&token));
    let _agent = Agent::following(&old, new.job());
    writer.finish();
    third.catch_up();
    assert_same("through the old primary", &third.content(), &new.content());
    drop(through_old);
    let mut direct = Agent::following(&third, new.job());
    direct.until_failure("SourceChanged");
    direct.consent();
    third.catch_up();
    assert_same("from the new primary", &third.content(), &new.content());
}

#[test]
fn of_two_demoted_clusters_neither_may_overwrite_the_other() {
    let (mut old, mut new) = (Cluster::form('a', (1, 0), &[]), Cluster::standby('b', (1, 0), &[]));
    let mut agent = Agent::following(&new, old.job());
    new.promote(Some(&old.demote()));
    agent.process.kill();
    old.promote(None);
    for cluster in [&mut old, &mut new] {
        assert_eq!(cluster.ask("SET own 1"), "OK");
        cluster.demote();
    }
    let agent = Agent::following(&old, new.job());
    assert!(agent.until_failure("AwaitingPromotion").contains("demoted too"));
    assert_eq!(agent.figures().consent, None);
}
