//! `HOLDFAST TOP`: tracks hot keys for a time, during which a primary also searches for large ones.
//!
//! The search has only a shared reference to the store, so it neither touches nor expires a key.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use holdfast_store::store::Store;
use holdfast_wire::top::{KEYS_MAX, Report, Search};

use super::Cost;
use super::sketch::{Key, Ranking, Sketch};
use crate::engine::core::Core;
use crate::engine::persistence::boot;
use crate::messages::shared::top::Request;

/// All searches together run for one slice, and then pause.
const SLICE: Duration = Duration::from_micros(500);
pub(super) const PAUSE_MS: u64 = 5;
/// The buckets between two readings of the clock.
const STEP_BUCKETS: usize = 4;

#[derive(Default)]
pub(super) struct Samples {
    running: Vec<Sample>,
    paused_until: Option<Instant>,
}

struct Sample {
    request: Weak<Request>,
    end: Instant,
    /// By commands, CPU time and bytes.
    hot: [Sketch; 3],
    large: Ranking,
    search: Option<Search>,
    database: usize,
    cursor: u64,
}

impl Samples {
    pub(super) fn count(&self) -> usize {
        self.running.len()
    }

    pub(super) fn add(&mut self, key: Key<'_>, share: Cost) {
        for sample in &mut self.running {
            for (sketch, amount) in sample.hot.iter_mut().zip([1, share.cpu_ns, share.bytes]) {
                sketch.add(key, amount);
            }
        }
    }
}

/// Starts the new samples, searches for a slice if one is due, and reports those that are over.
pub(super) fn advance(core: &mut Core, now: Instant) {
    for request in core.shared.top.take().iter().filter_map(Weak::upgrade) {
        let searches = !core.replication.is_replica() && !boot::is_loading(core);
        let keys = (0..core.store.config().databases).map(|db| core.store.visible_len(db)).sum();
        core.hot_keys.samples.running.push(Sample {
            request: Arc::downgrade(&request),
            end: now + request.duration,
            hot: [KEYS_MAX; 3].map(Sketch::new),
            large: Ranking::new(KEYS_MAX),
            search: searches.then_some(Search { keys, ..Search::default() }),
            database: 0,
            cursor: 0,
        });
    }
    let Samples { running, paused_until } = &mut core.hot_keys.samples;
    if paused_until.is_none_or(|until| now >= until) {
        let count = running.len() as u32;
        running.iter_mut().for_each(|it| it.search_for(SLICE / count, &core.store, core.now_ms));
        *paused_until = Some(Instant::now() + Duration::from_millis(PAUSE_MS));
    }
    for sample in running.extract_if(.., |it| now >= it.end || it.request.strong_count() == 0) {
        if let Some(request) = sample.request.upgrade() {
            request.report.get_or_init(|| sample.report());
            core.to_bus.wake();
        }
    }
}

impl Sample {
    fn search_for(&mut self, slice: Duration, store: &Store, now_ms: i64) {
        let (Some(search), began) = (&mut self.search, Instant::now()) else { return };
        while !search.is_complete && began.elapsed() < slice {
            let db = self.database;
            self.cursor = store.scan(db, self.cursor, STEP_BUCKETS, |view| {
                search.visited += 1;
                if !view.is_expired(now_ms)
                    && let Some(bytes) = store.entry_bytes(db, view.key)
                {
                    self.large.offer(Key::new(db, view.key), bytes as u64, view.type_name());
                }
            });
            self.database += usize::from(self.cursor == 0);
            search.is_complete = self.database >= store.config().databases;
        }
    }

    fn report(&self) -> Report {
        let [commands, cpu_ns, network_bytes] = self.hot.each_ref().map(Sketch::keys);
        let memory_bytes = self.large.keys();
        Report { commands, cpu_ns, network_bytes, memory_bytes, search: self.search }
    }
}
