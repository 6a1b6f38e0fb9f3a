//! Reads JSON documents by path, for search indexes.

use std::any::Any;

use super::Document;
use super::number::Number;
use super::packed::Kind;
use super::path::Path;
use super::print;
use super::select::Budget;
use super::value::Json;
use crate::command::Error;
use crate::object::Object;

/// A value in a document.
#[derive(Debug, Clone, Copy)]
pub struct Node<'a>(Json<'a>);

/// What a [`Node`] is.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Content<'a> {
    /// `null`.
    Null,
    /// `true` or `false`.
    Boolean(bool),
    /// An integer or a float.
    Number(f64),
    /// A string, without quotes and escapes.
    String(&'a [u8]),
    /// See [`Node::elements`].
    Array,
    /// An object.
    Object,
}

/// Fails if this is no path.
pub fn check(path: &[u8]) -> Result<(), Error> {
    Path::parse(path).map(drop)
}

impl<'a> Node<'a> {
    /// The root of an object, if that is a JSON document.
    pub fn root(object: &'a dyn Object) -> Option<Self> {
        (object as &dyn Any).downcast_ref::<Document>().map(|document| Self(document.root()))
    }

    /// The matches of a path that starts here. It fails like JSON.GET if the path is too complex.
    pub fn select(self, path: &[u8]) -> Result<Vec<Self>, Error> {
        let budget = Budget::new();
        budget.allow(self.0);
        Ok(Path::parse(path)?.all(self.0, &budget)?.into_iter().map(Self).collect())
    }

    /// Its type, and the value of a scalar.
    pub fn content(self) -> Content<'a> {
        match self.0.kind() {
            Kind::Null => Content::Null,
            Kind::Boolean => Content::Boolean(self.0.scalar() == b"true"),
            Kind::Integer | Kind::Float => {
                Content::Number(Number::of(self.0).map_or(0.0, Number::to_f64))
            }
            Kind::String => Content::String(self.0.scalar()),
            Kind::Array => Content::Array,
            Kind::Object => Content::Object,
        }
    }

    /// The values in an array or an object.
    pub fn elements(self) -> impl Iterator<Item = Self> {
        self.0.entries().map(|entry| Self(entry.value))
    }

    /// Its compact text.
    pub fn text(self) -> Vec<u8> {
        print::text(self.0)
    }

    /// The length of [`Node::text`], in constant time.
    pub fn text_len(self) -> usize {
        self.0.text_len()
    }
}
