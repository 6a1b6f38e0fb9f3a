//! Takes a backup: snapshots until each slot is in one, and then the manifest.
//!
//! A snapshot states which slots it has whole. A slot that moved between two snapshots is in both
//! or in neither. The first case is harmless, because both were taken after the backup began. In
//! the second, and after a node has failed, the slot's current owner is read again.

use std::time::{Duration, Instant};

use holdfast_wire::slot::{SLOTS, SlotSet};

use crate::error::{Reason, Result};
use crate::format::{Manifest, ShardBackup, Snapshot, to_document};
use crate::meter::{Meter, now_ms};
use crate::net::Nodes;
use crate::snapshot;
use crate::store::{Store, in_parallel};

/// A backup fails once it has gained no slot for this long and in this many attempts.
const RETRY_FOR: Duration = Duration::from_secs(120);
const ATTEMPTS_MIN: u32 = 3;

/// The snapshots of a backup so far.
#[derive(Default)]
pub(crate) struct Collected(pub(crate) Vec<ShardBackup>);

impl Collected {
    pub(crate) fn missing(&self) -> SlotSet {
        self.0.iter().fold(SlotSet::full(), |rest, shard| rest.difference(&shard.slots))
    }

    pub(crate) fn add(&mut self, snapshot: Snapshot) {
        self.0.push(ShardBackup { slots: SlotSet::new(), snapshot });
        self.0.sort_by_key(|one| {
            std::cmp::Reverse((one.snapshot.mark.epoch, one.snapshot.mark.time_ms))
        });
        let mut rest = SlotSet::full();
        self.0.retain_mut(|shard| {
            shard.slots = shard.snapshot.mark.slots.intersection(&rest);
            rest = rest.difference(&shard.slots);
            !shard.slots.is_empty()
        });
    }

    /// Writes the manifest, unless another agent has completed the same backup.
    pub(crate) fn complete(
        &self,
        store: &dyn Store,
        id: &str,
        started_ms: i64,
        completed_ms: i64,
    ) -> Result<Manifest> {
        let (name, id, shards) = (Manifest::name(id), id.to_owned(), self.0.clone());
        let manifest = Manifest { id, started_ms, completed_ms, shards, is_kept: false };
        match store.replace(&name, to_document(&name, &manifest)?, None)? {
            Some(_) => Ok(manifest),
            None => Reason::StoreUnavailable.fail(format!("{name} was written meanwhile")),
        }
    }
}

/// Returns the backup with this ID, which an earlier process may have completed.
pub(crate) fn take(nodes: &Nodes, store: &dyn Store, id: &str, meter: &Meter) -> Result<Manifest> {
    meter.start(SLOTS.into(), format!("taking backup {id}"));
    let (name, started_ms, mut collected) = (Manifest::name(id), now_ms(), Collected::default());
    let attempt = |collected: &mut Collected| {
        if let Some(manifest) = store.document(&name)? {
            return Ok(manifest);
        }
        collect(nodes, store, collected, meter)?;
        collected.complete(store, id, started_ms, now_ms())
    };
    let (mut advanced, mut failures) = (Instant::now(), 0);
    loop {
        let missing = collected.missing();
        let error = match attempt(&mut collected) {
            Err(error) if error.reason.is_transient() => error,
            Err(error) if error.reason == Reason::StoreFull && !collected.missing().is_empty() => {
                let parts = collected.0.iter().flat_map(|shard| shard.snapshot.part_names());
                // Retention removes what is left.
                let _ = store.delete(&parts.collect::<Vec<_>>());
                return Err(error);
            }
            result => return result,
        };
        failures += 1;
        if collected.missing() != missing {
            (advanced, failures) = (Instant::now(), 0);
        } else if advanced.elapsed() > RETRY_FOR && failures >= ATTEMPTS_MIN {
            return Err(error);
        }
        tracing::warn!("Backup {id} is not complete yet: {error}.");
        meter.update(|progress| progress.failure = Some((&error).into()));
        std::thread::sleep(Duration::from_millis(200 << failures.min(5)));
    }
}

fn collect(nodes: &Nodes, store: &dyn Store, collected: &mut Collected, meter: &Meter) -> Result {
    let missing = collected.missing();
    meter.update(|progress| progress.done = u64::from(SLOTS - missing.len()));
    let mut shards = nodes.shards()?;
    shards.retain(|shard| shard.slots.intersects(&missing));
    let read = |shard: &crate::net::topology::Shard| {
        let (slots, mut read, mut done) =
            (u64::from(shard.slots.intersection(&missing).len()), 0, 0);
        snapshot::take(nodes, shard, store, |bytes, estimate| {
            read += bytes;
            let before = std::mem::replace(&mut done, slots * read / estimate.max(read + 1));
            meter.add(done - before, bytes);
        })
    };
    let mut failure = None;
    in_parallel(&shards, read, |result| {
        match result {
            Ok(snapshot) => collected.add(snapshot),
            Err(error) if error.reason.is_transient() => failure = Some(error),
            Err(error) => return Err(error),
        }
        Ok(true)
    })?;
    match collected.missing().len() {
        0 => Ok(()),
        count => Err(failure.unwrap_or_else(|| {
            Reason::ClusterUnavailable
                .error(format!("{count} slots are moving or have no serving primary"))
        })),
    }
}
