//! A streaming RDB reader.
//!
//! [`Reader::feed`] takes bytes as they arrive, and [`Reader::next_item`] yields complete items. An
//! incomplete string is retried only once all of it has arrived.

use super::compressed::{COMPRESSED_MAGIC, Frame};
use super::cursor::{Cursor, Stop, damaged};
use super::elements::{Begun, Partial, begin};
use super::modules::{Auxiliary, skip_key_metadata};
use super::payload::EARLY_LIBRARY;
use super::templates::{self, Templates};
use super::version::Version;
use super::{Problem, RdbError, opcode};
use crate::access::Usage;
use crate::crc64::crc64;
use crate::limits::Limits;
use crate::value::Value;

/// One record of a snapshot.
#[derive(Debug, Clone, PartialEq)]
pub enum Item {
    /// A metadata field, such as `repl-offset`.
    Aux {
        /// Its name.
        key: Vec<u8>,
        /// Its value.
        value: Vec<u8>,
    },
    /// How many keys the current database will have, and how many of them expire. A hint only.
    Sizes {
        /// All keys.
        keys: u64,
        /// Those with an expiry.
        expires: u64,
    },
    /// A key.
    Entry {
        /// Number of the database.
        db: u32,
        /// Its name.
        key: Vec<u8>,
        /// Its value, as the store keeps it.
        value: Value,
        /// When it expires, in Unix milliseconds.
        expires_at_ms: Option<u64>,
        /// Its LRU or LFU data, if the snapshot has any.
        usage: Option<Usage>,
    },
    /// A key that holds an empty collection, which is skipped.
    Empty {
        /// Its name.
        key: Vec<u8>,
    },
    /// The source of a library of functions.
    Library(Vec<u8>),
    /// The end. The checksum matched, or the writer had disabled it.
    End,
}

#[derive(Debug)]
enum State {
    Header,
    Between,
    Inside {
        key: Vec<u8>,
        partial: Partial,
    },
    Skipping(Auxiliary),
    /// After the last record. A frame around the snapshot has yet to end.
    Closing,
    Ended,
}

/// Attributes read so far that apply to the next key.
#[derive(Debug, Default)]
struct Ahead {
    db: u32,
    expires_at_ms: Option<u64>,
    usage: Option<Usage>,
}

impl Ahead {
    fn entry(&mut self, key: Vec<u8>, value: Value) -> Item {
        let (expires_at_ms, usage) = (self.expires_at_ms.take(), self.usage.take());
        Item::Entry { db: self.db, key, value, expires_at_ms, usage }
    }

    fn empty(&mut self, key: Vec<u8>) -> Item {
        (self.expires_at_ms, self.usage) = (None, None);
        Item::Empty { key }
    }
}

/// An incremental reader, see the module.
#[derive(Debug)]
pub struct Reader {
    limits: Limits,
    /// Fills the buffer if the snapshot is compressed.
    frame: Option<Box<Frame>>,
    buffer: Vec<u8>,
    at: usize,
    /// Parsing is not retried until the buffer has this many bytes.
    retry_at: usize,
    offset: u64,
    crc: u64,
    version: Version,
    templates: Templates,
    ahead: Ahead,
    state: State,
}

impl Reader {
    /// A reader of values with these thresholds.
    pub fn new(limits: Limits) -> Self {
        Self {
            limits,
            frame: None,
            buffer: Vec::new(),
            at: 0,
            retry_at: 0,
            offset: 0,
            crc: 0,
            version: Version::default(),
            templates: Templates::default(),
            ahead: Ahead::default(),
            state: State::Header,
        }
    }

    /// Adds bytes.
    pub fn feed(&mut self, bytes: &[u8]) {
        self.compact();
        match &mut self.frame {
            Some(frame) => frame.feed(bytes),
            None => self.buffer.extend_from_slice(bytes),
        }
    }

    fn compact(&mut self) {
        if self.at > 0 {
            self.buffer.drain(..self.at);
            self.retry_at = self.retry_at.saturating_sub(self.at);
            self.at = 0;
        }
    }

    /// Bytes of the input that were read as items so far.
    pub fn offset(&self) -> u64 {
        self.frame.as_ref().map_or(self.offset, |frame| frame.offset())
    }

    /// True once [`Item::End`] has been returned.
    pub fn is_ended(&self) -> bool {
        matches!(self.state, State::Ended)
    }

    /// Bytes after the end of the snapshot.
    pub fn leftover(&self) -> &[u8] {
        self.frame.as_ref().and_then(|frame| frame.leftover()).unwrap_or(self.unparsed())
    }

    fn unparsed(&self) -> &[u8] {
        self.buffer.get(self.at..).unwrap_or_default()
    }

    /// The next item, or `None` when more bytes are needed or the snapshot has ended.
    pub fn next_item(&mut self) -> Result<Option<Item>, RdbError> {
        while !self.is_ended() && self.fill().map_err(|problem| self.error(problem))? {
            match self.step() {
                Ok(Some(item)) => return Ok(Some(item)),
                Ok(None) => {}
                Err(Stop::Need(missing)) => {
                    let missing = usize::try_from(missing).unwrap_or(usize::MAX);
                    self.retry_at = self.buffer.len().saturating_add(missing);
                }
                Err(Stop::Bad(problem)) => return Err(self.error(problem)),
            }
        }
        Ok(None)
    }

    /// Signals the end of input. Fails unless the snapshot is complete.
    pub fn finish(&self) -> Result<(), RdbError> {
        if self.is_ended() { Ok(()) } else { Err(self.error(Problem::Truncated)) }
    }

    /// Decompresses what the next step needs. False if that has not arrived.
    fn fill(&mut self) -> Result<bool, Problem> {
        while self.buffer.len() < self.retry_at {
            self.compact();
            let Some(frame) = &mut self.frame else { return Ok(false) };
            match frame.step(&mut self.buffer) {
                Ok(()) if frame.leftover().is_some() => break,
                Ok(()) => {}
                Err(Stop::Need(_)) => return Ok(false),
                Err(Stop::Bad(problem)) => return Err(problem),
            }
        }
        Ok(true)
    }

    fn error(&self, problem: Problem) -> RdbError {
        let key = match &self.state {
            State::Inside { key, .. } => Some(key.clone()),
            _ => self.key_at_hand(),
        };
        RdbError { offset: self.offset, key, problem }
    }

    /// The key of the entry at the current position, for error messages.
    fn key_at_hand(&self) -> Option<Vec<u8>> {
        let mut cursor = Cursor::new(self.unparsed());
        let mut code = cursor.byte().ok()?;
        while !self.version.is_valkey() && matches!(code, opcode::NO_EVICT | opcode::KEY_METADATA) {
            if code == opcode::KEY_METADATA {
                skip_key_metadata(&mut cursor).ok()?;
            }
            code = cursor.byte().ok()?;
        }
        if code >= opcode::FIRST || !matches!(self.state, State::Between) {
            return None;
        }
        cursor.string().ok()
    }

    fn step(&mut self) -> Result<Option<Item>, Stop> {
        let rest = self.buffer.get(self.at..).unwrap_or_default();
        let mut cursor = Cursor::new(rest);
        let mut item = None;
        match &mut self.state {
            State::Header if self.frame.is_none() && rest.starts_with(COMPRESSED_MAGIC) => {
                self.frame.insert(Box::default()).feed(&std::mem::take(&mut self.buffer));
                return Err(Stop::Need(1));
            }
            State::Header => {
                self.version = Version::of_header(&mut cursor)?;
                self.state = State::Between;
            }
            State::Inside { key, partial } => {
                let whole = match partial.step(&mut cursor, &self.limits) {
                    // The whole value has been consumed when this is reported.
                    Err(Stop::Bad(Problem::Empty)) => None,
                    whole => Some(whole?),
                };
                if whole.is_none() {
                    item = Some(self.ahead.empty(std::mem::take(key)));
                    self.state = State::Between;
                } else if whole == Some(true) {
                    item = Some(self.ahead.entry(std::mem::take(key), partial.take()));
                    self.state = State::Between;
                }
            }
            State::Skipping(record) => {
                if record.step(&mut cursor)? {
                    item = record.finish();
                    self.state = State::Between;
                }
            }
            State::Between => return self.between(),
            State::Closing => match &self.frame {
                Some(_) if !rest.is_empty() => return damaged("the LZ4 frame has extra content"),
                Some(frame) if frame.leftover().is_none() => return Err(Stop::Need(1)),
                _ => (self.state, item) = (State::Ended, Some(Item::End)),
            },
            State::Ended => {}
        }
        let read = cursor.at();
        self.advance(read);
        Ok(item)
    }

    fn advance(&mut self, read: usize) {
        let chunk = self.buffer.get(self.at..self.at + read).unwrap_or_default();
        self.crc = crc64(self.crc, chunk);
        self.at += read;
        self.offset += read as u64;
    }

    fn between(&mut self) -> Result<Option<Item>, Stop> {
        let rest = self.buffer.get(self.at..).unwrap_or_default();
        let mut cursor = Cursor::new(rest);
        let code = cursor.byte()?;
        let mut item = None;
        match code {
            opcode::AUX => {
                let key = cursor.string()?;
                item = Some(Item::Aux { key, value: cursor.string()? });
            }
            opcode::RESIZE_DB => {
                let keys = cursor.length()?;
                item = Some(Item::Sizes { keys, expires: cursor.length()? });
            }
            opcode::SELECT_DB => {
                self.ahead.db = u32::try_from(cursor.length()?)
                    .map_err(|_| Stop::Bad(Problem::Damaged("invalid database number")))?;
            }
            opcode::EXPIRE_MS => {
                self.ahead.expires_at_ms = Some(expiry(i64::from_le_bytes(cursor.array()?)));
            }
            opcode::EXPIRE_SECONDS => {
                let seconds = i64::from(i32::from_le_bytes(cursor.array()?));
                self.ahead.expires_at_ms = Some(expiry(seconds.saturating_mul(1000)));
            }
            opcode::IDLE => self.ahead.usage = Some(Usage::IdleS(cursor.length()?)),
            opcode::FREQUENCY => self.ahead.usage = Some(Usage::Frequency(cursor.byte()?)),
            // A hint for sizing tables, which grow by themselves.
            opcode::SLOT_SIZES if self.version.number >= 11 => {
                for _ in 0..3 {
                    cursor.length()?;
                }
            }
            // Slots that a Valkey node is importing. Their keys arrive like any others, and the
            // replication stream decides what happens to them.
            opcode::SLOT_IMPORT if self.version.is_valkey() || self.version.number == 11 => {
                cursor.string()?;
                // A first and a last slot for each range.
                for _ in 0..cursor.length()?.saturating_mul(2) {
                    cursor.length()?;
                }
            }
            opcode::FUNCTION => item = Some(Item::Library(cursor.string()?)),
            opcode::FUNCTION_BEFORE_7 => return Err(Stop::Bad(EARLY_LIBRARY)),
            opcode::MODULE_AUX => self.state = State::Skipping(Auxiliary::begin(&mut cursor)?),
            opcode::HASH_TEMPLATE if self.version.is_redis_since(templates::VERSION) => {
                self.templates.add(&mut cursor)?;
            }
            opcode::END => return self.end(),
            opcode::FIRST.. => return Err(Stop::Bad(self.version.refusal(code))),
            code => {
                let key = cursor.string()?;
                match begin(code, self.version, &self.templates, &mut cursor, &self.limits) {
                    Err(Stop::Bad(Problem::Empty)) => item = Some(self.ahead.empty(key)),
                    Err(stop) => return Err(stop),
                    Ok(Begun::Whole(value)) => item = Some(self.ahead.entry(key, value)),
                    Ok(Begun::Partial(partial)) => self.state = State::Inside { key, partial },
                }
            }
        }
        let read = cursor.at();
        self.advance(read);
        Ok(item)
    }

    fn end(&mut self) -> Result<Option<Item>, Stop> {
        let rest = self.buffer.get(self.at..).unwrap_or_default();
        let mut cursor = Cursor::new(rest);
        cursor.byte()?;
        let sum_read =
            if self.version.number >= 5 { u64::from_le_bytes(cursor.array()?) } else { 0 };
        let sum = crc64(self.crc, &[opcode::END]);
        if sum_read != 0 && sum_read != sum {
            return Err(Stop::Bad(Problem::Checksum));
        }
        let read = cursor.at();
        self.advance(read);
        self.state = State::Closing;
        Ok(None)
    }
}

fn expiry(at_ms: i64) -> u64 {
    // A time before 1970 is treated like any other time in the past.
    u64::try_from(at_ms).unwrap_or(1)
}
