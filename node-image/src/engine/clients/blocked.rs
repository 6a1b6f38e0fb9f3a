//! Clients blocked on keys, in arrival order.
//!
//! Each key has a queue, and a client blocked on several keys is in several queues. A queue is
//! divided into lanes by what its clients need (`demand.rs`). A write therefore costs the clients
//! that it serves plus one per lane, however many wait. Joining and leaving cost O(log N) per key.
//!
//! A written key that has waiters is remembered until the unit of work ends. Then the blocked
//! commands run again, oldest first. One that needs a longer list does not hold up the others.

pub(crate) mod demand;

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::ops::Bound;

use holdfast_store::stream::StreamId;

use super::{Blocked, ClientId};
use demand::Demand;

type Key = (usize, Vec<u8>);

/// The waiters of one key.
#[derive(Debug)]
struct Queue {
    number: u64,
    len: usize,
    /// The key is in `touched`.
    is_touched: bool,
}

/// A client's position in the queue of one of its keys. The fields are in sort order.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    queue: u64,
    lane: Demand,
    /// Only for [`Demand::Stream`].
    reads_after: StreamId,
    /// Only for [`Demand::List`].
    len_min: usize,
    arrival: u64,
}

impl Position {
    /// Just before the waiters that need a list of this length.
    fn before_list_of(queue: u64, len_min: usize) -> Self {
        Self { queue, lane: Demand::List, reads_after: StreamId::MIN, len_min, arrival: 0 }
    }
}

/// All blocked clients, and the keys that they wait for.
#[derive(Debug, Default)]
pub struct BlockedClients {
    queues: HashMap<Key, Queue>,
    /// All queues in one map: most keys have a single waiter.
    waiters: BTreeMap<Position, ClientId>,
    /// For each client, in the order of its keys.
    positions: HashMap<ClientId, Vec<Position>>,
    touched: VecDeque<Key>,
    deadlines: BTreeSet<(i64, ClientId)>,
    /// Clients in XREADGROUP CLAIM, for which the passing of time can make an entry available.
    pub(crate) claimers: BTreeSet<ClientId>,
    /// Clients that wait only for their deadline, while their relay is in doubt or memory is short.
    pub(crate) suspended: BTreeSet<ClientId>,
    /// Streams with readers whose replies did not fit yet.
    pub(crate) deferred: BTreeSet<Key>,
    /// About the clients' claims without the replies before those.
    pub(crate) deferred_claims: usize,
    /// The source of sequence numbers for arrivals and queues.
    counter: u64,
}

impl BlockedClients {
    /// Number of clients that wait.
    pub(crate) fn len(&self) -> usize {
        self.positions.len()
    }

    /// True when nobody waits.
    pub(crate) fn is_empty(&self) -> bool {
        self.positions.is_empty()
    }

    /// The client waits for these lists of a database.
    pub(crate) fn add(
        &mut self,
        id: ClientId,
        db: usize,
        keys: &[Vec<u8>],
        deadline_ms: Option<i64>,
    ) {
        self.insert(id, db, keys, deadline_ms, 1, |_| (Demand::List, StreamId::MIN));
    }

    /// The client waits for what this command needs.
    pub(crate) fn add_command(&mut self, id: ClientId, blocked: &Blocked) {
        let (lane, block) = (Demand::of(blocked), &blocked.block);
        if matches!(lane, Demand::Group(_, Some(_))) {
            self.claimers.insert(id);
        }
        let len_min = demand::list_len_min(blocked);
        self.insert(id, blocked.db, &block.keys, block.deadline_ms, len_min, |index| {
            let after = (lane == Demand::Stream).then(|| demand::read_position(blocked, index));
            (lane.clone(), after.flatten().unwrap_or_default())
        });
    }

    /// Moves the deadline of a reader of a deferred stream. False for any other client.
    pub(crate) fn extend_if_deferred(
        &mut self,
        id: ClientId,
        it: &mut Blocked,
        to_ms: i64,
    ) -> bool {
        let is_awaited = |(db, key): &Key| *db == it.db && it.block.keys.contains(key);
        let is_deferred = self.deferred.iter().any(is_awaited) && Demand::of(it) == Demand::Stream;
        if is_deferred && let Some(from_ms) = it.block.deadline_ms.replace(to_ms) {
            self.deadlines.remove(&(from_ms, id));
            self.deadlines.insert((to_ms, id));
        }
        is_deferred
    }

    /// Takes a client out of its queues, until it is added again.
    pub(crate) fn suspend(&mut self, id: ClientId, Blocked { db, block, .. }: &Blocked) {
        self.remove(id, *db, &block.keys, block.deadline_ms);
        self.add(id, *db, &[], block.deadline_ms);
        self.suspended.insert(id);
    }

    fn insert(
        &mut self,
        id: ClientId,
        db: usize,
        keys: &[Vec<u8>],
        deadline_ms: Option<i64>,
        len_min: usize,
        needs: impl Fn(usize) -> (Demand, StreamId),
    ) {
        let mut positions = Vec::with_capacity(keys.len());
        for (index, key) in keys.iter().enumerate() {
            self.counter += 1;
            let new = Queue { number: self.counter, len: 0, is_touched: false };
            let queue = self.queues.entry((db, key.clone())).or_insert(new);
            queue.len += 1;
            let (lane, reads_after) = needs(index);
            let position =
                Position { queue: queue.number, lane, reads_after, len_min, arrival: self.counter };
            self.waiters.insert(position.clone(), id);
            positions.push(position);
        }
        self.positions.insert(id, positions);
        if let Some(deadline_ms) = deadline_ms {
            self.deadlines.insert((deadline_ms, id));
        }
    }

    /// The client no longer waits for the keys with which it was added.
    pub(crate) fn remove(
        &mut self,
        id: ClientId,
        db: usize,
        keys: &[Vec<u8>],
        deadline_ms: Option<i64>,
    ) {
        self.claimers.remove(&id);
        self.suspended.remove(&id);
        for (position, key) in self.positions.remove(&id).into_iter().flatten().zip(keys) {
            self.waiters.remove(&position);
            if let Entry::Occupied(mut queue) = self.queues.entry((db, key.clone())) {
                queue.get_mut().len -= 1;
                if queue.get().len == 0 {
                    queue.remove();
                }
            }
        }
        if let Some(deadline_ms) = deadline_ms {
            self.deadlines.remove(&(deadline_ms, id));
        }
    }

    /// Remembers the key when somebody waits for it.
    pub(crate) fn touched(&mut self, db: usize, key: &[u8]) {
        if self.queues.is_empty() {
            return;
        }
        let key = (db, key.to_vec());
        if let Some(queue) = self.queues.get_mut(&key)
            && !std::mem::replace(&mut queue.is_touched, true)
        {
            self.touched.push_back(key);
        }
    }

    /// True when a key was touched that somebody waits for.
    pub(crate) fn has_touched(&self) -> bool {
        !self.touched.is_empty()
    }

    /// The next touched key.
    pub(crate) fn pop_touched(&mut self) -> Option<Key> {
        let key = self.touched.pop_front()?;
        if let Some(queue) = self.queues.get_mut(&key) {
            queue.is_touched = false;
        }
        Some(key)
    }

    /// The database of the next touched key, and all its waiters, lane by lane.
    #[cfg(test)]
    pub(crate) fn next_touched(&mut self) -> Option<(usize, Vec<ClientId>)> {
        let key = self.pop_touched()?;
        Some((key.0, self.waiters_of(&key, None).map(|(_, id)| id).collect()))
    }

    /// The client to which a key is offered next, from the lane after `after`. If the key has a
    /// list of `list_len` elements, that is the oldest client for which they are enough.
    pub(crate) fn next_waiter(
        &self,
        key: &Key,
        after: Option<Demand>,
        list_len: usize,
    ) -> Option<(&Demand, ClientId)> {
        let queue = self.queues.get(key)?.number;
        let first_from = |len_min| {
            let first = self.waiters.range(Position::before_list_of(queue, len_min)..).next();
            first.filter(|(at, _)| {
                at.queue == queue && at.lane == Demand::List && at.len_min <= list_len
            })
        };
        // The first waiter for each length.
        let start = if after.is_none() { first_from(0) } else { None };
        let firsts = std::iter::successors(start, |(at, _)| first_from(at.len_min + 1));
        let oldest = firsts.min_by_key(|(at, _)| at.arrival).map(|(at, id)| (&at.lane, *id));
        oldest.or_else(|| self.waiters_of(key, after).next())
    }

    /// The waiters of a key in the order of its queue, from the lane after `after`.
    pub(crate) fn waiters_of(
        &self,
        key: &Key,
        after: Option<Demand>,
    ) -> impl Iterator<Item = (&Demand, ClientId)> {
        // No queue has the number 0.
        let queue = self.queues.get(key).map_or(0, |queue| queue.number);
        let start = match after {
            Some(lane) => Position {
                queue,
                lane,
                reads_after: StreamId::MAX,
                len_min: usize::MAX,
                arrival: u64::MAX,
            },
            None => Position::before_list_of(queue, 0),
        };
        let rest = self.waiters.range((Bound::Excluded(start), Bound::Unbounded));
        rest.take_while(move |(at, _)| at.queue == queue).map(|(at, id)| (&at.lane, *id))
    }

    /// All blocked clients.
    pub(crate) fn clients(&self) -> impl Iterator<Item = ClientId> {
        self.positions.keys().copied()
    }

    /// A client whose deadline has passed.
    pub(crate) fn next_expired(&self, now_ms: i64) -> Option<ClientId> {
        let (deadline_ms, id) = self.deadlines.first()?;
        (*deadline_ms <= now_ms).then_some(*id)
    }

    /// The earliest deadline.
    pub(crate) fn next_deadline_ms(&self) -> Option<i64> {
        self.deadlines.first().map(|(deadline_ms, _)| *deadline_ms)
    }

    /// Number of waits with a deadline.
    pub(crate) fn deadlines(&self) -> usize {
        self.deadlines.len()
    }

    /// The number of keys whose deletion would unblock a client.
    pub(crate) fn group_key_count(&self) -> usize {
        let in_groups = self.waiters.keys().filter(|at| matches!(at.lane, Demand::Group(..)));
        in_groups.map(|at| at.queue).collect::<BTreeSet<_>>().len()
    }

    /// The database and name of each key that has waiters.
    pub(crate) fn keys(&self) -> impl Iterator<Item = (usize, &[u8])> {
        self.queues.keys().map(|(db, key)| (*db, key.as_slice()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(serial: u64) -> ClientId {
        ClientId { place: serial as usize, serial }
    }

    #[test]
    fn who_came_first_is_served_first() {
        let mut blocked = BlockedClients::default();
        blocked.add(id(2), 0, &[b"k".to_vec(), b"l".to_vec()], None);
        blocked.add(id(1), 0, &[b"k".to_vec()], Some(50));
        blocked.touched(0, b"k");
        blocked.touched(0, b"k");
        blocked.touched(1, b"k");
        assert_eq!(blocked.next_touched(), Some((0, vec![id(2), id(1)])));
        assert_eq!(blocked.next_touched(), None);
    }

    #[test]
    fn who_has_left_is_in_no_queue() {
        let mut blocked = BlockedClients::default();
        let keys = [b"k".to_vec(), b"l".to_vec()];
        blocked.add(id(1), 0, &keys, Some(50));
        assert_eq!(blocked.next_expired(49), None);
        assert_eq!(blocked.next_expired(50), Some(id(1)));
        blocked.remove(id(1), 0, &keys, Some(50));
        blocked.touched(0, b"l");
        assert_eq!(blocked.next_touched(), None);
        assert_eq!(blocked.next_expired(1000), None);
        assert!(blocked.is_empty());
    }
}
