//! `activedefrag`: decides when to defragment, and with what share of the command thread's time.
//!
//! Waste is resident memory beyond `used_memory`. As in Redis, a run starts above the thresholds,
//! and its share of time grows with the waste. If a run gains nothing, the waste cannot be moved,
//! and the next run waits until there is more. The store's `defrag.rs` selects the keys.
//!
//! Before a lower memory limit (`holdfast-shrink`), small waste counts too, at the highest share.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use holdfast_store::store::Defrag;

use super::memory::kernel_bytes;
use crate::config::{Config, Name, allocator};
use crate::engine::core::Core;

/// The time spent defragmenting in one turn.
const SLICE: Duration = Duration::from_micros(500);
/// The interval between samples of the resident set, and the wait for freed pages after a run.
const CHECK_MS: i64 = 1000;
/// A change in the waste of at most 1/16 counts as neither gain nor growth.
const NOTABLE_PART: usize = 16;

/// The state of active defragmentation.
#[derive(Debug, Default)]
pub struct Defragmentation {
    run: Option<Defrag>,
    /// The run does not depend on the configuration.
    is_forced: bool,
    /// Percent of the time that the run may take.
    share: i64,
    next_check_ms: i64,
    /// In Unix microseconds: at a high share slices are less than a millisecond apart.
    next_slice_us: i64,
    /// The waste when the last run began.
    waste_bytes: Option<usize>,
    moved: u64,
    stayed: u64,
}

impl Defragmentation {
    /// When there is work again, in Unix milliseconds.
    pub(crate) fn due_ms(&self) -> i64 {
        if self.run.is_some() { self.next_slice_us / 1000 } else { i64::MAX }
    }

    /// Starts a run that takes as much time as it can get.
    pub(super) fn force(&mut self, run: Defrag) {
        (self.run, self.share, self.is_forced) = (Some(run), 100, true);
    }

    /// Lets such a run move no more keys.
    pub(super) fn cancel(&mut self) {
        self.run.iter_mut().filter(|_| self.is_forced).for_each(Defrag::cancel);
    }

    /// Whether such a run is in progress.
    pub(super) fn is_forced(&self) -> bool {
        self.is_forced
    }

    /// Begins a run for this many used and wasted bytes, or raises the share of the current one.
    fn on_sample(&mut self, config: &Config, used: usize, waste: usize) {
        let is_shrinking = config.yes(Name::HoldfastShrink);
        let lower = config.int(Name::ActiveDefragThresholdLower);
        let above = (waste * 100 / used) as i64 - lower;
        let span = (config.int(Name::ActiveDefragThresholdUpper) - lower).max(1);
        let least = config.int(Name::ActiveDefragCycleMin);
        let most = config.int(Name::ActiveDefragCycleMax).max(least);
        let share =
            if is_shrinking { most } else { least + (most - least) * above.clamp(0, span) / span };
        let is_small = above < 0 || waste < config.size(Name::ActiveDefragIgnoreBytes);
        let is_new = |before: usize| before.abs_diff(waste) > before / NOTABLE_PART;
        if self.run.is_some() {
            self.share = self.share.max(share);
        } else if is_small && !is_shrinking {
            self.waste_bytes = None;
        } else if self.waste_bytes.is_none_or(is_new) {
            tracing::info!(
                "Starting active defragmentation: {waste} bytes are wasted, {used} are in use."
            );
            // A repeated run keeps the share of the one before it, within the configured range.
            let repeats = self.waste_bytes.is_some();
            self.share = if repeats { self.share.clamp(share, most) } else { share };
            (self.run, self.waste_bytes) = (Some(Defrag::default()), Some(waste));
        }
    }

    /// Appends its INFO fields.
    pub(crate) fn append_info(&self, out: &mut String) {
        let share = if self.run.is_some() { self.share } else { 0 };
        let _ = write!(
            out,
            "active_defrag_running:{share}\r\nactive_defrag_key_hits:{}\r\n\
             active_defrag_key_misses:{}\r\n",
            self.moved, self.stayed
        );
    }
}

/// Begins a run when it is worth it.
pub(crate) fn cron(core: &mut Core) {
    let (config, state) = (&core.config, &mut core.memory.defrag);
    if !config.yes(Name::Activedefrag) && !config.yes(Name::HoldfastShrink) && !state.is_forced {
        (state.run, state.waste_bytes) = (None, None);
        return;
    }
    // During a full sync, a replica holds two datasets but counts only one.
    if core.now_ms < state.next_check_ms || core.replication.is_stale() {
        return;
    }
    state.next_check_ms = core.now_ms + CHECK_MS;
    let used = core.shared.stats.used_bytes.get().max(1) as usize;
    let waste = (kernel_bytes("/proc/self/status", "RssAnon:") as usize).saturating_sub(used);
    state.on_sample(config, used, waste);
}

/// Runs one slice of defragmentation, if it is due.
pub(crate) fn on_turn(core: &mut Core) {
    if core.now_ms >= core.memory.defrag.due_ms() {
        run_for(core, SLICE);
    }
}

/// Continues the current run for about so long.
pub(super) fn run_for(core: &mut Core, time: Duration) {
    let state = &mut core.memory.defrag;
    let Some(run) = state.run.as_mut() else { return };
    let (began, mut goes_on) = (Instant::now(), true);
    while goes_on && began.elapsed() < time {
        goes_on = core.store.defrag(run);
    }
    state.moved += std::mem::take(&mut run.moved);
    state.stayed += std::mem::take(&mut run.stayed);
    let period_us = SLICE.as_micros() as i64 * 100 / state.share.max(1);
    state.next_slice_us = state.next_slice_us.max(core.now_ms * 1000) + period_us;
    if !goes_on {
        allocator::give_back();
        (state.run, state.is_forced, state.next_check_ms) = (None, false, core.now_ms + CHECK_MS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    fn shrinking() -> Config {
        let mut config = Config::default();
        config.set(crate::config::table::find("holdfast-shrink").unwrap(), &["yes"]).unwrap();
        config
    }

    #[test]
    fn before_a_lower_limit_any_waste_begins_a_run_once() {
        let mut state = Defragmentation::default();
        state.on_sample(&Config::default(), 100 * MIB, 6 * MIB);
        assert!(state.run.is_none());
        state.on_sample(&shrinking(), 100 * MIB, 6 * MIB);
        assert!(state.run.take().is_some());
        assert_eq!(state.share, 25);
        state.on_sample(&shrinking(), 100 * MIB, 6 * MIB);
        assert!(state.run.is_none());
    }

    #[test]
    fn the_share_of_a_forced_run_does_not_pass_to_the_next() {
        let mut state = Defragmentation::default();
        state.on_sample(&shrinking(), 100 * MIB, 50 * MIB);
        state.force(Defrag::default());
        state.run = None;
        state.on_sample(&shrinking(), 100 * MIB, 30 * MIB);
        assert!(state.run.is_some());
        assert_eq!(state.share, 25);
    }
}
