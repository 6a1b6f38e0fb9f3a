//! The hash type.
//!
//! A small hash is a block of alternating fields and values in insertion order, searched linearly.
//! With its first deadline it becomes a block that has room for deadlines. It becomes a table,
//! permanently, when it has too many fields or a field that is too long, but a tiny one is only
//! marked as a table (`packed.rs`). OBJECT ENCODING reports `listpack` for an unmarked block
//! without deadlines and, as Valkey 9 does, `hashtable` for everything else.
//!
//! An expired field remains until the store removes it. [`HashView`] shows the hash at a given
//! time, without such fields. HLEN still counts them, as in Redis and Valkey.

use crate::{
    heap,
    limits::{HashSeed, Limits},
    packed::{MARKED_LEN_MAX, Packed},
    packed_element::{EncodedElement, PackedElement},
    string::Text,
    table::{Item, NEVER, Table},
    value::Encoding,
};

mod field;
mod timed_block;
mod view;

use field::Field;
use timed_block::TimedBlock;
pub use view::HashView;

fn expiry_of(field: &Field) -> Option<i64> {
    Some(field.deadline_ms()).filter(|deadline_ms| *deadline_ms != NEVER)
}

/// A field, its value, and when it expires in milliseconds of Unix time.
pub(crate) type Timed<'a> = (Text<'a>, Text<'a>, Option<i64>);

#[derive(Clone, Debug)]
struct Large {
    fields: Table<Field>,
    seed: HashSeed,
}

/// Two forms share a variant, because a third variant would add a word to every hash.
#[derive(Clone, Debug)]
enum Stored {
    Small(Packed),
    Boxed(Box<Boxed>),
}

#[derive(Clone, Debug)]
enum Boxed {
    Timed(TimedBlock),
    Large(Large),
}

/// A shared or mutable borrow of what is stored.
enum Form<S, T, L> {
    Small(S),
    Timed(T),
    Large(L),
}

impl Stored {
    fn get(&self) -> Form<&Packed, &TimedBlock, &Large> {
        match self {
            Self::Small(packed) => Form::Small(packed),
            Self::Boxed(boxed) => match &**boxed {
                Boxed::Timed(block) => Form::Timed(block),
                Boxed::Large(large) => Form::Large(large),
            },
        }
    }

    fn get_mut(&mut self) -> Form<&mut Packed, &mut TimedBlock, &mut Large> {
        match self {
            Self::Small(packed) => Form::Small(packed),
            Self::Boxed(boxed) => match &mut **boxed {
                Boxed::Timed(block) => Form::Timed(block),
                Boxed::Large(large) => Form::Large(large),
            },
        }
    }
}

/// A hash.
#[derive(Clone, Debug)]
pub struct Hash {
    form: Stored,
}

impl Default for Hash {
    fn default() -> Self {
        Self { form: Stored::Small(Packed::default()) }
    }
}

/// The fields of a block with their values.
fn pairs(packed: &Packed) -> impl Iterator<Item = (PackedElement<'_>, PackedElement<'_>)> {
    let mut elements = packed.iter().map(|(_, element)| element);
    std::iter::from_fn(move || Some((elements.next()?, elements.next()?)))
}

fn shown<'a>((name, value): (PackedElement<'a>, PackedElement<'a>)) -> Timed<'a> {
    (name.text(), value.text(), None)
}

fn shown_field(field: &Field) -> Timed<'_> {
    (Text::Bytes(field.name()), field.value(), expiry_of(field))
}

impl Large {
    fn find(&self, name: &[u8]) -> Option<&Field> {
        self.fields.find(self.seed.hash(name), name)
    }
}

impl Hash {
    /// The empty hash.
    pub fn new() -> Self {
        Self::default()
    }

    /// How many fields it has.
    pub fn len(&self) -> usize {
        match self.form.get() {
            Form::Small(packed) => packed.count() / 2,
            Form::Timed(block) => block.len(),
            Form::Large(large) => large.fields.len(),
        }
    }

    /// Whether it has none.
    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The encoding that OBJECT ENCODING reports.
    pub(crate) fn encoding(&self) -> Encoding {
        match self.form.get() {
            Form::Small(packed) if !packed.is_marked() => Encoding::Listpack,
            _ => Encoding::Hashtable,
        }
    }

    /// Whether the hash is a single block without room for deadlines.
    pub(crate) fn is_small(&self) -> bool {
        matches!(self.form.get(), Form::Small(_))
    }

    /// A hash in the `listpack` encoding as a listpack, for RDB files.
    pub(crate) fn to_listpack(&self) -> Option<Vec<u8>> {
        match self.form.get() {
            Form::Small(packed) if !packed.is_marked() => Some(packed.to_listpack()),
            _ => None,
        }
    }

    /// The stored bytes of a small hash.
    pub(crate) fn block(&self) -> Option<&[u8]> {
        match self.form.get() {
            Form::Small(packed) => Some(packed.as_bytes()),
            Form::Timed(block) => Some(block.packed().as_bytes()),
            Form::Large(_) => None,
        }
    }

    /// The inverse of [`Hash::block`], where [`Hash::is_small`] holds.
    pub(crate) fn from_block(block: &[u8]) -> Self {
        Self { form: Stored::Small(Packed::from_block(block)) }
    }

    /// The heap size in bytes.
    pub fn heap_bytes(&self) -> usize {
        let fields = match self.form.get() {
            Form::Small(packed) => packed.heap_bytes(),
            Form::Timed(block) => heap::boxed::<Boxed>() + block.packed().heap_bytes(),
            Form::Large(large) => heap::boxed::<Boxed>() + large.fields.heap_bytes(),
        };
        fields + heap::boxed::<Self>()
    }

    /// A view of the hash at a given time, which hides expired fields.
    pub fn view(&self, now_ms: i64) -> HashView<'_> {
        HashView::new(self, now_ms)
    }

    /// The value of a field, even if it has expired.
    pub fn get(&self, name: &[u8]) -> Option<Text<'_>> {
        match self.form.get() {
            Form::Small(packed) => {
                let offset = packed.behind(packed.find(name, 2)?, 1)?;
                packed.element(offset).map(PackedElement::text)
            }
            Form::Timed(block) => block.find(name).map(|(_, value, _)| value),
            Form::Large(large) => large.find(name).map(Field::value),
        }
    }

    /// The value of a field with its expiry, in one search.
    fn get_timed(&self, name: &[u8]) -> Option<(Text<'_>, Option<i64>)> {
        match self.form.get() {
            Form::Small(_) => self.get(name).map(|value| (value, None)),
            Form::Timed(block) => block.find(name).map(|(_, value, at_ms)| (value, at_ms)),
            Form::Large(large) => large.find(name).map(|field| (field.value(), expiry_of(field))),
        }
    }

    /// How many fields have a deadline.
    pub fn expiring(&self) -> usize {
        match self.form.get() {
            Form::Small(_) => 0,
            Form::Timed(block) => block.expiring(),
            Form::Large(large) => large.fields.timed(),
        }
    }

    /// A lower bound of the deadlines of all fields; `i64::MAX` without any.
    pub(crate) fn earliest_ms(&self) -> i64 {
        match self.form.get() {
            Form::Small(_) => NEVER,
            Form::Timed(block) => block.earliest_ms(),
            Form::Large(large) => large.fields.earliest_ms(),
        }
    }

    /// When a field expires, in milliseconds of Unix time: `None` without the field, `Some(None)`
    /// without an expiry.
    #[allow(clippy::option_option)] // HTTL distinguishes both kinds of `None`.
    pub fn expiry_ms(&self, name: &[u8]) -> Option<Option<i64>> {
        self.get_timed(name).map(|(_, expiry_ms)| expiry_ms)
    }

    /// Whether a field has expired.
    pub fn is_expired(&self, name: &[u8], now_ms: i64) -> bool {
        self.expiring() > 0
            && self.expiry_ms(name).flatten().is_some_and(|expiry_ms| now_ms > expiry_ms)
    }

    /// Sets or clears the expiry of a field; false when there is no such field.
    pub fn set_expiry(&mut self, name: &[u8], expiry_ms: Option<i64>, limits: &Limits) -> bool {
        if expiry_ms.is_none() && self.expiring() == 0 {
            return self.get(name).is_some();
        }
        if self.len() > limits.hash_max_listpack_entries {
            self.make_large(limits);
        } else if self.is_small() {
            self.form = Stored::Boxed(Box::new(Boxed::Timed(TimedBlock::of(self.iter()))));
        }
        if let Form::Timed(block) = self.form.get_mut() {
            return block.set_expiry(name, expiry_ms);
        }
        let Form::Large(large) = self.form.get_mut() else { return false };
        let Large { fields, seed } = large;
        let hash = seed.hash(name);
        let Some(field) = fields.find_mut(hash, name) else { return false };
        let (had_ms, has_ms) = (field.deadline_ms(), expiry_ms.unwrap_or(NEVER));
        let before = field.heap_bytes();
        field.before_drop();
        *field = Field::new(hash, name, field.value(), has_ms);
        let after = field.heap_bytes();
        fields.resized_item(before, after);
        fields.moved_deadline(hash, had_ms, has_ms);
        true
    }

    /// Removes expired fields and returns their names: at least one if any has expired, and at most
    /// about `wanted`.
    pub(crate) fn take_due(&mut self, now_ms: i64, wanted: usize) -> Vec<Box<[u8]>> {
        let mut due: Vec<Box<[u8]>> = Vec::new();
        match self.form.get_mut() {
            Form::Small(_) => {}
            Form::Timed(block) => due = block.due(now_ms, wanted),
            Form::Large(large) => {
                large.fields.due(now_ms, wanted, |field| due.push(field.name().into()));
            }
        }
        for name in &due {
            self.remove(name);
        }
        due
    }

    /// Sets a field and clears its expiry. Returns true if the field is new.
    pub fn set(&mut self, name: &[u8], value: &[u8], limits: &Limits) -> bool {
        self.put(name, value, limits, false)
    }

    /// Sets a field and keeps its expiry. Returns true if the field is new.
    pub fn set_keeping_expiry(&mut self, name: &[u8], value: &[u8], limits: &Limits) -> bool {
        self.put(name, value, limits, true)
    }

    fn put(&mut self, name: &[u8], value: &[u8], limits: &Limits, keep: bool) -> bool {
        let is_long = name.len().max(value.len()) > limits.hash_max_listpack_value;
        let more = name.len() + value.len();
        let (fits, is_marked) = match self.form.get() {
            Form::Small(packed) if is_long || packed.is_marked() => {
                (packed.has_room_if_marked(more), true)
            }
            Form::Small(packed) => (packed.has_room(more), false),
            Form::Timed(block) => (!is_long && block.packed().has_room(more), false),
            Form::Large(_) => (true, false),
        };
        if !fits {
            self.make_large(limits);
        }
        let new = match self.form.get_mut() {
            Form::Small(packed) => {
                let (name, value) = (EncodedElement::of(name), EncodedElement::of(value));
                let found =
                    packed.find_element(&name, 2).and_then(|offset| packed.behind(offset, 1));
                match found {
                    Some(offset) => packed.replace(offset, value),
                    None => packed.insert(packed.end(), [name, value]),
                }
                if is_marked {
                    packed.mark();
                }
                found.is_none()
            }
            Form::Timed(block) => block.put(name, value, keep),
            Form::Large(large) => {
                let Large { fields, seed } = large;
                let hash = seed.hash(name);
                match fields.find_mut(hash, name) {
                    Some(field) => {
                        let before = field.heap_bytes();
                        let had_ms = field.deadline_ms();
                        let has_ms = if keep { had_ms } else { NEVER };
                        field.before_drop();
                        *field = Field::new(hash, name, Text::Bytes(value), has_ms);
                        let after = field.heap_bytes();
                        fields.resized_item(before, after);
                        fields.moved_deadline(hash, had_ms, has_ms);
                        false
                    }
                    None => {
                        fields.insert(
                            hash,
                            Field::new(hash, name, Text::Bytes(value), NEVER),
                            seed,
                        );
                        true
                    }
                }
            }
        };
        let len = self.len();
        if len > limits.hash_max_listpack_entries || (is_marked && len > MARKED_LEN_MAX) {
            self.make_large(limits);
        }
        new
    }

    fn make_large(&mut self, limits: &Limits) {
        if matches!(self.form.get(), Form::Large(_)) {
            return;
        }
        let seed = limits.seed;
        let mut fields = Table::default();
        for (name, value, expiry_ms) in self.iter_timed() {
            let hash = seed.hash(&name);
            fields.insert(hash, Field::new(hash, &name, value, expiry_ms.unwrap_or(NEVER)), &seed);
        }
        self.form = Stored::Boxed(Box::new(Boxed::Large(Large { fields, seed })));
    }

    /// Removes a field; false when there was none.
    pub fn remove(&mut self, name: &[u8]) -> bool {
        match self.form.get_mut() {
            Form::Small(packed) => {
                let offset = packed.find(name, 2);
                offset.inspect(|offset| packed.remove(*offset, 2)).is_some()
            }
            Form::Timed(block) => block.remove(name),
            Form::Large(large) => {
                let Large { fields, seed } = large;
                fields.remove(seed.hash(name), name).is_some()
            }
        }
    }

    /// Every field with its value, including expired fields. A small hash yields them in insertion
    /// order.
    pub fn iter(&self) -> impl Iterator<Item = (Text<'_>, Text<'_>)> {
        self.iter_timed().map(|(name, value, _)| (name, value))
    }

    /// Like `iter`, with each field's expiry.
    pub fn iter_timed(&self) -> impl Iterator<Item = Timed<'_>> {
        let (mut small, mut timed, mut large) = match self.form.get() {
            Form::Small(packed) => (Some(pairs(packed)), None, None),
            Form::Timed(block) => (None, Some(block.iter()), None),
            Form::Large(large) => (None, None, Some(large.fields.iter())),
        };
        std::iter::from_fn(move || match (&mut small, &mut large) {
            (Some(small), _) => small.next().map(shown),
            (_, Some(large)) => large.next().map(shown_field),
            _ => timed.as_mut()?.next(),
        })
    }

    /// Visits the fields at the cursor with their expiry, including expired ones, and returns the
    /// next cursor, or 0 at the end. A small hash is visited in one call. Every field that exists
    /// throughout the scan is visited at least once.
    pub(crate) fn scan(&self, cursor: u64, mut show: impl FnMut(Timed<'_>)) -> u64 {
        match self.form.get() {
            Form::Small(_) | Form::Timed(_) => {
                self.iter_timed().for_each(show);
                0
            }
            Form::Large(large) => {
                u64::from(large.fields.scan(cursor as u32, |field| show(shown_field(field))))
            }
        }
    }

    /// Frees part of a large hash, or all of a small one. Returns the number of fields freed.
    pub(crate) fn crumble(&mut self) -> usize {
        match self.form.get_mut() {
            Form::Small(packed) => std::mem::take(packed).count() / 2,
            Form::Timed(_) => std::mem::take(self).len(),
            Form::Large(large) => loop {
                // A segment may be empty, which must not look like the end.
                match large.fields.crumble() {
                    None => break 0,
                    Some(0) => {}
                    Some(freed) => break freed,
                }
            },
        }
    }

    /// A uniformly random field with its value and expiry. `random` must return a new number on
    /// each call.
    pub(crate) fn random(&self, mut random: impl FnMut() -> u64) -> Option<Timed<'_>> {
        match self.form.get() {
            Form::Small(packed) => {
                let offset = random() as usize % (packed.count() / 2).max(1);
                pairs(packed).nth(offset).map(shown)
            }
            Form::Timed(block) => block.nth(random() as usize % block.len().max(1)),
            Form::Large(large) => large.fields.random(random).map(shown_field),
        }
    }
}

/// Hashes are equal when they have the same fields with the same values and expiries.
impl PartialEq for Hash {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len()
            && self.iter_timed().all(|(name, value, expiry_ms)| {
                other.get(&name) == Some(value) && other.expiry_ms(&name) == Some(expiry_ms)
            })
    }
}

#[cfg(test)]
mod tests;
