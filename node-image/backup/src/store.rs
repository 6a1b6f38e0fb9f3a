//! The object store, as the rest of the agent sees it. A `put` is atomic.

mod bucket;
mod client;

pub(crate) use bucket::Bucket;

use std::collections::VecDeque;

use serde::de::DeserializeOwned;

use crate::error::{Reason, Result};
use crate::format::{self, BACKUPS, Manifest};

pub(crate) trait Store: Send + Sync {
    fn put(&self, name: &str, bytes: Vec<u8>) -> Result;
    fn get(&self, name: &str) -> Result<Option<Vec<u8>>>;
    /// Visits the name and the modification time of each object below a directory, in any order.
    fn list(&self, directory: &str, visit: &mut dyn FnMut(&str, i64)) -> Result;
    fn delete(&self, names: &[String]) -> Result;
}

impl dyn Store + '_ {
    pub(crate) fn document<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>> {
        self.get(name)?.map(|object| format::from_document(name, &object)).transpose()
    }

    pub(crate) fn backup_ids(&self) -> Result<Vec<String>> {
        let mut ids = Vec::new();
        self.list(BACKUPS, &mut |name, _| {
            let id = name.strip_prefix("backups/").and_then(|name| name.strip_suffix(".json"));
            ids.extend(id.map(str::to_owned));
        })?;
        Ok(ids)
    }

    /// The backups with these IDs, oldest first.
    pub(crate) fn manifests(&self, ids: &[String]) -> Result<Vec<Manifest>> {
        let found = ids.iter().filter_map(|id| self.document(&Manifest::name(id)).transpose());
        let mut all: Vec<Manifest> = found.collect::<Result<_>>()?;
        all.sort_by_key(|manifest| manifest.started_ms);
        Ok(all)
    }

    /// Passes on the verified and uncompressed contents of these objects, in order.
    pub(crate) fn read_each(
        &self,
        names: impl Iterator<Item = String>,
        mut wants_more: impl FnMut(&[u8]) -> Result<bool>,
    ) -> Result {
        let read = |name: String| match self.get(&name)? {
            Some(object) => format::unpack(&name, &object),
            None => Reason::MissingObject
                .fail(format!("the object {name} is missing; use another backup")),
        };
        in_parallel(names, read, |bytes| wants_more(&bytes?))
    }
}

/// Runs `work` on up to four items at once, and passes on the results in order.
pub(crate) fn in_parallel<I: Send, O: Send>(
    items: impl IntoIterator<Item = I>,
    work: impl Fn(I) -> O + Sync,
    mut wants_more: impl FnMut(O) -> Result<bool>,
) -> Result {
    let (mut items, work) = (items.into_iter().fuse(), &work);
    std::thread::scope(|scope| {
        let mut running = VecDeque::new();
        loop {
            let more = items.by_ref().take(4 - running.len());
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
