//! The stage in which one member's volume returns from an older snapshot.

use holdfast_cluster::FailoverKind;

use super::{checks, migrate, pick, recover, replicas_of};
use crate::faults;
use crate::network::HostId;
use crate::small_cluster::{note, owners};
use crate::world::{Due, World};

/// Longer than a restarted member waits for the others.
const ABSENT_MS: u64 = 15_000;
/// The voters have a commit point after this long, even under the rules for large clusters.
const SPREAD_MS: u64 = 35_000;

pub(super) fn roll_back(world: &mut World) -> Result<(), String> {
    let primary = pick(world, &owners(world));
    let mut shard = replicas_of(world, primary);
    let replica = pick(world, &shard);
    shard.push(primary);
    let victim = if world.dice.percent(70) { primary } else { replica };
    let (nodes_conf, file) = (world.hosts[victim].durable.clone(), world.hosts[victim].server.file);
    let is_absent = world.dice.percent(25);
    let ms = if is_absent { SPREAD_MS } else { world.dice.between(20, 2000) };
    world.run_until(world.now + ms)?;
    change_shard(world, replica)?;
    note(world, if is_absent { "rollbacks with the other copies absent" } else { "rollbacks" });
    for host in shard {
        if host == victim || is_absent || world.dice.percent(70) {
            world.crash(host, true);
            let down_ms = world.dice.between(20, 3000);
            let down_ms = if is_absent && host != victim { ABSENT_MS } else { down_ms };
            world.after(down_ms, Due::Start(host));
        }
    }
    let host_state = &mut world.hosts[victim];
    (host_state.server.log, host_state.server.file) = (file, file);
    if world.dice.percent(70) {
        host_state.durable = nodes_conf;
        world.checks.forget_disk(victim);
    }
    checks::note_rollback(world, Some(victim));
    world.run_until(world.now + if is_absent { ABSENT_MS } else { 3000 })?;
    recover(world)?;
    checks::note_rollback(world, None);
    Ok(())
}

/// Outdates the snapshot's view of the roles, the slots or the in-sync set.
fn change_shard(world: &mut World, replica: HostId) -> Result<(), String> {
    match world.dice.index(5) {
        0 => faults::fail_over(world, replica, FailoverKind::Graceful)?,
        1 => drop(migrate(world, false)?),
        2 => world.crash(replica, true),
        _ => return Ok(()),
    }
    world.run_until(world.now + 1500)?;
    recover(world)
}
