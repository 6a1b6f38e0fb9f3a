//! Plans and injects faults.
//!
//! Each run enables a random subset of the fault classes (swarm testing: crashes alone find
//! different bugs than all faults together). It then plans at least three faults over the safety
//! phase.

use holdfast_cluster::{ClusterCommand, FailoverKind, RoleChange};

use crate::network::HostId;
use crate::rng::SimRng;
use crate::world::{Due, World};

/// A kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// One process dies and starts again later.
    Crash,
    /// Two processes die at once.
    CrashTwo,
    /// A process dies and starts at another address.
    Move,
    /// All processes do so, like pods after the loss of a rack.
    MoveAll,
    /// A process is stopped for a while and then resumes.
    Stop,
    /// Two groups cannot reach each other.
    Partition,
    /// One host is isolated.
    Isolate,
    /// Frames pass one way only.
    OneWay,
    /// Connections break.
    BreakLinks,
    /// A host crashes right after its next vote.
    CrashAfterVote,
    /// Disk writes fail for a while.
    DiskFails,
    /// Frames are delayed by up to 5 s.
    Slow,
    /// Connections break repeatedly and lose the frames in flight.
    Loss,
    /// A replica gets `CLUSTER FAILOVER FORCE` or `TAKEOVER` while its primary is alive, often
    /// during a partition.
    Command,
}

const KINDS: [Kind; 14] = [
    Kind::Crash,
    Kind::CrashTwo,
    Kind::Move,
    Kind::MoveAll,
    Kind::Stop,
    Kind::Partition,
    Kind::Isolate,
    Kind::OneWay,
    Kind::BreakLinks,
    Kind::CrashAfterVote,
    Kind::DiskFails,
    Kind::Slow,
    Kind::Loss,
    Kind::Command,
];

/// A planned fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Fault {
    /// The kind of fault.
    pub kind: Kind,
    /// How long it lasts, milliseconds.
    pub lasts_ms: u64,
}

/// Plans the faults of a safety phase, each with its start in milliseconds from now.
pub(crate) fn plan(dice: &mut SimRng, phase_ms: u64, lasts_ms_max: u64) -> Vec<(u64, Fault)> {
    let mut on: Vec<Kind> = KINDS.iter().copied().filter(|_| dice.percent(45)).collect();
    if on.is_empty() {
        on.push(Kind::CrashTwo);
    }
    // Severity depends on the seed: some runs have only short faults, others long ones.
    let lasts_ms_max = *dice.one_of(&[2000, lasts_ms_max / 2, lasts_ms_max]).unwrap_or(&2000);
    let count = dice.between(3, 12);
    let mut plan = Vec::new();
    for _ in 0..count {
        let Some(kind) = dice.one_of(&on).copied() else { continue };
        let lasts_ms = dice.between(50, lasts_ms_max.max(100));
        plan.push((dice.between(0, phase_ms), Fault { kind, lasts_ms }));
    }
    plan
}

/// Requests a manual failover. The replica keeps trying for 5 seconds.
pub(crate) fn fail_over(
    world: &mut World,
    replica: HostId,
    kind: FailoverKind,
) -> Result<(), String> {
    world.failover_until = world.now + 5000;
    let kind = crate::durable::harmless(world, kind);
    world.submit(replica, ClusterCommand::Failover(kind)).map(drop)
}

impl Fault {
    /// Injects the fault.
    ///
    /// # Errors
    /// An invariant was violated.
    pub(crate) fn strike(self, world: &mut World) -> Result<(), String> {
        let hosts = world.hosts.len();
        let active: Vec<HostId> = (0..hosts).filter(|at| !world.hosts[*at].is_retired).collect();
        let victim = active[world.dice.index(active.len())];
        if world.verbose {
            println!("{:>8} FAULT {self:?} host {victim}", world.now - crate::world::START_MS);
        }
        match self.kind {
            Kind::Crash => {
                world.coverage.fault("crash");
                self.kill(world, victim);
            }
            Kind::CrashTwo => {
                world.coverage.fault("double crash");
                self.kill(world, victim);
                self.kill(world, (victim + 1) % hosts);
            }
            Kind::Move => {
                world.coverage.fault("new address");
                self.kill(world, victim);
                world.move_host(victim);
            }
            Kind::MoveAll => {
                world.coverage.fault("new addresses for all");
                for host in 0..hosts {
                    self.kill(world, host);
                    world.move_host(host);
                }
            }
            Kind::Stop => {
                world.coverage.fault("stopped process");
                world.stop(victim, self.lasts_ms);
            }
            Kind::Partition => self.partition(world),
            Kind::Isolate => {
                world.coverage.fault("isolated host");
                world.network.isolate(victim, false);
                world.after(self.lasts_ms, Due::Heal);
            }
            Kind::OneWay => {
                world.coverage.fault("one-way cut");
                for other in (0..hosts).filter(|other| *other != victim) {
                    if world.dice.percent(70) {
                        world.network.cut(victim, other);
                    }
                }
                world.after(self.lasts_ms, Due::Heal);
            }
            Kind::BreakLinks => {
                world.coverage.fault("broken links");
                for conn in world.network.all() {
                    if world.dice.percent(30) {
                        world.break_conn(conn);
                    }
                }
            }
            Kind::CrashAfterVote => {
                world.coverage.fault("armed to crash after a vote");
                world.hosts[victim].crash_after_vote = true;
                // Kill another host, to cause an election and so a vote.
                self.kill(world, (victim + 1) % hosts);
            }
            Kind::DiskFails => {
                world.coverage.fault("failing disk");
                world.hosts[victim].disk_fails_until = world.now + self.lasts_ms;
            }
            Kind::Command => self.run_command(world, victim)?,
            Kind::Slow => {
                world.coverage.fault("slow network");
                world.latency_ms_max = *world.dice.one_of(&[50, 300, 1000, 5000]).unwrap_or(&50);
                world.after(self.lasts_ms, Due::Heal);
            }
            Kind::Loss => {
                world.coverage.fault("loss");
                world.loss = *world.dice.one_of(&[10, 100, 1000, 3000]).unwrap_or(&10);
                world.after(self.lasts_ms, Due::Heal);
            }
        }
        Ok(())
    }

    fn kill(self, world: &mut World, victim: HostId) {
        let keeps_data = world.dice.percent(60);
        world.crash(victim, keeps_data);
        world.after(self.lasts_ms, Due::Start(victim));
    }

    fn run_command(self, world: &mut World, first: HostId) -> Result<(), String> {
        let hosts = world.hosts.len();
        // Skip replicas without a copy: promoting one loses data by request.
        let is_replica = |at: &HostId| {
            let one = &world.hosts[*at];
            matches!(one.role, RoleChange::ReplicaOf { id, .. } if one.copy_of == Some(id))
        };
        let Some(replica) = (first..hosts).chain(0..first).find(is_replica) else { return Ok(()) };
        if world.dice.percent(60) {
            self.partition(world);
        }
        // Few runs with arbiters use TAKEOVER, because it suspends most checks for good.
        let kind = if world.dice.percent(if world.is_small { 3 } else { 50 }) {
            world.coverage.fault("manual takeover");
            // There is no election, so its epoch may equal that of one on the other side. Whoever
            // issues a TAKEOVER vouches that the old primary is dead.
            world.checks.taken_over = true;
            FailoverKind::Takeover
        } else {
            world.coverage.fault("manual failover");
            FailoverKind::Force
        };
        fail_over(world, replica, kind)
    }

    fn partition(self, world: &mut World) {
        world.coverage.fault("partition");
        let hosts = world.hosts.len();
        let sides: Vec<bool> = (0..hosts).map(|_| world.dice.percent(50)).collect();
        for from in 0..hosts {
            for to in 0..hosts {
                if sides.get(from) != sides.get(to) {
                    world.network.cut(from, to);
                }
            }
        }
        world.after(self.lasts_ms, Due::Heal);
    }
}
