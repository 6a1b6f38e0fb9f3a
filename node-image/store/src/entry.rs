//! An entry: a key, its value, its expiry and its access data in one allocation.
//!
//! ```text
//!   | header 8 | deadline 8 | key length 8 | number 8 or value | key ...... | text ...... |
//!                 if it       above 255      `int`   other      always      short strings
//!                 expires     bytes          strings values
//! ```
//!
//! ```text
//!   header, from the low bits:
//!   access 24 | text length 8 | key length 8 | form 2 | expires 1 | long key 1 | snapshot 20
//! ```
//!
//! A string of up to 128 bytes is stored inline, so a 16-byte key with a 16-byte value takes 40
//! bytes, or 48 with a deadline. So is a tiny collection (`entry/inline.rs`). Any other value is
//! a [`Value`] in the entry plus its heap data. A text length of 255 means that a collection's text
//! has at least as many bytes, and states its own length.
//!
//! An [`Entry`] is a pointer. Its upper 16 bits, which user-space addresses do not use, hold a tag
//! from the key's hash. A table compares tags before it follows a pointer.
//!
//! `snapshot` numbers the snapshot during which the entry was last written (`snapshot.rs`). The
//! header is atomic only so that a read can record the access through a shared reference. No other
//! thread touches it.

#![allow(unsafe_code)]

use std::alloc::{Layout, alloc, dealloc, handle_alloc_error};
use std::borrow::Cow;
use std::ptr::NonNull;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::string::{StringValue, TextForm};
use crate::table::NEVER;
use crate::value::Value;

mod deadline;
mod inline;
mod new_value;
mod overwrite;

use inline::Inline;
pub(crate) use new_value::NewValue;

pub(crate) use crate::heap::block as allocated;

/// The longest string that is stored inline in its entry.
pub(crate) const INLINE_BYTES_MAX: usize = 128;

/// The width of a snapshot number. See `snapshot.rs` for how the numbers are compared.
pub(crate) const SNAPSHOT_BITS: u32 = 20;

const ACCESS_MASK: u64 = (1 << 24) - 1;
const TEXT_LEN_AT: u32 = 24;
const KEY_LEN_AT: u32 = 32;
const FORM_AT: u32 = 40;
const EXPIRES: u64 = 1 << 42;
const LONG_KEY: u64 = 1 << 43;
const SNAPSHOT_AT: u32 = 44;

const FORM_INT: u64 = 0;
const FORM_EMBSTR: u64 = 1;
const FORM_RAW: u64 = 2;
const FORM_VALUE: u64 = 3;
/// Stored as [`FORM_VALUE`] with a text length above 0.
const FORM_INLINE: u64 = 7;

/// The text length in the header of an entry whose text states its own length.
const LONG_TEXT: usize = 0xFF;
const _: () = assert!(INLINE_BYTES_MAX < LONG_TEXT);

const WORD: usize = 8;
pub(crate) const TAG_AT: u32 = 48;
pub(crate) const ADDRESS_MASK: usize = (1 << TAG_AT) - 1;

/// What an entry holds, for reading.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Content<'a> {
    /// A string that is a number.
    Int(i64),
    /// A string stored inline.
    Text(&'a [u8], TextForm),
    /// A collection stored inline.
    Inline(Inline<'a>),
    /// Anything else.
    Value(&'a Value),
}

/// The offsets of an entry's parts, derived from its header and the lengths of its key and text.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Parts {
    fixed: usize,
    key: usize,
    text: usize,
    end: usize,
}

impl Parts {
    fn new(header: u64, key_len: usize, text_len: usize) -> Self {
        let form = form_of(header);
        let mut fixed = WORD;
        fixed += if header & EXPIRES != 0 { WORD } else { 0 };
        fixed += if header & LONG_KEY != 0 { WORD } else { 0 };
        let key = fixed
            + match form {
                FORM_INT => WORD,
                FORM_VALUE => size_of::<Value>(),
                _ => 0,
            };
        let text = key + key_len;
        Self { fixed, key, text, end: text + text_len }
    }

    fn layout(self) -> Layout {
        const { assert!(align_of::<Value>() <= WORD) };
        match Layout::from_size_align(self.end, WORD) {
            Ok(layout) => layout,
            // A key and a short string cannot overflow the address space.
            Err(_) => unreachable!("an entry of {} bytes", self.end),
        }
    }
}

fn form_of(header: u64) -> u64 {
    match header >> FORM_AT & 3 {
        FORM_VALUE if text_len_of(header) > 0 => FORM_INLINE,
        form => form,
    }
}

fn text_len_of(header: u64) -> usize {
    (header >> TEXT_LEN_AT & 0xFF) as usize
}

/// An owned entry. See the module documentation.
#[derive(Debug)]
pub(crate) struct Entry(NonNull<u8>);

// SAFETY: an entry is the sole owner of its allocation, which holds only bytes and a `Value`, which
// is `Send`.
unsafe impl Send for Entry where Value: Send {}
// SAFETY: through a shared reference only the header changes, and that is an atomic.
unsafe impl Sync for Entry where Value: Sync {}

impl Entry {
    /// Allocates a new entry.
    pub(crate) fn new(key: &[u8], fresh: NewValue<'_>, deadline_ms: i64, hash: u32) -> Self {
        let text_len = fresh.text_len();
        let mut header = (fresh.form() & 3) << FORM_AT;
        header |= (text_len.min(LONG_TEXT) as u64) << TEXT_LEN_AT;
        match u8::try_from(key.len()) {
            Ok(len) => header |= u64::from(len) << KEY_LEN_AT,
            Err(_) => header |= LONG_KEY,
        }
        header |= if deadline_ms == NEVER { 0 } else { EXPIRES };
        let parts = Parts::new(header, key.len(), text_len);
        let layout = parts.layout();
        // SAFETY: the layout's size is not zero, because it includes the header.
        let Some(memory) = NonNull::new(unsafe { alloc(layout) }) else {
            handle_alloc_error(layout)
        };
        if memory.addr().get() > ADDRESS_MASK {
            // No OS returns such addresses by default. They would leave no room for the tag.
            handle_alloc_error(layout);
        }
        // SAFETY: `memory` has `parts.end` bytes, is aligned to words, and each part lies in it by
        // the computation of `Parts`; nothing is read before it is written.
        unsafe {
            memory.cast::<u64>().write(header);
            if deadline_ms != NEVER {
                memory.add(WORD).cast::<i64>().write(deadline_ms);
            }
            if header & LONG_KEY != 0 {
                memory.add(parts.fixed - WORD).cast::<usize>().write(key.len());
            }
            memory.add(parts.key).copy_from_nonoverlapping(bytes_of(key), key.len());
            write_fresh(memory, parts, fresh);
        }
        let tag = (hash >> 16) as usize;
        Self(memory.map_addr(|address| address | tag << TAG_AT))
    }

    fn memory(&self) -> NonNull<u8> {
        // An allocation is never at address 0, so the pointer without its tag is not 0 and the
        // fallback is never taken.
        let address = self.0.addr().get() & ADDRESS_MASK;
        std::num::NonZeroUsize::new(address).map_or(self.0, |address| self.0.with_addr(address))
    }

    /// The address of the allocation, without the tag.
    pub(crate) fn address(&self) -> *const u8 {
        self.memory().as_ptr()
    }

    fn header_cell(&self) -> &AtomicU64 {
        // SAFETY: an entry begins with its header, which is aligned, lives as long as the entry
        // and is only ever reached through this function once the entry is made.
        unsafe { AtomicU64::from_ptr(self.memory().cast::<u64>().as_ptr()) }
    }

    fn header(&self) -> u64 {
        self.header_cell().load(Relaxed)
    }

    fn key_len(&self, header: u64) -> usize {
        if header & LONG_KEY == 0 {
            return (header >> KEY_LEN_AT & 0xFF) as usize;
        }
        let at = if header & EXPIRES == 0 { WORD } else { 2 * WORD };
        // SAFETY: the header says that the word at this offset is the key's length.
        unsafe { self.memory().add(at).cast::<usize>().read() }
    }

    fn parts(&self, header: u64) -> Parts {
        let mut parts = Parts::new(header, self.key_len(header), text_len_of(header));
        if text_len_of(header) == LONG_TEXT {
            parts.end = parts.text + Inline::stated_len(self.bytes_at(parts.text, parts.end));
        }
        parts
    }

    fn bytes_at(&self, from: usize, to: usize) -> &[u8] {
        // SAFETY: callers pass a range within the key or the text, which were written when the
        // entry was made and change only through `&mut self`.
        unsafe { std::slice::from_raw_parts(self.memory().add(from).as_ptr(), to - from) }
    }

    /// The tag of a hash, to be compared with [`Entry::tag`].
    pub(crate) fn tag_of(hash: u32) -> usize {
        (hash >> 16) as usize
    }

    /// The upper half of the key's hash.
    pub(crate) fn tag(&self) -> usize {
        self.0.addr().get() >> TAG_AT
    }

    /// Its key.
    pub(crate) fn key(&self) -> &[u8] {
        let parts = self.parts(self.header());
        self.bytes_at(parts.key, parts.text)
    }

    /// What it holds.
    pub(crate) fn content(&self) -> Content<'_> {
        let header = self.header();
        let parts = self.parts(header);
        match form_of(header) {
            // SAFETY: the form says that an integer is stored there.
            FORM_INT => {
                Content::Int(unsafe { self.memory().add(parts.fixed).cast::<i64>().read() })
            }
            FORM_EMBSTR => Content::Text(self.bytes_at(parts.text, parts.end), TextForm::Embstr),
            FORM_RAW => Content::Text(self.bytes_at(parts.text, parts.end), TextForm::Raw),
            FORM_INLINE => Content::Inline(Inline::read(self.bytes_at(parts.text, parts.end))),
            // SAFETY: the form says that a word-aligned value is stored there; it changes only
            // through `&mut self`.
            _ => Content::Value(unsafe { self.memory().add(parts.fixed).cast::<Value>().as_ref() }),
        }
    }

    /// The content as a `Value`. Inline content is copied.
    pub(crate) fn value(&self) -> Cow<'_, Value> {
        match self.content() {
            Content::Int(number) => Cow::Owned(StringValue::Int(number).into()),
            Content::Text(text, TextForm::Embstr) => {
                Cow::Owned(StringValue::Embstr(text.into()).into())
            }
            Content::Text(text, TextForm::Raw) => {
                Cow::Owned(StringValue::raw(text.to_vec()).into())
            }
            Content::Inline(inline) => Cow::Owned(inline.to_value()),
            Content::Value(value) => Cow::Borrowed(value),
        }
    }

    /// The stored `Value`, or the entry itself if its content is inline.
    pub(crate) fn value_mut(&mut self) -> Result<&mut Value, &mut Self> {
        let header = self.header();
        if form_of(header) != FORM_VALUE {
            return Err(self);
        }
        let offset = self.parts(header).fixed;
        // SAFETY: the form says that a value is stored there; `&mut self` makes access exclusive.
        Ok(unsafe { self.memory().add(offset).cast::<Value>().as_mut() })
    }

    /// The expiry time, or [`NEVER`] if the key has none.
    pub(crate) fn deadline_ms(&self) -> i64 {
        if self.header() & EXPIRES == 0 {
            return NEVER;
        }
        // SAFETY: the header says that the word after it is the deadline.
        unsafe { self.memory().add(WORD).cast::<i64>().read() }
    }

    /// The expiry time, if the key has one.
    pub(crate) fn expiry_ms(&self) -> Option<i64> {
        Some(self.deadline_ms()).filter(|deadline_ms| *deadline_ms != NEVER)
    }

    /// A key lives through the millisecond of its deadline, as in Redis.
    pub(crate) fn is_expired(&self, now_ms: i64) -> bool {
        now_ms > self.deadline_ms()
    }

    /// Changes the deadline. Adding or removing a deadline reallocates the entry.
    pub(crate) fn set_deadline_ms(&mut self, deadline_ms: i64) {
        if self.deadline_ms() == deadline_ms {
            return;
        }
        if self.header() & EXPIRES != 0 && deadline_ms != NEVER {
            // SAFETY: the header says that the word after it is the deadline.
            unsafe { self.memory().add(WORD).cast::<i64>().write(deadline_ms) };
            return;
        }
        let mut value = self.take_value();
        self.rebuild(NewValue::of(&mut value), deadline_ms);
    }

    /// Replaces the content. Returns the old value, unless it was inline or overwritten in place.
    pub(crate) fn replace(&mut self, fresh: NewValue<'_>) -> Option<Value> {
        if matches!(fresh, NewValue::Long(text) if self.overwrite(text)) {
            return None;
        }
        let header = self.header();
        let parts = self.parts(header);
        let old = self.take_stored();
        let same_room = fresh.text_len() == parts.end - parts.text
            && (fresh.form() == form_of(header)
                || (is_text(fresh.form()) && is_text(form_of(header))));
        if same_room {
            let changed = header & !(3 << FORM_AT) | (fresh.form() & 3) << FORM_AT;
            self.header_cell().store(changed, Relaxed);
            // SAFETY: `parts` matches the new form and length, and the old value has been moved
            // out.
            unsafe { write_fresh(self.memory(), parts, fresh) };
        } else {
            let deadline_ms = self.deadline_ms();
            self.rebuild(fresh, deadline_ms);
        }
        old
    }

    /// Takes the content: a stored `Value` is replaced by the integer 0, and inline content is
    /// copied. Afterwards the entry should only be rebuilt or dropped.
    fn take_value(&mut self) -> Value {
        match self.take_stored() {
            Some(value) => value,
            None => self.value().into_owned(),
        }
    }

    /// Moves the stored `Value` out, if any. A placeholder replaces it, to avoid a double drop.
    fn take_stored(&mut self) -> Option<Value> {
        let value = self.value_mut().ok()?;
        Some(std::mem::replace(value, Value::String(StringValue::Int(0))))
    }

    /// Reallocates the entry with the same key, tag, snapshot number and access field.
    fn rebuild(&mut self, fresh: NewValue<'_>, deadline_ms: i64) {
        let hash = (self.tag() as u32) << 16;
        let rebuilt = Self::new(self.key(), fresh, deadline_ms, hash);
        rebuilt.set_snapshot_number(self.snapshot_number());
        rebuilt.set_access(self.access());
        *self = rebuilt;
    }

    /// Consumes the entry and returns its value.
    pub(crate) fn into_value(mut self) -> Value {
        self.take_value()
    }

    /// The number of the snapshot during which the entry was last written.
    pub(crate) fn snapshot_number(&self) -> u32 {
        (self.header() >> SNAPSHOT_AT) as u32
    }

    /// Records that the entry was written during this snapshot.
    pub(crate) fn set_snapshot_number(&self, snapshot: u32) {
        let rest = self.header() & ((1 << SNAPSHOT_AT) - 1);
        self.header_cell().store(rest | u64::from(snapshot) << SNAPSHOT_AT, Relaxed);
    }

    /// The 24-bit LRU or LFU field. See `access.rs`.
    pub(crate) fn access(&self) -> u32 {
        (self.header() & ACCESS_MASK) as u32
    }

    /// Sets the LRU or LFU field.
    pub(crate) fn set_access(&self, word: u32) {
        let rest = self.header() & !ACCESS_MASK;
        self.header_cell().store(rest | u64::from(word) & ACCESS_MASK, Relaxed);
    }

    /// Whether it holds a collection without elements.
    pub(crate) fn is_empty_collection(&self) -> bool {
        matches!(self.content(), Content::Value(value) if value.is_empty_collection())
    }

    /// The heap size of the entry, excluding its value's own allocations.
    pub(crate) fn own_bytes(&self) -> usize {
        allocated(self.parts(self.header()).end)
    }

    /// The heap size of the entry, including its value.
    pub(crate) fn bytes(&self) -> usize {
        let value = if let Content::Value(value) = self.content() { value.heap_bytes() } else { 0 };
        self.own_bytes() + value
    }
}

fn is_text(form: u64) -> bool {
    form == FORM_EMBSTR || form == FORM_RAW
}

fn bytes_of(bytes: &[u8]) -> NonNull<u8> {
    NonNull::from(bytes).cast()
}

/// Writes what an entry holds into its place.
///
/// # Safety
/// `parts` must be those of an allocation at `memory` for the form and the length of `fresh`, and
/// what was there must not need to be dropped.
unsafe fn write_fresh(memory: NonNull<u8>, parts: Parts, fresh: NewValue<'_>) {
    // SAFETY: the caller guarantees the space; `Parts` aligns the fixed part to words, and a
    // borrowed string never points into an entry that is being written.
    unsafe {
        match fresh {
            NewValue::Int(number) => memory.add(parts.fixed).cast::<i64>().write(number),
            NewValue::Text(text, _) => {
                memory.add(parts.text).copy_from_nonoverlapping(bytes_of(text), text.len());
            }
            NewValue::Inline(inline @ Inline { block, .. }) => {
                let (head, head_len) = inline.head();
                let text = memory.add(parts.text);
                text.copy_from_nonoverlapping(bytes_of(&head), head_len);
                text.add(head_len).copy_from_nonoverlapping(bytes_of(block), block.len());
            }
            NewValue::Long(text) => {
                let value = StringValue::verbatim(text).into();
                memory.add(parts.fixed).cast::<Value>().write(value);
            }
            NewValue::Value(value) => memory.add(parts.fixed).cast::<Value>().write(value),
        }
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        let header = self.header();
        let parts = self.parts(header);
        // SAFETY: the entry owns its allocation, which was made with this layout, and the value in
        // it if the form says that there is one. Neither is accessed afterwards.
        unsafe {
            if form_of(header) == FORM_VALUE {
                self.memory().add(parts.fixed).cast::<Value>().drop_in_place();
            }
            dealloc(self.memory().as_ptr(), parts.layout());
        }
    }
}

impl Clone for Entry {
    fn clone(&self) -> Self {
        let fresh = match self.content() {
            Content::Int(number) => NewValue::Int(number),
            Content::Text(text, form) => NewValue::Text(text, form),
            Content::Inline(inline) => NewValue::Inline(inline),
            Content::Value(stored) => NewValue::Value(stored.clone()),
        };
        let hash = (self.tag() as u32) << 16;
        let copy = Self::new(self.key(), fresh, self.deadline_ms(), hash);
        copy.set_snapshot_number(self.snapshot_number());
        copy.set_access(self.access());
        copy
    }
}

#[cfg(test)]
mod tests;
