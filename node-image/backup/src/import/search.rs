//! Keeps the target's search definitions equal to those of the source.
//!
//! Snapshots and streams report them. The source is asked before the copy, so that
//! keys are indexed as they arrive, whenever a stream leaves a doubt, and at the cutover.

use std::time::{Duration, Instant};

use holdfast_search::{Catalog, Definitions, Replayed};

use super::source::Primary;
use crate::error::{Error, Result};
use crate::scratch::is_one_of;

/// Redis' default. An index in a later database is found only in a snapshot or a stream.
const DATABASES_MIN: usize = 16;

/// Asking takes requests for each index, so the next time is this many durations later.
const PAUSE_FACTOR: u32 = 20;
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// The definitions of one primary of the source.
#[derive(Clone, Default)]
pub(super) struct Search {
    pub(super) definitions: Definitions,
    /// The target has not got them yet.
    pub(super) is_changed: bool,
    is_in_doubt: bool,
    /// The source has no search, or does not allow the requests.
    is_refused: bool,
    next_ask: Option<Instant>,
}

impl Search {
    /// Starts from what the target has.
    pub(super) fn recalled(catalog: &Catalog, is_holdfast: bool) -> Self {
        let definitions =
            if is_holdfast { catalog.clone().into() } else { Definitions::recalled(catalog) };
        Self { definitions, is_changed: true, ..Self::default() }
    }

    /// Takes an auxiliary field of the snapshot.
    pub(super) fn read_aux(&mut self, key: &[u8], value: &[u8]) -> Result {
        self.is_changed |= self.definitions.read_aux(key, value).map_err(Error::of_search)?;
        Ok(())
    }

    /// Takes a request of the stream.
    pub(super) fn replay(&mut self, db: usize, args: &[&[u8]]) -> Result<Replayed> {
        if is_one_of(args, &["flushall", "flushdb"]) {
            self.definitions.flush(is_one_of(args, &["flushdb"]).then_some(db));
            self.is_changed = true;
        }
        self.is_in_doubt |= is_one_of(args, &["flushall", "flushdb", "swapdb"]);
        let replayed = self.definitions.replay(db, args).map_err(Error::of_search)?;
        self.is_changed |= replayed != Replayed::Unrelated;
        self.is_in_doubt |= !matches!(replayed, Replayed::Unrelated | Replayed::Applied);
        Ok(replayed)
    }

    /// The snapshot may have had no definitions, or some that cannot be read.
    pub(super) fn on_snapshot_end(&mut self) {
        self.is_in_doubt = true;
    }

    /// For a scan, which is not notified of changes.
    pub(super) fn on_time_passed(&mut self) {
        self.is_in_doubt |= !self.is_refused;
    }
}

impl Primary {
    pub(super) fn ask_definitions(&mut self, databases: usize) -> Result {
        let (mut definitions, started) = (self.search.definitions.clone(), Instant::now());
        let (is_holdfast, databases) = (self.is_holdfast, databases.max(DATABASES_MIN));
        let is_answered =
            definitions.ask(is_holdfast, databases, &mut |db, args| self.try_in(db, args))?;
        self.search = Search {
            definitions,
            is_changed: true,
            is_in_doubt: false,
            is_refused: !is_answered,
            next_ask: Some(Instant::now() + PAUSE_MAX.min(started.elapsed() * PAUSE_FACTOR)),
        };
        Ok(())
    }

    pub(super) fn resolve_doubts(&mut self, databases: usize) -> Result {
        let is_due = self.search.is_in_doubt && self.search.next_ask < Some(Instant::now());
        if is_due { self.ask_definitions(databases) } else { Ok(()) }
    }
}
