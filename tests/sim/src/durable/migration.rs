//! Slot migrations in durable mode. They run beside all other faults, and outlive their primaries.

use std::collections::BTreeMap;

use holdfast_cluster::slot_handoff::{SourceEvent, SourceState, Step};
use holdfast_cluster::{ClusterCommand, Leaving, Reply, TransitChange};
use holdfast_wire::id::NodeId;
use holdfast_wire::slot::SlotSet;

use super::server::may_serve;
use crate::acked_writes::bits;
use crate::network::HostId;
use crate::replication::samples_in;
use crate::world::World;

#[derive(Debug)]
struct Export {
    target: NodeId,
    slots: SlotSet,
    state: SourceState,
    /// The token of the command whose reply it waits for.
    asked: Option<u64>,
}

#[derive(Debug)]
struct Import {
    source: HostId,
    slots: SlotSet,
    /// When TAKE arrives, its epoch, and the offset that must be committed before the claim.
    take: Option<(u64, u64, u64)>,
    claim: Option<u64>,
}

/// The migrations of one primary.
#[derive(Debug, Default)]
pub(super) struct Migrations {
    exports: Vec<Export>,
    import: Option<Import>,
}

impl Migrations {
    /// Takes over handoffs from an earlier incarnation or primary.
    pub(super) fn inherit(&mut self, handoffs: &BTreeMap<NodeId, Leaving>) {
        for (target, Leaving { slots, .. }) in handoffs.clone() {
            self.exports.push(Export { target, slots, state: SourceState::Bound, asked: None });
        }
    }

    /// Bitmask of the sample slots that are not served.
    pub(super) fn closed(&self) -> u16 {
        let is_closed =
            |one: &&Export| matches!(one.state, SourceState::Closing(_) | SourceState::Bound);
        self.exports.iter().filter(is_closed).fold(0, |all, one| all | samples_in(&one.slots))
    }

    pub(super) fn is_idle(&self) -> bool {
        self.exports.is_empty() && self.import.is_none()
    }
}

/// Starts a migration, unless one side is busy or does not serve.
pub(super) fn begin(
    world: &mut World,
    (source, target): (HostId, HostId),
    slots: SlotSet,
) -> Result<bool, String> {
    let is_ready = |host| may_serve(world, host) && world.hosts[host].server.migrations.is_idle();
    let is_owned = world.hosts[target].owns & samples_in(&slots) != 0;
    if source == target || !is_ready(source) || !is_ready(target) || is_owned {
        return Ok(false);
    }
    let (id, state) = (world.hosts[target].id, SourceState::Flowing);
    let export = Export { target: id, slots: slots.clone(), state, asked: None };
    world.hosts[source].server.migrations.exports.push(export);
    let import = Import { source, slots: slots.clone(), take: None, claim: None };
    world.hosts[target].server.migrations.import = Some(import);
    world.submit(target, ClusterCommand::Transit { slots, change: TransitChange::Stray })?;
    Ok(true)
}

/// Advances a primary's migrations, and deletes the keys that it neither owns nor imports.
pub(super) fn step(world: &mut World, host: HostId) -> Result<(), String> {
    for mut export in std::mem::take(&mut world.hosts[host].server.migrations.exports) {
        step_export(world, host, &mut export)?;
        match export.state {
            SourceState::Moved => world.coverage.fault("slots migrated"),
            SourceState::Stayed => world.coverage.fault("slots not migrated"),
            _ => world.hosts[host].server.migrations.exports.push(export),
        }
    }
    step_import(world, host)?;
    let (history, host_state) = (&mut world.durable.history, &mut world.hosts[host]);
    let server = &mut host_state.server;
    host_state.closed = server.migrations.closed();
    let imported = server.migrations.import.as_ref().map_or(0, |one| samples_in(&one.slots));
    for sample in bits(!(host_state.owns | imported)) {
        if server.commit.is_confirmed() && history.list(server.log, sample) != 0 {
            server.log = history.set(server.log, sample, 0);
        }
    }
    Ok(())
}

fn step_export(world: &mut World, host: HostId, export: &mut Export) -> Result<(), String> {
    let Some(routing) = world.routing(host) else { return Ok(()) };
    let answer = export.asked.map(|token| world.answers.remove(&token));
    let target = world.hosts.iter().position(|other| other.id == export.target).filter(|target| {
        let import = world.hosts[*target].server.migrations.import.as_ref();
        import.is_some_and(|import| import.source == host)
            && may_serve(world, *target)
            && world.network.reaches(host, *target)
    });
    let is_owned = |slot| routing.owner(slot).is_some_and(|owner| owner.id == routing.my_id);
    let has_failed = routing.node(export.target).is_none_or(|node| node.failed);
    let event = match (export.state, answer) {
        _ if !export.slots.iter().next().is_some_and(is_owned) => SourceEvent::Claimed,
        (_, Some(None)) => return Ok(()),
        (SourceState::Asking, Some(Some(Ok(Reply::Integer(epoch))))) => {
            SourceEvent::MayLeave(epoch as u64)
        }
        (SourceState::Bound, Some(Some(Ok(_)))) => SourceEvent::Void,
        (SourceState::Bound, _) if world.dice.percent(if target.is_some() { 97 } else { 70 }) => {
            export.asked = None;
            return Ok(());
        }
        (SourceState::Bound, _) if has_failed => SourceEvent::Gone,
        (SourceState::Flowing, _) if target.is_some() => SourceEvent::NearlyDone,
        (SourceState::Closing(_), _) if target.is_some() => SourceEvent::AllSent,
        _ => SourceEvent::GiveUp,
    };
    export.asked = None;
    let slots = export.slots.clone();
    let transit = |change| ClusterCommand::Transit { slots: slots.clone(), change };
    let command = match (export.state.on(event), target) {
        (Step::AskLeave, _) => transit(TransitChange::Leave(export.target)),
        (Step::Keep, _) => transit(TransitChange::Keep),
        (Step::Open | Step::Revoke, _) => transit(TransitChange::Stay),
        (Step::AskOutcome, _) => {
            ClusterCommand::AskOutcome { target: export.target, owner: routing.my_id, slots }
        }
        (Step::SayTake(epoch), Some(target)) => {
            send_take(world, host, target, epoch);
            return Ok(());
        }
        _ => return Ok(()),
    };
    export.asked = Some(world.submit(host, command)?);
    Ok(())
}

fn send_take(world: &mut World, source: HostId, target: HostId, epoch: u64) {
    let (history, log) = (&mut world.durable.history, world.hosts[source].server.log);
    let server = &mut world.hosts[target].server;
    let Some(import) = &mut server.migrations.import else { return };
    for sample in bits(samples_in(&import.slots)) {
        server.log = history.set(server.log, sample, history.list(log, sample));
    }
    let delay_ms = if world.dice.percent(10) { world.dice.between(0, 2000) } else { 0 };
    import.take = Some((world.now + delay_ms, epoch, history.offset(server.log)));
}

fn step_import(world: &mut World, host: HostId) -> Result<(), String> {
    let Some(mut import) = world.hosts[host].server.migrations.import.take() else { return Ok(()) };
    let committed = world.hosts[host].server.commit.offset();
    let is_over = match (import.claim, import.take) {
        (Some(token), _) => {
            world.hosts[host].owns & samples_in(&import.slots) != 0
                || world.answers.remove(&token).is_some_and(|answer| answer.is_err())
        }
        (None, Some((at, epoch_max, offset))) if at <= world.now && offset <= committed => {
            let (slots, from) = (import.slots.clone(), world.hosts[import.source].id);
            let claim = ClusterCommand::ClaimSlots { slots, from, epoch_max };
            import.claim = Some(world.submit(host, claim)?);
            false
        }
        (None, Some(_)) => false,
        (None, None) => world.hosts[import.source].server.migrations.exports.is_empty(),
    };
    world.hosts[host].server.migrations.import = (!is_over).then_some(import);
    Ok(())
}
