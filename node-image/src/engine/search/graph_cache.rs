//! Decides when the vector graphs are saved (ADR 67): with a snapshot, at a shutdown, and once an
//! eighth of one has changed.

use std::sync::Arc;

use holdfast_search::IndexGraph;

use crate::config::Name;
use crate::config::allocator::stays_below;
use crate::disk::graph_files;
use crate::engine::core::Core;
use crate::engine::keyspace::memory::account;
use crate::engine::persistence::boot;
use crate::engine::replication;

/// A smaller graph is not worth a file.
pub(super) const VECTORS_MIN: usize = 1000;

const CHECK_MS: u64 = 10_000;
const UNSAVED_SHARE: usize = 8;
/// The same once no graph has changed between two checks.
const RESTING_UNSAVED_SHARE: usize = 100;

/// How long a shutdown waits for the files.
const SHUTDOWN_WAIT_MS: u64 = 5000;

#[derive(Default)]
pub(super) struct GraphCache {
    checked_ms: i64,
    /// Of all graphs at the last check.
    unsaved: usize,
    /// When other files were last removed: the indexes' generation, and the graphs that kept one.
    kept: (u64, usize),
    /// Each save that has not ended holds a clone.
    saving: Arc<()>,
}

pub(super) fn cron(core: &mut Core) {
    if core.now_ms.abs_diff(core.search.graph_cache.checked_ms) >= CHECK_MS {
        let unsaved = core.search.indexes.workers().iter().map(|it| it.progress().unsaved).sum();
        let is_resting =
            std::mem::replace(&mut core.search.graph_cache.unsaved, unsaved) == unsaved;
        let share = if is_resting { RESTING_UNSAVED_SHARE } else { UNSAVED_SHARE };
        save(core, is_persistent(core).then_some(share));
    }
}

/// Begins to save each graph that has changed.
pub(crate) fn on_snapshot(core: &mut Core) {
    save(core, Some(usize::MAX));
}

/// The same, if the next start will find data.
pub(crate) fn on_shutdown(core: &mut Core) {
    save(core, is_persistent(core).then_some(usize::MAX));
}

pub(crate) fn delays_exit(core: &Core) -> bool {
    let GraphCache { saving, checked_ms, .. } = &core.search.graph_cache;
    Arc::strong_count(saving) > 1 && core.now_ms.abs_diff(*checked_ms) < SHUTDOWN_WAIT_MS
}

fn is_persistent(core: &Core) -> bool {
    core.config.yes(Name::Appendonly) || !core.config.save_points().is_empty()
}

/// Saves the graphs of which more than one vector in `share` has changed, and removes the files
/// of those that are gone or small.
fn save(core: &mut Core, share: Option<usize>) {
    let awaits_sync =
        core.replication.is_replica() && core.store.is_empty() && !replication::is_in_sync(core);
    let is_queued =
        Arc::strong_count(&core.search.graph_cache.saving) > 2 && !core.shutdown.is_under_way();
    core.search.graph_cache.checked_ms = core.now_ms;
    if awaits_sync || is_queued || boot::is_loading(core) {
        return;
    }
    let is_due = move |graph: &IndexGraph| {
        let it = graph.worker.progress();
        it.linked >= VECTORS_MIN && share.is_some_and(|share| it.unsaved > it.linked / share)
    };
    let (hard_bytes, generation) = (account::hard_bytes(core), core.search.indexes.generation());
    let search = &mut core.search;
    let mut graphs = search.indexes.graphs();
    graphs.retain(|graph| {
        let it = graph.worker.progress();
        it.is_new || it.linked + it.queued >= VECTORS_MIN
    });
    let kept = (generation, graphs.len());
    let is_same = std::mem::replace(&mut search.graph_cache.kept, kept) == kept;
    if is_same && !graphs.iter().any(is_due) {
        return;
    }
    // The data files come first.
    let space = core.shared.stats.disk.space.load_full();
    let free_bytes = space.map_or(usize::MAX, |it| it.available_bytes as usize);
    let mut spare_bytes = free_bytes.saturating_sub(core.store.used_bytes()) / 2;
    let (directory, saving) =
        (graph_files::directory(&core.config), Arc::clone(&search.graph_cache.saving));
    search.threads.save_graphs(move || {
        graph_files::keep_only(&directory, graphs.iter());
        for graph in graphs.iter().filter(|graph| is_due(graph)) {
            let bytes = graph.worker.progress().bytes;
            if bytes <= spare_bytes {
                spare_bytes -= bytes;
                graph_files::save(&directory, graph, stays_below(hard_bytes, 2 * bytes));
            }
        }
        drop(saving);
    });
}
