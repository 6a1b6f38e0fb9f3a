//! Checks the records of durable mode, the data of their members (D2), and their losses (D4).

use std::collections::{BTreeMap, BTreeSet};

use holdfast_cluster::SlotMap;
use holdfast_wire::bus::in_sync::{self, Member, Record, Register};
use holdfast_wire::durability::Mode;
use holdfast_wire::id::{NodeId, ShardId};

use crate::acked_writes::bits;
use crate::network::HostId;
use crate::replication::samples_in;
use crate::world::{START_MS, World};

const IN_MEMORY: &str = "memoryCopy:";

/// What has been seen so far.
#[derive(Debug, Default)]
pub(super) struct Records {
    agreed: BTreeMap<(ShardId, (u64, u64)), Box<Record>>,
    /// Each shard's newest record, and the bitmask of its firm sample slots.
    newest: BTreeMap<ShardId, (Record, u16)>,
    /// The nodes that a record has named since their last promotion.
    named: BTreeSet<NodeId>,
    /// Each host's copy ID, as it last saved it.
    copies: BTreeMap<HostId, u64>,
    /// The hosts that have saved it as a copy in memory.
    in_memory: BTreeSet<HostId>,
    /// The node that the operator has told to take over.
    usurper: Option<NodeId>,
    /// The copy IDs whose data a fault has destroyed.
    lost: BTreeSet<u64>,
    /// The host that may be listed as a member without its data, until the shard has recovered.
    rolled_back: Option<HostId>,
}

impl Records {
    /// Notes the copy in a host's nodes.conf. Returns its earlier ID, if that was another.
    fn note_copy(&mut self, host: HostId, text: &str) -> Option<u64> {
        self.in_memory.remove(&host);
        self.in_memory.extend(text.contains(IN_MEMORY).then_some(host));
        let copy = copy_in(text).unwrap_or(0);
        self.copies.insert(host, copy).filter(|old| *old != copy)
    }
}

fn variable<'a>(text: &'a str, prefix: &str) -> Option<&'a str> {
    text[text.find(prefix)?..].split(' ').nth(1)
}

fn copy_in(text: &str) -> Option<u64> {
    variable(text, "copy:").or_else(|| variable(text, IN_MEMORY))?.parse().ok()
}

/// Checks a node's records when it saves them.
pub(super) fn saved(world: &mut World, host: HostId, text: &str) -> Result<(), String> {
    let discarded = world.durable.records.note_copy(host, text);
    losses(world, host)?;
    let (seen, host_state) = (&mut world.durable.records, &world.hosts[host]);
    let discarded =
        discarded.filter(|old| !seen.lost.contains(old) && seen.rolled_back != Some(host));
    for (shard, record) in host_state.node.iter().flat_map(holdfast_cluster::Node::records) {
        let version = record.version;
        if **seen.agreed.entry((shard, version)).or_insert_with(|| record.clone().into()) != *record
        {
            return Err(format!("D2: host {host} has a second record with version {version:?}"));
        }
        if seen.newest.get(&shard).is_none_or(|(newest, _)| newest.version < version) {
            seen.newest.insert(shard, (record.clone(), samples_in(&record.firm_slots())));
            if world.verbose {
                let Record { primary, members, slots, handoffs, witnesses, .. } = record;
                let members: Vec<_> = members.iter().map(|one| one.node.to_string()).collect();
                let (at, open) = (world.now - START_MS, handoffs.len());
                println!(
                    "{at:>8} host {host} RECORD {version:?} {primary} {members:?} {slots:?} {open} \
                     {witnesses:?}"
                );
            }
            seen.named.insert(record.primary);
        }
        let is_listed = record.member(host_state.id).is_some_and(|one| Some(one.copy) == discarded);
        if is_listed && world.durable.is_promised {
            return Err(format!("D2: host {host} discards its copy while it is a member"));
        }
    }
    Ok(())
}

/// Checks that a shard gives up writes only when no member is left, and stops expecting them.
fn losses(world: &mut World, host: HostId) -> Result<(), String> {
    let seen = &world.durable.records;
    let mut samples = None;
    for (shard, record) in world.hosts[host].node.iter().flat_map(holdfast_cluster::Node::records) {
        let Some((old, _)) = seen.newest.get(&shard) else { continue };
        if old.version >= record.version || old.loss_id == record.loss_id {
            continue;
        }
        let has_member = old.members.iter().any(|member| holder(world, *member).is_some());
        if has_member && seen.usurper != Some(record.primary) {
            return Err(format!("D4: host {host} gives up writes although a member has them"));
        }
        samples = Some(samples_in(&record.slots));
    }
    if let Some(samples) = samples {
        world.durable.records.usurper = None;
        world.durable.history.forget_replies(samples);
        world.coverage.fault("recorded losses");
    }
    Ok(())
}

/// Forgets the first record of a series if its only member crashed before storing it.
pub(super) fn crashed(world: &mut World, host: HostId) {
    let (seen, host_state) = (&mut world.durable.records, &world.hosts[host]);
    let unstored = seen.note_copy(host, host_state.durable.as_deref().unwrap_or_default());
    let stays = |record: &Record| record.members.iter().any(|one| Some(one.copy) != unstored);
    seen.agreed.retain(|_, record| stays(record));
    seen.newest.retain(|_, (record, _)| stays(record));
}

/// Checks that a host sends no record or vote that a crash could make it forget.
pub(crate) fn frame(world: &World, host: HostId, frame: &[u8]) -> Result<(), String> {
    let host_state = &world.hosts[host];
    if host_state.writing.is_none() || !in_sync::is_in_sync(frame) {
        return Ok(());
    }
    let packet = in_sync::decode(frame).map_err(|error| error.to_string())?;
    let text = host_state.durable.as_deref().unwrap_or_default();
    let stored = variable(text, &format!("inSync:{}", packet.shard)).and_then(|it| it.parse().ok());
    let rank = |one: Register| (one.record.version, one.promised, one.accepted.map(|it| it.0));
    if stored.map(rank) < Some(rank(packet.register)) {
        return Err(format!("D2: host {host} sent a register that is not on its disk"));
    }
    Ok(())
}

/// Checks that a replica becomes primary only after a record has named it.
pub(super) fn promoted(world: &mut World, host: HostId) -> Result<(), String> {
    if !world.durable.records.named.remove(&world.hosts[host].id) && world.durable.is_promised {
        return Err(format!("D2: host {host} became primary without proof that it is a member"));
    }
    Ok(())
}

/// Checks that a replica begins to acknowledge only to the primary that its record names.
pub(super) fn acknowledges(world: &World, host: HostId) -> Result<(), String> {
    let host_state = &world.hosts[host];
    let Some(node) = &host_state.node else { return Ok(()) };
    let Some(primary) = node.routing().my_primary else { return Ok(()) };
    let is_named = node.records().any(|(_, record)| record.primary == primary);
    if host_state.server.commit.acknowledges_as().is_some() && !is_named {
        return Err(format!("D2: host {host} helps a replaced primary to commit"));
    }
    Ok(())
}

/// Checks that a primary begins to serve more slots only once its record has them.
pub(super) fn routes(world: &World, host: HostId, routing: &SlotMap) -> Result<(), String> {
    let host_state = &world.hosts[host];
    let Some(node) = host_state
        .node
        .as_ref()
        .filter(|_| host_state.server.commit.is_confirmed() && world.durable.is_promised)
    else {
        return Ok(());
    };
    let mut own =
        node.records().filter(|(_, one)| one.is_active && one.primary == host_state.id).peekable();
    let has_record = own.peek().is_some();
    let recorded = own.fold(host_state.owns, |all, (_, one)| all | samples_in(&one.slots));
    if has_record && samples_in(&routing.slots_of(host_state.id)) & !recorded != 0 {
        return Err(format!("D2: host {host} serves slots that its record lacks"));
    }
    Ok(())
}

/// The host of a member, unless that copy no longer exists.
fn holder(world: &World, member: Member) -> Option<HostId> {
    let seen = &world.durable.records;
    let host = world.hosts.iter().position(|host| host.id == member.node)?;
    // A node that has started again must have noticed the loss itself.
    let is_lost = seen.lost.contains(&member.copy) && world.hosts[host].node.is_none()
        || seen.rolled_back == Some(host);
    (!is_lost && seen.copies.get(&host) == Some(&member.copy)).then_some(host)
}

pub(super) fn members_are_complete(world: &World) -> Result<(), String> {
    let durable = &world.durable;
    for (record, firm) in durable.records.newest.values().filter(|_| durable.is_promised) {
        for host in record.members.iter().filter_map(|member| holder(world, *member)) {
            let server = &world.hosts[host].server;
            let held = if is_in_memory(world, host) { server.log } else { server.file };
            if let Some(at) = bits(*firm).find(|at| !durable.history.is_complete(held, *at)) {
                return Err(format!(
                    "D2: member {host} lacks committed writes of sample slot {at}"
                ));
            }
        }
    }
    Ok(())
}

/// False if the host has the last in-sync copy of its shard, whose loss the promise does not cover.
pub(super) fn may_lose_data(world: &World, host: HostId) -> bool {
    let has_other = |(record, _): &(Record, u16)| {
        record
            .members
            .iter()
            .any(|member| holder(world, *member).is_some_and(|other| other != host))
    };
    world.durable.is_promised && world.durable.records.newest.values().all(has_other)
}

/// True if the host's nodes.conf has a copy in memory.
pub(super) fn is_in_memory(world: &World, host: HostId) -> bool {
    world.durable.records.in_memory.contains(&host)
}

/// The members of the newest record that names this host as the primary.
pub(super) fn members_under(world: &World, primary: HostId) -> usize {
    let mut records = world.durable.records.newest.values().map(|(record, _)| record);
    records.find(|one| one.primary == world.hosts[primary].id).map_or(0, |one| one.members.len())
}

pub(super) fn note_takeover(world: &mut World, host: HostId) {
    world.durable.records.usurper = Some(world.hosts[host].id);
}

pub(super) fn note_rollback(world: &mut World, host: Option<HostId>) {
    world.durable.records.rolled_back = host;
}

pub(super) fn note_loss(world: &mut World, host: HostId) {
    let seen = &mut world.durable.records;
    seen.lost.extend(seen.copies.get(&host));
    seen.lost.extend(world.hosts[host].durable.as_deref().and_then(copy_in));
    world.coverage.fault("lost copies");
}

/// True if a primary lost its data while it was dropping its last replica, or adding its first.
/// The shard must then wait for the user or the operator, unless its nodes can recover.
pub(super) fn has_lost_last_copy(world: &World) -> bool {
    let seen = &world.durable.records;
    seen.newest.values().any(|(record, _)| {
        let knows = |member: &Member| {
            let mut nodes = world.hosts.iter().filter_map(|host| host.node.as_ref());
            nodes.any(|node| node.records().any(|(_, one)| one.members.contains(member)))
        };
        record.members.iter().any(|member| seen.lost.contains(&member.copy))
            && !record.members.iter().any(|one| holder(world, *one).is_some() && knows(one))
            && !can_recover(world, record)
    })
}

/// True if all listed nodes can report the loss of their copies, and one of them has any data.
fn can_recover(world: &World, record: &Record) -> bool {
    let listed = || world.hosts.iter().filter(|host| record.member(host.id).is_some());
    world.config.durability != Mode::Sync
        && listed().all(|host| !host.is_retired)
        && listed().any(|host| !host.server.is_empty && host.server.log != 0)
}
