//! Decides for each slot how it gets from its position to the source's present. Pure.
//!
//! The handoffs of a slot's owner divide the slot's history into tenures, each within one shard's
//! stream. The newest tenure that has the position says what comes next:
//!
//! ```text
//!   X ──────●╌╌╌╌╌╌╌╌╌╌╌╌╌●───────>      before the tenure's end   read the stream up to there
//!   Y       ●─────────────●╌╌╌           at or after it            move to the next tenure
//!                                        in no tenure              copy
//! ```

use holdfast_wire::ledger::{Handoff, Point, Positions, Promotion, SourcePosition};
use holdfast_wire::slot::SlotSet;
use holdfast_wire::standby::parse_token;

use super::{Identity, ShardView, View};
use crate::mutant::Mutant;

/// Why no stream continues from a position.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Gap {
    /// There is no position, or the stream no longer has the bytes after it.
    Missing,
    /// The follower has found that the stream is gone, or that a copy gives up nothing.
    Due,
    /// The source has lost what `lost.stream` had after `lost.offset`.
    Fork { lost: Point, resumes: Option<Point> },
    /// The owner's history does not lead back to the position.
    Unrelated,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Next {
    /// Apply this shard's stream, up to the end of the tenure if it has one.
    Read {
        shard: usize,
        until: Option<u64>,
    },
    /// The slots are also at this point.
    Move(Point),
    Copy(Gap),
    Wait,
}

/// Slots with one position and one next step.
#[derive(Debug, Clone)]
pub(super) struct Leg {
    pub(super) slots: SlotSet,
    pub(super) position: SourcePosition,
    /// The index of the shard that has them now.
    pub(super) owner: usize,
    pub(super) next: Next,
}

impl Leg {
    /// A copy could give up data that the source has lost.
    pub(super) fn is_doubtful(&self) -> bool {
        self.position.is_held || matches!(self.next, Next::Copy(Gap::Fork { .. } | Gap::Unrelated))
    }

    /// The same for some of its slots. `None` if there are none.
    pub(super) fn with(&self, slots: SlotSet) -> Option<Self> {
        (!slots.is_empty()).then(|| Self { slots, ..self.clone() })
    }
}

/// A slot that has no owner is in no leg.
pub(super) fn plan(view: &View, positions: &Positions, identity: &Identity) -> Vec<Leg> {
    let mut all = positions.clone();
    all.set(&SlotSet::full().difference(&positions.slots()), own_position(identity));
    let mut legs = Vec::new();
    for (owner, slots) in view.owners() {
        for (slots, position) in all.of(&slots).iter() {
            let mut add = |slots: SlotSet, next| {
                legs.push(Leg { slots, position: position.clone(), owner, next });
            };
            let rest = promoted(&view.shards[owner], slots, position, &identity.history, &mut add);
            match &position.point {
                _ if rest.is_empty() => {}
                Some(point) if position.cluster == view.cluster => {
                    follow_back(view, owner, rest, (point, position.time_ms), &mut add);
                }
                _ => add(rest, Next::Copy(Gap::Missing)),
            }
        }
    }
    legs
}

/// A demoted cluster's own data is what its followers have once they have reached its token.
fn own_position(identity: &Identity) -> SourcePosition {
    let token = identity.term.clone().filter(|term| parse_token(term).is_some());
    SourcePosition { token, ..SourcePosition::default() }
}

/// Moves the slots that the owner had as they are when it was promoted, and returns the others.
fn promoted(
    owner: &ShardView,
    slots: &SlotSet,
    position: &SourcePosition,
    history: &View,
    add: &mut impl FnMut(SlotSet, Next),
) -> SlotSet {
    let mut rest = slots.clone();
    for (slots, Promotion { from, to }) in owner.ledger.promotions.of(slots).iter() {
        let equal = match (&position.point, &from.point) {
            _ if position.token.is_none() || from.token != position.token => continue,
            (None, Some(point)) => still_has(history, slots, point),
            _ => slots.clone(),
        };
        rest = rest.difference(&equal);
        if !equal.is_empty() {
            add(equal, Next::Move(to.clone()));
        }
    }
    rest
}

/// Those of a demoted cluster's slots that have not lost the writes before a point of its own.
fn still_has(history: &View, slots: &SlotSet, point: &Point) -> SlotSet {
    let mut whole = SlotSet::new();
    for (owner, own) in history.owners() {
        follow_back(history, owner, own.intersection(slots), (point, 0), &mut |slots, next| {
            if matches!(next, Next::Read { .. } | Next::Move(_)) {
                whole = whole.union(&slots);
            }
        });
    }
    whole
}

/// Goes back through the tenures of these slots until one has the point.
fn follow_back(
    view: &View,
    owner: usize,
    slots: SlotSet,
    (point, time_ms): (&Point, i64),
    add: &mut impl FnMut(SlotSet, Next),
) {
    let within = |end: Option<&Handoff>| match end {
        None => read_on(view, owner, point, None),
        Some(end) => until_handoff(view, point, end),
    };
    // An archive or a view can be older than the position.
    let is_certain = view.is_complete() && view.shards[owner].time_ms > time_ms;
    let unrelated = if is_certain { Next::Copy(Gap::Unrelated) } else { Next::Wait };
    // The slots that are left, each with the handoff that ends the tenure in question.
    let mut open: Vec<(SlotSet, Option<&Handoff>)> = vec![(slots, None)];
    for start in view.shards[owner].ledger.handoffs.iter().rev() {
        let mut earlier = SlotSet::new();
        for (slots, end) in open.iter_mut().filter(|(slots, _)| slots.intersects(&start.slots)) {
            let part = slots.intersection(&start.slots);
            *slots = slots.difference(&part);
            match within(*end).filter(|_| point.offset >= start.to.offset) {
                Some(next) => add(part, next),
                // An earlier tenure of the same shard would take the point for one after its end.
                None if has_reached(view, point, &start.to) => add(part, unrelated.clone()),
                None => earlier = earlier.union(&part),
            }
        }
        open.push((earlier, Some(start)));
        open.retain(|(slots, _)| !slots.is_empty());
    }
    for (slots, end) in open {
        add(slots, within(end).unwrap_or(unrelated.clone()));
    }
}

/// Whether both points are in one shard's streams, and the first is not the earlier one.
fn has_reached(view: &View, point: &Point, other: &Point) -> bool {
    let has_both = |shard: &ShardView| shard.shares(&point.stream).and(shard.shares(&other.stream));
    point.offset >= other.offset
        && (point.stream == other.stream || view.shards.iter().find_map(has_both).is_some())
}

/// `None` if the point is not in this shard's history.
fn read_on(view: &View, index: usize, point: &Point, until: Option<u64>) -> Option<Next> {
    let shard = &view.shards[index];
    let offset = shard.shares(&point.stream)?;
    if point.offset <= offset {
        return Some(Next::Read { shard: index, until });
    }
    // Only the newest fork is known to be followed by a SELECT.
    let is_newest = shard.forks.first().is_some_and(|fork| fork.stream == point.stream);
    let resumes = is_newest.then(|| Point { stream: shard.end.stream.clone(), offset });
    let lost = Point { stream: point.stream.clone(), offset };
    Some(Next::Copy(Gap::Fork { lost, resumes }))
}

/// `None` if the point is not in the history that this handoff ends.
fn until_handoff(view: &View, point: &Point, end: &Handoff) -> Option<Next> {
    let is_mutant = Mutant::AppliesMovedDeletions.is_active();
    if point.stream == end.from.stream && point.offset >= end.from.offset && !is_mutant {
        return Some(Next::Move(end.to.clone()));
    }
    let mut shards = view.shards.iter().enumerate();
    let (index, shared) = shards.find_map(|(index, shard)| {
        shard.shares(&point.stream)?;
        Some((index, shard.shares(&end.from.stream)?))
    })?;
    let until = if is_mutant { view.shards[index].end.offset } else { end.from.offset };
    Some(match read_on(view, index, point, Some(until))? {
        // The last writes before the handoff are only at the new owner.
        _ if shared < end.from.offset => Next::Copy(Gap::Missing),
        Next::Read { .. } if point.offset >= until => Next::Move(end.to.clone()),
        next => next,
    })
}

#[cfg(test)]
mod tests {
    use holdfast_wire::ledger::{Ledger, Note};

    use super::*;

    fn at(stream: &str, offset: u64) -> Point {
        Point { stream: stream.to_owned(), offset }
    }

    /// The slots went from X to Y, back to X and to Y again. The view lacks X.
    fn next_without_x(point: Point, is_gone: bool) -> Next {
        let slots = SlotSet::full();
        let mut y = ShardView { slots, end: at("y", 900), time_ms: 1, ..ShardView::default() };
        let (x_to_y, y_to_x) = (("x", "y"), ("y", "x"));
        for ((from, to), offset) in [(x_to_y, 100), (y_to_x, 200), (x_to_y, 300)] {
            let (slots, from, to) = (SlotSet::full(), at(from, offset), at(to, offset));
            y.ledger.handoffs.push(Handoff { slots, from, to, time_ms: 0 });
        }
        let failure = (!is_gone).then(|| crate::error::Reason::SourceUnavailable.error("x"));
        let mut positions = Positions::default();
        positions.set(&y.slots, SourcePosition { point: Some(point), ..SourcePosition::default() });
        let view = View { shards: vec![y], failure, ..View::default() };
        plan(&view, &positions, &Identity::default()).remove(0).next
    }

    #[test]
    fn a_slot_that_came_back_to_a_missing_shard_does_not_cross_its_first_handoff_again() {
        assert_eq!(next_without_x(at("x", 250), false), Next::Wait);
        assert_eq!(next_without_x(at("x", 250), true), Next::Copy(Gap::Unrelated));
        assert_eq!(next_without_x(at("x", 100), true), Next::Move(at("y", 100)));
        assert_eq!(next_without_x(at("x", 300), true), Next::Move(at("y", 300)));
    }

    #[test]
    fn a_slot_that_came_back_is_not_read_across_its_absence_when_the_ledger_is_full() {
        let mut x = ShardView { end: at("x", 9000), time_ms: 1, ..ShardView::default() };
        for slot in 0..2000 {
            let (slots, offset) = (SlotSet::from_ranges(&[(slot, slot)]), 100 + u64::from(slot));
            let moved = |from, to| Handoff { slots: slots.clone(), from, to, time_ms: 0 };
            let handoffs =
                vec![moved(at("x", 50), at("y", 8000)), moved(at("y", 8500), at("x", offset))];
            let adds = Ledger { handoffs, ..Ledger::default() };
            x.ledger.apply(&Note { adds, ..Note::default() });
        }
        assert!(x.ledger.handoffs.len() < 1024 + 2, "the limit and one note");
        x.slots = SlotSet::full();
        let first = SlotSet::from_ranges(&[(0, 0)]);
        let next = |offset| {
            let (mut positions, point) = (Positions::default(), Some(at("x", offset)));
            positions.set(&first, SourcePosition { point, ..SourcePosition::default() });
            let view = View { shards: vec![x.clone()], ..View::default() };
            let legs = plan(&view, &positions, &Identity::default());
            legs.into_iter().find(|leg| leg.slots == first).unwrap().next
        };
        assert_eq!(next(10), Next::Copy(Gap::Unrelated));
        assert_eq!(next(2000), Next::Read { shard: 0, until: None });
    }
}
