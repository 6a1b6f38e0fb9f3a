//! The effect log: every change to the data, in order, as the commands that a replica must run.
//!
//! Replicas, the append-only file, slot migrations and the backlog all read this log, and nothing
//! is propagated in any other way. It is a stream of RESP requests, addressed by the byte offset
//! since the replication id began. The newest part is kept in a ring buffer:
//!
//! ```text
//!   offset   start() ............ turn_start ........ end()
//!            | backlog            | this loop turn    |
//! ```
//!
//! Readers visit the log once per event loop turn. [`EffectLog::turn`] lists the turn's entries,
//! and [`EffectLog::copy`] returns any range that is still present. Then the turn is closed and the
//! ring is trimmed. The ring is allocated up front, so the node does not grow later. Only a turn
//! that writes more than its size enlarges it, temporarily.
//!
//! [`EffectLog::released`] is the offset up to which dependent replies may be sent.

use std::collections::VecDeque;
use std::ops::Range;

use holdfast_wire::resp::request::{encode_into, encoded_len};
use holdfast_wire::slot::Slot;

/// What an entry of the log is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EntryKind {
    /// A change.
    Effect,
    /// `SELECT`, put in by the log when the database changes.
    Select,
    /// `MULTI` or `EXEC`, put in by the log around the effects of one unit.
    Bracket,
    /// An entry that changes no data: PING, REPLCONF or a published message.
    Filler,
}

/// One entry of this turn.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Mark {
    /// What it is.
    pub kind: EntryKind,
    /// Its database.
    pub db: usize,
    /// Its slot, in cluster mode, when it has keys.
    pub slot: Option<Slot>,
    /// Its range of offsets.
    pub range: Range<u64>,
}

/// One change on its way into the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Effect {
    /// Its database.
    pub db: usize,
    /// Its slot, in cluster mode.
    pub slot: Option<Slot>,
    /// False for a published message, which the AOF omits.
    pub changes: bool,
    /// It is independent of the other effects (see [`Unit::push_loose`]).
    loose: bool,
    /// The request, encoded.
    pub bytes: Range<usize>,
}

/// A position in a [`Unit`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct UnitMark {
    effects: usize,
    /// All effects before it are loose.
    loose: bool,
}

/// The effects of one unit of work: a command, or all commands of a transaction.
#[derive(Debug, Default)]
pub struct Unit {
    effects: Vec<Effect>,
    bytes: Vec<u8>,
    loose: bool,
    is_void: bool,
    /// Some changes were left out, so the effects do not lead to the current values.
    is_partial: bool,
    pub(crate) growth: Growth,
}

/// What `engine/dispatch/large_unit.rs` remembers about a script or a transaction.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Growth {
    /// The size of the data and the unit at which the memory is checked next.
    pub(crate) check_at: Option<usize>,
    /// The size of the unit after its last compaction.
    pub(crate) compacted_bytes: usize,
    /// The size of the data when the indexes last followed it.
    pub(crate) indexed_at: Option<usize>,
    /// The most that indexes may still take for the hashes that it has written.
    pub(crate) index_bytes_max: usize,
    /// More writes would exceed the memory limit.
    pub(crate) is_at_limit: bool,
}

impl Unit {
    /// Adds an effect that is independent of the others, such as the deletion of an expired key. A
    /// unit with only such effects needs no transaction.
    pub(crate) fn push_loose<A: AsRef<[u8]>>(&mut self, db: usize, slot: Option<Slot>, args: &[A]) {
        let loose = self.loose || self.is_empty();
        self.push(db, slot, args);
        self.loose = loose;
        if let Some(effect) = self.effects.last_mut() {
            effect.loose = true;
        }
    }

    /// Adds an effect.
    pub(crate) fn push<A: AsRef<[u8]>>(&mut self, db: usize, slot: Option<Slot>, args: &[A]) {
        self.loose = false;
        self.add(db, slot, true, args);
    }

    /// Adds a published message: replicas run it, but it changes nothing.
    pub(crate) fn push_message<A: AsRef<[u8]>>(&mut self, db: usize, args: &[A]) {
        self.add(db, None, false, args);
    }

    fn add<A: AsRef<[u8]>>(&mut self, db: usize, slot: Option<Slot>, changes: bool, args: &[A]) {
        let start = self.bytes.len();
        // In one step: a large request would be copied at each doubling.
        self.bytes.reserve(encoded_len(args));
        encode_into(&mut self.bytes, args);
        let bytes = start..self.bytes.len();
        self.effects.push(Effect { db, slot, changes, loose: false, bytes });
    }

    /// Reserves space for this many bytes of effects, if memory allows.
    pub(crate) fn reserve(&mut self, bytes: usize) {
        let _ = self.bytes.try_reserve(bytes);
    }

    /// The spare capacity left by a large write.
    pub(crate) fn spare_bytes(&self) -> usize {
        self.bytes.capacity() - self.bytes.len()
    }

    /// Frees the spare capacity left by a large write, which `maxmemory` does not count.
    pub(crate) fn trim(&mut self) {
        const KEPT_BYTES: usize = 64 * 1024;
        self.bytes.shrink_to(KEPT_BYTES);
        self.effects.shrink_to(KEPT_BYTES / size_of::<Effect>());
    }

    /// The current position, for [`Unit::forget_since`].
    pub(crate) fn mark(&self) -> UnitMark {
        UnitMark { effects: self.effects.len(), loose: self.loose }
    }

    /// Drops the effects added since the mark, except loose ones. Even if a script disables
    /// replication, an expired key must be deleted on replicas too.
    pub(crate) fn forget_since(&mut self, mark: UnitMark) {
        let Some(first) = self.effects.get(mark.effects) else { return };
        let begin = first.bytes.start;
        self.is_partial = true;
        let since = self.bytes.split_off(begin);
        self.loose = mark.loose || mark.effects == 0;
        for mut effect in self.effects.split_off(mark.effects) {
            if effect.loose {
                let bytes = effect.bytes.start - begin..effect.bytes.end - begin;
                effect.bytes.start = self.bytes.len();
                self.bytes.extend_from_slice(since.get(bytes).unwrap_or_default());
                effect.bytes.end = self.bytes.len();
                self.effects.push(effect);
            }
        }
        self.loose &= !self.effects.is_empty();
    }

    /// Prepares for the next unit of work.
    pub(crate) fn reset(&mut self) {
        (self.is_partial, self.growth) = (false, Growth::default());
    }

    /// Whether the effects describe all changes of the unit.
    pub(crate) fn is_complete(&self) -> bool {
        !self.is_partial
    }

    /// The memory that the effects use.
    pub(crate) fn used_bytes(&self) -> usize {
        self.bytes.len() + size_of_val(self.effects.as_slice())
    }

    /// The effects with their encoded requests.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = (&Effect, &[u8])> {
        let request = |effect: &Effect| self.bytes.get(effect.bytes.clone()).unwrap_or_default();
        self.effects.iter().map(move |effect| (effect, request(effect)))
    }

    /// Keeps the effects whose index is accepted. Returns the encoded size of the others. No
    /// [`UnitMark`] stays valid.
    pub(crate) fn retain(&mut self, keeps: impl Fn(usize) -> bool) -> usize {
        let (mut indexes, mut end, before) = (0.., 0, self.bytes.len());
        self.effects.retain(|_| indexes.next().is_some_and(&keeps));
        for effect in &mut self.effects {
            self.bytes.copy_within(effect.bytes.clone(), end);
            effect.bytes = end..end + effect.bytes.len();
            end = effect.bytes.end;
        }
        self.bytes.truncate(end);
        before - end
    }

    /// Keeps the whole unit out of the log, including effects added later.
    pub(crate) fn make_void(&mut self) {
        self.is_void = true;
    }

    /// True when nothing has changed.
    pub(crate) fn is_empty(&self) -> bool {
        self.effects.is_empty()
    }

    /// Number of effects.
    pub(crate) fn len(&self) -> usize {
        self.effects.len()
    }
}

/// The log.
#[derive(Debug)]
pub struct EffectLog {
    ring: VecDeque<u8>,
    end: u64,
    backlog_bytes_max: usize,
    selected_db: Option<usize>,
    turn: Vec<Mark>,
    released: u64,
    holds_replies: bool,
}

/// The ring's capacity: the backlog, plus what a turn adds before the oldest bytes are trimmed.
fn room(backlog_bytes_max: usize) -> usize {
    backlog_bytes_max.saturating_add(backlog_bytes_max / 16).saturating_add(16 * 1024)
}

impl EffectLog {
    /// An empty log that keeps this many bytes.
    pub(crate) fn new(backlog_bytes_max: usize) -> Self {
        let mut log = EffectLog {
            ring: VecDeque::new(),
            end: 0,
            backlog_bytes_max,
            selected_db: None,
            turn: Vec::new(),
            released: 0,
            holds_replies: false,
        };
        log.take_room();
        log
    }

    /// Allocates the whole ring now, if possible. If the configured size exceeds the available
    /// memory, the ring grows on demand instead.
    fn take_room(&mut self) {
        let missing = self.room_bytes().saturating_sub(self.ring.len());
        let _ = self.ring.try_reserve_exact(missing);
    }

    /// The offset after the last entry.
    pub(crate) fn end(&self) -> u64 {
        self.end
    }

    /// Offset of the oldest byte that is still here.
    pub(crate) fn start(&self) -> u64 {
        self.end - self.ring.len() as u64
    }

    /// The number of bytes retained.
    pub(crate) fn len(&self) -> usize {
        self.ring.len()
    }

    /// True if no bytes are retained.
    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.ring.is_empty()
    }

    /// How many bytes are kept for replicas that reconnect.
    pub(crate) fn backlog_bytes_max(&self) -> usize {
        self.backlog_bytes_max
    }

    /// The ring's heap size, unless a single turn writes more than that.
    pub(crate) fn room_bytes(&self) -> usize {
        room(self.backlog_bytes_max)
    }

    /// Capacity allocated beyond that.
    pub(crate) fn surplus_bytes(&self) -> usize {
        self.ring.capacity().saturating_sub(self.room_bytes())
    }

    /// Frees the extra capacity left by a large turn. Called a few times a second.
    pub(crate) fn trim(&mut self) {
        let room = self.room_bytes();
        if self.ring.capacity() > room && self.ring.len() <= room {
            self.ring.shrink_to(room);
        }
    }

    /// Changes how many bytes are kept; takes effect when the turn ends.
    pub(crate) fn set_backlog_bytes_max(&mut self, bytes: usize) {
        self.backlog_bytes_max = bytes;
        self.take_room();
    }

    /// Entries of this turn, in order.
    pub(crate) fn turn(&self) -> &[Mark] {
        &self.turn
    }

    /// Appends the effects of one unit, wrapped in MULTI and EXEC when there are several.
    pub(crate) fn append_unit(&mut self, unit: &mut Unit) {
        if unit.is_void {
            *unit = Unit::default();
            return;
        }
        let several = unit.effects.len() > 1 && !unit.loose;
        let first_db = unit.effects.first().map_or(0, |effect| effect.db);
        if several {
            self.reserve(unit);
            self.append(EntryKind::Bracket, first_db, None, b"*1\r\n$5\r\nMULTI\r\n");
        }
        for effect in &unit.effects {
            self.select(effect.db);
            let bytes = unit.bytes.get(effect.bytes.clone()).unwrap_or_default();
            let kind = if effect.changes { EntryKind::Effect } else { EntryKind::Filler };
            self.append(kind, effect.db, effect.slot, bytes);
        }
        if several {
            self.append(EntryKind::Bracket, first_db, None, b"*1\r\n$4\r\nEXEC\r\n");
        }
        if several && unit.bytes.len() > self.room_bytes() {
            // The readers of the log are about to need as much.
            *unit = Unit::default();
        }
        unit.effects.clear();
        unit.bytes.clear();
        unit.loose = false;
    }

    /// Grows in one step for a unit that is larger than the ring: each doubling would be a copy.
    fn reserve(&mut self, unit: &Unit) {
        // MULTI, EXEC and some SELECTs.
        const FRAMING_BYTES: usize = 1024;
        if unit.bytes.len() > self.ring.capacity().max(self.room_bytes()) {
            self.make_room(unit.bytes.len());
            self.ring.reserve(unit.bytes.len() + FRAMING_BYTES);
        }
        self.turn.reserve(unit.effects.len() + 3);
    }

    /// Appends bytes of the primary's stream as they came, so that offsets stay the same all along
    /// a chain of replicas.
    pub(crate) fn append_raw(
        &mut self,
        kind: EntryKind,
        db: usize,
        slot: Option<Slot>,
        bytes: &[u8],
    ) {
        self.selected_db = None;
        self.append(kind, db, slot, bytes);
    }

    /// Advances the offset past bytes that no reader needs, and discards everything before them.
    pub(crate) fn pass(&mut self, bytes: usize) {
        if !self.ring.is_empty() || !self.turn.is_empty() {
            self.ring.clear();
            self.turn.clear();
        }
        self.end += bytes as u64;
        self.selected_db = None;
    }

    fn select(&mut self, db: usize) {
        if self.selected_db != Some(db) {
            let mut bytes = Vec::with_capacity(32);
            encode_into(&mut bytes, &["SELECT", &db.to_string()]);
            self.append(EntryKind::Select, db, None, &bytes);
            self.selected_db = Some(db);
        }
    }

    fn append(&mut self, kind: EntryKind, db: usize, slot: Option<Slot>, bytes: &[u8]) {
        let start = self.end;
        self.make_room(bytes.len());
        self.ring.extend(bytes);
        self.end += bytes.len() as u64;
        self.turn.push(Mark { kind, db, slot, range: start..self.end });
    }

    /// Drops bytes from before this turn so that the ring grows only if it must.
    fn make_room(&mut self, bytes: usize) {
        let room = self.ring.capacity().max(self.room_bytes());
        let missing = (self.ring.len() + bytes).saturating_sub(room);
        if missing > 0 {
            let turn_start = self.turn.first().map_or(self.end, |mark| mark.range.start);
            let older = (turn_start.max(self.start()) - self.start()) as usize;
            self.ring.drain(..older.min(missing));
        }
    }

    /// The database that a reader has selected at the end of the log. 0 if the next effect will be
    /// preceded by a SELECT.
    pub(crate) fn selected_db(&self) -> usize {
        self.selected_db.unwrap_or(0)
    }

    /// Makes the next effect be preceded by a SELECT, for a reader that begins there.
    pub(crate) fn forget_selected_db(&mut self) {
        self.selected_db = None;
    }

    /// Copies a part of the log to the end of `out`; false when it is no longer (or not yet) here.
    pub(crate) fn copy(&self, range: Range<u64>, out: &mut Vec<u8>) -> bool {
        let Some([older, newer]) = self.slices(range) else { return false };
        out.reserve(older.len() + newer.len());
        out.extend_from_slice(older);
        out.extend_from_slice(newer);
        true
    }

    /// A part of the log in place. It has two halves where the ring wraps around.
    pub(crate) fn slices(&self, range: Range<u64>) -> Option<[&[u8]; 2]> {
        let from = range.start.checked_sub(self.start())? as usize;
        let to = range.end.checked_sub(self.start()).filter(|to| *to >= from as u64)? as usize;
        let (older, newer) = self.ring.as_slices();
        let split = older.len();
        let behind = from.saturating_sub(split)..to.saturating_sub(split);
        Some([older.get(from.min(split)..to.min(split))?, newer.get(behind)?])
    }

    /// Closes the turn once readers have seen it. Only the event loop calls this.
    pub(crate) fn end_turn(&mut self) {
        self.turn.clear();
        let surplus = self.ring.len().saturating_sub(self.backlog_bytes_max);
        self.ring.drain(..surplus);
    }

    /// Discards all bytes and continues from `offset`, as a replica does after a full sync.
    pub(crate) fn restart_at(&mut self, offset: u64) {
        self.ring.clear();
        self.turn.clear();
        self.end = offset;
        self.released = offset;
        self.selected_db = None;
    }

    /// Restores a part of the log from a file. If it leaves a gap, earlier bytes are discarded.
    pub(crate) fn restore(&mut self, begin: u64, bytes: &[u8]) {
        if self.end != begin {
            self.restart_at(begin);
        }
        self.make_room(bytes.len());
        self.ring.extend(bytes);
        self.end += bytes.len() as u64;
        self.released = self.end;
        self.end_turn();
    }

    /// True while replies wait for [`EffectLog::release`] (an append-only file is open).
    pub(crate) fn holds_replies(&self) -> bool {
        self.holds_replies
    }

    /// Turns the holding of replies on or off. Off releases all of them.
    pub(crate) fn hold_replies(&mut self, on: bool) {
        self.holds_replies = on;
    }

    /// Replies that depend on offsets up to this one may be sent.
    pub(crate) fn released(&self) -> u64 {
        if self.holds_replies { self.released } else { u64::MAX }
    }

    /// The log is safe up to `offset`.
    pub(crate) fn release(&mut self, offset: u64) {
        self.released = self.released.max(offset);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(log: &EffectLog) -> String {
        let mut out = Vec::new();
        assert!(log.copy(log.start()..log.end(), &mut out));
        String::from_utf8(out).unwrap()
    }

    /// CONFIG SET repl-backlog-size with the largest number must not abort the process.
    #[test]
    fn a_request_for_more_room_than_there_is_ends_nothing() {
        let mut log = EffectLog::new(1024);
        log.set_backlog_bytes_max(i64::MAX as usize);
        let mut unit = Unit::default();
        unit.push(0, None, &["DEL", "a"]);
        for _ in 0..1000 {
            unit.push(0, None, &["DEL", "a"]);
            log.append_unit(&mut unit);
            log.end_turn();
        }
        assert!(log.end() > 20_000 && log.start() == 0, "it grows towards it");
        EffectLog::new(usize::MAX).trim();
    }

    #[test]
    fn a_single_effect_stands_alone_behind_its_database() {
        let mut log = EffectLog::new(1024);
        let mut unit = Unit::default();
        unit.push(0, None, &["DEL", "a"]);
        log.append_unit(&mut unit);
        unit.push(0, None, &["DEL", "b"]);
        log.append_unit(&mut unit);
        assert_eq!(
            text(&log),
            "*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n*2\r\n$3\r\nDEL\r\n$1\r\na\r\n\
             *2\r\n$3\r\nDEL\r\n$1\r\nb\r\n"
        );
        assert_eq!(log.turn().len(), 3);
    }

    #[test]
    fn several_effects_of_one_unit_are_a_transaction() {
        use super::EntryKind::*;
        let mut log = EffectLog::new(1024);
        let mut unit = Unit::default();
        unit.push(2, None, &["DEL", "a"]);
        unit.push(2, None, &["DEL", "b"]);
        log.append_unit(&mut unit);
        let kinds: Vec<_> = log.turn().iter().map(|mark| mark.kind).collect();
        assert_eq!(kinds, [Bracket, Select, Effect, Effect, Bracket]);
    }

    #[test]
    fn what_ends_by_itself_makes_no_transaction_but_joins_one() {
        use super::EntryKind::*;
        let mut log = EffectLog::new(1024);
        let mut unit = Unit::default();
        unit.push_loose(2, None, &["DEL", "a"]);
        unit.push_loose(2, None, &["DEL", "b"]);
        log.append_unit(&mut unit);
        unit.push_loose(2, None, &["DEL", "c"]);
        unit.push(2, None, &["SET", "c", "d"]);
        log.append_unit(&mut unit);
        let kinds: Vec<_> = log.turn().iter().map(|mark| mark.kind).collect();
        assert_eq!(kinds, [Select, Effect, Effect, Bracket, Effect, Effect, Bracket]);
    }

    /// A script that disables replication must not hide a key's expiry from replicas.
    #[test]
    fn what_ends_by_itself_is_not_forgotten_with_the_changes_beside_it() {
        let mut log = EffectLog::new(1024);
        let mut unit = Unit::default();
        unit.push_loose(2, None, &["DEL", "first"]);
        let mark = unit.mark();
        unit.forget_since(mark);
        unit.push(2, None, &["SET", "a", "forgotten"]);
        unit.push_loose(2, None, &["DEL", "second"]);
        unit.push(2, None, &["SET", "b", "forgotten"]);
        unit.push_loose(2, None, &["DEL", "third"]);
        unit.forget_since(mark);
        assert_eq!(unit.len(), 3);
        log.append_unit(&mut unit);
        let wanted = ["first", "second", "third"]
            .map(|key| format!("*2\r\n$3\r\nDEL\r\n${}\r\n{key}\r\n", key.len()));
        assert_eq!(text(&log), format!("*2\r\n$6\r\nSELECT\r\n$1\r\n2\r\n{}", wanted.concat()));
        let mark = unit.mark();
        unit.push(2, None, &["SET", "a", "forgotten"]);
        unit.forget_since(mark);
        assert!(unit.is_empty());
    }

    #[test]
    fn the_ring_keeps_what_this_turn_wrote_and_then_only_its_size() {
        let mut log = EffectLog::new(8);
        log.append_raw(EntryKind::Filler, 0, None, b"0123456789abcdef");
        assert_eq!(log.start(), 0);
        log.end_turn();
        assert_eq!((log.start(), log.end()), (8, 16));
        let mut out = Vec::new();
        assert!(log.copy(9..12, &mut out));
        assert_eq!(out, b"9ab");
        assert!(!log.copy(7..12, &mut out));
        assert!(!log.copy(12..17, &mut out));
    }

    #[test]
    fn the_ring_takes_its_room_at_once_and_grows_only_by_a_turn_that_needs_more() {
        let mut log = EffectLog::new(1000);
        assert_eq!(log.surplus_bytes(), 0);
        for _ in 0..100 {
            log.append_raw(EntryKind::Filler, 0, None, &[7; 9_000]);
            log.end_turn();
            log.append_raw(EntryKind::Filler, 0, None, &[7; 5_000]);
            log.append_raw(EntryKind::Filler, 0, None, &[8; 5_000]);
            let mut out = Vec::new();
            assert!(log.copy(log.end() - 10_000..log.end(), &mut out), "the whole turn is there");
            log.end_turn();
            assert_eq!((log.len(), log.surplus_bytes()), (1000, 0));
        }
        log.append_raw(EntryKind::Filler, 0, None, &vec![7; 1_000_000]);
        assert!(log.surplus_bytes() > 900_000);
        log.end_turn();
        log.trim();
        assert_eq!(log.surplus_bytes(), 0);
    }

    #[test]
    fn a_copy_over_the_rings_seam_is_whole() {
        let mut log = EffectLog::new(10);
        let mut all = Vec::new();
        for round in 0..50_u8 {
            let bytes = [round; 7];
            all.extend_from_slice(&bytes);
            log.append_raw(EntryKind::Filler, 0, None, &bytes);
            log.end_turn();
            let mut out = Vec::new();
            assert!(log.copy(log.start()..log.end(), &mut out));
            assert!(all.ends_with(&out));
            assert_eq!(out.len(), all.len().min(10));
        }
    }

    #[test]
    fn what_nobody_reads_only_moves_the_end() {
        let mut log = EffectLog::new(1024);
        let mut unit = Unit::default();
        unit.push(0, None, &["DEL", "a"]);
        log.append_unit(&mut unit);
        let before = log.end();
        log.pass(100);
        assert_eq!((log.start(), log.end()), (before + 100, before + 100));
        assert!(log.turn().is_empty());
        assert!(!log.copy(before..log.end(), &mut Vec::new()));
        unit.push(0, None, &["DEL", "b"]);
        log.append_unit(&mut unit);
        // A reader that starts here does not know the database yet.
        assert!(text(&log).contains("SELECT"));
    }

    #[test]
    fn replies_are_held_only_while_the_policy_says_so() {
        let mut log = EffectLog::new(8);
        assert_eq!(log.released(), u64::MAX);
        log.hold_replies(true);
        log.release(5);
        log.release(3);
        assert_eq!(log.released(), 5);
    }

    #[test]
    fn a_unit_gives_back_the_room_of_a_large_write_and_keeps_its_effects() {
        let mut unit = Unit::default();
        unit.reserve(10 << 20);
        unit.push(0, None, &["DEL", "k"]);
        unit.trim();
        assert!(unit.bytes.capacity() <= 64 * 1024);
        assert_eq!(unit.bytes, b"*2\r\n$3\r\nDEL\r\n$1\r\nk\r\n");
    }
}
