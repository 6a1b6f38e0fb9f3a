//! Write leases: a successor never acknowledges writes while its predecessor still can.

use holdfast_wire::id::NodeId;

use crate::harness::{Net, ip, share};
use crate::{ClusterCommand, CommandFacts, Event, FailoverKind, Token};

impl Net {
    /// Owns slots and may acknowledge writes at this moment.
    fn acknowledges(&self, at: usize) -> bool {
        let Some(node) = self.hosts[at].node.as_ref() else { return false };
        let owns =
            node.is_primary() && node.slots.has_slots(node.id()) && node.reported().is_none();
        owns && !self.hosts[at].paused && self.hosts[at].lease.allows(self.now)
    }

    /// Runs until `second` may acknowledge writes, and checks every millisecond that `first` never
    /// may at the same time. Returns the elapsed time.
    fn until_successor(&mut self, first: usize, second: usize) -> u64 {
        let start = self.now;
        while !self.acknowledges(second) {
            assert!(self.now.since(start) < 60_000, "the successor has no leave within a minute");
            self.run(1);
            let both = self.acknowledges(first) && self.acknowledges(second);
            assert!(!both, "S3: both acknowledge after {} ms", self.now.since(start));
        }
        self.now.since(start)
    }

    /// Checks every millisecond that a primary holds its lease.
    fn keep_lease(&mut self, at: usize, ms: u64) {
        for _ in 0..ms {
            self.run(1);
            assert!(self.acknowledges(at), "host {at} of {} at {}", self.hosts.len(), self.now);
        }
    }

    fn isolate(&mut self, at: usize) {
        for other in (0..self.hosts.len()).filter(|other| *other != at) {
            self.cut.insert((at.min(other), at.max(other)));
        }
    }
}

/// `count` primaries without replicas, which know each other from nodes.conf.
fn primaries(count: usize) -> Net {
    let mut net = Net::new(count);
    let line = |at: usize, flags: &str| {
        let (id, (first, last)) = (NodeId([at as u8 + 1; 20]), share(at, count).ranges()[0]);
        let (ip, epoch) = (ip(at), at + 1);
        format!("{id} {ip}:6379@16379 {flags} - 0 0 {epoch} connected {first}-{last}\n")
    };
    for (me, host) in net.hosts[..count].iter_mut().enumerate() {
        let flags = |at: usize| if at == me { "myself,master" } else { "master" };
        host.disk = Some((0..count).map(|at| line(at, flags(at))).collect());
        host.has_keys = true;
    }
    (0..count).for_each(|at| net.start(at));
    net.run_until("leave for all", |net| (0..count).all(|at| net.acknowledges(at)));
    net.run(500);
    net
}

/// With 20 primaries, lease requests go out in rotation. With few, they go to all voters.
#[test]
fn a_primary_with_a_living_majority_keeps_its_lease_through_lost_packets() {
    for count in [3, 5, 20] {
        let mut net = primaries(count);
        for only_a_majority_lives in [false, true] {
            if only_a_majority_lives {
                (count / 2 + 1..count).for_each(|at| net.kill(at));
            }
            for pause_ms in [300, 333, 366] {
                // A large cluster relies on TCP to retransmit, and resends only on a new link.
                if count < 20 {
                    net.isolate(0);
                }
                net.keep_lease(0, 100);
                net.cut.clear();
                net.keep_lease(0, pause_ms);
            }
        }
    }
}

/// Without rotation, 50 primaries send 24,500 lease requests per second, and four times as many
/// while they have no lease. Two cores cannot answer in time, so none ever gets a lease.
#[test]
fn many_primaries_leave_a_small_host_in_peace_and_miss_nobody() {
    let mut net = primaries(30);
    let sent = |net: &Net| net.node(0).counters.sent.lease;
    let before = sent(&net);
    net.run(1000);
    let sent = sent(&net) - before;
    assert!(sent < 240, "questions and answers of one node in a second: {sent}");
    let lost = net.id(7);
    net.hosts[7].frozen = true;
    let took = net.run_until("a failure", |net| net.node(0).peers[&lost].failed());
    assert!(took < 1000, "{took} ms");
}

fn with_leases() -> Net {
    let mut net = Net::cluster(3, 1);
    net.run(1500);
    assert!((0..3).all(|at| net.acknowledges(at)));
    net
}

#[test]
fn a_primary_that_is_cut_off_acknowledges_nothing_after_a_lease() {
    let mut net = with_leases();
    net.isolate(0);
    net.run(401);
    assert!(!net.acknowledges(0));
    net.run(2000);
    assert!(net.acknowledges(1) && net.acknowledges(2), "the majority goes on");
    assert!(net.acknowledges(3), "with a successor");
    net.cut.clear();
    net.run_until("it follows", |net| !net.node(0).is_primary());
}

#[test]
fn a_primary_without_replicas_that_was_cut_off_goes_on_soon() {
    let mut net = Net::cluster(3, 0);
    net.run(1500);
    net.isolate(0);
    net.run(5000);
    assert!(!net.acknowledges(0));
    net.cut.clear();
    let took = net.run_until("leave again", |net| net.acknowledges(0) && net.node(0).health.ok);
    assert!(took < 3000, "{took} ms");
}

#[test]
fn a_forced_successor_waits_for_the_lease_of_a_predecessor_that_lives() {
    let mut net = with_leases();
    // The predecessor and its successor do not hear each other; the voters hear both.
    net.cut.insert((0, 3));
    net.ok(3, ClusterCommand::Failover(FailoverKind::Force));
    let took = net.until_successor(0, 3);
    assert!(took < 700, "{took} ms");
    net.run(1000);
    assert!(!net.acknowledges(0));
}

#[test]
fn the_successor_of_a_dead_primary_need_not_wait_for_its_lease() {
    let mut net = with_leases();
    let killed = net.now;
    net.kill(0);
    net.until_successor(0, 3);
    // The election itself takes up to its spread of 50 ms and a few round trips.
    let took = net.now.since(killed);
    assert!(took < 250, "{took} ms");
}

/// A primary that can send but not receive keeps requesting leases. If the voters granted them
/// until they marked it FAIL, its successor would have to wait for the last grant to expire.
#[test]
fn a_primary_that_hears_nobody_does_not_keep_its_successor_waiting() {
    let mut net = with_leases();
    net.cut.insert((0, 0));
    let took = net.until_successor(0, 3);
    assert!((600..1000).contains(&took), "{took} ms");
}

/// A firewall refuses connections to a live primary's bus port and resets its links. That is no
/// proof of death: the primary can still acknowledge writes.
#[test]
fn a_primary_whose_bus_alone_refuses_keeps_its_lease_until_it_runs_out() {
    let mut net = with_leases();
    net.wall_in(0);
    let took = net.until_successor(0, 3);
    assert!((300..1500).contains(&took), "{took} ms");
}

/// A clock that is being slewed runs faster or slower than others for a while.
#[test]
fn a_voter_keeps_its_promise_also_when_its_clock_is_faster_than_the_primarys() {
    let mut net = with_leases();
    net.cut.insert((0, 3));
    net.ok(3, ClusterCommand::Failover(FailoverKind::Force));
    net.run_until("it has won", |net| net.node(3).is_primary());
    // The predecessor receives nothing from now on.
    net.isolate(0);
    let crate::Lease::Until(until) = net.hosts[0].lease else { panic!("no lease") };
    net.until_successor(0, 3);
    let spare = net.now.since(until);
    assert!(spare >= 400 / 6, "{spare} ms");
}

/// With `appendfsync always`, replies wait for the disk. The last writes before a switchover must
/// still be acknowledged, which is safe because the successor has them.
#[test]
fn a_primary_that_switches_over_may_say_for_a_lease_what_it_wrote_before() {
    let mut net = with_leases();
    net.ok(3, ClusterCommand::Failover(FailoverKind::Graceful));
    net.run_until("it gave its leave back", |net| net.node(0).manual.paused_offset.is_some());
    assert!(net.hosts[0].paused && net.hosts[0].lease.allows(net.now));
    net.isolate(0);
    net.run(401);
    assert!(!net.hosts[0].lease.allows(net.now));
    net.run_until("the hand-over was given up", |net| !net.hosts[0].paused);
    assert!(!net.hosts[0].lease.allows(net.now), "without leave it takes no writes");
}

/// A voter that is cut off from the winner before its claim arrives keeps granting to the
/// predecessor. If both sides counted the shard's own vote, both would have a majority.
#[test]
fn a_successor_does_not_enter_by_the_voice_that_its_predecessor_counts_too() {
    let mut net = with_leases();
    net.cut.insert((0, 3));
    net.ok(3, ClusterCommand::Failover(FailoverKind::Force));
    net.run_until("it has won", |net| net.node(3).is_primary());
    for here in [0, 1] {
        net.cut.extend((2..6).map(|there| (here, there)));
    }
    for _ in 0..1500 {
        net.run(2);
        assert!(!(net.acknowledges(0) && net.acknowledges(3)), "S3");
    }
    assert!(net.acknowledges(0), "a majority still takes it for the owner");
    assert!(!net.acknowledges(3));
    net.cut.clear();
    net.until_successor(0, 3);
}

/// Two successors without a first lease must not vouch for each other while the primaries that they
/// replaced still have a majority on the other side of a partition.
#[test]
fn a_successor_that_has_not_entered_votes_for_nobody() {
    let mut net = with_leases();
    net.cut.insert((0, 3));
    net.ok(3, ClusterCommand::Failover(FailoverKind::Force));
    net.run_until("it has won", |net| net.node(3).is_primary());
    for here in [0, 1] {
        net.cut.extend((2..6).map(|there| (here, there)));
    }
    net.run(100);
    net.ok(4, ClusterCommand::Failover(FailoverKind::Force));
    for _ in 0..1500 {
        net.run(2);
        assert!(!(net.acknowledges(1) && net.acknowledges(4)), "S3");
    }
    assert!(!net.node(4).is_primary(), "of three voters one has a vote to give");
}

/// `redis-cli --cluster reshard` claims a slot every few milliseconds, and each claim waits for the
/// disk. The node must keep renewing its lease meanwhile.
#[test]
fn a_claim_that_waits_for_the_disk_costs_no_lease() {
    let mut net = with_leases();
    net.hosts[1].disk_ms = 3000;
    net.feed(
        1,
        Event::Command {
            token: Token(9),
            command: ClusterCommand::BumpEpoch,
            facts: CommandFacts::default(),
        },
    );
    for _ in 0..3000 {
        net.run(1);
        assert!((0..3).all(|at| net.hosts[at].lease.allows(net.now)), "at {:?}", net.now);
    }
}

/// A cloned volume is started next to the original, so two processes have one node id. They must
/// not both get leases and acknowledge writes for the same slots.
#[test]
fn of_two_processes_with_one_id_the_first_alone_is_heard_until_it_is_over() {
    let mut net = Net::cluster(3, 0);
    net.run(1500);
    let id = net.id(0);
    net.hosts.push(Net::new(4).hosts.remove(3));
    net.hosts[3].disk = net.hosts[0].disk.clone();
    // Give it a different boot id.
    net.kill(3);
    net.start(3);
    for ms in 0..5000 {
        if ms % 700 == 0 {
            // All links of the first one break, and it connects again.
            net.wall_in(0);
            net.hosts[0].walled = false;
        }
        net.run(1);
        assert!(net.acknowledges(0) && !net.acknowledges(3), "S3 after {ms} ms");
        assert!([1, 2].iter().all(|at| net.node(*at).peers[&id].ip == Some(ip(0))));
    }
    net.kill(0);
    let took = net.run_until("the other one is the node", |net| net.acknowledges(3));
    assert!(took < 2000, "{took} ms");
    net.run_until("everybody hears it", |net| {
        [1, 2].iter().all(|at| net.node(*at).peers[&id].ip == Some(ip(3)))
    });
}

/// A host loses power, and its node restarts elsewhere. No connection of the first incarnation is
/// ever reset.
#[test]
fn a_process_whose_host_is_gone_is_soon_over() {
    let mut net = with_leases();
    let id = net.id(3);
    net.isolate(3);
    net.kill(3);
    net.cut.clear();
    net.hosts[3].ip = ip(9);
    net.start(3);
    let took = net.run_until("the new life is heard", |net| {
        (0..3).all(|at| net.node(at).peers[&id].ip == Some(ip(9)))
    });
    assert!(took < 2000, "{took} ms");
}

#[test]
fn a_switchover_passes_the_lease_on() {
    let mut net = with_leases();
    net.ok(3, ClusterCommand::Failover(FailoverKind::Graceful));
    net.run_until("the pause", |net| net.hosts[0].paused);
    let took = net.until_successor(0, 3);
    assert!(took < 50, "{took} ms");
}

/// A fast disk persists the claim in the millisecond in which the election is won. Replies to a
/// lease request from that millisecond do not count, so the next request must not wait for an
/// unrelated event. That would make about 1 switchover in 14 take over 50 ms.
#[test]
fn a_successor_with_a_quick_disk_waits_for_nothing_else() {
    let mut net = with_leases();
    net.hosts[3].disk_ms = 0;
    net.ok(3, ClusterCommand::Failover(FailoverKind::Graceful));
    net.run_until("the pause", |net| net.hosts[0].paused);
    let took = net.until_successor(0, 3);
    assert!(took < 20, "{took} ms");
}

#[test]
fn a_voter_that_started_again_waits_before_it_grants() {
    let mut net = with_leases();
    net.kill(1);
    net.kill(2);
    net.run(10);
    net.start(1);
    let start = net.now;
    net.run_until("a grant", |net| net.acknowledges(0) && net.now.since(start) > 450);
    assert!(net.now.since(start) >= 800, "granted {} ms after its start", net.now.since(start));
}

/// A replaced primary may announce its replica role before its successor's claim arrives. Its slots
/// then have no owner and only two voters seem to remain, which must not disable leases.
#[test]
fn slots_without_an_owner_for_a_moment_do_not_end_leases() {
    let mut net = with_leases();
    net.cut.insert((1, 3));
    net.ok(3, ClusterCommand::Failover(FailoverKind::Graceful));
    net.until_successor(0, 3);
    net.isolate(1);
    assert!(net.node(1).slots.size() <= 3);
    net.run(401);
    assert!(!net.acknowledges(1));
}

#[test]
fn below_three_voters_there_are_no_leases() {
    let mut net = Net::cluster(2, 1);
    net.isolate(0);
    net.run(1000);
    assert_eq!(net.hosts[0].lease, crate::Lease::Off);
}
