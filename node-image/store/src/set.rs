//! The set type.
//!
//! ```text
//!   whole numbers only            an intset                       (`intset`)
//!   few short members             a block of bytes                (`listpack`)
//!   anything else                 a linear-hashing table          (`hashtable`)
//! ```
//!
//! A set moves down this list as its members require, and never back up. Redis 7.0 has no listpack
//! sets; `set-max-listpack-entries 0` turns them off. A set shares its table's segments with its
//! clones, so a snapshot of a large set copies nothing. A tiny set with a long member stays a
//! block, which is marked as a table (`packed.rs`).

use crate::{
    heap,
    intset::IntSet,
    limits::{HashSeed, Limits},
    number::{IntText, parse_i64},
    packed::{MARKED_LEN_MAX, Packed},
    packed_element::EncodedElement,
    string::Text,
    table::{Element, Table},
    value::Encoding,
};

/// The maximum length of an intset, whatever the configuration.
const INTSET_ENTRIES_MAX: usize = 1 << 30;

#[derive(Clone, Debug)]
struct Large {
    members: Table<Element>,
    seed: HashSeed,
}

impl Large {
    fn insert(&mut self, member: &[u8]) -> bool {
        let hash = self.seed.hash(member);
        let is_new = self.members.find(hash, member).is_none();
        if is_new {
            self.members.insert(hash, Element::new(hash, &[member], None), &self.seed);
        }
        is_new
    }
}

#[derive(Clone, Debug)]
enum Form {
    Numbers(IntSet),
    Small(Packed),
    Large(Box<Large>),
}

/// A set.
#[derive(Clone, Debug)]
pub struct Set {
    form: Form,
}

impl Default for Set {
    fn default() -> Self {
        Self { form: Form::Numbers(IntSet::default()) }
    }
}

impl Set {
    /// The empty set.
    pub fn new() -> Self {
        Self::default()
    }

    /// How many members it has.
    pub fn len(&self) -> usize {
        match &self.form {
            Form::Numbers(numbers) => numbers.len(),
            Form::Small(packed) => packed.count(),
            Form::Large(large) => large.members.len(),
        }
    }

    /// Whether it has none.
    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The encoding that OBJECT ENCODING reports.
    pub(crate) fn encoding(&self) -> Encoding {
        match &self.form {
            Form::Numbers(_) => Encoding::Intset,
            Form::Small(packed) if !packed.is_marked() => Encoding::Listpack,
            Form::Small(_) | Form::Large(_) => Encoding::Hashtable,
        }
    }

    /// The block of an intset, as RDB files hold it.
    pub(crate) fn as_intset(&self) -> Option<&IntSet> {
        match &self.form {
            Form::Numbers(numbers) => Some(numbers),
            _ => None,
        }
    }

    /// The stored bytes of a set that is a block of bytes.
    pub(crate) fn block(&self) -> Option<&[u8]> {
        match &self.form {
            Form::Small(packed) => Some(packed.as_bytes()),
            _ => None,
        }
    }

    /// The inverse of [`Set::block`].
    pub(crate) fn from_block(block: &[u8]) -> Self {
        Self { form: Form::Small(Packed::from_block(block)) }
    }

    /// The inverse of [`Set::as_intset`].
    pub(crate) fn from_intset(block: &[u8]) -> Self {
        Self { form: Form::Numbers(IntSet::from_block(block)) }
    }

    /// The heap size in bytes.
    pub fn heap_bytes(&self) -> usize {
        let members = match &self.form {
            Form::Numbers(numbers) => numbers.heap_bytes(),
            Form::Small(packed) => packed.heap_bytes(),
            Form::Large(large) => heap::boxed::<Large>() + large.members.heap_bytes(),
        };
        members + heap::boxed::<Self>()
    }

    /// Whether it has a member.
    pub fn contains(&self, member: &[u8]) -> bool {
        match &self.form {
            Form::Numbers(numbers) => parse_i64(member).is_some_and(|n| numbers.contains(n)),
            Form::Small(packed) => packed.find(member, 1).is_some(),
            Form::Large(large) => large.members.find(large.seed.hash(member), member).is_some(),
        }
    }

    /// Adds a member; true when it is new.
    pub fn insert(&mut self, member: &[u8], limits: &Limits) -> bool {
        match &mut self.form {
            Form::Numbers(numbers) => {
                let Some(number) = parse_i64(member) else {
                    self.leave_numbers(limits);
                    return self.insert(member, limits);
                };
                let new = numbers.insert(number);
                if new && numbers.len() > limits.set_max_intset_entries.min(INTSET_ENTRIES_MAX) {
                    self.make_large(limits);
                }
                new
            }
            Form::Small(packed) => {
                if packed.find(member, 1).is_some() {
                    return false;
                }
                let is_marked = packed.is_marked() || member.len() > limits.set_max_listpack_value;
                let fits = if is_marked {
                    packed.count() < MARKED_LEN_MAX && packed.has_room_if_marked(member.len())
                } else {
                    packed.has_room(member.len())
                };
                if !fits || packed.count() >= limits.set_max_listpack_entries {
                    self.make_large(limits);
                    return self.insert(member, limits);
                }
                packed.insert(packed.end(), [EncodedElement::of(member)]);
                if is_marked {
                    packed.mark();
                }
                true
            }
            Form::Large(large) => large.insert(member),
        }
    }

    /// Converts an intset for its first non-integer member, to a block or a table as size requires.
    fn leave_numbers(&mut self, limits: &Limits) {
        let Form::Numbers(numbers) = &self.form else { return };
        let digits = |number: Option<i64>| number.map_or(0, |number| IntText::new(number).len());
        let longest = digits(numbers.get(0)).max(digits(numbers.iter().next_back()));
        let fits = numbers.len() < limits.set_max_listpack_entries
            && longest <= limits.set_max_listpack_value;
        if fits {
            self.form = Form::Small(Packed::of(numbers.iter().map(|n| IntText::new(n).to_vec())));
        } else {
            self.make_large(limits);
        }
    }

    fn make_large(&mut self, limits: &Limits) {
        let mut large = Box::new(Large { members: Table::default(), seed: limits.seed });
        for name in self.iter() {
            large.insert(&name);
        }
        self.form = Form::Large(large);
    }

    /// Removes a member; false when there was none.
    pub fn remove(&mut self, member: &[u8]) -> bool {
        match &mut self.form {
            Form::Numbers(numbers) => parse_i64(member).is_some_and(|n| numbers.remove(n)),
            Form::Small(packed) => match packed.find(member, 1) {
                Some(index) => {
                    packed.remove(index, 1);
                    true
                }
                None => false,
            },
            Form::Large(large) => large.members.remove(large.seed.hash(member), member).is_some(),
        }
    }

    /// Every member; numbers in ascending order, a small set's in the order of insertion.
    pub fn iter(&self) -> impl Iterator<Item = Text<'_>> {
        let (numbers, small, large) = match &self.form {
            Form::Numbers(numbers) => (Some(numbers), None, None),
            Form::Small(packed) => (None, Some(packed), None),
            Form::Large(large) => (None, None, Some(&large.members)),
        };
        let numbers = numbers.into_iter().flat_map(IntSet::iter);
        let small = small.into_iter().flat_map(Packed::iter).map(|(_, element)| element.text());
        let large = large.into_iter().flat_map(Table::iter).map(|m| Text::Bytes(m));
        numbers.map(|number| Text::Int(IntText::new(number))).chain(small).chain(large)
    }

    /// Visits the members at the cursor and returns the next cursor, or 0 at the end. A small set
    /// is visited whole. Every member that exists throughout the scan is visited at least once.
    pub fn scan(&self, cursor: u64, mut show: impl FnMut(&[u8])) -> u64 {
        match &self.form {
            Form::Large(large) => {
                u64::from(large.members.scan(cursor as u32, |member| show(member)))
            }
            _ => {
                self.iter().for_each(|member| show(&member));
                0
            }
        }
    }

    /// Frees part of a table, or all of any other encoding. Returns the number of members freed.
    pub(crate) fn crumble(&mut self) -> usize {
        match &mut self.form {
            Form::Large(large) => loop {
                // A segment may be empty, which must not look like the end.
                match large.members.crumble() {
                    None => break 0,
                    Some(0) => {}
                    Some(freed) => break freed,
                }
            },
            _ => std::mem::take(self).len(),
        }
    }

    /// A uniformly random member. `random` must return a new number on each call.
    pub fn random(&self, mut random: impl FnMut() -> u64) -> Option<Text<'_>> {
        let index = |drawn: u64| drawn as usize % self.len().max(1);
        match &self.form {
            Form::Numbers(numbers) => {
                numbers.get(index(random())).map(|number| Text::Int(IntText::new(number)))
            }
            Form::Small(packed) => {
                packed.iter().nth(index(random())).map(|(_, element)| element.text())
            }
            Form::Large(large) => large.members.random(random).map(|member| Text::Bytes(member)),
        }
    }
}

/// Sets are equal when they have the same members.
impl PartialEq for Set {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.iter().all(|member| other.contains(&member))
    }
}

#[cfg(test)]
mod tests;
