//! A field of a large hash: its name, value and deadline in one allocation.
//!
//! ```text
//!   | timed: 1 bit, name length: 7 bits | deadline 8 | name length 8 | name ... | value ... |
//!                                         if timed     from 127 bytes
//! ```
//!
//! A large value has its own allocation, which pending replies can share.

use std::sync::Arc;

use holdfast_wire::resp::reply::SHARED_BYTES_MIN;

use crate::string::Text;
use crate::table::{Element, Item, NEVER};

const TIMED: u8 = 0x80;
const LONG_NAME: u8 = 0x7f;

/// See the module documentation.
#[derive(Clone, Debug)]
pub(super) struct Field(Element);

impl Field {
    pub(super) fn new(hash: u32, name: &[u8], value: Text<'_>, deadline_ms: i64) -> Self {
        let (value, shared): (&[u8], _) = match &value {
            Text::Shared(large) => (&[], Some(Arc::clone(large))),
            _ if value.len() >= SHARED_BYTES_MIN => (&[], Some(Arc::new(value.to_vec()))),
            _ => (&value, None),
        };
        let short = name.len().min(usize::from(LONG_NAME)) as u8;
        let head = [if deadline_ms == NEVER { short } else { short | TIMED }];
        let deadline: &[u8] = if deadline_ms == NEVER { &[] } else { &deadline_ms.to_le_bytes() };
        let length: &[u8] = if short == LONG_NAME { &name.len().to_le_bytes() } else { &[] };
        Self(Element::new(hash, &[&head, deadline, length, name, value], shared))
    }

    /// The name, and the value unless it is large.
    fn parts(&self) -> Option<(&[u8], &[u8])> {
        let (head, rest) = self.0.split_first()?;
        let rest = if head & TIMED == 0 { rest } else { rest.get(size_of::<i64>()..)? };
        if head & LONG_NAME != LONG_NAME {
            return rest.split_at_checked(usize::from(head & LONG_NAME));
        }
        let (length, rest) = rest.split_first_chunk()?;
        rest.split_at_checked(usize::from_le_bytes(*length))
    }

    pub(super) fn value(&self) -> Text<'_> {
        let inline = || Text::Bytes(self.parts().unwrap_or_default().1);
        self.0.shared().map_or_else(inline, Text::Shared)
    }
}

impl Item for Field {
    fn element(&self) -> &Element {
        &self.0
    }

    fn name(&self) -> &[u8] {
        self.parts().unwrap_or_default().0
    }

    fn deadline_ms(&self) -> i64 {
        let timed = self.0.split_first().filter(|(head, _)| *head & TIMED != 0);
        timed.and_then(|(_, rest)| rest.first_chunk()).map_or(NEVER, |ms| i64::from_le_bytes(*ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_values_of_any_length_are_read_back() {
        let texts = [0, 126, 127, 128, SHARED_BYTES_MIN, 70_000].map(|len| vec![len as u8; len]);
        for (name, value) in texts.iter().flat_map(|one| texts.iter().map(move |two| (one, two))) {
            for deadline_ms in [NEVER, -1] {
                let field = Field::new(0, name, Text::Bytes(value), deadline_ms);
                assert_eq!((field.name(), &*field.value()), (&name[..], &value[..]));
                assert_eq!(field.deadline_ms(), deadline_ms);
            }
        }
    }
}
