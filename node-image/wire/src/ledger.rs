//! What a shard records about the history of its slots, so that a copy of them can be continued.
//!
//! ```text
//!   source   stream X ──────●╌╌ deletes the slot         a handoff joins the two points
//!            stream Y  ╌╌╌╌╌●───────▲─────────>
//!   copy                            └─ the slot's position
//! ```
//!
//! A shard-wide offset would be simpler, but slots move on both sides. So every record belongs to
//! slots, and migrates with them.
//!
//! - The ledger changes only by a [`Note`] in the effect log, in the same transaction as the writes
//!   that it describes. Snapshots have it in their header.
//! - A note is the argument of a `PING`, which every server accepts in a stream or a file.
//! - A slot with a position takes no write of a client.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

use crate::log_mark::as_ranges;
use crate::slot::{SLOTS, SlotSet};

/// The field of a snapshot's header that has the ledger, and the start of a note's argument.
pub const NAME: &str = "holdfast-ledger";

/// A follower that is more handoffs behind than this copies the slots again.
const HANDOFFS_MAX: usize = 1024;
/// So does one that is more moves of the same slot behind than this.
const MOVES_MAX: usize = 4;

/// A point between two requests of a replication stream.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Point {
    /// The replication ID.
    pub stream: String,
    /// The number of bytes before the point.
    pub offset: u64,
}

/// How far a copy of some slots has come in its source's history.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct SourcePosition {
    /// The source's cluster ID. Empty for other servers than Holdfast.
    pub cluster: String,
    /// The keys are as of this point. `None` if they must be copied again.
    pub point: Option<Point>,
    /// The database that the stream has selected there. During a copy in place, the number of the
    /// attempt.
    pub db: usize,
    /// The keys have every write that the source acknowledged before this Unix time. 0 until the
    /// first copy is complete.
    pub time_ms: i64,
    /// The source was demoted with this token, and the keys are its final ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// The keys are being copied in place, or a write has failed. Clients must not read them.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_partial: bool,
    /// The source has lost data that the keys have, so only the user's consent replaces them.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_held: bool,
    /// The keys that were written from this offset on may differ from the source's. With the
    /// database that is selected there.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub inexact_from: Option<(u64, usize)>,
}

/// A migration of some slots: the new owner had at `to` exactly what the old one had at `from`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Handoff {
    /// The slots.
    #[serde(with = "as_ranges")]
    pub slots: SlotSet,
    /// In the old owner's stream. Empty if the history of the slots before `to` is forgotten.
    pub from: Point,
    /// In the new owner's stream. A SELECT precedes the next write.
    pub to: Point,
    /// The Unix time.
    pub time_ms: i64,
}

/// The point at which some slots of a standby were opened for writes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Promotion {
    /// How far they had followed their source.
    pub from: SourcePosition,
    /// In the stream of their owner at that time. A SELECT precedes the next write.
    pub to: Point,
}

/// A value for each of some slots.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BySlot<T>(Vec<Group<T>>);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Group<T>(#[serde(with = "as_ranges")] SlotSet, T);

impl<T> Default for BySlot<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T: Clone + PartialEq> BySlot<T> {
    /// True if no slot has a value.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Each distinct value with its slots.
    pub fn iter(&self) -> impl Iterator<Item = (&SlotSet, &T)> {
        self.0.iter().map(|Group(slots, value)| (slots, value))
    }

    /// The slots whose value satisfies `holds`.
    pub fn slots_where(&self, holds: impl Fn(&T) -> bool) -> SlotSet {
        let groups = self.iter().filter(|(_, value)| holds(value));
        groups.fold(SlotSet::new(), |all, (slots, _)| all.union(slots))
    }

    /// The slots that have a value.
    pub fn slots(&self) -> SlotSet {
        self.slots_where(|_| true)
    }

    /// Gives these slots a value.
    pub fn set(&mut self, slots: &SlotSet, value: T) {
        self.remove(slots);
        match self.0.iter_mut().find(|group| group.1 == value) {
            Some(Group(own, _)) => *own = own.union(slots),
            None if slots.is_empty() => {}
            None => self.0.push(Group(slots.clone(), value)),
        }
    }

    /// Sets every value of `other`.
    pub fn set_all(&mut self, other: &Self) {
        other.iter().for_each(|(slots, value)| self.set(slots, value.clone()));
    }

    /// Takes the values of these slots away.
    pub fn remove(&mut self, slots: &SlotSet) {
        self.0.retain_mut(|Group(own, _)| subtract(own, slots));
    }

    /// The values of these slots.
    #[must_use]
    pub fn of(&self, slots: &SlotSet) -> Self {
        let shared = self.iter().filter(|(own, _)| own.intersects(slots));
        Self(shared.map(|(own, value)| Group(own.intersection(slots), value.clone())).collect())
    }
}

/// False if nothing is left.
fn subtract(own: &mut SlotSet, slots: &SlotSet) -> bool {
    if own.intersects(slots) {
        *own = own.difference(slots);
    }
    !own.is_empty()
}

/// The positions of some slots.
pub type Positions = BySlot<SourcePosition>;

/// See the module.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Ledger {
    /// Of the slots that follow a source.
    #[serde(skip_serializing_if = "BySlot::is_empty")]
    pub positions: Positions,
    /// How the slots came to this shard, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub handoffs: Vec<Handoff>,
    /// The last promotion of each slot.
    #[serde(skip_serializing_if = "BySlot::is_empty")]
    pub promotions: BySlot<Promotion>,
    /// A value of `holdfast-standby` that a promotion has ended, or nothing.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub ended_term: String,
}

/// A change of a [`Ledger`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Note {
    /// First, everything about these slots is removed.
    #[serde(with = "as_ranges", skip_serializing_if = "SlotSet::is_empty")]
    pub forgets: SlotSet,
    /// And the positions of these.
    #[serde(with = "as_ranges", skip_serializing_if = "SlotSet::is_empty")]
    pub opens: SlotSet,
    /// Then this is added.
    pub adds: Ledger,
}

impl Note {
    /// The JSON of the note in this request, if it has one.
    pub fn json_in<'a>(args: &[&'a [u8]]) -> Option<&'a [u8]> {
        match args {
            [b"PING", argument] => argument.strip_prefix(NAME.as_bytes()),
            _ => None,
        }
    }
}

impl Ledger {
    /// True if there is nothing to store.
    pub fn is_empty(&self) -> bool {
        self.positions.is_empty()
            && self.handoffs.is_empty()
            && self.promotions.is_empty()
            && self.ended_term.is_empty()
    }

    /// The slots that it says anything about.
    pub fn slots(&self) -> SlotSet {
        let others = self.positions.slots().union(&self.promotions.slots());
        self.handoffs.iter().fold(others, |all, handoff| all.union(&handoff.slots))
    }

    /// What it says about these slots.
    #[must_use]
    pub fn of(&self, slots: &SlotSet) -> Self {
        let shared = self.handoffs.iter().filter(|one| one.slots.intersects(slots));
        let part = |one: &Handoff| Handoff { slots: one.slots.intersection(slots), ..one.clone() };
        Self {
            positions: self.positions.of(slots),
            handoffs: shared.map(part).collect(),
            promotions: self.promotions.of(slots),
            ended_term: String::new(),
        }
    }

    /// What goes with the slots of a migration: their ledger, with this handoff as its last.
    ///
    /// Logs and archives keep it for every migration, so it has only the last moves of each slot.
    /// The handoff before those stays without its `from`: a follower would otherwise take an older
    /// position for one in that tenure, and apply the deletions of a slot that left and came back.
    #[must_use]
    pub fn with_handoff(&self, handoff: Handoff) -> Self {
        let mut ledger = self.of(&handoff.slots);
        let mut newer_moves = vec![0; usize::from(SLOTS)];
        let mut kept = Vec::new();
        for one in ledger.handoffs.drain(..).chain([handoff]).rev() {
            let (mut recent, mut first) = (SlotSet::new(), SlotSet::new());
            for slot in one.slots.iter() {
                let Some(count) = newer_moves.get_mut(usize::from(slot.0)) else { continue };
                match MOVES_MAX.cmp(count) {
                    Ordering::Greater => recent.insert(slot),
                    Ordering::Equal => first.insert(slot),
                    Ordering::Less => continue,
                };
                *count += 1;
            }
            kept.push(Handoff { slots: first, from: Point::default(), ..one.clone() });
            kept.push(Handoff { slots: recent, ..one });
        }
        ledger.handoffs = kept.into_iter().rev().filter(|one| !one.slots.is_empty()).collect();
        ledger
    }

    /// Makes a change.
    pub fn apply(&mut self, Note { forgets, opens, adds }: &Note) {
        if !forgets.is_empty() {
            self.handoffs.retain_mut(|handoff| subtract(&mut handoff.slots, forgets));
            self.promotions.remove(forgets);
        }
        self.positions.remove(&forgets.union(opens));
        self.positions.set_all(&adds.positions);
        self.promotions.set_all(&adds.promotions);
        self.handoffs.extend_from_slice(&adds.handoffs);
        if !adds.handoffs.is_empty() && self.handoffs.len() > HANDOFFS_MAX {
            self.merge_oldest_handoffs();
        }
        if !adds.ended_term.is_empty() {
            self.ended_term.clone_from(&adds.ended_term);
        }
    }

    /// Leaves one without a `from` for all of their slots, as [`Self::with_handoff`] does. It must
    /// be the last move of its own slots, because only then is its `to` in this shard's stream.
    /// So the ledger can exceed its limit by one note, which keeps that note's own `from`.
    fn merge_oldest_handoffs(&mut self) {
        let (mut later, excess) = (SlotSet::new(), self.handoffs.len() - HANDOFFS_MAX);
        let first = self.handoffs.iter().enumerate().rev().find_map(|(index, one)| {
            let is_last_move = !one.slots.intersects(&later);
            later = later.union(&one.slots);
            (is_last_move && index <= excess).then_some(index)
        });
        let Some(first @ 1..) = first else { return };
        let merged =
            self.handoffs.drain(..first).fold(SlotSet::new(), |all, one| all.union(&one.slots));
        if let Some(oldest) = self.handoffs.first_mut() {
            (oldest.slots, oldest.from) = (oldest.slots.union(&merged), Point::default());
        }
    }
}

/// What a batch of `HOLDFAST APPLY` does to the positions. It runs only if they are as expected.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Advance {
    /// The size of the batch's requests, including those that `HOLDFAST STAGE` has sent.
    pub bytes: usize,
    /// The positions that the slots of `to` have now.
    pub from: Positions,
    /// Their positions afterwards. The batch may write only these slots.
    pub to: Positions,
}

/// The reply to `HOLDFAST LINEAGE`: a shard at one instant.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Lineage {
    /// `holdfast-cluster-id`.
    pub cluster_id: String,
    /// Commands can have keys of several slots.
    pub is_standalone: bool,
    /// The config epoch.
    pub epoch: u64,
    /// The Unix time.
    pub time_ms: i64,
    /// The point in its stream that follows every acknowledged write.
    pub end: Point,
    /// Its earlier replication IDs, each with the offset up to which it has that history.
    pub forks: Vec<Point>,
    /// The slots that it serves, and of which it has all keys. None on a replica.
    #[serde(with = "as_ranges")]
    pub slots: SlotSet,
    /// `holdfast-standby`, while it applies.
    pub term: Option<String>,
    /// It was demoted with this token, and its slots without a position are final at `end`.
    pub token: Option<String>,
    /// The ledger. It has no handoffs if the request named the current `revision`.
    pub ledger: Ledger,
    /// Changes with the handoffs, within one process.
    pub revision: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(first: u16, last: u16) -> SlotSet {
        SlotSet::from_ranges(&[(first, last)])
    }

    #[test]
    fn a_slot_has_one_value_and_equal_values_share_a_group() {
        let mut values = BySlot::default();
        for (first, last, value) in [(0, 9, 'a'), (5, 14, 'b'), (10, 19, 'a')] {
            values.set(&range(first, last), value);
        }
        let groups: Vec<_> = values.iter().map(|(slots, value)| (slots.ranges(), *value)).collect();
        assert_eq!(groups, [(vec![(0, 4), (10, 19)], 'a'), (vec![(5, 9)], 'b')]);
        assert_eq!(values.of(&range(6, 7)).slots(), range(6, 7));
    }

    #[test]
    fn a_migration_carries_the_last_moves_of_each_slot() {
        let mut ledger = Ledger::default();
        for offset in 1..=100 {
            let point = Point { stream: "a".to_owned(), offset };
            // The slots from 5 on take no part in the last moves but one.
            let slots = if (95..100).contains(&offset) { range(0, 4) } else { range(0, 9) };
            let handoff =
                Handoff { slots: slots.clone(), from: point.clone(), to: point, time_ms: 0 };
            let adds = ledger.with_handoff(handoff);
            ledger.apply(&Note { forgets: slots, adds, ..Note::default() });
        }
        let moves = |slot| -> Vec<_> {
            let handoffs = ledger.of(&range(slot, slot)).handoffs;
            handoffs.iter().map(|one| (one.from.offset, one.to.offset)).collect()
        };
        assert_eq!(moves(0), [(0, 96), (97, 97), (98, 98), (99, 99), (100, 100)]);
        assert_eq!(moves(9), [(0, 91), (92, 92), (93, 93), (94, 94), (100, 100)]);
    }

    #[test]
    fn a_migration_with_more_handoffs_than_a_shard_keeps_does_not_lose_its_own() {
        let moved = |slots, offset| {
            let point = Point { stream: "a".to_owned(), offset };
            Handoff { slots, from: point.clone(), to: point, time_ms: 0 }
        };
        let handoffs = (0..1024).map(|slot| moved(range(slot, slot), 1)).collect();
        let (source, last) = (Ledger { handoffs, ..Ledger::default() }, moved(range(0, 1023), 2));
        let mut target = Ledger::default();
        target.apply(&Note { adds: source.with_handoff(last.clone()), ..Note::default() });
        assert_eq!(target.handoffs.last(), Some(&last));
    }

    #[test]
    fn opening_slots_keeps_their_handoffs_and_forgetting_them_does_not() {
        let mut ledger = Ledger::default();
        let mut adds = Ledger::default();
        adds.positions.set(&range(0, 9), SourcePosition::default());
        adds.handoffs.push(Handoff { slots: range(0, 9), ..Handoff::default() });
        ledger.apply(&Note { adds, ..Note::default() });
        ledger.apply(&Note { opens: range(0, 4), forgets: range(8, 9), ..Note::default() });
        assert_eq!((ledger.positions.slots(), ledger.slots()), (range(5, 7), range(0, 7)));
    }
}
