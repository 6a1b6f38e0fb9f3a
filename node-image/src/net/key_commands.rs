//! Converts a key into short commands that recreate it, for slot migrations and restores.
//!
//! Small values become RESTORE, strings become SET, and a large collection becomes commands of a
//! few kilobytes each, so that the target and its replicas stay responsive. The first command
//! removes any existing value, so a key may be sent twice.

use std::borrow::Cow;
use std::collections::BTreeSet;

use holdfast_store::listpack::Element;
use holdfast_store::number::IntText;
use holdfast_store::rdb::dump_payload;
use holdfast_store::stream::{Log, Stream, StreamId};
use holdfast_store::{Limits, Value};

use crate::base::buffer_budget::least_growth;

/// A collection up to this size is sent as one RESTORE.
const WHOLE_BYTES: usize = 32 * 1024;

/// Approximate limits on the bytes and arguments of one command.
const COMMAND_BYTES: usize = 16 * 1024;
const COMMAND_ARGS: usize = 256;

/// Strings are sent in chunks of this size.
const STRING_BYTES: usize = 256 * 1024;

/// Receives the generated commands in order.
type Emit<'a> = dyn FnMut(&[&[u8]]) + 'a;

/// How the consumer groups of a large stream travel.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Groups {
    /// In one request, however many entries are pending.
    Whole,
    /// In short commands, after which the consumers count as just seen.
    InParts,
}

/// Emits the commands that recreate a key. False if a large value has none, and needs a RESTORE.
#[must_use]
pub fn build(
    form: Groups,
    key: &[u8],
    value: &Value,
    expires_at_ms: Option<u64>,
    limits: &Limits,
    emit: &mut Emit<'_>,
) -> bool {
    let at = expires_at_ms.map(|at_ms| at_ms.max(1).to_string());
    match value {
        Value::String(text) => string(key, &text.text(), at.as_deref(), emit),
        _ if value.heap_bytes() <= WHOLE_BYTES => restore(key, value, expires_at_ms, limits, emit),
        _ => {
            emit(&[b"DEL", key]);
            if is_bare_stream(value) || !collection(form, key, value, limits, emit) {
                return false;
            }
            at.inspect(|at| emit(&[b"PEXPIREAT", key, at.as_bytes()]));
        }
    }
    true
}

/// Emits one command with the whole value.
pub(crate) fn restore(
    key: &[u8],
    value: &Value,
    expires_at_ms: Option<u64>,
    limits: &Limits,
    emit: &mut Emit<'_>,
) {
    let at = expires_at_ms.map_or(0, |at_ms| at_ms.max(1)).to_string();
    emit(&[b"RESTORE", key, at.as_bytes(), &dump_payload(value, limits), b"REPLACE", b"ABSTTL"]);
}

/// An empty stream cannot be recreated with XADD.
fn is_bare_stream(value: &Value) -> bool {
    matches!(value, Value::Stream(stream) if stream.log.is_empty())
}

/// A long string grows in steps that leave the target no spare capacity, each with its last chunk
/// first. Otherwise the target would need more memory than the source.
fn string(key: &[u8], text: &[u8], at: Option<&str>, emit: &mut Emit<'_>) {
    let start = text.len().saturating_sub(STRING_BYTES.max(least_growth(text.len())));
    if start == 0 {
        return match at {
            Some(at) => emit(&[b"SET", key, text, b"PXAT", at.as_bytes()]),
            None => emit(&[b"SET", key, text]),
        };
    }
    string(key, &text[..start], at, emit);
    for (index, chunk) in text[start..].chunks(STRING_BYTES).enumerate().rev() {
        emit(&[b"SETRANGE", key, &IntText::new((start + index * STRING_BYTES) as i64), chunk]);
    }
}

/// Accumulates arguments until they fill a command.
struct CommandBuilder<'a, 'b> {
    head: [&'a [u8]; 2],
    args: Vec<Vec<u8>>,
    bytes: usize,
    emit: &'a mut Emit<'b>,
}

impl<'a, 'b> CommandBuilder<'a, 'b> {
    fn new(name: &'a str, key: &'a [u8], emit: &'a mut Emit<'b>) -> Self {
        CommandBuilder { head: [name.as_bytes(), key], args: Vec::new(), bytes: 0, emit }
    }

    /// Adds arguments that must stay in one command.
    fn add<const N: usize>(&mut self, args: [&[u8]; N]) {
        if args.iter().any(|arg| arg.len() >= COMMAND_BYTES) {
            self.end();
            return (self.emit)(&[&self.head[..], &args].concat());
        }
        for arg in args {
            self.bytes += arg.len();
            self.args.push(arg.to_vec());
        }
        if self.bytes >= COMMAND_BYTES || self.args.len() >= COMMAND_ARGS {
            self.end();
        }
    }

    fn end(&mut self) {
        if !self.args.is_empty() {
            let args = self.args.iter().map(Vec::as_slice);
            (self.emit)(&self.head.into_iter().chain(args).collect::<Vec<_>>());
        }
        self.args.clear();
        self.bytes = 0;
    }
}

/// False if the value has no such commands.
fn collection(
    form: Groups,
    key: &[u8],
    value: &Value,
    limits: &Limits,
    emit: &mut Emit<'_>,
) -> bool {
    match value {
        Value::String(_) => return false,
        Value::Object(object) => return object.recreate(key, emit),
        Value::List(list) => {
            let mut row = CommandBuilder::new("RPUSH", key, emit);
            list.iter().for_each(|element| row.add([&element]));
            row.end();
        }
        Value::Set(set) => {
            let mut row = CommandBuilder::new("SADD", key, emit);
            set.iter().for_each(|member| row.add([&member]));
            row.end();
        }
        Value::SortedSet(set) => {
            let mut row = CommandBuilder::new("ZADD", key, emit);
            set.iter().for_each(|(member, score)| row.add([&set.score_text(score), &member]));
            row.end();
        }
        Value::Hash(hash) => {
            let mut row = CommandBuilder::new("HSET", key, emit);
            hash.iter_timed().for_each(|(name, value, _)| row.add([&name, &value]));
            row.end();
            for (name, _, at_ms) in hash.iter_timed() {
                let Some(at) = at_ms.map(|at_ms| at_ms.max(1).to_string()) else { continue };
                emit(&[b"HPEXPIREAT", key, at.as_bytes(), b"FIELDS", b"1", &name]);
            }
        }
        Value::Stream(stream) => {
            // No command sets the producers' counters or the consumers' times.
            let mut empty = Stream::new();
            empty.log.producers.clone_from(&stream.log.producers);
            let mut gone = BTreeSet::new();
            match form {
                Groups::Whole => empty.groups.clone_from(&stream.groups),
                Groups::InParts => gone = pending_and_gone(stream),
            }
            if empty != Stream::new() {
                emit(&[b"RESTORE", key, b"0", &dump_payload(&empty.into(), limits)]);
            }
            entries(key, &stream.log, &gone, emit);
            if form == Groups::InParts {
                groups(key, stream, emit);
            }
            finish(key, &stream.log, &gone, emit);
        }
    }
    true
}

/// Pending IDs whose entries were deleted or trimmed. XCLAIM skips those, so each gets a
/// placeholder entry until it is claimed.
fn pending_and_gone(stream: &Stream) -> BTreeSet<StreamId> {
    let pending = stream.groups.iter().flat_map(|(_, group)| group.pending().iter());
    pending.map(|(id, _)| id).filter(|id| stream.log.get(*id).is_none()).collect()
}

fn entries(key: &[u8], log: &Log, gone: &BTreeSet<StreamId>, emit: &mut Emit<'_>) {
    let mut gone = gone.iter().peekable();
    let stand_in = |id: &StreamId, emit: &mut Emit<'_>| {
        emit(&[b"XADD", key, id.to_string().as_bytes(), b"", b""]);
    };
    for entry in log.iter(StreamId::MIN, StreamId::MAX) {
        while let Some(id) = gone.next_if(|id| **id < entry.id) {
            stand_in(id, emit);
        }
        let id = entry.id.to_string();
        let texts = entry.fields().flat_map(<[_; 2]>::from).map(|element| match element {
            Element::Bytes(bytes) => Cow::Borrowed(bytes),
            Element::Integer(_) => element.to_vec().into(),
        });
        let texts: Vec<_> = texts.collect();
        let mut args = vec![b"XADD", key, id.as_bytes()];
        args.extend(texts.iter().map(|text| &text[..]));
        emit(&args);
    }
    gone.for_each(|id| stand_in(id, emit));
}

/// Removes the placeholders and sets the counters. Leading ones are trimmed, because a deletion
/// would leave a trace that XSETID cannot undo.
fn finish(key: &[u8], log: &Log, gone: &BTreeSet<StreamId>, emit: &mut Emit<'_>) {
    let first = log.first_id();
    for id in gone.range(..first).step_by(COMMAND_ARGS).chain([&first]) {
        emit(&[b"XTRIM", key, b"MINID", id.to_string().as_bytes()]);
    }
    let mut row = CommandBuilder::new("XDEL", key, emit);
    gone.range(first..).for_each(|id| row.add([id.to_string().as_bytes()]));
    row.end();
    let (last, added) = (log.last_id.to_string(), log.entries_added.to_string());
    let deleted = log.max_deleted_id.to_string();
    let (last, added, deleted) = (last.as_bytes(), added.as_bytes(), deleted.as_bytes());
    emit(&[b"XSETID", key, last, b"ENTRIESADDED", added, b"MAXDELETEDID", deleted]);
}

fn groups(key: &[u8], stream: &Stream, emit: &mut Emit<'_>) {
    for (name, group) in stream.groups.iter() {
        let last = group.last_id.to_string();
        let read = group.entries_read.map_or_else(|| "-1".to_owned(), |read| read.to_string());
        let (last, read) = (last.as_bytes(), read.as_bytes());
        emit(&[b"XGROUP", b"CREATE", key, name, last, b"MKSTREAM", b"ENTRIESREAD", read]);
        for id in group.released() {
            let count = group.pending().get(id).map_or(0, |pending| pending.deliveries);
            let (id, count) = (id.to_string(), count.to_string());
            let options = ["FAIL", "IDS", "1", &id, "RETRYCOUNT", &count, "FORCE"];
            emit(&[&[b"XNACK", key, name], &options.map(str::as_bytes)[..]].concat());
        }
        for (consumer, facts) in group.consumers() {
            emit(&[b"XGROUP", b"CREATECONSUMER", key, name, consumer]);
            for id in facts.pending_from(StreamId::MIN) {
                let Some(pending) = group.pending().get(id) else { continue };
                let (id, at) = (id.to_string(), pending.delivered_ms.to_string());
                let count = pending.deliveries.to_string();
                let times: [&[u8]; 4] = [b"TIME", at.as_bytes(), b"RETRYCOUNT", count.as_bytes()];
                let head: [&[u8]; 6] = [b"XCLAIM", key, name, consumer, b"0", id.as_bytes()];
                emit(&[&head[..], &times[..], &[b"FORCE", b"JUSTID"]].concat());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_store::HashSeed;
    use holdfast_store::list::{End, List};

    use super::*;

    fn reported(value: &Value, expires_at_ms: Option<u64>) -> Vec<Vec<Vec<u8>>> {
        let mut all = Vec::new();
        assert!(build(
            Groups::Whole,
            b"k",
            value,
            expires_at_ms,
            &Limits::new(HashSeed([0; 16])),
            &mut |args| {
                all.push(args.iter().map(|arg| arg.to_vec()).collect());
            }
        ));
        all
    }

    #[test]
    fn a_large_list_goes_in_small_commands_and_in_order() {
        let limits = Limits::new(HashSeed([0; 16]));
        let mut list = List::new();
        for n in 0..20_000 {
            list.push(End::Right, format!("element {n}").as_bytes(), &limits);
        }
        let commands = reported(&list.into(), Some(5));
        assert_eq!(commands[0], [b"DEL".to_vec(), b"k".to_vec()]);
        assert_eq!(commands.last().unwrap()[0], b"PEXPIREAT");
        let pushed = &commands[1..commands.len() - 1];
        let mut elements = pushed.iter().flat_map(|args| &args[2..]);
        assert!(pushed.iter().all(|args| args.len() <= COMMAND_ARGS + 2));
        assert!((0..20_000).all(|n| elements.next().unwrap() == format!("element {n}").as_bytes()));
    }

    #[test]
    fn a_long_string_goes_in_chunks() {
        let text = vec![b'x'; STRING_BYTES * 2 + 1];
        let commands = reported(&holdfast_store::string::StringValue::new(&text).into(), None);
        let names: Vec<&[u8]> = commands.iter().map(|args| &args[0][..]).collect();
        assert_eq!(names, [&b"SET"[..], b"SETRANGE", b"SETRANGE"]);
        let lengths: Vec<_> = commands.iter().map(|args| args.last().unwrap().len()).collect();
        assert_eq!(lengths, [1, STRING_BYTES, STRING_BYTES]);
    }
}
