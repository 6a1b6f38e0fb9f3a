//! The model of the nodes: who owns which slots, how slots move, and how keys change. No
//! acknowledged key is lost, because the promise does not cover that.

use holdfast_store::hash::Hash;
use holdfast_store::{HashSeed, Store, StoreConfig};
use holdfast_testkit::search::{self, Document, History};
use holdfast_types::random::Random;
use holdfast_wire::id::NodeId;
use holdfast_wire::slot::{SlotSet, key_slot};

use crate::catalog::Catalog;
use crate::cluster::{Job, Node, Response, Step};
use crate::indexes::Indexes;

pub(super) const SHARDS: usize = 4;

/// Slots move in blocks of this many.
const BLOCK_SLOTS: usize = 1024;
const BLOCKS: usize = 16;

const TTL_MS: u64 = 600;

/// A defect of the model that the checks must find.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    SourceKeepsAnswering,
    TargetAnswersEarly,
    FeedLosesChanges,
    ClockIsSlow,
    RowIsSentTwice,
    HandoffLacksCatalog,
    ProposalIsNotChecked,
}

pub(super) struct Shard {
    pub(super) id: NodeId,
    pub(super) indexes: Indexes,
    /// How far the clock that gives versions is ahead.
    pub(super) skew_ms: i64,
    store: Store,
    owned: SlotSet,
    served: SlotSet,
    /// The catalog before its last change.
    earlier: Catalog,
}

struct Move {
    source: usize,
    target: usize,
    slots: SlotSet,
    unsent: Vec<usize>,
    is_closed: bool,
}

pub(super) struct Shards {
    pub(super) all: Vec<Shard>,
    pub(super) history: History,
    pub(super) random: Random,
    pub(super) now_ms: i64,
    pub(super) fault: Option<Fault>,
    /// When each key was last written.
    written_ms: Vec<i64>,
    moving: Option<Move>,
    /// Shards and the keys that they have given away.
    left_behind: Vec<(usize, usize)>,
    /// Each routing so far.
    routings: Vec<Vec<(NodeId, SlotSet)>>,
}

fn new_store(random: &mut Random) -> Store {
    let seed = HashSeed([random.below(256) as u8; 16]);
    Store::new(StoreConfig { databases: 1, cluster: true, seed })
}

fn new_id(random: &mut Random) -> NodeId {
    NodeId(std::array::from_fn(|_| b'a' + random.below(6) as u8))
}

fn block(number: usize) -> SlotSet {
    let first = number * BLOCK_SLOTS;
    SlotSet::from_ranges(&[(first as u16, (first + BLOCK_SLOTS - 1) as u16)])
}

fn is_in(slots: &SlotSet, key: usize) -> bool {
    slots.contains(key_slot(search::key(key).as_bytes()))
}

impl Shard {
    fn new(random: &mut Random) -> Self {
        let (indexes, owned, served, earlier) = Default::default();
        let (id, skew_ms, store) = (new_id(random), random.below(500) as i64, new_store(random));
        Self { id, indexes, skew_ms, store, owned, served, earlier }
    }

    fn own(&mut self, owned: SlotSet) {
        self.store.hide_slots(SlotSet::full().difference(&owned));
        (self.served, self.owned) = (owned.clone(), owned);
    }
}

impl Shards {
    pub(super) fn new(mut random: Random, keys: usize, fault: Option<Fault>) -> Self {
        let mut all: Vec<_> = (0..SHARDS).map(|_| Shard::new(&mut random)).collect();
        let owners = 1 + random.below(3) as usize;
        for (number, shard) in all.iter_mut().enumerate() {
            let blocks = (0..BLOCKS).filter(|it| it % owners == number).map(block);
            shard.own(blocks.fold(SlotSet::new(), |all, one| all.union(&one)));
        }
        let (history, written_ms, now_ms) = (History::new(keys), vec![0; keys], 1_800_000_000_000);
        let (moving, left_behind, routings) = Default::default();
        let mut shards =
            Self { all, history, random, now_ms, fault, written_ms, moving, left_behind, routings };
        shards.publish();
        shards
    }

    pub(super) fn below(&mut self, end: usize) -> usize {
        self.random.below(end as u64) as usize
    }

    /// The current routing, or sometimes one of the last few.
    pub(super) fn routing(&mut self) -> Vec<(NodeId, SlotSet)> {
        let age = if self.below(4) == 0 { self.below(self.routings.len().min(5)) } else { 0 };
        self.routings[self.routings.len() - 1 - age].clone()
    }

    /// Returns the response after the last step.
    pub(super) fn step(&mut self, number: usize, job: &mut Job) -> Option<Response> {
        let now_ms = self.now_ms - if self.fault == Some(Fault::ClockIsSlow) { 100 } else { 0 };
        let Shard { indexes, store, served, earlier, .. } = &mut self.all[number];
        let before = indexes.catalog().clone();
        match job.step(&mut Node { indexes, store, served, now_ms }) {
            Step::Done(response) => return Some(response),
            Step::Defined(news) if !news.is_empty() => *earlier = before,
            Step::Delete(_, keys) => {
                for key in keys {
                    self.set(number, str::from_utf8(&key[4..]).unwrap().parse().unwrap(), None);
                }
            }
            _ => {}
        }
        None
    }

    /// Writes, deletes or evicts a key, unless its slot is closed.
    pub(super) fn write(&mut self) {
        let key = self.below(self.written_ms.len());
        if self.moving.as_ref().is_some_and(|it| it.is_closed && is_in(&it.slots, key)) {
            return;
        }
        let owner = self.all.iter().position(|it| is_in(&it.owned, key)).unwrap();
        let document = self.history.choose(&mut self.random, key, (self.now_ms, TTL_MS));
        self.set(owner, key, document);
        if self.fault == Some(Fault::FeedLosesChanges) && self.below(50) == 0 {
            self.all[owner].store.take_changes();
        }
    }

    /// Writes keys until most exist.
    pub(super) fn fill(&mut self) {
        let stored: usize = self.all.iter().map(|it| it.store.visible_len(0)).sum();
        self.now_ms += 1;
        (2 * stored..self.written_ms.len()).for_each(|_| self.write());
    }

    /// The documents that exist, and have not been written since this time.
    pub(super) fn survivors(&self, since_ms: i64) -> Vec<usize> {
        let lives = |key: usize, shard: &Shard| {
            let view = shard.store.visible_key(0, search::key(key).as_bytes());
            view.is_some_and(|it| it.type_name() == "hash" && !it.is_expired(self.now_ms))
        };
        let old = (0..self.written_ms.len()).filter(|key| self.written_ms[*key] < since_ms);
        old.filter(|key| self.all.iter().any(|shard| lives(*key, shard))).collect()
    }

    /// What a node does in a turn of its own.
    pub(super) fn turn(&mut self) {
        let (number, expires) = (self.below(SHARDS), self.below(4) == 0);
        let Shard { indexes, store, .. } = &mut self.all[number];
        if expires {
            store.expire_cycle(self.now_ms, 20);
            store.take_expired();
        }
        indexes.follow(store, self.now_ms, None);
        indexes.backfill(store, self.now_ms);
        indexes.take_dropped();
        let kept = self.left_behind.len().saturating_sub(1 + self.written_ms.len() / 100);
        for (number, key) in self.left_behind.split_off(kept) {
            self.all[number].store.remove(0, search::key(key).as_bytes(), 0);
        }
    }

    /// Starts, continues, aborts or finishes a move.
    pub(super) fn move_slots(&mut self) {
        let Some(mut moving) = self.moving.take() else { return self.begin_move() };
        let (source, target) = (moving.source, moving.target);
        let keys = (0..self.written_ms.len()).filter(|key| is_in(&moving.slots, *key));
        if self.below(60) == 0 {
            self.left_behind.extend(keys.map(|key| (target, key)));
            for number in [source, target] {
                self.all[number].served = self.all[number].owned.clone();
            }
        } else if moving.is_closed {
            self.left_behind.extend(keys.map(|key| (source, key)));
            let [source, target] = self.all.get_disjoint_mut([source, target]).unwrap();
            if self.fault != Some(Fault::HandoffLacksCatalog) {
                target.indexes.catalog_mut().merge(source.indexes.catalog());
            }
            target.own(target.owned.union(&moving.slots));
            source.own(source.owned.difference(&moving.slots));
            if self.fault == Some(Fault::SourceKeepsAnswering) {
                source.served = source.owned.union(&moving.slots);
            }
            if source.owned.is_empty() && self.below(2) == 0 {
                self.replace(moving.source, false);
            }
            self.publish();
        } else {
            let kept = moving.unsent.len().saturating_sub(self.written_ms.len() / 20);
            moving.unsent.drain(kept..).for_each(|key| self.copy(key, source, target));
            moving.is_closed = moving.unsent.is_empty();
            if moving.is_closed {
                self.all[source].served = self.all[source].owned.difference(&moving.slots);
            }
            self.moving = Some(moving);
        }
    }

    /// Replaces a shard by its replica, by a copy from its snapshot or, if it has no slots, by an
    /// empty one. With `may_lag`, the replica lacks the last definitions if another owner has them.
    pub(super) fn replace(&mut self, number: usize, may_lag: bool) {
        let (reloads, catalog) = (self.below(3) == 0, self.all[number].indexes.catalog().clone());
        let has_all = |it: &&Shard| catalog.newer_than(it.indexes.catalog()).is_empty();
        let holders = self.all.iter().filter(|it| !it.owned.is_empty()).filter(has_all).count();
        let is_target = self.moving.as_ref().is_some_and(|it| it.target == number);
        let (shard, random) = (&mut self.all[number], &mut self.random);
        shard.id = new_id(random);
        if shard.owned.is_empty() && !is_target {
            *shard = Shard::new(random);
            shard.own(SlotSet::new());
        } else if reloads {
            let mut store = new_store(random);
            for view in shard.store.keys(0) {
                store.insert(0, view.key, view.value().into_owned(), view.expiry_ms, self.now_ms);
            }
            store.hide_slots(shard.store.hidden_slots().clone());
            (shard.store, shard.indexes) = (store, Indexes::default());
            if let Some((key, value)) = catalog.to_aux() {
                let loaded = Catalog::from_aux(key.as_bytes(), value.as_bytes());
                shard.indexes.catalog_mut().merge(&loaded.unwrap().unwrap());
            }
        } else if may_lag && holders > 1 {
            *shard.indexes.catalog_mut() = shard.earlier.clone();
        }
        self.publish();
    }

    /// FLUSHALL. Returns whether the shard has slots, or `None` if it refuses.
    pub(super) fn flush(&mut self, number: usize) -> Option<bool> {
        if self.moving.as_ref().is_some_and(|it| [it.source, it.target].contains(&number)) {
            return None;
        }
        let Shard { indexes, store, owned, skew_ms, .. } = &mut self.all[number];
        let change = indexes.catalog().flush(None, self.now_ms + *skew_ms);
        indexes.catalog_mut().merge(&change);
        store.flush_all();
        for key in (0..self.written_ms.len()).filter(|key| is_in(owned, *key)) {
            self.history.record(key, None, self.now_ms * 1000..self.now_ms * 1000);
        }
        Some(!owned.is_empty())
    }

    fn begin_move(&mut self) {
        let (source, target, takes_all) = (self.below(SHARDS), self.below(SHARDS), self.below(4));
        let blocks = (0..BLOCKS).filter(|_| takes_all == 0 || self.random.below(3) == 0).map(block);
        let slots = blocks.fold(SlotSet::new(), |all, one| all.union(&one));
        let slots = slots.intersection(&self.all[source].owned);
        if source == target || slots.is_empty() {
            return;
        }
        self.left_behind.retain(|(number, key)| *number != target || !is_in(&slots, *key));
        if self.fault == Some(Fault::TargetAnswersEarly) {
            self.all[target].served = self.all[target].owned.union(&slots);
        }
        let unsent = (0..self.written_ms.len()).filter(|key| is_in(&slots, *key)).collect();
        self.moving = Some(Move { source, target, slots, unsent, is_closed: false });
    }

    fn set(&mut self, owner: usize, key: usize, document: Option<Document>) {
        let (name, removal, now_ms) = (search::key(key), self.below(3), self.now_ms);
        let (name, store) = (name.as_bytes(), &mut self.all[owner].store);
        match document {
            Some(document) => {
                let (mut hash, limits) = (Hash::new(), store.limits());
                for (field, value) in document.fields() {
                    hash.set(field.as_bytes(), &value, &limits);
                }
                hash.set_expiry(b"tags", document.tags_expiry_ms, &limits);
                store.insert(0, name, hash.into(), document.expiry_ms, now_ms);
            }
            None if removal == 0 => store.insert_text(0, name, b"no hash", None, now_ms),
            None if removal == 1 => _ = store.evict(0, name),
            None => _ = store.remove(0, name, now_ms),
        }
        self.written_ms[key] = now_ms;
        self.history.record(key, document, now_ms * 1000..now_ms * 1000);
        if let Some(moving) = self.moving.as_ref().filter(|it| is_in(&it.slots, key)) {
            self.copy(key, moving.source, moving.target);
        }
    }

    fn copy(&mut self, key: usize, source: usize, target: usize) {
        let (name, [source, target]) =
            (search::key(key), self.all.get_disjoint_mut([source, target]).unwrap());
        match source.store.stored_key(0, name.as_bytes()) {
            Some(it) => target.store.insert(0, it.key, it.value().into_owned(), it.expiry_ms, 0),
            None => _ = target.store.remove(0, name.as_bytes(), 0),
        }
    }

    fn publish(&mut self) {
        self.routings.push(self.all.iter().map(|it| (it.id, it.owned.clone())).collect());
    }
}
