//! A model cluster, which can be a source or a standby: its migrations, batches and promotion.

use holdfast_wire::ledger::{Advance, Handoff, Lineage, Note, Promotion, SourcePosition};
use holdfast_wire::slot::{SlotSet, key_slot};

use super::shard::{Keys, RANGES, Range, Shard, Write};
use super::shard::{creation, ranges_in, slots_of, used_slot, write};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Started,
    Imported,
    Closed,
    Noted,
}

pub(super) struct Migration {
    from: usize,
    to: usize,
    slots: SlotSet,
    stage: Stage,
    handoff: Handoff,
}

/// A request of a batch.
#[derive(Clone)]
pub(super) enum Queued {
    Write(Write),
    FlushSlots(SlotSet, Option<usize>),
}

/// One shard's part of a commit.
pub(super) struct Batch {
    /// A failover ends the connection.
    pub(super) stream: String,
    pub(super) advance: Advance,
    pub(super) requests: Vec<Queued>,
}

#[derive(Default)]
pub(super) struct Cluster {
    pub(super) id: String,
    pub(super) is_standalone: bool,
    pub(super) shards: Vec<Shard>,
    /// What the operator has recorded. The shards learn of it one by one.
    pub(super) term: Option<String>,
    pub(super) migration: Option<Migration>,
    names: u64,
}

impl Cluster {
    pub(super) fn new(id: &str, shards: usize, term: Option<String>) -> Self {
        let mut cluster = Self { id: id.to_owned(), term, ..Self::default() };
        for index in 0..shards {
            let own = (0..RANGES).filter(|range| range * shards / RANGES == index);
            cluster.add_shard(own.fold(SlotSet::new(), |all, range| all.union(&slots_of(range))));
        }
        cluster
    }

    /// Greater than all earlier ones.
    pub(super) fn next_epoch(&mut self) -> u64 {
        self.names += 1;
        self.names
    }

    pub(super) fn add_shard(&mut self, slots: SlotSet) {
        let (mut shard, epoch) = (Shard::default(), self.next_epoch());
        (shard.name, shard.epoch) = (format!("shard-{epoch}"), epoch);
        (shard.slots, shard.term) = (slots, self.term.clone());
        shard.start_empty(format!("{}{epoch}", self.id));
        self.shards.push(shard);
    }

    pub(super) fn owner(&self, range: usize) -> usize {
        self.shards.iter().position(|shard| shard.slots.contains(used_slot(range))).unwrap()
    }

    pub(super) fn range(&self, range: usize) -> &Range {
        &self.shards[self.owner(range)].state.ranges[range]
    }

    pub(super) fn keys(&self) -> Vec<Keys> {
        (0..RANGES).map(|range| self.range(range).keys.clone()).collect()
    }

    pub(super) fn count(&self, slots: &SlotSet) -> u64 {
        ranges_in(slots).into_iter().map(|range| self.range(range).keys.len() as u64).sum()
    }

    /// The slots that no shard serves, because they are being handed off.
    pub(super) fn closed(&self) -> SlotSet {
        let closed = self.migration.as_ref().filter(|one| one.stage >= Stage::Closed);
        closed.map_or_default(|one| one.slots.clone())
    }

    pub(super) fn lineage(&self, shard: &Shard, time_ms: i64) -> Lineage {
        Lineage {
            cluster_id: self.id.clone(),
            is_standalone: self.is_standalone,
            epoch: shard.epoch,
            time_ms,
            end: shard.end(),
            forks: shard.forks.clone(),
            slots: shard.slots.difference(&self.closed()),
            term: shard.term.clone(),
            token: shard.term.clone().filter(|_| shard.is_sealed),
            ledger: (*shard.state.ledger).clone(),
            ..Lineage::default()
        }
    }

    pub(super) fn start_migration(&mut self, range: usize, takes_all: bool, to: usize) {
        let from = self.owner(range);
        let slots = if takes_all { self.shards[from].slots.clone() } else { slots_of(range) };
        if from != to {
            let (stage, handoff) = (Stage::Started, Handoff::default());
            self.migration = Some(Migration { from, to, slots, stage, handoff });
        }
    }

    pub(super) fn continue_migration(&mut self, now_ms: i64) {
        let Some(mut one) = self.migration.take() else { return };
        let epoch = self.next_epoch();
        let [from, to] = self.shards.get_disjoint_mut([one.from, one.to]).unwrap();
        let slots = one.slots.clone();
        one.stage = match one.stage {
            Stage::Started => {
                import(from, to, &slots);
                Stage::Imported
            }
            Stage::Imported => {
                one.handoff = Handoff { slots, from: from.end(), time_ms: now_ms, ..one.handoff };
                Stage::Closed
            }
            Stage::Closed => {
                import(from, to, &slots);
                to.run(&[write(0, &["PING"])], |state| {
                    for range in ranges_in(&slots) {
                        state.range(range).is_whole = true;
                        state
                            .range(range)
                            .writes_ms
                            .clone_from(&from.state.ranges[range].writes_ms);
                    }
                });
                let handoff = Handoff { to: to.end(), ..one.handoff.clone() };
                let adds = from.state.ledger.with_handoff(handoff);
                to.db = None;
                to.record(Vec::new(), &Note { forgets: slots, adds, ..Note::default() });
                Stage::Noted
            }
            Stage::Noted => {
                to.wait_for_replicas();
                (to.slots, to.epoch) = (to.slots.union(&slots), epoch);
                from.slots = from.slots.difference(&slots);
                ranges_in(&slots).into_iter().for_each(|at| from.state.range(at).is_whole = false);
                from.mark(now_ms);
                return to.mark(now_ms);
            }
        };
        self.migration = Some(one);
    }

    /// The old owner's deletions, and those after a migration that has failed.
    pub(super) fn drop_strays(&mut self, index: usize) {
        let importing = self.migration.as_ref().filter(|one| one.to == index);
        let shard = &mut self.shards[index];
        let kept = importing.map_or(shard.slots.clone(), |one| one.slots.union(&shard.slots));
        let strays = ranges_in(&SlotSet::full().difference(&kept));
        strays.into_iter().for_each(|range| shard.drop_range(range));
    }

    /// `HOLDFAST APPLY`. Returns the shard's index if the batch has run.
    pub(super) fn apply(&mut self, batch: &Batch) -> Option<usize> {
        let (slots, closed) = (batch.advance.to.slots(), self.closed());
        let index = self.shards.iter().position(|shard| shard.stream.id == batch.stream)?;
        let shard = &mut self.shards[index];
        let (held, from) = (shard.state.ledger.positions.of(&slots), &batch.advance.from);
        let is_expected = held.iter().count() == from.iter().count()
            && held.iter().all(|group| from.iter().any(|expected| expected == group));
        if !is_expected || !slots.is_subset(&shard.slots) || slots.intersects(&closed) {
            return None;
        }
        let mut writes = Vec::new();
        for request in &batch.requests {
            match request {
                Queued::Write(one) => {
                    let mut keys = one.1.iter().filter(|arg| arg.starts_with('{'));
                    let is_own = keys.all(|key| slots.contains(key_slot(key.as_bytes())));
                    assert!(is_own, "{one:?} is outside of the batch's slots");
                    writes.push(one.clone());
                }
                Queued::FlushSlots(flushed, only) => {
                    for range in ranges_in(&flushed.intersection(&slots)) {
                        for db in (0..2).filter(|db| only.is_none_or(|only| only == *db)) {
                            let keys = ["list", "count"].map(|one| super::shard::key(range, one));
                            writes.extend(keys.iter().map(|key| write(db, &["UNLINK", key])));
                        }
                    }
                }
            }
        }
        let mut note = Note::default();
        note.adds.positions = batch.advance.to.clone();
        shard.record(writes, &note);
        Some(index)
    }

    pub(super) fn promote(&mut self, now_ms: i64) {
        (self.term, self.migration) = (None, None);
        for index in 0..self.shards.len() {
            self.drop_strays(index);
            let shard = &mut self.shards[index];
            let mut note = Note { opens: shard.slots.clone(), ..Note::default() };
            let mut positions = shard.state.ledger.positions.of(&shard.slots);
            positions.set(&shard.slots.difference(&positions.slots()), SourcePosition::default());
            for (slots, from) in positions.iter() {
                note.adds.promotions.set(slots, Promotion { from: from.clone(), to: shard.end() });
            }
            (shard.term, shard.is_sealed, shard.db) = (None, false, None);
            shard.record(Vec::new(), &note);
            shard.mark(now_ms);
            shard.wait_for_replicas();
        }
    }
}

/// Gives `to` the keys that `from` has now, one request at a time.
fn import(from: &Shard, to: &mut Shard, slots: &SlotSet) {
    for range in ranges_in(slots) {
        to.drop_range(range);
        for one in creation(&from.state.ranges[range].keys) {
            to.run(&[one], |_| {});
        }
    }
}
