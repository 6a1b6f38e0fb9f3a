//! The commit rule of durable mode, as a value for whoever holds the data.
//!
//! ```text
//!   log      ──────────────────────────────────────> end
//!   held     primary ───────────────────────┤
//!            member  ─────────────────┤               committed: the lowest of them
//!            joiner  ────────────────────┤
//! ```
//!
//! A node *holds* what it has fsynced, or with [`Commit::is_in_memory`] what it has applied.
//! The [`crate::Node`] says whom to wait for ([`CommitRules`]), and changes the in-sync set by how
//! well they keep up ([`CommitReport`]). Both messages may be delayed.

use holdfast_wire::bus::in_sync::Member;

use crate::event::Millis;
use crate::mutant::Mutant;
use crate::ready::RoleChange;

/// A replica is lagging when it is this far behind the primary. It can join at half of that.
const LAG_MS_MAX: u64 = 1000;
/// A longer gap between two updates is a stall of the primary, and does not count as lag.
const STEP_MS_MAX: u64 = 250;

/// What durable mode requires of the data side.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CommitRules {
    pub(crate) serial: u64,
    /// The term (`replica_data.rs`) to which `is_confirmed` and `acknowledges` apply.
    pub(crate) term: u64,
    pub(crate) is_active: bool,
    /// `copy` reflects what startup found.
    pub(crate) is_loaded: bool,
    /// This node may acknowledge what only its memory has, because a crash would end its copy.
    pub(crate) is_in_memory: bool,
    /// The ID of this node's copy. While there is one, the data must not be replaced.
    pub(crate) copy: Option<u64>,
    /// The record names the primary that this replica follows.
    pub(crate) acknowledges: bool,
    pub(crate) is_confirmed: bool,
    pub(crate) has_enough_copies: bool,
    pub(crate) awaited: Vec<Member>,
    pub(crate) mutant: Option<Mutant>,
}

impl CommitRules {
    /// True if they let a primary serve. Such rules must take effect after the routing and the role
    /// of the same [`crate::Ready`], and all others before.
    pub fn is_confirmed(&self) -> bool {
        self.is_confirmed
    }

    fn is(&self, mutant: Mutant) -> bool {
        Mutant::ARE_COMPILED && self.mutant == Some(mutant)
    }
}

/// How well a replica keeps up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Progress {
    Lagging,
    Unknown,
    /// Waiting for it would not stall writes.
    Close,
    /// It is awaited, and has everything that was written before the wait began.
    Complete,
}

/// What the data side reports back, as part of [`crate::ReplicationFacts`].
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CommitReport {
    /// The rules that were in force.
    pub(crate) serial: u64,
    /// A restart would find the data in the append-only file.
    pub(crate) has_file: bool,
    /// That file has everything that this node has acknowledged, and will go on doing so.
    pub(crate) is_on_disk: bool,
    /// The node is still loading its data, or is a replica that is about to exit.
    pub(crate) is_absent: bool,
    pub(crate) is_damaged: bool,
    /// The copy that the previous process saved completely before it exited.
    pub(crate) saved_copy: Option<u64>,
    /// Where the log in the files ended at startup, if they record that.
    pub(crate) loaded_end: Option<u64>,
    /// The end of the last committed write of this term. The files omit what changes no data.
    pub(crate) last_write: u64,
    pub(crate) needs_full_sync: bool,
    pub(crate) replicas: Vec<(Member, Progress)>,
}

/// The state of the log at one moment.
#[derive(Debug, Clone, Copy)]
pub struct LogState {
    /// Its end.
    pub end: u64,
    /// The offset up to which it is fsynced here. `None` without a complete append-only file.
    pub synced: Option<u64>,
    /// The node is still loading its data, or is a replica that is about to exit.
    pub is_absent: bool,
}

/// The end of this node's log, and the offset up to which it holds the log.
#[derive(Debug, Clone, Copy)]
struct Held {
    end: u64,
    offset: Option<u64>,
}

#[derive(Debug, Clone)]
struct Replica {
    member: Member,
    /// The highest offset that it has acknowledged.
    held: Option<u64>,
    /// An offset that the primary held earlier and that it has yet to reach, and that offset's age.
    probe: u64,
    probe_ms: u64,
    is_quick: bool,
    /// The end of the log when the primary began to wait for it.
    awaited_at: Option<u64>,
}

impl Replica {
    fn new(member: Member, own: Held) -> Self {
        let probe = own.offset.unwrap_or(0);
        Self { member, held: None, probe, probe_ms: 0, is_quick: false, awaited_at: None }
    }

    fn advance(&mut self, own: Held, ack: Option<u64>, step_ms: u64) -> Progress {
        self.held = self.held.max(ack);
        self.probe_ms += step_ms;
        if ack >= Some(self.probe) {
            self.is_quick = self.probe_ms <= LAG_MS_MAX / 2;
            (self.probe, self.probe_ms) = (own.offset.unwrap_or(0), 0);
        }
        let has_left = ack.is_none() && self.held.is_some_and(|held| held < own.end);
        if has_left || self.probe_ms >= LAG_MS_MAX {
            Progress::Lagging
        } else if ack.is_some() && self.awaited_at.is_some() && self.held >= self.awaited_at {
            Progress::Complete
        } else if ack.is_some() && self.is_quick {
            Progress::Close
        } else {
            Progress::Unknown
        }
    }
}

/// Computes the committed offset on a primary, and guards the copy on a replica.
#[derive(Debug, Clone, Default)]
pub struct Commit {
    rules: CommitRules,
    term: u64,
    is_replica: bool,
    offset: u64,
    replicas: Vec<Replica>,
    advanced_at: Millis,
    report: CommitReport,
    needs_full_sync: bool,
    /// Up to here, this node may have acknowledged what only its memory had. `None` while it does.
    memory_until: Option<u64>,
}

impl Commit {
    /// Applies [`crate::Ready::commit_rules`].
    pub fn set_rules(&mut self, rules: CommitRules) {
        for replica in &mut self.replicas {
            replica.awaited_at.take_if(|_| !rules.awaited.contains(&replica.member));
        }
        self.memory_until.take_if(|_| rules.is_in_memory);
        self.rules = rules;
    }

    /// Applies [`crate::Ready::role`]. Nothing counts as committed when a term starts, because the
    /// other members may lack the end of this node's log.
    pub fn set_role(&mut self, role: &RoleChange) {
        let (RoleChange::Primary { reign: term } | RoleChange::ReplicaOf { reign: term, .. }) =
            role;
        self.is_replica = matches!(role, RoleChange::ReplicaOf { .. });
        if std::mem::replace(&mut self.term, *term) != *term {
            (self.offset, self.report.last_write, self.needs_full_sync) = (0, 0, false);
            self.replicas.clear();
        }
    }

    /// True on a primary in durable mode.
    pub fn applies(&self) -> bool {
        self.rules.is_active && !self.is_replica
    }

    /// True if this node holds a write once it has applied it, and not only after its fsync.
    pub fn is_in_memory(&self) -> bool {
        self.rules.is_in_memory
    }

    /// The ID of this node's copy, if the next process keeps it only with [`Commit::note_saved`].
    pub fn copy_in_memory(&self) -> Option<u64> {
        self.rules.copy.filter(|_| self.rules.is_loaded && self.rules.is_in_memory)
    }

    /// The previous process saved all of this copy. Report this before [`crate::Event::Booted`].
    pub fn note_saved(&mut self, copy: u64) {
        self.report.saved_copy = Some(copy);
    }

    /// True if the shard has confirmed this primary. Until then it must not change its data.
    pub fn is_confirmed(&self) -> bool {
        self.rules.is_confirmed && self.rules.term == self.term
    }

    /// True if this primary's data is the newest, so that it may run a command.
    pub fn may_serve(&self, has_lease: bool) -> bool {
        self.is_confirmed() && (has_lease || self.rules.is(Mutant::ReadsWithoutLease))
    }

    /// True if a new write could not be committed now.
    pub fn lacks_copies(&self) -> bool {
        let lags = |member: &Member| self.report.replicas.contains(&(*member, Progress::Lagging));
        !self.rules.has_enough_copies || self.rules.awaited.iter().any(lags)
    }

    /// Output that depends on the log up to this offset may be sent.
    pub fn offset(&self) -> u64 {
        if self.applies() { self.offset } else { u64::MAX }
    }

    /// The files lack data that was once fsynced. Report this before [`crate::Event::Booted`].
    pub fn note_damage(&mut self) {
        self.report.is_damaged = true;
    }

    /// The log in the files ends at this offset. Report this before [`crate::Event::Booted`].
    pub fn note_loaded(&mut self, end: u64) {
        self.report.loaded_end = Some(end);
    }

    /// A write that ends at this offset is committed. The next regular report carries it.
    pub fn note_committed_write(&mut self, end: u64) {
        if end <= self.offset {
            self.report.last_write = self.report.last_write.max(end);
        }
    }

    /// False on a primary whose data may be older than that of the replica that asks for it.
    pub fn may_send_full_sync(&self) -> bool {
        !self.applies() || self.is_confirmed()
    }

    /// True once a restart could no longer take a damaged copy for a member.
    pub fn is_damage_saved(&self) -> bool {
        self.rules.is_loaded || !self.rules.is_active
    }

    /// On a replica: the copy ID to send with each held offset, if the primary may count it.
    pub fn acknowledges_as(&self) -> Option<u64> {
        self.rules.copy.filter(|_| self.rules.acknowledges && self.rules.term == self.term)
    }

    /// The primary offers a full sync. If this returns false, the replica must decline, and ask
    /// again once [`Commit::awaits_release`] is false.
    pub fn begin_full_sync(&mut self) -> bool {
        self.needs_full_sync = self.rules.copy.is_some() && !self.rules.is(Mutant::ResyncsAsMember);
        !self.needs_full_sync
    }

    /// The primary continues this replica's log, so no full sync is needed.
    pub fn resume_stream(&mut self) {
        self.needs_full_sync = false;
    }

    /// True while a replica that needs a full sync has yet to leave the in-sync set.
    pub fn awaits_release(&self) -> bool {
        self.needs_full_sync && self.rules.copy.is_some()
    }

    /// Takes the held offsets of the connected replicas. Returns true if the report changed.
    pub fn advance(&mut self, now: Millis, log: LogState, acks: &[(Member, u64)]) -> bool {
        let step_ms = now.since(std::mem::replace(&mut self.advanced_at, now)).min(STEP_MS_MAX);
        let synced = log.synced.filter(|_| !log.is_absent);
        let applied = (!log.is_absent).then_some(log.end);
        let own = Held { end: log.end, offset: if self.is_in_memory() { applied } else { synced } };
        let mut replicas = Vec::new();
        if self.is_confirmed() {
            replicas = self.advance_replicas(own, acks, step_ms);
            self.offset = self.offset.max(self.lowest_held(own, acks).unwrap_or(0));
        } else if self.rules.is(Mutant::TrustsRecoveredTail) {
            self.offset = log.end;
        }
        let is_on_disk =
            !self.is_in_memory() && synced >= Some(*self.memory_until.get_or_insert(log.end));
        let report = CommitReport {
            serial: self.rules.serial,
            has_file: synced.is_some(),
            is_on_disk,
            is_absent: log.is_absent,
            needs_full_sync: self.needs_full_sync,
            replicas,
            ..self.report
        };
        std::mem::replace(&mut self.report, report) != self.report
    }

    fn advance_replicas(
        &mut self,
        own: Held,
        acks: &[(Member, u64)],
        step_ms: u64,
    ) -> Vec<(Member, Progress)> {
        let awaited = &self.rules.awaited;
        let ack_of = |member| acks.iter().filter(|ack| ack.0 == member).map(|ack| ack.1).max();
        self.replicas.retain(|one| awaited.contains(&one.member) || ack_of(one.member).is_some());
        for member in awaited.iter().copied().chain(acks.iter().map(|ack| ack.0)) {
            if !self.replicas.iter().any(|one| one.member == member) {
                self.replicas.push(Replica::new(member, own));
            }
        }
        let advance = |one: &mut Replica| {
            if awaited.contains(&one.member) {
                one.awaited_at.get_or_insert(own.end);
            }
            (one.member, one.advance(own, ack_of(one.member), step_ms))
        };
        self.replicas.iter_mut().map(advance).collect()
    }

    fn lowest_held(&self, own: Held, acks: &[(Member, u64)]) -> Option<u64> {
        let rules = &self.rules;
        let own = if rules.is(Mutant::CommitsBeforeFsync) { Some(own.end) } else { own.offset };
        let is_skipped = |one: &Replica| {
            rules.is(Mutant::SkipsAbsentMember) && acks.iter().all(|ack| ack.0 != one.member)
        };
        let awaited =
            self.replicas.iter().filter(|one| one.awaited_at.is_some() && !is_skipped(one));
        awaited.map(|one| one.held).fold(own, Option::min).filter(|_| rules.has_enough_copies)
    }

    /// The result of the last [`Commit::advance`].
    pub fn report(&self) -> &CommitReport {
        &self.report
    }
}
