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
pub enum Kind {
    /// One process dies and starts again later.
    Crash,
    /// Two processes die at once.
    CrashTwo,
    /// A process dies and starts at another address.
    Move,
    /// All of them do, as pods after the loss of a rack.
    MoveAll,
    /// A process is stopped for a while and goes on as if nothing had been.
    Stop,
    /// Two groups cannot reach each other.
    Partition,
    /// One host is alone.
    Isolate,
    /// Frames pass one way only.
    OneWay,
    /// Connections break.
    BreakLinks,
    /// The next vote of a host is the last thing it does before it dies.
    CrashAfterVote,
    /// A disk takes no writes for a while.
    DiskFails,
    /// Frames take long: up to 5 s.
    Slow,
    /// Connections break again and again, with what is on them.
    Loss,
    /// Somebody orders a replica to take over although its primary lives, often in the middle of
    /// a partition.
    Order,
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
    Kind::Order,
];

/// A fault of the plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fault {
    /// What.
    pub kind: Kind,
    /// How long it lasts, milliseconds.
    pub lasts_ms: u64,
}

/// The plan of a safety phase: moments (milliseconds from now) and faults.
pub fn plan(dice: &mut SimRng, phase_ms: u64, lasts_ms_max: u64) -> Vec<(u64, Fault)> {
    let mut on: Vec<Kind> = KINDS.iter().copied().filter(|_| dice.percent(45)).collect();
    if on.is_empty() {
        on.push(Kind::CrashTwo);
    }
    // How strong is part of the seed: some lives have short troubles only, some long ones.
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

impl Fault {
    /// Makes it happen.
    ///
    /// # Errors
    /// An invariant that broke in the course of it.
    pub fn strike(self, world: &mut World) -> Result<(), String> {
        let hosts = world.hosts.len();
        let victim = world.dice.index(hosts);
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
                // Without an election there is no vote: another one dies now.
                self.kill(world, (victim + 1) % hosts);
            }
            Kind::DiskFails => {
                world.coverage.fault("failing disk");
                world.hosts[victim].disk_fails_until = world.now + self.lasts_ms;
            }
            Kind::Order => self.order(world, victim)?,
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

    fn order(self, world: &mut World, first: HostId) -> Result<(), String> {
        let hosts = world.hosts.len();
        // Whoever orders an empty replica to take over gets what he ordered.
        let is_replica = |at: &HostId| {
            let place = &world.hosts[*at];
            matches!(place.role, RoleChange::ReplicaOf { id, .. } if place.copy_of == Some(id))
        };
        let Some(replica) = (first..hosts).chain(0..first).find(is_replica) else { return Ok(()) };
        if world.dice.percent(60) {
            self.partition(world);
        }
        let kind = if world.dice.percent(50) {
            world.coverage.fault("manual takeover");
            // Nobody is asked, so its epoch may be that of an election on the other side, and who
            // orders it answers for the death of the old primary.
            world.checks.taken_over = true;
            FailoverKind::Takeover
        } else {
            world.coverage.fault("manual failover");
            FailoverKind::Force
        };
        world.tell(replica, ClusterCommand::Failover(kind)).map(drop)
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
