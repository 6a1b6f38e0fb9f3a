//! The stage in which a primary fails after it has dropped all of its replicas.

use holdfast_cluster::{ClusterCommand, FailoverKind};

use super::{RECOVERY_MS_MAX, checks, pick, replace, replicas_of};
use crate::network::HostId;
use crate::scenario;
use crate::small_cluster::{note, owners, retire};
use crate::world::{Due, World};

/// Longer than a primary takes to drop a replica that it cannot reach.
const DROP_MS: u64 = 3000;

pub(super) fn lose(world: &mut World) -> Result<(), String> {
    let primary = pick(world, &owners(world));
    let replicas = replicas_of(world, primary);
    for replica in &replicas {
        world.network.cut(primary, *replica);
        world.network.cut(*replica, primary);
    }
    world.run_until(world.now + DROP_MS)?;
    if checks::members_under(world, primary) != 1 {
        return Ok(());
    }
    note(world, "failures of a last member");
    let replica = pick(world, &replicas);
    match world.dice.index(3) {
        0 => take_over(world, primary, replica),
        how => restart(world, primary, &replicas, how == 1),
    }
}

/// The operator has proof that the primary is gone for good.
fn take_over(world: &mut World, primary: HostId, replica: HostId) -> Result<(), String> {
    checks::note_loss(world, primary);
    retire(world, primary);
    scenario::end_faults(world)?;
    world.run_until(world.now + 1000)?;
    checks::note_takeover(world, replica);
    world.submit(replica, ClusterCommand::Failover(FailoverKind::Takeover))?;
    replace(world, primary, replica)
}

/// The nodes must go on by themselves, from the primary's files or else from an outdated replica.
fn restart(
    world: &mut World,
    primary: HostId,
    replicas: &[HostId],
    keeps_data: bool,
) -> Result<(), String> {
    world.crash(primary, true);
    if !keeps_data {
        checks::note_loss(world, primary);
        super::server::lose_files(world, primary);
    }
    let (since, down_ms) = (world.now, world.dice.between(100, 2000));
    world.after(down_ms, Due::Start(primary));
    world.after(down_ms, Due::Heal);
    while replicas.iter().chain([&primary]).all(|host| world.durable.served_at[*host] <= since) {
        if world.now - since > RECOVERY_MS_MAX {
            return Err(format!("D4: the shard of host {primary} does not recover by itself"));
        }
        world.run_until(world.now + 100)?;
    }
    Ok(())
}
