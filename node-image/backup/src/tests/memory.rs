//! A store in memory that can fail at any request, and a sink that keeps what it gets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use holdfast_store::value::Value;

use crate::error::{Reason, Result, lock};
use crate::store::Store;
use crate::target::Sink;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    Refused,
    ReplyLost,
    KilledBefore,
    KilledAfter,
}

#[derive(Default)]
struct State {
    objects: BTreeMap<String, Vec<u8>>,
    steps: usize,
    fault: Option<(usize, Fault)>,
    is_killed: bool,
    read: Vec<String>,
}

#[derive(Default)]
pub(super) struct Memory(Mutex<State>);

impl Memory {
    pub(super) fn failing(step: usize, fault: Fault) -> Self {
        Self(Mutex::new(State { fault: Some((step, fault)), ..State::default() }))
    }

    /// Sets the fault, and starts counting requests again.
    pub(super) fn fail(&self, fault: Option<(usize, Fault)>) {
        let state = &mut *lock(&self.0);
        *state = State { objects: std::mem::take(&mut state.objects), fault, ..State::default() };
    }

    /// True once after the process was killed. Until then its requests do nothing.
    pub(super) fn take_killed(&self) -> bool {
        std::mem::take(&mut lock(&self.0).is_killed)
    }

    pub(super) fn steps(&self) -> usize {
        lock(&self.0).steps
    }

    /// The number of objects of each kind.
    pub(super) fn counts(&self) -> [usize; 3] {
        let objects = &lock(&self.0).objects;
        ["backups/", "snapshots/", "log/"]
            .map(|kind| objects.keys().filter(|name| name.starts_with(kind)).count())
    }

    pub(super) fn read_names(&self) -> Vec<String> {
        lock(&self.0).read.clone()
    }

    fn step<T>(&self, request: impl FnOnce(&mut State) -> T) -> Result<T> {
        let state = &mut *lock(&self.0);
        let fault = state.fault.filter(|(step, _)| *step == state.steps).map(|(_, fault)| fault);
        state.steps += 1;
        let happens =
            !state.is_killed && !matches!(fault, Some(Fault::Refused | Fault::KilledBefore));
        state.is_killed |= matches!(fault, Some(Fault::KilledBefore | Fault::KilledAfter));
        let reply = happens.then(|| request(state)).filter(|_| fault.is_none());
        reply.ok_or(Reason::StoreUnavailable.error("injected"))
    }
}

impl Store for Memory {
    fn put(&self, name: &str, bytes: Vec<u8>) -> Result {
        self.step(|state| drop(state.objects.insert(name.to_owned(), bytes)))
    }

    fn get(&self, name: &str) -> Result<Option<Vec<u8>>> {
        self.step(|state| {
            state.read.push(name.to_owned());
            state.objects.get(name).cloned()
        })
    }

    fn list(&self, directory: &str, visit: &mut dyn FnMut(&str, i64)) -> Result {
        let is_inside = |name: &&String| name.starts_with(&format!("{directory}/"));
        self.step(|state| {
            state.objects.keys().rev().filter(is_inside).for_each(|name| visit(name, 0));
        })
    }

    fn delete(&self, names: &[String]) -> Result {
        self.step(|state| state.objects.retain(|name, _| !names.contains(name)))
    }
}

#[derive(Default)]
pub(super) struct Restored {
    pub(super) keys: Vec<(String, Option<i64>)>,
    /// A key that comes twice has its elements twice.
    pub(super) lists: BTreeMap<String, Vec<i64>>,
    pub(super) libraries: BTreeSet<Vec<u8>>,
}

impl Sink for Restored {
    fn put(&mut self, _: usize, key: &[u8], value: &Value, expiry_ms: Option<i64>) -> Result {
        let key = key.escape_ascii().to_string();
        if let Value::List(list) = value {
            let numbers = list.iter().map(|text| holdfast_store::number::parse_i64(&text).unwrap());
            self.lists.entry(key.clone()).or_default().extend(numbers);
        }
        self.keys.push((key, expiry_ms));
        Ok(())
    }

    fn library(&mut self, source: &[u8]) -> Result {
        self.libraries.insert(source.to_vec());
        Ok(())
    }
}
