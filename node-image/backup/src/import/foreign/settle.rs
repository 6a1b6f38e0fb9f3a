//! Copies the keys that a stream does not describe exactly, and finds them again after a crash.
//!
//! A position's `inexact_from` precedes a write to each key that is due or ahead. So a new router
//! reads the stream from there up to the position, and takes every key that it writes for due.

use std::time::{Duration, Instant};

use holdfast_wire::ledger::{Point, Positions, SourcePosition};
use holdfast_wire::slot::SlotSet;

use super::{Foreign, Stream};
use crate::error::{Reason, Result};
use crate::follower::{Destination, ShardView, View};
use crate::import::locate::Source;
use crate::import::number;
use crate::import::source::Primary;
use crate::net::Requests;
use crate::scratch::is_one_of;
use crate::target::Target;

const GOAL_INTERVAL: Duration = Duration::from_secs(1);
const READ_BYTES: u64 = 1 << 20;

fn offset_of(position: &SourcePosition) -> u64 {
    position.point.as_ref().map_or(0, |point| point.offset)
}

fn give_up(target: &mut Target, slots: &SlotSet, position: &SourcePosition) {
    target.advance(slots, SourcePosition { point: None, inexact_from: None, ..position.clone() });
}

/// One primary in one step.
struct Turn<'a, 'b> {
    source: &'a Source<'b>,
    primary: &'a mut Primary,
    stream: &'a mut Stream,
    shard: &'a ShardView,
}

impl Turn<'_, '_> {
    /// The positions of its slots that are in its history.
    fn positions(&self, target: &Target) -> Positions {
        let own = target.positions().of(&self.primary.slots);
        own.of(&own.slots_where(|position| {
            let is_shared = |at: &Point| self.shard.shares(&at.stream) >= Some(at.offset);
            position.cluster == self.source.job.address && position.point.iter().any(is_shared)
        }))
    }

    fn read(&mut self, offset: u64, bytes_max: u64) -> Result<Option<Vec<u8>>> {
        let from = Point { stream: self.shard.end.stream.clone(), offset };
        self.stream.links.read((self.source, self.primary), &from, bytes_max as usize)
    }

    /// Makes the keys due that these slots may have inexact. False if they cannot be known.
    fn recall(&mut self, slots: &SlotSet, position: &SourcePosition) -> Result<bool> {
        let Some((mut offset, mut db)) = position.inexact_from else { return Ok(true) };
        let (mut requests, mut next, mut is_known) = (Requests::default(), offset, true);
        while is_known && let left @ 1.. = offset_of(position).saturating_sub(next) {
            let Some(bytes) = self.read(next, left.min(READ_BYTES))? else { return Ok(false) };
            if bytes.is_empty() {
                self.stream.links.dropped.take().map_or(Ok(()), Err)?;
                std::thread::sleep(Duration::from_millis(1));
            }
            next += bytes.len() as u64;
            requests.feed(&bytes, |args, raw| {
                match args {
                    [_, arg] if is_one_of(args, &["select"]) => db = number(arg),
                    _ => {
                        let router = &mut self.stream.router;
                        is_known &= router.recall((offset, db), args, slots, self.primary)?;
                    }
                }
                offset += raw.len() as u64;
                Ok(())
            })?;
        }
        Ok(is_known)
    }

    fn run(&mut self, target: &mut Target) -> Result {
        let new = self.primary.slots.difference(&self.stream.followed);
        for (slots, position) in self.positions(target).of(&new).iter() {
            if !self.recall(slots, position)? {
                give_up(target, slots, position);
            }
        }
        let mut positions = self.positions(target);
        let is_idle =
            |(_, one): (&SlotSet, &SourcePosition)| offset_of(one) == self.shard.end.offset;
        // A source without replicas frees its backlog, so even an idle stream needs its link.
        if !positions.is_empty()
            && positions.iter().all(is_idle)
            && !self.stream.links.is_open()
            && self.read(self.shard.end.offset, 0)?.is_none()
        {
            std::mem::take(&mut positions).iter().for_each(|(at, one)| give_up(target, at, one));
        }
        let slots = positions.slots();
        if std::mem::replace(&mut self.stream.followed, slots.clone()) != slots {
            self.stream.router.recopies.retain(&slots);
        }
        let all: Vec<_> = positions.iter().map(|(_, position)| position).collect();
        let Some(oldest) = all.iter().copied().min_by_key(|one| one.time_ms) else { return Ok(()) };
        let (offset, recopies) = (offset_of(oldest), &mut self.stream.router.recopies);
        // A rule can link the keys of any slots, so this waits until those have met.
        if all.iter().any(|one| offset_of(one) != offset) {
            return Ok(());
        }
        recopies.advance((offset, oldest.db));
        if recopies.since().is_some() || all.iter().any(|one| one.inexact_from.is_some()) {
            // A script or a cutover can name any key.
            recopies.retain(&slots);
            let inexact_from = recopies.since();
            target.advance(&slots, SourcePosition { inexact_from, ..oldest.clone() });
        }
        // A linked key of another slot cannot be written now.
        let owned = std::mem::replace(&mut self.primary.slots, slots);
        let result = recopies.copy(offset >= self.stream.goal, self.primary, target);
        self.primary.slots = owned;
        result
    }
}

impl Foreign<'_> {
    pub(super) fn settle_all(&mut self, view: &View, target: &mut Target) -> Result {
        self.open_streams(target)?;
        let is_goal_due = !self.is_import && self.goals_set.elapsed() > GOAL_INTERVAL;
        if is_goal_due {
            self.goals_set = Instant::now();
        }
        for shard in &view.shards {
            let is_whole = self.followed() == SlotSet::full();
            let doubts = self.record.doubts;
            let result = self.with(&shard.name, |source, primary, stream| {
                if is_goal_due {
                    stream.router.set_goal(false);
                    stream.goal = shard.end.offset;
                }
                Turn { source, primary, stream, shard }.run(target)?;
                // Until then, this may be a server that has lost its data.
                if is_whole && std::mem::take(&mut stream.is_recalled) {
                    stream.router.ask(doubts, primary)?;
                    primary.search.on_snapshot_end();
                }
                primary.resolve_doubts(target.databases())?;
                let dropped = stream.links.dropped.take();
                Ok(dropped.map(|error| primary.explain_drop(error, "replica")))
            });
            match result {
                Ok(cause) => self.cause = cause.or(self.cause.take()),
                // The other shards keep their links.
                Err(error) if error.reason == Reason::SourceUnavailable => {
                    tracing::info!("Failed to follow a primary: {error}.");
                    self.failure = Some(error);
                }
                Err(error) => return Err(error),
            }
        }
        self.mirror_streams(target)
    }
}
