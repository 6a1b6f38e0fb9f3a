//! Looks up streams, and writes their entries as replies.

use holdfast_store::listpack::Element;
use holdfast_store::stream::{Entry, Stream, StreamId};
use holdfast_store::{Limits, Value};
use holdfast_wire::resp::ReplyBuf;

use crate::commands::{CommandError, Ctx};
use crate::engine::keyspace::access::{Keyspace, Missing};

impl Keyspace<'_> {
    /// The stream of a key.
    pub(super) fn stream(&mut self, key: &[u8]) -> Result<Option<&Stream>, CommandError> {
        match self.value(key) {
            None => Ok(None),
            Some(Value::Stream(stream)) => Ok(Some(stream)),
            Some(_) => Err(CommandError::WRONG_TYPE),
        }
    }

    /// Modifies a stream. Returns the closure's result, or `None` if there is no stream.
    pub(super) fn change_stream<R>(
        &mut self,
        key: &[u8],
        missing: Missing,
        change: impl FnOnce(&mut Stream, &Limits) -> R,
    ) -> Result<Option<R>, CommandError> {
        let limits = self.limits();
        if let Some(mut value) = self.core.store.get_mut(self.db, key, self.now_ms) {
            let Value::Stream(stream) = &mut *value else { return Err(CommandError::WRONG_TYPE) };
            return Ok(Some(change(stream, &limits)));
        }
        if missing == Missing::Skip {
            return Ok(None);
        }
        let mut stream = Stream::new();
        let result = change(&mut stream, &limits);
        self.set(key, stream, None);
        Ok(Some(result))
    }
}

/// Writes an id.
pub(super) fn write_id(reply: &mut ReplyBuf, id: StreamId) {
    reply.bulk(id.to_string().as_bytes());
}

fn write_element(reply: &mut ReplyBuf, element: Element<'_>) {
    match element {
        Element::Bytes(bytes) => reply.bulk(bytes),
        Element::Integer(number) => reply.bulk_integer(number),
    }
}

/// Writes an entry: its id, and its fields and values in turn.
pub(super) fn write_entry(reply: &mut ReplyBuf, entry: &Entry<'_>) {
    write_entry_with(reply, entry, &[]);
}

/// Writes an entry with further numbers after its fields.
pub(super) fn write_entry_with(reply: &mut ReplyBuf, entry: &Entry<'_>, numbers: &[i64]) {
    reply.array(2 + numbers.len());
    write_id(reply, entry.id);
    reply.array(2 * entry.len());
    for (field, value) in entry.fields() {
        write_element(reply, field);
        write_element(reply, value);
    }
    numbers.iter().for_each(|number| reply.integer(*number));
}

/// The error for a missing key or group.
pub(super) fn no_group(key: &[u8], group: &[u8], rest: &str) -> CommandError {
    let (key, group) = (String::from_utf8_lossy(key), String::from_utf8_lossy(group));
    CommandError::text(format!("NOGROUP No such key '{key}' or consumer group '{group}'{rest}"))
}

/// The error for a missing group of an existing stream.
pub(super) fn no_such_group(key: &[u8], group: &[u8]) -> CommandError {
    let (key, group) = (String::from_utf8_lossy(key), String::from_utf8_lossy(group));
    CommandError::text(format!("NOGROUP No such consumer group '{group}' for key name '{key}'"))
}

impl Ctx<'_> {
    /// Propagates the group's read position.
    pub(super) fn effect_position(
        &mut self,
        key: &[u8],
        group: &[u8],
        (last_id, entries_read): (StreamId, Option<u64>),
    ) {
        let last_id = last_id.to_string();
        let read = entries_read.map_or_else(|| "-1".to_owned(), |read| read.to_string());
        let (last_id, read) = (last_id.as_bytes(), read.as_bytes());
        self.effect(&[&b"XGROUP"[..], b"SETID", key, group, last_id, b"ENTRIESREAD", read]);
    }

    /// Propagates the creation of a consumer.
    pub(super) fn effect_consumer(&mut self, key: &[u8], group: &[u8], consumer: &[u8]) {
        self.effect(&[&b"XGROUP"[..], b"CREATECONSUMER", key, group, consumer]);
    }
}
