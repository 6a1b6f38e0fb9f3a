//! Tracks whether the nodes that build search indexes are making progress.
//!
//! A build may never finish: writes can outpace a graph, and a client can create indexes again and
//! again. A fixed timeout would not do, because a large graph takes hours. So a build counts as
//! stalled once its remaining work has not reached a new low for [`INDEX_STALL_MS`].

use std::cmp::Reverse;
use std::collections::BTreeMap;

use holdfast_wire::state::{BootState, NodeRole, NodeState, SearchState};
use holdfast_wire::state::{INDEX_STALL_MS, VECTOR_BACKLOG_MAX};

use super::Observed;

pub(crate) const BACKLOG_TOLERATED: u64 = VECTOR_BACKLOG_MAX as u64;

/// Remaining work, ordered so that less is better.
type Work = (u64, Reverse<u8>, Reverse<u64>, u64);

/// By boot ID, the least work that each building node has had left, and since when.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IndexingHistory {
    lows: BTreeMap<String, (Work, i64)>,
}

impl IndexingHistory {
    /// Records an observation.
    pub fn update(&mut self, observed: &Observed) {
        let mut former = std::mem::take(&mut self.lows);
        for pod in &observed.pods {
            let Some(state) = pod.view.state() else {
                // One missed answer must not start the wait again.
                let boot_id = pod.incarnation.as_ref().map(|last| &last.boot_id);
                self.lows.extend(boot_id.and_then(|id| former.remove_entry(id)));
                continue;
            };
            let Some(now) = building(state).map(work) else { continue };
            let low = former.remove(&state.boot_id).filter(|(low, _)| *low <= now);
            self.lows.insert(state.boot_id.clone(), low.unwrap_or((now, observed.at_ms)));
        }
    }
}

impl Observed {
    /// The node's indexes, if it is building them and has not stalled. A build that lacks
    /// memory has: waiting for it would hold up the change that adds some.
    pub(crate) fn index_build<'s>(&self, state: &'s NodeState) -> Option<&'s SearchState> {
        let low = self.indexing.lows.get(&state.boot_id);
        building(state)
            .filter(|search| !search.lacks_memory)
            .filter(|_| low.is_none_or(|(_, at_ms)| self.at_ms - at_ms < INDEX_STALL_MS as i64))
    }
}

/// The node's indexes, if queries there would wait or be slow.
pub(crate) fn building(state: &NodeState) -> Option<&SearchState> {
    let has_data =
        state.boot == BootState::Ready && (state.role == NodeRole::Primary || state.link_up);
    let search = has_data.then_some(&state.search)?;
    (search.backfills > 0 || search.inherited_backlog > BACKLOG_TOLERATED).then_some(search)
}

/// The rest of a sentence that begins with a node. The figures are coarse, because each new one
/// rewrites the status.
pub(crate) fn describe_build(search: &SearchState) -> String {
    if search.lacks_memory {
        return "has too little memory for its search indexes; add memory or shards, or drop an index".into();
    } else if search.backfills > 0 {
        let percent = search.backfill_percent / 10 * 10;
        return format!("is building its search indexes ({percent}%)");
    }
    let unit = 10_u64.pow(search.inherited_backlog.max(1).ilog10());
    let left = search.inherited_backlog / unit * unit;
    format!("is building its vector graphs (about {left} vectors left)")
}

fn work(search: &SearchState) -> Work {
    // Backfills run one at a time, so the percentage stays at 0 until the last one begins.
    let documents = if search.backfills > 1 { search.documents } else { 0 };
    (
        search.backfills,
        Reverse(search.backfill_percent),
        Reverse(documents),
        search.inherited_backlog,
    )
}
