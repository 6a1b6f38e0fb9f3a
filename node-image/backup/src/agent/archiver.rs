//! Keeps a follower on every primary, gives each chain a base, and publishes the archive.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::thread::{ScopedJoinHandle, sleep};
use std::time::{Duration, Instant};

use super::Agent;
use crate::archive::Archive;
use crate::archive::follow::Follower;
use crate::error::lock;
use crate::format::OBJECT_BYTES_MAX;
use crate::meter::now_ms;
use crate::net::topology::Shard;
use crate::snapshot;
use crate::store::Store;

const PUBLISH_INTERVAL: Duration = Duration::from_secs(3);
/// A new shard should have its base before it gets slots.
const TOPOLOGY_INTERVAL: Duration = Duration::from_millis(200);
/// Bounds the stream that a restore replays. A daily backup makes further bases unnecessary.
const BASE_AGE_MS_MAX: i64 = 25 * 3_600_000;
const BASES_AT_ONCE: usize = 2;

struct Archiver<'a> {
    agent: &'a Agent,
    store: &'a dyn Store,
    archive: &'a Archive,
    /// By node ID, the stream that is being followed.
    streams: Mutex<BTreeMap<String, String>>,
}

pub(super) fn run(agent: &Agent, store: &dyn Store, archive: &Archive) {
    let archiver = &Archiver { agent, store, archive, streams: Mutex::default() };
    std::thread::scope(|scope| {
        scope.spawn(|| archiver.publish());
        let [mut followers, mut bases]: [BTreeMap<String, ScopedJoinHandle<'_, ()>>; 2] =
            Default::default();
        loop {
            followers.retain(|_, thread| !thread.is_finished());
            bases.retain(|_, thread| !thread.is_finished());
            for shard in agent.note("nodes", agent.nodes.shards()).unwrap_or_default() {
                let may_start = bases.len() < BASES_AT_ONCE || shard.slots.is_empty();
                if !followers.contains_key(&shard.id) {
                    followers
                        .insert(shard.id.clone(), scope.spawn(move || archiver.follow(&shard)));
                } else if may_start && !bases.contains_key(&shard.id) && archiver.needs_base(&shard)
                {
                    bases.insert(shard.id.clone(), scope.spawn(move || archiver.take_base(&shard)));
                }
            }
            sleep(TOPOLOGY_INTERVAL);
        }
    });
}

impl Archiver<'_> {
    fn publish(&self) {
        loop {
            let started = Instant::now();
            match self
                .agent
                .note("upload", self.archive.publish(self.store))
                .map(|all| all.windows())
            {
                Some(windows) => lock(&self.agent.state).windows = windows,
                None => sleep(Duration::from_secs(1)),
            }
            while started.elapsed() < PUBLISH_INTERVAL
                && self.archive.pending_bytes() < OBJECT_BYTES_MAX
            {
                sleep(Duration::from_millis(20));
            }
        }
    }

    fn follow(&self, shard: &Shard) {
        let follower = Follower::connect(&self.agent.nodes, shard, self.archive);
        let Some(follower) = self.agent.note("stream", follower) else { return };
        lock(&self.streams).insert(shard.id.clone(), follower.stream.clone());
        self.agent.note("stream", follower.run(self.archive));
        lock(&self.streams).remove(&shard.id);
    }

    fn needs_base(&self, shard: &Shard) -> bool {
        let Some(stream) = lock(&self.streams).get(&shard.id).cloned() else { return false };
        let is_due = self.archive.with_catalog(|catalog| {
            let newest = catalog.open_chain(&stream).map(|chain| chain.usable_bases().next_back());
            newest.is_some_and(|base| {
                base.is_none_or(|base| now_ms() - base.mark.time_ms > BASE_AGE_MS_MAX)
            })
        });
        is_due && !lock(&self.agent.state).failures.contains_key("upload")
    }

    fn take_base(&self, shard: &Shard) {
        let started = Instant::now();
        match self
            .agent
            .note("base", snapshot::take(&self.agent.nodes, shard, self.store, |_, _| {}))
        {
            Some(base) => self.archive.with_catalog(|catalog| catalog.add_base(&base)),
            // A node spends at most half of its time on snapshots that fail.
            None => sleep(started.elapsed()),
        }
    }
}
