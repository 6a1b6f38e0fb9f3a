//! Copies some slots of a primary. Its snapshot has all of its keys, and the others are skipped.

use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_store::rdb::Item;
use holdfast_store::value::Value;
use holdfast_wire::ledger::SourcePosition;
use holdfast_wire::slot::{SlotSet, key_slot};

use super::Foreign;
use crate::error::{Reason, Result};
use crate::follower::{Destination, ShardView};
use crate::import::number;
use crate::import::psync::request_snapshot;
use crate::import::search::Search;
use crate::import::source::TIMEOUT;
use crate::meter::now_ms;
use crate::psync::Snapshot;
use crate::target::{Target, no_database};

/// Each snapshot is a fork of the source, so the delay before the next one doubles up to this.
const DELAY_MAX: Duration = Duration::from_secs(300);
/// An attempt of an import ends if it needs the same slots again so soon, and the next one waits.
const IMPORT_DELAY: Duration = Duration::from_secs(60);

/// The last full synchronization with one address.
pub(super) struct LastSync {
    slots: SlotSet,
    /// The stream that continues it, or why it has failed.
    result: Result<String>,
    ended: Instant,
    delay: Duration,
}

/// A copy in progress.
pub(crate) struct Transfer {
    address: String,
    pub(crate) slots: SlotSet,
    snapshot: Snapshot,
    /// That of the slots at its end.
    pub(crate) position: SourcePosition,
    libraries: Vec<Arc<[u8]>>,
}

impl Transfer {
    pub(crate) fn is_ended(&self) -> bool {
        self.snapshot.is_ended()
    }
}

impl Foreign<'_> {
    /// Fails for a while after a copy of these slots that has failed, or has not lasted.
    pub(super) fn check_pace(&self, shard: &ShardView, slots: &SlotSet) -> Result {
        let is_recent =
            |last: &&LastSync| last.ended.elapsed() < last.delay && last.slots.intersects(slots);
        let Some(last) = self.syncs.get(&shard.name).filter(is_recent) else { return Ok(()) };
        if last.result.clone()? != shard.end.stream {
            return Ok(());
        }
        let cause = self.cause.as_ref().map(|cause| format!(", after: {cause}"));
        Reason::SourceUnavailable.fail(format!(
            "the stream of {} cannot be continued soon after a copy; raise its repl-backlog-size{}",
            shard.name,
            cause.unwrap_or_default()
        ))
    }

    fn note_sync(&mut self, address: &str, slots: &SlotSet, result: Result<String>) {
        self.syncs.retain(|_, last| last.ended.elapsed() < 2 * DELAY_MAX);
        let first = if self.is_import { IMPORT_DELAY } else { Duration::from_secs(1) };
        let delay = self.syncs.get(address).map_or(first, |last| DELAY_MAX.min(2 * last.delay));
        let last = LastSync { slots: slots.clone(), result, ended: Instant::now(), delay };
        self.syncs.insert(address.to_owned(), last);
    }

    /// Asks for a snapshot, and writes nothing. `None` if the source forbids that.
    pub(crate) fn request(&mut self, address: &str, slots: &SlotSet) -> Result<Option<Transfer>> {
        let primary = self.primaries.iter_mut().find(|one| one.server.address == address);
        let (primary, time_ms) = (primary.ok_or_else(|| super::lost(address))?, now_ms());
        let Some(snapshot) = request_snapshot(&self.source, primary)? else { return Ok(None) };
        // This connection has seen the keys, so the snapshot is not that of a restarted server.
        let now = primary.view().inspect_err(|_| _ = self.broken.insert(address.to_owned()))?;
        if now.end.stream != snapshot.point.stream {
            return Err(primary.server.error("the address leads to another server by now"));
        }
        let (cluster, point) = (self.source.job.address.clone(), Some(snapshot.point.clone()));
        let position = SourcePosition { cluster, point, time_ms, ..SourcePosition::default() };
        let (address, slots) = (address.to_owned(), slots.intersection(&now.slots));
        Ok(Some(Transfer { address, slots, snapshot, position, libraries: Vec::new() }))
    }

    /// True if [`Foreign::receive`] has something to do.
    pub(crate) fn poll(&mut self, transfer: &mut Transfer) -> Result<bool> {
        transfer.snapshot.poll(TIMEOUT).map_err(|error| {
            match self.primaries.iter_mut().find(|one| one.server.address == transfer.address) {
                Some(primary) => primary.explain_drop(error, "replica"),
                None => error,
            }
        })
    }

    /// Queues the search definitions, so that the keys are indexed as they arrive.
    pub(crate) fn begin(&mut self, transfer: &Transfer, target: &mut Target) -> Result {
        self.open_streams(target)?;
        self.with(&transfer.address, |_, primary, stream| {
            stream.followed = stream.followed.difference(&transfer.slots);
            stream.router.recopies.retain(&stream.followed);
            stream.is_recalled &= !stream.followed.is_empty();
            primary.search = Search::default();
            primary.ask_definitions(target.databases())
        })?;
        self.mirror_streams(target)
    }

    /// Passes on the keys that have arrived. Returns their number, and that of the bytes.
    pub(crate) fn receive(
        &mut self,
        transfer: &mut Transfer,
        mut put: impl FnMut(usize, &[u8], &Value, Option<i64>) -> Result,
    ) -> Result<(u64, u64)> {
        let (Transfer { address, slots, snapshot, position, libraries }, mut keys) = (transfer, 0);
        let bytes = self.with(address, |_, primary, stream| {
            snapshot.parse(|item| {
                match item {
                    Item::Entry { db, key, value, expires_at_ms, .. }
                        if slots.contains(key_slot(&key)) =>
                    {
                        keys += 1;
                        stream.router.note_loaded(db as usize, &key, &value);
                        put(db as usize, &key, &value, expires_at_ms.map(|at| at as i64))?;
                    }
                    Item::Library(source) => libraries.push(source.into()),
                    Item::Aux { key, value } if key == b"repl-stream-db" => {
                        position.db = number(&value);
                    }
                    Item::Aux { key, value } => primary.search.read_aux(&key, &value)?,
                    _ => {}
                }
                Ok(())
            })
        })?;
        Ok((keys, bytes))
    }

    /// Follows the stream after the snapshot, and queues its libraries and definitions.
    pub(crate) fn end(&mut self, transfer: Transfer, target: &mut Target) -> Result {
        let Transfer { address, slots, snapshot, libraries, .. } = transfer;
        self.note_sync(&address, &slots, Ok(snapshot.point.stream.clone()));
        self.with(&address, |_, primary, stream| {
            stream.links.continue_after(snapshot);
            stream.followed = stream.followed.union(&slots);
            primary.search.on_snapshot_end();
            stream.router.set_libraries(&libraries)
        })?;
        self.approved = self.approved.difference(&slots);
        self.mirror_streams(target)
    }

    /// Copies slots that may have readers. The other streams are only received meanwhile.
    pub(super) fn swap(&mut self, address: &str, slots: &SlotSet, to: &mut Target) -> Result<u64> {
        let info = self.with(address, |_, primary, _| primary.info())?;
        if let Some(db) = info.databases().into_keys().find(|db| *db >= to.databases()) {
            return Err(no_database(db));
        }
        let requested = self.request(address, slots);
        let swapped = requested.and_then(|one| one.map(|one| self.swap_in(one, to)).transpose());
        let swapped =
            swapped.inspect_err(|error| self.note_sync(address, slots, Err(error.clone())));
        swapped?.ok_or_else(|| {
            Reason::InvalidSettings.error(format!(
                "{address} forbids replication; allow PSYNC and REPLCONF for the user of \
                 spec.standby.source, or use spec.bootstrap.import instead"
            ))
        })
    }

    fn swap_in(&mut self, mut transfer: Transfer, to: &mut Target) -> Result<u64> {
        self.begin(&transfer, to)?;
        to.commit()?;
        let position = &transfer.position;
        let mut copy = to.begin_copy(&transfer.slots, &position.cluster, !self.source.is_cluster);
        let mut bytes = 0;
        while !transfer.is_ended() {
            self.streams.values_mut().for_each(|stream| stream.links.pump());
            if self.poll(&mut transfer)? {
                bytes +=
                    self.receive(&mut transfer, |db, key, it, at| copy.put(db, key, it, at))?.1;
            } else {
                std::thread::sleep(Duration::from_millis(1));
            }
        }
        copy.finish_keys(transfer.position.clone())?;
        self.end(transfer, to).map(|()| bytes)
    }
}
