//! Returns free memory to the kernel.
//!
//! Reconciling many clusters at once takes several times the operator's idle memory. The C library
//! by itself returns only what is at the end of its heaps.

#![allow(unsafe_code, reason = "the standard library has no way to ask for this")]

use std::time::Duration;

const EVERY: Duration = Duration::from_secs(10);

/// Never ends.
pub(super) async fn trim_periodically() {
    loop {
        tokio::time::sleep(EVERY).await;
        #[cfg(target_env = "gnu")]
        malloc_trim(0);
    }
}

// SAFETY: it takes no pointer, touches only free memory, and may be called from any thread.
#[cfg(target_env = "gnu")]
unsafe extern "C" {
    safe fn malloc_trim(pad: usize) -> std::ffi::c_int;
}
