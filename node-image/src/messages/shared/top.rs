//! Passes `HOLDFAST TOP` from the bus thread to the command thread, and its report back.
//!
//! Only the control connection owns its [`Request`]. So the work ends when that closes.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex, OnceLock, PoisonError, Weak};
use std::time::Duration;

use holdfast_wire::top::Report;

pub(crate) struct Request {
    pub(crate) duration: Duration,
    pub(crate) report: OnceLock<Report>,
}

/// The requests that the command thread has not seen yet.
#[derive(Default)]
pub(crate) struct Requests {
    /// Spares each turn the lock.
    has_any: AtomicBool,
    queue: Mutex<Vec<Weak<Request>>>,
}

impl Requests {
    pub(crate) fn push(&self, request: &Arc<Request>) {
        let mut queue = self.queue.lock().unwrap_or_else(PoisonError::into_inner);
        queue.retain(|earlier| earlier.strong_count() > 0);
        queue.push(Arc::downgrade(request));
        self.has_any.store(true, SeqCst);
    }

    pub(crate) fn has_any(&self) -> bool {
        self.has_any.load(SeqCst)
    }

    pub(crate) fn take(&self) -> Vec<Weak<Request>> {
        let mut queue = self.queue.lock().unwrap_or_else(PoisonError::into_inner);
        self.has_any.store(false, SeqCst);
        std::mem::take(&mut queue)
    }
}
