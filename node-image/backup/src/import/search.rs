//! Keeps the target's search definitions equal to those of the source.
//!
//! A feed reports what its snapshot and stream say. The source is asked before the copy, so that
//! keys are indexed as they arrive, whenever a feed is in doubt, and at the cutover.

use std::time::{Duration, Instant};

use holdfast_search::{Catalog, Definitions, Replayed};

use super::Import;
use super::source::Primary;
use crate::error::{Error, Reason, Result};
use crate::scratch::{is_one_of, shown};

/// Redis' default. An index in a later database is found only in a snapshot or a stream.
const DATABASES_MIN: usize = 16;

/// Asking takes requests for each index, so the next time is this many durations later.
const PAUSE_FACTOR: u32 = 20;
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// The definitions of one primary of the source.
#[derive(Clone, Default)]
pub(super) struct Search {
    definitions: Definitions,
    /// The target has not got them yet.
    is_changed: bool,
    is_in_doubt: bool,
    /// The source has no search, or does not allow the requests.
    is_refused: bool,
    next_ask: Option<Instant>,
}

impl Search {
    /// Takes an auxiliary field of the snapshot.
    pub(super) fn read_aux(&mut self, key: &[u8], value: &[u8]) -> Result {
        self.is_changed |= self.definitions.read_aux(key, value).map_err(Error::of_search)?;
        Ok(())
    }

    /// Takes a request of the stream. False if it may change keys, so that it must be routed.
    pub(super) fn replay(&mut self, db: usize, args: &[&[u8]]) -> Result<bool> {
        if is_one_of(args, &["flushall", "flushdb"]) {
            self.definitions.flush(is_one_of(args, &["flushdb"]).then_some(db));
            self.is_changed = true;
        }
        self.is_in_doubt |= is_one_of(args, &["flushall", "flushdb", "swapdb"]);
        match self.definitions.replay(db, args).map_err(Error::of_search)? {
            Replayed::Unrelated => return Ok(false),
            Replayed::Applied => {}
            Replayed::DeletesKeys => {
                let request = shown(args);
                return Reason::SourceUnavailable
                    .fail(format!("the source has run {request}; copying again"));
            }
            _ => self.is_in_doubt = true,
        }
        self.is_changed = true;
        Ok(true)
    }

    /// The snapshot may have had no definitions, or some that cannot be read.
    pub(super) fn on_snapshot_end(&mut self) {
        self.is_in_doubt = true;
    }

    /// For a feed that is not notified of changes.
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
}

impl Import<'_> {
    pub(super) fn resolve_doubts(&mut self) -> Result {
        let is_due = |search: &Search| search.is_in_doubt && search.next_ask < Some(Instant::now());
        let mut due = self.primaries.iter_mut().filter(|one| is_due(&one.search));
        due.try_for_each(|one| one.ask_definitions(self.target.databases()))
    }

    pub(super) fn define_changes(&mut self) -> Result {
        if self.primaries.iter().any(|one| one.search.is_changed) { self.define() } else { Ok(()) }
    }

    /// Queues the definitions for the target, and shows what is left out of them.
    pub(super) fn define(&mut self) -> Result {
        if !self.record.has_older {
            self.older_catalog = Catalog::default();
        }
        self.primaries.iter_mut().for_each(|one| one.search.is_changed = false);
        let shards = self.primaries.iter().map(|one| &one.search.definitions);
        let (catalog, mut notices) =
            Definitions::combine(shards.clone(), &self.older_catalog, self.target.databases());
        let copied = shards.zip(&self.feeds).filter(|(_, feed)| feed.is_copied());
        notices.extend(copied.flat_map(|(definitions, _)| definitions.gaps()));
        self.target.define(&catalog, notices)?;
        self.meter.update(|progress| progress.step = self.target.with_notices(&self.activity));
        Ok(())
    }

    /// Asks the source once more, and fails unless every primary of the target has the result.
    pub(super) fn compare_definitions(&mut self) -> Result {
        let databases = self.target.databases();
        self.primaries.iter_mut().try_for_each(|one| one.ask_definitions(databases))?;
        self.define()?;
        self.target.check_catalogs()
    }
}
