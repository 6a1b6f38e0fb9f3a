//! The RedisUsers, whose CRD may be missing, and what was last read of their Secrets.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use tokio::sync::watch::Receiver;

use super::{Cache, ClusterKey};
use crate::api::RedisUser;
use crate::facts::UserSecret;

/// By cluster and the RedisUser's uid, with the time of the read.
type Secrets = BTreeMap<ClusterKey, BTreeMap<String, (UserSecret, Instant)>>;

#[derive(Default)]
pub(crate) struct UserCache {
    pub(crate) objects: Cache<RedisUser>,
    /// Whether the first list of a namespace, or of all, is complete.
    lists: Mutex<BTreeMap<Option<String>, Receiver<bool>>>,
    secrets: Mutex<Secrets>,
}

impl UserCache {
    /// `None` until they have been listed. A watch that fails later keeps its last list.
    pub(crate) fn of(&self, key: &ClusterKey) -> Option<Vec<Arc<RedisUser>>> {
        let lists = self.lists.lock().unwrap_or_else(PoisonError::into_inner);
        let is_listed = *lists.get(&Some(key.namespace.clone())).or(lists.get(&None))?.borrow();
        is_listed.then(|| self.objects.of(key))
    }

    pub(crate) fn secrets(&self) -> MutexGuard<'_, Secrets> {
        self.secrets.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn follow(&self, namespace: Option<&str>, is_listed: Receiver<bool>) {
        let mut lists = self.lists.lock().unwrap_or_else(PoisonError::into_inner);
        lists.insert(namespace.map(str::to_owned), is_listed);
    }
}
