//! Copies one shard's snapshot from a node to the store.

use std::sync::mpsc;
use std::time::{Duration, Instant};

use holdfast_store::rdb::{Item, Reader};
use holdfast_wire::ledger::Point;
use holdfast_wire::log_mark::{self, LogMark, Position};

use crate::error::{Reason, Result};
use crate::format::{OBJECT_BYTES_MAX, Packer, Snapshot};
use crate::memory;
use crate::net::topology::Shard;
use crate::net::{Connection, Nodes, random_id};
use crate::psync::{self, Answer, SNAPSHOT_TIMEOUT};
use crate::scratch::limits;
use crate::store::{Store, joined};

/// How long a replica may take to catch up before the primary is used.
const CATCH_UP: Duration = Duration::from_secs(5);
/// The size of a snapshot is estimated from the keys in this many bytes.
const SAMPLE_BYTES: usize = 256 << 10;
const HEADER_BYTES_MAX: usize = 128 << 20;
/// An older mark means that the primary has stopped writing them.
const MARK_AGE_MS_MAX: i64 = 5000;

/// A replica that has everything that the primary had at `position`.
fn replica(nodes: &Nodes, shard: &Shard, position: &Position) -> Option<Connection> {
    shard.replicas.iter().find_map(|address| {
        let (mut node, mut own) = nodes.replica(address, position).ok()?;
        let started = Instant::now();
        while own.stream == position.stream && started.elapsed() < CATCH_UP {
            if own.offset >= position.offset {
                return Some(node);
            }
            std::thread::sleep(Duration::from_millis(5));
            own = node.position().ok()?;
        }
        None
    })
}

/// The snapshot has every write that the shard has acknowledged so far. `report` gets the size of
/// each chunk, and an estimate of the whole.
pub(crate) fn take(
    nodes: &Nodes,
    shard: &Shard,
    store: &dyn Store,
    mut report: impl FnMut(u64, u64),
) -> Result<Snapshot> {
    let (primary, position) = nodes.primary(shard)?;
    // A new shard's snapshot is empty, and the archive needs it before slots arrive.
    let replica = if shard.slots.is_empty() { None } else { replica(nodes, shard, &position) };
    let mut node = replica.unwrap_or(primary);
    node.set_timeout(SNAPSHOT_TIMEOUT)?;
    psync::observe(&mut node, &["rdb-only", "1", "capa", "eof"])?;
    let (answer, line) = psync::request(&mut node, None)?;
    let Answer::Full(Point { stream, offset }) = answer else { return Err(node.error(line)) };
    let line = node.line()?;
    let end = line.strip_prefix("$EOF:").ok_or_else(|| node.error(&line))?.as_bytes();
    let (mut wanted, mut start) = (SAMPLE_BYTES, None);
    // Search definitions can make the header longer than the sample.
    while start.is_none() && wanted <= HEADER_BYTES_MAX {
        while node.unread().len() < wanted && !node.unread().ends_with(end) {
            node.fill()?;
        }
        (start, wanted) = (read_start(node.unread()), 2 * wanted);
    }
    let (mark, key_bytes) = start.unwrap_or_default();
    let mark = mark.filter(|mark| mark.time_ms >= position.time_ms - MARK_AGE_MS_MAX);
    let mark =
        mark.ok_or_else(|| node.error("the shard has not applied spec.backup yet, or is paused"))?;
    tracing::info!("Reading a snapshot of {} slots from {}.", mark.slots.len(), node.address);
    let snapshot = Snapshot { id: random_id()?, stream, offset, mark, ..Snapshot::default() };
    upload(store, snapshot, OBJECT_BYTES_MAX, |write| {
        loop {
            let bytes = node.unread().len().saturating_sub(end.len());
            write(&node.unread()[..bytes])?;
            node.consume(bytes);
            report(bytes as u64, key_bytes.saturating_mul(position.keys));
            if node.unread() == end {
                return Ok(());
            }
            node.fill().map_err(|error| {
                error.reason.error(format!(
                    "{error}; the node has failed, or the store is too slow for its writes"
                ))
            })?;
        }
    })
}

/// The mark in a snapshot's header, and the mean size of its first keys. `None` if the header
/// goes on.
fn read_start(bytes: &[u8]) -> Option<(Option<LogMark>, u64)> {
    let (mut reader, mut mark, mut keys) = (Reader::new(limits()), None, 0);
    let (mut header_bytes, mut has_body) = (0, false);
    reader.feed(bytes);
    while let Ok(Some(item)) = reader.next_item() {
        has_body |= !matches!(item, Item::Aux { .. });
        if !has_body {
            header_bytes = reader.offset();
        }
        match item {
            Item::Aux { key, value } if key == log_mark::NAME.as_bytes() => {
                mark = serde_json::from_slice(&value).ok();
            }
            Item::Entry { .. } => keys += 1,
            _ => {}
        }
    }
    let key_bytes = (bytes.len() as u64 - header_bytes) / keys.max(1);
    (has_body || mark.is_some()).then_some((mark, key_bytes))
}

/// Stores the bytes that `produce` writes. One part is compressed while another is uploaded.
pub(crate) fn upload(
    store: &dyn Store,
    mut snapshot: Snapshot,
    part_bytes: usize,
    produce: impl FnOnce(&mut dyn FnMut(&[u8]) -> Result) -> Result,
) -> Result<Snapshot> {
    let (mut packer, mut held, keys) = (Packer::new()?, 0, store.keys()?);
    snapshot.key = keys.current();
    std::thread::scope(|scope| {
        let (parts, queued) = mpsc::sync_channel::<(String, Vec<u8>)>(0);
        let uploads =
            scope.spawn(|| queued.into_iter().try_for_each(|(name, part)| store.put(&name, part)));
        let mut send = |packer: Packer, bytes: usize| {
            let name = snapshot.part(snapshot.parts);
            let part = memory::reserve(bytes, || "a snapshot".to_owned())
                .and_then(|_room| packer.finish(&name, &keys))?;
            snapshot.parts += 1;
            snapshot.bytes += bytes as u64;
            snapshot.stored_bytes += part.len() as u64;
            parts.send((name, part)).map_err(|error| Reason::StoreUnavailable.error(error))
        };
        let produced = produce(&mut |bytes| {
            bytes.chunks(part_bytes).try_for_each(|chunk| {
                if held + chunk.len() > part_bytes {
                    send(
                        std::mem::replace(&mut packer, Packer::new()?),
                        std::mem::take(&mut held),
                    )?;
                }
                held += chunk.len();
                packer.write(chunk)
            })
        });
        let produced = produced.and_then(|()| send(packer, held));
        drop(parts);
        let result = joined(uploads).and(produced);
        if result.as_ref().is_err_and(|error| error.reason != Reason::StoreUnavailable) {
            // Retention removes what is left.
            let _ = store.delete(&snapshot.part_names().collect::<Vec<_>>());
        }
        result.map(|()| snapshot)
    })
}
