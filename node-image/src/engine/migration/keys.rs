//! The command thread's part of MIGRATE: serialises and locks keys, then deletes and unlocks them.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use holdfast_types::Links;
use holdfast_wire::slot::key_slot;

use super::Batch;
use crate::engine::clients::ClientId;
use crate::engine::core::Core;
use crate::engine::dispatch::backpressure::runs_a_script;
use crate::engine::dispatch::spec::Command;
use crate::engine::dispatch::{keys, open_slot};
use crate::engine::keyspace::memory::account::Reservation;
use crate::engine::standby::ledger;
use crate::messages::migration::IdleConnection;
use crate::messages::reply::{AnswerToken, CommandError};
use crate::net::restore::PackedKey;

/// MIGRATE's error for a key that was written during its transfer.
const CHANGED: &str = "IOERR a key changed while it was being migrated; it stays on this node";
const PAUSED: &str = "IOERR writes were paused during the migration; the keys stay on this node";

/// Keys being transferred to another node, and *suspects*: keys of which another node has a stale
/// copy. A suspect is served here even after it is deleted, because a client redirected to the
/// target might find the stale copy. The next MIGRATE of the key resolves this.
///
/// Commands that declare the keys that they write wait for the lock. Some writes are undeclared: a
/// script may write keys that it did not name, and a woken client may move an element to a locked
/// list. Such a key becomes *dirty*: the target's copy is stale, so the key stays here as a
/// suspect.
#[derive(Debug, Default)]
pub struct Locks {
    next: u64,
    held: BTreeMap<u64, Vec<(usize, Vec<u8>)>>,
    keys: HashSet<(usize, Vec<u8>)>,
    dirty: HashSet<(usize, Vec<u8>)>,
    suspects: HashSet<(usize, Vec<u8>)>,
}

impl Locks {
    /// True if no key is locked.
    pub(crate) fn is_empty(&self) -> bool {
        self.held.is_empty()
    }

    /// True if the key is locked.
    pub(crate) fn holds(&self, db: usize, key: &[u8]) -> bool {
        !self.keys.is_empty() && self.keys.contains(&(db, key.to_vec()))
    }

    /// Records a change of the key, which makes it dirty if it is locked.
    pub(crate) fn touched(&mut self, db: usize, key: &[u8]) {
        if self.holds(db, key) {
            self.dirty.insert((db, key.to_vec()));
        }
    }

    /// All keys of a database have changed; `None`: of all databases.
    pub(crate) fn touched_all(&mut self, db: Option<usize>) {
        let hit = self.keys.iter().filter(|(of, _)| db.is_none_or(|db| db == *of));
        self.dirty.extend(hit.cloned());
    }

    /// True when another node may have a copy of this key although it belongs here.
    pub(crate) fn is_suspect(&self, db: usize, key: &[u8]) -> bool {
        !self.suspects.is_empty() && self.suspects.contains(&(db, key.to_vec()))
    }

    /// All suspects, also those that are deleted here.
    pub(crate) fn suspects(&self) -> impl Iterator<Item = (usize, &[u8])> {
        self.suspects.iter().map(|(db, key)| (*db, key.as_slice()))
    }

    /// Clears the suspects, because this node is no longer a primary.
    pub(crate) fn forget_suspects(&mut self) {
        self.suspects.clear();
    }

    /// Locks keys and returns the number of the lock.
    pub(crate) fn lock(&mut self, db: usize, keys: impl Iterator<Item = Vec<u8>>) -> u64 {
        self.next += 1;
        let keys: Vec<(usize, Vec<u8>)> = keys.map(|key| (db, key)).collect();
        self.keys.extend(keys.iter().cloned());
        self.held.insert(self.next, keys);
        self.next
    }

    /// The keys under this lock stay here, whether they arrive or not.
    pub(crate) fn keep(&mut self, lock: u64) {
        self.dirty.extend(self.held.get(&lock).into_iter().flatten().cloned());
    }

    /// Unlocks the keys. Returns them in the order in which they were locked, each with whether it
    /// is dirty.
    fn unlock(&mut self, lock: u64) -> Vec<(usize, Vec<u8>, bool)> {
        let mut unlocked = Vec::new();
        for key in self.held.remove(&lock).unwrap_or_default() {
            self.keys.remove(&key);
            let dirty = self.dirty.remove(&key);
            unlocked.push((key.0, key.1, dirty));
        }
        unlocked
    }
}

/// True if the request would write a locked key, or would change all keys.
pub(super) fn writes_locked(
    core: &Core,
    id: ClientId,
    command: &'static Command,
    args: &[&[u8]],
) -> bool {
    let Some(client) = core.clients.get(id) else { return false };
    // A command that is only being queued writes nothing yet.
    if client.multi.is_some() && command.name != "exec" {
        return false;
    }
    let mut hit = false;
    open_slot::visit(core, id, (command, args), |db, command, args| {
        hit |= super::changes_all(command);
        if (command.is_write() || runs_a_script(command)) && !hit {
            keys::visit(command, args, |at, _| {
                hit |= args.get(at).is_some_and(|key| core.migrations.locks.holds(db, key));
            });
        }
    });
    hit
}

/// Completes a MIGRATE and replies to its client.
pub(super) fn on_delivered(
    core: &mut Core,
    lock: u64,
    arrived: &[usize],
    token: AnswerToken,
    result: Result<(), String>,
    connection: Option<IdleConnection>,
) {
    // A switchover has announced its final offset, so the successor would never see a DEL.
    let is_paused = core.pauses.writes_paused(core.now_ms);
    if is_paused {
        core.migrations.locks.keep(lock);
    }
    let why = if is_paused { PAUSED } else { CHANGED };
    let result = if finish(core, lock, arrived) { result.and(Err(why.to_owned())) } else { result };
    if let Some(IdleConnection(target, peer)) = connection {
        core.migrations.movers.keep(target, *peer);
    }
    core.migrations.movers.ended();
    core.answer(token, |out| match result {
        Ok(()) => out.ok(),
        Err(text) => out.error(&text),
    });
}

/// Packs a key for transfer. Returns `None` if it does not exist.
pub(crate) fn pack(core: &mut Core, db: usize, key: &[u8]) -> Option<PackedKey> {
    let (now_ms, limits) = (core.now_ms, core.store.limits());
    let expiry = core.store.expiry_ms(db, key, now_ms)?;
    let ttl_ms = expiry.map_or(0, |at| u64::try_from(at - now_ms).unwrap_or(0).max(1));
    let value = core.store.get_quietly(db, key, now_ms)?.clone();
    Some(PackedKey { key: key.to_vec(), ttl_ms, value, limits })
}

/// The keys of its slot that compaction rules join with this one. They must move together, because
/// a rule does not run while its keys are on different nodes.
pub(super) fn linked(core: &Core, db: usize, key: &[u8]) -> BTreeSet<Vec<u8>> {
    let links = |key: &[u8]| Links::of(core.store.peek_object(db, key, core.now_ms)?);
    let Some(own) = links(key) else { return BTreeSet::new() };
    let siblings = own.source.as_deref().and_then(links).unwrap_or_default();
    let is_wanted =
        |other: &&[u8]| *other != key && key_slot(other) == key_slot(key) && links(other).is_some();
    own.keys().chain(siblings.keys()).filter(is_wanted).map(Vec::from).collect()
}

/// Deletes the keys that arrived and unlocks all. Returns true if one of them stays, because it has
/// changed or is linked to one that stays. The event loop retries waiting clients in this turn.
pub(crate) fn finish(core: &mut Core, lock: u64, arrived: &[usize]) -> bool {
    let keys = core.migrations.locks.unlock(lock);
    let arrived: Vec<_> = arrived.iter().filter_map(|at| keys.get(*at)).collect();
    let moved: HashSet<_> = arrived.iter().filter(|one| !one.2).map(|one| &one.1).collect();
    // A key that the target has refused keeps its linked keys here.
    let unmoved = keys.iter().filter(|(_, key, _)| core.is_sharded() && !moved.contains(key));
    let held: HashSet<_> = unmoved.flat_map(|(db, key, _)| linked(core, *db, key)).collect();
    let (stay, go): (Vec<_>, Vec<_>) =
        arrived.into_iter().partition(|(_, key, dirty)| *dirty || held.contains(key));
    let suspects = &mut core.migrations.locks.suspects;
    for (db, key, _) in &go {
        suspects.remove(&(*db, key.clone()));
    }
    // Only in cluster mode: without slots, nothing would ever resolve a suspect.
    if core.is_sharded() {
        core.migrations.locks.suspects.extend(stay.iter().map(|(db, key, _)| (*db, key.clone())));
    }
    // A node that has become a replica meanwhile must not delete: that is up to its primary.
    if !core.replication.is_replica() {
        for (db, key, _) in go {
            ledger::before_moving_key(core, key_slot(key));
            // It may have expired, and a standby only hides such a key.
            if core.store.evict(*db, key) {
                core.record_own_effect(*db, key, &[&b"DEL"[..], &key[..]]);
                core.touched(*db, key);
            }
            core.end_unit();
        }
    }
    !stay.is_empty()
}

/// Packs and locks the keys of a MIGRATE. Returns `None` if none of them exists, and an error if
/// one is already being migrated. In a slot that is migrating, [`linked`] keys move along.
pub(crate) fn take_named(
    core: &mut Core,
    db: usize,
    keys: &[&[u8]],
    is_copy: bool,
) -> Result<Option<Batch>, CommandError> {
    let is_moving = |key: &&&[u8]| !is_copy && core.routing.migrating_to(key_slot(key)).is_some();
    let mut others: BTreeSet<_> =
        keys.iter().filter(is_moving).flat_map(|key| linked(core, db, key)).collect();
    keys.iter().for_each(|key| _ = others.remove(*key));
    let keys: Vec<&[u8]> = keys.iter().copied().chain(others.iter().map(Vec::as_slice)).collect();
    if keys.iter().any(|key| core.migrations.locks.holds(db, key)) {
        return Err(CommandError::new("TRYAGAIN A key is already being migrated to another node"));
    }
    let packed: Vec<PackedKey> = keys.iter().filter_map(|key| pack(core, db, key)).collect();
    if packed.is_empty() {
        return Ok(None);
    }
    // They are encoded one at a time.
    let reservation = Reservation::new(core);
    packed.iter().try_for_each(|one| reservation.check_payload(&one.value, &one.limits, 1))?;
    let lock = core.migrations.locks.lock(db, packed.iter().map(|one| one.key.clone()));
    Ok(Some(Batch { lock, keys: packed }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_locked_in_its_own_database_until_its_own_lock_is_opened() {
        let mut locks = Locks::default();
        let first = locks.lock(0, [b"a".to_vec(), b"b".to_vec()].into_iter());
        let second = locks.lock(1, [b"a".to_vec()].into_iter());
        assert!(locks.holds(0, b"a") && locks.holds(1, b"a") && !locks.holds(1, b"b"));
        let both = [(0, b"a".to_vec(), false), (0, b"b".to_vec(), false)];
        assert_eq!(locks.unlock(first), both);
        assert!(!locks.holds(0, b"a") && locks.holds(1, b"a"));
        assert_eq!(locks.unlock(first), []);
        locks.unlock(second);
        assert!(locks.is_empty());
    }

    #[test]
    fn a_key_that_changes_under_its_lock_is_dirty_until_the_lock_is_opened() {
        let mut locks = Locks::default();
        locks.touched(0, b"a");
        let lock = locks.lock(0, [b"a".to_vec(), b"b".to_vec()].into_iter());
        locks.touched(0, b"b");
        locks.touched(1, b"a");
        let keys = [(0, b"a".to_vec(), false), (0, b"b".to_vec(), true)];
        assert_eq!(locks.unlock(lock), keys);
        let lock = locks.lock(0, [b"b".to_vec()].into_iter());
        assert_eq!(locks.unlock(lock), [(0, b"b".to_vec(), false)]);
        let lock = locks.lock(3, [b"b".to_vec()].into_iter());
        locks.touched_all(Some(2));
        assert!(locks.dirty.is_empty());
        locks.touched_all(None);
        assert_eq!(locks.unlock(lock), [(3, b"b".to_vec(), true)]);
    }

    #[test]
    fn suspects_are_known_until_they_mean_nothing() {
        let mut locks = Locks::default();
        locks.suspects.insert((0, b"foo".to_vec()));
        assert!(!locks.is_suspect(1, b"foo"));
        assert!(locks.is_suspect(0, b"foo") && !locks.is_suspect(0, b"bar"));
        locks.forget_suspects();
        assert!(!locks.is_suspect(0, b"foo"));
    }
}
