//! The stage without clients. The other invariants are checked throughout.
//!
//! - Q1: a healthy cluster without clients becomes quiet, and stays so with few packets.
//! - Q2: when a client comes, its primary has a lease within a few round trips.
//! - Q3: a primary is never confirmed for a time at which a successor accepted writes.
//! - L2 and F1 hold for a quiet cluster too, and so does recovery from any faults.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_cluster::{Event, Node, ReplicationFacts, Transit};

use crate::network::HostId;
use crate::scenario::end_faults;
use crate::world::{Due, World};
use crate::{faults, liveness};

/// How long the traces of earlier faults may keep a cluster active.
const SETTLE_MS_MAX: u64 = 60_000;

/// The hosts without clients.
#[derive(Debug, Default)]
pub(crate) struct IdleHosts {
    hosts: BTreeSet<HostId>,
    reported: BTreeMap<HostId, (u32, ReplicationFacts)>,
    /// Since when sample slots have accepted writes, by their owner's epoch and host.
    accepting: BTreeMap<(u64, HostId, u16), u64>,
}

impl IdleHosts {
    pub(crate) fn contains(&self, host: HostId) -> bool {
        self.hosts.contains(&host)
    }

    /// True for a report that an idle server omits. It hears from its primary every ten seconds.
    pub(crate) fn omits(&mut self, host: HostId, incarnation: u32, event: &Event) -> bool {
        let (Event::Replication(facts), true) = (event, self.contains(host)) else { return false };
        let mut facts = facts.clone();
        facts.copy.iter_mut().flat_map(|copy| &mut copy.heard).for_each(|at| at.0 /= 10_000);
        self.reported.insert(host, (incarnation, facts.clone())) == Some((incarnation, facts))
    }
}

/// Runs the stage on a healthy cluster with leases. The caller must let it recover afterwards.
pub(crate) fn without_clients(world: &mut World) -> Result<(), String> {
    // No operator cleans up after the earlier stages.
    let ids: Vec<_> = nodes(world).map(|(_, node)| node.id().to_string()).collect();
    let needs_repair = nodes(world).any(|(_, node)| {
        let state = node.state();
        let arbiters = state.voting.arbiters.iter();
        node.routing().lame
            || node.routing().transit != Transit::default()
            || arbiters.chain(&state.peers).any(|peer| !ids.contains(&peer.node_id))
    });
    if needs_repair || world.config.silence_ms == 0 || world.config.large_shards == 1 {
        return Ok(());
    }
    world.coverage.fault("quiet cluster");
    settle(world)?;
    stay_quiet(world)?;
    wake_one(world)?;
    settle(world)?;
    match world.dice.index(4) {
        0 => liveness::usurped(world)?,
        1 if !world.durable.is_simulated => liveness::minority_lost(world)?,
        2 if !world.durable.is_simulated => liveness::false_alarms(world)?,
        _ => faults_and_visits(world)?,
    }
    end_faults(world)?;
    (0..world.hosts.len()).try_for_each(|host| set_idle(world, host, false))
}

/// Checks Q3.
pub(crate) fn check_confirmations(world: &mut World) -> Result<(), String> {
    if world.idle.hosts.is_empty() {
        return Ok(());
    }
    for (id, host) in world.hosts.iter().enumerate() {
        let accepting = &mut world.idle.accepting;
        accepting.entry((host.owns_by, id, host.accepts(world.now))).or_insert(world.now);
        let Some(at) = host.node.as_ref().and_then(Node::confirmed_at) else { continue };
        for ((_, other, slots), since) in accepting.range((host.owns_by + 1, 0, 0)..) {
            if *other != id && slots & host.owns != 0 && host.local(*since) < at {
                return Err(format!("Q3: host {id} is confirmed after host {other} replaced it"));
            }
        }
    }
    Ok(())
}

fn set_idle(world: &mut World, host: HostId, is_idle: bool) -> Result<(), String> {
    world.idle.reported.remove(&host);
    world.idle.hosts.remove(&host);
    world.idle.hosts.extend(is_idle.then_some(host));
    world.give(host, world.hosts[host].incarnation, Event::Tick)
}

fn nodes(world: &World) -> impl Iterator<Item = (HostId, &Node)> {
    let hosts = world.hosts.iter().enumerate().filter(|(_, host)| !host.is_retired);
    hosts.filter_map(|(id, host)| Some((id, host.node.as_ref()?)))
}

fn first_active(world: &World) -> Option<HostId> {
    nodes(world).find(|(_, node)| !node.is_quiet()).map(|(host, _)| host)
}

/// Ends at a random moment of a round, after the last commit point was saved.
fn settle(world: &mut World) -> Result<(), String> {
    (0..world.hosts.len()).try_for_each(|host| set_idle(world, host, true))?;
    let since = world.now;
    world.run_until(since + 7000)?;
    while let Some(host) = first_active(world) {
        if world.now - since > SETTLE_MS_MAX {
            return Err(format!("Q1: host {host} does not become quiet"));
        }
        world.run_until(world.now + 100)?;
    }
    let ms = world.config.lease_ms + world.dice.between(0, 1000);
    world.run_until(world.now + ms)
}

fn stay_quiet(world: &mut World) -> Result<(), String> {
    const SECONDS: u64 = 20;
    let sent = |world: &World| nodes(world).map(|(_, it)| it.counters().sent.lease).sum::<u64>();
    let before = sent(world);
    for _ in 0..SECONDS {
        world.run_until(world.now + 1000)?;
        if let Some(host) = first_active(world) {
            return Err(format!("Q1: host {host} woke without a reason"));
        }
    }
    let votes = |host: HostId| world.hosts[host].is_arbiter || world.hosts[host].owns != 0;
    let voters = nodes(world).filter(|(host, _)| votes(*host)).count() as u64;
    match (sent(world) - before) / SECONDS {
        rate if rate > 3 * voters * voters => Err(format!("Q1: {rate} lease packets a second")),
        _ => Ok(()),
    }
}

fn wake_one(world: &mut World) -> Result<(), String> {
    let owners = nodes(world).map(|(host, _)| host).filter(|host| world.hosts[*host].owns != 0);
    let owners: Vec<_> = owners.collect();
    let Some(host) = world.dice.one_of(&owners).copied() else { return Ok(()) };
    set_idle(world, host, false)?;
    // Durable mode also agrees on a new record, with writes to disk.
    let ms = if world.config.durability.is_durable() { 500 } else { 10 * world.latency_ms_max };
    world.run_until(world.now + ms)?;
    for _ in 0..200 {
        if world.hosts[host].accepts(world.now) == 0 {
            return Err(format!("Q2: host {host} has a client but no lease"));
        }
        world.run_until(world.now + 25)?;
    }
    Ok(())
}

/// Faults of all kinds, while clients come and go.
fn faults_and_visits(world: &mut World) -> Result<(), String> {
    let mut until = world.now;
    for (at, fault) in faults::plan(&mut world.dice, 3000, 3000) {
        world.after(at, Due::Fault(fault));
        until = until.max(world.now + at + fault.lasts_ms);
    }
    while world.now < until {
        let (host, ms) = (world.dice.index(world.hosts.len()), world.dice.between(1, 1000));
        world.run_until(world.now + ms)?;
        set_idle(world, host, !world.idle.contains(host))?;
    }
    Ok(())
}
