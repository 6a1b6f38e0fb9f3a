//! What durable mode changes about CLUSTER commands, and `HOLDFAST ACCEPT-LOSS`.

use holdfast_wire::bus::in_sync::Record;
use holdfast_wire::id::NodeId;
use holdfast_wire::slot::SlotSet;

use crate::command::{ClusterCommand, Reply, SlotChange};
use crate::event::{CommandFacts, Token};
use crate::node::Node;
use crate::ready::LogLevel;
use crate::refusal::Refusal;
use crate::transit::TransitChange;

/// How long a replica stays out of the in-sync set after it refused to leave its shard.
const LEAVE_MS: u64 = 30_000;

impl Node {
    /// Handles a command that durable mode refuses, replaces or records. Returns any other.
    pub(crate) fn durable_command(
        &mut self,
        token: Token,
        command: ClusterCommand,
        facts: CommandFacts,
    ) -> Option<ClusterCommand> {
        if let Some(refusal) = self.refusal(&command) {
            self.answer(token, Err(refusal));
            return None;
        }
        let slots = match &command {
            _ if self.record().is_none() || !self.is_primary() => return Some(command),
            ClusterCommand::Transit { slots, change: TransitChange::Keep } => {
                return Some(self.query_instead_of_keep(slots).unwrap_or(command));
            }
            ClusterCommand::AddSlots(slots)
            | ClusterCommand::ClaimSlots { slots, .. }
            | ClusterCommand::Transit { slots, change: TransitChange::Leave(_) } => slots.clone(),
            ClusterCommand::DelSlots(_) | ClusterCommand::FlushSlots => SlotSet::new(),
            _ => return Some(command),
        };
        let result = match command {
            _ if !self.in_sync.is_confirmed => Err(Refusal::Unconfirmed),
            ClusterCommand::AddSlots(_) => self.may_take_epoch().and_then(|()| {
                self.pass_highest_epoch();
                self.execute(command, facts)
            }),
            _ => self.execute(command, facts),
        };
        match result {
            Ok(reply) => self.defer_reply(token, reply, slots),
            Err(_) => self.answer(token, result),
        }
        None
    }

    fn refusal(&mut self, command: &ClusterCommand) -> Option<Refusal> {
        let is_active = self.record().is_some();
        let differs = |id: NodeId| {
            self.shard_of(id).and_then(|shard| self.active_record(shard)).is_some() != is_active
        };
        let is_recorded = |slots| self.other_records_with(slots).any(|(_, one)| one.is_active);
        match command {
            ClusterCommand::SetSlots { change, .. } => {
                (is_active && *change != SlotChange::Stable).then_some(Refusal::SetSlotWhileDurable)
            }
            ClusterCommand::ClaimSlots { from, .. } => {
                differs(*from).then_some(Refusal::MixedDurability)
            }
            // The previous owner may still ask this shard whether it took the slots.
            ClusterCommand::Transit { slots, change: TransitChange::Leave(to) } => differs(*to)
                .then_some(Refusal::MixedDurability)
                .or(is_recorded(slots).then_some(Refusal::RecordedElsewhere)),
            ClusterCommand::AddSlots(slots) => {
                let has_member = |(_, record): (_, &Record)| {
                    record.is_active
                        && record.members.iter().any(|one| self.known(one.node).is_ok())
                };
                self.other_records_with(slots).any(has_member).then_some(Refusal::RecordedElsewhere)
            }
            ClusterCommand::Replicate(id) if self.share_record(*id, self.id()) => None,
            ClusterCommand::Replicate(_)
            | ClusterCommand::ReplicateNoOne
            | ClusterCommand::Reset { .. }
                if !self.is_primary() && self.holds_recorded_slots() =>
            {
                self.in_sync.membership.leaves_until = self.now().plus(LEAVE_MS);
                Some(Refusal::StillMember)
            }
            _ => None,
        }
    }

    /// A failed target may have committed writes to the slots, so only its shard can release them.
    fn query_instead_of_keep(&self, slots: &SlotSet) -> Option<ClusterCommand> {
        let (target, _) =
            self.transit.leaving.iter().find(|(_, one)| one.slots.intersects(slots))?;
        let shard = self.target_shard(*target)?;
        let may_answer = match self.in_sync.agreement.record(shard) {
            Some(record) => record.is_active && self.knows_shard(shard, record),
            None => self.known(*target).is_ok() || self.knows_shard(shard, &Record::default()),
        };
        let (target, owner, slots) = (*target, self.id(), slots.clone());
        may_answer.then_some(ClusterCommand::AskOutcome { target, owner, slots })
    }

    /// `HOLDFAST ACCEPT-LOSS`: this node's data becomes the shard's, whatever it lacks.
    pub(crate) fn accept_loss(&mut self) -> Result<Reply, Refusal> {
        let serves = match self.primary() {
            Some(id) => {
                let is_well =
                    self.peers.get(&id).is_some_and(|peer| peer.well() && !peer.lost_data);
                is_well && !self.is_outside_set(id)
            }
            None => self
                .record()
                .map_or(!self.lost_data(), |one| self.in_sync_copies() >= one.members.len()),
        };
        if serves
            || !self.in_sync.is_loaded
            || self.record().is_none() && !self.config().durability.is_durable()
        {
            return Err(Refusal::NoLoss);
        }
        let text = "Accepting the loss of any writes that this node lacks (user request).";
        self.log(LogLevel::Warning, text.to_owned());
        self.take_over_alone();
        Ok(Reply::Ok)
    }

    /// True if `CLUSTER FAILOVER TAKEOVER` needs no other node, as it does without durable mode.
    /// In `sync` mode, only `HOLDFAST ACCEPT-LOSS` may give up writes.
    pub(crate) fn may_take_over_alone(&self) -> bool {
        let is_guarded = self.record().is_some() || self.config().durability.is_durable();
        is_guarded && self.counts_memory() && self.in_sync.is_loaded
    }

    /// Begins a new series of records, which replaces whatever the other nodes have agreed on.
    pub(crate) fn take_over_alone(&mut self) {
        self.epochs.skip(crate::forget::UNHEARD_EPOCHS);
        self.take_highest_epoch();
        self.replace_primary(false);
        self.role.end_data_loss();
        self.in_sync.is_confirmed = false;
        let (slots, slots_epoch) = (self.slots.of(self.id()), self.config_epoch());
        let unrecorded = Record { slots, slots_epoch, ..Record::default() };
        self.begin_records(self.record().cloned().unwrap_or(unrecorded), true);
    }
}
