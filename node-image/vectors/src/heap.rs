//! The allocator's size classes, as in `holdfast_types::heap`, whose crate depends on this one.

/// The memory that an allocation of `bytes` takes.
pub(crate) const fn block(bytes: usize) -> usize {
    match bytes {
        0..=128 => bytes.next_multiple_of(16),
        129..=0x8_0000 => bytes.next_multiple_of(1 << ((bytes - 1).ilog2() - 2)),
        _ => bytes.next_multiple_of(4096),
    }
}

/// An `Arc` around a value of this size.
pub(crate) const fn shared(bytes: usize) -> usize {
    block(2 * size_of::<usize>() + bytes)
}
