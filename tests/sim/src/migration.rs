//! Checks M1: slots are migrated, and the source, the target or both fail at a random stage.
//!
//! Both sides run the real state machines (`holdfast_cluster::slot_handoff`) and send real commands
//! to the protocol. The server's part is reduced to a minimum:
//!
//! ```text
//!   source   Leave ─ durable, replicas know ─ closed ─ TAKE ──> target   ClaimSlots
//!            silence: AskOutcome, and Keep when the target is gone
//!   its replica, before it stands: AskOutcome
//! ```
//!
//! *Never on both nodes* is checked after every event (`checks.rs`). *Never on neither* is checked
//! whenever a node starts to serve (`acked_writes.rs`). Key transfer is not simulated.

use std::collections::BTreeMap;

use holdfast_cluster::slot_handoff::{SourceEvent, SourceState, Step, TargetState, Verdict};
use holdfast_cluster::{ClusterCommand, Reply, TransitChange};
use holdfast_wire::slot::SlotSet;

use crate::acked_writes::bits;
use crate::liveness::{is_successor, silence_ms};
use crate::network::HostId;
use crate::replication::{SAMPLES, samples_in};
use crate::world::{Due, START_MS, World};

/// The polling interval of the simulated servers, during the migration and after it.
const CHECK_MS: [u64; 2] = [2, 20];
/// A migration without faults finishes within this time.
const MOVE_MS: u64 = 1500;
/// Coverage labels for the stage at which a fault hits the migration.
const STRUCK: [&str; 6] = [
    "migration faults while flowing",
    "migration faults while asking",
    "migration faults while closing",
    "migration faults while bound",
    "migration faults while claiming",
    "migration faults after the end",
];

/// What the source waits for.
#[derive(Debug, Clone, Copy)]
enum Question {
    Permit,
    Outcome,
    Keep,
}

struct Move {
    source: HostId,
    target: HostId,
    /// Their incarnations at the start. The connection ends when either one does.
    incarnations: [u32; 2],
    /// Bitmask of the sample slots among the migrating slots.
    samples: u16,
    slots: SlotSet,
    course: SourceState,
    /// The incarnation of the source that `course` belongs to.
    course_incarnation: u32,
    asked: Option<(Question, u64)>,
    /// The highest epoch for the claim, once the permission is durable.
    permit: Option<u64>,
    gone_since: Option<u64>,
    /// A TAKE in flight: its earliest arrival time and its epoch.
    take: Option<(u64, u64)>,
    arrival: Option<TargetState>,
    claim: Option<u64>,
    /// The tokens of pending outcome queries from the source's replicas.
    successors: BTreeMap<HostId, u64>,
}

/// Migrates some slots and injects faults. At the end all hosts run and the migration is over.
///
/// # Errors
/// An invariant was violated, or the source waits forever.
pub(crate) fn moved(world: &mut World) -> Result<(), String> {
    let mut primaries: Vec<HostId> =
        (0..world.hosts.len()).filter(|host| world.hosts[*host].owns != 0).collect();
    if primaries.len() < 2 {
        return Ok(());
    }
    let source = primaries.swap_remove(world.dice.index(primaries.len()));
    let target = primaries[world.dice.index(primaries.len())];
    moved_between(world, source, target, false)
}

/// The same between two given primaries. With `drains`, all slots of the source move.
pub(crate) fn moved_between(
    world: &mut World,
    source: HostId,
    target: HostId,
    drains: bool,
) -> Result<(), String> {
    let Some(mut one) = Move::begin(world, source, target, drains)? else { return Ok(()) };
    let usual_ms = std::mem::replace(&mut world.replicate_ms, 20);
    let stage = world.dice.index(STRUCK.len());
    one.run(world, CHECK_MS[0], MOVE_MS, |one| one.stage() >= stage)?;
    world.coverage.fault(STRUCK[one.stage()]);
    let ms = world.dice.between(0, 24);
    one.run(world, 1, ms, |_| false)?;
    let samples = one.samples;
    let victims: &[&[HostId]] = &[&[source], &[target], &[source, target]];
    let mut lasts_ms = 0;
    for victim in world.dice.one_of(victims).copied().unwrap_or_default() {
        lasts_ms = strike(world, *victim).max(lasts_ms);
    }
    world.replicate_ms = usual_ms;
    one.run(world, CHECK_MS[1], lasts_ms + CHECK_MS[1], |_| false)?;
    let bound = crate::scenario::HEAL_TIMEOUTS_MAX * world.config.node_timeout_ms;
    one.run(world, CHECK_MS[1], bound, Move::is_over)?;
    // The claim nearly always reaches the source before it asks, so one question comes late.
    let has_claimed = |world: &World| world.hosts[target].owns & samples != 0;
    let asks = has_claimed(world) && world.hosts[source].runs(world.now);
    let late = asks.then(|| world.submit(source, one.question(world))).transpose()?;
    // A replica may still be waiting for the outcome.
    one.run(world, CHECK_MS[1], 1000, |_| false)?;
    if late.and_then(|token| world.answers.remove(&token)?.ok()).is_some() && has_claimed(world) {
        return Err(format!("M1: host {target} denies its claim of slots that it owns"));
    }
    if !one.is_over() {
        return Err(format!("M1: {bound} ms after the faults the source is {:?}", one.course));
    }
    world.coverage.fault(match one.course {
        SourceState::Moved => "slots migrated",
        _ => "slots not migrated",
    });
    Ok(())
}

/// A failed target counts as permanently gone after this long, as in the server.
fn gone_ms(world: &World) -> u64 {
    1000 + world.config.node_timeout_ms / 2
}

/// Takes a host down briefly, until it is replaced, or until it is gone. Returns the duration.
pub(crate) fn strike(world: &mut World, victim: HostId) -> u64 {
    let replaced_ms = silence_ms(world) + 1000;
    let most = [200, replaced_ms, replaced_ms + gone_ms(world) + 1000][world.dice.index(3)];
    let (ms, how) = (world.dice.between(most / 2, most), world.dice.index(4));
    if world.verbose {
        let how = ["killed", "killed, no data", "stopped", "isolated"][how];
        println!("{:>8} FAULT {how} for {ms} ms host {victim}", world.now - START_MS);
    }
    match how {
        0 | 1 => {
            world.crash(victim, how == 0);
            world.after(ms, Due::Start(victim));
        }
        2 => world.stop(victim, ms),
        _ => {
            world.network.isolate(victim, false);
            world.after(ms, Due::Heal);
        }
    }
    ms
}

impl Move {
    fn begin(
        world: &mut World,
        source: HostId,
        target: HostId,
        drains: bool,
    ) -> Result<Option<Self>, String> {
        let Some(sample) = bits(world.hosts[source].owns).next() else { return Ok(None) };
        let Some(routing) = world.routing(source) else { return Ok(None) };
        if world.routing(target).is_none_or(|routing| routing.lame) {
            return Ok(None);
        }
        let few = SlotSet::from_ranges(&[(SAMPLES[sample], SAMPLES[sample] + 9)]);
        let slots = if drains { routing.slots_of(routing.my_id) } else { few };
        let samples = samples_in(&slots);
        let incarnations = [source, target].map(|host| world.hosts[host].incarnation);
        let one = Self {
            source,
            target,
            incarnations,
            samples,
            slots,
            course: SourceState::Flowing,
            course_incarnation: incarnations[0],
            asked: None,
            permit: None,
            gone_since: None,
            take: None,
            arrival: Some(TargetState::Flowing),
            claim: None,
            successors: BTreeMap::new(),
        };
        if world.verbose {
            let now = world.now - START_MS;
            println!("{now:>8} FAULT sample slot {sample} moves from host {source} to {target}");
        }
        world.checks.moving |= samples;
        world.truth.handed = Some((sample, source, target));
        world.command(target, one.transit(TransitChange::Stray))?;
        Ok(Some(one))
    }

    fn transit(&self, change: TransitChange) -> ClusterCommand {
        ClusterCommand::Transit { slots: self.slots.clone(), change }
    }

    fn question(&self, world: &World) -> ClusterCommand {
        let (owner, target) = (world.hosts[self.source].id, world.hosts[self.target].id);
        ClusterCommand::AskOutcome { target, owner, slots: self.slots.clone() }
    }

    /// The migration's stage, from 0 to 5.
    fn stage(&self) -> usize {
        match (self.course, self.arrival) {
            (SourceState::Flowing, _) => 0,
            (SourceState::Asking, _) => 1,
            (SourceState::Closing(_), _) => 2,
            (SourceState::Bound, Some(TargetState::Flowing)) => 3,
            (SourceState::Bound, Some(TargetState::Claiming)) => 4,
            _ => 5,
        }
    }

    fn is_over(&self) -> bool {
        matches!(self.course, SourceState::Moved | SourceState::Stayed)
    }

    fn run(
        &mut self,
        world: &mut World,
        check_ms: u64,
        ms_max: u64,
        is_enough: impl Fn(&Self) -> bool,
    ) -> Result<(), String> {
        let until = world.now + ms_max;
        while world.now < until && !is_enough(self) {
            world.run_until(world.now + check_ms)?;
            self.at_source(world)?;
            self.at_target(world)?;
            self.at_successors(world)?;
        }
        Ok(())
    }

    /// True if the connection has ended, because a side died or the source closed it.
    fn is_hung_up(&self, world: &World) -> bool {
        let is_dead = |(host, incarnation): (HostId, u32)| {
            world.hosts[host].node.is_none() || world.hosts[host].incarnation != incarnation
        };
        self.is_over() || [self.source, self.target].into_iter().zip(self.incarnations).any(is_dead)
    }

    fn passes(&self, world: &World) -> bool {
        world.hosts[self.target].runs(world.now) && world.network.reaches(self.source, self.target)
    }

    fn at_source(&mut self, world: &mut World) -> Result<(), String> {
        let host_state = &world.hosts[self.source];
        if !host_state.runs(world.now) {
            return Ok(());
        }
        if std::mem::replace(&mut self.course_incarnation, host_state.incarnation)
            != host_state.incarnation
        {
            self.course =
                if host_state.closed == 0 { SourceState::Stayed } else { SourceState::Bound };
            (self.asked, self.gone_since) = (None, None);
        }
        if self.is_over() {
            return Ok(());
        }
        let Some(news) = self.news(world) else { return Ok(()) };
        let (question, command) = match self.course.on(news) {
            Step::Nothing if self.course == SourceState::Moved => {
                world.hosts[self.source].closed = 0;
                return Ok(());
            }
            Step::Nothing => return Ok(()),
            Step::Close => {
                world.hosts[self.source].closed = self.samples;
                return Ok(());
            }
            Step::SayTake(epoch_max) => {
                self.take = Some((world.now + world.dice.between(1, 10), epoch_max));
                return Ok(());
            }
            Step::Open | Step::Revoke => {
                world.hosts[self.source].closed = 0;
                return world.submit(self.source, self.transit(TransitChange::Stay)).map(drop);
            }
            Step::AskLeave => {
                (Question::Permit, self.transit(TransitChange::Leave(world.hosts[self.target].id)))
            }
            Step::AskOutcome => (Question::Outcome, self.question(world)),
            Step::Keep => (Question::Keep, self.transit(TransitChange::Keep)),
        };
        self.asked = Some((question, world.submit(self.source, command)?));
        Ok(())
    }

    /// The event that the source observes in this poll.
    fn news(&mut self, world: &mut World) -> Option<SourceEvent> {
        let routing = world.routing(self.source)?;
        if routing.owner(self.slots.iter().next()?).is_none_or(|owner| owner.id != routing.my_id) {
            return Some(SourceEvent::Claimed);
        }
        if let Some((question, token)) = self.asked {
            let answer = world.answers.remove(&token)?;
            self.asked = None;
            match (question, answer) {
                (Question::Permit, Ok(Reply::Integer(epoch))) => self.permit = Some(epoch as u64),
                (Question::Permit, _) => return Some(SourceEvent::GiveUp),
                (Question::Outcome, Ok(_)) => return Some(SourceEvent::Void),
                (Question::Keep, Ok(_)) => {
                    world.coverage.fault("slots kept after the target was lost");
                    return Some(SourceEvent::Kept);
                }
                (_, Err(_)) => {}
            }
        }
        let stands = !self.is_hung_up(world) && self.passes(world) && self.arrival.is_some();
        if self.course == SourceState::Bound {
            return (!stands).then(|| {
                if self.is_gone(world) { SourceEvent::Gone } else { SourceEvent::Silence }
            });
        }
        if !stands {
            return Some(SourceEvent::GiveUp);
        }
        let lists = world.hosts[self.source].lists;
        let target = &mut world.hosts[self.target];
        bits(self.samples).for_each(|at| target.lists.take_in(at, &lists));
        (target.keys, target.has_data_mark) = (1, true);
        let world = &*world;
        let replicas =
            |of| (0..world.hosts.len()).filter(move |host| is_successor(world, *host, of));
        let has_it = |host: HostId| bits(self.samples).all(|at| world.hosts[host].lists.has(at));
        let knows = |host: HostId| !world.hosts[host].heard.leaving.is_empty();
        match self.course {
            SourceState::Flowing => {
                replicas(self.target).all(has_it).then_some(SourceEvent::NearlyDone)
            }
            SourceState::Asking if replicas(self.source).all(knows) => {
                self.permit.map(SourceEvent::MayLeave)
            }
            SourceState::Closing(_) => Some(SourceEvent::AllSent),
            _ => None,
        }
    }

    fn is_gone(&mut self, world: &World) -> bool {
        let host_state = &world.hosts[self.source];
        let has_failed = host_state.routing.as_ref().is_some_and(|routing| {
            routing.ok && routing.node(world.hosts[self.target].id).is_none_or(|node| node.failed)
        });
        let counts = has_failed && host_state.lease.allows(host_state.local(world.now));
        self.gone_since = counts.then(|| self.gone_since.unwrap_or(world.now));
        self.gone_since.is_some_and(|since| world.now - since >= gone_ms(world))
    }

    fn at_target(&mut self, world: &mut World) -> Result<(), String> {
        let host_state = &world.hosts[self.target];
        let Some(mut arrival) = self.arrival.filter(|_| host_state.runs(world.now)) else {
            return Ok(());
        };
        let is_restarted = host_state.incarnation != self.incarnations[1];
        if host_state.owns & self.samples != 0 {
            self.arrival = None;
            return Ok(());
        }
        // A TAKE that was sent arrives even if the source has since died.
        let passes = self.passes(world) && !is_restarted;
        if let Some((_, epoch_max)) = self.take.take_if(|(at, _)| passes && *at <= world.now)
            && arrival.take()
        {
            let (slots, from) = (self.slots.clone(), world.hosts[self.source].id);
            let claim = ClusterCommand::ClaimSlots { slots, from, epoch_max };
            self.claim = Some(world.submit(self.target, claim)?);
        }
        let has_lost = self.claim.and_then(|token| world.answers.remove(&token)).is_some();
        let is_left = self.is_hung_up(world) && self.take.is_none();
        self.arrival = Some(arrival);
        if is_restarted || has_lost || (is_left && arrival.abandoned() == Verdict::Drop) {
            self.arrival = None;
            world.hosts[self.target].lists.delete(self.samples);
            world.submit(self.target, self.transit(TransitChange::Clean))?;
        }
        Ok(())
    }

    fn at_successors(&mut self, world: &mut World) -> Result<(), String> {
        for host in 0..world.hosts.len() {
            let wants = |routing: &holdfast_cluster::SlotMap| routing.transit.wants_outcome;
            if !world.hosts[host].routing.as_deref().is_some_and(wants) {
                continue;
            }
            match self.successors.get(&host).map(|token| world.answers.remove(token)) {
                Some(None) => {}
                Some(Some(Ok(_))) => {
                    self.successors.remove(&host);
                    world.submit(host, self.transit(TransitChange::Stay))?;
                }
                _ => _ = self.successors.insert(host, world.submit(host, self.question(world))?),
            }
        }
        Ok(())
    }
}
