//! JSON documents.
//!
//! [`value`] has the data structure, [`path`] and [`select`] find values in it, and [`commands`]
//! builds on both. A document is saved as its text, which therefore decides all of its behaviour.

mod binary;
mod cbor;
mod commands;
mod index;
pub mod json_path;
mod number;
mod packed;
mod parse;
mod path;
mod pattern;
mod print;
mod rdb;
mod select;
#[cfg(test)]
mod tests;
mod transfer;
mod tree;
mod value;

use std::any::Any;

use crate::format::{Field, Format};
use crate::heap;
use crate::object::{DataType, Emit, Module, Object};
use number::{Number, is_narrowed};
use packed::Kind;
use value::{Json, Value};

/// How deeply a client may nest containers.
const DEPTH_MAX: usize = 128;

/// The same for what is loaded or replicated, since Redis Stack limits only each argument. It
/// bounds every recursion over a value.
const STORED_DEPTH_MAX: usize = 384;

/// The longest compact text of a document. Its DUMP then fits into one argument of 512 MB.
const TEXT_BYTES_MAX: usize = 500 << 20;

/// Redis may read a long decimal as a float that is a few steps from the nearest one.
const ROUNDING_ULPS: u64 = 4;

/// The usual size of an allocation in a large document.
const PART_BYTES: usize = 512;

pub(crate) static TYPE: DataType = DataType {
    name: "ReJSON-RL",
    encoding: "raw",
    category: "@json",
    module: Some(Module::JSON),
    formats: &[Format::Records { name: "ReJSON-RL", version: 3, begin: rdb::begin }],
    commands: commands::COMMANDS,
    manual: include_str!("json/manual.txt"),
    arrived: None,
};

/// The value of a key.
#[derive(Debug, Clone)]
pub(crate) struct Document(Value);

impl Document {
    pub(crate) fn root(&self) -> Json<'_> {
        self.0.json()
    }
}

impl Object for Document {
    fn data_type(&self) -> &'static DataType {
        &TYPE
    }

    fn share(&self) -> Box<dyn Object> {
        Box::new(self.clone())
    }

    fn heap_bytes(&self) -> usize {
        heap::boxed::<Self>() + self.root().heap_bytes()
    }

    fn parts(&self) -> usize {
        if let Value::Tree(_) = self.0 { self.heap_bytes() / PART_BYTES } else { 1 }
    }

    fn free_parts(&mut self, count: usize) -> usize {
        let mut budget = count;
        self.0.free(&mut budget);
        count - budget
    }

    fn fields(&self) -> Box<dyn Iterator<Item = Field<'_>> + '_> {
        rdb::fields(self.root())
    }

    fn has_same_contents(&self, other: &dyn Object) -> bool {
        let other = (other as &dyn Any).downcast_ref::<Self>();
        other.is_some_and(|other| is_same(self.root(), other.root()))
    }

    fn recreate(&self, key: &[u8], emit: &mut Emit<'_>) -> bool {
        transfer::send(self.root(), key, emit)
    }
}

/// Whether two values are equal, except for how their floats were rounded, and for the order of
/// members, which depends on the version of Redis once a command has deleted several.
fn is_same(a: Json<'_>, b: Json<'_>) -> bool {
    if a.kind() != b.kind() || a.len() != b.len() {
        return false;
    }
    if a.kind().is_container() {
        return a.entries().zip(b.entries()).all(|(own, other)| {
            let other = if own.key == other.key { Some(other) } else { b.member(own.name()) };
            other.is_some_and(|other| is_same(own.value, other.value))
        });
    }
    let float = |json| Number::of(json).map_or(0.0, Number::to_f64);
    let is_near = |a: f64, b: f64| {
        a.to_bits().abs_diff(b.to_bits()) <= ROUNDING_ULPS || is_narrowed(a, b) || is_narrowed(b, a)
    };
    a.scalar() == b.scalar() || a.kind() == Kind::Float && is_near(float(a), float(b))
}
