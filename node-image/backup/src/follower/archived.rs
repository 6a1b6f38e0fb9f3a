//! A cluster's continuous archive as a source. It only reads the store.
//!
//! Each chain is a shard, and ends at a mark: only there are its slots and its time known. With a
//! delay, that is the last mark which is old enough, and the whole view is as of then. A chain
//! always goes by its newest stream, so a position that is ahead of the view is still within it.

mod backed;
mod copy;
mod ends;
mod namesakes;
mod streams;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use holdfast_wire::backup_agent::RecoveryJob;
use holdfast_wire::slot::SlotSet;

use super::{Destination, ShardView, Size, Source, View};
use crate::archive::Chain;
use crate::error::{Error, Reason, Result};
use crate::meter::{date, now_ms};
use crate::restore::clusters;
use crate::store::Bucket;
use crate::target::Target;
pub(crate) use backed::Backed;
use ends::Scans;
pub(crate) use ends::scan_anything;
use namesakes::{Namesakes, first_content_ms};
use streams::Streams;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Archived {
    streams: Streams,
    delay_ms: i64,
    scans: Scans,
    namesakes: Namesakes,
    /// The last view, and when it was made.
    view: Option<(Instant, Result<View>)>,
    /// By the name of a shard in that view, the index of its chain.
    chains: BTreeMap<String, usize>,
    /// The archive has no state as old as the delay, so the view is of its oldest, at this time.
    /// Only slots that have never had data may take that.
    early_ms: Option<i64>,
    /// Every slot has data, which is complete up to this time.
    held_ms: Option<i64>,
    /// The IDs of the bases that could not be read.
    damaged: BTreeSet<String>,
    /// By the name of a shard, its size and until when that is used.
    sizes: BTreeMap<(String, copy::Effort), (Size, Instant)>,
}

impl Archived {
    pub(crate) fn new(job: &RecoveryJob, delay_ms: i64) -> Self {
        Self {
            streams: Streams::new(job),
            delay_ms,
            scans: Scans::default(),
            namesakes: Namesakes::default(),
            view: None,
            chains: BTreeMap::new(),
            early_ms: None,
            held_ms: None,
            damaged: BTreeSet::new(),
            sizes: BTreeMap::new(),
        }
    }

    fn poll(&mut self) -> Result<View> {
        self.streams.poll(self.delay_ms)?;
        let (found, catalog) = (&self.streams.found, &self.streams.found.history.catalog);
        let mut at_ms = if self.delay_ms > 0 { now_ms() - self.delay_ms } else { i64::MAX };
        if let Some(error) = found.unreadable.as_ref().filter(|_| at_ms > catalog.last_ms()) {
            return Err(error.clone());
        }
        let origin = catalog.origin.clone().ok_or_else(|| {
            Reason::SourceUnavailable.error(
                "the store has no continuous archive that a standby can follow; the source needs \
                 spec.backup with a continuous archive, and a node image as new as this cluster's",
            )
        })?;
        let window = (self.delay_ms > 0).then(|| catalog.windows().into_iter());
        let window = window.and_then(|mut all| all.find(|(_, to_ms)| *to_ms > origin.since_ms));
        // The state of a second is that at the first mark within it.
        let oldest_ms = window.map(|(from_ms, _)| from_ms.max(origin.since_ms).saturating_add(999));
        let oldest_ms = oldest_ms.filter(|oldest_ms| *oldest_ms > at_ms);
        // Data that is old enough needs only the streams, and no base.
        self.early_ms = oldest_ms.filter(|_| self.held_ms.is_none_or(|held_ms| held_ms > at_ms));
        at_ms = self.early_ms.unwrap_or(at_ms);
        let (shards, failure) = self.scans.shards(&self.streams, &origin, at_ms)?;
        self.chains = shards.iter().map(|(index, shard)| (shard.name.clone(), *index)).collect();
        self.sizes.retain(|_, (_, until)| *until > Instant::now());
        let shards = shards.into_iter().map(|(_, shard)| shard).collect();
        let (cluster, is_standalone) = (origin.cluster_id, origin.is_standalone);
        let mut view = View { cluster, is_standalone, shards, ..View::default() };
        view.failure = failure.or(oldest_ms.map(too_young)).filter(|_| !view.unserved().is_empty());
        Ok(view)
    }

    fn chain(&self, shard: &ShardView) -> Result<&Chain> {
        let index = self.chains.get(&shard.name);
        let chain = index.and_then(|index| self.streams.found.history.catalog.chains.get(*index));
        chain.ok_or_else(|| Reason::SourceUnavailable.error(format!("lost {}", shard.name)))
    }
}

fn too_young(oldest_ms: i64) -> Error {
    Reason::OutsideWindow.error(format!(
        "the archive begins at {}, which is later than spec.standby.archive.delay allows; wait, \
         lower the delay, or raise the retention of the source's backups above it",
        date(oldest_ms)
    ))
}

fn is_damage(error: &Error) -> bool {
    matches!(error.reason, Reason::MissingObject | Reason::CorruptObject)
}

impl Source<Target> for Archived {
    fn view(&mut self) -> Result<View> {
        if let Some((_, view)) = self.view.as_ref().filter(|(at, _)| at.elapsed() < POLL_INTERVAL) {
            return view.clone();
        }
        let view = self.poll();
        self.view = Some((Instant::now(), view.clone()));
        view
    }

    fn settle(&mut self, _: &View, target: &mut Target) -> Result {
        let positions = target.positions();
        let is_whole = positions.slots_where(|one| one.time_ms > 0) == SlotSet::full();
        self.held_ms = positions.iter().map(|(_, one)| one.time_ms).min().filter(|_| is_whole);
        if self.early_ms.is_some() && self.held_ms.is_some_and(|ms| ms < now_ms() - self.delay_ms) {
            self.view = None;
        }
        Ok(())
    }

    fn doubt(&mut self, target: &Target) -> Option<Error> {
        // This cluster's own backups may have the source's name too.
        let own_id = &target.identity().cluster_id;
        let is_own = |name: &str| name.rsplit_once('.').is_some_and(|it| own_id.starts_with(it.1));
        let (location, catalog) = (&self.streams.job.location, &self.streams.found.history.catalog);
        let list = || Some(clusters(location).ok()?.into_iter().filter(|it| !is_own(it)).collect());
        let began =
            |name: &str| first_content_ms(&Bucket::new(location).ok()?.within(name)).ok()?;
        let archived_ms = catalog.origin.as_ref()?.since_ms..catalog.last_ms();
        self.namesakes.doubt((self.streams.directory()?, archived_ms), now_ms(), list, began)
    }

    fn read(&mut self, shard: &ShardView, from: u64, bytes_max: usize) -> Result<Option<Vec<u8>>> {
        if let Some(oldest_ms) = self.early_ms {
            let is_kept = self.streams.find(shard, from).is_some();
            return if is_kept { Ok(Some(Vec::new())) } else { Err(too_young(oldest_ms)) };
        }
        let error = match self.streams.read_all(shard, from, bytes_max) {
            Err(error) if is_damage(&error) => error,
            result => return result.map(Some),
        };
        // Without a later base, a copy would need the same bytes. They may still arrive.
        let base = self.base(shard).filter(|base| base.offset > from);
        if base.is_none() && !shard.slots.is_empty() {
            return Err(error);
        }
        tracing::warn!("The archive has a gap: {error}.");
        Ok(None)
    }

    fn copy(&mut self, shard: &ShardView, slots: &SlotSet, target: &mut Target) -> Result<u64> {
        self.copy_slots(shard, slots, target)
    }

    fn size(&mut self, shard: &ShardView) -> Result<Option<Size>> {
        self.measure(shard, copy::Effort::Header).map(Some)
    }

    fn exact_size(&mut self, shard: &ShardView) -> Result<Option<Size>> {
        self.measure(shard, copy::Effort::Replay).map(Some)
    }
}
