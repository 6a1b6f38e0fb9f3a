//! A streaming RDB writer.
//!
//! Bytes accumulate in [`Writer`] until [`Writer::take`]. The caller decides how many entries to
//! write per step, and drains a large value chunk by chunk. Integer strings shrink to at most five
//! bytes. Strings and listpacks from 21 bytes to 16 MiB are compressed if that saves space.

use super::chunks::{Bytes, Chunk, Chunks, kind_of};
use super::opcode;
use crate::access::Usage;
use crate::crc64::crc64;
use crate::limits::{LIST_PLAIN_FROM_BYTES, Limits};
use crate::listpack::canonical_integer;
use crate::lzf::Compressor;
use crate::value::Value;

/// A string shorter than this is never worth compressing.
const COMPRESS_FROM_BYTES: usize = 21;
/// A longer string is not compressed: the compressed length precedes the data, so the whole output
/// would have to be in memory at once.
pub const COMPRESS_UP_TO_BYTES: usize = 16 << 20;
/// The minimum that compression must save.
const COMPRESS_SAVES_BYTES: usize = 4;
/// [`Writer::go_on`] returns once this many bytes are pending, so that the caller can drain them.
pub(crate) const PIECE_BYTES: usize = 1 << 20;

/// Options for writing a snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WriterOptions {
    /// Compress strings (`rdbcompression`).
    pub compress: bool,
    /// Compute the checksum (`rdbchecksum`). Otherwise it is 0, which readers do not verify.
    pub checksum: bool,
    /// Whether any hash field has an expiry.
    pub timed_fields: bool,
    /// Whether any stream [is extended](crate::stream::Stream::is_extended), or any key is an
    /// array.
    pub extended_streams: bool,
    /// Write expiring hash fields as Redis does instead of as Valkey does.
    pub redis_dialect: bool,
    /// A list element of at least this size gets its own node.
    pub list_plain_from_bytes: usize,
}

impl Default for WriterOptions {
    fn default() -> Self {
        Self {
            compress: true,
            checksum: true,
            timed_fields: false,
            extended_streams: false,
            redis_dialect: false,
            list_plain_from_bytes: LIST_PLAIN_FROM_BYTES,
        }
    }
}

impl WriterOptions {
    /// The default options with the thresholds of `limits`.
    pub fn with_limits(limits: &Limits) -> Self {
        Self {
            list_plain_from_bytes: limits.list_plain_from_bytes,
            redis_dialect: limits.redis_dialect,
            ..Self::default()
        }
    }
}

/// The part of a value that remains to be written.
pub struct Rest<'a> {
    chunks: Chunks<'a>,
    /// A partially written long string, and the number of bytes written.
    long: Option<(Bytes<'a>, usize)>,
}

impl Default for Rest<'_> {
    /// Nothing left to write.
    fn default() -> Self {
        Self { chunks: Chunks::One(None), long: None }
    }
}

/// An incremental writer. See the module documentation.
#[derive(Debug)]
pub struct Writer {
    out: Vec<u8>,
    crc: u64,
    compressor: Compressor,
    options: WriterOptions,
    /// LRU or LFU data to write with the next key.
    usage: Option<Usage>,
}

impl Writer {
    /// A writer whose first bytes are the header.
    pub fn new(options: WriterOptions) -> Self {
        let mut writer = Self::bare(options);
        writer.out.extend_from_slice(options.header().as_bytes());
        writer
    }

    /// A writer without a header, for a single value.
    pub(crate) fn bare(options: WriterOptions) -> Self {
        let compressor = Compressor::default();
        Self { out: Vec::new(), crc: 0, compressor, options, usage: None }
    }

    /// Writes a metadata field (AUX).
    pub fn aux(&mut self, key: &str, value: &str) {
        self.out.push(opcode::AUX);
        self.push_string(key.as_bytes());
        self.push_string(value.as_bytes());
    }

    /// The source of a library of functions.
    pub fn library(&mut self, source: &[u8]) {
        self.out.push(opcode::FUNCTION);
        self.push_string(source);
    }

    /// Starts database `db`, which has about `keys` keys of which `expires` expire.
    pub fn select_db(&mut self, db: u32, keys: u64, expires: u64) {
        self.out.push(opcode::SELECT_DB);
        self.push_length(u64::from(db));
        self.out.push(opcode::RESIZE_DB);
        self.push_length(keys);
        self.push_length(expires);
    }

    /// Sets the LRU or LFU data of the next key, if the eviction policy needs it.
    pub fn used(&mut self, usage: Option<Usage>) {
        self.usage = usage;
    }

    /// Writes a key. Write its value with [`Writer::go_on`].
    pub fn begin<'a>(
        &mut self,
        key: &[u8],
        expires_at_ms: Option<u64>,
        value: &'a Value,
    ) -> Rest<'a> {
        if let Some(at_ms) = expires_at_ms {
            self.out.push(opcode::EXPIRE_MS);
            self.out.extend_from_slice(&at_ms.to_le_bytes());
        }
        match self.usage.take() {
            Some(Usage::IdleS(idle_s)) => {
                self.out.push(opcode::IDLE);
                self.push_length(idle_s);
            }
            Some(Usage::Frequency(counter)) => self.out.extend([opcode::FREQUENCY, counter]),
            None => {}
        }
        self.out.push(kind_of(value, self.options));
        self.push_string(key);
        self.rest(value)
    }

    /// All of a value, without its type.
    pub(super) fn rest<'a>(&self, value: &'a Value) -> Rest<'a> {
        Rest { chunks: Chunks::of(value, self.options), long: None }
    }

    /// Writes until the value is complete (false) or [`PIECE_BYTES`] are pending (true). After
    /// true, the caller takes the bytes and calls again.
    pub fn go_on(&mut self, rest: &mut Rest<'_>) -> bool {
        while self.out.len() < PIECE_BYTES {
            if let Some((bytes, written)) = &mut rest.long {
                let end = bytes.len().min(*written + PIECE_BYTES);
                self.out.extend_from_slice(bytes.get(*written..end).unwrap_or_default());
                *written = end;
                if end == bytes.len() {
                    rest.long = None;
                }
                continue;
            }
            match rest.chunks.next() {
                None => return false,
                Some(Chunk::Text(bytes)) if bytes.len() > PIECE_BYTES => {
                    let packed = self.push_string_head(&bytes);
                    rest.long = Some((packed.map_or(bytes, Bytes::Made), 0));
                }
                Some(chunk) => self.push(chunk),
            }
        }
        true
    }

    /// Writes a key and its whole value in one call.
    pub fn value(&mut self, key: &[u8], expires_at_ms: Option<u64>, value: &Value) {
        let rest = self.begin(key, expires_at_ms, value);
        rest.chunks.for_each(|chunk| self.push(chunk));
    }

    /// Writes a value's type and contents, without a key.
    pub(crate) fn bare_value(&mut self, value: &Value) {
        self.out.push(kind_of(value, self.options));
        let rest = self.rest(value);
        rest.chunks.for_each(|chunk| self.push(chunk));
    }

    /// Ends the snapshot. Nothing may be written after it.
    pub fn finish(&mut self) {
        self.out.push(opcode::END);
        let sum = if self.options.checksum { crc64(self.crc, &self.out) } else { 0 };
        self.out.extend_from_slice(&sum.to_le_bytes());
    }

    /// Takes the bytes written so far.
    pub fn take(&mut self) -> Vec<u8> {
        let capacity = self.out.len();
        let out = std::mem::replace(&mut self.out, Vec::with_capacity(capacity));
        if self.options.checksum {
            self.crc = crc64(self.crc, &out);
        }
        out
    }

    /// The bytes that were not taken, for a payload, which has its own checksum.
    pub(super) fn into_bytes(self) -> Vec<u8> {
        self.out
    }

    pub(super) fn push(&mut self, chunk: Chunk<'_>) {
        match chunk {
            Chunk::Length(length) => self.push_length(length),
            Chunk::Text(bytes) => self.push_string(&bytes),
            Chunk::PackedElement(bytes) => self.out.extend_from_slice(&bytes),
            Chunk::Raw(bytes) => self.out.extend_from_slice(&bytes),
            Chunk::Id(bytes) => self.out.extend_from_slice(&bytes),
        }
    }

    fn push_length(&mut self, length: u64) {
        match length {
            0..64 => self.out.push(length as u8),
            64..16_384 => {
                self.out.push(0x40 | (length >> 8) as u8);
                self.out.push(length as u8);
            }
            16_384..=0xffff_ffff => {
                self.out.push(0x80);
                self.out.extend_from_slice(&(length as u32).to_be_bytes());
            }
            _ => {
                self.out.push(0x81);
                self.out.extend_from_slice(&length.to_be_bytes());
            }
        }
    }

    fn push_string(&mut self, bytes: &[u8]) {
        if bytes.len() <= 11
            && let Some(number) = canonical_integer(bytes)
            && let Ok(number) = i32::try_from(number)
        {
            return self.push_integer(number);
        }
        let packed = self.push_string_head(bytes);
        self.out.extend_from_slice(packed.as_deref().unwrap_or(bytes));
    }

    /// Writes a string's header. Returns the compressed bytes if those must follow instead.
    fn push_string_head(&mut self, bytes: &[u8]) -> Option<Vec<u8>> {
        let is_worth_it = (COMPRESS_FROM_BYTES..=COMPRESS_UP_TO_BYTES).contains(&bytes.len());
        let packed = if self.options.compress && is_worth_it {
            self.compressor.compress(bytes, bytes.len() - COMPRESS_SAVES_BYTES)
        } else {
            None
        };
        if let Some(packed) = &packed {
            self.out.push(0xc3);
            self.push_length(packed.len() as u64);
        }
        self.push_length(bytes.len() as u64);
        packed
    }

    fn push_integer(&mut self, number: i32) {
        let bytes = number.to_le_bytes();
        if let Ok(small) = i8::try_from(number) {
            self.out.push(0xc0);
            self.out.extend_from_slice(&small.to_le_bytes());
        } else if let Ok(medium) = i16::try_from(number) {
            self.out.push(0xc1);
            self.out.extend_from_slice(&medium.to_le_bytes());
        } else {
            self.out.push(0xc2);
            self.out.extend_from_slice(&bytes);
        }
    }
}
