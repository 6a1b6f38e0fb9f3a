//! Copies of inline values, for callers that need a `&Value`.

use std::borrow::Cow;
use std::fmt;

use elsa::FrozenVec;
use holdfast_types::Object;

use super::{ExpiryRule, Store};
use crate::entry::{Content, Entry};
use crate::value::Value;

/// The copies that may still be borrowed.
#[derive(Default)]
pub(super) struct Scratch {
    last: Option<Value>,
    /// Those that were lent through `&self`, several at a time.
    peeked: FrozenVec<Box<Value>>,
}

impl fmt::Debug for Scratch {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Scratch").finish_non_exhaustive()
    }
}

impl Scratch {
    /// An entry's value. Frees the earlier copies.
    pub(super) fn value<'a>(&'a mut self, entry: &'a Entry) -> &'a Value {
        self.peeked = FrozenVec::new();
        match entry.value() {
            Cow::Borrowed(value) => value,
            Cow::Owned(value) => self.last.insert(value),
        }
    }

    /// An entry's value, unless it is a string.
    pub(super) fn collection<'a>(&'a self, entry: &'a Entry) -> Option<&'a Value> {
        match entry.content() {
            Content::Inline(inline) => Some(self.peeked.push_get(Box::new(inline.to_value()))),
            Content::Int(_) | Content::Text(..) | Content::Value(Value::String(_)) => None,
            Content::Value(value) => Some(value),
        }
    }
}

impl Store {
    /// A key's collection through `&self`, for commands that read several keys at once after
    /// calling [`Store::get`] on each. Returns `None` for expired keys, and for strings, which may
    /// not be stored as a [`Value`].
    pub fn peek(&self, db: usize, key: &[u8], now_ms: i64) -> Option<&Value> {
        let entry = self.entry(db, self.locate(key), key)?;
        let hidden = entry.is_expired(now_ms) && self.rule != ExpiryRule::Ignore;
        if hidden { None } else { self.scratch.collection(entry) }
    }

    /// Like [`Store::peek`], but only for a [`Value::Object`]. It never copies a value.
    pub fn peek_object(&self, db: usize, key: &[u8], now_ms: i64) -> Option<&dyn Object> {
        let entry = self.entry(db, self.locate(key), key)?;
        let hidden = entry.is_expired(now_ms) && self.rule != ExpiryRule::Ignore;
        let Value::Object(object) = entry.boxed_value()? else { return None };
        (!hidden).then_some(object.as_ref())
    }
}
