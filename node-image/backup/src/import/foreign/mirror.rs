//! Gives the target what the source has beside its keys: libraries and search definitions.
//!
//! Each is the union of what the primaries have. While some slots are not followed, nothing is
//! removed, because their primary may be the only one that has it.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_search::{Catalog, Definitions};
use holdfast_wire::slot::SlotSet;

use super::{Foreign, Stream};
use crate::error::Result;
use crate::import::psync::Links;
use crate::import::record::{Doubts, Record};
use crate::import::route::Router;
use crate::import::search::Search;
use crate::target::Target;

/// What the target has once its queue has run.
#[derive(Default)]
pub(super) struct Held {
    libraries: Vec<Arc<[u8]>>,
    catalog: Catalog,
    /// The record that was written with the libraries. `None` if the shards may differ.
    record: Option<Record>,
    /// The number of primaries that the catalog is of, and whether it is only theirs.
    made_of: Option<(usize, bool)>,
}

impl Foreign<'_> {
    /// Starts from what the target has now.
    pub(crate) fn read_target(&mut self, target: &mut Target) -> Result {
        let mut libraries: Vec<Arc<[u8]>> = Vec::new();
        for library in target.stored_libraries()?.into_iter().flatten().map(Arc::<[u8]>::from) {
            if Record::parse(&library).is_none() && !libraries.contains(&library) {
                libraries.push(library);
            }
        }
        self.held = Held { libraries, catalog: target.stored_catalog()?, ..Held::default() };
        target.is_new = false;
        Ok(())
    }

    /// Gives each primary a stream. A target that was connected again may have lost any write.
    pub(crate) fn open_streams(&mut self, target: &mut Target) -> Result {
        let mut old = BTreeMap::new();
        if target.is_new {
            old = std::mem::take(&mut self.streams);
            self.read_target(target)?;
        }
        for primary in &mut self.primaries {
            let address = &primary.server.address;
            if !self.streams.contains_key(address) {
                let links = old.remove(address).map_or_else(Links::default, |one| one.links);
                let mut router = Router::new(primary)?;
                router.set_libraries(&self.held.libraries)?;
                primary.search = Search::recalled(&self.held.catalog, primary.is_holdfast);
                let followed = SlotSet::new();
                let stream = Stream { links, router, followed, goal: 0, is_recalled: true };
                self.streams.insert(address.clone(), stream);
            }
        }
        Ok(())
    }

    pub(crate) fn mirror_streams(&mut self, target: &mut Target) -> Result {
        let owners = self.streams.values().filter(|stream| !stream.followed.is_empty());
        let libraries = owners.flat_map(|stream| stream.router.scratch.libraries()).collect();
        let doubts = self.streams.values().map(|stream| stream.router.doubts());
        self.record.doubts = doubts.fold(self.record.doubts, Doubts::and);
        self.mirror(libraries, self.followed() == SlotSet::full(), target)
    }

    /// Queues what has changed. With `is_whole`, the primaries have all that the source has.
    pub(crate) fn mirror(
        &mut self,
        found: Vec<Arc<[u8]>>,
        is_whole: bool,
        target: &mut Target,
    ) -> Result {
        let mut libraries: Vec<Arc<[u8]>> = Vec::new();
        let older = self.held.libraries.iter().filter(|_| !is_whole);
        for library in found.iter().chain(older) {
            if !libraries.iter().any(|known| Arc::ptr_eq(known, library) || known == library) {
                libraries.push(Arc::clone(library));
            }
        }
        if libraries != self.held.libraries || self.held.record.as_ref() != Some(&self.record) {
            let record = self.is_import.then(|| self.record.library().into());
            target.replace_libraries(
                &record.into_iter().chain(libraries.clone()).collect::<Vec<_>>(),
            )?;
            (self.held.libraries, self.held.record) = (libraries, Some(self.record.clone()));
        }
        let owners = || self.primaries.iter().filter(|one| !one.slots.is_empty());
        let made_of = Some((owners().count(), is_whole));
        if made_of == self.held.made_of && !self.primaries.iter().any(|one| one.search.is_changed) {
            return Ok(());
        }
        let fallback = if is_whole { Catalog::default() } else { self.held.catalog.clone() };
        let shards = || owners().map(|one| &one.search.definitions);
        let (catalog, mut notices) = Definitions::combine(shards(), &fallback, target.databases());
        notices.extend(shards().filter(|_| is_whole).flat_map(Definitions::gaps));
        target.define(&catalog, notices)?;
        (self.held.catalog, self.held.made_of) = (catalog, made_of);
        self.primaries.iter_mut().for_each(|one| one.search.is_changed = false);
        Ok(())
    }
}
