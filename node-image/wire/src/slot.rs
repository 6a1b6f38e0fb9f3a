//! Hash slots and slot sets.
//!
//! A key's slot is the CRC16 of its hash tag, or of the whole key, modulo 16384. A [`SlotSet`] is
//! the bitmap that packet headers carry (bit `s % 8` of byte `s / 8`), stored as 256 words.
//!
//! Invariant: the bitmap has exactly [`SLOTS`] bits, and every [`Slot`] made here is below that.

use std::collections::VecDeque;
use std::fmt;
use std::ops::Range;
use std::sync::{Arc, LazyLock, Mutex, PoisonError};

use crate::crc16::crc16;

/// How many slots a cluster has.
pub const SLOTS: u16 = 16384;

const WORDS: usize = SLOTS as usize / 64;
const INTERNED_MAX: usize = 128;

/// One hash slot, below [`SLOTS`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Slot(pub u16);

impl Slot {
    /// The slot of that number, when there is one.
    pub fn new(number: u64) -> Option<Self> {
        (number < u64::from(SLOTS)).then_some(Self(number as u16))
    }

    /// All slots, in order.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..SLOTS).map(Self)
    }
}

impl fmt::Display for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The slot of a key. If there is a non-empty hash tag between the first `{` and the next `}`, only
/// that is hashed, so keys with the same tag share a slot.
pub fn key_slot(key: &[u8]) -> Slot {
    Slot(crc16(hash_tag(key)) % SLOTS)
}

/// A key's prefix through the end of its hash tag. All keys with that prefix share its slot.
pub fn slot_prefix(key: &[u8]) -> Option<&[u8]> {
    let tag = tag_range(key)?;
    key.get(..=tag.end)
}

/// For each slot, the first alphanumeric string of one to three characters that hashes to it.
static TAGS: LazyLock<Vec<[u8; 3]>> = LazyLock::new(|| {
    const LETTERS: &[u8] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    // Shorter texts end with zero bytes.
    let mut tags = vec![[0; 3]; usize::from(SLOTS)];
    for len in 1..=3 {
        for mut number in 0..LETTERS.len().pow(len as u32) {
            let mut text = [0; 3];
            for letter in text[..len].iter_mut().rev() {
                *letter = LETTERS[number % LETTERS.len()];
                number /= LETTERS.len();
            }
            let tag = &mut tags[usize::from(crc16(&text[..len]) % SLOTS)];
            if *tag == [0; 3] {
                *tag = text;
            }
        }
    }
    tags
});

/// A short hash tag for a slot, for names that must route to its owner. The same as Valkey's.
pub fn tag_of_slot(slot: Slot) -> &'static str {
    let tag = TAGS.get(usize::from(slot.0)).and_then(|tag| std::str::from_utf8(tag).ok());
    tag.unwrap_or_default().trim_end_matches('\0')
}

fn hash_tag(key: &[u8]) -> &[u8] {
    tag_range(key).and_then(|tag| key.get(tag)).unwrap_or(key)
}

/// The range of a key's hash tag: after the first `{`, up to the next `}`, if that is not empty.
fn tag_range(key: &[u8]) -> Option<Range<usize>> {
    if !may_have_tag(key) {
        return None;
    }
    let start = key.iter().position(|byte| *byte == b'{')? + 1;
    let length = key.get(start..)?.iter().position(|byte| *byte == b'}')?;
    (length > 0).then_some(start..start + length)
}

/// A fast check for `{`, which most keys lack, eight bytes at a time. A byte can only match falsely
/// next to a real `{`, so the result is unaffected.
fn may_have_tag(key: &[u8]) -> bool {
    const ONES: u64 = 0x0101_0101_0101_0101;
    let (eights, rest) = key.as_chunks::<8>();
    let has = |eight: &[u8; 8]| {
        let differs = u64::from_ne_bytes(*eight) ^ (ONES * u64::from(b'{'));
        // A matching byte is zero, so the subtraction borrows and sets its highest bit.
        differs.wrapping_sub(ONES) & !differs & (ONES << 7) != 0
    };
    eights.iter().any(has) || rest.contains(&b'{')
}

/// A set of slots. It takes 2 KiB, which its clones share until one changes. New empty sets share
/// one bitmap too.
#[derive(Clone, PartialEq, Eq)]
pub struct SlotSet(Arc<[u64; WORDS]>);

impl Default for SlotSet {
    fn default() -> Self {
        Self::new()
    }
}

impl SlotSet {
    /// The empty set.
    pub fn new() -> Self {
        static EMPTY: LazyLock<SlotSet> = LazyLock::new(|| SlotSet(Arc::new([0; WORDS])));
        EMPTY.clone()
    }

    /// All slots.
    pub fn full() -> Self {
        Self(Arc::new([u64::MAX; WORDS]))
    }

    fn words_mut(&mut self) -> &mut [u64; WORDS] {
        Arc::make_mut(&mut self.0)
    }

    /// An equal set, which shares its bitmap with the last ones that were passed here. A catalog of
    /// the archive has the same few sets thousands of times.
    pub(crate) fn interned(self) -> Self {
        static RECENT: Mutex<VecDeque<SlotSet>> = Mutex::new(VecDeque::new());
        let mut recent = RECENT.lock().unwrap_or_else(PoisonError::into_inner);
        let index = recent.iter().position(|set| *set == self);
        let set = index.and_then(|index| recent.remove(index)).unwrap_or(self);
        recent.truncate(INTERNED_MAX - 1);
        recent.push_front(set.clone());
        set
    }

    /// Adds a slot; true when it was not in the set. A number past the last slot is not added.
    pub fn insert(&mut self, slot: Slot) -> bool {
        !self.contains(slot) && self.flip(slot)
    }

    /// Takes a slot out; true when it was in the set.
    pub fn remove(&mut self, slot: Slot) -> bool {
        self.contains(slot) && self.flip(slot)
    }

    /// False for a number past the last slot.
    fn flip(&mut self, slot: Slot) -> bool {
        let Some(word) = self.words_mut().get_mut(usize::from(slot.0) / 64) else { return false };
        *word ^= 1 << (slot.0 % 64);
        true
    }

    /// True when the slot is in the set.
    pub fn contains(&self, slot: Slot) -> bool {
        self.0.get(usize::from(slot.0) / 64).is_some_and(|word| word >> (slot.0 % 64) & 1 == 1)
    }

    /// How many slots the set has.
    pub fn len(&self) -> u16 {
        self.0.iter().map(|word| word.count_ones() as u16).sum()
    }

    /// True when no slot is in the set.
    pub fn is_empty(&self) -> bool {
        self.0.iter().all(|word| *word == 0)
    }

    /// The first slot of the set that is not before `from`.
    pub fn next_from(&self, from: Slot) -> Option<Slot> {
        self.next_where(from, true)
    }

    /// The first slot at or after `from` whose membership equals `is_in`.
    fn next_where(&self, from: Slot, is_in: bool) -> Option<Slot> {
        let flip = if is_in { 0 } else { u64::MAX };
        let first = usize::from(from.0) / 64;
        let mut mask = u64::MAX << (from.0 % 64);
        for (index, word) in self.0.iter().enumerate().skip(first) {
            let left = (word ^ flip) & mask;
            if left != 0 {
                return Some(Slot((index * 64) as u16 + left.trailing_zeros() as u16));
            }
            mask = u64::MAX;
        }
        None
    }

    /// The slots, in order.
    pub fn iter(&self) -> impl Iterator<Item = Slot> + '_ {
        self.0.iter().enumerate().flat_map(|(index, word)| {
            let mut left = *word;
            std::iter::from_fn(move || {
                if left == 0 {
                    return None;
                }
                let bit = left.trailing_zeros();
                left &= left - 1;
                Some(Slot((index * 64) as u16 + bit as u16))
            })
        })
    }

    /// The runs of neighbouring slots, both ends included, in order.
    pub fn ranges(&self) -> Vec<(u16, u16)> {
        let mut ranges = Vec::new();
        let mut from = Slot(0);
        while let Some(Slot(start)) = self.next_where(from, true) {
            from = self.next_where(Slot(start), false).unwrap_or(Slot(SLOTS));
            ranges.push((start, from.0 - 1));
        }
        ranges
    }

    /// The set of all slots in the ranges, both ends included; what lies past the last slot, and a
    /// range whose end is before its start, adds nothing.
    pub fn from_ranges(ranges: &[(u16, u16)]) -> Self {
        let mut set = Self::new();
        for (start, end) in ranges {
            let (start, end) = (usize::from(*start), usize::from(*end));
            let words = set.words_mut().iter_mut().enumerate();
            for (index, word) in words.take(end / 64 + 1).skip(start / 64) {
                let below = start.saturating_sub(index * 64);
                let above = (index * 64 + 63).saturating_sub(end);
                *word |= (u64::MAX << below) & (u64::MAX >> above);
            }
        }
        set
    }

    /// The slots in either set.
    pub fn union(&self, other: &Self) -> Self {
        self.combine(other, |a, b| a | b)
    }

    /// The slots in this set but not in the other.
    pub fn difference(&self, other: &Self) -> Self {
        self.combine(other, |a, b| a & !b)
    }

    /// The slots in both sets.
    pub fn intersection(&self, other: &Self) -> Self {
        self.combine(other, |a, b| a & b)
    }

    /// True when some slot is in both.
    pub fn intersects(&self, other: &Self) -> bool {
        self.0.iter().zip(other.0.iter()).any(|(a, b)| a & b != 0)
    }

    /// True when every slot of this set is in the other.
    pub fn is_subset(&self, other: &Self) -> bool {
        self.0.iter().zip(other.0.iter()).all(|(a, b)| a & !b == 0)
    }

    fn combine(&self, other: &Self, by: impl Fn(u64, u64) -> u64) -> Self {
        let mut result = self.clone();
        for (word, theirs) in result.words_mut().iter_mut().zip(other.0.iter()) {
            *word = by(*word, *theirs);
        }
        result
    }

    /// The bitmap as a packet header carries it: 2048 bytes, lowest bit first.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = vec![0; WORDS * 8];
        for (eight, word) in bytes.as_chunks_mut::<8>().0.iter_mut().zip(self.0.iter()) {
            *eight = word.to_le_bytes();
        }
        bytes
    }

    /// Reads the bitmap of a packet header; `None` when it is not 2048 bytes long.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        if bytes.len() != WORDS * 8 {
            return None;
        }
        let mut set = Self::new();
        for (word, chunk) in set.words_mut().iter_mut().zip(bytes.as_chunks().0) {
            *word = u64::from_le_bytes(*chunk);
        }
        Some(set)
    }
}

impl fmt::Debug for SlotSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.ranges()).finish()
    }
}

impl FromIterator<Slot> for SlotSet {
    fn from_iter<I: IntoIterator<Item = Slot>>(slots: I) -> Self {
        let mut set = Self::new();
        set.extend(slots);
        set
    }
}

impl Extend<Slot> for SlotSet {
    fn extend<I: IntoIterator<Item = Slot>>(&mut self, slots: I) {
        let words = self.words_mut();
        for Slot(number) in slots {
            if let Some(word) = words.get_mut(usize::from(number) / 64) {
                *word |= 1 << (number % 64);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn keys_map_as_the_specification_says() {
        assert_eq!(key_slot(b"foo"), Slot(12182));
        assert_eq!(key_slot(b"123456789"), Slot(0x31c3 % SLOTS));
        assert_eq!(key_slot(b"{user1000}.following"), key_slot(b"user1000"));
        assert_eq!(key_slot(b"foo{}{bar}").0, crc16(b"foo{}{bar}") % SLOTS);
        assert_eq!(key_slot(b"foo{{bar}}zap").0, crc16(b"{bar") % SLOTS);
        assert_eq!(key_slot(b"foo{bar").0, crc16(b"foo{bar") % SLOTS);
        for index in 0..20 {
            let key = format!("{}{{tag}}{}", "k".repeat(index), "z|".repeat(20 - index));
            assert_eq!(key_slot(key.as_bytes()), key_slot(b"tag"), "{key}");
        }
    }

    #[test]
    fn every_slot_has_a_short_tag() {
        assert_eq!((tag_of_slot(Slot(0)), tag_of_slot(Slot(15495))), ("06S", "a"));
        for slot in Slot::all() {
            assert_eq!(key_slot(format!("x{{{}}}y", tag_of_slot(slot)).as_bytes()), slot);
        }
    }

    #[test]
    fn a_slot_past_the_last_never_enters_a_set() {
        let mut set = SlotSet::new();
        assert!(!set.insert(Slot(SLOTS)));
        assert!(!set.contains(Slot(u16::MAX)));
        assert_eq!(SlotSet::from_ranges(&[(16380, u16::MAX), (9, 3)]).ranges(), [(16380, 16383)]);
        assert_eq!(SlotSet::full().len(), SLOTS);
    }

    /// An archive's catalog has several sets for each migration, and is cloned for each upload.
    #[test]
    fn clones_and_empty_sets_share_their_bitmap_until_they_change() {
        let address = |set: &SlotSet| set.0.as_ptr();
        assert_eq!(address(&SlotSet::new()), address(&SlotSet::from_ranges(&[])));
        let original = SlotSet::from_ranges(&[(3, 9)]);
        let mut clone = original.clone();
        assert!(!clone.insert(Slot(3)) && !clone.remove(Slot(10)));
        assert_eq!(address(&clone), address(&original));

        assert!(clone.insert(Slot(10)) && clone.remove(Slot(3)));
        assert_eq!((clone.ranges(), original.ranges()), (vec![(4, 10)], vec![(3, 9)]));
        assert!(SlotSet::new().insert(Slot(0)) && SlotSet::new().is_empty());
    }

    #[test]
    fn equal_sets_that_are_decoded_share_their_bitmap() {
        let decode = |json| {
            let mut from = serde_json::Deserializer::from_str(json);
            crate::log_mark::as_ranges::deserialize(&mut from).unwrap()
        };
        let [first, other, again] = ["[[7,77]]", "[[7,78]]", "[[7,77]]"].map(decode);
        assert_eq!((first.0.as_ptr(), other.len()), (again.0.as_ptr(), 72));
    }

    proptest! {
        #[test]
        fn a_set_survives_ranges_and_bytes(slots in prop::collection::btree_set(0..SLOTS, 0..200)) {
            let set: SlotSet = slots.iter().copied().map(Slot).collect();
            prop_assert_eq!(usize::from(set.len()), slots.len());
            prop_assert!(set.iter().map(|slot| slot.0).eq(slots.iter().copied()));
            prop_assert_eq!(&SlotSet::from_ranges(&set.ranges()), &set);
            prop_assert_eq!(SlotSet::from_bytes(&set.to_bytes()), Some(set.clone()));
            let others = set.union(&SlotSet::full()).difference(&set);
            prop_assert!(others.intersection(&set).is_empty());
        }

        #[test]
        fn the_next_slot_is_the_first_that_is_not_before(
            slots in prop::collection::btree_set(0..SLOTS, 0..50),
            from in 0..SLOTS,
        ) {
            let set: SlotSet = slots.iter().copied().map(Slot).collect();
            let next = slots.range(from..).next().copied().map(Slot);
            prop_assert_eq!(set.next_from(Slot(from)), next);
        }
    }
}
