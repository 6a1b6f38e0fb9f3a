//! The agent's PSYNC client, for the archive, snapshots, standbys and imports.
//!
//! Callers set the timeouts and decide when to ask, because a request can make a server fork. The
//! archive needs no [`Reader`]: it reads nothing twice, and acknowledges only what it has appended.

use std::time::{Duration, Instant};

use holdfast_store::rdb::Item;
use holdfast_wire::ledger::Point;

use crate::error::Result;
use crate::memory::stream_buffer;
use crate::net::{Connection, Refusal};
use crate::restore::Rdb;

/// How long a Holdfast node may be silent while it sends a snapshot.
pub(crate) const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(30);
const CAPABILITIES: [&str; 4] = ["eof", "psync2", "holdfast-rdb-14", "holdfast-types"];
const ACK_INTERVAL: Duration = Duration::from_millis(200);
/// Received ahead of the last read.
const AHEAD_BYTES: u64 = 16 << 20;

/// What the reply to PSYNC means.
pub(crate) enum Answer {
    Full(Point),
    /// With the replication ID, which is empty if the server names none.
    Continue(String),
    NoHistory,
    Forbidden,
    Other,
}

/// Introduces the link to a Holdfast node as an observer, which never counts as a replica.
pub(crate) fn observe(link: &mut Connection, options: &[&str]) -> Result {
    link.call(&[&["REPLCONF", "holdfast-observer", "1"], options].concat()).map(drop)
}

/// Asks for what follows `from`, or else for a snapshot. Also returns the reply, for messages.
pub(crate) fn request(link: &mut Connection, from: Option<&Point>) -> Result<(Answer, String)> {
    let next = from.map_or("-1".to_owned(), |from| from.offset.saturating_add(1).to_string());
    link.send(&["PSYNC", from.map_or("?", |from| &from.stream), &next])?;
    let line = link.line()?;
    let is_fork_failure = Refusal::parse(line.trim_start_matches('-')) == Refusal::ForkFailed;
    let answer = match line.split_once(' ').unwrap_or((&line, "")) {
        ("+CONTINUE", stream) => Answer::Continue(stream.trim().to_owned()),
        ("-NOHISTORY", _) => Answer::NoHistory,
        ("-NOPERM", _) => Answer::Forbidden,
        (code, _) if code.starts_with("-ERR") && !is_fork_failure => Answer::Forbidden,
        _ => full_sync(&line).map_or(Answer::Other, Answer::Full),
    };
    Ok((answer, line))
}

/// The same for any server, to which it first introduces the link as a replica.
pub(crate) fn replicate(link: &mut Connection, from: Option<&Point>) -> Result<(Answer, String)> {
    let capabilities = CAPABILITIES.map(|one| ["capa", one]);
    let reply = link.try_call(&[&["REPLCONF"], capabilities.as_flattened()].concat())?;
    if link.check(reply).is_err() {
        return Ok((Answer::Forbidden, "-ERR REPLCONF is refused".to_owned()));
    }
    // Valkey sends field TTLs only to a replica that announces its version 9.
    link.try_call(&["REPLCONF", "version", holdfast_node::VALKEY_VERSION])?;
    let answer = request(link, from)?;
    // A newline also counts as a sign of life for the source's `repl-timeout`.
    link.keep_stream_alive(b"\n").map(|()| answer)
}

pub(crate) fn acknowledge(link: &mut Connection, offset: u64) -> Result<Instant> {
    link.send(&["REPLCONF", "ACK", &offset.to_string()]).map(|()| Instant::now())
}

fn full_sync(line: &str) -> Option<Point> {
    let mut tokens = line.strip_prefix("+FULLRESYNC ")?.split(' ');
    let stream = tokens.next()?.to_owned();
    Some(Point { stream, offset: tokens.next()?.parse::<i64>().ok()?.try_into().ok()? })
}

/// A full synchronization in progress.
pub(crate) struct Snapshot {
    pub(crate) link: Connection,
    pub(crate) point: Point,
    /// The length of the mark that follows it, once its header has arrived.
    mark_bytes: Option<usize>,
    rdb: Box<Rdb>,
    heard: Instant,
}

impl Snapshot {
    pub(crate) fn new(link: Connection, point: Point) -> Self {
        let rdb = Box::new(Rdb::new(format!("the snapshot of {}", link.address)));
        Self { link, point, mark_bytes: None, rdb, heard: Instant::now() }
    }

    /// Waits for a Holdfast node's header, for a caller that does not poll.
    pub(crate) fn await_header(&mut self) -> Result {
        let line = self.link.line()?;
        let mark = line.strip_prefix("$EOF:").ok_or_else(|| self.link.refusal(&line))?;
        self.mark_bytes = Some(mark.len());
        Ok(())
    }

    /// Reads without waiting. True if the snapshot itself has bytes for [`Snapshot::parse`].
    pub(crate) fn poll(&mut self, timeout: Duration) -> Result<bool> {
        if self.link.poll()? {
            self.heard = Instant::now();
        } else if self.heard.elapsed() > timeout {
            return Err(self.link.error("the replication stream is silent"));
        }
        if self.mark_bytes.is_none()
            && let Some(line) = self.link.buffered_line()?
        {
            let size = line.strip_prefix('$').ok_or_else(|| self.link.error(&line))?;
            self.mark_bytes = Some(size.strip_prefix("EOF:").map_or(0, str::len));
        }
        Ok(self.mark_bytes.is_some() && !self.link.unread().is_empty())
    }

    /// Visits what has arrived, and returns its size.
    pub(crate) fn parse(&mut self, visit: impl FnMut(Item) -> Result) -> Result<u64> {
        let bytes = self.link.take();
        self.rdb.feed(bytes, visit).map(|()| bytes.len() as u64)
    }

    /// The start of the stream, once the snapshot has ended.
    fn rest(&self) -> Option<&[u8]> {
        self.rdb.reader.leftover().get(self.mark_bytes?..).filter(|_| self.rdb.reader.is_ended())
    }

    pub(crate) fn is_ended(&self) -> bool {
        self.rest().is_some()
    }

    pub(crate) fn into_reader(self) -> Reader {
        let buffer = self.rest().unwrap_or_default().to_vec();
        let wanted = self.point.offset.saturating_add(AHEAD_BYTES);
        Reader { link: Some(self.link), buffer, wanted, ..Reader::at(self.point) }
    }
}

/// A stretch of a replication stream, of which recent bytes can be read again.
#[derive(Default)]
pub(crate) struct Reader {
    /// It must continue at [`Reader::end_point`].
    pub(crate) link: Option<Connection>,
    /// That of the buffer's first byte.
    start: Point,
    buffer: Vec<u8>,
    /// The offset up to which bytes are received.
    wanted: u64,
    /// The same while memory is short.
    needed: u64,
    acknowledged: Option<Instant>,
    /// Since when a read has waited for bytes in vain.
    starved: Option<Instant>,
}

impl Reader {
    pub(crate) fn at(start: Point) -> Self {
        Self { start, ..Self::default() }
    }

    pub(crate) fn end_point(&self) -> Point {
        Point { stream: self.start.stream.clone(), offset: self.end() }
    }

    fn end(&self) -> u64 {
        self.start.offset.saturating_add(self.buffer.len() as u64)
    }

    pub(crate) fn has(&self, from: u64) -> bool {
        let slack = if self.link.is_some() { AHEAD_BYTES } else { 0 };
        (self.start.offset..=self.end().saturating_add(slack)).contains(&from)
    }

    /// Prepares for a read. Fails if the memory does not suffice for it.
    pub(crate) fn want(&mut self, from: u64, bytes_max: usize) -> Result {
        let needed = from.saturating_add(bytes_max as u64);
        stream_buffer::check_read(needed.saturating_sub(self.end()), bytes_max)?;
        (self.needed, self.wanted) = (needed, needed.max(from.saturating_add(AHEAD_BYTES)));
        Ok(())
    }

    /// After an error, it has no link. The acknowledgement is off by `withheld` bytes.
    pub(crate) fn pump(&mut self, withheld: u64, timeout: Duration) -> Result {
        let Some(mut link) = self.link.take() else { return Ok(()) };
        self.buffer.extend_from_slice(link.take());
        while stream_buffer::may_receive(self.end(), self.needed, self.wanted) && link.poll()? {
            self.buffer.extend_from_slice(link.take());
            self.starved = None;
        }
        if self.starved.take_if(|since| since.elapsed() > timeout).is_some() {
            return Err(link.error("the replication stream is silent"));
        }
        if self.acknowledged.is_none_or(|at| at.elapsed() >= ACK_INTERVAL) {
            self.acknowledged = Some(acknowledge(&mut link, self.end().abs_diff(withheld))?);
        }
        self.link = Some(link);
        Ok(())
    }

    /// Returns what has arrived, and keeps about `behind_bytes` before it.
    pub(crate) fn read(&mut self, from: u64, bytes_max: usize, behind_bytes: usize) -> Vec<u8> {
        let behind = (from.saturating_sub(self.start.offset) as usize).min(self.buffer.len());
        let rest = &self.buffer[behind..];
        let bytes = rest.get(..bytes_max).unwrap_or(rest).to_vec();
        self.starved = (bytes.len() < bytes_max).then(|| self.starved.unwrap_or_else(Instant::now));
        self.start.offset += stream_buffer::trim(&mut self.buffer, behind, behind_bytes);
        bytes
    }

    /// The last read was for bytes that may not exist yet, so silence is no fault.
    pub(crate) fn expect_nothing(&mut self) {
        self.starved = None;
    }
}
