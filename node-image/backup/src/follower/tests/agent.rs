//! The real follower between a model `Source` and a model `Destination`. At each of their calls,
//! the world can move on, a second agent can make a step, and the call or the process can fail.

use std::cell::{Cell, RefCell, RefMut};

use holdfast_wire::ledger::{Advance, Lineage, Positions, SourcePosition};
use holdfast_wire::slot::{SlotSet, key_slot};

use super::cluster::{Batch, Queued};
use super::shard::{RANGES, Shard, creation, ranges_in, slots_of};
use super::world::World;
use crate::error::{Reason, Result};
use crate::follower::pass::READ_BYTES;
use crate::follower::{Destination, Follower, Identity, ShardView, Size, Source, Stepped, View};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Crash {
    /// The call returns an error.
    Call,
    /// So do all later ones, and a new follower takes over.
    Process,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Crashes {
    Random,
    Never,
    AtCall(u64, Crash),
}

pub(super) struct Model {
    pub(super) world: RefCell<World>,
    pub(super) calls: Cell<u64>,
    pub(super) crashes: Crashes,
    pub(super) consent: RefCell<Option<String>>,
    /// The second one, if any, runs within the calls of the first.
    pub(super) agents: Vec<RefCell<Agent>>,
}

#[derive(Default)]
pub(super) struct Agent {
    follower: Follower,
    connection: Option<Connection>,
}

/// What `Target` knows and has queued.
#[derive(Default)]
struct Connection {
    identity: Identity,
    /// Each shard's stream, slots and queue.
    primaries: Vec<(String, SlotSet, Vec<Queued>)>,
    stored: Positions,
    queued: Positions,
    last: Option<(SlotSet, SourcePosition)>,
    /// Large enough at times for a commit within a pass.
    request_bytes: usize,
}

/// One step of one agent.
#[derive(Clone, Copy)]
struct Process<'a> {
    model: &'a Model,
    is_dead: &'a Cell<bool>,
}

struct Target<'a>(Process<'a>, Connection);

impl Model {
    /// `None` if the step has failed, or the agent is within one.
    pub(super) fn step(&self, index: usize) -> Option<Stepped> {
        let mut agent = self.agents.get(index)?.try_borrow_mut().ok()?;
        let process = Process { model: self, is_dead: &Cell::new(false) };
        let mut world = self.world.borrow_mut();
        world.note("steps", format_args!("agent {index}"));
        let connection = agent.connection.take().unwrap_or_else(|| connect(&mut world));
        if agent.follower.read_bytes == READ_BYTES && world.happens(6) {
            agent.follower.read_bytes = 100;
        }
        let knows_source = connection.stored.iter().any(|(_, one)| one.cluster == world.source.id);
        let (now_ms, consent) = (world.now_ms, self.consent.borrow().clone());
        drop(world);
        let (mut source, mut target) = (process, Target(process, connection));
        let result = agent.follower.step(&mut source, &mut target, consent.as_deref(), now_ms);
        let mut world = self.world.borrow_mut();
        world.note("results", format_args!("agent {index}: {result:?}"));
        let hold = result.as_ref().ok().and_then(|stepped| stepped.hold.as_ref());
        if knows_source && hold.is_some_and(|hold| hold.error.reason == Reason::SourceChanged) {
            world.violation.get_or_insert("L2: the source counts as another one".to_owned());
        }
        if process.is_dead.get() {
            *agent = Agent::default();
            return None;
        }
        let stepped = result.inspect_err(|error| assert!(error.reason.is_transient(), "{error}"));
        // The real agent also connects again while something is wrong.
        let is_kept = stepped.as_ref().is_ok_and(|one| one.hold.is_none() || world.below(4) > 0);
        agent.connection = is_kept.then_some(target.1);
        stepped.ok()
    }
}

fn connect(world: &mut World) -> Connection {
    let cluster = &world.standby;
    let own = |shard: &Shard| {
        let lineage =
            Lineage { slots: shard.slots.clone(), ..cluster.lineage(shard, world.now_ms) };
        ShardView::of(shard.name.clone(), lineage)
    };
    let primary = |shard: &Shard| (shard.stream.id.clone(), shard.slots.clone(), Vec::new());
    Connection {
        identity: Identity {
            cluster_id: cluster.id.clone(),
            term: cluster.term.clone(),
            is_standalone: cluster.is_standalone,
            room_bytes: Some(1 << 30),
            history: View { shards: cluster.shards.iter().map(own).collect(), ..View::default() },
        },
        primaries: cluster.shards.iter().map(primary).collect(),
        stored: world.positions(),
        request_bytes: [1, 300_000][world.below(2)],
        ..Connection::default()
    }
}

impl<'a> Process<'a> {
    fn world(self) -> RefMut<'a, World> {
        self.model.world.borrow_mut()
    }

    /// The start of a call, or a point within one at which it waits for a node.
    fn call(self) -> Result<RefMut<'a, World>> {
        if self.is_dead.get() {
            return Reason::ClusterUnavailable.fail("the process has ended");
        }
        if self.world().happens(25) {
            self.model.step(1);
        }
        let mut world = self.world();
        if world.happens(10) {
            (0..=world.below(5)).for_each(|_| world.event());
        }
        let number = self.model.calls.replace(self.model.calls.get() + 1);
        let crash = match self.model.crashes {
            Crashes::Random if world.happens(60) => [Crash::Call, Crash::Process][world.below(2)],
            Crashes::AtCall(at, crash) if at == number => crash,
            _ => return Ok(world),
        };
        world.note("crashes", format_args!("{crash:?}"));
        self.is_dead.set(crash == Crash::Process);
        Reason::ClusterUnavailable.fail("a crash")
    }
}

fn reach<'a>(world: &'a World, name: &str) -> Result<&'a Shard> {
    let found = world.source.shards.iter().find(|one| one.name == name && !one.is_unreachable);
    found.ok_or_else(|| Reason::SourceUnavailable.error(format!("{name} is unreachable")))
}

impl Process<'_> {
    fn ask(self, name: &str) -> Result<ShardView> {
        let world = self.call()?;
        let lineage = world.source.lineage(reach(&world, name)?, world.now_ms);
        Ok(ShardView::of(name.to_owned(), lineage))
    }
}

impl<'a> Source<Target<'a>> for Process<'a> {
    fn view(&mut self) -> Result<View> {
        let mut world = self.call()?;
        let (cluster, is_standalone) = (world.source.id.clone(), world.source.is_standalone);
        let mut view = View { cluster, is_standalone, ..View::default() };
        let mut names: Vec<_> = world.source.shards.iter().map(|one| one.name.clone()).collect();
        let first = world.below(names.len());
        names.rotate_left(first);
        drop(world);
        for name in names {
            match self.ask(&name) {
                Ok(shard) => view.shards.push(shard),
                Err(error) => view.failure = Some(error),
            }
        }
        view.failure.clone().filter(|_| view.shards.is_empty()).map_or(Ok(view), Err)
    }

    fn read(&mut self, shard: &ShardView, from: u64, bytes_max: usize) -> Result<Option<Vec<u8>>> {
        let mut world = self.call()?;
        // The reader's buffer can still have the bytes of a node that is gone.
        if world.below(2) == 0 && reach(&world, &shard.name)?.stream.id != shard.end.stream {
            return Reason::SourceUnavailable.fail("the node has another stream by now");
        }
        let length = if world.happens(3) { world.below(bytes_max + 1) } else { bytes_max };
        let rest = &world.stream(&shard.end.stream).unwrap().bytes[from as usize..];
        if rest.len() as u64 <= world.backlog_bytes {
            return Ok(Some(rest[..length.min(rest.len())].to_vec()));
        }
        world.has_gap = true;
        world.note("outrun backlogs", format_args!("{} from {from}", shard.end.stream));
        Ok(None)
    }

    /// As `live/copy.rs` and `target/swap.rs` do it.
    fn copy(&mut self, shard: &ShardView, slots: &SlotSet, target: &mut Target<'a>) -> Result<u64> {
        let mut world = self.call()?;
        world.note_forgotten_moves();
        let is_whole = world.source.is_standalone;
        let first = slots.intersection(&slots_of(world.below(RANGES)));
        let takes_all = is_whole || first.is_empty() || !world.happens(3);
        let (slots, is_in_place) = (if takes_all { slots } else { &first }, world.happens(4));
        let node = reach(&world, &shard.name)?;
        let (point, db, state) = (node.end(), node.db.unwrap_or(0), node.state.clone());
        let cluster = world.source.id.clone();
        drop(world);
        let now = self.ask(&shard.name)?;
        let mut arrivals = now.ledger.handoffs.iter().filter(|one| one.slots.intersects(slots));
        if now.end.stream != point.stream
            || !slots.is_subset(&now.slots)
            || arrivals.any(|one| !shard.ledger.handoffs.iter().any(|known| known.to == one.to))
        {
            return Ok(0);
        }
        let old = target.positions().of(slots);
        let is_again = old.iter().any(|(_, one)| one.point.is_some())
            || self.world().counts.contains_key("switchovers");
        let time_ms = shard.time_ms;
        let position =
            SourcePosition { cluster, point: Some(point), db, time_ms, ..Default::default() };
        let partial = crate::follower::partial(&position.cluster, &old, self.world().now_ms);
        target.advance(slots, if is_in_place { partial } else { position.clone() });
        target.flush_slots(slots, None)?;
        for range in ranges_in(slots) {
            if is_in_place {
                target.commit()?;
            }
            for (db, args) in creation(&state.ranges[range].keys) {
                let args: Vec<&[u8]> = args.iter().map(String::as_bytes).collect();
                target.write(db, args[1], &args)?;
            }
        }
        target.advance(slots, position);
        target.commit()?;
        let mut world = self.world();
        world.note(if is_again { "second copies" } else { "copies" }, format_args!("{slots:?}"));
        if is_again && !world.has_gap {
            world.violation.get_or_insert(format!("L2: {slots:?} were copied again from {old:?}"));
        }
        Ok(1)
    }

    fn size(&mut self, shard: &ShardView) -> Result<Option<Size>> {
        let world = self.call()?;
        let state = &reach(&world, &shard.name)?.state;
        let counts = ranges_in(&shard.slots).into_iter().map(|one| state.ranges[one].keys.len());
        let keys = counts.sum::<usize>() as u64;
        Ok(Some(Size { keys, bytes: keys * 100 }))
    }
}

impl Target<'_> {
    fn queue(&mut self, is_owner: impl Fn(&SlotSet) -> bool, request: Queued) -> Result {
        drop(self.0.call()?);
        let owners = self.1.primaries.iter_mut().filter(|(_, slots, _)| is_owner(slots));
        owners.for_each(|(_, _, queue)| queue.push(request.clone()));
        Ok(())
    }

    /// False if the batch is not known to have run.
    fn send(process: Process<'_>, batch: Batch) -> bool {
        let Ok(mut world) = process.call() else {
            let mut world = process.world();
            if world.below(2) == 0 {
                world.delayed.push(batch);
            }
            return false;
        };
        let mut shards = world.standby.shards.iter();
        !shards.any(|one| one.stream.id == batch.stream && one.is_unreachable)
            && world.apply(&batch)
    }
}

fn queued(db: usize, args: &[&[u8]]) -> Queued {
    Queued::Write((db, args.iter().map(|arg| String::from_utf8(arg.to_vec()).unwrap()).collect()))
}

impl Destination for Target<'_> {
    fn identity(&self) -> &Identity {
        &self.1.identity
    }

    fn positions(&self) -> Positions {
        let mut all = self.1.stored.clone();
        all.set_all(&self.1.queued);
        self.1.last.iter().for_each(|(slots, position)| all.set(slots, position.clone()));
        all
    }

    fn advance(&mut self, slots: &SlotSet, position: SourcePosition) {
        if let Some((slots, position)) = self.1.last.replace((slots.clone(), position)) {
            self.1.queued.set(&slots, position);
        }
    }

    fn position_mut(&mut self) -> Option<&mut SourcePosition> {
        self.1.last.as_mut().map(|(_, position)| position)
    }

    fn write(&mut self, db: usize, key: &[u8], args: &[&[u8]]) -> Result {
        self.queue(|own| own.contains(key_slot(key)), queued(db, args))
    }

    fn write_to(&mut self, slots: &SlotSet, db: usize, args: &[&[u8]]) -> Result {
        self.queue(|own| own.intersects(slots), queued(db, args))
    }

    fn write_function(&mut self, slots: &SlotSet, args: &[&[u8]]) -> Result {
        self.write_to(slots, 0, args)
    }

    fn flush_slots(&mut self, slots: &SlotSet, db: Option<usize>) -> Result {
        self.queue(|own| own.intersects(slots), Queued::FlushSlots(slots.clone(), db))
    }

    fn queued_bytes(&self) -> usize {
        self.1.primaries.iter().map(|one| one.2.len()).max().unwrap_or(0) * self.1.request_bytes
    }

    fn commit(&mut self) -> Result {
        let Connection { primaries, stored, queued, last, .. } = &mut self.1;
        last.iter().for_each(|(slots, position)| queued.set(slots, position.clone()));
        let (mut is_sent, mut has_run) = (false, true);
        for (stream, slots, queue) in primaries {
            let to = queued.of(slots);
            let advance = Advance { from: stored.of(&to.slots()), to, ..Advance::default() };
            if (!queue.is_empty() || advance.from != advance.to) && !self.0.is_dead.get() {
                let (stream, requests) = (stream.clone(), std::mem::take(queue));
                has_run &= Self::send(self.0, Batch { stream, advance, requests });
                is_sent = true;
            }
        }
        // The replies can be lost too.
        if !has_run || (is_sent || self.0.is_dead.get()) && self.0.call().is_err() {
            return Reason::ClusterUnavailable.fail("a batch has failed");
        }
        stored.set_all(&std::mem::take(queued));
        Ok(())
    }

    fn keys_in(&mut self, slots: &SlotSet) -> Result<u64> {
        self.commit()?;
        Ok(self.0.call()?.standby.count(slots))
    }
}
