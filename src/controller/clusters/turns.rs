//! Limits how many reconciles run at once, and lets a failover pass the others.
//!
//! ```text
//!   due ──> routine queue ────────────────────────────────────> reconcile
//!                └─ while it waits: triage ──> urgent queue ──> reconcile
//! ```
//!
//! What woke a cluster does not show whether it is urgent: an update of 200 clusters causes the
//! same events as a failure, and a crashed Kubernetes node causes none. Triage costs a fraction of
//! a reconcile. Urgent reconciles are limited too, or a lost zone would exhaust the memory.

use std::time::Duration;

use tokio::sync::{Notify, Semaphore, SemaphorePermit};
use tokio::time::timeout;

/// Triage is repeated after each event, and else at an interval that doubles between these bounds.
const TRIAGE_INTERVAL_MIN: Duration = Duration::from_millis(200);
const TRIAGE_INTERVAL_MAX: Duration = Duration::from_secs(5);

pub(super) struct Turns {
    routine: Queue,
    triage: Queue,
    urgent: Queue,
}

impl Turns {
    pub(super) fn new() -> Self {
        Self {
            routine: Queue::new(2, Duration::from_millis(100), 8),
            triage: Queue::new(4, Duration::from_millis(10), 256),
            urgent: Queue::new(8, Duration::from_millis(20), 128),
        }
    }

    /// Waits for a cluster's turn. One that is at rest is triaged only if that takes long.
    pub(super) async fn take<F: Future<Output = bool>>(
        &self,
        bell: &Notify,
        is_at_rest: bool,
        is_urgent: impl Fn() -> F,
    ) -> Turn<'_> {
        let overtake = async {
            if is_at_rest {
                _ = timeout(TRIAGE_INTERVAL_MAX, bell.notified()).await;
            }
            let mut interval = TRIAGE_INTERVAL_MIN;
            while !self.triage.take().await.run(Box::pin(is_urgent())).await {
                _ = timeout(interval, bell.notified()).await;
                interval = TRIAGE_INTERVAL_MAX.min(2 * interval);
            }
            self.urgent.take().await
        };
        tokio::select! {
            biased;
            turn = self.routine.take() => {
                // A failover may be behind a burst of triages, so those get the thread first.
                drop(self.triage.take().await);
                turn
            }
            turn = overtake => turn,
        }
    }
}

/// First come, first served.
struct Queue {
    running: Semaphore,
    /// Work that takes longer lets the next begin, because it is probably waiting for a reply.
    slow_after: Duration,
    /// Counts slow work too. All of it is slow while the API server is.
    begun: Semaphore,
}

impl Queue {
    fn new(running: usize, slow_after: Duration, begun: usize) -> Self {
        Self { running: Semaphore::new(running), slow_after, begun: Semaphore::new(begun) }
    }

    async fn take(&self) -> Turn<'_> {
        // The semaphores are never closed.
        let (begun, running) = (self.begun.acquire().await.ok(), self.running.acquire().await.ok());
        Turn { _begun: begun, running, slow_after: self.slow_after }
    }
}

pub(super) struct Turn<'a> {
    _begun: Option<SemaphorePermit<'a>>,
    running: Option<SemaphorePermit<'a>>,
    slow_after: Duration,
}

impl Turn<'_> {
    pub(super) async fn run<T>(self, mut work: impl Future<Output = T> + Unpin) -> T {
        let quick = timeout(self.slow_after, &mut work).await;
        drop(self.running);
        match quick {
            Ok(done) => done,
            Err(_) => work.await,
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use futures::future::join_all;

    use super::*;

    #[tokio::test]
    async fn a_routine_reconcile_waits_for_earlier_triages_only() {
        let (turns, bell) = (Turns::new(), Notify::new());
        let count = turns.triage.running.available_permits();
        let mut earlier = join_all((0..count).map(|_| turns.triage.take())).await;
        let mut routine = Box::pin(turns.take(&bell, true, || async { false }));
        let mut later = Box::pin(turns.triage.take());
        assert!(
            routine.as_mut().now_or_never().is_none() && later.as_mut().now_or_never().is_none()
        );
        earlier.pop();
        assert!(
            later.as_mut().now_or_never().is_none() && routine.as_mut().now_or_never().is_some()
        );
    }
}
