//! Divides the memory for buffers, so that clients wait before any is closed.
//!
//! ```text
//!   0 ─────── 1/8 ──────────────── 3/8 ─────────────────────────── 1
//!     ample      tight: each client    the turn passes on only        the largest
//!                keeps to its share    when its holder has finished   is closed
//! ```
//!
//! Some work needs all of its memory at once: a request, or a reply that cannot pass through. If
//! every client got a little more, all could be stuck half way. So while memory is tight, only the
//! client that has the *turn* exceeds its share, and the others wait in line. That client does not
//! count toward the first mark.

use std::collections::VecDeque;

/// The bounds of a client's share.
const SHARE_BYTES: (usize, usize) = (4096, 256 * 1024);

pub(crate) struct Budget {
    /// For the buffers of all clients.
    pub(crate) bytes_max: usize,
    /// What each buffer of a client may hold without the turn. Unlimited while memory is ample.
    pub(crate) share_bytes: usize,
    /// The buffers of all clients now.
    pub(crate) used_bytes: usize,
    /// The clients that wait for the turn. Some may have gone.
    pub(crate) line: VecDeque<usize>,
}

impl Budget {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { bytes_max, share_bytes: usize::MAX, used_bytes: 0, line: VecDeque::new() }
    }

    #[inline]
    pub(crate) fn is_tight(&self) -> bool {
        self.share_bytes != usize::MAX
    }

    /// Whether output that slow clients have on an exiting node may move into the gateway.
    pub(crate) fn can_take_backlog(&self) -> bool {
        self.used_bytes < self.bytes_max / 4
    }

    /// The share among so many clients. It is a power of two, so that it seldom changes.
    pub(crate) fn share_among(&self, clients: usize) -> usize {
        1 << (self.bytes_max / 16 / clients.max(1)).clamp(SHARE_BYTES.0, SHARE_BYTES.1).ilog2()
    }

    /// The limit on replies that are held whole. Joining them takes as much again for a moment.
    pub(crate) fn reply_bytes_max(&self) -> usize {
        self.bytes_max / 2
    }

    /// The limit on a request that must be copied, or divided with so many arguments.
    #[inline]
    pub(crate) fn can_copy(&self, bytes: usize, args: usize) -> bool {
        /// What the lists of arguments, slots and positions take for each.
        const ARGUMENT_BYTES: usize = 128;
        bytes + args * ARGUMENT_BYTES <= self.bytes_max / 3
    }
}
