//! The databases of a cluster node: which of them a client may use, and when their number may fall.
//!
//! ```text
//!   cluster mode, transition   clients use those below `cluster-databases`
//!   standalone mode            those below `databases`, and any other while it has keys
//!   the stream, the AOF        any: the nodes of a shard may differ, and files outlive a change
//! ```
//!
//! A slot spans all databases, so whatever moves, counts or deletes a slot covers every one.

use holdfast_wire::slot::Slot;
use holdfast_wire::state::{ClientMode, STANDALONE_DATABASES_MAX};

use crate::config::Config;
use crate::engine::clients::ClientId;
use crate::engine::core::Core;

impl Core {
    /// False if this client is confined to database 0.
    pub(crate) fn allows_databases(&self, id: ClientId) -> bool {
        self.config.cluster_databases() != Some(1) || self.replays(id)
    }

    /// True if a database exists for this client. A replay adds those that it needs.
    pub(crate) fn open_database(&mut self, id: ClientId, db: usize) -> bool {
        if self.is_cluster() && self.replays(id) && db < STANDALONE_DATABASES_MAX {
            self.store.grow(db + 1);
            return true;
        }
        let exists = || db < self.config.databases() || self.store.len(db) > 0;
        db < self.store.config().databases
            && self.config.cluster_databases().map_or_else(exists, |count| db < count)
    }

    /// True for the replication stream and the loader.
    pub(crate) fn replays(&self, id: ClientId) -> bool {
        self.clients.get(id).is_some_and(|client| client.kind.is_own())
    }

    /// At most `count` keys of a slot in one database, expired ones included.
    pub(crate) fn keys_in_slot(&self, db: usize, slot: Slot, count: usize) -> Vec<Vec<u8>> {
        self.store.keys_of_slot(db, slot).take(count).map(|view| view.key.to_vec()).collect()
    }
}

/// The databases that have keys, in ascending order.
pub(crate) fn filled(core: &Core) -> impl DoubleEndedIterator<Item = usize> {
    (0..core.store.config().databases).filter(|db| core.store.len(*db) > 0)
}

/// The highest database that has keys, or 0.
pub(crate) fn highest(core: &Core) -> usize {
    filled(core).next_back().unwrap_or(0)
}

/// Describes the keys that cluster mode could not serve under `config`.
pub(crate) fn unserved(core: &Core, config: &Config) -> Option<String> {
    match (config.cluster_databases()?, highest(core)) {
        (count, db) if db < count => None,
        (1, _) => Some("databases other than 0 have keys".to_owned()),
        (count, db) => Some(format!("database {db} has keys, and cluster-databases is {count}")),
    }
}

/// Refuses a change at run time after which clients could not reach some keys. The stage
/// `transition` may be entered with such keys, because it is where the operator looks for them.
pub(crate) fn check_change(core: &Core, new: &Config) -> Result<(), String> {
    let (before, after) = (core.config.cluster_databases(), new.cluster_databases());
    let becomes_sharded = !core.is_sharded() && new.client_mode() == ClientMode::Cluster;
    let is_lowered = before.zip(after).is_some_and(|(before, after)| after < before);
    match unserved(core, new).filter(|_| becomes_sharded || is_lowered) {
        Some(why) => Err(format!("{why}; move or delete them first, or raise cluster-databases")),
        None => Ok(()),
    }
}
