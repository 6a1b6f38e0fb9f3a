//! `HOLDFAST MOVEKEYS`: moves the remaining keys of MIGRATING slots to the node that imports them.
//!
//! It does what `redis-cli --cluster reshard` does with MIGRATE, on a thread of its own: the core
//! locks a batch, the thread restores it on the target, the core deletes it. Two things differ.
//! A key that the target has already is replaced, because the source serves every key that it
//! still has. And a key is deleted here only when a replica of the target has it too.
//!
//! Not known here: who marks the slots, and who reassigns them afterwards.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::Sender;
use std::time::Duration;

use holdfast_wire::id::NodeId;
use holdfast_wire::resp::Value;
use holdfast_wire::slot::{Slot, SlotSet};

use super::job::{self, JobError, OWN_PATIENCE, Road};
use super::peer::Peer;
use super::{Batch, KeyOrder, Packed, keys, mover};
use crate::core::Core;

/// A batch ends at this many keys or bytes. Writers of its keys wait for one round trip.
const BATCH_KEYS: usize = 500;
const BATCH_BYTES: usize = 1024 * 1024;

/// How long a replica of the target may take to acknowledge a batch.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(5);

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
        /// Positions of the keys that the target has.
        arrived: Vec<usize>,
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
    while let Some(Batch { lock, keys }) = road.ask_core(take)? {
        let mut arrived = Vec::new();
        let result = send(road, &mut peer, target, &keys, &mut arrived);
        road.order(KeyOrder::Drain(Request::Finish { lock, arrived, is_safe: result.is_ok() }));
        result?;
    }
    Ok(())
}

fn send(
    road: &Road,
    peer: &mut Peer,
    target: NodeId,
    keys: &[Packed],
    arrived: &mut Vec<usize>,
) -> Result<(), JobError> {
    if let Some(reason) = mover::restore(peer, keys, true, arrived)? {
        return Err(JobError::Refused { what: "restore a key on the target", reason });
    }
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

/// The core's part.
pub(super) fn on_request(core: &mut Core, request: Request) {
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
        Request::Finish { lock, arrived, is_safe } => {
            if !is_safe || is_paused {
                core.migrations.locks.keep(lock);
            }
            keys::finish(core, lock, &arrived);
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
    if packed.is_empty() {
        return None;
    }
    let lock = core.migrations.locks.lock(0, packed.iter().map(|one| one.key.clone()));
    Some(Batch { lock, keys: packed })
}
