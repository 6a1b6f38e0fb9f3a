//! The metrics of a node in a standby cluster.

use std::fmt;

use holdfast_wire::standby::StandbyState;

use super::MetricsText;

/// What the endpoints report about a standby.
#[derive(Debug, Clone, Default)]
pub(super) struct StandbyFacts {
    pub(super) state: StandbyState,
    pub(super) unix_ms: i64,
}

impl StandbyFacts {
    pub(super) fn encode(&self, sheet: &mut MetricsText<'_>) -> fmt::Result {
        if self.state.term.is_none() {
            return Ok(());
        }
        let help = "Slots of a standby's shard that are not complete copies yet";
        sheet.gauge(
            "holdfast_standby_incomplete_slots",
            help,
            self.state.incomplete_slots.into(),
        )?;
        let Some(complete_ms) = self.state.complete_ms else { return Ok(()) };
        let help = "Age of the newest time up to which a standby has every write of its source";
        let lag_ms = self.unix_ms.saturating_sub(complete_ms).max(0);
        sheet.ratio("holdfast_standby_lag_seconds", help, lag_ms as f64 / 1000.0)
    }
}
