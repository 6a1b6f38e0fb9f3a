//! The search indexes in the metrics and in the readiness check.
//!
//! A PodDisruptionBudget lets a drain evict a primary as soon as its replica is ready. So a replica
//! that has just synced is not ready until it has built its indexes, or has made no progress for 5
//! minutes.
//!
//! An index that a client creates later does not count. It would take every replica of the cluster
//! out of its Services at once.

use std::cmp::Reverse;
use std::fmt;

use holdfast_search::Summary;
use holdfast_wire::state::{INDEX_STALL_MS, VECTOR_BACKLOG_MAX};

use super::after_sync::AfterSync;
use super::health::Verdict;
use super::{Health, MetricsText};

/// Remaining work, ordered so that less is better.
type Work = (usize, Reverse<u8>, Reverse<usize>, usize);

/// What the endpoints report about search.
#[derive(Debug, Clone, Default)]
pub(super) struct SearchFacts {
    pub(super) summary: Summary,
    pub(super) cursors: u64,
    /// The replica is not ready because of its indexes.
    pub(super) is_awaited: bool,
}

/// How far a replica has come with its indexes since it synced.
#[derive(Debug, Default)]
pub(super) struct FirstBuild(AfterSync<Work>);

impl FirstBuild {
    /// Takes in the current state, and returns whether readiness must wait.
    pub(super) fn update(&mut self, health: &Health, summary: &Summary, now_ms: u64) -> bool {
        let is_building = summary.backfills > 0 || summary.vector_backlog > VECTOR_BACKLOG_MAX;
        // Only the update that adds memory can help a node that lacks it.
        let left = (is_building && !summary.lacks_memory).then(|| work(summary));
        self.0.waits(health, left, now_ms, INDEX_STALL_MS)
    }
}

fn work(summary: &Summary) -> Work {
    // Backfills run one at a time, so the percentage stays at 0 until the last one begins.
    let documents = if summary.backfills > 1 { summary.documents } else { 0 };
    (
        summary.backfills,
        Reverse(summary.backfill_percent),
        Reverse(documents),
        summary.vector_backlog,
    )
}

impl SearchFacts {
    pub(super) fn ready(&self) -> Verdict {
        let Summary { backfills, backfill_percent, vector_backlog, .. } = self.summary;
        if !self.is_awaited {
            Ok(())
        } else if backfills > 0 {
            Err(format!("the replica is building its search indexes: {backfill_percent} %"))
        } else {
            Err(format!("the replica is building its vector graphs: {vector_backlog} vectors left"))
        }
    }

    pub(super) fn encode(&self, sheet: &mut MetricsText<'_>) -> fmt::Result {
        let summary = &self.summary;
        let mut gauge = |name, help, value: usize| sheet.gauge(name, help, value as u64);
        gauge("redis_search_number_of_indexes", "Search indexes", summary.indexes)?;
        let help = "Memory of the search indexes, which is part of redis_memory_used_bytes";
        gauge("redis_search_used_memory_indexes_bytes", help, summary.heap_bytes)?;
        let help = "Search indexes that are reading the existing keys. Queries of these wait";
        gauge("redis_search_number_of_active_indexes_indexing", help, summary.backfills)?;
        let help = "Documents on this node. A key counts once for each index that has it";
        gauge("holdfast_search_documents", help, summary.documents)?;
        let help = "Vectors that are not in an HNSW graph yet. Queries find them, but more slowly";
        gauge("holdfast_search_vector_backlog", help, summary.vector_backlog)?;
        // Not a counter, because it falls when an index is dropped.
        let help = "Times that a key did not fit the schema of an existing index";
        sheet.gauge("holdfast_search_indexing_failures", help, summary.failures)?;
        sheet.gauge("holdfast_search_cursors", "Open cursors of FT.AGGREGATE", self.cursors)?;
        let percent = if summary.backfills > 0 { summary.backfill_percent } else { 100 };
        let help = "Progress of the slowest backfill from 0 to 1, or 1 if there is none";
        sheet.ratio("holdfast_search_backfill_ratio", help, f64::from(percent) / 100.0)
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::state::NodeRole;

    use super::*;

    fn replica() -> Health {
        Health { role: NodeRole::Replica, replica_in_sync: true, ..Health::default() }
    }

    fn summary(percent: u8, vector_backlog: usize) -> Summary {
        let backfills = usize::from(percent < 100);
        Summary { backfills, backfill_percent: percent, vector_backlog, ..Summary::default() }
    }

    #[test]
    fn a_replica_waits_for_its_first_build_but_not_for_a_later_index() {
        let mut build = FirstBuild::default();
        let stages = [(0, 0), (60, 9000), (100, 50_000), (100, 2000), (0, 0), (100, 50_000)];
        let waits =
            stages.map(|(percent, left)| build.update(&replica(), &summary(percent, left), 0));
        assert_eq!(waits, [true, true, true, false, false, false]);

        let syncing = Health { replica_in_sync: false, ..replica() };
        build.update(&syncing, &summary(100, 0), 0);
        assert!(build.update(&replica(), &summary(0, 0), 0));
        let promoted = Health { role: NodeRole::Primary, ..replica() };
        assert!(!build.update(&promoted, &summary(10, 0), 0));
    }

    #[test]
    fn a_build_is_awaited_while_it_advances_and_for_five_minutes_more() {
        let mut build = FirstBuild::default();
        let ready_after = (0..100).find(|minute: &usize| {
            let backlog = 100_000 + minute.abs_diff(30) * 1000;
            !build.update(&replica(), &summary(100, backlog), *minute as u64 * 60_000)
        });
        assert_eq!(ready_after, Some(35));
    }
}
