//! A queue of bytes, addressed by their offset since the start of the connection.

use std::ops::Range;

/// A larger allocation is given back as soon as most of it is unused.
const KEPT_BYTES_MAX: usize = 1024 * 1024;

#[derive(Debug, Default)]
pub(crate) struct Buffer {
    bytes: Vec<u8>,
    /// How many of `bytes` have been consumed.
    consumed: usize,
    /// The offset of the first of `bytes`.
    base: u64,
}

impl Buffer {
    pub(crate) fn start(&self) -> u64 {
        self.base + self.consumed as u64
    }

    pub(crate) fn end(&self) -> u64 {
        self.base + self.bytes.len() as u64
    }

    pub(crate) fn len(&self) -> usize {
        self.bytes.len() - self.consumed
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn capacity(&self) -> usize {
        self.bytes.capacity()
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        self.bytes.get(self.consumed..).unwrap_or_default()
    }

    /// Empty if the range has been consumed.
    pub(crate) fn get(&self, range: Range<u64>) -> &[u8] {
        let within = self.index_of(range.start).zip(self.index_of(range.end));
        within.and_then(|(start, end)| self.bytes.get(start..end)).unwrap_or_default()
    }

    /// The position in [`Buffer::tail`] of a byte that has not been consumed.
    pub(crate) fn index_of(&self, offset: u64) -> Option<usize> {
        (offset >= self.start()).then(|| (offset - self.base) as usize)
    }

    /// For appending.
    pub(crate) fn tail(&mut self) -> &mut Vec<u8> {
        &mut self.bytes
    }

    #[inline]
    pub(crate) fn push(&mut self, bytes: &[u8]) {
        reserve(&mut self.bytes, bytes.len(), 0);
        self.bytes.extend_from_slice(bytes);
    }

    /// Like [`Buffer::push`], but a large allocation is taken over and not copied.
    pub(crate) fn push_owned(&mut self, mut bytes: Vec<u8>) {
        if bytes.len() <= KEPT_BYTES_MAX.max(self.len()) {
            return self.push(&bytes);
        }
        reserve(&mut bytes, self.len(), 0);
        bytes.splice(..0, self.as_bytes().iter().copied());
        *self = Self { bytes, consumed: 0, base: self.start() };
    }

    /// Like [`Buffer::push`] for a large argument, so that doubling does not overshoot its `end`.
    pub(crate) fn push_towards(&mut self, bytes: &[u8], end: u64) {
        let missing = end.saturating_sub(self.end()) as usize;
        reserve(&mut self.bytes, bytes.len(), missing);
        self.push(bytes);
    }

    /// Drops everything before `offset`.
    pub(crate) fn consume_to(&mut self, offset: u64) {
        let Some(index) = self.index_of(offset) else { return };
        self.consumed = index.min(self.bytes.len());
        if self.consumed >= self.len() && (self.is_empty() || self.consumed >= 4096) {
            self.bytes.drain(..self.consumed);
            self.base += std::mem::take(&mut self.consumed) as u64;
            if self.capacity() > KEPT_BYTES_MAX.max(4 * self.len()) {
                self.bytes.shrink_to_fit();
            }
        }
    }

    pub(crate) fn consume(&mut self, count: usize) {
        self.consume_to(self.start() + count as u64);
    }

    pub(crate) fn shrink(&mut self) {
        self.bytes.shrink_to_fit();
    }

    /// Shrinks an allocation of more than `bytes` that is mostly unused.
    pub(crate) fn shrink_above(&mut self, bytes: usize) {
        if self.capacity() > bytes.max(4 * self.bytes.len()) {
            self.shrink();
        }
    }
}

/// Makes room for `count` bytes, after which `missing` are known to come. Capacity counts as
/// memory, so it doubles only while it is small, or on the way to a known end.
#[inline]
pub(crate) fn reserve(bytes: &mut Vec<u8>, count: usize, missing: usize) {
    if bytes.capacity() - bytes.len() >= count {
        return;
    }
    let len = bytes.len() + count;
    let spare = match missing {
        _ if missing > 2 * len => len,
        _ if missing > len / 4 => missing,
        _ if len > KEPT_BYTES_MAX / 4 => len / 4,
        _ => bytes.len(),
    };
    bytes.reserve_exact(count + spare);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_stay_valid_when_consumed_bytes_are_dropped() {
        let mut buffer = Buffer::default();
        buffer.push(&vec![b'a'; 2 * KEPT_BYTES_MAX]);
        let start = buffer.end();
        buffer.push(b"kept");
        buffer.consume_to(start);
        assert_eq!(buffer.get(start..start + 4), b"kept");
        assert_eq!(buffer.get(0..4), b"");
        assert!(buffer.capacity() < 100);
    }

    #[test]
    fn a_large_argument_takes_little_more_than_its_size() {
        let (mut buffer, size) = (Buffer::default(), 1_100_000);
        (0..size / 1000).for_each(|_| buffer.push_towards(&[0; 1000], size as u64));
        assert!(buffer.capacity() <= size + 1000, "{}", buffer.capacity());
    }
}
