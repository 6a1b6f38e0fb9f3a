//! The object store, as the rest of the agent sees it. A `put` is atomic.

mod bucket;
mod client;
mod explain;

pub(crate) use bucket::Bucket;
pub(crate) use object_store::UpdateVersion as Version;

use std::collections::VecDeque;

use serde::de::DeserializeOwned;

use crate::encryption::Keys;
use crate::error::{Reason, Result};
use crate::format::{self, BACKUPS, Manifest, OBJECT_BYTES_MAX};
use crate::memory;

/// The number of names that one request lists or deletes.
pub(crate) const PAGE: usize = 1000;

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Listed {
    pub(crate) name: String,
    pub(crate) modified_ms: i64,
}

pub(crate) trait Store: Send + Sync {
    fn put(&self, name: &str, bytes: Vec<u8>) -> Result;
    /// Writes an object if it has the expected version, or for `None` if it does not exist. Returns
    /// the new version, or `None` if the condition fails. Not every store checks it atomically.
    fn replace(
        &self,
        name: &str,
        bytes: Vec<u8>,
        expected: Option<&Version>,
    ) -> Result<Option<Version>>;
    /// `None` is no proof: a proxy may have answered 404 in place of the store.
    fn get(&self, name: &str) -> Result<Option<Vec<u8>>>;
    fn version(&self, name: &str) -> Result<Option<Version>>;
    /// The first `limit` objects below a directory whose names are greater than `after`, in order.
    fn list(&self, directory: &str, after: &str, limit: usize) -> Result<Vec<Listed>>;
    /// False for a directory, of which a short listing costs as much as a long one.
    fn lists_in_pages(&self) -> bool;
    /// It is no error if an object is not found.
    fn delete(&self, names: &[String]) -> Result;
    /// The keys as they are now.
    fn keys(&self) -> Result<Keys>;
}

impl dyn Store + '_ {
    /// `None` only if a listing confirms that the object does not exist.
    fn fetch(&self, name: &str) -> Result<Option<Vec<u8>>> {
        if let Some(object) = self.get(name)? {
            return Ok(Some(object));
        }
        let directory = name.rsplit_once('/').map_or("", |(directory, _)| directory);
        let before = name.strip_suffix(|_| true).unwrap_or_default();
        if self.list(directory, before, 1)?.iter().any(|next| next.name == name) {
            return Reason::StoreUnavailable
                .fail(format!("the store lists {name}, but answers that it does not exist"));
        }
        Ok(None)
    }

    pub(crate) fn document<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>> {
        self.fetch(name)?.map(|object| format::from_document(name, &object)).transpose()
    }

    /// The ID of each backup, and the time at which its manifest was written.
    pub(crate) fn backup_ids(&self) -> Result<Vec<(String, i64)>> {
        let id = |Listed { name, modified_ms }| {
            Some((name.strip_prefix("backups/")?.strip_suffix(".json")?.to_owned(), modified_ms))
        };
        Ok(self.list(BACKUPS, "", usize::MAX)?.into_iter().filter_map(id).collect())
    }

    /// Those of these backups that exist, oldest first.
    pub(crate) fn manifests<'a>(
        &self,
        ids: impl IntoIterator<Item = &'a String>,
    ) -> Result<Vec<Manifest>> {
        let mut all: Vec<Manifest> = Vec::new();
        let read = |id: &String| self.document::<Manifest>(&Manifest::name(id));
        in_parallel(ids, read, |found| found.map(|found| all.extend(found)).map(|()| true))?;
        all.sort_by_key(|manifest| manifest.started_ms);
        Ok(all)
    }

    /// Passes on the verified and uncompressed contents of these objects, in order.
    pub(crate) fn read_each(
        &self,
        names: impl Iterator<Item = String>,
        mut wants_more: impl FnMut(&[u8]) -> Result<bool>,
    ) -> Result {
        let keys = self.keys()?;
        let read = |name: String| {
            let reserve =
                || memory::reserve(OBJECT_BYTES_MAX, || "the data it restores".to_owned());
            match reserve().and_then(|_room| self.fetch(&name))? {
                Some(object) => reserve().and_then(|_room| format::unpack(&name, object, &keys)),
                None => Reason::MissingObject
                    .fail(format!("the object {name} is missing; use another backup")),
            }
        };
        in_parallel(names, read, |bytes| wants_more(&bytes?))
    }
}

/// Runs `work` on a few items at once, and passes on the results in order.
pub(crate) fn in_parallel<I: Send, O: Send>(
    items: impl IntoIterator<Item = I>,
    work: impl Fn(I) -> O + Sync,
    mut wants_more: impl FnMut(O) -> Result<bool>,
) -> Result {
    let (mut items, work) = (items.into_iter().fuse(), &work);
    std::thread::scope(|scope| {
        let (mut running, width) = (VecDeque::new(), memory::transfers_max());
        loop {
            let more = items.by_ref().take(width - running.len());
            running.extend(more.map(|item| scope.spawn(move || work(item))));
            let Some(first) = running.pop_front() else { return Ok(()) };
            if !wants_more(joined(first))? {
                return Ok(());
            }
        }
    })
}

pub(crate) fn joined<T>(thread: std::thread::ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}
