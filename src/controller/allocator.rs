//! Free memory goes back to the kernel.
//!
//! Looks at many clusters at once take several times what the operator needs at rest, and the C
//! library by itself gives back only what lies at the end of its heaps. Not known here: who took
//! it.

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
