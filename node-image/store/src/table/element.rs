//! An element of a large collection: immutable, reference-counted bytes behind an 8-byte pointer.
//!
//! ```text
//!   short   | references 4 | length 2 | bytes ...... |
//!   long    | references 4 | 0xffff   | pointer to the bytes | pointer to a shared value |
//! ```
//!
//! An `Arc<[u8]>` would cost 32 bytes for each element instead of 14. As in `entry.rs`, the upper
//! 16 bits of the pointer hold a tag from the element's hash.

#![allow(unsafe_code)]

use std::alloc::{Layout, alloc, dealloc, handle_alloc_error};
use std::num::NonZeroUsize;
use std::ops::Deref;
use std::ptr::NonNull;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::entry::{ADDRESS_MASK, TAG_AT};
use crate::{heap, unshared};

const LENGTH_AT: usize = 4;
const BYTES_AT: usize = 6;
/// In place of a length.
const LONG: u16 = u16::MAX;
const LONG_AT: usize = 8;

/// The lowest hash bit in a tag. Only tables of fewer than 2^12 buckets must hash their elements
/// again to split a bucket, and a table of 2^24 buckets still has four bits left to compare.
const TAG_FROM: u32 = 12;

struct Long {
    bytes: Box<[u8]>,
    shared: Option<Arc<Vec<u8>>>,
}

/// See the module documentation.
#[derive(Debug)]
pub(crate) struct Element(NonNull<u8>);

// SAFETY: the contents are immutable, `Send` and `Sync`, and the reference count is atomic.
unsafe impl Send for Element {}
// SAFETY: as above.
unsafe impl Sync for Element {}

fn layout(length: u16) -> Layout {
    const { assert!(align_of::<Long>() <= LONG_AT) };
    let bytes =
        if length == LONG { LONG_AT + size_of::<Long>() } else { BYTES_AT + usize::from(length) };
    Layout::from_size_align(bytes, LONG_AT).unwrap_or_else(|_| unreachable!("at most 64 KiB"))
}

fn tag_of(hash: u32) -> usize {
    usize::from((hash >> TAG_FROM) as u16)
}

impl Element {
    /// Concatenates the parts. `shared` is a large value that pending replies may refer to.
    pub(crate) fn new(hash: u32, parts: &[&[u8]], shared: Option<Arc<Vec<u8>>>) -> Self {
        let total = parts.iter().map(|part| part.len()).fold(0, usize::saturating_add);
        let length = u16::try_from(total).ok().filter(|_| shared.is_none()).unwrap_or(LONG);
        // SAFETY: the layout's size is not zero.
        let memory = NonNull::new(unsafe { alloc(layout(length)) });
        let Some(memory) = memory.filter(|memory| memory.addr().get() <= ADDRESS_MASK) else {
            handle_alloc_error(layout(length))
        };
        // SAFETY: the allocation is aligned to 8 bytes, and has room for the header and for either
        // a `Long` or `total` bytes.
        unsafe {
            memory.cast().write(AtomicU32::new(1));
            memory.add(LENGTH_AT).cast().write(length);
            if length == LONG {
                memory.add(LONG_AT).cast().write(Long { bytes: parts.concat().into(), shared });
            } else {
                let mut to = memory.add(BYTES_AT).as_ptr();
                for part in parts {
                    to.copy_from_nonoverlapping(part.as_ptr(), part.len());
                    to = to.add(part.len());
                }
            }
        }
        Self(memory.map_addr(|address| address | tag_of(hash) << TAG_AT))
    }

    fn memory(&self) -> NonNull<u8> {
        self.0.map_addr(|tagged| NonZeroUsize::new(tagged.get() & ADDRESS_MASK).unwrap_or(tagged))
    }

    fn references(&self) -> &AtomicU32 {
        // SAFETY: `new` wrote the count there, and the allocation outlives `self`.
        unsafe { self.memory().cast().as_ref() }
    }

    fn length(&self) -> u16 {
        // SAFETY: `new` wrote the length there.
        unsafe { self.memory().add(LENGTH_AT).cast().read() }
    }

    fn long(&self) -> Option<&Long> {
        // SAFETY: with this length, `new` wrote a `Long` there, which never changes.
        (self.length() == LONG).then(|| unsafe { self.memory().add(LONG_AT).cast().as_ref() })
    }

    /// The large value that it was created with.
    pub(crate) fn shared(&self) -> Option<&Arc<Vec<u8>>> {
        self.long()?.shared.as_ref()
    }

    /// False if it was created with another hash. Reads only the pointer.
    pub(super) fn may_have(&self, hash: u32) -> bool {
        self.0.addr().get() >> TAG_AT == tag_of(hash)
    }

    /// A bit of its hash, if the tag has it.
    pub(super) fn hash_bit(&self, bit: u32) -> Option<bool> {
        let shifted = self.0.addr().get().checked_shr(TAG_AT + bit.checked_sub(TAG_FROM)?)?;
        Some(shifted & 1 == 1)
    }

    /// Call before a write drops it. References beyond the collection's `own` are those of a clone.
    pub(super) fn before_drop(&self, own: u32) {
        if self.references().load(Ordering::Relaxed) > own {
            unshared::add(self.heap_bytes());
        }
    }

    /// The heap size in bytes.
    pub(crate) fn heap_bytes(&self) -> usize {
        let shared = self.shared().map_or(0, |shared| {
            heap::shared(size_of::<Vec<u8>>()) + heap::block(shared.capacity())
        });
        let long = self.long().map_or(0, |long| heap::block(long.bytes.len()));
        heap::block(layout(self.length()).size()) + long + shared
    }
}

impl Deref for Element {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        if let Some(long) = self.long() {
            return &long.bytes;
        }
        let length = usize::from(self.length());
        // SAFETY: `new` wrote that many bytes there, which never change.
        unsafe { std::slice::from_raw_parts(self.memory().add(BYTES_AT).as_ptr(), length) }
    }
}

impl Clone for Element {
    fn clone(&self) -> Self {
        let before = self.references().fetch_add(1, Ordering::Relaxed);
        // That would take a billion modified copies of one collection.
        assert!(before < u32::MAX / 2, "too many references to an element");
        Self(self.0)
    }
}

impl Drop for Element {
    fn drop(&mut self) {
        if self.references().fetch_sub(1, Ordering::AcqRel) != 1 {
            return;
        }
        let length = self.length();
        // SAFETY: this was the last reference, and `new` allocated with this layout.
        unsafe {
            if length == LONG {
                self.memory().add(LONG_AT).cast::<Long>().drop_in_place();
            }
            dealloc(self.memory().as_ptr(), layout(length));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clone_of_any_length_outlives_its_original() {
        for length in [0, 1, 65_533, 65_534, 65_535, 200_000] {
            let text = vec![7; length];
            let clone = Element::new(u32::MAX, &[b"a", &text], None).clone();
            assert_eq!(clone.split_first(), Some((&b'a', &text[..])));
        }
    }

    #[test]
    fn the_last_reference_releases_the_shared_value() {
        let value = Arc::new(vec![1]);
        let clone = Element::new(0, &[b"name"], Some(Arc::clone(&value))).clone();
        assert_eq!((clone.shared(), Arc::strong_count(&value)), (Some(&value), 2));
        drop(clone);
        assert_eq!(Arc::strong_count(&value), 1);
    }

    #[test]
    fn the_tag_has_sixteen_bits_of_the_hash() {
        let hash = 0x9E37_79B1;
        let element = Element::new(hash, &[], None);
        for bit in 0..32 {
            let expected = (12..28).contains(&bit).then_some(hash >> bit & 1 == 1);
            assert_eq!(element.hash_bit(bit), expected);
            assert_eq!(element.may_have(hash ^ 1 << bit), expected.is_none());
        }
    }
}
