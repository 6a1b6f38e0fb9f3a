//! Client pauses.
//!
//! The sources are CLIENT PAUSE, a cluster switchover, a missing write lease, FAILOVER, and a
//! shutdown that can no longer be aborted. Several can be active; the longest and strictest wins.

/// What a pause stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PauseMode {
    /// Commands that may write.
    Writes,
    /// All commands.
    All,
}

/// The pauses in force.
#[derive(Debug, Default)]
pub struct Pauses {
    by_client: Option<(PauseMode, i64)>,
    by_cluster: Option<i64>,
    is_switchover: bool,
    by_lease: bool,
    by_failover: bool,
    for_good: bool,
}

impl Pauses {
    /// CLIENT PAUSE. A new pause can only extend or tighten an active one.
    pub(crate) fn pause(&mut self, stops: PauseMode, until_ms: i64, now_ms: i64) {
        let (old_stops, old_until) =
            self.by_client.filter(|(_, until)| *until > now_ms).unwrap_or((stops, until_ms));
        self.by_client = Some((stops.max(old_stops), until_ms.max(old_until)));
    }

    /// CLIENT UNPAUSE.
    pub(crate) fn unpause(&mut self) {
        self.by_client = None;
    }

    /// Pauses writes for the cluster until this time, or ends that pause with `None`.
    pub(crate) fn set_cluster(&mut self, until_ms: Option<i64>) {
        self.by_cluster = until_ms;
    }

    /// Records whether a cluster switchover to a replica is in progress.
    pub(crate) fn set_handing_over(&mut self, under_way: bool) {
        self.is_switchover = under_way;
    }

    /// True during a cluster switchover to a replica.
    pub(crate) fn is_handing_over(&self) -> bool {
        self.is_switchover
    }

    /// Pauses or resumes writes for FAILOVER.
    pub(crate) fn set_failover(&mut self, under_way: bool) {
        self.by_failover = under_way;
    }

    /// Pauses writes while the write lease is missing. Returns true if the state changed.
    pub(crate) fn set_lease(&mut self, missing: bool) -> bool {
        std::mem::replace(&mut self.by_lease, missing) != missing
    }

    pub(crate) fn lacks_lease(&self) -> bool {
        self.by_lease
    }

    /// True if writes would be paused even with a lease.
    pub(crate) fn has_other_than_lease(&self, now_ms: i64) -> bool {
        Self { by_lease: false, ..*self }.writes_paused(now_ms)
    }

    /// No more writes until the process ends.
    pub(crate) fn stop_for_good(&mut self) {
        self.for_good = true;
    }

    /// Which commands are paused now.
    pub(crate) fn stops(&self, now_ms: i64) -> Option<PauseMode> {
        let client = self.by_client.filter(|(_, until)| *until > now_ms).map(|(stops, _)| stops);
        let cluster = self.by_cluster.filter(|until| *until > now_ms).map(|_| PauseMode::Writes);
        let is_stopped = self.by_lease || self.by_failover || self.for_good;
        let other = is_stopped.then_some(PauseMode::Writes);
        client.max(cluster).max(other)
    }

    /// True during CLIENT PAUSE. A replica does not apply its primary's stream meanwhile.
    pub(crate) fn is_asked_for(&self, now_ms: i64) -> bool {
        self.by_client.is_some_and(|(_, until)| until > now_ms)
    }

    /// The reason, the paused commands and the remaining milliseconds, as INFO reports them.
    pub(crate) fn describe(&self, now_ms: i64) -> (&'static str, &'static str, i64) {
        let Some(mode) = self.stops(now_ms) else { return ("none", "none", 0) };
        let (reason, until_ms) = match self.by_client.filter(|(_, until)| *until > now_ms) {
            Some((_, until_ms)) => ("client_pause", until_ms),
            None if self.for_good => ("shutdown_in_progress", now_ms),
            None if self.by_lease && !self.is_switchover => ("no_write_lease", now_ms),
            None => ("failover_in_progress", self.by_cluster.unwrap_or(now_ms)),
        };
        (reason, if mode == PauseMode::All { "all" } else { "write" }, (until_ms - now_ms).max(0))
    }

    /// True when writes are stopped.
    pub(crate) fn writes_paused(&self, now_ms: i64) -> bool {
        self.stops(now_ms).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_is_never_shortened_or_weakened_by_another() {
        let mut pauses = Pauses::default();
        pauses.pause(PauseMode::All, 100, 0);
        pauses.pause(PauseMode::Writes, 50, 0);
        assert_eq!(pauses.stops(60), Some(PauseMode::All));
        assert_eq!(pauses.stops(100), None);
        pauses.pause(PauseMode::Writes, 200, 150);
        assert_eq!(pauses.stops(160), Some(PauseMode::Writes));
    }

    #[test]
    fn the_clusters_pause_outlives_unpause() {
        let mut pauses = Pauses::default();
        pauses.pause(PauseMode::All, 100, 0);
        pauses.set_cluster(Some(80));
        pauses.unpause();
        assert_eq!(pauses.stops(10), Some(PauseMode::Writes));
        assert_eq!(pauses.stops(80), None);
    }
}
