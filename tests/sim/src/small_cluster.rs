//! The scenario with arbiters: a cluster moves between one, two and three shards, and its voters
//! change, all under faults.
//!
//! ```text
//!   1 shard <──> 2 shards <──> 3 shards     arbiters are added before the third shard is drained,
//!                                           and removed after it got slots
//! ```
//!
//! The simulated operator is careless on purpose. It proposes voters to any data node, whatever the
//! others know, and replaces arbiters that are still running. Safety must come from the nodes.

use holdfast_cluster::mutant::Mutant;
use holdfast_cluster::{ClusterCommand, FailoverKind, RoleChange};
use holdfast_wire::slot::Slot;
use holdfast_wire::voters::{ARBITERS, arbiters};

use crate::coverage::Coverage;
use crate::host::Host;
use crate::liveness::{self, is_successor};
use crate::network::{HOSTS_MAX, HostId};
use crate::quiet;
use crate::replication::SAMPLES;
use crate::scenario::{self, Failure, HEAL_TIMEOUTS_MAX, Shape, become_whole};
use crate::world::{Due, START_MS, World};
use crate::{cloned_volume, faults, migration};

/// How many changes a run makes.
const CHANGES: usize = 3;
/// How long faults accompany each change.
const FAULTS_MS: u64 = 3000;

/// Simulates one seed of a cluster with arbiters.
///
/// # Errors
/// The first invariant that was violated.
pub fn simulate_small(
    seed: u64,
    mutant: Option<Mutant>,
    verbose: bool,
) -> Result<Coverage, Failure> {
    let (mut world, shape) = scenario::prepare(seed, mutant, verbose, true);
    let lived = whole_lifecycle(&mut world, &shape);
    scenario::conclude(world, lived)
}

fn whole_lifecycle(world: &mut World, shape: &Shape) -> Result<(), String> {
    world.voter_checks.are_leases_off = shape.primaries < 3;
    scenario::form(world, shape)?;
    let mut operator = Operator { arbiters: Vec::new(), lasts_ms_max: shape.lasts_ms_max };
    if shape.primaries < 3 {
        operator.add_arbiters(world)?;
    }
    for _ in 0..CHANGES {
        operator.change_something(world)?;
    }
    if !world.voter_checks.are_leases_off {
        for stage in [liveness::minority_lost, liveness::usurped] {
            world.run_until(world.now + 1000)?;
            stage(world)?;
            become_whole(world, 2 * world.config.lease_ms)?;
        }
        match world.dice.index(8) {
            0 => liveness::calm(world)?,
            1 => cloned_volume::copied(world)?,
            _ => {
                quiet::without_clients(world)?;
                become_whole(world, 2 * world.config.lease_ms)?;
            }
        }
    }
    Ok(())
}

/// The hosts that own slots, including those that lost their data.
pub(crate) fn owners(world: &World) -> Vec<HostId> {
    let owns = |host: &HostId| {
        let Some(map) = world.routing(*host) else { return false };
        SAMPLES.iter().any(|slot| map.owner(Slot(*slot)).is_some_and(|node| node.id == map.my_id))
    };
    (0..world.hosts.len()).filter(owns).collect()
}

pub(crate) fn data_hosts(world: &World) -> Vec<HostId> {
    let has_data = |host: &Host| !host.is_arbiter && !host.is_retired;
    (0..world.hosts.len()).filter(|host| has_data(&world.hosts[*host])).collect()
}

pub(crate) fn add_host(world: &mut World, is_arbiter: bool) -> Result<HostId, String> {
    let host = world.hosts.len();
    world.hosts.push(Host { is_arbiter, ..Host::new(host) });
    world.start(host).map(|()| host)
}

pub(crate) fn meet(world: &World, host: HostId) -> ClusterCommand {
    ClusterCommand::Meet { ip: world.hosts[host].ip, port: 6379, bus_port: 16379 }
}

pub(crate) fn note(world: &mut World, change: &'static str) {
    world.coverage.fault(change);
    if world.verbose {
        println!("{:>8} FAULT {change}", world.now - START_MS);
    }
}

pub(crate) struct Operator {
    /// The arbiters that should vote; none if the primaries should.
    pub(crate) arbiters: Vec<HostId>,
    /// How long a fault may last; 0 for no faults.
    pub(crate) lasts_ms_max: u64,
}

impl Operator {
    fn change_something(&mut self, world: &mut World) -> Result<(), String> {
        let shards = owners(world).len();
        match (shards, world.dice.index(10)) {
            (3, _) | (2, 0..3) => self.remove_shard(world),
            _ if self.arbiters.is_empty() => self.add_arbiters(world),
            (1, 0..5) | (2, 3..6) => self.add_shard(world),
            (_, 9) => {
                note(world, "arbiters turned off");
                world.voter_checks.are_leases_off = true;
                self.remove_arbiters(world)
            }
            _ => self.converge(world, true),
        }
    }

    pub(crate) fn add_arbiters(&mut self, world: &mut World) -> Result<(), String> {
        note(world, "arbiters added");
        for _ in 0..ARBITERS {
            self.arbiters.push(add_host(world, true)?);
        }
        let replaces = world.dice.percent(30);
        self.converge(world, replaces)
    }

    pub(crate) fn remove_arbiters(&mut self, world: &mut World) -> Result<(), String> {
        self.arbiters.clear();
        self.converge(world, false)
    }

    fn add_shard(&mut self, world: &mut World) -> Result<(), String> {
        let before = owners(world);
        let is_spare = |host: &HostId| {
            matches!(world.hosts[*host].role, RoleChange::Primary { .. }) && !before.contains(host)
        };
        let target = match data_hosts(world).into_iter().find(is_spare) {
            Some(spare) => spare,
            None => Self::start_shard(world)?,
        };
        let richest = before.iter().max_by_key(|host| world.hosts[**host].owns.count_ones());
        migration::moved_between(world, richest.copied().unwrap_or_default(), target, false)?;
        become_whole(world, 0)?;
        world.truth.handed = None;
        match (before.len(), owners(world).len()) {
            (1, 2) => note(world, "1 shard became 2"),
            (2, 3) => {
                note(world, "2 shards became 3");
                self.remove_arbiters(world)?;
            }
            _ => {}
        }
        Ok(())
    }

    fn start_shard(world: &mut World) -> Result<HostId, String> {
        let (primary, replica) = (add_host(world, false)?, add_host(world, false)?);
        for host in [primary, replica] {
            world.command(0, meet(world, host))?;
        }
        let id = world.hosts[primary].id;
        scenario::wait(world, "new shard", |world| {
            let count = data_hosts(world).len();
            let knows_all = |host| world.routing(host).is_some_and(|map| map.nodes.len() == count);
            data_hosts(world).into_iter().all(knows_all)
        })?;
        world.command(replica, ClusterCommand::Replicate(id))?;
        scenario::wait(world, "new replica", |world| is_successor(world, replica, primary))?;
        become_whole(world, 0).map(|()| primary)
    }

    fn remove_shard(&mut self, world: &mut World) -> Result<(), String> {
        if self.arbiters.is_empty() {
            self.add_arbiters(world)?;
        }
        let mut before = owners(world);
        before.sort_by_key(|host| world.hosts[*host].owns.count_ones());
        let (Some(source), Some(target)) = (before.first(), before.last()) else { return Ok(()) };
        migration::moved_between(world, *source, *target, true)?;
        become_whole(world, 0)?;
        world.truth.handed = None;
        match (before.len(), owners(world).len()) {
            (2, 1) => note(world, "2 shards became 1"),
            (3, 2) => note(world, "3 shards became 2"),
            _ => {}
        }
        Ok(())
    }

    /// Works toward the desired voters under faults. Without faults, the change must complete.
    pub(crate) fn converge(&mut self, world: &mut World, replaces: bool) -> Result<(), String> {
        let mut until = world.now;
        for (at, fault) in faults::plan(&mut world.dice, FAULTS_MS, self.lasts_ms_max) {
            // A forced failover needs leases, or it leaves two primaries by request.
            let is_safe = fault.kind != faults::Kind::Command || !world.voter_checks.are_leases_off;
            if is_safe && self.lasts_ms_max > 0 {
                world.after(at, Due::Fault(fault));
                until = until.max(world.now + at + fault.lasts_ms);
            }
        }
        let mut losses = if replaces { world.dice.between(1, 2) } else { 0 };
        while world.now < until {
            let has_room = world.hosts.len() + 4 * ARBITERS < HOSTS_MAX;
            if losses > 0 && has_room && world.dice.percent(15) {
                losses -= 1;
                self.replace_arbiters(world)?;
            }
            self.step(world)?;
        }
        scenario::end_faults(world)?;
        let bound = world.now + HEAL_TIMEOUTS_MAX * world.config.node_timeout_ms;
        while !self.is_done(world) {
            if world.now > bound {
                return Err("L1: the change of the voters does not complete".to_owned());
            }
            self.step(world)?;
        }
        self.remove_others(world)?;
        if !world.durable.is_simulated {
            become_whole(world, 2 * world.config.lease_ms)?;
        }
        world.voter_checks.are_leases_off &= self.arbiters.is_empty();
        Ok(())
    }

    /// Some arbiters come back without their files. Their old processes may keep running.
    fn replace_arbiters(&mut self, world: &mut World) -> Result<(), String> {
        let count = *world.dice.one_of(&[1, 1, 2, 3, 3]).unwrap_or(&1);
        note(world, ["1 arbiter lost", "2 arbiters lost", "3 arbiters lost"][count - 1]);
        for _ in 0..count {
            let (old, new) = (self.arbiters.remove(0), add_host(world, true)?);
            self.arbiters.push(new);
            if world.dice.percent(60) {
                retire(world, old);
            }
            if world.dice.percent(20) {
                world.hosts[new].disk_fails_until = world.now + world.dice.between(100, 2000);
            }
        }
        Ok(())
    }

    fn step(&self, world: &mut World) -> Result<(), String> {
        let data = data_hosts(world);
        let host = data[world.dice.index(data.len())];
        let desired = arbiters(self.arbiters.iter().map(|host| world.hosts[*host].id));
        let lags = |world: &World, host: HostId| {
            let node = world.hosts[host].node.as_ref();
            node.is_some_and(|node| node.voters().newest().arbiters != desired)
        };
        for arbiter in &self.arbiters {
            if lags(world, *arbiter) {
                world.submit(host, meet(world, *arbiter))?;
            }
        }
        if lags(world, host) {
            world.submit(host, ClusterCommand::Voters(desired))?;
            let has_primary =
                (0..world.hosts.len()).any(|primary| is_successor(world, host, primary));
            if has_primary && !world.voter_checks.are_leases_off && world.dice.percent(20) {
                faults::fail_over(world, host, FailoverKind::Force)?;
            }
        }
        let ms = world.dice.between(10, 400);
        world.run_until(world.now + ms)
    }

    fn is_done(&self, world: &World) -> bool {
        let desired = arbiters(self.arbiters.iter().map(|host| world.hosts[*host].id));
        data_hosts(world).into_iter().chain(self.arbiters.iter().copied()).all(|host| {
            let voters = world.hosts[host].node.as_ref().map(holdfast_cluster::Node::voters);
            voters.is_some_and(|v| !v.is_changing() && v.newest().arbiters == desired)
        })
    }

    /// Stops and forgets the arbiters that no longer vote.
    fn remove_others(&self, world: &mut World) -> Result<(), String> {
        for host in 0..world.hosts.len() {
            if world.hosts[host].is_arbiter && !self.arbiters.contains(&host) {
                retire(world, host);
                for member in 0..world.hosts.len() {
                    world.submit(member, ClusterCommand::Forget(world.hosts[host].id))?;
                }
            }
        }
        Ok(())
    }
}

pub(crate) fn retire(world: &mut World, host: HostId) {
    world.crash(host, false);
    world.hosts[host].is_retired = true;
}
