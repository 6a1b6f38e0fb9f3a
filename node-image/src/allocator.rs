//! The one thing that the allocator is told: to give free pages back to the kernel now.
//!
//! By itself it does so only in the course of later allocations, of which a quiet node has none.
//! Not known here: why pages are free.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// One thread at a time, however often clients ask.
static IS_GIVING: AtomicBool = AtomicBool::new(false);

/// Has them given back, by a thread of its own: the kernel takes a while for gigabytes.
pub(crate) fn give_back() {
    #[allow(unsafe_code)]
    fn collect() {
        // SAFETY: neither takes a pointer, and any thread may call them at any time.
        unsafe {
            libmimalloc_sys::mi_thread_init();
            libmimalloc_sys::mi_collect(true);
        }
        IS_GIVING.store(false, Relaxed);
    }
    if IS_GIVING.swap(true, Relaxed) {
        return;
    }
    if let Err(error) = std::thread::Builder::new().name("give-back".to_owned()).spawn(collect) {
        IS_GIVING.store(false, Relaxed);
        tracing::warn!("Failed to give free memory back: {error}.");
    }
}
