//! One CLUSTER MIGRATESLOTS job, on its own thread.
//!
//! An attempt moves all slots of the job together (`transfer.rs`). A failure before TAKE (a broken
//! link, a flush) costs only time: the target drops the import, and the job retries for a while.
//! After TAKE the job ends only once it knows who owns the slots ([`settle`]). A node that finds
//! such a promise in nodes.conf at startup does the same before it serves them.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use holdfast_cluster::slot_handoff::{SourceEvent, SourceState, Step};
use holdfast_cluster::{ClusterCommand, CommandFacts, Reply, TransitChange};
use holdfast_wire::id::NodeId;
use holdfast_wire::slot::{Slot, SlotSet};

use super::state::StateCopy;
use super::transfer::Transfer;
use crate::config::Name;
use crate::messages::bus::{Asker, FromBus, ToBus};
use crate::messages::migration::KeyRequest;
use crate::messages::migration::progress::{Job, JobState};
use crate::messages::shared::{Shared, peers};
use crate::messages::{Outbox, ToCore};
use crate::net::peer::{Peer, PeerError};

/// Timeout for a reply from the target.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// Timeout for this node's own threads. The command thread may be loading or running a script.
pub(super) const OWN_TIMEOUT: Duration = Duration::from_mins(1);

/// How long attempts without progress are retried, and the maximum number of attempts.
const RETRY_FOR: Duration = Duration::from_secs(3);
const ATTEMPTS_MAX: usize = 20;

/// Polling interval for short waits.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Channels to this node's threads.
#[derive(Clone)]
pub(super) struct Channels {
    pub(super) shared: Arc<Shared>,
    pub(super) to_core: Outbox<ToCore>,
    pub(super) to_bus: Outbox<ToBus>,
}

/// Why an attempt ended early.
#[derive(Debug, thiserror::Error)]
pub(super) enum JobError {
    #[error("cancelled")]
    Cancelled,
    #[error("{0}")]
    Peer(#[from] PeerError),
    #[error("failed to {what}: {reason}")]
    Refused { what: &'static str, reason: String },
    #[error("failed to send the keys: {0}")]
    Spoilt(&'static str),
    #[error(
        "failed to send a value of {} MiB in slot {slot}: {reason}. It needs up to twice its size \
         in free memory on this node, and four times on the target. Add memory, or split the key",
        bytes.div_ceil(1 << 20)
    )]
    LargeValue { slot: Slot, bytes: usize, reason: String, may_pass: bool },
    #[error("failed to transfer the slots: the target did not claim them")]
    NotTaken,
    #[error(
        "failed to move slot {0}: another command reassigned it, and its keys were not moved. \
         Check its owner, and start the migration again"
    )]
    Reassigned(Slot),
    #[error("failed to delete {0} local keys that were moved to the target")]
    NotClean(u64),
    #[error("failed to move the slots: this node was failed over")]
    Replaced,
    #[error("timed out waiting for this node's command or cluster bus thread")]
    Deaf,
}

impl JobError {
    /// True if a retry may succeed.
    fn may_pass(&self) -> bool {
        match self {
            Self::Peer(PeerError::Refused(..)) | Self::Refused { .. } => false,
            Self::Cancelled | Self::Deaf | Self::NotClean(_) | Self::Replaced => false,
            Self::Reassigned(_) => false,
            Self::LargeValue { may_pass, .. } => *may_pass,
            Self::Peer(_) | Self::Spoilt(_) | Self::NotTaken => true,
        }
    }
}

impl Channels {
    pub(super) fn request(&self, request: KeyRequest) {
        self.to_core.send(ToCore::Bus(FromBus::Keys(request)));
    }

    pub(super) fn ask_core<T>(
        &self,
        request: impl FnOnce(Sender<T>) -> KeyRequest,
    ) -> Result<T, JobError> {
        let (sender, answers) = channel();
        self.request(request(sender));
        answers.recv_timeout(OWN_TIMEOUT).map_err(|_| JobError::Deaf)
    }

    fn ask_cluster(&self, command: ClusterCommand) -> Receiver<Result<Reply, String>> {
        let (sender, answers) = channel();
        let (asker, facts) = (Asker::Thread(sender), CommandFacts::default());
        self.to_bus.send(ToBus::Command { asker, command, facts });
        answers
    }

    /// Asks the state machine for a migration step. It replies once the step is durable.
    pub(super) fn transit(
        &self,
        slots: &SlotSet,
        change: TransitChange,
    ) -> Receiver<Result<Reply, String>> {
        self.ask_cluster(ClusterCommand::Transit { slots: slots.clone(), change })
    }
}

/// Starts the job's thread. `is_past`: a previous incarnation of this node told the target to take
/// the slots, and the job only has to resolve the outcome.
pub(super) fn start(job: Arc<Job>, road: Channels, is_past: bool) -> std::io::Result<()> {
    let thread = std::thread::Builder::new().name("migrate-slots".to_owned());
    thread.spawn(move || run(&job, &road, is_past)).map(drop)
}

fn run(job: &Job, road: &Channels, is_past: bool) {
    let (name, count) = (&job.name, job.slots.len());
    tracing::info!("Slot migration {name} started: {count} slots to node {}.", job.target);
    let result = if is_past { end_past(job, road) } else { move_all(job, road) };
    let (state, reason) = match result {
        Ok(()) => (JobState::Success, String::new()),
        Err(JobError::Cancelled) => (JobState::Cancelled, String::new()),
        Err(error) => (JobState::Failed, error.to_string()),
    };
    if state == JobState::Failed {
        tracing::warn!("Slot migration {name} failed: {reason}.");
    } else {
        let moved = job.keys_moved.load(Relaxed);
        tracing::info!("Slot migration {name} finished after {moved} keys.");
    }
    job.ended(state, reason);
}

fn end_past(job: &Job, road: &Channels) -> Result<(), JobError> {
    let mut course = SourceState::Bound;
    settle(job, road, &job.slots, &mut course);
    if course == SourceState::Stayed {
        return Err(JobError::NotTaken);
    }
    wait_until_clean(job, road)
}

fn move_all(job: &Job, road: &Channels) -> Result<(), JobError> {
    let mut failing_since: Option<Instant> = None;
    let mut state = StateCopy::default();
    let mut unmoved = job.slots.difference(&road.shared.bus.routing().slots_of(job.target));
    for attempt in 1.. {
        let slots = job.remaining_slots();
        if slots.is_empty() {
            break;
        }
        let before = job.bytes_moved.load(Relaxed);
        let slots = part(job, road, slots);
        let Err(error) = Transfer::run(job, road, slots.clone(), &mut state) else {
            unmoved = unmoved.difference(&slots);
            continue;
        };
        if job.is_cancelled() {
            return Err(JobError::Cancelled);
        }
        let has_moved = job.bytes_moved.load(Relaxed) > before;
        let since = failing_since.filter(|_| !has_moved).unwrap_or_else(Instant::now);
        failing_since = Some(since);
        if !error.may_pass() || since.elapsed() >= RETRY_FOR || attempt >= ATTEMPTS_MAX {
            return Err(error);
        }
        tracing::warn!("Slot migration {} is restarting: {error}.", job.name);
        std::thread::sleep(POLL_INTERVAL * 5);
    }
    match unmoved.iter().next() {
        Some(slot) if !is_replaced(job, road) => Err(JobError::Reassigned(slot)),
        _ => wait_until_clean(job, road),
    }
}

/// Moving all of a node's slots to an empty node looks like a failover to the others, and the new
/// owner would wait for the old one's lease. So the slots move in two halves.
fn part(job: &Job, road: &Channels, slots: SlotSet) -> SlotSet {
    let routing = road.shared.bus.routing();
    let is_newcomer = routing.slots_of(job.target).is_empty();
    if is_newcomer && slots.len() > 1 && slots == routing.slots_of(job.source) {
        return slots.iter().take(usize::from(slots.len() / 2)).collect();
    }
    slots
}

/// Waits until no key of the job's slots is left here, except in slots that have since returned.
/// Large values are deleted incrementally, so only a lack of progress times out.
fn wait_until_clean(job: &Job, road: &Channels) -> Result<(), JobError> {
    if is_replaced(job, road) {
        return Err(JobError::Replaced);
    }
    let (mut before, mut progress) = (u64::MAX, Instant::now());
    loop {
        let slots = job.slots.difference(&road.shared.bus.routing().slots_of(job.source));
        let left = road.ask_core(|reply| KeyRequest::Count { slots, reply })?;
        if left == 0 {
            return Ok(());
        }
        if left != before {
            (before, progress) = (left, Instant::now());
        } else if progress.elapsed() >= OWN_TIMEOUT {
            return Err(JobError::NotClean(left));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// True if this node was failed over during the job, so that the slots went to its successor
/// instead of the target.
fn is_replaced(job: &Job, road: &Channels) -> bool {
    let routing = road.shared.bus.routing();
    let successor = routing.node(job.source).and_then(|node| node.primary);
    successor.is_some_and(|id| id != job.target && routing.slots_of(id).intersects(&job.slots))
}

/// Connects to the target's client port, at the address that the cluster knows now.
pub(super) fn connect(road: &Channels, id: NodeId, timeout: Duration) -> Result<Peer, PeerError> {
    peers::connect(&road.shared, id, timeout.min(ANSWER_TIMEOUT))
}

/// The arguments of a `HOLDFAST` command that takes slot ranges.
pub(super) fn slot_tokens(request: &str, source: NodeId, slots: &SlotSet) -> Vec<String> {
    let mut args = vec!["HOLDFAST".to_owned(), request.to_owned(), source.to_string()];
    for (start, end) in slots.ranges() {
        args.extend([start.to_string(), end.to_string()]);
    }
    args
}

/// Resolves who owns slots that the target was told to take, without a timeout. This node does not
/// serve them meanwhile. Afterwards the target owns them, or they are reopened here.
pub(super) fn settle(job: &Job, road: &Channels, slots: &SlotSet, course: &mut SourceState) {
    let mut gone_since: Option<Instant> = None;
    while *course == SourceState::Bound {
        // A previous incarnation may have had two jobs to this target, one of them finished.
        let slots = &slots.intersection(&job.remaining_slots());
        let news = if slots.is_empty() {
            SourceEvent::Claimed
        } else if is_gone(job, road, &mut gone_since) {
            SourceEvent::Gone
        } else if is_void(road, (job.source, job.target), slots) {
            SourceEvent::Void
        } else {
            SourceEvent::Silence
        };
        match course.on(news) {
            Step::Open => open_again(job, road, slots),
            Step::Keep => {
                let kept = road.transit(slots, TransitChange::Keep).recv_timeout(OWN_TIMEOUT);
                if matches!(kept, Ok(Ok(_))) && course.on(SourceEvent::Kept) == Step::Open {
                    open_again(job, road, slots);
                } else {
                    std::thread::sleep(POLL_INTERVAL);
                }
            }
            _ if *course == SourceState::Bound => std::thread::sleep(POLL_INTERVAL),
            _ => {}
        }
    }
}

/// Serves the slots again, then revokes the target's permission to claim them.
pub(super) fn open_again(job: &Job, road: &Channels, slots: &SlotSet) {
    road.request(KeyRequest::Open { job: job.number, slots: slots.clone() });
    let answer = road.transit(slots, TransitChange::Stay).recv_timeout(OWN_TIMEOUT);
    if let Ok(Err(reason)) = answer {
        tracing::warn!(
            "Slot migration {} could not clear its state in nodes.conf: {reason}.",
            job.name
        );
    }
}

/// Asks the target. True if it has not claimed the slots and never will on the basis of the
/// source's messages so far. Its bus thread replies even if its command thread is busy.
pub(super) fn is_void(road: &Channels, (owner, target): (NodeId, NodeId), slots: &SlotSet) -> bool {
    let question = ClusterCommand::AskOutcome { target, owner, slots: slots.clone() };
    matches!(road.ask_cluster(question).recv_timeout(OWN_TIMEOUT), Ok(Ok(_)))
}

/// True if the target has failed for good: the majority has marked it FAIL, this node is in the
/// majority, and any node that saw a claim has had time to gossip it.
fn is_gone(job: &Job, road: &Channels, since: &mut Option<Instant>) -> bool {
    let routing = road.shared.bus.routing();
    let is_failed = routing.node(job.target).is_none_or(|node| node.failed);
    let has_lease = road.shared.leave.allows(road.shared.clock.now_ms());
    if !(is_failed && routing.ok && has_lease) {
        *since = None;
        return false;
    }
    let timeout_ms = road.shared.config.load().int(Name::ClusterNodeTimeout).max(0) as u64;
    let enough = Duration::from_millis(1000 + timeout_ms / 2);
    since.get_or_insert_with(Instant::now).elapsed() >= enough
}
