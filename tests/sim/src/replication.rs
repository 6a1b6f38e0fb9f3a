//! A minimal model of replication: offsets, full syncs, and which nodes would accept a write.
//!
//! A replica that reaches its primary first gets a full sync, which takes time. After that it has
//! the primary's offset at the end of each round. There are no keys.

use holdfast_cluster::{
    Access, ClusterCommand, Event, Presence, ReplicationFacts, RoleChange, Route,
};
use holdfast_wire::id::NodeId;
use holdfast_wire::slot::{Slot, SlotSet};

use crate::host::{Host, TransitRecord};
use crate::network::HostId;
use crate::world::World;

/// The sample slots: one from each sixteenth of the slot range represents the rest.
pub(crate) const SAMPLES: [u16; 16] = [
    3, 1030, 2055, 3080, 4100, 5130, 6150, 7180, 8200, 9230, 10250, 11270, 12300, 13320, 14340,
    15370,
];

const WRITE: Access = Access {
    asking: false,
    readonly_client: false,
    write: true,
    sharded_pubsub: false,
    multiple_keys: false,
    migrate: false,
};

/// Bitmask of the sample slots that match `fits`.
fn mask(fits: impl Fn(Slot) -> bool) -> u16 {
    let slots = SAMPLES.iter().enumerate().filter(|(_, slot)| fits(Slot(**slot)));
    slots.fold(0, |mask, (at, _)| mask | 1 << at)
}

/// Bitmask of the sample slots in a set.
pub(crate) fn samples_in(slots: &SlotSet) -> u16 {
    mask(|slot| slots.contains(slot))
}

/// Records which sample slots a host serves and owns according to its latest routing.
///
/// # Errors
/// It now owns a slot of which it has lost elements (R1).
pub(crate) fn observe_routing(world: &mut World, host: HostId) -> Result<(), String> {
    let host_state = &mut world.hosts[host];
    let Some(routing) = host_state.routing.as_ref().filter(|_| host_state.booted) else {
        return Ok(());
    };
    let transit = &routing.transit;
    host_state.says =
        TransitRecord { leaving: transit.leaving.clone(), is_taking: !transit.strays.is_empty() };
    host_state.serves = mask(|slot| routing.route(slot, WRITE, || Presence::All) == Route::Here);
    let mine = |slot| routing.owner(slot).is_some_and(|owner| owner.id == routing.my_id);
    let owns = if routing.lame { 0 } else { mask(mine) };
    let new = owns & !std::mem::replace(&mut host_state.owns, owns);
    let epoch = host_state.node.as_ref().map_or(0, holdfast_cluster::Node::own_config_epoch);
    // A new epoch is a new claim on all of them.
    let new = if std::mem::replace(&mut host_state.owns_by, epoch) == epoch { new } else { owns };
    if new == 0 || world.checks.taken_over || world.durable.is_simulated {
        return Ok(());
    }
    world.truth.take_over(host, epoch, new, &mut world.hosts)
}

/// Checks S3 on the sample slots.
///
/// # Errors
/// Two owners for longer than the bound.
pub(crate) fn check_owners(world: &mut World) -> Result<(), String> {
    if world.durable.is_simulated {
        // That scenario checks the replies themselves.
        return Ok(());
    }
    // With leases, no overlap is allowed. Without them, and after a TAKEOVER, the old primary must
    // learn of its successor within twice the node timeout plus a second, once it is reachable.
    let is_bounded = world.checks.taken_over || world.voter_checks.are_leases_off;
    let bound_ms = if is_bounded { 2 * world.config.node_timeout_ms + 1000 } else { 0 };
    let (mut once, mut twice) = (0, 0);
    for host in &world.hosts {
        let accepts = host.accepts(world.now);
        twice |= once & accepts;
        once |= accepts;
    }
    if !is_bounded {
        crate::quiet::check_confirmations(world)?;
    } else if world.network.is_parted() {
        world.checks.excuse_overlap(world.now);
    }
    world.checks.acceptors(world.now, twice, bound_ms)
}

/// One round: clients write, replicas follow, and nodes get the new replication facts.
///
/// # Errors
/// An invariant was violated.
pub(crate) fn flow(world: &mut World) -> Result<(), String> {
    for host in 0..world.hosts.len() {
        let host_state = &mut world.hosts[host];
        let slots = host_state.accepts(world.now);
        if slots != 0 && !world.idle.contains(host) {
            world.coverage.accepted_writes += u64::from(slots.count_ones());
            world.truth.append(host, host_state, slots);
            host_state.offset += u64::from(slots.count_ones()) * 100;
            host_state.keys = host_state.keys.max(1);
            host_state.has_data_mark = true;
        }
    }
    for host in 0..world.hosts.len() {
        if let RoleChange::ReplicaOf { id, .. } = world.hosts[host].role {
            follow(world, host, id);
            hear(world, host, id)?;
        }
    }
    for host in 0..world.hosts.len() {
        if !world.hosts[host].runs(world.now) {
            continue;
        }
        let facts = facts(world, host);
        let incarnation = world.hosts[host].incarnation;
        world.give(host, incarnation, Event::Replication(facts))?;
    }
    Ok(())
}

fn follow(world: &mut World, host: HostId, primary: NodeId) {
    let now = world.now;
    let source = world.hosts.iter().position(|other| other.id == primary);
    let reachable = source.filter(|source| {
        let host_state = &world.hosts[*source];
        let lost_data = host_state.routing.as_ref().is_some_and(|routing| routing.lame);
        // A replica without a link refuses to be a source, as the server does.
        let has_data = host_state.link_up || matches!(host_state.role, RoleChange::Primary { .. });
        host_state.runs(now) && !lost_data && has_data && world.network.reaches(host, *source)
    });
    if !world.hosts[host].runs(now) {
        return;
    }
    let Some(source) = reachable else {
        world.hosts[host].link_up = false;
        world.hosts[host].sync_ends = None;
        return;
    };
    let Host { offset, keys, lists, .. } = world.hosts[source];
    let sync_ms = world.dice.between(50, 400);
    let host_state = &mut world.hosts[host];
    if host_state.copy_of != Some(primary) || host_state.offset > offset {
        match host_state.sync_ends {
            Some((of, ends)) if of == primary && ends <= now => {
                host_state.copy_of = Some(primary);
                host_state.sync_ends = None;
            }
            Some((of, _)) if of == primary => {}
            _ => host_state.sync_ends = Some((primary, now + sync_ms)),
        }
        if host_state.copy_of != Some(primary) {
            host_state.link_up = false;
            return;
        }
    }
    host_state.offset = offset;
    host_state.keys = keys;
    host_state.lists.copy(&lists);
    host_state.has_data_mark |= keys > 0;
    host_state.link_up = true;
    host_state.data.streamed(host_state.local(now));
}

/// Passes a primary's slot migration state to an in-sync replica.
fn hear(world: &mut World, host: HostId, primary: NodeId) -> Result<(), String> {
    let host_state = &world.hosts[host];
    if world.checks.moving == 0 || !host_state.link_up || !host_state.runs(world.now) {
        return Ok(());
    }
    let says = world.hosts.iter().find(|other| other.id == primary).map(|other| &other.says);
    let Some(report) = says.filter(|says| **says != host_state.heard).cloned() else {
        return Ok(());
    };
    world.hosts[host].heard = report.clone();
    let command =
        ClusterCommand::HearPrimary { promised: report.leaving, is_taking: report.is_taking };
    world.submit(host, command).map(drop)
}

pub(crate) fn facts(world: &World, host: HostId) -> ReplicationFacts {
    let host_state = &world.hosts[host];
    let synced = |other: &&Host| {
        let follows = matches!(other.role, RoleChange::ReplicaOf { id, .. } if id == host_state.id);
        follows && other.link_up && other.runs(world.now)
    };
    ReplicationFacts {
        offset: host_state.offset,
        link_up: host_state.link_up,
        copy: host_state.data.copy(),
        synced_replicas: world
            .hosts
            .iter()
            .filter(synced)
            .map(|other| (other.id, other.offset))
            .collect(),
        ..ReplicationFacts::default()
    }
}
