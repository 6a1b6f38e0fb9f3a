//! Writes to the primaries of a cluster that takes no writes of clients.
//!
//! Any error ends the load. The next one writes everything again, or continues at the positions
//! that the nodes have. So a failover or a slot migration cannot lose a write unnoticed.

mod batches;
mod fetch;
mod libraries;
mod links;
mod parts;
mod scan;
mod search;
mod stale;
mod swap;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use holdfast_search::{Catalog, Definitions};
use holdfast_store::number::IntText;
use holdfast_store::rdb::{
    WriterOptions, dump_payload, libraries_payload, payload_libraries, restore_payload, saved_len,
};
use holdfast_store::value::Value;
use holdfast_wire::log_mark::Position;
use holdfast_wire::resp::request::{encode_into, encoded_len};
use holdfast_wire::slot::{SLOTS, SlotSet, key_slot};

use crate::error::{Error, Reason, Result};
use crate::memory::{self, STEP_BYTES};
use crate::net::topology::{Shard, unserved};
use crate::net::{Connection, Nodes};
use crate::scratch::{Scratch, limits, shown};
use batches::Batches;
pub(crate) use libraries::Lacking;
use links::LinkedKeys;
pub(crate) use links::links_of;
use stale::Stale;

const BATCH_BYTES: usize = 128 << 10;
const UNANSWERED_MAX: usize = 16;
const TIMEOUT: Duration = Duration::from_secs(120);

/// The function library in which an import describes its copy.
pub(crate) const RECORD_LIBRARY: &str = "holdfast_import";

/// A value and its expiry time.
pub(crate) type Entry = (Value, Option<i64>);

/// Where restored data goes. Nobody can read or open it before it is complete.
pub(crate) trait Sink {
    fn put(&mut self, db: usize, key: &[u8], value: &Value, expiry_ms: Option<i64>) -> Result;
    fn library(&mut self, source: &[u8]) -> Result;
    /// Adds the search definitions of one shard or file.
    fn definitions(&mut self, definitions: Definitions) -> Result;
}

struct Primary {
    shard: Shard,
    node: Connection,
    position: Position,
    batch: Vec<u8>,
    /// With positions, the bytes of the batch that the node already holds.
    staged_bytes: usize,
    db: usize,
    unanswered: usize,
    /// The search definitions that it has once the batch has run.
    catalog: Catalog,
    /// The names of its libraries. `None` until those of a standby change.
    libraries: Option<BTreeSet<String>>,
    /// Its batch is sent only together with positions.
    has_positions: bool,
}

impl Primary {
    fn write(&mut self, db: usize, args: &[&[u8]]) -> Result {
        if db >= self.position.databases {
            return Err(no_database(db));
        }
        if std::mem::replace(&mut self.db, db) != db {
            encode_into(&mut self.batch, &["SELECT", &db.to_string()]);
        }
        if encoded_len(args) < STEP_BYTES {
            encode_into(&mut self.batch, args);
        } else {
            self.queue(format!("*{}\r\n", args.len()).as_bytes())?;
            for arg in args {
                self.queue(format!("${}\r\n", arg.len()).as_bytes())?;
                self.queue(arg)?;
                self.queue(b"\r\n")?;
            }
        }
        if self.batch.len() >= BATCH_BYTES && !self.has_positions { self.send() } else { Ok(()) }
    }

    /// Adds bytes to the batch. Large ones go to the node at once, which saves a copy.
    fn queue(&mut self, bytes: &[u8]) -> Result {
        if bytes.len() < STEP_BYTES && self.batch.len() < STEP_BYTES {
            self.batch.extend_from_slice(bytes);
            return Ok(());
        }
        self.send()?;
        self.send_chunks(bytes)?;
        self.wait(0)
    }

    /// With positions, the node only keeps them until the batch is complete.
    fn send_chunks(&mut self, bytes: &[u8]) -> Result {
        let (command, chunk_bytes): (&[u8], _) = if self.has_positions {
            // After an error, the batch is thus shorter than announced, and the node refuses it.
            self.staged_bytes += bytes.len();
            (b"STAGE", 8 * BATCH_BYTES)
        } else {
            (b"LOAD", 2 * BATCH_BYTES)
        };
        for chunk in bytes.chunks(chunk_bytes) {
            self.node.send(&[&b"HOLDFAST"[..], command, chunk])?;
            self.unanswered += 1;
            self.wait(UNANSWERED_MAX)?;
        }
        Ok(())
    }

    fn send(&mut self) -> Result {
        let mut batch = std::mem::take(&mut self.batch);
        self.send_chunks(&batch)?;
        batch.clear();
        batch.shrink_to(4 * BATCH_BYTES);
        self.batch = batch;
        Ok(())
    }

    fn wait(&mut self, unanswered_max: usize) -> Result {
        while self.unanswered > unanswered_max {
            self.unanswered -= 1;
            self.node.success()?;
        }
        Ok(())
    }

    /// The number of keys, if they fit and the node is still the same primary.
    fn keys(&mut self) -> Result<u64> {
        let position = self.confirm()?;
        if position.is_full { Err(self.node.out_of_memory()) } else { Ok(position.keys) }
    }

    /// Fails unless the node is still the same primary.
    fn confirm(&mut self) -> Result<Position> {
        let position = self.node.position()?;
        let own = self.node.shards("HOLDFAST")?.into_iter().find(|shard| shard.id == self.shard.id);
        let own = own
            .filter(|own| own.slots == self.shard.slots && position.stream == self.position.stream);
        self.shard = own.ok_or_else(|| self.node.error("the node's role or slots have changed"))?;
        Ok(position)
    }
}

pub(crate) fn no_database(db: usize) -> Error {
    Reason::UnsupportedData
        .error(format!("the data uses database {db}; that needs spec.databases above {db}"))
}

/// Decodes the replies to DUMP and PEXPIRETIME.
pub(crate) fn decode(
    key: &[u8],
    payload: Option<&[u8]>,
    expiry_ms: Option<i64>,
) -> Result<Option<Entry>> {
    let Some(payload) = payload.filter(|_| expiry_ms != Some(-2)) else { return Ok(None) };
    let _room = memory::reserve(payload.len(), || format!("key {}", shown(&[key])))?;
    let value = restore_payload(payload, &limits())
        .map_err(|error| Error::of_rdb(&format!("key {}", shown(&[key])), &error))?;
    Ok(Some((value, expiry_ms.filter(|at_ms| *at_ms >= 0))))
}

pub(crate) struct Target {
    primaries: Vec<Primary>,
    /// For each slot, an index into `primaries`.
    owners: Vec<usize>,
    /// Collects the function libraries, which go to every primary.
    functions: Scratch,
    /// The same for the search definitions of a restore.
    definitions: Vec<Definitions>,
    /// What the definitions lack, sorted.
    notices: Vec<String>,
    stale: Stale,
    linked: LinkedKeys,
    batches: Batches,
    /// It describes the source, so it holds for the next connection too.
    pub(crate) lacking: Lacking,
    /// Until its user has read what it has. An earlier connection may have lost writes.
    pub(crate) is_new: bool,
}

fn libraries_of(node: &mut Connection) -> Result<Vec<Vec<u8>>> {
    let reply = node.call(&["FUNCTION", "DUMP"])?;
    payload_libraries(reply.as_bytes().unwrap_or_default()).map_err(|problem| node.error(problem))
}

fn serving_shards(nodes: &Nodes) -> Result<Vec<Shard>> {
    let mut shards = nodes.shards()?;
    shards.retain(|shard| !shard.slots.is_empty());
    match unserved(&shards).len() {
        0 => Ok(shards),
        count => Reason::ClusterUnavailable.fail(format!("{count} slots have no serving primary")),
    }
}

impl Target {
    pub(crate) fn connect(nodes: &Nodes) -> Result<Self> {
        Self::connect_where(nodes, |position| position.is_closed)
    }

    fn connect_where(nodes: &Nodes, is_closed: fn(&Position) -> bool) -> Result<Self> {
        let (mut primaries, mut owners) = (Vec::new(), vec![0; SLOTS.into()]);
        for shard in serving_shards(nodes)? {
            let (node, position) = nodes.primary(&shard)?;
            if !is_closed(&position) {
                return Err(node.error("the node serves clients, so its data is not replaced"));
            }
            node.set_timeout(TIMEOUT)?;
            node.keep_alive(&["PING"])?;
            shard.slots.iter().for_each(|slot| owners[usize::from(slot.0)] = primaries.len());
            primaries.push(Primary {
                shard,
                node,
                position,
                batch: Vec::new(),
                staged_bytes: 0,
                db: 0,
                unanswered: 0,
                catalog: Catalog::default(),
                libraries: None,
                has_positions: false,
            });
        }

        Ok(Self {
            primaries,
            owners,
            functions: Scratch::new(0)?,
            definitions: Vec::new(),
            notices: Vec::new(),
            stale: Stale::of(SlotSet::new()),
            linked: LinkedKeys::default(),
            batches: Batches::default(),
            lacking: Lacking::new(),
            is_new: true,
        })
    }

    /// Deletes all keys, functions and search definitions. This must precede any write.
    pub(crate) fn clear(&mut self) -> Result {
        self.linked.is_complete = true;
        self.primaries
            .iter_mut()
            .try_for_each(|one| one.node.call(&["HOLDFAST", "LOAD-BEGIN"]).map(drop))
    }

    /// The number of keys, whether or not they fit.
    pub(crate) fn keys_held(&mut self) -> Result<u64> {
        self.flush()?;
        self.primaries.iter_mut().map(|one| Ok(one.node.position()?.keys)).sum()
    }

    /// The sources of each primary's function libraries.
    pub(crate) fn stored_libraries(&mut self) -> Result<Vec<Vec<Vec<u8>>>> {
        self.flush()?;
        self.primaries.iter_mut().map(|one| libraries_of(&mut one.node)).collect()
    }

    /// Queues one request that replaces the libraries of each primary.
    pub(crate) fn replace_libraries(&mut self, sources: &[Arc<[u8]>]) -> Result {
        self.functions.apply(&[b"FUNCTION", b"FLUSH"])?;
        sources.iter().try_for_each(|source| self.library(source))?;
        let payload = libraries_payload(self.functions.libraries(), WriterOptions::default());
        self.broadcast(0, &[b"FUNCTION", b"RESTORE", &payload, b"FLUSH"])
    }

    pub(crate) fn databases(&self) -> usize {
        self.primaries.iter().map(|one| one.position.databases).min().unwrap_or(1)
    }

    /// The sum of `maxmemory`, or `None` if it is unlimited.
    pub(crate) fn room_bytes(&self) -> Option<u64> {
        self.primaries
            .iter()
            .map(|one| Some(one.position.max_memory_bytes).filter(|max| *max > 0))
            .sum()
    }

    /// Keys with the same owner can be used in one request.
    pub(crate) fn owner(&self, key: &[u8]) -> usize {
        self.owners[usize::from(key_slot(key).0)]
    }

    /// Queues a request for the owner of `key`.
    pub(crate) fn write(&mut self, db: usize, key: &[u8], args: &[&[u8]]) -> Result {
        let owner = self.owner(key);
        self.primaries[owner].write(db, args)
    }

    pub(crate) fn broadcast(&mut self, db: usize, args: &[&[u8]]) -> Result {
        self.primaries.iter_mut().try_for_each(|primary| primary.write(db, args))
    }

    /// Sets a key in one request.
    pub(crate) fn put_whole(
        &mut self,
        db: usize,
        key: &[u8],
        value: &Value,
        at_ms: Option<i64>,
    ) -> Result {
        self.note_value(db, key, value)?;
        self.stale.renew(db, key);
        with_request(key, value, at_ms, |args| self.write(db, key, args))
    }

    /// Sets or deletes a key.
    pub(crate) fn replace(&mut self, db: usize, key: &[u8], entry: Option<Entry>) -> Result {
        match entry {
            Some((value, expiry_ms)) => self.put_whole(db, key, &value, expiry_ms),
            None => self.write(db, key, &[b"UNLINK", key]),
        }
    }

    /// Waits until every queued request has run.
    pub(crate) fn flush(&mut self) -> Result {
        if self.primaries.iter().any(|primary| primary.has_positions) {
            return self.commit_batches();
        }
        self.primaries.iter_mut().try_for_each(Primary::send)?;
        self.primaries.iter_mut().try_for_each(|primary| primary.wait(0))
    }

    /// Counts the keys. Fails if the cluster has changed since the load began.
    pub(crate) fn keys(&mut self) -> Result<u64> {
        self.flush()?;
        self.primaries.iter_mut().map(Primary::keys).sum()
    }

    /// Loads the functions, and waits until the replicas have everything. Returns the key count.
    pub(crate) fn finish(&mut self) -> Result<u64> {
        for source in self.functions.libraries() {
            self.broadcast(0, &[b"FUNCTION", b"LOAD", b"REPLACE", &source])?;
        }
        self.keys()?;
        for primary in &mut self.primaries {
            primary.await_backfills()?;
            // A replica that has failed drops out of the list.
            while let count @ 1.. = primary.shard.replicas.len() as i64
                && primary.node.call(&["WAIT", &count.to_string(), "5000"])?.as_integer()
                    < Some(count)
            {
                tracing::info!("Waiting for the replicas of {}.", primary.node.address);
                primary.keys()?;
            }
        }
        self.keys()
    }
}

/// About the size of a value in a request.
fn request_bytes(value: &Value) -> usize {
    match value.heap_bytes() {
        bytes if bytes < 4 * STEP_BYTES || matches!(value, Value::String(_)) => bytes,
        _ => saved_len(value, &limits()),
    }
}

/// Passes on the request that gives a key this value.
fn with_request(
    key: &[u8],
    value: &Value,
    expiry_ms: Option<i64>,
    take: impl FnOnce(&[&[u8]]) -> Result,
) -> Result {
    let at = IntText::new(expiry_ms.map_or(0, |at_ms| at_ms.max(1)));
    match (value, expiry_ms) {
        (Value::String(string), None) => take(&[b"SET", key, &string.text()]),
        (Value::String(string), _) => take(&[b"SET", key, &string.text(), b"PXAT", &at]),
        _ => {
            let payload =
                memory::reserve(request_bytes(value), || format!("key {}", shown(&[key])))
                    .map(|_room| dump_payload(value, &limits()))?;
            take(&[b"RESTORE", key, &at, &payload, b"REPLACE", b"ABSTTL"])
        }
    }
}

impl Sink for Target {
    fn put(&mut self, db: usize, key: &[u8], value: &Value, expiry_ms: Option<i64>) -> Result {
        if self.put_in_parts(db, key, value, expiry_ms)? {
            self.stale.renew(db, key);
            return self.note_value(db, key, value);
        }
        self.put_whole(db, key, value, expiry_ms)
    }

    /// Shards can have different libraries of one name. The first one wins.
    fn library(&mut self, source: &[u8]) -> Result {
        if self.functions.libraries().iter().any(|known| **known == *source) {
            return Ok(());
        }
        match self.functions.apply(&[b"FUNCTION", b"LOAD", source]) {
            Err(error) if self.functions.is_name_conflict(source) => {
                tracing::warn!("The shards differ in their functions; keeping the first: {error}.");
                Ok(())
            }
            result => result,
        }
    }

    /// They are written at once, so that the keys that follow are indexed as they arrive.
    fn definitions(&mut self, definitions: Definitions) -> Result {
        self.definitions.push(definitions);
        let (catalog, notices) =
            Definitions::combine(&self.definitions, &Catalog::default(), self.databases());
        self.define(&catalog, notices)
    }
}

/// Admits clients. A replica that is missed follows with the next change of its configuration file.
pub(crate) fn open(nodes: &Nodes, loaded_keys: u64) -> Result {
    let shards = serving_shards(nodes)?;
    let primaries: Vec<_> =
        shards.iter().map(|shard| nodes.primary(shard)).collect::<Result<_>>()?;
    // Once a node is open, clients may have deleted keys.
    let keys: Option<u64> =
        primaries.iter().map(|(_, one)| one.is_closed.then_some(one.keys)).sum();
    if let Some(keys) = keys.filter(|keys| *keys < loaded_keys) {
        return Reason::ContentMismatch
            .fail(format!("only {keys} of the {loaded_keys} loaded keys are left; loading again"));
    }
    // `maxmemory` may have been lowered since the load. An open node would evict the excess.
    if keys.is_some()
        && let Some((node, _)) = primaries.iter().find(|(_, one)| one.is_full)
    {
        return Err(node.out_of_memory());
    }
    for (shard, (mut primary, position)) in shards.iter().zip(primaries) {
        primary.call(&["HOLDFAST", "LOAD-END"])?;
        // Only an open node accepts this. After a restore, there is no such library.
        primary.try_call(&["FUNCTION", "DELETE", RECORD_LIBRARY])?;
        for (mut replica, _) in shard.replicas.iter().flat_map(|one| nodes.replica(one, &position))
        {
            replica.call(&["HOLDFAST", "LOAD-END"])?;
        }
    }
    Ok(())
}
