//! The threads of search. None starts before it is needed.
//!
//! Coordinators wait for other nodes' cursors, and both wait for answers that may need the
//! background thread. So the three must not share a pool.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, Weak};
use std::thread::{Builder, Thread};
use std::time::{Duration, Instant};

use holdfast_search::IndexGraph;
use holdfast_search::Indexes;

use super::graph_cache::VECTORS_MIN;
use crate::config::Config;
use crate::disk::graph_files;

/// More commands than this wait for a coordinator.
pub(super) const COORDINATORS_MAX: usize = 32;
/// The same on a full node. Some are left when others wait for a backfill.
const COORDINATORS_MIN: usize = 10;
/// The free memory for each. Its thread, its plan and its first rows take about a third of that.
const BYTES_PER_COORDINATOR: usize = 2 << 20;

/// More reads of this node's cursors by other nodes than this wait for a thread.
const CURSOR_READERS_MAX: usize = 8;

/// A thread of a pool ends once it has had no work for this long.
const IDLE_MAX: Duration = Duration::from_secs(30);

/// A thread is replaced after work that took this long. The allocator would keep the pages of its
/// largest result for it, even once other threads have freed their contents.
const LONG_WORK: Duration = Duration::from_millis(10);

/// The steps of one graph before the next gets its turn.
const GRAPH_STEPS: usize = 64;

/// With the directory of their files, and the memory that the process must stay below.
type Graphs = (Vec<IndexGraph>, PathBuf, usize);

type Work = Box<dyn FnOnce() + Send>;

#[derive(Default)]
pub(super) struct Threads {
    /// The memory that the data left when the latest command came.
    pub(super) free_bytes: usize,
    coordinators: Pool,
    large_coordinator: Pool,
    cursor_readers: Pool,
    background: Pool,
    saver: Pool,
    graphs: Option<Thread>,
    workers: Arc<Mutex<Arc<Graphs>>>,
    /// That of the indexes which `workers` are for.
    generation: u64,
}

impl Threads {
    /// Runs work that waits for nodes. Large queries run one at a time.
    pub(super) fn coordinate(&self, is_large: bool, work: impl FnOnce() + Send + 'static) {
        if is_large {
            self.large_coordinator.run("search-large", 1, Box::new(work));
        } else {
            let count = self.free_bytes / BYTES_PER_COORDINATOR;
            self.coordinators.run(
                "search",
                count.clamp(COORDINATORS_MIN, COORDINATORS_MAX),
                Box::new(work),
            );
        }
    }

    /// Whether several commands are being coordinated.
    pub(super) fn is_busy(&self) -> bool {
        let queue = lock(&self.coordinators.0.0);
        queue.threads.saturating_sub(queue.idle) + queue.work.len() > 1
    }

    /// Whether many commands wait for a coordinator.
    pub(super) fn has_backlog(&self) -> bool {
        lock(&self.coordinators.0.0).work.len() > COORDINATORS_MIN / 2
    }

    /// Runs work that waits for shards, and for which another node's coordinator waits.
    pub(super) fn read_cursor(&self, work: impl FnOnce() + Send + 'static) {
        self.cursor_readers.run("search-cursor", CURSOR_READERS_MAX, Box::new(work));
    }

    /// Runs work that only takes long.
    pub(super) fn in_background(&self, work: impl FnOnce() + Send + 'static) {
        self.background.run("search-rows", 1, Box::new(work));
    }

    /// Runs work that waits for the disk.
    pub(super) fn save_graphs(&self, work: impl FnOnce() + Send + 'static) {
        self.saver.run("search-save", 1, Box::new(work));
    }

    pub(super) fn is_current(&self, indexes: &Indexes) -> bool {
        self.generation == indexes.generation()
    }

    /// Has the graph thread do the queued work of these indexes.
    pub(super) fn build_graphs(&mut self, indexes: &Indexes, config: &Config, hard_bytes: usize) {
        if !self.is_current(indexes) {
            self.generation = indexes.generation();
            *lock(&self.workers) =
                Arc::new((indexes.graphs(), graph_files::directory(config), hard_bytes));
        }
        if self.graphs.is_none() && !lock(&self.workers).0.is_empty() {
            let workers = Arc::downgrade(&self.workers);
            match Builder::new().name("search-graph".into()).spawn(move || build(&workers)) {
                Ok(handle) => self.graphs = Some(handle.thread().clone()),
                Err(error) => tracing::warn!("failed to start the graph thread: {error}"),
            }
        }
        if indexes.has_urgent_backlog() {
            self.graphs.iter().for_each(Thread::unpark);
        }
    }
}

fn build(workers: &Weak<Mutex<Arc<Graphs>>>) {
    while let Some(workers) = workers.upgrade().map(|workers| Arc::clone(&lock(&workers))) {
        let step = |graph: &&IndexGraph| {
            let progress = graph.worker.progress();
            if progress.is_new && !graph.has_all_vectors {
                // Queries wait for the backfill, so it gets the CPU first.
                return false;
            } else if progress.is_new && progress.queued >= VECTORS_MIN {
                graph_files::restore(&workers.1, graph, workers.2);
            }
            (0..GRAPH_STEPS).take_while(|_| graph.worker.step()).count() > 0
        };
        if workers.0.iter().filter(step).count() == 0 {
            std::thread::park_timeout(Duration::from_secs(1));
        }
    }
}

#[derive(Default)]
struct Pool(Arc<(Mutex<Queue>, Condvar)>);

#[derive(Default)]
struct Queue {
    work: VecDeque<Work>,
    threads: usize,
    threads_max: usize,
    idle: usize,
}

impl Pool {
    fn run(&self, name: &'static str, threads_max: usize, work: Work) {
        let mut queue = lock(&self.0.0);
        queue.work.push_back(work);
        queue.threads_max = threads_max;
        if queue.work.len() > queue.idle && queue.threads < threads_max {
            // Otherwise the work stays queued, and the next call tries again.
            queue.threads += usize::from(self.spawn(name));
        }
        drop(queue);
        self.0.1.notify_one();
    }

    fn spawn(&self, name: &'static str) -> bool {
        let pool = Self(Arc::clone(&self.0));
        let spawned = Builder::new().name(name.into()).spawn(move || pool.serve(name));
        spawned
            .inspect_err(|error| tracing::warn!("failed to start a thread for search: {error}"))
            .is_ok()
    }

    fn serve(&self, name: &'static str) {
        loop {
            let mut queue = lock(&self.0.0);
            queue.idle += 1;
            let waited = self.0.1.wait_timeout_while(queue, IDLE_MAX, |it| it.work.is_empty());
            queue = waited.unwrap_or_else(PoisonError::into_inner).0;
            queue.idle -= 1;
            let is_needed = queue.threads <= queue.threads_max;
            let Some(work) = queue.work.pop_front_if(|_| is_needed) else {
                queue.threads -= 1;
                self.0.1.notify_one();
                return;
            };
            drop(queue);
            let began = Instant::now();
            // Whoever waits for the work notices that it has ended.
            let _ = catch_unwind(AssertUnwindSafe(work));
            if began.elapsed() >= LONG_WORK && self.spawn(name) {
                return;
            }
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
