//! Waits for the replicas on both sides before the slots are closed.
//!
//! ```text
//!   target  one has the imported data, since the source deletes its copy after the claim
//!   source  all know that the target may claim, since any of them may be the next primary
//! ```
//!
//! Both usually take moments, but minutes if a replica is in a full sync. Meanwhile the source
//! serves the slots and keeps streaming. A replica marked FAIL is not waited for. A PSYNC client
//! that is not a member of the shard counts on neither side.

use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, TryRecvError, channel};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use holdfast_cluster::slot_handoff::SourceEvent;
use holdfast_cluster::{Reply, TransitChange};
use holdfast_wire::id::NodeId;
use holdfast_wire::resp::Value;
use holdfast_wire::slot::SlotSet;

use super::job::{Channels, JobError, POLL_INTERVAL, connect};
use crate::messages::migration::{KeyRequest, ReplicaAcks};
use crate::net::peer::{Peer, PeerError};

/// How long replicas may make no progress before the job fails.
const TIMEOUT: Duration = Duration::from_mins(1);

/// How long the claim permit may stand before all of the source's replicas know of it. The source
/// then revokes it briefly, because it cannot switch over to any of them meanwhile.
const HEARD_WITHIN: Duration = Duration::from_secs(1);

/// Timeout of one wait for the target's replica.
const REPLICA_MS: &str = "1000";

/// A target replica that caught up this fast is also awaited while the slots are closed.
const QUICK: Duration = Duration::from_millis(10);

/// How long the result stays valid that a replica of the target had caught up.
const COUNTS_FOR: Duration = Duration::from_secs(1);

/// Reasons why ownership is not transferred although all keys were sent.
const TARGET_ALONE: &str = "no replica of the target has caught up with the migrated data for a \
                            minute; check why they lag, or remove them";
const FORBIDDEN: &str = "the target refuses to report on its replicas; allow HOLDFAST WAIT-REPLICA \
                         and HOLDFAST REPLICAS to the user of masteruser";
const SOURCE_ALONE: &str = "is alive but has not caught up for a minute; check why, or remove it. \
                            A Redis or Valkey replica must announce the port, and announce or \
                            connect from the address or hostname, that CLUSTER NODES shows for it";

/// True if that node has a replica that is not marked FAIL.
fn has_replica(road: &Channels, id: NodeId) -> bool {
    let routing = road.shared.bus.routing();
    routing.nodes.iter().any(|node| node.primary == Some(id) && !node.failed)
}

/// Tracks whether a replica of the target has the imported data.
#[derive(Default)]
pub(super) struct TargetReplicaAck {
    asked: Option<ReplicaProbe>,
    had_all: Option<Instant>,
    /// The replica caught up quickly.
    was_quick: bool,
}

/// The request that waits until a member of the target's shard has everything.
fn wait_request(timeout_ms: &str) -> [&str; 3] {
    ["HOLDFAST", "WAIT-REPLICA", timeout_ms]
}

/// A background query. Its thread exits soon after this is dropped.
struct ReplicaProbe {
    answer: Receiver<Result<Duration, &'static str>>,
    _wanted: Arc<()>,
}

impl TargetReplicaAck {
    /// The request that waits for the replica once more, if it was quick before.
    pub(super) fn quick_wait<'a>(&self, timeout_ms: &'a str) -> Option<[&'a str; 3]> {
        self.was_quick.then(|| wait_request(timeout_ms))
    }

    /// True if a replica has the imported data, or the target has none. Otherwise a query is in
    /// progress. `prepare` runs before a query starts.
    pub(super) fn has_all(
        &mut self,
        road: &Channels,
        target: NodeId,
        prepare: impl FnOnce() -> Result<(), PeerError>,
    ) -> Result<bool, JobError> {
        if !has_replica(road, target) {
            *self = Self::default();
            return Ok(true);
        }
        let Some(question) = &self.asked else {
            if self.had_all.is_some_and(|at| at.elapsed() < COUNTS_FOR) {
                return Ok(true);
            }
            prepare()?;
            self.asked = Some(ask(road, target)?);
            return Ok(false);
        };
        match question.answer.try_recv() {
            Err(TryRecvError::Empty) => return Ok(false),
            Err(TryRecvError::Disconnected) => {}
            Ok(Ok(took)) => {
                self.was_quick = took < QUICK;
                self.had_all = Some(Instant::now());
            }
            Ok(Err(reason)) => return Err(not_transferred(reason)),
        }
        self.asked = None;
        Ok(self.had_all.is_some())
    }
}

fn not_transferred(reason: &str) -> JobError {
    JobError::Refused { what: "transfer the slots", reason: reason.to_owned() }
}

fn ask(road: &Channels, target: NodeId) -> Result<ReplicaProbe, JobError> {
    let (sender, answer) = channel();
    let wanted = Arc::new(());
    let (road, is_wanted) = (road.clone(), Arc::downgrade(&wanted));
    let thread = std::thread::Builder::new().name("await-replica".to_owned());
    let begun = thread.spawn(move || {
        if let Some(answer) = await_replica(&road, target, &is_wanted) {
            let _ = sender.send(answer);
        }
    });
    begun.map_err(|error| not_transferred(&error.to_string()))?;
    Ok(ReplicaProbe { answer, _wanted: wanted })
}

/// Returns how long the first replica took to catch up, or `None` if the probe was dropped.
fn await_replica(
    road: &Channels,
    target: NodeId,
    wanted: &Weak<()>,
) -> Option<Result<Duration, &'static str>> {
    let (mut peer, mut before, mut since) = (None, BTreeMap::new(), Instant::now());
    while wanted.strong_count() > 0 {
        match poll(road, target, &mut peer) {
            Ok(ReplicaStatus::HasAll(took)) => return Some(Ok(took)),
            Ok(ReplicaStatus::Syncs) => since = Instant::now(),
            Ok(ReplicaStatus::Offsets(offsets)) if offsets != before => {
                (before, since) = (offsets, Instant::now());
            }
            Ok(ReplicaStatus::Offsets(_)) => {}
            Err(PeerError::Refused(kind, _)) if kind.is_disabled() => return Some(Err(FORBIDDEN)),
            Err(_) => {
                // The stream has its own connection, and reports the target's errors.
                peer = None;
                std::thread::sleep(POLL_INTERVAL * 5);
            }
        }
        if since.elapsed() >= TIMEOUT {
            return Some(Err(TARGET_ALONE));
        }
    }
    None
}

/// The state of the target's replicas.
#[derive(Debug, PartialEq, Eq)]
enum ReplicaStatus {
    /// One caught up after this time.
    HasAll(Duration),
    /// One is in a full sync, which has no timeout.
    Syncs,
    /// The offset of each.
    Offsets(BTreeMap<String, String>),
}

fn poll(
    road: &Channels,
    target: NodeId,
    peer: &mut Option<Peer>,
) -> Result<ReplicaStatus, PeerError> {
    let peer = match peer {
        Some(peer) => peer,
        None => peer.insert(connect(road, target, Duration::from_secs(5))?),
    };
    let began = Instant::now();
    if let Value::Integer(1..) = peer.call(&wait_request(REPLICA_MS))? {
        return Ok(ReplicaStatus::HasAll(began.elapsed()));
    }
    let info = peer.call(&["HOLDFAST", "REPLICAS"])?;
    Ok(standing(&String::from_utf8_lossy(info.as_bytes().unwrap_or_default())))
}

/// Reads `slave0:ip=10.0.0.1,port=6379,state=online,offset=5,lag=0`.
fn standing(info: &str) -> ReplicaStatus {
    let mut offsets = BTreeMap::new();
    for line in info.lines() {
        let Some((name, facts)) = line.split_once(':') else { continue };
        let fact = |name: &str| {
            facts.split(',').find_map(|fact| fact.strip_prefix(name)?.strip_prefix('='))
        };
        let (Some(state), Some(offset)) = (fact("state"), fact("offset")) else { continue };
        if state != "online" {
            return ReplicaStatus::Syncs;
        }
        offsets.insert(name.to_owned(), offset.to_owned());
    }
    ReplicaStatus::Offsets(offsets)
}

/// The target's permission to claim the slots: durable here, and known to this node's replicas.
pub(super) struct ClaimPermit {
    durable: Receiver<Result<Reply, String>>,
    epoch_max: Option<u64>,
    heard: Option<Receiver<ReplicaAcks>>,
    /// Which replicas had acknowledged it at the last check.
    by: ReplicaAcks,
    asked: Instant,
}

impl ClaimPermit {
    /// Requests the permit.
    pub(super) fn ask(road: &Channels, slots: &SlotSet, target: NodeId) -> Self {
        let durable = road.transit(slots, TransitChange::Leave(target));
        let by = ReplicaAcks::BySomeSoon;
        Self { durable, epoch_max: None, heard: None, by, asked: Instant::now() }
    }

    /// Polls for the result.
    pub(super) fn hear(&mut self, road: &Channels, slots: &SlotSet) -> Option<SourceEvent> {
        let Some(epoch_max) = self.epoch_max else {
            match self.durable.try_recv() {
                Ok(Ok(Reply::Integer(epoch_max))) => self.epoch_max = u64::try_from(epoch_max).ok(),
                Err(TryRecvError::Empty) => return None,
                _ => return Some(SourceEvent::MayNot),
            }
            return None;
        };
        match self.heard.as_ref().map(Receiver::try_recv) {
            Some(Ok(ReplicaAcks::ByAll)) => return Some(SourceEvent::MayLeave(epoch_max)),
            Some(Ok(by)) => self.by = by,
            Some(Err(TryRecvError::Empty)) => return None,
            _ => {}
        }
        if self.asked.elapsed() >= HEARD_WITHIN {
            return Some(SourceEvent::MayNot);
        }
        let (reply, heard) = channel();
        road.request(KeyRequest::WhoHeard { slots: slots.clone(), reply });
        self.heard = Some(heard);
        None
    }

    /// True if a replica that is not replicating from this node has blocked the permit.
    pub(super) fn is_unheard(&self) -> bool {
        self.epoch_max.is_some() && matches!(self.by, ReplicaAcks::NotByAll(_))
    }

    /// That replica, if it is known.
    pub(super) fn missing(&self) -> Option<NodeId> {
        if let ReplicaAcks::NotByAll(replica) = self.by { replica } else { None }
    }
}

/// Since when this node's replicas have not acknowledged the claim permit.
#[derive(Default)]
pub(super) struct UnacknowledgedSince(Option<Instant>);

impl UnacknowledgedSince {
    /// Resets the timer: they acknowledged the permit, or it was not granted.
    pub(super) fn ends(&mut self) {
        self.0 = None;
    }

    /// Records another missing acknowledgement. Fails once that has lasted too long.
    pub(super) fn goes_on(&mut self, replica: Option<NodeId>) -> Result<(), JobError> {
        let since = self.0.get_or_insert_with(Instant::now);
        if since.elapsed() < TIMEOUT {
            return Ok(());
        }
        let id = replica.map_or_default(|id| format!(" ({id})"));
        Err(not_transferred(&format!("a replica of this node{id} {SOURCE_ALONE}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_that_is_getting_a_copy_makes_progress_and_one_that_stands_still_does_not() {
        let online = "role:master\r\nslave0:ip=::1,port=1,state=online,offset=5,lag=0\r\n";
        let later = online.replace("lag=0", "lag=9");
        assert_eq!(standing(online), standing(&later));
        assert_ne!(standing(online), standing(&online.replace("offset=5", "offset=6")));
        let syncs = format!("{online}slave1:ip=::1,port=2,state=send_bulk,offset=0,lag=0\r\n");
        assert_eq!(standing(&syncs), ReplicaStatus::Syncs);
        assert_eq!(
            standing("role:master\r\nconnected_slaves:0\r\n"),
            ReplicaStatus::Offsets(BTreeMap::new())
        );
    }
}
