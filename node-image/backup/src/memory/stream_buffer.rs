//! How much of a replication stream stays in memory. There is one buffer for each source shard, so
//! they shrink to what is needed when memory is short.

use super::{check, has_spare, kept_bytes, limit_bytes};
use crate::error::Result;
use crate::net::READ_BYTES;

/// Fails unless there is room to receive the missing bytes, and to return a copy of `bytes`.
pub(crate) fn check_read(missing: u64, bytes: usize) -> Result {
    check(missing as usize + bytes, || "a write or a transaction of the source".to_owned())
}

/// Whether a buffer that ends at the offset `end` takes more. Trimming can copy what it has
/// ahead, so that is at most a 32nd of the limit.
pub(crate) fn may_receive(end: u64, needed: u64, wanted: u64) -> bool {
    let wanted = wanted.min(needed.saturating_add(limit_bytes() as u64 / 32));
    end < needed || end < wanted && has_spare(READ_BYTES)
}

/// Keeps about `usual` of the first `behind` bytes, which have been read. Returns how many go.
pub(crate) fn trim(buffer: &mut Vec<u8>, behind: usize, usual: usize) -> u64 {
    let kept = kept_bytes(usual);
    if behind <= 2 * kept {
        return 0;
    }
    buffer.drain(..behind - kept);
    buffer.shrink_to_fit();
    (behind - kept) as u64
}
