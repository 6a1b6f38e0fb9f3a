//! A client that repeats a step on its own thread while a test disturbs the servers.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::thread::{JoinHandle, sleep, spawn};
use std::time::Duration;

use crate::eventually;

/// A running writer, and the results of its steps. It stops on drop.
pub struct Writer<T = ()> {
    is_stopped: Arc<AtomicBool>,
    results: Arc<Mutex<Vec<T>>>,
    round: usize,
    thread: Option<JoinHandle<()>>,
}

impl<T: Send + 'static> Writer<T> {
    /// Calls `step` with 0, 1, 2 and so on, and pauses after each call. A step that returns `None`
    /// has made no progress.
    pub fn start(pause: Duration, mut step: impl FnMut(u64) -> Option<T> + Send + 'static) -> Self {
        let (is_stopped, results) = (Arc::<AtomicBool>::default(), Arc::<Mutex<Vec<T>>>::default());
        let (stops, shared) = (Arc::clone(&is_stopped), Arc::clone(&results));
        let thread = spawn(move || {
            for number in (0..u64::MAX).take_while(|_| !stops.load(Relaxed)) {
                let result = step(number);
                shared.lock().unwrap().extend(result);
                sleep(pause);
            }
        });
        Self { is_stopped, results, round: 1, thread: Some(thread) }
    }

    /// Sets the number of results that [`Self::go_on`] waits for. The default is 1.
    pub fn in_rounds_of(mut self, count: u64) -> Self {
        self.round = count as usize;
        self
    }

    /// Waits for another round of results. Panics if a step has panicked.
    #[track_caller]
    pub fn go_on(&self) {
        let count = || self.results.lock().unwrap().len();
        let goal = count() + self.round;
        let has_failed = || self.thread.as_ref().is_some_and(JoinHandle::is_finished);
        eventually("the writer goes on", || count() >= goal || has_failed());
        assert!(!has_failed(), "the writer has failed");
    }

    /// Reads the results so far. The writer waits meanwhile.
    pub fn inspect<R>(&self, read: impl FnOnce(&[T]) -> R) -> R {
        read(&self.results.lock().unwrap())
    }

    /// Makes the current step the last, without waiting for it.
    pub fn request_stop(&self) {
        self.is_stopped.store(true, Relaxed);
    }

    /// Stops after the current step, and returns all results. Panics if a step has panicked.
    #[track_caller]
    pub fn stop(mut self) -> Vec<T> {
        self.request_stop();
        assert!(self.thread.take().unwrap().join().is_ok(), "the writer has failed");
        std::mem::take(&mut self.results.lock().unwrap())
    }

    /// [`Self::stop`] after another round.
    #[track_caller]
    pub fn finish(self) -> Vec<T> {
        self.go_on();
        self.stop()
    }
}

impl<T> Drop for Writer<T> {
    fn drop(&mut self) {
        self.is_stopped.store(true, Relaxed);
    }
}
