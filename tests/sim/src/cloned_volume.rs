//! S3 with a copied volume: a second process that has the id, the slots and the epochs of a living
//! primary. Nobody may take it for that one, also when the links of the first break for a moment.
//!
//! Not known here: copies in a cluster that is parted, where two of three voices may be one node's.

use crate::host::Host;
use crate::network::HostId;
use crate::world::World;

/// Starts a copy of a primary beside it. The invariant itself is checked with every event.
///
/// # Errors
/// An invariant that broke, or the first process may acknowledge no more.
pub fn copied(world: &mut World) -> Result<(), String> {
    let twin = world.hosts.len();
    let primaries: Vec<HostId> = (0..twin).filter(|host| world.hosts[*host].owns != 0).collect();
    let Some(origin) = world.dice.one_of(&primaries).copied() else { return Ok(()) };
    world.coverage.fault("copied volume");
    let place = &world.hosts[origin];
    let copy = Host {
        durable: place.durable.clone(),
        offset: place.offset,
        keys: place.keys,
        lists: place.lists,
        has_data_mark: place.has_data_mark,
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
    // The twin takes the slots for its own, and what is written to the first one for lost.
    world.truth.lost = lost;
    if world.hosts[origin].accepts(world.now) == 0 {
        return Err(format!("S3: host {origin} gave way to a copy of its volume"));
    }
    Ok(())
}
