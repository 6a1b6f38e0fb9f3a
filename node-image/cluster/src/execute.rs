//! Executes CLUSTER commands.
//!
//! A command is fully validated before it changes anything. A change that must survive a restart is
//! acknowledged only once it is durable. The error texts match Redis 7.0.

use holdfast_wire::id::{NodeId, ShardId};
use holdfast_wire::slot::SlotSet;

use crate::command::{ClusterCommand, Reply, SlotChange};
use crate::config::ClientListener;
use crate::election::Election;
use crate::electorate::Electorate;
use crate::epochs::Epochs;
use crate::event::{CommandFacts, Ticket, Token};
use crate::health::Health;
use crate::node::Node;
use crate::ready::{Answer, LogLevel};
use crate::refusal::Refusal;
use crate::transit::{EPOCHS_AHEAD, Transit};
use crate::votes::Ballot;

type Outcome = Result<Reply, Refusal>;

impl Node {
    /// Answers at once.
    pub(crate) fn answer(&mut self, token: Token, result: Outcome) {
        self.answer_after(token, result, None);
    }

    pub(crate) fn answer_after(&mut self, token: Token, result: Outcome, after: Option<Ticket>) {
        let result = result.map_err(|refusal| refusal.to_string());
        self.out.answers.push(Answer { token, result, after });
    }

    pub(crate) fn command(&mut self, token: Token, command: ClusterCommand, facts: CommandFacts) {
        let Some(command) = self.durable_command(token, command, facts) else { return };
        match command {
            ClusterCommand::Failover(kind) => return self.fail_over(token, kind),
            ClusterCommand::AskOutcome { target, owner, slots } => {
                return self.ask_outcome(token, target, owner, slots);
            }
            _ => {}
        }
        let (result, saves) = self.watch_save(|node| node.execute(command, facts));
        let after = (saves && result.is_ok()).then(|| self.next_ticket());
        self.answer_after(token, result, after);
    }

    pub(crate) fn execute(&mut self, command: ClusterCommand, facts: CommandFacts) -> Outcome {
        // Regular pings would take long to reach every member.
        if self.has_many_peers()
            && matches!(command, ClusterCommand::AddSlots(_) | ClusterCommand::ReplicateNoOne)
        {
            self.news.note();
        }
        match command {
            ClusterCommand::AddSlots(_)
            | ClusterCommand::SetSlots { .. }
            | ClusterCommand::ClaimSlots { .. }
            | ClusterCommand::Replicate(_)
                if self.config().arbiter =>
            {
                Err(Refusal::Arbiter)
            }
            ClusterCommand::Voters(arbiters) => self.propose_voters(arbiters),
            ClusterCommand::Meet { ip, port, bus_port } => {
                self.start_handshake(ip, port, bus_port, true, false);
                Ok(Reply::Ok)
            }
            ClusterCommand::AcceptLoss => self.accept_loss(),
            ClusterCommand::Supersede(id) => self.supersede(id),
            ClusterCommand::Forget(id) => self.forget(id),
            ClusterCommand::AddSlots(slots) => self.add_slots(&slots),
            ClusterCommand::DelSlots(slots) => self.del_slots(&slots),
            ClusterCommand::FlushSlots => self.flush_slots(facts),
            ClusterCommand::SetSlots { slots, change } => self.set_slots(&slots, change, facts),
            ClusterCommand::ClaimSlots { slots, from, epoch_max } => {
                self.claim_slots(&slots, from, epoch_max)
            }
            ClusterCommand::Transit { slots, change } => self.transit(&slots, change),
            ClusterCommand::HearPrimary { promised, is_taking } => {
                self.hear_primary(promised, is_taking);
                Ok(Reply::Ok)
            }
            ClusterCommand::Adopt(former) => self.adopt(former),
            ClusterCommand::Replicate(id) => self.replicate(id, facts),
            ClusterCommand::ReplicateNoOne => Ok(self.replicate_no_one()),
            ClusterCommand::Reset { hard } => self.reset(hard, facts),
            ClusterCommand::SetConfigEpoch(epoch) => self.set_config_epoch(epoch),
            ClusterCommand::BumpEpoch => {
                self.may_take_epoch()?;
                self.close_gate();
                Ok(Reply::Status(match self.bump_epoch() {
                    Some(epoch) => format!("BUMPED {epoch}"),
                    None => format!("STILL {}", self.config_epoch()),
                }))
            }
            ClusterCommand::SaveConfig => {
                self.request_save();
                self.conf.require_whole();
                Ok(Reply::Ok)
            }
            other => self.query(other, facts.door),
        }
    }

    fn query(&mut self, command: ClusterCommand, listener: ClientListener) -> Outcome {
        Ok(match command {
            ClusterCommand::Nodes => Reply::Text(self.nodes_text(listener)),
            ClusterCommand::Slots => Reply::Slots(self.slot_ranges(listener)),
            ClusterCommand::Shards => Reply::Shards(self.shards(listener)),
            ClusterCommand::Info => Reply::Text(self.info_text()),
            ClusterCommand::MyId => Reply::Text(self.id().to_string()),
            ClusterCommand::MyShardId => Reply::Text(self.shard().to_string()),
            ClusterCommand::Links => Reply::Links(self.link_lines()),
            ClusterCommand::CountFailureReports(id) => {
                self.known(id)?;
                Reply::Integer(self.reporters(id).len() as i64)
            }
            ClusterCommand::Replicas(id) => {
                self.known(id)?;
                if self.is_replica_node(id) {
                    return Err(Refusal::NotPrimary);
                }
                let line = |id| {
                    if id == self.id() {
                        self.own_line(listener)
                    } else {
                        self.peer_line(id, listener)
                    }
                };
                let lines = self.replicas_of(id).into_iter().map(line);
                Reply::Lines(lines.map(|line| line.trim_end().to_owned()).collect())
            }
            _ => return Err(Refusal::UnknownSubcommand),
        })
    }

    pub(crate) fn known(&self, id: NodeId) -> Result<(), Refusal> {
        if id == self.id() || self.peers.contains_key(&id) {
            Ok(())
        } else {
            Err(Refusal::UnknownNode(id))
        }
    }

    fn is_replica_node(&self, id: NodeId) -> bool {
        if id == self.id() {
            self.primary().is_some()
        } else {
            self.peers.get(&id).is_some_and(|peer| peer.is_replica)
        }
    }

    pub(crate) fn remove_peer(&mut self, id: NodeId) {
        self.drop_link_of(id);
        self.peers.remove(&id);
        self.leases.grants.remove(&id);
        self.leases.known.remove(&id);
        self.slots.clear(id);
        self.open_slots.end_with(id);
        for peer in self.peers.values_mut() {
            peer.reports.remove(&id);
            peer.primary = peer.primary.filter(|primary| *primary != id);
        }
        self.changed();
    }

    fn add_slots(&mut self, slots: &SlotSet) -> Outcome {
        let busy = slots.difference(&self.slots.free());
        if let Some(slot) = busy.iter().next() {
            return Err(Refusal::SlotBusy(slot));
        }
        self.close_gate();
        self.slots.assign(slots, self.id());
        self.open_slots.end_importing(slots);
        Ok(Reply::Ok)
    }

    fn del_slots(&mut self, slots: &SlotSet) -> Outcome {
        if let Some(slot) = slots.intersection(&self.slots.free()).iter().next() {
            return Err(Refusal::SlotUnassigned(slot));
        }
        self.may_reassign(slots)?;
        self.release(slots);
        Ok(Reply::Ok)
    }

    fn release(&mut self, slots: &SlotSet) {
        self.slots.release(slots);
        self.open_slots.end_migrating(slots);
        self.transit.settle(slots);
        self.changed();
    }

    /// A reassignment ends a handoff only here. This node could then take writes again, and the
    /// target's claim would still win. One that has lost its data must be able to free its slots.
    fn may_reassign(&self, slots: &SlotSet) -> Result<(), Refusal> {
        let mut handoffs = self.transit.leaving.iter().filter(|(to, _)| self.known(**to).is_ok());
        let is_open = handoffs.any(|(_, leaving)| leaving.slots.intersects(slots));
        if is_open && !self.lost_data() { Err(Refusal::Transferring) } else { Ok(()) }
    }

    fn flush_slots(&mut self, facts: CommandFacts) -> Outcome {
        if facts.keys > 0 {
            return Err(Refusal::FlushWithKeys);
        }
        self.may_reassign(&SlotSet::full())?;
        self.release(&self.slots.of(self.id()));
        Ok(Reply::Ok)
    }

    fn set_slots(&mut self, slots: &SlotSet, change: SlotChange, facts: CommandFacts) -> Outcome {
        if !self.is_primary() && !facts.is_replicated {
            return Err(Refusal::SetSlotOnReplica);
        }
        // A replica records this for its primary's slots, and continues the migration if promoted.
        let own = self.own_slots();
        match change {
            SlotChange::Migrating(to) => {
                if let Some(slot) = slots.difference(&own).iter().next() {
                    return Err(Refusal::NotOwner(slot));
                }
                self.check_partner(to)?;
                self.open_slots.begin_migrating(slots, to);
            }
            SlotChange::Importing(from) => {
                if let Some(slot) = slots.intersection(&own).iter().next() {
                    return Err(Refusal::AlreadyOwner(slot));
                }
                self.check_partner(from)?;
                self.open_slots.begin_importing(slots, from);
            }
            SlotChange::Stable => {
                self.open_slots.end_migrating(slots);
                self.open_slots.end_importing(slots);
            }
            SlotChange::Node(to) => return self.set_slots_node(slots, to, facts),
        }
        self.changed();
        Ok(Reply::Ok)
    }

    pub(crate) fn check_partner(&self, id: NodeId) -> Result<(), Refusal> {
        if self.known(id).is_err() {
            return Err(Refusal::UnknownPartner(id));
        }
        if self.is_replica_node(id) || self.is_arbiter(id) {
            Err(Refusal::TargetNotPrimary)
        } else {
            Ok(())
        }
    }

    fn set_slots_node(&mut self, slots: &SlotSet, to: NodeId, facts: CommandFacts) -> Outcome {
        self.known(to)?;
        if self.is_replica_node(to) || self.is_arbiter(to) {
            return Err(Refusal::TargetNotPrimary);
        }
        let own = self.slots.of(self.id());
        let leaving = own.intersection(slots);
        if to != self.id() && facts.keys_in_slots > 0 && !leaving.is_empty() {
            let slot = leaving.iter().next().unwrap_or_default();
            return Err(Refusal::SlotHasKeys(slot));
        }
        self.may_reassign(slots)?;
        let takes_epoch =
            to == self.id() && self.open_slots.importing().keys().any(|slot| slots.contains(*slot));
        if takes_epoch {
            self.may_take_epoch()?;
        }
        self.close_gate();
        self.open_slots.end_migrating(slots);
        self.transit.settle(slots);
        self.open_slots.end_importing(slots);
        self.slots.assign(slots, to);
        if takes_epoch {
            self.bump_and_log();
        }
        let emptied = !leaving.is_empty() && !self.slots.has_slots(self.id());
        if emptied && to != self.id() && self.config().allow_replica_migration {
            self.log(
                LogLevel::Notice,
                format!("Lost the last slot to {to}. Reconfiguring myself as its replica."),
            );
            self.follow(to, false);
        }
        Ok(Reply::Ok)
    }

    fn bump_and_log(&mut self) {
        if let Some(epoch) = self.bump_epoch() {
            self.log(LogLevel::Notice, format!("configEpoch updated to {epoch} after importing."));
        }
    }

    /// The target's step in the ownership transfer of MIGRATESLOTS.
    fn claim_slots(&mut self, slots: &SlotSet, from: NodeId, epoch_max: u64) -> Outcome {
        if !self.is_primary() {
            return Err(Refusal::ClaimOnReplica);
        }
        let missing = slots.difference(&self.slots.of(self.id()));
        if missing.is_empty() {
            // A repeated request. The reply still waits until the claim is durable.
            self.request_save();
            return Ok(Reply::Ok);
        }
        if let Some(slot) = missing.difference(&self.slots.of(from)).iter().next() {
            return Err(Refusal::WrongSource(slot, from));
        }
        if self.outcomes.is_void(&missing) {
            return Err(Refusal::ClaimCancelled);
        }
        self.may_take_epoch()?;
        if self.peers.get(&from).is_some_and(|peer| peer.failed()) {
            // A replica may be taking over all of its slots.
            return Err(Refusal::SourceFailed(from));
        }
        // The source may have taken an epoch that we have not seen. The claim must beat it.
        let known = epoch_max.saturating_sub(EPOCHS_AHEAD);
        let epoch = self.highest_epoch().max(known) + 1;
        if epoch > epoch_max {
            return Err(Refusal::EpochTooHigh(epoch));
        }
        self.close_gate();
        self.epochs.claim(epoch);
        self.slots.assign(&missing, self.id());
        self.open_slots.end_importing(slots);
        self.transit.strays = self.transit.strays.difference(slots);
        self.log(LogLevel::Notice, format!("Taking over {} slots from {from}.", missing.len()));
        Ok(Reply::Ok)
    }

    fn replicate(&mut self, id: NodeId, facts: CommandFacts) -> Outcome {
        self.known(id)?;
        if id == self.id() {
            return Err(Refusal::ReplicateSelf);
        }
        if self.is_replica_node(id) || self.is_arbiter(id) {
            return Err(Refusal::ReplicateReplica);
        }
        let has_own_keys = facts.keys > 0 && !self.terms.has_orphaned_data;
        if self.is_primary() && (self.slots.has_slots(self.id()) || has_own_keys) {
            return Err(Refusal::NotEmpty);
        }
        if self.primary() != Some(id) {
            self.follow(id, false);
        }
        Ok(Reply::Ok)
    }

    /// As in Valkey 9, the data is deleted: it belongs to the shard that this node leaves.
    fn replicate_no_one(&mut self) -> Reply {
        if self.role.stop_following().is_some() {
            // The former primary's slot migrations no longer apply.
            self.open_slots.clear();
            self.end_manual_failover();
            self.election = Election::default();
            self.role.enter_shard(ShardId(self.rng.bytes()));
            self.terms.moved();
            self.out.flush_all = true;
            self.changed();
            self.broadcast_pong();
        }
        Reply::Ok
    }

    fn set_config_epoch(&mut self, epoch: u64) -> Outcome {
        if !self.peers.is_empty() {
            return Err(Refusal::HasPeers);
        }
        if self.config_epoch() != 0 {
            return Err(Refusal::HasEpoch);
        }
        self.close_gate();
        self.epochs.raise_config(epoch);
        self.epochs.observe(epoch);
        Ok(Reply::Ok)
    }

    fn reset(&mut self, hard: bool, facts: CommandFacts) -> Outcome {
        if self.is_primary() && facts.keys > 0 {
            return Err(Refusal::ResetWithKeys);
        }
        self.out.flush_all = !self.is_primary();
        self.end_manual_failover();
        self.conf.discard_claim();
        self.role.stop_following();
        self.terms.moved();
        self.abort_handshakes();
        let ids: Vec<_> = self.peers.keys().copied().collect();
        for id in ids {
            self.remove_peer(id);
        }
        self.release(&SlotSet::full());
        self.open_slots.clear();
        self.transit = Transit::default();
        self.health = Health::default();
        self.electorate = Electorate::default();
        self.role.end_data_loss();
        self.role.enter_shard(ShardId(self.rng.bytes()));
        if hard {
            self.renew_id();
            self.conf.require_whole();
            self.epochs = Epochs::default();
            self.ballot = Ballot::after(0);
            self.log(LogLevel::Notice, format!("Node hard reset, now I'm {}.", self.id()));
        }
        Ok(Reply::Ok)
    }
}
