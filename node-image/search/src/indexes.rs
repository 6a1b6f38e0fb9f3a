//! A node's indexes: one for each definition in its catalog, each following the store.
//!
//! ```text
//!   catalog ── a new or altered definition ──> backfill: a scan in steps ─┐
//!   store ──── change feed ──────────────────> each changed key ──────────┴─> index
//! ```
//!
//! Both paths read a key's current value, so they may meet it in any order. Hidden slots are
//! indexed too, which makes them searchable at the moment of their handoff.
//!
//! Invariant: after [`Indexes::follow`], an index without a backfill reflects every key that is not
//! hidden.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use holdfast_store::store::{Change, Store};
use holdfast_vectors::Worker;
use holdfast_wire::internal::VECTOR_BACKLOG_MAX;
use holdfast_wire::slot::key_slot;
use xxhash_rust::xxh3::xxh3_64;

use crate::catalog::{Arguments, Catalog, Key, Kind};
use crate::index::{Contents, Fits, Index, Room, Source, is_large};
use crate::schema::Schema;

/// The keys that one step of a backfill indexes, and the buckets that it may visit for them.
const BACKFILL_KEYS: usize = 8;
const BACKFILL_BUCKETS: usize = 256;

/// The catalog of a node, and the indexes that it defines.
#[derive(Default)]
pub struct Indexes {
    catalog: Catalog,
    /// The digest of the catalog that `built` reflects.
    followed: u64,
    built: BTreeMap<Key, Built>,
    /// Counts the indexes that were started, altered or dropped.
    generation: u64,
    dropped: Vec<Index>,
    heap_bytes: usize,
    room: Arc<Room>,
    /// A large key that a slot migration is still filling. Each refresh would read all of it.
    arriving: Option<(usize, Box<[u8]>)>,
    /// No backfill may go on.
    pub(crate) lacks_memory: bool,
    /// The same for a short time, so that queries wait instead of failing.
    is_paused: bool,
}

/// The state of all indexes of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Summary {
    /// The number of indexes.
    pub indexes: usize,
    /// Their documents.
    pub documents: usize,
    /// Their memory.
    pub heap_bytes: usize,
    /// How many times a key could not be indexed.
    pub failures: u64,
    /// The indexes that cannot be queried yet.
    pub backfills: usize,
    /// The progress of the slowest of them, or 100.
    pub backfill_percent: u8,
    /// They have stopped for lack of memory.
    pub lacks_memory: bool,
    /// The vectors that are not in a graph yet. Queries find them, but more slowly.
    pub vector_backlog: usize,
    /// The part of that which a backfill, a replication stream or a slot import has left.
    pub inherited_backlog: usize,
}

pub(crate) struct Built {
    pub(crate) index: Index,
    arguments: Arguments,
    /// The generation in which it began. A run is valid for only one.
    pub(crate) generation: u64,
    backfill: Option<Backfill>,
    /// It has left out the keys from before its creation, and FT.ALTER does not add them.
    has_skipped: bool,
    /// This node saw its creation, and has got keys only through writes since.
    has_only_later_keys: bool,
    /// The part of the backlog for which writers are not slowed.
    inherited_backlog: usize,
}

#[derive(Default)]
struct Backfill {
    cursor: u64,
    visited: usize,
    percent: u8,
    /// The keys with large values, by size. They come last, so that a document that was refused
    /// before a restart does not take the place of those that were not.
    large: BTreeSet<(usize, Vec<u8>)>,
    is_scanned: bool,
}

impl Built {
    /// The progress of its backfill, if it has one.
    pub(crate) fn backfill_percent(&self) -> Option<u8> {
        self.backfill.as_ref().map(|backfill| backfill.percent)
    }

    /// Whether it may have keys that SKIPINITIALSCAN was meant to leave out.
    pub(crate) fn may_have_skipped_keys(&self) -> bool {
        self.index.schema().skips_initial_scan
            && !self.has_only_later_keys
            && self.index.keys().last().is_some()
    }

    fn is_crowded(&self) -> bool {
        self.index.backlog() > self.inherited_backlog + VECTOR_BACKLOG_MAX
    }

    fn backfill_some(&mut self, source: &Source<'_>) {
        let Some(backfill) = &mut self.backfill else { return };
        let (index, mut indexed) = (&mut self.index, 0);
        if backfill.is_scanned {
            backfill.large.pop_first().inspect(|(_, key)| index.refresh(source, key));
        }
        for _ in 0..if backfill.is_scanned { 0 } else { BACKFILL_BUCKETS } {
            backfill.cursor = source.store.scan_stored(source.db, backfill.cursor, 1, |view| {
                backfill.visited += 1;
                if covers(index, view.key) && (!self.has_skipped || index.id(view.key).is_some()) {
                    indexed += 1;
                    match source.store.entry_bytes(source.db, view.key).filter(|it| is_large(*it)) {
                        Some(bytes) => _ = backfill.large.insert((bytes, view.key.to_vec())),
                        None => index.refresh(source, view.key),
                    }
                }
            });
            backfill.is_scanned = backfill.cursor == 0;
            if backfill.is_scanned || indexed >= BACKFILL_KEYS {
                break;
            }
        }
        let done = backfill.visited.saturating_sub(backfill.large.len());
        backfill.percent = (done * 100 / source.store.len(source.db).max(1)).min(99) as u8;
        self.backfill.take_if(|backfill| backfill.is_scanned && backfill.large.is_empty());
        self.inherited_backlog = self.index.backlog();
    }
}

fn is_arriving(store: &Store, db: usize, key: &[u8]) -> bool {
    store.hidden_slots().contains(key_slot(key)) && store.entry_bytes(db, key).is_some_and(is_large)
}

fn covers(index: &Index, key: &[u8]) -> bool {
    index.schema().prefixes.iter().any(|prefix| key.starts_with(prefix))
}

impl Indexes {
    /// Indexes that refuse a document unless `has_room` allows the bytes that it adds.
    #[doc(hidden)]
    pub fn within(has_room: fn(usize) -> bool) -> Self {
        Self { room: Arc::new(Room::new(has_room)), ..Self::default() }
    }

    /// At least the bytes that the indexes add for these contents of a key, and no more than `fits`
    /// allows. The error is a part of them that it does not allow.
    #[doc(hidden)]
    pub fn growth(
        &self,
        (db, key): (usize, &[u8]),
        contents: Contents<'_>,
        fits: &dyn Fn(usize) -> bool,
    ) -> Result<usize, usize> {
        let covering = || {
            let all = self.built.iter().filter(|(name, _)| name.db == db);
            all.map(|(_, built)| &built.index).filter(|index| covers(index, key))
        };
        let bounds = covering().map(|index| index.growth(contents, None).unwrap_or(usize::MAX));
        let bound = bounds.fold(0, usize::saturating_add);
        if bound == 0 || fits(bound) {
            return Ok(bound);
        }
        covering().try_fold(0, |sum: usize, index| {
            let fits: Fits<'_> = &|bytes| fits(bytes + sum);
            index.growth(contents, Some(fits)).map(|bytes| sum + bytes).map_err(|bytes| sum + bytes)
        })
    }

    /// The definitions.
    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// Changes the definitions. The indexes follow at the next [`Indexes::follow`].
    pub fn catalog_mut(&mut self) -> &mut Catalog {
        &mut self.catalog
    }

    /// Whether [`Indexes::follow`] has nothing to do.
    #[inline]
    pub fn is_unused(&self) -> bool {
        self.built.is_empty() && self.followed == self.catalog.digest()
    }

    /// The memory of the indexes, as of the last call that changed them.
    #[inline]
    pub fn heap_bytes(&self) -> usize {
        self.heap_bytes
    }

    /// Applies the changes of the catalog and of the keys. The feed is on while an index exists.
    pub fn follow(&mut self, store: &mut Store, now_ms: i64) {
        let (changes, generation) = (store.take_changes(), self.generation);
        let has_changes = !changes.is_empty();
        let (mut replaced, mut keys) = (BTreeSet::new(), Vec::new());
        for change in changes {
            match change {
                Change::Key(db, key) if is_arriving(store, db, &key) => {
                    let former = self.arriving.replace((db, key));
                    keys.extend(former.filter(|it| Some(it) != self.arriving.as_ref()));
                }
                Change::Key(db, key) => keys.push((db, key)),
                Change::Swapped(left, right) => replaced.extend([left, right]),
                Change::Flushed(db, _) => _ = replaced.insert(db),
                Change::Visibility(_) => self.note_moved_keys(),
                _ => replaced.extend(self.built.keys().map(|key| key.db)),
            }
        }
        keys.extend(self.arriving.take_if(|(db, key)| !is_arriving(store, *db, key)));
        if !replaced.is_empty() || self.followed != self.catalog.digest() {
            self.rebuild(store, &replaced);
        }
        for (name, built) in &mut self.built {
            let source = Source { store, db: name.db, now_ms };
            for (_, key) in keys.iter().filter(|(db, _)| *db == name.db) {
                built.index.refresh(&source, key);
            }
        }
        if has_changes || generation != self.generation {
            self.measure();
        }
    }

    /// Keys arrive that may be older than the indexes.
    #[doc(hidden)]
    pub fn note_moved_keys(&mut self) {
        self.built.values_mut().for_each(|built| built.has_only_later_keys = false);
    }

    /// Does one step of a backfill. Returns false if there is none.
    pub fn backfill(&mut self, store: &Store, now_ms: i64) -> bool {
        let first = self.built.iter_mut().find(|(_, built)| built.backfill.is_some());
        let Some((name, built)) = first.filter(|_| !self.lacks_memory && !self.is_paused) else {
            return false;
        };
        built.backfill_some(&Source { store, db: name.db, now_ms });
        self.measure();
        true
    }

    /// Indexes some of the documents that were refused, if so many bytes are clearly enough.
    #[doc(hidden)]
    pub fn retry(&mut self, store: &Store, now_ms: i64, room_bytes: usize) {
        let share = room_bytes / self.built.len().max(1);
        for (name, built) in &mut self.built {
            built.index.retry(&Source { store, db: name.db, now_ms }, share);
        }
        self.measure();
    }

    /// Empties the largest index, which a backfill then builds again. Returns the bytes that
    /// [`Indexes::take_dropped`] gains.
    #[doc(hidden)]
    pub fn restart_largest(&mut self) -> usize {
        let all = self.built.iter_mut().filter(|(_, built)| !built.has_skipped);
        let Some((key, built)) = all.max_by_key(|(_, it)| it.index.heap_bytes()) else { return 0 };
        let empty = Index::new(built.index.schema().clone(), xxh3_64(&key.name)).within(&self.room);
        let freed = built.index.heap_bytes().saturating_sub(empty.heap_bytes());
        self.dropped.push(std::mem::replace(&mut built.index, empty));
        self.generation += 1;
        (built.generation, built.inherited_backlog) = (self.generation, 0);
        built.backfill = Some(Backfill::default());
        self.measure();
        freed
    }

    /// Whether an index has been started, so that the store's change feed is on.
    pub fn has_index(&self) -> bool {
        !self.built.is_empty()
    }

    /// Whether vectors wait for a graph.
    pub fn has_backlog(&self) -> bool {
        self.built.values().any(|built| built.index.backlog() > 0)
    }

    /// Stops or continues the backfills. A query that needs a stopped one fails.
    pub fn set_lacks_memory(&mut self, lacks_memory: bool) {
        self.lacks_memory = lacks_memory;
    }

    /// Suspends or resumes the backfills. A query that needs one waits.
    #[doc(hidden)]
    pub fn set_paused(&mut self, is_paused: bool) {
        self.is_paused = is_paused;
    }

    /// See [`Indexes::set_paused`].
    #[doc(hidden)]
    pub fn is_paused(&self) -> bool {
        self.is_paused
    }

    /// Whether an index has a backfill that has not stopped for lack of memory.
    pub fn has_backfill(&self) -> bool {
        !self.lacks_memory && self.built.values().any(|built| built.backfill.is_some())
    }

    /// Reviews the queues of the graphs, and returns whether some writers must wait. With
    /// `is_inherited`, the recent writes were of a kind that cannot be slowed.
    pub fn review_backlog(&mut self, is_inherited: bool) -> bool {
        for built in self.built.values_mut() {
            let bound = if is_inherited { usize::MAX } else { built.inherited_backlog };
            built.inherited_backlog = built.index.backlog().min(bound);
        }
        self.built.values().any(Built::is_crowded)
    }

    /// Whether a write to this key must wait for a graph to catch up.
    pub fn holds(&self, db: usize, key: &[u8]) -> bool {
        let mut of_db = self.built.iter().filter(|(name, _)| name.db == db);
        of_db.any(|(_, built)| built.is_crowded() && covers(&built.index, key))
    }

    /// Changes whenever [`Indexes::workers`] does.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// What another thread must call, to build the graphs.
    pub fn workers(&self) -> Vec<Worker> {
        self.built.values().flat_map(|built| built.index.workers()).collect()
    }

    /// The indexes that are no longer used. Dropping a large one takes long.
    pub fn take_dropped(&mut self) -> Option<impl Send + use<>> {
        (!self.dropped.is_empty()).then(|| std::mem::take(&mut self.dropped))
    }

    /// For INFO, metrics and the operator.
    pub fn summary(&self) -> Summary {
        let percents = || self.built.values().filter_map(Built::backfill_percent);
        let sum = |of: fn(&Built) -> usize| self.built.values().map(of).sum();
        Summary {
            indexes: self.built.len(),
            documents: sum(|built| built.index.len()),
            heap_bytes: self.heap_bytes,
            failures: self.built.values().map(|built| built.index.failures()).sum(),
            backfills: percents().count(),
            backfill_percent: percents().min().unwrap_or(100),
            lacks_memory: self.lacks_memory && percents().next().is_some(),
            vector_backlog: sum(|built| built.index.backlog()),
            inherited_backlog: sum(|built| built.inherited_backlog),
        }
    }

    /// Merges a change that a client has just made. Only then does SKIPINITIALSCAN apply: a node
    /// that learns of an index later cannot tell which keys came before it.
    pub(crate) fn apply(&mut self, change: &Catalog, store: &mut Store, now_ms: i64) -> Catalog {
        self.follow(store, now_ms);
        let news = self.catalog.merge(change);
        let is_new = |key: &&Key| !self.built.contains_key(key);
        let new: Vec<Key> =
            news.definitions().map(|(key, _)| key).filter(is_new).cloned().collect();
        self.follow(store, now_ms);
        for key in new {
            if let Some(built) = self.built.get_mut(&key) {
                let skipped = built.backfill.take_if(|_| built.index.schema().skips_initial_scan);
                (built.has_skipped, built.has_only_later_keys) = (skipped.is_some(), true);
            }
        }
        news
    }

    /// Does a step of what must precede a query. Returns true once the index is complete.
    pub(crate) fn prepare(&mut self, name: &Key, source: &Source<'_>) -> bool {
        let Some(built) = self.built.get_mut(name) else { return true };
        let before = built.index.heap_bytes();
        if !self.lacks_memory && !self.is_paused {
            built.backfill_some(source);
        }
        let is_ready = built.backfill.is_none() && built.index.refresh_due(source);
        self.heap_bytes = (self.heap_bytes + built.index.heap_bytes()).saturating_sub(before);
        is_ready
    }

    pub(crate) fn get(&self, name: &Key) -> Option<&Built> {
        self.built.get(name)
    }

    /// Starts, extends and drops indexes. Those of the `replaced` databases start again.
    fn rebuild(&mut self, store: &mut Store, replaced: &BTreeSet<usize>) {
        let mut former = std::mem::take(&mut self.built);
        let was_fed = !former.is_empty();
        self.followed = self.catalog.digest();
        self.generation += 1;
        let definitions = self.catalog.definitions().filter(|(key, _)| key.kind == Kind::INDEX);
        for (key, arguments) in definitions {
            let mut kept = former.remove(key);
            let is_current = !replaced.contains(&key.db);
            if let Some(built) = kept.take_if(|built| is_current && built.arguments == *arguments) {
                self.built.insert(key.clone(), built);
                continue;
            }
            let extended = kept.take_if(|built| {
                is_current && Schema::parse(arguments).is_ok_and(|new| built.index.extend(new))
            });
            self.dropped.extend(kept.map(|built| built.index));
            let has_skipped = extended.as_ref().is_some_and(|built| built.has_skipped);
            let has_only_later_keys = extended.as_ref().is_some_and(|it| it.has_only_later_keys);
            // A definition of a later release stays in the catalog, and a query says what is wrong.
            let index = extended.map(|built| built.index).or_else(|| {
                let schema = Schema::parse(arguments).ok()?;
                Some(Index::new(schema, xxh3_64(&key.name)).within(&self.room))
            });
            let Some(index) = index else { continue };
            let built = Built {
                inherited_backlog: index.backlog(),
                index,
                arguments: Arguments::clone(arguments),
                generation: self.generation,
                has_skipped,
                has_only_later_keys,
                backfill: (store.len(key.db) > 0).then(Backfill::default),
            };
            self.built.insert(key.clone(), built);
        }
        self.dropped.extend(former.into_values().map(|built| built.index));
        if was_fed == self.built.is_empty() {
            store.set_change_feed(!was_fed);
            store.take_changes();
        }
    }

    fn measure(&mut self) {
        self.heap_bytes = self.built.values().map(|built| built.index.heap_bytes()).sum();
    }
}
