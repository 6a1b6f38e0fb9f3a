//! What the node's threads send to each other, and the state that they share ([`shared`]).
//!
//! The command thread, the bus thread, the disk thread and the nodes.conf writer each have a
//! mailbox. Sending never blocks. An answer arrives as a message of its own.

pub mod bus;
pub(crate) mod cluster_reply;
pub mod disk;
pub(crate) mod gateway;
pub(crate) mod migration;
pub(crate) mod mounted;
pub(crate) mod pubsub;
pub(crate) mod reply;
pub mod shared;

use std::sync::atomic::{AtomicBool, Ordering, fence};
use std::sync::{Arc, OnceLock, mpsc};
use std::thread::{self, Thread};
use std::time::Duration;

use holdfast_wire::resp::ReplyBuf;

use reply::{AnswerToken, CommandError};

/// Writes a deferred reply in the client's RESP version.
pub(crate) type WriteReply = Box<dyn FnOnce(&mut ReplyBuf) + Send>;

/// A message to the command thread.
pub enum ToCore {
    /// From the bus thread; goes to [`crate::engine::cluster::on_message`].
    Bus(bus::FromBus),
    /// From the disk thread; goes to [`crate::engine::persistence::disk_events::on_message`].
    Disk(disk::FromDisk),
    /// The reply to a request whose handler ended with `Outcome::Promised`.
    Answer {
        /// Which reply.
        token: AnswerToken,
        /// The reply, or the error.
        reply: Result<WriteReply, CommandError>,
    },
    /// A mounted file has changed; goes to [`crate::engine::acl::mounted::on_change`].
    Mounted(mounted::FileChange),
    /// Connections of an I/O thread that have an event.
    Io(Vec<Arc<crate::net::io_threads::Connection>>),
    /// SIGTERM or SIGINT; goes to [`crate::engine::shutdown::on_signal`].
    Signal {
        /// SIGINT.
        is_interrupt: bool,
    },
}

/// The sending end of a mailbox. Sending never blocks.
pub struct Outbox<T> {
    sender: mpsc::Sender<T>,
    waker: Option<Arc<mio::Waker>>,
    receiver: Arc<ReceiverState>,
}

#[derive(Default)]
struct ReceiverState {
    is_awake: AtomicBool,
    /// The thread that calls [`Outbox::await_own`].
    thread: OnceLock<Thread>,
}

impl<T> Clone for Outbox<T> {
    fn clone(&self) -> Self {
        let (waker, receiver) = (self.waker.clone(), Arc::clone(&self.receiver));
        Outbox { sender: self.sender.clone(), waker, receiver }
    }
}

impl<T> Outbox<T> {
    /// Sends a message. A closed mailbox is ignored: its thread has ended, so the process exits.
    pub(crate) fn send(&self, message: T) {
        if self.sender.send(message).is_ok() {
            fence(Ordering::SeqCst);
            self.receiver.thread.get().into_iter().for_each(Thread::unpark);
            if !self.receiver.is_awake.load(Ordering::Relaxed) {
                self.wake();
            }
        }
    }

    /// Takes the next message from `inbox`, the other end of this mailbox. It may return early
    /// without one. `recv_timeout` would be woken under the channel's lock, and a receiver that
    /// preempts the sender then blocks on that lock, which costs two more context switches.
    pub(crate) fn await_own(&self, inbox: &mpsc::Receiver<T>, timeout: Duration) -> Option<T> {
        self.receiver.thread.get_or_init(thread::current);
        fence(Ordering::SeqCst);
        inbox.try_recv().ok().or_else(|| {
            thread::park_timeout(timeout);
            inbox.try_recv().ok()
        })
    }

    /// While the receiver says that it is awake, senders save the system call that wakes it. It
    /// must look into its mailbox after it has said otherwise, and before it blocks in epoll. The
    /// fences ensure that it finds the message, or that the sender finds the flag cleared.
    pub(crate) fn set_awake(&self, is_awake: bool) {
        self.receiver.is_awake.store(is_awake, Ordering::Relaxed);
        fence(Ordering::SeqCst);
    }

    /// Makes a thread that blocks in epoll run a turn.
    pub(crate) fn wake(&self) {
        if let Some(waker) = &self.waker
            && let Err(error) = waker.wake()
        {
            tracing::warn!("failed to wake a thread: {error}");
        }
    }
}

/// Creates a mailbox. A thread that blocks in epoll passes its waker, one that uses `recv` none.
pub fn mailbox<T>(waker: Option<Arc<mio::Waker>>) -> (Outbox<T>, mpsc::Receiver<T>) {
    let (sender, receiver) = mpsc::channel();
    (Outbox { sender, waker, receiver: Arc::default() }, receiver)
}

#[cfg(test)]
mod tests {
    use mio::{Events, Poll, Token, Waker};

    use super::*;

    #[test]
    fn no_message_is_slept_through() {
        let ((there, requests), (back, answers)) = (mailbox(None), mailbox(None));
        let next = |own: &Outbox<u32>, inbox: &mpsc::Receiver<u32>| {
            let began = std::time::Instant::now();
            let found = std::iter::repeat_with(|| own.await_own(inbox, Duration::from_secs(60)));
            let message = found.flatten().next().unwrap();
            assert!(began.elapsed() < Duration::from_secs(60));
            message
        };
        let (own, other) = (there.clone(), back.clone());
        thread::spawn(move || (0..10_000).for_each(|_| other.send(next(&own, &requests))));
        for number in 0..10_000 {
            there.send(number);
            assert_eq!(next(&back, &answers), number);
        }
    }

    #[test]
    fn only_a_receiver_that_may_block_is_woken() {
        let (mut poll, mut events) = (Poll::new().unwrap(), Events::with_capacity(1));
        let (outbox, _inbox) =
            mailbox(Some(Arc::new(Waker::new(poll.registry(), Token(0)).unwrap())));
        let sender = outbox.clone();
        for is_awake in [false, true, false] {
            outbox.set_awake(is_awake);
            sender.send(());
            poll.poll(&mut events, Some(Duration::ZERO)).unwrap();
            assert_eq!(events.is_empty(), is_awake);
        }
    }
}
