//! Manual failover, and the switchover of a primary that is shutting down.
//!
//! ```text
//!   replica --MFSTART--> primary          the primary stops writes
//!   replica <--PING, paused, offset--     no write follows that offset
//!   replica applies up to the offset, then asks for votes by force; the primary votes too
//! ```
//!
//! Writes are paused on another thread, so the primary reports "paused" only after that thread has
//! reported its final offset. A switchover on SIGTERM works the same way, but the primary starts
//! it: it uses the Holdfast extension to ask the replica with the highest offset.
//!
//! Whatever the replica lacks is lost. So it must have a copy of the shard's data, and for the
//! failover above it must be in sync, since offsets of different histories are not comparable.
//! Redis requires neither, and lets a replica in its first sync wipe its primary with FORCE. Only
//! TAKEOVER works without a copy, and only if the primary is not serving. It is the way to bring
//! back slots whose data is lost.

use holdfast_wire::bus::Body;
use holdfast_wire::id::NodeId;

use crate::command::{FailoverKind, Reply};
use crate::event::{Millis, Token};
use crate::node::Node;
use crate::peer::Kind;
use crate::ready::{LogLevel, Pause, SwitchoverResult};
use crate::refusal::Refusal;

/// How long a manual failover may take.
const TIMEOUT_MS: u64 = 5000;
/// How long a primary that is shutting down waits before it repeats a switchover request.
const ASK_AGAIN_MS: u64 = 500;

/// A manual failover in progress, on either side.
#[derive(Debug, Clone, Default)]
pub(crate) struct ManualFailover {
    pub(crate) ends: Option<Millis>,
    /// On the primary: the replica that takes over.
    pub(crate) replica: Option<NodeId>,
    /// On the primary: the offset at which writes were paused.
    pub(crate) paused_offset: Option<u64>,
    /// On the replica: the offset at which the primary paused.
    primary_offset: Option<u64>,
    /// On the replica: it may ask for votes.
    pub(crate) can_start: bool,
}

/// The switchover of a node that is shutting down.
#[derive(Debug, Clone, Default)]
pub(crate) struct Shutdown {
    deadline: Option<Millis>,
    asked: Option<(NodeId, Millis)>,
}

impl Shutdown {
    /// When the switchover is given up. `None` unless one is in progress.
    pub(crate) fn deadline(&self) -> Option<Millis> {
        self.deadline
    }
}

impl Node {
    /// `CLUSTER FAILOVER`. A takeover needs no other node, so it is answered once it is durable.
    pub(crate) fn fail_over(&mut self, token: Token, kind: FailoverKind) {
        let result = self.start_failover(kind).map(|()| Reply::Ok);
        let after = if result.is_ok() && self.is_primary() { self.durably() } else { None };
        self.answer_after(token, result, after);
    }

    /// Starts a switchover on a replica that is in sync, or on its primary. Returns false if none
    /// is possible now. The packets leave with the result of the next event.
    pub fn switch_over(&mut self) -> bool {
        if self.manual.ends.is_some() {
            return true;
        }
        if !self.is_primary() {
            return !self.config().replica_no_failover
                && self.start_failover(FailoverKind::Graceful).is_ok();
        }
        self.owns_as_reported()
            && !self.lost_data()
            && !self.must_keep_epoch()
            && self.ask_successor()
    }

    fn start_failover(&mut self, kind: FailoverKind) -> Result<(), Refusal> {
        let Some(id) = self.primary() else {
            return Err(Refusal::FailoverOnPrimary);
        };
        let Some(primary) = self.peers.get(&id) else {
            return Err(Refusal::UnknownPrimary);
        };
        let reachable = !primary.failed() && primary.link.is_some();
        let serves = primary.well() && !primary.lost_data && self.link_of(id).is_some();
        let is_alone = kind == FailoverKind::Takeover && self.may_take_over_alone();
        if self.reason_not_to_promote(kind == FailoverKind::Graceful).is_some() && !is_alone {
            return Err(Refusal::NotMember);
        }
        // Only the voters can tell a member that it still is one.
        let needs_votes = self.is_member() && kind == FailoverKind::Takeover && !is_alone;
        let kind = if needs_votes { FailoverKind::Force } else { kind };
        match kind {
            FailoverKind::Force if self.is_member() => {}
            FailoverKind::Graceful if !reachable => {
                return Err(Refusal::PrimaryDown);
            }
            FailoverKind::Graceful if !self.is_in_sync() => return Err(Refusal::NotInSync),
            FailoverKind::Force if self.copy().is_none() => return Err(Refusal::NoCopy),
            FailoverKind::Takeover if self.copy().is_none() && serves => {
                return Err(Refusal::NoCopy);
            }
            _ => {}
        }
        self.end_manual_failover();
        self.manual.ends = Some(self.now().plus(TIMEOUT_MS));
        match kind {
            FailoverKind::Takeover if is_alone => {
                self.log(LogLevel::Notice, "Taking over the master (user request).".to_owned());
                self.take_over_alone();
            }
            FailoverKind::Takeover => {
                self.log(LogLevel::Notice, "Taking over the master (user request).".to_owned());
                self.close_gate();
                self.pass_unheard_epochs();
                // Always a new one: after a restart, a replica has its primary's epoch as its own.
                self.take_highest_epoch();
                self.replace_primary(false);
            }
            FailoverKind::Force => {
                self.log(LogLevel::Notice, "Forced failover user request accepted.".to_owned());
                self.manual.can_start = true;
            }
            FailoverKind::Graceful => {
                self.log(LogLevel::Notice, "Manual failover user request accepted.".to_owned());
                self.ask_primary_to_pause(id);
            }
        }
        Ok(())
    }

    fn ask_primary_to_pause(&mut self, primary: NodeId) {
        if let Some(link) = self.link_of(primary) {
            let packet = self.packet_of(Body::ManualFailoverStart);
            self.send(link, &packet, None);
        }
    }

    /// Our primary asks us to take over.
    pub(crate) fn primary_asks_to_take_over(&mut self) {
        if self.manual.ends.is_some() {
            return;
        }
        if self.config().replica_no_failover {
            // The primary may not know that yet. It then picks another replica or gives up.
            if let Some(primary) = self.primary() {
                self.ping(primary);
            }
            return;
        }
        if self.start_failover(FailoverKind::Graceful).is_ok() {
            self.log(
                LogLevel::Notice,
                "The primary requested a switchover to this replica.".to_owned(),
            );
        }
    }

    /// MFSTART from a replica.
    pub(crate) fn manual_failover_asked(&mut self, replica: NodeId) {
        let follows = self.peers.get(&replica).is_some_and(|peer| peer.primary == Some(self.id()));
        // A successor's epoch would beat the claim of a migration target that may claim now.
        if !self.is_primary() || !follows || self.must_keep_epoch() || self.is_outside_set(replica)
        {
            return;
        }
        self.manual = ManualFailover {
            ends: Some(self.now().plus(TIMEOUT_MS)),
            replica: Some(replica),
            // A pause from an earlier request continues, with the same offset.
            paused_offset: self.manual.paused_offset.filter(|_| self.manual.ends.is_some()),
            ..ManualFailover::default()
        };
        self.out.pause = Some(Pause::Writes { until: self.now().plus(TIMEOUT_MS * 2) });
        self.log(LogLevel::Warning, format!("Manual failover requested by replica {replica}."));
        if self.manual.paused_offset.is_some() {
            self.ping(replica);
        }
    }

    /// The command thread has paused writes.
    pub(crate) fn writes_paused(&mut self, offset: u64) {
        let Some(replica) = self.manual.replica else { return };
        self.replication.reach(offset);
        self.manual.paused_offset = Some(offset);
        self.release_lease();
        self.ping(replica);
    }

    /// Our primary reports the offset at which it paused.
    pub(crate) fn primary_paused(&mut self, offset: u64) {
        if self.manual.ends.is_none() || self.manual.primary_offset.is_some() {
            return;
        }
        self.manual.primary_offset = Some(offset);
        self.out.watch_offset = Some(offset);
        self.log(
            LogLevel::Notice,
            format!("Received replication offset for paused primary manual failover: {offset}"),
        );
    }

    pub(crate) fn step_manual_failover(&mut self) {
        let Some(ends) = self.manual.ends else { return };
        if self.now() >= ends {
            self.log(LogLevel::Warning, "Manual failover timed out.".to_owned());
            self.end_manual_failover();
            return;
        }
        let reached =
            self.manual.primary_offset.is_some_and(|offset| self.facts().offset >= offset);
        if reached && self.is_in_sync() && !self.manual.can_start {
            self.manual.can_start = true;
            self.log(
                LogLevel::Notice,
                "All primary replication stream processed, manual failover can start.".to_owned(),
            );
        }
    }

    /// Ends a manual failover, whatever its result, and resumes writes.
    pub(crate) fn end_manual_failover(&mut self) {
        if self.manual.replica.is_some() {
            self.out.pause = Some(Pause::Resume);
        }
        self.manual = ManualFailover::default();
    }

    /// SIGTERM.
    pub(crate) fn leave(&mut self, deadline_ms: u64) {
        self.leaving = Shutdown { deadline: Some(self.now().plus(deadline_ms)), asked: None };
    }

    pub(crate) fn step_leaving(&mut self) {
        let Some(deadline) = self.leaving.deadline else { return };
        if self.reported().is_some() {
            return;
        }
        if !self.is_primary() || !self.slots.has_slots(self.id()) {
            self.finish_leaving(SwitchoverResult::Done);
            return;
        }
        let waiting = self.leaving.asked.is_some_and(|(_, at)| self.now().since(at) < ASK_AGAIN_MS);
        let hopeless = self.possible_successors().next().is_none();
        if self.now() >= deadline || hopeless || self.lost_data() {
            self.finish_leaving(SwitchoverResult::Failed);
        } else if !waiting && self.manual.ends.is_none() && !self.must_keep_epoch() {
            self.ask_successor();
        }
    }

    fn finish_leaving(&mut self, end: SwitchoverResult) {
        let text = match end {
            SwitchoverResult::Done => "Switchover complete: this node no longer owns slots.",
            SwitchoverResult::Failed => "Switchover failed: no replica could take over.",
        };
        self.log(LogLevel::Notice, text.to_owned());
        self.leaving = Shutdown::default();
        self.out.hand_over = Some(end);
    }

    /// Our healthy replicas that support the switchover request and may fail over.
    fn possible_successors(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.peers
            .iter()
            .filter(|(_, peer)| {
                peer.primary == Some(self.id())
                    && peer.kind == Kind::Ours
                    && peer.well()
                    && !peer.no_failover
            })
            .map(|(id, _)| *id)
    }

    /// Returns false if there is none.
    fn ask_successor(&mut self) -> bool {
        let before = self.leaving.asked;
        let successor = self
            .facts()
            .synced_replicas
            .iter()
            .filter(|(id, _)| self.possible_successors().any(|successor| successor == *id))
            .filter(|(id, _)| self.link_of(*id).is_some() && !self.is_outside_set(*id))
            // A replica that ignored the previous request goes last.
            .max_by_key(|(id, offset)| (Some(*id) != before.map(|(id, _)| id), *offset))
            .map(|(id, _)| *id);
        let Some(successor) = successor else { return false };
        self.leaving.asked = Some((successor, self.now()));
        self.log(LogLevel::Notice, format!("Switchover: asking replica {successor} to take over."));
        self.ping_to_take_over(successor);
        true
    }
}
