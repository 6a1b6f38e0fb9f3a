//! Deletes the backups and the parts of the archive that have expired, and objects without a
//! reference.
//!
//! - Each deletion needs proof: the operator's mandate, the catalog as it is stored now, and a
//!   manifest for each backup that is listed.
//! - References go first, so a crash leaves garbage and never a backup that cannot be restored. A
//!   full store accepts no catalog, so there the references are only withdrawn from the status.
//! - Nothing expires in favor of a snapshot before its parts were looked for.

mod audit;
mod garbage;
mod inventory;
mod references;

use std::collections::{BTreeMap, BTreeSet};

use crate::archive::{Archive, Catalog, Urgency};
use crate::error::{Reason, Result};
use crate::format::{Manifest, Snapshot};
use crate::mandate::Moment;
use crate::mutant::Mutant;
use crate::store::Store;
use audit::{Audit, are_complete};
use garbage::Garbage;
use inventory::Inventory;
use references::References;

const INTERVAL_MS: i64 = 3_600_000;
const RETRY_MS: i64 = 10_000;
/// An object that never had a reference is kept this long. It may be another agent's upload.
pub(crate) const GRACE_MS: i64 = 3_000_000;

/// What users have asked for single backups, by ID.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Requests {
    pub(crate) keep: BTreeMap<String, bool>,
    pub(crate) delete: BTreeSet<String>,
}

/// What a run works with.
pub(crate) struct Run<'a> {
    pub(crate) store: &'a dyn Store,
    pub(crate) archive: &'a Archive,
    pub(crate) requests: &'a Requests,
    pub(crate) clock: &'a dyn Fn() -> Moment,
}

#[derive(Default)]
pub(crate) struct Retention {
    /// `None` keeps everything.
    period_ms: Option<i64>,
    inventory: Inventory,
    audit: Audit,
    garbage: Garbage,
    /// The backups that can be restored. `None` before the first audit.
    offered: Option<BTreeSet<String>>,
    /// The public keys that the store's objects need.
    keys: BTreeSet<String>,
    due_ms: i64,
    /// When the runs began to fail.
    failing_since_ms: Option<i64>,
    /// The next audit looks for every object at once.
    is_thorough: bool,
    /// The requests of the last run, if it had a mandate.
    served: Option<Requests>,
}

/// What expires.
struct Expiry {
    backups: BTreeSet<String>,
    cutoff_ms: i64,
    /// The snapshots that take their place.
    successors: Vec<Snapshot>,
    /// The IDs of the snapshots of the backups that a user has deleted.
    deleted: BTreeSet<String>,
}

impl Retention {
    pub(crate) fn new(period_ms: Option<i64>) -> Self {
        Self { period_ms, ..Self::default() }
    }

    pub(crate) fn is_due(&self, requests: &Requests, now: Moment) -> bool {
        !(1..=INTERVAL_MS).contains(&(self.due_ms - now.now_ms))
            || now.has_mandate() && self.served.as_ref() != Some(requests)
    }

    /// Records a backup that this agent has completed.
    pub(crate) fn add(&mut self, backup: Manifest) {
        self.offered.iter_mut().for_each(|offered| offered.extend([backup.id.clone()]));
        self.audit.added += backup.snapshots().map(|one| one.parts as usize).sum::<usize>();
        self.inventory.add(backup);
    }

    /// The backups that can be restored, once that is known.
    pub(crate) fn backups(&self) -> Option<Vec<&Manifest>> {
        let (offered, mut all) = (self.offered.as_ref()?, self.inventory.backups());
        all.retain(|backup| offered.contains(&backup.id));
        Some(all)
    }

    pub(crate) fn is_deleted(&self, id: &str) -> bool {
        self.offered.is_some() && !self.inventory.has(id)
    }

    /// Fails if something that is retained needs a key that the agent lacks.
    pub(crate) fn check_keys(&self, store: &dyn Store, archive: &Archive) -> Result {
        let keys = store.keys()?;
        // The archive adds bases between two runs.
        let missing = archive.with_catalog(|catalog| {
            let of_bases = catalog.bases().filter_map(|base| base.key.as_ref());
            self.keys.iter().chain(of_bases).find(|key| !keys.has(key)).cloned()
        });
        let Some(missing) = missing else { return Ok(()) };
        Reason::InvalidSettings.fail(format!(
            "retained backups or times are encrypted for {missing}; put its secret key back into \
             age.key of encryptionSecret, below the current one"
        ))
    }

    /// No backup of this agent may be running. `is_thorough` looks for every object at once.
    pub(crate) fn run(&mut self, run: &Run<'_>, is_thorough: bool) -> Result {
        let now = (run.clock)();
        self.served = now.has_mandate().then(|| run.requests.clone());
        // The archive does without a deleted backup's snapshots, so all else must be there.
        let deletes = run.requests.delete.iter().any(|id| self.inventory.has(id));
        self.is_thorough |= is_thorough || deletes;
        let is_finished = self.apply(run, now);
        let since_ms = self.failing_since_ms.unwrap_or(now.now_ms);
        self.failing_since_ms = is_finished.is_err().then_some(since_ms);
        let delay_ms = match is_finished {
            Ok(true) => INTERVAL_MS,
            Ok(false) => RETRY_MS,
            // A store may refuse deletions for months, and each attempt lists it.
            Err(_) => ((now.now_ms - since_ms) / 10).clamp(RETRY_MS, INTERVAL_MS),
        };
        self.due_ms = (run.clock)().now_ms + delay_ms;
        is_finished.map(drop)
    }

    fn apply(&mut self, run: &Run<'_>, now: Moment) -> Result<bool> {
        let Run { store, archive, requests, clock } = *run;
        self.inventory.refresh(store)?;
        // Errors of writes wait until the end, because a full store needs the deletions.
        let mut written = archive.publish(store, now, Urgency::IfDue);
        let Some((mut catalog, ends)) = archive.stored() else { return written.map(|()| false) };
        let before = References::of(&self.inventory.backups(), &archive.amend(|_| {}));
        self.audit.added += archive.take_added();
        let is_whole = self.audit.step(store, (&before, &ends), self.is_thorough, now.now_ms)?;
        self.is_thorough = false;
        let mut expiry = self.expiry(&mut catalog, requests, now);
        if !is_whole && !are_complete(store, &self.to_check(&catalog, &expiry))? {
            self.audit.step(store, (&before, &ends), true, now.now_ms)?;
            expiry = self.expiry(&mut catalog, requests, now);
        }
        self.inventory.unchecked.clear();
        archive.offer_from(expiry.cutoff_ms);

        let (has_mandate, is_owner) =
            (now.has_mandate() && clock().has_mandate(), archive.is_owner());
        let catalogs = archive.amend(|catalog| {
            self.audit.mark(catalog);
            if has_mandate {
                catalog.trim(expiry.cutoff_ms, now.now_ms - GRACE_MS);
                catalog.drop_bases(&expiry.deleted);
            }
            // A successor must not offer a backup that this agent may still delete.
            if has_mandate && is_owner && !expiry.backups.is_subset(&catalog.expired) {
                catalog.expired.clone_from(&expiry.backups);
            }
        });
        let withdrawn = if has_mandate { &expiry.backups } else { &catalog.expired };
        let intact = self.intact(&catalog).into_iter().map(|backup| backup.id.clone());
        self.offered = Some(intact.filter(|id| !withdrawn.contains(id)).collect());
        self.keys = References::of(&self.backups().unwrap_or_default(), &catalogs).keys;
        if is_owner {
            written = written.and(archive.publish(store, clock(), Urgency::IfDue));
        }
        if !has_mandate {
            return written.map(|()| true);
        }
        for (id, is_kept) in requests.keep.iter().filter(|(id, _)| !expiry.backups.contains(*id)) {
            written = written.and(self.inventory.keep(store, id, *is_kept));
        }
        let is_finished = self.delete(run, &catalog.owner, &expiry.backups, &before, &catalogs)?;
        written.map(|()| is_finished)
    }

    fn intact(&self, catalog: &Catalog) -> Vec<&Manifest> {
        let is_intact =
            |one: &Snapshot| self.audit.is_complete(one) && !catalog.corrupt.contains(&one.id);
        let mut all = self.inventory.backups();
        all.retain(|backup| backup.snapshots().all(is_intact));
        all
    }

    /// The newest intact backup and the newest restorable time never expire.
    fn expiry(&self, catalog: &mut Catalog, requests: &Requests, now: Moment) -> Expiry {
        self.audit.mark(catalog);
        let is_withdrawn = |id| requests.delete.contains(id) || catalog.expired.contains(id);
        let newest = self.intact(catalog).into_iter().rfind(|backup| !is_withdrawn(&backup.id));
        let (old_ms, newest_ms) = (
            self.period_ms.map_or(0, |period_ms| now.now_ms - period_ms),
            newest.map(|backup| backup.started_ms),
        );
        let is_old = |backup: &&Manifest| {
            let is_kept = requests.keep.get(&backup.id).copied().unwrap_or(backup.is_kept);
            !is_kept && backup.completed_ms < old_ms && Some(backup.started_ms) < newest_ms
        };
        let mut backups = self.inventory.backups();
        backups.retain(|backup| is_old(backup) || is_withdrawn(&backup.id));

        let cutoff_ms = old_ms.min(catalog.end_ms().max(newest_ms).unwrap_or(0));
        let mut trimmed = catalog.clone();
        trimmed.trim(cutoff_ms, 0);
        let mut successors = Vec::new();
        if !backups.is_empty() || trimmed.bases().count() < catalog.bases().count() {
            successors.extend(newest.iter().flat_map(|backup| backup.snapshots()).cloned());
            let first = trimmed.chains.iter().filter_map(|chain| chain.usable_bases().next());
            successors.extend(first.cloned());
        }
        let deleted = backups.iter().filter(|backup| requests.delete.contains(&backup.id));
        let deleted = deleted.flat_map(|backup| backup.snapshots()).map(|one| one.id.clone());
        let (deleted, backups) = (deleted.collect(), backups.iter().map(|one| one.id.clone()));
        Expiry { backups: backups.collect(), cutoff_ms, successors, deleted }
    }

    /// The snapshots to look for in each run. A bucket's lifecycle rule deletes the oldest first.
    fn to_check<'a>(&'a self, catalog: &'a Catalog, expiry: &'a Expiry) -> Vec<&'a Snapshot> {
        let intact = self.intact(catalog);
        let new = intact.iter().filter(|backup| self.inventory.unchecked.contains(&backup.id));
        let bases = catalog.chains.iter().flat_map(|chain| chain.usable_bases());
        let all = intact.iter().flat_map(|backup| backup.snapshots()).chain(bases);
        let oldest = all.min_by_key(|snapshot| snapshot.mark.time_ms);
        new.flat_map(|backup| backup.snapshots()).chain(oldest).chain(&expiry.successors).collect()
    }

    /// Deletes manifests, and then what `before` refers to and `catalogs` no longer do. True if
    /// nothing is left to delete.
    fn delete(
        &mut self,
        run: &Run<'_>,
        owner: &str,
        backups: &BTreeSet<String>,
        before: &References,
        catalogs: &[Catalog],
    ) -> Result<bool> {
        let Run { store, archive, clock, .. } = *run;
        let prove = || {
            if Mutant::DeletesWithoutProof.is_active() {
                return Ok(());
            }
            archive.prove(store, owner, clock())?;
            if clock().has_mandate() {
                return Ok(());
            }
            Reason::StoreUnavailable.fail("retention waits for the operator")
        };
        // The parts of a base have no reference for as long as its upload takes.
        if !archive.is_adding_base() {
            let old_ms = clock().now_ms - GRACE_MS;
            let old = self.audit.orphans.extract_if(.., |_, at_ms| *at_ms <= old_ms);
            self.garbage.names.extend(old.map(|(name, _)| name));
        }
        let mut manifests = Ok(());
        if !backups.is_empty() {
            manifests = prove().and_then(|()| self.inventory.delete(store, backups));
        }
        let left = self.inventory.backups();
        let used = References::of(&left, catalogs);
        self.audit.orphans.retain(|name, _| used.is_garbage(name));
        self.garbage.add(before, &used);
        manifests?;
        let is_finished = self.garbage.delete(store, &used, || {
            prove()?;
            // Only an owner's catalog grows meanwhile.
            let now = archive.is_owner().then(|| archive.amend(|_| {}));
            Ok(References::of(&left, &[catalogs, now.as_ref().map_or(&[], |now| now)].concat()))
        })?;
        Ok(is_finished && !backups.iter().any(|id| self.inventory.has(id)))
    }
}
