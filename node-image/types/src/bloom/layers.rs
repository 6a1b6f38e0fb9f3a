//! What Bloom filters and cuckoo filters have in common: a stack of tables, and their chunks.
//!
//! ```text
//!   header | table 0 | table 1     | table 2              |
//!          1         ^ the iterator of a chunk is 1 + the number of table bytes up to its end
//! ```
//!
//! A filter does not keep its items, so it cannot move them to a larger table. It adds one instead.
//! A chunk never spans two tables, and the sums in [`Layers`] always match the tables.

use std::ops::{Deref, DerefMut};

use holdfast_wire::resp::ReplyBuf;

use crate::command::Error;
use crate::format::DecodeError;
use crate::heap;
use crate::object::Emit;
use crate::pages::Pages;

pub(crate) const NOT_FOUND: Error = Error::new("ERR not found");
pub(crate) const EXISTS: Error = Error::new("ERR item exists");
pub(crate) const UNKNOWN_ARGUMENT: Error = Error::new("Unknown argument received");

/// An error rate that has been halved this often is zero, so no Bloom filter of Redis has more.
const LAYERS_MAX: u64 = 1075;
const BYTES_MAX: u64 = 16 << 30;

/// As in Redis.
const SCAN_CHUNK_BYTES: usize = 16 << 20;
const RECREATE_CHUNK_BYTES: usize = 256 << 10;

/// Checks the size of a filter before it is allocated.
pub(crate) fn check_limits(layers: u64, bytes: u64) -> Result<(), DecodeError> {
    if layers > LAYERS_MAX {
        return Err(DecodeError::Unsupported(
            "a filter can have at most 1075 sub-filters: use a larger capacity or expansion",
        ));
    }
    if bytes > BYTES_MAX {
        return Err(DecodeError::Unsupported(
            "a filter can have at most 16 GiB: use a smaller capacity or expansion",
        ));
    }
    Ok(())
}

/// The reply to a filter that fails its checks: the limit that it exceeds, or else `otherwise`.
pub(crate) fn refusal(error: DecodeError, otherwise: &'static str) -> Error {
    match error {
        DecodeError::Unsupported(limit) => Error::text(format!("ERR {limit}")),
        _ => Error::new(otherwise),
    }
}

/// Redis recognises an option of BF.INSERT and CF.INSERT by single letters, and replicates the
/// abbreviations that clients send.
pub(crate) fn letter(arg: &[u8], at: usize) -> u8 {
    arg.get(at).map_or(0, u8::to_ascii_lowercase)
}

/// A table, and what its filter needs to know about it.
#[derive(Debug, Clone)]
pub(crate) struct Layer<T> {
    pub(crate) shape: T,
    pub(crate) table: Pages,
}

/// The layers of a filter, oldest first.
#[derive(Debug, Clone)]
pub(crate) struct Layers<T> {
    /// Has no spare capacity, like that of a clone.
    all: Vec<Layer<T>>,
    table_bytes: usize,
    table_heap_bytes: usize,
}

/// Why a chunk does not belong to a filter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BadChunk {
    Iterator,
    Outside,
    TooLong,
}

impl<T> Layers<T> {
    pub(crate) const fn new() -> Self {
        Self { all: Vec::new(), table_bytes: 0, table_heap_bytes: 0 }
    }

    pub(crate) fn push(&mut self, shape: T, table: Pages) {
        self.table_bytes += table.len();
        self.table_heap_bytes += table.heap_bytes();
        self.all.reserve_exact(1);
        self.all.push(Layer { shape, table });
    }

    pub(crate) fn remove_last(&mut self) {
        if let Some(Layer { table, .. }) = self.all.pop() {
            self.table_bytes -= table.len();
            self.table_heap_bytes -= table.heap_bytes();
            table.discard();
            heap::shrink(&mut self.all);
        }
    }

    /// Checks the limits for one more layer.
    pub(crate) fn check_growth(&self, bytes: u64) -> Result<(), DecodeError> {
        check_limits(self.len() as u64 + 1, bytes.saturating_add(self.table_bytes as u64))
    }

    pub(crate) fn table_bytes(&self) -> usize {
        self.table_bytes
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        heap::array::<Layer<T>>(self.len()) + self.table_heap_bytes
    }

    /// See [`crate::Object::parts`].
    pub(crate) fn parts(&self) -> usize {
        self.iter().map(|layer| layer.table.parts()).sum()
    }

    /// See [`crate::Object::free_parts`].
    pub(crate) fn free_parts(&mut self, count: usize) -> usize {
        self.iter_mut().fold(0, |freed, layer| freed + layer.table.free_parts(count - freed))
    }

    /// Replies with the iterator of the chunk that follows an iterator, and with that chunk, which
    /// is not copied first. `None` after the last.
    pub(crate) fn reply_chunk(&self, reply: &mut ReplyBuf, iterator: i64) -> Option<()> {
        let (index, at) = self.locate(usize::try_from(iterator).ok()?.checked_sub(1)?)?;
        let table = &self.get(index)?.table;
        let len = SCAN_CHUNK_BYTES.min(table.len() - at);
        reply.integer(iterator + len as i64);
        reply.raw(format!("${len}\r\n").as_bytes());
        for start in (at..at + len).step_by(RECREATE_CHUNK_BYTES) {
            reply.raw(&table.read(start, RECREATE_CHUNK_BYTES.min(at + len - start)));
        }
        reply.raw(b"\r\n");
        Some(())
    }

    pub(crate) fn load_chunk(&mut self, iterator: i64, bytes: &[u8]) -> Result<(), BadChunk> {
        let end = usize::try_from(iterator).ok().filter(|end| *end > 0);
        let start = end.and_then(|end| end.checked_sub(bytes.len())).ok_or(BadChunk::Iterator)?;
        let found = start.checked_sub(1).and_then(|position| self.locate(position));
        let (index, at) = found.ok_or(BadChunk::Outside)?;
        let table = &mut self.get_mut(index).ok_or(BadChunk::Outside)?.table;
        if bytes.len() > table.len() - at {
            return Err(BadChunk::TooLong);
        }
        table.write(at, bytes);
        Ok(())
    }

    /// Emits LOADCHUNK commands. The header creates tables of zeros, so zeros are left out.
    pub(crate) fn recreate(&self, command: &[u8], key: &[u8], header: &[u8], emit: &mut Emit<'_>) {
        emit(&[command, key, b"1", header]);
        let mut first = 1;
        for Layer { table, .. } in self.iter() {
            let mut at = 0;
            while let Some(start) = table.next_allocated(at) {
                let bytes = table.read(start, RECREATE_CHUNK_BYTES);
                at = start + bytes.len();
                if bytes.iter().any(|byte| *byte != 0) {
                    emit(&[command, key, (first + at).to_string().as_bytes(), &bytes]);
                }
            }
            first += table.len();
        }
    }

    /// The layer of a byte, and its position there.
    fn locate(&self, mut at: usize) -> Option<(usize, usize)> {
        for (index, layer) in self.iter().enumerate() {
            if at < layer.table.len() {
                return Some((index, at));
            }
            at -= layer.table.len();
        }
        None
    }
}

impl<T> Deref for Layers<T> {
    type Target = [Layer<T>];

    fn deref(&self) -> &Self::Target {
        &self.all
    }
}

impl<T> DerefMut for Layers<T> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.all
    }
}

/// Reads the packed little-endian numbers of a header.
#[derive(Debug)]
pub(crate) struct Packed<'a>(pub(crate) &'a [u8]);

const WRONG_LENGTH: DecodeError = DecodeError::Damaged("a filter's header has the wrong length");

impl<'a> Packed<'a> {
    pub(crate) fn bytes(&mut self, len: u64) -> Result<&'a [u8], DecodeError> {
        self.0.split_off(..len as usize).ok_or(WRONG_LENGTH)
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        self.bytes(N as u64)?.try_into().map_err(|_| WRONG_LENGTH)
    }

    /// A number of `len` bytes, at most 8.
    pub(crate) fn unsigned(&mut self, len: u64) -> Result<u64, DecodeError> {
        Ok(self.bytes(len)?.iter().rfold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    pub(crate) fn double(&mut self) -> Result<f64, DecodeError> {
        self.array().map(f64::from_le_bytes)
    }

    pub(crate) fn finish(self) -> Result<(), DecodeError> {
        if self.0.is_empty() { Ok(()) } else { Err(WRONG_LENGTH) }
    }
}
