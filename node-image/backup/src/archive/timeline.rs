//! What a standby must know of a chain besides its bytes: the shard's ledger and role at each
//! offset, and where some marks are. Pure.
//!
//! It begins with what the primary reports when the agent first connects, because a new shard's
//! chain can start after its handoff. All the rest is derived from the stream, so a reader of the
//! journal arrives at the same. Positions change many times a second, so only the last are kept.

use std::sync::Arc;

use holdfast_wire::ledger::{Ledger, Lineage, Note, Point, Positions, SourcePosition};
use holdfast_wire::log_mark::{LogMark, StreamMark};
use holdfast_wire::slot::SlotSet;
use holdfast_wire::standby::{first_term, parse_token};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::chain::RECENT_MARKS;

/// The least distance between two entries of the index. A reader scans the rest.
const INDEX_BYTES: u64 = 32 << 20;
/// A full index is thinned evenly, to about half.
const INDEX_MAX: usize = 1024;
const FORKS_MAX: usize = 64;

/// The cluster whose archive this is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Origin {
    pub(crate) cluster_id: String,
    pub(crate) is_standalone: bool,
    /// The chains have timelines from this time on.
    pub(crate) since_ms: i64,
}

/// Where a mark ends.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Stamp {
    pub(crate) offset: u64,
    pub(crate) time_ms: i64,
    /// The shard was a standby, and had its source's writes up to this time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) complete_ms: Option<i64>,
}

impl Stamp {
    pub(crate) fn of(offset: u64, mark: &LogMark, positions: &Positions) -> Self {
        let own = positions.iter().filter(|(slots, _)| slots.intersects(&mark.slots));
        Self { offset, time_ms: mark.time_ms, complete_ms: own.map(|(_, one)| one.time_ms).min() }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Role {
    /// The term of a standby. A stream names only tokens, so it is empty if it is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    term: Option<String>,
    /// The token in the marks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) token: Option<String>,
    /// The cluster in which its slots have positions.
    #[serde(skip_serializing_if = "Option::is_none")]
    follows: Option<String>,
}

impl Role {
    pub(crate) fn term(&self, cluster_id: &str) -> Option<String> {
        self.term.clone().map(|term| if term.is_empty() { first_term(cluster_id) } else { term })
    }

    /// Positions that say no more than whom these slots follow, and how far at least.
    pub(crate) fn positions(&self, slots: &SlotSet, complete_ms: Option<i64>) -> Positions {
        let (mut positions, time_ms) = (Positions::default(), complete_ms.unwrap_or(0));
        if let Some(cluster) = self.follows.clone() {
            positions.set(slots, SourcePosition { cluster, time_ms, ..SourcePosition::default() });
        }
        positions
    }
}

/// A note without its positions, and the role from `offset` on.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Event {
    offset: u64,
    note: Note,
    role: Role,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Timeline {
    /// They are most of a catalog, of which the agent clones and compares several for each upload.
    #[serde(serialize_with = "write_events", deserialize_with = "read_events")]
    events: Vec<Arc<Event>>,
    /// The earlier streams, newest first. A chain may leave one before the point at which it forks.
    forks: Vec<Point>,
    /// At the end of the chain, with only their clusters and times.
    positions: Positions,
    index: Vec<Stamp>,
    recent: Vec<Stamp>,
}

fn write_events<S: Serializer>(events: &[Arc<Event>], to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(events.iter().map(Arc::as_ref))
}

fn read_events<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Arc<Event>>, D::Error> {
    Ok(Vec::deserialize(from)?.into_iter().map(Arc::<Event>::new).collect())
}

/// The note that a request of the stream carries. A node drops its ledger for an invalid one.
pub(crate) fn note_in(args: &[&[u8]]) -> Option<Note> {
    let invalid = |_| Note { forgets: SlotSet::full(), ..Note::default() };
    Some(serde_json::from_slice(Note::json_in(args)?).unwrap_or_else(invalid))
}

/// Applies a note to positions that have only a cluster and a time.
pub(crate) fn move_positions(positions: &mut Positions, note: &Note) {
    positions.remove(&note.forgets.union(&note.opens));
    for (slots, one) in note.adds.positions.iter() {
        let (cluster, time_ms) = (one.cluster.clone(), one.time_ms);
        positions.set(slots, SourcePosition { cluster, time_ms, ..SourcePosition::default() });
    }
}

impl Timeline {
    /// True for a chain that release 0.2.0 has stored.
    pub(crate) fn is_empty(&self) -> bool {
        self.events.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.events.len()
    }

    /// The report may be of a later offset. The notes in between then change nothing for good.
    pub(crate) fn starting_at(offset: u64, lineage: &Lineage) -> Self {
        // The end of a demotion leaves no note, so its term counts only while the marks have it.
        let is_lasting =
            |term: &String| parse_token(term).is_none() || !lineage.ledger.positions.is_empty();
        let role = Role { term: lineage.term.clone().filter(is_lasting), ..Role::default() };
        let events = vec![Arc::new(Event { offset, role, ..Event::default() })];
        let mut timeline = Self { events, forks: lineage.forks.clone(), ..Self::default() };
        timeline.add_note(offset, &Note { adds: lineage.ledger.clone(), ..Note::default() });
        timeline
    }

    fn push(&mut self, offset: u64, note: Note, role: Role) {
        if note != Note::default() || self.events.last().is_some_and(|last| last.role != role) {
            self.events.push(Arc::new(Event { offset, note, role }));
        }
    }

    pub(super) fn add_note(&mut self, offset: u64, note: &Note) {
        let Some(mut role) = self.events.last().map(|last| last.role.clone()) else { return };
        move_positions(&mut self.positions, note);
        role.follows = self.positions.iter().map(|(_, one)| &one.cluster).max().cloned();
        if role.follows.is_some() {
            role.term.get_or_insert_default();
        } else if !note.opens.is_empty() || !note.adds.ended_term.is_empty() {
            role = Role::default();
        }
        let (handoffs, promotions) = (note.adds.handoffs.clone(), note.adds.promotions.clone());
        let adds = Ledger { handoffs, promotions, ..Ledger::default() };
        self.push(offset, Note { forgets: note.forgets.clone(), adds, ..Note::default() }, role);
    }

    pub(super) fn add_mark(&mut self, offset: u64, written: &StreamMark) {
        let Some(mut role) = self.events.last().map(|last| last.role.clone()) else { return };
        if written.token.is_some() || role.token.is_some() && role.follows.is_none() {
            role.term.clone_from(&written.token);
        }
        role.token.clone_from(&written.token);
        self.push(offset, Note::default(), role);
        let stamp = Stamp::of(offset, &written.mark, &self.positions);
        let beyond = |entry: &Stamp| offset.saturating_sub(entry.offset);
        // The spacing grows with the chain, for old and new entries alike.
        let spacing = INDEX_BYTES.max(self.index.first().map_or(0, beyond) / INDEX_MAX as u64);
        if self.index.last().is_none_or(|last| beyond(last) >= spacing) {
            if self.index.len() >= INDEX_MAX {
                let mut next = 0;
                self.index.retain(|entry| {
                    let is_kept = entry.offset >= next;
                    if is_kept {
                        next = entry.offset.saturating_add(spacing.saturating_mul(2));
                    }
                    is_kept
                });
            }
            self.index.push(stamp);
        }
        self.recent.push(stamp);
        self.recent.drain(..self.recent.len().saturating_sub(RECENT_MARKS));
    }

    /// Forgets what follows this point, at which the shard had these slots.
    pub(super) fn fork(&mut self, at: Point, slots: &SlotSet) {
        self.events.retain(|event| event.offset <= at.offset);
        self.index.retain(|stamp| stamp.offset <= at.offset);
        self.recent.retain(|stamp| stamp.offset <= at.offset);
        let Some(event) = self.events.last() else { return *self = Self::default() };
        let complete_ms = self.recent.last().and_then(|last| last.complete_ms);
        self.positions = event.role.positions(slots, complete_ms);
        self.forks.insert(0, at);
        self.forks.truncate(FORKS_MAX);
    }

    /// Adds the streams that came after its newest fork, and that the agent has never read.
    pub(super) fn add_skipped(&mut self, forks: &[Point]) {
        let newest = self.forks.first().map(|fork| &fork.stream);
        let count = forks.iter().position(|fork| Some(&fork.stream) == newest).unwrap_or(0);
        self.forks.splice(..0, forks[..count].iter().cloned());
        self.forks.truncate(FORKS_MAX);
    }

    /// Merges what precedes this offset.
    pub(super) fn trim(&mut self, offset: u64) {
        let count = self.events.partition_point(|event| event.offset <= offset);
        if let Some((adds, role)) = self.at(offset).filter(|_| count > 1) {
            let note = Note { adds, ..Note::default() };
            self.events.splice(..count, [Arc::new(Event { offset, note, role })]);
        }
        let count = self.index.partition_point(|stamp| stamp.offset <= offset);
        self.index.drain(..count.saturating_sub(1));
    }

    /// The ledger without positions, and the role. `None` before the timeline begins.
    pub(crate) fn at(&self, offset: u64) -> Option<(Ledger, Role)> {
        let mut ledger = Ledger::default();
        let events = self.events.iter().take_while(|event| event.offset <= offset);
        let last = events.inspect(|event| ledger.apply(&event.note)).last()?;
        Some((ledger, last.role.clone()))
    }

    /// Each earlier stream with the offset up to which the newest has its history.
    pub(crate) fn forks(&self) -> Vec<Point> {
        let shared = self.forks.iter().scan(u64::MAX, |least, fork| {
            *least = fork.offset.min(*least);
            Some(Point { stream: fork.stream.clone(), offset: *least })
        });
        shared.collect()
    }

    /// The marks whose offsets are known, in any order.
    pub(crate) fn stamps(&self) -> impl Iterator<Item = Stamp> {
        self.index.iter().chain(&self.recent).copied()
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::ledger::{Handoff, Promotion};

    use super::*;

    fn mark(time_ms: i64, token: Option<&str>) -> StreamMark {
        let mark = LogMark { time_ms, slots: SlotSet::full(), ..LogMark::default() };
        let mut written = StreamMark::new(mark, false);
        written.token = token.map(str::to_owned);
        written
    }

    fn position(time_ms: i64) -> Note {
        let (mut note, cluster) = (Note::default(), "other".to_owned());
        let position = SourcePosition { cluster, time_ms, ..SourcePosition::default() };
        note.adds.positions.set(&SlotSet::full(), position);
        note
    }

    #[test]
    fn positions_add_no_events_and_a_fork_takes_a_promotion_back() {
        let mut timeline = Timeline::starting_at(0, &Lineage::default());
        timeline.add_mark(10, &mark(1, Some("own.1")));
        for step in 2..100 {
            timeline.add_note(step * 10, &position(step as i64));
            timeline.add_mark(step * 10 + 5, &mark(1000 + step as i64, None));
        }
        assert_eq!(timeline.len(), 4);
        let mut promotion = Note { opens: SlotSet::full(), ..Note::default() };
        promotion.adds.promotions.set(&SlotSet::full(), Promotion::default());
        timeline.add_note(1000, &promotion);
        let at = |timeline: &Timeline, offset| {
            let (ledger, role) = timeline.at(offset).unwrap();
            (ledger.promotions.is_empty(), role.term("own"), role.token)
        };
        let term = Some("own.1".to_owned());
        assert_eq!(at(&timeline, 10), (true, term.clone(), term.clone()));
        assert_eq!(at(&timeline, 1000), (false, None, None));

        timeline.fork(Point { stream: "a".to_owned(), offset: 987 }, &SlotSet::full());
        timeline.add_mark(990, &mark(2000, None));
        assert_eq!(at(&timeline, 1000), (true, term, None));
        assert_eq!(timeline.stamps().last().unwrap().complete_ms, Some(98));
    }

    #[test]
    fn the_index_stays_bounded_and_even() {
        let mut timeline = Timeline::starting_at(0, &Lineage::default());
        (1..20_000).for_each(|step| timeline.add_mark(step * INDEX_BYTES, &mark(1, None)));
        let widest = timeline.index.windows(2).map(|two| two[1].offset - two[0].offset).max();
        assert!(timeline.index.len() <= INDEX_MAX && widest <= Some(100 * INDEX_BYTES));
    }

    #[test]
    fn a_trim_keeps_the_ledger() {
        let mut timeline = Timeline::starting_at(0, &Lineage::default());
        for step in 1..1000 {
            let mut note = Note::default();
            let slots = SlotSet::from_ranges(&[(step, step)]);
            note.adds.handoffs.push(Handoff { slots, ..Handoff::default() });
            timeline.add_note(u64::from(step) * INDEX_BYTES, &note);
            timeline.add_mark(u64::from(step) * INDEX_BYTES, &mark(step.into(), None));
        }
        let (before, offset) = (timeline.clone(), 990 * INDEX_BYTES);
        timeline.trim(offset);
        assert_eq!((timeline.len(), timeline.at(offset - 1)), (10, None));
        assert!([offset, u64::MAX].iter().all(|at| timeline.at(*at) == before.at(*at)));
    }
}
