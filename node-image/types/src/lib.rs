//! JSON, probabilistic types, time series, arrays and vector sets. No I/O and no clock.
//!
//! Each type is one folder and one entry of [`TYPES`]. The store keeps its values as [`Object`]s,
//! and the node runs its commands through [`Keyspace`], so neither names a type. The crate also has
//! the few primitives that these types share with the store's own.
//!
//! This crate is for Holdfast's own programs, and can change in any release. Only the CRDs' types
//! in `holdfast::api` are meant for other programs.

#![warn(unreachable_pub)]
#![deny(clippy::indexing_slicing)]

mod array;
mod bloom;
mod command;
mod count_min;
mod cuckoo;
mod double;
mod format;
pub mod glob;
pub mod harness;
pub mod heap;
pub mod integer;
mod json;
mod keyspace;
pub mod murmur;
mod object;
mod pages;
pub mod random;
mod t_digest;
mod time_series;
mod top_k;
pub mod unshared;
mod vector_set;

pub use command::{Access, Command, Error, KeyArgs, KeyUse};
pub use format::{DecodeError, Decoder, Field, Fields, Format, Input};
pub use json::json_path;
pub use keyspace::Keyspace;
pub use object::{DataType, Module, Object};
pub use time_series::{GroupMember, Links, RuleDefinition, reduce_groups};

pub use pages::promised_bytes;

/// Every type.
pub static TYPES: [&DataType; 10] = [
    &array::TYPE,
    &json::TYPE,
    &time_series::TYPE,
    &bloom::TYPE,
    &bloom::VALKEY_TYPE,
    &cuckoo::TYPE,
    &count_min::TYPE,
    &top_k::TYPE,
    &t_digest::TYPE,
    &vector_set::TYPE,
];
