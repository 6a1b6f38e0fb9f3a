//! The failure detector: silence is detected quickly, and mere lateness is tolerated.

use crate::harness::Net;

impl Net {
    /// Isolates this host from all others, or reconnects it.
    fn set_cut(&mut self, at: usize, is_cut: bool) {
        for other in (0..self.hosts.len()).filter(|other| *other != at) {
            let pair = (at.min(other), at.max(other));
            if is_cut {
                self.cut.insert(pair);
            } else {
                self.cut.remove(&pair);
            }
        }
    }

    fn failures_seen(&self) -> u64 {
        self.nodes().map(|node| node.counters().failures_seen).sum()
    }

    fn elections(&self) -> u64 {
        self.nodes().map(|node| node.counters().elections).sum()
    }
}

fn settled(replicas: usize) -> Net {
    let mut net = Net::cluster(3, replicas);
    net.run(3000);
    net
}

#[test]
fn a_primary_that_is_cut_off_is_replaced_within_a_second() {
    let mut net = settled(1);
    let new = net.id(3);
    net.set_cut(0, true);
    let took = net.run_until("a new owner", |net| {
        [1, 2].iter().all(|at| net.node(*at).health.ok && net.node(*at).slots.has_slots(new))
    });
    assert!((600..1000).contains(&took), "{took} ms, with a node timeout of 15 s");
    net.set_cut(0, false);
    net.run_until("the old one follows", |net| net.node(0).primary() == Some(new));
}

#[test]
fn a_stopped_process_is_replaced_within_a_second_and_follows_when_it_goes_on() {
    let mut net = settled(1);
    let new = net.id(3);
    net.hosts[0].frozen = true;
    let took = net.run_until("a new owner", |net| net.node(1).slots.has_slots(new));
    assert!((600..1000).contains(&took), "{took} ms");
    net.run(10_000);
    let seen = net.failures_seen();
    net.thaw(0);
    let took = net.run_until("it follows", |net| net.node(0).primary() == Some(new));
    assert!(took < 200, "{took} ms");
    assert_eq!(net.failures_seen(), seen, "who slept accuses nobody");
}

/// A primary without replicas that stalls for a second must not take the whole cluster down. Redis
/// waits for the node timeout.
#[test]
fn a_primary_that_nobody_can_replace_does_not_end_the_service_of_others_by_a_short_silence() {
    let mut net = settled(0);
    net.hosts[0].frozen = true;
    net.run(10_000);
    assert!(net.node(1).peers[&net.id(0)].failed());
    assert!(net.node(1).health.ok && net.node(2).health.ok);
    net.run(10_000);
    assert!(!net.node(1).health.ok, "the node timeout is over");
    net.thaw(0);
    let took = net.run_until("ok", |net| net.nodes().all(|node| node.health.ok));
    assert!(took < 2000, "{took} ms");
}

#[test]
fn who_was_not_scheduled_accuses_nobody() {
    let mut net = settled(0);
    // Two of three: their suspicions would be a majority.
    for _ in 0..20 {
        (0..2).for_each(|at| net.hosts[at].frozen = true);
        net.run(550);
        (0..2).for_each(|at| net.thaw(at));
        net.run(30);
    }
    (0..2).for_each(|at| net.hosts[at].frozen = true);
    net.run(20_000);
    (0..2).for_each(|at| net.thaw(at));
    net.run(1000);
    assert!(net.nodes().all(|node| node.peers.values().all(|peer| !peer.failed())));
    assert_eq!(net.failures_seen(), 0);
}

/// A host is suspended for longer than the node timeout. When it resumes, its nodes must not
/// consider the others silent, by the adaptive timeout or by the node timeout.
#[test]
fn a_host_that_slept_loses_nobody() {
    for silence_ms in [600, 0] {
        let mut net = Net::new(6);
        for host in &mut net.hosts {
            host.config.silence_ms = silence_ms;
        }
        net.form(3);
        for _ in 0..5 {
            (0..6).for_each(|at| net.hosts[at].frozen = true);
            net.run(40_000);
            (0..6).for_each(|at| net.thaw(at));
            net.run(1500);
        }
        assert_eq!((net.failures_seen(), net.elections()), (0, 0));
    }
}

/// A fifth of a core is 20 ms of each 100 ms.
#[test]
fn a_throttled_process_is_no_dead_one() {
    let mut net = settled(1);
    for _ in 0..600 {
        net.hosts[0].frozen = true;
        net.run(80);
        net.thaw(0);
        net.run(20);
    }
    assert_eq!((net.failures_seen(), net.elections()), (0, 0));
}

#[test]
fn who_is_late_as_usual_is_given_more_time() {
    let mut net = settled(1);
    for late_ms in (100..900).step_by(50) {
        for _ in 0..3 {
            net.hosts[0].frozen = true;
            net.run(late_ms);
            net.thaw(0);
            net.run(30);
        }
    }
    assert_eq!(net.failures_seen(), 0);
}

#[test]
fn a_flapping_link_costs_one_failover_for_a_real_loss() {
    let mut net = settled(1);
    for round in 0..60 {
        net.set_cut(0, true);
        net.run(300 + round % 7 * 20);
        net.set_cut(0, false);
        net.run(300);
    }
    assert_eq!(net.elections(), 0, "what is back at once was not lost");
    for _ in 0..10 {
        net.set_cut(0, true);
        net.run(4000);
        net.set_cut(0, false);
        net.run(4000);
    }
    let won: u64 = net.nodes().map(|node| node.counters().elections_won).sum();
    assert_eq!(won, 1, "the one that comes and goes is a replica after the first loss");
}

#[test]
fn two_suspicions_of_different_moments_are_no_majority() {
    let mut net = settled(0);
    for round in 0..10 {
        let pair = (round % 2, 2);
        net.cut.insert(pair);
        net.run(1500);
        net.cut.remove(&pair);
        net.run(500);
    }
    assert_eq!(net.failures_seen(), 0);
}

/// A node that was a replica has not been probed during that time. It must not be suspected for
/// that silence when it becomes a primary.
#[test]
fn a_new_primary_is_not_blamed_for_the_time_in_which_nobody_asked_it() {
    let mut net = settled(1);
    for new in [3, 0, 3] {
        net.ok(new, crate::ClusterCommand::Failover(crate::FailoverKind::Graceful));
        net.run(5000);
        assert!(net.node(new).is_primary());
    }
    assert!(net.nodes().all(|node| node.peers.values().all(|peer| peer.cleared.is_none())));
}

/// The ping to a partitioned primary is lost. When the node returns as a replica, its new primary
/// must clear FAIL soon instead of waiting half a minute for that ping's reply.
#[test]
fn a_node_that_is_back_is_soon_well_for_everybody() {
    let mut net = Net::cluster(3, 1);
    let old = net.id(0);
    net.run(2000);
    net.cut.extend((1..6).map(|other| (0, other)));
    net.run_until("replaced", |net| net.node(3).is_primary());
    net.run(1200);
    net.cut.clear();
    let took = net.run_until("well", |net| {
        (1..6).all(|at| net.node(at).peers[&old].well()) && !net.node(0).is_primary()
    });
    assert!(took < 3500, "{took} ms");
}

/// Primary 0 and its replica 3 are Holdfast nodes. The other voters use only the node timeout.
fn with_stock_voters(age_ms: u64) -> Net {
    let mut net = Net::new(6);
    for (at, host) in net.hosts.iter_mut().enumerate() {
        host.config.allow_foreign_nodes = true;
        host.config.lease_ms = 0;
        host.config.silence_ms = if at == 3 { 600 } else { 0 };
    }
    net.form(3);
    (net.hosts[1].stock, net.hosts[2].stock) = (true, true);
    net.run(20_000 + age_ms);
    net
}

/// On their own, Redis and Valkey voters take up to 1.5 node timeouts to suspect a primary.
#[test]
fn stock_voters_replace_a_silent_primary_within_half_a_second_of_the_node_timeout() {
    for age_ms in [0, 1300, 2700, 4100] {
        let mut net = with_stock_voters(age_ms);
        net.hosts[0].frozen = true;
        let took = net.run_until("a new owner", |net| net.node(1).slots.has_slots(net.id(3)));
        assert!((15_000..15_500).contains(&took), "{took} ms");
    }
}

#[test]
fn a_primary_that_one_stock_voter_and_its_replica_miss_is_not_replaced() {
    let mut net = with_stock_voters(0);
    net.cut.extend([(0, 1), (0, 3)]);
    net.run(60_000);
    assert_eq!((net.failures_seen(), net.elections()), (0, 0));
}
