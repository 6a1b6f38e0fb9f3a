//! Keeps a member whose files were rolled back from overwriting the other copies.
//!
//! An old snapshot of a volume is consistent in itself, so only other nodes can reveal it. A member
//! that has restarted proposes no record until it has asked them:
//!
//! ```text
//!   another member has a longer log     that member takes over
//!   the voters know a later commit      this node is no member, whoever else responds
//! ```
//!
//! The first rule is exact. It also applies to a tail that was never committed, which is harmless,
//! because any member may become primary. But a member that is gone for good must not block the
//! shard, so the wait for it is limited. The second rule then covers all but the last seconds: the
//! primary spreads its *commit point*, and the acceptors save it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

use holdfast_wire::bus::in_sync::{CommitPoint, LogExtent, Packet};
use holdfast_wire::id::{NodeId, ShardId};

use crate::event::Millis;
use crate::mutant::Mutant;
use crate::node::Node;
use crate::ready::LogLevel;

/// How long a restarted member waits for a silent one.
const SILENCE_MS: u64 = 10_000;
/// The interval between two commit points, in a small and in a large cluster.
const SPREAD_MS: [u64; 2] = [1000, 30_000];
/// Commit points cause at most one write of nodes.conf in this time.
const SAVE_MS: u64 = 5000;

/// The commit points of all shards, and the check of this node's own files.
#[derive(Debug, Clone, Default)]
pub(super) struct Rollback {
    points: BTreeMap<ShardId, CommitPoint>,
    is_unsaved: bool,
    save_at: Millis,
    spread_at: Millis,
    check: Option<Check>,
}

/// Lasts from the start until this node is confirmed as primary, or has caught up with one.
#[derive(Debug, Clone, Default)]
struct Check {
    /// The end of the log in the files, and then in the stream. Some files do not record it.
    log_end: Option<u64>,
    answered: BTreeSet<NodeId>,
    /// The lowest log end that each other node has reported. Later writes needed this node.
    others: BTreeMap<NodeId, u64>,
    waits_until: Millis,
    is_logged: bool,
}

impl Rollback {
    pub(super) fn print(&self, text: &mut String) {
        for (shard, ((epoch, position), offset)) in &self.points {
            let _ = write!(text, " committed:{shard} {epoch},{position},{offset}");
        }
    }

    pub(super) fn read(&mut self, shard: ShardId, value: &str) -> Option<()> {
        let mut numbers = value.split(',').map(|number| number.parse().ok());
        self.points.insert(shard, ((numbers.next()??, numbers.next()??), numbers.next()??));
        Some(())
    }
}

impl Node {
    pub(super) fn begin_rollback_check(&mut self) {
        let (log_end, waits_until) = (self.facts().commit.loaded_end, self.now().plus(SILENCE_MS));
        let applies = !self.config().is(Mutant::StaysMemberWithoutData);
        self.in_sync.rollback.check =
            applies.then(|| Check { log_end, waits_until, ..Check::default() });
    }

    /// The volumes of a restored cluster are from different moments, on purpose.
    pub(crate) fn forget_commit_points(&mut self) {
        self.in_sync.rollback.points.clear();
    }

    /// The shard goes on from this node's log, whatever earlier commit points say.
    pub(super) fn end_rollback_check(&mut self) {
        self.in_sync.rollback.check = None;
        if let Some(record) = self.record().filter(|_| self.committed() > self.facts().offset) {
            self.learn_commit_point(self.shard(), (record.version, 0));
        }
    }

    pub(super) fn learn_commit_point(&mut self, shard: ShardId, point: CommitPoint) {
        let state = &mut self.in_sync.rollback;
        if point > state.points.get(&shard).copied().unwrap_or_default() {
            state.points.insert(shard, point);
            state.is_unsaved = true;
        }
    }

    /// The offset that every member must have. An accepted loss begins a new series of records.
    fn committed(&self) -> u64 {
        match (self.in_sync.rollback.points.get(&self.shard()), self.record()) {
            (Some((version, offset)), Some(record)) if version.0 == record.version.0 => *offset,
            _ => 0,
        }
    }

    pub(super) fn log_extent(&self, shard: ShardId) -> LogExtent {
        let (state, mut extent) = (&self.in_sync.rollback, LogExtent::default());
        extent.committed = state.points.get(&shard).copied().unwrap_or_default();
        extent.is_pending = !self.in_sync.is_loaded;
        extent.recovery_rank = self.recovery_rank().filter(|_| shard == self.shard());
        if shard == self.shard() && self.is_member() && !self.wants_to_leave() {
            let loaded = state.check.as_ref().map(|check| check.log_end.unwrap_or(0));
            extent.log_end = loaded.unwrap_or(self.facts().offset);
            extent.is_pending = extent.log_end > 0
                && (!self.can_hold_writes()
                    || self.config().replica_no_failover && !self.is_primary());
        }
        extent
    }

    pub(super) fn on_log_extent(&mut self, packet: &Packet, extent: LogExtent) {
        let (now, shard) = (self.now(), self.shard());
        self.learn_commit_point(packet.shard, extent.committed);
        let is_listed = self.record().is_some_and(|record| record.member(packet.sender).is_some());
        let check = self.in_sync.rollback.check.as_mut();
        let Some(check) = check.filter(|_| packet.shard == shard) else { return };
        check.answered.insert(packet.sender);
        if !extent.is_pending {
            let end = check.others.entry(packet.sender).or_insert(u64::MAX);
            *end = extent.log_end.min(*end);
            if *end > check.log_end.unwrap_or(0) {
                check.waits_until = now.plus(SILENCE_MS);
            }
        } else if is_listed && extent.log_end == 0 {
            // It is still loading its files.
            check.waits_until = now.plus(SILENCE_MS);
        }
    }

    /// The log ends that the other members have reported during the check.
    fn other_log_ends<'a>(&'a self, check: &'a Check) -> impl Iterator<Item = u64> + 'a {
        let members = self.record().into_iter().flat_map(|record| &record.members);
        members.filter_map(|member| check.others.get(&member.node).copied())
    }

    /// True while another member responds and should take over instead of this node.
    pub(crate) fn has_shorter_log(&self) -> bool {
        self.in_sync.rollback.check.as_ref().is_some_and(|check| {
            self.now() < check.waits_until
                && self.other_log_ends(check).any(|end| end > check.log_end.unwrap_or(0))
        })
    }

    fn lacks_commits(&self, check: &Check) -> bool {
        check.log_end.is_some_and(|end| end < self.committed())
    }

    /// True if this node lacks committed writes, and is not receiving them.
    pub(super) fn is_rolled_back(&self) -> bool {
        self.in_sync.rollback.check.as_ref().is_some_and(|check| self.lacks_commits(check))
            && self.primary().is_none_or(|id| !self.is_in_sync() || self.is_outside_set(id))
    }

    /// The record's witnesses, and the voters that may have replaced them.
    fn witness_sets(&self) -> [Vec<NodeId>; 2] {
        let recorded = self.record().map_or_default(|record| record.witnesses.clone());
        [self.desired_witnesses(&recorded), recorded]
    }

    fn has_heard_voters(&self, check: &Check) -> bool {
        let is_heard = |id: &&NodeId| **id == self.id() || check.answered.contains(id);
        let is_majority = |set: &Vec<NodeId>| set.iter().filter(is_heard).count() * 2 > set.len();
        self.witness_sets().iter().any(is_majority)
    }

    /// True unless this node's files may still turn out to be outdated.
    pub(super) fn may_trust_own_log(&self) -> bool {
        let Some(check) = &self.in_sync.rollback.check else { return true };
        let is_overdue = self.now() >= check.waits_until;
        // One other copy has every committed write. A member that has lost its data reports 0.
        let members = self.record().map_or(0, |record| record.members.len());
        let is_compared = self.other_log_ends(check).any(|end| end > 0)
            || self.other_log_ends(check).count() + 1 >= members;
        !self.lacks_commits(check)
            && !self.has_shorter_log()
            && (is_overdue || is_compared)
            && (self.has_heard_voters(check) || is_overdue && self.leases.shown.allows(self.now()))
    }

    /// The nodes whose answer the check needs.
    pub(super) fn asked_about_log(&self) -> BTreeSet<NodeId> {
        let record = self.record().filter(|record| record.member(self.id()).is_some());
        let Some((check, record)) = self.in_sync.rollback.check.as_ref().zip(record) else {
            return BTreeSet::new();
        };
        let voters = self.witness_sets().into_iter().flatten();
        let members = record.members.iter().map(|member| member.node);
        voters.filter(|id| !check.answered.contains(id)).chain(members).collect()
    }

    pub(super) fn step_rollback_check(&mut self) {
        let is_listed = self.record().is_some_and(|record| record.member(self.id()).is_some());
        let check = self.in_sync.rollback.check.take();
        let Some(mut check) = check.filter(|_| self.copy_id().is_some()) else { return };
        // The last of a stream may be reported only together with its end.
        if self.is_in_sync() || self.has_streamed() {
            check.log_end = Some(self.facts().offset);
        }
        // Without a stream, the goal may be that of a primary that has returned with less.
        if self.is_in_sync() {
            let goal = self.primary().and_then(|id| check.others.get(&id));
            let goal = goal.map(|end| self.committed().max(*end));
            if goal.is_some_and(|end| self.facts().offset >= end) && self.has_heard_voters(&check) {
                return;
            }
        }
        self.in_sync.rollback.check = Some(check);
        let is_news = |check: &mut Check| !std::mem::replace(&mut check.is_logged, true);
        if is_listed
            && self.is_rolled_back()
            && self.in_sync.rollback.check.as_mut().is_some_and(is_news)
        {
            let text = "The data files lack committed writes: they were rolled back or truncated. \
                        This node will not become primary until it has synced with a complete copy.";
            self.log(LogLevel::Warning, text.to_owned());
        }
    }

    /// Spreads this primary's commit point, and saves those of all shards. A copy in memory cannot
    /// be rolled back, so it needs none.
    pub(super) fn step_commit_points(&mut self) {
        let now = self.now();
        let offset = self.facts().commit.last_write;
        if let Some(record) = self.record().filter(|_| self.in_sync.is_confirmed)
            && !self.counts_memory()
            && self.facts().commit.serial == self.in_sync.rules.serial
            && now >= self.in_sync.rollback.spread_at
            && offset > self.committed()
        {
            self.learn_commit_point(self.shard(), (record.version, offset));
            self.in_sync.rollback.spread_at =
                now.plus(SPREAD_MS[usize::from(self.has_many_peers())]);
            self.in_sync.agreement.inform_acceptors(self.shard());
        }
        let (state, agreement) = (&mut self.in_sync.rollback, &self.in_sync.agreement);
        if now >= state.save_at && std::mem::take(&mut state.is_unsaved) {
            state.points.retain(|shard, _| agreement.record(*shard).is_some());
            state.save_at = now.plus(SAVE_MS);
            self.request_save();
        }
    }
}
