//! Loads a full sync from the link into a separate store.
//!
//! ```text
//!   $EOF:<40 bytes>\r\n snapshot <the same 40 bytes>      or      $<length>\r\n snapshot
//! ```
//!
//! The node's data is unchanged until the snapshot is complete and its checksum is verified. Then
//! the stores are swapped. If both do not fit in memory, see `memory_limit.rs`.

pub(crate) mod memory_limit;

use std::sync::Arc;

use holdfast_search::Catalog;
use holdfast_store::rdb::{AUX_SKIPPED, Item, Reader};
use holdfast_store::{ExpiryRule, Store};
use holdfast_wire::ledger::Ledger;
use holdfast_wire::state::{ClientMode, STANDALONE_DATABASES_MAX};

use crate::config::Config;
use crate::engine::scripting::functions::Functions;

const MARK_BYTES: usize = 40;
/// Maximum length of the header line.
const HEADER_BYTES_MAX: usize = 64;

/// Why the primary's snapshot is refused.
#[derive(Debug, thiserror::Error)]
enum SnapshotError {
    #[error("the snapshot has no header")]
    NoHeader,
    #[error("expected a snapshot, received '{0}'")]
    BadHeader(String),
    #[error("the snapshot's EOF mark is invalid")]
    InvalidMark,
    #[error("the snapshot does not end with its EOF mark")]
    MissingMark,
    #[error("failed to load the search definitions: {0}")]
    Search(std::borrow::Cow<'static, str>),
    #[error("received data after the end of the snapshot")]
    Trailing,
    #[error(
        "the snapshot contains database {0}, which this node does not have; check `databases`, or \
         `cluster-databases` in cluster mode"
    )]
    Database(usize),
    #[error(transparent)]
    Rdb(#[from] holdfast_store::rdb::RdbError),
    /// A function library does not load.
    #[error("{0}")]
    Library(String),
}

#[derive(Debug)]
enum State {
    Header,
    Body {
        end: End,
    },
    /// The snapshot is complete, and its EOF mark is expected next.
    Mark([u8; MARK_BYTES]),
    Done,
}

#[derive(Debug, Clone, Copy)]
enum End {
    Mark([u8; MARK_BYTES]),
    /// Bytes remaining.
    Length(u64),
}

/// An incoming full sync.
#[derive(Debug)]
pub(crate) struct Receive {
    state: State,
    /// Bytes not parsed yet (header and EOF mark only).
    buffer: Vec<u8>,
    reader: Reader,
    store: Store,
    db: usize,
    keys: u64,
    libraries: Vec<Vec<u8>>,
    functions: Functions,
    pub(super) catalog: Catalog,
    pub(super) ledger: Ledger,
    config: Arc<Config>,
}

impl Receive {
    /// Starts a sync into a new store with the same configuration as `like`.
    pub(crate) fn new(like: &Store, config: Arc<Config>) -> Self {
        let mut store = Store::new(like.config());
        store.set_limits(like.limits());
        store.set_tracking(like.tracking());
        store.set_expiry_rule(ExpiryRule::Ignore);
        Receive {
            state: State::Header,
            buffer: Vec::new(),
            reader: Reader::new(like.limits()),
            store,
            db: 0,
            keys: 0,
            libraries: Vec::new(),
            functions: Functions::default(),
            catalog: Catalog::default(),
            ledger: Ledger::default(),
            config,
        }
    }

    /// Consumes bytes from the link. Once the snapshot is complete, returns the bytes after it.
    pub(crate) fn take(&mut self, bytes: &[u8], now_ms: i64) -> Result<Option<Vec<u8>>, String> {
        self.advance(bytes, now_ms).map_err(|error| error.to_string())
    }

    fn advance(&mut self, bytes: &[u8], now_ms: i64) -> Result<Option<Vec<u8>>, SnapshotError> {
        match self.state {
            State::Body { .. } => self.body(bytes, now_ms),
            State::Header => {
                self.buffer.extend_from_slice(bytes);
                if !self.header()? {
                    return Ok(None);
                }
                let rest = std::mem::take(&mut self.buffer);
                self.body(&rest, now_ms)
            }
            State::Mark(_) => {
                self.buffer.extend_from_slice(bytes);
                self.mark()
            }
            State::Done => Err(SnapshotError::Trailing),
        }
    }

    /// True once the header line has been parsed.
    fn header(&mut self) -> Result<bool, SnapshotError> {
        // A primary that prepares the snapshot sends empty lines meanwhile.
        let empty = self.buffer.iter().take_while(|byte| **byte == b'\n').count();
        self.buffer.drain(..empty);
        let Some(end) = self.buffer.iter().position(|byte| *byte == b'\n') else {
            let hopeless = self.buffer.len() > HEADER_BYTES_MAX;
            return if hopeless { Err(SnapshotError::NoHeader) } else { Ok(false) };
        };
        let line: Vec<u8> = self.buffer.drain(..=end).collect();
        let line = line.trim_ascii_end();
        let end = if let Some(mark) = line.strip_prefix(b"$EOF:") {
            End::Mark(mark.try_into().map_err(|_| SnapshotError::InvalidMark)?)
        } else {
            let digits = line.strip_prefix(b"$").and_then(|d| std::str::from_utf8(d).ok());
            let length = digits.and_then(|digits| digits.parse().ok());
            let text = line.escape_ascii();
            End::Length(length.ok_or_else(|| SnapshotError::BadHeader(text.to_string()))?)
        };
        self.state = State::Body { end };
        Ok(true)
    }

    fn body(&mut self, bytes: &[u8], now_ms: i64) -> Result<Option<Vec<u8>>, SnapshotError> {
        let State::Body { end } = &mut self.state else { return Ok(None) };
        let mut behind: &[u8] = &[];
        let mut bytes = bytes;
        if let End::Length(left) = end {
            let count = usize::try_from(*left).unwrap_or(usize::MAX).min(bytes.len());
            (bytes, behind) = bytes.split_at(count);
            *left -= count as u64;
        }
        let end = *end;
        self.reader.feed(bytes);
        while let Some(item) = self.reader.next_item()? {
            self.item(item, now_ms)?;
        }
        match end {
            End::Mark(mark) if self.reader.is_ended() => {
                self.buffer = self.reader.leftover().to_vec();
                self.state = State::Mark(mark);
                self.mark()
            }
            End::Length(0) => {
                self.reader.finish()?;
                self.done()?;
                Ok(Some(behind.to_vec()))
            }
            _ => Ok(None),
        }
    }

    fn mark(&mut self) -> Result<Option<Vec<u8>>, SnapshotError> {
        let State::Mark(mark) = self.state else { return Ok(None) };
        if self.buffer.len() < MARK_BYTES {
            return Ok(None);
        }
        let behind = self.buffer.split_off(MARK_BYTES);
        if self.buffer != mark {
            return Err(SnapshotError::MissingMark);
        }
        self.done()?;
        Ok(Some(behind))
    }

    fn done(&mut self) -> Result<(), SnapshotError> {
        self.functions =
            Functions::received(&self.config, &self.libraries).map_err(SnapshotError::Library)?;
        self.state = State::Done;
        Ok(())
    }

    fn item(&mut self, item: Item, now_ms: i64) -> Result<(), SnapshotError> {
        match item {
            Item::Entry { db, key, value, expires_at_ms, usage } => {
                let db = db as usize;
                let is_missing = db >= self.store.config().databases;
                let may_grow = || self.config.client_mode() != ClientMode::Cluster;
                if is_missing && db < STANDALONE_DATABASES_MAX && may_grow() {
                    self.store.grow(db + 1);
                } else if is_missing {
                    return Err(SnapshotError::Database(db));
                }
                let expiry_ms = expires_at_ms.map(|at| i64::try_from(at).unwrap_or(i64::MAX));
                self.store.insert(db, &key, value, expiry_ms, now_ms);
                if let Some(usage) = usage {
                    self.store.set_usage(db, &key, usage, now_ms);
                }
                self.keys += 1;
            }
            Item::Aux { key, value } if key == b"repl-stream-db" => {
                let db = std::str::from_utf8(&value).ok().and_then(|text| text.parse().ok());
                self.db = db.unwrap_or(0);
            }
            Item::Aux { key, value } if key == AUX_SKIPPED => {
                tracing::warn!("The primary's snapshot: {}.", String::from_utf8_lossy(&value));
            }
            Item::Library(source) => self.libraries.push(source),
            Item::Aux { key, value } => {
                if let Some(ledger) = crate::engine::standby::ledger::from_aux(&key, &value) {
                    self.ledger = ledger;
                }
                if let Some(catalog) = crate::engine::search::definitions::read_aux(&key, &value) {
                    self.catalog.merge(&catalog.map_err(|error| SnapshotError::Search(error.0))?);
                }
            }
            Item::Sizes { .. } | Item::Empty { .. } | Item::End => {}
        }
        Ok(())
    }

    /// Returns the store, the functions, the stream's selected database and the number of keys.
    pub(crate) fn into_data(self) -> (Store, Functions, usize, u64) {
        (self.store, self.functions, self.db, self.keys)
    }

    /// Returns the number of snapshot bytes parsed so far.
    pub(crate) fn received_bytes(&self) -> u64 {
        self.reader.offset()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_store::rdb::{Writer, WriterOptions};
    use holdfast_store::{HashSeed, StoreConfig, StringValue};

    fn empty() -> Store {
        Store::new(StoreConfig { databases: 4, cluster: false, seed: HashSeed([1; 16]) })
    }

    fn snapshot() -> Vec<u8> {
        let mut writer = Writer::new(WriterOptions::default());
        writer.aux("repl-stream-db", "3");
        for n in 0..100 {
            writer.value(format!("key{n}").as_bytes(), None, &StringValue::new(b"value").into());
        }
        writer.finish();
        writer.take()
    }

    fn receive(bytes: &[u8], chunk: usize) -> Result<Option<(usize, usize, Vec<u8>)>, String> {
        let mut receive = Receive::new(&empty(), Arc::default());
        for (count, bytes_now) in bytes.chunks(chunk).enumerate() {
            if let Some(behind) = receive.take(bytes_now, 0)? {
                let rest = bytes.get((count + 1) * chunk..).unwrap_or_default();
                let behind = [&behind[..], rest].concat();
                let (store, _, db, _) = receive.into_data();
                return Ok(Some((store.len(0), db, behind)));
            }
        }
        Ok(None)
    }

    #[test]
    fn both_kinds_of_end_are_found_however_the_bytes_are_cut() {
        let snapshot = snapshot();
        let mark = "0123456789".repeat(4);
        let by_mark =
            [b"\n\n$EOF:", mark.as_bytes(), b"\r\n", &snapshot, mark.as_bytes(), b"PING"].concat();
        let header = format!("\n${}\r\n", snapshot.len());
        let by_length = [header.as_bytes(), &snapshot, b"PING"].concat();
        for bytes in [by_mark, by_length] {
            for chunk in [1, 3, 41, 1000, bytes.len()] {
                let expected = Some((100, 3, b"PING".to_vec()));
                assert_eq!(receive(&bytes, chunk), Ok(expected), "pieces of {chunk}");
            }
        }
    }

    #[test]
    fn a_sync_that_goes_wrong_is_an_error_and_one_that_stops_is_never_complete() {
        let snapshot = snapshot();
        let mark = "0123456789".repeat(4);
        let head = [b"$EOF:", mark.as_bytes(), b"\r\n"].concat();
        let wrong_mark = [&head[..], &snapshot, "x".repeat(40).as_bytes()].concat();
        assert!(receive(&wrong_mark, 100).is_err());
        assert!(receive(b"-ERR no\r\n", 100).is_err());
        assert!(receive(b"$EOF:short\r\n", 100).is_err());
        let short = [format!("${}\r\n", snapshot.len() - 1).as_bytes(), &snapshot].concat();
        assert!(receive(&short, 100).is_err());
        let cut = [&head[..], &snapshot].concat();
        assert_eq!(receive(&cut, 100), Ok(None));
    }
}
