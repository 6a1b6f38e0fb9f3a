//! Limits the offer to the stored times that no agent may have deleted or may discard.
//!
//! The catalog alone does not tell: retention deletes from a full store without a new catalog.

use super::Catalog;

#[derive(Clone, Copy, Default)]
pub(super) struct Bounds {
    /// `None` keeps everything.
    retention_ms: Option<i64>,
    /// Any agent may delete what only earlier times need, except the newest.
    old_ms: i64,
    /// The cutoff of this agent's last run of retention.
    pub(super) cutoff_ms: Option<i64>,
    /// Later times are only in journal entries that the catalog's owner may discard.
    pub(super) certain_ms: Option<i64>,
}

impl Bounds {
    pub(super) fn new(retention_ms: Option<i64>) -> Self {
        Self { retention_ms, ..Self::default() }
    }

    pub(super) fn advance(&mut self, now_ms: i64) {
        self.old_ms = self.retention_ms.map_or(0, |retention_ms| now_ms - retention_ms);
    }

    pub(super) fn has_expired(&self, time_ms: i64) -> bool {
        time_ms < self.old_ms
    }

    pub(super) fn windows(&self, mut catalog: Catalog) -> Vec<(i64, i64)> {
        let newest_ms = self.cutoff_ms.map_or(i64::MAX, |ms| ms.max(catalog.end_ms().unwrap_or(0)));
        catalog.trim(self.old_ms.min(newest_ms), 0);
        let end_ms = self.certain_ms.unwrap_or(i64::MAX);
        let all = catalog.windows().into_iter().filter(|(from_ms, _)| *from_ms <= end_ms);
        all.map(|(from_ms, to_ms)| (from_ms, to_ms.min(end_ms))).collect()
    }
}
