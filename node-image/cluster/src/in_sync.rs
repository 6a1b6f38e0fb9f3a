//! Durable mode: each shard agrees on a *record* of its primary, its in-sync set and its slots.
//!
//! Elections and gossip still decide where clients are sent. Only the record decides who may
//! commit, so no wrong or late election can lose a write (ADR 48).
//!
//! ```text
//!   replica:  member ── wins the votes ── record names it ── announces itself ── lease ── serves
//!   primary:  starts, or regains its lease ── a new record names it ── serves
//! ```
//!
//! - `agreement.rs` agrees on the next record, and spreads it.
//! - `copy.rs` gives this node's copy an ID, which lasts as long as what the node has acknowledged.
//! - `membership.rs` decides who joins and leaves the set, and who may be elected.
//! - `recovery.rs` goes on from the best remaining data when no member is left.
//! - `rollback.rs` checks that a restarted member still has what it acknowledged.
//! - `slots.rs` keeps slot ownership and the record consistent, also during a migration.
//! - `commit.rs`, on the data side, commits what every member has.
//!
//! The invariant (D2): every member of the newest record has every write that was committed since
//! `loss_id` last changed. In `sync` mode it has them on disk, and otherwise in memory.

mod agreement;
mod commands;
mod copy;
mod membership;
mod recovery;
mod rollback;
mod slots;

use std::collections::BTreeMap;

use holdfast_wire::bus::in_sync::{Member, Record};
use holdfast_wire::durability::{DurabilityState, Mode};
use holdfast_wire::id::{NodeId, ShardId};

use crate::commit::CommitRules;
use crate::event::{Millis, Ticket};
use crate::lease::Lease;
use crate::mutant::Mutant;
use crate::node::Node;
use crate::peer::Kind;
use crate::ready::LogLevel;

/// How long a primary lets the winner of an election announce itself before it takes the record
/// back.
const SUCCESSOR_MS: u64 = 1000;

/// A node's state of durable mode.
#[derive(Debug, Clone, Default)]
pub(crate) struct InSync {
    agreement: agreement::Agreement,
    membership: membership::Membership,
    rollback: rollback::Rollback,
    slots: slots::SlotState,
    recovery: recovery::Recovery,
    copy: Option<copy::OwnCopy>,
    is_loaded: bool,
    has_obstacle: bool,
    /// A proposal of this process was agreed, and every record since then names this node.
    is_confirmed: bool,
    /// The confirmation that must be complete before the present lease counts.
    lease_needs: u64,
    /// When the own shard's record last changed.
    changed_at: Millis,
    /// The save that has this record and `copy`.
    saved_by: Ticket,
    rules: CommitRules,
}

impl InSync {
    /// Appends the variables of nodes.conf.
    pub(crate) fn print(&self, text: &mut String) {
        self.copy.iter().for_each(|copy| copy.print(text));
        self.agreement.print(text);
        self.rollback.print(text);
    }

    /// Reads a variable of nodes.conf; false when it is about something else.
    pub(crate) fn read(&mut self, name: &str, value: &str) -> Result<bool, &'static str> {
        const REASON: &str = "invalid in-sync record";
        let Some((kind @ (copy::ON_DISK | copy::IN_MEMORY | "committed" | "inSync"), shard)) =
            name.split_once(':')
        else {
            return Ok(false);
        };
        let shard = shard.parse().map_err(|_| REASON)?;
        match kind {
            "committed" => self.rollback.read(shard, value).ok_or(REASON)?,
            "inSync" => self.agreement.store(shard, value.parse().map_err(|_| REASON)?),
            _ => self.copy = Some(copy::OwnCopy::read(kind, shard, value).ok_or(REASON)?),
        }
        Ok(true)
    }

    /// When a proposal is due.
    pub(crate) fn wake_at(&self) -> Millis {
        self.agreement.propose_at
    }
}

impl Node {
    /// The newest record that this node knows for each shard.
    pub fn records(&self) -> impl Iterator<Item = (ShardId, &Record)> {
        self.in_sync.agreement.records()
    }

    fn active_record(&self, shard: ShardId) -> Option<&Record> {
        self.in_sync.agreement.record(shard).filter(|record| record.is_active)
    }

    /// The record of this node's shard, while durable mode is on.
    pub(crate) fn record(&self) -> Option<&Record> {
        self.active_record(self.shard())
    }

    fn shard_of(&self, id: NodeId) -> Option<ShardId> {
        if id == self.id() { Some(self.shard()) } else { self.peers.get(&id)?.shard }
    }

    /// True unless durable mode is on and no record confirms this node as the primary yet.
    pub(crate) fn is_confirmed(&self) -> bool {
        self.in_sync.is_confirmed || self.record().is_none()
    }

    pub(crate) fn step_in_sync(&mut self) {
        if !self.config().durability.is_durable() && self.records().next().is_none() {
            return;
        }
        self.follow_recorded_primary();
        self.step_rollback_check();
        self.in_sync.is_confirmed &= self.is_primary() && self.is_member();
        self.maintain_copy();
        if self.record().is_none() && self.may_begin_records() && !self.reports_obstacle() {
            let (slots, slots_epoch) = (self.slots.of(self.id()), self.config_epoch());
            self.begin_records(Record { slots, slots_epoch, ..Record::default() }, false);
        }
        self.choose_joiners();
        self.step_agreement();
        self.step_recorded_slots();
        self.step_commit_points();
        self.spread_record();
    }

    fn may_begin_records(&self) -> bool {
        let is_used = || {
            self.slots.has_slots(self.id())
                || !self.transit.strays.is_empty()
                || self.peers.values().any(|peer| peer.primary == Some(self.id()))
        };
        let is_rival = |id: NodeId| id != self.id() && self.shard_of(id) == Some(self.shard());
        self.config().durability.is_durable()
            && self.is_primary()
            && self.in_sync.is_loaded
            && self.can_hold_writes()
            && !self.lost_data()
            && self.reported().is_none()
            && self.may_take_epoch().is_ok()
            && self.leases.shown.allows(self.now())
            && is_used()
            && !self.slots.owners().any(is_rival)
    }

    /// True while something that a user must remove keeps durable mode off. Logs it once.
    fn reports_obstacle(&mut self) -> bool {
        let is_open =
            !self.open_slots.migrating().is_empty() || !self.open_slots.importing().is_empty();
        let has_obstacle = is_open || self.peers.values().any(|peer| peer.kind == Kind::Foreign);
        if !std::mem::replace(&mut self.in_sync.has_obstacle, has_obstacle) && has_obstacle {
            let what = if is_open { "no slot is open" } else { "no node runs Redis or Valkey" };
            self.log(LogLevel::Warning, format!("Durable mode stays off until {what}."));
        }
        has_obstacle
    }

    /// Starts a series of records with these slots, and this node as the only member.
    fn begin_records(&mut self, slots: Record, may_lose_writes: bool) {
        let before = self.in_sync.agreement.record(self.shard());
        let (epoch, position) = before.map_or((0, 0), |record| record.version);
        let loss_id = before.map_or(0, |record| record.loss_id);
        let copy = self.new_copy();
        let record = Record {
            version: (epoch.max(self.config_epoch()), position + 1),
            is_active: true,
            primary: self.id(),
            members: vec![Member { node: self.id(), copy }],
            loss_id: if may_lose_writes { copy } else { loss_id },
            witnesses: self.desired_witnesses(&[]),
            ..slots
        };
        self.learn_commit_point(self.shard(), (record.version, 0));
        self.learn_record(self.shard(), record);
        self.confirm();
    }

    /// The record that this node would propose now, if it may propose.
    fn desired_record(&self) -> Option<Record> {
        let record = self.record().filter(|_| !self.conf.is_failing())?;
        if !self.is_member() {
            return self.recovered_record(record);
        }
        if !self.in_sync.is_confirmed {
            let may = if self.is_primary() { self.may_take_record(record) } else { self.has_won() };
            return (may && self.may_trust_own_log())
                .then(|| Record { primary: self.id(), ..record.clone() });
        }
        let mut next = self.with_own_slots(record);
        next.members = self.desired_members(record);
        next.witnesses = self.desired_witnesses(&record.witnesses);
        next.is_active = self.config().durability.is_durable() || !self.are_slots_settled(record);
        Some(next)
    }

    /// Safety does not depend on this. It keeps a replaced primary from disturbing its successor.
    fn may_take_record(&self, record: &Record) -> bool {
        let has_lease = self.owns_as_reported() && self.leases.shown.allows(self.now());
        let holder = self.peers.get(&record.primary).filter(|peer| !peer.failed());
        let is_vacant =
            holder.map_or(!self.owns_as_reported(), |peer| peer.primary == Some(self.id()));
        record.primary == self.id()
            || self.now().since(self.in_sync.changed_at) >= SUCCESSOR_MS
                && self.manual.ends.is_none()
                && (has_lease || is_vacant)
    }

    /// A record that this node proposed is now agreed.
    fn confirm(&mut self) {
        self.end_rollback_check();
        let is_active = self.record().is_some();
        if !std::mem::replace(&mut self.in_sync.is_confirmed, is_active) && self.is_primary() {
            self.adopt_recorded_slots(false);
        }
    }

    /// This node's shard has a newer record.
    fn on_own_record(&mut self, before: Option<&Record>, record: &Record) {
        let is_next =
            before.is_some_and(|old| record.version == (old.version.0, old.version.1 + 1));
        self.in_sync.is_confirmed &= is_next && record.is_active && record.primary == self.id();
        (self.in_sync.changed_at, self.in_sync.saved_by) = (self.now(), self.next_ticket());
        self.in_sync.membership.on_record(record);
        self.on_record_during_recovery(before, record);
        if before.is_some_and(|old| old.witnesses != record.witnesses && self.lacks_witnesses(old))
        {
            self.on_witnesses_replaced();
        }
        if !record.is_active {
            self.log(LogLevel::Notice, "Durable mode is off for this shard.".to_owned());
        } else if before.is_none_or(|old| old.members != record.members) {
            let names: Vec<_> = record.members.iter().map(|one| self.called(one.node)).collect();
            self.log(LogLevel::Notice, format!("The in-sync set is now {}.", names.join(", ")));
        }
    }

    /// A successor normally shows itself by claiming the same slots. This covers the other cases,
    /// such as a new shard whose primary failed during its first import.
    fn follow_recorded_primary(&mut self) {
        let current = self.primary().unwrap_or(self.id());
        let Some(id) = self.record().map(|record| record.primary).filter(|id| *id != current)
        else {
            return;
        };
        let Some(peer) = self.peers.get(&id).filter(|peer| !peer.is_replica) else { return };
        // A replica's record may be older than its view of the slots.
        let rank = |id: NodeId| (self.slots.has_slots(id), self.config_epoch_of(id));
        let replaces = self.is_primary() || rank(id) > rank(current);
        if replaces && peer.shard == Some(self.shard()) && peer.boot.is_some() {
            self.follow(id, true);
        }
    }

    /// The part of a lease that the data side may use. During a gap between two leases, another
    /// member may have committed. So a new lease counts only after a new confirmation.
    pub(crate) fn usable_lease(&mut self, before: Lease, lease: Lease) -> Lease {
        if self.record().is_none() || lease == Lease::Off || self.manual.paused_offset.is_some() {
            return lease;
        }
        if !before.allows(self.now()) && lease.allows(self.now()) {
            self.in_sync.lease_needs = self.request_confirmation();
        }
        let is_fresh = self.has_confirmation(self.in_sync.lease_needs);
        if self.in_sync.is_confirmed && is_fresh { lease } else { Lease::Until(Millis(0)) }
    }

    /// Publishes the commit rules, once the record and the copy ID behind them are on disk.
    pub(crate) fn publish_commit_rules(&mut self) {
        let (record, old) = (self.record(), &self.in_sync.rules);
        if record.is_none() && !old.is_active || !self.conf.is_stored(self.in_sync.saved_by) {
            return;
        }
        let term = self.terms.present;
        // The routing with the recorded slots must come first.
        let is_routed = self.reported().is_none() || old.is_confirmed && old.term == term;
        let confirmed = record.filter(|_| self.in_sync.is_confirmed && is_routed);
        let follows_record = record.is_some_and(|record| self.primary() == Some(record.primary))
            || self.config().is(Mutant::AcknowledgesAnyPrimary);
        let mut rules = CommitRules {
            serial: old.serial,
            term,
            is_active: record.is_some(),
            is_loaded: self.in_sync.is_loaded,
            is_in_memory: self.counts_memory(),
            copy: self.in_sync.copy.map(|copy| copy.id),
            acknowledges: follows_record && !self.wants_to_leave(),
            is_confirmed: confirmed.is_some(),
            has_enough_copies: confirmed.is_some_and(|record| self.has_enough_copies(record)),
            awaited: confirmed.map_or_default(|record| self.awaited(record)),
            mutant: Mutant::OF_DURABLE_MODE.into_iter().find(|mutant| self.config().is(*mutant)),
        };
        if rules != *old {
            rules.serial += 1;
            self.in_sync.rules = rules.clone();
            self.out.commit_rules = Some(rules);
        }
    }

    /// Handoffs that this primary took over from the record, once its routing includes them.
    pub(crate) fn take_inherited_handoffs(&mut self) -> BTreeMap<NodeId, crate::Leaving> {
        std::mem::take(&mut self.in_sync.slots.inherited)
    }

    /// The mode by which this node acknowledges writes at present.
    pub fn durability_in_force(&self) -> Mode {
        match self.record() {
            None => Mode::Async,
            Some(_) if self.is_copy_in_memory() => Mode::Replicated,
            Some(_) => Mode::Sync,
        }
    }

    pub(crate) fn durability_state(&self) -> DurabilityState {
        let record = self.record();
        let members = record.iter().flat_map(|record| &record.members);
        let newest = self.in_sync.agreement.record(self.shard());
        DurabilityState {
            is_configured: self.config().durability.is_durable(),
            is_in_memory: self.config().durability.is_durable() && self.is_copy_in_memory(),
            min_copies: self.config().min_copies as u32,
            is_active: record.is_some(),
            version: newest.map_or((0, 0), |one| one.version),
            loss_id: newest.map_or(0, |one| one.loss_id),
            members: members.map(|member| member.node.to_string()).collect(),
            witnesses: record
                .iter()
                .flat_map(|one| &one.witnesses)
                .map(NodeId::to_string)
                .collect(),
            is_member: self.is_member(),
            copies: self.in_sync_copies() as u32,
        }
    }
}
