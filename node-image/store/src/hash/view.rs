//! A view of a hash at a given time, which hides expired fields.
//!
//! HLEN is the exception, as in Redis: it counts expired fields that have not been removed yet.

use super::{Hash, Timed};
use crate::string::Text;

/// The fewest random draws to try before iterating over the unexpired fields.
const DRAWS_MIN: usize = 64;

/// A draw costs less than iterating over this many fields.
const FIELDS_PER_DRAW: usize = 32;

/// See the module documentation.
#[derive(Clone, Copy, Debug)]
pub struct HashView<'a> {
    hash: &'a Hash,
    /// Fields with an earlier deadline have expired.
    now_ms: i64,
}

impl<'a> HashView<'a> {
    pub(super) fn new(hash: &'a Hash, now_ms: i64) -> Self {
        Self { hash, now_ms }
    }

    fn is_here(self, expiry_ms: Option<i64>) -> bool {
        expiry_ms.is_none_or(|expiry_ms| expiry_ms >= self.now_ms)
    }

    /// The number of fields, including expired ones.
    pub fn len(self) -> usize {
        self.hash.len()
    }

    /// Whether fields are found by linear search.
    pub fn is_small(self) -> bool {
        self.hash.block().is_some()
    }

    /// The number of unexpired fields.
    pub fn present(self) -> usize {
        if self.hash.earliest_ms() >= self.now_ms { self.hash.len() } else { self.iter().count() }
    }

    /// How many of its fields have an expiry.
    pub fn expiring(self) -> usize {
        self.hash.expiring()
    }

    /// The value of a field.
    pub fn get(self, name: &[u8]) -> Option<Text<'a>> {
        let (value, expiry_ms) = self.hash.get_timed(name)?;
        self.is_here(expiry_ms).then_some(value)
    }

    /// When a field expires: `None` without the field, `Some(None)` without an expiry.
    #[allow(clippy::option_option)] // HTTL distinguishes both kinds of `None`.
    pub fn expiry_ms(self, name: &[u8]) -> Option<Option<i64>> {
        self.hash.expiry_ms(name).filter(|expiry_ms| self.is_here(*expiry_ms))
    }

    /// Every field with its value; in the order of insertion while the hash is small.
    pub fn iter(self) -> impl Iterator<Item = (Text<'a>, Text<'a>)> {
        let here = move |(_, _, expiry_ms): &Timed<'_>| self.is_here(*expiry_ms);
        self.hash.iter_timed().filter(here).map(|(name, value, _)| (name, value))
    }

    /// Visits the fields at the cursor and returns the next cursor; see [`Hash::scan`].
    pub fn scan(self, cursor: u64, mut show: impl FnMut(&[u8], &[u8])) -> u64 {
        self.hash.scan(cursor, |(name, value, expiry_ms)| {
            if self.is_here(expiry_ms) {
                show(&name, &value);
            }
        })
    }

    /// A uniformly random field with its value. `random` must return a new number on each call.
    pub fn random(self, mut random: impl FnMut() -> u64) -> Option<(Text<'a>, Text<'a>)> {
        self.draw(1, &mut random)
            .or_else(|| self.iter().nth(random() as usize % self.present().max(1)))
    }

    /// Like [`HashView::random`], for one of `wanted` fields. Gives up if so many fields have
    /// expired that iterating is cheaper.
    pub fn draw(
        self,
        wanted: usize,
        mut random: impl FnMut() -> u64,
    ) -> Option<(Text<'a>, Text<'a>)> {
        let tries = DRAWS_MIN.max(self.len() / FIELDS_PER_DRAW / wanted.max(1));
        let mut drawn = (0..tries).map_while(|_| self.hash.random(&mut random));
        drawn.find(|(.., at_ms)| self.is_here(*at_ms)).map(|(name, value, _)| (name, value))
    }
}
