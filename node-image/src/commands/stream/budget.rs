//! MAXCOUNT and MAXSIZE, which limit the reply of XREAD and XREADGROUP over all its streams.
//!
//! As in Redis, the size is checked before each entry. The last entry can therefore exceed MAXSIZE,
//! and a reader always gets one entry, however large it is.

use holdfast_wire::resp::ReplyBuf;

use crate::commands::{CommandError, Ctx};

/// What a delivery takes for each entry: its place among the pending ones, and the copies of its
/// effects.
const DELIVERY_BYTES: usize = 1024;

/// The smallest entry of a reply: the ID `0-1` of a deleted entry, in RESP3.
const ENTRY_BYTES_MIN: usize = 16;

/// What a reply may still take.
pub(super) struct Budget {
    entries_left: usize,
    /// The length of the buffer from which the reply is full. Earlier replies share the buffer.
    full_len: usize,
    has_entry: bool,
}

impl Budget {
    /// The budget of a reply that begins at the end of this buffer.
    pub(super) fn new(reply: &ReplyBuf, max_count: Option<usize>, max_size: Option<usize>) -> Self {
        let (count, size) = (max_count.unwrap_or(usize::MAX), max_size.unwrap_or(usize::MAX));
        Self {
            entries_left: count.min(size / ENTRY_BYTES_MIN + 1),
            full_len: reply.len().saturating_add(size),
            has_entry: false,
        }
    }

    /// Lets a group's reader take only what the memory and its connection allow. The rest stays for
    /// its next call. Pending entries grow beyond `maxmemory`, but not up to the memory limit.
    pub(super) fn bound_delivery(
        &mut self,
        ctx: &Ctx<'_>,
        adds_memory: bool,
    ) -> Result<(), CommandError> {
        let reservation = ctx.reservation();
        let share = reservation.spare_bytes() / 4;
        if share == 0 && adds_memory {
            return Err(reservation.refusal(DELIVERY_BYTES));
        }
        self.entries_left = self.entries_left.min(share / DELIVERY_BYTES + 1);
        // The last entry exceeds it, and the buffer doubles as it grows.
        let unclaimed = (ctx.reply_bytes_max() / 2).saturating_sub(ctx.core.clients.claims);
        let bytes_max = share.min(unclaimed / 2).max(DELIVERY_BYTES);
        self.full_len = self.full_len.min(ctx.reply.len().saturating_add(bytes_max));
        Ok(())
    }

    /// No more entries than these can fit, so no more need to be looked for.
    pub(super) fn entries_left(&self) -> usize {
        self.entries_left
    }

    /// Opens the reply of one stream: a pair in RESP2, an entry of the map in RESP3. Returns false
    /// and writes nothing if no entry could follow, because an empty list says that there are none.
    pub(super) fn open_stream(&mut self, reply: &mut ReplyBuf, key: &[u8]) -> bool {
        let start = reply.mark();
        if !reply.is_resp3() {
            reply.array(2);
        }
        reply.bulk(key);
        let has_room = self.has_room(reply);
        if !has_room {
            reply.truncate(start);
            // A later stream with a shorter name must not be served out of turn.
            self.entries_left = 0;
        }
        has_room
    }

    /// Counts an entry that is about to be written. Returns false if it must be left out.
    pub(super) fn admit(&mut self, reply: &ReplyBuf) -> bool {
        let has_room = self.has_room(reply);
        if has_room {
            self.entries_left -= 1;
            self.has_entry = true;
        }
        has_room
    }

    fn has_room(&self, reply: &ReplyBuf) -> bool {
        self.entries_left > 0 && (!self.has_entry || reply.len() < self.full_len)
    }
}
