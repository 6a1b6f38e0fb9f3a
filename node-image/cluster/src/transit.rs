//! Slots in transit (`CLUSTER MIGRATESLOTS`): the state that both sides keep across a restart.
//!
//! ```text
//!   source   leaving   "that node may claim these slots, with an epoch up to this one"
//!   both     strays    "the local keys of these slots do not belong here (yet, or any more)"
//!   replica  promised  its primary's `leaving`
//! ```
//!
//! The source persists `leaving` before it allows the target to take the slots. From then on it
//! serves them again only once it knows that they were not and will not be claimed. If the target
//! is gone for good, the source *keeps* them with an epoch above any that the target could have
//! taken unannounced. A claim on the target's disk is then void if the target returns. For the same
//! reason a node takes no new epoch while slots are leaving: its own heartbeat would beat the claim
//! that it allowed.
//!
//! The promise also binds the source's successor. Elections and claims both take the highest epoch
//! plus one, so a replica that won while a claim was being persisted would create a second owner. A
//! replica that knows of a promise therefore does not run until it knows the outcome: the target
//! has answered, the bus has shown the claim, or the target is gone for good. It then runs with an
//! epoch above all that were allowed.
//!
//! The target's replicas run with a still higher epoch. A claim that exists only on the target's
//! disk must not share its successor's epoch, or both would own the shard when the target returns.
//! ADR 8 describes the whole protocol.

use std::collections::BTreeMap;

use holdfast_wire::id::NodeId;
use holdfast_wire::slot::SlotSet;

use crate::command::Reply;
use crate::mutant::Mutant;
use crate::node::Node;
use crate::ready::LogLevel;
use crate::refusal::Refusal;

/// How many epochs may pass between the source's permission and the target's claim.
pub(crate) const EPOCHS_AHEAD: u64 = 1000;

/// A claim that any node has seen is known here within this time plus half a node timeout after the
/// claimer failed.
const HEARD_WITHIN_MS: u64 = 1000;

/// Slots that another node may claim.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Leaving {
    /// The slots.
    pub slots: SlotSet,
    /// The highest epoch with which it may do so.
    pub epoch_max: u64,
}

/// A node's state of atomic slot migrations.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Transit {
    /// This node's slots that may be claimed, by target.
    pub leaving: BTreeMap<NodeId, Leaving>,
    /// Slots owned by other nodes that still have keys on this node.
    pub strays: SlotSet,
    /// Slots owned by other nodes whose keys a manual reshard left here. After a restart, this
    /// distinguishes them from deleted keys that an old snapshot restores.
    pub misplaced: SlotSet,
    /// On a replica: the primary's slots that may be claimed, by target. Not persisted, because a
    /// restarted replica must hear from its primary before it may run for election.
    pub promised: BTreeMap<NodeId, Leaving>,
    /// On a replica: its primary is importing slots, and may have an unannounced claim on them.
    pub is_primary_taking: bool,
    /// This replica would run for election if it knew the outcome for the promised slots.
    pub wants_outcome: bool,
}

/// A change to the migration state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransitChange {
    /// That node may claim the slots. The reply is the highest epoch that it may use.
    Leave(NodeId),
    /// The target has not claimed them, and never will under this permission.
    Stay,
    /// The target is gone, and no node has seen a claim: this node keeps the slots.
    Keep,
    /// This node is about to receive keys of these slots.
    Stray,
    /// This node no longer has stray keys of these slots.
    Clean,
    /// Exactly these slots have misplaced keys here.
    Misplaced,
}

impl Transit {
    /// Clears the permissions to claim these slots, because their owner is now certain.
    pub(crate) fn settle(&mut self, slots: &SlotSet) {
        for entries in [&mut self.leaving, &mut self.promised] {
            for leaving in entries.values_mut() {
                leaving.slots = leaving.slots.difference(slots);
            }
            entries.retain(|_, leaving| !leaving.slots.is_empty());
        }
    }

    /// All slots that others may claim.
    pub fn leaving_slots(&self) -> SlotSet {
        self.leaving.values().fold(SlotSet::new(), |all, leaving| all.union(&leaving.slots))
    }

    /// The variables of nodes.conf, each with a space before it.
    pub(crate) fn tokens(&self) -> String {
        let mut text = String::new();
        for (to, leaving) in &self.leaving {
            text +=
                &format!(" leaving:{to} {}:{}", leaving.epoch_max, ranges_token(&leaving.slots));
        }
        if !self.strays.is_empty() {
            text += &format!(" strays {}", ranges_token(&self.strays));
        }
        if !self.misplaced.is_empty() {
            text += &format!(" misplaced {}", ranges_token(&self.misplaced));
        }
        text
    }

    /// Reads a variable of nodes.conf; false when it is about something else.
    pub(crate) fn read(&mut self, name: &str, value: &str) -> Result<bool, &'static str> {
        const REASON: &str = "invalid slot migration state";
        if name == "strays" {
            self.strays = read_ranges(value).ok_or(REASON)?;
            return Ok(true);
        }
        if name == "misplaced" {
            self.misplaced = read_ranges(value).ok_or(REASON)?;
            return Ok(true);
        }
        let Some(to) = name.strip_prefix("leaving:") else { return Ok(false) };
        let to = to.parse().map_err(|_| REASON)?;
        let (epoch_max, slots) = value.split_once(':').ok_or(REASON)?;
        let epoch_max = epoch_max.parse().map_err(|_| REASON)?;
        let slots = read_ranges(slots).ok_or(REASON)?;
        self.leaving.insert(to, Leaving { slots, epoch_max });
        Ok(true)
    }
}

fn ranges_token(slots: &SlotSet) -> String {
    let ranges = slots.ranges().into_iter().map(|(start, end)| format!("{start}-{end}"));
    ranges.collect::<Vec<_>>().join(",")
}

fn read_ranges(arg: &str) -> Option<SlotSet> {
    let range = |arg: &str| {
        let (start, end) = arg.split_once('-')?;
        let (start, end) = (start.parse().ok()?, end.parse().ok()?);
        (start <= end && end < holdfast_wire::slot::SLOTS).then_some((start, end))
    };
    let ranges: Option<Vec<(u16, u16)>> = arg.split(',').map(range).collect();
    ranges.map(|ranges| SlotSet::from_ranges(&ranges))
}

impl Node {
    /// Applies a change to the migration state. The reply waits until it is durable.
    pub(crate) fn transit(
        &mut self,
        slots: &SlotSet,
        change: TransitChange,
    ) -> Result<Reply, Refusal> {
        let mine = self.slots.of(self.id());
        match change {
            TransitChange::Leave(to) => return self.let_leave(slots, to),
            TransitChange::Stay => self.transit.settle(slots),
            TransitChange::Keep => return self.keep(slots),
            TransitChange::Stray if !self.is_primary() => {
                return Err(Refusal::ImportOnReplica);
            }
            TransitChange::Stray => {
                self.transit.strays = self.transit.strays.union(&slots.difference(&mine));
                self.outcomes.restart(slots);
            }
            TransitChange::Misplaced => self.transit.misplaced.clone_from(slots),
            TransitChange::Clean => {
                self.transit.strays = self.transit.strays.difference(slots);
            }
        }
        self.changed();
        Ok(Reply::Ok)
    }

    fn let_leave(&mut self, slots: &SlotSet, to: NodeId) -> Result<Reply, Refusal> {
        if !self.is_primary() {
            return Err(Refusal::ExportOnReplica);
        }
        if let Some(slot) = slots.difference(&self.slots.of(self.id())).iter().next() {
            return Err(Refusal::NotOwner(slot));
        }
        self.check_partner(to)?;
        if self.manual.ends.is_some() {
            return Err(Refusal::FailingOver);
        }
        let epoch_max = self.highest_epoch() + EPOCHS_AHEAD;
        self.transit.settle(slots);
        let leaving = self.transit.leaving.entry(to).or_default();
        leaving.slots = leaving.slots.union(slots);
        leaving.epoch_max = leaving.epoch_max.max(epoch_max);
        let epoch_max = leaving.epoch_max;
        self.changed();
        Ok(Reply::Integer(i64::try_from(epoch_max).unwrap_or(i64::MAX)))
    }

    fn keep(&mut self, slots: &SlotSet) -> Result<Reply, Refusal> {
        if let Some(slot) = slots.difference(&self.slots.of(self.id())).iter().next() {
            return Err(Refusal::NotOwner(slot));
        }
        let allowed = self.transit.leaving.values().map(|leaving| leaving.epoch_max);
        let above = allowed.fold(self.highest_epoch(), u64::max);
        // The new epoch would beat a claim on other slots that a live target may be making.
        let lives = |(to, leaving): (&NodeId, &Leaving)| {
            !leaving.slots.is_subset(slots) && !self.is_long_gone(*to)
        };
        if self.manual.ends.is_some() || self.transit.leaving.iter().any(lives) {
            return Err(Refusal::Transferring);
        }
        self.close_gate();
        self.transit.settle(slots);
        self.epochs.claim(above + 1);
        self.log(
            LogLevel::Warning,
            format!(
                "The migration target is gone. Keeping {} slots with configEpoch {}.",
                slots.len(),
                self.config_epoch()
            ),
        );
        Ok(Reply::Ok)
    }

    /// True if a node has been marked FAIL for so long that any claim by it would be known.
    fn is_long_gone(&self, id: NodeId) -> bool {
        let long_ms = HEARD_WITHIN_MS + self.config().node_timeout_ms / 2;
        let is_long = |since| self.now().since(since) >= long_ms;
        self.peers.get(&id).is_none_or(|peer| peer.fail_since.is_some_and(is_long))
    }

    /// True while a new epoch of this node could beat a claim that it has allowed.
    pub(crate) fn must_keep_epoch(&self) -> bool {
        !self.transit.leaving.is_empty()
    }

    /// On a replica, records which slots its primary has allowed others to claim.
    pub(crate) fn hear_primary(&mut self, promised: BTreeMap<NodeId, Leaving>, is_taking: bool) {
        if !self.is_primary() && !self.config().is(Mutant::IgnoresPromises) {
            self.transit.promised = promised;
            self.transit.is_primary_taking = is_taking;
            self.request_reroute();
        }
    }

    /// Clears the former primary's migration state when this node changes or loses its primary.
    pub(crate) fn forget_primary(&mut self) {
        self.transit.promised.clear();
        self.transit.is_primary_taking = false;
    }

    /// True while it is unknown whether slots that our primary promised were claimed.
    pub(crate) fn awaits_outcome(&self) -> bool {
        // In durable mode the successor inherits the open handoffs instead.
        let Some(primary) = self.primary().filter(|_| self.record().is_none()) else {
            return false;
        };
        let slots = self.slots.of(primary);
        let is_open = |(to, leaving): (&NodeId, &Leaving)| {
            leaving.slots.intersects(&slots) && !self.is_long_gone(*to)
        };
        self.transit.promised.iter().any(is_open)
    }

    /// Skips all epochs that an unannounced claim on a dead node's disk could have, so that it
    /// cannot beat our primary's successor.
    pub(crate) fn pass_unheard_epochs(&mut self) {
        if std::mem::take(&mut self.transit.is_primary_taking) {
            self.epochs.skip(EPOCHS_AHEAD);
        }
        let allowed = self.transit.promised.values().map(|leaving| leaving.epoch_max);
        allowed.for_each(|epoch| self.epochs.observe(epoch));
    }

    /// Fails while this node must not take a new epoch. One could beat a claim that it has allowed,
    /// or the election of its replica in a switchover. Anything that raises a primary's config
    /// epoch calls this first.
    pub(crate) fn may_take_epoch(&self) -> Result<(), Refusal> {
        match (self.manual.ends, self.must_keep_epoch()) {
            (Some(_), _) => Err(Refusal::FailingOver),
            (None, true) => Err(Refusal::Transferring),
            (None, false) => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read_again() {
        let to = NodeId([7; 20]);
        let slots = SlotSet::from_ranges(&[(0, 5), (9, 9)]);
        let mut transit = Transit { strays: slots.clone(), ..Transit::default() };
        transit.leaving.insert(to, Leaving { slots, epoch_max: 1234 });
        let text = transit.tokens();
        let entries: Vec<&str> = text.split_whitespace().collect();
        let mut read = Transit::default();
        for pair in entries.chunks(2) {
            assert_eq!(read.read(pair[0], pair[1]), Ok(true));
        }
        assert_eq!(read, transit);
        assert_eq!(read.read("currentEpoch", "5"), Ok(false));
        assert!(read.read("strays", "5-70000").is_err() && read.read("strays", "9-5").is_err());
        transit.settle(&SlotSet::from_ranges(&[(0, 9)]));
        assert!(transit.leaving.is_empty());
    }
}
