//! Keeps a connection from looking idle to a server's `timeout` or to a proxy.
//!
//! The owner can be busy elsewhere for minutes, so a thread sends the keepalives. It writes only
//! between whole requests, and never reads. Requests are numbered, so that the owner can discard
//! the replies to keepalives among its own.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use crate::error::lock;

/// A connection is idle for at most twice as long. The shortest `timeout` is 1 second.
const INTERVAL: Duration = Duration::from_millis(300);

pub(super) trait Transport: Read + Write + Send {}
impl<T: Read + Write + Send> Transport for T {}

/// The part of a connection that its owner and the thread share.
pub(super) struct Wire {
    pub(super) transport: Box<dyn Transport>,
    written: Instant,
    requests: u64,
    replies: u64,
    /// The numbers of the unanswered keepalives.
    keepalives: VecDeque<u64>,
    /// A request may be incomplete, so nothing can follow it.
    failure: Option<String>,
}

impl Wire {
    pub(super) fn new(transport: Box<dyn Transport>) -> Self {
        let (written, keepalives) = (Instant::now(), VecDeque::new());
        Self { transport, written, requests: 0, replies: 0, keepalives, failure: None }
    }

    /// `bytes` must be this many whole requests.
    pub(super) fn write(&mut self, bytes: &[u8], requests: u64) -> io::Result<()> {
        if let Some(failure) = &self.failure {
            return Err(io::Error::other(failure.clone()));
        }
        let result = self.transport.write_all(bytes).and_then(|()| self.transport.flush());
        (self.written, self.requests) = (Instant::now(), self.requests + requests);
        result.inspect_err(|error| self.failure = Some(error.to_string()))
    }

    /// Counts a reply. False if it answers a keepalive.
    pub(super) fn is_for_owner(&mut self) -> bool {
        self.replies += 1;
        self.keepalives.pop_front_if(|number| *number == self.replies).is_none()
    }
}

/// Sends `bytes` whenever the wire is idle, until it fails or is dropped.
pub(super) fn start(wire: &Arc<Mutex<Wire>>, bytes: Vec<u8>, hides_reply: bool) -> io::Result<()> {
    let wire = Arc::downgrade(wire);
    let run = move || -> Option<()> {
        loop {
            std::thread::sleep(INTERVAL);
            let wire = wire.upgrade()?;
            let mut wire = lock(&wire);
            if wire.written.elapsed() >= INTERVAL {
                wire.write(&bytes, hides_reply.into()).ok()?;
                let number = hides_reply.then_some(wire.requests);
                wire.keepalives.extend(number);
            }
        }
    };
    std::thread::Builder::new().name("keepalive".to_owned()).spawn(run).map(drop)
}
