//! Finds the primaries to follow, gives each chain a base, and publishes the archive.

use std::collections::BTreeMap;
use std::thread::{ScopedJoinHandle, sleep};
use std::time::{Duration, Instant};

use super::Agent;
use super::followers::Followers;
use crate::archive::follow::SILENCE;
use crate::archive::{Archive, Catalog, Offer, Urgency};
use crate::error::{Reason, lock};
use crate::memory::transfers_max;
use crate::meter::{date, now_ms};
use crate::net::topology::Shard;
use crate::snapshot;
use crate::store::Store;

const PUBLISH_INTERVAL: Duration = Duration::from_secs(3);
/// A new shard should have its base before it gets slots.
const TOPOLOGY_INTERVAL: Duration = Duration::from_millis(200);
/// The interval without writes, while every pod is in a shard that has slots and is being read.
const STABLE_INTERVAL: Duration = Duration::from_secs(1);
/// Bounds the stream that a restore replays. A daily backup makes further bases unnecessary.
const BASE_AGE_MS_MAX: i64 = 25 * 3_600_000;
/// Each attempt fills the store, and so holds up the streams.
const FULL_RETRY: Duration = Duration::from_secs(60);
const FINISH_TIMEOUT: Duration = Duration::from_secs(20);
/// The last upload is retried for longer. The pod's grace period is 30 seconds.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(25);
/// When a cluster is deleted, its nodes begin to shut down within this time of the agent.
const FINISH_DELAY: Duration = Duration::from_secs(3);

struct Archiver<'a> {
    agent: &'a Agent,
    store: &'a dyn Store,
    archive: &'a Archive,
    followers: Followers<'a>,
}

pub(super) fn run(agent: &Agent, store: &dyn Store, archive: &Archive) {
    let archiver = &Archiver { agent, store, archive, followers: Followers::new(agent, archive) };
    std::thread::scope(|scope| {
        scope.spawn(|| archiver.publish());
        let mut bases: BTreeMap<String, ScopedJoinHandle<'_, ()>> = BTreeMap::new();
        loop {
            bases.retain(|_, thread| !thread.is_finished());
            // An agent that was replaced leaves the nodes alone.
            let shards = archive.is_owner().then(|| agent.note("nodes", agent.nodes.shards()));
            let shards = shards.flatten().unwrap_or_default();
            let stable_pods = archiver.stable_pods(&shards);
            for shard in shards {
                let may_start = bases.len() < transfers_max().div_ceil(2) || shard.slots.is_empty();
                archiver.followers.ensure(scope, &shard);
                if may_start && !bases.contains_key(&shard.id) && archiver.needs_base(&shard) {
                    bases.insert(shard.id.clone(), scope.spawn(move || archiver.take_base(&shard)));
                }
            }
            let started = Instant::now();
            let is_stable = |pods| bases.is_empty() && stable_pods >= usize::max(pods, 1);
            agent.wait(STABLE_INTERVAL, |given| (!is_stable(given.seeds.len())).then_some(()));
            sleep(TOPOLOGY_INTERVAL.saturating_sub(started.elapsed()));
        }
    });
}

/// Archives every write up to now. If shards are shutting down, it also waits for their last ones.
pub(super) fn finish(agent: &Agent, store: &dyn Store, archive: &Archive) {
    tracing::info!("Finishing the archive.");
    let (started, asked_ms) = (Instant::now(), now_ms());
    let (mut last_ms, mut advanced) = (0, started);
    while started.elapsed() < FINISH_TIMEOUT && advanced.elapsed() < SILENCE {
        let catalog = archive.with_catalog(|catalog| catalog.clone());
        if catalog.last_ms() > last_ms {
            (last_ms, advanced) = (catalog.last_ms(), Instant::now());
        }
        let is_done = if catalog.is_stopping() {
            catalog.has_stopped()
        } else {
            started.elapsed() > FINISH_DELAY && catalog.end_ms() > Some(asked_ms)
        };
        if is_done {
            break;
        }
        sleep(Duration::from_millis(50));
    }
    archive.with_catalog(Catalog::seal);
    while archive.is_owner()
        && !publish(agent, store, archive, Urgency::Checkpoint)
        && started.elapsed() < UPLOAD_TIMEOUT
    {
        sleep(Duration::from_secs(1));
    }
    if let Some((_, end_ms)) = archive.offer().windows.pop() {
        tracing::info!("The archive ends at {}.", date(end_ms));
    }
}

/// False after an error.
fn publish(agent: &Agent, store: &dyn Store, archive: &Archive, urgency: Urgency) -> bool {
    // The upload may take long to fail. `archived_ms` stays as it is until then: after an idle
    // period, it would go back by minutes for the duration of an upload that succeeds.
    let is_behind = archive.offer().is_behind;
    lock(&agent.state).is_behind = is_behind;
    let is_stored = agent.note("upload", archive.publish(store, agent.now(), urgency)).is_some();
    let Offer { windows, archived_ms, is_behind, is_unfinished } = archive.offer();
    let mut state = lock(&agent.state);
    (state.windows, state.archived_ms) = (windows, archived_ms);
    (state.is_behind, state.is_unfinished) = (is_behind, is_unfinished);
    is_stored
}

impl Archiver<'_> {
    fn publish(&self) {
        loop {
            let started = Instant::now();
            if !publish(self.agent, self.store, self.archive, Urgency::IfDue) {
                sleep(Duration::from_secs(1));
            }
            self.archive.wait_for_object(PUBLISH_INTERVAL.saturating_sub(started.elapsed()));
        }
    }

    /// The pods of the shards that need no close watch. Under writes all do: a successor must be
    /// found before its backlog has moved on.
    fn stable_pods(&self, shards: &[Shard]) -> usize {
        let is_idle = now_ms() - self.archive.written_ms() > SILENCE.as_millis() as i64;
        let is_stable = |shard: &&Shard| {
            is_idle && !shard.slots.is_empty() && self.followers.stream_of(shard).is_some()
        };
        shards.iter().filter(is_stable).map(|shard| 1 + shard.replicas.len()).sum()
    }

    fn needs_base(&self, shard: &Shard) -> bool {
        let Some(stream) = self.followers.stream_of(shard) else { return false };
        let Ok(key) = self.store.keys().map(|keys| keys.current()) else { return false };
        self.archive.needs_base(&stream, now_ms() - BASE_AGE_MS_MAX, key.as_deref())
            && !lock(&self.agent.state).failures.contains_key("upload")
    }

    fn take_base(&self, shard: &Shard) {
        let started = Instant::now();
        let upload = || snapshot::take(&self.agent.nodes, shard, self.store, |_, _| {});
        let result = self.archive.add_base(upload);
        let is_full = result.as_ref().is_err_and(|error| error.reason == Reason::StoreFull);
        if self.agent.note("base", result).is_none() {
            // A node spends at most half of its time on snapshots that fail.
            sleep(started.elapsed().max(if is_full { FULL_RETRY } else { Duration::ZERO }));
        }
    }
}
