//! Checks V1: arbiters and changes of the voters never allow two majorities.
//!
//! An overlap of two owners (S3) needs several rare events at once. These checks fail at the first
//! of them. They read frames and files, and the voter sets that each node holds.
//!
//! - A winner has the votes of a majority in every set that it held when it asked.
//! - No lease is granted to a node that lacks one of the voter's sets.
//! - Sets are retired only once every data node, or a majority of each, has stored the new one.
//! - Before an owner acknowledges a write, and before sets are retired, a majority of the arbiters
//!   has stored its claim or a later one.
//! - Once an owner has acknowledged a write, no earlier owner does.

use std::collections::BTreeMap;

use holdfast_wire::id::NodeId;
use holdfast_wire::voters::{VoterSet, Voters};

use crate::acked_writes::bits;
use crate::checks::see;
use crate::host::Host;
use crate::network::HostId;
use crate::replication::SAMPLES;
use crate::world::World;

const TYPE_VOTE_REQUEST: u16 = 5;
/// The type and step of a lease grant.
const GRANT: [u8; 4] = [0x48, 0x46, 0, 1];

/// What has been seen so far.
#[derive(Debug, Default)]
pub(crate) struct VoterChecks {
    /// Each candidacy by host and epoch: the sets that it began with, and who voted.
    elections: BTreeMap<(HostId, u64), (Voters, Vec<NodeId>)>,
    /// The newest set to which any node has completed a change.
    completed: VoterSet,
    /// For each sample slot, the host that last acknowledged a write and its epoch at the first.
    writers: [Option<(HostId, u64)>; SAMPLES.len()],
    /// Leases are not promised, because one or two primaries are or will be the only voters.
    pub are_leases_off: bool,
}

fn voters_of(host: &Host) -> Option<&Voters> {
    host.node.as_ref().map(holdfast_cluster::Node::voters)
}

fn is_majority(set: &VoterSet, world: &World, has: impl Fn(&Host) -> bool) -> bool {
    world.hosts.iter().filter(|host| set.has_arbiter(host.id) && has(host)).count() >= 2
}

/// Checks a frame that one host sends to another.
///
/// # Errors
/// V1 was violated.
pub(crate) fn frame(
    world: &mut World,
    from: HostId,
    to: HostId,
    frame: &[u8],
) -> Result<(), String> {
    let Some(voters) = voters_of(&world.hosts[from]) else { return Ok(()) };
    if frame.get(12..16) == Some(&GRANT) {
        let is_behind = voters_of(&world.hosts[to]).is_some_and(|theirs| !theirs.covers(voters));
        if is_behind && voters.has_arbiters() {
            return Err(format!("V1: host {from} granted a lease to {to}, which lacks its voters"));
        }
    }
    let Some(seen) = see(frame) else { return Ok(()) };
    let elections = &mut world.voter_checks.elections;
    if seen.kind == TYPE_VOTE_REQUEST {
        elections.entry((from, seen.current_epoch)).or_insert_with(|| (voters.clone(), Vec::new()));
    } else if seen.is_vote() {
        if let Some((_, votes)) = elections.get_mut(&(to, seen.current_epoch)) {
            votes.push(world.hosts[from].id);
        }
    } else if seen.claims_slots
        && let Some((voters, votes)) = elections.remove(&(from, seen.config_epoch))
    {
        let has_voted = |host: &Host| votes.contains(&host.id);
        let lacks = |set: &VoterSet| set.arbiters.is_some() && !is_majority(set, world, has_voted);
        if voters.sets().iter().any(lacks) && !world.checks.taken_over {
            let epoch = seen.config_epoch;
            return Err(format!(
                "V1: host {from} won epoch {epoch} without a majority of {voters}"
            ));
        }
    }
    Ok(())
}

/// Checks a host after an event, given the sets that it held before.
///
/// # Errors
/// V1 was violated.
pub(crate) fn turn(world: &mut World, host: HostId, before: &Voters) -> Result<(), String> {
    let Some(voters) = voters_of(&world.hosts[host]).cloned() else { return Ok(()) };
    if voters.oldest() > world.voter_checks.completed {
        world.voter_checks.completed = voters.oldest();
        world.coverage.fault("completed changes of the voters");
        retired(world, host, before, voters.oldest())?;
    }
    if world.checks.taken_over || world.voter_checks.are_leases_off {
        world.voter_checks.writers = Default::default();
        return Ok(());
    }
    let epoch = world.hosts[host].owns_by;
    for at in bits(world.hosts[host].accepts(world.now)) {
        match world.voter_checks.writers[at] {
            Some((writer, _)) if writer == host => continue,
            Some((writer, later)) if later > epoch => {
                return Err(format!(
                    "V1: host {host} acknowledges writes after successor {writer}"
                ));
            }
            _ => {}
        }
        let is_successor = world.voter_checks.writers[at].replace((host, epoch)).is_some();
        if is_successor && !voters.sets().iter().all(|set| knows_writer(world, set, at)) {
            return Err(format!("V1: host {host} acknowledges writes before its claim is stored"));
        }
    }
    Ok(())
}

fn retired(world: &World, host: HostId, before: &Voters, new: VoterSet) -> Result<(), String> {
    let has_it = |host: &Host| {
        let voters = host.durable.as_deref().and_then(stored_voters);
        voters.is_some_and(|voters| voters.sets().contains(&new))
    };
    let is_closed = |set: &VoterSet| *set >= new || is_majority(set, world, has_it);
    let is_fenced = world.hosts.iter().all(|host| host.is_arbiter || has_it(host))
        || new.arbiters.is_some() && before.sets().iter().all(is_closed);
    if !is_fenced {
        return Err(format!("V1: host {host} retired voters that a data node may still rely on"));
    }
    if !(0..SAMPLES.len()).all(|at| knows_writer(world, &new, at)) {
        return Err(format!("V1: host {host} retired voters before the new ones caught up"));
    }
    Ok(())
}

/// True unless this set's arbiters could give a sample slot back to an earlier owner.
fn knows_writer(world: &World, set: &VoterSet, at: usize) -> bool {
    let Some((_, epoch)) = world.voter_checks.writers[at] else { return true };
    let knows = |host: &Host| {
        host.durable.as_deref().and_then(|text| stored_epoch(text, SAMPLES[at])) >= Some(epoch)
    };
    // A migration's target keeps the lease that it has.
    set.arbiters.is_none() || world.checks.moving >> at & 1 == 1 || is_majority(set, world, knows)
}

fn stored_voters(text: &str) -> Option<Voters> {
    text.split_whitespace().skip_while(|token| *token != "voters").nth(1)?.parse().ok()
}

/// The config epoch of a slot's owner in a nodes.conf.
fn stored_epoch(text: &str, slot: u16) -> Option<u64> {
    let contains = |range: &str| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        first.parse().is_ok_and(|n: u16| n <= slot) && last.parse().is_ok_and(|n: u16| slot <= n)
    };
    let mut nodes = text.lines().filter(|line| !line.starts_with("vars "));
    let owner = nodes.find(|line| line.split(' ').skip(8).any(contains))?;
    owner.split(' ').nth(6)?.parse().ok()
}
