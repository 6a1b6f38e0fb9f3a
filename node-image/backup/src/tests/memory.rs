//! A store in memory that can fail at any request, and a sink that keeps what it gets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};

use holdfast_store::value::Value;

use crate::encryption::Keys;
use crate::error::{Reason, Result, lock};
use crate::store::{Listed, PAGE, Store, Version};
use crate::target::Sink;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    Refused,
    ReplyLost,
    KilledBefore,
    KilledAfter,
    /// A proxy answers 404 in place of the store.
    NotFound,
    /// From now on the store takes no more bytes than it has.
    Full,
    /// The process stands still until it is thawed.
    Frozen,
}

#[derive(Default)]
pub(super) struct Shared {
    /// Each object with its version.
    pub(super) objects: BTreeMap<String, (i64, Vec<u8>)>,
    versions: i64,
    pub(super) steps: usize,
    /// The steps, with a listing counted by its pages and a deletion by its objects.
    pub(super) requests: usize,
    pub(super) faults: BTreeMap<usize, Fault>,
    pub(super) capacity: Option<usize>,
    pub(super) read: Vec<String>,
    pub(super) keys: Keys,
}

impl Shared {
    pub(super) fn bytes(&self) -> usize {
        self.objects.values().map(|(_, bytes)| bytes.len()).sum()
    }

    fn version(&self, name: &str) -> Option<Version> {
        let (number, _) = self.objects.get(name)?;
        Some(Version { e_tag: Some(number.to_string()), version: None })
    }

    fn put(&mut self, name: &str, bytes: Vec<u8>) -> Result {
        if self.capacity.is_some_and(|capacity| self.bytes() + bytes.len() > capacity) {
            return Reason::StoreFull.fail("injected");
        }
        self.versions += 1;
        self.objects.insert(name.to_owned(), (self.versions, bytes));
        Ok(())
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Process {
    #[default]
    Idle,
    Working,
    Frozen,
    Killed,
}

/// One process's view of the store.
#[derive(Clone, Default)]
pub(super) struct Memory {
    shared: Arc<Mutex<Shared>>,
    process: Arc<(Mutex<Process>, Condvar)>,
    /// Its requests are not counted, and never fail.
    is_observer: bool,
}

impl Memory {
    pub(super) fn failing(faults: impl IntoIterator<Item = (usize, Fault)>) -> Self {
        let store = Self::default();
        store.fail(faults);
        store
    }

    pub(super) fn for_new_process(&self) -> Self {
        Self { shared: Arc::clone(&self.shared), ..Self::default() }
    }

    pub(super) fn observer(&self) -> Self {
        Self { is_observer: true, ..self.for_new_process() }
    }

    pub(super) fn shared(&self) -> MutexGuard<'_, Shared> {
        lock(&self.shared)
    }

    /// Sets the faults, and starts counting requests again.
    pub(super) fn fail(&self, faults: impl IntoIterator<Item = (usize, Fault)>) {
        self.set(Process::Idle);
        let shared = &mut *self.shared();
        (shared.faults, shared.steps, shared.requests) = (faults.into_iter().collect(), 0, 0);
        shared.read.clear();
    }

    pub(super) fn set(&self, process: Process) {
        *lock(&self.process.0) = process;
        self.process.1.notify_all();
    }

    /// Waits until the process is in another state, and returns that.
    pub(super) fn after(&self, process: Process) -> Process {
        *self.process.1.wait_while(lock(&self.process.0), |now| *now == process).unwrap()
    }

    pub(super) fn is_killed(&self) -> bool {
        *lock(&self.process.0) == Process::Killed
    }

    pub(super) fn names(&self, start: &str) -> Vec<String> {
        self.shared().objects.keys().filter(|name| name.starts_with(start)).cloned().collect()
    }

    /// `not_found` is the result if the answer is 404.
    fn step<T>(
        &self,
        not_found: Option<T>,
        request: impl FnOnce(&mut Shared) -> Result<T>,
    ) -> Result<T> {
        let mut shared = self.shared();
        if self.is_observer {
            let requests = shared.requests;
            let result = request(&mut shared);
            shared.requests = requests;
            return result;
        }
        let fault = shared.faults.get(&shared.steps).copied();
        (shared.steps, shared.requests) = (shared.steps + 1, shared.requests + 1);
        if fault == Some(Fault::Full) {
            shared.capacity = Some(shared.bytes());
        }
        drop(shared);
        match fault {
            _ if self.is_killed() => {}
            Some(Fault::Frozen) => self.set(Process::Frozen),
            Some(Fault::KilledBefore) => self.set(Process::Killed),
            _ => {}
        }
        let injected = Reason::StoreUnavailable.error("injected");
        match (self.after(Process::Frozen), fault) {
            (Process::Killed, _) | (_, Some(Fault::Refused)) => Err(injected),
            (_, Some(Fault::NotFound)) => not_found.ok_or(injected),
            (_, Some(Fault::ReplyLost)) => request(&mut self.shared()).and(Err(injected)),
            (_, Some(Fault::KilledAfter)) => {
                self.set(Process::Killed);
                request(&mut self.shared()).and(Err(injected))
            }
            _ => request(&mut self.shared()),
        }
    }
}

impl Store for Memory {
    fn put(&self, name: &str, bytes: Vec<u8>) -> Result {
        self.step(None, |shared| shared.put(name, bytes))
    }

    fn replace(
        &self,
        name: &str,
        bytes: Vec<u8>,
        expected: Option<&Version>,
    ) -> Result<Option<Version>> {
        self.step(None, |shared| {
            if shared.version(name).as_ref() != expected {
                return Ok(None);
            }
            shared.put(name, bytes).map(|()| shared.version(name))
        })
    }

    fn get(&self, name: &str) -> Result<Option<Vec<u8>>> {
        self.step(Some(None), |shared| {
            shared.read.push(name.to_owned());
            Ok(shared.objects.get(name).map(|(_, bytes)| bytes.clone()))
        })
    }

    fn version(&self, name: &str) -> Result<Option<Version>> {
        self.step(Some(None), |shared| Ok(shared.version(name)))
    }

    fn list(&self, directory: &str, after: &str, limit: usize) -> Result<Vec<Listed>> {
        let start = if directory.is_empty() { String::new() } else { format!("{directory}/") };
        self.step(None, |shared| {
            let listed: Vec<Listed> = shared
                .objects
                .range(start.clone().max(format!("{after}\0"))..)
                .take_while(|(name, _)| name.starts_with(&start))
                .take(limit)
                .map(|(name, (number, _))| Listed { name: name.clone(), modified_ms: *number })
                .collect();
            shared.requests += listed.len().saturating_sub(1) / PAGE;
            Ok(listed)
        })
    }

    fn lists_in_pages(&self) -> bool {
        true
    }

    fn delete(&self, names: &[String]) -> Result {
        self.step(Some(()), |shared| {
            shared.requests += names.len().saturating_sub(1);
            names.iter().for_each(|name| drop(shared.objects.remove(name)));
            Ok(())
        })
    }

    fn keys(&self) -> Result<Keys> {
        Ok(self.shared().keys.clone())
    }
}

#[derive(Default)]
pub(super) struct Restored {
    pub(super) keys: Vec<(String, Option<i64>)>,
    /// A key that comes twice has its elements twice.
    pub(super) lists: BTreeMap<String, Vec<i64>>,
    pub(super) libraries: BTreeSet<Vec<u8>>,
    /// Each key with each database that it came in.
    pub(super) databases: BTreeSet<(String, usize)>,
}

impl Sink for Restored {
    fn put(&mut self, db: usize, key: &[u8], value: &Value, expiry_ms: Option<i64>) -> Result {
        let key = key.escape_ascii().to_string();
        if let Value::List(list) = value {
            let numbers = list.iter().map(|text| holdfast_store::number::parse_i64(&text).unwrap());
            self.lists.entry(key.clone()).or_default().extend(numbers);
        }
        self.databases.insert((key.clone(), db));
        self.keys.push((key, expiry_ms));
        Ok(())
    }

    fn definitions(&mut self, _: holdfast_search::Definitions) -> Result {
        Ok(())
    }

    fn library(&mut self, source: &[u8]) -> Result {
        self.libraries.insert(source.to_vec());
        Ok(())
    }
}
