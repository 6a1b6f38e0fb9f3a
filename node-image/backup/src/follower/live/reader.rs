//! One primary's replication stream, with a buffer so that recent bytes can be read again.

use std::time::{Duration, Instant};

use crate::error::Result;
use crate::memory::stream_buffer;
use crate::net::Connection;

/// Kept before the last read, for slots that have missed a step and for batches that have failed.
const BEHIND_BYTES: usize = 4 << 20;
/// Received ahead of the last read.
const AHEAD_BYTES: usize = 16 << 20;
const ACK_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Default)]
pub(super) struct Reader {
    link: Option<Connection>,
    stream: String,
    /// The offset of the buffer's first byte.
    start: u64,
    buffer: Vec<u8>,
    /// The offset up to which bytes are received.
    wanted: u64,
    /// The same while memory is short.
    needed: u64,
    acknowledged: Option<Instant>,
}

impl Reader {
    /// Continues after a snapshot that ends at `start`.
    pub(super) fn after_snapshot(link: Connection, stream: String, start: u64) -> Self {
        let wanted = start + AHEAD_BYTES as u64;
        Self { link: Some(link), stream, start, wanted, ..Self::default() }
    }

    pub(super) fn is_attached(&self) -> bool {
        self.link.is_some()
    }

    fn end(&self) -> u64 {
        self.start + self.buffer.len() as u64
    }

    /// A link that fails is opened again by the next read that needs it.
    pub(super) fn pump(&mut self) {
        if let Some(mut link) = self.link.take() {
            match self.receive(&mut link) {
                Ok(()) => self.link = Some(link),
                Err(error) => tracing::info!("The source's stream has ended: {error}."),
            }
        }
    }

    fn receive(&mut self, link: &mut Connection) -> Result {
        self.buffer.extend_from_slice(link.take());
        while stream_buffer::may_receive(self.end(), self.needed, self.wanted) && link.poll()? {
            self.buffer.extend_from_slice(link.take());
        }
        if self.acknowledged.is_none_or(|at| at.elapsed() >= ACK_INTERVAL) {
            link.send(&["REPLCONF", "ACK", &self.end().to_string()])?;
            self.acknowledged = Some(Instant::now());
        }
        Ok(())
    }

    /// See [`crate::follower::Source::read`].
    pub(super) fn read(
        &mut self,
        stream: &str,
        from: u64,
        bytes_max: usize,
        open: impl FnOnce() -> Result<Connection>,
    ) -> Result<Option<Vec<u8>>> {
        let slack = if self.link.is_some() { AHEAD_BYTES as u64 } else { 0 };
        if self.stream != stream || !(self.start..=self.end() + slack).contains(&from) {
            *self = Self { stream: stream.to_owned(), start: from, ..Self::default() };
        }
        let needed = from + bytes_max as u64;
        stream_buffer::check_read(needed.saturating_sub(self.end()), bytes_max)?;
        (self.needed, self.wanted) = (needed, needed.max(from + AHEAD_BYTES as u64));
        if self.link.is_none() && self.end() < needed && !self.attach(open()?)? {
            // What is buffered may end within a transaction, and the rest is gone anyway.
            return Ok(None);
        }
        self.pump();
        let behind = ((from - self.start) as usize).min(self.buffer.len());
        let bytes =
            self.buffer[behind..].get(..bytes_max).unwrap_or(&self.buffer[behind..]).to_vec();
        self.start += stream_buffer::trim(&mut self.buffer, behind, BEHIND_BYTES);
        Ok(Some(bytes))
    }

    /// False if the node no longer has the bytes.
    fn attach(&mut self, mut link: Connection) -> Result<bool> {
        // Otherwise a node that has restarted since the view would seem to have lost the bytes.
        if link.lineage()?.end.stream != self.stream {
            return Err(link.error("the node has another stream by now"));
        }
        link.call(&["REPLCONF", "holdfast-observer", "1", "capa", "psync2"])?;
        link.send(&["PSYNC", &self.stream, &(self.end() + 1).to_string()])?;
        let line = link.line()?;
        if line.starts_with("-NOHISTORY") {
            return Ok(false);
        }
        if line != format!("+CONTINUE {}", self.stream) {
            return Err(link.refusal(&line));
        }
        tracing::info!("Following {} from offset {}.", link.address, self.end());
        self.link = Some(link);
        Ok(true)
    }
}
