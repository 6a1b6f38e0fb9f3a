//! The scenario of one seed: form a cluster, inject faults, and require that it recovers, that it
//! stays stable without failures, and that it survives the loss of a minority.

use std::fmt;

use holdfast_cluster::command::ClusterCommand;
use holdfast_cluster::mutant::Mutant;
use holdfast_cluster::{Config, Down, RoleChange, Route};
use holdfast_wire::durability::Mode;
use holdfast_wire::id::{ClusterId, NodeId};
use holdfast_wire::slot::{SLOTS, Slot, SlotSet};

use crate::cloned_volume;
use crate::coverage::Coverage;
use crate::faults;
use crate::liveness;
use crate::migration;
use crate::network::HostId;
use crate::quiet;
use crate::replication::SAMPLES;
use crate::rng::SimRng;
use crate::world::{Due, START_MS, World};

/// The length of the fault phase in an ordinary run, in virtual milliseconds.
pub(crate) const SAFETY_PHASE_MS: u64 = 20_000;

/// C4's bound: the cluster recovers within this many node timeouts after the last fault.
pub(crate) const HEAL_TIMEOUTS_MAX: u64 = 20;

/// A violated invariant, with the seed that reproduces it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// The seed.
    pub seed: u64,
    /// The invariant and what was seen.
    pub what: String,
    /// Virtual milliseconds from the start.
    pub at_ms: u64,
    /// The options that select its scenario.
    pub options: &'static str,
}

impl fmt::Display for Failure {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, what, at_ms, options } = self;
        writeln!(out, "seed {seed} after {at_ms} ms: {what}")?;
        write!(
            out,
            "  replay: cargo run --profile checks -p holdfast-sim --{options} --seed {seed}"
        )
    }
}

/// The cluster size and fault durations of a run.
pub(crate) struct Shape {
    pub(crate) primaries: usize,
    pub(crate) hosts: usize,
    /// How long faults happen.
    pub(crate) safety_ms: u64,
    /// How long one of them lasts at most.
    pub(crate) lasts_ms_max: u64,
}

/// Picks the shape and the settings. One run in 40 is a long one with long timeouts, which leaves
/// time for entries to expire, suspicions to be forgotten and epochs to rise.
fn draw(dice: &mut SimRng, mutant: Option<Mutant>) -> (Shape, Config) {
    let primaries = dice.between(3, 5) as usize;
    let replicas = dice.between(1, 4.min(9 - primaries as u64)) as usize;
    // Some runs have no replicas. Nothing can fail over then, but the invariants must hold.
    let replicas = if dice.percent(5) { 0 } else { replicas };
    let long = dice.index(40) == 0;
    let node_timeout_ms = *dice.one_of(&[1000, 2000, 5000, 15_000]).unwrap_or(&2000);
    let config = Config {
        cluster_id: Some(ClusterId([7; 20])),
        node_timeout_ms: if long { 15_000 } else { node_timeout_ms },
        lease_ms: if long { 4000 } else { 400 },
        silence_ms: match (long, dice.percent(15)) {
            (true, _) => 6000,
            (false, true) => 0,
            (false, false) => 600,
        },
        require_full_coverage: dice.percent(50),
        mutant,
        ..Config::default()
    };
    let safety_ms = if long { dice.between(30, 60) * 60_000 } else { SAFETY_PHASE_MS };
    let lasts_ms_max = (4 * config.node_timeout_ms).min(20_000);
    (Shape { primaries, hosts: primaries + replicas, safety_ms, lasts_ms_max }, config)
}

/// Picks one to three shards with one or two replicas each, and the operator's settings.
fn draw_small(dice: &mut SimRng, mutant: Option<Mutant>) -> (Shape, Config) {
    let primaries = *dice.one_of(&[1, 1, 2, 2, 3]).unwrap_or(&1);
    let hosts = 2 * primaries + usize::from(dice.percent(35));
    let config = Config {
        cluster_id: Some(ClusterId([7; 20])),
        node_timeout_ms: *dice.one_of(&[1000, 2000, 5000]).unwrap_or(&2000),
        require_full_coverage: dice.percent(20),
        allow_replica_migration: false,
        mutant,
        ..Config::default()
    };
    (Shape { primaries, hosts, safety_ms: SAFETY_PHASE_MS, lasts_ms_max: 4000 }, config)
}

/// Simulates one seed.
///
/// # Errors
/// The first invariant that was violated.
pub fn simulate(seed: u64, mutant: Option<Mutant>, verbose: bool) -> Result<Coverage, Failure> {
    let (mut world, shape) = prepare(seed, mutant, verbose, false);
    let lived = whole_lifecycle(&mut world, &shape);
    conclude(world, lived)
}

/// The world of a seed, before any host has started.
pub(crate) fn prepare(
    seed: u64,
    mutant: Option<Mutant>,
    verbose: bool,
    is_small: bool,
) -> (World, Shape) {
    let mut dice = SimRng::new(seed);
    let (shape, config) = if is_small { draw_small } else { draw }(&mut dice, mutant);
    let clock_steps_ms = *dice.one_of(&[0, 0, 10_000, 3_600_000]).unwrap_or(&0);
    let mut world = World::new(seed, dice, shape.hosts, config);
    world.clock_steps_ms = clock_steps_ms;
    world.replicate_ms = if shape.safety_ms > SAFETY_PHASE_MS { 1000 } else { 100 };
    (world.verbose, world.is_small) = (verbose, is_small);
    (world, shape)
}

/// The result of a run.
pub(crate) fn conclude(mut world: World, lived: Result<(), String>) -> Result<Coverage, Failure> {
    let at_ms = world.now - START_MS;
    world.coverage.virtual_ms = at_ms;
    world.coverage.overlap_ms_max = world.checks.overlap_ms_max;
    world.coverage.lost_writes = world.truth.lost;
    match lived {
        Ok(()) => Ok(world.coverage),
        Err(what) => Err(Failure {
            seed: world.seed,
            what,
            at_ms,
            options: match world.durable.mode {
                _ if world.is_small => " --small",
                Mode::Async => "",
                Mode::Replicated => " --replicated",
                Mode::Sync => " --durable",
            },
        }),
    }
}

fn whole_lifecycle(world: &mut World, shape: &Shape) -> Result<(), String> {
    form(world, shape)?;
    if matches!(world.seed % 8, 0 | 3) {
        quiet::without_clients(world)?;
        become_whole(world, 2 * world.config.lease_ms)?;
    }
    let mut end_ms = 0;
    for (at, fault) in faults::plan(&mut world.dice, shape.safety_ms, shape.lasts_ms_max) {
        world.after(at, Due::Fault(fault));
        // A fault lasts until its cleanup, such as a restart or the end of a partition.
        end_ms = end_ms.max(at + fault.lasts_ms);
    }
    world.run_until(world.now + end_ms)?;
    become_whole(world, 2 * world.config.node_timeout_ms)?;
    liveness::calm(world)?;
    for stage in [liveness::usurped, liveness::minority_lost, liveness::recruited, migration::moved]
    {
        stage(world)?;
        become_whole(world, 5 * world.config.lease_ms)?;
    }
    cloned_volume::copied(world)
}

/// Heals the network, and lets every process run.
pub(crate) fn end_faults(world: &mut World) -> Result<(), String> {
    world.heal();
    for host in 0..world.hosts.len() {
        world.hosts[host].crash_after_vote = false;
        world.hosts[host].stopped_until = 0;
        world.hosts[host].disk_fails_until = 0;
        world.go_on(host, world.hosts[host].incarnation)?;
        world.start(host)?;
    }
    Ok(())
}

/// Ends all remaining faults. C4 must then hold within its bound, and keep holding.
pub(crate) fn become_whole(world: &mut World, stays_ms: u64) -> Result<(), String> {
    end_faults(world)?;
    let healed_from = world.now;
    let bound = HEAL_TIMEOUTS_MAX * world.config.node_timeout_ms;
    // The slow network fault lasts until the last frame that it delayed has arrived.
    let delays_end = world.network.last_arrival().max(world.failover_until);
    loop {
        world.run_until(world.now + 100)?;
        if let Err(not_whole) = whole(world) {
            if world.now - healed_from > bound {
                return Err(format!(
                    "C4: not recovered {bound} ms after the last fault: {not_whole}"
                ));
            }
            continue;
        }
        let whole_at = world.now;
        world.coverage.heal_ms_max = world.coverage.heal_ms_max.max(whole_at - healed_from);
        // A primary that is still flagged as failed may only be using up its last lease, and a
        // short stay can end before the flag is cleared.
        let is_flagged = stays_ms <= 2 * world.config.lease_ms && has_failed_owner(world);
        // The cluster must also stay healthy, unless frames or a failover were still pending.
        world.run_until(whole_at + stays_ms)?;
        let stayed = whole(world);
        if stayed.is_ok() || whole_at >= delays_end && !is_flagged || whole_at - healed_from > bound
        {
            return stayed.map_err(|not_whole| {
                format!("L1: the cluster recovered, but did not stay healthy: {not_whole}")
            });
        }
    }
}

fn has_failed_owner(world: &World) -> bool {
    let hosts = (0..world.hosts.len()).filter(|host| !world.hosts[*host].is_retired);
    hosts.filter_map(|host| world.routing(host)).any(|map| {
        SAMPLES.iter().filter_map(|slot| map.owner(Slot(*slot))).any(|owner| owner.failed)
    })
}

/// Forms the cluster: assigns slots, introduces the hosts and configures replicas.
pub(crate) fn form(world: &mut World, shape: &Shape) -> Result<(), String> {
    for host in 0..shape.hosts {
        world.start(host)?;
    }
    for host in 0..shape.primaries {
        let first = host * usize::from(SLOTS) / shape.primaries;
        let last = (host + 1) * usize::from(SLOTS) / shape.primaries - 1;
        let slots = SlotSet::from_ranges(&[(first as u16, last as u16)]);
        world.command(host, ClusterCommand::SetConfigEpoch(host as u64 + 1))?;
        world.command(host, ClusterCommand::AddSlots(slots))?;
    }
    // Meet only after the epochs are set, as redis-cli does: SET-CONFIG-EPOCH is refused later.
    for host in 1..shape.hosts {
        let (ip, port, bus_port) = (world.hosts[host].ip, 6379, 16379);
        world.command(0, ClusterCommand::Meet { ip, port, bus_port })?;
    }
    wait(world, "full membership", |world| {
        let knows_all =
            |host| world.routing(host).is_some_and(|map| map.nodes.len() == shape.hosts);
        (0..shape.hosts).all(knows_all)
    })?;
    for host in shape.primaries..shape.hosts {
        let primary = world.hosts[(host - shape.primaries) % shape.primaries].id;
        world.command(host, ClusterCommand::Replicate(primary))?;
    }
    wait(world, "healthy cluster", |world| {
        let in_sync = world.hosts.iter().all(|host| match host.role {
            RoleChange::ReplicaOf { .. } => host.link_up,
            RoleChange::Primary { .. } => true,
        });
        in_sync && whole(world).is_ok()
    })
}

pub(crate) fn wait(
    world: &mut World,
    what: &str,
    mut holds: impl FnMut(&World) -> bool,
) -> Result<(), String> {
    let until = world.now + 60_000;
    while !holds(world) {
        if world.now > until {
            return Err(format!("formation: no {what} within a minute"));
        }
        world.run_until(world.now + 50)?;
    }
    Ok(())
}

/// C4: every slot that has a copy has exactly one owner, all nodes agree on it, and it serves. The
/// error says what is wrong.
pub(crate) fn whole(world: &World) -> Result<(), String> {
    for slot in SAMPLES {
        let mut named = None;
        for host in (0..world.hosts.len()).filter(|host| !world.hosts[*host].is_retired) {
            let map = world.routing(host).ok_or_else(|| format!("host {host} is not running"))?;
            if !map.ok {
                return Err(format!("host {host} reports that the cluster is down"));
            }
            let owner = map.owner(Slot(slot)).map(|node| node.id);
            let owner = owner.ok_or_else(|| format!("host {host} knows no owner of {slot}"))?;
            if *named.get_or_insert(owner) != owner {
                return Err(format!("slot {slot} has two owners, host {host} names {owner}"));
            }
        }
        let owner = named.ok_or("there are no hosts")?;
        served(world, slot, owner)?;
    }
    Ok(())
}

fn served(world: &World, slot: u16, owner: NodeId) -> Result<(), String> {
    let host: Option<HostId> = world.hosts.iter().position(|host| host.id == owner);
    let host = host.ok_or_else(|| format!("the owner of {slot} is an unknown node"))?;
    let map = world.routing(host).ok_or("the owner is not running")?;
    let access = holdfast_cluster::Access { write: true, ..Default::default() };
    match map.route(Slot(slot), access, || holdfast_cluster::Presence::All) {
        Route::Here if world.hosts[host].accepts(world.now) == 0 => {
            Err(format!("host {host} owns slot {slot} but has no write lease"))
        }
        Route::Here => Ok(()),
        // No copy exists, so the data is lost, and the owner is right to report that.
        Route::Down(Down::Lame) if !copy_exists(world, owner) => Ok(()),
        other => Err(format!("host {host} owns slot {slot} but answers {other:?}")),
    }
}

fn copy_exists(world: &World, owner: NodeId) -> bool {
    world.hosts.iter().any(|host| {
        matches!(host.role, RoleChange::ReplicaOf { id, .. } if id == owner)
            && host.copy_of == Some(owner)
    })
}
