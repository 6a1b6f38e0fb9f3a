//! The agent's archive, backups and retention, driven in steps instead of by its threads.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::SeqCst};

use super::cluster::{Cluster, Image};
use super::memory::Memory;
use crate::archive::{Archive, Urgency};
use crate::backup::Collected;
use crate::error::Result;
use crate::mandate::Moment;
use crate::net::random_id;
use crate::retention::{Requests, Retention, Run};
use crate::store::Store;

pub(super) struct Agent {
    pub(super) store: Memory,
    pub(super) archive: Archive,
    pub(super) retention: Retention,
    pub(super) requests: Requests,
    pub(super) contact_ms: Option<i64>,
    clock: Arc<AtomicI64>,
    /// The ID, the start and the snapshots of the backup in progress.
    backup: Option<(String, i64, Collected)>,
    /// The snapshots that it has read, and has yet to upload.
    bases: Vec<Image>,
    shard: Option<Image>,
}

impl Agent {
    pub(super) fn start(cluster: &Cluster, retention_ms: Option<i64>) -> Self {
        Self {
            store: cluster.store.for_new_process(),
            archive: Archive::new(random_id().unwrap(), true, retention_ms),
            retention: Retention::new(retention_ms),
            requests: Requests::default(),
            contact_ms: None,
            clock: Arc::clone(&cluster.clock),
            backup: None,
            bases: Vec::new(),
            shard: None,
        }
    }

    pub(super) fn now(&self) -> Moment {
        Moment { now_ms: self.clock.load(SeqCst), contact_ms: self.contact_ms }
    }

    pub(super) fn contact(&mut self) {
        self.contact_ms = Some(self.now().now_ms);
    }

    pub(super) fn back_up(&mut self, id: &str) {
        let started_ms = self.now().now_ms;
        self.backup.get_or_insert_with(|| (id.to_owned(), started_ms, Collected::default()));
    }

    pub(super) fn is_backing_up(&self) -> bool {
        self.backup.is_some()
    }

    pub(super) fn backups(&self) -> Vec<String> {
        self.retention.backups().unwrap_or_default().iter().map(|one| one.id.clone()).collect()
    }

    /// Reads the streams and the snapshots that are due: one for a backup, so that slots move
    /// between them.
    pub(super) fn read(&mut self, cluster: &mut Cluster) {
        let (key, since_ms) = (self.store.keys().unwrap().current(), cluster.now_ms() - 90_000_000);
        for shard in &mut cluster.shards {
            shard.feed(&self.archive);
            if self.archive.needs_base(&shard.position.stream, since_ms, key.as_deref()) {
                self.bases.push(shard.image());
            }
        }
        if let Some((_, _, collected)) = &self.backup {
            let mut shards = cluster.shards.iter_mut();
            let next = shards.rfind(|shard| shard.mark.slots.intersects(&collected.missing()));
            self.shard = next.map(|shard| shard.image());
        }
    }

    /// Uploads the snapshots, and completes the backup once it has all.
    pub(super) fn upload(&mut self) -> Result {
        let (store, now_ms) = (&self.store, self.now().now_ms);
        for image in std::mem::take(&mut self.bases) {
            self.archive.add_base(|| image.upload(store))?;
        }
        let Some((id, started_ms, collected)) = &mut self.backup else { return Ok(()) };
        if let Some(image) = self.shard.take() {
            collected.add(image.upload(store)?);
        } else if collected.missing().is_empty() {
            let backup = match (store as &dyn Store).manifests([&*id])?.pop() {
                Some(backup) => backup,
                None => collected.complete(store, id, *started_ms, now_ms)?,
            };
            self.archive.with_catalog(|all| backup.snapshots().for_each(|one| all.add_base(one)));
            self.retention.add(backup);
            self.backup = None;
        }
        Ok(())
    }

    pub(super) fn publish(&self, urgency: Urgency) -> Result {
        self.archive.publish(&self.store, self.now(), urgency)
    }

    pub(super) fn run_retention(&mut self) -> Result {
        self.maintain(false)
    }

    fn maintain(&mut self, is_thorough: bool) -> Result {
        let Self { store, archive, retention, requests, contact_ms, clock, .. } = self;
        let clock = &|| Moment { now_ms: clock.load(SeqCst), contact_ms: *contact_ms };
        retention.run(&Run { store, archive, requests, clock }, is_thorough)
    }

    /// Everything that is due.
    pub(super) fn work(&mut self) -> Result {
        let result = self.upload().and(self.publish(Urgency::IfDue));
        if self.is_backing_up() {
            return result;
        }
        let has_doubt = self.archive.take_doubt();
        if has_doubt || self.retention.is_due(&self.requests, self.now()) {
            return result.and(self.maintain(has_doubt));
        }
        result
    }
}
