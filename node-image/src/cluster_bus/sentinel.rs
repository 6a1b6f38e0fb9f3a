//! The bus thread's work for the Sentinel port: it publishes the view and starts switchovers.

use std::sync::Arc;

use holdfast_cluster::Event;
use holdfast_cluster::shard_view::ShardView;

use super::event_loop::Bus;

impl Bus {
    pub(super) fn serve_sentinel(&mut self) {
        if self.shared.config.load().sentinel_port() == 0 {
            return;
        }
        let request = self.shared.sentinel.switchover.swap(None);
        let has_begun = request.is_some() && self.node.switch_over();
        if self.node.refresh_shard_view() || has_begun {
            self.events.push_back(Event::Tick);
            self.work_off();
        }
        let serving = |view: &ShardView| view.primary.filter(|_| self.now_ms < view.serves_until.0);
        let view = Arc::new(self.node.shard_view());
        if serving(&view) != serving(&self.shared.sentinel.view.swap(view))
            && let Some(waker) = self.shared.sentinel.waker.get()
        {
            // If this fails, the event is sent at the thread's next check.
            let _ = waker.wake();
        }
        if let Some(request) = request {
            // A thread that no longer waits has no use for the answer.
            let _ = request.send(has_begun);
        }
    }
}
