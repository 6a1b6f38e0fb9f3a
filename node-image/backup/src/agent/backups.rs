//! The agent of `spec.backup`. Backups, verifications and retention run one after the other.

use std::time::Duration;

use holdfast_wire::backup_agent::{BackupJob, Instructions, StoredBackup, Task};

use super::{Agent, archiver};
use crate::archive::{Archive, Urgency};
use crate::error::{Reason, Result, lock};
use crate::meter::Meter;
use crate::net::random_id;
use crate::restore::Selection;
use crate::retention::{Requests, Retention, Run};
use crate::store::Store;
use crate::{backup, restore};

struct Backups<'a> {
    agent: &'a Agent,
    store: &'a dyn Store,
    archive: &'a Archive,
    retention: Retention,
    is_continuous: bool,
}

pub(super) fn run(agent: &Agent, job: &BackupJob, store: &dyn Store) -> Result {
    let archive = &Archive::new(format!("{:.8}", random_id()?), job.continuous, job.retention_ms);
    let mut signals = signal_hook::iterator::Signals::new([signal_hook::consts::SIGTERM])
        .map_err(|error| Reason::InvalidSettings.error(error))?;
    let retention = Retention::new(job.retention_ms);
    let mut backups = Backups { agent, store, archive, retention, is_continuous: job.continuous };
    std::thread::scope(|scope| {
        scope.spawn(move || {
            signals.forever().next();
            if job.continuous {
                archiver::finish(agent, store, archive);
            }
            std::process::exit(0);
        });
        if job.continuous {
            scope.spawn(|| archiver::run(agent, store, archive));
        }
        loop {
            backups.step();
        }
    })
}

impl Backups<'_> {
    fn step(&mut self) {
        let agent = self.agent;
        let has_doubt = self.archive.take_doubt();
        if has_doubt || self.retention.is_due(&self.requests(), agent.now()) {
            self.maintain(has_doubt);
        }
        agent.note("keys", self.retention.check_keys(self.store, self.archive));
        let is_new = |task: &&Task| !lock(&agent.tasks).contains_key(&task.key());
        let next = |instructions: &Instructions| instructions.tasks.iter().find(is_new).cloned();
        if let Some(task) = agent.wait(Duration::from_secs(1), next) {
            let meter = lock(&agent.tasks).entry(task.key()).or_default().clone();
            let result = match task.verify {
                Some(_) => self.verify(&task.backup, &meter),
                None => self.take(&task.backup, &meter),
            };
            let is_missing = result.as_ref().is_err_and(|why| why.reason == Reason::MissingObject);
            self.report();
            meter.finish(result);
            self.maintain(is_missing);
        }
    }

    fn requests(&self) -> Requests {
        let Instructions { keep, delete, .. } = lock(&self.agent.state).instructions.clone();
        Requests { keep, delete }
    }

    fn maintain(&mut self, is_thorough: bool) {
        let Self { agent, store, archive, .. } = *self;
        // The mandate is read first, so that the requests are at least as new as it is.
        let (has_mandate, requests) = (agent.now().has_mandate(), self.requests());
        let clock = || agent.now().with_mandate_if(has_mandate);
        let run = Run { store, archive, requests: &requests, clock: &clock };
        let result = self.retention.run(&run, is_thorough);
        // Once the backups are reported, the operator takes missing windows for lost ones.
        let windows = archive.offer().windows;
        lock(&agent.state).windows = windows;
        self.report();
        agent.note("store", result);
    }

    fn report(&self) {
        let backups = self.retention.backups().map(|backups| {
            let entries = backups.into_iter().map(|backup| {
                let stored = StoredBackup {
                    started_ms: backup.started_ms,
                    completed_ms: backup.completed_ms,
                    stored_bytes: backup.stored_bytes(),
                    is_kept: backup.is_kept,
                };
                (backup.id.clone(), stored)
            });
            entries.collect()
        });
        let mut deleted = self.requests().delete;
        deleted.retain(|id| self.retention.is_deleted(id));
        let mut state = lock(&self.agent.state);
        (state.backups, state.deleted) = (backups, deleted);
    }

    fn take(&mut self, id: &str, meter: &Meter) -> Result<String> {
        let manifest = backup::take(&self.agent.nodes, self.store, id, meter)?;
        if self.is_continuous {
            let archive = self.archive;
            archive.with_catalog(|all| manifest.snapshots().for_each(|one| all.add_base(one)));
        }
        self.retention.add(manifest);
        Ok(format!("backup {id} is complete"))
    }

    fn verify(&self, id: &str, meter: &Meter) -> Result<String> {
        let selection = restore::select(self.store, Some(id), None)?;
        let result = restore::verify(self.store, &selection, meter);
        if let (Selection::Backup(manifest), Err(error)) = (selection, &result)
            && error.reason == Reason::CorruptObject
        {
            // This claims the catalog. Retention reports the error if that is not possible.
            let _ = self.archive.publish(self.store, self.agent.now(), Urgency::Checkpoint);
            let ids = || manifest.snapshots().map(|snapshot| snapshot.id.clone());
            self.archive.amend(|catalog| catalog.corrupt.extend(ids()));
        }
        result
    }
}
