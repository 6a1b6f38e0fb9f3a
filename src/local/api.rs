//! Shares the store between the HTTP server, the StatefulSet controller and the kubelet.
//!
//! There is one lock and one change notification. Each write also runs the garbage collector, so
//! that orphans are short-lived.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use holdfast_api_store::ApiStore;
use tokio::sync::watch;

/// A handle on the store; clones share it.
#[derive(Clone, Debug)]
pub struct Api {
    store: Arc<Mutex<ApiStore>>,
    changed: watch::Sender<u64>,
}

impl Api {
    /// Shares a store.
    pub fn new(store: ApiStore) -> Self {
        let (changed, _) = watch::channel(store.revision());
        Self { store: Arc::new(Mutex::new(store)), changed }
    }

    /// Reads from the store.
    pub fn read<T>(&self, inspect: impl FnOnce(&ApiStore) -> T) -> T {
        inspect(&self.lock())
    }

    /// Changes the store; the second argument is the time, milliseconds since 1970.
    pub fn write<T>(&self, change: impl FnOnce(&mut ApiStore, i64) -> T) -> T {
        let mut store = self.lock();
        let now_ms = now_ms();
        let answer = change(&mut store, now_ms);
        store.collect_garbage(now_ms);
        let revision = store.revision();
        self.changed.send_if_modified(|seen| std::mem::replace(seen, revision) != revision);
        answer
    }

    /// Subscribes to changes.
    pub(crate) fn changes(&self) -> watch::Receiver<u64> {
        self.changed.subscribe()
    }

    /// Ignores poisoning: a panic under the lock cannot leave a change half applied.
    fn lock(&self) -> MutexGuard<'_, ApiStore> {
        self.store.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Milliseconds since 1970.
pub(crate) fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as i64)
}
