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

    pub(crate) fn push(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    /// Like [`Buffer::push`] for a large argument, so that doubling does not overshoot its `end`.
    pub(crate) fn push_towards(&mut self, bytes: &[u8], end: u64) {
        if self.bytes.spare_capacity_mut().len() < bytes.len() {
            let missing = end.saturating_sub(self.end()) as usize;
            self.bytes.reserve_exact(missing.min(self.bytes.len()) + bytes.len());
        }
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
