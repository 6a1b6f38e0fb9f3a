//! The objects of the backup format (`docs/reference/backup-format.md`).
//!
//! Each object has a checksum of its name and its content, so one in the wrong place is detected.

#![deny(clippy::indexing_slicing)]

use std::io::Write as _;
use std::ops::Range;

use holdfast_wire::log_mark::{LogMark, as_ranges};
use holdfast_wire::slot::SlotSet;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use xxhash_rust::xxh3::Xxh3;

use crate::encryption::Keys;
use crate::error::{Error, Reason, Result};

const VERSION: u32 = 1;
/// The most that a part or a segment holds, uncompressed.
pub(crate) const OBJECT_BYTES_MAX: usize = 8 << 20;
/// The header of a skippable zstd frame of 16 bytes.
const TRAILER: [u8; 8] = [0x50, 0x2a, 0x4d, 0x18, 16, 0, 0, 0];

pub(crate) const CATALOG: &str = "archive.json";
pub(crate) const BACKUPS: &str = "backups";
pub(crate) const SNAPSHOTS: &str = "snapshots";
pub(crate) const LOG: &str = "log";
pub(crate) const JOURNAL: &str = "journal";

/// A complete backup. It is written after everything that it names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Manifest {
    pub(crate) id: String,
    pub(crate) started_ms: i64,
    pub(crate) completed_ms: i64,
    pub(crate) shards: Vec<ShardBackup>,
    /// Retention does not delete it.
    #[serde(default)]
    pub(crate) is_kept: bool,
}

impl Manifest {
    pub(crate) fn name(id: &str) -> String {
        format!("{BACKUPS}/{id}.json")
    }

    pub(crate) fn snapshots(&self) -> impl Iterator<Item = &Snapshot> {
        self.shards.iter().map(|shard| &shard.snapshot)
    }

    pub(crate) fn stored_bytes(&self) -> u64 {
        self.snapshots().map(|snapshot| snapshot.stored_bytes).sum()
    }
}

/// A snapshot, and the slots to take from it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ShardBackup {
    #[serde(with = "as_ranges")]
    pub(crate) slots: SlotSet,
    pub(crate) snapshot: Snapshot,
}

/// An RDB file in parts, and its position in a replication stream.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Snapshot {
    pub(crate) id: String,
    pub(crate) parts: u32,
    pub(crate) bytes: u64,
    pub(crate) stored_bytes: u64,
    pub(crate) stream: String,
    pub(crate) offset: u64,
    pub(crate) mark: LogMark,
    /// The public key for which its parts are encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) key: Option<String>,
}

impl Snapshot {
    pub(crate) fn part(&self, number: u32) -> String {
        format!("{SNAPSHOTS}/{}/{number:06}.rdb.zst", self.id)
    }

    pub(crate) fn part_names(&self) -> impl Iterator<Item = String> {
        (0..self.parts).map(|number| self.part(number))
    }
}

/// The ID of the snapshot to which a part belongs.
pub(crate) fn snapshot_of(part: &str) -> Option<&str> {
    Some(part.strip_prefix("snapshots/")?.split_once('/')?.0)
}

pub(crate) fn segment_name(stream: &str, range: &Range<u64>) -> String {
    format!("{LOG}/{stream}/{:020}-{:020}.zst", range.start, range.end)
}

pub(crate) fn parse_segment_name(name: &str) -> Option<(&str, Range<u64>)> {
    let (stream, range) = name.strip_prefix("log/")?.strip_suffix(".zst")?.split_once('/')?;
    let (start, end) = range.split_once('-')?;
    Some((stream, start.parse().ok()?..end.parse().ok()?))
}

fn checksum(name: &str, bytes: &[u8]) -> u128 {
    let mut hasher = Xxh3::new();
    hasher.update(name.as_bytes());
    hasher.update(bytes);
    hasher.digest128()
}

fn corrupt(name: &str, why: impl std::fmt::Display) -> Error {
    Reason::CorruptObject.error(format!("the object {name} is corrupt ({why}); use another backup"))
}

fn encoding_error(error: impl std::fmt::Display) -> Error {
    Reason::StoreUnavailable.error(format!("failed to encode an object: {error}"))
}

/// Compresses and encrypts a part, a segment or a journal entry.
pub(crate) struct Packer(zstd::Encoder<'static, Vec<u8>>);

impl Packer {
    pub(crate) fn new() -> Result<Self> {
        zstd::Encoder::new(Vec::new(), 1).map(Self).map_err(encoding_error)
    }

    pub(crate) fn write(&mut self, bytes: &[u8]) -> Result {
        self.0.write_all(bytes).map_err(encoding_error)
    }

    pub(crate) fn finish(self, name: &str, keys: &Keys) -> Result<Vec<u8>> {
        let mut bytes = self.0.finish().map_err(encoding_error)?;
        bytes.extend(TRAILER);
        bytes.extend(checksum(name, &bytes).to_be_bytes());
        keys.encrypt(bytes)
    }
}

pub(crate) fn pack(name: &str, bytes: &[u8], keys: &Keys) -> Result<Vec<u8>> {
    let mut packer = Packer::new()?;
    packer.write(bytes)?;
    packer.finish(name, keys)
}

pub(crate) fn unpack(name: &str, object: Vec<u8>, keys: &Keys) -> Result<Vec<u8>> {
    let object = keys.decrypt(name, object)?.ok_or_else(|| corrupt(name, "it does not decrypt"))?;
    match object.split_last_chunk() {
        Some((bytes, sum)) if checksum(name, bytes) == u128::from_be_bytes(*sum) => {
            zstd::bulk::decompress(&object, OBJECT_BYTES_MAX).map_err(|error| corrupt(name, error))
        }
        _ => Err(corrupt(name, "wrong checksum")),
    }
}

#[derive(Serialize, Deserialize)]
struct Document {
    version: u32,
    checksum: String,
    content: Box<RawValue>,
}

pub(crate) fn to_document(name: &str, content: &impl Serialize) -> Result<Vec<u8>> {
    let content = serde_json::value::to_raw_value(content).map_err(encoding_error)?;
    let checksum = format!("{:032x}", checksum(name, content.get().as_bytes()));
    serde_json::to_vec(&Document { version: VERSION, checksum, content }).map_err(encoding_error)
}

pub(crate) fn from_document<T: DeserializeOwned>(name: &str, object: &[u8]) -> Result<T> {
    let Document { version, checksum: sum, content } =
        serde_json::from_slice(object).map_err(|error| corrupt(name, error))?;
    if version != VERSION {
        return Reason::UnsupportedData.fail(format!(
            "the object {name} has format version {version}; use a newer node image"
        ));
    }
    if sum != format!("{:032x}", checksum(name, content.get().as_bytes())) {
        return Err(corrupt(name, "wrong checksum"));
    }
    serde_json::from_str(content.get()).map_err(|error| corrupt(name, error))
}
