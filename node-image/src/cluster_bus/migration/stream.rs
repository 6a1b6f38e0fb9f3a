//! The resumable stream from a migration's source to its target.
//!
//! ```text
//!   FEED 7, 8, 9 ──x      RESUME ──> "8 have run, and their sum is s"      FEED 9, 10 ──>
//! ```
//!
//! FEEDs are kept until they are acknowledged, so a broken link costs only those. Once the slots
//! are closed, clients are waiting, and a break ends the attempt.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use holdfast_wire::resp::Value;
use holdfast_wire::resp::request::{self, Parser, encode_into};

use super::job::{Channels, POLL_INTERVAL, connect};
use crate::base::clock::unix_ms;
use crate::messages::migration::KeyRequest;
use crate::messages::migration::flow_control::Flow;
use crate::messages::migration::progress::Job;
use crate::net::peer::{Peer, PeerError};

/// The approximate size of a FEED, and the number of FEEDs in flight.
const FEED_BYTES: usize = 32 * 1024;
const AHEAD: usize = 4;

/// A target's reply to FEED, instead of OK, while imports have used up their time
/// (`engine/time_budget.rs`).
pub(crate) const THROTTLED: &str = "GENTLY";

/// Maximum keys in flight to such a target, and the pause before the next ones.
const THROTTLED_KEYS: u64 = 64;
const THROTTLED_PAUSE: Duration = Duration::from_millis(1);

/// Reply timeout. The target may be running a slow command of its own.
pub(super) const TIMEOUT: Duration = Duration::from_secs(5);

/// How long a broken link is retried, and the timeout of each try.
pub(crate) const RESUME_FOR: Duration = Duration::from_secs(3);
const TRY_FOR: Duration = Duration::from_secs(1);

/// A stream position. The checksum reveals if the target refused one FEED and ran the next.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct StreamPosition {
    feeds: u64,
    sum: u32,
}

impl StreamPosition {
    /// The position after one more FEED.
    pub(crate) fn behind(self, requests: &[u8]) -> Self {
        Self { feeds: self.feeds + 1, sum: crc32c::crc32c_append(self.sum, requests) }
    }
}

impl std::fmt::Display for StreamPosition {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "{}-{:08x}", self.feeds, self.sum)
    }
}

/// An unacknowledged FEED.
struct PendingFeed {
    from: StreamPosition,
    bytes: Vec<u8>,
    weight: Weight,
}

/// The bytes that flow control counts as in flight, and the number of keys in them.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) struct Weight {
    pub bytes: usize,
    pub changes: usize,
    pub keys: u64,
}

/// The stream to the target.
pub(super) struct MigrationStream<'a> {
    pub job: &'a Job,
    pub road: &'a Channels,
    pub peer: Peer,
    pub flow: Arc<Flow>,
    db: usize,
    buffer: Vec<u8>,
    /// The weight of `buffer`.
    pub weight: Weight,
    unanswered: VecDeque<PendingFeed>,
    /// The position after the last FEED.
    end: StreamPosition,
    /// Since when the link has been failing without any FEED being acknowledged.
    broken_since: Option<Instant>,
    /// The slots are closed and clients are waiting, so the rest is sent without awaiting replies.
    pub hurries: bool,
    pub spoke: Instant,
}

impl<'a> MigrationStream<'a> {
    /// Creates a stream on a connection on which the target has accepted the import.
    pub(super) fn new(job: &'a Job, road: &'a Channels, peer: Peer, flow: Arc<Flow>) -> Self {
        Self {
            job,
            road,
            peer,
            flow,
            db: 0,
            buffer: Vec::new(),
            weight: Weight::default(),
            unanswered: VecDeque::new(),
            end: StreamPosition::default(),
            broken_since: None,
            hurries: false,
            spoke: Instant::now(),
        }
    }

    /// Adds a request.
    pub(super) fn request(&mut self, args: &[&[u8]]) -> Result<(), PeerError> {
        encode_into(&mut self.buffer, args);
        if self.buffer.len() >= FEED_BYTES { self.flush() } else { Ok(()) }
    }

    /// Call before each key. A target runs all received FEEDs before it serves its clients, and new
    /// keys cost it most. So a target that asks for throttling gets few at a time.
    pub(super) fn spare_target(&mut self) -> Result<(), PeerError> {
        if self.hurries || !self.flow.may_dawdle() {
            return Ok(());
        }
        let sent: u64 = self.unanswered.iter().map(|sent| sent.weight.keys).sum();
        if sent + self.weight.keys >= THROTTLED_KEYS {
            self.flush()?;
            self.hear_all()?;
            if self.flow.may_dawdle() {
                std::thread::sleep(THROTTLED_PAUSE);
            }
        }
        Ok(())
    }

    pub(super) fn select(&mut self, db: usize) -> Result<(), PeerError> {
        if std::mem::replace(&mut self.db, db) == db {
            return Ok(());
        }
        self.request(&[b"SELECT", db.to_string().as_bytes()])
    }

    /// Adds requests from the effect log, split into several FEEDs if needed.
    pub(super) fn effects(&mut self, bytes: &[u8]) -> Result<(), PeerError> {
        let limits = request::Limits::authenticated(usize::MAX);
        let (mut parser, mut at) = (Parser::new(), 0);
        while self.buffer.len() + bytes.len() - at > FEED_BYTES {
            let Ok(request::Step::Request { end }) = parser.next(bytes, at, &limits) else { break };
            self.buffer.extend_from_slice(bytes.get(at..end).unwrap_or_default());
            self.weight.changes += end - at;
            at = end;
            if self.buffer.len() >= FEED_BYTES {
                self.flush()?;
            }
        }
        self.buffer.extend_from_slice(bytes.get(at..).unwrap_or_default());
        self.weight.changes += bytes.len() - at;
        Ok(())
    }

    /// True if nothing is buffered or unacknowledged.
    pub(super) fn is_idle(&self) -> bool {
        self.is_flushed() && self.unanswered.is_empty()
    }

    pub(super) fn is_flushed(&self) -> bool {
        self.buffer.is_empty() && self.weight == Weight::default()
    }

    pub(super) fn flush(&mut self) -> Result<(), PeerError> {
        if self.is_flushed() {
            return Ok(());
        }
        self.feed()
    }

    pub(super) fn feed(&mut self) -> Result<(), PeerError> {
        // Framed in place, because it may hold a large value.
        let (from, mut bytes) = (self.end, std::mem::take(&mut self.buffer));
        self.end = from.behind(&bytes);
        let head = format!("*3\r\n$8\r\nHOLDFAST\r\n$4\r\nFEED\r\n${}\r\n", bytes.len());
        bytes.splice(..0, head.bytes());
        bytes.extend_from_slice(b"\r\n");
        let sent = self.peer.send(&bytes);
        self.spoke = Instant::now();
        self.unanswered.push_back(PendingFeed {
            from,
            bytes,
            weight: std::mem::take(&mut self.weight),
        });
        sent.or_else(|error| self.resume(error))?;
        while self.unanswered.len() > AHEAD && !self.hurries {
            self.hear()?;
        }
        Ok(())
    }

    /// Waits for the answer to the oldest FEED.
    pub(super) fn hear(&mut self) -> Result<(), PeerError> {
        match self.peer.answer() {
            Ok(answer) => self.heard(&answer),
            Err(error) => self.resume(error),
        }
    }

    /// Resumes on a new connection, or returns `error`.
    fn resume(&mut self, error: PeerError) -> Result<(), PeerError> {
        let since = *self.broken_since.get_or_insert_with(Instant::now);
        while !self.hurries && !self.job.is_cancelled() && since.elapsed() < RESUME_FOR {
            std::thread::sleep(POLL_INTERVAL);
            match self.reconnect() {
                Ok(()) => {
                    tracing::info!(
                        "Slot migration {} resumed after an error: {error}.",
                        self.job.name
                    );
                    return Ok(());
                }
                // The target restarted, or dropped the import.
                Err(PeerError::Refused(..)) => break,
                Err(_) => {}
            }
        }
        Err(error)
    }

    fn reconnect(&mut self) -> Result<(), PeerError> {
        self.peer = connect(self.road, self.job.target, TRY_FOR)?;
        let theirs = self.peer.call(&["HOLDFAST", "RESUME", &self.job.name])?;
        let mut positions = self.unanswered.iter().map(|sent| sent.from).chain([self.end]);
        let run = positions.position(|ours| theirs.as_bytes() == Some(ours.to_string().as_bytes()));
        let run = run.ok_or_else(|| {
            PeerError::refused("the target's position in the stream does not match")
        })?;
        (0..run).for_each(|_| self.taken());
        self.peer.set_timeout(TIMEOUT);
        self.unanswered.iter().try_for_each(|sent| self.peer.send(&sent.bytes))
    }

    /// Tells the target not to wait for a reconnect. If this is lost, its wait times out.
    pub(super) fn abandon(&mut self) {
        if self.broken_since.is_none() {
            self.peer.set_timeout(TRY_FOR);
            if self.unanswered.drain(..).all(|_| self.peer.answer().is_ok()) {
                let _ = self.peer.call(&["HOLDFAST", "ABANDON"]);
            }
        }
    }

    fn heard(&mut self, answer: &Value) -> Result<(), PeerError> {
        if let Value::Error(text) = answer {
            self.unanswered.pop_front();
            return Err(PeerError::refused(text));
        }
        self.flow.is_throttled.store(answer.as_bytes() == Some(THROTTLED.as_bytes()), Relaxed);
        self.taken();
        Ok(())
    }

    /// Records that the target has executed the oldest FEED.
    fn taken(&mut self) {
        let Some(sent) = self.unanswered.pop_front() else { return };
        let Weight { bytes, changes, keys } = sent.weight;
        self.broken_since = None;
        let now_ms = unix_ms();
        self.job.keys_moved.fetch_add(keys, Relaxed);
        self.job.bytes_moved.fetch_add((bytes + changes) as u64, Relaxed);
        self.job.updated_ms.store(now_ms, Relaxed);
        self.job.acked_ms.store(now_ms, Relaxed);
        self.flow.lend(sent.bytes.len(), changes);
        if self.flow.taken(bytes, changes, now_ms as i64) {
            self.road.request(KeyRequest::Look);
        }
    }

    /// Sends the rest. True if the target has acknowledged everything by `until`. Even with nothing
    /// left to send, this confirms that it responds.
    pub(super) fn finish_until(&mut self, until: Instant) -> Result<bool, PeerError> {
        self.feed()?;
        while !self.unanswered.is_empty() {
            let Some(answer) = self.peer.answer_until(until)? else { return Ok(false) };
            self.heard(&answer)?;
        }
        Ok(true)
    }

    pub(super) fn hear_all(&mut self) -> Result<(), PeerError> {
        while !self.unanswered.is_empty() {
            self.hear()?;
        }
        Ok(())
    }
}
