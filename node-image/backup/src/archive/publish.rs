//! Writes the archive to the store: the claim of the catalog, journal entries and checkpoints.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::SeqCst;

use super::bounds::Bounds;
use super::chain::next_second;
use super::history::{Found, Segment, read_checkpoint};
use super::{Archive, Catalog, History, Live};
use crate::error::{Error, Reason, Result, lock};
use crate::format::{CATALOG, JOURNAL, pack, to_document};
use crate::mandate::Moment;
use crate::mutant::Mutant;
use crate::store::{Store, Version, in_parallel};

/// While nothing is written, the marks are stored this often.
const IDLE_INTERVAL_MS: i64 = 6 * 60_000;
/// The window soon reaches this far beyond the last write, for a user who rounds up.
const LINGER_MS: i64 = 2000;
/// This much of a stream is stored even without a write: a new agent needs the rest in the backlog.
const IDLE_BYTES_MAX: usize = 256 << 10;
const JOURNAL_BYTES_MAX: usize = 4 << 20;
const JOURNAL_ENTRIES_MAX: u64 = 200;
/// A journal whose key is missing is read again after this time.
const LOCKED_MS: i64 = 60_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Urgency {
    /// Only if a write, a change of the catalog or the idle interval requires it.
    IfDue,
    /// Everything, and so that no journal is left.
    Checkpoint,
}

/// What the store has, as far as this agent knows.
#[derive(Default)]
pub(super) struct Stored {
    agent: String,
    /// There is an archive, or something else to record. Otherwise the catalog is only read, so
    /// that backups work in a bucket that refuses to overwrite objects.
    is_needed: bool,
    /// The checkpoint with its journal, and with the amendments since.
    catalog: Catalog,
    bounds: Bounds,
    /// By stream, the offset up to which the checkpoint has segments.
    ends: BTreeMap<String, u64>,
    /// The version of the checkpoint. The outer `None` means that it has not been read.
    #[expect(clippy::option_option, reason = "a store may have no catalog")]
    version: Option<Option<Version>>,
    /// When the agent learned that another one has claimed the catalog.
    replaced_ms: Option<i64>,
    /// When and why the journal could not be decrypted.
    locked: Option<(i64, Error)>,
    /// The number of the last journal entry, and that number at the checkpoint.
    entry: u64,
    checkpoint_entry: u64,
    /// The key of the journal's entries.
    key: Option<String>,
    uploaded_ms: i64,
    /// There are writes that no upload has stored, or an upload has failed.
    needs_entry: bool,
    needs_checkpoint: bool,
    /// The segments of a checkpoint that has failed.
    unsent: Vec<Segment>,
}

impl Stored {
    pub(super) fn new(agent: String, is_needed: bool, bounds: Bounds) -> Self {
        Self { agent, is_needed, bounds, ..Self::default() }
    }

    pub(super) fn windows(&self) -> Vec<(i64, i64)> {
        self.bounds.windows(self.catalog.clone())
    }

    fn entry_name(&self) -> String {
        format!("{JOURNAL}/{}-{:010}.zst", self.catalog.owner, self.entry)
    }
}

fn replaced() -> Error {
    Reason::StoreUnavailable.error(format!("another agent has taken over {CATALOG}"))
}

impl Archive {
    /// Claims the catalog if necessary, and stores what is due.
    pub(crate) fn publish(&self, store: &dyn Store, now: Moment, urgency: Urgency) -> Result {
        let stored = &mut *lock(&self.stored);
        stored.is_needed |= urgency == Urgency::Checkpoint;
        stored.bounds.advance(now.now_ms);
        if !self.is_owner() && !self.claim(store, stored, now)? {
            return Ok(());
        }
        let key = store.keys()?.current();
        stored.needs_checkpoint |= key != stored.key && stored.entry > stored.checkpoint_entry;
        stored.key = key;
        let mut live = lock(&self.live);
        if stored.needs_checkpoint || live.history.tail_bytes() >= JOURNAL_BYTES_MAX {
            drop(live);
            return self.checkpoint(store, stored, now);
        }
        let (catalog, entry) = (live.history.catalog.clone(), live.history.next_entry());
        let lengths: Vec<usize> = live.history.tail.iter().map(|one| one.bytes.len()).collect();
        let new_bytes = live.history.tail.iter().map(|one| one.bytes.len() - one.journaled).max();
        let wanted_ms = Some(live.written_ms + LINGER_MS);
        stored.needs_entry |= std::mem::take(&mut live.has_writes);
        drop(live);

        // The journal has only bytes of streams. Any other change needs a checkpoint.
        let mut journaled = History { catalog: stored.catalog.clone(), tail: Vec::new() };
        journaled.apply_entry(&entry)?;
        if journaled.catalog != catalog {
            let mut live = lock(&self.live);
            live.written_ms = live.written_ms.max(next_second(catalog.last_ms()));
            drop(live);
            return self.checkpoint(store, stored, now);
        }
        let (end_ms, idle_ms) = (stored.catalog.end_ms(), now.now_ms - stored.uploaded_ms);
        let is_due = stored.needs_entry
            || end_ms < wanted_ms && end_ms < catalog.end_ms()
            || new_bytes >= Some(IDLE_BYTES_MAX)
            || !entry.is_empty() && !(0..IDLE_INTERVAL_MS).contains(&idle_ms);
        let is_long = stored.entry - stored.checkpoint_entry >= JOURNAL_ENTRIES_MAX;
        if is_due && is_long || urgency == Urgency::Checkpoint && !lengths.is_empty() {
            return self.checkpoint(store, stored, now);
        }
        if is_due {
            // Each attempt has its own name, because one that timed out may still arrive.
            (stored.entry, stored.needs_entry) = (stored.entry + 1, true);
            let name = stored.entry_name();
            store.put(&name, pack(&name, &entry, &store.keys()?)?)?;
            if !Mutant::TrustsItsClaim.is_active() && !self.confirm(store, stored, now)? {
                return self.checkpoint(store, stored, now);
            }
            let tail = &mut lock(&self.live).history.tail;
            tail.iter_mut().zip(lengths).for_each(|(one, length)| one.journaled = length);
            (stored.catalog, stored.uploaded_ms, stored.needs_entry) = (catalog, now.now_ms, false);
        }
        Ok(())
    }

    /// Takes over the stored catalog. An agent that has lost it needs a new mandate for that.
    /// False if it has only been read.
    fn claim(&self, store: &dyn Store, stored: &mut Stored, now: Moment) -> Result<bool> {
        if stored.replaced_ms.is_some_and(|at_ms| !now.has_mandate_since(at_ms)) {
            return Err(replaced());
        }
        stored.locked.take_if(|(at_ms, _)| !(0..LOCKED_MS).contains(&(now.now_ms - *at_ms)));
        if let Some((_, error)) = &stored.locked {
            return Err(error.clone());
        }
        let (version, mut catalog) = read_checkpoint(store)?;
        // Owners sort by their term. It includes the time, because a stored catalog may have none.
        let term = catalog.owner.split('-').next().and_then(|term| term.parse::<i64>().ok());
        let term = term.unwrap_or(0).saturating_add(1).max(now.now_ms);
        catalog.owner = format!("{term:019}-{}", stored.agent);
        let (is_needed, mut claimed) = (stored.is_needed || !catalog.chains.is_empty(), Ok(None));
        if is_needed {
            claimed = store.replace(CATALOG, to_document(CATALOG, &catalog)?, version.as_ref());
        }
        // Retention needs the history also if the store is full, but reading it once is enough.
        if claimed.is_err() && stored.version == Some(version) {
            return claimed.map(|_| false);
        }
        let Found { checkpoint, version, mut history, unreadable, has_foreign_entry, .. } =
            History::read(store)?;
        match &unreadable {
            Some(error) if error.reason == Reason::AccessDenied => {
                let error = error.reason.error(format!(
                    "{error}. If the key is lost, delete the directory {JOURNAL} in the store, \
                     which gives up the last minutes of the archive"
                ));
                stored.locked = Some((now.now_ms, error.clone()));
                return Err(error);
            }
            Some(error) => tracing::warn!("The archive continues before a lost entry: {error}."),
            None => {}
        }
        let is_owner = checkpoint.owner == catalog.owner;
        // This agent's audit was of another catalog.
        let has_doubt = is_owner && stored.version.is_some();
        stored.bounds.certain_ms =
            (has_foreign_entry && !is_owner).then(|| checkpoint.end_ms().unwrap_or(0));
        *stored = Stored {
            catalog: history.catalog.clone(),
            ends: checkpoint.ends(),
            version: Some(version),
            needs_checkpoint: !history.tail.is_empty() || unreadable.is_some(),
            ..Stored::new(std::mem::take(&mut stored.agent), is_needed, stored.bounds)
        };
        // A full store may have lost all objects of an expired chain, and still have its entry.
        for chain in history.catalog.chains.iter_mut().filter(|one| !one.recent.is_empty()) {
            chain.is_closed |= stored.bounds.has_expired(chain.last_ms());
        }
        let written_ms = next_second(history.catalog.last_ms());
        *lock(&self.live) = Live { history, is_owner, written_ms, has_doubt, ..Live::default() };
        if is_owner || !is_needed { Ok(is_owner) } else { claimed.and(Err(replaced())) }
    }

    /// Fails if another agent has claimed the catalog. False if it must be written again: it was
    /// deleted or damaged, or an earlier owner has overwritten it on a store without conditions.
    fn confirm(&self, store: &dyn Store, stored: &mut Stored, now: Moment) -> Result<bool> {
        let version = store.version(CATALOG)?;
        let has_tag = version.as_ref().is_some_and(|version| version.e_tag.is_some());
        if has_tag && stored.version.as_ref() == Some(&version) {
            return Ok(true);
        }
        let owner = match store.document::<Catalog>(CATALOG) {
            Err(error) if error.reason == Reason::CorruptObject => None,
            result => result?.map(|catalog| catalog.owner),
        };
        if owner.as_ref().is_some_and(|owner| *owner > stored.catalog.owner) {
            (lock(&self.live).is_owner, stored.replaced_ms) = (false, Some(now.now_ms));
            return Err(replaced());
        }
        // A catalog that stays missing, as in a full store, is no reason for another audit.
        lock(&self.live).has_doubt |= owner.is_none() && stored.version != Some(None);
        let is_own = owner.as_ref() == Some(&stored.catalog.owner);
        stored.needs_checkpoint |= !is_own;
        stored.version = Some(version);
        Ok(is_own)
    }

    fn checkpoint(&self, store: &dyn Store, stored: &mut Stored, now: Moment) -> Result {
        stored.needs_checkpoint = true;
        // What has failed goes first, and the followers stop reading meanwhile. That bounds memory.
        self.send(store, stored, &mut Catalog::default())?;
        let mut live = lock(&self.live);
        (stored.unsent, live.has_writes) = (std::mem::take(&mut live.history.tail), false);
        live.history.catalog.journaled = stored.entry_name();
        let mut catalog = live.history.catalog.clone();
        drop(live);
        self.send(store, stored, &mut catalog)?;

        self.confirm(store, stored, now)?;
        let expected = stored.version.as_ref().and_then(Option::as_ref);
        let Some(version) = store.replace(CATALOG, to_document(CATALOG, &catalog)?, expected)?
        else {
            return Reason::StoreUnavailable.fail(format!("{CATALOG} has changed meanwhile"));
        };
        let has_journal = stored.catalog.journaled != catalog.journaled;
        (stored.ends, stored.version) = (catalog.ends(), Some(Some(version)));
        (stored.catalog, stored.uploaded_ms) = (catalog, now.now_ms);
        (stored.checkpoint_entry, stored.needs_checkpoint, stored.needs_entry) =
            (stored.entry, false, false);
        if has_journal && let Err(error) = delete_journal(store, &stored.catalog.journaled) {
            tracing::warn!("The journal is left for the next checkpoint to delete: {error}.");
        }
        Ok(())
    }

    /// Uploads the unsent segments, and records their key in memory and in `catalog`.
    fn send(&self, store: &dyn Store, stored: &mut Stored, catalog: &mut Catalog) -> Result {
        let keys = store.keys()?;
        in_parallel(&stored.unsent, |one| one.upload(store, &keys), |done| done.map(|()| true))?;
        self.added.fetch_add(stored.unsent.len(), SeqCst);
        for one in stored.unsent.drain(..) {
            if let Some(key) = keys.current() {
                catalog.add_key(&one.stream, one.end(), &key);
                self.with_catalog(|live| live.add_key(&one.stream, one.end(), &key));
            }
        }
        Ok(())
    }

    /// The stored catalog, and by stream the offset up to which it has segments. `None` before it
    /// has been read, and while another agent has it.
    pub(crate) fn stored(&self) -> Option<(Catalog, BTreeMap<String, u64>)> {
        let stored = lock(&self.stored);
        (stored.version.is_some() && stored.replaced_ms.is_none())
            .then(|| (stored.catalog.clone(), stored.ends.clone()))
    }

    /// Withdraws something at once, even if the store accepts no checkpoint. Returns the stored
    /// catalog and the one in memory, both with the change.
    pub(crate) fn amend(&self, change: impl Fn(&mut Catalog)) -> [Catalog; 2] {
        let stored = &mut *lock(&self.stored);
        let before = stored.catalog.clone();
        change(&mut stored.catalog);
        stored.needs_checkpoint |= stored.catalog != before;
        let live = self.with_catalog(|catalog| {
            change(catalog);
            catalog.clone()
        });
        [stored.catalog.clone(), live]
    }

    /// Records the cutoff of a run of retention.
    pub(crate) fn offer_from(&self, cutoff_ms: i64) {
        lock(&self.stored).bounds.cutoff_ms = Some(cutoff_ms);
    }

    /// Fails unless the store's catalog still is that of `owner`, as this agent knows it.
    pub(crate) fn prove(&self, store: &dyn Store, owner: &str, now: Moment) -> Result {
        let stored = &mut *lock(&self.stored);
        let is_same = if self.is_owner() {
            self.confirm(store, stored, now)?
        } else {
            stored.version == Some(store.version(CATALOG)?)
        };
        if is_same && stored.catalog.owner == owner {
            return Ok(());
        }
        Reason::StoreUnavailable.fail(format!("{CATALOG} has changed meanwhile"))
    }
}

fn delete_journal(store: &dyn Store, last: &str) -> Result {
    let names = store.list(JOURNAL, "", usize::MAX)?.into_iter().map(|entry| entry.name);
    store.delete(&names.filter(|name| **name <= *last).collect::<Vec<_>>())
}
