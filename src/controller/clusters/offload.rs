//! Keeps a large cluster's reconcile from delaying the other tasks of the operator's one thread.

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::block_in_place;

/// From this many pods on, a reconcile may compute for long between two waits.
const MANY_PODS: usize = 50;

/// For a large cluster, another thread takes over the other tasks during each poll.
pub(super) fn if_large<F: Future>(pods: usize, work: F) -> impl Future<Output = F::Output> + Unpin {
    let offloads =
        pods >= MANY_PODS && Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread;
    let mut work = Box::pin(work);
    std::future::poll_fn(move |cx| {
        if offloads { block_in_place(|| work.as_mut().poll(cx)) } else { work.as_mut().poll(cx) }
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_run_while_a_large_cluster_computes() {
        let reconcile = tokio::spawn(if_large(MANY_PODS, async {
            tokio::time::sleep(Duration::from_millis(1)).await;
            let (sender, receiver) = std::sync::mpsc::channel();
            tokio::spawn(async move { sender.send(()) });
            receiver.recv_timeout(Duration::from_secs(10))
        }));
        assert_eq!(reconcile.await.unwrap(), Ok(()));
    }
}
