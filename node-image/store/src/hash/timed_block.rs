//! A small hash whose fields may have deadlines, in one block.
//!
//! ```text
//!   | name | value | deadline | name | value | deadline | ...      no deadline: an empty element
//! ```
//!
//! A table would take an allocation for each field, and more than twice the memory.
//!
//! Invariants: `expiring` counts the deadlines, and `earliest_ms` is not later than any of them.

use super::Timed;
use crate::listpack::Element;
use crate::number::IntText;
use crate::packed::Packed;
use crate::packed_element::{EncodedElement, PackedElement};
use crate::string::Text;
use crate::table::NEVER;

/// Elements for each field.
const WIDTH: usize = 3;

/// See the module documentation.
#[derive(Clone, Debug)]
pub(super) struct TimedBlock {
    packed: Packed,
    expiring: usize,
    earliest_ms: i64,
}

fn deadline(element: PackedElement<'_>) -> Option<i64> {
    match element {
        PackedElement::Element(Element::Integer(at_ms)) => Some(at_ms),
        _ => None,
    }
}

impl TimedBlock {
    /// From distinct fields without deadlines.
    pub(super) fn of<'a>(pairs: impl Iterator<Item = (Text<'a>, Text<'a>)>) -> Self {
        let packed = Packed::of(pairs.flat_map(|(name, value)| [name, value, Text::Bytes(b"")]));
        Self { packed, expiring: 0, earliest_ms: NEVER }
    }

    pub(super) fn packed(&self) -> &Packed {
        &self.packed
    }

    pub(super) fn len(&self) -> usize {
        self.packed.count() / WIDTH
    }

    pub(super) fn expiring(&self) -> usize {
        self.expiring
    }

    pub(super) fn earliest_ms(&self) -> i64 {
        if self.expiring == 0 { NEVER } else { self.earliest_ms }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Timed<'_>> {
        let mut all = self.packed.iter().map(|(_, element)| element);
        std::iter::from_fn(move || {
            Some((all.next()?.text(), all.next()?.text(), deadline(all.next()?)))
        })
    }

    fn at(&self, offset: usize) -> Option<Timed<'_>> {
        let element = |index| self.packed.element(self.packed.behind(offset, index)?);
        Some((element(0)?.text(), element(1)?.text(), deadline(element(2)?)))
    }

    pub(super) fn nth(&self, index: usize) -> Option<Timed<'_>> {
        self.at(self.packed.behind(Packed::START, index * WIDTH)?)
    }

    pub(super) fn find(&self, name: &[u8]) -> Option<Timed<'_>> {
        self.at(self.packed.find(name, WIDTH)?)
    }

    /// Returns true if the field is new.
    pub(super) fn put(&mut self, name: &[u8], value: &[u8], keeps_expiry: bool) -> bool {
        let Some(offset) = self.packed.find(name, WIDTH) else {
            self.packed.insert(self.packed.end(), [name, value, b""].map(EncodedElement::of));
            return true;
        };
        self.replace(offset, 1, value);
        if !keeps_expiry {
            self.set_expiry_at(offset, None);
        }
        false
    }

    /// Returns false if there is no such field.
    pub(super) fn set_expiry(&mut self, name: &[u8], expiry_ms: Option<i64>) -> bool {
        let offset = self.packed.find(name, WIDTH);
        offset.inspect(|offset| self.set_expiry_at(*offset, expiry_ms)).is_some()
    }

    /// Returns false if there is no such field.
    pub(super) fn remove(&mut self, name: &[u8]) -> bool {
        let Some(offset) = self.packed.find(name, WIDTH) else { return false };
        self.expiring -= usize::from(self.has_deadline(offset));
        self.packed.remove(offset, WIDTH);
        true
    }

    /// The names of up to `wanted` expired fields, which the caller must remove.
    pub(super) fn due(&mut self, now_ms: i64, wanted: usize) -> Vec<Box<[u8]>> {
        let (mut due, mut earliest_ms) = (Vec::new(), NEVER);
        for (name, _, at_ms) in self.iter() {
            let at_ms = at_ms.unwrap_or(NEVER);
            if at_ms < now_ms && due.len() < wanted {
                due.push(Box::from(&*name));
            } else {
                earliest_ms = earliest_ms.min(at_ms);
            }
        }
        self.earliest_ms = earliest_ms;
        due
    }

    fn has_deadline(&self, offset: usize) -> bool {
        matches!(self.at(offset), Some((.., Some(_))))
    }

    fn set_expiry_at(&mut self, offset: usize, expiry_ms: Option<i64>) {
        let text = expiry_ms.filter(|at_ms| *at_ms != NEVER).map(IntText::new);
        self.expiring -= usize::from(self.has_deadline(offset));
        self.earliest_ms = self.earliest_ms().min(expiry_ms.unwrap_or(NEVER));
        self.expiring += usize::from(text.is_some());
        self.replace(offset, 2, text.as_deref().unwrap_or_default());
    }

    fn replace(&mut self, offset: usize, index: usize, text: &[u8]) {
        if let Some(offset) = self.packed.behind(offset, index) {
            self.packed.replace(offset, EncodedElement::of(text));
        }
    }
}
