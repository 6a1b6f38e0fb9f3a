//! The phases after recovery: no needless failover, and progress when a minority is lost.

use holdfast_cluster::{ClusterCommand, FailoverKind, RoleChange};

use crate::coverage::Gap;
use crate::network::HostId;
use crate::scenario::whole;
use crate::world::World;

/// The silence that causes a suspicion: `silence_ms` if set, but at most the node timeout.
pub(crate) fn silence_ms(world: &World) -> u64 {
    match world.config.silence_ms {
        0 => world.config.node_timeout_ms,
        ours => ours.min(world.config.node_timeout_ms),
    }
}

/// F1: no failover while a majority reaches every primary. Paused or throttled processes and a
/// partition between two hosts must not cause one.
///
/// # Errors
/// A primary was replaced.
pub(crate) fn calm(world: &mut World) -> Result<(), String> {
    false_alarms(world)?;
    world.run_until(world.now + 2 * world.config.lease_ms + 1000)?;
    whole(world)
        .map_err(|not_whole| format!("F1: unhealthy although no node was lost: {not_whole}"))
}

pub(crate) fn false_alarms(world: &mut World) -> Result<(), String> {
    let (failovers, silence) = (world.coverage.failovers, silence_ms(world));
    for _ in 0..3 {
        match world.dice.index(3) {
            0 => nap(world)?,
            1 => throttle(world)?,
            _ => cut_pair(world)?,
        }
        world.heal();
        world.run_until(world.now + 2 * silence)?;
        if world.coverage.failovers != failovers {
            return Err("F1: a primary was replaced although a majority could reach it".to_owned());
        }
    }
    Ok(())
}

/// Pauses all hosts, as if their machine were suspended. Each resumes up to 50 ms late.
fn nap(world: &mut World) -> Result<(), String> {
    world.coverage.fault("pause of all hosts");
    let ms = world.dice.between(100, 10 * silence_ms(world));
    let ends = world.now + ms;
    for host in 0..world.hosts.len() {
        let late = world.dice.between(0, 50);
        world.stop(host, ms + late);
    }
    world.run_until(ends + 50)
}

/// A fifth of a core: 20 ms of each 100 ms.
fn throttle(world: &mut World) -> Result<(), String> {
    world.coverage.fault("throttled process");
    let victim = world.dice.index(world.hosts.len());
    for _ in 0..50 {
        world.stop(victim, 80);
        world.run_until(world.now + 100)?;
    }
    Ok(())
}

/// Partitions two hosts for longer than their timeout. All other hosts reach both.
fn cut_pair(world: &mut World) -> Result<(), String> {
    world.coverage.fault("two hosts partitioned");
    let hosts = world.hosts.len();
    let one = world.dice.index(hosts);
    let other = (one + 1 + world.dice.index(hosts - 1)) % hosts;
    world.network.cut(one, other);
    if world.dice.percent(70) {
        world.network.cut(other, one);
    }
    world.run_until(world.now + 4 * silence_ms(world))
}

/// The hardest case for S3: a replica is forced to take over while its primary is alive, holds its
/// lease and does not learn of it. Then the voters are partitioned, or restart and forget their
/// grants. The invariant itself is checked after every event.
///
/// # Errors
/// An invariant was violated.
pub(crate) fn usurped(world: &mut World) -> Result<(), String> {
    let hosts = world.hosts.len();
    let primaries: Vec<HostId> = (0..hosts).filter(|host| has_successor(world, *host)).collect();
    let Some(primary) = world.dice.one_of(&primaries).copied() else { return Ok(()) };
    let Some(successor) = (0..hosts).find(|other| is_successor(world, *other, primary)) else {
        return Ok(());
    };
    world.coverage.fault("takeover from a live primary");
    world.network.cut(primary, successor);
    world.network.cut(successor, primary);
    world.submit(successor, ClusterCommand::Failover(FailoverKind::Force))?;
    let until = world.now + 500;
    while world.now < until && world.hosts[successor].owns == 0 {
        world.run_until(world.now + 1)?;
    }
    match world.dice.index(3) {
        0 => {}
        1 => {
            let mut near: Vec<bool> = (0..hosts).map(|_| world.dice.percent(50)).collect();
            (near[primary], near[successor]) = (true, false);
            for from in 0..hosts {
                for to in (0..hosts).filter(|to| near[*to] != near[from]) {
                    world.network.cut(from, to);
                }
            }
        }
        _ => {
            world.network.isolate(primary, false);
            for other in (0..hosts).filter(|other| ![primary, successor].contains(other)) {
                world.crash(other, true);
                world.start(other)?;
            }
        }
    }
    world.run_until(world.now + 4 * world.config.lease_ms)
}

/// R1 with misleading offsets: a replica moves to a shard whose primary has a lower offset. Before
/// it has synced, it gets `CLUSTER FAILOVER`, or the primary restarts without its data. The
/// invariant itself is checked whenever a node takes over slots.
///
/// # Errors
/// An invariant was violated.
pub(crate) fn recruited(world: &mut World) -> Result<(), String> {
    let hosts = world.hosts.len();
    let Some(primary) = (0..hosts)
        .filter(|host| world.hosts[*host].owns != 0)
        .min_by_key(|host| world.hosts[*host].offset)
    else {
        return Ok(());
    };
    let recruits: Vec<HostId> = (0..hosts)
        .filter(|host| {
            let host_state = &world.hosts[*host];
            matches!(host_state.role, RoleChange::ReplicaOf { .. })
                && host_state.link_up
                && host_state.offset > world.hosts[primary].offset
        })
        .collect();
    let Some(recruit) = world.dice.one_of(&recruits).copied() else { return Ok(()) };
    world.coverage.fault("replica moved to another shard");
    world.submit(recruit, ClusterCommand::Replicate(world.hosts[primary].id))?;
    let command = match world.dice.index(3) {
        0 => Some(FailoverKind::Graceful),
        1 => Some(FailoverKind::Force),
        _ => None,
    };
    if let Some(kind) = command {
        world.submit(recruit, ClusterCommand::Failover(kind))?;
    } else {
        world.crash(primary, false);
        world.start(primary)?;
    }
    world.run_until(world.now + 2000)
}

const LOSSES: [&str; 5] = ["killed", "stopped", "isolated", "unable to receive", "unable to send"];

/// L2: a minority of the primaries is permanently lost, and every slot with a copy is served again
/// within a bound. The bound allows three silence periods for the adaptive timeout, one for unlucky
/// timing, several election attempts, and the old primary's lease.
///
/// # Errors
/// A slot is not served in time.
pub(crate) fn minority_lost(world: &mut World) -> Result<(), String> {
    let Some(kind) = world.dice.one_of(&LOSSES).copied() else { return Ok(()) };
    let voters = world.hosts.iter().filter(|host| host.owns != 0).count();
    let mut victims: Vec<HostId> =
        (0..world.hosts.len()).filter(|host| has_successor(world, *host)).collect();
    let arbiters: Vec<HostId> = (0..world.hosts.len())
        .filter(|host| world.hosts[*host].is_arbiter && !world.hosts[*host].is_retired)
        .collect();
    // With arbiters, every primary may be lost, and one of the arbiters with them.
    let most = if arbiters.is_empty() { voters.saturating_sub(1) / 2 } else { voters };
    while victims.len() > world.dice.between(1, most.max(1) as u64) as usize {
        let at = world.dice.index(victims.len());
        victims.remove(at);
    }
    if victims.is_empty() || most == 0 {
        return Ok(());
    }
    if !arbiters.is_empty() {
        victims.extend(world.dice.one_of(&arbiters));
    }
    let all = world.hosts.iter().fold(0, |all, host| all | host.owns);
    for victim in &victims {
        lose(world, *victim, kind);
    }
    let bound = 4 * silence_ms(world) + 4 * world.config.lease_ms + 3000;
    let lost_at = world.now;
    loop {
        world.run_until(world.now + 5)?;
        let others = (0..world.hosts.len()).filter(|host| !victims.contains(host));
        let served = others.fold(0, |all, host| all | world.hosts[host].accepts(world.now));
        if served & all == all {
            break;
        }
        if world.now - lost_at > bound {
            return Err(format!(
                "L2: {bound} ms after hosts {victims:?} were {kind} only {served:016b} is served"
            ));
        }
    }
    if world.config.silence_ms == 600 && world.config.lease_ms == 400 {
        let gap = Gap { ms: world.now - lost_at, seed: world.seed };
        let is_quiet = world.idle.contains(0) && kind != "killed";
        world
            .coverage
            .gaps
            .entry(if is_quiet { "silent while quiet" } else { kind })
            .or_default()
            .push(gap);
    }
    world.run_until(world.now + 1000)
}

fn has_successor(world: &World, host: HostId) -> bool {
    let owns = world.hosts[host].owns != 0;
    owns && (0..world.hosts.len()).any(|other| is_successor(world, other, host))
}

/// True if `host` is an in-sync replica of `primary`.
pub(crate) fn is_successor(world: &World, host: HostId, primary: HostId) -> bool {
    let (host_state, id) = (&world.hosts[host], world.hosts[primary].id);
    let follows = matches!(host_state.role, RoleChange::ReplicaOf { id: of, .. } if of == id);
    follows && host_state.copy_of == Some(id) && host_state.link_up
}

fn lose(world: &mut World, victim: HostId, kind: &str) {
    match kind {
        "killed" => world.crash(victim, true),
        "stopped" => world.stop(victim, 3_600_000),
        "isolated" => world.network.isolate(victim, false),
        "unable to send" => world.network.isolate(victim, true),
        _ => {
            for other in (0..world.hosts.len()).filter(|other| *other != victim) {
                world.network.cut(other, victim);
            }
        }
    }
}
