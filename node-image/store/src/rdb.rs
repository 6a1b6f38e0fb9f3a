//! RDB: the format of snapshot files, full syncs and DUMP payloads.
//!
//! ```text
//!   "REDIS0010"  (AUX key value)*  (SELECTDB n  RESIZEDB keys expires  entry*)*  EOF  crc64
//!   entry: [EXPIRETIME_MS at]  type  key  value
//! ```
//!
//! [`Writer`] takes entries and yields chunks of bytes. [`Reader`] takes chunks and yields entries.
//! Neither holds a whole snapshot in memory or a large value twice, and neither allocates based on
//! a declared length.
//!
//! We read Redis' versions 1 to 14 and Valkey's 80, and write the oldest that can hold the data
//! (`format.rs`). A value that the store cannot hold is an error that names the key and the type;
//! nothing is dropped silently.

mod chunks;
mod cursor;
mod elements;
mod format;
mod legacy;
mod payload;
mod producers;
mod reader;
mod scores;
mod stream;
mod writer;

use thiserror::Error;

pub use payload::{
    dump_payload, libraries_payload, payload_libraries, restore_payload, saved_len, seal_payload,
    with_right_sum,
};
pub use reader::{Item, Reader};
pub use writer::{PIECE_BYTES, Rest, Writer, WriterOptions};

/// The version that we write unless the data needs a newer one.
pub const VERSION_WRITTEN: u16 = 10;
/// The newest version of Redis' dialect that we read.
pub const VERSION_READ_MAX: u16 = 14;
/// The version of Valkey's own variant, identified by the magic `VALKEY`.
pub const VERSION_VALKEY: u16 = 80;

pub(crate) mod kind {
    //! Value types that we read or write.
    pub(crate) const STRING: u8 = 0;
    pub(crate) const LIST: u8 = 1;
    pub(crate) const SET: u8 = 2;
    pub(crate) const SORTED_SET: u8 = 3;
    pub(crate) const HASH: u8 = 4;
    pub(crate) const SORTED_SET_2: u8 = 5;
    pub(crate) const HASH_ZIPMAP: u8 = 9;
    pub(crate) const LIST_ZIPLIST: u8 = 10;
    pub(crate) const SET_INTSET: u8 = 11;
    pub(crate) const SORTED_SET_ZIPLIST: u8 = 12;
    pub(crate) const HASH_ZIPLIST: u8 = 13;
    pub(crate) const STREAM: u8 = 15;
    pub(crate) const LIST_QUICKLIST: u8 = 14;
    pub(crate) const HASH_LISTPACK: u8 = 16;
    pub(crate) const SORTED_SET_LISTPACK: u8 = 17;
    pub(crate) const LIST_QUICKLIST_2: u8 = 18;
    pub(crate) const SET_LISTPACK: u8 = 20;
    pub(crate) const STREAM_2: u8 = 19;
    pub(crate) const STREAM_3: u8 = 21;
    /// Fields with an expiry each; Valkey's dialect only.
    pub(crate) const HASH_TIMED: u8 = 22;
    /// Redis' dialect: the earliest expiry, then each field after its distance from that.
    pub(crate) const HASH_METADATA: u8 = 24;
    /// Redis' dialect: the earliest expiry, then a listpack of field, value and expiry.
    pub(crate) const HASH_LISTPACK_EX: u8 = 25;
    pub(crate) const STREAM_4: u8 = 26;
    pub(crate) const STREAM_5: u8 = 27;
    pub(crate) const MODULE: u8 = 7;
}

pub(crate) mod opcode {
    //! Bytes that stand where a type could.
    /// In Redis' dialect, a module's metadata of the next key.
    pub(crate) const SLOT_IMPORT: u8 = 243;
    pub(crate) const SLOT_SIZES: u8 = 244;
    pub(crate) const FUNCTION: u8 = 245;
    pub(crate) const FUNCTION_BEFORE_7: u8 = 246;
    pub(crate) const MODULE_AUX: u8 = 247;
    pub(crate) const IDLE: u8 = 248;
    pub(crate) const FREQUENCY: u8 = 249;
    pub(crate) const AUX: u8 = 250;
    pub(crate) const RESIZE_DB: u8 = 251;
    pub(crate) const EXPIRE_MS: u8 = 252;
    pub(crate) const EXPIRE_SECONDS: u8 = 253;
    pub(crate) const SELECT_DB: u8 = 254;
    pub(crate) const END: u8 = 255;
}

/// A quicklist node that is one element, not a listpack.
pub(crate) const NODE_PLAIN: u64 = 1;
/// A quicklist node that is a listpack.
pub(crate) const NODE_PACKED: u64 = 2;

/// Why a snapshot or a payload cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Problem {
    /// The RDB magic is missing.
    #[error("it has no RDB header")]
    NotRdb,
    /// A version that this node cannot read.
    #[error("version {0} is not supported")]
    Version(u32),
    /// A well-formed value that this node cannot hold.
    #[error("unsupported value type: {name} (RDB type {code})")]
    Type {
        /// The name of the type.
        name: &'static str,
        /// Its code in the format.
        code: u8,
    },
    /// A record other than a key that this node does not support.
    #[error("unsupported content: {0}")]
    Content(&'static str),
    /// A collection without elements, which no key holds. Old servers wrote some.
    #[error("a collection is empty")]
    Empty,
    /// Malformed data.
    #[error("{0}")]
    Damaged(&'static str),
    /// The trailing checksum does not match.
    #[error("CRC error: the checksum does not match")]
    Checksum,
    /// The input ended too early.
    #[error("unexpected end of data")]
    Truncated,
}

/// A [`Problem`] and where it occurred.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("failed to read RDB at offset {offset}{}: {problem}", at_key(key.as_deref()))]
pub struct RdbError {
    /// Bytes of the snapshot before the item that failed.
    pub offset: u64,
    /// The key whose value failed.
    pub key: Option<Vec<u8>>,
    /// What went wrong.
    pub problem: Problem,
}

fn at_key(key: Option<&[u8]>) -> String {
    key.map(|key| format!(", key '{}'", key.escape_ascii())).unwrap_or_default()
}

pub(crate) fn unknown_type(code: u8) -> Problem {
    let name = match code {
        6 | 7 => "module value",
        22 | 23 => "hash with field expiry, from a release candidate of Redis 7.4",
        28 => "array",
        _ => return Problem::Damaged("unknown value type"),
    };
    Problem::Type { name, code }
}

/// Names a module's type by its id: nine characters of six bits, and a version of ten bits.
pub(crate) fn module_type(id: u64) -> Problem {
    const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let letter =
        |at: usize| ALPHABET.get((id >> (58 - 6 * at)) as usize & 63).copied().unwrap_or(0);
    let name = match &std::array::from_fn(letter) {
        b"vectorset" => "vector set",
        b"ReJSON-RL" => "JSON",
        b"TSDB-TYPE" => "time series",
        b"MBbloom--" | b"bloomfltr" => "Bloom filter",
        _ => return unknown_type(kind::MODULE),
    };
    Problem::Type { name, code: kind::MODULE }
}

#[cfg(test)]
mod tests;
