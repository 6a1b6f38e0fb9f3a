//! The RDB encoding of streams.
//!
//! ```text
//!   nodes (base, listpack)*  length  last id  [first id  greatest deleted id  entries added]
//!   groups (name, last id, [entries read], pending*, consumers (name, seen, [active], ids*)*)*
//! ```
//!
//! Type 15 lacks the fields in brackets, and `active` exists only from type 21. Type 26 ends with
//! the idempotent producers (`producers.rs`). Type 27 also ends each group with the ids that XNACK
//! has released. We write type 19 unless the stream needs 27.
//!
//! Redundant data is cross-checked: the length against the nodes, and each consumer's pending ids
//! against its group. Redis' test suite matches some of the error texts.

use std::iter::once;
use std::sync::Arc;

use super::chunks::Chunk;
use super::cursor::{Cursor, Stop, damaged};
use super::producers::{self, PartialProducers};
use super::{Problem, kind};
use crate::stream::{BadNode, Group, IdMap, Producers, Stream, StreamId};
use crate::string::Text;

/// The encoding of an unknown `entries-read` counter.
const UNKNOWN: u64 = u64::MAX;

/// All chunks of a stream, in RDB order.
pub(super) fn chunks(stream: &Stream) -> impl Iterator<Item = Chunk<'_>> {
    let log = &stream.log;
    let nodes = log.nodes();
    let count = Chunk::Length(nodes.len() as u64);
    let nodes = nodes.flat_map(|(base, node)| {
        [Chunk::made(base.to_bytes().to_vec()), Chunk::made(node.listpack())]
    });
    let [last, first, deleted] = [log.last_id, log.first_id(), log.max_deleted_id];
    let head = [
        log.len(),
        last.ms,
        last.seq,
        first.ms,
        first.seq,
        deleted.ms,
        deleted.seq,
        log.entries_added,
        stream.groups.len() as u64,
    ];
    let (groups, is_extended) = (stream.groups.iter(), stream.is_extended());
    let groups = groups.flat_map(move |(name, group)| {
        once(name_chunk(name)).chain(group_chunks(group, is_extended))
    });
    let producers = is_extended.then(|| producers::chunks(log.producers.as_deref()));
    once(count)
        .chain(nodes)
        .chain(head.map(Chunk::Length))
        .chain(groups)
        .chain(producers.into_iter().flatten())
}

pub(super) fn name_chunk(name: &[u8]) -> Chunk<'_> {
    Chunk::text(Text::Bytes(name))
}

fn group_chunks(group: &Group, is_extended: bool) -> impl Iterator<Item = Chunk<'_>> {
    let entries_read = group.entries_read.unwrap_or(UNKNOWN);
    let pending = group.pending().len() as u64;
    let head = [group.last_id.ms, group.last_id.seq, entries_read, pending].map(Chunk::Length);
    let pending = group.pending().iter().flat_map(|(id, pending)| {
        let delivered = Chunk::PackedElement(pending.delivered_ms.max(0).to_le_bytes());
        [Chunk::Id(id.to_bytes()), delivered, Chunk::Length(pending.deliveries)]
    });
    let consumers = group.consumers();
    let count = Chunk::Length(consumers.len() as u64);
    let consumers = consumers.flat_map(move |(name, consumer)| {
        let seen = Chunk::PackedElement(consumer.seen_ms.to_le_bytes());
        let owned = consumer.pending_from(StreamId::MIN).map(|id| Chunk::Id(id.to_bytes()));
        let active = Chunk::PackedElement(consumer.active_ms.unwrap_or(-1).to_le_bytes());
        let head = [name_chunk(name), seen].into_iter().chain(is_extended.then_some(active));
        head.chain([Chunk::Length(consumer.pending() as u64)]).chain(owned)
    });
    let released = is_extended.then_some(Chunk::Length(group.released_len() as u64)).into_iter();
    let released = released.chain(group.released().map(|id| Chunk::Id(id.to_bytes())));
    head.into_iter().chain(pending).chain(once(count)).chain(consumers).chain(released)
}

/// The next part to read, and how many of its kind remain.
#[derive(Debug, Clone, Copy)]
enum Next {
    NodeCount,
    Nodes(u64),
    Group(u64),
    Pending(u64),
    Consumer(u64),
    Owned(u64),
    Released(u64),
    Producers,
    End,
}

/// A partially read stream. Each step reads one part, such as a node or a pending entry.
#[derive(Debug)]
pub(crate) struct PartialStream {
    code: u8,
    next: Next,
    stream: Stream,
    groups_left: u64,
    consumers_left: u64,
    group_name: Vec<u8>,
    group: Group,
    /// The group's pending entries whose consumer has not been read yet.
    unowned: IdMap<(i64, u64)>,
    consumer: Vec<u8>,
    producers: PartialProducers,
}

impl PartialStream {
    pub(crate) fn new(code: u8) -> Self {
        Self {
            code,
            next: Next::NodeCount,
            stream: Stream::new(),
            groups_left: 0,
            consumers_left: 0,
            group_name: Vec::new(),
            group: Group::default(),
            unowned: IdMap::default(),
            consumer: Vec::new(),
            producers: PartialProducers::default(),
        }
    }

    /// Reads one part. Returns true if it was the last.
    pub(crate) fn step(&mut self, cursor: &mut Cursor<'_>) -> Result<bool, Stop> {
        self.next = match self.next {
            Next::NodeCount => Next::Nodes(cursor.length()?),
            Next::Nodes(0) => {
                self.read_head(cursor)?;
                Next::Group(self.groups_left)
            }
            Next::Nodes(left) => {
                self.read_node(cursor)?;
                Next::Nodes(left - 1)
            }
            Next::Group(0) if self.code >= kind::STREAM_4 => {
                self.producers = PartialProducers::begin(cursor)?;
                Next::Producers
            }
            Next::Group(0) => Next::End,
            Next::Group(left) => {
                let pending = self.read_group(cursor)?;
                self.groups_left = left - 1;
                Next::Pending(pending)
            }
            Next::Pending(0) => Next::Consumer(cursor.length()?),
            Next::Pending(left) => {
                self.read_pending(cursor)?;
                Next::Pending(left - 1)
            }
            Next::Consumer(0) if self.code == kind::STREAM_5 => Next::Released(cursor.length()?),
            Next::Consumer(0) | Next::Released(0) => {
                self.end_group()?;
                Next::Group(self.groups_left)
            }
            Next::Consumer(left) => {
                let owned = self.read_consumer(cursor)?;
                self.consumers_left = left - 1;
                Next::Owned(owned)
            }
            Next::Owned(0) => Next::Consumer(self.consumers_left),
            Next::Owned(left) => {
                self.read_owned(cursor)?;
                Next::Owned(left - 1)
            }
            Next::Released(left) => {
                self.read_released(cursor)?;
                Next::Released(left - 1)
            }
            Next::Producers => self.read_producers(cursor)?,
            Next::End => Next::End,
        };
        Ok(matches!(self.next, Next::End))
    }

    /// Takes the stream, once [`PartialStream::step`] has reported it complete.
    pub(crate) fn take(&mut self) -> Stream {
        std::mem::take(&mut self.stream)
    }

    fn read_node(&mut self, cursor: &mut Cursor<'_>) -> Result<(), Stop> {
        let base = <[u8; 16]>::try_from(cursor.string()?);
        let Ok(base) = base else { return damaged("a stream's node has no id") };
        let listpack = cursor.lend()?;
        let pushed = self.stream.log.push_listpack(StreamId::from_bytes(base), &listpack);
        pushed.map_err(|BadNode(what)| Stop::Bad(Problem::Damaged(what)))
    }

    fn read_head(&mut self, cursor: &mut Cursor<'_>) -> Result<(), Stop> {
        let log = &mut self.stream.log;
        let len = cursor.length()?;
        let last_id = id(cursor)?;
        let (mut max_deleted_id, mut entries_added) = (StreamId::MIN, len);
        if self.code != kind::STREAM {
            // Skip the first id, which is derived from the nodes.
            id(cursor)?;
            max_deleted_id = id(cursor)?;
            entries_added = cursor.length()?;
        }
        self.groups_left = cursor.length()?;
        if len != log.len() {
            return damaged("a stream's length does not match its entries");
        }
        if last_id < log.last_id {
            return damaged("a stream has entries above its last id");
        }
        log.last_id = last_id;
        log.max_deleted_id = max_deleted_id;
        log.entries_added = entries_added;
        Ok(())
    }

    /// Reads a group's header and returns its number of pending entries.
    fn read_group(&mut self, cursor: &mut Cursor<'_>) -> Result<u64, Stop> {
        let name = cursor.string()?;
        let last_id = id(cursor)?;
        let entries_read = if self.code == kind::STREAM {
            self.stream.log.added_up_to(last_id)
        } else {
            Some(cursor.length()?).filter(|read| *read != UNKNOWN)
        };
        let pending = cursor.length()?;
        self.group_name = name;
        self.group = Group::new(last_id, entries_read);
        Ok(pending)
    }

    fn read_pending(&mut self, cursor: &mut Cursor<'_>) -> Result<(), Stop> {
        let id = StreamId::from_bytes(cursor.array()?);
        let delivered_ms = i64::from_le_bytes(cursor.array()?);
        let deliveries = cursor.length()?;
        match self.unowned.insert(id, (delivered_ms, deliveries)) {
            None => Ok(()),
            Some(_) => damaged("duplicate pending entry in a consumer group"),
        }
    }

    /// Reads a consumer's header and returns its number of pending entries.
    fn read_consumer(&mut self, cursor: &mut Cursor<'_>) -> Result<u64, Stop> {
        let name = cursor.string()?;
        let seen_ms = i64::from_le_bytes(cursor.array()?);
        // Older types have no active time, and the seen time is the best estimate.
        let mut active_ms = Some(seen_ms);
        if self.code >= kind::STREAM_3 {
            active_ms = Some(i64::from_le_bytes(cursor.array()?)).filter(|at_ms| *at_ms >= 0);
        }
        let owned = cursor.length()?;
        if !self.group.add_consumer(&name, seen_ms) {
            return damaged("Duplicate stream consumer detected");
        }
        self.group.note_active(&name, active_ms);
        self.consumer = name;
        Ok(owned)
    }

    fn read_owned(&mut self, cursor: &mut Cursor<'_>) -> Result<(), Stop> {
        let id = StreamId::from_bytes(cursor.array()?);
        let Some((delivered_ms, deliveries)) = self.unowned.remove(id) else {
            return damaged(match self.group.pending().get(id) {
                Some(_) => "Stream consumer PEL entry already has a consumer assigned",
                None => "a consumer's pending entry is missing from its group",
            });
        };
        self.group.assign(id, &self.consumer, delivered_ms, deliveries);
        Ok(())
    }

    fn read_released(&mut self, cursor: &mut Cursor<'_>) -> Result<(), Stop> {
        let id = StreamId::from_bytes(cursor.array()?);
        let Some((_, deliveries)) = self.unowned.remove(id) else {
            return damaged("a released entry has a consumer or is not pending");
        };
        self.group.release(id, deliveries);
        Ok(())
    }

    fn read_producers(&mut self, cursor: &mut Cursor<'_>) -> Result<Next, Stop> {
        let Some(producers) = self.producers.step(cursor)? else { return Ok(Next::Producers) };
        // Redis writes this part for every stream. An unused one stays in the older format.
        self.stream.log.producers =
            (producers != Producers::default()).then(|| Arc::new(producers));
        Ok(Next::End)
    }

    fn end_group(&mut self) -> Result<(), Stop> {
        if !self.unowned.is_empty() {
            return damaged("a pending entry has no consumer");
        }
        let group = std::mem::take(&mut self.group);
        if self.stream.groups.add(&self.group_name, group) {
            Ok(())
        } else {
            damaged("duplicate consumer group")
        }
    }
}

pub(super) fn id(cursor: &mut Cursor<'_>) -> Result<StreamId, Stop> {
    Ok(StreamId { ms: cursor.length()?, seq: cursor.length()? })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::{HashSeed, Limits};
    use crate::rdb::{Reader, Writer, WriterOptions, dump_payload, restore_payload};
    use crate::value::Value;

    fn limits() -> Limits {
        Limits { stream_node_max_entries: 10, ..Limits::new(HashSeed([7; 16])) }
    }

    fn stream() -> Stream {
        let mut stream = Stream::new();
        for ms in 1..=95 {
            let value = format!("value {ms}");
            stream.log.append(StreamId::new(ms, 3), &[b"f", value.as_bytes()], &limits());
        }
        assert!(stream.log.delete(StreamId::new(50, 3)));
        let mut group = Group::new(StreamId::new(60, 3), None);
        group.add_consumer(b"idle", 77);
        group.note_active(b"idle", Some(77));
        for ms in 1..=60 {
            let name: &[u8] = if ms % 3 == 0 { b"bob" } else { b"ann" };
            group.see(name, 1_700_000_000_000 + ms);
            group.note_active(name, Some(1_700_000_000_000 + ms));
            group.assign(StreamId::new(ms as u64, 3), name, 1_600_000_000_000 + ms, ms as u64);
        }
        stream.groups.add(b"readers", group);
        stream.groups.add(b"", Group::new(StreamId::MIN, Some(0)));
        stream
    }

    #[test]
    fn a_stream_comes_back_with_its_groups() {
        let value = Value::from(stream());
        let payload = dump_payload(&value, &limits());
        assert_eq!(restore_payload(&payload, &limits()), Ok(value));
        let empty = Value::from(Stream::new());
        assert_eq!(restore_payload(&dump_payload(&empty, &limits()), &limits()), Ok(empty));
    }

    #[test]
    fn a_stream_is_read_however_its_bytes_are_cut() {
        let value = Value::from(stream());
        let mut writer = Writer::new(WriterOptions::default());
        writer.select_db(0, 1, 0);
        writer.value(b"s", None, &value);
        writer.finish();
        let bytes = writer.take();
        for size in [1, 7, 1000] {
            let (mut reader, mut streams) = (Reader::new(limits()), 0);
            for chunk in bytes.chunks(size) {
                reader.feed(chunk);
                while let Some(item) = reader.next_item().unwrap() {
                    if let crate::rdb::Item::Entry { value: read, .. } = item {
                        assert_eq!(read, value);
                        streams += 1;
                    }
                }
            }
            assert_eq!((streams, reader.is_ended()), (1, true));
        }
    }

    #[test]
    fn a_changed_byte_is_an_answer_and_what_is_taken_is_whole() {
        let options = WriterOptions { compress: false, ..WriterOptions::default() };
        let mut writer = Writer::bare(options);
        writer.bare_value(&stream().into());
        let body = writer.take();
        for at in (1..body.len()).step_by(5) {
            let mut changed = body.clone();
            changed[at] ^= 1 << (at % 8);
            let Ok(value) = restore_payload(&crate::rdb::seal_payload(changed), &limits()) else {
                continue;
            };
            let again = restore_payload(&dump_payload(&value, &limits()), &limits());
            assert_eq!(again, Ok(value), "byte {at}");
        }
    }

    #[test]
    fn an_entry_without_its_consumer_is_refused() {
        for (broken, what) in [(0, "no consumer"), (1, "already has a consumer")] {
            let mut writer = Writer::bare(WriterOptions::default());
            let id = || Chunk::Id(StreamId::new(5, 0).to_bytes());
            // The type, and a stream without entries.
            [kind::STREAM_2.into(), 0, 0, 5, 0, 0, 0, 0, 0, 0, 1]
                .into_iter()
                .map(Chunk::Length)
                .chain([name_chunk(b"g")])
                .chain([5, 0, 0, 1].map(Chunk::Length))
                .chain([id(), Chunk::PackedElement([0; 8]), Chunk::Length(1), Chunk::Length(1)])
                .chain([name_chunk(b"c"), Chunk::PackedElement([0; 8]), Chunk::Length(2 * broken)])
                .chain((0..2 * broken).map(|_| id()))
                .for_each(|chunk| writer.push(chunk));
            let error = restore_payload(&crate::rdb::seal_payload(writer.take()), &limits());
            assert!(error.unwrap_err().to_string().contains(what));
        }
    }
}
