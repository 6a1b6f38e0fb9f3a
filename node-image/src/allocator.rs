//! The one thing that the allocator is told: which thread gives free pages back to the kernel.
//!
//! By itself it does so in the course of some later allocation: on the core, whose clients wait
//! meanwhile, and never on a quiet node. Not known here: why pages are free.

use std::sync::OnceLock;
use std::thread::Thread;
use std::time::Duration;

use libmimalloc_sys::{mi_collect, mi_option_set, mi_option_t, mi_thread_init};

use crate::config::{Config, Name};

/// `mi_option_purge_delay` of mimalloc.h, in milliseconds; the binding has no name for it.
const PURGE_DELAY: mi_option_t = 15;
/// So long that the allocator never comes first.
const AN_HOUR_MS: std::ffi::c_long = 3_600_000;
/// As with Redis' jemalloc. Most free pages are buffers' that are used again at once, and each
/// that was given back costs the core a fault.
const EVERY: Duration = Duration::from_secs(10);

static GIVER: OnceLock<Thread> = OnceLock::new();

/// Starts the thread. To be called while the process has no other.
#[allow(unsafe_code)]
pub(crate) fn start(config: Config) -> std::io::Result<()> {
    // SAFETY: it takes no pointer, and no other thread reads options yet.
    unsafe { mi_option_set(PURGE_DELAY, AN_HOUR_MS) };
    let giver = std::thread::Builder::new().name("give-back".to_owned()).spawn(move || {
        crate::processors::bind(&config, Name::BioCpulist);
        loop {
            std::thread::park_timeout(EVERY);
            // SAFETY: neither takes a pointer, and any thread may call them at any time.
            unsafe {
                mi_thread_init();
                mi_collect(true);
            }
        }
    })?;
    GIVER.get_or_init(|| giver.thread().clone());
    Ok(())
}

/// Has free pages given back now.
pub(crate) fn give_back() {
    if let Some(giver) = GIVER.get() {
        giver.unpark();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[allow(unsafe_code)]
    fn the_number_of_the_option_is_still_that_of_the_delay() {
        // SAFETY: it takes no pointer, and no test sets an option.
        let delay_ms = unsafe { libmimalloc_sys::mi_option_get(PURGE_DELAY) };
        assert_eq!(delay_ms, 1000, "its default");
    }
}
