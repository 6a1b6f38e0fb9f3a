//! A client's ordered output queue.
//!
//! The queue consists of segments. A segment of bytes may depend on an event loop turn, and is sent
//! once that turn's writes are on disk (`persistence/held_output.rs`). A promised segment is sent
//! once its reply has arrived. Everything behind a waiting segment waits too:
//!
//! ```text
//!   sealed: [bytes, after 120] [promised #7] [bytes, after 200]   open: bytes, after 200
//! ```
//!
//! New bytes go to `open`, which is sealed only when its dependency changes. A pipeline of a
//! thousand small replies is thus one buffer and one write.

use std::collections::VecDeque;
use std::io::{self, IoSlice, Write};
use std::ops::Deref;
use std::sync::Arc;

use holdfast_store::heap;
use holdfast_wire::resp::reply::LargeValue;
use holdfast_wire::resp::shared::Shared;

use crate::messages::reply::AnswerToken;

/// The most buffers in one `writev`.
const SLICES_MAX: usize = 64;

/// The initial capacity of a client's open buffer.
pub(crate) const OPEN_BYTES: usize = 1024;

/// An open buffer that has grown beyond this is released once it is empty, unless the previous
/// write also needed that much.
pub(crate) const KEPT_BYTES: usize = 16 * 1024;

/// An open buffer that has grown beyond this is always released.
const KEPT_BYTES_MAX: usize = 64 * 1024;

/// The bytes of a segment, either owned or shared between clients.
#[derive(Debug)]
enum Bytes {
    Own(Vec<u8>),
    Shared(Shared),
}

impl Bytes {
    /// Memory beyond its length. A short reply can be sealed in a large buffer.
    fn spare_bytes(&self) -> usize {
        match self {
            Bytes::Own(bytes) => heap::block(bytes.capacity()) - bytes.len(),
            Bytes::Shared(_) => 0,
        }
    }
}

impl Deref for Bytes {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Bytes::Own(bytes) => bytes,
            Bytes::Shared(bytes) => bytes,
        }
    }
}

#[derive(Debug)]
enum Segment {
    Bytes { bytes: Bytes, after: u64 },
    Promised(AnswerToken),
}

/// The queue.
#[derive(Debug, Default)]
pub(crate) struct Output {
    sealed: VecDeque<Segment>,
    open: Vec<u8>,
    open_after: u64,
    /// Bytes of the first segment that have been written.
    written: usize,
    sealed_bytes: usize,
    /// Unused capacity of the sealed segments.
    spare_bytes: usize,
    /// The length of the open buffer when it was last emptied.
    last_bytes: usize,
    /// The peak length of the open buffer since the last `shrink`.
    peak_bytes: usize,
    /// The time before, the open buffer needed more than [`KEPT_BYTES`].
    was_large: bool,
    /// It holds pushed messages, whose size does not predict the size of the client's replies.
    is_pushed: bool,
    /// The last write left output behind, so it may have ended inside a reply.
    is_torn: bool,
    /// The latest turn that a pushed message depends on.
    pushed_after: u64,
    /// All of it was made before the first write of this turn.
    pub(crate) precedes_writes: bool,
}

impl Output {
    /// Takes the open buffer, with a capacity of at least `room`, to append replies to it. Replies
    /// in it that depend on a turn other than `after` are sealed first, so that they do not wait
    /// longer than necessary.
    pub(crate) fn take_open(&mut self, after: u64, room: usize) -> Vec<u8> {
        if !self.open.is_empty() && self.open_after != after {
            self.seal();
        }
        self.reserve_open(room);
        std::mem::take(&mut self.open)
    }

    fn reserve_open(&mut self, bytes: usize) {
        if self.open.capacity() < bytes {
            self.open.reserve_exact(bytes - self.open.len());
        }
    }

    /// Puts the open buffer back; all of it depends on `after` now.
    pub(crate) fn put_open(&mut self, bytes: Vec<u8>, after: u64) {
        self.open = bytes;
        self.open_after = after;
    }

    /// Like `put_open`, with large values inserted, each before the byte at its offset.
    pub(crate) fn put_open_with(
        &mut self,
        mut bytes: Vec<u8>,
        values: Vec<LargeValue>,
        after: u64,
    ) {
        let mut values = values.into_iter();
        let Some((first, value)) = values.next() else { return self.put_open(bytes, after) };
        let first = first.min(bytes.len());
        // A short header does not take the open buffer with it.
        let (head, behind) = if first < OPEN_BYTES / 2 {
            (bytes.drain(..first).collect(), bytes)
        } else {
            let behind = bytes.split_off(first);
            (bytes, behind)
        };
        self.push_sealed(Bytes::Own(head), after);
        self.push_sealed(Bytes::Shared(value), after);
        // Each byte is copied once, however many values there are.
        let (mut rest, mut passed) = (behind.as_slice(), first);
        for (at, value) in values {
            let (between, others) = rest.split_at((at - passed).min(rest.len()));
            (rest, passed) = (others, at);
            self.push_sealed(Bytes::Own(between.to_vec()), after);
            self.push_sealed(Bytes::Shared(value), after);
        }
        let rest = if passed == first { behind } else { rest.to_vec() };
        self.put_open(rest, after);
    }

    /// Adds bytes that depend on `after`.
    pub(crate) fn push(&mut self, bytes: &[u8], after: u64) {
        // A backlog grows in chunks: one buffer would double, and be copied, at any size.
        let is_full = self.open.len() + bytes.len() > self.open.capacity();
        if is_full && self.open.capacity() >= KEPT_BYTES_MAX && !self.open.is_empty() {
            self.seal();
            self.reserve_open(KEPT_BYTES_MAX.max(bytes.len()));
        }
        let mut open = self.take_open(after, OPEN_BYTES);
        open.extend_from_slice(bytes);
        self.put_open(open, after);
        self.is_pushed = true;
        self.pushed_after = self.pushed_after.max(after);
    }

    /// Adds a large buffer without a copy.
    pub(crate) fn push_owned(&mut self, bytes: Vec<u8>, after: u64) {
        self.seal();
        self.push_sealed(Bytes::Own(bytes), after);
        self.pushed_after = self.pushed_after.max(after);
    }

    /// Adds a buffer that is shared with other clients, without a copy.
    pub(crate) fn push_shared(&mut self, bytes: Arc<Vec<u8>>, after: u64) {
        self.seal();
        self.push_sealed(Bytes::Shared(bytes.into()), after);
        self.pushed_after = self.pushed_after.max(after);
    }

    /// True when a push was added that depends on a later turn than this one.
    pub(crate) fn has_push_after(&self, turn: u64) -> bool {
        self.pushed_after > turn
    }

    /// True if any pending output depends on a later turn than this one.
    pub(crate) fn waits_beyond(&self, turn: u64) -> bool {
        let waits = |one: &Segment| matches!(one, Segment::Bytes { after, .. } if *after > turn);
        self.sealed.iter().any(waits) || !self.open.is_empty() && self.open_after > turn
    }

    /// Skips empty segments: a write of zero bytes would look like a broken socket.
    fn push_sealed(&mut self, bytes: Bytes, after: u64) {
        if bytes.is_empty() {
            return;
        }
        self.sealed_bytes += bytes.len();
        self.spare_bytes += bytes.spare_bytes();
        self.sealed.push_back(Segment::Bytes { bytes, after });
    }

    /// Reserves a position for a deferred reply.
    pub(crate) fn promise(&mut self, token: AnswerToken) {
        self.seal();
        self.sealed.push_back(Segment::Promised(token));
    }

    /// Fills a reserved position, or removes it if `bytes` is empty. False if there is none.
    pub(crate) fn keep_promise(&mut self, token: AnswerToken, bytes: Vec<u8>, after: u64) -> bool {
        let is_placeholder =
            |segment: &Segment| matches!(segment, Segment::Promised(waiting) if *waiting == token);
        let Some(at) = self.sealed.iter().position(is_placeholder) else { return false };
        if bytes.is_empty() {
            self.sealed.remove(at);
        } else if let Some(cell) = self.sealed.get_mut(at) {
            self.sealed_bytes += bytes.len();
            let bytes = Bytes::Own(bytes);
            self.spare_bytes += bytes.spare_bytes();
            *cell = Segment::Bytes { bytes, after };
        }
        true
    }

    /// Makes all pending output depend on this turn at the latest.
    pub(crate) fn wait_at_most(&mut self, turn: u64) {
        self.open_after = self.open_after.min(turn);
        for segment in &mut self.sealed {
            if let Segment::Bytes { after, .. } = segment {
                *after = turn.min(*after);
            }
        }
    }

    fn seal(&mut self) {
        if !self.open.is_empty() {
            // A slow subscriber gets a segment for each turn, which must not pin a whole buffer.
            let bytes = if self.open.len() < OPEN_BYTES / 2 {
                #[expect(clippy::drain_collect, reason = "the copy has no spare capacity")]
                self.open.drain(..).collect()
            } else {
                std::mem::take(&mut self.open)
            };
            self.push_sealed(Bytes::Own(bytes), self.open_after);
        }
    }

    /// Pending bytes.
    pub(crate) fn len(&self) -> usize {
        self.sealed_bytes - self.written + self.open.len()
    }

    /// True when nothing waits, not even for a promised reply.
    pub(crate) fn is_empty(&self) -> bool {
        self.sealed.is_empty() && self.open.is_empty()
    }

    /// True if the peer may have got a part of a reply.
    pub(crate) fn is_torn(&self) -> bool {
        self.is_torn
    }

    /// Pending segments.
    pub(crate) fn segments(&self) -> usize {
        self.sealed.len() + usize::from(!self.open.is_empty())
    }

    /// True if some output can be sent now.
    pub(crate) fn can_write(&self, released: u64) -> bool {
        match self.sealed.front() {
            Some(Segment::Bytes { after, .. }) => *after <= released,
            Some(Segment::Promised(_)) => false,
            None => !self.open.is_empty() && self.open_after <= released,
        }
    }

    /// Writes the released output until the socket is full. Returns the number of bytes written.
    pub(crate) fn write_to(&mut self, socket: &mut impl Write, released: u64) -> io::Result<usize> {
        let mut total = 0;
        while self.can_write(released) {
            let written = match self.write_some(socket, released) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => written,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            };
            total += written;
            self.advance(written);
            self.is_torn = !self.is_empty();
        }
        Ok(total)
    }

    fn write_some(&self, socket: &mut impl Write, released: u64) -> io::Result<usize> {
        if self.sealed.is_empty() {
            // The common case. A plain `write` is cheaper than a `writev` of one buffer.
            return socket.write(self.open.get(self.written..).unwrap_or_default());
        }
        let mut slices = [IoSlice::new(&[]); SLICES_MAX];
        let count = self.fill_slices(&mut slices, released);
        socket.write_vectored(slices.get(..count).unwrap_or_default())
    }

    fn fill_slices<'a>(&'a self, slices: &mut [IoSlice<'a>], released: u64) -> usize {
        let mut skip = self.written;
        let mut count = 0;
        let mut cells = slices.iter_mut();
        for segment in &self.sealed {
            match segment {
                Segment::Bytes { bytes, after } if *after <= released => {
                    let Some(cell) = cells.next() else { return count };
                    *cell = IoSlice::new(bytes.get(skip..).unwrap_or_default());
                    skip = 0;
                    count += 1;
                }
                _ => return count,
            }
        }
        if !self.open.is_empty()
            && self.open_after <= released
            && let Some(cell) = cells.next()
        {
            *cell = IoSlice::new(self.open.get(skip..).unwrap_or_default());
            count += 1;
        }
        count
    }

    fn advance(&mut self, written: usize) {
        self.written += written;
        while let Some(Segment::Bytes { bytes, .. }) = self.sealed.front() {
            if self.written < bytes.len() {
                return;
            }
            self.written -= bytes.len();
            self.sealed_bytes -= bytes.len();
            self.spare_bytes -= bytes.spare_bytes();
            self.sealed.pop_front();
        }
        if self.written == 0 {
            return;
        }
        if self.written >= self.open.len() {
            self.written = 0;
            self.last_bytes = self.open.len();
            self.peak_bytes = self.peak_bytes.max(self.open.len());
            self.open.clear();
        } else {
            // The rest becomes a segment, so that `written` always refers to the first one.
            self.seal();
        }
    }

    /// Releases the open buffer if it is empty and has grown large. One that is needed repeatedly
    /// is kept, up to a limit.
    pub(crate) fn give_back(&mut self) {
        if !self.open.is_empty() {
            return;
        }
        let is_large = std::mem::take(&mut self.last_bytes) > KEPT_BYTES;
        let was_large = std::mem::replace(&mut self.was_large, is_large);
        let is_pushed = std::mem::take(&mut self.is_pushed);
        let capacity = self.open.capacity();
        let is_needed = is_large && was_large && !is_pushed && capacity <= KEPT_BYTES_MAX;
        if capacity > KEPT_BYTES && !is_needed {
            self.open = Vec::with_capacity(if is_pushed { OPEN_BYTES } else { KEPT_BYTES });
        }
    }

    /// Shrinks the open buffer to its recent peak, if that was less than half of its capacity, and
    /// resets the peak.
    pub(crate) fn shrink(&mut self) {
        let peak = std::mem::replace(&mut self.peak_bytes, self.open.len());
        if peak < self.open.capacity() / 2 {
            self.open.shrink_to(peak.max(OPEN_BYTES));
        }
    }

    /// Shrinks the open buffer whatever its peak was.
    pub(crate) fn shrink_to_fit(&mut self) {
        self.peak_bytes = self.open.len();
        self.shrink();
    }

    /// The recent peak length of the open buffer.
    pub(crate) fn peak_bytes(&self) -> usize {
        self.peak_bytes.max(self.open.len())
    }

    /// Bytes in the open buffer.
    pub(crate) fn open_len(&self) -> usize {
        self.open.len()
    }

    /// Its total heap use, including unused capacity.
    pub(crate) fn held_bytes(&self) -> usize {
        let segments = self.sealed.len() * size_of::<Segment>();
        self.sealed_bytes + self.spare_bytes + segments + self.open.capacity()
    }

    /// The capacity of the open buffer.
    pub(crate) fn open_capacity(&self) -> usize {
        self.open.capacity()
    }

    /// Discards all pending output.
    pub(crate) fn clear(&mut self) {
        *self = Output::default();
    }
}

#[cfg(test)]
mod tests;
