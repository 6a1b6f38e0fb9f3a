//! The keyspace, data types, expiry, eviction, and the RDB and AOF codecs. No I/O and no clock.
//!
//! This crate is for Holdfast's own programs, and can change in any release. Only the CRDs' types
//! in `holdfast::api` are meant for other programs.

#![warn(unreachable_pub)]

mod access;
#[deny(clippy::indexing_slicing)]
pub mod aof;
pub mod bits;
mod crc64;
mod entry;
mod exact_buf;
pub mod float;
pub mod geo;
pub mod hash;
pub mod heap;
pub mod hyperloglog;
#[deny(clippy::indexing_slicing)]
mod intset;
pub mod limits;
pub mod list;
#[deny(clippy::indexing_slicing)]
pub mod listpack;
#[deny(clippy::indexing_slicing)]
pub mod lzf;
pub mod number;
mod packed;
mod packed_element;
#[deny(clippy::indexing_slicing)]
pub mod rdb;
pub mod set;
pub mod snapshot;
pub mod sorted_set;
pub mod store;
pub mod stream;
pub mod string;
mod table;
pub mod value;

pub use access::{Tracking, Usage};
use holdfast_types::unshared;
pub use holdfast_types::{glob, random};
pub use limits::{HashSeed, Limits};
pub use snapshot::{SnapshotEntry, SnapshotFilter, SnapshotId, SnapshotProgress};
pub use store::{EvictBy, Eviction, ExpiryRule, KeyView, Store, StoreConfig, Victim};
pub use string::StringValue;
pub use value::Value;
