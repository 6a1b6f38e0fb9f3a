//! The state of a key-by-key reshard, as all threads see it.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use arc_swap::{ArcSwap, ArcSwapOption};
use holdfast_wire::state::OpenSlots;

use super::Shared;

/// The part that all threads share.
#[derive(Default)]
pub struct Resharding {
    pub(crate) report: ArcSwapOption<OpenSlots>,
    /// When a client last changed a slot or migrated keys, by the steady clock; 0 for never.
    manual_at_ms: AtomicU64,
    /// `HOLDFAST MOVEKEYS` is running.
    pub(crate) is_moving: AtomicBool,
    /// Why the last one failed.
    pub(crate) move_error: ArcSwap<String>,
}

/// A client has changed a slot, or migrates keys of an open one.
pub(crate) fn note_manual_command(shared: &Shared) {
    shared.resharding.manual_at_ms.store(shared.clock.now_ms(), Relaxed);
}

/// The latest report; none until the data is loaded.
pub(crate) fn state(shared: &Shared) -> Option<OpenSlots> {
    let resharding = &shared.resharding;
    let mut report = OpenSlots::clone(&*resharding.report.load_full()?);
    let manual_at_ms = Some(resharding.manual_at_ms.load(Relaxed)).filter(|at_ms| *at_ms > 0);
    report.manual_idle_ms = manual_at_ms.map(|at_ms| shared.clock.now_ms().saturating_sub(at_ms));
    if !report.migrating.is_empty() {
        report.move_error.clone_from(&resharding.move_error.load());
    }
    Some(report)
}
