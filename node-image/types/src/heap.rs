//! Computes the heap size of a structure from its lengths and capacities.
//!
//! All memory accounting builds on these functions. They do not query the allocator, so the result
//! is the same on every host and in every run (ADR 31).

/// The two reference counts in front of what an `Arc` holds.
const COUNTS_BYTES: usize = 2 * size_of::<usize>();

/// Entries in one node of the standard library's B-tree.
const TREE_NODE_ENTRIES: usize = 11;

/// The allocator's size class for a request: 16, 32, ... 128, then four steps per doubling, and
/// whole OS pages above 512 KiB. Above 80 KiB a block also owns the rest of its last 64 KiB. That
/// is not counted, because it is resident only if an earlier block has used it since a purge.
#[inline]
pub const fn block(bytes: usize) -> usize {
    if bytes > 512 << 10 {
        return bytes.next_multiple_of(4096);
    }
    if bytes <= 128 {
        return bytes.next_multiple_of(16);
    }
    let step = 1 << ((bytes - 1).ilog2() - 2);
    bytes.next_multiple_of(step)
}

/// A `Box<T>`.
pub const fn boxed<T>() -> usize {
    block(size_of::<T>())
}

/// An `Arc` around a value of this size.
#[inline]
pub const fn shared(bytes: usize) -> usize {
    block(COUNTS_BYTES + bytes)
}

/// The buffer of a `Vec<T>` with this capacity.
pub const fn array<T>(capacity: usize) -> usize {
    block(capacity * size_of::<T>())
}

/// The nodes of a `BTreeMap<K, V>` with this many entries. The first entry costs a whole node.
/// Beyond one node this is an estimate: the map does not report how full its nodes are, and
/// insertion in order, the usual case, leaves them about half full.
pub const fn tree<K, V>(len: usize) -> usize {
    let leaf = 2 * size_of::<usize>() + TREE_NODE_ENTRIES * (size_of::<K>() + size_of::<V>());
    let inner = leaf + (TREE_NODE_ENTRIES + 1) * size_of::<usize>();
    match len {
        0 => 0,
        1..=TREE_NODE_ENTRIES => block(leaf),
        _ => len.div_ceil(7) * block(leaf) + len.div_ceil(42) * block(inner),
    }
}

/// A copy with the same capacity. `Vec::clone` drops the spare capacity, which would put the memory
/// accounting out of step whenever a write copies a shared part.
pub fn copy<T: Clone>(items: &Vec<T>) -> Vec<T> {
    let mut copy = Vec::with_capacity(items.capacity());
    copy.extend_from_slice(items);
    copy
}

/// Makes room for one more item, by growing to the next size class instead of doubling.
pub fn reserve_one<T>(items: &mut Vec<T>) {
    if items.len() == items.capacity() {
        items.reserve_exact(array::<T>(items.len() + 1) / size_of::<T>() - items.len());
    }
}

/// Releases spare capacity. `Vec::shrink_to_fit` alone may free nothing: the allocator keeps a
/// block in place as long as half of it is used.
pub fn shrink<T>(items: &mut Vec<T>) {
    if array::<T>(items.len()) < array::<T>(items.capacity()) {
        let mut smaller = Vec::with_capacity(items.len());
        smaller.append(items);
        *items = smaller;
    }
}
