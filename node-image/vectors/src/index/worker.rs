//! The queue of a graph's work, and the worker that does it.
//!
//! ```text
//!   queue --> plan, under the read lock --> planned --> commit, under the write lock
//! ```
//!
//! Nobody ever waits for the write lock, because readers would then have to wait behind that thread
//! until it is scheduled. If a reader is in the way, the change stays in `planned`, and the next
//! step or the next reader commits it. So a reader waits at most for one commit.
//!
//! When the last live vector goes, the next change drops the whole graph, and repairs no link.
//!
//! Invariant: at most one change is being planned or is in `planned`.

mod cache;

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, Weak};

use super::Handle;
use crate::graph::{Change, Graph, NodeId, mix};
use crate::space::{Space, Vector};

/// Does the queued work of one graph. It does not keep its index alive.
#[derive(Debug, Clone)]
pub struct Worker(Weak<Shared>);

impl Worker {
    pub(super) fn new(shared: &Arc<Shared>) -> Self {
        Self(Arc::downgrade(shared))
    }

    /// Does one insertion or removal. False if none is left, or the index is gone.
    pub fn step(&self) -> bool {
        self.0.upgrade().is_some_and(|shared| shared.step())
    }
}

#[derive(Debug)]
pub(super) struct Shared {
    linked: RwLock<Linked>,
    queue: Mutex<Queue>,
    /// Held during a step, in case clones of the worker run on several threads.
    turn: Mutex<()>,
    ef_construction: usize,
    seed: u64,
}

#[derive(Debug)]
pub(super) struct Linked {
    /// The key of a node is its handle.
    pub(super) graph: Graph,
    pub(super) unlinked_from: Handle,
    ids: BTreeMap<Handle, NodeId>,
    /// Sorted. Any other live handle below `gaps_end` has been in the graph from its start.
    pub(super) gaps: Vec<Handle>,
    pub(super) gaps_end: Handle,
}

#[derive(Debug, Default)]
struct Queue {
    insertions: BTreeMap<Handle, Vector>,
    /// A removal stays here until it is committed.
    removals: BTreeSet<Handle>,
    /// An insertion has left the queue and is not committed.
    is_inserting: bool,
    has_just_removed: bool,
    /// All that is in the graph or on its way there has been removed.
    is_all_removed: bool,
    planned: Option<Planned>,
    /// For the worker to free, without a lock.
    unused: Option<Box<dyn Any + Send>>,
    /// A vector has been on its way into the graph.
    has_begun: bool,
    /// Any of the insertions may be on its way.
    is_restoring: bool,
    /// A save has no memory for the pages that a step would copy.
    is_frozen: bool,
    unsaved: usize,
}

#[derive(Debug)]
enum Planned {
    Change(Handle, Change),
    Clearing,
    /// With the vectors of its gaps.
    Restoring(Box<Linked>, BTreeMap<Handle, Vector>),
}

impl Shared {
    pub(super) fn new(space: Space, m: usize, ef_construction: usize, seed: u64) -> Self {
        let graph = Graph::new(space, m);
        let (unlinked_from, ids, gaps, gaps_end) = Default::default();
        let linked = RwLock::new(Linked { graph, unlinked_from, ids, gaps, gaps_end });
        Self { linked, queue: Mutex::default(), turn: Mutex::new(()), ef_construction, seed }
    }

    pub(super) fn queue_insertion(&self, handle: Handle, vector: Vector) {
        self.queue().insertions.insert(handle, vector);
    }

    pub(super) fn queue_removal(&self, handle: Handle, is_last: bool) {
        let mut queue = self.queue();
        queue.is_all_removed |= is_last;
        if queue.insertions.remove(&handle).is_none() || queue.is_restoring {
            queue.removals.insert(handle);
        }
    }

    pub(super) fn backlog(&self) -> usize {
        let queue = self.queue();
        queue.insertions.len() + usize::from(queue.is_inserting)
    }

    /// The graph, and whether it may hold removed handles.
    pub(super) fn read(&self) -> (RwLockReadGuard<'_, Linked>, bool) {
        // Commits hold the queue's lock, so the read lock is free here.
        let mut queue = self.queue();
        self.try_commit(&mut queue);
        (self.linked(), !queue.removals.is_empty())
    }

    fn step(&self) -> bool {
        let _turn = self.turn();
        let mut queue = self.queue();
        if queue.is_frozen {
            return false;
        } else if let Some(unused) = queue.unused.take() {
            drop(queue);
            drop(unused);
            return true;
        }
        if queue.planned.is_none() && std::mem::take(&mut queue.is_all_removed) {
            queue.planned = Some(Planned::Clearing);
        }
        if queue.planned.is_none() {
            // Writers wait for insertions, and removals free memory, so they take turns.
            let may_remove = queue.insertions.is_empty() || !queue.has_just_removed;
            let removal = queue.removals.first().copied().filter(|_| may_remove);
            queue.has_just_removed = removal.is_some();
            let (handle, vector) = if let Some(handle) = removal {
                (handle, None)
            } else if let Some((handle, vector)) = queue.insertions.pop_first() {
                (queue.is_inserting, queue.has_begun) = (true, true);
                (handle, Some(vector))
            } else {
                return false;
            };
            drop(queue);
            let change = self.plan(handle, vector);
            queue = self.queue();
            if change.is_none() {
                queue.removals.remove(&handle);
            }
            queue.planned = change.map(|change| Planned::Change(handle, change));
        }
        self.try_commit(&mut queue);
        if queue.planned.is_some() {
            drop(queue);
            std::thread::yield_now();
        }
        true
    }

    fn plan(&self, handle: Handle, vector: Option<Vector>) -> Option<Change> {
        let Linked { graph, ids, .. } = &*self.linked();
        let Some(vector) = vector else { return graph.plan_removal(*ids.get(&handle)?) };
        let level = graph.seeded_level(mix(self.seed).wrapping_add(handle.0));
        Some(graph.plan_insertion(handle.0, vector, level, self.ef_construction))
    }

    fn try_commit(&self, queue: &mut Queue) {
        if queue.planned.is_some()
            && let Ok(mut linked) = self.linked.try_write()
            && let Some(planned) = queue.planned.take()
        {
            let (handle, change) = match planned {
                Planned::Change(handle, change) => (handle, change),
                Planned::Clearing => {
                    let (graph, ids) = (linked.graph.take(), std::mem::take(&mut linked.ids));
                    let removals = std::mem::take(&mut queue.removals);
                    queue.unused = Some(Box::new((graph, ids, removals)));
                    return;
                }
                Planned::Restoring(restored, gaps) => {
                    *linked = *restored;
                    return queue.on_restored(gaps, linked.gaps_end);
                }
            };
            queue.unsaved += 1;
            let id = linked.graph.commit(change);
            if std::mem::take(&mut queue.is_inserting) {
                linked.ids.insert(handle, id);
                linked.unlinked_from = Handle(handle.0 + 1);
                if linked.gaps.last().is_some_and(|last| *last <= handle) {
                    linked.unlinked_from = linked.unlinked_from.max(linked.gaps_end);
                    (linked.gaps, linked.gaps_end) = Default::default();
                }
            } else {
                linked.ids.remove(&handle);
                queue.removals.remove(&handle);
            }
        }
    }

    fn turn(&self) -> MutexGuard<'_, ()> {
        self.turn.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn linked(&self) -> RwLockReadGuard<'_, Linked> {
        self.linked.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
