//! The replica's side of PSYNC: a snapshot, and a stream of which recent bytes can be read again.

use std::time::{Duration, Instant};

use holdfast_store::rdb::Item;
use holdfast_wire::ledger::Point;

use super::locate::Source;
use super::source::{Primary, TIMEOUT};
use crate::error::{Error, Result};
use crate::memory::stream_buffer;
use crate::net::Connection;
use crate::net::topology::full_sync;
use crate::restore::Rdb;

const CAPABILITIES: [&str; 4] = ["eof", "psync2", "holdfast-rdb-14", "holdfast-types"];

const ACK_INTERVAL: Duration = Duration::from_millis(200);
/// Kept before the last read, for slots that have missed a step.
const BEHIND_BYTES: usize = 2 << 20;
/// Received ahead of the last read.
const AHEAD_BYTES: u64 = 16 << 20;

/// Connects as a replica, and returns the first line of the reply to PSYNC.
fn request_sync(
    source: &Source<'_>,
    primary: &Primary,
    from: [&str; 2],
) -> Result<(Connection, String)> {
    let mut link = source.connect(&primary.server.address)?;
    // The source may be silent until it has forked.
    link.set_timeout(TIMEOUT)?;
    let reply = link.try_call(
        &[&["REPLCONF"], CAPABILITIES.map(|one| ["capa", one]).as_flattened()].concat(),
    )?;
    if link.check(reply).is_err() {
        return Ok((link, "-ERR REPLCONF is refused".to_owned()));
    }
    // Valkey sends field TTLs only to a replica that announces its version 9.
    link.try_call(&["REPLCONF", "version", holdfast_node::VALKEY_VERSION])?;
    link.send(&["PSYNC", from[0], from[1]])?;
    let line = link.line()?;
    // A newline also counts as a sign of life for the source's `repl-timeout`.
    link.keep_stream_alive(b"\n")?;
    Ok((link, line))
}

/// A fork that fails is no refusal.
fn is_forbidden(line: &str) -> bool {
    line.starts_with("-ERR") && !line.contains("BGSAVE") || line.starts_with("-NOPERM")
}

/// A full synchronization in progress.
pub(super) struct Snapshot {
    link: Connection,
    pub(super) point: Point,
    /// The length of the mark that follows it, once its header has arrived.
    mark_bytes: Option<usize>,
    rdb: Box<Rdb>,
    heard: Instant,
}

impl Snapshot {
    /// `None` if the source forbids PSYNC.
    pub(super) fn request(source: &Source<'_>, primary: &Primary) -> Result<Option<Self>> {
        let (link, line) = request_sync(source, primary, ["?", "-1"])?;
        if is_forbidden(&line) {
            tracing::info!("{} forbids replication ({line}).", link.address);
            return Ok(None);
        }
        let (stream, offset) = full_sync(&line).ok_or_else(|| link.error(&line))?;
        let (point, heard) = (Point { stream, offset }, Instant::now());
        let rdb = Box::new(Rdb::new(format!("the snapshot of {}", link.address)));
        Ok(Some(Self { link, point, mark_bytes: None, rdb, heard }))
    }

    /// Reads without waiting. True if the snapshot itself has bytes for [`Snapshot::parse`].
    pub(super) fn poll(&mut self) -> Result<bool> {
        if self.link.poll()? {
            self.heard = Instant::now();
        } else if self.heard.elapsed() > TIMEOUT {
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
    pub(super) fn parse(&mut self, visit: impl FnMut(Item) -> Result) -> Result<u64> {
        let bytes = self.link.take();
        self.rdb.feed(bytes, visit).map(|()| bytes.len() as u64)
    }

    /// The start of the stream, once the snapshot has ended.
    fn rest(&self) -> Option<&[u8]> {
        self.rdb.reader.leftover().get(self.mark_bytes?..).filter(|_| self.rdb.reader.is_ended())
    }

    pub(super) fn is_ended(&self) -> bool {
        self.rest().is_some()
    }
}

/// A stretch of the stream, and the link that continues it.
struct Reader {
    link: Option<Connection>,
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
    fn new(link: Option<Connection>, start: Point, buffer: Vec<u8>) -> Self {
        let wanted = start.offset.saturating_add(AHEAD_BYTES);
        Self { link, start, buffer, wanted, needed: 0, acknowledged: None, starved: None }
    }

    fn end(&self) -> u64 {
        self.start.offset.saturating_add(self.buffer.len() as u64)
    }

    fn has(&self, from: u64) -> bool {
        let slack = if self.link.is_some() { AHEAD_BYTES } else { 0 };
        (self.start.offset..=self.end().saturating_add(slack)).contains(&from)
    }

    /// After an error, it has no link. The acknowledgement is off by `withheld` bytes.
    fn pump(&mut self, withheld: u64) -> Result {
        let Some(mut link) = self.link.take() else { return Ok(()) };
        self.buffer.extend_from_slice(link.take());
        while stream_buffer::may_receive(self.end(), self.needed, self.wanted) && link.poll()? {
            self.buffer.extend_from_slice(link.take());
            self.starved = None;
        }
        if self.starved.take_if(|since| since.elapsed() > TIMEOUT).is_some() {
            return Err(link.error("the replication stream is silent"));
        }
        if self.acknowledged.is_none_or(|at| at.elapsed() >= ACK_INTERVAL) {
            link.send(&["REPLCONF", "ACK", &self.end().abs_diff(withheld).to_string()])?;
            self.acknowledged = Some(Instant::now());
        }
        self.link = Some(link);
        Ok(())
    }

    /// False if the source no longer has the next byte.
    fn attach(&mut self, source: &Source<'_>, primary: &mut Primary) -> Result<bool> {
        // A request that the source cannot serve would make it fork.
        let (info, next) = (primary.info()?, self.end().saturating_add(1));
        if info.text("master_replid") != self.start.stream {
            return Err(primary.server.error("the server has another stream by now"));
        }
        if !(1..=next).contains(&info.number("repl_backlog_first_byte_offset")) {
            return Ok(false);
        }
        let (link, line) = request_sync(source, primary, [&self.start.stream, &next.to_string()])?;
        match line.strip_prefix("+CONTINUE").map(str::trim) {
            Some(stream) if stream.is_empty() || stream == self.start.stream => {}
            None if is_forbidden(&line) || full_sync(&line).is_some() => return Ok(false),
            _ => return Err(link.error(&line)),
        }
        tracing::info!("Resumed the stream of {} at offset {}.", link.address, self.end());
        self.link = Some(link);
        Ok(true)
    }

    fn read(&mut self, from: u64, bytes_max: usize) -> Vec<u8> {
        let behind = (from.saturating_sub(self.start.offset) as usize).min(self.buffer.len());
        let rest = &self.buffer[behind..];
        let bytes = rest.get(..bytes_max).unwrap_or(rest).to_vec();
        self.starved = (bytes.len() < bytes_max).then(|| self.starved.unwrap_or_else(Instant::now));
        self.start.offset += stream_buffer::trim(&mut self.buffer, behind, BEHIND_BYTES);
        bytes
    }
}

/// The stream of one primary.
#[derive(Default)]
pub(super) struct Links {
    /// The newest is last. An older one serves the slots that are behind the newest snapshot.
    readers: Vec<Reader>,
    /// Why a link has ended.
    pub(super) dropped: Option<Error>,
    /// The primary waits for its replicas before it shuts down.
    pub(super) is_shutting_down: bool,
}

impl Links {
    pub(super) fn continue_after(&mut self, snapshot: Snapshot) {
        let rest = snapshot.rest().unwrap_or_default().to_vec();
        self.readers.push(Reader::new(Some(snapshot.link), snapshot.point, rest));
        self.dropped = None;
    }

    pub(super) fn is_open(&self) -> bool {
        self.readers.iter().any(|reader| reader.link.is_some())
    }

    /// Reads what has arrived, so that the source need not keep it.
    pub(super) fn pump(&mut self) {
        // FAILOVER makes the first replica that has every byte the primary, and that must not be
        // this one.
        let withheld = u64::from(!self.is_shutting_down);
        for error in self.readers.iter_mut().filter_map(|reader| reader.pump(withheld).err()) {
            tracing::info!("The source's stream has ended: {error}.");
            self.dropped = Some(error);
        }
    }

    /// See [`crate::follower::Source::read`].
    pub(super) fn read(
        &mut self,
        (source, primary): (&Source<'_>, &mut Primary),
        from: &Point,
        bytes_max: usize,
    ) -> Result<Option<Vec<u8>>> {
        self.readers.retain(|reader| reader.start.stream == from.stream);
        let found = self.readers.iter().rposition(|reader| reader.has(from.offset));
        let needed = from.offset.saturating_add(bytes_max as u64);
        let end = found.map_or(from.offset, |at| self.readers[at].end());
        stream_buffer::check_read(needed.saturating_sub(end), bytes_max)?;
        let mut reader = match found {
            Some(at) => self.readers.remove(at),
            None => Reader::new(None, from.clone(), Vec::new()),
        };
        if reader.link.is_none() && !reader.attach(source, primary)? {
            return Ok(None);
        }
        (reader.needed, reader.wanted) =
            (needed, needed.max(from.offset.saturating_add(AHEAD_BYTES)));
        // No slot is further behind, so this reader replaces the older ones.
        self.readers.splice(..found.unwrap_or(self.readers.len()), [reader]);
        self.pump();
        Ok(self.readers.first_mut().map(|reader| reader.read(from.offset, bytes_max)))
    }
}
