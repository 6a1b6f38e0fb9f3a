//! A view of a hash at a given time, which hides expired fields.
//!
//! HLEN is the exception, as in Valkey: it counts expired fields that have not been removed yet.

use super::{Hash, Timed};
use crate::string::Text;

/// Draws of a field by chance before all that are there are looked at.
const DRAWS_MAX: usize = 64;

/// See the head of this file.
#[derive(Clone, Copy, Debug)]
pub struct HashView<'a> {
    hash: &'a Hash,
    /// Fields with an earlier deadline are over.
    now_ms: i64,
}

impl<'a> HashView<'a> {
    pub(super) fn new(hash: &'a Hash, now_ms: i64) -> Self {
        Self { hash, now_ms }
    }

    fn is_here(self, expiry_ms: Option<i64>) -> bool {
        expiry_ms.is_none_or(|expiry_ms| expiry_ms >= self.now_ms)
    }

    /// How many fields it has, those included whose time is over.
    pub fn len(self) -> usize {
        self.hash.len()
    }

    /// Whether it has none, not even one whose time is over.
    pub fn is_empty(self) -> bool {
        self.hash.is_empty()
    }

    /// Whether a field is found by walking over those before it.
    pub fn is_small(self) -> bool {
        self.hash.is_small()
    }

    /// How many fields are there.
    pub fn present(self) -> usize {
        if self.hash.earliest_ms() >= self.now_ms { self.hash.len() } else { self.iter().count() }
    }

    /// How many of its fields have an expiry.
    pub fn expiring(self) -> usize {
        self.hash.expiring()
    }

    /// The value of a field.
    pub fn get(self, name: &[u8]) -> Option<Text<'a>> {
        if self.hash.is_expired(name, self.now_ms) { None } else { self.hash.get(name) }
    }

    /// When a field expires: `None` without the field, `Some(None)` without an expiry.
    #[allow(clippy::option_option)] // Both layers are answers of HTTL.
    pub fn expiry_ms(self, name: &[u8]) -> Option<Option<i64>> {
        self.hash.expiry_ms(name).filter(|expiry_ms| self.is_here(*expiry_ms))
    }

    /// Every field with its value; in the order of insertion while the hash is small.
    pub fn iter(self) -> impl Iterator<Item = (Text<'a>, Text<'a>)> {
        let here = move |(_, _, expiry_ms): &Timed<'_>| self.is_here(*expiry_ms);
        self.hash.iter_timed().filter(here).map(|(name, value, _)| (name, value))
    }

    /// Shows the fields at the cursor and tells the next cursor; see [`Hash::scan`].
    pub fn scan(self, cursor: u64, mut show: impl FnMut(&[u8], &[u8])) -> u64 {
        self.hash.scan(cursor, |(name, value, expiry_ms)| {
            if self.is_here(expiry_ms) {
                show(&name, &value);
            }
        })
    }

    /// A field chosen evenly, with its value; `random` gives a fresh number with each call.
    pub fn random(self, mut random: impl FnMut() -> u64) -> Option<(Text<'a>, Text<'a>)> {
        for _ in 0..DRAWS_MAX {
            let (name, value, expiry_ms) = self.hash.random(&mut random)?;
            if self.is_here(expiry_ms) {
                return Some((name, value));
            }
        }
        let present = self.present();
        let place = random() % present.max(1) as u64;
        self.iter().nth(place as usize)
    }
}
