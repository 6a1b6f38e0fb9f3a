//! A guard for a value while a command modifies it.
//!
//! Large values are modified in place. A small value is stored inline with no room to grow, so it
//! is modified as a copy and written back afterwards. The caller must have handled snapshots first.

use std::ops::{Deref, DerefMut};

use super::census::Census;
use crate::{
    entry::{Entry, NewValue},
    snapshot::Loan,
    unshared,
    value::Value,
};

/// A value that is being modified. Its memory is measured again on drop.
#[derive(Debug)]
pub struct ValueMut<'a> {
    pub(super) held: Held<'a>,
    pub(super) bytes_before: usize,
    pub(super) slot_bytes: &'a mut usize,
    pub(super) entry_bytes: &'a mut usize,
    pub(super) census_before: Census,
    /// The counts of the slot and of the database.
    pub(super) totals: [&'a mut Census; 2],
    /// Clones of the value that snapshots retain.
    pub(super) loans: Vec<Loan>,
    pub(super) unshared_before: usize,
}

#[derive(Debug)]
pub(super) enum Held<'a> {
    /// The value is modified in place.
    InPlace(&'a mut Value),
    /// An inline value is modified as a copy, which is written back on drop.
    Copied(Value, &'a mut Entry),
}

impl Deref for ValueMut<'_> {
    type Target = Value;

    fn deref(&self) -> &Value {
        match &self.held {
            Held::InPlace(value) => value,
            Held::Copied(value, _) => value,
        }
    }
}

impl DerefMut for ValueMut<'_> {
    fn deref_mut(&mut self) -> &mut Value {
        match &mut self.held {
            Held::InPlace(value) => value,
            Held::Copied(value, _) => value,
        }
    }
}

impl Drop for ValueMut<'_> {
    fn drop(&mut self) {
        let (before, after) = (self.census_before, Census::of(self));
        self.totals.iter_mut().for_each(|total| total.update(before, after));
        let bytes_after = match &mut self.held {
            Held::InPlace(value) => value.heap_bytes(),
            Held::Copied(value, entry) => {
                entry.replace(NewValue::of(value));
                entry.bytes()
            }
        };
        for loan in &self.loans {
            // A write to a string copies all of it.
            let shared = if matches!(**self, Value::String(_)) { 0 } else { bytes_after };
            loan.charge(unshared::total().wrapping_sub(self.unshared_before), shared);
        }
        *self.slot_bytes = *self.slot_bytes + bytes_after - self.bytes_before;
        *self.entry_bytes = *self.entry_bytes + bytes_after - self.bytes_before;
    }
}
