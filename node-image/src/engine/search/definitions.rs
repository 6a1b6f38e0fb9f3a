//! The node's catalog of search definitions: in the effect log, in snapshots, and on its way to
//! shards that have missed a change.
//!
//! A query repairs any shard that it finds behind. So spreading is not needed for exactness. It
//! gives a new shard the time to index slots as they arrive, and keeps backups complete.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use holdfast_cluster::SlotMap;
use holdfast_search::Catalog;
use holdfast_types::Error;
use holdfast_wire::id::NodeId;
use holdfast_wire::slot::Slot;

use super::remote::Remote;
use crate::config::Name;
use crate::engine::core::Core;
use crate::engine::dispatch::context::Origin;
use crate::engine::persistence::boot;
use crate::engine::replication::features::{self, Feature};

/// The time before each attempt to spread the catalog.
const RETRY_MS: u64 = 500;

/// What this node has last tried to spread.
#[derive(Default)]
pub(super) struct Spreading {
    /// The catalog's digest, and the primaries.
    sent: (u64, Vec<NodeId>),
    /// This node has a change that no coordinator spreads.
    has_flushed: bool,
    was_for_all: bool,
    tried_ms: u64,
    is_running: Arc<AtomicBool>,
    is_due: Arc<AtomicBool>,
}

impl Core {
    /// The definitions of the search indexes.
    pub fn search_catalog(&self) -> &Catalog {
        self.search.indexes.catalog()
    }

    /// Whether the node has neither a key nor a search definition to lose.
    pub(crate) fn is_empty(&self) -> bool {
        self.store.is_empty() && !self.search_catalog().has_definitions()
    }

    /// Replaces the definitions, without an effect, and returns the former ones.
    pub(crate) fn replace_search_catalog(&mut self, catalog: Catalog) -> Catalog {
        std::mem::replace(self.search.indexes.catalog_mut(), catalog)
    }
}

/// Shows the catalog to the jobs that export slots.
pub(crate) fn show_to_exports(core: &Core) {
    let (exported, catalog) = (&core.shared.search.exported, core.search_catalog());
    if exported.load().digest() != catalog.digest() {
        exported.store(Arc::new(catalog.clone()));
    }
}

/// Takes what is new in a catalog.
pub(crate) fn merge(core: &mut Core, origin: Origin, catalog: &Catalog) {
    let news = core.search.indexes.catalog_mut().merge(catalog);
    log(core, origin, &news);
}

/// Forgets all definitions, without the marks that would remove them from other shards.
pub(crate) fn replace(core: &mut Core, origin: Origin, catalog: Catalog) {
    if *core.search_catalog() != catalog {
        record(core, origin, &Catalog::command(&catalog.encode(), true));
        core.replace_search_catalog(catalog);
    }
}

/// Takes the definitions that an auxiliary field of a snapshot has, if any.
pub(crate) fn load_aux(search: &mut super::Search, key: &[u8], value: &[u8]) -> Result<(), Error> {
    if let Some(catalog) = read_aux(key, value) {
        search.indexes.catalog_mut().merge(&catalog?);
    }
    Ok(())
}

/// Decodes them, and warns about those of another server that are left out.
pub(crate) fn read_aux(key: &[u8], value: &[u8]) -> Option<Result<Catalog, Error>> {
    for notice in Catalog::aux_notices(key, value) {
        tracing::warn!("The snapshot: {notice}.");
    }
    Catalog::from_aux(key, value)
}

/// A snapshot of the primary has replaced the keys.
pub(crate) fn on_full_sync(core: &mut Core, catalog: Catalog) {
    core.replace_search_catalog(catalog);
    super::publish(core);
}

/// Logs entries that the catalog has taken.
pub(crate) fn log(core: &mut Core, origin: Origin, news: &Catalog) {
    if !news.is_empty() {
        record(core, origin, &Catalog::command(&news.encode(), false));
    }
}

fn record(core: &mut Core, origin: Origin, args: &[&[u8]]) {
    features::note_use(core, Feature::Types);
    let slot = core.current_slot.take();
    core.record_effect(origin, 0, args);
    core.current_slot = slot;
}

/// FLUSHALL and FLUSHDB remove indexes, as in Redis. A client's flush logs that before itself, so
/// a replayed one finds something only if it comes from another server.
pub(crate) fn on_flush(core: &mut Core, origin: Origin, db: Option<usize>) {
    let now_ms = if origin == Origin::Client { core.now_ms } else { 0 };
    let change = core.search_catalog().flush(db, now_ms);
    core.search.spreading.has_flushed |= origin == Origin::Client && !change.is_empty();
    merge(core, origin, &change);
}

/// A node that was reset must not bring definitions, or their removal, to its next cluster.
pub(crate) fn on_routing(core: &mut Core, before: &SlotMap) {
    let is_alone = before.nodes.len() > 1 && core.routing.nodes.len() == 1;
    if is_alone && core.store.is_empty() && core.routing.slots_of(core.routing.my_id).is_empty() {
        replace(core, Origin::Client, Catalog::default());
    }
}

/// Keys have come from another node, which no client has just written.
pub(crate) fn on_moved_keys(search: &mut super::Search) {
    search.indexes.note_moved_keys();
}

/// Spreads the catalog after it or the set of primaries has changed. That is the job of the owner
/// of slot 0, which sees every change first, and of a node that has flushed or that moves a slot
/// key by key. Any other primary sends it to that owner, whose failover may have lost a change.
pub(super) fn cron(core: &mut Core) {
    let (routing, state) = (&core.routing, &core.search.spreading);
    let first = routing.owner(Slot(0)).map(|owner| owner.id);
    let is_due = state.is_due.load(Relaxed);
    let is_for_all = first == Some(routing.my_id)
        || state.has_flushed
        || is_due && state.was_for_all
        || routing.migrating().next().is_some();
    let now_ms = core.shared.clock.now_ms();
    if core.search_catalog().is_empty()
        // A standby's agent takes lost changes back.
        || !is_for_all && core.replication.standby.is_on()
        || !core.is_sharded()
        || core.replication.is_replica()
        || boot::is_loading(core)
        || core.config.yes(Name::HoldfastBootstrap)
        || state.is_running.load(Relaxed)
        || is_due && now_ms < state.tried_ms + RETRY_MS
    {
        return;
    }
    let others = routing.nodes.iter().filter(|node| node.id != routing.my_id && !node.failed);
    let primaries = others.filter(|node| node.primary.is_none()).map(|node| node.id);
    let primaries = primaries.filter(|id| is_for_all || Some(*id) == first);
    let (catalog, nodes) = (core.search_catalog().clone(), primaries.collect::<Vec<_>>());
    let state = &mut core.search.spreading;
    state.was_for_all = is_for_all;
    let sent = (catalog.digest(), nodes.clone());
    if std::mem::replace(&mut state.sent, sent) != state.sent {
        // The coordinator of a change comes first, because only it applies SKIPINITIALSCAN.
        state.tried_ms = now_ms;
        return state.is_due.store(true, Relaxed);
    } else if !is_due {
        return;
    }
    (state.has_flushed, state.tried_ms) = (false, now_ms);
    let (is_running, is_due) = (Arc::clone(&state.is_running), Arc::clone(&state.is_due));
    is_running.store(true, Relaxed);
    let mut cluster = Remote::new(core, None, false);
    core.search.threads.coordinate(false, move || {
        is_due.store(!holdfast_search::spread(&catalog, &nodes, &mut cluster), Relaxed);
        is_running.store(false, Relaxed);
    });
}
