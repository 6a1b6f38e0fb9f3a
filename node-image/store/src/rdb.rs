//! RDB: the format of snapshot files, full syncs and DUMP payloads.
//!
//! ```text
//!   "REDIS0010"  (AUX key value)*  (SELECTDB n  RESIZEDB keys expires  entry*)*  EOF  crc64
//!   entry: [EXPIRETIME_MS at]  type  key  value
//! ```
//!
//! [`Writer`] takes entries and yields chunks of bytes. [`Reader`] takes chunks and yields entries.
//! Neither holds a whole snapshot in memory or a large value twice, and neither allocates based on
//! a declared length. The exception is a module's value: its fields are collected and then decoded
//! in one step (`objects.rs`).
//!
//! We read every version of Redis and Valkey as far as its records are known (`version.rs`), and
//! write the oldest that can hold the data (`format.rs`). A value that the store cannot hold is an
//! error that names the key and the type; nothing is dropped silently.

mod chunks;
pub(crate) mod compressed;
pub(crate) mod cursor;
mod elements;
mod format;
mod legacy;
mod modules;
mod objects;
pub(crate) mod payload;
mod producers;
mod reader;
mod scores;
mod stream;
mod templates;
mod version;
pub(crate) mod writer;

use thiserror::Error;

pub use compressed::COMPRESSED_MAGIC;
pub use cursor::TOO_LARGE;
pub use modules::ModuleAux;
pub use payload::{
    dump_payload, libraries_payload, payload_libraries, payload_libraries_within, restore_payload,
    restore_payload_within, saved_len, seal_payload, with_right_sum,
};
pub use reader::{Item, Reader};
#[cfg(test)]
pub(crate) use writer::PIECE_BYTES;
pub use writer::{COMPRESS_UP_TO_BYTES, Rest, Writer, WriterOptions};

/// The version that we write unless the data needs a newer one.
pub(crate) const VERSION_WRITTEN: u16 = 10;
/// The newest version of Redis' dialect in which an unknown record can only be damage.
pub(crate) const VERSION_READ_MAX: u16 = 14;
/// The version of Valkey's own variant, identified by the magic `VALKEY`.
pub(crate) const VERSION_VALKEY: u16 = 80;
/// The key of an [`Item::Aux`] whose value tells the user what the reader has skipped.
pub const AUX_SKIPPED: &[u8] = b"holdfast-skipped";
/// The key of an [`Item::Aux`] whose value is a [`ModuleAux`].
pub const AUX_MODULE: &[u8] = b"holdfast-module";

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
    pub(crate) const ARRAY: u8 = 28;
    /// Redis' dialect; see `templates.rs`.
    pub(crate) const HASH_TEMPLATE_LISTPACK: u8 = 29;
    pub(crate) const HASH_TEMPLATE_LISTPACK_REF: u8 = 30;
    pub(crate) const HASH_TEMPLATE_ARRAY: u8 = 31;
    pub(crate) const HASH_TEMPLATE_ARRAY_REF: u8 = 32;
    pub(crate) const MODULE: u8 = 7;
}

pub(crate) mod opcode {
    //! Bytes that stand where a type could.
    /// Types are numbered upwards and opcodes downwards. From here on, no key follows the byte.
    pub(crate) const FIRST: u8 = 192;
    /// Redis' dialect: the next key must not be evicted.
    pub(crate) const NO_EVICT: u8 = 241;
    /// Redis' dialect.
    pub(crate) const HASH_TEMPLATE: u8 = 242;
    /// Redis' dialect: a module's metadata of the next key.
    pub(crate) const KEY_METADATA: u8 = 243;
    /// Valkey's dialect.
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
    /// Bytes of the snapshot before the item that failed, after any decompression.
    pub offset: u64,
    /// The key whose value failed.
    pub key: Option<Vec<u8>>,
    /// What went wrong.
    pub problem: Problem,
}

fn at_key(key: Option<&[u8]>) -> String {
    key.map_or_default(|key| format!(", key '{}'", key.escape_ascii()))
}

#[cfg(test)]
mod tests;
