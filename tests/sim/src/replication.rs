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
pub const SAMPLES: [u16; 16] = [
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
pub fn samples_in(slots: &SlotSet) -> u16 {
    mask(|slot| slots.contains(slot))
}

/// Records which sample slots a host serves and owns according to its latest routing.
///
/// # Errors
/// It now owns a slot of which it has lost elements (R1).
pub fn look_at_routing(world: &mut World, host: HostId) -> Result<(), String> {
    let place = &mut world.hosts[host];
    let Some(routing) = place.routing.as_ref().filter(|_| place.booted) else { return Ok(()) };
    let transit = &routing.transit;
    place.says =
        TransitRecord { leaving: transit.leaving.clone(), is_taking: !transit.strays.is_empty() };
    place.serves = mask(|slot| routing.route(slot, WRITE, || Presence::All) == Route::Here);
    let mine = |slot| routing.owner(slot).is_some_and(|owner| owner.id == routing.my_id);
    let owns = if routing.lame { 0 } else { mask(mine) };
    let new = owns & !std::mem::replace(&mut place.owns, owns);
    let epoch = place.node.as_ref().map_or(0, holdfast_cluster::Node::own_config_epoch);
    // A new epoch is a new claim on all of them.
    let new = if std::mem::replace(&mut place.owns_by, epoch) == epoch { new } else { owns };
    if new == 0 || world.checks.taken_over || world.durable.is_simulated {
        return Ok(());
    }
    world.truth.take_over(host, epoch, new, &mut world.hosts)
}

/// Checks S3 on the sample slots.
///
/// # Errors
/// Two owners for longer than the bound.
pub fn check_owners(world: &mut World) -> Result<(), String> {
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
    if is_bounded && world.network.is_parted() {
        world.checks.excuse_overlap(world.now);
    }
    world.checks.acceptors(world.now, twice, bound_ms)
}

/// One round: clients write, replicas follow, and nodes get the new replication facts.
///
/// # Errors
/// An invariant was violated.
pub fn flow(world: &mut World) -> Result<(), String> {
    for host in 0..world.hosts.len() {
        let place = &mut world.hosts[host];
        let slots = place.accepts(world.now);
        if slots != 0 {
            world.coverage.accepted_writes += u64::from(slots.count_ones());
            world.truth.append(host, place, slots);
            place.offset += u64::from(slots.count_ones()) * 100;
            place.keys = place.keys.max(1);
            place.has_data_mark = true;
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
        let life = world.hosts[host].life;
        world.give(host, life, Event::Replication(facts))?;
    }
    Ok(())
}

fn follow(world: &mut World, host: HostId, primary: NodeId) {
    let now = world.now;
    let source = world.hosts.iter().position(|other| other.id == primary);
    let reachable = source.filter(|source| {
        let place = &world.hosts[*source];
        let lame = place.routing.as_ref().is_some_and(|routing| routing.lame);
        // A replica without a link refuses to be a source, as the server does.
        let has_data = place.link_up || matches!(place.role, RoleChange::Primary { .. });
        place.runs(now) && !lame && has_data && world.network.reaches(host, *source)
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
    let place = &mut world.hosts[host];
    if place.copy_of != Some(primary) || place.offset > offset {
        match place.sync_ends {
            Some((of, ends)) if of == primary && ends <= now => {
                place.copy_of = Some(primary);
                place.sync_ends = None;
            }
            Some((of, _)) if of == primary => {}
            _ => place.sync_ends = Some((primary, now + sync_ms)),
        }
        if place.copy_of != Some(primary) {
            place.link_up = false;
            return;
        }
    }
    place.offset = offset;
    place.keys = keys;
    place.lists.copy(&lists);
    place.has_data_mark |= keys > 0;
    place.link_up = true;
    place.data.streamed(place.local(now));
}

/// Passes a primary's slot migration state to an in-sync replica.
fn hear(world: &mut World, host: HostId, primary: NodeId) -> Result<(), String> {
    let place = &world.hosts[host];
    if world.checks.moving == 0 || !place.link_up || !place.runs(world.now) {
        return Ok(());
    }
    let says = world.hosts.iter().find(|other| other.id == primary).map(|other| &other.says);
    let Some(word) = says.filter(|says| **says != place.heard).cloned() else { return Ok(()) };
    world.hosts[host].heard = word.clone();
    let order = ClusterCommand::HearPrimary { promised: word.leaving, is_taking: word.is_taking };
    world.tell(host, order).map(drop)
}

pub(crate) fn facts(world: &World, host: HostId) -> ReplicationFacts {
    let place = &world.hosts[host];
    let synced = |other: &&Host| {
        let follows = matches!(other.role, RoleChange::ReplicaOf { id, .. } if id == place.id);
        follows && other.link_up && other.runs(world.now)
    };
    ReplicationFacts {
        offset: place.offset,
        link_up: place.link_up,
        copy: place.data.copy(),
        synced_replicas: world
            .hosts
            .iter()
            .filter(synced)
            .map(|other| (other.id, other.offset))
            .collect(),
        ..ReplicationFacts::default()
    }
}
