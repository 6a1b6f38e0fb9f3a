//! Applies a part of one shard's stream to the slots that are furthest behind in it.
//!
//! The pass ends where other slots are waiting, so that they continue together. It applies only
//! whole transactions, and the position moves with each request.

use holdfast_wire::ledger::{Point, SourcePosition};
use holdfast_wire::resp::request::{Limits, Parser, Step};
use holdfast_wire::slot::{SlotSet, key_slot};

use super::route::{Leg, Next};
use super::{Destination, Follower, Round, ShardView};
use crate::archive::mark_in;
use crate::error::{Reason, Result};
use crate::import::{Keys, number};
use crate::mutant::Mutant;
use crate::scratch::{is_filler, is_one_of};

/// How much is read for one pass, unless a transaction is larger.
pub(super) const READ_BYTES: usize = 2 << 20;
/// A node runs a batch at once, so its readers wait for this much.
pub(crate) const BATCH_BYTES: usize = 512 << 10;
/// A position that has only become newer is stored this often.
const HEARTBEAT_MS: i64 = 400;
/// A time that is further ahead is from a wrong clock, and would hide a lag after its correction.
pub(super) const CLOCK_SKEW_MS: i64 = 30_000;

/// A request of a stream, other than SELECT and those that delimit a transaction.
pub(crate) struct Request<'a> {
    pub(crate) shard: &'a ShardView,
    /// The slots that have everything before it, and nothing after.
    pub(crate) slots: &'a SlotSet,
    pub(crate) db: usize,
    pub(crate) args: &'a [&'a [u8]],
    /// `None` if the command is unknown or names no key.
    pub(crate) keys: Option<&'a Keys<'a>>,
}

/// A request's arguments, and the number of bytes up to its end.
type Parsed<'a> = (Vec<&'a [u8]>, usize);

/// The requests and transactions that are complete, up to the first that reaches `soft_end`.
pub(super) fn units(bytes: &[u8], soft_end: usize) -> Result<Vec<Vec<Parsed<'_>>>> {
    let (mut parser, limits) = (Parser::new(), Limits::authenticated(usize::MAX >> 1));
    let (mut units, mut unit, mut at) = (Vec::new(), Vec::<Parsed<'_>>::new(), 0);
    while at < soft_end || !unit.is_empty() {
        let args: Vec<&[u8]>;
        (args, at) = match parser.next(bytes, at, &limits) {
            Ok(Step::Incomplete) => break,
            Ok(Step::Request { end }) => {
                (parser.args().iter().filter_map(|arg| bytes.get(arg.clone())).collect(), end)
            }
            Ok(Step::Inline { words: argv, end }) if argv.is_empty() => (Vec::new(), end),
            _ => {
                return Reason::CorruptObject.fail("the replication stream has an invalid request");
            }
        };
        // A replica that is promoted within a transaction discards it.
        if is_one_of(&args, &["discard"]) {
            unit.retain(|(args, _)| is_one_of(args, &["select"]));
        }
        let is_open = !unit.is_empty() || is_one_of(&args, &["multi"]);
        let is_last = !is_open || is_one_of(&args, &["exec", "discard"]);
        unit.push((args, at));
        if is_last {
            units.push(std::mem::take(&mut unit));
        }
    }
    Ok(units)
}

/// The slots that are furthest behind in one stream.
struct Pass<'a> {
    shard: &'a ShardView,
    slots: SlotSet,
    /// Those that the shard has now, as opposed to those that it has handed off.
    current: SlotSet,
    position: SourcePosition,
    /// The position's token, unless the shard may have taken writes since.
    kept_token: Option<String>,
    from: u64,
    until: u64,
}

impl<'a> Pass<'a> {
    fn new(shard: &'a ShardView, legs: &[&Leg]) -> Option<Self> {
        let offset = |leg: &&Leg| leg.position.point.as_ref().map_or(0, |point| point.offset);
        let from = legs.iter().map(offset).min()?;
        let (slots, current, until) = (SlotSet::new(), SlotSet::new(), shard.end.offset);
        let position = legs.iter().find(|leg| offset(leg) == from)?.position.clone();
        let mut pass = Self { shard, slots, current, position, kept_token: None, from, until };
        for leg in legs {
            if offset(leg) > from && !Mutant::AppliesTwice.is_active() {
                pass.until = pass.until.min(offset(leg));
                continue;
            }
            pass.slots = pass.slots.union(&leg.slots);
            match leg.next {
                Next::Read { until: Some(until), .. } => pass.until = pass.until.min(until),
                _ => pass.current = pass.current.union(&leg.slots),
            }
            let (own, other) = (&mut pass.position, &leg.position);
            own.time_ms = own.time_ms.min(other.time_ms);
            own.token = own.token.take().filter(|token| Some(token) == other.token.as_ref());
            own.inexact_from = own.inexact_from.into_iter().chain(other.inexact_from).min();
        }
        pass.position.point = Some(Point { stream: shard.end.stream.clone(), offset: from });
        pass.position.is_held = false;
        // A cluster keeps its term while it follows the one that was promoted.
        let is_final = shard.ledger.positions.is_empty();
        pass.kept_token =
            pass.position.token.clone().filter(|own| is_final && Some(own) == shard.term.as_ref());
        Some(pass)
    }
}

impl Follower {
    /// Makes one pass over each stream. The slots whose stream is gone become due for a copy.
    pub(super) fn read_all<T: Destination>(
        &mut self,
        round: &mut Round<'_, T>,
        legs: &[Leg],
    ) -> Result {
        for (index, shard) in round.view.shards.iter().enumerate() {
            let reads = |leg: &&Leg| matches!(leg.next, Next::Read { shard, .. } if shard == index);
            let own: Vec<_> = legs.iter().filter(reads).collect();
            let Some(pass) = Pass::new(shard, &own) else { continue };
            let wanted = shard.end.offset.saturating_sub(pass.from).min(self.read_bytes as u64);
            let bytes = match wanted {
                0 => Ok(Some(Vec::new())),
                _ => round.source.read(shard, pass.from, wanted as usize),
            };
            match bytes {
                Ok(Some(bytes)) => self.run(round, pass, &bytes)?,
                Ok(None) => {
                    let gone = own.iter().filter(|leg| leg.slots.is_subset(&pass.slots));
                    gone.for_each(|leg| self.make_due(round.view, leg));
                    round.stepped.is_busy = true;
                }
                Err(error) => round.stepped.hold = Some(error.into()),
            }
        }
        Ok(())
    }

    fn run<T: Destination>(
        &mut self,
        round: &mut Round<'_, T>,
        mut pass: Pass<'_>,
        bytes: &[u8],
    ) -> Result {
        let units = units(bytes, pass.until.saturating_sub(pass.from) as usize)?;
        let is_full = bytes.len() >= self.read_bytes;
        if is_full {
            // What is read is in memory twice, so a large size grows by only a quarter.
            let more = self.read_bytes + (self.read_bytes / 4).max(self.read_bytes.min(READ_BYTES));
            self.read_bytes = if units.is_empty() { more } else { READ_BYTES };
        }
        let (mut inexact, mut used) = (None, 0);
        if !units.is_empty() {
            let token = pass.kept_token.clone();
            round.target.advance(&pass.slots, SourcePosition { token, ..pass.position.clone() });
        }
        for unit in &units {
            // A fork within a transaction discards all of it.
            let unit_end = pass.from + unit.last().map_or(0, |(_, end)| *end as u64);
            for (args, end) in unit {
                let slots = self.apply(round, &pass, args, [pass.from + *end as u64, unit_end])?;
                inexact =
                    inexact.into_iter().chain(slots).reduce(|all: SlotSet, more| all.union(&more));
                used = *end;
            }
            if inexact.is_some() {
                break;
            }
            if round.target.queued_bytes() >= BATCH_BYTES {
                round.target.commit()?;
            }
        }
        if let Some(position) = round.target.position_mut().filter(|_| used > 0) {
            pass.position = position.clone();
        }
        self.state.streamed_bytes += used as u64;
        let is_merged = pass.until < pass.shard.end.offset && pass.from + used as u64 >= pass.until;
        round.stepped.is_busy |= is_full || used > 0 && is_merged;
        if let Some(slots) = inexact {
            pass.current = pass.current.difference(&slots);
            let position = SourcePosition { point: None, token: None, ..pass.position.clone() };
            round.target.advance(&slots, position);
        }
        self.stamp(round, &pass, used > 0);
        Ok(())
    }

    /// Applies the request that ends at `offset`. Returns the slots that need a new copy instead.
    fn apply<T: Destination>(
        &mut self,
        round: &mut Round<'_, T>,
        pass: &Pass<'_>,
        args: &[&[u8]],
        [offset, unit_end]: [u64; 2],
    ) -> Result<Option<SlotSet>> {
        let mut db = round.target.position_mut().map_or(0, |position| position.db);
        let (mut inexact, mut mark_ms) = (None, 0);
        if let ([_, number_arg], true) = (args, is_one_of(args, &["select"])) {
            db = number(number_arg);
        } else if let Some(written) = mark_in(args)? {
            // A standby's marks have its own time, not that of its source.
            let is_whole = pass.slots.is_subset(&written.mark.slots) && pass.shard.term.is_none();
            mark_ms = if is_whole { written.mark.time_ms } else { 0 };
        } else if !is_one_of(args, &["multi", "exec", "discard"]) {
            let keys = Keys::of(args);
            self.note_request(&pass.slots, args, keys.as_ref(), unit_end);
            let request =
                Request { shard: pass.shard, slots: &pass.slots, db, args, keys: keys.as_ref() };
            inexact = round.source.apply(&request, round.target)?;
        }
        if let Some(position) = round.target.position_mut() {
            position.point.iter_mut().for_each(|point| point.offset = offset);
            let mark_ms = if position.inexact_from.is_some() { 0 } else { mark_ms };
            (position.db, position.time_ms) = (db, position.time_ms.max(mark_ms));
        }
        Ok(inexact)
    }

    fn note_request(&mut self, slots: &SlotSet, args: &[&[u8]], keys: Option<&Keys<'_>>, end: u64) {
        match keys.filter(|_| !is_one_of(args, &["eval", "evalsha"])) {
            Some(keys) => {
                let own =
                    keys.all.iter().map(|key| key_slot(key)).filter(|one| slots.contains(*one));
                own.for_each(|slot| self.written[usize::from(slot.0)] = end);
            }
            None if is_filler(args) => {}
            // A new copy of slot 0 replaces the search definitions.
            None if is_one_of(args, &["holdfast"]) => {
                self.note_written(&slots.intersection(&SlotSet::from_ranges(&[(0, 0)])), end);
            }
            None => self.note_written(slots, end),
        }
    }

    /// Gives the shard's current slots the time and the token that their position has reached.
    fn stamp<T: Destination>(&self, round: &mut Round<'_, T>, pass: &Pass<'_>, has_moved: bool) {
        let Pass { shard, position: old, .. } = pass;
        let Some(point) = &old.point else { return };
        let offset = old.inexact_from.map_or(point.offset, |(from, _)| from.min(point.offset));
        let exact = Point { offset, ..point.clone() };
        let time_ms = match self.checkpoints.time_at(&exact) {
            Some(time_ms) if old.time_ms - round.now_ms > CLOCK_SKEW_MS => time_ms,
            known => known.unwrap_or(0).max(old.time_ms),
        };
        let is_at_end = point.offset >= shard.end.offset && shard.ledger.positions.is_empty();
        let token = shard.token.clone().filter(|_| is_at_end).or(pass.kept_token.clone());
        if has_moved || token != old.token || (time_ms - old.time_ms).abs() >= HEARTBEAT_MS {
            round.target.advance(&pass.current, SourcePosition { time_ms, token, ..old.clone() });
        }
    }
}
