//! The replication ids of PSYNC2, which identify the history of a node's data.
//!
//! A stream has an id and a byte offset. A promoted replica starts a stream with a new id, and
//! remembers that its data also belongs to the old stream up to the offset of the promotion:
//!
//! ```text
//!   old id  ───────────────┬── what the old primary wrote after it lost us
//!                          │ second_until
//!   new id                 └──────────────── ours
//! ```
//!
//! A replica may continue with the old id from any offset up to the fork. One that is beyond it has
//! writes that this node never had, and needs a full sync.

use std::fmt;

use holdfast_store::aof::batch::StreamNames;

/// A replication id: 40 hexadecimal digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct StreamId([u8; 40]);

impl StreamId {
    /// An id made of random bytes.
    pub(crate) fn from_random(bytes: [u8; 20]) -> Self {
        let mut text = [b'0'; 40];
        let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 0xf]);
        for (cell, digit) in text.iter_mut().zip(digits) {
            *cell = if digit < 10 { b'0' + digit } else { b'a' + digit - 10 };
        }
        StreamId(text)
    }

    /// Reads an id.
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let text: [u8; 40] = text.try_into().ok()?;
        text.iter().all(u8::is_ascii_alphanumeric).then_some(StreamId(text))
    }

    /// Its digits.
    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Display for StreamId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{}", *byte as char))
    }
}

/// A node's current and previous replication IDs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct History {
    id: StreamId,
    second: Option<(StreamId, u64)>,
    /// The ones before that, newest first. PSYNC and the files know nothing of them.
    earlier: [Option<(StreamId, u64)>; 7],
}

impl History {
    /// Creates a history with no previous stream.
    pub(crate) fn new(id: StreamId) -> Self {
        History { id, second: None, earlier: [None; 7] }
    }

    /// The id.
    pub(crate) fn id(&self) -> StreamId {
        self.id
    }

    /// The previous replication ID, and the offset up to which it is valid.
    pub(crate) fn second(&self) -> Option<(StreamId, u64)> {
        self.second
    }

    /// Each earlier ID that this process knows, with the offset up to which it has that stream.
    pub(crate) fn forks(&self) -> impl Iterator<Item = (StreamId, u64)> {
        let all = self.second.into_iter().chain(self.earlier.into_iter().flatten());
        all.scan(u64::MAX, |least, (id, until)| {
            *least = until.min(*least);
            Some((id, *least))
        })
    }

    /// Converts to the form stored in data files.
    pub(crate) fn names(&self) -> StreamNames {
        StreamNames { id: self.id.0, second: self.second.map(|(id, until)| (id.0, until)) }
    }

    /// Converts from the form stored in data files. Returns `None` if an ID is invalid.
    pub(crate) fn of_names(names: &StreamNames) -> Option<Self> {
        let second = match &names.second {
            Some((id, until)) => Some((StreamId::parse(id)?, *until)),
            None => None,
        };
        Some(History { second, ..History::new(StreamId::parse(&names.id)?) })
    }

    /// Starts a new stream at `offset`, as after a promotion.
    pub(crate) fn fork(&mut self, id: StreamId, offset: u64) {
        self.earlier.rotate_right(1);
        self.earlier[0] = self.second.replace((self.id, offset));
        self.id = id;
    }

    /// Adopts the new ID that the primary continues with after its own promotion.
    pub(crate) fn renamed(&mut self, id: StreamId, offset: u64) {
        if id != self.id {
            self.fork(id, offset);
        }
    }

    /// All data was replaced by a snapshot of that stream.
    pub(crate) fn replaced(&mut self, id: StreamId) {
        *self = History::new(id);
    }

    /// True if a replica that has stream `id` up to `offset` can continue with this node's stream.
    pub(crate) fn continues(&self, id: &[u8], offset: u64) -> bool {
        id == self.id.as_bytes()
            || self.second.is_some_and(|(old, until)| id == old.as_bytes() && offset <= until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(n: u8) -> StreamId {
        StreamId::from_random([n; 20])
    }

    #[test]
    fn ids_are_forty_digits_and_come_back() {
        assert_eq!(id(0xa7).to_string(), "a7".repeat(20));
        assert_eq!(StreamId::parse(id(3).as_bytes()), Some(id(3)));
        assert_eq!(StreamId::parse(b"?"), None);
        assert_eq!(StreamId::parse(&[b'\n'; 40]), None);
    }

    #[test]
    fn after_a_promotion_the_old_stream_goes_on_only_up_to_the_fork() {
        let mut history = History::new(id(1));
        history.fork(id(2), 100);
        assert!(history.continues(id(2).as_bytes(), 500));
        assert!(history.continues(id(1).as_bytes(), 100));
        assert!(!history.continues(id(1).as_bytes(), 101));
        assert!(!history.continues(id(3).as_bytes(), 0));
    }

    #[test]
    fn a_snapshot_leaves_nothing_of_the_past() {
        let mut history = History::new(id(1));
        history.fork(id(2), 100);
        history.replaced(id(3));
        assert!(!history.continues(id(1).as_bytes(), 0));
        assert!(!history.continues(id(2).as_bytes(), 0));
        assert!(history.continues(id(3).as_bytes(), 7));
    }

    #[test]
    fn the_same_name_again_forgets_nothing() {
        let mut history = History::new(id(1));
        history.fork(id(2), 100);
        history.renamed(id(2), 200);
        assert_eq!(history.second(), Some((id(1), 100)));
    }
}
