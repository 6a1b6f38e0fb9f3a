//! Free space and disk faults, for `HOLDFAST STATE`, INFO, /metrics and /readyz.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use arc_swap::ArcSwapOption;
use holdfast_wire::state::VolumeState;

/// A disk operation that failed and has not succeeded since.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DiskFault {
    /// What failed, with the error of the operating system.
    pub message: String,
    /// Write commands get MISCONF because of it.
    pub refuses_writes: bool,
}

/// The latest values. Any thread may read them.
#[derive(Debug, Default)]
pub struct DiskStatus {
    pub(crate) space: ArcSwapOption<VolumeState>,
    rewrite_bytes: AtomicU64,
    /// The free space when no snapshot or rewrite was last running.
    available_at_rest: AtomicU64,
    data_fault: ArcSwapOption<DiskFault>,
    nodes_conf_fault: ArcSwapOption<DiskFault>,
}

impl DiskStatus {
    /// None until the first measurement, and while the data directory cannot be measured.
    pub(crate) fn volume(&self) -> Option<VolumeState> {
        let rewrite_bytes = self.rewrite_bytes.load(Relaxed);
        self.space.load().as_deref().map(|space| VolumeState { rewrite_bytes, ..*space })
    }

    /// A fault of the data files comes first: only that kind refuses writes.
    pub(crate) fn fault(&self) -> Option<DiskFault> {
        let fault = self.data_fault.load_full().or_else(|| self.nodes_conf_fault.load_full());
        fault.as_deref().cloned()
    }

    /// Called by the command thread with the size of the next file, or 0 without persistence. Space
    /// that a running rewrite has already used is subtracted.
    pub(crate) fn set_rewrite(&self, file_bytes: u64, is_running: bool) {
        let available = self.space.load().as_deref().map_or(0, |space| space.available_bytes);
        if !is_running {
            self.available_at_rest.store(available, Relaxed);
        }
        let taken = self.available_at_rest.load(Relaxed).saturating_sub(available);
        self.rewrite_bytes.store(file_bytes.saturating_sub(taken).max(file_bytes.min(1)), Relaxed);
    }

    /// Called by the command thread.
    pub(crate) fn set_data(&self, fault: Option<DiskFault>) {
        if self.data_fault.load().as_deref() != fault.as_ref() {
            self.data_fault.store(fault.map(Arc::new));
        }
    }

    /// Called with the result of each write of nodes.conf.
    pub(crate) fn set_nodes_conf(&self, error: Option<String>) {
        let fault = error.map(|message| Arc::new(DiskFault { message, refuses_writes: false }));
        self.nodes_conf_fault.store(fault);
    }
}
