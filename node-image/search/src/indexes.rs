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

mod backfill;
mod changes;
mod prefixes;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use holdfast_store::store::Store;
use holdfast_vectors::Worker;
use holdfast_wire::state::VECTOR_BACKLOG_MAX;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::catalog::{Arguments, Catalog, Key, Kind};
use crate::cluster::Permits;
use crate::index::{Contents, Fits, Index, Room, Source};
use crate::schema::{FieldKind, Schema};
use backfill::Backfill;
use prefixes::Prefixes;

/// The catalog of a node, and the indexes that it defines.
#[derive(Default)]
pub struct Indexes {
    catalog: Catalog,
    /// The digest of the catalog that `built` reflects.
    followed: u64,
    /// Sorted by name.
    built: Vec<Built>,
    prefixes: Prefixes,
    /// Those that have not ended, by a number that is not used again.
    backfills: BTreeMap<u64, Backfill>,
    backfill_count: u64,
    /// Counts the indexes that were started, completed, altered or dropped.
    generation: u64,
    dropped: Vec<Index>,
    totals: Totals,
    room: Arc<Room>,
    /// A large key that a slot migration is still filling. Each refresh would read all of it.
    arriving: Option<(usize, Box<[u8]>)>,
    /// No backfill may go on.
    pub(crate) lacks_memory: bool,
    /// The same for a short time, so that queries wait instead of failing.
    is_paused: bool,
    pub(crate) permits: Permits,
}

/// The state of all indexes of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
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

/// The graph of a vector field.
#[derive(Debug)]
pub struct IndexGraph {
    /// The same after a restart, and for no other field or options.
    pub id: u64,
    /// Builds, saves and restores it.
    pub worker: Worker,
    /// Its index has no backfill.
    pub has_all_vectors: bool,
}

pub(crate) struct Built {
    name: Key,
    short_prefixes: Vec<Vec<u8>>,
    pub(crate) index: Index,
    arguments: Arguments,
    /// The generation in which it began. A run is valid for only one.
    pub(crate) generation: u64,
    /// The number of its latest backfill.
    backfill: Option<u64>,
    /// It has left out the keys from before its creation, and FT.ALTER does not add them.
    has_skipped: bool,
    /// This node saw its creation, and has got keys only through writes since.
    has_only_later_keys: bool,
    /// The part of the backlog for which writers are not slowed.
    inherited_backlog: usize,
}

/// What each command needs to know of all indexes.
#[derive(Default)]
struct Totals {
    heap_bytes: usize,
    /// The positions of the indexes that may have a backlog.
    backlogged: BTreeSet<usize>,
}

impl Totals {
    fn add(&mut self, at: usize, built: &Built) {
        self.heap_bytes += built.index.heap_bytes();
        self.backlogged.extend((built.index.backlog() + built.inherited_backlog > 0).then_some(at));
    }

    fn edit<T>(&mut self, at: usize, built: &mut Built, edit: impl FnOnce(&mut Index) -> T) -> T {
        self.heap_bytes -= built.index.heap_bytes();
        let result = edit(&mut built.index);
        self.add(at, built);
        result
    }
}

impl Built {
    /// Whether it may have keys that SKIPINITIALSCAN was meant to leave out.
    pub(crate) fn may_have_skipped_keys(&self) -> bool {
        self.index.schema().skips_initial_scan
            && !self.has_only_later_keys
            && self.index.keys().last().is_some()
    }

    fn is_whole(&self, backfills: &BTreeMap<u64, Backfill>) -> bool {
        self.backfill.is_none_or(|number| !backfills.contains_key(&number))
    }

    fn is_crowded(&self) -> bool {
        self.index.backlog() > self.inherited_backlog + VECTOR_BACKLOG_MAX
    }
}

impl Indexes {
    /// Indexes that refuse a document unless `has_room` allows the bytes that it adds.
    pub fn within(has_room: fn(usize) -> bool) -> Self {
        Self { room: Arc::new(Room::new(has_room)), ..Self::default() }
    }

    /// At least the bytes that the indexes add for these contents of a key, and no more than `fits`
    /// allows. The error is a part of them that it does not allow.
    pub fn growth(
        &self,
        (db, key): (usize, &[u8]),
        contents: Contents<'_>,
        fits: &dyn Fn(usize) -> bool,
    ) -> Result<usize, usize> {
        let covering = || self.covering(db, key).map(|built| &built.index);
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

    /// The most indexes that may cover one key.
    #[inline]
    pub fn overlap(&self) -> usize {
        self.prefixes.overlap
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

    /// The memory of the indexes.
    #[inline]
    pub fn heap_bytes(&self) -> usize {
        self.totals.heap_bytes
    }

    /// Keys arrive that may be older than the indexes.
    pub fn note_moved_keys(&mut self) {
        self.built.iter_mut().for_each(|built| built.has_only_later_keys = false);
    }

    /// Does one step of a backfill. Returns false if there is none.
    pub fn backfill(&mut self, store: &Store, now_ms: i64) -> bool {
        let first = self.backfills.first_key_value().filter(|_| self.may_backfill());
        let Some((&number, &Backfill { db, .. })) = first else { return false };
        self.backfill_some(number, &Source { store, db, now_ms });
        true
    }

    /// Indexes some of the documents that were refused, if so many bytes are clearly enough.
    pub fn retry(&mut self, store: &Store, now_ms: i64, room_bytes: usize) {
        let share = room_bytes / self.built.len().max(1);
        for (at, built) in self.built.iter_mut().enumerate() {
            let source = Source { store, db: built.name.db, now_ms };
            if built.index.has_refused() {
                self.totals.edit(at, built, |index| index.retry(&source, share));
            }
        }
    }

    /// Empties the largest index, which a backfill then builds again. Returns the bytes that
    /// [`Indexes::take_dropped`] gains.
    pub fn restart_largest(&mut self) -> usize {
        let all = self.built.iter().enumerate().filter(|(_, built)| !built.has_skipped);
        let Some((at, built)) = all.max_by_key(|(_, it)| it.index.heap_bytes()) else { return 0 };
        let empty = self.empty_index(&built.name, built.index.schema().clone());
        let freed = built.index.heap_bytes().saturating_sub(empty.heap_bytes());
        let backfill = Some(self.start_backfill(built.name.db));
        let Some(built) = self.built.get_mut(at) else { return 0 };
        self.dropped.push(self.totals.edit(at, built, |index| std::mem::replace(index, empty)));
        self.generation += 1;
        (built.generation, built.inherited_backlog, built.backfill) =
            (self.generation, 0, backfill);
        self.drop_unused_backfills();
        freed
    }

    /// Whether an index has been started, so that the store's change feed is on.
    pub fn has_index(&self) -> bool {
        !self.built.is_empty()
    }

    /// The same for the indexes without a backfill.
    pub fn has_urgent_backlog(&self) -> bool {
        self.backlogged().any(|it| it.is_whole(&self.backfills) && it.index.backlog() > 0)
    }

    /// Stops or continues the backfills. A query that needs a stopped one fails.
    pub fn set_lacks_memory(&mut self, lacks_memory: bool) {
        self.lacks_memory = lacks_memory;
    }

    /// Suspends or resumes the backfills. A query that needs one waits.
    pub fn set_paused(&mut self, is_paused: bool) {
        self.is_paused = is_paused;
    }

    /// See [`Indexes::set_paused`].
    pub fn is_paused(&self) -> bool {
        self.is_paused
    }

    /// Whether an index has a backfill that has not stopped for lack of memory.
    pub fn has_backfill(&self) -> bool {
        !self.lacks_memory && !self.backfills.is_empty()
    }

    /// Reviews the queues of the graphs, and returns whether some writers must wait. With
    /// `is_inherited`, the recent writes were of a kind that cannot be slowed.
    pub fn review_backlog(&mut self, is_inherited: bool) -> bool {
        self.totals.backlogged.retain(|at| {
            let Some(built) = self.built.get_mut(*at) else { return false };
            // A new graph waits for the backfill.
            let is_inherited = is_inherited || !built.is_whole(&self.backfills);
            let bound = if is_inherited { usize::MAX } else { built.inherited_backlog };
            let backlog = built.index.backlog();
            built.inherited_backlog = backlog.min(bound);
            backlog > 0
        });
        self.backlogged().any(Built::is_crowded)
    }

    /// Whether a write to this key must wait for a graph to catch up.
    pub fn holds(&self, db: usize, key: &[u8]) -> bool {
        self.covering(db, key).any(Built::is_crowded)
    }

    /// Changes whenever [`Indexes::workers`] does.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// What another thread must call, to build the graphs.
    pub fn workers(&self) -> Vec<Worker> {
        self.built.iter().flat_map(|built| built.index.workers()).collect()
    }

    /// Like [`Indexes::workers`].
    pub fn graphs(&self) -> Vec<IndexGraph> {
        let mut graphs = Vec::new();
        for built @ Built { name, index, .. } in &self.built {
            graphs.extend(index.schema().fields.iter().enumerate().filter_map(|(at, field)| {
                let FieldKind::Vector(it) = &field.kind else { return None };
                let worker = index.column(at)?.vectors()?.index.worker()?;
                let texts = [&field.name, it.algorithm.name(), it.element, it.metric].join(" ");
                let options = format!("{} {texts} {} {}", name.db, it.degree, it.ef_construction);
                let id = xxh3_64_with_seed(options.as_bytes(), xxh3_64(&name.name));
                Some(IndexGraph { id, worker, has_all_vectors: built.is_whole(&self.backfills) })
            }));
        }
        graphs
    }

    /// The indexes that are no longer used. Dropping a large one takes long.
    pub fn take_dropped(&mut self) -> Option<impl Send + use<>> {
        (!self.dropped.is_empty()).then(|| std::mem::take(&mut self.dropped))
    }

    /// For INFO, metrics and the operator.
    pub fn summary(&self) -> Summary {
        let percents = || self.built.iter().filter_map(|built| self.backfill_percent(built));
        let sum = |of: fn(&Built) -> usize| self.built.iter().map(of).sum();
        Summary {
            indexes: self.built.len(),
            documents: sum(|built| built.index.len()),
            heap_bytes: self.totals.heap_bytes,
            failures: self.built.iter().map(|built| built.index.failures()).sum(),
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
        self.follow(store, now_ms, None);
        let news = self.catalog.merge(change);
        let is_new = |key: &&Key| self.get(key).is_none();
        let new: Vec<Key> =
            news.definitions().map(|(key, _)| key).filter(is_new).cloned().collect();
        self.follow(store, now_ms, None);
        for key in new {
            if let Some(built) = self.position(&key).and_then(|at| self.built.get_mut(at)) {
                let skipped = built.backfill.take_if(|_| built.index.schema().skips_initial_scan);
                (built.has_skipped, built.has_only_later_keys) = (skipped.is_some(), true);
            }
        }
        self.drop_unused_backfills();
        news
    }

    /// Does a step of what must precede a query. Returns true once the index is complete.
    pub(crate) fn prepare(&mut self, name: &Key, source: &Source<'_>) -> bool {
        let Some(at) = self.position(name) else { return true };
        if let Some(number) = self.built.get(at).and_then(|built| built.backfill)
            && self.may_backfill()
        {
            self.backfill_some(number, source);
        }
        let Some(built) = self.built.get_mut(at) else { return true };
        built.is_whole(&self.backfills)
            && self.totals.edit(at, built, |index| index.refresh_due(source))
    }

    pub(crate) fn get(&self, name: &Key) -> Option<&Built> {
        self.built.get(self.position(name)?)
    }

    /// The progress of an index's backfill, if it has one.
    pub(crate) fn backfill_percent(&self, built: &Built) -> Option<u8> {
        Some(self.backfills.get(&built.backfill?)?.percent)
    }

    fn position(&self, name: &Key) -> Option<usize> {
        self.built.binary_search_by(|built| built.name.cmp(name)).ok()
    }

    fn covering(&self, db: usize, key: &[u8]) -> impl Iterator<Item = &Built> {
        let near = self.prefixes.covering(db, key).filter_map(|at| self.built.get(at));
        near.filter(|built| built.index.covers(key))
    }

    fn backlogged(&self) -> impl Iterator<Item = &Built> {
        self.totals.backlogged.iter().filter_map(|at| self.built.get(*at))
    }

    fn may_backfill(&self) -> bool {
        !self.lacks_memory && !self.is_paused
    }

    fn empty_index(&self, name: &Key, schema: Schema) -> Index {
        Index::new(schema, xxh3_64(&name.name)).within(&self.room)
    }

    /// Starts, extends and drops indexes. Those of the `replaced` databases start again.
    fn rebuild(&mut self, store: &mut Store, replaced: &BTreeSet<usize>) {
        let mut former: BTreeMap<_, _> =
            self.built.drain(..).map(|it| (it.name.clone(), it)).collect();
        let (was_fed, catalog, mut started) =
            (!former.is_empty(), self.catalog.clone(), BTreeMap::new());
        self.followed = self.catalog.digest();
        self.generation += 1;
        let definitions = catalog.definitions().filter(|(key, _)| key.kind == Kind::INDEX);
        for (key, arguments) in definitions {
            let mut kept = former.remove(key);
            let is_current = !replaced.contains(&key.db);
            if let Some(built) = kept.take_if(|built| is_current && built.arguments == *arguments) {
                self.built.push(built);
                continue;
            }
            let extended = kept.take_if(|built| {
                is_current && Schema::parse(arguments).is_ok_and(|new| built.index.extend(new))
            });
            self.dropped.extend(kept.map(|built| built.index));
            let has_skipped = extended.as_ref().is_some_and(|built| built.has_skipped);
            let has_only_later_keys = extended.as_ref().is_some_and(|it| it.has_only_later_keys);
            // A definition of a later release stays in the catalog, and a query says what is wrong.
            let index = extended
                .map(|built| built.index)
                .or_else(|| Some(self.empty_index(key, Schema::parse(arguments).ok()?)));
            let Some(index) = index else { continue };
            let backfill = || *started.entry(key.db).or_insert_with(|| self.start_backfill(key.db));
            let backfill = (store.len(key.db) > 0).then(backfill);
            let built = Built {
                name: key.clone(),
                short_prefixes: prefixes::shortened(&index.schema().prefixes),
                inherited_backlog: index.backlog(),
                index,
                arguments: Arguments::clone(arguments),
                generation: self.generation,
                has_skipped,
                has_only_later_keys,
                backfill,
            };
            self.built.push(built);
        }
        self.dropped.extend(former.into_values().map(|built| built.index));
        self.drop_unused_backfills();
        let prefixes = self.built.iter().map(|it| (it.name.db, &*it.short_prefixes));
        (self.prefixes, self.totals) = (Prefixes::new(prefixes), Totals::default());
        self.built.iter().enumerate().for_each(|(at, built)| self.totals.add(at, built));
        if was_fed == self.built.is_empty() {
            store.set_change_feed(!was_fed);
            store.take_changes();
        }
    }
}
