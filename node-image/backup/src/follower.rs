//! Keeps a cluster equal to a source, slot by slot, and continues after any failure (ADR 56).
//!
//! ```text
//!   source.view() ─┐             ┌─ read a stream, and apply it to the slots that are at its point
//!                  ├─> route.rs ─┼─ cross a handoff or a promotion, without a copy
//!   positions ─────┘             └─ copy the slots for which no stream continues
//! ```
//!
//! The follower keeps nothing that it must not lose. The positions are stored with the keys, so a
//! step after a crash is like any other. It asks who owns a slot before it applies a stream,
//! because a stream alone does not say when a deletion is that of a slot which has left.
//!
//! - A request is applied to a slot only if the slot's position is the point before that request.
//! - Bytes are applied only up to a point at which their shard was known to have the whole slot.
//! - No data is replaced by that of another history without consent (`guard.rs`).

pub(crate) mod archived;
mod checkpoints;
pub(crate) mod exact;
pub(crate) mod fuzz;
mod guard;
pub(crate) mod live;
mod pass;
mod route;
mod view;

use std::collections::BTreeSet;

use holdfast_wire::ledger::{BySlot, Point, Positions, SourcePosition};
use holdfast_wire::slot::{SLOTS, Slot, SlotSet};
use holdfast_wire::standby::{FollowerState, parse_token};

use crate::error::{Error, Reason, Result};
use crate::mutant::Mutant;
use checkpoints::Checkpoints;
pub(crate) use guard::Hold;
pub(crate) use pass::{BATCH_BYTES, Request};
use route::{Gap, Leg, Next};
pub(crate) use view::{ShardView, Size, View};

/// A view can contradict a position for a moment, because its shards answer at different times.
const DOUBT_MS: i64 = 1000;

/// The position of slots while a copy is written over them, after the `old` ones.
///
/// No stream is selected, so `db` numbers the attempt. A node then refuses a late batch of an
/// earlier attempt, or one of another agent.
pub(crate) fn partial(cluster: &str, old: &Positions, now_ms: i64) -> SourcePosition {
    let later = old.iter().map(|(_, one)| one.db.saturating_add(1));
    let db = later.fold(usize::try_from(now_ms).unwrap_or(0), usize::max);
    SourcePosition { cluster: cluster.to_owned(), db, is_partial: true, ..Default::default() }
}

/// What is followed. After an error, it must work again once the cause is gone.
pub(crate) trait Source<T: Destination> {
    /// Which shard has which slots, and how far its stream may be applied.
    fn view(&mut self) -> Result<View>;
    /// Precedes the reads of each step. It may queue writes, and change positions.
    fn settle(&mut self, _: &View, _: &mut T) -> Result {
        Ok(())
    }
    /// Why new writes may be going elsewhere. It is reported, and holds nothing back.
    fn doubt(&mut self, _: &T) -> Option<Error> {
        None
    }
    /// Up to `bytes_max` of a shard's stream from the offset `from` on. Empty if no more have
    /// arrived, and `None` if they never will.
    fn read(&mut self, shard: &ShardView, from: u64, bytes_max: usize) -> Result<Option<Vec<u8>>>;
    /// Queues what a request does to `request.slots`. Returns those that need a new copy instead.
    fn apply(&mut self, request: &Request<'_>, target: &mut T) -> Result<Option<SlotSet>> {
        exact::apply(request, target)
    }
    /// Copies some of these slots of a shard and gives them a position, or all of them if the view
    /// is standalone. Returns the number of bytes.
    fn copy(&mut self, shard: &ShardView, slots: &SlotSet, target: &mut T) -> Result<u64>;
    /// What a shard has now in `slots`, which may be only some of its own. `None` if unknown.
    fn size(&mut self, shard: &ShardView) -> Result<Option<Size>>;
    /// The same where `size` is an estimate. It may take as long as a copy.
    fn exact_size(&mut self, shard: &ShardView) -> Result<Option<Size>> {
        self.size(shard)
    }
}

/// The cluster that follows. After an error, its queue is lost and it must be connected again.
pub(crate) trait Destination {
    fn identity(&self) -> &Identity;
    /// The positions of all slots once the queue has run.
    fn positions(&self) -> Positions;
    /// Queues a position. The requests that are queued next may write only these slots.
    fn advance(&mut self, slots: &SlotSet, position: SourcePosition);
    /// The position that was queued last. Whoever queues a request must then move it on.
    fn position_mut(&mut self) -> Option<&mut SourcePosition>;
    /// Queues a request for the owner of `key`.
    fn write(&mut self, db: usize, key: &[u8], args: &[&[u8]]) -> Result;
    /// Queues a request without keys for each owner of these slots.
    fn write_to(&mut self, slots: &SlotSet, db: usize, args: &[&[u8]]) -> Result;
    /// Queues what a FUNCTION command of the source of these slots does.
    fn write_function(&mut self, slots: &SlotSet, args: &[&[u8]]) -> Result;
    /// Queues the deletion of the keys of these slots in one database, or in all.
    fn flush_slots(&mut self, slots: &SlotSet, db: Option<usize>) -> Result;
    fn queued_bytes(&self) -> usize;
    /// Runs the queue. Each shard runs all of its part or none.
    fn commit(&mut self) -> Result;
    fn keys_in(&mut self, slots: &SlotSet) -> Result<u64>;
}

/// What a [`Destination`] is.
#[derive(Debug, Clone, Default)]
pub(crate) struct Identity {
    pub(crate) cluster_id: String,
    /// `None` for an import.
    pub(crate) term: Option<String>,
    pub(crate) is_standalone: bool,
    /// The sum of `maxmemory`, or `None` if it is unlimited.
    pub(crate) room_bytes: Option<u64>,
    /// Its own shards, which show whether a demoted cluster still has its final data.
    pub(crate) history: View,
}

/// The result of a step.
#[derive(Debug, Default)]
pub(crate) struct Stepped {
    /// Another step has work at once.
    pub(crate) is_busy: bool,
    /// The slots that wait for a copy.
    pub(crate) gaps: SlotSet,
    /// Why some or all slots do not advance.
    pub(crate) hold: Option<Hold>,
}

/// See the module.
pub(crate) struct Follower {
    pub(crate) state: FollowerState,
    /// The positions after the last step that succeeded.
    known: Positions,
    /// For each slot, an offset of its stream after which it has had no write.
    written: Vec<u64>,
    checkpoints: Checkpoints,
    /// The slots whose stream is gone, or whose copy has passed the guard. That holds only for
    /// their point and their owner's stream at the time.
    due: BySlot<(Option<Point>, String)>,
    doubted_since_ms: Option<i64>,
    read_bytes: usize,
    /// Counts the copies that have brought nothing. Each passes the turn to another shard.
    idle_copies: usize,
}

/// The arguments of one step.
struct Round<'a, T> {
    source: &'a mut dyn Source<T>,
    target: &'a mut T,
    view: &'a View,
    consent: Option<&'a str>,
    now_ms: i64,
    stepped: Stepped,
}

impl Default for Follower {
    fn default() -> Self {
        Self {
            state: FollowerState::default(),
            known: Positions::default(),
            written: vec![0; SLOTS.into()],
            checkpoints: Checkpoints::default(),
            due: BySlot::default(),
            doubted_since_ms: None,
            read_bytes: pass::READ_BYTES,
            idle_copies: 0,
        }
    }
}

impl Follower {
    /// Does a bounded amount of work. `consent` is what the user has accepted of a [`Hold`].
    pub(crate) fn step<T: Destination>(
        &mut self,
        source: &mut dyn Source<T>,
        target: &mut T,
        consent: Option<&str>,
        now_ms: i64,
    ) -> Result<Stepped> {
        let view = &match source.view() {
            Ok(view) => view,
            Err(error) => return Ok(Stepped { hold: Some(error.into()), ..Stepped::default() }),
        };
        self.checkpoints.add(view);
        self.state.source_term = view.shards.iter().find_map(|shard| shard.term.clone());
        self.notice_changes(&target.positions());
        let mut round =
            Round { source, target, view, consent, now_ms, stepped: Stepped::default() };
        round.stepped.hold = guard::admit(&mut round)?;
        if round.stepped.hold.is_none() {
            self.cross(&mut round)?;
            round.source.settle(view, round.target)?;
            let legs = route::plan(view, &round.target.positions(), round.target.identity());
            let (gaps, others) = self.split_off_gaps(view, legs);
            self.read_all(&mut round, &others)?;
            round.target.commit()?;
            let gaps = self.guard(&mut round, gaps)?;
            // The slots that were copied last must catch up, or their stream would soon be gone.
            if !round.stepped.is_busy {
                self.copy_some(&mut round, &gaps)?;
            }
        }
        round.target.commit()?;
        self.known = round.target.positions();
        let unserved = view.unserved().len();
        let mut stepped = round.stepped;
        if unserved > 0 && stepped.hold.is_none() {
            let why = view.failure.clone().unwrap_or_else(|| {
                let why = format!("{unserved} slots of the source have no serving primary");
                Reason::SourceUnavailable.error(why)
            });
            stepped.hold = Some(why.into());
        }
        stepped.hold = stepped.hold.or_else(|| round.source.doubt(round.target).map(Into::into));
        self.state.consent = stepped.hold.as_ref().and_then(|hold| hold.consent.clone());
        Ok(stepped)
    }

    /// A failover of the target, an error or another agent may have changed positions.
    fn notice_changes(&mut self, positions: &Positions) {
        let known = std::mem::take(&mut self.known);
        for (slots, position) in positions.iter() {
            let same = known.slots_where(|old| old.point == position.point);
            self.restart_at(&slots.difference(&same), position);
        }
    }

    fn restart_at(&mut self, slots: &SlotSet, position: &SourcePosition) {
        self.note_written(slots, position.point.as_ref().map_or(u64::MAX, |point| point.offset));
    }

    fn note_written(&mut self, slots: &SlotSet, offset: u64) {
        slots.iter().for_each(|slot| self.written[usize::from(slot.0)] = offset);
    }

    /// Moves positions across handoffs, promotions and the forks that have not changed them.
    fn cross<T: Destination>(&mut self, round: &mut Round<'_, T>) -> Result {
        for leg in route::plan(round.view, &round.target.positions(), round.target.identity()) {
            let Leg { mut slots, mut position, next, .. } = leg.clone();
            match next {
                Next::Move(point) => {
                    position.cluster.clone_from(&round.view.cluster);
                    (position.point, position.token) = (Some(point), None);
                    // Only the old stream says which keys are inexact.
                    position.point.take_if(|_| position.inexact_from.take().is_some());
                    self.restart_at(&slots, &position);
                }
                Next::Copy(Gap::Fork { resumes: Some(point), .. }) => {
                    let is_clean = |slot: &Slot| {
                        self.written[usize::from(slot.0)] <= point.offset
                            || Mutant::CrossesAFork.is_active()
                    };
                    let clean: SlotSet = slots.iter().filter(is_clean).collect();
                    if clean.is_empty() || clean != slots && !self.may_split(round, &leg)? {
                        continue;
                    }
                    position.inexact_from =
                        position.inexact_from.map(|at| at.min((point.offset, 0)));
                    (slots, position.point) = (clean, Some(point));
                }
                _ => continue,
            }
            round.target.advance(&slots, SourcePosition { db: 0, is_held: false, ..position });
            round.stepped.is_busy = true;
        }
        Ok(())
    }

    /// Whether some slots of a fork may go on before the others are copied. A source that has
    /// started from old files must change none of them, and an import checks that only later.
    fn may_split<T: Destination>(&self, round: &mut Round<'_, T>, leg: &Leg) -> Result<bool> {
        Ok(!round.view.is_standalone
            && round.target.identity().term.is_some()
            && guard::check_loss(round, leg, &self.checkpoints)?.is_none())
    }

    fn make_due(&mut self, view: &View, leg: &Leg) {
        let stream = view.shards[leg.owner].end.stream.clone();
        self.due.set(&leg.slots, (leg.position.point.clone(), stream));
    }

    /// Returns the legs that need a copy, and the others. A leg that is due is in no doubt.
    fn split_off_gaps(&self, view: &View, legs: Vec<Leg>) -> (Vec<Leg>, Vec<Leg>) {
        let (mut gaps, mut others) = (Vec::new(), Vec::new());
        for mut leg in legs {
            let stream = &view.shards[leg.owner].end.stream;
            let due =
                self.due.slots_where(|(point, own)| *point == leg.position.point && own == stream);
            let rest = leg.with(leg.slots.difference(&due));
            if matches!(leg.next, Next::Copy(_)) { &mut gaps } else { &mut others }.extend(rest);
            (leg.next, leg.position.is_held) = (Next::Copy(Gap::Due), false);
            gaps.extend(leg.with(leg.slots.intersection(&due)));
        }
        (gaps, others)
    }

    /// Returns the gaps that may be copied.
    fn guard<T: Destination>(
        &mut self,
        round: &mut Round<'_, T>,
        gaps: Vec<Leg>,
    ) -> Result<Vec<Leg>> {
        round.stepped.gaps = gaps.iter().fold(SlotSet::new(), |all, leg| all.union(&leg.slots));
        let term = round.target.identity().term.as_deref();
        let (is_standby, is_demoted) = (term.is_some(), term.and_then(parse_token).is_some());
        // Without a point, nothing shows that the source still has the history of these keys.
        let is_unproven = |position: &SourcePosition| {
            let was_complete = position.time_ms > 0 || is_demoted;
            position.point.is_none() && was_complete && position.cluster == round.view.cluster
        };
        let is_doubtful = |leg: &Leg| {
            leg.is_doubtful()
                || is_standby && leg.next == Next::Copy(Gap::Missing) && is_unproven(&leg.position)
        };
        let (doubted, certain): (Vec<_>, Vec<_>) = gaps.into_iter().partition(is_doubtful);
        let since_ms = self.doubted_since_ms.unwrap_or(round.now_ms);
        self.doubted_since_ms = (!doubted.is_empty()).then_some(since_ms);
        let is_settled = round.now_ms - since_ms >= DOUBT_MS;
        for leg in doubted.iter().filter(|_| is_settled) {
            match guard::check_loss(round, leg, &self.checkpoints)? {
                Some(hold @ Hold { consent: None, .. }) => round.stepped.hold = Some(hold),
                Some(hold) => {
                    // Clients may fill the source again, and a new agent would lack the evidence.
                    let position = SourcePosition { is_held: true, ..leg.position.clone() };
                    round.target.advance(&leg.slots, position);
                    round.stepped.hold = Some(hold);
                }
                None => self.make_due(round.view, leg),
            }
        }
        // A standalone source is copied whole, so it would replace the doubted slots too.
        Ok(if round.view.is_standalone && !doubted.is_empty() { Vec::new() } else { certain })
    }

    /// Copies from one shard, so that the streams are read in between.
    fn copy_some<T: Destination>(&mut self, round: &mut Round<'_, T>, gaps: &[Leg]) -> Result {
        let owners: BTreeSet<_> = gaps.iter().map(|leg| leg.owner).collect();
        let Some(&owner) = owners.iter().nth(self.idle_copies % owners.len().max(1)) else {
            return Ok(());
        };
        self.idle_copies += 1;
        let own = gaps.iter().filter(|leg| leg.owner == owner);
        let slots = own.fold(SlotSet::new(), |all, leg| all.union(&leg.slots));
        let slots = if round.view.is_standalone { SlotSet::full() } else { slots };
        let before = round.target.positions().of(&slots);
        let bytes = round.source.copy(&round.view.shards[owner], &slots, round.target)?;
        let mut is_again = false;
        for (slots, position) in round.target.positions().of(&slots).iter() {
            let copied = slots.difference(&before.slots_where(|old| old == position));
            is_again |= before.slots_where(|old| old.time_ms > 0).intersects(&copied);
            round.stepped.is_busy |= !copied.is_empty();
            self.restart_at(&copied, position);
            self.due.remove(&copied);
        }
        self.idle_copies -= usize::from(round.stepped.is_busy);
        *if is_again { &mut self.state.recopied_bytes } else { &mut self.state.copied_bytes } +=
            bytes;
        Ok(())
    }
}

impl From<Error> for Hold {
    fn from(error: Error) -> Self {
        Self { error, consent: None }
    }
}

#[cfg(test)]
mod tests;
