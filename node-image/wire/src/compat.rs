//! Items that were public in 0.1.0 and are now unused. New code must not use them.

use crate::resp::{Mark, ReplyBuf};

#[doc(hidden)]
impl ReplyBuf {
    pub fn set_at(&mut self, mark: Mark, len: usize) {
        let kind = if self.is_resp3() { b'~' } else { b'*' };
        self.header_at(mark, kind, len);
    }
}
