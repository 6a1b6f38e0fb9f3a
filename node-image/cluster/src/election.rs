//! The candidate's side of an election: when a replica runs, how it retries, how it wins.
//!
//! ```text
//!   idle --reason--> scheduled(stand_at) --time--> asked(epoch) --majority--> won
//!                          ^                            |
//!                          +------ no majority ---------+
//! ```
//!
//! A replica runs when its primary has failed, when its primary has restarted without data, or in a
//! manual failover. A higher offset gives a lower rank, and a lower rank runs earlier. Among
//! Holdfast nodes the delays are tens of milliseconds.
//!
//! With Redis or Valkey voters the first attempt must succeed, because they deny a second vote for
//! the same primary for twice the node timeout. They also deny the first vote until they have heard
//! of the failure. Their replicas wait 500 to 1000 ms for the news to spread. A Holdfast replica
//! sends the FAIL itself, on the link that carries its request, and waits only to learn which
//! replica has the best copy.
//!
//! A vote request is sent only once its epoch is durable, and so is the announcement of a win
//! (`durability_gate.rs`). For the voter's side, see `votes.rs`.

use std::collections::BTreeSet;

use holdfast_wire::bus::{Body, Header};
use holdfast_wire::id::NodeId;

use crate::event::{Millis, Ticket};
use crate::mutant::Mutant;
use crate::node::Node;
use crate::peer::{Kind, Peer};
use crate::ready::LogLevel;

/// Random delay of the first vote request when all voters are Holdfast nodes.
const FAST_SPREAD_MS: u64 = 50;
/// Delay per rank when all voters are Holdfast nodes.
const FAST_RANK_MS: u64 = 200;
/// With Holdfast voters, the delay before retrying an election. It doubles with each attempt.
const FAST_RETRY_MS: u64 = 200;
/// In a large cluster, the delay for each shard whose election goes first.
const SHARD_RANK_MS: u64 = 5;
/// Maximum retry delay.
const FAST_RETRY_MS_MAX: u64 = 2000;
/// With a Redis or Valkey voter: fixed delay, random delay, and delay per rank.
const CLASSIC_MS: (u64, u64, u64) = (100, 50, 1000);

/// Why a replica waits although it could win; see `transit.rs`.
const OUTCOME_UNKNOWN: &str = "the primary was migrating slots, and the target has not yet \
                               confirmed whether it took them (restart the target if it cannot \
                               answer)";

/// Why a replica runs for election.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reason {
    /// The primary failed.
    Failed,
    /// The primary lost its data.
    LostData,
    /// A manual failover is ready.
    Manual,
}

/// A candidacy.
#[derive(Debug, Clone, Default)]
pub(crate) struct Election {
    reason: Option<Reason>,
    stand_at: Option<Millis>,
    rank: u64,
    attempts: u32,
    asked: Option<Asked>,
    /// The reason for not running has been logged.
    excused: bool,
}

#[derive(Debug, Clone)]
struct Asked {
    epoch: u64,
    ticket: Option<Ticket>,
    /// When the epoch became durable, so that the request could be sent.
    sent_at: Option<Millis>,
    repeated: bool,
    votes: BTreeSet<NodeId>,
}

impl Election {
    /// The next moment at which something is due.
    pub(crate) fn wake_at(&self) -> Option<Millis> {
        match &self.asked {
            None => self.stand_at,
            Some(asked) => asked.sent_at.map(|at| {
                at.plus(if asked.repeated { self.retry_ms() } else { FAST_RETRY_MS / 2 })
            }),
        }
    }

    fn retry_ms(&self) -> u64 {
        (FAST_RETRY_MS << self.attempts.saturating_sub(1).min(8)).min(FAST_RETRY_MS_MAX)
    }
}

impl Node {
    /// Why the primary should be replaced, if it should.
    fn cause(&self) -> Option<Reason> {
        let id = self.primary()?;
        let primary = self.peers.get(&id)?;
        let is_needed = self.slots.has_slots(id) || self.record().is_some();
        if !is_needed || self.conf.is_failing() {
            return None;
        }
        let cannot_serve = primary.lost_data && primary.kind == Kind::Ours
            || self.is_outside_set(id)
            || self
                .record()
                .is_some_and(|one| one.primary == self.id() && primary.primary == Some(self.id()));
        match (primary.failed(), cannot_serve) {
            _ if self.manual.can_start => Some(Reason::Manual),
            (_, true) => Some(Reason::LostData),
            (true, false) => Some(Reason::Failed),
            (false, false) => None,
        }
    }

    /// Why this node should run for election now, if it should.
    fn reason_to_stand(&mut self) -> Option<Reason> {
        let cause = self.cause();
        let wants_outcome = cause.is_some() && self.awaits_outcome();
        if std::mem::replace(&mut self.transit.wants_outcome, wants_outcome) != wants_outcome {
            self.request_reroute();
        }
        let reason = cause?;
        let excuse = if wants_outcome { OUTCOME_UNKNOWN } else { self.excuse(reason) };
        if excuse.is_empty() {
            return Some(reason);
        }
        if !self.election.excused {
            self.election.excused = true;
            self.log(LogLevel::Warning, format!("Currently unable to failover: {excuse}."));
        }
        None
    }

    /// Why this node must not fail over automatically; empty if it may.
    fn excuse(&self, reason: Reason) -> &'static str {
        if let Some(excuse) = self.reason_not_to_promote(reason == Reason::Manual) {
            return excuse;
        }
        if reason == Reason::Manual {
            return "";
        }
        if self.config().replica_no_failover {
            return "cluster-replica-no-failover is set";
        }
        if self.is_member() {
            return if self.has_shorter_log() { "another in-sync copy is ahead" } else { "" };
        }
        if self.copy().is_none() {
            let stands = self.config().is(Mutant::StandsWithoutCopy);
            return if stands { "" } else { "this replica has no complete copy of the data" };
        }
        let factor = self.config().replica_validity_factor;
        if reason == Reason::LostData || factor == 0 {
            return "";
        }
        let timeout = self.config().node_timeout_ms;
        let Some(from) = self.copy_is_from() else {
            return "the primary has not been reachable since this node started";
        };
        let age = self.now().since(from).saturating_sub(timeout);
        if age > self.config().repl_ping_period_ms + timeout * factor {
            "this replica's data is too old (cluster-replica-validity-factor)"
        } else {
            ""
        }
    }

    /// True if all voters are Holdfast nodes.
    fn own_voters(&self) -> bool {
        let ours = |id: NodeId| self.peers.get(&id).is_none_or(|peer| peer.kind == Kind::Ours);
        !self.voters().has_primaries() || self.slots.owners().all(ours)
    }

    /// How many replicas of the same primary go first because their offset is higher. If votes
    /// cannot be requested again (`!fast`), the smaller id breaks ties among Holdfast replicas.
    fn rank(&self, fast: bool) -> u64 {
        let own = self.own_offset();
        let drawn = |id: NodeId, peer: &Peer| {
            !fast && peer.offset == own && peer.kind == Kind::Ours && id < self.id()
        };
        let better = self.peers.iter().filter(|(id, peer)| {
            peer.primary == self.primary()
                && peer.is_replica
                && !peer.failed()
                && !peer.no_failover
                && !self.is_outside_set(**id)
                && (peer.offset > own || drawn(**id, peer))
        });
        better.count() as u64
    }

    pub(crate) fn step_election(&mut self) {
        let Some(reason) = self.reason_to_stand() else {
            if self.election.reason.is_some() {
                self.election = Election::default();
            }
            return;
        };
        if self.election.reason != Some(reason) {
            self.election = Election { reason: Some(reason), ..Election::default() };
        }
        if self.election.asked.is_some() {
            self.count_and_retry(reason);
        }
        if self.election.asked.is_none() && self.election.reason.is_some() {
            self.schedule_and_ask(reason);
        }
    }

    fn schedule_and_ask(&mut self, reason: Reason) {
        let fast = self.own_voters();
        let rank = if reason == Reason::Manual { 0 } else { self.rank(fast) };
        let step = if fast { FAST_RANK_MS } else { CLASSIC_MS.2 };
        let stand_at = match self.election.stand_at {
            // Another replica turned out to have a higher offset: let it go first.
            Some(at) => at.plus(rank.saturating_sub(self.election.rank) * step),
            None => {
                let delay = match (reason, fast) {
                    (Reason::Manual, _) => 0,
                    (_, true) => match self.elections_ahead() {
                        0 => self.rng.below(FAST_SPREAD_MS),
                        ahead => FAST_SPREAD_MS + ahead * SHARD_RANK_MS,
                    },
                    (_, false) => CLASSIC_MS.0 + self.rng.below(CLASSIC_MS.1),
                };
                // Fellow replicas rank themselves by our offset, and we by theirs.
                let primary = self.primary();
                self.pong_to(|peer| peer.primary == primary);
                // A failure known only from nodes.conf may be long over, so it is not broadcast.
                let is_news = |peer: &Peer| peer.fail_since > self.started();
                if let (Some(failed), Reason::Failed, false) = (primary, reason, fast)
                    && self.peers.get(&failed).is_some_and(is_news)
                {
                    self.broadcast_fail(failed);
                }
                self.log(
                    LogLevel::Notice,
                    format!("Start of election delayed for {delay} milliseconds (rank #{rank})."),
                );
                self.now().plus(delay + rank * step)
            }
        };
        self.election.rank = self.election.rank.max(rank);
        self.election.stand_at = Some(stand_at);
        if self.now() >= stand_at {
            self.ask_for_votes(reason);
        }
    }

    fn ask_for_votes(&mut self, reason: Reason) {
        self.pass_unheard_epochs();
        self.epochs.skip(1 + self.elections_ahead());
        // A candidate spends its vote on itself. A winner becomes a voter at once, and its vote for
        // another node in the same epoch could give that epoch two winners.
        self.ballot.spend(self.current_epoch());
        self.counters.elections += 1;
        let after = self.durably();
        self.election.attempts += 1;
        self.election.asked = Some(Asked {
            epoch: self.current_epoch(),
            ticket: after,
            sent_at: after.is_none().then_some(self.now()),
            repeated: false,
            votes: BTreeSet::new(),
        });
        self.log(
            LogLevel::Notice,
            format!("Starting a failover election for epoch {}.", self.current_epoch()),
        );
        let links = self.links_where(|id| self.gets_vote_requests(id));
        self.send_vote_request(reason, &links, after);
    }

    fn send_vote_request(
        &mut self,
        reason: Reason,
        links: &[crate::event::LinkId],
        after: Option<Ticket>,
    ) {
        let mut packet = self.packet_of(Body::VoteRequest);
        if let Some(asked) = &self.election.asked {
            packet.header.current_epoch = asked.epoch;
        }
        packet.header.force_vote = reason != Reason::Failed;
        self.send_to(links, &packet, after);
    }

    fn count_and_retry(&mut self, reason: Reason) {
        let has_won = self.has_won();
        let now = self.now();
        let asks_once = self.config().is(Mutant::NeverAsksAgain);
        let is_confirmed = self.is_confirmed() || self.config().is(Mutant::WinsOnStaleRecord);
        let retry_ms = if has_won {
            FAST_RETRY_MS_MAX
        } else if self.own_voters() {
            self.election.retry_ms()
        } else {
            (self.config().node_timeout_ms * 4).max(4000)
        };
        let Some(asked) = &mut self.election.asked else { return };
        if has_won && is_confirmed {
            let epoch = asked.epoch;
            self.win(epoch);
            return;
        }
        if asked.sent_at.is_none() && asked.ticket.is_none_or(|ticket| self.conf.is_durable(ticket))
        {
            asked.sent_at = Some(now);
        }
        let Some(sent_at) = asked.sent_at else { return };
        let waited = now.since(sent_at);
        if asks_once {
            return;
        }
        if waited >= retry_ms {
            self.election.asked = None;
            self.election.stand_at = None;
            self.election.rank = 0;
        } else if waited >= FAST_RETRY_MS / 2 && !asked.repeated {
            // The request or the vote may have been lost with a link. Holdfast voters repeat their
            // vote for the same request. Redis and Valkey voters would only log a denial.
            asked.repeated = true;
            let votes = asked.votes.clone();
            let links = self.links_where(|id| {
                let ours = self.peers.get(&id).is_some_and(|peer| peer.kind == Kind::Ours);
                ours && self.gets_vote_requests(id) && self.may_vote(id) && !votes.contains(&id)
            });
            self.send_vote_request(reason, &links, None);
        }
    }

    /// Retries the election after learning the primary's last claim. Voters that knew the claim
    /// denied their votes and will now grant them. Redis and Valkey voters deny a second vote, so
    /// with them this retries only if the claim's epoch makes the first attempt useless.
    pub(crate) fn ask_again(&mut self, claimed_epoch: u64) {
        let own_voters = self.own_voters();
        let is_over = |asked: &mut Asked| own_voters || asked.epoch <= claimed_epoch;
        if self.election.asked.take_if(is_over).is_some() {
            self.election.stand_at = Some(self.now());
        }
    }

    pub(crate) fn has_won(&self) -> bool {
        let spared = usize::from(self.config().is(Mutant::WinsWithoutMajority));
        let asked = self.election.asked.as_ref();
        asked.is_some_and(|asked| self.votes_missing(&asked.votes.iter().copied()) <= spared)
    }

    pub(crate) fn vote_received(&mut self, header: &Header) {
        if !self.may_vote(header.sender) {
            return;
        }
        if let Some(asked) = &mut self.election.asked
            && header.current_epoch == asked.epoch
        {
            asked.votes.insert(header.sender);
        }
    }

    fn win(&mut self, epoch: u64) {
        self.counters.elections_won += 1;
        self.log(LogLevel::Notice, format!("Failover election won: epoch {epoch}."));
        self.close_gate();
        self.epochs.raise_config(epoch);
        if self.record().is_some() && self.own_config_epoch() >= self.config_epoch() {
            // The primary took a new epoch after the votes, but the record names this node.
            self.take_highest_epoch();
        }
        self.replace_primary(true);
    }

    /// Takes over the primary's slots. The caller has set the epoch and closed the gate.
    pub(crate) fn replace_primary(&mut self, elected: bool) {
        let Some(old) = self.role.stop_following() else { return };
        let slots = self.slots.of(old);
        self.forget_primary();
        self.slots.assign(&slots, self.id());
        self.adopt_recorded_slots(true);
        self.begin_own_term();
        self.enter_lease(old, elected);
        if self.peers.values().any(|peer| peer.primary == Some(old)) {
            self.role.note_replica();
        }
        self.election = Election::default();
        self.health.promoted();
        self.end_manual_failover();
        self.changed();
    }
}
