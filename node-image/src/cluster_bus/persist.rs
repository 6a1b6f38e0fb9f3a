//! Queues nodes.conf for writing.
//!
//! Each text is the whole file, so only the newest waiting one matters. One is written at a time:
//!
//! ```text
//!   text 7 ── being written      text 8 ── replaced by 9      text 9 ── waiting
//! ```
//!
//! When 9 is durable, so are 7 and 8. A failed write is retried, because the disk may be full only
//! briefly. The node does not vote until it succeeds.

use holdfast_cluster::{Persist, Ticket};

/// Delay before a failed write is retried.
const RETRY_MS: u64 = 500;

/// The text being written, the one waiting, and the latest durable ticket.
#[derive(Debug, Default)]
pub(super) struct PersistState {
    writing: Option<Persist>,
    next: Option<Persist>,
    retry_at_ms: Option<u64>,
    durable: Ticket,
}

impl PersistState {
    /// Queues a text for writing. Returns it if it should be written now.
    pub(super) fn submit(&mut self, persist: Persist) -> Option<Persist> {
        let whole = persist.whole || self.next.take().is_some_and(|next| next.whole);
        self.next = Some(Persist { whole, ..persist });
        self.begin()
    }

    fn begin(&mut self) -> Option<Persist> {
        if self.writing.is_some() || self.retry_at_ms.is_some() {
            return None;
        }
        self.writing = self.next.take();
        self.writing.clone()
    }

    /// Records that this ticket is durable. Returns the next text to write.
    pub(super) fn written(&mut self, ticket: Ticket) -> Option<Persist> {
        self.durable = self.durable.max(ticket);
        if self.writing.as_ref().is_some_and(|writing| writing.ticket <= ticket) {
            self.writing = None;
        }
        self.begin()
    }

    /// Records that this ticket's write failed. A newer text is tried immediately, the same one
    /// after a delay.
    pub(super) fn failed(&mut self, ticket: Ticket, now_ms: u64) -> Option<Persist> {
        let failed = self.writing.take_if(|writing| writing.ticket <= ticket)?;
        match &mut self.next {
            Some(next) => next.whole |= failed.whole,
            None => {
                self.next = Some(failed);
                self.retry_at_ms = Some(now_ms + RETRY_MS);
            }
        }
        self.begin()
    }

    /// The text to try again now.
    pub(super) fn due(&mut self, now_ms: u64) -> Option<Persist> {
        self.retry_at_ms.take_if(|at| *at <= now_ms)?;
        self.begin()
    }

    /// When [`PersistState::due`] has something.
    pub(super) fn due_ms(&self) -> Option<u64> {
        self.retry_at_ms
    }

    /// All tickets up to this one are durable.
    pub(super) fn durable(&self) -> Ticket {
        self.durable
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn persist(ticket: u64) -> Persist {
        Persist { ticket: Ticket(ticket), text: format!("text {ticket}"), whole: false }
    }

    #[test]
    fn of_the_texts_that_wait_only_the_newest_is_written() {
        let mut record = PersistState::default();
        assert_eq!(record.submit(persist(1)), Some(persist(1)));
        assert_eq!(record.submit(persist(2)), None);
        assert_eq!(record.submit(persist(3)), None);
        assert_eq!(record.written(Ticket(1)), Some(persist(3)));
        assert_eq!(record.durable(), Ticket(1));
        assert_eq!(record.written(Ticket(3)), None);
        assert_eq!(record.durable(), Ticket(3));
    }

    #[test]
    fn whoever_asked_for_the_file_itself_gets_it_with_a_later_text() {
        let mut record = PersistState::default();
        record.submit(persist(1));
        record.submit(Persist { whole: true, ..persist(2) });
        record.submit(persist(3));
        assert_eq!(record.written(Ticket(1)), Some(Persist { whole: true, ..persist(3) }));
        record.submit(persist(4));
        let after_a_failure = Some(Persist { whole: true, ..persist(4) });
        assert_eq!(record.failed(Ticket(3), 0), after_a_failure);
    }

    #[test]
    fn a_text_that_could_not_be_written_is_tried_again_after_a_pause() {
        let mut record = PersistState::default();
        record.submit(persist(1));
        assert_eq!(record.failed(Ticket(1), 1000), None);
        assert_eq!(record.due(1499), None);
        assert_eq!(record.due(1500), Some(persist(1)));
        assert_eq!(record.durable(), Ticket(0));
        assert_eq!(record.submit(persist(2)), None);
        assert_eq!(record.failed(Ticket(1), 1600), Some(persist(2)));
    }
}
