//! `HOLDFAST MOVEKEYS`: moves the remaining keys of MIGRATING slots to the node that imports them.
//!
//! It does what `redis-cli --cluster reshard` does with MIGRATE, on a thread of its own: the core
//! locks a batch, the thread restores it on the target, the core deletes it. Two things differ.
//! A key that the target has already is replaced, because the source serves every key that it
//! still has. And a key is deleted here only when a replica of the target has it too.
//! After a failed batch the target may have copies; those of keys deleted since are deleted there.
//!
//! Not known here: who marks the slots, and who reassigns them afterwards.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::Sender;
use std::time::Duration;

use holdfast_wire::id::NodeId;
use holdfast_wire::resp::Value;
use holdfast_wire::resp::request::encode_into;
use holdfast_wire::slot::{Slot, SlotSet, key_slot};

use super::job::{self, JobError, OWN_PATIENCE, Road};
use crate::engine::core::Core;
use crate::engine::migration::{KeyOrder, Packed, key_mover, keys};
use crate::net::peer::Peer;

/// A batch ends at this many keys or bytes. Writers of its keys wait for one round trip.
const BATCH_KEYS: usize = 500;
const BATCH_BYTES: usize = 1024 * 1024;

/// How long a replica of the target may take to acknowledge a batch.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(5);

/// Keys that are locked until [`Request::Finish`].
pub struct Batch {
    lock: u64,
    keys: Vec<Packed>,
    /// Suspects that no longer exist here.
    deleted: Vec<Vec<u8>>,
}

/// What the thread asks of the core.
pub enum Request {
    /// Lock and pack the next keys of these slots.
    Take {
        /// The slots; those that are not MIGRATING to the target are skipped.
        slots: SlotSet,
        /// Who imports them.
        target: NodeId,
        /// Gets the batch; none when no key can be moved now.
        reply: Sender<Option<Batch>>,
    },
    /// Unlock a batch.
    Finish {
        /// Its lock.
        lock: u64,
        /// The number of its keys. Even after a failure, the target may have any of them.
        count: usize,
        /// They are replicated there, and can be deleted here.
        is_safe: bool,
    },
}

/// Starts moving keys, unless a move is running already.
pub(super) fn start(road: Road, slots: SlotSet, target: NodeId) -> Result<(), String> {
    let shared = Arc::clone(&road.shared);
    if shared.resharding.is_moving.swap(true, Relaxed) {
        return Ok(());
    }
    let run = move || {
        let error = move_all(&road, &slots, target).err().map(|error| error.to_string());
        if let Some(error) = &error {
            tracing::warn!("Moving the keys of open slots to node {target} failed: {error}.");
        }
        road.shared.resharding.move_error.store(Arc::new(error.unwrap_or_default()));
        road.shared.resharding.is_moving.store(false, Relaxed);
    };
    let thread = std::thread::Builder::new().name("move-keys".to_owned()).spawn(run);
    thread.map(drop).map_err(|error| {
        shared.resharding.is_moving.store(false, Relaxed);
        format!("ERR failed to start moving keys: {error}")
    })
}

fn move_all(road: &Road, slots: &SlotSet, target: NodeId) -> Result<(), JobError> {
    let mut peer = job::connect(road, target, OWN_PATIENCE)?;
    peer.set_patience(OWN_PATIENCE);
    let take = |reply| KeyOrder::Drain(Request::Take { slots: slots.clone(), target, reply });
    while let Some(Batch { lock, keys, deleted }) = road.ask_core(take)? {
        let result = send(road, &mut peer, target, &keys, &deleted);
        let count = keys.len() + deleted.len();
        road.order(KeyOrder::Drain(Request::Finish { lock, count, is_safe: result.is_ok() }));
        result?;
        road.shared.resharding.move_error.store(Arc::default());
    }
    Ok(())
}

fn send(
    road: &Road,
    peer: &mut Peer,
    target: NodeId,
    keys: &[Packed],
    deleted: &[Vec<u8>],
) -> Result<(), JobError> {
    if let Some(reason) = key_mover::restore(peer, keys, true, &mut Vec::new())? {
        return Err(JobError::Refused { what: "restore a key on the target", reason });
    }
    delete(peer, deleted)?;
    let routing = road.shared.bus.routing();
    if !routing.nodes.iter().any(|node| node.primary == Some(target) && !node.failed) {
        return Ok(());
    }
    match peer.call(&["WAIT", "1", &REPLICA_TIMEOUT.as_millis().to_string()])? {
        Value::Integer(1..) => Ok(()),
        _ => Err(JobError::Refused {
            what: "replicate the keys",
            reason: "no replica of the target has acknowledged them".to_owned(),
        }),
    }
}

fn delete(peer: &mut Peer, keys: &[Vec<u8>]) -> Result<(), JobError> {
    let mut bytes = Vec::new();
    for key in keys {
        encode_into(&mut bytes, &["ASKING"]);
        encode_into(&mut bytes, &[b"DEL".as_slice(), key]);
    }
    peer.send(&bytes)?;
    for _ in 0..2 * keys.len() {
        if let Value::Error(text) = peer.answer()? {
            let reason = String::from_utf8_lossy(&text).into_owned();
            return Err(JobError::Refused { what: "delete a key on the target", reason });
        }
    }
    Ok(())
}

/// The core's part.
pub(crate) fn on_request(core: &mut Core, request: Request) {
    // While writes are paused for a failover, nothing may be appended to the effect log.
    let is_paused = core.pauses.writes_paused(core.now_ms);
    match request {
        Request::Take { slots, target, reply } => {
            let may_move = !is_paused && !core.replication.is_replica();
            let batch = may_move.then(|| take(core, &slots, target)).flatten();
            if let Err(unsent) = reply.send(batch)
                && let Some(batch) = unsent.0
            {
                keys::finish(core, batch.lock, &[]);
            }
        }
        Request::Finish { lock, count, is_safe } => {
            if !is_safe || is_paused {
                core.migrations.locks.keep(lock);
            }
            keys::finish(core, lock, &(0..count).collect::<Vec<_>>());
        }
    }
}

fn take(core: &mut Core, slots: &SlotSet, target: NodeId) -> Option<Batch> {
    let routing = Arc::clone(&core.routing);
    let is_open = |slot: &Slot| routing.migrating_to(*slot) == Some(target);
    let (mut packed, mut bytes) = (Vec::new(), 0);
    'slots: for slot in slots.iter().filter(is_open) {
        for key in core.store.keys_in_slot(slot, BATCH_KEYS) {
            if packed.len() >= BATCH_KEYS || bytes >= BATCH_BYTES {
                break 'slots;
            }
            if !core.migrations.locks.holds(0, &key)
                && let Some(one) = keys::pack(core, 0, &key)
            {
                bytes += one.bytes();
                packed.push(one);
            }
        }
    }
    let (locks, store, now_ms) = (&core.migrations.locks, &mut core.store, core.now_ms);
    let deleted = locks.suspects().filter(|key| {
        let slot = key_slot(key);
        slots.contains(slot)
            && is_open(&slot)
            && !locks.holds(0, key)
            && !store.contains(0, key, now_ms)
    });
    let deleted: Vec<_> = deleted.take(BATCH_KEYS).map(<[u8]>::to_vec).collect();
    if packed.is_empty() && deleted.is_empty() {
        return None;
    }
    let names = packed.iter().map(|one| &one.key).chain(&deleted).cloned();
    let lock = core.migrations.locks.lock(0, names);
    Some(Batch { lock, keys: packed, deleted })
}
