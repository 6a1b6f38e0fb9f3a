//! A model shard: keys, a ledger, and a real replication stream with the state after each request.

use std::collections::BTreeMap;
use std::rc::Rc;

use holdfast_wire::ledger::{self, Ledger, Note, Point};
use holdfast_wire::log_mark::{self, LogMark, StreamMark};
use holdfast_wire::resp::request::encode_into;
use holdfast_wire::slot::{Slot, SlotSet, key_slot, tag_of_slot};

/// Slots move in this many ranges. One slot of each has keys.
pub(super) const RANGES: usize = 6;
const RANGE_SLOTS: u16 = 2731;
/// As many as a node remembers.
pub(super) const FORKS_MAX: usize = 8;

pub(super) fn slots_of(range: usize) -> SlotSet {
    let first = range as u16 * RANGE_SLOTS;
    SlotSet::from_ranges(&[(first, first + RANGE_SLOTS - 1)])
}

pub(super) fn used_slot(range: usize) -> Slot {
    Slot(range as u16 * RANGE_SLOTS + 7)
}

pub(super) fn ranges_in(slots: &SlotSet) -> Vec<usize> {
    (0..RANGES).filter(|range| slots.contains(used_slot(*range))).collect()
}

pub(super) fn key(range: usize, name: &str) -> String {
    format!("{{{}}}{name}", tag_of_slot(used_slot(range)))
}

fn range_of(key: &str) -> usize {
    usize::from(key_slot(key.as_bytes()).0 / RANGE_SLOTS)
}

/// By database and name. A counter is a list of one number.
pub(super) type Keys = BTreeMap<(usize, String), Vec<i64>>;

/// A database and a request.
pub(super) type Write = (usize, Vec<String>);

pub(super) fn write(db: usize, args: &[&str]) -> Write {
    (db, args.iter().map(|arg| (*arg).to_owned()).collect())
}

/// The requests that create these keys.
pub(super) fn creation(keys: &Keys) -> Vec<Write> {
    let one = |((db, key), list): (&(usize, String), &Vec<i64>)| {
        let head = ["RPUSH".to_owned(), key.clone()];
        (*db, head.into_iter().chain(list.iter().map(i64::to_string)).collect())
    };
    keys.iter().map(one).collect()
}

#[derive(Clone, Default)]
pub(super) struct Range {
    pub(super) keys: Keys,
    /// The time of each write of a client that has led to these keys. No two are equal.
    pub(super) writes_ms: Vec<i64>,
    /// These are the slot's keys, and not those of an import or of a slot that has left.
    pub(super) is_whole: bool,
}

#[derive(Clone, Default)]
pub(super) struct State {
    pub(super) ranges: [Rc<Range>; RANGES],
    pub(super) ledger: Rc<Ledger>,
}

impl State {
    pub(super) fn range(&mut self, range: usize) -> &mut Range {
        Rc::make_mut(&mut self.ranges[range])
    }

    fn keys(&mut self, key: &str) -> &mut Keys {
        &mut self.range(range_of(key)).keys
    }

    fn run(&mut self, (db, args): &Write) {
        let args: Vec<&str> = args.iter().map(String::as_str).collect();
        let (id, number) =
            (|key: &str| (*db, key.to_owned()), |text: &&str| text.parse::<i64>().unwrap());
        match args[..] {
            ["RPUSH", key, ref items @ ..] => {
                self.keys(key).entry(id(key)).or_default().extend(items.iter().map(number));
            }
            ["INCR", key] => self.keys(key).entry(id(key)).or_insert(vec![0])[0] += 1_i64,
            ["UNLINK", key] => drop(self.keys(key).remove(&id(key))),
            ["COPY", from, to, "REPLACE"] => {
                if let Some(list) = self.keys(from).get(&id(from)).cloned() {
                    self.keys(to).insert(id(to), list);
                }
            }
            ["FLUSHALL"] => (0..RANGES).for_each(|range| self.range(range).keys.clear()),
            ["FLUSHDB"] => (0..RANGES).for_each(|at| self.range(at).keys.retain(|k, _| k.0 != *db)),
            ["SWAPDB", "0", "1"] => (0..RANGES).for_each(|range| {
                let keys = &mut self.range(range).keys;
                let old = std::mem::take(keys).into_iter();
                keys.extend(old.map(|((db, key), list)| ((1 - db, key), list)));
            }),
            ["PING", ..] => {}
            _ => panic!("the model does not know {args:?}"),
        }
    }
}

/// The point after a request.
#[derive(Clone, Default)]
pub(super) struct Entry {
    pub(super) offset: u64,
    /// Within a transaction, the state before it.
    pub(super) state: State,
    is_in_transaction: bool,
}

#[derive(Clone, Default)]
pub(super) struct Stream {
    pub(super) id: String,
    pub(super) bytes: Vec<u8>,
    pub(super) entries: Vec<Entry>,
}

#[derive(Default)]
pub(super) struct Shard {
    pub(super) name: String,
    pub(super) epoch: u64,
    pub(super) slots: SlotSet,
    pub(super) state: State,
    pub(super) stream: Stream,
    pub(super) forks: Vec<Point>,
    pub(super) db: Option<usize>,
    /// The index of an entry that every replica has.
    pub(super) replicated: usize,
    pub(super) term: Option<String>,
    pub(super) is_sealed: bool,
    pub(super) is_unreachable: bool,
    marked_ms: i64,
}

impl Shard {
    /// Starts without keys or history. Returns the stream that has ended.
    pub(super) fn start_empty(&mut self, id: String) -> Stream {
        (self.state, self.forks, self.db, self.replicated) = Default::default();
        self.is_sealed = false;
        ranges_in(&self.slots).into_iter().for_each(|one| self.state.range(one).is_whole = true);
        let entries = vec![Entry { state: self.state.clone(), ..Entry::default() }];
        std::mem::replace(&mut self.stream, Stream { id, bytes: Vec::new(), entries })
    }

    /// Promotes a replica that lacks the last `lost` requests. Returns the stream that has ended.
    pub(super) fn fail_over(&mut self, id: String, lost: usize) -> Stream {
        let old = self.stream.clone();
        let last = (old.entries.len() - 1).saturating_sub(lost).max(self.replicated);
        let Entry { offset, state, is_in_transaction } = old.entries[last].clone();
        self.stream.entries.truncate(last + 1);
        self.stream.bytes.truncate(offset as usize);
        (self.stream.id, self.state, self.db, self.is_sealed) = (id, state, None, false);
        for range in (0..RANGES).filter(|range| !self.slots.contains(used_slot(*range))) {
            self.state.range(range).is_whole = false;
        }
        self.forks.insert(0, Point { stream: old.id.clone(), offset });
        self.forks.truncate(FORKS_MAX);
        self.forks.iter_mut().for_each(|fork| fork.offset = fork.offset.min(offset));
        if is_in_transaction {
            self.append(&["DISCARD"], None);
        }
        old
    }

    pub(super) fn end(&self) -> Point {
        Point { stream: self.stream.id.clone(), offset: self.stream.bytes.len() as u64 }
    }

    pub(super) fn wait_for_replicas(&mut self) {
        self.replicated = self.stream.entries.len() - 1;
    }

    fn append(&mut self, args: &[impl AsRef<[u8]>], before_transaction: Option<&State>) {
        encode_into(&mut self.stream.bytes, args);
        self.stream.entries.push(Entry {
            offset: self.stream.bytes.len() as u64,
            state: before_transaction.unwrap_or(&self.state).clone(),
            is_in_transaction: before_transaction.is_some(),
        });
    }

    /// Runs and logs one unit of work. `also` is the rest of its effect.
    pub(super) fn run(&mut self, writes: &[Write], also: impl FnOnce(&mut State)) {
        let before = self.state.clone();
        let open = (writes.len() > 1).then_some(&before);
        if open.is_some() {
            self.append(&["MULTI"], open);
        }
        let mut also = Some(also);
        for one @ (db, args) in writes {
            if self.db.replace(*db) != Some(*db) {
                self.append(&["SELECT", &db.to_string()], open);
            }
            self.state.run(one);
            also.take().into_iter().for_each(|also| also(&mut self.state));
            self.append(args, open);
        }
        if open.is_some() {
            self.append(&["EXEC"], None);
        }
    }

    /// Runs these writes in one unit with a change of the ledger.
    pub(super) fn record(&mut self, mut writes: Vec<Write>, note: &Note) {
        let json = serde_json::to_string(note).unwrap();
        writes.push(write(0, &["PING", &format!("{}{json}", ledger::NAME)]));
        self.run(&writes, |state| Rc::make_mut(&mut state.ledger).apply(note));
    }

    pub(super) fn mark(&mut self, time_ms: i64) {
        let previous_ms = std::mem::replace(&mut self.marked_ms, time_ms);
        let mark = LogMark { time_ms, previous_ms, epoch: self.epoch, slots: self.slots.clone() };
        let json = serde_json::to_string(&StreamMark::new(mark, false)).unwrap();
        self.append(&["REPLCONF", "GETACK", "*", log_mark::NAME, &json], None);
    }

    pub(super) fn mark_if_due(&mut self, now_ms: i64) {
        if now_ms / 1000 != self.marked_ms / 1000 {
            self.mark(now_ms);
        }
    }

    /// Deletes what it has of slots that are not its own, as a migration does.
    pub(super) fn drop_range(&mut self, range: usize) {
        self.state.range(range).is_whole = false;
        let forgets = slots_of(range);
        if self.state.ledger.slots().intersects(&forgets) {
            self.record(Vec::new(), &Note { forgets, ..Note::default() });
        }
        for (db, key) in self.state.ranges[range].keys.clone().into_keys() {
            self.run(&[write(db, &["UNLINK", &key])], |_| {});
        }
    }
}
