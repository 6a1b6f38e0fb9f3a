//! The continuous archive: each shard's replication stream in segments, and a catalog of them.
//!
//! ```text
//!   followers ──> memory ──┬── every 3 s under writes ──> a journal entry for all shards
//!                          └── 4 MiB or 200 entries ────> a checkpoint: segments, then the catalog
//! ```
//!
//! Segments and a catalog for every upload would cost by the second, whatever is written. With the
//! journal, an upload is one small object, which the next checkpoint replaces.
//!
//! - The stored catalog names only what is stored. A new process continues from it.
//! - A time is offered only after the store had it while the catalog still named this agent as its
//!   owner. A successor claims the catalog before it reads the journal, so it has all those times.

mod bounds;
mod catalog;
mod chain;
pub(crate) mod follow;
mod history;
mod publish;
pub(crate) mod timeline;

pub(crate) use catalog::{Catalog, ChainRange};
pub(crate) use chain::Chain;
pub(crate) use history::{Chunk, Found, History};
pub(crate) use publish::Urgency;

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Condvar, Mutex};
use std::time::Duration;

use holdfast_wire::ledger::Lineage;
use holdfast_wire::log_mark::{self, Position, StreamMark};
use holdfast_wire::slot::SlotSet;

use crate::error::{Reason, Result, lock};
use crate::format::{OBJECT_BYTES_MAX, Snapshot};
use bounds::Bounds;
use chain::next_second;
use publish::Stored;

/// Even an idle archive advances within this time. Otherwise its cluster may be gone.
pub(crate) const SILENCE: Duration = Duration::from_secs(7 * 60);

/// The mark that a request of the stream carries.
pub(crate) fn mark_in(args: &[&[u8]]) -> Result<Option<StreamMark>> {
    match args {
        [b"REPLCONF", _, _, name, json] if *name == log_mark::NAME.as_bytes() => {
            serde_json::from_slice(json).map(Some).map_err(|error| {
                Reason::CorruptObject.error(format!("invalid mark in the stream: {error}"))
            })
        }
        _ => Ok(None),
    }
}

/// What has been read from the nodes.
#[derive(Default)]
struct Live {
    history: History,
    /// The agent has claimed the catalog, and knows of no successor.
    is_owner: bool,
    /// The first second that has all writes.
    written_ms: i64,
    /// There are writes that no upload has taken yet.
    has_writes: bool,
    /// The catalog was deleted, damaged or claimed late, so it may name objects that are gone.
    has_doubt: bool,
    /// The last mark that this process has read was the final one of the last shard.
    has_stopped: bool,
}

/// The times that can be restored.
#[derive(Debug, Default)]
pub(crate) struct Offer {
    pub(crate) windows: Vec<(i64, i64)>,
    /// Every write before this time is in the last window.
    pub(crate) archived_ms: Option<i64>,
    /// There are later writes.
    pub(crate) is_behind: bool,
    /// Some shard has not been seen to shut down.
    pub(crate) is_unfinished: bool,
}

pub(crate) struct Archive {
    /// Locked before `live`, and during requests to the store.
    stored: Mutex<Stored>,
    live: Mutex<Live>,
    /// Signals that `live` has enough for an object.
    filled: Condvar,
    /// The number of bases that are being uploaded.
    uploads: AtomicUsize,
    /// The number of segments and parts that were stored since [`Archive::take_added`].
    added: AtomicUsize,
}

impl Archive {
    /// `agent` identifies this process.
    pub(crate) fn new(agent: String, is_continuous: bool, retention_ms: Option<i64>) -> Self {
        let stored = Mutex::new(Stored::new(agent, is_continuous, Bounds::new(retention_ms)));
        let (live, filled, uploads, added) = Default::default();
        Self { stored, live, filled, uploads, added }
    }

    pub(crate) fn is_owner(&self) -> bool {
        lock(&self.live).is_owner
    }

    pub(crate) fn with_catalog<T>(&self, change: impl FnOnce(&mut Catalog) -> T) -> T {
        change(&mut lock(&self.live).history.catalog)
    }

    pub(crate) fn pending_bytes(&self) -> usize {
        lock(&self.live).history.tail_bytes()
    }

    /// Waits until the pending bytes fill an object, or the time is over.
    pub(crate) fn wait_for_object(&self, timeout: Duration) {
        let is_small = |live: &mut Live| live.history.tail_bytes() < OBJECT_BYTES_MAX;
        drop(self.filled.wait_timeout_while(lock(&self.live), timeout, is_small));
    }

    /// The first second that has all writes.
    pub(crate) fn written_ms(&self) -> i64 {
        lock(&self.live).written_ms
    }

    /// Finds or starts the chain of a primary with these slots. Returns the offset to read from.
    /// Without a lineage, the chain gets no timeline, which only a standby needs.
    pub(crate) fn attach(
        &self,
        position: &Position,
        slots: &SlotSet,
        lineage: Option<&Lineage>,
    ) -> Option<u64> {
        let mut live = lock(&self.live);
        let offset = live.is_owner.then(|| live.history.catalog.attach(position, slots))?;
        lineage.iter().for_each(|lineage| live.history.catalog.describe(lineage));
        Some(offset)
    }

    /// False if the stream's chain does not continue at `start`, as after a failover.
    pub(crate) fn append(&self, stream: &str, start: u64, chunk: &Chunk) -> bool {
        let live = &mut *lock(&self.live);
        let Some(chain) = live.history.catalog.open_chain(stream).filter(|_| live.is_owner) else {
            return false;
        };
        if let Some(marks) = chunk.last_write {
            let before = chunk.marks[..marks].last();
            let before = before.map_or(chain.last_ms(), |(_, one)| one.mark.time_ms);
            (live.written_ms, live.has_writes) = (live.written_ms.max(next_second(before)), true);
        }
        let before = chain.news();
        let is_open = live.history.append(stream, start, chunk);
        if live.history.tail_bytes() >= OBJECT_BYTES_MAX {
            self.filled.notify_all();
        }
        // A standby waits for a token, a promotion or a handoff as it does for a write.
        if let Some(chain) = live.history.catalog.open_chain(stream)
            && chain.news() != before
        {
            live.written_ms = live.written_ms.max(next_second(chain.last_ms()));
            live.has_writes = true;
        }
        if let Some((_, mark)) = chunk.marks.last() {
            live.has_stopped = mark.is_final && live.history.catalog.has_stopped();
            if live.has_stopped {
                live.history.catalog.seal();
            }
        }
        is_open
    }

    /// Whether a stream's chain lacks a base that is younger than `since_ms`, and has this key.
    pub(crate) fn needs_base(&self, stream: &str, since_ms: i64, key: Option<&str>) -> bool {
        self.with_catalog(|catalog| {
            catalog.open_chain(stream).is_some_and(|chain| {
                chain
                    .usable_bases()
                    .next_back()
                    .is_none_or(|base| base.mark.time_ms < since_ms || base.key.as_deref() != key)
            })
        })
    }

    /// Adds the base that `upload` stores. Until then, nothing refers to its parts.
    pub(crate) fn add_base(&self, upload: impl FnOnce() -> Result<Snapshot>) -> Result {
        self.uploads.fetch_add(1, SeqCst);
        let result = upload().map(|base| {
            self.added.fetch_add(base.parts as usize, SeqCst);
            self.with_catalog(|catalog| catalog.add_base(&base));
        });
        self.uploads.fetch_sub(1, SeqCst);
        result
    }

    pub(crate) fn is_adding_base(&self) -> bool {
        self.uploads.load(SeqCst) > 0
    }

    /// True once when the store must be audited at once.
    pub(crate) fn take_doubt(&self) -> bool {
        std::mem::take(&mut lock(&self.live).has_doubt)
    }

    pub(crate) fn take_added(&self) -> usize {
        self.added.swap(0, SeqCst)
    }

    pub(crate) fn offer(&self) -> Offer {
        let stored = lock(&self.stored);
        let (windows, live) = (stored.windows(), lock(&self.live));
        let (written_ms, newest) = (live.written_ms, live.history.catalog.clone());
        let is_unfinished = !live.has_stopped;
        drop(live);
        let end_ms = windows.last().map(|(_, end_ms)| *end_ms);
        let is_behind = end_ms < Some(written_ms);
        let archived_ms = if is_behind { end_ms } else { end_ms.max(newest.end_ms()) };
        Offer { windows, archived_ms, is_behind, is_unfinished }
    }
}
