//! Gives every primary of the target the same search definitions.

use holdfast_search::Catalog;
use holdfast_wire::slot::Slot;

use super::{Primary, Target};
use crate::error::{Error, Reason, Result};
use crate::follower::Destination;
use crate::net::text;

/// A condition's message has limited room. The log has every notice.
const NOTICES_SHOWN_MAX: usize = 4;

impl Primary {
    /// Nothing may be queued.
    fn stored_catalog(&mut self) -> Result<Catalog> {
        let reply = self.node.call(&["HOLDFAST", "SEARCH-CATALOG"])?;
        Catalog::decode(reply.as_bytes().unwrap_or_default()).map_err(Error::of_search)
    }

    /// An index whose definition came after its keys may still overflow `maxmemory`, and an open
    /// node would then evict. Nothing may be queued.
    pub(super) fn await_backfills(&mut self) -> Result {
        const BUILDING: &str = "search_number_of_active_indexes_indexing:";
        let is_building = |line: &str| line.strip_prefix(BUILDING).is_some_and(|it| it != "0");
        while text(&self.node.try_call(&["INFO", "search"])?).lines().any(is_building) {
            self.keys()?;
            std::thread::sleep(std::time::Duration::from_millis(200));
        }
        Ok(())
    }

    fn write_catalog(&mut self) -> Result {
        self.write(self.db, &Catalog::command(&self.catalog.encode(), true))
    }
}

impl Target {
    /// The definitions that an earlier attempt has left.
    pub(crate) fn stored_catalog(&mut self) -> Result<Catalog> {
        self.flush()?;
        let mut merged = Catalog::default();
        for primary in &mut self.primaries {
            primary.catalog = primary.stored_catalog()?;
            merged.merge(&primary.catalog);
        }
        Ok(merged)
    }

    pub(super) fn has_first_slot(&self) -> bool {
        self.positions().slots_where(|position| !position.is_partial).contains(Slot(0))
    }

    /// Gives every primary the definitions of the owner of slot 0. Only that slot's position says
    /// how current they are, and another shard may have missed a batch that took a change back.
    pub(super) fn align_catalogs(&mut self) -> Result {
        if !self.has_first_slot() {
            return Ok(());
        }
        let catalog = self.primaries[self.owners[0]].stored_catalog()?;
        for primary in &mut self.primaries {
            if primary.stored_catalog()? != catalog {
                primary.write(0, &Catalog::command(&catalog.encode(), true))?;
            }
        }
        self.flush()
    }

    /// Queues new definitions. `notices` say what they lack, and replace the earlier ones.
    pub(crate) fn define(&mut self, catalog: &Catalog, mut notices: Vec<String>) -> Result {
        notices.sort();
        notices.dedup();
        for notice in notices.iter().filter(|it| self.notices.binary_search(it).is_err()) {
            tracing::warn!("Search: {notice}.");
        }
        self.notices = notices;
        self.primaries.iter_mut().filter(|one| one.catalog != *catalog).try_for_each(|primary| {
            primary.catalog = catalog.clone();
            primary.write_catalog()
        })
    }

    /// Fails unless each primary has the definitions that it was given.
    pub(crate) fn check_catalogs(&mut self) -> Result {
        self.flush()?;
        for primary in &mut self.primaries {
            if primary.stored_catalog()? != primary.catalog {
                return Reason::ContentMismatch.fail(format!(
                    "the search indexes of {} differ from the source's; loading again",
                    primary.node.address
                ));
            }
        }
        Ok(())
    }

    /// A summary or a step, and what the definitions lack.
    pub(crate) fn with_notices(&self, text: &str) -> String {
        let shown = self.notices.iter().take(NOTICES_SHOWN_MAX);
        let text = shown.fold(text.to_owned(), |text, notice| format!("{text}. Search: {notice}"));
        match self.notices.len().saturating_sub(NOTICES_SHOWN_MAX) {
            0 => text,
            more => format!("{text}. The log has {more} more warnings"),
        }
    }
}
