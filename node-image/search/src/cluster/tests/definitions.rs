//! Checks that the commands on one index name have an order in which each reply is right.

use std::collections::BTreeSet;
use std::ops::Range;

/// The commands that have made an index, each of which added a field with its number. Empty if
/// there is no index.
pub(super) type Definition = BTreeSet<u64>;

/// What a reply says has happened.
#[derive(Debug, Clone)]
pub(super) enum Effect {
    Created(u64),
    Altered(u64),
    Dropped,
    Existed,
    Was(Definition),
}

#[derive(Debug, Clone)]
pub(super) struct Event {
    pub(super) effect: Effect,
    pub(super) time_ms: Range<i64>,
    /// It may have happened at any time after its start, or never.
    pub(super) is_in_doubt: bool,
}

impl Effect {
    fn apply(&self, before: &Definition) -> Option<Definition> {
        let with = |number: &u64| before.iter().chain([number]).copied().collect();
        match self {
            Self::Created(number) => before.is_empty().then(|| with(number)),
            Self::Altered(number) => (!before.is_empty()).then(|| with(number)),
            Self::Dropped => (!before.is_empty()).then(Definition::new),
            Self::Existed => (!before.is_empty()).then(|| before.clone()),
            Self::Was(seen) => (seen == before).then(|| before.clone()),
        }
    }
}

pub(super) fn is_linearizable(initial: &Definition, events: &[Event]) -> bool {
    let mut open = vec![(0_u64, initial.clone())];
    let mut seen = BTreeSet::new();
    while let Some((done, state)) = open.pop() {
        let left = || events.iter().zip(0..).filter(|(_, at)| done >> at & 1 == 0);
        let ends = left().filter(|(it, _)| !it.is_in_doubt).map(|(it, _)| it.time_ms.end);
        let Some(first_end_ms) = ends.min() else { return true };
        for (event, at) in left().filter(|(it, _)| it.time_ms.start <= first_end_ms) {
            let next = event.effect.apply(&state).map(|state| (done | 1 << at, state));
            open.extend(next.filter(|next| seen.insert(next.clone())));
        }
    }
    false
}

#[test]
fn two_winners_a_lost_index_and_a_resurrected_one_are_not_linearizable() {
    use Effect::{Created, Dropped, Existed, Was};
    let accepts = |events: &[(Effect, Range<i64>)]| {
        let event = |(effect, time_ms)| Event { effect, time_ms, is_in_doubt: false };
        is_linearizable(&Definition::new(), &events.iter().cloned().map(event).collect::<Vec<_>>())
    };
    assert!(accepts(&[(Existed, 0..5), (Created(2), 1..6), (Was([2].into()), 7..8)]));
    assert!(!accepts(&[(Created(1), 0..5), (Created(2), 1..6)]));
    assert!(!accepts(&[(Created(1), 0..1), (Was([].into()), 2..3)]));
    assert!(!accepts(&[(Created(1), 0..1), (Dropped, 2..3), (Existed, 4..5)]));
}
