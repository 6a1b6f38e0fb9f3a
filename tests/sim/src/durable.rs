//! The scenario of durable mode: no client ever misses a write that another client has seen.
//!
//! A cluster of one to four shards switches the mode on. It then goes through a few random stages,
//! each under faults. After each stage, every shard must commit again with all of its copies.
//!
//! With copies in memory, a shard may lose writes if it records that and no member was left (D4).

pub(crate) mod checks;
mod history;
mod last_member;
mod migration;
mod rollback;
pub(crate) mod server;

use holdfast_cluster::mutant::Mutant;
use holdfast_cluster::{ClusterCommand, Config, Event, FailoverKind, Ready, RoleChange};
use holdfast_wire::durability::Mode;
use holdfast_wire::id::ClusterId;
use holdfast_wire::slot::SlotSet;

use crate::acked_writes::bits;
use crate::coverage::Coverage;
use crate::network::{HOSTS_MAX, HostId};
use crate::quiet;
use crate::replication::SAMPLES;
use crate::rng::SimRng;
use crate::scenario::{self, Failure, Shape};
use crate::small_cluster::{Operator, add_host, data_hosts, meet, note, owners, retire};
use crate::world::{Due, World};
use crate::{faults, liveness};

/// The interval between rounds of the data side.
const ROUND_MS: u64 = 20;
const STAGES: usize = 3;
/// For how long a stage starts new faults, and how long each may last.
const FAULTS_MS: u64 = 3000;
/// Every shard must have all of its copies back this long after the faults.
const RECOVERY_MS_MAX: u64 = 40_000;

/// The part of the world that only this scenario uses.
#[derive(Debug, Default)]
pub(crate) struct Durable {
    pub(crate) is_simulated: bool,
    /// The mode that the cluster has between its switches.
    pub(crate) mode: Mode,
    /// The operator would report that durable mode is in force.
    is_promised: bool,
    write_percent: u64,
    history: history::History,
    records: checks::Records,
    /// When each host last replied to a client.
    served_at: [u64; HOSTS_MAX],
}

/// Simulates one seed of a cluster in durable mode.
///
/// # Errors
/// The first invariant that was violated.
pub fn simulate_durable(
    seed: u64,
    mutant: Option<Mutant>,
    verbose: bool,
) -> Result<Coverage, Failure> {
    simulate(seed, mutant, verbose, Mode::Sync, false)
}

/// The same with copies in memory.
///
/// # Errors
/// The first invariant that was violated.
pub fn simulate_replicated(
    seed: u64,
    mutant: Option<Mutant>,
    verbose: bool,
) -> Result<Coverage, Failure> {
    simulate(seed, mutant, verbose, Mode::Replicated, false)
}

/// The same with copies on disk, where each stage rolls a volume back.
///
/// # Errors
/// The first invariant that was violated.
pub fn simulate_rollback(
    seed: u64,
    mutant: Option<Mutant>,
    verbose: bool,
) -> Result<Coverage, Failure> {
    simulate(seed, mutant, verbose, Mode::Sync, true)
}

fn simulate(
    seed: u64,
    mutant: Option<Mutant>,
    verbose: bool,
    mode: Mode,
    rolls_back: bool,
) -> Result<Coverage, Failure> {
    let mut dice = SimRng::new(seed);
    let primaries = *dice.one_of(&[1, 1, 2, 2, 3, 3, 3, 4]).unwrap_or(&3);
    let copies = if primaries < 4 && dice.percent(30) { 3 } else { 2 };
    let config = Config {
        cluster_id: Some(ClusterId([7; 20])),
        node_timeout_ms: *dice.one_of(&[1000, 2000, 5000]).unwrap_or(&2000),
        require_full_coverage: false,
        allow_replica_migration: false,
        durability: if dice.percent(70) { mode } else { Mode::Async },
        min_copies: if dice.percent(20) { copies } else { copies - 1 },
        mutant,
        ..Config::default()
    };
    let shape =
        Shape { primaries, hosts: primaries * copies, safety_ms: 0, lasts_ms_max: FAULTS_MS };
    let mut world = World::new(seed, dice, shape.hosts, config);
    (world.verbose, world.replicate_ms, world.durable.is_simulated) = (verbose, ROUND_MS, true);
    world.durable.mode = mode;
    world.durable.write_percent = *world.dice.one_of(&[3, 30, 90]).unwrap_or(&30);
    world.clock_steps_ms = *world.dice.one_of(&[0, 3_600_000]).unwrap_or(&0);
    // Primaries take epochs without a vote.
    world.checks.moving = u16::MAX;
    let result = run(&mut world, &shape, rolls_back).or_else(|error| {
        let is_safety = error.starts_with(['D', 'S', 'M']) || error.starts_with("C1");
        if is_safety || !checks::has_lost_last_copy(&world) {
            return Err(error);
        }
        world.coverage.fault("runs that lost a last in-sync copy and stayed down");
        Ok(())
    });
    scenario::conclude(world, result)
}

/// Applies the parts of a node's output that concern durable mode.
pub(crate) fn on_ready(world: &mut World, host: HostId, ready: &Ready) -> Result<(), String> {
    if let Some(persist) = &ready.persist {
        checks::saved(world, host, &persist.text)?;
    }
    let host_state = &mut world.hosts[host];
    let (server, is_first) = (&mut host_state.server, host_state.routing.is_none());
    ready.role.iter().for_each(|role| server.set_role(role));
    ready.commit_rules.iter().for_each(|rules| server.commit.set_rules(rules.clone()));
    server.migrations.inherit(&ready.inherited_handoffs);
    if let Some(routing) = ready.routing.as_ref().filter(|_| is_first) {
        server.migrations.inherit(&routing.transit.leaving);
    }
    if let Some(routing) = &ready.routing {
        checks::routes(world, host, routing)?;
    }
    if ready.commit_rules.is_some() {
        checks::acknowledges(world, host)?;
    }
    match ready.role {
        Some(RoleChange::Primary { .. }) if !is_first => checks::promoted(world, host),
        _ => Ok(()),
    }
}

fn run(world: &mut World, shape: &Shape, rolls_back: bool) -> Result<(), String> {
    scenario::form(world, shape)?;
    let mut operator = Operator { arbiters: Vec::new(), lasts_ms_max: 0 };
    if shape.primaries < 3 {
        world.voter_checks.are_leases_off = true;
        operator.add_arbiters(world)?;
    }
    let mode = world.durable.mode;
    switch(world, mode)?;
    operator.lasts_ms_max = FAULTS_MS;
    for _ in 0..STAGES {
        match world.dice.index(if mode == Mode::Sync { 16 } else { 22 }) {
            _ if rolls_back => rollback::roll_back(world)?,
            0..5 => random_faults(world)?,
            5 | 16 | 17 => restart_shard(world)?,
            6..9 => migrate_and_strike(world, !operator.arbiters.is_empty())?,
            9 => lose_volume(world)?,
            10 => liveness::usurped(world)?,
            11 => race(world)?,
            12 if world.hosts.len() < 16 => add_shard(world, shape.hosts / shape.primaries)?,
            13 => switch(world, Mode::Async).and_then(|()| switch(world, mode))?,
            18 | 19 => switch(world, Mode::Sync).and_then(|()| switch(world, mode))?,
            20 | 21 => last_member::lose(world)?,
            _ if operator.arbiters.is_empty() => operator.add_arbiters(world)?,
            _ if owners(world).len() >= 3 => operator.remove_arbiters(world)?,
            _ => operator.converge(world, true)?,
        }
        recover(world)?;
    }
    if world.config.min_copies < shape.hosts / shape.primaries {
        survive_primary(world)?;
        recover(world)?;
    }
    quiet::without_clients(world)?;
    recover(world)
}

fn replicas_of(world: &World, primary: HostId) -> Vec<HostId> {
    let id = world.hosts[primary].id;
    let follows = |host: &HostId| {
        let role = &world.hosts[*host].role;
        matches!(role, RoleChange::ReplicaOf { id: of, .. } if *of == id)
    };
    data_hosts(world).into_iter().filter(follows).collect()
}

fn primaries(world: &World) -> Vec<HostId> {
    let is_primary = |host: &HostId| matches!(world.hosts[*host].role, RoleChange::Primary { .. });
    data_hosts(world).into_iter().filter(is_primary).collect()
}

fn pick(world: &mut World, hosts: &[HostId]) -> HostId {
    world.dice.one_of(hosts).copied().unwrap_or_default()
}

/// Ends the faults, and requires progress with every copy back in its set (L3).
fn recover(world: &mut World) -> Result<(), String> {
    scenario::end_faults(world)?;
    let since = world.now;
    let quiet_at = world.network.last_arrival().max(since + 200);
    loop {
        world.run_until(world.now + 100)?;
        let lags = |host: &HostId| {
            let (host_state, durable) = (&world.hosts[*host], &world.durable);
            let copies = host_state.node.as_ref().map_or(0, holdfast_cluster::Node::in_sync_copies);
            let all = (1 + replicas_of(world, *host).len()).max(2);
            let has_mode = |host: HostId| {
                let node = world.hosts[host].node.as_ref();
                node.is_some_and(|node| node.durability_in_force() == world.config.durability)
            };
            let is_on = world.config.durability.is_durable();
            copies != if is_on { all } else { 0 }
                || is_on && !replicas_of(world, *host).into_iter().chain([*host]).all(has_mode)
                || !host_state.server.migrations.is_idle()
                || durable.is_promised && host_state.owns != 0 && durable.served_at[*host] <= since
        };
        let lagging = primaries(world).into_iter().find(lags);
        let problem = lagging.map(|host| format!("host {host} does not commit with all copies"));
        match problem.map_or_else(|| scenario::whole(world), Err) {
            Ok(()) if world.now >= quiet_at => break,
            Err(why) if world.now - since > RECOVERY_MS_MAX => return Err(format!("L3: {why}")),
            _ => {}
        }
    }
    world.coverage.heal_ms_max = world.coverage.heal_ms_max.max(world.now - since);
    Ok(())
}

/// Changes the mode on one host after another, while one of them may fail. The promise holds
/// throughout a change between the two durable modes.
fn switch(world: &mut World, durability: Mode) -> Result<(), String> {
    world.durable.is_promised &= durability.is_durable();
    if std::mem::replace(&mut world.config.durability, durability) != durability {
        let what = match durability {
            Mode::Async => "switched off",
            _ if world.durable.is_promised => "switched between memory and disk",
            _ => "switched on",
        };
        note(world, what);
        let mut hosts = data_hosts(world);
        let mut until = world.now;
        while !hosts.is_empty() {
            let host = hosts.swap_remove(world.dice.index(hosts.len()));
            if let Some(node) = &world.hosts[host].node {
                let config = Config { durability, ..node.config().clone() };
                world.give(
                    host,
                    world.hosts[host].incarnation,
                    Event::Reconfigured(config.into()),
                )?;
            }
            let ms = world.dice.between(0, 100);
            world.run_until(world.now + ms)?;
            // Outside durable mode, only the operator repairs a shard without slots.
            if world.dice.percent(10) && owners(world) == primaries(world) {
                until = until.max(world.now + strike(world, host));
            }
        }
        world.run_until(until.max(world.now))?;
    }
    recover(world)?;
    if !std::mem::replace(&mut world.durable.is_promised, durability.is_durable()) {
        world.durable.history.forget_replies(u16::MAX);
    }
    Ok(())
}

/// Kills, stops or isolates a host, or stalls its disk. Returns for how long.
fn strike(world: &mut World, host: HostId) -> u64 {
    if world.dice.percent(80) {
        return crate::migration::strike(world, host);
    }
    note(world, "stalled fsync");
    let ms = world.dice.between(100, FAULTS_MS);
    world.hosts[host].server.stalls_until = world.now + ms;
    ms
}

/// Faults of all kinds, among migrations and switchovers.
fn random_faults(world: &mut World) -> Result<(), String> {
    let mut until = world.now;
    for (at, fault) in faults::plan(&mut world.dice, FAULTS_MS, FAULTS_MS) {
        world.after(at, Due::Fault(fault));
        until = until.max(world.now + at + fault.lasts_ms);
    }
    while world.now < until {
        let host = pick(world, &data_hosts(world));
        match world.dice.index(12) {
            0..3 => drop(migrate(world, false)?),
            3 => faults::fail_over(world, host, FailoverKind::Graceful)?,
            4 => world.hosts[host].server.stalls_until = world.now + world.dice.between(0, 1500),
            _ => {}
        }
        world.run_until(world.now + 200)?;
    }
    Ok(())
}

/// Starts to move a sample slot, or with `may_drain` possibly the last slots of a shard.
fn migrate(world: &mut World, may_drain: bool) -> Result<Option<(HostId, HostId)>, String> {
    let source = pick(world, &owners(world));
    let mut others = primaries(world);
    others.retain(|host| *host != source);
    let empty = others.iter().copied().find(|host| world.hosts[*host].owns == 0);
    let Some(target) = empty.or(world.dice.one_of(&others).copied()) else { return Ok(None) };
    let samples: Vec<_> = bits(world.hosts[source].owns).collect();
    let slots = match world.routing(source) {
        Some(map) if may_drain && world.dice.percent(20) => map.slots_of(map.my_id),
        _ if samples.len() < 2 => return Ok(None),
        _ => {
            let slot = SAMPLES[pick(world, &samples)];
            SlotSet::from_ranges(&[(slot, slot)])
        }
    };
    let pair = (source, target);
    Ok(migration::begin(world, pair, slots)?.then_some(pair))
}

/// Strikes the source, the target or both around the handoff.
fn migrate_and_strike(world: &mut World, may_drain: bool) -> Result<(), String> {
    let Some((source, target)) = migrate(world, may_drain)? else { return race(world) };
    note(world, "faults at a handoff");
    // One shard's replicas may hear nothing from the other shard.
    if world.dice.percent(50) {
        let (near, far) = if world.dice.percent(70) { (source, target) } else { (target, source) };
        replicas_of(world, near).into_iter().for_each(|host| world.network.cut(far, host));
    }
    let ms = world.dice.between(0, 350);
    world.run_until(world.now + ms)?;
    let victims: [&[HostId]; 3] = [&[source], &[target], &[source, target]];
    let victims = victims[world.dice.index(3)];
    let ms = victims.iter().map(|host| strike(world, *host)).max().unwrap_or(0);
    world.run_until(world.now + ms)
}

/// With copies in memory, a takeover overrides the in-sync set, and is only for a dead primary.
pub(crate) fn harmless(world: &World, kind: FailoverKind) -> FailoverKind {
    let overrides = kind == FailoverKind::Takeover && world.durable.mode == Mode::Replicated;
    if overrides { FailoverKind::Force } else { kind }
}

/// A primary drops its replica while that replica tries to replace it, and one of them fails.
fn race(world: &mut World) -> Result<(), String> {
    note(world, "races between a drop and a promotion");
    let primary = pick(world, &owners(world));
    let replica = pick(world, &replicas_of(world, primary));
    world.network.cut(primary, replica);
    world.network.cut(replica, primary);
    let (before_ms, after_ms) = (world.dice.between(850, 1200), world.dice.between(0, 200));
    world.run_until(world.now + before_ms)?;
    world.submit(replica, ClusterCommand::Failover(harmless(world, FailoverKind::Takeover)))?;
    world.run_until(world.now + after_ms)?;
    let victim = pick(world, &[primary, replica]);
    let ms = strike(world, victim);
    world.run_until(world.now + ms + 500)
}

/// All nodes of a shard crash at nearly the same time, and return in any order, some without data.
fn restart_shard(world: &mut World) -> Result<(), String> {
    note(world, "restarts of a whole shard");
    let primary = pick(world, &owners(world));
    for host in replicas_of(world, primary).into_iter().chain([primary]) {
        let (keeps_data, down_ms) = (world.dice.percent(70), world.dice.between(100, 2000));
        world.crash(host, keeps_data);
        world.after(down_ms, Due::Start(host));
        let ms = world.dice.between(0, 100);
        world.run_until(world.now + ms)?;
    }
    world.run_until(world.now + 2000)
}

/// Starts an empty node, and waits until all nodes know it.
fn add_node(world: &mut World) -> Result<HostId, String> {
    let (member, host) = (pick(world, &data_hosts(world)), add_host(world, false)?);
    world.command(member, meet(world, host))?;
    scenario::wait(world, "new node", |world| {
        let knows = |one: HostId, other: HostId| {
            world.routing(one).is_some_and(|map| map.node(world.hosts[other].id).is_some())
        };
        data_hosts(world).into_iter().all(|other| knows(host, other) && knows(other, host))
    })?;
    Ok(host)
}

/// Makes a node a replica in the shard of `member`, whichever node is its primary by then.
fn join(world: &mut World, host: HostId, member: HostId) -> Result<(), String> {
    for _ in 0..300 {
        let primary = world.routing(member).map(|map| map.my_primary.unwrap_or(map.my_id));
        let is_alive = |id: &_| world.hosts.iter().any(|one| one.id == *id && !one.is_retired);
        if let Some(primary) = primary.filter(is_alive) {
            world.submit(host, ClusterCommand::Replicate(primary))?;
        }
        world.run_until(world.now + 100)?;
        if matches!(world.hosts[host].role, RoleChange::ReplicaOf { .. }) {
            return Ok(());
        }
    }
    Err(format!("L3: the shard of host {member} has no primary"))
}

/// The new shard becomes a voter with its first slot.
fn add_shard(world: &mut World, copies: usize) -> Result<(), String> {
    note(world, "shards added");
    let primary = add_node(world)?;
    for _ in 1..copies {
        let replica = add_node(world)?;
        join(world, replica, primary)?;
    }
    recover(world)?;
    migrate_and_strike(world, false)
}

/// A node loses its whole volume, possibly during a migration, and returns with a new ID.
fn lose_volume(world: &mut World) -> Result<(), String> {
    note(world, "lost volumes");
    let primary = pick(world, &owners(world));
    let replica = pick(world, &replicas_of(world, primary));
    let (victim, other) =
        if world.dice.percent(70) { (primary, replica) } else { (replica, primary) };
    migrate(world, false)?;
    let ms = world.dice.between(0, 400);
    world.run_until(world.now + ms)?;
    checks::note_loss(world, victim);
    retire(world, victim);
    replace(world, victim, other)
}

/// A new node joins the shard of `other`, and all nodes forget the retired one.
fn replace(world: &mut World, victim: HostId, other: HostId) -> Result<(), String> {
    let host = add_node(world)?;
    join(world, host, other)?;
    for host in 0..world.hosts.len() {
        world.submit(host, ClusterCommand::Forget(world.hosts[victim].id))?;
    }
    Ok(())
}

/// A primary is lost for good, and a replica must serve (L2).
fn survive_primary(world: &mut World) -> Result<(), String> {
    let primary = pick(world, &owners(world));
    let (replicas, since) = (replicas_of(world, primary), world.now);
    world.crash(primary, true);
    while replicas.iter().all(|host| world.durable.served_at[*host] <= since) {
        if world.now - since > 10_000 {
            return Err(format!("L2: no replica of host {primary} serves in durable mode"));
        }
        world.run_until(world.now + 50)?;
    }
    world.run_until(world.now + 200)
}
