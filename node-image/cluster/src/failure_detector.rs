//! The adaptive failure detector: how long a voter may be silent before it is suspected.
//!
//! The node timeout (15 s) is long because one number has to fit every network and load. Holdfast
//! nodes measure instead. Primaries probe each other ten times a second, with a lease request or a
//! plain probe, and every probe is answered at once:
//!
//! ```text
//!   probe . . . reply . . . . . probe . . . reply . . . . . probe . . . . . . . PFAIL
//!                 |<------ usual gap -------->|                silence > timeout
//! ```
//!
//! - **Only replies count.** A node that can send but not receive is as good as gone, because it
//!   gets no lease.
//! - **The timeout** is `silence_ms`, or three times the longest usual gap recently seen with that
//!   peer, up to [`TIMEOUT_MAX`] times `silence_ms`. On a busy host every node is late.
//! - **False alarms raise the timeout** in a large cluster, where alarms add load. A peer that was
//!   marked FAIL, was not replaced and replies again was only late. Its timeout doubles, up to the
//!   node timeout, and is halved again over time. This lets an overloaded host settle.
//! - **This node's own pauses do not count.** After the process was stopped, throttled or starved,
//!   replies may be unread in its sockets. So silence is measured in time that this node was
//!   running: a gap between two of its turns counts for at most [`NAP_MS`].
//! - A suspicion is sent to all voters at once, and so is its withdrawal. Reports from different
//!   moments must never add up to a majority.
//!
//! Redis and Valkey servers, and peers that have never answered a probe, are judged by the node
//! timeout alone.
//!
//! All-to-all probing costs 200 probes a second with five primaries and 24,500 with fifty, plus as
//! many replies. That is too much for a small host, so large clusters probe in rotation:
//!
//! ```text
//!   round        1         2         3         4
//!   probed    A B C D   E F G H   I J K L   A B C D      a lease needs a majority of replies
//! ```
//!
//! - **Rotation never costs a lease.** When too few voters grant one, because they are dead or
//!   packets are lost, all are probed in every round, as in a small cluster.
//! - **One probe is outstanding per peer**, because an open connection loses nothing. If replies
//!   are late from overload, more probes would keep them late.
//! - Silence counts from the time of the probe.
//! - While a large cluster is forming, every node opens a connection to every other. Only the node
//!   timeout applies during that time.
//!
//! Larger clusters leave probing to arbiters (`large.rs`).
//! For what a majority of suspicions leads to, see `failure.rs`.

use holdfast_wire::bus::lease::Step;
use holdfast_wire::id::NodeId;

use crate::event::Millis;
use crate::mutant::Mutant;
use crate::node::{CRON_MS, Node};
use crate::peer::Kind;
use crate::quiet::ROUND_MS;

/// A node that awaits a reply wakes at least every [`CRON_MS`]. A longer gap between turns means
/// that it was stalled itself, and counts for at most this long.
const NAP_MS: u64 = CRON_MS + 50;
/// Usual lateness raises a peer's timeout to at most this multiple of `silence_ms`.
const TIMEOUT_MAX: u64 = 3;
/// The timeout, as a multiple of the longest usual gap between replies.
const GAPS: u64 = 3;
/// Each reply shrinks the longest gap by 1/this, which halves it in about a minute.
const FORGET_PART: u64 = 1024;
/// A false alarm is forgotten after this many replies, which takes a few minutes.
const FORGET_ALARM_AFTER: u16 = 2048;
/// The maximum number of false alarms that is counted.
const ALARMS_MAX: u8 = 8;
/// With more than this many other voters, they are probed in rotation.
const FEW: usize = 15;
/// Rounds in a full rotation. Two rounds reach a majority, with some to spare.
const TURNS: usize = 3;
/// A large cluster is still forming if a quarter of its members joined within this time.
const SETTLES_WITHIN_MS: u64 = 10_000;
/// The link to a silent peer is reopened after this long, because it may be dead.
const RECHECK_MS: u64 = 2000;

/// This node's running time, when it probes next, and how fast the cluster grows.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct FailureDetector {
    /// Milliseconds for which it was running.
    awake_ms: u64,
    pub(crate) next_beat: Millis,
    growth: MembershipGrowth,
}

impl FailureDetector {
    /// Starts a turn, `gap_ms` after the previous one.
    fn turn(&mut self, gap_ms: u64) {
        self.awake_ms += gap_ms.min(NAP_MS);
    }
}

/// How many members joined recently.
#[derive(Debug, Clone, Copy, Default)]
struct MembershipGrowth {
    since: Millis,
    members: usize,
}

/// The timing of a peer's replies.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct PeerTiming {
    /// Its last reply, in our running time. `None` until it has answered a probe.
    answered: Option<u64>,
    /// The longest recent gap between two replies, in microseconds.
    gap_us: u64,
    /// When it was last probed.
    asked_at: Millis,
    /// That probe is still unanswered.
    owes: bool,
    /// How often it was marked FAIL but was only late, and its replies since that count changed.
    false_alarms: u8,
    answers: u16,
}

impl PeerTiming {
    /// Called for each probe and reply. Time during which no probe was outstanding counts as at
    /// most one probe interval of silence.
    fn excuse(&mut self, awake_ms: u64, pace_ms: u64) {
        if !self.owes {
            let latest = awake_ms.saturating_sub(pace_ms);
            self.answered = self.answered.map(|answered| answered.max(latest));
        }
    }

    fn answer(&mut self, awake_ms: u64, usual: bool) {
        let gap_us = awake_ms.saturating_sub(self.answered.unwrap_or(awake_ms)) * 1000;
        self.gap_us -= self.gap_us / FORGET_PART;
        if usual {
            self.gap_us = self.gap_us.max(gap_us);
        }
        self.answered = Some(awake_ms);
        self.owes = false;
        self.answers = self.answers.saturating_add(1);
        if self.answers >= FORGET_ALARM_AFTER {
            self.answers = 0;
            self.false_alarms = self.false_alarms.saturating_sub(1);
        }
    }

    /// Records a false alarm: the peer was marked FAIL but was only late.
    pub(crate) fn was_late(&mut self) {
        self.false_alarms = (self.false_alarms + 1).min(ALARMS_MAX);
        self.answers = 0;
    }

    fn silence_ms(&self, awake_ms: u64) -> u64 {
        awake_ms.saturating_sub(self.answered.filter(|_| self.owes).unwrap_or(awake_ms))
    }

    /// The timeout: at least `least_ms`. False alarms raise it no further than `most_ms`.
    fn timeout_ms(&self, least_ms: u64, most_ms: u64) -> u64 {
        let usual_ms = (self.gap_us * GAPS / 1000).clamp(least_ms, least_ms * TIMEOUT_MAX);
        (usual_ms << self.false_alarms).min(most_ms).max(usual_ms)
    }
}

impl Node {
    /// Starts a turn `gap_ms` after the last. Packets that arrived during a stall of this node are
    /// still unread, so the stall does not count toward the node timeout either.
    pub(crate) fn begin_turn(&mut self, now: Millis, gap_ms: u64) {
        if self.config().is(Mutant::BlamesItsOwnNap) {
            self.detector.awake_ms += gap_ms;
            return;
        }
        self.detector.turn(gap_ms);
        let slept_ms = gap_ms.saturating_sub(NAP_MS);
        if slept_ms == 0 {
            return;
        }
        for peer in self.peers.values_mut() {
            peer.heard = now.min(peer.heard.plus(slept_ms));
            peer.ping_sent = peer.ping_sent.map(|sent| now.min(sent.plus(slept_ms)));
        }
    }

    /// True if this node probes the primaries.
    fn probes(&self) -> bool {
        self.config().arbiter || self.owns_as_reported() && !self.delegates()
    }

    /// Probes the other voters, unless a lease request has just done so.
    pub(crate) fn step_beats(&mut self) {
        if self.config().silence_ms == 0 || self.now() < self.detector.next_beat || !self.probes() {
            return;
        }
        let voters = self.whom_to_ask(true);
        let ours = |id: &NodeId| self.peers.get(id).is_some_and(|peer| peer.kind == Kind::Ours);
        let voters = voters.into_iter().filter(ours);
        let links: Vec<_> = voters.filter_map(|id| self.link_of(id)).collect();
        let beat = self.lease_packet_of(Step::Ask, self.now().0, self.config_epoch(), 0);
        for link in links {
            self.send_lease(link, &beat);
        }
    }

    /// The probe interval in a small cluster: a sixth of `silence_ms`, so that five probes may be
    /// lost or late.
    fn pace_ms(&self) -> u64 {
        (self.config().silence_ms / 6).max(CRON_MS)
    }

    /// True if there are so many voters that they are probed in rotation.
    pub(crate) fn asks_in_turns(&self) -> bool {
        if self.is_delegated() { self.config().arbiter } else { self.slots.size() > FEW + 1 }
    }

    /// Counts a new member.
    pub(crate) fn note_growth(&mut self) {
        if self.now().since(self.detector.growth.since) > SETTLES_WITHIN_MS {
            self.detector.growth = MembershipGrowth { since: self.now(), members: 0 };
        }
        self.detector.growth.members += 1;
    }

    /// True if a member has joined recently.
    pub(crate) fn is_growing(&self) -> bool {
        self.now().since(self.detector.growth.since) <= SETTLES_WITHIN_MS
    }

    pub(crate) fn is_being_made(&self) -> bool {
        self.slots.size() > FEW + 1
            && self.is_growing()
            && self.detector.growth.members * 4 > self.peers.len()
    }

    /// Selects the voters to probe now and marks them as probed. `in_turns` allows a large cluster
    /// to probe only some of them.
    pub(crate) fn whom_to_ask(&mut self, in_turns: bool) -> Vec<NodeId> {
        let pace_ms = self.pace_ms();
        let round_ms = if self.is_quiet() { ROUND_MS } else { pace_ms };
        // The extra delay lets the lease request, which has the same interval, go first.
        self.detector.next_beat = self.now().plus(round_ms + NAP_MS - CRON_MS);
        let is_monitor = self.config().arbiter && (self.is_delegated() || self.is_quiet());
        let mut voters =
            if is_monitor { self.slots.owners().collect() } else { self.other_voters() };
        if self.asks_in_turns() && in_turns {
            // Start after our own id, so that the nodes do not all probe the same voters.
            let behind = voters.partition_point(|id| *id < self.id());
            voters.rotate_left(behind);
            voters.sort_by_cached_key(|id| self.peers.get(id).map(|peer| peer.timing.asked_at));
            voters.truncate(voters.len().div_ceil(TURNS));
        } else if self.asks_in_turns() {
            voters.retain(|id| !self.is_being_asked(*id));
        }
        let (now, awake_ms) = (self.now(), self.detector.awake_ms);
        for id in &voters {
            if let Some(peer) = self.peers.get_mut(id) {
                peer.timing.excuse(awake_ms, pace_ms);
                peer.timing.asked_at = now;
                peer.timing.owes = true;
                peer.probe_sent.get_or_insert(now);
            }
        }
        voters
    }

    /// True if a probe to this voter is outstanding on a connected link and is not yet late.
    fn is_being_asked(&self, id: NodeId) -> bool {
        let Some(peer) = self.peers.get(&id) else { return false };
        let link = peer.link.and_then(|link| self.links.get(&link));
        let PeerTiming { asked_at, owes, .. } = peer.timing;
        let stands = link.is_some_and(|link| link.connected && link.created <= asked_at);
        owes && stands && self.now().since(asked_at) < self.lease_ms() / 2
    }

    /// Records a peer's reply to a probe or ping.
    pub(crate) fn has_answered(&mut self, id: NodeId, light: bool) {
        let (now, awake_ms, pace_ms) = (self.now(), self.detector.awake_ms, self.pace_ms());
        let Some(peer) = self.peers.get_mut(&id) else { return };
        (peer.heard, peer.probe_sent) = (now, None);
        if light || peer.timing.answered.is_some() {
            peer.timing.excuse(awake_ms, pace_ms);
            // A gap long enough for a suspicion was an outage, and is not a usual gap.
            let usual = peer.well();
            peer.timing.answer(awake_ms, usual);
        }
        if std::mem::take(&mut peer.pfail) {
            peer.cleared = Some(now);
            self.request_reroute();
            self.suspicions.note_change();
        }
        self.forgive(id);
    }

    /// How long this member has not replied, in our running time.
    pub(crate) fn silence_of(&self, id: NodeId) -> u64 {
        self.peers.get(&id).map_or(0, |peer| peer.timing.silence_ms(self.detector.awake_ms))
    }

    /// Suspects Holdfast voters that have been silent for too long, and notifies the voters.
    pub(crate) fn suspect_unresponsive(&mut self) {
        let (least_ms, now) = (self.config().silence_ms, self.now());
        let most_ms = self.config().node_timeout_ms;
        let asks = least_ms > 0 && self.probes() && !self.is_being_made();
        let mut silent = Vec::new();
        let mut lost = Vec::new();
        for (id, peer) in self.peers.iter_mut() {
            if !asks || peer.is_replica || !self.slots.has_slots(*id) {
                // A peer that is not probed is not silent. Its timing restarts with the probes.
                peer.timing.answered = None;
                continue;
            }
            let silence_ms = peer.timing.silence_ms(self.detector.awake_ms);
            if silence_ms <= peer.timing.timeout_ms(least_ms, most_ms) {
                continue;
            }
            if peer.well() {
                silent.push(*id);
            }
            let link = peer.link.and_then(|link| self.links.get(&link));
            let old = link.is_some_and(|link| now.since(link.created) > RECHECK_MS);
            if old && silence_ms > RECHECK_MS {
                lost.push(*id);
            }
        }
        for id in silent {
            // The answer to this ping is what ends the suspicion.
            self.ping(id);
            self.suspect_aloud(id);
        }
        for id in lost {
            self.drop_link_of(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_grows_with_what_is_usual_and_is_bounded() {
        let mut timing = PeerTiming::default();
        assert_eq!(timing.silence_ms(5000), 0, "who never answered is not silent");
        (0..100).for_each(|beat| timing.answer(beat * 100, true));
        assert_eq!(timing.timeout_ms(600, 15_000), 600);
        timing.answer(10_200, true);
        assert_eq!(timing.timeout_ms(600, 15_000), 900);
        timing.answer(13_000, false);
        assert_eq!(timing.timeout_ms(600, 15_000), 899, "a loss is nothing usual");
        timing.answer(15_000, true);
        assert_eq!(timing.timeout_ms(600, 15_000), 1800);
        (0..2000).for_each(|beat| timing.answer(15_100 + beat * 100, true));
        assert!((840..860).contains(&timing.timeout_ms(600, 15_000)), "and is forgotten by and by");
    }

    #[test]
    fn false_alarms_double_timeout_up_to_the_node_timeout_and_are_forgotten() {
        let mut timing = PeerTiming::default();
        let mut seen = Vec::new();
        for _ in 0..6 {
            seen.push(timing.timeout_ms(600, 15_000));
            timing.was_late();
        }
        assert_eq!(seen, [600, 1200, 2400, 4800, 9600, 15_000]);
        assert_eq!(
            timing.timeout_ms(600, 500),
            600,
            "a shorter node timeout is no reason to hurry"
        );
        (0..6 * u64::from(FORGET_ALARM_AFTER)).for_each(|beat| timing.answer(beat * 100, true));
        assert_eq!(timing.timeout_ms(600, 15_000), 600);
    }

    #[test]
    fn a_long_sleep_of_our_own_counts_for_a_nap() {
        let mut awake = FailureDetector::default();
        awake.turn(40);
        awake.turn(60_000);
        assert_eq!(awake.awake_ms, 40 + NAP_MS);
    }
}
