//! Client-side caching: sends invalidation messages when tracked keys change.
//!
//! ```text
//!   default    key ──> {serials of clients that read it}    removed once they are notified
//!   broadcast  prefix ──> clients, and the keys changed this turn (with their writers)
//! ```
//!
//! In default mode, a client is recorded for each key that it reads, and is notified as soon as the
//! key changes. The client that changed it is notified after that command's reply. In broadcast
//! mode reads are not recorded, and all keys changed in a turn are sent at its end. When the table
//! reaches `tracking-table-max-keys`, a new key evicts another, whose readers are invalidated.
//!
//! The table has no list of a client's keys. So after a client has disconnected or disabled
//! tracking, a sweep removes it in steps. A key that never changes would otherwise collect every
//! client that has ever read it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Included, Unbounded};

use holdfast_store::heap;
use holdfast_wire::resp::{Protocol, ReplyBuf};
use holdfast_wire::slot::{Slot, SlotSet, key_slot};

use super::{Client, ClientId};
use crate::config::Name;
use crate::engine::clients;
use crate::engine::core::Core;
use crate::engine::dispatch::keys;
use crate::engine::dispatch::spec::{Command, Flags, Group, KeyUse};

/// The channel on which a RESP2 client receives invalidations.
const CHANNEL: &[u8] = b"__redis__:invalidate";

/// The most keys evicted at once, multiplied by the consecutive times the table was too large.
const DROPPED_AT_ONCE: usize = 100;

/// The readers that a sweep visits in one tick, in well under a millisecond.
const SWEPT_AT_ONCE: usize = 2000;

/// The overhead of a tracked key beyond its name, and that of each of its readers.
const KEY_BYTES: usize = 96 + heap::tree::<ClientId, ()>(1);
const READER_BYTES: usize = 32;
/// What the smallest table of a slot costs.
const SLOT_BYTES: usize = heap::tree::<Vec<u8>, BTreeSet<ClientId>>(1);

/// One client's CLIENT TRACKING settings.
#[derive(Debug, Clone, Default)]
pub(crate) struct Tracking {
    /// The serial of the client that gets its invalidations instead (REDIRECT).
    pub redirect: Option<u64>,
    /// The redirect target has disconnected.
    pub broken: bool,
    /// BCAST: it is notified of all keys with its prefixes, whether or not it read them.
    pub broadcast: bool,
    /// Remember only what follows CLIENT CACHING YES.
    pub opt_in: bool,
    /// Remember all but what follows CLIENT CACHING NO.
    pub opt_out: bool,
    /// NOLOOP: it is not notified of its own changes.
    pub no_loop: bool,
    /// CLIENT CACHING was called for the next command.
    pub caching: bool,
    /// Its prefixes in broadcast mode.
    pub prefixes: BTreeSet<Vec<u8>>,
}

#[derive(Debug, Default)]
struct Broadcast {
    clients: BTreeSet<ClientId>,
    /// The changed keys, each with its writer; `None` if it expired or had several writers.
    changed: BTreeMap<Vec<u8>, Option<ClientId>>,
}

/// The invalidation table: which clients to notify about which keys.
#[derive(Debug, Default)]
pub struct TrackingTable {
    /// By slot, so that a slot that leaves costs only its own keys. No inner map is empty.
    readers: BTreeMap<Slot, BTreeMap<Vec<u8>, BTreeSet<ClientId>>>,
    key_count: usize,
    reader_count: usize,
    key_bytes: usize,
    prefixes: BTreeMap<Vec<u8>, Broadcast>,
    /// Clients that track.
    clients: BTreeSet<ClientId>,
    /// Times in a row that the table was found too large.
    pressure: usize,
    /// The key at which the running sweep goes on.
    sweep: Option<(Slot, Vec<u8>)>,
    /// A client has stopped tracking since the last sweep began.
    needs_sweep: bool,
}

impl TrackingTable {
    /// Keys that somebody has read.
    pub(crate) fn key_count(&self) -> usize {
        self.key_count
    }

    /// Whether a change of a key may have to be announced.
    #[inline]
    pub(crate) fn is_used(&self) -> bool {
        !self.clients.is_empty() || !self.readers.is_empty()
    }

    /// The approximate memory use of the table.
    pub(crate) fn bytes(&self) -> usize {
        self.key_bytes
            + self.readers.len() * SLOT_BYTES
            + self.key_count * KEY_BYTES
            + self.reader_count * READER_BYTES
    }

    /// Pairs of a key and a reader.
    pub(crate) fn reader_count(&self) -> usize {
        self.reader_count
    }

    /// Prefixes in broadcast mode.
    pub(crate) fn prefix_count(&self) -> usize {
        self.prefixes.len()
    }

    /// Clients that track.
    pub(crate) fn client_count(&self) -> usize {
        self.clients.len()
    }

    /// True while the table is over its limit. Each command then evicts some keys from it.
    pub(crate) fn is_too_large(&self) -> bool {
        self.pressure > 0
    }

    /// Removes some readers that no longer track, and the keys that then have none.
    pub(crate) fn sweep(&mut self) {
        let begin = || std::mem::take(&mut self.needs_sweep).then(|| (Slot(0), Vec::new()));
        let Some((first_slot, first_key)) = self.sweep.take().or_else(begin) else { return };
        let (mut visited, mut unread) = (0, Vec::new());
        'slots: for (slot, keys) in self.readers.range_mut(first_slot..) {
            let start = if *slot == first_slot { Included(&first_key[..]) } else { Unbounded };
            for (key, readers) in keys.range_mut::<[u8], _>((start, Unbounded)) {
                if visited >= SWEPT_AT_ONCE {
                    self.sweep = Some((*slot, key.clone()));
                    break 'slots;
                }
                let before = readers.len();
                readers.retain(|id| self.clients.contains(id));
                self.reader_count -= before - readers.len();
                unread.extend(readers.is_empty().then(|| key.clone()));
                visited += before;
            }
        }
        unread.iter().for_each(|key| drop(self.forget(key)));
    }

    fn remember(&mut self, key: &[u8], id: ClientId) {
        let keys = self.readers.entry(key_slot(key)).or_default();
        let readers = match keys.get_mut(key) {
            Some(readers) => readers,
            None => {
                self.key_bytes += key.len();
                self.key_count += 1;
                keys.entry(key.to_vec()).or_default()
            }
        };
        self.reader_count += usize::from(readers.insert(id));
    }

    fn forget(&mut self, key: &[u8]) -> BTreeSet<ClientId> {
        let slot = key_slot(key);
        let Some(keys) = self.readers.get_mut(&slot) else { return BTreeSet::new() };
        let Some(readers) = keys.remove(key) else { return BTreeSet::new() };
        if keys.is_empty() {
            self.readers.remove(&slot);
        }
        self.key_count -= 1;
        self.key_bytes -= key.len();
        self.reader_count -= readers.len();
        readers
    }

    fn changed(&mut self, key: &[u8], by: Option<ClientId>) {
        for (prefix, broadcast) in &mut self.prefixes {
            if key.starts_with(prefix) {
                let author = broadcast.changed.entry(key.to_vec()).or_insert(by);
                if *author != by {
                    *author = None;
                }
            }
        }
    }

    fn join(&mut self, id: ClientId, prefix: &[u8]) {
        self.prefixes.entry(prefix.to_vec()).or_default().clients.insert(id);
    }

    fn leave(&mut self, id: ClientId, prefix: &[u8]) {
        if let Some(broadcast) = self.prefixes.get_mut(prefix) {
            broadcast.clients.remove(&id);
            if broadcast.clients.is_empty() {
                self.prefixes.remove(prefix);
            }
        }
    }
}

impl Core {
    /// Enables tracking with these settings. Prefixes are added to the client's existing ones.
    pub(crate) fn start_tracking(&mut self, id: ClientId, mut tracking: Tracking) {
        let Some(client) = self.clients.get_mut(id) else { return };
        if tracking.broadcast {
            if tracking.prefixes.is_empty() {
                tracking.prefixes.insert(Vec::new());
            }
            for prefix in &tracking.prefixes {
                self.tracking.join(id, prefix);
            }
            if let Some(before) = &mut client.tracking {
                tracking.prefixes.append(&mut before.prefixes);
            }
        }
        self.tracking.clients.insert(id);
        client.tracking = Some(Box::new(tracking));
    }

    /// Disables tracking for the client.
    pub(crate) fn stop_tracking(&mut self, id: ClientId) {
        let Some(client) = self.clients.get_mut(id) else { return };
        let Some(tracking) = client.tracking.take() else { return };
        self.tracking.clients.remove(&id);
        self.tracking.needs_sweep |= !tracking.broadcast;
        for prefix in &tracking.prefixes {
            self.tracking.leave(id, prefix);
        }
    }

    /// Records the keys that a command has read. For a script, those are the keys of the commands
    /// that it calls, and not the ones that it declares.
    pub(crate) fn note_read(&mut self, id: ClientId, command: &Command, args: &[&[u8]]) {
        if command.flags.has(Flags::READONLY) && command.group != Group::Scripting {
            self.remember_read(id, command, args);
        }
    }

    /// Records the client as a reader of a request's keys, if its tracking mode asks for that.
    pub(crate) fn remember_read(&mut self, id: ClientId, command: &Command, args: &[&[u8]]) {
        let Some(tracking) = self.clients.get(id).and_then(|c| c.tracking.as_deref()) else {
            return;
        };
        let wanted =
            (!tracking.opt_in || tracking.caching) && (!tracking.opt_out || !tracking.caching);
        if tracking.broadcast || !wanted {
            return;
        }
        let table = &mut self.tracking;
        keys::visit(command, args, |at, usage| {
            if let Some(key) = args.get(at).filter(|_| usage != KeyUse::NotKey) {
                table.remember(key, id);
            }
        });
    }

    /// Sends invalidations to the readers of a changed key. `by` is the client that changed it.
    pub(crate) fn invalidate(&mut self, key: &[u8], by: Option<ClientId>) {
        if !self.tracking.is_used() {
            return;
        }
        self.tracking.changed(key, by);
        for id in self.tracking.forget(key) {
            let Some(tracking) = self.clients.get(id).and_then(|c| c.tracking.as_deref()) else {
                continue;
            };
            let is_own = tracking.no_loop && self.executing.id == Some(id);
            if !tracking.broadcast && !is_own {
                self.send_invalidation(id, Some(&[key]));
            }
        }
    }

    /// After a flush, invalidates all keys for every tracking client.
    pub(crate) fn invalidate_all(&mut self) {
        self.tracking.readers.clear();
        self.tracking.key_count = 0;
        self.tracking.reader_count = 0;
        self.tracking.key_bytes = 0;
        for id in self.tracking.clients.clone() {
            self.send_invalidation(id, None);
        }
    }

    /// Sends the keys that changed in this turn to clients in broadcast mode.
    pub(crate) fn broadcast_changes(&mut self) {
        let mut all = Vec::new();
        for broadcast in self.tracking.prefixes.values_mut() {
            if !broadcast.changed.is_empty() {
                let clients: Vec<ClientId> = broadcast.clients.iter().copied().collect();
                all.push((clients, std::mem::take(&mut broadcast.changed)));
            }
        }
        for (clients, changed) in all {
            for id in clients {
                let tracking = self.clients.get(id).and_then(|c| c.tracking.as_deref());
                let no_loop = tracking.is_some_and(|tracking| tracking.no_loop);
                let keys: Vec<&[u8]> = changed
                    .iter()
                    .filter(|(_, author)| !(no_loop && **author == Some(id)))
                    .map(|(key, _)| key.as_slice())
                    .collect();
                if !keys.is_empty() {
                    self.send_invalidation(id, Some(&keys));
                }
            }
        }
    }

    /// Evicts keys while the table is over its limit, and invalidates them for their readers.
    pub(crate) fn bound_tracking_table(&mut self) {
        let max = self.tracked_keys_max();
        if self.tracking.key_count <= max {
            self.tracking.pressure = 0;
            return;
        }
        self.tracking.pressure += 1;
        let surplus = self.tracking.key_count - max;
        let count = surplus.min(DROPPED_AT_ONCE.saturating_mul(self.tracking.pressure));
        let keys = self.tracking.readers.values().flat_map(BTreeMap::keys);
        self.drop_tracked(keys.take(count).cloned().collect());
    }

    /// The table counts against `maxmemory`, and a client can fill it by reading keys that do not
    /// exist. So it gets no more than `maxmemory-clients` either.
    fn tracked_keys_max(&self) -> usize {
        let by_count = match self.config.size(Name::TrackingTableMaxKeys) {
            0 => usize::MAX,
            max => max,
        };
        let key_bytes = (self.tracking.bytes() / self.tracking.key_count.max(1)).max(1);
        self.memory.client_bytes_max.map_or(by_count, |bytes| by_count.min(bytes / key_bytes))
    }

    /// Writes to these slots may now happen on another node, so no cached copy of their keys can be
    /// trusted, not even of an absent key. The keys that a client in broadcast mode has cached are
    /// unknown, so it is told to drop them all.
    pub(crate) fn invalidate_slots(&mut self, slots: &SlotSet) {
        if slots.is_empty() {
            return;
        }
        for slot in slots.iter() {
            if let Some(keys) = self.tracking.readers.get(&slot) {
                self.drop_tracked(keys.keys().cloned().collect());
            }
        }
        let broadcasts = self.tracking.prefixes.values();
        let clients: BTreeSet<_> = broadcasts.flat_map(|one| &one.clients).copied().collect();
        for id in clients {
            self.send_invalidation(id, None);
        }
    }

    /// Removes keys from the table, and notifies their readers as if they had changed.
    fn drop_tracked(&mut self, keys: Vec<Vec<u8>>) {
        for key in keys {
            for id in self.tracking.forget(&key) {
                let tracking = self.clients.get(id).and_then(|c| c.tracking.as_deref());
                if tracking.is_some_and(|tracking| !tracking.broadcast) {
                    self.send_invalidation(id, Some(&[&key]));
                }
            }
        }
    }

    /// Sends an invalidation for these keys (`None`: all keys) to a client, or to its redirect
    /// target.
    fn send_invalidation(&mut self, id: ClientId, keys: Option<&[&[u8]]>) {
        let Some(client) = self.clients.get_mut(id) else { return };
        let Some(tracking) = client.tracking.as_deref_mut() else { return };
        let (mut target, redirect) = (id, tracking.redirect);
        if let Some(serial) = redirect {
            match self.clients.by_serial(serial) {
                Some(other) => target = other,
                None => return self.report_redirect_broken(id, serial),
            }
        }
        let Some(client) = self.clients.get(target) else { return };
        let listens = |c: &Client| c.subscriptions.channels.contains(CHANNEL);
        let mut reply = ReplyBuf::new(client.protocol);
        match client.protocol {
            Protocol::Resp3 => {
                reply.push(2);
                reply.bulk(b"invalidate");
            }
            Protocol::Resp2 if redirect.is_some() && listens(client) => {
                reply.push(3);
                reply.bulk(b"message");
                reply.bulk(CHANNEL);
            }
            // RESP2 can receive invalidations only through a redirect.
            Protocol::Resp2 => return,
        }
        match keys {
            Some(keys) => {
                reply.array(keys.len());
                keys.iter().for_each(|key| reply.bulk(key));
            }
            None => reply.null(),
        }
        let bytes = reply.into_bytes();
        self.push(target, &bytes);
    }

    fn report_redirect_broken(&mut self, id: ClientId, serial: u64) {
        let Some(client) = self.clients.get_mut(id) else { return };
        if let Some(tracking) = client.tracking.as_deref_mut() {
            tracking.broken = true;
        }
        if client.protocol == Protocol::Resp3 {
            let mut reply = ReplyBuf::new(client.protocol);
            reply.push(2);
            reply.bulk(b"tracking-redir-broken");
            reply.integer(serial as i64);
            let bytes = reply.into_bytes();
            self.push(id, &bytes);
        }
    }
}

/// CLIENT CACHING applies only to the next command or transaction.
pub(crate) fn forget_caching(core: &mut crate::engine::core::Core, id: clients::ClientId) {
    let Some(client) = core.clients.get_mut(id) else { return };
    let asked = client.last_command.is_some_and(|c| c.container == "client");
    if let (Some(tracking), None, false) = (&mut client.tracking, &client.multi, asked) {
        tracking.caching = false;
    }
}

/// The `redir` field of CLIENT LIST: -1 without tracking, 0 without a redirect, else the target.
pub(crate) fn redirection(tracking: Option<&Tracking>) -> i64 {
    tracking.map_or(-1, |tracking| tracking.redirect.map_or(0, |serial| serial as i64))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(serial: u64) -> ClientId {
        ClientId { place: serial as usize, serial }
    }

    #[test]
    fn a_reader_is_counted_once_a_key_and_forgotten_with_it() {
        let mut table = TrackingTable::default();
        table.remember(b"k", id(1));
        table.remember(b"k", id(1));
        table.remember(b"k", id(2));
        table.remember(b"l", id(1));
        assert_eq!((table.key_count(), table.reader_count()), (2, 3));
        assert_eq!(table.forget(b"k").len(), 2);
        assert_eq!((table.key_count(), table.reader_count()), (1, 1));
        assert!(table.forget(b"k").is_empty());
    }

    #[test]
    fn a_sweep_takes_steps_and_leaves_exactly_the_clients_that_track() {
        let mut table = TrackingTable::default();
        table.clients.insert(id(1));
        for number in 0..3 * SWEPT_AT_ONCE {
            let key = format!("{{{}}}{number}", number % 2);
            table.remember(key.as_bytes(), id(2));
            if number % 3 == 0 {
                table.remember(key.as_bytes(), id(1));
            }
        }
        table.needs_sweep = true;
        table.sweep();
        assert!(table.key_count() > 2 * SWEPT_AT_ONCE - 10, "one step visits only some keys");
        (0..3).for_each(|_| table.sweep());
        assert_eq!((table.key_count(), table.reader_count()), (SWEPT_AT_ONCE, SWEPT_AT_ONCE));
        assert_eq!((table.forget(b"{1}3"), table.sweep), ([id(1)].into(), None));
    }

    #[test]
    fn what_two_have_changed_was_changed_by_nobody_in_particular() {
        let mut table = TrackingTable::default();
        table.join(id(1), b"user:");
        table.changed(b"user:1", Some(id(1)));
        table.changed(b"user:2", Some(id(1)));
        table.changed(b"user:2", None);
        table.changed(b"other", Some(id(1)));
        let changed = &table.prefixes[&b"user:"[..]].changed;
        assert_eq!(changed.len(), 2);
        assert_eq!(changed[&b"user:1"[..]], Some(id(1)));
        assert_eq!(changed[&b"user:2"[..]], None);
        table.leave(id(1), b"user:");
        assert_eq!(table.prefix_count(), 0);
    }
}
