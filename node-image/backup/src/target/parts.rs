//! Sends a large key in short requests, because a node needs several times the size of each.
//!
//! An interruption leaves a part of the key. So this is only for a copy that nobody can read or
//! open before it is complete.

use holdfast_node::net::key_commands::{self, Groups};
use holdfast_store::value::Value;

use super::{BATCH_BYTES, Target, shown};
use crate::error::Result;
use crate::follower::Destination;
use crate::memory;
use crate::scratch::limits;

const WHOLE_BYTES_MAX: usize = 2 << 20;

impl Target {
    /// False if the key must be sent whole.
    pub(super) fn put_in_parts(
        &mut self,
        db: usize,
        key: &[u8],
        value: &Value,
        expiry_ms: Option<i64>,
    ) -> Result<bool> {
        if value.heap_bytes() <= WHOLE_BYTES_MAX {
            return Ok(false);
        }
        // The groups of a stream are copied, and then encoded in one request.
        let copied = if let Value::Stream(stream) = value { 2 * stream.groups.bytes() } else { 0 };
        let mut room = Some(memory::reserve(copied, || format!("key {}", shown(&[key])))?);
        let mut send = |args: &[&[u8]]| {
            room.take_if(|_| args.first().is_some_and(|name| *name == b"RESTORE"));
            self.write(db, key, args)?;
            if self.queued_bytes() < BATCH_BYTES { Ok(()) } else { self.flush() }
        };
        let (at_ms, mut result) = (expiry_ms.map(|at_ms| at_ms.max(1) as u64), Ok(()));
        let is_sent =
            key_commands::build(Groups::Whole, key, value, at_ms, &limits(), &mut |args| {
                if result.is_ok() {
                    result = send(args);
                }
            });
        result.map(|()| is_sent)
    }
}
