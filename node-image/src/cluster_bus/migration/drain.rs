//! `HOLDFAST MOVEKEYS`: moves the remaining keys of MIGRATING slots to the importing node.
//!
//! It does on its own thread what `redis-cli --cluster reshard` does with MIGRATE: lock a batch,
//! restore it on the target, delete it locally. There are two differences. A key that already
//! exists on the target is replaced, because the source serves every key that it still has. And a
//! key is deleted only once a replica of the target has it too.
//!
//! A failed batch may leave copies on the target. Copies of keys that were deleted since are
//! deleted there.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use holdfast_wire::id::NodeId;
use holdfast_wire::resp::Value;
use holdfast_wire::resp::request::encode_into;
use holdfast_wire::slot::SlotSet;

use super::job::{self, Channels, JobError, OWN_TIMEOUT};
use crate::messages::migration::{DrainBatch, DrainRequest, KeyRequest};
use crate::messages::reply::CommandError;
use crate::net::peer::{Peer, PeerError};
use crate::net::restore::{self, PackedKey};

/// How long a replica of the target may take to acknowledge a batch.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(5);

/// Starts moving keys, unless a move is running already.
pub(super) fn start(road: Channels, slots: SlotSet, target: NodeId) -> Result<(), CommandError> {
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
        CommandError::text(format!("ERR failed to start moving keys: {error}"))
    })
}

fn move_all(road: &Channels, slots: &SlotSet, target: NodeId) -> Result<(), JobError> {
    let mut peer = job::connect(road, target, OWN_TIMEOUT)?;
    peer.set_timeout(OWN_TIMEOUT);
    let take =
        |reply| KeyRequest::Drain(DrainRequest::Take { slots: slots.clone(), target, reply });
    while let Some(DrainBatch { lock, db, keys, deleted }) = road.ask_core(take)? {
        let result = send(road, &mut peer, target, db, &keys, &deleted);
        let count = keys.len() + deleted.len();
        road.request(KeyRequest::Drain(DrainRequest::Finish {
            lock,
            count,
            is_safe: result.is_ok(),
        }));
        result?;
        road.shared.resharding.move_error.store(Arc::default());
    }
    Ok(())
}

fn send(
    road: &Channels,
    peer: &mut Peer,
    target: NodeId,
    db: usize,
    keys: &[PackedKey],
    deleted: &[Vec<u8>],
) -> Result<(), JobError> {
    peer.select(db).map_err(|error| match error {
        PeerError::Refused(_, reason) => JobError::Refused {
            what: "select a database on the target",
            reason: format!("database {db}: {reason}"),
        },
        error => error.into(),
    })?;
    if let Some(reason) = restore::restore(peer, keys, true, &mut Vec::new())? {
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
