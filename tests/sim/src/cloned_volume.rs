//! Checks S3 with a cloned volume: a second process has the id, slots and epochs of a live primary.
//! No node may mistake it for the original, even if the original's links break briefly.
//!
//! Clones in a partitioned cluster, where one node could hold two of three votes, are not covered.

use crate::host::Host;
use crate::network::HostId;
use crate::world::World;

/// Starts a clone of a primary next to it. The invariant itself is checked after every event.
///
/// # Errors
/// An invariant was violated, or the original may no longer acknowledge writes.
pub(crate) fn copied(world: &mut World) -> Result<(), String> {
    let twin = world.hosts.len();
    let primaries: Vec<HostId> = (0..twin).filter(|host| world.hosts[*host].owns != 0).collect();
    let Some(origin) = world.dice.one_of(&primaries).copied() else { return Ok(()) };
    world.coverage.fault("cloned volume");
    let host_state = &world.hosts[origin];
    let copy = Host {
        durable: host_state.durable.clone(),
        offset: host_state.offset,
        keys: host_state.keys,
        lists: host_state.lists,
        has_data_mark: host_state.has_data_mark,
        ..Host::new(twin)
    };
    world.hosts.push(copy);
    let lost = world.truth.lost;
    world.start(twin)?;
    for _ in 0..4 {
        world.run_until(world.now + 1500)?;
        for conn in world.network.of_host(origin) {
            world.break_conn(conn);
        }
    }
    world.run_until(world.now + 1500)?;
    // The clone considers the slots its own, so writes to the original were miscounted as lost.
    world.truth.lost = lost;
    if world.hosts[origin].accepts(world.now) == 0 {
        return Err(format!("S3: host {origin} was replaced by a clone of its volume"));
    }
    Ok(())
}
